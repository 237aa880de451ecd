//! The OpenAPI documents of the node and the Wallets Manager: they are complete, and real servers
//! never contradict them. The scripts and the configuration are in `testing/openapi`.

use kanjo_apps::{DevLedger, checkout, output};
use std::process::Command;

const PYTHON: &str = "target/sdks/schemathesis/bin/python";

fn file(name: &str) -> std::path::PathBuf {
    checkout("testing/openapi").join(name)
}

#[test]
fn the_documents_are_complete_and_their_examples_and_all_vectors_fit_their_schemas() {
    let check = |paths: &[&str]| {
        let mut python = Command::new(checkout(PYTHON));
        output(python.arg(file("check_document.py")).args(paths.iter().map(|it| checkout(it))))
    };
    check(&["spec/openapi.json", "spec/vectors"]);
    check(&["spec/openapi-wallets.json"]);
    check(&["spec/openapi-bank.json"]);
    check(&["spec/openapi-core-bank.json"]);
}

/// Checks the responses about zones of a node that has orders and admits anonymous requests.
pub fn check_zone_responses(api: &str) {
    let mut python = Command::new(checkout(PYTHON));
    python.env("PYTHONPYCACHEPREFIX", checkout("target/sdks/schemathesis/cache"));
    output(python.arg(file("check_responses.py")).args([api, "--zones"]));
}

/// Runs all checks against both servers of a ledger that has data of every kind.
fn check_servers(effort: &[&str]) {
    let ledger = DevLedger::start(&["--wallets", "127.0.0.1:0"]);
    let wallets = ledger.process.announcement["wallets"].as_str().unwrap();
    output(ledger.command("bash").arg(file("populate.sh")).env("WALLETS", wallets));
    let python = |key_file: &str| {
        let key = std::fs::read_to_string(ledger.dir.path().join(key_file)).unwrap();
        let mut python = ledger.command(checkout(PYTHON));
        python.env("KANJO_API_KEY", key.trim()).env("SCHEMATHESIS_HOOKS", file("hooks.py"));
        python.env("PYTHONPYCACHEPREFIX", checkout("target/sdks/schemathesis/cache"));
        python
    };
    output(python("all.key").arg(file("check_responses.py")).arg(&ledger.api));
    let servers = [(&*ledger.api, "all.key"), (wallets, "kanjo-dev/wallets/api.key")];
    std::thread::scope(|scope| {
        for (url, key_file) in servers {
            let mut run = python(key_file);
            run.args(["-m", "schemathesis.cli", "--config-file"]).arg(file("schemathesis.toml"));
            run.args(["run", &format!("{url}/v1/openapi.json")]).args(effort);
            scope.spawn(move || output(&mut run));
        }
    });
}

#[test]
fn schemathesis_finds_no_mismatch_in_a_short_run() {
    check_servers(&["--phases=coverage", "--generation-deterministic"]);
}

#[test]
#[ignore = "slow: cargo xtask e2e apps"]
fn schemathesis_finds_no_mismatch_in_any_phase() {
    check_servers(&["--max-examples=50"]);
}
