//! The manager's events, and their delivery to webhooks.

use crate::rig::{App, Manager, assert_includes, each, funding, invoice, monthly, receiver};
use crate::rig::{reversible, start, wait, with, yen};
use kanjo_api::events::EventId;
use kanjo_auth::Scope;
use kanjo_types::Policy;
use kanjo_types::money::Role;
use kanjo_wallets::webhooks::Webhook;
use serde_json::{Value, json};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

fn events(app: &App) -> Vec<Value> {
    serde_json::from_value(app.get("events?limit=1000").ok()["events"].take()).unwrap()
}

#[test]
fn events_carry_the_objects_that_the_routes_returned_at_their_time() {
    let (ledger, manager, app) = start();
    let fee = manager.fee(200, ledger.operator.wallet);
    ledger.create_token("USD", 2, Policy { fee, ..reversible() });
    ledger.issue("USD", manager.treasury, "1000");
    ledger.set_role("USD", Role::Freezer, &[manager.user]);
    ledger.set_role("USD", Role::Reverser, &[manager.user]);
    let dollars = |body| with(body, "token", "USD");
    let mut expected = Vec::new();
    let mut note = |kind: &str, member: &str, path: String| {
        expected.push((kind.to_owned(), member.to_owned(), app.get(&path).ok()));
    };
    let top_up = app.post("top-ups", "", dollars(funding("100"))).id();
    note("top_up.succeeded", "payment", format!("payments/{top_up}"));
    let paid = app.post("payments", "", with(dollars(yen("12.50")), "external_id", "order-1"));
    let payment = format!("payments/{}", paid.id());
    note("payment.succeeded", "payment", payment.clone());
    let refund = app.post("refunds", "", json!({ "payment": paid.id(), "amount": "2" })).id();
    note("payment.refunded", "payment", payment.clone());
    note("payment.refunded", "refund", format!("payments/{refund}"));
    let chargeback = json!({ "payment": paid.id(), "reason": "FRAUD" });
    app.post("chargebacks", "", chargeback).ok();
    note("payment.reversed", "payment", payment);
    let hold = format!("holds/{}", app.post("holds", "", dollars(yen("20"))).id());
    note("hold.placed", "hold", hold.clone());
    app.post(&format!("{hold}/capture"), "", json!({ "amount": "5", "keep_rest": true })).ok();
    note("hold.captured", "hold", hold.clone());
    app.post(&format!("{hold}/release"), "", json!({})).ok();
    note("hold.released", "hold", hold);
    let request =
        format!("payment-requests/{}", app.post("payment-requests", "", invoice("3")).id());
    note("payment_request.created", "payment_request", request.clone());
    app.post(&format!("{request}/pay"), "", json!({ "from": "alice" })).ok();
    note("payment_request.paid", "payment_request", request);
    let schedule = format!("schedules/{}", app.post("schedules", "", monthly("7")).id());
    note("schedule.created", "schedule", schedule.clone());
    app.post(&format!("{schedule}/cancel"), "", json!({})).ok();
    let declined = app.post("withdrawals", "", funding("9000")).json()["outcome"]["id"].take();
    note("withdrawal.declined", "payment", format!("payments/{}-0", declined.as_str().unwrap()));
    app.post("freezes", "", json!({ "customer": "shop", "token": "USD", "reason": "X" })).ok();
    note("customer.frozen", "customer", "customers/shop".to_owned());
    ledger.stranger();

    let all = events(&app);
    for (kind, member, object) in &expected {
        let event = all.iter().find(|it| it["type"] == *kind && it[member]["id"] == object["id"]);
        assert_eq!(&event.expect(kind)[member], object, "{kind}");
    }
    assert_eq!(all.last().unwrap()["type"], "customer.frozen", "a stranger has no events");
    let event = all.iter().find(|it| it["external_id"] == "order-1").unwrap();
    assert_includes(&event["payment"], &with(paid.ok(), "fee", "0.25"));

    let received = Arc::new(Mutex::new(Vec::new()));
    let inbox = received.clone();
    let url = receiver(move |event| {
        inbox.lock().unwrap().push(event);
        204
    });
    manager.webhook("all", &url, |_| {});
    wait("all events arrive", || received.lock().unwrap().len() == all.len());
    assert!(all.iter().all(|event| received.lock().unwrap().contains(event)));
}

#[test]
fn a_failing_event_holds_up_only_its_customer_is_parked_and_survives_a_crash() {
    let (ledger, manager, app) = start();
    let (received, is_repaired) =
        (Arc::new(Mutex::new(Vec::new())), Arc::new(AtomicBool::new(false)));
    let (inbox, accepts_all) = (received.clone(), is_repaired.clone());
    let url = receiver(move |mut event| {
        if event["external_id"] == "poison" && !accepts_all.load(Ordering::Relaxed) {
            return 500;
        }
        inbox.lock().unwrap().push(event["external_id"].take());
        200
    });
    let after = EventId::end_of_block(ledger.client.status().unwrap().height);
    let configure = |manager: &Manager, park_after_s| {
        let webhook = manager.webhook("shop", &url, |settings| {
            (settings.types, settings.after) = (vec!["top_up.*".into()], after);
            settings.delivery.park_after_s = park_after_s;
        });
        std::fs::read(webhook.secret_file()).unwrap()
    };
    let secret = configure(&manager, 3_600);
    for (customer, id) in [("alice", "poison"), ("alice", "behind"), ("shop", "other")] {
        let body = with(with(funding("1"), "customer", customer), "external_id", id);
        app.post("top-ups", "", body).ok();
    }
    let state = |app: &App| app.get("webhooks").ok()["webhooks"][0].clone();
    wait("it is retried", || state(&app)["failures"].as_u64() > Some(3));
    wait("the other customer's event arrives", || !received.lock().unwrap().is_empty());
    assert_eq!(*received.lock().unwrap(), ["other"]);
    assert!(state(&app)["problem"].as_str().unwrap().contains("500"));
    let attempts = app.get("webhooks/shop/deliveries").ok()["deliveries"].take();
    assert!(each(&attempts, "failure").as_array().unwrap().contains(&Value::Null));

    let manager = manager.crash_and_restart();
    assert_eq!(configure(&manager, 1), secret);
    wait("it is parked, and the next follows", || {
        received.lock().unwrap().contains(&json!("behind"))
    });
    let manager = manager.crash_and_restart();
    let app = manager.admin();
    let parked = app.get("webhooks/shop/parked").ok()["deliveries"].take();
    assert_eq!(each(&parked, "type"), json!(["top_up.succeeded"]));
    let metrics = || app.send("GET", "/metrics", "", "").unwrap().text;
    wait("it alerts", || metrics().contains("kanjo_wallets_webhook_parked{webhook=\"shop\"} 1"));

    let till =
        manager.client("till", &[Scope::Submit, Scope::ReadAll, Scope::Fund, Scope::Monitor]);
    till.post("webhooks/shop/replay", "", json!({})).is(403, "forbidden");
    let admin = manager.client("ops", &[Scope::Administer]);
    admin.post("webhooks/shop/replay?event=1-0-0", "", json!({})).is(404, "unknown_parked_event");
    let parked = Webhook::named(&manager.directory, "shop").unwrap().parked();
    let event = parked.ids().unwrap().pop_first().unwrap();
    let attempts = || parked.get(event).unwrap().map(|it| it.attempts);
    let before = attempts();
    assert_eq!(parked.replay(None).unwrap(), 1);
    wait("a replay that fails leaves it parked", || attempts() > before);
    is_repaired.store(true, Ordering::Relaxed);
    wait("the replay is delivered", || {
        admin.post("webhooks/shop/replay", "", json!({})).ok()["events"] == 0
    });
    assert!(received.lock().unwrap().contains(&json!("poison")));
}
