//! Errors of a member's requests to its sentinel and of its peers' requests and messages.

use kanjo_node_data::persist::blocks::HistoryError;
use kanjo_node_data::persist::snapshot::SnapshotError;
pub use kanjo_replica::control::LeaveError;
use kanjo_replica::control::manager::ManagerError;
pub use kanjo_replica::control::signing::SignError;
use kanjo_transport::bus::Topic;
use kanjo_types::codec::DecodeError;

/// The reason why a peer's request is refused. The transport carries it as text.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RequestError {
    #[error("this node is starting; retry later")]
    Starting,
    #[error("this node is stopping")]
    Stopping,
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
    #[error("the sender is not a member")]
    NotAMember,
    #[error(transparent)]
    Credentials(#[from] kanjo_auth::AuthError),
    #[error(transparent)]
    SharedSettings(#[from] kanjo_auth::shared_settings::StoreError),
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    #[error(transparent)]
    Manager(#[from] ManagerError),
    #[error(transparent)]
    Decode(#[from] DecodeError),
    #[error(transparent)]
    History(#[from] HistoryError),
    #[error(transparent)]
    Sign(#[from] SignError),
    #[error("cannot use the payee names: {0}")]
    PayeeNames(std::io::Error),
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
