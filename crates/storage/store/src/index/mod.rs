//! Secondary index over the log: finds a transaction's block, the members of a group, and the rows
//! that concern a user, wallet or token.
//!
//! The index is an LSM tree (`tree.rs`), with the ids of transactions beside it, and is updated
//! write-behind. It is derived from the log and can be deleted at any time. Entries are buffered in
//! memory, where lookups already see them, and are written as sorted runs ([`Index::flush`]). After
//! a crash the index lags ([`Index::next_height`]) and the caller records the missing blocks again.
//! Recording a block is idempotent.
//!
//! # Invariants
//! - A run of the tree holds the entries of all keyspaces together with the progress that they
//!   amount to, so the index on disk is always complete up to its next height.
//!
//! # Keyspaces
//! The first byte of a key names its keyspace.
//! - Progress: the format version, the next height to record, and the end of the terms.
//! - Members by group, such as a user's wallets: group id ‖ member id → nothing. Read by range
//!   scan.
//! - Rows by subject: subject ‖ table ‖ location (newest first) → row key. Read by range scan.
//! - Known rows: subject ‖ table ‖ row key → nothing. Deduplicates rows whose subjects can change,
//!   so that a recurring subject keeps its first location.
//! - Retired rows: table ‖ row key ‖ height of the retirement → location of the last version. Read
//!   by range scan.
//! - Terms: bucket ‖ height → a chunk of the inverted index ([`Index::search`]).

mod compaction;
mod terms;
mod transactions;

pub use terms::TermMatches;

use crate::disk::{Disk as _, DiskLock, RealDisk};
use crate::tree::{Layout, SharedCache, Tree, interrupt_if, is_damage};
use compaction::Compactor;
use lsm_tree::{AnyIngestion, Slice};
use parking_lot::{Mutex, RwLock};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::{Bound, RangeBounds};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use terms::TermBuffer;
use transactions::{TransactionId, TransactionLocations, Transactions};

/// The default memory for blocks and filters.
const CACHE_BYTES: usize = 64 << 20;
/// The default size of the entries that are buffered before they are written as a run.
pub const BUFFER_BYTES: usize = 64 << 20;
/// Number of runs that triggers a compaction. Keys are uniformly distributed, so every compaction
/// rewrites all data; on the other hand, every lookup probes each run's Bloom filter.
const RUNS_BEFORE_COMPACTION: u8 = 32;
/// The key of the [`Progress`].
const PROGRESS_KEY: &[u8] = &[Keyspace::Progress as u8];
/// The index's format version.
const FORMAT: u8 = 11;
/// That of release 0.1.0, which has the ids of transactions in the tree.
const FORMAT_WITH_IDS: u8 = 10;
/// A directory that the formats up to 9 had in the place of the tree.
const OLD_LAYOUT_DIR: &str = "keyspaces";
/// Time that a previous owner in this process gets to close the index.
const LOCK_WAIT: Duration = Duration::from_millis(200);

/// An entity that rows are indexed under: a caller-defined kind byte and a 16-byte id.
pub type Subject = [u8; 17];
/// The key of a row in its table.
pub type RowKey = [u8; 32];

/// The location in the log where a row first concerned a subject.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct RowLocation {
    /// Height of the block.
    pub height: u64,
    /// Position of the transaction in the block.
    pub position: u32,
    /// Position of the row within the transaction.
    pub row: u32,
}

/// One index entry derived from a block.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum IndexEntry {
    /// The block holds this transaction.
    Transaction {
        /// The transaction's id.
        id: [u8; 32],
        /// The transaction's position in the block.
        position: u32,
    },
    /// A transaction of the block has this term.
    Term {
        /// A uniformly distributed hash of the term.
        term: u64,
        /// The transaction's position in the block.
        position: u32,
    },
    /// The block added a member to a group, for example a wallet to those of its owner.
    GroupMember {
        /// The group.
        group: [u8; 16],
        /// The member.
        member: [u8; 16],
    },
    /// The block wrote a row that concerns this subject.
    RowOfSubject {
        /// The subject.
        subject: Subject,
        /// The table number.
        table: u8,
        /// The row's key.
        key: RowKey,
        /// Position of the row's transaction in the block.
        position: u32,
        /// Position of the row within the transaction.
        row: u32,
        /// Whether this subject can recur for this row. If so, only the first occurrence is
        /// indexed, which costs a lookup.
        may_repeat: bool,
    },
    /// The block retired a row from the state.
    Retired {
        /// The table number.
        table: u8,
        /// The row's key.
        key: RowKey,
        /// The height and position of the transaction that wrote its last version.
        at: (u64, u32),
    },
}

/// A row that a block retired. The key of a deleted row can be used, and retired, again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Retirement {
    /// The row's key.
    pub key: RowKey,
    /// The height of the block that retired it.
    pub height: u64,
    /// The height and position of the transaction that wrote its last version.
    pub at: (u64, u32),
}

/// For how long an [`IndexEntry::RowOfSubject`] is needed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Lifetime {
    /// Until its block is pruned.
    Block,
    /// Until the block that retired its row is pruned.
    UntilRetired,
    /// For as long as the index exists.
    Unlimited,
}

/// An index failure. Always recoverable with [`Index::rebuild`].
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum IndexError {
    /// The underlying key-value store failed.
    #[error("cannot {what} the index in {path}: {source}; it can be rebuilt from the log",
        path = path.display())]
    Store {
        /// The operation that failed.
        what: &'static str,
        /// The index's directory.
        path: PathBuf,
        /// The underlying error.
        source: lsm_tree::Error,
    },
    /// The directory could not be removed.
    #[error("cannot remove the index in {path}: {source}", path = path.display())]
    Remove {
        /// The index's directory.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
    /// A stored entry is malformed.
    #[error("the index in {path} holds a malformed {what}; rebuild it from the log",
        path = path.display())]
    Malformed {
        /// The index's directory.
        path: PathBuf,
        /// The kind of entry.
        what: &'static str,
    },
    /// The index was written in a different format version.
    #[error("the index in {path} has an unsupported format version; rebuild it from the log",
        path = path.display())]
    OtherFormat {
        /// The index's directory.
        path: PathBuf,
    },
    /// A height was skipped. Blocks must be recorded in order.
    #[error("cannot index block {found}: block {next} must be indexed first")]
    Gap {
        /// The height the index needs next.
        next: u64,
        /// The height given.
        found: u64,
    },
}

/// The first byte of a key in the tree.
#[derive(Debug, Clone, Copy)]
enum Keyspace {
    Progress = 0,
    /// Only in [`FORMAT_WITH_IDS`].
    Transactions = 1,
    Members = 2,
    Rows = 3,
    KnownRows = 4,
    RetiredRows = 5,
    Terms = 6,
}

impl Keyspace {
    /// Returns the tree's key for `key` in this keyspace.
    fn key(self, key: &[u8]) -> Vec<u8> {
        [&[self as u8], key].concat()
    }

    /// Returns `key` without its first byte, if it is in this keyspace.
    fn strip(self, key: &[u8]) -> Option<&[u8]> {
        key.strip_prefix(&[self as u8])
    }

    /// Returns what an error calls an entry.
    fn entry_name(self) -> &'static str {
        match self {
            Self::Progress => "progress",
            Self::Transactions => "transaction",
            Self::Members => "member",
            Self::Rows | Self::KnownRows => "row",
            Self::RetiredRows => "retired row",
            Self::Terms => "term",
        }
    }

    /// Adds entries to a run. They must be sorted by key.
    fn write<K: AsRef<[u8]>, V: Into<Slice>>(
        self,
        run: &mut AnyIngestion<'_>,
        mut entries: impl Iterator<Item = (K, V)>,
    ) -> lsm_tree::Result<()> {
        entries.try_for_each(|(key, value)| run.write(self.key(key.as_ref()), value))
    }
}

/// How far the blocks are recorded.
#[derive(Clone, Copy, Default)]
struct Progress {
    next_height: Option<u64>,
    /// The height after the last block whose terms are recorded.
    terms_end: u64,
}

impl Progress {
    /// Returns `None` if nothing has been recorded.
    fn encode(self) -> Option<Vec<u8>> {
        let next_height = self.next_height?.to_be_bytes();
        Some([&[FORMAT][..], &next_height, &self.terms_end.to_be_bytes()].concat())
    }

    /// Returns the format too, or `None` if that is unknown.
    fn decode(value: &[u8]) -> Option<(u8, Self)> {
        let is_known = |it: &(&u8, _)| [FORMAT, FORMAT_WITH_IDS].contains(it.0);
        let (&format, rest) = value.split_first().filter(is_known)?;
        let (next_height, terms_end) = rest.split_first_chunk()?;
        let terms_end = u64::from_be_bytes(terms_end.try_into().ok()?);
        Some((format, Self { next_height: Some(u64::from_be_bytes(*next_height)), terms_end }))
    }
}

/// Group ‖ member.
type MemberKey = [u8; 16 + 16];
/// Subject ‖ table ‖ bitwise-inverted location, so that the newest row sorts first.
type LocationKey = [u8; LOCATION_KEY_BYTES];
const LOCATION_KEY_BYTES: usize = 17 + 1 + 16;
/// Subject ‖ table ‖ row key.
type KnownKey = [u8; 17 + 1 + 32];
/// Table ‖ row key ‖ height.
type RetiredKey = [u8; 1 + 32 + 8];

/// Entries that have not been flushed yet.
#[derive(Default)]
struct WriteBuffer {
    transactions: TransactionLocations,
    members: BTreeSet<MemberKey>,
    rows: BTreeMap<LocationKey, RowKey>,
    known: BTreeSet<KnownKey>,
    retired: BTreeMap<RetiredKey, (u64, u32)>,
    terms: TermBuffer,
}

impl WriteBuffer {
    /// Estimates the memory of the entries, in bytes. Tables and tree nodes are about half full,
    /// which also leaves room for the sorted copies that a flush makes.
    fn bytes(&self) -> usize {
        let Self { transactions, members, rows, known, retired, terms } = self;
        2 * (transactions.len() * size_of::<(TransactionId, (u64, u32))>()
            + members.len() * size_of::<MemberKey>()
            + rows.len() * size_of::<(LocationKey, RowKey)>()
            + known.len() * size_of::<KnownKey>()
            + retired.len() * size_of::<(RetiredKey, (u64, u32))>()
            + terms.bytes())
    }

    /// Merges in the entries of a failed flush.
    fn merge_from(&mut self, failed: &Self) {
        for (id, location) in &failed.transactions {
            self.transactions.entry(*id).or_insert(*location);
        }
        self.members.extend(&failed.members);
        self.rows.extend(&failed.rows);
        self.known.extend(&failed.known);
        self.retired.extend(&failed.retired);
        self.terms.prepend(&failed.terms);
    }

    /// Adds the entries of the tree to a run, in the order of their keyspaces.
    fn write(&self, run: &mut AnyIngestion<'_>) -> lsm_tree::Result<()> {
        let Self { transactions: _, members, rows, known, retired, terms } = self;
        Keyspace::Members.write(run, members.iter().map(|key| (key, [])))?;
        Keyspace::Rows.write(run, rows.iter().map(|(location, key)| (location, *key)))?;
        Keyspace::KnownRows.write(run, known.iter().map(|key| (key, [])))?;
        let retired = retired.iter().map(|(key, at)| (key, encode_short_location(at.0, at.1)));
        Keyspace::RetiredRows.write(run, retired)?;
        Keyspace::Terms.write(run, terms.entries())
    }
}

/// The in-memory layers that lookups consult before the disk.
#[derive(Default)]
struct MemoryLayers {
    buffer: WriteBuffer,
    /// The buffer that is being flushed.
    flushing: Option<Arc<WriteBuffer>>,
    progress: Progress,
}

impl MemoryLayers {
    /// Returns the buffers, newest first.
    fn layers(&self) -> impl Iterator<Item = &WriteBuffer> {
        [&self.buffer].into_iter().chain(self.flushing.as_deref())
    }
}

/// The secondary index. Any thread may read; only one thread records new heights.
pub struct Index {
    path: PathBuf,
    tree: Arc<Tree>,
    transactions: Arc<Transactions>,
    memory: RwLock<MemoryLayers>,
    /// The size of the buffer that triggers a flush.
    buffer_bytes: usize,
    /// Serialises flushes.
    flush: Mutex<()>,
    is_damaged: AtomicBool,
    // The compactor stops before the lock is released.
    compactor: Compactor,
    _lock: Box<dyn DiskLock>,
}

/// Creates `dir`, and takes the lock that keeps a second [`Index`] out of it.
fn lock(dir: &Path) -> io::Result<Box<dyn DiskLock>> {
    RealDisk.create_dir_all(dir)?;
    let path = dir.join("lock");
    RealDisk.lock(&path).or_else(|_| {
        std::thread::sleep(LOCK_WAIT);
        RealDisk.lock(&path)
    })
}

impl Index {
    /// Opens the index in `dir`, or creates an empty one. If this fails because the directory is
    /// corrupt, call [`rebuild`](Self::rebuild).
    pub fn open(dir: &Path) -> Result<Self, IndexError> {
        Self::open_with(dir, CACHE_BYTES, BUFFER_BYTES)
    }

    /// Works like [`open`](Self::open), with `cache_bytes` for blocks and filters, and a buffer of
    /// `buffer_bytes`.
    pub fn open_with(
        dir: &Path,
        cache_bytes: usize,
        buffer_bytes: usize,
    ) -> Result<Self, IndexError> {
        let failed = |source| IndexError::Store { what: "open", path: dir.to_owned(), source };
        let other_format = || IndexError::OtherFormat { path: dir.to_owned() };
        if dir.join(OLD_LAYOUT_DIR).exists() {
            return Err(other_format());
        }
        let lock = lock(dir).map_err(|error| failed(error.into()))?;
        let layout = Layout {
            runs_before_compaction: RUNS_BEFORE_COMPACTION,
            table_bytes: 64 << 20,
            block_bytes: 4 << 10,
            restart_interval: 16,
            has_markers: false,
        };
        let cache = SharedCache::new(cache_bytes / 2);
        let tree = Arc::new(Tree::open(dir, cache, layout).map_err(failed)?);
        let (format, progress) = match tree.get(PROGRESS_KEY).map_err(failed)? {
            Some(value) => Progress::decode(&value).ok_or_else(other_format)?,
            None => (FORMAT, Progress::default()),
        };
        let transactions = Transactions::open(dir, cache_bytes / 2);
        let transactions = Arc::new(transactions.map_err(|error| failed(error.into()))?);
        let compactor = Compactor::start(tree.clone(), transactions.clone());
        let index = Self {
            path: dir.to_owned(),
            memory: RwLock::new(MemoryLayers { progress, ..MemoryLayers::default() }),
            buffer_bytes,
            flush: Mutex::default(),
            is_damaged: AtomicBool::new(false),
            compactor: compactor.map_err(|error| failed(error.into()))?,
            _lock: lock,
            tree,
            transactions,
        };
        index.migrate_transactions(format, progress)?;
        // Ids from an earlier time would report recorded transactions as unknown.
        if index.transactions.next_height() < progress.next_height {
            return Err(IndexError::Malformed { path: index.path, what: "list of transactions" });
        }
        Ok(index)
    }

    /// Deletes `dir` and creates an empty index there. Use this when the index is corrupt or ahead
    /// of the log. Drop the old index first.
    pub fn rebuild(dir: &Path) -> Result<Self, IndexError> {
        match std::fs::remove_dir_all(dir) {
            Err(source) if source.kind() != io::ErrorKind::NotFound => {
                Err(IndexError::Remove { path: dir.to_owned(), source })
            }
            _ => Self::open(dir),
        }
    }

    fn failed<E: Into<lsm_tree::Error>>(&self, what: &'static str) -> impl Fn(E) -> IndexError {
        move |source| {
            let source = source.into();
            self.is_damaged.fetch_or(what == "read" && is_damage(&source), Ordering::Relaxed);
            IndexError::Store { what, path: self.path.clone(), source }
        }
    }

    fn malformed(&self, keyspace: Keyspace) -> IndexError {
        IndexError::Malformed { path: self.path.clone(), what: keyspace.entry_name() }
    }

    /// Looks up a key on disk.
    fn get(&self, keyspace: Keyspace, key: &[u8]) -> Result<Option<Slice>, IndexError> {
        self.tree.get(&keyspace.key(key)).map_err(self.failed("read"))
    }

    /// Returns the keys and values on disk in a range, which must be bounded at both ends.
    fn range<const N: usize>(
        &self,
        keyspace: Keyspace,
        range: impl RangeBounds<[u8; N]>,
    ) -> impl DoubleEndedIterator<Item = Result<([u8; N], Slice), IndexError>> {
        let in_tree = |bound: Bound<&[u8; N]>| bound.map(|key| keyspace.key(key));
        let bounds = (in_tree(range.start_bound()), in_tree(range.end_bound()));
        self.tree.range::<Vec<u8>, _>(bounds).map(move |entry| {
            let (key, value) = entry.map_err(self.failed("read"))?;
            let key = keyspace.strip(&key).and_then(|key| <[u8; N]>::try_from(key).ok());
            Ok((key.ok_or_else(|| self.malformed(keyspace))?, value))
        })
    }

    /// Indexes a block. Heights must be consecutive from any start, but may be repeated. Flushes
    /// when the buffer is full.
    pub fn record(&self, height: u64, entries: &[IndexEntry]) -> Result<(), IndexError> {
        let full = {
            let mut memory = self.memory.write();
            if let Some(next) = memory.progress.next_height
                && height > next
            {
                return Err(IndexError::Gap { next, found: height });
            }
            for entry in entries {
                self.buffer_entry(&mut memory, height, entry)?;
            }
            memory.buffer_terms(height, entries);
            memory.progress.next_height =
                memory.progress.next_height.max(Some(height.saturating_add(1)));
            memory.buffer.bytes() >= self.buffer_bytes
        };
        if full {
            let waited = compaction::await_backlog(&self.tree, &self.transactions);
            waited.map_err(self.failed("compact"))?;
            self.flush()?;
        }
        Ok(())
    }

    fn buffer_entry(
        &self,
        memory: &mut MemoryLayers,
        height: u64,
        entry: &IndexEntry,
    ) -> Result<(), IndexError> {
        match *entry {
            IndexEntry::Transaction { id, position } => {
                memory.buffer.transactions.insert(id, (height, position));
            }
            // They are buffered last, so that a failure leaves none of a block's terms behind.
            IndexEntry::Term { .. } => {}
            IndexEntry::GroupMember { group, member } => {
                memory.buffer.members.insert(member_key(&group, &member));
            }
            IndexEntry::RowOfSubject { subject, table, key, position, row, may_repeat } => {
                if may_repeat {
                    let known = known_key(&subject, table, &key);
                    if memory.layers().any(|buffer| buffer.known.contains(&known))
                        || self.get(Keyspace::KnownRows, &known)?.is_some()
                    {
                        return Ok(());
                    }
                    memory.buffer.known.insert(known);
                }
                let location = RowLocation { height, position, row };
                memory.buffer.rows.insert(location_key(&subject, table, location), key);
            }
            IndexEntry::Retired { table, key, at } => {
                memory.buffer.retired.insert(retired_key(table, &key, height), at);
            }
        }
        Ok(())
    }

    /// Writes the buffered entries to disk. Useful on shutdown, but not required for correctness.
    pub fn flush(&self) -> Result<(), IndexError> {
        let _guard = self.flush.lock();
        let (buffer, progress) = {
            let mut memory = self.memory.write();
            let mut buffer = std::mem::take(&mut memory.buffer);
            // Retry the entries of a failed flush together with the new ones.
            if let Some(failed) = memory.flushing.take() {
                buffer.merge_from(&failed);
            }
            let buffer = Arc::new(buffer);
            memory.flushing = Some(buffer.clone());
            (buffer, memory.progress)
        };
        if let Some(next_height) = progress.next_height {
            self.transactions.flush(&buffer, next_height).map_err(self.failed("write to"))?;
            self.write_tree(&buffer, progress)?;
        }
        self.compactor.wake();
        // The buffer is freed after the lock has been released.
        self.memory.write().flushing = None;
        Ok(())
    }

    fn write_tree(&self, buffer: &WriteBuffer, progress: Progress) -> Result<(), IndexError> {
        let fill = |run: &mut AnyIngestion<'_>| {
            progress.encode().map_or(Ok(()), |value| run.write(PROGRESS_KEY, value))?;
            buffer.write(run)
        };
        self.tree.write(|error| error, fill).map_err(self.failed("write to"))
    }

    /// Returns the next height to record, or `None` if nothing was ever recorded. Right after
    /// opening, this reflects what reached the disk. If it exceeds the log's next height, rebuild
    /// the index.
    pub fn next_height(&self) -> Option<u64> {
        self.memory.read().progress.next_height
    }

    /// Reads the entries on disk, which verifies their checksums. It calls `should_continue` with
    /// the size of each, and stops if that returns `false`.
    pub fn scrub(&self, should_continue: &mut dyn FnMut(usize) -> bool) -> Result<(), IndexError> {
        /// An iterator keeps the files that it reads from being deleted, so none lives for long.
        const BATCH: usize = 4_096;
        let goes_on = self.transactions.scrub(should_continue).map_err(self.failed("read"))?;
        let mut next = goes_on.then_some(Bound::<Slice>::Unbounded);
        while let Some(from) = next.take() {
            for entry in self.tree.range((from, Bound::Unbounded)).take(BATCH) {
                let (key, value) = entry.map_err(self.failed("read"))?;
                if !should_continue(key.len() + value.len()) {
                    return Ok(());
                }
                next = Some(Bound::Excluded(key));
            }
        }
        Ok(())
    }

    /// Rewrites the index without the transactions, terms and retirements below height `below`, and
    /// without the rows located there that `lifetime` does not keep. Lookups and recording go on
    /// meanwhile. It fails once `is_stopping` returns `true`, and can be repeated.
    pub fn prune(
        &self,
        below: u64,
        lifetime: impl Fn(&Subject, u8, &RowKey) -> Lifetime + Send + 'static,
        is_stopping: impl Fn() -> bool + Send + 'static,
    ) -> Result<(), IndexError> {
        self.flush()?;
        let pruning = Pruning { tree: self.tree.clone(), below, lifetime };
        let check_running = move || interrupt_if(is_stopping());
        self.transactions.prune(below, &check_running).map_err(self.failed("prune"))?;
        let is_kept = move |key: &[u8], value: &[u8]| {
            check_running()?;
            Ok(pruning.keeps(key, value).ok_or(io::ErrorKind::InvalidData)?)
        };
        self.tree.retain(Box::new(is_kept)).map_err(self.failed("prune"))
    }

    /// Returns whether a read has met damage. The index must then be rebuilt.
    pub fn is_damaged(&self) -> bool {
        self.is_damaged.load(Ordering::Relaxed)
    }

    /// Returns the highest indexed height, if any.
    pub fn indexed_height(&self) -> Option<u64> {
        self.next_height().and_then(|next| next.checked_sub(1))
    }

    /// Returns up to `limit` of a group's members in id order, starting after `after`.
    pub fn members_of(
        &self,
        group: &[u8; 16],
        limit: usize,
        after: Option<[u8; 16]>,
    ) -> Result<Vec<[u8; 16]>, IndexError> {
        let from = match after {
            Some(member) => Bound::Excluded(member_key(group, &member)),
            None => Bound::Included(member_key(group, &[0; 16])),
        };
        let range = (from, Bound::Included(member_key(group, &[u8::MAX; 16])));
        let mut found = BTreeSet::new();
        {
            let memory = self.memory.read();
            for buffer in memory.layers() {
                found.extend(buffer.members.range::<MemberKey, _>(range).take(limit).copied());
            }
        }
        for entry in self.range(Keyspace::Members, range).take(limit) {
            found.insert(entry?.0);
        }
        Ok(found.iter().take(limit).filter_map(|key| key.last_chunk().copied()).collect())
    }

    /// Returns up to `limit` rows of `table` that concern `subject`, newest first, starting after
    /// `after`.
    pub fn rows_of(
        &self,
        subject: &Subject,
        table: u8,
        limit: usize,
        after: Option<RowLocation>,
    ) -> Result<Vec<(RowLocation, RowKey)>, IndexError> {
        let newest = RowLocation { height: u64::MAX, position: u32::MAX, row: u32::MAX };
        let oldest = RowLocation { height: 0, position: 0, row: 0 };
        let from = match after {
            Some(location) => Bound::Excluded(location_key(subject, table, location)),
            None => Bound::Included(location_key(subject, table, newest)),
        };
        let range = (from, Bound::Included(location_key(subject, table, oldest)));
        // The cursor is at the last possible location, so nothing follows.
        if after == Some(oldest) {
            return Ok(Vec::new());
        }
        let mut found = BTreeMap::new();
        {
            let memory = self.memory.read();
            for buffer in memory.layers() {
                let rows = buffer.rows.range(range).take(limit);
                found.extend(rows.map(|(location, key)| (*location, *key)));
            }
        }
        let malformed = || self.malformed(Keyspace::Rows);
        for entry in self.range(Keyspace::Rows, range).take(limit) {
            let (location, key) = entry?;
            found.insert(location, (&*key).try_into().map_err(|_| malformed())?);
        }
        let rows = found.into_iter().take(limit);
        rows.map(|(location, key)| Ok((decode_row_location(&location).ok_or_else(malformed)?, key)))
            .collect()
    }

    /// Returns up to `limit` retirements of rows of `table`, ordered by key and height. They start
    /// at the key and height `from`, and end with the key `to`.
    pub fn retirements(
        &self,
        table: u8,
        from: (RowKey, u64),
        to: RowKey,
        limit: usize,
    ) -> Result<Vec<Retirement>, IndexError> {
        let range = retired_key(table, &from.0, from.1)..=retired_key(table, &to, u64::MAX);
        if range.is_empty() {
            return Ok(Vec::new());
        }
        let mut found: BTreeMap<RetiredKey, (u64, u32)> = BTreeMap::new();
        {
            let memory = self.memory.read();
            for buffer in memory.layers() {
                found.extend(buffer.retired.range(range.clone()).take(limit));
            }
        }
        let malformed = || self.malformed(Keyspace::RetiredRows);
        for entry in self.range(Keyspace::RetiredRows, range).take(limit) {
            let (key, at) = entry?;
            found.insert(key, decode_short_location(&at).ok_or_else(malformed)?);
        }
        let decode = |(key, at): (RetiredKey, _)| {
            let (key, height) = key.split_last_chunk()?;
            Some(Retirement { key: *key.last_chunk()?, height: u64::from_be_bytes(*height), at })
        };
        found.into_iter().take(limit).map(|entry| decode(entry).ok_or_else(malformed)).collect()
    }
}

/// The arguments of [`Index::prune`].
struct Pruning<L> {
    /// Until pruning ends, it still has the retirements that are being dropped.
    tree: Arc<Tree>,
    below: u64,
    lifetime: L,
}

impl<L: Fn(&Subject, u8, &RowKey) -> Lifetime> Pruning<L> {
    /// Returns whether an entry of the tree stays, or `None` if that cannot be read.
    fn keeps(&self, key: &[u8], value: &[u8]) -> Option<bool> {
        if let Some(location) = Keyspace::Rows.strip(key) {
            self.keeps_row(location.try_into().ok()?, value.try_into().ok()?)
        } else if let Some(retired) = Keyspace::RetiredRows.strip(key) {
            Some(u64::from_be_bytes(*retired.last_chunk()?) >= self.below)
        } else if let Some(chunk) = Keyspace::Terms.strip(key) {
            Some(terms::last_height(chunk, value)? >= self.below)
        } else {
            Some(true)
        }
    }

    fn keeps_row(&self, location: &LocationKey, key: &RowKey) -> Option<bool> {
        if decode_row_location(location)?.height >= self.below {
            return Some(true);
        }
        let (subject, rest) = location.split_first_chunk()?;
        let table = *rest.first()?;
        match (self.lifetime)(subject, table, key) {
            Lifetime::Block => Some(false),
            Lifetime::UntilRetired => {
                let at = |height| Keyspace::RetiredRows.key(&retired_key(table, key, height));
                let retirement = self.tree.range(at(0)..at(self.below)).next();
                Some(retirement.transpose().ok()?.is_none())
            }
            Lifetime::Unlimited => Some(true),
        }
    }
}

fn member_key(group: &[u8; 16], member: &[u8; 16]) -> MemberKey {
    concat_key([group, member, &[]])
}

fn retired_key(table: u8, key: &RowKey, height: u64) -> RetiredKey {
    concat_key([&[table], key, &height.to_be_bytes()])
}

#[inline]
fn concat_key<const N: usize>(parts: [&[u8]; 3]) -> [u8; N] {
    let mut key = [0; N];
    let mut rest = key.as_mut_slice();
    for part in parts {
        rest.split_off_mut(..part.len()).into_iter().for_each(|to| to.copy_from_slice(part));
    }
    key
}

fn location_key(subject: &Subject, table: u8, location: RowLocation) -> LocationKey {
    let RowLocation { height, position, row } = location;
    let location: [u8; 16] =
        concat_key([&encode_location(height, position), &row.to_be_bytes(), &[]]);
    concat_key([subject, &[table], &location.map(|byte| !byte)])
}

fn known_key(subject: &Subject, table: u8, key: &RowKey) -> KnownKey {
    concat_key([subject, &[table], key])
}

fn decode_row_location(key: &LocationKey) -> Option<RowLocation> {
    let (_, inverted) = key.split_last_chunk::<16>()?;
    let location = inverted.map(|byte| !byte);
    let (at, row) = location.split_last_chunk::<4>()?;
    let (height, position) = decode_location(at)?;
    Some(RowLocation { height, position, row: u32::from_be_bytes(*row) })
}

fn encode_location(height: u64, position: u32) -> [u8; 12] {
    let [h0, h1, h2, h3, h4, h5, h6, h7] = height.to_be_bytes();
    let [p0, p1, p2, p3] = position.to_be_bytes();
    [h0, h1, h2, h3, h4, h5, h6, h7, p0, p1, p2, p3]
}

fn decode_location(value: &[u8]) -> Option<(u64, u32)> {
    let (height, position) = value.split_first_chunk::<8>()?;
    let position = position.try_into().ok()?;
    Some((u64::from_be_bytes(*height), u32::from_be_bytes(position)))
}

/// Encodes a location without leading zeros, since one is stored per transaction.
fn encode_short_location(height: u64, position: u32) -> Slice {
    let location = encode_location(height, position);
    let zeros = location.iter().take_while(|byte| **byte == 0).count();
    Slice::from(location.get(zeros..).unwrap_or_default())
}

fn decode_short_location(value: &[u8]) -> Option<(u64, u32)> {
    let mut location = [0; 12];
    let zeros = location.len().checked_sub(value.len())?;
    location.get_mut(zeros..)?.copy_from_slice(value);
    decode_location(&location)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_of_another_format_version_is_rejected() {
        let mut value = Progress { next_height: Some(7), terms_end: 5 }.encode().unwrap();
        let (format, decoded) = Progress::decode(&value).unwrap();
        assert_eq!((format, decoded.next_height, decoded.terms_end), (FORMAT, Some(7), 5));
        assert!(Progress::decode(&value[..9]).is_none());
        value[0] += 1;
        assert!(Progress::decode(&value).is_none());
    }

    #[test]
    fn locations_round_trip_and_truncated_ones_are_rejected() {
        let location = encode_location(0x0102_0304_0506_0708, 0x090a_0b0c);
        assert_eq!(location, [1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12]);
        assert_eq!(decode_location(&location), Some((0x0102_0304_0506_0708, 0x090a_0b0c)));
        assert_eq!(decode_location(&location[..11]), None);
    }

    #[test]
    fn locations_are_stored_without_leading_zeros() {
        for (location, length) in
            [((0, 0), 0), ((0, 7), 1), ((1, 0), 5), ((70_000, 300), 7), ((u64::MAX, 1), 12)]
        {
            let short = encode_short_location(location.0, location.1);
            assert_eq!(short.len(), length);
            assert_eq!(decode_short_location(&short), Some(location));
        }
        assert_eq!(decode_short_location(&[1; 13]), None);
    }

    #[test]
    fn row_locations_sort_newest_first_and_round_trip() {
        let location = |height, position, row| RowLocation { height, position, row };
        let locations = [
            location(9, 0, 0),
            location(8, 7, 3),
            location(8, 7, 2),
            location(8, 6, 9),
            location(0, 0, 0),
        ];
        let keys = locations.map(|location| location_key(&[3; 17], 5, location));
        assert!(keys.is_sorted_by(|a, b| a < b));
        assert_eq!(keys.map(|key| decode_row_location(&key).expect("a valid location")), locations);
    }
}
