//! The monitoring server of a service that has no API: metrics, health checks and a status.
//!
//! It authenticates nobody, so a service shows only counts and heights here, and nothing about
//! accounts.

use axum::http::{Request, StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use hyper_util::rt::TokioIo;
use prometheus_client::registry::Registry;
use std::convert::Infallible;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::task::JoinSet;

/// Maximum number of open connections.
const CONNECTIONS_MAX: usize = 16;
/// Maximum lifetime of a connection.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(2);
/// Wait after `accept` fails, for example for lack of file descriptors.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

/// A service as its monitoring server sees it.
pub trait Monitored: Clone + Send + 'static {
    /// Returns the metrics, for `/metrics`.
    fn metrics(&self) -> Registry;
    /// Returns the reason why the service is not ready, for `/health/ready`.
    fn not_ready(&self) -> Option<String>;
    /// Returns the document at `/status`, if the service has one.
    fn status(&self) -> Option<serde_json::Value> {
        None
    }
}

fn respond(service: &impl Monitored, path: &str) -> Response {
    match path {
        "/metrics" => {
            let mut text = String::new();
            // Writing to a `String` cannot fail.
            let _ = prometheus_client::encoding::text::encode(&mut text, &service.metrics());
            let media_type = "application/openmetrics-text; version=1.0.0; charset=utf-8";
            ([(header::CONTENT_TYPE, media_type)], text).into_response()
        }
        "/health/live" => "live\n".into_response(),
        "/health/ready" => match service.not_ready() {
            None => "ready\n".into_response(),
            Some(reason) => (StatusCode::SERVICE_UNAVAILABLE, reason + "\n").into_response(),
        },
        "/status" if let Some(status) = service.status() => axum::Json(status).into_response(),
        _ => (StatusCode::NOT_FOUND, "try /metrics or /health/ready\n").into_response(),
    }
}

/// Returns a future that serves until it is dropped. Call it within a Tokio runtime.
///
/// # Errors
/// Fails if the runtime cannot take over the listener.
pub fn server(
    listener: std::net::TcpListener,
    service: impl Monitored,
) -> std::io::Result<impl Future<Output = ()>> {
    listener.set_nonblocking(true)?;
    let listener = TcpListener::from_std(listener)?;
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
            let service = service.clone();
            let handler = hyper::service::service_fn(move |request: Request<_>| {
                std::future::ready(Ok::<_, Infallible>(respond(&service, request.uri().path())))
            });
            let mut http = hyper::server::conn::http1::Builder::new();
            let connection = http.keep_alive(false).serve_connection(TokioIo::new(socket), handler);
            connections.spawn(tokio::time::timeout(CONNECTION_TIMEOUT, connection));
        }
    })
}
