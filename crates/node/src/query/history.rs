//! History reads: blocks from the log, record versions from blocks, and a row's earlier versions by
//! following its back-pointers.

use crate::shared::Shared;
use kanjo_api::RecordView;
use kanjo_proof::light_client::SignedHeader;
use kanjo_store::log::ReadError;
use kanjo_types::codec::DecodeError;
use kanjo_types::record::RowKey;
use kanjo_types::stored::{Block, Location, Row};
use kanjo_types::{Hash, Table, TransactionId};

/// A block cannot be read from the log.
#[derive(Debug, thiserror::Error)]
pub(crate) enum HistoryError {
    #[error("block {0} is not in the log")]
    Missing(u64),
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error("block {height} in the log: {source}")]
    Decode { height: u64, source: DecodeError },
    #[error("block {0} in the log is not the one that was certified")]
    NotCertified(u64),
    #[error("log entry {height}: {why}")]
    Entry { height: u64, why: String },
    #[error("block {height} does not hold the row version that is referenced there")]
    NoSuchVersion { height: u64 },
}

pub(crate) fn read_block(shared: &Shared, height: u64) -> Result<Block, HistoryError> {
    shared.log.read(height)
}

/// Reads a block's header and certificate without decoding its body.
pub(crate) fn read_header(shared: &Shared, height: u64) -> Result<SignedHeader, HistoryError> {
    shared.log.signed_header(height)
}

/// Returns the rows written by the transaction at `position`; for block 0, all genesis rows.
pub(crate) fn rows_at(block: &Block, position: u32) -> &[Row] {
    if block.header.height == 0 {
        return &block.genesis_rows;
    }
    block.entries.get(position as usize).map_or(&[], |entry| &entry.rows)
}

/// A block reader that caches the last block, because nearby versions often share one.
pub(crate) struct BlockCursor<'a> {
    shared: &'a Shared,
    block: Option<Block>,
}

impl<'a> BlockCursor<'a> {
    pub(crate) fn new(shared: &'a Shared) -> Self {
        Self { shared, block: None }
    }

    pub(crate) fn block(&mut self, height: u64) -> Result<&Block, HistoryError> {
        let block = match self.block.take() {
            Some(block) if block.header.height == height => block,
            _ => read_block(self.shared, height)?,
        };
        Ok(self.block.insert(block))
    }
}

/// Returns the version of row `key` in `table` that was written at `at`, and the location of the
/// previous version.
pub(crate) fn version_at(
    cursor: &mut BlockCursor<'_>,
    table: Table,
    key: RowKey,
    at: Location,
) -> Result<(RecordView, Location), HistoryError> {
    let block = cursor.block(at.height)?;
    let rows = rows_at(block, at.position).iter();
    let row = rows.clone().find(|row| row.record.table_and_key() == Some((table, key)));
    let row = row.ok_or(HistoryError::NoSuchVersion { height: at.height })?;
    Ok((view(block, row, at), row.previous_at))
}

/// Converts a row version to its API form.
pub(crate) fn view(block: &Block, row: &Row, at: Location) -> RecordView {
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
pub(crate) struct VersionScan {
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
pub(crate) fn versions(
    shared: &Shared,
    table: Table,
    key: RowKey,
    scan: VersionScan,
) -> Result<(Vec<RecordView>, Option<Location>), HistoryError> {
    let mut found = Vec::new();
    let mut expected: Option<Hash> = None;
    let mut cursor = BlockCursor::new(shared);
    let mut at = scan.at;
    let mut blocks = 1;
    loop {
        let (view, previous_at) = version_at(&mut cursor, table, key, at)?;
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
