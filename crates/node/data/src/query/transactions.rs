//! Reads of single transactions by their location, for labels, timelines and lists of payments.
//!
//! # Invariants
//! - Callers ask only for final blocks, so a cached block never changes.
//! - One [`TransactionReader`] follows references for at most [`READ_BYTES_MAX`].

use crate::persist::blocks::{BlockReader, HistoryError};
use crate::persist::index_keys::find_schedule;
use crate::query::reader::Reader;
use crate::query::rows::LedgerRows;
use kanjo_api::payments::{History, StoredTransaction};
use kanjo_auth::policy::Viewer;
use kanjo_store::log::ReadError;
use kanjo_types::stored::{IndexedBlock, Location};
use kanjo_types::{Operation, ScheduleId, TransactionBody};
use parking_lot::Mutex;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// Limits of the [`IndexedBlockCache`].
const CACHE_BYTES_MAX: usize = 16 << 20;
const CACHE_BLOCKS_MAX: usize = 256;
/// Number of decoded transactions that a reader keeps.
const DECODED_MAX: usize = 16;
/// Bytes after which a reader reports further transactions as not available.
const READ_BYTES_MAX: usize = 512 << 20;
/// The least that the read of a block counts as, in bytes.
const BLOCK_BYTES_MIN: usize = 64 << 10;

/// The blocks that were read last. Holds that are captured together were often placed together.
#[derive(Default)]
pub struct IndexedBlockCache(Mutex<VecDeque<Arc<IndexedBlock>>>);

impl IndexedBlockCache {
    fn get(&self, height: u64) -> Option<Arc<IndexedBlock>> {
        self.0.lock().iter().rfind(|it| it.header.height == height).cloned()
    }

    /// Returns a final block, from the cache or else from the log.
    pub(super) fn read(
        &self,
        log: &BlockReader,
        height: u64,
    ) -> Result<Arc<IndexedBlock>, HistoryError> {
        if let Some(block) = self.get(height) {
            return Ok(block);
        }
        let block = IndexedBlock::new(log.read_encoded(height)?);
        let block = Arc::new(block.map_err(|source| HistoryError::Decode { height, source })?);
        self.insert(block.clone());
        Ok(block)
    }

    fn insert(&self, block: Arc<IndexedBlock>) {
        let mut blocks = self.0.lock();
        let mut bytes = block.size_bytes() + blocks.iter().map(|it| it.size_bytes()).sum::<usize>();
        while (bytes > CACHE_BYTES_MAX || blocks.len() >= CACHE_BLOCKS_MAX)
            && let Some(evicted) = blocks.pop_front()
        {
            bytes -= evicted.size_bytes();
        }
        blocks.push_back(block);
    }
}

/// A reader of transactions for one request of one client.
#[expect(missing_docs, reason = "names and types describe the rest")]
pub struct TransactionReader<'a> {
    pub reader: &'a Reader,
    pub viewer: Viewer<'a>,
    /// The bytes that it has read or decoded.
    pub(crate) read_bytes: usize,
    decoded: BTreeMap<Location, Arc<StoredTransaction>>,
}

impl<'a> TransactionReader<'a> {
    /// Creates a reader that has decoded nothing yet.
    pub fn new(reader: &'a Reader, viewer: Viewer<'a>) -> Self {
        Self { reader, viewer, read_bytes: 0, decoded: BTreeMap::new() }
    }

    pub(crate) fn block(&mut self, height: u64) -> Result<Arc<IndexedBlock>, HistoryError> {
        if let Some(block) = self.reader.indexed_blocks.get(height) {
            return Ok(block);
        }
        self.read_bytes += BLOCK_BYTES_MIN;
        let block = self.reader.indexed_blocks.read(&self.reader.store.log, height)?;
        self.read_bytes += block.size_bytes().saturating_sub(BLOCK_BYTES_MIN);
        Ok(block)
    }

    /// Returns the transaction at a location.
    pub fn read(&mut self, at: Location) -> Result<Arc<StoredTransaction>, HistoryError> {
        if let Some(transaction) = self.decoded.get(&at) {
            return Ok(transaction.clone());
        }
        let decoded = self.block(at.height)?.entry(at.position).and_then(StoredTransaction::new);
        let damaged = |source| HistoryError::Decode { height: at.height, source };
        let transaction = Arc::new(decoded.map_err(damaged)?);
        let entry = &transaction.entry;
        self.read_bytes += entry.raw.len() + size_of_val(entry.rows.as_slice());
        if self.decoded.len() == DECODED_MAX {
            self.decoded.clear();
        }
        self.decoded.insert(at, transaction.clone());
        Ok(transaction)
    }
}

impl History for TransactionReader<'_> {
    type Error = HistoryError;

    fn transaction(
        &mut self,
        at: Location,
    ) -> Result<Option<Arc<StoredTransaction>>, HistoryError> {
        if self.read_bytes >= READ_BYTES_MAX {
            return Ok(None);
        }
        match self.read(at) {
            Err(HistoryError::Read(ReadError::Dropped { .. })) => Ok(None),
            Err(error) if error.is_not_held() => {
                // It may have waited for other members or for the archive, which must not repeat
                // for every posting.
                self.read_bytes += READ_BYTES_MAX / 4;
                Ok(None)
            }
            read => read.map(Some),
        }
    }

    fn may_read_label(&self, body: &TransactionBody, label: &Operation) -> bool {
        self.viewer.may_read_operation(&LedgerRows(&self.reader.ledger.read()), body, true, label)
    }

    fn reads_for(&self, user: kanjo_types::UserId) -> bool {
        self.viewer.users.contains(&user)
    }

    fn oldest_version(
        &mut self,
        schedule: ScheduleId,
        known: Location,
    ) -> Result<Location, HistoryError> {
        // If the index cannot tell, the caller follows the versions, and reports if that fails.
        let indexed = find_schedule(&self.reader.store.index, schedule).ok().flatten();
        Ok(indexed.unwrap_or(known))
    }
}
