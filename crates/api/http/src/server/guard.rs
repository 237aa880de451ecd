//! The middleware that puts every request of a server through its [`Gate`].

use super::limits::{enforce, throttle_denial};
use crate::{ApiError, Withheld};
use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::header;
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use futures_util::StreamExt as _;
use kanjo_auth::{Denial, Gate, Pass, Peer, routes};
use std::sync::Arc;
use std::time::Duration;

/// Interval at which the credential of an idle stream is checked again.
const RECHECK_INTERVAL: Duration = Duration::from_secs(1);

fn denied(gate: &Gate, denial: Denial, path: &str) -> Response {
    let allow = || [(header::ALLOW, routes::methods_of(gate.routes(), path))];
    let allow = (denial == Denial::Method).then(allow);
    (allow, ApiError::from(denial)).into_response()
}

/// Admits or refuses a request. Handlers find the [`kanjo_auth::Principal`] in its extensions.
pub(crate) async fn guard(State(gate): State<Arc<Gate>>, request: Request, next: Next) -> Response {
    let (mut parts, body) = request.into_parts();
    // The accept loop adds the peer to every request.
    let peer = parts.extensions.remove::<Peer>().ok_or(Denial::NoCredential);
    let pass = match peer.and_then(|peer| gate.admit(&mut parts, &peer)) {
        Ok(pass) if pass.is_administrative() => record_intent(pass).await,
        other => other,
    };
    let mut pass = match pass {
        Ok(pass) => pass,
        Err(denial) => {
            let response = denied(&gate, denial, parts.uri.path());
            return throttle_denial(parts, response).await;
        }
    };
    let response = enforce(Request::from_parts(parts, body), next).await;
    let is_refusal = response.extensions().get::<Withheld>().is_some();
    pass.record_response(response.status().as_u16(), is_refusal);
    let media_type = response.headers().get(header::CONTENT_TYPE);
    match media_type.is_some_and(|it| it.as_bytes().starts_with(b"text/event-stream")) {
        true => response.map(|events| while_valid(events, pass)),
        false => response,
    }
}

async fn record_intent(pass: Pass) -> Result<Pass, Denial> {
    let recorded = tokio::task::spawn_blocking(move || pass.record_intent().map(|()| pass));
    recorded.await.unwrap_or(Err(Denial::AuditUnavailable))
}

/// Ends a stream as soon as its credential is revoked, expires or changes.
fn while_valid(events: Body, pass: Pass) -> Body {
    let state = (events.into_data_stream(), pass);
    Body::from_stream(futures_util::stream::unfold(state, |(mut events, pass)| async move {
        loop {
            let next = tokio::time::timeout(RECHECK_INTERVAL, events.next()).await;
            match next {
                _ if !pass.is_valid() => return None,
                Ok(next) => return next.map(|chunk| (chunk, (events, pass))),
                Err(_) => {}
            }
        }
    }))
}
