//! The recovery task. It drives the same state machine as a real node (`kanjo_replica::recovery`).
//! Models the node's `cluster/control/recovery.rs`, without fork detection.

use super::start::has_bug;
use super::{ExitReason, Member};
use crate::context::InjectedBug;
use crate::error::{Cause, RequestError, StartError};
use crate::time::{Rt, ms, since_start, sleep, spawn};
use bytes::Bytes;
use kanjo_consensus::participation::Participation;
use kanjo_consensus::raft::{RaftNode, Role};
use kanjo_replica::recovery::{
    Identity, LocalState, OperatorRequest, PeerRequest, Recovery, Report, Reports,
};
use kanjo_store::disk::Disk;
use kanjo_store::slots::SlotFile;
use kanjo_transport::bus::Topic;
use kanjo_types::{Hash, codec};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::mpsc::unbounded_channel;

const TICK: Duration = ms(50);
const SURVEY_INTERVAL: Duration = ms(500);
const CALL_TIMEOUT: Duration = ms(200);
const WATERMARK: &str = "/node/watermark/record";
/// A file that stands for the change times which restoring a backup leaves on a real disk.
pub(crate) const COPY_MARK: &str = "/node/watermark/copied";

impl Member {
    /// Returns whether the member cannot show that its state is current.
    #[must_use]
    pub fn is_recovering(&self) -> bool {
        self.recovery.lock().as_ref().is_none_or(|it| it.progress().is_some())
    }

    pub(super) fn is_suspended(&self) -> bool {
        self.recovery
            .lock()
            .as_ref()
            .is_some_and(|it| it.participation() == Participation::Suspended)
    }

    pub(super) fn skips_vote(&self, height: u64) -> bool {
        self.recovery.lock().as_ref().is_some_and(|it| height < it.watermark().votes_from)
    }

    fn local_state(&self, raft: &RaftNode<Rt>) -> Result<LocalState, Cause> {
        let (log, status) = (raft.log().hard_state()?, raft.status());
        Ok(LocalState {
            log,
            sentinel: *self.sentinel_marks.lock(),
            is_leader: status.role == Role::Leader && status.term == log.term,
            voters: status.voters,
            persisted_to: self.persisted_to.load(Ordering::Acquire),
        })
    }

    pub(super) fn report(&self) -> Result<Bytes, RequestError> {
        let machine = self.recovery.lock().clone();
        let (machine, raft) = machine.zip(self.raft()).ok_or(RequestError::Starting)?;
        let tip = self.next_final().checked_sub(1).and_then(|tip| self.final_header(tip));
        let local = self.local_state(&raft).map_err(RequestError::Raft)?;
        Ok(Bytes::from(codec::to_bytes(&machine.report(&local, tip.map(Into::into)))))
    }
}

/// State of the recovery task.
pub(super) struct RecoveryTask {
    member: Arc<Member>,
    raft: RaftNode<Rt>,
    slot: SlotFile,
    machine: Recovery,
    started_at: Duration,
}

impl RecoveryTask {
    pub(super) fn open(
        member: &Arc<Member>,
        raft: &RaftNode<Rt>,
        vote_key: [u8; 32],
    ) -> Result<Self, StartError> {
        let open = || -> Result<Self, Cause> {
            let (slot, stored) =
                SlotFile::open(Arc::new(member.disk.clone()), Path::new(WATERMARK))?;
            let stored = stored.map(|bytes| codec::from_bytes(&bytes)).transpose()?;
            let is_copy = member.disk.get(Path::new(COPY_MARK)).is_ok();
            let identity = Identity { number: member.me, vote_key, secret: Hash(vote_key) };
            let machine = Recovery::new(identity, stored, is_copy, &member.local_state(raft)?);
            let (member, raft) = (member.clone(), raft.clone());
            let mut task = Self { member, raft, slot, machine, started_at: since_start() };
            task.slot.write(&codec::to_bytes(task.machine.watermark()))?;
            if is_copy {
                task.member.disk.remove(Path::new(COPY_MARK))?;
                task.member.disk.sync_dir(Path::new("/node/watermark"))?;
            }
            task.publish();
            Ok(task)
        };
        open().map_err(StartError::Log)
    }

    pub(super) async fn run(mut self) {
        while self.member.is_alive() {
            let reports = self.survey().await;
            if let Err(error) = self.round(&reports).await {
                return self.member.end(ExitReason::Crashed(format!("recovery: {error}")));
            }
            let is_settled = self.machine.participation() == Participation::Full;
            sleep(if is_settled { SURVEY_INTERVAL } else { TICK }).await;
        }
    }

    async fn survey(&self) -> Reports {
        let (sender, mut answers) = unbounded_channel();
        for other in self.member.sim.net.others(self.member.me) {
            let (member, sender) = (self.member.clone(), sender.clone());
            spawn(async move {
                let body = Bytes::from(codec::to_bytes(&PeerRequest::Report));
                let answer = member.request(other, Topic::Recovery, body, CALL_TIMEOUT).await;
                if let Some(report) =
                    answer.ok().and_then(|it| codec::from_bytes::<Report>(&it).ok())
                {
                    let _ = sender.send((other, report));
                }
            });
        }
        drop(sender);
        let mut reports = Reports::new();
        while let Some((number, report)) = answers.recv().await {
            reports.insert(number, report);
        }
        reports
    }

    async fn round(&mut self, reports: &Reports) -> Result<(), Cause> {
        let (local, mut next) = (self.member.local_state(&self.raft)?, self.machine.clone());
        next.step(&local, reports, since_start().saturating_sub(self.started_at));
        // The operator founds the cluster at member 0, and stops asking once it has a history.
        if self.member.me == 0 && self.member.sim.checker.next_final() == 0 {
            next.request(OperatorRequest::Found, &local, reports);
        }
        if next.term_floor() > local.log.term {
            self.raft.raise_term(next.term_floor()).await?;
        }
        next.advance(&local, self.member.next_final().saturating_sub(1));
        if next.watermark() != self.machine.watermark() {
            self.slot.write(&codec::to_bytes(next.watermark()))?;
        }
        if next.progress() != self.machine.progress() {
            self.member.log(format!("recovery: {:?}", next.progress()));
        }
        self.machine = next;
        self.publish();
        Ok(())
    }

    fn publish(&self) {
        *self.member.recovery.lock() = Some(self.machine.clone());
        let is_ignored = has_bug(&self.member, InjectedBug::NoRecovery);
        self.raft.set_participation(if is_ignored {
            Participation::Full
        } else {
            self.machine.participation()
        });
    }
}
