//! A table in 64 partitions, whose rows are in the state store behind a cache.
//!
//! A method that must read the store [unwinds](kanjo_cache::Storage::guard) if that fails.
//!
//! # Invariants
//! - A row never changes its slot. A new row takes the next one, starting at 1, or that of a row
//!   which it retires. Slot 0 is the lower bound, which sorts below every key.
//! - `changed` ends with the current content of every leaf that changed since it was last taken.

mod partition;

pub(crate) use partition::PartitionHead;

use crate::state::past::PastRows;
use kanjo_cache::{Pool, Prefetch, Value, Visitor};
use kanjo_proof::runs::UNLINKED;
use kanjo_proof::state::{Leaf, LeafUpdate};
use kanjo_types::Hash;
use kanjo_types::invariant::guaranteed;
use kanjo_types::record::{self, PARTITIONS, RowKey};
use kanjo_types::stored::Location;
use partition::{Occupant, Partition, Stored, next_key};
use std::borrow::Cow;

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

/// How a version is added to its table.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Placement {
    /// It replaces the row with its key, or else takes the next slot.
    Latest,
    /// Like `Latest`, but a new row takes the slot of the row with this key.
    Retiring(RowKey),
    /// It is new and [unlinked](kanjo_proof::runs), so it takes the next slot without a search.
    Unlinked,
    /// It is a row of a snapshot, and takes the next slot with a leaf that names the given key.
    /// Nothing is searched, because the links are incomplete until the last row is added.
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
        let place = guaranteed(partitions.get_mut(usize::from(number)), "a partition has six bits");
        let open = || Box::new(Partition::open(pool, *table, number, head));
        let partition = place.get_or_insert_with(open);
        (partition, changed)
    }

    #[inline]
    fn partition_of(&mut self, key: RowKey) -> (&mut Partition<R>, &mut Vec<LeafUpdate>) {
        self.open(key.partition(), PartitionHead::default())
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
            Some(partition) => Some(&partition.get(key)?.row),
            None => self.past.as_ref()?.get(key),
        }
    }

    /// Returns the slot of the row with `key` within its partition.
    pub(super) fn slot_of(&self, key: &R::Key) -> Option<u32> {
        let key = R::row_key(key);
        Some(self.partition(key.partition())?.get(key)?.slot)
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
        self.partition(key.partition()).map_or(Some(None), |it| it.prefetch(key, prefetch))
    }

    /// Names to a prefetch what linking a row with `key` will read.
    pub(crate) fn prefetch_new(&self, key: &R::Key, prefetch: &mut Prefetch) {
        let key = R::row_key(key);
        self.partition(key.partition()).inspect(|it| it.prefetch_new(key, prefetch));
    }

    /// Loads a few dozen rows into the CPU cache; see [`kanjo_cache::Cache::warm`].
    pub(crate) fn warm(&self, keys: impl Iterator<Item = R::Key>) {
        let place = |key: RowKey| Some((self.partition(key.partition())?, key));
        Partition::warm(self.table, keys.filter_map(|key| place(R::row_key(&key))));
    }

    /// Returns the row at `slot`.
    #[must_use]
    pub fn at(&self, slot: Slot) -> Option<&R> {
        let partition = self.partition(slot.partition)?;
        Some(&partition.existing(partition.occupant(slot.slot)?.key).row)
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
        let own = partition.flat_map(move |it| it.range(first, last));
        own.chain(self.past_range(first.partition(), first, last))
    }

    /// Returns the heights at which the rows with keys from `first` to `last` were written, across
    /// the partitions. The rows stay in memory like [`Table::rows`].
    pub(crate) fn heights(&self, first: RowKey, last: RowKey) -> impl Iterator<Item = u64> {
        let partitions = (first.partition()..=last.partition()).filter_map(|it| self.partition(it));
        partitions.flat_map(move |it| it.range(first, last)).map(|row| row.location().height)
    }

    /// Returns the rows from `first` on in key order, across the partitions. It reads the store
    /// sequentially and does not fill the cache.
    pub fn scan(&self, first: RowKey) -> impl Iterator<Item = Cow<'_, R>> {
        let partitions = self.partitions.iter().skip(first.partition().into()).flatten();
        partitions.flat_map(move |it| it.scan(first))
    }

    /// Adds a version.
    pub(crate) fn put(&mut self, row: R, placement: Placement) -> Change<R> {
        let (occupant, hash) = (Occupant::of(&row), row.hash());
        let (table, key) = (self.table, occupant.key);
        let (partition, changed) = self.partition_of(key);
        let end = partition.len() + 1;
        if let Placement::Restored { next } = placement {
            partition.append(row, next, changed);
        } else if let Placement::Unlinked = placement {
            partition.append(row, UNLINKED, changed);
        } else {
            let mut row = Some(row);
            let mut take = || guaranteed(row.take(), "a version is placed once");
            let replace = |it: &mut Stored<R>| (it.slot, std::mem::replace(&mut it.row, take()));
            if let Some(((slot, old), next)) = partition.linked.update(&key.0.0, replace) {
                if old.finished_ms() != occupant.finished_ms {
                    partition.occupy(slot, occupant, false);
                }
                let leaf = Leaf { key, next: next_key(next.as_ref()), row: hash };
                changed.push(LeafUpdate { table, partition: partition.number, slot, leaf });
                return Change::Replaced(old);
            }
            // If a damaged block names the wrong row, recovery reports the wrong state root.
            if let Placement::Retiring(retired) = placement
                && retired.partition() == partition.number
                && partition.get(retired).is_some()
            {
                let Stored { slot, row: old } = partition.remove(retired, changed);
                partition.link(key, Stored { slot, row: take() }, changed);
                partition.occupy(slot, occupant, false);
                return Change::Retired(key, old);
            }
            partition.link(key, Stored { slot: end, row: take() }, changed);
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
                let Stored { slot, row } = partition.remove(key, changed);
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

/// Some leaves in key order.
pub type PlacedLeaves<'a> = Box<dyn Iterator<Item = PlacedLeaf> + 'a>;

/// The leaves of a table, whatever the type of its rows.
pub trait Leaves {
    /// Returns the linked leaf with the greatest key at or below `key` in a partition, which may be
    /// the bound leaf.
    fn floor(&self, partition: u16, key: RowKey) -> PlacedLeaf;

    /// Returns the leaf of a slot.
    fn leaf(&self, slot: Slot) -> Option<PlacedLeaf>;

    /// Returns the number of rows in a partition.
    fn rows_in(&self, partition: u16) -> u32;

    /// Returns the leaf of the row with `key`.
    fn find(&self, key: RowKey) -> Option<PlacedLeaf>;

    /// Returns the leaves of the rows from `first` to `last` in a partition, in key order.
    fn between(&self, partition: u16, first: RowKey, last: RowKey) -> PlacedLeaves<'_>;
}

impl<R: Row> Leaves for Table<R> {
    fn floor(&self, partition: u16, key: RowKey) -> PlacedLeaf {
        let (slot, leaf) = (Slot { partition, slot: 0 }, Leaf::bound(RowKey::MAX));
        let floor = |it: &Partition<R>| it.linked_leaf(it.linked.floor(&key.0.0));
        self.partition(partition).map_or(PlacedLeaf { slot, leaf, location: None }, floor)
    }

    fn leaf(&self, Slot { partition, slot }: Slot) -> Option<PlacedLeaf> {
        if slot == 0 {
            return Some(self.floor(partition, RowKey::MIN));
        }
        let partition = self.partition(partition)?;
        Some(partition.leaf(partition.occupant(slot)?.key))
    }

    fn find(&self, key: RowKey) -> Option<PlacedLeaf> {
        let partition = self.partition(key.partition())?;
        partition.get(key).map(|_| partition.leaf(key))
    }

    fn between(&self, partition: u16, first: RowKey, last: RowKey) -> PlacedLeaves<'_> {
        Box::new(self.partition(partition).into_iter().flat_map(move |partition| {
            partition.range(first, last).map(|row| partition.leaf(R::row_key(&row.key())))
        }))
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
        self.partitions.iter_mut().flatten().for_each(|partition| partition.shards(visit));
    }

    fn heads(&self) -> Vec<(u16, PartitionHead)> {
        self.partitions.iter().flatten().map(|it| (it.number, it.head())).collect()
    }

    fn open_partitions(&mut self, heads: Vec<(u16, PartitionHead)>) {
        for (number, head) in heads {
            self.count += self.open(number, head).0.len() as usize;
        }
    }
}
