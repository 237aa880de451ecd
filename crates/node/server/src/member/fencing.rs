//! Fencing: stops a member that a disaster recovery has left out.
//!
//! Lost members that return can form their old quorum and continue a second history. They have a
//! leader then, so membership discovery never runs. Every member therefore asks the APIs of the
//! members that it is not connected to for their memberships: at its start, during the second in
//! which it stays out of elections, and then periodically.
//!
//! # Invariants
//! - Only a recovery that verifies from the genesis stops a member.
//! - Each peer's history is followed from the genesis, because this member may know epochs that the
//!   survivor never saw.
//! - A member does not start while `DIR/fenced.json` exists.

use crate::member::discovery::{fetch_from_peer, is_refused};
use kanjo_client::ClientAuth;
use kanjo_consensus::participation::Participation;
use kanjo_node_data::health::HealthMonitor;
use kanjo_node_engine::cluster::ClusterState;
use kanjo_proof::LightClient;
use kanjo_proof::proof::MembershipProof;
use kanjo_types::membership::MemberStatus;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Weak;
use std::time::Duration;

/// Interval between two rounds of requests.
const INTERVAL: Duration = Duration::from_secs(3);

/// Returns the path of the file that holds the proof of the recovery.
pub(super) fn evidence_path(data: &Path) -> PathBuf {
    data.join("fenced.json")
}

/// Returns the reason why the member in `data` must not run.
pub(super) fn reason(data: &Path) -> String {
    format!(
        "governors have continued the ledger without this member, in a disaster recovery; the \
        proof is in {}. Keep this directory: it may hold payments that the ledger has lost",
        evidence_path(data).display()
    )
}

/// Watches the other members for a recovery.
pub(super) struct Fence {
    /// The memberships that this member was given when it joined.
    pub joined: LightClient,
    /// A light client that knows only the genesis.
    pub genesis: LightClient,
    pub own_vote_key: [u8; 32],
    pub auth: ClientAuth,
    pub data: PathBuf,
    pub health: HealthMonitor,
}

/// The state derived from one peer's responses.
struct Peer {
    history: LightClient,
    has_refused: bool,
}

impl Fence {
    /// Spawns a thread that monitors `cluster` and exits when the node stops.
    pub(super) fn watch(self, cluster: Weak<ClusterState>) {
        std::thread::spawn(move || {
            // One for each peer, because they may hold different histories.
            let mut peers: BTreeMap<String, Peer> = BTreeMap::new();
            while let Some(apis) = cluster.upgrade().map(|it| unconnected_apis(&it)) {
                for api in &apis {
                    let new = || Peer { history: self.genesis.clone(), has_refused: false };
                    peers.entry(api.clone()).or_insert_with(new);
                }
                let this = &self;
                let cluster = &cluster;
                std::thread::scope(|scope| {
                    for (api, peer) in peers.iter_mut().filter(|it| apis.contains(it.0)) {
                        scope.spawn(move || {
                            if let Some(proof) = this.find_disaster_recovery(api, peer) {
                                this.stop(cluster, &proof);
                            }
                        });
                    }
                });
                std::thread::sleep(INTERVAL);
            }
        });
    }

    /// Advances the history of the node at `api`, and returns a recovery that left this member out.
    fn find_disaster_recovery(&self, api: &str, peer: &mut Peer) -> Option<MembershipProof> {
        let mut advanced = peer.history.clone();
        let fetched = fetch_from_peer(api, &self.auth, &mut advanced);
        if fetched.as_ref().is_err_and(is_refused) && !peer.has_refused {
            peer.has_refused = true;
            tracing::warn!(api, "a member refuses this node's API key; it may have been removed");
        }
        let proofs = fetched.ok()?;
        peer.history = advanced;
        proofs.into_iter().rfind(|proof| excludes(proof, &self.joined, &self.own_vote_key))
    }

    fn stop(&self, cluster: &Weak<ClusterState>, proof: &MembershipProof) {
        if let Some(cluster) = cluster.upgrade() {
            cluster.raft().inspect(|raft| raft.set_participation(Participation::Suspended));
        }
        if let Err(error) = super::directory::write(&evidence_path(&self.data), proof) {
            tracing::error!(%error, "cannot store the proof of a disaster recovery");
        }
        self.health.fail(reason(&self.data));
    }
}

/// Returns whether `proof` is a recovery without the member who has `vote_key`, other than one of
/// the memberships after which it `joined`.
fn excludes(proof: &MembershipProof, joined: &LightClient, vote_key: &[u8; 32]) -> bool {
    let membership = &proof.membership;
    let mut present = membership.members.iter().filter(|it| it.status != MemberStatus::Removed);
    proof.at.certificate.is_recovery()
        && !present.any(|member| member.certificate.vote_key == *vote_key)
        && joined.membership(membership.epoch).is_none_or(|known| **known != *membership)
}

/// Returns the APIs of the other members that this one has no connection to.
fn unconnected_apis(cluster: &ClusterState) -> Vec<String> {
    let membership = cluster.membership();
    let connected = cluster.reachable();
    let absent = membership.numbered().filter(|(number, member)| {
        *number != cluster.me
            && member.status != MemberStatus::Removed
            && !connected.contains(number)
    });
    absent.map(|(_, member)| member.certificate.api.clone()).collect()
}
