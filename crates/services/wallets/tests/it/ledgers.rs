//! One manager over two ledgers. Alice is at home; the shop and Wendy are on `west`.

use crate::rig::{
    App, Ledger, Manager, Recorder, assert_includes, each, now_ms, parse, receiver, reversible,
    wait,
};
use kanjo_api::events::EventId;
use kanjo_client::TransactionBuilder;
use kanjo_proof::TrustPolicy;
use kanjo_relay::link::{Member, Share, next_step};
use kanjo_relay::{Account, Config, Relayer, check_supply};
use kanjo_types::money::{AdminAction, Direction, FreezeTarget, Role};
use kanjo_types::zone::client::ClientTrust;
use kanjo_types::{Amount, Membership, Operation, Policy};
use kanjo_wallets::ledgers::LedgerEntry;
use kanjo_wallets::rotation::Options;
use kanjo_wallets::setup;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

struct World {
    app: App,
    manager: Manager,
    relayer: Option<Relayer>,
    home: Ledger,
    west: Ledger,
    shop: String,
    wendy: String,
}

fn relay(ledgers: [&Ledger; 2]) -> Relayer {
    let account = |it: &Ledger| Account {
        client: it.client.clone(),
        user: it.operator.id,
        key: it.operator.key.unlock(None).unwrap(),
    };
    Relayer::start(Config::new(ledgers.map(account))).unwrap()
}

/// Shares the home's dollars with `west`, and lets the manager serve that.
fn add_ledger(home: &Ledger, west: &Ledger, manager: &Manager) -> Relayer {
    let member = |(name, it): (&str, &Ledger)| Member {
        name: name.into(),
        chain: it.genesis.chain_id(),
        trust: ClientTrust::new(&Membership::from_genesis(&it.genesis), 0),
        client: it.client.clone(),
    };
    let (members, token) = ([("home", home), ("west", west)].map(member), home.token("USD").id);
    let (symbol, name, daily_limit) = ("USD".into(), "USD".into(), Amount(1 << 40));
    let shares = [Share { token, symbol, name, decimals: 2, daily_limit }];
    while let Some(step) = next_step(&members, &shares).unwrap() {
        [home, west][step.ledger].operate(step.operation);
    }
    home.operate(Operation::ShareUser { token, user: manager.user });
    let relayer = relay([home, west]);
    wait("the manager's user has arrived", || west.client.user(manager.user).is_ok());
    west.submit(&west.operator, setup::quotas(manager.user));
    let (name, url, genesis) = ("west".into(), west.client.url().into(), west.genesis.clone());
    let entry = LedgerEntry { name, url, api_key: None, ca: None, genesis, since: EventId::START };
    manager.directory.update(|settings| settings.set_ledger(entry)).unwrap();
    relayer
}

impl World {
    /// Dollars cost a fee of 1 %. Alice has $100 from before the second ledger.
    fn new() -> Self {
        let (home, west) = (Ledger::start(), Ledger::start());
        let manager = Manager::set_up(&home);
        home.create_token(
            "USD",
            2,
            Policy { fee: manager.fee(100, home.operator.wallet), ..reversible() },
        );
        home.issue("USD", manager.treasury, "1000000");
        // The dollars must not have the same number on both.
        west.create_token("OTHER", 0, Policy::default());
        let app = manager.admin();
        app.post("customers", "", json!({ "external_id": "alice" })).ok();
        app.post("top-ups", "", funding("alice", "100")).ok();
        let relayer = Some(add_ledger(&home, &west, &manager));
        let mut world =
            Self { app, manager, relayer, home, west, shop: String::new(), wendy: String::new() };
        (world.shop, world.wendy) =
            (world.create_in_the_west("shop"), world.create_in_the_west("wendy"));
        world
    }

    fn is_in_the_west(&self, customer: &Value) -> bool {
        self.west.client.user(parse(&customer["id"])).is_ok()
    }

    /// Creates customers until one is placed there, and returns its external id.
    fn create_in_the_west(&self, prefix: &str) -> String {
        let create =
            |id: &String| self.app.post("customers", "", json!({ "external_id": id })).ok();
        (0..100)
            .map(|it| format!("{prefix}-{it}"))
            .find(|id| self.is_in_the_west(&create(id)))
            .unwrap()
    }

    fn balance(&self, customer: &str) -> Value {
        self.app.get(&format!("customers/{customer}/balances")).ok()["balances"][0]["balance"]
            .take()
    }

    /// Has the home's operator, who is the freezer, sign on the other ledger.
    fn freeze_in_the_west(&self, customer: &str) {
        let user = parse(&self.app.get(&format!("customers/{customer}")).ok()["id"]);
        let (token, target) = (self.west.token("USD").id, FreezeTarget::User(user));
        let freeze =
            AdminAction::Freeze { token, target, direction: Direction::Both, until_ms: None };
        let order = Operation::Action { request: crate::rig::action(freeze), evidence: Vec::new() };
        self.west.submit(&self.home.operator, [order]);
    }

    /// Reads all pages of a list.
    fn all(&self, list: &str, member: &str) -> Vec<Value> {
        let (mut items, mut cursor) = (Vec::new(), String::new());
        loop {
            let page = self.app.get(&format!("{list}{cursor}")).ok();
            items.extend(page[member].as_array().unwrap().clone());
            let Some(next) = page["next_cursor"].as_str() else { return items };
            cursor = format!("&cursor={next}");
        }
    }

    fn events(&self) -> Vec<Value> {
        let (mut events, mut after) = (Vec::new(), "0".to_owned());
        loop {
            let page = self.app.get(&format!("events?limit=7&after={after}")).ok();
            events.extend(page["events"].as_array().unwrap().clone());
            after = page["next_after"].as_str().unwrap().to_owned();
            if page["has_more"] == false {
                return events;
            }
        }
    }

    fn assert_adds_up(&self) {
        let sources = [&self.home, &self.west].map(|it| (&it.client, &it.genesis));
        let report = check_supply(&sources, &TrustPolicy::default()).unwrap();
        let dollars = &report.tokens[0];
        assert!(report.ok && dollars.in_transit == Default::default(), "{report:?}");
        assert_eq!(dollars.balances.iter().map(|it| it.gain()).sum::<u128>(), dollars.supply.0);
    }
}

fn funding(customer: &str, amount: &str) -> Value {
    json!({ "customer": customer, "token": "USD", "amount": amount })
}

fn order(from: &str, to: &str, amount: &str, number: &str) -> Value {
    json!({ "from": from, "to": to, "token": "USD", "amount": amount, "external_id": number })
}

#[test]
fn an_order_between_ledgers_is_one_payment_wherever_it_is_read() {
    let world = World::new();
    let (app, shop) = (&world.app, &*world.shop);
    let mut sent = Recorder::new(app);
    let paid = sent.post("payments", order("alice", shop, "10", "order-1")).ok();
    assert_includes(&paid, &json!({ "kind": "payment", "fee": "0.10", "status": null }));
    assert_eq!([world.balance("alice"), world.balance(shop)], ["89.90", "10.00"]);

    let id = paid["id"].as_str().unwrap();
    let refund = sent.post("refunds", json!({ "payment": id, "amount": "4" })).ok();
    assert_includes(&refund, &json!({ "item": id, "external_id": "order-1", "kind": "refund" }));
    sent.post("refunds", json!({ "payment": id, "amount": "7" })).is(422, "refund_exceeds_payment");
    let details = app.get(&format!("payments/{id}")).ok();
    assert_includes(&details, &json!({ "status": "partly_refunded", "refunded": "4.00" }));
    let both = json!([refund["id"], id]);
    for customer in ["alice", shop] {
        let list =
            json!(world.all(&format!("payments?customer={customer}&limit=1"), "payments")[..2]);
        assert_eq!(
            (each(&list, "id"), each(&list, "external_id")),
            (both.clone(), json!(["order-1", "order-1"]))
        );
        assert_includes(
            &list[1],
            &json!({ "fee": "0.10", "refunded": "4.00", "from": paid["from"], "to": paid["to"] }),
        );
    }
    let found = app.get("payments?external_id=order-1").ok();
    assert_eq!(each(&found["payments"], "id"), json!([id, refund["id"]]));
    let entries = app.get(&format!("customers/{shop}/statement?token=3")).ok()["entries"].take();
    assert_includes(
        &entries[0],
        &json!({ "payment_id": id, "external_id": "order-1", "booked": "10.00" }),
    );
    assert_includes(
        &entries[1],
        &json!({ "item": id, "external_id": "order-1", "booked": "6.00" }),
    );
    app.get(&format!("transactions/{}", refund["transaction_id"].as_str().unwrap())).ok();

    sent.assert_repeats_get_the_first_responses();
    let again = app.post("payments", "", order("alice", shop, "10", "order-1"));
    again.is(422, "external_id_taken");
    assert_eq!([world.balance("alice"), world.balance(shop)], ["93.90", "6.00"]);
    world.assert_adds_up();
}

#[test]
fn top_ups_and_withdrawals_use_the_one_treasury_and_cost_no_fee() {
    let world = World::new();
    let (app, wendy) = (&world.app, &*world.wendy);
    for (route, kind, amount) in [("top-ups", "top_up", "50"), ("withdrawals", "withdrawal", "20")]
    {
        let made = app.post(route, "", funding(wendy, amount)).ok();
        assert_includes(&made, &json!({ "kind": kind, "fee": "0.00" }));
        assert_eq!(world.all(&format!("payments?kind={kind}"), "payments")[0]["id"], made["id"]);
        app.post("refunds", "", json!({ "payment": made["id"] })).is(422, "not_refundable");
    }
    assert_eq!([world.balance(wendy), world.balance("treasury")], ["30.00", "999870.00"]);
    assert_eq!(world.all("payments?kind=payment", "payments").len(), 0);

    // As the only issuer, it issues at home and redeems from anywhere.
    world.home.set_role("USD", Role::Issuer, &[world.manager.user]);
    let is_issuer =
        || world.west.token("USD").authorities.iter().any(|it| it.holders == [world.manager.user]);
    wait("the role has arrived", is_issuer);
    assert_includes(
        &app.post("top-ups", "", funding(wendy, "5")).ok(),
        &json!({ "kind": "top_up", "from": null }),
    );
    assert_includes(
        &app.post("withdrawals", "", funding(wendy, "35")).ok(),
        &json!({ "kind": "withdrawal", "to": null }),
    );
    let types = each(&json!(world.events()), "type");
    let count = |kind: &str| types.as_array().unwrap().iter().filter(|it| *it == kind).count();
    assert_eq!([count("top_up.succeeded"), count("withdrawal.succeeded")], [3, 2]);
    world.assert_adds_up();
}

#[test]
fn a_payment_that_the_payee_s_ledger_refuses_is_declined_and_never_looks_paid() {
    let world = World::new();
    let (app, shop) = (&world.app, &*world.shop);
    world.freeze_in_the_west(shop);
    let mut sent = Recorder::new(app);
    let refused = sent.post("payments", order("alice", shop, "10", "order-1"));
    refused.is(422, "wallet_unavailable");
    sent.assert_repeats_get_the_first_responses();
    app.post("payments", "", order("alice", shop, "10", "order-1")).is(422, "payment_returned");
    let found = app.get("payments?external_id=order-1").ok()["payments"][0].take();
    assert_includes(&found, &json!({ "status": "returned", "failure": "wallet_unavailable" }));
    app.post("refunds", "", json!({ "payment": found["id"] })).is(422, "not_refundable");
    assert_eq!(world.balance("alice"), "100.00");
    assert!(
        world.all("payments?customer=alice", "payments").iter().all(|it| it["kind"] != "return")
    );
    let events =
        Vec::from_iter(world.events().into_iter().filter(|it| it["external_id"] == "order-1"));
    assert_eq!(each(&json!(events), "type"), json!(["payment.declined"]));
    assert_eq!(events[0]["result"], "wallet_unavailable");

    let parts = json!([{ "to": shop, "amount": "1" }, { "to": world.wendy, "remainder": true }]);
    let split = app.post(
        "splits",
        "",
        json!({ "from": "alice", "token": "USD", "amount": "3", "parts": parts }),
    );
    assert_eq!(
        (split.status, each(&split.json()["payments"], "status")),
        (207, json!(["returned", null]))
    );
    let refunds =
        app.post(&format!("splits/{}/refund", split.json()["id"].as_str().unwrap()), "", json!({}));
    assert_eq!(each(&refunds.ok()["payments"], "amount"), json!(["2.00"]));
    world.assert_adds_up();
}

#[test]
fn without_a_relayer_a_payment_is_pending_and_its_repeat_pays_once() {
    let mut world = World::new();
    world.relayer = None;
    // The carriers end with their long polls.
    std::thread::sleep(std::time::Duration::from_millis(1_500));
    let pay = || world.app.post("payments", "key", order("alice", &world.shop, "10", "order-1"));
    let first = pay();
    assert_eq!((first.status, &first.json()["status"]), (202, &json!("pending")));
    assert_eq!(pay(), first.replayed());
    assert_eq!(
        each(&json!(world.all("payments?status=pending", "payments")), "id"),
        json!([first.json()["id"]])
    );

    let _relayer = relay([&world.home, &world.west]);
    wait("it is credited", || pay().status == 200);
    assert_eq!([world.balance("alice"), world.balance(&world.shop)], ["89.90", "10.00"]);
}

#[test]
fn holds_schedules_requests_and_chargebacks_find_their_ledger() {
    let world = World::new();
    let (app, wendy) = (&world.app, &*world.wendy);
    app.post("top-ups", "", funding(wendy, "100")).ok();
    let hold = app.post("holds", "", order(wendy, "alice", "20", "stay-1")).id();
    assert_eq!(each(&json!(world.all("holds?customer=alice", "holds")), "id"), json!([hold]));
    let capture = app.post(&format!("holds/{hold}/capture"), "", json!({ "amount": "10" })).ok();
    assert_includes(&capture, &json!({ "kind": "capture", "external_id": "stay-1" }));
    assert_eq!(app.get(&format!("holds/{hold}")).ok()["status"], "captured");

    let mut standing = order(wendy, "alice", "1", "rent");
    standing["first_ms"] = json!(now_ms() + 500);
    let schedule = app.post("schedules", "", standing).id();
    wait("the schedule has paid", || world.balance("alice") == "111.00");
    assert_eq!(app.get(&format!("schedules/{schedule}")).ok()["paid"], 1);
    assert_eq!(
        each(&json!(world.all("schedules?customer=alice", "schedules")), "id"),
        json!([schedule])
    );

    let invoice = json!({ "to": wendy, "token": "USD", "amount": "5", "external_id": "invoice-1" });
    let request = app.post("payment-requests", "", invoice).id();
    let pay =
        || app.post(&format!("payment-requests/{request}/pay"), "", json!({ "from": "alice" }));
    let paid = pay().ok();
    assert_includes(&paid, &json!({ "item": request, "external_id": "invoice-1" }));
    pay().is(422, "payment_request_paid");
    assert_eq!(app.get(&format!("payment-requests/{request}")).ok()["payment"]["id"], paid["id"]);
    assert_eq!(app.get("payments?external_id=invoice-1").ok()["payments"][0]["id"], paid["id"]);

    world.home.set_role("USD", Role::Reverser, &[world.manager.user]);
    let chargeback =
        || app.post("chargebacks", "", json!({ "payment": paid["id"], "reason": "FRAUD" }));
    wait("the role has arrived", || chargeback().status == 200);
    let status =
        || app.get(&format!("payments/{}", paid["id"].as_str().unwrap())).ok()["status"].take();
    wait("the reversal has arrived", || status() == "reversed");
    assert_eq!(world.balance("alice"), "110.95");
    let reversal = world.events().into_iter().filter(|it| it["payment"]["kind"] == "reversal");
    assert_eq!(each(&json!(Vec::from_iter(reversal)), "external_id"), json!(["invoice-1"]));
    for customer in ["alice", wendy] {
        let entries =
            app.get(&format!("customers/{customer}/statement?token=USD")).ok()["entries"].take();
        let last = entries.as_array().unwrap().last().unwrap();
        assert!(last["kind"] == "reversal" && last.to_string().contains("invoice-1"), "{last}");
    }
    let ledger_of = |customer| app.get(&format!("customers/{customer}")).ok()["ledger"].take();
    assert_eq!([ledger_of("alice"), ledger_of(wendy)], ["home", "west"]);
    world.assert_adds_up();
}

#[test]
fn what_must_be_atomic_on_two_ledgers_is_refused() {
    let world = World::new();
    let (app, wendy, shop) = (&world.app, &*world.wendy, &*world.shop);
    app.post("top-ups", "", funding(wendy, "100")).ok();
    let batch = |items: [Value; 2]| {
        app.post("batches", "", json!({ "items": items.map(|it| json!({ "payment": it })) }))
    };
    batch([order("alice", "treasury", "1", "a"), order(wendy, shop, "1", "b")])
        .is(422, "other_ledger");
    batch([order(wendy, "alice", "1", "a"), order(wendy, shop, "1", "b")]).is(422, "other_ledger");
    batch([order(wendy, shop, "2", "a"), order(shop, wendy, "1", "b")]).ok();
    let money = |token| json!({ "token": token, "amount": "1" });
    let exchange =
        json!({ "from": "alice", "to": wendy, "pays": money("USD"), "receives": money("JPY") });
    app.post("exchanges", "", exchange).is(422, "other_ledger");
    app.post("top-ups", "", json!({ "customer": wendy, "token": "JPY", "amount": "1" }))
        .is(422, "no_channel");
    let tried = app.post("dry-runs/payments", "", order(wendy, "alice", "10", "c")).ok();
    assert_includes(&tried, &json!({ "result": "ok", "is_complete": false }));
    assert_eq!(tried["movements"][0]["fee"], "0.10");
}

#[test]
fn an_external_id_is_unique_across_ledgers_and_processes() {
    let world = World::new();
    let second = world.manager.copy(&world.home.client).unwrap();
    let apps = [world.app.clone(), second.admin()];
    let mut placed = BTreeSet::new();
    for number in 0..24 {
        let body = json!({ "external_id": format!("twin-{number}") });
        let create = |app: &App| app.post("customers", "", body.clone());
        let replies = std::thread::scope(|scope| {
            apps.each_ref().map(|it| scope.spawn(|| create(it))).map(|it| it.join().unwrap())
        });
        let created = Vec::from_iter(replies.iter().filter(|it| it.status == 200));
        assert_eq!(created.len(), 1, "{replies:?}");
        let duplicate = create(&apps[1]);
        duplicate.is(422, "external_id_taken");
        assert_eq!(duplicate.json()["duplicate_of"], created[0].json()["id"]);
        placed.insert(world.is_in_the_west(&created[0].json()));

        let [first, repeat] =
            apps.each_ref().map(|it| it.post("customers", &format!("key-{number}"), json!({})));
        assert_eq!(repeat, first.replayed());
    }
    assert_eq!(placed.len(), 2);
    let customers = world.all("customers?limit=5", "customers");
    let twins = customers
        .iter()
        .filter(|it| it["external_id"].as_str().is_some_and(|it| it.starts_with("twin")));
    let nameless = customers.iter().filter(|it| it["external_id"].is_null());
    assert_eq!((twins.count(), nameless.count()), (24, 24));
    assert_eq!(
        apps[1].get(&format!("customers?external_id={}", world.shop)).ok()["customers"][0]["external_id"],
        *world.shop
    );
}

#[test]
fn lists_events_and_webhooks_have_each_payment_once() {
    let world = World::new();
    let (app, wendy, shop) = (&world.app, &*world.wendy, &*world.shop);
    app.post("top-ups", "", funding(wendy, "100")).ok();
    let delivered = Arc::new(Mutex::new(Vec::new()));
    let inbox = delivered.clone();
    let url = receiver(move |event| {
        inbox.lock().unwrap().push(event);
        200
    });
    app.post("webhooks", "", json!({ "name": "shop", "url": url })).ok();
    let routes = [("alice", shop), (wendy, shop), (wendy, "alice"), ("alice", "treasury")];
    let numbers = Vec::from_iter((0..12).map(|it| format!("order-{it}")));
    for (number, (from, to)) in numbers.iter().zip(routes.iter().cycle()) {
        app.post("payments", "", order(from, to, "1", number)).ok();
    }

    let listed = world.all("payments?kind=payment&limit=5", "payments");
    assert_eq!(each(&json!(listed), "external_id"), json!(Vec::from_iter(numbers.iter().rev())));
    let of_orders = |events: &[Value]| {
        let paid = events.iter().filter(|it| it["type"] == "payment.succeeded");
        BTreeSet::from_iter(paid.map(|it| {
            [&it["external_id"], &it["id"], &it["payment"]["id"], &it["payment"]["status"]]
                .map(Value::to_string)
        }))
    };
    wait("all are delivered", || delivered.lock().unwrap().len() >= 12);
    let (read, delivered) = (of_orders(&world.events()), delivered.lock().unwrap().clone());
    assert_eq!((read.len(), delivered.len(), of_orders(&delivered)), (12, 12, read.clone()));
    let ids = Vec::from_iter(listed.iter().map(|it| it["id"].to_string()));
    assert!(read.iter().all(|[.., id, status]| status == "\"paid\"" && ids.contains(id)));
    wait("they are counted", || app.get("webhooks/shop").ok()["delivered"] == 12);

    let western =
        delivered.iter().find_map(|it| it["id"].as_str().filter(|it| it.starts_with("west:")));
    app.get(&format!("events?after={}", western.unwrap())).is(400, "bad_request");
}

#[test]
fn a_ledger_that_stops_stops_only_its_own_customers() {
    let mut world = World::new();
    world.app.post("top-ups", "", funding(&world.wendy, "100")).ok();
    world.app.post("payments", "", order(&world.wendy, "alice", "1", "early")).ok();
    world.west.stop();
    let app = &world.app;
    wait("the manager has noticed", || {
        each(&app.get("status").ok()["problems"], "code") == json!(["ledger_down"])
    });
    app.post("payments", "", order(&world.wendy, "alice", "1", "a")).is(503, "ledger_unavailable");
    app.post("payments", "", order("alice", "treasury", "1", "b")).ok();
    assert_eq!(app.post("payments", "", order("alice", &world.shop, "1", "c")).status, 202);
    for number in 0..8 {
        app.post("customers", "", json!({ "external_id": format!("late-{number}") })).ok();
    }
    app.get("customers/alice/statement?token=USD").ok();
    let listed = app.get("payments?customer=alice&kind=payment").ok();
    assert_eq!(listed["payments"].as_array().unwrap().last().unwrap()["is_complete"], false);
    app.get("events").ok();
    app.post("customers", "", json!({ "external_id": world.shop })).is(503, "ledger_unavailable");
}

#[test]
fn while_the_home_is_down_the_others_pay_and_a_revocation_reaches_every_process() {
    let mut world = World::new();
    let (wendy, shop) = (world.wendy.clone(), world.shop.clone());
    world.app.post("top-ups", "", funding(&wendy, "100")).ok();
    let till = world.app.create_key("till", &["submit", "read-all"]);
    // This process has not met any customer or token.
    let second = world.manager.copy(&world.home.client).unwrap();
    let (app, till) = (second.admin(), till.at(&second.admin()));
    let after = world.app.get("events?limit=256").ok()["next_after"].take();
    world.home.stop();
    wait("it has noticed", || {
        each(&app.get("status").ok()["problems"], "code").to_string().contains("ledger_down")
    });

    let pay = || till.post("payments", "key", order(&wendy, &shop, "10", "a"));
    let first = pay();
    assert_eq!((first.status, pay()), (200, first.replayed()));
    till.post("payments", "", order(&wendy, &shop, "10", "a")).is(422, "external_id_taken");
    assert_eq!(
        app.get(&format!("customers/{wendy}/balances")).ok()["balances"][0]["balance"],
        "89.90"
    );
    let events = app.get(&format!("events?after={}", after.as_str().unwrap())).ok();
    assert_eq!(each(&events["events"], "type"), json!(["payment.succeeded"]));
    assert_eq!(app.get("events").ok()["events"], json!([]), "the top-up needs the home");
    till.post("payments", "", order("alice", &shop, "1", "b")).is(503, "ledger_unavailable");

    world.app.post("admin/credentials/till/revoke", "", json!({})).is(503, "settings_not_shared");
    wait("the other process refuses the key", || till.get("events").status == 401);
}

#[test]
fn a_rotation_and_a_rebuilt_directory_cover_the_customers_of_every_ledger() {
    let world = World::new();
    world.app.post("top-ups", "", funding(&world.wendy, "100")).ok();
    let (stolen, key) = (world.manager.steal_key(), world.manager.new_key());
    let report = world.manager.rotate(&key, Options { is_compromised: true, ..Options::default() });
    let customers = world.all("customers?limit=256", "customers").len();
    assert_includes(
        &report,
        &json!({ "finished": true, "customers": customers, "rotated": customers }),
    );

    let theft = TransactionBuilder::new(world.west.genesis.chain_id(), world.manager.user);
    let theft = theft.operation(Operation::CreateWallet { owner: world.manager.user, number: 9 });
    let outcome =
        world.west.client.submit_for_outcome(&theft.sign(&stolen.unlock(None).unwrap()).unwrap());
    assert!(outcome.unwrap().success().is_none());
    let rebuilt = world.manager.rebuild(&world.home, &key);
    rebuilt.admin().post("payments", "", order(&world.wendy, "alice", "1", "a")).ok();
}
