//! SQL transactions with optimistic concurrency control. Each takes effect in one ledger
//! transaction; a large one is [staged](staging) before that.
//!
//! ```text
//!  snapshot ─▶ statements ─▶ read set  ─▶ preconditions ┐
//!                        └─▶ write set ─▶ operations    ┴─▶ signed, submitted, final
//! ```
//! # Invariants
//! - All statements of a transaction read one snapshot, overlaid with its own pending writes.
//! - Everything it reads becomes a precondition, or its commit is refused. That makes transactions
//!   serializable: of two that conflict, the later one fails with SQLSTATE 40001.

pub(crate) mod commit;
pub(crate) mod idempotency;
mod ledger_reads;
mod memory;
mod operations;
mod read_set;
mod staging;
mod write_set;

pub(crate) use commit::result_error;
pub(crate) use memory::UncommittedMemory;
pub(crate) use read_set::ReadSet;
pub(crate) use write_set::{PendingWrite, WriteSet, next_row_id};

use crate::dml::Deferred;
use kanjo_mvcc::Snapshot;
use kanjo_sql_types::Timestamp;
use parking_lot::Mutex;
use std::sync::Arc;

/// What an SQL transaction has read and written.
#[derive(Default)]
pub(crate) struct Transaction {
    /// The snapshot, taken by the first statement that reads.
    pub snapshot: Option<Arc<Snapshot>>,
    pub writes: Arc<WriteSet>,
    pub reads: Arc<Mutex<ReadSet>>,
    /// The constraints that are checked before the commit.
    pub deferred: Deferred,
    /// The value of `now()`, once the transaction has started.
    pub start: Option<Timestamp>,
    /// Whether it has run a query, after which it cannot become writable.
    pub has_queried: bool,
    /// Whether a duplicate key at commit is a reason to repeat an autocommit statement.
    pub retry_on_duplicate: bool,
}
