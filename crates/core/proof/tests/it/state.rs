//! Tests of the state tree against a reference that rehashes everything, one node at a time.
#![allow(missing_docs, clippy::expect_used, clippy::indexing_slicing, clippy::panic)]

use crate::common;

use common::*;
use kanjo_proof::{
    BuiltTree, Leaf, LeafUpdate, StatePath, StatePathError, StateTree, merkle, state,
};
use kanjo_types::hash::{TAG_PARTITION, TAG_STATE, digest};
use kanjo_types::record::{PARTITIONS, RowKey};
use kanjo_types::{Hash, Table};
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};

fn keyed(context: &str, bytes: &[u8]) -> [u8; 32] {
    *blake3::keyed_hash(&blake3::derive_key(context, &[]), bytes).as_bytes()
}

fn naive_leaf(leaf: &Leaf, table: Table, partition: u16) -> [u8; 32] {
    let mut bytes = Vec::new();
    bytes.extend(leaf.key.0.0);
    bytes.extend(leaf.next.0.0);
    bytes.extend(keyed("kanjo 2026 state row v1", &[leaf.row.0, [0; 32]].concat()));
    bytes.push(table as u8);
    bytes.extend(partition.to_le_bytes());
    bytes.resize(128, 0);
    keyed("kanjo 2026 state leaf v1", &bytes)
}

fn naive_root(leaves: &Leaves) -> Hash {
    let bound = vec![Leaf::bound(RowKey::MAX)];
    let mut roots = Vec::new();
    for table in Table::ALL {
        for partition in 0..PARTITIONS as u16 {
            let leaves = leaves.get(&(table, partition)).unwrap_or(&bound);
            let mut level: Vec<[u8; 32]> =
                leaves.iter().map(|leaf| naive_leaf(leaf, table, partition)).collect();
            level.resize(leaves.len().next_power_of_two(), [0; 32]);
            while level.len() > 1 {
                let pair = |pair: &[[u8; 32]]| keyed("kanjo 2026 state node v1", &pair.concat());
                level = level.chunks(2).map(pair).collect();
            }
            let count = (leaves.len() as u64).to_le_bytes();
            let location =
                [&[table as u8][..], &partition.to_le_bytes(), &count, &level[0]].concat();
            roots.push(digest(TAG_PARTITION, &[&location]));
        }
    }
    // Positions of the unused tables.
    roots.resize(4_096, Hash::ZERO);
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
    let pinned = "7492dbb9ce46647167a4cbf0c83d13ac8a6cc79be7d56ab27b715e17934970c9";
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
    let pinned = "5eed773078090800b49dc71c5c82e7f1a272236f1244c93944d5e0bf2332fceb";
    assert_eq!(ledger.tree.root().to_string(), pinned);
}

/// One table for each leaf group size.
const KINDS: [Table; 3] = [Table::Tokens, Table::WalletStates, Table::Users];

#[test]
fn incremental_growth_matches_bulk_load_at_every_size() {
    for table in KINDS {
        let location = (table, 5);
        let mut grown = StateTree::new();
        let mut leaves = BTreeMap::from([(location, vec![Leaf::bound(RowKey::MAX)])]);
        for number in 1..300u32 {
            leaves.get_mut(&location).expect("there").push(a_leaf(u64::from(number)));
            grown.update(&updates(&BTreeSet::from([(location, number)]), &leaves));
            assert_eq!(grown.root(), loaded(&leaves).root(), "{table:?}, {number}");
            assert_eq!(grown.leaves(table, 5), u64::from(number) + 1);
            if number < 20 {
                assert_eq!(grown.root(), naive_root(&leaves), "{table:?}, {number}");
            }
            for slot in (0..=number).filter(|_| number < 20 || number == 299) {
                let leaves = &leaves[&location];
                let path = grown.path(table, 5, slot, state::leaf_group(table, slot, leaves));
                let path = path.expect("a slot");
                assert_eq!(path.partitions.len(), 12);
                assert_eq!(path.root(&leaves[slot as usize].blind()), Ok(grown.root()));
                let other = leaves[(slot as usize + 1) % leaves.len()];
                assert_ne!(path.root(&other.blind()), Ok(grown.root()));
            }
        }
        assert_eq!(grown.root(), naive_root(&leaves));
        let last = state::leaf_group(table, 299, &leaves[&location]);
        assert_eq!(grown.path(table, 5, 300, last), None);
        assert_eq!(grown.path(table, 64, 0, last), None);
        assert_eq!(grown.leaves(table, 64), 0);
    }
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

#[test]
fn a_tree_is_rebuilt_from_its_base_level() {
    for table in KINDS {
        let location = (table, 5);
        let (mut tree, mut rebuilt) = (StateTree::new(), StateTree::new());
        let mut leaves = BTreeMap::from([(location, vec![Leaf::bound(RowKey::MAX)])]);
        for number in 1..300u32 {
            leaves.get_mut(&location).expect("there").push(a_leaf(u64::from(number)));
            let updates = updates(&BTreeSet::from([(location, number)]), &leaves);
            tree.update(&updates);
            rebuilt.update(&updates);
            assert_eq!(rebuilt.root(), tree.root(), "{table:?}, {number}");
            let base_level = borsh::to_vec(&tree.base_level(table, 5).expect("a partition"));
            let mut base_level = base_level.expect("bytes");
            let nodes = (number + 1).div_ceil(state::leaf_group_size(table));
            if !nodes.is_multiple_of(8) {
                // Corrupt the padding beyond the last leaf, which must be ignored.
                base_level.iter_mut().rev().take(32).for_each(|byte| *byte = 7);
            }
            let built = |leaves| {
                let base_level = borsh::from_slice(&base_level).expect("the base level decodes");
                BuiltTree::from_base_level(table, 5, leaves, base_level)
            };
            assert!(built(u64::from(number)).is_none(), "the tree has one more leaf");
            rebuilt = StateTree::new();
            rebuilt.put(built(u64::from(number) + 1).expect("a tree"));
            assert_eq!(rebuilt.root(), tree.root(), "{table:?}, {number}");
        }
        // The empty nodes of a truncated tree are dropped.
        let few = &leaves[&location][..5];
        let slots = 0u32..5;
        let updates = slots.zip(few).map(|(slot, leaf)| {
            let (table, partition) = location;
            LeafUpdate { table, partition, slot, leaf: *leaf }
        });
        tree.rollback(&[(table, 5, 5)], &updates.collect::<Vec<_>>());
        let built = BuiltTree::from_base_level(
            table,
            5,
            5,
            tree.base_level(table, 5).expect("a partition"),
        );
        rebuilt.put(built.expect("a tree"));
        assert_eq!(rebuilt.root(), tree.root());
        assert_eq!(rebuilt.root(), loaded(&BTreeMap::from([(location, few.to_vec())])).root());
    }
}

#[test]
fn path_is_none_for_a_wrong_leaf_group() {
    for (table, count) in [(Table::Users, 5), (Table::Users, 100), (Table::WalletStates, 100)] {
        let leaves: Vec<Leaf> = (0..count).map(a_leaf).collect();
        let mut tree = StateTree::new();
        tree.load_partition(table, 3, leaves.iter().copied());
        let mut group = state::leaf_group(table, 4, &leaves).to_vec();
        assert!(tree.path(table, 3, 4, &group).is_some());
        group[0] = a_leaf(count);
        assert_eq!(tree.path(table, 3, 4, &group), None);
        assert_eq!(tree.path(table, 3, 4, &[]), None);
    }
}

#[test]
#[should_panic(expected = "given together")]
fn an_incomplete_leaf_group_panics() {
    let mut tree = StateTree::new();
    tree.load_partition(Table::Users, 0, (0..20).map(a_leaf));
    let update = |slot| LeafUpdate { table: Table::Users, partition: 0, slot, leaf: a_leaf(1) };
    tree.update(&[update(8), update(9)]);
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
        let group = state::leaf_group(*table, 1, leaves);
        let path = tree.path(*table, *partition, 1, group).expect("a slot");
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
    let group: Vec<Leaf> = (0..8).map(a_leaf).collect();
    let good = tree.path(Table::Users, 3, 7, &group).expect("a slot");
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
fn memory_per_leaf_is_at_most_a_third_of_a_digest() {
    for (table, least) in [(Table::WalletStates, 914_000), (Table::Users, 457_000)] {
        let mut tree = StateTree::new();
        let before = tree.memory_bytes();
        tree.load_partition(table, 9, (0..100_000).map(a_leaf));
        let added = tree.memory_bytes() - before;
        // Allow less than one chunk of spare capacity per level.
        assert!((least..least + 850_000).contains(&added), "{added}");
    }
    assert_eq!(state::empty_subtree(0), Hash::ZERO);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(40))]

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
