//! In-memory cache of the log's tail: all entries that are not yet durable, plus as many earlier
//! ones as fit.

use crate::entry::Entry;
use std::collections::VecDeque;
use std::ops::Range;

/// Cache size in bytes above which durable entries are evicted.
const CACHE_BYTES_MAX: usize = 32 << 20;
/// Limit on the number of entries, since small entries have overhead too.
const CACHE_ENTRIES_MAX: usize = 16_384;

/// The unapplied backlog counts as large once it fills 1/N of the cache. The rest is headroom for
/// entries that arrive before any of the backlog is applied.
const BACKLOG_DIVISOR: usize = 4;

pub(super) struct Cache {
    entries: VecDeque<Entry>,
    /// Index of the first entry.
    first: u64,
    bytes: usize,
    /// Entries below this index are durable.
    synced: u64,
}

impl Cache {
    /// Creates an empty cache whose next entry is at `next`. All earlier entries are durable.
    pub(super) fn new(next: u64) -> Self {
        Self { entries: VecDeque::new(), first: next, bytes: 0, synced: next }
    }

    pub(super) fn get(&self, index: u64) -> Option<&Entry> {
        let at = usize::try_from(index.checked_sub(self.first)?).ok()?;
        self.entries.get(at)
    }

    /// Returns whether some of these entries have been evicted, or are at risk of eviction because
    /// of their total size or number.
    pub(super) fn is_large_backlog(&self, indexes: Range<u64>) -> bool {
        let mut bytes = 0;
        indexes.enumerate().any(|(count, index)| {
            let Some(entry) = self.get(index) else { return true };
            bytes += entry.stored().len();
            bytes > CACHE_BYTES_MAX / BACKLOG_DIVISOR
                || count >= CACHE_ENTRIES_MAX / BACKLOG_DIVISOR
        })
    }

    /// Appends the next entry.
    pub(super) fn push(&mut self, entry: Entry) {
        if self.entries.is_empty() {
            self.first = entry.index();
        }
        self.bytes += entry.stored().len();
        self.entries.push_back(entry);
    }

    /// Drops entries from `next` on.
    pub(super) fn truncate(&mut self, next: u64) {
        while self.entries.back().is_some_and(|entry| entry.index() >= next) {
            let dropped = self.entries.pop_back();
            self.bytes -= dropped.map_or(0, |entry| entry.stored().len());
        }
        self.synced = self.synced.min(next);
    }

    /// Marks the entries below `synced` as durable and evicts down to the limits.
    pub(super) fn synced(&mut self, synced: u64) {
        self.synced = synced;
        let over_limit =
            |cache: &Self| cache.bytes > CACHE_BYTES_MAX || cache.entries.len() > CACHE_ENTRIES_MAX;
        while over_limit(self) && self.entries.front().is_some_and(|e| e.index() < self.synced) {
            let dropped = self.entries.pop_front();
            self.bytes -= dropped.map_or(0, |entry| entry.stored().len());
            self.first += 1;
        }
    }
}
