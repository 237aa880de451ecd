//! Buffer pool for the entry vectors of blocks.
//!
//! The entries of a full block take 7 MB. The allocator places each such vector at a new address,
//! and getting fresh memory from the kernel costs more than the execution that fills it.

use kanjo_types::stored::Entry;
use parking_lot::Mutex;
use std::ops::{Deref, DerefMut};
use std::sync::Arc;

/// Number of pooled vectors, 49 MB in total at most. When all are in use, a block allocates its
/// own.
const POOL_SIZE: usize = 6;
/// Capacity of a pooled vector: a full block at the default size, plus the jobs that overshoot it.
const POOLED_CAPACITY: usize = 10_240;
/// Minimum length for which the pool is used.
const POOLED_LEN_MIN: usize = 768;
/// Capacity for a block of single payments, which would otherwise be moved again and again.
const SMALL_CAPACITY: usize = 64;

/// A LIFO pool of empty vectors, each allocated on first use.
#[derive(Clone)]
pub(crate) struct EntryPool(Arc<Mutex<Vec<Vec<Entry>>>>);

impl Default for EntryPool {
    fn default() -> Self {
        Self(Arc::new(Mutex::new(vec![Vec::new(); POOL_SIZE])))
    }
}

/// A vector of entries. A pooled one returns to its pool when dropped.
#[derive(Default)]
pub struct Entries {
    list: Vec<Entry>,
    pool: Option<EntryPool>,
}

impl Entries {
    /// Reserves capacity for `more` entries, from the pool if worthwhile. Entries are large, so
    /// moving them on growth is expensive.
    pub(crate) fn reserve_pooled(&mut self, more: usize, entry_pool: &EntryPool) {
        let use_pool = self.pool.is_none()
            && (POOLED_LEN_MIN..=POOLED_CAPACITY).contains(&(self.len() + more));
        if let Some(mut list) = use_pool.then(|| entry_pool.0.lock().pop()).flatten() {
            list.reserve_exact(POOLED_CAPACITY);
            list.append(&mut self.list);
            (self.list, self.pool) = (list, Some(entry_pool.clone()));
        }
        // A second payment shows that the block is filled by many small jobs.
        self.list.reserve(if self.list.len() == 1 { more.max(SMALL_CAPACITY) } else { more });
    }
}

impl From<Vec<Entry>> for Entries {
    fn from(list: Vec<Entry>) -> Self {
        Self { list, pool: None }
    }
}

impl Drop for Entries {
    fn drop(&mut self) {
        let Some(pool) = &self.pool else { return };
        let mut list = std::mem::take(&mut self.list);
        list.clear();
        list.shrink_to(POOLED_CAPACITY);
        pool.0.lock().push(list);
    }
}

impl Deref for Entries {
    type Target = Vec<Entry>;

    fn deref(&self) -> &Vec<Entry> {
        &self.list
    }
}

impl DerefMut for Entries {
    fn deref_mut(&mut self) -> &mut Vec<Entry> {
        &mut self.list
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use bytes::Bytes;
    use kanjo_types::{Hash, ResultCode, codec};

    pub(crate) fn entry(raw: Bytes) -> Entry {
        Entry {
            raw,
            record: codec::from_bytes(&[0; 120]).expect("a record that spends nothing"),
            hash: Hash::ZERO,
            result: ResultCode::Ok,
            failed_operation: None,
            rows: Vec::new(),
            stored_postings: Vec::new(),
        }
    }

    #[test]
    fn vectors_return_empty_and_the_pool_does_not_grow() {
        let (entry_pool, raw) = (EntryPool::default(), Bytes::from(vec![1]));
        let block = |_| {
            let mut entries = Entries::default();
            entries.push(entry(raw.clone()));
            entries.reserve_pooled(POOLED_LEN_MIN, &entry_pool);
            entries.reserve_pooled(2 * POOLED_CAPACITY, &entry_pool);
            assert_eq!(*entries, [entry(raw.clone())]);
            entries
        };
        for _ in 0..2 {
            drop((0..POOL_SIZE + 2).map(block).collect::<Vec<_>>());
            assert!(raw.is_unique(), "no entry is retained");
            assert!(entry_pool.0.lock().iter().map(Vec::capacity).eq([POOLED_CAPACITY; POOL_SIZE]));
        }
    }
}
