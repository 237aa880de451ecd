//! Shared test harness: a small ledger, its node on a real or faulty disk, a model of what was
//! acknowledged, and a raw HTTP client.
#![allow(missing_docs, dead_code)] // Each test uses a part.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing, clippy::panic)]

use kanjo_api::{BatchSubmitResponse, SubmitOutcome, frames};
use kanjo_client::{Client, ClientError, Limits, TransactionBuilder};
use kanjo_node::clock::{Clock, Reading, SystemClock};
use kanjo_node::{Config, RunningNode, StartError, audit};
use kanjo_store::disk::{Disk, RealDisk};
use kanjo_types::genesis::{
    Cluster, GENESIS_VERSION, GenesisToken, GenesisUser, GenesisWallet, Rules, Voter,
};
use kanjo_types::quota::{QUOTA_MAX, Quotas};
use kanjo_types::signature::{KeyKind, SecretKey};
use kanjo_types::{
    Access, Amount, ChainId, Genesis, Operation, Policy, PublicKey, ResultCode, SignedTransaction,
    TokenId, TransactionId, UserId, WalletId, codec,
};
use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::time::Duration;

pub mod cluster;
pub mod forgery;
pub mod money;

pub const VSM: TokenId = TokenId(1);
pub const JPY: TokenId = TokenId(2);
/// The genesis balance of each wallet in each of the two tokens.
pub const GENESIS_BALANCE: u128 = 1_000_000;
pub const VOTE_SECRET: [u8; 32] = [77; 32];
/// A cache so small that most tests evict rows and read them again.
pub const CACHE_BYTES: usize = 256 << 10;

/// The start time of tests that use a manual clock.
pub const NOON: u64 = 1_800_000_000_000;

/// Clocks that are set by the test.
pub struct ManualClock {
    time_ms: AtomicU64,
    error_ms: AtomicI64,
    boot: AtomicU64,
}

impl ManualClock {
    pub fn at(now_ms: u64) -> Arc<Self> {
        Arc::new(Self { time_ms: now_ms.into(), error_ms: 0.into(), boot: 0.into() })
    }

    /// Sets the true time, which both the wall clock and the monotonic clock follow.
    pub fn set(&self, now_ms: u64) {
        self.time_ms.store(now_ms, Ordering::Relaxed);
    }

    /// Makes the wall clock wrong by `error_ms`.
    pub fn set_error(&self, error_ms: i64) {
        self.error_ms.store(error_ms, Ordering::Relaxed);
    }

    pub fn reboot(&self) {
        self.boot.fetch_add(1, Ordering::Relaxed);
    }
}

impl Clock for ManualClock {
    fn read(&self) -> Reading {
        let monotonic_ms = self.time_ms.load(Ordering::Relaxed);
        let wall_ms = monotonic_ms.saturating_add_signed(self.error_ms.load(Ordering::Relaxed));
        Reading { wall_ms, monotonic_ms }
    }

    fn boot_id(&self) -> Option<String> {
        Some(self.boot.load(Ordering::Relaxed).to_string())
    }
}

/// Returns the Ed25519 key with this seed.
pub fn key(seed: u64) -> SecretKey {
    let mut bytes = [5u8; 32];
    bytes[..8].copy_from_slice(&seed.to_le_bytes());
    SecretKey::from_seed(KeyKind::Ed25519, bytes).expect("any 32 bytes are an Ed25519 key")
}

pub fn access(seed: u64) -> Access {
    Access::Single(key(seed).public())
}

/// A ledger in a temporary directory, with a few users that have one wallet each.
pub struct TestLedger {
    pub dir: tempfile::TempDir,
    pub genesis: Genesis,
    pub chain: ChainId,
    pub users: Vec<UserId>,
    pub wallets: Vec<WalletId>,
}

pub fn genesis(name: &str, accounts: u64, vote_secret: [u8; 32]) -> Genesis {
    let vote = SecretKey::from_seed(KeyKind::Ed25519, vote_secret).expect("a key").public();
    let PublicKey::Ed25519(vote) = vote else { unreachable!("an Ed25519 key") };
    let token = |symbol: &str, decimals| GenesisToken {
        symbol: symbol.to_owned(),
        name: symbol.to_owned(),
        decimals,
        issuer: "u0".to_owned(),
        policy: Policy::default(),
    };
    let both = ["JPY", "VSM"].map(|symbol| (symbol.to_owned(), Amount(GENESIS_BALANCE)));
    Genesis {
        version: GENESIS_VERSION,
        name: name.to_owned(),
        time_ms: 1_700_000_000_000,
        rules: Rules {
            replay_window_ms: 86_400_000,
            idempotency_window_ms: 86_400_000,
            open_registration: true,
            open_tokens: false,
            contracts: None,
            operators: vec!["u0".to_owned()],
            quotas: Quotas { log_bytes: QUOTA_MAX, ..Quotas::DEFAULT },
        },
        voters: vec![Voter::standalone("node-1", vote)],
        cluster: Cluster::default(),
        users: (0..accounts)
            .map(|n| GenesisUser { name: format!("u{n}"), access: access(n) })
            .collect(),
        tokens: vec![token("VSM", 6), token("JPY", 0)],
        wallets: (0..accounts)
            .map(|n| GenesisWallet {
                owner: format!("u{n}"),
                number: 0,
                balances: both.iter().cloned().collect(),
            })
            .collect(),
    }
}

impl TestLedger {
    pub fn new(accounts: u64) -> Self {
        Self::named("Test ledger", accounts)
    }

    /// Creates a ledger whose chain id differs from those with other names.
    pub fn named(name: &str, accounts: u64) -> Self {
        Self::of(genesis(name, accounts, VOTE_SECRET))
    }

    pub fn of(genesis: Genesis) -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        kanjo_node::persist::data::create(&dir.path().join("data"), &genesis, VOTE_SECRET)
            .expect("a new ledger");
        // `Genesis::user_id` would hash the whole genesis again for each account.
        let chain = genesis.chain_id();
        let users: Vec<_> =
            genesis.users.iter().map(|user| UserId::derive(chain, &user.access, 0)).collect();
        let wallets = users.iter().map(|user| WalletId::derive(chain, *user, 0)).collect();
        Self { dir, genesis, chain, users, wallets }
    }

    pub fn data(&self) -> PathBuf {
        self.dir.path().join("data")
    }

    pub fn log_dir(&self) -> PathBuf {
        self.data().join("log")
    }

    /// Returns a configuration with small segments, a small cache and frequent flushes, so that
    /// short tests exercise them.
    pub fn config(&self) -> Config {
        let mut config = Config::new(self.data());
        config.binary_hash = Some(kanjo_types::Hash([1; 32]));
        config.listen = SocketAddr::from(([127, 0, 0, 1], 0));
        config.block_interval_ms = 1;
        config.segment_bytes = 48 << 10;
        (config.cache_bytes, config.flush_interval_s) = (CACHE_BYTES, 1);
        config.verify_threads = 2;
        config
    }

    pub fn start(&self) -> RunningNode {
        kanjo_node::start(self.config()).expect("the node starts")
    }

    pub fn start_on(&self, disk: &(impl Disk + Clone + 'static)) -> RunningNode {
        self.try_start_on(disk).expect("the node starts")
    }

    pub fn try_start_on(
        &self,
        disk: &(impl Disk + Clone + 'static),
    ) -> Result<RunningNode, StartError> {
        kanjo_node::start_with(self.config(), Arc::new(disk.clone()), Arc::new(SystemClock))
    }

    pub fn start_with_clock(&self, clock: Arc<dyn Clock>) -> RunningNode {
        kanjo_node::start_with(self.config(), Arc::new(RealDisk), clock).expect("the node starts")
    }

    /// Asserts that the stopped node passes the audit.
    pub fn assert_audit_clean(&self, disk: Arc<dyn Disk>) -> audit::Report {
        let report = audit::verify_on(&self.data(), disk, &mut |_| {}).expect("audited");
        assert!(report.ok, "the audit found {:?}", report.first_error);
        report
    }

    pub fn draft(&self, author: usize) -> TransactionBuilder {
        TransactionBuilder::new(self.chain, self.users[author])
    }

    pub fn transfer(&self, from: usize, to: usize, amount: u128) -> Operation {
        transfer(self.wallets[from], self.wallets[to], amount)
    }

    pub fn pay(&self, from: usize, to: usize, amount: u128) -> SignedTransaction {
        self.sign(from, vec![self.transfer(from, to, amount)])
    }

    pub fn sign(&self, author: usize, operations: Vec<Operation>) -> SignedTransaction {
        let draft = self.draft(author).operations(operations);
        draft.sign(&key(author as u64)).expect("a transaction")
    }

    /// Returns the VSM balances of the genesis wallets.
    pub fn balances(&self, client: &Client) -> Vec<u128> {
        self.wallets.iter().map(|wallet| balance(client, *wallet, VSM)).collect()
    }
}

pub fn transfer(from: WalletId, to: WalletId, amount: u128) -> Operation {
    Operation::Transfer {
        token: VSM,
        from,
        to,
        amount: Amount(amount),
        reference: "test".to_owned(),
    }
}

pub fn balance(client: &Client, wallet: WalletId, token: TokenId) -> u128 {
    let view = client.wallet(wallet).expect("a wallet");
    view.balances.iter().find(|held| held.token == token).map_or(0, |held| held.balance.gain())
}

/// Returns a client that does not retry.
pub fn client(node: &RunningNode) -> Client {
    client_at(node.address())
}

pub fn client_at(address: SocketAddr) -> Client {
    let limits = Limits { attempts: 1, ..Limits::default() };
    Client::with_limits(&format!("http://{address}"), limits).expect("a client")
}

/// Returns a client with the local admin key of the node that runs in `data`.
pub fn admin(data: &std::path::Path) -> Client {
    let dir = kanjo_auth::AuthDir::of(data);
    let local = kanjo_auth::LocalApi::read(&dir).expect("a node has run");
    let auth = local.auth(&dir.admin_key()).expect("an admin key");
    Client::with_auth(&local.url, Limits::default(), &auth).expect("a client")
}

pub fn framed(transactions: &[SignedTransaction]) -> Vec<u8> {
    let mut bytes = Vec::new();
    for transaction in transactions {
        frames::append(&codec::to_bytes(transaction), &mut bytes);
    }
    bytes
}

pub fn submit_all(client: &Client, transactions: &[SignedTransaction]) -> Vec<SubmitOutcome> {
    let BatchSubmitResponse { outcomes } =
        client.submit_frames(&framed(transactions)).expect("an answer to frames");
    assert_eq!(outcomes.len(), transactions.len(), "one outcome for each");
    outcomes
}

/// A reference model: the transactions that were acknowledged, those with an unknown outcome, and
/// the balances that follow.
#[derive(Default)]
pub struct Model {
    pub acknowledged: Vec<(SignedTransaction, SubmitOutcome)>,
    pub unknown: Vec<SignedTransaction>,
}

pub fn is_recorded(outcome: &SubmitOutcome) -> bool {
    matches!(outcome, SubmitOutcome::Recorded { .. })
}

pub fn succeeded(outcome: &SubmitOutcome) -> bool {
    matches!(outcome, SubmitOutcome::Recorded { result: ResultCode::Ok, .. })
}

/// Returns the outcome that a repeat of a recorded transaction gets.
pub fn as_replayed(first: &SubmitOutcome) -> SubmitOutcome {
    with_replayed(first, true)
}

fn with_replayed(outcome: &SubmitOutcome, value: bool) -> SubmitOutcome {
    let mut outcome = outcome.clone();
    let SubmitOutcome::Recorded { replayed, .. } = &mut outcome else { panic!("{outcome:?}") };
    *replayed = value;
    outcome
}

/// Looks up a transaction's outcome; `None` if the ledger does not have it.
pub fn look_up(client: &Client, id: TransactionId) -> Option<SubmitOutcome> {
    match client.transaction(id) {
        Ok(view) => {
            assert_eq!(view.id, id);
            Some(view.outcome())
        }
        Err(error) if error.is_not_found() => None,
        Err(error) => panic!("looking up {id}: {error}"),
    }
}

impl Model {
    /// Submits a transaction and records the result.
    pub fn submit(
        &mut self,
        client: &Client,
        transaction: SignedTransaction,
    ) -> Result<SubmitOutcome, ClientError> {
        let outcome = client.submit(&transaction);
        match &outcome {
            Ok(outcome) => self.acknowledged.push((transaction, outcome.clone())),
            Err(ClientError::Refused { body, .. }) if body.code != "outcome_unknown" => {}
            Err(_) => self.unknown.push(transaction),
        }
        outcome
    }

    pub fn merge(&mut self, other: Self) {
        self.acknowledged.extend(other.acknowledged);
        self.unknown.extend(other.unknown);
    }

    /// Checks the ledger against the model: acknowledged transactions are recorded as acknowledged,
    /// the others fully or not at all, resubmission is idempotent, and the balances match.
    pub fn check(&mut self, ledger: &TestLedger, client: &Client) {
        for (transaction, outcome) in &self.acknowledged {
            let id = transaction.body.id();
            let found = look_up(client, id);
            assert_eq!(found, Some(with_replayed(outcome, false)), "acknowledged transaction {id}");
        }
        for transaction in std::mem::take(&mut self.unknown) {
            let before = look_up(client, transaction.body.id());
            let again = client.submit(&transaction);
            match (before, again) {
                (Some(before), again) => {
                    assert_eq!(again.expect("the earlier outcome"), as_replayed(&before));
                    self.acknowledged.push((transaction, before));
                }
                (None, again) => {
                    let again =
                        again.expect("a transaction that was never recorded is accepted now");
                    self.acknowledged.push((transaction, again));
                }
            }
        }
        assert_eq!(
            ledger.balances(client),
            self.balances(ledger),
            "balances follow from the model"
        );
        let supply = client.token(VSM).expect("a token").supply.0;
        assert_eq!(supply, GENESIS_BALANCE * ledger.wallets.len() as u128, "supply adds up");
    }

    pub fn balances(&self, ledger: &TestLedger) -> Vec<u128> {
        let mut held: BTreeMap<WalletId, u128> =
            ledger.wallets.iter().map(|wallet| (*wallet, GENESIS_BALANCE)).collect();
        // Order does not affect the sums: intermediate values may wrap, but the result is exact.
        for (transaction, outcome) in self.acknowledged.iter().filter(|(_, o)| succeeded(o)) {
            for operation in &transaction.body.operations {
                let Operation::Transfer { from, to, amount, token: VSM, .. } = operation else {
                    panic!("the model knows transfers of VSM only: {outcome:?}")
                };
                let payer = held.entry(*from).or_default();
                *payer = payer.wrapping_sub(amount.0);
                let payee = held.entry(*to).or_default();
                *payee = payee.wrapping_add(amount.0);
            }
        }
        ledger.wallets.iter().map(|wallet| held[wallet]).collect()
    }
}

/// Sends payments from several threads until each has sent `count` or the node keeps refusing.
/// Every third transaction has five transfers.
pub fn load(ledger: &TestLedger, node: &RunningNode, threads: usize, count: usize) -> Model {
    load_until(ledger, node, threads, count, &AtomicBool::new(false))
}

/// Runs [`load`] until `stop_flag` is set.
pub fn load_until(
    ledger: &TestLedger,
    node: &RunningNode,
    threads: usize,
    count: usize,
    stop_flag: &AtomicBool,
) -> Model {
    load_at(ledger, node.address(), threads, count, stop_flag)
}

pub fn load_at(
    ledger: &TestLedger,
    address: SocketAddr,
    threads: usize,
    count: usize,
    stop_flag: &AtomicBool,
) -> Model {
    let mut model = Model::default();
    std::thread::scope(|scope| {
        let work = |thread: usize| {
            let client = client_at(address);
            let mut model = Model::default();
            let (accounts, mut refused) = (ledger.wallets.len(), 0);
            for n in 0..count {
                let payer = (thread + n) % accounts;
                let legs = if n % 3 == 2 { 5 } else { 1 };
                let legs = (1..=legs).map(|leg| {
                    let payee = (payer + 1 + leg % (accounts - 1)) % accounts;
                    ledger.transfer(payer, payee, (n % 7 + leg) as u128)
                });
                let payment = ledger.sign(payer, legs.collect());
                refused += usize::from(model.submit(&client, payment).is_err());
                if refused > 3 || stop_flag.load(Ordering::Relaxed) {
                    break;
                }
            }
            model
        };
        let handles: Vec<_> =
            (0..threads).map(|thread| scope.spawn(move || work(thread))).collect();
        handles.into_iter().for_each(|handle| model.merge(handle.join().expect("a load thread")));
    });
    model
}

/// Polls until `holds` returns `true`; panics after about 20 seconds.
pub fn wait_until(what: &str, holds: impl Fn() -> bool) {
    for _ in 0..2_000 {
        if holds() {
            return;
        }
        std::thread::sleep(Duration::from_millis(10));
    }
    panic!("timed out waiting until {what}");
}

/// Runs `work` on its own thread and panics if it hangs.
pub fn with_timeout<T: Send + 'static>(what: &str, work: impl FnOnce() -> T + Send + 'static) -> T {
    let (done, ended) = std::sync::mpsc::channel();
    std::thread::spawn(move || done.send(work()));
    ended.recv_timeout(Duration::from_secs(60)).unwrap_or_else(|_| panic!("{what} hangs"))
}

/// A raw HTTP response.
#[derive(Debug)]
pub struct HttpResponse {
    pub status: u16,
    /// The status line and the headers.
    pub head: String,
    pub body: Vec<u8>,
}

impl HttpResponse {
    pub fn header(&self, name: &str) -> Option<&str> {
        self.head.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
    }

    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    pub fn json(&self) -> serde_json::Value {
        serde_json::from_slice(&self.body)
            .unwrap_or_else(|error| panic!("{error}: HTTP {} {}", self.status, self.text()))
    }

    /// Returns the code of an error response, after checking that it also has a message.
    pub fn code(&self) -> String {
        let json = self.json();
        let message = json["detail"].as_str().expect("a detail");
        assert_eq!(json["status"], self.status);
        assert!(
            message.len() > 10 && message.ends_with(['.', ')', ';', '"']) || message.len() > 20
        );
        json["code"].as_str().expect("a code").to_owned()
    }

    pub fn field(&self) -> String {
        self.json()["field"].as_str().expect("a field").to_owned()
    }
}

/// Sends one request on a new connection.
pub fn request(
    address: SocketAddr,
    method: &str,
    path: &str,
    headers: &[(&str, &str)],
    body: &[u8],
) -> HttpResponse {
    let mut head = format!("{method} {path} HTTP/1.1\r\nhost: {address}\r\nconnection: close\r\n");
    for (name, value) in headers {
        head.push_str(&format!("{name}: {value}\r\n"));
    }
    head.push_str(&format!("content-length: {}\r\n\r\n", body.len()));
    let mut stream = TcpStream::connect(address).expect("a connection");
    stream.set_read_timeout(Some(Duration::from_secs(60))).expect("a timeout");
    stream.write_all(head.as_bytes()).expect("the head is sent");
    // A server may refuse before it has read everything.
    let _ = stream.write_all(body);
    let mut answer = Vec::new();
    let _ = stream.read_to_end(&mut answer);
    parse_response(&answer)
}

fn parse_response(bytes: &[u8]) -> HttpResponse {
    let split = bytes.windows(4).position(|window| window == b"\r\n\r\n");
    let split = split.unwrap_or_else(|| panic!("no HTTP response in {} bytes", bytes.len()));
    let head = String::from_utf8_lossy(&bytes[..split]).into_owned();
    let status = head.split(' ').nth(1).and_then(|status| status.parse().ok()).expect("a status");
    let rest = &bytes[split + 4..];
    let body =
        if head.contains("transfer-encoding: chunked") { unchunk(rest) } else { rest.to_vec() };
    HttpResponse { status, head, body }
}

fn unchunk(mut rest: &[u8]) -> Vec<u8> {
    let mut body = Vec::new();
    while let Some(end) = rest.windows(2).position(|window| window == b"\r\n") {
        let size = usize::from_str_radix(String::from_utf8_lossy(&rest[..end]).trim(), 16);
        let size = size.unwrap_or(0).min(rest.len() - end - 2);
        if size == 0 {
            break;
        }
        body.extend_from_slice(&rest[end + 2..end + 2 + size]);
        rest = rest.get(end + 4 + size..).unwrap_or_default();
    }
    body
}

pub fn get(address: SocketAddr, path: &str) -> HttpResponse {
    request(address, "GET", path, &[], b"")
}

pub fn post_json(address: SocketAddr, body: &[u8]) -> HttpResponse {
    request(address, "POST", "/v1/transactions", &[("content-type", "application/json")], body)
}

pub fn post_binary(address: SocketAddr, body: &[u8]) -> HttpResponse {
    let headers = [("content-type", "application/octet-stream"), ("accept", "application/json")];
    request(address, "POST", "/v1/transactions", &headers, body)
}

/// Returns the files in a real directory whose names end with `ending`.
pub fn files_in(dir: &Path, ending: &str) -> Vec<PathBuf> {
    let mut found: Vec<PathBuf> = std::fs::read_dir(dir)
        .expect("a directory")
        .map(|entry| entry.expect("an entry").path())
        .filter(|path| path.to_string_lossy().ends_with(ending))
        .collect();
    found.sort();
    found
}
