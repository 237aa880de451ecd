//! The HTTP accept loop of nodes and gateways. It terminates TLS and puts every request through the
//! [`Gate`] and the [`Limiter`], so no router can be served without access control and limits.
//!
//! # Invariants
//! - A new connection never waits for others to close. At the limit, the client that holds most
//!   loses its idlest one, so slow or idle clients (a Slowloris attack) lock nobody out.
//! - A connection is closed if its client sends no request, or reads no response, for a time.

use crate::guard::guard;
use crate::limits::enforce;
use crate::write_timeout::WriteTimeout;
use axum::Router;
use axum::extract::ConnectInfo;
use hyper::Request;
use hyper::body::Incoming;
use hyper::service::Service as _;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use kanjo_auth::{Gate, Peer};
use kanjo_limits::{ClientId, Lease, Limiter, Permit};
use parking_lot::Mutex;
use std::hash::{BuildHasher as _, RandomState};
use std::net::SocketAddr;
use std::sync::Arc;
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
/// Size limit of a connection's buffers, and so of a request's headers.
const BUFFER_BYTES_MAX: usize = 128 << 10;

/// An open connection, which every request has in its extensions.
pub(crate) struct Connection {
    pub limiter: Arc<Limiter>,
    /// A number that other clients cannot guess.
    pub number: u64,
    evicted: Arc<Notify>,
    slot: Mutex<Slot>,
}

/// The limit that a connection counts against.
enum Slot {
    Requests(Lease),
    Stream { _permit: Permit },
}

impl Connection {
    fn admit(limiter: &Arc<Limiter>, from: SocketAddr) -> Arc<Self> {
        let (client, evicted) = (ClientId::of_address(from.ip()), Arc::new(Notify::new()));
        let lease = limiter.connections.admit(client, 1, evicted.clone());
        let slot = Mutex::new(Slot::Requests(lease));
        let number = RandomState::new().hash_one(from);
        Arc::new(Self { limiter: limiter.clone(), number, evicted, slot })
    }

    /// Marks the connection as used, and charges it to `client`.
    pub(crate) fn renew(&self, client: ClientId, is_success: bool) {
        if let Slot::Requests(lease) = &*self.slot.lock() {
            lease.renew(client, is_success);
        }
    }

    /// Counts the connection as a stream from now on. It must close when the stream ends.
    pub(crate) fn begin_stream(&self, permit: Permit) {
        *self.slot.lock() = Slot::Stream { _permit: permit };
    }

    /// Counts the memory of a response. The connection is closed if newer responses need it.
    pub(crate) fn hold_response(&self, client: &ClientId, bytes: usize) -> Lease {
        self.limiter.responses.admit(client.clone(), bytes, self.evicted.clone())
    }
}

/// Serves `router` on `listener` until `stopped` becomes `true`, then gives in-flight requests a
/// short grace period. Handlers receive the connection's address as [`ConnectInfo`], and the client
/// as a [`kanjo_auth::Principal`] and a [`kanjo_limits::Caller`] in the request's extensions.
pub async fn serve_connections(
    listener: TcpListener,
    router: Router,
    gate: Arc<Gate>,
    limiter: Arc<Limiter>,
    mut stopped: watch::Receiver<bool>,
) {
    let router = router.layer(axum::middleware::from_fn(enforce));
    let router = router.layer(axum::middleware::from_fn_with_state(gate.clone(), guard));
    let tls = gate.tls().map(TlsAcceptor::from);
    tokio::spawn(maintain(gate, stopped.clone()));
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
                let connection = Connection::admit(&limiter, from);
                let evicted = connection.evicted.clone();
                let (tls, router, stopped) = (tls.clone(), router.clone(), stopped.clone());
                connections.spawn(async move {
                    tokio::select! {
                        () = accept(stream, (from, connection), tls, router, stopped) => {}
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
        gate.maintain();
    }
}

/// Performs the TLS handshake, if the server has a certificate, and then serves the connection.
async fn accept(
    stream: TcpStream,
    (from, connection): (SocketAddr, Arc<Connection>),
    tls: Option<TlsAcceptor>,
    router: Router,
    mut stopped: watch::Receiver<bool>,
) {
    let _ = stream.set_nodelay(true);
    let Ok(local) = stream.local_addr() else { return };
    let timeout = Duration::from_secs(connection.limiter.limits.write_timeout_s as u64);
    let stream = WriteTimeout::new(stream, timeout);
    let Some(tls) = tls else {
        let peer = Peer::new(from.ip(), local.ip(), None);
        return serve(stream, (from, connection), peer, router, stopped).await;
    };
    let handshake = tokio::select! {
        handshake = tokio::time::timeout(HANDSHAKE_TIMEOUT, tls.accept(stream)) => handshake,
        _ = stopped.wait_for(|stopped| *stopped) => return,
    };
    match handshake.unwrap_or_else(|elapsed| Err(elapsed.into())) {
        Ok(stream) => {
            let certificate = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
            let peer = Peer::new(from.ip(), local.ip(), certificate.map(AsRef::as_ref));
            serve(stream, (from, connection), peer, router, stopped).await;
        }
        Err(error) => tracing::debug!(%from, %error, "the TLS handshake failed"),
    }
}

async fn serve(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    (from, connection): (SocketAddr, Arc<Connection>),
    peer: Peer,
    router: Router,
    mut stopped: watch::Receiver<bool>,
) {
    let router = TowerToHyperService::new(router);
    let service = hyper::service::service_fn(move |mut request: Request<Incoming>| {
        request.extensions_mut().insert(ConnectInfo(from));
        request.extensions_mut().insert(peer);
        request.extensions_mut().insert(connection.clone());
        router.call(request)
    });
    let connection = hyper::server::conn::http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(HEADER_TIMEOUT)
        .max_buf_size(BUFFER_BYTES_MAX)
        .serve_connection(TokioIo::new(stream), service);
    let mut connection = std::pin::pin!(connection);
    tokio::select! {
        ended = &mut connection => return log_end(ended),
        _ = stopped.wait_for(|stopped| *stopped) => {}
    }
    connection.as_mut().graceful_shutdown();
    if let Ok(ended) = tokio::time::timeout(STOP_GRACE, connection).await {
        log_end(ended);
    }
}

fn log_end(ended: Result<(), hyper::Error>) {
    if let Err(error) = ended {
        tracing::debug!(%error, "connection closed with an error");
    }
}
