//! A running relayer: for each direction a thread that follows the sender, a dispatcher, a carrier
//! and a watchtower, and the monitoring server.

use crate::direction::{Direction, OUTAGE_BACKOFF, report_change};
use crate::error::StartError;
use crate::side::Account;
use crate::startup;
use crate::status::Status;
use crate::watchtower::Watchtower;
use kanjo_api::health::Problem;
use kanjo_http::monitor::{self, Monitored};
use kanjo_http::server::HttpService;
use parking_lot::{Condvar, Mutex};
use prometheus_client::registry::Registry;
use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;

/// Interval between the rounds of a watchtower.
const PATROL_INTERVAL: Duration = Duration::from_secs(1);
/// The pause between polls, per packet in flight. A long backlog is costly to read, and has enough
/// work for every attempt.
const POLL_PAUSE_PER_PACKET: Duration = Duration::from_micros(2);
/// Time that running attempts get at shutdown. Abandoning them is safe.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(3);

/// The settings of a relayer.
#[derive(Debug)]
pub struct Config {
    /// The two ledgers, in any order.
    pub accounts: [Account; 2],
    /// The address for the status, metrics and health checks.
    pub listen: Option<SocketAddr>,
    /// How long new work is left to other relayers.
    pub standby: Duration,
}

impl Config {
    /// Returns the settings of a relayer that acts at once and does not listen.
    #[must_use]
    pub fn new(accounts: [Account; 2]) -> Self {
        Self { accounts, listen: None, standby: Duration::ZERO }
    }
}

struct Shared {
    directions: [Direction; 2],
    is_stopping: Mutex<bool>,
    stopped: Condvar,
}

impl Shared {
    /// Sleeps, and returns whether the relayer still runs.
    fn pause(&self, length: Duration) -> bool {
        let mut is_stopping = self.is_stopping.lock();
        if !length.is_zero() {
            self.stopped.wait_while_for(&mut is_stopping, |is_stopping| !*is_stopping, length);
        }
        !*is_stopping
    }

    /// Polls the backlog of a direction's sender.
    fn follow(&self, direction: &Direction) {
        let (side, mut pause, mut backoff) = (&direction.sender, Duration::ZERO, OUTAGE_BACKOFF);
        while self.pause(pause + POLL_PAUSE_PER_PACKET * side.view().backlog.client.in_flight) {
            let last = side.view();
            let outage = match side.account.client.backlog(side.client, Some(last.backlog.height)) {
                Ok(backlog) => {
                    let is_revived = backlog.client.trust != last.backlog.client.trust
                        || backlog.client.status(backlog.time_ms) != last.status();
                    direction.observe(backlog);
                    if is_revived {
                        self.directions.iter().for_each(Direction::reset);
                    }
                    None
                }
                Err(error) => Some(side.failure(error)),
            };
            pause = if outage.is_some() {
                backoff.next_delay()
            } else {
                backoff.reset();
                Duration::ZERO
            };
            let outage = outage.map(|failure| Problem::new(failure.code(), &failure));
            report_change(&side.name, &mut side.outage.lock(), outage);
        }
    }

    fn carry(&self, direction: &Direction) {
        let mut carrier = direction.carrier();
        while self.pause(carrier.step()) {}
    }

    fn guard(&self, direction: &Direction) {
        let mut watchtower = Watchtower::new(&direction.sender, &direction.receiver);
        while self.pause(PATROL_INTERVAL) {
            let finding = watchtower.patrol();
            report_change(&direction.sender.name, &mut direction.misbehaviour.lock(), finding);
        }
    }

    fn status(&self) -> Status {
        let problems = self.directions.iter().flat_map(Direction::problems).collect();
        Status::new(self.directions.each_ref().map(Direction::status), problems)
    }
}

#[derive(Clone)]
struct Monitor(Arc<Shared>);

impl Monitored for Monitor {
    fn metrics(&self) -> Registry {
        self.0.status().metrics()
    }

    fn not_ready(&self) -> Option<String> {
        self.0.status().problems.first().map(Problem::to_string)
    }

    fn status(&self) -> Option<serde_json::Value> {
        serde_json::to_value(self.0.status()).ok()
    }
}

/// A relayer between two ledgers. Dropping it stops it.
pub struct Relayer {
    shared: Arc<Shared>,
    server: Option<HttpService>,
    /// Disconnects when all threads that submit have ended.
    submitters: Receiver<()>,
}

fn system(action: &'static str) -> impl Fn(std::io::Error) -> StartError {
    move |source| StartError::System { action, source }
}

impl Relayer {
    /// Checks the settings, which records one transaction on each ledger, and starts relaying.
    /// From then on every failure is retried.
    ///
    /// # Errors
    /// Returns [`StartError`] if a setting is wrong or a ledger is unavailable.
    pub fn start(config: Config) -> Result<Self, StartError> {
        let listener =
            config.listen.map(TcpListener::bind).transpose().map_err(system("listen"))?;
        let [one, other] = startup::connect(config.accounts)?.map(Arc::new);
        let directions = [(one.clone(), other.clone()), (other, one)]
            .map(|(sender, receiver)| Direction::new(sender, receiver, config.standby));
        let (is_stopping, stopped) = Default::default();
        let shared = Arc::new(Shared { directions, is_stopping, stopped });
        let (submitter, submitters) = channel();
        let server = listener.map(|listener| monitor::start(listener, Monitor(shared.clone())));
        let server = server.transpose().map_err(system("listen"))?;
        let relayer = Self { shared, server, submitters };
        relayer.spawn("follower", None, Shared::follow)?;
        relayer.spawn("watchtower", None, Shared::guard)?;
        relayer.spawn("carrier", None, Shared::carry)?;
        relayer.spawn("dispatcher", Some(submitter), |_, direction| direction.run())?;
        Ok(relayer)
    }

    /// Starts a thread for each direction, which holds `token` until it ends.
    fn spawn(
        &self,
        name: &str,
        token: Option<Sender<()>>,
        work: fn(&Shared, &Direction),
    ) -> Result<(), StartError> {
        for index in 0..self.shared.directions.len() {
            let (shared, token) = (self.shared.clone(), token.clone());
            let thread = std::thread::Builder::new().name(name.to_owned()).spawn(move || {
                shared.directions.get(index).inspect(|direction| work(&shared, direction));
                drop(token);
            });
            thread.map_err(system("start a thread"))?;
        }
        Ok(())
    }

    /// Returns the address of the status, metrics and health checks.
    #[must_use]
    pub fn address(&self) -> Option<SocketAddr> {
        self.server.as_ref().map(HttpService::address)
    }

    /// Returns the current status.
    #[must_use]
    pub fn status(&self) -> Status {
        self.shared.status()
    }
}

impl Drop for Relayer {
    fn drop(&mut self) {
        *self.shared.is_stopping.lock() = true;
        self.shared.stopped.notify_all();
        self.shared.directions.iter().for_each(Direction::stop);
        // Nothing is ever sent. The other threads end with their current request.
        let _ = self.submitters.recv_timeout(SHUTDOWN_GRACE);
    }
}
