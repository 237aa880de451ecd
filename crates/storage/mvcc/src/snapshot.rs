//! Snapshots: reading rows by key, by key range and through indexes.

use crate::index::{IndexDefinition, IndexEntry, key_of};
use crate::store::{MvccStore, SnapshotError};
use crate::version::Version;
use kanjo_types::RelationId;
use kanjo_types::record::{RowKey, Table};
use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

/// Rows in key order, and the bound at which to resume if there are more.
pub type ScanBatch = (Vec<(RowKey, Version)>, Option<Bound<RowKey>>);

/// Entries of an index, each with its row as the snapshot sees it. That need not be the version
/// that has the entry.
pub type IndexBatch = Vec<(IndexEntry, RowKey, Option<Version>)>;

/// A consistent read view of all rows at one height.
pub struct Snapshot {
    pub(crate) store: Arc<MvccStore>,
    pub(crate) height: u64,
    pub(crate) number: u64,
    pub(crate) expired: Arc<AtomicBool>,
}

impl std::fmt::Debug for Snapshot {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Snapshot").field("height", &self.height).finish_non_exhaustive()
    }
}

impl Drop for Snapshot {
    fn drop(&mut self) {
        self.store.release(self.number);
    }
}

impl Snapshot {
    /// Returns the snapshot's height.
    #[must_use]
    pub fn height(&self) -> u64 {
        self.height
    }

    /// Returns the approximate number of rows in a table.
    #[must_use]
    pub fn rows(&self, table: Table) -> usize {
        self.store.rows(table)
    }

    /// Checks that the snapshot is still valid.
    ///
    /// # Errors
    /// Returns [`SnapshotError::Expired`] if it has expired.
    pub fn check(&self) -> Result<(), SnapshotError> {
        if self.expired.load(Ordering::SeqCst) {
            return Err(SnapshotError::Expired(self.height));
        }
        Ok(())
    }

    /// Returns the visible version of a row, if it exists.
    ///
    /// # Errors
    /// Returns [`SnapshotError::Expired`] if the snapshot has expired.
    pub fn get(&self, table: Table, key: &RowKey) -> Result<Option<Version>, SnapshotError> {
        let Some(partition) = self.store.partition(table, key.partition()) else {
            return Ok(None);
        };
        let partition = partition.read();
        self.check()?;
        let chain = partition.rows.get(key);
        Ok(chain.and_then(|chain| partition.visible(*key, chain, self.height)).cloned())
    }

    /// Returns a height above which no row was retired. It may exceed the snapshot's.
    #[must_use]
    pub fn retirement_height(&self) -> u64 {
        self.store.retirement_height.load(Ordering::Acquire)
    }

    /// Returns the height of the last block that changed a relation. It may exceed the snapshot's.
    #[must_use]
    pub fn relations_changed(&self) -> u64 {
        self.store.relations_changed.load(Ordering::Acquire)
    }

    /// Returns the approximate number of rows in a user table, including deleted ones.
    #[must_use]
    pub fn relation_rows(&self, relation: RelationId) -> usize {
        let partition = self.store.partition_of(relation);
        partition.and_then(|it| it.read().relation_rows.get(&relation).copied()).unwrap_or(0)
    }

    /// Returns up to `limit` rows of a user table that were written above the snapshot's height, in
    /// the order of the heights of their newest versions. `after` is the end of the previous batch.
    ///
    /// # Errors
    /// Returns [`SnapshotError::Expired`] if the snapshot has expired.
    pub fn later_changes(
        &self,
        relation: RelationId,
        after: Option<(u64, RowKey)>,
        limit: usize,
    ) -> Result<Vec<(u64, RowKey)>, SnapshotError> {
        let Some(partition) = self.store.partition_of(relation) else { return Ok(Vec::new()) };
        let partition = partition.read();
        self.check()?;
        let later =
            (Bound::Excluded(after.unwrap_or((self.height, RowKey::MAX))), Bound::Unbounded);
        let changes = partition.changes.get(&relation).into_iter();
        Ok(changes.flat_map(|changes| changes.range(later)).take(limit).copied().collect())
    }

    /// Returns up to `limit` entries of an index, from `from` to before `to`, or the last ones in
    /// descending order if `is_reversed`. If the index is incomplete, this instead takes a short
    /// step to build it and returns `None`; the caller repeats the call.
    ///
    /// # Errors
    /// Fails if the snapshot has expired, or if there is no memory for the index.
    pub fn scan_index(
        &self,
        definition: &IndexDefinition,
        from: &[u8],
        to: &[u8],
        is_reversed: bool,
        limit: usize,
    ) -> Result<Option<IndexBatch>, SnapshotError> {
        let Some(partition) = self.store.partition_of(definition.relation()).filter(|_| from < to)
        else {
            return Ok(Some(Vec::new()));
        };
        let partition = partition.read();
        self.check()?;
        let Some(index) = partition.indexes.get(definition).filter(|it| it.unbuilt.is_none())
        else {
            drop(partition);
            return self.store.build_index(definition).map(|()| None);
        };
        *index.last_used.lock() = Instant::now();
        let entries = index.entries.range::<[u8], _>((Bound::Included(from), Bound::Excluded(to)));
        let with_row = |entry: &IndexEntry| {
            let key = key_of(entry);
            let version = partition.rows.get(&key).and_then(|chain| chain.at(self.height));
            (entry.clone(), key, version.cloned())
        };
        Ok(Some(directed(entries, is_reversed).take(limit).map(with_row).collect()))
    }

    /// Like [`Snapshot::scan`], but in descending order from `from` down to `to`.
    ///
    /// # Errors
    /// Returns [`SnapshotError::Expired`] if the snapshot has expired.
    pub fn scan_back(
        &self,
        table: Table,
        from: Bound<RowKey>,
        to: RowKey,
        limit: usize,
    ) -> Result<ScanBatch, SnapshotError> {
        self.scan_between(table, Bound::Included(to), from, true, limit)
    }

    /// Returns up to `limit` rows of a table in key order, from `from` to `to` inclusive, and the
    /// bound at which to resume if there are more.
    ///
    /// # Errors
    /// Returns [`SnapshotError::Expired`] if the snapshot has expired.
    pub fn scan(
        &self,
        table: Table,
        from: Bound<RowKey>,
        to: RowKey,
        limit: usize,
    ) -> Result<ScanBatch, SnapshotError> {
        self.scan_between(table, from, Bound::Included(to), false, limit)
    }

    fn scan_between(
        &self,
        table: Table,
        low: Bound<RowKey>,
        high: Bound<RowKey>,
        is_reversed: bool,
        limit: usize,
    ) -> Result<ScanBatch, SnapshotError> {
        let key_or = |bound, default| match bound {
            Bound::Included(key) | Bound::Excluded(key) => key,
            Bound::Unbounded => default,
        };
        let (first, last) = (key_or(low, RowKey::MIN), key_or(high, RowKey::MAX));
        let mut found: Vec<(RowKey, Version)> = Vec::new();
        // `BTreeMap::range` panics on inverted bounds.
        if first > last {
            return Ok((found, None));
        }
        // Keys are partitioned by their top bits, so partition order is key order.
        for number in directed(first.partition()..=last.partition(), is_reversed) {
            let Some(partition) = self.store.partition(table, number) else { break };
            let partition = partition.read();
            self.check()?;
            for (key, chain) in directed(partition.rows.range((low, high)), is_reversed) {
                let Some(version) = partition.visible(*key, chain, self.height) else { continue };
                if found.len() >= limit {
                    let start = if is_reversed { high } else { low };
                    let resume = found.last().map_or(start, |(key, _)| Bound::Excluded(*key));
                    return Ok((found, Some(resume)));
                }
                found.push((*key, version.clone()));
            }
        }
        Ok((found, None))
    }
}

fn directed<I: DoubleEndedIterator>(
    mut items: I,
    is_reversed: bool,
) -> impl Iterator<Item = I::Item> {
    std::iter::from_fn(move || if is_reversed { items.next_back() } else { items.next() })
}
