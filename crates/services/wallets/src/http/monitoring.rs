//! Health probes, the status and Prometheus metrics.

use super::command::REPLAYED_HEADER;
use super::{Api, ROUTES, finish};
use crate::ledgers::Ledger;
use crate::manager::{Manager, Mode};
use crate::webhooks::Monitors;
use axum::Json;
use axum::extract::State;
use axum::http::Method;
use axum::response::Response;
use kanjo_api::channels::ChannelView;
use kanjo_api::health::{ManagerStatus, Problem};
use kanjo_auth::audit::signing::DAY_MS;
use kanjo_auth::audit::writer::AuditLog;
use kanjo_auth::routes::Right;
use kanjo_client::{ClientError, now_ms};
use kanjo_events::Progress;
use kanjo_http::monitor::{metrics_response, readiness_response};
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::Mutex;

/// How long the result of a readiness check is reused. Anyone can ask for one.
const READINESS_TTL: Duration = Duration::from_secs(1);

/// The number of blocks by which a webhook may be behind without being reported.
const WEBHOOK_LAG_BLOCKS: u64 = 10_000;
/// The number of days before a certificate expires from which that is reported.
const CERTIFICATE_WARNING_DAYS: u64 = 30;

/// The result of a readiness check. The error is a stable code.
type Readiness = Result<(), &'static str>;

/// The labels of a response, all of which have few values.
#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Labels {
    method: &'static str,
    route: &'static str,
    status: u16,
}

/// The counters of a server, and its latest readiness check.
#[derive(Default)]
pub(super) struct Monitor {
    responses: Family<Labels, Counter>,
    replays: Counter,
    readiness: Arc<Mutex<Option<(Instant, Readiness)>>>,
}

impl Monitor {
    pub(super) fn count(&self, method: &Method, route: &str, response: &Response) {
        let is_it =
            |it: &&(&str, &str, Right)| it.1 == route && (it.0 == "POST") != method.is_safe();
        let (method, route, _) = ROUTES.iter().find(is_it).unwrap_or(&("", "", Right::Open));
        self.responses
            .get_or_create(&Labels { method, route, status: response.status().as_u16() })
            .inc();
        self.replays.inc_by(response.headers().contains_key(REPLAYED_HEADER).into());
    }
}

/// Returns the reason why payments would fail, if there is one.
fn readiness(Api { service, sharing, .. }: &Api) -> Readiness {
    if service.custodian.audit_log().and_then(AuditLog::write_error).is_some() {
        return Err("audit_unavailable");
    }
    // The customers of the other ledgers can still pay.
    if service.home.watch.sight().is_down() && sharing.is_current() {
        return Ok(());
    }
    let unavailable = |error| {
        tracing::warn!(%error, "not ready");
        "ledger_unavailable"
    };
    // A restore is no reason, and this lets an idle manager learn of it.
    let node = service.home.client.on_timeline(None);
    match node.status() {
        Err(ClientError::WrongChain { .. }) => Err("wrong_chain"),
        status => status.map(drop).map_err(unavailable),
    }?;
    match node.wallet_page(service.home.wallet, Default::default()) {
        Err(error) if error.is_not_found() => Err("not_registered"),
        found => found.map(drop).map_err(unavailable),
    }?;
    let manager = Manager::new(service, Mode::Blocking).map_err(|_| "signing_unavailable")?;
    let key = manager.key_on_ledger(manager.user).map_err(|_| "ledger_unavailable")?;
    key.and_then(|key| manager.snapshot.key(key)).ok_or("wrong_key")?;
    if !sharing.is_current() {
        sharing.synchronize();
    }
    sharing.is_current().then_some(()).ok_or("settings_unavailable")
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
            `signing_unavailable`, `settings_unavailable` or `audit_unavailable`.",
            body = String, content_type = "text/plain")))]
pub(super) async fn ready(State(api): State<Arc<Api>>) -> Response {
    readiness_response(latest_readiness(api).await.err())
}

async fn latest_readiness(api: Arc<Api>) -> Readiness {
    // The check owns the lock, so probes that hang up cannot start one check after another.
    let mut latest = api.monitor.readiness.clone().lock_owned().await;
    let check = move || match *latest {
        Some((at, readiness)) if at.elapsed() < READINESS_TTL => readiness,
        _ => {
            let readiness = readiness(&api);
            latest.insert((Instant::now(), readiness)).1
        }
    };
    finish(tokio::task::spawn_blocking(check)).await
}

fn webhook_problems(name: &str, it: Progress) -> impl Iterator<Item = Problem> {
    let behind = it.node_height.saturating_sub(it.cursor_height);
    let delivery = match it.problem {
        Some(failure) => Some(Problem::new(
            "webhook_failing",
            format!("The webhook {name} fails (blocks behind: {behind}): {failure}"),
        )),
        None => (behind > WEBHOOK_LAG_BLOCKS).then(|| {
            let message = format!("The webhook {name} is {behind} blocks behind the ledger.");
            Problem::new("webhook_lagging", message)
        }),
    };
    let parked = (it.parked > 0).then(|| {
        let message = format!(
            "The webhook {name} has parked events that its receiver kept refusing: {}. List them \
             with GET /v1/webhooks/{name}/parked, and send them again with POST \
             /v1/webhooks/{name}/replay.",
            it.parked
        );
        Problem::new("webhook_parked", message)
    });
    delivery.into_iter().chain(parked)
}

fn ledger_problems(ledger: &Ledger) -> Vec<Problem> {
    let (name, sight) = (ledger.name().unwrap_or("the home ledger"), ledger.watch.sight());
    if sight.is_down() {
        return vec![Problem::new(
            "ledger_down",
            format!("The customers on {name} cannot be served: it does not answer."),
        )];
    }
    let problem = |it: &ChannelView| {
        let message = format!(
            "{} from {name} does not reach {}: {}.",
            it.symbol,
            it.ledger,
            it.trouble(now_ms())?
        );
        Some(Problem::new("channel_stopped", message))
    };
    sight.channels.channels.iter().filter_map(problem).collect()
}

fn certificate_problem(expires_ms: u64) -> Option<Problem> {
    let days = expires_ms.saturating_sub(now_ms()) / DAY_MS;
    let message = format!("The certificate has {days} days left. Renew it with 'kanjo tls init'.");
    (days < CERTIFICATE_WARNING_DAYS).then(|| Problem::new("certificate_expiring", message))
}

/// Lists what needs attention: `not_ready`, `webhook_failing`, `webhook_lagging`, `webhook_parked`,
/// `ledger_down`, `channel_stopped`, `settings_not_shared` and `certificate_expiring`.
#[utoipa::path(get, path = "/v1/status", tag = "monitoring", operation_id = "get_status",
    responses((status = 200, description = "The status.", body = ManagerStatus)))]
pub(super) async fn status(State(api): State<Arc<Api>>) -> Json<ManagerStatus> {
    let not_ready = |code| {
        Problem::new("not_ready", format!("Payments would fail: {code}. The log has the remedy."))
    };
    let mut problems = Vec::from_iter(latest_readiness(api.clone()).await.err().map(not_ready));
    let unshared = |cause| {
        let message = format!(
            "Changes of keys, limits and webhooks do not reach the manager's other processes or \
             the ledger's backup, and no process takes the webhooks over: {cause}"
        );
        Problem::new("settings_not_shared", message)
    };
    problems.extend(api.sharing.health().problem.filter(|_| problems.is_empty()).map(unshared));
    for (lane, monitor) in api.webhooks.monitors().values() {
        problems.extend(webhook_problems(lane.name(), monitor.progress()));
    }
    let ledgers = Manager::new(&api.service, Mode::Cached).map(|it| it.ledgers);
    problems.extend(ledgers.iter().flat_map(|it| it.iter()).flat_map(|it| ledger_problems(it)));
    problems.extend(api.gate.certificate_expires_ms().and_then(certificate_problem));
    Json(ManagerStatus { problems })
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
    let count = api.blocking(|manager| Ok(manager.snapshot.keys.len())).await.unwrap_or(0);
    keys.set(i64::try_from(count).unwrap_or(i64::MAX));
    registry.register("signing_keys", "Keys that are open; more than 1 during a rotation", keys);
    let unshared = Gauge::<i64>::default();
    unshared.set(api.sharing.health().problem.is_some().into());
    registry.register("settings_failing", "1 while the settings cannot be shared", unshared);
    let delivering = Gauge::<i64>::default();
    delivering.set(api.webhooks.is_delivering().into());
    registry.register("delivering", "Whether this process delivers the webhooks", delivering);
    register_webhooks(&mut registry, &api.webhooks.monitors());
    kanjo_http::server::register_limit_metrics(&mut registry, &api.limiter);
    metrics_response(&registry)
}

fn register_webhooks(registry: &mut Registry, monitors: &Monitors) {
    type ByName<T> = Family<[(&'static str, String); 1], T>;
    let [delivered, failures] = [(); 2].map(|()| ByName::<Counter>::default());
    let [failing, pending, parked] = [(); 3].map(|()| ByName::<Gauge>::default());
    for (name, (_, monitor)) in monitors {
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
