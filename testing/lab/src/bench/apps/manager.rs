//! The load through a Wallets Manager, which is set up with the commands that an operator uses.

use super::http::Endpoint;
use super::{UNLIMITED_RATE, payments, to_json};
use crate::bench::{accounts, node};
use kanjo_cli_devnet::load::Outcome;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::external::Binary;
use kanjo_cli_kit::process::Process;
use kanjo_client::keys::{KdfCost, KeyFile, KeyStore, Passphrase, Protection};
use kanjo_types::Genesis;
use kanjo_types::signature::KeyKind;
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::SeedableRng as _;
use serde_json::{Value, json};
use std::process::Command;

/// The benchmark's keys are public anyway.
const PASSPHRASE: &str = "benchmark";
const CUSTOMERS: usize = 1_000;

/// Starts a manager that acts as the operator of the ledger at `url`, and sends it `count` payments
/// between random customers.
pub fn run(genesis: &Genesis, url: &str, count: usize, concurrency: usize) -> CliResult<Outcome> {
    let temporary = tempfile::tempdir().map_err(|error| CliError::new("file", error))?;
    let (dir, binary) = (temporary.path(), Binary::Kanjo.path()?);
    let file_error = |error| CliError::file(dir, error);
    let passphrase = Passphrase::new(PASSPHRASE.to_owned())?;
    let protection = Protection::Passphrase(&passphrase, KdfCost::default());
    let key =
        KeyFile::from_seed("operator", KeyKind::Ed25519, &accounts::operator_seed(), protection);
    KeyStore::new(dir.join("keys")).save(&key?)?;
    std::fs::write(dir.join("genesis.json"), json!(genesis).to_string()).map_err(file_error)?;
    let kanjo = |line: &str| {
        let mut command = Command::new(&binary);
        command.current_dir(dir).env("KANJO_PASSPHRASE", PASSPHRASE);
        command.args(line.split(' ')).args(["--data", "manager", "--home", ".", "--json"]);
        command
    };
    for line in [
        "wallets-manager init --genesis genesis.json --key operator",
        "api-key create bench --scope submit,read-all,fund --out api.key",
    ] {
        let output = kanjo(line).output().map_err(file_error)?;
        if !output.status.success() {
            return Err(CliError::new("setup", String::from_utf8_lossy(&output.stdout)));
        }
    }
    let mut serve = kanjo("wallets-manager serve --listen 127.0.0.1:0 --stop-with-stdin");
    serve.args(["--node", url, "--limit", UNLIMITED_RATE]);
    let mut manager = Process::spawn("the Wallets Manager", serve, Some(&dir.join("log")))?;
    manager.wait_ready(node::TIMEOUT)?;
    let (url, key) =
        (manager.api()?, std::fs::read_to_string(dir.join("api.key")).map_err(file_error)?);
    let post = |path, bodies: Vec<Value>| {
        let endpoint = Endpoint { url, path, key: Some(key.trim()), is_http2: false, concurrency };
        endpoint.post_all(to_json(&bodies)?)
    };
    let customers = CUSTOMERS.min(count + 1);
    let names = || (0..customers).map(name);
    post("/v1/customers", names().map(|name| json!({ "external_id": name })).collect())?;
    let top_up = |name| json!({ "customer": name, "token": "JPY", "amount": count.to_string() });
    post("/v1/top-ups", names().map(top_up).collect())?;
    let pay =
        |(from, to)| json!({ "from": name(from), "to": name(to), "token": "JPY", "amount": "1" });
    let pairs = payments::pairs(&mut ChaCha8Rng::seed_from_u64(0), customers, count);
    post("/v1/payments", pairs.into_iter().map(pay).collect())
}

fn name(customer: usize) -> String {
    format!("customer-{customer}")
}
