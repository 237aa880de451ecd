//! Any number of processes are one manager.

use crate::rig::{App, Fate, Ledger, Manager, each, funding, proxy, receiver, start, wait};
use crate::rig::{with, yen};
use kanjo_api::events::EventId;
use kanjo_auth::shared_settings::Update;
use kanjo_auth::{ApiKey, AuthDir, Credential, Credentials, Scope, Scopes};
use kanjo_client::Client;
use kanjo_wallets::rotation::Options;
use kanjo_wallets::webhooks::Webhook;
use serde_json::{Value, json};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

/// Returns a client of the node, and a switch that cuts it off.
fn severable(ledger: &Ledger) -> (Client, Arc<AtomicBool>) {
    let is_cut = Arc::new(AtomicBool::new(false));
    let switch = is_cut.clone();
    let fate = move |_: &[u8]| match switch.load(Ordering::Relaxed) {
        true => Fate::Lost,
        false => Fate::Answered,
    };
    (proxy(ledger, fate), is_cut)
}

fn wait_for_limit(manager: &Manager, client: &str, daily_max: &str) {
    wait("the limit arrives", || {
        let settings = manager.directory.settings().unwrap();
        settings.limits_of(client).daily_max.get("JPY").is_some_and(|it| it == daily_max)
    });
}

/// Returns a receiver's URL, and the order numbers that it accepts. It refuses `poison` until
/// the switch is set.
fn shop() -> (String, Arc<Mutex<Vec<Value>>>, Arc<AtomicBool>) {
    let (orders, is_repaired) = (Arc::<Mutex<Vec<_>>>::default(), Arc::<AtomicBool>::default());
    let (inbox, accepts_all) = (orders.clone(), is_repaired.clone());
    let url = receiver(move |mut event| {
        if event["external_id"] == "poison" && !accepts_all.load(Ordering::Relaxed) {
            return 500;
        }
        inbox.lock().unwrap().push(event["external_id"].take());
        204
    });
    (url, orders, is_repaired)
}

fn order(app: &App, customer: &str, number: &str) {
    let body = with(with(funding("1"), "customer", customer), "external_id", number);
    app.post("top-ups", "", body).ok();
}

fn add_webhook(ledger: &Ledger, manager: &Manager, url: &str) -> Webhook {
    let after = EventId::end_of_block(ledger.client.status().unwrap().height);
    manager.webhook("shop", url, |settings| {
        (settings.types, settings.after) = (vec!["top_up.*".into()], after);
        settings.delivery.park_after_s = 1;
    })
}

#[test]
fn a_daily_limit_holds_for_all_processes_together() {
    let (ledger, first, app) = start();
    let second = first.copy(&ledger.client).unwrap();
    let till = app.create_key("till", &["submit"]);
    let tills = [till.at(&second.admin()), till];
    first.limit("till", "", "JPY=100");
    wait_for_limit(&second, "till", "100");
    tills[0].post("payments", "one", yen("60")).ok();
    tills[1].post("payments", "", yen("41")).is(403, "signing_limit");
    assert!(tills[1].post("payments", "one", yen("60")).is_replayed, "a repeat does not count");
    let reversed = with(with(yen("40"), "from", "shop"), "to", "alice");
    app.post("payments", "", with(reversed.clone(), "amount", "60")).ok();
    tills[1].post("payments", "", reversed).is(422, "insufficient_funds");

    // The failure has left 40, for which 16 payments of 10 compete.
    let statuses = std::thread::scope(|scope| {
        let pay = |till: &App| till.post("payments", "", yen("10")).status;
        let threads = tills.iter().cycle().take(16).map(|it| scope.spawn(move || pay(it)));
        Vec::from_iter(Vec::from_iter(threads).into_iter().map(|it| it.join().unwrap()))
    });
    assert!(statuses.iter().all(|it| [200, 403].contains(it)), "{statuses:?}");
    // Two that have seen each other may both have given way.
    while tills[0].post("payments", "", yen("10")).status == 200 {}
    assert_eq!(app.balance("shop"), "40", "{statuses:?}");

    let second = second.crash_and_restart();
    second.limit("till", "", "JPY=101");
    wait_for_limit(&first, "till", "101");
    let restarted = tills[0].at(&second.admin());
    restarted.post("payments", "", yen("2")).is(403, "signing_limit");
    restarted.post("payments", "", yen("1")).ok();
    tills[1].post("payments", "", yen("1")).is(403, "signing_limit");
}

#[test]
fn a_new_daily_limit_counts_what_another_process_has_paid_today() {
    let (ledger, first, app) = start();
    let till = app.create_key("till", &["submit"]);
    let second = first.copy(&ledger.client).unwrap();
    till.at(&second.admin()).post("payments", "", yen("70")).ok();
    drop(second);
    first.limit("till", "", "JPY=100");
    till.post("payments", "", yen("31")).is(403, "signing_limit");
    till.post("payments", "", yen("30")).ok();
}

#[test]
fn a_key_is_created_and_revoked_everywhere_and_an_old_copy_undoes_nothing() {
    let (ledger, first, app) = start();
    let second = first.copy(&ledger.client).unwrap();
    let other = second.admin();
    let clerk = app.create_key("clerk", &["submit", "administer"]);
    let heir = clerk.at(&other).create_key("heir", &["submit"]);
    let (url, orders, _) = shop();
    add_webhook(&ledger, &first, &url);
    let till = app.create_key("till", &["submit"]);
    first.limit("till", "", "JPY=900");
    wait_for_limit(&second, "till", "900");
    let (files, directory) = first.back_up();

    let revocation = other.post("admin/credentials/clerk/revoke", "", json!({})).ok();
    assert_eq!(revocation["also_revoked"], json!(["heir"]));
    wait("it is refused", || clerk.post("payments", "", yen("1")).status == 401);
    other.post("webhooks/shop/remove", "", json!({})).ok();
    second.limit("till", "", "JPY=20");
    wait_for_limit(&first, "till", "20");

    let old = first.serve_from(files, directory, &ledger.client).unwrap();
    for app in [&app, &other, &old.admin()] {
        for revoked in [&clerk, &heir] {
            revoked.at(app).post("payments", "", yen("1")).is(401, "unauthenticated");
        }
        till.at(app).post("payments", "", yen("21")).is(403, "signing_limit");
        wait("it is removed", || app.get("webhooks").ok()["webhooks"] == json!([]));
        app.post("top-ups", "", funding("1")).ok();
    }
    assert_eq!(*orders.lock().unwrap(), Vec::<Value>::new());
}

#[test]
fn changes_that_are_made_at_two_processes_at_once_are_not_lost() {
    let (ledger, first, a) = start();
    let second = first.copy(&ledger.client).unwrap();
    let b = second.admin();
    let at_once = |[one, other]: [(&str, Value); 2]| {
        std::thread::scope(|scope| {
            let other = scope.spawn(|| b.post(other.0, "", other.1));
            [a.post(one.0, "", one.1), other.join().unwrap()]
        })
    };
    let secrets = || {
        let file = Webhook::named(&first.directory, "shop").unwrap().secret_file();
        std::fs::read_to_string(file).unwrap()
    };
    let new = ("webhooks", json!({ "name": "shop", "url": shop().0 }));
    let mut created = at_once([new.clone(), new]);
    created.sort_by_key(|it| it.status);
    created[1].is(409, "webhook_exists");
    let rotate = ("webhooks/shop/rotate-secret", json!({}));
    let [one, other] = at_once([rotate.clone(), rotate.clone()]);
    let change = ("webhooks/shop", json!({ "types": ["hold.*"] }));
    let [changed, last] = at_once([change, rotate]);
    assert_eq!(changed.ok()["types"], json!(["hold.*"]));
    for given in [&created[0], &one, &other, &last] {
        wait("the secret is kept", || secrets().contains(given.ok()["secret"].as_str().unwrap()));
    }
    let changes = ["webhooks/shop/remove", "webhooks/shop/retire-secrets"];
    at_once(changes.map(|path| (path, json!({}))))[0].ok();
    wait("it is removed", || b.get("webhooks").ok()["webhooks"] == json!([]));
    assert_eq!(a.get("webhooks").ok()["webhooks"], json!([]));

    first.limit("till", "", "JPY=5");
    second.limit("till", "JPY=2", "");
    for manager in [&first, &second] {
        wait("it has both limits", || {
            let limits = json!(manager.directory.settings().unwrap().limits["till"]);
            limits == json!({ "payment_max": { "JPY": "2" }, "daily_max": { "JPY": "5" } })
        });
    }
    second.remove_limits("till");
    wait("both are removed", || first.directory.settings().unwrap().limits.is_empty());
}

#[test]
fn a_process_that_misses_the_removal_of_a_webhook_sends_it_no_later_event() {
    let (ledger, other, _) = start();
    let is_cut = Arc::new(AtomicBool::new(false));
    let switch = is_cut.clone();
    let node = proxy(&ledger, move |piece| {
        let is_poll = String::from_utf8_lossy(piece).contains("/v1/shared-settings");
        if is_poll && switch.load(Ordering::Relaxed) { Fate::Lost } else { Fate::Answered }
    });
    let (holder, idle) = (other.copy(&node).unwrap(), other.back_up());
    drop(other);
    let (url, orders, _) = shop();
    add_webhook(&ledger, &holder, &url);
    order(&holder.admin(), "alice", "before");
    wait("it delivers", || !orders.lock().unwrap().is_empty());
    let other = holder.serve_from(idle.0, idle.1, &ledger.client).unwrap();
    is_cut.store(true, Ordering::Relaxed);
    other.admin().post("webhooks/shop/remove", "", json!({})).ok();
    wait("its settings are stale", || holder.admin().get("customers/alice").status == 503);
    order(&other.admin(), "alice", "after");
    let state = || holder.admin().get("webhooks").ok()["webhooks"][0].clone();
    wait("it holds the event back", || state()["problem"].is_string());
    is_cut.store(false, Ordering::Relaxed);
    wait("it learns of the removal", || state().is_null());
    assert_eq!(*orders.lock().unwrap(), ["before"]);
}

#[test]
fn a_process_that_cannot_learn_of_revocations_serves_nothing() {
    let (ledger, first, app) = start();
    let (node, is_cut) = severable(&ledger);
    let second = first.copy(&node).unwrap();
    let clerk = app.create_key("clerk", &["administer", "monitor"]).at(&second.admin());
    wait("it is known", || clerk.get("admin/credentials").status == 200);
    is_cut.store(true, Ordering::Relaxed);
    app.post("admin/credentials/clerk/revoke", "", json!({})).ok();
    wait("its settings are stale", || clerk.get("admin/credentials").status == 503);
    let heir = json!({ "name": "heir", "scopes": ["administer"] });
    clerk.post("admin/credentials", "", heir).is(503, "ledger_unavailable");
    let problems = each(&second.admin().get("status").ok()["problems"], "code");
    assert_eq!(problems, json!(["not_ready"]));
    is_cut.store(false, Ordering::Relaxed);
    wait("it is refused", || {
        let status = clerk.get("admin/credentials").status;
        assert_ne!(status, 200);
        status == 401
    });
}

#[test]
fn revoking_a_persons_key_at_the_nodes_ends_it_at_the_manager() {
    let (ledger, manager, app) = start();
    let key = ApiKey::generate().unwrap();
    for (data, name) in [(ledger.data(), "ann"), (manager.directory.path(), "clerk")] {
        let path = AuthDir::of(data).credentials();
        let mut file = Credentials::read(&path).unwrap();
        let scopes = Scopes::of(&[Scope::Submit, Scope::ReadAll]);
        file.add(Credential::new(name, key.fingerprint(), scopes)).unwrap();
        file.write(&path).unwrap();
    }
    let clerk = App { key: key.expose().into(), ..app.clone() };
    let refund = json!({ "payment": clerk.post("payments", "", yen("900")).id(), "amount": "1" });
    ledger.client.revoke_credential("ann").unwrap();
    wait("it refunds no more", || clerk.post("refunds", "", refund.clone()).status == 401);
    let listed = app.get("admin/credentials").ok()["credentials"].take();
    assert_eq!(each(&listed, "status"), json!(["active", "revoked"]));
}

#[test]
fn another_process_takes_over_the_deliveries_with_their_progress_and_parked_events() {
    let (ledger, other, app) = start();
    let (node, is_cut) = severable(&ledger);
    let holder = other.copy(&node).unwrap();
    let idle = other.back_up();
    drop((other, app));
    let (url, orders, is_repaired) = shop();
    let count = |number: &str| orders.lock().unwrap().iter().filter(|it| **it == number).count();
    let secret = std::fs::read(add_webhook(&ledger, &holder, &url).secret_file()).unwrap();
    order(&holder.admin(), "shop", "first");
    wait("it delivers", || count("first") == 1);

    let successor = holder.serve_from(idle.0, idle.1, &ledger.client).unwrap();
    let app = successor.admin();
    order(&app, "alice", "poison");
    wait("the other process shows the holder's state", || {
        // An event is parked only while others are delivered.
        app.post("top-ups", "", with(funding("1"), "customer", "shop")).ok();
        let state = app.get("webhooks").ok()["webhooks"][0].take();
        state["parked"] == 1 && app.get("webhooks/shop/parked").ok()["deliveries"] != json!([])
    });
    order(&app, "shop", "before");
    wait("only one delivers", || count("before") == 1);

    is_cut.store(true, Ordering::Relaxed);
    order(&app, "shop", "after");
    wait("the other process delivers", || count("after") > 0);
    assert_eq!(count("first"), 1, "it continues from the shared cursor");
    let files = Webhook::named(&successor.directory, "shop").unwrap();
    assert_eq!(std::fs::read(files.secret_file()).unwrap(), secret);

    // The former holder gives way, and a replay there reaches the process that delivers.
    is_cut.store(false, Ordering::Relaxed);
    is_repaired.store(true, Ordering::Relaxed);
    let former = holder.admin();
    wait("it is back", || former.get("customers/alice").status == 200);
    assert_eq!(former.post("webhooks/shop/replay", "", json!({})).ok()["events"], 1);
    wait("it is delivered, and parked nowhere", || {
        let is_empty = |app: &&App| app.get("webhooks/shop/parked").ok()["deliveries"] == json!([]);
        count("poison") > 0 && [&former, &app].iter().all(is_empty)
    });
}

#[test]
fn the_present_key_and_the_ledger_rebuild_all_settings_which_a_node_cannot_read() {
    let (ledger, manager, app) = start();
    let till = app.create_key("till", &["submit"]);
    let thief = app.create_key("thief", &["submit"]);
    app.post("admin/credentials/thief/revoke", "", json!({})).ok();
    manager.limit("till", "", "JPY=100");
    till.post("payments", "", yen("60")).ok();
    let (url, orders, _) = shop();
    let secret = std::fs::read(add_webhook(&ledger, &manager, &url).secret_file()).unwrap();
    order(&app, "alice", "before");
    wait("it delivers", || !orders.lock().unwrap().is_empty());
    let key = manager.new_key();
    assert_eq!(manager.rotate(&key, Options::default())["finished"], true);

    let stored = ledger.client.shared_settings(manager.user, "", &[], None).unwrap().entries;
    assert!(stored.iter().any(|it| it.name == "settings/webhook/shop/"));
    for entry in stored {
        let value = String::from_utf8_lossy(&entry.value);
        assert!(!["whsec_", "http:", "JPY"].iter().any(|it| value.contains(it)), "{}", entry.name);
    }

    let rebuilt = manager.rebuild(&ledger, &key);
    drop(manager);
    let app = rebuilt.admin();
    thief.at(&app).post("payments", "", yen("1")).is(401, "unauthenticated");
    till.at(&app).post("payments", "", yen("41")).is(403, "signing_limit");
    till.at(&app).post("payments", "", yen("40")).ok();
    order(&app, "alice", "after");
    wait("it delivers", || orders.lock().unwrap().len() > 1);
    assert_eq!(*orders.lock().unwrap(), ["before", "after"]);
    let files = Webhook::named(&rebuilt.directory, "shop").unwrap();
    assert_eq!(std::fs::read(files.secret_file()).unwrap(), secret);
}

#[test]
fn a_setting_that_a_node_has_altered_or_moved_is_ignored() {
    let (ledger, manager, app) = start();
    let till = app.create_key("till", &["submit"]);
    manager.limit("till", "", "JPY=100");
    manager.limit("rich", "", "JPY=9000");
    let second = manager.copy(&ledger.client).unwrap();
    let stored = |name: &str| {
        let page = ledger.client.shared_settings(manager.user, name, &[], None);
        page.unwrap().entries.pop()
    };
    let [own, rich] = ["till", "rich"].map(|it| format!("settings/limit/{it}/daily_max"));
    wait("both are shared", || stored(&own).and(stored(&rich)).is_some());
    let mut forged = stored(&rich).unwrap();
    (forged.name, forged.version) = (own.clone(), stored(&own).unwrap().version + 1_000);
    // Only the signature, which no manager checks, is beyond a node that writes its own store.
    let (entries, key) = (vec![forged.clone()], manager.steal_key().unlock(None).unwrap());
    let signature = key.sign(&Update::digest(ledger.genesis.chain_id(), manager.user, &entries));
    let update = Update { entries, signature };
    ledger.client.shared_settings(manager.user, "", &[], Some(&update)).unwrap();
    wait("the manager repairs it", || stored(&own).unwrap().version > forged.version);
    for app in [app, second.admin()] {
        till.at(&app).post("payments", "", yen("101")).is(403, "signing_limit");
    }
}

#[test]
fn concurrent_payments_share_signatures_and_each_has_its_own_outcome() {
    let (ledger, _manager, app) = start();
    let is_batched = |reply: &Value| {
        let view = ledger.get(&format!("transactions/{}", reply.as_str().unwrap()));
        view["transaction"]["signatures"][0]["assertion"].is_object()
    };
    let mut paid = 0;
    wait("a batch has a payment and a failure", || {
        let replies = std::thread::scope(|scope| {
            let pay = |amount| app.post("payments", "", yen(amount)).json();
            let amounts = ["1", "5000"].into_iter().cycle().take(32);
            let threads = Vec::from_iter(amounts.map(|it| scope.spawn(move || pay(it))));
            Vec::from_iter(threads.into_iter().map(|it| it.join().unwrap()))
        });
        let (pairs, _) = replies.as_chunks();
        assert!(pairs.iter().all(|[a, b]| a["amount"] == "1" && b["code"] == "insufficient_funds"));
        paid += pairs.len();
        pairs.iter().any(|[a, _]| is_batched(&a["transaction_id"]))
            && pairs.iter().any(|[_, b]| is_batched(&b["outcome"]["id"]))
    });
    assert_eq!(app.balance("shop"), paid.to_string());
}
