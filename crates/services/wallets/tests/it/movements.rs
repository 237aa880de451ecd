//! The list of all movements, duplicates, batches, and the actions that need a second officer.

use crate::rig::{
    App, Ledger, assert_includes, each, funding, invoice, reversible, split, start, start_on, with,
    yen,
};
use kanjo_auth::Scope;
use kanjo_types::genesis::GENESIS_VERSION_FIRST;
use kanjo_types::membership::MembershipChange;
use kanjo_types::money::Role;
use kanjo_types::{Operation, PaymentId, Policy, protocol};
use serde_json::{Value, json};

fn order(body: Value, number: &str) -> Value {
    with(body, "external_id", number)
}

fn kinds(app: &App, query: &str) -> Value {
    each(&app.get(&format!("payments?{query}")).ok()["payments"], "kind")
}

fn assert_every_filter_finds_what_matches(app: &App) {
    let top_up = app.post("top-ups", "", order(funding("50"), "bank-1")).id();
    let payment = app.post("payments", "", order(yen("10"), "order-1")).id();
    app.post("refunds", "", json!({ "payment": payment, "amount": "4" })).ok();
    app.post("refunds", "", order(json!({ "payment": payment, "amount": "1" }), "back-1")).ok();
    app.post("withdrawals", "", order(funding("7"), "out-1")).ok();
    app.post("payments", "", order(yen("9000"), "order-2")).is(422, "insufficient_funds");
    app.post("withdrawals", "", order(funding("9000"), "out-2")).is(422, "insufficient_funds");
    app.post("refunds", "", json!({ "payment": top_up })).is(422, "not_refundable");
    for (query, expected) in [
        (
            "customer=alice",
            json!(["withdrawal", "refund", "refund", "payment", "top_up", "top_up"]),
        ),
        ("customer=shop&token=JPY", json!(["refund", "refund", "payment"])),
        ("kind=top_up&customer=alice&token=JPY&max_amount=50", json!(["top_up"])),
        ("kind=payment", json!(["payment"])),
        ("external_id=bank-1&customer=alice&token=JPY&status=paid", json!(["top_up"])),
        ("external_id=bank-1&customer=shop", json!([])),
        ("external_id=out-1&kind=withdrawal", json!(["withdrawal"])),
        ("external_id=order-1", json!(["payment", "refund", "refund"])),
        ("external_id=back-1", json!(["refund"])),
        ("external_id=order-1&kind=refund&customer=shop", json!(["refund", "refund"])),
        ("external_id=order-2", json!(["payment"])),
        ("external_id=out-2&customer=alice", json!(["withdrawal"])),
        ("external_id=order-2&status=paid", json!([])),
        ("external_id=never", json!([])),
        ("status=failed&customer=alice", json!(["withdrawal", "payment"])),
    ] {
        assert_eq!(kinds(app, query), expected, "{query}");
    }
    let statement = app.get("customers/alice/statement?token=JPY").ok();
    let booked = json!(["top_up", "top_up", "payment", "refund", "refund", "withdrawal"]);
    assert_eq!(each(&statement["entries"], "kind"), booked);
    app.get("payments?kind=gift").is(400, "bad_request");
    let disguised = with(with(yen("1"), "to", "treasury"), "reference", "withdrawal");
    app.post("payments", "", disguised).is(400, "bad_request");
}

#[test]
fn movements_are_listed_alike_whether_the_manager_issues_or_has_a_treasury() {
    for is_issuer in [true, false] {
        let (ledger, manager, app) = start();
        if is_issuer {
            ledger.set_role("JPY", Role::Issuer, &[manager.user]);
        }
        assert_every_filter_finds_what_matches(&app);
    }
}

/// Makes a movement of this amount to or from the shop, of each of the [`RARE_KINDS`].
fn make_rare_movements(app: &App, amount: &str) {
    let of_shop = with(funding(amount), "customer", "shop");
    app.post("top-ups", "", of_shop.clone()).ok();
    app.post("withdrawals", "", of_shop).ok();
    let hold = app.post("holds", "", yen(amount)).id();
    let capture = app.post(&format!("holds/{hold}/capture"), "", json!({})).id();
    app.post("refunds", "", json!({ "payment": capture })).ok();
}

const RARE_KINDS: [&str; 4] = ["top_up", "withdrawal", "capture", "refund"];

#[test]
fn the_first_page_has_a_rare_movement_behind_more_payments_than_a_page_examines() {
    let (ledger, _manager, app) = start();
    make_rare_movements(&app, "7");
    app.post("top-ups", "", funding("5000")).ok();
    let items = vec![json!({ "payment": yen("1") }); 100];
    for _ in 0..42 {
        app.post("batches", "", json!({ "items": items })).ok();
    }
    let shop = app.get("customers/shop").ok()["wallet"].take();
    for kind in RARE_KINDS {
        let page = ledger.get(&format!("movements?kind={kind}&wallet={}", shop.as_str().unwrap()));
        assert_eq!(each(&page["movements"], "kind"), json!([kind]));
        assert_eq!(page["next_cursor"], Value::Null);
    }
    let of_all = ledger.get("movements?kind=withdrawal");
    assert_eq!(each(&of_all["movements"], "kind"), json!(["withdrawal"]));
}

#[test]
fn a_list_by_kind_continues_below_the_activation_of_the_second_protocol() {
    let (ledger, _manager, app) = start_on(Ledger::with_genesis_version(GENESIS_VERSION_FIRST));
    let assert_amounts = |expected: &[&str]| {
        for kind in RARE_KINDS {
            for limit in [1, 2, 10] {
                let (mut amounts, mut cursor) = (Vec::new(), Some(String::new()));
                while let Some(after) = cursor {
                    let query = format!("payments?customer=shop&kind={kind}&limit={limit}{after}");
                    let page = app.get(&query).ok();
                    amounts.append(each(&page["payments"], "amount").as_array_mut().unwrap());
                    cursor = page["next_cursor"].as_str().map(|it| format!("&cursor={it}"));
                }
                assert_eq!(amounts, expected, "{kind}, {limit} at a time");
            }
        }
    };
    make_rare_movements(&app, "1");
    make_rare_movements(&app, "2");
    assert_amounts(&["2", "1"]);
    let change = MembershipChange::ActivateProtocol { version: protocol::SECOND };
    ledger.operate(Operation::ChangeMembership { change });
    make_rare_movements(&app, "3");
    make_rare_movements(&app, "4");
    assert_amounts(&["4", "3", "2", "1"]);
}

#[test]
fn a_duplicate_names_its_original_whatever_else_is_wrong_with_it() {
    let (ledger, manager, app) = start();
    let hold = app.post("holds", "", order(yen("100"), "hold")).id();
    let payment = app.post("payments", "", yen("100")).id();
    let requests = [
        (format!("holds/{hold}/capture"), order(json!({}), "capture")),
        ("refunds".to_owned(), order(json!({ "payment": payment }), "refund")),
        ("payments".to_owned(), order(yen("600"), "order")),
        ("withdrawals".to_owned(), order(funding("300"), "out")),
    ];
    let firsts = requests.clone().map(|(path, body)| app.post(&path, "", body).ok());
    for daily_max in ["", "JPY=1"] {
        manager.limit("admin", "", daily_max);
        for ((path, body), first) in requests.iter().zip(&firsts) {
            let again = app.post(path, "", body.clone());
            again.is(422, "external_id_taken");
            let named = json!({ "duplicate_of": first["transaction_id"], "field": "external_id" });
            assert_includes(&again.json(), &named);
        }
    }
    let tried = app.post("dry-runs/payments", "", order(yen("600"), "order"));
    tried.is(422, "external_id_taken");
    assert!(firsts.iter().any(|it| it["transaction_id"] == tried.json()["duplicate_of"]));
    let twin = app.post("customers", "", json!({ "external_id": "alice" })).json();
    assert_eq!(twin["duplicate_of"], app.get("customers/alice").ok()["id"]);
    assert_eq!(kinds(&app, "status=failed"), json!([]));
    let of_node = ledger.get("events?limit=100");
    for events in [of_node, app.get("events?limit=100").ok()] {
        assert!(!events.to_string().contains("declined"), "{events}");
    }
}

#[test]
fn a_batch_is_made_whole_or_not_at_all_and_a_split_is_refunded_whole() {
    let (_ledger, manager, app) = start();
    let back = |amount| with(with(yen(amount), "from", "shop"), "to", "alice");
    let parts = json!([{ "to": "treasury", "amount": "30" }, { "to": "shop", "remainder": true }]);
    let batch = |last: &'static str| {
        json!({ "items": [
            { "top_up": order(funding("500"), "in") },
            { "split": order(split(Some("1500"), parts.clone()), "sale") },
            { "payment": order(back(last), "change") },
        ] })
    };
    let failed = app.post("batches", "", batch("1471"));
    failed.is(422, "insufficient_funds");
    assert_eq!(
        (&failed.json()["field"], app.balance("alice")),
        (&json!("items[2]"), json!("1000"))
    );
    assert_eq!(app.post("batches", "", batch("0")).json()["field"], "items[2].payment.amount");
    let till = manager.client("till", &[Scope::Submit]);
    till.post("batches", "", batch("70")).is(403, "forbidden");
    manager.limit("admin", "", "JPY=3069");
    app.post("batches", "", batch("70")).is(403, "signing_limit");
    manager.remove_limits("admin");

    let made = app.post("batches", "once", batch("70"));
    assert_eq!(app.post("batches", "once", batch("70")), made.replayed());
    let payments = made.ok()["payments"].take();
    assert_eq!(each(&payments, "external_id"), json!(["in", "sale", "sale", "change"]));
    assert_eq!(app.post("batches", "", batch("70")).json()["field"], "items[0].top_up.external_id");
    for items in [json!([]), json!([{}]), json!([{ "payment": yen("1"), "top_up": funding("1") }])]
    {
        app.post("batches", "", json!({ "items": items })).is(400, "bad_request");
    }

    let refund = format!("splits/{}/refund", payments[1]["id"].as_str().unwrap());
    app.post("refunds", "", json!({ "payment": payments[1]["id"], "amount": "10" })).ok();
    app.post(&refund, "", json!({})).is(422, "insufficient_funds");
    assert_eq!(app.balance("alice"), "80");
    app.post("top-ups", "", with(funding("70"), "customer", "shop")).ok();
    till.post(&refund, "", json!({})).is(403, "forbidden");
    let refunds = app.post(&refund, "", order(json!({}), "return")).ok()["payments"].take();
    assert_eq!(each(&refunds, "amount"), json!(["20", "1470"]));
    app.post(&refund, "", order(json!({}), "return")).is(422, "external_id_taken");
    app.post(&refund, "", json!({})).is(422, "refund_exceeds_payment");
    assert_eq!([app.balance("alice"), app.balance("shop")], ["1570", "0"]);
}

#[test]
fn a_freeze_and_a_chargeback_wait_for_the_second_officer() {
    let (ledger, manager, _) = start();
    let shop =
        manager.client("shop", &[Scope::Submit, Scope::ReadAll, Scope::Fund, Scope::Monitor]);
    let app = manager.client("clerk", &[Scope::Administer, Scope::ReadAll]);
    let both = [manager.user, ledger.operator.id];
    let fee = manager.fee(100, manager.treasury);
    ledger.create_token("USD", 2, Policy { fee, ..reversible() });
    ledger.issue("USD", manager.treasury, "100");
    let dollars = |body| with(body, "token", "USD");
    shop.post("top-ups", "", dollars(funding("100"))).ok();
    let payment = shop.post("payments", "", dollars(yen("12.50"))).id();
    let freeze = json!({ "customer": "alice", "token": "USD", "reason": "FRAUD" });
    let chargeback = json!({ "payment": payment, "amount": "2.50", "reason": "FRAUD" });
    shop.post("freezes", "", freeze.clone()).is(403, "forbidden");
    app.post("freezes", "", freeze.clone()).is(422, "not_holder");
    ledger.set_role("USD", Role::Freezer, &both);
    ledger.set_role("USD", Role::Reverser, &[manager.user]);
    assert_includes(
        &app.post("chargebacks", "", chargeback.clone()).ok(),
        &json!({ "status": "done" }),
    );
    ledger.set_role("USD", Role::Reverser, &both);

    let paid: PaymentId = payment.parse().unwrap();
    let propose = |path: &str, body: Value| {
        let proposed = app.post(path, path, body.clone());
        assert_eq!((proposed.status, &proposed.json()["status"]), (202, &json!("proposed")));
        let id = proposed.json()["id"].as_str().unwrap().to_owned();
        let (ledger, is_chargeback) = (&ledger, path == "chargebacks");
        move |app: &App, path: &str| {
            let action = id.parse().unwrap();
            let reversed = is_chargeback.then(|| ledger.client.evidence(paid.transaction).unwrap());
            ledger.operate(Operation::ApproveAction { action, evidence: Vec::from_iter(reversed) });
            assert_eq!(app.get(&format!("actions/{id}")).ok()["status"], "done");
            assert_eq!(app.post(path, path, body), proposed.replayed());
            id
        }
    };
    let pay = || shop.post("payments", "", dollars(yen("1")));
    let approve = propose("freezes", freeze);
    pay().ok();
    let lift = format!("freezes/{}/lift", approve(&app, "freezes"));
    let approve = propose(&lift, json!({ "reason": "CLEARED" }));
    assert_eq!(pay().status, 422);
    approve(&app, &lift);
    pay().ok();
    app.post(&lift, "", json!({ "reason": "CLEARED" })).is(422, "not_frozen");
    let reversed = || shop.get(&format!("payments/{payment}")).ok()["reversed"].take();
    let approve = propose("chargebacks", chargeback);
    assert_eq!(reversed(), "2.50");
    approve(&app, "chargebacks");
    assert_eq!(reversed(), "5.00");
    assert_eq!(kinds(&app, "kind=fee&customer=treasury"), json!(["fee", "fee", "fee"]));
}

#[test]
fn a_second_payment_of_a_request_or_capture_of_a_hold_names_the_first_and_declines_nothing() {
    let (ledger, manager, app) = start();
    let request = app.post("payment-requests", "", order(invoice("5"), "invoice")).id();
    let hold = app.post("holds", "", order(yen("7"), "stay")).id();
    let early = app.post("payments", "", order(yen("7"), "stay"));
    assert!(early.text.contains("a hold, which may not have been paid"), "{}", early.text);
    for (path, body, code) in [
        (
            format!("payment-requests/{request}/pay"),
            json!({ "from": "alice" }),
            "payment_request_paid",
        ),
        (format!("holds/{hold}/capture"), json!({}), "already_captured"),
    ] {
        let first = app.post(&path, "", body.clone()).ok();
        manager.limit("admin", "", "JPY=1");
        let second = app.post(&path, "", body);
        manager.remove_limits("admin");
        second.is(422, code);
        assert_eq!(second.json()["duplicate_of"], first["transaction_id"]);
    }
    let events = app.get("events?limit=100").ok()["events"].take();
    assert!(!events.to_string().contains("declined"), "{events}");
    assert_eq!(kinds(&app, "status=failed"), json!([]));
    let of_node = ledger.get("events?limit=100");
    assert!(!of_node.to_string().contains("declined"), "{of_node}");
    // The money that the issuer gave to the treasury is no top-up.
    assert_eq!(each(&events, "type")[0], "funds.moved");
    assert_eq!(kinds(&app, "kind=top_up"), json!(["top_up"]));
}

#[test]
fn a_capture_after_the_rest_of_a_hold_was_released_is_declined_and_is_no_duplicate() {
    let (_ledger, _manager, app) = start();
    let hold = app.post("holds", "", yen("7")).id();
    let capture = format!("holds/{hold}/capture");
    app.post(&capture, "", json!({ "amount": "3", "keep_rest": true })).ok();
    app.post(&format!("holds/{hold}/release"), "", json!({})).ok();
    let late = app.post(&capture, "", json!({ "amount": "4" }));
    late.is(422, "already_settled");
    assert_eq!(late.json()["duplicate_of"], Value::Null);
    let events = app.get("events?limit=100").ok()["events"].take();
    assert_eq!(each(&events, "type").as_array().unwrap().last().unwrap(), "hold.capture_declined");
}

#[test]
fn a_chargeback_that_leaves_a_claim_shows_what_is_owed_until_it_is_repaid() {
    let (ledger, manager, app) = start();
    ledger.create_token("USD", 2, Policy::regulated());
    ledger.set_role("USD", Role::Reverser, &[manager.user]);
    ledger.issue("USD", manager.treasury, "200");
    let dollars = |body| with(body, "token", "USD");
    let of_shop = |amount| with(dollars(funding(amount)), "customer", "shop");
    app.post("top-ups", "", dollars(funding("100"))).ok();
    let payment = app.post("payments", "", order(dollars(yen("100")), "order-8")).id();
    app.post("withdrawals", "", of_shop("60")).ok();
    let chargeback = json!({ "payment": payment, "reason": "FRAUD" });
    let too_much = with(chargeback.clone(), "amount", "100.01");
    app.post("chargebacks", "", too_much).is(422, "reversal_exceeds_payment");
    app.post("chargebacks", "", chargeback).ok();
    let shown = app.get(&format!("payments/{payment}")).ok();
    assert_includes(&shown, &json!({ "reversed": "100.00", "unrecovered": "60.00" }));
    let repay = |key| app.post("customers/shop/repay", key, json!({ "token": "USD" }));
    assert!(repay("").text.contains("Top it up first"));
    app.post("top-ups", "", of_shop("20")).ok();
    let first = repay("once");
    assert_eq!(first.ok()["amount"], "20.00");
    app.post("top-ups", "", of_shop("50")).ok();
    assert_eq!(repay("once"), first.replayed());
    assert_eq!(app.get("customers/shop/balances").ok()["balances"][0]["owed"], "40.00");
    let refused = app.post("withdrawals", "", of_shop("1"));
    assert!(refused.text.contains("/repay"), "{}", refused.text);
    assert_eq!(repay("").ok()["amount"], "40.00");
    repay("").is(422, "nothing_to_pay");
    assert_eq!(app.get(&format!("payments/{payment}")).ok()["unrecovered"], "0.00");
    let found = app.get("payments?external_id=order-8").ok()["payments"].take();
    assert_eq!(each(&found, "kind"), json!(["payment", "reversal", "claim", "claim"]));
    assert_includes(&found[3], &json!({ "item": payment, "external_id": "order-8" }));
    let events = app.get("events?limit=100").ok()["events"].take();
    assert_eq!(events.as_array().unwrap().last().unwrap()["external_id"], "order-8");
    app.post("withdrawals", "", of_shop("10")).ok();
}
