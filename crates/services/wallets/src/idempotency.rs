//! Idempotency: executes a request at most once per `Idempotency-Key`, with no state but the
//! ledger's.
//!
//! The ledger records one transaction per key of the manager's user. That transaction's salt holds
//! a fingerprint of the request, which recognises a repeat even if its operations would now differ.
//! A repeat that spells an amount, a customer or a token differently is known by its operations.
//!
//! A request is first executed as if it were new, which costs no lookup. If that ends in anything
//! but its own recorded transaction or an unknown outcome, the key is looked up.
//!
//! # Invariants
//! - A response is a function of the recorded transaction and of facts that never change, so a
//!   repeat gets the same one from any process.
//! - A request that is not recorded does not use up its key.

use crate::batcher::{Order, Submission};
use crate::manager::Manager;
use crate::plan::Plan;
use crate::problem::{self, LEDGER_UNAVAILABLE, OUTCOME_UNKNOWN, Result};
use kanjo_api::payments::MovementView;
use kanjo_api::{ErrorBody, SubmitOutcome};
use kanjo_types::hash::{self, Tag};
use kanjo_types::label::LabelTarget;
use kanjo_types::stored::Location;
use kanjo_types::transaction::{RefusalError, RequestPayment, Reserve};
use kanjo_types::{Operation, Refusal, TransactionBody, TransactionId};
use std::time::Duration;

const TAG_KEY: Tag = Tag(b"kanjo/wm-key/1\0\0");
const TAG_REQUEST: Tag = Tag(b"kanjo/wm-req/1\0\0");
/// The bits of a salt that are random, so that concurrent repeats are different transactions.
const RANDOM_BITS: u64 = 0xffff;
/// The most by which the lifetimes in two plans of one request differ.
const LIFETIME_JITTER_MS: u64 = 500;
/// Lookups of a key that the ledger says is used, and the pause between them. The node that answers
/// may lag behind the leader.
const LOOKUPS_MAX: u32 = 10;
const LOOKUP_PAUSE: Duration = Duration::from_millis(200);

/// The identity of a request that changes the ledger.
#[derive(Debug, Clone)]
pub(crate) struct Intent {
    pub client: String,
    /// The ledger's idempotency key: a digest, because the ledger publishes it.
    key: Option<String>,
    fingerprint: u64,
}

impl Intent {
    /// Identifies a request of `client` by its path and its body in a canonical form.
    pub(crate) fn new(client: &str, key: Option<&str>, path: &str, body: &str) -> Self {
        let key = key.map(|key| hash::digest_of(TAG_KEY, &(client, key)).to_string());
        let digest = hash::digest_of(TAG_REQUEST, &(path, body));
        let fingerprint = digest.0.first_chunk().map_or(0, |bytes| u64::from_le_bytes(*bytes));
        Self { client: client.to_owned(), key, fingerprint }
    }

    pub(crate) fn key(&self) -> Option<&str> {
        self.key.as_deref()
    }

    fn salt(&self) -> Result<u64> {
        let random = getrandom::u64().map_err(problem::signing_unavailable)?;
        let random_bits = if self.key.is_some() { RANDOM_BITS } else { u64::MAX };
        Ok(self.fingerprint & !random_bits | random & random_bits)
    }

    fn matches(&self, salt: u64) -> bool {
        (self.fingerprint ^ salt) & !RANDOM_BITS == 0
    }
}

/// Returns what a transaction does, without its conditions and its times of expiry, and how long
/// after its validity each of those is.
fn effect(body: &TransactionBody) -> (Vec<Operation>, Vec<i128>) {
    let (mut operations, mut lifetimes) = (body.operations.clone(), Vec::new());
    operations.retain(|it| !matches!(it, Operation::Require { .. } | Operation::Parties { .. }));
    for operation in &mut operations {
        if let Operation::Label { target: LabelTarget::Operation(index), .. } = operation {
            *index = 0;
        }
        let expires_ms = if let Operation::Reserve(Reserve { expires_ms, .. })
        | Operation::RequestPayment(RequestPayment { expires_ms, .. })
        | Operation::ExtendHold { expires_ms, .. }
        | Operation::ProposeBundle { expires_ms, .. } = operation
        {
            expires_ms
        } else if let Operation::Action { request, .. } = operation {
            &mut request.expires_ms
        } else {
            continue;
        };
        lifetimes.push(i128::from(std::mem::take(expires_ms)) - i128::from(body.valid_until_ms));
    }
    (operations, lifetimes)
}

/// Returns whether two transactions do the same, although they were planned at different times.
fn have_same_effect(one: &TransactionBody, other: &TransactionBody) -> bool {
    let [(one, lifetimes), (other, others)] = [one, other].map(effect);
    let is_close = |(one, other): (i128, i128)| one.abs_diff(other) <= LIFETIME_JITTER_MS.into();
    one == other && lifetimes.into_iter().zip(others).all(is_close)
}

/// The recorded transaction of a request.
#[derive(Debug, Clone)]
pub(crate) struct Receipt {
    /// The index of its ledger.
    pub ledger: usize,
    pub id: TransactionId,
    pub at: Location,
    pub body: TransactionBody,
    /// Its movements, if they came with its outcome.
    pub movements: Option<Vec<MovementView>>,
    /// Whether an earlier request made the transaction.
    pub is_replayed: bool,
    /// The problem, if the transaction failed.
    pub failure: Option<ErrorBody>,
}

impl Receipt {
    fn new(
        ledger: usize,
        body: TransactionBody,
        mut outcome: SubmitOutcome,
        is_replayed: bool,
    ) -> Result<Self> {
        let (id, at) = match &mut outcome {
            SubmitOutcome::Recorded { id, height, position, replayed, .. } => {
                // A header says so; the body must be that of the first response.
                *replayed = false;
                (*id, Location { height: *height, position: *position })
            }
            SubmitOutcome::Refused { refusal, field } => {
                return Err(problem::of_refusal(RefusalError::new(*refusal, field.as_str())));
            }
        };
        let failure = kanjo_api::submit::answer(&body, outcome).err();
        let failure = failure.map(|problem| ErrorBody { field: None, ..problem });
        Ok(Self { ledger, id, at, body, movements: None, is_replayed, failure })
    }
}

impl Submission {
    /// Returns the receipt of its own transaction.
    pub(crate) fn into_receipt(self) -> Result<Receipt> {
        let receipt = Receipt::new(self.order.ledger, self.order.body, self.outcome?, false)?;
        Ok(Receipt { movements: self.movements, ..receipt })
    }
}

impl Manager {
    /// Returns the order that executes the plan of a request, as if the request were new.
    pub(crate) fn prepare(&self, intent: &Intent, plan: Plan) -> Result<Order> {
        let body = self.body(plan.operations, intent.key.clone(), intent.salt()?)?;
        self.order(&intent.client, body, plan.assessment)
    }

    /// Returns the receipt of a request: that of its own transaction, or of the first with its key.
    /// A failure to plan is no error for a repeat: the first request may have changed the state.
    pub(crate) fn conclude(
        &self,
        intent: &Intent,
        submitted: Result<Submission>,
    ) -> Result<Receipt> {
        let submitted = submitted.and_then(|it| self.sign_again_if_stale(it));
        let planned = submitted.as_ref().ok().map(|it| it.order.body.clone());
        let attempt = submitted.and_then(|submission| match submission.outcome {
            Ok(SubmitOutcome::Recorded { id, .. }) if id != submission.id => {
                self.replay(intent, planned.as_ref(), id)
            }
            _ => submission.into_receipt(),
        });
        let (Some(key), Err(error)) = (&intent.key, &attempt) else { return attempt };
        let lookups = match error.body.code.as_str() {
            OUTCOME_UNKNOWN | LEDGER_UNAVAILABLE => return attempt,
            code if code == Refusal::IdempotencyConflict.code() => LOOKUPS_MAX,
            _ => 1,
        };
        let first_on = |it: &Self| match problem::optional(it.node()?.outcome_by_key(it.user, key))?
        {
            Some(SubmitOutcome::Recorded { id, .. }) => {
                it.replay(intent, planned.as_ref(), id).map(Some)
            }
            _ => Ok(None),
        };
        for lookup in 0..lookups {
            std::thread::sleep(LOOKUP_PAUSE * lookup.min(1));
            // Without a plan, it is not known on which ledger the first request ran.
            let first = if planned.is_some() { first_on(self) } else { self.anywhere(first_on) };
            if let Some(receipt) = first? {
                return Ok(receipt);
            }
        }
        if lookups == 1 {
            attempt
        } else {
            Err(problem::ledger_unavailable("a used key is not found"))
        }
    }

    /// Returns the receipt of `first`, the transaction that used the key of `intent`. `planned` is
    /// the transaction that the request would make now.
    fn replay(
        &self,
        intent: &Intent,
        planned: Option<&TransactionBody>,
        first: TransactionId,
    ) -> Result<Receipt> {
        let view =
            self.node()?.transaction(first).map_err(|it| problem::outcome_unknown(first, it))?;
        let outcome = view.outcome();
        let body = view.transaction.body;
        if body.id() != first {
            let cause = "the node withholds part of it; the credential needs the scope read-all";
            return Err(problem::outcome_unknown(first, cause));
        }
        if !intent.matches(body.salt) && !planned.is_some_and(|it| have_same_effect(it, &body)) {
            return Err(problem::idempotency_conflict(first));
        }
        Receipt::new(self.ledger.index, body, outcome, true)
    }
}
