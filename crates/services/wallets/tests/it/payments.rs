//! Card holds, splits, exchanges, schedules, payment requests, dry runs and payee names.

use crate::rig::{App, Ledger, Recorder, User, assert_includes, each, exchange, funding, invoice};
use crate::rig::{monthly, now_ms, parse, split, start, sweep, wait, with, yen};
use kanjo_auth::Scope;
use kanjo_auth::audit::reader::AuditReader;
use kanjo_types::money::{Direction, OnInsufficientFunds};
use kanjo_types::transaction::Schedule;
use kanjo_types::{Amount, Operation, Policy, ScheduleId, WalletId};
use serde_json::{Value, json};

/// Creates an item whose time comes as few seconds from now as this machine manages, and returns
/// its id.
fn create_soon(app: &App, path: &str, body: impl Fn(u64) -> Value) -> String {
    let mut replies = (0..7).map(|doublings| app.post(path, "", body(1 << doublings)));
    replies.find(|reply| reply.json()["code"] != "invalid_time").unwrap().id()
}

/// Has a user schedule a payment of 1 JPY, without the manager.
fn schedule_tomorrow(ledger: &Ledger, payer: &User, to: WalletId) -> ScheduleId {
    let schedule = Operation::Schedule(Schedule {
        token: ledger.token("JPY").id,
        from: payer.wallet,
        to,
        amount: Amount(1),
        first_ms: now_ms() + 86_400_000,
        every: None,
        times: None,
        on_insufficient_funds: OnInsufficientFunds::Skip,
        reference: String::new(),
    });
    ScheduleId::derive(ledger.submit(payer, [schedule]), 0, 0)
}

fn amount(amount: &str) -> Value {
    json!({ "amount": amount })
}

#[test]
fn a_hold_is_changed_and_captured_in_parts() {
    let (ledger, manager, app) = start();
    let mut client = Recorder::new(&app);
    let stay = with(with(yen("300"), "external_id", "stay"), "expires_in_s", 3600);
    let placed = client.post("holds", with(stay, "tolerance", "50"));
    assert_includes(&placed.ok(), &json!({ "remaining": "300", "tolerance": "50" }));
    let hold = format!("holds/{}", placed.id());
    let mut post = |verb: &str, body| client.post(&format!("{hold}/{verb}"), body);
    let increased = post("increase", amount("200")).ok();
    assert_includes(&increased, &json!({ "amount": "500", "external_id": "stay" }));
    post("increase", amount("501")).is(422, "insufficient_funds");
    let first = post("capture", with(amount("120"), "keep_rest", true)).id();
    let open = json!({ "status": "held", "amount": "420", "remaining": "300", "captured": "120" });
    assert_includes(&post("decrease", amount("80")).ok(), &open);
    post("extend", json!({ "expires_in_s": 60 })).is(422, "invalid_time");
    let extended = post("extend", json!({ "expires_in_s": 7200 })).ok();
    assert!(extended["expires_ms"].as_u64() > increased["expires_ms"].as_u64());
    assert_includes(&app.get(&hold).ok(), &extended);
    let balances = json!({ "booked": "880", "held": "300", "available": "580" });
    assert_includes(&app.get("customers/alice/balances").ok()["balances"][0], &balances);
    post("capture", amount("351")).is(422, "exceeds_reserved");
    let second = post("capture", amount("350")).id();
    let ended = json!({ "status": "captured", "remaining": "0", "captured": "470" });
    let view = app.get(&hold).ok();
    assert_includes(&view, &with(ended, "payments", json!([first, second])));
    let found = app.get("payments?external_id=stay").ok();
    assert_eq!(each(&found["payments"], "amount"), json!(["120", "350"]));

    // A hold that is released after a capture has still paid.
    let hold = format!("holds/{}", client.post("holds", yen("100")).id());
    let part = client.post(&format!("{hold}/capture"), with(amount("30"), "keep_rest", true)).id();
    let released = client.post(&format!("{hold}/release"), json!({})).ok();
    assert_includes(
        &released,
        &json!({ "status": "captured", "captured": "30", "remaining": "0" }),
    );
    assert_includes(&app.get(&hold).ok(), &released);
    assert_eq!(client.post("refunds", json!({ "payment": part })).ok()["amount"], "30");
    client.assert_repeats_get_the_first_responses();
    assert_eq!([app.balance("alice"), app.balance("shop")], ["530", "470"]);

    ledger.create_token("EUR", 2, Policy { freezable: true, ..Policy::default() });
    ledger.issue("EUR", manager.treasury, "5");
    let wallet =
        app.post("top-ups", "", with(funding("5"), "token", "EUR")).ok()["to"]["wallet"].take();
    ledger.freeze("EUR", parse(&wallet), Direction::Outgoing);
    let balances = app.get("customers/alice/balances").ok();
    assert_eq!(each(&balances["balances"], "frozen"), json!([null, "outgoing"]));
    assert_eq!(each(&balances["balances"][1]["freezes"], "direction"), json!(["outgoing"]));
}

#[test]
fn splits_and_exchanges_pay_all_or_nothing_under_one_external_id() {
    let (_ledger, _manager, app) = start();
    app.stock_shop();
    app.post("customers", "", json!({ "external_id": "courier" })).ok();
    let mut client = Recorder::new(&app);
    let parts = json!([
        { "to": "courier", "amount": "20" },
        { "to": "treasury", "share": { "numerator": 1, "denominator": 3 } },
        { "to": "shop", "remainder": true },
    ]);
    let order = client.post("splits", with(split(Some("100"), parts.clone()), "external_id", "o"));
    let payments = order.ok()["payments"].take();
    assert_eq!(each(&payments, "amount"), json!(["20", "33", "47"]));
    assert_eq!(each(&payments, "external_id"), json!(["o", "o", "o"]));
    assert_eq!(
        each(&app.get("payments?external_id=o").ok()["payments"], "id"),
        each(&payments, "id")
    );
    assert_eq!(
        client.post("refunds", json!({ "payment": payments[2]["id"] })).ok()["amount"],
        "47"
    );
    client.post("splits", split(Some("948"), parts.clone())).is(422, "insufficient_funds");
    for invalid in [
        with(split(None, parts.clone()), "all", false),
        with(split(Some("100"), parts.clone()), "all", true),
        split(Some("19"), parts),
        split(Some("1"), json!([{ "to": "shop", "amount": "1", "remainder": true }])),
        split(Some("1"), json!([])),
    ] {
        app.post("splits", "", invalid).is(422, "invalid_split");
    }

    client.post("exchanges", exchange("100", "11")).is(422, "insufficient_funds");
    let made = client.post("exchanges", with(exchange("100", "2.5"), "external_id", "fx")).ok();
    assert_includes(&made["paid"], &json!({ "amount": "100", "external_id": "fx" }));
    assert_includes(&made["received"], &json!({ "amount": "2.500000", "external_id": "fx" }));
    assert_eq!(made["received"]["to"]["external_id"], "alice");
    let found = app.get("payments?external_id=fx").ok();
    assert_eq!(each(&found["payments"], "token"), json!(["JPY", "VSM"]));
    app.post("exchanges", "", with(exchange("1", "1"), "to", "alice")).is(422, "same_wallet");
    let same = with(exchange("1", "1"), "receives", json!({ "token": "JPY", "amount": "1" }));
    app.post("exchanges", "", same).is(400, "bad_request");
    let back = with(with(exchange("33", "1"), "from", "treasury"), "to", "alice");
    client.post("exchanges", back).ok();

    assert_eq!(client.post("splits", sweep()).ok()["amount"], "880");
    app.post("top-ups", "", funding("5000")).ok();
    client.assert_repeats_get_the_first_responses();
    assert_eq!([app.balance("alice"), app.balance("shop")], ["5000", "980"]);
}

#[test]
fn a_schedule_shows_its_last_attempt_and_a_request_is_paid_once() {
    let (ledger, _manager, app) = start();
    let mut client = Recorder::new(&app);
    let soon = |body: Value| {
        let starting = |delay_s| with(body.clone(), "first_ms", now_ms() + 1_000 * delay_s);
        format!("schedules/{}", create_soon(&app, "schedules", starting))
    };
    let paying = soon(with(with(monthly("100"), "time_zone", "Asia/Tokyo"), "external_id", "gym"));
    let loan = with(yen("5000"), "external_id", "loan");
    let bouncing = soon(with(loan, "on_insufficient_funds", "stop"));
    let rent = client.post("schedules", with(monthly("7"), "times", 12)).id();
    wait("both have run", || {
        [&paying, &bouncing].iter().all(|it| !app.get(it).ok()["last_attempt"].is_null())
    });
    let gym = app.get(&paying).ok();
    let active = json!({ "status": "active", "paid": 1, "time_zone_rule": "JST-9" });
    assert_includes(&gym, &with(active, "external_id", "gym"));
    assert_eq!(app.get("schedules?external_id=gym").ok()["schedules"], json!([gym]));
    let bounced = app.get(&bouncing).ok();
    assert_includes(&bounced, &json!({ "status": "stopped", "paid": 0, "next_ms": null }));
    assert_eq!(bounced["last_attempt"]["result"], "insufficient_funds");
    for filter in ["customer=alice", "external_id=loan"] {
        let failed = app.get(&format!("payments?status=failed&{filter}")).ok()["payments"].take();
        assert_eq!(each(&failed, "item"), json!([bounced["id"]]), "{filter}");
        let path = format!("payments/{}", failed[0]["id"].as_str().unwrap());
        assert_includes(
            &app.get(&path).ok(),
            &json!({ "status": "failed", "external_id": "loan" }),
        );
    }
    let cancel = format!("schedules/{rent}/cancel");
    assert_eq!(client.post(&cancel, json!({})).ok()["status"], "cancelled");
    client.post(&cancel, json!({})).is(422, "schedule_ended");
    let list = |query: &str| app.get(&format!("schedules?customer=shop{query}")).ok();
    let page = list("&limit=2");
    let rest = list(&format!("&cursor={}", page["next_cursor"].as_str().unwrap()));
    assert_eq!(each(&page["schedules"], "status"), json!(["cancelled", "stopped"]));
    assert_eq!([&rest["schedules"], &list("&status=active")["schedules"]], [&json!([gym]); 2]);
    app.post("schedules", "", with(monthly("1"), "time_zone", "Mars")).is(422, "invalid_time_zone");

    let [eve, bob] = [(); 2].map(|()| ledger.stranger());
    let [incoming, foreign] = [parse(&gym["to"]["wallet"]), bob.wallet]
        .map(|to| format!("schedules/{}", schedule_tomorrow(&ledger, &eve, to)));
    app.get(&foreign).is(404, "unknown_schedule");
    app.post(&format!("{foreign}/cancel"), "", json!({})).is(404, "unknown_schedule");
    app.post(&format!("{incoming}/cancel"), "", json!({})).ok();

    let made = client.post("payment-requests", with(invoice("250"), "external_id", "invoice"));
    assert_includes(&made.ok(), &json!({ "status": "open", "external_id": "invoice" }));
    let [paid, cancelled, expired] = [
        made.id(),
        client.post("payment-requests", invoice("1")).id(),
        create_soon(&app, "payment-requests", |delay_s| {
            with(invoice("1"), "expires_in_s", delay_s)
        }),
    ]
    .map(|id| format!("payment-requests/{id}"));
    let alice = || json!({ "from": "alice" });
    let payment = client.post(&format!("{paid}/pay"), alice()).ok();
    assert_includes(&payment, &json!({ "amount": "250", "external_id": "invoice" }));
    assert_includes(&app.get(&paid).ok()["payment"], &payment);
    assert_eq!(client.post(&format!("{cancelled}/cancel"), json!({})).ok()["status"], "cancelled");
    wait("it expires", || app.get(&expired).ok()["status"] == "expired");
    for (request, status) in [(paid, "paid"), (cancelled, "cancelled"), (expired, "expired")] {
        client
            .post(&format!("{request}/pay"), alice())
            .is(422, &format!("payment_request_{status}"));
    }
    client.assert_repeats_get_the_first_responses();
    assert_eq!(app.balance("shop"), "350");
}

#[test]
fn a_dry_run_changes_nothing_and_says_nothing_about_other_wallets() {
    let (ledger, manager, app) = start();
    let (eve, fee) = (json!(ledger.stranger().wallet), manager.fee(100, ledger.stranger().wallet));
    ledger.create_token("EUR", 2, Policy { fee, freezable: true, ..Policy::default() });
    ledger.issue("EUR", manager.treasury, "1000");
    let euros = |body| with(body, "token", "EUR");
    app.stock_shop();
    app.post("top-ups", "", euros(funding("151.50"))).ok();
    let payment = app.post("payments", "", euros(yen("50"))).ok();
    manager.limit("admin", "", "EUR=401.5 JPY=2000 VSM=99");
    let state = || {
        let mut audit = AuditReader::open(&manager.directory.audit()).unwrap();
        let signatures = audit.by_ref().collect::<Result<Vec<_>, _>>().unwrap().len();
        (ledger.get("status")["transactions"].as_u64().unwrap(), signatures, audit.hash())
    };
    let before = state();
    let dry_run = |path: &str, body| app.post(&format!("dry-runs/{path}"), "key", body);
    for (path, body, result, amounts, fees) in [
        ("payments", euros(yen("100")), "ok", json!(["100.00"]), json!(["1.00"])),
        ("payments", euros(yen("101")), "insufficient_funds", json!(["101.00"]), json!(["1.01"])),
        ("holds", euros(yen("100")), "ok", json!(["100.00"]), json!(["1.00"])),
        ("splits", euros(sweep()), "ok", json!(["100.00"]), json!(["1.00"])),
        ("refunds", json!({ "payment": payment["id"] }), "ok", json!(["50.00"]), json!(["0.00"])),
        ("exchanges", exchange("9", "1"), "ok", json!(["9", "1.000000"]), json!(["0", "0.000000"])),
    ] {
        let tried = dry_run(path, body).ok();
        assert_includes(&tried, &json!({ "result": result, "is_complete": true }));
        assert_eq!(
            [each(&tried["movements"], "amount"), each(&tried["movements"], "fee")],
            [amounts, fees]
        );
    }
    dry_run("payments", euros(yen("200.01"))).is(403, "signing_limit");
    assert_eq!(state(), before);
    let till = manager.client("till", &[Scope::Submit]);
    let reader = manager.client("reader", &[Scope::Submit, Scope::ReadAll]);
    till.post("dry-runs/payments", "", yen("1")).is(403, "forbidden");
    reader.post("dry-runs/payments", "", with(yen("1"), "to", eve.clone())).is(403, "forbidden");

    let answers = || {
        let parts = json!([{ "to": eve, "amount": "1" }, { "to": "treasury", "remainder": true }]);
        [
            dry_run("payments", with(euros(yen("1")), "to", eve.clone())).ok(),
            dry_run("holds", with(euros(yen("101")), "to", eve.clone())).ok(),
            dry_run("splits", euros(split(Some("5"), parts))).ok(),
        ]
    };
    let unfrozen = answers();
    assert_eq!(each(&json!(unfrozen), "result"), json!(["ok", "insufficient_funds", "ok"]));
    assert_eq!(each(&json!(unfrozen), "is_complete"), json!([false, false, false]));
    assert!(!app.post("payments", "key", yen("1")).is_replayed);
    for wallet in [&eve, &payment["to"]["wallet"]] {
        ledger.freeze("EUR", parse(wallet), Direction::Both);
    }
    assert_eq!(answers(), unfrozen);
    let real = app.post("payments", "", euros(yen("1"))).json();
    assert_eq!(dry_run("payments", euros(yen("1"))).ok()["result"], real["code"]);
}

#[test]
fn a_repeat_does_not_bring_back_a_payee_name() {
    let (ledger, _manager, app) = start();
    let name = || app.get("customers/cafe/payee-name").ok()["name"].take();
    let cafe = |name: &str| json!({ "external_id": "cafe", "payee_name": name });
    app.post("customers", "", cafe("Cafe\u{202e}")).is(400, "bad_request");
    let mut client = Recorder::new(&app);
    let wallet = client.post("customers", cafe("Cafe Sakura")).ok()["wallet"].take();
    let at_node = ledger.get(&format!("wallets/{}/payee-name", wallet.as_str().unwrap()));
    assert_eq!(at_node["name"], "Cafe Sakura");
    app.post("customers", "key-0", cafe("Cafe Ume")).is(422, "idempotency_conflict");
    let renamed = client.post("customers/cafe/payee-name", json!({ "name": "Cafe Ume" })).ok();
    client.assert_repeats_get_the_first_responses();
    assert_eq!(name(), "Cafe Ume");
    client.post("customers/cafe/payee-name/erase", json!({})).ok();
    client.assert_repeats_get_the_first_responses();
    assert_eq!(name(), Value::Null);
    app.post("customers/cafe/payee-name/erase", "", json!({})).is(422, "unknown_attribute");

    // The salt of a transaction has a fingerprint of its request, which must not reveal the name.
    let other = app.post("customers/cafe/payee-name", "other", json!({ "name": "Other" })).ok();
    let [first, second] = [renamed, other].map(|change| {
        let id = change["transaction_id"].as_str().unwrap();
        let view = ledger.get(&format!("transactions/{id}"));
        view["transaction"]["body"]["salt"].to_string().trim_matches('"').parse::<u64>().unwrap()
    });
    assert_eq!(first >> 16, second >> 16);
}
