//! The monitoring server of a service that has no API: metrics, health checks and a status.
//!
//! It authenticates nobody, so a service shows only counts and heights here, and nothing about
//! accounts. Servers that do have an API give the same responses.

use crate::server::HttpService;
use axum::Router;
use axum::http::{StatusCode, Uri, header};
use axum::response::{IntoResponse as _, Response};
use kanjo_limits::{Limiter, Limits};
use prometheus_client::registry::Registry;
use std::fmt::Display;
use std::future::ready;
use std::io;
use std::net::TcpListener;

/// Maximum number of open connections. It is low, to leave the service its file descriptors.
const CONNECTIONS_MAX: usize = 32;

/// A service as its monitoring server sees it.
pub trait Monitored: Clone + Send + Sync + 'static {
    /// Returns the metrics, for `/metrics`.
    fn metrics(&self) -> Registry;
    /// Returns the reason why the service is not ready, for `/health/ready`.
    fn not_ready(&self) -> Option<String>;
    /// Returns the document at `/status`, if the service has one.
    fn status(&self) -> Option<serde_json::Value> {
        None
    }
}

/// Returns the response of `/metrics`, given its text in the OpenMetrics format.
#[must_use]
pub fn metrics_text_response(text: String) -> Response {
    let media_type = "application/openmetrics-text; version=1.0.0; charset=utf-8";
    ([(header::CONTENT_TYPE, media_type)], text).into_response()
}

/// Returns the response of `/metrics`.
#[must_use]
pub fn metrics_response(registry: &Registry) -> Response {
    let mut text = String::new();
    // Writing to a `String` cannot fail.
    let _ = prometheus_client::encoding::text::encode(&mut text, registry);
    metrics_text_response(text)
}

/// Returns the response of `/health/ready`, given the reason why a service is not ready.
pub fn readiness_response(not_ready: Option<impl Display>) -> Response {
    match not_ready {
        None => "ready\n".into_response(),
        Some(reason) => (StatusCode::SERVICE_UNAVAILABLE, format!("{reason}\n")).into_response(),
    }
}

fn respond(service: &impl Monitored, path: &str) -> Response {
    match path {
        "/metrics" => metrics_response(&service.metrics()),
        "/health/live" => "live\n".into_response(),
        "/health/ready" => readiness_response(service.not_ready()),
        "/status" if let Some(status) = service.status() => axum::Json(status).into_response(),
        _ => (StatusCode::NOT_FOUND, "try /metrics or /health/ready\n").into_response(),
    }
}

/// Serves the endpoints of `service` on `listener`, until the result is dropped.
///
/// # Errors
/// Fails if the operating system refuses a thread or the socket.
pub fn start(listener: TcpListener, service: impl Monitored) -> io::Result<HttpService> {
    let router = Router::new().fallback(move |uri: Uri| ready(respond(&service, uri.path())));
    let limits = Limits { connections: CONNECTIONS_MAX, streams: 0, ..Limits::default() };
    let access = crate::server::Access::Open(None, Default::default());
    HttpService::spawn("kanjo-monitor", listener, router.into(), access, Limiter::new(limits))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write as _;
    use std::net::TcpStream;

    #[derive(Clone)]
    struct Service;

    impl Monitored for Service {
        fn metrics(&self) -> Registry {
            Registry::default()
        }

        fn not_ready(&self) -> Option<String> {
            None
        }
    }

    /// It is asynchronous because the events relay stops its server from such code.
    #[tokio::test]
    async fn idle_connections_block_neither_a_probe_nor_shutdown() {
        let server = start(TcpListener::bind("127.0.0.1:0").unwrap(), Service).unwrap();
        let connect = || TcpStream::connect(server.address()).unwrap();
        let _idle: Vec<_> = (0..2 * CONNECTIONS_MAX).map(|_| connect()).collect();
        let mut probe = connect();
        probe.write_all(b"GET /health/ready HTTP/1.0\r\n\r\n").unwrap();
        assert!(io::read_to_string(probe).unwrap().ends_with("\r\nready\n"));
        drop(server);
    }
}
