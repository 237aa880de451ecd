//! Catch-up detection: tells background work when this member or a peer is far behind.

use crate::cluster::ClusterState;
use kanjo_node_data::persist::blocks::BlockReader;
use kanjo_node_data::persist::pacing::Pacing;
use std::sync::Arc;

/// Lag, in heights, above which a member is in catch-up. It exceeds the number of heights in flight
/// at any network latency.
pub(super) const CATCH_UP_LAG: u64 = 128;

/// The pacing of a cluster member.
#[expect(missing_docs, reason = "names and types describe the rest")]
pub struct CatchUpDetector {
    pub cluster: Arc<ClusterState>,
    pub log: BlockReader,
}

impl Pacing for CatchUpDetector {
    /// The local log alone cannot tell: replication is throttled to the speed of execution, so few
    /// entries wait there.
    fn is_catching_up(&self) -> bool {
        let behind = self.cluster.catch_up_target().saturating_sub(self.log.next_height());
        self.log.unfinalized_count().max(behind) > CATCH_UP_LAG
    }
}
