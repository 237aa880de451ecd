//! A cached map for keys that are added and looked up one by one, and seldom found.
//!
//! Unlike in an [ordered map](crate::OrderedMap), a new key changes no other entry, and a look-up
//! is a point read, which a store answers from its filters if the key is absent. Changes wait in a
//! [write buffer](crate::buffer), and leave the memory with their flush. A scan merges the store's
//! entries with the changed ones, whose keys are sorted when a scan first needs them.
//!
//! # Invariants
//! - `found` has no changes of its own, and nothing that has changed since it was read.
//! - `changed`, if it is set, has every key whose change is not in a durable flush.

use crate::buffer::Buffer;
use crate::cache::{Cache, Entry, Value};
use crate::space::Space;
use crate::storage::{Flush, Pool, Prefetch, SHARE_UNIT, Shard, encode};
use borsh::{BorshDeserialize, BorshSerialize};
use smallvec::SmallVec;
use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Acquire;
use std::sync::{Arc, OnceLock};

/// The sizes of a scan's first read and of its largest, in bytes. Most scans want a single entry.
const SCAN_BYTES_MIN: usize = 1 << 9;
const SCAN_BYTES_MAX: usize = 64 << 10;

/// A value that is absent after a time. Its space must be of [`Kind::Expiring`](crate::Kind), and
/// no later value of its key may expire earlier.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Expiring<V> {
    /// The last ledger time at which the value counts, in milliseconds.
    pub expires_ms: u64,
    /// The value.
    pub value: V,
}

impl<V: Value> Value for Expiring<V> {
    fn heap_bytes(&self) -> usize {
        self.value.heap_bytes()
    }

    fn expires_ms(&self) -> u64 {
        self.expires_ms
    }
}

/// The changes that a flush holds.
struct Frozen<const N: usize> {
    changes: Arc<Buffer<N>>,
    /// The latest expiry of a value that is in the store once they are.
    until_ms: Option<u64>,
    is_durable: Arc<AtomicBool>,
}

/// A map from keys of `N` bytes to values. A look-up that must read the store
/// [unwinds](crate::Storage::guard) if that fails.
pub struct HashedMap<const N: usize, V: Value> {
    dirty: Buffer<N>,
    frozen: Option<Frozen<N>>,
    /// What look-ups have decoded, from the buffers or from the store.
    found: Cache<N, Box<V>>,
    /// The latest expiry of any value, and of one that is in the store alone.
    until_ms: Option<u64>,
    stored_until_ms: Option<u64>,
    changed: OnceLock<BTreeSet<[u8; N]>>,
    /// The last value that was set, kept for its allocation.
    encoded: Vec<u8>,
}

impl<const N: usize, V: Value> HashedMap<N, V> {
    /// Opens the map in `space`. No value in the store expires after `stored_until_ms`, which is
    /// `None` if there is none, and `u64::MAX` if they do not expire.
    #[must_use]
    pub fn new(pool: &Pool, space: Space, stored_until_ms: Option<u64>) -> Self {
        let (dirty, frozen, changed, encoded) = Default::default();
        let (found, until_ms) = (Cache::new(pool, space), stored_until_ms);
        Self { dirty, frozen, found, until_ms, stored_until_ms, changed, encoded }
    }

    #[inline]
    fn hash(&self, key: &[u8; N]) -> u32 {
        self.found.pool.hash(key) as u32
    }

    /// Returns the buffers, the newer one first.
    #[inline]
    fn buffers(&self) -> impl Iterator<Item = &Buffer<N>> {
        std::iter::once(&self.dirty).chain(self.frozen.as_ref().map(|it| &*it.changes))
    }

    /// Loads the places of a few dozen new keys into the CPU cache; see [`Cache::warm`].
    pub fn warm<'a>(keys: impl Iterator<Item = (&'a Self, [u8; N])>) {
        let mut probes = SmallVec::<[_; 128]>::new();
        for (map, key) in keys {
            let hash = map.hash(&key);
            probes.extend(map.buffers().map(|buffer| (buffer, hash)));
        }
        std::hint::black_box(probes.iter().fold(false, |all, (it, hash)| all ^ it.touch(*hash)));
    }

    #[inline]
    fn last_change(&self, key: &[u8; N]) -> Option<Option<&[u8]>> {
        let hash = self.hash(key);
        self.buffers().find_map(|buffer| buffer.find(hash, key))
    }

    /// Returns the value of `key` unless the store may have one that counts at `time_ms`.
    #[inline]
    fn known(&self, key: &[u8; N], time_ms: u64) -> Option<Option<&V>> {
        let Cache { pool, space, .. } = &self.found;
        match self.last_change(key) {
            Some(value) => Some(value.map(|bytes| self.decoded(key, bytes))),
            None if self.stored_until_ms < Some(time_ms) => Some(None),
            None if space.with_key(key, |key| pool.storage.store().may_have(key)) => None,
            None => Some(None),
        }
    }

    #[cold]
    fn decoded(&self, key: &[u8; N], bytes: &[u8]) -> &V {
        let entry = self.found.find(key).or_else(|| self.found.recall(key)).unwrap_or_else(|| {
            let value = self.found.pool.storage.decode(bytes);
            self.found.remember(key, Entry::new(*key, Some(value), true))
        });
        entry.value.as_deref().unwrap_or_else(|| unreachable!("a change discards what was found"))
    }

    /// Returns the value of `key`, unless it has expired before ledger time `time_ms`.
    #[inline]
    pub fn get_at(&self, key: &[u8; N], time_ms: u64) -> Option<&V> {
        let value = self.known(key, time_ms).unwrap_or_else(|| self.found.get(key).map(|it| &**it));
        value.filter(|value| value.expires_ms() >= time_ms)
    }

    /// Returns the value of a key that must have one. The store is damaged if it has none.
    pub fn existing(&self, key: &[u8; N]) -> &V {
        self.get_at(key, 0).unwrap_or_else(|| self.found.lost())
    }

    /// Names `key` to a [`Prefetch`] for a look-up at ledger time `time_ms`, and returns its value,
    /// which may have expired, once that is known.
    #[inline]
    pub fn prefetch(
        &self,
        key: &[u8; N],
        time_ms: u64,
        prefetch: &mut Prefetch,
    ) -> Option<Option<&V>> {
        self.known(key, time_ms)
            .or_else(|| Some(self.found.prefetch(key, prefetch)?.map(|it| &**it)))
    }

    /// Sets or removes the value of `key`. It does not read the store.
    #[inline]
    pub fn set(&mut self, key: &[u8; N], value: Option<&V>) {
        self.found.discard(key);
        self.until_ms = self.until_ms.max(value.map(V::expires_ms));
        self.encoded.clear();
        value.inspect(|value| encode(value, &mut self.encoded));
        let (hash, before) = (self.hash(key), self.dirty.bytes());
        self.dirty.push(hash, (key, value.map(|_| &self.encoded[..])));
        let sizes = (before, self.dirty.bytes());
        self.found.account(sizes, sizes);
        if let Some(changed) = self.changed.get_mut() {
            changed.insert(*key);
        }
    }

    /// Returns the store's entries from `first` on.
    fn stored(&self, first: &[u8; N]) -> impl Iterator<Item = ([u8; N], Vec<u8>)> + use<'_, N, V> {
        let Cache { pool, space, .. } = &self.found;
        let (mut from, mut bytes) = (space.key(first), SCAN_BYTES_MIN);
        let pages = std::iter::from_fn(move || {
            let page = pool.storage.read(1, |store| store.scan(&from, bytes));
            (from, bytes) = ([&page.last()?.0[..], &[0]].concat(), SCAN_BYTES_MAX.min(4 * bytes));
            Some(page)
        });
        pages.flatten().map_while(|(key, value)| Some((space.key_within(&key)?, value)))
    }

    /// Returns the entries from `first` on in key order, and caches none of them.
    pub fn scan(&self, first: &[u8; N]) -> impl Iterator<Item = ([u8; N], V)> + use<'_, N, V> {
        let keys = || self.buffers().flat_map(Buffer::changes).map(|(key, _)| *key).collect();
        let mut changed = self.changed.get_or_init(keys).range(*first..).copied().peekable();
        let mut stored = self.stored(first).fuse().peekable();
        let candidates = std::iter::from_fn(move || {
            let key = *changed.peek().into_iter().chain(stored.peek().map(|it| &it.0)).min()?;
            changed.next_if_eq(&key);
            Some((key, stored.next_if(|it| it.0 == key).map(|it| Cow::Owned(it.1))))
        });
        candidates.filter_map(|(key, stored)| {
            let bytes = self.last_change(&key).map_or(stored, |it| it.map(Cow::Borrowed))?;
            Some((key, self.found.pool.storage.decode(&bytes)))
        })
    }

    /// Drops the frozen changes if their flush is durable.
    fn release(&mut self) {
        if let Some(written) = self.frozen.take_if(|it| it.is_durable.load(Acquire)) {
            self.stored_until_ms = written.until_ms;
            self.found.account((written.changes.bytes(), 0), (0, 0));
            self.found.report();
        }
    }
}

impl<const N: usize, V: Value> Shard for HashedMap<N, V> {
    fn freeze(&mut self, flush: &mut Flush) {
        self.changed.take();
        self.release();
        // Values that expire would otherwise stay long after that, until the cache is full.
        while self.until_ms < Some(u64::MAX) && self.found.evict(SHARE_UNIT) {}
        let (before, dirty) = (self.buffers().map(Buffer::bytes).sum(), self.dirty.bytes());
        let mut changes = std::mem::take(&mut self.dirty);
        if let Some(unwritten) = self.frozen.take() {
            let newer = std::mem::replace(&mut changes, Arc::unwrap_or_clone(unwritten.changes));
            newer.changes().for_each(|change| changes.push(self.hash(change.0), change));
        }
        self.found.account((before, changes.bytes()), (dirty, 0));
        self.found.report();
        if !changes.is_empty() {
            let (changes, is_durable) = (Arc::new(changes), flush.is_durable.clone());
            flush.add(self.found.space, changes.clone());
            self.frozen = Some(Frozen { changes, until_ms: self.until_ms, is_durable });
        }
    }

    fn upkeep(&mut self, entries: &mut usize) -> bool {
        self.release();
        self.found.upkeep(entries)
    }

    fn evict(&mut self, share: usize) -> bool {
        self.found.evict(share)
    }
}
