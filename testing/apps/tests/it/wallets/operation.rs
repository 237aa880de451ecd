//! A manager in operation: its status, its books, a restore of its ledger and the loss of its disk.

use super::app::each;
use super::bodies::{funding, monthly, with, yen};
use super::machine::{Machine, run};
use super::processes::{Bank, refusal};
use super::receiver::receiver;
use super::set_up::{DOLLAR, command, dollars};
use super::{App, kanjo, start};
use kanjo_apps::{get, output};
use kanjo_harness::{RunningProcess, wait};
use serde_json::{Value, json};
use std::sync::{Arc, Mutex};

#[test]
fn the_status_reports_a_parked_event() {
    let (dev, app) = start();
    let problems = || each(&kanjo(&dev, "status")["managers"][0]["problems"], "code");
    assert_eq!(problems(), json!([]));
    let url = receiver(|event| if event["external_id"] == "poison" { 500 } else { 204 });
    let data = "--data kanjo-dev/wallets";
    kanjo(&dev, &format!("wallets-manager webhook shop --url {url} --park-after 1 {data}"));
    app.post("top-ups", "", with(funding("1"), "external_id", "poison")).ok();
    wait("the status has the parked event", || {
        // An event is parked only while others are delivered.
        app.post("customers", "", json!({})).ok();
        problems() == json!(["webhook_parked"])
    });
}

#[test]
fn a_restart_keeps_what_was_done_to_the_webhook_of_the_nodes_settings() {
    let dir = tempfile::tempdir().unwrap();
    let settings = "data = 'bank'\nlisten = '127.0.0.1:0'\nwallets = '127.0.0.1:0'\n";
    std::fs::write(dir.path().join("kanjo.toml"), settings).unwrap();
    let [first, second] = [(); 2].map(|()| receiver(|_| 204));
    let restart = |Machine { dir, node, .. }, url: &str| {
        node.terminate();
        let it = Machine::serve(dir, &format!("--webhook {url}"));
        (each(&it.app.get("webhooks").ok()["webhooks"], "receiver"), it)
    };
    let it = Machine::serve(dir, &format!("--init Bank --webhook {first}"));
    it.app.post("webhooks/default/remove", "", json!({})).ok();
    let (receivers, it) = restart(it, &first);
    assert_eq!(receivers, json!([]));
    assert_eq!(restart(it, &second).0, json!([second.strip_suffix("/hook")]));
}

#[test]
fn the_managers_certificate_is_renewed_with_the_nodes() {
    let dir = tempfile::tempdir().unwrap();
    let settings = "data = 'bank'\nlisten = '127.0.0.1:0'\nwallets = '127.0.0.1:0'\n";
    std::fs::write(dir.path().join("kanjo.toml"), settings).unwrap();
    let it = Machine::serve(dir, "--init Bank --init-host localhost");
    let problems = || {
        let status = it.operate("status --tls-ca bank/auth/ca.crt");
        each(&status["managers"][0]["problems"], "code")
    };
    assert_eq!(problems(), json!([]));
    run(&it.dir, "tls init --data bank --host localhost --days 5");
    wait("the short certificate is served", || problems() == json!(["certificate_expiring"]));
    run(&it.dir, "tls init --data bank --host localhost");
    wait("the new certificate is served", || problems() == json!([]));
}

#[test]
fn a_webhook_is_told_of_a_restore_and_nothing_takes_one_token_for_another() {
    let it = Machine::start("--fee-treasury manager");
    let events = Arc::<Mutex<Vec<Value>>>::default();
    let received = events.clone();
    let url = receiver(move |event| {
        received.lock().unwrap().push(event);
        204
    });
    let has = |order: &str| events.lock().unwrap().iter().any(|it| it["external_id"] == order);
    it.operate(&format!(
        "wallets-manager webhook shop --url {url} --type top_up.* --data bank/wallets"
    ));
    let create = |it: &Machine, symbol: &str, decimals: u8| {
        it.operate(&format!(
            "token create {symbol} --name X --decimals {decimals} --issuer operator --charter regulated"
        ));
        it.operate(&format!("token issue {symbol} manager 1000"));
    };
    let top_up = |it: &Machine, token: &str, order: &str| {
        let body = with(with(dollars("5.00"), "token", token), "external_id", order);
        it.app.post("top-ups", "", body).ok();
        wait("the event is delivered", || has(order));
    };
    it.operate("token issue USD manager 100");
    top_up(&it, "USD", "kept");
    let height = it.operate("status")["height"].take();
    create(&it, "EUR", 2);
    top_up(&it, "EUR", "lost");
    it.operate("backup --data bank --to backup --key keys/backup.key");

    let Machine { dir, node, .. } = it;
    node.terminate();
    std::fs::remove_dir_all(dir.path().join("bank")).unwrap();
    run(
        &dir,
        &format!("restore --from backup --key keys/restore.key --data bank --height {height}"),
    );
    run(&dir, "restore confirm --data bank --accept-data-loss");
    let it = Machine::serve(dir, "--backup-to later");
    // The number that EUR had is now that of JPY.
    create(&it, "JPY", 0);
    create(&it, "EUR", 2);
    top_up(&it, "EUR", "next");
    let balances = it.app.get("customers/alice/balances").ok()["balances"].take();
    assert_eq!(
        [each(&balances, "token"), each(&balances, "balance")],
        [json!(["USD", "EUR"]), json!(["5.00", "5.00"])]
    );
    assert_eq!(it.operate("balance manager --token JPY")["balances"][0]["balance_minor"], "1000");

    let events = events.lock().unwrap();
    let notice = events.iter().position(|it| it["type"] == "ledger.restored").unwrap();
    assert_eq!(events[notice]["height"], height);
    assert_eq!(each(&json!(events[notice + 1..]), "external_id"), json!(["next"]));
    let after = events[notice]["resume_after"].as_str().unwrap();
    let later = it.app.get(&format!("events?after={after}")).ok()["events"].take();
    assert_eq!(later.as_array().unwrap().last().unwrap()["external_id"], "next");
}

#[test]
fn a_running_manager_outlasts_a_restore_and_the_backup_rebuilds_it() {
    let dir = tempfile::tempdir().unwrap();
    let [node, api] = [(); 2].map(|()| format!("127.0.0.1:{}", kanjo_testing::free_port()));
    let start = |args: &str| {
        let mut command = command(dir.path(), args);
        command.env("KANJO_PASSPHRASE", "a long passphrase");
        RunningProcess::start(command)
    };
    let operate = |args: &str| run(&dir, &format!("{args} --node http://{node}"));
    let issue = |symbol: &str, decimals: u8| {
        let options = "--name X --issuer operator --charter regulated";
        operate(&format!("token create {symbol} --decimals {decimals} {options}"));
        operate(&format!("token issue {symbol} manager 1000"));
    };
    let serve = |data: &str| {
        let access = format!("--node http://{node} --api-key-file {data}/node.key");
        start(&format!("wallets-manager serve --data {data} --listen {api} {access}"))
    };
    let ledger = start(&format!("node --data bank --listen {node} --init Bank"));
    run(&dir, "backup keygen keys");
    operate("wallets-manager init --data a --ledger bank");
    let (manager, key) = (serve("a"), std::fs::read_to_string(dir.path().join("a/api.key")));
    let admin = App { url: format!("http://{api}"), key: key.unwrap().trim().into() };
    let (shop, types) = (admin.create_key("shop", &["submit", "fund"]), Arc::new(Mutex::default()));
    let received: Arc<Mutex<Vec<Value>>> = types.clone();
    let url = receiver(move |mut event| {
        received.lock().unwrap().push(event["type"].take());
        204
    });
    admin.post("webhooks", "", json!({ "name": "erp", "url": url, "types": ["top_up.*"] })).ok();
    shop.post("customers", "", json!({ "external_id": "alice" })).ok();
    let height = operate("status")["height"].take();
    let top_up = |events: usize| {
        let paid = shop.post("top-ups", "", with(dollars("5.00"), "token", "EUR")).ok();
        wait("it is delivered", || types.lock().unwrap().len() >= events);
        assert_eq!([&paid["token"], &paid["amount"]], ["EUR", "5.00"]);
    };
    issue("EUR", 2);
    top_up(1);
    ledger.terminate();
    run(&dir, "backup --data bank --to backup --key keys/backup.key");

    let restore = || {
        std::fs::remove_dir_all(dir.path().join("bank")).unwrap();
        let source = "--from backup --key keys/restore.key";
        run(&dir, &format!("restore {source} --data bank --height {height}"));
        run(&dir, "restore confirm --data bank --accept-data-loss");
        let ledger = start(&format!("node --data bank --listen {node}"));
        // The number that EUR had is now that of JPY.
        issue("JPY", 0);
        issue("EUR", 2);
        ledger
    };
    let ledger = restore();
    top_up(3);
    assert_eq!(*types.lock().unwrap(), ["top_up.succeeded", "ledger.restored", "top_up.succeeded"]);
    assert_eq!(operate("balance manager --token JPY")["balances"][0]["balance_minor"], "1000");

    manager.terminate();
    ledger.terminate();
    let _ledger = restore();
    operate("wallets-manager init --data b --ledger bank --key a/signing-key.json");
    let _manager = serve("b");
    top_up(4);
    assert_eq!(each(&admin.get("webhooks").ok()["webhooks"], "name"), json!(["erp"]));
}

#[test]
fn the_key_from_a_rotation_and_the_ledger_rebuild_a_lost_directory() {
    let bank = Bank::create(None);
    let (process, app) = bank.serve("a", &bank.dev.api);
    app.open_accounts();
    bank.run("wallets-manager limit shop --data a --daily-max JPY=1010");
    let options = "--home kanjo-dev/home";
    for key in ["second", "third"] {
        bank.run(&format!("key new {key} {options}"));
        bank.run(&format!("wallets-manager rotate-key --data a --new-key {key} {options}"));
    }
    process.terminate();
    let first = "wallets-manager init --data again --ledger kanjo-dev --key a/signing-key.json";
    assert_eq!(bank.fail(first)["error"]["code"], "retired_key");
    std::fs::remove_dir_all(bank.dev.dir.path().join("a")).unwrap();
    assert_eq!(
        each(&kanjo(&bank.dev, "status")["managers"][0]["problems"], "code"),
        json!(["no_directory"])
    );
    let init = format!("wallets-manager init --data again --ledger kanjo-dev {options}");
    // Neither attempt leaves anything behind that the right key would stumble over.
    assert_eq!(bank.fail(&init)["error"]["code"], "name_taken");
    assert_eq!(bank.fail(&format!("{init} --key second"))["error"]["code"], "name_taken");
    assert_eq!(bank.run(&format!("{init} --key third"))["sent"], Value::Null);
    bank.run(&format!("key new fourth {options}"));
    assert_eq!(bank.fail(&format!("{init} --key fourth"))["error"]["code"], "wrong_key");
    let (_process, app) = bank.serve("again", &bank.dev.api);
    let key = std::fs::read_to_string(bank.dev.dir.path().join("again/api.key")).unwrap();
    // The shop keeps its key, its limit, and the 1,000 that it has paid today.
    app.post("payments", "", yen("11")).is(403, "signing_limit");
    app.post("payments", "", yen("7")).ok();
    let admin = App { key: key.trim().into(), ..app };
    assert_eq!([admin.balance("alice"), admin.balance("treasury")], ["993", "4000"]);
}

#[test]
fn a_new_fee_asks_which_of_two_treasuries_it_exempts() {
    let (dev, _) = start();
    let other = "wallets-manager init --data b --ledger kanjo-dev --name chain-b";
    kanjo(&dev, &format!("{other} --new-passphrase-file b/passphrase"));
    let mut create = command(dev.dir.path(), &format!("{DOLLAR} --home kanjo-dev/home"));
    let refused = refusal(create.args(["--node", &dev.api]));
    assert!(
        ["manager", "chain-b", "--fee-treasury"].iter().all(|it| refused.contains(it)),
        "{refused}"
    );
    kanjo(&dev, &format!("{DOLLAR} --fee-treasury chain-b"));
}

#[test]
fn a_payroll_has_more_schedules_than_the_default_quota() {
    let (_dev, app) = start();
    for _ in 0..300 {
        app.post("schedules", "", with(monthly("1"), "from", "treasury")).ok();
    }
    let page = app.get("schedules?customer=treasury&limit=1").ok();
    assert_eq!(each(&page["schedules"], "status"), json!(["active"]));
}

#[test]
fn the_books_keep_card_holders_and_merchants_apart_and_the_node_shows_an_overdraft() {
    let (dev, app) = start();
    kanjo(
        &dev,
        "token create USD --name Dollar --decimals 2 --issuer operator --charter regulated",
    );
    for (customer, category) in [("alice", "card"), ("shop", "merchant")] {
        app.post(&format!("customers/{customer}"), "", json!({ "category": category })).ok();
    }
    let wallet = app.get("customers/alice").ok()["wallet"].as_str().unwrap().to_owned();
    kanjo(&dev, &format!("terms set {wallet} --token USD --credit 5"));
    app.post("payments", "", with(yen("3"), "token", "USD")).ok();
    let balances = get(&format!("{}/v1/wallets/{wallet}", dev.api)).unwrap()["balances"].take();
    assert_eq!(each(&balances, "balance_minor"), json!(["1000", "-300"]));

    kanjo(&dev, "books open --token USD --time-zone America/New_York");
    let csv = output(dev.command("kanjo").args(["trial-balance", "--token", "USD", "--csv"]));
    let labels = Vec::from_iter(csv.lines().filter(|line| line.trim_end().ends_with(",label")));
    assert_eq!(
        labels,
        ["card,3,credit,3.00,0.00,-3.00,label", "merchant,3,credit,0.00,3.00,3.00,label"],
        "{csv}"
    );
}

#[test]
fn an_import_signs_with_the_managers_passphrase_and_the_operators() {
    let it = Machine::start("--fee-treasury manager");
    it.operate("books open --token USD --time-zone UTC");
    let files = [
        ("customers.csv", "external_id\nC-1\n"),
        ("balances.csv", "account,date,balance\nC-1,2024-01-01,12.00\n"),
    ];
    for (name, text) in files {
        std::fs::write(it.dir.path().join(name), text).unwrap();
    }
    it.operate(
        "import --token USD --customers customers.csv --balances balances.csv --as manager \
         --as operator --key bank/wallets/signing-key.json --key operator --control-count 1 \
         --control-sum 12.00 --passphrase-file bank/wallets/passphrase",
    );
    let balances = it.app.get("customers/C-1/balances").ok()["balances"].take();
    assert_eq!(each(&balances, "balance"), json!(["12.00"]));
}
