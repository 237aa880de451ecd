//! The workers: they perform the action of a saga's step, and journal its result.
//!
//! Companies take turns, one step at a time, and a company's items start in order. An item whose
//! step has no result yet is retried with exponential backoff, and does not hold up the others.

use crate::bank::{Bank, Shared};
use crate::book::{Book, Event, ItemId};
use crate::core_bank::{Booking, BookingRequest, BookingResult};
use crate::fence::JournalBehind;
use crate::journal::JournalError;
use crate::ledger::LedgerError;
use crate::problem::NO_COMPANY_KEY;
use crate::request::{Case, Item};
use crate::saga::{Flow, Input, Saga, Step};
use kanjo_client::{ClientError, now_ms};
use kanjo_runtime::backoff::Backoff;
use kanjo_types::{Amount, Refusal, UserId};
use std::ops::Bound;
use std::time::{Duration, Instant};

/// No item of a company starts while this many of its transactions are in doubt, so that an outage
/// of the ledger does not make a whole file expire.
const IN_DOUBT_MAX: usize = 16;
const BACKOFF_FIRST: Duration = Duration::from_millis(100);
const BACKOFF_MAX: Duration = Duration::from_secs(3);
/// The pause after the suspense account has rejected a credit, which only the bank can cure.
const SUSPENSE_PAUSE: Duration = Duration::from_secs(60);
/// How often an idle worker looks for delayed and scheduled items.
const IDLE_POLL: Duration = Duration::from_millis(200);
/// Maximum length of a core banking system's reason code.
const REASON_CHARS_MAX: usize = 64;

/// The backoff of an item.
pub(crate) struct Delay {
    pub reason: String,
    until: Instant,
    backoff: Backoff,
    refusal: Option<Refusal>,
}

/// A step has no result yet.
#[derive(Debug, thiserror::Error)]
pub(crate) enum StepError {
    #[error(transparent)]
    Ledger(#[from] LedgerError),
    #[error("the core banking system: {0}")]
    Core(#[from] ClientError),
    #[error("the core banking system has answered about another key")]
    WrongKey,
    #[error(transparent)]
    Journal(#[from] JournalError),
    #[error(transparent)]
    Behind(#[from] JournalBehind),
    #[error("the random number generator: {0}")]
    Random(#[from] getrandom::Error),
}

impl StepError {
    /// Returns the text for the company, without the addresses of the bank's systems.
    fn summary(&self) -> String {
        match self {
            Self::Ledger(error @ (LedgerError::Refused(_) | LedgerError::NotFinal)) => {
                error.to_string()
            }
            Self::Ledger(LedgerError::Build(_) | LedgerError::Custody(_)) => {
                "signing has failed".into()
            }
            Self::Ledger(_) => "the ledger has given no usable answer".into(),
            Self::Core(_) | Self::WrongKey => {
                "the core banking system has given no usable answer".into()
            }
            Self::Journal(_) | Self::Behind(_) | Self::Random(_) => {
                "the bank link has a fault".into()
            }
        }
    }
}

/// A copy of an item and its saga, for use without the lock.
pub(crate) struct Job {
    id: ItemId,
    pub request: String,
    pub company: String,
    user: UserId,
    pub item: Item,
    pub saga: Saga,
}

impl Job {
    pub(crate) fn new(case: &Case, id: ItemId) -> Option<Self> {
        let request = &case.request;
        Some(Self {
            id,
            request: request.id.clone(),
            company: request.company.clone(),
            user: request.user,
            item: request.items.get(id.1)?.clone(),
            saga: case.sagas.get(id.1)?.clone(),
        })
    }

    /// Returns the idempotency key of the step's booking, if it has one.
    pub(crate) fn booking_key(&self) -> Option<String> {
        self.saga.booking().map(|part| format!("kanjo-{}-{part}", self.request))
    }
}

impl Shared {
    fn next_of(&self, book: &Book, company: &str, today: &str) -> Option<Job> {
        let (may_start, now) = (book.folders.get(company)?.in_doubt < IN_DOUBT_MAX, Instant::now());
        let mut approved = book.open_of(company).filter(|(_, case)| case.is_approved());
        approved.find_map(|(request, case)| {
            let due = case.open.iter().take_while(|(date, _)| date.as_str() <= today);
            let is_ready = |item: &usize| {
                (may_start || case.sagas.get(*item).is_some_and(|it| it.step != Step::Queued))
                    && self.delays.get(&(request, *item)).is_none_or(|delay| delay.until <= now)
            };
            Job::new(case, (request, due.map(|(_, item)| *item).find(is_ready)?))
        })
    }

    /// Takes the next step that is due, of the next company whose turn it is.
    fn take_job(&mut self, today: &str) -> Option<Job> {
        let (book, turn) = (self.journal.state().ok()?, self.turn.as_str());
        let later = book.folders.range::<str, _>((Bound::Excluded(turn), Bound::Unbounded));
        let earlier = book.folders.range::<str, _>((Bound::Unbounded, Bound::Included(turn)));
        let mut idle =
            later.chain(earlier).map(|(name, _)| name).filter(|it| !self.busy.contains(*it));
        let job = idle.find_map(|company| self.next_of(book, company, today))?;
        self.turn.clone_from(&job.company);
        self.busy.insert(job.company.clone());
        Some(job)
    }

    fn delay(&mut self, job: &Job, error: &StepError) {
        let (before, reason) = (self.delays.remove(&job.id), error.summary());
        if before.as_ref().is_none_or(|before| before.reason != reason) {
            tracing::warn!(request = job.request, step = job.saga.step.name(), %error, "delayed");
        }
        let first = Backoff::new(BACKOFF_FIRST, BACKOFF_MAX);
        let mut backoff = before.as_ref().map_or(first, |before| before.backoff);
        let until = Instant::now() + backoff.next_delay();
        let refusal = match error {
            StepError::Ledger(LedgerError::Refused(it)) if *it != Refusal::Expired => Some(*it),
            _ => before.and_then(|before| before.refusal),
        };
        self.delays.insert(job.id, Delay { reason, until, backoff, refusal });
    }
}

impl Bank {
    /// Runs steps until the bank link stops.
    pub(crate) fn work(&self) {
        let mut shared = self.shared.lock();
        while !shared.is_stopping {
            let Some(job) = shared.take_job(&self.today().to_string()) else {
                self.changed.wait_for(&mut shared, IDLE_POLL);
                continue;
            };
            let refusal = shared.delays.get(&job.id).and_then(|delay| delay.refusal);
            drop(shared);
            let _running = self.steps.read();
            let result = self.act(&job, refusal);
            shared = self.shared.lock();
            shared.busy.remove(&job.company);
            match result {
                Ok(input) => self.advance(&mut shared, &job, input),
                Err(error) => shared.delay(&job, &error),
            }
        }
    }

    fn advance(&self, shared: &mut Shared, job: &Job, input: Input) {
        shared.delays.remove(&job.id);
        if let (Step::Suspend, Input::Refused(code)) = (&job.saga.step, &input) {
            let (reason, pause) = (format!("the suspense account refuses: {code}"), SUSPENSE_PAUSE);
            tracing::error!(request = job.request, "{reason}");
            let backoff = Backoff::new(BACKOFF_MAX, BACKOFF_MAX);
            let delay = Delay { reason, until: Instant::now() + pause, backoff, refusal: None };
            shared.delays.insert(job.id, delay);
        }
        // A start is dropped if a person has cancelled meanwhile. A failed write stops the server.
        let _ = self.record(shared, Event::Stepped { item: job.id, input, time_ms: now_ms() });
    }

    pub(crate) fn booking_request(&self, account: &str, amount: Amount) -> BookingRequest {
        let settings = &self.config.settings;
        BookingRequest {
            account: account.to_owned(),
            control_account: settings.core.control_account.clone(),
            amount: amount.to_decimal(self.decimals),
            currency: settings.currency.clone(),
        }
    }

    fn act(&self, job: &Job, refusal: Option<Refusal>) -> Result<Input, StepError> {
        let (settings, key) = (&self.config.settings, job.booking_key().unwrap_or_default());
        let booking = |account: &str| self.booking_request(account, job.item.amount);
        if job.saga.step == Step::Credit && job.item.flow() == Flow::Redemption {
            // The tokens may have come from another bank since the last booking.
            self.book_position()?;
        }
        let timeout_ms = u64::from(settings.core.debit_timeout_seconds) * 1_000;
        match job.saga.step {
            Step::Debit(since_ms) if now_ms() > since_ms + timeout_ms => return Ok(Input::GiveUp),
            Step::Debit(_) | Step::CancelDebit | Step::Submit(_) | Step::Credit | Step::Suspend => {
                self.mark()?;
            }
            Step::Queued | Step::Sign | Step::Done(_) => {}
        }
        let answer = match &job.saga.step {
            Step::Queued | Step::Done(_) => return Ok(Input::Start(now_ms())),
            Step::Sign => return self.sign(job),
            Step::Submit(it) => return Ok(self.ledger.resolve(it, job.item.wallet, refusal)?),
            Step::Debit(_) => self.core.debit(&key, &booking(&job.item.account))?,
            Step::CancelDebit => self.core.cancel(&key)?,
            Step::Credit => self.core.credit(&key, &booking(&job.item.account))?,
            Step::Suspend => self.core.credit(&key, &booking(&settings.core.suspense_account))?,
        };
        input_of(&key, answer)
    }

    fn sign(&self, job: &Job) -> Result<Input, StepError> {
        let is_issue = job.item.flow() == Flow::Issue || job.saga.reason.is_some();
        let company = self.signers.get(&job.company).filter(|it| it.user == job.user);
        // The settings can have changed since the request was made.
        let Some(author) = (if is_issue { Some(&self.ledger.issuer) } else { company }) else {
            return Ok(Input::Refused(NO_COMPANY_KEY.1.to_owned()));
        };
        if let Some(refusal) = self.ledger.obstacle(author)? {
            return Ok(Input::Refused(refusal.code().to_owned()));
        }
        let signed = match is_issue {
            true => self.ledger.sign_issue(&job.item)?,
            false => self.ledger.sign_item(&job.item, author)?,
        };
        Ok(Input::Signed(Box::new(signed)))
    }
}

/// Returns the result of the booking with this key.
pub(crate) fn input_of(key: &str, booking: Booking) -> Result<Input, StepError> {
    let reason = booking.reason.as_deref().unwrap_or("rejected").chars();
    match booking.result {
        _ if booking.key != key => Err(StepError::WrongKey),
        BookingResult::Booked => Ok(Input::Booked),
        BookingResult::Rejected => Ok(Input::Refused(
            reason.filter(|it| !it.is_control()).take(REASON_CHARS_MAX).collect(),
        )),
    }
}
