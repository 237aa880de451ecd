//! The store's directory, and the two threads that flush to it, compact it and build its indexes.
//!
//! ```text
//! DIR/tree/, DIR/verified   the tree
//! DIR/damaged               an empty file; if it exists, the store is not opened
//! ```
//! # Invariants
//! - A flush is one atomic run: a buffer together with the summary and cursor of the same view.
//! - A compaction removes an index's entries only after a flush has recorded that it is dropped.
//!   Otherwise a crash could bring the index back without them.

use crate::error::StoreError;
use crate::keys::{self, IndexId};
use crate::layers::{Buffer, Layers};
use crate::store::{Shared, State};
use crate::view::View;
use kanjo_store::tree::{IsKept, Layout, SharedCache, Tree};
use parking_lot::Mutex;
use std::collections::HashSet;
use std::fs::{self, DirBuilder, File};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

const DAMAGED_FILE: &str = "damaged";
const LAYOUT: Layout = Layout {
    runs_before_compaction: 6,
    table_bytes: 16 << 20,
    block_bytes: 4 << 10,
    restart_interval: 8,
    has_markers: true,
};
/// The number of uncompacted runs at which flushes wait, because every read probes them all.
const RUNS_MAX: usize = 24;
/// The longest time between two flushes.
const FLUSH_INTERVAL_MAX: Duration = Duration::from_mins(1);
/// The interval at which the threads look for work that only time brings about.
const TICK: Duration = Duration::from_secs(1);

/// What the last flush has recorded.
#[derive(Clone, Default)]
struct Flushed {
    summary: Vec<u8>,
    indexes: HashSet<IndexId>,
    /// The id from which on it does not know the indexes.
    next_index: IndexId,
}

impl Flushed {
    fn of(view: &View) -> Self {
        let indexes = view.tables.values().flat_map(|table| &table.indexes).map(|it| it.id);
        let next_index = view.summary.next_index;
        Self { summary: view.encode_summary(), indexes: indexes.collect(), next_index }
    }
}

pub(crate) struct Disk {
    directory: PathBuf,
    tree: Arc<Tree>,
    /// Held during a flush.
    flushing: Mutex<()>,
    flushed: Mutex<Arc<Flushed>>,
    _lock: File,
}

impl Disk {
    /// Opens a directory, and returns the view of its last flush too.
    pub(crate) fn open(directory: &Path, cache_bytes: usize) -> Result<(Self, View), StoreError> {
        DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
        let lock = File::open(directory)?;
        lock.lock()?;
        if directory.join(DAMAGED_FILE).exists() {
            return Err(StoreError::Damaged("a read has failed".to_owned()));
        }
        let tree = Arc::new(Tree::open(directory, SharedCache::new(cache_bytes), LAYOUT)?);
        let mut layers = Layers::default();
        layers.tree = Some(Arc::new(tree.snapshot()));
        let view = View::open(layers)?;
        let flushed = Mutex::new(Arc::new(Flushed::of(&view)));
        let (directory, flushing) = (directory.to_owned(), Mutex::new(()));
        Ok((Self { directory, tree, flushing, flushed, _lock: lock }, view))
    }

    pub(crate) fn delete(directory: &Path) -> Result<(), StoreError> {
        let unavailable = |error: std::io::Error| StoreError::Unavailable(error.to_string());
        // What an interruption leaves is either marked as damaged or has no tree.
        fs::write(directory.join(DAMAGED_FILE), []).map_err(unavailable)?;
        if directory.join("tree").exists() {
            fs::remove_dir_all(directory.join("tree")).map_err(unavailable)?;
        }
        fs::remove_dir_all(directory).map_err(unavailable)
    }

    pub(crate) fn mark_damaged(&self) {
        // Without the file, the damage is found again.
        let _ = fs::write(self.directory.join(DAMAGED_FILE), []);
    }

    /// Returns the test of whether an entry is still needed.
    fn is_kept(&self, oldest_height: u64) -> impl Fn(&[u8]) -> bool + Send + use<> {
        let flushed = Arc::clone(&self.flushed.lock());
        move |key| match keys::split_index_key(key) {
            Some((id, _)) => id >= flushed.next_index || flushed.indexes.contains(&id),
            None => keys::height_of_change(key).is_none_or(|height| height > oldest_height),
        }
    }
}

/// Returns whether a buffer is to be flushed. The longer it has waited, the less it must hold, so
/// that a crash loses little and a trickle of blocks causes few compactions.
fn is_due(buffer: &Buffer, age: Duration, buffer_bytes: usize) -> bool {
    age >= FLUSH_INTERVAL_MAX || buffer.bytes * (1 + age.as_secs() as usize) >= buffer_bytes
}

impl Shared {
    /// Waits until `is_ready`, and returns false if the store is closed first.
    fn wait_until(&self, is_ready: impl Fn(&State) -> bool) -> Result<bool, StoreError> {
        loop {
            self.expire_old();
            let mut state = self.state.lock();
            state.check()?;
            if state.is_closing || is_ready(&state) {
                return Ok(!state.is_closing);
            }
            self.maintenance.wait_for(&mut state, TICK);
        }
    }

    /// Writes the buffer to the tree. Readers and writers go on meanwhile.
    pub(crate) fn flush(&self) -> Result<(), StoreError> {
        let Some(disk) = &self.disk else { return Ok(()) };
        let _flushing = disk.flushing.lock();
        self.state.lock().check()?;
        let view = self.view();
        if view.layers.active.bytes == 0 && view.encode_summary() == disk.flushed.lock().summary {
            return Ok(());
        }
        let view = self.change(&self.writing.lock(), |view| {
            view.layers.flushing = std::mem::take(&mut view.layers.active);
            view.generation += 1;
            Ok(view.clone())
        })?;
        self.maintenance.notify_all();
        let (flushed, is_kept) = (Flushed::of(&view), disk.is_kept(self.oldest_height()));
        disk.tree.write(StoreError::from, |run| {
            run.write(keys::SUMMARY, &flushed.summary[..])?;
            let mut entries = view.layers.flushing.entries.iter().filter(|(key, _)| is_kept(key));
            entries.try_for_each(|(key, value)| Ok(run.write(key.clone(), value.clone())?))
        })?;
        *disk.flushed.lock() = Arc::new(flushed);
        self.change(&self.writing.lock(), |current| {
            current.layers.flushing = Buffer::default();
            current.layers.tree = Some(Arc::new(disk.tree.snapshot()));
            current.flushed_height = view.height();
            Ok(())
        })?;
        self.expire_costly();
        self.maintenance.notify_all();
        Ok(())
    }

    fn oldest_height(&self) -> u64 {
        self.state.lock().oldest_height()
    }

    /// Flushes whenever that is due, until the store is closed.
    pub(crate) fn keep_flushing(&self) -> Result<(), StoreError> {
        let Some(disk) = &self.disk else { return Ok(()) };
        loop {
            let last = Instant::now();
            let is_due = |state: &State| {
                is_due(&state.view.layers.active, last.elapsed(), self.limits.buffer_bytes)
            };
            if !self.wait_until(is_due)? {
                return Ok(());
            }
            while disk.tree.uncompacted_runs() >= RUNS_MAX && self.wait_until(|_| true)? {
                std::thread::sleep(TICK / 50);
            }
            self.flush()?;
        }
    }

    /// Compacts the tree after each flush, and builds the incomplete indexes in between, until the
    /// store is closed.
    pub(crate) fn keep_compacting(&self) -> Result<(), StoreError> {
        let Some(disk) = &self.disk else { return Ok(()) };
        // The last flush after which no compaction was due.
        let mut settled: Option<Arc<Flushed>> = None;
        loop {
            let is_settled =
                || settled.as_ref().is_some_and(|it| Arc::ptr_eq(it, &disk.flushed.lock()));
            if !self.wait_until(|state| !is_settled() || state.view.unbuilt_index().is_some())? {
                return Ok(());
            }
            if is_settled() {
                self.write(|view| match view.unbuilt_index() {
                    Some((relation, definition)) => view.build_index(relation, &definition),
                    None => Ok(()),
                })?;
                continue;
            }
            let flushed = Arc::clone(&disk.flushed.lock());
            let is_kept = disk.is_kept(self.oldest_height());
            let is_kept: IsKept = Box::new(move |key, _| Ok(is_kept(key)));
            if !disk.tree.compact(is_kept)? {
                settled = Some(flushed);
                continue;
            }
            // If this includes a flush in progress, the buffer above it has the same entries.
            self.change(&self.writing.lock(), |view| {
                view.layers.tree = Some(Arc::new(disk.tree.snapshot()));
                Ok(())
            })?;
        }
    }
}
