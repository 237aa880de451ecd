//! The changes of a block: installs new record versions, and keeps the derived indexes, the undo
//! log and the list of changed leaves in step with them.

use crate::state::checkpoint::ACCOUNT_TABLES;
use crate::state::dedup::DedupKey;
use crate::state::idempotency::{Fingerprint, FirstOutcome, KeyRecord};
use crate::state::resolved::Generation;
use crate::state::rows::{AuxiliaryRow, PackedLocation, StateRow, TokenRow, UserRow, WalletRow};
use crate::state::supply::held_by_netting;
use crate::state::table::{PutResult, Slot};
use crate::state::timers::TimerKeys;
use crate::state::undo::UndoLog;
use crate::state::{BlockContext, State, prefetch};
use crate::work::{BLOCK_WEIGHT_MAX, BLOCK_WORK_MAX};
use kanjo_proof::state::{LeafUpdate, leaf_group_size};
use kanjo_types::block::{SupplyChange, TokenAmount};
use kanjo_types::invariant::narrow;
use kanjo_types::record::{self, Record, WalletStateRecord};
use kanjo_types::signature::KeyHint;
use kanjo_types::stored::{Location, Row as StoredRow};
use kanjo_types::zone::binding::is_zone_wallet_number;
use kanjo_types::{Access, Amount, Hash, TokenId};
use std::collections::{BTreeMap, BTreeSet};

/// The changes of a block, as input for the state trees and the header.
#[derive(Debug, Clone, Default)]
pub struct BlockEffects {
    /// The changed leaves and the other leaves of their groups, each once.
    pub leaves: Vec<LeafUpdate>,
    /// The changed supplies, in ascending token order.
    pub supply: Vec<SupplyChange>,
    /// The fees collected, in ascending token order.
    pub fees: Vec<TokenAmount>,
}

/// What the current block has changed so far.
#[derive(Default)]
pub(crate) struct BlockChanges {
    pub(super) dirty: Vec<(record::Table, Slot)>,
    supply_changed: BTreeSet<TokenId>,
    /// The tokens whose balances changed. May contain duplicates.
    pub(super) touched_tokens: Vec<TokenId>,
    fees: BTreeMap<TokenId, Amount>,
    /// The work done, in units.
    pub work: u64,
    /// The weight of the rows written.
    pub weight: usize,
}

impl State {
    /// Begins a block and evicts the ids and keys that have expired.
    ///
    /// # Panics
    /// Panics if the time is before that of the previous block, because an evicted id could then be
    /// recorded twice.
    pub fn begin_block(&mut self, block: BlockContext) {
        assert!(block.time_ms >= self.time_ms, "ledger time never decreases");
        let evicted = self.dedup_window.evict_before(block.time_ms);
        let evicted_keys = self.idempotency_window.evict_before(block.time_ms);
        if let Some(undo) = &mut self.undo {
            undo.begin(block.height, self.time_ms, evicted, evicted_keys);
        }
        self.time_ms = block.time_ms;
    }

    /// Installs a version, written at ledger time `time_ms`, in its table. It must be newer than
    /// the current one.
    pub(crate) fn install(&mut self, version: &StoredRow, at: Location, time_ms: u64) {
        let (record, hash, at) = (&version.record, version.hash, PackedLocation::from(at));
        let undo = self.undo.as_mut().map(UndoLog::current);
        let (table, slot, before) = match record {
            Record::User(user) => {
                let row = UserRow {
                    id: user.id,
                    access: user.access.clone(),
                    hint: hint_of(&user.access),
                    sponsor: user.sponsor,
                    version: user.version,
                    hash,
                    at,
                };
                let PutResult { slot, before, old } = self.users.put(row);
                if let Some(undo) = undo {
                    undo.users.record(slot, old);
                }
                (record::Table::Users, slot, before)
            }
            Record::Wallet(wallet) => {
                let (id, is_zone_wallet) = (wallet.id, is_zone_wallet_number(wallet.number));
                let version = narrow(wallet.version, "a wallet has one version");
                let row = WalletRow { id, owner: wallet.owner, is_zone_wallet, version, hash, at };
                let PutResult { slot, before, old } = self.wallets.put(row);
                if let Some(undo) = undo {
                    undo.wallets.record(slot, old);
                }
                (record::Table::Wallets, slot, before)
            }
            Record::Token(token) => {
                self.symbols.insert(token.symbol.clone(), token.id);
                self.changes.supply_changed.insert(token.id);
                let row = TokenRow { record: token.as_ref().clone(), hash, at };
                let PutResult { slot, before, old } = self.tokens.put(row);
                if let Some(undo) = undo {
                    undo.tokens.record(slot, old);
                }
                (record::Table::Tokens, slot, before)
            }
            Record::WalletState(state) => {
                let slot = self.states.find(&(state.wallet, state.token));
                let known = slot.and_then(|slot| self.states.at(slot)).map(|row| row.wallet_slot);
                let find = || self.wallets.find(&state.wallet).map_or(0, |slot| slot.slot);
                let wallet_slot = known.unwrap_or_else(find);
                assert!(wallet_slot > 0, "a wallet is installed before its states");
                return self.install_state(state, hash, at, slot, wallet_slot);
            }
            Record::Transaction(_) => return,
            _ => return self.install_auxiliary(version, at, time_ms),
        };
        // A put without a newly linked predecessor replaced an existing row.
        if before.is_none() && ACCOUNT_TABLES.contains(&table) {
            self.generation = Generation::new();
        }
        self.changes.dirty.push((table, slot));
        self.changes.dirty.extend(before.map(|before| (table, before)));
    }

    fn install_auxiliary(&mut self, version: &StoredRow, at: PackedLocation, time_ms: u64) {
        let (record, height) = (&version.record, Location::from(at).height);
        let Some((table, key)) = record.table_and_key() else { return };
        let old = self.auxiliary(table).get(&key).map(|row| TimerKeys::of(&row.record));
        self.timers.replace(table, key, old.unwrap_or_default(), TimerKeys::of(record));
        if let Record::Membership(membership) = record {
            self.update_membership(membership);
        }
        if let Some((token, held)) = held_by_netting(record) {
            let old = self.auxiliary(table).get(&key).and_then(|row| held_by_netting(&row.record));
            self.adjust_circulating(token, old.map_or(0, |(_, held)| held), held);
        }
        self.update_relation_index(record, height);
        let row = AuxiliaryRow::new(key, record.clone(), version.hash, at, time_ms);
        let Some(rows) = self.auxiliary_mut(table) else { return };
        // If a damaged block names the wrong row, recovery reports the wrong state root.
        let retired = version.retired.as_ref().filter(|_| rows.find(&key).is_none());
        if let Some(slot) = retired.and_then(|retired| rows.find(&retired.key)) {
            let (old, changed) = rows.reuse(slot, row);
            self.changes.dirty.extend(changed.map(|slot| (table, slot)));
            self.relation_index.forget(&old);
            self.retirement_height = height;
            if let Some(undo) = &mut self.undo {
                undo.current().auxiliary.entry(table).or_default().retired.push((slot, old));
            }
            return;
        }
        let PutResult { slot, before, old } = rows.put(row);
        if let Some(undo) = &mut self.undo {
            undo.current().auxiliary.entry(table).or_default().record(slot, old);
        }
        self.changes.dirty.push((table, slot));
        self.changes.dirty.extend(before.map(|before| (table, before)));
    }

    /// Installs a version of a wallet state in `slot`, or in a new row if `slot` is `None`.
    pub(crate) fn install_state(
        &mut self,
        state: &WalletStateRecord,
        hash: Hash,
        at: PackedLocation,
        slot: Option<Slot>,
        wallet_slot: u32,
    ) {
        let row = StateRow {
            wallet: state.wallet,
            token: state.token,
            wallet_slot,
            balance: state.balance,
            extra: state.extra.clone(),
            version: state.version,
            hash,
            transaction: state.transaction,
            at,
        };
        let (slot, before, old) = match slot {
            Some(slot) => (slot, None, self.states.replace(slot, row)),
            None => {
                let PutResult { slot, before, old } = self.states.put(row);
                self.index_owner(state.wallet, state.token);
                (slot, before, old)
            }
        };
        self.adjust_circulating(
            state.token,
            old.as_ref().map_or(0, StateRow::worth),
            state.net_position(),
        );
        if let Some(undo) = &mut self.undo {
            undo.current().states.record(slot, old);
        }
        self.changes.dirty.push((record::Table::WalletStates, slot));
        self.changes.dirty.extend(before.map(|before| (record::Table::WalletStates, before)));
    }

    /// Ends the block and returns its changes, with each leaf listed once.
    ///
    /// # Panics
    /// Panics if the balances of a token do not add up to issued − redeemed. That indicates a bug,
    /// and no block may be produced from such a state.
    pub fn end_block(&mut self) -> BlockEffects {
        let mut dirty = std::mem::take(&mut self.changes.dirty);
        // Packing the key into one integer makes the comparison branch-free.
        dirty.sort_unstable_by_key(|(table, Slot { partition, slot })| {
            (*table as u64) << 48 | u64::from(*partition) << 32 | u64::from(*slot)
        });
        dirty.dedup();
        let leaves = self.changed_leaves(&dirty);
        let mut given = leaves
            .iter()
            .map(|leaf| (leaf.table, Slot { partition: leaf.partition, slot: leaf.slot }));
        let is_given = |changed: &(record::Table, Slot)| given.any(|leaf| leaf == *changed);
        assert!(dirty.iter().all(is_given), "every changed slot has a leaf");
        dirty.clear();
        self.changes.dirty = dirty;
        let mut touched_tokens = std::mem::take(&mut self.changes.touched_tokens);
        touched_tokens.sort_unstable();
        touched_tokens.dedup();
        touched_tokens.iter().for_each(|token| self.check_supply(*token));
        touched_tokens.clear();
        self.changes.touched_tokens = touched_tokens;
        let changed = std::mem::take(&mut self.changes.supply_changed);
        let supply = changed.into_iter().filter_map(|token| self.supply_of(token)).collect();
        let fees = std::mem::take(&mut self.changes.fees).into_iter();
        let fees = fees.map(|(token, amount)| TokenAmount { token, amount }).collect();
        self.changes.work = 0;
        self.changes.weight = 0;
        self.relation_index.free_retired();
        self.undo.iter_mut().for_each(UndoLog::end);
        BlockEffects { leaves, supply, fees }
    }

    /// Returns the existing leaves of every group that contains a changed slot. `changed` must be
    /// sorted.
    pub(crate) fn changed_leaves(&self, changed: &[(record::Table, Slot)]) -> Vec<LeafUpdate> {
        let first = |(table, slot): &(record::Table, Slot)| {
            let first = slot.slot - slot.slot % leaf_group_size(*table);
            (*table, Slot { slot: first, ..*slot })
        };
        let mut groups: Vec<(record::Table, Slot)> = changed.iter().map(first).collect();
        groups.dedup();
        let group_size = |table| leaf_group_size(table) as usize;
        let mut leaves =
            Vec::with_capacity(groups.iter().map(|(table, _)| group_size(*table)).sum());
        for chunk in groups.chunks(prefetch::PREFETCH_GROUPS) {
            self.prefetch_leaves(chunk);
            for (table, first) in chunk {
                let update = |(slot, leaf)| LeafUpdate {
                    table: *table,
                    partition: first.partition,
                    slot,
                    leaf,
                };
                leaves.extend((first.slot..).zip(self.leaf_group(*table, *first)).map(update));
            }
        }
        leaves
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
        self.changes.dirty.clear();
        self.changes.supply_changed.clear();
        self.changes.touched_tokens.clear();
        self.changes.fees.clear();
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

    /// Remembers the key of a transaction that is recorded at `time_ms`.
    pub(crate) fn remember_key(
        &mut self,
        fingerprint: Fingerprint,
        FirstOutcome { id, at, result, failed_operation }: FirstOutcome,
        time_ms: u64,
    ) {
        self.idempotency_window.insert(KeyRecord {
            fingerprint,
            expires_ms: time_ms
                + self.settings.idempotency_window_ms
                + self.settings.replay_window_ms,
            id,
            at: at.into(),
            result,
            failed_operation: failed_operation.map(|at| narrow(at, "at most 8,190 operations")),
        });
        if let Some(undo) = &mut self.undo {
            undo.current().key_partitions.push(fingerprint.partition());
        }
    }

    /// Marks a transaction id as used.
    pub(crate) fn remember_id(&mut self, key: DedupKey) {
        self.dedup_window.insert(key);
        if let Some(undo) = &mut self.undo {
            undo.current().ids.push(key);
        }
    }
}

/// Returns the decompression hint of a single-key user. This is cheap for a new user, whose key was
/// validated shortly before.
fn hint_of(access: &Access) -> KeyHint {
    match access {
        Access::Single(key) => KeyHint::for_key(key),
        Access::Shared { .. } => KeyHint::default(),
    }
}
