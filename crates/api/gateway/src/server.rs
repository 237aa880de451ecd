//! The gateway's HTTP server: configuration, resource limits and routes.

use crate::forward::{ForwardOptions, Forwarder};
use crate::metrics::{self, Counts};
use crate::nodes::{Directory, Nodes};
use crate::read::read;
use crate::submit::{client_of, read_transactions};
use crate::{credentials, watch};
use axum::Router;
use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use futures_util::future::BoxFuture;
use kanjo_api::retry::highest_block;
use kanjo_api::timeline::TIMELINE_HEADER;
use kanjo_api::{AT_LEAST_HEADER, SubmitOutcome};
use kanjo_auth::{AccessConfig, AuthError, Cursor, Gate, is_safe_for_secrets};
use kanjo_http::extract::number_in_header;
use kanjo_http::monitor::metrics_text_response;
use kanjo_http::server::{Handlers, current_alerts, serve_connections};
use kanjo_http::{ApiError, QueryRules, WebApp};
use kanjo_limits::{Limiter, Limits};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::sync::watch as watch_channel;
use tokio::task::JoinHandle;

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
    /// The limits for each client and for all together. Those on transactions and SQL plans apply
    /// only to nodes.
    pub limits: Limits,
    /// The web application that is served at `/`.
    pub web: WebApp,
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
            limits: Limits::default(),
            web: WebApp::default(),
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
    /// The position up to which the gateway has a node's credentials.
    pub credential_cursor: parking_lot::Mutex<Cursor>,
    pub counts: Counts,
    pub limiter: Arc<Limiter>,
    web: WebApp,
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
pub fn start(config: Config) -> BoxFuture<'static, Result<GatewayHandle, StartError>> {
    // Boxed, because the caller's crate would compile the body of an `async fn`.
    Box::pin(bind_and_serve(config))
}

async fn bind_and_serve(config: Config) -> Result<GatewayHandle, StartError> {
    if config.nodes.is_empty() {
        return Err(StartError::NoNodes);
    }
    let nodes =
        config.nodes.iter().map(|url| validate_node_url(url)).collect::<Result<Vec<_>, _>>()?;
    let nodes = Arc::new(Nodes::new(&nodes));
    let options = ForwardOptions { deadline: config.deadline, is_node: false };
    let gate = Arc::new(Gate::for_gateway(config.data.as_deref(), config.listen, &config.access)?);
    let forwarder = Forwarder::new(nodes.clone(), options, gate.clone())?;
    let upstream = forwarder.upstream.clone();
    let address = config.listen;
    let listen_error = |error| StartError::Listen { address, error };
    let listener = TcpListener::bind(address).await.map_err(listen_error)?;
    let address = listener.local_addr().map_err(listen_error)?;
    let gateway = Arc::new(Gateway {
        nodes: nodes.clone(),
        forwarder,
        gate: gate.clone(),
        credential_cursor: Default::default(),
        counts: Counts::default(),
        web: config.web,
        limiter: Limiter::new(
            config.limits.within_descriptors(kanjo_limits::raise_descriptor_limit()),
        ),
    });
    let (stop, stopped) = watch_channel::channel(false);
    let watching = watch::watch(nodes, upstream);
    let following = credentials::follow(gateway.clone());
    let poll_task = tokio::spawn(async { tokio::join!(watching, following).0 });
    let own = gateway.clone();
    let handlers = Handlers::from(router(gateway.clone()))
        .with_submit(move |request| submit(own.clone(), request));
    let serving =
        serve_connections(listener, handlers, gate.clone(), gateway.limiter.clone(), stopped);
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
        .route("/v1/alerts", get(alerts))
        .route("/health/live", get(|| async { "live\n" }))
        .route("/health/ready", get(ready))
        .route("/metrics", get(own_metrics))
        // The fallbacks are added later, because a node checks the requests that they pass on.
        .route_layer(middleware::map_request(refuse_parameters))
        .route("/v1/admin/credentials", post(credentials::change))
        .route("/v1/admin/credentials/{name}/revoke", post(credentials::change))
        .merge(crate::access::routes(gateway.gate.clone(), true))
        .fallback(read)
        .method_not_allowed_fallback(read)
        .layer(middleware::from_fn_with_state(gateway.clone(), serve_request))
        .with_state(gateway)
}

/// Refuses any query parameter, since the gateway's own routes have none.
async fn refuse_parameters(request: Request) -> Result<Request, ApiError> {
    QueryRules::check_none(&request).map(|()| request)
}

async fn serve_request(
    State(gateway): State<Arc<Gateway>>,
    request: Request,
    next: Next,
) -> Response {
    gateway.counts.requests.fetch_add(1, Ordering::Relaxed);
    if let Some(file) = gateway.web.respond(&request) {
        return file;
    }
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
    metrics_text_response(metrics::render(&gateway))
}

async fn alerts(State(gateway): State<Arc<Gateway>>) -> Response {
    axum::Json(current_alerts(&gateway.limiter)).into_response()
}

async fn submit(gateway: Arc<Gateway>, request: Request) -> Response {
    gateway.counts.requests.fetch_add(1, Ordering::Relaxed);
    // The leader has every final block, so a minimum height needs only to be well-formed.
    let [height, timeline] =
        [AT_LEAST_HEADER, TIMELINE_HEADER].map(|name| number_in_header(request.headers(), name));
    let timeline = match QueryRules::check_none(&request).and(height).and(timeline) {
        Ok(timeline) => timeline,
        Err(refused) => return refused.into_response(),
    };
    let (client, caller) = client_of(&request);
    let (mut transactions, format) = match read_transactions(&caller, request).await {
        Ok(read) => read,
        Err(refused) => return refused,
    };
    let known = gateway.forwarder.upstream.seen.lock().timeline;
    transactions.unconfirmed_timeline = timeline.filter(|_| timeline != known);
    let reply = gateway.forwarder.submit(&client, &caller, transactions).await;
    let height = reply.as_deref().map_or(0, highest_block);
    let timeline = gateway.forwarder.upstream.note_height(height);
    let original = match format.duplicate(&reply) {
        Some((_, SubmitOutcome::Recorded { id, .. })) => gateway.forwarder.original_of(*id).await,
        Some((_, SubmitOutcome::Refused { .. })) | None => None,
    };
    (timeline.map(|it| [(TIMELINE_HEADER, it)]), format.respond(&caller, reply, original).await)
        .into_response()
}
