//! Scans of the tables that are derived from the block log.

use super::logs::{Granularity, LogCell, LogColumn, LogTable, movement};
use super::read_rows::{projected, scope};
use super::scan::{BatchReader, ScanExec, ScanPartition, Scope, batch, impl_sync_scan};
use super::schema;
use super::values::LedgerColumnBuilder;
use crate::error::{SqlError, code};
use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::stats::Precision;
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::{
    BinaryExpr, Expr, Operator, TableProviderFilterPushDown, TableType,
};
use datafusion::physical_plan::ExecutionPlan;
use kanjo_types::TransactionId;
use kanjo_types::stored::{Block, Entry, decode_signed};
use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

/// A batch ends after the block in which it reaches this many rows.
const BATCH_ROWS: usize = 1_024;

/// The table provider for a log table.
pub(crate) struct LogProvider {
    table: Arc<LogTable>,
    schema: SchemaRef,
    /// If set, blocks above this height are invisible.
    as_of: Option<u64>,
}

impl LogProvider {
    /// Returns the table as of a height.
    pub(crate) fn at(&self, height: u64) -> Self {
        let (table, schema) = (Arc::clone(&self.table), Arc::clone(&self.schema));
        Self { table, schema, as_of: Some(height) }
    }

    pub(crate) fn new(table: Arc<LogTable>) -> Self {
        let columns =
            table.columns.iter().map(|column| (column.name, column.kind, column.nullable));
        let schema = schema(columns);
        Self { table, schema, as_of: None }
    }
}

impl fmt::Debug for LogProvider {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "LogProvider({})", self.table.name)
    }
}

/// The part of the log that a statement's filters select.
#[derive(Debug, Clone)]
struct LogFilter {
    /// The first and last height, inclusive.
    from: u64,
    to: u64,
    /// If set, only these transactions are read.
    ids: Option<BTreeSet<TransactionId>>,
}

/// Splits a comparison into column, operator and literal, with the column on the left.
fn comparison(filter: &Expr) -> Option<(&str, Operator, &ScalarValue)> {
    let Expr::BinaryExpr(BinaryExpr { left, op, right }) = filter else { return None };
    match (left.as_ref(), right.as_ref()) {
        (Expr::Column(column), Expr::Literal(value, _)) => Some((&column.name, *op, value)),
        (Expr::Literal(value, _), Expr::Column(column)) => Some((&column.name, op.swap()?, value)),
        _ => None,
    }
}

/// Returns the transaction ids that `filter` selects, if it involves only the column `id`.
fn ids(filter: &Expr, id: &str) -> Option<BTreeSet<TransactionId>> {
    let parse = |value: &ScalarValue| -> Option<Option<TransactionId>> {
        let text = value.try_as_str()??;
        Some(text.parse::<TransactionId>().ok().filter(|id| id.to_string() == text))
    };
    match filter {
        Expr::InList(list) if !list.negated => {
            let Expr::Column(column) = list.expr.as_ref() else { return None };
            if column.name != id {
                return None;
            }
            let mut all = BTreeSet::new();
            for item in &list.list {
                let Expr::Literal(value, _) = item else { return None };
                all.extend(parse(value)?);
            }
            Some(all)
        }
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::Or, right }) => {
            let mut all = ids(left, id)?;
            all.extend(ids(right, id)?);
            Some(all)
        }
        _ => match comparison(filter)? {
            (name, Operator::Eq, value) if name == id => Some(parse(value)?.into_iter().collect()),
            _ => None,
        },
    }
}

impl LogFilter {
    fn all(newest: u64) -> Self {
        Self { from: 0, to: newest, ids: None }
    }

    /// Narrows the selection by a filter. Returns whether that applies the filter exactly.
    fn restrict(&mut self, filter: &Expr, id: Option<&str>) -> bool {
        if let Some(found) = id.and_then(|id| ids(filter, id)) {
            self.ids = Some(match self.ids.take() {
                Some(before) => before.intersection(&found).copied().collect(),
                None => found,
            });
            return true;
        }
        let Some(("height", operator, ScalarValue::Int64(Some(number)))) = comparison(filter)
        else {
            return false;
        };
        let number = i128::from(*number);
        let (low, high) = match operator {
            Operator::Eq => (number, number),
            Operator::Gt => (number + 1, i128::MAX),
            Operator::GtEq => (number, i128::MAX),
            Operator::Lt => (0, number - 1),
            Operator::LtEq => (0, number),
            _ => return false,
        };
        self.from = self.from.max(u64::try_from(low.max(0)).unwrap_or(u64::MAX));
        match u64::try_from(high) {
            Ok(high) => self.to = self.to.min(high),
            Err(_) if high < 0 => (self.from, self.to) = (1, 0),
            Err(_) => {}
        }
        true
    }
}

/// Returns whether a filter bounds the height.
pub(crate) fn is_height_filter(filter: &Expr) -> bool {
    LogFilter::all(u64::MAX).restrict(filter, None)
}

/// Returns the first and last height that the filters select, capped at `newest`.
pub(crate) fn heights(filters: &[Expr], newest: u64) -> (u64, u64) {
    let mut log_filter = LogFilter::all(newest);
    for filter in filters {
        log_filter.restrict(filter, None);
    }
    (log_filter.from, log_filter.to)
}

impl TableProvider for LogProvider {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    fn supports_filters_pushdown(
        &self,
        filters: &[&Expr],
    ) -> Result<Vec<TableProviderFilterPushDown>> {
        let mut log_filter = LogFilter::all(u64::MAX);
        let pushdown =
            filters.iter().map(|filter| match log_filter.restrict(filter, self.table.id) {
                true => TableProviderFilterPushDown::Exact,
                false => TableProviderFilterPushDown::Unsupported,
            });
        Ok(pushdown.collect())
    }

    impl_sync_scan!();
}

impl LogProvider {
    fn plan_scan(
        &self,
        state: &dyn Session,
        projection: Option<&Vec<usize>>,
        filters: &[Expr],
        limit: Option<usize>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let scope = scope(state)?;
        let (schema, columns) = projected(&self.schema, projection)?;
        let mut log_filter = LogFilter::all(self.as_of.unwrap_or_else(|| scope.snapshot.height()));
        for filter in filters {
            log_filter.restrict(filter, self.table.id);
        }
        let blocks = (log_filter.to + 1).saturating_sub(log_filter.from);
        let rows = log_filter.ids.as_ref().map_or(blocks, |ids| ids.len() as u64);
        let part = LogPart {
            table: Arc::clone(&self.table),
            schema: Arc::clone(&schema),
            columns,
            scope,
            log_filter,
        };
        let parts: Vec<Arc<dyn ScanPartition>> = vec![Arc::new(part)];
        let rows = Precision::Inexact(usize::try_from(rows).unwrap_or(usize::MAX));
        Ok(Arc::new(ScanExec::new(self.table.name, schema, parts, limit, rows)))
    }
}

#[derive(Clone)]
struct LogPart {
    table: Arc<LogTable>,
    schema: SchemaRef,
    columns: Vec<usize>,
    scope: Arc<Scope>,
    log_filter: LogFilter,
}

impl fmt::Debug for LogPart {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "LogPart({}, {:?})", self.table.name, self.log_filter)
    }
}

impl ScanPartition for LogPart {
    fn open(&self) -> Box<dyn BatchReader> {
        let mut ids: Option<Vec<TransactionId>> =
            self.log_filter.ids.as_ref().map(|ids| ids.iter().copied().collect());
        if let Some(ids) = &mut ids {
            ids.reverse();
        }
        let ahead = Vec::new().into_iter();
        Box::new(LogReader { part: self.clone(), next: self.log_filter.from, ahead, ids })
    }

    fn is_blocking(&self) -> bool {
        true
    }
}

struct LogReader {
    part: LogPart,
    /// The next height to read.
    next: u64,
    /// The blocks from `next` on that have already been fetched.
    ahead: std::vec::IntoIter<Arc<Block>>,
    /// The remaining transaction ids, in reverse order.
    ids: Option<Vec<TransactionId>>,
}

/// A builder for a record batch of a log table.
struct LogBatchBuilder<'a> {
    scope: &'a Scope,
    columns: Vec<(&'a LogColumn, LedgerColumnBuilder)>,
    rows: usize,
}

impl LogBatchBuilder<'_> {
    fn push(&mut self, cell: &LogCell<'_>) -> Result<(), SqlError> {
        self.rows += 1;
        for (column, values) in &mut self.columns {
            values.push((column.get)(cell)?)?;
        }
        Ok(())
    }

    fn push_block(&mut self, granularity: Granularity, block: &Block) -> Result<(), SqlError> {
        let scope = self.scope;
        match granularity {
            Granularity::Block => {
                self.push(&LogCell { scope, block, entry: None, signed: None, part: 0 })
            }
            Granularity::Vote => (0..block.certificate.votes.len()).try_for_each(|part| {
                self.push(&LogCell { scope, block, entry: None, signed: None, part })
            }),
            Granularity::Transaction | Granularity::Movement => block
                .entries
                .iter()
                .try_for_each(|entry| self.push_entry(granularity, block, entry)),
        }
    }

    fn push_entry(
        &mut self,
        granularity: Granularity,
        block: &Block,
        entry: &Entry,
    ) -> Result<(), SqlError> {
        let (signed, _) = decode_signed(&entry.raw).map_err(|error| {
            SqlError::new(code::IO, format!("cannot decode a transaction: {error}"))
        })?;
        let (scope, entry, signed) = (self.scope, Some(entry), Some(&signed));
        if granularity == Granularity::Transaction {
            return self.push(&LogCell { scope, block, entry, signed, part: 0 });
        }
        let operations = signed.iter().flat_map(|signed| signed.body.operations.iter().enumerate());
        for (part, operation) in operations {
            if movement(operation).is_some() {
                self.push(&LogCell { scope, block, entry, signed, part })?;
            }
        }
        Ok(())
    }
}

impl LogReader {
    /// Reads one transaction through the index.
    fn read_transaction(
        &self,
        id: TransactionId,
        builder: &mut LogBatchBuilder<'_>,
    ) -> Result<(), SqlError> {
        let LogPart { scope, log_filter, table, .. } = &self.part;
        let Some(at) = scope.log.find(id)? else { return Ok(()) };
        if at.height < log_filter.from || at.height > log_filter.to {
            return Ok(());
        }
        let block = scope.log.block(at.height)?;
        match block.entries.get(at.position as usize) {
            Some(entry) if entry.record.id == id => {
                builder.push_entry(table.granularity, &block, entry)
            }
            _ => Err(SqlError::new(
                code::IO,
                format!("the index has a wrong location for transaction {id}"),
            )),
        }
    }
}

impl BatchReader for LogReader {
    fn next(&mut self) -> Result<Option<RecordBatch>, SqlError> {
        let table = Arc::clone(&self.part.table);
        let columns = self.part.columns.iter().filter_map(|at| table.columns.get(*at));
        let columns =
            columns.map(|column| (column, LedgerColumnBuilder::new(column.kind))).collect();
        let scope = Arc::clone(&self.part.scope);
        let mut builder = LogBatchBuilder { scope: &scope, columns, rows: 0 };
        while builder.rows < BATCH_ROWS {
            self.part.scope.snapshot.check()?;
            if let Some(ids) = &mut self.ids {
                let Some(id) = ids.pop() else { break };
                self.read_transaction(id, &mut builder)?;
                continue;
            }
            if self.next > self.part.log_filter.to {
                break;
            }
            let Some(block) = self.ahead.next() else {
                let blocks = self.part.scope.log.blocks(self.next, self.part.log_filter.to)?;
                self.ahead = blocks.into_iter();
                continue;
            };
            builder.push_block(table.granularity, &block)?;
            self.next += 1;
        }
        let rows = builder.rows;
        if rows == 0 {
            return Ok(None);
        }
        let columns = builder.columns.into_iter().map(|(_, values)| values).collect();
        batch(&self.part.schema, columns, rows).map(Some)
    }
}
