//! Transaction submission with idempotent retries, which can never pay twice.
//!
//! This module performs the I/O of the [retry state machine](kanjo_api::retry), which gateways use
//! too. It always resends the same bytes, to the next address if there is one.
//!
//! # Invariants
//! - If any attempt may have been recorded and its outcome was not seen, the error is
//!   [`ClientError::OutcomeUnknown`]. Every other error means that nothing was recorded.

use crate::client::Client;
use crate::error::ClientError;
use crate::transport::{Accept, RequestBody, TransportError};
use borsh::BorshDeserialize as _;
use kanjo_api::payments::TransactionMovements;
use kanjo_api::retry::{Action, Event, NodeResponse, Submission, Verdict};
use kanjo_api::{BINARY_MEDIA_TYPE, BatchSubmitResponse, ErrorBody, SubmitOutcome, frames};
use kanjo_types::stored::decode_signed;
use kanjo_types::transaction::{RefusalError, SignedTransaction};
use kanjo_types::{TransactionId, codec};
use std::ops::Range;

const PATH: &str = "/v1/transactions";

impl Client {
    /// Submits one transaction and blocks until it is final. It may still have failed: check its
    /// `result`. Concurrent calls on this client and its clones share requests.
    ///
    /// # Errors
    /// After [`ClientError::OutcomeUnknown`], the transaction may be recorded, or become so until
    /// its `valid_until_ms`; submit the same transaction again to find out. After any other error,
    /// such as [`ClientError::Refused`], this call has had no effect.
    pub fn submit(&self, transaction: &SignedTransaction) -> Result<SubmitOutcome, ClientError> {
        match self.submit_for_outcome(transaction)? {
            SubmitOutcome::Refused { refusal, field } => {
                let body = ErrorBody::from(RefusalError::new(refusal, field));
                Err(ClientError::Refused { status: body.status, body })
            }
            recorded => Ok(recorded),
        }
    }

    /// Works like [`Client::submit`], but returns a refusal of the transaction as its outcome.
    ///
    /// # Errors
    /// See [`Client::submit`].
    pub fn submit_for_outcome(
        &self,
        transaction: &SignedTransaction,
    ) -> Result<SubmitOutcome, ClientError> {
        let send = |frames: &[u8]| self.submit_frames(frames).map(|response| response.outcomes);
        self.coalescer.submit(&codec::to_bytes(transaction), send).map_err(|error| match error {
            // The request may have held the transactions of other callers too.
            ClientError::OutcomeUnknown { cause, .. } => {
                ClientError::OutcomeUnknown { ids: vec![transaction.body.id()], cause }
            }
            error => error,
        })
    }

    /// Submits many transactions in one request, encoded as defined by `kanjo_api::frames`. Blocks
    /// until all are final or refused, and returns their outcomes in the same order.
    ///
    /// # Errors
    /// See [`Client::submit`].
    pub fn submit_frames(&self, frames: &[u8]) -> Result<BatchSubmitResponse, ClientError> {
        self.submit_accepting(frames, Accept::Binary).map(|(response, _)| response)
    }

    /// Works like [`Client::submit_frames`], and also returns the movements of each transaction if
    /// the node includes them. A gateway does not; see [`Client::transaction_movements`].
    ///
    /// # Errors
    /// See [`Client::submit`].
    pub fn submit_for_movements(
        &self,
        frames: &[u8],
    ) -> Result<(BatchSubmitResponse, Option<TransactionMovements>), ClientError> {
        self.submit_accepting(frames, Accept::Movements)
    }

    fn submit_accepting(
        &self,
        frames: &[u8],
        accept: Accept,
    ) -> Result<(BatchSubmitResponse, Option<TransactionMovements>), ClientError> {
        // A node refuses a malformed sequence as a whole.
        let ranges = frames::split(frames).unwrap_or_default();
        let mut request =
            Request { client: self, frames, ranges, accept, lost: None, movements: None };
        let outcomes = request.run()?;
        self.transport.note_height(kanjo_api::retry::highest_block(&outcomes));
        // After a retry, the outcomes can be those of several responses.
        let movements = request.movements.filter(|(answered, _)| *answered == outcomes);
        Ok((BatchSubmitResponse { outcomes }, movements.map(|(_, it)| it)))
    }
}

/// The response to one attempt.
type Attempt = Result<Vec<SubmitOutcome>, ClientError>;

/// A submit request across all its attempts.
struct Request<'a> {
    client: &'a Client,
    frames: &'a [u8],
    ranges: Vec<Range<usize>>,
    accept: Accept,
    /// The latest outcomes that came with their movements.
    movements: Option<(Vec<SubmitOutcome>, TransactionMovements)>,
    /// The error of the latest attempt that a node may have received.
    lost: Option<ClientError>,
}

impl Request<'_> {
    fn run(&mut self) -> Attempt {
        let transport = &self.client.transport;
        let mut submission = Submission::new(self.ranges.len());
        let (mut event, mut latest) = self.send(1);
        loop {
            event = match submission.on(event) {
                Action::Send { .. } if submission.attempts() > transport.attempts() => {
                    Event::Deadline
                }
                Action::Send { .. } => {
                    std::thread::sleep(transport.limits.backoff_before(submission.attempts() - 1));
                    let next;
                    (next, latest) = self.send(submission.attempts());
                    next
                }
                Action::LookUp { positions, pause_ms } => {
                    std::thread::sleep(std::time::Duration::from_millis(pause_ms));
                    Event::LookedUp(self.look_up(&positions))
                }
                Action::Finish(Verdict::RelayResponse | Verdict::NotAccepted(_)) => return latest,
                Action::Finish(Verdict::Outcomes(outcomes)) => return Ok(outcomes),
                Action::Finish(Verdict::Unknown) => return Err(self.outcome_unknown()),
            };
        }
    }

    /// Makes attempt number `attempt`, counted from 1, and fails over if the node cannot serve it.
    fn send(&mut self, attempt: u32) -> (Event, Attempt) {
        let transport = &self.client.transport;
        let base = transport.base().to_owned();
        let content = RequestBody { media_type: BINARY_MEDIA_TYPE, bytes: self.frames };
        let response = transport.post_once(PATH, content, self.accept);
        let failure = match response.and_then(|bytes| self.decode(&bytes)) {
            Ok(outcomes) => {
                if outcomes.iter().any(kanjo_api::retry::needs_another_node) {
                    transport.fail_over_from(&base);
                }
                return (Event::Answered(NodeResponse::Outcomes(outcomes.clone())), Ok(outcomes));
            }
            Err(failure) => failure,
        };
        let has_others = transport.has_alternatives();
        let (event, error) = match failure {
            // A limit is no reason to fail over.
            TransportError::Throttled(error, wait) => {
                if attempt < transport.attempts() {
                    std::thread::sleep(wait);
                }
                return (Event::NotSent, Err(*error));
            }
            TransportError::Unknown(error) => (Event::Lost, error),
            TransportError::NotSent(error) if has_others || self.lost.is_some() => {
                (Event::NotSent, error)
            }
            TransportError::NotSent(error) => (Event::Deadline, error),
            TransportError::Final(error) => (event_of(&error, has_others), error),
        };
        if event == Event::Lost {
            self.lost = Some(error.clone());
        }
        if event != Event::Deadline {
            transport.fail_over_from(&base);
        }
        (event, Err(error))
    }

    fn decode(&mut self, mut bytes: &[u8]) -> Result<Vec<SubmitOutcome>, TransportError> {
        let invalid = |why: &str| TransportError::Unknown(self.client.transport.bad_response(why));
        let response = BatchSubmitResponse::deserialize(&mut bytes);
        let outcomes = response.map_err(|error| invalid(&error.to_string()))?.outcomes;
        if outcomes.len() != self.ranges.len() {
            return Err(invalid("there is not one outcome per transaction"));
        }
        if !bytes.is_empty() {
            let movements = codec::from_bytes::<TransactionMovements>(bytes).ok();
            let movements = movements.filter(|it| it.transactions.len() == outcomes.len());
            let movements = movements.ok_or_else(|| invalid("bytes follow the outcomes"))?;
            self.movements = Some((outcomes.clone(), movements));
        }
        Ok(outcomes)
    }

    /// Returns the id of the transaction at `position`, unless it is malformed.
    fn id(&self, position: usize) -> Option<TransactionId> {
        let raw = self.frames.get(self.ranges.get(position)?.clone())?;
        decode_signed(raw).ok().map(|(_, id)| id)
    }

    /// Returns the outcomes that a node has for these positions; none if it cannot be asked.
    fn look_up(&self, positions: &[usize]) -> Vec<(usize, SubmitOutcome)> {
        let known = positions.iter().filter_map(|position| Some((*position, self.id(*position)?)));
        let (positions, ids): (Vec<usize>, Vec<TransactionId>) = known.unzip();
        // This error is discarded, so it must not be the one report of a restore.
        let found = self.client.clone().keeping_timeline().outcomes(&ids).unwrap_or_default();
        let outcome = |(position, id)| Some((position, found.get(&id)?.clone()));
        positions.into_iter().zip(ids).filter_map(outcome).collect()
    }

    fn outcome_unknown(&self) -> ClientError {
        let ids = (0..self.ranges.len()).filter_map(|position| self.id(position)).collect();
        let cause = self.lost.as_ref().map(ToString::to_string);
        let cause = cause.unwrap_or_else(|| "no node has reported a receipt".to_owned());
        ClientError::OutcomeUnknown { ids, cause }
    }
}

/// Interprets an error response to a whole request. Unlike a gateway, which passes them on, the
/// client also retries after the refusals that time or another address can cure.
fn event_of(error: &ClientError, has_others: bool) -> Event {
    let ClientError::Refused { body, .. } = error else { return Event::Deadline };
    match Event::of_problem(body) {
        Event::Answered(NodeResponse::NotAccepted(refusal)) => {
            let passes = matches!(&*body.code, "no_leader" | "overloaded");
            if passes || (has_others && refusal.is_temporary()) {
                Event::NotSent
            } else {
                Event::Deadline
            }
        }
        event => event,
    }
}
