//! The wire formats of `POST /v1/transactions`, for nodes and gateways alike.
//!
//! A request is converted to binary frames when it arrives, and its outcomes to the client's format
//! when it is answered. Everything in between, including forwarding, handles only frames.

use crate::forward::Reply;
use axum::Json;
use axum::extract::Request;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use kanjo_api::frames::{self, FrameError};
use kanjo_api::payments::is_duplicate;
use kanjo_api::{BINARY_MEDIA_TYPE, BatchSubmitResponse, ErrorBody, SubmitOutcome};
use kanjo_auth::Principal;
use kanjo_http::ApiError;
use kanjo_http::extract::{measure_json, parse_json};
use kanjo_http::server::read_submission;
use kanjo_limits::{Caller, FairSemaphore, Permit};
use kanjo_types::invariant::guaranteed;
use kanjo_types::outcome::Refusal;
use kanjo_types::transaction::{RefusalError, SignedTransaction};
use kanjo_types::{TransactionBody, codec};
use std::sync::LazyLock;

const JSON: &str = "application/json";
/// Size of a JSON body, and number of operations or outcomes, above which a conversion would hold
/// up the other requests of an HTTP thread.
const INLINE_BYTES_MAX: usize = 64 << 10;
const INLINE_ITEMS_MAX: usize = 1_024;
/// The decoded size up to which a JSON body is covered by the limits on requests, in bytes.
const UNCHARGED_BYTES_MAX: usize = 16 << 10;

/// Limits large JSON conversions to a quarter of the cores.
static CONVERTERS: LazyLock<FairSemaphore> = LazyLock::new(|| FairSemaphore::per_four_cores(1));

/// The transactions of a submit request.
pub struct Transactions {
    /// All frames, as defined by [`kanjo_api::frames`].
    pub frames: Bytes,
    /// The canonical bytes of each transaction.
    pub raws: Vec<Bytes>,
    /// The client's share of the memory for request bodies.
    pub permit: Option<Permit>,
    /// The client's timeline, if the leader must check it because this server cannot confirm it.
    pub unconfirmed_timeline: Option<u64>,
}

/// The form in which a client expects its outcomes.
pub enum ResponseFormat {
    /// The outcome of this one transaction, as JSON or as a problem.
    Transaction(Box<TransactionBody>),
    /// All outcomes, in Borsh.
    Binary,
    /// All outcomes, as JSON.
    Json,
}

/// Returns the client of an admitted request, and the handle to its limits.
///
/// # Panics
/// Panics if the request has not come through the [server](kanjo_http::server).
pub fn client_of(request: &Request) -> (Principal, Caller) {
    let both = request.extensions().get().cloned().zip(request.extensions().get().cloned());
    guaranteed(both, "the server has added both")
}

/// Reads a submit request within the limits of its client.
///
/// # Errors
/// Returns the response for the client.
pub async fn read_transactions(
    caller: &Caller,
    request: Request,
) -> Result<(Transactions, ResponseFormat), Response> {
    let (parts, body) = request.into_parts();
    let (body, mut permit) = read_submission(caller, &parts, body).await?;
    let sent = media_type(&parts.headers, header::CONTENT_TYPE);
    let (frames, format) = if sent.starts_with(BINARY_MEDIA_TYPE) {
        let wants_json = media_type(&parts.headers, header::ACCEPT).contains(JSON);
        (body, if wants_json { ResponseFormat::Json } else { ResponseFormat::Binary })
    } else if sent.starts_with(JSON) {
        let is_small = body.len() <= INLINE_BYTES_MAX;
        // The job owns the permit, because it keeps the body when a disconnect drops this future.
        let client = caller.clone();
        let work = move || from_json(&client, &body, &mut permit).map(|parsed| (parsed, permit));
        let stopping = || Err(RefusalError::new(Refusal::Stopping, "node").into());
        let converted = convert(caller, is_small, work).await.unwrap_or_else(stopping);
        let parsed;
        (parsed, permit) = converted.map_err(IntoResponse::into_response)?;
        parsed
    } else {
        let detail =
            "Send application/json (one transaction) or application/octet-stream (frames).";
        let problem = ErrorBody::new(415, "unsupported_media_type", detail);
        return Err(ApiError::from(problem).field("content-type").into_response());
    };
    check_key_header(&parts.headers, &format).map_err(IntoResponse::into_response)?;
    let ranges = frames::split(&frames).map_err(|error| refuse(refusal_of(error)))?;
    let raws = ranges.into_iter().map(|range| frames.slice(range)).collect();
    Ok((Transactions { frames, raws, permit, unconfirmed_timeline: None }, format))
}

impl ResponseFormat {
    /// Returns a transaction in JSON and its outcome, if it has failed as a duplicate.
    #[must_use]
    pub fn duplicate<'a>(
        &'a self,
        reply: &'a Reply,
    ) -> Option<(&'a TransactionBody, &'a SubmitOutcome)> {
        let Self::Transaction(body) = self else { return None };
        let outcome = reply.as_ref().ok()?.first()?;
        matches!(outcome, SubmitOutcome::Recorded { result, .. } if is_duplicate(*result))
            .then_some((body, outcome))
    }

    /// Returns the response for a request's reply, which has one outcome for each transaction.
    /// `original` is the id of what a [duplicate](Self::duplicate) repeats.
    pub async fn respond(
        self,
        caller: &Caller,
        reply: Reply,
        original: Option<String>,
    ) -> Response {
        let mut outcomes = match (reply, &self) {
            (Ok(outcomes), _) => outcomes,
            (Err(mut error), Self::Transaction(body)) if error.body.code == "outcome_unknown" => {
                error.body = error.body.with_transaction(body.id());
                return error.into_response();
            }
            (Err(error), _) => return error.into_response(),
        };
        let items = match &self {
            Self::Transaction(body) => body.operations.len(),
            Self::Binary => 0,
            Self::Json => outcomes.len(),
        };
        let encode = move || match self {
            Self::Transaction(body) => {
                match (kanjo_api::submit::answer(&body, outcomes.swap_remove(0)), original) {
                    (Ok(submitted), _) => Json(submitted).into_response(),
                    (Err(problem), Some(original)) => {
                        ApiError::from(problem.with_original(original)).into_response()
                    }
                    (Err(problem), _) => ApiError::from(problem).into_response(),
                }
            }
            Self::Binary => {
                let bytes = codec::to_bytes(&BatchSubmitResponse { outcomes });
                ([(header::CONTENT_TYPE, BINARY_MEDIA_TYPE)], bytes).into_response()
            }
            Self::Json => Json(BatchSubmitResponse { outcomes }).into_response(),
        };
        let response = convert(caller, items <= INLINE_ITEMS_MAX, encode).await;
        response.unwrap_or_else(|| outcome_unknown().into_response())
    }
}

/// Returns the problem of a submission that is still in doubt when its time is up.
pub(crate) fn outcome_unknown() -> ApiError {
    let detail = "No node reported the outcome in time. The transaction may or may not be recorded: \
        resend the same transaction, which is safe, or look it up by its id.";
    ApiError::new(StatusCode::GATEWAY_TIMEOUT, "outcome_unknown", detail).field("node")
}

/// Refuses an `Idempotency-Key` header that would have no effect: only a signed key has one.
fn check_key_header(headers: &HeaderMap, format: &ResponseFormat) -> Result<(), ApiError> {
    let signed = match format {
        ResponseFormat::Transaction(body) => body.idempotency_key.as_deref(),
        ResponseFormat::Binary | ResponseFormat::Json => None,
    };
    if headers.get_all("idempotency-key").iter().all(|key| signed.is_some_and(|it| key == it)) {
        return Ok(());
    }
    let detail = "An idempotency key must be signed: put it in body.idempotency_key.";
    Err(ApiError::bad_request(detail, "Idempotency-Key"))
}

fn media_type(headers: &HeaderMap, name: header::HeaderName) -> &str {
    headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or("")
}

/// Runs `work`, on a blocking thread unless it is small. Returns `None` if the server is stopping.
async fn convert<T: Send + 'static>(
    caller: &Caller,
    is_small: bool,
    work: impl FnOnce() -> T + Send + 'static,
) -> Option<T> {
    if is_small {
        return Some(work());
    }
    let permit = CONVERTERS.acquire(caller).await;
    // The job owns the permit, because it keeps running when a disconnect drops this future.
    tokio::task::spawn_blocking(move || (work(), permit).0).await.ok()
}

/// Parses a signed transaction from JSON.
///
/// # Errors
/// Returns the problem `malformed`, with the invalid field, or `too_large`.
pub fn parse_transaction(json: &[u8]) -> Result<SignedTransaction, ErrorBody> {
    measure_json(json).map_err(|error| error.body)?;
    parse_measured(json)
}

fn parse_measured(json: &[u8]) -> Result<SignedTransaction, ErrorBody> {
    // Tracking the path to a field is slower, so only an invalid body is parsed that way.
    let parsed = serde_json::from_slice::<SignedTransaction>(json).ok();
    parsed.map_or_else(|| parse_json(json), Ok).map_err(|ApiError { body, .. }| {
        let malformed = RefusalError::new(Refusal::Malformed, body.field.unwrap_or_default());
        ErrorBody { detail: body.detail, ..malformed.into() }
    })
}

/// Converts a JSON body to a frame. `permit` covers the body, and is grown to cover the result.
fn from_json(
    caller: &Caller,
    json: &[u8],
    permit: &mut Option<Permit>,
) -> Result<(Bytes, ResponseFormat), ApiError> {
    let parsing_bytes = measure_json(json)?;
    let is_large = parsing_bytes > UNCHARGED_BYTES_MAX;
    let _parsing = is_large.then(|| caller.take_decoded(parsing_bytes)).transpose()?;
    let transaction = parse_measured(json)?;
    if is_large {
        let codec::Sizes { encoded, decoded } = codec::Sizes::of(&transaction);
        caller.take_body(permit, (encoded + decoded).saturating_sub(json.len()))?;
    }
    let mut frame = Vec::new();
    frames::append(&codec::to_bytes(&transaction), &mut frame);
    Ok((frame.into(), ResponseFormat::Transaction(Box::new(transaction.body))))
}

fn refusal_of(error: FrameError) -> RefusalError {
    match error {
        FrameError::Truncated { offset } => {
            RefusalError::new(Refusal::Malformed, format!("frame at byte {offset} is truncated"))
        }
        FrameError::TooMany => {
            RefusalError::new(Refusal::TooLarge, "request: at most 65,536 frames")
        }
        FrameError::TooLong { offset } => {
            RefusalError::new(Refusal::TooLarge, format!("frame at byte {offset}"))
        }
    }
}

fn refuse(refusal: RefusalError) -> Response {
    ApiError::from(refusal).into_response()
}
