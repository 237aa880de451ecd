//! One-line descriptions of labels, external ids, refunds and closures. Texts that users chose are
//! quoted and escaped, so that they cannot pass for part of the description.

use crate::display::MoneyFormat;
use crate::utc::Utc;
use kanjo_types::interbank::WalletBankRecord;
use kanjo_types::label::{ExternalIdRecord, LabelRecord, LabelSubject};
use kanjo_types::record::auxiliary::{ClosureRecord, RefundRecord};
use std::fmt::{self, Formatter};

fn name(subject: LabelSubject) -> String {
    match subject {
        LabelSubject::User(user) => format!("user {user}"),
        LabelSubject::Wallet(wallet) => format!("wallet {wallet}"),
        LabelSubject::Payment { transaction, operation } => {
            format!("operation {operation} of transaction {transaction}")
        }
    }
}

pub(crate) fn write_label(f: &mut Formatter<'_>, label: &LabelRecord) -> fmt::Result {
    write!(f, "label of {} by user {}", name(label.subject), label.namespace)?;
    label.external_id.iter().try_for_each(|id| write!(f, ", external id {id:?}"))?;
    label.category.iter().try_for_each(|category| write!(f, ", category {category:?}"))?;
    label.metadata.iter().try_for_each(|(key, value)| write!(f, ", {key:?} = {value:?}"))
}

pub(crate) fn write_external_id(f: &mut Formatter<'_>, id: &ExternalIdRecord) -> fmt::Result {
    let ExternalIdRecord { namespace, external_id, subject, .. } = id;
    write!(f, "external id {external_id:?} of user {namespace} names {}", name(*subject))
}

pub(crate) fn write_refund(
    f: &mut Formatter<'_>,
    refund: &RefundRecord,
    money: MoneyFormat<'_>,
) -> fmt::Result {
    let RefundRecord {
        payment,
        token,
        payer,
        payee,
        paid,
        refunded,
        reversed,
        seized,
        unrecovered,
        ..
    } = refund;
    if paid.0 == 0 {
        return write!(
            f,
            "payment {payment} from {payer} to {payee}: returned by the other ledger"
        );
    }
    let [paid, refunded] = [paid, refunded].map(|it| money(*token, *it));
    write!(f, "payment {payment} of {paid} from {payer} to {payee}: {refunded} refunded")?;
    let others = [(reversed, "reversed"), (seized, "seized"), (unrecovered, "not recovered")];
    others
        .iter()
        .filter(|(sum, _)| sum.0 > 0)
        .try_for_each(|(sum, name)| write!(f, ", {} {name}", money(*token, **sum)))
}

pub(crate) fn write_wallet_bank(f: &mut Formatter<'_>, record: &WalletBankRecord) -> fmt::Result {
    let tokens: Vec<_> = record.tokens.iter().map(|token| format!("token {token}")).collect();
    match tokens.as_slice() {
        [] => write!(f, "wallet {} names no bank", record.wallet),
        tokens => write!(f, "wallet {} is at the bank of {}", record.wallet, tokens.join(", ")),
    }
}

pub(crate) fn write_closure(f: &mut Formatter<'_>, closure: &ClosureRecord) -> fmt::Result {
    let change = if closure.closed { "closed" } else { "reopened by a reversal" };
    write!(f, "wallet {} {change} at {}", closure.wallet, Utc(closure.since_ms))
}
