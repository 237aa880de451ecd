//! The manager's events, and their delivery to webhooks.

use super::processes::Bank;
use super::{App, assert_includes, each, funding, invoice, kanjo, monthly, start, stranger};
use super::{with, yen};
use kanjo_harness::wait;
use serde_json::{Value, json};
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

/// Reads one request, and answers with the status that `handle` returns for its event.
fn serve(socket: TcpStream, handle: &impl Fn(Value) -> u16) -> Option<()> {
    let mut reader = BufReader::new(&socket);
    let head = (&mut reader).lines().map_while(Result::ok).take_while(|line| !line.is_empty());
    let length = |line: String| line.strip_prefix("content-length: ")?.parse().ok();
    let mut body = vec![0; head.filter_map(length).last()?];
    reader.read_exact(&mut body).ok()?;
    let status = handle(serde_json::from_slice::<Value>(&body).unwrap()["data"].take());
    write!(&socket, "HTTP/1.1 {status} \r\nconnection: close\r\ncontent-length: 0\r\n\r\n").ok()
}

/// Starts a receiver with a thread for each request, and returns its URL.
fn receiver(handle: impl Fn(Value) -> u16 + Send + Sync + 'static) -> String {
    let (listener, handle) = (TcpListener::bind("127.0.0.1:0").unwrap(), Arc::new(handle));
    let url = format!("http://{}/hook", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        for socket in listener.incoming().map_while(Result::ok) {
            let handle = handle.clone();
            std::thread::spawn(move || serve(socket, &*handle));
        }
    });
    url
}

fn events(app: &App) -> Vec<Value> {
    serde_json::from_value(app.get("events?limit=1000").ok()["events"].take()).unwrap()
}

#[test]
fn events_carry_the_objects_that_the_routes_returned_at_their_time() {
    let (dev, app) = start();
    let options = "--decimals 2 --issuer operator --fee-bp 200 --fee-to operator --reversible 7d";
    kanjo(&dev, &format!("token create USD --name Dollar --freezable {options}"));
    kanjo(&dev, "token issue USD manager 1000");
    kanjo(&dev, "token role set USD freezer=manager");
    kanjo(&dev, "token role set USD reverser=manager");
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
    stranger(&dev, "eve");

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
    kanjo(
        &dev,
        &format!("wallets-manager webhook all --url {url} --after 0 --data kanjo-dev/wallets"),
    );
    wait("all events arrive", || received.lock().unwrap().len() == all.len());
    assert!(all.iter().all(|event| received.lock().unwrap().contains(event)));
}

#[test]
fn a_failing_event_holds_up_only_its_customer_is_parked_and_survives_a_kill() {
    let bank = Bank::create(None);
    let (process, app) = bank.serve("a", &bank.dev.api);
    app.open_accounts();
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
    let configure = |park_after_s: u32| {
        let options = format!("--url {url} --type top_up.* --park-after {park_after_s}");
        kanjo(&bank.dev, &format!("wallets-manager webhook shop {options} --data a"))
    };
    let secret = configure(3_600)["secret"].take();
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

    process.kill();
    assert_eq!(configure(1)["secret"], secret);
    let (process, _) = bank.serve("a", &bank.dev.api);
    wait("it is parked, and the next follows", || {
        received.lock().unwrap().contains(&json!("behind"))
    });
    process.kill();
    let (_process, app) = bank.serve("a", &bank.dev.api);
    let parked = app.get("webhooks/shop/parked").ok()["deliveries"].take();
    assert_eq!(each(&parked, "type"), json!(["top_up.succeeded"]));
    let metrics = || app.send("GET", "/metrics", "", "").unwrap().text;
    wait("it alerts", || metrics().contains("kanjo_wallets_webhook_parked{webhook=\"shop\"} 1"));

    app.post("webhooks/shop/replay", "", json!({})).is(403, "forbidden");
    let admin = app.with_key(&bank.dev, &bank.dev.dir.path().join("a"), "ops", "administer");
    admin.post("webhooks/shop/replay?event=1-0-0", "", json!({})).is(404, "unknown_parked_event");
    let cursor = "--cursor-file a/webhooks/shop/cursor.json";
    let attempts = || {
        kanjo(&bank.dev, &format!("events status {cursor}"))["oldest_parked"][0]["attempts"]
            .as_u64()
    };
    let before = attempts();
    assert_eq!(kanjo(&bank.dev, &format!("events replay {cursor}"))["events"], 1);
    wait("a replay that fails leaves it parked", || attempts() > before);
    is_repaired.store(true, Ordering::Relaxed);
    wait("the replay is delivered", || {
        admin.post("webhooks/shop/replay", "", json!({})).ok()["events"] == 0
    });
    assert!(received.lock().unwrap().contains(&json!("poison")));
}
