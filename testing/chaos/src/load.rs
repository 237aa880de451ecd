//! The workload: clients that pay continuously, each with its own failover order, and record
//! every response.

use crate::HarnessError;
use kanjo_api::SubmitOutcome;
use kanjo_cli_devnet::load::{Pace, drive};
use kanjo_cli_kit::error::CliResult;
use kanjo_cli_operate::init::{GenesisPlan, vsm_and_jpy};
use kanjo_client::{Client, ClientError, Limits, TransactionBuilder};
use kanjo_store::faults::SeededRng;
use kanjo_types::genesis::GenesisWallet;
use kanjo_types::signature::{KeyKind, SecretKey};
use kanjo_types::transaction::SignedTransaction;
use kanjo_types::{
    Access, Amount, ChainId, Genesis, Operation, ResultCode, TokenId, TransactionId, UserId,
    WalletId,
};
use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// Name of the operator in the genesis.
const OPERATOR: &str = "operator";
/// The token that is transferred.
pub(crate) const TOKEN: TokenId = TokenId(1);
/// Number of accounts that pay each other.
pub(crate) const ACCOUNTS: u64 = 24;
/// Initial balance of each account.
pub(crate) const INITIAL_BALANCE: u128 = 1_000_000_000;
/// An amount above any balance, so that the payment is recorded as failed.
const EXCESSIVE_AMOUNT: u128 = u128::MAX / 4;
/// Validity period of payments. Once it has passed, every outcome is certain.
pub(crate) const VALID_FOR: Duration = Duration::from_secs(25);

/// Requests per client before it is replaced by one with a new failover order.
const REQUESTS_PER_CLIENT: u32 = 50;
/// Mean number of payments in a request, rounded up.
const PAYMENTS_PER_REQUEST: u64 = 3;
/// Back-off after a failure.
const BACKOFF: Duration = Duration::from_millis(20);

fn key(number: u64) -> Result<SecretKey, HarnessError> {
    let mut bytes = [77u8; 32];
    let (low, _) = bytes.split_at_mut(8);
    low.copy_from_slice(&number.to_le_bytes());
    let key = SecretKey::from_seed(KeyKind::Ed25519, bytes);
    key.map_err(|error| HarnessError::new("a key", format!("{error:?}")))
}

/// Returns the key of the ledger's operator.
fn operator_key() -> Result<SecretKey, HarnessError> {
    key(u64::MAX)
}

/// Returns a ledger whose operator holds enough to fund all accounts twice.
pub(crate) fn genesis_plan() -> Result<GenesisPlan, HarnessError> {
    let operator = (OPERATOR.to_owned(), Access::Single(operator_key()?.public()));
    let mut plan = GenesisPlan::new("Kanjo chaos run", vec![operator])?;
    plan.tokens = vsm_and_jpy(OPERATOR);
    let supply = Amount(INITIAL_BALANCE * u128::from(2 * ACCOUNTS));
    let balances = BTreeMap::from([("VSM".to_owned(), supply)]);
    plan.wallets = vec![GenesisWallet { owner: OPERATOR.to_owned(), number: 0, balances }];
    Ok(plan)
}

/// A paying account.
struct Account {
    user: UserId,
    wallet: WalletId,
    key: SecretKey,
}

/// All accounts of the load.
pub(crate) struct Accounts {
    chain: ChainId,
    accounts: Vec<Account>,
}

impl Accounts {
    /// Creates and funds the accounts in the ledger.
    pub(crate) fn create(genesis: &Genesis, client: &Client) -> Result<Self, HarnessError> {
        let missing = || HarnessError::new("genesis", "no operator is defined");
        let name = genesis.users.first().map(|user| user.name.clone()).ok_or_else(missing)?;
        let operator = genesis.user_id(&name).ok_or_else(missing)?;
        let treasury = genesis.wallet_id(&name, 0).ok_or_else(missing)?;
        let (chain, signer) = (genesis.chain_id(), operator_key()?);
        let mut accounts = Vec::new();
        for number in 1..=ACCOUNTS {
            let key = key(number)?;
            let access = Access::Single(key.public());
            let user = UserId::derive(chain, &access, number);
            let wallet = WalletId::derive(chain, user, 0);
            let transfer = Operation::Transfer {
                token: TOKEN,
                from: treasury,
                to: wallet,
                amount: Amount(INITIAL_BALANCE),
                reference: String::new(),
            };
            let operations = [
                Operation::CreateUser { access, number },
                Operation::CreateWallet { owner: user, number: 0 },
                transfer,
            ];
            let made =
                TransactionBuilder::new(chain, operator).operations(operations).sign(&signer);
            let made = made.map_err(|error| HarnessError::new("creating an account", error))?;
            let outcome = client.submit(&made);
            match outcome.map_err(|error| HarnessError::new("creating an account", error))? {
                SubmitOutcome::Recorded { result: ResultCode::Ok, .. } => {}
                other => {
                    return Err(HarnessError::new("creating an account", format!("{other:?}")));
                }
            }
            accounts.push(Account { user, wallet, key });
        }
        Ok(Self { chain, accounts })
    }

    /// Returns all wallets.
    pub(crate) fn wallets(&self) -> impl Iterator<Item = WalletId> + '_ {
        self.accounts.iter().map(|account| account.wallet)
    }

    fn pick(&self, rng: &mut SeededRng) -> Option<&Account> {
        let index = usize::try_from(rng.below(self.accounts.len() as u64)).ok()?;
        self.accounts.get(index)
    }

    /// Generates a payment with one to four legs. One in sixteen exceeds the payer's balance.
    fn payment(&self, rng: &mut SeededRng) -> Option<Payment> {
        let from = self.pick(rng)?;
        let is_excessive = rng.below(16) == 0;
        let legs = if rng.below(8) == 0 { 4 } else { 1 };
        let mut draft = TransactionBuilder::new(self.chain, from.user).valid_for(VALID_FOR);
        let mut transfers = Vec::new();
        for leg in 1..=legs {
            let to = self.accounts.get(usize::try_from(rng.below(ACCOUNTS)).ok()?)?;
            let to = if to.wallet == from.wallet { self.accounts.first()? } else { to };
            if to.wallet == from.wallet {
                continue;
            }
            let amount =
                if is_excessive { EXCESSIVE_AMOUNT } else { u128::from(leg + rng.below(500)) };
            draft = draft.operation(Operation::Transfer {
                token: TOKEN,
                from: from.wallet,
                to: to.wallet,
                amount: Amount(amount),
                reference: String::new(),
            });
            transfers.push((from.wallet, to.wallet, amount));
        }
        if transfers.is_empty() {
            return None;
        }
        let signed = draft.sign(&from.key).ok()?;
        Some(Payment { id: signed.body.id(), signed, transfers: transfers.into() })
    }
}

/// The transfers of a payment: source, destination and amount.
pub(crate) type Transfers = Arc<[(WalletId, WalletId, u128)]>;

struct Payment {
    id: TransactionId,
    signed: SignedTransaction,
    transfers: Transfers,
}

/// Where a transaction was recorded, and with what result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Inclusion {
    pub(crate) height: u64,
    pub(crate) position: u32,
    pub(crate) result: ResultCode,
}

/// The outcome of a payment as its client saw it.
#[derive(Clone, Debug)]
pub(crate) enum ClientOutcome {
    /// The payment was recorded.
    Recorded(Inclusion),
    /// The payment was refused with this code, so nothing is recorded.
    Refused(String),
    /// The outcome is unknown, for this reason.
    Unknown(String),
}

/// A payment that was sent, with the outcome its client saw.
#[derive(Clone, Debug)]
pub(crate) struct SentPayment {
    pub(crate) id: TransactionId,
    pub(crate) transfers: Transfers,
    pub(crate) outcome: ClientOutcome,
}

/// State shared by all connections.
struct SharedState {
    accounts: Arc<Accounts>,
    apis: Vec<String>,
    started_at: Instant,
    stop: AtomicBool,
    /// Number of payments acknowledged.
    count: AtomicU64,
}

/// One simulated application.
struct Connection {
    rng: SeededRng,
    client: Client,
    requests: u32,
    history: ClientHistory,
}

/// The running workload.
pub(crate) struct LoadGenerator {
    shared: Arc<SharedState>,
    thread: JoinHandle<CliResult<Vec<Connection>>>,
}

/// Everything the clients sent and observed.
#[derive(Default)]
pub(crate) struct ClientHistory {
    pub(crate) sent: Vec<SentPayment>,
    /// Times at which payments were acknowledged, in milliseconds since the start.
    pub(crate) acknowledged_ms: Vec<u64>,
}

/// Returns a client that fails over between `apis` in order, as an application's would.
pub(crate) fn client(apis: &[String]) -> CliResult<Client> {
    let limits = Limits {
        connect: Duration::from_secs(1),
        submit: Duration::from_secs(5),
        attempts: 10,
        ..Limits::default()
    };
    Ok(Client::with_limits(&apis.join(","), limits)?)
}

/// Returns a client with a random failover order. With one order for all, every client that failed
/// over from a node would end up on the same next one.
fn shuffled_client(apis: &[String], rng: &mut SeededRng) -> CliResult<Client> {
    let mut order = apis.to_vec();
    order.sort_by_cached_key(|_| rng.next_u64());
    client(&order)
}

impl LoadGenerator {
    /// Starts `clients` clients that together send about `payments_per_s` on average. After a stall
    /// they exceed that rate until they have caught up.
    pub(crate) fn start(
        accounts: &Arc<Accounts>,
        apis: &[String],
        clients: usize,
        payments_per_s: u64,
        seed: u64,
    ) -> Result<Self, HarnessError> {
        let shared = Arc::new(SharedState {
            accounts: accounts.clone(),
            apis: apis.to_vec(),
            started_at: Instant::now(),
            stop: AtomicBool::new(false),
            count: AtomicU64::new(0),
        });
        let mut connections = Vec::new();
        for number in 1..=clients {
            let mut rng = SeededRng::new(seed.wrapping_mul(31).wrapping_add(number as u64));
            let client = shuffled_client(apis, &mut rng)?;
            connections.push(Connection {
                rng,
                client,
                requests: 0,
                history: ClientHistory::default(),
            });
        }
        let (state, pace) =
            (shared.clone(), Pace { rate: payments_per_s, each: PAYMENTS_PER_REQUEST });
        let thread = std::thread::spawn(move || {
            drive(connections, Some(pace), |connection, turn| {
                turn.wait();
                if state.stop.load(Ordering::Acquire) {
                    return Ok(ControlFlow::Break(()));
                }
                state.pay(connection).map(ControlFlow::Continue)
            })
        });
        Ok(Self { shared, thread })
    }

    pub(crate) fn started_at(&self) -> Instant {
        self.shared.started_at
    }

    /// Returns the number of payments acknowledged so far.
    pub(crate) fn count(&self) -> u64 {
        self.shared.count.load(Ordering::Relaxed)
    }

    /// Returns a function that prints a line with the time and the number of payments so far.
    pub(crate) fn logger(&self) -> impl Fn(&str) + use<> {
        let shared = self.shared.clone();
        move |text| {
            let (at, count) = (shared.started_at.elapsed(), shared.count.load(Ordering::Relaxed));
            eprintln!("{:>4}.{:03} s {count:>7} paid  {text}", at.as_secs(), at.subsec_millis());
        }
    }

    /// Stops the clients and returns their history.
    pub(crate) fn stop(self) -> Result<ClientHistory, HarnessError> {
        self.shared.stop.store(true, Ordering::Release);
        let connections =
            self.thread.join().map_err(|_| HarnessError::new("load", "a client panicked"));
        let mut all = ClientHistory::default();
        for Connection { history, .. } in connections?? {
            all.sent.extend(history.sent);
            all.acknowledged_ms.extend(history.acknowledged_ms);
        }
        Ok(all)
    }
}

impl SharedState {
    /// Sends one request and records its outcomes.
    fn pay(&self, connection: &mut Connection) -> CliResult {
        let Connection { rng, client, requests, history } = connection;
        *requests += 1;
        if requests.is_multiple_of(REQUESTS_PER_CLIENT) {
            *client = shuffled_client(&self.apis, rng)?;
        }
        let count = if rng.below(3) == 0 { 2 + rng.below(10) } else { 1 };
        let payments: Vec<Payment> =
            (0..count).filter_map(|_| self.accounts.payment(rng)).collect();
        let outcomes = submit(client, &payments);
        let recorded =
            outcomes.iter().filter(|it| matches!(it, ClientOutcome::Recorded(_))).count();
        if recorded > 0 {
            let now_ms = u64::try_from(self.started_at.elapsed().as_millis()).unwrap_or(u64::MAX);
            history.acknowledged_ms.push(now_ms);
            self.count.fetch_add(recorded as u64, Ordering::Relaxed);
        }
        if recorded < outcomes.len() {
            std::thread::sleep(BACKOFF);
        }
        for (Payment { id, transfers, .. }, outcome) in payments.into_iter().zip(outcomes) {
            history.sent.push(SentPayment { id, transfers, outcome });
        }
        Ok(())
    }
}

fn submit(client: &Client, payments: &[Payment]) -> Vec<ClientOutcome> {
    let signed: Vec<SignedTransaction> = payments.iter().map(|it| it.signed.clone()).collect();
    match kanjo_cli_devnet::load::submit(client, &signed) {
        Ok(outcomes) if outcomes.len() == payments.len() => payments
            .iter()
            .zip(outcomes)
            .map(|(payment, outcome)| classify_outcome(payment, outcome))
            .collect(),
        Ok(outcomes) => {
            let reason = format!("{} outcomes for {} payments", outcomes.len(), payments.len());
            vec![ClientOutcome::Unknown(reason); payments.len()]
        }
        Err(error) => vec![classify_error(&error); payments.len()],
    }
}

fn classify_outcome(payment: &Payment, outcome: SubmitOutcome) -> ClientOutcome {
    match outcome {
        SubmitOutcome::Recorded { id, height, position, result, .. } if id == payment.id => {
            ClientOutcome::Recorded(Inclusion { height, position, result })
        }
        SubmitOutcome::Recorded { id, .. } => {
            ClientOutcome::Unknown(format!("a response for another transaction, {id}"))
        }
        SubmitOutcome::Refused { refusal, .. } => ClientOutcome::Refused(refusal.code().to_owned()),
    }
}

/// Classifies a client error. Every error but an unknown outcome claims that nothing was recorded.
fn classify_error(error: &ClientError) -> ClientOutcome {
    let code = error.code().unwrap_or("unreachable").to_owned();
    match error {
        ClientError::OutcomeUnknown { .. } => ClientOutcome::Unknown(code),
        _ => ClientOutcome::Refused(code),
    }
}

/// Counts the occurrences of each label.
pub(crate) fn count_labels<'a>(labels: impl Iterator<Item = &'a str>) -> BTreeMap<String, u64> {
    let mut counts = BTreeMap::new();
    for one in labels {
        *counts.entry(one.to_owned()).or_insert(0) += 1;
    }
    counts
}
