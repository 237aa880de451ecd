//! RETURNING: a query over the rows that a statement wrote.

use super::{DmlContext, ReturningRows, definition, parse_select, quoted};
use crate::ddl::Relation;
use crate::error::SqlError;
use crate::providers::cells;
use crate::providers::relation::batch;
use datafusion::arrow::array::RecordBatch;
use datafusion::catalog::MemTable;
use datafusion::sql::sqlparser::ast::{SelectItem, Statement};
use kanjo_types::row::Value;
use std::sync::Arc;

/// Name of the temporary table of written rows. The ledger forbids control characters in names, so
/// it cannot shadow a table that a subquery references.
pub(crate) const WRITTEN: &str = "\u{1}written";

/// Builds the `RETURNING` query over the written rows, under the name `alias`.
pub(crate) fn query(alias: &str, items: &[SelectItem]) -> Result<Statement, SqlError> {
    let mut select =
        parse_select(&format!("SELECT 1 FROM {} AS {}", quoted(WRITTEN), quoted(alias)))?;
    select.projection = items.to_vec();
    super::query(select)
}

/// Converts rows to a record batch with all columns of the table.
pub(super) fn to_batch(
    relation: &Relation,
    rows: &[Arc<Vec<Value>>],
) -> Result<RecordBatch, SqlError> {
    let definition = definition(relation)?;
    let columns: Vec<usize> = (0..definition.columns.len()).collect();
    let values = rows.iter().map(|values| values.as_slice());
    batch(&cells::schema(definition), definition, &columns, values)
}

impl DmlContext<'_> {
    pub(super) async fn returning(
        &self,
        relation: &Relation,
        alias: &str,
        items: &[SelectItem],
        rows: &[Arc<Vec<Value>>],
    ) -> Result<ReturningRows, SqlError> {
        let rows = to_batch(relation, rows)?;
        let rows = MemTable::try_new(rows.schema(), vec![vec![rows]])?;
        let mut scope = self.current_scope();
        scope.local_tables.insert(WRITTEN.to_owned(), Arc::new(rows));
        let scope = Arc::new(scope);
        let plan = self.engine.plan(&scope, query(alias, items)?).await?;
        let schema = Arc::new(plan.schema().as_arrow().clone());
        let batches = self.engine.run(&scope, plan, Vec::new()).await?;
        let batches = self.engine.collect(batches).await?;
        Ok(ReturningRows { schema, batches })
    }
}
