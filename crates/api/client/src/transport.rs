//! The HTTP layer under the typed requests: connection pooling, failover between addresses,
//! response size limits and error mapping.
//!
//! # Invariants
//! - Before any other request to an address, a ledger's client asks for the status there, and
//!   refuses a node of another build, or of another ledger than the one that it is bound to. It
//!   asks again after the node was unreachable or behind.
//! - One of the candidate keys goes only to an address whose server has just proved to know it.

use crate::error::ClientError;
use crate::tls::TlsConnector;
use kanjo_api::events::{EventId, LAST_EVENT_ID_HEADER};
use kanjo_api::payments::{MOVEMENTS_ENCODING, MOVEMENTS_HEADER};
use kanjo_api::timeline::{LEDGER_RESTORED, TIMELINE_HEADER};
use kanjo_api::{AT_LEAST_HEADER, BINARY_MEDIA_TYPE, ErrorBody};
use kanjo_auth::challenge::{self, Challenge};
use kanjo_auth::{ApiKey, ClientAuth, is_safe_for_secrets};
use kanjo_runtime::backoff::{Backoff, jitter, transfer_time};
use kanjo_types::ChainId;
use kanjo_types::genesis;
use kanjo_types::invariant::guaranteed;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};
use ureq::config::Config;
use ureq::http::{HeaderValue, Response, StatusCode, Uri, header};
use ureq::typestate::{WithBody, WithoutBody};
use ureq::unversioned::resolver::{DefaultResolver, ResolvedSocketAddrs, Resolver};
use ureq::unversioned::transport::{Connector as _, NextTimeout, TcpConnector, time};
use ureq::{Agent, Body, RequestBuilder};

/// Timeouts, retry limits and size limits of a client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// Timeout for establishing a connection.
    pub connect: Duration,
    /// Timeout for a whole read request.
    pub read: Duration,
    /// Timeout for a submitted transaction to become final. A large request has more.
    pub submit: Duration,
    /// Maximum number of attempts per request when connections are lost or the node is overloaded.
    pub attempts: u32,
    /// Backoff before the second attempt. It doubles with each further attempt.
    pub backoff_first: Duration,
    /// Maximum backoff between attempts.
    pub backoff_max: Duration,
    /// Maximum size of a response, in bytes.
    pub response_bytes_max: u64,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            connect: Duration::from_secs(5),
            read: Duration::from_secs(30),
            submit: Duration::from_secs(60),
            attempts: 7,
            backoff_first: Duration::from_millis(50),
            backoff_max: Duration::from_secs(2),
            response_bytes_max: 64 << 20,
        }
    }
}

impl Limits {
    /// Returns the backoff before attempt number `attempt`, which a random part of up to half
    /// shortens. The first attempt is number 0 and has none.
    #[must_use]
    pub fn backoff_before(&self, attempt: u32) -> Duration {
        let backoff = Backoff::new(self.backoff_first, self.backoff_max);
        attempt.checked_sub(1).map_or(Duration::ZERO, |failure| jitter(backoff.delay(failure)))
    }
}

/// A failed attempt, classified by whether the node may have received the request.
#[derive(Debug)]
pub(crate) enum TransportError {
    /// No connection was established, so nothing was sent.
    NotSent(ClientError),
    /// The request may have been received.
    Unknown(ClientError),
    /// The server refused the request without effect, and asks for this wait before a retry.
    Throttled(Box<ClientError>, Duration),
    /// The server responded with an error, or the failure is not a connection problem.
    Final(ClientError),
}

impl TransportError {
    /// Returns whether another node may take, or may have taken, the place of the one that was
    /// checked: it is down, or lacks blocks that this client has seen.
    fn may_be_another_node(&self) -> bool {
        match self {
            Self::NotSent(_) => true,
            Self::Final(error) => error.code() == Some("behind"),
            Self::Unknown(_) | Self::Throttled(..) => false,
        }
    }

    pub(crate) fn into_error(self) -> ClientError {
        match self {
            Self::NotSent(error) | Self::Unknown(error) | Self::Final(error) => error,
            Self::Throttled(error, _) => *error,
        }
    }
}

/// The response encoding that a request asks for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Accept {
    Json,
    Binary,
    /// Binary outcomes, followed by their movements.
    Movements,
}

/// A request body and its media type.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RequestBody<'a> {
    pub(crate) media_type: &'static str,
    pub(crate) bytes: &'a [u8],
}

/// Number of connections that are kept after a burst of requests, which spares the next its TLS
/// handshakes. A node allows a client twice as many.
const IDLE_CONNECTIONS_MAX: usize = 256;
/// The longest `Retry-After` that is waited for. A longer one is returned as an error.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(10);

/// Time after which a stream's connection is renewed. The agent has no idle timeout, so a
/// connection that broke silently would otherwise be read for ever.
const STREAM_LIFETIME: Duration = Duration::from_secs(60);

/// Time for which the response to a challenge counts. Another ledger may take the address later.
const PROOF_LIFETIME: Duration = Duration::from_secs(1);

/// Maximum number of addresses per client.
const ADDRESSES_MAX: usize = 64;

/// The path of a node's status, which reports the genesis version.
pub(crate) const STATUS_PATH: &str = "/v1/status";

/// The kind of server that a transport connects to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Server {
    /// A node or a gateway, of this ledger or else of any.
    Ledger(Option<ChainId>),
    /// A service beside the ledger, which has no genesis version.
    Service,
}

/// The address of one server.
#[derive(Debug, Clone)]
struct Address {
    /// The URL without a path.
    base: String,
    /// Whether the server has passed [`Transport::check_status`].
    is_checked: Arc<AtomicBool>,
    proven: Arc<Mutex<ProvenKey>>,
}

/// The result of the last challenge to a server.
#[derive(Debug, Default)]
struct ProvenKey {
    /// The `Authorization` header of the candidate key that the server knows, if there is one.
    authorization: Option<HeaderValue>,
    /// The time of the response, unless a request has failed since.
    at: Option<Instant>,
}

/// Resolves IP addresses on the calling thread. To enforce a timeout, the default resolver starts a
/// thread for every request, which takes longer than a request to a node on the same machine.
#[derive(Debug)]
struct LiteralResolver;

impl Resolver for LiteralResolver {
    fn resolve(
        &self,
        uri: &Uri,
        config: &Config,
        mut timeout: NextTimeout,
    ) -> Result<ResolvedSocketAddrs, ureq::Error> {
        let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
        if host.parse::<std::net::IpAddr>().is_ok() {
            timeout.after = time::Duration::NotHappening;
        }
        DefaultResolver::default().resolve(uri, config, timeout)
    }
}

/// What a client has seen of the ledger, and its reads require of a node.
#[derive(Debug, Clone, Copy, Default)]
struct Seen {
    /// Highest block of any outcome received (read-your-writes).
    height: u64,
    /// The timeline of the first response, or of the last restore that the caller was told of.
    timeline: Option<u64>,
}

/// The addresses of one ledger's nodes or gateways, and a connection pool. Uses one address at a
/// time and fails over to the next.
#[derive(Debug, Clone)]
pub(crate) struct Transport {
    agent: Agent,
    /// The `Authorization` header, if the client has an API key.
    authorization: Option<HeaderValue>,
    /// Empty if the client has an API key.
    candidate_keys: Arc<[ApiKey]>,
    server: Server,
    /// Never empty.
    addresses: Arc<[Address]>,
    /// Index of the current address, modulo the number of addresses. Only increases.
    current: Arc<AtomicUsize>,
    seen: Arc<Mutex<Seen>>,
    /// The timeline that the latest response has named, to this transport or to a relative.
    latest_timeline: Arc<Mutex<Option<u64>>>,
    /// Whether reads keep failing after a restore, rather than once.
    pub(crate) keeps_timeline: bool,
    pub(crate) limits: Limits,
}

/// Returns an HTTP agent that verifies servers with `tls`. It uses no proxy, follows no redirect,
/// and does not treat an HTTP status as an error.
#[must_use]
pub fn http_agent(tls: kanjo_auth::rustls::ClientConfig, connect_timeout: Duration) -> Agent {
    let connector = ().chain(TcpConnector::default()).chain(TlsConnector(Arc::new(tls)));
    let config = Agent::config_builder()
        .http_status_as_error(false)
        .max_redirects(0)
        .timeout_connect(Some(connect_timeout))
        .max_idle_connections(IDLE_CONNECTIONS_MAX)
        .max_idle_connections_per_host(IDLE_CONNECTIONS_MAX)
        .user_agent(concat!("kanjo-client/", env!("CARGO_PKG_VERSION")))
        .proxy(None)
        .build();
    Agent::with_parts(config, connector, LiteralResolver)
}

impl Transport {
    pub(crate) fn new(
        server: Server,
        url: &str,
        limits: Limits,
        auth: &ClientAuth,
    ) -> Result<Self, ClientError> {
        let bases = url.split(',').map(check_url).collect::<Result<Vec<_>, _>>()?;
        if bases.len() > ADDRESSES_MAX {
            return Err(bad_url(url, "at most 64 addresses are allowed"));
        }
        let is_exposed = |base: &&String| !base.parse().is_ok_and(|it| is_safe_for_secrets(&it));
        if let Some(base) = bases.iter().find(is_exposed).filter(|_| auth.api_key.is_some()) {
            return Err(bad_url(base, "an API key is sent to another machine only with https"));
        }
        let unusable = |problem| ClientError::Tls { url: url.to_owned(), problem };
        let tls = auth.tls().map_err(|error| unusable(error.to_string()))?;
        let candidates = auth.candidate_keys.iter().filter(|_| auth.api_key.is_none());
        Ok(Self {
            agent: http_agent(tls, limits.connect),
            authorization: auth.api_key.as_ref().map(ApiKey::header),
            candidate_keys: candidates.cloned().collect(),
            server,
            addresses: bases
                .into_iter()
                .map(|base| Address { base, is_checked: Arc::default(), proven: Arc::default() })
                .collect(),
            current: Arc::default(),
            seen: Arc::default(),
            latest_timeline: Arc::default(),
            keeps_timeline: false,
            limits,
        })
    }

    fn authorized<B>(&self, address: &Address, request: RequestBuilder<B>) -> RequestBuilder<B> {
        match self.authorization.clone().or_else(|| address.proven.lock().authorization.clone()) {
            Some(authorization) => request.header(header::AUTHORIZATION, authorization),
            None => request,
        }
    }

    /// Asks the server at `address` which of the candidate keys it knows, unless it has just said.
    fn find_key(&self, address: &Address) -> Result<(), TransportError> {
        let is_fresh = || address.proven.lock().at.is_some_and(|at| at.elapsed() < PROOF_LIFETIME);
        if self.candidate_keys.is_empty() || is_fresh() {
            return Ok(());
        }
        let url = [address.base.as_str(), challenge::PATH].concat().parse::<Uri>();
        let Some(url) = url.ok().filter(is_safe_for_secrets) else { return Ok(()) };
        let challenge = Challenge::new(&self.candidate_keys)
            .map_err(|error| TransportError::Final(self.bad_response(&error.to_string())))?;
        let request = self.agent.get(&url).header(challenge::HEADER, challenge.header());
        let request = request.config().timeout_global(Some(self.limits.read)).build();
        let response = request.call().map_err(|it| self.classify_error(it, self.limits.read))?;
        let proof = response.headers().get(challenge::HEADER);
        let key = proof.and_then(|proof| challenge.proven_key(&url, proof));
        *address.proven.lock() =
            ProvenKey { authorization: key.map(ApiKey::header), at: Some(Instant::now()) };
        // Reading the body frees the connection. The caller's own request reports any refusal.
        let _ = self.read_response(response, self.limits.read);
        Ok(())
    }

    /// Returns the address currently in use.
    fn address(&self) -> &Address {
        let current = self.current.load(Ordering::Relaxed) % self.addresses.len();
        guaranteed(self.addresses.get(current), "the index is within the addresses")
    }

    /// Returns the base URL currently in use.
    pub(crate) fn base(&self) -> &str {
        &self.address().base
    }

    /// Returns a transport for each address alone. They share the connection pool.
    pub(crate) fn split(&self) -> impl Iterator<Item = Self> + '_ {
        self.addresses.iter().map(|address| Self {
            addresses: [address.clone()].into(),
            current: Arc::default(),
            seen: Arc::default(),
            ..self.clone()
        })
    }

    /// Returns a transport that accepts only nodes of the ledger `chain`.
    pub(crate) fn bound_to(&self, chain: ChainId) -> Self {
        let unchecked = |it: &Address| Address { is_checked: Arc::default(), ..it.clone() };
        let addresses = self.addresses.iter().map(unchecked).collect();
        Self { server: Server::Ledger(Some(chain)), addresses, ..self.clone() }
    }

    /// Returns whether there is more than one address.
    pub(crate) fn has_alternatives(&self) -> bool {
        self.addresses.len() > 1
    }

    /// Switches to the next address, unless another thread has already moved on from `failed`.
    pub(crate) fn fail_over_from(&self, failed: &str) {
        if self.has_alternatives() && self.base() == failed {
            self.current.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Returns the maximum number of attempts, which is at least one per address.
    pub(crate) fn attempts(&self) -> u32 {
        self.limits.attempts.max(u32::try_from(self.addresses.len()).unwrap_or(u32::MAX))
    }

    /// Requires later reads to see the block at `height`.
    pub(crate) fn note_height(&self, height: u64) {
        let mut seen = self.seen.lock();
        seen.height = seen.height.max(height);
    }

    pub(crate) fn timeline(&self) -> Option<u64> {
        self.seen.lock().timeline
    }

    pub(crate) fn latest_timeline(&self) -> Option<u64> {
        *self.latest_timeline.lock()
    }

    /// Returns a transport that has seen no block, and stays on `timeline`, or else on the first
    /// one that it sees.
    pub(crate) fn on_timeline(&self, timeline: Option<u64>) -> Self {
        let seen = Arc::new(Mutex::new(Seen { height: 0, timeline }));
        Self { seen, keeps_timeline: true, ..self.clone() }
    }

    /// Returns the timeline of a response, and remembers the first one.
    fn note_timeline(&self, response: &Response<Body>) -> Option<u64> {
        let timeline = response.headers().get(TIMELINE_HEADER)?.to_str().ok()?.parse().ok()?;
        self.seen.lock().timeline.get_or_insert(timeline);
        *self.latest_timeline.lock() = Some(timeline);
        Some(timeline)
    }

    fn plain_query(&self, address: &Address, path: &str) -> RequestBuilder<WithoutBody> {
        self.authorized(address, self.agent.get(format!("{}{path}", address.base)))
    }

    /// Starts a GET request whose response must continue what this client has seen.
    fn query(&self, address: &Address, path: &str) -> RequestBuilder<WithoutBody> {
        let mut request = self.plain_query(address, path);
        let Seen { height, timeline } = *self.seen.lock();
        if height > 0 {
            request = request.header(AT_LEAST_HEADER, height);
        }
        if let Some(timeline) = timeline {
            request = request.header(TIMELINE_HEADER, timeline);
        }
        request
    }

    /// Sends a request, and again to the next address if a witness refuses it. A witness holds no
    /// balances and accepts no transaction, so that is safe for every request.
    fn skipping_witnesses<T>(
        &self,
        send: impl Fn(&Address) -> Result<T, TransportError>,
    ) -> Result<T, TransportError> {
        let mut others = self.addresses.len() - 1;
        loop {
            let address = self.address();
            match send(address).inspect_err(|_| address.proven.lock().at = None) {
                Err(TransportError::Final(error))
                    if others > 0 && error.code() == Some("witness") =>
                {
                    others -= 1;
                    self.fail_over_from(&address.base);
                }
                Err(failure) if failure.may_be_another_node() => {
                    address.is_checked.store(false, Ordering::Relaxed);
                    return Err(failure);
                }
                sent => return sent,
            }
        }
    }

    /// Checks the status of the node at `address`, unless it has passed already.
    fn check_node(&self, address: &Address) -> Result<(), TransportError> {
        self.find_key(address)?;
        if self.server == Server::Service || address.is_checked.load(Ordering::Relaxed) {
            return Ok(());
        }
        // A plain query, so that a restore is reported to the caller's request and not to this one.
        match self.call(self.plain_query(address, STATUS_PATH)) {
            Ok(status) => self.check_status(address, &status),
            // Some requests need no credential, and a gateway serves others without any node.
            Err(TransportError::Final(ClientError::Refused { .. })) => Ok(()),
            Err(failure) => Err(failure),
        }
    }

    /// Checks the genesis version and the ledger in a status. Its other fields may differ between
    /// builds.
    fn check_status(&self, address: &Address, status: &[u8]) -> Result<(), TransportError> {
        #[derive(Default, serde::Deserialize)]
        struct Identity {
            genesis_version: Option<u8>,
            chain: Option<ChainId>,
        }
        let identity: Identity = serde_json::from_slice(status).unwrap_or_default();
        let version = match identity.genesis_version {
            Some(version) => genesis::starting_protocol(version).map(drop),
            // The first builds state their version only in the genesis, which can be large.
            None => genesis::check_version(&self.call(self.plain_query(address, "/v1/genesis"))?),
        };
        let error = match (version, self.server, identity.chain) {
            (Err(error), ..) => Some(error.into()),
            (Ok(()), Server::Ledger(Some(expected)), Some(found)) if found != expected => {
                Some(ClientError::WrongChain { url: address.base.clone(), expected, found })
            }
            (Ok(()), ..) => None,
        };
        address.is_checked.store(error.is_none(), Ordering::Relaxed);
        error.map_or(Ok(()), |error| Err(TransportError::Final(error)))
    }

    /// Sends a GET request, without retries.
    pub(crate) fn get_once(&self, path: &str) -> Result<Vec<u8>, TransportError> {
        self.skipping_witnesses(|address| {
            let is_status = self.server != Server::Service && path == STATUS_PATH;
            // Most commands begin with the status, and so need no further round trip for the check.
            if !is_status || self.seen.lock().height > 0 {
                self.check_node(address)?;
            } else {
                self.find_key(address)?;
            }
            let body = self.call(self.query(address, path))?;
            if is_status {
                self.check_status(address, &body)?;
            }
            Ok(body)
        })
    }

    fn call(&self, request: RequestBuilder<WithoutBody>) -> Result<Vec<u8>, TransportError> {
        let request = request.config().timeout_global(Some(self.limits.read)).build();
        let response =
            request.call().map_err(|error| self.classify_error(error, self.limits.read))?;
        self.read_response(response, self.limits.read)
    }

    /// Sends a POST request, without retries.
    pub(crate) fn post_once(
        &self,
        path: &str,
        content: RequestBody<'_>,
        accept: Accept,
    ) -> Result<Vec<u8>, TransportError> {
        let media_type = match accept {
            Accept::Json => "application/json",
            Accept::Binary | Accept::Movements => BINARY_MEDIA_TYPE,
        };
        self.skipping_witnesses(|address| {
            self.check_node(address).map_err(|failure| match failure {
                // Only the request for the status may have been received.
                TransportError::Unknown(error) => TransportError::NotSent(error),
                failure => failure,
            })?;
            let mut request = self.post(address, path).header("accept", media_type);
            if accept == Accept::Movements {
                request = request.header(MOVEMENTS_HEADER, MOVEMENTS_ENCODING);
            }
            // What was planned on one timeline must not be executed on another.
            if let Some(timeline) = self.timeline().filter(|_| self.keeps_timeline) {
                request = request.header(TIMELINE_HEADER, timeline);
            }
            self.send(request, content)
        })
    }

    /// Sends a POST request with an `Idempotency-Key`, if there is one, without retries.
    pub(crate) fn post_with_key(
        &self,
        path: &str,
        key: Option<&str>,
        content: RequestBody<'_>,
    ) -> Result<Vec<u8>, TransportError> {
        let request = self.post(self.address(), path);
        match key {
            Some(key) => self.send(request.header("idempotency-key", key), content),
            None => self.send(request, content),
        }
    }

    fn post(&self, address: &Address, path: &str) -> RequestBuilder<WithBody> {
        self.authorized(address, self.agent.post(format!("{}{path}", address.base)))
    }

    fn send(
        &self,
        request: RequestBuilder<WithBody>,
        content: RequestBody<'_>,
    ) -> Result<Vec<u8>, TransportError> {
        let limit = self.limits.submit.saturating_add(transfer_time(content.bytes.len()));
        let request = request.content_type(content.media_type);
        let request = request.config().timeout_global(Some(limit)).build();
        let response = request.send(content.bytes).map_err(|it| self.classify_error(it, limit))?;
        self.read_response(response, limit)
    }

    /// Opens a stream of server-sent events, which resumes after `last_id` if there is one.
    pub(crate) fn open_stream(
        &self,
        path: &str,
        last_id: Option<EventId>,
    ) -> Result<ureq::BodyReader<'static>, ClientError> {
        let open = |address: &Address| {
            self.check_node(address)?;
            let mut request = self.query(address, path).header("accept", "text/event-stream");
            if let Some(id) = last_id {
                request = request.header(LAST_EVENT_ID_HEADER, id.to_string());
            }
            let config = request.config().timeout_recv_response(Some(self.limits.read));
            let response = config.timeout_recv_body(Some(STREAM_LIFETIME)).build().call();
            let response =
                response.map_err(|error| self.classify_error(error, self.limits.read))?;
            if response.status() == StatusCode::OK {
                return Ok(response);
            }
            self.read_response(response, self.limits.read)?;
            Err(TransportError::Final(self.bad_response("not an event stream")))
        };
        let response = self.skipping_witnesses(open).map_err(TransportError::into_error)?;
        self.note_timeline(&response);
        Ok(response.into_body().into_with_config().limit(u64::MAX).reader())
    }

    /// Sends a GET request, retrying after a lost connection within the limits. With several
    /// addresses, each is tried once before backoff begins.
    pub(crate) fn get(&self, path: &str) -> Result<Vec<u8>, ClientError> {
        let others = u32::try_from(self.addresses.len()).unwrap_or(u32::MAX).saturating_sub(1);
        let (mut attempt, mut answer) = (0u32, None);
        loop {
            std::thread::sleep(self.limits.backoff_before(attempt.saturating_sub(others)));
            attempt += 1;
            let base = self.base().to_owned();
            let lost = match self.get_once(path) {
                Ok(bytes) => return Ok(bytes),
                // A limit is no reason to fail over.
                Err(TransportError::Throttled(_, wait)) if attempt < self.attempts() => {
                    std::thread::sleep(wait);
                    continue;
                }
                Err(lost) => lost,
            };
            let should_retry = match &lost {
                TransportError::Throttled(..) => false,
                TransportError::Unknown(ClientError::Unreachable { .. }) => {
                    attempt < self.attempts()
                }
                TransportError::NotSent(_) | TransportError::Unknown(_) => attempt <= others,
                // The node or its index lags behind, or a leader is being elected.
                TransportError::Final(error)
                    if matches!(error.code(), Some("behind" | "index_behind" | "not_ready")) =>
                {
                    attempt < self.attempts()
                }
                TransportError::Final(error) => error.is_temporary() && attempt <= others,
            };
            // One node's reason for refusing says more than that another one is down.
            let error = match lost {
                TransportError::Final(refusal) if should_retry => {
                    answer = Some(refusal);
                    None
                }
                TransportError::NotSent(error) if !should_retry => answer.take().or(Some(error)),
                lost => (!should_retry).then(|| lost.into_error()),
            };
            if let Some(error) = error {
                return Err(error);
            }
            self.fail_over_from(&base);
        }
    }

    pub(crate) fn get_json<T: DeserializeOwned>(&self, path: &str) -> Result<T, ClientError> {
        let bytes = self.get(path)?;
        self.parse_json(&bytes)
    }

    pub(crate) fn get_borsh<T: borsh::BorshDeserialize>(
        &self,
        path: &str,
    ) -> Result<T, ClientError> {
        let decoded = kanjo_types::codec::from_bytes(&self.get(path)?);
        decoded.map_err(|error| self.bad_response(&error.to_string()))
    }

    /// Sends a JSON request once, and parses the response.
    pub(crate) fn post_json<T: DeserializeOwned>(
        &self,
        path: &str,
        request: &impl serde::Serialize,
    ) -> Result<T, ClientError> {
        let bytes = serde_json::to_vec(request)
            .map_err(|error| self.bad_response(&format!("can't write JSON: {error}")))?;
        let content = RequestBody { media_type: "application/json", bytes: &bytes };
        let response = self.post_once(path, content, Accept::Json);
        self.parse_json(&response.map_err(TransportError::into_error)?)
    }

    pub(crate) fn parse_json<T: DeserializeOwned>(&self, bytes: &[u8]) -> Result<T, ClientError> {
        serde_json::from_slice(bytes).map_err(|error| self.bad_response(&error.to_string()))
    }

    pub(crate) fn bad_response(&self, problem: &str) -> ClientError {
        ClientError::BadResponse { url: self.base().to_owned(), problem: problem.to_owned() }
    }

    fn read_response(
        &self,
        response: Response<Body>,
        time_limit: Duration,
    ) -> Result<Vec<u8>, TransportError> {
        let (status, wait) = (response.status(), retry_after(&response));
        let timeline = self.note_timeline(&response);
        let bytes = response
            .into_body()
            .into_with_config()
            .limit(self.limits.response_bytes_max)
            .read_to_vec()
            .map_err(|error| self.classify_error(error, time_limit))?;
        if status.is_success() {
            return Ok(bytes);
        }
        let error = match serde_json::from_slice::<ErrorBody>(&bytes) {
            Ok(body) => ClientError::Refused { status: status.as_u16(), body },
            Err(_) => {
                let start: String = String::from_utf8_lossy(&bytes).chars().take(120).collect();
                let problem = format!(
                    "HTTP {} without a Kanjo error ('{}'); is this the address of a Kanjo node?",
                    status.as_u16(),
                    start.trim()
                );
                // A proxy can respond with any status after it has passed the request on.
                return Err(TransportError::Unknown(self.bad_response(&problem)));
            }
        };
        let mut seen = self.seen.lock();
        if error.code() == Some(LEDGER_RESTORED)
            && !self.keeps_timeline
            && seen.timeline != timeline
        {
            *seen = Seen { height: 0, timeline };
        }
        Err(match wait {
            Some(wait) => TransportError::Throttled(Box::new(error), wait),
            None => TransportError::Final(error),
        })
    }

    fn classify_error(&self, error: ureq::Error, time_limit: Duration) -> TransportError {
        let unreachable =
            |reason: String| ClientError::Unreachable { url: self.base().to_owned(), reason };
        let timeout = |time_limit: Duration| ClientError::Timeout {
            url: self.base().to_owned(),
            after_ms: u64::try_from(time_limit.as_millis()).unwrap_or(u64::MAX),
        };
        match error {
            ureq::Error::Timeout(ureq::Timeout::Connect | ureq::Timeout::Resolve) => {
                TransportError::NotSent(timeout(self.limits.connect))
            }
            ureq::Error::Timeout(_) => TransportError::Unknown(timeout(time_limit)),
            ureq::Error::HostNotFound => {
                TransportError::NotSent(unreachable("unknown host name".to_owned()))
            }
            ureq::Error::ConnectionFailed => {
                TransportError::NotSent(unreachable("connection failed".to_owned()))
            }
            ureq::Error::Io(error) if error.kind() == std::io::ErrorKind::ConnectionRefused => {
                TransportError::NotSent(unreachable(
                    "connection refused; nothing is listening there".to_owned(),
                ))
            }
            ureq::Error::Io(error) => TransportError::Unknown(unreachable(error.to_string())),
            ureq::Error::Protocol(error) => TransportError::Unknown(unreachable(format!(
                "the connection was interrupted ({error})"
            ))),
            ureq::Error::Other(error) => TransportError::NotSent(ClientError::Tls {
                url: self.base().to_owned(),
                problem: error.to_string(),
            }),
            other => TransportError::Unknown(self.bad_response(&other.to_string())),
        }
    }
}

/// Returns the wait that a 429 response asks for, if it is short enough, plus up to as much again
/// at random. A 503 is not waited for, because another node, or a new leader, may be ready much
/// sooner.
fn retry_after(response: &Response<Body>) -> Option<Duration> {
    let seconds = response.headers().get("retry-after")?.to_str().ok()?.parse().ok()?;
    let is_limit = response.status() == StatusCode::TOO_MANY_REQUESTS;
    let wait = Duration::from_secs(seconds);
    (is_limit && wait <= RETRY_AFTER_MAX).then(|| jitter(2 * wait))
}

fn bad_url(url: &str, problem: &'static str) -> ClientError {
    ClientError::BadUrl { url: url.chars().take(200).collect(), problem }
}

/// Validates a URL of the form `http[s]://host[:port]` and returns it without a trailing slash.
fn check_url(url: &str) -> Result<String, ClientError> {
    let bad = |problem| bad_url(url, problem);
    let trimmed = url.trim().trim_end_matches('/');
    let rest = trimmed
        .strip_prefix("https://")
        .or(trimmed.strip_prefix("http://"))
        .ok_or_else(|| bad("it must look like http://127.0.0.1:8480"))?;
    if rest.is_empty() || rest.contains(['/', '?', '#', ' ', '@']) {
        return Err(bad("use only a scheme, host and port, such as http://127.0.0.1:8480"));
    }
    if trimmed.parse::<ureq::http::Uri>().is_err() {
        return Err(bad("invalid host or port; it must look like http://127.0.0.1:8480"));
    }
    Ok(trimmed.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_checked_before_use() {
        assert_eq!(check_url("http://node:8480/"), Ok("http://node:8480".to_owned()));
        for bad in ["", "node:8480", "https://a@node", "http://", "http://a/v1", "http://a b"] {
            assert!(matches!(check_url(bad), Err(ClientError::BadUrl { .. })), "{bad}");
        }
    }

    #[test]
    fn a_key_never_leaves_the_machine_unencrypted() {
        let api_key = Some(kanjo_auth::ApiKey::generate().expect("a key"));
        let auth = ClientAuth { api_key, ..ClientAuth::default() };
        let accepts =
            |url| Transport::new(Server::Ledger(None), url, Limits::default(), &auth).is_ok();
        for url in ["https://node:1", "http://127.0.0.2:1", "http://localhost:1", "http://[::1]:1"]
        {
            assert!(accepts(url), "{url}");
        }
        for url in ["http://10.0.0.1", "http://localhost.example", "https://a,http://b"] {
            assert!(!accepts(url), "{url}");
        }
    }

    #[test]
    fn backoff_doubles_up_to_the_maximum() {
        let limits = Limits::default();
        for (attempt, max_ms) in [(0, 0), (1, 50), (2, 100), (6, 1_600), (7, 2_000), (100, 2_000)] {
            let wait_ms = limits.backoff_before(attempt).as_millis();
            assert!((max_ms / 2..=max_ms).contains(&wait_ms), "{attempt}: {wait_ms}");
        }
    }

    #[test]
    fn a_port_where_nothing_listens_is_reported_at_once() {
        let transport = Transport::new(
            Server::Ledger(None),
            "http://127.0.0.1:1",
            Limits::default(),
            &ClientAuth::default(),
        )
        .expect("fine url");
        let error = transport.get("/v1/status").expect_err("nothing there");
        assert!(matches!(error, ClientError::Unreachable { .. }), "{error:?}");
    }
}
