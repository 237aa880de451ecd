//! Errors of a simulated member. They end up in the trace or in a violation.

use kanjo_replica::control::manager::ManagerError;
use kanjo_replica::storage::start::RepairReason;
use kanjo_transport::bus::Topic;

/// The underlying error, where one step can fail in several libraries.
pub type Cause = Box<dyn std::error::Error + Send + Sync>;

/// The reason a member cannot start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The member's logs or state store cannot be read, or do not lead to its last header.
    #[error("cannot recover from the disk: {0}")]
    Log(Cause),
    /// The state store must be rebuilt, and the disk does not take it.
    #[error("cannot rebuild: {0}")]
    Rebuild(kanjo_cache::StoreError),
    /// The block at this height is not the one that was certified.
    #[error("the log holds a different block at height {0}")]
    DifferentBlock(u64),
    /// The logs have lost final blocks, which no simulated fault excuses.
    #[error(transparent)]
    NeedsRepair(RepairReason),
    /// The sentinel cannot load its key or state.
    #[error("cannot open the sentinel: {0}")]
    Sentinel(Cause),
    /// Raft cannot start.
    #[error("cannot start Raft: {0}")]
    Raft(Cause),
}

/// The reason a member does not fulfil a request from a peer.
#[derive(Debug, thiserror::Error)]
pub enum RequestError {
    /// The member has not started Raft yet.
    #[error("this node is starting")]
    Starting,
    /// The member is shutting down.
    #[error("this node is stopping")]
    Stopping,
    /// A Byzantine member withholds the answer.
    #[error("the answer is withheld")]
    Withheld,
    /// The topic carries only one-way messages.
    #[error("topic {0} does not accept requests")]
    OneWayTopic(Topic),
    /// The request does not decode.
    #[error("malformed request: {0}")]
    Malformed(Cause),
    /// Raft rejects the request.
    #[error("{0}")]
    Raft(Cause),
    /// The manager refuses the request.
    #[error(transparent)]
    Manager(#[from] ManagerError),
}

/// The reason a wallet cannot be proved.
#[derive(Debug, thiserror::Error)]
pub enum WalletProofError {
    /// The replica lacks this part of the proof.
    #[error("the replica lacks {0}")]
    Missing(&'static str),
    /// The verifier rejects the proof.
    #[error(transparent)]
    Rejected(Cause),
}
