//! Errors of a member's requests to its sentinel and of its peers' requests and messages.

use crate::persist::blocks::HistoryError;
use crate::persist::snapshot::SnapshotError;
use kanjo_replica::failover::Objection;
use kanjo_sentinel::client::SignerError;
use kanjo_transport::bus::Topic;
use kanjo_types::codec::DecodeError;
use kanjo_types::quorum::Quorum;

/// The sentinel did not sign.
#[derive(Debug, thiserror::Error)]
pub enum SignError {
    /// The signing thread has ended.
    #[error("this node is stopping")]
    Stopping,
    /// The sentinel is unreachable or refuses.
    #[error(transparent)]
    Sentinel(#[from] SignerError),
}

/// The node did not leave the quorum. Stopping it is still safe.
#[derive(Debug, thiserror::Error)]
pub enum LeaveError {
    /// The node has failed or is stopping.
    #[error("the cluster manager has stopped")]
    ManagerStopped,
    /// The leave notice could not be signed.
    #[error(transparent)]
    Sign(#[from] SignError),
    /// The quorum floor needs this node.
    #[error(
        "without this node the voters could not meet the quorum floor of {0}; it can be stopped \
            without leaving, or governors can lower the floor"
    )]
    Floor(Quorum),
    /// The cluster has no leader, or cannot continue without this node.
    #[error("the cluster did not accept the leave notice in time; stopping anyway")]
    TimedOut,
}

/// The reason why a peer's request is refused. The transport carries it as text.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RequestError {
    #[error("this node is starting; retry later")]
    Starting,
    #[error("this node is stopping")]
    Stopping,
    #[error("this node is overloaded; retry later")]
    Overloaded,
    #[error("this node is not the leader")]
    NotLeader,
    #[error("topic {0} does not accept requests")]
    WrongTopic(Topic),
    #[error("the nonce must have 8 to 64 bytes")]
    NonceLength,
    #[error("too many attestation requests; retry later")]
    RateLimited,
    #[error("this node is fetching a snapshot; retry later")]
    FetchingSnapshot,
    #[error("this node has no snapshot of block {0}")]
    NoSnapshot(u64),
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    #[error(transparent)]
    Objection(#[from] Objection),
    #[error(transparent)]
    Decode(#[from] DecodeError),
    #[error(transparent)]
    History(#[from] HistoryError),
    #[error(transparent)]
    Sign(#[from] SignError),
    #[error("cannot read the Raft log: {0}")]
    Log(#[from] std::io::Error),
    #[error(transparent)]
    Task(#[from] tokio::task::JoinError),
}

/// A message that no honest peer sends. It is shown as a suspicion of that peer.
#[derive(Debug, thiserror::Error)]
pub(crate) enum MalformedMessage {
    #[error("its finality announcement is too long")]
    AnnouncementTooLong,
    #[error("its finality announcement lists voters out of order")]
    VotersOutOfOrder,
    #[error("its telemetry report is too long")]
    ReportTooLong,
    #[error("its telemetry report is empty")]
    ReportEmpty,
    #[error("its telemetry report lists too many members")]
    TooManyMembers,
    #[error(transparent)]
    Decode(#[from] DecodeError),
}
