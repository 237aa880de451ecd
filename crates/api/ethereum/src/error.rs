//! The errors of a request to an Ethereum node.

use alloy_primitives::Bytes;
use kanjo_types::Address;

pub(crate) type Result<T> = std::result::Result<T, EthereumError>;

/// Why a request to an Ethereum node failed.
#[derive(Debug, thiserror::Error)]
pub enum EthereumError {
    /// The system's certificate authorities are unusable.
    #[error(transparent)]
    Tls(#[from] kanjo_auth::AuthError),
    /// The Ethereum node is unreachable or gave an invalid answer.
    #[error("no valid answer from the Ethereum node: {0}")]
    Unreachable(String),
    /// The Ethereum node refused a request.
    #[error("the Ethereum node refused {method}: {message}")]
    Refused {
        /// The JSON-RPC method.
        method: String,
        /// The node's message.
        message: String,
    },
    /// The Ethereum node limits its calls for this many more seconds.
    #[error(
        "the Ethereum node limits its calls: try again in {0} s, or raise the provider's limit"
    )]
    Throttled(u64),
    /// A contract reverted, with this data.
    #[error("the contract reverted: {}", crate::contracts::revert_text(.0))]
    Reverted(Bytes),
    /// A call got no answer of the expected type.
    #[error("there is no contract of the expected kind at {0}; check the address and the chain")]
    NoContract(Address),
}

impl EthereumError {
    /// Returns a stable name for the kind of error.
    #[must_use]
    pub fn code(&self) -> &'static str {
        match self {
            Self::Tls(_) => "start",
            Self::Unreachable(_) => "unreachable",
            Self::Refused { .. } => "refused",
            Self::Throttled(_) => "rate_limited",
            Self::Reverted(_) => "reverted",
            Self::NoContract(_) => "unknown_contract",
        }
    }
}
