//! Finds the rows of a user table: those of a snapshot, overlaid with a transaction's writes.
//!
//! A search uses the row keys if they can serve it. They order only the first 12 bytes of the key's
//! values, so other searches use a secondary index of the store.
//!
//! # Invariants
//! - A scan yields every row within its ranges exactly once, and may yield others.
//! - What a recording scan has yielded, and the gaps between, are in the read set.

use super::cursor::{BatchSize, KeyBatch, KeyScan};
use super::keys::{Range, merged};
use super::scope::Scope;
use crate::error::{Result, SqlError, SqlResultExt as _};
use crate::query::catalog::Relation;
use crate::session::transaction::{PendingWrite, Purpose, WriteSet};
use kanjo_mvcc::{IndexBatch, IndexDefinition, IndexEntry, Version};
use kanjo_sql_types::Environment;
use kanjo_types::record::{RowKey, Table};
use kanjo_types::relation::{ColumnType, Definition, RelationRecord};
use kanjo_types::row::{Value, key_bounds, ordered_key, relation_bounds, row_key, sort_key};
use kanjo_types::{Hash, RelationId};
use std::collections::VecDeque;
use std::ops::Bound;
use std::sync::Arc;

/// The number of bytes of a key's values that row keys order.
const ORDERED_BYTES: usize = 12;

/// A row that exists for a transaction.
#[derive(Debug, Clone)]
pub(crate) struct LiveRow {
    pub key: RowKey,
    /// The hash of its record before the transaction; zero if it did not exist.
    pub before: Hash,
    pub values: Arc<Vec<Value>>,
}

/// A version of a row, which may be a deletion.
pub(crate) enum Stored {
    Committed(Version),
    Pending(PendingWrite),
}

impl Stored {
    /// Returns the values, if the row exists. `table` is the record that the reader sees.
    pub(crate) fn values(&self, table: &RelationRecord) -> Option<&[Value]> {
        match self {
            Self::Committed(version) => version.row()?.visible(table),
            Self::Pending(pending) => pending.values.as_ref().map(|values| values.as_slice()),
        }
    }

    fn into_live(self, key: RowKey, table: &RelationRecord) -> Option<LiveRow> {
        match self {
            Self::Committed(ref version) => Some(LiveRow {
                key,
                before: version.hash,
                values: Arc::new(self.values(table)?.to_vec()),
            }),
            Self::Pending(PendingWrite { before, values }) => {
                Some(LiveRow { key, before, values: values? })
            }
        }
    }
}

/// The rows whose first searched columns equal `prefix`, and whose next one is within the bounds.
pub(crate) struct ValueRange {
    pub prefix: Vec<Value>,
    pub lower: Bound<Value>,
    pub upper: Bound<Value>,
}

impl ValueRange {
    /// Returns the prefix followed by the value of a bound, if it has one.
    fn with(&self, bound: &Bound<Value>) -> Vec<Value> {
        let (Bound::Included(value) | Bound::Excluded(value)) = bound else {
            return self.prefix.clone();
        };
        self.prefix.iter().chain([value]).cloned().collect()
    }

    /// Returns a range of row keys that contains the rows, if the searched columns lead the key.
    pub(crate) fn row_keys(&self, relation: RelationId, table: &Definition) -> Option<Range> {
        match self.prefix.len() == table.key.len() {
            true => row_key(relation, &self.prefix).map(|key| (key, key)),
            false => key_bounds(relation, &self.with(&self.lower), &self.with(&self.upper))
                .filter(|(from, to)| from <= to),
        }
    }

    fn entries(&self) -> EntryRange {
        let before = |bound| sort_key(&self.with(bound));
        let after = |bound| [before(bound), vec![0xff]].concat();
        let from = if matches!(self.lower, Bound::Excluded(_)) {
            after(&self.lower)
        } else {
            before(&self.lower)
        };
        let to = match (&self.lower, &self.upper) {
            (_, Bound::Included(_)) | (Bound::Unbounded, Bound::Unbounded) => after(&self.upper),
            (_, Bound::Excluded(_)) => before(&self.upper),
            (_, Bound::Unbounded) => before(&Bound::Included(Value::Null)),
        };
        (from, to)
    }
}

/// What a search finds rows by.
#[derive(Clone, Copy)]
pub(crate) enum SearchKey<'a> {
    /// Columns of all rows.
    Columns(&'a [u16]),
    /// The key of a partial index, or of one on expressions.
    Computed(&'a IndexDefinition),
}

/// A search through an index.
pub(crate) struct Search<'a> {
    pub key: SearchKey<'a>,
    /// Disjoint ranges in ascending order.
    pub ranges: Vec<ValueRange>,
    /// Whether the rows must come in the order of the columns, and whether in reverse.
    pub is_ordered: bool,
    pub is_reversed: bool,
}

impl Search<'_> {
    /// Returns whether ranges of row keys answer the search as well as an index would.
    fn fits_row_keys(&self, table: &Definition) -> bool {
        let SearchKey::Columns(columns) = self.key else { return false };
        let width = |at: &u16| match table.column(*at).filter(|column| !column.is_array)?.kind {
            ColumnType::Boolean => Some(1),
            ColumnType::Date => Some(4),
            ColumnType::Timestamp(_) | ColumnType::Timestamptz(_) => Some(8),
            kind => kind.is_integer().then_some(8),
        };
        let is_short = table
            .key
            .iter()
            .map(width)
            .sum::<Option<usize>>()
            .is_some_and(|sum| sum <= ORDERED_BYTES);
        let fits = |range: &ValueRange| {
            let is_short = |bound| {
                ordered_key(&range.with(bound)).is_none_or(|key| key.len() <= ORDERED_BYTES)
            };
            range.prefix.len() == table.key.len()
                || !self.is_ordered && is_short(&range.lower) && is_short(&range.upper)
        };
        table.key.starts_with(columns) && (is_short || self.ranges.iter().all(fits))
    }
}

/// What a scan reads.
#[derive(Clone, Copy)]
pub(crate) struct Source<'a> {
    pub scope: &'a Scope,
    pub writes: &'a WriteSet,
    pub relation: &'a Relation,
    /// How the scan adds to the read set, if it does.
    pub purpose: Option<Purpose>,
}

impl<'a> Source<'a> {
    fn table(self) -> Result<&'a Definition> {
        self.relation
            .record
            .kind
            .rows()
            .ok_or_else(|| SqlError::internal("a scanned relation has no rows"))
    }

    fn number(self) -> RelationId {
        self.relation.record.number
    }
}

/// A scan in progress.
pub(crate) enum RowScan {
    Keys(KeyScan),
    Index(IndexScan),
}

pub(crate) struct IndexScan {
    definition: IndexDefinition,
    is_reversed: bool,
    /// The remaining ranges in the order of the scan.
    ranges: VecDeque<EntryRange>,
    /// The unread part of the first range, and its pending rows in the order of the scan.
    current: Option<(EntryRange, VecDeque<Entry>)>,
    size: BatchSize,
}

/// The first index entry of a range, and the first after it.
type EntryRange = (Vec<u8>, Vec<u8>);
type Entry = (IndexEntry, RowKey, Stored);

impl RowScan {
    /// Starts a search, or a scan of all rows.
    pub(crate) fn new(
        source: Source<'_>,
        search: Option<Search<'_>>,
        env: &dyn Environment,
    ) -> Result<Self> {
        let (table, number) = (source.table()?, source.number());
        let by_keys = |ranges, is_reversed| {
            Self::Keys(KeyScan::new(Table::Rows, ranges, is_reversed, env).without_deleted())
        };
        let Some(search) = search else { return Ok(by_keys(vec![relation_bounds(number)], false)) };
        if search.fits_row_keys(table) {
            let ranges = search.ranges.iter().filter_map(|range| range.row_keys(number, table));
            let ranges = if search.is_ordered { ranges.collect() } else { merged(ranges) };
            return Ok(by_keys(ranges, search.is_reversed));
        }
        let definition = match search.key {
            SearchKey::Columns(columns) => IndexDefinition::covering(table, columns),
            SearchKey::Computed(definition) => definition.clone(),
        };
        let mut ranges: VecDeque<_> =
            search.ranges.iter().map(ValueRange::entries).filter(|(from, to)| from < to).collect();
        if definition.columns().is_none() {
            // The ledger accepts a row on which the program of an index fails, unless the index is
            // unique. The statement evaluates its own condition for each of those.
            ranges.push_back(entries_with(&IndexDefinition::UNKNOWN_KEY));
        }
        if search.is_reversed {
            ranges.make_contiguous().reverse();
        }
        Ok(Self::through(definition, ranges, search.is_reversed))
    }

    fn through(
        definition: IndexDefinition,
        ranges: VecDeque<EntryRange>,
        is_reversed: bool,
    ) -> Self {
        let size = BatchSize::default();
        Self::Index(IndexScan { definition, is_reversed, ranges, current: None, size })
    }

    /// Returns the next rows, of which there may be none, or `None` at the end.
    pub(crate) fn next_batch(
        &mut self,
        source: Source<'_>,
    ) -> Result<Option<Vec<(RowKey, Stored)>>> {
        match self {
            Self::Keys(scan) => Ok(scan
                .next_batch(&source.scope.snapshot)?
                .map(|batch| overlaid(batch, scan.is_reversed(), source))),
            Self::Index(scan) => scan.next_batch(source),
        }
    }
}

/// Returns the entries of the rows that have exactly this sort key.
fn entries_with(sort_key: &[u8]) -> EntryRange {
    ([sort_key, &[0]].concat(), [sort_key, &[1]].concat())
}

/// Applies the pending writes to a batch.
fn overlaid(
    KeyBatch { rows, keys, covered }: KeyBatch,
    is_reversed: bool,
    source: Source<'_>,
) -> Vec<(RowKey, Stored)> {
    if let Some(purpose) = source.purpose {
        source.scope.record(purpose, source.number(), 1, |reads| {
            reads.range(source.number(), covered.0, covered.1)
        });
    }
    let pending =
        source.writes.rows.range(keys).map(|(key, row)| (*key, Stored::Pending(row.clone())));
    let mut all: Vec<_> = pending.collect();
    let has_pending = !all.is_empty();
    all.extend(rows.into_iter().map(|(key, version)| (key, Stored::Committed(version))));
    if has_pending {
        // The sort is stable, so the pending version of a row comes first and is kept.
        all.sort_by(|a, b| if is_reversed { b.0.cmp(&a.0) } else { a.0.cmp(&b.0) });
        all.dedup_by_key(|(key, _)| *key);
    }
    all
}

impl IndexScan {
    fn compare(&self, a: &[u8], b: &[u8]) -> std::cmp::Ordering {
        if self.is_reversed { b.cmp(a) } else { a.cmp(b) }
    }

    /// Returns the pending rows within a range, in the order of the scan.
    fn pending(&self, source: Source<'_>, from: &[u8], to: &[u8]) -> VecDeque<Entry> {
        let keys = source.writes.rows_by(source.number(), &self.definition, from, to);
        let entry = |key| {
            let row = source.writes.rows.get(&key)?;
            let entry = self.definition.entry(key, row.values.as_ref()?)?;
            (from <= &*entry && &*entry < to).then(|| (entry, key, Stored::Pending(row.clone())))
        };
        let mut entries: Vec<Entry> = keys.into_iter().filter_map(entry).collect();
        entries.sort_unstable_by(|a, b| self.compare(&a.0, &b.0));
        entries.into()
    }

    fn next_batch(&mut self, source: Source<'_>) -> Result<Option<Vec<(RowKey, Stored)>>> {
        let Some((first, last)) = self.ranges.front().cloned() else { return Ok(None) };
        let current = self.current.take();
        let ((mut from, mut to), mut pending) = current.unwrap_or_else(|| {
            ((first.clone(), last.clone()), self.pending(source, &first, &last))
        });
        let limit = self.size.next();
        // A table that the transaction has created has no committed rows.
        let (snapshot, number) = (&source.scope.snapshot, source.number());
        let found = match source.relation.hash.is_zero() {
            true => Some(IndexBatch::default()),
            false => snapshot
                .scan_index(number, &self.definition, (&from, &to), self.is_reversed, limit)
                .sql()?,
        };
        let Some(IndexBatch { rows: found, reached }) = found else {
            (self.current, self.size) = (Some(((from, to), pending)), BatchSize::default());
            return Ok(Some(Vec::new()));
        };
        let is_current = |(entry, key, version): (IndexEntry, RowKey, Version)| {
            let row = Stored::Committed(version);
            let own = self.definition.entry(key, row.values(&source.relation.record)?)?;
            (own == entry && !source.writes.rows.contains_key(&key)).then_some((entry, key, row))
        };
        let mut rows: Vec<Entry> = found.into_iter().filter_map(is_current).collect();
        if let Some(purpose) = source.purpose {
            let (from, to): (&[u8], &[u8]) = match &reached {
                Some(reached) if self.is_reversed => (values_of(reached), &last),
                Some(reached) => (&first, values_of(reached)),
                None => (&first, &last),
            };
            source.scope.record(purpose, number, 1 + rows.len(), |reads| {
                // The ledger can check ranges only of columns.
                let Some(columns @ [_, ..]) = self.definition.columns() else {
                    return reads.all(number);
                };
                reads.values(number, columns, from, to);
                rows.iter().for_each(|(_, key, _)| reads.range(number, *key, *key));
            });
        }
        let count = pending.partition_point(|(entry, ..)| {
            reached.as_ref().is_none_or(|reached| self.compare(entry, reached).is_le())
        });
        if count > 0 {
            rows.extend(pending.drain(..count));
            rows.sort_by(|a, b| self.compare(&a.0, &b.0));
        }
        match reached {
            Some(reached) if self.is_reversed => to = reached.into(),
            Some(reached) => from = [&reached[..], &[0]].concat(),
            None => from.clone_from(&to),
        }
        match from < to {
            true => self.current = Some(((from, to), pending)),
            false => drop(self.ranges.pop_front()),
        }
        Ok(Some(rows.into_iter().map(|(_, key, row)| (key, row)).collect()))
    }
}

/// Returns the sort key with which an index entry begins.
fn values_of(entry: &[u8]) -> &[u8] {
    entry.get(..entry.len().saturating_sub(1 + size_of::<RowKey>())).unwrap_or_default()
}

/// Reads a row by its key, without adding to the read set.
pub(crate) fn read_row(
    scope: &Scope,
    writes: &WriteSet,
    relation: RelationId,
    key: RowKey,
) -> Result<Option<LiveRow>> {
    let writes = writes.holding(relation);
    let Some(relation) = writes.relations.get(&relation).or_else(|| scope.catalog.get(relation))
    else {
        return Ok(None);
    };
    let row = match writes.rows.get(&key) {
        Some(pending) => Some(Stored::Pending(pending.clone())),
        None => scope.snapshot.get(Table::Rows, &key).sql()?.map(Stored::Committed),
    };
    Ok(row.and_then(|row| row.into_live(key, &relation.record)))
}

/// Returns up to `limit` rows that have the `wanted` values in `columns`, without adding to the
/// read set. NULL matches NULL.
pub(crate) fn find_rows(
    scope: &Scope,
    writes: &WriteSet,
    relation: &Relation,
    columns: &[u16],
    wanted: &[Value],
    limit: usize,
    env: &dyn Environment,
) -> Result<Vec<LiveRow>> {
    let writes = writes.holding(relation.record.number);
    let source = Source { scope, writes, relation, purpose: None };
    let ranges = vec![ValueRange {
        prefix: wanted.to_vec(),
        lower: Bound::Unbounded,
        upper: Bound::Unbounded,
    }];
    let key = SearchKey::Columns(columns);
    let search = Search { key, ranges, is_ordered: false, is_reversed: false };
    let (table, wanted) = (source.table()?, sort_key(wanted));
    let matches = |row: &[Value]| sort_key(table.values(row, columns)) == wanted;
    first_rows(RowScan::new(source, Some(search), env)?, source, matches, limit, env)
}

/// Returns up to `limit` rows that have the `wanted` sort key in an index, without adding to the
/// read set.
pub(crate) fn find_rows_in(
    scope: &Scope,
    writes: &WriteSet,
    relation: &Relation,
    index: IndexDefinition,
    wanted: &[u8],
    limit: usize,
    env: &dyn Environment,
) -> Result<Vec<LiveRow>> {
    let writes = writes.holding(relation.record.number);
    let source = Source { scope, writes, relation, purpose: None };
    let scan = RowScan::through(index, [entries_with(wanted)].into(), false);
    first_rows(scan, source, |_| true, limit, env)
}

fn first_rows(
    mut scan: RowScan,
    source: Source<'_>,
    matches: impl Fn(&[Value]) -> bool,
    limit: usize,
    env: &dyn Environment,
) -> Result<Vec<LiveRow>> {
    let (record, mut found) = (&source.relation.record, Vec::new());
    while found.len() < limit
        && let Some(batch) = scan.next_batch(source)?
    {
        env.check_interrupt()?;
        let rows = batch.into_iter().filter(|(_, row)| row.values(record).is_some_and(&matches));
        let rows = rows.take(limit - found.len());
        found.extend(rows.filter_map(|(key, row)| row.into_live(key, record)));
    }
    Ok(found)
}

/// Visits all rows of a table, without adding to the read set.
pub(crate) fn all_rows(
    scope: &Scope,
    writes: &WriteSet,
    relation: &Relation,
    env: &dyn Environment,
    mut visit: impl FnMut(LiveRow) -> Result<()>,
) -> Result<()> {
    let writes = writes.holding(relation.record.number);
    let source = Source { scope, writes, relation, purpose: None };
    let mut scan = RowScan::new(source, None, env)?;
    while let Some(batch) = scan.next_batch(source)? {
        for row in batch.into_iter().filter_map(|(key, row)| row.into_live(key, &relation.record)) {
            env.check_interrupt()?;
            visit(row)?;
        }
        env.check_interrupt()?;
    }
    Ok(())
}
