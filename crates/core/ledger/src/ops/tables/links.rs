//! Foreign keys to the built-in tables: finds the row that a value names.

use crate::transaction::Transaction;
use crate::transaction::relations::LinkTarget;
use kanjo_types::record::{RowKey, Table};
use kanjo_types::relation::LedgerTable;
use kanjo_types::row::Value;
use kanjo_types::{ActionId, BundleId, ClaimId, PendingId, ScheduleId, TokenId};
use std::str::FromStr;

/// Parses an id from a text value, accepting only its canonical form.
fn id_of<T: FromStr + ToString>(value: &Value) -> Option<T> {
    let Value::Text(text) = value else { return None };
    T::from_str(text).ok().filter(|id| id.to_string() == *text)
}

/// Resolves a value to a row of a built-in table, including pending writes.
pub(super) fn ledger_row(
    tx: &Transaction<'_>,
    table: LedgerTable,
    value: &Value,
) -> Option<LinkTarget> {
    match table {
        LedgerTable::Users => id_of(value).filter(|user| tx.user_known(user)).map(LinkTarget::User),
        LedgerTable::Wallets => {
            let wallet = id_of(value)?;
            tx.owner_of(wallet).map(|_| LinkTarget::Wallet(wallet))
        }
        LedgerTable::Tokens => token_named(tx, value).map(LinkTarget::Token),
        LedgerTable::PendingPayments => {
            item_target(tx, Table::PendingPayments, id_of::<PendingId>(value)?.0)
        }
        LedgerTable::Bundles => item_target(tx, Table::Bundles, id_of::<BundleId>(value)?.0),
        LedgerTable::Schedules => item_target(tx, Table::Schedules, id_of::<ScheduleId>(value)?.0),
        LedgerTable::Actions => item_target(tx, Table::Actions, id_of::<ActionId>(value)?.0),
        LedgerTable::Claims => item_target(tx, Table::Claims, id_of::<ClaimId>(value)?.0),
    }
}

fn item_target(tx: &Transaction<'_>, table: Table, id: [u8; 16]) -> Option<LinkTarget> {
    let key = RowKey::item(id);
    tx.auxiliary_record(table, key).map(|_| LinkTarget::Auxiliary(table, key))
}

fn token_named(tx: &Transaction<'_>, value: &Value) -> Option<TokenId> {
    match value {
        Value::Integer(number) => {
            let token = TokenId(u32::try_from(*number).ok()?);
            tx.token_record(token).map(|_| token)
        }
        Value::Text(symbol) => {
            let written = || {
                let mut writes = tx.staged_tokens();
                writes.find(|(_, write)| write.symbol == *symbol).map(|(token, _)| *token)
            };
            tx.committed().token_by_symbol(symbol).or_else(written)
        }
        _ => None,
    }
}
