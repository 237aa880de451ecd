//! Deduplication (replay protection): remembers transaction ids so that none is recorded twice.
//!
//! An id belongs to the partition of its author, where the author's keys and balances are too. It
//! is a digest of the author and of `valid_until`, so one id always maps to the same place.
//!
//! An id is kept until its `valid_until` has passed. Ids are bucketed by the minute of
//! `valid_until`, so eviction drops whole buckets. Only the first 16 bytes of an id are stored:
//! finding a collision takes 2⁶⁴ work and only gets the attacker's own second transaction refused.

use borsh::{BorshDeserialize, BorshSerialize};
use hashbrown::HashSet;
use kanjo_types::record::{PARTITIONS, RowKey};
use kanjo_types::{TransactionId, UserId};
use smallvec::SmallVec;
use std::collections::BTreeMap;

/// Width of a bucket, in milliseconds.
const BUCKET_MS: u64 = 60_000;

type ShortId = [u8; 16];

/// A transaction id with the place where it is remembered.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DedupKey {
    partition: u16,
    bucket: u64,
    id: ShortId,
}

impl DedupKey {
    /// Creates the key of transaction `id`, whose body has this author and this expiry.
    pub(crate) fn new(id: &TransactionId, author: UserId, valid_until_ms: u64) -> Self {
        let mut short = [0u8; 16];
        short.iter_mut().zip(id.0.0).for_each(|(to, from)| *to = from);
        let partition = RowKey::user(author).partition();
        Self { partition, bucket: valid_until_ms / BUCKET_MS, id: short }
    }

    pub(crate) fn partition(self) -> u16 {
        self.partition
    }
}

/// The checkpoint of one partition's remembered ids.
#[derive(Debug, Clone, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct DedupSnapshot {
    buckets: Vec<(u64, Vec<ShortId>)>,
}

/// A bucket of ids that was evicted, kept so that a rollback can restore it.
pub struct EvictedBucket {
    partition: usize,
    bucket: u64,
    ids: HashSet<ShortId>,
}

/// The set of recorded transaction ids that may still be valid.
pub struct DedupWindow {
    partitions: Vec<BTreeMap<u64, HashSet<ShortId>>>,
}

impl Default for DedupWindow {
    fn default() -> Self {
        Self { partitions: vec![BTreeMap::new(); PARTITIONS] }
    }
}

impl DedupWindow {
    /// Returns `true` if the id was recorded.
    #[must_use]
    pub fn contains(&self, key: DedupKey) -> bool {
        self.bucket(key).is_some_and(|bucket| bucket.contains(&key.id))
    }

    fn bucket(&self, key: DedupKey) -> Option<&HashSet<ShortId>> {
        self.partitions.get(usize::from(key.partition))?.get(&key.bucket)
    }

    /// Prefetches the memory that [`contains`](Self::contains) will read for these keys.
    pub fn prefetch(&self, keys: impl Iterator<Item = DedupKey>) {
        let probe = |key: DedupKey| Some((self.bucket(key)?, key.id));
        let probes: SmallVec<[_; 16]> = keys.filter_map(probe).collect();
        std::hint::black_box(probes.iter().filter(|(bucket, id)| bucket.contains(id)).count());
    }

    /// Remembers an id.
    pub(crate) fn insert(&mut self, key: DedupKey) {
        if let Some(buckets) = self.partitions.get_mut(usize::from(key.partition)) {
            buckets.entry(key.bucket).or_default().insert(key.id);
        }
    }

    /// Evicts and returns the buckets in which every id has expired by `time_ms`.
    pub fn evict_before(&mut self, time_ms: u64) -> Vec<EvictedBucket> {
        let first_kept = time_ms / BUCKET_MS;
        let mut evicted = Vec::new();
        for (partition, buckets) in self.partitions.iter_mut().enumerate() {
            while let Some(first) = buckets.first_entry().filter(|first| *first.key() < first_kept)
            {
                let (bucket, ids) = first.remove_entry();
                evicted.push(EvictedBucket { partition, bucket, ids });
            }
        }
        evicted
    }

    /// Restores an evicted bucket during a rollback.
    pub(crate) fn restore(&mut self, EvictedBucket { partition, bucket, ids }: EvictedBucket) {
        if let Some(buckets) = self.partitions.get_mut(partition) {
            buckets.entry(bucket).or_default().extend(ids);
        }
    }

    /// Removes the id of a transaction that is rolled back.
    pub(crate) fn remove(&mut self, DedupKey { partition, bucket, id }: DedupKey) {
        let Some(buckets) = self.partitions.get_mut(usize::from(partition)) else { return };
        let Some(ids) = buckets.get_mut(&bucket) else { return };
        ids.remove(&id);
        if ids.is_empty() {
            buckets.remove(&bucket);
        }
    }

    /// Returns the number of remembered ids.
    #[must_use]
    pub fn len(&self) -> usize {
        self.partitions.iter().flat_map(BTreeMap::values).map(HashSet::len).sum()
    }

    /// Returns `true` if no id is remembered.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the ids of one partition. They are sorted, so that equal windows encode to equal
    /// bytes.
    #[must_use]
    pub fn snapshot(&self, partition: u16) -> DedupSnapshot {
        let Some(buckets) = self.partitions.get(usize::from(partition)) else {
            return DedupSnapshot::default();
        };
        let sorted = |ids: &HashSet<ShortId>| {
            let mut ids: Vec<ShortId> = ids.iter().copied().collect();
            ids.sort_unstable();
            ids
        };
        DedupSnapshot { buckets: buckets.iter().map(|(at, ids)| (*at, sorted(ids))).collect() }
    }

    /// Restores the ids of one partition.
    pub fn load(&mut self, partition: u16, snapshot: DedupSnapshot) {
        if let Some(buckets) = self.partitions.get_mut(usize::from(partition)) {
            *buckets = snapshot
                .buckets
                .into_iter()
                .map(|(at, ids)| (at, ids.into_iter().collect()))
                .collect();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kanjo_types::Hash;

    fn key(n: u8, valid_until_ms: u64) -> DedupKey {
        DedupKey::new(&TransactionId(Hash([n; 32])), UserId([!n; 16]), valid_until_ms)
    }

    #[test]
    fn an_id_is_in_the_checkpoint_of_its_authors_partition() {
        let mut window = DedupWindow::default();
        window.insert(key(0, 1));
        assert_ne!(window.snapshot(63), DedupSnapshot::default());
        assert!((0..63).all(|partition| window.snapshot(partition) == DedupSnapshot::default()));
    }

    #[test]
    fn an_id_is_remembered_until_it_is_expired() {
        let mut window = DedupWindow::default();
        window.insert(key(200, 120_001));
        window.evict_before(120_001);
        assert!(window.contains(key(200, 120_001)));
        assert!(!window.contains(key(201, 120_001)));
        window.evict_before(179_999);
        assert!(window.contains(key(200, 120_001)), "the bucket still holds valid ids");
        window.evict_before(180_000);
        assert!(window.is_empty());
    }

    #[test]
    fn a_snapshot_restores_the_window() {
        let mut window = DedupWindow::default();
        (0..250).for_each(|n| window.insert(key(n, u64::from(n) * 1_000)));
        let mut other = DedupWindow::default();
        (0..64).for_each(|p| other.load(p, window.snapshot(p)));
        assert_eq!(other.len(), 250);
        (0..250).for_each(|n| assert!(other.contains(key(n, u64::from(n) * 1_000))));
    }
}
