//! The rows of one state tree while a snapshot is built. They are in memory as far as they fit, and
//! otherwise in a temporary store. A method [unwinds](Storage::guard) if that store fails.

use super::format::{StateChunk, Version};
use borsh::{BorshDeserialize, BorshSerialize};
use kanjo_cache::{Cache, Flush, Head, Kind, OrderedMap, Shard, Storage, Value};
use kanjo_proof::runs::UNLINKED;
use kanjo_proof::state::{Leaf, LeafUpdate, StateTree};
use kanjo_types::invariant::{guaranteed, narrow};
use kanjo_types::record::{RowKey, TransactionRecord};
use kanjo_types::{Hash, Record, Table, codec};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The number of leaves that are hashed together.
const LEAVES_PER_UPDATE: u32 = 512;

/// A value with its measured size.
#[derive(Clone, BorshSerialize, BorshDeserialize)]
struct Measured<V>(V, u32);

impl<V: Clone + BorshSerialize + BorshDeserialize + Send + Sync + 'static> Value for Measured<V> {
    fn heap_bytes(&self) -> usize {
        self.1 as usize
    }
}

fn measured<V: BorshSerialize>(value: V) -> Option<Box<Measured<V>>> {
    let bytes = narrow(codec::Sizes::of(&value).decoded, "a record is far below 4 GiB");
    Some(Box::new(Measured(value, bytes)))
}

/// The height and position of a transaction, in an encoding that sorts like them.
type TransactionKey = [u8; 12];

fn transaction_key(transaction: &TransactionRecord) -> TransactionKey {
    let location = u128::from(transaction.height) << 32 | u128::from(transaction.position);
    *guaranteed(location.to_be_bytes().last_chunk(), "a location has 12 bytes")
}

pub(super) fn key_of(record: &Record) -> (Table, RowKey) {
    guaranteed(record.table_and_key(), "a decoded block and a verified chunk hold only rows")
}

/// A row, and the transaction that wrote it unless that is shared or the genesis.
type Written = (Record, Option<TransactionKey>);

/// The rows of one partition of one table.
pub(super) struct TreeRows {
    storage: Arc<Storage>,
    /// The slots of the linked rows. The unlinked rows follow them.
    slots: OrderedMap<32, u32>,
    unlinked: u32,
    rows: Cache<4, Box<Measured<Written>>>,
    transactions: Cache<12, Box<Measured<TransactionRecord>>>,
    newest_transaction: Option<TransactionKey>,
    pub trees: StateTree,
}

impl TreeRows {
    pub(super) fn new(storage: &Arc<Storage>) -> Self {
        let pool = storage.rows();
        Self {
            storage: storage.clone(),
            slots: OrderedMap::new(&pool, Kind::Slots.into(), Head::default()),
            unlinked: 0,
            rows: Cache::empty(&pool, Kind::Rows.into()),
            transactions: Cache::empty(&pool, Kind::Indexes.into()),
            newest_transaction: None,
            trees: StateTree::open(storage),
        }
    }

    /// Returns the number of leaves, including the bound leaf.
    pub(super) fn leaves(&self) -> u32 {
        narrow::<u32, _>(self.slots.head().len + 1, "slots have 32 bits") + self.unlinked
    }

    /// Keeps the memory within its budget.
    fn settle(&mut self) {
        let Self { storage, slots, rows, transactions, trees, .. } = self;
        let mut shards: [&mut dyn Shard; 3] = [slots, rows, transactions];
        if storage.needs_flush() {
            let mut flush = Flush::new(storage, None);
            shards.iter_mut().for_each(|shard| shard.freeze(&mut flush));
            trees.freeze(&mut flush);
            flush.write().unwrap_or_else(|error| storage.fail(error));
        }
        storage.rows().trim(|visit| shards.iter_mut().for_each(|shard| visit(*shard)));
        trees.trim();
    }

    fn set(&mut self, slot: u32, record: Record, transaction: Option<&TransactionRecord>) {
        let key = transaction.map(transaction_key);
        if let Some((key, transaction)) =
            key.zip(transaction).filter(|_| key != self.newest_transaction)
        {
            self.transactions.set(&key, measured(transaction.clone()));
            self.newest_transaction = Some(key);
        }
        self.rows.set(&slot.to_be_bytes(), measured((record, key)));
        if self.storage.needs_flush() || self.storage.rows().needs_trim() {
            self.settle();
        }
    }

    /// Adds the next row of the previous snapshot, whose leaf names the key `next`.
    pub(super) fn carry_over(
        &mut self,
        Version { record, transaction, .. }: Version,
        next: RowKey,
    ) {
        if next == UNLINKED {
            return self.append(record, transaction.as_deref());
        }
        let slot = self.leaves();
        let next = (next != RowKey::MAX).then_some(next.0.0);
        self.slots.restore(key_of(&record).1.0.0, next, slot);
        self.set(slot, record, transaction.as_deref());
    }

    /// Adds an unlinked row.
    pub(super) fn append(&mut self, record: Record, transaction: Option<&TransactionRecord>) {
        let slot = self.leaves();
        self.unlinked += 1;
        self.set(slot, record, transaction);
    }

    /// Adds a version from a block. A new row takes the slot of the row that it `retired`, or else
    /// the next one.
    pub(super) fn put(
        &mut self,
        record: Record,
        retired: Option<RowKey>,
        transaction: Option<&TransactionRecord>,
    ) {
        let key = key_of(&record).1.0.0;
        let slot = self.slots.get(&key).map(|link| *link.value).unwrap_or_else(|| {
            let freed = retired.and_then(|retired| self.slots.remove(&retired.0.0));
            let slot = freed.map_or(self.leaves(), |(slot, _)| slot);
            self.slots.insert(key, slot);
            slot
        });
        self.set(slot, record, transaction);
    }

    /// Returns the rows in these slots, and the next key of each leaf, including a bound leaf.
    fn linked(&self, slots: std::ops::Range<u32>) -> (Vec<Written>, Vec<RowKey>) {
        let key = |next: Option<&[u8; 32]>| next.map_or(RowKey::MAX, |next| RowKey(Hash(*next)));
        let bound = (slots.start == 0).then(|| key(self.slots.head().first.as_ref()));
        let rows: Vec<Written> =
            (slots.start.max(1)..slots.end).map(|it| self.rows.read(&it.to_be_bytes()).0).collect();
        let next = (u64::from(slots.start.max(1))..).zip(&rows).map(|(slot, (record, _))| {
            let is_linked = slot <= self.slots.head().len;
            if is_linked { key(self.slots.existing(&key_of(record).1.0.0).next) } else { UNLINKED }
        });
        let next = bound.into_iter().chain(next).collect();
        (rows, next)
    }

    /// Computes the tree, once all rows are added.
    pub(super) fn hash(&mut self, table: Table, partition: u16) {
        for first in (0..self.leaves()).step_by(LEAVES_PER_UPDATE as usize) {
            let (rows, next) = self.linked(first..self.leaves().min(first + LEAVES_PER_UPDATE));
            let hashes = Record::hashes(rows.iter().map(|(record, _)| record));
            let rows = rows.iter().map(|(record, _)| key_of(record).1).zip(hashes);
            let all = (first == 0).then_some((RowKey::MIN, Hash::ZERO)).into_iter().chain(rows);
            let leaves = all.zip(next).map(|((key, row), next)| Leaf { key, next, row });
            let update = |(slot, leaf)| LeafUpdate { table, partition, slot, leaf };
            self.trees.update(&(first..).zip(leaves).map(update).collect::<Vec<_>>());
            self.settle();
        }
    }

    /// Encodes the leaves in `slots` as a chunk. Returns `None` if there are several and they take
    /// more than `bytes_max`.
    pub(super) fn encode(
        &mut self,
        slots: std::ops::Range<u32>,
        siblings: &[Hash],
        bytes_max: usize,
    ) -> Option<Vec<u8>> {
        let bytes_max = if slots.len() == 1 { usize::MAX } else { bytes_max };
        let (rows, next) = self.linked(slots);
        self.settle();
        let mut transactions = Vec::new();
        let mut bytes = 0;
        for key in rows.iter().filter_map(|(_, key)| *key).collect::<BTreeSet<_>>() {
            let transaction = self.transactions.read(&key).0;
            bytes += codec::length(&transaction);
            transactions.push((bytes <= bytes_max).then_some(transaction)?);
        }
        let records = rows.into_iter().map(|(record, _)| record).collect();
        let chunk = StateChunk { records, transactions, next, siblings: siblings.to_vec() };
        Some(codec::to_bytes(&chunk)).filter(|bytes| bytes.len() <= bytes_max)
    }
}
