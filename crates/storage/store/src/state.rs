//! The state store on disk, with files of its own for each [part](Part).
//!
//! ```text
//! DIR/tree/     the LSM tree of the rows (`tree.rs`)
//! DIR/verified  fingerprints of its tables
//! DIR/PART/     the same two for slots and digests, and sorted runs (`hashed.rs`) for the others
//! DIR/height    the height of the newest mark, for programs that do not open the store
//! DIR/scratch/  temporary stores, which opening deletes
//! DIR/damaged   if it exists, the store is emptied when it is next opened
//! ```
//! Compaction in one part leaves the others alone, so ids that live for a minute and digests that
//! change with every block are not merged with rows that never change.
//!
//! The store starts no thread that outlives a call: its owner calls [`DiskStore::compact`], and a
//! write does so itself if that falls behind.
//!
//! # Invariants
//! - A store that is damaged or has another format is emptied, and never read.
//! - No part is older than it was when the rows were last written. An old part of ids would let
//!   transactions be recorded twice, and no state root would show that.

mod part;

pub use part::StopSignal;

use crate::disk::{RealDisk, replace_durably};
use crate::tree::is_damage;
use kanjo_cache::{Budget, Mark, Pair, Part, Read, Sink, StateStore, Storage, StoreError};
use parking_lot::Mutex;
use part::{PartStore, entries_dir};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};
use std::{fs, io};

/// The version of the keys and values. A store of another version is rebuilt.
const FORMAT: u8 = 4;
const PARTS: usize = Part::ALL.len();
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

/// How far a part has been written.
#[derive(Clone, Copy, Default)]
struct Age {
    /// The height of its highest mark.
    height: Option<u64>,
    /// The number of its writes. Those of a rebuild from a snapshot have no mark.
    writes: u64,
}

/// The age of each part, in the order of [`Part::ALL`]. Each write records them after [`FORMAT`].
#[derive(Clone, Copy, Default)]
struct Ages([Age; PARTS]);

#[expect(clippy::indexing_slicing, reason = "there is an age for each part")]
impl Ages {
    fn of(self, part: Part) -> Age {
        self.0[part as usize]
    }

    fn with(mut self, part: Part, age: Age) -> Self {
        self.0[part as usize] = age;
        self
    }

    fn encode(self) -> Vec<u8> {
        let numbers = self.0.map(|age| [age.height.map_or(0, |height| height + 1), age.writes]);
        [FORMAT]
            .into_iter()
            .chain(numbers.into_iter().flatten().flat_map(u64::to_le_bytes))
            .collect()
    }

    fn decode(record: &[u8]) -> Option<Self> {
        let (numbers, _) = record.strip_prefix(&[FORMAT])?.as_chunks::<8>();
        let ages: [[_; 2]; PARTS] = numbers.as_chunks().0.try_into().ok()?;
        let age = |[height, writes]: [u64; 2]| Age { height: height.checked_sub(1), writes };
        Some(Self(ages.map(|numbers| age(numbers.map(u64::from_le_bytes)))))
    }
}

/// A [`StateStore`] in a directory. Only one may be open there at a time.
pub struct DiskStore {
    dir: PathBuf,
    /// In the order of [`Part::ALL`].
    parts: Vec<PartStore>,
    ages: Mutex<Ages>,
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
    let error = error.into();
    let describe = |cause: &dyn std::fmt::Display| format!("{}: {cause}", dir.display());
    match &error {
        lsm_tree::Error::Io(cause) if !is_damage(&error) => {
            StoreError::unavailable(describe(cause))
        }
        _ => StoreError::damaged(describe(&error)),
    }
}

impl DiskStore {
    /// Opens the store in `dir`, or creates it, with `cache_bytes` for blocks and filters. A store
    /// that is damaged or has another format is emptied, and the reason is returned too.
    ///
    /// # Errors
    /// Returns [`StoreError`] if the directory cannot be used.
    pub fn open(dir: &Path, cache_bytes: usize) -> Result<(Self, Option<StoreError>), StoreError> {
        remove_all(&dir.join("scratch")).map_err(|error| classify(dir, error))?;
        match Self::open_intact(dir, cache_bytes) {
            Err(reason @ (StoreError::Damaged(_) | StoreError::OtherFormat)) => {
                // The height stays: it shows how far the log must reach.
                let parts = Part::ALL.map(|part| entries_dir(dir, part));
                let mut paths = parts.into_iter().rev().chain([dir.join("damaged")]);
                let removed = paths.try_for_each(|path| remove_all(&path));
                removed.map_err(|error| classify(dir, error))?;
                Ok((Self::open_intact(dir, cache_bytes)?, Some(reason)))
            }
            opened => Ok((opened?, None)),
        }
    }

    fn open_intact(dir: &Path, cache_bytes: usize) -> Result<Self, StoreError> {
        if dir.join("damaged").exists() {
            return Err(StoreError::damaged(format!("{}: a read had failed", dir.display())));
        }
        let store = Self {
            dir: dir.to_owned(),
            parts: PartStore::open_all(dir, cache_bytes).map_err(|error| classify(dir, error))?,
            ages: Mutex::default(),
            time_ms: AtomicU64::default(),
        };
        let Some(mut ages) = store.recorded_ages(Part::Rows)? else {
            // The other parts may have what is left of a first flush.
            return store.clear().map(|()| store);
        };
        for part in Part::ALL {
            let (own, least) =
                (store.recorded_ages(part)?.unwrap_or_default().of(part), ages.of(part));
            if own.height < least.height || own.writes < least.writes {
                return Err(StoreError::damaged(format!("{}: {part:?} is old", dir.display())));
            }
            ages = ages.with(part, own);
        }
        *store.ages.lock() = ages;
        Ok(store)
    }

    /// Returns the ages that the parts had when `part` was last written.
    fn recorded_ages(&self, part: Part) -> Result<Option<Ages>, StoreError> {
        let record = self.part(part).record().map_err(self.failed())?;
        record.map(|record| Ages::decode(&record).ok_or(StoreError::OtherFormat)).transpose()
    }

    #[expect(clippy::indexing_slicing, reason = "there is a store for each part")]
    fn part(&self, part: Part) -> &PartStore {
        &self.parts[part as usize]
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
        self.parts.iter().map(PartStore::disk_bytes).sum()
    }

    /// Runs one compaction in each part in which one is due, and returns whether any was. It gives
    /// up once `stop` returns `true`.
    ///
    /// # Errors
    /// Returns [`StoreError`] if one failed or gave up. Its part is then unchanged.
    pub fn compact(&self, stop: Option<StopSignal>) -> Result<bool, StoreError> {
        let mut parts = self.parts.iter();
        parts.try_fold(false, |any, part| Ok(self.compact_part(part, stop.clone())? | any))
    }

    fn compact_part(&self, part: &PartStore, stop: Option<StopSignal>) -> Result<bool, StoreError> {
        part.compact(self.time_ms.load(Ordering::Acquire), stop).map_err(self.failed())
    }

    /// Applies backpressure while compaction is behind.
    fn await_compaction(&self, part: &PartStore) -> Result<(), StoreError> {
        let deadline = Instant::now() + WRITE_DELAY_MAX;
        while let runs @ RUNS_SLOW.. = part.uncompacted_runs() {
            if runs >= RUNS_MAX || !part.is_compacting() {
                if !self.compact_part(part, None)? {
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

    /// Reads the entries of a part from a key on, which verifies their checksums, until they add up
    /// to `bytes`. Returns the place to continue at, or `None` at the end of the last part.
    ///
    /// # Errors
    /// Returns [`StoreError`] if an entry cannot be read.
    pub fn scrub(
        &self,
        from: &ScrubCursor,
        bytes: usize,
    ) -> Result<Option<ScrubCursor>, StoreError> {
        let Some(part) = self.parts.get(from.part) else { return Ok(None) };
        Ok(Some(match part.scan(&from.key, bytes).map_err(self.failed())?.pop() {
            Some((key, _)) => ScrubCursor { part: from.part, key: [&key[..], &[0]].concat() },
            None => ScrubCursor { part: from.part + 1, key: Vec::new() },
        }))
    }
}

/// The progress of a [scrub](DiskStore::scrub). The default is its start.
#[derive(Debug, Clone, Default)]
pub struct ScrubCursor {
    part: usize,
    key: Vec<u8>,
}

impl StateStore for DiskStore {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        self.part(Part::of(key)).get(key).map_err(self.failed())
    }

    fn may_have(&self, key: &[u8]) -> bool {
        self.part(Part::of(key)).may_have(key)
    }

    fn floor(&self, key: &[u8]) -> Result<Option<Pair>, StoreError> {
        self.part(Part::of(key)).floor(key).map_err(self.failed())
    }

    fn scan(&self, key: &[u8], bytes: usize) -> Result<Vec<Pair>, StoreError> {
        self.part(Part::of(key)).scan(key, bytes).map_err(self.failed())
    }

    fn write(
        &self,
        part: Part,
        mark: Option<Mark>,
        fill: &mut dyn FnMut(&mut Sink<'_>) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        self.await_compaction(self.part(part))?;
        // A part that is ahead of the rows stays so while the blocks between them are redone.
        let ages = *self.ages.lock();
        let height = ages.of(part).height.max(mark.map(|mark| mark.height));
        let ages = ages.with(part, Age { height, writes: ages.of(part).writes + 1 });
        self.part(part).write(ages.encode(), self.failed(), fill)?;
        *self.ages.lock() = ages;
        if let Some(Mark { height, time_ms }) = mark.filter(|_| part == Part::Rows) {
            self.time_ms.store(time_ms, Ordering::Release);
            let height = height.to_le_bytes();
            let record = [&height, blake3::hash(&height).as_bytes().split_at(8).0].concat();
            // The write has succeeded, and this file may lag.
            let _ = replace_durably(&RealDisk, &self.dir.join("height"), &record);
        }
        Ok(())
    }

    fn height(&self) -> Option<u64> {
        self.ages.lock().of(Part::Rows).height
    }

    fn reach(&self) -> Option<u64> {
        self.ages.lock().0.into_iter().filter_map(|age| age.height).max()
    }

    fn clear(&self) -> Result<(), StoreError> {
        *self.ages.lock() = Ages::default();
        self.time_ms.store(0, Ordering::Release);
        // Without the rows, the store is empty after a crash too.
        self.parts.iter().rev().try_for_each(PartStore::clear).map_err(self.failed())?;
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

    fn may_have(&self, key: &[u8]) -> bool {
        self.opened.get().is_some_and(|(store, _)| store.may_have(key))
    }

    fn floor(&self, key: &[u8]) -> Result<Option<Pair>, StoreError> {
        self.with(|store| store.floor(key))
    }

    fn scan(&self, key: &[u8], bytes: usize) -> Result<Vec<Pair>, StoreError> {
        self.with(|store| store.scan(key, bytes))
    }

    fn write(
        &self,
        part: Part,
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
            store.write(part, mark, fill)?;
            // Nothing else compacts this store.
            while store.compact(None)? {}
            Ok(())
        })
    }

    fn height(&self) -> Option<u64> {
        self.opened.get()?.0.height()
    }

    fn reach(&self) -> Option<u64> {
        self.opened.get()?.0.reach()
    }

    fn clear(&self) -> Result<(), StoreError> {
        self.with(DiskStore::clear)
    }

    fn condemn(&self) {}
}
