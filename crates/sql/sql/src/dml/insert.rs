//! INSERT.

use super::conflict::{self, ConflictPlan};
use super::literal_values;
use super::{DmlContext, Outcome, column, definition, fold_ident, split_name};
use crate::ddl::Relation;
use crate::error::{SqlError, code};
use crate::providers::cells::value_of_scalar;
use datafusion::common::ScalarValue;
use datafusion::sql::sqlparser::ast::{
    Expr, Ident, Insert, OnConflictAction, OnInsert, Query, SetExpr, Statement, TableObject,
    Value as Literal,
};
use kanjo_types::relation::{Definition, Identity, RIGHT_INSERT, RIGHT_SELECT, RIGHT_UPDATE};
use kanjo_types::row::Value;
use std::collections::BTreeSet;
use std::sync::Arc;

/// One row's values, in the order of the statement's columns; `None` stands for `DEFAULT`.
pub(super) type PartialRow = Vec<Option<Value>>;

pub(super) async fn insert(
    context: &mut DmlContext<'_>,
    insert: Insert,
) -> Result<Outcome, SqlError> {
    let TableObject::TableName(name) = &insert.table else {
        return Err(SqlError::not_supported("the target of INSERT must be a table"));
    };
    let on_conflict = match &insert.on {
        None => None,
        Some(OnInsert::OnConflict(on)) => Some(on.clone()),
        Some(_) => {
            return Err(SqlError::not_supported(
                "ON DUPLICATE KEY UPDATE is MySQL syntax: use ON CONFLICT",
            ));
        }
    };
    let mut rights = RIGHT_INSERT;
    let updates =
        on_conflict.as_ref().is_some_and(|on| matches!(on.action, OnConflictAction::DoUpdate(_)));
    if updates {
        rights |= RIGHT_UPDATE;
    }
    if updates || insert.returning.is_some() {
        rights |= RIGHT_SELECT;
    }
    let relation = context.table(name, rights)?;
    let alias = match &insert.table_alias {
        Some(alias) => fold_ident(&alias.alias),
        None => split_name(name)?.1,
    };
    let names = insert.columns.iter().map(|name| Ok(split_name(name)?.1));
    let columns = targets(&relation, names.collect::<Result<_, SqlError>>()?)?;
    let plan = match &on_conflict {
        Some(on) => Some(ConflictPlan::new(&relation, on)?),
        None => None,
    };
    let input =
        input(context, &relation, (&columns, !insert.columns.is_empty()), insert.source).await?;
    let mut numbered = false;
    let mut rows = Vec::with_capacity(input.len());
    for input in input {
        let (row, used_identity) = complete_row(context, &relation, &columns, input).await?;
        numbered |= used_identity;
        rows.push(row);
    }
    let (written, count) = match plan {
        None => {
            let mut written = Vec::with_capacity(rows.len());
            for values in rows {
                let values = Arc::new(values);
                context.check(&relation, &values)?;
                context.insert_row(&relation, Arc::clone(&values))?;
                written.push(values);
            }
            let count = written.len();
            (written, count)
        }
        Some(plan) => {
            // A conflicting row inserted concurrently should cause a retry, not an error.
            numbered = true;
            conflict::insert(context, &relation, &alias, &plan, rows).await?
        }
    };
    let returned = match &insert.returning {
        Some(items) => Some(context.returning(&relation, &alias, items, &written).await?),
        None => None,
    };
    Ok(Outcome { tag: "INSERT", rows: count, returned, retry_on_duplicate: numbered })
}

/// Returns the target columns: those in `names`, or all columns if it is empty.
pub(super) fn targets(relation: &Relation, names: Vec<String>) -> Result<Vec<u16>, SqlError> {
    if names.is_empty() {
        return Ok((0u16..).take(definition(relation)?.columns.len()).collect());
    }
    let mut columns = Vec::with_capacity(names.len());
    for name in names {
        let at = column(relation, &name)?;
        if columns.contains(&at) {
            let message = format!("column \"{name}\" specified more than once");
            return Err(SqlError::new("42701", message));
        }
        columns.push(at);
    }
    Ok(columns)
}

/// Replaces each `DEFAULT` in `VALUES` with `NULL`, and returns their (row, column) positions.
fn extract_defaults(query: &mut Query) -> BTreeSet<(usize, usize)> {
    let mut positions = BTreeSet::new();
    if let SetExpr::Values(values) = query.body.as_mut() {
        for (at, row) in values.rows.iter_mut().enumerate() {
            for (column, expr) in row.content.iter_mut().enumerate() {
                if is_default(expr) {
                    *expr = Expr::Value(Literal::Null.into());
                    positions.insert((at, column));
                }
            }
        }
    }
    positions
}

/// Returns whether `expr` is the keyword `DEFAULT`, which the parser treats as an identifier.
pub(super) fn is_default(expr: &Expr) -> bool {
    let is_keyword =
        |ident: &Ident| ident.quote_style.is_none() && ident.value.eq_ignore_ascii_case("default");
    matches!(expr, Expr::Identifier(ident) if is_keyword(ident))
}

async fn input(
    context: &DmlContext<'_>,
    relation: &Relation,
    (columns, is_listed): (&[u16], bool),
    source: Option<Box<Query>>,
) -> Result<Vec<PartialRow>, SqlError> {
    let Some(mut query) = source else { return Ok(vec![vec![None; columns.len()]]) };
    let defaults = extract_defaults(&mut query);
    if !defaults.is_empty() && (query.order_by.is_some() || query.limit_clause.is_some()) {
        return Err(SqlError::not_supported(
            "DEFAULT in VALUES with ORDER BY or LIMIT is not supported",
        ));
    }
    if let SetExpr::Values(values) = query.body.as_ref()
        && values.rows.iter().any(|row| row.content.len() > columns.len())
    {
        return Err(SqlError::new(code::SYNTAX, "INSERT has more expressions than target columns"));
    }
    let converter =
        RowConverter { definition: definition(relation)?, columns, is_listed, defaults };
    let mut rows: Vec<PartialRow> = Vec::new();
    if let Some(values) = literal_values::rows(&query) {
        for row in values {
            rows.push(converter.row(rows.len(), row.into_iter().map(Ok))?);
        }
        return Ok(rows);
    }
    let batches = context.engine.query_all(&context.scope, Statement::Query(query)).await?;
    for batch in &batches {
        for row in 0..batch.num_rows() {
            let cells = batch.columns().iter();
            let cells = cells.map(|array| Ok(ScalarValue::try_from_array(array, row)?));
            rows.push(converter.row(rows.len(), cells)?);
        }
    }
    Ok(rows)
}

/// A converter from source rows to values of the target columns.
struct RowConverter<'a> {
    definition: &'a Definition,
    columns: &'a [u16],
    /// Whether the statement has an explicit column list.
    is_listed: bool,
    /// The (row, column) positions where the source says `DEFAULT`.
    defaults: BTreeSet<(usize, usize)>,
}

impl RowConverter<'_> {
    fn row(
        &self,
        at: usize,
        cells: impl ExactSizeIterator<Item = Result<ScalarValue, SqlError>>,
    ) -> Result<PartialRow, SqlError> {
        let (found, wanted) = (cells.len(), self.columns.len());
        if found > wanted {
            let message = "INSERT has more expressions than target columns";
            return Err(SqlError::new(code::SYNTAX, message));
        }
        if self.is_listed && found < wanted {
            let message = "INSERT has more target columns than expressions";
            return Err(SqlError::new(code::SYNTAX, message));
        }
        let mut values: PartialRow = vec![None; wanted];
        for (position, ((cell, number), value)) in
            cells.zip(self.columns).zip(&mut values).enumerate()
        {
            if self.defaults.contains(&(at, position)) {
                continue;
            }
            let column = self.definition.columns.get(usize::from(*number));
            let Some(column) = column else { continue };
            let found = value_of_scalar(&cell?, column.kind);
            *value = Some(found.map_err(|error| with_column(error, &column.name))?);
        }
        Ok(values)
    }
}

/// Prefixes an error message with a column name.
pub(super) fn with_column(error: SqlError, name: &str) -> SqlError {
    let message = format!("column \"{name}\": {}", error.message);
    SqlError { message, ..error }
}

/// Completes a row with defaults and identity values. Also returns whether an identity value was
/// generated.
pub(super) async fn complete_row(
    context: &DmlContext<'_>,
    relation: &Relation,
    columns: &[u16],
    input: PartialRow,
) -> Result<(Vec<Value>, bool), SqlError> {
    let definition = definition(relation)?;
    let mut numbered = false;
    let mut row: PartialRow = vec![None; definition.columns.len()];
    for (at, value) in columns.iter().zip(input) {
        if let Some(cell) = row.get_mut(usize::from(*at)) {
            *cell = value;
        }
    }
    let mut values = Vec::with_capacity(row.len());
    for ((at, column), value) in (0u16..).zip(&definition.columns).zip(row) {
        values.push(match (value, column.identity) {
            (Some(_), Identity::Always) => {
                let message =
                    format!("cannot insert a non-DEFAULT value into column \"{}\"", column.name);
                let hint = "the column is GENERATED ALWAYS AS IDENTITY: omit it";
                return Err(SqlError::new("428C9", message).hint(hint));
            }
            (Some(value), _) => value,
            (None, Identity::None) => context.default_value(column)?,
            (None, _) => {
                numbered = true;
                Value::Integer(context.next_identity(relation, at).await?)
            }
        });
    }
    Ok((values, numbered))
}
