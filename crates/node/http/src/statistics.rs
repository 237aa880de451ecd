//! Statistics: recent throughput and finality, and the holders of a token.

use super::access::Caller;
use super::extract::{Path, Query};
use super::journal::{STATE_SCANS, unit_of};
use super::limits::run_blocking;
use super::lookup::{blocking, page_limit, parse, unknown_cursor, wait_final};
use super::{Api, ApiResult};
use axum::Json;
use axum::extract::State;
use kanjo_api::TokenRef;
use kanjo_api::statistics::{Activity, HolderPage};
use kanjo_http::ApiError;
use kanjo_node_data::activity::INTERVAL_MAX_S;
use kanjo_node_data::query::holders::{HolderScan, parse_rank};
use serde::Deserialize;
use std::sync::Arc;

#[derive(Debug, Deserialize)]
pub(super) struct ActivityQuery {
    interval_s: Option<u64>,
}

/// Returns the throughput and the time to finality that this node has measured in the last 60
/// intervals since it started. A gateway asks the leader.
#[utoipa::path(get, path = "/v1/activity", tag = "ledger", operation_id = "get_activity",
    params(("interval_s" = Option<u64>, Query, minimum = 1, maximum = 60, example = 5,
        description = "The length of an interval in seconds; by default 1.")),
    responses((status = 200, body = Activity, description = "The measurements.")))]
pub(super) async fn activity(
    State(api): State<Arc<Api>>,
    Query(query): Query<ActivityQuery>,
) -> ApiResult<Activity> {
    let interval_s = query.interval_s.unwrap_or(1);
    if !(1..=INTERVAL_MAX_S).contains(&interval_s) {
        let message = format!("An interval has 1 to {INTERVAL_MAX_S} seconds.");
        return Err(ApiError::bad_request(message, "interval_s"));
    }
    Ok(Json(api.metrics.activity.report(interval_s, api.reader.time_ms())))
}

#[derive(Debug, Deserialize)]
pub(super) struct HoldersQuery {
    cursor: Option<String>,
    limit: Option<usize>,
}

/// Lists the wallets that hold a token, largest first. A wallet whose balance changes between two
/// pages can be on both or on neither.
#[utoipa::path(get, path = "/v1/tokens/{id}/holders", tag = "tokens", operation_id = "list_holders",
    params(
        ("id" = TokenRef, Path, description = "The token."),
        ("cursor" = Option<String>, Query, pattern = "^[0-9]+[.]kjw1[0-9a-z]+$", description = "The previous page's `next_cursor`."),
        ("limit" = Option<u64>, Query, minimum = 1, description = "The page size: by default 50, and in effect at most 1,000.")),
    responses((status = 200, body = HolderPage, description = "A page of holders."), (status = 404)))]
pub(super) async fn holders(
    State(api): State<Arc<Api>>,
    caller: Caller,
    Path(id): Path<String>,
    Query(query): Query<HoldersQuery>,
) -> ApiResult<HolderPage> {
    let token = unit_of(&api, &parse(&id, "id")?)?.id;
    caller.check_token(&api, token)?;
    let after =
        query.cursor.map(|text| parse_rank(&text).ok_or_else(unknown_cursor)).transpose()?;
    let (reader, limit) = (api.reader.clone(), page_limit(query.limit));
    let scan = move || Ok(HolderScan::new(&reader, token, after, limit));
    let scan = run_blocking(&STATE_SCANS, scan).await?;
    wait_final(&api, scan.newest_height).await?;
    blocking(move || Ok(Json(scan.finish(&api.reader)?))).await
}
