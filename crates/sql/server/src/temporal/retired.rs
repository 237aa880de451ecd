//! Retired rows: finished ones that have left the ledger's state, and with it the MVCC store. The
//! node's index has the location of each one's last version.
//!
//! # Invariants
//! - A row is either in a snapshot or retired at or below its height, so none is read twice.
//! - A deleted key that is inserted after its retirement is a new row, which starts at version 1.

use crate::error::{Result, SqlError, SqlResultExt as _, code};
use crate::providers::keys::Range;
use crate::providers::scope::{Scope, ask_node};
use kanjo_api::history::rows_at;
use kanjo_mvcc::{RetirementBatch, Version};
use kanjo_sql_types::Environment;
use kanjo_types::record::{RowKey, Table};
use kanjo_types::stored::RetiredRow;
use std::collections::VecDeque;
use std::sync::Arc;

/// A scan of the rows in some ranges that were retired above a height and up to the snapshot's.
pub(crate) struct RetiredScan {
    table: Table,
    above: u64,
    /// The remaining ranges, each from a key and height to a key.
    ranges: VecDeque<((RowKey, u64), RowKey)>,
    /// Whether the node has lacked some of the blocks that could have retired such rows.
    pub is_incomplete: bool,
}

impl RetiredScan {
    pub(crate) fn new(scope: &Scope, table: Table, ranges: &[Range], above: u64) -> Self {
        let newest = scope.snapshot.retirement_height().min(scope.snapshot.height());
        let ranges = if table.retires_rows() && above < newest { ranges } else { &[] };
        let ranges = ranges.iter().map(|(from, to)| ((*from, 0), *to)).collect();
        Self { table, above, ranges, is_incomplete: false }
    }

    /// Returns the scan that completes a scan of `ranges` in the snapshot, which is read as of a
    /// height if one is given. A retired item still exists; other retired rows were deleted.
    pub(crate) fn complement(
        scope: &Scope,
        table: Table,
        ranges: &[Range],
        as_of: Option<u64>,
    ) -> Result<Self> {
        let mut above = as_of.unwrap_or(scope.snapshot.height());
        if !table.retires_items() {
            return Ok(Self::new(scope, table, ranges, above));
        }
        if scope.includes_retired {
            above = 0;
        }
        // An item that is in the state has never been retired, so its lookup needs no request.
        let mut remaining = Vec::new();
        for (from, to) in ranges {
            let is_one_id = from.0.0.first_chunk::<16>() == to.0.0.first_chunk();
            if !is_one_id || scope.snapshot.get(table, from).sql()?.is_none() {
                remaining.push((*from, *to));
            }
        }
        Ok(Self::new(scope, table, &remaining, above))
    }

    /// Returns the next rows, each with the height of its retirement.
    fn next_batch(
        &mut self,
        scope: &Scope,
        env: &dyn Environment,
    ) -> Result<Option<Vec<(RetiredRow, u64)>>> {
        let Some((from, to)) = self.ranges.pop_front() else { return Ok(None) };
        env.check_interrupt()?;
        let (log, table) = (Arc::clone(&scope.storage.log), self.table);
        let RetirementBatch { mut rows, next, complete_from } =
            ask_node(env, move || log.retirements(table, from, to))?.sql()?;
        next.into_iter().for_each(|next| self.ranges.push_front((next, to)));
        self.is_incomplete |= complete_from > self.above + 1;
        rows.retain(|(_, height)| (self.above + 1..=scope.snapshot.height()).contains(height));
        Ok(Some(rows))
    }

    /// Returns the last versions of the next rows, oldest first.
    pub(crate) fn next_versions(
        &mut self,
        scope: &Scope,
        env: &dyn Environment,
    ) -> Result<Option<Vec<(RowKey, Version)>>> {
        let Some(mut rows) = self.next_batch(scope, env)? else { return Ok(None) };
        // In this order each block is read once.
        rows.sort_unstable_by_key(|(row, _)| (row.at, row.key));
        let mut versions = Vec::with_capacity(rows.len());
        for same in rows.chunk_by(|(a, _), (b, _)| a.at == b.at) {
            let Some((RetiredRow { at, .. }, _)) = same.first() else { continue };
            env.check_interrupt()?;
            let (block, before) = (scope.storage.past.block(at.height, env)?, versions.len());
            versions.extend(rows_at(&block, at.position).iter().filter_map(|row| {
                let (_, key) = row.record.table_and_key().filter(|(of, _)| *of == self.table)?;
                same.binary_search_by_key(&key, |(row, _)| row.key).ok()?;
                Some((key, Version::from_record(&row.record, row.hash, *at)?))
            }));
            if versions.len() - before != same.len() {
                let message = format!("block {} is missing a retired row", at.height);
                return Err(SqlError::new(code::IO, message));
            }
        }
        Ok(Some(versions))
    }

    /// Fails if the rows returned so far may not be all.
    pub(crate) fn check_complete(&self) -> Result<()> {
        if !self.is_incomplete {
            return Ok(());
        }
        let message = "rows may have been retired in blocks that the node does not hold";
        let hint = "use a node that has the full history; a query of the present can instead read \
            only the open and recently finished rows: SET kanjo.include_retired = off";
        Err(SqlError::new(code::IO, message).hint(hint))
    }
}
