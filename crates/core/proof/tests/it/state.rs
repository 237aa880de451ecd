//! Tests of the state tree against a reference that rehashes everything, one node at a time.
#![allow(missing_docs, clippy::expect_used, clippy::indexing_slicing, clippy::panic)]

use crate::common;

use common::*;
use kanjo_cache::{Budget, Flush, MemoryStore, Storage};
use kanjo_proof::{Leaf, LeafUpdate, StatePath, StatePathError, StateTree, merkle, state};
use kanjo_types::hash::{TAG_PARTITION, TAG_STATE, digest};
use kanjo_types::record::{PARTITIONS, RowKey};
use kanjo_types::{Hash, Table};
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

fn keyed(context: &str, bytes: &[u8]) -> [u8; 32] {
    *blake3::keyed_hash(&blake3::derive_key(context, &[]), bytes).as_bytes()
}

fn naive_leaf(leaf: &Leaf, table: u8, partition: u16) -> [u8; 32] {
    let mut bytes = Vec::new();
    bytes.extend(leaf.key.0.0);
    bytes.extend(leaf.next.0.0);
    bytes.extend(keyed("kanjo 2026 state row v1", &[leaf.row.0, [0; 32]].concat()));
    bytes.push(table);
    bytes.extend(partition.to_le_bytes());
    bytes.resize(128, 0);
    keyed("kanjo 2026 state leaf v1", &bytes)
}

fn naive_root(leaves: &Leaves) -> Hash {
    let bound = vec![Leaf::bound(RowKey::MAX)];
    let mut roots = Vec::new();
    // Also the tables that do not exist yet, so that adding one changes no root.
    for table in 0..64u8 {
        for partition in 0..PARTITIONS as u16 {
            let known = Table::ALL.get(usize::from(table));
            let leaves = known.and_then(|it| leaves.get(&(*it, partition))).unwrap_or(&bound);
            let mut level: Vec<[u8; 32]> =
                leaves.iter().map(|leaf| naive_leaf(leaf, table, partition)).collect();
            level.resize(leaves.len().next_power_of_two(), [0; 32]);
            while level.len() > 1 {
                let pair = |pair: &[[u8; 32]]| keyed("kanjo 2026 state node v1", &pair.concat());
                level = level.chunks(2).map(pair).collect();
            }
            let count = (leaves.len() as u64).to_le_bytes();
            let location = [&[table][..], &partition.to_le_bytes(), &count, &level[0]].concat();
            roots.push(digest(TAG_PARTITION, &[&location]));
        }
    }
    digest(TAG_STATE, &[&merkle::root(&roots).0])
}

fn loaded(leaves: &Leaves) -> StateTree {
    let mut tree = StateTree::new();
    for ((table, partition), leaves) in leaves {
        tree.load_partition(*table, *partition, leaves.iter().copied());
    }
    tree
}

fn a_leaf(number: u64) -> Leaf {
    let row = Hash(*blake3::hash(&number.to_le_bytes()).as_bytes());
    Leaf { key: RowKey(row), next: RowKey::MAX, row }
}

#[test]
fn the_empty_state_is_pinned() {
    let empty = StateTree::new();
    assert_eq!(empty.root(), naive_root(&BTreeMap::new()));
    let pinned = "cfb55b1a9bb626e936e3c586cb8e34b3d2d06e5b81eb8c1a54dfd1648dd73134";
    assert_eq!(empty.root().to_string(), pinned);
}

#[test]
fn a_fixed_sequence_is_pinned() {
    let mut ledger = Ledger::new(1, vec![]);
    let zero = Hash::ZERO;
    ledger.put((0..500).map(|number| wallet(number, zero)).collect());
    ledger.put((0..300).map(|number| balance(number, 1, 7, zero)).collect());
    ledger.put((100..700).map(|number| balance(number, 1, 8, zero)).collect());
    assert_eq!(ledger.tree.root(), naive_root(&ledger.leaves));
    let pinned = "ad4ff9da197f8cb117e5642313d5fb5b9d2ec725b9f6ef99d2135cd4141fa8eb";
    assert_eq!(ledger.tree.root().to_string(), pinned);
}

const KINDS: [Table; 3] = [Table::Tokens, Table::WalletStates, Table::Users];

#[test]
fn incremental_growth_matches_bulk_load_at_every_size() {
    let (table, mut grown) = (Table::Users, StateTree::new());
    let location = (table, 5);
    let mut leaves = BTreeMap::from([(location, vec![Leaf::bound(RowKey::MAX)])]);
    for number in 1..600u32 {
        leaves.get_mut(&location).expect("there").push(a_leaf(u64::from(number)));
        grown.update(&updates(&BTreeSet::from([(location, number)]), &leaves));
        assert_eq!(grown.root(), loaded(&leaves).root(), "{number}");
        assert_eq!(grown.leaves(table, 5), u64::from(number) + 1);
        if number < 20 {
            assert_eq!(grown.root(), naive_root(&leaves), "{number}");
        }
        for slot in (0..=number).filter(|_| number < 20 || number == 599) {
            let leaves = &leaves[&location];
            let path = grown.path(table, 5, slot).expect("a slot");
            assert_eq!(path.partitions.len(), 12);
            assert_eq!(path.root(&leaves[slot as usize].blind()), Ok(grown.root()));
            let other = leaves[(slot as usize + 1) % leaves.len()];
            assert_ne!(path.root(&other.blind()), Ok(grown.root()));
        }
    }
    assert_eq!(grown.root(), naive_root(&leaves));
    assert_eq!(grown.path(table, 5, 600), None);
    assert_eq!(grown.path(table, 64, 0), None);
    assert_eq!(grown.leaves(table, 64), 0);
}

#[test]
fn updates_to_all_partitions_give_each_thread_a_task() {
    let locations = || (0..64).map(|partition| (Table::WalletStates, partition));
    let all =
        locations().map(|location| (location, vec![Leaf::bound(RowKey::MAX), a_leaf(1)])).collect();
    let updates = updates(&locations().map(|location| (location, 1)).collect(), &all);
    for (max_tasks, expected) in [(0, 1), (1, 1), (2, 2), (3, 3), (16, 16), (1_000, 64)] {
        let mut found = 0;
        StateTree::new().update_parallel(&updates, max_tasks, |tasks| found = tasks.len());
        assert_eq!(found, expected);
    }
}

/// Trees of several tables, including their first and last partitions, share ancestors in the top
/// tree.
#[test]
fn trees_that_share_top_nodes_are_updated_together() {
    let locations: Vec<(Table, u16)> =
        Table::ALL.into_iter().flat_map(|table| [0, 1, 31, 62, 63].map(|p| (table, p))).collect();
    let mut tree = StateTree::new();
    let mut leaves = BTreeMap::new();
    for step in 1..4u32 {
        for chunk in [1, 3, locations.len()] {
            for locations in locations.chunks(chunk) {
                let mut changed = BTreeSet::new();
                for location in locations {
                    let bound = || vec![Leaf::bound(RowKey::MAX)];
                    let held = leaves.entry(*location).or_insert_with(bound);
                    let slot = held.len() as u32;
                    held.push(a_leaf(u64::from(slot * step) + u64::from(location.1)));
                    changed.insert((*location, slot));
                }
                tree.update(&updates(&changed, &leaves));
            }
            assert_eq!(tree.root(), naive_root(&leaves));
            assert_eq!(tree.root(), loaded(&leaves).root());
        }
    }
    for ((table, partition), leaves) in &leaves {
        let path = tree.path(*table, *partition, 1).expect("a slot");
        assert_eq!(path.root(&leaves[1].blind()), Ok(tree.root()));
    }
    tree.update(&[]);
    assert_eq!(tree.root(), naive_root(&leaves));
}

#[test]
#[should_panic(expected = "updated once")]
fn a_duplicate_slot_panics() {
    let leaf = a_leaf(1);
    let update = LeafUpdate { table: Table::Users, partition: 0, slot: 1, leaf };
    StateTree::new().update(&[update, update]);
}

#[test]
#[should_panic(expected = "without gaps")]
fn a_gap_in_slots_panics() {
    let leaf = a_leaf(1);
    let update = LeafUpdate { table: Table::Users, partition: 0, slot: 2, leaf };
    StateTree::new().update(&[update]);
}

#[test]
#[should_panic(expected = "above 63")]
fn an_out_of_range_partition_panics() {
    let leaf = a_leaf(1);
    let update = LeafUpdate { table: Table::Users, partition: 64, slot: 1, leaf };
    StateTree::new().update(&[update]);
}

#[test]
fn hostile_paths_are_refused() {
    let mut tree = StateTree::new();
    tree.load_partition(Table::Users, 3, (0..20).map(a_leaf));
    let good = tree.path(Table::Users, 3, 7).expect("a slot");
    let leaf = a_leaf(7);
    assert_eq!(good.root(&leaf.blind()), Ok(tree.root()));
    let with = |change: &dyn Fn(&mut StatePath)| {
        let mut path = good.clone();
        change(&mut path);
        path.root(&leaf.blind())
    };
    assert_eq!(with(&|path| path.partition = 64), Err(StatePathError::Partition(64)));
    for leaves in [0, u64::MAX, (1 << 32) + 1] {
        assert_eq!(with(&|path| path.leaves = leaves), Err(StatePathError::Leaves(leaves)));
    }
    assert!(matches!(with(&|path| path.slot = 20), Err(StatePathError::Slot { .. })));
    assert!(matches!(with(&|path| path.leaves = 1 << 32), Err(StatePathError::Depth { .. })));
    for length in [0, 4, 6, 33, 64, 1_000] {
        let deep = with(&|path| path.siblings.resize(length, Hash::ZERO));
        assert!(matches!(deep, Err(StatePathError::Depth { needed: 5, .. })));
        let long = with(&|path| path.partitions.resize(length, Hash::ZERO));
        assert!(matches!(long, Err(StatePathError::Partitions(_))));
    }
    // A different leaf count with the same depth gives a different root.
    assert_ne!(with(&|path| path.leaves = 21), Ok(tree.root()));
    assert_ne!(with(&|path| path.slot = 6), Ok(tree.root()));
}

#[test]
fn a_leaf_takes_a_little_more_than_a_digest_in_the_store() {
    let store = Arc::new(MemoryStore::default());
    let storage = Storage::new(store.clone(), Budget::of(0));
    let mut tree = StateTree::open(&storage);
    tree.load_partition(Table::Users, 9, (0..10_000).map(a_leaf));
    freeze(&storage, &mut tree).write().expect("written");
    tree.trim();
    let stored: usize = store.entries().iter().map(|(key, value)| key.len() + value.len()).sum();
    assert_eq!((stored / 10_000, storage.usage().bytes), (37, 0));
    assert_eq!(state::empty_subtree(0), Hash::ZERO);
}

fn freeze(storage: &Arc<Storage>, tree: &mut StateTree) -> Flush {
    let mut flush = Flush::new(storage, None);
    tree.freeze(&mut flush);
    flush
}

#[derive(Debug, Clone)]
enum Step {
    /// Resizes one of two partitions, and changes some of its leaves.
    Update {
        partition: u16,
        leaves: usize,
        changed: Vec<prop::sample::Index>,
    },
    Freeze,
    Write,
    Abandon,
    Trim,
    Reopen,
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    // The sizes at which a tree gains or loses a stored level are the most likely.
    let edge = prop::sample::select(&[1usize, 2, 7, 8, 9, 63, 64, 65, 511, 512, 513][..]);
    let update = (
        0..2u16,
        prop_oneof![edge, 1..600usize],
        prop::collection::vec(any::<prop::sample::Index>(), 0..4),
    );
    let step = prop_oneof![
        6 => update.prop_map(|(partition, leaves, changed)| Step::Update { partition, leaves, changed }),
        3 => Just(Step::Freeze),
        3 => Just(Step::Write),
        1 => Just(Step::Abandon),
        3 => Just(Step::Trim),
        1 => Just(Step::Reopen),
    ];
    prop::collection::vec(step, 1..40)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(40))]

    #[test]
    fn roots_and_paths_do_not_depend_on_the_cache(
        steps in steps(),
        bytes in prop::sample::select(&[0usize, 30_000, usize::MAX][..]),
    ) {
        let storage = Storage::new(Arc::new(MemoryStore::default()), Budget::of(bytes));
        let (mut tree, mut flush) = (StateTree::open(&storage), None);
        let (mut all, mut durable) = (Leaves::new(), Leaves::new());
        for (number, step) in (1u64..).zip(steps) {
            match step {
                Step::Update { partition, leaves: count, changed } => {
                    let location = (Table::Users, partition);
                    let leaves = all.entry(location).or_insert_with(|| vec![Leaf::bound(RowKey::MAX)]);
                    let changed = changed.iter().map(|it| it.index(count)).chain(leaves.len()..count);
                    let changed: BTreeSet<_> = changed.map(|slot| (location, slot as u32)).collect();
                    leaves.resize(count, a_leaf(0));
                    for (_, slot) in &changed {
                        leaves[*slot as usize] = a_leaf(number << 32 | u64::from(*slot));
                    }
                    tree.rollback(&[(Table::Users, partition, count as u64)], &updates(&changed, &all));
                }
                Step::Freeze => _ = flush.get_or_insert_with(|| (freeze(&storage, &mut tree), all.clone())),
                Step::Write => {
                    if let Some((mut flush, leaves)) = flush.take() {
                        flush.write().expect("written");
                        durable = leaves;
                    }
                }
                Step::Abandon => flush = None,
                Step::Trim => tree.trim(),
                Step::Reopen => (flush, all, tree) = (None, durable.clone(), StateTree::open(&storage)),
            }
            prop_assert_eq!(tree.root(), loaded(&all).root());
            for ((table, partition), leaves) in &all {
                for slot in [0, number as usize * 37 % leaves.len(), leaves.len() - 1] {
                    let path = tree.path(*table, *partition, slot as u32).expect("a slot");
                    prop_assert_eq!(path.root(&leaves[slot].blind()), Ok(tree.root()));
                }
            }
        }
        prop_assert_eq!(tree.root(), naive_root(&all));
    }

    #[test]
    fn batches_bulk_load_and_reference_agree(
        batches in prop::collection::vec(prop::collection::vec((0u64..200, 0u32..3), 0..150), 1..6),
    ) {
        let mut ledger = Ledger::new(1, vec![]);
        for (number, batch) in batches.iter().enumerate() {
            let rows = batch.iter().map(|(row, token)| match token {
                0 => user(*row, Hash::ZERO),
                token => balance(*row, *token, number as u128, Hash::ZERO),
            });
            ledger.put(rows.collect());
            prop_assert_eq!(ledger.tree.root(), naive_root(&ledger.leaves));
            prop_assert_eq!(ledger.tree.root(), loaded(&ledger.leaves).root());
        }
        for ((table, partition), leaves) in &ledger.leaves {
            for (slot, leaf) in leaves.iter().enumerate() {
                let path = ledger.path(*table, *partition, slot as u32);
                prop_assert_eq!(path.root(&leaf.blind()), Ok(ledger.tree.root()));
            }
        }
    }

    #[test]
    fn roots_do_not_depend_on_the_parallel_split(
        blocks in prop::collection::vec(
            prop::collection::vec((prop::sample::select(&KINDS[..]), 0u16..64, 1u32..150), 0..24),
            1..4,
        ),
        max_tasks in 0usize..9,
        left_undone in 0usize..3,
    ) {
        let (mut tree, mut all) = (StateTree::new(), Leaves::new());
        for block in blocks {
            let mut changed = BTreeSet::new();
            for (table, partition, more) in block {
                let location = (table, partition);
                let leaves = all.entry(location).or_insert_with(|| vec![Leaf::bound(RowKey::MAX)]);
                let new = leaves.len() as u32..leaves.len() as u32 + more;
                leaves.extend(new.clone().map(|slot| a_leaf(u64::from(slot * more))));
                changed.extend(new.map(|slot| (location, slot)));
            }
            tree.update_parallel(&updates(&changed, &all), max_tasks, |tasks| {
                assert!(tasks.len() <= max_tasks.max(1));
                std::thread::scope(|scope| {
                    for task in tasks.iter_mut().skip(left_undone) {
                        scope.spawn(|| task.update());
                    }
                });
            });
            prop_assert_eq!(tree.root(), naive_root(&all));
        }
    }

    #[test]
    fn rollback_and_regrowth_match_the_reference(
        table in prop::sample::select(&KINDS[..]),
        counts in prop::collection::vec((0u64..300, 0u64..300), 1..4),
    ) {
        // Truncate one partition and regrow it, so that its size crosses group boundaries.
        let location = (table, 0);
        let mut tree = StateTree::new();
        let mut all = BTreeMap::from([(location, vec![Leaf::bound(RowKey::MAX)])]);
        for (number, (more, left)) in (1u64..).zip(counts) {
            let leaves = all.get_mut(&location).expect("there");
            let (start, end) = (leaves.len() as u64, leaves.len() as u64 + more);
            leaves.extend((start..end).map(|slot| a_leaf(slot * number)));
            let new = (start..end).map(|slot| (location, slot as u32)).collect();
            tree.update(&updates(&new, &all));
            let left = left.min(end - 1) + 1;
            let leaves = all.get_mut(&location).expect("there");
            leaves.truncate(left as usize);
            // The last remaining leaf changes, as it does when its `next` key changes.
            leaves[left as usize - 1] = a_leaf(1_000 + number);
            let last = updates(&BTreeSet::from([(location, left as u32 - 1)]), &all);
            tree.rollback(&[(table, 0, left)], &last);
            prop_assert_eq!(tree.root(), naive_root(&all));
            prop_assert_eq!(tree.leaves(table, 0), left);
        }
    }
}
