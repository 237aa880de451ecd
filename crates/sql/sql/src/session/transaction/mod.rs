//! SQL transactions with optimistic concurrency control. Each becomes one ledger transaction.
//!
//! ```text
//!  snapshot ─▶ statements ─▶ read set  ─▶ preconditions ┐
//!                        └─▶ write set ─▶ operations    ┴─▶ signed, submitted, final
//! ```
//! # Invariants
//! - All statements of a transaction read one snapshot, overlaid with its own pending writes.
//! - Everything it reads from user tables becomes a precondition, which makes transactions
//!   serializable: of two that conflict, the later one fails with SQLSTATE 40001.

mod read_set;
mod write_set;

pub(crate) use read_set::ReadSet;
pub(crate) use write_set::{PendingWrite, WriteSet};

use crate::error::{SqlError, code};
use kanjo_mvcc::Snapshot;
use parking_lot::Mutex;
use std::sync::Arc;

/// Maximum number of savepoints per transaction.
const SAVEPOINTS_MAX: usize = 64;

/// An open SQL transaction.
pub(crate) struct Transaction {
    /// The snapshot, taken by the first statement that reads.
    pub snapshot: Option<Arc<Snapshot>>,
    pub writes: Arc<WriteSet>,
    pub reads: Arc<Mutex<ReadSet>>,
    pub read_only: bool,
    /// The value of `now()` in column defaults, in microseconds since the Unix epoch.
    pub now: Option<i64>,
    /// The height set by `SET LOCAL kanjo.as_of`, if any.
    pub as_of: Option<u64>,
    savepoints: Vec<(String, Arc<WriteSet>)>,
}

impl Transaction {
    pub(crate) fn new(read_only: bool) -> Self {
        Self {
            snapshot: None,
            writes: Arc::default(),
            reads: Arc::default(),
            read_only,
            now: None,
            as_of: None,
            savepoints: Vec::new(),
        }
    }

    pub(crate) fn save(&mut self, name: &str) -> Result<(), SqlError> {
        if self.savepoints.len() >= SAVEPOINTS_MAX {
            let message = format!("a transaction may have at most {SAVEPOINTS_MAX} savepoints");
            return Err(SqlError::new(code::LIMIT_EXCEEDED, message));
        }
        self.savepoints.push((name.to_owned(), Arc::clone(&self.writes)));
        Ok(())
    }

    fn savepoint(&self, name: &str) -> Result<usize, SqlError> {
        let found = self.savepoints.iter().rposition(|(of, _)| of == name);
        found.ok_or_else(|| SqlError::new("3B001", format!("savepoint \"{name}\" does not exist")))
    }

    /// Discards the writes made since a savepoint, but keeps the savepoint.
    pub(crate) fn roll_back_to(&mut self, name: &str) -> Result<(), SqlError> {
        let at = self.savepoint(name)?;
        self.savepoints.truncate(at + 1);
        if let Some((_, drafts)) = self.savepoints.last() {
            self.writes = Arc::clone(drafts);
        }
        Ok(())
    }

    /// Removes a savepoint and all later ones.
    pub(crate) fn release(&mut self, name: &str) -> Result<(), SqlError> {
        let at = self.savepoint(name)?;
        self.savepoints.truncate(at);
        Ok(())
    }
}
