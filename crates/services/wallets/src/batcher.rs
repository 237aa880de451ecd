//! The batcher: signs and submits the transactions of concurrent requests together, as in a group
//! commit. A batch takes one sync of the audit log and one request to the node, whose answer has
//! the movements. A lone transaction never waits for others.
//!
//! # Invariants
//! - A transaction is carried through to its outcome, even if its client has left.
//! - Unless its error is `outcome_unknown`, a transaction without an outcome had no effect.
//! - One transaction never causes an error for another, and a request that the node does not answer
//!   holds up only its own batch.

use crate::keyring::Snapshot;
use crate::problem::{self, Result};
use crate::service::Session;
use kanjo_api::payments::MovementView;
use kanjo_api::retry::may_be_due_to_one;
use kanjo_api::{SubmitOutcome, frames};
use kanjo_client::{Client, ClientError, ProvenToken};
use kanjo_custody::{Assessment, Charge, Custodian, Role, SigningKey, SigningRequest};
use kanjo_types::{Refusal, SignedTransaction, TokenId, TransactionBody, TransactionId, codec};
use parking_lot::{Condvar, Mutex};
use std::collections::VecDeque;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};
use tokio::sync::oneshot;

/// Maximum number of transactions in a batch.
const BATCH_MAX: usize = 256;
/// The number of batches in flight at which the next one waits, and so grows.
const IN_FLIGHT: usize = 2;
/// The time after which it goes ahead anyway, if one of the threads is free.
const WAIT_MAX: Duration = Duration::from_millis(20);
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
                    if state.in_flight < IN_FLIGHT || first.arrival.elapsed() >= WAIT_MAX =>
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
        let count = state.jobs.iter().take(BATCH_MAX).take_while(is_alike).count();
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
    pub(crate) fn start(custodian: &Arc<Custodian>) -> std::io::Result<Self> {
        let mut batcher = Self { queue: Arc::default(), threads: Vec::new() };
        for _ in 0..THREADS {
            let (queue, custodian) = (batcher.queue.clone(), custodian.clone());
            let work = move || {
                let mut has_ended = false;
                while let Some(jobs) = queue.next_batch(has_ended) {
                    run(&custodian, jobs);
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
        if state.jobs.len() == 1 {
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

fn sign(custodian: &Custodian, jobs: &[Job]) -> Vec<kanjo_custody::Signing> {
    let borrowed = jobs.iter().map(|Job { order, .. }| {
        let party_keys = Vec::from_iter(order.party_keys.iter().map(Arc::as_ref));
        (
            order,
            order.snapshot.settings.limits_of(&order.client),
            party_keys,
            lookup_in(&order.tokens),
        )
    });
    let borrowed: Vec<_> = borrowed.collect();
    custodian.sign_all(borrowed.iter().map(|(order, limits, party_keys, token_of)| {
        SigningRequest {
            role: Role { name: &order.client, limits, key: &order.key },
            party_keys,
            body: order.body.clone(),
            assessment: &order.assessment,
            token_of,
        }
    }))
}

/// The outcome of a transaction, with its movements if they are known.
type Answer = std::result::Result<(SubmitOutcome, Option<Vec<MovementView>>), ClientError>;

fn run(custodian: &Custodian, jobs: Vec<Job>) {
    let Some(session) = jobs.first().map(|job| job.order.session.clone()) else { return };
    let signings = sign(custodian, &jobs);
    let transactions = Vec::from_iter(signings.iter().flatten().map(|(signed, _)| signed));
    let mut answers = send(&session.client, &transactions).into_iter();
    for (Job { order, reply, .. }, signing) in jobs.into_iter().zip(signings) {
        let id = signing.as_ref().map_or_else(|_| order.body.id(), |(_, it)| it.transaction());
        let settled = signing.map_err(problem::of_custody).and_then(|(_, charge)| {
            let answer =
                answers.next().ok_or_else(|| problem::outcome_unknown(id, "no outcome"))?;
            settle(custodian, charge, answer)
        });
        let (outcome, movements) = match settled {
            Ok((outcome, movements)) => (Ok(outcome), movements),
            Err(error) => (Err(error), None),
        };
        // The client may have left.
        let _ = reply.send(Submission { order, id, outcome, movements });
    }
}

/// Takes a transaction out of the daily total if it is known to have had no effect.
fn settle(
    custodian: &Custodian,
    charge: Charge,
    answer: Answer,
) -> Result<(SubmitOutcome, Option<Vec<MovementView>>)> {
    let own = charge.transaction();
    match &answer {
        Ok((SubmitOutcome::Recorded { id, result, .. }, _)) if *id == own && result.is_ok() => {}
        Ok((SubmitOutcome::Refused { refusal: refusal @ Refusal::AlreadyUsed, .. }, _)) => {
            return Err(problem::outcome_unknown(own, refusal));
        }
        Err(ClientError::OutcomeUnknown { cause, .. }) => {
            return Err(problem::outcome_unknown(own, cause));
        }
        _ => custodian.release(charge),
    }
    answer.map_err(problem::ledger_unavailable)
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
