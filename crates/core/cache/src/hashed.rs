//! A cached map for keys that are added and looked up one by one, and seldom read in order.
//!
//! Unlike in an [ordered map](crate::OrderedMap), a new key changes no other entry, and a look-up
//! is a point read, which a store answers from its filters if the key is absent. A scan merges the
//! store's entries with the changed ones, whose keys are sorted when a scan first needs them.
//!
//! # Invariants
//! - `changed`, if it is set, has every key whose change is not in a durable flush.

use crate::cache::{Cache, Value};
use crate::space::Space;
use crate::storage::{Flush, Pool, Prefetch, Shard};
use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::OnceLock;

/// The sizes of a scan's first read and of its largest, in bytes. Most scans want a single entry.
const SCAN_BYTES_MIN: usize = 1 << 9;
const SCAN_BYTES_MAX: usize = 64 << 10;

/// A [`Cache`] that can also be scanned.
pub struct HashedMap<const N: usize, V: Value> {
    cache: Cache<N, V>,
    changed: OnceLock<BTreeSet<[u8; N]>>,
}

impl<const N: usize, V: Value> HashedMap<N, V> {
    /// Opens the map in `space`.
    #[must_use]
    pub fn new(pool: &Pool, space: Space, is_empty: bool) -> Self {
        let cache = Cache::new(pool, space, (!is_empty).then_some(u64::MAX));
        Self { cache, changed: OnceLock::new() }
    }

    /// See [`Cache::warm`].
    pub fn warm<'a>(keys: impl Iterator<Item = (&'a Self, [u8; N])>) {
        Cache::warm(keys.map(|(map, key)| (&map.cache, key)));
    }

    /// Returns the value of `key`.
    #[inline]
    pub fn get(&self, key: &[u8; N]) -> Option<&V> {
        self.cache.get_at(key, 0)
    }

    /// Returns the value of a key that must have one. The store is damaged if it has none.
    pub fn existing(&self, key: &[u8; N]) -> &V {
        self.cache.existing(key)
    }

    /// Names `key` to a [`Prefetch`] for a look-up, and returns its result once that is known.
    #[inline]
    pub fn prefetch(&self, key: &[u8; N], prefetch: &mut Prefetch) -> Option<Option<&V>> {
        self.cache.prefetch(key, 0, prefetch)
    }

    /// Sets or removes the value of `key`. It does not read the store.
    #[inline]
    pub fn set(&mut self, key: &[u8; N], value: Option<V>) {
        self.cache.set(key, value);
        if let Some(changed) = self.changed.get_mut() {
            changed.insert(*key);
        }
    }

    /// Returns the store's entries from `first` on.
    fn stored(&self, first: &[u8; N]) -> impl Iterator<Item = ([u8; N], Vec<u8>)> + use<'_, N, V> {
        let Cache { pool, space, .. } = &self.cache;
        let (mut from, mut bytes) = (space.key(first), SCAN_BYTES_MIN);
        let pages = std::iter::from_fn(move || {
            let page = pool.storage.read(1, |store| store.scan(&from, bytes));
            (from, bytes) = ([&page.last()?.0[..], &[0]].concat(), SCAN_BYTES_MAX.min(4 * bytes));
            Some(page)
        });
        pages.flatten().map_while(|(key, value)| Some((space.key_within(&key)?, value)))
    }

    /// Returns the entries from `first` on in key order, and caches none of them.
    pub fn scan(
        &self,
        first: &[u8; N],
    ) -> impl Iterator<Item = ([u8; N], Cow<'_, V>)> + use<'_, N, V> {
        let changed = self.changed.get_or_init(|| self.cache.changed_keys().collect());
        let mut changed = changed.range(*first..).copied().peekable();
        let mut stored = self.stored(first).fuse().peekable();
        let candidates = std::iter::from_fn(move || {
            let key = *changed.peek().into_iter().chain(stored.peek().map(|it| &it.0)).min()?;
            changed.next_if_eq(&key);
            Some((key, stored.next_if(|it| it.0 == key)))
        });
        candidates.filter_map(|(key, stored)| match self.cache.peek(&key) {
            Some(entry) => Some((key, Cow::Borrowed(entry.value.as_ref()?))),
            None => Some((key, Cow::Owned(self.cache.pool.storage.decode(&stored?.1)))),
        })
    }
}

impl<const N: usize, V: Value> Shard for HashedMap<N, V> {
    fn freeze(&mut self, flush: &mut Flush) {
        self.changed.take();
        self.cache.freeze(flush);
    }

    fn upkeep(&mut self, entries: &mut usize) -> bool {
        self.cache.upkeep(entries)
    }

    fn evict(&mut self, share: usize) -> bool {
        self.cache.evict(share)
    }
}
