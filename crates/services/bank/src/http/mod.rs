//! The HTTP API of the bank link: its routes, their rights, and its OpenAPI document.
//!
//! A scope admits a request. What its person may then read and do is in the settings.

mod files;
mod monitoring;
mod requests;

use crate::bank::Bank;
use crate::problem::{CODES, Result};
use axum::Router;
use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::routing::{get, post};
use kanjo_auth::routes::{Right, Routes, right_in};
use kanjo_auth::{Denial, Gate, Principal, Scope, client_of};
use kanjo_http::ApiError;
use kanjo_http::openapi::Document;
use kanjo_limits::Limiter;
use std::sync::Arc;
use tokio::sync::Semaphore;
use utoipa::OpenApi;

/// The longest that a query waits for a request to end.
pub(crate) const WAIT_SECONDS_MAX: u64 = 10;
/// Maximum size of a JSON body, in bytes.
pub(crate) const BODY_BYTES_MAX: usize = 4 << 10;
/// Maximum number of files that are read or written at a time. Each can take much memory.
const FILES_MAX: usize = 4;

const SUBMIT: Right = Right::Scope(Scope::Submit);

/// The method, path and right of every route.
pub(crate) const ROUTES: Routes = &[
    ("GET", "/health/live", Right::Open),
    ("GET", "/health/ready", Right::Open),
    ("GET", "/v1/openapi.json", Right::Open),
    ("GET", "/docs", Right::Open),
    ("GET", "/metrics", Right::Scope(Scope::Monitor)),
    ("GET", "/v1/status", Right::Public),
    ("POST", "/v1/companies/{company}/issues", SUBMIT),
    ("POST", "/v1/companies/{company}/redemptions", SUBMIT),
    ("POST", "/v1/companies/{company}/files", SUBMIT),
    ("GET", "/v1/companies/{company}/requests", Right::Public),
    ("GET", "/v1/companies/{company}/accounts/{account}/statement", Right::Public),
    ("GET", "/v1/requests/{id}", Right::Public),
    ("GET", "/v1/requests/{id}/status-report", Right::Public),
    ("POST", "/v1/requests/{id}/approve", SUBMIT),
    ("POST", "/v1/requests/{id}/cancel", SUBMIT),
    ("POST", "/v1/reconciliations", SUBMIT),
    ("GET", "/v1/reconciliations/{date}", Right::Public),
];

/// The state of the handlers.
struct Api {
    bank: Arc<Bank>,
    gate: Arc<Gate>,
    limiter: Arc<Limiter>,
    files: Arc<Semaphore>,
}

/// Runs `work` on a thread that may block. It runs to its end even if the client hangs up.
pub(crate) async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    match tokio::task::spawn_blocking(work).await {
        Ok(done) => done,
        // The connection closes, which unlike any response leaves the outcome open.
        Err(error) => std::panic::resume_unwind(Box::new(error)),
    }
}

/// The person who makes a request.
struct Caller {
    api: Arc<Api>,
    person: String,
}

impl FromRequestParts<Arc<Api>> for Caller {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, api: &Arc<Api>) -> Result<Self> {
        // A proxy could name the maker in one request and the checker in the next.
        let principal = parts.extensions.get::<Principal>().filter(|it| it.via().is_none());
        let name = principal.and_then(Principal::name).ok_or(Denial::NoCredential)?;
        Ok(Self { api: api.clone(), person: client_of(name).to_owned() })
    }
}

impl Caller {
    async fn run<T: Send + 'static>(
        self,
        work: impl FnOnce(&Bank, &str) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        blocking(move || work(&self.api.bank, &self.person)).await
    }
}

pub(crate) fn router(bank: Arc<Bank>, gate: Arc<Gate>, limiter: Arc<Limiter>) -> Router {
    let router = Router::new()
        .route("/health/live", get(monitoring::live))
        .route("/health/ready", get(monitoring::ready))
        .route("/metrics", get(monitoring::metrics))
        .route("/v1/status", get(monitoring::status))
        .route("/v1/companies/{company}/issues", post(requests::issue))
        .route("/v1/companies/{company}/redemptions", post(requests::redeem))
        .route("/v1/companies/{company}/files", post(files::import))
        .route("/v1/companies/{company}/requests", get(requests::list))
        .route("/v1/companies/{company}/accounts/{account}/statement", get(files::statement))
        .route("/v1/requests/{id}", get(requests::get))
        .route("/v1/requests/{id}/status-report", get(files::status_report))
        .route("/v1/requests/{id}/approve", post(requests::approve))
        .route("/v1/requests/{id}/cancel", post(requests::cancel))
        .route("/v1/reconciliations", post(monitoring::reconcile))
        .route("/v1/reconciliations/{date}", get(monitoring::daily_report))
        .merge(Document::routes(document));
    kanjo_http::refuse_unknown_parameters(router, &document())
        .fallback(async || ApiError::from(Denial::Path))
        .with_state(Arc::new(Api {
            bank,
            gate,
            limiter,
            files: Arc::new(Semaphore::new(FILES_MAX)),
        }))
}

#[derive(OpenApi)]
#[openapi(
    info(
        title = "Kanjo bank link",
        description = "Turns a company's deposits into tokens and back, and pays its files. Amounts are decimal strings. \
            Status 200 means that a request is durably accepted; its `state` says how far it has got.",
    ),
    tags(
        (name = "requests", description = "Issues, redemptions and their approval."),
        (name = "files", description = "Payment files, status reports and statements."),
        (name = "monitoring", description = "Reconciliation, status, health probes and metrics."),
    ),
    paths(
        requests::issue, requests::redeem, requests::list, requests::get, requests::approve,
        requests::cancel, files::import, files::status_report, files::statement,
        monitoring::reconcile, monitoring::daily_report, monitoring::status, monitoring::live,
        monitoring::ready, monitoring::metrics,
    )
)]
struct Annotations;

fn document() -> Document {
    Document::new(Annotations::openapi(), CODES, |method, path| right_in(ROUTES, method, path).ok())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    fn documents() -> [(String, String, Routes); 2] {
        let path = |file| format!("{}/../../../{file}", env!("CARGO_MANIFEST_DIR"));
        let core = (crate::reference::http::document(), crate::reference::http::ROUTES);
        [
            (path("spec/openapi-bank.json"), document().to_json(), ROUTES),
            (path("spec/openapi-core-bank.json"), core.0.to_json(), core.1),
        ]
    }

    #[test]
    fn the_committed_documents_are_current_and_have_every_route() {
        for (path, text, routes) in documents() {
            let is_current = std::fs::read_to_string(&path).is_ok_and(|it| it == text);
            assert!(is_current, "{path} is out of date: run `cargo xtask vectors`");
            let json: serde_json::Value = serde_json::from_str(&text).unwrap();
            let paths = json["paths"].as_object().unwrap().keys().map(String::as_str);
            let documented: BTreeSet<_> =
                paths.filter(|it| !it.starts_with("/v1/admin/")).collect();
            assert_eq!(documented, routes.iter().map(|route| route.1).collect());
        }
    }

    #[test]
    #[ignore = "writes spec/openapi-bank.json and spec/openapi-core-bank.json: cargo xtask vectors"]
    fn write_openapi() {
        documents().iter().for_each(|(path, text, _)| std::fs::write(path, text).unwrap());
    }
}
