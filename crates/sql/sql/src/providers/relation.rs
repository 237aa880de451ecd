//! Scans of user tables: the rows of a snapshot, overlaid with the transaction's pending writes.

use super::cells::{self, UserColumnBuilder};
use super::keys::Range;
use super::read_rows::{projected, scope};
use super::relation_keys::{is_key_filter, ranges};
use super::scan::{BatchReader, ScanExec, ScanPartition, Scope, impl_sync_scan};
use crate::ddl::Relation;
use crate::error::SqlError;
use datafusion::arrow::array::{RecordBatch, RecordBatchOptions};
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::stats::Precision;
use datafusion::common::{Constraint, Constraints, Result};
use datafusion::error::DataFusionError;
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown, TableType};
use datafusion::physical_plan::ExecutionPlan;
use kanjo_mvcc::{Content, Snapshot};
use kanjo_types::invariant::narrow;
use kanjo_types::record::{Record, RowKey, Table};
use kanjo_types::relation::Definition;
use kanjo_types::row::{Value, relation_bounds};
use kanjo_types::{Hash, RelationId};
use std::fmt;
use std::ops::Bound;
use std::sync::Arc;

/// Number of rows per batch, all read under one lock.
const BATCH_ROWS: usize = 4_096;

/// The table provider for a user table.
pub(crate) struct RelationProvider {
    pub relation: Arc<Relation>,
    schema: SchemaRef,
    constraints: Constraints,
}

/// Declares a primary key, so that functionally dependent columns need not be grouped or
/// aggregated.
pub(super) fn primary_key_constraint(key: Vec<usize>) -> Constraints {
    Constraints::new_unverified(vec![Constraint::PrimaryKey(key)])
}

impl RelationProvider {
    /// Returns `None` for a view.
    pub(crate) fn new(relation: Arc<Relation>) -> Option<Self> {
        let definition = relation.record.table()?;
        let schema = cells::schema(definition);
        let constraints =
            primary_key_constraint(definition.primary.iter().copied().map(usize::from).collect());
        Some(Self { relation, schema, constraints })
    }
}

impl fmt::Debug for RelationProvider {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "RelationProvider({})", self.relation.record.name)
    }
}

pub(crate) fn definition(relation: &Relation) -> Result<&Definition> {
    let definition = relation.record.table();
    definition
        .ok_or_else(|| DataFusionError::Internal("scanned relation is not a table".to_owned()))
}

impl TableProvider for RelationProvider {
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
        let definition = definition(&self.relation)?;
        let of = |filter: &&Expr| match is_key_filter(filter, definition) {
            true => TableProviderFilterPushDown::Inexact,
            false => TableProviderFilterPushDown::Unsupported,
        };
        Ok(filters.iter().map(of).collect())
    }

    impl_sync_scan!();
}

impl RelationProvider {
    fn plan_scan(
        &self,
        state: &dyn Session,
        projection: Option<&Vec<usize>>,
        filters: &[Expr],
        limit: Option<usize>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let part = self.part(state, projection, filters)?;
        part.scope.record_ranges(Table::Rows, &part.ranges);
        if let Some(reads) = &part.scope.reads {
            let (number, mut reads) = (self.relation.record.number, reads.lock());
            part.ranges.iter().for_each(|(from, to)| reads.range(number, *from, *to));
        }
        let (schema, rows) = (Arc::clone(&part.schema), part.rows());
        Ok(Arc::new(ScanExec::new("relation", schema, vec![Arc::new(part)], limit, rows)))
    }

    /// Returns the columns and key ranges that a scan reads.
    pub(crate) fn part(
        &self,
        state: &dyn Session,
        projection: Option<&Vec<usize>>,
        filters: &[Expr],
    ) -> Result<RelationPart> {
        let scope = scope(state)?;
        let ranges = ranges(self.relation.record.number, definition(&self.relation)?, filters);
        let (schema, columns) = projected(&self.schema, projection)?;
        Ok(RelationPart { relation: Arc::clone(&self.relation), schema, columns, scope, ranges })
    }
}

/// The columns and key ranges of a scan of a user table.
#[derive(Clone)]
pub(crate) struct RelationPart {
    pub relation: Arc<Relation>,
    pub schema: SchemaRef,
    pub columns: Vec<usize>,
    pub scope: Arc<Scope>,
    pub ranges: Vec<Range>,
}

impl RelationPart {
    /// Estimates the number of rows.
    pub(crate) fn rows(&self) -> Precision<usize> {
        let keyed = self.ranges.iter().all(|(from, to)| from == to);
        let all = || self.scope.snapshot.rows(Table::Rows);
        Precision::Inexact(if keyed { self.ranges.len() } else { all() })
    }
}

impl fmt::Debug for RelationPart {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "RelationPart({}, {} ranges)", self.relation.record.name, self.ranges.len())
    }
}

impl ScanPartition for RelationPart {
    fn open(&self) -> Box<dyn BatchReader> {
        let rows = RowCursor::new(
            Arc::clone(&self.scope),
            self.relation.record.number,
            self.ranges.clone(),
        );
        Box::new(RelationReader {
            relation: Arc::clone(&self.relation),
            schema: Arc::clone(&self.schema),
            columns: self.columns.clone(),
            rows,
        })
    }

    fn is_blocking(&self) -> bool {
        false
    }
}

/// A cursor over the live rows of a table, in a snapshot plus a transaction's pending writes.
pub(crate) struct RowCursor {
    scope: Arc<Scope>,
    relation: RelationId,
    /// The remaining ranges, in reverse order.
    ranges: Vec<Range>,
    /// The position at which to resume in the current range.
    from: Option<Bound<RowKey>>,
}

/// A live row: its key, the hash of its record before the transaction, and its values.
pub(crate) type LiveRow = (RowKey, Hash, Arc<Vec<Value>>);

impl RowCursor {
    pub(crate) fn new(scope: Arc<Scope>, relation: RelationId, mut ranges: Vec<Range>) -> Self {
        ranges.reverse();
        Self { scope, relation, ranges, from: None }
    }

    /// Creates a cursor over a whole table, and adds the table to the read set.
    pub(crate) fn all(scope: Arc<Scope>, relation: RelationId) -> Self {
        if let Some(reads) = &scope.reads {
            let (from, to) = relation_bounds(relation);
            reads.lock().range(relation, from, to);
        }
        Self::new(scope, relation, vec![relation_bounds(relation)])
    }

    /// Returns the next rows, and whether there may be more.
    pub(crate) fn next(&mut self) -> Result<(Vec<LiveRow>, bool), SqlError> {
        let Some((low, high)) = self.ranges.last().copied() else { return Ok((Vec::new(), false)) };
        let from = self.from.take().unwrap_or(Bound::Included(low));
        let (rows, next) = self.scope.snapshot.scan(Table::Rows, from, high, BATCH_ROWS)?;
        let writes = &self.scope.writes.rows;
        let mut found: Vec<LiveRow> = rows
            .into_iter()
            .filter(|(key, _)| !writes.contains_key(key))
            .filter_map(|(key, version)| Some((key, version.hash, live_values(&version.content)?)))
            .collect();
        match next {
            Some(next) => self.from = Some(next),
            None => {
                // The pending writes of a range follow all its committed rows.
                found.extend(writes.range(low..=high).filter_map(|(key, write)| {
                    let is_it = write.relation == self.relation;
                    let values = write.values.as_ref().filter(|_| is_it)?;
                    Some((*key, write.before, Arc::clone(values)))
                }));
                self.ranges.pop();
            }
        }
        Ok((found, !self.ranges.is_empty()))
    }
}

pub(crate) fn live_values(content: &Content) -> Option<Arc<Vec<Value>>> {
    let Content::Record(record) = content else { return None };
    let Record::Row(row) = record.as_ref() else { return None };
    row.values.as_ref().map(|values| Arc::new(values.clone()))
}

/// The hash of a row's record before the transaction (zero if it did not exist), and its values if
/// it is live.
pub(crate) type RowState = (Hash, Option<Arc<Vec<Value>>>);

/// Reads a row by key, taking pending writes into account.
pub(crate) fn read_row(
    snapshot: &Snapshot,
    writes: &crate::session::transaction::WriteSet,
    key: RowKey,
) -> Result<RowState, SqlError> {
    if let Some(write) = writes.rows.get(&key) {
        return Ok((write.before, write.values.clone()));
    }
    let found = snapshot.get(Table::Rows, &key)?;
    let found = found.and_then(|version| Some((version.hash, live_values(&version.content)?)));
    Ok(found.map_or((Hash::ZERO, None), |(hash, values)| (hash, Some(values))))
}

struct RelationReader {
    relation: Arc<Relation>,
    schema: SchemaRef,
    columns: Vec<usize>,
    rows: RowCursor,
}

impl BatchReader for RelationReader {
    fn next(&mut self) -> Result<Option<RecordBatch>, SqlError> {
        loop {
            let (rows, more) = self.rows.next()?;
            if rows.is_empty() && !more {
                return Ok(None);
            }
            if !rows.is_empty() {
                let definition = definition(&self.relation)?;
                let rows = rows.iter().map(|(_, _, values)| values.as_slice());
                return batch(&self.schema, definition, &self.columns, rows).map(Some);
            }
        }
    }
}

/// Builds a record batch from the given columns of rows.
pub(crate) fn batch<'a>(
    schema: &SchemaRef,
    definition: &Definition,
    columns: &[usize],
    rows: impl Iterator<Item = &'a [Value]>,
) -> Result<RecordBatch, SqlError> {
    let kinds = columns.iter().filter_map(|at| definition.columns.get(*at));
    let mut builders: Vec<UserColumnBuilder> =
        kinds.map(|column| UserColumnBuilder::new(column.kind)).collect();
    let mut count = 0;
    for values in rows {
        count += 1;
        for (at, cells) in columns.iter().zip(&mut builders) {
            let column = narrow(*at, "a table has fewer than 2^16 columns");
            cells.push(definition.value(values, column))?;
        }
    }
    let arrays = builders.into_iter().map(UserColumnBuilder::finish).collect();
    let options = RecordBatchOptions::new().with_row_count(Some(count));
    Ok(RecordBatch::try_new_with_options(Arc::clone(schema), arrays, &options)?)
}
