//! The soak's clients: they repeat a request until they know its outcome, and remember it.

use super::{failure, lock};
use kanjo_api::SubmitOutcome;
use kanjo_cli_devnet::load::PreparedRequest;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_client::{Client, ClientError, Limits, TransactionBuilder};
use kanjo_types::signature::SecretKey;
use kanjo_types::{
    ChainId, Genesis, Operation, Refusal, ResultCode, SignedTransaction, TransactionId, UserId,
};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

/// The time after which an operation without an outcome fails the soak.
pub const OUTCOME_TIMEOUT: Duration = Duration::from_secs(180);
const BACKOFF: Duration = Duration::from_millis(200);

/// Why an attempt has no result.
pub enum Setback {
    /// A fault explains it, so the attempt is repeated.
    Temporary(CliError),
    /// No fault may cause this.
    Fatal(CliError),
}

impl From<ClientError> for Setback {
    fn from(error: ClientError) -> Self {
        if error.is_temporary() { Self::Temporary(error.into()) } else { Self::Fatal(error.into()) }
    }
}

impl From<CliError> for Setback {
    fn from(error: CliError) -> Self {
        Self::Fatal(error)
    }
}

/// The number of repeated attempts, by the code of their error.
#[derive(Clone, Default)]
pub struct Retries(pub Arc<Mutex<BTreeMap<String, u64>>>);

impl Retries {
    /// Repeats `attempt` until it has a result.
    pub fn run<T>(&self, mut attempt: impl FnMut() -> Result<T, Setback>) -> CliResult<T> {
        let deadline = Instant::now() + OUTCOME_TIMEOUT;
        loop {
            match attempt() {
                Ok(value) => return Ok(value),
                Err(Setback::Fatal(error)) => return Err(error),
                Err(Setback::Temporary(error)) if Instant::now() > deadline => {
                    let message = format!("no outcome in {OUTCOME_TIMEOUT:?}: {}", error.message);
                    return Err(CliError { message, ..error });
                }
                Err(Setback::Temporary(error)) => {
                    *lock(&self.0).entry(error.code).or_default() += 1
                }
            }
            std::thread::sleep(BACKOFF);
        }
    }
}

/// A transaction that can be signed again once an earlier signature has expired.
pub struct Draft<'a> {
    pub author: UserId,
    pub key: &'a SecretKey,
    pub operations: Vec<Operation>,
    pub idempotency_key: Option<String>,
}

/// Where a transaction is recorded, and with which result.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Receipt {
    pub id: TransactionId,
    pub height: u64,
    pub position: u32,
    pub result: ResultCode,
}

impl Receipt {
    /// Returns the receipt in `outcome`, unless that is a refusal.
    pub fn of(outcome: &SubmitOutcome) -> Option<Self> {
        let &SubmitOutcome::Recorded { id, height, position, result, .. } = outcome else {
            return None;
        };
        Some(Self { id, height, position, result })
    }

    /// Fails unless the result is the expected one.
    pub fn require(self, expected: ResultCode) -> CliResult<Self> {
        if self.result == expected {
            return Ok(self);
        }
        let (id, result, expected) = (self.id, self.result.code(), expected.code());
        Err(failure(format!("transaction {id} has the result {result}, not {expected}")))
    }
}

/// A client of one ledger.
pub struct Submitter {
    pub chain: ChainId,
    /// For each transaction that was signed, its receipt, or `None` if the responses say that it
    /// will never be recorded.
    pub outcomes: Mutex<Vec<(TransactionId, Option<Receipt>)>>,
    /// One client for each node, which fails over to the others.
    clients: Vec<Client>,
    turn: AtomicUsize,
    valid_for: Duration,
    retries: Retries,
}

impl Submitter {
    /// Creates a client for the nodes at `apis`.
    pub fn new(genesis: &Genesis, apis: &[String], retries: &Retries) -> CliResult<Self> {
        // The library gives up early, so that unknown outcomes occur.
        let (connect, submit) = (Duration::from_secs(1), Duration::from_secs(3));
        let limits = Limits { connect, submit, read: submit, attempts: 3, ..Limits::default() };
        let client = |first| {
            let mut order = apis.to_vec();
            order.rotate_left(first);
            Client::with_limits(&order.join(","), limits)
        };
        Ok(Self {
            chain: genesis.chain_id(),
            outcomes: Mutex::default(),
            clients: (0..apis.len()).map(client).collect::<Result<_, _>>()?,
            turn: AtomicUsize::new(0),
            valid_for: Duration::from_millis(genesis.rules.replay_window_ms / 2),
            retries: retries.clone(),
        })
    }

    /// Returns the clients in turn.
    pub fn client(&self) -> CliResult<&Client> {
        let turn = self.turn.fetch_add(1, Ordering::Relaxed).checked_rem(self.clients.len());
        turn.and_then(|turn| self.clients.get(turn)).ok_or_else(|| failure("there is no node"))
    }

    fn sign(&self, draft: &Draft<'_>) -> CliResult<SignedTransaction> {
        let mut builder = TransactionBuilder::new(self.chain, draft.author);
        if let Some(key) = &draft.idempotency_key {
            builder = builder.idempotency_key(key);
        }
        Ok(builder
            .operations(draft.operations.clone())
            .valid_for(self.valid_for)
            .sign(draft.key)?)
    }

    /// Submits `drafts` in one request, and returns their receipts. After an unknown outcome it
    /// resends the same bytes, and it signs again only what the ledger has reported as expired.
    pub fn submit_all(&self, drafts: &[Draft<'_>]) -> CliResult<Vec<Receipt>> {
        let signed = drafts.iter().map(|draft| Ok((draft, self.sign(draft)?, None)));
        let mut all: Vec<(_, _, Option<Receipt>)> = signed.collect::<CliResult<_>>()?;
        self.retries.run(|| {
            let open: Vec<_> = all.iter_mut().filter(|(.., receipt)| receipt.is_none()).collect();
            let request = open.iter().map(|(_, signed, _)| signed.clone()).collect::<Vec<_>>();
            let response = self.client()?.submit_frames(&PreparedRequest::of(&request).bytes)?;
            let mut setback = None;
            for ((draft, signed, receipt), outcome) in open.into_iter().zip(response.outcomes) {
                let id = signed.body.id();
                *receipt = Receipt::of(&outcome);
                let SubmitOutcome::Refused { refusal, field } = outcome else {
                    // A repeat by idempotency key gets the receipt of the first transaction.
                    lock(&self.outcomes).push((id, receipt.filter(|it| it.id == id)));
                    continue;
                };
                let error = CliError::new(refusal.code(), format!("{id}: {refusal} ({field})"));
                if refusal == Refusal::Expired {
                    lock(&self.outcomes).push((id, None));
                    *signed = self.sign(draft)?;
                } else if !refusal.is_temporary() && refusal != Refusal::AlreadyUsed {
                    return Err(Setback::Fatal(error));
                }
                setback = Some(Setback::Temporary(error));
            }
            setback.map_or(Ok(()), Err)
        })?;
        Ok(all.into_iter().filter_map(|(.., receipt)| receipt).collect())
    }

    /// Submits one transaction, and returns its receipt.
    pub fn submit(&self, draft: Draft<'_>) -> CliResult<Receipt> {
        self.submit_all(&[draft])?.pop().ok_or_else(|| failure("a response had no outcome"))
    }

    /// Submits one transaction, which must succeed.
    pub fn execute(&self, draft: Draft<'_>) -> CliResult<Receipt> {
        self.submit(draft)?.require(ResultCode::Ok)
    }
}
