//! The MVCC store: its current view, and the registry of open snapshots.
//!
//! # Invariants
//! - Views are changed one at a time, on a copy that replaces the current one when it is complete.
//!   So no snapshot sees part of a block.
//! - Only the registry keeps an old view alive. When a snapshot expires, its memory is freed.
//! - Memory does not depend on the number of rows: writers wait while the buffer is full.

use crate::disk::Disk;
use crate::error::{SnapshotError, StoreError};
use crate::snapshot::Snapshot;
use crate::view::{Changes, View};
use kanjo_types::record::Table;
use parking_lot::{Condvar, Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// Limits on snapshots and memory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// Maximum number of open snapshots.
    pub snapshots_max: usize,
    /// Maximum age of a snapshot.
    pub snapshot_age_max: Duration,
    /// The size at which the buffer is flushed, in bytes. Another can fill up meanwhile.
    pub buffer_bytes: usize,
    /// The memory for flushed buffers that snapshots still read, in bytes. Beyond it, the oldest
    /// snapshots expire.
    pub retained_bytes_max: usize,
    /// The memory for blocks of the tree, in bytes.
    pub cache_bytes: usize,
}

impl Limits {
    /// Returns limits under which the store takes less than a third of `memory_bytes`.
    #[must_use]
    pub fn within(memory_bytes: usize) -> Self {
        Self {
            snapshots_max: 4_096,
            snapshot_age_max: Duration::from_mins(5),
            buffer_bytes: (memory_bytes / 64).min(16 << 20),
            retained_bytes_max: memory_bytes / 6,
            cache_bytes: (memory_bytes / 8).min(256 << 20),
        }
    }
}

impl Default for Limits {
    fn default() -> Self {
        Self::within(1 << 30)
    }
}

struct OpenSnapshot {
    view: Arc<View>,
    opened_at: Instant,
}

#[derive(Default)]
pub(crate) struct State {
    pub view: Arc<View>,
    /// The open snapshots by number, which is also the order of their views.
    open: BTreeMap<u64, OpenSnapshot>,
    next_number: u64,
    /// The error after which nothing more is written.
    pub failure: Option<StoreError>,
    pub is_closing: bool,
}

impl State {
    /// Returns a height below which there is no snapshot, and will be none.
    pub(crate) fn oldest_height(&self) -> u64 {
        self.open.values().next().map_or(&self.view, |oldest| &oldest.view).height()
    }

    pub(crate) fn check(&self) -> Result<(), StoreError> {
        self.failure.clone().map_or(Ok(()), Err)
    }
}

/// What the store shares with its threads.
pub(crate) struct Shared {
    pub state: Mutex<State>,
    /// Held while the view is changed.
    pub writing: Mutex<()>,
    /// Signalled whenever the view changes.
    advanced: Condvar,
    /// Signalled when the threads may have work, when they have done some, and on a failure.
    pub maintenance: Condvar,
    pub limits: Limits,
    pub disk: Option<Disk>,
}

impl Shared {
    pub(crate) fn view(&self) -> Arc<View> {
        Arc::clone(&self.state.lock().view)
    }

    /// Replaces the view by a changed copy.
    pub(crate) fn change<T>(
        &self,
        _writing: &MutexGuard<'_, ()>,
        change: impl FnOnce(&mut View) -> Result<T, StoreError>,
    ) -> Result<T, StoreError> {
        let mut view = View::clone(&self.view());
        let result = change(&mut view).inspect_err(|error| self.note(error))?;
        if view.layers.active.bytes >= self.limits.buffer_bytes {
            self.maintenance.notify_all();
        }
        // The old view is freed after the lock is released.
        let _old = std::mem::replace(&mut self.state.lock().view, Arc::new(view));
        self.advanced.notify_all();
        Ok(result)
    }

    /// Waits until the buffer has room, and changes the view.
    pub(crate) fn write(
        &self,
        change: impl FnOnce(&mut View) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        let mut state = self.state.lock();
        while self.disk.is_some() && state.view.layers.active.bytes >= self.limits.buffer_bytes {
            state.check()?;
            if state.is_closing {
                break;
            }
            self.maintenance.notify_all();
            self.maintenance.wait(&mut state);
        }
        state.check()?;
        drop(state);
        self.change(&self.writing.lock(), change)
    }

    /// Stops the store for good.
    pub(crate) fn fail(&self, error: &StoreError) {
        if let (StoreError::Damaged(_), Some(disk)) = (error, &self.disk) {
            disk.mark_damaged();
        }
        self.state.lock().failure.get_or_insert_with(|| error.clone());
        self.maintenance.notify_all();
    }

    /// Stops the store if a read has found damage.
    pub(crate) fn note(&self, error: &StoreError) {
        match error {
            StoreError::Damaged(_) => self.fail(error),
            StoreError::Unavailable(_) => {}
        }
    }

    /// Expires the snapshots that are too old.
    pub(crate) fn expire_old(&self) {
        let is_old = |open: &OpenSnapshot| open.opened_at.elapsed() > self.limits.snapshot_age_max;
        let mut state = self.state.lock();
        while let Some(oldest) = state.open.first_entry().filter(|it| is_old(it.get())) {
            oldest.remove();
        }
    }

    /// Expires the oldest snapshots, as far as the flushed buffers that they read exceed the limit.
    pub(crate) fn expire_costly(&self) {
        let mut state = self.state.lock();
        let (mut counted, mut bytes) = (state.view.generation, 0);
        let newest_expired = state.open.iter().rev().find(|(_, OpenSnapshot { view, .. })| {
            // The newest snapshot of a generation has all that the earlier ones share.
            if std::mem::replace(&mut counted, view.generation) != view.generation {
                bytes += view.layers.active.bytes + view.layers.flushing.bytes;
            }
            bytes > self.limits.retained_bytes_max
        });
        if let Some(number) = newest_expired.map(|(number, _)| *number) {
            state.open = state.open.split_off(&(number + 1));
        }
    }

    pub(crate) fn is_open(&self, number: u64) -> bool {
        self.state.lock().open.contains_key(&number)
    }

    /// Releases a snapshot.
    pub(crate) fn release(&self, number: u64) {
        let _released = self.state.lock().open.remove(&number);
    }
}

/// Stops the store if one of its threads panics. Writers would otherwise wait for it for ever.
struct FailOnPanic<'a>(&'a Shared);

impl Drop for FailOnPanic<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.0.fail(&StoreError::Damaged("its maintenance has panicked".to_owned()));
        }
    }
}

/// A multi-version store of a ledger's final rows. Dropping it flushes it.
pub struct MvccStore {
    pub(crate) shared: Arc<Shared>,
    threads: Vec<JoinHandle<()>>,
}

impl MvccStore {
    fn with(view: View, disk: Option<Disk>, limits: Limits) -> Self {
        let state = Mutex::new(State { view: Arc::new(view), ..State::default() });
        let (writing, advanced, maintenance) = Default::default();
        let shared = Shared { state, writing, advanced, maintenance, limits, disk };
        Self { shared: Arc::new(shared), threads: Vec::new() }
    }

    /// Creates an empty store that keeps all its rows in memory. Fill it with [`MvccStore::load`],
    /// then call [`MvccStore::start`].
    #[must_use]
    pub fn in_memory(limits: Limits) -> Self {
        Self::with(View::default(), None, limits)
    }

    /// Opens the store in `directory` as of its last flush, or creates an empty one. If another
    /// store is open there, this waits until it is closed.
    ///
    /// # Errors
    /// After [`StoreError::Damaged`], [delete](MvccStore::delete) the store and open it again.
    pub fn open(directory: &Path, limits: Limits) -> Result<Self, StoreError> {
        let (disk, view) = Disk::open(directory, limits.cache_bytes)?;
        let mut store = Self::with(view, Some(disk), limits);
        let work: [(_, fn(&Shared) -> _); 2] =
            [("kanjo-flush", Shared::keep_flushing), ("kanjo-compact", Shared::keep_compacting)];
        for (name, work) in work {
            let shared = Arc::clone(&store.shared);
            let run = move || {
                let _guard = FailOnPanic(&shared);
                let _ = work(&shared).inspect_err(|error| shared.fail(error));
            };
            store.threads.push(std::thread::Builder::new().name(name.to_owned()).spawn(run)?);
        }
        Ok(store)
    }

    /// Deletes the store in `directory`, which must not be open.
    ///
    /// # Errors
    /// Fails if a file cannot be removed.
    pub fn delete(directory: &Path) -> Result<(), StoreError> {
        Disk::delete(directory)
    }

    /// Adds to the initial state. If a key is loaded twice, the last version wins.
    ///
    /// # Errors
    /// Fails if the store cannot be read, or has [failed](MvccStore::failure).
    pub fn load(&self, changes: Changes) -> Result<(), StoreError> {
        self.shared.write(|view| view.load(changes))
    }

    /// Ends loading, and sets the height of the initial state.
    ///
    /// # Errors
    /// Fails like [`MvccStore::load`].
    pub fn start(&self, height: u64) -> Result<(), StoreError> {
        self.shared.write(|view| view.start(height))
    }

    /// Applies the next block, and makes it visible atomically.
    ///
    /// # Errors
    /// Fails like [`MvccStore::load`].
    ///
    /// # Panics
    /// Panics if `height` is not above the current height.
    pub fn apply(&self, height: u64, changes: Changes) -> Result<(), StoreError> {
        assert!(height > self.height(), "blocks must be applied in order");
        self.shared.expire_old();
        let oldest_height = self.shared.state.lock().oldest_height();
        self.shared.write(|view| view.apply(height, changes, oldest_height))
    }

    /// Writes the buffer to disk, so that the next opening continues from here. Without this call,
    /// it continues from less than a minute and two buffers before.
    ///
    /// # Errors
    /// Fails if the disk cannot be written.
    pub fn flush(&self) -> Result<(), StoreError> {
        self.shared.flush().inspect_err(|error| self.shared.fail(error))
    }

    /// Returns the error after which the store accepts no more changes, if there was one.
    #[must_use]
    pub fn failure(&self) -> Option<StoreError> {
        self.shared.state.lock().failure.clone()
    }

    /// Returns the [cursor](Changes::cursor) of the last changes, which is empty in a new store.
    #[must_use]
    pub fn cursor(&self) -> Vec<u8> {
        self.shared.view().summary.cursor.clone()
    }

    /// Returns whether loading has ended.
    #[must_use]
    pub fn is_started(&self) -> bool {
        self.shared.view().summary.height.is_some()
    }

    /// Returns the number of rows in a table, including deleted ones that are not retired yet.
    #[must_use]
    pub fn rows(&self, table: Table) -> usize {
        usize::try_from(self.shared.view().rows(table)).unwrap_or(usize::MAX)
    }

    /// Returns the height of the newest block that is visible to readers.
    #[must_use]
    pub fn height(&self) -> u64 {
        self.shared.state.lock().view.height()
    }

    /// Waits up to `timeout` until the block at `height` is visible, and returns whether it is.
    #[must_use]
    pub fn wait_for_height(&self, height: u64, timeout: Duration) -> bool {
        let mut state = self.shared.state.lock();
        self.shared.advanced.wait_while_for(&mut state, |it| it.view.height() < height, timeout);
        state.view.height() >= height
    }

    /// Returns the number of open snapshots.
    #[must_use]
    pub fn snapshots(&self) -> usize {
        self.shared.state.lock().open.len()
    }

    /// Opens a snapshot at the newest height.
    ///
    /// # Errors
    /// Returns [`SnapshotError::TooMany`] if the limit on open snapshots has been reached.
    pub fn snapshot(self: &Arc<Self>) -> Result<Snapshot, SnapshotError> {
        let mut state = self.shared.state.lock();
        if state.open.len() >= self.shared.limits.snapshots_max {
            return Err(SnapshotError::TooMany(state.open.len()));
        }
        let (number, view) = (state.next_number, Arc::clone(&state.view));
        let snapshot = Snapshot::new(Arc::clone(self), number, &view);
        state.next_number += 1;
        state.open.insert(number, OpenSnapshot { view, opened_at: Instant::now() });
        Ok(snapshot)
    }
}

impl Drop for MvccStore {
    fn drop(&mut self) {
        // If this fails, the next opening applies those blocks again.
        let _ = self.flush();
        self.shared.state.lock().is_closing = true;
        self.shared.maintenance.notify_all();
        self.threads.drain(..).for_each(|thread| _ = thread.join());
    }
}
