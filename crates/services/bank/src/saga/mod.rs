//! The saga of one movement of money across the core banking system and the ledger.
//!
//! ```text
//!  issue       Debit ──booked──▶ Sign ─▶ Submit ──executed──▶ completed
//!                │ no answer      ▲        └─failed─▶ Credit (refund) ──booked──▶ failed
//!                └▶ CancelDebit ──┘ booked              └─rejected─▶ Suspend ─▶ in_suspense
//!  redemption  Sign ─▶ Submit ──executed──▶ Credit ──booked──▶ completed
//!                                             └─rejected─▶ Sign ─▶ Submit (issue back) ─▶ failed
//!                                                                    └─failed─▶ Suspend
//!  others      Sign ─▶ Submit ─▶ completed or failed
//! ```
//! A step names one action, and an [`Input`] is its final result. The input is journalled before
//! the next action starts, so after a crash the current action is simply repeated.
//!
//! # Invariants
//! - Every action is idempotent: a booking has a key, and a transaction is stored as signed.
//! - A step is left only when its action has taken effect or never can. No answer is no input.
//! - Tokens exist only for money in the control account, so a crash never creates money.

#[cfg(test)]
mod model;

use crate::api::State;
use borsh::{BorshDeserialize, BorshSerialize};
use kanjo_types::{SignedTransaction, TransactionId};

/// Number of transactions that may lapse before a step fails.
const LAPSES_MAX: u32 = 3;

/// Which systems a movement involves.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Flow {
    Issue,
    Redemption,
    LedgerOnly,
}

/// The action that a saga is waiting for.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize)]
pub(crate) enum Step {
    /// None yet. Only here can a person cancel.
    Queued,
    /// Debit the deposit account. The step began at this time.
    Debit(u64),
    /// Make the core banking system refuse the debit for ever, unless it has booked it.
    CancelDebit,
    /// Sign a transaction.
    Sign,
    /// Submit it until it has a proven outcome, or is proven to have expired.
    Submit(Box<SignedTransaction>),
    /// Credit the deposit account.
    Credit,
    /// Credit the suspense account.
    Suspend,
    /// None any more.
    Done(State),
}

impl Step {
    pub(crate) fn name(&self) -> &'static str {
        match self {
            Self::Queued => "queued",
            Self::Debit(_) => "debit",
            Self::CancelDebit => "cancel_debit",
            Self::Sign => "sign",
            Self::Submit(_) => "submit",
            Self::Credit => "credit",
            Self::Suspend => "credit_suspense",
            Self::Done(_) => "done",
        }
    }
}

/// The result of a step.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(crate) enum Input {
    /// It is approved and due, at this time.
    Start(u64),
    /// A person has cancelled it.
    Cancel,
    /// The debit has had no answer for too long.
    GiveUp,
    /// The core banking system has made the booking.
    Booked,
    /// The transaction is signed, and has not been sent.
    Signed(Box<SignedTransaction>),
    /// The transaction succeeded in the block at this height.
    Executed(u64),
    /// The transaction is recorded with this result code.
    Failed(String),
    /// The booking or transaction was refused with this code, and can never take effect.
    Refused(String),
    /// The transaction has expired without effect, although nothing was wrong with it.
    Lapsed,
}

/// What an action does to the control account and to the supply, in multiples of the amount.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, BorshSerialize)]
pub(crate) struct Effect {
    pub control: i8,
    pub supply: i8,
}

/// The progress of one movement.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize)]
pub(crate) struct Saga {
    pub step: Step,
    /// The first refusal. From then on, the steps return the money.
    pub reason: Option<String>,
    /// The recorded transaction that made the movement, or failed to.
    pub transaction: Option<TransactionId>,
    /// The sum of the actions that are known to have taken effect.
    pub effect: Effect,
    /// Number of lapsed transactions, or of rejected credits of the suspense account.
    attempts: u32,
}

impl Saga {
    pub(crate) const NEW: Self = Self {
        step: Step::Queued,
        reason: None,
        transaction: None,
        effect: Effect { control: 0, supply: 0 },
        attempts: 0,
    };

    /// Returns a saga that has ended before its first step.
    pub(crate) fn refused(state: State, reason: Option<String>) -> Self {
        Self { step: Step::Done(state), reason, ..Self::NEW }
    }

    /// Returns what the current step's action does if it takes effect.
    pub(crate) fn pending_effect(&self, flow: Flow) -> Effect {
        let (control, supply) = match (&self.step, flow) {
            (Step::Debit(_) | Step::CancelDebit, _) => (1, 0),
            (Step::Credit | Step::Suspend, _) => (-1, 0),
            (Step::Sign | Step::Submit(_), Flow::Redemption) if self.reason.is_none() => (0, -1),
            (Step::Sign | Step::Submit(_), Flow::Issue | Flow::Redemption) => (0, 1),
            _ => (0, 0),
        };
        Effect { control, supply }
    }

    /// Returns the last part of the idempotency key of the current step's booking, if it has one.
    pub(crate) fn booking(&self) -> Option<String> {
        match self.step {
            Step::Debit(_) | Step::CancelDebit => Some("debit".to_owned()),
            Step::Credit => Some("credit".to_owned()),
            // A rejection is final for its key, and this step must succeed in the end.
            Step::Suspend => Some(format!("suspense-{}", self.attempts)),
            _ => None,
        }
    }

    /// Returns the saga after `input`, or `None` if that is not a result of the current step.
    pub(crate) fn after(&self, flow: Flow, input: Input) -> Option<Self> {
        let is_returning = self.reason.is_some();
        let mut next = self.clone();
        if matches!(input, Input::Booked | Input::Executed(_)) {
            let pending = self.pending_effect(flow);
            next.effect.control += pending.control;
            next.effect.supply += pending.supply;
        }
        if let (Step::Submit(sent), Input::Executed(_) | Input::Failed(_)) = (&self.step, &input) {
            next.transaction.get_or_insert(sent.body.id());
        }
        let done = Step::Done(if is_returning { State::Failed } else { State::Completed });
        next.step = match (&self.step, input) {
            (Step::Queued, Input::Start(time_ms)) if flow == Flow::Issue => Step::Debit(time_ms),
            (Step::Queued, Input::Start(_)) => Step::Sign,
            (Step::Queued, Input::Cancel) => Step::Done(State::Cancelled),
            (Step::Debit(_), Input::GiveUp) => Step::CancelDebit,
            (Step::Debit(_) | Step::CancelDebit, Input::Booked) => Step::Sign,
            (Step::Debit(_) | Step::CancelDebit, Input::Refused(code)) => {
                next.fail(code, Step::Done(State::Failed))
            }
            (Step::Sign, Input::Signed(transaction)) => Step::Submit(transaction),
            (Step::Submit(_), Input::Executed(_)) if flow == Flow::Redemption && !is_returning => {
                Step::Credit
            }
            (Step::Submit(_), Input::Executed(_)) | (Step::Credit, Input::Booked) => done,
            (Step::Submit(_), Input::Lapsed) if self.attempts + 1 < LAPSES_MAX => {
                next.attempts += 1;
                Step::Sign
            }
            (Step::Submit(_), Input::Lapsed) => next.fail_on_ledger(flow, "expired".to_owned()),
            (Step::Submit(_), Input::Failed(code))
            | (Step::Sign | Step::Submit(_), Input::Refused(code)) => {
                next.fail_on_ledger(flow, code)
            }
            (Step::Credit, Input::Refused(code)) => {
                next.fail(code, if is_returning { Step::Suspend } else { Step::Sign })
            }
            (Step::Suspend, Input::Booked) => Step::Done(State::InSuspense),
            (Step::Suspend, Input::Refused(_)) => {
                next.attempts = self.attempts.checked_add(1)?;
                Step::Suspend
            }
            _ => return None,
        };
        Some(next)
    }

    fn fail(&mut self, code: String, then: Step) -> Step {
        self.reason.get_or_insert(code);
        self.attempts = 0;
        then
    }

    fn fail_on_ledger(&mut self, flow: Flow, code: String) -> Step {
        let then = match flow {
            Flow::Issue => Step::Credit,
            Flow::Redemption if self.reason.is_some() => Step::Suspend,
            Flow::Redemption | Flow::LedgerOnly => Step::Done(State::Failed),
        };
        self.fail(code, then)
    }
}
