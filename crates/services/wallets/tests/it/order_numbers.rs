//! What support finds under an order number, and what a retry of an order gets.

use crate::rig::{App, each, funding, split, start, with, yen};
use kanjo_types::money::Role;
use kanjo_types::policy::ClassLimits;
use kanjo_types::{Amount, Policy};
use serde_json::{Value, json};

/// Returns the kind, the status and the amount of each movement that a query finds.
fn found(app: &App, query: &str) -> Vec<String> {
    let page = app.get(&format!("payments?{query}")).ok();
    let text =
        |it: &Value| ["kind", "status", "amount"].map(|name| it[name].as_str().unwrap()).join(" ");
    page["payments"].as_array().unwrap().iter().map(text).collect()
}

fn capped(max_balance: u128) -> Policy {
    let limits = ClassLimits { max_balance: Some(Amount(max_balance)), ..ClassLimits::default() };
    Policy { freezable: true, classes: vec![limits], ..Policy::default() }
}

#[test]
fn an_order_number_finds_the_declined_attempts_and_refunds_beside_the_payment() {
    let (_ledger, _manager, app) = start();
    let order = |amount| with(yen(amount), "external_id", "order-1");
    app.post("payments", "", order("2000")).is(422, "insufficient_funds");
    let sale = app.post("payments", "", order("600")).id();
    app.post("refunds", "", json!({ "payment": sale, "amount": "100" })).ok();
    app.post("withdrawals", "", with(funding("500"), "customer", "shop")).ok();
    app.post("refunds", "", json!({ "payment": sale, "amount": "50" }))
        .is(422, "insufficient_funds");
    let mut all = found(&app, "external_id=order-1");
    all.sort();
    let expected = [
        "payment failed 2000",
        "payment partly_refunded 600",
        "refund failed 50",
        "refund paid 100",
    ];
    assert_eq!(all, expected);
    assert_eq!(found(&app, "external_id=order-1&status=failed").len(), 2);
    let events = app.get("events?limit=1000").ok()["events"].take();
    let last = events.as_array().unwrap().last().unwrap();
    assert_eq!([&last["type"], &last["external_id"]], ["refund.declined", "order-1"]);
}

#[test]
fn a_return_number_finds_every_part_of_a_refunded_split() {
    let (_ledger, _manager, app) = start();
    app.post("customers", "", json!({ "external_id": "fees" })).ok();
    let parts = json!([{ "to": "fees", "amount": "30" }, { "to": "shop", "remainder": true }]);
    let sale = app.post("splits", "", split(Some("1000"), parts)).id();
    let refund =
        app.post(&format!("splits/{sale}/refund"), "", json!({ "external_id": "return-1" }));
    assert_eq!(each(&refund.ok()["payments"], "external_id"), json!(["return-1", "return-1"]));
    assert_eq!(found(&app, "external_id=return-1"), ["refund paid 30", "refund paid 970"]);
}

#[test]
fn a_declined_top_up_is_found_also_if_the_manager_issues() {
    let (ledger, manager, app) = start();
    ledger.create_token("USD", 2, capped(5_000));
    ledger.set_role("USD", Role::Issuer, &[manager.user]);
    let top_up = with(with(funding("60"), "token", "USD"), "external_id", "receipt-1");
    app.post("top-ups", "", top_up).is(422, "balance_limit");
    for query in ["external_id=receipt-1", "customer=alice&status=failed", "status=failed"] {
        assert_eq!(found(&app, query), ["top_up failed 60.00"], "{query}");
    }
    let events = app.get("events?limit=1000").ok()["events"].take();
    let last = events.as_array().unwrap().last().unwrap();
    assert_eq!([&last["type"], &last["external_id"]], ["top_up.declined", "receipt-1"]);
    let id = last["payment"]["id"].as_str().unwrap();
    assert_eq!(app.get(&format!("payments/{id}")).ok(), last["payment"]);
}

#[test]
fn the_manager_learns_why_its_own_customer_cannot_be_paid_but_not_why_a_stranger_cannot() {
    let (ledger, _manager, app) = start();
    ledger.create_token("USD", 2, capped(5_000));
    let stranger = ledger.stranger().wallet;
    let wallet = |name| crate::rig::parse(&app.get(&format!("customers/{name}")).ok()["wallet"]);
    for wallet in [wallet("alice"), wallet("shop"), stranger] {
        ledger.issue("USD", wallet, "49");
    }
    let sale = with(with(yen("2"), "token", "USD"), "external_id", "order-1");
    app.post("payments", "", sale.clone()).is(422, "balance_limit");
    assert_eq!(app.post("dry-runs/payments", "", sale.clone()).ok()["result"], "balance_limit");
    let listed = app.get("payments?external_id=order-1").ok();
    assert_eq!(each(&listed["payments"], "failure"), json!(["balance_limit"]));
    app.post("payments", "", with(sale, "to", stranger.to_string())).is(422, "wallet_unavailable");
}

#[test]
fn a_retry_in_another_spelling_is_a_replay_and_a_conflict_names_the_first_payment() {
    let (_ledger, _manager, app) = start();
    app.post("top-ups", "", with(funding("100"), "token", "VSM")).ok();
    let order = with(yen("12.5"), "token", "VSM");
    let first = app.post("payments", "order-1", order.clone());
    let (alice, paid) = (app.get("customers/alice").ok(), first.ok());
    for (field, spelling) in
        [("amount", &paid["amount"]), ("from", &alice["id"]), ("from", &alice["wallet"])]
    {
        let retry = app.post("payments", "order-1", with(order.clone(), field, spelling.clone()));
        assert_eq!(retry, first.replayed(), "{spelling}");
    }
    let conflict = app.post("payments", "order-1", with(order, "amount", "13"));
    conflict.is(422, "idempotency_conflict");
    assert!(conflict.text.contains(paid["transaction_id"].as_str().unwrap()), "{}", conflict.text);
}

#[test]
fn the_node_and_the_manager_agree_on_kinds() {
    let (ledger, _manager, app) = start();
    let sale = app.post("payments", "", yen("600")).id();
    app.post("refunds", "", json!({ "payment": sale, "amount": "100" })).ok();
    app.post("withdrawals", "", funding("50")).ok();
    let listed = app.get("payments?customer=alice").ok()["payments"].take();
    assert_eq!(each(&listed, "kind"), json!(["withdrawal", "refund", "payment", "top_up"]));
    for it in listed.as_array().unwrap() {
        let id = it["id"].as_str().unwrap();
        assert_eq!(ledger.get(&format!("movements/{id}"))["kind"], it["kind"]);
        assert_eq!(ledger.get(&format!("payments/{id}"))["movement_kind"], it["kind"]);
    }
}
