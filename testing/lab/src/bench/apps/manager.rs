//! The load through a Wallets Manager, which is set up with the commands that an operator uses.

use super::http::Endpoint;
use super::{UNLIMITED_RATE, payments};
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
use std::ops::Range;
use std::path::Path;
use std::process::Command;
use tempfile::TempDir;

/// The benchmark's keys are public anyway.
const PASSPHRASE: &str = "benchmark";
const CUSTOMERS: usize = 1_000;

/// A running manager that acts as the operator of a ledger.
pub struct TestManager {
    process: Process,
    api_key: String,
    concurrency: usize,
    dir: TempDir,
}

/// Returns a `kanjo` command that works on the manager in `dir`.
fn command(dir: &Path, line: &str) -> CliResult<Command> {
    let mut command = Command::new(Binary::Kanjo.path()?);
    command.current_dir(dir).env("KANJO_PASSPHRASE", PASSPHRASE);
    command.args(line.split(' ')).args(["--data", "manager", "--home", ".", "--json"]);
    Ok(command)
}

/// Runs a [`command`], and returns its output.
fn run_command(dir: &Path, line: &str) -> CliResult<Value> {
    let output = command(dir, line)?.output().map_err(|error| CliError::file(dir, error))?;
    let json = serde_json::from_slice(&output.stdout).ok().filter(|_| output.status.success());
    json.ok_or_else(|| CliError::new("child", String::from_utf8_lossy(&output.stdout)))
}

impl TestManager {
    /// Starts the manager of the ledger at `url`, which gets `concurrency` requests at a time. Its
    /// home directory also has the key `successor`.
    pub fn start(genesis: &Genesis, url: &str, concurrency: usize) -> CliResult<Self> {
        let temporary = tempfile::tempdir().map_err(|error| CliError::new("file", error))?;
        let dir = temporary.path();
        let file_error = |error| CliError::file(dir, error);
        let passphrase = Passphrase::new(PASSPHRASE.to_owned())?;
        let protection = || Protection::Passphrase(&passphrase, KdfCost::default());
        let (keys, seed) = (KeyStore::new(dir.join("keys")), accounts::operator_seed());
        keys.save(&KeyFile::from_seed("operator", KeyKind::Ed25519, &seed, protection())?)?;
        keys.save(&KeyFile::generate("successor", KeyKind::Ed25519, protection())?)?;
        std::fs::write(dir.join("genesis.json"), json!(genesis).to_string()).map_err(file_error)?;
        run_command(dir, "wallets-manager init --genesis genesis.json --key operator")?;
        run_command(dir, "api-key create bench --scope submit,read-all,fund --out api.key")?;
        let mut serve =
            command(dir, "wallets-manager serve --listen 127.0.0.1:0 --stop-with-stdin")?;
        serve.args(["--node", url, "--limit", UNLIMITED_RATE]);
        let mut process = Process::spawn("the Wallets Manager", serve, Some(&dir.join("log")))?;
        process.wait_ready(node::TIMEOUT)?;
        let api_key = std::fs::read_to_string(dir.join("api.key")).map_err(file_error)?;
        Ok(Self { process, api_key, concurrency, dir: temporary })
    }

    /// Returns a function that runs a command on the manager's directory, from any thread.
    pub fn runner(&self) -> impl Fn(&str) -> CliResult<Value> + Send {
        let dir = self.dir.path();
        move |line: &str| run_command(dir, line)
    }

    fn post(&self, path: &str, bodies: impl Iterator<Item = Value>) -> CliResult<Outcome> {
        let (url, key, concurrency) = (self.process.api()?, self.api_key.trim(), self.concurrency);
        let endpoint = Endpoint { url, path, key: Some(key), is_http2: false, concurrency };
        endpoint.post_all(bodies.map(|body| body.to_string().into()).collect())
    }

    /// Creates the customers with these numbers.
    pub fn create(&self, customers: Range<usize>) -> CliResult {
        self.post("/v1/customers", customers.map(|it| json!({ "external_id": name(it) }))).map(drop)
    }

    /// Gives money to the first `customers`.
    pub fn top_up(&self, customers: usize, amount: usize) -> CliResult {
        let top_up =
            |it| json!({ "customer": name(it), "token": "JPY", "amount": amount.to_string() });
        self.post("/v1/top-ups", (0..customers).map(top_up)).map(drop)
    }

    /// Sends `count` random payments between the first `customers`.
    pub fn pay(&self, customers: usize, count: usize) -> CliResult<Outcome> {
        let pay = |(from, to)| {
            let (from, to) = (name(from), name(to));
            json!({ "from": from, "to": to, "token": "JPY", "amount": "1" })
        };
        let pairs = payments::pairs(&mut ChaCha8Rng::seed_from_u64(0), customers, count);
        self.post("/v1/payments", pairs.into_iter().map(pay))
    }
}

/// Starts a manager of the ledger at `url`, and sends it `count` payments between random customers.
pub fn run(genesis: &Genesis, url: &str, count: usize, concurrency: usize) -> CliResult<Outcome> {
    let manager = TestManager::start(genesis, url, concurrency)?;
    let customers = CUSTOMERS.min(count + 1);
    manager.create(0..customers)?;
    manager.top_up(customers, count)?;
    manager.pay(customers, count)
}

fn name(customer: usize) -> String {
    format!("customer-{customer}")
}
