//! The submit endpoint. It responds once the transactions are final.

use super::Api;
use super::access::check_conditions;
use super::error::ApiError;
use super::forward;
use crate::health::Health;
use crate::pipeline::submission::Submission;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use bytes::{Bytes, BytesMut};
use futures_util::StreamExt;
use kanjo_api::frames::{self, FrameError};
use kanjo_api::{
    BINARY_MEDIA_TYPE, BatchSubmitResponse, ErrorBody, SUBMIT_BYTES_MAX, SubmitOutcome,
};
use kanjo_auth::Principal;
use kanjo_types::codec;
use kanjo_types::outcome::Refusal;
use kanjo_types::transaction::{RefusalError, SignedTransaction};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::OwnedSemaphorePermit;

/// Memory budget for the bodies of all in-flight submit requests, in KiB. Requests beyond it are
/// refused as `overloaded`.
pub(super) const BODY_BUDGET_KIB: usize = 512 << 10;
const BYTES_MAX: u64 = SUBMIT_BYTES_MAX as u64;
/// Timeout for receiving a request body.
const BODY_TIMEOUT: Duration = Duration::from_secs(30);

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
    let length = headers.get(header::CONTENT_LENGTH).and_then(|value| value.to_str().ok());
    if length.and_then(|length| length.parse().ok()).is_some_and(|length: u64| length > BYTES_MAX) {
        return Err(RefusalError::new(Refusal::TooLarge, "request").into());
    }
    let (body, permit) = read_body(&api, body).await?;
    if forward::should_forward(&api, &headers) {
        return forward::forward(&api, &client, &headers, body, permit).await;
    }
    let media_type = |name| headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or("");
    let sent = media_type(header::CONTENT_TYPE);
    if sent.starts_with(BINARY_MEDIA_TYPE) {
        let answer = submit_frames(&api, &client, &body, permit).await?;
        if media_type(header::ACCEPT).contains("application/json") {
            return Ok(Json(answer).into_response());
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
    let transaction: SignedTransaction = serde_json::from_slice(&body)
        .map_err(|error| RefusalError::new(Refusal::Malformed, error.to_string()))?;
    let raw = Bytes::from(codec::to_bytes(&transaction));
    let mut outcomes = run(&api, &client, vec![raw], permit).await?;
    match outcomes.pop() {
        Some(SubmitOutcome::Refused { refusal, field }) => {
            Err(RefusalError::new(refusal, field).into())
        }
        Some(outcome) => Ok(Json(outcome).into_response()),
        None => Err(ApiError::stopped()),
    }
}

/// Reads a request body within the memory budget and the timeout. The budget is charged for the
/// bytes received, not for the declared length.
async fn read_body(
    api: &Api,
    body: Body,
) -> Result<(Bytes, Option<OwnedSemaphorePermit>), ApiError> {
    let read = async {
        let mut bytes = BytesMut::new();
        let mut permit: Option<OwnedSemaphorePermit> = None;
        let mut chunks = body.into_data_stream();
        while let Some(chunk) = chunks.next().await {
            let chunk =
                chunk.map_err(|error| ApiError::bad_request(error.to_string(), "request"))?;
            if bytes.len() + chunk.len() > SUBMIT_BYTES_MAX {
                return Err(RefusalError::new(Refusal::TooLarge, "request").into());
            }
            let kilobytes = u32::try_from(chunk.len() / 1_024 + 1).unwrap_or(u32::MAX);
            let more = api.body_budget.clone().try_acquire_many_owned(kilobytes);
            let more = more.map_err(|_| RefusalError::new(Refusal::Overloaded, "node"))?;
            match &mut permit {
                Some(permit) => permit.merge(more),
                None => permit = Some(more),
            }
            bytes.extend_from_slice(&chunk);
        }
        Ok((bytes.freeze(), permit))
    };
    match tokio::time::timeout(BODY_TIMEOUT, read).await {
        Ok(read) => read,
        Err(_) => {
            let message = "The request took more than 30 seconds to arrive; nothing was submitted.";
            Err(ApiError::new(StatusCode::REQUEST_TIMEOUT, "request_timeout", message)
                .field("request"))
        }
    }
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
    permit: Option<OwnedSemaphorePermit>,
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
    permit: Option<OwnedSemaphorePermit>,
) -> Result<Vec<SubmitOutcome>, ApiError> {
    check_conditions(api, client, &raws).await?;
    let (submission, outcomes) = Submission::new(&raws, permit);
    api.pipeline
        .admission
        .submit(&submission, raws)
        .map_err(|refusal| ApiError::from(RefusalError::new(refusal, "node")))?;
    drop(submission);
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
