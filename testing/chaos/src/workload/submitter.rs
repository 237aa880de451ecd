//! A client that repeats a request until it knows the outcome, so that a model can be exact.

use super::{Draft, History, Receipt, Response, Retries, Setback, failure, lock};
use kanjo_api::SubmitOutcome;
use kanjo_cli_devnet::load::PreparedRequest;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_client::Client;
use kanjo_types::{ChainId, Refusal, ResultCode, SignedTransaction};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

/// A client of one ledger, for any number of threads.
pub struct Submitter {
    /// The id of the ledger.
    pub chain: ChainId,
    /// The transactions that were signed. None of them has an unknown outcome.
    pub history: Arc<History>,
    /// The nodes that take requests in turn.
    pub nodes: Mutex<Vec<Client>>,
    /// How long requests are repeated.
    pub retries: Arc<Retries>,
    /// Returns whether a fault explains a refusal. By default, only a node's condition does.
    pub is_retried: fn(Refusal) -> bool,
    turn: AtomicUsize,
    valid_for: Duration,
}

/// A draft that is being submitted.
struct Submission<'a> {
    draft: &'a Draft<'a>,
    signed: SignedTransaction,
    receipt: Option<Receipt>,
}

impl Submitter {
    /// Creates a client whose transactions expire `valid_for` after they are signed.
    pub fn new(
        chain: ChainId,
        valid_for: Duration,
        nodes: Vec<Client>,
        retries: Arc<Retries>,
    ) -> Self {
        Self {
            chain,
            history: Arc::default(),
            nodes: Mutex::new(nodes),
            retries,
            is_retried: |refusal| refusal.is_temporary() && refusal != Refusal::UnknownAuthor,
            turn: AtomicUsize::new(0),
            valid_for,
        }
    }

    /// Returns the node whose turn it is.
    pub fn client(&self) -> CliResult<Client> {
        let nodes = lock(&self.nodes);
        let turn = self.turn.fetch_add(1, Ordering::Relaxed).checked_rem(nodes.len());
        turn.and_then(|turn| nodes.get(turn)).cloned().ok_or_else(|| failure("there is no node"))
    }

    /// Submits `drafts` in one request, and returns their receipts. After an unknown outcome it
    /// resends the same bytes, and it signs again only what the ledger has reported as expired.
    ///
    /// # Errors
    /// Fails on a response that no fault explains, or once the retries end.
    pub fn submit_all(&self, drafts: &[Draft<'_>]) -> CliResult<Vec<Receipt>> {
        let mut all = Vec::new();
        for draft in drafts {
            let signed = draft.sign(self.chain, self.valid_for)?;
            all.push(Submission { draft, signed, receipt: None });
        }
        let sent_at = Instant::now();
        self.retries.run(|| {
            let open: Vec<_> = all.iter_mut().filter(|it| it.receipt.is_none()).collect();
            let request: Vec<_> = open.iter().map(|it| it.signed.clone()).collect();
            let response = self.client()?.submit_frames(&PreparedRequest::of(&request).bytes)?;
            let mut refusal = None;
            for (submission, outcome) in open.into_iter().zip(&response.outcomes) {
                refusal = self.record(submission, outcome, sent_at)?.or(refusal);
            }
            refusal.map_or(Ok(()), |error| Err(Setback::Temporary(error)))
        })?;
        Ok(all.into_iter().filter_map(|it| it.receipt).collect())
    }

    /// Records an outcome if it is final. Returns the refusal if the draft must be sent again.
    fn record(
        &self,
        submission: &mut Submission<'_>,
        outcome: &SubmitOutcome,
        sent_at: Instant,
    ) -> CliResult<Option<CliError>> {
        let Submission { draft, signed, receipt } = submission;
        let id = signed.body.id();
        let response = Response::of(id, outcome);
        if let SubmitOutcome::Refused { refusal, field } = outcome {
            let error = CliError::new(refusal.code(), format!("{id}: {refusal} ({field})"));
            if !(self.is_retried)(*refusal) {
                return Err(error);
            }
            if *refusal == Refusal::Expired {
                self.history.record(signed, 0, sent_at, response);
                *signed = draft.sign(self.chain, self.valid_for)?;
            }
            return Ok(Some(error));
        }
        let response = match response {
            // A repeat by idempotency key gets the receipt of the first transaction.
            Response::Unknown(_) if draft.idempotency_key.is_some() => {
                Response::Refused("replayed".to_owned())
            }
            Response::Unknown(reason) => return Err(failure(format!("{id}: {reason}"))),
            known @ (Response::Acknowledged(_) | Response::Refused(_)) => known,
        };
        self.history.record(signed, 0, sent_at, response);
        *receipt = Receipt::of(outcome);
        Ok(None)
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
