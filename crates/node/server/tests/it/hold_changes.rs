//! Holds that are increased, decreased, extended or captured several times: their timelines,
//! events, labels, statements and lists.

use crate::common::NOON;
use crate::common::money::{EUR, FUNDS, LATER, reserve, sign_with, submit_ok};
use crate::payments::{of_hold, with_status};
use crate::scene::{Scene, booked, capture, order, order_of};
use kanjo_api::TokenRef;
use kanjo_api::journal::{Statement, StatementQuery};
use kanjo_api::payments::PaymentStatus;
use kanjo_types::transaction::Reserve;
use kanjo_types::{Amount, Operation, PendingId};

/// Has the payee place a hold of 1,000 with a tolerance of 100, as its order. The payer signs too.
fn place(it: &Scene) -> PendingId {
    let mut hold = reserve(&it.bank.ledger, EUR, 1, 2, 1_000, LATER);
    if let Operation::Reserve(Reserve { tolerance, .. }) = &mut hold {
        *tolerance = Amount(100);
    }
    let placed = sign_with(&it.bank.ledger, 2, &[1], vec![hold, order(1, "order")]);
    PendingId::derive(submit_ok(&it.bank.admin, &placed), 1, 0)
}

fn increase(pending: PendingId, amount: u128) -> Operation {
    Operation::IncreaseHold { pending, token: EUR, amount: Amount(amount) }
}

#[test]
fn every_change_of_a_hold_has_a_step_and_an_event_with_its_external_id() {
    let mut it = Scene::start(|_| {});
    let pending = place(&it);
    it.run(1, [increase(pending, 500)]);
    it.run(1, [Operation::ExtendHold { pending, expires_ms: LATER + 1 }]);
    it.run(2, [Operation::DecreaseHold { pending, amount: Amount(300) }]);
    it.run(2, [capture(pending, 400, true)]);
    it.send(1, [increase(pending, FUNDS)]);
    it.run(2, [capture(pending, 850, false)]);

    let [payer, payee, stranger] = [1, 2, 3].map(|user| it.customer(user));
    let (all, merchant) = (&it.bank.admin, it.bank.ledger.users[2]);
    for client in [all, &payer, &payee] {
        assert_eq!(
            of_hold(client, pending),
            "captured: held 1000, held 500, extended 1500, released 300, captured 400, held 50, \
            captured 850"
        );
        let view = client.hold(pending).unwrap();
        assert_eq!([view.amount, view.captured, view.remaining], [1_250, 1_250, 0].map(Amount));
        let captures = Vec::from_iter(view.payments.iter().map(|id| client.payment(id).unwrap()));
        let summary =
            captures.iter().map(|it| (it.amount.0, it.fee.0, order_of(it.label.as_ref())));
        assert_eq!(Vec::from_iter(summary), [(400, 5, Some("order")), (850, 8, Some("order"))]);
    }
    for client in [all, &payee] {
        let found = client.find_payment(merchant, "order").unwrap().payments;
        assert_eq!(Vec::from_iter(found.iter().map(|it| it.amount.0)), [400, 850]);
    }
    assert_eq!(it.seen(&stranger, None), [""; 0]);
    let of_payee = it.seen(&payee, Some(2));
    let expected = [
        "hold.placed order 1000 w1 w2",
        "hold.increased order 1500 w1 w2",
        "hold.extended order 1500 w1 w2",
        "hold.decreased order 1200 w1 w2",
        "payment.succeeded order 400 w1 w2",
        "hold.captured order 1200 w1 w2",
        "fee.charged order 5 w1 w0",
        "hold.increase_declined insufficient_funds order",
        "hold.increased order 1250 w1 w2",
        "payment.succeeded order 850 w1 w2",
        "hold.captured order 1250 w1 w2",
        "fee.charged order 8 w1 w0",
    ];
    let events = it.check(&expected);
    // Most of these have no entry of the payee from which the label could come.
    let own = expected.iter().filter(|it| it.ends_with("w2")).map(|it| it.replace(" w1", ""));
    assert_eq!(of_payee, Vec::from_iter(own));
    let hold = events[5].hold.as_ref().unwrap();
    assert_eq!((hold.captured.0, hold.remaining.0, hold.expires_ms), (400, 800, LATER + 1));
    let mut entries = events.iter().flat_map(|it| &it.entries);
    assert!(entries.all(|it| order_of(it.label.as_ref()) == Some("order")));
}

#[test]
fn a_statement_books_each_capture_and_keeps_only_the_rest_pending() {
    let it = Scene::start(|_| {});
    let (pending, payer) = (place(&it), it.customer(1));
    let balances = |it: &Statement| {
        let open = Vec::from_iter(it.open_holds().iter().map(|it| it.amount.0));
        (it.closing_booked.gain(), it.closing_available.gain(), open)
    };
    it.run(1, [increase(pending, 500)]);
    it.run(2, [Operation::DecreaseHold { pending, amount: Amount(300) }]);
    assert_eq!(balances(&it.statement(&payer, 1)), (10_000, 8_787, vec![1_213]));
    it.run(2, [capture(pending, 400, true)]);
    assert_eq!(balances(&it.statement(&payer, 1)), (9_595, 8_787, vec![808]));
    it.run(2, [capture(pending, 900, false)]);
    let statement = it.statement(&payer, 1);
    assert_eq!(balances(&statement), (8_686, 8_686, vec![]));
    let debits = ["capture 400 9600", "fee 5 9595", "capture 900 8695", "fee 9 8686"];
    assert_eq!(booked(&statement)[1..], debits);
    assert_eq!(statement.total_debits, Amount(1_314));
    let credits = ["capture 400 10400", "capture 900 11300"];
    assert_eq!(booked(&it.statement(&it.customer(2), 2))[1..], credits);

    let query = StatementQuery { token: TokenRef::Number(EUR), ..StatementQuery::default() };
    let csv = payer.statement_csv(it.bank.ledger.wallets[1], &query, None).unwrap();
    let csv = String::from_utf8(csv).unwrap();
    let rows = csv.lines().skip(3).map(|row| {
        let cells = Vec::from_iter(row.split(','));
        [2, 4, 6, 12].map(|column| cells[column]).join(" ")
    });
    let expected = [
        "capture 4.00 96.00 order",
        "fee 0.05 95.95 order",
        "capture 9.00 86.95 order",
        "fee 0.09 86.86 order",
        "closing  86.86 ",
    ];
    assert_eq!(Vec::from_iter(rows), expected);
}

#[test]
fn lists_by_status_agree_with_the_views_of_holds_that_end_after_a_capture() {
    let it = Scene::start(|policy| policy.fee = None);
    let (all, soon) = (&it.bank.admin, NOON + 1_000);
    let holds = [LATER, soon, LATER, LATER, LATER, soon].map(|until| {
        PendingId::derive(it.run(1, [reserve(&it.bank.ledger, EUR, 1, 2, 100, until)]), 0, 0)
    });
    let [released, expired, open, refunded, only_released, only_expired] = holds;
    it.run(2, [released, expired, open, refunded].map(|hold| capture(hold, 30, true)));
    for hold in [open, refunded] {
        it.run(2, [it.refund(all.hold(hold).unwrap().payments[0], 30)]);
    }
    it.run(2, [released, refunded, only_released].map(|pending| Operation::Void { pending }));
    it.advance(soon + 1, "hold.expired");
    crate::common::wait_until("both have expired", || {
        [expired, only_expired].iter().all(|it| all.hold(*it).unwrap().remaining.0 == 0)
    });
    assert_eq!(of_hold(all, released), "captured: held 100, captured 30, released 70");
    assert_eq!(of_hold(all, expired), "captured: held 100, captured 30, expired 70");

    use PaymentStatus::{Captured, Expired, Held, Refunded, Released};
    let payee = it.customer(2);
    for (status, expected) in [
        (Captured, vec![expired, released]),
        (Held, vec![open]),
        (Refunded, vec![refunded]),
        (Released, vec![only_released]),
        (Expired, vec![only_expired]),
    ] {
        for (client, wallet) in [(all, None), (&payee, Some(it.bank.ledger.wallets[2]))] {
            let (mut query, mut listed) = (with_status(status), Vec::new());
            query.wallet = wallet;
            while listed.is_empty() || query.cursor.is_some() {
                let page = client.holds(&query).unwrap();
                assert!(page.next_cursor.is_some() || listed.len() + page.holds.len() > 0);
                listed.extend(page.holds);
                query.cursor = page.next_cursor;
            }
            assert_eq!(listed, Vec::from_iter(expected.iter().map(|it| all.hold(*it).unwrap())));
        }
    }
}
