//! Work budget: a deterministic bound on the execution time of a transaction and of a block.
//!
//! A unit of work stands for roughly 10 ns. Work depends only on the transaction and the state, so
//! every replica counts the same on every execution path. Loops charge before each step, or for all
//! steps in advance. `docs/concepts/quotas.md` lists the prices.
//!
//! # Invariants
//! - A transaction that needs more than [`TRANSACTION_WORK_MAX`] stops there and fails.
//! - Failed transactions and work that was rolled back count in full.
//! - A transaction starts only while its block has used less than [`BLOCK_WORK_MAX`].

use crate::admission::PreparedTransaction;
use crate::ledger::Ledger;
use kanjo_types::{Operation, SignedTransaction};

pub use kanjo_expression::{TRANSACTION_WORK_MAX, WorkBudget};

/// The work after which a block takes no further transaction, in units.
pub const BLOCK_WORK_MAX: u64 = 1 << 24;
/// The work after which no further timer fires in a block, in units. The rest of the block's budget
/// is for submitted transactions.
pub const DUE_WORK_MAX: u64 = 1 << 20;

/// The price of a transaction, apart from its bytes and signatures.
const TRANSACTION: usize = 50;
const SIGNATURE: usize = 50;
/// The price of an operation, and of each further payment that it makes.
pub(crate) const OPERATION: usize = 200;
/// The price of writing a row, apart from its bytes.
const ROW_WRITTEN: usize = 200;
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

/// Returns the whole price of a single transfer between existing balances without a fee.
pub(crate) fn of_transfer(transfer: &PreparedTransaction) -> u64 {
    (of_transaction(transfer.transaction(), transfer.raw().len()) + OPERATION) as u64
}

/// Returns the price of writing a record of `bytes` bytes.
pub(crate) fn of_record(bytes: usize) -> usize {
    ROW_WRITTEN + bytes / 4
}

impl Ledger {
    /// Returns the part of an operation's price that is known before it runs.
    pub(crate) fn operation_work(&self, operation: &Operation) -> usize {
        let additional = match operation {
            Operation::CreateUser { .. }
            | Operation::RotateKeys { .. }
            | Operation::CreateToken { .. } => 2 * ROW_WRITTEN,
            Operation::PayInterest { to, .. } => OPERATION / 2 * to.len(),
            Operation::NetPayments { schedules, .. } => OPERATION * schedules.len(),
            Operation::Action { evidence, .. } | Operation::ApproveAction { evidence, .. } => {
                evidence.iter().map(|proof| 64 * (proof.rows.len() + proof.before.len())).sum()
            }
            // Covers reading the header hash and hashing the evidence.
            Operation::Refund { evidence, .. } => 5 * OPERATION + evidence.len() / 4,
            // Covers decoding and the Merkle paths. The votes are charged once they are decoded.
            Operation::RelayPackets { evidence, .. }
            | Operation::ReportMisbehaviour { evidence, .. } => evidence.len() / 2,
            Operation::ChangeMembership { .. } => 64 * self.membership.members.len(),
            Operation::Define { .. } => DEFINITION,
            Operation::CreateNetting { members, .. } => 1_000 * members.len(),
            Operation::PayIntoNetting { .. } | Operation::PayOutOfNetting { .. } => CURVE_OPERATION,
            // Each member's part has a signature to verify, and at least 800 bytes.
            Operation::SettleNetting { settlement, .. } => CURVE_OPERATION + 4 * settlement.len(),
            _ => 0,
        };
        OPERATION + additional
    }

    /// Returns the work of the transaction that was recorded last, in units.
    #[must_use]
    pub fn transaction_work(&self) -> u64 {
        self.write_set.work.spent()
    }

    /// Returns the work of the current block so far, in units.
    #[must_use]
    pub fn block_work(&self) -> u64 {
        self.block_work
    }

    /// Returns `true` if the current block has used its budget. [`Ledger::execute`] then refuses
    /// every transaction, so a block that contains another one is invalid.
    #[must_use]
    pub fn is_block_full(&self) -> bool {
        self.block_work >= BLOCK_WORK_MAX
    }
}
