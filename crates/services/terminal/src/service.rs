//! The running terminal: delivers this bank's offers with retries, and responds to those of other
//! banks.
//!
//! ```text
//!  one task per other bank:  wait for instructions ─▶ offer ─▶ send ─▶ acceptance ─▶ journal ─┐
//!                              ▲                                                              │
//!                              └──────────── retry with back-off on failure ◀─────────────────┘
//! ```
//! Before its first offer, each task [restores](crate::recovery) what the journal may lack.

use crate::config::{Arrangement, PeerInfo, SetupError, secret};
use crate::control::{self, ControlSocket, ListedObligation};
use crate::journal::{self, LockError};
use crate::ledger::LedgerClient;
use crate::limits::{PreferenceChange, PreferenceError, PreferencesFile};
use crate::recovery::{PeerRequest, history_page};
use crate::rings::Rings;
use crate::rounds::{self, RoundDriver};
use crate::state_machine::{
    BalanceChange, BilateralAmounts, Booking, Event, InstructionError, OFFER_BATCH_MAX,
    StateMachine, StateMachineError,
};
use bytes::Bytes;
use kanjo_client::Client;
use kanjo_journal::{Journal, JournalError};
use kanjo_netting::bilateral::{Acceptance, AcceptedOffer, ChainError, ObligationChain, Offer};
use kanjo_netting::commitment::Commitment;
use kanjo_netting::obligation::REFERENCE_MAX;
use kanjo_netting::round::{Message, Round};
use kanjo_netting::settlement::{Pair, Payout};
use kanjo_netting::{Obligation, Party};
use kanjo_runtime::backoff::Backoff;
use kanjo_store::disk::DiskLock;
use kanjo_transport::mesh::Limits;
use kanjo_transport::{
    BoxFuture, Bus, ConnectionError, Handler, Mesh, MeshConfig, Peer, Rejection, Topic,
};
use kanjo_types::{Amount, Hash, codec};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;
use tokio::sync::{Notify, Semaphore};
use tokio::task::JoinHandle;

/// Timeout for another terminal's response.
pub(crate) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// The delays between delivery attempts.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(200), Duration::from_secs(10));
/// Interval between checks for held instructions that are due.
const RELEASE_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum size of an incoming offer, in bytes.
const OFFER_BYTES_MAX: usize = 512 << 10;
// Our own offers fit: the overhead is 16 bytes per obligation and 153 bytes per offer.
const _: () = assert!(OFFER_BATCH_MAX * (REFERENCE_MAX + 16) + 153 <= OFFER_BYTES_MAX);
/// Maximum number of unsettled obligations stored per payer: about 250 MB.
const UNSETTLED_MAX: u64 = 1_000_000;
/// Maximum number of unsettled offers per payer. Each is verified and signed again at start-up,
/// however small it is.
const OFFERS_MAX: usize = 100_000;
/// Maximum length of another bank's error text, in characters.
const PEER_ERROR_CHARS_MAX: usize = 300;
/// The generic error sent to other banks for a local fault. It reveals no details, and they retry
/// anyway.
fn unavailable() -> Rejection {
    Rejection::new("this bank's terminal is temporarily unavailable: retry later")
}

/// The reason a terminal failed to start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The configuration is missing or invalid.
    #[error(transparent)]
    Setup(#[from] SetupError),
    /// The directory of the journals could not be locked.
    #[error(transparent)]
    Lock(#[from] LockError),
    /// The journal could not be opened.
    #[error(transparent)]
    Journal(#[from] JournalError),
    /// Listening for other terminals failed.
    #[error("{0}: {1}")]
    Listen(String, ConnectionError),
    /// Listening on the control socket failed.
    #[error("control socket: {0}")]
    Control(std::io::Error),
    /// The polling thread could not be spawned.
    #[error("could not start the thread for rounds: {0}")]
    Thread(std::io::Error),
}

/// The reason a terminal operation failed. A rejected operation changes nothing.
#[derive(Debug, thiserror::Error)]
pub enum TerminalError {
    /// The state machine rejected the operation.
    #[error(transparent)]
    Rejected(#[from] StateMachineError),
    /// Writing the journal failed, so the outcome is unknown. The terminal halts.
    #[error(
        "{0}. The change may or may not have been saved: fix the cause, restart the \
            terminal, and check its obligations before you retry"
    )]
    OutcomeUnknown(String),
    /// The terminal has halted after an earlier journal failure.
    #[error("the terminal has halted ({0}): fix the cause and restart it")]
    Halted(String),
    /// The payer has reached its limit of unsettled offers or obligations, which protects memory
    /// and disk.
    #[error(
        "{0} of your offers with {1} obligations are unsettled, and this bank cannot store \
            more: settle, then resend this offer"
    )]
    Full(usize, u64),
    /// A limit or priority is invalid.
    #[error(transparent)]
    InvalidPreference(PreferenceError),
    /// A limit or priority could not be saved.
    #[error("{0}; nothing has changed")]
    SavePreferences(String),
    /// The terminal does not know yet what the ledger has settled, so it signs nothing.
    #[error("the terminal has not read the ledger since it started")]
    LedgerUnread,
    /// The netting is wound down, so a new obligation could never be settled.
    #[error("the netting is wound down and settles nothing more: use a new arrangement")]
    WoundDown,
    /// The terminal has stopped.
    #[error("the terminal has stopped: start it with 'kanjo terminal run'")]
    Stopped,
}

impl TerminalError {
    fn peer_message(&self) -> Rejection {
        match self {
            Self::Rejected(_) | Self::Full(..) => Rejection::new(self),
            Self::OutcomeUnknown(_)
            | Self::Halted(_)
            | Self::InvalidPreference(_)
            | Self::SavePreferences(_)
            | Self::LedgerUnread
            | Self::WoundDown
            | Self::Stopped => unavailable(),
        }
    }
}

/// The state machine and its journal, which share one lock.
struct DurableState {
    state: StateMachine,
    /// `None` once the terminal has stopped, even if other references to the service remain.
    journal: Option<(Journal<Event>, Box<dyn DiskLock>)>,
}

impl DurableState {
    /// Journals an event. This must happen before its effects become visible.
    fn persist(&mut self, event: Option<&Event>) -> Result<(), TerminalError> {
        let Some(event) = event else { return Ok(()) };
        let (journal, _) = self.journal.as_mut().ok_or(TerminalError::Stopped)?;
        journal.append(event).map_err(|error| {
            let why = error.to_string();
            tracing::error!(why, "the terminal has halted and must be restarted");
            TerminalError::OutcomeUnknown(why)
        })
    }

    fn halted(&self) -> Option<String> {
        let (journal, _) = self.journal.as_ref()?;
        journal.check().err().map(|error| error.to_string())
    }

    fn state(&mut self) -> Result<&mut StateMachine, TerminalError> {
        match self.halted() {
            Some(why) => Err(TerminalError::Halted(why)),
            None if self.journal.is_none() => Err(TerminalError::Stopped),
            None => Ok(&mut self.state),
        }
    }
}

/// The runtime state for one other bank.
struct PeerState {
    /// Signalled when there are new instructions for this bank.
    instructed: Notify,
    /// The error from the last delivery attempt.
    last_error: Mutex<Option<String>>,
    /// A permit held while one of its requests is processed, which may outlast the request.
    offer_permit: Arc<Semaphore>,
    /// Whether it has sent all that it has signed with this bank, since this terminal started.
    is_reconciled: AtomicBool,
}

impl PeerState {
    fn new() -> Self {
        let instructed = Notify::new();
        let last_error = Mutex::default();
        let offer_permit = Arc::new(Semaphore::new(1));
        let is_reconciled = AtomicBool::new(false);
        Self { instructed, last_error, offer_permit, is_reconciled }
    }
}

/// The state shared by all tasks of a terminal.
pub struct Service {
    dir: PathBuf,
    arrangement: Arrangement,
    me: Party,
    durable: Mutex<DurableState>,
    mesh: OnceLock<Arc<Mesh>>,
    counterparties: BTreeMap<Party, PeerState>,
    rounds: Option<Arc<RoundDriver>>,
    pub(crate) rings: Rings,
    preferences: Mutex<PreferencesFile>,
}

impl Service {
    /// Returns the arrangement.
    #[must_use]
    pub fn arrangement(&self) -> &Arrangement {
        &self.arrangement
    }

    /// Returns this bank's party index.
    #[must_use]
    pub fn me(&self) -> Party {
        self.me
    }

    /// Adds instructions atomically. When this returns, they are durable and queued for delivery.
    ///
    /// # Errors
    /// [`TerminalError`] if an instruction is invalid or the journal cannot be written.
    pub fn owe(&self, all: Vec<Booking>) -> Result<(), TerminalError> {
        self.must_be_active()?;
        self.queue(|state| Ok(Some(state.instruct(all)?)))
    }

    fn must_be_active(&self) -> Result<(), TerminalError> {
        let is_wound_down = self.rounds().is_some_and(RoundDriver::is_wound_down);
        if is_wound_down { Err(TerminalError::WoundDown) } else { Ok(()) }
    }

    fn must_have_caught_up(&self) -> Result<(), TerminalError> {
        let has_caught_up = self.rounds().is_none_or(RoundDriver::has_caught_up);
        if has_caught_up { Ok(()) } else { Err(TerminalError::LedgerUnread) }
    }

    /// Returns the instructions that [`Self::owe`] would reject, by zero-based position.
    pub(crate) fn check(
        &self,
        all: &[Booking],
    ) -> Result<Vec<(usize, InstructionError)>, TerminalError> {
        self.must_be_active()?;
        Ok(self.durable.lock().state()?.check(all))
    }

    /// Reads the state, which is durable.
    pub(crate) fn inspect<T>(
        &self,
        read: impl FnOnce(&StateMachine) -> T,
    ) -> Result<T, TerminalError> {
        Ok(read(self.durable.lock().state()?))
    }

    /// Journals a change to the queues of instructions, and wakes the tasks that deliver them.
    fn queue(
        &self,
        change: impl FnOnce(&mut StateMachine) -> Result<Option<Event>, StateMachineError>,
    ) -> Result<(), TerminalError> {
        let mut durable = self.durable.lock();
        let Some(event) = change(durable.state()?)? else { return Ok(()) };
        durable.persist(Some(&event))?;
        drop(durable);
        self.wake_deliveries();
        Ok(())
    }

    pub(crate) fn wake_deliveries(&self) {
        self.counterparties.values().for_each(|other| other.instructed.notify_one());
    }

    /// Queues held instructions on their dates, until the terminal halts or stops.
    async fn release_when_due(self: Arc<Self>) {
        while let Ok(today) = self.arrangement.today() {
            let service = self.clone();
            if blocking(move || service.queue(|state| Ok(state.release(&today)))).await.is_err() {
                return;
            }
            tokio::time::sleep(RELEASE_INTERVAL).await;
        }
    }

    /// Returns the driver of netting rounds, if the arrangement has a ledger.
    #[must_use]
    pub fn rounds(&self) -> Option<&RoundDriver> {
        self.rounds.as_deref()
    }

    /// Returns the bank's limits and priorities.
    #[must_use]
    pub fn preferences(&self) -> PreferencesFile {
        self.preferences.lock().clone()
    }

    /// Changes a limit or priority for future rounds. The change is durable when this returns.
    pub(crate) fn set_preference(&self, wish: &PreferenceChange) -> Result<(), TerminalError> {
        let mut preferences = self.preferences.lock();
        let new = preferences.clone().with(wish, &self.arrangement, self.me);
        let new = new.map_err(TerminalError::InvalidPreference)?;
        let mut durable = self.durable.lock();
        let state = durable.state()?;
        new.write(&self.dir).map_err(|error| TerminalError::SavePreferences(error.to_string()))?;
        state.set_preferences(new.resolve(&self.arrangement));
        *preferences = new;
        Ok(())
    }

    pub(crate) fn mesh(&self) -> Option<&Arc<Mesh>> {
        self.mesh.get()
    }

    /// Returns the net position: receivables minus payables.
    pub(crate) fn position(&self) -> i128 {
        self.durable.lock().state.terminal().position()
    }

    /// Returns the bank's balance in the netting, in smallest units.
    #[must_use]
    pub fn balance(&self) -> i128 {
        self.durable.lock().state.terminal().balance()
    }

    /// Returns the latest version of the netting's row that changed this bank's balance.
    pub(crate) fn applied_version(&self) -> u64 {
        self.durable.lock().state.applied_version()
    }

    /// Applies and journals balance changes read from the ledger.
    pub(crate) fn apply_ledger_changes(
        &self,
        version: u64,
        changes: Vec<BalanceChange>,
    ) -> Result<(), TerminalError> {
        let mut durable = self.durable.lock();
        let event = durable.state()?.apply_ledger_changes(version, changes)?;
        durable.persist(event.as_ref())
    }

    /// Returns the message that this bank should post in `round` now.
    pub(crate) fn round_message(
        &self,
        round: &Round,
        random: &[u8; 32],
    ) -> Result<Option<Message>, TerminalError> {
        let mut durable = self.durable.lock();
        let answer = durable.state()?.terminal().answer(round, random);
        Ok(answer.map_err(StateMachineError::from)?)
    }

    /// Proves that the balance covers `amount`, or returns `None` if it does not.
    pub(crate) fn payout(
        &self,
        amount: u64,
        random: &[u8; 32],
    ) -> Result<Option<Payout>, TerminalError> {
        let mut durable = self.durable.lock();
        Ok(durable.state()?.terminal().payout(amount, random))
    }

    /// Returns the amount and blinding factor of the balance, or `None` if the account is empty.
    pub(crate) fn opening(&self) -> Option<(Amount, Hash)> {
        let durable = self.durable.lock();
        let terminal = durable.state.terminal();
        let amount = Amount(terminal.balance().unsigned_abs());
        let is_open = terminal.commitment() != Commitment::ZERO;
        is_open.then(|| (amount, Hash(terminal.opening().blinding())))
    }

    /// Returns the chains between this bank and `other`.
    fn pairs_with(&self, other: Party) -> [Pair; 2] {
        [(self.me, other), (other, self.me)]
    }

    /// Returns a chain with `other` that lacks obligations which the ledger has settled.
    pub(crate) fn chain_behind(&self, other: Party) -> Option<Pair> {
        let durable = self.durable.lock();
        let chain = |pair: &Pair| durable.state.terminal().chain(*pair);
        self.pairs_with(other)
            .into_iter()
            .find(|it| chain(it).is_some_and(ObligationChain::is_behind))
    }

    /// Returns whether this terminal has everything that `other` and the ledger know of the
    /// obligations between the two banks.
    #[must_use]
    pub fn is_reconciled(&self, other: Party) -> bool {
        let peer = self.counterparties.get(&other);
        peer.is_some_and(|peer| peer.is_reconciled.load(Ordering::Relaxed))
            && self.chain_behind(other).is_none()
    }

    /// Returns the references of the instructions to `payee` that were dropped because a different,
    /// restored obligation has the same one.
    pub(crate) fn dropped(&self, payee: Party) -> Vec<String> {
        let durable = self.durable.lock();
        let all = durable.state.dropped().iter().filter(|one| one.payee == payee);
        all.map(|one| one.reference.clone()).collect()
    }

    /// Returns the number of obligations of a chain for which this terminal has both signatures.
    fn signed_count(&self, pair: Pair) -> u64 {
        let newest = self.durable.lock().state.terminal().chain(pair).and_then(|it| it.newest());
        newest.map_or(0, |newest| newest.tally.count)
    }

    fn restore(&self, page: Vec<AcceptedOffer>) -> Result<(), TerminalError> {
        let mut durable = self.durable.lock();
        let (event, error) = durable.state()?.restore(page);
        durable.persist(event.as_ref())?;
        error.map_or(Ok(()), |error| Err(StateMachineError::from(error).into()))
    }

    fn history(&self, pair: Pair, after: u64) -> Result<Vec<AcceptedOffer>, TerminalError> {
        let mut durable = self.durable.lock();
        let chain = durable.state()?.terminal().chain(pair);
        Ok(chain.map(|chain| history_page(chain, after)).unwrap_or_default())
    }

    fn offer(&self, payee: Party) -> Result<Option<Offer>, TerminalError> {
        let mut durable = self.durable.lock();
        let Some((offer, event)) = durable.state()?.offer(payee)? else { return Ok(None) };
        durable.persist(event.as_ref())?;
        Ok(Some(offer))
    }

    fn record_acceptance(&self, answer: &Acceptance) -> Result<(), TerminalError> {
        let mut durable = self.durable.lock();
        let event = durable.state()?.record_acceptance(answer)?;
        durable.persist(event.as_ref())
    }

    fn accept_offer(&self, from: Party, offer: &Offer) -> Result<Acceptance, TerminalError> {
        self.must_have_caught_up()?;
        let mut durable = self.durable.lock();
        let state = durable.state()?;
        // Checked here rather than in the state machine, so that journal replay does not depend on
        // the current limits.
        let chain = state.terminal().chain((from, self.me));
        if chain.is_none_or(|chain| chain.signed(offer.tally.count).is_none()) {
            let (offers, obligations) = state.unsettled_offers(from);
            check_capacity(offers, obligations, offer.obligations.len())?;
        }
        let (answer, event) = state.accept_offer(from, offer)?;
        durable.persist(event.as_ref())?;
        Ok(answer)
    }

    /// Handles a request from another bank. An error is sent back to that bank.
    fn handle_request(&self, from: Party, body: &[u8]) -> Result<Bytes, Rejection> {
        let answer = match codec::from_bytes(body).map_err(Rejection::new)? {
            PeerRequest::Offer(offer) => {
                self.accept_offer(from, &offer).map(|answer| codec::to_bytes(&answer))
            }
            PeerRequest::History { pair, after } if self.pairs_with(from).contains(&pair) => {
                self.history(pair, after).map(|page| codec::to_bytes(&page))
            }
            PeerRequest::History { .. } => {
                return Err(Rejection::new("a bank can ask only for its own obligations"));
            }
        };
        answer.map(Bytes::from).map_err(|error| error.peer_message())
    }

    /// Returns the net position and the unsettled amounts for each counterparty.
    #[must_use]
    pub fn positions(&self) -> (i128, BTreeMap<Party, BilateralAmounts>) {
        let durable = self.durable.lock();
        (durable.state.terminal().position(), durable.state.positions())
    }

    /// Returns the journal error that halted the terminal, if any.
    #[must_use]
    pub fn halted(&self) -> Option<String> {
        self.durable.lock().halted()
    }

    /// Returns the error from the last attempt to deliver an offer to `party`.
    #[must_use]
    pub fn last_error(&self, party: Party) -> Option<String> {
        self.counterparties.get(&party)?.last_error.lock().clone()
    }

    /// Returns whether the terminal of `party` is connected.
    #[must_use]
    pub fn is_connected(&self, party: Party) -> bool {
        let peers = self.mesh.get().map(|mesh| mesh.peers()).unwrap_or_default();
        peers.iter().any(|one| one.peer.number == party.0 && one.connected.iter().all(|is| *is))
    }

    /// Returns every obligation of this bank, with its state.
    ///
    /// # Errors
    /// [`TerminalError`] if the terminal has halted or stopped, since the latest obligations may
    /// not be durable.
    pub fn obligations(&self) -> Result<Vec<ListedObligation>, TerminalError> {
        let mut durable = self.durable.lock();
        let state = durable.state()?;
        let unsigned = |one: &Obligation| ListedObligation {
            from: self.arrangement.name_of(one.payer),
            to: self.arrangement.name_of(one.payee),
            amount: one.amount,
            reference: one.reference.clone(),
            signed: false,
            settled_in: None,
            held_until: None,
        };
        let mut all = Vec::new();
        for (pair, _) in state.terminal().unsettled_amounts() {
            let Some(chain) = state.terminal().chain(pair) else { continue };
            all.extend((0..).zip(chain.obligations()).map(|(index, one)| ListedObligation {
                signed: index < chain.agreed(),
                settled_in: state.settled_in(pair, index),
                ..unsigned(one)
            }));
        }
        all.extend(state.waiting().map(unsigned));
        for (date, one) in state.held() {
            all.push(ListedObligation { held_until: Some(date.clone()), ..unsigned(one) });
        }
        Ok(all)
    }

    /// Sends offers to one bank for as long as the terminal runs.
    async fn deliver(self: Arc<Self>, payee: Party) {
        let Some(other) = self.counterparties.get(&payee) else { return };
        let mut backoff = BACKOFF;
        loop {
            let delivered = self.clone().deliver_next(payee).await;
            *other.last_error.lock() = delivered.as_ref().err().map(ToString::to_string);
            match delivered {
                Ok(true) => backoff.reset(),
                Ok(false) => other.instructed.notified().await,
                Err(why) => {
                    let name = self.arrangement.name_of(payee);
                    tracing::info!(%why, "the exchange with {name} has failed; retrying");
                    let woken = other.instructed.notified();
                    let _ = tokio::time::timeout(backoff.next_delay(), woken).await;
                }
            }
        }
    }

    /// Sends a request to another bank's terminal, and decodes the response.
    async fn call<T: borsh::BorshDeserialize>(
        &self,
        other: Party,
        request: &PeerRequest,
    ) -> Result<T, DeliveryError> {
        let mesh = self.mesh.get().ok_or(TerminalError::Stopped)?;
        let body = Bytes::from(codec::to_bytes(request));
        Ok(codec::from_bytes(&mesh.call(other.0, Topic::Netting, body, RESPONSE_TIMEOUT).await?)?)
    }

    /// Restores the offers that `other` has and this terminal lacks. Each page advances the chain
    /// by offers that this bank has signed, so the other bank cannot prolong this.
    async fn reconcile(self: &Arc<Self>, other: Party) -> Result<(), DeliveryError> {
        self.must_have_caught_up()?;
        for pair in self.pairs_with(other) {
            loop {
                let after = self.signed_count(pair);
                let request = PeerRequest::History { pair, after };
                let page: Vec<AcceptedOffer> = self.call(other, &request).await?;
                if page.is_empty() {
                    break;
                }
                let tallies = || page.iter().map(|one| one.offer.tally);
                let is_asked = tallies().all(|it| (it.payer, it.payee) == pair && it.count > after);
                if !is_asked || !tallies().is_sorted_by(|a, b| a.count < b.count) {
                    return Err(DeliveryError::OtherHistory);
                }
                let service = self.clone();
                blocking(move || service.restore(page)).await?;
            }
        }
        match self.chain_behind(other) {
            Some((payer, payee)) => Err(ChainError::Behind(payer, payee).into()),
            None => Ok(()),
        }
    }

    /// Delivers the next offer. Returns `false` if there is nothing to deliver.
    async fn deliver_next(self: Arc<Self>, payee: Party) -> Result<bool, DeliveryError> {
        if let Some(peer) = self.counterparties.get(&payee).filter(|_| !self.is_reconciled(payee)) {
            self.reconcile(payee).await?;
            peer.is_reconciled.store(true, Ordering::Relaxed);
        }
        let service = self.clone();
        let Some(offer) = blocking(move || service.offer(payee)).await? else { return Ok(false) };
        let asked = (self.me, payee, offer.tally.count);
        let answer: Acceptance = self.call(payee, &PeerRequest::Offer(offer)).await?;
        if (answer.payer, answer.payee, answer.count) != asked {
            return Err(DeliveryError::Mismatch);
        }
        blocking(move || self.record_acceptance(&answer)).await?;
        Ok(true)
    }
}

/// The reason an offer was not delivered. Delivery is retried.
#[derive(Debug, thiserror::Error)]
enum DeliveryError {
    #[error("{}", sanitize(&.0.to_string()))]
    Bus(#[from] kanjo_transport::BusError),
    #[error(transparent)]
    Malformed(#[from] codec::DecodeError),
    #[error("its acceptance does not match the offer")]
    Mismatch,
    #[error("it has returned other offers than were asked for")]
    OtherHistory,
    #[error(transparent)]
    Chain(#[from] ChainError),
    #[error(transparent)]
    Terminal(#[from] TerminalError),
    #[error(transparent)]
    Task(#[from] tokio::task::JoinError),
}

/// Sanitises another bank's text for display: removes control characters and limits the length.
pub(crate) fn sanitize(text: &str) -> String {
    text.chars().filter(|letter| !letter.is_control()).take(PEER_ERROR_CHARS_MAX).collect()
}

/// Checks that another offer with `more` obligations fits within a payer's limits.
fn check_capacity(offers: usize, obligations: u64, more: usize) -> Result<(), TerminalError> {
    if offers < OFFERS_MAX && obligations.saturating_add(more as u64) <= UNSETTLED_MAX {
        return Ok(());
    }
    Err(TerminalError::Full(offers, obligations))
}

/// Runs disk I/O on the blocking pool, away from the tasks that serve connections.
async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, TerminalError> + Send + 'static,
) -> Result<T, DeliveryError> {
    Ok(tokio::task::spawn_blocking(work).await??)
}

/// The handler for requests from other terminals. Its reference is weak because the service owns
/// the mesh, which owns the handler.
struct PeerHandler(Weak<Service>);

impl Handler for PeerHandler {
    fn call(
        &self,
        from: u16,
        topic: Topic,
        body: Bytes,
    ) -> BoxFuture<'static, Result<Bytes, Rejection>> {
        let service = self.0.clone();
        Box::pin(async move {
            if topic == Topic::Ring {
                let service = service.upgrade().ok_or_else(unavailable)?;
                let work = move || service.ring_message(Party(from), &body);
                let done = tokio::task::spawn_blocking(work).await;
                return done.unwrap_or_else(|_| Err(unavailable()));
            }
            if topic != Topic::Netting {
                return Err(Rejection::new(format!(
                    "a terminal does not support the topic {topic}"
                )));
            }
            if body.len() > OFFER_BYTES_MAX {
                let most = format!("an offer can have at most {OFFER_BYTES_MAX} bytes");
                return Err(Rejection::new(format!(
                    "{most}; this one has {}: send fewer obligations at a time",
                    body.len()
                )));
            }
            let service = service.upgrade().ok_or_else(unavailable)?;
            let from = Party(from);
            let offer_permit = service
                .counterparties
                .get(&from)
                .map(|other| other.offer_permit.clone())
                .ok_or_else(unavailable)?;
            // Move the permit into the blocking task, which cannot be cancelled and may outlive the
            // request.
            let permit = offer_permit.try_acquire_owned();
            let permit = permit.map_err(|_| {
                Rejection::new("your previous offer is still being processed: resend this one")
            })?;
            let work = move || {
                let _permit = permit;
                service.handle_request(from, &body)
            };
            tokio::task::spawn_blocking(work).await.unwrap_or_else(|_| Err(unavailable()))
        })
    }

    fn message(&self, _: u16, _: Topic, _: Bytes) {}
}

/// A handle to a running terminal. Dropping it stops the terminal without losing data.
pub struct RunningTerminal {
    /// The terminal's shared state.
    pub service: Arc<Service>,
    mesh: Arc<Mesh>,
    tasks: Vec<JoinHandle<()>>,
    controls: Option<ControlSocket>,
}

impl RunningTerminal {
    /// Returns the address on which the terminal listens for peers.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.mesh.address()
    }

    /// Closes all connections and waits until the address is released.
    pub async fn stop(self) {
        self.mesh.shut_down().await;
    }
}

impl Drop for RunningTerminal {
    fn drop(&mut self) {
        // Remove the socket before unlocking the journal, since the next terminal uses the same
        // path.
        drop(self.controls.take());
        if let Some(rounds) = self.service.rounds() {
            rounds.stop();
        }
        // Tasks stop only at their next await point, so release the journal explicitly.
        self.service.durable.lock().journal = None;
        self.tasks.iter().for_each(JoinHandle::abort);
        self.mesh.close();
    }
}

/// Starts the terminal in `dir`. Must be called inside a tokio runtime. The terminal listens on
/// `listen`, or else on the address in its card. If the arrangement has a ledger, it takes part in
/// rounds through `node`.
///
/// # Errors
/// [`StartError`].
pub async fn start(
    dir: &Path,
    listen: Option<&str>,
    node: Option<Client>,
) -> Result<RunningTerminal, StartError> {
    let secret = secret(dir)?;
    let arrangement = Arrangement::read(dir)?;
    let mut state = StateMachine::new(secret.terminal(dir, &arrangement)?);
    let me = state.terminal().me();
    let roster = *state.terminal().roster().id();
    let journals = dir.join("journal");
    let lock = journal::lock(&journals)?;
    let journal = journal::open(&journals, roster, &mut state)?;
    let preferences = PreferencesFile::read(dir, &arrangement)?;
    state.set_preferences(preferences.resolve(&arrangement));
    let counterparties =
        || (0..).map(Party).zip(&arrangement.banks).filter(|(party, _)| *party != me);
    let peer = |(party, card): (Party, &PeerInfo)| Peer {
        number: party.0,
        key: card.transport_key,
        address: card.address.clone(),
    };
    let peers = counterparties().map(peer).collect();
    let counterparties = counterparties().map(|(party, _)| (party, PeerState::new())).collect();
    let own = arrangement.card(me).map(|card| card.address.clone()).unwrap_or_default();
    let durable = Mutex::new(DurableState { state, journal: Some((journal, lock)) });
    let mesh = OnceLock::new();
    let rounds = match (arrangement.ledger, node) {
        (Some(ledger_config), Some(node)) => {
            let roster = Arc::new(arrangement.roster());
            let ledger_client =
                LedgerClient::new(node, ledger_config, secret.signing()?, me, roster);
            Some(Arc::new(RoundDriver::new(ledger_client)))
        }
        _ => None,
    };
    let rings = Rings::new();
    let preferences = Mutex::new(preferences);
    let owned_dir = dir.to_path_buf();
    let service = Arc::new(Service {
        dir: owned_dir,
        arrangement,
        me,
        durable,
        mesh,
        counterparties,
        rounds,
        rings,
        preferences,
    });
    let config = MeshConfig {
        chain: roster.0,
        me: me.0,
        key: secret.link()?,
        listen: listen.map_or(own, str::to_owned),
        peers,
        limits: Limits::default(),
    };
    let address = config.listen.clone();
    let mesh = Mesh::start(config, Arc::new(PeerHandler(Arc::downgrade(&service)))).await;
    let mesh = mesh.map_err(|error| StartError::Listen(address, error))?;
    let _ = service.mesh.set(mesh.clone());
    let controls = Some(control::listen(dir, &service).map_err(StartError::Control)?);
    if let Some(rounds) = &service.rounds {
        rounds::start(rounds, &service).map_err(StartError::Thread)?;
    }
    let deliver = |payee: &Party| tokio::spawn(service.clone().deliver(*payee));
    let release = tokio::spawn(service.clone().release_when_due());
    let tasks = service.counterparties.keys().map(deliver).chain([release]).collect();
    Ok(RunningTerminal { service, mesh, tasks, controls })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unsettled_offers_per_payer_are_bounded() {
        assert!(check_capacity(OFFERS_MAX - 1, UNSETTLED_MAX - 1, 1).is_ok());
        assert!(check_capacity(OFFERS_MAX, 0, 1).is_err());
        assert!(check_capacity(1, UNSETTLED_MAX, 1).is_err());
    }

    #[test]
    fn peer_text_is_sanitized() {
        assert_eq!(sanitize("no\u{1b}[2J\nroom"), "no[2Jroom");
        assert_eq!(sanitize(&"x".repeat(1_000)).len(), PEER_ERROR_CHARS_MAX);
    }
}
