//! Commit of a successful transaction: turns its write set into new record versions.

use crate::admission::resolved::ResolvedWallet;
use crate::execute::write_set::{StateWrite, WriteKey, WriteSet};
use crate::ledger::Ledger;
use crate::state::retirement::SlotChooser;
use crate::state::table::{Row as _, Slot};
use kanjo_types::journal::hash_journals;
use kanjo_types::record::{
    Record, RowKey, Table, TransactionRecord, UserRecord, WalletRecord, WalletStateRecord,
};
use kanjo_types::stored::{Location, Row, hash_rows};
use kanjo_types::{Hash, TokenId, UserId, WalletId};
use smallvec::SmallVec;

/// The slot of a wallet state's row (`None` if it needs a new one) and the slot of its wallet.
#[derive(Clone, Copy)]
pub(crate) struct StateLocation {
    slot: Option<Slot>,
    wallet_slot: u32,
}

impl Ledger {
    /// Creates the new record versions and installs them in the tables. `named` indicates, for each
    /// written wallet state, whether it is the next one that the operations name.
    pub(crate) fn commit(
        &mut self,
        record: &TransactionRecord,
        transaction: Hash,
        named: &[bool],
    ) -> Vec<Row> {
        self.write_set.assert_postings_explain_states();
        let at = Location { height: record.height, position: record.position };
        let write_set = std::mem::take(&mut self.write_set);
        let count = write_set.order.len() + write_set.states.iter().count();
        let mut rows = Vec::with_capacity(count);
        let slot_chooser = SlotChooser::new(&write_set, record.time_ms);
        for written in &write_set.order {
            let version = match written {
                WriteKey::User(id) => self.user_row(*id, &write_set, transaction),
                WriteKey::Wallet(id) => self.wallet_row(*id, &write_set, transaction),
                WriteKey::Token(id) => self.token_row(*id, &write_set, transaction),
                WriteKey::Auxiliary(table, key) => {
                    self.auxiliary_row(*table, *key, &write_set, transaction, &slot_chooser)
                }
            };
            if let Some(row) = version {
                self.install(&row, at, record.time_ms);
                rows.push(row);
            }
        }
        let others = rows.len();
        let mut locations: SmallVec<[StateLocation; 2]> = SmallVec::new();
        for ((key, write), named) in write_set.states.iter().zip(named) {
            let wallet = write_set.resolved_wallets.get(&key.0).copied();
            let (row, location) = self.state_row(*key, write, wallet, transaction, *named);
            rows.push(row);
            locations.push(location);
        }
        // The wallet states of one transaction do not refer to each other, so they can be hashed
        // together.
        let (_, states) = rows.split_at_mut(others);
        hash_journals(record, &write_set.postings, states);
        hash_rows(states);
        for (row, location) in states.iter().zip(locations) {
            self.install_state_row(row, location, at);
        }
        assert_eq!(rows.len(), count, "every pending write produced a version");
        self.add_fees(&write_set.fees);
        self.write_set = write_set;
        rows
    }

    /// Builds the next version of a wallet state, without its hash and that of its journal, and
    /// returns it with its slots.
    pub(crate) fn state_row(
        &self,
        (wallet, token): (WalletId, TokenId),
        write: &StateWrite,
        resolved: Option<ResolvedWallet>,
        transaction: Hash,
        named: bool,
    ) -> (Row, StateLocation) {
        let resolved = resolved.or_else(|| self.wallet_at(wallet, self.wallets.find(&wallet)?));
        #[allow(clippy::expect_used)] // Operations write only states of existing wallets.
        let resolved = resolved.expect("the wallet of a written state exists");
        let before = write.before;
        let location = StateLocation {
            slot: before.map(|before| before.slot),
            wallet_slot: resolved.slot.slot,
        };
        let record = Record::WalletState(WalletStateRecord {
            wallet,
            token,
            version: before.map_or(0, |before| before.version) + 1,
            balance: write.balance,
            extra: write.extra.canonical(),
            previous: before.map_or(Hash::ZERO, |before| before.hash),
            transaction,
            wallet_record: resolved.hash,
            journal: Hash::ZERO,
        });
        let previous_at = before.map_or_else(Location::default, |before| before.at);
        (Row { hash: Hash::ZERO, record, previous_at, implied: named, retired: None }, location)
    }

    /// Installs a row built by [`Ledger::state_row`], which must have been hashed since.
    pub(crate) fn install_state_row(&mut self, row: &Row, location: StateLocation, at: Location) {
        if let Record::WalletState(state) = &row.record {
            self.install_state(state, row.hash, at.into(), location.slot, location.wallet_slot);
        }
    }

    fn user_row(&self, id: UserId, write_set: &WriteSet, transaction: Hash) -> Option<Row> {
        let write = write_set.users.get(&id)?;
        let old = self.users.get(&id);
        let record = Record::User(UserRecord {
            id,
            version: old.map_or(0, |row| row.version) + 1,
            access: write.access.clone(),
            sponsor: write.sponsor,
            previous: old.map_or(Hash::ZERO, |row| row.hash),
            transaction,
        });
        let previous_at = old.map_or_else(Location::default, |row| row.at.into());
        Some(Row::new(record, previous_at))
    }

    fn wallet_row(&self, id: WalletId, write_set: &WriteSet, transaction: Hash) -> Option<Row> {
        let write = write_set.wallets.get(&id)?;
        let owner = self.users.get(&write.owner)?;
        let record = Record::Wallet(WalletRecord {
            id,
            version: 1,
            owner: write.owner,
            number: write.number,
            previous: Hash::ZERO,
            transaction,
            owner_record: owner.hash(),
        });
        Some(Row::new(record, Location::default()))
    }

    fn token_row(&self, id: TokenId, write_set: &WriteSet, transaction: Hash) -> Option<Row> {
        let mut record = write_set.tokens.get(&id)?.clone();
        let issuer = self.users.get(&record.issuer)?;
        record.transaction = transaction;
        record.issuer_record = issuer.hash();
        let old = self.tokens.get(&id);
        let previous_at = old.map_or_else(Location::default, |row| row.at.into());
        Some(Row::new(Record::Token(record.into()), previous_at))
    }

    fn auxiliary_row(
        &self,
        table: Table,
        key: RowKey,
        write_set: &WriteSet,
        transaction: Hash,
        slot_chooser: &SlotChooser<'_>,
    ) -> Option<Row> {
        let mut record = write_set.auxiliary.get(&(table, key))?.clone();
        record.links_mut()?.transaction = transaction;
        // A version that repeats an earlier one brings its links along.
        if let Record::Row(row) = &mut record
            && row.references.is_empty()
        {
            row.references = self.references(row, write_set);
        }
        let old = self.auxiliary(table).get(&key);
        let previous_at = old.map_or_else(Location::default, |row| row.location());
        let retired = if old.is_none() { slot_chooser.choose(self, table, key) } else { None };
        Some(Row { retired: retired.map(Box::new), ..Row::new(record, previous_at) })
    }
}
