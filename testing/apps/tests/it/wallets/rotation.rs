//! The rotation of a Wallets Manager's key.

use super::bodies::{funding, invoice, monthly, sweep, with, yen};
use super::processes::Bank;
use super::{App, kanjo};
use kanjo_apps::{get, output};
use kanjo_harness::{RunningProcess, wait};
use kanjo_testing::softhsm::SoftHsm;
use serde_json::{Value, json};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;

impl Bank {
    /// Returns the ids of the ledger's users who have `key`, as the node lists them.
    fn users_with(&self, key: &Value) -> Vec<Value> {
        let (mut ids, mut query) = (Vec::new(), String::new());
        loop {
            let page = get(&format!("{}/v1/users?limit=256{query}", self.dev.api)).unwrap();
            let users = page["users"].as_array().unwrap().iter();
            ids.extend(
                users.filter(|it| it["access"]["single"] == *key).map(|it| it["id"].clone()),
            );
            let Some(cursor) = page["next_cursor"].as_str() else { return ids };
            query = format!("&cursor={cursor}");
        }
    }

    fn shell(&self, script: &str) {
        output(self.dev.command("sh").args(["-ec", script]));
    }
}

fn rotate(data: &str, key: &str) -> String {
    format!("wallets-manager rotate-key --data {data} --new-key {key}")
}

fn text(app: &App, path: &str) -> String {
    app.send("GET", path, "", "").unwrap().text
}

/// Makes a new customer, who pays the shop 5 JPY in the end, by every kind of request.
fn trade(app: &App, other: &App, number: usize) {
    let name = format!("customer-{number}");
    let post = |path: &str, step: &str, body: Value| {
        let reply = app.post(path, &format!("{name}-{step}"), body.clone());
        assert_eq!(other.post(path, &format!("{name}-{step}"), body), reply.replayed());
        reply.ok()["id"].as_str().unwrap_or_default().to_owned()
    };
    post("customers", "create", json!({ "external_id": name, "payee_name": name }));
    post("top-ups", "fund", with(funding("5"), "customer", name.as_str()));
    let payment = post("payments", "pay", with(yen("2"), "from", name.as_str()));
    let hold = post("holds", "hold", with(yen("1"), "from", name.as_str()));
    post(&format!("holds/{hold}/increase"), "increase", json!({ "amount": "1" }));
    post(&format!("holds/{hold}/capture"), "capture", json!({}));
    post("refunds", "refund", json!({ "payment": payment, "amount": "1" }));
    let request = post("payment-requests", "request", invoice("1"));
    post(&format!("payment-requests/{request}/pay"), "settle", json!({ "from": name }));
    let schedule = post("schedules", "schedule", with(monthly("1"), "from", name.as_str()));
    post(&format!("schedules/{schedule}/cancel"), "cancel", json!({}));
    post("splits", "sweep", with(sweep(), "from", name.as_str()));
}

/// Sets a flag when it is dropped, so that a failed test stops its threads.
struct Stop<'a>(&'a AtomicBool);

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

#[test]
fn two_processes_serve_while_a_key_in_a_token_is_rotated_across_crashes() {
    // More than a page of the node's listing.
    const IDLE: usize = 280;
    let [first, second] = ["manager", "manager-2"].map(SoftHsm::uri);
    let bank = Bank::create(Some(&first));
    let api = &bank.dev.api;
    kanjo(&bank.dev, "token issue JPY manager 1000000");
    kanjo(&bank.dev, "user quota manager --set users=unlimited");
    bank.shell("cp -a a stale");
    let ((process_a, a), (_b, b)) = (bank.serve("a", api), bank.serve("b", api));
    a.open_accounts();
    thread::scope(|scope| {
        for _ in 0..20 {
            scope.spawn(|| {
                (0..IDLE / 20).for_each(|_| drop(a.post("customers", "", json!({})).ok()))
            });
        }
    });
    let (alice, paid) = (a.get("customers/alice").ok(), a.post("payments", "before", yen("10")));
    let hold = a.post("holds", "", yen("5")).id();
    let old = bank.run("wallets-manager key-status --data a")["key"].clone();
    bank.run(&format!("key new {second} --kind p256"));
    let [new, _] =
        ["a", "b"].map(|it| bank.run(&(rotate(it, &second) + " --prepare"))["key"].clone());
    assert!(text(&b, "/metrics").contains("kanjo_wallets_signing_keys 2"));

    let (trades, stop) = (AtomicUsize::new(0), AtomicBool::new(false));
    let work = |app: &App, other: &App| {
        while !stop.load(Ordering::Relaxed) {
            trade(app, other, trades.fetch_add(1, Ordering::Relaxed));
        }
    };
    thread::scope(|scope| {
        let _stop = Stop(&stop);
        scope.spawn(|| work(&a, &b));
        scope.spawn(|| work(&b, &a));
        // At this rate, it waits for minutes after its first page.
        let slow = RunningProcess::spawn(bank.command(&(rotate("a", &second) + " --rate 1")));
        wait("customers are rotated", || bank.users_with(&new).len() > 200);
        assert_eq!(bank.fail(&rotate("a", &second))["error"]["code"], "locked");
        slow.kill();
    });
    process_a.kill();
    let (_a, a) = bank.serve("a", api);
    let status = bank.fail("wallets-manager key-status --data a");
    assert!(
        status["remaining"].as_u64() > Some(0) && status["manager_rotated"] == true,
        "{status}"
    );
    assert!(!bank.users_with(&old).is_empty());
    stop.store(false, Ordering::Relaxed);
    thread::scope(|scope| {
        let _stop = Stop(&stop);
        scope.spawn(|| work(&a, &b));
        assert_eq!(bank.run(&rotate("a", &second))["retired"][0]["pkcs11"], first);
    });
    let trades = trades.into_inner();
    wait("the other process gives up the old key", || {
        text(&b, "/metrics").contains("kanjo_wallets_signing_keys 1")
    });
    let report = bank.run(&rotate("b", &second));
    assert_eq!([&report["customers"], &report["rotated"]], [IDLE + 2 + trades, 0], "{report}");
    assert_eq!((bank.users_with(&old).len(), bank.users_with(&new).len()), (0, IDLE + 3 + trades));
    bank.run("wallets-manager audit --data a --rotation");

    // A process that has missed the rotation says so, and takes no customer for a stranger.
    let (_stale, stale) = bank.serve("stale", api);
    assert_eq!(text(&stale, "/health/ready"), "wrong_key\n");
    stale.get("customers/alice").is(503, "signing_unavailable");
    assert_eq!(bank.fail(&rotate("a", &first))["error"]["code"], "used_key");

    // A second rotation leads to a file with its own passphrase, and then the token is destroyed.
    bank.shell(
        "umask 077; echo other > a/secret; kanjo key new third --home . --passphrase-file a/secret",
    );
    let third = rotate("a", "keys/third.json") + " --new-passphrase-file a/secret";
    assert_eq!(bank.run(&third)["old_keys"], json!([old, new]));
    assert_eq!(a.post("payments", "before", yen("10")), paid.replayed());
    bank.shell("rm -r tokens; mkdir c; cp -a a/. c");
    let (_c, c) = bank.serve("c", api);
    assert_eq!(c.get("customers/alice").ok(), alice);
    c.post(&format!("holds/{hold}/capture"), "", json!({})).ok();
    trade(&c, &a, trades);
    assert_eq!(c.balance("shop"), (15 + 5 * (trades + 1)).to_string());
}
