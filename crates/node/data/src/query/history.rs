//! History reads: blocks from the log, record versions from blocks, and a row's earlier versions by
//! following its back-pointers. Below the start of a node's log, only the versions in its
//! snapshot are held.

use crate::persist::blocks::{BlockReader, HistoryError};
use crate::query::reader::Reader;
use crate::query::rows::slot_of;
use kanjo_api::RecordView;
use kanjo_store::log::ReadError;
use kanjo_types::record::RowKey;
use kanjo_types::stored::{Block, Location, Row};
use kanjo_types::{Hash, Table, TransactionId};

/// Returns the rows written by the transaction at `position`; for block 0, all genesis rows.
pub fn rows_at(block: &Block, position: u32) -> &[Row] {
    if block.header.height == 0 {
        return &block.genesis_rows;
    }
    block.entries.get(position as usize).map_or(&[], |entry| &entry.rows)
}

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
}

/// Returns the version of row `key` in `table` that was written at `at`, and the location of the
/// previous version.
pub fn version_at(
    cursor: &mut BlockCursor<'_>,
    table: Table,
    key: RowKey,
    at: Location,
) -> Result<(RecordView, Location), HistoryError> {
    let snapshot = cursor.snapshot;
    let block = match cursor.block(at.height) {
        Err(dropped) if dropped.is_not_held() => {
            let view =
                snapshot.map_or(Ok(None), |reader| snapshot_version(reader, table, key, at))?;
            // The snapshot does not say where the previous version is. Return a position that does
            // not exist in this missing block, so that reading it fails as not held.
            return Ok((view.ok_or(dropped)?, Location { position: u32::MAX, ..at }));
        }
        block => block?,
    };
    let rows = rows_at(block, at.position).iter();
    let row = rows.clone().find(|row| row.record.table_and_key() == Some((table, key)));
    let row = row.ok_or(HistoryError::NoSuchVersion { height: at.height })?;
    Ok((view(block, row, at), row.previous_at))
}

/// Returns the version of a row that was written at `at`, if the snapshot holds that one.
fn snapshot_version(
    reader: &Reader,
    table: Table,
    key: RowKey,
    at: Location,
) -> Result<Option<RecordView>, HistoryError> {
    let Some(base) = reader.store.snapshots.newest() else { return Ok(None) };
    let Some(slot) = slot_of(&reader.ledger.read_recursive(), table, key) else { return Ok(None) };
    let version = base.version(table, slot.partition, slot.slot);
    let version =
        version.map_err(|error| HistoryError::Snapshot(error.into()))?.filter(|version| {
            version.location() == at && version.record.table_and_key() == Some((table, key))
        });
    let Some(version) = version else { return Ok(None) };
    let genesis = &base.manifest.genesis.header;
    let (time_ms, transaction_id) = match version.transaction {
        Some(by) => (by.time_ms, by.id),
        None => (genesis.time_ms, TransactionId(genesis.chain.0)),
    };
    Ok(Some(RecordView {
        hash: version.record.hash(),
        record: version.record,
        height: at.height,
        position: at.position,
        time_ms,
        transaction_id,
    }))
}

/// Converts a row version to its API form.
pub fn view(block: &Block, row: &Row, at: Location) -> RecordView {
    let entry = block.entries.get(at.position as usize);
    RecordView {
        hash: row.hash,
        record: row.record.clone(),
        height: at.height,
        position: at.position,
        time_ms: block.header.time_ms,
        transaction_id: entry.map_or(TransactionId(block.header.chain.0), |entry| entry.record.id),
    }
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
    let mut expected: Option<Hash> = None;
    let mut cursor = reader.cursor();
    let mut at = scan.at;
    let mut blocks = 1;
    loop {
        let (view, previous_at) = match version_at(&mut cursor, table, key, at) {
            // Return what is held. The next page then says that the rest is not.
            Err(HistoryError::Read(ReadError::Dropped { .. })) if !found.is_empty() => {
                return Ok((found, Some(at)));
            }
            version => version?,
        };
        if expected.is_some_and(|expected| expected != view.hash) {
            return Err(HistoryError::NoSuchVersion { height: at.height });
        }
        let version = view.record.version();
        expected = Some(view.record.previous());
        if scan.before.is_none_or(|before| version < before) {
            found.push(view);
        }
        if version <= 1 {
            return Ok((found, None));
        }
        blocks += usize::from(previous_at.height != at.height);
        at = previous_at;
        if found.len() >= scan.limit || blocks > scan.blocks_max {
            return Ok((found, Some(at)));
        }
    }
}
