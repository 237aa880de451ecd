//! Model-based tests of secondary indexes.

use crate::common::{files, open, small_buffer, written};
use kanjo_mvcc::{IndexDefinition, IndexEntry, Limits, MvccStore, ScanOptions, Snapshot, Version};
use kanjo_types::record::{Record, RowKey, Table};
use kanjo_types::relation::{Definition, Index, IndexKey, RelationKind, RelationRecord, UniqueKey};
use kanjo_types::row::{ReplacedRow, RowOrigin, RowRecord, Value, relation_bounds, row_key};
use kanjo_types::stored::Location;
use kanjo_types::{Hash, RelationId, UserId};
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;
use std::time::{Duration, Instant};

const TABLE: RelationId = RelationId(1);
const OWNER: UserId = UserId([1; 16]);

/// The index of the second column.
fn index() -> IndexDefinition {
    let key = UniqueKey { columns: vec![1], ..UniqueKey::default() };
    IndexDefinition::new(&Definition::default(), &key)
}

fn key(id: i64) -> RowKey {
    row_key(TABLE, [&Value::Integer(id)]).unwrap()
}

/// A row's id, its new value unless it is deleted, and the value that it replaces if it is staged.
type Change = (i64, Option<i64>, Option<i64>);

/// A store with one table, and the rows that it should have.
struct Subject {
    store: Arc<MvccStore>,
    rows: BTreeMap<i64, (u64, Change)>,
    /// The length of the text that precedes each value.
    padding: usize,
}

impl Subject {
    fn new(store: Arc<MvccStore>) -> Self {
        Self { store, rows: BTreeMap::new(), padding: 0 }
    }

    fn in_memory() -> Self {
        Self::new(Arc::new(MvccStore::in_memory(Limits::default())))
    }

    fn values(&self, id: i64, value: i64) -> Vec<Value> {
        vec![Value::Integer(id), Value::Text(format!("{}{value}", "x".repeat(self.padding)))]
    }

    fn apply_records(&self, records: Vec<(u64, Record)>) {
        let height = self.store.height() + 1;
        let rows = records.into_iter().map(|(number, record)| {
            let (table, key) = record.table_and_key().unwrap();
            let at = Location { height, position: 0 };
            let mut version = Version::from_record(&record, Hash::ZERO, at).unwrap();
            version.number = number;
            (table, key, version)
        });
        self.store.apply(height, written(rows)).unwrap();
    }

    fn apply(&mut self, changes: impl IntoIterator<Item = Change>) {
        let mut records = Vec::new();
        for change @ (id, value, replaced) in changes {
            let number = self.rows.get(&id).map_or(1, |(number, _)| number + 1);
            self.rows.insert(id, (number, change));
            let origin = replaced.map_or(RowOrigin::Direct, |old| {
                let (values, references) = (self.values(id, old), Vec::new());
                let replaced = Some(Box::new(ReplacedRow { writer: OWNER, values, references }));
                RowOrigin::Staged { tag: 1, replaced }
            });
            let (links, references) = Default::default();
            let (key, values) = (key(id), value.map(|value| self.values(id, value)));
            let row = RowRecord {
                relation: TABLE,
                key,
                links,
                writer: OWNER,
                values,
                references,
                origin,
            };
            records.push((number, Record::Row(row.into())));
        }
        self.apply_records(records);
    }

    fn declare(&self, has_index: bool) {
        let keys = vec![IndexKey { column: Some(1), ..IndexKey::default() }];
        let indexes = Vec::from_iter(has_index.then(|| Index { keys, ..Index::default() }));
        let kind = RelationKind::Table(Definition { indexes, ..Definition::default() });
        let record = RelationRecord::new(TABLE, OWNER, ("public", "t"), &kind);
        self.apply_records(vec![(1, Record::Relation(record.into()))]);
    }

    fn expected(&self) -> Vec<IndexEntry> {
        let rows = self.rows.values().map(|(_, change)| change);
        let values = rows.flat_map(|(id, new, old)| new.iter().chain(old).map(|it| (*id, *it)));
        let entries = values.filter_map(|(id, it)| index().entry(key(id), &self.values(id, it)));
        entries.collect::<BTreeSet<_>>().into_iter().collect()
    }

    fn snapshot(&self) -> Snapshot {
        self.store.snapshot().unwrap()
    }
}

/// Returns the entries that the snapshot's rows have, and the number of batches that it took.
fn scan(snapshot: &Snapshot, is_reversed: bool, limit: usize) -> (Vec<IndexEntry>, usize) {
    let (mut from, mut to, mut entries, mut batches) = (Vec::new(), vec![0xff], Vec::new(), 0);
    loop {
        let batch = snapshot.scan_index(TABLE, &index(), (&from, &to), is_reversed, limit);
        let Some(batch) = batch.unwrap() else { continue };
        batches += 1;
        for (entry, key, version) in batch.rows {
            let row = version.row().unwrap();
            let mut values = row.values.iter().chain(row.replaced().map(|old| &old.values));
            entries
                .extend(values.any(|it| index().entry(key, it).unwrap() == entry).then_some(entry));
        }
        match batch.reached {
            Some(reached) if is_reversed => to = reached.into(),
            Some(reached) => from = [&reached[..], &[0]].concat(),
            None => return (entries, batches),
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn an_index_has_the_rows_of_every_open_snapshot_in_order(
        blocks in prop::collection::vec(
            (prop::collection::vec((0..6i64, prop::option::of(0..4i64), prop::option::weighted(0.2, 0..4i64)), 0..5), 0..5u8),
            1..25,
        ),
        first_use in 0..25usize,
        // The longer entries do not fit into a key.
        padding in prop::sample::select(vec![0, 4_080, 5_000]),
        limit in 1..5usize,
    ) {
        let directory = tempfile::tempdir().unwrap();
        let mut it = Subject { padding, ..Subject::new(open(directory.path(), Limits::default())) };
        let mut snapshots = Vec::new();
        for (number, (changes, action)) in blocks.into_iter().enumerate() {
            it.apply(changes);
            match action {
                0 | 1 => snapshots.push((it.snapshot(), it.expected())),
                2 if !snapshots.is_empty() => drop(snapshots.swap_remove(number % snapshots.len())),
                3 => it.store.flush().unwrap(),
                _ => {}
            }
            for (snapshot, expected) in snapshots.iter().filter(|_| number >= first_use) {
                prop_assert_eq!(&scan(snapshot, false, limit).0, expected);
                prop_assert!(scan(snapshot, true, limit).0.iter().eq(expected.iter().rev()));
            }
        }
    }
}

#[test]
fn a_snapshot_lists_each_row_that_was_written_after_it_once() {
    for is_flushed in [false, true] {
        let directory = tempfile::tempdir().unwrap();
        let mut it = Subject::new(open(directory.path(), Limits::default()));
        let [old, new, newest] = [[1, 2], [2, 3], [2, 4]].map(|ids| {
            it.apply(ids.map(|id| (id, Some(0), None)));
            is_flushed.then(|| it.store.flush().unwrap());
            it.snapshot()
        });
        let last = [(3, key(2)), (3, key(4))];
        assert_eq!(old.later_changes(TABLE, None, 1).unwrap(), [(2, key(3))]);
        assert_eq!(old.later_changes(TABLE, Some((2, key(3))), 9).unwrap(), last);
        assert_eq!(new.later_changes(TABLE, None, 9).unwrap(), last);
        assert_eq!(newest.later_changes(TABLE, None, 9).unwrap(), []);
    }
}

#[test]
fn blocks_are_applied_while_an_index_is_built() {
    let mut it = Subject::in_memory();
    it.apply((0..5_000).map(|id| (id, Some(id % 7), None)));
    let mut steps = 0;
    while it.snapshot().scan_index(TABLE, &index(), (&[], &[0xff]), false, 1).unwrap().is_none() {
        steps += 1;
        it.apply([
            (steps, Some(-steps), None),
            (4_999 - steps, None, None),
            (5_000 + steps, Some(3), None),
        ]);
    }
    assert!(steps > 2, "the index is built in steps");
    assert_eq!(scan(&it.snapshot(), false, 100).0, it.expected());
}

#[test]
fn a_declared_index_is_complete_after_a_restart() {
    let directory = tempfile::tempdir().unwrap();
    let mut it = Subject::new(open(directory.path(), small_buffer()));
    it.declare(true);
    it.apply((0..2_000).map(|id| (id, Some(id), None)));
    let expected = it.expected();
    drop(it);
    let snapshot = open(directory.path(), small_buffer()).snapshot().unwrap();
    assert!(snapshot.scan_index(TABLE, &index(), (&[], &[0xff]), false, 1).unwrap().is_some());
    assert_eq!(scan(&snapshot, false, 100).0, expected);
}

#[test]
fn only_the_first_scan_of_an_emptied_queue_steps_over_its_finished_jobs() {
    let mut it = Subject::in_memory();
    it.declare(true);
    it.apply((0..20_000).map(|id| (id, Some(id), None)));
    it.apply((0..20_000).map(|id| (id, None, None)));
    // A scan pauses after some thousand dead entries, so the batches count them.
    let scan_rows = |snapshot: &Snapshot| {
        let ((first, last), mut found, mut batches) = (relation_bounds(TABLE), 0, 0);
        let options = ScanOptions { is_reversed: false, skips_deleted: true };
        let mut next = Some(Bound::Included(first));
        while let Some(from) = next {
            let (rows, rest) = snapshot.scan_with(Table::Rows, from, last, 9, options).unwrap();
            (found, batches, next) = (found + rows.len(), batches + 1, rest);
        }
        (found, batches)
    };
    assert!(scan_rows(&it.snapshot()).1 > 3 && scan(&it.snapshot(), false, 9).1 > 3);
    it.apply([(7_000, Some(7_000), None)]);
    assert_eq!(scan_rows(&it.snapshot()), (1, 1));
    assert_eq!(scan(&it.snapshot(), false, 9), (it.expected(), 1));
}

#[test]
fn compactions_free_the_entries_of_a_dropped_index() {
    let directory = tempfile::tempdir().unwrap();
    let mut it = Subject::new(open(directory.path(), Limits::default()));
    // All entries fit into one table.
    let bytes = || files(directory.path()).pop().unwrap().0;
    it.declare(true);
    it.apply((0..20_000).map(|id| (id, Some(id), None)));
    it.store.flush().unwrap();
    let with_index = bytes();
    it.declare(false);
    let deadline = Instant::now() + Duration::from_mins(2);
    while bytes() > with_index * 9 / 10 {
        assert!(Instant::now() < deadline, "{} of {with_index} bytes remain", bytes());
        it.apply((0..20_000).step_by(100).map(|id| (id, Some(0), None)));
        it.store.flush().unwrap();
    }
}
