//! One incarnation of a member's process: the node's pipeline as simulation tasks.
//!
//! ```text
//!  submit ─▶ sequencer ─▶ sealer ─┐               ┌─ Raft ◀── other members
//!                ▲                ▼               ▼
//!                └─ verifier ─ finality ─▶ proposer ─▶ Raft
//!                                │  ▲ ▲
//!                      signer ◀──┘  │ └── votes of other members
//!                                └──┘ certified: responses, certificate writer, flusher
//! ```
//! Each task drives the state machine of `kanjo-replica` that a thread of `kanjo-node` drives, and
//! adds the simulated latency. See `docs/internals/simulation.md` for what is shared.

mod block_verifier;
mod certificate_writer;
pub(crate) mod finality;
mod host;
mod recovery;
mod sealer;
mod sequencer;
mod signer;
mod start;
mod state_store;
mod storage;

pub(crate) use finality::Event;
pub(crate) use recovery::COPY_MARK;
pub(crate) use sequencer::{Outcome, SequencerMessage};
pub use start::start;
pub use storage::{RetainedState, StorageCounts};

use crate::byzantine::ByzantineBehaviour;
use crate::context::{SimContext, Timing};
use crate::error::RequestError;
use crate::rng::SimRng;
use crate::time::Rt;
use block_verifier::VerifierMessage;
use bytes::Bytes;
use kanjo_cache::Storage;
use kanjo_consensus::raft::{RaftNode, Role};
use kanjo_consensus::vote::decode_votes;
use kanjo_ledger::Ledger;
use kanjo_limits::Caller;
use kanjo_proof::light_client::SignedHeader;
use kanjo_replica::control::signing::ToSign;
use kanjo_replica::control::{ControlState, fetch};
use kanjo_replica::pipeline::sealer::Sealer;
use kanjo_replica::storage::Tip;
use kanjo_replica::watchdog::PeerReport;
use kanjo_store::faults::FaultyDisk;
use kanjo_transport::bus::{BoxFuture, Topic};
use kanjo_types::membership::Membership;
use kanjo_types::{Certificate, Hash, codec};
use parking_lot::{Mutex, RwLock};
use state_store::FaultyStore;
use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::mpsc::UnboundedSender;
use tokio::sync::oneshot;

/// The reason a member's process ended on its own.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ExitReason {
    /// The in-memory ledger diverged from the cluster's, or its store failed. It must be reloaded.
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
    pub signer: UnboundedSender<ToSign>,
    pub certificate_writer: UnboundedSender<Option<SignedHeader>>,
}

/// One incarnation of a simulated member. See the [module](self).
pub struct Member {
    pub(crate) control: ControlState<Rt>,
    timing: Timing,
    /// The simulation's shared state.
    pub sim: Arc<SimContext>,
    /// The member's own random stream.
    pub rng: SimRng,
    /// The member's Byzantine behaviour, if any.
    pub byzantine: Option<ByzantineBehaviour>,
    /// Clock skew in milliseconds.
    pub skew_ms: i64,
    /// The member's disk.
    pub disk: FaultyDisk,
    pub(crate) store: Arc<FaultyStore>,
    storage: Arc<Storage>,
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
    shedder: kanjo_replica::pipeline::shedding::Shedder,
    /// The height after the last released one.
    pub(crate) next_release: AtomicU64,
    pub(crate) certificates: kanjo_store::log::LogReader,
    pub(crate) recent: Mutex<BTreeMap<u64, SignedHeader>>,
    raft: Mutex<Option<RaftNode<Rt>>>,
    /// Backpressure: permits for locally proposed blocks that are not final yet.
    pub(crate) in_flight: Arc<tokio::sync::Semaphore>,
    alive: AtomicBool,
    ended: Mutex<Option<ExitReason>>,
}

impl Deref for Member {
    type Target = ControlState<Rt>;

    fn deref(&self) -> &Self::Target {
        &self.control
    }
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
        self.byzantine.is_some_and(|it| it.includes(byzantine)) && self.sim.is_adversary_active()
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
        let _ = self.inboxes.signer.send(ToSign::Stop);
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

    pub(crate) fn set_membership(&self, membership: Arc<Membership>) {
        let epoch = membership.epoch;
        if self.replace_membership(membership).is_some() {
            self.log(format!("membership of epoch {epoch}"));
        }
    }

    /// Returns whether this member accepts connections from `number`. A newly admitted node that is
    /// not yet in its own membership accepts all.
    pub(crate) fn knows(&self, number: u16) -> bool {
        let known_members = self.effective_membership();
        known_members.member(self.me).is_none() || known_members.member(number).is_some()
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
        self.sim.net.clone().call(self.me, to, topic, body, ttl).await
    }

    pub(crate) fn publish(&self, topic: Topic, body: &Bytes) {
        if !self.is_alive() || self.behaves_as(ByzantineBehaviour::Withholder) {
            return;
        }
        for other in self.sim.net.others(self.me) {
            self.sim.net.send(self.me, other, topic, body.clone());
        }
    }

    pub(crate) fn strengthen(&self, height: u64, certificate: Certificate) {
        if let Some(signed) = self.recent.lock().get_mut(&height) {
            signed.certificate = certificate;
        }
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
                self.record_request(from, topic);
                Box::pin(async move {
                    let Some(raft) = self.raft() else { return Err(RequestError::Starting) };
                    raft.handle(from, topic, body)
                        .await
                        .map_err(|error| RequestError::Raft(error.into()))
                })
            }
            Topic::Ping => Box::pin(async move { Ok(self.peer_report()) }),
            Topic::Fetch => Box::pin(async move { self.certificates_from(&body) }),
            Topic::Recovery => Box::pin(async move { self.report() }),
            Topic::Notices => Box::pin(async move { Ok(self.serve_notice(from, body).await?) }),
            other => Box::pin(async move { Err(RequestError::OneWayTopic(other)) }),
        }
    }

    fn peer_report(&self) -> Bytes {
        let tip = self.tip.lock().height;
        let answer = self.with_clock(|clock| self.answer_ping(clock, tip));
        if self.sim.injected_bug != Some(crate::InjectedBug::YieldToEquals) {
            return answer;
        }
        // To the leader, every other member's disk seems faster than its own.
        let Ok(report) = codec::from_bytes(&answer) else { return answer };
        codec::to_bytes(&PeerReport { disk_delays_ms: [0; 3], ..report }).into()
    }

    fn certificates_from(&self, body: &[u8]) -> Result<Bytes, RequestError> {
        if self.behaves_as(ByzantineBehaviour::Withholder) {
            return Err(RequestError::Withheld);
        }
        let heights = fetch::requested_heights(body, self.next_final())
            .map_err(|error| RequestError::Malformed(error.into()))?;
        let signed: Vec<SignedHeader> =
            heights.map_while(|height| self.final_header(height)).collect();
        Ok(Bytes::from(codec::to_bytes(&signed)))
    }

    /// Handles a one-way message from another member.
    pub(crate) fn handle_message(&self, from: u16, topic: Topic, body: Bytes) {
        if let Some(raft) = self.raft().filter(|_| self.is_alive() && topic == Topic::Elect) {
            return raft.handle_message(from, body);
        }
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
        let asked = ToSign::Proposals { requests: vec![request], reply };
        self.inboxes.signer.send(asked).ok()?;
        answer.await.ok()?.ok()?.first().copied()
    }

    /// Requests a vote signature, bypassing the finality task.
    pub(crate) fn request_vote_signature(&self, height: u64, header: Hash, challenge: Hash) {
        let epoch = self.membership().epoch;
        let _ = self.inboxes.signer.send(ToSign::Vote { epoch, height, header, challenge });
    }
}
