//! The capacity task: publishes this node's telemetry, and transfers leadership to the coordinator
//! if this node has been ineligible for a while. Optionally, it also transfers it to a voter that
//! has had more than twice its capacity.

use crate::cluster::ClusterState;
use crate::cluster::control::roles::assign;
use crate::cluster::control::telemetry::{self, LocalResources};
use kanjo_api::cluster::NodeRole;
use kanjo_node_data::persist::store::BlockStore;
use kanjo_replica::control::manager::ToManager;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Time for which another node must have been the better leader before leadership is transferred.
const PREFERRED_FOR: Duration = Duration::from_secs(10);

/// Returns the node that should lead instead of this one, and the code of the reason.
fn successor(cluster: &ClusterState, prefer_capacity: bool) -> Option<(u16, &'static str)> {
    let (membership, mut reports) = (cluster.membership(), cluster.telemetry.fresh());
    // With little load, the reports of a member whose sentinel or disk hangs still look good.
    reports.retain(|node, _| !cluster.watchdog.lock().peer_cannot_vote(*node));
    let coordinator = |leader| {
        let roles = assign(&membership, &reports, leader);
        roles.iter().find(|one| one.role == NodeRole::Coordination).map(|one| one.node)
    };
    let capacity = |node: u16| reports.get(&node).map(|one| one.verifications_per_s);
    let (own, chosen) = (capacity(cluster.me)?, coordinator(Some(cluster.me))?);
    if chosen != cluster.me {
        return Some((chosen, "not_eligible"));
    }
    let best = coordinator(None).filter(|_| prefer_capacity)?;
    (capacity(best)? > own.saturating_mul(2)).then_some((best, "capacity"))
}

/// Runs until the runtime shuts down.
pub async fn run(
    cluster: Arc<ClusterState>,
    store: Arc<BlockStore>,
    resources: LocalResources,
    prefer_capacity: bool,
) {
    // Since when another node has been the better leader.
    let mut since = None;
    loop {
        let (own, store, resources) = (cluster.clone(), store.clone(), resources.clone());
        // Blocking work: it reads certificates and, the first time, benchmarks the CPU.
        let work = move || own.telemetry.publish_report(&resources, &store, &own);
        let is_published = tokio::task::spawn_blocking(work).await.is_ok();
        let leads = is_published && cluster.live_leader() == Some(cluster.me);
        match successor(&cluster, prefer_capacity).filter(|_| leads) {
            None => since = None,
            Some(_) if since.get_or_insert_with(Instant::now).elapsed() < PREFERRED_FOR => {}
            Some((node, reason)) => {
                since = None;
                tracing::warn!(node, reason, "transferring leadership to the coordinator");
                cluster.tell_manager(ToManager::TransferLeadership(node, reason));
            }
        }
        tokio::time::sleep(telemetry::INTERVAL).await;
    }
}
