//! The MVCC store: all tables, and the registry of open snapshots.
//!
//! # Invariants
//! - Until it is dropped or expires, a snapshot sees exactly the newest version of each row written
//!   at or below its height.
//! - [`MvccStore::apply`] raises the height only after inserting the block's last row, so no
//!   snapshot sees part of a block. Until then the previous versions are kept, because a snapshot
//!   may still be opened at the previous height.
//! - A snapshot is marked as expired before any version that it needs is dropped, and readers check
//!   the mark while holding the partition lock. So every read that succeeds is consistent.

use crate::version::Version;
use crate::version_chain::VersionChain;
use kanjo_types::record::{PARTITIONS, RowKey, Table};
use parking_lot::{Mutex, RwLock};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

/// Limits on the number and age of snapshots.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// Maximum number of open snapshots.
    pub snapshots_max: usize,
    /// Maximum age of a snapshot. Older ones expire when the next block is applied.
    pub snapshot_age_max: Duration,
}

impl Default for Limits {
    fn default() -> Self {
        Self { snapshots_max: 4_096, snapshot_age_max: Duration::from_mins(5) }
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
}

/// Rows in key order, and the bound at which to resume if there are more.
pub type ScanBatch = (Vec<(RowKey, Version)>, Option<Bound<RowKey>>);

type Rows = BTreeMap<RowKey, VersionChain>;

#[derive(Default)]
struct Partition {
    rows: Rows,
    /// The keys of the rows that have older versions.
    multi_version_rows: BTreeSet<RowKey>,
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

/// Maximum number of entries in the change log.
const CHANGES_MAX: usize = 1 << 18;

/// The recently changed rows of user tables, for incremental index maintenance.
#[derive(Default)]
struct ChangeLog {
    /// The log is complete for all heights above this one.
    above: u64,
    /// Sorted by height.
    rows: VecDeque<(u64, RowKey)>,
}

/// A multi-version store of a ledger's final rows.
pub struct MvccStore {
    /// Indexed by table, then by partition.
    partitions: Vec<RwLock<Partition>>,
    /// The row count of each table, including rows of a block that is still being applied.
    counts: Vec<AtomicUsize>,
    state: Mutex<State>,
    changes: Mutex<ChangeLog>,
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
            state: Mutex::default(),
            changes: Mutex::default(),
            limits,
        }
    }

    /// Loads a row of the initial state. If a key is loaded twice, the last version wins.
    pub fn load(&self, table: Table, key: RowKey, version: Version) {
        let Some(partition) = self.partitions.get(partition_index(table, key.partition())) else {
            return;
        };
        if partition.write().rows.insert(key, VersionChain::new(version)).is_none() {
            self.increment_count(table);
        }
    }

    /// Ends loading, and sets the height of the initial state.
    pub fn start(&self, height: u64) {
        self.state.lock().height = height;
        self.changes.lock().above = height;
    }

    /// Applies the rows of the next block in order, and makes them visible atomically.
    ///
    /// # Panics
    /// Panics if `height` is not above the current height.
    pub fn apply(&self, height: u64, rows: impl IntoIterator<Item = (Table, RowKey, Version)>) {
        assert!(height > self.height(), "blocks must be applied in order");
        let mut touched = BTreeSet::new();
        let mut changed = Vec::new();
        for (table, key, version) in rows {
            if table == Table::Rows {
                changed.push((height, key));
            }
            let at = partition_index(table, key.partition());
            let Some(partition) = self.partitions.get(at) else { continue };
            let mut partition = partition.write();
            if let Some(chain) = partition.rows.get_mut(&key) {
                chain.push(version);
                partition.multi_version_rows.insert(key);
                touched.insert(at);
            } else {
                partition.rows.insert(key, VersionChain::new(version));
                self.increment_count(table);
            }
        }
        self.log_changes(changed);
        let pruning_due = {
            let mut state = self.state.lock();
            state.height = height;
            self.expire(&mut state);
            std::mem::take(&mut state.pruning_due)
        };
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
        for partition in indexes.into_iter().filter_map(|at| self.partitions.get(at)) {
            let mut partition = partition.write();
            let Partition { rows, multi_version_rows } = &mut *partition;
            multi_version_rows
                .retain(|key| rows.get_mut(key).is_some_and(|chain| chain.prune(&readers)));
        }
    }

    fn log_changes(&self, changed: Vec<(u64, RowKey)>) {
        let mut changes = self.changes.lock();
        changes.rows.extend(changed);
        while changes.rows.len() > CHANGES_MAX {
            let Some((height, _)) = changes.rows.pop_front() else { break };
            // A height that has lost any entry counts as incomplete.
            changes.above = height;
        }
    }

    fn increment_count(&self, table: Table) {
        if let Some(count) = self.counts.get(table as usize) {
            count.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Returns the approximate number of rows in a table. It may include rows of a block that is
    /// being applied.
    #[must_use]
    pub fn rows(&self, table: Table) -> usize {
        self.counts.get(table as usize).map_or(0, |count| count.load(Ordering::Relaxed))
    }

    /// Returns the height of the newest block that is visible to readers.
    #[must_use]
    pub fn height(&self) -> u64 {
        self.state.lock().height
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
}

/// A consistent read view of all rows at one height.
pub struct Snapshot {
    store: Arc<MvccStore>,
    height: u64,
    number: u64,
    expired: Arc<AtomicBool>,
}

impl std::fmt::Debug for Snapshot {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Snapshot").field("height", &self.height).finish_non_exhaustive()
    }
}

impl Drop for Snapshot {
    fn drop(&mut self) {
        let mut state = self.store.state.lock();
        if state.open.remove(&self.number).is_some_and(|open| open.height < state.height) {
            state.pruning_due = true;
        }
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
        let Some(partition) = self.store.partitions.get(partition_index(table, key.partition()))
        else {
            return Ok(None);
        };
        let partition = partition.read();
        self.check()?;
        Ok(partition.rows.get(key).and_then(|chain| chain.at(self.height)).cloned())
    }

    /// Returns the keys in `from..=to` of the user table rows changed by blocks above `height`,
    /// possibly including blocks that this snapshot does not see. Returns `None` if the change log
    /// no longer reaches back that far.
    #[must_use]
    pub fn changed_above(&self, height: u64, from: RowKey, to: RowKey) -> Option<Vec<RowKey>> {
        let changes = self.store.changes.lock();
        if height < changes.above {
            return None;
        }
        let first = changes.rows.partition_point(|(of, _)| *of <= height);
        let keys = changes.rows.range(first..).map(|(_, key)| *key);
        Some(keys.filter(|key| (from..=to).contains(key)).collect())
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
        let mut found = Vec::new();
        let first = match &from {
            Bound::Included(key) | Bound::Excluded(key) => key.partition(),
            Bound::Unbounded => 0,
        };
        if is_empty(&from, &to) {
            return Ok((found, None));
        }
        // Keys are partitioned by their top bits, so partition order is key order.
        for number in first..=to.partition() {
            let Some(partition) = self.store.partitions.get(partition_index(table, number)) else {
                break;
            };
            let partition = partition.read();
            self.check()?;
            for (key, chain) in partition.rows.range((from, Bound::Included(to))) {
                let Some(version) = chain.at(self.height) else { continue };
                if found.len() >= limit {
                    let last = found.last().map_or(from, |(key, _)| Bound::Excluded(*key));
                    return Ok((found, Some(last)));
                }
                found.push((*key, version.clone()));
            }
        }
        Ok((found, None))
    }
}

/// Returns whether the range is empty. `BTreeMap::range` panics on inverted bounds.
fn is_empty(from: &Bound<RowKey>, to: &RowKey) -> bool {
    match from {
        Bound::Included(key) => key > to,
        Bound::Excluded(key) => key >= to,
        Bound::Unbounded => false,
    }
}
