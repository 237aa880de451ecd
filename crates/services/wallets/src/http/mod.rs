//! The REST API: its routes, their rights, and its OpenAPI document.

mod actions;
mod api_keys;
mod batches;
mod command;
mod crossings;
pub(crate) mod cursors;
mod customers;
mod deliveries;
mod dry_runs;
pub(crate) mod events;
mod exchanges;
mod failures;
mod fields;
mod holds;
mod lists;
mod monitoring;
mod movements;
mod pages;
mod payee_names;
mod payment_requests;
mod payments;
mod refunds;
mod repayments;
mod schedules;
mod settings;
mod splits;
mod statements;
mod uncancellable;
mod webhooks;

use crate::idempotency::Receipt;
use crate::manager::{Manager, Mode};
use crate::problem::{self, CODES};
use crate::service::Service;
use crate::shared::Sharing;
use crate::webhooks::Roster;
use axum::Router;
use axum::extract::{MatchedPath, Request, State};
use axum::middleware::Next;
use axum::response::IntoResponse as _;
use axum::routing::{get, post};
use command::REPLAYED_HEADER;
use kanjo_auth::routes::{ADMIN_PREFIX, Right, Routes, right_in};
use kanjo_auth::{Gate, Principal, Scope};
use kanjo_http::extract::{KEY_BYTES_MAX, KEY_HEADER};
use kanjo_http::openapi::Document;
use kanjo_http::{ApiError, QueryRules};
use kanjo_limits::Limiter;
use kanjo_types::Record;
use std::sync::Arc;
use utoipa::OpenApi;
use utoipa::openapi::path::{Operation, ParameterBuilder, ParameterIn};
use utoipa::openapi::{HeaderBuilder, ObjectBuilder, RefOr, Response, Type};

const SUBMIT: Right = Right::Scope(Scope::Submit);
const FUND: Right = Right::Scope(Scope::Fund);
const ADMINISTER: Right = Right::Scope(Scope::Administer);
const READ: Right = Right::Scope(Scope::ReadAll);

/// The method, path and right of every route.
pub(crate) const ROUTES: Routes = &[
    ("GET", "/health/live", Right::Open),
    ("GET", "/health/ready", Right::Open),
    ("GET", "/v1/openapi.json", Right::Open),
    ("GET", "/docs", Right::Open),
    ("GET", "/metrics", Right::Scope(Scope::Monitor)),
    ("GET", "/v1/status", Right::Scope(Scope::Monitor)),
    ("POST", "/v1/customers", SUBMIT),
    ("POST", "/v1/customers/{customer}", SUBMIT),
    ("POST", "/v1/customers/{customer}/close", SUBMIT),
    ("POST", "/v1/bank", FUND),
    ("POST", "/v1/customers/{customer}/payee-name", SUBMIT),
    ("POST", "/v1/customers/{customer}/payee-name/erase", SUBMIT),
    ("POST", "/v1/top-ups", FUND),
    ("POST", "/v1/withdrawals", FUND),
    ("POST", "/v1/payments", SUBMIT),
    ("POST", "/v1/refunds", SUBMIT),
    ("POST", "/v1/holds", SUBMIT),
    ("POST", "/v1/holds/{id}/capture", SUBMIT),
    ("POST", "/v1/holds/{id}/release", SUBMIT),
    ("POST", "/v1/holds/{id}/increase", SUBMIT),
    ("POST", "/v1/holds/{id}/decrease", SUBMIT),
    ("POST", "/v1/holds/{id}/extend", SUBMIT),
    ("POST", "/v1/splits", SUBMIT),
    ("POST", "/v1/splits/{id}/refund", SUBMIT),
    ("POST", "/v1/customers/{customer}/repay", SUBMIT),
    ("POST", "/v1/batches", SUBMIT),
    ("POST", "/v1/exchanges", SUBMIT),
    ("POST", "/v1/schedules", SUBMIT),
    ("POST", "/v1/schedules/{id}/cancel", SUBMIT),
    ("POST", "/v1/payment-requests", SUBMIT),
    ("POST", "/v1/payment-requests/{id}/pay", SUBMIT),
    ("POST", "/v1/payment-requests/{id}/cancel", SUBMIT),
    ("POST", "/v1/freezes", ADMINISTER),
    ("POST", "/v1/freezes/{id}/lift", ADMINISTER),
    ("POST", "/v1/chargebacks", ADMINISTER),
    ("GET", "/v1/actions/{id}", ADMINISTER),
    ("POST", "/v1/webhooks", ADMINISTER),
    ("POST", "/v1/webhooks/{name}", ADMINISTER),
    ("POST", "/v1/webhooks/{name}/remove", ADMINISTER),
    ("POST", "/v1/webhooks/{name}/rotate-secret", ADMINISTER),
    ("POST", "/v1/webhooks/{name}/retire-secrets", ADMINISTER),
    ("POST", "/v1/webhooks/{name}/replay", ADMINISTER),
    ("GET", "/v1/admin/credentials", ADMINISTER),
    ("POST", "/v1/admin/credentials", ADMINISTER),
    ("POST", "/v1/admin/credentials/{name}/revoke", ADMINISTER),
    // Repeated dry runs would find any balance.
    ("POST", "/v1/dry-runs/payments", READ),
    ("POST", "/v1/dry-runs/splits", READ),
    ("POST", "/v1/dry-runs/holds", READ),
    ("POST", "/v1/dry-runs/refunds", READ),
    ("POST", "/v1/dry-runs/exchanges", READ),
    ("GET", "/v1/customers", READ),
    ("GET", "/v1/customers/{customer}", READ),
    ("GET", "/v1/customers/{customer}/balances", READ),
    ("GET", "/v1/customers/{customer}/statement", READ),
    ("GET", "/v1/customers/{customer}/payee-name", READ),
    ("GET", "/v1/payments", READ),
    ("GET", "/v1/payments/{id}", READ),
    ("GET", "/v1/holds", READ),
    ("GET", "/v1/holds/{id}", READ),
    ("GET", "/v1/schedules", READ),
    ("GET", "/v1/schedules/{id}", READ),
    ("GET", "/v1/payment-requests/{id}", READ),
    ("GET", "/v1/events", READ),
    ("GET", "/v1/webhooks", READ),
    ("GET", "/v1/webhooks/{name}", READ),
    ("GET", "/v1/webhooks/{name}/deliveries", READ),
    ("GET", "/v1/webhooks/{name}/parked", READ),
    // Whoever got `outcome_unknown` must be able to resolve it.
    ("GET", "/v1/transactions/{id}", Right::Public),
];

/// The state of the handlers.
struct Api {
    service: Arc<Service>,
    sharing: Arc<Sharing>,
    webhooks: Arc<Roster>,
    gate: Arc<Gate>,
    limiter: Arc<Limiter>,
    monitor: monitoring::Monitor,
    /// Bounds the time that commands wait. One whose client leaves meanwhile is dropped.
    commands: Arc<kanjo_limits::Throttle>,
    query_rules: QueryRules,
}

/// Returns the result of a task. If that has panicked, the connection closes, which unlike any
/// response leaves the outcome open.
async fn finish<T>(task: tokio::task::JoinHandle<T>) -> T {
    task.await.unwrap_or_else(|error| std::panic::resume_unwind(Box::new(error)))
}

impl Api {
    /// Works like [`Api::blocking`], on the ledger that has what `work` is about.
    async fn routed<T: Send + 'static>(
        &self,
        work: impl Fn(&Manager) -> problem::Result<T> + Send + 'static,
    ) -> problem::Result<T> {
        self.blocking(move |manager| manager.routed(work)).await
    }

    /// Runs `work` on a thread that may block. It runs to its end even if the client hangs up.
    async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Manager) -> problem::Result<T> + Send + 'static,
    ) -> problem::Result<T> {
        let service = self.service.clone();
        finish(tokio::task::spawn_blocking(move || work(&Manager::new(&service, Mode::Blocking)?)))
            .await
    }
}

/// Returns the error for a transaction that has the fingerprint of a request, but not its shape.
fn unexpected(receipt: &Receipt) -> ApiError {
    problem::outcome_unknown(receipt.id, "the transaction has unexpected operations")
}

impl Manager {
    /// Returns the row that `select` picks among those that a transaction wrote.
    fn row_written<T>(
        &self,
        receipt: &Receipt,
        select: impl FnMut(Record) -> Option<T>,
    ) -> problem::Result<T> {
        let rows = self.node()?.transaction(receipt.id).map_err(problem::of_query)?.rows;
        rows.into_iter().find_map(select).ok_or_else(|| unexpected(receipt))
    }
}

pub(crate) fn router(
    service: Arc<Service>,
    sharing: Arc<Sharing>,
    webhooks: Arc<Roster>,
    gate: Arc<Gate>,
    limiter: Arc<Limiter>,
) -> Router {
    let (monitor, commands) = Default::default();
    let query_rules = QueryRules::of(&document());
    let api = Api { service, sharing, webhooks, gate, limiter, monitor, commands, query_rules };
    routes(Arc::new(api))
}

/// Applies the checks that all routes have, and counts the response.
async fn serve(
    State(api): State<Arc<Api>>,
    request: Request,
    next: Next,
) -> axum::response::Response {
    let (method, route) =
        (request.method().clone(), request.extensions().get::<MatchedPath>().cloned());
    let route = route.as_ref().map_or("", MatchedPath::as_str);
    let mut checked = api.query_rules.check(&request);
    if checked.is_ok()
        && !api.sharing.is_current()
        && let Some(client) = request.extensions().get::<Principal>().cloned()
    {
        checked = api.require_current(&client, method.is_safe().then_some(route)).await;
    }
    let response = match checked {
        Ok(()) => next.run(request).await,
        Err(refusal) => refusal.into_response(),
    };
    api.monitor.count(&method, route, &response);
    response
}

fn routes(api: Arc<Api>) -> Router {
    let router = Router::new()
        .route("/health/live", get(monitoring::live))
        .route("/health/ready", get(monitoring::ready))
        .route("/metrics", get(monitoring::metrics))
        .route("/v1/status", get(monitoring::status))
        .route("/v1/customers", post(customers::create).get(customers::list))
        .route("/v1/customers/{customer}", post(customers::update).get(customers::get))
        .route("/v1/customers/{customer}/close", post(customers::close))
        .route("/v1/bank", post(customers::set_bank))
        .route("/v1/customers/{customer}/repay", post(repayments::create))
        .route("/v1/customers/{customer}/balances", get(customers::balances))
        .route("/v1/customers/{customer}/statement", get(statements::statement))
        .route("/v1/customers/{customer}/payee-name", post(payee_names::set).get(payee_names::get))
        .route("/v1/customers/{customer}/payee-name/erase", post(payee_names::erase))
        .route("/v1/top-ups", post(payments::top_up))
        .route("/v1/withdrawals", post(payments::withdraw))
        .route("/v1/payments", post(payments::pay).get(movements::find))
        .route("/v1/payments/{id}", get(movements::get))
        .route("/v1/refunds", post(refunds::create))
        .route("/v1/holds", post(holds::place).get(holds::find))
        .route("/v1/holds/{id}", get(holds::get))
        .route("/v1/holds/{id}/capture", post(holds::capture))
        .route("/v1/holds/{id}/release", post(holds::release))
        .route("/v1/holds/{id}/increase", post(holds::increase))
        .route("/v1/holds/{id}/decrease", post(holds::decrease))
        .route("/v1/holds/{id}/extend", post(holds::extend))
        .route("/v1/splits", post(splits::create))
        .route("/v1/splits/{id}/refund", post(refunds::refund_split))
        .route("/v1/batches", post(batches::create))
        .route("/v1/freezes", post(actions::freeze))
        .route("/v1/freezes/{id}/lift", post(actions::lift))
        .route("/v1/chargebacks", post(actions::chargeback))
        .route("/v1/actions/{id}", get(actions::get))
        .route("/v1/events", get(events::list))
        .route("/v1/webhooks", get(webhooks::list).post(webhooks::create))
        .route("/v1/webhooks/{name}", get(webhooks::get).post(webhooks::update))
        .route("/v1/webhooks/{name}/remove", post(webhooks::remove))
        .route("/v1/webhooks/{name}/rotate-secret", post(webhooks::rotate_secret))
        .route("/v1/webhooks/{name}/retire-secrets", post(webhooks::retire_secrets))
        .route("/v1/webhooks/{name}/deliveries", get(deliveries::deliveries))
        .route("/v1/webhooks/{name}/parked", get(deliveries::parked))
        .route("/v1/webhooks/{name}/replay", post(deliveries::replay))
        .route("/v1/admin/credentials", get(api_keys::list).post(api_keys::create))
        .route("/v1/admin/credentials/{name}/revoke", post(api_keys::revoke))
        .route("/v1/exchanges", post(exchanges::create))
        .route("/v1/schedules", post(schedules::create).get(schedules::find))
        .route("/v1/schedules/{id}", get(schedules::get))
        .route("/v1/schedules/{id}/cancel", post(schedules::cancel))
        .route("/v1/payment-requests", post(payment_requests::create))
        .route("/v1/payment-requests/{id}", get(payment_requests::get))
        .route("/v1/payment-requests/{id}/pay", post(payment_requests::pay))
        .route("/v1/payment-requests/{id}/cancel", post(payment_requests::cancel))
        .route("/v1/dry-runs/payments", post(dry_runs::payment))
        .route("/v1/dry-runs/splits", post(dry_runs::split))
        .route("/v1/dry-runs/holds", post(dry_runs::hold))
        .route("/v1/dry-runs/refunds", post(dry_runs::refund))
        .route("/v1/dry-runs/exchanges", post(dry_runs::exchange))
        .route("/v1/transactions/{id}", get(statements::outcome))
        .merge(Document::routes(document));
    router
        // One layer for all checks: axum clones the inner layers of each on every request.
        .route_layer(axum::middleware::from_fn_with_state(api.clone(), serve))
        .fallback(async || ApiError::from(kanjo_auth::Denial::Path))
        .with_state(api)
}

#[derive(OpenApi)]
#[openapi(
    info(
        title = "Kanjo Wallets Manager",
        description = "Customers, payments, holds and refunds as plain REST; the manager holds the keys. \
            Amounts are decimal strings. Status 200 means that the change is final on the ledger. \
            Give every POST an `Idempotency-Key`, and repeat it after a 429, a 503 or a lost connection.",
    ),
    tags(
        (name = "customers", description = "Customers, their balances and their statements."),
        (name = "payments", description = "Top-ups, payments, splits, batches, exchanges, refunds and withdrawals."),
        (name = "holds", description = "Money that is held now and paid later."),
        (name = "schedules", description = "One-off payments and standing orders that the ledger makes."),
        (name = "payment requests", description = "Invoices that expire and can be paid once."),
        (name = "actions", description = "Freezes and chargebacks, which may need a second officer."),
        (name = "events", description = "What has happened, and its delivery to webhooks."),
        (name = "dry runs", description = "The fee and the outcome that a request would have. A refusal \
            is the same problem as for the request itself."),
        (name = "access", description = "The API keys of the manager's clients."),
        (name = "monitoring", description = "Health probes and metrics."),
    ),
    paths(
        customers::create, customers::list, customers::get, customers::update, customers::close,
        customers::set_bank, customers::balances, repayments::create, statements::statement,
        payee_names::set, payee_names::erase, payee_names::get,
        payments::top_up, payments::withdraw, payments::pay, refunds::create, movements::get,
        movements::find, splits::create, exchanges::create, statements::outcome,
        refunds::refund_split, batches::create,
        actions::freeze, actions::lift, actions::chargeback, actions::get,
        events::list, webhooks::list, webhooks::get, webhooks::create, webhooks::update,
        webhooks::remove, webhooks::rotate_secret, webhooks::retire_secrets,
        deliveries::deliveries, deliveries::parked, deliveries::replay,
        api_keys::list, api_keys::create, api_keys::revoke,
        holds::place, holds::capture, holds::release, holds::get, holds::find,
        holds::increase, holds::decrease, holds::extend,
        schedules::create, schedules::cancel, schedules::get, schedules::find,
        payment_requests::create, payment_requests::pay, payment_requests::cancel,
        payment_requests::get,
        dry_runs::payment, dry_runs::split, dry_runs::hold, dry_runs::refund, dry_runs::exchange,
        monitoring::live, monitoring::ready, monitoring::metrics, monitoring::status,
    ),
    components(schemas(kanjo_api::TokenRef, kanjo_api::payments::MovementKind, events::RestoreNotice))
)]
struct Annotations;

/// Returns the OpenAPI document of the Wallets Manager.
fn document() -> Document {
    let mut annotated = Annotations::openapi();
    for (path, item) in &mut annotated.paths.paths {
        for operation in [&mut item.get, &mut item.post].into_iter().flatten() {
            if path.starts_with("/v1/") {
                add_statuses(operation, &[404]);
            }
        }
        if let Some(post) = &mut item.post {
            add_statuses(post, &[408, 413, 415, 422]);
            let off_ledger = [dry_runs::PATH_PREFIX, "/v1/webhooks", ADMIN_PREFIX];
            if !off_ledger.iter().any(|prefix| path.starts_with(prefix)) {
                document_idempotency(post);
            }
            if CROSSING_PATHS.contains(&path.as_str()) {
                document_crossing(post, path == "/v1/splits");
            }
        }
    }
    Document::new(annotated, CODES, |method, path| right_in(ROUTES, method, path).ok())
}

fn add_statuses(operation: &mut Operation, statuses: &[u16]) {
    let responses = statuses.iter().map(|status| (status.to_string(), Response::new("").into()));
    operation.responses.responses.extend(responses);
}

/// The routes whose payments can leave for another ledger.
const CROSSING_PATHS: [&str; 9] = [
    "/v1/payments",
    "/v1/top-ups",
    "/v1/withdrawals",
    "/v1/refunds",
    "/v1/holds/{id}/capture",
    "/v1/splits",
    "/v1/splits/{id}/refund",
    "/v1/batches",
    "/v1/payment-requests/{id}/pay",
];

/// Adds the responses that only several ledgers cause. They have the body of a success.
fn document_crossing(operation: &mut Operation, has_parts: bool) {
    let responses = &mut operation.responses.responses;
    let Some(RefOr::T(success)) = responses.get("200").cloned() else { return };
    let pending = ("202", "The payer has paid, and the payee's ledger has not answered yet.");
    let returned = ("207", "The ledgers of some payees have sent their parts back.");
    for (status, description) in [pending].into_iter().chain(has_parts.then_some(returned)) {
        let mut response = success.clone();
        description.clone_into(&mut response.description);
        responses.insert(status.to_owned(), response.into());
    }
}

/// Adds the headers of a request that changes the ledger.
fn document_idempotency(operation: &mut Operation) {
    let text = || ObjectBuilder::new().schema_type(Type::String);
    let key = ParameterBuilder::new()
        .name(KEY_HEADER)
        .parameter_in(ParameterIn::Header)
        .description(Some(
            "A unique value, such as a UUID. Within the ledger's idempotency window, 24 hours by default, \
             a repeat of the request has no effect and gets the first response, also if that was a \
             recorded failure. Any other request of this client with the same value gets 422.",
        ))
        .schema(Some(text().min_length(Some(1)).max_length(Some(KEY_BYTES_MAX)).pattern(Some("^[!-~]+$"))));
    operation.parameters.get_or_insert_default().push(key.build().into());
    if let Some(RefOr::T(success)) = operation.responses.responses.get_mut("200") {
        let replayed = HeaderBuilder::new()
            .schema(Some(text().enum_values(Some(["true"]))))
            .description(Some(
                "Present if an earlier request with this `Idempotency-Key` got this response.",
            ));
        success.headers.insert(REPLAYED_HEADER.to_owned(), replayed.build().into());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::Value;
    use std::collections::BTreeSet;

    const FILE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../spec/openapi-wallets.json");

    #[test]
    fn the_committed_document_is_current() {
        let is_current = std::fs::read_to_string(FILE).is_ok_and(|it| it == document().to_json());
        assert!(is_current, "spec/openapi-wallets.json is out of date: run `cargo xtask vectors`");
    }

    #[test]
    #[ignore = "writes spec/openapi-wallets.json: cargo xtask vectors"]
    fn write_openapi() {
        std::fs::write(FILE, document().to_json()).unwrap();
    }

    #[test]
    fn the_document_has_exactly_the_routes_of_the_table() {
        let json: Value = serde_json::from_str(&document().to_json()).unwrap();
        let paths = json["paths"].as_object().unwrap().iter();
        let documented = paths.flat_map(|(path, item)| {
            item.as_object()
                .unwrap()
                .keys()
                .map(move |method| format!("{} {path}", method.to_uppercase()))
        });
        let routes = ROUTES.iter().map(|(method, path, _)| format!("{method} {path}"));
        assert_eq!(documented.collect::<BTreeSet<_>>(), routes.collect());
    }
}
