//! The MVCC store: all tables, and the registry of open snapshots.
//!
//! # Invariants
//! - Until it is dropped or expires, a snapshot sees exactly the newest version of each row written
//!   at or below its height, unless the row was retired since, at or below that height.
//! - [`MvccStore::apply`] raises the height only after inserting the block's last row, so no
//!   snapshot sees part of a block. Until then the previous versions are kept, because a snapshot
//!   may still be opened at the previous height.
//! - A snapshot is marked as expired before any version that it needs is dropped, and readers check
//!   the mark while holding the partition lock. So every read that succeeds is consistent.

use crate::index::{Index, IndexDefinition, Indexes};
use crate::snapshot::Snapshot;
use crate::version::{Content, Version};
use crate::version_chain::VersionChain;
use kanjo_types::RelationId;
use kanjo_types::record::{PARTITIONS, RowKey, Table};
use kanjo_types::row::{relation_bounds, relation_of_key};
use parking_lot::{Condvar, Mutex, RwLock, RwLockWriteGuard};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

/// Limits on snapshots and indexes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// Maximum number of open snapshots.
    pub snapshots_max: usize,
    /// Maximum age of a snapshot. Older ones expire when the next block is applied.
    pub snapshot_age_max: Duration,
    /// The memory of all secondary indexes at which no further one is built, in bytes.
    pub index_bytes_max: usize,
    /// The time for which an index must be unused before it is dropped to make room for another.
    pub index_idle_min: Duration,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            snapshots_max: 4_096,
            snapshot_age_max: Duration::from_mins(5),
            index_bytes_max: 1 << 30,
            index_idle_min: Duration::from_secs(10),
        }
    }
}

/// A snapshot cannot be opened or used.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum SnapshotError {
    /// The limit on open snapshots has been reached.
    #[error("too many open snapshots ({0}); try again when other statements have finished")]
    TooMany(usize),
    /// The snapshot was held too long, and versions that it needs may have been dropped.
    #[error(
        "the snapshot at height {0} was held for too long and has expired; run the transaction \
        again"
    )]
    Expired(u64),
    /// An index cannot be built, because those in use fill the memory for indexes.
    #[error("the indexes in use need more than {0} bytes of memory")]
    IndexMemory(usize),
}

type Rows = BTreeMap<RowKey, VersionChain>;

/// The memory of an entry of [`Rows`]. The nodes of a B-tree are about two thirds full.
const ENTRY_BYTES: usize = size_of::<(RowKey, VersionChain)>() * 3 / 2;

#[derive(Default)]
pub(crate) struct Partition {
    pub rows: Rows,
    pub indexes: Indexes,
    /// The number of keys of each user table.
    pub relation_rows: BTreeMap<RelationId, usize>,
    /// The keys of the rows that have older versions.
    multi_version_rows: BTreeSet<RowKey>,
    /// The retired rows that a snapshot may still see, with the heights of their retirement.
    retired: BTreeSet<(RowKey, u64)>,
    /// The rows of each user table that are newer than the oldest snapshot, each once, by the
    /// height of their newest version.
    pub changes: BTreeMap<RelationId, BTreeSet<(u64, RowKey)>>,
}

impl Partition {
    /// Notes that a row of a user table is about to get a version at `height`.
    fn note_change(&mut self, key: RowKey, height: u64) {
        let changes = self.changes.entry(relation_of_key(key)).or_default();
        if let Some(newest) = self.rows.get(&key).and_then(|chain| chain.versions().next()) {
            changes.remove(&(newest.at().height, key));
        }
        changes.insert((height, key));
    }

    /// Returns the version of a row that a snapshot at `height` sees.
    pub(crate) fn visible<'a>(
        &self,
        key: RowKey,
        chain: &'a VersionChain,
        height: u64,
    ) -> Option<&'a Version> {
        chain.at(height).filter(|version| {
            let mut since = self.retired.range((key, 0)..=(key, height));
            !since.any(|(_, retired)| *retired > version.at().height)
        })
    }
}

struct OpenSnapshot {
    height: u64,
    opened_at: Instant,
    expired: Arc<AtomicBool>,
}

#[derive(Default)]
struct State {
    height: u64,
    /// The open snapshots, by number.
    open: BTreeMap<u64, OpenSnapshot>,
    next_number: u64,
    /// Whether any snapshot was released since the last full pruning.
    pruning_due: bool,
}

/// A multi-version store of a ledger's final rows.
pub struct MvccStore {
    /// Indexed by table, then by partition.
    partitions: Vec<RwLock<Partition>>,
    /// The row count of each table, including rows of a block that is still being applied.
    counts: Vec<AtomicUsize>,
    /// The memory that the newest versions of all rows own.
    content_bytes: AtomicUsize,
    /// The height of the last block that changed a relation, even if it is still being applied.
    pub(crate) relations_changed: AtomicU64,
    /// A height above which no row was retired.
    pub(crate) retirement_height: AtomicU64,
    state: Mutex<State>,
    /// Signalled whenever the height rises.
    advanced: Condvar,
    limits: Limits,
}

fn partition_index(table: Table, partition: u16) -> usize {
    table as usize * PARTITIONS + usize::from(partition)
}

impl MvccStore {
    /// Creates an empty store. Fill it with [`MvccStore::load`], then call [`MvccStore::start`].
    #[must_use]
    pub fn new(limits: Limits) -> Self {
        let tables = Table::ALL.len();
        Self {
            partitions: (0..tables * PARTITIONS).map(|_| RwLock::default()).collect(),
            counts: (0..tables).map(|_| AtomicUsize::new(0)).collect(),
            content_bytes: AtomicUsize::new(0),
            relations_changed: AtomicU64::new(0),
            retirement_height: AtomicU64::new(0),
            state: Mutex::default(),
            advanced: Condvar::new(),
            limits,
        }
    }

    /// Loads a row of the initial state. If a key is loaded twice, the last version wins.
    pub fn load(&self, table: Table, key: RowKey, version: Version) {
        let Some(partition) = self.partitions.get(partition_index(table, key.partition())) else {
            return;
        };
        let partition = &mut *partition.write();
        self.charge(&version);
        match partition.rows.insert(key, VersionChain::new(version)) {
            Some(replaced) => self.refund(&replaced),
            None => self.count(table, key, partition),
        }
    }

    /// Removes a row from the initial state, if it is there.
    pub fn unload(&self, table: Table, key: RowKey) {
        if let Some(partition) = self.partition(table, key.partition()) {
            self.remove(table, key, &mut partition.write());
        }
    }

    /// Notes that the next block, at `height`, retires a finished row. Call it before that block
    /// is [applied](MvccStore::apply). The row is freed once no snapshot can see it.
    pub fn retire(&self, height: u64, table: Table, key: RowKey) {
        self.retirement_height.store(height, Ordering::Release);
        if let Some(partition) = self.partition(table, key.partition()) {
            partition.write().retired.insert((key, height));
        }
    }

    /// Ends loading, and sets the height of the initial state.
    pub fn start(&self, height: u64) {
        self.retirement_height.store(height, Ordering::Release);
        self.state.lock().height = height;
    }

    /// Applies the rows of the next block in order, and makes them visible atomically.
    ///
    /// # Panics
    /// Panics if `height` is not above the current height.
    pub fn apply(&self, height: u64, rows: impl IntoIterator<Item = (Table, RowKey, Version)>) {
        assert!(height > self.height(), "blocks must be applied in order");
        let mut touched = BTreeSet::new();
        for (table, key, version) in rows {
            if let Some(relation) = version.relation() {
                self.relations_changed.store(height, Ordering::Release);
                let is_obsolete = |index: &IndexDefinition| {
                    relation.table().is_none_or(|table| !index.is_declared_by(table))
                };
                self.drop_indexes(relation.number, is_obsolete);
            }
            let at = partition_index(table, key.partition());
            let Some(partition) = self.partitions.get(at) else { continue };
            let partition = &mut *partition.write();
            partition.indexes.add(key, &version);
            self.charge(&version);
            if table == Table::Rows {
                partition.note_change(key, height);
                touched.insert(at);
            }
            if let Some(chain) = partition.rows.get_mut(&key) {
                self.refund(chain);
                if let Some(dropped) = chain.push(version) {
                    partition.indexes.remove(key, &dropped, chain);
                }
                partition.multi_version_rows.insert(key);
                touched.insert(at);
            } else {
                partition.rows.insert(key, VersionChain::new(version));
                self.count(table, key, partition);
                touched.extend((!partition.retired.is_empty()).then_some(at));
            }
        }
        let pruning_due = {
            let mut state = self.state.lock();
            state.height = height;
            self.expire(&mut state);
            std::mem::take(&mut state.pruning_due)
        };
        self.advanced.notify_all();
        if pruning_due {
            self.prune(0..self.partitions.len());
        } else {
            self.prune(touched);
        }
    }

    /// Expires old snapshots and drops versions that no snapshot can see. Call it when no block has
    /// been applied for a while.
    pub fn collect_garbage(&self) {
        let due = {
            let mut state = self.state.lock();
            self.expire(&mut state);
            std::mem::take(&mut state.pruning_due)
        };
        if due {
            self.prune(0..self.partitions.len());
        }
    }

    fn expire(&self, state: &mut State) {
        let age_max = self.limits.snapshot_age_max;
        let before = state.open.len();
        state.open.retain(|_, open| {
            let keep = open.opened_at.elapsed() <= age_max;
            if !keep {
                open.expired.store(true, Ordering::SeqCst);
            }
            keep
        });
        state.pruning_due |= state.open.len() < before;
    }

    fn prune(&self, indexes: impl IntoIterator<Item = usize>) {
        let readers: Vec<u64> = {
            let state = self.state.lock();
            let heights: BTreeSet<u64> = state.open.values().map(|open| open.height).collect();
            heights.into_iter().collect()
        };
        let oldest = readers.first().copied().unwrap_or_else(|| self.height());
        for at in indexes {
            let found = self.partitions.get(at).zip(Table::ALL.get(at / PARTITIONS));
            let Some((partition, table)) = found else { continue };
            let mut partition = partition.write();
            let Partition { rows, multi_version_rows, indexes, changes, .. } = &mut *partition;
            changes.retain(|_, changes| {
                while changes.first().is_some_and(|(height, _)| *height <= oldest) {
                    changes.pop_first();
                }
                !changes.is_empty()
            });
            let mut dropped = Vec::new();
            multi_version_rows.retain(|key| {
                let Some(chain) = rows.get_mut(key) else { return false };
                let has_older = chain.prune(&readers, &mut dropped);
                dropped.drain(..).for_each(|version| indexes.remove(*key, &version, chain));
                has_older
            });
            let unseen = partition.retired.extract_if(.., |(_, height)| *height <= oldest);
            for (key, height) in unseen.collect::<Vec<_>>() {
                let Some(chain) = partition.rows.get(&key) else { continue };
                let is_retired = |version: &Version| version.at().height < height;
                if chain.versions().all(is_retired) {
                    self.remove(*table, key, &mut partition);
                } else if chain.versions().any(is_retired) {
                    // The key was inserted again, and a snapshot from between is open.
                    partition.retired.insert((key, height));
                }
            }
        }
    }

    /// Removes a finished row, which has no index entries and no older version that is visible.
    fn remove(&self, table: Table, key: RowKey, partition: &mut Partition) {
        let Some(removed) = partition.rows.remove(&key) else { return };
        self.refund(&removed);
        if let Some(count) = self.counts.get(table as usize) {
            count.fetch_sub(1, Ordering::Relaxed);
        }
        if table == Table::Rows {
            partition.relation_rows.entry(relation_of_key(key)).and_modify(|count| *count -= 1);
        }
    }

    /// Counts the memory of a row's newest version.
    fn charge(&self, newest: &Version) {
        self.content_bytes.fetch_add(newest.content.heap_bytes(), Ordering::Relaxed);
    }

    /// Stops counting the memory of a row's newest version, which is replaced or removed.
    fn refund(&self, chain: &VersionChain) {
        self.content_bytes.fetch_sub(chain.newest_heap_bytes(), Ordering::Relaxed);
    }

    /// Counts a new key.
    fn count(&self, table: Table, key: RowKey, partition: &mut Partition) {
        if let Some(count) = self.counts.get(table as usize) {
            count.fetch_add(1, Ordering::Relaxed);
        }
        if table == Table::Rows {
            *partition.relation_rows.entry(relation_of_key(key)).or_default() += 1;
        }
    }

    pub(crate) fn partition(&self, table: Table, number: u16) -> Option<&RwLock<Partition>> {
        self.partitions.get(partition_index(table, number))
    }

    /// Returns the partition that holds the rows and indexes of a user table.
    pub(crate) fn partition_of(&self, relation: RelationId) -> Option<&RwLock<Partition>> {
        self.partition(Table::Rows, relation_bounds(relation).0.partition())
    }

    fn drop_indexes(&self, relation: RelationId, select: impl Fn(&IndexDefinition) -> bool) {
        let partition = self.partition_of(relation);
        let taken = partition.map(|partition| partition.write().indexes.take(relation, select));
        drop(taken);
    }

    /// Returns each index with its size in bytes and the time of its last use.
    fn indexes(&self) -> Vec<(IndexDefinition, usize, Instant)> {
        let partitions = (0..).take(PARTITIONS).filter_map(|at| self.partition(Table::Rows, at));
        let describe = |it: &Index| (it.definition.clone(), it.bytes, *it.last_used.lock());
        partitions
            .flat_map(|it| it.read().indexes.all().map(describe).collect::<Vec<_>>())
            .collect()
    }

    /// Returns the memory of all secondary indexes, in bytes.
    #[must_use]
    pub fn index_bytes(&self) -> usize {
        self.indexes().iter().map(|(_, bytes, _)| bytes).sum()
    }

    /// Adds some rows to an index. Idle indexes are dropped to make room for it.
    pub(crate) fn build_index(&self, definition: &IndexDefinition) -> Result<(), SnapshotError> {
        let mut indexes = self.indexes();
        let mut bytes: usize = indexes.iter().map(|(_, bytes, _)| bytes).sum();
        indexes.sort_by_key(|(.., last_used)| *last_used);
        let mut idle = indexes.iter().filter(|(other, _, last_used)| {
            other != definition && last_used.elapsed() >= self.limits.index_idle_min
        });
        while bytes > self.limits.index_bytes_max {
            let full = SnapshotError::IndexMemory(self.limits.index_bytes_max);
            let (victim, freed, _) = idle.next().ok_or(full)?;
            self.drop_indexes(victim.relation(), |other| other == victim);
            bytes -= freed;
        }
        if let Some(mut partition) = self.partition_of(definition.relation()).map(RwLock::write) {
            let Partition { rows, indexes, .. } = &mut *partition;
            indexes.build(definition, rows);
            // Otherwise the next step could take the lock again before a waiting thread does.
            RwLockWriteGuard::unlock_fair(partition);
        }
        Ok(())
    }

    /// Returns the approximate number of rows in a table. It may include rows of a block that is
    /// being applied.
    #[must_use]
    pub fn rows(&self, table: Table) -> usize {
        self.counts.get(table as usize).map_or(0, |count| count.load(Ordering::Relaxed))
    }

    /// Estimates the memory of the current rows, in bytes. Indexes and older versions, which
    /// readers cause, are not included.
    #[must_use]
    pub fn row_bytes(&self) -> usize {
        let rows: usize = Table::ALL.into_iter().map(|table| self.rows(table)).sum();
        rows * ENTRY_BYTES + self.content_bytes.load(Ordering::Relaxed)
    }

    /// Estimates the memory of the smallest possible row of a table, in bytes.
    #[must_use]
    pub fn row_bytes_min(table: Table) -> usize {
        ENTRY_BYTES + Content::heap_bytes_min(table)
    }

    /// Returns the height of the newest block that is visible to readers.
    #[must_use]
    pub fn height(&self) -> u64 {
        self.state.lock().height
    }

    /// Waits up to `timeout` until the block at `height` is visible, and returns whether it is.
    #[must_use]
    pub fn wait_for_height(&self, height: u64, timeout: Duration) -> bool {
        let mut state = self.state.lock();
        self.advanced.wait_while_for(&mut state, |state| state.height < height, timeout);
        state.height >= height
    }

    /// Returns the number of open snapshots.
    #[must_use]
    pub fn snapshots(&self) -> usize {
        self.state.lock().open.len()
    }

    /// Returns the number of rows that retain older versions.
    #[must_use]
    pub fn multi_version_rows(&self) -> usize {
        self.partitions.iter().map(|partition| partition.read().multi_version_rows.len()).sum()
    }

    /// Opens a snapshot at the newest height.
    ///
    /// # Errors
    /// Returns [`SnapshotError::TooMany`] if the limit on open snapshots has been reached.
    pub fn snapshot(self: &Arc<Self>) -> Result<Snapshot, SnapshotError> {
        let mut state = self.state.lock();
        if state.open.len() >= self.limits.snapshots_max {
            return Err(SnapshotError::TooMany(state.open.len()));
        }
        let (number, height) = (state.next_number, state.height);
        state.next_number += 1;
        let expired = Arc::new(AtomicBool::new(false));
        let open =
            OpenSnapshot { height, opened_at: Instant::now(), expired: Arc::clone(&expired) };
        state.open.insert(number, open);
        Ok(Snapshot { store: Arc::clone(self), height, number, expired })
    }

    /// Releases a snapshot.
    pub(crate) fn release(&self, number: u64) {
        let mut state = self.state.lock();
        if state.open.remove(&number).is_some_and(|open| open.height < state.height) {
            state.pruning_due = true;
        }
    }
}
