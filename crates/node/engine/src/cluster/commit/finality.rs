//! The finality thread: drives the finality state machine of `kanjo-replica` and performs its
//! actions.
//!
//! ```text
//!   sealer ── Sealed ─┐      ┌─▶ Raft: propose (locally produced blocks)
//!   Raft ── Committed ┼─▶ ■ ─┼─▶ block verifier (other blocks) ─▶ sequencer ─▶ sealer
//!   signer ── Signed ─┤      ├─▶ signer: vote, once committed and executed
//!   bus ── PeerVotes ─┘      └─▶ once certified: publisher, certificate writer
//! ```
//! This thread never blocks on another stage, which rules out deadlock in the cycle of stages.

use crate::cluster::ClusterState;
use crate::cluster::commit::block_verifier::ToVerifier;
use crate::cluster::commit::signing::ToSign;
use crate::cluster::fork;
use crate::pipeline::in_flight::InFlightLimiter;
use crate::pipeline::publish::Publisher;
use crate::pipeline::sealer::SealedBatch;
use crate::pipeline::sequencer::ToSequencer;
use bytes::Bytes;
use crossbeam_channel::{Receiver, RecvTimeoutError, Sender, TrySendError};
use kanjo_consensus::traits::CommittedEntry;
use kanjo_consensus::vote::SignedVote;
use kanjo_node_data::health::HealthMonitor;
use kanjo_node_data::metrics::{Metrics, Stage};
use kanjo_node_data::query::reversal_proof::PendingHeaders;
use kanjo_proof::light_client::SignedHeader;
use kanjo_replica::finality::{Action, Failure, Finality, Input, StepContext, VOTES_AHEAD};
use kanjo_replica::fork::CertifiedHash;
use kanjo_types::{Certificate, Hash};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};
use tokio::sync::OwnedSemaphorePermit;

const _: () = assert!((VOTES_AHEAD as usize) < kanjo_integrity::rules::VOTES_REMEMBERED);

/// Interval at which a witness checks whether its wait for executors has timed out.
const WITNESS_TICK: Duration = Duration::from_millis(50);
/// Time that a shutdown waits for in-flight blocks.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);

/// A message to the finality thread.
#[expect(missing_docs, reason = "names and types describe the rest")]
pub enum Event {
    /// A batch from the sealer, in height order.
    Sealed(Box<SealedBatch>),
    /// A committed Raft entry, in height order, with its permit from the in-flight memory budget.
    Committed(Box<CommittedEntry>, OwnedSemaphorePermit),
    /// This node's votes.
    Signed(Vec<SignedVote>),
    /// Another member's votes.
    PeerVotes(Vec<SignedVote>),
    /// Certificates fetched from a peer.
    Fetched(Vec<SignedHeader>),
    /// The term in which this node leads; `None` if it no longer leads.
    Role { term: Option<u64> },
    /// Certificates were written to disk, so more votes may be signed.
    CertificatesPersisted,
    /// An executor did not answer this witness's probes.
    ProbeTimedOut(u16),
    /// A timer tick without other input.
    Tick,
    /// A Raft reconfiguration ended: block production resumes after the committed entries.
    Resume,
    /// Ends the thread once the in-flight blocks are final, or after a timeout.
    Finish,
    /// Ends the thread immediately.
    Stop,
}

/// A block to propose to Raft.
pub struct Proposal {
    pub(crate) height: u64,
    pub(crate) header: Hash,
    pub(crate) bytes: Bytes,
}

type FinalityAction = Action<SealedBatch, OwnedSemaphorePermit>;

/// The state and channels of the finality thread.
#[expect(missing_docs, reason = "names and types describe the rest")]
pub struct FinalityThread {
    pub health: HealthMonitor,
    /// The data directory, which receives the evidence of a fork.
    pub data: PathBuf,
    pub metrics: Arc<Metrics>,
    pub pending_headers: PendingHeaders,
    pub cluster: Arc<ClusterState>,
    pub events: Receiver<Event>,
    pub sequencer: Sender<ToSequencer>,
    pub verifier: Sender<ToVerifier>,
    pub signer: Sender<ToSign>,
    pub proposals: tokio::sync::mpsc::UnboundedSender<Proposal>,
    pub publisher: Publisher,
    pub limiter: Arc<InFlightLimiter>,
    pub machine: Finality<SealedBatch, OwnedSemaphorePermit>,
    /// The newest final header.
    pub newest: Option<SignedHeader>,
    /// The origin of the timestamps passed to a witness's state machine.
    pub started_at: Instant,
    /// The shutdown deadline, once the node is stopping.
    pub finish_by: Option<Instant>,
}

impl FinalityThread {
    /// Handles events until the node stops.
    pub fn run(mut self) {
        let cpu = self.metrics.thread(Stage::Certificate);
        while let Some(event) = self.next_event() {
            let input = match event {
                Event::Sealed(sealed) => Input::Sealed(sealed),
                Event::Committed(entry, permit) => Input::Committed(entry, permit),
                Event::Signed(votes) | Event::PeerVotes(votes) => Input::Votes(votes),
                Event::Fetched(signed) => Input::Fetched(signed),
                Event::Role { term } => Input::Role { term },
                Event::CertificatesPersisted => Input::CertificatesPersisted,
                Event::Resume => Input::Resume,
                Event::ProbeTimedOut(executor) => Input::ProbeTimedOut(executor),
                Event::Tick => Input::Tick,
                Event::Finish => {
                    self.finish_by = Some(Instant::now() + DRAIN_TIMEOUT);
                    Input::Tick
                }
                Event::Stop => break,
            };
            self.machine.step(input, self.step_context());
            while let Some(action) = self.machine.next_action() {
                self.perform(action);
            }
            self.cluster.counts_votes_to.store(self.machine.counts_votes_to(), Ordering::Release);
            if self.health.stopping() && self.health.is_rolling_back() {
                break;
            }
            cpu.lap();
        }
        self.limiter.close();
    }

    /// Waits for the next event. Returns `None` when the thread should end.
    fn next_event(&self) -> Option<Event> {
        match self.finish_by {
            Some(_) if self.machine.is_idle() => None,
            Some(finish_by) => self.events.recv_deadline(finish_by).ok(),
            // A witness needs ticks to notice timeouts.
            None if self.cluster.is_witness => match self.events.recv_timeout(WITNESS_TICK) {
                Err(RecvTimeoutError::Timeout) => Some(Event::Tick),
                event => event.ok(),
            },
            None => self.events.recv().ok(),
        }
    }

    fn step_context(&self) -> StepContext {
        let now_ms =
            if self.cluster.is_witness { self.started_at.elapsed().as_millis() } else { 0 };
        StepContext {
            now_ms: u64::try_from(now_ms).unwrap_or(u64::MAX),
            persisted_to: self.cluster.persisted_to.load(Ordering::Acquire),
            leading_term: self.cluster.leading_term.load(Ordering::Acquire),
        }
    }

    /// Sends a message to the sequencer without blocking. If its queue is full, the block verifier
    /// forwards the message instead.
    fn send_to_sequencer(&self, message: ToSequencer) {
        if let Err(TrySendError::Full(message)) = self.sequencer.try_send(message) {
            self.send_to_verifier(ToVerifier::Forward(message));
        }
    }

    fn send_to_verifier(&self, message: ToVerifier) {
        let _ = self.verifier.send(message);
    }

    fn perform(&mut self, action: FinalityAction) {
        match action {
            Action::Propose { height, header, bytes } => {
                // If Raft has stopped, this node is already shutting down or rolling back.
                let _ = self.proposals.send(Proposal { height, header, bytes });
            }
            Action::HeaderAssigned { entry, hash, void } => {
                self.on_header_assigned(&entry, hash, void)
            }
            Action::Execute { assigned: placed, block, leads_after } => {
                self.send_to_verifier(ToVerifier::Height { placed, block, leads_after });
            }
            Action::ReleasePermit(permit) => drop(permit),
            Action::Lead => self.send_to_verifier(ToVerifier::Forward(ToSequencer::Lead)),
            Action::Resume => self.send_to_verifier(ToVerifier::Forward(ToSequencer::Resume)),
            Action::Follow => self.send_to_sequencer(ToSequencer::Follow),
            Action::LowestUncommitted { lowest } => self.cluster.set_lowest_uncommitted(lowest),
            Action::Drained(barriers) => barriers.into_iter().for_each(|barrier| {
                let _ = barrier.send(());
            }),
            Action::SignVote { height, .. } if self.cluster.recovery.skips_vote(height) => {}
            Action::SignVote { epoch, height, header, challenge } => {
                let _ = self.signer.send(ToSign::Vote { epoch, height, header, challenge });
            }
            Action::EnterEpoch(epoch) => {
                let _ = self.signer.send(ToSign::EnterEpoch { epoch, reply: None });
            }
            Action::SetMembership(membership) => self.cluster.set_membership(membership),
            Action::MembershipRejected(error) => {
                tracing::warn!(%error, "ignoring a membership change");
            }
            Action::BadVote { voter, height, why } => {
                tracing::warn!(voter, height, %why, "ignoring an invalid vote");
                self.cluster.record_suspicion(voter, format!("vote at height {height}: {why}"));
            }
            Action::ConflictingVote { notice } => {
                tracing::error!(?notice, "a member voted for a different header");
                self.cluster.queue_notice(notice);
            }
            Action::Final { signed } => self.on_final(signed),
            Action::Release { batch, is_newest } => self.publish_batch(*batch, is_newest),
            Action::AdvanceTip { flush } => {
                if let Some(newest) = &self.newest {
                    self.publisher.advance_tip(newest, flush);
                }
            }
            Action::UpdateCertificate { height, certificate } => {
                self.cluster.update_certificate(height, certificate);
            }
            Action::Rollback { reason, void } => self.health.request_rollback(&reason, void),
            Action::Fail(failure) => self.fail(&failure),
        }
    }

    fn on_header_assigned(&self, entry: &CommittedEntry, hash: Hash, void: Option<&'static str>) {
        let (height, proposer) = (entry.index, entry.proposer);
        if let Some(why) = void {
            tracing::warn!(height, why, proposer, "a block in the log is void");
        }
        self.pending_headers.write().insert(height, hash);
    }

    fn on_final(&mut self, signed: SignedHeader) {
        self.pending_headers.write().remove(&signed.header.height);
        self.cluster.insert_unpersisted(&signed);
        self.newest = Some(signed);
    }

    fn publish_batch(&self, mut sealed: SealedBatch, is_newest: bool) {
        if let Some(block) = &sealed.block
            && block.is_local
        {
            self.limiter.release(block.bytes.len());
        }
        if let Some(newest) = &self.newest {
            sealed.answers.proofs.iter_mut().for_each(|proof| proof.certify(newest));
        }
        let signed = self.newest.as_ref().filter(|_| is_newest);
        self.publisher.publish_batch(sealed, signed.cloned());
    }

    fn fail(&self, failure: &Failure) {
        if let Failure::Equivocation { height, first, second } = failure {
            let side = |(header, certificate): &(Hash, Certificate)| CertifiedHash {
                height: *height,
                header: *header,
                certificate: certificate.clone(),
            };
            return self.health.fail(fork::record(&self.data, &side(first), &side(second)));
        }
        self.health.fail(failure.to_string());
    }
}
