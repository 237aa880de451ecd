//! The time zone endpoint, for clients that schedule payments in local time.

use super::ApiResult;
use super::extract::Query;
use axum::Json;
use axum::http::StatusCode;
use kanjo_api::time_zone::{self, TimeZoneError, TimeZoneView};
use kanjo_http::ApiError;
use serde::Deserialize;

#[derive(Debug, Deserialize)]
pub(super) struct NameQuery {
    name: String,
}

/// Returns the POSIX TZ rule of a time zone. A schedule stores the rule instead of the name, so
/// that consensus does not depend on a time zone database.
#[utoipa::path(get, path = "/v1/time-zones", tag = "ledger", operation_id = "get_time_zone",
    params(("name" = String, Query, example = "Asia/Tokyo", description = "An IANA name.")),
    responses((status = 200, body = TimeZoneView, description = "The zone and its rule."), (status = 404), (status = 422)))]
pub(super) async fn time_zone(Query(query): Query<NameQuery>) -> ApiResult<TimeZoneView> {
    time_zone::look_up(&query.name).map(Json).map_err(|error| {
        let (status, code) = match error {
            TimeZoneError::Unknown => (StatusCode::NOT_FOUND, "unknown_time_zone"),
            TimeZoneError::Irregular(_) => {
                (StatusCode::UNPROCESSABLE_ENTITY, "irregular_time_zone")
            }
        };
        ApiError::new(status, code, error.to_string()).field("name")
    })
}
