//! One partition of a table: its rows by key, with their slots and links, and its keys by slot.
//!
//! # Invariants
//! - The [unlinked](kanjo_proof::runs) rows have the last slots.
//! - If the table can have such rows, `by_key` has all its rows, also the linked ones. Looking for
//!   a new key is then a point read, and never a search among those of protocol 1.

use super::{PlacedLeaf, Row, Slot};
use borsh::{BorshDeserialize, BorshSerialize};
use kanjo_cache::{
    Cache, HashedMap, Head, Kind, Link, OrderedMap, Pool, Prefetch, Space, Value, Visitor,
};
use kanjo_proof::runs::{self, UNLINKED};
use kanjo_proof::state::{Leaf, LeafUpdate};
use kanjo_types::Hash;
use kanjo_types::invariant::{guaranteed, narrow};
use kanjo_types::record::{RowKey, Table};
use std::borrow::Cow;

/// The number of slots whose keys are one entry of the store.
const PAGE_SLOTS: u32 = 16;

#[derive(Clone, BorshSerialize, BorshDeserialize)]
pub(super) struct Stored<R> {
    pub slot: u32,
    pub row: R,
}

impl<R: Row> Value for Stored<R> {
    fn heap_bytes(&self) -> usize {
        self.row.heap_bytes()
    }

    fn touch(&self) -> u8 {
        self.slot as u8 ^ self.row.touch()
    }
}

/// What a slot holds. Retirement looks at many slots, and reads a row only if it can retire it.
#[derive(Clone, Copy, BorshSerialize, BorshDeserialize)]
pub(super) struct Occupant {
    pub key: RowKey,
    pub finished_ms: Option<u64>,
}

impl Occupant {
    pub(super) fn of<R: Row>(row: &R) -> Self {
        Self { key: R::row_key(&row.key()), finished_ms: row.finished_ms() }
    }
}

#[derive(Clone, BorshSerialize, BorshDeserialize)]
struct Page(Vec<Occupant>);

impl Value for Page {
    fn heap_bytes(&self) -> usize {
        PAGE_SLOTS as usize * size_of::<Occupant>()
    }
}

/// Returns the key of the page that has `slot`, and the slot's position there.
fn page_of(slot: u32) -> ([u8; 4], usize) {
    (((slot - 1) / PAGE_SLOTS).to_be_bytes(), ((slot - 1) % PAGE_SLOTS) as usize)
}

/// What must be known of a partition to open it.
#[derive(Debug, Clone, Copy, Default, BorshSerialize, BorshDeserialize)]
pub(crate) struct PartitionHead {
    linked: Head<32>,
    unlinked: u32,
    first_finished_ms: Option<u64>,
}

pub(super) struct Partition<R: Row> {
    table: Table,
    pub number: u16,
    pub linked: OrderedMap<32, Stored<R>>,
    by_key: Option<Box<HashedMap<32, Stored<R>>>>,
    unlinked: u32,
    slots: Cache<4, Page>,
    /// No row was finished before this time.
    pub first_finished_ms: Option<u64>,
}

pub(super) fn next_key(next: Option<&[u8; 32]>) -> RowKey {
    next.map_or(RowKey::MAX, |next| RowKey(Hash(*next)))
}

impl<R: Row> Partition<R> {
    pub(super) fn open(pool: &Pool, table: Table, number: u16, head: PartitionHead) -> Self {
        let PartitionHead { linked, unlinked, first_finished_ms } = head;
        let space = |kind| Space::new(kind, table as u8, number);
        let until_ms = (linked.len > 0 || unlinked > 0).then_some(u64::MAX);
        let by_key = || Box::new(HashedMap::new(pool, space(Kind::ExternalIds), until_ms));
        let (by_key, linked) =
            ((table == runs::TABLE).then(by_key), OrderedMap::new(pool, space(Kind::Rows), linked));
        let linked = if by_key.is_some() { linked.transient() } else { linked };
        let slots = Cache::new(pool, space(Kind::Slots));
        Self { table, number, linked, by_key, unlinked, slots, first_finished_ms }
    }

    pub(super) fn head(&self) -> PartitionHead {
        let Self { unlinked, first_finished_ms, .. } = *self;
        PartitionHead { linked: *self.linked.head(), unlinked, first_finished_ms }
    }

    pub(super) fn shards(&mut self, visit: &mut Visitor<'_>) {
        visit(&mut self.linked);
        self.by_key.iter_mut().for_each(|rows| visit(&mut **rows));
        visit(&mut self.slots);
    }

    pub(super) fn len(&self) -> u32 {
        narrow::<u32, _>(self.linked.head().len, "slots have 32 bits") + self.unlinked
    }

    #[inline]
    pub(super) fn get(&self, key: RowKey) -> Option<&Stored<R>> {
        match &self.by_key {
            None => Some(self.linked.get(&key.0.0)?.value),
            Some(rows) => rows.get_at(&key.0.0, 0),
        }
    }

    /// Returns the row of a key that must have one.
    pub(super) fn existing(&self, key: RowKey) -> &Stored<R> {
        match &self.by_key {
            None => self.linked.existing(&key.0.0).value,
            Some(rows) => rows.existing(&key.0.0),
        }
    }

    /// Names `key` to a prefetch, and returns its row, or its absence, once that is known.
    #[inline]
    pub(super) fn prefetch(&self, key: RowKey, prefetch: &mut Prefetch) -> Option<Option<&R>> {
        Some(match &self.by_key {
            None => self.linked.prefetch(&key.0.0, prefetch)?.map(|it| &it.row),
            Some(rows) => rows.prefetch(&key.0.0, 0, prefetch)?.map(|it| &it.row),
        })
    }

    /// Loads a few dozen rows of `table`, each in its own partition, into the CPU cache.
    pub(super) fn warm<'a>(table: Table, keys: impl Iterator<Item = (&'a Self, RowKey)>) {
        if table == runs::TABLE {
            HashedMap::warm(keys.filter_map(|(it, key)| Some((it.by_key.as_deref()?, key.0.0))));
        } else {
            OrderedMap::warm(keys.map(|(it, key)| (&it.linked, key.0.0)));
        }
    }

    /// Names to a prefetch what linking a row with `key` will read.
    pub(super) fn prefetch_new(&self, key: RowKey, prefetch: &mut Prefetch) {
        self.linked.prefetch_new(&key.0.0, prefetch);
        if let (page, 1..) = page_of(self.len() + 1) {
            self.slots.prefetch(&page, prefetch);
        }
    }

    /// Returns the rows from `first` to `last` in key order. They stay in memory until the next
    /// trim.
    pub(super) fn range(&self, first: RowKey, last: RowKey) -> impl Iterator<Item = &R> {
        let (first, last) = (first.0.0, last.0.0);
        let linked = self.by_key.is_none().then(|| self.linked.range(&first, last));
        let hashed = self.by_key.iter().flat_map(move |rows| {
            let keys = rows.scan(&first).map(|(key, _)| key).take_while(move |key| *key <= last);
            keys.map(|key| &rows.existing(&key).row)
        });
        linked.into_iter().flatten().map(|it| &it.value.row).chain(hashed)
    }

    /// Returns the rows from `first` on in key order, without filling the cache.
    pub(super) fn scan(&self, RowKey(Hash(first)): RowKey) -> impl Iterator<Item = Cow<'_, R>> {
        let linked = self.by_key.is_none().then(|| self.linked.scan(&first));
        let linked = linked.into_iter().flatten().map(|stored| match stored {
            Cow::Borrowed(stored) => Cow::Borrowed(&stored.row),
            Cow::Owned(stored) => Cow::Owned(stored.row),
        });
        let hashed = self.by_key.iter().flat_map(move |rows| rows.scan(&first));
        linked.chain(hashed.map(|(_, stored)| Cow::Owned(stored.row)))
    }

    fn place(&self, Stored { slot, row }: &Stored<R>, next: RowKey) -> PlacedLeaf {
        let leaf = Leaf { key: R::row_key(&row.key()), next, row: row.hash() };
        let slot = Slot { partition: self.number, slot: *slot };
        PlacedLeaf { slot, leaf, location: Some(row.location()) }
    }

    /// Returns the leaf of a linked row, or the bound leaf.
    pub(super) fn linked_leaf(&self, link: Option<Link<'_, 32, Stored<R>>>) -> PlacedLeaf {
        let Some(Link { next, value, .. }) = link else {
            let leaf = Leaf::bound(next_key(self.linked.head().first.as_ref()));
            let slot = Slot { partition: self.number, slot: 0 };
            return PlacedLeaf { slot, leaf, location: None };
        };
        self.place(value, next_key(next))
    }

    /// Returns the leaf of a row that must exist.
    pub(super) fn leaf(&self, key: RowKey) -> PlacedLeaf {
        let stored = (self.unlinked > 0).then(|| self.existing(key));
        match stored.filter(|it| u64::from(it.slot) > self.linked.head().len) {
            Some(stored) => self.place(stored, UNLINKED),
            None => self.linked_leaf(Some(self.linked.existing(&key.0.0))),
        }
    }

    fn update(&self, PlacedLeaf { slot, leaf, .. }: PlacedLeaf) -> LeafUpdate {
        LeafUpdate { table: self.table, partition: self.number, slot: slot.slot, leaf }
    }

    /// Returns the current leaf of the linked row with `key`, or the bound leaf.
    fn update_of(&self, key: Option<[u8; 32]>) -> LeafUpdate {
        self.update(self.linked_leaf(key.map(|key| self.linked.existing(&key))))
    }

    pub(super) fn occupant(&self, slot: u32) -> Option<&Occupant> {
        let (page, position) = (1..=self.len()).contains(&slot).then(|| page_of(slot))?;
        self.slots.existing(&page).0.get(position)
    }

    /// Records what a slot holds, which is an existing one or the next.
    pub(super) fn occupy(&mut self, slot: u32, occupant: Occupant, is_new: bool) {
        let (page, position) = page_of(slot);
        self.first_finished_ms =
            self.first_finished_ms.into_iter().chain(occupant.finished_ms).min();
        if is_new && position == 0 {
            let mut occupants = Vec::with_capacity(PAGE_SLOTS as usize);
            occupants.push(occupant);
            return self.slots.set(&page, Some(Page(occupants)));
        }
        // A rollback leaves the occupants that it removed at the end of the page.
        self.slots.update(&page, |Page(page)| match page.get_mut(position) {
            Some(old) => *old = occupant,
            None => page.push(occupant),
        });
    }

    /// Adds a row with a new key, and links it.
    pub(super) fn link(&mut self, key: RowKey, stored: Stored<R>, changed: &mut Vec<LeafUpdate>) {
        let key = key.0.0;
        self.by_key.iter_mut().for_each(|rows| rows.set(&key, Some(&stored)));
        let before = self.linked.insert(key, stored);
        assert!(before != Some(key), "a new row has a new key");
        changed.extend([self.update_of(before), self.update_of(Some(key))]);
    }

    /// Adds a row whose leaf names the key `next`, in the next slot. Nothing is searched.
    pub(super) fn append(&mut self, row: R, next: RowKey, changed: &mut Vec<LeafUpdate>) {
        let (key, stored) = (R::row_key(&row.key()).0.0, Stored { slot: self.len() + 1, row });
        changed.push(self.update(self.place(&stored, next)));
        self.by_key.iter_mut().for_each(|rows| rows.set(&key, Some(&stored)));
        if next == UNLINKED && self.by_key.is_some() {
            self.unlinked += 1;
            return;
        }
        self.linked.restore(key, (next != RowKey::MAX).then_some(next.0.0), stored);
        if self.linked.head().first == Some(key) {
            changed.push(self.update_of(None));
        }
    }

    /// Removes the row with `key`, which must exist, and be the last if there are unlinked rows.
    pub(super) fn remove(&mut self, key: RowKey, changed: &mut Vec<LeafUpdate>) -> Stored<R> {
        let unlinked = (self.unlinked > 0).then(|| self.existing(key).clone());
        self.by_key.iter_mut().for_each(|rows| rows.set(&key.0.0, None));
        if let Some(stored) = unlinked {
            self.unlinked -= 1;
            return stored;
        }
        let (stored, before) = guaranteed(self.linked.remove(&key.0.0), "the row exists");
        changed.push(self.update_of(before));
        stored
    }
}
