//! Follows the version chains of many rows back through the block log at once.
//!
//! ```text
//!  pending: (block 90, position 3) ▶ rows a, b    the newest location is visited first, so each
//!           (block 71, position 0) ▶ row c        block is read once for all rows that it changed
//! ```

use super::CachedLog;
use crate::error::{SqlError, code};
use kanjo_mvcc::Version;
use kanjo_sql_types::Environment;
use kanjo_types::Hash;
use kanjo_types::record::{RowKey, Table};
use kanjo_types::stored::{Block, Location, Row};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Number of rows that are followed together. All are held in memory, and blocks are read again for
/// the next chunk.
const CHUNK_ROWS: usize = 1 << 18;
/// The chunk size for tables whose rows can be large.
const CHUNK_RECORDS: usize = 1 << 12;
/// Up to this many versions at one location are found by linear search; for more, an index is
/// built.
const LINEAR_SEARCH_MAX: usize = 8;

/// Returns the chunk size for a table.
pub(crate) fn chunk_rows(table: Table) -> usize {
    match table {
        Table::Users | Table::Wallets | Table::WalletStates => CHUNK_ROWS,
        _ => CHUNK_RECORDS,
    }
}

/// A version that still has to be read from the log.
#[derive(Debug, Clone, Copy)]
pub(crate) struct PendingVersion {
    pub key: RowKey,
    /// The hash of its record, as given by the next version.
    pub hash: Hash,
    /// The index of the row in the input.
    pub number: usize,
}

/// The requested versions that one transaction wrote.
pub(crate) struct ResolvedVersions {
    pub at: Location,
    pub block: Arc<Block>,
    /// Each version, with its index among the transaction's rows.
    pub versions: Vec<(PendingVersion, usize)>,
}

/// A backward traversal of the version chains of a table's rows.
pub(crate) struct ChainWalker {
    table: Table,
    pending: BTreeMap<Location, Vec<PendingVersion>>,
}

/// Returns the rows written by the transaction at a position, or all genesis rows for block 0.
pub(crate) fn rows_of(block: &Block, position: u32) -> &[Row] {
    if block.header.height == 0 {
        return &block.genesis_rows;
    }
    block.entries.get(position as usize).map_or(&[], |entry| &entry.rows)
}

impl ChainWalker {
    pub(crate) fn new(table: Table) -> Self {
        Self { table, pending: BTreeMap::new() }
    }

    pub(crate) fn add(&mut self, at: Location, pending: PendingVersion) {
        self.pending.entry(at).or_default().push(pending);
    }

    /// Reads the versions at the newest pending location.
    pub(crate) fn next(
        &mut self,
        past: &CachedLog,
        env: &dyn Environment,
    ) -> Result<Option<ResolvedVersions>, SqlError> {
        let Some((at, at_location)) = self.pending.pop_last() else { return Ok(None) };
        env.check_interrupt()?;
        let block = past.block(at.height, env)?;
        let rows = rows_of(&block, at.position);
        let index: BTreeMap<Hash, usize> = match at_location.len() > LINEAR_SEARCH_MAX {
            true => rows.iter().enumerate().map(|(at, row)| (row.hash, at)).collect(),
            false => BTreeMap::new(),
        };
        let place = |pending: &PendingVersion| match at_location.len() > LINEAR_SEARCH_MAX {
            true => index.get(&pending.hash).copied(),
            false => rows.iter().position(|row| row.hash == pending.hash),
        };
        let mut versions = Vec::with_capacity(at_location.len());
        for pending in &at_location {
            let is_it = |place: &usize| {
                let record = rows.get(*place).map(|row| &row.record);
                record.and_then(|record| record.table_and_key()) == Some((self.table, pending.key))
            };
            let found = place(pending).filter(is_it).ok_or_else(|| {
                let message =
                    format!("block {} is missing a row version that it should contain", at.height);
                SqlError::new(code::IO, message)
            })?;
            versions.push((*pending, found));
        }
        Ok(Some(ResolvedVersions { at, block, versions }))
    }

    /// Queues the version before `row`. Returns `false` if there is none.
    pub(crate) fn add_previous(&mut self, pending: PendingVersion, row: &Row) -> bool {
        let has_previous = row.record.version() > 1;
        if has_previous {
            self.add(row.previous_at, PendingVersion { hash: row.record.previous(), ..pending });
        }
        has_previous
    }
}

/// Returns the given rows as of a height, in the same order. Rows that did not exist yet are
/// omitted.
pub(crate) fn rows_at(
    past: &CachedLog,
    table: Table,
    height: u64,
    rows: Vec<(RowKey, Version)>,
    env: &dyn Environment,
) -> Result<Vec<(RowKey, Version)>, SqlError> {
    let mut walk = ChainWalker::new(table);
    let mut then: Vec<Option<(RowKey, Version)>> = Vec::with_capacity(rows.len());
    for (number, (key, version)) in rows.into_iter().enumerate() {
        let is_it = version.at().height <= height;
        if !is_it {
            walk.add(version.at(), PendingVersion { key, hash: version.hash, number });
        }
        then.push(is_it.then_some((key, version)));
    }
    while let Some(ResolvedVersions { at, block, versions }) = walk.next(past, env)? {
        let rows = rows_of(&block, at.position);
        for (pending, place) in versions {
            let Some(row) = rows.get(place) else { continue };
            if at.height > height {
                walk.add_previous(pending, row);
            } else if let Some(then) = then.get_mut(pending.number) {
                *then = Version::from_record(&row.record, row.hash, at)
                    .map(|version| (pending.key, version));
            }
        }
    }
    Ok(then.into_iter().flatten().collect())
}
