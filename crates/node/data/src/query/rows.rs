//! Row lookup by table and key, for any table.

use kanjo_api::keys::split_key;
use kanjo_auth::policy::Rows;
use kanjo_ledger::Ledger;
use kanjo_ledger::state::table::{Row as _, Slot};
use kanjo_types::record::{CoreTable, RowKey, Table};
use kanjo_types::stored::{Location, Row};
use kanjo_types::{ClientId, Hash, Record, RelationId, TokenId, UserId, WalletId};
use std::borrow::Cow;
use std::cell::RefCell;
use std::collections::BTreeMap;

/// The ledger's current rows, for the authorisation rule.
pub struct LedgerRows<'a>(pub &'a Ledger);

impl LedgerRows<'_> {
    /// Returns whether no user table or view was ever created. They are numbered from 1.
    pub fn has_no_relations(&self) -> bool {
        self.record(Table::Relations, RowKey::relation(RelationId(1))).is_none()
    }
}

impl Rows for LedgerRows<'_> {
    fn owner(&self, wallet: WalletId) -> Option<UserId> {
        self.0.wallets().get(&wallet).map(|row| row.owner)
    }

    fn record(&self, table: Table, key: RowKey) -> Option<Cow<'_, Record>> {
        let rows = table.as_core().is_none().then(|| self.0.auxiliary(table))?;
        rows.get(&key).map(|row| Cow::Borrowed(&row.record))
    }

    fn zone(&self, name: &str) -> Option<ClientId> {
        super::zones::clients(self.0).find(|client| client.name == name).map(|client| client.id)
    }

    fn issuer(&self, token: TokenId) -> Option<UserId> {
        self.0.tokens().get(&token).map(|row| row.record.issuer)
    }

    fn hides_totals(&self, token: TokenId) -> bool {
        self.0.hides_totals(token)
    }
}

/// For each token, whether one client is its officer. A scan of everyone's transactions thus looks
/// up a token's roles once. It must not outlive the scan, because a role can end.
#[derive(Default)]
pub(crate) struct RoleCache(RefCell<BTreeMap<TokenId, bool>>);

/// The ledger's current rows, with the roles of one client from a cache.
pub(crate) struct WithRoleCache<'a>(pub(crate) LedgerRows<'a>, pub(crate) &'a RoleCache);

impl Rows for WithRoleCache<'_> {
    fn owner(&self, wallet: WalletId) -> Option<UserId> {
        self.0.owner(wallet)
    }

    fn record(&self, table: Table, key: RowKey) -> Option<Cow<'_, Record>> {
        self.0.record(table, key)
    }

    fn zone(&self, name: &str) -> Option<ClientId> {
        self.0.zone(name)
    }

    fn issuer(&self, token: TokenId) -> Option<UserId> {
        self.0.issuer(token)
    }

    fn hides_totals(&self, token: TokenId) -> bool {
        self.0.hides_totals(token)
    }

    fn has_officer(&self, token: TokenId, users: &[UserId]) -> bool {
        *self.1.0.borrow_mut().entry(token).or_insert_with(|| self.0.has_officer(token, users))
    }
}

/// Current rows, and the items that a transaction wrote, which may have been retired since.
#[expect(missing_docs, reason = "names and types describe the rest")]
pub struct WithWrittenItems<'a> {
    pub rows: &'a dyn Rows,
    pub written: &'a [Row],
}

impl Rows for WithWrittenItems<'_> {
    fn owner(&self, wallet: WalletId) -> Option<UserId> {
        self.rows.owner(wallet)
    }

    fn record(&self, table: Table, key: RowKey) -> Option<Cow<'_, Record>> {
        self.rows.record(table, key).or_else(|| {
            let written = if table.retires_items() { self.written } else { &[] };
            let row =
                written.iter().find(|row| row.record.table_and_key() == Some((table, key)))?;
            Some(Cow::Borrowed(&row.record))
        })
    }

    fn zone(&self, name: &str) -> Option<ClientId> {
        self.rows.zone(name)
    }

    fn issuer(&self, token: TokenId) -> Option<UserId> {
        self.rows.issuer(token)
    }

    fn hides_totals(&self, token: TokenId) -> bool {
        self.rows.hides_totals(token)
    }
}

/// Returns the token number at the start of a key.
pub fn token_of(key: RowKey) -> TokenId {
    let number = key.0.0.first_chunk::<4>().copied().unwrap_or_default();
    TokenId(u32::from_be_bytes(number))
}

/// Returns the location of a row's newest version.
pub fn newest_location(ledger: &Ledger, table: Table, key: RowKey) -> Option<Location> {
    let (id, token) = split_key(key);
    let (found, at) = match table.as_core() {
        Some(CoreTable::Users) => {
            ledger.users().get(&UserId(id)).map(|row| (RowKey::user(row.id), row.location()))
        }
        Some(CoreTable::Wallets) => {
            ledger.wallets().get(&WalletId(id)).map(|row| (RowKey::wallet(row.id), row.location()))
        }
        Some(CoreTable::Tokens) => ledger
            .tokens()
            .get(&token_of(key))
            .map(|row| (RowKey::token(row.record.id), row.location())),
        Some(CoreTable::WalletStates) => ledger
            .states()
            .get(&(WalletId(id), token))
            .map(|row| (RowKey::wallet_state(row.wallet, row.token), row.location())),
        None => ledger.auxiliary(table).get(&key).map(|row| (row.key, row.location())),
    }?;
    // The key may have extra bytes after the id.
    (found == key).then_some(at)
}

/// Returns the slot of a row, which all its versions share.
pub(crate) fn slot_of(ledger: &Ledger, table: Table, key: RowKey) -> Option<Slot> {
    ledger.leaves_of(table).find(key).map(|found| found.slot)
}

/// Parses a key from 64 hexadecimal digits.
pub fn key_of_hex(text: &str) -> Option<RowKey> {
    text.parse::<Hash>().ok().map(RowKey)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tables_have_the_names_of_their_records() {
        for table in Table::ALL {
            let name = table.name();
            assert_eq!(Table::from_name(name), Some(table), "{name}");
        }
        assert_eq!(Table::WalletStates.name(), "wallet_states");
        assert_eq!(Table::from_name("WalletStates"), None);
        assert_eq!(Table::from_name("transactions"), None);
    }

    #[test]
    fn keys_split_into_id_and_token() {
        let (wallet, token) = (WalletId([9; 16]), TokenId(0x0102_0304));
        assert_eq!(split_key(RowKey::wallet_state(wallet, token)), (wallet.0, token));
        assert_eq!(token_of(RowKey::token(token)), token);
    }
}
