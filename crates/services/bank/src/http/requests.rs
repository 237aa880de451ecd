//! Requests: make, list, follow, approve and cancel them.

use super::{BODY_BYTES_MAX, Caller, WAIT_SECONDS_MAX};
use crate::api::{Conversion, RequestKind, RequestPage, RequestView};
use crate::problem::Result;
use axum::Json;
use axum::extract::Request;
use kanjo_http::ApiError;
use kanjo_http::extract::{Path, Query, idempotency_key, parse_json, read_body};
use serde::Deserialize;
use std::time::Duration;
use utoipa::IntoParams;

/// The path of a company.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Path)]
pub(super) struct CompanyPath {
    /// The company's name.
    #[param(example = "asa")]
    pub company: String,
}

/// The path of a request.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Path)]
pub(super) struct RequestPath {
    /// The request's id.
    #[param(example = "5f0c8a1d9b3e4c72")]
    pub id: String,
}

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct ListQuery {
    /// Only requests that await approval, are scheduled or are being executed.
    #[serde(default)]
    open: bool,
    /// The `next_before` of the previous page.
    before: Option<String>,
}

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct WaitQuery {
    /// Wait up to this many seconds while the request is `processing`.
    #[serde(default)]
    #[param(maximum = 10)]
    wait: u64,
}

async fn convert(
    caller: Caller,
    company: String,
    kind: RequestKind,
    request: Request,
) -> Result<Json<RequestView>> {
    let key = idempotency_key(request.headers())?.map(str::to_owned);
    let body = parse_json(&read_body(request.into_body(), BODY_BYTES_MAX).await?)?;
    caller.run(move |bank, person| bank.convert(person, &company, kind, key, body)).await.map(Json)
}

/// Turns a deposit into tokens. It debits the account, and then issues into the account's wallet.
#[utoipa::path(post, path = "/v1/companies/{company}/issues", tag = "requests", operation_id = "issue",
    params(CompanyPath, ("Idempotency-Key" = Option<String>, Header, max_length = 255,
        description = "A unique value. A repeat by anyone at the company, at any time, gets the first request.")),
    request_body = Conversion,
    responses((status = 200, description = "The request.", body = RequestView), (status = 404), (status = 422)))]
pub(super) async fn issue(
    caller: Caller,
    Path(path): Path<CompanyPath>,
    request: Request,
) -> Result<Json<RequestView>> {
    convert(caller, path.company, RequestKind::Issue, request).await
}

/// Turns tokens into a deposit. It redeems from the account's wallet, and then credits the account.
#[utoipa::path(post, path = "/v1/companies/{company}/redemptions", tag = "requests", operation_id = "redeem",
    params(CompanyPath, ("Idempotency-Key" = Option<String>, Header, max_length = 255,
        description = "A unique value. A repeat by anyone at the company, at any time, gets the first request.")),
    request_body = Conversion,
    responses((status = 200, description = "The request.", body = RequestView), (status = 404), (status = 422)))]
pub(super) async fn redeem(
    caller: Caller,
    Path(path): Path<CompanyPath>,
    request: Request,
) -> Result<Json<RequestView>> {
    convert(caller, path.company, RequestKind::Redemption, request).await
}

/// Lists a company's requests, newest first.
#[utoipa::path(get, path = "/v1/companies/{company}/requests", tag = "requests", operation_id = "list_requests",
    params(CompanyPath, ListQuery),
    responses((status = 200, description = "Up to 100 requests.", body = RequestPage), (status = 404)))]
pub(super) async fn list(
    caller: Caller,
    Path(path): Path<CompanyPath>,
    Query(ListQuery { open, before }): Query<ListQuery>,
) -> Result<Json<RequestPage>> {
    caller
        .run(move |bank, person| bank.requests(person, &path.company, open, before.as_deref()))
        .await
        .map(Json)
}

/// Returns a request with its items.
#[utoipa::path(get, path = "/v1/requests/{id}", tag = "requests", operation_id = "get_request",
    params(RequestPath, WaitQuery),
    responses((status = 200, description = "The request.", body = RequestView), (status = 404)))]
pub(super) async fn get(
    caller: Caller,
    Path(path): Path<RequestPath>,
    Query(WaitQuery { wait }): Query<WaitQuery>,
) -> Result<Json<RequestView>> {
    if wait > WAIT_SECONDS_MAX {
        return Err(ApiError::bad_request(
            format!("Wait at most {WAIT_SECONDS_MAX} seconds."),
            "wait",
        ));
    }
    caller
        .run(move |bank, person| bank.request(person, &path.id, Duration::from_secs(wait)))
        .await
        .map(Json)
}

/// Approves a request. The caller must be one of the company's checkers, and not the maker.
#[utoipa::path(post, path = "/v1/requests/{id}/approve", tag = "requests", operation_id = "approve_request",
    params(RequestPath),
    responses((status = 200, description = "The request.", body = RequestView), (status = 404), (status = 409)))]
pub(super) async fn approve(
    caller: Caller,
    Path(path): Path<RequestPath>,
) -> Result<Json<RequestView>> {
    caller.run(move |bank, person| bank.approve(person, &path.id)).await.map(Json)
}

/// Cancels the items of a request that have not started. Any maker or checker of the company may.
#[utoipa::path(post, path = "/v1/requests/{id}/cancel", tag = "requests", operation_id = "cancel_request",
    params(RequestPath),
    responses((status = 200, description = "The request.", body = RequestView), (status = 404), (status = 409)))]
pub(super) async fn cancel(
    caller: Caller,
    Path(path): Path<RequestPath>,
) -> Result<Json<RequestView>> {
    caller.run(move |bank, person| bank.cancel(person, &path.id)).await.map(Json)
}
