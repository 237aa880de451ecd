//! Proptest strategies for labels, closures and refunds.

use super::auxiliary::links;
use super::*;
use kanjo_types::PaymentId;
use kanjo_types::label::{ExternalIdRecord, LabelRecord, LabelSubject, LabelTarget};
use kanjo_types::record::auxiliary::{ClosureRecord, RefundRecord};
use kanjo_types::transaction::Refund;
use proptest::option::of;
use std::collections::BTreeMap;

pub fn payment() -> impl Strategy<Value = PaymentId> {
    (hash(), any::<u32>())
        .prop_map(|(id, posting)| PaymentId { transaction: TransactionId(id), posting })
}

fn label() -> impl Strategy<Value = (Option<String>, Option<String>, BTreeMap<String, String>)> {
    (of(text(8)), of(text(8)), btree_map(text(4), text(4), 0..3))
}

pub fn operation() -> impl Strategy<Value = Operation> {
    let target = prop_oneof![
        user().prop_map(LabelTarget::User),
        wallet().prop_map(LabelTarget::Wallet),
        (0..3u32).prop_map(LabelTarget::Operation),
    ];
    prop_oneof![
        (target, label()).prop_map(|(target, (external_id, category, metadata))| {
            Operation::Label { target, external_id, category, metadata }
        }),
        wallet().prop_map(|wallet| Operation::CloseWallet { wallet }),
        (payment(), token(), wallet(), wallet(), amount(), text(8), vec(any::<u8>(), 0..8))
            .prop_map(|(payment, token, from, to, amount, reference, evidence)| {
                Operation::Refund(Refund { payment, token, from, to, amount, reference, evidence })
            }),
    ]
}

fn subject() -> impl Strategy<Value = LabelSubject> {
    prop_oneof![
        user().prop_map(LabelSubject::User),
        wallet().prop_map(LabelSubject::Wallet),
        payment().prop_map(|PaymentId { transaction, posting: operation }| {
            LabelSubject::Payment { transaction, operation }
        }),
    ]
}

pub fn record() -> impl Strategy<Value = Record> {
    prop_oneof![
        (subject(), links(), user(), label()).prop_map(|(subject, links, namespace, label)| {
            let (external_id, category, metadata) = label;
            let record = LabelRecord { subject, links, namespace, external_id, category, metadata };
            Record::Label(Box::new(record))
        }),
        (user(), text(8), links(), subject()).prop_map(
            |(namespace, external_id, links, subject)| {
                Record::ExternalId(Box::new(ExternalIdRecord {
                    namespace,
                    external_id,
                    links,
                    subject,
                }))
            }
        ),
        (payment(), links(), token(), wallet(), wallet(), amount(), amount(), amount()).prop_map(
            |(payment, links, token, payer, payee, paid, refunded, reversed)| {
                let (seized, unrecovered, claims) =
                    (paid, refunded, vec![kanjo_types::ClaimId(payer.0)]);
                let record = RefundRecord {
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
                Record::Refund(Box::new(record))
            }
        ),
        (wallet(), links(), any::<(bool, u64)>()).prop_map(
            |(wallet, links, (closed, since_ms))| {
                Record::Closure(Box::new(ClosureRecord { wallet, links, closed, since_ms }))
            }
        ),
    ]
}
