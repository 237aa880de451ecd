//! Webhooks: a manager delivers its events to each endpoint in its directory, with one
//! [relay](kanjo_events) per endpoint on a thread of its own.
//!
//! # Invariants
//! - Only whoever can write the directory chooses a URL. No client of the API can.
//! - An endpoint's settings name its first event, so none is lost before the manager reads them.

use crate::directory::{self, Directory};
use crate::http::events::{EventTranslator, type_names};
use crate::service::Service;
use kanjo_api::events::EventId;
use kanjo_auth::files::{FileVersion, private_dir};
use kanjo_events::secrets::Secrets;
use kanjo_events::{
    BACKOFF_MAX_DEFAULT_S, Config, Destination, Endpoint, Monitor, ParkedEvents, Relay, RelayError,
    TIMEOUT_DEFAULT_S, TypePattern, TypePatternError, WebhookOptions,
};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::btree_map::{BTreeMap, Entry};
use std::io::{self, ErrorKind};
use std::path::PathBuf;
use std::sync::{Arc, mpsc};
use std::thread::JoinHandle;
use std::time::Duration;
use tokio::sync::oneshot;

/// Maximum number of webhooks of one manager.
const WEBHOOKS_MAX: usize = 16;
/// Maximum length of a webhook's name, in bytes.
const NAME_BYTES_MAX: usize = 64;
/// Interval at which the directory is read, and a relay that has ended is started again.
const RELOAD_INTERVAL: Duration = Duration::from_secs(1);

/// A webhook cannot be read or changed.
#[derive(Debug, thiserror::Error)]
pub enum WebhookError {
    /// The name is unusable.
    #[error("{0:?} cannot name a webhook: use 1 to {NAME_BYTES_MAX} letters, digits, '-' and '_'")]
    Name(String),
    /// A pattern matches no type of event.
    #[error("{0:?} is no type of the manager's events: {1}")]
    Type(String, TypePatternError),
    /// There are too many.
    #[error("a manager has at most {WEBHOOKS_MAX} webhooks; remove one first")]
    TooMany,
    /// A setting or a file is unusable, or the node refuses the events.
    #[error(transparent)]
    Relay(#[from] RelayError),
}

/// The contents of `settings.json`.
#[derive(Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct WebhookSettings {
    /// Where the events are sent.
    pub endpoint: Endpoint,
    /// The patterns of their types; all types if there is none.
    pub types: Vec<String>,
    /// The id after which delivery began.
    pub after: EventId,
    /// How they are sent.
    pub delivery: WebhookOptions,
}

impl WebhookSettings {
    /// Returns the settings that deliver all events after `after` to `url`, with default options.
    #[must_use]
    pub fn new(url: &str, after: EventId) -> Self {
        let endpoint = Endpoint { url: url.to_owned(), ..Endpoint::default() };
        Self { endpoint, types: Vec::new(), after, delivery: WebhookOptions::default() }
    }
}

/// The files of one webhook, which need not exist.
#[derive(Debug, Clone)]
pub struct Webhook {
    name: String,
    root: PathBuf,
}

fn file_error(path: PathBuf) -> impl FnOnce(io::Error) -> WebhookError {
    |error| RelayError::File { path, problem: error.to_string() }.into()
}

impl Webhook {
    /// Returns the webhook with this name.
    ///
    /// # Errors
    /// Returns [`WebhookError::Name`].
    pub fn named(directory: &Directory, name: &str) -> Result<Self, WebhookError> {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
        if !(1..=NAME_BYTES_MAX).contains(&name.len()) || !name.bytes().all(is_allowed) {
            return Err(WebhookError::Name(name.to_owned()));
        }
        Ok(Self { name: name.to_owned(), root: directory.path().join("webhooks").join(name) })
    }

    /// Returns the webhooks of a manager, by name.
    ///
    /// # Errors
    /// Fails if the directory is unreadable.
    pub fn all(directory: &Directory) -> Result<Vec<Self>, WebhookError> {
        let path = directory.path().join("webhooks");
        let entries = match path.read_dir().and_then(Iterator::collect::<io::Result<Vec<_>>>) {
            Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
            entries => entries.map_err(file_error(path))?,
        };
        let named =
            entries.iter().filter_map(|it| Self::named(directory, it.file_name().to_str()?).ok());
        let mut all: Vec<_> = named.filter(Self::exists).collect();
        all.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(all)
    }

    /// Returns its name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns whether it has settings.
    #[must_use]
    pub fn exists(&self) -> bool {
        self.settings_file().exists()
    }

    fn settings_file(&self) -> PathBuf {
        self.root.join("settings.json")
    }

    /// Returns the file with the [secrets](Secrets) that sign its requests.
    #[must_use]
    pub fn secret_file(&self) -> PathBuf {
        self.root.join("secret")
    }

    /// Returns the file with its cursor.
    #[must_use]
    pub fn cursor_file(&self) -> PathBuf {
        self.root.join("cursor.json")
    }

    /// Returns its parked events.
    #[must_use]
    pub fn parked(&self) -> ParkedEvents {
        ParkedEvents::of(&self.cursor_file())
    }

    /// Reads its settings.
    ///
    /// # Errors
    /// Fails if the file is unreadable, invalid or accessible to other users.
    pub fn settings(&self) -> Result<WebhookSettings, WebhookError> {
        Ok(directory::read(&self.settings_file()).map_err(RelayError::from)?)
    }

    /// Creates it with a new secret, or replaces its settings. Returns its secrets.
    ///
    /// # Errors
    /// Fails if a setting is invalid, or a file cannot be written.
    pub fn save(
        &self,
        directory: &Directory,
        settings: &WebhookSettings,
    ) -> Result<Secrets, WebhookError> {
        if !self.exists() {
            if Self::all(directory)?.len() >= WEBHOOKS_MAX {
                return Err(WebhookError::TooMany);
            }
            // A relay that was stopping may have saved the cursor of a removed webhook.
            self.remove()?;
            private_dir(&self.root).map_err(RelayError::from)?;
            Secrets::generate()?.write(&self.secret_file())?;
        }
        patterns(settings)?;
        self.destination(settings)?;
        directory::write(&self.settings_file(), settings).map_err(RelayError::from)?;
        Ok(Secrets::read(&self.secret_file())?)
    }

    /// Removes it, with its cursor and its parked events.
    ///
    /// # Errors
    /// Fails if a file cannot be removed.
    pub fn remove(&self) -> Result<(), WebhookError> {
        let settings = std::fs::remove_file(self.settings_file());
        for removed in [settings, std::fs::remove_dir_all(&self.root)] {
            if removed.as_ref().is_err_and(|error| error.kind() != ErrorKind::NotFound) {
                removed.map_err(file_error(self.root.clone()))?;
            }
        }
        Ok(())
    }

    /// Returns its destination.
    ///
    /// # Errors
    /// Fails if the endpoint or the secret file is invalid.
    pub fn destination(&self, settings: &WebhookSettings) -> Result<Destination, WebhookError> {
        Ok(Destination::webhook(&settings.endpoint, self.secret_file(), settings.delivery)?)
    }

    /// Delivers events until `stop` gets a value or is dropped.
    fn run(
        &self,
        service: Arc<Service>,
        monitor: Monitor,
        stop: oneshot::Receiver<()>,
    ) -> Result<(), WebhookError> {
        let settings = self.settings()?;
        let relay = Relay::open(Config {
            client: service.client.clone(),
            translator: Arc::new(EventTranslator { service, types: patterns(&settings)? }),
            destination: Arc::new(self.destination(&settings)?),
            cursor_file: self.cursor_file(),
            after: Some(settings.after),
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

fn patterns(settings: &WebhookSettings) -> Result<Vec<TypePattern>, WebhookError> {
    let parse = |text: &String| {
        TypePattern::parse(text, type_names()).map_err(|it| WebhookError::Type(text.clone(), it))
    };
    settings.types.iter().map(parse).collect()
}

/// The webhooks that a process serves, by name, each with the monitor of its relay.
pub(crate) type Monitors = Arc<Mutex<BTreeMap<String, (Webhook, Monitor)>>>;

/// A thread that is told to stop, and is waited for, when this is dropped.
#[derive(Debug)]
struct Worker<S>(Option<(S, JoinHandle<()>)>);

impl<S> Drop for Worker<S> {
    fn drop(&mut self) {
        if let Some((stop, thread)) = self.0.take() {
            drop(stop);
            // A panic has been logged already.
            let _ = thread.join();
        }
    }
}

/// The relay of one webhook, with the version of the settings that it has read.
struct Running {
    version: FileVersion,
    worker: Worker<oneshot::Sender<()>>,
}

/// Keeps a relay running for each webhook in the directory. Dropping it stops them.
#[derive(Debug)]
pub(crate) struct Supervisor {
    monitors: Monitors,
    _worker: Worker<mpsc::Sender<()>>,
}

impl Supervisor {
    pub(crate) fn start(directory: Directory, service: Arc<Service>) -> io::Result<Self> {
        let (monitors, (stop, stopped)) = (Monitors::default(), mpsc::channel());
        let mut running = BTreeMap::new();
        reload(&directory, &service, &monitors, &mut running);
        let shared = monitors.clone();
        let thread =
            std::thread::Builder::new().name("kanjo-webhooks".into()).spawn(move || {
                while stopped.recv_timeout(RELOAD_INTERVAL) == Err(mpsc::RecvTimeoutError::Timeout)
                {
                    reload(&directory, &service, &shared, &mut running);
                }
            })?;
        Ok(Self { monitors, _worker: Worker(Some((stop, thread))) })
    }

    pub(crate) fn monitors(&self) -> Monitors {
        self.monitors.clone()
    }
}

/// Stops the relays whose webhooks were changed or removed, and starts those that are missing.
fn reload(
    directory: &Directory,
    service: &Arc<Service>,
    monitors: &Monitors,
    running: &mut BTreeMap<String, Running>,
) {
    let webhooks = match Webhook::all(directory) {
        Ok(webhooks) => webhooks,
        Err(error) => return tracing::error!("cannot read the webhooks: {error}"),
    };
    let version_of = |webhook: &Webhook| FileVersion::of(&webhook.settings_file());
    let find = |name: &String| webhooks.iter().find(|it| it.name == *name);
    running.retain(|name, Running { version, worker }| {
        let is_alive = worker.0.as_ref().is_some_and(|(_, thread)| !thread.is_finished());
        is_alive && find(name).is_some_and(|it| version_of(it) == *version)
    });
    monitors.lock().retain(|name, _| find(name).is_some());
    for webhook in webhooks {
        let Entry::Vacant(vacancy) = running.entry(webhook.name.clone()) else { continue };
        let (version, service) = (version_of(&webhook), service.clone());
        let new = (webhook.clone(), Monitor::default());
        let monitor = monitors.lock().entry(webhook.name.clone()).or_insert(new).1.clone();
        let (stop, stopped) = oneshot::channel();
        let run = move || {
            let _span = tracing::error_span!("webhook", name = webhook.name).entered();
            if let Err(error) = webhook.run(service, monitor.clone(), stopped) {
                tracing::error!("cannot deliver events: {error}");
                monitor.update(|it| it.problem = Some(error.to_string()));
            }
        };
        match std::thread::Builder::new().name("kanjo-webhook".into()).spawn(run) {
            Ok(thread) => {
                vacancy.insert(Running { version, worker: Worker(Some((stop, thread))) });
            }
            Err(error) => tracing::error!("cannot start a webhook: {error}"),
        }
    }
}
