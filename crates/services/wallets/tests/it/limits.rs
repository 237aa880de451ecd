//! A client evades neither its limits nor its scopes by any way of paying.

use crate::rig::{exchange, funding, invoice, monthly, parse, split, start, sweep, with, yen};
use kanjo_auth::Scope;
use serde_json::{Value, json};

#[test]
fn the_limit_per_payment_applies_to_the_whole_of_each_payment() {
    let (ledger, manager, app) = start();
    app.stock_shop();
    let [large, small] =
        ["101", "100"].map(|it| app.post("payment-requests", "", invoice(it)).id());
    manager.limit("admin", "JPY=100 VSM=1", "");
    let hold = format!("holds/{}", app.post("holds", "", with(yen("40"), "tolerance", "10")).id());
    let part = json!({ "amount": "30", "keep_rest": true });
    app.post(&format!("{hold}/capture"), "", part).ok();
    let increase = format!("{hold}/increase");
    let halves = json!([{ "to": "shop", "amount": "50" }, { "to": "treasury", "remainder": true }]);
    for (path, over, within) in [
        ("holds", with(yen("90"), "tolerance", "11"), with(yen("90"), "tolerance", "10")),
        (&increase, json!({ "amount": "51" }), json!({ "amount": "20" })),
        ("splits", split(Some("101"), halves.clone()), split(Some("100"), halves)),
        ("schedules", monthly("101"), monthly("100")),
        ("exchanges", exchange("101", "1"), exchange("100", "1")),
        ("exchanges", exchange("1", "1.1"), exchange("1", "1")),
    ] {
        app.post(path, "", over).is(403, "signing_limit");
        app.post(path, "", within).ok();
    }
    let pay = |id| app.post(&format!("payment-requests/{id}/pay"), "", json!({ "from": "alice" }));
    pay(large).is(403, "signing_limit");
    pay(small).ok();

    // Each of these fits the limit alone.
    std::thread::scope(|scope| {
        for _ in 0..8 {
            scope.spawn(|| app.post(&increase, "", json!({ "amount": "30" })));
        }
    });
    assert_eq!(app.get(&hold).ok()["amount"], "90");

    app.post("splits", "", sweep()).is(403, "signing_limit");
    for _ in 0..5 {
        app.post("payments", "", yen("100")).ok();
    }
    let swept = app.post("splits", "all", sweep());
    assert_eq!(swept.ok()["amount"], "19");
    // The ledger enforces the bound, in case money arrives before the split is executed.
    let id = swept.ok()["transaction_id"].take();
    let view = ledger.get(&format!("transactions/{}", id.as_str().unwrap()));
    assert!(view["transaction"].to_string().contains("balance_at_most"));
    ledger.issue("JPY", parse(&swept.ok()["payments"][0]["from"]["wallet"]), "500");
    assert_eq!(app.post("splits", "all", sweep()), swept.replayed());
}

#[test]
fn the_daily_limit_counts_all_that_a_request_can_pay() {
    let (_ledger, manager, app) = start();
    app.stock_shop();
    let request = app.post("payment-requests", "", invoice("100")).id();
    manager.limit("admin", "", "JPY=2400 VSM=11");
    app.post("schedules", "", monthly("1")).is(403, "signing_limit");
    app.post("schedules", "", with(monthly("100"), "times", 15)).is(403, "signing_limit");
    let schedule = app.post("schedules", "", with(monthly("100"), "times", 3)).id();
    app.post(&format!("schedules/{schedule}/cancel"), "", json!({})).ok();
    let hold = app.post("holds", "", with(yen("100"), "tolerance", "50")).id();
    app.post(&format!("holds/{hold}/increase"), "", json!({ "amount": "100" })).ok();
    app.post("exchanges", "", exchange("100", "1")).ok();
    app.post("exchanges", "", exchange("1", "1")).is(403, "signing_limit");
    app.post(&format!("payment-requests/{request}/pay"), "", json!({ "from": "alice" })).ok();
    assert_eq!(app.post("splits", "", sweep()).ok()["amount"], "600");
    app.post("top-ups", "", funding("51")).is(403, "signing_limit");
    app.post("top-ups", "", funding("50")).ok();
    app.post("customers", "", json!({ "payee_name": "Cafe Sakura" })).ok();
}

#[test]
fn only_the_scope_fund_binds_the_treasury_or_pays_other_wallets() {
    let (ledger, manager, app) = start();
    let eve = json!(ledger.stranger().wallet);
    let till = manager.client("till", &[Scope::Submit]);
    app.stock_shop();
    till.post("payments", "", with(yen("100"), "to", "treasury")).ok();
    till.post(
        "payments",
        "",
        json!({ "from": "shop", "to": "treasury", "token": "VSM", "amount": "5" }),
    )
    .ok();
    let treasury = |body: Value| with(body, "from", "treasury");
    let request = till.post("payment-requests", "", invoice("1")).id();
    let mut requests = vec![
        ("splits".to_owned(), split(Some("1"), json!([{ "to": eve, "remainder": true }]))),
        ("splits".to_owned(), treasury(with(with(sweep(), "all", false), "amount", "1"))),
        ("schedules".to_owned(), with(monthly("1"), "to", eve.clone())),
        ("schedules".to_owned(), treasury(monthly("1"))),
        ("exchanges".to_owned(), treasury(exchange("1", "1"))),
        ("exchanges".to_owned(), with(exchange("1", "1"), "to", "treasury")),
        (format!("payment-requests/{request}/pay"), treasury(json!({}))),
    ];
    for hold in [treasury(yen("1")), with(yen("1"), "to", eve.clone())] {
        let id = app.post("holds", "", with(hold, "expires_in_s", 600)).id();
        requests.push((format!("holds/{id}/increase"), json!({ "amount": "1" })));
        requests.push((format!("holds/{id}/extend"), json!({ "expires_in_s": 6000 })));
    }
    for (path, body) in requests {
        till.post(&path, "", body.clone()).is(403, "forbidden");
        app.post(&path, "", body).ok();
    }
    app.post("exchanges", "", with(exchange("1", "1"), "to", eve)).is(404, "unknown_customer");
}
