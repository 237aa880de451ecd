//! A store with the budgets of its caches, and the two ways between them: [`Flush`] and
//! [`Prefetch`].

use crate::memory::MemoryStore;
use crate::space::{Kind, Part, Space};
use crate::store::{Mark, Pair, Read, Sink, StateStore, StoreError};
use borsh::{BorshDeserialize, BorshSerialize};
use hashbrown::{DefaultHashBuilder, HashMap};
use std::hash::{BuildHasher as _, Hasher as _};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::atomic::Ordering::{AcqRel, Acquire, Relaxed, Release};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
use std::sync::{Arc, OnceLock};

/// A flush is due once the changed entries take 1/N of a pool. As many again can be in a flush, so
/// a third of the pool is always left for entries that are only read.
const DIRTY_SHARE: usize = 3;
/// The number of entries that one [`Pool::trim`] moves or inspects for upkeep: a few milliseconds.
const UPKEEP_ENTRIES: usize = 16_384;
/// A shard may leave 1/N of its pool unreported, but no more than this many bytes. A busy ledger
/// has several hundred shards, so that is about one part in a hundred.
const SLACK_SHARE: usize = 1 << 16;
const SLACK_MAX: usize = 16 << 10;
/// The unit of the share of a shard that one round of eviction inspects.
pub(crate) const SHARE_UNIT: usize = 256;

/// The memory that the caches of a state may take, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Budget {
    /// For rows, derived indexes, transaction ids and idempotency keys.
    pub rows: usize,
    /// For the digests of the state trees and of the history tree.
    pub trees: usize,
}

impl Budget {
    /// Nothing is evicted, and no flush falls due.
    pub const UNLIMITED: Self = Self { rows: usize::MAX, trees: usize::MAX };

    /// Divides `bytes` between the rows and the trees.
    #[must_use]
    pub fn of(bytes: usize) -> Self {
        Self { rows: bytes - bytes / 3, trees: bytes / 3 }
    }
}

/// The use of the caches of a [`Storage`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Usage {
    /// The estimated memory of all cached entries, in bytes.
    pub bytes: usize,
    /// The part of that which changed since the last flush began.
    pub dirty_bytes: usize,
    /// The reads from the store so far.
    pub reads: u64,
    /// The flushes that were written so far.
    pub flushes: u64,
}

#[derive(Default)]
pub(crate) struct Account {
    capacity: usize,
    pub bytes: AtomicUsize,
    pub dirty_bytes: AtomicUsize,
    pub needs_upkeep: AtomicBool,
}

#[derive(Default)]
struct Progress {
    /// The number of [`Flush`]es that exist.
    in_flight: AtomicUsize,
    /// Whether a write was begun and has not succeeded.
    is_writing: AtomicBool,
    flushes: AtomicU64,
    reads: AtomicU64,
}

/// A store, and the budgets of the caches in front of it.
pub struct Storage {
    store: Arc<dyn StateStore>,
    rows: Arc<Account>,
    trees: Arc<Account>,
    progress: Progress,
    failure: OnceLock<StoreError>,
}

impl Storage {
    /// Puts caches of the given sizes in front of `store`.
    #[must_use]
    pub fn new(store: Arc<dyn StateStore>, budget: Budget) -> Arc<Self> {
        let account = |capacity| Arc::new(Account { capacity, ..Account::default() });
        let (rows, trees) = (account(budget.rows), account(budget.trees));
        let (progress, failure) = Default::default();
        Arc::new(Self { store, rows, trees, progress, failure })
    }

    /// Creates an empty storage that keeps everything in memory.
    #[must_use]
    pub fn in_memory() -> Arc<Self> {
        Self::new(Arc::new(MemoryStore::default()), Budget::UNLIMITED)
    }

    /// Returns the pool of [`Budget::rows`].
    #[must_use]
    pub fn rows(self: &Arc<Self>) -> Pool {
        self.pool(&self.rows)
    }

    /// Returns the pool of [`Budget::trees`].
    #[must_use]
    pub fn trees(self: &Arc<Self>) -> Pool {
        self.pool(&self.trees)
    }

    fn pool(self: &Arc<Self>, account: &Arc<Account>) -> Pool {
        let slack = (account.capacity / SLACK_SHARE).min(SLACK_MAX);
        Pool { storage: self.clone(), account: account.clone(), hasher: Default::default(), slack }
    }

    /// Returns the store.
    #[must_use]
    pub fn store(&self) -> &Arc<dyn StateStore> {
        &self.store
    }

    /// Returns the use of the caches.
    #[must_use]
    pub fn usage(&self) -> Usage {
        let Self { rows, trees, progress, .. } = self;
        Usage {
            bytes: rows.bytes.load(Relaxed) + trees.bytes.load(Relaxed),
            dirty_bytes: rows.dirty_bytes.load(Relaxed) + trees.dirty_bytes.load(Relaxed),
            reads: progress.reads.load(Relaxed),
            flushes: progress.flushes.load(Relaxed),
        }
    }

    /// Returns whether the changed entries have used their share of a pool.
    #[must_use]
    pub fn needs_flush(&self) -> bool {
        let is_full = |it: &Arc<Account>| it.dirty_bytes.load(Relaxed) > it.capacity / DIRTY_SHARE;
        is_full(&self.rows) || is_full(&self.trees)
    }

    /// Returns whether a [`Flush`] exists. No other may begin until it is dropped.
    #[must_use]
    pub fn is_flushing(&self) -> bool {
        self.progress.in_flight.load(Acquire) > 0
    }

    /// Returns whether changes must wait, because the next flush is due and the last one is still
    /// being written.
    #[must_use]
    pub fn is_saturated(&self) -> bool {
        self.progress.is_writing.load(Acquire) && self.needs_flush()
    }

    /// Returns the first failure of the store. A state whose store has failed must be discarded,
    /// because a change may have been interrupted.
    #[must_use]
    pub fn failure(&self) -> Option<&StoreError> {
        self.failure.get()
    }

    /// Runs `work`, whose look-ups may read the store.
    ///
    /// The rules cannot handle a failed read, and must never take it for an absent row. Such a
    /// look-up therefore unwinds the stack, and this function turns that into an error. Other
    /// panics pass through.
    ///
    /// # Errors
    /// Returns the store's [failure](Self::failure).
    pub fn guard<T>(&self, work: impl FnOnce() -> T) -> Result<T, StoreError> {
        let failure = |panic| self.failure().cloned().unwrap_or_else(|| resume_unwind(panic));
        catch_unwind(AssertUnwindSafe(work)).map_err(failure)
    }

    /// Records a failure, and unwinds to the nearest [guard](Self::guard).
    pub fn fail(&self, error: StoreError) -> ! {
        self.record(&error);
        resume_unwind(Box::new(error))
    }

    /// Records a failure that did not interrupt a look-up, such as damage that a compaction found.
    pub fn record(&self, error: &StoreError) {
        if matches!(error, StoreError::Damaged(_)) {
            self.store.condemn();
        }
        self.failure.get_or_init(|| error.clone());
    }

    /// Performs `reads` reads, and [fails](Self::fail) if one does.
    pub(crate) fn read<T>(
        &self,
        reads: usize,
        read: impl FnOnce(&dyn StateStore) -> Result<T, StoreError>,
    ) -> T {
        self.progress.reads.fetch_add(reads as u64, Relaxed);
        read(&*self.store).unwrap_or_else(|error| self.fail(error))
    }

    pub(crate) fn decode<V: BorshDeserialize>(&self, bytes: &[u8]) -> V {
        borsh::from_slice(bytes).unwrap_or_else(|error| self.fail(StoreError::damaged(error)))
    }

    /// Reads the single record of a kind, which [`Flush::put`] wrote.
    #[must_use]
    pub fn record_of<V: BorshDeserialize>(&self, kind: Kind) -> Option<V> {
        let bytes = self.read(1, |store| store.get(&Space::from(kind).key(&[])))?;
        Some(self.decode(&bytes))
    }
}

/// One cached map, as its pool manages it.
pub trait Shard {
    /// Adds the changed entries to `flush`. They stay in memory until it is durable.
    fn freeze(&mut self, flush: &mut Flush);

    /// Files what was read under shared access, and releases what a flush has written, for as long
    /// as `entries` is above zero. Returns whether work is left.
    fn upkeep(&mut self, entries: &mut usize) -> bool;

    /// Inspects `share` 256ths of the unchanged entries, and evicts those that were not used since
    /// the last time (the CLOCK algorithm). Returns whether any are left.
    fn evict(&mut self, share: usize) -> bool;
}

/// A function that is called with each shard of a pool.
pub type Visitor<'a> = dyn FnMut(&mut dyn Shard) + 'a;

/// The budget that several cached maps share. Cheap to clone.
#[derive(Clone)]
pub struct Pool {
    pub(crate) storage: Arc<Storage>,
    pub(crate) account: Arc<Account>,
    hasher: DefaultHashBuilder,
    /// The bytes by which a shard's part of the account may be out of date.
    pub(crate) slack: usize,
}

impl Pool {
    #[inline]
    pub(crate) fn hash<const N: usize>(&self, key: &[u8; N]) -> u64 {
        // Words are several times faster to hash than a slice.
        let (mut hasher, (words, rest)) = (self.hasher.build_hasher(), key.as_chunks::<16>());
        words.iter().for_each(|word| hasher.write_u128(u128::from_le_bytes(*word)));
        if !rest.is_empty() {
            hasher.write_u128(rest.iter().fold(0, |all, byte| all << 8 | u128::from(*byte)));
        }
        hasher.finish()
    }

    /// Returns the storage that the pool belongs to.
    #[must_use]
    pub fn storage(&self) -> &Arc<Storage> {
        &self.storage
    }

    /// Returns whether [`Pool::trim`] has anything to do.
    #[must_use]
    pub fn needs_trim(&self) -> bool {
        self.account.needs_upkeep.load(Relaxed) || self.excess() > 0
    }

    fn excess(&self) -> usize {
        self.account.bytes.load(Relaxed).saturating_sub(self.account.capacity)
    }

    /// Evicts entries until the pool is within its budget, or only changed ones are left. `shards`
    /// must pass the pool's shards to its visitor.
    pub fn trim(&self, mut shards: impl FnMut(&mut Visitor<'_>)) {
        let Account { bytes, needs_upkeep, .. } = &*self.account;
        loop {
            let mut can_free = false;
            if needs_upkeep.swap(false, AcqRel) {
                let mut entries = UPKEEP_ENTRIES;
                shards(&mut |shard| can_free |= shard.upkeep(&mut entries));
                needs_upkeep.fetch_or(can_free, AcqRel);
            }
            let excess @ 1.. = self.excess() else { return };
            let share = excess.saturating_mul(SHARE_UNIT).div_ceil(bytes.load(Relaxed).max(excess));
            shards(&mut |shard| can_free |= shard.evict(share));
            if !can_free {
                return;
            }
        }
    }
}

/// Returns the first bytes of a key as a number. They almost always decide the order, and a copy of
/// them is faster to compare.
pub(crate) fn order_of(key: &[u8]) -> u64 {
    key.iter().take(8).fold(0, |all, it| all << 8 | u64::from(*it))
}

/// The frozen entries of one space.
pub(crate) trait Source: Send + Sync {
    /// Passes the entries that have not expired before `time_ms` to `sink`, in key order.
    fn write(&self, space: Space, time_ms: u64, sink: &mut Sink<'_>) -> Result<(), StoreError>;
}

impl Source for Vec<u8> {
    fn write(&self, space: Space, _: u64, sink: &mut Sink<'_>) -> Result<(), StoreError> {
        sink(&space.key(&[]), Some(self))
    }
}

/// The changes of a state up to one block. It shares them with the caches, so creating it copies
/// nothing. If it is dropped unwritten, the next flush includes them.
pub struct Flush {
    storage: Arc<Storage>,
    mark: Option<Mark>,
    sources: Vec<(Space, Arc<dyn Source>)>,
    pub(crate) is_durable: Arc<AtomicBool>,
}

impl Flush {
    /// Begins a flush. It has no `mark` if it does not complete the state of a block.
    ///
    /// # Panics
    /// Panics if another flush exists, because the older one could overwrite the newer.
    #[must_use]
    pub fn new(storage: &Arc<Storage>, mark: Option<Mark>) -> Self {
        assert!(storage.progress.in_flight.fetch_add(1, AcqRel) == 0, "one flush at a time");
        Self { storage: storage.clone(), mark, sources: Vec::new(), is_durable: Arc::default() }
    }

    /// Returns the block whose state this flush completes.
    #[must_use]
    pub fn mark(&self) -> Option<Mark> {
        self.mark
    }

    fn time_ms(&self) -> u64 {
        self.mark.map_or(0, |mark| mark.time_ms)
    }

    /// Adds the single record of a kind.
    pub fn put(&mut self, kind: Kind, value: &impl BorshSerialize) {
        let mut bytes = Vec::new();
        encode(value, &mut bytes);
        self.add(kind.into(), Arc::new(bytes));
    }

    pub(crate) fn add(&mut self, space: Space, source: Arc<dyn Source>) {
        self.sources.push((space, source));
    }

    /// Writes the changes. The block of its mark must be final.
    ///
    /// # Errors
    /// Returns the store's error. The rows were not written then, and the call can be repeated.
    pub fn write(&mut self) -> Result<(), StoreError> {
        self.sources.sort_unstable_by_key(|(space, _)| *space);
        let (Storage { store, rows, trees, progress, .. }, time_ms) =
            (&*self.storage, self.time_ms());
        progress.is_writing.store(true, Release);
        for part in Part::ALL {
            let sources = || self.sources.iter().filter(|(space, _)| space.part() == part);
            if part == Part::Rows || sources().next().is_some() {
                store.write(part, self.mark, &mut |sink| {
                    sources().try_for_each(|(space, source)| source.write(*space, time_ms, sink))
                })?;
                self.sources.retain(|(space, _)| space.part() != part);
            }
        }
        // Nothing else has the entries now, so the caches take them back without copying.
        progress.flushes.fetch_add(1, AcqRel);
        self.is_durable.store(true, Release);
        [rows, trees].into_iter().for_each(|account| account.needs_upkeep.store(true, Release));
        Ok(())
    }
}

impl Drop for Flush {
    fn drop(&mut self) {
        self.storage.progress.is_writing.store(false, Release);
        self.storage.progress.in_flight.fetch_sub(1, AcqRel);
    }
}

pub(crate) fn encode(value: &impl BorshSerialize, out: &mut Vec<u8>) {
    assert!(value.serialize(out).is_ok(), "a cached value can be encoded");
}

/// Reads that are performed together, while no lock on the state is held.
///
/// Name the wanted keys to the cached maps, which note those that they lack. [Perform](Self::read)
/// the reads, and name the same keys again: the maps then take the results. That can be repeated
/// for keys that depend on those results.
#[derive(Default)]
pub struct Prefetch {
    wanted: Vec<Read>,
    /// The storage that the keys were named to.
    storage: Option<Arc<Storage>>,
    /// Its number of flushes before the last reads.
    flushes: u64,
    found: HashMap<Read, Option<Pair>>,
}

impl Prefetch {
    /// Returns `true` if every key that was named since the last reads is in memory.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.wanted.is_empty()
    }

    /// Returns the number of reads that are wanted.
    #[must_use]
    pub fn len(&self) -> usize {
        self.wanted.len()
    }

    /// Performs the reads, and returns whether there were any.
    pub fn read(&mut self) -> bool {
        let Some(storage) = self.storage.as_ref().filter(|_| !self.is_empty()) else {
            return false;
        };
        let mut wanted = std::mem::take(&mut self.wanted);
        // Neighbouring keys share index and filter blocks.
        wanted.sort_unstable_by(|a, b| a.key.cmp(&b.key));
        wanted.dedup();
        self.flushes = storage.progress.flushes.load(Acquire);
        let results = storage.read(wanted.len(), |store| store.read_all(&wanted));
        self.found = wanted.into_iter().zip(results).collect();
        true
    }

    /// Returns an entry that has been read, or else notes that it is wanted.
    pub(crate) fn exchange(&mut self, storage: &Arc<Storage>, read: Read) -> Option<Option<Pair>> {
        if !self.storage.as_ref().is_some_and(|own| Arc::ptr_eq(own, storage)) {
            *self = Self { storage: Some(storage.clone()), ..Self::default() };
        }
        // An entry that changed after it was read is still cached, unless a flush has released it.
        let is_current = self.flushes == storage.progress.flushes.load(Acquire);
        let found = self.found.remove(&read).filter(|_| is_current);
        self.wanted.extend(found.is_none().then_some(read));
        found
    }
}
