//! Charges every request of a server to its client's limits.
//!
//! ```text
//!  accept loop ─▶ guard: who is it? ─▶ enforce: rate, requests, streams ─▶ handler
//! ```
//! # Invariants
//! - A refusal by a limit is typed, has `Retry-After`, and means that the request had no effect.
//! - Such a refusal is delayed, so a client that ignores it cannot make the server spin.
//! - Health probes are never refused.
//! - A stream is counted until it ends. Over HTTP/1 it takes no connection from requests.

use super::connections::{Connection, HTTP2_SEND_BYTES};
use super::evictable::EvictableBody;
use super::guard::Handlers;
use crate::extract::number_in;
use crate::{ApiError, Withheld};
use axum::body::{Body, BodyDataStream};
use axum::extract::Request;
use axum::http::HeaderMap;
use axum::http::request::Parts;
use axum::http::{HeaderValue, Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures_util::StreamExt as _;
use hyper::body::{Body as HttpBody, Frame, SizeHint};
use kanjo_api::{Alert, CONNECTION_HEADER, PAGE_MAX, SUBMIT_BYTES_MAX};
use kanjo_auth::Principal;
use kanjo_auth::routes::ETHEREUM_PATH;
use kanjo_limits::{Caller, ClientId, Lease, LimitError, Limiter, Permit, Reason, RequestKind};
use kanjo_runtime::backoff::transfer_time;
use kanjo_types::invariant::guaranteed;
use kanjo_types::outcome::Refusal;
use kanjo_types::transaction::RefusalError;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};
use tokio::time::timeout_at;

/// The time for which a request body may stall. Bytes that arrive earn it back.
const BODY_TIMEOUT: Duration = Duration::from_secs(30);
/// Time for which a refusal is held back.
const REFUSAL_DELAY: Duration = Duration::from_millis(200);
/// Maximum size of a body from a passkey session, which any stranger can obtain, in bytes. The
/// largest transaction without evidence fits, also with its bytes in hexadecimal.
const PHONE_BODY_BYTES_MAX: usize = 4 << 20;
/// Maximum size of a body that holds no transactions in the ledger's own formats, in bytes.
const QUERY_BODY_BYTES_MAX: usize = 2 << 20;
/// Maximum size of a sign-up, which needs no credential, in bytes.
const SIGN_UP_BODY_BYTES_MAX: usize = 64 << 10;
/// Bytes of a body after which its declared length is believed, and allocated at once.
const TRUSTED_BODY_BYTES: usize = 1 << 20;
/// Size of a request's URL and headers up to which they are not charged, in bytes.
const FREE_HEAD_BYTES: usize = 2 << 10;
/// Size of the chunks in which a response is handed to an HTTP/1 connection.
const HTTP1_CHUNK_BYTES: usize = 64 << 10;

/// Returns the caller that a request of `principal` on `connection` is charged to.
pub(super) fn caller_of(
    connection: &Connection,
    principal: &Principal,
    headers: &HeaderMap,
) -> Caller {
    // Anyone may set the header: it gains no more than opening another connection does.
    let number = number_in(headers, CONNECTION_HEADER).unwrap_or(connection.number);
    connection.limiter.caller(principal.client(), number)
}

pub(super) fn is_submission(request: &Request) -> bool {
    request.method() == Method::POST && request.uri().path() == "/v1/transactions"
}

fn kind_of(request: &Request) -> RequestKind {
    match request.uri().path() {
        _ if is_submission(request) => RequestKind::Submit,
        path if path.starts_with("/v1/stream/") => RequestKind::Stream,
        ETHEREUM_PATH if request.method() == Method::GET => RequestKind::Stream,
        _ => RequestKind::Query,
    }
}

/// Charges a large URL and headers like a body, because they are held while the request waits.
fn charge_head(
    caller: &Caller,
    request: &Request,
    permit: &mut Option<Permit>,
) -> Result<(), LimitError> {
    let headers = request.headers().iter().map(|(name, it)| name.as_str().len() + it.len());
    let url = request.uri().path_and_query().map_or(0, |it| it.as_str().len());
    let bytes = url + headers.sum::<usize>();
    if bytes > FREE_HEAD_BYTES { caller.take_body(permit, bytes) } else { Ok(()) }
}

/// Admits or refuses an authenticated request. Handlers find its [`Caller`] in the extensions.
pub(crate) async fn enforce(mut request: Request, handlers: &Handlers) -> Response {
    let extensions = request.extensions();
    let known = extensions.get::<Arc<Connection>>().cloned().zip(extensions.get().cloned());
    let (connection, principal): (_, Principal) =
        guaranteed(known, "the accept loop and the gate have added both");
    let caller = caller_of(&connection, &principal, request.headers());
    let kind = kind_of(&request);
    // A gateway passes a query on with its headers.
    if kind != RequestKind::Submit {
        request.headers_mut().insert(CONNECTION_HEADER, HeaderValue::from(caller.connection()));
    }
    request.extensions_mut().insert(caller.clone());
    connection.renew(caller.client().clone(), false);
    if principal.is_unverified() {
        caller.note_unverified(Instant::now());
    }
    let mut head = None;
    let permit = match request.uri().path().starts_with("/health/") {
        true => Ok(None),
        false => charge_head(&caller, &request, &mut head)
            .and_then(|()| caller.begin(kind, Instant::now()).map(Some)),
    };
    let (mut response, permit) = match permit {
        Ok(permit) => (handlers.call(request).await, permit),
        Err(error) => (Box::pin(refuse(error, request.into_body().into_data_stream())).await, None),
    };
    let is_upgrade = response.status() == StatusCode::SWITCHING_PROTOCOLS;
    let is_open = is_upgrade || response.status().is_success();
    let mut permit = permit.filter(|_| kind == RequestKind::Stream && is_open);
    note_refusal(&caller, kind, &response).await;
    if let Some(permit) = permit.take_if(|_| !connection.is_http2()) {
        connection.begin_stream(permit);
        let option = HeaderValue::from_static(if is_upgrade { "upgrade" } else { "close" });
        response.headers_mut().insert(header::CONNECTION, option);
        return response;
    }
    // Between requests, the connection of a gateway, a member or a proxy is its own.
    let peer = principal.via().map(|via| ClientId::Peer(via.into()));
    let owner = peer.or(connection.proxy.clone()).unwrap_or(caller.client().clone());
    connection.renew(owner, response.status().is_success());
    let bytes = usize::try_from(response.body().size_hint().lower()).unwrap_or(usize::MAX);
    let is_large = bytes > chunk_bytes(&connection);
    if !is_large && permit.is_none() {
        return response;
    }
    let is_evictable = is_large && connection.is_shared();
    let hold = || connection.hold_response(caller.client(), bytes);
    let lease = (is_large && !is_evictable).then(hold);
    let rest = Bytes::new();
    response.map(|body| {
        let body = Body::new(HeldBody { body, rest, connection, _shares: (lease, permit) });
        if is_evictable { Body::new(EvictableBody::new(body, bytes, &caller)) } else { body }
    })
}

/// Refuses a request that a limit has stopped before [`enforce`].
pub(super) async fn refuse_early(caller: &Caller, error: LimitError, body: Body) -> Response {
    let response = refuse(error, body.into_data_stream()).await;
    note_refusal(caller, RequestKind::Query, &response).await;
    response
}

/// Returns the size of the chunks in which a response is handed to `connection`. The memory of a
/// response that is no larger is not tracked.
fn chunk_bytes(connection: &Connection) -> usize {
    if connection.is_http2() { HTTP2_SEND_BYTES } else { HTTP1_CHUNK_BYTES }
}

/// Counts a response towards the alerts if it is a refusal, and delays it if a limit caused it.
fn note_refusal(
    caller: &Caller,
    kind: RequestKind,
    response: &Response,
) -> impl Future<Output = ()> + use<> {
    let alerts = &caller.limiter().alerts;
    let now = Instant::now();
    if response.extensions().get::<Withheld>().is_some() {
        alerts.record(caller.client(), Reason::Authorization, 1, now);
    }
    let is_limited =
        matches!(response.status(), StatusCode::TOO_MANY_REQUESTS | StatusCode::PAYLOAD_TOO_LARGE);
    if is_limited {
        alerts.record(caller.client(), Reason::Limit, 1, now);
    }
    let is_delayed = is_limited || (kind == RequestKind::Submit && caller.trust(now).is_refused);
    async move {
        if is_delayed {
            tokio::time::sleep(REFUSAL_DELAY).await;
        }
    }
}

/// Counts a request that the gate has denied with `response`, and throttles a client that keeps
/// failing. A valid credential from the same address is still accepted: keys are too long to be
/// guessed, and many clients may share the address.
pub(crate) async fn throttle_denial(request: Parts, response: Response) -> Response {
    let Some(connection) = request.extensions.get::<Arc<Connection>>() else { return response };
    let Some(principal) = request.extensions.get::<Principal>() else { return response };
    let reason = match response.status() {
        StatusCode::UNAUTHORIZED => Reason::Authentication,
        StatusCode::FORBIDDEN => Reason::Authorization,
        _ => return response,
    };
    let caller = connection.limiter.caller(principal.client(), connection.number);
    let Err(error) = caller.note_denial(reason, Instant::now()) else { return response };
    tokio::time::sleep(REFUSAL_DELAY).await;
    let is_guess =
        reason == Reason::Authentication && request.headers.contains_key(header::AUTHORIZATION);
    if is_guess { ApiError::from(error).into_response() } else { response }
}

/// Discards the rest of a request's body and refuses it. A client that is still sending would
/// otherwise see a reset connection and not the refusal.
async fn refuse(error: impl Into<ApiError>, mut rest: BodyDataStream) -> Response {
    let discard = async {
        let mut discarded = 0;
        while discarded <= SUBMIT_BYTES_MAX
            && let Some(Ok(chunk)) = rest.next().await
        {
            discarded += chunk.len();
        }
    };
    let _ = tokio::time::timeout(BODY_TIMEOUT, discard).await;
    error.into().into_response()
}

/// Returns the largest body that a request may have, given its path and its client.
fn body_bytes_max(request: &Parts) -> usize {
    let is_phone = request.extensions.get::<Principal>().is_some_and(Principal::is_phone);
    match request.uri.path() {
        "/v1/transactions" if is_phone => PHONE_BODY_BYTES_MAX,
        "/v1/transactions" => SUBMIT_BYTES_MAX,
        kanjo_auth::session::SIGN_UP_PATH => SIGN_UP_BODY_BYTES_MAX,
        _ => QUERY_BODY_BYTES_MAX,
    }
}

/// Reads the body of a submission within the limits on size, memory and time. The memory is charged
/// until the permit is dropped: at first for the bytes received, and after 1 MiB for the declared
/// length, so that a large body is refused early, and is not copied as it grows.
///
/// # Errors
/// Returns the response for the client.
pub async fn read_submission(
    caller: &Caller,
    request: &Parts,
    body: Body,
) -> Result<(Bytes, Option<Permit>), Response> {
    let too_large = || ApiError::from(RefusalError::new(Refusal::TooLarge, "request"));
    let bytes_max = body_bytes_max(request);
    let declared: usize = number_in(&request.headers, "content-length").unwrap_or(0);
    if declared > SUBMIT_BYTES_MAX {
        return Err(too_large().into_response());
    } else if declared > bytes_max {
        return Err(Box::pin(refuse(too_large(), body.into_data_stream())).await);
    }
    let too_slow = |_| {
        let message = "The request stalled for 30 seconds; nothing was submitted.";
        let error = ApiError::new(StatusCode::REQUEST_TIMEOUT, "request_timeout", message);
        error.field("request").into_response()
    };
    let latest = || tokio::time::Instant::now() + BODY_TIMEOUT;
    let mut deadline = latest();
    let mut bytes = Vec::new();
    let mut permit = None;
    let mut chunks = body.into_data_stream();
    let mut charged = 0;
    while let Some(chunk) = timeout_at(deadline, chunks.next()).await.map_err(too_slow)? {
        let chunk =
            chunk.map_err(|it| ApiError::bad_request(it.to_string(), "request").into_response())?;
        deadline = latest().min(deadline + transfer_time(chunk.len()));
        let length = bytes.len() + chunk.len();
        if length > bytes_max {
            return Err(too_large().into_response());
        }
        if length > charged {
            let is_trusted = length > TRUSTED_BODY_BYTES;
            let needed = if is_trusted { length.max(declared) } else { length };
            if let Err(error) = caller.take_body(&mut permit, needed - charged) {
                drop((bytes, permit));
                return Err(Box::pin(refuse(error, chunks)).await);
            }
            charged = needed;
            if needed > bytes.capacity() {
                let capacity = needed.max(2 * bytes.capacity()).min(bytes_max);
                bytes.reserve_exact(capacity - bytes.len());
            }
        }
        bytes.extend_from_slice(&chunk);
    }
    Ok((Bytes::from(bytes), permit))
}

/// Returns a server's current alerts for `GET /v1/alerts`.
#[must_use]
pub fn current_alerts(limiter: &Limiter) -> Vec<Alert> {
    let alerts = limiter.alerts.current(PAGE_MAX, Instant::now()).into_iter();
    let view = |alert: kanjo_limits::Alert| Alert {
        client: alert.client.to_string(),
        reason: alert.reason.name().to_owned(),
        count: alert.count,
        age_s: alert.age.as_secs(),
        idle_s: alert.idle.as_secs(),
    };
    alerts.map(view).collect()
}

/// A response body that keeps its shares of the limits until the connection has taken its last
/// chunk. The connection takes a chunk only when it has sent most of the earlier ones.
struct HeldBody {
    body: Body,
    /// What is left of the frame that `body` yielded last.
    rest: Bytes,
    connection: Arc<Connection>,
    _shares: (Option<Lease>, Option<Permit>),
}

impl HttpBody for HeldBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let chunk_bytes = chunk_bytes(&self.connection);
        self.connection.note_progress();
        if self.rest.is_empty() {
            match ready!(Pin::new(&mut self.body).poll_frame(context)) {
                Some(Ok(frame)) if frame.data_ref().is_some_and(|it| it.len() > chunk_bytes) => {
                    self.rest = frame.into_data().unwrap_or_default();
                }
                other => return Poll::Ready(other),
            }
        }
        // A copy, because a slice that the connection still holds would keep the whole frame alive.
        let length = self.rest.len().min(chunk_bytes);
        let chunk = Bytes::copy_from_slice(&self.rest.split_to(length));
        Poll::Ready(Some(Ok(Frame::data(chunk))))
    }

    fn size_hint(&self) -> SizeHint {
        let exact = self.body.size_hint().exact();
        exact.map_or_else(SizeHint::new, |left| SizeHint::with_exact(left + self.rest.len() as u64))
    }
}
