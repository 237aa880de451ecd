//! The state's way to its store and back: opening, flushes, trimming, and crash recovery from the
//! block log or a snapshot.
//!
//! Recovery installs stored record versions and runs no rule.

use crate::state::State;
use crate::state::indexes::{ENTRY_BYTES, Indexes};
use crate::state::relation_index::{KEY_ENTRY_BYTES, KeyIndexes};
use crate::state::settings::Settings;
use crate::state::table::{PartitionHead, Placement};
use crate::state::windows::{Remembered, Windows};
use borsh::{BorshDeserialize, BorshSerialize};
use kanjo_cache::{Flush, Kind, Storage, Visitor};
use kanjo_types::Genesis;
use kanjo_types::record::{Record, RowKey};
use kanjo_types::stored::{Block, Location};
use std::sync::Arc;

/// What every flush writes besides the changed entries, and what opens the state.
#[derive(BorshSerialize, BorshDeserialize)]
struct Head {
    height: u64,
    time_ms: u64,
    ids_until_ms: Option<u64>,
    circulating: Vec<u128>,
    /// The partitions of each table that have had rows.
    tables: Vec<Vec<(u16, PartitionHead)>>,
    indexes: kanjo_cache::Head<ENTRY_BYTES>,
    key_indexes: kanjo_cache::Head<KEY_ENTRY_BYTES>,
}

impl State {
    /// Opens the state as of the last flush to `storage`, or one without rows if there was none.
    pub(crate) fn open(genesis: &Genesis, storage: &Arc<Storage>) -> Self {
        let mut state = Self::with_settings(Arc::new(Settings::new(genesis)), storage.rows());
        let Some(head) = storage.record_of::<Head>(Kind::LedgerHead) else { return state };
        state.tables_mut().zip(head.tables).for_each(|(table, it)| table.open_partitions(it));
        state.indexes = Indexes::new(&state.pool, head.indexes);
        state.key_indexes = KeyIndexes::new(&state.pool, head.key_indexes);
        let keys_until_ms = state.settings.key_expiry_ms(head.time_ms);
        state.windows = Windows::new(&state.pool, head.ids_until_ms, Some(keys_until_ms));
        state.circulating = head.circulating;
        state.recovered_to(head.height, head.time_ms);
        state.rebuild_membership();
        state.rebuild_symbols();
        state.rebuild_relation_index();
        state
    }

    /// Returns the storage that holds the state.
    #[must_use]
    pub fn backing(&self) -> &Arc<Storage> {
        self.pool.storage()
    }

    fn shards(&mut self, visit: &mut Visitor<'_>) {
        self.tables_mut().for_each(|table| table.shards(visit));
        self.windows.shards(visit);
        visit(&mut self.indexes.0);
        visit(&mut self.key_indexes.0);
    }

    /// Adds the changes since the last durable flush to `flush`. Call it between two blocks.
    pub fn freeze(&mut self, flush: &mut Flush) {
        self.shards(&mut |shard| shard.freeze(flush));
        let head = Head {
            height: self.executed_height,
            time_ms: self.time_ms,
            ids_until_ms: self.windows.ids_until_ms,
            circulating: self.circulating.clone(),
            tables: self.tables_mut().map(|table| table.heads()).collect(),
            indexes: *self.indexes.0.head(),
            key_indexes: *self.key_indexes.0.head(),
        };
        flush.put(Kind::LedgerHead, &head);
    }

    /// Returns whether [`State::trim`] has anything to do.
    #[must_use]
    pub fn needs_trim(&self) -> bool {
        self.pool.needs_trim()
    }

    /// Evicts entries until the cache is within its budget.
    pub fn trim(&mut self) {
        self.pool.clone().trim(|visit| self.shards(visit));
    }

    /// Notes that the rows are those after a block that was not executed here.
    pub fn recovered_to(&mut self, height: u64, time_ms: u64) {
        // The store does not say when a row was last retired.
        (self.retirement_height, self.executed_height) = (height, height);
        self.time_ms = self.time_ms.max(time_ms);
        self.clear_block_changes();
    }

    /// Redoes a final block: installs its stored record versions without executing it. The caller
    /// must [take](State::take_leaves) the changed leaves.
    pub fn redo(&mut self, block: &Block) {
        let (height, time_ms) = (block.header.height, block.header.time_ms);
        let at = |position| Location { height, position };
        block.genesis_rows.iter().for_each(|row| self.install(row, at(0), time_ms));
        for (position, entry) in (0u32..).zip(&block.entries) {
            Remembered::of(entry).inspect(|remembered| self.remember(remembered));
            entry.rows.iter().for_each(|row| self.install(row, at(position), entry.record.time_ms));
        }
        self.free_dropped_indexes();
        self.recovered_to(height, time_ms);
    }

    /// Adds a row of a snapshot, which was written at location `at` and ledger time `time_ms`, and
    /// whose leaf names the key `next`. Tables must come in ascending order, and the rows of a
    /// partition in slot order. The caller must [take](State::take_leaves) the leaves.
    pub fn restore(&mut self, record: &Record, at: Location, time_ms: u64, next: RowKey) {
        self.place(record, record.hash(), at.into(), time_ms, Placement::Restored { next });
        self.clear_block_changes();
    }
}
