//! Wallets Managers as processes of their own: their keys, their crashes and their lost answers.

use super::{App, funding, kanjo, yen};
use kanjo_apps::{DevLedger, output};
use kanjo_harness::{RunningProcess, wait};
use kanjo_testing::softhsm::SoftHsm;
use serde_json::json;
use std::io::{Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

/// A ledger, a token, and a registered manager in the directory `a` with 5,000 JPY in its treasury.
pub(super) struct Bank {
    pub dev: DevLedger,
    hsm: SoftHsm,
    key: String,
}

impl Bank {
    pub(super) fn create(key_uri: Option<&str>) -> Self {
        let dev = DevLedger::start(&["--no-wallets"]);
        let hsm = SoftHsm::create(dev.dir.path()).unwrap();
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
        self.hsm.attach(&mut command).arg("--json").args(args.split(' '));
        command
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
fn a_manager_does_not_start_with_a_node_of_another_ledger() {
    let bank = Bank::create(None);
    let other = DevLedger::start(&["--no-wallets"]);
    assert!(refusal(&mut bank.serve_command("a", &other.api)).contains("wrong_chain"));
}

#[test]
fn a_key_in_a_token_signs_within_limits_that_survive_a_crash() {
    let uri = SoftHsm::uri("manager");
    let bank = Bank::create(Some(&uri));
    let api = &bank.dev.api;
    assert!(refusal(&mut bank.command(&format!("key new {uri}"))).contains("already has"));
    assert!(refusal(bank.serve_command("a", api).env("KANJO_PASSPHRASE", "wrong")).contains("PIN"));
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

/// Starts a proxy for the node at `url` that never answers a request that starts with `prefix`,
/// and passes it on only if `is_delivered`.
fn lossy_proxy(url: &str, prefix: &'static str, is_delivered: bool) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let (own, node) =
        (listener.local_addr().unwrap(), url.trim_start_matches("http://").to_owned());
    let relay = move |mut client: TcpStream, mut node: TcpStream| {
        let (mut from_node, mut to_client) = (node.try_clone()?, client.try_clone()?);
        thread::spawn(move || std::io::copy(&mut from_node, &mut to_client));
        let mut buffer = [0; 65_536];
        loop {
            let length = client.read(&mut buffer)?;
            let is_lost = buffer.starts_with(prefix.as_bytes());
            if is_lost {
                client.shutdown(Shutdown::Write)?;
            }
            if length == 0 || (is_lost && !is_delivered) {
                return std::io::Result::Ok(());
            }
            node.write_all(&buffer[..length])?;
        }
    };
    thread::spawn(move || {
        for client in listener.incoming() {
            let (client, node) = (client.unwrap(), TcpStream::connect(&node).unwrap());
            thread::spawn(move || relay(client, node));
        }
    });
    format!("http://{own}")
}

#[test]
fn a_lost_answer_is_an_unknown_outcome_with_the_transaction_id() {
    let bank = Bank::create(None);
    let api = &bank.dev.api;
    let ((_a, direct), (_b, cut_off)) =
        (bank.serve("a", api), bank.serve("b", &lossy_proxy(api, "POST", true)));
    direct.open_accounts();
    let lost = cut_off.post("payments", "lost", yen("7"));
    lost.is(503, "outcome_unknown");
    let id = lost.json()["transaction_id"].as_str().unwrap().to_owned();
    assert_eq!(direct.get(&format!("transactions/{id}")).ok()["result"], "ok");
    assert_eq!(direct.post("payments", "lost", yen("7")).ok()["transaction_id"], id);
    assert_eq!(direct.balance("shop"), "7");
}

#[test]
fn payments_are_confirmed_although_the_node_never_says_whether_their_bank_has_terms() {
    let bank = Bank::create(None);
    let (_manager, app) = bank.serve("a", &lossy_proxy(&bank.dev.api, "GET /v1/interbank", false));
    app.open_accounts();
    let pay = |key| assert_eq!(app.post("payments", key, yen("7")).ok()["amount"], "7");
    thread::scope(|scope| {
        for key in ["first", "second", "third"] {
            scope.spawn(move || pay(key));
        }
    });
    assert_eq!(app.balance("shop"), "21");
}

#[test]
fn a_repeat_at_another_process_publishes_a_name_whose_salt_was_lost() {
    let bank = Bank::create(None);
    let (api, cafe) =
        (&bank.dev.api, json!({ "external_id": "cafe", "payee_name": "Cafe Sakura" }));
    let (_a, direct) = bank.serve("a", api);
    let (_b, cut_off) = bank.serve("b", &lossy_proxy(api, "POST /v1/payee-names", false));
    kanjo(&bank.dev, "user quota manager --set users=default");
    direct.post("customers", "cafe", cafe.clone()).is(422, "name_not_attested");
    kanjo(&bank.dev, "user quota manager --set users=unlimited");
    let shown = || direct.get("customers/cafe/payee-name").ok();
    // The first repeat loses its new salt too.
    for _ in 0..2 {
        cut_off.post("customers", "cafe", cafe.clone()).is(503, "outcome_unknown");
        assert_eq!(shown()["status"], "unavailable");
    }
    let replies = thread::scope(|scope| {
        let repeat = |()| scope.spawn(|| direct.post("customers", "cafe", cafe.clone()));
        [(); 4].map(repeat).map(|it| it.join().unwrap().id())
    });
    assert_eq!(replies, [(); 4].map(|()| direct.get("customers/cafe").id()));
    assert_eq!(shown()["name"], "Cafe Sakura");

    // The repeat of an older request leaves the commitment of a newer one alone.
    let rename = |app: &App| app.post("customers/cafe/payee-name", "ume", json!({ "name": "Ume" }));
    rename(&cut_off).is(503, "outcome_unknown");
    direct.post("customers", "cafe", cafe.clone()).ok();
    assert_eq!(shown()["status"], "unavailable");
    rename(&direct).ok();
    assert_eq!(shown()["name"], "Ume");
}
