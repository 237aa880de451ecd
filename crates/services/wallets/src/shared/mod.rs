//! Shared settings: what makes any number of processes one manager. Each process synchronises its
//! directory with a [store at the nodes](kanjo_auth::shared_settings), four times a second.
//!
//! ```text
//!  commands ─▶ files ◀─ reconcile ─▶ replica ◀─ link: seal, sign ─▶ nodes ◀─▶ other processes
//!  REST ───────┘                     daily totals, lease ─┘
//! ```
//! The files stay the interface, so a command needs neither the key nor a node, and a directory
//! that has never been shared needs no migration step.
//!
//! # Invariants
//! - A node can withhold a setting, and revoke a key that it admits too. It can read or forge none.
//! - A process that has not heard from a node for [`STALE_AFTER`] serves no data, because it may
//!   have missed a revocation. A node of a [further ledger](standby) counts too.
//! - A failure to share one kind of setting holds up no other.

mod credentials;
mod keys;
mod lease;
mod ledgers;
mod limits;
mod link;
mod reconcile;
mod replica;
mod standby;
mod totals;
mod turns;
mod webhooks;

pub(crate) use keys::hand_over;
pub(crate) use totals::{Account, DailyTotals};

use crate::keyring::Snapshot;
use crate::service::Service;
use crate::webhooks::{Roster, WebhookError};
use kanjo_auth::shared_settings::Store;
use kanjo_auth::{AuthError, Gate};
use kanjo_client::ClientError;
use kanjo_custody::pkcs11::Pkcs11Error;
use kanjo_events::RelayError;
use parking_lot::Mutex;
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};
use tokio::sync::watch;

/// Interval between two rounds.
pub(crate) const INTERVAL: Duration = Duration::from_millis(250);
/// The age from which a process's settings are not trusted.
const STALE_AFTER: Duration = Duration::from_secs(5);
/// The longest that a request waits for the round that may refresh them.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(10);
/// The longest that a start waits for the first round, and a stop for the last.
const ROUND_TIMEOUT: Duration = Duration::from_secs(3);
/// The start of the names of all entries but the daily totals.
const PREFIX: &str = "settings/";

/// Settings cannot be exchanged with the nodes, or with the directory.
#[derive(Debug, thiserror::Error)]
pub enum SharingError {
    /// A request to the nodes failed.
    #[error(transparent)]
    Node(#[from] ClientError),
    /// The manager's user has been given another key.
    #[error(
        "this process lacks the key that the manager has on the ledger; if that was rotated, run \
         the same 'kanjo wallets-manager rotate-key' in this copy of the directory; if a restore \
         has undone a rotation, run it with the old key as --new-key"
    )]
    WrongKey,
    /// The token that holds the key failed.
    #[error(transparent)]
    Key(#[from] Pkcs11Error),
    /// A file is unusable.
    #[error(transparent)]
    Files(#[from] AuthError),
    /// The files of a webhook are unusable.
    #[error(transparent)]
    Webhook(#[from] WebhookError),
    /// An entry has a form that this build does not know.
    #[error("another process has shared a setting that this build cannot read ({0}); upgrade it")]
    Format(#[from] serde_json::Error),
    /// The parked events are too large to share.
    #[error("the parked events exceed 32 MiB, so other processes get no progress; replay them")]
    TooManyParked,
    /// A node keeps saying that more follows.
    #[error("a node's list of settings has no end")]
    Endless,
}

impl From<RelayError> for SharingError {
    fn from(error: RelayError) -> Self {
        Self::Webhook(error.into())
    }
}

type Result<T> = std::result::Result<T, SharingError>;

/// The outcome of the latest round.
#[derive(Debug, Clone, Default)]
pub(crate) struct Health {
    /// The start of the last round that has brought the other processes' changes.
    received_at: Option<Instant>,
    /// Whether it failed for want of a key, and not of a node.
    pub lacks_key: bool,
    /// Its first error.
    pub problem: Option<String>,
}

impl Health {
    fn is_current(&self) -> bool {
        self.received_at.is_some_and(|at| at.elapsed() < STALE_AFTER)
    }
}

struct State {
    replica: replica::Replica,
    credentials: credentials::CredentialSharing,
    webhooks: webhooks::WebhookSharing,
    lease: lease::Lease,
}

/// A process's part in sharing the settings.
pub(crate) struct Sharing {
    service: Arc<Service>,
    gate: Arc<Gate>,
    roster: Arc<Roster>,
    state: Mutex<State>,
    /// Held by the request that has the [turn](turns), or waits for it.
    turn: Mutex<()>,
    health: watch::Sender<Health>,
    pub standby: Arc<standby::Standby>,
}

impl Sharing {
    pub(crate) fn open(
        service: Arc<Service>,
        gate: Arc<Gate>,
        roster: Arc<Roster>,
    ) -> std::result::Result<Arc<Self>, AuthError> {
        let base = Store::open(service.keyring.directory.shared_settings())?;
        let link = link::Link::new(&service.home.client, service.home.chain, service.user, PREFIX);
        let state = Mutex::new(State {
            replica: replica::Replica::new(link, base),
            credentials: Default::default(),
            webhooks: Default::default(),
            lease: lease::Lease::new(gate.run()),
        });
        let (turn, health) = Default::default();
        let standby = standby::Standby::start(&service, &gate);
        Ok(Arc::new(Self { service, gate, roster, state, turn, health, standby }))
    }

    pub(crate) fn health(&self) -> Health {
        self.health.borrow().clone()
    }

    pub(crate) fn is_current(&self) -> bool {
        let health = self.health.borrow();
        health.is_current() || (!health.lacks_key && self.standby.is_current())
    }

    /// Waits for the end of a round, and returns its outcome.
    pub(crate) async fn next_round(&self) -> Health {
        let mut rounds = self.health.subscribe();
        if !self.is_current() {
            // After a timeout, the previous outcome stands.
            let _ = tokio::time::timeout(REFRESH_TIMEOUT, rounds.changed()).await;
        }
        self.health()
    }

    /// Changes the directory between two rounds.
    pub(crate) fn exclusively<T>(&self, change: impl FnOnce() -> T) -> T {
        let _state = self.state.lock();
        change()
    }

    /// Runs a round. Returns whether a majority of the nodes now has all of this process's changes.
    pub(crate) fn synchronize(&self) -> bool {
        self.round(false)
    }

    fn round(&self, is_last: bool) -> bool {
        let (mut state, start) = (self.state.lock(), Instant::now());
        let snapshot = self.service.keyring.snapshot().map_err(SharingError::from);
        let pulled = snapshot.and_then(|it| state.replica.pull(&it).map(|()| it));
        let received_at = pulled.as_ref().ok().map(|_| start);
        let lacks_key = !matches!(pulled, Ok(_) | Err(SharingError::Node(_)));
        let result = pulled.and_then(|snapshot| self.exchange(&mut state, &snapshot, is_last));
        let delivers = state.lease.is_held() && !lacks_key;
        self.roster.update(&self.service.keyring.directory, delivers);
        received_at.inspect(|at| self.roster.confirm(*at));
        let problem = result.err().map(|error| error.to_string());
        self.health.send_modify(|health| {
            if let Some(problem) = problem.as_ref().filter(|_| health.problem.is_none()) {
                tracing::warn!("cannot share the settings: {problem}");
            }
            *health =
                Health { received_at: received_at.or(health.received_at), lacks_key, problem };
        });
        received_at.is_some() && !state.replica.has_unsent()
    }

    /// Applies what has been pulled, and pushes what has changed here.
    fn exchange(&self, state: &mut State, snapshot: &Arc<Snapshot>, is_last: bool) -> Result<()> {
        let State { replica, credentials, webhooks, lease } = state;
        let Service { keyring, home, totals, .. } = &*self.service;
        let directory = &keyring.directory;
        let ledgers = self.service.ledgers(snapshot);
        let running =
            ledgers.iter().flat_map(|it| it.iter()).filter(|it| !it.watch.sight().is_down());
        running.for_each(|it| it.session().follow_protocol());
        let results = [
            credentials.share(replica, &self.gate),
            keys::follow(replica, directory, snapshot, home.client.latest_timeline()),
            ledgers::share(replica, directory, snapshot),
            limits::share(replica, directory),
            webhooks.share(replica, directory, lease.is_held()),
            lease.bid(replica, &self.roster.update(directory, lease.is_held()), is_last),
            replica.save(),
            if replica.has_unsent() { replica.push(snapshot) } else { Ok(()) },
            lease.confirm(replica),
            totals.publish(snapshot, replica.take_restart() || is_last),
        ];
        results.into_iter().collect()
    }
}

/// The thread that runs the rounds. Dropping it runs a last one, which gives up the webhooks.
#[derive(Debug)]
pub(crate) struct Synchronizer {
    stop: Option<mpsc::Sender<()>>,
    /// It gets a value after the first round, and is closed after the last.
    progress: Mutex<mpsc::Receiver<()>>,
}

impl Synchronizer {
    pub(crate) fn start(sharing: Arc<Sharing>) -> std::io::Result<Self> {
        let ((stop, stopped), (done, progress)) = (mpsc::channel(), mpsc::channel());
        std::thread::Builder::new().name("kanjo-settings".into()).spawn(move || {
            sharing.synchronize();
            // Nobody may be waiting any more.
            let _ = done.send(());
            while stopped.recv_timeout(INTERVAL) == Err(mpsc::RecvTimeoutError::Timeout) {
                sharing.synchronize();
            }
            sharing.round(true);
            // The service and its files are closed before the stop is reported.
            drop(sharing);
        })?;
        // The ledger need not be reachable.
        let _ = progress.recv_timeout(ROUND_TIMEOUT);
        Ok(Self { stop: Some(stop), progress: progress.into() })
    }
}

impl Drop for Synchronizer {
    fn drop(&mut self) {
        drop(self.stop.take());
        // A node that does not answer must not hold up the stop.
        while self.progress.get_mut().recv_timeout(ROUND_TIMEOUT).is_ok() {}
    }
}
