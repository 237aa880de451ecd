//! The basics of the REST API: customers, payments, holds, refusals, repeats and scopes.

use crate::rig::{
    App, assert_includes, each, funding, now_ms, parse, reversible, start, with, yen,
};
use kanjo_auth::{Scope, add_credential};
use kanjo_types::label::LabelTarget;
use kanjo_types::transaction::Reserve;
use kanjo_types::{Access, Amount, Operation, PendingId};
use serde_json::{Value, json};

#[test]
fn what_was_posted_can_be_read_back() {
    let (ledger, _manager, app) = start();
    let order = with(with(yen("300"), "external_id", "order-1"), "metadata", json!({ "sku": "7" }));
    let payment = app.post("payments", "", order.clone());
    app.post("payments", "", order).is(422, "external_id_taken");
    let hold = app.post("holds", "", with(yen("200"), "external_id", "fuel"));
    let (hold_path, id) = (format!("holds/{}", hold.id()), payment.id());
    assert_includes(&app.get(&hold_path).ok(), &hold.ok());
    assert_includes(
        &app.get("customers/alice/balances").ok()["balances"][0],
        &json!({ "booked": "700", "held": "200", "available": "500", "frozen": null }),
    );
    assert_includes(
        &app.get("customers/alice/statement?token=JPY").ok(),
        &json!({ "total_debits": "300", "closing_booked": "700", "closing_available": "500" }),
    );
    let capture = app.post(&format!("{hold_path}/capture"), "", json!({ "amount": "150" }));
    assert_includes(
        &app.get("holds?external_id=fuel").ok()["holds"][0],
        &json!({ "status": "captured", "captured": "150" }),
    );
    let refund = app.post("refunds", "", json!({ "payment": id, "amount": "100" }));
    app.post("refunds", "", json!({ "payment": id, "amount": "201" }))
        .is(422, "refund_exceeds_payment");
    app.post("refunds", "", json!({ "payment": refund.id() })).is(422, "not_refundable");
    let rest = app.post("refunds", "", json!({ "payment": capture.id() }));
    assert_eq!(rest.ok()["amount"], "150");
    let (top_up, withdrawal) =
        (app.post("top-ups", "", funding("1")), app.post("withdrawals", "", funding("801")));
    for made in [&payment, &capture, &refund, &top_up, &withdrawal] {
        assert_includes(&app.get(&format!("payments/{}", made.id())).ok(), &made.ok());
    }
    let found = app.get("payments?external_id=order-1").ok();
    assert_includes(
        &found["payments"][0],
        &json!({ "id": id, "refunded": "100", "metadata": { "sku": "7" } }),
    );

    let statement = app.get("customers/alice/statement?token=JPY&time_zone=Asia/Tokyo").ok();
    assert_includes(
        &statement,
        &json!({ "opening_booked": "0", "total_credits": "1251", "closing_booked": "0" }),
    );
    assert!(app.get("customers/shop/statement?token=JPY&format=csv").text.contains("order-1"));
    let csv = app.get("customers/alice/statement?token=JPY&format=csv").text;
    assert!(csv.contains(",top_up,") && csv.contains(",withdrawal,"), "{csv}");
    app.post("customers/shop/close", "", json!({})).is(422, "wallet_not_empty");
    let alice = app.post("customers/alice/close", "", json!({})).id();
    assert_includes(
        &app.get(&format!("customers/{alice}")).ok(),
        &json!({ "external_id": "alice", "closed": true }),
    );
    app.post("top-ups", "", funding("1")).is(422, "wallet_closed");

    // The operator has registered bob too, but does not hold his key.
    let bob = ledger.stranger().id;
    app.get(&format!("customers/{bob}")).is(404, "unknown_customer");
    app.post("customers/shop", "", json!({ "category": "merchant" })).ok();
    assert_eq!(app.get("customers").ok()["customers"].as_array().unwrap().len(), 2);
    let merchants = app.get("customers?category=merchant").ok()["customers"].clone();
    assert_eq!((&merchants[0]["external_id"], &merchants[1]), (&json!("shop"), &Value::Null));
}

#[test]
fn invalid_requests_are_refused_and_name_their_field() {
    let (_ledger, _manager, app) = start();
    for (field, value, status, code) in [
        ("amount", json!(12.5), 400, "bad_request"),
        ("amount", json!("1e3"), 400, "bad_request"),
        ("amount", json!("-1"), 400, "bad_request"),
        ("amount", json!("1.5"), 422, "invalid_amount"),
        ("amount", json!("9".repeat(40)), 422, "invalid_amount"),
        ("amount", json!("0"), 422, "zero_amount"),
        ("ammount", json!("1"), 400, "bad_request"),
        ("token", json!("XXX"), 404, "unknown_token"),
        ("token", json!("0"), 404, "unknown_token"),
        ("from", json!("nobody"), 404, "unknown_customer"),
        ("metadata", json!({ "note": "x".repeat(257) }), 422, "invalid_label"),
    ] {
        let reply = app.post("payments", "key", with(yen("1"), field, value));
        reply.is(status, code);
        assert_eq!(reply.json()["field"], field);
    }
    app.post("payments", "key", with(yen("1"), "reference", "x".repeat(70_000)))
        .is(413, "too_large");
    app.post("payments", &"k".repeat(256), yen("1")).is(400, "bad_request");
    app.post("payments?dry_run=true", "", yen("1")).is(400, "bad_request");
    app.post("customers", "", json!({ "external_id": "treasury" })).is(422, "invalid_label");
    app.post("customers", "", json!({ "external_id": "alice" })).is(422, "external_id_taken");
    for padded in ["alice ", "\u{a0}alice", "\u{feff}alice"] {
        app.post("customers", "", json!({ "external_id": padded })).is(422, "invalid_label");
        app.post("payments", "", with(yen("1"), "external_id", padded)).is(422, "invalid_label");
    }
    App { key: String::new(), ..app.clone() }
        .post("payments", "", yen("1"))
        .is(401, "unauthenticated");
    assert_eq!(app.balance("alice"), "1000");
    assert!(
        !app.post("payments", "key", yen("1")).is_replayed,
        "a refusal does not use up the key"
    );
    let cents = app.post("top-ups", "", with(funding("12.50"), "token", "VSM")).ok();
    assert_eq!(cents["amount"], "12.500000");
}

#[test]
fn a_repeat_gets_the_first_response_whatever_has_happened_since() {
    let (_ledger, manager, app) = start();
    let mut sent = Vec::new();
    let mut post = |path: &str, body: Value| {
        let reply = app.post(path, &format!("key-{}", sent.len()), body.clone());
        assert!(!reply.is_replayed);
        sent.push((path.to_owned(), body, reply.clone()));
        reply
    };
    let payment = post("payments", yen("100")).id();
    post("payments", yen("5000")).is(422, "insufficient_funds");
    post("top-ups", funding("9000")).ok();
    let [captured, released] =
        ["200", "300"].map(|amount| post("holds", with(yen(amount), "expires_in_s", 600)).id());
    post(&format!("holds/{captured}/capture"), json!({})).ok();
    assert_eq!(post(&format!("holds/{released}/release"), json!({})).ok()["status"], "released");
    post("refunds", json!({ "payment": payment })).ok();
    post("withdrawals", funding("800")).ok();
    let customer = post("customers", json!({})).id();
    post(&format!("customers/{customer}"), json!({ "category": "a" })).ok();
    post(&format!("customers/{customer}/close"), json!({})).ok();
    let rotated = manager.client("admin@2", &[Scope::Submit, Scope::Fund]);
    for daily_max in ["", "JPY=1"] {
        manager.limit("admin", "", daily_max);
        for (number, (path, body, first)) in sent.iter().enumerate() {
            assert_eq!(
                rotated.post(path, &format!("key-{number}"), body.clone()),
                first.replayed()
            );
            let other_key = format!("key-{}", (number + 1) % sent.len());
            app.post(path, &other_key, body.clone()).is(422, "idempotency_conflict");
        }
    }
    // The ledger sees no difference between these two holds.
    app.post("holds", "key-3", with(yen("200"), "expires_in_s", 601))
        .is(422, "idempotency_conflict");
    assert_eq!([app.balance("alice"), app.balance("shop")], ["9000", "200"]);
    let other = manager.client("other", &[Scope::Submit]).post("payments", "key-0", yen("100"));
    assert_ne!(other.id(), payment, "each client has its own keys");
}

#[test]
fn concurrent_duplicates_pay_once_and_count_once() {
    let (_ledger, manager, app) = start();
    manager.limit("*", "", "JPY=1700");
    app.post("payments", "", with(with(yen("600"), "from", "shop"), "to", "alice"))
        .is(422, "insufficient_funds");
    let replies = std::thread::scope(|scope| {
        [(); 16]
            .map(|()| scope.spawn(|| app.post("payments", "once", yen("600"))))
            .map(|it| it.join().unwrap())
    });
    assert!(replies.iter().all(|reply| reply.ok() == replies[0].ok()));
    assert_eq!(replies.iter().filter(|reply| !reply.is_replayed).count(), 1);
    app.post("holds", "", yen("101")).is(403, "signing_limit");
    app.post("holds", "", yen("100")).ok();
    assert_eq!(app.balance("shop"), "600");
}

#[test]
fn setting_one_limit_keeps_the_other() {
    let (_ledger, manager, app) = start();
    let assert_daily_limit_holds = || app.post("payments", "", yen("301")).is(403, "signing_limit");
    manager.limit("*", "", "JPY=1300");
    manager.limit("admin", "JPY=400", "");
    assert_daily_limit_holds();
    manager.remove_limits("*");
    assert_daily_limit_holds();
    manager.limit("admin", "JPY=500", "");
    assert_daily_limit_holds();
    manager.limit("admin", "", "JPY=9000");
    app.post("payments", "", yen("501")).is(403, "signing_limit");
    app.post("payments", "", yen("500")).ok();
}

#[test]
fn the_holds_of_other_users_are_settled_only_if_they_are_shown() {
    let (ledger, manager, app) = start();
    let [eve, bob] = [(); 2].map(|()| ledger.stranger());
    let paid = app.post("payments", "", with(yen("1"), "to", "treasury")).ok();
    let [alice, treasury] = ["from", "to"].map(|side| parse(&paid[side]["wallet"]));
    let expires_ms = now_ms() + 3_600_000;
    let hold = |to, agent, linked| {
        Operation::Reserve(Reserve {
            token: ledger.token("JPY").id,
            from: eve.wallet,
            to,
            amount: Amount(10),
            expires_ms,
            agent,
            linked,
            reference: String::new(),
            tolerance: Amount::ZERO,
        })
    };
    let place = |operations: Vec<Operation>| {
        format!("holds/{}", PendingId::derive(ledger.submit(&eve, operations), 0, 0))
    };
    let agent = Some(manager.user);
    for hold in [
        place(vec![hold(bob.wallet, agent, false)]),
        place(vec![hold(alice, Some(bob.id), false)]),
        place(vec![hold(alice, agent, false), hold(bob.wallet, agent, true)]),
    ] {
        app.get(&hold).is(404, "unknown_hold");
        for verb in ["capture", "release"] {
            app.post(&format!("{hold}/{verb}"), "", json!({})).is(404, "unknown_hold");
        }
    }
    let label = Operation::Label {
        target: LabelTarget::Operation(0),
        external_id: None,
        category: Some("eve".into()),
        metadata: [].into(),
    };
    for operations in [
        vec![hold(alice, None, false), label],
        vec![hold(alice, agent, false)],
        vec![hold(treasury, None, false)],
    ] {
        let [captured, released] = [(); 2].map(|()| place(operations.clone()));
        let open = json!({ "status": "held", "amount": "10", "category": null });
        assert_includes(&app.get(&captured).ok(), &open);
        let capture = json!({ "amount": "7", "category": "sale" });
        assert_includes(
            &app.post(&format!("{captured}/capture"), "", capture.clone()).ok(),
            &capture,
        );
        let release = app.post(&format!("{released}/release"), "", json!({})).ok();
        assert_eq!(release["status"], "released");
        assert_includes(&app.get(&released).ok(), &release);
    }
    assert_eq!(app.balance("alice"), "1013");
}

#[test]
fn an_order_is_followed_from_its_hold_to_its_reversal_and_listed() {
    let (ledger, manager, app) = start();
    ledger.create_token("EUR", 2, reversible());
    ledger.issue("EUR", manager.treasury, "1000");
    let euros = |amount| with(yen(amount), "token", "EUR");
    app.post("top-ups", "", with(funding("100"), "token", "EUR")).ok();
    let order = with(with(euros("50"), "external_id", "order-4"), "metadata", json!({ "a": "b" }));
    let hold = app.post("holds", "", order).id();
    let capture = app.post(&format!("holds/{hold}/capture"), "", json!({ "amount": "30" })).ok();
    let refund = app.post("refunds", "", json!({ "payment": capture["id"], "amount": "5" })).ok();
    ledger.reverse("EUR", parse(&capture["id"]));
    app.post("payments", "", euros("999")).is(422, "insufficient_funds");

    let label = json!({ "external_id": "order-4", "metadata": { "a": "b" } });
    let statement = app.get("customers/shop/statement?token=EUR").ok();
    let entries = statement["entries"].as_array().unwrap();
    assert_eq!(entries.len(), 3);
    entries.iter().chain([&capture, &refund]).for_each(|it| assert_includes(it, &label));
    let found = app.get("payments?external_id=order-4").ok()["payments"].take();
    let sums = json!({ "status": "reversed", "refunded": "5.00", "reversed": "25.00" });
    assert_includes(&found[0], &sums);
    let steps = found[0]["timeline"].as_array().unwrap().iter().map(|it| &it["kind"]);
    assert_eq!(json!(Vec::from_iter(steps)), json!(["held", "captured", "refunded", "reversed"]));
    assert_eq!(each(&found, "kind"), json!(["capture", "refund", "reversal"]));
    for query in ["customer=shop&token=EUR&min_amount=30", "status=reversed", "kind=capture"] {
        let listed = app.get(&format!("payments?{query}")).ok()["payments"].take();
        assert_eq!(listed, json!([found[0]]), "{query}");
    }
    assert_includes(&app.get("holds?customer=alice&status=reversed").ok()["holds"][0], &sums);
    let failed = app.get("payments?customer=alice&status=failed").ok()["payments"][0].take();
    assert_includes(&failed, &json!({ "amount": "999.00", "failure": "insufficient_funds" }));
    app.post("refunds", "", json!({ "payment": failed["id"] })).is(422, "not_refundable");
}

#[test]
fn only_the_scope_fund_moves_money_in_or_out() {
    let (ledger, manager, app) = start();
    let till = manager.client("till", &[Scope::Submit]);
    let eve = json!(ledger.stranger().wallet);
    // Guardians could give this user its own key back.
    let mole = ledger.stranger();
    let access = Access::Single(manager.directory.settings().unwrap().newest_key());
    ledger.submit(&mole, [Operation::RotateKeys { user: mole.id, access }]);
    let to_treasury = till.post("payments", "", with(yen("10"), "to", "treasury")).id();
    for (path, body) in [
        ("top-ups", funding("1")),
        ("withdrawals", funding("1")),
        ("payments", with(yen("1"), "from", "treasury")),
        ("payments", with(yen("1"), "to", eve.clone())),
        ("holds", with(yen("1"), "to", eve.clone())),
        ("payments", with(yen("1"), "to", json!(mole.wallet))),
        ("refunds", json!({ "payment": to_treasury, "amount": "1" })),
    ] {
        till.post(path, "", body.clone()).is(403, "forbidden");
        app.post(path, "", body).ok();
    }
    app.post("payments", "", with(yen("1"), "from", eve)).is(404, "unknown_customer");
    till.get("customers/alice/balances").is(403, "forbidden");
    let for_ledger = add_credential(ledger.data(), "reader", &[Scope::ReadAll]).unwrap();
    App { key: for_ledger.expose().to_owned(), ..app.clone() }
        .get("customers")
        .is(401, "unauthenticated");
    app.get("customers").ok();
}
