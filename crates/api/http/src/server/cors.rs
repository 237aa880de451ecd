//! Cross-origin resource sharing (CORS) for the web pages that the operator has allowed.
//!
//! These headers only tell a browser what a page may read. The [`Gate`] refuses the requests of all
//! other pages, and an allowed page needs a credential like any other client.

use axum::http::{HeaderName, Method, header};
use axum::routing::MethodRouter;
use kanjo_api::AT_LEAST_HEADER;
use kanjo_api::timeline::TIMELINE_HEADER;
use kanjo_auth::Gate;
use std::time::Duration;
use tower_http::cors::{AllowOrigin, CorsLayer};

/// How long a browser may cache the response to a preflight request.
const PREFLIGHT_MAX_AGE: Duration = Duration::from_secs(600);

/// Answers preflight requests and adds the CORS headers, unless no origin is allowed. This must be
/// the outermost layer: a preflight has no credential, and a page must be able to read a refusal.
pub(crate) fn allow_origins(router: MethodRouter, gate: &Gate) -> MethodRouter {
    if gate.origins().is_empty() {
        return router;
    }
    let own = [AT_LEAST_HEADER, "last-event-id", "idempotency-key"].map(HeaderName::from_static);
    let timeline = HeaderName::from_static(TIMELINE_HEADER);
    let headers =
        [header::AUTHORIZATION, header::CONTENT_TYPE, timeline.clone()].into_iter().chain(own);
    let cors = CorsLayer::new()
        .allow_origin(AllowOrigin::list(gate.origins().iter().cloned()))
        .allow_methods([Method::GET, Method::POST])
        .allow_headers(headers.collect::<Vec<_>>())
        .expose_headers([header::RETRY_AFTER, header::CONTENT_DISPOSITION, timeline])
        .max_age(PREFLIGHT_MAX_AGE);
    router.layer(cors)
}
