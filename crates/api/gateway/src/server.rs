//! The gateway's HTTP server: configuration, resource limits and routes.

use crate::connections::{
    CONNECTIONS_MAX, ConnectionLimits, ConnectionObserver, serve_connections,
};
use crate::forward::{ForwardOptions, Forwarder, SubmitResponse};
use crate::metrics::{self, Counts};
use crate::nodes::{Directory, Nodes};
use crate::read::read;
use crate::{watch, wire};
use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::{StatusCode, header};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Extension, Router};
use bytes::{Bytes, BytesMut};
use futures_util::StreamExt;
use kanjo_api::SUBMIT_BYTES_MAX;
use kanjo_auth::{AccessConfig, AuthError, Gate, Principal, is_safe_for_secrets};
use kanjo_types::invariant::narrow;
use kanjo_types::outcome::Refusal;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch as watch_channel};
use tokio::task::JoinHandle;

/// Timeout for receiving a request body.
const BODY_TIMEOUT: Duration = Duration::from_secs(30);
/// How long shutdown waits for in-flight requests.
const STOP_GRACE: Duration = Duration::from_secs(5);

/// Configuration of a gateway.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Config {
    /// Base URLs of the nodes.
    pub nodes: Vec<String>,
    /// The address to listen on.
    pub listen: SocketAddr,
    /// The directory whose `auth` holds the gateway's key, credentials, certificate and logs.
    /// Without one, the gateway serves only anonymous clients on loopback.
    pub data: Option<PathBuf>,
    /// Settings of access control that override those files.
    pub access: AccessConfig,
    /// Time limit for one submission, including retries.
    pub deadline: Duration,
    /// Limit on concurrent connections, beyond which connections wait. One address may use half of
    /// them; its further connections are closed.
    pub connections_max: usize,
    /// Total memory budget for the bodies of in-flight submissions, in KiB.
    pub body_budget_kib: usize,
}

impl Config {
    /// Returns a configuration for `nodes` that listens on loopback and has the default limits.
    #[must_use]
    pub fn new(nodes: Vec<String>) -> Self {
        Self {
            nodes,
            listen: SocketAddr::from(([127, 0, 0, 1], 8470)),
            data: None,
            access: AccessConfig::default(),
            deadline: ForwardOptions::default().deadline,
            connections_max: CONNECTIONS_MAX,
            body_budget_kib: 512 << 10,
        }
    }
}

/// An error that prevents a gateway from starting.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// No node was configured.
    #[error("a gateway needs at least one node")]
    NoNodes,
    /// A node URL is invalid.
    #[error(
        "'{0}' is not a node address; it must look like https://10.0.0.1:8480, or \
        http://127.0.0.1:8480 on this machine"
    )]
    BadNode(String),
    /// The gateway's credentials or certificates are missing or unusable.
    #[error(transparent)]
    Access(#[from] AuthError),
    /// Binding the listen address failed.
    #[error("can't listen on {address}: {error}")]
    Listen {
        /// The listen address.
        address: SocketAddr,
        /// The operating system's error.
        error: std::io::Error,
    },
}

/// State shared by the request handlers.
pub(crate) struct Gateway {
    pub nodes: Arc<Nodes>,
    pub forwarder: Forwarder,
    pub gate: Arc<Gate>,
    pub counts: Counts,
    /// The highest block height in any response to a submission. Provides read-your-writes
    /// consistency.
    pub height: AtomicU64,
    body_budget: Arc<Semaphore>,
}

impl Gateway {
    pub(crate) fn leader(&self) -> Option<Arc<str>> {
        self.nodes.leader()
    }

    pub(crate) fn readers(&self) -> Vec<Arc<str>> {
        self.nodes.readers()
    }

    pub(crate) fn suspect(&self, node: &str) {
        self.nodes.suspect(node);
    }
}

/// Handle to a running gateway.
#[derive(Debug)]
pub struct GatewayHandle {
    address: SocketAddr,
    gate: Arc<Gate>,
    stop: watch_channel::Sender<bool>,
    accept_task: JoinHandle<()>,
    poll_task: JoinHandle<()>,
}

impl GatewayHandle {
    /// Returns the address that the gateway listens on.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns the gateway's URL, with the address that it listens on.
    #[must_use]
    pub fn url(&self) -> String {
        format!("{}://{}", self.gate.scheme(), self.address)
    }

    /// Stops accepting connections and waits briefly for in-flight requests.
    pub async fn stop(self) {
        self.stop.send_replace(true);
        let _ = tokio::time::timeout(STOP_GRACE, self.accept_task).await;
        self.poll_task.abort();
        self.gate.close();
    }
}

/// Starts a gateway on the current Tokio runtime.
///
/// # Errors
/// Returns [`StartError`] if the node list is empty or invalid, access control cannot be set up, or
/// the address cannot be bound.
pub async fn start(config: Config) -> Result<GatewayHandle, StartError> {
    if config.nodes.is_empty() {
        return Err(StartError::NoNodes);
    }
    let nodes =
        config.nodes.iter().map(|url| validate_node_url(url)).collect::<Result<Vec<_>, _>>()?;
    let nodes = Arc::new(Nodes::new(&nodes));
    let options = ForwardOptions { deadline: config.deadline, is_node: false };
    let gate = Arc::new(Gate::for_gateway(config.data.as_deref(), config.listen, &config.access)?);
    let forwarder = Forwarder::new(nodes.clone(), options, gate.service())?;
    let upstream = forwarder.upstream.clone();
    let address = config.listen;
    let listen_error = |error| StartError::Listen { address, error };
    let listener = TcpListener::bind(address).await.map_err(listen_error)?;
    let address = listener.local_addr().map_err(listen_error)?;
    let gateway = Arc::new(Gateway {
        nodes: nodes.clone(),
        forwarder,
        gate: gate.clone(),
        counts: Counts::default(),
        height: AtomicU64::new(0),
        body_budget: Arc::new(Semaphore::new(config.body_budget_kib)),
    });
    let (stop, stopped) = watch_channel::channel(false);
    let poll_task = tokio::spawn(watch::watch(nodes, upstream));
    let router = router(gateway.clone());
    let observer: ConnectionObserver = Arc::new(move |opened| {
        let open = &gateway.counts.connections;
        if opened {
            open.fetch_add(1, Ordering::Relaxed);
        } else {
            open.fetch_sub(1, Ordering::Relaxed);
        }
    });
    let all = config.connections_max;
    let limits = ConnectionLimits { total: all, per_address: (all / 2).max(1) };
    let serving = serve_connections(listener, router, gate.clone(), limits, stopped, observer);
    let accept_task = tokio::spawn(serving);
    Ok(GatewayHandle { address, gate, stop, accept_task, poll_task })
}

/// Validates that `url` has the form `https://host[:port]`, or `http://…` on loopback, and strips
/// trailing slashes.
fn validate_node_url(url: &str) -> Result<String, StartError> {
    let bad = || StartError::BadNode(url.chars().take(200).collect());
    let trimmed = url.trim().trim_end_matches('/');
    let host =
        trimmed.strip_prefix("https://").or(trimmed.strip_prefix("http://")).ok_or_else(bad)?;
    if host.is_empty() || host.contains(['/', '?', '#', ' ', '@']) {
        return Err(bad());
    }
    trimmed.parse().ok().filter(is_safe_for_secrets).ok_or_else(bad)?;
    Ok(trimmed.to_owned())
}

fn router(gateway: Arc<Gateway>) -> Router {
    Router::new()
        .route("/v1/transactions", post(submit))
        .route("/health/live", get(|| async { "live\n" }))
        .route("/health/ready", get(ready))
        .route("/metrics", get(own_metrics))
        .fallback(read)
        .method_not_allowed_fallback(read)
        .layer(middleware::from_fn_with_state(gateway.clone(), count))
        .with_state(gateway)
}

async fn count(State(gateway): State<Arc<Gateway>>, request: Request, next: Next) -> Response {
    gateway.counts.requests.fetch_add(1, Ordering::Relaxed);
    next.run(request).await
}

/// Reports ready if the leader is known and at least one node can serve queries.
async fn ready(State(gateway): State<Arc<Gateway>>) -> Response {
    let no = |why: &'static str| (StatusCode::SERVICE_UNAVAILABLE, why).into_response();
    match (gateway.leader(), gateway.nodes.healthy()) {
        (Some(_), 1..) => (StatusCode::OK, "ready\n").into_response(),
        (None, _) => no("no_leader\n"),
        (Some(_), 0) => no("no_node\n"),
    }
}

async fn own_metrics(State(gateway): State<Arc<Gateway>>) -> Response {
    let kind = "application/openmetrics-text; version=1.0.0; charset=utf-8";
    ([(header::CONTENT_TYPE, kind)], metrics::render(&gateway)).into_response()
}

async fn submit(
    State(gateway): State<Arc<Gateway>>,
    Extension(client): Extension<Principal>,
    request: Request,
) -> Response {
    let (parts, body) = request.into_parts();
    let length = parts.headers.get(header::CONTENT_LENGTH);
    let length = length.and_then(|value| value.to_str().ok()?.parse::<u64>().ok());
    if length.is_some_and(|length| length > SUBMIT_BYTES_MAX as u64) {
        return wire::refusal_response(Refusal::TooLarge);
    }
    let read = tokio::time::timeout(BODY_TIMEOUT, gateway.read_body(body)).await;
    let (body, _permit) = match read {
        Ok(Ok(read)) => read,
        Ok(Err(refused)) => return refused,
        Err(_) => {
            let message = "The request took more than 30 seconds to arrive; nothing was submitted.";
            let status = StatusCode::REQUEST_TIMEOUT;
            return wire::error_response(status, "request_timeout", message, "request");
        }
    };
    let SubmitResponse { response, height } =
        gateway.forwarder.submit(&client, &parts.headers, body).await;
    gateway.height.fetch_max(height, Ordering::AcqRel);
    response
}

impl Gateway {
    /// Reads a request body within the shared memory budget. The budget is charged for the bytes
    /// received, not for the declared length.
    async fn read_body(
        &self,
        body: Body,
    ) -> Result<(Bytes, Option<OwnedSemaphorePermit>), Response> {
        let mut bytes = BytesMut::new();
        let mut permit: Option<OwnedSemaphorePermit> = None;
        let mut chunks = body.into_data_stream();
        while let Some(chunk) = chunks.next().await {
            let chunk = chunk.map_err(|error| {
                let status = StatusCode::BAD_REQUEST;
                wire::error_response(status, "bad_request", &error.to_string(), "request")
            })?;
            if bytes.len() + chunk.len() > SUBMIT_BYTES_MAX {
                return Err(wire::refusal_response(Refusal::TooLarge));
            }
            let kib: u32 = narrow(chunk.len() / 1_024 + 1, "the size was checked above");
            let Ok(more) = self.body_budget.clone().try_acquire_many_owned(kib) else {
                self.counts.overloaded.fetch_add(1, Ordering::Relaxed);
                return Err(wire::refusal_response(Refusal::Overloaded));
            };
            match &mut permit {
                Some(permit) => permit.merge(more),
                None => permit = Some(more),
            }
            bytes.extend_from_slice(&chunk);
        }
        Ok((bytes.freeze(), permit))
    }
}
