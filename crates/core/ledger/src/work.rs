//! Work budget: a deterministic bound on the execution time of a transaction and of a block.
//!
//! A unit of work stands for roughly 10 ns. Work depends only on the transaction and the state, so
//! every replica counts the same on every execution path. Loops charge before each step, or for all
//! steps in advance. `docs/guides/quotas.md` lists the prices.
//!
//! # Invariants
//! - A transaction that needs more than [`crate::TRANSACTION_WORK_MAX`] stops there and fails.
//! - Failed transactions and work that was rolled back count in full.
//! - A transaction starts only while its block has used less than [`BLOCK_WORK_MAX`].

use kanjo_types::SignedTransaction;
use kanjo_types::money::ReversalEvidence;

/// The work after which a block takes no further transaction, in units.
pub const BLOCK_WORK_MAX: u64 = 1 << 24;
/// The work after which no further timer fires in a block, in units. The rest of the block's budget
/// is for submitted transactions.
pub const DUE_WORK_MAX: u64 = 1 << 20;

/// The weight of written rows after which a block takes no further transaction; timers stop at half
/// of it. It bounds the memory of a decoded block, in which a unit takes about 1 KiB at most.
pub(crate) const BLOCK_WEIGHT_MAX: usize = 32_768;

/// The price of a transaction, apart from its bytes and signatures.
const TRANSACTION: usize = 50;
const SIGNATURE: usize = 50;
/// The price of an operation, and of each further payment that it makes.
pub(crate) const OPERATION: usize = 200;
/// The price of writing a row, apart from its bytes.
pub(crate) const ROW_WRITTEN: usize = 200;
/// The price of a posting that is stored. That of an implied one is part of its operation.
pub(crate) const POSTING: usize = 50;
/// The price of reading a row in a scan.
pub(crate) const ROW_SCANNED: usize = 16;
/// The price of checking and indexing a row for one constraint, apart from the key's values.
pub(crate) const CONSTRAINT_KEY: usize = 64;
/// The price of defining a relation.
pub(crate) const DEFINITION: usize = 10_000;
/// The price of an operation on elliptic curve points.
pub(crate) const CURVE_OPERATION: usize = 5_000;

/// Returns the price of recording a transaction of `bytes` bytes, whatever its result.
pub(crate) fn of_transaction(transaction: &SignedTransaction, bytes: usize) -> usize {
    TRANSACTION + SIGNATURE * transaction.signatures.len() + bytes / 8
}

/// Returns the price of writing a record of `bytes` bytes.
pub(crate) fn of_record(bytes: usize) -> usize {
    ROW_WRITTEN + bytes / 4
}

/// Returns the price of checking the evidence for a reversal.
pub(crate) fn of_reversal(evidence: &[ReversalEvidence]) -> usize {
    let states = evidence.iter().flat_map(|proof| &proof.states);
    states.map(|it| 64 * (1 + it.path.len() + it.postings.len())).sum()
}
