//! Wallets Managers as processes of their own: their keys and their crashes.

use super::app::each;
use super::bodies::{funding, yen};
use super::machine::run;
use super::receiver::receiver;
use super::set_up::command;
use super::{App, kanjo};
use kanjo_apps::{DevLedger, output};
use kanjo_harness::{RunningProcess, wait};
use kanjo_testing::softhsm::SoftHsm;
use serde_json::{Value, json};
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

/// A ledger and a registered manager in the directory `a`, with 5,000 JPY in its treasury.
pub(super) struct Bank {
    pub dev: DevLedger,
    /// The token, if the manager's key is in one.
    hsm: Option<SoftHsm>,
    key: String,
}

impl Bank {
    pub(super) fn create(key_uri: Option<&str>) -> Self {
        let dev = DevLedger::start(&["--no-wallets"]);
        let hsm = key_uri.map(|_| SoftHsm::create(dev.dir.path()).unwrap());
        let mut bank = Self { dev, hsm, key: String::new() };
        let mut init = bank.command("wallets-manager init --data a --ledger kanjo-dev");
        if let Some(uri) = key_uri {
            output(&mut bank.command(&format!("key new {uri}")));
            init.args(["--key", uri]);
        }
        output(init.args(["--home", "kanjo-dev/home"]));
        kanjo(&bank.dev, "token issue JPY manager 5000");
        let created =
            kanjo(&bank.dev, "api-key create shop --data a --scope submit,read-all,fund,monitor");
        bank.key = created["key"].as_str().unwrap().to_owned();
        output(bank.dev.command("cp").args(["-a", "a", "b"]));
        bank
    }

    pub(super) fn command(&self, args: &str) -> Command {
        let mut command = self.dev.command("kanjo");
        match &self.hsm {
            Some(hsm) => hsm.attach(&mut command),
            None => command.env("KANJO_PASSPHRASE", "a long passphrase"),
        };
        command.arg("--json").args(args.split(' '));
        command
    }

    /// Runs a command that must succeed, and returns its output.
    pub(super) fn run(&self, args: &str) -> Value {
        serde_json::from_str(&output(&mut self.command(args))).unwrap()
    }

    /// Runs a command that must fail, and returns its output.
    pub(super) fn fail(&self, args: &str) -> Value {
        serde_json::from_str(&refusal(&mut self.command(args))).unwrap()
    }

    fn serve_command(&self, data: &str, nodes: &str) -> Command {
        self.command(&format!(
            "wallets-manager serve --data {data} --listen 127.0.0.1:0 --node {nodes}"
        ))
    }

    pub(super) fn serve(&self, data: &str, nodes: &str) -> (RunningProcess, App) {
        let process = RunningProcess::start(self.serve_command(data, nodes));
        let url = process.announcement["api"].as_str().unwrap().to_owned();
        (process, App { url, key: self.key.clone() })
    }
}

/// Runs a command that must fail, and returns its JSON output as text.
pub(super) fn refusal(command: &mut Command) -> String {
    let output = command.output().unwrap();
    assert!(!output.status.success());
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn a_key_in_a_token_signs_within_limits_that_survive_a_crash() {
    let uri = SoftHsm::uri("manager");
    let bank = Bank::create(Some(&uri));
    let api = &bank.dev.api;
    assert!(refusal(&mut bank.command(&format!("key new {uri}"))).contains("already has"));
    let wrong = bank.serve_command("a", api).env("KANJO_PASSPHRASE", "wrong").output().unwrap();
    assert!(String::from_utf8_lossy(&wrong.stdout).contains("PIN"), "{wrong:?}");
    assert_eq!(wrong.status.code(), Some(2), "systemd would try the PIN again");
    assert!(!bank.dev.dir.path().join("a/signing-key.json").exists());
    let (process, app) = bank.serve("a", api);
    assert!(refusal(&mut bank.serve_command("a", api)).contains("another Wallets Manager"));
    assert_eq!(app.send("GET", "/health/ready", "", "").unwrap().status, 200);
    kanjo(
        &bank.dev,
        "wallets-manager limit shop --data a --payment-max JPY=1000 --daily-max JPY=1500",
    );
    app.post("top-ups", "", funding("1")).is(404, "unknown_customer");
    app.open_accounts();
    assert_eq!(app.balance("treasury"), "4000", "the manager is not the issuer");
    app.post("top-ups", "", funding("1001")).is(403, "signing_limit");
    let paid = app.post("payments", "one", yen("400"));
    process.kill();

    let (process, app) = bank.serve("a", api);
    assert_eq!(app.post("payments", "one", yen("400")), paid.replayed());
    app.post("withdrawals", "", funding("101")).is(403, "signing_limit");
    app.post("withdrawals", "", funding("100")).ok();
    assert!(
        app.send("GET", "/metrics", "", "").unwrap().text.contains("kanjo_wallets_replays_total 1")
    );
    process.terminate();
    let audit = kanjo(&bank.dev, "wallets-manager audit --data a").to_string();
    assert!(audit.contains(paid.ok()["transaction_id"].as_str().unwrap()), "{audit}");
}

#[test]
fn requests_that_a_crash_interrupts_are_executed_once_by_another_process() {
    const REQUESTS: usize = 160;
    let bank = Bank::create(None);
    let api = &bank.dev.api;
    assert!(
        refusal(bank.serve_command("a", api).env("KANJO_PASSPHRASE", "wrong"))
            .contains("passphrase")
    );
    // The second manager has to fail over from a node that is down.
    let nodes = format!("http://127.0.0.1:{},{api}", kanjo_testing::free_port());
    let ((doomed, first), (_process, second)) = (bank.serve("a", api), bank.serve("b", &nodes));
    first.open_accounts();
    let next = AtomicUsize::new(0);
    let work = || {
        while let number @ ..REQUESTS = next.fetch_add(1, Ordering::Relaxed) {
            let (key, body) = (number.to_string(), yen("1"));
            let answered = first.send("POST", "/v1/payments", &key, &body.to_string());
            let repeat = second.post("payments", &key, body);
            repeat.ok();
            answered.inspect(|answered| assert_eq!(repeat, answered.replayed()));
        }
    };
    thread::scope(|scope| {
        (0..16).for_each(|_| drop(scope.spawn(work)));
        wait("some requests are done", || next.load(Ordering::Relaxed) > REQUESTS / 4);
        doomed.kill();
    });
    assert_eq!(second.balance("shop"), REQUESTS.to_string());
}

#[test]
fn copies_that_have_never_shared_their_settings_merge_at_their_first_start() {
    let (dir, node) = (tempfile::tempdir().unwrap(), kanjo_testing::free_port());
    let operate = |args: &str| run(&dir, &format!("{args} --node http://127.0.0.1:{node}"));
    let start = |args: &str| {
        let mut command = command(dir.path(), args);
        command.env("KANJO_PASSPHRASE", "a long passphrase");
        RunningProcess::start(command)
    };
    let ledger = start(&format!("node --data bank --listen 127.0.0.1:{node} --init Bank"));
    operate("wallets-manager init --data a --ledger bank");
    operate("token create JPY --name Yen --decimals 0 --issuer operator --charter regulated");
    operate("token issue JPY manager 5000");
    let create_key = |name: &str, data: &str| {
        let created = run(&dir, &format!("api-key create {name} --data {data} --scope submit"));
        App { url: String::new(), key: created["key"].as_str().unwrap().into() }
    };
    let [till, thief] = ["till", "thief"].map(|name| create_key(name, "a"));
    kanjo_testing::copy_dir(&dir.path().join("a"), &dir.path().join("b"));
    let key = std::fs::read_to_string(dir.path().join("a/api.key")).unwrap();
    let serve = |data: &str| {
        let access = format!("--node http://127.0.0.1:{node} --api-key-file a/node.key");
        let process =
            start(&format!("wallets-manager serve --data {data} --listen 127.0.0.1:0 {access}"));
        let url = process.announcement["api"].as_str().unwrap().to_owned();
        (process, App { url, key: key.trim().into() })
    };
    let [(process_a, a), (process_b, b)] = ["a", "b"].map(serve);
    a.open_accounts();
    till.at(&a).post("payments", "", yen("60")).ok();
    till.at(&b).post("payments", "", yen("50")).ok();
    [process_a, process_b, ledger].into_iter().for_each(RunningProcess::terminate);

    // Release 0.1.0 wrote none of these.
    for data in ["a", "b", "bank/auth"] {
        std::fs::remove_file(dir.path().join(data).join("shared-settings.log")).unwrap();
    }
    let _ledger = start(&format!("node --data bank --listen 127.0.0.1:{node}"));
    let url = receiver(|_| 204);
    for (data, limit, webhook) in [("a", 120, "erp"), ("b", 900, "crm")] {
        run(&dir, &format!("wallets-manager limit till --data {data} --daily-max JPY={limit}"));
        operate(&format!("wallets-manager webhook {webhook} --url {url} --data {data}"));
    }
    run(&dir, "api-key revoke thief --data b");
    let local = create_key("local", "b");
    let [(_a, a), (_b, b)] = ["a", "b"].map(serve);
    for app in [&a, &b] {
        let webhooks = || each(&app.get("webhooks").ok()["webhooks"], "name");
        wait("it has both webhooks", || webhooks() == json!(["crm", "erp"]));
        thief.at(app).post("payments", "", yen("1")).is(401, "unauthenticated");
        local.at(app).post("payments", "", yen("1")).ok();
        till.at(app).post("payments", "", yen("11")).is(403, "signing_limit");
    }
    till.at(&b).post("payments", "", yen("10")).ok();
}
