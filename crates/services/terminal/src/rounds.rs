//! Participation in netting rounds, with the ledger as the bulletin board: poll for events, post
//! responses, and submit the settlement.
//!
//! ```text
//!  ledger ──▶ events ──▶ public round state ──▶ response ──▶ post ──▶ ledger
//!                │                 └─ all proven ──▶ settle ──▶ ledger
//!                └─ changes to this bank's balance ──▶ state machine, journal
//! ```
//! This module has no durable state: after a restart it rebuilds the round from the ledger. A
//! settlement takes effect only once it is on the ledger. When a round has ended, the terminal
//! leaves it; once all participants have, the ledger lets the next one open. After a
//! wind-down, the terminal closes the bank's account.

use crate::credit_notes::CreditNotes;
use crate::interbank::{InterbankDriver, InterbankStatus};
use crate::ledger::{BoardEntry, BoardEvent, LedgerClient, LedgerError};
use crate::limits::PreferenceChange;
use crate::service::{Service, TerminalError};
use crate::state_machine::BalanceChange;
use kanjo_client::api::TokenRef;
use kanjo_netting::round::{Message, MessageError, Phase, Round, Timeouts};
use kanjo_netting::settlement::{Books, SettledChain, Settlement};
use kanjo_netting::{LEAVE_MESSAGE, Party, RECHECK_MESSAGE};
use kanjo_types::netting::{MESSAGES_MAX, NettingRecord};
use kanjo_types::{Amount, Hash, ResultCode, codec};
use parking_lot::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

/// Interval between polls of the ledger.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Delay after a failed poll.
const RETRY_DELAY: Duration = Duration::from_secs(2);
/// Time after a phase's deadline at which it is considered over, even if no block has confirmed
/// that.
const GRACE_MS: u64 = 1_000;
/// Delay per member before submitting the settlement. One submission is enough, so the first member
/// submits at once and the others act as staggered fallbacks.
const SUBMIT_STAGGER: Duration = Duration::from_millis(700);
/// Time after which a response that has not appeared on the board is posted again.
const REPOST_AFTER: Duration = Duration::from_secs(3);
/// Maximum time that opening a round waits for the participants to leave the one that has ended.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(10);

/// An error in polling a round or executing a command.
#[derive(Debug, thiserror::Error)]
pub enum RoundError {
    /// A request to the ledger failed.
    #[error(transparent)]
    Ledger(#[from] LedgerError),
    /// The terminal rejected the operation.
    #[error(transparent)]
    Terminal(#[from] TerminalError),
    /// The operation would invalidate the bank's proofs in the current round.
    #[error(
        "a round is in progress: retry when it has ended, in at most {0} s, or add --now \
            to leave the round"
    )]
    InProgress(u64),
    /// The balance does not cover the withdrawal.
    #[error("this bank's balance in the netting is too low")]
    InsufficientBalance,
    /// The account of a wound-down netting could not be closed.
    #[error(
        "this bank could not close its account ({why}); anyone can, with 'kanjo netting close' \
            and --blinding {blinding}"
    )]
    NotClosed {
        /// The ledger's reason.
        why: String,
        /// The blinding factor of the balance.
        blinding: Hash,
    },
    /// The operating system's random number generator failed.
    #[error("the operating system's random number generator failed")]
    NoRandomness,
}

/// The status of netting rounds.
#[derive(Debug, Clone, Default)]
pub struct RoundStatus {
    /// The netting's row as last read.
    pub netting: Option<NettingRecord>,
    /// The phase of the current round.
    pub phase: Option<Phase>,
    /// The outcome of the last round.
    pub last: Option<String>,
    /// The error from the last poll, if any.
    pub error: Option<String>,
    /// Why the token's rules exclude this bank from the latest round, if they do.
    pub exclusion: Option<String>,
    /// The settlement of the payments of the bank's customers, if it has a deposit token.
    pub interbank: Option<InterbankStatus>,
    /// The latest time at which the current round ends.
    until: Option<Instant>,
    /// Whether the latest round has ended, but not all participants have left it.
    is_closing: bool,
}

/// The driver that takes part in rounds while the terminal runs.
pub struct RoundDriver {
    ledger: LedgerClient,
    status: Mutex<RoundStatus>,
    /// Whether the state machine has caught up with the ledger since the terminal started.
    has_caught_up: AtomicBool,
    deposit_token: Mutex<Option<TokenRef>>,
    stop: AtomicBool,
}

/// The polling thread's state.
#[derive(Default)]
struct State {
    is_registered: bool,
    /// The latest processed version of the netting's row, initialised from the state machine.
    seen: Option<u64>,
    round: Option<Round>,
    /// The last ledger time and when it was read, for extrapolating while no blocks are produced.
    clock: Option<(u64, Instant)>,
    /// The subject of the last posted message, and when it was posted.
    posted: Option<(ResponseSubject, Instant)>,
    /// The time at which all proofs were first seen.
    proven: Option<Instant>,
    /// The latest round for which the reason of this bank's exclusion is known.
    explained_round: Option<u64>,
    /// The failure that the ledger recorded for closing the account. Retrying would not help.
    closing_failure: Option<ResultCode>,
    credit_notes: CreditNotes,
}

/// The subject of a response: the phase, this bank's consent digest, and whether it must defer
/// everything.
type ResponseSubject = (Phase, Option<Hash>, bool);

impl State {
    /// Estimates the current ledger time from the last reading and the elapsed monotonic time,
    /// since the local wall clock may be wrong.
    fn now_ms(&mut self, read_ms: u64) -> u64 {
        let passed = |(at_ms, at): (u64, Instant)| {
            at_ms.saturating_add(u64::try_from(at.elapsed().as_millis()).unwrap_or(u64::MAX))
        };
        let now_ms = self.clock.map_or(0, passed);
        if read_ms < now_ms {
            return now_ms;
        }
        self.clock = Some((read_ms, Instant::now()));
        read_ms
    }
}

pub(crate) fn random() -> Result<[u8; 32], RoundError> {
    let mut bytes = [0u8; 32];
    getrandom::fill(&mut bytes).map_err(|_| RoundError::NoRandomness)?;
    Ok(bytes)
}

impl RoundDriver {
    /// Creates a driver that uses `ledger`.
    #[must_use]
    pub fn new(ledger: LedgerClient) -> Self {
        let (has_caught_up, stop) = (AtomicBool::new(false), AtomicBool::new(false));
        Self {
            ledger,
            status: Mutex::default(),
            has_caught_up,
            deposit_token: Mutex::default(),
            stop,
        }
    }

    /// Makes the terminal [settle](crate::interbank) the payments in the bank's deposit token,
    /// under the agreements that name this netting.
    pub fn set_deposit_token(&self, token: TokenRef) {
        *self.deposit_token.lock() = Some(token);
    }

    /// Returns whether the terminal has learnt what the ledger settled before it started.
    pub(crate) fn has_caught_up(&self) -> bool {
        self.has_caught_up.load(Ordering::Acquire)
    }

    /// Returns whether the issuer has wound the netting down.
    #[must_use]
    pub fn is_wound_down(&self) -> bool {
        self.status.lock().netting.as_ref().is_some_and(|netting| netting.wound_down_ms.is_some())
    }

    /// Returns the ledger client.
    #[must_use]
    pub fn ledger(&self) -> &LedgerClient {
        &self.ledger
    }

    /// Returns the current status.
    #[must_use]
    pub fn status(&self) -> RoundStatus {
        self.status.lock().clone()
    }

    /// Stops the polling thread before its next poll.
    pub fn stop(&self) {
        self.stop.store(true, Ordering::Relaxed);
    }

    /// Polls the ledger until the terminal stops.
    pub(crate) fn run(&self, service: &Weak<Service>) {
        let (mut state, mut interbank) = (State::default(), InterbankDriver::default());
        while !self.stop.load(Ordering::Relaxed) {
            let Some(service) = service.upgrade() else { return };
            let polled = self.poll(&service, &mut state);
            if matches!(polled, Err(RoundError::Ledger(LedgerError::NettingNotFound))) {
                self.set_caught_up(&service);
            }
            // A fault in the round must not keep the bank from confirming what it was paid.
            let token = self.deposit_token.lock().clone().filter(|_| self.has_caught_up());
            if let Some(status) = token.and_then(|it| interbank.poll(&service, &self.ledger, &it)) {
                self.status.lock().interbank = Some(status);
            }
            drop(service);
            let pause = if polled.is_ok() { POLL_INTERVAL } else { RETRY_DELAY };
            let trouble = polled.err().map(|error| error.to_string());
            if let Some(why) = &trouble {
                tracing::debug!(why, "polling the ledger failed; retrying");
            }
            self.status.lock().error = trouble;
            std::thread::sleep(pause);
        }
    }

    fn set_caught_up(&self, service: &Service) {
        if !self.has_caught_up.swap(true, Ordering::Release) {
            service.wake_deliveries();
        }
    }

    /// Applies the versions of the netting's row up to `netting`. Returns `false` if the row has to
    /// be read again.
    fn catch_up(
        &self,
        service: &Service,
        state: &mut State,
        netting: &NettingRecord,
    ) -> Result<bool, RoundError> {
        let seen = *state.seen.get_or_insert_with(|| service.applied_version());
        let version = netting.links.version;
        if version > seen {
            let items = self.ledger.entries_since(seen, netting).map_err(RoundError::from);
            let applied = items.and_then(|items| {
                let mut versions = items.chunk_by(|a, b| a.version == b.version);
                versions.try_for_each(|items| self.apply_version(service, state, netting, items))
            });
            match applied {
                Err(RoundError::Ledger(error)) if error.is_pruned() => {
                    let Some(account) = self.ledger.snapshot(netting)? else { return Ok(false) };
                    let snapshot = BalanceChange::Snapshot(Box::new(account));
                    service.apply_ledger_changes(version, vec![snapshot])?;
                    state.round = None;
                }
                applied => applied?,
            }
            state.seen = Some(version);
        }
        self.set_caught_up(service);
        Ok(true)
    }

    /// Finds out why this bank is excluded from the latest round. The board does not say, but the
    /// ledger rejects the bank's message with the code of the rule.
    fn explain_exclusion(
        &self,
        state: &mut State,
        netting: &NettingRecord,
    ) -> Result<(), RoundError> {
        const LIFTED: &str = "the restriction has since been lifted";
        let round = netting.round;
        if !netting.excluded.contains(&self.ledger.me.0) {
            self.status.lock().exclusion = None;
        } else if state.explained_round != Some(round) {
            let why = match self.ledger.post(round, RECHECK_MESSAGE.to_vec()) {
                Ok(()) => LIFTED.to_owned(),
                Err(LedgerError::Failed(ResultCode::TooManyMessages | ResultCode::NoSuchRound)) => {
                    LIFTED.to_owned()
                }
                Err(LedgerError::Failed(code)) => code.to_string(),
                Err(LedgerError::Refused(why)) => why,
                Err(error) => return Err(error.into()),
            };
            self.status.lock().exclusion = Some(format!("round {round}: {why}"));
            state.explained_round = Some(round);
        }
        Ok(())
    }

    /// Withdraws the whole balance from a wound-down netting.
    fn close_account(&self, service: &Service, state: &mut State) -> Result<(), RoundError> {
        let Some((amount, blinding)) = service.opening() else { return Ok(()) };
        let closed = match state.closing_failure {
            Some(code) => Err(LedgerError::Failed(code)),
            None => self.ledger.close(amount, blinding),
        };
        closed.map_err(|error| {
            state.closing_failure = error.failed();
            RoundError::NotClosed { why: error.to_string(), blinding }
        })
    }

    fn poll(&self, service: &Service, state: &mut State) -> Result<(), RoundError> {
        if !state.is_registered {
            self.ledger.register()?;
            state.is_registered = true;
        }
        // Read the time before the board, so that all events up to that time are included.
        let time_ms = self.ledger.time_ms()?;
        let netting = self.ledger.newest()?;
        if !self.catch_up(service, state, &netting)? {
            return Ok(());
        }
        if let Some(round) = &mut state.round {
            round.tick(time_ms);
        }
        let now_ms = state.now_ms(time_ms).saturating_sub(GRACE_MS);
        if let Some(round) = state.round.take_if(|round| round.phase() == Phase::Empty) {
            let is_deferred = round.deferred().next().is_some();
            let how = if is_deferred { "settled nothing" } else { "had nothing to settle" };
            self.end(service, &round, how);
        } else if !netting.is_open(time_ms.max(now_ms))
            && let Some(round) = state.round.take()
        {
            self.end(service, &round, "ended without a settlement");
        }
        let is_present = |count: &u8| netting.is_open(now_ms) && (1..MESSAGES_MAX).contains(count);
        let phase = state.round.as_ref().map(Round::phase);
        {
            let mut status = self.status.lock();
            status.phase = phase;
            let left = Duration::from_millis(netting.until_ms().saturating_sub(now_ms));
            status.until = phase.and_then(|_| Instant::now().checked_add(left));
            status.is_closing = phase.is_none() && netting.message_counts.iter().any(is_present);
            status.netting = Some(netting.clone());
        }
        if netting.wound_down_ms.is_some() {
            return self.close_account(service, state);
        }
        self.explain_exclusion(state, &netting)?;
        let awaits_notes = state.credit_notes.poll(service, &self.ledger, &netting)?;
        // An expired phase ends only with the next block, which this bank's message may have to
        // trigger. So respond to the state that the round will have then.
        let mut advanced = state.round.clone();
        advanced.iter_mut().for_each(|round| round.tick(now_ms));
        match advanced.filter(|round| round.phase() != Phase::Empty) {
            Some(round) if awaits_notes && round.phase() == Phase::Gathering => Ok(()),
            Some(round) => self.respond(service, state, &round),
            None if netting
                .message_counts
                .get(usize::from(self.ledger.me.0))
                .is_some_and(is_present) =>
            {
                self.post(netting.round, LEAVE_MESSAGE.to_vec())
            }
            None => Ok(()),
        }
    }

    /// Records the outcome of a round, with the deferrals that concern this bank.
    fn end(&self, service: &Service, round: &Round, how: &str) {
        let (me, all) = (self.ledger.me, service.arrangement());
        let mut notes = vec![format!("round {} {how}", round.number())];
        let payees = round.deferred().filter(|(payer, _)| *payer == me);
        let payees: Vec<String> = payees.map(|(_, payee)| all.name_of(payee)).collect();
        if !payees.is_empty() {
            let limits = service.preferences();
            let (cause, remedy) = match limits.multilateral.is_none() && limits.bilateral.is_empty()
            {
                true => ("short of funds", "pay in more"),
                false => ("short of funds or at a limit", "pay in more or raise the limit"),
            };
            let payees = payees.join(", ");
            notes
                .push(format!("this bank was {cause} and deferred payments to {payees}: {remedy}"));
        }
        for (payer, _) in round.deferred().filter(|(_, payee)| *payee == me) {
            let payer = all.name_of(payer);
            notes.push(format!(
                "{payer} was short or at a limit and deferred payments to this bank"
            ));
        }
        notes.extend(round.excluded().iter().map(|(party, fault)| format!("{party} {fault}")));
        let mut status = self.status.lock();
        (status.last, status.is_closing) = (Some(notes.join("; ")), true);
    }

    /// Processes all events of one version of the netting's row. Changes to this bank's balance are
    /// journaled first, and reprocessing them is idempotent.
    fn apply_version(
        &self,
        service: &Service,
        state: &mut State,
        netting: &NettingRecord,
        items: &[BoardEntry],
    ) -> Result<(), RoundError> {
        let Some(version) = items.first().map(|item| item.version) else { return Ok(()) };
        // Fetch the books before journaling anything: afterwards this version would not be retried.
        let opened = items.iter().rfind(|item| matches!(item.event, BoardEvent::Opened));
        // Ignore an earlier round, which has already ended.
        let opened = opened.filter(|item| item.time_ms == netting.opened_ms);
        let books = opened.map(|item| self.ledger.books(item.at)).transpose()?;
        let changes = items.iter().filter_map(|item| self.change(item)).collect();
        if let Some(item) = items.iter().find(|item| matches!(item.event, BoardEvent::Settled(_))) {
            state.credit_notes.before_settlement(service, &self.ledger, item.at)?;
            // A command that sees the new balance must also wait for the round to close.
            self.status.lock().is_closing = true;
        }
        service.apply_ledger_changes(version, changes)?;
        for item in items {
            self.apply_entry(service, state, netting, item, books.as_ref());
        }
        state.seen = Some(version);
        Ok(())
    }

    /// Returns the effect of an event on this bank's balance.
    fn change(&self, item: &BoardEntry) -> Option<BalanceChange> {
        // The amount comes from a node, so it must not reach an assertion.
        let units = |amount: &Amount| u64::try_from(amount.0).unwrap_or(u64::MAX);
        match &item.event {
            BoardEvent::PaidIn(amount) if item.author == self.ledger.me => {
                Some(BalanceChange::PaidIn(units(amount)))
            }
            BoardEvent::PaidOut(amount) if item.author == self.ledger.me => {
                Some(BalanceChange::PaidOut(units(amount)))
            }
            BoardEvent::Settled(all) => {
                part_of(all, self.ledger.me).map(|own| BalanceChange::Settled(Box::new(own)))
            }
            BoardEvent::Closed if item.author == self.ledger.me => Some(BalanceChange::Closed),
            _ => None,
        }
    }

    /// Applies an event to the current round.
    fn apply_entry(
        &self,
        service: &Service,
        state: &mut State,
        netting: &NettingRecord,
        item: &BoardEntry,
        books: Option<&Arc<Books>>,
    ) {
        let BoardEntry { time_ms, author: by, .. } = *item;
        match &item.event {
            BoardEvent::Opened => {
                let times = Timeouts {
                    gathering_ms: netting.timeouts.gathering_ms,
                    proving_ms: netting.timeouts.proving_ms,
                };
                let open =
                    |books: &Arc<Books>| Round::open(books.clone(), netting.round, times, time_ms);
                (state.round, state.posted, state.proven) = (books.map(open), None, None);
            }
            BoardEvent::Posted(message) => {
                let message = codec::from_bytes::<Message>(message);
                if let (Some(round), Ok(message)) = (&mut state.round, message)
                    && let Err(MessageError::Excluded(party, fault)) =
                        round.apply(by, message, time_ms)
                {
                    tracing::warn!("{party} {fault}");
                }
            }
            BoardEvent::PaidIn(_) | BoardEvent::PaidOut(_) => {
                if let Some(round) = &mut state.round {
                    round.changed(by, time_ms);
                }
            }
            BoardEvent::Settled(settlement) => self.settled(service, state, time_ms, settlement),
            BoardEvent::Excluded => {
                if let Some(round) = &mut state.round {
                    round.restricted(by, time_ms);
                }
            }
            BoardEvent::Closed => {}
        }
    }

    fn settled(&self, service: &Service, state: &mut State, time_ms: u64, settlement: &Settlement) {
        let Some(mut round) = state.round.take() else { return };
        round.tick(time_ms);
        let is_whole = round.settlement().is_some_and(|whole| whole.chains == settlement.chains);
        if is_whole {
            let debts = settlement.chains.len();
            let word = if debts == 1 { "debt" } else { "debts" };
            return self.end(service, &round, &format!("settled {debts} {word} between banks"));
        }
        // A subset settled among themselves, which invalidates their proofs for the others.
        settlement.parties.iter().for_each(|one| round.changed(one.party, time_ms));
        state.round = Some(round);
    }

    /// Posts the message that the round is waiting for, or submits the settlement.
    fn respond(
        &self,
        service: &Service,
        state: &mut State,
        advanced: &Round,
    ) -> Result<(), RoundError> {
        if let Some(settlement) = advanced.settlement() {
            return self.submit_settlement(state, &settlement);
        }
        state.proven = None;
        let Some(message) = service.round_message(advanced, &random()?)? else { return Ok(()) };
        let me = self.ledger.me;
        let subject = (advanced.phase(), advanced.consent(me), advanced.must_defer_all(me));
        let is_posted =
            |(last, at): (ResponseSubject, Instant)| last == subject && at.elapsed() < REPOST_AFTER;
        if state.posted.is_some_and(is_posted) {
            return Ok(());
        }
        state.posted = Some((subject, Instant::now()));
        self.post(advanced.number(), codec::to_bytes(&message))
    }

    fn post(&self, round: u64, message: Vec<u8>) -> Result<(), RoundError> {
        match self.ledger.post(round, message) {
            // The round has expired.
            Err(LedgerError::Failed(ResultCode::NoSuchRound)) => Ok(()),
            posted => Ok(posted?),
        }
    }

    fn submit_settlement(
        &self,
        state: &mut State,
        settlement: &Settlement,
    ) -> Result<(), RoundError> {
        let since = *state.proven.get_or_insert_with(Instant::now);
        let turn = settlement.parties.iter().position(|one| one.party == self.ledger.me);
        let Some(turn) = turn.and_then(|turn| u32::try_from(turn).ok()) else { return Ok(()) };
        if since.elapsed() < SUBMIT_STAGGER * turn {
            return Ok(());
        }
        match self.ledger.settle(settlement) {
            // Another member submitted first, an account has changed, a party is excluded, or the
            // round is over. The next poll will show which.
            Err(
                LedgerError::Failed(
                    ResultCode::NettingBalanceChanged
                    | ResultCode::NoConsent
                    | ResultCode::NoSuchRound
                    | ResultCode::NettingWoundDown,
                )
                | LedgerError::Refused(_),
            ) => Ok(()),
            // A rule has stopped a party since it posted. The next message excludes it.
            Err(LedgerError::Failed(_)) => self.post(settlement.round, RECHECK_MESSAGE.to_vec()),
            done => Ok(done?),
        }
    }

    /// Fails if a round is in progress.
    fn must_be_idle(&self) -> Result<(), RoundError> {
        let Some(until) = self.status().until else { return Ok(()) };
        let left = until.saturating_duration_since(Instant::now());
        Err(RoundError::InProgress(left.as_secs() + 1))
    }

    /// Deposits `amount` from this bank's wallet into the netting. During a round this requires
    /// `force`.
    ///
    /// # Errors
    /// [`RoundError`] if a round is in progress or the transaction fails.
    pub fn pay_in(&self, amount: u64, force: bool) -> Result<(), RoundError> {
        if !force {
            self.must_be_idle()?;
        }
        Ok(self.ledger.pay_in(amount)?)
    }

    /// Withdraws `amount` from the netting to this bank's wallet. During a round this requires
    /// `force`.
    ///
    /// # Errors
    /// [`RoundError`] if a round is in progress, the balance is too low or the transaction fails.
    pub fn pay_out(&self, service: &Service, amount: u64, force: bool) -> Result<(), RoundError> {
        if !force {
            self.must_be_idle()?;
        }
        let payout = service.payout(amount, &random()?)?.ok_or(RoundError::InsufficientBalance)?;
        Ok(self.ledger.pay_out(amount, &payout)?)
    }

    /// Changes a limit or priority. During a round this requires `force`, and a changed limit keeps
    /// the bank out of that round.
    ///
    /// # Errors
    /// [`RoundError`] if a round is in progress, or the change is invalid or cannot be saved.
    pub fn set_preference(
        &self,
        service: &Service,
        wish: &PreferenceChange,
        force: bool,
    ) -> Result<(), RoundError> {
        if !force {
            self.must_be_idle()?;
        }
        Ok(service.set_preference(wish)?)
    }

    /// Opens a round, which all running terminals join.
    ///
    /// # Errors
    /// [`RoundError`] if the transaction fails.
    pub fn open(&self) -> Result<(), RoundError> {
        let start = Instant::now();
        let is_ending =
            |status: RoundStatus| status.is_closing || status.phase == Some(Phase::Settled);
        while is_ending(self.status()) && start.elapsed() < LEAVE_TIMEOUT {
            std::thread::sleep(POLL_INTERVAL / 5);
        }
        Ok(self.ledger.open()?)
    }
}

/// Returns the part of a settlement that concerns `me`, or `None` if there is none.
fn part_of(settlement: &Settlement, me: Party) -> Option<Settlement> {
    let concerns = |chain: &&SettledChain| chain.payer == me || chain.payee == me;
    let chains: Vec<SettledChain> = settlement.chains.iter().filter(concerns).copied().collect();
    let parties = settlement.parties.iter().filter(|one| one.party == me).cloned().collect();
    let Settlement { roster, round, .. } = *settlement;
    (!chains.is_empty()).then_some(Settlement { roster, round, chains, parties })
}

/// Starts the thread that takes part in rounds.
pub(crate) fn start(rounds: &Arc<RoundDriver>, service: &Arc<Service>) -> std::io::Result<()> {
    let (rounds, service) = (rounds.clone(), Arc::downgrade(service));
    let work = move || rounds.run(&service);
    std::thread::Builder::new().name("rounds".to_owned()).spawn(work).map(drop)
}
