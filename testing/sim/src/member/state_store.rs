//! A state store on the faulty disk: each write is one file, and opening merges them in memory.
//!
//! # Invariants
//! - A file gets its name only once its content is durable, so a crash keeps whole writes.
//! - Only injected damage excuses a [`StoreError::Damaged`]. A rebuild would hide any other.

use crate::context::SimContext;
use crate::error::Cause;
use kanjo_cache::{Mark, MemoryStore, Pair, Part, Sink, StateStore, StoreError};
use kanjo_replica::storage::layout;
use kanjo_store::disk::Disk;
use kanjo_store::faults::FaultyDisk;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The file that is being written.
const TEMPORARY: &str = "temporary";
/// A file that stands for the damage of another.
const DAMAGE: &str = "damage";

/// A key with its new value.
type Change = (Vec<u8>, Option<Vec<u8>>);
/// The content of a file: whether it is of the rows, the height and time of its mark, and its
/// changes.
type Run = (bool, Option<(u64, u64)>, Vec<Change>);

struct Status {
    disk: FaultyDisk,
    /// The number of files, which are named by their numbers.
    runs: u64,
    is_busy: bool,
    /// If the store is damaged, the number of reads that still succeed.
    intact_reads: Option<u64>,
    failed_reads: u64,
}

/// A member's state store; see the [module](self).
pub(crate) struct FaultyStore {
    sim: Arc<SimContext>,
    me: u16,
    /// The size of the cache in front of it.
    pub cache_bytes: usize,
    memory: MemoryStore,
    status: Mutex<Status>,
}

fn dir() -> PathBuf {
    layout::state_path(Path::new("/node"))
}

fn run_path(number: u64) -> PathBuf {
    dir().join(number.to_string())
}

impl FaultyStore {
    /// Opens the store of member `me`.
    pub(super) fn open(
        sim: &Arc<SimContext>,
        me: u16,
        disk: &FaultyDisk,
        cache_bytes: usize,
    ) -> Result<Self, Cause> {
        let names = disk.list(&dir())?;
        let runs = names.iter().filter(|name| name.parse::<u64>().is_ok()).count() as u64;
        let (mut newest, mut reach, mut merged) = (None, None, BTreeMap::new());
        for number in 0..runs {
            let (is_rows, mark, changes): Run = borsh::from_slice(&disk.get(&run_path(number))?)?;
            newest = mark.filter(|_| is_rows).or(newest);
            reach = reach.max(mark);
            merged.extend(changes);
        }
        let intact_reads = names.iter().any(|name| name == DAMAGE).then_some(0);
        let status =
            Status { disk: disk.clone(), runs, is_busy: false, intact_reads, failed_reads: 0 };
        let (memory, status) = (MemoryStore::default(), Mutex::new(status));
        let store = Self { sim: sim.clone(), me, cache_bytes, memory, status };
        store.apply(&(false, reach, Vec::new()))?;
        store.apply(&(true, newest, merged.into_iter().collect()))?;
        Ok(store)
    }

    /// Continues on `disk` after a rollback, which keeps the store open.
    pub(super) fn reattach(&self, disk: &FaultyDisk) {
        self.status.lock().disk = disk.clone();
    }

    /// Runs `work` while writes do not complete. A simulated write cannot block, so it fails.
    pub(super) fn while_busy<T>(&self, work: impl FnOnce() -> T) -> T {
        self.status.lock().is_busy = true;
        let result = work();
        self.status.lock().is_busy = false;
        result
    }

    /// Returns whether a seed determines which look-ups read the store. A cache that keeps some of
    /// its entries evicts them in the order of a randomly keyed hash.
    pub(crate) fn has_reproducible_reads(&self) -> bool {
        matches!(self.cache_bytes, 0 | usize::MAX)
    }

    /// Makes every read after the next `intact_reads` fail, until the store is cleared.
    pub(crate) fn damage(&self, intact_reads: u64) -> io::Result<()> {
        let mut status = self.status.lock();
        status.intact_reads.get_or_insert(intact_reads);
        status.disk.put(&dir().join(DAMAGE), &[])
    }

    /// Returns whether the store is damaged, even if no read has failed yet.
    pub(crate) fn is_damaged(&self) -> bool {
        self.status.lock().intact_reads.is_some()
    }

    /// Returns the number of reads that have failed.
    pub(super) fn failed_reads(&self) -> u64 {
        self.status.lock().failed_reads
    }

    /// Returns the entries for one read, or fails it.
    fn entries(&self) -> Result<&MemoryStore, StoreError> {
        let mut status = self.status.lock();
        if status.intact_reads == Some(0) {
            status.failed_reads += 1;
            return Err(StoreError::damaged("an injected fault"));
        }
        status.intact_reads = status.intact_reads.map(|reads| reads - 1);
        Ok(&self.memory)
    }

    fn apply(&self, (is_rows, mark, changes): &Run) -> Result<(), StoreError> {
        // The store in memory treats all other parts alike.
        let part = if *is_rows { Part::Rows } else { Part::Ids };
        self.memory.write(
            part,
            mark.map(|(height, time_ms)| Mark { height, time_ms }),
            &mut |sink| changes.iter().try_for_each(|(key, value)| sink(key, value.as_deref())),
        )
    }
}

impl Status {
    fn append(&mut self, run: &Run) -> io::Result<()> {
        let temporary = dir().join(TEMPORARY);
        let file = self.disk.create(&temporary)?;
        file.write_all_at(&borsh::to_vec(run)?, 0)?;
        file.sync_data()?;
        self.disk.rename(&temporary, &run_path(self.runs))?;
        self.disk.sync_dir(&dir())?;
        self.runs += 1;
        Ok(())
    }

    /// Removes the newest file first, so that a crash leaves an earlier state.
    fn clear(&mut self) -> io::Result<()> {
        (0..self.runs).rev().try_for_each(|number| self.disk.remove(&run_path(number)))?;
        self.runs = 0;
        if self.intact_reads.take().is_some() {
            self.disk.remove(&dir().join(DAMAGE))?;
        }
        self.disk.sync_dir(&dir())
    }
}

impl StateStore for FaultyStore {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        self.entries()?.get(key)
    }

    fn floor(&self, key: &[u8]) -> Result<Option<Pair>, StoreError> {
        self.entries()?.floor(key)
    }

    fn scan(&self, key: &[u8], bytes: usize) -> Result<Vec<Pair>, StoreError> {
        self.entries()?.scan(key, bytes)
    }

    fn write(
        &self,
        part: Part,
        mark: Option<Mark>,
        fill: &mut dyn FnMut(&mut Sink<'_>) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        if self.status.lock().is_busy {
            return Err(StoreError::unavailable("the disk is busy"));
        }
        let mut changes = Vec::new();
        fill(&mut |key, value| {
            changes.push((key.to_vec(), value.map(<[u8]>::to_vec)));
            Ok(())
        })?;
        let run = (part == Part::Rows, mark.map(|mark| (mark.height, mark.time_ms)), changes);
        self.status.lock().append(&run).map_err(StoreError::unavailable)?;
        self.apply(&run)
    }

    fn height(&self) -> Option<u64> {
        self.memory.height()
    }

    fn reach(&self) -> Option<u64> {
        self.memory.reach()
    }

    fn clear(&self) -> Result<(), StoreError> {
        self.status.lock().clear().map_err(StoreError::unavailable)?;
        self.memory.clear()
    }

    fn condemn(&self) {
        if !self.is_damaged() {
            let text = format!("n{}: an intact state store was taken for damaged", self.me);
            self.sim.checker.report_violation(text);
        }
    }
}
