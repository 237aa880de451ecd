//! HTTP client for requests to nodes, with connection pooling, timeouts and a response size limit.

use crate::wire::BufferedResponse;
use axum::http::{HeaderMap, Method, Request, Response};
use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Incoming;
use hyper_util::client::legacy::{Client, connect::HttpConnector};
use hyper_util::rt::{TokioExecutor, TokioTimer};
use std::time::Duration;
use tokio::time::Instant;

/// Timeout for establishing a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// Limit on idle pooled connections per node.
const IDLE_PER_NODE_MAX: usize = 256;
/// How long an idle connection stays in the pool.
const IDLE_TIMEOUT: Duration = Duration::from_secs(20);
/// Size limit of a buffered response, in bytes.
const RESPONSE_BYTES_MAX: usize = 64 << 20;

/// The reason why a request got no response.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum UpstreamError {
    /// The request did not reach the node.
    #[error("not sent: {0}")]
    NotSent(String),
    /// The node may have received the request.
    #[error("no response: {0}")]
    Lost(String),
}

/// A pool of connections to nodes. Clones are cheap and share the pool.
#[derive(Debug, Clone)]
pub(crate) struct Upstream {
    client: Client<HttpConnector, Full<Bytes>>,
}

impl Upstream {
    pub(crate) fn new() -> Self {
        let mut connector = HttpConnector::new();
        connector.set_connect_timeout(Some(CONNECT_TIMEOUT));
        connector.set_nodelay(true);
        let client = Client::builder(TokioExecutor::new())
            .pool_idle_timeout(IDLE_TIMEOUT)
            .pool_timer(TokioTimer::new())
            .pool_max_idle_per_host(IDLE_PER_NODE_MAX)
            .build(connector);
        Self { client }
    }

    /// Sends a request and returns once the response headers have arrived.
    pub(crate) async fn send(
        &self,
        method: Method,
        url: &str,
        headers: HeaderMap,
        body: Bytes,
        deadline: Instant,
    ) -> Result<Response<Incoming>, UpstreamError> {
        let mut request = Request::new(Full::new(body));
        *request.method_mut() = method;
        *request.uri_mut() = url.parse().map_err(|_| {
            UpstreamError::NotSent(format!(
                "'{}' is not a valid URL",
                url.chars().take(200).collect::<String>()
            ))
        })?;
        *request.headers_mut() = headers;
        match tokio::time::timeout_at(deadline, self.client.request(request)).await {
            Ok(Ok(response)) => Ok(response),
            Ok(Err(error)) if error.is_connect() => Err(UpstreamError::NotSent(with_cause(&error))),
            Ok(Err(error)) => Err(UpstreamError::Lost(with_cause(&error))),
            Err(_) => Err(UpstreamError::Lost("the request timed out".to_owned())),
        }
    }

    /// Sends a request and buffers the whole response.
    pub(crate) async fn send_buffered(
        &self,
        method: Method,
        url: &str,
        headers: HeaderMap,
        body: Bytes,
        deadline: Instant,
    ) -> Result<BufferedResponse, UpstreamError> {
        let response = self.send(method, url, headers, body, deadline).await?;
        let (parts, body) = response.into_parts();
        let read = Limited::new(body, RESPONSE_BYTES_MAX).collect();
        match tokio::time::timeout_at(deadline, read).await {
            Ok(Ok(body)) => Ok(BufferedResponse {
                status: parts.status,
                headers: parts.headers,
                body: body.to_bytes(),
            }),
            Ok(Err(error)) => Err(UpstreamError::Lost(error.to_string())),
            Err(_) => Err(UpstreamError::Lost("reading the response timed out".to_owned())),
        }
    }
}

fn with_cause(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(next) = cause {
        text = format!("{text}: {next}");
        cause = next.source();
    }
    text
}
