//! Load generator: clients that pay continuously, each with its own failover order, and record
//! every response.

use crate::HarnessError;
use kanjo_api::{SubmitOutcome, frames};
use kanjo_client::{Client, ClientError, Limits, TransactionBuilder};
use kanjo_store::faults::SeededRng;
use kanjo_types::signature::{KeyKind, SecretKey};
use kanjo_types::transaction::SignedTransaction;
use kanjo_types::{
    Access, Amount, ChainId, Genesis, Operation, ResultCode, TokenId, TransactionId, UserId,
    WalletId, codec,
};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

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
/// Back-off after a failure, or when the load is ahead of its target rate.
const BACKOFF: Duration = Duration::from_millis(20);

fn key(number: u64) -> Result<SecretKey, HarnessError> {
    let mut bytes = [77u8; 32];
    let (low, _) = bytes.split_at_mut(8);
    low.copy_from_slice(&number.to_le_bytes());
    let key = SecretKey::from_seed(KeyKind::Ed25519, bytes);
    key.map_err(|error| HarnessError::new("a key", format!("{error:?}")))
}

/// Returns the key of the ledger's operator.
pub(crate) fn operator_key() -> Result<SecretKey, HarnessError> {
    key(u64::MAX)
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
        let is_too_much = rng.below(16) == 0;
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
                if is_too_much { EXCESSIVE_AMOUNT } else { u128::from(leg + rng.below(500)) };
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

/// State shared by the client threads.
struct SharedState {
    accounts: Arc<Accounts>,
    sent: Mutex<Vec<SentPayment>>,
    /// Times at which payments were acknowledged, in milliseconds since the start.
    acknowledged_ms: Mutex<Vec<u64>>,
    started_at: Instant,
    stop: AtomicBool,
    /// Number of payments acknowledged.
    count: AtomicU64,
    /// Maximum average rate. After a stall, clients exceed it until they have caught up.
    payments_per_s: u64,
}

/// The running load generator.
pub(crate) struct LoadGenerator {
    shared: Arc<SharedState>,
    clients: Vec<JoinHandle<()>>,
}

/// Everything the clients sent and observed.
pub(crate) struct ClientHistory {
    pub(crate) sent: Vec<SentPayment>,
    pub(crate) acknowledged_ms: Vec<u64>,
}

/// Returns a client for `apis` that starts at index `first` and fails over, as an application's
/// would.
pub(crate) fn client(apis: &[String], first: usize) -> Result<Client, HarnessError> {
    let turn = first % apis.len().max(1);
    let (before, after) = apis.split_at_checked(turn).unwrap_or((&[], apis));
    let urls: Vec<&str> = after.iter().chain(before).map(String::as_str).collect();
    let limits = Limits {
        connect: Duration::from_secs(1),
        submit: Duration::from_secs(5),
        attempts: 10,
        ..Limits::default()
    };
    Client::with_limits(&urls.join(","), limits).map_err(|error| HarnessError::new("client", error))
}

impl LoadGenerator {
    pub(crate) fn start(
        accounts: &Arc<Accounts>,
        apis: &[String],
        (threads, payments_per_s): (usize, u64),
        seed: u64,
    ) -> Result<Self, HarnessError> {
        let shared = Arc::new(SharedState {
            accounts: accounts.clone(),
            sent: Mutex::default(),
            acknowledged_ms: Mutex::default(),
            started_at: Instant::now(),
            stop: AtomicBool::new(false),
            count: AtomicU64::new(0),
            payments_per_s,
        });
        let mut clients = Vec::new();
        for number in 0..threads {
            let (shared, apis) = (shared.clone(), apis.to_vec());
            let seed = seed.wrapping_mul(31).wrapping_add(number as u64 + 1);
            let work = move || shared.work(&apis, &mut SeededRng::new(seed));
            let thread = std::thread::Builder::new().name(format!("client-{number}")).spawn(work);
            clients.push(thread.map_err(|error| HarnessError::new("client", error))?);
        }
        Ok(Self { shared, clients })
    }

    pub(crate) fn started_at(&self) -> Instant {
        self.shared.started_at
    }

    /// Returns the number of payments acknowledged so far.
    pub(crate) fn count(&self) -> u64 {
        self.shared.count.load(Ordering::Relaxed)
    }

    /// Stops the clients and returns their history.
    pub(crate) fn stop(self) -> ClientHistory {
        self.shared.stop.store(true, Ordering::Release);
        for client in self.clients {
            // A panic has already been printed to stderr.
            let _ = client.join();
        }
        let sent = std::mem::take(&mut *self.shared.sent.lock());
        let acknowledged_ms = std::mem::take(&mut *self.shared.acknowledged_ms.lock());
        ClientHistory { sent, acknowledged_ms }
    }
}

impl SharedState {
    /// Runs successive clients, each with a newly shuffled node order. Otherwise all clients that
    /// failed over from a node would end up on the same next one.
    fn work(&self, apis: &[String], rng: &mut SeededRng) {
        while !self.stop.load(Ordering::Acquire) {
            let mut order = apis.to_vec();
            for index in (1..order.len()).rev() {
                let other = usize::try_from(rng.below(index as u64 + 1)).unwrap_or(index);
                order.swap(index, other);
            }
            match client(&order, 0) {
                Ok(client) => self.pay(&client, rng),
                Err(error) => return eprintln!("{error}"),
            }
        }
    }

    fn pay(&self, client: &Client, rng: &mut SeededRng) {
        for _ in 0..REQUESTS_PER_CLIENT {
            if self.stop.load(Ordering::Acquire) {
                return;
            }
            let count = if rng.below(3) == 0 { 2 + rng.below(10) } else { 1 };
            let payments: Vec<Payment> =
                (0..count).filter_map(|_| self.accounts.payment(rng)).collect();
            let answers = submit(client, &payments);
            let has_failed = answers.iter().any(|told| !matches!(told, ClientOutcome::Recorded(_)));
            self.record(payments, answers);
            if has_failed || self.is_ahead() {
                std::thread::sleep(BACKOFF);
            }
        }
    }

    fn is_ahead(&self) -> bool {
        let elapsed_ms = u64::try_from(self.started_at.elapsed().as_millis()).unwrap_or(u64::MAX);
        let due = elapsed_ms.saturating_mul(self.payments_per_s) / 1_000;
        self.count.load(Ordering::Relaxed) > due
    }

    fn record(&self, payments: Vec<Payment>, answers: Vec<ClientOutcome>) {
        let recorded =
            answers.iter().filter(|told| matches!(told, ClientOutcome::Recorded(_))).count() as u64;
        if recorded > 0 {
            let now = u64::try_from(self.started_at.elapsed().as_millis()).unwrap_or(u64::MAX);
            let mut times = self.acknowledged_ms.lock();
            if times.last() != Some(&now) {
                times.push(now);
            }
            self.count.fetch_add(recorded, Ordering::Relaxed);
        }
        let sent = payments.into_iter().zip(answers);
        let sent = sent.map(|(payment, told)| SentPayment {
            id: payment.id,
            transfers: payment.transfers,
            outcome: told,
        });
        self.sent.lock().extend(sent);
    }
}

fn submit(client: &Client, payments: &[Payment]) -> Vec<ClientOutcome> {
    let answer = match payments {
        [one] => client.submit(&one.signed).map(|outcome| vec![outcome]),
        many => {
            let mut bytes = Vec::new();
            for payment in many {
                frames::append(&codec::to_bytes(&payment.signed), &mut bytes);
            }
            client.submit_frames(&bytes).map(|answer| answer.outcomes)
        }
    };
    match answer {
        Ok(outcomes) if outcomes.len() == payments.len() => {
            payments.iter().zip(outcomes).map(|(payment, outcome)| told(payment, outcome)).collect()
        }
        Ok(outcomes) => {
            let why = format!("{} outcomes for {} payments", outcomes.len(), payments.len());
            vec![ClientOutcome::Unknown(why); payments.len()]
        }
        Err(error) => vec![classify_error(&error); payments.len()],
    }
}

fn told(payment: &Payment, outcome: SubmitOutcome) -> ClientOutcome {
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

/// Classifies a client error. Every error code except `outcome_unknown` guarantees that nothing was
/// recorded.
fn classify_error(error: &ClientError) -> ClientOutcome {
    match error.code() {
        Some(code) if code != "outcome_unknown" => ClientOutcome::Refused(code.to_owned()),
        Some(code) => ClientOutcome::Unknown(code.to_owned()),
        None if matches!(error, ClientError::Timeout { .. }) => {
            ClientOutcome::Unknown("timeout".to_owned())
        }
        None => ClientOutcome::Unknown("unreachable".to_owned()),
    }
}

/// Counts the occurrences of each label.
pub(crate) fn count_labels<'a>(told: impl Iterator<Item = &'a str>) -> BTreeMap<String, u64> {
    let mut counts = BTreeMap::new();
    for one in told {
        *counts.entry(one.to_owned()).or_insert(0) += 1;
    }
    counts
}
