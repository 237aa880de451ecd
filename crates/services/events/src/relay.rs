//! The relay's main loop: performs the I/O that the [`Outbox`] asks for.

use crate::cursor::{Cursor, CursorFile};
use crate::error::{Failure, random};
use crate::monitor::{AttemptRecord, Monitor};
use crate::outbox::{Attempt, Outbox, Verdict, backoff};
use crate::parked::{PARKED_MAX, ParkedEvent, ParkedEvents};
use crate::{Destination, Message, RelayError, Restored, Translator};
use backon::ExponentialBackoff;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use kanjo_api::events::{EventId, EventPage};
use kanjo_api::timeline::Timelines;
use kanjo_api::{PAGE_MAX, Status};
use kanjo_client::{Client, ClientError, EventQuery, now_ms};
use std::path::PathBuf;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep, sleep_until, timeout};

/// The default of [`Config::timeout`], in seconds.
pub const TIMEOUT_DEFAULT_S: u64 = 15;
/// The default of [`Config::backoff_max`], in seconds.
pub const BACKOFF_MAX_DEFAULT_S: u64 = 10;
/// Interval at which a relay saves its cursor. A crash repeats the messages since then.
const SAVE_INTERVAL: Duration = Duration::from_millis(250);
/// Interval at which it looks for requests to replay, and the number that it takes at once.
const REPLAY_INTERVAL: Duration = Duration::from_secs(1);
const REPLAYS_MAX: usize = 256;
/// Time that deliveries in progress get at shutdown, so that a restart need not repeat them.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(3);

/// The settings of a relay.
pub struct Config {
    /// The client of the ledger. The relay delivers what its credential may read.
    pub client: Client,
    /// The events to deliver, and their form.
    pub translator: Arc<dyn Translator>,
    /// Where to deliver them.
    pub destination: Arc<Destination>,
    /// The cursor file.
    pub cursor_file: PathBuf,
    /// The start of a cursor that does not exist yet; `None` is the newest block.
    pub after: Option<EventId>,
    /// Timeout for an attempt to deliver, including the connection.
    pub timeout: Duration,
    /// The longest wait between attempts, unless the destination asks for more.
    pub backoff_max: Duration,
    /// Where the relay reports.
    pub monitor: Monitor,
}

/// A relay that holds its cursor.
pub struct Relay {
    config: Config,
    file: CursorFile,
    saved: Cursor,
    parked: ParkedEvents,
    outbox: Outbox,
    started: Instant,
    seed: u64,
    /// The backoff of fetches and the wait before the next, if the latest has failed.
    fetch_backoff: Option<(ExponentialBackoff, Duration)>,
    /// Whether it has read a page. Until then, the problem that ended its predecessor may remain.
    has_fetched: bool,
    /// A restore to tell of. Until then, the cursor stays as it is, so a restart finds it again.
    restore: Option<Telling>,
}

/// How far the destination has been told of a restore.
enum Telling {
    /// Deliveries from before it are in flight.
    Due(Restored, Message),
    /// The outbox has only the notice.
    Sending(Restored),
}

/// Why no page was read.
enum FetchError {
    /// The cursor, the filter or the credential is wrong, or the blocks are gone.
    Refused(ClientError),
    Temporary(Failure),
    /// The destination must first get this notice.
    Restored(Box<(Restored, Message)>),
}

impl From<ClientError> for FetchError {
    fn from(error: ClientError) -> Self {
        match error {
            ClientError::Refused { status: 400..=404 | 409 | 410, .. } => Self::Refused(error),
            error => Self::Temporary(error.into()),
        }
    }
}

/// A page without its events, and the messages that these have become.
type Fetched = Result<(EventPage, Vec<Message>), FetchError>;
/// An attempt that has ended, with the number of its messages that were discarded.
type Delivered = (Attempt, Result<u64, Failure>);

impl Config {
    /// Returns a new cursor, after the node has confirmed that it can serve the events.
    fn new_cursor(&self) -> Result<Cursor, ClientError> {
        let end =
            |status: Status| EventId::end_of_block(status.height).in_timeline(status.timeline);
        let newest = || self.client.status().map(end);
        let after = self.after.map_or_else(newest, Ok)?;
        let query = EventQuery { after, wallet: self.translator.wallet(), limit: 1, wait: false };
        let chain = self.client.events(&query)?.chain;
        let restores = self.translator.restore_notice().map(|_| restores(&self.client));
        Ok(Cursor { chain, after, ahead: None, restores: restores.transpose()? })
    }
}

/// Returns the restores of the ledger, whichever timeline `client` is on.
fn restores(client: &Client) -> Result<Timelines, ClientError> {
    Ok(Timelines(client.on_timeline(None).status()?.restores.into_iter().collect()))
}

impl Relay {
    /// Locks the cursor file, and creates it if necessary. Only then must the node be reachable.
    ///
    /// # Errors
    /// Returns [`RelayError`] if the cursor cannot be used.
    pub fn open(config: Config) -> Result<Self, RelayError> {
        let file = CursorFile::lock(&config.cursor_file)?;
        let saved = Cursor::read(&config.cursor_file)?.map_or_else(|| config.new_cursor(), Ok)?;
        if let Ok(status) = config.client.status() {
            saved.check_chain(status.chain)?;
        }
        // A cursor that cannot be written must fail before anything is delivered.
        file.write(&saved)?;
        config.monitor.update(|it| it.cursor_height = saved.after.height);
        let (discipline, seed) = (config.destination.discipline(), u64::from_le_bytes(random()?));
        let start = (saved.after, saved.ahead.clone());
        Ok(Self {
            outbox: Outbox::new(start, discipline, config.backoff_max, seed),
            parked: ParkedEvents::of(&config.cursor_file),
            has_fetched: false,
            restore: None,
            started: Instant::now(),
            fetch_backoff: None,
            config,
            file,
            saved,
            seed,
        })
    }

    /// Returns the saved cursor.
    #[must_use]
    pub fn cursor(&self) -> &Cursor {
        &self.saved
    }

    /// Delivers events until `stop` completes. Returns the final cursor.
    ///
    /// # Errors
    /// Returns [`RelayError`] if the node refuses the events or a file cannot be written. Every
    /// other failure is retried.
    pub async fn run(mut self, stop: impl Future<Output = ()>) -> Result<Cursor, RelayError> {
        let mut stop = pin!(stop);
        let (mut deliveries, mut fetches) = (FuturesUnordered::new(), FuturesUnordered::new());
        let [mut saves, mut replays] = [SAVE_INTERVAL, REPLAY_INTERVAL].map(|period| {
            let mut ticks = interval(period);
            ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
            ticks
        });
        loop {
            if deliveries.is_empty() {
                self.tell_of_restore()?;
            }
            let may_send = !matches!(self.restore, Some(Telling::Due(..)));
            while may_send && let Some(attempt) = self.outbox.next(self.started.elapsed()) {
                deliveries.push(self.deliver(attempt));
            }
            let may_fetch = fetches.is_empty() && self.restore.is_none();
            if let Some(after) = self.outbox.wanted().filter(|_| may_fetch) {
                fetches.push(self.fetch(after));
            }
            let due = self.outbox.next_due().filter(|_| may_send);
            tokio::select! {
                Some(delivered) = deliveries.next() => self.on_delivered(delivered)?,
                Some(fetched) = fetches.next() => self.on_fetched(fetched)?,
                () = sleep_until(self.started + due.unwrap_or_default()), if due.is_some() => {}
                _ = saves.tick() => self.save()?,
                _ = replays.tick() => self.take_replays()?,
                () = &mut stop => break,
            }
            self.report();
        }
        let deadline = Instant::now() + SHUTDOWN_GRACE;
        while let Ok(Some(delivered)) = timeout(deadline - Instant::now(), deliveries.next()).await
        {
            self.on_delivered(delivered)?;
        }
        drop(deliveries);
        self.save()?;
        self.config.destination.close().await;
        Ok(self.saved)
    }

    /// Takes the next step after a restore, while nothing is in flight.
    fn tell_of_restore(&mut self) -> Result<(), RelayError> {
        let (discipline, backoff_max) =
            (self.config.destination.discipline(), self.config.backoff_max);
        let outbox = |start, seed| Outbox::new(start, discipline, backoff_max, seed);
        match self.restore.take() {
            Some(Telling::Due(restored, notice)) => {
                self.save()?;
                let resume_after = restored.resume_after;
                tracing::warn!(%resume_after, "the ledger was restored; telling the destination");
                // A replay would report payments that the ledger has lost.
                for event in self.parked.ids()? {
                    if event.height > resume_after.height {
                        self.parked.remove(event)?;
                    }
                }
                self.outbox = outbox((EventId::START, None), self.seed);
                self.outbox.fill([notice], restored.id());
                self.restore = Some(Telling::Sending(restored));
            }
            Some(Telling::Sending(restored)) if self.outbox.len() == 0 => {
                let cursor = self.saved.told_of(restored);
                self.outbox = outbox((cursor.after, cursor.ahead.clone()), self.seed);
                self.write(cursor)?;
            }
            other => self.restore = other,
        }
        Ok(())
    }

    fn report(&self) {
        let is_failing =
            self.outbox.is_retrying() || self.fetch_backoff.is_some() || !self.has_fetched;
        self.config.monitor.update(|it| {
            it.pending = self.outbox.len() as u64;
            if it.problem.take_if(|_| !is_failing).is_some() {
                tracing::info!("recovered");
            }
        });
    }

    fn deliver(&self, attempt: Attempt) -> impl Future<Output = Delivered> + use<> {
        let (destination, limit) = (self.config.destination.clone(), self.config.timeout);
        async move {
            let sent = destination.send(&attempt.messages, limit).await;
            (attempt, sent)
        }
    }

    fn on_delivered(&mut self, (attempt, sent): Delivered) -> Result<(), RelayError> {
        let (monitor, Some(first)) = (&self.config.monitor, attempt.messages.first()) else {
            return Ok(());
        };
        let (event, kind, time_ms) = (first.event, first.kind.clone(), now_ms());
        let failure = sent.as_ref().err().map(|it| it.reason.clone());
        monitor.record(AttemptRecord { event, kind: kind.clone(), time_ms, failure });
        let failure = match sent {
            Ok(discarded) => {
                self.outbox.acknowledge(&attempt);
                monitor.update(|it| {
                    it.delivered += attempt.messages.len() as u64 - discarded;
                    it.discarded += discarded;
                });
                return if attempt.is_replay {
                    self.parked.remove(event).map(drop)
                } else {
                    Ok(())
                };
            }
            Err(failure) => failure,
        };
        monitor.update(|it| it.delivery_failures += 1);
        let (now, may_park) = (self.started.elapsed(), monitor.progress().parked < PARKED_MAX);
        match self.outbox.fail(&attempt, &failure, now, may_park) {
            Verdict::Retry(wait) => {
                let problem = format!("cannot deliver events: {}", failure.reason);
                tracing::warn!(%event, retry_in_ms = wait.as_millis(), "{problem}");
                monitor.update(|it| it.problem = Some(problem));
            }
            Verdict::Park(failures) => {
                let earlier = self.parked.get(event)?.map(|it| it.attempts);
                // An operator has removed it during its replay.
                if attempt.is_replay && earlier.is_none() {
                    return Ok(());
                }
                let attempts = failures.saturating_add(earlier.unwrap_or(0));
                let (failure, body) = (failure.reason, String::from_utf8_lossy(&first.body).into());
                tracing::error!(%event, attempts, "parked an event, which needs a replay: {failure}");
                let parked = ParkedEvent { event, kind, attempts, failure, time_ms, body };
                self.parked.park(&parked, false)?;
                monitor.update(|it| it.parked += u64::from(earlier.is_none()));
            }
        }
        Ok(())
    }

    fn take_replays(&mut self) -> Result<(), RelayError> {
        let count = self.parked.ids()?.len() as u64;
        self.config.monitor.update(|it| it.parked = count);
        if !self.outbox.has_replays() && self.restore.is_none() {
            for ParkedEvent { event, kind, body, .. } in self.parked.requested(REPLAYS_MAX)? {
                // One key keeps the replays in the order of the ledger.
                let (ordering_keys, body) = ([[0; 16]].into(), body.into());
                self.outbox.replay(Message { event, kind, wallet: None, ordering_keys, body });
            }
        }
        Ok(())
    }

    fn fetch(&self, after: EventId) -> impl Future<Output = Fetched> + use<> {
        let (client, translator) = (self.config.client.clone(), self.config.translator.clone());
        let wait = self.fetch_backoff.as_ref().map_or(Duration::ZERO, |(_, wait)| *wait);
        let unconfirmed =
            self.saved.ahead.as_ref().filter(|_| !self.has_fetched).map(|it| it.up_to);
        let wallet = translator.wallet();
        let told = translator.restore_notice().map(|notice| (notice, self.saved.clone()));
        let read = move || {
            let query = EventQuery { after, wallet, limit: PAGE_MAX, wait: true };
            // The cursor can still be valid although a restore has lost later events.
            let page = unconfirmed
                .map(|after| client.events(&EventQuery { after, limit: 1, wait: false, ..query }))
                .transpose()
                .and_then(|_| match translator.wants_objects() {
                    true => client.events_with_objects(&query),
                    false => client.events(&query),
                });
            let read_in = page.as_ref().map_or(0, |page| page.next_after.timeline);
            if let Some((notice, cursor)) = told
                && client.latest_timeline().max(Some(read_in)) > Some(cursor.timeline())
                && let Some(restored) = cursor.untold(restores(&client)?)
            {
                let message = notice(&restored);
                return Err(FetchError::Restored(Box::new((restored, message))));
            }
            let mut page = page?;
            let messages = translator.translate(std::mem::take(&mut page.events));
            Ok((page, messages.map_err(FetchError::Temporary)?))
        };
        async move {
            sleep(wait).await;
            let read = tokio::task::spawn_blocking(read).await;
            read.unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()))
        }
    }

    fn on_fetched(&mut self, fetched: Fetched) -> Result<(), RelayError> {
        match fetched {
            Ok((page, messages)) => {
                self.saved.check_chain(page.chain)?;
                self.config.monitor.update(|it| it.node_height = page.height);
                self.outbox.fill(messages, page.next_after);
                (self.fetch_backoff, self.has_fetched) = (None, true);
            }
            Err(FetchError::Restored(found)) => self.restore = Some(Telling::Due(found.0, found.1)),
            Err(FetchError::Refused(refusal)) => {
                // A cursor that trails could pass for valid after a restart, although events that
                // a restore has lost were delivered.
                self.save()?;
                return Err(refusal.into());
            }
            Err(FetchError::Temporary(failure)) => {
                let (max, seed) = (self.config.backoff_max, self.seed);
                let (waits, wait) = self.fetch_backoff.get_or_insert((backoff(max, seed), max));
                *wait = waits.next().unwrap_or(max);
                let problem = format!("cannot fetch events: {}", failure.reason);
                tracing::warn!(retry_in_ms = wait.as_millis(), "{problem}");
                self.config.monitor.update(|it| {
                    it.fetch_failures += 1;
                    it.problem = Some(problem);
                });
            }
        }
        Ok(())
    }

    fn save(&mut self) -> Result<(), RelayError> {
        if matches!(self.restore, Some(Telling::Sending(_))) {
            return Ok(());
        }
        let (after, ahead) = self.outbox.cursor();
        self.write(Cursor { after, ahead, ..self.saved.clone() })
    }

    fn write(&mut self, cursor: Cursor) -> Result<(), RelayError> {
        if cursor != self.saved {
            self.file.write(&cursor)?;
            self.config.monitor.update(|it| it.cursor_height = cursor.after.height);
            self.saved = cursor;
        }
        Ok(())
    }
}
