//! The REST API: its routes, their rights, and its OpenAPI document.

mod command;
mod customers;
mod fields;
mod holds;
mod lists;
mod monitoring;
mod payments;
mod statements;

use crate::idempotency::Receipt;
use crate::manager::Manager;
use crate::problem::{self, CODES};
use axum::Router;
use axum::routing::{get, post};
use command::REPLAYED_HEADER;
use kanjo_auth::routes::{Right, Routes, right_in};
use kanjo_auth::{Gate, Scope};
use kanjo_http::ApiError;
use kanjo_http::extract::{KEY_BYTES_MAX, KEY_HEADER};
use kanjo_http::openapi::Document;
use kanjo_limits::Limiter;
use std::sync::Arc;
use utoipa::OpenApi;
use utoipa::openapi::path::{Operation, ParameterBuilder, ParameterIn};
use utoipa::openapi::{HeaderBuilder, ObjectBuilder, RefOr, Response, Type};

const SUBMIT: Right = Right::Scope(Scope::Submit);
const FUND: Right = Right::Scope(Scope::Fund);
const READ: Right = Right::Scope(Scope::ReadAll);

/// The method, path and right of every route.
pub(crate) const ROUTES: Routes = &[
    ("GET", "/health/live", Right::Open),
    ("GET", "/health/ready", Right::Open),
    ("GET", "/v1/openapi.json", Right::Open),
    ("GET", "/docs", Right::Open),
    ("GET", "/metrics", Right::Scope(Scope::Monitor)),
    ("POST", "/v1/customers", SUBMIT),
    ("POST", "/v1/customers/{customer}", SUBMIT),
    ("POST", "/v1/customers/{customer}/close", SUBMIT),
    ("POST", "/v1/top-ups", FUND),
    ("POST", "/v1/withdrawals", FUND),
    ("POST", "/v1/payments", SUBMIT),
    ("POST", "/v1/refunds", SUBMIT),
    ("POST", "/v1/holds", SUBMIT),
    ("POST", "/v1/holds/{id}/capture", SUBMIT),
    ("POST", "/v1/holds/{id}/release", SUBMIT),
    ("GET", "/v1/customers", READ),
    ("GET", "/v1/customers/{customer}", READ),
    ("GET", "/v1/customers/{customer}/balances", READ),
    ("GET", "/v1/customers/{customer}/statement", READ),
    ("GET", "/v1/payments", READ),
    ("GET", "/v1/payments/{id}", READ),
    ("GET", "/v1/holds", READ),
    ("GET", "/v1/holds/{id}", READ),
    // Whoever got `outcome_unknown` must be able to resolve it.
    ("GET", "/v1/transactions/{id}", Right::Public),
];

/// The state of the handlers.
struct Api {
    manager: Manager,
    gate: Arc<Gate>,
    limiter: Arc<Limiter>,
    monitor: monitoring::Monitor,
}

impl Api {
    /// Runs `work` on a thread that may block. It runs to its end even if the client hangs up.
    async fn blocking<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Manager) -> T + Send + 'static,
    ) -> T {
        let api = self.clone();
        match tokio::task::spawn_blocking(move || work(&api.manager)).await {
            Ok(done) => done,
            // The connection closes, which unlike any response leaves the outcome open.
            Err(error) => std::panic::resume_unwind(Box::new(error)),
        }
    }
}

/// Returns the error for a transaction that has the fingerprint of a request, but not its shape.
fn unexpected(receipt: &Receipt) -> ApiError {
    problem::outcome_unknown(receipt.id, "the transaction has unexpected operations")
}

pub(crate) fn router(manager: Manager, gate: Arc<Gate>, limiter: Arc<Limiter>) -> Router {
    let api = Arc::new(Api { manager, gate, limiter, monitor: Default::default() });
    let document = document();
    let router = Router::new()
        .route("/health/live", get(monitoring::live))
        .route("/health/ready", get(monitoring::ready))
        .route("/metrics", get(monitoring::metrics))
        .route("/v1/customers", post(customers::create).get(customers::list))
        .route("/v1/customers/{customer}", post(customers::update).get(customers::get))
        .route("/v1/customers/{customer}/close", post(customers::close))
        .route("/v1/customers/{customer}/balances", get(customers::balances))
        .route("/v1/customers/{customer}/statement", get(statements::statement))
        .route("/v1/top-ups", post(payments::top_up))
        .route("/v1/withdrawals", post(payments::withdraw))
        .route("/v1/payments", post(payments::pay).get(payments::find))
        .route("/v1/payments/{id}", get(payments::get))
        .route("/v1/refunds", post(payments::refund))
        .route("/v1/holds", post(holds::place).get(holds::find))
        .route("/v1/holds/{id}", get(holds::get))
        .route("/v1/holds/{id}/capture", post(holds::capture))
        .route("/v1/holds/{id}/release", post(holds::release))
        .route("/v1/transactions/{id}", get(statements::outcome))
        .merge(document.routes());
    kanjo_http::refuse_unknown_parameters(router, &document)
        .route_layer(axum::middleware::from_fn_with_state(api.clone(), monitoring::count))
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
        (name = "payments", description = "Top-ups, payments, refunds and withdrawals."),
        (name = "holds", description = "Money that is held now and paid later."),
        (name = "monitoring", description = "Health probes and metrics."),
    ),
    paths(
        customers::create, customers::list, customers::get, customers::update, customers::close,
        customers::balances, statements::statement,
        payments::top_up, payments::withdraw, payments::pay, payments::refund, payments::get,
        payments::find, statements::outcome,
        holds::place, holds::capture, holds::release, holds::get, holds::find,
        monitoring::live, monitoring::ready, monitoring::metrics,
    ),
    components(schemas(kanjo_api::TokenRef))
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
        item.post.iter_mut().for_each(document_command);
    }
    Document::new(annotated, CODES, |method, path| right_in(ROUTES, method, path).ok())
}

fn add_statuses(operation: &mut Operation, statuses: &[u16]) {
    let responses = statuses.iter().map(|status| (status.to_string(), Response::new("").into()));
    operation.responses.responses.extend(responses);
}

/// Adds what every [`command::Command`] has: its headers and its errors.
fn document_command(operation: &mut Operation) {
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
    add_statuses(operation, &[408, 413, 415, 422]);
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
