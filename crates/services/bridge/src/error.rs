//! The errors of a bridge's processes.

use alloy_primitives::{B256, U256};
use kanjo_client::{BuildError, ClientError, ProveError};
use kanjo_types::{Address, BridgeId};

/// The result of a step of a bridge.
pub type Result<T> = std::result::Result<T, BridgeError>;

/// Why a step of a bridge failed.
#[derive(Debug, thiserror::Error)]
pub enum BridgeError {
    /// A request to the ledger or to a signer failed.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The ledger's node did not prove its answer.
    #[error(transparent)]
    Proof(#[from] ProveError),
    /// A transaction for the ledger cannot be built.
    #[error(transparent)]
    Build(#[from] BuildError),
    /// TLS or credentials are unusable.
    #[error(transparent)]
    Auth(#[from] kanjo_auth::AuthError),
    /// A server cannot start.
    #[error("cannot start the server: {0}")]
    Io(#[from] std::io::Error),
    /// The ledger has no such bridge.
    #[error("the ledger has no bridge {0}")]
    UnknownBridge(BridgeId),
    /// A request to the Ethereum node failed.
    #[error(transparent)]
    Ethereum(#[from] kanjo_ethereum::EthereumError),
    /// A transaction on the foreign chain was sent and has no receipt yet.
    #[error("transaction {0} is not in a block yet, and may still be included")]
    Pending(B256),
    /// The node answered a transaction with this error, but may have passed it on before.
    #[error("transaction {0} was sent, and may still be included although {1}")]
    Unconfirmed(B256, Box<kanjo_ethereum::EthereumError>),
    /// An account cannot pay for a transaction, which was therefore not sent.
    #[error("{address} needs {needed_wei} wei for the gas of this transaction: fund it")]
    NoGas {
        /// The account.
        address: Address,
        /// The most that the transaction can cost.
        needed_wei: U256,
    },
    /// The node does not serve the state of a block that is this far behind the newest.
    #[error(
        "the Ethereum node must serve the state of {0} blocks ago, which finality needs: use an \
         archive node, or have this one keep more state ({1})"
    )]
    NoOldState(u64, Box<kanjo_ethereum::EthereumError>),
    /// A transaction on the foreign chain was included and failed.
    #[error("transaction {0} failed")]
    Failed(B256),
    /// The node or the contract belongs to another chain or ledger.
    #[error("{what} is {found}, but must be {expected}")]
    WrongChain {
        /// A description of the mismatch.
        what: &'static str,
        /// Its value.
        found: String,
        /// The value that the bridge has.
        expected: String,
    },
    /// A block, packet or acknowledgement is not final, or does not exist.
    #[error("what was asked for is not final on this node")]
    NotFinal,
    /// A request selects more than a batch holds.
    #[error("a batch has at most 16 packets and 16 acknowledgements, numbered from 1")]
    InvalidSelection,
    /// An adapter without a key was asked to submit.
    #[error("no key was given for this chain")]
    ReadOnly,
    /// Too few of the current signers attested a batch.
    #[error("{found} of the {needed} required signers attested: {}", problems.join("; "))]
    TooFewSigners {
        /// The number of valid attestations.
        found: usize,
        /// The threshold.
        needed: usize,
        /// The errors of the other signers.
        problems: Vec<String>,
    },
    /// Transfers kept completing while the two chains were compared.
    #[error("the bridge was too busy to compare both sides; try again")]
    Busy,
    /// The ledger has halted the bridge.
    #[error("the bridge is halted until its governors resume it")]
    Halted,
    /// The foreign chain has another final block than the attested one with this number.
    #[error("the foreign chain has replaced block {0}, which was final")]
    Fork(u64),
    /// Only a halted bridge can be compared for a rewind.
    #[error("the bridge is not halted")]
    NotHalted,
    /// Attestations from before the halt can still change the contract.
    #[error("the halt is not final on the foreign chain yet")]
    HaltNotFinal,
}

impl BridgeError {
    /// Returns a stable name for the kind of error.
    #[must_use]
    pub fn code(&self) -> &str {
        match self {
            Self::Client(error) | Self::Proof(ProveError::Client(error)) => {
                error.code().unwrap_or("unreachable")
            }
            Self::Proof(_) => "untrusted",
            Self::Build(_) | Self::InvalidSelection | Self::ReadOnly => "bad_request",
            Self::Auth(_) | Self::Io(_) => "start",
            Self::UnknownBridge(_) => "unknown_bridge",
            Self::Ethereum(error) => error.code(),
            Self::Failed(_) => "reverted",
            Self::Pending(_) | Self::Unconfirmed(..) => "outcome_unknown",
            Self::NoGas { .. } => "insufficient_gas",
            Self::NoOldState(..) => "no_old_state",
            Self::WrongChain { .. } => "wrong_chain",
            Self::NotFinal => "not_final",
            Self::TooFewSigners { .. } => "too_few_signers",
            Self::Busy => "busy",
            Self::Halted => "bridge_halted",
            Self::Fork(_) => "foreign_fork",
            Self::NotHalted => "bridge_not_halted",
            Self::HaltNotFinal => "halt_not_final",
        }
    }
}

pub(crate) fn check_same<T: PartialEq + ToString>(
    what: &'static str,
    found: T,
    expected: T,
) -> Result<()> {
    if found == expected {
        return Ok(());
    }
    Err(BridgeError::WrongChain { what, found: found.to_string(), expected: expected.to_string() })
}
