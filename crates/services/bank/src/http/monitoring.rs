//! Reconciliation, the status, health probes and Prometheus metrics.

use super::{Api, Caller, blocking};
use crate::api::{self, Reconciliation, Status};
use crate::problem::Result;
use axum::Json;
use axum::extract::State;
use axum::response::Response;
use kanjo_http::ApiError;
use kanjo_http::extract::Path;
use kanjo_http::monitor::{metrics_response, readiness_response};
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::{ConstGauge, Gauge};
use prometheus_client::registry::Registry;
use std::sync::Arc;

/// Books the net position, and compares the control account with the supply. Only an operator may.
#[utoipa::path(post, path = "/v1/reconciliations", tag = "monitoring", operation_id = "reconcile",
    responses((status = 200, description = "The report.", body = Reconciliation)))]
pub(super) async fn reconcile(caller: Caller) -> Result<Json<Reconciliation>> {
    caller
        .run(|bank, person| bank.require_operator(person).and_then(|()| bank.reconcile()))
        .await
        .map(Json)
}

/// Returns the first reconciliation of a date. Only an operator may read it.
#[utoipa::path(get, path = "/v1/reconciliations/{date}", tag = "monitoring", operation_id = "get_daily_report",
    params(("date" = String, Path, format = Date, description = "The date, in the bank's time zone.", example = "2026-03-01")),
    responses((status = 200, description = "The report.", body = Reconciliation), (status = 404)))]
pub(super) async fn daily_report(
    caller: Caller,
    Path(date): Path<String>,
) -> Result<Json<Reconciliation>> {
    let invalid = |_| ApiError::bad_request("The date must look like 2026-03-01.", "date");
    let date = date.parse().map_err(invalid)?;
    caller
        .run(move |bank, person| {
            bank.require_operator(person).and_then(|()| bank.daily_report(date))
        })
        .await
        .map(Json)
}

/// Returns the caller's companies, and whether requests are being executed.
#[utoipa::path(get, path = "/v1/status", tag = "monitoring", operation_id = "get_status",
    responses((status = 200, description = "The status.", body = Status)))]
pub(super) async fn status(caller: Caller) -> Result<Json<Status>> {
    caller.run(|bank, person| bank.status(person)).await.map(Json)
}

/// Reports that the process runs.
#[utoipa::path(get, path = "/health/live", tag = "monitoring", operation_id = "get_liveness",
    responses((status = 200, description = "`live`.", body = String, content_type = "text/plain")))]
pub(super) async fn live() -> &'static str {
    "live\n"
}

/// Reports whether the ledger, the core banking system and the journal are usable.
#[utoipa::path(get, path = "/health/ready", tag = "monitoring", operation_id = "get_readiness",
    responses((status = 200, description = "`ready`.", body = String, content_type = "text/plain"),
        (status = 503, description = "`ledger_unavailable`, `core_unavailable` or `journal_unavailable`.",
            body = String, content_type = "text/plain")))]
pub(super) async fn ready(State(api): State<Arc<Api>>) -> Response {
    readiness_response(blocking(move || api.bank.not_ready()).await)
}

impl Api {
    fn registry(&self) -> Result<Registry> {
        let mut registry = Registry::with_prefix("kanjo_bank");
        let today = self.bank.today().to_string();
        let requests = Family::<[(&str, &str); 2], Gauge>::default();
        let shared = self.bank.shared.lock();
        let mut oldest_ms = None;
        for case in &shared.journal.state()?.cases {
            let state = case.state(&today);
            requests
                .get_or_create(&[("kind", case.request.kind.name()), ("state", state.name())])
                .inc();
            if state == api::State::Processing && case.request.kind != api::RequestKind::File {
                oldest_ms = Some(case.updated_ms.min(oldest_ms.unwrap_or(u64::MAX)));
            }
        }
        registry.register("requests", "Requests by kind and state", requests);
        let report = shared.latest_report.as_ref();
        let stalled_ms =
            oldest_ms.map_or(0, |oldest| kanjo_client::now_ms().saturating_sub(oldest));
        for (name, help, value) in [
            ("delayed_items", "Items whose step is being repeated", shared.delays.len() as u64),
            (
                "stalled_seconds",
                "Longest time for which a single request has been at its step",
                stalled_ms / 1_000,
            ),
            (
                "zone_rule_problems",
                "Zone rules that cannot be applied",
                shared.zone_problems.len() as u64,
            ),
            (
                "position_rejected",
                "1 if the core banking system rejected the last booking of the net position",
                shared.journal.state()?.position_rejection.is_some().into(),
            ),
            (
                "reconciled",
                "1 if the latest reconciliation balanced",
                report.is_some_and(|it| it.balanced).into(),
            ),
            (
                "reconciliation_timestamp_seconds",
                "Time of the latest reconciliation",
                report.map_or(0, |it| it.time_ms / 1_000),
            ),
            (
                "tls_expiry_timestamp_seconds",
                "Time at which the TLS certificate expires; 0 without TLS",
                self.gate.certificate_expires_ms().unwrap_or(0) / 1_000,
            ),
        ] {
            registry.register(name, help, ConstGauge::new(value.cast_signed()));
        }
        kanjo_http::server::register_limit_metrics(&mut registry, &self.limiter);
        Ok(registry)
    }
}

/// Returns the metrics in the OpenMetrics text format.
#[utoipa::path(get, path = "/metrics", tag = "monitoring", operation_id = "get_metrics",
    responses((status = 200, description = "The metrics.", body = String, content_type = "application/openmetrics-text")))]
pub(super) async fn metrics(State(api): State<Arc<Api>>) -> Result<Response> {
    Ok(metrics_response(&blocking(move || api.registry()).await?))
}
