//! Idempotency: executes a request at most once per `Idempotency-Key`, with no state but the
//! ledger's.
//!
//! The ledger records one transaction per key of the manager's user. That transaction's salt holds
//! a fingerprint of the request, so it also tells a repeat from another request. Comparing
//! operations would not do: those of a repeat can differ, and those of two endpoints can be equal.
//!
//! A request is first executed as if it were new, which costs no lookup. If that ends in anything
//! but its own recorded transaction or an unknown outcome, the key is looked up.
//!
//! # Invariants
//! - A response is a function of the recorded transaction and of facts that never change, so a
//!   repeat gets the same one from any process.
//! - A request that is not recorded does not use up its key.

use crate::manager::Manager;
use crate::plan::Plan;
use crate::problem::{self, LEDGER_UNAVAILABLE, Result};
use kanjo_api::{ErrorBody, SubmitOutcome};
use kanjo_types::hash::{self, Tag};
use kanjo_types::transaction::RefusalError;
use kanjo_types::{Refusal, TransactionBody, TransactionId};
use std::time::Duration;

const TAG_KEY: Tag = Tag(b"kanjo/wm-key/1\0\0");
const TAG_REQUEST: Tag = Tag(b"kanjo/wm-req/1\0\0");
/// The bits of a salt that are random, so that concurrent repeats are different transactions.
const RANDOM_BITS: u64 = 0xffff;
/// Lookups of a key that the ledger says is used, and the pause between them. The node that answers
/// may lag behind the leader.
const LOOKUPS_MAX: u32 = 10;
const LOOKUP_PAUSE: Duration = Duration::from_millis(200);

/// The identity of a request that changes the ledger.
#[derive(Debug)]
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

    fn salt(&self) -> Result<u64> {
        let random = getrandom::u64().map_err(problem::signing_unavailable)?;
        let random_bits = if self.key.is_some() { RANDOM_BITS } else { u64::MAX };
        Ok(self.fingerprint & !random_bits | random & random_bits)
    }

    fn matches(&self, salt: u64) -> bool {
        (self.fingerprint ^ salt) & !RANDOM_BITS == 0
    }
}

/// The recorded transaction of a request.
#[derive(Debug)]
pub(crate) struct Receipt {
    pub id: TransactionId,
    pub height: u64,
    pub body: TransactionBody,
    /// Whether an earlier request made the transaction.
    pub is_replayed: bool,
    /// The problem, if the transaction failed.
    pub failure: Option<ErrorBody>,
}

impl Receipt {
    fn new(body: TransactionBody, mut outcome: SubmitOutcome, is_replayed: bool) -> Result<Self> {
        let (id, height) = match &mut outcome {
            SubmitOutcome::Recorded { id, height, replayed, .. } => {
                // A header says so; the body must be that of the first response.
                *replayed = false;
                (*id, *height)
            }
            SubmitOutcome::Refused { refusal, field } => {
                return Err(problem::of_refusal(RefusalError::new(*refusal, field.as_str())));
            }
        };
        let failure = kanjo_api::submit::answer(&body, outcome).err();
        let failure = failure.map(|problem| ErrorBody { field: None, ..problem });
        Ok(Self { id, height, body, is_replayed, failure })
    }
}

impl Manager {
    /// Executes the operations that were planned for a request, unless its key has been used. A
    /// failed `plan` is no error for a repeat: the first request may have changed the state.
    pub(crate) fn execute(&self, intent: &Intent, plan: Result<Plan>) -> Result<Receipt> {
        let attempt = plan.and_then(|Plan { operations, assessment }| {
            let mut body = self.body(operations, intent.key.clone(), intent.salt()?)?;
            match self.submit(&intent.client, &mut body, &assessment)? {
                SubmitOutcome::Recorded { id, .. } if id != body.id() => self.replay(intent, id),
                outcome => Receipt::new(body, outcome, false),
            }
        });
        let (Some(key), Err(error)) = (&intent.key, &attempt) else { return attempt };
        let lookups = match error.body.code.as_str() {
            "outcome_unknown" | LEDGER_UNAVAILABLE => return attempt,
            code if code == Refusal::IdempotencyConflict.code() => LOOKUPS_MAX,
            _ => 1,
        };
        for lookup in 0..lookups {
            std::thread::sleep(LOOKUP_PAUSE * lookup.min(1));
            let first = problem::optional(self.client.outcome_by_key(self.user, key))?;
            if let Some(SubmitOutcome::Recorded { id, .. }) = first {
                return self.replay(intent, id);
            }
        }
        if lookups == 1 {
            attempt
        } else {
            Err(problem::ledger_unavailable("a used key is not found"))
        }
    }

    /// Returns the receipt of `first`, the transaction that used the key of `intent`.
    fn replay(&self, intent: &Intent, first: TransactionId) -> Result<Receipt> {
        let view =
            self.client.transaction(first).map_err(|it| problem::outcome_unknown(first, it))?;
        let outcome = view.outcome();
        let body = view.transaction.body;
        if body.id() != first {
            let cause = "the node withholds part of it; the credential needs the scope read-all";
            return Err(problem::outcome_unknown(first, cause));
        }
        if !intent.matches(body.salt) {
            return Err(problem::idempotency_conflict());
        }
        Receipt::new(body, outcome, true)
    }
}
