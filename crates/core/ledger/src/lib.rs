//! The ledger's deterministic state machine: it executes signed transactions and produces record
//! versions and receipts.
//!
//! The crate uses no clock, no randomness, and no I/O but for the store that it is given. Hash maps
//! are used only for look-ups and are never iterated, so their order cannot affect results. Given
//! the same transactions in the same order with the same block times, every node produces
//! bit-identical records.
//!
//! # Data flow
//! `admission` (decoding, stateless validation) → `admission::verify` (batch signature
//! verification) → [`Ledger::execute`] in block order → [`Ledger::send_packets`] →
//! [`State::end_block`] (changed leaves for the state trees, supply checks).
//!
//! # Modules
//! Each module imports only those above it. `cargo xtask lint` checks that against this table.
//!
//! | module | contents |
//! |---|---|
//! | `work`, `receipts`, `genesis` | prices, the hashes of receipts, the rows of block 0 |
//! | `state` | [`State`]: the rows, their indexes, their way to the store, and the undo log |
//! | `transaction` | what a rule can see and change; the one function that moves money |
//! | `ops` | the rules, as functions of a transaction |
//! | `admission` | decoding, and the verification of signatures and proofs |
//! | `execute` | [`Ledger`]: refusals, timers, and the batched and parallel paths |
//! | `block` | headers, and the validation of blocks |
//! | `testing` | a small ledger for unit tests |
//!
//! # Invariants
//! - Transactions are atomic. A failed transaction leaves only its receipt and a charge to its
//!   author's log budget; a failed contract call also leaves its EVM receipt and, if it is an
//!   Ethereum transaction, uses its nonce.
//! - After every block, for each token: balances + reservations − overdrafts = issued − redeemed.
//!   Money on other ledgers counts as a balance. This is asserted in release builds too.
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
pub mod ops;
mod receipts;
pub mod state;
#[cfg(test)]
mod testing;
mod transaction;
mod work;

pub use admission::{
    DecodedTransaction, PreparedTransaction, SignatureMismatch, Undecoded, VerifiedTransaction,
    decode, decode_light, prepare, prepare_value, verify, verify_one,
};
pub use execute::Ledger;
pub use execute::calls::CallError;
pub use execute::dry_run::DryRunOutcome;
pub use execute::growth::{GROWTH_BYTES_MIN, growth_charge};
pub use execute::parallel::{PARALLEL_RUN_MAX, Parallelism, SubChainTask, SubChainThreads};
pub use genesis::genesis_rows;
pub use kanjo_expression::TRANSACTION_WORK_MAX;
pub use ops::governance::membership::NoticeError;
pub use state::changes::BlockEffects;
pub use state::supply::SupplyMismatch;
pub use state::undo::RollbackEffects;
pub use state::windows::{FirstOutcome, Remembered};
pub use state::{BlockContext, State};
pub use transaction::money::dry_run::{PlannedMovement, PlannedState};
pub use transaction::relations::Violation;
pub use work::{BLOCK_WORK_MAX, DUE_WORK_MAX};
