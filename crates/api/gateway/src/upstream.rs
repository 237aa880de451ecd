//! HTTP client for requests to nodes, with TLS, this server's own key, connection pooling,
//! timeouts and a response size limit.

use axum::body::Body;
use axum::http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode, header};
use bytes::Bytes;
use http_body_util::{BodyExt, Limited};
use hyper::body::Incoming;
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::{Client, connect::HttpConnector};
use hyper_util::rt::{TokioExecutor, TokioTimer};
use kanjo_api::timeline::TIMELINE_HEADER;
use kanjo_auth::{AuthError, Gate, is_safe_for_secrets};
use kanjo_http::extract::number_in;
use parking_lot::Mutex;
use std::sync::Arc;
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

/// A fully buffered response from a node.
#[derive(Debug)]
pub(crate) struct BufferedResponse {
    pub status: StatusCode,
    pub headers: HeaderMap,
    pub body: Bytes,
}

/// What a gateway has seen of the ledger.
#[derive(Debug, Default)]
pub(crate) struct Seen {
    /// The timeline of the latest response of a ready node.
    pub timeline: Option<u64>,
    /// The highest block of that timeline that a submitter was told of (read-your-writes).
    pub height: u64,
}

/// A pool of connections to nodes. Clones are cheap and share the pool.
#[derive(Debug, Clone)]
pub(crate) struct Upstream {
    client: Client<HttpsConnector<HttpConnector>, Body>,
    /// The source of this server's key.
    pub gate: Arc<Gate>,
    pub seen: Arc<Mutex<Seen>>,
}

impl Upstream {
    pub(crate) fn new(gate: Arc<Gate>) -> Result<Self, AuthError> {
        let mut connector = HttpConnector::new();
        connector.set_connect_timeout(Some(CONNECT_TIMEOUT));
        connector.set_nodelay(true);
        connector.enforce_http(false);
        let tls = HttpsConnectorBuilder::new().with_tls_config(gate.service().tls()?);
        let connector = tls.https_or_http().enable_http1().wrap_connector(connector);
        let client = Client::builder(TokioExecutor::new())
            .pool_idle_timeout(IDLE_TIMEOUT)
            .pool_timer(TokioTimer::new())
            .pool_max_idle_per_host(IDLE_PER_NODE_MAX)
            .build(connector);
        Ok(Self { client, gate, seen: Arc::default() })
    }

    /// Makes later queries reflect block `height`, and returns its timeline.
    pub(crate) fn note_height(&self, height: u64) -> Option<u64> {
        let mut seen = self.seen.lock();
        seen.height = seen.height.max(height);
        seen.timeline
    }

    /// Forgets the height after a restore, because the new timeline may take long to reach it.
    pub(crate) fn note_timeline(&self, timeline: Option<u64>) {
        let Some(timeline) = timeline else { return };
        let mut seen = self.seen.lock();
        if seen.timeline.replace(timeline).is_some_and(|old| old != timeline) {
            tracing::warn!(timeline, "the ledger was restored; continuing on its new timeline");
            seen.height = 0;
        }
    }

    /// Sends a request and returns once the response headers have arrived. It carries this server's
    /// key, unless `headers` has another.
    pub(crate) async fn send(
        &self,
        method: Method,
        url: &str,
        headers: HeaderMap,
        body: impl Into<Body>,
        deadline: Instant,
    ) -> Result<Response<Incoming>, UpstreamError> {
        let mut request = Request::new(body.into());
        *request.method_mut() = method;
        *request.uri_mut() = url.parse().map_err(|_| {
            UpstreamError::NotSent(format!(
                "'{}' is not a valid URL",
                url.chars().take(200).collect::<String>()
            ))
        })?;
        *request.headers_mut() = headers;
        let has_key = |request: &Request<_>| request.headers().contains_key(header::AUTHORIZATION);
        if let Some(own) = self.gate.service_header().filter(|_| !has_key(&request)) {
            request.headers_mut().insert(header::AUTHORIZATION, own);
            request.headers_mut().insert(kanjo_auth::SERVICE_HEADER, HeaderValue::from_static("1"));
        }
        if has_key(&request) && !is_safe_for_secrets(request.uri()) {
            let why = "a key is never sent to another machine without TLS; use https";
            return Err(UpstreamError::NotSent(why.to_owned()));
        }
        match tokio::time::timeout_at(deadline, self.client.request(request)).await {
            Ok(Ok(response)) => {
                self.note_timeline(number_in(response.headers(), TIMELINE_HEADER));
                Ok(response)
            }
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
