//! One incarnation of a member's process: the node's pipeline as simulation tasks.
//!
//! ```text
//!  submit ─▶ sequencer ─▶ sealer ─┐               ┌─ Raft ◀── other members
//!                ▲                ▼               ▼
//!                └─ verifier ─ finality ─▶ proposer ─▶ Raft
//!                                │  ▲ ▲
//!                      signer ◀──┘  │ └── votes of other members
//!                                └──┘ certified: responses, certificate writer
//! ```
//! Each task drives the state machine of `kanjo-replica` that a thread of `kanjo-node` drives, and
//! adds the simulated latency. See `docs/internals/simulation.md` for what is shared.

mod block_verifier;
mod certificate_writer;
pub(crate) mod finality;
mod manager;
mod recovery;
mod sealer;
mod sequencer;
mod signer;
mod start;
mod storage;
mod watchdog;

pub(crate) use finality::Event;
pub(crate) use manager::ManagerMessage;
pub(crate) use recovery::COPY_MARK;
pub(crate) use sequencer::{Outcome, SequencerMessage};
pub use start::start;
pub use storage::StorageCounts;

use crate::byzantine::ByzantineBehaviour;
use crate::context::SimContext;
use crate::equivocator;
use crate::error::RequestError;
use crate::rng::SimRng;
use crate::time::{self, Rt};
use block_verifier::VerifierMessage;
use bytes::Bytes;
use kanjo_consensus::raft::{RaftNode, Role};
use kanjo_consensus::vote::{SignedVote, decode_votes, encode_votes};
use kanjo_ledger::Ledger;
use kanjo_limits::Caller;
use kanjo_proof::light_client::SignedHeader;
use kanjo_replica::pipeline::sealer::Sealer;
use kanjo_replica::recovery::{Recovery, SentinelMarks};
use kanjo_replica::storage::Tip;
use kanjo_replica::watchdog::Watchdog;
use kanjo_store::faults::FaultyDisk;
use kanjo_transport::bus::{BoxFuture, Topic};
use kanjo_types::membership::{Membership, Notice};
use kanjo_types::{Certificate, Hash, codec};
use parking_lot::{Mutex, RwLock};
use signer::SignRequest;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::mpsc::UnboundedSender;
use tokio::sync::oneshot;

/// Number of own votes retained for retransmission.
const VOTES_RETAINED: usize = 64;
/// A leader that is silent for this long is considered unreachable.
const RAFT_SILENCE_MAX: Duration = time::ms(500);
/// Maximum number of certificates in a response.
pub(crate) const CERTIFICATES_MAX: u64 = 512;

/// The reason a member's process ended on its own.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ExitReason {
    /// The in-memory ledger diverged from the cluster's and must be reloaded.
    Rollback {
        /// Human-readable reason.
        reason: String,
        /// A block whose re-execution on this node differed from the leader's result.
        void: Option<(u64, Hash)>,
    },
    /// A fatal error: the node must not be restarted.
    Fatal(String),
    /// The disk or Raft failed. The node may be restarted.
    Crashed(String),
}

/// The channels to a member's tasks.
pub(crate) struct Inboxes {
    pub finality: UnboundedSender<Event>,
    pub sequencer: UnboundedSender<SequencerMessage>,
    pub verifier: UnboundedSender<VerifierMessage>,
    pub signer: UnboundedSender<SignRequest>,
    pub manager: UnboundedSender<ManagerMessage>,
    pub certificate_writer: UnboundedSender<Option<SignedHeader>>,
}

/// One incarnation of a simulated member. See the [module](self).
pub struct Member {
    /// Member number.
    pub me: u16,
    /// The simulation's shared state.
    pub sim: Arc<SimContext>,
    /// The member's own random stream.
    pub rng: SimRng,
    /// The member's Byzantine behaviour, if any.
    pub byzantine: Option<ByzantineBehaviour>,
    /// Whether the member is a witness, which executes nothing.
    pub is_witness: bool,
    /// Clock skew in milliseconds.
    pub skew_ms: i64,
    /// The member's disk.
    pub disk: FaultyDisk,
    pub(crate) inboxes: Inboxes,
    pub(crate) ledger: Arc<RwLock<Ledger>>,
    /// The height that the ledger is at; `None` while it holds part of a block.
    pub(crate) executed_height: Mutex<Option<u64>>,
    /// The sealer, whose state trees the checker reads.
    pub(crate) sealer: Mutex<Sealer>,
    tip: Mutex<Tip>,
    /// Hashes of the headers that are committed but not final.
    pending_headers: Mutex<BTreeMap<u64, Hash>>,
    /// The connection that all submissions count as coming from.
    caller: Caller,
    pub(crate) leading_term: AtomicU64,
    /// The height after the last released one.
    pub(crate) next_release: AtomicU64,
    /// The height after the last certificate on disk.
    pub(crate) persisted_to: AtomicU64,
    /// The lowest locally proposed height that is not committed, and since when.
    oldest_proposal: Mutex<Option<(u64, Duration)>>,
    /// Whether the sentinel failed to respond to the last request.
    pub(crate) is_sentinel_unavailable: AtomicBool,
    /// Whether Raft is blocked waiting for an unavailable sentinel.
    pub(crate) is_signing_blocked: AtomicBool,
    pub(crate) certificates: kanjo_store::log::LogReader,
    pub(crate) recent: Mutex<BTreeMap<u64, SignedHeader>>,
    membership: Mutex<Arc<Membership>>,
    /// The effective membership, which includes members that are in the log but not yet in the
    /// ledger.
    effective_membership: Mutex<Option<Arc<Membership>>>,
    /// When each member last sent a Raft message.
    last_heard: Mutex<BTreeMap<u16, Duration>>,
    votes: Mutex<VecDeque<SignedVote>>,
    raft: Mutex<Option<RaftNode<Rt>>>,
    recovery: Mutex<Option<Recovery>>,
    sentinel_marks: Mutex<SentinelMarks>,
    watchdog: Mutex<Watchdog>,
    /// Backpressure: permits for locally proposed blocks that are not final yet.
    pub(crate) in_flight: Arc<tokio::sync::Semaphore>,
    alive: AtomicBool,
    ended: Mutex<Option<ExitReason>>,
}

impl Member {
    /// Returns whether the process is running.
    #[must_use]
    pub fn is_alive(&self) -> bool {
        self.alive.load(Ordering::Acquire)
    }

    /// Returns whether this member currently exhibits the given Byzantine behaviour.
    #[must_use]
    pub fn behaves_as(&self, byzantine: ByzantineBehaviour) -> bool {
        self.byzantine == Some(byzantine) && self.sim.is_adversary_active()
    }

    /// Returns why the process ended on its own, if it did.
    #[must_use]
    pub fn ended(&self) -> Option<ExitReason> {
        self.ended.lock().clone()
    }

    /// Records an event of this member in the trace.
    pub fn log(&self, text: impl AsRef<str>) {
        if self.is_alive() {
            self.sim.trace.record(format!("n{} {}", self.me, text.as_ref()));
        }
    }

    /// Ends the process from within. Only the first reason is kept.
    pub(crate) fn end(&self, end: ExitReason) {
        if !self.is_alive() {
            return;
        }
        let mut ended = self.ended.lock();
        if ended.is_none() {
            self.sim.trace.record(format!("n{} ends: {end:?}", self.me));
            *ended = Some(end);
        }
    }

    pub(crate) fn roll_back(&self, reason: &str, void: Option<(u64, Hash)>) {
        self.end(ExitReason::Rollback { reason: reason.to_owned(), void });
    }

    /// Kills the process. Nothing this incarnation does afterwards has any effect.
    pub fn kill(&self) {
        self.alive.store(false, Ordering::Release);
        self.in_flight.close();
        let _ = self.inboxes.finality.send(Event::Stop);
        let _ = self.inboxes.sequencer.send(SequencerMessage::Stop);
        let _ = self.inboxes.verifier.send(VerifierMessage::Forward(SequencerMessage::Stop));
        let _ = self.inboxes.signer.send(SignRequest::Stop);
        let _ = self.inboxes.manager.send(ManagerMessage::Stop);
        let _ = self.inboxes.certificate_writer.send(None);
    }

    /// Returns the Raft handle, once Raft has started.
    pub(crate) fn raft(&self) -> Option<RaftNode<Rt>> {
        self.raft.lock().clone()
    }

    /// Takes the Raft handle, which breaks the reference cycle between Raft and this member.
    pub(crate) fn take_raft(&self) -> Option<RaftNode<Rt>> {
        self.raft.lock().take()
    }

    /// Returns the latest membership that this node has executed.
    #[must_use]
    pub fn membership(&self) -> Arc<Membership> {
        self.membership.lock().clone()
    }

    pub(crate) fn set_membership(&self, membership: Arc<Membership>) {
        if membership.epoch < self.membership().epoch {
            return;
        }
        self.log(format!("membership of epoch {}", membership.epoch));
        *self.membership.lock() = membership;
        *self.effective_membership.lock() = None;
        let _ = self.inboxes.manager.send(ManagerMessage::MembershipChanged);
    }

    /// Returns the members to connect to and accept proposals from: the executed membership plus
    /// those that the log adds.
    pub(crate) fn known_members(&self) -> Arc<Membership> {
        self.effective_membership.lock().clone().unwrap_or_else(|| self.membership())
    }

    /// Sets the effective membership from the log. It applies until the next membership is
    /// executed.
    pub(crate) fn set_effective_membership(&self, effective_membership: Arc<Membership>) {
        self.log(format!(
            "effective membership has {} members",
            effective_membership.members.len()
        ));
        *self.effective_membership.lock() = Some(effective_membership);
    }

    /// Returns whether this member accepts connections from `number`. A newly admitted node that is
    /// not yet in its own membership accepts all.
    pub(crate) fn knows(&self, number: u16) -> bool {
        let known_members = self.known_members();
        known_members.member(self.me).is_none() || known_members.member(number).is_some()
    }

    /// Returns whether `number` is this member or recently sent it a Raft message.
    pub(crate) fn heard_recently(&self, number: u16) -> bool {
        let is_late = |at: &Duration| time::since_start().saturating_sub(*at) > RAFT_SILENCE_MAX;
        number == self.me || self.last_heard.lock().get(&number).is_some_and(|at| !is_late(at))
    }

    /// Records the lowest locally proposed height that is not committed.
    pub(crate) fn set_oldest_proposal(&self, lowest: Option<u64>) {
        let mut oldest_proposal = self.oldest_proposal.lock();
        if oldest_proposal.map(|(height, _)| height) != lowest {
            *oldest_proposal = lowest.map(|height| (height, time::since_start()));
        }
    }

    /// Returns how long the oldest locally proposed block has been waiting to commit.
    pub(crate) fn proposal_age(&self) -> Option<Duration> {
        self.oldest_proposal.lock().map(|(_, since)| time::since_start().saturating_sub(since))
    }

    /// Returns whether this node is the leader in `term`.
    pub(crate) fn leads_in(&self, term: u64) -> bool {
        self.leading_term.load(Ordering::Acquire) == term
    }

    /// Returns whether this node believes that it is the leader.
    #[must_use]
    pub fn is_leader(&self) -> bool {
        self.is_alive() && self.raft().is_some_and(|raft| raft.status().role == Role::Leader)
    }

    /// Returns the height after the last one that is final on this member.
    #[must_use]
    pub fn next_final(&self) -> u64 {
        self.next_release.load(Ordering::Acquire)
    }

    /// Returns the members that it is connected to.
    #[must_use]
    pub fn reachable(&self) -> BTreeSet<u16> {
        self.sim.net.reachable(self.me)
    }

    // ---- Outgoing messages ----

    /// Sends a request to another member and waits for the response.
    pub(crate) async fn request(
        &self,
        to: u16,
        topic: Topic,
        body: Bytes,
        ttl: Duration,
    ) -> Result<Bytes, kanjo_transport::bus::BusError> {
        if !self.is_alive() {
            return Err(kanjo_transport::bus::BusError::Closed);
        }
        self.sim.net.clone().call((self.me, to), topic, body, ttl).await
    }

    pub(crate) fn publish(&self, topic: Topic, body: &Bytes) {
        if !self.is_alive() || self.behaves_as(ByzantineBehaviour::Withholder) {
            return;
        }
        for other in self.sim.net.others(self.me) {
            self.sim.net.send(self.me, other, topic, body.clone());
        }
    }

    pub(crate) fn publish_votes(&self, votes: &[SignedVote]) {
        if votes.is_empty() {
            return;
        }
        self.sim.checker.record_votes(votes);
        let highest =
            votes.iter().map(|vote| vote.height).max().max(self.sentinel_marks.lock().voted);
        self.sentinel_marks.lock().voted = highest;
        self.send_votes(votes);
        let mut kept = self.votes.lock();
        kept.extend(votes.iter().copied());
        let surplus = kept.len().saturating_sub(VOTES_RETAINED);
        kept.drain(..surplus);
    }

    /// Returns this member's retained votes from `height` on.
    pub(crate) fn votes_from(&self, height: u64) -> Vec<SignedVote> {
        self.votes.lock().iter().filter(|vote| vote.height >= height).copied().collect()
    }

    /// Retransmits this member's votes from a height on, in case a message was lost.
    pub(crate) fn resend_votes(&self, from: u64) {
        let votes = self.votes_from(from);
        if !votes.is_empty() {
            self.send_votes(&votes);
        }
    }

    fn send_votes(&self, votes: &[SignedVote]) {
        if self.behaves_as(ByzantineBehaviour::Equivocator) && self.is_alive() {
            equivocator::publish_votes(self, votes);
        } else {
            self.publish(Topic::Votes, &encode_votes(votes));
        }
    }

    pub(crate) fn strengthen(&self, height: u64, certificate: Certificate) {
        if let Some(signed) = self.recent.lock().get_mut(&height) {
            signed.certificate = certificate;
        }
    }

    /// Queues a notice for submission to the ledger.
    pub(crate) fn queue_notice(&self, notice: Notice) {
        let _ = self.inboxes.manager.send(ManagerMessage::SubmitNotice(notice));
    }

    /// Returns a final header from memory or disk.
    #[must_use]
    pub fn final_header(&self, height: u64) -> Option<SignedHeader> {
        if let Some(signed) = self.recent.lock().get(&height) {
            return Some(signed.clone());
        }
        let bytes = self.certificates.read(height).ok()??;
        codec::from_bytes(&bytes).ok()
    }

    // ---- Incoming messages ----

    /// Handles a request from another member.
    pub(crate) fn handle_request(
        self: Arc<Self>,
        from: u16,
        topic: Topic,
        body: Bytes,
    ) -> BoxFuture<'static, Result<Bytes, RequestError>> {
        if !self.is_alive() {
            return Box::pin(async { Err(RequestError::Stopping) });
        }
        match topic {
            Topic::Append | Topic::Elect | Topic::Transfer | Topic::Snapshot => {
                self.sim.adversary.intercept(self.me, topic, &body);
                self.last_heard.lock().insert(from, time::since_start());
                Box::pin(async move {
                    let Some(raft) = self.raft() else { return Err(RequestError::Starting) };
                    if topic == Topic::Append {
                        // Simulate disk latency.
                        time::sleep(self.sim.disk_latency(self.me)).await;
                    }
                    raft.handle(from, topic, body)
                        .await
                        .map_err(|error| RequestError::Raft(error.into()))
                })
            }
            Topic::Ping => Box::pin(async move { Ok(self.answer_ping()) }),
            Topic::Fetch => Box::pin(async move { self.certificates_from(&body) }),
            Topic::Recovery => Box::pin(async move { self.report() }),
            Topic::Notices => Box::pin(async move {
                let (reply, answer) = oneshot::channel();
                let asked = ManagerMessage::Request { from, body, reply };
                self.inboxes.manager.send(asked).map_err(|_| RequestError::Stopping)?;
                answer.await.map_err(|_| RequestError::Stopping)?
            }),
            other => Box::pin(async move { Err(RequestError::OneWayTopic(other)) }),
        }
    }

    fn certificates_from(&self, body: &[u8]) -> Result<Bytes, RequestError> {
        if self.behaves_as(ByzantineBehaviour::Withholder) {
            return Err(RequestError::Withheld);
        }
        let from: u64 =
            codec::from_bytes(body).map_err(|error| RequestError::Malformed(error.into()))?;
        let to = self.next_final().min(from.saturating_add(CERTIFICATES_MAX));
        let signed: Vec<SignedHeader> =
            (from..to).map_while(|height| self.final_header(height)).collect();
        Ok(Bytes::from(codec::to_bytes(&signed)))
    }

    /// Handles a one-way message from another member.
    pub(crate) fn handle_message(&self, from: u16, topic: Topic, body: Bytes) {
        if !self.is_alive() || topic != Topic::Votes {
            return;
        }
        self.sim.adversary.intercept(self.me, topic, &body);
        match decode_votes(body) {
            // A member may only send its own votes, so that it cannot occupy another member's slot.
            Ok(votes) if votes.iter().all(|vote| vote.vote.voter == from) => {
                let _ = self.inboxes.finality.send(Event::PeerVotes(votes));
            }
            Ok(_) => self.log(format!("member {from} sent other members' votes")),
            Err(error) => self.log(format!("member {from}: {error}")),
        }
    }
}

// Signing requests that a Byzantine member makes to its own sentinel.
impl Member {
    /// Requests a proposal signature, bypassing Raft.
    pub(crate) async fn sign_proposal(
        &self,
        request: kanjo_consensus::traits::ProposalRequest,
    ) -> Option<[u8; 64]> {
        let (reply, answer) = oneshot::channel();
        let asked = SignRequest::Proposals { requests: vec![request], reply };
        self.inboxes.signer.send(asked).ok()?;
        answer.await.ok()?.ok()?.first().copied()
    }

    /// Requests a vote signature, bypassing the finality task.
    pub(crate) fn request_vote_signature(&self, height: u64, header: Hash, challenge: Hash) {
        let epoch = self.membership().epoch;
        let _ = self.inboxes.signer.send(SignRequest::Vote { epoch, height, header, challenge });
    }
}
