//! The Ethereum Virtual Machine of a ledger: [revm] behind the [`Host`] trait, and the checks of
//! Ethereum transactions. The encodings that clients need too are in [`kanjo_evm_abi`].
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

mod database;
mod engine;
pub mod facade;
mod host;
mod precompile;
pub mod predeploy;
mod privacy;
mod tracer;
mod transaction;

pub use alloy_rpc_types_trace::geth::{CallConfig, CallFrame};
pub use engine::{Environment, GasBudget, Message, Outcome};
pub use host::{Host, Order, Paid, Transfer};
pub use privacy::Privacy;
pub use tracer::CallTracer;
pub use transaction::{BASE_GAS, EthereumError, EthereumTransaction};
