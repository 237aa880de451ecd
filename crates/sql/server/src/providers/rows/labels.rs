//! The tables of labels, external ids, refunds and closed wallets.

use super::super::keys::{KeyEncoding, KeyPart};
use super::super::values::{Kind, Value};
use super::{RowTable, column, optional, table_mismatch, with_links};
use kanjo_types::label::LabelSubject;
use kanjo_types::record::{Record, Table};

/// Returns the id of a user or wallet, or of a payment's transaction.
fn id_of(subject: LabelSubject) -> Value {
    match subject {
        LabelSubject::User(user) => Value::text(user),
        LabelSubject::Wallet(wallet) => Value::text(wallet),
        LabelSubject::Payment { transaction, .. } => Value::text(transaction),
    }
}

pub(super) fn labels() -> RowTable {
    let columns = vec![
        column("subject", Kind::Text, of!(Label, it => id_of(it.subject))),
        column("kind", Kind::Text, of!(Label, it => Value::name(&it.subject))),
        column("namespace", Kind::Text, of!(Label, it => Value::text(it.namespace))),
        optional(
            "external_id",
            Kind::Text,
            of!(Label, it => Value::option(it.external_id.as_ref(), Value::text)),
        ),
        optional(
            "category",
            Kind::Text,
            of!(Label, it => Value::option(it.category.as_ref(), Value::text)),
        ),
        column("metadata", Kind::Jsonb, of!(Label, it => Value::metadata(&it.metadata))),
    ];
    RowTable {
        name: "labels",
        table: Table::Labels,
        key: &[KeyPart { column: "subject", encoding: KeyEncoding::LabelSubject }],
        columns: with_links(columns, false),
    }
}

pub(super) fn external_ids() -> RowTable {
    let columns = vec![
        column("kind", Kind::Text, of!(ExternalId, it => Value::name(&it.subject))),
        column("namespace", Kind::Text, of!(ExternalId, it => Value::text(it.namespace))),
        column("external_id", Kind::Text, of!(ExternalId, it => Value::text(&it.external_id))),
        column("subject", Kind::Text, of!(ExternalId, it => id_of(it.subject))),
        optional(
            "operation",
            Kind::Bigint,
            of!(ExternalId, it => match it.subject {
                LabelSubject::Payment { operation, .. } => Value::Bigint(operation.into()),
                _ => Value::Null,
            }),
        ),
    ];
    RowTable {
        name: "external_ids",
        table: Table::ExternalIds,
        key: &[],
        columns: with_links(columns, false),
    }
}

pub(super) fn refunds() -> RowTable {
    let columns = vec![
        column("payment_id", Kind::Text, of!(Refund, it => Value::text(it.payment))),
        column("token", Kind::Bigint, of!(Refund, it => Value::Bigint(it.token.0.into()))),
        column("payer", Kind::Text, of!(Refund, it => Value::text(it.payer))),
        column("payee", Kind::Text, of!(Refund, it => Value::text(it.payee))),
        column("paid_minor", Kind::Units, of!(Refund, it => Value::units(it.paid))),
        column("refunded_minor", Kind::Units, of!(Refund, it => Value::units(it.refunded))),
        column("reversed_minor", Kind::Units, of!(Refund, it => Value::units(it.reversed))),
        column("seized_minor", Kind::Units, of!(Refund, it => Value::units(it.seized))),
        column("unrecovered_minor", Kind::Units, of!(Refund, it => Value::units(it.unrecovered))),
    ];
    RowTable {
        name: "refunds",
        table: Table::Refunds,
        key: &[KeyPart { column: "payment_id", encoding: KeyEncoding::Payment }],
        columns: with_links(columns, false),
    }
}

pub(super) fn wallet_banks() -> RowTable {
    let columns = vec![
        column("wallet", Kind::Text, of!(WalletBank, it => Value::text(it.wallet))),
        column("tokens", Kind::Text, of!(WalletBank, it => Value::json(&it.tokens))),
    ];
    RowTable {
        name: "wallet_banks",
        table: Table::WalletBanks,
        key: &[KeyPart { column: "wallet", encoding: KeyEncoding::Wallet }],
        columns: with_links(columns, false),
    }
}

pub(super) fn closures() -> RowTable {
    let columns = vec![
        column("wallet", Kind::Text, of!(Closure, it => Value::text(it.wallet))),
        column("closed", Kind::Boolean, of!(Closure, it => Value::Boolean(it.closed))),
        column("since", Kind::Time, of!(Closure, it => Value::Time(it.since_ms))),
    ];
    RowTable {
        name: "closures",
        table: Table::Closures,
        key: &[KeyPart { column: "wallet", encoding: KeyEncoding::Wallet }],
        columns: with_links(columns, false),
    }
}
