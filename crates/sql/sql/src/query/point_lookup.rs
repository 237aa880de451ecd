//! Point lookup: reads a row by primary key without the query planner, for `SELECT columns FROM
//! table WHERE key = value`.
//!
//! The fast path applies only where it provably gives the same result as DataFusion: every key
//! column is compared with one value of the same type, and nothing is computed.

use crate::error::SqlError;
use crate::providers::RowProvider;
use crate::providers::cells::value_of_scalar;
use crate::providers::relation::{RelationProvider, batch, read_row};
use crate::providers::scan::Scope;
use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::{DataType, SchemaRef};
use datafusion::catalog::TableProvider;
use datafusion::common::ScalarValue;
use datafusion::datasource::source_as_provider;
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{BinaryExpr, Expr, LogicalPlan, Operator};
use kanjo_types::row::{Value, row_key};
use std::any::Any;
use std::collections::BTreeMap;
use std::sync::Arc;

/// A query for one row by its primary key.
pub(crate) struct PointLookup {
    provider: Arc<dyn TableProvider>,
    /// The key columns and the values that they are compared with.
    key: BTreeMap<String, Expr>,
    /// The indexes of the selected columns.
    columns: Vec<usize>,
    schema: SchemaRef,
}

impl PointLookup {
    /// Returns a point lookup if the plan qualifies.
    pub(crate) fn from_plan(plan: &LogicalPlan) -> Option<Self> {
        let LogicalPlan::Projection(projection) = plan else { return None };
        let LogicalPlan::Filter(filter) = projection.input.as_ref() else { return None };
        let mut input = filter.input.as_ref();
        if let LogicalPlan::SubqueryAlias(alias) = input {
            input = alias.input.as_ref();
        }
        let LogicalPlan::TableScan(scan) = input else { return None };
        if !scan.filters.is_empty() || scan.fetch.is_some() || scan.projection.is_some() {
            return None;
        }
        let provider = source_as_provider(&scan.source).ok()?;
        let names = provider.schema();
        let columns = projection.expr.iter().map(|expr| match expr {
            Expr::Column(column) => names.index_of(&column.name).ok(),
            Expr::Alias(alias) => match alias.expr.as_ref() {
                Expr::Column(column) => names.index_of(&column.name).ok(),
                _ => None,
            },
            _ => None,
        });
        let columns = columns.collect::<Option<Vec<usize>>>()?;
        let mut key = BTreeMap::new();
        for condition in split_conjunction(&filter.predicate) {
            let (column, value) = as_equality(condition)?;
            if key.insert(column, value).is_some() {
                return None;
            }
        }
        let schema = Arc::new(names.project(&columns).ok()?);
        let key_names = key_columns(provider.as_ref())?;
        let covers_key =
            key_names.len() == key.len() && key_names.iter().all(|name| key.contains_key(name));
        covers_key.then_some(Self { provider, key, columns, schema })
    }

    /// Returns a batch of zero or one rows, or `None` if the query must go through DataFusion.
    pub(crate) fn read(
        &self,
        scope: &Arc<Scope>,
        parameters: &[ScalarValue],
    ) -> Result<Option<RecordBatch>, SqlError> {
        let empty = || Ok(Some(RecordBatch::new_empty(Arc::clone(&self.schema))));
        let mut key = BTreeMap::new();
        for (name, value) in &self.key {
            let Some(value) = literal(value, parameters) else { return Ok(None) };
            let table_schema = self.provider.schema();
            let Ok(field) = table_schema.field_with_name(name) else { return Ok(None) };
            if !is_compatible(&value.data_type(), field.data_type()) {
                return Ok(None);
            }
            if value.is_null() {
                return empty();
            }
            key.insert(name.as_str(), value);
        }
        let provider = self.provider.as_ref() as &dyn Any;
        if let Some(table) = provider.downcast_ref::<RowProvider>() {
            return table.by_key(scope, &key, &self.columns, &self.schema);
        }
        let Some(table) = provider.downcast_ref::<RelationProvider>() else { return Ok(None) };
        let record = &table.relation.record;
        let Some(definition) = record.table() else { return Ok(None) };
        let mut values: Vec<Value> = Vec::with_capacity(key.len());
        for at in &definition.primary {
            let column = definition.columns.get(usize::from(*at));
            let Some(column) = column else { return Ok(None) };
            let value = key.get(column.name.as_str());
            let value = value.and_then(|value| value_of_scalar(value, column.kind).ok());
            let Some(value) = value else { return Ok(None) };
            values.push(value);
        }
        let Some(tree_key) = row_key(record.number, values.iter()) else { return empty() };
        if let Some(reads) = &scope.reads {
            reads.lock().range(record.number, tree_key, tree_key);
        }
        let (_, found) = read_row(&scope.snapshot, &scope.writes, tree_key)?;
        let found = found.iter().map(|values| values.as_slice());
        batch(&self.schema, definition, &self.columns, found).map(Some)
    }
}

/// Returns whether a value's type is comparable with a column's without a cast. Any signed integers
/// are, because drivers send all integers as one type.
fn is_compatible(value: &DataType, column: &DataType) -> bool {
    value == column || value.is_signed_integer() && column.is_signed_integer()
}

/// Matches `column = value`, where the value is a literal or a placeholder.
fn as_equality(condition: &Expr) -> Option<(String, Expr)> {
    let Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq, right }) = condition else {
        return None;
    };
    match (left.as_ref(), right.as_ref()) {
        (Expr::Column(column), value @ (Expr::Literal(..) | Expr::Placeholder(_)))
        | (value @ (Expr::Literal(..) | Expr::Placeholder(_)), Expr::Column(column)) => {
            Some((column.name.clone(), value.clone()))
        }
        _ => None,
    }
}

fn literal<'a>(value: &'a Expr, parameters: &'a [ScalarValue]) -> Option<&'a ScalarValue> {
    match value {
        Expr::Literal(value, _) => Some(value),
        Expr::Placeholder(placeholder) => {
            let number: usize = placeholder.id.strip_prefix('$')?.parse().ok()?;
            parameters.get(number.checked_sub(1)?)
        }
        _ => None,
    }
}

/// Names of the columns that make up a table's key.
fn key_columns(provider: &dyn TableProvider) -> Option<Vec<String>> {
    let provider = provider as &dyn Any;
    if let Some(table) = provider.downcast_ref::<RowProvider>() {
        return Some(table.key_columns());
    }
    let definition = provider.downcast_ref::<RelationProvider>()?.relation.record.table()?;
    let names = definition
        .primary
        .iter()
        .map(|at| definition.columns.get(usize::from(*at)).map(|column| column.name.clone()));
    names.collect()
}
