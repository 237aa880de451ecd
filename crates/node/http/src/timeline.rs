//! Refuses the cursors and headers of a [timeline](kanjo_api::timeline) that has ended.
//!
//! # Invariants
//! - A member that is not ready may not know of the newest restore. It names no timeline, and does
//!   not call a client's timeline ended. One that recovers may have lost its list of restores, and
//!   accepts no cursor.

use super::Api;
use super::lookup::wait_reached;
use super::readiness::staleness;
use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;
use kanjo_api::AT_LEAST_HEADER;
use kanjo_api::events::LAST_EVENT_ID_HEADER;
use kanjo_api::timeline::TIMELINE_HEADER;
use kanjo_http::ApiError;
use kanjo_http::extract::number_in_header;
use std::time::Duration;

/// Returns the current timeline, if this node can be sure of it.
pub(super) fn current(api: &Api) -> Option<u64> {
    let is_ready = api.recovery().is_none() && staleness(api, Duration::ZERO).is_none();
    is_ready.then(|| api.reader.timelines.read().current())
}

/// Adds the current timeline to a response.
pub(super) fn name_in(api: &Api, mut response: Response) -> Response {
    if let Some(timeline) = current(api) {
        response.headers_mut().insert(TIMELINE_HEADER, timeline.into());
    }
    response
}

/// Checks that block `height` of `timeline` was not lost. Without a height, the timeline must be
/// the current one. `field` is the part of the request that names it.
pub(super) fn check(
    api: &Api,
    timeline: u64,
    height: Option<u64>,
    field: &str,
) -> Result<(), ApiError> {
    let not_ready = || {
        let message = "This node may be on another timeline, and is not ready; try another node.";
        ApiError::new(StatusCode::SERVICE_UNAVAILABLE, "not_ready", message).field(field)
    };
    if height.is_some() && api.recovery().is_some() {
        return Err(not_ready());
    }
    let is_exceeded = |common: &u64| height.is_none_or(|height| height > *common);
    let common = api.reader.timelines.read().common_height(timeline).filter(is_exceeded);
    let Some(common) = common else { return Ok(()) };
    if current(api).is_none() {
        return Err(not_ready());
    }
    Err(api.reader.timelines.read().problem(common).with_field(field).into())
}

/// Checks the header `kanjo-timeline`, and waits briefly for the height in `kanjo-at-least`.
pub(super) async fn check_headers(
    api: &Api,
    path: &str,
    headers: &HeaderMap,
) -> Result<(), ApiError> {
    let height = number_in_header(headers, AT_LEAST_HEADER)?;
    if let Some(timeline) = number_in_header(headers, TIMELINE_HEADER)?
        && let Err(ended) = check(api, timeline, None, TIMELINE_HEADER)
    {
        // Let requests with an event id pass. The id is checked later and includes a height, so a
        // consumer that has seen no lost block can continue.
        let has_event_ids = match path {
            "/v1/stream/blocks" => headers.contains_key(LAST_EVENT_ID_HEADER),
            _ => path == "/v1/events" || path.starts_with("/v1/stream/"),
        };
        return if has_event_ids { Ok(()) } else { Err(ended) };
    }
    let Some(height) = height else { return Ok(()) };
    wait_reached(api, height, AT_LEAST_HEADER).await
}
