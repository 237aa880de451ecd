//! Read access to the log of final blocks.

use kanjo_types::TransactionId;
use kanjo_types::record::{RowKey, Table};
use kanjo_types::stored::{Block, Location, RetiredRow};
use std::sync::Arc;

/// The block log could not be read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum LogError {
    /// The node that holds the log is unreachable or not ready. A retry may succeed.
    #[error("the node is unavailable: {0}")]
    Unavailable(String),
    /// The data is missing or damaged.
    #[error("{0}")]
    Read(String),
}

/// Rows that have left the ledger's state.
#[derive(Debug, Clone, Default)]
pub struct RetirementBatch {
    /// Each row with the height of the block that retired it, by key and that height.
    pub rows: Vec<(RetiredRow, u64)>,
    /// The key and height at which the next batch starts, if there is one.
    pub next: Option<(RowKey, u64)>,
    /// Rows that were retired below this height may be missing.
    pub complete_from: u64,
}

/// The log of final blocks, with its indexes.
pub trait LogSource: Send + Sync {
    /// Returns the height of the newest final block.
    ///
    /// # Errors
    /// Returns [`LogError`] if the log is unavailable.
    fn newest(&self) -> Result<u64, LogError>;

    /// Like [`LogSource::newest`], but returns `None` instead of failing or taking much longer than
    /// `timeout`.
    fn try_newest(&self, _timeout: std::time::Duration) -> Option<u64> {
        self.newest().ok()
    }

    /// Returns the final block at `height`, which must not exceed [`LogSource::newest`].
    ///
    /// # Errors
    /// Returns [`LogError`] if the block is missing or unreadable.
    fn block(&self, height: u64) -> Result<Arc<Block>, LogError>;

    /// Returns consecutive final blocks, starting at `from`: at least one, and none above `to`.
    ///
    /// # Errors
    /// Fails like [`LogSource::block`].
    fn blocks(&self, from: u64, to: u64) -> Result<Vec<Arc<Block>>, LogError> {
        debug_assert!(from <= to, "the range is not empty");
        Ok(vec![self.block(from)?])
    }

    /// Returns the ledger time of a final block, in milliseconds since the Unix epoch.
    ///
    /// # Errors
    /// Fails like [`LogSource::block`].
    fn time_ms(&self, height: u64) -> Result<u64, LogError> {
        Ok(self.block(height)?.header.time_ms)
    }

    /// Returns the location of a transaction, or `None` if no final block contains it.
    ///
    /// # Errors
    /// Returns [`LogError`] if the index is unreadable or lags behind the newest block.
    fn find(&self, id: TransactionId) -> Result<Option<Location>, LogError>;

    /// Returns a batch of a table's retired rows, from a key and height up to the key `to`.
    ///
    /// # Errors
    /// Fails like [`LogSource::find`].
    fn retirements(
        &self,
        table: Table,
        from: (RowKey, u64),
        to: RowKey,
    ) -> Result<RetirementBatch, LogError>;
}
