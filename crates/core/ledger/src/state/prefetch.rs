//! Software prefetch: loads a batch's rows into the CPU cache before execution.
//!
//! Rows are scattered in memory, and one cache miss takes about as long as hashing a record. The
//! CPU overlaps independent misses as long as little work lies between them, so these functions
//! read what many transactions will need in tight loops and discard the results.

use crate::state::State;
use crate::state::resolved::StateSlots;
use crate::state::rows::UserRow;
use crate::state::table::Slot;
use kanjo_proof::state::leaf_group_size;
use kanjo_types::Access;
use kanjo_types::record::{Record, Table};
use kanjo_types::stored::Row;
use smallvec::SmallVec;
use std::hint::black_box;

/// Number of changed leaf groups that are prefetched at a time.
pub(crate) const PREFETCH_GROUPS: usize = 32;
/// Number of log entries that are prefetched at a time.
pub(crate) const PREFETCH_ENTRIES: usize = 128;
/// Number of wallet-state leaves in a group.
const STATES_PER_GROUP: u32 = leaf_group_size(Table::WalletStates);

/// Reads the given bytes. Collects all addresses first, so that no other work lies between the
/// loads.
fn touch<'a, const N: usize>(rows: impl Iterator<Item = [&'a u8; N]>) {
    let rows: SmallVec<[[&u8; N]; 32]> = rows.collect();
    black_box(rows.as_flattened().iter().fold(0, |all, byte| all ^ **byte));
}

impl State {
    /// Prefetches the keys of these users.
    pub(crate) fn prefetch_users(&self, users: &[Option<Slot>]) {
        let rows = users.iter().flatten().filter_map(|slot| self.users.at(*slot));
        let read = |row: &UserRow| {
            let is_single = matches!(row.access, Access::Single(_));
            u8::from(is_single) ^ row.sponsor.0[0] ^ row.hash.0[31]
        };
        black_box(rows.fold(0, |all, row| all ^ read(row)));
    }

    /// Prefetches the wallet states of these payments.
    pub(crate) fn prefetch_states(&self, payments: impl Iterator<Item = StateSlots>) {
        let states = payments.flatten().flatten();
        // A state spans two cache lines, and each of them holds one of these fields.
        let rows = states.filter_map(|slot| self.states.at(slot));
        touch(rows.map(|row| [&row.hash.0[0], &row.transaction.0[0], &row.wallet.0[0]]));
    }

    /// Prefetches these wallets.
    pub(crate) fn prefetch_wallet_rows(&self, wallets: &[Option<Slot>]) {
        let rows = wallets.iter().flatten().filter_map(|slot| self.wallets.at(*slot));
        black_box(rows.fold(0, |all, row| all ^ row.owner.0[0] ^ row.hash.0[0] ^ row.hash.0[31]));
    }

    /// Returns the slot of the wallet that a wallet state belongs to.
    pub(crate) fn wallet_of(&self, state: Slot) -> Option<Slot> {
        Some(Slot { slot: self.states.at(state)?.wallet_slot, ..state })
    }

    /// Prefetches the wallets that these states belong to.
    pub(crate) fn prefetch_wallets(&self, states: impl Iterator<Item = Slot>) {
        let wallet = |slot| self.wallets.at(self.wallet_of(slot)?).map(|wallet| wallet.version);
        black_box(states.filter_map(wallet).fold(0, |all, version| all ^ version));
    }

    /// Prefetches the wallet states that these rows from the log replace.
    pub(crate) fn prefetch_replaced_states<'a>(&self, rows: impl Iterator<Item = &'a Row>) {
        let keys = rows.filter_map(|row| match &row.record {
            Record::WalletState(state) => Some((state.wallet, state.token)),
            _ => None,
        });
        let found = self.states.find_all(&keys.collect::<Vec<_>>());
        let rows = found.into_iter().flatten().filter_map(|slot| self.states.at(slot));
        touch(rows.map(|row| [&row.hash.0[0], &row.transaction.0[0]]));
    }

    /// Prefetches the inputs of changed wallet-state leaf groups, which are given by their first
    /// slots: each row and its successor in key order.
    pub(crate) fn prefetch_leaves(&self, groups: &[(Table, Slot)]) {
        let states = groups.iter().filter(|(table, _)| *table == Table::WalletStates);
        let slots = states.flat_map(|(_, first)| {
            (first.slot..first.slot.saturating_add(STATES_PER_GROUP))
                .map(|slot| Slot { slot, ..*first })
        });
        let rows = slots.clone().filter_map(|slot| self.states.at(slot));
        black_box(rows.fold(0, |all, row| all ^ row.wallet.0[0] ^ row.hash.0[0] ^ row.hash.0[31]));
        let successors = slots.filter_map(|slot| self.states.successor(slot));
        let successors: SmallVec<[Slot; STATES_PER_GROUP as usize * PREFETCH_GROUPS]> =
            successors.collect();
        let rows = successors.into_iter().filter_map(|slot| self.states.at(slot));
        black_box(rows.fold(0, |all, row| all ^ row.wallet.0[0]));
    }
}
