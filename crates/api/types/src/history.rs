//! The history of a row. Each version in the block log has the location and the hash of the one
//! before it. The node and the SQL server follow these links with the same code, each over its own
//! source of blocks.
//!
//! # Invariant
//! A link leads only to a version of the same row, with the hash that its successor recorded.

use crate::RecordView;
use kanjo_types::record::RowKey;
use kanjo_types::stored::{Block, Location, Row};
use kanjo_types::{Hash, Table, TransactionId};

/// Returns the rows written by the transaction at `position`; for block 0, all genesis rows.
#[must_use]
pub fn rows_at(block: &Block, position: u32) -> &[Row] {
    if block.header.height == 0 {
        return &block.genesis_rows;
    }
    block.entries.get(position as usize).map_or(&[], |entry| &entry.rows)
}

/// A pointer to one version of a row.
#[derive(Debug, Clone, Copy)]
pub struct VersionLink {
    /// The row's table.
    pub table: Table,
    /// The row's key.
    pub key: RowKey,
    /// The transaction that wrote the version.
    pub at: Location,
    /// The hash of its record, if that is known.
    pub hash: Option<Hash>,
}

impl VersionLink {
    /// Returns the link to whichever version of a row was written at `at`.
    #[must_use]
    pub fn new(table: Table, key: RowKey, at: Location) -> Self {
        Self { table, key, at, hash: None }
    }

    /// Returns the link to the version before `row`, or `None` if that is a first version.
    #[must_use]
    pub fn before(row: &Row) -> Option<Self> {
        let (table, key) = row.record.table_and_key().filter(|_| row.record.version() > 1)?;
        Some(Self { table, key, at: row.previous_at, hash: Some(row.record.previous()) })
    }

    /// Returns whether `row`, which was written at this link's location, is its version.
    #[must_use]
    pub fn leads_to(&self, row: &Row) -> bool {
        self.hash.is_none_or(|hash| hash == row.hash)
            && row.record.table_and_key() == Some((self.table, self.key))
    }

    /// Finds the version among the rows of its transaction.
    #[must_use]
    pub fn find<'a>(&self, rows: &'a [Row]) -> Option<&'a Row> {
        rows.iter().find(|row| self.leads_to(row))
    }

    /// Reads the version from its block.
    #[must_use]
    pub fn read(&self, block: &Block) -> Option<LinkedVersion> {
        let row = self.find(rows_at(block, self.at.position))?;
        Some(LinkedVersion::in_block(block, row, self.at))
    }
}

/// A version of a row, with the link to the previous one.
#[derive(Debug)]
pub struct LinkedVersion {
    /// The version.
    pub view: RecordView,
    /// `None` for a first version.
    pub previous: Option<VersionLink>,
}

impl LinkedVersion {
    /// Describes a version that was written at this location and time, by this transaction.
    #[must_use]
    pub fn new(row: &Row, at: Location, time_ms: u64, transaction_id: TransactionId) -> Self {
        let Location { height, position } = at;
        let record = row.record.clone();
        let view = RecordView { hash: row.hash, record, height, position, time_ms, transaction_id };
        Self { view, previous: VersionLink::before(row) }
    }

    /// Describes one of the rows that `block` has at `at`.
    #[must_use]
    pub fn in_block(block: &Block, row: &Row, at: Location) -> Self {
        let entry = block.entries.get(at.position as usize);
        let id = entry.map_or(TransactionId(block.header.chain.0), |entry| entry.record.id);
        Self::new(row, at, entry.map_or(block.header.time_ms, |entry| entry.record.time_ms), id)
    }

    /// Returns the location of the transaction that wrote it.
    #[must_use]
    pub fn at(&self) -> Location {
        Location { height: self.view.height, position: self.view.position }
    }
}

/// Follows a row's versions back from `start`, and returns the first that `is_wanted`, if any.
///
/// # Errors
/// Fails if `read` does.
pub fn walk_back<E>(
    start: VersionLink,
    mut read: impl FnMut(VersionLink) -> Result<LinkedVersion, E>,
    is_wanted: impl Fn(&LinkedVersion) -> bool,
) -> Result<Option<LinkedVersion>, E> {
    let mut version = read(start)?;
    while !is_wanted(&version) {
        let Some(previous) = version.previous else { return Ok(None) };
        version = read(previous)?;
    }
    Ok(Some(version))
}
