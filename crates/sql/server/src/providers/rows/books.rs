//! The tables of the tokens' books, and of the agreements between banks.

use super::super::keys::{KeyEncoding, KeyPart};
use super::super::values::{Kind, Value};
use super::zones::{TOKEN, number, table};
use super::{RowTable, WALLET_AND_TOKEN, column, optional, table_mismatch};
use kanjo_types::books::CATEGORY_SEPARATOR;
use kanjo_types::interbank::SettlementMode;
use kanjo_types::record::{Record, Table};

pub(super) fn tables() -> [RowTable; 6] {
    [books(), categories(), classifications(), accruals(), closes(), agreements()]
}

/// Many applications have tables named `books` and `categories`, so these two have longer names.
fn books() -> RowTable {
    let columns = [
        column("token", Kind::Bigint, of!(Books, it => Value::token(it.token))),
        column("time_zone", Kind::Text, of!(Books, it => Value::text(&it.time_zone))),
        column("default_category", Kind::Text, of!(Books, it => Value::text(&it.default_category))),
        column("categories", Kind::Bigint, of!(Books, it => number(it.categories))),
        optional(
            "closed_through",
            Kind::Date,
            of!(Books, it => Value::option(it.closed_through, Value::Date)),
        ),
        column("backdated_height", Kind::Bigint, of!(Books, it => number(it.backdated_height))),
    ];
    table("token_books", Table::Books, &[TOKEN], columns)
}

fn parent_of(category: &str) -> Value {
    Value::option(category.rsplit_once(CATEGORY_SEPARATOR), |(parent, _)| Value::text(parent))
}

fn categories() -> RowTable {
    let columns = [
        column("token", Kind::Bigint, of!(Category, it => Value::token(it.token))),
        column("category", Kind::Text, of!(Category, it => Value::text(&it.category))),
        optional("parent", Kind::Text, of!(Category, it => parent_of(&it.category))),
        column("normal_side", Kind::Text, of!(Category, it => Value::name(&it.normal_side))),
    ];
    table("chart_categories", Table::Categories, &[TOKEN], columns)
}

fn classifications() -> RowTable {
    let columns = [
        column("wallet", Kind::Text, of!(Classification, it => Value::text(it.wallet))),
        column("token", Kind::Bigint, of!(Classification, it => Value::token(it.token))),
        column("category", Kind::Text, of!(Classification, it => Value::text(&it.category))),
        column("normal_side", Kind::Text, of!(Classification, it => Value::name(&it.normal_side))),
        column("since", Kind::Date, of!(Classification, it => Value::Date(it.since))),
    ];
    table("classifications", Table::Classifications, WALLET_AND_TOKEN, columns)
}

fn accruals() -> RowTable {
    let columns = [
        column("wallet", Kind::Text, of!(Accrual, it => Value::text(it.wallet))),
        column("token", Kind::Bigint, of!(Accrual, it => Value::token(it.token))),
        optional(
            "paid_through",
            Kind::Date,
            of!(Accrual, it => Value::option(it.paid_through, Value::Date)),
        ),
        optional(
            "charged_through",
            Kind::Date,
            of!(Accrual, it => Value::option(it.charged_through, Value::Date)),
        ),
    ];
    table("accruals", Table::Accruals, WALLET_AND_TOKEN, columns)
}

fn closes() -> RowTable {
    let columns = [
        column("token", Kind::Bigint, of!(Close, it => Value::token(it.token))),
        column("through", Kind::Date, of!(Close, it => Value::Date(it.through))),
        column("trial_balance", Kind::Text, of!(Close, it => Value::text(it.trial_balance))),
        column("action", Kind::Text, of!(Close, it => Value::text(it.action))),
        column("lines", Kind::Text, of!(Close, it => Value::json(&it.lines))),
    ];
    table("closed_periods", Table::Closes, &[TOKEN], columns)
}

fn netting_of(mode: SettlementMode) -> Value {
    if let SettlementMode::Confidential(id) = mode { Value::text(id) } else { Value::Null }
}

fn agreements() -> RowTable {
    let columns = [
        column("token", Kind::Bigint, of!(Interbank, it => Value::token(it.token))),
        column("other_token", Kind::Bigint, of!(Interbank, it => Value::token(it.other))),
        column("enabled", Kind::Boolean, of!(Interbank, it => Value::Boolean(it.terms.enabled))),
        column(
            "credit_limit_minor",
            Kind::Units,
            of!(Interbank, it => Value::units(it.terms.limit)),
        ),
        column(
            "settlement_token",
            Kind::Bigint,
            of!(Interbank, it => Value::token(it.terms.settlement_token)),
        ),
        column("wallet", Kind::Text, of!(Interbank, it => Value::text(it.terms.wallet))),
        column("mode", Kind::Text, of!(Interbank, it => Value::name(&it.terms.mode))),
        optional("netting", Kind::Text, of!(Interbank, it => netting_of(it.terms.mode))),
        column("sent_minor", Kind::Units, of!(Interbank, it => Value::units(it.sent.total))),
        column(
            "sent_settled_minor",
            Kind::Units,
            of!(Interbank, it => Value::units(it.sent.settled)),
        ),
        column(
            "received_minor",
            Kind::Units,
            of!(Interbank, it => Value::units(it.received.total)),
        ),
        column(
            "received_settled_minor",
            Kind::Units,
            of!(Interbank, it => Value::units(it.received.settled)),
        ),
        column("prefunded_minor", Kind::Units, of!(Interbank, it => Value::units(it.prefunded))),
        column(
            "unsettled_minor",
            Kind::Units,
            of!(Interbank, it => Value::Signed(it.unsettled(), 0)),
        ),
    ];
    let key = &[TOKEN, KeyPart { column: "other_token", encoding: KeyEncoding::Number32 }];
    table("interbank_agreements", Table::InterbankAgreements, key, columns)
}
