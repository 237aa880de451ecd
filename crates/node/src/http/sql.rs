//! The SQL planning endpoint, for clients that hold their own keys.

use super::error::ApiError;
use super::{Api, ApiResult};
use axum::Json;
use axum::extract::State;
use axum::extract::rejection::JsonRejection;
use axum::http::StatusCode;
use kanjo_api::ErrorBody;
use kanjo_api::sql::{SqlPlan, SqlPlanRequest};
use std::sync::Arc;

/// Plans SQL statements into one unsigned transaction. Review it, sign its digest and submit it
/// like any other. The code of an error is its SQLSTATE.
#[utoipa::path(post, path = "/v1/sql/plan", tag = "transactions", request_body = SqlPlanRequest,
    responses((status = 200, body = SqlPlan), (status = 400, body = ErrorBody),
        (status = 404, body = ErrorBody), (status = 422, body = ErrorBody),
        (status = 503, body = ErrorBody)))]
pub(super) async fn plan(
    State(api): State<Arc<Api>>,
    request: Result<Json<SqlPlanRequest>, JsonRejection>,
) -> ApiResult<SqlPlan> {
    let Json(request) =
        request.map_err(|rejection| ApiError::bad_request(rejection.body_text(), "body"))?;
    let planner = api.planner.read().clone();
    let Some(planner) = planner else {
        let message = "This node does not serve SQL: start it with --sql.";
        return Err(ApiError::not_found("no_sql", message, "path"));
    };
    planner.plan(request).await.map(Json).map_err(|error| {
        let status = match error.is_busy {
            true => StatusCode::SERVICE_UNAVAILABLE,
            false => StatusCode::UNPROCESSABLE_ENTITY,
        };
        ApiError::new(status, &error.code, error.message).field("sql")
    })
}
