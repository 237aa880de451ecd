//! The options and the output of commands that administer a manager, or show what it has done.

use super::bodies::{funding, with, yen};
use super::processes::Bank;
use super::receiver::receiver;
use super::{kanjo, start};
use kanjo_apps::{DevLedger, output};
use kanjo_harness::wait;
use serde_json::{Value, json};

#[test]
fn the_command_line_shows_the_managers_orders_and_their_duplicates() {
    let (dev, app) = start();
    kanjo(&dev, "token create EUR --name Euro --decimals 2 --issuer operator --reversible 7d");
    kanjo(&dev, "token issue EUR manager 1000");
    app.post("top-ups", "", with(funding("100"), "token", "EUR")).ok();
    let hold = app.post("holds", "", with(yen("50"), "token", "EUR")).id();
    let capture = app.post(&format!("holds/{hold}/capture"), "", json!({ "amount": "30" })).ok();
    app.post("refunds", "", json!({ "payment": capture["id"], "amount": "5" })).ok();
    let transaction = capture["transaction_id"].as_str().unwrap();
    kanjo(&dev, &format!("reverse {transaction} --token EUR --reason FRAUD --as operator"));
    assert_eq!(kanjo(&dev, &format!("payment show {transaction}"))["status"], "reversed");
    assert_eq!(
        kanjo(&dev, &format!("tx show {transaction}"))["payments"][0]["reversed_minor"],
        "2500"
    );
    let listed = kanjo(&dev, "payment list --token EUR --min-amount 30 --since 1h");
    assert_eq!(listed["payments"][0]["id"], capture["id"]);
    assert_eq!(kanjo(&dev, "hold list --status reversed")["holds"][0]["id"], hold);

    let first = app.post("payments", "", with(yen("600"), "external_id", "order")).ok();
    let shop = first["to"]["wallet"].as_str().unwrap();
    let signer =
        "--key kanjo-dev/wallets/signing-key.json --passphrase-file kanjo-dev/wallets/passphrase";
    let pay = format!(
        "--home kanjo-dev/home pay manager {shop} 1 --token JPY --external-id order {signer}"
    );
    let printed = dev.command("kanjo").args(pay.split(' ')).output().unwrap().stderr;
    let printed = String::from_utf8(printed).unwrap();
    assert!(printed.contains(first["transaction_id"].as_str().unwrap()), "{printed}");
}

#[test]
fn a_second_officer_sees_and_approves_what_the_manager_has_proposed() {
    let (dev, app) = start();
    kanjo(&dev, "token create USD --name Dollar --decimals 2 --issuer operator --reversible 7d");
    kanjo(&dev, "token issue USD manager 100");
    kanjo(&dev, "token role set USD freezer=manager,operator:2");
    kanjo(&dev, "token role set USD reverser=manager,operator:2");
    app.post("top-ups", "", with(funding("100"), "token", "USD")).ok();
    let payment = app.post("payments", "", with(yen("12.50"), "token", "USD")).id();
    let approve = |path: &str, body: Value| {
        let id = app.post(path, "", body).json()["id"].as_str().unwrap().to_owned();
        let mut show = dev.command("kanjo");
        let shown = output(show.args(["--home", "kanjo-dev/home", "action", "show", &id]));
        assert_eq!(shown.contains("12.50 USD from"), path == "chargebacks", "{shown}");
        kanjo(&dev, &format!("action approve {id} --as operator"));
        assert_eq!(app.get(&format!("actions/{id}")).ok()["status"], "done");
        id
    };
    let freeze = json!({ "customer": "alice", "token": "USD", "reason": "FRAUD" });
    let lift = format!("freezes/{}/lift", approve("freezes", freeze));
    approve(&lift, json!({ "reason": "CLEARED" }));
    approve("chargebacks", json!({ "payment": payment, "amount": "2.50", "reason": "FRAUD" }));
}

#[test]
fn the_limit_command_changes_only_the_limits_that_it_names() {
    let (dev, app) = start();
    let limit =
        |args| kanjo(&dev, &format!("wallets-manager limit --data kanjo-dev/wallets {args}"));
    limit("* --daily-max JPY=1300 --daily-max VSM=1");
    limit("admin --payment-max JPY=400");
    let daily_max = json!({ "JPY": "1300", "VSM": "1" });
    let limits = json!({ "payment_max": { "JPY": "400" }, "daily_max": daily_max });
    assert_eq!(limit("* --remove"), json!({ "admin": limits }));
    app.post("payments", "", yen("301")).is(403, "signing_limit");
    limit("admin --remove");
    app.post("payments", "", yen("401")).ok();
}

#[test]
fn a_webhook_keeps_its_secret_and_its_parked_event_across_kills_and_a_command_replays_that() {
    let bank = Bank::create(None);
    let (process, app) = bank.serve("a", &bank.dev.api);
    app.open_accounts();
    let url = receiver(|_| 500);
    let configure = |options: &str| {
        let webhook = format!("wallets-manager webhook shop --data a --url {url} --type top_up.*");
        bank.run(&format!("{webhook} {options}"))["secret"].take()
    };
    let secret = configure("--after 0 --park-after 3600");
    wait("it is retried", || {
        app.get("webhooks").ok()["webhooks"][0]["failures"].as_u64() > Some(0)
    });
    process.kill();
    assert_eq!(configure("--park-after 1"), secret);
    let (process, app) = bank.serve("a", &bank.dev.api);
    wait("it is parked", || app.get("webhooks/shop/parked").ok()["deliveries"] != json!([]));
    process.kill();

    let (_process, _) = bank.serve("a", &bank.dev.api);
    let cursor = "--cursor-file a/webhooks/shop/cursor.json";
    let parked = || bank.run(&format!("events status {cursor}"))["oldest_parked"][0].take();
    let before = parked();
    assert_eq!(before["type"], "top_up.succeeded");
    assert_eq!(bank.run(&format!("events replay {cursor}"))["events"], 1);
    wait("a replay that fails leaves it parked", || {
        parked()["attempts"].as_u64() > before["attempts"].as_u64()
    });
}

#[test]
fn a_rotation_fails_until_the_customers_that_are_left_are_abandoned() {
    let bank = Bank::create(None);
    let (_process, app) = bank.serve("a", &bank.dev.api);
    app.open_accounts();
    kanjo(&bank.dev, &format!("user suspend {} --reason FRAUD", app.get("customers/shop").id()));
    bank.run("key new new --home .");
    let rotate = "wallets-manager rotate-key --data a --new-key keys/new.json";
    assert_eq!(bank.fail(&format!("{rotate} --compromised"))["failed"], 1);
    let report = bank.run(&format!("{rotate} --abandon 1"));
    assert_eq!([&report["compromised"], &report["finished"]], [true, true], "{report}");
}

#[test]
fn serving_with_a_node_of_another_ledger_fails_with_wrong_chain() {
    let (bank, other) = (Bank::create(None), DevLedger::start(&["--no-wallets"]));
    let serve = format!("wallets-manager serve --data a --listen 127.0.0.1:0 --node {}", other.api);
    assert_eq!(bank.fail(&serve)["error"]["code"], "wrong_chain");
}
