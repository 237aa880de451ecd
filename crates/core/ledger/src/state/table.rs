//! A table in 64 partitions, whose rows are in the state store behind a cache.
//!
//! Each partition keeps its rows by key, with their slots and the links of the state tree's leaves,
//! and its keys by slot. A method that must read the store [unwinds](kanjo_cache::Storage::guard)
//! if that fails.
//!
//! # Invariants
//! - A row never changes its slot. A new row takes the next one, starting at 1, or that of a row
//!   which it retires. Slot 0 is the lower bound, which sorts below every key.
//! - `changed` ends with the current content of every leaf that changed since it was last taken.

use crate::state::past::PastRows;
use borsh::{BorshDeserialize, BorshSerialize};
use kanjo_cache::{Cache, Head, Kind, Link, OrderedMap, Pool, Prefetch, Space, Value, Visitor};
use kanjo_proof::state::{Leaf, LeafUpdate};
use kanjo_types::Hash;
use kanjo_types::invariant::{guaranteed, narrow};
use kanjo_types::record::{self, PARTITIONS, RowKey};
use kanjo_types::stored::Location;
use std::borrow::Cow;

/// The number of slots whose keys are one entry of the store.
const PAGE_SLOTS: u32 = 16;

/// A row that can be stored in a [`Table`].
pub trait Row: Value {
    /// The key type.
    type Key: Copy + Eq;

    /// Returns the row's key.
    fn key(&self) -> Self::Key;
    /// Converts a key to the form used in the state trees.
    fn row_key(key: &Self::Key) -> RowKey;
    /// Returns the hash of the row's record.
    fn hash(&self) -> Hash;
    /// Returns the location of the row's version in the block log.
    fn location(&self) -> Location;
    /// Returns the ledger time at which the row was finished, if it was.
    fn finished_ms(&self) -> Option<u64> {
        None
    }
}

/// The address of a row in a table.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Slot {
    /// The partition number.
    pub partition: u16,
    /// The slot within the partition.
    pub slot: u32,
}

/// A leaf of a state tree, with its place there and the place of its row in the block log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PlacedLeaf {
    /// The leaf's slot.
    pub slot: Slot,
    /// The leaf.
    pub leaf: Leaf,
    /// The location of the row's version; `None` for a partition's bound leaf.
    pub location: Option<Location>,
}

#[derive(Clone, BorshSerialize, BorshDeserialize)]
struct Stored<R> {
    slot: u32,
    row: R,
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
struct Occupant {
    key: RowKey,
    finished_ms: Option<u64>,
}

impl Occupant {
    fn of<R: Row>(row: &R) -> Self {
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
#[derive(Debug, Clone, Copy, BorshSerialize, BorshDeserialize)]
pub(crate) struct PartitionHead {
    rows: Head<32>,
    first_finished_ms: Option<u64>,
}

struct Partition<R: Row> {
    table: record::Table,
    number: u16,
    rows: OrderedMap<32, Stored<R>>,
    slots: Cache<4, Page>,
    /// No row was finished before this time.
    first_finished_ms: Option<u64>,
}

fn next_key(next: Option<&[u8; 32]>) -> RowKey {
    next.map_or(RowKey::MAX, |next| RowKey(Hash(*next)))
}

impl<R: Row> Partition<R> {
    fn len(&self) -> u32 {
        narrow(self.rows.head().len, "slots have 32 bits")
    }

    /// Returns the leaf of a row, or the bound leaf.
    fn place(&self, link: Option<Link<'_, 32, Stored<R>>>) -> PlacedLeaf {
        let slot = |slot| Slot { partition: self.number, slot };
        let Some(Link { key, next, value }) = link else {
            let leaf = Leaf::bound(next_key(self.rows.head().first.as_ref()));
            return PlacedLeaf { slot: slot(0), leaf, location: None };
        };
        let leaf = Leaf { key: RowKey(Hash(*key)), next: next_key(next), row: value.row.hash() };
        PlacedLeaf { slot: slot(value.slot), leaf, location: Some(value.row.location()) }
    }

    /// Returns the current leaf of the row with `key`, or the bound leaf.
    fn update_of(&self, key: Option<[u8; 32]>) -> LeafUpdate {
        let PlacedLeaf { slot, leaf, .. } = self.place(key.map(|key| self.rows.existing(&key)));
        LeafUpdate { table: self.table, partition: self.number, slot: slot.slot, leaf }
    }

    fn occupant(&self, slot: u32) -> Option<&Occupant> {
        let (page, position) = (1..=self.len()).contains(&slot).then(|| page_of(slot))?;
        self.slots.existing(&page).0.get(position)
    }

    /// Records what a slot holds, which is an existing one or the next.
    fn occupy(&mut self, slot: u32, occupant: Occupant, is_new: bool) {
        let (page, position) = page_of(slot);
        self.first_finished_ms =
            self.first_finished_ms.into_iter().chain(occupant.finished_ms).min();
        if is_new && position == 0 {
            return self.slots.set(&page, Some(Page(vec![occupant])));
        }
        // A rollback leaves the occupants that it removed at the end of the page.
        self.slots.update(&page, |Page(page)| match page.get_mut(position) {
            Some(old) => *old = occupant,
            None => page.push(occupant),
        });
    }

    /// Adds a row with a new key in `slot`.
    fn link(&mut self, slot: u32, row: R, changed: &mut Vec<LeafUpdate>) {
        let occupant = Occupant::of(&row);
        let key = occupant.key.0.0;
        let before = self.rows.insert(key, Stored { slot, row });
        assert!(before != Some(key), "a new row has a new key");
        changed.extend([self.update_of(before), self.update_of(Some(key))]);
    }

    /// Removes the row with `key`, which must exist.
    fn unlink(&mut self, key: RowKey, changed: &mut Vec<LeafUpdate>) -> Stored<R> {
        let (stored, before) = guaranteed(self.rows.remove(&key.0.0), "the row exists");
        changed.push(self.update_of(before));
        stored
    }
}

/// How a version is added to its table.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Placement {
    /// It replaces the row with its key, or else takes the next slot.
    Latest,
    /// Like `Latest`, but a new row takes the slot of the row with this key.
    Retiring(RowKey),
    /// It takes the next slot, and the given key follows it. Nothing is searched, because the rows
    /// of a snapshot are not completely linked until the last is added.
    Restored { next: RowKey },
}

/// One change of a table, with what is needed to undo it.
pub(crate) enum Change<R> {
    /// A row was added.
    Added(RowKey),
    /// This version was replaced.
    Replaced(R),
    /// The row with this key took the slot of this row.
    Retired(RowKey, R),
}

impl<R> Change<R> {
    /// Returns the row's previous version.
    pub(crate) fn replaced(&self) -> Option<&R> {
        match self {
            Self::Replaced(old) => Some(old),
            Self::Added(_) | Self::Retired(..) => None,
        }
    }

    /// Returns the version that has left the table, whether it was replaced or retired.
    pub(crate) fn removed(&self) -> Option<&R> {
        match self {
            Self::Replaced(old) | Self::Retired(_, old) => Some(old),
            Self::Added(_) => None,
        }
    }
}

/// A table of the ledger, holding the latest version of each row.
pub struct Table<R: Row> {
    table: record::Table,
    pool: Pool,
    /// `None` for a partition that has never had a row.
    partitions: [Option<Box<Partition<R>>>; PARTITIONS],
    count: usize,
    changed: Vec<LeafUpdate>,
    /// The rows of an [earlier state](super::past), which has no partitions.
    past: Option<Box<PastRows<R>>>,
}

impl<R: Row> Table<R> {
    pub(crate) fn new(table: record::Table, pool: &Pool) -> Self {
        let partitions = [const { None }; PARTITIONS];
        Self { table, pool: pool.clone(), partitions, count: 0, changed: Vec::new(), past: None }
    }

    pub(super) fn table(&self) -> record::Table {
        self.table
    }

    /// Makes this empty table that of an earlier state, which has at most `count` rows.
    pub(super) fn load_from(&mut self, past: PastRows<R>, count: usize) {
        (self.past, self.count) = (Some(Box::new(past)), count);
    }

    fn past_range(&self, partition: u16, first: RowKey, last: RowKey) -> Vec<&R> {
        self.past.as_ref().map_or_else(Vec::new, |past| past.range(partition, first, last))
    }

    #[inline]
    fn partition(&self, partition: u16) -> Option<&Partition<R>> {
        self.partitions.get(usize::from(partition))?.as_deref()
    }

    /// Returns a partition, which is opened with `head` if necessary, and the changed leaves.
    #[inline]
    fn open(
        &mut self,
        number: u16,
        head: PartitionHead,
    ) -> (&mut Partition<R>, &mut Vec<LeafUpdate>) {
        let Self { table, pool, partitions, changed, .. } = self;
        let space = |kind| Space::new(kind, *table as u8, number);
        let place = guaranteed(partitions.get_mut(usize::from(number)), "a partition has six bits");
        let partition = place.get_or_insert_with(|| {
            let rows = OrderedMap::new(pool, space(Kind::Rows), head.rows);
            Box::new(Partition {
                table: *table,
                number,
                rows: if *table == record::Table::ExternalIds { rows.transient() } else { rows },
                slots: Cache::new(pool, space(Kind::Slots), Some(u64::MAX)),
                first_finished_ms: head.first_finished_ms,
            })
        });
        (partition, changed)
    }

    #[inline]
    fn partition_of(&mut self, key: RowKey) -> (&mut Partition<R>, &mut Vec<LeafUpdate>) {
        self.open(key.partition(), PartitionHead { rows: Head::default(), first_finished_ms: None })
    }

    /// Returns the row with `key`.
    #[inline]
    #[must_use]
    pub fn get(&self, key: &R::Key) -> Option<&R> {
        self.row(R::row_key(key))
    }

    #[inline]
    pub(super) fn row(&self, key: RowKey) -> Option<&R> {
        match self.partition(key.partition()) {
            Some(partition) => Some(&partition.rows.get(&key.0.0)?.value.row),
            None => self.past.as_ref()?.get(key),
        }
    }

    /// Returns the slot of the row with `key` within its partition.
    pub(super) fn slot_of(&self, key: &R::Key) -> Option<u32> {
        let key = R::row_key(key);
        Some(self.partition(key.partition())?.rows.get(&key.0.0)?.value.slot)
    }

    /// Returns whether a row has `key`.
    #[inline]
    #[must_use]
    pub fn contains(&self, key: &R::Key) -> bool {
        self.get(key).is_some()
    }

    /// Names `key` to a prefetch, and returns its row, or its absence, once that is known.
    #[inline]
    pub(crate) fn prefetch(&self, key: &R::Key, prefetch: &mut Prefetch) -> Option<Option<&R>> {
        let key = R::row_key(key);
        let Some(partition) = self.partition(key.partition()) else { return Some(None) };
        Some(partition.rows.prefetch(&key.0.0, prefetch)?.map(|stored| &stored.row))
    }

    /// Names to a prefetch what adding a row with `key` will read.
    pub(crate) fn prefetch_new(&self, key: &R::Key, prefetch: &mut Prefetch) {
        let key = R::row_key(key);
        if let Some(partition) = self.partition(key.partition()) {
            partition.rows.prefetch_new(&key.0.0, prefetch);
            if let (page, 1..) = page_of(partition.len() + 1) {
                partition.slots.prefetch(&page, 0, prefetch);
            }
        }
    }

    /// Loads a few dozen rows into the CPU cache; see [`Cache::warm`].
    pub(crate) fn warm(&self, keys: impl Iterator<Item = R::Key>) {
        let place = |key: RowKey| Some((&self.partition(key.partition())?.rows, key.0.0));
        OrderedMap::warm(keys.filter_map(|key| place(R::row_key(&key))));
    }

    /// Returns the row at `slot`.
    #[must_use]
    pub fn at(&self, slot: Slot) -> Option<&R> {
        let partition = self.partition(slot.partition)?;
        Some(&partition.rows.existing(&partition.occupant(slot.slot)?.key.0.0).value.row)
    }

    /// Returns the row at `slot` if it was finished before ledger time `before_ms`.
    pub(crate) fn finished_before(&self, slot: Slot, before_ms: u64) -> Option<&R> {
        let is_early = |time_ms: Option<u64>| time_ms.is_some_and(|it| it < before_ms);
        let partition =
            self.partition(slot.partition).filter(|it| is_early(it.first_finished_ms))?;
        partition.occupant(slot.slot).filter(|occupant| is_early(occupant.finished_ms))?;
        self.at(slot)
    }

    /// Returns the rows of a partition in slot order. They stay in memory until the next trim, so
    /// use [`Table::scan`] unless their number is bounded.
    pub fn rows(&self, partition: u16) -> impl Iterator<Item = &R> {
        let own = (1..).map_while(move |slot| self.at(Slot { partition, slot }));
        own.chain(self.past_range(partition, RowKey::MIN, RowKey::MAX))
    }

    /// Returns the rows with keys from `first` to `last` in key order, within the partition of
    /// `first`. They stay in memory like [`Table::rows`].
    pub fn range<'a>(
        &'a self,
        first: &R::Key,
        last: &R::Key,
    ) -> impl Iterator<Item = &'a R> + use<'a, R> {
        let (first, last) = (R::row_key(first), R::row_key(last));
        let partition = self.partition(first.partition()).into_iter();
        let own = partition.flat_map(move |it| it.rows.range(&first.0.0, last.0.0));
        own.map(|it| &it.value.row).chain(self.past_range(first.partition(), first, last))
    }

    /// Returns the heights at which the rows with keys from `first` to `last` were written, across
    /// the partitions. The rows stay in memory like [`Table::rows`].
    pub(crate) fn heights(&self, first: RowKey, last: RowKey) -> impl Iterator<Item = u64> {
        let partitions = (first.partition()..=last.partition()).filter_map(|it| self.partition(it));
        let rows = partitions.flat_map(move |it| it.rows.range(&first.0.0, last.0.0));
        rows.map(|it| it.value.row.location().height)
    }

    /// Returns the rows from `first` on in key order, across the partitions. It reads the store
    /// sequentially and does not fill the cache.
    pub fn scan(&self, first: RowKey) -> impl Iterator<Item = Cow<'_, R>> {
        let partitions = self.partitions.iter().skip(first.partition().into()).flatten();
        partitions.flat_map(move |it| it.rows.scan(&first.0.0)).map(|stored| match stored {
            Cow::Borrowed(stored) => Cow::Borrowed(&stored.row),
            Cow::Owned(stored) => Cow::Owned(stored.row),
        })
    }

    /// Adds a version.
    pub(crate) fn put(&mut self, row: R, placement: Placement) -> Change<R> {
        let (occupant, hash) = (Occupant::of(&row), row.hash());
        let (key, (partition, changed)) = (occupant.key, self.partition_of(occupant.key));
        let end = partition.len() + 1;
        if let Placement::Restored { next } = placement {
            let next = (next != RowKey::MAX).then_some(next.0.0);
            partition.rows.restore(key.0.0, next, Stored { slot: end, row });
            changed.push(partition.update_of(Some(key.0.0)));
            if partition.rows.head().first == Some(key.0.0) {
                changed.push(partition.update_of(None));
            }
        } else {
            let mut row = Some(row);
            let mut take = || guaranteed(row.take(), "a version is placed once");
            let replace = |it: &mut Stored<R>| (it.slot, std::mem::replace(&mut it.row, take()));
            if let Some(((slot, old), next)) = partition.rows.update(&key.0.0, replace) {
                if old.finished_ms() != occupant.finished_ms {
                    partition.occupy(slot, occupant, false);
                }
                let (table, leaf) =
                    (partition.table, Leaf { key, next: next_key(next.as_ref()), row: hash });
                changed.push(LeafUpdate { table, partition: partition.number, slot, leaf });
                return Change::Replaced(old);
            }
            // If a damaged block names the wrong row, recovery reports the wrong state root.
            if let Placement::Retiring(retired) = placement
                && retired.partition() == partition.number
                && partition.rows.get(&retired.0.0).is_some()
            {
                let Stored { slot, row: old } = partition.unlink(retired, changed);
                partition.link(slot, take(), changed);
                partition.occupy(slot, occupant, false);
                return Change::Retired(key, old);
            }
            partition.link(end, take(), changed);
        }
        partition.occupy(end, occupant, true);
        self.count += 1;
        Change::Added(key)
    }

    /// Undoes the latest change. Returns the version that it removed.
    pub(crate) fn undo(&mut self, change: Change<R>) -> R {
        let removed = match change {
            Change::Replaced(old) => self.put(old, Placement::Latest),
            Change::Retired(key, old) => self.put(old, Placement::Retiring(key)),
            Change::Added(key) => {
                self.count -= 1;
                let (partition, changed) = self.partition_of(key);
                let Stored { slot, row } = partition.unlink(key, changed);
                assert_eq!(slot, partition.len() + 1, "rows are removed in reverse order");
                return row;
            }
        };
        match removed {
            Change::Replaced(new) | Change::Retired(_, new) => new,
            Change::Added(_) => unreachable!("changes are undone in reverse order"),
        }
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
}

/// The leaves of a table, whatever the type of its rows.
pub trait Leaves {
    /// Returns the leaf with the greatest key at or below `key` in a partition, which may be the
    /// bound leaf.
    fn floor(&self, partition: u16, key: RowKey) -> PlacedLeaf;

    /// Returns the leaf of a slot.
    fn leaf(&self, slot: Slot) -> Option<PlacedLeaf>;

    /// Returns the number of rows in a partition.
    fn rows_in(&self, partition: u16) -> u32;

    /// Returns the leaf of the row with `key`.
    fn find(&self, key: RowKey) -> Option<PlacedLeaf> {
        Some(self.floor(key.partition(), key)).filter(|it| it.slot.slot > 0 && it.leaf.key == key)
    }

    /// Returns the leaf that follows `leaf` in key order.
    fn successor(&self, leaf: &PlacedLeaf) -> Option<PlacedLeaf> {
        (leaf.leaf.next != RowKey::MAX).then(|| self.floor(leaf.slot.partition, leaf.leaf.next))
    }
}

impl<R: Row> Leaves for Table<R> {
    fn floor(&self, partition: u16, key: RowKey) -> PlacedLeaf {
        let (slot, leaf) = (Slot { partition, slot: 0 }, Leaf::bound(RowKey::MAX));
        let floor = |it: &Partition<R>| it.place(it.rows.floor(&key.0.0));
        self.partition(partition).map_or(PlacedLeaf { slot, leaf, location: None }, floor)
    }

    fn leaf(&self, Slot { partition, slot }: Slot) -> Option<PlacedLeaf> {
        let Some(rows) = self.partition(partition) else {
            return (slot == 0).then(|| self.floor(partition, RowKey::MIN));
        };
        let key = if slot == 0 { None } else { Some(rows.occupant(slot)?.key) };
        Some(rows.place(key.map(|key| rows.rows.existing(&key.0.0))))
    }

    fn rows_in(&self, partition: u16) -> u32 {
        self.partition(partition).map_or(0, Partition::len)
    }
}

/// What the state does with each of its tables.
pub(crate) trait Managed {
    /// Moves the leaves that have changed to `leaves`, each once and in order of slot.
    fn take_leaves(&mut self, leaves: &mut Vec<LeafUpdate>);
    fn shards(&mut self, visit: &mut Visitor<'_>);
    fn heads(&self) -> Vec<(u16, PartitionHead)>;
    fn open_partitions(&mut self, heads: Vec<(u16, PartitionHead)>);
}

impl<R: Row> Managed for Table<R> {
    fn take_leaves(&mut self, leaves: &mut Vec<LeafUpdate>) {
        if self.changed.is_empty() {
            return;
        }
        // The newest content of a slot sorts first.
        let place = |(at, it): (usize, &LeafUpdate)| {
            (u64::from(it.partition) << 32 | u64::from(it.slot), std::cmp::Reverse(at))
        };
        let mut order: Vec<_> = self.changed.iter().enumerate().map(place).collect();
        order.sort_unstable();
        order.dedup_by_key(|(slot, _)| *slot);
        let newest = order.into_iter().filter_map(|(_, at)| self.changed.get(at.0));
        leaves.extend(newest.filter(|it| it.slot <= self.rows_in(it.partition)));
        self.changed.clear();
    }

    fn shards(&mut self, visit: &mut Visitor<'_>) {
        for partition in self.partitions.iter_mut().flatten() {
            visit(&mut partition.rows);
            visit(&mut partition.slots);
        }
    }

    fn heads(&self) -> Vec<(u16, PartitionHead)> {
        let head = |it: &Partition<R>| PartitionHead {
            rows: *it.rows.head(),
            first_finished_ms: it.first_finished_ms,
        };
        self.partitions.iter().flatten().map(|it| (it.number, head(it))).collect()
    }

    fn open_partitions(&mut self, heads: Vec<(u16, PartitionHead)>) {
        for (number, head) in heads {
            self.count += self.open(number, head).0.len() as usize;
        }
    }
}
