//! Secondary index over the log: finds a transaction's block, the members of a group, and the rows
//! that concern a user, wallet or token.
//!
//! The index is an LSM tree (fjall), updated write-behind. It is derived from the log and can be
//! deleted at any time. Entries are buffered in memory, where lookups already see them, and are
//! bulk-loaded as one sorted run ([`Index::flush`]), which takes a seventh of the CPU time of write
//! batches. After a crash the index lags ([`Index::next_height`]) and the caller records the
//! missing blocks again. Recording a block is idempotent.
//!
//! # Keyspaces
//! - Transactions: full 32-byte id → height and position. A 16-byte prefix would not do: an
//!   attacker can grind ids that share one, and only a full key allows a single Bloom-filtered
//!   lookup.
//! - Members by group, such as a user's wallets: group id ‖ member id → nothing. Read by range
//!   scan.
//! - Rows by subject: subject ‖ table ‖ location (newest first) → row key. Read by range scan.
//! - Known rows: subject ‖ table ‖ row key → nothing. Deduplicates rows whose subjects can change,
//!   so that a recurring subject keeps its first location.
//! - Retired rows: table ‖ row key ‖ height of the retirement → location of the last version. Read
//!   by range scan.
//! - Terms: bucket ‖ height → a chunk of the inverted index ([`Index::search`]).
//! - Progress: the next height to record, written with or after the entries it covers, and the
//!   format version.

mod compaction;
mod terms;

pub use terms::TermMatches;

use compaction::CompactionAbort;
use fjall::compaction::Leveled;
use fjall::config::{BloomConstructionPolicy, FilterPolicy, FilterPolicyEntry, PinningPolicy};
use fjall::{Database, Keyspace, KeyspaceCreateOptions, PersistMode, Slice};
use hashbrown::HashMap;
use parking_lot::{Mutex, RwLock};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Bound;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use terms::TermBuffer;

/// The default size of the block cache.
pub const BLOCK_CACHE_BYTES: usize = 64 << 20;
const JOURNAL_BYTES_MAX: u64 = 64 << 20;
const MEMTABLE_BYTES: u64 = 4 << 20;
const BLOOM_BITS_PER_KEY: f32 = 10.0;
/// Number of runs that triggers a compaction. Keys are uniformly distributed, so every compaction
/// rewrites all data; on the other hand, every lookup probes each run's Bloom filter.
const RUNS_BEFORE_COMPACTION: u8 = 32;
/// Buffered transactions that trigger a flush, at about 60 bytes each. With one more block they
/// still fit in a hash table of 2¹⁸ slots at its 7/8 load factor.
const BUFFERED_TRANSACTIONS_MAX: usize = 215_000;
/// Buffered group members that trigger a flush.
const BUFFERED_MEMBERS_MAX: usize = 250_000;
/// Buffered subject rows that trigger a flush.
const BUFFERED_ROWS_MAX: usize = 250_000;
/// Buffered terms that trigger a flush, at 16 bytes each. A simple payment has three.
const BUFFERED_TERMS_MAX: usize = 3 * BUFFERED_TRANSACTIONS_MAX;
const PROGRESS_KEY: &[u8] = b"next_height";
const FORMAT_KEY: &[u8] = b"format";
/// The index's format version.
const FORMAT: &[u8] = &[9];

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
        source: fjall::Error,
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

type TransactionId = [u8; 32];
type GroupId = [u8; 16];
type MemberId = [u8; 16];
/// Subject ‖ table ‖ bitwise-inverted location, so that the newest row sorts first.
type LocationKey = [u8; LOCATION_KEY_BYTES];
const LOCATION_KEY_BYTES: usize = 17 + 1 + 16;
/// Subject ‖ table ‖ row key.
type KnownKey = [u8; 17 + 1 + 32];
/// Table ‖ row key ‖ height.
type RetiredKey = [u8; 1 + 32 + 8];

/// Height and position by transaction id.
type TransactionLocations = HashMap<TransactionId, (u64, u32)>;

/// Entries that have not been flushed yet.
#[derive(Default)]
struct WriteBuffer {
    transactions: TransactionLocations,
    members: BTreeSet<(GroupId, MemberId)>,
    rows: BTreeMap<LocationKey, RowKey>,
    known: BTreeSet<KnownKey>,
    retired: BTreeMap<RetiredKey, (u64, u32)>,
    terms: TermBuffer,
}

impl WriteBuffer {
    fn is_full(&self) -> bool {
        self.transactions.len() >= BUFFERED_TRANSACTIONS_MAX
            || self.members.len() >= BUFFERED_MEMBERS_MAX
            || self.rows.len() + self.retired.len() >= BUFFERED_ROWS_MAX
            || self.terms.len() >= BUFFERED_TERMS_MAX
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
}

/// The in-memory layers that lookups consult before the disk.
#[derive(Default)]
struct MemoryLayers {
    buffer: WriteBuffer,
    /// The buffer that is being flushed.
    flushing: Option<Arc<WriteBuffer>>,
    next_height: Option<u64>,
    /// The height after the last block whose terms are recorded.
    terms_end: u64,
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
    database: Database,
    transactions: Keyspace,
    members: Keyspace,
    rows: Keyspace,
    known: Keyspace,
    retired: Keyspace,
    terms: Keyspace,
    progress: Keyspace,
    memory: RwLock<MemoryLayers>,
    /// Serialises flushes.
    flush: Mutex<()>,
    closing: CompactionAbort,
    is_damaged: AtomicBool,
}

impl Drop for Index {
    fn drop(&mut self) {
        self.closing.trigger();
    }
}

/// Bulk-loads entries as one run. They must be sorted by key.
fn ingest<K: Into<Slice>, V: Into<Slice>>(
    keyspace: &Keyspace,
    entries: impl Iterator<Item = (K, V)>,
) -> Result<(), fjall::Error> {
    let mut entries = entries.peekable();
    if entries.peek().is_none() {
        return Ok(());
    }
    let mut ingestion = keyspace.start_ingestion()?;
    for (key, value) in entries {
        ingestion.write(key, value)?;
    }
    ingestion.finish()
}

fn keyspace_options() -> KeyspaceCreateOptions {
    let bloom = BloomConstructionPolicy::BitsPerKey(BLOOM_BITS_PER_KEY);
    KeyspaceCreateOptions::default()
        .max_memtable_size(MEMTABLE_BYTES)
        .filter_policy(FilterPolicy::all(FilterPolicyEntry::Bloom(bloom)))
        // Filters and block indexes are read in parts, through the cache, so they take no memory
        // that grows with the index.
        .filter_block_partitioning_policy(PinningPolicy::all(true))
        .index_block_partitioning_policy(PinningPolicy::all(true))
        .filter_block_pinning_policy(PinningPolicy::all(false))
        .index_block_pinning_policy(PinningPolicy::all(false))
        .compaction_strategy(Arc::new(Leveled::default().with_l0_threshold(RUNS_BEFORE_COMPACTION)))
}

impl Index {
    /// Opens the index in `dir`, or creates an empty one. If this fails because the directory is
    /// corrupt, call [`rebuild`](Self::rebuild).
    pub fn open(dir: &Path) -> Result<Self, IndexError> {
        Self::open_with(dir, BLOCK_CACHE_BYTES)
    }

    /// Works like [`open`](Self::open), with a block cache of `cache_bytes`.
    pub fn open_with(dir: &Path, cache_bytes: usize) -> Result<Self, IndexError> {
        let failed = |source| IndexError::Store { what: "open", path: dir.to_owned(), source };
        let closing = CompactionAbort::default();
        let merges = closing.clone();
        let database = Database::builder(dir)
            .cache_size(cache_bytes as u64)
            .max_journaling_size(JOURNAL_BYTES_MAX)
            .worker_threads(1)
            .manual_journal_persist(true)
            .with_compaction_filter_factories(Arc::new(move |_| Some(Arc::new(merges.clone()))))
            .open()
            .map_err(failed)?;
        let keyspace = |name| database.keyspace(name, keyspace_options).map_err(failed);
        let transactions = keyspace("transactions")?;
        let members = keyspace("members")?;
        let rows = keyspace("rows")?;
        let known = keyspace("known_rows")?;
        let retired = keyspace("retired_rows")?;
        let terms = keyspace("terms")?;
        let progress = keyspace("progress")?;
        let path = dir.to_owned();
        let next_height = match progress.get(PROGRESS_KEY).map_err(failed)? {
            None => None,
            Some(value) => {
                let bytes = (&*value).try_into();
                let malformed = |_| IndexError::Malformed { path: path.clone(), what: "progress" };
                Some(u64::from_be_bytes(bytes.map_err(malformed)?))
            }
        };
        let format = progress.get(FORMAT_KEY).map_err(failed)?;
        if next_height.is_some() && format.as_deref() != Some(FORMAT) {
            return Err(IndexError::OtherFormat { path });
        }
        let Some(terms_end) = terms::read_end(&terms).map_err(failed)? else {
            return Err(IndexError::Malformed { path, what: "end of the terms" });
        };
        let memory =
            RwLock::new(MemoryLayers { next_height, terms_end, ..MemoryLayers::default() });
        let flush = Mutex::default();
        Ok(Self {
            path,
            database,
            transactions,
            members,
            rows,
            known,
            retired,
            terms,
            progress,
            memory,
            flush,
            closing,
            is_damaged: AtomicBool::new(false),
        })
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

    fn failed(&self, what: &'static str) -> impl Fn(fjall::Error) -> IndexError {
        move |source| {
            let is_damage = match &source {
                fjall::Error::Io(io) | fjall::Error::Storage(fjall::LsmError::Io(io)) => {
                    crate::disk::is_data_loss(io)
                }
                _ => true,
            };
            self.is_damaged.fetch_or(what == "read" && is_damage, Ordering::Relaxed);
            IndexError::Store { what, path: self.path.clone(), source }
        }
    }

    /// Indexes a block. Heights must be consecutive from any start, but may be repeated. Flushes
    /// when the buffer is full.
    pub fn record(&self, height: u64, entries: &[IndexEntry]) -> Result<(), IndexError> {
        let full = {
            let mut memory = self.memory.write();
            if let Some(next) = memory.next_height
                && height > next
            {
                return Err(IndexError::Gap { next, found: height });
            }
            for entry in entries {
                self.buffer_entry(&mut memory, height, entry)?;
            }
            memory.buffer_terms(height, entries);
            memory.next_height = memory.next_height.max(Some(height.saturating_add(1)));
            memory.buffer.is_full()
        };
        if full { self.flush() } else { Ok(()) }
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
                memory.buffer.members.insert((group, member));
            }
            IndexEntry::RowOfSubject { subject, table, key, position, row, may_repeat } => {
                if may_repeat {
                    let known = known_key(&subject, table, &key);
                    if memory.layers().any(|buffer| buffer.known.contains(&known))
                        || self.known.contains_key(known).map_err(self.failed("read"))?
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
        let (buffer, next_height) = {
            let mut memory = self.memory.write();
            let mut buffer = std::mem::take(&mut memory.buffer);
            // Retry the entries of a failed flush together with the new ones.
            if let Some(failed) = memory.flushing.take() {
                buffer.merge_from(&failed);
            }
            let buffer = Arc::new(buffer);
            memory.flushing = Some(buffer.clone());
            (buffer, memory.next_height)
        };
        self.write_run(&buffer, next_height)?;
        drop(buffer);
        let written = self.memory.write().flushing.take().and_then(Arc::into_inner);
        let mut spare = written.unwrap_or_default().transactions;
        spare.clear();
        // The buffer may have grown far beyond its limit while the disk was full.
        spare.shrink_to(BUFFERED_TRANSACTIONS_MAX);
        // Reuse the allocation, unless another thread has recorded entries in the meantime.
        let next = &mut self.memory.write().buffer.transactions;
        if next.is_empty() {
            *next = spare;
        }
        Ok(())
    }

    fn write_run(&self, buffer: &WriteBuffer, next_height: Option<u64>) -> Result<(), IndexError> {
        let failed = self.failed("write to");
        let WriteBuffer { transactions, members, rows, known, retired, terms } = buffer;
        // Sort copies for cache locality. The first eight bytes almost always decide the order.
        let first = |id: &TransactionId| id.first_chunk().copied().map(u64::from_be_bytes);
        let mut ids: Vec<_> = transactions.iter().map(|(id, at)| (*id, *at)).collect();
        ids.sort_unstable_by(|(a, _), (b, _)| first(a).cmp(&first(b)).then_with(|| a.cmp(b)));
        let locations =
            ids.iter().map(|(id, at)| (id.as_slice(), encode_short_location(at.0, at.1)));
        ingest(&self.transactions, locations).map_err(&failed)?;
        let members =
            members.iter().map(|(group, member)| ([&group[..], &member[..]].concat(), []));
        ingest(&self.members, members).map_err(&failed)?;
        // Write rows before their `known` markers: after a crash, a known row is not recorded
        // again.
        let rows = rows.iter().map(|(location, key)| (location.as_slice(), *key));
        ingest(&self.rows, rows).map_err(&failed)?;
        let known = known.iter().map(|key| (key.as_slice(), []));
        ingest(&self.known, known).map_err(&failed)?;
        let retired =
            retired.iter().map(|(key, at)| (key.as_slice(), encode_short_location(at.0, at.1)));
        ingest(&self.retired, retired).map_err(&failed)?;
        ingest(&self.terms, terms.entries()).map_err(&failed)?;
        let mut batch = self.database.batch();
        if let Some(next) = next_height {
            batch.insert(&self.progress, PROGRESS_KEY, next.to_be_bytes());
            batch.insert(&self.progress, FORMAT_KEY, FORMAT);
        }
        batch.commit().map_err(&failed)?;
        // Without this, a killed process would lose all progress, not just the buffered entries.
        self.database.persist(PersistMode::SyncData).map_err(&failed)
    }

    /// Returns the next height to record, or `None` if nothing was ever recorded. Right after
    /// opening, this reflects what reached the disk. If it exceeds the log's next height, rebuild
    /// the index.
    pub fn next_height(&self) -> Option<u64> {
        self.memory.read().next_height
    }

    /// Reads the entries on disk, which verifies their checksums. It calls `should_continue` with
    /// the size of each, and stops if that returns `false`.
    pub fn scrub(&self, should_continue: &mut dyn FnMut(usize) -> bool) -> Result<(), IndexError> {
        /// An iterator keeps the files that it reads from being deleted, so none lives for long.
        const BATCH: usize = 4_096;
        let failed = self.failed("read");
        for keyspace in
            [&self.transactions, &self.members, &self.rows, &self.known, &self.retired, &self.terms]
        {
            let mut next = Some(Bound::<Slice>::Unbounded);
            while let Some(from) = next.take() {
                for guard in keyspace.range((from, Bound::Unbounded)).take(BATCH) {
                    let (key, value) = guard.into_inner().map_err(&failed)?;
                    if !should_continue(key.len() + value.len()) {
                        return Ok(());
                    }
                    next = Some(Bound::Excluded(key));
                }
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
        is_stopping: impl Fn() -> bool + Clone + Send + 'static,
    ) -> Result<(), IndexError> {
        type Test = Box<dyn Fn(&[u8], &[u8]) -> Option<bool> + Send>;
        self.flush()?;
        let retired = self.retired.clone();
        let keeps_row = move |location: &[u8], key: &[u8]| {
            if decode_row_location(location.try_into().ok()?)?.height >= below {
                return Some(true);
            }
            let ((subject, rest), key) = (location.split_first_chunk()?, key.try_into().ok()?);
            let table = *rest.first()?;
            match lifetime(subject, table, key) {
                Lifetime::Block => Some(false),
                Lifetime::UntilRetired => {
                    let old = retired_key(table, key, 0)..retired_key(table, key, below);
                    retired.range(old).next().map_or(Some(true), |it| it.key().ok().map(|_| false))
                }
                Lifetime::Unlimited => Some(true),
            }
        };
        // The rows come before the retirements that they look up.
        let tests: [(&Keyspace, Test); 4] = [
            (&self.terms, Box::new(move |key, value| terms::is_needed(key, value, below))),
            (
                &self.transactions,
                Box::new(move |_, at| Some(decode_short_location(at)?.0 >= below)),
            ),
            (&self.rows, Box::new(keeps_row)),
            (
                &self.retired,
                Box::new(move |key, _| Some(u64::from_be_bytes(*key.last_chunk()?) >= below)),
            ),
        ];
        for (keyspace, test) in tests {
            let is_stopping = is_stopping.clone();
            let is_kept = move |key: &[u8], value: &[u8]| match is_stopping() {
                true => Err(io::ErrorKind::Interrupted.into()),
                false => test(key, value).ok_or_else(|| io::ErrorKind::InvalidData.into()),
            };
            compaction::retain(keyspace, is_kept).map_err(self.failed("prune"))?;
        }
        // fjall deletes replaced files only after a later write, when a memtable is rotated.
        self.flush()?;
        self.progress.rotate_memtable().map(drop).map_err(self.failed("prune"))
    }

    /// Returns whether a read has met damage. The index must then be rebuilt.
    pub fn is_damaged(&self) -> bool {
        self.is_damaged.load(Ordering::Relaxed)
    }

    /// Returns the highest indexed height, if any.
    pub fn indexed_height(&self) -> Option<u64> {
        self.next_height().and_then(|next| next.checked_sub(1))
    }

    /// Returns a transaction's height and position, if it is in an indexed block.
    pub fn find_transaction(&self, id: &[u8; 32]) -> Result<Option<(u64, u32)>, IndexError> {
        {
            let memory = self.memory.read();
            for buffer in memory.layers() {
                if let Some(location) = buffer.transactions.get(id) {
                    return Ok(Some(*location));
                }
            }
        }
        let Some(value) = self.transactions.get(id).map_err(self.failed("read"))? else {
            return Ok(None);
        };
        let malformed = || IndexError::Malformed { path: self.path.clone(), what: "transaction" };
        decode_short_location(&value).ok_or_else(malformed).map(Some)
    }

    /// Returns up to `limit` of a group's members in id order, starting after `after`.
    pub fn members_of(
        &self,
        group: &[u8; 16],
        limit: usize,
        after: Option<[u8; 16]>,
    ) -> Result<Vec<[u8; 16]>, IndexError> {
        let from = match after {
            Some(member) => Bound::Excluded((*group, member)),
            None => Bound::Included((*group, [0; 16])),
        };
        let range = (from, Bound::Included((*group, [u8::MAX; 16])));
        let mut found = BTreeSet::new();
        {
            let memory = self.memory.read();
            for buffer in memory.layers() {
                found.extend(buffer.members.range(range).take(limit).map(|(_, member)| *member));
            }
        }
        let key = |(group, member): (GroupId, MemberId)| [group, member].concat();
        let on_disk = self.members.range((range.0.map(key), range.1.map(key)));
        for guard in on_disk.take(limit) {
            let key = guard.key().map_err(self.failed("read"))?;
            let (_, member) = key
                .split_last_chunk()
                .ok_or_else(|| IndexError::Malformed { path: self.path.clone(), what: "member" })?;
            found.insert(*member);
        }
        Ok(found.into_iter().take(limit).collect())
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
        let malformed = || IndexError::Malformed { path: self.path.clone(), what: "row" };
        for guard in self.rows.range(range).take(limit) {
            let (location, key) = guard.into_inner().map_err(self.failed("read"))?;
            let location: LocationKey = (&*location).try_into().map_err(|_| malformed())?;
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
        let malformed = || IndexError::Malformed { path: self.path.clone(), what: "retired row" };
        for guard in self.retired.range(range).take(limit) {
            let (key, at) = guard.into_inner().map_err(self.failed("read"))?;
            let at = decode_short_location(&at).ok_or_else(malformed)?;
            found.insert((&*key).try_into().map_err(|_| malformed())?, at);
        }
        let decode = |(key, at): (RetiredKey, _)| {
            let (key, height) = key.split_last_chunk()?;
            Some(Retirement { key: *key.last_chunk()?, height: u64::from_be_bytes(*height), at })
        };
        found.into_iter().take(limit).map(|entry| decode(entry).ok_or_else(malformed)).collect()
    }
}

fn retired_key(table: u8, key: &RowKey, height: u64) -> RetiredKey {
    concat_key([&[table], key, &height.to_be_bytes()])
}

fn concat_key<const N: usize>(parts: [&[u8]; 3]) -> [u8; N] {
    let mut key = [0; N];
    key.iter_mut().zip(parts.into_iter().flatten()).for_each(|(to, from)| *to = *from);
    key
}

fn location_key(subject: &Subject, table: u8, location: RowLocation) -> LocationKey {
    let [a, b, c, d] = location.row.to_be_bytes();
    let location =
        encode_location(location.height, location.position).into_iter().chain([a, b, c, d]);
    let mut inverted = [0u8; 16];
    inverted.iter_mut().zip(location).for_each(|(to, from)| *to = !from);
    concat_key([subject, &[table], &inverted])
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
