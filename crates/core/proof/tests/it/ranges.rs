//! Tests of range proofs over user-defined tables and their display with column names.
#![allow(missing_docs, clippy::expect_used, clippy::indexing_slicing, clippy::panic)]

use crate::common;

use common::*;
use kanjo_proof::ranges::{ProvenRange, RangesProof};
use kanjo_proof::{Fact, PrimaryKeyFilter, Proof, ProofError};
use kanjo_types::record::RowKey;
use kanjo_types::record::auxiliary::Links;
use kanjo_types::relation::{Column, ColumnState, ColumnType, Definition, RelationKind};
use kanjo_types::relation::{Lease, LeaseState, NumericBounds, RelationRecord};
use kanjo_types::row::{
    ReplacedRow, RowOrigin, RowRecord, Value, key_bounds, relation_bounds, row_key,
};
use kanjo_types::{Hash, Record, RelationId, Table, TransactionId, UserId};

const SHOP: RelationId = RelationId(3);

fn links() -> Links {
    Links { version: 1, previous: Hash::ZERO, transaction: Hash::ZERO }
}

fn shop_record() -> RelationRecord {
    let price = ColumnType::Numeric(Some(NumericBounds { precision: 9, scale: 2 }));
    let columns = vec![
        Column::new("id", ColumnType::Integer),
        Column::new("name", ColumnType::Text),
        Column::new("price", price),
    ];
    let kind = RelationKind::Table(Definition { columns, key: vec![0], ..Definition::default() });
    RelationRecord {
        links: links(),
        ..RelationRecord::new(SHOP, UserId([1; 16]), ("public", "shop"), &kind)
    }
}

fn shop() -> Record {
    Record::Relation(Box::new(shop_record()))
}

fn item(id: i64, values: Option<(&str, &str)>) -> Record {
    let key = row_key(SHOP, &[Value::Integer(id)]).expect("a key");
    let values = values.map(|(name, price)| {
        vec![Value::Integer(id), Value::Text(name.to_owned()), Value::Numeric(price.to_owned())]
    });
    let references = vec![Hash::ZERO];
    let row = RowRecord {
        relation: SHOP,
        key,
        links: links(),
        writer: UserId([1; 16]),
        values,
        references,
        origin: RowOrigin::Direct,
    };
    Record::Row(Box::new(row))
}

fn ledger() -> Ledger {
    let items = [
        item(1, Some(("pen", "1.50"))),
        item(2, None),
        item(3, Some(("ink\n", "-0.05"))),
        item(9, None),
    ];
    Ledger::new(1, [vec![shop()], items.to_vec()].concat())
}

fn proof(
    ledger: &Ledger,
    from: RowKey,
    to: RowKey,
    filter: Option<PrimaryKeyFilter>,
) -> RangesProof {
    let definition = RowKey::relation(SHOP);
    let range = |table, from, to, filter| {
        let Proof::Range(range) = ledger.range(table, from, to) else { panic!("a range") };
        ProvenRange { table, from, to, filter, low: range.low, rows: range.rows }
    };
    let definition = range(Table::Relations, definition, definition, None);
    RangesProof { at: ledger.at(), ranges: vec![definition, range(Table::Rows, from, to, filter)] }
}

fn describe(ledger: &Ledger, from: RowKey, to: RowKey, filter: Option<PrimaryKeyFilter>) -> String {
    let proof = Proof::Ranges(proof(ledger, from, to, filter));
    proof.check(&ledger.genesis).expect("checks").fact.to_string()
}

fn point_query(id: i64) -> (RowKey, Option<PrimaryKeyFilter>) {
    let key = vec![Value::Integer(id)];
    (row_key(SHOP, &key).expect("a key"), Some(PrimaryKeyFilter::Key(key)))
}

#[test]
fn a_value_that_the_row_does_not_hold_is_marked_and_a_dropped_one_is_shown() {
    let mut table = shop_record();
    let RelationKind::Table(definition) = &mut table.kind else { panic!("a table") };
    definition.columns[2].state = ColumnState::Dropped;
    let added = Some(Value::Integer(1));
    definition.columns.push(Column { added, ..Column::new("price", ColumnType::Integer) });
    let rows = vec![Record::Relation(Box::new(table)), item(1, Some(("pen", "9000")))];
    let (key, filter) = point_query(1);
    assert_eq!(
        describe(&Ledger::new(1, rows), key, key, filter),
        "row of table shop: id = 1, name = 'pen', price = 9000 (written, but its column was \
         dropped), price = 1 (not written: the default of a later column) (version 1) is current"
    );
}

#[test]
fn the_names_of_an_altered_table_are_not_attributed_to_the_author() {
    let mut table = shop_record();
    table.links.version = 2;
    let rows = vec![Record::Relation(Box::new(table)), item(1, Some(("pen", "9000")))];
    let (key, filter) = point_query(1);
    let text = describe(&Ledger::new(1, rows), key, key, filter);
    assert!(text.ends_with("Its columns may have had other names before."), "{text}");
}

#[test]
fn rows_are_displayed_with_column_names() {
    let ledger = ledger();
    let (key, filter) = point_query(1);
    let pen = "id = 1, name = 'pen', price = 1.50 (version 1)";
    assert_eq!(describe(&ledger, key, key, filter), format!("row of table shop: {pen} is current"));
    for id in [2, 5] {
        let (key, filter) = point_query(id);
        let text = describe(&ledger, key, key, filter);
        assert_eq!(text, format!("there is no row of table shop with id = {id}"));
    }
    let ink = "id = 3, name = 'ink\\n', price = -0.05 (version 1)";
    let (from, to) = (vec![Value::Integer(0)], vec![Value::Integer(3)]);
    let (low, high) = key_bounds(SHOP, &from, &to).expect("bounds");
    let text = describe(&ledger, low, high, Some(PrimaryKeyFilter::Between(from, to)));
    let head = "2 rows of table shop from id = 0 to id = 3, none left out";
    assert_eq!(text, format!("{head}\n  {pen}\n  {ink}"));
    let (low, high) = relation_bounds(SHOP);
    assert_eq!(
        describe(&ledger, low, high, None),
        format!("all 2 rows of table shop\n  {pen}\n  {ink}")
    );
}

#[test]
fn staged_rows_are_shown_only_once_their_lease_is_published() {
    let staged = |id, values, old: Option<(&str, &str)>| {
        let (Record::Row(mut row), Record::Row(old)) = (item(id, values), item(id, old)) else {
            panic!("rows")
        };
        let replaced = old.values.clone().map(|values| ReplacedRow {
            writer: old.writer,
            values,
            references: old.references.clone(),
        });
        row.origin = RowOrigin::Staged { tag: 2, replaced: replaced.map(Box::new) };
        Record::Row(row)
    };
    let rows = [
        staged(1, Some(("pen", "2.00")), Some(("pen", "1.50"))),
        staged(2, Some(("new", "1.00")), None),
        staged(3, None, Some(("old", "1.00"))),
    ];
    let shown = |state| {
        let lease = Lease {
            id: TransactionId(Hash::ZERO),
            holder: UserId([1; 16]),
            tag: 2,
            relations: vec![SHOP],
            expires_ms: None,
            kind: shop_record().kind,
            checks_all: false,
            has_rows: true,
            has_replaced: true,
            state,
        };
        let table = Record::Relation(Box::new(RelationRecord {
            lease: Some(Box::new(lease)),
            ..shop_record()
        }));
        let (low, high) = relation_bounds(SHOP);
        let text =
            describe(&Ledger::new(1, [vec![table], rows.to_vec()].concat()), low, high, None);
        ["1.50", "'old'", "2.00", "'new'"].map(|part| text.contains(part))
    };
    assert_eq!(
        [shown(LeaseState::Checked), shown(LeaseState::Aborted)],
        [[true, true, false, false]; 2]
    );
    assert_eq!(shown(LeaseState::Published), [false, false, true, true]);
}

#[test]
fn omitted_changed_or_mislabelled_rows_are_rejected() {
    let ledger = ledger();
    let (low, high) = relation_bounds(SHOP);
    let checked = |change: &dyn Fn(&mut RangesProof)| {
        let mut proof = proof(&ledger, low, high, None);
        change(&mut proof);
        Proof::Ranges(proof).check(&ledger.genesis)
    };
    let Fact::Ranges { ranges } = checked(&|_| {}).expect("checks").fact else { panic!("lists") };
    assert_eq!((ranges.len(), ranges[1].records.len()), (2, 4));
    for left_out in 0..4 {
        let error = checked(&|proof| {
            proof.ranges[1].rows.remove(left_out);
        });
        assert!(error.is_err(), "{left_out}");
    }
    let changed = checked(&|proof| {
        if let Record::Row(row) = &mut proof.ranges[1].rows[0].record {
            row.values.as_mut().expect("values")[2] = Value::Numeric("0.01".to_owned());
        }
    });
    assert!(matches!(changed, Err(ProofError::StateRootMismatch { .. })));
    let renamed = checked(&|proof| {
        if let Record::Relation(relation) = &mut proof.ranges[0].rows[0].record {
            relation.name = "other".to_owned();
        }
    });
    assert!(matches!(renamed, Err(ProofError::StateRootMismatch { .. })));
    // The absence proof for one row is not accepted for another.
    let (key, _) = point_query(5);
    let other = Proof::Ranges(proof(&ledger, key, key, point_query(1).1)).check(&ledger.genesis);
    assert_eq!(other, Err(ProofError::KeyMismatch { from: key, to: key }));
}
