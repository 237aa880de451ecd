//! Clear signing: a human-readable summary of a transaction, for the user who signs it.
//!
//! The summary is derived only from the body and from records that the body references by hash, so
//! the server that planned the transaction cannot describe one thing and have another signed.

use crate::ddl::{expression_text, format_value, type_text};
use kanjo_types::record::Record;
use kanjo_types::relation::{Column, Constraint, Definition, RelationChange, RelationKind};
use kanjo_types::row::{RowChange, Value};
use kanjo_types::{Hash, Operation, RelationId, TransactionBody};
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

/// A record that the transaction references was not supplied.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the plan does not include {0}, so the transaction cannot be reviewed before signing")]
pub struct MissingRecord(String);

/// The name and columns of a table that the transaction uses or creates.
struct TableInfo {
    name: String,
    columns: Vec<Column>,
}

impl TableInfo {
    /// Formats a row as `column = value` pairs.
    fn row(&self, values: &[Value]) -> String {
        let value = |(at, value): (usize, &Value)| {
            let column = self.columns.get(at);
            let name = column.map_or_else(|| format!("column {at}"), |of| quote_name(&of.name));
            let text = match column.and_then(|of| format_value(value, of.kind)) {
                Some(text) if matches!(value, Value::Integer(_) | Value::Numeric(_)) => text,
                Some(text) => format!("{text:?}"),
                None if value.is_null() => "NULL".to_owned(),
                None => format!("{value:?}"),
            };
            format!("{name} = {text}")
        };
        let values: Vec<String> = values.iter().enumerate().map(value).collect();
        values.join(", ")
    }
}

/// Quotes and escapes a name unless it is a plain word, so that it cannot mislead the signer.
fn quote_name(name: &str) -> String {
    let is_plain = |ch: char| ch.is_ascii_alphanumeric() || ch == '_';
    match name.chars().all(is_plain) && !name.is_empty() {
        true => name.to_owned(),
        false => format!("{name:?}"),
    }
}

/// Describes each operation of a transaction on one line. Preconditions are only counted.
/// `describe_other` describes the operations that do not concern tables, such as payments.
///
/// # Errors
/// Returns [`MissingRecord`] if `records` lacks a record that the body references.
pub fn summarize(
    body: &TransactionBody,
    records: &[Record],
    describe_other: &dyn Fn(&Operation) -> String,
) -> Result<Vec<String>, MissingRecord> {
    let records: BTreeMap<Hash, &Record> =
        records.iter().map(|record| (record.hash(), record)).collect();
    let mut tables: BTreeMap<RelationId, TableInfo> = BTreeMap::new();
    let (mut lines, mut conditions) = (Vec::new(), 0);
    for operation in &body.operations {
        match operation {
            Operation::Require { .. } => conditions += 1,
            Operation::Define { relation, expected, change } => {
                lines.push(define(&records, &mut tables, (*relation, *expected), change)?);
            }
            Operation::Write { relation, definition, changes } => {
                let table = table(&records, &mut tables, *relation, *definition)?;
                for change in changes {
                    lines.push(write(&records, table, change)?);
                }
            }
            other => lines.push(describe_other(other)),
        }
    }
    if conditions > 0 {
        lines
            .push(format!("only if the data that was read is unchanged ({conditions} conditions)"));
    }
    Ok(lines)
}

/// Describes an operation literally, without looking up its token.
pub(crate) fn describe_literally(operation: &Operation) -> String {
    match operation {
        Operation::Transfer { token, from, to, amount, reference } => format!(
            "pay {amount} smallest units of token {token} from {from} to {to} ({reference:?})"
        ),
        other => json(other),
    }
}

fn json(value: &impl serde::Serialize) -> String {
    serde_json::to_string(value).unwrap_or_else(|error| format!("cannot be displayed: {error}"))
}

/// Looks up a table that the transaction references.
fn table<'a>(
    records: &BTreeMap<Hash, &Record>,
    tables: &'a mut BTreeMap<RelationId, TableInfo>,
    relation: RelationId,
    hash: Hash,
) -> Result<&'a mut TableInfo, MissingRecord> {
    let missing = || MissingRecord(format!("table {relation}"));
    match tables.entry(relation) {
        Entry::Occupied(info) => Ok(info.into_mut()),
        Entry::Vacant(vacant) => {
            let Some(Record::Relation(record)) = records.get(&hash) else { return Err(missing()) };
            if record.number != relation {
                return Err(missing());
            }
            let name = format!("{}.{}", quote_name(&record.schema), quote_name(&record.name));
            let columns = match &record.kind {
                RelationKind::Table(definition) => definition.columns.clone(),
                RelationKind::View(_) => Vec::new(),
            };
            Ok(vacant.insert(TableInfo { name, columns }))
        }
    }
}

fn write(
    records: &BTreeMap<Hash, &Record>,
    table: &TableInfo,
    change: &RowChange,
) -> Result<String, MissingRecord> {
    let name = &table.name;
    let before = |hash: &Hash| match records.get(hash) {
        Some(Record::Row(row)) => Ok(table.row(row.values.as_deref().unwrap_or_default())),
        _ => Err(MissingRecord(format!("a row of {name} that it changes"))),
    };
    Ok(match change {
        RowChange::Insert { values } => format!("insert into {name}: {}", table.row(values)),
        RowChange::Update { expected, values, .. } => {
            format!("update {name}: {} (it was: {})", table.row(values), before(expected)?)
        }
        RowChange::Delete { expected, .. } => {
            format!("delete from {name}: {}", before(expected)?)
        }
    })
}

fn define(
    records: &BTreeMap<Hash, &Record>,
    tables: &mut BTreeMap<RelationId, TableInfo>,
    (relation, expected): (Option<RelationId>, Hash),
    change: &RelationChange,
) -> Result<String, MissingRecord> {
    if let RelationChange::Create { schema, name, kind } = change {
        let name = format!("{}.{}", quote_name(schema), quote_name(name));
        let (text, columns) = match kind {
            RelationKind::Table(definition) => (
                format!("create table {name} ({})", table_definition(definition)),
                &*definition.columns,
            ),
            RelationKind::View(query) => (format!("create view {name} as {query:?}"), &[][..]),
        };
        if let Some(relation) = relation {
            tables.insert(relation, TableInfo { name, columns: columns.to_vec() });
        }
        return Ok(text);
    }
    let relation = relation.ok_or_else(|| MissingRecord("the table that it changes".to_owned()))?;
    let info = table(records, tables, relation, expected)?;
    if let RelationChange::AddColumn { column } = change {
        info.columns.push(column.clone());
    }
    Ok(format!("change {}: {}", info.name, json(change)))
}

/// Formats columns and constraints in SQL-like syntax.
fn table_definition(definition: &Definition) -> String {
    let column = |column: &Column| {
        let mut text = format!("{} {}", quote_name(&column.name), type_text(column.kind));
        if column.not_null {
            text.push_str(" NOT NULL");
        }
        if let Some(default) = &column.default {
            text.push_str(&format!(" DEFAULT {}", expression_text(default, definition)));
        }
        text
    };
    let constraint = |constraint: &Constraint| match constraint {
        Constraint::Check { name, expression } => {
            let condition = expression_text(expression, definition);
            format!("CONSTRAINT {} CHECK ({condition})", quote_name(name))
        }
        other => json(other),
    };
    let parts = definition.columns.iter().map(column);
    let parts: Vec<String> = parts.chain(definition.constraints.iter().map(constraint)).collect();
    parts.join(", ")
}
