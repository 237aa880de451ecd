//! The [replication feed](kanjo_api::feed) endpoints.
//!
//! # Invariants
//! - The feed only pulls. The payment pipeline has no queue for followers and never waits for one;
//!   the ledger's read lock is held for one bounded page at a time.
//! - At most [`TRANSFERS_MAX`] responses are in memory, each for a bounded time.

use super::error::ApiError;
use super::extract::Query;
use super::lookup::{blocking, wait_final};
use super::{Api, ApiResult};
use crate::query::snapshot;
use axum::Json;
use axum::body::Body;
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use kanjo_api::feed::{BATCH_BLOCKS_MAX, BlockBatch, FeedTip, RESPONSE_BYTES_TARGET};
use kanjo_api::{BINARY_MEDIA_TYPE, ErrorBody};
use kanjo_types::codec;
use serde::Deserialize;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Semaphore, SemaphorePermit, mpsc};
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;

/// Maximum number of responses that are being read or sent.
const TRANSFERS_MAX: usize = 16;
/// Time that a request waits for a transfer slot, and for the rows that it read to become final.
const WAIT_MAX: Duration = Duration::from_secs(5);
/// Time that a long poll waits for the next block.
const POLL_WAIT: Duration = Duration::from_secs(1);
/// Time within which a client must read a response.
const SEND_TIMEOUT: Duration = Duration::from_secs(20);
/// Size of the chunks that are handed to a connection. A stalled one retains only a few of them.
const CHUNK_BYTES: usize = 64 << 10;

static TRANSFERS: Semaphore = Semaphore::const_new(TRANSFERS_MAX);

async fn transfer_slot() -> Result<SemaphorePermit<'static>, ApiError> {
    timeout(WAIT_MAX, TRANSFERS.acquire()).await.ok().and_then(Result::ok).ok_or_else(|| {
        let message = "Too many clients are reading the feed; try again shortly.";
        ApiError::new(StatusCode::TOO_MANY_REQUESTS, "overloaded", message)
    })
}

/// Sends `bytes`, and holds `slot` until they are sent or the client has timed out.
fn transfer(bytes: Vec<u8>, slot: SemaphorePermit<'static>) -> Response {
    let headers = (
        [(header::CONTENT_TYPE, BINARY_MEDIA_TYPE)],
        [(header::CONTENT_LENGTH, bytes.len().to_string())],
    );
    if bytes.len() <= CHUNK_BYTES {
        return (headers, Body::from(bytes)).into_response();
    }
    let (sender, chunks) = mpsc::channel::<Result<Bytes, Infallible>>(1);
    tokio::spawn(timeout(SEND_TIMEOUT, async move {
        for chunk in bytes.chunks(CHUNK_BYTES) {
            if sender.send(Ok(Bytes::copy_from_slice(chunk))).await.is_err() {
                break;
            }
        }
        drop(slot);
    }));
    (headers, Body::from_stream(ReceiverStream::new(chunks))).into_response()
}

/// Returns the newest final block. It includes every transaction that this node has acknowledged.
#[utoipa::path(get, path = "/v1/feed/tip", tag = "feed",
    responses((status = 200, body = FeedTip)))]
pub(super) async fn tip(State(api): State<Arc<Api>>) -> ApiResult<FeedTip> {
    let tip = api.reader.tip();
    Ok(Json(FeedTip {
        chain: api.reader.chain(),
        height: tip.height,
        header_hash: tip.header_hash,
    }))
}

#[derive(Debug, Deserialize)]
pub(super) struct RowsQuery {
    #[serde(default)]
    cursor: u64,
}

/// Returns a page of the current rows of all tables, as a Borsh `RowPage`. Pages reflect different
/// heights: for a consistent copy, read the tip first, then all pages, and then redo the blocks
/// after that tip.
#[utoipa::path(get, path = "/v1/feed/rows", tag = "feed", params(("cursor" = Option<u64>, Query)),
    responses((status = 200, content_type = "application/octet-stream"),
        (status = 429, body = ErrorBody), (status = 503, body = ErrorBody)))]
pub(super) async fn rows(
    State(api): State<Arc<Api>>,
    Query(query): Query<RowsQuery>,
) -> Result<Response, ApiError> {
    let slot = transfer_slot().await?;
    let reader = Arc::clone(&api.reader);
    let (bytes, newest) = blocking(move || {
        let page = snapshot::page(&reader.ledger.read(), query.cursor);
        let newest = page.rows.iter().map(|row| row.height).max().unwrap_or(0);
        Ok((codec::to_bytes(&page), newest))
    })
    .await?;
    // The ledger runs ahead of finality, and a member may roll back what was just read.
    timeout(WAIT_MAX, wait_final(&api, newest)).await.map_err(|_| {
        let message = "The newest rows are not final yet; try again shortly.";
        ApiError::new(StatusCode::SERVICE_UNAVAILABLE, "not_final", message)
    })??;
    Ok(transfer(bytes, slot))
}

#[derive(Debug, Deserialize)]
pub(super) struct BlocksQuery {
    #[serde(default)]
    from: u64,
    limit: Option<usize>,
}

/// Returns consecutive final blocks starting at height `from`, as a Borsh `BlockBatch` of about a
/// megabyte and at most 256 blocks. If `from` is not final yet, the request waits up to a second
/// for it and otherwise returns no blocks.
#[utoipa::path(get, path = "/v1/feed/blocks", tag = "feed",
    params(("from" = Option<u64>, Query), ("limit" = Option<usize>, Query)),
    responses((status = 200, content_type = "application/octet-stream"),
        (status = 410, body = ErrorBody), (status = 429, body = ErrorBody),
        (status = 503, body = ErrorBody)))]
pub(super) async fn blocks(
    State(api): State<Arc<Api>>,
    Query(query): Query<BlocksQuery>,
) -> Result<Response, ApiError> {
    // Whether the wait succeeded does not matter: only heights up to the tip are read below.
    let _ = timeout(POLL_WAIT, wait_final(&api, query.from)).await;
    let slot = transfer_slot().await?;
    let limit = query.limit.unwrap_or(BATCH_BLOCKS_MAX).clamp(1, BATCH_BLOCKS_MAX);
    let bytes = blocking(move || {
        let reader = &api.reader;
        let (mut blocks, mut bytes) = (Vec::new(), 0);
        for height in (query.from..=reader.tip().height).take(limit) {
            let block = reader.store.log.read_encoded(height)?;
            bytes += block.len();
            blocks.push(block);
            if bytes >= RESPONSE_BYTES_TARGET {
                break;
            }
        }
        Ok(codec::to_bytes(&BlockBatch { chain: reader.chain(), blocks }))
    });
    Ok(transfer(bytes.await?, slot))
}
