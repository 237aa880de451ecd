//! Undo log: rolls back speculatively executed blocks that the cluster did not commit.
//!
//! A leader executes ahead of consensus. After a failover, the new leader's blocks may replace
//! those that the old one has executed. Reloading a ledger of ten million accounts from disk takes
//! a minute or more, and two members doing so at once can stall the cluster, while rolling back a
//! few blocks takes milliseconds. The ledger therefore keeps undo records for its recent blocks
//! until they are final.
//!
//! # Invariants
//! - Changes are undone in reverse order, so a new row is the last of its partition when it is
//!   removed. The previous state is restored exactly, including the slots.
//! - Derived state (timer queue, circulating totals, indexes, membership) is rolled back with the
//!   rows.

use crate::state::dedup::{DedupKey, EvictedBucket};
use crate::state::idempotency::KeyRecord;
use crate::state::resolved::Generation;
use crate::state::rows::{AuxiliaryRow, StateRow, TokenRow, UserRow, WalletRow};
use crate::state::supply::held_by_netting;
use crate::state::table::{Slot, TableUndo};
use crate::state::timers::TimerKeys;
use crate::state::{State, partitions};
use kanjo_proof::state::LeafUpdate;
use kanjo_types::record::{RowKey, Table};
use std::collections::{BTreeMap, VecDeque};

/// The undo records of one block.
#[derive(Default)]
pub(crate) struct BlockUndo {
    height: u64,
    /// The time of the previous block, or `None` if this block has not begun.
    time_ms: Option<u64>,
    pub users: TableUndo<UserRow>,
    pub wallets: TableUndo<WalletRow>,
    pub tokens: TableUndo<TokenRow>,
    pub states: TableUndo<StateRow>,
    pub auxiliary: BTreeMap<Table, TableUndo<AuxiliaryRow>>,
    /// The ids recorded.
    pub ids: Vec<DedupKey>,
    evicted: Vec<EvictedBucket>,
    /// The partition of each idempotency key recorded.
    pub key_partitions: Vec<u16>,
    evicted_keys: Vec<KeyRecord>,
}

/// The undo records of the blocks that are not final yet.
pub(crate) struct UndoLog {
    /// The undo records of blocks up to this height have been dropped.
    pruned_height: u64,
    blocks: VecDeque<BlockUndo>,
    /// The undo records of the current block.
    current: BlockUndo,
}

impl UndoLog {
    /// Returns the undo records of the current block.
    pub(crate) fn current(&mut self) -> &mut BlockUndo {
        &mut self.current
    }

    pub(crate) fn begin(
        &mut self,
        height: u64,
        time_ms: u64,
        evicted: Vec<EvictedBucket>,
        evicted_keys: Vec<KeyRecord>,
    ) {
        self.current.height = height;
        self.current.time_ms = Some(time_ms);
        self.current.evicted.extend(evicted);
        self.current.evicted_keys.extend(evicted_keys);
    }

    pub(crate) fn end(&mut self) {
        let ended = std::mem::take(&mut self.current);
        // Preallocate to avoid reallocation: a block is usually about as large as the previous one.
        self.current.states.reserve_like(&ended.states);
        self.current.ids.reserve(ended.ids.len());
        self.blocks.push_back(ended);
    }
}

/// The changes that the state trees must apply after a rollback.
#[derive(Debug, Default)]
pub struct RollbackEffects {
    /// The partitions that lost rows, each with its new number of leaves.
    pub ends: Vec<(Table, u16, u64)>,
    /// The changed leaves and the other leaves of their groups.
    pub leaves: Vec<LeafUpdate>,
}

impl State {
    /// Enables the undo log for blocks above `height`.
    pub fn enable_undo(&mut self, height: u64) {
        let (blocks, current) = (VecDeque::new(), BlockUndo::default());
        self.undo = Some(UndoLog { pruned_height: height, blocks, current });
    }

    /// Drops the undo records of blocks up to `height`, which can then no longer be rolled back.
    pub fn prune_undo(&mut self, height: u64) {
        let Some(undo) = &mut self.undo else { return };
        undo.pruned_height = undo.pruned_height.max(height);
        while undo.blocks.front().is_some_and(|changes| changes.height <= height) {
            undo.blocks.pop_front();
        }
    }

    /// Rolls back all blocks above `height`, including one that has not ended. Returns `None`, and
    /// changes nothing, if the undo log does not reach back that far.
    pub fn rollback(&mut self, height: u64) -> Option<RollbackEffects> {
        let undo = self.undo.as_mut().filter(|undo| undo.pruned_height <= height)?;
        let mut changes = vec![std::mem::take(&mut undo.current)];
        while undo.blocks.back().is_some_and(|block| block.height > height) {
            changes.extend(undo.blocks.pop_back());
        }
        let mut touched = Vec::new();
        for changes in changes {
            touched.extend(self.rollback_block(changes));
        }
        self.clear_block_changes();
        self.generation = Generation::new();
        self.retirement_height = self.retirement_height.min(height);
        self.executed_height = self.executed_height.min(height);
        touched.sort_unstable();
        touched.dedup();
        if touched.iter().any(|(table, _)| matches!(table, Table::Relations | Table::Rows)) {
            self.relation_index.stale = true;
        }
        if touched.iter().any(|(table, _)| *table == Table::Memberships) {
            self.rebuild_membership();
        }
        if touched.iter().any(|(table, _)| *table == Table::Tokens) {
            self.rebuild_symbols();
        }
        let mut effects =
            RollbackEffects { ends: Vec::new(), leaves: self.changed_leaves(&touched) };
        for (table, slot) in touched {
            // The slots are sorted, so the first removed one marks the end of its partition.
            let is_noted = effects
                .ends
                .last()
                .is_some_and(|(of, partition, _)| (*of, *partition) == (table, slot.partition));
            if !is_noted && slot.slot as usize > self.rows_in(table, slot.partition) {
                effects.ends.push((table, slot.partition, u64::from(slot.slot)));
            }
        }
        Some(effects)
    }

    /// Rolls back one block and returns the slots whose leaves changed.
    fn rollback_block(&mut self, changes: BlockUndo) -> Vec<(Table, Slot)> {
        let BlockUndo { time_ms, users, wallets, tokens, states, auxiliary, .. } = changes;
        let mut touched = Vec::new();
        let mut touch = |table, slots: Vec<Slot>| {
            touched.extend(slots.into_iter().map(|slot| (table, slot)));
        };
        touch(Table::Users, self.users.rollback(users, |_, _| {}));
        touch(Table::Wallets, self.wallets.rollback(wallets, |_, _| {}));
        touch(Table::Tokens, self.tokens.rollback(tokens, |_, _| {}));
        let mut sums = Vec::new();
        let slots = self.states.rollback(states, |new, old| {
            sums.push((new.token, new.worth(), old.map_or(0, StateRow::worth)));
        });
        touch(Table::WalletStates, slots);
        let keys = |row: &AuxiliaryRow| TimerKeys::of(&row.record);
        for (table, changes) in auxiliary {
            let mut timers: Vec<(RowKey, TimerKeys, TimerKeys)> = Vec::new();
            let Some(rows) = self.auxiliary_mut(table) else { continue };
            let slots = rows.rollback(changes, |new, old| {
                timers.push((new.key, keys(new), old.map(keys).unwrap_or_default()));
                if let Some((token, held)) = held_by_netting(&new.record) {
                    let old = old.and_then(|old| held_by_netting(&old.record));
                    sums.push((token, held, old.map_or(0, |(_, held)| held)));
                }
            });
            touch(table, slots);
            for (key, new, old) in timers {
                self.timers.replace(table, key, new, old);
            }
        }
        sums.into_iter().for_each(|(token, new, old)| self.adjust_circulating(token, new, old));
        changes.evicted.into_iter().for_each(|evicted| self.dedup_window.restore(evicted));
        changes.ids.iter().for_each(|key| self.dedup_window.remove(*key));
        self.idempotency_window.rollback(&changes.key_partitions, changes.evicted_keys);
        self.time_ms = time_ms.unwrap_or(self.time_ms);
        touched
    }

    /// Rebuilds the index of token symbols from the rows.
    pub(crate) fn rebuild_symbols(&mut self) {
        let rows = partitions().flat_map(|partition| self.tokens.rows(partition));
        self.symbols = rows.map(|row| (row.record.symbol.clone(), row.record.id)).collect();
    }
}
