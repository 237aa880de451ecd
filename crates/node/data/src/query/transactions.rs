//! Reads of single transactions by their location, for labels, timelines and lists of payments.
//!
//! # Invariants
//! - Only final blocks are read, so a cached block never changes.
//! - One [`TransactionReader`] follows references for at most [`READ_BYTES_MAX`].

use crate::persist::blocks::{BlockReader, HistoryError};
use crate::persist::index_keys::find_schedule;
use crate::query::reader::Reader;
use crate::query::rows::LedgerRows;
use kanjo_api::payments::{Accounts, History, StoredTransaction, UserVersion};
use kanjo_auth::policy::Viewer;
use kanjo_ledger::state::table::Row as _;
use kanjo_store::log::ReadError;
use kanjo_types::stored::{IndexedBlock, Location};
use kanjo_types::{Operation, ScheduleId, TransactionBody, TransactionId, UserId, WalletId};
use parking_lot::Mutex;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// Limits of the [`IndexedBlockCache`].
const CACHE_BYTES_MAX: usize = 16 << 20;
const CACHE_BLOCKS_MAX: usize = 256;
/// Size from which a decoded transaction is shared with later requests, in bytes.
const LARGE_BYTES_MIN: usize = 16 << 10;
/// Number of decoded transactions that a reader keeps.
const DECODED_MAX: usize = 16;
/// Bytes after which a reader reports further transactions as not available.
const READ_BYTES_MAX: usize = 512 << 20;
/// The least that the read of a block counts as, in bytes.
const BLOCK_BYTES_MIN: usize = 64 << 10;

/// The blocks that were read last, and the large transactions that were decoded last. Holds that
/// are captured together were often placed together, and the payments of a batch are read one by
/// one.
#[derive(Default)]
pub struct IndexedBlockCache {
    blocks: Mutex<VecDeque<Arc<IndexedBlock>>>,
    transactions: Mutex<VecDeque<(Arc<StoredTransaction>, usize)>>,
}

impl IndexedBlockCache {
    fn get(&self, height: u64) -> Option<Arc<IndexedBlock>> {
        self.blocks.lock().iter().rfind(|it| it.header.height == height).cloned()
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
        let mut blocks = self.blocks.lock();
        let mut bytes = block.size_bytes() + blocks.iter().map(|it| it.size_bytes()).sum::<usize>();
        while (bytes > CACHE_BYTES_MAX || blocks.len() >= CACHE_BLOCKS_MAX)
            && let Some(evicted) = blocks.pop_front()
        {
            bytes -= evicted.size_bytes();
        }
        blocks.push_back(block);
    }

    fn transaction(&self, at: Location) -> Option<Arc<StoredTransaction>> {
        self.transactions.lock().iter().rfind(|(it, _)| it.at() == at).map(|(it, _)| it.clone())
    }

    fn insert_if_large(&self, transaction: &Arc<StoredTransaction>) {
        let StoredTransaction { entry, body, postings, .. } = &**transaction;
        let decoded = size_of_val(body.operations.as_slice()) + size_of_val(postings.as_slice());
        let size = entry.memory_bytes() + entry.raw.len() + decoded;
        if !(LARGE_BYTES_MIN..=CACHE_BYTES_MAX).contains(&size) {
            return;
        }
        let mut all = self.transactions.lock();
        let mut bytes = size + all.iter().map(|(_, size)| size).sum::<usize>();
        while (bytes > CACHE_BYTES_MAX || all.len() >= CACHE_BLOCKS_MAX)
            && let Some((_, evicted)) = all.pop_front()
        {
            bytes -= evicted;
        }
        all.push_back((transaction.clone(), size));
    }
}

/// A reader of transactions for one request of one client.
#[expect(missing_docs, reason = "names and types describe the rest")]
pub struct TransactionReader<'a> {
    pub reader: &'a Reader,
    pub viewer: Viewer<'a>,
    /// The bytes that it has read or decoded.
    pub(crate) read_bytes: usize,
    /// The transaction after which payments and holds are described; by default they are as now.
    pub(crate) until: Option<Arc<StoredTransaction>>,
    decoded: BTreeMap<Location, Arc<StoredTransaction>>,
}

impl<'a> TransactionReader<'a> {
    /// Creates a reader that has decoded nothing yet.
    pub fn new(reader: &'a Reader, viewer: Viewer<'a>) -> Self {
        Self { reader, viewer, read_bytes: 0, until: None, decoded: BTreeMap::new() }
    }

    /// Makes the reader describe payments and holds as `transaction` left them.
    pub fn after(self, transaction: Arc<StoredTransaction>) -> Self {
        Self { until: Some(transaction), ..self }
    }

    pub(crate) fn block(&mut self, height: u64) -> Result<Arc<IndexedBlock>, HistoryError> {
        if let Some(block) = self.reader.indexed_blocks.get(height) {
            return Ok(block);
        }
        if height > self.reader.tip().height {
            return Err(HistoryError::Behind(height));
        }
        self.read_bytes += BLOCK_BYTES_MIN;
        let block = self.reader.indexed_blocks.read(&self.reader.store.log, height)?;
        self.read_bytes += block.size_bytes().saturating_sub(BLOCK_BYTES_MIN);
        Ok(block)
    }

    /// Returns whether a final block has a transaction at a location that a client has named.
    pub fn has_transaction(&mut self, at: Location) -> Result<bool, HistoryError> {
        let is_final = at.height <= self.reader.tip().height;
        Ok(is_final && at.position < self.block(at.height)?.header.transactions)
    }

    /// Returns the transaction at a location.
    pub fn read(&mut self, at: Location) -> Result<Arc<StoredTransaction>, HistoryError> {
        let until = self.until.as_ref().filter(|it| it.at() == at);
        if let Some(transaction) = until.or_else(|| self.decoded.get(&at)) {
            return Ok(transaction.clone());
        }
        let transaction = match self.reader.indexed_blocks.transaction(at) {
            Some(transaction) => transaction,
            None => {
                let entry = self.block(at.height)?.entry(at.position);
                let damaged = |source| HistoryError::Decode { height: at.height, source };
                let decoded = Arc::new(entry.and_then(StoredTransaction::new).map_err(damaged)?);
                self.reader.indexed_blocks.insert_if_large(&decoded);
                decoded
            }
        };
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
        self.viewer.reads_ledger()
            || self.viewer.may_read_operation(
                &LedgerRows(&self.reader.ledger.read()),
                body,
                true,
                label,
            )
    }

    fn reads_for(&self, user: UserId) -> bool {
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

impl Accounts for TransactionReader<'_> {
    fn owner(&self, wallet: WalletId) -> Option<UserId> {
        self.reader.ledger.read().wallets().get(&wallet).map(|row| row.owner)
    }

    fn user(&self, id: UserId) -> Option<UserVersion> {
        let ledger = self.reader.ledger.read();
        let row = ledger.users().get(&id)?;
        let access = row.access.clone();
        Some(UserVersion { access, sponsor: row.sponsor, version: row.version, at: row.location() })
    }

    fn locate(&mut self, id: TransactionId, height: u64) -> Result<Option<Location>, HistoryError> {
        let (index, last) = (&self.reader.store.index, height.saturating_sub(1));
        let is_covered = index.indexed_height() >= Some(last);
        match index.find_transaction(&id.0.0).map_err(|it| HistoryError::Index(Box::new(it)))? {
            Some((found, position)) => {
                Ok((found < height).then_some(Location { height: found, position }))
            }
            None if is_covered => Ok(None),
            None => Err(HistoryError::Behind(last)),
        }
    }
}
