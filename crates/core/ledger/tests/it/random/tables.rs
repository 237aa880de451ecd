//! Generator of random writes to a user table with a unique column and a foreign key.

use kanjo_ledger::Ledger;
use kanjo_types::record::RowKey;
use kanjo_types::relation::*;
use kanjo_types::row::{RowChange, Value, row_key};
use kanjo_types::{Hash, Operation, Record, RelationId, Table};
use proptest::prelude::*;

pub const TABLE: RelationId = RelationId(1);

pub fn unique(name: &str, columns: Vec<u16>) -> Constraint {
    Constraint::new(name, Rule::Unique(UniqueKey::new(UniqueKind::Constraint, columns)))
}

pub fn foreign(name: &str, column: u16, relation: RelationId) -> Constraint {
    let (target, action) =
        (ForeignKeyTarget::Rows { relation, columns: vec![0] }, ReferentialAction::NoAction);
    Constraint::new(
        name,
        Rule::Foreign(ForeignKey {
            columns: vec![column],
            target,
            on_delete: action,
            on_update: action,
        }),
    )
}

/// Returns a table with the primary key `id`, a unique `code`, and a self-referencing `parent`.
pub fn definition() -> Definition {
    let names = ["id", "code", "parent"];
    Definition {
        columns: names.map(|name| Column::new(name, ColumnType::Bigint)).to_vec(),
        key: vec![0],
        constraints: vec![unique("code_key", vec![1]), foreign("parent_fkey", 2, RelationId(0))],
        indexes: Vec::new(),
    }
}

pub fn create(name: &str, definition: Definition) -> Operation {
    let change = RelationChange::Create {
        schema: "public".to_owned(),
        name: name.to_owned(),
        kind: RelationKind::Table(definition),
    };
    Operation::Define { relation: None, expected: Hash::ZERO, change: Box::new(change) }
}

#[derive(Debug, Clone)]
pub enum Change {
    Insert(i64, Option<i64>, Option<i64>),
    Update(i64, Option<i64>, Option<i64>),
    Delete(i64),
}

pub fn change() -> impl Strategy<Value = Change> {
    let (id, other) = (|| 1i64..6, || proptest::option::weighted(0.7, 1i64..6));
    prop_oneof![
        3 => (id(), other(), other()).prop_map(|(a, b, c)| Change::Insert(a, b, c)),
        2 => (id(), other(), other()).prop_map(|(a, b, c)| Change::Update(a, b, c)),
        1 => id().prop_map(Change::Delete),
    ]
}

pub fn values(id: i64, code: Option<i64>, parent: Option<i64>) -> Vec<Value> {
    [Some(id), code, parent].map(|value| value.map_or(Value::Null, Value::Integer)).to_vec()
}

pub fn key(id: i64) -> RowKey {
    row_key(TABLE, [&Value::Integer(id)]).expect("a key")
}

/// Returns the hash of a row, or zero if it is absent or deleted.
pub fn live(ledger: &Ledger, key: RowKey) -> Hash {
    let row = ledger.auxiliary(Table::Rows).get(&key);
    let row = row.filter(|row| matches!(&row.record, Record::Row(row) if row.values.is_some()));
    row.map_or(Hash::ZERO, |row| row.hash)
}

/// Returns the operation that applies `changes` to the table as it is defined now.
pub fn write(ledger: &Ledger, changes: Vec<RowChange>) -> Operation {
    let definition = ledger.auxiliary(Table::Relations).get(&RowKey::relation(TABLE));
    let definition = definition.map_or(Hash::ZERO, |row| row.hash);
    Operation::Write { relation: TABLE, definition, changes }
}

/// Fills in the row versions that `changes` expect.
pub fn planned(ledger: &Ledger, changes: &[Change]) -> Vec<RowChange> {
    let planned = |change: &Change| match *change {
        Change::Insert(id, code, parent) => RowChange::Insert { values: values(id, code, parent) },
        Change::Update(id, code, parent) => {
            let (key, values) = (key(id), values(id, code, parent));
            RowChange::Update { key, expected: live(ledger, key), values }
        }
        Change::Delete(id) => RowChange::Delete { key: key(id), expected: live(ledger, key(id)) },
    };
    changes.iter().map(planned).collect()
}
