//! A cached map in which each entry names the next key.
//!
//! The links make the cache self-sufficient: a cached entry with `key < x < next` shows that `x` is
//! absent, whatever else is cached. They also check the store, whose answer must be such an entry.
//!
//! Only the *anchors* among the cached keys are kept in order: those whose links were changed here,
//! and those that were read as the predecessor of another key. A row that is merely read and
//! updated, such as a balance, thus costs no more than an entry of a hash table.
//!
//! # Invariants
//! - A key whose link has changed since the last durable flush is an anchor.
//! - So if no anchor covers a key, the store has the entry that does, and no other key between the
//!   two. The cache may have a newer value of that entry.

use crate::cache::{Cache, Entry, Value};
use crate::space::Space;
use crate::storage::{Flush, Pool, Prefetch, Shard};
use crate::store::{Pair, Read, Search};
use borsh::{BorshDeserialize, BorshSerialize};
use std::borrow::Cow;

/// The size of one read of a scan, in bytes.
const SCAN_BYTES: usize = 64 << 10;

/// What must be known of an ordered map to open it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Head<const N: usize> {
    /// The lowest key.
    pub first: Option<[u8; N]>,
    /// The number of entries.
    pub len: u64,
}

#[derive(Clone, BorshSerialize, BorshDeserialize)]
struct Node<const N: usize, V> {
    next: Option<[u8; N]>,
    value: V,
}

impl<const N: usize, V: Value> Value for Node<N, V> {
    fn heap_bytes(&self) -> usize {
        // It may be an anchor, and the nodes of that tree are about two thirds full.
        self.value.heap_bytes() + N * 7 / 4
    }

    fn touch(&self) -> u8 {
        u8::from(self.next.is_some()) ^ self.value.touch()
    }
}

/// An entry of an ordered map.
#[derive(Debug)]
pub struct Link<'a, const N: usize, V> {
    /// The key.
    pub key: &'a [u8; N],
    /// The next higher key.
    pub next: Option<&'a [u8; N]>,
    /// The value.
    pub value: &'a V,
}

impl<'a, const N: usize, V> Link<'a, N, V> {
    #[inline]
    fn of(entry: &'a Entry<N, Box<Node<N, V>>>) -> Option<Self> {
        let Node { next, value } = entry.value.as_deref()?;
        Some(Self { key: &entry.key, next: next.as_ref(), value })
    }

    fn covers(&self, key: &[u8; N]) -> bool {
        self.key <= key && self.next.is_none_or(|next| key < next)
    }
}

/// A [`Cache`] that also finds the neighbours of a key.
pub struct OrderedMap<const N: usize, V: Value> {
    cache: Cache<N, Box<Node<N, V>>>,
    head: Head<N>,
}

impl<const N: usize, V: Value> OrderedMap<N, V> {
    /// Opens the map in `space`.
    #[must_use]
    pub fn new(pool: &Pool, space: Space, head: Head<N>) -> Self {
        Self { cache: Cache::new(pool, space), head }
    }

    /// See [`Cache::transient`].
    #[must_use]
    pub fn transient(self) -> Self {
        Self { cache: self.cache.transient(), ..self }
    }

    /// Returns the head, which must be written in the same flush as the entries.
    #[must_use]
    pub fn head(&self) -> &Head<N> {
        &self.head
    }

    /// Returns whether all entries are in memory.
    #[must_use]
    pub fn is_resident(&self) -> bool {
        self.cache.values == self.head.len
    }

    /// See [`Cache::warm`].
    pub fn warm<'a>(keys: impl Iterator<Item = (&'a Self, [u8; N])>) {
        Cache::warm(keys.map(|(map, key)| (&map.cache, key)));
    }

    /// Returns the entry that was read, or its newer version.
    fn newest<'a>(&'a self, read: &'a Entry<N, Box<Node<N, V>>>) -> Link<'a, N, V> {
        Link::of(self.cache.find(&read.key).unwrap_or(read)).unwrap_or_else(|| self.cache.lost())
    }

    /// Returns the result of [`Self::floor`] for a key without a value in memory, if that is known
    /// without the store.
    fn known_floor(&self, key: &[u8; N]) -> Option<Option<Link<'_, N, V>>> {
        if self.head.first.is_none_or(|first| *key < first) {
            return Some(None);
        }
        let anchor = || {
            let below = self.cache.anchors.range(..=*key).next_back()?;
            Link::of(self.cache.peek(below)?).filter(|link| link.covers(key))?;
            Link::of(self.cache.find(below)?)
        };
        self.cache.recall(key).map(|read| self.newest(read)).or_else(anchor).map(Some)
    }

    /// Returns the result of [`Self::get`] if that is known without the store.
    #[inline]
    fn known(&self, key: &[u8; N]) -> Option<Option<Link<'_, N, V>>> {
        match self.cache.find(key) {
            Some(entry) => Some(Link::of(entry)),
            None if self.is_resident() => Some(None),
            None => Some(self.known_floor(key)?.filter(|link| link.key == key)),
        }
    }

    fn request(&self, key: &[u8; N], search: Search) -> Read {
        Read { key: self.cache.space.key(key), search }
    }

    fn take_result(&self, key: &[u8; N], found: Option<Pair>) -> Link<'_, N, V> {
        let Cache { pool, space, .. } = &self.cache;
        let decode = |(stored, bytes): Pair| {
            Some(Entry::new(space.key_within(&stored)?, Some(pool.storage.decode(&bytes)), true))
        };
        let covers =
            |entry: &_| Link::of(entry).is_some_and(|link: Link<'_, N, V>| link.covers(key));
        let entry = found.and_then(decode).filter(|entry| covers(entry));
        self.newest(self.cache.remember(key, entry.unwrap_or_else(|| self.cache.lost())))
    }

    #[cold]
    fn load(&self, key: &[u8; N]) -> Link<'_, N, V> {
        let request = self.request(key, Search::OrBelow);
        self.take_result(key, self.cache.pool.storage.read(1, |it| it.read(&request)))
    }

    /// Returns the entry with `key`.
    #[inline]
    pub fn get(&self, key: &[u8; N]) -> Option<Link<'_, N, V>> {
        self.known(key).unwrap_or_else(|| Some(self.load(key)).filter(|link| link.key == key))
    }

    /// Returns the entry with the greatest key at or below `key`.
    pub fn floor(&self, key: &[u8; N]) -> Option<Link<'_, N, V>> {
        let own = self.cache.find(key).and_then(Link::of);
        own.or_else(|| self.known_floor(key).unwrap_or_else(|| Some(self.load(key))))
    }

    /// Returns the entry of a key that must have one, for example because a link names it.
    pub fn existing(&self, key: &[u8; N]) -> Link<'_, N, V> {
        self.get(key).unwrap_or_else(|| self.cache.lost())
    }

    /// Returns the lowest key at or above `key`.
    fn ceiling(&self, key: &[u8; N]) -> Option<&[u8; N]> {
        match self.floor(key) {
            Some(link) if link.key == key => Some(link.key),
            Some(link) => link.next,
            None => self.head.first.as_ref(),
        }
    }

    /// Returns the entries from `first` to `last` in key order. They stay in memory until the next
    /// trim, so use [`Self::scan`] unless their number is bounded.
    pub fn range(
        &self,
        first: &[u8; N],
        last: [u8; N],
    ) -> impl Iterator<Item = Link<'_, N, V>> + use<'_, N, V> {
        let mut next = self.ceiling(first);
        std::iter::from_fn(move || {
            let link = self.existing(next.filter(|key| **key <= last)?);
            next = link.next;
            Some(link)
        })
    }

    /// Returns the entries from `first` on in key order, and caches none but the one below them.
    pub fn scan(&self, first: &[u8; N]) -> impl Iterator<Item = Cow<'_, V>> + use<'_, N, V> {
        let Cache { pool, space, .. } = &self.cache;
        let (mut next, mut stored) = (self.ceiling(first).copied(), Vec::new().into_iter());
        std::iter::from_fn(move || {
            let key = next?;
            if let Some(link) = self.cache.peek(&key).and_then(Link::of) {
                next = link.next.copied();
                return Some(Cow::Borrowed(link.value));
            }
            let is_it = |(it, _): &Pair| space.key_within(it) == Some(key);
            let found = stored.find(is_it).or_else(|| {
                let from = space.key(&key);
                stored = pool.storage.read(1, |store| store.scan(&from, SCAN_BYTES)).into_iter();
                stored.find(is_it)
            });
            let (_, bytes) = found.unwrap_or_else(|| self.cache.lost());
            let node: Node<N, V> = pool.storage.decode(&bytes);
            next = node.next;
            Some(Cow::Owned(node.value))
        })
    }

    /// Names `key` to a [`Prefetch`] for a look-up, and returns its result once that is known.
    #[inline]
    pub fn prefetch(&self, key: &[u8; N], prefetch: &mut Prefetch) -> Option<Option<&V>> {
        let found = self.known(key).or_else(|| {
            let request = self.request(key, Search::OrBelow);
            let found = prefetch.exchange(&self.cache.pool.storage, request)?;
            Some(Some(self.take_result(key, found)).filter(|link| link.key == key))
        });
        found.map(|link| link.map(|link| link.value))
    }

    /// Names a key that is probably new to a [`Prefetch`], for its insertion.
    pub fn prefetch_new(&self, key: &[u8; N], prefetch: &mut Prefetch) {
        if (self.cache.anchors.len() as u64) < self.head.len
            && self.cache.find(key).and_then(Link::of).is_none()
            && self.known_floor(key).is_none()
            && let request = self.request(key, Search::Below)
            && let Some(found) = prefetch.exchange(&self.cache.pool.storage, request)
        {
            self.take_result(key, found);
        }
    }

    /// Changes the value of `key`. Returns the result and the next key, or `None` if it is absent.
    #[inline]
    pub fn update<T>(
        &mut self,
        key: &[u8; N],
        update: impl FnOnce(&mut V) -> T,
    ) -> Option<(T, Option<[u8; N]>)> {
        self.get(key)?;
        self.cache.settle();
        Some(self.cache.update_cached(key, |node| (update(&mut node.value), node.next)))
    }

    /// Sets the link of the entry `before`, or of the head, and returns the old one.
    fn relink(&mut self, before: Option<[u8; N]>, next: Option<[u8; N]>) -> Option<[u8; N]> {
        self.cache.settle();
        self.cache.anchors.extend(before);
        match before {
            Some(key) => self.cache.update_cached(&key, |it| std::mem::replace(&mut it.next, next)),
            None => std::mem::replace(&mut self.head.first, next),
        }
    }

    /// Adds an entry unless its key has one. Returns the next lower key, or `key` if it had one.
    pub fn insert(&mut self, key: [u8; N], value: V) -> Option<[u8; N]> {
        let before = self.floor(&key).map(|link| *link.key);
        if before != Some(key) {
            let next = self.relink(before, Some(key));
            self.restore(key, next, value);
        }
        before
    }

    /// Removes an entry. Returns its value and the next lower key.
    pub fn remove(&mut self, key: &[u8; N]) -> Option<(V, Option<[u8; N]>)> {
        let (next, value) = self.get(key).map(|link| (link.next.copied(), link.value.clone()))?;
        let before = previous(*key).and_then(|key| Some(*self.floor(&key)?.key));
        self.relink(before, next);
        self.cache.set(key, None);
        self.cache.anchors.remove(key);
        self.head.len -= 1;
        Some((value, before))
    }

    /// Adds an entry whose link is known, without reading the store. The map must not be searched
    /// for an absent key until all entries that the links name are added.
    pub fn restore(&mut self, key: [u8; N], next: Option<[u8; N]>, value: V) {
        self.cache.set(&key, Some(Box::new(Node { next, value })));
        self.cache.anchors.insert(key);
        self.head.first = Some(self.head.first.map_or(key, |first| first.min(key)));
        self.head.len += 1;
    }
}

/// Returns the next lower key.
fn previous<const N: usize>(mut key: [u8; N]) -> Option<[u8; N]> {
    let is_lowest = key.iter_mut().rev().all(|byte| {
        *byte = byte.wrapping_sub(1);
        *byte == u8::MAX
    });
    (!is_lowest).then_some(key)
}

impl<const N: usize, V: Value> Shard for OrderedMap<N, V> {
    fn freeze(&mut self, flush: &mut Flush) {
        self.cache.freeze(flush);
    }

    fn upkeep(&mut self, entries: &mut usize) -> bool {
        self.cache.upkeep(entries)
    }

    fn evict(&mut self, share: usize) -> bool {
        self.cache.evict(share)
    }
}
