//! The state store on disk: an LSM tree (`lsm-tree`, the engine of fjall).
//!
//! ```text
//! DIR/tree/     the LSM tree
//! DIR/height    the height of the newest mark, for programs that do not open the store
//! DIR/scratch/  temporary stores, which opening deletes
//! DIR/verified  fingerprints of the tables that are known to be those of the manifest
//! DIR/damaged   if it exists, the store is emptied when it is next opened
//! ```
//! Each write is one sorted run, which a single file rename makes visible. There is no journal,
//! because the block log is one. The store starts no thread that outlives a call: its owner calls
//! [`DiskStore::compact`], and a write does so itself if that falls behind.
//!
//! # Invariants
//! - Everything that is read is covered by a checksum, and every table is the one that the manifest
//!   names. An intact table from another time would bring back old rows and forget ids.
//! - Filters and block indexes are read through the block cache, so memory does not grow with size.
//! - A failed write or compaction leaves no file behind.

use crate::disk::{RealDisk, is_data_loss, replace_durably};
use kanjo_cache::{Budget, Mark, Pair, Read, Sink, StateStore, Storage, StoreError, has_expired};
use lsm_tree::compaction::Leveled;
use lsm_tree::compaction::filter::{CompactionFilter, Context, Factory, ItemAccessor, Verdict};
use lsm_tree::config::PinningPolicy;
use lsm_tree::{AbstractTree as _, AnyTree, Guard as _, SeqNo, SequenceNumberCounter};
use parking_lot::Mutex;
use std::collections::{HashMap, HashSet};
use std::io::BufRead as _;
use std::os::unix::fs::{FileExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};
use std::{fs, io};

/// The key of the store's own record, below all others: [`FORMAT`], then the mark's height.
const OWN_KEY: &[u8] = &[0];
/// The version of the keys and values. A store of another version is rebuilt.
const FORMAT: u8 = 1;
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

/// A digest of a table's checksum in the manifest and of the end of its file, which has its size
/// and its time of creation.
type Fingerprint = [u8; 16];

/// A function that tells a compaction to give up.
pub type StopSignal = Arc<dyn Fn() -> bool + Send + Sync>;

/// The compaction filter, which drops expired entries and gives up when it is told to.
#[derive(Clone, Default)]
struct Sweep {
    time_ms: Arc<AtomicU64>,
    stop: Arc<Mutex<Option<StopSignal>>>,
}

impl std::panic::RefUnwindSafe for Sweep {}

struct RunningSweep {
    time_ms: u64,
    stop: Option<StopSignal>,
}

impl Factory for Sweep {
    fn name(&self) -> &'static str {
        "sweep"
    }

    fn make_filter(&self, _: &Context) -> Box<dyn CompactionFilter> {
        let time_ms = self.time_ms.load(Ordering::Acquire);
        Box::new(RunningSweep { time_ms, stop: self.stop.lock().clone() })
    }
}

impl CompactionFilter for RunningSweep {
    fn filter_item(&mut self, item: ItemAccessor<'_>, _: &Context) -> lsm_tree::Result<Verdict> {
        if self.stop.as_ref().is_some_and(|is_stopping| is_stopping()) {
            return Err(io::Error::new(io::ErrorKind::Interrupted, "the node is stopping").into());
        }
        let is_expired = has_expired(item.key(), &item.value()?, self.time_ms);
        Ok(if is_expired { Verdict::Destroy } else { Verdict::Keep })
    }
}

/// A [`StateStore`] in a directory. Only one may be open there at a time.
pub struct DiskStore {
    dir: PathBuf,
    tree: AnyTree,
    sequence: SequenceNumberCounter,
    sweep: Sweep,
    height: Mutex<Option<u64>>,
    /// Held during a compaction and during a write. Whoever needs both takes them in this order.
    compacting: Mutex<()>,
    writing: Mutex<()>,
    /// The fingerprint of each live table, by its id.
    fingerprints: Mutex<HashMap<u64, Fingerprint>>,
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

/// Checks the file that lists the tables. The library writes its checksum, but does not verify it,
/// and a flipped bit there would bring back old versions of rows.
fn verify_manifest(tree: &Path) -> io::Result<()> {
    let current = match fs::read(tree.join("current")) {
        Err(error) if error.kind() == io::ErrorKind::NotFound && !tree.exists() => return Ok(()),
        current => current?,
    };
    let mismatch = || io::Error::new(io::ErrorKind::InvalidData, "wrong checksum of the manifest");
    let (version, checksum) = current.split_first_chunk().ok_or_else(mismatch)?;
    let manifest = fs::read(tree.join(format!("v{}", u64::from_le_bytes(*version))))?;
    let expected = xxhash_rust::xxh3::xxh3_128(&manifest).to_le_bytes();
    if checksum.starts_with(&expected) { Ok(()) } else { Err(mismatch()) }
}

/// Checks the number of sections that a table names. The library allocates memory for that many
/// before it verifies their checksum, which would abort the process at every start.
fn verify_section_count(table: &Path) -> io::Result<()> {
    /// A table ends with a magic number, two flags, a checksum, and the list's offset and length.
    const TRAILER_BYTES: u64 = 38;
    const SECTIONS_MAX: u32 = 256;
    let file = fs::File::open(table)?;
    // The library refuses or deletes a table that is incomplete.
    let Some(trailer) = file.metadata()?.len().checked_sub(TRAILER_BYTES) else { return Ok(()) };
    let (mut magic, mut offset, mut list) = ([0; 4], [0; 8], [0; 8]);
    file.read_exact_at(&mut magic, trailer)?;
    if magic != *b"SFA!" {
        return Ok(());
    }
    file.read_exact_at(&mut offset, trailer + 22)?;
    file.read_exact_at(&mut list, u64::from_le_bytes(offset).min(trailer))?;
    let [_, _, _, _, count @ ..] = list;
    if u32::from_le_bytes(count) > SECTIONS_MAX {
        return Err(io::Error::new(io::ErrorKind::InvalidData, "a table has too many sections"));
    }
    Ok(())
}

/// Checks what the library trusts when it opens a tree.
fn verify(tree: &Path) -> io::Result<()> {
    verify_manifest(tree)?;
    match fs::read_dir(tree.join("tables")) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        tables => tables?.try_for_each(|table| verify_section_count(&table?.path())),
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
        let (path, sequence) = (dir.join("tree"), SequenceNumberCounter::default());
        verify(&path).map_err(|error| classify(dir, error))?;
        let (sweep, all) = (Sweep::default(), PinningPolicy::all);
        let tree = lsm_tree::Config::new(path, sequence.clone(), SequenceNumberCounter::default())
            .use_cache(Arc::new(lsm_tree::Cache::with_capacity_bytes(cache_bytes as u64)))
            .filter_block_partitioning_policy(all(true))
            .index_block_partitioning_policy(all(true))
            .filter_block_pinning_policy(all(false))
            .index_block_pinning_policy(all(false))
            .with_compaction_filter_factory(Some(Arc::new(sweep.clone())))
            .open()
            .map_err(|error| classify(dir, error))?;
        sequence.set(tree.get_highest_seqno().map_or(1, |highest| highest + 1));
        let (height, compacting, writing, fingerprints) = Default::default();
        let store = Self {
            dir: dir.to_owned(),
            tree,
            sequence,
            sweep,
            height,
            compacting,
            writing,
            fingerprints,
        };
        store.verify_tables().map_err(|error| classify(dir, error))?;
        *store.height.lock() = match store.get(OWN_KEY)?.as_deref() {
            None => None,
            Some([FORMAT, height @ ..]) => height.try_into().ok().map(u64::from_le_bytes),
            Some(_) => return Err(StoreError::damaged("it has another format")),
        };
        Ok(store)
    }

    fn table_path(&self, id: u64) -> PathBuf {
        self.dir.join("tree/tables").join(id.to_string())
    }

    fn fingerprint(&self, table: &lsm_tree::Table) -> io::Result<Fingerprint> {
        let file = fs::File::open(self.table_path(table.id()))?;
        let length = file.metadata()?.len();
        let mut end = vec![0; length.min(4_096) as usize];
        file.read_exact_at(&mut end, length.saturating_sub(4_096))?;
        end.extend(table.checksum().into_u128().to_le_bytes());
        Ok(xxhash_rust::xxh3::xxh3_128(&end).to_le_bytes())
    }

    /// Compares the tables with their checksums in the manifest. Reading them all would make a
    /// start take longer as the store grows, so those with a known fingerprint are skipped.
    fn verify_tables(&self) -> io::Result<()> {
        let known = fs::read(self.dir.join("verified")).unwrap_or_default();
        let known: HashSet<&Fingerprint> = known.as_chunks().0.iter().collect();
        for table in self.tree.current_version().iter_tables() {
            if known.contains(&self.fingerprint(table)?) {
                continue;
            }
            let mut hasher = xxhash_rust::xxh3::Xxh3::new();
            let mut file = io::BufReader::new(fs::File::open(self.table_path(table.id()))?);
            while let bytes @ [_, ..] = file.fill_buf()? {
                hasher.update(bytes);
                let count = bytes.len();
                file.consume(count);
            }
            if hasher.digest128() != table.checksum().into_u128() {
                let problem =
                    format!("table {} is not the one that the manifest names", table.id());
                return Err(io::Error::new(io::ErrorKind::InvalidData, problem));
            }
        }
        self.record_fingerprints();
        Ok(())
    }

    /// Records the live tables, which were just written or verified. A failure only makes the next
    /// start read them.
    fn record_fingerprints(&self) {
        let mut known = self.fingerprints.lock();
        let fingerprint = |table: &lsm_tree::Table| {
            Some((
                table.id(),
                known.get(&table.id()).copied().or_else(|| self.fingerprint(table).ok())?,
            ))
        };
        let live = self.tree.current_version().iter_tables().filter_map(fingerprint).collect();
        if live != *known {
            *known = live;
            let _ = fs::write(
                self.dir.join("verified"),
                known.values().flatten().copied().collect::<Vec<_>>(),
            );
        }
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
        self.tree.disk_space()
    }

    /// Runs one compaction if one is due, and returns whether it was. It gives up once `stop`
    /// returns `true`.
    ///
    /// # Errors
    /// Returns [`StoreError`] if it failed or gave up. The store is then unchanged.
    pub fn compact(&self, stop: Option<StopSignal>) -> Result<bool, StoreError> {
        self.removing_leftovers(&self.compacting, || {
            *self.sweep.stop.lock() = stop;
            let before = self.tree.current_version().id();
            // No reader asks for an old version, so none is kept.
            let done = self.tree.compact(Arc::new(Leveled::default()), self.sequence.get() + 1);
            done.map(|()| self.tree.current_version().id() != before).map_err(self.failed())
        })
    }

    /// Applies backpressure while compaction is behind.
    fn await_compaction(&self) -> Result<(), StoreError> {
        let deadline = Instant::now() + WRITE_DELAY_MAX;
        while let runs @ RUNS_SLOW.. = self.tree.l0_run_count() {
            if runs >= RUNS_MAX || !self.compacting.is_locked() {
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

    /// Runs `work` under `lock`. If it fails, deletes the tables that it began, which may be what
    /// has filled the disk.
    fn removing_leftovers<T>(
        &self,
        lock: &Mutex<()>,
        work: impl FnOnce() -> Result<T, StoreError>,
    ) -> Result<T, StoreError> {
        let guard = lock.lock();
        let (first, result) = (self.tree.next_table_id(), work());
        drop(guard);
        if result.is_ok() {
            self.record_fingerprints();
        } else {
            let _exclusive = (self.compacting.lock(), self.writing.lock());
            let live: HashSet<_> =
                self.tree.current_version().iter_tables().map(|it| it.id()).collect();
            for id in (first..self.tree.next_table_id()).filter(|id| !live.contains(id)) {
                // The next opening deletes whatever is left.
                let _ = fs::remove_file(self.table_path(id));
            }
        }
        result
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
        Ok(self.tree.get(key, SeqNo::MAX).map_err(self.failed())?.map(|value| value.to_vec()))
    }

    fn floor(&self, key: &[u8]) -> Result<Option<Pair>, StoreError> {
        let found = self.tree.range(..=key, SeqNo::MAX, None).next_back();
        let found = found.map(|guard| guard.into_inner()).transpose().map_err(self.failed())?;
        Ok(found.map(|(key, value)| (key.to_vec(), value.to_vec())))
    }

    fn scan(&self, key: &[u8], bytes: usize) -> Result<Vec<Pair>, StoreError> {
        let (mut entries, mut taken) = (Vec::new(), 0);
        for guard in self.tree.range(key.., SeqNo::MAX, None) {
            let (key, value) = guard.into_inner().map_err(self.failed())?;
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
        self.removing_leftovers(&self.writing, || {
            let mut run = self.tree.ingestion().map_err(self.failed())?;
            let own = [FORMAT].into_iter().chain(height.into_iter().flat_map(u64::to_le_bytes));
            run.write(OWN_KEY, own.collect::<Vec<u8>>()).map_err(self.failed())?;
            fill(&mut |key, value| {
                match value {
                    Some(value) => run.write(key, value),
                    None => run.write_tombstone(key),
                }
                .map_err(self.failed())
            })?;
            run.finish().map_err(self.failed())
        })?;
        if let Some(Mark { height, time_ms }) = mark {
            *self.height.lock() = Some(height);
            self.sweep.time_ms.store(time_ms, Ordering::Release);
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
        self.sweep.time_ms.store(0, Ordering::Release);
        if self.tree.table_count() > 0 {
            self.tree.drop_range::<&[u8], _>(..).map_err(self.failed())?;
        }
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
        let (started, (probes, rest)) = (Instant::now(), reads.split_at(reads.len().min(PROBES)));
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
    opened: OnceLock<(DiskStore, tempfile::TempDir)>,
}

impl TemporaryStore {
    /// Returns an empty storage that takes `bytes` of memory, and puts the rest below `parent`.
    #[must_use]
    pub fn storage(parent: &Path, bytes: usize) -> Arc<Storage> {
        let store =
            Self { parent: parent.to_owned(), cache_bytes: bytes / 4, opened: OnceLock::new() };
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
            self.opened.get_or_init(|| (store, dir));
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
