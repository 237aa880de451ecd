//! Fixed test values: labels, closures, refunds, local schedules and idempotency keys.

use super::money::LATER_MS;
use super::{body, filled, ids, pay, payment, secret};
use kanjo_types::label::{ExternalIdRecord, LabelRecord, LabelSubject, LabelTarget};
use kanjo_types::money::{CalendarUnit, OnInsufficientFunds, Recurrence};
use kanjo_types::record::auxiliary::{ClosureRecord, Links, RefundRecord};
use kanjo_types::signature::KeyKind;
use kanjo_types::transaction::{Refund, Schedule};
use kanjo_types::{Amount, Operation, PaymentId, Record, SignedTransaction, TokenId};
use std::collections::BTreeMap;

/// The last two keys are in this order as UTF-8, and in the other as UTF-16.
fn metadata() -> BTreeMap<String, String> {
    let pairs = [("10", "ten"), ("9", ""), ("tier", "gold"), ("＄", "dollar"), ("💴", "円")];
    pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).into()
}

fn label(target: LabelTarget) -> Operation {
    let (external_id, category) = (Some("C-1042".to_owned()), Some("retail".to_owned()));
    Operation::Label { target, external_id, category, metadata: metadata() }
}

fn payment_id() -> PaymentId {
    PaymentId { transaction: payment().body.id(), posting: 258 }
}

pub fn operations() -> Vec<(&'static str, Operation)> {
    let (_, user, from, to) = ids();
    let (token, amount, reference) = (TokenId(1), Amount(250), "order 17".to_owned());
    let empty = Operation::Label {
        target: LabelTarget::Wallet(from),
        external_id: None,
        category: None,
        metadata: BTreeMap::new(),
    };
    let schedule = |unit, time_zone: &str| {
        Operation::Schedule(Schedule {
            token,
            from,
            to,
            amount,
            first_ms: LATER_MS,
            every: Some(Recurrence::Local { unit, count: 1, time_zone: time_zone.to_owned() }),
            times: None,
            on_insufficient_funds: OnInsufficientFunds::Skip,
            reference: String::new(),
        })
    };
    let (payment, evidence) = (payment_id(), vec![0x01, 0xfe]);
    vec![
        ("label a user", label(LabelTarget::User(user))),
        ("label a wallet with nothing", empty),
        ("label a payment", label(LabelTarget::Operation(0))),
        ("close wallet", Operation::CloseWallet { wallet: from }),
        (
            "refund",
            Operation::Refund(Refund {
                payment,
                token,
                from: to,
                to: from,
                amount,
                reference,
                evidence,
            }),
        ),
        ("schedule monthly in Tokyo", schedule(CalendarUnit::Months, "JST-9")),
        ("schedule daily in Berlin", schedule(CalendarUnit::Days, "CET-1CEST,M3.5.0,M10.5.0/3")),
    ]
}

pub fn keyed_payment() -> SignedTransaction {
    let (_, _, from, to) = ids();
    let mut body = body(vec![pay(from, to, 1_250), label(LabelTarget::Operation(0))]);
    body.idempotency_key = Some("order-17/attempt".to_owned());
    body.sign(&secret(KeyKind::Ed25519, 1))
}

pub fn records() -> Vec<(&'static str, Record)> {
    let (_, namespace, payer, payee) = ids();
    let links = Links { version: 2, previous: filled(0x11), transaction: filled(0x22) };
    let label = |subject| {
        let (external_id, category) = (Some("C-1042".to_owned()), Some("retail".to_owned()));
        let metadata = metadata();
        let record = LabelRecord { subject, links, namespace, external_id, category, metadata };
        Record::Label(Box::new(record))
    };
    let external_id = |subject| {
        let (external_id, links) = ("C-1042".to_owned(), Links { version: 1, ..links });
        Record::ExternalId(Box::new(ExternalIdRecord { namespace, external_id, links, subject }))
    };
    let (payment, paid, refunded) = (payment_id(), Amount(1_250), Amount(250));
    let (token, reversed) = (TokenId(1), Amount::ZERO);
    let (seized, unrecovered, claims) = (Amount(100), Amount::ZERO, Vec::new());
    let refund = RefundRecord {
        payment,
        links,
        token,
        payer,
        payee,
        paid,
        refunded,
        reversed,
        seized,
        unrecovered,
        claims,
    };
    let closure = ClosureRecord { wallet: payer, links, closed: true, since_ms: LATER_MS };
    let operation = LabelSubject::Payment { transaction: payment.transaction, operation: 0 };
    vec![
        ("label of a user", label(LabelSubject::User(namespace))),
        ("label of a wallet", label(LabelSubject::Wallet(payer))),
        ("external id of a user", external_id(LabelSubject::User(namespace))),
        ("external id of a wallet", external_id(LabelSubject::Wallet(payer))),
        ("external id of a payment", external_id(operation)),
        ("refunds", Record::Refund(Box::new(refund))),
        ("closure", Record::Closure(Box::new(closure))),
    ]
}
