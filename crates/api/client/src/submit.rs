//! Transaction submission with idempotent retries, which can never pay twice.
//!
//! ```text
//! send ─▶ response ─▶ done
//!      ─▶ connection lost, no leader, overloaded ─▶ back off ─▶ resend the same bytes (bounded),
//!             │                                                 to the next address if any
//!             ├─▶ already_used ─▶ an earlier attempt was recorded: fetch its outcome
//!             └─▶ another refusal ─▶ fetch the outcome in case it was recorded anyway
//! ```
//! An `already_used` refusal on the *first* attempt means that the caller submitted a duplicate,
//! and is returned unchanged.

use crate::client::Client;
use crate::error::ClientError;
use crate::transport::{Accept, RequestBody, TransportError};
use kanjo_api::{BINARY_MEDIA_TYPE, BatchSubmitResponse, ErrorBody, SubmitOutcome, frames};
use kanjo_types::outcome::Refusal;
use kanjo_types::stored::decode_signed;
use kanjo_types::transaction::SignedTransaction;
use kanjo_types::{TransactionId, codec};

const PATH: &str = "/v1/transactions";

impl Client {
    /// Submits one transaction and blocks until it is final or refused.
    ///
    /// A refusal is returned as [`SubmitOutcome::Refused`] or [`ClientError::Refused`], and means
    /// that nothing was recorded. A recorded transaction may still have failed: check its `result`.
    ///
    /// # Errors
    /// Any [`ClientError`]. After [`ClientError::Timeout`] or [`ClientError::Unreachable`], or a
    /// refusal with the code `outcome_unknown`, the transaction may still become final until its
    /// `valid_until_ms`. Resubmitting the same bytes is safe.
    pub fn submit(&self, transaction: &SignedTransaction) -> Result<SubmitOutcome, ClientError> {
        let id = transaction.body.id();
        let bytes = serde_json::to_vec(transaction)
            .map_err(|error| self.transport.bad_response(&format!("can't write JSON: {error}")))?;
        let content = RequestBody { media_type: "application/json", bytes: &bytes };
        let (response, sent_before) = self.send(content, Accept::Json);
        let outcome = match response {
            Ok(response) => self.transport.parse_json::<SubmitOutcome>(&response)?,
            Err(error) => {
                let ambiguous = refusal_of(&error).filter(|refusal| may_be_recorded(*refusal));
                let Some(refusal) = ambiguous.filter(|_| sent_before) else { return Err(error) };
                let mut outcome = SubmitOutcome::Refused { refusal, field: String::new() };
                self.resolve_refusals(vec![(&mut outcome, id)])?;
                if refused(&outcome).is_some() {
                    return Err(error);
                }
                outcome
            }
        };
        self.note_outcomes(std::slice::from_ref(&outcome));
        Ok(outcome)
    }

    /// Submits one transaction like [`Client::submit`], but in the binary encoding. This is cheaper
    /// for large transactions, whose JSON is several times longer.
    ///
    /// # Errors
    /// Any [`ClientError`]; see [`Client::submit`].
    pub fn submit_binary(
        &self,
        transaction: &SignedTransaction,
    ) -> Result<SubmitOutcome, ClientError> {
        let mut frame = Vec::new();
        frames::append(&codec::to_bytes(transaction), &mut frame);
        let outcome = self.submit_frames(&frame)?.outcomes.pop();
        outcome.ok_or_else(|| {
            self.transport.bad_response("the response contains no outcome for the transaction")
        })
    }

    /// Submits many transactions in one request, encoded as defined by `kanjo_api::frames`. Blocks
    /// until all are final or refused, and returns their outcomes in the same order.
    ///
    /// # Errors
    /// Any [`ClientError`]; see [`Client::submit`].
    pub fn submit_frames(&self, frames: &[u8]) -> Result<BatchSubmitResponse, ClientError> {
        let content = RequestBody { media_type: BINARY_MEDIA_TYPE, bytes: frames };
        let limits = &self.transport.limits;
        let mut earlier_outcomes: Vec<SubmitOutcome> = Vec::new();
        let (mut is_repeated, mut was_lost) = (false, false);
        let mut attempt = 0;
        loop {
            std::thread::sleep(limits.backoff_before(attempt));
            attempt += 1;
            let base = self.transport.base().to_owned();
            let (response, sent_before) = self.send(content, Accept::Binary);
            is_repeated |= sent_before;
            was_lost |= sent_before;
            let mut response: BatchSubmitResponse = codec::from_bytes(&response?)
                .map_err(|error| self.transport.bad_response(&error.to_string()))?;
            // Keep the outcomes that an earlier attempt reported as recorded.
            for (now, before) in response.outcomes.iter_mut().zip(earlier_outcomes) {
                if matches!(before, SubmitOutcome::Recorded { .. }) {
                    *now = before;
                }
            }
            let has = |wanted: fn(Refusal) -> bool| {
                response.outcomes.iter().any(|outcome| refused(outcome).is_some_and(wanted))
            };
            if has(|refusal| refusal == Refusal::NoLeader) && attempt < limits.attempts {
                earlier_outcomes = response.outcomes;
                is_repeated = true;
                self.transport.fail_over_from(&base);
                continue;
            }
            if is_repeated {
                let ranges = frames::split(frames).unwrap_or_default();
                let id = |range| decode_signed(frames.get(range)?).ok().map(|(_, id)| id);
                let all = response.outcomes.iter_mut().zip(ranges);
                let all = all.filter(|(outcome, _)| refused(outcome).is_some_and(may_be_recorded));
                self.resolve_refusals(
                    all.filter_map(|(outcome, at)| Some((outcome, id(at)?))).collect(),
                )?;
            }
            // A refusal due to the node's state does not show whether a lost attempt was recorded.
            let is_unresolved = |outcome| refused(outcome).is_some_and(is_node_unavailable);
            if was_lost && response.outcomes.iter().any(is_unresolved) {
                return Err(outcome_unknown());
            }
            self.note_outcomes(&response.outcomes);
            return Ok(response);
        }
    }

    /// Remembers the highest block among `outcomes`, so that later reads see it (read-your-writes).
    fn note_outcomes(&self, outcomes: &[SubmitOutcome]) {
        let height = |outcome: &SubmitOutcome| match outcome {
            SubmitOutcome::Recorded { height, .. } => *height,
            SubmitOutcome::Refused { .. } => 0,
        };
        self.transport.note_height(outcomes.iter().map(height).max().unwrap_or(0));
    }

    /// Posts `content` with retries and failover. Also returns whether an earlier attempt may have
    /// been received.
    fn send(
        &self,
        content: RequestBody<'_>,
        accept: Accept,
    ) -> (Result<Vec<u8>, ClientError>, bool) {
        let limits = &self.transport.limits;
        let has_others = self.transport.has_alternatives();
        let mut sent_before = false;
        let mut lost_before = None;
        let mut attempt = 0;
        loop {
            std::thread::sleep(limits.backoff_before(attempt));
            attempt += 1;
            let may_retry = attempt < self.transport.attempts();
            let base = self.transport.base().to_owned();
            match self.transport.post_once(PATH, content, accept) {
                Ok(response) => return (Ok(response), sent_before),
                Err(TransportError::Throttled(_, wait)) if may_retry => {
                    std::thread::sleep(wait);
                    continue;
                }
                Err(TransportError::Unknown(error)) if may_retry => {
                    sent_before = true;
                    lost_before = Some(error);
                }
                Err(TransportError::NotSent(_)) if may_retry && (sent_before || has_others) => {}
                Err(TransportError::Final(error))
                    if may_retry && error.code() == Some(OUTCOME_UNKNOWN) =>
                {
                    sent_before = true;
                    lost_before = Some(error);
                }
                Err(TransportError::Final(error))
                    if may_retry && is_retryable(&error, has_others) =>
                {
                    // An overloaded node is no reason to fail over.
                    if refusal_of(&error) == Some(Refusal::Overloaded) {
                        continue;
                    }
                }
                Err(lost) => {
                    let error = lost.into_error();
                    // A refusal due to the node's state does not show whether a lost attempt was
                    // recorded.
                    let error = match lost_before {
                        Some(lost) if refusal_of(&error).is_none_or(is_node_unavailable) => lost,
                        _ => error,
                    };
                    return (Err(error), sent_before);
                }
            }
            self.transport.fail_over_from(&base);
        }
    }

    /// Replaces refusals that an earlier attempt may have caused with the recorded outcomes. An
    /// accepted transaction may still be in flight, so this polls a bounded number of times.
    fn resolve_refusals(
        &self,
        mut unresolved: Vec<(&mut SubmitOutcome, TransactionId)>,
    ) -> Result<(), ClientError> {
        let limits = &self.transport.limits;
        for attempt in 0..limits.attempts {
            if unresolved.is_empty() {
                return Ok(());
            }
            std::thread::sleep(limits.backoff_before(attempt));
            let ids: Vec<TransactionId> = unresolved.iter().map(|(_, id)| *id).collect();
            let found = match self.outcomes(&ids) {
                Ok(found) => found,
                Err(error) if error.is_temporary() => continue,
                Err(error) => return Err(error),
            };
            unresolved.retain_mut(|(outcome, id)| match found.get(id) {
                Some(found) => {
                    **outcome = found.clone();
                    false
                }
                // Not on the ledger: keep polling after `already_used`; any other refusal stands.
                None => refused(outcome).is_some_and(is_already_used),
            });
        }
        if unresolved.is_empty() { Ok(()) } else { Err(outcome_unknown()) }
    }
}

/// Error code for a request whose outcome is unknown.
const OUTCOME_UNKNOWN: &str = "outcome_unknown";

fn outcome_unknown() -> ClientError {
    let message = "An earlier attempt got no response, and no node is accepting the request now. Resend \
        the same bytes later, or look the transactions up.";
    let body =
        ErrorBody { code: OUTCOME_UNKNOWN.to_owned(), message: message.to_owned(), field: None };
    ClientError::Refused { status: 503, body }
}

fn refused(outcome: &SubmitOutcome) -> Option<Refusal> {
    match outcome {
        SubmitOutcome::Refused { refusal, .. } => Some(*refusal),
        SubmitOutcome::Recorded { .. } => None,
    }
}

fn refusal_of(error: &ClientError) -> Option<Refusal> {
    let code = error.code()?;
    Refusal::ALL.iter().copied().find(|refusal| refusal.code() == code)
}

fn is_already_used(refusal: Refusal) -> bool {
    refusal == Refusal::AlreadyUsed
}

/// Returns whether a retry can get this refusal even though an earlier attempt was recorded: the id
/// is now used, the transaction has expired since, or the author's keys have changed.
fn may_be_recorded(refusal: Refusal) -> bool {
    matches!(
        refusal,
        Refusal::AlreadyUsed
            | Refusal::Expired
            | Refusal::ValidTooLong
            | Refusal::UnknownAuthor
            | Refusal::SignatureCount
            | Refusal::SignatureOrder
            | Refusal::UnknownKey
            | Refusal::BadSignature
    )
}

/// Returns whether the refusal is due to the node's state rather than to the transaction.
fn is_node_unavailable(refusal: Refusal) -> bool {
    matches!(
        refusal,
        Refusal::NoLeader | Refusal::Overloaded | Refusal::StorageFull | Refusal::Stopping
    )
}

/// Returns whether the same request may succeed shortly afterwards or at another address.
fn is_retryable(error: &ClientError, has_others: bool) -> bool {
    match refusal_of(error) {
        Some(Refusal::Overloaded | Refusal::NoLeader) => true,
        Some(Refusal::Stopping | Refusal::StorageFull) => has_others,
        _ => has_others && error.code() == Some("witness"),
    }
}
