//! UPDATE (including FROM).

use super::insert::{is_default, with_column};
use super::row::key_of;
use super::{
    DmlContext, Outcome, aliased, column, column_ref, definition, fold_ident, parse_select, query,
    split_name,
};
use crate::ddl::Relation;
use crate::error::{SqlError, code};
use crate::providers::cells::value_at;
use datafusion::sql::sqlparser::ast::{
    Assignment, AssignmentTarget, Expr, TableFactor, TableWithJoins, Update, UpdateTableFromKind,
};
use kanjo_types::record::RowKey;
use kanjo_types::relation::{Identity, RIGHT_SELECT, RIGHT_UPDATE};
use kanjo_types::row::Value;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The table that a statement modifies: its name as written, and its alias.
pub(super) struct Target<'a> {
    pub name: &'a datafusion::sql::sqlparser::ast::ObjectName,
    pub alias: String,
    /// The table as a `FROM` item.
    pub from: TableWithJoins,
}

impl<'a> Target<'a> {
    pub(super) fn of(table: &'a TableWithJoins, verb: &str) -> Result<Self, SqlError> {
        let wrong =
            || SqlError::not_supported(format!("the target of {verb} must be a single table"));
        if !table.joins.is_empty() {
            return Err(wrong());
        }
        let TableFactor::Table { name, alias, .. } = &table.relation else { return Err(wrong()) };
        let alias = match alias {
            Some(alias) => fold_ident(&alias.name),
            None => split_name(name)?.1,
        };
        Ok(Self { name, alias, from: table.clone() })
    }
}

/// Columns and their new values; `None` stands for `DEFAULT`.
pub(super) type Assignments = Vec<(u16, Option<Expr>)>;

/// Resolves the assignments of a `SET` clause.
pub(super) fn assignments(
    relation: &Relation,
    assignments: &[Assignment],
) -> Result<Assignments, SqlError> {
    let mut found: Assignments = Vec::with_capacity(assignments.len());
    let mut add = |name: &str, value: &Expr| {
        let at = column(relation, name)?;
        let of = definition(relation)?.columns.get(usize::from(at));
        if found.iter().any(|(other, _)| *other == at) {
            let message = format!("multiple assignments to same column \"{name}\"");
            return Err(SqlError::new(code::SYNTAX, message));
        }
        let is_default = is_default(value);
        if !is_default && of.is_some_and(|of| of.identity == Identity::Always) {
            let message = format!("column \"{name}\" can only be updated to DEFAULT");
            return Err(SqlError::new("428C9", message));
        }
        found.push((at, (!is_default).then(|| value.clone())));
        Ok(())
    };
    for assignment in assignments {
        match (&assignment.target, &assignment.value) {
            (AssignmentTarget::ColumnName(name), value) => add(&split_name(name)?.1, value)?,
            (AssignmentTarget::Tuple(names), Expr::Tuple(values))
                if names.len() == values.len() =>
            {
                for (name, value) in names.iter().zip(values) {
                    add(&split_name(name)?.1, value)?;
                }
            }
            (AssignmentTarget::Tuple(_), _) => {
                return Err(SqlError::not_supported(
                    "SET (a, b) = … supports only a list of as many values",
                )
                .hint("assign the columns one by one"));
            }
        }
    }
    Ok(found)
}

/// Applies the assignments to a row's old values. `cell` supplies the value of each assignment that
/// has an expression, in order.
pub(super) async fn apply_assignments(
    context: &DmlContext<'_>,
    relation: &Relation,
    old: &[Value],
    assignments: &Assignments,
    mut cell: impl FnMut(usize, &kanjo_types::relation::Column) -> Result<Value, SqlError> + Send,
) -> Result<Vec<Value>, SqlError> {
    let definition = definition(relation)?;
    let columns = (0u16..).take(definition.columns.len());
    let mut values: Vec<Value> = columns.map(|at| definition.value(old, at).clone()).collect();
    let mut position = 0;
    for (at, expr) in assignments {
        let index = usize::from(*at);
        let Some(column) = definition.columns.get(index) else { continue };
        let value = match expr {
            Some(_) => {
                position += 1;
                cell(position - 1, column).map_err(|error| with_column(error, &column.name))?
            }
            None if column.identity == Identity::None => context.default_value(column)?,
            None => Value::Integer(context.next_identity(relation, *at).await?),
        };
        if let Some(old) = values.get_mut(index) {
            *old = value;
        }
    }
    Ok(values)
}

pub(super) async fn update(
    context: &mut DmlContext<'_>,
    update: Update,
) -> Result<Outcome, SqlError> {
    if !update.order_by.is_empty() || update.limit.is_some() || update.or.is_some() {
        return Err(SqlError::not_supported("UPDATE with ORDER BY or LIMIT is not supported"));
    }
    let target = Target::of(&update.table, "UPDATE")?;
    let reads = update.selection.is_some() || update.returning.is_some() || update.from.is_some();
    let rights = if reads { RIGHT_UPDATE | RIGHT_SELECT } else { RIGHT_UPDATE };
    let relation = context.table(target.name, rights)?;
    let set = assignments(&relation, &update.assignments)?;
    let mut items = key_items(&relation, &target.alias)?;
    let keys = items.len();
    items.extend(set.iter().filter_map(|(_, expr)| expr.clone()));
    let from = match &update.from {
        None => Vec::new(),
        Some(UpdateTableFromKind::BeforeSet(from) | UpdateTableFromKind::AfterSet(from)) => {
            from.clone()
        }
    };
    let found =
        matching_rows(context, &relation, items, (&target.from, &from), update.selection.clone())
            .await?;
    let mut seen = BTreeSet::new();
    let mut changes: Vec<(RowKey, Arc<Vec<Value>>)> = Vec::new();
    for (batch, row, key) in found.keys() {
        // With FROM, a row can match several times. Only one match is used, as in PostgreSQL.
        if !seen.insert(key) {
            continue;
        }
        let (_, old) = context.current_row(key)?;
        let Some(old) = old else { continue };
        let values = apply_assignments(context, &relation, &old, &set, |position, column| {
            let array = batch.columns().get(keys + position);
            let array = array.ok_or_else(|| SqlError::new(code::INTERNAL, "a value is missing"))?;
            value_at(array.as_ref(), row, column.kind)
        })
        .await?;
        let values = Arc::new(values);
        context.check(&relation, &values)?;
        changes.push((key, values));
    }
    let written = write(context, &relation, changes)?;
    let returned = match &update.returning {
        Some(items) => Some(context.returning(&relation, &target.alias, items, &written).await?),
        None => None,
    };
    Ok(Outcome { tag: "UPDATE", rows: written.len(), returned, retry_on_duplicate: false })
}

/// Adds the updated rows to the pending writes. A changed key becomes a delete and an insert;
/// deletes go first, so that rows can swap keys.
fn write(
    context: &mut DmlContext<'_>,
    relation: &Arc<Relation>,
    changes: Vec<(RowKey, Arc<Vec<Value>>)>,
) -> Result<Vec<Arc<Vec<Value>>>, SqlError> {
    let mut moved = Vec::new();
    let mut written = Vec::with_capacity(changes.len());
    for (key, values) in changes {
        let (before, _) = context.current_row(key)?;
        if key_of(relation, &values)? == key {
            context.write_row(relation, key, before, Some(Arc::clone(&values)))?;
        } else {
            context.write_row(relation, key, before, None)?;
            moved.push(Arc::clone(&values));
        }
        written.push(values);
    }
    for values in moved {
        context.insert_row(relation, values)?;
    }
    Ok(written)
}

/// Returns references to the primary key columns.
pub(super) fn key_items(relation: &Relation, alias: &str) -> Result<Vec<Expr>, SqlError> {
    let definition = definition(relation)?;
    let columns = definition.primary.iter();
    let columns = columns.filter_map(|at| definition.columns.get(usize::from(*at)));
    Ok(columns.map(|column| column_ref(alias, &column.name)).collect())
}

/// The rows that a statement matched: their keys and the other selected expressions.
pub(super) struct MatchedRows {
    batches: Vec<datafusion::arrow::array::RecordBatch>,
    keys: Vec<Vec<RowKey>>,
}

impl MatchedRows {
    pub(super) fn keys(
        &self,
    ) -> impl Iterator<Item = (&datafusion::arrow::array::RecordBatch, usize, RowKey)> {
        self.batches.iter().zip(&self.keys).flat_map(|(batch, keys)| {
            keys.iter().enumerate().map(move |(row, key)| (batch, row, *key))
        })
    }
}

pub(super) async fn matching_rows(
    context: &DmlContext<'_>,
    relation: &Relation,
    items: Vec<Expr>,
    (table, more): (&TableWithJoins, &[TableWithJoins]),
    selection: Option<Expr>,
) -> Result<MatchedRows, SqlError> {
    let mut select = parse_select("SELECT 1")?;
    select.projection = aliased(items.into_iter());
    select.from = std::iter::once(table).chain(more).cloned().collect();
    select.selection = selection;
    let batches = context.engine.query_all(&context.scope, query(select)?).await?;
    let definition = definition(relation)?;
    let mut keys = Vec::with_capacity(batches.len());
    for batch in &batches {
        let mut batch_keys = Vec::with_capacity(batch.num_rows());
        for row in 0..batch.num_rows() {
            let columns = definition.primary.iter().zip(batch.columns());
            let key = columns.map(|(at, array)| {
                let kind = definition.type_of(*at);
                let kind = kind.ok_or_else(|| SqlError::new(code::INTERNAL, "no such column"))?;
                value_at(array.as_ref(), row, kind)
            });
            let key = key.collect::<Result<Vec<Value>, SqlError>>()?;
            let key = kanjo_types::row::row_key(relation.record.number, key.iter());
            batch_keys.push(
                key.ok_or_else(|| SqlError::new(code::INTERNAL, "a matched row has no valid key"))?,
            );
        }
        keys.push(batch_keys);
    }
    Ok(MatchedRows { batches, keys })
}
