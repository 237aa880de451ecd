//! The LSM tree (`lsm-tree`) in which the state store, the index and the SQL server keep their
//! entries.
//!
//! ```text
//! DIR/tree/     the tables, and the manifest that lists them
//! DIR/verified  fingerprints of the tables that are known to be those of the manifest
//! ```
//! Each write is one sorted run, which a single file rename makes visible. There is no journal,
//! because the block log is one. The tree starts no thread: its owner calls [`Tree::compact`].
//!
//! # Invariants
//! - Everything that is read is covered by a checksum, and every table is the one that the manifest
//!   names. An intact table from another time would bring back old rows and forget ids.
//! - Filters and block indexes are read through the block cache, so memory does not grow with size.
//! - A failed write or compaction leaves no file behind.

use crate::disk::is_data_loss;
use lsm_tree::compaction::Leveled;
use lsm_tree::compaction::filter::{CompactionFilter, Context, Factory, ItemAccessor, Verdict};
use lsm_tree::config::{BlockSizePolicy, PinningPolicy, RestartIntervalPolicy};
use lsm_tree::{
    AbstractTree as _, AnyIngestion, AnyTree, Guard as _, SeqNo, SequenceNumberCounter,
};
pub use lsm_tree::{Error, Slice};
use parking_lot::Mutex;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::io::BufRead as _;
use std::ops::RangeBounds;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

/// The sequence number at which the newest version of each key is read.
const NEWEST: SeqNo = SeqNo::MAX;
/// The number of tables that the trees of one [`SharedCache`] keep open.
const OPEN_TABLES_MAX: usize = 256;

/// The layout of a tree's tables, and when they are merged.
#[derive(Clone, Copy)]
pub struct Layout {
    /// The number of runs that triggers a compaction.
    pub runs_before_compaction: u8,
    /// The size of the tables that a compaction writes.
    pub table_bytes: u64,
    /// The size of a block, which is the unit of reading and of checksums.
    pub block_bytes: u32,
    /// The number of entries in a block that a read may have to decode.
    pub restart_interval: u8,
    /// Whether an empty value marks a deleted key. Unlike a tombstone, such a marker is returned
    /// to readers, who can thus limit their work. A compaction into the last level removes it.
    pub has_markers: bool,
}

/// Returns whether an error shows that a tree is damaged, rather than unavailable for a while.
#[must_use]
pub fn is_damage(error: &Error) -> bool {
    let Error::Io(error) = error else { return true };
    // An error that is not the operating system's comes from decoding.
    is_data_loss(error)
        || error.kind() == io::ErrorKind::InvalidInput
        || error.raw_os_error().is_none() && error.kind() != io::ErrorKind::Interrupted
}

/// Returns the error with which a compaction gives up, if it should.
pub(crate) fn interrupt_if(is_stopping: bool) -> io::Result<()> {
    match is_stopping {
        true => Err(io::Error::new(io::ErrorKind::Interrupted, "the node is stopping")),
        false => Ok(()),
    }
}

/// The cached blocks and the open files of one tree or of several.
#[derive(Clone)]
pub struct SharedCache(Arc<lsm_tree::Cache>, Arc<lsm_tree::DescriptorTable>);

impl SharedCache {
    /// Creates a cache for `bytes` of blocks.
    #[must_use]
    pub fn new(bytes: usize) -> Self {
        let blocks = lsm_tree::Cache::with_capacity_bytes(bytes as u64);
        Self(Arc::new(blocks), Arc::new(lsm_tree::DescriptorTable::new(OPEN_TABLES_MAX)))
    }
}

/// A digest of a table's checksum in the manifest and of the end of its file, which has its size
/// and its time of creation.
type Fingerprint = [u8; 16];

/// Tells a compaction whether to keep a key and its value. An error aborts the compaction.
///
/// A dropped entry leaves no tombstone, so an older value of its key must fail the test too.
pub type IsKept = Box<dyn Fn(&[u8], &[u8]) -> io::Result<bool> + Send>;

/// The test for the compaction that is about to run. The library takes a filter only from the
/// factory with which the tree was opened.
struct NextFilter {
    is_kept: Mutex<Option<IsKept>>,
    has_markers: bool,
}

impl std::panic::RefUnwindSafe for NextFilter {}

impl Factory for NextFilter {
    fn name(&self) -> &'static str {
        "next filter"
    }

    fn make_filter(&self, context: &Context) -> Box<dyn CompactionFilter> {
        let is_kept = self.is_kept.lock().take().unwrap_or_else(|| Box::new(|_, _| Ok(true)));
        Box::new(Filter { is_kept, removes_markers: self.has_markers && context.is_last_level })
    }
}

struct Filter {
    is_kept: IsKept,
    removes_markers: bool,
}

impl CompactionFilter for Filter {
    fn filter_item(&mut self, item: ItemAccessor<'_>, _: &Context) -> lsm_tree::Result<Verdict> {
        let value = item.value()?;
        Ok(match (self.is_kept)(item.key(), &value)? {
            false => Verdict::Destroy,
            true if self.removes_markers && value.is_empty() => Verdict::Remove,
            true => Verdict::Keep,
        })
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
    let mut magic = [0; 4];
    file.read_exact_at(&mut magic, trailer)?;
    if magic != *b"SFA!" {
        return Ok(());
    }
    let mut offset = [0; 8];
    file.read_exact_at(&mut offset, trailer + 22)?;
    let mut list = [0; 8];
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

/// An LSM tree in a directory. Only one may be open there at a time.
pub struct Tree {
    dir: PathBuf,
    inner: AnyTree,
    strategy: Arc<Leveled>,
    table_bytes: u64,
    next_filter: Arc<NextFilter>,
    /// Held during a compaction and during a write. Whoever needs both takes them in this order.
    compacting: Mutex<()>,
    writing: Mutex<()>,
    /// The fingerprint of each live table, by its id.
    fingerprints: Mutex<HashMap<u64, Fingerprint>>,
    /// The sequence number at which all finished writes and compactions are seen.
    visible: SequenceNumberCounter,
    /// The number of open snapshots at each sequence number.
    snapshots: Mutex<BTreeMap<SeqNo, usize>>,
}

/// A tree as it was at one time. Its files are not deleted until it is dropped.
pub struct TreeSnapshot {
    tree: Arc<Tree>,
    sequence: SeqNo,
}

impl TreeSnapshot {
    /// Returns the value of a key.
    pub fn get(&self, key: &[u8]) -> lsm_tree::Result<Option<Slice>> {
        self.tree.inner.get(key, self.sequence)
    }

    /// Returns the keys and values in a range.
    pub fn range(
        &self,
        range: std::ops::Range<Slice>,
    ) -> impl DoubleEndedIterator<Item = lsm_tree::Result<(Slice, Slice)>> + use<> {
        self.tree.inner.range(range, self.sequence, None).map(|guard| guard.into_inner())
    }
}

impl Drop for TreeSnapshot {
    fn drop(&mut self) {
        let mut snapshots = self.tree.snapshots.lock();
        snapshots.entry(self.sequence).and_modify(|count| *count -= 1);
        snapshots.retain(|_, count| *count > 0);
    }
}

impl Tree {
    /// Opens and verifies the tree in `dir`, or creates it.
    pub fn open(dir: &Path, cache: SharedCache, layout: Layout) -> lsm_tree::Result<Self> {
        let Layout { table_bytes, block_bytes, restart_interval, has_markers, .. } = layout;
        let path = dir.join("tree");
        verify(&path)?;
        let (sequence, visible) = <(SequenceNumberCounter, SequenceNumberCounter)>::default();
        let next_filter = Arc::new(NextFilter { is_kept: Mutex::default(), has_markers });
        let inner = lsm_tree::Config::new(path, sequence.clone(), visible.clone())
            .use_cache(cache.0)
            .use_descriptor_table(Some(cache.1))
            .data_block_size_policy(BlockSizePolicy::all(block_bytes))
            .data_block_restart_interval_policy(RestartIntervalPolicy::all(restart_interval))
            .filter_block_partitioning_policy(PinningPolicy::all(true))
            .index_block_partitioning_policy(PinningPolicy::all(true))
            .filter_block_pinning_policy(PinningPolicy::all(false))
            .index_block_pinning_policy(PinningPolicy::all(false))
            .with_compaction_filter_factory(Some(next_filter.clone()))
            .open()?;
        sequence.set(inner.get_highest_seqno().map_or(1, |highest| highest + 1));
        visible.set(sequence.get());
        let strategy = Leveled::default().with_l0_threshold(layout.runs_before_compaction);
        let tree = Self {
            dir: dir.to_owned(),
            inner,
            strategy: Arc::new(strategy.with_table_target_size(table_bytes)),
            table_bytes,
            next_filter,
            compacting: Mutex::default(),
            writing: Mutex::default(),
            fingerprints: Mutex::default(),
            visible,
            snapshots: Mutex::default(),
        };
        tree.verify_tables()?;
        Ok(tree)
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
        for table in self.inner.current_version().iter_tables() {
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
        let live = self.inner.current_version().iter_tables().filter_map(fingerprint).collect();
        if live != *known {
            *known = live;
            let _ = fs::write(
                self.dir.join("verified"),
                known.values().flatten().copied().collect::<Vec<_>>(),
            );
        }
    }

    /// Opens a snapshot of all finished writes.
    ///
    /// # Panics
    /// Panics if a compaction is running while no other snapshot is open, because that compaction
    /// would delete the snapshot's files.
    pub fn snapshot(self: &Arc<Self>) -> TreeSnapshot {
        let mut snapshots = self.snapshots.lock();
        assert!(!snapshots.is_empty() || !self.is_compacting(), "an older snapshot is open");
        let sequence = self.visible.get();
        *snapshots.entry(sequence).or_default() += 1;
        TreeSnapshot { tree: Arc::clone(self), sequence }
    }

    /// Returns the lowest sequence number at which the tree is still read.
    fn oldest_read(&self) -> SeqNo {
        self.snapshots.lock().keys().next().copied().unwrap_or(NEWEST)
    }

    /// Returns the value of a key.
    pub fn get(&self, key: &[u8]) -> lsm_tree::Result<Option<Slice>> {
        self.inner.get(key, NEWEST)
    }

    /// Returns the keys and values in a range. Until the iterator is dropped, the files that it
    /// reads are not deleted.
    pub fn range<K: AsRef<[u8]>, R: RangeBounds<K>>(
        &self,
        range: R,
    ) -> impl DoubleEndedIterator<Item = lsm_tree::Result<(Slice, Slice)>> + use<K, R> {
        self.inner.range(range, NEWEST, None).map(|guard| guard.into_inner())
    }

    /// Returns the size of the tables, in bytes.
    pub fn disk_bytes(&self) -> u64 {
        self.inner.disk_space()
    }

    /// Returns the number of runs that await their first compaction.
    pub fn uncompacted_runs(&self) -> usize {
        self.inner.l0_run_count()
    }

    /// Returns whether a compaction is running.
    pub fn is_compacting(&self) -> bool {
        self.compacting.is_locked()
    }

    /// Atomically and durably adds the run that `fill` writes, in ascending order of its keys.
    pub fn write<E>(
        &self,
        failed: impl Fn(lsm_tree::Error) -> E,
        fill: impl FnOnce(&mut AnyIngestion<'_>) -> Result<(), E>,
    ) -> Result<(), E> {
        self.removing_leftovers(&self.writing, || {
            let mut run = self.inner.ingestion().map_err(&failed)?;
            fill(&mut run)?;
            run.finish().map_err(&failed)
        })
    }

    /// Deletes all entries.
    pub fn clear(&self) -> lsm_tree::Result<()> {
        if self.inner.table_count() > 0 { self.inner.drop_range::<&[u8], _>(..) } else { Ok(()) }
    }

    /// Runs one compaction if one is due, and returns whether it was. After an error, the tree is
    /// unchanged.
    pub fn compact(&self, is_kept: IsKept) -> lsm_tree::Result<bool> {
        self.filtering(is_kept, || {
            let before = self.inner.current_version().id();
            self.inner.compact(self.strategy.clone(), self.oldest_read())?;
            Ok(self.inner.current_version().id() != before)
        })
    }

    /// Compacts the whole tree, so that `is_kept` sees every entry. Reads and writes go on
    /// meanwhile. After an error, the tree is unchanged.
    pub fn retain(&self, is_kept: IsKept) -> lsm_tree::Result<()> {
        self.filtering(is_kept, || self.inner.major_compact(self.table_bytes, self.oldest_read()))
    }

    /// Runs `compaction` as the only one, with `is_kept` as its filter.
    fn filtering<T>(
        &self,
        is_kept: IsKept,
        compaction: impl FnOnce() -> lsm_tree::Result<T>,
    ) -> lsm_tree::Result<T> {
        self.removing_leftovers(&self.compacting, || {
            *self.next_filter.is_kept.lock() = Some(is_kept);
            let compacted = compaction();
            // If no tables were merged, the test is still there, and it may hold this tree.
            *self.next_filter.is_kept.lock() = None;
            compacted
        })
    }

    /// Runs `work` under `lock`. If it fails, deletes the tables that it began, which may be what
    /// has filled the disk.
    fn removing_leftovers<T, E>(
        &self,
        lock: &Mutex<()>,
        work: impl FnOnce() -> Result<T, E>,
    ) -> Result<T, E> {
        let guard = lock.lock();
        let first = self.inner.next_table_id();
        let result = work();
        drop(guard);
        if result.is_ok() {
            self.record_fingerprints();
        } else {
            let _exclusive = (self.compacting.lock(), self.writing.lock());
            let live: HashSet<_> =
                self.inner.current_version().iter_tables().map(|it| it.id()).collect();
            for id in (first..self.inner.next_table_id()).filter(|id| !live.contains(id)) {
                // The next opening deletes whatever is left.
                let _ = fs::remove_file(self.table_path(id));
            }
        }
        result
    }
}
