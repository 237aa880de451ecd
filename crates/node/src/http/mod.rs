//! The HTTP server: the API under `/v1`, health checks, metrics and the OpenAPI document.
//!
//! A new route must also be listed in [`kanjo_auth::routes`], unless it is under `/v1/admin/`.

mod access;
mod cluster;
mod error;
mod extract;
mod feed;
mod forward;
mod limits;
mod lookup;
mod openapi;
mod proof;
mod ranges;
mod readiness;
mod record;
mod responses;
mod sql;
mod stream;
mod submit;
mod transaction;

use crate::cluster::ClusterState;
use crate::config::{Config, PlannerAddress};
use crate::health::{Health, HealthMonitor};
use crate::metrics::{Gauges, Metrics};
use crate::pipeline::PipelineHandle;
use crate::query::reader::Reader;
use axum::extract::{Request, State};
use axum::http::{Method, StatusCode, header};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use error::ApiError;
use kanjo_auth::{AuthError, Gate};
use kanjo_gateway::{Forwarder, serve_connections};
use kanjo_limits::Limiter;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::JoinHandle;
use std::time::Duration;
use tokio::sync::watch;

/// The path of the submit endpoint.
const SUBMIT: &str = "/transactions";
/// Timeout of POST requests other than submissions.
const POST_TIMEOUT: Duration = Duration::from_secs(60);
/// Time allowed for completed responses to be sent before a rollback closes the connections.
const FLUSH_GRACE: Duration = Duration::from_millis(100);
/// Number of HTTP worker threads.
const HTTP_THREADS: usize = 2;

/// The state of the HTTP handlers.
pub(crate) struct Api {
    reader: Arc<Reader>,
    pipeline: PipelineHandle,
    /// `None` on a single-node ledger.
    cluster: Option<Arc<ClusterState>>,
    health: HealthMonitor,
    metrics: Arc<Metrics>,
    /// `None` if this node has no SQL process.
    planner: Option<PlannerAddress>,
    limiter: Arc<Limiter>,
    /// Forwards submissions to the leader; `None` on a single-node ledger.
    forwarder: Option<Forwarder>,
    gate: Arc<Gate>,
}

impl Api {
    pub(crate) fn new(
        reader: Arc<Reader>,
        pipeline: PipelineHandle,
        cluster: Option<Arc<ClusterState>>,
        health: HealthMonitor,
        metrics: Arc<Metrics>,
        config: &Config,
        gate: Arc<Gate>,
    ) -> Result<Self, AuthError> {
        let forwarder = cluster.clone().map(|it| forward::forwarder(it, &gate)).transpose()?;
        let limits = config.limits.within_descriptors(kanjo_limits::raise_descriptor_limit());
        let (planner, limiter) = (config.sql_planner.clone(), Limiter::new(limits));
        Ok(Self { reader, pipeline, cluster, health, metrics, planner, limiter, forwarder, gate })
    }

    /// Returns whether this node is a witness, which holds the log but no state.
    fn is_witness(&self) -> bool {
        self.cluster.as_ref().is_some_and(|cluster| cluster.is_witness)
    }
}

/// The running server.
pub(crate) struct Server {
    stop: watch::Sender<bool>,
    abort: watch::Sender<bool>,
    thread: JoinHandle<()>,
}

impl Server {
    /// Stops accepting requests and waits briefly for those in flight.
    pub(crate) fn stop(self) {
        self.stop.send_replace(true);
        let _ = self.thread.join();
    }

    /// Stops faster than [`Server::stop`], for a node that is about to restart: only completed
    /// responses are sent. Other clients retry with the same bytes.
    pub(crate) fn stop_for_restart(self) {
        self.stop.send_replace(true);
        std::thread::sleep(FLUSH_GRACE);
        self.abort.send_replace(true);
        let _ = self.thread.join();
    }
}

/// Starts serving on `listener`, on dedicated threads.
pub(crate) fn serve(listener: std::net::TcpListener, api: Api) -> io::Result<Server> {
    listener.set_nonblocking(true)?;
    let (stop, stopped) = watch::channel(false);
    let (abort, mut aborted) = watch::channel(false);
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(HTTP_THREADS)
        .thread_name("kanjo-http")
        .enable_all()
        .build()?;
    let (gate, limiter, queries) =
        (api.gate.clone(), api.limiter.clone(), limits::query_runtime()?);
    let router = router(Arc::new(api), queries.handle().clone());
    let work = move || {
        let logs = gate.clone();
        runtime.block_on(async move {
            let listener = match tokio::net::TcpListener::from_std(listener) {
                Ok(listener) => listener,
                Err(error) => return tracing::error!(%error, "the HTTP API cannot listen"),
            };
            let serving = serve_connections(listener, router, gate, limiter, stopped);
            tokio::select! {
                () = serving => {}
                _ = aborted.wait_for(|aborted| *aborted) => {}
            }
        });
        runtime.shutdown_background();
        queries.shutdown_background();
        // Tasks may outlive this thread, but a restarted node must be the only one that logs.
        logs.close();
    };
    let thread = std::thread::Builder::new().name("kanjo-http".to_owned()).spawn(work)?;
    Ok(Server { stop, abort, thread })
}

fn router(api: Arc<Api>, queries: tokio::runtime::Handle) -> Router {
    let v1 = Router::new()
        .route("/status", get(lookup::status))
        .route("/alerts", get(limits::alerts))
        .route("/genesis", get(lookup::genesis))
        .route("/transactions", post(submit::submit).get(transaction::outcomes))
        .route("/transactions/{id}", get(transaction::transaction))
        .route("/sql/plan", post(sql::plan))
        .route("/transactions/{id}/reversal-evidence", get(record::evidence_of))
        .route("/records/{table}", get(record::records))
        .route("/records/{table}/{key}", get(record::record))
        .route("/records/{table}/{key}/history", get(record::record_history))
        .route("/wallets/{id}", get(lookup::wallet))
        .route("/wallets/{id}/history", get(lookup::wallet_history))
        .route("/wallets/{id}/states/{token}", get(lookup::wallet_state))
        .route("/users/{id}", get(lookup::user))
        .route("/tokens", get(lookup::tokens))
        .route("/tokens/{id}", get(lookup::token))
        .route("/blocks", get(lookup::blocks))
        .route("/blocks/{height}", get(lookup::block))
        .route("/proofs/wallets/{id}", get(proof::wallet))
        .route("/proofs/wallets/{id}/states/{token}", get(proof::state))
        .route("/proofs/users/{id}", get(proof::user))
        .route("/proofs/tokens/{id}", get(proof::token))
        .route("/proofs/records/{table}/{key}", get(proof::record))
        .route("/proofs/reversals/{id}", get(proof::reversal))
        .route("/proofs/ranges", get(ranges::ranges))
        .route("/proofs/transactions/{id}", get(proof::transaction))
        .route("/proofs/blocks/{height}", get(proof::block))
        .route("/proofs/extends", get(proof::extends))
        .route("/proofs/memberships", get(cluster::memberships))
        .route("/cluster", get(cluster::cluster))
        .route("/cluster/tables", get(cluster::tables))
        .route("/cluster/memberships/{epoch}", get(cluster::membership))
        .route("/cluster/leave", post(cluster::leave))
        .route("/feed/tip", get(feed::tip))
        .route("/feed/rows", get(feed::rows))
        .route("/feed/blocks", get(feed::blocks))
        .route("/stream/blocks", get(stream::blocks))
        .route("/stream/wallets/{id}", get(stream::wallet))
        .route("/admin/clock", post(readiness::confirm_clock))
        .route("/openapi.json", get(openapi::document))
        .layer(middleware::from_fn_with_state(api.clone(), readiness::require_ready))
        .layer(middleware::from_fn_with_state(api.clone(), cluster::restrict_witness));
    Router::new()
        .nest("/v1", v1)
        .route("/health/live", get(live))
        .route("/health/ready", get(readiness::ready))
        .route("/metrics", get(metrics))
        .fallback(not_found)
        .method_not_allowed_fallback(method_not_allowed)
        .layer(middleware::from_fn_with_state(api.clone(), count_and_limit))
        .layer(middleware::from_fn_with_state(queries, limits::isolate))
        .with_state(api)
}

async fn count_and_limit(State(api): State<Arc<Api>>, request: Request, next: Next) -> Response {
    api.metrics.requests.fetch_add(1, Ordering::Relaxed);
    if let Err(behind) = lookup::wait_at_least(&api, request.headers()).await {
        return behind.into_response();
    }
    // Submissions have their own limits and may wait long for their outcome.
    let is_other = request.method() == Method::POST && !request.uri().path().ends_with(SUBMIT);
    if !is_other {
        return next.run(request).await;
    }
    let answer = tokio::time::timeout(POST_TIMEOUT, next.run(request)).await;
    answer.unwrap_or_else(|_| {
        let message = "The request took more than 60 seconds, or did not arrive completely.";
        ApiError::new(StatusCode::REQUEST_TIMEOUT, "request_timeout", message).into_response()
    })
}

async fn not_found() -> ApiError {
    ApiError::new(StatusCode::NOT_FOUND, "unknown_path", "There is nothing at this path.")
        .field("path; see /v1/openapi.json")
}

async fn method_not_allowed() -> ApiError {
    let message = "This path does not support this method; see /v1/openapi.json.";
    ApiError::new(StatusCode::METHOD_NOT_ALLOWED, "method_not_allowed", message).field("method")
}

/// Liveness probe: succeeds while the process is running.
#[utoipa::path(get, path = "/health/live", tag = "operation", responses((status = 200)))]
async fn live() -> &'static str {
    "live\n"
}

/// Returns metrics in the Prometheus text format.
#[utoipa::path(get, path = "/metrics", tag = "operation", responses((status = 200)))]
async fn metrics(State(api): State<Arc<Api>>) -> Response {
    let height = api.reader.tip().height;
    let gauges = Gauges {
        height,
        in_flight: api.limiter.transactions.used() as u64,
        index_lag: (height + 1).saturating_sub(api.reader.store.index.next_height().unwrap_or(0)),
        recovering: api.recovery().is_some(),
        running: api.health.current() == Health::Running,
        access_denied: api.gate.refusals(),
        tls_expires_ms: api.gate.certificate_expires_ms().unwrap_or(0),
        membership: match &api.cluster {
            Some(cluster) => cluster.membership(),
            // A single node's quorum never changes, and the ledger's lock may be held for a block.
            None => Arc::new(kanjo_types::Membership::from_genesis(&api.reader.genesis)),
        },
        ready: readiness::not_ready(&api).is_none(),
        clock: api.reader.clock_status(),
    };
    let kind = "application/openmetrics-text; version=1.0.0; charset=utf-8";
    ([(header::CONTENT_TYPE, kind)], api.metrics.render(&gauges, &api.limiter)).into_response()
}

/// A JSON response or an API error.
type ApiResult<T> = Result<Json<T>, ApiError>;
