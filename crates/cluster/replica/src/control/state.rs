//! The state that a member's control plane shares with its other threads.

use super::LeaveError;
use super::manager::{ManagerError, ToManager};
use super::recovery::RecoveryState;
use crate::departure::Departure;
use crate::watchdog::Watchdog;
use bytes::Bytes;
use kanjo_consensus::raft::RaftStatus;
use kanjo_consensus::vote::{SignedVote, encode_votes};
use kanjo_transport::bus::{Bus, Topic};
use kanjo_types::membership::{Membership, Notice};
use openraft::{AsyncRuntime, Instant};
use parking_lot::{Mutex, RwLock};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot, watch};

/// Number of this node's recent votes kept for retransmission.
const VOTES_KEPT: usize = 64;
/// Silence after which a leader is no longer reported as the leader; many times Raft's own timeout.
const LEADER_SILENT_MAX: Duration = Duration::from_secs(2);
/// Time after which an expected change of leader has evidently not happened.
const LEADER_CHANGE_WITHIN: Duration = Duration::from_secs(10);

/// The last observed state of the sentinel.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum SentinelState {
    /// No request has been made yet.
    #[default]
    Unknown,
    /// The sentinel signs.
    Available,
    /// The sentinel is unreachable, with the reason.
    Unreachable(String),
    /// The sentinel refuses to vote, with the reason.
    Refusing(String),
}

/// The state that a member's threads share. Its times are those of [`ControlState::uptime`].
pub struct ControlState<R: AsyncRuntime> {
    /// This member's number.
    pub me: u16,
    /// The height after the last certificate on disk.
    pub persisted_to: AtomicU64,
    /// The lowest height whose votes are [not counted yet](Self::counts_votes_at).
    pub counts_votes_to: AtomicU64,
    /// The term in which this node leads; 0 if it does not lead.
    pub leading_term: AtomicU64,
    /// The commit index reported by the leader. This node may not have that entry yet.
    pub committed: AtomicU64,
    /// The progress of this member's recovery.
    pub recovery: RecoveryState,
    /// The evidence for this member's readiness. Lock it after the ledger clock.
    pub watchdog: Mutex<Watchdog>,
    /// Whether this member executes nothing.
    pub is_witness: bool,
    /// Whether certificate writes are blocked by a full disk.
    pub certificates_blocked: AtomicBool,
    pub(super) sentinel: Mutex<SentinelState>,
    /// Whether Raft is blocked on an unavailable sentinel.
    pub(super) signing_blocked: watch::Sender<bool>,
    /// Whether Raft is being stopped, so that it must no longer wait for the sentinel.
    pub is_raft_stopping: AtomicBool,
    /// The last term in which this member stepped down as leader; 0 if there is none.
    pub(super) resigned_term: watch::Sender<u64>,
    /// When the signer last got back from the sentinel.
    pub(super) signing_seen_at: Mutex<Duration>,
    /// The round trip of the last ping to each peer, if it responded.
    pub(super) round_trips: Mutex<BTreeMap<u16, Duration>>,
    started_at: R::Instant,
    /// The lowest uncommitted local block, and since when it has been the lowest.
    lowest_uncommitted: Mutex<Option<(u64, Duration)>>,
    membership: RwLock<Arc<Membership>>,
    /// The membership extended by members that are in the log but not yet in the ledger.
    effective: RwLock<Option<Arc<Membership>>>,
    /// The newest epoch proven to this node by another source.
    proven_epoch: AtomicU64,
    /// The time of the last Raft message from each member.
    last_raft_message: Mutex<BTreeMap<u16, Duration>>,
    /// The reason for which the leader is expected to change, and since when.
    leader_change: Mutex<Option<(&'static str, Duration)>>,
    votes: Mutex<VecDeque<SignedVote>>,
    manager: mpsc::UnboundedSender<ToManager>,
}

impl<R: AsyncRuntime> ControlState<R> {
    /// Creates the state of member `me`, whose manager reads from `manager`.
    #[must_use]
    pub fn new(
        me: u16,
        membership: Arc<Membership>,
        manager: mpsc::UnboundedSender<ToManager>,
    ) -> Self {
        Self {
            me,
            persisted_to: AtomicU64::new(0),
            counts_votes_to: AtomicU64::new(0),
            leading_term: AtomicU64::new(0),
            committed: AtomicU64::new(0),
            recovery: RecoveryState::default(),
            watchdog: Mutex::default(),
            is_witness: membership.member(me).is_some_and(|me| !me.executes()),
            certificates_blocked: AtomicBool::new(false),
            sentinel: Mutex::default(),
            signing_blocked: watch::Sender::new(false),
            is_raft_stopping: AtomicBool::new(false),
            resigned_term: watch::Sender::new(0),
            signing_seen_at: Mutex::default(),
            round_trips: Mutex::default(),
            started_at: Instant::now(),
            lowest_uncommitted: Mutex::default(),
            membership: RwLock::new(membership),
            effective: RwLock::default(),
            proven_epoch: AtomicU64::new(0),
            last_raft_message: Mutex::default(),
            leader_change: Mutex::default(),
            votes: Mutex::default(),
            manager,
        }
    }

    /// Returns the monotonic time since this state was created.
    pub fn uptime(&self) -> Duration {
        Instant::elapsed(&self.started_at)
    }

    pub(super) fn since(&self, at: Duration) -> Duration {
        self.uptime().saturating_sub(at)
    }

    // ---- Membership ----

    /// Returns the newest membership that this node has executed or has had proven to it.
    pub fn membership(&self) -> Arc<Membership> {
        self.membership.read().clone()
    }

    /// Returns the members to connect to and accept proposals from, including those that appear
    /// only in the log so far.
    pub fn effective_membership(&self) -> Arc<Membership> {
        self.effective.read().clone().unwrap_or_else(|| self.membership())
    }

    /// Adopts members found in the log, until the next membership is executed.
    pub fn replace_effective_membership(&self, effective: Arc<Membership>) {
        *self.effective.write() = Some(effective);
    }

    /// Installs a membership and returns the previous one. An older epoch is ignored; that happens
    /// during catch-up on a node that was given the newest one.
    pub fn replace_membership(&self, membership: Arc<Membership>) -> Option<Arc<Membership>> {
        let before = {
            let mut newest = self.membership.write();
            if membership.epoch < newest.epoch {
                return None;
            }
            std::mem::replace(&mut *newest, membership)
        };
        *self.effective.write() = None;
        self.tell_manager(ToManager::MembershipChanged);
        Some(before)
    }

    /// Records that another source has proven `epoch`, which this node may not have executed yet.
    pub fn record_proven_epoch(&self, epoch: u64) {
        self.proven_epoch.fetch_max(epoch, Ordering::AcqRel);
    }

    /// Returns whether `epoch` or a later one was proven to this node by another source.
    pub fn knows_epoch(&self, epoch: u64) -> bool {
        self.proven_epoch.load(Ordering::Acquire) >= epoch
    }

    // ---- The manager ----

    /// Sends a message to the manager. It is dropped if the manager has stopped.
    pub fn tell_manager(&self, message: ToManager) {
        let _ = self.manager.send(message);
    }

    /// Queues a notice for submission to the ledger.
    pub fn queue_notice(&self, notice: Notice) {
        self.tell_manager(ToManager::Notice(notice));
    }

    /// Serves a peer's request on the notices topic.
    ///
    /// # Errors
    /// Returns the reason for refusing it.
    pub async fn serve_notice(&self, from: u16, body: Bytes) -> Result<Bytes, ManagerError> {
        let (reply, answer) = oneshot::channel();
        self.tell_manager(ToManager::Request { from, body, reply });
        answer.await.map_err(|_| ManagerError::Stopping)?
    }

    /// Has the manager prepare a departure. The channel closes if the manager has stopped.
    pub fn depart(&self, departure: Departure) -> oneshot::Receiver<Result<(), LeaveError>> {
        let (reply, left) = oneshot::channel();
        self.tell_manager(ToManager::Leave(departure, reply));
        left
    }

    // ---- The leader ----

    /// Records a request from `member` as a sign of life, if it is Raft's. Candidates are recorded
    /// too, but only the member that Raft names as leader is ever looked up.
    pub fn record_request(&self, member: u16, topic: Topic) {
        if matches!(topic, Topic::Append | Topic::Elect) {
            self.last_raft_message.lock().insert(member, self.uptime());
        } else if topic == Topic::Transfer {
            self.expect_leader_change("handed_over");
        }
    }

    /// Notes why the leader is about to change, for the log and the metrics.
    pub(super) fn expect_leader_change(&self, reason: &'static str) {
        *self.leader_change.lock() = Some((reason, self.uptime()));
    }

    /// Returns the reason for an election that has just begun, if this member knows it.
    pub fn take_leader_change(&self) -> Option<&'static str> {
        let (reason, at) = self.leader_change.lock().take()?;
        (self.since(at) < LEADER_CHANGE_WITHIN).then_some(reason)
    }

    fn silence(&self, member: u16) -> Option<Duration> {
        self.last_raft_message.lock().get(&member).map(|at| self.since(*at))
    }

    /// Returns the leader if it is this node or was heard from recently. Raft itself keeps naming a
    /// dead leader until a new one is elected.
    pub fn leader_if_live(&self, raft: &RaftStatus) -> Option<u16> {
        let leader = raft.leader.filter(|_| !self.recovery.is_suspended())?;
        let leads = leader == self.me
            && self.leading_term.load(Ordering::Acquire) != 0
            && !self.signing_blocked();
        (leads || self.silence(leader).is_some_and(|it| it < LEADER_SILENT_MAX)).then_some(leader)
    }

    /// Returns whether `leader` is another node whose last message is at least `time` old.
    pub fn is_silent_for(&self, leader: u16, time: Duration) -> bool {
        leader != self.me && self.silence(leader).is_some_and(|it| it >= time)
    }

    /// Returns how many locally produced blocks may be in flight, given the time in which a quorum
    /// responds. A distant member that no block waits for has no influence.
    pub fn in_flight_limit(&self) -> usize {
        let (membership, round_trips) = (self.membership(), self.round_trips.lock());
        let reaches_quorum = |time: &&Duration| {
            let responds = |peer| round_trips.get(&peer).is_some_and(|own| own <= *time);
            membership.is_quorum(|member| member == self.me || responds(member))
        };
        let round_trip = round_trips.values().filter(reaches_quorum).min();
        crate::pipeline::in_flight_limit(round_trip.copied().unwrap_or_default())
    }

    /// Records the lowest local block that is not committed.
    pub fn set_lowest_uncommitted(&self, lowest: Option<u64>) {
        let mut lowest_uncommitted = self.lowest_uncommitted.lock();
        if lowest_uncommitted.map(|(height, _)| height) != lowest {
            *lowest_uncommitted = lowest.map(|height| (height, self.uptime()));
        }
    }

    pub(super) fn lowest_uncommitted(&self) -> Option<u64> {
        self.lowest_uncommitted.lock().map(|(height, _)| height)
    }

    /// Returns how long the lowest uncommitted local block has been waiting.
    pub fn uncommitted_for(&self) -> Option<Duration> {
        self.lowest_uncommitted.lock().map(|(_, at)| self.since(at))
    }

    // ---- Votes ----

    /// Broadcasts this node's new votes, and keeps them for retransmission.
    pub fn publish_votes(&self, bus: &dyn Bus, votes: &[SignedVote]) {
        if votes.is_empty() {
            return;
        }
        self.recovery.record_votes(votes);
        bus.publish(Topic::Votes, encode_votes(votes));
        let mut history = self.votes.lock();
        history.extend(votes.iter().copied());
        let surplus = history.len().saturating_sub(VOTES_KEPT);
        history.drain(..surplus);
    }

    /// Returns whether this node has voted for `height`. Only recent heights are remembered.
    pub fn has_voted(&self, height: u64) -> bool {
        self.votes.lock().iter().any(|vote| vote.height == height)
    }

    /// Returns whether this node counts the votes for `height`, which it does once it has executed
    /// it. Fetching its certificate earlier is futile, and would be repeated until then.
    pub fn counts_votes_at(&self, height: u64) -> bool {
        height < self.counts_votes_to.load(Ordering::Acquire)
    }

    /// Returns this node's recent votes from `height` on.
    pub fn votes_from(&self, height: u64) -> Vec<SignedVote> {
        self.votes.lock().iter().filter(|vote| vote.height >= height).copied().collect()
    }

    /// Resends this node's votes from `height` on, in case a message was lost.
    pub fn resend_votes(&self, bus: &dyn Bus, height: u64) {
        let votes = self.votes_from(height);
        if !votes.is_empty() {
            bus.publish(Topic::Votes, encode_votes(&votes));
        }
    }

    // ---- The sentinel ----

    /// Returns the last observed state of the sentinel.
    pub fn sentinel(&self) -> SentinelState {
        self.sentinel.lock().clone()
    }

    pub(super) fn is_sentinel_unreachable(&self) -> bool {
        matches!(*self.sentinel.lock(), SentinelState::Unreachable(_))
    }

    /// Returns whether Raft is blocked on an unavailable sentinel.
    pub fn signing_blocked(&self) -> bool {
        *self.signing_blocked.borrow()
    }
}
