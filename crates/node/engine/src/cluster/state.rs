//! Cluster state shared between a member's threads.

use crate::cluster::commit::finality_gossip::Announcements;
use crate::cluster::control::attestation::Attestations;
use crate::cluster::control::telemetry::Telemetry;
use crate::cluster::error::LeaveError;
use crate::cluster::snapshot::TransferState;
use kanjo_api::cluster::NodeRole;
use kanjo_consensus::raft::RaftNode;
use kanjo_node_data::persist::blocks::UnpersistedCertificates;
use kanjo_proof::light_client::SignedHeader;
use kanjo_replica::control::ControlState;
use kanjo_replica::control::manager::ToManager;
use kanjo_replica::departure::Departure;
use kanjo_replica::fork::CertifiedHash;
use kanjo_transport::bus::Bus;
use kanjo_transport::mesh::{Mesh, Peer};
use kanjo_types::membership::{Member, MemberStatus, Membership};
use kanjo_types::{Certificate, Hash};
use openraft_rt_tokio::TokioRuntime;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Deref;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};
use tokio::sync::mpsc;

/// Time for which connections to a removed member stay open, so that it learns of its removal.
const DISCONNECT_GRACE: Duration = Duration::from_secs(3);
/// Maximum number of suspicions kept for the status page.
const SUSPICIONS_MAX: usize = 64;

/// Properties of this node that are fixed for the run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LocalInfo {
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
pub fn peers(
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

pub(super) fn is_removed(member: &Member) -> bool {
    member.status == MemberStatus::Removed
}

/// Returns the members whose connections are all up.
pub fn reachable(mesh: &Mesh) -> BTreeSet<u16> {
    let up = mesh.peers().into_iter().filter(|peer| peer.connected.iter().all(|up| *up));
    up.map(|peer| peer.peer.number).collect()
}

/// The cluster state shared between a member's threads. It extends the [`ControlState`], to which
/// it dereferences, by the parts that are not simulated.
#[expect(missing_docs, reason = "names and types describe the rest")]
pub struct ClusterState {
    pub(crate) control: ControlState<TokioRuntime>,
    pub(crate) unpersisted: UnpersistedCertificates,
    pub bus: Arc<dyn Bus>,
    /// When to disconnect removed members.
    disconnect_at: Mutex<Option<Instant>>,
    suspicions: Mutex<BTreeMap<u16, (Instant, String)>>,
    transport: OnceLock<Arc<Mesh>>,
    raft: OnceLock<RaftNode<TokioRuntime>>,
    local: OnceLock<LocalInfo>,
    pub telemetry: Telemetry,
    pub snapshot: TransferState,
    /// The conflicting certificates that each peer has handed over, until they are examined.
    pub(crate) conflicts: Mutex<BTreeMap<u16, VecDeque<CertifiedHash>>>,
    /// Attestation results of the other members.
    pub(crate) attestations: Attestations,
    /// The final heights that other members have announced.
    pub(crate) announcements: Announcements,
}

impl Deref for ClusterState {
    type Target = ControlState<TokioRuntime>;

    fn deref(&self) -> &Self::Target {
        &self.control
    }
}

impl ClusterState {
    /// Creates the state of member number `me`.
    pub fn new(
        me: u16,
        membership: Arc<Membership>,
        unpersisted: UnpersistedCertificates,
        bus: Arc<dyn Bus>,
        manager: mpsc::UnboundedSender<ToManager>,
    ) -> Self {
        Self {
            control: ControlState::new(me, membership, manager),
            unpersisted,
            bus,
            disconnect_at: Mutex::default(),
            suspicions: Mutex::default(),
            transport: OnceLock::new(),
            raft: OnceLock::new(),
            local: OnceLock::new(),
            telemetry: Telemetry::default(),
            snapshot: TransferState::default(),
            conflicts: Mutex::default(),
            attestations: Attestations::default(),
            announcements: Announcements::default(),
        }
    }

    /// Adopts members found in the log, until the next membership is executed.
    pub(crate) fn set_effective_membership(&self, effective: Arc<Membership>) {
        if let Some(transport) = self.transport() {
            transport.set_peers(peers(&effective, self.me, &[], self.peer_via()));
        }
        self.replace_effective_membership(effective);
    }

    /// Installs a membership and updates the connections. An older epoch is ignored; that happens
    /// during catch-up on a node that was given the newest one.
    pub(crate) fn set_membership(&self, membership: Arc<Membership>) {
        let Some(before) = self.replace_membership(membership.clone()) else { return };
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
    }

    /// Adopts a membership that was proven to this node, which may not have executed it yet.
    pub fn learn(&self, membership: Arc<Membership>) {
        self.record_proven_epoch(membership.epoch);
        self.set_membership(membership);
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

    /// Provides the connections to the peers. Only the first call has an effect.
    pub fn set_transport(&self, transport: Arc<Mesh>) {
        let _ = self.transport.set(transport);
    }

    /// Provides Raft once it has started. Only the first call has an effect.
    pub fn set_raft(&self, raft: RaftNode<TokioRuntime>) {
        let _ = self.raft.set(raft);
    }

    /// Provides what this node reports about itself. Only the first call has an effect.
    pub fn set_local(&self, local: LocalInfo) {
        let _ = self.local.set(local);
    }

    pub(crate) fn local(&self) -> LocalInfo {
        self.local.get().cloned().unwrap_or_default()
    }

    /// Returns the SHA-256 of this node's binary.
    pub fn binary_hash(&self) -> Hash {
        self.local.get().map(|local| local.binary_hash).unwrap_or_default()
    }

    pub(crate) fn role_mask(&self) -> Option<u8> {
        self.local.get().and_then(|local| local.role_mask)
    }

    /// Returns whether this node currently assigns `role` to itself.
    pub fn has_role(&self, role: NodeRole) -> bool {
        self.telemetry.roles(self).iter().any(|it| it.role == role && it.node == self.me)
    }

    /// Leaves the quorum, if the other members can continue without this node.
    pub async fn leave(&self) -> Result<(), LeaveError> {
        self.depart(Departure::Leave).await.map_err(|_| LeaveError::ManagerStopped)?
    }

    /// Returns the leader if it is this node or was heard from recently.
    pub fn live_leader(&self) -> Option<u16> {
        self.leader_if_live(&self.raft()?.status())
    }

    /// Returns the leader's commit index while this member is not a voter, and 0 otherwise. That
    /// height is unproven, so it must not be able to put a voter into catch-up mode.
    pub(crate) fn catch_up_target(&self) -> u64 {
        let status = self.membership().member(self.me).map(|me| me.status);
        if status == Some(MemberStatus::Voting) {
            0
        } else {
            self.committed.load(Ordering::Relaxed)
        }
    }

    pub(crate) fn transport(&self) -> Option<&Arc<Mesh>> {
        self.transport.get()
    }

    /// Returns the members whose connections are all up: none before the transport has started.
    pub fn reachable(&self) -> BTreeSet<u16> {
        self.transport().map(|mesh| reachable(mesh)).unwrap_or_default()
    }

    /// Returns Raft, unless it has not started yet.
    pub fn raft(&self) -> Option<&RaftNode<TokioRuntime>> {
        self.raft.get()
    }

    /// Returns the base URL of the leader's API, according to Raft and the membership.
    pub fn leader_api(&self) -> Option<Arc<str>> {
        let leader = self.raft()?.status().leader?;
        if leader == self.me && self.signing_blocked() {
            // The others may have elected a new leader by now.
            return None;
        }
        let membership = self.membership();
        let api = &membership.member(leader)?.certificate.api;
        Some(Arc::from(api.trim_end_matches('/')))
    }

    // ---- Certificates ----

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
