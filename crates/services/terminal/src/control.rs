//! The control socket: commands send one line of JSON to the running terminal over a Unix socket in
//! its directory, and receive one line back. Anyone with access to the directory can control the
//! terminal.
//!
//! Each request includes the roster id under which its amounts and names were interpreted, because
//! the running terminal may still use an older `arrangement.json`.

use crate::config::PeerInfo;
use crate::files::{EntryError, check_unreserved, named_bank};
use crate::interbank::InterbankStatus;
use crate::ledger::LedgerError;
use crate::limits::{PreferenceChange, PreferencesFile};
use crate::rings::{RingRequest, RingStatus};
use crate::rounds::{RoundDriver, RoundError};
use crate::service::{Service, TerminalError};
use crate::state_machine::Booking;
use jiff::civil::Date;
use kanjo_netting::round::Phase;
use kanjo_netting::{Obligation, Party};
use kanjo_types::{Hash, NettingId, UserId, WalletId};
use serde::{Deserialize, Serialize};
use std::io::{self, BufRead, BufReader, ErrorKind, Read, Write};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

/// Maximum request size in bytes: about 100,000 instructions.
const LINE_MAX: u64 = 32 << 20;
/// Timeout for transferring one whole line in either direction.
const LINE_TIMEOUT: Duration = Duration::from_secs(30);
/// Timeout for a response, which may be queued behind other commands.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(120);
/// Number of worker threads, so that one slow command does not delay the others.
const WORKERS: usize = 8;
/// Back-off after `accept` fails, for example for lack of file descriptors.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);
/// Maximum size of one write, so that a single write cannot overrun the deadline.
const WRITE_BYTES: usize = 64 << 10;

/// A payment instruction: a new obligation to another bank.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Instruction {
    /// The payee's name or business identifier code.
    pub to: String,
    /// The amount in smallest units.
    pub amount: u64,
    /// The payment reference, which must be unique per payee. A UETR must be unique overall.
    pub reference: String,
    /// The settlement date, as `YYYY-MM-DD`.
    pub date: Option<String>,
}

impl Instruction {
    /// Returns the settlement date if it is after `today`.
    #[must_use]
    pub fn held_until(&self, today: &str) -> Option<&str> {
        self.date.as_deref().filter(|date| *date > today)
    }
}

/// A command.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Request {
    /// Adds these obligations atomically.
    Owe(Vec<Instruction>),
    /// Checks these obligations without adding them.
    Check(Vec<Instruction>),
    /// Returns the terminal's status.
    Status,
    /// Lists all obligations.
    List,
    /// Deposits an amount in smallest units from the bank's wallet into the netting. If the flag is
    /// set, does so even during a round, which excludes the bank from that round.
    PayIn(u64, bool),
    /// Withdraws an amount from the netting to the bank's wallet. The flag is the same as for a
    /// deposit.
    PayOut(u64, bool),
    /// Opens a netting round.
    OpenRound,
    /// Starts a ring, or configures this terminal for one.
    Ring(RingRequest),
    /// Returns the status of the latest ring.
    RingStatus,
    /// Changes a limit or priority. If the flag is set, does so even during a round, which the bank
    /// then leaves.
    SetPreference(PreferenceChange, bool),
}

/// The terminal's status on the ledger.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LedgerStatus {
    /// The netting's id.
    pub netting: NettingId,
    /// The ledger user that acts for the bank.
    pub user: UserId,
    /// The bank's wallet.
    pub wallet: WalletId,
    /// The bank's balance in the netting, in smallest units.
    #[serde(rename = "balance_minor", with = "kanjo_types::wide_integer")]
    pub balance: i128,
    /// Number of rounds so far; `None` if the arrangement is not on the ledger yet.
    pub rounds: Option<u64>,
    /// The phase of the current round.
    pub phase: Option<String>,
    /// The outcome of the last round.
    pub last_round: Option<String>,
    /// The error that is blocking rounds, if any.
    pub error: Option<String>,
    /// Why the token's rules exclude this bank from the latest round, if they do.
    pub exclusion: Option<String>,
    /// Whether the issuer has wound the netting down.
    pub wound_down: bool,
    /// The settlement of the payments of the bank's customers, if it has a deposit token.
    pub interbank: Option<InterbankStatus>,
    /// The bank's limits and priorities.
    pub preferences: PreferencesFile,
}

/// The position against one other bank. Amounts are in smallest units.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BilateralPosition {
    /// The other bank's name.
    pub bank: String,
    /// Whether its terminal is connected.
    pub connected: bool,
    /// The amount that it owes this bank.
    pub receivable: u128,
    /// The amount that this bank owes it.
    pub payable: u128,
    /// The amount that it has not accepted yet.
    pub unaccepted: u128,
    /// The amount that is held until a later settlement date.
    pub held: u128,
    /// The error from the last delivery attempt, if any.
    pub error: Option<String>,
    /// Whether this terminal has compared its obligations with that bank's and the ledger's since
    /// it started. Until then it offers nothing, and the amounts may be incomplete.
    pub reconciled: bool,
    /// The references of instructions that were dropped, because a different obligation with the
    /// same reference was restored.
    pub dropped: Vec<String>,
}

/// An obligation in a listing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListedObligation {
    /// The payer.
    pub from: String,
    /// The payee.
    pub to: String,
    /// The amount in smallest units.
    pub amount: u64,
    /// The payment reference.
    pub reference: String,
    /// Whether both banks have signed it.
    pub signed: bool,
    /// The round that settled it.
    pub settled_in: Option<u64>,
    /// The settlement date for which it waits.
    pub held_until: Option<String>,
}

/// The response to a command.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Response {
    /// Success, with the number of obligations or the ring's id.
    Done(u64),
    /// The terminal's status.
    Status {
        /// This bank's name.
        bank: String,
        /// The net position: receivables minus payables.
        position: i128,
        /// The position against each other bank.
        counterparties: Vec<BilateralPosition>,
        /// The journal error that halted the terminal, if any.
        fatal_error: Option<String>,
        /// The status on the ledger, if the arrangement has one.
        ledger: Option<Box<LedgerStatus>>,
    },
    /// The zero-based position and the reason of every instruction that would be rejected.
    Problems(Vec<(usize, String)>),
    /// All obligations.
    List(Vec<ListedObligation>),
    /// The latest ring, if any.
    Ring(Option<Box<RingStatus>>),
    /// The command was rejected for the given reason.
    Refused(String),
    /// The outcome is unknown: the command may or may not have taken effect.
    OutcomeUnknown(String),
}

impl From<TerminalError> for Response {
    fn from(error: TerminalError) -> Self {
        match error {
            TerminalError::OutcomeUnknown(_) => Self::OutcomeUnknown(error.to_string()),
            _ => Self::Refused(error.to_string()),
        }
    }
}

/// The reason a command received no response.
#[derive(Debug, thiserror::Error)]
pub enum ControlError {
    /// No terminal is listening.
    #[error("no terminal is running in {0}")]
    NotRunning(PathBuf),
    /// The command was not sent and had no effect.
    #[error("{0}")]
    NotSent(io::Error),
    /// The command may or may not have taken effect.
    #[error("the connection to the terminal failed before it responded: {0}")]
    NoResponse(#[from] io::Error),
}

/// A stream with an overall deadline, which a slow peer cannot extend.
struct DeadlineStream {
    stream: UnixStream,
    deadline: Instant,
}

impl DeadlineStream {
    fn remaining(&self) -> io::Result<Option<Duration>> {
        let remaining = self.deadline.saturating_duration_since(Instant::now());
        if remaining.is_zero() { Err(ErrorKind::TimedOut.into()) } else { Ok(Some(remaining)) }
    }
}

/// Maps `WouldBlock`, which Unix returns for an expired socket timeout, to `TimedOut`.
fn timed_out(error: io::Error) -> io::Error {
    if error.kind() == ErrorKind::WouldBlock { ErrorKind::TimedOut.into() } else { error }
}

impl Read for DeadlineStream {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.stream.set_read_timeout(self.remaining()?)?;
        self.stream.read(buffer).map_err(timed_out)
    }
}

impl Write for DeadlineStream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.stream.set_write_timeout(self.remaining()?)?;
        self.stream.write(bytes.get(..WRITE_BYTES).unwrap_or(bytes)).map_err(timed_out)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.stream.flush()
    }
}

fn socket(dir: &Path) -> PathBuf {
    dir.join("control")
}

/// Adds a hint to the error for a socket path that is too long (over about 100 bytes).
fn with_path_hint(path: &Path) -> impl FnOnce(io::Error) -> io::Error {
    let why = format!(
        "{} is not a valid socket path: pass a shorter --data path, such as a relative one",
        path.display()
    );
    move |error| match error.kind() {
        ErrorKind::InvalidInput => io::Error::new(ErrorKind::InvalidInput, why),
        _ => error,
    }
}

/// Returns whether a terminal is running in `dir`.
#[must_use]
pub fn is_running(dir: &Path) -> bool {
    UnixStream::connect(socket(dir)).is_ok()
}

/// Sends a command to the terminal running in `dir`. `roster` identifies the arrangement that the
/// command was built with.
///
/// # Errors
/// [`ControlError`] if no response is received.
pub fn send_request(
    dir: &Path,
    roster: &Hash,
    request: &Request,
) -> Result<Response, ControlError> {
    let line = serde_json::to_string(&(roster, request)).map_err(io::Error::from);
    let line = line.map_err(ControlError::NotSent)? + "\n";
    if line.len() as u64 > LINE_MAX {
        let why = format!("the request is too large ({} bytes): split the file", line.len());
        return Err(ControlError::NotSent(io::Error::new(ErrorKind::InvalidInput, why)));
    }
    let path = socket(dir);
    let stream = UnixStream::connect(&path).map_err(|error| match error.kind() {
        ErrorKind::NotFound | ErrorKind::ConnectionRefused => {
            ControlError::NotRunning(dir.to_path_buf())
        }
        _ => ControlError::NotSent(with_path_hint(&path)(error)),
    })?;
    let mut stream = DeadlineStream { stream, deadline: Instant::now() + LINE_TIMEOUT };
    stream.write_all(line.as_bytes())?;
    stream.deadline = Instant::now() + RESPONSE_TIMEOUT;
    let mut answer = String::new();
    BufReader::new(stream).read_line(&mut answer)?;
    Ok(serde_json::from_str(&answer).map_err(io::Error::from)?)
}

/// The control socket of a running terminal. Dropping it stops the workers and removes the socket.
pub struct ControlSocket {
    path: PathBuf,
    stop: Arc<AtomicBool>,
}

impl Drop for ControlSocket {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        // Wake the workers that are blocked in `accept`.
        for _ in 0..WORKERS {
            let _ = UnixStream::connect(&self.path);
        }
        let _ = std::fs::remove_file(&self.path);
    }
}

/// Starts the worker threads that serve commands. The journal's lock guarantees that no other
/// terminal runs in `dir`, so an existing socket is stale.
pub(crate) fn listen(dir: &Path, service: &Arc<Service>) -> io::Result<ControlSocket> {
    let path = socket(dir);
    if path.exists() {
        std::fs::remove_file(&path)?;
    }
    let listener = Arc::new(UnixListener::bind(&path).map_err(with_path_hint(&path))?);
    std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o600))?;
    let controls = ControlSocket { path, stop: Arc::default() };
    for _ in 0..WORKERS {
        let (listener, stop, service) = (listener.clone(), controls.stop.clone(), service.clone());
        let work = move || serve_all(&listener, &stop, &service);
        thread::Builder::new().name("control".to_owned()).spawn(work)?;
    }
    Ok(controls)
}

fn serve_all(listener: &UnixListener, stop: &AtomicBool, service: &Arc<Service>) {
    loop {
        let accepted = listener.accept();
        if stop.load(Ordering::Relaxed) {
            return;
        }
        match accepted {
            Ok((stream, _)) => {
                if let Err(error) = serve(stream, service) {
                    tracing::debug!(%error, "control connection failed");
                }
            }
            Err(error) => {
                tracing::warn!(%error, "could not accept a control connection");
                thread::sleep(ACCEPT_BACKOFF);
            }
        }
    }
}

fn serve(stream: UnixStream, service: &Arc<Service>) -> io::Result<()> {
    let mut stream = DeadlineStream { stream, deadline: Instant::now() + LINE_TIMEOUT };
    let mut line = String::new();
    BufReader::new(Read::take(&mut stream, LINE_MAX)).read_line(&mut line)?;
    let answer = match serde_json::from_str::<(Hash, Request)>(&line) {
        Ok((roster, _)) if roster != *service.arrangement().roster().id() => {
            let why = "the terminal is running with a different arrangement than its \
                arrangement.json: restart it, or restore the old file";
            Response::Refused(why.to_owned())
        }
        Ok((_, request)) => answer(service, request),
        Err(error) => Response::Refused(format!("invalid command: {error}")),
    };
    stream.deadline = Instant::now() + LINE_TIMEOUT;
    stream.write_all((serde_json::to_string(&answer)? + "\n").as_bytes())
}

fn answer(service: &Arc<Service>, request: Request) -> Response {
    match request {
        Request::Owe(instructions) => with_bookings(service, instructions, |all| {
            let count = all.len() as u64;
            service.owe(all).map(|()| Response::Done(count))
        }),
        Request::Check(instructions) => with_bookings(service, instructions, |all| {
            let problems = service.check(&all)?.into_iter();
            Ok(Response::Problems(problems.map(|(at, why)| (at, why.to_string())).collect()))
        }),
        Request::Status => status(service),
        Request::List => service.obligations().map_or_else(Response::from, Response::List),
        Request::PayIn(amount, force) => on_ledger(service, |rounds| rounds.pay_in(amount, force)),
        Request::PayOut(amount, force) => {
            on_ledger(service, |rounds| rounds.pay_out(service, amount, force))
        }
        Request::OpenRound => on_ledger(service, RoundDriver::open),
        Request::Ring(order) => match service.ring(&order) {
            Ok(id) => Response::Done(id),
            Err(error) => Response::Refused(error.to_string()),
        },
        Request::RingStatus => Response::Ring(service.ring_status().map(Box::new)),
        Request::SetPreference(wish, force) => {
            on_ledger(service, |rounds| rounds.set_preference(service, &wish, force))
        }
    }
}

fn on_ledger(
    service: &Service,
    action: impl FnOnce(&RoundDriver) -> Result<(), RoundError>,
) -> Response {
    let Some(rounds) = service.rounds() else {
        let why = "this arrangement has no ledger: create one that does with 'kanjo terminal \
                arrange --token'";
        return Response::Refused(why.to_owned());
    };
    match action(rounds) {
        Ok(()) => Response::Done(1),
        Err(RoundError::Terminal(error)) => error.into(),
        // The transaction may or may not have reached the ledger.
        Err(RoundError::Ledger(LedgerError::Client(error))) if error.is_temporary() => {
            Response::OutcomeUnknown(format!(
                "{error}; the command may have taken effect: check 'kanjo terminal status'"
            ))
        }
        Err(error) => Response::Refused(error.to_string()),
    }
}

fn ledger_status(service: &Service) -> Option<Box<LedgerStatus>> {
    let rounds = service.rounds()?;
    let (line, status) = (rounds.ledger(), rounds.status());
    let phase = status.phase.map(|phase| match phase {
        Phase::Gathering => "gathering obligations",
        Phase::Proving => "proving that all can pay",
        Phase::Settled => "settling",
        Phase::Empty => "over",
    });
    Some(Box::new(LedgerStatus {
        netting: line.netting,
        user: line.user,
        wallet: line.wallet,
        balance: service.balance(),
        rounds: status.netting.map(|netting| netting.round),
        phase: phase.map(str::to_owned),
        last_round: status.last,
        error: status.error,
        exclusion: status.exclusion,
        interbank: status.interbank,
        wound_down: rounds.is_wound_down(),
        preferences: service.preferences(),
    }))
}

fn with_bookings(
    service: &Service,
    instructions: Vec<Instruction>,
    action: impl FnOnce(Vec<Booking>) -> Result<Response, TerminalError>,
) -> Response {
    let today = match service.arrangement().today() {
        Ok(today) => today,
        Err(error) => return Response::Refused(error.to_string()),
    };
    let read = |(place, one): (usize, Instruction)| {
        booking(service, one, &today).map_err(|why| (place, why))
    };
    match (1..).zip(instructions).map(read).collect() {
        Ok(all) => action(all).unwrap_or_else(Response::from),
        Err((place, why)) => Response::Refused(format!("instruction {place}: {why}")),
    }
}

fn booking(service: &Service, one: Instruction, today: &str) -> Result<Booking, EntryError> {
    let held_until = one.held_until(today).map(str::to_owned);
    let Instruction { to, amount, reference, date } = one;
    let is_date = |text: &str| {
        text.len() == 10 && text.parse::<Date>().is_ok_and(|it| it.to_string() == text)
    };
    if !date.as_deref().is_none_or(is_date) {
        return Err(EntryError::Date);
    }
    let reference = reference.trim().to_owned();
    // Checked here rather than in the state machine, since old journals may contain empty
    // references.
    if reference.is_empty() {
        return Err(EntryError::NoReference);
    }
    check_unreserved(&reference)?;
    let payee = named_bank(&to, service.arrangement())?;
    let obligation = Obligation { payer: service.me(), payee, amount, reference };
    Ok(Booking { obligation, held_until })
}

fn status(service: &Service) -> Response {
    let (all, me) = (service.arrangement(), service.me());
    let (position, positions) = service.positions();
    let counterparties = |(party, card): (Party, &PeerInfo)| {
        let amounts = positions.get(&party).copied().unwrap_or_default();
        let is_stuck = amounts.unaccepted > 0 || service.chain_behind(party).is_some();
        BilateralPosition {
            bank: card.name.clone(),
            connected: service.is_connected(party),
            receivable: amounts.receivable,
            payable: amounts.payable,
            unaccepted: amounts.unaccepted,
            held: amounts.held,
            error: service.last_error(party).filter(|_| is_stuck),
            reconciled: service.is_reconciled(party),
            dropped: service.dropped(party),
        }
    };
    let others = (0..).map(Party).zip(&all.banks).filter(|(party, _)| *party != me);
    let (bank, counterparties) = (all.name_of(me), others.map(counterparties).collect());
    let (fatal_error, ledger) = (service.halted(), ledger_status(service));
    Response::Status { bank, position, counterparties, fatal_error, ledger }
}
