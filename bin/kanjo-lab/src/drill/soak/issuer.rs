//! A regulated issuer of dollars, with a fee and two officers, whose customers pay through a
//! Wallets Manager.
//!
//! # Invariant
//! A sale is repeated with the same idempotency key until its outcome is known, so it is in the
//! model exactly if it was paid.

use super::deployment::{Deployment, World, kanjo, path};
use super::managers::MANAGERS;
use super::receiver::Receiver;
use super::{failure, lock};
use kanjo_chaos::workload::Setback;
use kanjo_cli_devnet::load::on_threads;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::home::OPERATOR;
use kanjo_client::ClientAuth;
use kanjo_store::faults::SeededRng;
use kanjo_testing::free_port;
use kanjo_types::{TokenId, WalletId};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

/// The token: the first after those of the genesis.
pub const DOLLAR: TokenId = TokenId(3);
/// The name of the Wallets Manager's user, and of its first process.
pub const MANAGER: &str = "manager";
/// The fee of a payment is this many cents, and [`FEE_BASIS_POINTS`] of its amount.
const FEE_FLAT: u64 = 10;
const FEE_BASIS_POINTS: u64 = 25;
/// The initial cents of each customer, which no run exhausts.
const FUNDS: u64 = 100_000_000;
/// The clients of a peak. Each pays again as soon as it has an outcome.
const PEAK_CLIENTS: usize = 256;
/// The customers whose top-ups are one request.
const BATCH_SIZE: usize = 100;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// What the issuer's application knows.
pub struct Issuer {
    /// The manager's processes, which take turns.
    pub urls: [String; MANAGERS.len()],
    next_request: AtomicUsize,
    pub agent: ureq::Agent,
    /// The application's present API key.
    pub api_key: Mutex<String>,
    /// The wallet that receives the fees and pays the interest.
    pub bank: WalletId,
    /// The wallet of each customer, by its number.
    pub customers: Vec<WalletId>,
    pub receiver: Receiver,
    seed: u64,
    next_sale: AtomicU64,
}

/// Returns the value at `pointer` in the output of a command or a response.
pub fn field<T: DeserializeOwned>(output: &Value, pointer: &str) -> CliResult<T> {
    let value = output.pointer(pointer).and_then(|it| T::deserialize(it).ok());
    value.ok_or_else(|| failure(format!("{pointer} is missing or wrong in {output}")))
}

/// Formats cents as the Wallets Manager does.
pub fn dollars(cents: u64) -> String {
    format!("{}.{:02}", cents / 100, cents % 100)
}

/// Returns the fee of a payment, in cents.
pub fn fee(cents: u64) -> u64 {
    FEE_FLAT + cents * FEE_BASIS_POINTS / 10_000
}

/// Returns the external id of a sale.
pub fn sale_number(number: u64) -> String {
    format!("sale-{number}")
}

fn customer_number(number: usize) -> String {
    format!("customer-{number}")
}

impl Issuer {
    /// Starts the webhook's receiver. [`set_up`] does the rest.
    pub fn new(auth: &ClientAuth, seed: u64) -> CliResult<Self> {
        Ok(Self {
            urls: MANAGERS.map(|_| format!("https://127.0.0.1:{}", free_port())),
            next_request: AtomicUsize::new(0),
            agent: kanjo_client::http_agent(auth.tls()?, REQUEST_TIMEOUT),
            seed: SeededRng::new(seed).next_u64(),
            api_key: Mutex::default(),
            bank: WalletId::default(),
            customers: Vec::new(),
            receiver: Receiver::start()?,
            next_sale: AtomicU64::new(0),
        })
    }

    /// Returns the number of the next sale.
    pub fn next_sale(&self) -> u64 {
        self.next_sale.load(Ordering::Relaxed)
    }

    /// Sends a request once. Returns its status and body, unless the client must repeat it.
    pub fn post(
        &self,
        url: &str,
        api_key: &str,
        path: &str,
        idempotency_key: &str,
        body: &Value,
    ) -> Result<(u16, Value), Setback> {
        let unreachable = |error| Setback::Temporary(CliError::new("manager_down", error));
        let request = self.agent.post(format!("{url}/v1/{path}"));
        let request = request.config().timeout_global(Some(REQUEST_TIMEOUT)).build();
        let request = request.header("Authorization", format!("Bearer {api_key}"));
        let request = request.header("Idempotency-Key", idempotency_key);
        let mut response = request.send_json(body).map_err(unreachable)?;
        let answer: Value = response.body_mut().read_json().map_err(unreachable)?;
        match response.status().as_u16() {
            status @ (429 | 503) => {
                let code = format!("{status} {}", field::<String>(&answer, "/code")?);
                Err(Setback::Temporary(CliError::new(&code, answer)))
            }
            status => Ok((status, answer)),
        }
    }
}

/// Repeats a request until it has an outcome, each time at the other process.
fn request(world: &World, path: &str, key: &str, body: &Value) -> CliResult<(u16, Value)> {
    let Issuer { urls, next_request, api_key, .. } = &world.issuer;
    let first = next_request.fetch_add(1, Ordering::Relaxed) % urls.len();
    let mut urls = urls.iter().cycle().skip(first);
    world.retries.run(|| {
        let (url, api_key) = (urls.next().map_or("", String::as_str), lock(api_key).clone());
        world.issuer.post(url, &api_key, path, key, body)
    })
}

/// Like [`request`], for one that must succeed.
fn execute(world: &World, path: &str, key: &str, body: &Value) -> CliResult<Value> {
    match request(world, path, key, body)? {
        (200, answer) => Ok(answer),
        (status, answer) => Err(failure(format!("{key} got {status}: {answer}"))),
    }
}

impl Deployment {
    /// Runs a command of `kanjo` whose arguments have no spaces.
    pub fn run(&self, line: &str) -> CliResult<Value> {
        self.run_with(line, &[])
    }

    /// Like [`Self::run`], with further arguments.
    pub fn run_with(&self, line: &str, rest: &[&str]) -> CliResult<Value> {
        let args: Vec<&str> = line.split_whitespace().chain(rest.iter().copied()).collect();
        kanjo(&self.injector.cluster, &args)
    }

    /// Gives the application its API key for `month`, which expires during the second month after.
    pub fn renew_api_key(&self, world: &World, month: usize) -> CliResult {
        let (data, file) = (path(&self.dir, MANAGER), self.key_file(&format!("shop-{month}")));
        let create = format!("api-key create shop@{month} --scope submit,fund --expires 45d");
        self.run_with(&create, &["--data", &data, "--out", &file])?;
        *lock(&world.issuer.api_key) = self.api_key(month)?;
        Ok(())
    }

    /// Returns the application's API key for `month`.
    pub fn api_key(&self, month: usize) -> CliResult<String> {
        let file = self.key_file(&format!("shop-{month}"));
        let file = std::path::Path::new(&file);
        let key = std::fs::read_to_string(file).map_err(|error| CliError::file(file, error))?;
        Ok(key.trim().to_owned())
    }
}

/// Creates the token, its books and the manager with the commands of the documentation, and opens
/// the accounts of `customers`.
pub fn set_up(deployment: &mut Deployment, world: &mut World, customers: usize) -> CliResult {
    for name in ["bank", "ann", "ben"] {
        deployment.run(&format!("key new {name} --no-passphrase"))?;
        deployment
            .run(&format!("user create {name} --key {name} --with-wallet --sponsor {OPERATOR}"))?;
    }
    let [data, genesis, passphrase] =
        [MANAGER, "node-1/genesis.json", "passphrase"].map(|it| path(&world.dir, it));
    let options = ["--data", &data, "--genesis", &genesis, "--new-passphrase-file", &passphrase];
    deployment.run_with(
        &format!("wallets-manager init --webhook {}", world.issuer.receiver.url),
        &options,
    )?;
    world.issuer.receiver.trust(&world.dir.join(MANAGER).join("webhooks/default/secret"))?;
    let supply = FUNDS * customers as u64;
    for line in [
        &format!(
            "token create USD --name Dollar --decimals 2 --issuer {OPERATOR} --charter regulated
             --fee-flat {} --fee-bp {FEE_BASIS_POINTS} --fee-to bank
             --grant issuer=ann,ben:2 --grant accountant=ann,ben:2",
            dollars(FEE_FLAT)
        ),
        "books open --token USD --time-zone UTC --as ann --as ben",
        "books define equity --token USD --side credit",
        "books classify bank --category equity --token USD",
    ] {
        deployment.run(line)?;
    }
    let issue =
        |to| deployment.run(&format!("token issue USD {to} {} --as ann --as ben", dollars(supply)));
    world.issuer.bank = field(&issue("bank")?, "/wallet")?;
    let treasury = field(&issue(MANAGER)?, "/wallet")?;
    for wallet in [world.issuer.bank, treasury] {
        lock(&world.model).dollars.issue(wallet, supply);
    }
    deployment.renew_api_key(world, 0)?;
    deployment.copy_manager()?;
    deployment.renew_certificates()?;
    deployment.launch_managers(world)?;
    world.issuer.customers = on_threads(PEAK_CLIENTS / 4, customers, |number| {
        let name = customer_number(number);
        field(&execute(world, "customers", &name, &json!({ "external_id": name }))?, "/wallet")
    })?;
    for (number, wallets) in world.issuer.customers.chunks(BATCH_SIZE).enumerate() {
        let top_up =
            |it| json!({ "top_up": { "customer": it, "token": "USD", "amount": dollars(FUNDS) } });
        let items: Vec<Value> = wallets.iter().map(top_up).collect();
        execute(world, "batches", &format!("top-ups-{number}"), &json!({ "items": items }))?;
        wallets.iter().for_each(|it| lock(&world.model).dollars.pay(treasury, *it, FUNDS));
    }
    Ok(())
}

/// Makes one payment with an order number, which may lack the funds or be sent a second time.
/// Returns the number of payments made.
pub fn sell(world: &World) -> CliResult<u64> {
    let Issuer { customers, bank, seed, next_sale, .. } = &world.issuer;
    let number = next_sale.fetch_add(1, Ordering::Relaxed);
    let mut rng = SeededRng::new(seed.wrapping_add(number));
    let count = customers.len() as u64;
    let payer = rng.below(count);
    let [payer, payee] = [payer, (payer + 1 + rng.below(count - 1)) % count].map(|it| it as usize);
    let is_affordable = rng.below(200) > 0;
    let cents = if is_affordable { 1 + rng.below(20_000) } else { 1_000 * FUNDS };
    let name = sale_number(number);
    let body = json!({
        "from": customer_number(payer), "to": customer_number(payee), "token": "USD",
        "amount": dollars(cents), "external_id": name,
    });
    let require_refusal = |key: &str, code: &str| match request(world, "payments", key, &body)? {
        (422, answer) if field::<String>(&answer, "/code")? == code => Ok(()),
        (status, answer) => Err(failure(format!("{key} got {status} instead of {code}: {answer}"))),
    };
    if !is_affordable {
        require_refusal(&name, "insufficient_funds")?;
        lock(&world.model).declined_sales.push(number);
        return Ok(0);
    }
    execute(world, "payments", &name, &body)?;
    let wallet = |at: usize| customers.get(at).copied().ok_or_else(|| failure("no such customer"));
    {
        let mut model = lock(&world.model);
        model.dollars.pay(wallet(payer)?, wallet(payee)?, cents);
        model.dollars.pay(wallet(payer)?, *bank, fee(cents));
        model.sales.push((number, cents));
    }
    if rng.below(50) == 0 {
        require_refusal(&format!("{name}-second-click"), "external_id_taken")?;
    }
    Ok(1)
}

/// Offers more payments than the deployment can take, for `duration`. Returns how many were made.
pub fn peak(world: &World, duration: Duration) -> CliResult<u64> {
    let until = Instant::now() + duration;
    let client = |_| {
        let sales = std::iter::from_fn(|| (Instant::now() < until).then(|| sell(world)));
        sales.sum::<CliResult<u64>>()
    };
    Ok(on_threads(PEAK_CLIENTS, PEAK_CLIENTS, client)?.into_iter().sum())
}
