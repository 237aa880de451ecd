//! The mirror: change data capture from a node's replication feed into a PostgreSQL database.
//!
//! ```text
//!  node ─ rows ──────────▶ snapshot ─┐            ┌─▶ state tables, user tables
//!       ─ new blocks ────▶ writer ───┴─ records ──┘
//!       ─ older blocks ──▶ writer ──────────────────▶ journal, payment_statuses, blocks
//! ```
//! The mirror loads a snapshot, follows new blocks, and meanwhile backfills the history, newest
//! block first. Its rows come from the column definitions of the SQL server's own tables. See
//! `docs/internals/sql.md#the-mirror`.
//!
//! # Invariants
//! - Every commit leaves the visible tables equal to the ledger at one height, and stores the
//!   cursor with them. After any failure, the mirror starts again from that. A user table that
//!   cannot follow is withheld from its readers.
//! - All state is in the database. Memory holds a few responses of the node and bounded caches.
//! - No SQL text from the ledger is executed, and its names are always quoted.
#![forbid(unsafe_code)]

mod builtin;
mod check;
mod copy;
mod cursor;
mod database;
mod error;
mod ledger;
mod log_rows;
mod migration;
mod records;
mod revisions;
mod schemas;
mod shape;
mod snapshot;
mod user_tables;
mod withheld;
mod writer;

pub use builtin::Partitioning;
pub use check::{CheckReport, Difference, DifferenceKind, ProofCheck, check};
pub use cursor::Status;
pub use database::DatabaseAddress;
pub use error::MirrorError;
pub use schemas::Schemas;

use database::Database;
use error::Result;
use kanjo_client::ClientAuth;
use kanjo_runtime::backoff::Backoff;
use kanjo_sql_server::follower::FollowError;
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

/// The delays between attempts after a failure.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(5));

/// The two ends of a mirror.
#[derive(Clone)]
pub struct Endpoints {
    /// The addresses of nodes or gateways, separated by commas.
    pub node: String,
    /// The credential for them, which needs the scope `replicate`.
    pub auth: ClientAuth,
    /// The database.
    pub database: DatabaseAddress,
}

/// What a mirror keeps, and for whom.
#[derive(Debug, Clone, Default)]
pub struct Options {
    /// The period of a partition. `None` keeps that of the database, or chooses months.
    pub partitioning: Option<Partitioning>,
    /// The height down to which history is backfilled.
    pub history_from: u64,
    /// The database role that may read what the scope `read-all` may.
    pub reader: Option<String>,
}

/// What a running mirror knows of itself.
#[derive(Debug, Clone, Default)]
pub struct Progress {
    /// The status that it last read from the database.
    pub status: Option<Status>,
    /// The [code](MirrorError::code) of the latest failure, until a block or heartbeat is written.
    pub failure: Option<&'static str>,
    /// The number of failed attempts.
    pub failures: u64,
}

/// The state that a mirror's thread shares with its handle.
#[derive(Default)]
struct Shared {
    progress: Mutex<Progress>,
    is_stopping: AtomicBool,
}

impl Shared {
    fn check_running(&self) -> Result<()> {
        match self.is_stopping.load(Ordering::Relaxed) {
            true => Err(FollowError::Stopped.into()),
            false => Ok(()),
        }
    }
}

/// A running mirror. It is safe to end its process at any moment.
pub struct Mirror {
    shared: Arc<Shared>,
    thread: JoinHandle<MirrorError>,
}

impl Mirror {
    /// Starts a mirror on a new thread. It retries until it meets a permanent error.
    ///
    /// # Errors
    /// Fails if the thread cannot be started.
    pub fn start(endpoints: Endpoints, options: Options) -> Result<Self> {
        let shared = Arc::<Shared>::default();
        let own = Arc::clone(&shared);
        let thread = spawn("kanjo-mirror", move || run(&endpoints, &options, &own))?;
        Ok(Self { shared, thread })
    }

    /// Returns a function that reports the current progress.
    pub fn progress(&self) -> impl Fn() -> Progress + Clone + Send + Sync + use<> {
        let shared = Arc::clone(&self.shared);
        move || shared.progress.lock().clone()
    }

    /// Returns whether the mirror has ended with a permanent error.
    #[must_use]
    pub fn has_ended(&self) -> bool {
        self.thread.is_finished()
    }

    /// Stops the mirror after its current step.
    ///
    /// # Errors
    /// Returns the error with which it had already ended.
    pub fn stop(self) -> Result<()> {
        self.shared.is_stopping.store(true, Ordering::Relaxed);
        match self.thread.join() {
            Ok(MirrorError::Feed(FollowError::Stopped)) => Ok(()),
            Ok(error) => Err(error),
            Err(_) => Err(FollowError::Stopped.into()),
        }
    }
}

fn spawn<T: Send + 'static>(
    name: &str,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<JoinHandle<T>> {
    Ok(std::thread::Builder::new().name(name.to_owned()).spawn(work)?)
}

/// Runs the writer again after each failure, and returns the first permanent one.
fn run(endpoints: &Endpoints, options: &Options, shared: &Shared) -> MirrorError {
    let (mut locked, mut backoff, mut logged) = (None, BACKOFF, String::new());
    loop {
        let mut attempt = || {
            shared.check_running()?;
            let database = match locked.take() {
                Some(database) => database,
                None => cursor::lock(Database::connect(&endpoints.database)?)?,
            };
            writer::run(locked.insert(database), endpoints, options, shared)
        };
        let Err(error) = attempt();
        if matches!(error, MirrorError::Feed(FollowError::Stopped)) {
            return error;
        }
        let message = error.to_string();
        // The lock is kept for as long as the connection works.
        locked = locked.filter(|database| cursor::report_problem(database, &message).is_ok());
        let mut progress = shared.progress.lock();
        progress.failures += 1;
        if progress.failure.replace(error.code()).is_none() {
            backoff.reset();
            logged.clear();
        }
        drop(progress);
        if error.is_permanent() {
            return error;
        }
        if message != logged {
            tracing::warn!(error = %message, "the mirror is waiting, and will try again");
            logged = message;
        }
        std::thread::sleep(backoff.next_delay());
    }
}
