//! Model-based tests of the MVCC store, against a model that keeps a full copy for each snapshot.

#![allow(clippy::unwrap_used)] // Allowed in tests.

use kanjo_mvcc::{Content, Limits, MvccStore, Snapshot, SnapshotError, Version};
use kanjo_types::record::{RowKey, Table};
use kanjo_types::stored::Location;
use kanjo_types::{Access, Hash, PublicKey, UserId};
use proptest::prelude::*;
use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

/// The keys of two numbers that differ by this are in the same partition.
const TWIN: u8 = 128;

fn key(number: u8) -> RowKey {
    let mut bytes = [0u8; 32];
    bytes[0] = (number % TWIN).wrapping_mul(37);
    bytes[31] = number;
    RowKey(Hash(bytes))
}

fn version(height: u64, value: u8) -> Version {
    let at = Location { height, position: u32::from(value) };
    Version::new(height + 1, Hash([value; 32]), at, Content::Wallet(UserId([value; 16])))
}

#[derive(Debug, Clone)]
enum Step {
    /// The rows that a block retires, if they exist, and those that it then writes.
    Block(Vec<u8>, Vec<(u8, u8)>),
    Open,
    Drop(usize),
    CollectGarbage,
}

fn step() -> impl Strategy<Value = Step> {
    let retired = prop::collection::vec(0u8..24, 0..4);
    let written = prop::collection::vec((0u8..24, any::<u8>()), 0..6);
    prop_oneof![
        4 => (retired, written).prop_map(|(retired, written)| Step::Block(retired, written)),
        3 => Just(Step::Open),
        2 => any::<usize>().prop_map(Step::Drop),
        1 => Just(Step::CollectGarbage),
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
    let (last, _) =
        snapshot.scan_back(Table::Wallets, Bound::Unbounded, RowKey::MIN, batch).unwrap();
    assert!(last.iter().eq(expected.iter().rev().take(batch)));
    for number in 0..24 {
        let found = snapshot.get(Table::Wallets, &key(number)).unwrap();
        assert_eq!(found.as_ref(), model.get(&key(number)));
    }
}

proptest! {
    #[test]
    fn a_snapshot_sees_exactly_its_height(
        loaded in prop::collection::vec((0u8..24, any::<u8>()), 0..10),
        steps in prop::collection::vec(step(), 0..60),
        batch in 1usize..7,
    ) {
        let view = Arc::new(MvccStore::new(Limits::default()));
        let mut now = Model::new();
        for (number, value) in loaded {
            view.load(Table::Wallets, key(number), version(3, value));
            now.insert(key(number), version(3, value));
        }
        view.start(3);
        let mut open: Vec<(Snapshot, Model)> = Vec::new();
        for step in steps {
            match step {
                Step::Block(retired, mut rows) => {
                    let height = view.height() + 1;
                    for number in retired {
                        if now.remove(&key(number)).is_some() {
                            view.retire(height, Table::Wallets, key(number));
                            // A new row of the same partition takes the slot.
                            rows.push((number + TWIN, number));
                        }
                    }
                    let rows: Vec<_> = rows
                        .into_iter()
                        .map(|(number, value)| (Table::Wallets, key(number), version(height, value)))
                        .collect();
                    now.extend(rows.iter().map(|(_, key, version)| (*key, version.clone())));
                    view.apply(height, rows);
                    prop_assert!(!open.is_empty() || view.rows(Table::Wallets) == now.len());
                }
                Step::Open => open.push((view.snapshot().unwrap(), now.clone())),
                Step::Drop(which) if !open.is_empty() => {
                    open.swap_remove(which % open.len());
                }
                Step::Drop(_) => {}
                Step::CollectGarbage => view.collect_garbage(),
            }
            prop_assert!(view.rows(Table::Wallets) >= now.len());
            open.iter().for_each(|(snapshot, model)| check(snapshot, model, batch));
        }
        open.clear();
        view.collect_garbage();
        prop_assert_eq!(view.multi_version_rows(), 0, "no old versions remain without snapshots");
        prop_assert_eq!(view.rows(Table::Wallets), now.len(), "nor do retired rows");
        check(&view.snapshot().unwrap(), &now, batch);
    }

    #[test]
    fn a_range_has_what_lies_between_its_bounds(
        numbers in prop::collection::btree_set(0u8..24, 0..24),
        from in 0u8..24,
        to in 0u8..24,
        excluded in any::<bool>(),
    ) {
        let view = Arc::new(MvccStore::new(Limits::default()));
        for number in &numbers {
            view.load(Table::Wallets, key(*number), version(0, *number));
        }
        let (low, high) = (key(from), key(to));
        let bound = if excluded { Bound::Excluded(low) } else { Bound::Included(low) };
        let (found, next) =
            view.snapshot().unwrap().scan(Table::Wallets, bound, high, 100).unwrap();
        prop_assert!(next.is_none());
        let mut expected: Vec<RowKey> = numbers.iter().map(|number| key(*number)).collect();
        expected.sort();
        expected.retain(|key| (if excluded { *key > low } else { *key >= low }) && *key <= high);
        let found: Vec<RowKey> = found.into_iter().map(|(key, _)| key).collect();
        prop_assert_eq!(found, expected);
    }
}

#[test]
fn an_old_snapshot_expires_and_releases_its_versions() {
    let limits = Limits { snapshots_max: 4, snapshot_age_max: Duration::ZERO, ..Limits::default() };
    let view = Arc::new(MvccStore::new(limits));
    view.load(Table::Wallets, key(1), version(0, 1));
    let snapshot = view.snapshot().unwrap();
    std::thread::sleep(Duration::from_millis(2));
    view.apply(1, [(Table::Wallets, key(1), version(1, 2))]);
    assert_eq!(view.multi_version_rows(), 0);
    assert_eq!(snapshot.get(Table::Wallets, &key(1)), Err(SnapshotError::Expired(0)));
    let scanned = snapshot.scan(Table::Wallets, Bound::Unbounded, RowKey::MAX, 9);
    assert_eq!(scanned.unwrap_err(), SnapshotError::Expired(0));
}

#[test]
fn the_memory_of_rows_counts_only_their_newest_versions() {
    let user = |height| {
        let access = Access::Single(PublicKey::Ed25519([1; 32]));
        let mut version = version(height, 1);
        version.content = Content::User(Arc::new((access, UserId([1; 16]))));
        version
    };
    let (store, one) = (MvccStore::new(Limits::default()), MvccStore::row_bytes_min(Table::Users));
    for number in [1, 2, 2, 3] {
        store.load(Table::Users, key(number), user(0));
    }
    store.unload(Table::Users, key(3));
    store.start(0);
    assert_eq!(store.row_bytes(), 2 * one);
    store.apply(1, [2, 3, 3].map(|number| (Table::Users, key(number), user(1))));
    assert_eq!(store.row_bytes(), 3 * one);
    store.retire(2, Table::Users, key(2));
    store.apply(2, [(Table::Users, key(2 + TWIN), user(2))]);
    assert_eq!(store.row_bytes(), 3 * one);
}

#[test]
fn no_more_snapshots_than_allowed_are_open() {
    let limits = Limits { snapshots_max: 2, ..Limits::default() };
    let view = Arc::new(MvccStore::new(limits));
    let held = [view.snapshot().unwrap(), view.snapshot().unwrap()];
    assert_eq!(view.snapshot().unwrap_err(), SnapshotError::TooMany(2));
    drop(held);
    assert!(view.snapshot().is_ok());
}

#[test]
fn concurrent_readers_see_whole_blocks() {
    let view = Arc::new(MvccStore::new(Limits::default()));
    for number in 0..16 {
        view.load(Table::Wallets, key(number), version(0, 0));
    }
    let blocks = 2_000u64;
    std::thread::scope(|scope| {
        scope.spawn(|| {
            for height in 1..=blocks {
                let value = u8::try_from(height % 251).unwrap();
                // Every row of a block has the same value.
                let rows =
                    (0..16).map(|number| (Table::Wallets, key(number), version(height, value)));
                view.apply(height, rows);
            }
        });
        for _ in 0..2 {
            scope.spawn(|| {
                while view.height() < blocks {
                    let snapshot = view.snapshot().unwrap();
                    let height = snapshot.height();
                    for _ in 0..3 {
                        let rows = all(&snapshot, 5);
                        assert_eq!(rows.len(), 16);
                        assert!(rows.iter().all(|(_, version)| version.at().height == height));
                    }
                }
            });
        }
    });
    view.collect_garbage();
    assert_eq!(view.multi_version_rows(), 0);
}
