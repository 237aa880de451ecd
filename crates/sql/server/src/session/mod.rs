//! Sessions. Each has a thread of its own, on which all its statements run.
//!
//! [`Session`] is the state that statements and other threads can reach. [`backend::Backend`] owns
//! the rest, which is the transaction block, prepared statements and portals, and runs commands.

pub(crate) mod backend;
mod block;
pub(crate) mod cursor;
pub(crate) mod custody;
mod functions;
pub(crate) mod idiom;
pub(crate) mod interrupt;
pub(crate) mod locks;
pub(crate) mod memory;
pub(crate) mod notice;
pub(crate) mod planner;
mod read_only;
pub(crate) mod registry;
mod restart;
pub(crate) mod roles;
pub(crate) mod settings;
pub(crate) mod summary;
mod temporary;
mod temporary_files;
pub(crate) mod transaction;
mod utility;

pub(crate) use functions::functions;

use crate::dml::SessionSequences;
use crate::error::{Result, SqlError, SqlResultExt as _, code};
use crate::query::engine::Engine;
use interrupt::Interrupt;
use kanjo_auth::policy::Reach;
use kanjo_mvcc::Snapshot;
use kanjo_sql_types::Timestamp;
use kanjo_types::{TransactionId, UserId};
use locks::HeldLocks;
use memory::SessionMemory;
pub(crate) use notice::Severity;
use parking_lot::Mutex;
use settings::{Settings, SettingsState};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Weak};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use temporary_files::DiskUse;
use transaction::Transaction;

/// Stack size of a session's thread. Statements recurse as deeply as their syntax may nest.
const STACK_BYTES: usize = 64 << 20;
/// Time for which a session's own thread, which cannot be interrupted meanwhile, asks the node for
/// its newest block. That saves two thread switches in the usual case.
const TIP_WAIT: Duration = Duration::from_millis(100);
/// Maximum time that a statement waits for the MVCC store to reach the newest final block.
const CATCH_UP_MAX: Duration = Duration::from_secs(10);

/// For whom a session acts.
pub(crate) struct Login {
    pub role: String,
    /// The ledger user, if the role has one.
    pub user: Option<UserId>,
    /// How much of the built-in tables the session reads.
    pub reach: Reach,
    pub database: Arc<str>,
    /// Whether the session serves a client of the HTTP API: it plans a transaction for its user to
    /// sign, or runs a query. No custodial key signs for it.
    pub is_planner: bool,
    /// Whether it is a login on a server that does not write. Clients see that as a hot standby.
    pub is_on_reader: bool,
}

/// The shared state of a session.
pub(crate) struct Session {
    pub engine: Arc<Engine>,
    pub login: Login,
    /// The number by which cancel requests name the session.
    pub process_id: i32,
    /// The secret that they must carry.
    pub cancel_key: [u8; 4],
    pub interrupt: Interrupt,
    pub memory: Arc<SessionMemory>,
    pub disk: DiskUse,
    /// The current transaction. Between transactions it is empty.
    pub transaction: Mutex<Transaction>,
    pub sequences: Mutex<SessionSequences>,
    temporary: Mutex<temporary::TemporaryState>,
    settings: Mutex<SettingsState>,
    notices: Mutex<Vec<(Severity, SqlError)>>,
    locks: Mutex<HeldLocks>,
    cursors: Mutex<Vec<Weak<cursor::Declaration>>>,
    /// The height and id of the last commit. Later statements read at least this height.
    last_commit: Mutex<Option<(u64, TransactionId)>>,
    /// The time at which the current statement arrived.
    statement_time: Mutex<Timestamp>,
}

/// Returns the current time.
pub(crate) fn now() -> Timestamp {
    let micros = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_micros());
    Timestamp::from_unix_micros(i64::try_from(micros).unwrap_or(i64::MAX))
}

/// Starts the thread of a session.
pub(crate) fn spawn(work: impl FnOnce() + Send + 'static) -> Result<()> {
    let thread = std::thread::Builder::new().name("kanjo-session".to_owned());
    thread.stack_size(STACK_BYTES).spawn(work).map(drop).map_err(|error| {
        SqlError::new(code::TOO_MANY_CONNECTIONS, format!("cannot start a session: {error}"))
    })
}

impl Session {
    /// Creates a session, which is registered until it is dropped.
    fn open(engine: &Arc<Engine>, login: Login) -> Result<Arc<Self>> {
        let cancel_key = functions::random_bytes()?;
        let memory = SessionMemory::new(Arc::clone(&engine.memory_used), &engine.limits);
        Ok(engine.sessions.add(|process_id| Self {
            engine: Arc::clone(engine),
            settings: Mutex::new(SettingsState::new(&login)),
            login,
            process_id,
            cancel_key,
            interrupt: Interrupt::default(),
            temporary: Mutex::new(temporary::TemporaryState::new(memory.reservation())),
            memory,
            disk: DiskUse::new(&engine.disk_used),
            transaction: Mutex::default(),
            sequences: Mutex::default(),
            notices: Mutex::default(),
            locks: Mutex::default(),
            cursors: Mutex::default(),
            last_commit: Mutex::default(),
            statement_time: Mutex::new(now()),
        }))
    }

    /// Returns the settings that are in effect.
    pub(crate) fn settings(&self) -> Arc<Settings> {
        Arc::clone(self.settings.lock().current())
    }

    /// Returns whether grants decide which built-in tables the session reads. For a client of the
    /// HTTP API, its scopes do.
    pub(crate) fn obeys_grants(&self) -> bool {
        !self.login.is_planner && !self.engine.authenticator.reads_all(&self.login.role)
    }

    /// Starts the clock and the timeout of a statement.
    pub(crate) fn start_statement(&self) {
        let limit = self.engine.limits.statement_timeout;
        self.interrupt.start(self.settings().statement_timeout.map_or(limit, |own| own.min(limit)));
        *self.statement_time.lock() = now();
    }

    pub(crate) fn statement_time(&self) -> Timestamp {
        *self.statement_time.lock()
    }

    /// Returns the id of the session's last ledger transaction.
    pub(crate) fn last_transaction(&self) -> Option<TransactionId> {
        self.last_commit.lock().map(|(_, id)| id)
    }

    /// Returns whether the current transaction has changed anything but temporary relations.
    pub(crate) fn has_writes(&self) -> bool {
        !self.transaction.lock().writes.is_empty()
    }

    /// Returns the transaction's snapshot, which the first call takes.
    pub(crate) fn snapshot(&self) -> Result<Arc<Snapshot>> {
        if let Some(snapshot) = &self.transaction.lock().snapshot {
            return Ok(Arc::clone(snapshot));
        }
        let snapshot = self.newest_snapshot()?;
        self.transaction.lock().snapshot = Some(Arc::clone(&snapshot));
        Ok(snapshot)
    }

    /// Takes a snapshot that includes every block that is final at the time of the call, and the
    /// session's own commits.
    pub(crate) fn newest_snapshot(&self) -> Result<Arc<Snapshot>> {
        let (store, log) = (&self.engine.store, &self.engine.storage.log);
        let newest = match log.try_newest(TIP_WAIT) {
            Some(newest) => newest,
            None => {
                let log = Arc::clone(log);
                self.wait_for(move || log.newest())?.sql()?
            }
        };
        let height = self.last_commit.lock().map_or(newest, |(height, _)| height.max(newest));
        let has_caught_up = |slice| store.wait_for_height(height, slice).then_some(());
        if self.interrupt.wait(CATCH_UP_MAX, has_caught_up)?.is_none() {
            let message = "the SQL tables have not caught up with the newest block; try again";
            return Err(SqlError::new("55000", message));
        }
        Ok(Arc::new(store.snapshot().sql()?))
    }

    /// Runs a request to the node on another thread, so that an interrupt ends the wait even if the
    /// node hangs.
    pub(crate) fn wait_for<T: Send + 'static>(
        &self,
        request: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T> {
        let (sender, receiver) = mpsc::sync_channel(1);
        let task = self.engine.runtime.spawn_blocking(move || drop(sender.send(request())));
        let received =
            self.interrupt.wait(Duration::MAX, |slice| match receiver.recv_timeout(slice) {
                Err(RecvTimeoutError::Timeout) => None,
                received => Some(received.ok()),
            });
        // A request that is still queued need not run.
        task.abort();
        let lost = || SqlError::new(code::UNAVAILABLE, "the request to the node was not completed");
        received?.flatten().ok_or_else(lost)
    }

    /// Returns the error for a write by a role without a ledger user.
    pub(crate) fn no_user(&self) -> SqlError {
        let message = format!("role \"{}\" is read-only: it has no ledger user", self.login.role);
        let names = self.engine.roles.names();
        let hint = match names.is_empty() {
            true => "this SQL server holds no signing keys; see docs/operating/sql.md".to_owned(),
            false => format!("connect as one of: {}", names.join(", ")),
        };
        SqlError::new(code::NOT_PERMITTED, message).hint(hint)
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.unlock_all();
        self.release_transaction_locks(0);
        self.engine.sessions.remove(self.process_id);
    }
}
