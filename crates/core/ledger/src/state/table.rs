//! In-memory table in 64 partitions. Each partition stores its rows by slot and has a hash index
//! and an ordered index on the key.
//!
//! # Invariants
//! - A row never changes its slot. A new row takes the next one, starting at 1, or that of a row
//!   which it retires. Slot 0 is the lower bound, which sorts below every key.
//! - `order` links the slots of a partition in ascending key order, starting at slot 0.
//! - `index` is never iterated, because its hasher is randomly seeded against hash flooding. It
//!   stores only slots (5 bytes per row; the key is in the row), so that it stays in the CPU cache.

use crate::state::key_index::KeyIndex;
use borsh::{BorshDeserialize, BorshSerialize};
use hashbrown::{DefaultHashBuilder, HashTable};
use kanjo_proof::chunked::Chunked;
use kanjo_proof::state::{Leaf, leaf_group_size};
use kanjo_types::Hash;
use kanjo_types::invariant::{guaranteed, narrow};
use kanjo_types::record::{self, PARTITIONS, RowKey};
use kanjo_types::stored::Location;
use smallvec::SmallVec;
use std::hash::BuildHasher as _;

/// A row that can be stored in a [`Table`].
pub trait Row: Clone + BorshSerialize + BorshDeserialize + 'static {
    /// The key type. It must sort in the same order as its [`RowKey`].
    type Key: Copy + Ord + std::hash::Hash;
    /// The number of leaves that the table's state trees hash as one group.
    const LEAF_GROUP_LEN: u32 = 1;

    /// Returns the row's key.
    fn key(&self) -> Self::Key;
    /// Converts a key to the form used in the state trees.
    fn row_key(key: &Self::Key) -> RowKey;
    /// Returns the hash of the row's record.
    fn hash(&self) -> Hash;
    /// Returns the location of the row's version in the block log.
    fn location(&self) -> Location;
}

/// The size of the largest leaf group, which is that of the users table.
const LEAF_GROUP_MAX: usize = leaf_group_size(record::Table::Users) as usize;
const _: () = assert!(leaf_group_size(record::Table::Wallets) as usize <= LEAF_GROUP_MAX);

/// The leaves of one group.
pub type LeafGroup = SmallVec<[Leaf; LEAF_GROUP_MAX]>;

/// The address of a row in a table.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Slot {
    /// The partition number.
    pub partition: u16,
    /// The slot within the partition.
    pub slot: u32,
}

struct Partition<R: Row> {
    rows: Chunked<R>,
    index: HashTable<u32>,
    hasher: DefaultHashBuilder,
    order: KeyIndex,
    /// The number of inserts, updates and removals so far.
    changes: u64,
}

fn key_at<R: Row>(rows: &Chunked<R>, slot: u32) -> Option<R::Key> {
    rows.get((slot as usize).checked_sub(1)?).map(R::key)
}

/// Returns the function from slots to keys that the ordered index needs.
fn key_of<R: Row>(rows: &Chunked<R>) -> impl Fn(u32) -> RowKey {
    |slot| key_at(rows, slot).map_or(RowKey::MIN, |key| R::row_key(&key))
}

impl<R: Row> Partition<R> {
    fn new() -> Self {
        Self {
            rows: Chunked::default(),
            index: HashTable::new(),
            hasher: DefaultHashBuilder::default(),
            order: KeyIndex::default(),
            changes: 0,
        }
    }

    fn row(&self, slot: u32) -> Option<&R> {
        self.rows.get((slot as usize).checked_sub(1)?)
    }

    fn key(&self, slot: u32) -> Option<R::Key> {
        key_at(&self.rows, slot)
    }

    fn find(&self, key: &R::Key) -> Option<u32> {
        let matches_key = |slot: &u32| self.key(*slot).is_some_and(|other| other == *key);
        self.index.find(self.hasher.hash_one(key), matches_key).copied()
    }

    /// Adds the row at `slot`, which must exist, to the hash index.
    fn add_to_index(&mut self, slot: u32, key: &R::Key) {
        let (rows, hasher) = (&self.rows, &self.hasher);
        let hash_of = |slot: &u32| key_at(rows, *slot).map_or(0, |key| hasher.hash_one(key));
        self.index.insert_unique(hasher.hash_one(key), slot, hash_of);
    }

    fn leaf(&self, slot: u32) -> Option<Leaf> {
        let (key, row) = match slot {
            0 => (RowKey::MIN, Hash::ZERO),
            _ => self.row(slot).map(|row| (R::row_key(&row.key()), row.hash()))?,
        };
        let next = match self.order.successor(slot) {
            Some(next) => R::row_key(&self.key(next)?),
            None => RowKey::MAX,
        };
        Some(Leaf { key, next, row })
    }

    /// Returns the leaves in slot order, starting with the lower bound.
    fn leaves(&self) -> impl Iterator<Item = Leaf> {
        let Self { rows, order, .. } = self;
        // Successors are scattered in memory. A dense array of keys causes fewer cache misses.
        let keys: Vec<R::Key> = rows.iter().map(R::key).collect();
        // A separate tight loop lets the CPU overlap the cache misses.
        let next = order.links().map(|next| keys.get((next? as usize).checked_sub(1)?).copied());
        let next: Vec<Option<R::Key>> = next.collect();
        // Stream the leaves: collecting them all would take as much memory as the rows.
        let parts = rows.iter().map(|row| (R::row_key(&row.key()), row.hash()));
        let parts = std::iter::once((RowKey::MIN, Hash::ZERO)).chain(parts);
        parts.zip(next).map(|((key, row), next)| Leaf {
            key,
            next: next.map_or(RowKey::MAX, |next| R::row_key(&next)),
            row,
        })
    }

    /// Builds a partition from its rows in slot order. Keys must be distinct.
    fn from_rows(rows: Chunked<R>) -> Self {
        let count: u32 = narrow(rows.len(), "slots have 32 bits");
        let order = KeyIndex::build(count, key_of(&rows));
        let index = HashTable::with_capacity(rows.len());
        let mut partition = Self { rows, index, order, ..Self::new() };
        for slot in (1..).take(partition.rows.len()) {
            if let Some(key) = partition.key(slot) {
                partition.add_to_index(slot, &key);
            }
        }
        partition
    }

    /// Replaces the row at `slot` and returns the old version.
    fn replace(&mut self, slot: u32, row: R) -> Option<R> {
        self.changes += 1;
        Some(std::mem::replace(self.rows.get_mut((slot as usize).checked_sub(1)?)?, row))
    }

    /// Appends a row with a new key; returns its slot and its predecessor's.
    fn insert(&mut self, row: R) -> (u32, u32) {
        let key = row.key();
        self.changes += 1;
        self.rows.push(row);
        let (slot, before) = self.order.insert(&R::row_key(&key), key_of(&self.rows));
        self.add_to_index(slot, &key);
        (slot, before)
    }

    /// Replaces the row at `slot` by one with a new key. Returns the old row, and the slots that
    /// preceded it and now precede the new one.
    fn reuse(&mut self, slot: u32, row: R) -> Option<(R, [u32; 2])> {
        let (old_key, key) = (self.key(slot)?, row.key());
        let found = self.index.find_entry(self.hasher.hash_one(old_key), |other| *other == slot);
        found.ok()?.remove();
        let old_before = self.order.unlink(slot, &R::row_key(&old_key), key_of(&self.rows));
        let old = self.replace(slot, row)?;
        let before = self.order.link(slot, &R::row_key(&key), key_of(&self.rows));
        self.add_to_index(slot, &key);
        Some((old, [old_before, before]))
    }

    /// Removes the most recently added row. Returns it with the slot of its predecessor in key
    /// order.
    fn remove_last(&mut self) -> Option<(R, u32)> {
        let Self { rows, index, hasher, order, changes } = self;
        *changes += 1;
        let slot = u32::try_from(rows.len()).ok()?;
        let key = key_at(rows, slot)?;
        let found = index.find_entry(hasher.hash_one(key), |other| *other == slot);
        found.ok()?.remove();
        let before = order.remove_last(&R::row_key(&key), key_of(rows));
        Some((rows.pop()?, before))
    }
}

/// The rows of one partition with their indexes built. Building them is the expensive part of
/// opening a ledger and is independent of the other partitions.
pub struct IndexedRows<R: Row>(Partition<R>);

impl<R: Row> IndexedRows<R> {
    /// Indexes rows that are given in slot order. Keys must be distinct.
    #[must_use]
    pub fn new(rows: Chunked<R>) -> Self {
        Self(Partition::from_rows(rows))
    }

    /// Returns the leaves in slot order, like [`Table::leaves`].
    pub fn leaves(&self) -> impl Iterator<Item = Leaf> {
        self.0.leaves()
    }

    pub(crate) fn count(&self) -> usize {
        self.0.rows.len()
    }

    /// Returns the rows in slot order.
    pub fn rows(&self) -> impl Iterator<Item = &R> {
        self.0.rows.iter()
    }
}

/// The result of [`Table::put`].
pub struct PutResult<R> {
    /// The row's slot.
    pub slot: Slot,
    /// For a new row, the slot of its predecessor in key order, which now links to it.
    pub before: Option<Slot>,
    /// The version that was replaced, if any.
    pub old: Option<R>,
}

/// The undo records of one table, for a [rollback](Table::rollback).
pub(crate) struct TableUndo<R> {
    added: Vec<Slot>,
    /// The updated slots, with their old versions in `rows`. Two parallel lists avoid padding,
    /// since rows are aligned to cache lines.
    slots: Vec<Slot>,
    rows: Vec<R>,
    /// The reused slots, with the rows that were retired from them.
    pub retired: Vec<(Slot, R)>,
}

impl<R> Default for TableUndo<R> {
    fn default() -> Self {
        Self { added: Vec::new(), slots: Vec::new(), rows: Vec::new(), retired: Vec::new() }
    }
}

impl<R> TableUndo<R> {
    /// Reserves capacity for as many updated rows as `other` has.
    pub(crate) fn reserve_like(&mut self, other: &Self) {
        self.slots.reserve(other.slots.len());
        self.rows.reserve(other.rows.len());
    }

    /// Records the previous contents of a slot, which is `None` for a new row.
    pub(crate) fn record(&mut self, slot: Slot, old: Option<R>) {
        match old {
            Some(row) => {
                self.slots.push(slot);
                self.rows.push(row);
            }
            None => self.added.push(slot),
        }
    }
}

/// A table of the ledger, holding the latest version of each row.
pub struct Table<R: Row> {
    partitions: Box<[Partition<R>]>,
    count: usize,
}

impl<R: Row> Default for Table<R> {
    fn default() -> Self {
        Self { partitions: (0..PARTITIONS).map(|_| Partition::new()).collect(), count: 0 }
    }
}

impl<R: Row> Table<R> {
    fn partition(&self, partition: u16) -> &Partition<R> {
        let found = self.partitions.get(usize::from(partition));
        #[allow(clippy::expect_used)] // Partition numbers come from six bits of a key.
        found.expect("a partition number is below 64")
    }

    fn partition_mut(&mut self, partition: u16) -> &mut Partition<R> {
        let found = self.partitions.get_mut(usize::from(partition));
        #[allow(clippy::expect_used)] // Partition numbers come from six bits of a key.
        found.expect("a partition number is below 64")
    }

    /// Replaces a partition.
    pub fn load(&mut self, partition: u16, IndexedRows(ready): IndexedRows<R>) {
        let (old, new) = (self.partition(partition).rows.len(), ready.rows.len());
        let changes = self.changes(partition) + 1;
        *self.partition_mut(partition) = Partition { changes, ..ready };
        self.count = self.count - old + new;
    }

    /// Returns the slot of the row with `key`.
    #[must_use]
    pub fn find(&self, key: &R::Key) -> Option<Slot> {
        let partition = R::row_key(key).partition();
        let slot = self.partition(partition).find(key)?;
        Some(Slot { partition, slot })
    }

    /// Runs [`Table::find`] on a batch. Each stage (hashes, index buckets, slots, rows) is a
    /// separate tight loop, so that the CPU can overlap the cache misses.
    pub(crate) fn find_all(&self, keys: &[R::Key]) -> Vec<Option<Slot>> {
        let hashed = |key: &R::Key| {
            let partition = R::row_key(key).partition();
            let Partition { index, hasher, .. } = self.partition(partition);
            (partition, index, hasher.hash_one(key))
        };
        let hashed: Vec<_> = keys.iter().map(hashed).collect();
        let guesses = hashed.iter().map(|(_, index, hash)| index.find(*hash, |_| true));
        let guesses: Vec<_> = guesses.collect();
        let slots = (hashed.iter().zip(guesses))
            .map(|((partition, ..), slot)| Some(Slot { partition: *partition, slot: *slot? }));
        let mut found: Vec<_> = slots.collect();
        for (found, key) in found.iter_mut().zip(keys) {
            let key_at = |slot: Slot| self.partition(slot.partition).key(slot.slot);
            if found.is_some_and(|slot| key_at(slot).is_none_or(|other| other != *key)) {
                *found = self.find(key);
            }
        }
        found
    }

    /// Returns the row at `slot`.
    #[must_use]
    pub fn at(&self, slot: Slot) -> Option<&R> {
        self.partition(slot.partition).row(slot.slot)
    }

    /// Returns the row with `key`.
    #[must_use]
    pub fn get(&self, key: &R::Key) -> Option<&R> {
        self.at(self.find(key)?)
    }

    /// Replaces the row with the same key, or appends it.
    pub fn put(&mut self, row: R) -> PutResult<R> {
        let key = row.key();
        let partition = R::row_key(&key).partition();
        let part = self.partition_mut(partition);
        if let Some(slot) = part.find(&key) {
            let old = part.replace(slot, row);
            return PutResult { slot: Slot { partition, slot }, before: None, old };
        }
        let (slot, before) = part.insert(row);
        self.count += 1;
        let before = Some(Slot { partition, slot: before });
        PutResult { slot: Slot { partition, slot }, before, old: None }
    }

    /// Undoes `changes` in reverse order, calling `undone` with each removed version and the one
    /// restored in its place. Returns the slots whose leaves changed, some of which no longer
    /// exist.
    pub(crate) fn rollback(
        &mut self,
        changes: TableUndo<R>,
        mut undone: impl FnMut(&R, Option<&R>),
    ) -> Vec<Slot> {
        let TableUndo { added, slots, rows, retired } = changes;
        let mut touched = slots.clone();
        for (slot, old) in slots.into_iter().zip(rows).rev() {
            let new = self.replace(slot, old);
            new.into_iter().for_each(|new| undone(&new, self.at(slot)));
        }
        for slot in added.into_iter().rev() {
            let part = self.partition_mut(slot.partition);
            assert_eq!(
                part.rows.len(),
                slot.slot as usize,
                "rows are removed in reverse order of insertion"
            );
            if let Some((row, before)) = part.remove_last() {
                self.count -= 1;
                undone(&row, None);
                touched.extend([slot, Slot { slot: before, ..slot }]);
            }
        }
        // Last, because the block may have inserted a retired row's key again.
        for (slot, old) in retired.into_iter().rev() {
            let (new, changed) = self.reuse(slot, old);
            undone(&new, None);
            touched.extend(changed);
        }
        touched
    }

    /// Puts a row with a new key into `slot`, which must hold another. Returns that one and the
    /// slots whose leaves changed.
    pub(crate) fn reuse(&mut self, slot: Slot, row: R) -> (R, [Slot; 3]) {
        assert_eq!(R::row_key(&row.key()).partition(), slot.partition, "a key names its partition");
        let reused = self.partition_mut(slot.partition).reuse(slot.slot, row);
        let (old, [old_before, before]) = guaranteed(reused, "a reused slot holds a row");
        (old, [slot.slot, old_before, before].map(|number| Slot { slot: number, ..slot }))
    }

    /// Replaces the row at `slot` with one that has the same key, and returns the old one.
    pub(crate) fn replace(&mut self, slot: Slot, row: R) -> Option<R> {
        let part = self.partition_mut(slot.partition);
        assert!(part.key(slot.slot)? == row.key(), "a row keeps its slot");
        part.replace(slot.slot, row)
    }

    /// Returns the leaf of `slot` in its partition's state tree.
    #[must_use]
    pub fn leaf(&self, slot: Slot) -> Option<Leaf> {
        self.partition(slot.partition).leaf(slot.slot)
    }

    /// Returns all leaves of the group that contains `slot`.
    #[must_use]
    pub fn leaf_group(&self, slot: Slot) -> LeafGroup {
        let part = self.partition(slot.partition);
        let first = slot.slot - slot.slot % R::LEAF_GROUP_LEN;
        (first..).take(R::LEAF_GROUP_LEN as usize).map_while(|slot| part.leaf(slot)).collect()
    }

    /// Returns the leaves of a partition in slot order, starting with the lower bound.
    pub fn leaves(&self, partition: u16) -> impl Iterator<Item = Leaf> {
        self.partition(partition).leaves()
    }

    /// Returns the slot of the greatest key at or below `key` in the partition, or slot 0 if there
    /// is none.
    #[must_use]
    pub fn floor(&self, partition: u16, key: &R::Key) -> Slot {
        let Partition { rows, order, .. } = self.partition(partition);
        Slot { partition, slot: order.floor(&R::row_key(key), key_of(rows)) }
    }

    /// Returns the rows with keys from `first` to `last` in key order, within the partition of
    /// `first`.
    pub fn range<'a>(
        &'a self,
        first: &R::Key,
        last: &R::Key,
    ) -> impl Iterator<Item = &'a R> + use<'a, R> {
        let (from, to) = (R::row_key(first), R::row_key(last));
        let start = self.floor(from.partition(), first);
        let slots = std::iter::successors(Some(start), |slot| self.successor(*slot));
        slots
            .filter_map(|slot| self.at(slot))
            .skip_while(move |row| R::row_key(&row.key()) < from)
            .take_while(move |row| R::row_key(&row.key()) <= to)
    }

    /// Returns the slot after `slot` in key order.
    #[must_use]
    pub fn successor(&self, slot: Slot) -> Option<Slot> {
        let next = self.partition(slot.partition).order.successor(slot.slot)?;
        Some(Slot { slot: next, ..slot })
    }

    /// Returns the partition's modification counter. Its rows are unchanged as long as the counter
    /// is.
    pub(crate) fn changes(&self, partition: u16) -> u64 {
        self.partition(partition).changes
    }

    /// Returns the number of rows in a partition.
    pub(crate) fn rows_in(&self, partition: u16) -> usize {
        self.partition(partition).rows.len()
    }

    /// Returns the number of rows.
    #[must_use]
    pub fn len(&self) -> usize {
        self.count
    }

    /// Returns `true` if the table has no rows.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Returns the rows of a partition in slot order.
    #[must_use]
    pub fn rows(&self, partition: u16) -> &Chunked<R> {
        &self.partition(partition).rows
    }
}
