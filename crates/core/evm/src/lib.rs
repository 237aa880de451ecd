//! The Ethereum Virtual Machine of a ledger: [revm] behind the [`Host`] trait, and Ethereum's
//! encodings of transactions, signatures and bridge messages.
//!
//! ```text
//! contract ──▶ token facade (Solidity) ──▶ precompile ──▶ Host::pay ──▶ wallet states
//!     └─ SLOAD, SSTORE, CREATE ──▶ revm's journal ──▶ Host::write ──▶ evm_* tables
//! ```
//! # Invariants
//! - Execution is deterministic: changes are written in order of address and slot.
//! - A frame that reverts undoes its payments.
//! - Only a token's facade can move that token.
#![forbid(unsafe_code)]

pub mod bridge;
mod database;
mod engine;
pub mod facade;
mod host;
mod precompile;
pub mod predeploy;
mod privacy;
pub mod signature;
mod tracer;
mod transaction;

pub use alloy_rpc_types_trace::geth::{CallConfig, CallFrame};
pub use engine::{Environment, GasBudget, Message, Outcome};
pub use host::{Fee, Host, Order, Transfer};
pub use privacy::Privacy;
pub use tracer::CallTracer;
pub use transaction::{BASE_GAS, EthereumError, EthereumTransaction};

use alloy_primitives::U256;
use kanjo_types::{Address, Hash};

/// Converts an address to alloy's type.
#[must_use]
pub fn to_alloy(address: Address) -> alloy_primitives::Address {
    address.0.into()
}

/// Converts an address from alloy's type.
#[must_use]
pub fn from_alloy(address: alloy_primitives::Address) -> Address {
    Address(address.into_array())
}

/// Returns a number as a big-endian word.
#[must_use]
pub fn word(number: U256) -> Hash {
    Hash(number.to_be_bytes())
}

/// Returns the revert data of `Error(reason)`.
#[must_use]
pub fn revert_data(reason: &str) -> Vec<u8> {
    alloy_sol_types::SolError::abi_encode(&alloy_sol_types::Revert::from(reason))
}

/// Returns the message in the revert data of `Error(string)` or `Panic(uint256)`.
#[must_use]
pub fn revert_reason(output: &[u8]) -> Option<String> {
    use alloy_sol_types::{Panic, Revert, SolError as _};
    let reason = Revert::abi_decode(output).map(|revert| revert.reason);
    reason.or_else(|_| Panic::abi_decode(output).map(|panic| panic.to_string())).ok()
}
