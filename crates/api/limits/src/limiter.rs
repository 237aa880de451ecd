//! The limits of one HTTP server, and the handle through which a request is charged to its client.

use crate::alerts::{Alerts, Reason};
use crate::bucket::Bucket;
use crate::client::{ClientId, PerClass};
use crate::pool::Pool;
use crate::quota::{Permit, Quota, QuotaError};
use crate::recent::RecentMap;
use crate::reputation::{ClientRecord, ConnectionRecord, PENALTY, Trust};
use crate::settings::Limits;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Number of clients, and of connections, whose history is remembered for each class of client.
const REMEMBERED: usize = 16_384;
/// A connection that uses at most this fraction of its client's request rate is modest.
const MODEST_DIVISOR: usize = 64;
/// Denied requests after which a client is throttled, and the rate at which they are forgotten.
const DENIALS_BURST: usize = 200;
const DENIALS_PER_SECOND: usize = 5;
/// Requests of unverified callers that raise no alert, at once and per second. All addresses
/// together may send ten times as many.
const UNVERIFIED_BURST: usize = 200;
const UNVERIFIED_PER_SECOND: usize = 10;
const UNVERIFIED_ADDRESSES: usize = 10;
/// The client in the alert on a flood from many addresses. No credential can have this name.
const MANY_ADDRESSES: &str = "(many addresses)";
/// Concurrent SQL planning requests of all clients; the SQL server accepts no more.
const PLANS_MAX: usize = 16;
/// Open submission streams of all gateways and members, and of one anonymous address.
const SUBMISSION_STREAMS_MAX: usize = 256;
const ANONYMOUS_SUBMISSION_STREAMS_MAX: usize = 16;
/// Time for which a client may not plan after the SQL server died during one of its plans.
const PLAN_PENALTY: Duration = Duration::from_secs(30);
/// The assumed duration of a connection's first read, in microseconds.
const FIRST_READ_US: u64 = 1_000;
/// The wait that is suggested if nothing better is known.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// A request that a limit refuses. `limit` is the name of the setting, if it has one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum LimitError {
    /// The client has reached one of its limits.
    #[error("This client has reached the limit '{limit}'; try again in {} s.", .wait.as_secs())]
    Client {
        /// The limit.
        limit: &'static str,
        /// The time after which a retry may succeed.
        wait: Duration,
    },
    /// All clients together have reached a limit.
    #[error("The server has reached its limit '{limit}'; try again shortly.")]
    Server {
        /// The limit.
        limit: &'static str,
    },
    /// The request alone exceeds a limit.
    #[error("The request is larger than the limit '{limit}' allows; split it.")]
    TooLarge {
        /// The limit.
        limit: &'static str,
    },
}

impl LimitError {
    fn client(limit: &'static str) -> Self {
        Self::Client { limit, wait: RETRY_AFTER }
    }

    fn of_quota(error: QuotaError, total: &'static str, client: &'static str) -> Self {
        match error {
            QuotaError::Client => Self::client(client),
            QuotaError::Total => Self::Server { limit: total },
            QuotaError::TooLarge => Self::TooLarge { limit: client },
        }
    }
}

/// The class of a request, which selects the limits that apply.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RequestKind {
    /// A submission of transactions.
    Submit,
    /// An event stream.
    Stream,
    /// Anything else.
    Query,
}

#[derive(Default)]
struct ClientState {
    submissions: Bucket,
    queries: Bucket,
    plans: Bucket,
    plans_refused_until: Option<Instant>,
    denials: Bucket,
    unverified: Bucket,
    signatures: ClientRecord,
}

#[derive(Default)]
struct ConnectionState {
    requests: Bucket,
    signatures: ConnectionRecord,
    read_us: Option<u64>,
    execution_us: u64,
}

struct Remembered {
    clients: RecentMap<ClientId, Arc<Mutex<ClientState>>>,
    connections: RecentMap<(ClientId, u64), Arc<Mutex<ConnectionState>>>,
}

impl Default for Remembered {
    fn default() -> Self {
        Self { clients: RecentMap::new(REMEMBERED), connections: RecentMap::new(REMEMBERED) }
    }
}

/// The limits of one HTTP server and their current use.
pub struct Limiter {
    /// The configured limits.
    pub limits: Limits,
    /// The refusals so far.
    pub alerts: Arc<Alerts>,
    /// The open connections, except those that carry a stream.
    pub connections: Pool,
    /// The bytes of large responses that are being sent.
    pub responses: Pool,
    /// The open streams.
    pub streams: Quota,
    /// The transactions between admission and finality.
    pub transactions: Quota,
    requests: Quota,
    /// Bytes of request bodies in memory.
    pub bodies: Quota,
    /// Bytes of decoded requests in memory.
    pub decoded: Quota,
    plans: Quota,
    submission_streams: Quota,
    remembered: Mutex<PerClass<Remembered>>,
    unverified: Mutex<Bucket>,
}

impl Limiter {
    /// Creates the state for a server with these limits.
    #[must_use]
    pub fn new(limits: Limits) -> Arc<Self> {
        let (alerts, response_bytes) = (Arc::<Alerts>::default(), limits.response_mib << 20);
        Arc::new(Self {
            connections: Pool::new(limits.connections, limits.client_connections, alerts.clone()),
            responses: Pool::new(response_bytes, response_bytes, alerts.clone()),
            streams: Quota::of_count(limits.streams, limits.client_streams),
            transactions: Quota::of_size(limits.transactions, limits.client_transactions),
            // The connections bound the requests of all clients together.
            requests: Quota::of_count(usize::MAX, limits.client_requests),
            bodies: Quota::of_size(limits.body_mib << 20, limits.client_body_mib << 20),
            decoded: Quota::of_size(limits.decoded_mib << 20, limits.client_decoded_mib << 20),
            plans: Quota::of_count(PLANS_MAX, limits.client_plans),
            submission_streams: Quota::of_count(
                SUBMISSION_STREAMS_MAX,
                ANONYMOUS_SUBMISSION_STREAMS_MAX,
            ),
            remembered: Mutex::default(),
            unverified: Mutex::default(),
            limits,
            alerts,
        })
    }

    /// Returns the handle for requests of `client` on the connection with this number.
    #[must_use]
    pub fn caller(self: &Arc<Self>, client: ClientId, connection: u64) -> Caller {
        let mut classes = self.remembered.lock();
        let remembered = classes.of(&client);
        let shared = remembered.clients.entry(client.clone(), Arc::default).clone();
        let own = remembered.connections.entry((client.clone(), connection), Arc::default).clone();
        Caller { limiter: self.clone(), client, connection, shared, own }
    }
}

/// A client on one of its connections. Clones share its history.
#[derive(Clone)]
pub struct Caller {
    limiter: Arc<Limiter>,
    client: ClientId,
    connection: u64,
    /// Locked before `own`, if both are needed.
    shared: Arc<Mutex<ClientState>>,
    own: Arc<Mutex<ConnectionState>>,
}

impl Caller {
    /// Returns the client.
    #[must_use]
    pub fn client(&self) -> &ClientId {
        &self.client
    }

    /// Returns the number of the connection.
    #[must_use]
    pub fn connection(&self) -> u64 {
        self.connection
    }

    /// Returns the server's limits.
    #[must_use]
    pub fn limiter(&self) -> &Limiter {
        &self.limiter
    }

    /// Counts a request until the permit is dropped.
    ///
    /// # Errors
    /// Returns [`LimitError`] if the client sends too many requests or invalid signatures, or has
    /// too many requests or streams open.
    pub fn begin(&self, kind: RequestKind, now: Instant) -> Result<Permit, LimitError> {
        if kind == RequestKind::Submit && self.trust(now).is_refused {
            return Err(LimitError::Client { limit: "bad-signatures", wait: PENALTY });
        }
        if !self.client.is_peer() && !self.is_within_rate(kind, now) {
            return Err(LimitError::client("client-rate"));
        }
        let (quota, total, own) = match kind {
            RequestKind::Stream => (&self.limiter.streams, "streams", "client-streams"),
            _ => (&self.limiter.requests, "connections", "client-requests"),
        };
        quota.acquire(&self.client, 1).map_err(|error| LimitError::of_quota(error, total, own))
    }

    /// Counts a request as open until the permit is dropped, but not against the client's rate.
    ///
    /// # Errors
    /// Returns [`LimitError`] if the client has too many requests open.
    pub fn begin_unmetered(&self) -> Result<Permit, LimitError> {
        let taken = self.limiter.requests.acquire(&self.client, 1);
        taken.map_err(|error| LimitError::of_quota(error, "connections", "client-requests"))
    }

    /// Charges a request to the client's rate. Half of the burst is kept for modest connections, so
    /// that a flood on a few connections does not refuse the others.
    fn is_within_rate(&self, kind: RequestKind, now: Instant) -> bool {
        let rate = self.limiter.limits.client_rate;
        let modest_rate = rate.div_ceil(MODEST_DIVISOR);
        let is_modest = self.own.lock().requests.take(modest_rate, modest_rate, now);
        let shared = &mut *self.shared.lock();
        let bucket = match kind {
            RequestKind::Submit => &mut shared.submissions,
            _ => &mut shared.queries,
        };
        bucket.take(rate, if is_modest { rate } else { rate.div_ceil(2) }, now)
    }

    /// Charges `bytes` more of a request body to `permit`, which starts as `None`.
    ///
    /// # Errors
    /// Returns [`LimitError`] if there is no memory for them.
    pub fn take_body(&self, permit: &mut Option<Permit>, bytes: usize) -> Result<(), LimitError> {
        let taken = match permit {
            Some(permit) => permit.grow(bytes),
            None => self.limiter.bodies.acquire(&self.client, bytes).map(|it| *permit = Some(it)),
        };
        taken.map_err(|error| LimitError::of_quota(error, "body-mib", "client-body-mib"))
    }

    /// Reserves `bytes` for the decoded form of a request until the permit is dropped.
    ///
    /// # Errors
    /// Returns [`LimitError`] if there is no memory for them.
    pub fn take_decoded(&self, bytes: usize) -> Result<Permit, LimitError> {
        let taken = self.limiter.decoded.acquire(&self.client, bytes);
        taken.map_err(|error| LimitError::of_quota(error, "decoded-mib", "client-decoded-mib"))
    }

    /// Counts transactions as in flight until the permit is dropped.
    ///
    /// # Errors
    /// Returns [`LimitError`] if too many are in flight.
    pub fn take_transactions(&self, count: usize) -> Result<Permit, LimitError> {
        let taken = self.limiter.transactions.acquire(&self.client, count);
        taken.map_err(|error| LimitError::of_quota(error, "transactions", "client-transactions"))
    }

    /// Counts a gateway's or a member's stream of submissions until the permit is dropped.
    ///
    /// # Errors
    /// Returns [`LimitError`] if too many are open.
    pub fn take_submission_stream(&self) -> Result<Permit, LimitError> {
        let taken = self.limiter.submission_streams.acquire(&self.client, 1);
        taken.map_err(|error| {
            LimitError::of_quota(error, "submission-streams", "submission-streams")
        })
    }

    /// Counts an SQL planning request until the permit is dropped.
    ///
    /// # Errors
    /// Returns [`LimitError`] if there are too many, or [`Caller::note_planner_died`] was called
    /// recently.
    pub fn take_plan(&self, now: Instant) -> Result<Permit, LimitError> {
        let (rate, mut shared) = (self.limiter.limits.client_plan_rate, self.shared.lock());
        if let Some(until) = shared.plans_refused_until.filter(|until| now < *until) {
            let wait = until.duration_since(now) + RETRY_AFTER;
            return Err(LimitError::Client { limit: "failed-plans", wait });
        }
        if !shared.plans.take(rate, rate, now) {
            return Err(LimitError::client("client-plan-rate"));
        }
        let taken = self.limiter.plans.acquire(&self.client, 1);
        taken.map_err(|error| LimitError::of_quota(error, "plans", "client-plans"))
    }

    /// Records that the SQL server died while it planned a statement of this client.
    pub fn note_planner_died(&self, now: Instant) {
        self.shared.lock().plans_refused_until = Some(now + PLAN_PENALTY);
    }

    /// Records a request that was denied for lack of a credential or a right.
    ///
    /// # Errors
    /// Returns [`LimitError`] if the client has been denied too often.
    pub fn note_denial(&self, reason: Reason, now: Instant) -> Result<(), LimitError> {
        self.limiter.alerts.record(&self.client, reason, 1, now);
        let is_within = self.shared.lock().denials.take(DENIALS_PER_SECOND, DENIALS_BURST, now);
        if is_within { Ok(()) } else { Err(LimitError::client("failed-logins")) }
    }

    /// Records a request of a caller who has proven no identity. A flood of them raises an alert.
    pub fn note_unverified(&self, now: Instant) {
        let take = |bucket: &mut Bucket, addresses| {
            bucket.take(UNVERIFIED_PER_SECOND * addresses, UNVERIFIED_BURST * addresses, now)
        };
        let is_modest = take(&mut self.shared.lock().unverified, 1);
        if is_modest && take(&mut self.limiter.unverified.lock(), UNVERIFIED_ADDRESSES) {
            return;
        }
        let client =
            if is_modest { ClientId::Named(MANY_ADDRESSES.into()) } else { self.client.clone() };
        self.limiter.alerts.record(&client, Reason::Unverified, 1, now);
    }

    /// Records how many transactions of a job had valid signatures, and how many had invalid ones.
    pub fn note_signatures(&self, valid: usize, bad: usize, now: Instant) {
        if bad > 0 {
            self.limiter.alerts.record(&self.client, Reason::BadSignature, bad as u64, now);
        }
        let mut shared = self.shared.lock();
        self.own.lock().signatures.add(&mut shared.signatures, valid, bad, now);
    }

    /// Returns how admission should treat this connection's transactions.
    #[must_use]
    pub fn trust(&self, now: Instant) -> Trust {
        let client = self.shared.lock().signatures;
        let is_named = matches!(self.client, ClientId::Named(_) | ClientId::User(_));
        self.own.lock().signatures.trust(client, is_named, now)
    }

    /// Returns what this connection's recent transactions took to execute, in microseconds each.
    #[must_use]
    pub fn execution_us(&self) -> u64 {
        self.own.lock().execution_us
    }

    /// Records the mean execution time of a job's transactions. The estimate rises at once and
    /// halves with each job.
    pub fn note_execution(&self, each: Duration) {
        let execution_us = &mut self.own.lock().execution_us;
        *execution_us = u64::try_from(each.as_micros()).unwrap_or(u64::MAX).max(*execution_us / 2);
    }

    pub(crate) fn read_cost_us(&self) -> u64 {
        self.own.lock().read_us.unwrap_or(FIRST_READ_US)
    }

    /// Updates the estimate of a read's cost. It rises at once and falls slowly, so that cheap
    /// reads do not disguise the expensive ones between them.
    pub(crate) fn note_read(&self, took: Duration) {
        let took_us = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        let read_us = &mut self.own.lock().read_us;
        *read_us = Some(took_us.max(read_us.map_or(0, |before| before - before / 8)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::named;

    #[test]
    fn a_flood_of_queries_leaves_the_rate_for_modest_connections_and_submissions() {
        let limiter = Limiter::new(Limits { client_rate: 640, ..Limits::default() });
        let now = Instant::now();
        let passed = |client: &ClientId, connection, kind, tries| {
            let caller = limiter.caller(client.clone(), connection);
            (0..tries).filter(|_| caller.begin(kind, now).is_ok()).count()
        };
        let shared = ClientId::of_address([127, 0, 0, 1].into());
        assert_eq!(passed(&shared, 0, RequestKind::Query, 1_000), 320);
        assert_eq!(passed(&shared, 1, RequestKind::Query, 10), 10);
        let reconnecting = (2..1_000).map(|number| passed(&shared, number, RequestKind::Query, 1));
        assert_eq!(reconnecting.sum::<usize>(), 310, "the client's limit is strict");
        assert_eq!(passed(&shared, 1, RequestKind::Submit, 10), 10);
        assert_eq!(passed(&ClientId::Peer("sql".into()), 0, RequestKind::Query, 1_000), 1_000);
    }

    #[test]
    fn unverified_callers_raise_an_alert_from_one_address_or_from_many() {
        let (limiter, now) = (Limiter::new(Limits::default()), Instant::now());
        let alerts_after = |addresses: std::ops::Range<u8>, requests| {
            for last in addresses {
                let caller = limiter.caller(ClientId::of_address([192, 0, 2, last].into()), 0);
                (0..requests).for_each(|_| caller.note_unverified(now));
            }
            let alerts = limiter.alerts.current(9, now);
            alerts.iter().map(|alert| alert.client.to_string()).collect::<Vec<_>>()
        };
        assert!(alerts_after(0..5, 100).is_empty());
        assert_eq!(alerts_after(5..6, 300), ["192.0.2.5"]);
        assert_eq!(alerts_after(6..200, 10), [MANY_ADDRESSES, "192.0.2.5"]);
    }

    #[test]
    fn a_client_whose_plan_killed_the_sql_server_must_wait() {
        let (limiter, now) = (Limiter::new(Limits::default()), Instant::now());
        let [eve, shop] = ["eve", "shop"].map(|name| limiter.caller(named(name), 0));
        let held: Vec<_> = (0..10).filter_map(|_| eve.take_plan(now).ok()).collect();
        assert!(held.len() == 4 && shop.take_plan(now).is_ok());
        drop(held);
        eve.note_planner_died(now);
        assert!(limiter.caller(named("eve"), 1).take_plan(now).is_err());
        assert!(eve.take_plan(now + PLAN_PENALTY).is_ok());
    }
}
