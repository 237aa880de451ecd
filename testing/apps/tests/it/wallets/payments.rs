//! Card holds, splits, exchanges, schedules, payment requests, dry runs and payee names.

use super::{
    App, assert_includes, each, exchange, funding, invoice, kanjo, monthly, now_ms, split, start,
    stranger, sweep, with, yen,
};
use kanjo_apps::get;
use kanjo_harness::wait;
use serde_json::{Value, json};

/// Sends requests with idempotency keys, so that all can be repeated in the end.
struct Recorder<'a> {
    app: &'a App,
    sent: Vec<(String, Value, super::Reply)>,
}

impl Recorder<'_> {
    fn post(&mut self, path: &str, body: Value) -> super::Reply {
        let reply = self.app.post(path, &format!("key-{}", self.sent.len()), body.clone());
        self.sent.push((path.to_owned(), body, reply.clone()));
        reply
    }

    fn assert_repeats_get_the_first_responses(&self) {
        for (number, (path, body, first)) in self.sent.iter().enumerate() {
            let repeat = self.app.post(path, &format!("key-{number}"), body.clone());
            assert_eq!(repeat, first.replayed(), "{path}");
        }
    }
}

/// Creates an item whose time comes as few seconds from now as this machine manages, and returns
/// its id.
fn create_soon(app: &App, path: &str, body: impl Fn(u64) -> Value) -> String {
    let mut replies = (0..7).map(|doublings| app.post(path, "", body(1 << doublings)));
    replies.find(|reply| reply.json()["code"] != "invalid_time").unwrap().id()
}

fn amount(amount: &str) -> Value {
    json!({ "amount": amount })
}

#[test]
fn a_hold_is_changed_and_captured_in_parts() {
    let (dev, app) = start();
    let mut client = Recorder { app: &app, sent: Vec::new() };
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

    kanjo(&dev, "token create EUR --name Euro --decimals 2 --issuer operator --freezable");
    kanjo(&dev, "token issue EUR manager 5");
    let wallet =
        app.post("top-ups", "", with(funding("5"), "token", "EUR")).ok()["to"]["wallet"].take();
    let wallet = wallet.as_str().unwrap();
    kanjo(&dev, &format!("freeze {wallet} --token EUR --outgoing --reason FRAUD --as operator"));
    let balances = app.get("customers/alice/balances").ok();
    assert_eq!(each(&balances["balances"], "frozen"), json!([null, "outgoing"]));
    assert_eq!(each(&balances["balances"][1]["freezes"], "direction"), json!(["outgoing"]));
}

#[test]
fn splits_and_exchanges_pay_all_or_nothing_under_one_external_id() {
    let (_dev, app) = start();
    app.stock_shop();
    app.post("customers", "", json!({ "external_id": "courier" })).ok();
    let mut client = Recorder { app: &app, sent: Vec::new() };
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
    let (dev, app) = start();
    let mut client = Recorder { app: &app, sent: Vec::new() };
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

    // The manager is an operator here, and so could cancel anyone's schedule.
    let [shop, _, _] = [gym["to"]["wallet"].clone(), stranger(&dev, "eve"), stranger(&dev, "bob")];
    let [incoming, foreign] = [shop.as_str().unwrap(), "bob"].map(|to| {
        let made = kanjo(&dev, &format!("schedule new eve {to} 1 --token JPY --first 24h"));
        format!("schedules/{}", made["schedule"].as_str().unwrap())
    });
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
    let (dev, app) = start();
    let (eve, _) = (stranger(&dev, "eve"), stranger(&dev, "fees"));
    let policy = "--issuer operator --fee-bp 100 --fee-to fees --freezable";
    kanjo(&dev, &format!("token create EUR --name Euro --decimals 2 {policy}"));
    kanjo(&dev, "token issue EUR manager 1000");
    let euros = |body| with(body, "token", "EUR");
    app.stock_shop();
    app.post("top-ups", "", euros(funding("151.50"))).ok();
    let payment = app.post("payments", "", euros(yen("50"))).ok();
    let limits = "--daily-max EUR=401.5 --daily-max JPY=2000 --daily-max VSM=99";
    kanjo(&dev, &format!("wallets-manager limit admin --data kanjo-dev/wallets {limits}"));
    let state = || {
        let height = get(&format!("{}/v1/status", dev.api)).unwrap()["transactions"].take();
        let audit = kanjo(&dev, "wallets-manager audit --data kanjo-dev/wallets");
        (height.as_u64().unwrap(), audit)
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
    let data = dev.data().join("wallets");
    let [till, reader] = [("till", "submit"), ("reader", "submit,read-all")]
        .map(|(name, scopes)| app.with_key(&dev, &data, name, scopes));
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
    for wallet in [&eve, &payment["to"]["wallet"]].map(|it| it.as_str().unwrap()) {
        kanjo(&dev, &format!("freeze {wallet} --token EUR --reason FRAUD --as operator"));
    }
    assert_eq!(answers(), unfrozen);
    let real = app.post("payments", "", euros(yen("1"))).json();
    assert_eq!(dry_run("payments", euros(yen("1"))).ok()["result"], real["code"]);
}

#[test]
fn a_repeat_does_not_bring_back_a_payee_name() {
    let (dev, app) = start();
    let name = || app.get("customers/cafe/payee-name").ok()["name"].take();
    let cafe = |name: &str| json!({ "external_id": "cafe", "payee_name": name });
    app.post("customers", "", cafe("Cafe\u{202e}")).is(400, "bad_request");
    let mut client = Recorder { app: &app, sent: Vec::new() };
    let wallet = client.post("customers", cafe("Cafe Sakura")).ok()["wallet"].take();
    let at_node = get(&format!("{}/v1/wallets/{}/payee-name", dev.api, wallet.as_str().unwrap()));
    assert_eq!(at_node.unwrap()["name"], "Cafe Sakura");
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
        let view = get(&format!("{}/v1/transactions/{id}", dev.api)).unwrap();
        view["transaction"]["body"]["salt"].to_string().trim_matches('"').parse::<u64>().unwrap()
    });
    assert_eq!(first >> 16, second >> 16);
}

#[test]
fn a_payment_to_another_bank_is_one_payment_in_the_customers_token_and_can_be_refunded() {
    let (dev, app) = start();
    let [_, bob] = ["bank-b", "bob"].map(|name| stranger(&dev, name));
    for symbol in ["BJPY", "RJPY"] {
        kanjo(
            &dev,
            &format!(
                "token create {symbol} --name Yen --decimals 0 --issuer operator --charter none"
            ),
        );
    }
    for (tokens, wallet) in [("JPY BJPY", "operator"), ("BJPY JPY", "bank-b")] {
        let terms = format!("--limit 500 --mode netting --settlement-token RJPY --wallet {wallet}");
        kanjo(&dev, &format!("interbank agree {tokens} {terms}"));
    }
    let to = |payee: Value, amount: &str| json!({ "from": "alice", "to": payee, "token": "JPY", "amount": amount });
    kanjo(&dev, "wallet bank bob BJPY");
    let named = app.post("bank", "", json!({ "wallet": "shop", "tokens": ["BJPY"] })).ok();
    assert_eq!(
        (&named["tokens"], &app.get("customers/shop").ok()["banks"]),
        (&json!(["BJPY"]), &json!(["BJPY"]))
    );
    let tried = app.post("dry-runs/payments", "", to(json!("shop"), "600")).ok();
    assert_includes(&tried, &json!({ "result": "ok", "is_complete": false }));
    assert_eq!(each(&tried["movements"], "payee_token"), json!(["BJPY"]));
    app.post("payments", "", to(bob.clone(), "600")).is(422, "interbank_limit");

    let mut recorder = Recorder { app: &app, sent: Vec::new() };
    let outgoing = recorder.post("payments", to(bob.clone(), "300")).ok();
    assert_includes(&outgoing, &json!({ "token": "JPY", "payee_token": "BJPY", "amount": "300" }));
    assert_eq!((&outgoing["to"]["wallet"], app.balance("alice")), (&bob, json!("700")));
    for query in ["", "?customer=alice"] {
        let listed = app.get(&format!("payments{query}")).ok()["payments"].take();
        let has_other_bank =
            |it: &&Value| !it["payee_token"].is_null() || !it["payer_token"].is_null();
        let [listed] = Vec::from_iter(listed.as_array().unwrap().iter().filter(has_other_bank))[..]
        else {
            panic!("{listed}")
        };
        assert_includes(listed, &outgoing);
    }
    app.post("refunds", "", json!({ "payment": outgoing["id"] })).is(422, "not_wallet_owner");

    let incoming = recorder.post("payments", to(json!("shop"), "100")).ok();
    assert_includes(&incoming, &json!({ "token": "BJPY", "payer_token": "JPY" }));
    let of_alice = app.get("payments?customer=alice").ok()["payments"][0]["id"].take();
    for payment in [&incoming["id"], &of_alice] {
        let refund = recorder.post("refunds", json!({ "payment": payment, "amount": "40" })).ok();
        assert_includes(
            &refund,
            &json!({ "kind": "refund", "token": "JPY", "payer_token": "BJPY" }),
        );
    }
    let now = app.get(&format!("payments/{}", of_alice.as_str().unwrap())).ok();
    assert_includes(&now, &json!({ "status": "partly_refunded", "refunded": "80" }));
    assert_eq!(app.balance("alice"), "680");
    recorder.assert_repeats_get_the_first_responses();

    // Anyone can issue a token to the treasury, so what it holds names no customer's bank.
    kanjo(&dev, "token issue BJPY manager 1");
    app.post("customers", "", json!({ "external_id": "early" })).ok();
    assert_eq!(app.get("customers/early").ok()["banks"], json!([]));
    app.post("bank", "", json!({ "wallet": "treasury", "tokens": ["BJPY"] })).ok();
    app.post("customers", "", json!({ "external_id": "newcomer" })).ok();
    let asked = json!({ "to": "newcomer", "token": "BJPY", "amount": "7" });
    let invoice = app.post("payment-requests", "", asked).ok();
    let path = format!("payment-requests/{}/pay", invoice["id"].as_str().unwrap());
    let paid = app.post(&path, "", json!({ "from": "alice" })).ok();
    assert_includes(&paid, &json!({ "token": "BJPY", "payer_token": "JPY", "amount": "7" }));
    app.post("customers", "", json!({ "external_id": "saver" })).ok();
    let first = app.post("payments", "", to(json!("saver"), "3")).ok();
    assert_includes(&first, &json!({ "token": "BJPY", "payer_token": "JPY" }));

    // A list of one token has only what the manager's wallets paid or received in that token.
    stranger(&dev, "carol");
    let shop = incoming["to"]["wallet"].as_str().unwrap();
    kanjo(&dev, &format!("pay carol {shop} 11 --token JPY"));
    let listed = |token: &str, amount: &str| {
        let query = format!("payments?token={token}&min_amount={amount}&max_amount={amount}");
        each(&app.get(&query).ok()["payments"], "token")
    };
    assert_eq!([listed("JPY", "300"), listed("BJPY", "300")], [json!(["JPY"]), json!([])]);
    assert_eq!([listed("JPY", "11"), listed("BJPY", "11")], [json!([]), json!(["BJPY"])]);
    assert_eq!([listed("JPY", "3"), listed("BJPY", "3")], [json!(["JPY"]), json!(["BJPY"])]);
}
