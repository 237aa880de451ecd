//! A table: rows by slot, an index by key, and the order of keys, in 64 partitions.
//!
//! # Invariants
//! - A row keeps its slot for ever; slots are given in order of creation, from 1. Slot 0 is the
//!   bound below every key.
//! - `order` links the slots of a partition by ascending key, from slot 0 on.
//! - `index` is for look-up only and never walked: its hasher is seeded at random against crafted
//!   keys. It holds slots alone (5 bytes a row; the key is in the row), so that it stays in the
//!   processor's caches.

use crate::order::Order;
use crate::spill::{Spill, Spilled};
use borsh::{BorshDeserialize, BorshSerialize};
use hashbrown::{DefaultHashBuilder, HashTable};
use kanjo_proof::chunked::Chunked;
use kanjo_proof::state::{Leaf, leaves_together};
use kanjo_types::Hash;
use kanjo_types::record::{self, PARTITIONS, RowKey};
use kanjo_types::stored::Location;
use smallvec::SmallVec;
use std::borrow::Cow;
use std::hash::BuildHasher as _;
use std::ops::{Deref, Range};
use std::sync::Arc;

/// What a table needs to know of its rows.
pub trait Row: Clone + BorshSerialize + BorshDeserialize + 'static {
    /// Where they are.
    type Rows: Rows<Self>;
    /// Key of a row; sorts as its [`RowKey`] does.
    type Key: Copy + Ord + std::hash::Hash;
    /// How many leaves come together in the table's trees.
    const TOGETHER: u32 = 1;
    /// Bytes that a row has [outside of memory](crate::spill).
    const SPILLED_BYTES: usize = 0;

    /// The row's key.
    fn key(&self) -> Self::Key;
    /// The key's form in the trees.
    fn row_key(key: &Self::Key) -> RowKey;
    /// Hash of the row's record.
    fn hash(&self) -> Hash;
    /// Where the row's version was made.
    fn made_at(&self) -> Location;
}

/// The rows of a partition in the order in which they came, by position from 0.
pub trait Rows<R: Row>: Default + From<Chunked<R>> {
    /// A row as long as it is looked at.
    type Held<'a>: Deref<Target = R>
    where
        Self: 'a;

    /// How many rows there are.
    fn count(&self) -> usize;
    /// The row at a position.
    fn get(&self, at: usize) -> Option<Self::Held<'_>>;
    /// Its key.
    fn key(&self, at: usize) -> Option<R::Key>;
    /// Hashes of the rows at neighbouring positions, as far as there are any.
    fn hashes(&self, at: Range<usize>) -> SmallVec<[Hash; TOGETHER_MAX]>;
    /// Puts another one there; gives back the old one.
    fn replace(&mut self, at: usize, row: R) -> Option<R>;
    /// Appends a row.
    fn push(&mut self, row: R);
    /// Takes the last row away.
    fn pop(&mut self) -> Option<R>;
    /// All rows, in pieces.
    fn pieces(&self) -> impl Iterator<Item = Cow<'_, [R]>>;
}

/// Rows in memory.
impl<R: Row> Rows<R> for Chunked<R> {
    type Held<'a> = &'a R;

    fn count(&self) -> usize {
        self.len()
    }

    fn get(&self, at: usize) -> Option<&R> {
        Chunked::get(self, at)
    }

    fn key(&self, at: usize) -> Option<R::Key> {
        Chunked::get(self, at).map(R::key)
    }

    fn hashes(&self, at: Range<usize>) -> SmallVec<[Hash; TOGETHER_MAX]> {
        at.map_while(|at| Chunked::get(self, at)).map(R::hash).collect()
    }

    fn replace(&mut self, at: usize, row: R) -> Option<R> {
        self.get_mut(at).map(|place| std::mem::replace(place, row))
    }

    fn push(&mut self, row: R) {
        Chunked::push(self, row);
    }

    fn pop(&mut self) -> Option<R> {
        Chunked::pop(self)
    }

    fn pieces(&self) -> impl Iterator<Item = Cow<'_, [R]>> {
        Chunked::pieces(self).map(Cow::Borrowed)
    }
}

/// Most leaves that come together: those of users.
pub(crate) const TOGETHER_MAX: usize = leaves_together(record::Table::Users) as usize;
const _: () = assert!(leaves_together(record::Table::Wallets) as usize <= TOGETHER_MAX);

/// Leaves that come together.
pub type Leaves = SmallVec<[Leaf; TOGETHER_MAX]>;

/// A row of a table as long as it is looked at: a reference, but where rows may be outside of
/// memory.
pub type Held<'a, R> = <<R as Row>::Rows as Rows<R>>::Held<'a>;

/// A place in a table.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Slot {
    /// Which partition.
    pub partition: u16,
    /// Which slot in it.
    pub slot: u32,
}

struct Partition<R: Row> {
    rows: R::Rows,
    index: HashTable<u32>,
    hasher: DefaultHashBuilder,
    order: Order,
    /// How often a row came, changed or went.
    changes: u64,
}

fn key_at<R: Row>(rows: &R::Rows, slot: u32) -> Option<R::Key> {
    rows.key((slot as usize).checked_sub(1)?)
}

/// The key of a slot, as the order needs it.
fn key_of<R: Row>(rows: &R::Rows) -> impl Fn(u32) -> RowKey {
    |slot| key_at::<R>(rows, slot).map_or(RowKey::MIN, |key| R::row_key(&key))
}

impl<R: Row> Partition<R> {
    fn new() -> Self {
        Self {
            rows: R::Rows::default(),
            index: HashTable::new(),
            hasher: DefaultHashBuilder::default(),
            order: Order::default(),
            changes: 0,
        }
    }

    fn row(&self, slot: u32) -> Option<Held<'_, R>> {
        self.rows.get((slot as usize).checked_sub(1)?)
    }

    fn key(&self, slot: u32) -> Option<R::Key> {
        key_at::<R>(&self.rows, slot)
    }

    fn find(&self, key: &R::Key) -> Option<u32> {
        let is_it = |slot: &u32| self.key(*slot).is_some_and(|other| other == *key);
        self.index.find(self.hasher.hash_one(key), is_it).copied()
    }

    /// Takes the row at `slot`, which must be there, into the index.
    fn add_to_index(&mut self, slot: u32, key: &R::Key) {
        let (rows, hasher) = (&self.rows, &self.hasher);
        let hash_of = |slot: &u32| key_at::<R>(rows, *slot).map_or(0, |key| hasher.hash_one(key));
        self.index.insert_unique(hasher.hash_one(key), slot, hash_of);
    }

    /// A leaf without the hash of its row.
    fn links(&self, slot: u32) -> Option<Leaf> {
        let key = if slot == 0 { RowKey::MIN } else { R::row_key(&self.key(slot)?) };
        let next = match self.order.following(slot) {
            Some(next) => R::row_key(&self.key(next)?),
            None => RowKey::MAX,
        };
        Some(Leaf { key, next, row: Hash::ZERO })
    }

    fn leaf(&self, slot: u32) -> Option<Leaf> {
        let row = if slot == 0 { Hash::ZERO } else { self.row(slot)?.hash() };
        Some(Leaf { row, ..self.links(slot)? })
    }

    /// Leaves by slot, the bound first.
    fn leaves(&self) -> impl Iterator<Item = Leaf> {
        let Self { rows, order, .. } = self;
        // The next row is anywhere in memory. Its key is found sooner among keys alone.
        let keys: Vec<Option<R::Key>> = (0..rows.count()).map(|at| rows.key(at)).collect();
        // In a short loop of their own, so that no look into memory waits for the one before.
        let next = order.links().map(|next| *keys.get((next? as usize).checked_sub(1)?)?);
        let next: Vec<Option<R::Key>> = next.collect();
        // All leaves at once would take as much memory as the rows.
        let of = |row: &R| (R::row_key(&row.key()), row.hash());
        let parts = rows.pieces().flat_map(move |piece| piece.iter().map(of).collect::<Vec<_>>());
        let parts = std::iter::once((RowKey::MIN, Hash::ZERO)).chain(parts);
        parts.zip(next).map(|((key, row), next)| Leaf {
            key,
            next: next.map_or(RowKey::MAX, |next| R::row_key(&next)),
            row,
        })
    }

    /// A partition from its rows in slot order. Keys must be distinct.
    fn from_rows(rows: R::Rows) -> Self {
        let count = u32::try_from(rows.count()).unwrap_or(u32::MAX);
        let order = Order::of(count, key_of::<R>(&rows));
        let index = HashTable::with_capacity(rows.count());
        let mut partition = Self { rows, index, order, ..Self::new() };
        for slot in (1..).take(partition.rows.count()) {
            if let Some(key) = partition.key(slot) {
                partition.add_to_index(slot, &key);
            }
        }
        partition
    }

    /// Puts another version at a slot; gives back the old one.
    fn replace(&mut self, slot: u32, row: R) -> Option<R> {
        self.changes += 1;
        self.rows.replace((slot as usize).checked_sub(1)?, row)
    }

    /// Appends a row with a new key; returns its slot and its predecessor's.
    fn insert(&mut self, row: R) -> (u32, u32) {
        let key = row.key();
        self.changes += 1;
        self.rows.push(row);
        let (slot, before) = self.order.insert(&R::row_key(&key), key_of::<R>(&self.rows));
        self.add_to_index(slot, &key);
        (slot, before)
    }

    /// Takes away the row that came last; gives it back with the slot whose link led to it.
    fn take_last(&mut self) -> Option<(R, u32)> {
        let Self { rows, index, hasher, order, changes } = self;
        *changes += 1;
        let slot = u32::try_from(rows.count()).ok()?;
        let key = key_at::<R>(rows, slot)?;
        let found = index.find_entry(hasher.hash_one(key), |other| *other == slot);
        found.ok()?.remove();
        let before = order.remove_last(&R::row_key(&key), key_of::<R>(rows));
        Some((rows.pop()?, before))
    }
}

/// Rows of a partition, sorted and indexed: what takes time when a ledger is opened, and needs none
/// of its other parts.
pub struct Ready<R: Row>(Partition<R>);

impl<R: Row> Ready<R> {
    /// Rows in slot order. Keys must be distinct.
    #[must_use]
    pub fn new(rows: Chunked<R>) -> Self {
        Self::of(rows.into())
    }

    /// The same, wherever they are.
    #[must_use]
    pub fn of(rows: R::Rows) -> Self {
        Self(Partition::from_rows(rows))
    }

    /// As [`Table::leaves`].
    pub fn leaves(&self) -> impl Iterator<Item = Leaf> {
        self.0.leaves()
    }

    pub(crate) fn count(&self) -> usize {
        self.0.rows.count()
    }
}

impl<R: Row<Rows = Chunked<R>>> Ready<R> {
    /// The rows.
    pub fn rows(&self) -> impl Iterator<Item = &R> {
        self.0.rows.iter()
    }
}

/// What became of a row that was put into a table.
pub struct Put<R> {
    /// Where it is.
    pub slot: Slot,
    /// Of a new row, the slot whose link now leads to it.
    pub before: Option<Slot>,
    /// The version that was there.
    pub old: Option<R>,
}

/// What changed in a table, to be [taken back](Table::take_back).
pub(crate) struct Changes<R> {
    added: Vec<Slot>,
    /// Where rows changed, and as what: side by side, since rows are aligned to cache lines.
    slots: Vec<Slot>,
    rows: Vec<R>,
}

impl<R> Default for Changes<R> {
    fn default() -> Self {
        Self { added: Vec::new(), slots: Vec::new(), rows: Vec::new() }
    }
}

impl<R> Changes<R> {
    /// Makes room for as many changed rows as `other` has.
    pub(crate) fn reserve_as(&mut self, other: &Self) {
        self.slots.reserve(other.slots.len());
        self.rows.reserve(other.rows.len());
    }

    /// Notes what was at a slot before.
    pub(crate) fn note(&mut self, slot: Slot, old: Option<R>) {
        match old {
            Some(row) => {
                self.slots.push(slot);
                self.rows.push(row);
            }
            None => self.added.push(slot),
        }
    }
}

/// All rows of a table.
pub struct Table<R: Row> {
    partitions: Vec<Partition<R>>,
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
        #[allow(clippy::expect_used)] // As above.
        found.expect("a partition number is below 64")
    }

    /// Replaces a partition.
    pub fn load(&mut self, partition: u16, Ready(ready): Ready<R>) {
        let (old, new) = (self.partition(partition).rows.count(), ready.rows.count());
        let changes = self.changes(partition) + 1;
        *self.partition_mut(partition) = Partition { changes, ..ready };
        self.count = self.count - old + new;
    }

    /// Where the row with `key` is.
    #[must_use]
    pub fn find(&self, key: &R::Key) -> Option<Slot> {
        let partition = R::row_key(key).partition();
        let slot = self.partition(partition).find(key)?;
        Some(Slot { partition, slot })
    }

    /// As [`Table::find`], for many: the processor looks into memory for several at a time, as long
    /// as little is done in between. So each step is a short loop of its own: hashes, places in
    /// the index, the slots there, rows.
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

    /// The row at `slot`.
    #[must_use]
    pub fn at(&self, slot: Slot) -> Option<Held<'_, R>> {
        self.partition(slot.partition).row(slot.slot)
    }

    /// The row with `key`.
    #[must_use]
    pub fn get(&self, key: &R::Key) -> Option<Held<'_, R>> {
        self.at(self.find(key)?)
    }

    /// Replaces the row with the same key, or appends it.
    pub fn put(&mut self, row: R) -> Put<R> {
        let key = row.key();
        let partition = R::row_key(&key).partition();
        let part = self.partition_mut(partition);
        if let Some(slot) = part.find(&key) {
            let old = part.replace(slot, row);
            return Put { slot: Slot { partition, slot }, before: None, old };
        }
        let (slot, before) = part.insert(row);
        self.count += 1;
        let before = Some(Slot { partition, slot: before });
        Put { slot: Slot { partition, slot }, before, old: None }
    }

    /// Takes changes back, the last first. `undone` is given each version that goes and the one
    /// that is there again. Gives the slots whose leaves are others now; some are no more.
    pub(crate) fn take_back(
        &mut self,
        changes: Changes<R>,
        mut undone: impl FnMut(&R, Option<&R>),
    ) -> Vec<Slot> {
        let Changes { added, slots, rows } = changes;
        let mut touched = slots.clone();
        for (slot, old) in slots.into_iter().zip(rows).rev() {
            let new = self.replace(slot, old);
            new.into_iter().for_each(|new| undone(&new, self.at(slot).as_deref()));
        }
        for slot in added.into_iter().rev() {
            let part = self.partition_mut(slot.partition);
            assert_eq!(part.rows.count(), slot.slot as usize, "rows go in the reverse order");
            if let Some((row, before)) = part.take_last() {
                self.count -= 1;
                undone(&row, None);
                touched.extend([slot, Slot { slot: before, ..slot }]);
            }
        }
        touched
    }

    /// Replaces the row at `slot` by one with the same key; gives back the old one.
    pub(crate) fn replace(&mut self, slot: Slot, row: R) -> Option<R> {
        let part = self.partition_mut(slot.partition);
        assert!(part.key(slot.slot)? == row.key(), "a row keeps its slot");
        part.replace(slot.slot, row)
    }

    /// The leaf of `slot` in its partition's tree.
    #[must_use]
    pub fn leaf(&self, slot: Slot) -> Option<Leaf> {
        self.partition(slot.partition).leaf(slot.slot)
    }

    /// The leaves that come together with that of `slot`, itself included.
    #[must_use]
    pub fn beside(&self, slot: Slot) -> Leaves {
        let part = self.partition(slot.partition);
        let first = slot.slot - slot.slot % R::TOGETHER;
        let bound = (first == 0).then_some(Hash::ZERO);
        // A row's position is one below its slot.
        let last = first as usize + R::TOGETHER as usize - 1;
        let rows = part.rows.hashes((first as usize).saturating_sub(1)..last);
        let leaf = |(slot, row)| Some(Leaf { row, ..part.links(slot)? });
        (first..).zip(bound.into_iter().chain(rows)).filter_map(leaf).collect()
    }

    /// Leaves of a partition by slot, the bound first.
    pub fn leaves(&self, partition: u16) -> impl Iterator<Item = Leaf> {
        self.partition(partition).leaves()
    }

    /// Rows of a partition by slot, in pieces.
    pub fn pieces(&self, partition: u16) -> impl Iterator<Item = Cow<'_, [R]>> {
        self.partition(partition).rows.pieces()
    }

    /// The slot of the greatest key at or below `key` in the partition (slot 0 when there is none).
    #[must_use]
    pub fn floor(&self, partition: u16, key: &R::Key) -> Slot {
        let Partition { rows, order, .. } = self.partition(partition);
        Slot { partition, slot: order.floor(&R::row_key(key), key_of::<R>(rows)) }
    }

    /// The slot after `slot` in key order.
    #[must_use]
    pub fn following(&self, slot: Slot) -> Option<Slot> {
        let next = self.partition(slot.partition).order.following(slot.slot)?;
        Some(Slot { slot: next, ..slot })
    }

    /// How often rows of a partition came, changed or went: as long as this is the same, they are.
    pub(crate) fn changes(&self, partition: u16) -> u64 {
        self.partition(partition).changes
    }

    /// How many rows a partition has.
    pub(crate) fn rows_in(&self, partition: u16) -> usize {
        self.partition(partition).rows.count()
    }

    /// How many rows there are.
    #[must_use]
    pub fn len(&self) -> usize {
        self.count
    }

    /// True without rows.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }
}

impl<R: Row<Rows = Chunked<R>>> Table<R> {
    /// Rows of a partition by slot.
    #[must_use]
    pub fn rows(&self, partition: u16) -> &Chunked<R> {
        &self.partition(partition).rows
    }
}

impl<R: Row<Rows = Spilled<R>>> Table<R> {
    /// From here on, rows of a partition go there when there are many.
    pub(crate) fn spill_to(&mut self, partition: u16, spill: &Arc<dyn Spill>) {
        self.partition_mut(partition).rows.spill_to(spill);
    }

    /// The row at `slot`, unless it is outside of memory.
    pub(crate) fn in_memory(&self, slot: Slot) -> Option<&R> {
        self.partition(slot.partition).rows.in_memory((slot.slot as usize).checked_sub(1)?)
    }
}
