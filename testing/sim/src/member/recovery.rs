//! The simulated side of [recovery](kanjo_replica::control::recovery): the watermark on the faulty
//! disk, and an operator who founds the cluster.

use super::Member;
use super::start::has_bug;
use crate::context::InjectedBug;
use crate::error::{Cause, RequestError};
use crate::time::{Rt, spawn};
use bytes::Bytes;
use kanjo_api::timeline::Timelines;
use kanjo_consensus::participation::Participation;
use kanjo_consensus::raft::RaftNode;
use kanjo_replica::control::recovery::{RecoveryIo, RecoveryTask};
use kanjo_replica::recovery::{
    Answer, Identity, OperatorRequest, Reports, SentinelMarks, Watermark,
};
use kanjo_store::disk::Disk;
use kanjo_store::slots::SlotFile;
use kanjo_types::{Hash, codec};
use std::io;
use std::path::Path;
use std::sync::Arc;

const WATERMARK: &str = "/node/watermark/record";
/// A file that stands for the change times which restoring a backup leaves on a real disk.
pub(crate) const COPY_MARK: &str = "/node/watermark/copied";

impl Member {
    /// Returns whether the member cannot show that its state is current.
    #[must_use]
    pub fn is_recovering(&self) -> bool {
        self.recovery.view(&self.membership()).is_some()
    }

    pub(super) fn report(&self) -> Result<Bytes, RequestError> {
        let raft = self.raft().ok_or(RequestError::Starting)?;
        let tip = self.next_final().checked_sub(1).and_then(|tip| self.final_header(tip));
        let report = self.answer_survey(&raft, tip.map(Into::into));
        report.map_err(|error| RequestError::Raft(error.into()))?.ok_or(RequestError::Starting)
    }
}

struct SimulatedIo {
    member: Arc<Member>,
    slot: SlotFile,
    stored: Option<Watermark>,
    is_copy: bool,
}

impl RecoveryIo for SimulatedIo {
    fn stored(&self) -> Option<&Watermark> {
        self.stored.as_ref()
    }

    fn is_copy(&self) -> bool {
        self.is_copy
    }

    fn store(&mut self, watermark: &Watermark) -> io::Result<()> {
        self.slot.write(&codec::to_bytes(watermark)).map_err(io::Error::other)?;
        if self.stored.as_ref().map(|it| it.loss) != Some(watermark.loss) {
            self.member.log(format!("recovery: loss {:?}", watermark.loss));
        }
        self.stored = Some(watermark.clone());
        if std::mem::take(&mut self.is_copy) {
            self.member.disk.remove(Path::new(COPY_MARK))?;
            self.member.disk.sync_dir(Path::new("/node/watermark"))?;
        }
        Ok(())
    }

    fn timelines(&self) -> Timelines {
        Timelines::default()
    }

    fn store_timelines(&mut self, timelines: &Timelines) -> io::Result<()> {
        unreachable!("no operator has accepted a loss, but a member has {timelines:?}")
    }

    /// The operator founds the cluster at member 0, and stops asking once it has a history.
    fn operator_request(&self) -> Option<OperatorRequest> {
        let is_new = self.member.me == 0 && self.member.sim.checker.next_final() == 0;
        is_new.then_some(OperatorRequest::Found)
    }

    fn answer_operator(&mut self, answer: Answer) -> io::Result<()> {
        self.member.log(format!("founding: {answer:?}"));
        Ok(())
    }

    /// The invariant checker sees every certificate, so it finds forks first.
    fn look_for_fork(&mut self, _: Reports) {}
}

/// Starts the task that decides how far Raft, which is still suspended, takes part.
pub(super) fn start(
    member: &Arc<Member>,
    raft: &RaftNode<Rt>,
    vote_key: [u8; 32],
    marks: SentinelMarks,
) -> Result<(), Cause> {
    if has_bug(member, InjectedBug::NoRecovery) {
        raft.set_participation(Participation::Full);
        return Ok(());
    }
    let (slot, stored) = SlotFile::open(Arc::new(member.disk.clone()), Path::new(WATERMARK))?;
    let stored = stored.map(|bytes| codec::from_bytes(&bytes)).transpose()?;
    let is_copy = member.disk.get(Path::new(COPY_MARK)).is_ok();
    let io = SimulatedIo { member: member.clone(), slot, stored, is_copy };
    let identity = Identity { number: member.me, vote_key, secret: Hash(vote_key) };
    let task = RecoveryTask::new(member.clone(), raft.clone(), io, identity, marks)?;
    spawn(task.run(member.timing.timeouts().survey));
    Ok(())
}
