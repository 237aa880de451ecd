//! Prometheus metrics and health checks, and their HTTP server. They hold counts and heights, and
//! nothing about accounts.

use crate::RelayError;
use bytes::Bytes;
use http::{HeaderValue, Request, Response, StatusCode, header};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper_util::rt::TokioIo;
use prometheus_client::metrics::{counter::Counter, gauge::Gauge};
use prometheus_client::registry::Registry;
use std::convert::Infallible;
use std::sync::atomic::AtomicU64;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::task::JoinSet;

/// Maximum number of open connections.
const CONNECTIONS_MAX: usize = 16;
/// Maximum lifetime of a connection.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(2);
/// Wait after `accept` fails, for example for lack of file descriptors.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

/// The relay's metrics. Clones share their values.
#[derive(Clone, Default)]
pub(crate) struct Metrics {
    pub delivered: Counter,
    pub discarded: Counter,
    pub delivery_failures: Counter,
    pub fetch_failures: Counter,
    pub failing: Gauge<u64, AtomicU64>,
    pub cursor_height: Gauge<u64, AtomicU64>,
    pub node_height: Gauge<u64, AtomicU64>,
}

impl Metrics {
    fn render(self) -> String {
        let mut registry = Registry::with_prefix("kanjo_events");
        registry.register("delivered", "Messages that were acknowledged", self.delivered);
        registry.register("discarded", "Messages that had no queue or subscriber", self.discarded);
        registry.register("delivery_failures", "Failed deliveries", self.delivery_failures);
        registry.register("fetch_failures", "Failed requests to the node", self.fetch_failures);
        registry.register("failing", "1 if the latest attempt failed", self.failing);
        registry.register("cursor_height", "Height of the saved cursor", self.cursor_height);
        registry.register("node_height", "The node's height at the last fetch", self.node_height);
        let mut text = String::new();
        // Writing to a `String` cannot fail.
        let _ = prometheus_client::encoding::text::encode(&mut text, &registry);
        text
    }

    fn respond(&self, path: &str) -> Response<Full<Bytes>> {
        let (status, text) = match path {
            "/metrics" => (StatusCode::OK, self.clone().render()),
            "/health/live" => (StatusCode::OK, "live\n".to_owned()),
            "/health/ready" if self.failing.get() == 0 => (StatusCode::OK, "ready\n".to_owned()),
            "/health/ready" => (StatusCode::SERVICE_UNAVAILABLE, "retrying\n".to_owned()),
            _ => (StatusCode::NOT_FOUND, "try /metrics or /health/ready\n".to_owned()),
        };
        let media_type = match path {
            "/metrics" => "application/openmetrics-text; version=1.0.0; charset=utf-8",
            _ => "text/plain",
        };
        let mut response = Response::new(text.into());
        *response.status_mut() = status;
        response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(media_type));
        response
    }
}

/// Returns a future that serves `metrics` until it is dropped.
pub(crate) fn server(
    listener: std::net::TcpListener,
    metrics: Metrics,
) -> Result<impl Future<Output = ()>, RelayError> {
    let listener = listener.set_nonblocking(true).and_then(|()| TcpListener::from_std(listener));
    let listener =
        listener.map_err(|source| RelayError::System { action: "serve metrics", source })?;
    Ok(async move {
        let mut connections = JoinSet::new();
        loop {
            if connections.len() >= CONNECTIONS_MAX {
                connections.join_next().await;
            }
            let Ok((socket, _)) = listener.accept().await else {
                tokio::time::sleep(ACCEPT_BACKOFF).await;
                continue;
            };
            let metrics = metrics.clone();
            let service = hyper::service::service_fn(move |request: Request<Incoming>| {
                std::future::ready(Ok::<_, Infallible>(metrics.respond(request.uri().path())))
            });
            let mut http = hyper::server::conn::http1::Builder::new();
            let connection = http.keep_alive(false).serve_connection(TokioIo::new(socket), service);
            connections.spawn(tokio::time::timeout(CONNECTION_TIMEOUT, connection));
        }
    })
}
