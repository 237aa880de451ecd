//! A map whose entries are in a store, and partly in memory.
//!
//! # Invariants
//! - A key is in at most one of `dirty` and `clean`, and in at most one of `frozen` and `clean`.
//!   If it is in `dirty` and `frozen`, the first is newer.
//! - An entry that is in none of the three equals the store's.
//! - Every change first empties `loaded`, so that holds nothing stale.
//! - Each key in `anchors` has a value in memory.

use crate::space::Space;
use crate::storage::{Flush, Pool, Prefetch, SHARE_UNIT, Shard, Source, encode, order_of};
use crate::store::{Pair, Read, Search, Sink, StoreError};
use borsh::{BorshDeserialize, BorshSerialize};
use elsa::sync::FrozenMap;
use hashbrown::HashTable;
use smallvec::SmallVec;
use std::collections::BTreeSet;
use std::hint::black_box;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};

/// The odd step by which eviction moves through the buckets of a table. Emptying neighbouring
/// buckets would leave the others crowded.
const HAND_STEP: usize = 0x9e37_79b1;

/// A value that can be cached.
pub trait Value: Clone + BorshSerialize + BorshDeserialize + Send + Sync + 'static {
    /// Returns the memory that the value owns outside itself, in bytes.
    fn heap_bytes(&self) -> usize {
        0
    }

    /// Returns the last ledger time at which a [hashed map](crate::HashedMap) counts the value, in
    /// milliseconds.
    fn expires_ms(&self) -> u64 {
        u64::MAX
    }

    /// Reads a byte from each CPU cache line that a look-up will need; see [`Cache::warm`].
    fn touch(&self) -> u8 {
        0
    }
}

impl Value for () {}
impl Value for u32 {}
impl Value for [u8; 32] {}

impl<V: Value> Value for Box<V> {
    fn heap_bytes(&self) -> usize {
        size_of::<V>().next_multiple_of(16) + V::heap_bytes(self)
    }

    fn touch(&self) -> u8 {
        V::touch(self)
    }
}

impl Value for Vec<u8> {
    fn heap_bytes(&self) -> usize {
        self.capacity()
    }
}

pub(crate) struct Entry<const N: usize, V> {
    pub key: [u8; N],
    /// `None` if the key is known to be absent.
    pub value: Option<V>,
    /// Whether the entry was read since eviction last inspected it.
    is_used: AtomicBool,
}

impl<const N: usize, V: Clone> Clone for Entry<N, V> {
    fn clone(&self) -> Self {
        Self::new(self.key, self.value.clone(), self.is_used.load(Relaxed))
    }
}

impl<const N: usize, V> Entry<N, V> {
    pub(crate) fn new(key: [u8; N], value: Option<V>, is_used: bool) -> Self {
        Self { key, value, is_used: AtomicBool::new(is_used) }
    }
}

impl<const N: usize, V: Value> Entry<N, V> {
    /// Returns the entry's memory, in bytes. Hash tables are about half full on average.
    fn bytes(&self) -> usize {
        2 * size_of::<Self>() + self.value.as_ref().map_or(0, V::heap_bytes)
    }
}

type Entries<const N: usize, V> = HashTable<Entry<N, V>>;

impl<const N: usize, V: Value> Source for Entries<N, V> {
    fn write(&self, space: Space, _: u64, sink: &mut Sink<'_>) -> Result<(), StoreError> {
        let mut sorted: Vec<_> = self.iter().map(|entry| (order_of(&entry.key), entry)).collect();
        sorted.sort_unstable_by(|a, b| a.0.cmp(&b.0).then_with(|| a.1.key.cmp(&b.1.key)));
        let (mut key, mut bytes) = (space.key(&[0; N]), Vec::new());
        for (_, entry) in sorted {
            key.truncate(key.len() - N);
            key.extend(entry.key);
            bytes.clear();
            entry.value.iter().for_each(|value| encode(value, &mut bytes));
            sink(&key, entry.value.as_ref().map(|_| &bytes[..]))?;
        }
        Ok(())
    }
}

/// The entries that a flush holds.
struct Frozen<const N: usize, V> {
    entries: Arc<Entries<N, V>>,
    is_durable: Arc<AtomicBool>,
}

/// A map from keys of `N` bytes to values. A look-up that must read the store
/// [unwinds](crate::Storage::guard) if that fails.
pub struct Cache<const N: usize, V: Value> {
    pub(crate) pool: Pool,
    pub(crate) space: Space,
    dirty: Entries<N, V>,
    frozen: Option<Frozen<N, V>>,
    clean: Entries<N, V>,
    /// What was read under shared access, by the key that was asked for.
    loaded: FrozenMap<[u8; N], Box<Entry<N, V>>>,
    has_loaded: AtomicBool,
    /// The keys that an [ordered map](crate::OrderedMap) finds as the predecessors of others.
    pub(crate) anchors: BTreeSet<[u8; N]>,
    /// The number of keys that have a value in memory.
    pub(crate) values: u64,
    /// Whether entries are written once and seldom read again; see [`Cache::transient`].
    is_transient: bool,
    /// Whether an entry has had to be evicted.
    has_evicted: bool,
    /// Whether the store may have a value that is not in memory.
    has_uncached: bool,
    /// The bytes of `dirty`, `frozen` and `clean`, and of `dirty` alone.
    bytes: usize,
    dirty_bytes: usize,
    /// Those two as the pool last heard of them.
    reported: (usize, usize),
    /// The bucket that eviction inspects next, and its unused share of a step.
    hand: usize,
    credit: usize,
}

impl<const N: usize, V: Value> Cache<N, V> {
    /// Opens the map in `space`.
    #[must_use]
    pub fn new(pool: &Pool, space: Space) -> Self {
        Self {
            pool: pool.clone(),
            space,
            dirty: HashTable::new(),
            frozen: None,
            clean: HashTable::new(),
            loaded: FrozenMap::new(),
            anchors: BTreeSet::new(),
            values: 0,
            is_transient: false,
            has_evicted: false,
            has_uncached: true,
            bytes: 0,
            dirty_bytes: 0,
            reported: (0, 0),
            has_loaded: AtomicBool::new(false),
            hand: 0,
            credit: 0,
        }
    }

    /// Opens the map in a `space` that the store has nothing in, and so reads nothing until it has
    /// evicted an entry.
    #[must_use]
    pub fn empty(pool: &Pool, space: Space) -> Self {
        let mut cache = Self::new(pool, space);
        cache.has_uncached = false;
        cache
    }

    /// Marks the entries as ones that are written once and seldom read again, such as ids. Having
    /// all of them in memory saves the read of each new key, but having some saves nothing. So from
    /// the first eviction on, they are dropped when they are flushed, and displace nothing else.
    #[must_use]
    pub fn transient(mut self) -> Self {
        self.is_transient = true;
        self
    }

    /// Returns the entry in memory, without counting that as a use.
    #[inline]
    pub(crate) fn peek(&self, key: &[u8; N]) -> Option<&Entry<N, V>> {
        let (hash, is_it) = (self.pool.hash(key), |it: &Entry<N, V>| it.key == *key);
        let frozen = || self.frozen.as_ref()?.entries.find(hash, is_it);
        self.dirty.find(hash, is_it).or_else(frozen).or_else(|| self.clean.find(hash, is_it))
    }

    /// Returns the entry in memory.
    #[inline]
    pub(crate) fn find(&self, key: &[u8; N]) -> Option<&Entry<N, V>> {
        let entry = self.peek(key)?;
        // Threads share the cache line as long as none of them writes to it.
        if !entry.is_used.load(Relaxed) {
            entry.is_used.store(true, Relaxed);
        }
        Some(entry)
    }

    /// Loads the entries of a few dozen keys, each in its own map, into the CPU cache.
    ///
    /// A look-up misses that cache three times in a row: in the hash table's tags, in its bucket
    /// and in the value. One miss takes about as long as hashing a record. The CPU overlaps
    /// independent misses as long as little work lies between them, so each step is a tight loop
    /// over all keys.
    pub fn warm<'a>(keys: impl Iterator<Item = (&'a Self, [u8; N])>) {
        // The keys of a batch of transfers need no allocation.
        let mut probes = SmallVec::<[_; 128]>::with_capacity(2 * keys.size_hint().1.unwrap_or(0));
        for (cache, key) in keys {
            let (hash, frozen) =
                (cache.pool.hash(&key), cache.frozen.as_ref().map(|it| &*it.entries));
            let tables = [&cache.dirty, &cache.clean].into_iter().chain(frozen);
            tables.filter(|table| !table.is_empty()).for_each(|table| probes.push((table, hash)));
        }
        let tag = |(table, hash): &(&Entries<N, V>, u64)| {
            usize::from(table.get_bucket(*hash as usize & (table.num_buckets() - 1)).is_some())
        };
        black_box(probes.iter().map(tag).fold(0, usize::wrapping_add));
        let mut entries = SmallVec::<[_; 128]>::with_capacity(probes.len());
        entries.extend(probes.iter().filter_map(|(table, hash)| table.find(*hash, |_| true)));
        let ends = |entry: &Entry<N, V>| {
            let (first, last) = (entry.key.first().unwrap_or(&0), entry.key.last().unwrap_or(&0));
            first ^ last ^ u8::from(entry.value.is_some()) ^ u8::from(entry.is_used.load(Relaxed))
        };
        black_box(entries.iter().fold(0, |all, entry| all ^ ends(entry)));
        black_box(
            entries.iter().filter_map(|it| it.value.as_ref()).fold(0, |all, it| all ^ it.touch()),
        );
    }

    /// Returns what an earlier look-up of `key` has read.
    pub(crate) fn recall(&self, key: &[u8; N]) -> Option<&Entry<N, V>> {
        // Taking the lock costs more than the rest of a look-up.
        self.has_loaded.load(Relaxed).then(|| self.loaded.get(key))?
    }

    /// Keeps what a look-up of `key` has read.
    pub(crate) fn remember(&self, key: &[u8; N], entry: Entry<N, V>) -> &Entry<N, V> {
        self.loaded.insert_with(*key, || {
            self.has_loaded.store(true, Relaxed);
            self.pool.account.bytes.fetch_add(entry.bytes(), Relaxed);
            self.pool.account.needs_upkeep.store(true, Release);
            Box::new(entry)
        })
    }

    /// Returns the value of `key` if that is known without the store.
    #[inline]
    fn known(&self, key: &[u8; N]) -> Option<Option<&V>> {
        match self.find(key) {
            Some(entry) => Some(entry.value.as_ref()),
            None if !self.has_uncached => Some(None),
            None => Some(self.recall(key)?.value.as_ref()),
        }
    }

    fn request(&self, key: &[u8; N]) -> Read {
        Read { key: self.space.key(key), search: Search::Exact }
    }

    fn take_result(&self, key: &[u8; N], found: Option<Pair>) -> Option<&V> {
        let value = found.map(|(_, bytes)| self.pool.storage.decode(&bytes));
        self.remember(key, Entry::new(*key, value, true)).value.as_ref()
    }

    #[cold]
    fn load(&self, key: &[u8; N]) -> Option<&V> {
        self.take_result(key, self.pool.storage.read(1, |store| store.read(&self.request(key))))
    }

    /// Returns the value of `key`.
    #[inline]
    pub fn get(&self, key: &[u8; N]) -> Option<&V> {
        self.known(key).unwrap_or_else(|| self.load(key))
    }

    /// Returns the value of a key that must have one. The store is damaged if it has none.
    #[inline]
    pub fn existing(&self, key: &[u8; N]) -> &V {
        self.get(key).unwrap_or_else(|| self.lost())
    }

    /// Works like [`Cache::existing`], but does not cache what it reads.
    pub fn read(&self, key: &[u8; N]) -> V {
        let stored = || {
            let bytes = self.pool.storage.read(1, |store| store.get(&self.space.key(key)))?;
            Some(self.pool.storage.decode(&bytes))
        };
        let cached = self.peek(key).map(|entry| entry.value.clone());
        cached.unwrap_or_else(stored).unwrap_or_else(|| self.lost())
    }

    pub(crate) fn lost(&self) -> ! {
        self.pool.storage.fail(StoreError::damaged(format!("an entry of {:?} is lost", self.space)))
    }

    /// Names `key` to a [`Prefetch`] for a look-up, and returns its result once that is known.
    #[inline]
    pub fn prefetch(&self, key: &[u8; N], prefetch: &mut Prefetch) -> Option<Option<&V>> {
        self.known(key).or_else(|| {
            let found = prefetch.exchange(&self.pool.storage, self.request(key))?;
            Some(self.take_result(key, found))
        })
    }

    /// Forgets what was read of `key`, which is changed elsewhere.
    #[inline]
    pub(crate) fn discard(&mut self, key: &[u8; N]) {
        self.settle();
        if !self.clean.is_empty()
            && let Ok(found) = self.clean.find_entry(self.pool.hash(key), |it| it.key == *key)
        {
            let (entry, _) = found.remove();
            self.forget(&entry);
        }
    }

    /// Accounts for a change of all entries' bytes, and of the dirty ones'.
    #[inline]
    pub(crate) fn account(
        &mut self,
        (old, new): (usize, usize),
        (old_dirty, new_dirty): (usize, usize),
    ) {
        self.bytes = self.bytes + new - old;
        self.dirty_bytes = self.dirty_bytes + new_dirty - old_dirty;
        // An atomic addition waits for all earlier writes, so small changes are collected.
        let (bytes, dirty_bytes) = self.reported;
        if self.bytes.abs_diff(bytes).max(self.dirty_bytes.abs_diff(dirty_bytes)) > self.pool.slack
        {
            self.report();
        }
    }

    pub(crate) fn report(&mut self) {
        let (bytes, dirty) = std::mem::replace(&mut self.reported, (self.bytes, self.dirty_bytes));
        // The sums wrap, so that one addition serves for both directions.
        self.pool.account.bytes.fetch_add(self.bytes.wrapping_sub(bytes), Relaxed);
        self.pool.account.dirty_bytes.fetch_add(self.dirty_bytes.wrapping_sub(dirty), Relaxed);
    }

    /// Files what was read under shared access.
    #[inline]
    pub(crate) fn settle(&mut self) {
        if !std::mem::take(self.has_loaded.get_mut()) {
            return;
        }
        for (asked, entry) in std::mem::take(self.loaded.as_mut()) {
            self.bytes += entry.bytes();
            self.reported.0 += entry.bytes();
            if asked != entry.key {
                self.anchors.insert(entry.key);
            }
            if self.peek(&entry.key).is_some() {
                self.account((entry.bytes(), 0), (0, 0));
            } else {
                self.values += u64::from(entry.value.is_some());
                insert(&self.pool, &mut self.clean, *entry);
            }
        }
    }

    /// Changes the entry of `key`, which is `None` unless it is in memory.
    #[inline]
    fn change<T>(&mut self, key: &[u8; N], change: impl FnOnce(&mut Option<V>) -> T) -> T {
        let (hash, is_it) = (self.pool.hash(key), |it: &Entry<N, V>| it.key == *key);
        if let Some(entry) = self.dirty.find_mut(hash, is_it) {
            let (old, result) = (entry.bytes(), change(&mut entry.value));
            let sizes = (old, entry.bytes());
            self.account(sizes, sizes);
            return result;
        }
        let (old, mut entry) = match self.clean.find_entry(hash, is_it) {
            Ok(found) => (found.get().bytes(), found.remove().0),
            Err(_) => {
                let frozen = self.frozen.as_ref().and_then(|it| it.entries.find(hash, is_it));
                (0, frozen.cloned().unwrap_or_else(|| Entry::new(*key, None, false)))
            }
        };
        let result = change(&mut entry.value);
        self.account((old, entry.bytes()), (0, entry.bytes()));
        insert(&self.pool, &mut self.dirty, entry);
        result
    }

    /// Sets or removes the value of `key`. It does not read the store.
    #[inline]
    pub fn set(&mut self, key: &[u8; N], value: Option<V>) {
        self.settle();
        self.values += u64::from(value.is_some());
        let old = self.change(key, |old| std::mem::replace(old, value));
        self.values -= u64::from(old.is_some());
    }

    /// Changes the value of a key that must have one; see [`Cache::existing`].
    #[inline]
    pub fn update<T>(&mut self, key: &[u8; N], update: impl FnOnce(&mut V) -> T) -> T {
        self.existing(key);
        self.settle();
        self.update_cached(key, update)
    }

    /// Changes a value that is in memory.
    #[inline]
    pub(crate) fn update_cached<T>(
        &mut self,
        key: &[u8; N],
        update: impl FnOnce(&mut V) -> T,
    ) -> T {
        let result = self.change(key, |value| value.as_mut().map(update));
        result.unwrap_or_else(|| unreachable!("the value is in memory"))
    }

    /// Takes back up to `count` frozen entries: as clean if their flush is durable, else as dirty.
    fn thaw(&mut self, count: &mut usize) {
        let Some(Frozen { entries, is_durable }) = self.frozen.take() else { return };
        let (mut entries, is_written) = (Arc::unwrap_or_clone(entries), is_durable.load(Acquire));
        let is_dropped = self.is_transient && self.has_evicted;
        for entry in entries.extract_if(|_| true).take(*count) {
            *count -= 1;
            let hash = self.pool.hash(&entry.key);
            let is_replaced = self.dirty.find(hash, |it| it.key == entry.key).is_some();
            if is_replaced || (is_written && entry.value.is_none()) {
                self.account((entry.bytes(), 0), (0, 0));
            } else if is_written && is_dropped {
                self.forget(&entry);
            } else if is_written {
                insert(&self.pool, &mut self.clean, entry);
            } else {
                self.account((0, 0), (0, entry.bytes()));
                insert(&self.pool, &mut self.dirty, entry);
            }
        }
        self.frozen =
            (!entries.is_empty()).then(|| Frozen { entries: Arc::new(entries), is_durable });
    }

    /// Accounts for the newest entry of a key, which has left the memory.
    fn forget(&mut self, entry: &Entry<N, V>) {
        self.account((entry.bytes(), 0), (0, 0));
        if entry.value.is_some() {
            self.has_uncached = true;
            self.values -= 1;
            self.anchors.remove(&entry.key);
        }
    }

    /// Releases the memory of entries that have left `clean`.
    fn shrink(&mut self) {
        if self.clean.len() < self.clean.num_buckets() / 4 {
            self.clean.shrink_to_fit(|entry| self.pool.hash(&entry.key));
        }
        self.report();
    }
}

fn insert<const N: usize, V>(pool: &Pool, entries: &mut Entries<N, V>, entry: Entry<N, V>) {
    let hash = |entry: &Entry<N, V>| pool.hash(&entry.key);
    entries.insert_unique(hash(&entry), entry, hash);
}

impl<const N: usize, V: Value> Shard for Cache<N, V> {
    fn freeze(&mut self, flush: &mut Flush) {
        self.settle();
        self.thaw(&mut { usize::MAX });
        if !self.dirty.is_empty() {
            self.account((0, 0), (self.dirty_bytes, 0));
            self.report();
            let entries = Arc::new(std::mem::take(&mut self.dirty));
            flush.add(self.space, entries.clone());
            self.frozen = Some(Frozen { entries, is_durable: flush.is_durable.clone() });
        }
    }

    fn upkeep(&mut self, entries: &mut usize) -> bool {
        self.settle();
        if let Some(frozen) = &self.frozen {
            if !frozen.is_durable.load(Acquire) {
                return false;
            }
            self.thaw(entries);
        }
        self.frozen.is_some()
    }

    fn evict(&mut self, share: usize) -> bool {
        self.settle();
        if self.clean.is_empty() {
            return false;
        }
        let buckets = self.clean.num_buckets();
        self.credit += buckets * share;
        for _ in 0..self.credit / SHARE_UNIT {
            self.hand = self.hand.wrapping_add(HAND_STEP) % buckets;
            if let Ok(mut found) = self.clean.get_bucket_entry(self.hand)
                && !std::mem::take(found.get_mut().is_used.get_mut())
            {
                let (entry, _) = found.remove();
                self.has_evicted = true;
                self.forget(&entry);
            }
        }
        self.credit %= SHARE_UNIT;
        self.shrink();
        !self.clean.is_empty()
    }
}

impl<const N: usize, V: Value> Drop for Cache<N, V> {
    fn drop(&mut self) {
        self.reported.0 += self.loaded.as_mut().values().map(|entry| entry.bytes()).sum::<usize>();
        (self.bytes, self.dirty_bytes) = (0, 0);
        self.report();
    }
}
