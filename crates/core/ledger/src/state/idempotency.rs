//! The idempotency window: remembers the outcome of the first transaction with each key.
//!
//! Keys are not rows, because they expire. Like the deduplication window, this is derived from the
//! blocks, and is part of checkpoints and of the undo log. A key belongs to the partition of its
//! digest, so that the keys of one busy author do not all end up in one checkpoint.
//!
//! # Invariants
//! - A partition's records are in the order of recording, and therefore of expiry.
//! - No answer depends on whether expired records have been evicted yet. A leader evicts after
//!   executing a block and its followers before, and they must agree.

use crate::state::partitions;
use crate::state::rows::PackedLocation;
use borsh::{BorshDeserialize, BorshSerialize};
use hashbrown::{DefaultHashBuilder, HashMap, HashTable};
use kanjo_types::idempotency::{ShortDigest, key_digest};
use kanjo_types::invariant::guaranteed;
use kanjo_types::record::{PARTITIONS, RowKey};
use kanjo_types::stored::{Entry, Location};
use kanjo_types::{ResultCode, TransactionBody, TransactionId, UserId};
use std::collections::VecDeque;
use std::hash::BuildHasher as _;

/// The memory that a key counts for, with its index entries, in bytes.
pub const KEY_BYTES: u64 = 128;

const _: () = assert!(size_of::<KeyRecord>() == 104);

/// The digests by which a transaction with an idempotency key is recognised.
#[derive(Debug, Clone, Copy, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(crate) struct Fingerprint {
    pub author: UserId,
    pub key: ShortDigest,
    pub content: ShortDigest,
}

impl Fingerprint {
    /// Returns the fingerprint of a transaction, or `None` if it has no key.
    pub(crate) fn of(body: &TransactionBody) -> Option<Self> {
        let key = key_digest(body.author, body.idempotency_key.as_deref()?);
        Some(Self { author: body.author, key, content: body.content_digest() })
    }

    pub(crate) fn partition(&self) -> u16 {
        partition_of(&self.key)
    }
}

fn partition_of(key: &ShortDigest) -> u16 {
    RowKey::item(*key).partition()
}

/// The outcome of the first transaction with an idempotency key. Its block may not be final yet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FirstOutcome {
    /// The transaction id.
    pub id: TransactionId,
    /// Where it is recorded.
    pub at: Location,
    /// The result code.
    pub result: ResultCode,
    /// Zero-based index of the operation that failed.
    pub failed_operation: Option<u32>,
}

/// A remembered key. It holds the whole outcome, so that answering a repeat reads no block.
#[derive(Debug, Clone, Copy, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(crate) struct KeyRecord {
    pub fingerprint: Fingerprint,
    /// The last ledger time at which the key is remembered.
    pub expires_ms: u64,
    pub id: TransactionId,
    pub at: PackedLocation,
    pub result: ResultCode,
    pub failed_operation: Option<u16>,
}

impl KeyRecord {
    pub(crate) fn outcome(&self) -> FirstOutcome {
        let failed_operation = self.failed_operation.map(u32::from);
        FirstOutcome { id: self.id, at: self.at.into(), result: self.result, failed_operation }
    }
}

/// The keys of one partition: a queue with a hash index.
#[derive(Default)]
struct KeyQueue {
    records: VecDeque<KeyRecord>,
    /// The sequence number of the first record. Numbers wrap around.
    first: u32,
    /// The sequence numbers of all records. An expired key may be there besides its next use.
    index: HashTable<u32>,
    hasher: DefaultHashBuilder,
}

/// An end of a [`KeyQueue`].
#[derive(Clone, Copy)]
enum End {
    Oldest,
    Newest,
}

fn record_at(records: &VecDeque<KeyRecord>, first: u32, number: u32) -> &KeyRecord {
    guaranteed(records.get(number.wrapping_sub(first) as usize), "the index names its records")
}

impl KeyQueue {
    fn find(&self, key: &ShortDigest, time_ms: u64) -> Option<&KeyRecord> {
        let numbers = self.index.iter_hash(self.hasher.hash_one(key));
        let mut records = numbers.map(|number| record_at(&self.records, self.first, *number));
        records.find(|record| record.fingerprint.key == *key && record.expires_ms >= time_ms)
    }

    fn next_number(&self) -> u32 {
        self.first.wrapping_add(self.records.len() as u32)
    }

    fn push(&mut self, end: End, record: KeyRecord) {
        let number = match end {
            End::Oldest => {
                self.records.push_front(record);
                self.first = self.first.wrapping_sub(1);
                self.first
            }
            End::Newest => {
                self.records.push_back(record);
                self.next_number().wrapping_sub(1)
            }
        };
        let Self { records, first, index, hasher } = self;
        let hash = |at: &u32| hasher.hash_one(record_at(records, *first, *at).fingerprint.key);
        index.insert_unique(hash(&number), number, hash);
    }

    fn pop(&mut self, end: End) -> Option<KeyRecord> {
        let (record, number) = match end {
            End::Oldest => {
                let oldest = (self.records.pop_front()?, self.first);
                self.first = self.first.wrapping_add(1);
                oldest
            }
            End::Newest => (self.records.pop_back()?, self.next_number()),
        };
        let hash = self.hasher.hash_one(record.fingerprint.key);
        let entry = self.index.find_entry(hash, |other| *other == number);
        guaranteed(entry.ok(), "every record is indexed").remove();
        Some(record)
    }

    fn expired(&self, time_ms: u64) -> impl Iterator<Item = &KeyRecord> {
        self.records.iter().take_while(move |record| record.expires_ms < time_ms)
    }
}

/// The idempotency keys that are remembered.
pub(crate) struct IdempotencyWindow {
    partitions: Vec<KeyQueue>,
    /// The number of records of each author that has any.
    counts: HashMap<UserId, u64>,
}

impl Default for IdempotencyWindow {
    fn default() -> Self {
        let partitions = std::iter::repeat_with(KeyQueue::default).take(PARTITIONS).collect();
        Self { partitions, counts: HashMap::new() }
    }
}

impl IdempotencyWindow {
    fn queue(&self, partition: u16) -> &KeyQueue {
        guaranteed(self.partitions.get(usize::from(partition)), "a partition has six bits")
    }

    fn queue_mut(&mut self, partition: u16) -> &mut KeyQueue {
        guaranteed(self.partitions.get_mut(usize::from(partition)), "a partition has six bits")
    }

    fn push(&mut self, end: End, record: KeyRecord) {
        *self.counts.entry(record.fingerprint.author).or_default() += 1;
        self.queue_mut(record.fingerprint.partition()).push(end, record);
    }

    fn pop(&mut self, end: End, partition: u16) -> Option<KeyRecord> {
        let record = self.queue_mut(partition).pop(end)?;
        let author = &record.fingerprint.author;
        let count = guaranteed(self.counts.get_mut(author), "every record is counted");
        *count -= 1;
        if *count == 0 {
            self.counts.remove(author);
        }
        Some(record)
    }

    /// Returns the record of a key that is remembered at `time_ms`.
    pub(crate) fn find(&self, key: &ShortDigest, time_ms: u64) -> Option<&KeyRecord> {
        self.queue(partition_of(key)).find(key, time_ms)
    }

    /// Sets the result of a single operation whose key was remembered before it failed.
    pub(crate) fn set_failure(&mut self, fingerprint: &Fingerprint, entry: &Entry) {
        let records = self.queue_mut(fingerprint.partition()).records.iter_mut();
        let record = records.rev().find(|record| record.id == entry.record.id);
        let record = guaranteed(record, "the key was remembered");
        (record.result, record.failed_operation) = (entry.result, Some(0));
    }

    /// Returns whether fewer than `limit` of an author's keys are remembered at `time_ms`.
    pub(crate) fn is_below(&self, author: UserId, limit: u64, time_ms: u64) -> bool {
        let count = self.counts.get(&author).copied().unwrap_or(0);
        let Some(excess) = count.checked_sub(limit) else { return true };
        // Only a block evicts, so on an idle ledger some of the counted keys may have expired.
        let expired = self.partitions.iter().flat_map(|queue| queue.expired(time_ms));
        expired.filter(|record| record.fingerprint.author == author).nth(excess as usize).is_some()
    }

    /// Remembers a key, which must not expire before any earlier one.
    pub(crate) fn insert(&mut self, record: KeyRecord) {
        self.push(End::Newest, record);
    }

    /// Evicts and returns the keys that have expired by `time_ms`.
    pub(crate) fn evict_before(&mut self, time_ms: u64) -> Vec<KeyRecord> {
        let mut evicted = Vec::new();
        for partition in partitions() {
            let count = self.queue(partition).expired(time_ms).count();
            evicted.extend((0..count).map_while(|_| self.pop(End::Oldest, partition)));
        }
        evicted
    }

    /// Undoes a block, given the partitions of the keys that it added and the keys that it evicted.
    pub(crate) fn rollback(&mut self, added: &[u16], evicted: Vec<KeyRecord>) {
        for partition in added {
            self.pop(End::Newest, *partition);
        }
        evicted.into_iter().rev().for_each(|record| self.push(End::Oldest, record));
    }

    /// Returns the keys of one partition, oldest first.
    pub(crate) fn snapshot(&self, partition: u16) -> Vec<KeyRecord> {
        self.queue(partition).records.iter().copied().collect()
    }

    /// Replaces the keys of one partition.
    pub(crate) fn load(&mut self, partition: u16, records: Vec<KeyRecord>) {
        while self.pop(End::Newest, partition).is_some() {}
        records.into_iter().for_each(|record| self.insert(record));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ANN: UserId = UserId([1; 16]);

    fn record(key: u8, expires_ms: u64) -> KeyRecord {
        KeyRecord {
            fingerprint: Fingerprint { author: ANN, key: [key; 16], content: [0; 16] },
            expires_ms,
            id: TransactionId::default(),
            at: PackedLocation::default(),
            result: ResultCode::Ok,
            failed_operation: None,
        }
    }

    #[test]
    fn a_leader_that_has_not_evicted_yet_answers_like_its_followers() {
        let [mut leader, mut follower] = [(); 2].map(|()| IdempotencyWindow::default());
        for window in [&mut leader, &mut follower] {
            (0..8).for_each(|key| window.insert(record(key, key.into())));
        }
        assert_eq!(follower.evict_before(3).len(), 3);
        for window in [&mut leader, &mut follower] {
            assert_eq!(window.find(&[2; 16], 3), None);
            assert!(window.is_below(ANN, 6, 3) && !window.is_below(ANN, 5, 3));
            window.insert(record(2, 50));
            assert_eq!(window.find(&[2; 16], 3), Some(&record(2, 50)));
            assert!(!window.is_below(ANN, 6, 3));
        }
        leader.evict_before(3);
        assert_eq!(leader.snapshot(0), follower.snapshot(0));
        assert_eq!(leader.find(&[2; 16], 3), Some(&record(2, 50)));
        leader.evict_before(51);
        assert!(leader.counts.is_empty());
    }
}
