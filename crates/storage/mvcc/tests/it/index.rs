//! Model-based tests of secondary indexes.

use kanjo_mvcc::{IndexDefinition, Limits, MvccStore, Snapshot, SnapshotError, Version};
use kanjo_types::record::{Record, RowKey, Table};
use kanjo_types::relation::{Definition, RelationKind, RelationRecord};
use kanjo_types::row::{ReplacedRow, RowOrigin, RowRecord, Value, row_key};
use kanjo_types::stored::Location;
use kanjo_types::{Hash, RelationId, UserId};
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

const TABLE: RelationId = RelationId(1);
const OWNER: UserId = UserId([1; 16]);

fn index(columns: &[u16]) -> IndexDefinition {
    IndexDefinition::new(TABLE, &Definition::default(), columns)
}

fn key(id: i64) -> RowKey {
    row_key(TABLE, [&Value::Integer(id)]).unwrap()
}

fn version(height: u64, record: &Record) -> (Table, RowKey, Version) {
    let (table, key) = record.table_and_key().unwrap();
    (
        table,
        key,
        Version::from_record(record, Hash::ZERO, Location { height, position: 0 }).unwrap(),
    )
}

/// A row's id, its new value unless it is deleted, and the value that it replaces if it is staged.
type Change = (i64, Option<i64>, Option<i64>);

fn apply(store: &MvccStore, changes: impl IntoIterator<Item = Change>) {
    let height = store.height() + 1;
    let row = |(id, value, replaced): Change| {
        let values = |value| vec![Value::Integer(id), Value::Integer(value)];
        let replaced = replaced.map(|old| {
            Box::new(ReplacedRow { writer: OWNER, values: values(old), references: Vec::new() })
        });
        let origin = if replaced.is_some() {
            RowOrigin::Staged { tag: 1, replaced }
        } else {
            RowOrigin::Direct
        };
        let (links, references) = Default::default();
        let row = RowRecord {
            relation: TABLE,
            key: key(id),
            links,
            writer: OWNER,
            values: value.map(values),
            references,
            origin,
        };
        version(height, &Record::Row(row.into()))
    };
    store.apply(height, changes.into_iter().map(row));
}

fn entries(
    snapshot: &Snapshot,
    index: &IndexDefinition,
) -> Result<BTreeSet<Box<[u8]>>, SnapshotError> {
    loop {
        if let Some(found) = snapshot.scan_index(index, &[], &[0xff], false, usize::MAX)? {
            return Ok(found.into_iter().map(|(entry, ..)| entry).collect());
        }
    }
}

fn expected(rows: &BTreeMap<i64, Change>) -> BTreeSet<Box<[u8]>> {
    let values = rows
        .values()
        .flat_map(|(id, new, old)| new.iter().chain(old).map(move |value| (*id, *value)));
    values
        .map(|(id, value)| index(&[1]).entry(key(id), &[Value::Null, Value::Integer(value)]))
        .collect()
}

proptest! {
    #[test]
    fn an_index_has_the_rows_of_every_open_snapshot_and_no_others(
        blocks in prop::collection::vec(
            (prop::collection::vec((0..6i64, prop::option::of(0..4i64), prop::option::weighted(0.2, 0..4i64)), 0..5), 0..4u8),
            1..25,
        ),
        first_use in 0..25usize,
    ) {
        let store = Arc::new(MvccStore::new(Limits::default()));
        let (mut rows, mut open) = (BTreeMap::new(), Vec::new());
        for (number, (changes, action)) in blocks.into_iter().enumerate() {
            rows.extend(changes.iter().map(|change| (change.0, *change)));
            apply(&store, changes);
            match action {
                0 | 1 => open.push((store.snapshot().unwrap(), expected(&rows))),
                2 if !open.is_empty() => drop(open.swap_remove(number % open.len())),
                _ => {}
            }
            store.collect_garbage();
            if number >= first_use {
                let needed = open.iter().flat_map(|(_, entries)| entries.clone()).chain(expected(&rows));
                prop_assert_eq!(entries(&store.snapshot().unwrap(), &index(&[1])).unwrap(), needed.collect::<BTreeSet<_>>());
            }
        }
    }
}

#[test]
fn a_snapshot_lists_each_row_that_was_written_after_it_once() {
    let store = Arc::new(MvccStore::new(Limits::default()));
    let write = |ids: &[i64]| apply(&store, ids.iter().map(|id| (*id, Some(0), None)));
    write(&[1, 2]);
    let old = store.snapshot().unwrap();
    write(&[2, 3]);
    let new = store.snapshot().unwrap();
    write(&[2, 4]);
    let last = [(3, key(2)), (3, key(4))];
    assert_eq!(old.later_changes(TABLE, None, 1).unwrap(), [(2, key(3))]);
    assert_eq!(old.later_changes(TABLE, Some((2, key(3))), 9).unwrap(), last);
    drop(old);
    store.collect_garbage();
    assert_eq!(
        new.later_changes(TABLE, Some((0, RowKey::MIN)), 9).unwrap(),
        last,
        "the others are freed"
    );
}

#[test]
fn blocks_are_applied_while_an_index_is_built() {
    let store = Arc::new(MvccStore::new(Limits::default()));
    let mut rows: BTreeMap<i64, Change> =
        (0..5_000).map(|id| (id, (id, Some(id % 7), None))).collect();
    apply(&store, rows.values().copied());
    let mut steps = 0;
    while store
        .snapshot()
        .unwrap()
        .scan_index(&index(&[1]), &[], &[0xff], false, 1)
        .unwrap()
        .is_none()
    {
        steps += 1;
        let changes = [
            (steps, Some(-steps), None),
            (4_999 - steps, None, None),
            (5_000 + steps, Some(3), None),
        ];
        rows.extend(changes.map(|change| (change.0, change)));
        apply(&store, changes);
    }
    assert!(steps > 2, "the index is built in steps");
    assert_eq!(entries(&store.snapshot().unwrap(), &index(&[1])).unwrap(), expected(&rows));
}

#[test]
fn only_idle_indexes_make_room_for_others() {
    for (index_idle_min, second) in
        [(Duration::ZERO, Ok(10)), (Duration::MAX, Err(SnapshotError::IndexMemory(100)))]
    {
        let store = Arc::new(MvccStore::new(Limits {
            index_bytes_max: 100,
            index_idle_min,
            ..Limits::default()
        }));
        apply(&store, (0..10).map(|id| (id, Some(id), None)));
        let snapshot = store.snapshot().unwrap();
        assert_eq!(entries(&snapshot, &index(&[1])).unwrap().len(), 10);
        let bytes = store.index_bytes();
        assert_eq!(entries(&snapshot, &index(&[0])).map(|found| found.len()), second);
        assert_eq!(store.index_bytes(), bytes);
    }
}

#[test]
fn an_index_is_dropped_with_its_declaration() {
    let store = Arc::new(MvccStore::new(Limits::default()));
    apply(&store, [(1, Some(1), None)]);
    let define = |key| {
        let kind = RelationKind::Table(Definition { key, ..Definition::default() });
        let record =
            Record::Relation(RelationRecord::new(TABLE, OWNER, ("public", "t"), &kind).into());
        store.apply(store.height() + 1, [version(store.height() + 1, &record)]);
    };
    entries(&store.snapshot().unwrap(), &index(&[1])).unwrap();
    define(vec![1]);
    assert!(store.index_bytes() > 0);
    define(vec![0]);
    assert_eq!(store.index_bytes(), 0);
}
