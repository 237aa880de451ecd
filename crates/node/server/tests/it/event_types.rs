//! The types of events: what each says, whose streams it reaches, and what a customer learns.

use crate::common::money::{
    EUR, FUNDS, LATER, action, partial_reversal, pay_request, read, request_payment, reserve,
    reversal, schedule,
};
use crate::common::{NOON, access};
use crate::scene::{Scene, label};
use kanjo_api::events::{EventId, EventPage};
use kanjo_api::payments::{PaymentQuery, PaymentStatus};
use kanjo_types::label::LabelTarget;
use kanjo_types::money::{AdminAction, Direction, FreezeTarget, Reason};
use kanjo_types::policy::{ClawbackPolicy, ReversalRule};
use kanjo_types::{
    Amount, Operation, PaymentId, PaymentRequestId, PendingId, ScheduleId, UserId, WalletId,
};

#[test]
fn a_payment_has_events_for_its_refund_and_each_of_its_reversals() {
    let mut it = Scene::start(|policy| policy.seizable = true);
    let wallets = it.bank.ledger.wallets.clone();
    let transaction = it.send(1, [it.pay(1, 2, 1_000)]);
    let payment = PaymentId { transaction, posting: 0 };
    let mut events = it.check(&["payment.succeeded 1000 w1 w2", "fee.charged 11 w1 w0"]);

    let (token, from) = (EUR, wallets[2]);
    for amount in [1_001, 100] {
        it.send(2, [it.refund(payment, amount)]);
    }
    events.extend(it.check(&[
        "refund.declined refund_exceeds_payment 1001 w2",
        "payment.refunded 100 returned=100 w2 w1",
    ]));

    it.reverse(partial_reversal(token, payment, 50));
    events
        .extend(it.check(&["funds.reversed 50 w2 w1", "payment.reversed 1000 returned=150 w1 w2"]));

    // The payee has nothing left, so only the fee moves back.
    let amount = Amount(FUNDS + 850);
    it.send(
        0,
        [action(
            AdminAction::Seize {
                token,
                from,
                to: wallets[3],
                amount,
                loss: None,
                value_date: None,
            },
            Vec::new(),
        )],
    );
    it.reverse(reversal(transaction, 2));
    events.extend(it.check(&[
        "funds.seized 10850 w2 w3",
        "funds.reversed 11 w0 w1",
        "payment.reversed 1000 returned=1000 w1 w2",
        "claim.created 850 w2 w1",
    ]));
    let ids: Vec<_> = events.iter().filter_map(|it| it.payment.as_ref()?.id).collect();
    assert_eq!(ids, [payment; 4]);
}

#[test]
fn each_reversed_payment_has_its_own_order_number_and_only_real_changes_are_events() {
    let mut it = Scene::start(|policy| (policy.seizable, policy.fee) = (true, None));
    let order = |index, id| label(LabelTarget::Operation(index), id);
    let transaction =
        it.send(1, [it.pay(1, 2, 40), it.pay(1, 2, 60), order(0, "a"), order(1, "b")]);
    let [first, second] = [0, 1].map(|posting| PaymentId { transaction, posting });
    it.send(2, [it.refund(first, 40)]);
    let refund = it.send(2, [it.refund(second, 10), order(0, "r")]);
    it.after = EventId::end_of_block(it.bank.node.height());
    let found = it.bank.admin.find_payment(it.bank.ledger.users[2], "r").unwrap().payments;
    assert_eq!(found[0].id, it.bank.admin.payment(refund).unwrap().id);

    it.reverse(reversal(refund, 1));
    it.check(&["funds.reversed r 10 w1 w2", "payment.refund_reversed r 60 returned=0 w1 w2"]);

    // No money can be taken, so no posting has a label.
    let (from, to) = (it.bank.ledger.wallets[2], it.bank.ledger.wallets[3]);
    let seizure = AdminAction::Seize {
        token: EUR,
        from,
        to,
        amount: Amount(FUNDS + 60),
        loss: None,
        value_date: None,
    };
    it.send(0, [action(seizure, Vec::new())]);
    it.reverse(reversal(transaction, 2));
    it.check(&[
        "funds.seized 10060 w2 w3",
        "payment.reversed b 60 returned=60 w1 w2",
        "claim.created b 60 w2 w1",
    ]);
}

#[test]
fn a_stranger_can_neither_forge_a_failure_nor_hide_the_order_number_of_an_invoice() {
    let it = Scene::start(|_| {});
    let (ledger, all) = (&it.bank.ledger, &it.bank.admin);
    let failed = PaymentQuery { status: Some(PaymentStatus::Failed), ..PaymentQuery::default() };
    let forged = it.send(3, [it.pay(1, 2, 5)]);
    it.send(3, [it.pay(3, 2, 2 * FUNDS)]);
    let amounts: Vec<_> =
        all.payments(&failed).unwrap().payments.iter().map(|it| it.amount).collect();
    assert_eq!(amounts, [Amount(2 * FUNDS)]);
    assert!(all.payment(forged).unwrap_err().is_not_found());

    let order = |id| label(LabelTarget::Operation(0), id);
    let created = it.send(2, [request_payment(ledger, 2, 30, LATER), order("invoice")]);
    let request = PaymentRequestId::derive(created, 0, 0);
    let paid = it.send(3, [pay_request(ledger, request, 3, 2, 30), order("mine")]);
    for (client, expected) in
        [(all, "invoice"), (&it.customer(2), "invoice"), (&it.customer(3), "mine")]
    {
        assert_eq!(client.payment(paid).unwrap().label.unwrap().external_id.unwrap(), expected);
    }
}

#[test]
fn a_reversal_that_follows_money_reports_each_payment_to_its_own_parties() {
    let rule = ReversalRule { window_ms: 86_400_000, clawback: ClawbackPolicy::Follow };
    let mut it = Scene::start(|policy| (policy.reversal, policy.fee) = (Some(rule), None));
    let first = |transaction| vec![PaymentId { transaction, posting: 0 }.into()];
    let payments = first(it.send(1, [it.pay(1, 2, 1_000)]));
    let trail = first(it.send(2, [it.pay(2, 3, FUNDS + 400)]));
    it.check(&["payment.succeeded 1000 w1 w2", "payment.succeeded 10400 w2 w3"]);
    it.reverse(AdminAction::Reverse {
        token: EUR,
        payments,
        trail,
        value_date: None,
        overdraw: Vec::new(),
    });
    // The two parts come in the order of their payers' ids, which derive from the genesis.
    let mut seen = it.seen(&it.customer(1), None);
    seen[..2].sort();
    assert_eq!(
        seen,
        [
            "funds.reversed 400 w1",
            "funds.reversed 600 w1",
            "payment.reversed 1000 returned=1000 w1"
        ]
    );
    assert_eq!(
        it.seen(&it.customer(3), None),
        ["funds.reversed 400 w3", "payment.reversed 10400 returned=400 w3"]
    );
}

#[test]
fn a_hold_has_events_for_its_capture_release_and_expiry() {
    let mut it = Scene::start(|_| {});
    let hold = |amount, expires_ms| reserve(&it.bank.ledger, EUR, 1, 2, amount, expires_ms);
    it.send(1, [hold(FUNDS + 1, LATER)]);
    let id = it.send(1, [hold(120, LATER), hold(200, LATER), hold(300, NOON + 1_000)]);
    let [first, second] = [0, 1].map(|operation| PendingId::derive(id, operation, 0));
    let capture = |amount| {
        [Operation::Post { pending: first, amount: Some(Amount(amount)), keep_rest: false }]
    };
    it.send(3, capture(30));
    it.send(2, capture(121));
    let captured = it.send(2, capture(30));
    it.send(2, [Operation::Void { pending: second }]);
    it.advance(NOON + 1_001, "hold.expired");

    let path = format!("/v1/events?summary=true&after={}", it.after);
    let summary = read::<EventPage>(it.bank.node.address(), &path).events;
    let more: Vec<_> = summary.iter().map(|it| it.continued).collect();
    assert_eq!(more, [false, true, false, false, false, false, false]);
    let events = it.check(&[
        "hold.declined insufficient_funds 10001 w1",
        "hold.placed 120 w1 w2",
        "hold.placed 200 w1 w2",
        "hold.placed 300 w1 w2",
        "transaction.failed not_agent",
        "hold.capture_declined exceeds_reserved",
        "payment.succeeded 30 w1 w2",
        "hold.captured 120 w1 w2",
        "fee.charged 1 w1 w0",
        "hold.released 200 w1 w2",
        "hold.expired 300 w1 w2",
    ]);
    assert_eq!(events[5].hold_change.as_ref().unwrap().hold, first);
    let (hold, payment) = (events[7].hold.as_ref().unwrap(), events[7].payment.as_ref().unwrap());
    let id = PaymentId { transaction: captured, posting: 1 };
    assert_eq!((hold.id, payment.id, payment.amount), (Some(first), Some(id), Amount(30)));
}

#[test]
fn a_bounced_schedule_has_its_reason_for_the_payer_only() {
    let mut it = Scene::start(|policy| policy.fee = None);
    let new = |first_ms, times| schedule(&it.bank.ledger, EUR, 1, 2, first_ms, times);
    it.send(1, [new(NOON, 1)]);
    let id =
        it.send(1, [new(NOON + 1_000, 2), new(LATER, 1), label(LabelTarget::Operation(0), "rent")]);
    it.send(2, [Operation::CancelSchedule { schedule: ScheduleId::derive(id, 1, 0) }]);
    it.advance(NOON + 1_001, "schedule.paid");
    it.send(1, [it.pay(1, 3, FUNDS - 10)]);
    it.check(&[
        "schedule.declined invalid_time 10 w1",
        "schedule.created rent 10 w1 w2",
        "schedule.created 10 w1 w2",
        "schedule.cancelled 10 w1 w2",
        "payment.succeeded rent 10 w1 w2",
        "schedule.paid rent 10 w1 w2",
        "payment.succeeded 9990 w1 w3",
    ]);

    it.advance(NOON + 61_001, "schedule.bounced");
    let both = |rest| [format!("schedule.bounced {rest}"), format!("schedule.ended {rest}")];
    assert_eq!(it.seen(&it.customer(1), Some(1)), both("insufficient_funds rent 10 w1"));
    assert_eq!(it.seen(&it.customer(2), Some(2)), both("reason_withheld 10 w2"));
    assert_eq!(it.seen(&it.customer(3), None), [""; 0]);
    let events = it.check(&both("insufficient_funds rent 10 w1 w2").each_ref().map(String::as_str));
    let bounced = events[0].schedule.as_ref().unwrap();
    assert_eq!(
        (bounced.id, bounced.due_ms),
        (Some(ScheduleId::derive(id, 0, 0)), Some(NOON + 61_000))
    );
}

#[test]
fn a_declined_payment_reaches_only_a_payer_who_signed_it() {
    let mut it = Scene::start(|_| {});
    let order = |operation, id| label(LabelTarget::Operation(operation), id);
    let batch = [it.pay(1, 2, 5), it.pay(1, 3, FUNDS), order(0, "order-1"), order(1, "order-2")];
    it.send(1, batch);
    it.send(3, [it.pay(1, 2, 5), order(0, "forged")]);
    it.send(3, [it.pay(3, 2, FUNDS + 1), it.pay(1, 2, 5)]);
    it.send(1, [it.pay(1, 2, 7), order(0, "order-3")]);
    assert_eq!(
        it.seen(&it.customer(1), Some(1)),
        [
            "payment.declined insufficient_funds order-1 5 w1",
            "payment.declined insufficient_funds order-2 10000 w1",
            "payment.succeeded order-3 7 w1",
            "fee.charged order-3 1 w1",
        ]
    );
    assert_eq!(it.seen(&it.customer(2), None), ["payment.succeeded 7 w2"]);
    // The issuer reads its token, but neither labels nor what was declined.
    assert_eq!(
        it.seen(&it.customer(0), None),
        ["payment.succeeded 7 w1 w2", "fee.charged 1 w1 w0"]
    );
    let events = it.check(&[
        "payment.declined insufficient_funds order-1 5 w1",
        "payment.declined insufficient_funds order-2 10000 w1",
        "transaction.failed not_wallet_owner forged",
        "payment.declined insufficient_funds 10001 w3",
        "payment.succeeded order-3 7 w1 w2",
        "fee.charged order-3 1 w1 w0",
    ]);
    let (declined, ledger) = (events[1].payment.as_ref().unwrap(), &it.bank.ledger);
    assert_eq!(
        (declined.id, declined.from, declined.to, events[1].namespace),
        (None, ledger.wallets[1], ledger.wallets[3], Some(ledger.users[1]))
    );
}

#[test]
fn users_and_wallets_have_events_that_later_changes_leave_as_they_were() {
    let mut it = Scene::start(|_| {});
    let (chain, user, token) = (it.bank.ledger.chain, it.bank.ledger.users[1], EUR);
    let (new_user, wallet) =
        (UserId::derive(chain, &access(9), 0), WalletId::derive(chain, user, 1));
    let create = Operation::CreateUser { access: access(9), number: 0 };
    it.send(0, [create, label(LabelTarget::User(new_user), "C-9")]);
    let (to, amount, reference) = (it.bank.ledger.wallets[2], Amount(1), String::new());
    it.send(1, [Operation::Transfer { token, from: wallet, to, amount, reference }]);
    it.send(1, [Operation::CreateWallet { owner: user, number: 1 }]);
    it.send(1, [label(LabelTarget::Wallet(wallet), "W-1"), label(LabelTarget::User(user), "C-1")]);
    it.send(1, [Operation::CloseWallet { wallet }]);
    for target in [FreezeTarget::Wallet(it.bank.ledger.wallets[1]), FreezeTarget::User(user)] {
        let freeze =
            AdminAction::Freeze { token, target, direction: Direction::Both, until_ms: None };
        let freeze = kanjo_types::ActionId::derive(it.send(0, [action(freeze, Vec::new())]), 0, 0);
        it.send(0, [action(AdminAction::Unfreeze { token, target, freeze }, Vec::new())]);
    }
    let reason = Reason { code: "KYC".to_owned(), reference: String::new() };
    it.send(0, [Operation::SuspendUser { user, reason: reason.clone() }]);
    it.send(0, [Operation::ResumeUser { user, reason: reason.clone() }]);
    it.send(
        1,
        [Operation::RotateKeys { user, access: access(8) }, Operation::RevokeAuthority { user }],
    );
    let events = it.check(&[
        "user.created C-9",
        "transaction.failed unknown_source_wallet",
        "wallet.opened",
        "wallet.labelled W-1",
        "user.labelled C-1",
        "wallet.closed W-1",
        "wallet.frozen w1",
        "wallet.unfrozen w1",
        "user.frozen C-1",
        "user.unfrozen C-1",
        "user.suspended C-1",
        "user.resumed C-1",
        "user.keys_changed C-1",
        "user.authority_revoked C-1",
    ]);
    assert_eq!(events[6].wallet.as_ref().unwrap().owner_external_id.as_deref(), Some("C-1"));
    assert_eq!(events[10].justification.as_deref(), Some(&reason));

    it.send(0, [Operation::Issue { token, to, amount }]);
    for reader in [0, 2] {
        assert_eq!(it.seen(&it.customer(reader), None), ["funds.issued 1 w2"]);
    }
}

#[test]
fn a_guardian_learns_of_a_change_of_guardians_in_time_to_veto_it() {
    let mut it = Scene::start(|_| {});
    let appoint = |guardian: usize| {
        let holders = vec![it.bank.ledger.users[guardian]];
        let grant = kanjo_types::money::Grant {
            role: kanjo_types::money::Role::Guardian,
            holders,
            threshold: 1,
        };
        Operation::SetGuardians { grant, delay_ms: 60_000 }
    };
    let (first, second) = (appoint(2), appoint(3));
    it.run(1, [first]);
    it.after = kanjo_api::events::EventId::end_of_block(it.bank.node.height());
    it.run(1, [second]);
    assert_eq!(it.seen(&it.customer(3), None), [""; 0]);
    let events = crate::events::poll(&it.customer(2), it.after, None, 9);
    it.run(2, [Operation::RejectAction { action: events[0].action.unwrap() }]);
    it.check(&["user.guardians_change_requested", "user.guardians_change_rejected"]);
}
