//! Retry state machine for one submission, shared by gateways, followers and the client. It uses no
//! clock and no network: it maps each event to the next action, and finally to the response.
//!
//! ```text
//!            ┌──────────────── Send, after backoff ◀───────────────┐
//!            ▼                                                     │
//!  start ─▶ Send ─▶ response ─▶ all resolved? ─ yes ─▶ Finish      │ no leader, stopping, lost
//!            │                       └── no ──────────────────────▶┤
//!            ├──▶ not sent / lost ────────────────────────────────▶┘
//!            └──▶ id already used ─▶ LookUp ─▶ receipt: resolved; none yet: repeat
//!  deadline in any state ─▶ Finish
//! ```
//! # Invariants
//! - A recorded outcome is final: a later response never replaces it.
//! - A transaction that an attempt *may* have delivered to the ledger is in doubt until its receipt
//!   is seen. It is never reported as refused, whatever a node responds to a retry, because that
//!   node may be lagging or the transaction may have expired in the meantime. The only exception is
//!   a refusal that follows from the bytes alone, since it would have applied to every attempt.
//! - If any transaction is in doubt at the deadline, the result is *unknown*.

use crate::{ErrorBody, SubmitOutcome};
use kanjo_runtime::backoff::Backoff;
use kanjo_types::outcome::Refusal;
use std::time::Duration;

/// The delays before resends and look-ups.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(10), Duration::from_millis(500));
/// Number of unsuccessful look-ups after which the submission is resent, because a failed leader
/// may have lost its in-flight transactions.
const LOOKUPS_MAX: u32 = 4;

/// A node's response to one attempt.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NodeResponse {
    /// One outcome per transaction.
    Outcomes(Vec<SubmitOutcome>),
    /// The whole request is invalid. Every node will always refuse these bytes.
    Invalid,
    /// The whole request was refused. This attempt delivered nothing to the ledger.
    NotAccepted(Refusal),
}

/// An input of the state machine.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Event {
    /// A node responded to the attempt.
    Answered(NodeResponse),
    /// No node received the attempt.
    NotSent,
    /// A node may have received the attempt, but the result is unknown.
    Lost,
    /// The result of a look-up: the request position and outcome of each transaction that has a
    /// receipt.
    LookedUp(Vec<(usize, SubmitOutcome)>),
    /// The deadline has passed, or the driver gives up for another reason.
    Deadline,
}

impl Event {
    /// Interprets the problem with which a node responded to a whole request.
    #[must_use]
    pub fn of_problem(problem: &ErrorBody) -> Self {
        let refusal = Refusal::ALL.iter().copied().find(|refusal| refusal.code() == problem.code);
        let not_accepted = |refusal| Self::Answered(NodeResponse::NotAccepted(refusal));
        match (refusal, problem.status) {
            (Some(refusal), _) if is_permanent_refusal(refusal) => {
                Self::Answered(NodeResponse::Invalid)
            }
            (Some(refusal), _) => not_accepted(refusal),
            // The node is a witness, which accepts no submissions.
            (None, 421) => not_accepted(Refusal::NoLeader),
            (None, 429) => not_accepted(Refusal::Overloaded),
            // Retrying is pointless, but being turned away says nothing about an earlier attempt.
            (None, 400..500) => Self::Deadline,
            (None, _) => Self::Lost,
        }
    }
}

/// The next step for the driver of the state machine.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Action {
    /// Wait, then send the same bytes to the current leader.
    Send {
        /// The delay before sending, in milliseconds.
        pause_ms: u64,
    },
    /// Wait, then look up the receipts of the given transactions.
    LookUp {
        /// Positions of the transactions in the request.
        positions: Vec<usize>,
        /// The delay before the look-up, in milliseconds.
        pause_ms: u64,
    },
    /// Respond to the client.
    Finish(Verdict),
}

/// The final result for the client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    /// Relay the latest node response unchanged.
    RelayResponse,
    /// One outcome per transaction.
    Outcomes(Vec<SubmitOutcome>),
    /// No transaction was recorded, and none is in flight.
    NotAccepted(Refusal),
    /// Some transactions may have been recorded. Resending the same request is safe.
    Unknown,
}

/// The state of one transaction in the request.
#[derive(Debug, Clone, Default)]
struct TransactionState {
    recorded: Option<SubmitOutcome>,
    refused: Option<SubmitOutcome>,
    /// An attempt may have delivered the transaction to the ledger.
    in_doubt: bool,
    /// A receipt may exist: a node reported the id as used, or refused a transaction that it may
    /// have accepted earlier.
    needs_look_up: bool,
}

/// The retry state of one in-flight submission.
#[derive(Debug, Clone)]
pub struct Submission {
    transactions: Vec<TransactionState>,
    attempts: u32,
    backoff: Backoff,
    lookups: u32,
    /// The refusal of the whole request in the latest attempt, if any.
    request_refusal: Option<Refusal>,
    /// Whether the outcomes draw on anything other than the latest response.
    is_composed: bool,
    /// Whether an attempt has failed and no node has returned outcomes since.
    last_attempt_failed: bool,
}

impl Submission {
    /// Creates the state for `count` transactions. The caller starts with [`Action::Send`].
    #[must_use]
    pub fn new(count: usize) -> Self {
        Self {
            transactions: vec![TransactionState::default(); count],
            attempts: 1,
            backoff: BACKOFF,
            lookups: 0,
            request_refusal: None,
            is_composed: false,
            last_attempt_failed: false,
        }
    }

    /// Returns the number of attempts so far, including the one in flight.
    #[must_use]
    pub fn attempts(&self) -> u32 {
        self.attempts
    }

    /// Handles an event and returns the next action.
    pub fn on(&mut self, event: Event) -> Action {
        match event {
            Event::Answered(NodeResponse::Outcomes(outcomes)) => self.on_outcomes(outcomes),
            Event::Answered(NodeResponse::Invalid) => Action::Finish(Verdict::RelayResponse),
            Event::Answered(NodeResponse::NotAccepted(refusal)) => self.on_not_accepted(refusal),
            Event::NotSent => self.retry_after_failure(),
            Event::Lost => self.on_lost(),
            Event::LookedUp(receipts) => self.on_looked_up(receipts),
            Event::Deadline => Action::Finish(self.at_deadline()),
        }
    }

    fn on_outcomes(&mut self, outcomes: Vec<SubmitOutcome>) -> Action {
        if outcomes.len() != self.transactions.len() {
            // The response does not match this request.
            return self.on_lost();
        }
        self.request_refusal = None;
        if std::mem::take(&mut self.last_attempt_failed) {
            // The backoff grew while there was no leader. Reset it: receipts may be final right
            // away.
            self.backoff.reset();
        }
        for (transaction, outcome) in self.transactions.iter_mut().zip(outcomes) {
            transaction.record_outcome(outcome);
        }
        self.next_action()
    }

    fn on_not_accepted(&mut self, refusal: Refusal) -> Action {
        let is_clean = self
            .transactions
            .iter()
            .all(|transaction| !transaction.in_doubt && transaction.recorded.is_none());
        self.request_refusal = Some(refusal);
        if is_clean && !is_retryable_elsewhere(refusal) {
            return Action::Finish(Verdict::RelayResponse);
        }
        self.retry_after_failure()
    }

    fn on_lost(&mut self) -> Action {
        for transaction in &mut self.transactions {
            if transaction.recorded.is_none() && !transaction.is_permanently_refused() {
                transaction.in_doubt = true;
            }
        }
        self.retry_after_failure()
    }

    fn retry_after_failure(&mut self) -> Action {
        self.last_attempt_failed = true;
        self.send_again()
    }

    fn on_looked_up(&mut self, receipts: Vec<(usize, SubmitOutcome)>) -> Action {
        for (at, outcome) in receipts {
            if let Some(transaction) = self.transactions.get_mut(at)
                && matches!(outcome, SubmitOutcome::Recorded { .. })
            {
                transaction.recorded.get_or_insert(outcome);
            }
        }
        self.next_action()
    }

    /// Chooses the next action once there is a response for every transaction.
    fn next_action(&mut self) -> Action {
        let open = |transaction: &TransactionState| {
            transaction.recorded.is_none() && transaction.is_open()
        };
        let used: Vec<usize> =
            self.positions_where(|transaction| open(transaction) && transaction.needs_look_up);
        let others = self
            .transactions
            .iter()
            .any(|transaction| open(transaction) && !transaction.needs_look_up);
        if others || (!used.is_empty() && self.lookups >= LOOKUPS_MAX) {
            self.lookups = 0;
            return self.send_again();
        }
        if used.is_empty() {
            return Action::Finish(self.final_verdict());
        }
        // The first look-up is immediate, because the receipt usually exists already.
        let pause_ms = if self.lookups == 0 { 0 } else { self.next_backoff_ms() };
        self.lookups += 1;
        self.is_composed = true;
        Action::LookUp { positions: used, pause_ms }
    }

    fn positions_where(&self, wanted: impl Fn(&TransactionState) -> bool) -> Vec<usize> {
        let places =
            self.transactions.iter().enumerate().filter(|(_, transaction)| wanted(transaction));
        places.map(|(at, _)| at).collect()
    }

    fn final_verdict(&self) -> Verdict {
        let is_one_refused = self.transactions.len() == 1
            && self.transactions.iter().all(|transaction| transaction.recorded.is_none());
        if !self.is_composed || is_one_refused {
            return Verdict::RelayResponse;
        }
        self.outcomes_so_far().map_or(Verdict::Unknown, Verdict::Outcomes)
    }

    fn outcomes_so_far(&self) -> Option<Vec<SubmitOutcome>> {
        let outcomes_so_far = |transaction: &TransactionState| {
            transaction.recorded.clone().or_else(|| transaction.refused.clone())
        };
        self.transactions.iter().map(outcomes_so_far).collect()
    }

    fn send_again(&mut self) -> Action {
        self.attempts = self.attempts.saturating_add(1);
        self.is_composed |=
            self.transactions.iter().any(|transaction| transaction.recorded.is_some());
        Action::Send { pause_ms: self.next_backoff_ms() }
    }

    fn next_backoff_ms(&mut self) -> u64 {
        u64::try_from(self.backoff.next_delay().as_millis()).unwrap_or(u64::MAX)
    }

    fn at_deadline(&self) -> Verdict {
        let is_in_doubt =
            |transaction: &TransactionState| transaction.recorded.is_none() && transaction.in_doubt;
        if self.transactions.iter().any(is_in_doubt) {
            return Verdict::Unknown;
        }
        match self.outcomes_so_far() {
            Some(outcomes) if self.transactions.len() > 1 => Verdict::Outcomes(outcomes),
            _ => {
                let mut refusals = self.transactions.iter().filter_map(TransactionState::refusal);
                let refusal = self
                    .request_refusal
                    .or_else(|| refusals.next_back())
                    .unwrap_or(Refusal::NoLeader);
                Verdict::NotAccepted(refusal)
            }
        }
    }
}

impl TransactionState {
    fn record_outcome(&mut self, outcome: SubmitOutcome) {
        if self.recorded.is_some() {
            return;
        }
        match &outcome {
            SubmitOutcome::Recorded { .. } => self.recorded = Some(outcome),
            SubmitOutcome::Refused { refusal, .. } if is_permanent_refusal(*refusal) => {
                self.in_doubt = false;
                self.refused = Some(outcome);
            }
            SubmitOutcome::Refused { refusal: Refusal::AlreadyUsed, .. } => {
                // It is recorded or in flight, but the node could not report the outcome yet.
                (self.needs_look_up, self.in_doubt) = (true, true);
                self.refused = Some(outcome);
            }
            SubmitOutcome::Refused { refusal, .. } => {
                // A transaction in doubt may have been recorded before it expired or its author
                // rotated keys.
                self.needs_look_up = self.in_doubt && !is_node_condition(*refusal);
                self.refused = Some(outcome);
            }
        }
    }

    fn refusal(&self) -> Option<Refusal> {
        match self.refused {
            Some(SubmitOutcome::Refused { refusal, .. }) => Some(refusal),
            _ => None,
        }
    }

    fn is_permanently_refused(&self) -> bool {
        self.refusal().is_some_and(is_permanent_refusal)
    }

    /// Returns `true` if the transaction needs another attempt or a look-up.
    fn is_open(&self) -> bool {
        self.in_doubt || self.refusal().is_none_or(is_retryable_elsewhere)
    }
}

/// Returns the highest block height in `outcomes`, or 0 if none is recorded.
#[must_use]
pub fn highest_block(outcomes: &[SubmitOutcome]) -> u64 {
    let height = |outcome: &SubmitOutcome| match outcome {
        SubmitOutcome::Recorded { height, .. } => *height,
        SubmitOutcome::Refused { .. } => 0,
    };
    outcomes.iter().map(height).max().unwrap_or(0)
}

/// Returns `true` if the outcome shows that its node is no longer the leader.
#[must_use]
pub fn needs_another_node(outcome: &SubmitOutcome) -> bool {
    matches!(outcome, SubmitOutcome::Refused { refusal, .. } if is_retryable_elsewhere(*refusal))
}

/// Returns `true` if a single transaction can cause this refusal of a whole request. Transactions
/// that were coalesced into that request must then be sent separately.
#[must_use]
pub fn may_be_due_to_one(refusal: &ErrorBody) -> bool {
    matches!(refusal.status, 403 | 413 | 422)
}

/// Returns `true` if the node refused because it is no longer the leader, so another node is or
/// soon will be.
fn is_retryable_elsewhere(refusal: Refusal) -> bool {
    matches!(refusal, Refusal::NoLeader | Refusal::Stopping)
}

/// Returns `true` if the refusal reflects the state of the node and not the transaction.
fn is_node_condition(refusal: Refusal) -> bool {
    is_retryable_elsewhere(refusal) || matches!(refusal, Refusal::Overloaded | Refusal::StorageFull)
}

/// Returns `true` if the refusal depends only on the transaction's bytes and the genesis, so that
/// every node returns it at any time.
#[must_use]
pub fn is_permanent_refusal(refusal: Refusal) -> bool {
    match refusal {
        Refusal::Expired
        | Refusal::ValidTooLong
        | Refusal::NonceTooLow
        | Refusal::NonceTooHigh
        | Refusal::AlreadyUsed
        | Refusal::UnknownAuthor
        | Refusal::SignatureCount
        | Refusal::SignatureOrder
        | Refusal::UnknownKey
        | Refusal::BadSignature
        | Refusal::SignerSuspended
        | Refusal::GrowthBudgetExceeded
        | Refusal::TooFewVoters
        | Refusal::LogBudgetExceeded
        | Refusal::EvidenceTooLarge
        | Refusal::Overloaded
        | Refusal::StorageFull
        | Refusal::Stopping
        | Refusal::NoLeader => false,
        // Validity, size and chain id. `TooLarge` for a whole request is never the outcome of a
        // single transaction.
        _ => true,
    }
}
