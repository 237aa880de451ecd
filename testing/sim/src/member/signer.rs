//! An in-process sentinel whose double-sign guard is on the node's disk, and the task that drives
//! the production [`Signing`] with it.

use super::{Event, Member};
use crate::context::{InjectedBug, NodeSettings, SimContext, Writer};
use crate::equivocator;
use crate::error::{Cause, StartError};
use crate::fixtures;
use crate::time::{sleep, timeout};
use kanjo_integrity::client::{LocalParts, LocalSigner, Signer, SignerError};
use kanjo_integrity::rules::{ProposalRequest, VoteRequest};
use kanjo_integrity::signing::Status;
use kanjo_replica::control::signing::{Signing, Step, ToSign};
use kanjo_store::disk::Disk;
use kanjo_store::faults::FaultyDisk;
use kanjo_store::slots::SlotFile;
use kanjo_types::Hash;
use kanjo_types::block::{Vote, integrity_answer, proposal_digest, vote_digest};
use kanjo_types::membership::{Notice, NoticeSignature};
use kanjo_types::signature::{KeyKind, SecretKey};
use std::num::NonZeroU64;
use std::path::Path;
use std::sync::Arc;
use tokio::sync::mpsc::UnboundedReceiver;

/// A sentinel that is subject to outages.
pub(crate) struct Sentinel {
    sim: Arc<SimContext>,
    me: u16,
    guarded: LocalSigner,
    /// A copy of the vote key, for a stolen key or the `guard-off` bug. It signs any vote or
    /// proposal, and the guard never learns of them.
    unguarded: Option<SecretKey>,
    certificate: Hash,
}

fn cannot_open(error: impl Into<Cause>) -> StartError {
    StartError::Sentinel(error.into())
}

impl Sentinel {
    pub(crate) fn open(
        sim: &Arc<SimContext>,
        me: u16,
        disk: &FaultyDisk,
        settings: NodeSettings,
    ) -> Result<Self, StartError> {
        let certificate = fixtures::certificate(me, settings.kind);
        let vote_seed = fixtures::vote_seed(me);
        // Only the Byzantine member loses its guard, since one such sentinel is enough for a fork.
        let is_off =
            sim.injected_bug == Some(InjectedBug::GuardOff) && settings.byzantine.is_some();
        let key = SecretKey::from_seed(KeyKind::Ed25519, vote_seed).map_err(cannot_open)?;
        let slot = |name: &str| {
            let disk: Arc<dyn Disk> = Arc::new(disk.clone());
            SlotFile::open(disk, &Path::new("/sentinel").join(name)).map_err(cannot_open)
        };
        let (guard, record) = slot("guard")?;
        let (counter, count) = slot("counter")?;
        let parts = LocalParts {
            vote_seed,
            attestor_seed: fixtures::attestor_seed(me),
            guard: (Box::new(guard), record),
            counter: (Box::new(counter), count),
            unsynced: None,
            counter_sync_heights: NonZeroU64::MIN.saturating_add(63),
        };
        let guarded = LocalSigner::open(parts, sim.chain, &certificate, fixtures::BINARY_HASH);
        Ok(Self {
            sim: sim.clone(),
            me,
            guarded: guarded.map_err(cannot_open)?,
            unguarded: (is_off || settings.has_stolen_key).then_some(key),
            certificate: certificate.hash(sim.chain),
        })
    }

    /// Returns what has been signed, even during an outage.
    pub(crate) fn stored_status(&mut self) -> Result<Status, StartError> {
        self.guarded.status().map_err(cannot_open)
    }

    fn connect(&mut self) -> Result<&mut LocalSigner, SignerError> {
        if self.sim.is_sentinel_unavailable(self.me) {
            return Err(SignerError::Unreachable { tries: 1, last: "an outage".to_owned() });
        }
        Ok(&mut self.guarded)
    }
}

impl Signer for Sentinel {
    fn proposals(&mut self, requests: &[ProposalRequest]) -> Result<Vec<[u8; 64]>, SignerError> {
        let Some(key) = &self.unguarded else { return self.connect()?.proposals(requests) };
        let sign = |ProposalRequest { term, height, content }: &ProposalRequest| {
            key.sign(&proposal_digest(self.sim.chain, *term, *height, content))
        };
        Ok(requests.iter().map(sign).collect())
    }

    fn votes(&mut self, voter: u16, requests: &[VoteRequest]) -> Result<Vec<Vote>, SignerError> {
        let Some(key) = &self.unguarded else { return self.connect()?.votes(voter, requests) };
        let sign = |VoteRequest { epoch, height, header, challenge }: &VoteRequest| {
            let answer =
                integrity_answer(&fixtures::BINARY_HASH, &self.certificate, challenge, header);
            Vote {
                voter,
                answer,
                signature: key.sign(&vote_digest(*epoch, *height, header, &answer)),
            }
        };
        Ok(requests.iter().map(sign).collect())
    }

    fn notice(
        &mut self,
        member: u16,
        epoch: u64,
        notice: &Notice,
    ) -> Result<NoticeSignature, SignerError> {
        self.connect()?.notice(member, epoch, notice)
    }

    fn enter_epoch(&mut self, epoch: u64) -> Result<(), SignerError> {
        self.connect()?.enter_epoch(epoch)
    }

    fn evidence(&mut self, nonce: &[u8]) -> Result<Vec<u8>, SignerError> {
        self.connect()?.evidence(nonce)
    }

    fn status(&mut self) -> Result<Status, SignerError> {
        self.connect()?.status()
    }

    fn measurement(&self) -> Hash {
        self.guarded.measurement()
    }

    fn vote_key(&self) -> [u8; 32] {
        self.guarded.vote_key()
    }
}

/// Signs until the member dies.
pub(super) async fn run(
    member: Arc<Member>,
    sentinel: Sentinel,
    mut inbox: UnboundedReceiver<ToSign>,
) {
    let mut signing = Signing::new(Box::new(sentinel));
    loop {
        let first = timeout(signing.patience(), inbox.recv()).await.flatten();
        // Simulate a write, an fsync and a counter increment.
        member.await_disk(Writer::Sentinel).await;
        if !member.is_alive() {
            return;
        }
        let log = member.raft().and_then(|raft| raft.log().hard_state().ok());
        let logged_to = log.map_or(0, |log| log.durable.height + 1);
        let more = std::iter::from_fn(|| inbox.try_recv().ok());
        let step = signing.step(&member.control, first.into_iter().chain(more), logged_to);
        match step {
            Step::Continue => {}
            Step::Signed(mut votes) => {
                member.sim.checker.record_votes(&votes);
                member.publish_votes(&*member, &votes);
                // Hide the conflicting votes from the Byzantine member's own finality task.
                votes.retain(|vote| !equivocator::is_conflicting_vote(&member, vote));
                let _ = member.inboxes.finality.send(Event::Signed(votes));
            }
            Step::Retry(delay) => sleep(delay).await,
            Step::Stop => return,
        }
    }
}
