//! The batcher: signs and submits the transactions of concurrent requests together, as in a group
//! commit. A batch takes one sync of the audit log and one request to the node, whose answer has
//! the movements. A lone transaction never waits for others.
//!
//! # Invariants
//! - A transaction is carried through to its outcome, even if its client has left.
//! - Unless its error is `outcome_unknown`, a transaction without an outcome had no effect.
//! - One transaction never causes an error for another, and a request that the node does not answer
//!   holds up only its own batch.

use crate::daily_limits::Signer;
use crate::keyring::Snapshot;
use crate::problem::{self, OUTCOME_UNKNOWN, Result};
use crate::service::Session;
use kanjo_api::payments::MovementView;
use kanjo_api::retry::may_be_due_to_one;
use kanjo_api::{SubmitOutcome, frames};
use kanjo_client::{Client, ClientError, ProvenToken};
use kanjo_custody::{Assessment, SigningKey};
use kanjo_types::{Refusal, SignedTransaction, TokenId, TransactionBody, TransactionId, codec};
use parking_lot::{Condvar, Mutex};
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};
use tokio::sync::oneshot;

/// Maximum number of transactions in a batch.
const BATCH_MAX: usize = 256;
/// While other batches are in flight, the next one waits until it fills a signature, or for this
/// long. Smaller batches cost more at the manager and at the node than their overlap gains.
const WAIT_MAX: Duration = Duration::from_millis(8);
const FULL: usize = kanjo_types::batch_signature::BATCH_MAX;
const THREADS: usize = 8;

/// A transaction with all that its signing needs.
pub(crate) struct Order {
    /// The client whose limits apply.
    pub client: String,
    pub body: TransactionBody,
    pub assessment: Assessment,
    /// The tokens that it pays in.
    pub tokens: Vec<ProvenToken>,
    /// The keys of its author and of each party.
    pub key: Arc<SigningKey>,
    pub party_keys: Vec<Arc<SigningKey>>,
    pub snapshot: Arc<Snapshot>,
    /// The index of its ledger, and the timeline for which it was planned.
    pub ledger: usize,
    pub session: Arc<Session>,
}

/// What has become of an order.
pub(crate) struct Submission {
    pub order: Order,
    pub id: TransactionId,
    pub outcome: Result<SubmitOutcome>,
    /// The movements of the transaction that the outcome names, if the node has told them.
    pub movements: Option<Vec<MovementView>>,
}

impl Submission {
    /// Returns whether its own transaction has succeeded. Its receipt then needs no node.
    pub(crate) fn has_succeeded(&self) -> bool {
        matches!(self.outcome, Ok(SubmitOutcome::Recorded { id, result, .. })
            if id == self.id && result.is_ok())
    }

    fn may_have_paid(&self) -> bool {
        self.has_succeeded()
            || self.outcome.as_ref().is_err_and(|it| it.body.code == OUTCOME_UNKNOWN)
    }
}

/// Returns the symbol and the decimals of each of `tokens`.
pub(crate) fn lookup_in(tokens: &[ProvenToken]) -> impl Fn(TokenId) -> Option<(String, u8)> {
    |id| tokens.iter().find(|token| token.id == id).map(|it| (it.symbol.clone(), it.decimals))
}

struct Job {
    order: Order,
    arrival: Instant,
    reply: oneshot::Sender<Submission>,
}

#[derive(Default)]
struct State {
    jobs: VecDeque<Job>,
    in_flight: usize,
    is_stopping: bool,
}

#[derive(Default)]
struct Queue {
    state: Mutex<State>,
    has_changed: Condvar,
}

impl Queue {
    /// Waits for the next batch, after one of this thread `has_ended`. Returns `None` to stop.
    fn next_batch(&self, has_ended: bool) -> Option<Vec<Job>> {
        let mut state = self.state.lock();
        state.in_flight -= usize::from(has_ended);
        let session = loop {
            match state.jobs.front() {
                None if state.is_stopping => return None,
                None => self.has_changed.wait(&mut state),
                Some(first)
                    if state.in_flight == 0
                        || state.jobs.len() >= FULL
                        || first.arrival.elapsed() >= WAIT_MAX =>
                {
                    break first.order.session.clone();
                }
                Some(first) => {
                    let due = first.arrival + WAIT_MAX;
                    self.has_changed.wait_until(&mut state, due);
                }
            }
        };
        let is_alike = |job: &&Job| Arc::ptr_eq(&job.order.session, &session);
        let alike = state.jobs.iter().take(BATCH_MAX).take_while(is_alike).count();
        let count = if alike < FULL { alike } else { alike - alike % FULL };
        state.in_flight += 1;
        if count < state.jobs.len() {
            self.has_changed.notify_one();
        }
        Some(state.jobs.drain(..count).collect())
    }
}

/// The queue of orders, and its threads. Dropping it waits for the orders that it has.
pub(crate) struct Batcher {
    queue: Arc<Queue>,
    threads: Vec<JoinHandle<()>>,
}

impl Batcher {
    pub(crate) fn start(signer: &Arc<Signer>) -> std::io::Result<Self> {
        let mut batcher = Self { queue: Arc::default(), threads: Vec::new() };
        for _ in 0..THREADS {
            let (queue, signer) = (batcher.queue.clone(), signer.clone());
            let work = move || {
                let mut has_ended = false;
                while let Some(jobs) = queue.next_batch(has_ended) {
                    run(&signer, jobs);
                    has_ended = true;
                }
            };
            batcher
                .threads
                .push(std::thread::Builder::new().name("kanjo-batcher".into()).spawn(work)?);
        }
        Ok(batcher)
    }

    /// Queues an order. The receiver fails only if a thread has panicked.
    pub(crate) fn submit(&self, order: Order) -> oneshot::Receiver<Submission> {
        let (reply, submission) = oneshot::channel();
        let mut state = self.queue.state.lock();
        state.jobs.push_back(Job { order, arrival: Instant::now(), reply });
        if matches!(state.jobs.len(), 1 | FULL) {
            self.queue.has_changed.notify_one();
        }
        submission
    }
}

impl Drop for Batcher {
    fn drop(&mut self) {
        self.queue.state.lock().is_stopping = true;
        self.queue.has_changed.notify_all();
        for thread in self.threads.drain(..) {
            // A panic has been logged already.
            let _ = thread.join();
        }
    }
}

/// The outcome of a transaction, with its movements if they are known.
type Answer = std::result::Result<(SubmitOutcome, Option<Vec<MovementView>>), ClientError>;

fn run(signer: &Signer, jobs: Vec<Job>) {
    let Some(session) = jobs.first().map(|job| job.order.session.clone()) else { return };
    let signings = signer.sign(&Vec::from_iter(jobs.iter().map(|job| &job.order)));
    let transactions = Vec::from_iter(signings.iter().flatten().map(|(signed, _)| signed));
    let mut answers = send(&session.client, &transactions).into_iter();
    let (mut fallen, mut waiting) = (BTreeSet::new(), Vec::new());
    for (Job { order, reply, .. }, signing) in jobs.into_iter().zip(signings) {
        let id = signing.as_ref().map_or_else(|_| order.body.id(), |(_, it)| it.transaction());
        let (charge, answer) = match signing {
            Ok((_, charge)) => (Some(charge), outcome_of(id, answers.next())),
            Err(error) => (None, Err(error)),
        };
        let (outcome, movements) = match answer {
            Ok((outcome, movements)) => (Ok(outcome), movements),
            Err(error) => (Err(error), None),
        };
        let submission = Submission { order, id, outcome, movements };
        if let Some(charge) = charge.filter(|_| !submission.may_have_paid()) {
            let day = charge.day();
            signer.custodian.release(charge);
            if submission.order.is_limited() {
                fallen.insert((day, submission.order.client.clone()));
                waiting.push((reply, submission));
                continue;
            }
        }
        // The client may have left.
        let _ = reply.send(submission);
    }
    if let Some((_, submission)) = waiting.first() {
        signer.retract(&submission.order.snapshot, &fallen);
    }
    waiting.into_iter().for_each(|(reply, submission)| drop(reply.send(submission)));
}

/// Translates the answer for the transaction `id`.
fn outcome_of(
    id: TransactionId,
    answer: Option<Answer>,
) -> Result<(SubmitOutcome, Option<Vec<MovementView>>)> {
    match answer.ok_or_else(|| problem::outcome_unknown(id, "no outcome"))? {
        Ok((SubmitOutcome::Refused { refusal: refusal @ Refusal::AlreadyUsed, .. }, _)) => {
            Err(problem::outcome_unknown(id, refusal))
        }
        Err(ClientError::OutcomeUnknown { cause, .. }) => Err(problem::outcome_unknown(id, cause)),
        answer => answer.map_err(problem::ledger_unavailable),
    }
}

/// Submits transactions in one request, and returns the answer for each.
fn send(client: &Client, transactions: &[&SignedTransaction]) -> Vec<Answer> {
    if transactions.is_empty() {
        return Vec::new();
    }
    let mut request = Vec::new();
    transactions.iter().for_each(|it| frames::append(&codec::to_bytes(it), &mut request));
    match client.submit_for_movements(&request) {
        Ok((response, Some(movements))) => {
            let movements = movements.transactions.into_iter().map(Some);
            response.outcomes.into_iter().zip(movements).map(Ok).collect()
        }
        Ok((response, None)) => with_movements(client, response.outcomes),
        Err(ClientError::Refused { body, .. })
            if transactions.len() > 1 && may_be_due_to_one(&body) =>
        {
            transactions.chunks(1).flat_map(|one| send(client, one)).collect()
        }
        Err(error) => vec![Err(error); transactions.len()],
    }
}

/// Asks for the movements that a gateway has not passed on. Without them, each request asks again.
fn with_movements(client: &Client, outcomes: Vec<SubmitOutcome>) -> Vec<Answer> {
    let locations = Vec::from_iter(outcomes.iter().filter_map(SubmitOutcome::success));
    let found = (!locations.is_empty()).then(|| client.transaction_movements(&locations));
    let mut found = found.and_then(|it| it.ok()).unwrap_or_default().transactions.into_iter();
    let answer = |outcome: SubmitOutcome| {
        let movements = outcome.success().and_then(|_| found.next());
        Ok((outcome, movements))
    };
    outcomes.into_iter().map(answer).collect()
}
