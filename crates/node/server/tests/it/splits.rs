//! Splits: one external id for all parts, and what each payee sees.

use crate::common::money::{EUR, FUNDS};
use crate::payments::{amounts, of_payment, with_status};
use crate::scene::{Scene, booked, order, order_of};
use kanjo_api::payments::{PaymentQuery, PaymentStatus};
use kanjo_auth::Scope;
use kanjo_types::split::{Portion, SplitPart};
use kanjo_types::transaction::Split;
use kanjo_types::{Amount, Operation, PaymentId};

/// Returns a split that pays 1,234 to wallet 2 and the rest to wallet 3.
fn split(it: &Scene, total: u128) -> Operation {
    let wallets = &it.bank.ledger.wallets;
    let parts = vec![
        SplitPart { to: wallets[2], portion: Portion::Amount(Amount(1_234)) },
        SplitPart { to: wallets[3], portion: Portion::Remainder },
    ];
    let (amount, reference) = (Some(Amount(total)), "basket".to_owned());
    Operation::Split(Split { token: EUR, from: wallets[1], amount, parts, reference })
}

#[test]
fn the_parts_of_a_split_share_its_external_id_and_have_their_own_status() {
    let mut it = Scene::start(|_| {});
    it.send(1, [split(&it, FUNDS), order(0, "order")]);
    let transaction = it.run(1, [split(&it, 7_777), order(0, "order")]);
    let parts = [0, 2].map(|posting| PaymentId { transaction, posting });
    it.run(3, [it.refund(parts[1], 43)]);
    it.check(&[
        "payment.declined insufficient_funds order 1234 w1",
        "payment.declined insufficient_funds order 8766 w1",
        "payment.succeeded order 1234 w1 w2",
        "fee.charged order 13 w1 w0",
        "payment.succeeded order 6543 w1 w3",
        "fee.charged order 66 w1 w0",
        "payment.refunded order 43 returned=43 w3 w1",
    ]);
    let (payer, ledger) = (it.customer(1), &it.bank.ledger);
    for client in [&it.bank.admin, &payer] {
        let found = client.find_payment(ledger.users[1], "order").unwrap().payments;
        let summary = found.iter().map(|it| (it.id, it.fee.0, order_of(it.label.as_ref())));
        let expected = [(parts[0], 13, Some("order")), (parts[1], 66, Some("order"))];
        assert_eq!(Vec::from_iter(summary), expected);
        let stories = parts.map(|id| of_payment(client, id));
        assert_eq!(stories, ["paid: paid 1234", "partly_refunded: paid 6543, refunded 43"]);
        let wallet = Some(ledger.wallets[1]);
        let failed = PaymentQuery { wallet, ..with_status(PaymentStatus::Failed) };
        assert_eq!(amounts(client, &failed), [8_766, 1_234]);
        assert_eq!(
            booked(&it.statement(client, 1))[1..],
            ["split 1234 8766", "fee 13 8753", "split 6543 2210", "fee 66 2144", "refund 43 2187"]
        );
    }
}

#[test]
fn a_payee_of_a_split_sees_only_its_own_part() {
    let it = Scene::start(|_| {});
    let id = it.run(1, [split(&it, 7_777), order(0, "secret-order")]);
    let (ledger, key) = (&it.bank.ledger, it.bank.key("payee", &[Scope::ReadOwn], 2));
    let (wallet, other) = (ledger.wallets[2], ledger.wallets[3]);
    let hidden =
        ["\"7777\"", "\"6543\"", "secret-order", &other.to_string(), &hex::encode(other.0)];
    for path in [
        format!("/v1/payments/{id}"),
        format!("/v1/payments?wallet={wallet}"),
        format!("/v1/transactions/{id}"),
        format!("/v1/events?after={}", it.after),
        format!("/v1/events?after={}&summary=true", it.after),
        format!("/v1/wallets/{wallet}/journal?token=EUR"),
        format!("/v1/wallets/{wallet}/statement?token=EUR"),
        format!("/v1/proofs/wallets/{wallet}/statement?token=EUR"),
        format!("/v1/proofs/wallets/{wallet}/states/EUR?version=2"),
    ] {
        let text = it.bank.send(Some(&key), "GET", &path).text();
        assert!(text.contains("1234\""), "{path}: {text}");
        assert_eq!(hidden.iter().find(|it| text.contains(**it)), None, "{path}: {text}");
    }
    let payee = it.bank.client(Some(&key));
    assert_eq!(it.seen(&payee, None), ["payment.succeeded 1234 w2"]);
    assert!(payee.payment(PaymentId { transaction: id, posting: 2 }).unwrap_err().is_not_found());
    assert_eq!(payee.proof_of_transaction(id).unwrap_err().code(), Some("forbidden"));
    assert_eq!(payee.find_payment(ledger.users[1], "secret-order").unwrap().transaction_id, None);
}
