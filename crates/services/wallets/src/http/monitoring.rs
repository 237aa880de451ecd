//! Health probes and Prometheus metrics.

use super::Api;
use super::command::REPLAYED_HEADER;
use crate::manager::Manager;
use crate::webhooks::Monitors;
use axum::extract::{MatchedPath, Request, State};
use axum::middleware::Next;
use axum::response::Response;
use kanjo_auth::audit::writer::AuditLog;
use kanjo_client::ClientError;
use kanjo_http::monitor::{metrics_response, readiness_response};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::Mutex;

/// How long the result of a readiness check is reused. Anyone can ask for one.
const READINESS_TTL: Duration = Duration::from_secs(1);

/// The result of a readiness check. The error is a stable code.
type Readiness = Result<(), &'static str>;

/// The counters of a server, and its latest readiness check.
#[derive(Default)]
pub(super) struct Monitor {
    /// By method, route and status, all of which have few values.
    responses: Family<[(&'static str, String); 3], Counter>,
    replays: Counter,
    readiness: Arc<Mutex<Option<(Instant, Readiness)>>>,
}

pub(super) async fn count(State(api): State<Arc<Api>>, request: Request, next: Next) -> Response {
    let route =
        request.extensions().get::<MatchedPath>().map_or("", MatchedPath::as_str).to_owned();
    let method = request.method().to_string();
    let response = next.run(request).await;
    let labels =
        [("method", method), ("route", route), ("status", response.status().as_str().to_owned())];
    api.monitor.responses.get_or_create(&labels).inc();
    api.monitor.replays.inc_by(response.headers().contains_key(REPLAYED_HEADER).into());
    response
}

impl Manager {
    /// Returns the reason why payments would fail, if there is one.
    fn readiness(&self) -> Readiness {
        if self.custodian.audit_log().and_then(AuditLog::write_error).is_some() {
            return Err("audit_unavailable");
        }
        let unavailable = |error| {
            tracing::warn!(%error, "not ready");
            "ledger_unavailable"
        };
        match self.client.status() {
            Err(ClientError::WrongChain { .. }) => Err("wrong_chain"),
            status => status.map(drop).map_err(unavailable),
        }?;
        match self.client.wallet_page(self.treasury, Default::default()) {
            Err(error) if error.is_not_found() => Err("not_registered"),
            found => found.map(drop).map_err(unavailable),
        }?;
        let snapshot = self.snapshot().map_err(|_| "signing_unavailable")?;
        let key = self.key_on_ledger(&snapshot, self.user).map_err(|_| "ledger_unavailable")?;
        key.and_then(|key| snapshot.key(key)).map(drop).ok_or("wrong_key")
    }
}

/// Reports that the process runs.
#[utoipa::path(get, path = "/health/live", tag = "monitoring", operation_id = "get_liveness",
    responses((status = 200, description = "`live`.", body = String, content_type = "text/plain")))]
pub(super) async fn live() -> &'static str {
    "live\n"
}

/// Reports whether the manager can reach the ledger, is registered there, and can write its log.
#[utoipa::path(get, path = "/health/ready", tag = "monitoring", operation_id = "get_readiness",
    responses((status = 200, description = "`ready`.", body = String, content_type = "text/plain"),
        (status = 503, description = "`ledger_unavailable`, `wrong_chain`, `not_registered`, `wrong_key`, \
            `signing_unavailable` or `audit_unavailable`.",
            body = String, content_type = "text/plain")))]
pub(super) async fn ready(State(api): State<Arc<Api>>) -> Response {
    // The check owns the lock, so probes that hang up cannot start one check after another.
    let mut latest = api.monitor.readiness.clone().lock_owned().await;
    let check = move |manager: &Manager| match *latest {
        Some((at, readiness)) if at.elapsed() < READINESS_TTL => readiness,
        _ => {
            let readiness = manager.readiness();
            latest.insert((Instant::now(), readiness)).1
        }
    };
    readiness_response(api.blocking(check).await.err())
}

/// Returns the metrics in the OpenMetrics text format.
#[utoipa::path(get, path = "/metrics", tag = "monitoring", operation_id = "get_metrics",
    responses((status = 200, description = "The metrics.", body = String, content_type = "application/openmetrics-text")))]
pub(super) async fn metrics(State(api): State<Arc<Api>>) -> Response {
    let mut registry = Registry::with_prefix("kanjo_wallets");
    let denied = Counter::<u64>::default();
    let expiry = Gauge::<i64>::default();
    denied.inc_by(api.gate.refusals());
    expiry.set((api.gate.certificate_expires_ms().unwrap_or(0) / 1_000).cast_signed());
    registry.register("responses", "Responses to admitted requests", api.monitor.responses.clone());
    registry.register(
        "replays",
        "Responses that repeat an earlier one",
        api.monitor.replays.clone(),
    );
    registry.register(
        "access_denied",
        "Requests refused for lack of a right, or by a signing limit",
        denied,
    );
    let help = "Time at which the TLS certificate expires; 0 without TLS";
    registry.register("tls_expiry_timestamp_seconds", help, expiry);
    let keys = Gauge::<i64>::default();
    let count = api.blocking(|manager| manager.snapshot().map_or(0, |it| it.keys.len())).await;
    keys.set(i64::try_from(count).unwrap_or(i64::MAX));
    registry.register("signing_keys", "Keys that are open; more than 1 during a rotation", keys);
    register_webhooks(&mut registry, &api.webhooks);
    kanjo_http::server::register_limit_metrics(&mut registry, &api.limiter);
    metrics_response(&registry)
}

fn register_webhooks(registry: &mut Registry, monitors: &Monitors) {
    type ByName<T> = Family<[(&'static str, String); 1], T>;
    let [delivered, failures] = [(); 2].map(|()| ByName::<Counter>::default());
    let [failing, pending, parked] = [(); 3].map(|()| ByName::<Gauge>::default());
    for (name, (_, monitor)) in monitors.lock().iter() {
        let (labels, it) = ([("webhook", name.clone())], monitor.progress());
        delivered.get_or_create(&labels).inc_by(it.delivered);
        failures.get_or_create(&labels).inc_by(it.delivery_failures);
        failing.get_or_create(&labels).set(it.problem.is_some().into());
        pending.get_or_create(&labels).set(it.pending.cast_signed());
        parked.get_or_create(&labels).set(it.parked.cast_signed());
    }
    let registry = registry.sub_registry_with_prefix("webhook");
    registry.register("delivered", "Events that were delivered", delivered);
    registry.register("failures", "Attempts that failed", failures);
    registry.register("failing", "1 while something waits for a retry, or it has stopped", failing);
    registry.register("pending", "Events that were read and are not delivered", pending);
    registry.register("parked", "Events that kept failing and wait for a replay", parked);
}
