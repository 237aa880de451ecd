//! Idempotency keys: of an author's transactions with the same key, only the first is recorded.
//!
//! A key is remembered for the idempotency window plus the replay window. A repeat that was signed
//! within the first of them has therefore expired by the time the key is forgotten, even if it was
//! never submitted.

use crate::admission::{PreparedTransaction, VerifiedTransaction};
use crate::state::windows::{Fingerprint, FirstOutcome, KeyRecord};
use crate::state::{BlockContext, State};
use crate::transaction::commit::result_of;
use kanjo_types::UserId;
use kanjo_types::idempotency::{key_digest, uses_up_key};
use kanjo_types::outcome::{Refusal, ResultCode};
use kanjo_types::stored::Location;
use kanjo_types::transaction::RefusalError;

const FIELD: &str = "body.idempotency_key";

impl State {
    /// Returns the outcome of the transaction that holds `author`'s key at `time_ms`.
    #[must_use]
    pub fn outcome_of_key(&self, author: UserId, key: &str, time_ms: u64) -> Option<FirstOutcome> {
        self.windows.find_key(&key_digest(author, key), time_ms).map(KeyRecord::outcome)
    }

    /// Returns the outcome of the transaction that has the same key and content as `transaction`,
    /// which may be that transaction itself. Disclose that of another one only if
    /// [`crate::Ledger::execute`] has refused `transaction` as [`Refusal::AlreadyUsed`], which
    /// shows that it is signed.
    #[must_use]
    pub fn first_outcome(
        &self,
        transaction: &PreparedTransaction,
        time_ms: u64,
    ) -> Option<FirstOutcome> {
        let fingerprint = transaction.fingerprint()?;
        let first = self.windows.find_key(&fingerprint.key, time_ms)?;
        (first.fingerprint == *fingerprint).then(|| first.outcome())
    }

    /// Refuses a transaction that repeats a recorded one by its key. This comes before the other
    /// checks, because `expired` or `signer_suspended` would tell the client that nothing was paid.
    pub(crate) fn check_not_repeated(
        &self,
        transaction: &VerifiedTransaction,
        time_ms: u64,
    ) -> Result<(), RefusalError> {
        let prepared = transaction.prepared();
        let Some(first) = self.first_outcome(prepared, time_ms) else { return Ok(()) };
        if first.id != prepared.id() {
            // One that is valid for too long could outlive the key, and be executed after all.
            self.check_within_replay_window(&prepared.transaction().body, time_ms)?;
            if let Err(refused) = self.author_record(transaction) {
                return self.check_validity(prepared, time_ms).and(Err(refused));
            }
        }
        Err(RefusalError::new(Refusal::AlreadyUsed, FIELD))
    }

    /// Checks that a key is unused.
    pub(crate) fn check_key_available(
        &self,
        fingerprint: &Fingerprint,
        time_ms: u64,
    ) -> Result<(), RefusalError> {
        match self.windows.find_key(&fingerprint.key, time_ms) {
            Some(_) => Err(RefusalError::new(Refusal::IdempotencyConflict, FIELD)),
            None => Ok(()),
        }
    }

    /// Remembers the outcome of a transaction under its idempotency key, if it uses one up.
    pub(super) fn remember_outcome(
        &mut self,
        block: BlockContext,
        position: u32,
        prepared: &PreparedTransaction,
        failure: Option<(ResultCode, u32)>,
    ) {
        let (result, failed_operation) = result_of(failure);
        if let Some(fingerprint) = prepared.fingerprint().filter(|_| uses_up_key(result)) {
            let at = Location { height: block.height, position };
            let outcome = FirstOutcome { id: prepared.id(), at, result, failed_operation };
            self.remember_key(KeyRecord::new(*fingerprint, outcome), block.time_ms);
        }
    }
}
