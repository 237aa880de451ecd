//! The changes of a block: installs new record versions, and keeps the derived indexes, the undo
//! log and the list of changed leaves in step with them.

use crate::state::indexes::Entries;
use crate::state::outbox::Outgoing;
use crate::state::rows::{AuxiliaryRow, PackedLocation, StateRow, TokenRow, UserRow, WalletRow};
use crate::state::supply::held_by_row;
use crate::state::table::{Change, Placement};
use crate::state::undo::UndoLog;
use crate::state::{BlockContext, State};
use crate::work::{BLOCK_WEIGHT_MAX, BLOCK_WORK_MAX};
use kanjo_proof::runs;
use kanjo_proof::state::LeafUpdate;
use kanjo_types::block::{SupplyChange, TokenAmount};
use kanjo_types::record::{self, Record, WalletStateRecord};
use kanjo_types::stored::{Location, Row as StoredRow};
use kanjo_types::{Amount, Hash, TokenId};
use std::collections::{BTreeMap, BTreeSet};

/// The changes of a block, as input for the state trees and the header.
#[derive(Debug, Clone, Default)]
pub struct BlockEffects {
    /// The changed leaves, each once.
    pub leaves: Vec<LeafUpdate>,
    /// The changed supplies that are public, in ascending token order.
    pub supply: Vec<SupplyChange>,
    /// The public fees collected, in ascending token order.
    pub fees: Vec<TokenAmount>,
}

/// What the current block has changed so far.
#[derive(Default)]
pub(crate) struct BlockChanges {
    supply_changed: BTreeSet<TokenId>,
    /// The tokens whose balances changed. May contain duplicates.
    pub(super) touched_tokens: Vec<TokenId>,
    fees: BTreeMap<TokenId, Amount>,
    /// The messages for other ledgers, each with the position of its transaction.
    pub(super) outbox: Vec<(u32, Outgoing)>,
    /// The work done, in units.
    pub work: u64,
    /// The weight of the rows written.
    pub weight: usize,
}

/// What the state derives from a version of an auxiliary row: its entries in the indexes, and the
/// money that it holds.
pub(super) type Derived = (Entries, Option<(TokenId, u128)>);

impl State {
    /// Begins a block.
    ///
    /// # Panics
    /// Panics if the time is before that of the previous block, because an expired id could then be
    /// recorded twice.
    pub fn begin_block(&mut self, block: BlockContext) {
        assert!(block.time_ms >= self.time_ms, "ledger time never decreases");
        if let Some(undo) = &mut self.undo {
            undo.begin(block.height, self.time_ms);
        }
        self.time_ms = block.time_ms;
    }

    /// Installs a version, written at ledger time `time_ms`, in its table. It must be newer than
    /// the current one.
    pub(crate) fn install(&mut self, version: &StoredRow, at: Location, time_ms: u64) {
        let retired = version.retired.as_ref();
        let placement = retired.map_or(Placement::Latest, |row| Placement::Retiring(row.key));
        self.place(&version.record, version.hash, at.into(), time_ms, placement);
    }

    /// Works like [`State::install`], for a record with its hash.
    pub(super) fn place(
        &mut self,
        record: &Record,
        hash: Hash,
        at: PackedLocation,
        time_ms: u64,
        placement: Placement,
    ) {
        let undo = self.undo.as_mut().map(UndoLog::current);
        match record {
            Record::User(user) => {
                let change = self.users.put(UserRow::new(user, hash, at), placement);
                self.generation.renew_after(&change);
                if let Some(undo) = undo {
                    undo.users.push(change);
                }
            }
            Record::Wallet(wallet) => {
                let change = self.wallets.put(WalletRow::new(wallet, hash, at), placement);
                if let Some(undo) = undo {
                    undo.wallets.push(change);
                }
            }
            Record::Token(token) => {
                self.symbols.insert(token.symbol.clone(), token.id);
                self.changes.supply_changed.insert(token.id);
                let row = TokenRow { record: token.as_ref().clone(), hash, at };
                let change = self.tokens.put(row, placement);
                if let Some(undo) = undo {
                    undo.tokens.push(change);
                }
            }
            Record::WalletState(state) => self.place_state(state, hash, at, placement),
            _ => {
                let Some((table, key)) = record.table_and_key() else { return };
                let row = AuxiliaryRow::new(key, record.clone(), hash, at, time_ms);
                self.place_auxiliary(table, row, placement);
            }
        }
    }

    pub(crate) fn place_auxiliary(
        &mut self,
        table: record::Table,
        row: AuxiliaryRow,
        placement: Placement,
    ) {
        let height = Location::from(row.at).height;
        // Every order adds one of these, from which nothing is derived.
        let new = (table != record::Table::ExternalIds).then(|| Self::derived_from(table, &row));
        let protocol = self.committed().protocol(BlockContext { height, time_ms: self.time_ms });
        let placement = match placement {
            Placement::Latest if runs::is_unlinked(table, protocol) => Placement::Unlinked,
            other => other,
        };
        if let Record::Membership(membership) = &row.record {
            self.update_membership(membership);
        }
        self.update_relation_indexes(&row.record, placement);
        let change = self.auxiliary_mut(table).put(row, placement);
        let old = change.removed().map(|old| Self::derived_from(table, old));
        if new.is_some() {
            self.replace_derived(old, new);
        }
        if let Change::Retired(..) = &change {
            self.retirement_height = height;
        }
        if let Some(undo) = &mut self.undo {
            undo.current().auxiliary.push((table, change));
        }
    }

    pub(super) fn derived_from(table: record::Table, row: &AuxiliaryRow) -> Derived {
        (Entries::of(table, row), held_by_row(&row.record))
    }

    /// Replaces what was derived from one version of a row by what is derived from another.
    pub(super) fn replace_derived(&mut self, old: Option<Derived>, new: Option<Derived>) {
        let [(old, was_held), (new, held)] = [old, new].map(Option::unwrap_or_default);
        self.indexes.replace(old, new);
        was_held.inspect(|(token, held)| self.adjust_circulating(*token, *held, 0));
        held.inspect(|(token, held)| self.adjust_circulating(*token, 0, *held));
    }

    fn place_state(
        &mut self,
        state: &WalletStateRecord,
        hash: Hash,
        at: PackedLocation,
        placement: Placement,
    ) {
        // The states of a snapshot cannot be searched until all of them are there.
        let has_earlier = state.version > 1 && !matches!(placement, Placement::Restored { .. });
        let earlier = has_earlier.then(|| self.states.get(&state.key())).flatten();
        let summary = earlier.map(|row| row.summary);
        let summary = summary.or_else(|| self.wallets.get(&state.wallet).map(WalletRow::summary));
        // If a damaged block names no wallet, recovery reports the wrong state root.
        let summary = summary.unwrap_or_default();
        let change = self.states.put(StateRow::new(state, summary, hash, at), placement);
        let old = change.replaced().map(StateRow::worth);
        if old.is_none() {
            self.index_owner(state.key(), summary.owner);
        }
        self.adjust_circulating(state.token, old.unwrap_or(0), state.net_position());
        if let Some(undo) = &mut self.undo {
            undo.current().states.push(change);
        }
    }

    /// Returns the leaves that have changed since this was last called, each once.
    pub fn take_leaves(&mut self) -> Vec<LeafUpdate> {
        let mut leaves = Vec::new();
        self.tables_mut().for_each(|table| table.take_leaves(&mut leaves));
        leaves
    }

    /// Ends the block and returns its changes, with each leaf listed once.
    ///
    /// # Panics
    /// Panics if the balances of a token do not add up to issued − redeemed. That indicates a bug,
    /// and no block may be produced from such a state.
    pub fn end_block(&mut self) -> BlockEffects {
        assert!(self.changes.outbox.is_empty(), "a block ends by sending its packets");
        let leaves = self.take_leaves();
        self.assert_supplies();
        let changed = std::mem::take(&mut self.changes.supply_changed).into_iter();
        let fees = std::mem::take(&mut self.changes.fees).into_iter();
        let is_public =
            |token: &TokenId| !self.committed().hides_totals(*token, self.latest_block());
        let supply = changed.filter(is_public).filter_map(|token| self.supply_of(token)).collect();
        let fees = fees.filter(|(token, _)| is_public(token));
        let fees = fees.map(|(token, amount)| TokenAmount { token, amount }).collect();
        self.changes.work = 0;
        self.changes.weight = 0;
        self.free_dropped_indexes();
        self.undo.iter_mut().for_each(UndoLog::end);
        BlockEffects { leaves, supply, fees }
    }

    /// Asserts that the balances add up to the supply, in every token in which one has changed
    /// since the last call.
    pub(super) fn assert_supplies(&mut self) {
        let mut touched_tokens = std::mem::take(&mut self.changes.touched_tokens);
        touched_tokens.sort_unstable();
        touched_tokens.dedup();
        touched_tokens.drain(..).for_each(|token| self.check_supply(token));
        // The next block reuses the allocation.
        self.changes.touched_tokens = touched_tokens;
    }

    /// Adds fees to the block's totals, which saturate at 2¹²⁸ − 1.
    pub(crate) fn add_fees(&mut self, fees: &[(TokenId, Amount)]) {
        for (token, amount) in fees {
            let sum = self.changes.fees.entry(*token).or_default();
            *sum = Amount(sum.0.saturating_add(amount.0));
        }
    }

    /// Clears the change tracking of the current block.
    pub(crate) fn clear_block_changes(&mut self) {
        self.changes.supply_changed.clear();
        self.changes.touched_tokens.clear();
        self.changes.fees.clear();
        self.changes.outbox.clear();
        self.changes.work = 0;
        self.changes.weight = 0;
    }

    /// Returns the work of the current block so far, in units.
    #[must_use]
    pub fn block_work(&self) -> u64 {
        self.changes.work
    }

    /// Returns `true` if the current block has used its budget of work or weight.
    /// [`crate::Ledger::execute`] then
    /// refuses every transaction, so a block that contains another one is invalid.
    #[must_use]
    pub fn is_block_full(&self) -> bool {
        self.changes.work >= BLOCK_WORK_MAX || self.changes.weight >= BLOCK_WEIGHT_MAX
    }
}
