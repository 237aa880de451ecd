//! Taking back blocks that the cluster did not commit.
//!
//! A leader executes ahead of the cluster. When it loses its place, another leader's blocks may
//! come where it has executed its own. To open a ledger of ten million accounts from disk takes a
//! minute or more, and two members that do so at the same time are two too many; to take back a few
//! blocks takes milliseconds. So the ledger remembers what its last blocks changed, until they are
//! final.
//!
//! # Invariants
//! - Changes are taken back in the reverse order: a new row is the last of its partition when it
//!   goes, and everything is as it was, down to the slots.
//! - What follows from the rows (agenda, sums, indexes, membership) follows them back.

use crate::found::Edition;
use crate::ledger::{Ledger, held_by_netting};
use crate::replay::Forgotten;
use crate::rows::{StandingRow, StateRow, TokenRow, UserRow, WalletRow};
use crate::table::{Changes, Slot};
use kanjo_proof::state::LeafUpdate;
use kanjo_types::TransactionId;
use kanjo_types::record::{RowKey, Table};
use std::collections::{BTreeMap, VecDeque};

/// What one block changed.
#[derive(Default)]
pub(crate) struct BlockChanges {
    height: u64,
    /// Time of the block before; none for a block that was not begun.
    time_ms: Option<u64>,
    pub users: Changes<UserRow>,
    pub wallets: Changes<WalletRow>,
    pub tokens: Changes<TokenRow>,
    pub states: Changes<StateRow>,
    pub standing: BTreeMap<Table, Changes<StandingRow>>,
    /// Ids taken, with their `valid_until_ms`.
    pub ids: Vec<(TransactionId, u64)>,
    forgotten: Vec<Forgotten>,
}

/// What the last blocks changed.
pub(crate) struct Undo {
    /// Nothing is remembered of blocks up to this one.
    settled: u64,
    blocks: VecDeque<BlockChanges>,
    /// Of the block under way.
    open: BlockChanges,
}

impl Undo {
    /// Where changes are noted.
    pub(crate) fn open(&mut self) -> &mut BlockChanges {
        &mut self.open
    }

    pub(crate) fn begin(&mut self, height: u64, time_ms: u64, forgotten: Vec<Forgotten>) {
        self.open.height = height;
        self.open.time_ms = Some(time_ms);
        self.open.forgotten.extend(forgotten);
    }

    pub(crate) fn end(&mut self) {
        let ended = std::mem::take(&mut self.open);
        // A list that grows moves what it holds, and a block is mostly like the one before.
        self.open.states.reserve_as(&ended.states);
        self.open.ids.reserve(ended.ids.len());
        self.blocks.push_back(ended);
    }
}

/// What the state trees have to follow when blocks were taken back.
#[derive(Debug, Default)]
pub struct TakenBack {
    /// Partitions that lost rows, and how many leaves each has now.
    pub ends: Vec<(Table, u16, u64)>,
    /// Leaves that are others now, and those that come together with them.
    pub leaves: Vec<LeafUpdate>,
}

impl Ledger {
    /// From here on, remembers what blocks above `height` change.
    pub fn remember_changes(&mut self, height: u64) {
        let (blocks, open) = (VecDeque::new(), BlockChanges::default());
        self.undo = Some(Undo { settled: height, blocks, open });
    }

    /// Blocks up to `height` stay: forgets what they changed.
    pub fn settle(&mut self, height: u64) {
        let Some(undo) = &mut self.undo else { return };
        undo.settled = undo.settled.max(height);
        while undo.blocks.front().is_some_and(|changes| changes.height <= height) {
            undo.blocks.pop_front();
        }
    }

    /// Takes back all blocks above `height`, and what was executed for a block that is not ended.
    /// `None`, and nothing is changed, when it does not remember so far back.
    pub fn take_back(&mut self, height: u64) -> Option<TakenBack> {
        let undo = self.undo.as_mut().filter(|undo| undo.settled <= height)?;
        let mut changes = vec![std::mem::take(&mut undo.open)];
        while undo.blocks.back().is_some_and(|block| block.height > height) {
            changes.extend(undo.blocks.pop_back());
        }
        let mut touched = Vec::new();
        for changes in changes {
            touched.extend(self.take_back_block(changes));
        }
        self.forget_block();
        self.edition = Edition::new();
        touched.sort_unstable();
        touched.dedup();
        if touched.iter().any(|(table, _)| matches!(table, Table::Relations | Table::Rows)) {
            self.relation_index.stale = true;
        }
        if touched.iter().any(|(table, _)| *table == Table::Memberships) {
            self.find_membership();
        }
        if touched.iter().any(|(table, _)| *table == Table::Tokens) {
            self.find_symbols();
        }
        let mut taken = TakenBack { ends: Vec::new(), leaves: self.changed_leaves(&touched) };
        for (table, slot) in touched {
            // Slots are in order, so the first that is gone says where the partition ends.
            let is_noted = taken
                .ends
                .last()
                .is_some_and(|(of, partition, _)| (*of, *partition) == (table, slot.partition));
            if !is_noted && slot.slot as usize > self.rows_in(table, slot.partition) {
                taken.ends.push((table, slot.partition, u64::from(slot.slot)));
            }
        }
        Some(taken)
    }

    /// Gives the slots whose leaves are others now.
    fn take_back_block(&mut self, changes: BlockChanges) -> Vec<(Table, Slot)> {
        let BlockChanges { time_ms, users, wallets, tokens, states, standing, .. } = changes;
        let mut touched = Vec::new();
        let mut touch = |table, slots: Vec<Slot>| {
            touched.extend(slots.into_iter().map(|slot| (table, slot)));
        };
        touch(Table::Users, self.users.take_back(users, |_, _| {}));
        touch(Table::Wallets, self.wallets.take_back(wallets, |_, _| {}));
        touch(Table::Tokens, self.tokens.take_back(tokens, |_, _| {}));
        let mut sums = Vec::new();
        let slots = self.states.take_back(states, |new, old| {
            sums.push((new.token, new.worth(), old.map_or(0, StateRow::worth)));
        });
        touch(Table::WalletStates, slots);
        let due = |row: &StandingRow| crate::due::due_ms(&row.record);
        for (table, changes) in standing {
            let mut agenda: Vec<(RowKey, Option<u64>, Option<u64>)> = Vec::new();
            let Some(rows) = self.standing_mut(table) else { continue };
            let slots = rows.take_back(changes, |new, old| {
                agenda.push((new.key, due(new), old.and_then(due)));
                if let Some((token, held)) = held_by_netting(&new.record) {
                    let old = old.and_then(|old| held_by_netting(&old.record));
                    sums.push((token, held, old.map_or(0, |(_, held)| held)));
                }
            });
            touch(table, slots);
            for (key, new, old) in agenda {
                if let Some(due_ms) = new {
                    self.agenda.remove(&(due_ms, table, key));
                }
                self.agenda.extend(old.map(|due_ms| (due_ms, table, key)));
            }
        }
        sums.into_iter().for_each(|(token, new, old)| self.count(token, new, old));
        changes.forgotten.into_iter().for_each(|forgotten| self.replay.restore(forgotten));
        changes.ids.iter().for_each(|(id, valid_until)| self.replay.remove(id, *valid_until));
        time_ms.into_iter().for_each(|time_ms| self.set_time(time_ms));
        touched
    }
}
