//! Undo log: rolls back speculatively executed blocks that the cluster did not commit.
//!
//! A leader executes ahead of consensus. After a failover, the new leader's blocks may replace
//! those that the old one has executed. Opening the state store again means redoing up to a minute
//! of blocks with an empty cache, while rolling back a few blocks takes milliseconds. The ledger
//! therefore keeps undo records for its recent blocks until they are final.
//!
//! # Invariants
//! - Changes are undone in reverse order, so a new row is the last of its partition when it is
//!   removed. The previous state is restored exactly, including the slots.
//! - Derived state (timer queue, circulating totals, indexes, membership) is rolled back with the
//!   rows.

use crate::state::State;
use crate::state::relation_index::KeyEntry;
use crate::state::resolved::Generation;
use crate::state::rows::{AuxiliaryRow, StateRow, TokenRow, UserRow, WalletRow};
use crate::state::table::Change;
use crate::state::windows::WindowsUndo;
use kanjo_proof::state::LeafUpdate;
use kanjo_types::record::{RowKey, Table};
use std::collections::{BTreeSet, VecDeque};

/// The undo records of one block.
#[derive(Default)]
pub(crate) struct BlockUndo {
    height: u64,
    /// The time of the previous block, or `None` if this block has not begun.
    time_ms: Option<u64>,
    pub users: Vec<Change<UserRow>>,
    pub wallets: Vec<Change<WalletRow>>,
    pub tokens: Vec<Change<TokenRow>>,
    pub states: Vec<Change<StateRow>>,
    pub auxiliary: Vec<(Table, Change<AuxiliaryRow>)>,
    /// The entries of the key indexes that were inserted (`true`) or removed.
    pub key_entries: Vec<(KeyEntry, bool)>,
    pub windows: WindowsUndo,
}

/// The undo records of the blocks that are not final yet.
pub(crate) struct UndoLog {
    /// The undo records of blocks up to this height have been dropped.
    pruned_height: u64,
    /// A time that no block above that height can be earlier than.
    final_time_ms: u64,
    blocks: VecDeque<BlockUndo>,
    /// The undo records of the current block.
    current: BlockUndo,
}

impl UndoLog {
    /// Returns the undo records of the current block.
    pub(crate) fn current(&mut self) -> &mut BlockUndo {
        &mut self.current
    }

    pub(crate) fn final_time_ms(&self) -> u64 {
        self.final_time_ms
    }

    pub(crate) fn begin(&mut self, height: u64, previous_time_ms: u64) {
        self.current.height = height;
        self.current.time_ms = Some(previous_time_ms);
    }

    pub(crate) fn end(&mut self) {
        let ended = std::mem::take(&mut self.current);
        // Preallocate to avoid reallocation: a block is usually about as large as the previous one.
        self.current.states.reserve(ended.states.len());
        self.blocks.push_back(ended);
    }
}

/// The changes that the state trees must apply after a rollback.
#[derive(Debug, Default)]
pub struct RollbackEffects {
    /// The partitions that lost rows, each with its new number of leaves.
    pub ends: Vec<(Table, u16, u64)>,
    /// The changed leaves.
    pub leaves: Vec<LeafUpdate>,
}

/// The partitions that have lost rows.
type Shortened = BTreeSet<(Table, u16)>;

fn note<R>(shortened: &mut Shortened, table: Table, change: &Change<R>) {
    if let Change::Added(key) = change {
        shortened.insert((table, key.partition()));
    }
}

impl State {
    /// Enables the undo log for blocks above `height`.
    pub fn enable_undo(&mut self, height: u64) {
        let (blocks, current) = Default::default();
        self.undo =
            Some(UndoLog { pruned_height: height, final_time_ms: self.time_ms, blocks, current });
    }

    /// Drops the undo records of blocks up to `height`, which can then no longer be rolled back.
    pub fn prune_undo(&mut self, height: u64) {
        let Some(undo) = &mut self.undo else { return };
        undo.pruned_height = undo.pruned_height.max(height);
        while let Some(block) = undo.blocks.pop_front_if(|block| block.height <= height) {
            undo.final_time_ms = block.time_ms.unwrap_or(undo.final_time_ms);
        }
    }

    /// Rolls back all blocks above `height`, including one that has not ended. Returns `None`, and
    /// changes nothing, if the undo log does not reach back that far.
    pub fn rollback(&mut self, height: u64) -> Option<RollbackEffects> {
        let undo = self.undo.as_mut().filter(|undo| undo.pruned_height <= height)?;
        let mut blocks = vec![std::mem::take(&mut undo.current)];
        blocks.extend(std::iter::from_fn(|| undo.blocks.pop_back_if(|it| it.height > height)));
        let mut shortened = Shortened::new();
        blocks.into_iter().for_each(|block| self.rollback_block(block, &mut shortened));
        self.assert_supplies();
        self.clear_block_changes();
        self.generation = Generation::new();
        self.retirement_height = self.retirement_height.min(height);
        self.executed_height = self.executed_height.min(height);
        let leaves = self.take_leaves();
        let has_changed = |table| leaves.iter().any(|leaf| leaf.table == table);
        if has_changed(Table::Relations) {
            self.rebuild_relation_index();
        }
        if has_changed(Table::Memberships) {
            self.rebuild_membership();
        }
        if has_changed(Table::Tokens) {
            self.rebuild_symbols();
        }
        let end = |(table, it)| (table, it, u64::from(self.leaves_of(table).rows_in(it)) + 1);
        Some(RollbackEffects { ends: shortened.into_iter().map(end).collect(), leaves })
    }

    fn rollback_block(&mut self, block: BlockUndo, shortened: &mut Shortened) {
        let BlockUndo { time_ms, users, wallets, tokens, states, auxiliary, windows, .. } = block;
        for (entry, was_inserted) in block.key_entries.into_iter().rev() {
            self.key_indexes.set(entry, !was_inserted);
        }
        for change in users.into_iter().rev() {
            note(shortened, Table::Users, &change);
            self.users.undo(change);
        }
        for change in wallets.into_iter().rev() {
            note(shortened, Table::Wallets, &change);
            self.wallets.undo(change);
        }
        for change in tokens.into_iter().rev() {
            note(shortened, Table::Tokens, &change);
            self.tokens.undo(change);
        }
        for change in states.into_iter().rev() {
            note(shortened, Table::WalletStates, &change);
            let (old, new) =
                (change.replaced().map_or(0, StateRow::worth), self.states.undo(change));
            self.adjust_circulating(new.token, new.worth(), old);
        }
        for (table, change) in auxiliary.into_iter().rev() {
            note(shortened, table, &change);
            let old = change.removed().map(|row| Self::derived_from(table, row));
            let new = self.auxiliary_mut(table).undo(change);
            self.replace_derived(Some(Self::derived_from(table, &new)), old);
        }
        self.windows.rollback(windows);
        self.time_ms = time_ms.unwrap_or(self.time_ms);
    }

    /// Rebuilds the index of token symbols from the rows.
    pub(crate) fn rebuild_symbols(&mut self) {
        let rows = self.tokens.scan(RowKey::MIN);
        self.symbols = rows.map(|row| (row.record.symbol.clone(), row.record.id)).collect();
    }
}
