//! The capacity task: publishes this node's telemetry, and optionally transfers leadership to a
//! voter that has had more than twice its capacity for a while.

use crate::cluster::ClusterState;
use crate::cluster::control::roles::Assignment;
use crate::cluster::control::telemetry::{self, LocalResources};
use kanjo_api::cluster::NodeRole;
use kanjo_node_data::persist::store::BlockStore;
use kanjo_replica::control::manager::ToManager;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Time for which another node must have been the better leader before leadership is transferred.
const PREFERRED_FOR: Duration = Duration::from_secs(10);

/// Returns the node that should lead instead of `me`, judging by capacity alone, or `None` if a
/// transfer is not worthwhile.
fn stronger_node(me: u16, cluster: &ClusterState) -> Option<u16> {
    let roles = cluster.telemetry.roles(cluster);
    let is_first = |one: &&Assignment| one.role == NodeRole::Coordination;
    let first = roles.iter().find(is_first).map(|one| one.node).filter(|node| *node != me)?;
    let reports = cluster.telemetry.fresh();
    let capacity = |node: u16| reports.get(&node).map(|one| one.verifications_per_s);
    (capacity(first)? > capacity(me)?.saturating_mul(2)).then_some(first)
}

/// Runs until the runtime shuts down.
pub async fn run(
    cluster: Arc<ClusterState>,
    store: Arc<BlockStore>,
    resources: LocalResources,
    prefer_capacity: bool,
) {
    // A node that would be a better leader, and since when.
    let mut preferred = None::<(u16, Instant)>;
    loop {
        let (own, store, resources) = (cluster.clone(), store.clone(), resources.clone());
        // Blocking work: it reads certificates and, the first time, benchmarks the CPU.
        let work = move || own.telemetry.publish_report(&resources, &store, &own);
        let is_published = tokio::task::spawn_blocking(work).await.is_ok();
        if is_published && prefer_capacity && cluster.live_leader() == Some(cluster.me) {
            preferred = match (stronger_node(cluster.me, &cluster), preferred) {
                (Some(now), Some((before, since))) if now == before => Some((before, since)),
                (now, _) => now.map(|now| (now, Instant::now())),
            };
        }
        if let Some((node, _)) = preferred.take_if(|(_, since)| since.elapsed() >= PREFERRED_FOR) {
            tracing::info!(node, "transferring leadership to the node with the highest capacity");
            cluster.tell_manager(ToManager::TransferLeadership(node));
        }
        tokio::time::sleep(telemetry::INTERVAL).await;
    }
}
