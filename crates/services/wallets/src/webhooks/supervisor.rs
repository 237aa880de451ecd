//! The relays of a process: one for each webhook and ledger, on a thread of its own, while the
//! process holds the lease to deliver.

use super::{Webhook, WebhookError, patterns};
use crate::directory::Directory;
use crate::http::events::EventTranslator;
use crate::ledgers::LedgerEntry;
use crate::service::Service;
use kanjo_auth::files::FileVersion;
use kanjo_events::{BACKOFF_MAX_DEFAULT_S, Config, Monitor, Relay, RelayError, TIMEOUT_DEFAULT_S};
use parking_lot::{Condvar, Mutex};
use std::collections::btree_map::{BTreeMap, Entry};
use std::io;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};
use tokio::sync::oneshot;

/// Interval at which a relay that has ended is started again.
const RESTART_INTERVAL: Duration = Duration::from_secs(1);
/// The age from which the settings are not good enough to pass on new events, and the longest that
/// a relay waits for newer ones before it reports a failure.
const CONFIRMED_FOR: Duration = Duration::from_secs(1);
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(5);

/// The lanes of a manager's webhooks, by name, each with the monitor of its relay.
pub(crate) type Monitors = BTreeMap<String, (Webhook, Monitor)>;

#[derive(Default)]
struct Assignment {
    monitors: Monitors,
    /// The webhooks that this process is to deliver, with the versions of their settings.
    due: BTreeMap<String, FileVersion>,
    /// The time at which these were last known to be the shared ones.
    confirmed_at: Option<Instant>,
    has_changed: bool,
    is_stopping: bool,
}

/// The webhooks that a process knows. It is updated after the settings have been shared, so that no
/// relay starts before its cursor has arrived.
#[derive(Default)]
pub(crate) struct Roster {
    assignment: Mutex<Assignment>,
    wake: Condvar,
    confirmed: Condvar,
}

impl Roster {
    pub(crate) fn monitors(&self) -> Monitors {
        self.assignment.lock().monitors.clone()
    }

    pub(crate) fn is_delivering(&self) -> bool {
        !self.assignment.lock().due.is_empty()
    }

    /// Notes that the last [update](Roster::update) had all changes that were made before `time`.
    pub(crate) fn confirm(&self, time: Instant) {
        self.assignment.lock().confirmed_at = Some(time);
        self.confirmed.notify_all();
    }

    /// Returns whether a relay with these settings may pass on new events. After a pause of this
    /// process, the webhook may have been removed or moved elsewhere.
    fn permits(&self, name: &str, version: FileVersion) -> bool {
        let mut assignment = self.assignment.lock();
        let is_stale =
            |it: &mut Assignment| it.confirmed_at.is_none_or(|at| at.elapsed() > CONFIRMED_FOR);
        !self.confirmed.wait_while_for(&mut assignment, is_stale, CONFIRMATION_TIMEOUT).timed_out()
            && assignment.due.get(name) == Some(&version)
    }

    /// Reads which webhooks the directory has, and returns them. They stay as they are if it is
    /// unreadable, which the sharing of the settings reports.
    pub(crate) fn update(&self, directory: &Directory, delivers: bool) -> Monitors {
        let (Ok(webhooks), Ok(settings)) = (Webhook::all(directory), directory.settings()) else {
            return self.monitors();
        };
        let webhooks = Vec::from_iter(webhooks.iter().flat_map(|it| it.lanes(&settings.ledgers)));
        let version = |it: &Webhook| (it.lane(), FileVersion::of(&it.settings_file()));
        let due = BTreeMap::from_iter(webhooks.iter().filter(|_| delivers).map(version));
        let mut assignment = self.assignment.lock();
        let mut known = std::mem::take(&mut assignment.monitors);
        for webhook in webhooks {
            let monitor = known.remove(&webhook.lane()).map(|it| it.1).unwrap_or_default();
            assignment.monitors.insert(webhook.lane(), (webhook, monitor));
        }
        if assignment.due != due {
            (assignment.due, assignment.has_changed) = (due, true);
            self.wake.notify_one();
        }
        assignment.monitors.clone()
    }

    /// Waits for a change or the next restart, and returns the relays to run, unless all must stop.
    fn next(&self) -> Option<(BTreeMap<String, FileVersion>, Monitors)> {
        let mut assignment = self.assignment.lock();
        if !assignment.has_changed && !assignment.is_stopping {
            self.wake.wait_for(&mut assignment, RESTART_INTERVAL);
        }
        assignment.has_changed = false;
        (!assignment.is_stopping).then(|| (assignment.due.clone(), assignment.monitors.clone()))
    }
}

impl Webhook {
    /// Delivers events until `stop` gets a value or is dropped.
    fn run(
        &self,
        service: Arc<Service>,
        monitor: Monitor,
        is_permitted: Box<dyn Fn() -> bool + Send + Sync>,
        stop: oneshot::Receiver<()>,
    ) -> Result<(), WebhookError> {
        let settings = self.settings()?;
        let types = patterns(&settings)?;
        let ledgers = service.keyring.snapshot().ok().and_then(|it| service.ledgers(&it).ok());
        let ledger =
            ledgers.iter().flat_map(|it| it.iter()).find(|it| it.name() == self.ledger.as_deref());
        let ledger =
            ledger.ok_or(RelayError::Setting("the settings of its ledger are unusable"))?;
        let start = |it: &LedgerEntry| settings.starts.get(&it.name).copied().unwrap_or(it.since);
        let after = ledger.entry.as_ref().map_or(settings.after, start);
        let (client, ledger) = (ledger.client.clone(), ledger.clone());
        let relay = Relay::open(Config {
            client,
            translator: Arc::new(EventTranslator { service, ledger, types, is_permitted }),
            destination: Arc::new(self.destination(&settings)?),
            cursor_file: self.cursor_file(),
            after: Some(after),
            timeout: Duration::from_secs(TIMEOUT_DEFAULT_S),
            backoff_max: Duration::from_secs(BACKOFF_MAX_DEFAULT_S),
            monitor,
        })?;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime =
            runtime.map_err(|source| RelayError::System { action: "start a relay", source })?;
        let stopped = runtime.block_on(relay.run(async { drop(stop.await) }));
        // A request to an unreachable node may still be waiting for its timeout.
        runtime.shutdown_background();
        Ok(stopped.map(drop)?)
    }
}

/// The relay of one webhook. Dropping it waits for its end.
struct Running {
    /// The version of the settings that it has read.
    version: FileVersion,
    stop: Option<oneshot::Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

impl Drop for Running {
    fn drop(&mut self) {
        drop(self.stop.take());
        // A panic has been logged already.
        let _ = self.thread.take().map(JoinHandle::join);
    }
}

/// Keeps the relays of a [`Roster`] running. Dropping it stops them.
pub(crate) struct Supervisor {
    roster: Arc<Roster>,
    thread: Option<JoinHandle<()>>,
}

impl std::fmt::Debug for Supervisor {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Supervisor").finish_non_exhaustive()
    }
}

impl Supervisor {
    pub(crate) fn start(roster: Arc<Roster>, service: Arc<Service>) -> io::Result<Self> {
        let shared = roster.clone();
        let thread =
            std::thread::Builder::new().name("kanjo-webhooks".into()).spawn(move || {
                let mut running = BTreeMap::new();
                while let Some((due, monitors)) = shared.next() {
                    stop_unless(&mut running, &due);
                    for (name, (webhook, monitor)) in monitors {
                        if let Some(version) = due.get(&name)
                            && let Entry::Vacant(vacancy) = running.entry(name)
                        {
                            match start(webhook, *version, service.clone(), monitor, shared.clone())
                            {
                                Ok(relay) => drop(vacancy.insert(relay)),
                                Err(error) => tracing::error!("cannot start a webhook: {error}"),
                            }
                        }
                    }
                }
                stop_unless(&mut running, &BTreeMap::new());
            })?;
        Ok(Self { roster, thread: Some(thread) })
    }
}

impl Drop for Supervisor {
    fn drop(&mut self) {
        self.roster.assignment.lock().is_stopping = true;
        self.roster.wake.notify_one();
        // A panic has been logged already.
        let _ = self.thread.take().map(JoinHandle::join);
    }
}

/// Ends the relays that are not `due` with their present settings, all at the same time.
fn stop_unless(running: &mut BTreeMap<String, Running>, due: &BTreeMap<String, FileVersion>) {
    for (name, relay) in running.iter_mut() {
        let has_ended = relay.thread.as_ref().is_none_or(JoinHandle::is_finished);
        relay.stop.take_if(|_| has_ended || due.get(name) != Some(&relay.version));
    }
    running.retain(|_, relay| relay.stop.is_some());
}

fn start(
    webhook: Webhook,
    version: FileVersion,
    service: Arc<Service>,
    monitor: Monitor,
    roster: Arc<Roster>,
) -> io::Result<Running> {
    let name = webhook.lane();
    let is_permitted = Box::new(move || roster.permits(&name, version));
    let (stop, stopped) = oneshot::channel();
    let thread = std::thread::Builder::new().name("kanjo-webhook".into()).spawn(move || {
        let _span = tracing::error_span!("webhook", name = webhook.lane()).entered();
        if let Err(error) = webhook.run(service, monitor.clone(), is_permitted, stopped)
            && FileVersion::of(&webhook.settings_file()) == version
        {
            tracing::error!("cannot deliver events: {error}");
            monitor.update(|it| it.problem = Some(error.to_string()));
        }
    })?;
    Ok(Running { version, stop: Some(stop), thread: Some(thread) })
}
