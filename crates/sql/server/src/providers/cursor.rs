//! Cursors that read rows from the store in batches, between which a statement can be cancelled.

use super::keys::Range;
use super::scope::Scope;
use crate::error::{Result, SqlResultExt as _};
use crate::proofs::Verifier;
use crate::temporal::{RetiredScan, chunk_rows, rows_as_of};
use kanjo_mvcc::{ScanOptions, Snapshot, Version};
use kanjo_sql_engine::catalog::{Cursor, Row};
use kanjo_sql_types::Environment;
use kanjo_types::record::{RowKey, Table};
use std::collections::VecDeque;
use std::ops::Bound;

/// The size of a scan's first batch. Batches then grow, so that a scan that is stopped early reads
/// little, and adds little to the read set.
const BATCH_ROWS_MIN: usize = 8;
/// The size of the largest batch.
const BATCH_ROWS_MAX: usize = 2_048;

/// The size of the next batch.
pub(crate) struct BatchSize(usize);

impl Default for BatchSize {
    fn default() -> Self {
        Self(BATCH_ROWS_MIN)
    }
}

impl BatchSize {
    /// Starts with one item, because a block can hold thousands of rows.
    pub(crate) fn of_blocks() -> Self {
        Self(1)
    }

    pub(crate) fn next(&mut self) -> usize {
        let next = (2 * self.0).min(BATCH_ROWS_MAX);
        std::mem::replace(&mut self.0, next)
    }
}

struct Batched<B: IntoIterator, F, C> {
    batch: Option<B::IntoIter>,
    fill: F,
    convert: C,
}

/// Creates a cursor that gets batches from `fill` until that returns `None`, and turns their items
/// into rows with `convert`, which may skip some.
pub(crate) fn batched<B, F, C>(fill: F, convert: C) -> Box<dyn Cursor>
where
    B: IntoIterator<IntoIter: Send> + 'static,
    F: FnMut(&dyn Environment) -> Result<Option<B>> + Send + 'static,
    C: FnMut(B::Item, &dyn Environment) -> Result<Option<Row>> + Send + 'static,
{
    Box::new(Batched::<B, F, C> { batch: None, fill, convert })
}

impl<B, F, C> Cursor for Batched<B, F, C>
where
    B: IntoIterator<IntoIter: Send>,
    F: FnMut(&dyn Environment) -> Result<Option<B>> + Send,
    C: FnMut(B::Item, &dyn Environment) -> Result<Option<Row>> + Send,
{
    fn next_row(&mut self, env: &dyn Environment) -> Result<Option<Row>> {
        loop {
            for item in self.batch.iter_mut().flatten() {
                if let Some(row) = (self.convert)(item, env)? {
                    return Ok(Some(row));
                }
            }
            env.check_interrupt()?;
            let Some(batch) = (self.fill)(env)? else { return Ok(None) };
            self.batch = Some(batch.into_iter());
        }
    }
}

/// A scan of ranges of row keys in a snapshot.
pub(crate) struct KeyScan {
    table: Table,
    /// The remaining ranges, in the order of the scan.
    ranges: VecDeque<Range>,
    /// The position at which to resume in the first range.
    resume: Option<Bound<RowKey>>,
    options: ScanOptions,
    size: BatchSize,
    /// The rows of the same ranges that have left the snapshot.
    retired: Option<RetiredScan>,
}

/// Rows from one range of a [`KeyScan`], in its order.
pub(crate) struct KeyBatch {
    pub rows: Vec<(RowKey, Version)>,
    /// The keys that this batch covers.
    pub keys: (Bound<RowKey>, Bound<RowKey>),
    /// The part of the range that has been read, including earlier batches.
    pub covered: Range,
}

impl KeyScan {
    /// Starts a scan of disjoint ranges. A verifying client notes that they must be proven.
    pub(crate) fn new(
        table: Table,
        mut ranges: Vec<Range>,
        is_reversed: bool,
        env: &dyn Environment,
    ) -> Self {
        Verifier::of(env).into_iter().for_each(|verifier| verifier.record(table, &ranges));
        if is_reversed {
            ranges.reverse();
        }
        let (options, size) =
            (ScanOptions { is_reversed, skips_deleted: false }, BatchSize::default());
        Self { table, ranges: ranges.into(), resume: None, options, size, retired: None }
    }

    /// Leaves out the deleted rows of user tables, which only temporal queries need.
    pub(crate) fn without_deleted(mut self) -> Self {
        self.options.skips_deleted = true;
        self
    }

    pub(crate) fn is_reversed(&self) -> bool {
        self.options.is_reversed
    }

    pub(crate) fn next_batch(&mut self, snapshot: &Snapshot) -> Result<Option<KeyBatch>> {
        let Some((low, high)) = self.ranges.front().copied() else { return Ok(None) };
        let (first, last) = if self.is_reversed() { (high, low) } else { (low, high) };
        let (from, limit) = (self.resume.unwrap_or(Bound::Included(first)), self.size.next());
        let (rows, resume) =
            snapshot.scan_with(self.table, from, last, limit, self.options).sql()?;
        let reached = if let Some(Bound::Excluded(key)) = resume { key } else { last };
        self.resume = resume;
        self.ranges.pop_front_if(|_| resume.is_none());
        Ok(Some(match self.is_reversed() {
            true => {
                KeyBatch { rows, keys: (Bound::Included(reached), from), covered: (reached, high) }
            }
            false => {
                KeyBatch { rows, keys: (from, Bound::Included(reached)), covered: (low, reached) }
            }
        }))
    }

    /// Returns the next rows, as of a height if one is given. Retired rows come last.
    pub(crate) fn next_rows(
        &mut self,
        scope: &Scope,
        as_of: Option<u64>,
        env: &dyn Environment,
    ) -> Result<Option<Vec<(RowKey, Version)>>> {
        /// The first chunk is small, in case the statement has a limit.
        const FIRST_CHUNK_ROWS: usize = 256;
        let wanted =
            if self.size.0 == BATCH_ROWS_MIN { FIRST_CHUNK_ROWS } else { chunk_rows(self.table) };
        if self.retired.is_none() {
            let ranges = self.ranges.make_contiguous();
            self.retired = Some(RetiredScan::complement(scope, self.table, ranges, as_of)?);
        }
        let Some(KeyBatch { mut rows, .. }) = self.next_batch(&scope.snapshot)? else {
            let Some(scan) = &mut self.retired else { return Ok(None) };
            let rows = scan.next_versions(scope, env)?;
            scan.check_complete()?;
            let Some(height) = as_of else { return Ok(rows) };
            let then = |rows| rows_as_of(&scope.storage.past, self.table, height, rows, env);
            return rows.map(then).transpose();
        };
        let Some(height) = as_of else { return Ok(Some(rows)) };
        while rows.len() < wanted
            && let Some(batch) = self.next_batch(&scope.snapshot)?
        {
            env.check_interrupt()?;
            rows.extend(batch.rows);
        }
        rows_as_of(&scope.storage.past, self.table, height, rows, env).map(Some)
    }
}
