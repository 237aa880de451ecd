//! The relay's main loop: performs the I/O that the [`Outbox`] asks for.

use crate::cursor::{Cursor, CursorFile};
use crate::error::{Failure, random};
use crate::metrics::Metrics;
use crate::outbox::Outbox;
use crate::{Destination, RelayError, Selection};
use kanjo_api::events::{EventId, EventPage};
use kanjo_api::{PAGE_MAX, Status};
use kanjo_client::{Client, ClientError, EventQuery};
use kanjo_http::monitor;
use kanjo_http::server::HttpService;
use std::net::{SocketAddr, TcpListener};
use std::path::PathBuf;
use std::pin::pin;
use std::time::{Duration, Instant};
use tokio::time::{sleep, timeout};

/// Interval at which a busy relay saves its cursor. A crash repeats the messages since then.
const SAVE_INTERVAL: Duration = Duration::from_millis(250);
/// Time that a delivery in progress gets at shutdown, so that a restart need not repeat it.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(3);

/// The settings of a relay.
pub struct Config {
    /// The client of the ledger. The relay delivers what its credential may read.
    pub client: Client,
    /// The events to deliver.
    pub selection: Selection,
    /// Where to deliver them.
    pub destination: Destination,
    /// The cursor file.
    pub cursor_file: PathBuf,
    /// The start of a cursor that does not exist yet; `None` is the newest block.
    pub after: Option<EventId>,
    /// Timeout for an attempt to deliver, including the connection.
    pub timeout: Duration,
    /// The longest wait between attempts, unless the destination asks for more.
    pub backoff_max: Duration,
    /// The address for metrics and health checks.
    pub metrics: Option<SocketAddr>,
}

/// A relay that holds its cursor.
pub struct Relay {
    config: Config,
    file: CursorFile,
    saved: Cursor,
    saved_at: Instant,
    outbox: Outbox,
    metrics: Metrics,
    server: Option<HttpService>,
}

impl Config {
    /// Returns a new cursor, after the node has confirmed that it can serve the events.
    fn new_cursor(&self) -> Result<Cursor, ClientError> {
        let end =
            |status: Status| EventId::end_of_block(status.height).in_timeline(status.timeline);
        let newest = || self.client.status().map(end);
        let after = self.after.map_or_else(newest, Ok)?;
        let query = EventQuery { after, wallet: self.selection.wallet, limit: 1, wait: false };
        Ok(Cursor { chain: self.client.events(&query)?.chain, after })
    }
}

impl Relay {
    /// Locks the cursor file, and creates it if necessary. Only then must the node be reachable.
    ///
    /// # Errors
    /// Returns [`RelayError`] if the cursor or the metrics address cannot be used.
    pub fn open(config: Config) -> Result<Self, RelayError> {
        let listener = config.metrics.map(TcpListener::bind).transpose();
        let listener = listener
            .map_err(|source| RelayError::System { action: "listen for metrics", source })?;
        let file = CursorFile::lock(&config.cursor_file)?;
        let saved = Cursor::read(&config.cursor_file)?.map_or_else(|| config.new_cursor(), Ok)?;
        if let Ok(status) = config.client.status() {
            saved.check_chain(status.chain)?;
        }
        // A cursor that cannot be written must fail before anything is delivered.
        file.write(saved)?;
        let (window, seed) = (config.destination.in_flight(), u64::from_le_bytes(random()?));
        let outbox = Outbox::new(saved.after, window, config.backoff_max, seed);
        let metrics = Metrics::default();
        metrics.cursor_height.set(saved.after.height);
        let server = listener.map(|listener| monitor::start(listener, metrics.clone())).transpose();
        let server =
            server.map_err(|source| RelayError::System { action: "serve metrics", source })?;
        Ok(Self { config, file, saved, saved_at: Instant::now(), outbox, metrics, server })
    }

    /// Returns the saved cursor.
    #[must_use]
    pub fn cursor(&self) -> Cursor {
        self.saved
    }

    /// Returns the address of the metrics.
    #[must_use]
    pub fn metrics_address(&self) -> Option<SocketAddr> {
        self.server.as_ref().map(HttpService::address)
    }

    /// Delivers events until `stop` completes. Returns the final cursor.
    ///
    /// # Errors
    /// Returns [`RelayError`] if the node refuses the events or the cursor cannot be saved. Every
    /// other failure is retried for ever.
    pub async fn run(mut self, stop: impl Future<Output = ()>) -> Result<Cursor, RelayError> {
        let (mut stop, mut wait) = (pin!(stop), None);
        loop {
            let is_delivery = wait.is_none() && !self.outbox.is_empty();
            let mut step = pin!(self.step(wait));
            tokio::select! {
                next = &mut step => wait = next?,
                () = &mut stop => {
                    if is_delivery && let Ok(last) = timeout(SHUTDOWN_GRACE, step).await {
                        last?;
                    }
                    break;
                }
            }
        }
        self.save()?;
        self.config.destination.close().await;
        Ok(self.saved)
    }

    /// Waits, fetches or delivers. Returns the time to wait next.
    async fn step(&mut self, wait: Option<Duration>) -> Result<Option<Duration>, RelayError> {
        if let Some(wait) = wait {
            sleep(wait).await;
            return Ok(None);
        }
        let is_delivery = !self.outbox.is_empty();
        let attempt = if is_delivery { self.deliver().await } else { self.fetch().await? };
        let is_pausing = attempt.is_err() || is_delivery && self.outbox.is_empty();
        if is_pausing || self.saved_at.elapsed() >= SAVE_INTERVAL {
            self.save()?;
        }
        let was_failing = self.metrics.failing.set(u64::from(attempt.is_err())) > 0;
        let Err(Failure { reason, retry_after }) = attempt else {
            if was_failing {
                tracing::info!("recovered");
            }
            return Ok(None);
        };
        let (wait, after) = (self.outbox.fail(retry_after), self.saved.after);
        let (failures, action) = match is_delivery {
            true => (&self.metrics.delivery_failures, "deliver"),
            false => (&self.metrics.fetch_failures, "fetch"),
        };
        failures.inc();
        tracing::warn!(%after, retry_in_ms = wait.as_millis(), "cannot {action} events: {reason}");
        Ok(Some(wait))
    }

    async fn deliver(&mut self) -> Result<(), Failure> {
        let messages = self.outbox.window();
        let discarded = self.config.destination.send(&messages, self.config.timeout).await?;
        self.outbox.acknowledge(messages.len());
        self.metrics.delivered.inc_by(messages.len() as u64 - discarded);
        self.metrics.discarded.inc_by(discarded);
        Ok(())
    }

    async fn fetch(&mut self) -> Result<Result<(), Failure>, RelayError> {
        let (after, wallet) = (self.outbox.acknowledged(), self.config.selection.wallet);
        let query = EventQuery { after, wallet, limit: PAGE_MAX, wait: true };
        let client = self.config.client.clone();
        let EventPage { chain, events, next_after, height, .. } =
            match tokio::task::spawn_blocking(move || client.events(&query)).await {
                Ok(Ok(page)) => page,
                // The cursor, the filter or the credential is wrong, or the blocks are gone.
                Ok(Err(refusal @ ClientError::Refused { status: 400..=404 | 409 | 410, .. })) => {
                    // A cursor that trails could pass for valid after a restart, although events
                    // that a restore has lost were delivered.
                    self.save()?;
                    return Err(refusal.into());
                }
                Ok(Err(error)) => return Ok(Err(error.into())),
                Err(error) => return Ok(Err(error.into())),
            };
        self.saved.check_chain(chain)?;
        self.metrics.node_height.set(height);
        let messages = events.into_iter().flat_map(|event| self.config.selection.messages(event));
        self.outbox.fill(messages, next_after);
        Ok(Ok(()))
    }

    fn save(&mut self) -> Result<(), RelayError> {
        let cursor = Cursor { after: self.outbox.acknowledged(), ..self.saved };
        if cursor != self.saved {
            self.file.write(cursor)?;
            (self.saved, self.saved_at) = (cursor, Instant::now());
            self.metrics.cursor_height.set(cursor.after.height);
        }
        Ok(())
    }
}
