//! Payment requests: who sees what of them, their labels, and their events.

use crate::common::NOON;
use crate::common::money::{LATER, pay_request, proven, request_payment};
use crate::scene::{Scene, booked, order, order_of};
use kanjo_proof::Fact;
use kanjo_types::record::RowKey;
use kanjo_types::record::auxiliary::PaymentRequestStatus::{Cancelled, Expired, Open, Paid};
use kanjo_types::{Amount, Operation, PaymentRequestId, Table};

#[test]
fn anyone_with_its_id_reads_a_request_but_only_its_parties_read_the_payment() {
    let mut it = Scene::start(|_| {});
    let created = it.run(2, [request_payment(&it.bank.ledger, 2, 300, LATER), order(0, "invoice")]);
    let request = PaymentRequestId::derive(created, 0, 0);
    let proof = format!("/v1/proofs/records/payment_requests/{request}");
    assert!(matches!(proven(&it.bank.ledger, it.bank.node.address(), &proof), Fact::State { .. }));
    let [payer, payee, stranger] = [1, 2, 3].map(|user| it.customer(user));
    let (all, ledger) = (&it.bank.admin, &it.bank.ledger);
    let view = payer.payment_request(request).unwrap();
    assert_eq!((view.status, view.to, view.amount), (Open, ledger.wallets[2], Amount(300)));
    let paid = it.run(1, [pay_request(ledger, request, 1, 2, 300)]);
    let repeated = it.send(3, [pay_request(ledger, request, 3, 2, 300)]);

    let invoice = Some("invoice");
    for (client, reads_payment, label) in [
        (all, true, invoice),
        (&payee, true, invoice),
        (&payer, true, None),
        (&stranger, false, None),
    ] {
        let view = client.payment_request(request).unwrap();
        assert_eq!((view.status, order_of(view.label.as_ref())), (Paid, label));
        assert_eq!(view.payment, client.payment(paid).ok());
        let payment = view.payment.as_ref().map(|it| (&*it.reference, order_of(it.label.as_ref())));
        assert_eq!(payment, reads_payment.then_some(("tea", label)));
        let found = client.find_payment(ledger.users[2], "invoice").unwrap().payments;
        assert_eq!(found, Vec::from_iter(view.payment.filter(|_| label.is_some())));
    }
    let second_payment = stranger.payment(repeated).unwrap_err();
    assert_eq!(second_payment.code(), Some("unknown_payment"), "a paid order is never declined");
    let (table, key) = (Table::PaymentRequests, RowKey::item(request.0));
    assert!(stranger.record(table, key).unwrap_err().is_not_found(), "the row names the payer");
    let neighbours = payee.proof_of_record(table, key).unwrap_err();
    assert_eq!(neighbours.code(), Some("forbidden"));
    let unknown = payer.payment_request(PaymentRequestId([9; 16])).unwrap_err();
    assert_eq!(unknown.code(), Some("unknown_payment_request"));
    let statement = it.statement(&payee, 2);
    assert_eq!(booked(&statement)[1..], ["payment 300 10300"]);
    assert_eq!(order_of(statement.entries[1].label.as_ref()), invoice);

    assert_eq!(
        it.seen(&payer, None),
        ["payment.succeeded 300 w1", "fee.charged 4 w1", "payment_request.paid 300 w1"]
    );
    assert_eq!(it.seen(&payee, Some(2))[2..], ["payment_request.paid invoice 300 w2"]);
    let events = it.check(&[
        "payment_request.created invoice 300 w2",
        "payment.succeeded invoice 300 w1 w2",
        "fee.charged invoice 4 w1 w0",
        "payment_request.paid invoice 300 w2 w1",
        "transaction.failed payment_request_paid",
    ]);
    assert_eq!(events[3].payment, events[1].payment);
}

#[test]
fn every_end_of_a_request_has_the_external_id_of_its_payee() {
    let mut it = Scene::start(|policy| policy.fee = None);
    let new = |expires_ms| request_payment(&it.bank.ledger, 2, 5, expires_ms);
    let labels = [order(0, "a"), order(1, "b"), order(2, "c")];
    let created = it.run(2, [[new(LATER), new(LATER), new(NOON + 1_000)], labels].concat());
    let requests = [0, 1, 2].map(|index| PaymentRequestId::derive(created, index, 0));
    it.run(1, [pay_request(&it.bank.ledger, requests[0], 1, 2, 5), order(0, "payers")]);
    it.run(2, [Operation::CancelRequest { request: requests[1] }]);
    it.advance(NOON + 1_001, "payment_request.expired");
    let payee = it.customer(2);
    let statuses = requests.map(|id| payee.payment_request(id).unwrap().status);
    assert_eq!(statuses, [Paid, Cancelled, Expired]);
    assert_eq!(it.seen(&payee, None)[3], "payment.succeeded a 5 w2");
    it.check(&[
        "payment_request.created a 5 w2",
        "payment_request.created b 5 w2",
        "payment_request.created c 5 w2",
        "payment.succeeded a 5 w1 w2",
        "payment_request.paid a 5 w2 w1",
        "payment_request.cancelled b 5 w2",
        "payment_request.expired c 5 w2",
    ]);
}
