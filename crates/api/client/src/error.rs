//! The error type of client requests.

use kanjo_api::ErrorBody;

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
    /// The connection could not be established, or it broke and retries failed.
    #[error("no response from {url}: {reason}")]
    Unreachable {
        /// URL of the node.
        url: String,
        /// The underlying error.
        reason: String,
    },
    /// The request timed out. A submitted transaction may still become final: look it up by its id.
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

fn refusal_text(body: &ErrorBody) -> String {
    match &body.field {
        Some(field) if !field.is_empty() => format!("{} (field: {field})", body.message),
        _ => body.message.clone(),
    }
}

impl ClientError {
    /// Returns whether the node reported that the requested item does not exist.
    #[must_use]
    pub fn is_not_found(&self) -> bool {
        matches!(self, Self::Refused { status: 404, .. })
    }

    /// Returns the stable error code, if this is a refusal.
    #[must_use]
    pub fn code(&self) -> Option<&str> {
        match self {
            Self::Refused { body, .. } => Some(&body.code),
            _ => None,
        }
    }

    /// Returns whether retrying the same request later may succeed.
    #[must_use]
    pub fn is_temporary(&self) -> bool {
        match self {
            Self::Unreachable { .. } | Self::Timeout { .. } => true,
            Self::Refused { status, .. } => matches!(status, 429 | 503 | 507),
            Self::BadResponse { .. } | Self::Tls { .. } | Self::BadUrl { .. } => false,
        }
    }
}
