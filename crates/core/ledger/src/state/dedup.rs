//! Deduplication (replay protection): remembers transaction ids so that none is recorded twice.
//!
//! An id is kept until its `valid_until` has passed. Ids are bucketed by the minute of
//! `valid_until`, so eviction drops whole buckets. Only the first 16 bytes of an id are stored:
//! finding a collision takes 2⁶⁴ work and only gets the attacker's own second transaction refused.

use crate::PreparedTransaction;
use borsh::{BorshDeserialize, BorshSerialize};
use hashbrown::HashSet;
use kanjo_types::TransactionId;
use kanjo_types::record::{PARTITIONS, RowKey};
use smallvec::SmallVec;
use std::collections::BTreeMap;

/// Width of a bucket, in milliseconds.
const BUCKET_MS: u64 = 60_000;

type ShortId = [u8; 16];

fn short(id: &TransactionId) -> ShortId {
    let mut short = [0u8; 16];
    short.iter_mut().zip(id.0.0).for_each(|(to, from)| *to = from);
    short
}

/// The checkpoint of one partition's remembered ids. The top six bits of an id determine its
/// partition.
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

fn partition_of(id: &TransactionId) -> usize {
    usize::from(RowKey(id.0).partition())
}

impl DedupWindow {
    /// Returns `true` if the id was recorded with this `valid_until_ms`.
    #[must_use]
    pub fn contains(&self, id: &TransactionId, valid_until_ms: u64) -> bool {
        self.bucket(id, valid_until_ms).is_some_and(|bucket| bucket.contains(&short(id)))
    }

    fn bucket(&self, id: &TransactionId, valid_until_ms: u64) -> Option<&HashSet<ShortId>> {
        self.partitions.get(partition_of(id))?.get(&(valid_until_ms / BUCKET_MS))
    }

    /// Prefetches the memory that [`contains`](Self::contains) will read for these transactions.
    pub fn prefetch<'a>(&self, transactions: impl Iterator<Item = &'a PreparedTransaction>) {
        let probe = |it: &PreparedTransaction| {
            Some((self.bucket(&it.id(), it.transaction().body.valid_until_ms)?, short(&it.id())))
        };
        let probes: SmallVec<[_; 16]> = transactions.filter_map(probe).collect();
        std::hint::black_box(probes.iter().filter(|(bucket, id)| bucket.contains(id)).count());
    }

    /// Remembers an id.
    pub fn insert(&mut self, id: &TransactionId, valid_until_ms: u64) {
        if let Some(buckets) = self.partitions.get_mut(partition_of(id)) {
            buckets.entry(valid_until_ms / BUCKET_MS).or_default().insert(short(id));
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
    pub(crate) fn remove(&mut self, id: &TransactionId, valid_until_ms: u64) {
        let bucket = valid_until_ms / BUCKET_MS;
        let Some(buckets) = self.partitions.get_mut(partition_of(id)) else { return };
        let Some(ids) = buckets.get_mut(&bucket) else { return };
        ids.remove(&short(id));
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

    fn id(n: u8) -> TransactionId {
        TransactionId(Hash([n; 32]))
    }

    #[test]
    fn an_id_is_remembered_until_it_is_expired() {
        let mut window = DedupWindow::default();
        window.insert(&id(200), 120_001);
        window.evict_before(120_001);
        assert!(window.contains(&id(200), 120_001));
        assert!(!window.contains(&id(201), 120_001));
        window.evict_before(179_999);
        assert!(window.contains(&id(200), 120_001), "the bucket still holds valid ids");
        window.evict_before(180_000);
        assert!(window.is_empty());
    }

    #[test]
    fn a_snapshot_restores_the_window() {
        let mut window = DedupWindow::default();
        (0..250).for_each(|n| window.insert(&id(n), u64::from(n) * 1_000));
        let mut other = DedupWindow::default();
        (0..64).for_each(|p| other.load(p, window.snapshot(p)));
        assert_eq!(other.len(), 250);
        (0..250).for_each(|n| assert!(other.contains(&id(n), u64::from(n) * 1_000)));
    }
}
