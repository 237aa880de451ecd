//! Hash links of foreign keys: each row stores, per foreign key, the hash of the referenced record
//! as it is after the transaction.
//!
//! Rows are therefore committed in topological order, after the rows that they reference. In a
//! reference cycle, the row committed first links to the other's version from before the
//! transaction, or to zero.

use super::{Origin, possible_rows, relation_of};
use crate::execute::write_set::{WriteKey, WriteSet};
use crate::ledger::Ledger;
use crate::state::table::Row as _;
use kanjo_types::record::{Record, RowKey, Table};
use kanjo_types::relation::LedgerTable;
use kanjo_types::row::{RowRecord, Value};
use kanjo_types::{
    ActionId, BundleId, ClaimId, Hash, PendingId, ScheduleId, TokenId, UserId, WalletId,
};
use std::collections::{BTreeMap, BTreeSet};
use std::str::FromStr;

/// The target of a row's foreign key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LinkTarget {
    /// No target, because one of the key's columns is null.
    Null,
    /// A user.
    User(UserId),
    /// A wallet.
    Wallet(WalletId),
    /// A token.
    Token(TokenId),
    /// A row of an auxiliary table.
    Auxiliary(Table, RowKey),
}

/// Parses an id from a text value, accepting only its canonical form.
fn id_of<T: FromStr + ToString>(value: &Value) -> Option<T> {
    let Value::Text(text) = value else { return None };
    T::from_str(text).ok().filter(|id| id.to_string() == *text)
}

/// The length of the text form of an item's id.
const ITEM_ID_LEN: usize = 36;

/// Returns the row of the item whose id a value is.
fn item_of(value: &Value) -> Option<(Table, RowKey)> {
    let Value::Text(text) = value else { return None };
    let (table, id) = match text.get(..4).filter(|_| text.len() == ITEM_ID_LEN)? {
        "kjp1" => (Table::PendingPayments, text.parse::<PendingId>().ok()?.0),
        "kjb1" => (Table::Bundles, text.parse::<BundleId>().ok()?.0),
        "kjs1" => (Table::Schedules, text.parse::<ScheduleId>().ok()?.0),
        "kja1" => (Table::Actions, text.parse::<ActionId>().ok()?.0),
        "kjc1" => (Table::Claims, text.parse::<ClaimId>().ok()?.0),
        _ => return None,
    };
    Some((table, RowKey::item(id)))
}

/// Returns the items whose ids a record gives to rows of a user table, now or after a lease. Unlike
/// the targets of foreign keys, these do not depend on another record.
pub(crate) fn mentioned_items(record: &Record) -> impl Iterator<Item = (Table, RowKey)> {
    let row = if let Record::Row(row) = record { Some(row) } else { None };
    let values = row.and_then(|row| row.values.as_ref());
    let replaced = row.and_then(|row| row.replaced()).map(|old| &old.values);
    let columns =
        relation_of(record).into_iter().flat_map(possible_rows).flat_map(|it| &it.columns);
    let added = columns.filter_map(|column| column.added.as_ref());
    values.into_iter().chain(replaced).flatten().chain(added).filter_map(item_of)
}

impl Ledger {
    /// Resolves a value to a row of a built-in table, including pending writes.
    pub(super) fn ledger_row(&self, table: LedgerTable, value: &Value) -> Option<LinkTarget> {
        match table {
            LedgerTable::Users => {
                id_of(value).filter(|user| self.user_known(user)).map(LinkTarget::User)
            }
            LedgerTable::Wallets => {
                let wallet = id_of(value)?;
                self.owner_of(wallet).map(|_| LinkTarget::Wallet(wallet))
            }
            LedgerTable::Tokens => self.token_named(value).map(LinkTarget::Token),
            LedgerTable::PendingPayments => {
                self.item(Table::PendingPayments, id_of::<PendingId>(value)?.0)
            }
            LedgerTable::Bundles => self.item(Table::Bundles, id_of::<BundleId>(value)?.0),
            LedgerTable::Schedules => self.item(Table::Schedules, id_of::<ScheduleId>(value)?.0),
            LedgerTable::Actions => self.item(Table::Actions, id_of::<ActionId>(value)?.0),
            LedgerTable::Claims => self.item(Table::Claims, id_of::<ClaimId>(value)?.0),
        }
    }

    fn item(&self, table: Table, id: [u8; 16]) -> Option<LinkTarget> {
        let key = RowKey::item(id);
        self.auxiliary_record(table, key).map(|_| LinkTarget::Auxiliary(table, key))
    }

    fn token_named(&self, value: &Value) -> Option<TokenId> {
        match value {
            Value::Integer(number) => {
                let token = TokenId(u32::try_from(*number).ok()?);
                self.token_record(token).map(|_| token)
            }
            Value::Text(symbol) => {
                let written = || {
                    let mut writes = self.write_set.tokens.iter();
                    writes.find(|(_, write)| write.symbol == *symbol).map(|(token, _)| *token)
                };
                self.symbols.get(symbol).copied().or_else(written)
            }
            _ => None,
        }
    }

    /// Returns the hash links of a written row, whose targets must already be installed.
    pub(crate) fn references(&self, row: &RowRecord, writes: &WriteSet) -> Vec<Hash> {
        let relation = self.auxiliary_hash(Table::Relations, RowKey::relation(row.relation));
        let links = writes.relations.links.get(&row.key).into_iter().flatten();
        let hash_of = |link: &LinkTarget| match link {
            LinkTarget::Null => None,
            LinkTarget::User(user) => self.users.get(user).map(|row| row.hash()),
            LinkTarget::Wallet(wallet) => self.wallets.get(wallet).map(|row| row.hash()),
            LinkTarget::Token(token) => self.tokens.get(token).map(|row| row.hash()),
            LinkTarget::Auxiliary(table, key) => Some(self.auxiliary_hash(*table, *key)),
        };
        let targets = links.map(|link| hash_of(link).unwrap_or(Hash::ZERO));
        std::iter::once(relation).chain(targets).collect()
    }

    /// Moves the written rows to the end of the commit order, referenced rows first.
    pub(super) fn order_rows(&mut self) {
        let is_row = |entry: &WriteKey| matches!(entry, WriteKey::Auxiliary(Table::Rows, _));
        let order = std::mem::take(&mut self.write_set.order);
        let (rows, others): (Vec<_>, Vec<_>) = order.into_iter().partition(is_row);
        let rows = rows.into_iter().filter_map(|entry| match entry {
            WriteKey::Auxiliary(_, key) => Some(key),
            _ => None,
        });
        let writes = &self.write_set.relations;
        let sorted = sorted(rows, &writes.rows, &writes.links).into_iter();
        let sorted = sorted.map(|key| WriteKey::Auxiliary(Table::Rows, key));
        self.write_set.order = others.into_iter().chain(sorted).collect();
    }
}

/// Sorts `rows` topologically, so that each follows the rows it links to, and otherwise keeps their
/// order.
fn sorted(
    rows: impl Iterator<Item = RowKey>,
    written: &BTreeMap<RowKey, Origin>,
    links: &BTreeMap<RowKey, Vec<LinkTarget>>,
) -> Vec<RowKey> {
    let targets = |row: &RowKey| -> Vec<RowKey> {
        let links = links.get(row).into_iter().flatten();
        let targets = links.filter_map(|link| match link {
            LinkTarget::Auxiliary(Table::Rows, key) if written.contains_key(key) => Some(*key),
            _ => None,
        });
        // Reversed, because the targets are popped from the end below.
        let mut targets: Vec<RowKey> = targets.collect();
        targets.reverse();
        targets
    };
    let mut seen = BTreeSet::new();
    let mut sorted = Vec::with_capacity(written.len());
    for row in rows {
        if !seen.insert(row) {
            continue;
        }
        // Depth-first search stack: each row with its unvisited targets.
        let mut path = vec![(row, targets(&row))];
        while let Some((row, open)) = path.last_mut() {
            match open.pop() {
                Some(target) if seen.insert(target) => path.push((target, targets(&target))),
                Some(_) => {}
                None => {
                    sorted.push(*row);
                    path.pop();
                }
            }
        }
    }
    sorted
}
