//! SQL transactions. Each takes effect in one ledger transaction; a large one is [staged](staging)
//! before that.
//!
//! ```text
//!  snapshot ─▶ statements ─▶ read set  ─▶ preconditions ┐
//!                        └─▶ write set ─▶ operations    ┴─▶ signed, submitted, final
//! ```
//! # Invariants
//! - Each statement reads one snapshot, overlaid with the transaction's pending writes.
//! - The reads that the [isolation level](isolation) protects become preconditions: of two
//!   transactions that conflict, the later one fails with SQLSTATE 40001.
//! - A read of the ledger's tables is a precondition at every level, or the commit is refused.

pub(crate) mod commit;
pub(super) mod conflicts;
pub(crate) mod idempotency;
mod isolation;
mod ledger_reads;
pub(super) mod memory;
mod operations;
mod read_set;
mod renumbering;
mod staging;
mod temporary;
mod validation;
mod write_set;

pub(crate) use commit::{result_error, serialization_failure};
pub(crate) use isolation::{Purpose, TableReads};
pub(crate) use memory::UncommittedMemory;
pub(crate) use read_set::ReadSet;
pub(crate) use temporary::{FIRST_TEMPORARY, OnCommit, TemporaryRelations, is_temporary};
pub(crate) use validation::LocalCommits;
pub(crate) use write_set::{PendingWrite, WriteSet, next_row_id};

use crate::dml::Deferred;
use kanjo_mvcc::Snapshot;
use kanjo_sql_types::Timestamp;
use parking_lot::Mutex;
use std::sync::Arc;

/// What an SQL transaction has read and written.
#[derive(Default)]
pub(crate) struct Transaction {
    /// The snapshot, taken by the first statement that reads and replaced by a refresh.
    pub snapshot: Option<Arc<Snapshot>>,
    pub writes: Arc<WriteSet>,
    /// The reads that are conditions at every isolation level.
    pub reads: Arc<Mutex<ReadSet>>,
    pub table_reads: Arc<Mutex<TableReads>>,
    pub isolation: isolation::Isolation,
    /// The running attempt at a statement that can restart.
    pub attempt: Option<super::restart::Attempt>,
    /// The constraints that are checked before the commit.
    pub deferred: Deferred,
    /// The value of `now()`, once the transaction has started.
    pub start: Option<Timestamp>,
    /// Whether it has run a query, after which its mode and isolation level are fixed.
    pub has_queried: bool,
    /// Whether a duplicate key at commit is a reason to repeat an autocommit statement.
    pub retry_on_duplicate: bool,
}
