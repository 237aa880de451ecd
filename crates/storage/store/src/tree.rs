//! The LSM tree (`lsm-tree`) in which the state store, and the index, keep their entries.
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

use lsm_tree::compaction::Leveled;
use lsm_tree::compaction::filter::{CompactionFilter, Context, Factory, ItemAccessor, Verdict};
use lsm_tree::config::{BlockSizePolicy, PinningPolicy, RestartIntervalPolicy};
use lsm_tree::{
    AbstractTree as _, AnyIngestion, AnyTree, Guard as _, SeqNo, SequenceNumberCounter, Slice,
};
use parking_lot::Mutex;
use std::collections::{HashMap, HashSet};
use std::io::BufRead as _;
use std::ops::RangeBounds;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

/// Readers ask only for the newest version of a key, so compactions keep no older one.
const NEWEST: SeqNo = SeqNo::MAX;
/// The number of tables that the trees of one [`SharedCache`] keep open.
const OPEN_TABLES_MAX: usize = 256;

/// The layout of a tree's tables, and when they are merged.
#[derive(Clone, Copy)]
pub(crate) struct Layout {
    /// The number of runs that triggers a compaction.
    pub runs_before_compaction: u8,
    /// The size of the tables that a compaction writes.
    pub table_bytes: u64,
    /// The size of a block, which is the unit of reading and of checksums.
    pub block_bytes: u32,
    /// The number of entries in a block that a read may have to decode.
    pub restart_interval: u8,
}

/// The cached blocks and the open files of one tree or of several.
#[derive(Clone)]
pub(crate) struct SharedCache(Arc<lsm_tree::Cache>, Arc<lsm_tree::DescriptorTable>);

impl SharedCache {
    pub(crate) fn new(bytes: usize) -> Self {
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
pub(crate) type IsKept = Box<dyn Fn(&[u8], &[u8]) -> io::Result<bool> + Send>;

/// The test for the compaction that is about to run. The library takes a filter only from the
/// factory with which the tree was opened.
#[derive(Default)]
struct NextFilter(Mutex<Option<IsKept>>);

impl std::panic::RefUnwindSafe for NextFilter {}

impl Factory for NextFilter {
    fn name(&self) -> &'static str {
        "next filter"
    }

    fn make_filter(&self, _: &Context) -> Box<dyn CompactionFilter> {
        Box::new(Filter(self.0.lock().take().unwrap_or_else(|| Box::new(|_, _| Ok(true)))))
    }
}

struct Filter(IsKept);

impl CompactionFilter for Filter {
    fn filter_item(&mut self, item: ItemAccessor<'_>, _: &Context) -> lsm_tree::Result<Verdict> {
        Ok(if (self.0)(item.key(), &item.value()?)? { Verdict::Keep } else { Verdict::Destroy })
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
pub(crate) struct Tree {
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
}

impl Tree {
    /// Opens and verifies the tree in `dir`, or creates it.
    pub(crate) fn open(dir: &Path, cache: SharedCache, layout: Layout) -> lsm_tree::Result<Self> {
        let Layout { runs_before_compaction, table_bytes, block_bytes, restart_interval } = layout;
        let path = dir.join("tree");
        verify(&path)?;
        let sequence = SequenceNumberCounter::default();
        let next_filter = Arc::new(NextFilter::default());
        let inner = lsm_tree::Config::new(path, sequence.clone(), SequenceNumberCounter::default())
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
        let strategy = Leveled::default().with_l0_threshold(runs_before_compaction);
        let tree = Self {
            dir: dir.to_owned(),
            inner,
            strategy: Arc::new(strategy.with_table_target_size(table_bytes)),
            table_bytes,
            next_filter,
            compacting: Mutex::default(),
            writing: Mutex::default(),
            fingerprints: Mutex::default(),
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

    pub(crate) fn get(&self, key: &[u8]) -> lsm_tree::Result<Option<Slice>> {
        self.inner.get(key, NEWEST)
    }

    /// Returns the keys and values in a range. Until the iterator is dropped, the files that it
    /// reads are not deleted.
    pub(crate) fn range<K: AsRef<[u8]>, R: RangeBounds<K>>(
        &self,
        range: R,
    ) -> impl DoubleEndedIterator<Item = lsm_tree::Result<(Slice, Slice)>> + use<K, R> {
        self.inner.range(range, NEWEST, None).map(|guard| guard.into_inner())
    }

    /// Returns the size of the tables, in bytes.
    pub(crate) fn disk_bytes(&self) -> u64 {
        self.inner.disk_space()
    }

    /// Returns the number of runs that await their first compaction.
    pub(crate) fn uncompacted_runs(&self) -> usize {
        self.inner.l0_run_count()
    }

    pub(crate) fn is_compacting(&self) -> bool {
        self.compacting.is_locked()
    }

    /// Atomically and durably adds the run that `fill` writes, in ascending order of its keys.
    pub(crate) fn write<E>(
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
    pub(crate) fn clear(&self) -> lsm_tree::Result<()> {
        if self.inner.table_count() > 0 { self.inner.drop_range::<&[u8], _>(..) } else { Ok(()) }
    }

    /// Runs one compaction if one is due, and returns whether it was. After an error, the tree is
    /// unchanged.
    pub(crate) fn compact(&self, is_kept: IsKept) -> lsm_tree::Result<bool> {
        self.filtering(is_kept, || {
            let before = self.inner.current_version().id();
            self.inner.compact(self.strategy.clone(), NEWEST)?;
            Ok(self.inner.current_version().id() != before)
        })
    }

    /// Compacts the whole tree, so that `is_kept` sees every entry. Reads and writes go on
    /// meanwhile. After an error, the tree is unchanged.
    pub(crate) fn retain(&self, is_kept: IsKept) -> lsm_tree::Result<()> {
        self.filtering(is_kept, || self.inner.major_compact(self.table_bytes, NEWEST))
    }

    /// Runs `compaction` as the only one, with `is_kept` as its filter.
    fn filtering<T>(
        &self,
        is_kept: IsKept,
        compaction: impl FnOnce() -> lsm_tree::Result<T>,
    ) -> lsm_tree::Result<T> {
        self.removing_leftovers(&self.compacting, || {
            *self.next_filter.0.lock() = Some(is_kept);
            let compacted = compaction();
            // If no tables were merged, the test is still there, and it may hold this tree.
            *self.next_filter.0.lock() = None;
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
