//! History reads: blocks from the log, record versions from blocks, and a row's earlier versions by
//! following its back-pointers. Below the start of a node's log, only the versions in its
//! snapshot are held.

use crate::persist::blocks::{BlockReader, HistoryError};
use crate::query::reader::Reader;
use crate::query::rows::slot_of;
use kanjo_api::RecordView;
use kanjo_api::history::{LinkedVersion, VersionLink};
use kanjo_store::log::ReadError;
use kanjo_types::record::RowKey;
use kanjo_types::stored::{Block, Location, Row};
use kanjo_types::{Table, TransactionId};

/// A block reader that caches the last block, because nearby versions often share one.
pub struct BlockCursor<'a> {
    log: &'a BlockReader,
    block: Option<Block>,
    /// The source of versions whose blocks are not held.
    snapshot: Option<&'a Reader>,
}

impl<'a> BlockCursor<'a> {
    pub(crate) fn new(log: &'a BlockReader) -> Self {
        Self { log, block: None, snapshot: None }
    }

    pub(crate) fn with_snapshot(reader: &'a Reader) -> Self {
        Self { snapshot: Some(reader), ..Self::new(&reader.store.log) }
    }

    /// Returns a block. Only a height other than that of the previous call reads the log.
    pub fn block(&mut self, height: u64) -> Result<&Block, HistoryError> {
        let block = match self.block.take() {
            Some(block) if block.header.height == height => block,
            _ => self.log.read(height)?,
        };
        Ok(self.block.insert(block))
    }

    /// Returns the version to which a link leads.
    pub fn version(&mut self, link: VersionLink) -> Result<LinkedVersion, HistoryError> {
        let snapshot = self.snapshot;
        match self.block(link.at.height) {
            Err(dropped) if dropped.is_not_held() => {
                snapshot.map_or(Ok(None), |reader| snapshot_version(reader, link))?.ok_or(dropped)
            }
            block => {
                link.read(block?).ok_or(HistoryError::NoSuchVersion { height: link.at.height })
            }
        }
    }
}

/// Returns the version of row `key` in `table` that was written at `at`.
pub fn version_at(
    cursor: &mut BlockCursor<'_>,
    table: Table,
    key: RowKey,
    at: Location,
) -> Result<RecordView, HistoryError> {
    Ok(cursor.version(VersionLink::new(table, key, at))?.view)
}

/// Returns the version to which a link leads, if the snapshot holds that one.
fn snapshot_version(
    reader: &Reader,
    link: VersionLink,
) -> Result<Option<LinkedVersion>, HistoryError> {
    let VersionLink { table, key, at, .. } = link;
    let Some(base) = reader.store.snapshots.newest() else { return Ok(None) };
    let Some(slot) = slot_of(&reader.ledger.read_recursive(), table, key) else { return Ok(None) };
    let version = base.version(table, slot.partition, slot.slot);
    let version = version.map_err(|error| HistoryError::Snapshot(error.into()))?;
    let Some(version) = version.filter(|it| it.location() == at) else { return Ok(None) };
    let genesis = &base.manifest.genesis.header;
    let (time_ms, transaction_id) = match version.written_by {
        Some(by) => (by.time_ms, by.id),
        None => (genesis.time_ms, TransactionId(genesis.chain.0)),
    };
    // The snapshot does not say where the previous version is. Link to a position that does not
    // exist in this missing block, so that reading it fails as not held.
    let row = Row::new(version.record, Location { position: u32::MAX, ..at });
    Ok(link.leads_to(&row).then(|| LinkedVersion::new(&row, at, time_ms, transaction_id)))
}

/// The start and the limits of a scan over a row's versions.
#[derive(Debug, Clone, Copy)]
pub struct VersionScan {
    /// The location of the first version to visit.
    pub at: Location,
    /// Versions at or above this number are skipped.
    pub before: Option<u64>,
    /// Maximum number of versions to return.
    pub limit: usize,
    /// Maximum number of blocks to read.
    pub blocks_max: usize,
}

/// Returns a row's versions, newest first, and the location at which to resume unless the first
/// version was reached.
pub fn versions(
    reader: &Reader,
    table: Table,
    key: RowKey,
    scan: VersionScan,
) -> Result<(Vec<RecordView>, Option<Location>), HistoryError> {
    let mut found = Vec::new();
    let mut cursor = reader.cursor();
    let mut next = Some(VersionLink::new(table, key, scan.at));
    let mut blocks = 1;
    while let Some(link) = next {
        let LinkedVersion { view, previous } = match cursor.version(link) {
            // Return what is held. The next page then says that the rest is not.
            Err(HistoryError::Read(ReadError::Dropped { .. })) if !found.is_empty() => break,
            version => version?,
        };
        if scan.before.is_none_or(|before| view.record.version() < before) {
            found.push(view);
        }
        next = previous;
        blocks += usize::from(previous.is_some_and(|it| it.at.height != link.at.height));
        if found.len() >= scan.limit || blocks > scan.blocks_max {
            break;
        }
    }
    Ok((found, next.map(|link| link.at)))
}
