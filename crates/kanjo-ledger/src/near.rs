//! Reading rows shortly before they are needed.
//!
//! Rows are anywhere in memory, and waiting for one takes as long as hashing a record. The
//! processor waits for several at the same time, as long as little is done between them. So what
//! many transactions need is read first, in short loops whose results nobody wants.

use crate::admission::Verified;
use crate::ledger::Ledger;
use crate::rows::UserRow;
use crate::table::Slot;
use kanjo_proof::state::leaves_together;
use kanjo_types::Access;
use kanjo_types::record::{Record, Table};
use kanjo_types::stored::Row;
use smallvec::SmallVec;
use std::hint::black_box;

/// Groups of changed leaves that are read ahead at a time.
pub(crate) const GROUPS: usize = 32;
/// Entries of the log that are read ahead at a time.
pub(crate) const ENTRIES: usize = 128;
/// Leaves of wallet states in a group.
const STATES: u32 = leaves_together(Table::WalletStates);

/// Reads bytes wherever they are. First all places are found, so that nothing at all is done
/// between the reads.
fn touch<'a, const N: usize>(rows: impl Iterator<Item = [&'a u8; N]>) {
    let rows: SmallVec<[[&u8; N]; 32]> = rows.collect();
    black_box(rows.as_flattened().iter().fold(0, |all, byte| all ^ **byte));
}

impl Ledger {
    /// The keys of these users, as far as they are in memory.
    pub(crate) fn bring_users_nearer(&self, users: &[Option<Slot>]) {
        let rows = users.iter().flatten().filter_map(|slot| self.users.in_memory(*slot));
        let read = |row: &UserRow| {
            let is_single = matches!(row.access, Access::Single(_));
            u8::from(is_single) ^ row.sponsor.0[0] ^ row.hash.0[31]
        };
        black_box(rows.fold(0, |all, row| all ^ read(row)));
    }

    /// What these payments need and [did not find](crate::found) before: wallet states, and
    /// whether their ids are remembered.
    pub(crate) fn bring_payments_nearer(&self, payments: &[&Verified]) {
        let states = payments.iter().flat_map(|payment| payment.places()).flatten();
        // A state takes two lines of the cache, and one of these is in each.
        let rows = states.filter_map(|slot| self.states.at(slot));
        touch(rows.map(|row| [&row.hash.0[0], &row.transaction.0[0], &row.wallet.0[0]]));
        // A member that catches up found these long ago.
        black_box(payments.iter().fold(0, |all, payment| all ^ payment.found().some_bytes()));
        self.replay.bring_nearer(payments.iter().map(|payment| payment.prepared()));
    }

    /// These wallets, as far as they are in memory.
    pub(crate) fn bring_wallets_in_memory_nearer(&self, wallets: &[Option<Slot>]) {
        let rows = wallets.iter().flatten().filter_map(|slot| self.wallets.in_memory(*slot));
        black_box(rows.fold(0, |all, row| all ^ row.owner.0[0] ^ row.hash.0[0] ^ row.hash.0[31]));
    }

    /// Where the wallet is that has this state.
    pub(crate) fn wallet_of(&self, state: Slot) -> Option<Slot> {
        Some(Slot { slot: self.states.at(state)?.wallet_slot, ..state })
    }

    /// The wallets that have these states.
    pub(crate) fn bring_wallets_nearer(&self, states: impl Iterator<Item = Slot>) {
        let wallet = |slot| self.wallets.at(self.wallet_of(slot)?).map(|wallet| wallet.version);
        black_box(states.filter_map(wallet).fold(0, |all, version| all ^ version));
    }

    /// The wallet states of which these rows of the log are newer versions.
    pub(crate) fn bring_replaced_nearer<'a>(&self, rows: impl Iterator<Item = &'a Row>) {
        let keys = rows.filter_map(|row| match &row.record {
            Record::WalletState(state) => Some((state.wallet, state.token)),
            _ => None,
        });
        let found = self.states.find_all(&keys.collect::<Vec<_>>());
        let rows = found.into_iter().flatten().filter_map(|slot| self.states.at(slot));
        touch(rows.map(|row| [&row.hash.0[0], &row.transaction.0[0]]));
    }

    /// What the leaves of changed wallet states are made of, and those beside them (`groups` by
    /// their first slots): the rows, and those behind them.
    pub(crate) fn bring_leaves_nearer(&self, groups: &[(Table, Slot)]) {
        let states = groups.iter().filter(|(table, _)| *table == Table::WalletStates);
        let slots = states.flat_map(|(_, first)| {
            (first.slot..first.slot.saturating_add(STATES)).map(|slot| Slot { slot, ..*first })
        });
        let rows = slots.clone().filter_map(|slot| self.states.at(slot));
        black_box(rows.fold(0, |all, row| all ^ row.wallet.0[0] ^ row.hash.0[0] ^ row.hash.0[31]));
        let behind = slots.filter_map(|slot| self.states.following(slot));
        let behind: SmallVec<[Slot; STATES as usize * GROUPS]> = behind.collect();
        let rows = behind.into_iter().filter_map(|slot| self.states.at(slot));
        black_box(rows.fold(0, |all, row| all ^ row.wallet.0[0]));
    }
}
