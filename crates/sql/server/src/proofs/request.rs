//! Translates the arguments of a proof function, a table name and key values, into Merkle tree
//! keys.

use super::functions::ProofFunction;
use crate::error::{SqlError, code};
use crate::providers::names::PUBLIC_TABLE;
use crate::providers::read_rows::StateTable;
use crate::providers::rows::RowTable;
use crate::providers::{Named, Scope, keys};
use crate::query::catalog::check_privilege;
use crate::values::{sql_type, to_value};
use kanjo_proof::PrimaryKeyFilter;
use kanjo_sql_engine::catalog::KeyRange;
use kanjo_sql_types::function::Call;
use kanjo_sql_types::{Datum, io};
use kanjo_types::record::{RowKey, Table};
use kanjo_types::relation::{Column, Definition, RIGHT_SELECT};
use kanjo_types::row::{Value, key_bounds, relation_bounds, relation_of_key, row_key};
use kanjo_types::{Hash, RelationId};
use std::ops::Bound;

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
    call: &Call<'_>,
) -> Result<ProofRequest, SqlError> {
    if !scope.viewer().reads_ledger() {
        let message =
            format!("permission denied for {}: it needs the scope read-all", function.name());
        return Err(SqlError::new(code::NOT_PERMITTED, message));
    }
    if function == ProofFunction::Digest {
        return Ok(ProofRequest::Block(scope.as_of.unwrap_or_else(|| scope.snapshot.height())));
    }
    if scope.as_of.is_some() {
        let message = "only current rows can be proven, but the session reads as of a past block";
        return Err(SqlError::not_supported(message).hint("SET kanjo.as_of = DEFAULT"));
    }
    let (name, values) = (call.text(0)?, call.args.get(1..).unwrap_or_default());
    if function == ProofFunction::Ranges {
        return parse_ranges(scope, name);
    }
    let no_table = || {
        SqlError::new(
            code::NO_TABLE,
            format!("there is no table \"{name}\" whose rows can be proven"),
        )
    };
    let relation = match scope.find_dotted(name) {
        Some(Named::User(relation)) if !relation.is_temporary() => relation,
        Some(Named::Builtin(table)) => {
            check_may_prove(scope, &table.schema().name)?;
            let table =
                StateTable::named(&table.schema().name, None).ok_or_else(no_table)?.definition;
            return if function == ProofFunction::Row {
                ledger_row(table, values)
            } else {
                ledger_range(table, values)
            };
        }
        _ => return Err(no_table()),
    };
    check_privilege(&relation.record, scope.user, RIGHT_SELECT)?;
    let (definition, number) = (relation.table()?, relation.record.number);
    let (from, to, asked) = match function {
        ProofFunction::Row => row(number, definition, call)?,
        _ => range(number, definition, call)?,
    };
    let definition = RowKey::relation(number);
    Ok(ProofRequest::Ranges(
        vec![(Table::Relations, definition, definition), (Table::Rows, from, to)],
        asked,
    ))
}

/// A proof of a built-in table has its rows, and the neighbours of a range.
fn check_may_prove(scope: &Scope, table: &str) -> Result<(), SqlError> {
    if table == PUBLIC_TABLE { Ok(()) } else { scope.check_reads_builtin(table) }
}

fn key_columns(definition: &Definition) -> impl Iterator<Item = &Column> {
    definition.key.iter().filter_map(|at| definition.column(*at))
}

/// Converts the arguments after the first, through their text, to values of the given columns.
fn key<'a>(
    call: &Call<'_>,
    columns: impl Iterator<Item = &'a Column>,
) -> Result<Vec<Value>, SqlError> {
    let convert = |((value, ty), column): (_, &Column)| {
        let text = io::to_text(value, ty, call.env)?;
        to_value(&io::parse_text(&text, sql_type(column).0, call.env)?, column)
    };
    call.typed_args().skip(1).zip(columns).map(convert).collect()
}

type Bounds = (RowKey, RowKey, Option<PrimaryKeyFilter>);

fn row(number: RelationId, definition: &Definition, call: &Call<'_>) -> Result<Bounds, SqlError> {
    let key = key(call, key_columns(definition))?;
    let tree_key = row_key(number, &key).filter(|_| call.args.len() == 1 + definition.key.len());
    let tree_key = tree_key.ok_or_else(|| {
        let message = "kanjo.prove_row takes a table and one value for each column of its key";
        let names: Vec<&str> = key_columns(definition)
            .filter(|it| it.is_visible())
            .map(|it| it.name.as_str())
            .collect();
        SqlError::new(code::BAD_VALUE, message).hint(match names.is_empty() {
            true => "the table was created without a primary key: use kanjo.prove_range(table)"
                .to_owned(),
            false => format!("the primary key is: {}", names.join(", ")),
        })
    })?;
    Ok((tree_key, tree_key, Some(PrimaryKeyFilter::Key(key))))
}

fn range(number: RelationId, definition: &Definition, call: &Call<'_>) -> Result<Bounds, SqlError> {
    if call.args.len() == 1 {
        let (from, to) = relation_bounds(number);
        return Ok((from, to, None));
    }
    let first =
        key_columns(definition).next().filter(|column| column.is_visible() && call.args.len() == 3);
    let mut from = key(call, std::iter::repeat(first.ok_or_else(invalid_range)?))?;
    let to = from.split_off(1);
    let bounds = key_bounds(number, &from, &to).filter(|(from, to)| from <= to);
    let (low, high) = bounds.ok_or_else(invalid_range)?;
    Ok((low, high, Some(PrimaryKeyFilter::Between(from, to))))
}

fn invalid_range() -> SqlError {
    let message = "kanjo.prove_range takes a table, and the first and the last value of its key";
    SqlError::new(code::BAD_VALUE, message).hint("kanjo.prove_range('invoices', 1, 10)")
}

/// Returns the row keys of a built-in table for the values of its first key columns.
fn key_range(table: &RowTable, prefix: &[Datum]) -> Result<Range, SqlError> {
    let range =
        KeyRange { prefix: prefix.to_vec(), lower: Bound::Unbounded, upper: Bound::Unbounded };
    let (from, to) = keys::range(table.key, &range)
        .filter(|_| prefix.len() <= table.key.len())
        .ok_or_else(|| {
            let columns: Vec<&str> = table.key.iter().map(|part| part.column).collect();
            let message = format!("invalid key values for table {}", table.name);
            SqlError::new(code::BAD_VALUE, message)
                .hint(format!("the key is: {}", columns.join(", ")))
        })?;
    Ok((table.table, from, to))
}

fn ledger_row(table: &RowTable, values: &[Datum]) -> Result<ProofRequest, SqlError> {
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
    let range = key_range(table, values)?;
    Ok(if table.has_whole_key() {
        ProofRequest::Record(table.table, range.1)
    } else {
        ProofRequest::Ranges(vec![range], None)
    })
}

fn ledger_range(table: &RowTable, values: &[Datum]) -> Result<ProofRequest, SqlError> {
    let is_number = table.key.first().is_some_and(|part| part.encoding.number_bytes().is_some());
    let range = match values {
        [] => key_range(table, &[])?,
        [from, to] if from == to => key_range(table, std::slice::from_ref(from))?,
        [from @ Datum::Int(_), to @ Datum::Int(_)] if is_number => {
            let range = KeyRange {
                prefix: Vec::new(),
                lower: Bound::Included(from.clone()),
                upper: Bound::Included(to.clone()),
            };
            let (from, to) = keys::range(table.key, &range).ok_or_else(invalid_range)?;
            (table.table, from, to)
        }
        _ => return Err(invalid_range()),
    };
    Ok(ProofRequest::Ranges(vec![range], None))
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
        let table = tables.find(|known| known.name() == *table).ok_or_else(invalid_argument)?;
        let key = |text: &str| text.parse::<Hash>().map(RowKey).map_err(|_| invalid_argument());
        let (from, to) = (key(from)?, key(to)?);
        if table == Table::Rows {
            let number = relation_of_key(from);
            let found = scope
                .catalog
                .get(number)
                .filter(|it| relation_of_key(to) == number && !it.is_temporary());
            let found = found.ok_or_else(|| {
                SqlError::new(code::NO_TABLE, "a range of rows must lie within exactly one table")
            })?;
            check_privilege(&found.record, scope.user, RIGHT_SELECT)?;
        } else if table != Table::Relations {
            // Several SQL tables can show the same rows, such as `balances` and `wallet_states`.
            let mut shown = StateTable::all(None).filter(|it| it.definition.table == table);
            if !shown.any(|it| check_may_prove(scope, it.definition.name).is_ok()) {
                check_may_prove(scope, table.name())?;
            }
        }
        ranges.push((table, from, to));
    }
    Ok(ProofRequest::Ranges(ranges, None))
}
