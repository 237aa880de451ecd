//! `kanjo zone`, on real processes: the demo, the development network, setting zones up by hand,
//! and every way in which a payment can end.

use kanjo_cli_kit::process::{gateway_command, node_command};
use kanjo_cli_operate::init::GenesisPlan;
use kanjo_harness::{Harness, RunningProcess, binaries, is_alive, program, wait};
use kanjo_lab::zone_network::{Zone, ZoneNetwork, ZonePlan};
use kanjo_types::Access;
use serde_json::{Value, json};
use std::path::Path;
use std::process::{Command, Stdio};

/// Runs commands with one home directory.
struct Shell(Harness);

impl Shell {
    fn new(dir: &Path) -> Self {
        Self(Harness::new(dir))
    }

    /// Runs a command line at a named ledger, and returns its exit code and its output. Words are
    /// split at spaces, and `+` stands for a space within one.
    fn run(&self, node: &str, line: &str) -> (i32, Value) {
        let words: Vec<String> = line.split(' ').map(|word| word.replace('+', " ")).collect();
        let mut command =
            self.0.command_to(node, &words.iter().map(String::as_str).collect::<Vec<_>>());
        let output = command
            .current_dir(self.0.home.parent().unwrap())
            .stdin(Stdio::null())
            .output()
            .unwrap();
        let json = serde_json::from_slice(&output.stdout);
        (output.status.code().unwrap(), json.unwrap_or_else(|_| panic!("{line}: {output:?}")))
    }

    fn ok(&self, node: &str, line: &str) -> Value {
        let (exit, json) = self.run(node, line);
        assert_eq!(exit, 0, "{line}: {json}");
        json
    }

    fn fails(&self, node: &str, line: &str, expected: (i32, &str)) -> Value {
        let (exit, json) = self.run(node, line);
        assert_eq!(
            (exit, json["error"]["code"].as_str().unwrap_or("")),
            expected,
            "{line}: {json}"
        );
        json
    }

    fn balance(&self, node: &str, wallet: &str, symbol: &str) -> u64 {
        let view = self.ok(node, &format!("wallet show {wallet}"));
        let balances = kanjo_harness::find(&view, "balances").unwrap().as_array().unwrap();
        let found = balances.iter().find(|balance| balance["symbol"] == symbol);
        found.map_or(0, |it| it["balance_minor"].as_str().unwrap().parse().unwrap())
    }
}

/// Starts the financial zone and `retail` with the sample and one relayer, and without a bank.
fn network(dir: &Path) -> (ZoneNetwork, Shell) {
    let plan =
        ZonePlan { business_zones: 1, relayers: 1, bank: false, ..ZonePlan::new(dir, &binaries()) };
    (ZoneNetwork::start(&plan).unwrap(), Shell::new(dir))
}

fn start_node(data: &Path) -> (RunningProcess, String) {
    let mut command = node_command(Command::new(program()), data);
    command.args(["--listen", "127.0.0.1:0", "--home"]).arg(data.with_file_name("home"));
    let node = RunningProcess::start(command);
    let api = node.process.api().unwrap().to_owned();
    (node, api)
}

#[test]
fn the_demo_tells_the_whole_story() {
    let dir = tempfile::tempdir().unwrap();
    let report = Shell::new(dir.path()).ok("unused", "zone demo");
    assert_eq!(report["ok"], true);
    let steps = report["steps"].as_array().unwrap();
    let reconciled = steps.iter().find(|it| it["step"] == "reconciliation").unwrap();
    let alice = json!({ "deposit": 950_000, "wallet": 30_000, "zone_wallet": 13_990, "mirror": 13_990, "tickets": 2 });
    let shop =
        json!({ "deposit": 1_006_000, "wallet": 0, "zone_wallet": 0, "mirror": 0, "tickets": 8 });
    assert_eq!((&reconciled["alice"], &reconciled["shop"]), (&alice, &shop));
    let banks = json!([
        { "tokens": 40_000, "deposits": 44_000, "net_position": -4_000, "unsettled": 0, "reserves": 96_000 },
        { "tokens": 34_000, "deposits": 30_000, "net_position": 4_000, "unsettled": 0, "reserves": 104_000 },
    ]);
    assert_eq!(steps.last().unwrap()["banks"], banks);
}

#[test]
fn orders_of_one_batch_are_refunded_and_reversed_at_one_bank_and_across_two() {
    let dir = tempfile::tempdir().unwrap();
    let (mut network, shell) = network(dir.path());
    network.add_second_bank(&network.business[0]).unwrap();
    let bank = |line: &str| shell.ok("financial", line);
    bank("key new carol --no-passphrase");
    bank("user create carol --key carol --with-wallet");
    bank("wallet bank carol BJPY");
    bank("zone bind carol retail --token BJPY --wait 90s");
    network.kill("relay-retail-1").unwrap();
    let [same, across, outside] = ["bob", "carol", "carol --outside"]
        .map(|payee| format!("zone pay alice {payee} 1000 --token JPY --until accepted"))
        .map(|line| shell.ok("retail", &line)["order"].as_str().unwrap().to_owned());
    shell.fails("retail", &format!("zone refund {same}"), (1, "mirror_token"));
    shell.fails("financial", &format!("zone refund {same}"), (1, "unknown_order"));
    network.restart("relay-retail-1").unwrap();
    let show = |id: &str| bank(&format!("zone order {id} --until delivered"));
    let batch =
        [&same, &across, &outside].map(|id| show(id)["financial"]["transaction_id"].clone());
    assert!(batch.iter().all(|it| *it == batch[0]), "{batch:?}");
    for id in [&same, &across] {
        let refund = format!("zone refund {id} 300 --idempotency-key {id}");
        let replayed = [(); 2].map(|()| bank(&refund)["sent"]["replayed"].clone());
        assert_eq!(replayed, [false, true]);
        shell.fails("financial", &format!("zone refund {id} 701"), (1, "refund_exceeds_payment"));
        bank(&format!("zone reverse {id} --reason FRAUD --amount 100"));
    }
    bank(&format!("zone reverse {across} --reason FRAUD"));
    bank(&format!("zone refund {outside}"));
    let views = [&same, &across, &outside].map(|id| {
        let (view, fields) = (show(id), ["payee_symbol", "refunded_minor", "reversed_minor"]);
        assert_eq!(view["business"]["payee_symbol"], view["financial"]["payee_symbol"]);
        fields.map(|field| view["financial"][field].clone())
    });
    let expected = json!([[null, "300", "100"], ["BJPY", "300", "700"], [null, "1000", "0"]]);
    assert_eq!(json!(views), expected);

    let unbound = bank("zone unbind carol retail --token BJPY --wait 90s");
    assert_eq!(unbound["binding"]["is_bound"], false);
    let pay = "zone pay alice carol 1 --token JPY";
    shell.fails("retail", pay, (1, "payee_not_bound"));
    network.wait_synced(&network.business[0]).unwrap();
    let mirrors = [("alice", "JPY"), ("bob", "JPY"), ("carol", "BJPY")];
    assert_eq!(mirrors.map(|(who, what)| shell.balance("retail", who, what)), [19_370, 20_600, 0]);
    let bindings = shell.ok("retail", "zone show financial --user carol")["bindings"].clone();
    assert_eq!(bindings[0]["is_bound"], false);
}

fn run_dev_twice(options: &[&str]) {
    let dir = tempfile::tempdir().unwrap();
    let shell = Shell::new(dir.path());
    let dev = || {
        let mut command = shell.0.command(&["zone", "dev", "--stop-with-stdin", "--relayers", "1"]);
        command.args(options).arg("--dir").arg(dir.path().join("zones"));
        RunningProcess::start(command)
    };
    for (round, is_new) in [(1, true), (2, false)] {
        let dev = dev();
        assert_eq!(dev.announcement["new"], is_new);
        shell.fails("financial", "zone dev --dir zones", (1, "in_use"));
        shell.fails("financial", "zone dev --dir other", (1, "name_taken"));
        for (zone, goods) in [("retail", "TICKET"), ("energy", "KWH")] {
            let line =
                format!("zone pay alice shop 100 --token JPY --zone {zone} --goods 1+{goods}");
            assert_eq!(shell.ok("financial", &line)["status"], "delivered");
            assert_eq!(shell.balance(zone, "alice", goods), round);
        }
        let processes = dev.announcement["processes"].as_object().unwrap().clone();
        dev.stop();
        assert!(!processes.values().any(|process| is_alive(process["pid"].as_u64().unwrap())));
    }
}

#[test]
fn the_development_network_is_ready_to_use_stops_cleanly_and_resumes() {
    run_dev_twice(&[]);
}

#[test]
#[ignore = "slow: cargo xtask e2e zones"]
fn the_development_network_runs_on_clusters() {
    run_dev_twice(&["--nodes", "3"]);
}

#[test]
#[ignore = "slow: cargo xtask e2e zones"]
fn the_development_network_runs_on_shards() {
    run_dev_twice(&["--nodes", "3", "--copies", "2"]);
}

#[test]
fn a_payment_is_delivered_returned_with_the_banks_reason_or_reported_as_unknown() {
    let dir = tempfile::tempdir().unwrap();
    let (mut network, shell) = network(dir.path());
    let buy = "zone pay alice shop 3000 --token JPY --goods 2+TICKET";
    let held = || {
        [("alice", "JPY"), ("alice", "TICKET"), ("shop", "TICKET")]
            .map(|(who, what)| shell.balance("retail", who, what))
    };
    let paid = shell.ok("retail", &format!("{buy} --idempotency-key first"));
    assert_eq!((&paid["status"], &paid["fee_minor"]), (&json!("delivered"), &json!("10")));
    assert_eq!(
        shell.ok("retail", &format!("{buy} --idempotency-key first"))["order"],
        paid["order"]
    );
    assert_eq!(held(), [16_990, 2, 998]);

    shell.ok("financial", "freeze alice --token JPY --reason FRAUD");
    assert_eq!(shell.fails("retail", buy, (1, "wallet_unavailable"))["status"], "returned");
    shell.ok("financial", "unfreeze alice --token JPY --reason CLEARED");
    shell.fails("retail", &format!("{buy} --max-fee 9"), (1, "fee_too_high"));
    shell.fails("financial", buy, (1, "not_mirrored"));
    shell.fails("retail", "zone charge alice retail 5 --token JPY", (1, "mirror_token"));
    shell.fails("financial", "zone mirror retail --token JPY --symbol BACK", (1, "mirror_token"));
    assert_eq!(held(), [16_990, 2, 998]);
    shell.ok("retail", "zone pay alice bob 500 --token JPY --outside");
    assert_eq!(shell.balance("financial", "bob", "JPY"), 80_500);

    network.kill("relay-retail-1").unwrap();
    let open = shell.fails("retail", &format!("{buy} --timeout 0s"), (3, "outcome_unknown"));
    let id = open["order"].as_str().unwrap();
    assert!(open["error"]["message"].as_str().unwrap().contains(id));
    assert_eq!(shell.ok("financial", &format!("zone order {id}"))["status"], "accepted");
    network.restart("relay-retail-1").unwrap();
    let transaction = open["sent"]["id"].as_str().unwrap();
    let done = shell.ok("retail", &format!("zone order {transaction} --until delivered"));
    assert_eq!(
        (&done["financial"]["status"], &done["business"]["status"]),
        (&json!("settled"), &json!("delivered"))
    );
    assert_eq!(
        shell.ok("financial", &format!("zone order {id} --out paid.proof"))["proven"]["status"],
        "settled"
    );
    let checked = shell.ok("financial", "proof check paid.proof --genesis financial/genesis.json");
    assert_eq!([&checked["order"]["id"], &checked["order"]["amount_minor"]], [id, "3000"]);

    // A repeat is recognised although its default maximum fee has changed.
    shell.ok("financial", "token policy set JPY --fee-flat 8 --fee-to bank");
    let repeat = shell.ok("retail", &format!("{buy} --idempotency-key first"));
    assert_eq!([&repeat["order"], &repeat["sent"]["replayed"]], [&paid["order"], &json!(true)]);
    for other in ["--reference other", "--max-fee 8"] {
        let line = format!("{buy} --idempotency-key first {other}");
        shell.fails("retail", &line, (1, "idempotency_conflict"));
    }

    // A dead business zone traps nothing.
    network.kill("retail").unwrap();
    shell.ok("financial", "zone recall alice retail --all --token JPY --wait 0s");
    assert_eq!(shell.balance("financial", "alice", "JPY"), 100_000 - 2 * 3_010 - 510);
    assert_eq!(shell.ok("financial", &format!("zone order {id}"))["status"], "settled");
}

#[test]
fn through_gateways_a_customer_pays_and_reads_only_what_is_its_own() {
    let dir = tempfile::tempdir().unwrap();
    let (network, shell) = network(dir.path());
    let start_gateway = |zone: &Zone| {
        let name = &zone.name;
        shell.ok(name, &format!("cluster enroll {name} gateway"));
        for user in ["alice", "shop", "bob"] {
            let rights = format!("--scope submit,read-own --user {user} --out {name}-{user}.key");
            shell.ok(name, &format!("api-key create {user} --data {name} {rights}"));
        }
        let listen = "127.0.0.1:0".parse().unwrap();
        let mut command = gateway_command(Command::new(program()), &[zone.url()], listen);
        command.arg("--data").arg(dir.path().join(name).join("gateway"));
        let gateway = RunningProcess::start(command);
        let connect = format!("zone connect {name} --api-key-file {name}-alice.key");
        shell.ok(gateway.process.api().unwrap(), &connect);
        gateway
    };
    let _gateways: Vec<_> = network.zones().map(start_gateway).collect();

    // The network's own relayer still works, although anonymous access has ended.
    let charged = shell.ok("financial", "zone charge alice retail 5 --token JPY --wait 90s");
    assert_eq!(charged["binding"]["synced"], true);
    let paid = shell.ok("financial", "zone pay alice shop 300 --token JPY --zone retail");
    let order = format!("zone order {}", paid["order"].as_str().unwrap());
    for (zone, peer) in [("financial", "retail"), ("retail", "financial")] {
        let by = |user: &str, line: &str| format!("{line} --api-key-file {zone}-{user}.key");
        assert_eq!(shell.ok(zone, &by("shop", &order))["paid"], true);
        shell.fails(zone, &by("bob", &format!("{order} --zone {zone}")), (1, "unknown_order"));
        let shown = shell.ok(zone, &format!("zone show {peer}"));
        assert_eq!([&shown["bindings"], &shown["orders"]], [&Value::Null; 2]);
        let bindings = |user| {
            let shown = shell.ok(zone, &by(user, &format!("zone show {peer} --user alice")));
            shown["bindings"].as_array().unwrap().len()
        };
        assert_eq!(["alice", "shop"].map(bindings), [1, 0]);
    }
}

#[test]
fn a_seller_reviews_and_signs_a_drafted_order_offline() {
    let dir = tempfile::tempdir().unwrap();
    let (_network, shell) = network(dir.path());
    let draft = shell
        .ok("retail", "zone pay alice shop 3000 --token JPY --goods 2+TICKET --draft order.json");
    let review = shell.ok("http://127.0.0.1:1", "tx review order.json");
    let text = review["operations"][1].as_str().unwrap();
    for part in [
        "order zone financial to pay 3,000 JPY from alice (kju1",
        "at most 10 JPY",
        "shop pays 2 TICKET to alice",
    ] {
        assert!(text.contains(part), "{text}");
    }
    shell.ok("retail", "tx sign order.json --key alice --key shop");
    let elsewhere = shell.fails("financial", "tx submit order.json", (1, "wrong_chain"));
    assert!(elsewhere["error"]["hint"].as_str().unwrap().ends_with("--node retail"));
    shell.ok("retail", "tx submit order.json");
    let id = draft["order"].as_str().unwrap();
    assert_eq!(shell.ok("retail", &format!("zone order {id} --until delivered"))["paid"], true);
}

#[test]
fn two_governors_register_a_zone_and_it_is_then_set_up_by_hand() {
    let dir = tempfile::tempdir().unwrap();
    let shell = Shell::new(dir.path());
    let local = "http://127.0.0.1:1";
    shell.ok(local, "init market --no-passphrase");
    let keys = ["ann", "ben"].map(|name| {
        shell.ok(local, &format!("key new {name} --no-passphrase"));
        let key = kanjo_cli_kit::home::Home::new(shell.0.home.clone()).keys().load(name).unwrap();
        (name.to_owned(), Access::Single(key.public()))
    });
    let mut plan = GenesisPlan::new("Bank", keys.to_vec()).unwrap();
    plan.tokens = kanjo_cli_operate::init::vsm_and_jpy("ann");
    let genesis = plan.genesis().unwrap();
    kanjo_node::persist::data::create(&dir.path().join("bank"), &genesis, *plan.vote_secret)
        .unwrap();
    kanjo_node::clock::initialize(&dir.path().join("bank")).unwrap();
    let [(_bank, bank), (_market, market)] =
        ["bank", "market"].map(|it| start_node(&dir.path().join(it)));
    shell.fails(&bank, "zone connect bank --genesis market/genesis.json", (1, "wrong_chain"));
    shell.ok(&bank, "zone connect bank --genesis bank/genesis.json");
    shell.fails(&market, "zone connect bank", (1, "name_taken"));
    shell.ok(&bank, "zone connect market");
    shell.ok(&market, "zone connect market --replace");
    shell.fails("elsewhere", "status", (2, "usage"));
    for name in ["ann", "ben"] {
        shell.ok("bank", &format!("user name {name} {}", genesis.user_id(name).unwrap()));
    }

    let register = "zone register market market/genesis.json";
    shell.fails("bank", &format!("{register} --as ann"), (1, "governors_needed"));
    shell.ok("bank", &format!("{register} --as ann --as ben --draft zone.json"));
    shell.ok("bank", "tx sign zone.json --key ann");
    shell.ok("bank", "tx sign zone.json --key ben");
    shell.ok("bank", "tx submit zone.json");
    shell.ok("market", "zone register bank bank/genesis.json --peer bank --trusting-period 30d");
    shell.ok("market", "token create JPY --name Yen --decimals 0 --issuer operator --freezable");
    shell.fails("market", "zone mirror bank --token JPY", (1, "symbol_taken"));
    shell.ok("market", "zone mirror bank --token JPY --symbol DJPY --wallets-max 5");
    let again = shell.ok("market", "zone mirror bank --token JPY");
    assert_eq!([&again["symbol"], &again["wallets_max"]], [&json!("DJPY"), &json!(5)]);
    shell.ok("bank", "wallet create ann --user ann");
    shell.fails("bank", "zone bind ann market --token JPY", (1, "zone_not_allowed"));
    shell.ok("bank", "zone allow market --token JPY");
    shell.fails("bank", "zone charge ann market 5 --token JPY", (1, "not_bound"));
    let relay = [
        "relay",
        "--stop-with-stdin",
        "--as",
        "ben",
        "--peer",
        "market",
        "--peer-as",
        "operator",
        "--listen",
        "127.0.0.1:0",
    ];
    let _relayer = RunningProcess::start(shell.0.command_to("bank", &relay));
    shell.ok("bank", "zone bind ann market --token JPY");
    shell.ok("bank", "token issue JPY ann 900");
    assert_eq!(
        shell.ok("bank", "zone charge ann market 700 --token JPY --wait 90s")["binding"]["synced"],
        true
    );
    assert_eq!(
        [shell.balance("market", "ann", "DJPY"), shell.balance("bank", "ann.market", "JPY")],
        [700; 2]
    );
    shell.ok("bank", "zone disallow market --token JPY");
    shell.ok("bank", "zone recall ann market 200 --token JPY --wait 90s");
    let shown = shell.ok("market", "zone show bank");
    assert_eq!(
        (&shown["zone"]["tokens"][0]["role"], &shown["bindings"][0]["balance_minor"]),
        (&json!("mirror"), &json!("500"))
    );
}

#[test]
fn a_forked_zone_is_reported_frozen_and_revived() {
    let dir = tempfile::tempdir().unwrap();
    let (mut network, shell) = network(dir.path());
    ["relay-retail-1", "retail"].into_iter().for_each(|name| network.kill(name).unwrap());
    assert!(
        Command::new("cp")
            .args(["-a", "retail", "twin"])
            .current_dir(dir.path())
            .status()
            .unwrap()
            .success()
    );
    network.restart("retail").unwrap();
    // Hide that the twin is a copy.
    kanjo_node::persist::data::mark_original(&dir.path().join("twin")).unwrap();
    let (_twin, twin) = start_node(&dir.path().join("twin"));
    for (node, file, amount) in [("retail", "a", 1), (&*twin, "b", 2)] {
        let height = &shell.ok(node, &format!("token issue TICKET bob {amount}"))["sent"]["height"];
        shell.ok(node, &format!("proof block {height} --out {file}.proof"));
    }
    let report = |files: &str| format!("zone report retail retail/genesis.json {files} --as bob");
    shell.fails("financial", &report("a.proof a.proof"), (1, "no_conflict"));
    shell.ok("financial", &report("a.proof b.proof"));
    let status = || shell.ok("financial", "zone list")["zones"][0]["status"].clone();
    assert_eq!(status(), "frozen");
    let recalled = shell.ok("financial", "zone recall alice retail 1000 --token JPY");
    assert_eq!(recalled["zone_status"], "frozen");

    shell.fails("financial", "zone revive retail financial/genesis.json", (1, "wrong_chain"));
    shell.ok("financial", "zone revive retail retail/genesis.json");
    assert_eq!(status(), "active");
    network.restart("relay-retail-1").unwrap();
    wait("the recall reaches the mirror", || shell.balance("retail", "alice", "JPY") == 19_000);
    assert_eq!(shell.ok("retail", "zone pay alice bob 5 --token JPY")["status"], "delivered");
}
