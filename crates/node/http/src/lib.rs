//! The HTTP server: the API under `/v1`, health checks, metrics and the OpenAPI document.
//!
//! Routes are declared in [`kanjo_auth::routes`]. Each accepts only the query parameters of its
//! handler's annotation. Submissions bypass the router and its middleware: `submit::submit` makes
//! the checks that apply to them itself.
#![forbid(unsafe_code)]

mod access;
mod accounts;
mod books;
mod channels;
mod cluster;
mod codes;
mod coverage;
mod credentials;
mod dry_run;
mod duplicates;
mod eth;
mod events;
mod extract;
mod feed;
mod forward;
mod interbank;
mod items;
mod journal;
mod limits;
mod lookup;
mod openapi;
mod orders;
mod passkey;
mod payee_name;
mod payment;
mod payment_search;
mod proof;
mod proposals;
mod ranges;
mod readiness;
mod record;
mod references;
mod relay;
mod replay;
mod responses;
mod retired;
mod shared_settings;
mod sql;
pub mod starting;
mod statistics;
mod stream;
mod submit;
mod time_zone;
mod timeline;
mod token_proofs;
mod transaction;
mod zones;

use axum::extract::{Extension, Request, State};
use axum::http::{Method, StatusCode};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use axum::{Json, Router};
use kanjo_auth::PlannerAddress;
use kanjo_auth::{AuthError, Denial, Gate};
use kanjo_gateway::Forwarder;
use kanjo_http::ApiError;
use kanjo_http::monitor::metrics_text_response;
use kanjo_http::openapi::Document;
use kanjo_http::server::{Handlers, HttpService};
use kanjo_http::{QueryRules, WebApp};
use kanjo_limits::{Caller, Limiter};
use kanjo_node_data::config::Config;
use kanjo_node_data::health::{Health, HealthMonitor};
use kanjo_node_data::metrics::{Gauges, MemberGauges, Metrics};
use kanjo_node_data::query::events::BlockCache;
use kanjo_node_data::query::reader::Reader;
use kanjo_node_engine::cluster::ClusterState;
use kanjo_node_engine::cluster::credentials::CredentialSync;
use kanjo_node_engine::pipeline::PipelineHandle;
use kanjo_types::invariant::guaranteed;
use std::io;
use std::sync::atomic::Ordering;
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};
use tokio::runtime::Runtime;

/// Timeout of POST requests other than submissions.
const POST_TIMEOUT: Duration = Duration::from_secs(60);
/// Time allowed for completed responses to be sent before a rollback closes the connections.
const FLUSH_GRACE: Duration = Duration::from_millis(100);

/// The query parameters that the OpenAPI document allows.
static QUERY_RULES: LazyLock<QueryRules> = LazyLock::new(|| QueryRules::of(&openapi::document()));

/// The state of the HTTP handlers.
pub struct Api {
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
    /// `None` on a single-node ledger.
    credentials: Option<Arc<CredentialSync>>,
    event_blocks: BlockCache,
    /// The memory for one trial balance, in bytes.
    trial_balance_bytes: usize,
    token_proofs: token_proofs::PublicTokenProofs,
    filters: eth::Filters,
    phones: passkey::Phones,
    web: WebApp,
    /// The data directory.
    data: std::path::PathBuf,
    backup: Option<kanjo_node_data::backup_status::BackupStatus>,
    broker: Option<kanjo_broker::BrokerMetrics>,
}

impl Api {
    /// Creates the state. `cluster` is `None` on a standalone node.
    pub fn new(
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
        let planner = config.sql_planner.clone();
        let limiter = Limiter::new(limits);
        Ok(Self {
            reader,
            pipeline,
            cluster,
            health,
            metrics,
            token_proofs: token_proofs::PublicTokenProofs::default(),
            planner,
            limiter,
            forwarder,
            event_blocks: BlockCache::default(),
            trial_balance_bytes: config.trial_balance_bytes(),
            filters: eth::Filters::default(),
            phones: passkey::Phones::new(config.sponsor.clone()),
            web: config.web.clone(),
            data: config.data.clone(),
            backup: config.backup.clone(),
            broker: config.broker.as_ref().map(|it| it.broker.metrics.clone()),
            gate,
            credentials: None,
        })
    }

    /// Adds the replication of a member's credentials.
    pub fn with_credentials(self, credentials: Option<Arc<CredentialSync>>) -> Self {
        Self { credentials, ..self }
    }

    /// Returns whether this node is a witness, which holds the log but no state.
    fn is_witness(&self) -> bool {
        self.cluster.as_ref().is_some_and(|cluster| cluster.is_witness)
    }
}

/// The running server. Dropping it closes its connections at once.
pub struct Server {
    service: Option<HttpService>,
    queries: Option<Runtime>,
}

impl Server {
    /// Stops accepting requests and waits briefly for those in flight.
    pub fn stop(mut self) {
        drop(self.service.take());
    }

    /// Stops faster than [`Server::stop`], for a node that is about to restart: only completed
    /// responses are sent. Other clients retry with the same bytes.
    pub fn stop_for_restart(mut self) {
        if let Some(service) = self.service.take() {
            service.abort_after(FLUSH_GRACE);
        }
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        if let Some(service) = self.service.take() {
            service.abort_after(Duration::ZERO);
        }
        if let Some(queries) = self.queries.take() {
            queries.shutdown_background();
        }
    }
}

/// Starts serving on `listener`, on dedicated threads.
pub fn serve(listener: std::net::TcpListener, api: Api) -> io::Result<Server> {
    let gate = api.gate.clone();
    let limiter = api.limiter.clone();
    let queries = limits::query_runtime()?;
    let cluster = api.cluster.as_ref().map(Arc::downgrade).unwrap_or_default();
    queries.spawn(payee_name::sweep(api.reader.payee_names.clone(), cluster));
    let api = Arc::new(api);
    queries.spawn(payee_name::replicate(Arc::downgrade(&api)));
    let handle = queries.handle().clone();
    let handlers =
        Handlers::from(router(api.clone(), handle.clone())).with_submit(move |request| {
            let caller = guaranteed(request.extensions().get().cloned(), "the server has added it");
            limits::urgently(&handle, caller, submit::submit(State(api.clone()), request))
        });
    let service = HttpService::start("kanjo-http", listener, handlers, gate, limiter)?;
    Ok(Server { service: Some(service), queries: Some(queries) })
}

fn router(api: Arc<Api>, queries: tokio::runtime::Handle) -> Router {
    // Otherwise the first request would wait for them.
    LazyLock::force(&QUERY_RULES);
    kanjo_auth::node_routes!(router)
        .merge(Document::routes(openapi::document))
        .merge(kanjo_gateway::access::routes(api.gate.clone(), false))
        .fallback(async || ApiError::from(Denial::Path))
        .method_not_allowed_fallback(async || ApiError::from(Denial::Method))
        // One layer for all checks: axum clones the inner layers of each on every request.
        .layer(middleware::from_fn_with_state((api.clone(), queries), serve_request))
        .with_state(api)
}

/// Returns the OpenAPI operations of the handlers that [`router`] serves.
fn operations() -> utoipa::openapi::OpenApi {
    kanjo_auth::node_routes!(openapi).merge_from(kanjo_gateway::access::operations())
}

async fn serve_request(
    State((api, queries)): State<(Arc<Api>, tokio::runtime::Handle)>,
    Extension(caller): Extension<Caller>,
    request: Request,
    next: Next,
) -> Response {
    let is_urgent = limits::is_urgent(&request);
    let is_read = request.method() == Method::GET && request.uri().path().starts_with("/v1/");
    let arrival = Instant::now();
    let handling = check_and_run(api.clone(), request, next);
    let response = limits::isolate(&queries, caller, is_urgent, handling).await;
    if is_read {
        api.metrics.read_latency.observe(arrival.elapsed());
    }
    timeline::name_in(&api, response)
}

async fn check_and_run(api: Arc<Api>, mut request: Request, next: Next) -> Response {
    api.metrics.requests.fetch_add(1, Ordering::Relaxed);
    if let Some(file) = api.web.respond(&request) {
        return file;
    }
    if let Err(refused) = QUERY_RULES.check(&request) {
        return refused.into_response();
    }
    let path = request.uri().path();
    if let Err(refused) = timeline::check_headers(&api, path, request.headers()).await {
        return refused.into_response();
    }
    if !path.starts_with("/v1/") || path == "/v1/openapi.json" {
        return next.run(request).await;
    }
    if let Err(refused) = cluster::restrict_witness(&api, path) {
        return refused.into_response();
    }
    let is_post = request.method() == Method::POST;
    if let Err(refused) = passkey::authenticate(&api, &mut request).await {
        return refused.into_response();
    }
    let handling = readiness::require_ready(api, request, next);
    if !is_post {
        return handling.await;
    }
    let answer = tokio::time::timeout(POST_TIMEOUT, handling).await;
    answer.unwrap_or_else(|_| {
        let message = "The request took more than 60 seconds, or did not arrive completely.";
        ApiError::new(StatusCode::REQUEST_TIMEOUT, "request_timeout", message).into_response()
    })
}

/// Liveness probe: succeeds while the process is running.
#[utoipa::path(get, path = "/health/live", tag = "operation", operation_id = "check_liveness",
    responses((status = 200, body = String, description = "The process is running.")))]
async fn live() -> &'static str {
    "live\n"
}

/// Returns metrics in the Prometheus text format.
#[utoipa::path(get, path = "/metrics", tag = "operation", operation_id = "get_metrics",
    responses((status = 200, body = String, content_type = "application/openmetrics-text", description = "The metrics.")))]
async fn metrics(State(api): State<Arc<Api>>) -> Response {
    let height = api.reader.tip().height;
    let gauges = Gauges {
        height,
        in_flight: api.limiter.transactions.used() as u64,
        index_lag: (height + 1).saturating_sub(api.reader.store.index.next_height().unwrap_or(0)),
        state: kanjo_node_data::metrics::StateGauges {
            usage: api.reader.store.storage.usage(),
            flushed_height: api.reader.store.storage.store().height().unwrap_or(0),
            disk_bytes: api.reader.store.state.disk_bytes(),
        },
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
        zones: zones::sample(&api),
        disk_free: kanjo_node_data::persist::data::disk_free(&api.data),
        is_disk_full: api.health.current() == Health::StorageFull
            || api.pipeline.reserve.is_reached(),
        member: api.cluster.as_deref().map(|cluster| {
            let status = kanjo_node_engine::cluster::status::status(&api.reader, Some(cluster));
            MemberGauges {
                status,
                clock_skews_ms: api.reader.clock.now().peer_skews_ms().collect(),
            }
        }),
    };
    let backup = api.backup.as_ref().map(|backup| backup.render()).unwrap_or_default();
    let broker = api.broker.as_ref().map(|broker| broker.render()).unwrap_or_default();
    metrics_text_response(backup + &broker + &api.metrics.render(&gauges, &api.limiter))
}

/// A JSON response or an API error.
type ApiResult<T> = Result<Json<T>, ApiError>;
