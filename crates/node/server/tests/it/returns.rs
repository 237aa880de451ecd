//! Money that goes back in several ways: a payment's status, its events and the payer's statement
//! agree after every step.

use crate::common::money::{EUR, FUNDS, action, partial_reversal, reversal};
use crate::events::poll;
use crate::scene::Scene;
use kanjo_api::events::EventId;
use kanjo_api::payments::PaymentStepKind;
use kanjo_types::journal::{PostingKind, Side};
use kanjo_types::money::{AdminAction, Loss, PaymentPart};
use kanjo_types::policy::{ClawbackPolicy, ReversalRule};
use kanjo_types::{Amount, ClaimId, Operation, PaymentId, TransactionId};

fn start(clawback: ClawbackPolicy) -> Scene {
    let reversal = Some(ReversalRule { window_ms: 86_400_000, clawback });
    Scene::start(|policy| (policy.reversal, policy.fee, policy.seizable) = (reversal, None, true))
}

fn first(transaction: TransactionId) -> PaymentId {
    PaymentId { transaction, posting: 0 }
}

fn execute(it: &Scene, order: AdminAction) -> TransactionId {
    let evidence = it.bank.admin.evidence_for(&order).unwrap();
    it.run(0, [action(order, evidence)])
}

fn seizure(it: &Scene, amount: u128, loss: Loss) -> AdminAction {
    let (from, to) = (it.bank.ledger.wallets[3], it.bank.ledger.wallets[1]);
    AdminAction::Seize {
        token: EUR,
        from,
        to,
        amount: Amount(amount),
        loss: Some(loss),
        value_date: None,
    }
}

fn reinstatement(payment: PaymentId, amount: Option<u128>) -> AdminAction {
    let payments = vec![PaymentPart { payment, amount: amount.map(Amount) }];
    AdminAction::Reinstate { token: EUR, payments, value_date: None, overdraw: Vec::new() }
}

/// Asserts what has gone back of a payment in its status, its timeline and its last event. Returns
/// how much of that its payer has received.
#[track_caller]
fn assert_returned(it: &Scene, id: PaymentId, status: &str, returned: u128) -> u128 {
    let view = it.bank.admin.payment(id).unwrap();
    assert_eq!((view.status.name(), view.refunded.0 + view.reversed.0), (status, returned));
    assert_eq!(view.refundable.0, view.amount.0 - returned);
    let steps = view.timeline.iter().fold(0, |sum, step| match step.kind {
        PaymentStepKind::Refunded | PaymentStepKind::Reversed => sum + step.amount.0,
        PaymentStepKind::RefundReversed | PaymentStepKind::Reinstated => sum - step.amount.0,
        _ => sum,
    });
    assert_eq!(steps, returned, "in the timeline");
    let events = poll(&it.bank.admin, EventId::end_of_block(0), None, 100);
    let mut told = events.iter().filter_map(|event| event.payment.as_ref());
    let last = told.rfind(|payment| payment.id == Some(id)).unwrap();
    assert_eq!(last.returned, Some(Amount(returned)), "in the last event");
    returned - view.unrecovered.0
}

/// Returns what the statement of a wallet shows as returned to it, less what it has returned.
fn received_back(it: &Scene, wallet: usize) -> u128 {
    use PostingKind::{Claim, Refund, Reversal, Seizure};
    let entries = it.statement(&it.bank.admin, wallet).entries;
    let sum = |side: Side| -> u128 {
        let returns =
            entries.iter().filter(|it| [Refund, Reversal, Claim, Seizure].contains(&it.kind));
        returns.filter(|it| it.direction == side).map(|it| it.amount.0).sum()
    };
    sum(Side::Credit) - sum(Side::Debit)
}

#[test]
fn refunds_claims_seizures_and_reinstatements_show_alike_in_every_view() {
    let mut it = start(ClawbackPolicy::Claim);
    let theft = first(it.run(1, [it.pay(1, 2, 1_000)]));
    let agree = |it: &Scene, status, returned, received| {
        assert_eq!(
            [assert_returned(it, theft, status, returned), received_back(it, 1)],
            [received; 2]
        );
    };
    it.run(2, [it.refund(theft, 100)]);
    agree(&it, "partly_refunded", 100, 100);
    it.run(2, [it.pay(2, 3, FUNDS + 700)]);
    let claim = ClaimId::derive(execute(&it, partial_reversal(EUR, theft, 800)), 0, 0);
    agree(&it, "partly_reversed", 900, 300);
    it.run(3, [it.pay(3, 2, 50), Operation::SettleClaim { claim }]);
    agree(&it, "partly_reversed", 900, 350);

    it.after = EventId::end_of_block(it.bank.node.height());
    execute(&it, seizure(&it, 150, Loss::Claim(claim)));
    agree(&it, "partly_reversed", 900, 500);
    execute(&it, AdminAction::CancelClaim { token: EUR, claim });
    agree(&it, "partly_reversed", 900, 500);
    let seized = execute(&it, seizure(&it, 100, Loss::Payment(theft)));
    agree(&it, "reversed", 1_000, 600);
    execute(&it, reinstatement(theft, Some(500)));
    agree(&it, "partly_reversed", 500, 500);
    execute(&it, reversal(seized, 1));
    agree(&it, "partly_reversed", 400, 400);
    it.check(&[
        "funds.seized 150 w3 w1",
        "claim.cancelled 150 w2 w1",
        "claim.cancelled 550 w2 w1",
        "funds.seized 100 w3 w1",
        "payment.reversed 1000 returned=1000 w1 w2",
        "funds.reversed 100 w1 w2",
        "payment.reinstated 1000 returned=500 w1 w2",
        "funds.reversed 100 w1 w3",
        "payment.reinstated 1000 returned=400 w1 w2",
    ]);
}

#[test]
fn money_that_is_taken_along_a_trail_shows_alike_in_every_view() {
    let it = start(ClawbackPolicy::Follow);
    let follow = |payment: PaymentId, onward: PaymentId| {
        let (payments, trail) = (vec![payment.into()], vec![onward.into()]);
        let (value_date, overdraw) = (None, Vec::new());
        execute(&it, AdminAction::Reverse { token: EUR, payments, trail, value_date, overdraw });
    };
    let theft = first(it.run(1, [it.pay(1, 2, 30)]));
    let onward = first(it.run(2, [it.pay(2, 3, FUNDS + 30)]));
    follow(theft, onward);
    assert_eq!(assert_returned(&it, theft, "reversed", 30), received_back(&it, 1));
    execute(&it, partial_reversal(EUR, onward, 10));
    assert_returned(&it, onward, "partly_reversed", 40);

    // A refund that was paid with stolen money no longer counts once that is taken back.
    it.run(1, [it.pay(1, 0, 100)]);
    let purchase = first(it.run(0, [it.pay(0, 2, 100)]));
    it.run(2, [it.pay(2, 3, 110)]);
    let theft = first(it.run(1, [it.pay(1, 2, 100)]));
    follow(theft, first(it.run(2, [it.refund(purchase, 100)])));
    assert_eq!(assert_returned(&it, purchase, "paid", 0), received_back(&it, 0));
}
