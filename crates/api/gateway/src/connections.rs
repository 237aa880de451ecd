//! HTTP accept loop with connection limits: total and per-address connection counts, header and
//! idle timeouts, and a grace period on shutdown.
//!
//! Nodes and gateways both use it. Without these limits, a few thousand slow clients (a Slowloris
//! attack) could exhaust the file descriptors of the process. It also terminates TLS and puts every
//! request through the [`Gate`], so no router can be served without access control.

use crate::guard::guard;
use axum::Router;
use axum::extract::ConnectInfo;
use hyper::Request;
use hyper::body::Incoming;
use hyper::service::Service as _;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use kanjo_auth::{Gate, Peer};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, watch};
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
/// Default limit on concurrent connections. Further connections wait in the listen backlog.
pub const CONNECTIONS_MAX: usize = 4_096;

/// Limits on concurrent connections.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ConnectionLimits {
    /// Limit across all addresses. Further connections wait in the listen backlog.
    pub total: usize,
    /// Limit for one address. Further connections are closed, so a client that opens connections
    /// and never reads its responses cannot lock others out. Note that a gateway uses one address
    /// for all of its clients.
    pub per_address: usize,
}

/// Number of open connections per source address.
struct Origins {
    limit: usize,
    open: Mutex<HashMap<IpAddr, usize>>,
}

impl Origins {
    /// Counts a connection from `address` until the returned permit is dropped. Returns `None` if
    /// the address is at its limit.
    fn acquire(self: &Arc<Self>, address: IpAddr) -> Option<OriginPermit> {
        let origin = match address.to_canonical() {
            // Count IPv6 clients per /64 prefix: one client usually controls all 2⁶⁴ addresses.
            IpAddr::V6(v6) => IpAddr::V6((v6.to_bits() >> 64 << 64).into()),
            v4 => v4,
        };
        let mut open = self.open.lock();
        let count = open.entry(origin).or_default();
        if *count >= self.limit {
            return None;
        }
        *count += 1;
        Some(OriginPermit { origins: self.clone(), origin })
    }
}

/// Counts one connection against its source address until dropped.
struct OriginPermit {
    origins: Arc<Origins>,
    origin: IpAddr,
}

impl Drop for OriginPermit {
    fn drop(&mut self) {
        let mut open = self.origins.open.lock();
        if let Some(count) = open.get_mut(&self.origin) {
            *count -= 1;
            if *count == 0 {
                open.remove(&self.origin);
            }
        }
    }
}

/// Callback invoked when a connection is opened (`true`) or closed (`false`).
pub type ConnectionObserver = Arc<dyn Fn(bool) + Send + Sync>;

/// Serves `router` on `listener` until `stopped` becomes `true`, then gives in-flight requests a
/// short grace period. Handlers receive the connection's address as [`ConnectInfo`], and the client
/// as a [`kanjo_auth::Principal`] in the request's extensions.
pub async fn serve_connections(
    listener: TcpListener,
    router: Router,
    gate: Arc<Gate>,
    limits: ConnectionLimits,
    mut stopped: watch::Receiver<bool>,
    observer: ConnectionObserver,
) {
    let router = router.layer(axum::middleware::from_fn_with_state(gate.clone(), guard));
    let tls = gate.tls().map(TlsAcceptor::from);
    tokio::spawn(maintain(gate, stopped.clone()));
    let permits = Arc::new(Semaphore::new(limits.total));
    let all = u32::try_from(limits.total).unwrap_or(u32::MAX);
    let origins = Arc::new(Origins { limit: limits.per_address, open: Mutex::default() });
    loop {
        // Acquire a permit before accepting, so excess connections wait in the kernel's backlog.
        let permit = tokio::select! {
            permit = permits.clone().acquire_owned() => permit,
            _ = stopped.wait_for(|stopped| *stopped) => break,
        };
        let Ok(permit) = permit else { return };
        let accepted = tokio::select! {
            accepted = listener.accept() => accepted,
            _ = stopped.wait_for(|stopped| *stopped) => break,
        };
        match accepted {
            Ok((stream, from)) => {
                let Some(origin_permit) = origins.acquire(from.ip()) else {
                    tracing::debug!(%from, "too many connections from this address");
                    continue;
                };
                let serving = accept(stream, from, tls.clone(), router.clone(), stopped.clone());
                let observer = observer.clone();
                tokio::spawn(async move {
                    observer(true);
                    serving.await;
                    observer(false);
                    drop((origin_permit, permit));
                });
            }
            Err(error) => {
                tracing::warn!(%error, "failed to accept a connection");
                tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
            }
        }
    }
    // Wait until all connections have closed.
    let _ = permits.acquire_many(all).await;
}

async fn maintain(gate: Arc<Gate>, mut stopped: watch::Receiver<bool>) {
    while tokio::time::timeout(MAINTENANCE_INTERVAL, stopped.wait_for(|it| *it)).await.is_err() {
        gate.maintain();
    }
}

/// Performs the TLS handshake, if the server has a certificate, and then serves the connection.
async fn accept(
    stream: TcpStream,
    from: SocketAddr,
    tls: Option<TlsAcceptor>,
    router: Router,
    mut stopped: watch::Receiver<bool>,
) {
    let _ = stream.set_nodelay(true);
    let Ok(local) = stream.local_addr() else { return };
    let Some(tls) = tls else {
        return serve(stream, from, Peer::new(from.ip(), local.ip(), None), router, stopped).await;
    };
    let handshake = tokio::select! {
        handshake = tokio::time::timeout(HANDSHAKE_TIMEOUT, tls.accept(stream)) => handshake,
        _ = stopped.wait_for(|stopped| *stopped) => return,
    };
    match handshake.unwrap_or_else(|elapsed| Err(elapsed.into())) {
        Ok(stream) => {
            let certificate = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
            let peer = Peer::new(from.ip(), local.ip(), certificate.map(AsRef::as_ref));
            serve(stream, from, peer, router, stopped).await;
        }
        Err(error) => tracing::debug!(%from, %error, "the TLS handshake failed"),
    }
}

async fn serve(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    from: SocketAddr,
    peer: Peer,
    router: Router,
    mut stopped: watch::Receiver<bool>,
) {
    let router = TowerToHyperService::new(router);
    let service = hyper::service::service_fn(move |mut request: Request<Incoming>| {
        request.extensions_mut().insert(ConnectInfo(from));
        request.extensions_mut().insert(peer);
        router.call(request)
    });
    let connection = hyper::server::conn::http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(HEADER_TIMEOUT)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_are_limited_per_address() {
        let origins = Arc::new(Origins { limit: 2, open: Mutex::default() });
        let from = |text: &str| origins.acquire(text.parse().expect("an address"));
        let held = [from("192.0.2.1"), from("::ffff:192.0.2.1")];
        assert!(held.iter().all(Option::is_some) && from("192.0.2.1").is_none());
        let others = [from("192.0.2.2"), from("2001:db8::1"), from("2001:db8::2:0:0:1")];
        assert!(others.iter().all(Option::is_some) && from("2001:db8::3").is_none());
        assert!(from("2001:db8:0:1::3").is_some(), "another network");
        drop(held);
        assert!(from("192.0.2.1").is_some());
        drop(others);
        assert!(origins.open.lock().is_empty());
    }
}
