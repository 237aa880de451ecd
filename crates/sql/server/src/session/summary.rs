//! Clear signing: a human-readable summary of a transaction, for the user who signs it.
//!
//! The summary is derived only from the body and from records that the body references by hash, so
//! the server that planned the transaction cannot describe one thing and have another signed.

use crate::values::{sql_type, value_text};
use kanjo_types::record::Record;
use kanjo_types::relation::{Column, ColumnDefault, Definition, RelationChange, RelationKind};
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
    /// Formats a row as `column = value` pairs. Dropped columns are left out if they are null.
    fn row(&self, values: &[Value]) -> String {
        let pair = |(at, value): (usize, &Value)| {
            let column = self.columns.get(at);
            let name = column.map_or_else(|| format!("column {at}"), |of| quote_name(&of.name));
            let text = match column.filter(|of| of.check_value(value).is_ok()) {
                _ if value.is_null() && column.is_some_and(Column::is_dropped) => return None,
                _ if value.is_null() => "NULL".to_owned(),
                Some(of) if matches!(value, Value::Integer(_) | Value::Numeric(_)) => {
                    value_text(value, of)
                }
                Some(of) => format!("{:?}", value_text(value, of)),
                None => format!("{value:?}"),
            };
            Some(format!("{name} = {text}"))
        };
        values.iter().enumerate().filter_map(pair).collect::<Vec<_>>().join(", ")
    }
}

fn columns_of(kind: &RelationKind) -> Vec<Column> {
    kind.rows().map(|definition| definition.columns.clone()).unwrap_or_default()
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
            _ if operation.is_condition() => conditions += 1,
            Operation::Define { relation, expected, change } => {
                lines.push(define(&records, &mut tables, *relation, *expected, change)?);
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
            Ok(vacant.insert(TableInfo { name, columns: columns_of(&record.kind) }))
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
    relation: Option<RelationId>,
    expected: Hash,
    change: &RelationChange,
) -> Result<String, MissingRecord> {
    if let RelationChange::Create { schema, name, kind } = change {
        let name = format!("{}.{}", quote_name(schema), quote_name(name));
        let text = format!("create {} {name} {}", kind.label(), kind_text(kind));
        if let Some(relation) = relation {
            tables.insert(relation, TableInfo { name, columns: columns_of(kind) });
        }
        return Ok(text);
    }
    let relation = relation.ok_or_else(|| MissingRecord("the table that it changes".to_owned()))?;
    let info = table(records, tables, relation, expected)?;
    let RelationChange::Redefine { kind } = change else {
        return Ok(format!("change {}: {}", info.name, json(change)));
    };
    info.columns = columns_of(kind);
    Ok(format!("redefine {} {} {}", kind.label(), info.name, kind_text(kind)))
}

fn kind_text(kind: &RelationKind) -> String {
    match kind {
        RelationKind::Table(definition) => format!("({})", table_definition(definition)),
        RelationKind::View(view) => {
            format!("as {:?}, reading {}", view.query, json(&view.dependencies))
        }
        other => json(other),
    }
}

/// Formats columns in SQL-like syntax. Constraints are shown as the ledger enforces them, because
/// their SQL text proves nothing.
fn table_definition(definition: &Definition) -> String {
    let column = |column: &Column| {
        let (ty, modifier) = sql_type(column);
        let mut text = format!("{} {}", quote_name(&column.name), ty.format(modifier));
        if column.not_null {
            text.push_str(" NOT NULL");
        }
        if column.default != ColumnDefault::None {
            text.push_str(&format!(" DEFAULT {}", json(&column.default)));
        }
        if let Some(added) = &column.added {
            text.push_str(&format!(" ({} in older rows)", json(added)));
        }
        if !column.is_visible() {
            text.push_str(&format!(" ({})", json(&column.state)));
        }
        text
    };
    let parts =
        definition.columns.iter().map(column).chain([format!("row key {:?}", definition.key)]);
    let parts = parts
        .chain(definition.constraints.iter().map(json))
        .chain(definition.indexes.iter().map(json));
    parts.collect::<Vec<_>>().join(", ")
}
