//! A Wallets Manager under test, which is set up as an operator does it.

use super::deployment::Deployment;
use super::http::{HttpClients, Post, Protocol, json_post};
use super::payments::{self, Order};
use super::usage::{ProcessUsage, Role};
use crate::bench::{accounts, node};
use kanjo_auth::Scope;
use kanjo_cli_devnet::load::Outcome;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::process::Process;
use kanjo_client::keys::{KdfCost, KeyFile, KeyStore, Passphrase, Protection};
use kanjo_types::signature::KeyKind;
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::SeedableRng as _;
use serde_json::{Value, json};
use std::ops::Range;
use std::process::Command;

/// The benchmark's keys are public anyway.
const PASSPHRASE: &str = "benchmark";

/// A running manager that acts as the operator of a ledger, and the clients that call it.
pub struct TestManager {
    process: Process,
    clients: HttpClients,
}

/// Returns a `kanjo` command that works on the manager of `ledger`.
pub fn command(ledger: &Deployment, line: &str) -> Command {
    let mut command = Command::new(&ledger.kanjo);
    command.current_dir(ledger.dir()).env("KANJO_PASSPHRASE", PASSPHRASE);
    command.arg("wallets-manager").args(line.split(' '));
    command.args(["--data", "manager", "--home", ".", "--json", "--api-key-file", "staff.key"]);
    command.args(["--node", &ledger.urls.join(",")]).arg("--tls-ca").arg(ledger.ca());
    command
}

/// Runs a [`command`], and returns its output.
pub fn output(mut command: Command) -> CliResult<Value> {
    let output = command.output().map_err(|error| CliError::new("child", error))?;
    let json = serde_json::from_slice(&output.stdout).ok().filter(|_| output.status.success());
    json.ok_or_else(|| CliError::new("child", String::from_utf8_lossy(&output.stdout)))
}

impl TestManager {
    /// Starts the only manager of `ledger`. Its home directory also has the key `successor`.
    pub fn start(ledger: &Deployment) -> CliResult<Self> {
        let dir = ledger.dir();
        let passphrase = Passphrase::new(PASSPHRASE.to_owned())?;
        let protection = || Protection::Passphrase(&passphrase, KdfCost::default());
        let (keys, seed) = (KeyStore::new(dir.join("keys")), accounts::operator_seed());
        keys.save(&KeyFile::from_seed("operator", KeyKind::Ed25519, &seed, protection())?)?;
        keys.save(&KeyFile::generate("successor", KeyKind::Ed25519, protection())?)?;
        ledger.staff.key.write(&dir.join("staff.key"))?;
        std::fs::write(dir.join("bench-genesis.json"), json!(ledger.genesis).to_string())
            .map_err(|error| CliError::file(dir, error))?;
        output(command(ledger, "init --genesis bench-genesis.json --key operator"))?;
        ledger.secure(&dir.join("manager"), &[Scope::Submit, Scope::Fund])?;
        let serve = command(ledger, "serve --listen 127.0.0.1:0 --stop-with-stdin");
        let mut process = Process::spawn("Wallets Manager", serve, Some(&dir.join("log")))?;
        process.wait_ready(node::TIMEOUT)?;
        let url = [process.api()?.to_owned()];
        let clients = HttpClients::new(&ledger.clients, &url, &ledger.ca(), Protocol::Http1)?;
        Ok(Self { process, clients })
    }

    /// Returns a function that reads the CPU time that the manager has used so far.
    pub fn usage(&self) -> impl Fn() -> ProcessUsage + use<> {
        let (name, id) = (self.process.name().to_owned(), self.process.id());
        move || ProcessUsage::read(&name, Role::Manager, id)
    }

    fn post(&mut self, path: &str, bodies: impl Iterator<Item = Value>) -> CliResult {
        let posts = bodies.map(|body| json_post(&body, None)).collect::<CliResult<_>>()?;
        self.clients.post_all(path, posts).map(drop)
    }

    /// Creates the customers with these numbers.
    pub fn create(&mut self, customers: Range<usize>) -> CliResult {
        self.post("/v1/customers", customers.map(|it| json!({ "external_id": name(it) })))
    }

    /// Gives money to the first `customers`.
    pub fn top_up(&mut self, customers: usize, amount: usize) -> CliResult {
        let top_up =
            |it| json!({ "customer": name(it), "token": "JPY", "amount": amount.to_string() });
        self.post("/v1/top-ups", (0..customers).map(top_up))
    }

    /// Sends requests that [`payment_requests`] has prepared.
    pub fn pay(&mut self, payments: Vec<Post>) -> CliResult<Outcome> {
        self.clients.post_all("/v1/payments", payments)
    }
}

/// Returns a random payment between the first `customers` for each of the order `numbers`.
pub fn payment_requests(customers: usize, numbers: Range<usize>) -> CliResult<Vec<Post>> {
    let mut rng = ChaCha8Rng::seed_from_u64(numbers.start as u64);
    let pairs = payments::pairs(&mut rng, customers, numbers.len());
    let request = |((from, to), number)| {
        let Order { idempotency_key, external_id } = Order::new(&mut rng, number);
        let body = json!({
            "from": name(from), "to": name(to), "token": "JPY", "amount": "1",
            "external_id": external_id,
        });
        json_post(&body, Some(&idempotency_key))
    };
    pairs.into_iter().zip(numbers).map(request).collect()
}

fn name(customer: usize) -> String {
    format!("customer-{customer}")
}
