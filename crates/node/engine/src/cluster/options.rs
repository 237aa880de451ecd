//! The settings of a cluster member.

use kanjo_api::cluster::NodeRole;
use kanjo_consensus::raft::RaftConfig;
use kanjo_replica::control::Timeouts;
use kanjo_types::membership::Membership;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

/// The settings of a cluster member, in addition to its
/// [`Config`](kanjo_node_data::config::Config).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberOptions {
    /// The address on which to accept peer connections. Defaults to the address in this member's
    /// certificate.
    pub peer_listen: Option<SocketAddr>,
    /// Time after which an unreachable voter is ejected, provided that this shrinks the quorum.
    pub eject_after: Duration,
    /// Raft timing parameters.
    pub raft: RaftConfig,
    /// The roles that this node accepts; all if `None`.
    pub roles: Option<Vec<NodeRole>>,
    /// Whether to transfer leadership to a voter that has had more than twice this node's capacity
    /// for a while.
    pub prefer_capacity: bool,
    /// The newest membership known from another source. It lets a new node find itself and its
    /// peers before it has executed the blocks that admitted it.
    pub membership: Option<Arc<Membership>>,
    /// Address overrides by member name, for peers reached through a tunnel or NAT.
    pub peer_via: BTreeMap<String, String>,
}

impl Default for MemberOptions {
    fn default() -> Self {
        let eject_after = Timeouts::default().eject_after;
        Self {
            peer_listen: None,
            eject_after,
            raft: RaftConfig::default(),
            roles: None,
            prefer_capacity: false,
            membership: None,
            peer_via: BTreeMap::new(),
        }
    }
}
