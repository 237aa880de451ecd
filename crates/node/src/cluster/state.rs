//! Cluster state shared between a member's threads.

use crate::cluster::commit::finality_gossip::Announcements;
use crate::cluster::control::attestation::Attestations;
use crate::cluster::control::manager::ToManager;
use crate::cluster::control::recovery::RecoveryState;
use crate::cluster::control::telemetry::Telemetry;
use crate::cluster::error::LeaveError;
use crate::cluster::snapshot::TransferState;
use crate::persist::blocks::UnpersistedCertificates;
use kanjo_consensus::raft::RaftNode;
use kanjo_consensus::vote::{SignedVote, encode_votes};
use kanjo_proof::light_client::SignedHeader;
use kanjo_replica::departure::Departure;
use kanjo_replica::watchdog::Watchdog;
use kanjo_transport::bus::{Bus, Topic};
use kanjo_transport::mesh::{Mesh, Peer};
use kanjo_types::membership::{Member, MemberStatus, Membership, Notice};
use kanjo_types::{Certificate, Hash};
use openraft_rt_tokio::TokioRuntime;
use parking_lot::{Mutex, RwLock};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};
use tokio::sync::{Notify, mpsc, oneshot, watch};

/// Number of this node's recent votes kept for retransmission.
const VOTES_KEPT: usize = 64;
/// Time for which connections to a removed member stay open, so that it learns of its removal.
const DISCONNECT_GRACE: Duration = Duration::from_secs(3);
/// Silence after which a leader is no longer reported as the leader; many times Raft's own timeout.
const LEADER_SILENT_MAX: Duration = Duration::from_secs(2);
/// Silence after which a leader counts as unreachable. Heartbeats come every 50 ms, so the leader
/// hangs or is exiting: the kernel closes the sockets of a process only after it has reclaimed its
/// gigabytes of memory. The next candidate waits slightly longer, as it does after a disconnect.
const SILENT_AFTER: Duration = Duration::from_millis(300);
/// Maximum number of suspicions kept for the status page.
const SUSPICIONS_MAX: usize = 64;

/// The last observed state of the sentinel.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum SentinelState {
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

/// Properties of this node that are fixed for the run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct LocalInfo {
    /// SHA-256 of this node's binary, as measured by its sentinel.
    pub binary_hash: Hash,
    /// The name of the attestor that vouches for the sentinel.
    pub attestor: Option<&'static str>,
    /// The configured roles, as a bit mask.
    pub role_mask: Option<u8>,
    /// Address overrides by member name.
    pub peer_via: BTreeMap<String, String>,
}

/// Returns the milliseconds elapsed since `at`.
pub(crate) fn age_ms(at: Instant) -> u64 {
    u64::try_from(at.elapsed().as_millis()).unwrap_or(u64::MAX)
}

/// Returns the peers to connect to, with the address overrides in `via`. Members in `departing`
/// were removed recently and stay connected until they have learned of it.
pub(crate) fn peers(
    membership: &Membership,
    me: u16,
    departing: &[u16],
    via: Option<&BTreeMap<String, String>>,
) -> Vec<Peer> {
    let others = membership.numbered().filter(|(number, member)| {
        *number != me && (!is_removed(member) || departing.contains(number))
    });
    let peer = |(number, member): (u16, &Member)| Peer {
        number,
        key: member.certificate.transport_key,
        address: via
            .and_then(|via| via.get(&member.certificate.name))
            .unwrap_or(&member.certificate.address)
            .clone(),
    };
    others.map(peer).collect()
}

fn is_removed(member: &Member) -> bool {
    member.status == MemberStatus::Removed
}

/// Returns whether `member` is an executor that left or was ejected, and is expected to rejoin.
fn is_inactive_executor(member: &Member) -> bool {
    member.executes() && matches!(member.status, MemberStatus::Left | MemberStatus::Ejected)
}

/// Returns the members whose connections are all up.
pub(crate) fn reachable(mesh: &Mesh) -> BTreeSet<u16> {
    let up = mesh.peers().into_iter().filter(|peer| peer.connected.iter().all(|up| *up));
    up.map(|peer| peer.peer.number).collect()
}

/// The cluster state shared between a member's threads.
pub(crate) struct ClusterState {
    /// This member's number.
    pub me: u16,
    pub is_witness: bool,
    pub unpersisted: UnpersistedCertificates,
    pub bus: Arc<dyn Bus>,
    /// The height after the last certificate on disk.
    pub persisted_to: AtomicU64,
    /// Whether certificate writes are blocked by a full disk.
    pub certificates_blocked: AtomicBool,
    /// The lowest uncommitted local block, and since when it has been the lowest.
    lowest_uncommitted: Mutex<Option<(u64, Instant)>>,
    /// The term in which this node leads; 0 if it does not lead.
    pub leading_term: AtomicU64,
    /// The commit index reported by the leader. This node may not have that entry yet.
    pub committed: AtomicU64,
    membership: RwLock<Arc<Membership>>,
    /// The membership extended by members that are in the log but not yet in the ledger.
    effective: RwLock<Option<Arc<Membership>>>,
    changed: Notify,
    /// The newest epoch proven to this node by another source.
    proven_epoch: AtomicU64,
    /// The time of the last Raft message from each member.
    last_raft_message: Mutex<BTreeMap<u16, Instant>>,
    /// When to disconnect removed members.
    disconnect_at: Mutex<Option<Instant>>,
    sentinel: Mutex<SentinelState>,
    /// Whether Raft is blocked on an unavailable sentinel.
    signing_blocked: watch::Sender<bool>,
    /// When the signing thread last got back from the sentinel.
    pub signing_seen_at: Mutex<Instant>,
    suspicions: Mutex<BTreeMap<u16, (Instant, String)>>,
    votes: Mutex<VecDeque<SignedVote>>,
    notices: mpsc::UnboundedSender<Notice>,
    transport: OnceLock<Arc<Mesh>>,
    raft: OnceLock<RaftNode<TokioRuntime>>,
    manager: OnceLock<mpsc::UnboundedSender<ToManager>>,
    local: OnceLock<LocalInfo>,
    pub telemetry: Telemetry,
    pub recovery: RecoveryState,
    pub snapshot: TransferState,
    /// The evidence for this member's readiness.
    pub watchdog: Mutex<Watchdog>,
    /// Attestation results of the other members.
    pub attestations: Attestations,
    /// The final heights that other members have announced.
    pub announcements: Announcements,
}

impl ClusterState {
    pub(crate) fn new(
        me: u16,
        membership: Arc<Membership>,
        unpersisted: UnpersistedCertificates,
        bus: Arc<dyn Bus>,
        notices: mpsc::UnboundedSender<Notice>,
    ) -> Self {
        let is_witness = membership.member(me).is_some_and(|me| !me.executes());
        Self {
            me,
            is_witness,
            unpersisted,
            bus,
            persisted_to: AtomicU64::new(0),
            certificates_blocked: AtomicBool::new(false),
            lowest_uncommitted: Mutex::default(),
            leading_term: AtomicU64::new(0),
            committed: AtomicU64::new(0),
            membership: RwLock::new(membership),
            effective: RwLock::default(),
            changed: Notify::new(),
            proven_epoch: AtomicU64::new(0),
            last_raft_message: Mutex::default(),
            disconnect_at: Mutex::default(),
            sentinel: Mutex::default(),
            signing_blocked: watch::Sender::new(false),
            signing_seen_at: Mutex::new(Instant::now()),
            suspicions: Mutex::default(),
            votes: Mutex::default(),
            notices,
            transport: OnceLock::new(),
            raft: OnceLock::new(),
            manager: OnceLock::new(),
            local: OnceLock::new(),
            telemetry: Telemetry::default(),
            recovery: RecoveryState::default(),
            snapshot: TransferState::default(),
            watchdog: Mutex::default(),
            attestations: Attestations::default(),
            announcements: Announcements::default(),
        }
    }

    /// Returns the newest membership that this node has executed or has had proven to it.
    pub(crate) fn membership(&self) -> Arc<Membership> {
        self.membership.read().clone()
    }

    /// Returns the members to connect to and accept proposals from, including those that appear
    /// only in the log so far.
    pub(crate) fn effective_membership(&self) -> Arc<Membership> {
        self.effective.read().clone().unwrap_or_else(|| self.membership())
    }

    /// Adopts members found in the log, until the next membership is executed.
    pub(crate) fn set_effective_membership(&self, effective: Arc<Membership>) {
        if let Some(transport) = self.transport() {
            transport.set_peers(peers(&effective, self.me, &[], self.peer_via()));
        }
        *self.effective.write() = Some(effective);
    }

    /// Installs a membership and updates the connections. An older epoch is ignored; that happens
    /// during catch-up on a node that was given the newest one.
    pub(crate) fn set_membership(&self, membership: Arc<Membership>) {
        let before = {
            let mut newest = self.membership.write();
            if membership.epoch < newest.epoch {
                return;
            }
            std::mem::replace(&mut *newest, membership.clone())
        };
        *self.effective.write() = None;
        tracing::info!(epoch = membership.epoch, "membership");
        let was_present =
            |number: &u16| before.member(*number).is_some_and(|member| !is_removed(member));
        let removed = membership.numbered().filter(|(_, member)| is_removed(member));
        let departing: Vec<u16> =
            removed.map(|(number, _)| number).filter(|number| was_present(number)).collect();
        if let Some(transport) = self.transport() {
            transport.set_peers(peers(&membership, self.me, &departing, self.peer_via()));
        }
        if !departing.is_empty() {
            *self.disconnect_at.lock() = Some(Instant::now() + DISCONNECT_GRACE);
        }
        self.changed.notify_one();
    }

    /// Adopts a membership that was proven to this node, which may not have executed it yet.
    pub(crate) fn learn(&self, membership: Arc<Membership>) {
        self.proven_epoch.fetch_max(membership.epoch, Ordering::AcqRel);
        self.set_membership(membership);
    }

    /// Returns whether `epoch` or a later one was proven to this node by another source.
    pub(crate) fn knows_epoch(&self, epoch: u64) -> bool {
        self.proven_epoch.load(Ordering::Acquire) >= epoch
    }

    fn peer_via(&self) -> Option<&BTreeMap<String, String>> {
        self.local.get().map(|local| &local.peer_via)
    }

    /// Disconnects removed members once their grace period is over.
    pub(crate) fn disconnect_removed(&self) {
        let mut disconnect_at = self.disconnect_at.lock();
        if disconnect_at.is_some_and(|at| at <= Instant::now()) {
            *disconnect_at = None;
            if let Some(transport) = self.transport() {
                transport.set_peers(peers(&self.membership(), self.me, &[], self.peer_via()));
            }
        }
    }

    /// Waits for the next membership change. Supports a single waiter.
    pub(crate) async fn membership_changed(&self) {
        self.changed.notified().await;
    }

    pub(crate) fn set_transport(&self, transport: Arc<Mesh>) {
        let _ = self.transport.set(transport);
    }

    pub(crate) fn set_raft(&self, raft: RaftNode<TokioRuntime>) {
        let _ = self.raft.set(raft);
    }

    pub(crate) fn set_manager(&self, manager: mpsc::UnboundedSender<ToManager>) {
        let _ = self.manager.set(manager);
    }

    pub(crate) fn set_local(&self, local: LocalInfo) {
        let _ = self.local.set(local);
    }

    pub(crate) fn local(&self) -> LocalInfo {
        self.local.get().cloned().unwrap_or_default()
    }

    /// Returns the SHA-256 of this node's binary.
    pub(crate) fn binary_hash(&self) -> Hash {
        self.local.get().map(|local| local.binary_hash).unwrap_or_default()
    }

    pub(crate) fn role_mask(&self) -> Option<u8> {
        self.local.get().and_then(|local| local.role_mask)
    }

    /// Leaves the quorum, if the other members can continue without this node.
    pub(crate) async fn leave(&self) -> Result<(), LeaveError> {
        let (reply, left) = oneshot::channel();
        let manager = self.manager.get().ok_or(LeaveError::ManagerStopped)?;
        manager
            .send(ToManager::Leave(Departure::Leave, reply))
            .map_err(|_| LeaveError::ManagerStopped)?;
        left.await.map_err(|_| LeaveError::ManagerStopped)?
    }

    /// Records that a Raft message arrived from `member`.
    pub(crate) fn record_raft_message(&self, member: u16) {
        self.last_raft_message.lock().insert(member, Instant::now());
    }

    /// Returns the leader if it is this node or was heard from recently. Raft itself keeps naming a
    /// dead leader until a new one is elected.
    pub(crate) fn live_leader(&self) -> Option<u16> {
        let leader = self.raft()?.status().leader.filter(|_| !self.recovery.is_suspended())?;
        let is_heard = |at: &Instant| at.elapsed() < LEADER_SILENT_MAX;
        let leads = leader == self.me
            && self.leading_term.load(Ordering::Acquire) != 0
            && !self.signing_blocked();
        (leads || self.last_raft_message.lock().get(&leader).is_some_and(is_heard))
            .then_some(leader)
    }

    /// Returns whether `leader` is another node and has gone silent.
    pub(crate) fn is_silent(&self, leader: u16) -> bool {
        self.is_silent_for(leader, SILENT_AFTER)
    }

    /// Returns whether `leader` is another node whose last message is at least `time` old.
    pub(crate) fn is_silent_for(&self, leader: u16, time: Duration) -> bool {
        let heard = self.last_raft_message.lock().get(&leader).copied();
        leader != self.me && heard.is_some_and(|at| at.elapsed() >= time)
    }

    /// Returns the leader's commit index while this member is not a voter, and 0 otherwise. That
    /// height is unproven, so it must not be able to put a voter into catch-up mode.
    pub(crate) fn catch_up_target(&self) -> u64 {
        let status = self.membership.read().member(self.me).map(|me| me.status);
        if status == Some(MemberStatus::Voting) {
            0
        } else {
            self.committed.load(Ordering::Relaxed)
        }
    }

    /// Returns whether another executor is catching up: it is connected but not yet a voter again.
    pub(crate) fn has_recovering_peer(&self) -> bool {
        let connected = self.transport().map(|transport| reachable(transport)).unwrap_or_default();
        let membership = self.membership();
        connected
            .into_iter()
            .any(|number| membership.member(number).is_some_and(is_inactive_executor))
    }

    pub(crate) fn transport(&self) -> Option<&Arc<Mesh>> {
        self.transport.get()
    }

    pub(crate) fn raft(&self) -> Option<&RaftNode<TokioRuntime>> {
        self.raft.get()
    }

    /// Returns the base URL of the leader's API, according to Raft and the membership.
    pub(crate) fn leader_api(&self) -> Option<Arc<str>> {
        let leader = self.raft()?.status().leader?;
        if leader == self.me && self.signing_blocked() {
            // The others may have elected a new leader by now.
            return None;
        }
        let membership = self.membership();
        let api = &membership.member(leader)?.certificate.api;
        Some(Arc::from(api.trim_end_matches('/')))
    }

    /// Records the lowest local block that is not committed.
    pub(crate) fn set_lowest_uncommitted(&self, lowest: Option<u64>) {
        let mut lowest_uncommitted = self.lowest_uncommitted.lock();
        if lowest_uncommitted.map(|(height, _)| height) != lowest {
            *lowest_uncommitted = lowest.map(|height| (height, Instant::now()));
        }
    }

    /// Returns how long the lowest uncommitted local block has been waiting.
    pub(crate) fn uncommitted_for(&self) -> Option<Duration> {
        self.lowest_uncommitted.lock().map(|(_, since)| since.elapsed())
    }

    // ---- Certificates and votes ----

    /// Makes a certificate readable before it is on disk.
    pub(crate) fn insert_unpersisted(&self, signed: &SignedHeader) {
        self.unpersisted.write().insert(signed.header.height, signed.clone());
    }

    /// Replaces a certificate that is not on disk yet by one with more votes.
    pub(crate) fn update_certificate(&self, height: u64, certificate: Certificate) {
        if let Some(signed) = self.unpersisted.write().get_mut(&height) {
            signed.certificate = certificate;
        }
    }

    pub(crate) fn publish_votes(&self, votes: &[SignedVote]) {
        if votes.is_empty() {
            return;
        }
        self.recovery.record_votes(votes);
        self.bus.publish(Topic::Votes, encode_votes(votes));
        let mut history = self.votes.lock();
        history.extend(votes.iter().copied());
        let surplus = history.len().saturating_sub(VOTES_KEPT);
        history.drain(..surplus);
    }

    /// Returns whether this node has voted for `height`. Only recent heights are remembered.
    pub(crate) fn has_voted(&self, height: u64) -> bool {
        self.votes.lock().iter().any(|vote| vote.height == height)
    }

    /// Resends this node's votes from height `from_height` on, in case a message was lost.
    pub(crate) fn resend_votes(&self, from_height: u64) {
        let votes: Vec<SignedVote> =
            self.votes.lock().iter().filter(|vote| vote.height >= from_height).copied().collect();
        if !votes.is_empty() {
            self.bus.publish(Topic::Votes, encode_votes(&votes));
        }
    }

    // ---- Faults ----

    pub(crate) fn record_suspicion(&self, member: u16, why: String) {
        let mut suspicions = self.suspicions.lock();
        if suspicions.len() < SUSPICIONS_MAX || suspicions.contains_key(&member) {
            suspicions.insert(member, (Instant::now(), why));
        }
    }

    /// Returns each suspicion as member, age in milliseconds and reason. A member may appear twice.
    pub(crate) fn suspicions(&self) -> Vec<(u16, u64, String)> {
        let noted = self.suspicions.lock().clone().into_iter();
        let noted = noted.map(|(member, (at, why))| (member, at, why));
        let all = noted.chain(self.attestations.refused());
        all.map(|(member, at, why)| (member, age_ms(at), why)).collect()
    }

    /// Queues a notice for submission to the ledger.
    pub(crate) fn queue_notice(&self, notice: Notice) {
        let _ = self.notices.send(notice);
    }

    pub(crate) fn sentinel(&self) -> SentinelState {
        self.sentinel.lock().clone()
    }

    pub(crate) fn mark_sentinel_available(&self) {
        *self.sentinel.lock() = SentinelState::Available;
    }

    /// Marks the sentinel as unreachable. Returns `true` if it was not marked before.
    pub(crate) fn mark_sentinel_unreachable(&self, why: String) -> bool {
        let mut sentinel = self.sentinel.lock();
        let changed_state = !matches!(*sentinel, SentinelState::Unreachable(_));
        *sentinel = SentinelState::Unreachable(why);
        changed_state
    }

    pub(crate) fn set_signing_blocked(&self, blocked: bool) {
        self.signing_blocked.send_if_modified(|now| std::mem::replace(now, blocked) != blocked);
    }

    pub(crate) fn signing_blocked(&self) -> bool {
        *self.signing_blocked.borrow()
    }

    pub(crate) fn watch_signing(&self) -> watch::Receiver<bool> {
        self.signing_blocked.subscribe()
    }

    pub(crate) fn mark_sentinel_refusing(&self, why: String) {
        *self.sentinel.lock() = SentinelState::Refusing(why);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::testing::{MockBus, member, membership};
    use kanjo_types::membership::MemberKind;

    #[test]
    fn a_leader_cannot_put_a_voter_into_catch_up_mode() {
        use MemberStatus::{Ejected, Left, Standby, Voting};
        for (status, expected) in [(Voting, 0), (Left, 900), (Ejected, 900), (Standby, 900)] {
            let members = Arc::new(membership([member("a", MemberKind::Executor, status)]));
            let bus = Arc::new(MockBus::new(|_, _, body| Ok(body)));
            let (notices, _) = mpsc::unbounded_channel();
            let cluster = ClusterState::new(0, members, Arc::default(), bus, notices);
            cluster.committed.store(900, Ordering::Relaxed);
            assert_eq!(cluster.catch_up_target(), expected, "{status:?}");
        }
    }
}
