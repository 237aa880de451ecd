//! Translates the arguments of a proof function, a table name and key values, into Merkle tree
//! keys.

use super::functions::ProofFunction;
use crate::ddl::Relation;
use crate::error::{SqlError, code};
use crate::providers::cells::value_of_scalar;
use crate::providers::keys;
use crate::providers::rows::{self, RowTable};
use crate::providers::scan::Scope;
use crate::query::catalog::check_privilege;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::{Column, ScalarValue};
use datafusion::logical_expr::Expr;
use kanjo_client::table_name;
use kanjo_proof::PrimaryKeyFilter;
use kanjo_types::record::{RowKey, Table};
use kanjo_types::relation::{Definition, RIGHT_SELECT};
use kanjo_types::row::{Value, key_bounds, relation_bounds, relation_of_key, row_key};
use kanjo_types::{Hash, RelationId};
use std::sync::Arc;

/// A table with an inclusive range of keys.
pub(super) type Range = (Table, RowKey, RowKey);

/// A request for a proof.
pub(super) enum ProofRequest {
    /// A proof that a block is final.
    Block(u64),
    /// A proof of a row or of its absence.
    Record(Table, RowKey),
    /// A proof of all rows in the ranges, with the key values of the last range.
    Ranges(Vec<Range>, Option<PrimaryKeyFilter>),
}

pub(super) fn of(
    scope: &Scope,
    function: ProofFunction,
    values: &[ScalarValue],
) -> Result<ProofRequest, SqlError> {
    scope.check_reads_ledger(function.name())?;
    if function == ProofFunction::Digest {
        return Ok(ProofRequest::Block(scope.as_of.unwrap_or_else(|| scope.snapshot.height())));
    }
    if scope.as_of.is_some() {
        let message = "only current rows can be proven, but the session reads as of a past block";
        return Err(SqlError::not_supported(message).hint("SET kanjo.as_of = DEFAULT"));
    }
    let name = values.first().and_then(|name| name.try_as_str().flatten());
    let name = name.ok_or_else(|| {
        let message = format!("the first argument of {} must be a table name", function.name());
        SqlError::new(code::BAD_VALUE, message).hint("kanjo.prove_row('invoices', 1)")
    })?;
    let values = values.get(1..).unwrap_or_default();
    match (function, rows::tables().into_iter().find(|table| table.name == name)) {
        (ProofFunction::Ranges, _) => parse_ranges(scope, name),
        (ProofFunction::Row, Some(table)) => ledger_row(&table, values),
        (_, Some(table)) => ledger_range(&table, values),
        (function, None) => {
            let relation = readable_table(scope, name)?;
            let definition = definition(&relation)?;
            let number = relation.record.number;
            let (from, to, asked) = match function {
                ProofFunction::Row => row(number, definition, values)?,
                _ => range(number, definition, values)?,
            };
            let definition = RowKey::relation(number);
            let ranges = vec![(Table::Relations, definition, definition), (Table::Rows, from, to)];
            Ok(ProofRequest::Ranges(ranges, asked))
        }
    }
}

/// Looks up a user table and checks the SELECT privilege.
fn readable_table(scope: &Scope, name: &str) -> Result<Arc<Relation>, SqlError> {
    let (schema, table) = name.split_once('.').unwrap_or(("public", name));
    let found = scope.catalog.table(schema, table)?;
    check_privilege(&found.record, scope.user, RIGHT_SELECT)?;
    Ok(Arc::clone(found))
}

fn definition(relation: &Relation) -> Result<&Definition, SqlError> {
    let definition = relation.record.table();
    definition.ok_or_else(|| SqlError::new(code::INTERNAL, "table has no definition"))
}

/// Converts values to a prefix of the primary key.
fn key(definition: &Definition, values: &[ScalarValue]) -> Result<Vec<Value>, SqlError> {
    let columns = definition.primary.iter();
    let columns = columns.filter_map(|at| definition.columns.get(usize::from(*at)));
    let values = values.iter().zip(columns);
    values.map(|(value, column)| value_of_scalar(value, column.kind)).collect()
}

fn names(definition: &Definition) -> String {
    let columns = definition.primary.iter();
    let columns = columns.filter_map(|at| definition.columns.get(usize::from(*at)));
    columns.map(|column| column.name.as_str()).collect::<Vec<_>>().join(", ")
}

type Bounds = (RowKey, RowKey, Option<PrimaryKeyFilter>);

fn row(
    number: RelationId,
    definition: &Definition,
    values: &[ScalarValue],
) -> Result<Bounds, SqlError> {
    let key = key(definition, values)?;
    let tree_key = row_key(number, &key).filter(|_| values.len() == definition.primary.len());
    let tree_key = tree_key.ok_or_else(|| {
        let message = "kanjo.prove_row takes a table and one value for each column of its key";
        SqlError::new(code::BAD_VALUE, message)
            .hint(format!("the primary key is: {}", names(definition)))
    })?;
    Ok((tree_key, tree_key, Some(PrimaryKeyFilter::Key(key))))
}

fn range(
    number: RelationId,
    definition: &Definition,
    values: &[ScalarValue],
) -> Result<Bounds, SqlError> {
    let [from, to] = values else {
        if values.is_empty() {
            let (from, to) = relation_bounds(number);
            return Ok((from, to, None));
        }
        return Err(invalid_range());
    };
    let from = key(definition, std::slice::from_ref(from))?;
    let to = key(definition, std::slice::from_ref(to))?;
    let bounds = key_bounds(number, &from, &to).filter(|(from, to)| from <= to);
    let (low, high) = bounds.ok_or_else(invalid_range)?;
    Ok((low, high, Some(PrimaryKeyFilter::Between(from, to))))
}

fn invalid_range() -> SqlError {
    let message = "kanjo.prove_range takes a table, and the first and the last value of its key";
    SqlError::new(code::BAD_VALUE, message).hint("kanjo.prove_range('invoices', 1, 10)")
}

/// Returns the key ranges that result from comparing a built-in table's key columns with values.
fn key_ranges(
    table: &RowTable,
    values: &[ScalarValue],
    compare: impl Fn(Expr, Expr) -> Expr,
) -> Result<Vec<Range>, SqlError> {
    let invalid_key = || {
        let columns: Vec<&str> = table.key.iter().map(|part| part.column).collect();
        let message = format!("invalid key values for table {}", table.name);
        SqlError::new(code::BAD_VALUE, message).hint(format!("the key is: {}", columns.join(", ")))
    };
    let filters = values.iter().zip(table.key).map(|(value, part)| {
        let value = match value.data_type().is_integer() {
            true => value.cast_to(&DataType::Int64)?,
            false => value.clone(),
        };
        let column = Expr::Column(Column::from_name(part.column));
        Ok(compare(column, Expr::Literal(value, None)))
    });
    let filters = filters.collect::<Result<Vec<Expr>, SqlError>>()?;
    let found = keys::ranges(&filters.iter().collect::<Vec<_>>(), table.key);
    if found.exact.iter().any(|settled| !settled) || found.ranges.is_empty() {
        return Err(invalid_key());
    }
    Ok(found.ranges.into_iter().map(|(from, to)| (table.table, from, to)).collect())
}

fn ledger_row(table: &RowTable, values: &[ScalarValue]) -> Result<ProofRequest, SqlError> {
    if values.is_empty() || values.len() != table.key.len() {
        let columns: Vec<&str> = table.key.iter().map(|part| part.column).collect();
        let message =
            format!("kanjo.prove_row takes a value for each key column of {}", table.name);
        return Err(SqlError::new(code::BAD_VALUE, message).hint(match columns.is_empty() {
            true => format!(
                "the table has no key columns: use SELECT kanjo.prove_range('{}')",
                table.name
            ),
            false => format!("the key is: {}", columns.join(", ")),
        }));
    }
    let ranges = key_ranges(table, values, Expr::eq)?;
    match ranges.as_slice() {
        // The key of an attribute contains more than the user.
        [(table, key, _)] if *table != Table::Attributes => Ok(ProofRequest::Record(*table, *key)),
        _ => Ok(ProofRequest::Ranges(ranges, None)),
    }
}

fn ledger_range(table: &RowTable, values: &[ScalarValue]) -> Result<ProofRequest, SqlError> {
    let ranges = match values {
        [] => vec![(table.table, RowKey::MIN, RowKey::MAX)],
        [from, to] if from == to => key_ranges(table, std::slice::from_ref(from), Expr::eq)?,
        [from, to] => {
            let low = key_ranges(table, std::slice::from_ref(from), Expr::gt_eq)?;
            let high = key_ranges(table, std::slice::from_ref(to), Expr::lt_eq)?;
            match (low.first(), high.last()) {
                (Some((of, from, _)), Some((_, _, to))) if from <= to => vec![(*of, *from, *to)],
                _ => return Err(invalid_range()),
            }
        }
        _ => return Err(invalid_range()),
    };
    Ok(ProofRequest::Ranges(ranges, None))
}

/// Parses ranges in the HTTP API's format, as sent by clients that verify results.
fn parse_ranges(scope: &Scope, text: &str) -> Result<ProofRequest, SqlError> {
    let invalid_argument = || {
        let message = "kanjo.prove_ranges takes TABLE.FROM.TO, keys of 64 hexadecimal digits";
        SqlError::new(code::BAD_VALUE, message)
            .hint("see docs/reference/http-api.md, /v1/proofs/ranges")
    };
    let mut ranges = Vec::new();
    for part in text.split(',') {
        let words: Vec<&str> = part.split('.').collect();
        let [table, from, to] = words.as_slice() else { return Err(invalid_argument()) };
        let mut tables = Table::ALL.into_iter();
        let table =
            tables.find(|known| table_name(*known) == *table).ok_or_else(invalid_argument)?;
        let key = |text: &str| text.parse::<Hash>().map(RowKey).map_err(|_| invalid_argument());
        let (from, to) = (key(from)?, key(to)?);
        if table == Table::Rows {
            let number = relation_of_key(from);
            let found = scope.catalog.get(number).filter(|_| relation_of_key(to) == number);
            let found = found.ok_or_else(|| {
                SqlError::new(code::NO_TABLE, "a range of rows must lie within exactly one table")
            })?;
            check_privilege(&found.record, scope.user, RIGHT_SELECT)?;
        }
        ranges.push((table, from, to));
    }
    Ok(ProofRequest::Ranges(ranges, None))
}
