//! The error type of client requests.

use kanjo_api::ErrorBody;
use kanjo_api::events::EventId;
use kanjo_types::{ChainId, TransactionId};

/// An error from a request to a node.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ClientError {
    /// The node understood the request and refused it.
    #[error("{}", refusal_text(.body))]
    Refused {
        /// HTTP status; 404 if the requested item does not exist.
        status: u16,
        /// The stable error code, message and field.
        body: ErrorBody,
    },
    /// A submission may or may not be recorded. Submitting the same transactions again is safe,
    /// and returns their outcomes.
    #[error("the outcome of {} is unknown: {cause}", transactions_text(.ids))]
    OutcomeUnknown {
        /// The ids of the request's transactions.
        ids: Vec<TransactionId>,
        /// Why no outcome was received.
        cause: String,
    },
    /// The connection could not be established, or it broke and retries failed.
    #[error("no response from {url}: {reason}")]
    Unreachable {
        /// URL of the node.
        url: String,
        /// The underlying error.
        reason: String,
    },
    /// The request timed out.
    #[error("no response from {url} within {after_ms} ms")]
    Timeout {
        /// URL of the node.
        url: String,
        /// The timeout, in milliseconds.
        after_ms: u64,
    },
    /// The response is not a valid response of a Kanjo node.
    #[error("invalid response from {url}: {problem}")]
    BadResponse {
        /// URL of the server.
        url: String,
        /// Description of the problem.
        problem: String,
    },
    /// The node runs a ledger of another build, whose formats may differ.
    #[error(transparent)]
    Genesis(#[from] kanjo_types::genesis::UnsupportedGenesis),
    /// The node serves another ledger than the one that the client is
    /// [bound to](crate::Client::bound_to).
    #[error("{url} serves the ledger {found}, not {expected}")]
    WrongChain {
        /// URL of the node.
        url: String,
        /// The client's ledger.
        expected: ChainId,
        /// The node's ledger.
        found: ChainId,
    },
    /// TLS cannot be set up, or the server is not the one that it claims to be. Nothing was sent.
    #[error("no TLS connection to {url}: {problem}")]
    Tls {
        /// URL of the server.
        url: String,
        /// Description of the problem.
        problem: String,
    },
    /// The URL is not a valid node address.
    #[error("'{url}' is not a node address: {problem}")]
    BadUrl {
        /// The URL as given.
        url: String,
        /// Description of the problem.
        problem: &'static str,
    },
}

/// Turns the refusal for an item that does not exist into `None`.
pub trait Optional<T> {
    /// Returns `None` if the error [is a 404](ClientError::is_not_found).
    ///
    /// # Errors
    /// Any other [`ClientError`].
    fn optional(self) -> Result<Option<T>, ClientError>;
}

impl<T> Optional<T> for Result<T, ClientError> {
    fn optional(self) -> Result<Option<T>, ClientError> {
        match self {
            Err(error) if error.is_not_found() => Ok(None),
            result => result.map(Some),
        }
    }
}

fn transactions_text(ids: &[TransactionId]) -> String {
    match ids {
        [id] => format!("transaction {id}"),
        _ => format!("{} transactions", ids.len()),
    }
}

fn refusal_text(body: &ErrorBody) -> String {
    match &body.field {
        Some(field) if !field.is_empty() => format!("{} (field: {field})", body.detail),
        _ => body.detail.clone(),
    }
}

impl ClientError {
    /// Returns whether the node reported that the requested item does not exist.
    #[must_use]
    pub fn is_not_found(&self) -> bool {
        matches!(self, Self::Refused { status: 404, .. })
    }

    /// Returns the stable error code, if this is a refusal or an unknown outcome.
    #[must_use]
    pub fn code(&self) -> Option<&str> {
        match self {
            Self::Refused { body, .. } => Some(&body.code),
            Self::OutcomeUnknown { .. } => Some("outcome_unknown"),
            _ => None,
        }
    }

    /// If the code is `ledger_restored`, returns the end of the last block that this client shares
    /// with the ledger. What it has seen above that height may be lost.
    #[must_use]
    pub fn resume_after(&self) -> Option<EventId> {
        if let Self::Refused { body, .. } = self {
            body.resume_after.as_deref().copied()
        } else {
            None
        }
    }

    /// Returns whether retrying the same request later may succeed.
    #[must_use]
    pub fn is_temporary(&self) -> bool {
        match self {
            Self::Unreachable { .. } | Self::Timeout { .. } | Self::OutcomeUnknown { .. } => true,
            Self::Refused { status, .. } => matches!(status, 429 | 503 | 507),
            Self::BadResponse { .. }
            | Self::Genesis(_)
            | Self::WrongChain { .. }
            | Self::Tls { .. }
            | Self::BadUrl { .. } => false,
        }
    }
}
