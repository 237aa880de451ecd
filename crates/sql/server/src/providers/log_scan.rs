//! Index scans of the block log: reads the transactions that may hold the rows that a scan needs,
//! in the order of the log or in reverse.
//!
//! ```text
//!  heights, times ─► ranges of heights ─► search for terms or ids ─► excerpts of those blocks
//!                                                  └─ not indexed ─► whole blocks
//! ```
//! # Invariants
//! - No block in the ranges is skipped unless the node's index has covered it. Where the index lags
//!   or has a gap, the blocks are read, which fails if they were pruned.
//! - A scan holds one page of locations and one batch of blocks, however long the log is.

use super::cursor::BatchSize;
use super::keys;
use super::log_index::{self, Key, TermCondition};
use super::read_log::decode;
use super::scope::{Scope, ask_node, scope_of};
use crate::error::{Result, SqlError, SqlResultExt as _};
use kanjo_api::feed::{BATCH_BLOCKS_MAX, SEARCH_TERMS_MAX, Term};
use kanjo_api::payments::labelled_item;
use kanjo_mvcc::{LogError, LogSource, SearchBatch};
use kanjo_sql_engine::catalog::{IndexScan, KeyRange, TableSchema};
use kanjo_sql_types::{Datum, Environment};
use kanjo_types::Record;
use kanjo_types::TransactionId;
use kanjo_types::label::LabelTarget;
use kanjo_types::record::{RowKey, Table};
use kanjo_types::stored::{Block, Entry, Location};
use parking_lot::Mutex;
use std::collections::{BTreeSet, VecDeque};
use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// The estimate for a table that is read from a log, whose size is unknown. The planner then looks
/// rows up only for a few keys, because each look-up is a request to the node.
pub(crate) const LOGGED_ROWS: u64 = 50_000;
/// Maximum number of blocks that a backward scan holds.
const BLOCKS_BACK_MAX: usize = 16;
/// The number of terms beyond which a condition is not searched for.
const TERMS_MAX: usize = 8 * SEARCH_TERMS_MAX;

/// The heights and positions of transactions, in ascending order.
type Locations = Vec<(u64, u32)>;

/// What one statement has read of the block log.
#[derive(Default)]
pub(crate) struct LogUse {
    blocks: AtomicU64,
    requests: AtomicU64,
    /// The block of the last row whose links were read, which may be too large for the shared
    /// cache, and the index of that row in its transaction.
    pub last_row: Mutex<Option<(Arc<Block>, usize)>>,
}

/// Estimates the rows of a log table. A join then starts from the wallets if they are filtered, and
/// otherwise from the log.
pub(super) fn estimate_rows(env: &dyn Environment) -> u64 {
    let wallets = scope_of(env).map_or(0, |scope| scope.snapshot.rows(Table::Wallets) as u64);
    LOGGED_ROWS.max(wallets / 10)
}

/// Returns whether the statement has read as many blocks as the log has, or has made requests that
/// cost as much. One costs about as much as eight small blocks.
pub(super) fn is_scan_cheaper(env: &dyn Environment) -> bool {
    scope_of(env).is_ok_and(|scope| {
        let (LogUse { blocks, requests, .. }, height) = (&*scope.log_use, scope.snapshot.height());
        blocks.load(Relaxed) > height || requests.load(Relaxed) > 1_024 + height / 8
    })
}

fn ask_log<T: Send + 'static>(
    scope: &Scope,
    env: &dyn Environment,
    request: impl FnOnce(&dyn LogSource) -> Result<T, LogError> + Send + 'static,
) -> Result<T> {
    env.check_interrupt()?;
    scope.log_use.requests.fetch_add(1, Relaxed);
    let log = Arc::clone(&scope.storage.log);
    ask_node(env, move || request(&*log))?.sql()
}

fn read_blocks(
    scope: &Scope,
    env: &dyn Environment,
    request: impl FnOnce(&dyn LogSource) -> Result<Vec<Arc<Block>>, LogError> + Send + 'static,
) -> Result<Vec<Arc<Block>>> {
    let blocks = ask_log(scope, env, request)?;
    scope.log_use.blocks.fetch_add(blocks.len() as u64, Relaxed);
    Ok(blocks)
}

/// Works like [`LogSource::first_height_from`].
pub(crate) fn first_height_from(
    scope: &Scope,
    time_ms: u64,
    env: &dyn Environment,
) -> Result<(u64, bool)> {
    ask_log(scope, env, move |log| log.first_height_from(time_ms))
}

/// Returns the location of a transaction, if the node has it.
pub(super) fn locate(
    scope: &Scope,
    id: TransactionId,
    env: &dyn Environment,
) -> Result<Option<Location>> {
    ask_log(scope, env, move |log| log.find(id))
}

/// Returns the heights up to `newest` that ranges of a column `height` select, or all of them.
pub(crate) fn heights(ranges: Option<&[KeyRange]>, newest: u64) -> VecDeque<(u64, u64)> {
    let Some(ranges) = ranges else { return [(0, newest)].into() };
    let heights = |range: &KeyRange| match range.prefix.first() {
        Some(height) => keys::numbers(Bound::Included(height), Bound::Included(height), newest),
        None => keys::numbers(range.lower.as_ref(), range.upper.as_ref(), newest),
    };
    ranges.iter().filter_map(heights).collect()
}

/// Returns the first height of the blocks whose times may be in `ranges`, and the one after the
/// last.
fn heights_of_times(
    ranges: &[KeyRange],
    scope: &Scope,
    env: &dyn Environment,
) -> Result<(u64, u64)> {
    let (Some(first), Some(last)) = (ranges.first(), ranges.last()) else { return Ok((0, 0)) };
    // Finds the first block whose time is at least that of a bound, or after it.
    let find = |bound: Bound<&Datum>, is_upper: bool| {
        let (time, is_after) = match bound {
            Bound::Included(Datum::Timestamp(time)) => (time, is_upper),
            Bound::Excluded(Datum::Timestamp(time)) => (time, !is_upper),
            _ => return Ok(None),
        };
        let time_us =
            u64::try_from(time.unix_micros().saturating_add(is_after.into())).unwrap_or(0);
        first_height_from(scope, time_us.div_ceil(1_000), env).map(Some)
    };
    let from = find(first.prefix.first().map_or(first.lower.as_ref(), Bound::Included), false)?;
    let end = find(last.prefix.first().map_or(last.upper.as_ref(), Bound::Included), true)?;
    let from = from.filter(|(_, is_exact)| *is_exact).map_or(0, |(height, _)| height);
    let carried_until = carried_until(scope)?;
    Ok((from, end.map_or(u64::MAX, |(height, _)| height.max(carried_until))))
}

/// Returns the height after the last carried transaction, or 0. Below it, a transaction can be
/// older than its block.
pub(crate) fn carried_until(scope: &Scope) -> Result<u64> {
    let origin = scope.snapshot.get(Table::Origins, &RowKey::origin()).sql()?;
    Ok(origin.map_or(0, |row| row.at().height + 1))
}

/// Returns a height below which the wallets of a scan did not exist, and so have no journal lines.
fn first_height_of_wallets(scan: &IndexScan, scope: &Scope) -> Result<u64> {
    let mut first = u64::MAX;
    for id in log_index::values(scan).filter_map(keys::id) {
        if let Some(row) = scope.snapshot.get(Table::Wallets, &RowKey::wallet(id)).sql()? {
            first = first.min(if row.number == 1 { row.at().height } else { 0 });
        }
    }
    Ok(first)
}

/// Searches the first or last of some heights for the transactions that have one of the `terms`.
fn search_any(
    terms: &[u64],
    mut heights: (u64, u64),
    is_reversed: bool,
    scope: &Scope,
    env: &dyn Environment,
) -> Result<SearchBatch> {
    let mut all = Locations::new();
    for terms in terms.chunks(SEARCH_TERMS_MAX).map(<[u64]>::to_vec) {
        let batch = ask_log(scope, env, move |log| log.search(&terms, heights, is_reversed))?;
        let (from, to) = batch.heights;
        let has_start = if is_reversed { to == heights.1 } else { from == heights.0 };
        if !has_start || from > to || from < heights.0 || to > heights.1 {
            return Err(SqlError::internal(
                "the node has searched other blocks than it was asked to",
            ));
        }
        let Some(locations) = batch.locations else { return Ok(batch) };
        heights = (from, to);
        all.extend(locations);
        all.retain(|(height, _)| (from..=to).contains(height));
    }
    all.sort_unstable();
    all.dedup();
    Ok(SearchBatch { heights, locations: Some(all) })
}

/// Works like [`search_any`], for the transactions that have a term of each of the `conditions`.
/// Each search skips to the first match of the previous ones.
fn search_all(
    conditions: &[Vec<u64>],
    mut heights: (u64, u64),
    is_reversed: bool,
    scope: &Scope,
    env: &dyn Environment,
) -> Result<SearchBatch> {
    let mut common: Option<Locations> = None;
    for terms in conditions {
        let within = match common.as_ref().map(|all| (all.first(), all.last())) {
            None => heights,
            Some((_, Some(last))) if is_reversed => (heights.0, last.0),
            Some((Some(first), _)) => (first.0, heights.1),
            Some(_) => break,
        };
        let batch = search_any(terms, within, is_reversed, scope, env)?;
        heights =
            if is_reversed { (batch.heights.0, heights.1) } else { (heights.0, batch.heights.1) };
        let Some(mut found) = batch.locations else {
            return Ok(SearchBatch { heights, locations: None });
        };
        found.retain(|at| common.as_ref().is_none_or(|common| common.binary_search(at).is_ok()));
        common = Some(found);
    }
    Ok(SearchBatch { heights, locations: common })
}

/// Returns the terms of the later transactions whose postings may inherit one of the `external_ids`
/// through this one.
fn heirs(entry: &Entry, external_ids: &BTreeSet<String>) -> Result<Vec<Term<'static>>> {
    if !entry.result.is_ok() {
        return Ok(Vec::new());
    }
    let (id, operations) = (entry.record.id, decode(entry)?.body.operations);
    let items = operations.iter().filter_map(|operation| {
        let (LabelTarget::Operation(index), label) = operation.as_label()? else { return None };
        label.external_id.filter(|it| external_ids.contains(*it))?;
        labelled_item(id, index, operations.get(index as usize)?).map(Term::Item)
    });
    Ok(items.chain([Term::Original(id)]).collect())
}

/// Returns terms that cover the repayments of a reversal's claims, which have none of their own.
fn debtors(entry: &Entry) -> impl Iterator<Item = Term<'static>> {
    entry.rows.iter().filter_map(|row| match &row.record {
        Record::Claim(claim) => Some(Term::Payer(claim.debtor)),
        _ => None,
    })
}

/// Returns the terms of a condition together with those of all transactions up to `newest` that
/// inherit its external ids. Returns `None` if they are too many, or if the index has a gap.
fn with_heirs(
    condition: TermCondition,
    newest: u64,
    scope: &Scope,
    env: &dyn Environment,
) -> Result<Option<Vec<u64>>> {
    let (mut terms, external_ids) = (condition.terms, condition.external_ids);
    let mut new: Vec<u64> = external_ids.iter().map(|id| Term::ExternalId(id).digest()).collect();
    while !new.is_empty() && terms.len() <= TERMS_MAX {
        let (wanted, mut from) = (std::mem::take(&mut new), 1);
        while from <= newest && terms.len() <= TERMS_MAX {
            let batch = search_any(&wanted, (from, newest), false, scope, env)?;
            let Some(locations) = batch.locations.filter(|it| it.len() <= TERMS_MAX) else {
                return Ok(None);
            };
            let mut excerpts = Excerpts::new(&locations, false);
            while let Some(block) = excerpts.next(scope, env)? {
                let is_found = |it: &&Entry| {
                    locations.binary_search(&(it.record.height, it.record.position)).is_ok()
                };
                for entry in block.entries.iter().filter(is_found) {
                    let heirs = heirs(entry, &external_ids)?.into_iter().map(Term::digest);
                    new.extend(heirs.filter(|term| terms.insert(*term)));
                    terms.extend(debtors(entry).map(Term::digest));
                }
            }
            from = batch.heights.1 + 1;
        }
    }
    Ok((terms.len() <= TERMS_MAX).then(|| terms.into_iter().collect()))
}

/// Reads the transactions at some locations, several blocks with each request.
struct Excerpts {
    /// The heights and positions that have not been requested, in the order of the scan.
    wanted: VecDeque<(u64, Vec<u32>)>,
    ahead: VecDeque<Arc<Block>>,
    size: BatchSize,
}

impl Excerpts {
    fn new(locations: &[(u64, u32)], is_reversed: bool) -> Self {
        let blocks = locations.chunk_by(|a, b| a.0 == b.0);
        let wanted =
            blocks.filter_map(|all| Some((all.first()?.0, all.iter().map(|it| it.1).collect())));
        let wanted = if is_reversed { wanted.rev().collect() } else { wanted.collect() };
        Self { wanted, ahead: VecDeque::new(), size: BatchSize::of_blocks() }
    }

    fn next(&mut self, scope: &Scope, env: &dyn Environment) -> Result<Option<Arc<Block>>> {
        if self.ahead.is_empty() && !self.wanted.is_empty() {
            let count = self.size.next().min(BATCH_BLOCKS_MAX);
            let wanted: Vec<_> = self.wanted.iter().take(count).cloned().collect();
            self.ahead = read_blocks(scope, env, move |log| log.excerpts(&wanted))?.into();
            self.wanted.drain(..self.ahead.len().min(self.wanted.len()));
        }
        Ok(self.ahead.pop_front())
    }
}

/// A scan of a log table's blocks.
pub(super) struct LogScan {
    /// The heights that have not been searched, in ascending order.
    heights: VecDeque<(u64, u64)>,
    /// The terms of each condition.
    conditions: Vec<Vec<u64>>,
    is_reversed: bool,
    /// What the last search has left to read. One of the two is empty.
    excerpts: Excerpts,
    blocks: BlockScan,
}

impl LogScan {
    /// Starts a scan up to the height `as_of`, or else the snapshot's.
    pub(super) fn new(
        table: &TableSchema,
        scan: Option<&IndexScan>,
        as_of: Option<u64>,
        scope: &Scope,
        env: &dyn Environment,
    ) -> Result<Self> {
        let newest = as_of.unwrap_or_else(|| scope.snapshot.height());
        let is_reversed = scan.is_some_and(|scan| scan.is_reversed);
        let conditions = scan.map_or(&[][..], |scan| &scan.conditions);
        let mut it = Self {
            heights: heights(scan.map(|scan| scan.ranges.as_slice()), newest),
            conditions: Vec::new(),
            is_reversed,
            excerpts: Excerpts::new(&[], is_reversed),
            blocks: BlockScan::new(VecDeque::new(), is_reversed),
        };
        let ids = conditions.iter().filter_map(|it| log_index::transactions(table, it));
        if let Some(ids) = ids.min_by_key(BTreeSet::len) {
            let mut locations = Locations::new();
            for id in ids {
                let found = locate(scope, id, env)?;
                locations.extend(
                    found.filter(|at| at.height <= newest).map(|at| (at.height, at.position)),
                );
            }
            locations.sort_unstable();
            return Ok(Self {
                heights: VecDeque::new(),
                excerpts: Excerpts::new(&locations, is_reversed),
                ..it
            });
        }
        for condition in conditions {
            let terms = TermCondition::new(table, condition);
            let is_on = |key| move |scan: &IndexScan| Key::of(table, scan) == Some(key);
            match condition.as_slice() {
                [scan] if is_on(Key::Time)(scan) => {
                    let (from, end) = heights_of_times(&scan.ranges, scope, env)?;
                    it.restrict(from, end);
                }
                [scan] if is_on(Key::Wallet)(scan) => {
                    it.restrict(first_height_of_wallets(scan, scope)?, u64::MAX)
                }
                // The genesis, which can be very large, has no terms but the wallets of the
                // journal.
                all if terms.is_some() && !all.iter().any(is_on(Key::Wallet)) => {
                    it.restrict(1, u64::MAX)
                }
                _ => {}
            }
            if let (Some(terms), Some(&(_, last))) = (terms, it.heights.back()) {
                it.conditions.extend(with_heirs(terms, last, scope, env)?);
            }
        }
        Ok(it)
    }

    /// Keeps the heights from `from` up to before `end`.
    fn restrict(&mut self, from: u64, end: u64) {
        self.heights.retain_mut(|(low, high)| {
            (*low, *high) = (from.max(*low), end.saturating_sub(1).min(*high));
            *low <= *high && *low < end
        });
    }

    /// Returns the next block. It may lack the transactions that hold no needed row.
    pub(super) fn next(
        &mut self,
        scope: &Scope,
        env: &dyn Environment,
    ) -> Result<Option<Arc<Block>>> {
        loop {
            if let Some(block) = self.blocks.next(scope, env)? {
                return Ok(Some(block));
            }
            if let Some(block) = self.excerpts.next(scope, env)? {
                return Ok(Some(block));
            }
            let next = if self.is_reversed { self.heights.back() } else { self.heights.front() };
            let Some(&heights) = next else { return Ok(None) };
            let SearchBatch { heights: (from, to), locations } =
                search_all(&self.conditions, heights, self.is_reversed, scope, env)?;
            if self.is_reversed {
                self.heights.pop_back();
                self.heights.extend((heights.0 < from).then(|| (heights.0, from - 1)));
            } else if let Some(first) = self.heights.front_mut().filter(|_| to < heights.1) {
                first.0 = to + 1;
            } else {
                self.heights.pop_front();
            }
            match locations {
                Some(locations) => self.excerpts = Excerpts::new(&locations, self.is_reversed),
                None => self.blocks.heights.push_back((from, to)),
            }
        }
    }

    /// Puts the items of one block, which are in the order of the log, into that of the scan.
    pub(super) fn in_order<T>(&self, mut items: Vec<T>) -> Vec<T> {
        if self.is_reversed {
            items.reverse();
        }
        items
    }
}

/// Reads ranges of blocks, several with each request.
pub(crate) struct BlockScan {
    /// The heights that have not been requested, in ascending order.
    heights: VecDeque<(u64, u64)>,
    is_reversed: bool,
    /// The blocks that have been received but not returned, in ascending order.
    ahead: VecDeque<Arc<Block>>,
    size: BatchSize,
}

impl BlockScan {
    pub(crate) fn new(heights: VecDeque<(u64, u64)>, is_reversed: bool) -> Self {
        Self { heights, is_reversed, ahead: VecDeque::new(), size: BatchSize::of_blocks() }
    }

    pub(crate) fn next(
        &mut self,
        scope: &Scope,
        env: &dyn Environment,
    ) -> Result<Option<Arc<Block>>> {
        scope.snapshot.check().sql()?;
        let read = |from, to| read_blocks(scope, env, move |log| log.blocks(from, to));
        if self.is_reversed {
            if self.ahead.is_empty()
                && let Some((from, to)) = self.heights.pop_back()
            {
                let first =
                    from.max(to.saturating_sub(self.size.next().min(BLOCKS_BACK_MAX) as u64 - 1));
                while first + self.ahead.len() as u64 <= to {
                    self.ahead.extend(read(first + self.ahead.len() as u64, to)?);
                }
                self.heights.extend((first > from).then(|| (from, first - 1)));
            }
            return Ok(self.ahead.pop_back());
        }
        if self.ahead.is_empty()
            && let Some((from, to)) = self.heights.pop_front()
        {
            self.ahead = read(from, to.min(from + self.size.next() as u64 - 1))?.into();
            let next = from + self.ahead.len() as u64;
            if next <= to {
                self.heights.push_front((next, to));
            }
        }
        Ok(self.ahead.pop_front())
    }
}
