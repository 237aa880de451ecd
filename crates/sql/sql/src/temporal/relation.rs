//! Scans of user tables as of a past height.

use super::walk::{Cancellation, chunk_rows, rows_at};
use crate::ddl::Relation;
use crate::error::SqlError;
use crate::providers::relation::{RelationPart, RelationProvider, batch, definition, live_values};
use crate::providers::scan::{BatchReader, ScanExec, ScanPartition, impl_sync_scan};
use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::{Constraints, Result};
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown, TableType};
use datafusion::physical_plan::ExecutionPlan;
use kanjo_types::record::{RowKey, Table};
use std::fmt;
use std::ops::Bound;
use std::sync::{Arc, Weak};

/// A user table with the definition and rows that it had at a height. It is a separate type so that
/// code which assumes current rows (proofs, point lookups) cannot apply to it.
pub(crate) struct AsOfRelation {
    table: RelationProvider,
    height: u64,
}

impl AsOfRelation {
    /// Returns `None` for a view.
    pub(crate) fn new(relation: Arc<Relation>, height: u64) -> Option<Self> {
        RelationProvider::new(relation).map(|table| Self { table, height })
    }
}

impl fmt::Debug for AsOfRelation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "AsOfRelation({} at {})", self.table.relation.record.name, self.height)
    }
}

impl TableProvider for AsOfRelation {
    fn schema(&self) -> SchemaRef {
        self.table.schema()
    }

    fn constraints(&self) -> Option<&Constraints> {
        self.table.constraints()
    }

    fn table_type(&self) -> TableType {
        self.table.table_type()
    }

    fn supports_filters_pushdown(
        &self,
        filters: &[&Expr],
    ) -> Result<Vec<TableProviderFilterPushDown>> {
        self.table.supports_filters_pushdown(filters)
    }

    impl_sync_scan!();
}

impl AsOfRelation {
    fn plan_scan(
        &self,
        state: &dyn Session,
        projection: Option<&Vec<usize>>,
        filters: &[Expr],
        limit: Option<usize>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let part = self.table.part(state, projection, filters)?;
        let (schema, rows) = (Arc::clone(&part.schema), part.rows());
        let part = Arc::new(AsOfPart { of: part, height: self.height });
        Ok(Arc::new(ScanExec::new("past relation", schema, vec![part], limit, rows)))
    }
}

#[derive(Clone)]
struct AsOfPart {
    of: RelationPart,
    height: u64,
}

impl fmt::Debug for AsOfPart {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "AsOfPart({:?} at {})", self.of, self.height)
    }
}

impl ScanPartition for AsOfPart {
    fn open(&self) -> Box<dyn BatchReader> {
        let mut part = self.clone();
        part.of.ranges.reverse();
        Box::new(AsOfReader { part, from: None, cancellation: Cancellation::default() })
    }

    fn is_blocking(&self) -> bool {
        true
    }
}

struct AsOfReader {
    /// Holds the remaining ranges, in reverse order.
    part: AsOfPart,
    /// The position at which to resume in the current range.
    from: Option<Bound<RowKey>>,
    cancellation: Cancellation,
}

impl BatchReader for AsOfReader {
    fn next(&mut self) -> std::result::Result<Option<RecordBatch>, SqlError> {
        let chunk = chunk_rows(Table::Rows);
        let mut rows = Vec::new();
        while let Some((low, high)) = self.part.of.ranges.last().copied() {
            let from = self.from.take().unwrap_or(Bound::Included(low));
            let left = chunk - rows.len();
            let (found, next) = self.part.of.scope.snapshot.scan(Table::Rows, from, high, left)?;
            rows.extend(found);
            self.from = next;
            if next.is_none() {
                self.part.of.ranges.pop();
            }
            if rows.len() < chunk && !self.part.of.ranges.is_empty() {
                continue;
            }
            let rows = std::mem::take(&mut rows);
            let (past, height) = (&self.part.of.scope.past, self.part.height);
            let rows_as_of = rows_at(past, Table::Rows, height, rows, &self.cancellation)?;
            let rows_as_of: Vec<_> =
                rows_as_of.iter().filter_map(|(_, row)| live_values(&row.content)).collect();
            if !rows_as_of.is_empty() {
                let definition = definition(&self.part.of.relation)?;
                let values = rows_as_of.iter().map(|values| values.as_slice());
                let RelationPart { schema, columns, .. } = &self.part.of;
                return batch(schema, definition, columns, values).map(Some);
            }
        }
        Ok(None)
    }

    fn set_consumer(&mut self, waiting: Weak<()>) {
        self.cancellation = Cancellation::new(waiting);
    }
}
