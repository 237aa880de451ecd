//! Scans of the ledger's built-in row tables from a snapshot.

use super::keys::{self, Range};
use super::relation::primary_key_constraint;
use super::rows::{self, Cell, Column, Dependency, RowTable, TokenCache, token_of};
use super::scan::{BatchReader, ScanExec, ScanPartition, Scope, batch, impl_sync_scan};
use super::schema;
use super::values::LedgerColumnBuilder;
use crate::error::{SqlError, code};
use crate::temporal::{Cancellation, chunk_rows, rows_at};
use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::stats::Precision;
use datafusion::common::{Constraints, Result, ScalarValue};
use datafusion::error::DataFusionError;
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown, TableType};
use datafusion::physical_plan::ExecutionPlan;
use kanjo_mvcc::{Content, Version};
use kanjo_types::invariant::narrow;
use kanjo_types::record::{PARTITIONS, Record, RowKey, Table};
use kanjo_types::stored::{Block, Row as Stored};
use kanjo_types::{Hash, TokenId, WalletId};
use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::ops::Bound;
use std::sync::{Arc, Weak};

/// Number of rows per batch, all read under one lock.
const BATCH_ROWS: usize = 4_096;
/// The minimum chunk size for a temporal scan with a small limit.
const AS_OF_CHUNK_ROWS_MIN: usize = 256;
/// Tables with up to this many rows are scanned as a single partition.
const PARALLEL_SCAN_ROWS_MIN: usize = 20_000;

/// The table provider for a built-in row table.
pub(crate) struct RowProvider {
    table: Arc<RowTable>,
    schema: SchemaRef,
    constraints: Constraints,
    /// If set, rows are read as of this height.
    as_of: Option<u64>,
}

impl RowProvider {
    /// Returns the table as of a height.
    pub(crate) fn at(&self, height: u64) -> Self {
        let (table, schema) = (Arc::clone(&self.table), Arc::clone(&self.schema));
        Self { table, schema, constraints: self.constraints.clone(), as_of: Some(height) }
    }

    pub(crate) fn new(table: Arc<RowTable>) -> Self {
        let columns =
            table.columns.iter().map(|column| (column.name, column.kind, column.nullable));
        let schema = schema(columns);
        let place = |part: &keys::KeyPart| schema.index_of(part.column).ok();
        let constraints = table.key.iter().map(place).collect::<Option<Vec<usize>>>();
        let constraints = constraints.map(primary_key_constraint).unwrap_or_default();
        Self { table, schema, constraints, as_of: None }
    }
}

impl RowProvider {
    /// Returns the names of the key columns.
    pub(crate) fn key_columns(&self) -> Vec<String> {
        self.table.key.iter().map(|part| part.column.to_owned()).collect()
    }

    /// Reads one row by key. Returns `None` if the MVCC store alone cannot answer the lookup.
    pub(crate) fn by_key(
        &self,
        scope: &Arc<Scope>,
        key: &BTreeMap<&str, &ScalarValue>,
        columns: &[usize],
        schema: &SchemaRef,
    ) -> std::result::Result<Option<RecordBatch>, SqlError> {
        let filters: Vec<Expr> = key
            .iter()
            .map(|(name, value)| {
                let column = Expr::Column(datafusion::common::Column::from_name(*name));
                column.eq(Expr::Literal((*value).clone(), None))
            })
            .collect();
        let filters: Vec<&Expr> = filters.iter().collect();
        let keys = keys::ranges(&filters, self.table.key);
        let part = RowPart {
            table: Arc::clone(&self.table),
            schema: Arc::clone(schema),
            columns: columns.to_vec(),
            scope: Arc::clone(scope),
            ranges: keys.ranges,
            batch_rows: BATCH_ROWS,
            as_of: self.as_of,
        };
        if keys.exact.iter().any(|exact| !exact) || part.is_blocking() {
            return Ok(None);
        }
        record_state_reads(scope, self.table.table, &part.ranges)?;
        let found = part.open().next()?;
        Ok(Some(found.unwrap_or_else(|| RecordBatch::new_empty(Arc::clone(schema)))))
    }
}

impl fmt::Debug for RowProvider {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "RowProvider({})", self.table.name)
    }
}

/// Returns the statement's scope from the DataFusion session.
pub(crate) fn scope(state: &dyn Session) -> Result<Arc<Scope>> {
    let scope = state.config().get_extension::<Scope>();
    scope.ok_or_else(|| DataFusionError::Internal("table scan outside a statement".to_owned()))
}

/// Returns the projected schema and its column indexes.
pub(crate) fn projected(
    schema: &SchemaRef,
    projection: Option<&Vec<usize>>,
) -> Result<(SchemaRef, Vec<usize>)> {
    let columns: Vec<usize> =
        projection.map_or_else(|| (0..schema.fields().len()).collect(), Clone::clone);
    Ok((Arc::new(schema.project(&columns)?), columns))
}

impl TableProvider for RowProvider {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }

    fn constraints(&self) -> Option<&Constraints> {
        Some(&self.constraints)
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    fn supports_filters_pushdown(
        &self,
        filters: &[&Expr],
    ) -> Result<Vec<TableProviderFilterPushDown>> {
        let exact = keys::ranges(filters, self.table.key).exact.into_iter();
        Ok(exact
            .map(|exact| match exact {
                true => TableProviderFilterPushDown::Exact,
                false => TableProviderFilterPushDown::Unsupported,
            })
            .collect())
    }

    impl_sync_scan!();
}

impl RowProvider {
    fn plan_scan(
        &self,
        state: &dyn Session,
        projection: Option<&Vec<usize>>,
        filters: &[Expr],
        limit: Option<usize>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let scope = scope(state)?;
        let (schema, columns) = projected(&self.schema, projection)?;
        let filters: Vec<&Expr> = filters.iter().collect();
        let keys = keys::ranges(&filters, self.table.key);
        if keys.exact.iter().any(|exact| !exact) {
            // These filters were reported as exact, so DataFusion would not apply them again.
            return Err(DataFusionError::Internal(
                "a pushed-down filter cannot be applied exactly".to_owned(),
            ));
        }
        scope.record_ranges(self.table.table, &keys.ranges);
        if columns.iter().filter_map(|at| self.table.columns.get(*at)).any(needs_token) {
            scope.record_ranges(Table::Tokens, &[(RowKey::MIN, RowKey::MAX)]);
        }
        if self.as_of.is_none() {
            record_state_reads(&scope, self.table.table, &keys.ranges)?;
        }
        let count = scope.snapshot.rows(self.table.table);
        let whole = keys.ranges == [(RowKey::MIN, RowKey::MAX)];
        let threads = state.config().target_partitions();
        // Temporal scans are not partitioned, because each partition would read the same blocks
        // again.
        let partitions = match whole
            && self.as_of.is_none()
            && count > PARALLEL_SCAN_ROWS_MIN
            && limit.is_none()
            && threads > 1
        {
            true => split(threads),
            false => vec![keys.ranges],
        };
        let parts = partitions.into_iter().map(|ranges| {
            Arc::new(RowPart {
                table: Arc::clone(&self.table),
                schema: Arc::clone(&schema),
                columns: columns.clone(),
                scope: Arc::clone(&scope),
                ranges,
                batch_rows: limit.map_or(BATCH_ROWS, |limit| limit.clamp(1, BATCH_ROWS)),
                as_of: self.as_of,
            }) as Arc<dyn ScanPartition>
        });
        let rows = Precision::Inexact(if whole { count } else { 1 });
        let parts = parts.collect();
        Ok(Arc::new(ScanExec::new(self.table.name, schema, parts, limit, rows)))
    }
}

fn needs_token(column: &Column) -> bool {
    column.needs == Dependency::Token
}

/// Adds wallet states that are read by wallet and token to the read set, so that the commit can
/// check that they are unchanged.
fn record_state_reads(scope: &Scope, table: Table, ranges: &[Range]) -> Result<(), SqlError> {
    let Some(reads) = scope.reads.as_ref().filter(|_| table == Table::WalletStates) else {
        return Ok(());
    };
    for (low, high) in ranges {
        let (from, to) = (low.0.0.first_chunk::<20>(), high.0.0.first_chunk::<20>());
        if let Some((wallet, token)) =
            from.filter(|_| from == to).and_then(|key| key.split_first_chunk::<16>())
        {
            let wallet = WalletId(*wallet);
            let token = token.first_chunk::<4>().copied().unwrap_or_default();
            let token = TokenId(u32::from_be_bytes(token));
            let state = scope.snapshot.get(table, &RowKey::wallet_state(wallet, token))?;
            let hash = state.map_or(Hash::ZERO, |state| state.hash);
            reads.lock().state(wallet, token, hash);
        }
    }
    Ok(())
}

/// Splits the whole key space into roughly the given number of ranges.
fn split(partitions: usize) -> Vec<Vec<Range>> {
    let width = PARTITIONS.div_ceil(partitions).max(1);
    let ends = (0..PARTITIONS).step_by(width).map(|first| {
        let last = (first + width).min(PARTITIONS) - 1;
        let low: u8 = narrow(first << 2, "a partition number has six bits");
        let high: u8 = narrow((last << 2) | 3, "a partition number has six bits");
        let (mut from, mut to) = ([0; 32], [0xff; 32]);
        if let (Some(from), Some(to)) = (from.first_mut(), to.first_mut()) {
            (*from, *to) = (low, high);
        }
        vec![(RowKey(Hash(from)), RowKey(Hash(to)))]
    });
    ends.collect()
}

struct RowPart {
    table: Arc<RowTable>,
    schema: SchemaRef,
    columns: Vec<usize>,
    scope: Arc<Scope>,
    ranges: Vec<Range>,
    batch_rows: usize,
    as_of: Option<u64>,
}

impl fmt::Debug for RowPart {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "RowPart({}, {} ranges)", self.table.name, self.ranges.len())
    }
}

impl RowPart {
    fn needs(&self, needs: Dependency) -> bool {
        let columns = self.columns.iter().filter_map(|at| self.table.columns.get(*at));
        columns.into_iter().any(|column| column.needs == needs)
    }
}

impl ScanPartition for RowPart {
    fn open(&self) -> Box<dyn BatchReader> {
        let mut ranges = self.ranges.clone();
        ranges.reverse();
        Box::new(RowReader {
            table: Arc::clone(&self.table),
            schema: Arc::clone(&self.schema),
            columns: self.columns.clone(),
            scope: Arc::clone(&self.scope),
            ranges,
            from: None,
            batch_rows: self.batch_rows,
            needs_log: self.needs(Dependency::Log),
            needs_token: self.needs(Dependency::Token),
            tokens: TokenCache::new(),
            block: None,
            as_of: self.as_of,
            historical: VecDeque::new(),
            cancellation: Cancellation::default(),
        })
    }

    fn is_blocking(&self) -> bool {
        self.as_of.is_some() || self.needs(Dependency::Log)
    }
}

struct RowReader {
    table: Arc<RowTable>,
    schema: SchemaRef,
    columns: Vec<usize>,
    scope: Arc<Scope>,
    /// The remaining ranges, in reverse order.
    ranges: Vec<Range>,
    /// The position at which to resume in the current range.
    from: Option<Bound<RowKey>>,
    batch_rows: usize,
    needs_log: bool,
    needs_token: bool,
    tokens: TokenCache,
    /// The last block read, which is often reused for the next row.
    block: Option<Arc<Block>>,
    as_of: Option<u64>,
    /// Historical rows that are resolved but not yet returned.
    historical: VecDeque<(RowKey, Version)>,
    cancellation: Cancellation,
}

impl RowReader {
    /// Returns the next rows, or an empty list at the end.
    fn rows(&mut self) -> Result<Vec<(RowKey, Version)>, SqlError> {
        let Some(height) = self.as_of else { return self.current_rows(self.batch_rows) };
        let table = self.table.table;
        let chunk = match self.batch_rows < BATCH_ROWS {
            // The limit is small, but some rows may not have existed at that height.
            true => AS_OF_CHUNK_ROWS_MIN.max(self.batch_rows),
            false => chunk_rows(table),
        };
        while self.historical.is_empty() && !self.ranges.is_empty() {
            let rows = self.current_rows(chunk)?;
            self.historical =
                rows_at(&self.scope.past, table, height, rows, &self.cancellation)?.into();
        }
        let count = self.batch_rows.min(self.historical.len());
        Ok(self.historical.drain(..count).collect())
    }

    /// Returns the next rows from the snapshot.
    fn current_rows(&mut self, rows_max: usize) -> Result<Vec<(RowKey, Version)>, SqlError> {
        let mut found = Vec::new();
        while found.len() < rows_max
            && let Some((low, high)) = self.ranges.last().copied()
        {
            let from = self.from.take().unwrap_or(Bound::Included(low));
            let limit = rows_max - found.len();
            let (rows, next) = self.scope.snapshot.scan(self.table.table, from, high, limit)?;
            found.extend(rows);
            match next {
                Some(next) => self.from = Some(next),
                None => {
                    self.ranges.pop();
                }
            }
        }
        Ok(found)
    }

    /// Reads the full row from the block log.
    fn stored(&mut self, key: &RowKey, version: &Version) -> Result<Stored, SqlError> {
        let at = version.at();
        let block = match self.block.take() {
            Some(block) if block.header.height == at.height => block,
            _ => self.scope.past.block(at.height)?,
        };
        let rows = match at.height {
            0 => Some(block.genesis_rows.as_slice()),
            _ => block.entries.get(at.position as usize).map(|entry| entry.rows.as_slice()),
        };
        let is_it = |row: &&Stored| rows::is_version(row, self.table.table, key, version.hash);
        let found = rows.and_then(|rows| rows.iter().find(is_it)).cloned();
        self.block = Some(block);
        found.ok_or_else(|| {
            let message = format!("block {} is missing a row that it should contain", at.height);
            SqlError::new(code::IO, message)
        })
    }
}

/// Caches the symbol and decimal places of the token in a row's key. They never change.
pub(crate) fn cache_token(
    scope: &Scope,
    key: &RowKey,
    tokens: &mut TokenCache,
) -> std::result::Result<(), SqlError> {
    let id = token_of(key);
    if tokens.contains_key(&id) {
        return Ok(());
    }
    let found = scope.snapshot.get(Table::Tokens, &RowKey::token(id))?;
    if let Some(Version { content: Content::Record(record), .. }) = found
        && let Record::Token(token) = record.as_ref()
    {
        tokens.insert(id, (token.symbol.clone(), token.decimals));
    }
    Ok(())
}

impl BatchReader for RowReader {
    fn next(&mut self) -> Result<Option<RecordBatch>, SqlError> {
        let rows = self.rows()?;
        if rows.is_empty() {
            return Ok(None);
        }
        let table = Arc::clone(&self.table);
        let columns: Vec<&Column> =
            self.columns.iter().filter_map(|at| table.columns.get(*at)).collect();
        let mut builders: Vec<LedgerColumnBuilder> =
            columns.iter().map(|column| LedgerColumnBuilder::new(column.kind)).collect();
        for (key, version) in &rows {
            let stored = if self.needs_log { Some(self.stored(key, version)?) } else { None };
            if self.needs_token {
                cache_token(&self.scope, key, &mut self.tokens)?;
            }
            let cell = Cell { key, version, stored: stored.as_ref(), tokens: &self.tokens };
            for (column, builders) in columns.iter().zip(&mut builders) {
                builders.push((column.get)(&cell)?)?;
            }
        }
        batch(&self.schema, builders, rows.len()).map(Some)
    }

    fn set_consumer(&mut self, consumer: Weak<()>) {
        self.cancellation = Cancellation::new(consumer);
    }
}
