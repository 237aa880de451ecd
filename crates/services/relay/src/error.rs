//! Errors that keep a relayer from starting, and failures that it retries.

use kanjo_client::ClientError;
use kanjo_types::outcome::Refusal;
use kanjo_types::{ChainId, ResultCode, UserId};

/// The relayer cannot start. `url` is the address of the node at fault.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// A node cannot be used.
    #[error(transparent)]
    Node(#[from] ClientError),
    /// Both sides are the same ledger.
    #[error("both addresses serve the ledger {0}, but a relayer connects two")]
    SameChain(ChainId),
    /// The addresses of one side serve different ledgers.
    #[error("{url} serves the ledger {found}, but the other nodes of its side serve {expected}")]
    WrongChain {
        /// The node.
        url: String,
        /// Its ledger.
        found: ChainId,
        /// The ledger of the others.
        expected: ChainId,
    },
    /// A ledger has no client of the other one.
    #[error("the ledger at {url} has not registered the ledger {peer} as a zone")]
    UnknownZone {
        /// The node.
        url: String,
        /// The other ledger.
        peer: ChainId,
    },
    /// A credential is missing, or lacks a right.
    #[error("{url} refuses the relayer's credential: {source}")]
    Access {
        /// The node.
        url: String,
        /// The refusal.
        source: Box<ClientError>,
    },
    /// The relayer's user does not exist, or does not sign with this key alone.
    #[error("{url} refuses the transactions of {user}: {refusal}")]
    Account {
        /// The node.
        url: String,
        /// The user.
        user: UserId,
        /// The refusal.
        refusal: Refusal,
    },
    /// The ledgers' clocks are so far apart that one refuses the other's headers.
    #[error("{}", skew_text(.url, *.ahead_ms))]
    ClockSkew {
        /// The node whose clock is ahead.
        url: String,
        /// By how much, in milliseconds.
        ahead_ms: u64,
    },
    /// The operating system refused a resource.
    #[error("cannot {action}: {source}")]
    System {
        /// What was attempted.
        action: &'static str,
        /// The cause.
        source: std::io::Error,
    },
}

pub(crate) fn skew_text(ledger: &str, ahead_ms: u64) -> String {
    format!(
        "the clock of {ledger} is {} s ahead of the other ledger's, which refuses its headers \
         beyond 60 s",
        ahead_ms / 1_000
    )
}

/// A failed request or transaction. `ledger` is the name that its peer has for it.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Failure {
    #[error("{ledger}: {source}")]
    Node { ledger: String, source: Box<ClientError> },
    #[error("{ledger} refused a transaction: {refusal} ({field})")]
    Refused { ledger: String, refusal: Refusal, field: String },
    #[error("a transaction failed on {ledger}: {result}")]
    Failed { ledger: String, result: ResultCode },
}

impl Failure {
    /// Returns whether the cause is a node or a credential, rather than what was submitted.
    pub(crate) fn is_outage(&self) -> bool {
        match self {
            Self::Node { .. } => true,
            Self::Refused { refusal, .. } => {
                !matches!(refusal, Refusal::TooLarge | Refusal::InvalidEvidence)
            }
            Self::Failed { .. } => false,
        }
    }

    /// Returns the stable code of the cause.
    pub(crate) fn code(&self) -> &str {
        match self {
            Self::Node { source, .. } => source.code().unwrap_or("unreachable"),
            Self::Refused { refusal, .. } => refusal.code(),
            Self::Failed { result, .. } => result.code(),
        }
    }
}
