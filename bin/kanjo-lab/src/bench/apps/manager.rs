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

/// The options of a regulated token with a fee of 10 cents and 1 %.
const TOKEN: &str = "--decimals 2 --charter regulated --fee-flat 0.10 --fee-bp 100 \
    --issuer manager --fee-to fees --fee-treasury none";
/// Each customer's balance, which no run can spend.
const BALANCE: &str = "100000000.00";
/// The number of customers whose requests are prepared at once.
const OPENED_AT_ONCE: usize = 20_000;

/// A running manager that acts as the operator of a ledger, and the clients that call it.
pub struct TestManager {
    process: Process,
    clients: HttpClients,
    /// The number of customers that [`TestManager::open_accounts`] has funded.
    funded: usize,
    next_order: usize,
}

fn kanjo(ledger: &Deployment, line: &str) -> Command {
    let mut command = Command::new(&ledger.kanjo);
    command.current_dir(ledger.dir()).env("KANJO_PASSPHRASE", PASSPHRASE);
    command.args(line.split(' ')).args(["--home", ".", "--json", "--api-key-file", "staff.key"]);
    command.args(["--node", &ledger.urls.join(",")]).arg("--tls-ca").arg(ledger.ca());
    command
}

/// Returns a `kanjo` command that works on the manager of `ledger`.
pub fn command(ledger: &Deployment, line: &str) -> Command {
    kanjo(ledger, &format!("wallets-manager {line} --data manager"))
}

/// Runs a [`command`], and returns its output.
pub fn output(mut command: Command) -> CliResult<Value> {
    let output = command.output().map_err(|error| CliError::new("child", error))?;
    let json = serde_json::from_slice(&output.stdout).ok().filter(|_| output.status.success());
    json.ok_or_else(|| CliError::new("child", String::from_utf8_lossy(&output.stdout)))
}

/// Creates a token that the manager issues.
pub fn create_token(ledger: &Deployment, symbol: &str) -> CliResult {
    output(kanjo(ledger, &format!("token create {symbol} --name {symbol} {TOKEN}"))).map(drop)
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
        output(kanjo(ledger, "wallet create fees --user manager"))?;
        create_token(ledger, "USD")?;
        ledger.secure(&dir.join("manager"), &[Scope::Submit, Scope::Fund])?;
        let serve = command(ledger, "serve --listen 127.0.0.1:0 --stop-with-stdin");
        let mut process = Process::spawn("Wallets Manager", serve, Some(&dir.join("log")))?;
        process.wait_ready(node::TIMEOUT)?;
        let url = [process.api()?.to_owned()];
        let clients = HttpClients::new(&ledger.clients, &url, &ledger.ca(), Protocol::Http1)?;
        Ok(Self { process, clients, funded: 0, next_order: 0 })
    }

    /// Returns the URL of its API.
    pub fn url(&self) -> CliResult<&str> {
        self.process.api()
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

    /// Gives money to the customers with these numbers.
    pub fn top_up(&mut self, customers: Range<usize>) -> CliResult {
        let top_up = |it| json!({ "customer": name(it), "token": "USD", "amount": BALANCE });
        self.post("/v1/top-ups", customers.map(top_up))
    }

    /// Creates and funds customers until there are `count`.
    pub fn open_accounts(&mut self, count: usize) -> CliResult {
        while self.funded < count {
            let customers = self.funded..count.min(self.funded + OPENED_AT_ONCE);
            self.funded = customers.end;
            self.create(customers.clone())?;
            self.top_up(customers)?;
        }
        Ok(())
    }

    /// Prepares the next `count` payments, between random ones of the first `customers`.
    pub fn orders(&mut self, customers: usize, count: usize) -> CliResult<Vec<Post>> {
        self.payments(customers, count, |pair| pair)
    }

    /// Prepares the next `count` payments to the first customer, from the other `customers`.
    pub fn sales(&mut self, customers: usize, count: usize) -> CliResult<Vec<Post>> {
        self.payments(customers, count, |(one, other)| (if one == 0 { other } else { one }, 0))
    }

    /// Prepares payments whose payer and payee `choose` derives from two random customers.
    fn payments(
        &mut self,
        customers: usize,
        count: usize,
        choose: fn((usize, usize)) -> (usize, usize),
    ) -> CliResult<Vec<Post>> {
        let mut rng = ChaCha8Rng::seed_from_u64(self.next_order as u64);
        let pairs = payments::pairs(&mut rng, customers, count).into_iter().map(choose);
        let request = |((from, to), number)| {
            let Order { idempotency_key, external_id } = Order::new(&mut rng, number);
            let body = json!({
                "from": name(from), "to": name(to), "token": "USD", "amount": "12.50",
                "external_id": external_id,
            });
            json_post(&body, Some(&idempotency_key))
        };
        let numbers = self.next_order..;
        self.next_order += count;
        pairs.zip(numbers).map(request).collect()
    }

    /// Sends requests that [`TestManager::orders`] has prepared.
    pub fn pay(&mut self, payments: Vec<Post>) -> CliResult<Outcome> {
        self.clients.post_all("/v1/payments", payments)
    }
}

fn name(customer: usize) -> String {
    format!("customer-{customer}")
}
