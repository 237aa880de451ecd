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
    /// The node has pruned the block.
    #[error("{0}")]
    Pruned(String),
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

/// The transactions that a search has found in some blocks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SearchBatch {
    /// The first and the last height that it covers.
    pub heights: (u64, u64),
    /// The heights and positions of the transactions, in ascending order. `None` if the index lacks
    /// these blocks, so that any of their transactions may match.
    pub locations: Option<Vec<(u64, u32)>>,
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

    /// Returns at least the first of the `wanted` blocks, in that order. Each is given by its
    /// height and the ascending positions of some transactions. It may lack its other transactions
    /// and its certificate.
    ///
    /// # Errors
    /// Fails like [`LogSource::block`].
    fn excerpts(&self, wanted: &[(u64, Vec<u32>)]) -> Result<Vec<Arc<Block>>, LogError> {
        wanted.iter().take(1).map(|(height, _)| self.block(*height)).collect()
    }

    /// Finds the transactions that may have one of the `terms`, in the first of the inclusive
    /// `heights`, or in the last of them.
    ///
    /// # Errors
    /// Returns [`LogError`] if the index is unreadable.
    fn search(
        &self,
        _terms: &[u64],
        heights: (u64, u64),
        _is_descending: bool,
    ) -> Result<SearchBatch, LogError> {
        Ok(SearchBatch { heights, locations: None })
    }

    /// Returns the height of the first block whose time is at least `time_ms`, or the next height
    /// if there is none. Also returns whether that is exact, and not just the first block after
    /// pruned ones.
    ///
    /// # Errors
    /// Fails like [`LogSource::block`].
    fn first_height_from(&self, time_ms: u64) -> Result<(u64, bool), LogError> {
        let mut height = self.newest()? + 1;
        while height > 0 && self.block(height - 1)?.header.time_ms >= time_ms {
            height -= 1;
        }
        Ok((height, true))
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
