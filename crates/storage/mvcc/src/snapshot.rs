//! Snapshots: reading rows by key, by key range and through indexes.
//!
//! # Invariants
//! - A read returns the rows of the snapshot's view, or fails.
//! - A batch has at most [`BATCH_BYTES_PER_ROW`] for each row that was asked for, and one row more.

use crate::error::{SnapshotError, StoreError};
use crate::index::{IndexDefinition, IndexEntry};
use crate::keys::{self, IndexId, KeyRange};
use crate::store::{MvccStore, Shared};
use crate::version::Version;
use crate::view::View;
use kanjo_types::RelationId;
use kanjo_types::record::{RowKey, Table};
use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::{Arc, Weak};

/// The average size of the stored rows above which a batch ends early, in bytes.
const BATCH_BYTES_PER_ROW: usize = 1_024;
/// The size below which no batch ends early, in bytes.
const BATCH_BYTES_MIN: usize = 256 << 10;
/// The number of changed rows that are listed at a time.
const CHANGES_BATCH_ROWS: usize = 1_024;

/// Rows in the order of a scan, and the bound at which to resume if there may be more.
pub type ScanBatch = (Vec<(RowKey, Version)>, Option<Bound<RowKey>>);

/// How a range of row keys is read.
#[derive(Debug, Clone, Copy, Default)]
pub struct ScanOptions {
    /// Whether the keys descend.
    pub is_reversed: bool,
    /// Whether the deleted rows of user tables are left out. Those then cost nothing, except to the
    /// first scan that meets them. A batch can be empty although more rows follow.
    pub skips_deleted: bool,
}

/// Entries of an index in the order of a scan.
#[derive(Debug, Default)]
pub struct IndexBatch {
    /// Each entry with its row as the snapshot sees it. That version need not have the entry.
    pub rows: Vec<(IndexEntry, RowKey, Version)>,
    /// The entry after which the scan continues, or `None` at the end of the range.
    pub reached: Option<IndexEntry>,
}

/// A consistent read view of all rows at one height.
pub struct Snapshot {
    store: Arc<MvccStore>,
    number: u64,
    height: u64,
    view: Weak<View>,
}

impl std::fmt::Debug for Snapshot {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Snapshot").field("height", &self.height).finish_non_exhaustive()
    }
}

impl Drop for Snapshot {
    fn drop(&mut self) {
        self.shared().release(self.number);
    }
}

fn batch_bytes_max(rows: usize) -> usize {
    rows.saturating_mul(BATCH_BYTES_PER_ROW).max(BATCH_BYTES_MIN)
}

impl Snapshot {
    pub(crate) fn new(store: Arc<MvccStore>, number: u64, view: &Arc<View>) -> Self {
        Self { store, number, height: view.height(), view: Arc::downgrade(view) }
    }

    fn shared(&self) -> &Shared {
        &self.store.shared
    }

    /// Runs a read of the snapshot's view.
    fn read<T>(
        &self,
        read: impl FnOnce(&View) -> Result<T, StoreError>,
    ) -> Result<T, SnapshotError> {
        let view = self.view.upgrade().ok_or(SnapshotError::Expired(self.height))?;
        Ok(read(&view).inspect_err(|error| self.shared().note(error))?)
    }

    /// Returns the snapshot's height.
    #[must_use]
    pub fn height(&self) -> u64 {
        self.height
    }

    /// Returns the number of rows that a table has now, which is at least the snapshot's.
    #[must_use]
    pub fn rows(&self, table: Table) -> usize {
        self.store.rows(table)
    }

    /// Checks that the snapshot is still valid.
    ///
    /// # Errors
    /// Returns [`SnapshotError::Expired`] if it has expired.
    pub fn check(&self) -> Result<(), SnapshotError> {
        match self.shared().is_open(self.number) {
            true => Ok(()),
            false => Err(SnapshotError::Expired(self.height)),
        }
    }

    /// Returns the visible version of a row, if it exists.
    ///
    /// # Errors
    /// Fails if the snapshot has expired, or if the store cannot be read.
    pub fn get(&self, table: Table, key: &RowKey) -> Result<Option<Version>, SnapshotError> {
        self.read(|view| view.get(table, *key))
    }

    /// Returns a height above which no row was retired. It may exceed the snapshot's.
    #[must_use]
    pub fn retirement_height(&self) -> u64 {
        self.shared().view().summary.retirement_height
    }

    /// Returns the height of the last block that changed a relation. It may exceed the snapshot's.
    #[must_use]
    pub fn relations_changed(&self) -> u64 {
        self.shared().view().summary.relations_changed
    }

    /// Returns the number of rows that a user table has now.
    #[must_use]
    pub fn relation_rows(&self, relation: RelationId) -> usize {
        let rows = self.shared().view().tables.get(&relation).map_or(0, |table| table.rows);
        usize::try_from(rows).unwrap_or(usize::MAX)
    }

    /// Returns up to `limit` rows of a user table that were written above the snapshot's height, in
    /// the order of the heights of their newest versions. `after` is the end of the previous batch.
    ///
    /// # Errors
    /// Fails like [`Snapshot::get`].
    pub fn later_changes(
        &self,
        relation: RelationId,
        after: Option<(u64, RowKey)>,
        limit: usize,
    ) -> Result<Vec<(u64, RowKey)>, SnapshotError> {
        let (current, after) = (self.shared().view(), after.unwrap_or((self.height, RowKey::MAX)));
        // The store keeps the changes only for the snapshots that are open.
        self.check()?;
        self.read(|_| current.changes(relation, after, limit))
    }

    /// Returns up to `limit` rows of a table in key order, from `from` to `to` inclusive.
    ///
    /// # Errors
    /// Fails like [`Snapshot::get`].
    pub fn scan(
        &self,
        table: Table,
        from: Bound<RowKey>,
        to: RowKey,
        limit: usize,
    ) -> Result<ScanBatch, SnapshotError> {
        self.scan_with(table, from, to, limit, ScanOptions::default())
    }

    /// Like [`Snapshot::scan`]. In reverse, the keys descend from `from` to `to`.
    ///
    /// # Errors
    /// Fails like [`Snapshot::get`].
    pub fn scan_with(
        &self,
        table: Table,
        from: Bound<RowKey>,
        to: RowKey,
        limit: usize,
        ScanOptions { is_reversed, skips_deleted }: ScanOptions,
    ) -> Result<ScanBatch, SnapshotError> {
        if from == Bound::Included(to) && limit > 0 {
            let found = self.get(table, &to)?.filter(|it| !(skips_deleted && it.is_deletion()));
            return Ok((Vec::from_iter(found.map(|version| (to, version))), None));
        }
        let (before, after) =
            (|key| keys::row(table, key), |key| keys::after(&keys::row(table, key)));
        let range = match (from, is_reversed) {
            (Bound::Unbounded, false) => before(RowKey::MIN)..after(to),
            (Bound::Included(from), false) => before(from)..after(to),
            (Bound::Excluded(from), false) => after(from)..after(to),
            (Bound::Unbounded, true) => before(to)..after(RowKey::MAX),
            (Bound::Included(from), true) => before(to)..after(from),
            (Bound::Excluded(from), true) => before(to)..before(from),
        };
        self.read(|view| {
            if skips_deleted {
                let mut scan = view.layers.scan(range, is_reversed);
                let batch =
                    batch(std::iter::from_fn(|| scan.next_entry().transpose()), from, limit);
                self.report(scan.gaps)?;
                return batch;
            }
            let entries = view.layers.entries(&range, is_reversed);
            let rows = entries.filter(|it| !matches!(it, Ok((_, value)) if value.is_empty()));
            batch(rows.map(|it| it.map(|(key, value)| (key, Some(value)))), from, limit)
        })
    }

    /// Lets later snapshots skip the gaps that a scan has found, unless that means waiting.
    fn report(&self, gaps: Vec<KeyRange>) -> Result<(), StoreError> {
        let shared = self.shared();
        let Some(writing) = gaps.first().and_then(|_| shared.writing.try_lock()) else {
            return Ok(());
        };
        shared.change(&writing, |view| gaps.into_iter().try_for_each(|it| view.layers.add_gap(it)))
    }

    /// Returns up to `limit` entries of an index of a user table, from `from` to before `to`, or
    /// the last ones in descending order if `is_reversed`. If the index is incomplete, this instead
    /// takes a short step to build it and returns `None`; the caller repeats the call.
    ///
    /// # Errors
    /// Fails like [`Snapshot::get`].
    pub fn scan_index(
        &self,
        relation: RelationId,
        definition: &IndexDefinition,
        (from, to): (&[u8], &[u8]),
        is_reversed: bool,
        limit: usize,
    ) -> Result<Option<IndexBatch>, SnapshotError> {
        let mut first = FirstEntries { from, to, is_reversed, limit, ..FirstEntries::default() };
        if let Some(id) = self.read(|view| Ok(view.index(relation, definition)))? {
            self.read(|view| self.report(first.search(view, id)?))?;
            return self.read(|view| first.with_rows(view)).map(Some);
        }
        // An index that is newer than the snapshot is right, except for the rows that have changed.
        let current = self.shared().view();
        self.check()?;
        let Some(id) = current.index(relation, definition) else {
            self.shared().write(|view| view.build_index(relation, definition))?;
            return Ok(None);
        };
        self.read(|own| {
            self.report(first.search(&current, id)?)?;
            let mut after = (self.height, RowKey::MAX);
            loop {
                let changes = current.changes(relation, after, CHANGES_BATCH_ROWS)?;
                let Some(last) = changes.last() else { return first.with_rows(own).map(Some) };
                after = *last;
                for (_, key) in changes {
                    let entries = definition.entries(key, own.get(Table::Rows, key)?.as_ref());
                    entries.into_iter().for_each(|entry| first.offer(entry));
                }
            }
        })
    }
}

/// Decodes the first rows of a scan that began at `from`. One without a value makes it pause.
fn batch<K: AsRef<[u8]>, V: AsRef<[u8]>>(
    entries: impl Iterator<Item = Result<(K, Option<V>), StoreError>>,
    from: Bound<RowKey>,
    limit: usize,
) -> Result<ScanBatch, StoreError> {
    let (mut rows, mut bytes) = (Vec::<(RowKey, Version)>::new(), 0);
    for entry in entries {
        let (key, value) = entry?;
        let key = keys::row_key_in(key.as_ref());
        let Some(value) = value else { return Ok((rows, Some(Bound::Excluded(key)))) };
        if rows.len() >= limit || bytes > batch_bytes_max(limit) {
            let resume = rows.last().map_or(from, |(key, _)| Bound::Excluded(*key));
            return Ok((rows, Some(resume)));
        }
        bytes += value.as_ref().len();
        rows.push((key, Version::decode(value.as_ref())?));
    }
    Ok((rows, None))
}

/// The first `limit` entries in a range of an index, among those that it is offered in any order.
#[derive(Default)]
struct FirstEntries<'a> {
    from: &'a [u8],
    to: &'a [u8],
    is_reversed: bool,
    limit: usize,
    entries: BTreeSet<IndexEntry>,
    /// The entry at which the search has paused, and beyond which nothing is accepted.
    paused_at: Option<IndexEntry>,
}

impl FirstEntries<'_> {
    /// Returns the last entry, if there is no room for another.
    fn last_if_full(&self) -> Option<&IndexEntry> {
        let last = if self.is_reversed { self.entries.first() } else { self.entries.last() };
        last.filter(|_| self.entries.len() >= self.limit)
    }

    fn offer(&mut self, entry: IndexEntry) {
        let is_beyond = |at: &IndexEntry| if self.is_reversed { entry < *at } else { entry > *at };
        if (self.from..self.to).contains(&&*entry)
            && !self.paused_at.as_ref().is_some_and(is_beyond)
        {
            self.entries.insert(entry);
        }
        if self.entries.len() > self.limit {
            drop(if self.is_reversed { self.entries.pop_first() } else { self.entries.pop_last() });
        }
    }

    /// Offers the stored entries of an index, and returns the gaps that it has found.
    fn search(&mut self, view: &View, index: IndexId) -> Result<Vec<KeyRange>, StoreError> {
        let range = keys::index_range(index, self.from, self.to);
        let mut scan = view.layers.scan(range, self.is_reversed);
        while let Some((key, value)) = scan.next_entry()? {
            let stored = keys::split_index_key(&key).unwrap_or_default().1;
            // Long entries with the same head are stored in no order, so all of them are read.
            let head = keys::head(stored);
            match value.as_deref() {
                _ if self.last_if_full().is_some_and(|last| keys::head(last) != head) => break,
                Some([_, rest @ ..]) => self.offer([head, rest].concat().into()),
                None if head == stored && (self.from..self.to).contains(&stored) => {
                    self.paused_at = Some(stored.into());
                    break;
                }
                _ => {}
            }
        }
        Ok(scan.gaps)
    }

    fn with_rows(mut self, view: &View) -> Result<IndexBatch, StoreError> {
        let mut reached = self.last_if_full().cloned().or(self.paused_at.take());
        let (mut entries, mut rows, mut bytes) = (self.entries.into_iter(), Vec::new(), 0);
        while let Some(entry) = if self.is_reversed { entries.next_back() } else { entries.next() }
        {
            let key = keys::row_key_in(&entry);
            let Some(value) = view.layers.get(&keys::row(Table::Rows, key))? else { continue };
            bytes += value.len();
            let is_last = bytes > batch_bytes_max(self.limit);
            reached = if is_last { Some(entry.clone()) } else { reached };
            rows.push((entry, key, Version::decode(&value)?));
            if is_last {
                break;
            }
        }
        Ok(IndexBatch { rows, reached })
    }
}
