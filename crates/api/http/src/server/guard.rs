//! Puts every request of a server through its [`Gate`] and its limits, and then to its handler.

use super::demultiplexer::Demultiplexer;
use super::limits::{enforce, is_submission, refuse_early, throttle_denial};
use super::sessions::{SessionClaim, Sessions, Standing, Verdict};
use super::upgrade::Upgrade;
use crate::{ApiError, Withheld};
use axum::Router;
use axum::body::Body;
use axum::extract::Request;
use axum::http::request::Parts;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use futures_util::StreamExt as _;
use futures_util::future::BoxFuture;
use hyper::service::Service as _;
use hyper_util::service::TowerToHyperService;
use kanjo_auth::session::{SIGN_IN_PATH, SIGN_UP_PATH};
use kanjo_auth::{
    Denial, Gate, ON_BEHALF_OF_HEADER, Pass, Peer, Principal, SERVICE_HEADER, challenge, routes,
};
use kanjo_types::outcome::Refusal;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Interval at which the credential of an idle stream is checked again.
const RECHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The handlers of a server.
pub struct Handlers {
    router: TowerToHyperService<Router>,
    submit: Option<Box<dyn Fn(Request) -> BoxFuture<'static, Response> + Send + Sync>>,
}

impl From<Router> for Handlers {
    fn from(router: Router) -> Self {
        Self { router: TowerToHyperService::new(router), submit: None }
    }
}

impl Handlers {
    /// Gives every admitted `POST /v1/transactions` to `submit` and not to the router, whose
    /// matching, layers and extractors would cost more than executing a payment.
    #[must_use]
    pub fn with_submit<F: Future<Output = Response> + Send + 'static>(
        self,
        submit: impl Fn(Request) -> F + Send + Sync + 'static,
    ) -> Self {
        Self { submit: Some(Box::new(move |request| Box::pin(submit(request)))), ..self }
    }

    pub(super) fn call(&self, request: Request) -> BoxFuture<'static, Response> {
        if let Some(submit) = self.submit.as_ref().filter(|_| is_submission(&request)) {
            return submit(request);
        }
        let routed = self.router.call(request);
        Box::pin(async {
            let Ok(response) = routed.await;
            response
        })
    }
}

/// A server's handlers, with what protects them.
pub(crate) struct Guard {
    gate: Arc<Gate>,
    pub(super) handlers: Arc<Handlers>,
    sessions: Sessions,
}

/// Admits or refuses a request. Handlers find the [`kanjo_auth::Principal`] in its extensions.
pub(crate) async fn guard(guard: Arc<Guard>, request: Request) -> Response {
    let (mut parts, body) = request.into_parts();
    let demultiplexer = Demultiplexer::of(&guard, &parts);
    let opens_stream = demultiplexer.map(|it| parts.extensions.insert(it)).is_some();
    let upgrade = Upgrade::offer(&guard, &mut parts);
    // The accept loop adds the peer to every request.
    let peer = parts.extensions.remove::<Peer>();
    let admit = |peer| guard.gate.admit(&mut parts, &peer);
    let pass = match peer.ok_or(Denial::NoCredential).and_then(admit) {
        Ok(pass) if pass.is_administrative() => record_intent(pass).await,
        other => other,
    };
    if matches!(pass, Ok(_) | Err(Denial::SessionRoute))
        && let Some(claim) = SessionClaim::of(&parts)
    {
        // Boxed, so that other requests do not pay for the size of this future.
        return Box::pin(guard.serve_session(claim, pass, parts, body)).await;
    }
    let mut pass = match pass {
        Ok(pass) => pass,
        Err(denial) => return Box::pin(guard.deny(parts, denial)).await,
    };
    let proof = peer.and_then(|peer| guard.gate.respond_to_challenge(&parts, &peer));
    let mut response = enforce(Request::from_parts(parts, body), &guard.handlers).await;
    if let Some(proof) = proof {
        response.headers_mut().insert(challenge::HEADER, proof);
    }
    record(&mut pass, &response);
    if let Some(cell) = upgrade {
        cell.get_or_init(|| pass);
        return response;
    }
    let media_type = response.headers().get(header::CONTENT_TYPE);
    let has_events = media_type.is_some_and(|it| it.as_bytes().starts_with(b"text/event-stream"));
    match has_events || (opens_stream && response.status().is_success()) {
        true => response.map(|events| while_valid(events, pass)),
        false => response,
    }
}

impl Guard {
    /// Creates the guard of `handlers`, which it also uses to have passkey sessions verified.
    pub(crate) fn new(gate: Arc<Gate>, handlers: Handlers) -> Self {
        let handlers = Arc::new(handlers);
        Self { gate, sessions: Sessions::new(handlers.clone()), handlers }
    }

    async fn deny(&self, request: Parts, denial: Denial) -> Response {
        let allow =
            || [(header::ALLOW, routes::methods_of(self.gate.routes(), request.uri.path()))];
        let allow = (denial == Denial::Method).then(allow);
        let problem = ApiError::from(denial);
        let passed_on = is_forwarder_refused(&request, &problem).then(|| {
            let detail = &problem.body.detail;
            let detail = format!(
                "Nothing was accepted: the key of a gateway or member was refused. {detail}"
            );
            ApiError::new(StatusCode::SERVICE_UNAVAILABLE, Refusal::NoLeader.code(), detail)
                .field("node")
        });
        let response = throttle_denial(request, (allow, problem).into_response()).await;
        passed_on.map_or(response, ApiError::into_response)
    }

    /// Serves a request with a passkey session, as its user's if the session is valid. Its body is
    /// not read before that is known.
    async fn serve_session(
        &self,
        claim: SessionClaim,
        mut pass: Result<Pass, Denial>,
        mut parts: Parts,
        body: Body,
    ) -> Response {
        let standing = self.sessions.standing(&claim, Instant::now());
        let is_sign_up = pass.is_ok() && parts.uri.path() == SIGN_UP_PATH;
        let needs_user = !is_sign_up && parts.uri.path() != SIGN_IN_PATH;
        let payer = (standing != Standing::Verified).then(|| claim.payer(&parts, standing));
        let verdict = match &payer {
            None => Verdict::Valid,
            Some(payer) if needs_user => self.sessions.check(&claim, payer).await,
            Some(_) => Verdict::Unavailable,
        };
        let is_user = match verdict {
            Verdict::Valid => true,
            Verdict::Invalid => false,
            Verdict::Limited(_) | Verdict::Unavailable => {
                needs_user && standing == Standing::Doubtful
            }
        };
        let mut principal = claim.principal.clone();
        if is_user {
            principal = principal.signed_in_as(claim.user);
            parts.extensions.insert(principal.clone());
            pass.iter_mut().for_each(|pass| pass.name_user(claim.user));
        }
        let mut pass = match pass {
            Ok(pass) if !matches!(verdict, Verdict::Invalid) => pass,
            refused => {
                let denial = refused.err().unwrap_or(Denial::Session);
                self.gate.record_denial(&parts, &principal, &denial);
                return self.deny(parts, denial).await;
            }
        };
        let response = match (verdict, &payer) {
            (Verdict::Limited(error), Some(payer)) => refuse_early(payer, error, body).await,
            _ => enforce(Request::from_parts(parts, body), &self.handlers).await,
        };
        if needs_user {
            self.sessions.note_status(&claim, response.status());
        } else if let Some(payer) = payer.filter(|_| is_sign_up && response.status().is_success())
            && matches!(self.sessions.check(&claim, &payer).await, Verdict::Valid)
        {
            pass.name_user(claim.user);
        }
        record(&mut pass, &response);
        response
    }
}

/// Returns whether a client's request is refused because of the key of the gateway or member that
/// passed it on. The client is not at fault then, and must not be told so. A member that replaces
/// its key tries again.
fn is_forwarder_refused(request: &Parts, problem: &ApiError) -> bool {
    problem.body.status == StatusCode::UNAUTHORIZED
        && request.headers.contains_key(SERVICE_HEADER)
        && request.headers.contains_key(ON_BEHALF_OF_HEADER)
        && request.extensions.get::<Principal>().is_some_and(|sender| sender.name().is_none())
}

fn record(pass: &mut Pass, response: &Response) {
    let is_refusal = response.extensions().get::<Withheld>().is_some();
    pass.record_response(response.status().as_u16(), is_refusal);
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
