//! Crash recovery test: kills the real node with SIGKILL at random times, under load and during
//! start-up. Every acknowledged transaction must survive with the same outcome, and none may be
//! applied partially or twice.
//!
//! `cargo xtask e2e crash` runs 200 rounds, or `KANJO_CRASH_ROUNDS`. `KANJO_CRASH_SEED` replays a
//! run's random choices, including the kill times, but not the node's progress at those times.

use kanjo_api::SubmitOutcome;
use kanjo_cli_devnet::load::drive;
use kanjo_cli_devnet::load::submit;
use kanjo_cli_kit::process::{Process, node_command};
use kanjo_client::{Client, ClientError, Limits, Page, TransactionBuilder};
use kanjo_harness::{WAIT_TIMEOUT, program, wait};
use kanjo_proof::{Fact, ProofFile};
use kanjo_store::faults::SeededRng;
use kanjo_store::state::stored_height;
use kanjo_types::genesis::{
    Cluster, GENESIS_VERSION, GenesisToken, GenesisUser, GenesisWallet, Rules, Voter,
};
use kanjo_types::quota::{QUOTA_MAX, Quotas};
use kanjo_types::signature::{KeyKind, SecretKey};
use kanjo_types::{
    Access, Amount, ChainId, Genesis, Hash, Operation, Policy, PublicKey, ResultCode,
    SignedTransaction, TokenId, TransactionId, UserId, WalletId,
};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

const ACCOUNTS: u64 = 8;
const INITIAL_BALANCE: u128 = 1_000_000_000;
const TOO_MUCH: u128 = u128::MAX / 2;
const TOKEN: TokenId = TokenId(1);
const VOTE_SECRET: [u8; 32] = [91; 32];
const THREADS: u64 = 3;
/// Rounds after which a new ledger is created, so that first starts are killed too and audits stay
/// short.
const ROUNDS_PER_LEDGER: u64 = 50;
const ROUNDS_PER_AUDIT: u64 = 25;
/// Maximum number of transactions looked up individually per round. The rest are checked by block.
const LOOKUPS_MAX: usize = 400;

fn key(seed: u64) -> SecretKey {
    let mut bytes = [9u8; 32];
    bytes[..8].copy_from_slice(&seed.to_le_bytes());
    SecretKey::from_seed(KeyKind::Ed25519, bytes).expect("any 32 bytes are an Ed25519 key")
}

fn access(seed: u64) -> Access {
    Access::Single(key(seed).public())
}

/// A ledger under test, with its keys and its model.
struct Ledger {
    data: PathBuf,
    genesis: Genesis,
    chain: ChainId,
    users: Vec<UserId>,
    wallets: Vec<WalletId>,
    keys: Vec<SecretKey>,
    next_number: AtomicU64,
    model: Model,
}

/// The expected state, derived from the acknowledged transactions.
#[derive(Default)]
struct Model {
    balances: BTreeMap<WalletId, u128>,
    users: BTreeSet<UserId>,
    supply: u128,
    /// Number of recorded transactions, including failed ones.
    recorded: u64,
    /// Transactions acknowledged in the latest round.
    acknowledged: Vec<(SignedTransaction, SubmitOutcome)>,
    /// A sample of acknowledged transactions from earlier rounds.
    sampled: Vec<(SignedTransaction, SubmitOutcome)>,
    /// Transactions that were sent but got no response.
    unknown: Vec<SignedTransaction>,
    /// Final headers, and below them proofs, obtained before earlier kills.
    headers: Vec<(u64, Hash)>,
    proofs: Vec<String>,
    checked_to: u64,
}

fn new_genesis(name: &str) -> Genesis {
    let vote = SecretKey::from_seed(KeyKind::Ed25519, VOTE_SECRET).expect("a key").public();
    let PublicKey::Ed25519(vote) = vote else { unreachable!("an Ed25519 key") };
    let user = |n: u64| GenesisUser { name: format!("u{n}"), access: access(n) };
    let wallet = |n: u64| GenesisWallet {
        owner: format!("u{n}"),
        number: 0,
        balances: BTreeMap::from([("VSM".to_owned(), Amount(INITIAL_BALANCE))]),
    };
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
            // A long run registers any number of users, and makes any number of payments.
            quotas: Quotas { users: QUOTA_MAX, log_bytes: QUOTA_MAX, ..Quotas::DEFAULT },
        },
        voters: vec![Voter::standalone("node-1", vote)],
        cluster: Cluster::default(),
        users: (0..ACCOUNTS).map(user).collect(),
        tokens: vec![GenesisToken {
            symbol: "VSM".to_owned(),
            name: "Versum".to_owned(),
            decimals: 6,
            issuer: "u0".to_owned(),
            policy: Policy::default(),
        }],
        wallets: (0..ACCOUNTS).map(wallet).collect(),
    }
}

impl Ledger {
    fn new(data: PathBuf, name: &str) -> Self {
        let genesis = new_genesis(name);
        kanjo_node::persist::data::create(&data, &genesis, VOTE_SECRET).expect("a new ledger");
        kanjo_cli_operate::first_key::mark_development(&data).expect("an open ledger");
        let names = (0..ACCOUNTS).map(|n| format!("u{n}"));
        let wallets: Vec<WalletId> =
            names.clone().filter_map(|name| genesis.wallet_id(&name, 0)).collect();
        let model = Model {
            balances: wallets.iter().map(|wallet| (*wallet, INITIAL_BALANCE)).collect(),
            supply: INITIAL_BALANCE * u128::from(ACCOUNTS),
            ..Model::default()
        };
        Self {
            data,
            chain: genesis.chain_id(),
            users: names.filter_map(|name| genesis.user_id(&name)).collect(),
            wallets,
            keys: (0..ACCOUNTS).map(key).collect(),
            genesis,
            next_number: AtomicU64::new(1_000),
            model,
        }
    }

    fn sign(&self, author: usize, operations: Vec<Operation>) -> SignedTransaction {
        let draft = TransactionBuilder::new(self.chain, self.users[author]).operations(operations);
        draft.sign(&self.keys[author]).expect("a transaction")
    }

    fn transfer(&self, from: usize, to: WalletId, amount: u128) -> Operation {
        Operation::Transfer {
            token: TOKEN,
            from: self.wallets[from],
            to,
            amount: Amount(amount),
            reference: String::new(),
        }
    }

    fn payment(&self, rng: &mut SeededRng, amount_max: u64) -> SignedTransaction {
        let from = rng.below(ACCOUNTS) as usize;
        let to = (from + 1 + rng.below(ACCOUNTS - 1) as usize) % ACCOUNTS as usize;
        let amount = u128::from(1 + rng.below(amount_max));
        self.sign(from, vec![self.transfer(from, self.wallets[to], amount)])
    }

    /// Builds a transaction with many transfers. One in three fails at its last transfer.
    fn batch(&self, rng: &mut SeededRng) -> SignedTransaction {
        let from = rng.below(ACCOUNTS) as usize;
        let mut legs: Vec<Operation> = (0..2 + rng.below(200) as usize)
            .map(|leg| {
                let to = (from + 1 + leg % (ACCOUNTS as usize - 1)) % ACCOUNTS as usize;
                self.transfer(from, self.wallets[to], 1 + leg as u128)
            })
            .collect();
        if rng.below(3) == 0 {
            let to = self.wallets[(from + 1) % ACCOUNTS as usize];
            legs.push(self.transfer(from, to, TOO_MUCH));
        }
        self.sign(from, legs)
    }

    /// Builds a transaction that registers a user, opens a wallet and funds it.
    fn new_user(&self, rng: &mut SeededRng) -> SignedTransaction {
        let number = self.next_number.fetch_add(1, Ordering::Relaxed);
        let sponsor = rng.below(ACCOUNTS) as usize;
        let user = UserId::derive(self.chain, &access(sponsor as u64), number);
        let wallet = WalletId::derive(self.chain, user, 0);
        let operations = vec![
            Operation::CreateUser { access: access(sponsor as u64), number },
            Operation::CreateWallet { owner: user, number: 0 },
            self.transfer(sponsor, wallet, 1 + u128::from(rng.below(50))),
        ];
        self.sign(sponsor, operations)
    }

    fn issue(&self, rng: &mut SeededRng) -> SignedTransaction {
        let to = self.wallets[rng.below(ACCOUNTS) as usize];
        let amount = Amount(1 + u128::from(rng.below(1_000)));
        let redeem = Operation::Redeem { token: TOKEN, from: self.wallets[0], amount: Amount(3) };
        self.sign(0, vec![Operation::Issue { token: TOKEN, to, amount }, redeem])
    }

    /// Picks a load thread's next request: one transaction or several.
    fn next_request(&self, rng: &mut SeededRng) -> Vec<SignedTransaction> {
        match rng.below(12) {
            0..=3 => vec![self.payment(rng, 500)],
            4..=6 => (0..2 + rng.below(30)).map(|_| self.payment(rng, 500)).collect(),
            7 | 8 => vec![self.batch(rng)],
            9 => {
                let from = rng.below(ACCOUNTS) as usize;
                let to = self.wallets[(from + 1) % ACCOUNTS as usize];
                vec![self.sign(from, vec![self.transfer(from, to, TOO_MUCH)])]
            }
            10 => vec![self.new_user(rng), self.payment(rng, 9)],
            _ => vec![self.issue(rng)],
        }
    }

    /// Sends the connection's next request. Breaks once the node has died.
    fn send(&self, connection: &mut Connection) -> ControlFlow<()> {
        let transactions = self.next_request(&mut connection.rng);
        match submit(&connection.client, &transactions) {
            Ok(outcomes) => {
                assert_eq!(outcomes.len(), transactions.len());
                connection.acknowledged.extend(transactions.into_iter().zip(outcomes));
                ControlFlow::Continue(())
            }
            Err(error) => {
                assert!(
                    error.is_temporary() || matches!(error, ClientError::BadResponse { .. }),
                    "{error}"
                );
                connection.unknown.extend(transactions);
                ControlFlow::Break(())
            }
        }
    }
}

/// One connection of the load, with what it has sent.
struct Connection {
    client: Client,
    rng: SeededRng,
    acknowledged: Vec<(SignedTransaction, SubmitOutcome)>,
    unknown: Vec<SignedTransaction>,
}

/// Starts the node without waiting until it listens. With a flush interval of 0, a kill under load
/// mostly hits a flush; otherwise it leaves more blocks to redo.
fn spawn(data: &Path, flush_interval_s: u64) -> Process {
    let mut command = node_command(Command::new(program()), data);
    command.args(["--listen", "127.0.0.1:0", "--verify-threads", "2"]);
    command.args(["--segment-bytes", "131072", "--cache-mib", "1"]);
    command.args(["--flush-interval-s", &flush_interval_s.to_string()]);
    let log = data.with_extension("stderr");
    Process::spawn("the node", command, Some(&log)).expect("the node is spawned")
}

/// Starts the node and waits until it listens.
fn start(data: &Path, flush_interval_s: u64) -> Process {
    let mut node = spawn(data, flush_interval_s);
    if let Err(error) = node.wait_ready(WAIT_TIMEOUT) {
        let stderr = std::fs::read_to_string(data.with_extension("stderr"));
        panic!("{}\n{}", error.message, stderr.unwrap_or_default());
    }
    node
}

/// Returns a client without retries, which would hide lost responses.
fn client(node: &Process) -> Client {
    let limits = Limits { attempts: 1, ..Limits::default() };
    Client::with_limits(node.api().expect("an address"), limits).expect("a client")
}

fn assert_replayed(client: &Client, transaction: &SignedTransaction, first: &SubmitOutcome) {
    let mut expected = first.clone();
    if let SubmitOutcome::Recorded { replayed, .. } = &mut expected {
        *replayed = true;
    }
    assert_eq!(client.submit(transaction), Ok(expected));
}

fn look_up(client: &Client, id: TransactionId) -> Option<SubmitOutcome> {
    let mut answer = None;
    // After a kill, the node indexes its newest blocks again in the background.
    wait("the index has caught up", || {
        let answer = answer.insert(client.transaction(id));
        answer.as_ref().err().is_none_or(|error| error.code() != Some("index_behind"))
    });
    match answer.expect("an answer") {
        Ok(view) => Some(view.outcome()),
        Err(error) if error.is_not_found() => None,
        Err(error) => panic!("looking up {id}: {error}"),
    }
}

impl Model {
    /// Applies a recorded transaction to the model.
    fn apply(&mut self, chain: ChainId, transaction: &SignedTransaction, outcome: &SubmitOutcome) {
        let SubmitOutcome::Recorded { result, .. } = outcome else {
            panic!("nothing here is refused: {outcome:?}")
        };
        self.recorded += 1;
        if *result != ResultCode::Ok {
            assert_eq!(*result, ResultCode::InsufficientFunds, "nothing else fails");
            return;
        }
        // Outcomes may be applied out of order, so balances can wrap temporarily. The final sums
        // are exact.
        for operation in &transaction.body.operations {
            let mut change = |wallet: WalletId, change: u128| {
                let held = self.balances.entry(wallet).or_default();
                *held = held.wrapping_add(change);
            };
            match operation {
                Operation::CreateUser { access, number } => {
                    self.users.insert(UserId::derive(chain, access, *number));
                }
                Operation::CreateWallet { owner, number } => {
                    change(WalletId::derive(chain, *owner, *number), 0);
                }
                Operation::Issue { to, amount, .. } => {
                    change(*to, amount.0);
                    self.supply += amount.0;
                }
                Operation::Redeem { from, amount, .. } => {
                    change(*from, amount.0.wrapping_neg());
                    self.supply -= amount.0;
                }
                Operation::Transfer { from, to, amount, .. } => {
                    change(*from, amount.0.wrapping_neg());
                    change(*to, amount.0);
                }
                other => panic!("not sent here: {other:?}"),
            }
        }
    }
}

/// Asserts that none of the rows that an unrecorded transaction would create exist.
fn assert_no_effects(chain: ChainId, client: &Client, transaction: &SignedTransaction) {
    for operation in &transaction.body.operations {
        if let Operation::CreateUser { access, number } = operation {
            let user = UserId::derive(chain, access, *number);
            let error = client.user(user).expect_err("a partially applied transaction");
            assert!(error.is_not_found(), "{error}");
            let wallet = WalletId::derive(chain, user, 0);
            let error = client.wallet(wallet).expect_err("a partially applied transaction");
            assert!(error.is_not_found(), "{error}");
        }
    }
}

impl Ledger {
    /// Checks all invariants after a restart.
    fn check(&mut self, client: &Client, rng: &mut SeededRng, thoroughly: bool) {
        self.check_acknowledged(client);
        self.check_unknown(client);
        self.check_balances(client, rng, thoroughly);
        self.check_blocks(client);
        self.check_proofs(client);
    }

    fn check_acknowledged(&mut self, client: &Client) {
        let mut blocks: BTreeMap<u64, Vec<TransactionId>> = BTreeMap::new();
        let acknowledged = std::mem::take(&mut self.model.acknowledged);
        let each = acknowledged.len().div_ceil(LOOKUPS_MAX).max(1);
        for (number, (transaction, outcome)) in acknowledged.iter().enumerate() {
            let id = transaction.body.id();
            let SubmitOutcome::Recorded { id: acknowledged_id, height, position, .. } = outcome
            else {
                panic!("refused: {outcome:?}")
            };
            assert_eq!(*acknowledged_id, id);
            if number % each == 0 {
                let found = look_up(client, id);
                assert_eq!(found.as_ref(), Some(outcome), "acknowledged before the kill");
            }
            let ids = blocks.entry(*height).or_insert_with(|| {
                client.block(*height).expect("an acknowledged block").transactions
            });
            assert_eq!(ids.get(*position as usize), Some(&id), "at its acknowledged position");
            self.model.apply(self.chain, transaction, outcome);
        }
        for (transaction, outcome) in &self.model.sampled {
            let found = look_up(client, transaction.body.id());
            assert_eq!(found.as_ref(), Some(outcome), "acknowledged many kills ago");
        }
        for (transaction, outcome) in acknowledged.iter().rev().take(3) {
            assert_replayed(client, transaction, outcome);
        }
        self.model.sampled.extend(acknowledged.into_iter().take(2));
        self.model.sampled.truncate(60);
    }

    /// Checks that each transaction without a response was applied fully or not at all, and that
    /// resubmitting applies it exactly once.
    fn check_unknown(&mut self, client: &Client) {
        for (number, transaction) in std::mem::take(&mut self.model.unknown).iter().enumerate() {
            match look_up(client, transaction.body.id()) {
                Some(outcome) => {
                    assert_replayed(client, transaction, &outcome);
                    self.model.apply(self.chain, transaction, &outcome);
                }
                None => {
                    assert_no_effects(self.chain, client, transaction);
                    if number % 2 == 0 {
                        let outcome = client.submit(transaction).expect("accepted on resubmission");
                        self.model.apply(self.chain, transaction, &outcome);
                        assert_replayed(client, transaction, &outcome);
                    }
                }
            }
        }
    }

    fn check_balances(&self, client: &Client, rng: &mut SeededRng, thoroughly: bool) {
        let model = &self.model;
        let status = client.status().expect("a status");
        assert_eq!(status.transactions, model.recorded, "every transaction once");
        let token = client.token(TOKEN).expect("the token");
        assert_eq!(token.supply.0, model.supply, "issued - redeemed");
        let sum = model.balances.values().fold(0u128, |sum, held| sum.wrapping_add(*held));
        assert_eq!(sum, model.supply, "the model adds up");
        assert_eq!(
            status.rows.wallets as usize,
            model.balances.len(),
            "no missing or extra wallets"
        );
        assert_eq!(status.rows.users as usize, model.users.len() + ACCOUNTS as usize);
        for (wallet, held) in &model.balances {
            let looked_at = self.wallets.contains(wallet) || thoroughly || rng.below(20) == 0;
            if looked_at {
                let view = client.wallet(*wallet).expect("a wallet");
                let found = view.balances.first().map_or(0, |balance| balance.balance.gain());
                assert_eq!(found, *held, "balance of {wallet}");
            }
        }
    }

    /// Checks that heights are contiguous and that blocks link to their parents.
    fn check_blocks(&mut self, client: &Client) {
        let tip = client.status().expect("a status").height;
        let from = self.model.checked_to.max(tip.saturating_sub(900));
        let limit = Some((tip - from + 1) as usize);
        let page = client.blocks(Page { before: Some(tip + 1), limit }).expect("blocks");
        let heights: Vec<u64> = page.blocks.iter().rev().map(|block| block.height).collect();
        assert_eq!(heights, (from..=tip).collect::<Vec<_>>(), "no gaps");
        for block in page.blocks.iter().zip(page.blocks.iter().skip(1)).step_by(7) {
            let (newer, older) = block;
            let header = client.block(newer.height).expect("a block").header;
            assert_eq!(header.parents, vec![older.hash], "each block links to its parent");
            assert_eq!(header.hash(), newer.hash);
        }
        self.model.checked_to = tip;
    }

    /// Checks that headers and proofs from before the kill are consistent with the current ledger.
    fn check_proofs(&mut self, client: &Client) {
        let tip = client.status().expect("a status").height;
        for (height, hash) in &self.model.headers {
            assert_eq!(client.block(*height).expect("a final block").hash, *hash);
            if *height == tip {
                continue;
            }
            let text = client.proof_of_extension(*height, tip).expect("a proof");
            let file = ProofFile::from_json(&text).expect("a proof file");
            let statement = file.check(&self.genesis).expect("it checks");
            let Fact::Extends { earlier } = statement.fact else { panic!("{statement}") };
            assert_eq!((earlier.height, earlier.header), (*height, *hash));
            assert_eq!(statement.at.height, tip);
        }
        for text in &self.model.proofs {
            let file = ProofFile::from_json(text).expect("a proof file");
            let statement = file.check(&self.genesis).expect("a proof outlives the kill");
            let block = client.block(statement.at.height).expect("a final block");
            assert_eq!(block.hash, statement.at.header, "the proof's header is in the ledger");
        }
        let keep = |length: usize| length.saturating_sub(4);
        self.model.headers.drain(..keep(self.model.headers.len()));
        self.model.proofs.drain(..keep(self.model.proofs.len()));
    }

    /// Runs load from several threads and kills the node in the middle of it.
    fn load_and_kill(&mut self, mut node: Process, rng: &mut SeededRng) {
        let (stop, is_paying) = (AtomicBool::new(false), AtomicBool::new(false));
        let alive_ms = if rng.below(4) == 0 { rng.below(25) } else { 25 + rng.below(350) };
        let connection = |_| Connection {
            client: client(&node),
            rng: SeededRng::new(rng.next_u64()),
            acknowledged: Vec::new(),
            unknown: Vec::new(),
        };
        let connections = (0..THREADS).map(connection).collect();
        let (connections, seen) = std::thread::scope(|scope| {
            let load = scope.spawn(|| {
                drive(connections, None, |connection, _| {
                    is_paying.fetch_or(!connection.acknowledged.is_empty(), Ordering::Relaxed);
                    let is_over = stop.load(Ordering::Relaxed);
                    Ok(if is_over { ControlFlow::Break(()) } else { self.send(connection) })
                })
            });
            let client = client(&node);
            // On a slow machine, every kill could otherwise come before the first acknowledgement.
            while alive_ms >= 25 && !is_paying.load(Ordering::Relaxed) && !load.is_finished() {
                std::thread::sleep(Duration::from_millis(1));
            }
            std::thread::sleep(Duration::from_millis(alive_ms / 2));
            let status = client.status().ok();
            let seen = status.zip(client.proof_of_state(self.wallets[0], TOKEN, None).ok());
            std::thread::sleep(Duration::from_millis(alive_ms / 2));
            node.kill();
            stop.store(true, Ordering::Relaxed);
            (load.join().expect("the load thread").expect("the load"), seen)
        });
        if let Some((status, proof)) = seen {
            self.model.headers.push((status.height, status.header_hash));
            self.model.proofs.push(proof);
        }
        for connection in connections {
            self.model.acknowledged.extend(connection.acknowledged);
            self.model.unknown.extend(connection.unknown);
        }
    }

    fn verify(&self) {
        let output = Command::new(program())
            .args(["--json", "verify", "--cache-mib", "1", "--data"])
            .arg(&self.data)
            .output()
            .expect("the audit runs");
        let text = String::from_utf8_lossy(&output.stdout);
        assert!(output.status.success(), "{text}\n{}", String::from_utf8_lossy(&output.stderr));
        let report: serde_json::Value = serde_json::from_str(&text).expect("a report");
        assert_eq!(report["ok"], true, "{text}");
        assert_eq!(report["transactions"], self.model.recorded, "{text}");
    }
}

fn number_from_env(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |text| text.parse().expect("a number"))
}

fn crash(rounds: u64, seed: u64) {
    println!("{rounds} rounds, KANJO_CRASH_SEED={seed}");
    let dir = tempfile::tempdir().expect("a directory");
    let mut rng = SeededRng::new(seed);
    let (mut acknowledged, mut unknown, mut early_kills) = (0, 0, 0);
    let mut ledger = Ledger::new(dir.path().join("ledger-0"), "Crash 0");
    for round in 0..rounds {
        if round > 0 && round % ROUNDS_PER_LEDGER == 0 {
            let name = format!("ledger-{round}");
            ledger = Ledger::new(dir.path().join(&name), &name);
        }
        // Kill the node during start-up, including its very first start.
        for _ in 0..rng.below(3) {
            let mut node = spawn(&ledger.data, round % 2);
            std::thread::sleep(Duration::from_micros(rng.below(60_000)));
            node.kill();
            early_kills += 1;
        }
        let node = start(&ledger.data, round % 2);
        let last = round + 1 == rounds || (round + 1) % ROUNDS_PER_LEDGER == 0;
        ledger.check(&client(&node), &mut rng, last);
        ledger.load_and_kill(node, &mut rng);
        acknowledged += ledger.model.acknowledged.len();
        unknown += ledger.model.unknown.len();
        if last || (round + 1) % ROUNDS_PER_AUDIT == 0 {
            // Restart and resolve the unanswered transactions, so that the model is exact for the
            // audit.
            let mut node = start(&ledger.data, round % 2);
            ledger.check(&client(&node), &mut rng, last);
            node.kill();
            ledger.verify();
            println!(
                "round {}: {acknowledged} acknowledged, {unknown} in flight at a kill, \
                    {early_kills} kills during start-up, audit clean at {} transactions",
                round + 1,
                ledger.model.recorded
            );
        }
    }
    assert!(acknowledged > 0, "no payment was acknowledged, so none could be lost");
}

#[test]
fn a_few_kills_lose_nothing_acknowledged() {
    crash(5, number_from_env("KANJO_CRASH_SEED", 2));
}

#[test]
fn a_running_node_rebuilds_its_damaged_state_store() {
    let (dir, mut rng) = (tempfile::tempdir().expect("a directory"), SeededRng::new(3));
    let mut ledger = Ledger::new(dir.path().join("ledger"), "Damage");
    let mut node = start(&ledger.data, 0);
    let (client, log) = (client(&node), ledger.data.with_extension("stderr"));
    let mut register = |ledger: &mut Ledger| {
        let transaction = ledger.new_user(&mut rng);
        let outcome = client.submit(&transaction);
        match &outcome {
            Ok(outcome) => ledger.model.acknowledged.push((transaction, outcome.clone())),
            Err(_) => ledger.model.unknown.push(transaction),
        }
        outcome.is_ok()
    };
    assert!(register(&mut ledger));
    let state = ledger.data.join("state");
    wait("it has flushed", || stored_height(&state) == Some(1));
    kanjo_testing::damage_files(&state.join("tree/tables"));
    wait("the same process has rebuilt the store", || {
        assert_eq!(node.exit_status(), None);
        let log = std::fs::read_to_string(&log).expect("a log");
        register(&mut ledger) && log.contains("rebuilding the state store")
    });
    ledger.check(&client, &mut rng, true);
    node.stop(WAIT_TIMEOUT).expect("a clean stop");
    ledger.verify();
}

#[test]
#[ignore = "slow: cargo xtask e2e crash"]
fn hundreds_of_kills_lose_nothing_acknowledged() {
    let rounds = number_from_env("KANJO_CRASH_ROUNDS", 200);
    crash(rounds, number_from_env("KANJO_CRASH_SEED", 1));
}
