//! The submit endpoint. It responds once the transactions are final.

use super::Api;
use super::access::check_conditions;
use super::error::ApiError;
use super::forward;
use super::limits::{caller, run_blocking};
use crate::health::Health;
use crate::pipeline::submission::Submission;
use axum::extract::{Request, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use bytes::Bytes;
use kanjo_api::frames::{self, FrameError};
use kanjo_api::{BINARY_MEDIA_TYPE, BatchSubmitResponse, ErrorBody, SubmitOutcome};
use kanjo_auth::Principal;
use kanjo_gateway::read_submission;
use kanjo_limits::{FairSemaphore, Permit};
use kanjo_types::codec;
use kanjo_types::outcome::Refusal;
use kanjo_types::transaction::{RefusalError, SignedTransaction};
use std::sync::atomic::Ordering;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

/// Size of a JSON body, and number of outcomes, above which the conversion would hold up the other
/// requests of an HTTP thread.
const INLINE_JSON_BYTES_MAX: usize = 64 << 10;
const INLINE_JSON_OUTCOMES_MAX: usize = 1_024;

/// Limits large JSON conversions to one at a time.
static CONVERTERS: LazyLock<FairSemaphore> = LazyLock::new(|| FairSemaphore::new(1));

/// Submits one transaction as JSON, or up to 65,536 as binary frames, and responds once they are
/// final.
///
/// JSON: the body is one `SignedTransaction`, and the response is its outcome. Binary
/// (`application/octet-stream`): the body is a sequence of `length: u32 little-endian, canonical
/// bytes`, and the response is a Borsh `BatchSubmitResponse`, or JSON if the `Accept` header asks
/// for `application/json`. Transactions in a request keep their order. If a request is refused as a
/// whole, none of its transactions is recorded.
#[utoipa::path(post, path = "/v1/transactions", tag = "transactions",
    request_body(content(
        (serde_json::Value = "application/json"), (Vec<u8> = "application/octet-stream"))),
    responses(
        (status = 200, body = SubmitOutcome,
            description = "The transaction was recorded; for binary requests, one outcome per transaction"),
        (status = 400, body = ErrorBody), (status = 403, body = ErrorBody),
        (status = 408, body = ErrorBody), (status = 409, body = ErrorBody),
        (status = 413, body = ErrorBody), (status = 415, body = ErrorBody),
        (status = 422, body = ErrorBody), (status = 429, body = ErrorBody),
        (status = 503, body = ErrorBody), (status = 507, body = ErrorBody)))]
pub(super) async fn submit(
    State(api): State<Arc<Api>>,
    Extension(client): Extension<Principal>,
    request: Request,
) -> Result<Response, ApiError> {
    let (parts, body) = request.into_parts();
    let headers = parts.headers;
    check_health(&api, &headers)?;
    let (body, permit) = match read_submission(&caller(), &headers, body).await {
        Ok(read) => read,
        Err(refused) => return Ok(refused),
    };
    if forward::should_forward(&api, &headers) {
        return forward::forward(&api, &client, &headers, body, permit).await;
    }
    let media_type = |name| headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or("");
    let sent = media_type(header::CONTENT_TYPE);
    if sent.starts_with(BINARY_MEDIA_TYPE) {
        let answer = submit_frames(&api, &client, &body, permit).await?;
        if media_type(header::ACCEPT).contains("application/json") {
            return to_json(answer).await;
        }
        let bytes = codec::to_bytes(&answer);
        return Ok(([(header::CONTENT_TYPE, BINARY_MEDIA_TYPE)], bytes).into_response());
    }
    if !sent.starts_with("application/json") {
        let message =
            "Send application/json (one transaction) or application/octet-stream (frames).";
        let status = StatusCode::UNSUPPORTED_MEDIA_TYPE;
        return Err(ApiError::new(status, "unsupported_media_type", message).field("content-type"));
    }
    let mut outcomes = run(&api, &client, vec![from_json(body).await?], permit).await?;
    match outcomes.pop() {
        Some(SubmitOutcome::Refused { refusal, field }) => {
            Err(RefusalError::new(refusal, field).into())
        }
        Some(outcome) => Ok(Json(outcome).into_response()),
        None => Err(ApiError::stopped()),
    }
}

/// Converts a transaction from JSON to its canonical bytes.
async fn from_json(body: Bytes) -> Result<Bytes, ApiError> {
    let is_small = body.len() <= INLINE_JSON_BYTES_MAX;
    let convert = move || {
        let transaction: SignedTransaction = serde_json::from_slice(&body)
            .map_err(|error| RefusalError::new(Refusal::Malformed, error.to_string()))?;
        Ok(Bytes::from(codec::to_bytes(&transaction)))
    };
    if is_small { convert() } else { run_blocking(&CONVERTERS, convert).await }
}

async fn to_json(answer: BatchSubmitResponse) -> Result<Response, ApiError> {
    let is_small = answer.outcomes.len() <= INLINE_JSON_OUTCOMES_MAX;
    let convert = move || Ok(Json(answer).into_response());
    if is_small { convert() } else { run_blocking(&CONVERTERS, convert).await }
}

fn check_health(api: &Api, headers: &HeaderMap) -> Result<(), ApiError> {
    let refusal = match api.health.current() {
        Health::Running => return Ok(()),
        // A forwarded request needs no local disk space.
        Health::StorageFull if forward::should_forward(api, headers) => return Ok(()),
        Health::StorageFull => Refusal::StorageFull,
        Health::Stopping | Health::Stopped(_) => Refusal::Stopping,
        Health::RollingBack { .. } => Refusal::NoLeader,
    };
    Err(RefusalError::new(refusal, "node").into())
}

async fn submit_frames(
    api: &Api,
    client: &Principal,
    body: &Bytes,
    permit: Option<Permit>,
) -> Result<BatchSubmitResponse, ApiError> {
    let ranges = frames::split(body).map_err(|error| match error {
        FrameError::Truncated { offset } => {
            RefusalError::new(Refusal::Malformed, format!("frame at byte {offset} is truncated"))
        }
        FrameError::TooMany => {
            RefusalError::new(Refusal::TooLarge, "request: at most 65,536 frames")
        }
        FrameError::TooLong { offset } => {
            RefusalError::new(Refusal::TooLarge, format!("frame at byte {offset}"))
        }
    })?;
    let raws: Vec<Bytes> = ranges.into_iter().map(|range| body.slice(range)).collect();
    if raws.is_empty() {
        return Ok(BatchSubmitResponse { outcomes: Vec::new() });
    }
    Ok(BatchSubmitResponse { outcomes: run(api, client, raws, permit).await? })
}

async fn run(
    api: &Api,
    client: &Principal,
    raws: Vec<Bytes>,
    permit: Option<Permit>,
) -> Result<Vec<SubmitOutcome>, ApiError> {
    let caller = caller();
    let permits = permit.into_iter().chain([caller.take_transactions(raws.len())?]).collect();
    check_conditions(api, client, &raws).await?;
    let (submission, outcomes) = Submission::new(caller, &raws, permits);
    api.pipeline
        .admission
        .submit(submission, raws)
        .map_err(|refusal| ApiError::from(RefusalError::new(refusal, "node")))?;
    let mut health = api.health.subscribe();
    let failed =
        health.wait_for(|health| matches!(health, Health::Stopped(_) | Health::RollingBack { .. }));
    tokio::select! {
        biased;
        outcomes = outcomes => outcomes.map_err(|_| ApiError::stopped()),
        _ = failed => Err(ApiError::stopped()),
        () = leadership_lost(api) => Err(ApiError::leadership_lost()),
    }
}

/// Interval at which a waiting request checks that this node still leads.
const LEADERSHIP_POLL: Duration = Duration::from_millis(100);
/// Number of consecutive failed checks after which the request fails.
const LEADERSHIP_MISSES_MAX: u32 = 10;

/// Completes once this node has not been the leader for a while. Another leader may finalize the
/// accepted transactions while this node is partitioned and never learns of it, so the client must
/// not keep waiting here.
async fn leadership_lost(api: &Api) {
    let Some(cluster) = &api.cluster else { return std::future::pending().await };
    let mut misses = 0;
    while misses < LEADERSHIP_MISSES_MAX {
        tokio::time::sleep(LEADERSHIP_POLL).await;
        let leads = cluster.leading_term.load(Ordering::Acquire) != 0;
        misses = if leads { 0 } else { misses + 1 };
    }
}
