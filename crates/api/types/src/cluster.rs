//! Cluster status types, served under `/v1/cluster`.
//!
//! Unlike all other responses, these describe the responding node's current view (reachability,
//! replication lag) and not final blocks. Values that come from the ledger (members, their status,
//! the epoch) are marked as such.

use crate::schema;
use kanjo_types::membership::{Measurement, MemberKind, MemberStatus, UpgradeLock};
use kanjo_types::quorum::QuorumRules;
use kanjo_types::{ChainId, Hash, Table};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The cluster as seen by one of its nodes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ClusterStatus {
    /// Name of the ledger.
    pub ledger: String,
    /// Chain id.
    #[schema(value_type = schema::ChainId)]
    pub chain: ChainId,
    /// Member number of the responding node.
    pub member: u16,
    /// Name of the responding node.
    pub name: String,
    /// Raft role of the responding node.
    pub role: RaftRole,
    /// The reason why Raft has stopped or stalled, if it has.
    #[serde(default)]
    pub stopped: Option<String>,
    /// Present while the responding node is held back because its state may not be current.
    #[serde(default)]
    pub recovery: Option<RecoveryView>,
    /// The reason why the responding node is not ready, if it is not.
    pub not_ready: Option<crate::health::Problem>,
    /// The clocks of the responding node.
    pub clock: crate::health::ClockStatus,
    /// Current Raft term.
    pub term: u64,
    /// Member number of the Raft leader, if known.
    pub leader: Option<u16>,
    /// Epoch of the latest membership that this node has executed.
    pub epoch: u64,
    /// Height of the block that created this epoch.
    pub epoch_height: u64,
    /// Number of votes that a certificate requires.
    pub quorum: usize,
    /// Number of those votes that must come from executors.
    pub quorum_executors: usize,
    /// The finality mode (`majority` or `byzantine`), the `floor` below which the quorum never
    /// falls, and the floor's `base`, which is null if the floor is fixed.
    #[schema(value_type = schema::QuorumRules)]
    pub quorum_rules: QuorumRules,
    /// Replication progress of this node.
    pub heights: Heights,
    /// Raft voters: one set, or the old and the new set during joint consensus.
    pub raft_voters: Vec<Vec<u16>>,
    /// Raft learners: nodes that replicate the log but do not vote.
    pub learners: Vec<u16>,
    /// All current and former members, ordered by member number.
    pub nodes: Vec<NodeView>,
    /// Status of the sentinel, the process that signs for this node.
    pub sentinel: SentinelView,
    /// The binaries that nodes may run. If empty, binaries are not checked.
    #[schema(value_type = Vec<schema::Measurement>)]
    pub measurements: Vec<Measurement>,
    /// The active protocol version.
    pub protocol: u8,
    /// The upgrade that holds the ledger's lock, if there is one.
    #[schema(value_type = Option<schema::UpgradeLock>)]
    pub upgrade: Option<UpgradeLock>,
    /// Suspected misbehaviour of other members that this node has observed.
    pub suspicions: Vec<SuspicionView>,
    /// Role assignments, which this node computes from the telemetry of all members.
    pub roles: Vec<RoleView>,
    /// The copies of the final blocks. Absent on a standalone node, and just after a start.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub history: Option<HistoryStatus>,
    /// The holders of the old blocks. Absent if the history is not sharded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shards: Option<ShardsView>,
}

/// The copies of a cluster's final blocks, as one member counts them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct HistoryStatus {
    /// The number of copies that the oldest blocks should have.
    pub copies: u16,
    /// The number of live members that hold the block that has the fewest copies.
    pub copies_min: u16,
    /// The first height that is counted. Earlier blocks are past every member's retention time.
    pub first_height: u64,
    /// The blocks of which no member has an intact copy.
    pub lost: Vec<HeightRange>,
    /// The number of blocks that only members that do not answer may hold.
    pub unreachable: u64,
    /// The number of blocks that are damaged on this member's disk, and not repaired yet.
    pub damaged: u64,
    /// The number of old blocks that this member has yet to copy.
    pub to_fetch: u64,
    /// The number of blocks that it has yet to index before it finds old transactions by id.
    pub to_index: u64,
    /// Whether it has yet to compare its payee names with another member's since it started.
    pub is_copying_payee_names: bool,
    /// The number of damaged files of blocks that it has rewritten since it started.
    pub repairs: u64,
    /// The number of times that it has read and checked all its blocks since then.
    pub scrubs: u64,
}

/// Consecutive blocks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct HeightRange {
    /// The height of the first one.
    pub first: u64,
    /// The height of the last one.
    pub last: u64,
}

/// The placement of the 64 partitions of a sharded history, as one member sees it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ShardsView {
    /// The height below which blocks are sharded: that of this member's newest snapshot, or 0.
    pub below: u64,
    /// Whether every live member holds exactly what it is assigned, so that nothing is moving.
    pub settled: bool,
    /// The members that are alive.
    pub holders: Vec<HolderView>,
}

/// The partitions of one member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct HolderView {
    /// Member number.
    pub node: u16,
    /// Name of the member.
    pub name: String,
    /// The partitions that it holds, in ascending order.
    pub held: Vec<u16>,
    /// The partitions that are assigned to it.
    pub assigned: Vec<u16>,
    /// The size of their blocks on its disk, in bytes. Blocks in an archive do not count.
    pub bytes: u64,
}

impl ClusterStatus {
    /// Returns the protocol version that governors can activate, if every member supports a newer
    /// one than the active.
    #[must_use]
    pub fn next_protocol(&self) -> Option<u8> {
        self.present().map(|node| node.protocol).min().filter(|common| *common > self.protocol)
    }

    /// Returns the members that keep protocol `version` from being activated.
    pub fn lacking_protocol(&self, version: u8) -> impl Iterator<Item = &NodeView> {
        self.present().filter(move |node| node.protocol < version)
    }

    fn present(&self) -> impl Iterator<Item = &NodeView> {
        self.nodes.iter().filter(|node| node.status != MemberStatus::Removed)
    }

    /// Returns whether the member votes on blocks according to the ledger, and whether it is a Raft
    /// voter.
    #[must_use]
    pub fn voting_rights(&self, number: u16) -> (bool, bool) {
        let votes = |node: &NodeView| node.number == number && node.status == MemberStatus::Voting;
        let is_raft_voter = |voters: &Vec<u16>| voters.contains(&number);
        (self.nodes.iter().any(votes), self.raft_voters.iter().any(is_raft_voter))
    }

    /// Returns whether the member has fully left the quorum: it neither votes on blocks nor is a
    /// Raft voter, and the block that records this is final. Until then, the cluster cannot afford
    /// to lose another member that the old quorum needs.
    #[must_use]
    pub fn has_left_quorum(&self, number: u16) -> bool {
        self.voting_rights(number) == (false, false) && self.heights.certified >= self.epoch_height
    }
}

/// The state of a member that cannot show that its state is current.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RecoveryView {
    /// `unfounded`, `recovering` (it waits for other members) or `catching_up`.
    pub state: String,
    /// Why its state may not be current.
    pub reason: String,
    /// The condition that it is waiting for.
    pub waiting_for: String,
}

impl std::fmt::Display for RecoveryView {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}: {}; waiting for {}", self.state, self.reason, self.waiting_for)
    }
}

/// The Raft role of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum RaftRole {
    /// The only node of a single-node ledger.
    Standalone,
    /// The leader, which orders blocks.
    Leader,
    /// Replicates the leader's log and votes in elections.
    Follower,
    /// Is running for election.
    Candidate,
    /// Replicates the leader's log without voting.
    Learner,
    /// Raft has stopped.
    Stopped,
}

/// The replication progress of one node.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Heights {
    /// Highest height that has a certificate.
    pub certified: u64,
    /// Highest height that Raft has committed.
    pub committed: Option<u64>,
    /// Highest height in the local log.
    pub log: Option<u64>,
    /// Highest height that another member has reported as final.
    #[serde(default)]
    pub peer_final: Option<u64>,
}

/// One member of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NodeView {
    /// Member number; it never changes.
    pub number: u16,
    /// Member name.
    pub name: String,
    /// Executor or witness.
    #[schema(value_type = schema::MemberKind)]
    pub kind: MemberKind,
    /// The member's status according to the ledger.
    #[schema(value_type = schema::MemberStatus)]
    pub status: MemberStatus,
    /// The epoch since which the member has had this status.
    pub since_epoch: u64,
    /// The reason for the status; may be empty.
    pub reason: String,
    /// The newest protocol version that the member supports, according to the ledger.
    pub protocol: u8,
    /// URL of the member's HTTP API.
    pub api: String,
    /// `host:port` for connections from other members.
    pub address: String,
    /// Whether the member reports that it is recovering. Absent if it has not answered.
    #[serde(default)]
    pub recovering: Option<bool>,
    /// Whether the connection to this member is up. Absent for the responding node and for removed
    /// members.
    pub connected: Option<bool>,
    /// The reason why the connection is down.
    #[serde(default)]
    pub disconnect_reason: Option<String>,
    /// Round-trip time, in microseconds.
    #[serde(default)]
    pub round_trip_us: Option<u64>,
    /// Latest final height that the member reported, at most about a second ago.
    #[serde(default)]
    pub height: Option<u64>,
    /// Number of blocks by which the member trails the responding node, according to the member's
    /// own report or, if the responding node is the leader, Raft's replication state.
    #[serde(default)]
    pub lag: Option<u64>,
    /// Signature verifications per second, from the member's own benchmark.
    #[serde(default)]
    pub verifications_per_s: Option<u64>,
    /// Free space on the member's data disk, in bytes.
    #[serde(default)]
    pub disk_free: Option<u64>,
    /// Fraction of recent blocks for which the member voted on time, in thousandths.
    #[serde(default)]
    pub on_time_permille: Option<u16>,
    /// The result of this node's remote attestation of the member's sentinel.
    #[serde(default)]
    pub attestation: Option<AttestationView>,
    /// SHA-256 of the member's binary, as measured by its sentinel and reported by the member.
    #[serde(default)]
    #[schema(value_type = Option<schema::Hash>)]
    pub binary_hash: Option<Hash>,
    /// Whether that binary is allowed. Votes from a binary that is not allowed never count,
    /// whatever the member reports.
    #[serde(default)]
    pub allowed: Option<bool>,
}

/// The attestation report of a member's sentinel, as appraised by the responding node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AttestationView {
    /// `appraised`, `refused` or `no_response`.
    pub state: String,
    /// Age of this result, in milliseconds.
    pub age_ms: u64,
    /// The reason why the report was rejected or is missing.
    #[serde(default)]
    pub reason: Option<String>,
    /// The sentinel's attestor: `software` or `tpm2`.
    #[serde(default)]
    pub attestor: Option<String>,
    /// Whether this is the attestor pinned in the member's certificate.
    #[serde(default)]
    pub pinned: Option<bool>,
    /// Value of the attestor's monotonic counter.
    #[serde(default)]
    pub counter: Option<u64>,
    /// The highest height that the sentinel voted for.
    #[serde(default)]
    pub highest_vote: Option<u64>,
}

/// The status of a sentinel, the process that signs for a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SentinelView {
    /// `none` (single-node ledger), `unknown`, `available`, `unreachable` or `refusing`.
    pub state: String,
    /// The reason why the sentinel is not responding or refuses to sign.
    #[serde(default)]
    pub reason: Option<String>,
    /// The sentinel's attestor: `software` or `tpm2`.
    #[serde(default)]
    pub attestor: Option<String>,
    /// SHA-256 of this node's binary, as measured by the sentinel.
    #[serde(default)]
    #[schema(value_type = Option<schema::Hash>)]
    pub binary_hash: Option<Hash>,
    /// Whether that binary is allowed.
    #[serde(default)]
    pub allowed: Option<bool>,
}

/// Suspected misbehaviour of another member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SuspicionView {
    /// Number of the suspected member.
    pub member: u16,
    /// Name of the suspected member.
    pub name: String,
    /// Time since the observation, in milliseconds.
    pub age_ms: u64,
    /// Description of the observation.
    pub reason: String,
}

/// A service that a node provides to the cluster.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, ToSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum NodeRole {
    /// Serves client requests.
    Client,
    /// Is the preferred leader.
    Coordination,
    /// Consumes the transaction queue of a message broker.
    Messaging,
    /// Verifies signatures and executes transactions.
    Worker,
    /// Stores the complete log.
    Persistence,
    /// Stores the backup copy.
    Backup,
}

impl NodeRole {
    /// All roles, in declaration order.
    pub const ALL: [Self; 6] = [
        Self::Client,
        Self::Coordination,
        Self::Messaging,
        Self::Worker,
        Self::Persistence,
        Self::Backup,
    ];

    /// Returns the role's name as it appears in JSON.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Client => "client",
            Self::Coordination => "coordination",
            Self::Messaging => "messaging",
            Self::Worker => "worker",
            Self::Persistence => "persistence",
            Self::Backup => "backup",
        }
    }
}

/// The text is not the name of a [`NodeRole`].
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("unknown role '{}'; expected one of {}", .0, NodeRole::ALL.map(NodeRole::name).join(", "))]
pub struct UnknownRole(String);

impl std::str::FromStr for NodeRole {
    type Err = UnknownRole;

    fn from_str(text: &str) -> Result<Self, UnknownRole> {
        let found = Self::ALL.into_iter().find(|role| role.name() == text);
        found.ok_or_else(|| UnknownRole(text.to_owned()))
    }
}

/// The assignment of a role to a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RoleView {
    /// The role.
    pub role: NodeRole,
    /// Member number of the node.
    pub node: u16,
    /// Name of the node.
    pub name: String,
    /// The reason why the node was chosen.
    pub reason: String,
}

/// The request body of `/v1/cluster/leave`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct LeaveRequest {
    /// Name of the node that should leave. It must be the node that receives the request.
    pub node: String,
}

/// Confirmation that a node has left the quorum.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LeaveResponse {
    /// Name of the node.
    pub node: String,
    /// The current epoch.
    pub epoch: u64,
}

/// The response to a request for a node's table roots at one height.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(tag = "result", rename_all = "snake_case")]
pub enum TablesResponse {
    /// The roots at the requested height.
    Roots(TableRoots),
    /// The tables are already past the requested height; retry with a later one.
    Passed {
        /// The tables' current height.
        height: u64,
    },
    /// The node did not reach the requested height before the timeout.
    NotReached {
        /// The tables' current height.
        height: u64,
    },
    /// The node is a witness and stores no tables.
    NoTables,
}

/// Roots of all tables at a height.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TableRoots {
    /// Height of the block, which is final.
    pub height: u64,
    /// Header hash of the block.
    #[schema(value_type = schema::Hash)]
    pub header: Hash,
    /// State root over all tables, computed from this node's trees.
    #[schema(value_type = schema::Hash)]
    pub state_root: Hash,
    /// Roots of each table.
    pub tables: Vec<TableRoot>,
}

/// Roots of one table.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TableRoot {
    /// The table.
    #[schema(value_type = schema::Table)]
    pub table: Table,
    /// Number of rows.
    pub rows: u64,
    /// Root of the table: the state tree node above its partitions.
    #[schema(value_type = schema::Hash)]
    pub root: Hash,
    /// Roots of its 64 partitions.
    #[schema(value_type = Vec<schema::Hash>)]
    pub partitions: Vec<Hash>,
}
