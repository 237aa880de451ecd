//! The HTTP accept loop. It terminates TLS, speaks HTTP/1.1 and HTTP/2, and puts every request of
//! an API through the [`Gate`] and the [`Limiter`].
//!
//! # Invariants
//! - A new connection never waits for others to close. At the limit, the client that holds most
//!   loses its idlest one, so slow or idle clients (a Slowloris attack) lock nobody out.
//! - A connection is closed if its client sends no request, or reads no response, for a time.
//! - The connections of a trusted proxy count against a client only while one carries its request
//!   and no other. No client's excess closes a connection under the requests of others.

use super::cors::allow_origins;
use super::guard::{Guard, Handlers, guard};
use super::write_timeout::WriteTimeout;
use axum::http::{HeaderValue, Request, Version, header};
use axum::routing::{MethodRouter, any};
use futures_util::future::BoxFuture;
use hyper::body::Incoming;
use hyper::service::Service as _;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use hyper_util::service::TowerToHyperService;
use kanjo_auth::{Gate, Peer, TrustedProxies};
use kanjo_limits::{ClientId, Lease, Limiter, Memory, Permit};
use parking_lot::Mutex;
use std::hash::{BuildHasher as _, RandomState};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;
use tokio_rustls::TlsAcceptor;

/// Timeout for receiving the request headers, which is also the idle timeout of a connection.
const HEADER_TIMEOUT: Duration = Duration::from_secs(60);
/// Timeout for the TLS handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// Interval at which the gate looks for changed credentials while there are no requests.
const MAINTENANCE_INTERVAL: Duration = Duration::from_secs(1);
/// How long shutdown waits for in-flight requests.
const STOP_GRACE: Duration = Duration::from_secs(5);
/// Delay after a failed `accept`, for example because of too many open files.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);
/// Length of the listen backlog. A flood would overflow the default, and other clients would wait
/// for retransmissions.
const LISTEN_BACKLOG: i32 = 4_096;
/// Number of evicted connections that may still be open.
const CLOSING_MAX: usize = 32;
/// Size limit of a connection's buffers, and so of a request's headers. A connection that is
/// receiving a body holds about four times as much.
const BUFFER_BYTES_MAX: usize = 32 << 10;
/// Concurrent requests on an HTTP/2 connection, with enough memory and with little.
const HTTP2_STREAMS_MAX: usize = 128;
const HTTP2_STREAMS_MIN: usize = 32;
/// Size limit of the headers of an HTTP/2 request.
const HTTP2_HEADER_BYTES_MAX: u32 = 32 << 10;
/// Flow-control window for the request bodies of an HTTP/2 connection, in bytes.
const HTTP2_WINDOW_BYTES: u32 = 256 << 10;
/// Size of the send buffer of an HTTP/2 stream. With [`HTTP2_STREAMS_MAX`], it bounds the memory of
/// responses that a client does not read.
pub(crate) const HTTP2_SEND_BYTES: usize = 4 << 10;
/// Number of connections that an HTTP/2 connection counts as, because it can hold more memory.
const HTTP2_WEIGHT: usize = 4;

/// An open connection, which every request has in its extensions.
pub(crate) struct Connection {
    pub limiter: Arc<Limiter>,
    /// A number that other clients cannot guess.
    pub number: u64,
    /// The trusted proxy at the other end, if there is one.
    pub proxy: Option<ClientId>,
    evicted: Arc<Notify>,
    slot: Mutex<Slot>,
    /// The protocol, which is known from the first request on.
    version: OnceLock<Version>,
    /// Whether a request or response has made progress since the last check for idleness.
    is_active: AtomicBool,
    /// What runs on the socket once it has been upgraded.
    session: Mutex<Option<BoxFuture<'static, ()>>>,
}

/// The limit that a connection counts against.
enum Slot {
    Requests(Lease),
    Stream {
        _permit: Permit,
    },
    /// None: the connection of the submission stream that carries these requests is counted.
    Streamed,
}

impl Connection {
    fn admit(limiter: &Arc<Limiter>, from: SocketAddr, is_proxy: bool) -> Arc<Self> {
        let proxy = is_proxy.then(|| ClientId::Proxy(from.ip().to_canonical()));
        let client = proxy.clone().unwrap_or(ClientId::of_address(from.ip()));
        let evicted = Arc::new(Notify::new());
        let lease = limiter.connections.admit(client, 1, evicted.clone());
        let slot = Mutex::new(Slot::Requests(lease));
        let number = RandomState::new().hash_one(from);
        let (version, is_active, session) = Default::default();
        Arc::new(Self {
            limiter: limiter.clone(),
            number,
            proxy,
            evicted,
            slot,
            version,
            is_active,
            session,
        })
    }

    /// Returns the stand-in for this connection that the requests of a submission stream have. It
    /// is never charged to their clients, so no client's excess closes the stream.
    pub(crate) fn for_streamed_requests(&self) -> Arc<Self> {
        self.stand_in(Arc::default())
    }

    /// Returns the stand-in that the messages of a WebSocket have. They are all of one client, so
    /// the eviction of their responses closes this connection.
    pub(crate) fn for_messages(&self) -> Arc<Self> {
        self.stand_in(self.evicted.clone())
    }

    fn stand_in(&self, evicted: Arc<Notify>) -> Arc<Self> {
        let (limiter, number, slot) =
            (self.limiter.clone(), self.number, Mutex::new(Slot::Streamed));
        let (proxy, version, is_active, session) = Default::default();
        Arc::new(Self { limiter, number, proxy, evicted, slot, version, is_active, session })
    }

    /// Sets what runs once the connection has been upgraded. It must not hold this connection.
    pub(crate) fn continue_with(&self, session: BoxFuture<'static, ()>) {
        *self.session.lock() = Some(session);
    }

    /// Notes a new request.
    fn begin_request(&self, version: Version, from: SocketAddr) {
        self.note_progress();
        if self.version.set(version).is_ok() && version == Version::HTTP_2 {
            let client = self.proxy.clone().unwrap_or(ClientId::of_address(from.ip()));
            let lease = self.limiter.connections.admit(client, HTTP2_WEIGHT, self.evicted.clone());
            *self.slot.lock() = Slot::Requests(lease);
        }
    }

    /// Returns whether the connection carries many requests at a time.
    pub(crate) fn is_http2(&self) -> bool {
        self.version.get() == Some(&Version::HTTP_2)
    }

    /// Returns whether the connection carries the requests of many clients at a time.
    pub(crate) fn is_shared(&self) -> bool {
        self.proxy.is_some() && self.is_http2()
    }

    /// Keeps the connection from being closed as idle.
    pub(crate) fn note_progress(&self) {
        self.is_active.store(true, Ordering::Relaxed);
    }

    /// Completes once nothing has happened for a whole [`HEADER_TIMEOUT`]. The HTTP/1 server has
    /// timeouts of its own, but HTTP/2 and the detection of the protocol have none.
    async fn idle(&self) {
        loop {
            tokio::time::sleep(HEADER_TIMEOUT).await;
            let is_http1 = self.version.get().is_some() && !self.is_http2();
            if !self.is_active.swap(false, Ordering::Relaxed) && !is_http1 {
                return;
            }
        }
    }

    /// Marks the connection as used, and charges it to `client` unless it is shared.
    pub(crate) fn renew(&self, client: ClientId, is_success: bool) {
        if let Slot::Requests(lease) = &*self.slot.lock() {
            let shared_by = self.proxy.clone().filter(|_| self.is_http2());
            lease.renew(shared_by.unwrap_or(client), is_success);
        }
    }

    /// Counts an HTTP/1 connection as a stream from now on. It must close when the stream ends.
    pub(crate) fn begin_stream(&self, permit: Permit) {
        *self.slot.lock() = Slot::Stream { _permit: permit };
    }

    /// Counts the memory of a response. The connection is closed if newer responses need it.
    pub(crate) fn hold_response(&self, client: &ClientId, bytes: usize) -> Lease {
        self.limiter.responses.admit(client.clone(), bytes, self.evicted.clone())
    }
}

/// Serves `handlers` on `listener` until `stopped` becomes `true`, then gives in-flight requests a
/// short grace period. Handlers receive the client as a [`kanjo_auth::Principal`] and a
/// [`kanjo_limits::Caller`] in the request's extensions.
pub fn serve_connections(
    listener: TcpListener,
    handlers: Handlers,
    gate: Arc<Gate>,
    limiter: Arc<Limiter>,
    stopped: watch::Receiver<bool>,
) -> BoxFuture<'static, ()> {
    let state = Arc::new(Guard::new(gate.clone(), handlers));
    let guarded = any(move |request| guard(state.clone(), request));
    let router = allow_origins(guarded, &gate).with_state(());
    let (tls, proxies) = (gate.tls().map(TlsAcceptor::from), gate.proxies().clone());
    // Boxed, because the caller's crate would compile the body of an `async fn`.
    Box::pin(async move {
        tokio::spawn(maintain(gate, stopped.clone()));
        accept_loop(listener, router, tls, proxies, limiter, stopped).await;
    })
}

/// Serves `router` as it is, within the limits on connections, until `stopped` becomes `true`.
pub(super) async fn accept_loop(
    listener: TcpListener,
    router: MethodRouter,
    tls: Option<TlsAcceptor>,
    proxies: TrustedProxies,
    limiter: Arc<Limiter>,
    mut stopped: watch::Receiver<bool>,
) {
    if let Err(error) = socket2::SockRef::from(&listener).listen(LISTEN_BACKLOG) {
        tracing::warn!(%error, "cannot lengthen the listen backlog");
    }
    let mut connections = JoinSet::new();
    loop {
        let accepted = tokio::select! {
            biased;
            _ = stopped.wait_for(|stopped| *stopped) => break,
            Some(_) = connections.join_next() => continue,
            accepted = listener.accept(), if connections.len() < open_max(&limiter) => accepted,
        };
        match accepted {
            Ok((stream, from)) => {
                let connection = Connection::admit(&limiter, from, proxies.contains(from.ip()));
                let evicted = connection.evicted.clone();
                let (tls, router, stopped) = (tls.clone(), router.clone(), stopped.clone());
                connections.spawn(async move {
                    tokio::select! {
                        () = accept(stream, from, connection, tls, router, stopped) => {}
                        () = evicted.notified() => tracing::debug!(%from, "connection evicted"),
                    }
                });
            }
            Err(error) => {
                tracing::warn!(%error, "failed to accept a connection");
                tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
            }
        }
    }
    while connections.join_next().await.is_some() {}
}

/// Returns the number of sockets at which accepting pauses until evicted connections have closed.
fn open_max(limiter: &Limiter) -> usize {
    limiter.limits.connections + limiter.limits.streams + CLOSING_MAX
}

async fn maintain(gate: Arc<Gate>, mut stopped: watch::Receiver<bool>) {
    while tokio::time::timeout(MAINTENANCE_INTERVAL, stopped.wait_for(|it| *it)).await.is_err() {
        let gate = gate.clone();
        let _ = tokio::task::spawn_blocking(move || gate.maintain()).await;
    }
}

/// Performs the TLS handshake, if the server has a certificate, and then serves the connection.
async fn accept(
    stream: TcpStream,
    from: SocketAddr,
    connection: Arc<Connection>,
    tls: Option<TlsAcceptor>,
    router: MethodRouter,
    mut stopped: watch::Receiver<bool>,
) {
    let _ = stream.set_nodelay(true);
    let Ok(local) = stream.local_addr() else { return };
    let timeout = Duration::from_secs(connection.limiter.limits.write_timeout_s as u64);
    let stream = WriteTimeout::new(stream, timeout);
    let Some(tls) = tls else {
        let peer = Peer::new(from.ip(), local, None);
        return serve(stream, from, connection, peer, router, stopped).await;
    };
    let handshake = tokio::select! {
        handshake = tokio::time::timeout(HANDSHAKE_TIMEOUT, tls.accept(stream)) => handshake,
        _ = stopped.wait_for(|stopped| *stopped) => return,
    };
    match handshake.unwrap_or_else(|elapsed| Err(elapsed.into())) {
        Ok(stream) => {
            let certificate = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
            let peer = Peer::new(from.ip(), local, certificate.map(AsRef::as_ref));
            serve(stream, from, connection, peer, router, stopped).await;
        }
        Err(error) => tracing::debug!(%from, %error, "the TLS handshake failed"),
    }
}

async fn serve(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    from: SocketAddr,
    connection: Arc<Connection>,
    peer: Peer,
    router: MethodRouter,
    mut stopped: watch::Receiver<bool>,
) {
    let router = TowerToHyperService::new(router);
    let state = connection.clone();
    let service = hyper::service::service_fn(move |mut request: Request<Incoming>| {
        connection.begin_request(request.version(), from);
        if connection.is_http2() {
            add_host(&mut request);
        }
        request.extensions_mut().insert(peer);
        request.extensions_mut().insert(connection.clone());
        router.call(request)
    });
    let builder = builder();
    let connection = builder.serve_connection_with_upgrades(TokioIo::new(stream), service);
    let mut connection = std::pin::pin!(connection);
    let ended = tokio::select! {
        ended = &mut connection => Some(ended),
        () = state.idle() => None,
        _ = stopped.wait_for(|stopped| *stopped) => None,
    };
    if let Some(ended) = ended {
        let session = state.session.lock().take();
        if let Some(session) = session {
            tokio::select! {
                () = session => {}
                _ = stopped.wait_for(|stopped| *stopped) => {}
            }
        }
        return log_end(ended);
    }
    connection.as_mut().graceful_shutdown();
    if let Ok(ended) = tokio::time::timeout(STOP_GRACE, connection).await {
        log_end(ended);
    }
}

fn builder() -> auto::Builder<TokioExecutor> {
    let mut builder = auto::Builder::new(TokioExecutor::new());
    builder
        .http1()
        .timer(TokioTimer::new())
        .header_read_timeout(HEADER_TIMEOUT)
        .max_buf_size(BUFFER_BYTES_MAX);
    let streams = Memory::of_process().scale(HTTP2_STREAMS_MAX).max(HTTP2_STREAMS_MIN);
    builder
        .http2()
        .max_concurrent_streams(u32::try_from(streams).ok())
        .max_header_list_size(HTTP2_HEADER_BYTES_MAX)
        .initial_connection_window_size(HTTP2_WINDOW_BYTES)
        .initial_stream_window_size(HTTP2_WINDOW_BYTES)
        .max_send_buf_size(HTTP2_SEND_BYTES);
    builder
}

/// Derives `Host` from the `:authority` of an HTTP/2 request (RFC 9113 §8.3.1), so that the gate
/// checks both protocols alike.
fn add_host(request: &mut Request<Incoming>) {
    let authority = request.uri().authority().map(|it| HeaderValue::from_str(it.as_str()));
    if let Some(Ok(host)) = authority {
        request.headers_mut().entry(header::HOST).or_insert(host);
    }
}

fn log_end(ended: Result<(), Box<dyn std::error::Error + Send + Sync>>) {
    if let Err(error) = ended {
        tracing::debug!(%error, "connection closed with an error");
    }
}
