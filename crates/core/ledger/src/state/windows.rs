//! What the ledger remembers for a time: the ids of transactions, so that none is recorded twice
//! (replay protection), and the outcome of the first transaction with each idempotency key.
//!
//! Neither is a row, because they expire. Both are derived from the blocks, and are in the state
//! store, which drops them some time after their expiry.
//!
//! An id is kept until its `valid_until` has passed. Only its first 16 bytes are stored, with that
//! time: finding a collision takes 2⁶⁴ work and only gets the attacker's own second transaction
//! refused. A transaction that is valid for longer than all flushed ones, as most are, needs no
//! read.
//!
//! # Invariants
//! - No answer depends on whether an expired entry has been dropped yet.

use crate::state::rows::PackedLocation;
use crate::state::{State, partitions};
use borsh::{BorshDeserialize, BorshSerialize};
use kanjo_cache::{Expiring, HashedMap, Kind, Pool, Prefetch, Space, Value, Visitor};
use kanjo_types::idempotency::{ShortDigest, key_digest, key_digests, may_have_key, uses_up_key};
use kanjo_types::invariant::{guaranteed, narrow};
use kanjo_types::record::RowKey;
use kanjo_types::stored::{Entry, Location};
use kanjo_types::transaction::LEDGER;
use kanjo_types::{ResultCode, SignedTransaction, TransactionBody, TransactionId, UserId, codec};

type ShortId = [u8; 16];

fn short(id: &TransactionId) -> ShortId {
    *guaranteed(id.0.0.first_chunk(), "an id has 32 bytes")
}

/// The start of a transaction's id, and the end of its validity.
#[derive(Clone, Copy)]
pub(crate) struct IdKey([u8; 24]);

impl IdKey {
    pub(crate) fn new(id: &TransactionId, valid_until_ms: u64) -> Self {
        Self::of_short(short(id), valid_until_ms)
    }

    fn of_short(id: ShortId, valid_until_ms: u64) -> Self {
        let mut key = [0; 24];
        let (start, end) = key.split_at_mut(id.len());
        start.copy_from_slice(&id);
        end.copy_from_slice(&valid_until_ms.to_be_bytes());
        Self(key)
    }

    fn valid_until_ms(self) -> u64 {
        u64::from_be_bytes(*guaranteed(self.0.last_chunk(), "a key ends with its time"))
    }
}

/// The digests by which a transaction with an idempotency key is recognised.
#[derive(Debug, Clone, Copy, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(crate) struct Fingerprint {
    pub key: ShortDigest,
    pub content: ShortDigest,
}

impl Fingerprint {
    /// Returns the fingerprint of a transaction, or `None` if it has no key.
    pub(crate) fn of(body: &TransactionBody) -> Option<Self> {
        let key = key_digest(body.author, body.idempotency_key.as_deref()?);
        Some(Self { key, content: body.content_digest() })
    }

    /// Computes the fingerprints of bodies with their idempotency keys, several at a time.
    pub(crate) fn of_all<'a>(
        keyed: impl Iterator<Item = (&'a TransactionBody, &'a str)> + Clone,
    ) -> Vec<Self> {
        let keys = key_digests(keyed.clone().map(|(body, key)| (body.author, key)));
        let contents = TransactionBody::content_digests(keyed.map(|(body, _)| body));
        keys.zip(contents).map(|(key, content)| Self { key, content }).collect()
    }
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
    id: TransactionId,
    at: PackedLocation,
    result: ResultCode,
    failed_operation: Option<u16>,
}

impl Value for KeyRecord {}

impl KeyRecord {
    pub(crate) fn new(fingerprint: Fingerprint, outcome: FirstOutcome) -> Self {
        let FirstOutcome { id, at, result, failed_operation } = outcome;
        let failed_operation = failed_operation.map(|at| narrow(at, "at most 8,190 operations"));
        Self { fingerprint, id, at: at.into(), result, failed_operation }
    }

    pub(crate) fn outcome(&self) -> FirstOutcome {
        let failed_operation = self.failed_operation.map(u32::from);
        FirstOutcome { id: self.id, at: self.at.into(), result: self.result, failed_operation }
    }
}

/// A map in 64 parts, so that no hash table becomes so large that growing it delays a block.
struct Expiry<const N: usize, V: Value>(Vec<HashedMap<N, Expiring<V>>>);

impl<const N: usize, V: Value> Expiry<N, V> {
    fn new(pool: &Pool, map: u8, stored_until_ms: Option<u64>) -> Self {
        let space = |partition| Space::new(Kind::Expiring, map, partition);
        let part = |it| HashedMap::new(pool, space(it), stored_until_ms);
        Self(partitions().map(part).collect())
    }

    fn index(key: &[u8; N]) -> usize {
        RowKey::item(*guaranteed(key.first_chunk(), "a key starts with an id")).partition().into()
    }

    fn part(&self, key: &[u8; N]) -> &HashedMap<N, Expiring<V>> {
        guaranteed(self.0.get(Self::index(key)), "a partition has six bits")
    }

    fn get(&self, key: &[u8; N], time_ms: u64) -> Option<&Expiring<V>> {
        self.part(key).get_at(key, time_ms)
    }

    fn set(&mut self, key: &[u8; N], value: Option<Expiring<V>>) {
        let part = guaranteed(self.0.get_mut(Self::index(key)), "a partition has six bits");
        part.set(key, value.as_ref());
    }

    /// Sets a value, and records in `undo` the one that counted at its time.
    fn replace(&mut self, key: [u8; N], new: Expiring<V>, undo: Option<(u64, &mut Undo<N, V>)>) {
        if let Some((time_ms, undo)) = undo {
            undo.push((key, self.get(&key, time_ms).cloned()));
        }
        self.set(&key, Some(new));
    }

    fn rollback(&mut self, undo: Undo<N, V>) {
        undo.into_iter().rev().for_each(|(key, old)| self.set(&key, old));
    }
}

type Undo<const N: usize, V> = Vec<([u8; N], Option<Expiring<V>>)>;

/// What one block has replaced in the windows.
#[derive(Default)]
pub(crate) struct WindowsUndo {
    /// An id is recorded only while it is valid, so it replaces nothing.
    ids: Vec<[u8; 24]>,
    keys: Undo<16, KeyRecord>,
}

/// The transaction ids and idempotency keys that are remembered.
pub(crate) struct Windows {
    ids: Expiry<24, ()>,
    /// No id was valid beyond this time.
    pub(super) ids_until_ms: Option<u64>,
    keys: Expiry<16, KeyRecord>,
}

impl Windows {
    /// Opens the windows of a state whose stored ids and keys expire by the given ledger times.
    pub(crate) fn new(pool: &Pool, ids_until_ms: Option<u64>, keys_until_ms: Option<u64>) -> Self {
        let ids = Expiry::new(pool, 0, ids_until_ms);
        Self { ids, ids_until_ms, keys: Expiry::new(pool, 1, keys_until_ms) }
    }

    pub(super) fn shards(&mut self, visit: &mut Visitor<'_>) {
        self.ids.0.iter_mut().for_each(|part| visit(part));
        self.keys.0.iter_mut().for_each(|part| visit(part));
    }

    /// Returns whether a transaction with this id was recorded and is still valid at `time_ms`.
    pub(crate) fn has_id(&self, id: IdKey, time_ms: u64) -> bool {
        id.valid_until_ms() >= time_ms && self.ids.get(&id.0, id.valid_until_ms()).is_some()
    }

    /// Returns the record of a key that is remembered at `time_ms`.
    pub(crate) fn find_key(&self, key: &ShortDigest, time_ms: u64) -> Option<&KeyRecord> {
        self.keys.get(key, time_ms).map(|found| &found.value)
    }

    /// Loads the places of a few dozen transactions' ids and idempotency keys into the CPU cache.
    pub(crate) fn warm<'a>(
        &self,
        all: impl Iterator<Item = (IdKey, Option<&'a Fingerprint>)> + Clone,
    ) {
        HashedMap::warm(all.clone().map(|(id, _)| (self.ids.part(&id.0), id.0)));
        HashedMap::warm(all.filter_map(|(_, it)| it).map(|it| (self.keys.part(&it.key), it.key)));
    }

    /// Names a transaction's id and idempotency key to a prefetch.
    pub(crate) fn prefetch(
        &self,
        id: IdKey,
        fingerprint: Option<&Fingerprint>,
        time_ms: u64,
        prefetch: &mut Prefetch,
    ) {
        self.ids.part(&id.0).prefetch(&id.0, id.valid_until_ms().max(time_ms), prefetch);
        if let Some(Fingerprint { key, .. }) = fingerprint {
            self.keys.part(key).prefetch(key, time_ms, prefetch);
        }
    }

    /// Sets the result of a transaction whose key was remembered before it failed.
    pub(crate) fn set_failure(&mut self, fingerprint: &Fingerprint, entry: &Entry) {
        let found = self.keys.get(&fingerprint.key, entry.record.time_ms).cloned();
        let mut found = guaranteed(found, "the key was remembered");
        let Entry { result, failed_operation, .. } = *entry;
        let outcome = FirstOutcome { result, failed_operation, ..found.value.outcome() };
        found.value = KeyRecord::new(*fingerprint, outcome);
        self.keys.set(&fingerprint.key, Some(found));
    }

    /// Undoes a block.
    pub(crate) fn rollback(&mut self, WindowsUndo { ids, keys }: WindowsUndo) {
        ids.iter().for_each(|id| self.ids.set(id, None));
        self.keys.rollback(keys);
    }
}

/// What the ledger remembers of one recorded transaction besides its rows. A state that is rebuilt
/// from a snapshot needs this of the transactions before it, until they expire.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Remembered {
    id: ShortId,
    valid_until_ms: u64,
    /// The idempotency key, and the ledger time at which it was recorded.
    key: Option<(KeyRecord, u64)>,
}

impl Remembered {
    /// Returns what is remembered of an entry, or `None` for a system transaction, which nobody can
    /// submit and which never runs twice.
    #[must_use]
    pub fn of(entry: &Entry) -> Option<Self> {
        let Entry { raw, record, result, failed_operation, .. } = entry;
        // Body layout in bytes: version 1, chain 32, author 16, valid_until 8.
        let (author, rest) = raw.get(33..)?.split_first_chunk::<16>()?;
        let valid_until_ms = u64::from_le_bytes(*rest.first_chunk()?);
        let has_key = may_have_key(raw) && uses_up_key(*result);
        let signed = has_key.then(|| codec::from_bytes::<SignedTransaction>(raw).ok());
        let key = signed.flatten().and_then(|it| Fingerprint::of(&it.body)).map(|fingerprint| {
            let at = Location { height: record.height, position: record.position };
            let (result, failed_operation) = (*result, *failed_operation);
            let outcome = FirstOutcome { id: record.id, at, result, failed_operation };
            (KeyRecord::new(fingerprint, outcome), record.time_ms)
        });
        (UserId(*author) != LEDGER).then(|| Self { id: short(&record.id), valid_until_ms, key })
    }

    /// Returns whether anything of it counts at `time_ms`, if keys are kept for `window_ms`.
    #[must_use]
    pub fn counts_at(&self, time_ms: u64, window_ms: u64) -> bool {
        self.valid_until_ms >= time_ms || self.key.is_some_and(|(_, at)| at + window_ms >= time_ms)
    }
}

impl State {
    /// Remembers a transaction from the log or from beside a snapshot, in the order of recording.
    pub fn remember(&mut self, Remembered { id, valid_until_ms, key }: &Remembered) {
        self.remember_id(IdKey::of_short(*id, *valid_until_ms));
        key.inspect(|(record, time_ms)| self.remember_key(*record, *time_ms));
    }

    /// Marks a transaction id as used.
    pub(crate) fn remember_id(&mut self, id: IdKey) {
        let expires_ms = id.valid_until_ms();
        self.windows.ids.set(&id.0, Some(Expiring { expires_ms, value: () }));
        self.windows.ids_until_ms = self.windows.ids_until_ms.max(Some(expires_ms));
        if let Some(undo) = &mut self.undo {
            undo.current().windows.ids.push(id.0);
        }
    }

    /// Remembers the key of a transaction that is recorded at `time_ms`.
    pub(crate) fn remember_key(&mut self, record: KeyRecord, time_ms: u64) {
        let expires_ms = self.settings.key_expiry_ms(time_ms);
        // After a rollback, a block may have an earlier time, at which an expired value counts.
        let undo =
            self.undo.as_mut().map(|it| (it.final_time_ms(), &mut it.current().windows.keys));
        let new = Expiring { expires_ms, value: record };
        self.windows.keys.replace(record.fingerprint.key, new, undo);
    }
}
