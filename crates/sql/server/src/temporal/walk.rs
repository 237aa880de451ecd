//! Follows the version chains of many rows back through the block log at once.
//!
//! ```text
//!  pending: (block 90, position 3) ▶ rows a, b    the newest location is visited first, so each
//!           (block 71, position 0) ▶ row c        block is read once for all rows that it changed
//! ```

use super::CachedLog;
use crate::error::{SqlError, code};
use kanjo_api::history::{VersionLink, rows_at};
use kanjo_mvcc::Version;
use kanjo_sql_types::Environment;
use kanjo_types::Hash;
use kanjo_types::record::{RowKey, Table};
use kanjo_types::stored::{Block, Location};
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

/// Returns the error for a link that leads to no version.
pub(super) fn missing_version(at: Location) -> SqlError {
    let message = format!("block {} is missing a row version that it should contain", at.height);
    SqlError::new(code::IO, message)
}

/// The requested versions that one transaction wrote.
pub(super) struct ResolvedVersions {
    pub at: Location,
    pub block: Arc<Block>,
    /// For each version, the number of its row, and its index among the transaction's rows.
    pub versions: Vec<(usize, usize)>,
}

/// A backward traversal of the version chains of a table's rows.
pub(super) struct ChainWalker {
    table: Table,
    /// A chain ends with its newest version at or below this height.
    floor: u64,
    /// The versions that still have to be read, each with the number of its row.
    pending: BTreeMap<Location, Vec<(usize, VersionLink)>>,
}

impl ChainWalker {
    pub(super) fn new(table: Table, floor: u64) -> Self {
        Self { table, floor, pending: BTreeMap::new() }
    }

    /// Adds the chain that starts with `version`. The caller chooses the row's `number`.
    pub(super) fn add(&mut self, number: usize, key: RowKey, version: &Version) {
        let hash = Some(version.hash);
        self.queue(number, VersionLink { table: self.table, key, at: version.at(), hash });
    }

    fn queue(&mut self, number: usize, link: VersionLink) {
        self.pending.entry(link.at).or_default().push((number, link));
    }

    /// Reads the versions at the newest pending location, and queues those before them.
    pub(super) fn next(
        &mut self,
        past: &CachedLog,
        env: &dyn Environment,
    ) -> Result<Option<ResolvedVersions>, SqlError> {
        let Some((at, links)) = self.pending.pop_last() else { return Ok(None) };
        env.check_interrupt()?;
        let block = past.block(at.height, env)?;
        let rows = rows_at(&block, at.position);
        let by_hash: Option<BTreeMap<Hash, usize>> = (links.len() > LINEAR_SEARCH_MAX)
            .then(|| rows.iter().enumerate().map(|(index, row)| (row.hash, index)).collect());
        let mut versions = Vec::with_capacity(links.len());
        for (number, link) in links {
            let first = by_hash.as_ref().and_then(|it| it.get(&link.hash?)).copied().unwrap_or(0);
            let found = rows.iter().enumerate().skip(first).find(|(_, row)| link.leads_to(row));
            let (index, row) = found.ok_or_else(|| missing_version(at))?;
            if let Some(previous) = VersionLink::before(row).filter(|_| at.height > self.floor) {
                self.queue(number, previous);
            }
            versions.push((number, index));
        }
        Ok(Some(ResolvedVersions { at, block, versions }))
    }
}

/// Returns the given rows as of a height, in the same order. Rows that did not exist yet are
/// omitted.
pub(crate) fn rows_as_of(
    past: &CachedLog,
    table: Table,
    height: u64,
    rows: Vec<(RowKey, Version)>,
    env: &dyn Environment,
) -> Result<Vec<(RowKey, Version)>, SqlError> {
    let mut walk = ChainWalker::new(table, height);
    let mut then = Vec::with_capacity(rows.len());
    for (number, (key, version)) in rows.into_iter().enumerate() {
        let is_it = version.at().height <= height;
        if !is_it {
            walk.add(number, key, &version);
        }
        then.push((key, is_it.then_some(version)));
    }
    while let Some(ResolvedVersions { at, block, versions }) = walk.next(past, env)? {
        let rows = rows_at(&block, at.position);
        for (number, index) in versions.into_iter().filter(|_| at.height <= height) {
            if let Some(((_, then), row)) = then.get_mut(number).zip(rows.get(index)) {
                *then = Version::from_record(&row.record, row.hash, at);
            }
        }
    }
    Ok(then.into_iter().filter_map(|(key, version)| Some((key, version?))).collect())
}
