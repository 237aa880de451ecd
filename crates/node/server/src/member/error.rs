//! The errors of a member's life cycle.

use crate::member::directory::SOCKET_PATH_MAX;
use crate::member::supervisor::ROLLBACKS_MAX;
use crate::node::StartError;
use kanjo_client::ClientError;
use kanjo_integrity::client::SignerError;
use kanjo_integrity::directory::DirectoryError;
use kanjo_node_data::persist::data::DataError;
use kanjo_proof::ProofError;
use kanjo_transport::ConnectionError;
use std::path::PathBuf;

/// A member could not be created or started, or cannot keep running.
#[derive(Debug, thiserror::Error)]
pub enum MemberError {
    /// A file could not be read or written.
    #[error("{path}: {source}")]
    Io {
        /// The file.
        path: PathBuf,
        /// The cause.
        source: std::io::Error,
    },
    /// A file does not hold the expected JSON.
    #[error("{path}: {source}")]
    Json {
        /// The file.
        path: PathBuf,
        /// The cause.
        source: serde_json::Error,
    },
    /// The sentinel's Unix socket would have too long a path.
    #[error(
        "{dir}: the path of its socket would be {length} bytes long, but the limit is \
        {SOCKET_PATH_MAX}"
    )]
    SocketPathTooLong {
        /// The member's directory.
        dir: PathBuf,
        /// The length of the socket's absolute path, in bytes.
        length: usize,
    },
    /// The sentinel's directory could not be created.
    #[error(transparent)]
    SentinelDirectory(#[from] DirectoryError),
    /// The sentinel does not answer, or refuses this node.
    #[error("{source}")]
    Sentinel {
        /// The cause.
        source: SignerError,
        /// The shell command that starts the sentinel.
        command: String,
    },
    /// The transport key could not be generated or read.
    #[error(transparent)]
    TransportKey(#[from] ConnectionError),
    /// The data directory cannot be created or used.
    #[error(transparent)]
    Data(#[from] DataError),
    /// The directory cannot be made private, or the key for calling other nodes is unusable.
    #[error(transparent)]
    Access(#[from] kanjo_auth::AuthError),
    /// The genesis cannot anchor membership proofs.
    #[error(transparent)]
    Genesis(ProofError),
    /// Another node's API did not answer.
    #[error(transparent)]
    Contact(#[from] ClientError),
    /// A membership proof does not verify.
    #[error("invalid membership proof: {0}")]
    InvalidProof(ProofError),
    /// Another node sent proofs that do not advance the epoch.
    #[error("the node returned no newer membership proofs than the known ones")]
    StaleProofs,
    /// No proven membership includes this node.
    #[error("{name} is not a member of the cluster yet")]
    NotAdmitted {
        /// The member's name.
        name: String,
        /// The member's directory.
        dir: PathBuf,
    },
    /// The node could not start.
    #[error("{source}")]
    Start {
        /// The member's directory.
        dir: PathBuf,
        /// The cause.
        source: Box<StartError>,
    },
    /// The governors removed this member. Its number and keys cannot be reused.
    #[error("{name} stopped: {reason}")]
    Removed {
        /// The member's name.
        name: String,
        /// The epoch and block of the removal, and the governors' reason.
        reason: String,
    },
    /// Governors have recovered the ledger without this member. Holds a description.
    #[error("{0}")]
    Fenced(String),
    /// The member's keys cannot be replaced in its directory. Holds the reason.
    #[error("cannot rotate the keys: {0}")]
    Rotation(String),
    /// The node failed for a reason that a restart does not fix, such as a disk error.
    #[error("the node stopped unexpectedly: {0}")]
    Failed(String),
    /// The node has seen two certificates for one height. Holds a description.
    #[error("{0}")]
    Forked(String),
    /// Rollbacks repeat, which indicates a persistent fault. Holds the reason of the last one.
    #[error("the ledger was rolled back {ROLLBACKS_MAX} times within a minute: {0}")]
    TooManyRollbacks(String),
}
