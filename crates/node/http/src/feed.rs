//! The [replication feed](kanjo_api::feed) endpoints.
//!
//! # Invariants
//! - The feed only pulls. The payment pipeline has no queue for followers and never waits for one;
//!   the ledger's read lock is held only briefly.
//! - A client that reads slowly holds no permit, so it cannot starve other followers. The server
//!   bounds the memory of all unread responses.

use super::extract::Query;
use super::limits::{caller, run_blocking};
use super::lookup::{parse, wait_final, wait_indexed_up_to};
use super::record::parse_table;
use super::retired::wait_retirements;
use super::{Api, ApiResult};
use axum::Json;
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use kanjo_api::feed::{
    BATCH_BLOCKS_MAX, BlockBatch, FeedTip, HeightAtTime, PAGE_ROWS_MAX, RESPONSE_BYTES_TARGET,
    Retirement, RetirementPage, SEARCH_TERMS_MAX,
};
use kanjo_api::{BINARY_MEDIA_TYPE, schema};
use kanjo_http::ApiError;
use kanjo_limits::FairSemaphore;
use kanjo_node_data::api_error::index_error;
use kanjo_node_data::persist::terms;
use kanjo_node_data::query::payment_list::first_height_from;
use kanjo_node_data::query::snapshot;
use kanjo_types::record::RowKey;
use kanjo_types::{Hash, codec};
use serde::Deserialize;
use std::sync::{Arc, LazyLock};
use std::time::Duration;
use tokio::time::timeout;

/// Time that a request waits for the rows that it read to become final.
const WAIT_MAX: Duration = Duration::from_secs(5);
/// Time that a long poll waits for the next block.
pub(super) const POLL_WAIT: Duration = Duration::from_secs(1);

/// Limits the feed's concurrent reads. They do not queue behind proofs and history.
static READERS: LazyLock<FairSemaphore> = LazyLock::new(|| FairSemaphore::new(4));
/// Limits the pages of rows that are in memory while they wait for finality.
static PAGES: LazyLock<FairSemaphore> = LazyLock::new(|| FairSemaphore::new(16));

pub(super) fn binary(bytes: Vec<u8>) -> Response {
    ([(header::CONTENT_TYPE, BINARY_MEDIA_TYPE)], bytes).into_response()
}

/// Returns the newest final block. It includes every transaction that this node has acknowledged.
#[utoipa::path(get, path = "/v1/feed/tip", tag = "feed", operation_id = "get_feed_tip",
    responses((status = 200, body = FeedTip, description = "The newest final block.")))]
pub(super) async fn tip(State(api): State<Arc<Api>>) -> ApiResult<FeedTip> {
    let tip = api.reader.tip();
    Ok(Json(FeedTip {
        chain: api.reader.chain(),
        height: tip.height,
        header_hash: tip.header_hash,
        protocol: api.reader.protocol.get(),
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
#[utoipa::path(get, path = "/v1/feed/rows", tag = "feed", operation_id = "list_feed_rows",
    params(("cursor" = Option<u64>, Query, description = "The cursor from the previous page.")),
    responses((status = 200, body = schema::Binary, content_type = "application/octet-stream", description = "A page of rows.")))]
pub(super) async fn rows(
    State(api): State<Arc<Api>>,
    Query(query): Query<RowsQuery>,
) -> Result<Response, ApiError> {
    let _page = PAGES.acquire(&caller()).await;
    let reader = Arc::clone(&api.reader);
    let (bytes, newest) = run_blocking(&READERS, move || {
        let page = snapshot::page(&reader.ledger, query.cursor);
        let newest = page.rows.iter().map(|row| row.height).max().unwrap_or(0);
        Ok((codec::to_bytes(&page), newest))
    })
    .await?;
    // The ledger runs ahead of finality, and a member may roll back what was just read.
    timeout(WAIT_MAX, wait_final(&api, newest)).await.map_err(|_| not_final())??;
    Ok(binary(bytes))
}

fn not_final() -> ApiError {
    let message = "The newest rows are not final yet; try again shortly.";
    ApiError::new(StatusCode::SERVICE_UNAVAILABLE, "not_final", message)
}

#[derive(Debug, Deserialize)]
pub(super) struct RetirementsQuery {
    table: String,
    from: String,
    #[serde(default)]
    from_height: u64,
    to: String,
}

/// Lists the finished rows of a table that have left the state, by key, with the locations of their
/// last versions, as a Borsh `RetirementPage`.
#[utoipa::path(get, path = "/v1/feed/retirements", tag = "feed", operation_id = "list_feed_retirements",
    params(
        ("table" = schema::Table, Query, description = "The table."),
        ("from" = schema::Hash, Query, description = "The first key."),
        ("from_height" = Option<u64>, Query, description = "Omits the retirements of the first key below this height."),
        ("to" = schema::Hash, Query, description = "The last key.")),
    responses((status = 200, body = schema::Binary, content_type = "application/octet-stream", description = "A page of retirements.")))]
pub(super) async fn retirements(
    State(api): State<Arc<Api>>,
    Query(query): Query<RetirementsQuery>,
) -> Result<Response, ApiError> {
    let table = parse_table(&query.table)? as u8;
    let (from, to): (Hash, Hash) = (parse(&query.from, "from")?, parse(&query.to, "to")?);
    timeout(WAIT_MAX, wait_retirements(&api)).await.map_err(|_| not_final())??;
    let bytes = run_blocking(&READERS, move || {
        let (store, from) = (&api.reader.store, (from.0, query.from_height));
        let found = store.index.retirements(table, from, to.0, PAGE_ROWS_MAX + 1);
        let mut found = found.map_err(|error| index_error(&error))?.into_iter().map(|it| {
            let (key, (version_height, version_position)) = (RowKey(Hash(it.key)), it.at);
            Retirement { key, height: it.height, version_height, version_position }
        });
        Ok(codec::to_bytes(&RetirementPage {
            chain: api.reader.chain(),
            retirements: found.by_ref().take(PAGE_ROWS_MAX).collect(),
            next: found.next().map(|next| (next.key, next.height)),
            complete_from: super::coverage::end_of_gap(&api.reader)?,
        }))
    });
    Ok(binary(bytes.await?))
}

/// Parses up to `count_max` numbers that are separated by commas.
fn parse_numbers(list: &str, count_max: usize, field: &str) -> Result<Vec<u64>, ApiError> {
    if list.split(',').count() > count_max {
        return Err(ApiError::bad_request(format!("Give at most {count_max} {field}."), field));
    }
    list.split(',').map(|number| parse(number, field)).collect()
}

#[derive(Debug, Deserialize)]
pub(super) struct BlocksQuery {
    from: Option<u64>,
    heights: Option<String>,
    limit: Option<usize>,
}

/// Returns consecutive final blocks starting at height `from`, or else those at the `heights`, as a
/// Borsh `BlockBatch` of about a megabyte and at most 256 blocks. If the first is not final yet,
/// the request waits up to a second for it and otherwise returns no blocks.
#[utoipa::path(get, path = "/v1/feed/blocks", tag = "feed", operation_id = "list_feed_blocks",
    params(
        ("from" = Option<u64>, Query, description = "The first height; by default 0."),
        ("heights" = Option<String>, Query, pattern = "^[0-9]{1,19}(,[0-9]{1,19}){0,255}$",
            description = "The heights, in any order. Not with `from`."),
        ("limit" = Option<u64>, Query, minimum = 1, description = "The page size: by default 256, and in effect at most 256.")),
    responses((status = 200, body = schema::Binary, content_type = "application/octet-stream", description = "The blocks.")))]
pub(super) async fn blocks(
    State(api): State<Arc<Api>>,
    Query(query): Query<BlocksQuery>,
) -> Result<Response, ApiError> {
    let limit = query.limit.unwrap_or(BATCH_BLOCKS_MAX).clamp(1, BATCH_BLOCKS_MAX);
    let heights = match (query.from, &query.heights) {
        (from, None) => (from.unwrap_or(0)..=u64::MAX).take(limit).collect(),
        (None, Some(list)) => parse_numbers(list, BATCH_BLOCKS_MAX, "heights")?,
        (Some(_), Some(_)) => {
            return Err(ApiError::bad_request("Give either `from` or `heights`.", "heights"));
        }
    };
    // Whether the wait succeeded does not matter: only heights up to the tip are read below.
    let _ = timeout(POLL_WAIT, wait_final(&api, heights.first().copied().unwrap_or(0))).await;
    let bytes = run_blocking(&READERS, move || {
        let (reader, tip) = (&api.reader, api.reader.tip().height);
        let (mut blocks, mut bytes) = (Vec::new(), 0);
        for height in heights.into_iter().take(limit).take_while(|height| *height <= tip) {
            let block = reader.store.log.read_encoded(height)?;
            bytes += block.len();
            blocks.push(block);
            if bytes >= RESPONSE_BYTES_TARGET {
                break;
            }
        }
        let (chain, protocol) = (reader.chain(), reader.protocol.get());
        Ok(codec::to_bytes(&BlockBatch { chain, protocol, blocks }))
    });
    Ok(binary(bytes.await?))
}

#[derive(Debug, Deserialize)]
pub(super) struct SearchQuery {
    terms: String,
    #[serde(default)]
    from: u64,
    to: Option<u64>,
    #[serde(default)]
    descending: bool,
}

/// Locates the transactions that have one of some terms, such as a payee or a reference, as a Borsh
/// `SearchPage`. A page covers the first of the heights; ask again for the others. Blocks that the
/// index lacks get a page that says so.
#[utoipa::path(get, path = "/v1/feed/search", tag = "feed", operation_id = "search_feed",
    params(
        ("terms" = String, Query, pattern = "^[0-9]{1,20}(,[0-9]{1,20}){0,511}$", description = "The 64-bit digests of the terms."),
        ("from" = Option<u64>, Query, description = "The lowest height; by default 0."),
        ("to" = Option<u64>, Query, description = "The highest height; by default that of the newest final block."),
        ("descending" = Option<bool>, Query, description = "Whether to start at the highest height.")),
    responses((status = 200, body = schema::Binary, content_type = "application/octet-stream", description = "A page of locations.")))]
pub(super) async fn search(
    State(api): State<Arc<Api>>,
    Query(query): Query<SearchQuery>,
) -> Result<Response, ApiError> {
    let digests = parse_numbers(&query.terms, SEARCH_TERMS_MAX, "terms")?;
    let tip = api.reader.tip().height;
    let (from, to, is_descending) = (query.from, query.to.unwrap_or(tip), query.descending);
    if from > to {
        return Err(ApiError::bad_request("`from` must not be above `to`.", "from"));
    }
    // Whether the wait succeeded does not matter: the page says what the index lacks.
    let _ = wait_indexed_up_to(&api, tip.min(if is_descending { to } else { from })).await;
    let bytes = run_blocking(&READERS, move || {
        let page = terms::search(&api.reader.store, &digests, from, to, is_descending);
        Ok(codec::to_bytes(&page.map_err(|error| index_error(&error))?))
    });
    Ok(binary(bytes.await?))
}

#[derive(Debug, Deserialize)]
pub(super) struct HeightQuery {
    time_ms: u64,
}

/// Finds the first final block whose time is at least `time_ms`, as a Borsh `HeightAtTime`.
#[utoipa::path(get, path = "/v1/feed/height", tag = "feed", operation_id = "get_feed_height",
    params(("time_ms" = u64, Query, description = "The time, in milliseconds since 1970-01-01 UTC.")),
    responses((status = 200, body = schema::Binary, content_type = "application/octet-stream", description = "The height.")))]
pub(super) async fn height(
    State(api): State<Arc<Api>>,
    Query(query): Query<HeightQuery>,
) -> Result<Response, ApiError> {
    let bytes = run_blocking(&READERS, move || {
        let (height, is_exact) = first_height_from(&api.reader, query.time_ms)?;
        Ok(codec::to_bytes(&HeightAtTime { chain: api.reader.chain(), height, is_exact }))
    });
    Ok(binary(bytes.await?))
}
