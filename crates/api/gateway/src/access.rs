//! The endpoints with which a node or gateway describes its own access control: a client's
//! identity, its replica of the credentials, and its audit log. A gateway never passes them on.
//! Their router also has the [WebSocket](crate::websocket), which each server terminates itself.

use crate::websocket;
use axum::extract::State;
use axum::http::StatusCode;
use axum::{Extension, Json, Router};
use kanjo_api::PAGE_MAX;
use kanjo_api::access::{AuditPage, CredentialPage, Identity};
use kanjo_auth::audit::page::{AuditCursor, lines_before};
use kanjo_auth::{Denial, Gate, Principal, Scope};
use kanjo_http::ApiError;
use kanjo_http::credentials::{page, scope_names};
use kanjo_http::extract::Query;
use serde::Deserialize;
use std::num::NonZeroU64;
use std::sync::Arc;

/// The page size if a request names none.
const PAGE_DEFAULT: usize = 50;

/// Returns the OpenAPI operations of [`routes`].
#[must_use]
pub fn operations() -> utoipa::openapi::OpenApi {
    kanjo_auth::access_routes!(openapi)
}

#[derive(Clone)]
struct Server {
    gate: Arc<Gate>,
    is_gateway: bool,
}

/// Returns the routes, for a server that admits requests through `gate`.
pub fn routes<S>(gate: Arc<Gate>, is_gateway: bool) -> Router<S> {
    kanjo_auth::access_routes!(router).with_state(Server { gate, is_gateway })
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct NoQuery {}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct PageQuery {
    cursor: Option<String>,
    limit: Option<NonZeroU64>,
}

impl PageQuery {
    fn limit(&self) -> usize {
        let limit = self.limit.map(|limit| usize::try_from(limit.get()).unwrap_or(PAGE_MAX));
        limit.unwrap_or(PAGE_DEFAULT).min(PAGE_MAX)
    }
}

/// Runs `work`, which blocks on the file system, off the server's threads.
///
/// # Errors
/// Returns the error of `work`, or one that says that the server is stopping.
pub async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, ApiError> + Send + 'static,
) -> Result<T, ApiError> {
    tokio::task::spawn_blocking(work).await.unwrap_or_else(|_| Err(ApiError::stopped()))
}

/// Returns the client's own name, scopes and users.
#[utoipa::path(get, path = "/v1/identity", tag = "access", operation_id = "get_identity",
    responses((status = 200, body = Identity, description = "The client.")))]
async fn identity(
    State(server): State<Server>,
    Extension(client): Extension<Principal>,
    Query(NoQuery {}): Query<NoQuery>,
) -> Json<Identity> {
    Json(Identity {
        name: client.name().map(str::to_owned),
        scopes: scope_names(Scope::ALL.into_iter().filter(|scope| client.has(*scope))),
        users: client.users().to_vec(),
        gateway: server.is_gateway,
    })
}

/// Lists the credentials by name, including expired and revoked ones.
#[utoipa::path(get, path = "/v1/admin/credentials", tag = "access", operation_id = "list_credentials",
    params(
        ("cursor" = Option<String>, Query, min_length = 1,
            description = "The previous page's `next_cursor`, or any text after which the names start."),
        ("limit" = Option<u64>, Query, minimum = 1, description = "The page size: by default 50, and in effect at most 1,000.")),
    responses((status = 200, body = CredentialPage, description = "A page of credentials.")))]
async fn credentials(
    State(Server { gate, .. }): State<Server>,
    Query(query): Query<PageQuery>,
) -> Result<Json<CredentialPage>, ApiError> {
    page(&gate, query.cursor.as_deref(), query.limit()).map(Json)
}

/// Lists the lines of the responding server's audit log, newest first. A page may be short;
/// continue with its `next_cursor`.
#[utoipa::path(get, path = "/v1/admin/audit", tag = "access", operation_id = "list_audit_lines",
    params(
        ("cursor" = Option<String>, Query, pattern = "^[0-9]+[.][0-9]+$", description = "The previous page's `next_cursor`."),
        ("limit" = Option<u64>, Query, minimum = 1, description = "The page size: by default 50, and in effect at most 1,000.")),
    responses((status = 200, body = AuditPage, description = "A page of lines.")))]
async fn audit(
    State(Server { gate, .. }): State<Server>,
    Query(query): Query<PageQuery>,
) -> Result<Json<AuditPage>, ApiError> {
    let cursor = query.cursor.as_deref().map_or(Some(AuditCursor::NEWEST), AuditCursor::parse);
    let cursor = cursor
        .ok_or_else(|| ApiError::bad_request("Pass the previous page's next_cursor.", "cursor"))?;
    let directory = gate.audit_directory().ok_or(Denial::AuditUnavailable)?;
    let (lines, next) = blocking(move || {
        lines_before(&directory, cursor, query.limit()).map_err(|error| {
            tracing::error!(%error, "cannot read the audit log");
            let message = "The server cannot read its audit log; its own log has the reason.";
            ApiError::new(StatusCode::SERVICE_UNAVAILABLE, "audit_unavailable", message)
                .field("server")
        })
    })
    .await?;
    Ok(Json(AuditPage { lines, next_cursor: next.map(|cursor| cursor.to_string()) }))
}
