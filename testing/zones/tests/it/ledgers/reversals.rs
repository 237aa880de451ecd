//! Refunds and reversals of payments between ledgers.

use super::{ANN, At, BOB, CAT, FUNDS, Ledgers, OFFICER};
use crate::economy::{FEE, inclusion_of, reason, refund, reversal, rows};
use kanjo_types::money::{ActionRequest, AdminAction, Direction};
use kanjo_types::stored::Entry;
use kanjo_types::{Amount, Operation, PaymentId, Record, ResultCode, Table};

impl Ledgers {
    /// Pays, and returns the transactions of the debit and of the credit.
    fn paid(&mut self, payer: At, payee: At, amount: u128) -> (Entry, Entry) {
        let debit = self.pay(payer, payee, amount);
        let credit = self.carry(payer.0, payee.0);
        self.settle();
        (debit, credit)
    }

    fn refund(&mut self, payee: At, credit: &Entry, amount: u128) -> ResultCode {
        self.run(payee, vec![refund(&self.chains[payee.0], credit, 0, amount)]).result
    }

    fn reverse(&mut self, ledger: usize, entry: &Entry) -> ResultCode {
        let reversal = reversal(&self.chains[ledger], self.tokens[ledger], entry);
        self.run((ledger, OFFICER), vec![reversal]).result
    }
}

#[test]
fn a_refund_goes_back_to_the_payer_s_ledger_and_never_exceeds_the_payment() {
    let mut ledgers = Ledgers::new();
    let (debit, credit) = ledgers.paid(BOB, CAT, 100);
    assert_eq!(ledgers.refund(CAT, &credit, 60), ResultCode::Ok);
    assert_eq!(ledgers.refund(CAT, &credit, 41), ResultCode::RefundExceedsPayment);
    ledgers.settle();
    assert_eq!([BOB, CAT].map(|it| ledgers.balance(it)), [FUNDS - 40 - FEE, FUNDS + 40]);
    assert_eq!(ledgers.returns(1, &debit).unwrap().refunded, Amount(60));
    ledgers.audit();
}

#[test]
fn a_refund_that_comes_back_can_be_made_again() {
    let mut ledgers = Ledgers::new();
    let (debit, credit) = ledgers.paid(BOB, CAT, 100);
    ledgers.freeze(BOB, Direction::Incoming);
    assert_eq!(ledgers.refund(CAT, &credit, 100), ResultCode::Ok);
    ledgers.settle();
    assert_eq!(ledgers.balance(CAT), FUNDS + 100);
    assert_eq!(ledgers.returns(1, &debit).unwrap().refunded, Amount::ZERO);
    assert_eq!(ledgers.refund(CAT, &credit, 100), ResultCode::Ok);
}

#[test]
fn a_payment_is_reversed_on_its_payee_s_ledger_once() {
    let mut ledgers = Ledgers::new();
    let (debit, credit) = ledgers.paid(ANN, BOB, 100);
    assert_eq!(ledgers.reverse(0, &debit), ResultCode::NotReversible);

    assert_eq!(ledgers.refund(BOB, &credit, 30), ResultCode::Ok);
    ledgers.settle();
    ledgers.freeze(ANN, Direction::Both);
    assert_eq!(ledgers.reverse(1, &credit), ResultCode::Ok);
    assert_eq!(ledgers.reverse(1, &credit), ResultCode::AlreadyReversed);
    ledgers.settle();
    assert_eq!([ANN, BOB].map(|it| ledgers.balance(it)), [FUNDS - FEE, FUNDS]);
    let copy = ledgers.returns(0, &debit).unwrap();
    assert_eq!((copy.refunded, copy.reversed), (Amount(30), Amount(70)));
    ledgers.audit();
}

#[test]
fn a_thief_does_not_escape_by_paying_to_another_ledger() {
    // Ann is robbed by Bob, who passes the money and all of his own to Cat.
    let mut ledgers = Ledgers::with(3, |policy, _| {
        policy.fee = None;
        policy.reversal.as_mut().unwrap().clawback = kanjo_types::policy::ClawbackPolicy::Follow;
    });
    let (_, theft) = ledgers.paid(ANN, BOB, 500);
    let (flight, landing) = ledgers.paid(BOB, CAT, FUNDS + 500);
    assert_eq!(ledgers.reverse(1, &theft), ResultCode::FundsMoved);

    let part = |entry: &Entry| vec![PaymentId { transaction: entry.record.id, posting: 0 }.into()];
    let (token, payments, trail) = (ledgers.tokens[1], part(&theft), part(&flight));
    let action =
        AdminAction::Reverse { token, payments, trail, value_date: None, overdraw: Vec::new() };
    let evidence = [&theft, &flight].map(|it| inclusion_of(&ledgers.chains[1], it)).to_vec();
    let request = Box::new(ActionRequest { action, reason: reason(), expires_ms: 0 });
    ledgers.ok((1, OFFICER), vec![Operation::Action { request, evidence }]);
    assert_eq!(ledgers.reverse(2, &landing), ResultCode::Ok);
    ledgers.settle();
    assert_eq!(
        ledgers.run(BOB, ledgers.payment(BOB, CAT, FUNDS + 1)).result,
        ResultCode::ClaimOpen
    );

    let Some(Record::Claim(claim)) = rows(&ledgers.chains[1], Table::Claims).next() else {
        panic!()
    };
    ledgers.ok((1, "relayer"), vec![Operation::SettleClaim { claim: claim.id }]);
    ledgers.settle();
    assert_eq!([ANN, BOB, CAT].map(|it| ledgers.balance(it)), [FUNDS; 3]);
    ledgers.audit();
}

#[test]
fn a_reversed_refund_counts_as_not_made() {
    let mut ledgers = Ledgers::new();
    let (debit, credit) = ledgers.paid(BOB, CAT, 100);
    assert_eq!(ledgers.refund(CAT, &credit, 100), ResultCode::Ok);
    let arrival = ledgers.carry(2, 1);
    assert_eq!(ledgers.reverse(1, &arrival), ResultCode::Ok);
    ledgers.settle();
    assert_eq!(ledgers.balance(CAT), FUNDS + 100);
    assert_eq!(ledgers.returns(1, &debit).unwrap().refunded, Amount::ZERO);
    assert_eq!(ledgers.returns(2, &credit).unwrap().refunded, Amount::ZERO);
    ledgers.audit();
}
