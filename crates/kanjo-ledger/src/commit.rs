//! What a transaction that passed makes: new versions from the scratch pad.

use crate::found::FoundWallet;
use crate::ledger::Ledger;
use crate::scratch::{Scratch, StateDraft, Touched};
use crate::table::{Row as _, Slot};
use kanjo_types::record::{Record, RowKey, Table, UserRecord, WalletRecord, WalletStateRecord};
use kanjo_types::stored::{Location, Row, hash_rows};
use kanjo_types::{Few, Hash, TokenId, UserId, WalletId};
use smallvec::SmallVec;

fn row(record: Record, previous_at: Location) -> Row {
    Row { hash: record.hash(), record, previous_at, named: false }
}

/// Where a wallet state has its row (`None`: it gets a new one), and its wallet's slot.
#[derive(Clone, Copy)]
pub(crate) struct StatePlace {
    slot: Option<Slot>,
    wallet_slot: u32,
}

impl Ledger {
    /// Makes the new versions and takes them into the tables. `named` says of each drafted wallet
    /// state whether it is the next that the operations name.
    pub(crate) fn commit(
        &mut self,
        at: Location,
        transaction: Hash,
        named: &[bool],
    ) -> Few<[Row; 2]> {
        let scratch = std::mem::take(&mut self.scratch);
        let count = scratch.order.len() + scratch.states.iter().count();
        let mut rows = Few::with_capacity(count);
        for touched in &scratch.order {
            let made = match touched {
                Touched::User(id) => self.user_row(*id, &scratch, transaction),
                Touched::Wallet(id) => self.wallet_row(*id, &scratch, transaction),
                Touched::Token(id) => self.token_row(*id, &scratch, transaction),
                Touched::Standing(table, key) => {
                    self.standing_row(*table, *key, &scratch, transaction)
                }
            };
            if let Some(row) = made {
                self.install(&row.record, row.hash, at);
                rows.push(row);
            }
        }
        let others = rows.len();
        let mut places: SmallVec<[StatePlace; 2]> = SmallVec::new();
        for ((key, draft), named) in scratch.states.iter().zip(named) {
            let wallet = scratch.found_wallets.get(&key.0).copied();
            let (row, place) = self.state_row(*key, draft, wallet, transaction, *named);
            rows.push(row);
            places.push(place);
        }
        // States of a transaction don't refer to each other: those of a batch are hashed together.
        let states = rows.get_mut(others..).unwrap_or_default();
        hash_rows(states);
        for (row, place) in states.iter().zip(places) {
            self.install_state_row(row, place, at);
        }
        assert_eq!(rows.len(), count, "every draft made a version");
        self.relation_index.changing.clear();
        self.count_fees(&scratch.fees);
        self.scratch = scratch;
        rows
    }

    /// The next version of a wallet state, not hashed yet, and where it goes.
    pub(crate) fn state_row(
        &self,
        (wallet, token): (WalletId, TokenId),
        draft: &StateDraft,
        found: Option<FoundWallet>,
        transaction: Hash,
        named: bool,
    ) -> (Row, StatePlace) {
        let found = found.or_else(|| self.wallet_at(wallet, self.wallets.find(&wallet)?));
        #[allow(clippy::expect_used)] // No operation drafts a state of a wallet that is not there.
        let found = found.expect("a state's wallet was found before");
        let before = draft.before;
        let place =
            StatePlace { slot: before.map(|before| before.slot), wallet_slot: found.slot.slot };
        let record = Record::WalletState(WalletStateRecord {
            wallet,
            token,
            version: before.map_or(0, |before| before.version) + 1,
            balance: draft.balance,
            extra: draft.extra.canonical(),
            previous: before.map_or(Hash::ZERO, |before| before.hash),
            transaction,
            wallet_record: found.hash,
        });
        let previous_at = before.map_or_else(Location::default, |before| before.at);
        (Row { hash: Hash::ZERO, record, previous_at, named }, place)
    }

    /// Takes what [`Ledger::state_row`] made, hashed by now, into the table.
    pub(crate) fn install_state_row(&mut self, row: &Row, place: StatePlace, at: Location) {
        if let Record::WalletState(state) = &row.record {
            self.install_state(state, row.hash, at.into(), place.slot, place.wallet_slot);
        }
    }

    fn user_row(&self, id: UserId, scratch: &Scratch, transaction: Hash) -> Option<Row> {
        let draft = scratch.users.get(&id)?;
        let old = self.users.get(&id);
        let old = old.as_deref();
        let record = Record::User(UserRecord {
            id,
            version: old.map_or(0, |row| row.version) + 1,
            access: draft.access.clone(),
            sponsor: draft.sponsor,
            previous: old.map_or(Hash::ZERO, |row| row.hash),
            transaction,
        });
        let previous_at = old.map_or_else(Location::default, |row| row.at.into());
        Some(row(record, previous_at))
    }

    fn wallet_row(&self, id: WalletId, scratch: &Scratch, transaction: Hash) -> Option<Row> {
        let draft = scratch.wallets.get(&id)?;
        let owner = self.users.get(&draft.owner)?;
        let record = Record::Wallet(WalletRecord {
            id,
            version: 1,
            owner: draft.owner,
            number: draft.number,
            previous: Hash::ZERO,
            transaction,
            owner_record: owner.hash(),
        });
        Some(row(record, Location::default()))
    }

    fn token_row(&self, id: TokenId, scratch: &Scratch, transaction: Hash) -> Option<Row> {
        let mut record = scratch.tokens.get(&id)?.clone();
        let issuer = self.users.get(&record.issuer)?;
        record.transaction = transaction;
        record.issuer_record = issuer.hash();
        let old = self.tokens.get(&id);
        let previous_at = old.map_or_else(Location::default, |row| row.at.into());
        Some(row(Record::Token(record.into()), previous_at))
    }

    fn standing_row(
        &self,
        table: Table,
        key: RowKey,
        scratch: &Scratch,
        transaction: Hash,
    ) -> Option<Row> {
        let mut record = scratch.standing.get(&(table, key))?.clone();
        record.links_mut()?.transaction = transaction;
        if let Record::Row(row) = &mut record {
            row.references = self.references(row, scratch);
        }
        let old = self.standing(table).get(&key);
        let previous_at = old.map_or_else(Location::default, |row| row.made_at());
        Some(row(record, previous_at))
    }
}
