//! Fixed test values: the steps that carry another ledger, and the row of that origin.

use super::{banking, filled, ids};
use kanjo_types::carry::{
    CarriedBalance, CarriedLabel, CarriedRow, CarriedTransaction, CarryStep, Origin, OriginRecord,
};
use kanjo_types::journal::{AccountPair, Posting, PostingKind};
use kanjo_types::record::auxiliary::Links;
use kanjo_types::row::Value;
use kanjo_types::{Amount, ChainId, Operation, Record, RelationId, TokenId, TransactionId};

const TIME_MS: u64 = 1_709_251_200_000;

fn origin() -> Origin {
    Origin { chain: ChainId(filled(0x0c)), height: 205, header: filled(0x4e), export: filled(0xe0) }
}

pub fn operations() -> Vec<(&'static str, Operation)> {
    let ((_, user, from, to), token) = (ids(), TokenId(1));
    let payment =
        Posting::new(PostingKind::Payment, token, AccountPair::balances(from, to), Amount(1_250));
    let label = CarriedLabel {
        first: 0,
        count: 1,
        namespace: user,
        external_id: Some("order-7".to_owned()),
        category: None,
        metadata: [("till".to_owned(), "3".to_owned())].into(),
    };
    let transaction = CarriedTransaction {
        original: Some(TransactionId(filled(0x07))),
        time_ms: TIME_MS,
        author: user,
        rows: banking::records().into_iter().take(1).map(|(_, row)| row).collect(),
        postings: vec![payment],
        labels: vec![label],
    };
    let rows = vec![CarriedRow { writer: user, values: vec![Value::Integer(7), Value::Null] }];
    let balance =
        CarriedBalance { wallet: to, token, balance: Amount(1_250), overdraft: Amount::ZERO };
    let steps = [
        ("carry: begin", CarryStep::Begin(origin())),
        ("carry: transaction", CarryStep::Transaction(transaction)),
        ("carry: rows", CarryStep::Rows { relation: RelationId(1), rows }),
        ("carry: balances", CarryStep::Balances(vec![balance])),
        ("carry: finish", CarryStep::Finish),
    ];
    let operation =
        |(number, (name, step))| (name, Operation::Carry { number, step: Box::new(step) });
    (0..).zip(steps).map(operation).collect()
}

pub fn records() -> Vec<(&'static str, Record)> {
    let links = Links { version: 5, previous: filled(0x11), transaction: filled(0x22) };
    let record =
        OriginRecord { number: 1, links, origin: origin(), time_ms: TIME_MS, is_finished: true };
    vec![("origin", record.into())]
}
