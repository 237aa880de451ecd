//! Read access to the log of final blocks.

use kanjo_types::TransactionId;
use kanjo_types::stored::{Block, Location};
use std::sync::Arc;

/// The block log could not be read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct LogError(pub String);

/// The log of final blocks, with its transaction index.
pub trait LogSource: Send + Sync {
    /// Returns the height of the newest final block.
    fn newest(&self) -> u64;

    /// Returns the final block at `height`, which must not exceed [`LogSource::newest`].
    ///
    /// # Errors
    /// Returns [`LogError`] if the block is missing or unreadable.
    fn block(&self, height: u64) -> Result<Arc<Block>, LogError>;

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
}
