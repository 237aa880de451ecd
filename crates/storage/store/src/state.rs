//! The state store on disk, which is an LSM tree (`tree.rs`).
//!
//! ```text
//! DIR/tree/     the LSM tree
//! DIR/verified  fingerprints of its tables
//! DIR/height    the height of the newest mark, for programs that do not open the store
//! DIR/scratch/  temporary stores, which opening deletes
//! DIR/damaged   if it exists, the store is emptied when it is next opened
//! ```
//! The store starts no thread that outlives a call: its owner calls [`DiskStore::compact`], and a
//! write does so itself if that falls behind.
//!
//! # Invariants
//! - A store that is damaged or has another format is emptied, and never read.

use crate::disk::{RealDisk, is_data_loss, replace_durably};
use crate::tree::Tree;
use kanjo_cache::{Budget, Mark, Pair, Read, Sink, StateStore, Storage, StoreError, has_expired};
use parking_lot::Mutex;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};
use std::{fs, io};

/// The key of the store's own record, below all others: [`FORMAT`], then the mark's height.
const OWN_KEY: &[u8] = &[0];
/// The version of the keys and values. A store of another version is rebuilt.
const FORMAT: u8 = 1;
/// The number of runs that triggers a compaction.
const RUNS_BEFORE_COMPACTION: u8 = 4;
/// The number of uncompacted runs from which writes are slowed down, and from which they stop.
/// Every read of an absent key probes them all.
const RUNS_SLOW: usize = 12;
const RUNS_MAX: usize = 48;
/// The longest delay of a write that is slowed down. A compaction can take far longer, and many
/// short delays disturb payments less than one long one.
const WRITE_DELAY_MAX: Duration = Duration::from_secs(1);
/// The number of reads that show whether a batch has to wait for the disk.
const PROBES: usize = 8;
/// A read that takes longer than this was not served from the operating system's cache.
const DISK_READ_MIN: Duration = Duration::from_micros(80);
/// The number of threads that wait for the disk at once. A solid-state disk needs a queue.
const READERS_MAX: usize = 16;

/// A function that tells a compaction to give up.
pub type StopSignal = Arc<dyn Fn() -> bool + Send + Sync>;

/// A [`StateStore`] in a directory. Only one may be open there at a time.
pub struct DiskStore {
    dir: PathBuf,
    tree: Tree,
    height: Mutex<Option<u64>>,
    /// The time of the newest mark. Compaction drops the entries that had expired by then.
    time_ms: AtomicU64,
}

/// Returns the height of the newest mark of the store in `dir`, which may be in use or damaged.
/// After a crash it may be that of the mark before.
#[must_use]
pub fn stored_height(dir: &Path) -> Option<u64> {
    let bytes = fs::read(dir.join("height")).ok()?;
    let (height, check) = bytes.split_first_chunk()?;
    (*check == blake3::hash(height).as_bytes()[..8]).then(|| u64::from_le_bytes(*height))
}

fn remove_all(path: &Path) -> io::Result<()> {
    let removed = if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) };
    removed
        .or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })
}

fn classify(dir: &Path, error: impl Into<lsm_tree::Error>) -> StoreError {
    let describe = |cause: &dyn std::fmt::Display| format!("{}: {cause}", dir.display());
    match error.into() {
        // An error that is not the operating system's comes from decoding.
        lsm_tree::Error::Io(error)
            if !is_data_loss(&error)
                && error.kind() != io::ErrorKind::InvalidInput
                && (error.raw_os_error().is_some()
                    || error.kind() == io::ErrorKind::Interrupted) =>
        {
            StoreError::unavailable(describe(&error))
        }
        error => StoreError::damaged(describe(&error)),
    }
}

impl DiskStore {
    /// Opens the store in `dir`, or creates it, with a block cache of `cache_bytes`. A store that
    /// is damaged or has another format is emptied, and the reason is returned too.
    ///
    /// # Errors
    /// Returns [`StoreError`] if the directory cannot be used.
    pub fn open(dir: &Path, cache_bytes: usize) -> Result<(Self, Option<StoreError>), StoreError> {
        remove_all(&dir.join("scratch")).map_err(|error| classify(dir, error))?;
        match Self::open_intact(dir, cache_bytes) {
            Err(damage @ StoreError::Damaged(_)) => {
                // The height stays: it shows how far the log must reach.
                let removed =
                    ["tree", "damaged"].iter().try_for_each(|it| remove_all(&dir.join(it)));
                removed.map_err(|error| classify(dir, error))?;
                Ok((Self::open_intact(dir, cache_bytes)?, Some(damage)))
            }
            opened => Ok((opened?, None)),
        }
    }

    fn open_intact(dir: &Path, cache_bytes: usize) -> Result<Self, StoreError> {
        if dir.join("damaged").exists() {
            return Err(StoreError::damaged(format!("{}: a read had failed", dir.display())));
        }
        let tree = Tree::open(dir, cache_bytes, RUNS_BEFORE_COMPACTION);
        let store = Self {
            dir: dir.to_owned(),
            tree: tree.map_err(|error| classify(dir, error))?,
            height: Mutex::default(),
            time_ms: AtomicU64::default(),
        };
        *store.height.lock() = match store.get(OWN_KEY)?.as_deref() {
            None => None,
            Some([FORMAT, height @ ..]) => height.try_into().ok().map(u64::from_le_bytes),
            Some(_) => return Err(StoreError::damaged("it has another format")),
        };
        Ok(store)
    }

    fn failed(&self) -> impl Fn(lsm_tree::Error) -> StoreError {
        |error| classify(&self.dir, error)
    }

    /// Returns a parent directory for [temporary stores](TemporaryStore) on the same disk.
    #[must_use]
    pub fn scratch_dir(&self) -> PathBuf {
        self.dir.join("scratch")
    }

    /// Returns the size of the store's tables, in bytes.
    #[must_use]
    pub fn disk_bytes(&self) -> u64 {
        self.tree.disk_bytes()
    }

    /// Runs one compaction if one is due, and returns whether it was. It gives up once `stop`
    /// returns `true`.
    ///
    /// # Errors
    /// Returns [`StoreError`] if it failed or gave up. The store is then unchanged.
    pub fn compact(&self, stop: Option<StopSignal>) -> Result<bool, StoreError> {
        let time_ms = self.time_ms.load(Ordering::Acquire);
        let is_kept = move |key: &[u8], value: &[u8]| {
            if stop.as_ref().is_some_and(|is_stopping| is_stopping()) {
                return Err(io::Error::new(io::ErrorKind::Interrupted, "the node is stopping"));
            }
            Ok(!has_expired(key, value, time_ms))
        };
        self.tree.compact(Box::new(is_kept)).map_err(self.failed())
    }

    /// Applies backpressure while compaction is behind.
    fn await_compaction(&self) -> Result<(), StoreError> {
        let deadline = Instant::now() + WRITE_DELAY_MAX;
        while let runs @ RUNS_SLOW.. = self.tree.uncompacted_runs() {
            if runs >= RUNS_MAX || !self.tree.is_compacting() {
                if !self.compact(None)? {
                    break;
                }
            } else if Instant::now() < deadline {
                std::thread::sleep(WRITE_DELAY_MAX / 50);
            } else {
                break;
            }
        }
        Ok(())
    }

    /// Reads the entries from `from` on, which verifies their checksums, until they add up to
    /// `bytes`. Returns the key to continue with, or `None` at the end.
    ///
    /// # Errors
    /// Returns [`StoreError`] if an entry cannot be read.
    pub fn scrub(&self, from: &[u8], bytes: usize) -> Result<Option<Vec<u8>>, StoreError> {
        let last = self.scan(from, bytes)?.pop();
        Ok(last.map(|(key, _)| [&key[..], &[0]].concat()))
    }
}

impl StateStore for DiskStore {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        Ok(self.tree.get(key).map_err(self.failed())?.map(|value| value.to_vec()))
    }

    fn floor(&self, key: &[u8]) -> Result<Option<Pair>, StoreError> {
        let found = self.tree.range(..=key).next_back().transpose().map_err(self.failed())?;
        Ok(found.map(|(key, value)| (key.to_vec(), value.to_vec())))
    }

    fn scan(&self, key: &[u8], bytes: usize) -> Result<Vec<Pair>, StoreError> {
        let mut entries = Vec::new();
        let mut taken = 0;
        for entry in self.tree.range(key..) {
            let (key, value) = entry.map_err(self.failed())?;
            entries.push((key.to_vec(), value.to_vec()));
            taken += key.len() + value.len();
            if taken >= bytes {
                break;
            }
        }
        Ok(entries)
    }

    fn write(
        &self,
        mark: Option<Mark>,
        fill: &mut dyn FnMut(&mut Sink<'_>) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        self.await_compaction()?;
        let height = mark.map(|mark| mark.height).or(self.height());
        self.tree.write(self.failed(), |run| {
            let own = [FORMAT].into_iter().chain(height.into_iter().flat_map(u64::to_le_bytes));
            run.write(OWN_KEY, own.collect::<Vec<u8>>()).map_err(self.failed())?;
            fill(&mut |key, value| {
                match value {
                    Some(value) => run.write(key, value),
                    None => run.write_tombstone(key),
                }
                .map_err(self.failed())
            })
        })?;
        if let Some(Mark { height, time_ms }) = mark {
            *self.height.lock() = Some(height);
            self.time_ms.store(time_ms, Ordering::Release);
            let height = height.to_le_bytes();
            let record = [&height, blake3::hash(&height).as_bytes().split_at(8).0].concat();
            // The write has succeeded, and this file may lag.
            let _ = replace_durably(&RealDisk, &self.dir.join("height"), &record);
        }
        Ok(())
    }

    fn height(&self) -> Option<u64> {
        *self.height.lock()
    }

    fn clear(&self) -> Result<(), StoreError> {
        *self.height.lock() = None;
        self.time_ms.store(0, Ordering::Release);
        self.tree.clear().map_err(self.failed())?;
        remove_all(&self.dir.join("damaged")).map_err(|error| classify(&self.dir, error))
    }

    fn condemn(&self) {
        // Without the file, the next read of the same data fails again and tries this again.
        let _ = fs::write(self.dir.join("damaged"), []);
    }

    fn read_all(&self, reads: &[Read]) -> Result<Vec<Option<Pair>>, StoreError> {
        let in_turn = |reads: &[Read]| -> Result<Vec<_>, _> {
            reads.iter().map(|read| self.read(read)).collect()
        };
        let started = Instant::now();
        let (probes, rest) = reads.split_at(reads.len().min(PROBES));
        let mut results = in_turn(probes)?;
        if rest.len() < PROBES || started.elapsed() < DISK_READ_MIN * PROBES as u32 {
            results.extend(in_turn(rest)?);
            return Ok(results);
        }
        std::thread::scope(|scope| {
            let parts = rest.chunks(rest.len().div_ceil(READERS_MAX).max(PROBES));
            let spawn = |part| {
                (part, std::thread::Builder::new().spawn_scoped(scope, move || in_turn(part)))
            };
            for (part, reader) in parts.map(spawn).collect::<Vec<_>>() {
                results.extend(match reader.map(|reader| reader.join()) {
                    Ok(read) => read.unwrap_or_else(|panic| std::panic::resume_unwind(panic))?,
                    Err(_) => in_turn(part)?,
                });
            }
            Ok(results)
        })
    }
}

/// A store in a temporary directory, for work that may not fit in memory. The directory is created
/// by the first write, and deleted when the store is dropped.
pub struct TemporaryStore {
    parent: PathBuf,
    cache_bytes: usize,
    // The store is dropped before its directory.
    opened: OnceLock<(DiskStore, Option<tempfile::TempDir>)>,
}

impl TemporaryStore {
    /// Returns an empty storage that takes `bytes` of memory, and puts the rest below `parent`.
    #[must_use]
    pub fn storage(parent: &Path, bytes: usize) -> Arc<Storage> {
        let store =
            Self { parent: parent.to_owned(), cache_bytes: bytes / 4, opened: OnceLock::new() };
        Storage::new(Arc::new(store), Budget::of(bytes - bytes / 4))
    }

    /// Works like [`Self::storage`] for the empty `store`, which is kept.
    #[must_use]
    pub fn storage_in(store: DiskStore, bytes: usize) -> Arc<Storage> {
        let opened = OnceLock::from((store, None));
        let store = Self { parent: PathBuf::new(), cache_bytes: 0, opened };
        Storage::new(Arc::new(store), Budget::of(bytes - bytes / 4))
    }

    fn with<T: Default>(
        &self,
        read: impl FnOnce(&DiskStore) -> Result<T, StoreError>,
    ) -> Result<T, StoreError> {
        self.opened.get().map_or_else(|| Ok(T::default()), |(store, _)| read(store))
    }
}

impl StateStore for TemporaryStore {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        self.with(|store| store.get(key))
    }

    fn floor(&self, key: &[u8]) -> Result<Option<Pair>, StoreError> {
        self.with(|store| store.floor(key))
    }

    fn scan(&self, key: &[u8], bytes: usize) -> Result<Vec<Pair>, StoreError> {
        self.with(|store| store.scan(key, bytes))
    }

    fn write(
        &self,
        mark: Option<Mark>,
        fill: &mut dyn FnMut(&mut Sink<'_>) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        if self.opened.get().is_none() {
            let mut builder = tempfile::Builder::new();
            builder.prefix("kanjo-state-").permissions(fs::Permissions::from_mode(0o700));
            let dir =
                fs::create_dir_all(&self.parent).and_then(|()| builder.tempdir_in(&self.parent));
            let unusable = |error| format!("{}: {error}", self.parent.display());
            let dir = dir.map_err(|error| StoreError::unavailable(unusable(error)))?;
            let (store, _) = DiskStore::open(dir.path(), self.cache_bytes)?;
            self.opened.get_or_init(|| (store, Some(dir)));
        }
        self.with(|store| {
            store.write(mark, fill)?;
            // Nothing else compacts this store.
            while store.compact(None)? {}
            Ok(())
        })
    }

    fn height(&self) -> Option<u64> {
        self.opened.get()?.0.height()
    }

    fn clear(&self) -> Result<(), StoreError> {
        self.with(DiskStore::clear)
    }

    fn condemn(&self) {}
}
