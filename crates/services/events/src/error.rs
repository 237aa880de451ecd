//! Errors that end the relay, and failures that it retries.

use kanjo_auth::AuthError;
use kanjo_client::ClientError;
use kanjo_types::ChainId;
use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The relay cannot start, or cannot continue without an operator. Nothing has been skipped.
#[derive(Debug, thiserror::Error)]
pub enum RelayError {
    /// A setting is invalid.
    #[error("{0}")]
    Setting(&'static str),
    /// The destination's URL or credentials are invalid.
    #[error(transparent)]
    Endpoint(#[from] kanjo_broker::SettingError),
    /// A file cannot be used.
    #[error("{}: {problem}", path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        problem: String,
    },
    /// Another relay holds the cursor.
    #[error("another relay is using {}; give each destination its own cursor file", .0.display())]
    Locked(PathBuf),
    /// The node serves another ledger than the one that the cursor belongs to.
    #[error("the cursor belongs to the ledger {cursor}, but the node serves {node}")]
    WrongChain {
        /// The chain id in the cursor file.
        cursor: ChainId,
        /// The node's chain id.
        node: ChainId,
    },
    /// The node refuses to serve the events.
    #[error(transparent)]
    Node(#[from] ClientError),
    /// A private file or a certificate cannot be used.
    #[error(transparent)]
    Auth(#[from] AuthError),
    /// The operating system refused a resource.
    #[error("cannot {action}: {source}")]
    System {
        /// What was attempted.
        action: &'static str,
        /// The cause.
        source: std::io::Error,
    },
}

impl RelayError {
    pub(crate) fn file(path: &Path, problem: impl Display) -> Self {
        Self::File { path: path.to_owned(), problem: problem.to_string() }
    }
}

/// Fills an array from the operating system's random number generator.
pub(crate) fn random<const N: usize>() -> Result<[u8; N], RelayError> {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).map_err(|error| RelayError::System {
        action: "get random numbers",
        source: std::io::Error::other(error.to_string()),
    })?;
    Ok(bytes)
}

/// A failed attempt to fetch or deliver.
#[derive(Debug)]
pub struct Failure {
    pub(crate) reason: String,
    /// The wait that the other side asked for.
    pub(crate) retry_after: Option<Duration>,
    /// Whether the receiver was up, and has refused this message.
    pub(crate) is_rejection: bool,
}

impl Failure {
    /// Creates a failure that says nothing about the message.
    pub fn new(reason: impl Display) -> Self {
        Self { reason: reason.to_string(), retry_after: None, is_rejection: false }
    }
}

impl<E: std::error::Error> From<E> for Failure {
    fn from(error: E) -> Self {
        let mut reason = error.to_string();
        for cause in std::iter::successors(error.source(), |cause| cause.source()) {
            let cause = cause.to_string();
            if !reason.contains(&cause) {
                reason = format!("{reason}: {cause}");
            }
        }
        Self::new(reason)
    }
}
