//! Checkpoints of partitions, and crash recovery from them and the block log.
//!
//! Recovery installs the stored record versions and runs no rule. Partitions may have checkpoints
//! of different heights, so sums and indexes are consistent only after the last block is redone.

use crate::state::dedup::{DedupKey, DedupSnapshot};
use crate::state::idempotency::{Fingerprint, FirstOutcome, KeyRecord};
use crate::state::resolved::Generation;
use crate::state::rows::{AuxiliaryRow, StateRow, TokenRow, UserRow, WalletRow};
use crate::state::supply::held_by_netting;
use crate::state::table::{IndexedRows, Row};
use crate::state::timers::TimerKeys;
use crate::state::{State, prefetch};
use borsh::{BorshDeserialize, BorshSerialize};
use kanjo_proof::chunked::Chunked;
use kanjo_proof::{BaseLevel, BuiltTree};
use kanjo_types::idempotency::may_have_key;
use kanjo_types::stored::{Block, Entry, Location, Row as StoredRow};
use kanjo_types::transaction::LEDGER;
use kanjo_types::{SignedTransaction, UserId, codec, record};
use std::io::{self, BufReader, BufWriter, Read, Write};

/// A partition checkpoint: one partition's rows in every table, its deduplication ids and its
/// idempotency keys, at one height.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct PartitionSnapshot {
    /// Users and wallets, which rarely change.
    pub accounts: AccountRows,
    /// All other rows.
    pub others: OtherRows,
}

/// The users and wallets of a partition.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct AccountRows {
    users: Chunked<UserRow>,
    wallets: Chunked<WalletRow>,
}

/// Everything in a partition except its users and wallets.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct OtherRows {
    tokens: Chunked<TokenRow>,
    states: Chunked<StateRow>,
    /// One entry per auxiliary table, in the order of [`record::Table::AUXILIARY`].
    auxiliary: Vec<Chunked<AuxiliaryRow>>,
    dedup_window: DedupSnapshot,
    idempotency_keys: Vec<KeyRecord>,
}

/// A partition checkpoint that is already sorted and indexed, so that [`State::load`] is cheap.
/// Several can be prepared in parallel.
pub struct PreparedPartition {
    users: IndexedRows<UserRow>,
    wallets: IndexedRows<WalletRow>,
    tokens: IndexedRows<TokenRow>,
    states: IndexedRows<StateRow>,
    auxiliary: Vec<IndexedRows<AuxiliaryRow>>,
    dedup_window: DedupSnapshot,
    idempotency_keys: Vec<KeyRecord>,
}

// These are not generic, so the code for millions of rows is compiled once, in this crate.
impl AccountRows {
    /// Reads rows from their canonical encoding.
    ///
    /// # Errors
    /// An I/O error from `source`, or an error if the bytes are not valid rows.
    #[inline(never)]
    pub fn read(source: &mut BufReader<&mut dyn Read>) -> io::Result<Self> {
        Self::deserialize_reader(source)
    }

    /// Writes the canonical encoding of the rows.
    ///
    /// # Errors
    /// An I/O error from `out`.
    #[inline(never)]
    pub fn write(&self, out: &mut BufWriter<&mut dyn Write>) -> io::Result<()> {
        self.serialize(out)
    }
}

impl OtherRows {
    /// Writes the canonical encoding of the rows, like [`AccountRows::write`].
    ///
    /// # Errors
    /// An I/O error from `out`.
    #[inline(never)]
    pub fn write(&self, out: &mut BufWriter<&mut dyn Write>) -> io::Result<()> {
        self.serialize(out)
    }

    /// Reads rows from their canonical encoding.
    ///
    /// # Errors
    /// An I/O error from `source`, or an error if the bytes are not valid rows.
    #[inline(never)]
    pub fn read(source: &mut BufReader<&mut dyn Read>) -> io::Result<Self> {
        Self::deserialize_reader(source)
    }
}

impl From<PartitionSnapshot> for PreparedPartition {
    fn from(PartitionSnapshot { accounts, others }: PartitionSnapshot) -> Self {
        Self {
            users: IndexedRows::new(accounts.users),
            wallets: IndexedRows::new(accounts.wallets),
            tokens: IndexedRows::new(others.tokens),
            states: IndexedRows::new(others.states),
            auxiliary: others.auxiliary.into_iter().map(IndexedRows::new).collect(),
            dedup_window: others.dedup_window,
            idempotency_keys: others.idempotency_keys,
        }
    }
}

/// The tables whose rows rarely change.
pub const ACCOUNT_TABLES: [record::Table; 2] = [record::Table::Users, record::Table::Wallets];

impl PreparedPartition {
    /// Builds the state trees of [`ACCOUNT_TABLES`].
    ///
    /// `base_levels` holds the stored base level of each tree, in the same order. If one is missing
    /// or does not match, all leaves of that tree are hashed.
    #[must_use]
    pub fn trees(
        &self,
        partition: u16,
        base_levels: Vec<BaseLevel>,
    ) -> Vec<(record::Table, BuiltTree)> {
        let mut base_levels = base_levels.into_iter();
        let [users, wallets] = ACCOUNT_TABLES;
        let trees = [
            tree_of(users, partition, &self.users, base_levels.next()),
            tree_of(wallets, partition, &self.wallets, base_levels.next()),
        ];
        trees.into_iter().flatten().collect()
    }
}

fn tree_of<R: Row>(
    table: record::Table,
    partition: u16,
    rows: &IndexedRows<R>,
    base_level: Option<BaseLevel>,
) -> Option<(record::Table, BuiltTree)> {
    let leaves = rows.count() as u64 + 1;
    let known = base_level
        .and_then(|base_level| BuiltTree::from_base_level(table, partition, leaves, base_level));
    let built = || BuiltTree::new(table, partition, rows.leaves());
    Some((table, known.or_else(built)?))
}

impl State {
    /// Redoes a final block during crash recovery: installs its stored record versions without
    /// executing it.
    ///
    /// Partitions for which `applies` returns `false` are skipped, because their checkpoint already
    /// includes the block. Returns the tables and partitions whose leaves changed, excluding wallet
    /// states and possibly with duplicates.
    pub fn redo(
        &mut self,
        block: &Block,
        applies: impl Fn(u16) -> bool,
    ) -> Vec<(record::Table, u16)> {
        let at = |position| Location { height: block.header.height, position };
        self.relation_index.stale = true;
        let time_ms = block.header.time_ms;
        for row in block.genesis_rows.iter().filter(|row| needs_redo(row, &applies)) {
            self.install(row, at(0), time_ms);
        }
        for (position, entry) in (0u32..).zip(&block.entries) {
            if (position as usize).is_multiple_of(prefetch::PREFETCH_ENTRIES) {
                let next =
                    block.entries.iter().skip(position as usize).take(prefetch::PREFETCH_ENTRIES);
                let rows = next.flat_map(|entry| &entry.rows);
                self.prefetch_replaced_states(rows.filter(|row| needs_redo(row, &applies)));
            }
            if let Some(key) = dedup_key_of(entry).filter(|key| applies(key.partition())) {
                self.dedup_window.insert(key);
            }
            self.redo_key(entry, &applies);
            for row in entry.rows.iter().filter(|row| needs_redo(row, &applies)) {
                self.install(row, at(position), time_ms);
            }
        }
        // Checkpoints do not say when a row was last retired.
        self.retirement_height = block.header.height;
        self.executed_height = block.header.height;
        self.time_ms = self.time_ms.max(block.header.time_ms);
        self.dedup_window.evict_before(block.header.time_ms);
        self.idempotency_window.evict_before(block.header.time_ms);
        let changed = self.changes.dirty.iter().map(|(table, slot)| (*table, slot.partition));
        let changed = changed.filter(|(table, _)| *table != record::Table::WalletStates).collect();
        self.clear_block_changes();
        changed
    }

    /// Remembers the key of an entry from the log, if it has one in a partition that `applies`.
    pub(crate) fn redo_key(&mut self, entry: &Entry, applies: impl Fn(u16) -> bool) {
        if !may_have_key(&entry.raw) {
            return;
        }
        let signed = codec::from_bytes::<SignedTransaction>(&entry.raw).ok();
        let fingerprint = signed.and_then(|signed| Fingerprint::of(&signed.body));
        let Some(fingerprint) = fingerprint.filter(|it| applies(it.partition())) else { return };
        let Entry { record, result, failed_operation, .. } = entry;
        let at = Location { height: record.height, position: record.position };
        let outcome = FirstOutcome {
            id: record.id,
            at,
            result: *result,
            failed_operation: *failed_operation,
        };
        self.remember_key(fingerprint, outcome, record.time_ms);
    }

    /// Returns a checkpoint of one partition's rows and deduplication ids.
    #[must_use]
    pub fn snapshot(&self, partition: u16) -> PartitionSnapshot {
        let accounts = AccountRows {
            users: self.users.rows(partition).clone(),
            wallets: self.wallets.rows(partition).clone(),
        };
        PartitionSnapshot { accounts, others: self.other_rows(partition) }
    }

    /// Returns a partition checkpoint without users and wallets. Those are unchanged as long as
    /// [`State::account_changes`] is.
    #[must_use]
    pub fn other_rows(&self, partition: u16) -> OtherRows {
        OtherRows {
            tokens: self.tokens.rows(partition).clone(),
            states: self.states.rows(partition).clone(),
            auxiliary: self.auxiliary.iter().map(|table| table.rows(partition).clone()).collect(),
            dedup_window: self.dedup_window.snapshot(partition),
            idempotency_keys: self.idempotency_window.snapshot(partition),
        }
    }

    /// Returns the number of user and wallet writes in a partition since the ledger was opened.
    #[must_use]
    pub fn account_changes(&self, partition: u16) -> u64 {
        self.users.changes(partition) + self.wallets.changes(partition)
    }

    /// Replaces one partition with the contents of a checkpoint.
    pub fn load(&mut self, partition: u16, ready: impl Into<PreparedPartition>) {
        let ready = ready.into();
        let counted = |row: &StateRow| (row.token, row.worth());
        let old: Vec<_> = self.states.rows(partition).iter().map(counted).collect();
        let nettings = self.auxiliary(record::Table::Nettings).rows(partition);
        let held: Vec<_> = nettings.iter().filter_map(|row| held_by_netting(&row.record)).collect();
        let old = old.into_iter().chain(held);
        old.for_each(|(token, balance)| self.adjust_circulating(token, balance, 0));
        self.symbols.retain(|_, id| record::RowKey::token(*id).partition() != partition);
        for row in ready.tokens.rows() {
            self.symbols.insert(row.record.symbol.clone(), row.record.id);
        }
        for row in ready.states.rows() {
            self.adjust_circulating(row.token, 0, row.worth());
        }
        self.timers.clear_partition(partition);
        for (table, rows) in record::Table::AUXILIARY.into_iter().zip(ready.auxiliary) {
            for row in rows.rows() {
                let keys = TimerKeys::of(&row.record);
                self.timers.replace(table, row.key, TimerKeys::default(), keys);
            }
            for (token, held) in rows.rows().filter_map(|row| held_by_netting(&row.record)) {
                self.adjust_circulating(token, 0, held);
            }
            if let Some(auxiliary) = self.auxiliary_mut(table) {
                auxiliary.load(partition, rows);
            }
        }
        self.changes.touched_tokens.clear();
        self.relation_index.stale = true;
        self.owner_index.stale = true;
        self.rebuild_membership();
        self.users.load(partition, ready.users);
        self.wallets.load(partition, ready.wallets);
        self.generation = Generation::new();
        self.tokens.load(partition, ready.tokens);
        self.states.load(partition, ready.states);
        self.dedup_window.load(partition, ready.dedup_window);
        self.idempotency_window.load(partition, ready.idempotency_keys);
    }
}

/// Returns `true` if a row from the log belongs to a partition that `applies` selects.
fn needs_redo(row: &StoredRow, applies: &impl Fn(u16) -> bool) -> bool {
    row.record.table_and_key().is_some_and(|(_, key)| applies(key.partition()))
}

/// Returns the key under which an entry's id is remembered, or `None` for a system transaction,
/// which nobody can submit and which never runs twice.
fn dedup_key_of(entry: &Entry) -> Option<DedupKey> {
    // Body layout in bytes: version 1, chain 32, author 16, valid_until 8.
    let (author, rest) = entry.raw.get(33..)?.split_first_chunk::<16>()?;
    let (author, valid_until_ms) = (UserId(*author), u64::from_le_bytes(*rest.first_chunk()?));
    (author != LEDGER).then(|| DedupKey::new(&entry.record.id, author, valid_until_ms))
}
