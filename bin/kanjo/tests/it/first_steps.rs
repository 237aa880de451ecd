//! End-to-end tests of a new user's first steps with the real binary: the demo, and every command
//! that `kanjo dev` suggests.

use kanjo_cli_kit::process::Process;
use kanjo_harness::RunningProcess;
use serde_json::Value;
use std::path::Path;
use std::process::{Command, Output, Stdio};

fn start(directory: &Path, args: &[&str]) -> RunningProcess {
    let mut command = Command::new(kanjo_harness::program());
    command.args(args).current_dir(directory);
    RunningProcess::spawn(command)
}

fn run(directory: &Path, args: &[&str]) -> Output {
    Command::new(kanjo_harness::program())
        .args(args)
        .current_dir(directory)
        .env_remove("KANJO_HOME")
        .env_remove("KANJO_NODE")
        .env_remove("KANJO_PASSPHRASE")
        .stdin(Stdio::null())
        .output()
        .expect("runs")
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

#[test]
fn every_suggested_command_works_verbatim() {
    let directory = tempfile::tempdir().expect("temp dir");
    let at = directory.path();
    let dev = ["dev", "--data", "ledger", "--listen", "127.0.0.1:0"];
    let node = start(at, &dev);
    let lines = node.lines_until("Ctrl-C stops the node");
    let mut commands: Vec<String> = lines
        .into_iter()
        .filter(|line| line.starts_with(kanjo_harness::program().to_str().unwrap()))
        .collect();
    let verify = commands.pop().expect("suggestions");
    assert!(commands.len() >= 8, "{commands:?}");
    let shell = |command: &str| {
        let output = Command::new("sh").args(["-c", command]).current_dir(at).output();
        let output = output.expect("sh runs");
        assert!(output.status.success(), "{command}\n{}", text(&output.stderr));
        text(&output.stdout)
    };
    let answers: Vec<String> = commands.iter().map(|command| shell(command)).collect();
    assert!(answers.iter().any(|text| text.contains("12.500000")), "the payment is shown");
    assert!(answers.last().expect("answers").contains("Verified against the genesis"));
    node.terminate();
    assert!(shell(&verify).contains("Verified from genesis: no errors"));

    let node = start(at, &dev);
    let lines = node.lines_until("Ctrl-C stops the node");
    assert!(lines.iter().any(|line| line.contains("resumed at height 4")), "{lines:?}");
    node.terminate();
}

#[test]
fn the_demo_exits_and_prints_one_json_object() {
    let directory = tempfile::tempdir().expect("temp dir");
    let output = run(directory.path(), &["demo", "--payments", "5000", "--users", "50", "--json"]);
    assert!(output.status.success(), "{}", text(&output.stderr));
    let json: Value = serde_json::from_slice(&output.stdout).expect("one JSON object");
    assert_eq!(json["payments"], 5_000);
    for field in
        ["proof_ok", "tamper_detected", "supply_ok", "freeze_ok", "reversal_ok", "bundle_ok"]
    {
        assert_eq!(json[field], true, "{field}");
    }
    for field in ["/latency_ms/p50", "/latency_ms/p99", "/payments_per_second"] {
        assert!(json.pointer(field).is_some_and(Value::is_number), "{field}");
    }
}

#[test]
fn the_demo_ends_by_naming_the_other_demos() {
    let directory = tempfile::tempdir().expect("temp dir");
    let output = run(directory.path(), &["demo", "--payments", "100", "--users", "10"]);
    assert!(output.status.success(), "{}", text(&output.stderr));
    let printed = text(&output.stdout);
    let (_, ending) = printed.split_once("All checks passed.").expect("a summary");
    assert!(ending.contains(" zone demo") && ending.contains(" netting demo"), "{ending}");
}

#[test]
fn a_multisig_user_pays_only_with_enough_signatures() {
    let directory = tempfile::tempdir().expect("temp dir");
    let at = directory.path();
    let node = start(at, &["dev", "--data", "ledger", "--listen", "127.0.0.1:0", "--json"]);
    let announced = node.lines_until("}").join("");
    let announced: Value = serde_json::from_str(&announced).expect("JSON");
    let api = announced["api"].as_str().expect("an address").to_owned();
    let call = |args: &str| {
        let mut all = vec!["--node", &api, "--home", "ledger/home"];
        all.extend(args.split(' '));
        run(at, &all)
    };
    let done = |args: &str| {
        let output = call(args);
        assert!(output.status.success(), "{args}\n{}", text(&output.stderr));
    };
    let refused = |args: &str, code: &str| {
        let output = call(&format!("{args} --json"));
        assert_eq!(output.status.code(), Some(1), "{args}");
        let json: Value = serde_json::from_slice(&output.stdout).expect("JSON");
        assert_eq!(json["error"]["code"], code, "{args}");
    };
    done("key new ann --no-passphrase");
    done("key new ben --no-passphrase --kind p256");
    done("key new cleo --no-passphrase --kind secp256k1");
    let shared = ["user", "create", "board", "--shared", "2 of ann,ben,cleo", "--with-wallet"];
    let mut all = vec!["--node", &api, "--home", "ledger/home"];
    all.extend(shared);
    assert!(run(at, &all).status.success());
    done("token issue VSM board 100");
    refused("pay board operator 1 --token VSM --key ann", "signatures_missing");
    done("tx draft board operator 2.25 --token VSM --out draft.json");
    refused("tx submit draft.json", "signatures_missing");
    done("tx sign draft.json --key cleo");
    refused("tx sign draft.json --key cleo", "signed_already");
    refused("tx sign draft.json --key operator", "wrong_key");
    done("tx sign draft.json --key ann");
    done("tx submit draft.json");
    assert!(text(&call("tx submit draft.json").stdout).contains("not repeated"));
    refused("pay board operator 1000 --token VSM", "insufficient_funds");
    refused("pay board nobody 1 --token VSM", "unknown_wallet_name");
    refused("pay board operator 1 --token ABC", "unknown_token");
    node.terminate();
    refused("status", "unreachable");
}

#[test]
fn a_tampered_proof_is_rejected_offline() {
    let directory = tempfile::tempdir().expect("temp dir");
    let at = directory.path();
    let node = start(at, &["dev", "--data", "ledger", "--listen", "127.0.0.1:0", "--json"]);
    let announced = node.lines_until("}").join("");
    let announced: Value = serde_json::from_str(&announced).expect("JSON");
    let api = announced["api"].as_str().expect("an address").to_owned();
    let proof = ["proof", "state", "operator", "VSM", "--out", "proof.json"];
    let mut all = vec!["--node", &api, "--home", "ledger/home"];
    all.extend(proof);
    assert!(run(at, &all).status.success());
    node.terminate();
    let check = ["proof", "check", "proof.json", "--genesis", "ledger/genesis.json"];
    assert_eq!(run(at, &check).status.code(), Some(0));
    let proof = std::fs::read_to_string(at.join("proof.json")).expect("read");
    let changed = proof.replace("1000000000000", "1000000000001");
    assert_ne!(proof, changed);
    std::fs::write(at.join("proof.json"), changed).expect("written");
    let output = run(at, &check);
    assert_eq!(output.status.code(), Some(1));
    assert!(text(&output.stderr).contains("The proof is invalid"), "{}", text(&output.stderr));
    let missing = ["proof", "check", "proof.json", "--genesis", "nowhere.json"];
    assert_eq!(run(at, &missing).status.code(), Some(1));
}

#[test]
fn the_netting_demo_matches_the_patent_example() {
    let directory = tempfile::tempdir().expect("temporary directory");
    let json = |args: &[&str]| -> Value {
        let done = run(directory.path(), args);
        assert!(done.status.success(), "{}", text(&done.stderr));
        serde_json::from_slice(&done.stdout).expect("JSON")
    };
    let demo = json(&["netting", "demo", "--json"]);
    assert_eq!(demo["ring"], serde_json::json!(["-40", "40", "-20"]));
    assert_eq!(demo["after"], serde_json::json!(["40", "0", "60", "0"]));
}

#[test]
fn imported_obligations_are_signed_by_both_terminals_once() {
    let directory = tempfile::tempdir().expect("temporary directory");
    let done = |args: &[&str]| {
        let done = run(directory.path(), &[&["terminal"], args].concat());
        assert!(done.status.success(), "{}", text(&done.stderr));
        text(&done.stdout)
    };
    for name in ["asa", "botan"] {
        let address = format!("127.0.0.1:{}", kanjo_testing::free_port());
        done(&["new", "--data", name, "--name", name, "--address", &address]);
    }
    let all =
        done(&["arrange", "--name", "a", "--currency", "JPY", "asa/card.json", "botan/card.json"]);
    for name in ["asa", "botan"] {
        std::fs::write(directory.path().join(name).join("arrangement.json"), &all)
            .expect("written");
    }
    let start = |name| {
        let terminal = start(directory.path(), &["terminal", "run", "--data", name]);
        terminal.lines_until("Ctrl-C");
        terminal
    };
    let (asa, botan) = (start("asa"), start("botan"));
    let file = directory.path().join("p.csv");
    std::fs::write(&file, "to,amount,reference\nbotan,700,tea\nbotan,300,cups\n").expect("written");
    done(&["import", "--data", "asa", "p.csv"]);
    let again = run(directory.path(), &["terminal", "import", "--data", "asa", "p.csv"]);
    assert!(
        text(&again.stderr).contains("was already used for this bank"),
        "{}",
        text(&again.stderr)
    );
    let signed = || done(&["export", "--data", "botan"]).matches(",true").count() == 2;
    let waited = std::time::Instant::now();
    while !signed() {
        assert!(waited.elapsed() < std::time::Duration::from_secs(60), "nobody signs");
        std::thread::sleep(std::time::Duration::from_millis(50));
    }
    asa.terminate();
    botan.terminate();
}

#[test]
fn a_ledger_written_with_library_cryptography_resumes_with_simd() {
    let directory = tempfile::tempdir().expect("temp dir");
    let at = directory.path();
    for (crypto, balance) in [("library", "1.000000"), ("simd", "2.000000")] {
        let mut dev = Command::new(kanjo_harness::program());
        dev.args(["dev", "--data", "ledger", "--listen", "127.0.0.1:0", "--json"]);
        dev.args(["--crypto", crypto]).current_dir(at).env_remove("KANJO_HOME");
        let node = RunningProcess::start(dev);
        let api = node.process.api().expect("an address");
        let cli = |line: &str| {
            let line = format!("--node {api} --home ledger/home {line}");
            text(&run(at, &line.split(' ').collect::<Vec<_>>()).stdout)
        };
        cli("key new alice --no-passphrase");
        cli("user create alice --key alice --with-wallet");
        cli("pay operator alice 1 --token VSM");
        assert!(cli("wallet show alice").contains(balance));
        node.terminate();
    }
    let mut node = Command::new(kanjo_harness::program());
    let refused =
        node.args(["node", "--data", "ledger"]).env("KANJO_CRYPTO", "fast").current_dir(at);
    let refused = refused.output().expect("runs");
    assert!(text(&refused.stderr).contains("it must be simd or library"), "{refused:?}");
}

#[test]
fn the_program_of_cargo_run_calls_itself_kanjo_and_finds_the_others() {
    assert!(kanjo_testing::binaries::services().is_file());
    for command in ["pay", "bank serve", "sql", "bench"] {
        let mut help = Command::new(env!("CARGO_BIN_EXE_kanjo-cli"));
        let help = text(&help.args(command.split(' ')).arg("--help").output().unwrap().stdout);
        assert!(help.contains(&format!("Usage: kanjo {command} ")), "{help}");
    }
}

#[test]
fn dev_and_cluster_dev_say_so_if_kanjo_home_takes_their_keys_elsewhere() {
    for command in [
        "dev --data ledger --no-sql --no-wallets --listen 127.0.0.1:0",
        "cluster dev --dir ledger --nodes 1 --no-gateway",
    ] {
        for (home, is_elsewhere) in [("leftover", true), ("./ledger/home", false)] {
            let directory = tempfile::tempdir().unwrap();
            let (at, log) = (directory.path(), directory.path().join("log"));
            let mut dev = Command::new(kanjo_harness::program());
            dev.arg("--json").args(command.split(' ')).current_dir(at).env("KANJO_HOME", home);
            let mut dev = Process::spawn(command, dev, Some(&log)).unwrap();
            dev.wait_ready(kanjo_harness::WAIT_TIMEOUT).unwrap();
            RunningProcess::from(dev).terminate();
            assert!(at.join(home).join("keys/operator.json").is_file(), "{command}");
            let log = std::fs::read_to_string(log).unwrap();
            let note = format!("keys and names are in {home}, not in ledger/home");
            assert_eq!(log.contains(&note), is_elsewhere, "{command}: {log}");
        }
    }
}
