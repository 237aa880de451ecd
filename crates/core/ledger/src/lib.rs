//! The ledger's deterministic state machine: it executes signed transactions and produces record
//! versions and receipts.
//!
//! The crate uses no clock, no randomness and no I/O. Hash maps are used only for look-ups and are
//! never iterated, so their order cannot affect results. Given the same transactions in the same
//! order with the same block times, every node produces bit-identical records.
//!
//! # Data flow
//! `admission` (decoding, stateless validation) → `admission::verify` (batch signature
//! verification) → [`Ledger::execute`] in block order → [`Ledger::end_block`] (changed leaves for
//! the state trees, supply checks).
//!
//! # Invariants
//! - Transactions are atomic. A failed transaction leaves only its receipt; a failed contract call
//!   also leaves its EVM receipt and, if it is an Ethereum transaction, uses its nonce.
//! - After every block, for each token: balances + reservations − overdrafts = issued − redeemed.
//!   This is asserted in release builds too.
//! - Each record version contains the hashes of the previous version and of the transaction that
//!   produced it.
//! - Every membership epoch has at least one voter that is an executor. A block starts at most one
//!   epoch.
//! - The work of a transaction and of a block is bounded, and so is what one user can make the
//!   ledger keep or do later.
//! - An id is recorded at most once. It is remembered until its `valid_until` has passed, after
//!   which the transaction is refused as expired.
//! - Of an author's transactions with one idempotency key, at most one is recorded in any
//!   idempotency window.
#![forbid(unsafe_code)]

pub mod admission;
pub mod block;
mod execute;
mod genesis;
mod ledger;
pub mod ops;
pub mod state;
#[cfg(test)]
mod testing;

pub use admission::{
    DecodedTransaction, PreparedTransaction, SignatureMismatch, VerifiedTransaction, decode,
    decode_all, prepare, prepare_value, verify, verify_one,
};
pub use block::undo::RollbackEffects;
pub use execute::parallel::{PARALLEL_RUN_MAX, Parallelism, SubChainTask, SubChainThreads};
pub use execute::work::{BLOCK_WORK_MAX, DUE_WORK_MAX, TRANSACTION_WORK_MAX};
pub use genesis::genesis_rows;
pub use ledger::{
    ACCOUNT_TABLES, AccountRows, BlockContext, BlockEffects, Ledger, OtherRows, PartitionSnapshot,
    PreparedPartition, SupplyMismatch,
};
pub use ops::governance::membership::NoticeError;
pub use ops::tables::Violation;
pub use state::idempotency::FirstOutcome;
