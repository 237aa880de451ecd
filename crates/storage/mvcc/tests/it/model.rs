//! Model-based tests of the MVCC store, against a model that keeps a full copy for each snapshot.

#![allow(clippy::unwrap_used)] // Allowed in tests.

use crate::common::{files, open, small_buffer, written};
use kanjo_mvcc::{
    Changes, Content, Limits, MvccStore, ScanOptions, Snapshot, SnapshotError, StoreError, Version,
};
use kanjo_types::record::{RowKey, Table};
use kanjo_types::stored::Location;
use kanjo_types::{Hash, UserId};
use proptest::prelude::*;
use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

fn key(number: u8) -> RowKey {
    RowKey(Hash([number.wrapping_mul(37); 32]))
}

fn version(number: u64, height: u64, value: u8) -> Version {
    let at = Location { height, position: u32::from(value) };
    Version::new(number, Hash([value; 32]), at, Content::Wallet(UserId([value; 16])))
}

/// Returns the changes that write `value` to these rows, which every block writes.
fn block(height: u64, numbers: std::ops::Range<u8>, value: u8) -> Changes {
    let row = |number| (Table::Wallets, key(number), version(height + 1, height, value));
    Changes { cursor: vec![value], ..written(numbers.map(row)) }
}

#[derive(Debug, Clone)]
enum Step {
    /// The rows that a block retires, if they exist, and those that it then writes.
    Block(Vec<u8>, Vec<(u8, u8)>),
    Open,
    Drop(usize),
    Flush,
    Reopen,
}

fn step() -> impl Strategy<Value = Step> {
    let retired = prop::collection::vec(0u8..24, 0..4);
    let written = prop::collection::vec((0u8..24, any::<u8>()), 0..6);
    prop_oneof![
        4 => (retired, written).prop_map(|(retired, written)| Step::Block(retired, written)),
        3 => Just(Step::Open),
        2 => any::<usize>().prop_map(Step::Drop),
        2 => Just(Step::Flush),
        1 => Just(Step::Reopen),
    ]
}

type Model = BTreeMap<RowKey, Version>;

fn all(snapshot: &Snapshot, batch: usize) -> Vec<(RowKey, Version)> {
    let (mut rows, mut from) = (Vec::new(), Bound::Unbounded);
    loop {
        let (found, next) = snapshot.scan(Table::Wallets, from, RowKey::MAX, batch).unwrap();
        assert!(found.len() <= batch);
        rows.extend(found);
        match next {
            Some(next) => from = next,
            None => return rows,
        }
    }
}

fn check(snapshot: &Snapshot, model: &Model, batch: usize) {
    let expected: Vec<_> = model.iter().map(|(key, version)| (*key, version.clone())).collect();
    assert_eq!(all(snapshot, batch), expected);
    let back = ScanOptions { is_reversed: true, skips_deleted: false };
    let (last, _) =
        snapshot.scan_with(Table::Wallets, Bound::Unbounded, RowKey::MIN, batch, back).unwrap();
    assert!(last.iter().eq(expected.iter().rev().take(batch)));
    for number in 0..24 {
        let found = snapshot.get(Table::Wallets, &key(number)).unwrap();
        assert_eq!(found.as_ref(), model.get(&key(number)));
    }
}

/// Applies a block to the model, and returns its changes.
fn change(now: &mut Model, height: u64, retired: Vec<u8>, rows: Vec<(u8, u8)>) -> Changes {
    let retired = retired.into_iter().map(key).filter(|key| now.remove(key).is_some());
    let retired = retired.map(|key| (Table::Wallets, key)).collect();
    let rows = rows.into_iter().map(|(number, value)| {
        let new = version(now.get(&key(number)).map_or(1, |old| old.number + 1), height, value);
        now.insert(key(number), new.clone());
        (Table::Wallets, key(number), new)
    });
    Changes { retired, ..written(rows) }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn a_snapshot_sees_exactly_its_height(
        loaded in prop::collection::vec((0u8..24, any::<u8>()), 0..10),
        steps in prop::collection::vec(step(), 0..60),
        batch in 1usize..7,
    ) {
        let directory = tempfile::tempdir().unwrap();
        let (mut store, mut now) = (open(directory.path(), small_buffer()), Model::new());
        store.load(change(&mut now, 3, Vec::new(), loaded)).unwrap();
        store.start(3).unwrap();
        let mut snapshots: Vec<(Snapshot, Model)> = Vec::new();
        for step in steps {
            match step {
                Step::Block(retired, rows) => {
                    let height = store.height() + 1;
                    store.apply(height, change(&mut now, height, retired, rows)).unwrap();
                }
                Step::Open => snapshots.push((store.snapshot().unwrap(), now.clone())),
                Step::Drop(which) if !snapshots.is_empty() => {
                    snapshots.swap_remove(which % snapshots.len());
                }
                Step::Drop(_) => {}
                Step::Flush => store.flush().unwrap(),
                Step::Reopen => {
                    let height = store.height();
                    snapshots.clear();
                    drop(store);
                    store = open(directory.path(), small_buffer());
                    prop_assert_eq!(store.height(), height);
                }
            }
            prop_assert_eq!(store.rows(Table::Wallets), now.len());
            snapshots.iter().for_each(|(snapshot, model)| check(snapshot, model, batch));
        }
        check(&store.snapshot().unwrap(), &now, batch);
    }

    #[test]
    fn a_range_has_what_lies_between_its_bounds(
        numbers in prop::collection::btree_set(0u8..24, 0..24),
        from in 0u8..24,
        to in 0u8..24,
        excluded in any::<bool>(),
    ) {
        let store = Arc::new(MvccStore::in_memory(Limits::default()));
        numbers.iter().for_each(|it| store.load(block(0, *it..*it + 1, 0)).unwrap());
        let (low, high) = (key(from), key(to));
        let bound = if excluded { Bound::Excluded(low) } else { Bound::Included(low) };
        let (found, next) =
            store.snapshot().unwrap().scan(Table::Wallets, bound, high, 100).unwrap();
        prop_assert!(next.is_none());
        let mut expected: Vec<RowKey> = numbers.iter().map(|number| key(*number)).collect();
        expected.sort();
        expected.retain(|key| (if excluded { *key > low } else { *key >= low }) && *key <= high);
        let found: Vec<RowKey> = found.into_iter().map(|(key, _)| key).collect();
        prop_assert_eq!(found, expected);
    }
}

#[test]
fn an_old_snapshot_expires() {
    let limits = Limits { snapshot_age_max: Duration::ZERO, ..Limits::default() };
    let store = Arc::new(MvccStore::in_memory(limits));
    let snapshot = store.snapshot().unwrap();
    std::thread::sleep(Duration::from_millis(2));
    store.apply(1, block(1, 1..2, 2)).unwrap();
    assert_eq!(snapshot.get(Table::Wallets, &key(1)), Err(SnapshotError::Expired(0)));
    let scanned = snapshot.scan(Table::Wallets, Bound::Unbounded, RowKey::MAX, 9);
    assert_eq!(scanned.unwrap_err(), SnapshotError::Expired(0));
}

#[test]
fn the_oldest_snapshots_expire_when_they_retain_too_many_buffers() {
    let directory = tempfile::tempdir().unwrap();
    let store = open(directory.path(), Limits { retained_bytes_max: 50_000, ..Limits::default() });
    // Each snapshot retains about 20,000 bytes.
    let snapshots = [1, 2, 3, 4].map(|height| {
        store.apply(height, block(height, 0..80, 0)).unwrap();
        let snapshot = store.snapshot().unwrap();
        store.flush().unwrap();
        snapshot
    });
    assert_eq!(snapshots.each_ref().map(|it| it.check().is_ok()), [false, false, true, true]);
}

#[test]
fn a_long_report_outlives_any_number_of_flushes() {
    let directory = tempfile::tempdir().unwrap();
    let store = open(directory.path(), Limits { retained_bytes_max: 50_000, ..small_buffer() });
    store.apply(1, block(1, 0..80, 1)).unwrap();
    let report = store.snapshot().unwrap();
    (2..100).for_each(|height| store.apply(height, block(height, 0..80, 2)).unwrap());
    let rows = all(&report, 7);
    assert_eq!(rows.len(), 80);
    assert!(rows.iter().all(|(_, version)| version.at().height == 1));
}

#[test]
fn a_crash_leaves_the_rows_and_the_cursor_of_the_last_flush() {
    let [running, crashed] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let store = open(running.path(), Limits::default());
    store.load(block(0, 0..4, 7)).unwrap();
    store.start(0).unwrap();
    store.apply(1, block(1, 0..4, 8)).unwrap();
    store.flush().unwrap();
    store.apply(2, block(2, 0..4, 9)).unwrap();
    kanjo_testing::copy_dir(running.path(), crashed.path());
    let resumed = open(crashed.path(), Limits::default());
    assert_eq!((resumed.height(), resumed.cursor()), (1, vec![8]));
    assert!(all(&resumed.snapshot().unwrap(), 9).iter().all(|(_, it)| *it == version(2, 1, 8)));
}

#[test]
fn a_damaged_store_returns_no_wrong_row_and_is_not_opened_again() {
    let directory = tempfile::tempdir().unwrap();
    open(directory.path(), Limits::default()).apply(1, block(1, 0..250, 1)).unwrap();
    let (_, table) = files(directory.path()).pop().unwrap();
    let mut bytes = std::fs::read(&table).unwrap();
    let position = bytes.len() / 3;
    bytes[position] ^= 1;
    std::fs::write(&table, bytes).unwrap();
    let read_all = || -> Result<_, SnapshotError> {
        let store = Arc::new(MvccStore::open(directory.path(), Limits::default())?);
        store.snapshot()?.scan(Table::Wallets, Bound::Unbounded, RowKey::MAX, 250)
    };
    assert!(matches!(read_all(), Err(SnapshotError::Store(StoreError::Damaged(_)))));
    let again = MvccStore::open(directory.path(), Limits::default());
    assert!(matches!(again, Err(StoreError::Damaged(_))));
    MvccStore::delete(directory.path()).unwrap();
    assert!(read_all().unwrap().0.is_empty());
}

#[test]
fn no_more_snapshots_than_allowed_are_open() {
    let store = Arc::new(MvccStore::in_memory(Limits { snapshots_max: 2, ..Limits::default() }));
    let held = [store.snapshot().unwrap(), store.snapshot().unwrap()];
    assert_eq!(store.snapshot().unwrap_err(), SnapshotError::TooMany(2));
    drop(held);
    assert!(store.snapshot().is_ok());
}

#[test]
fn concurrent_readers_see_whole_blocks() {
    let directory = tempfile::tempdir().unwrap();
    let store = open(directory.path(), small_buffer());
    store.load(block(0, 0..16, 0)).unwrap();
    let blocks = 200u8;
    std::thread::scope(|scope| {
        scope.spawn(|| {
            (1..=blocks)
                .for_each(|it| store.apply(it.into(), block(it.into(), 0..16, it)).unwrap());
        });
        for _ in 0..2 {
            scope.spawn(|| {
                while store.height() < blocks.into() {
                    let snapshot = store.snapshot().unwrap();
                    let rows = all(&snapshot, 5);
                    assert_eq!(rows.len(), 16);
                    assert!(rows.iter().all(|(_, it)| it.at().height == snapshot.height()));
                }
            });
        }
    });
}
