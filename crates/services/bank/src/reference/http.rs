//! The core banking interface as the reference core bank serves it. Its OpenAPI document is the
//! contract for every other implementation.

use super::accounts::{Accounts, Event, Side};
use crate::config::check_account;
use crate::core_bank::{AccountChange, Balance, Booking, BookingRequest};
use crate::http::{BODY_BYTES_MAX, blocking};
use crate::journal::DurableState;
use crate::problem::{JOURNAL_UNAVAILABLE, Result, plain};
use axum::body::Body;
use axum::extract::{Request, State};
use axum::routing::{get, post};
use axum::{Json, Router};
use kanjo_auth::routes::{Right, Routes, right_in};
use kanjo_auth::{Denial, Scope};
use kanjo_http::extract::{
    KEY_BYTES_MAX, KEY_HEADER, Path, idempotency_key, parse_json, read_body,
};
use kanjo_http::openapi::Document;
use kanjo_http::{ApiError, Code};
use parking_lot::Mutex;
use std::sync::Arc;
use utoipa::OpenApi;

type Core = Arc<Mutex<DurableState<Accounts>>>;

const UNKNOWN_ACCOUNT: Code = Code(404, "unknown_account", "There is no such account.");
const UNKNOWN_BOOKING: Code =
    Code(404, "unknown_booking", "The key has no result yet. A request with it can still arrive.");
const CONFLICT: Code = Code(422, "idempotency_conflict", "The key was used for another booking.");

pub(crate) const ROUTES: Routes = &[
    ("GET", "/v1/openapi.json", Right::Open),
    ("GET", "/docs", Right::Open),
    ("POST", "/v1/debits", Right::Scope(Scope::Submit)),
    ("POST", "/v1/credits", Right::Scope(Scope::Submit)),
    ("GET", "/v1/bookings/{key}", Right::Scope(Scope::ReadAll)),
    ("POST", "/v1/bookings/{key}/cancel", Right::Scope(Scope::Submit)),
    ("GET", "/v1/accounts/{account}", Right::Scope(Scope::ReadAll)),
];

/// Gives `key` its result, unless it has one, and returns that.
async fn settle(
    core: Core,
    key: String,
    request: Option<(Side, BookingRequest)>,
) -> Result<Json<Booking>> {
    blocking(move || {
        let mut core = core.lock();
        core.record(Event::Keyed(key.clone(), request.clone()))?;
        let (booking, first) =
            core.state()?.bookings.get(&key).ok_or_else(|| plain(UNKNOWN_BOOKING))?;
        let is_other = request.as_ref().zip(first.as_ref()).is_some_and(|(it, first)| it != first);
        if is_other { Err(plain(CONFLICT).field(KEY_HEADER)) } else { Ok(Json(booking.clone())) }
    })
    .await
}

async fn book(core: Core, side: Side, request: Request) -> Result<Json<Booking>> {
    let key = idempotency_key(request.headers())?.map(str::to_owned);
    let key = key.ok_or_else(|| ApiError::bad_request("A booking needs a key.", KEY_HEADER))?;
    let body = parse_json(&read_body(request.into_body(), BODY_BYTES_MAX).await?)?;
    settle(core, key, Some((side, body))).await
}

/// Moves money from a deposit account to the control account.
///
/// The first request with a key decides its result, which is durable before the response and never
/// changes. A refusal is a result too, with status 200.
#[utoipa::path(post, path = "/v1/debits", tag = "bookings", request_body = BookingRequest,
    params(("Idempotency-Key" = String, Header, max_length = 255, description = "The booking's key.")),
    responses((status = 200, description = "The key's result.", body = Booking), (status = 422)))]
async fn debit(State(core): State<Core>, request: Request) -> Result<Json<Booking>> {
    book(core, Side::Debit, request).await
}

/// Moves money from the control account to a deposit account. Its key works like that of a debit.
#[utoipa::path(post, path = "/v1/credits", tag = "bookings", request_body = BookingRequest,
    params(("Idempotency-Key" = String, Header, max_length = 255, description = "The booking's key.")),
    responses((status = 200, description = "The key's result.", body = Booking), (status = 422)))]
async fn credit(State(core): State<Core>, request: Request) -> Result<Json<Booking>> {
    book(core, Side::Credit, request).await
}

/// Returns the result of a key, and changes nothing.
#[utoipa::path(get, path = "/v1/bookings/{key}", tag = "bookings",
    params(("key" = String, Path, description = "The booking's key.", example = "kanjo-5f0c8a1d9b3e4c72-debit")),
    responses((status = 200, description = "The key's result.", body = Booking), (status = 404)))]
async fn status(State(core): State<Core>, Path(key): Path<String>) -> Result<Json<Booking>> {
    let find =
        move || Ok::<_, ApiError>(core.lock().state()?.bookings.get(&key).map(|it| it.0.clone()));
    blocking(find).await?.map(Json).ok_or_else(|| plain(UNKNOWN_BOOKING).field("key"))
}

/// Rejects a key that has no result yet, so that a delayed request with it books nothing.
///
/// A key that has a result keeps it: this never reverses a booking.
#[utoipa::path(post, path = "/v1/bookings/{key}/cancel", tag = "bookings",
    params(("key" = String, Path, description = "The booking's key.", example = "kanjo-5f0c8a1d9b3e4c72-debit")),
    responses((status = 200, description = "The key's result.", body = Booking)))]
async fn cancel(State(core): State<Core>, Path(key): Path<String>) -> Result<Json<Booking>> {
    if key.len() > KEY_BYTES_MAX {
        return Err(ApiError::bad_request("A key has at most 255 characters.", "key"));
    }
    settle(core, key, None).await
}

fn balance_in(core: &DurableState<Accounts>, account: &str) -> Result<Json<Balance>> {
    core.state()?.balance(account).map(Json).ok_or_else(|| plain(UNKNOWN_ACCOUNT).field("account"))
}

/// Returns the balance of an account. A bank link asks only for the control and suspense accounts.
#[utoipa::path(get, path = "/v1/accounts/{account}", tag = "accounts",
    params(("account" = String, Path, description = "The account.", example = "control")),
    responses((status = 200, description = "The balance.", body = Balance), (status = 404)))]
async fn balance(State(core): State<Core>, Path(account): Path<String>) -> Result<Json<Balance>> {
    blocking(move || balance_in(&core.lock(), &account)).await
}

/// Opens, changes or closes an account. Only the reference core bank has this; no bank link calls
/// it.
#[utoipa::path(post, path = "/v1/admin/accounts/{account}", tag = "accounts", request_body = AccountChange,
    params(("account" = String, Path, description = "The account.", example = "0001-001-1234567")),
    responses((status = 200, description = "The new balance.", body = Balance)))]
async fn change(
    State(core): State<Core>,
    Path(account): Path<String>,
    body: Body,
) -> Result<Json<Balance>> {
    check_account("account", &account)
        .map_err(|it| ApiError::bad_request(it.problem, "account"))?;
    let AccountChange { balance, closed } = parse_json(&read_body(body, BODY_BYTES_MAX).await?)?;
    blocking(move || {
        let mut core = core.lock();
        let decimals = core.state()?.decimals;
        let too_fine =
            || ApiError::bad_request("The balance has too many decimal places.", "balance");
        let units = balance.map(|it| it.units(decimals).ok_or_else(too_fine)).transpose()?;
        core.record(Event::Changed(account.clone(), units, closed))?;
        balance_in(&core, &account)
    })
    .await
}

pub(super) fn router(journal: DurableState<Accounts>) -> Router {
    let router = Router::new()
        .route("/v1/debits", post(debit))
        .route("/v1/credits", post(credit))
        .route("/v1/bookings/{key}", get(status))
        .route("/v1/bookings/{key}/cancel", post(cancel))
        .route("/v1/accounts/{account}", get(balance))
        .route("/v1/admin/accounts/{account}", post(change))
        .merge(Document::routes(document));
    kanjo_http::refuse_unknown_parameters(router, &document())
        .fallback(async || ApiError::from(Denial::Path))
        .with_state(Arc::new(Mutex::new(journal)))
}

#[derive(OpenApi)]
#[openapi(
    info(
        title = "Kanjo core banking interface",
        description = "What a bank link needs from a core banking system. Amounts are decimal strings. \
            Only status 200 is a result; after any other response, or none, the bank link repeats the request.",
    ),
    tags(
        (name = "bookings", description = "Debits and credits, each made at most once."),
        (name = "accounts", description = "Balances, for reconciliation."),
    ),
    paths(debit, credit, status, cancel, balance, change)
)]
struct Annotations;

pub(crate) fn document() -> Document {
    let codes = [UNKNOWN_ACCOUNT, UNKNOWN_BOOKING, CONFLICT, JOURNAL_UNAVAILABLE];
    Document::new(Annotations::openapi(), &codes, |method, path| {
        right_in(ROUTES, method, path).ok()
    })
}
