//! The table `kanjo.movements`: all money that entered or left a wallet, and the attempts that
//! failed, with the kinds, names and decimal amounts of the Wallets Manager's API.

use super::payments::{COLUMNS, Column, Definition, LABEL_COLUMNS};
use super::values::{Kind, Value};
use std::sync::LazyLock;

/// The columns that `payment_statuses` has too, and that come first.
const SHARED: [&str; 15] = [
    "id",
    "status",
    "failure",
    "transaction_id",
    "height",
    "position",
    "time",
    "value_date",
    "kind",
    "token",
    "symbol",
    "from_wallet",
    "to_wallet",
    "payer_token",
    "reference",
];

const OWN: [Column; 6] = [
    ("amount", Kind::Display, true, |it| it.decimal(it.movement.posting.amount)),
    ("fee", Kind::Display, true, |it| it.decimal(it.movement.fee())),
    ("refunded", Kind::Display, true, |it| it.decimal(it.returns.refunded)),
    ("reversed", Kind::Display, true, |it| it.decimal(it.returns.reversed)),
    ("unrecovered", Kind::Display, true, |it| it.decimal(it.returns.unrecovered)),
    ("item", Kind::Text, true, |it| Value::option(it.movement.item(), Value::text)),
];

pub(super) static MOVEMENTS: LazyLock<Definition> = LazyLock::new(|| {
    let shared = COLUMNS.iter().filter(|(name, ..)| SHARED.contains(name));
    let label = COLUMNS.iter().skip(COLUMNS.len() - LABEL_COLUMNS);
    Definition::new("movements", shared.chain(&OWN).chain(label).copied().collect(), true)
});
