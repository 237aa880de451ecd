//! The endpoints with which a node or gateway describes and administers its own access control: a
//! client's identity, the credentials and the audit log. A gateway never passes them on.

use axum::extract::{DefaultBodyLimit, State};
use axum::http::{StatusCode, header};
use axum::response::IntoResponse;
use axum::{Extension, Json, Router};
use kanjo_api::PAGE_MAX;
use kanjo_api::access::{
    AuditPage, CreateKeyRequest, CreatedKey, CredentialPage, CredentialView, Identity,
};
use kanjo_auth::audit::page::{AuditCursor, lines_before};
use kanjo_auth::{AdminError, ApiKey, AuthError, Credential, Denial, Fingerprint, Gate};
use kanjo_auth::{Principal, Scope, Scopes, now_ms};
use kanjo_http::ApiError;
use kanjo_http::extract::{JsonBody, Path, Query};
use serde::Deserialize;
use std::num::NonZeroU64;
use std::sync::Arc;

/// The page size if a request names none.
const PAGE_DEFAULT: usize = 50;
/// Maximum size of a request to create a key, in bytes.
const BODY_BYTES_MAX: usize = 32 << 10;
/// The end of the year 9999.
const EXPIRY_MAX_MS: u64 = 253_402_300_799_999;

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
    kanjo_auth::access_routes!(router)
        .layer(DefaultBodyLimit::max(BODY_BYTES_MAX))
        .with_state(Server { gate, is_gateway })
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

fn names(scopes: impl IntoIterator<Item = Scope>) -> Vec<String> {
    scopes.into_iter().map(|scope| scope.name().to_owned()).collect()
}

fn view(credential: Credential) -> CredentialView {
    let status = credential.status(now_ms()).to_owned();
    let Credential { name, fingerprint, scopes, users, zones, created_ms, expires_ms, revoked_ms } =
        credential;
    let kind = if matches!(fingerprint, Fingerprint::KeySha256(_)) { "key" } else { "certificate" };
    let (kind, scopes) = (kind.to_owned(), names(Vec::from(scopes)));
    CredentialView { name, kind, status, scopes, users, zones, created_ms, expires_ms, revoked_ms }
}

fn problem(error: AdminError) -> ApiError {
    let forbidden = |field| {
        ApiError::new(StatusCode::FORBIDDEN, "forbidden", error.to_string()).field(field).withheld()
    };
    match &error {
        AdminError::Scope(_) => forbidden("scopes"),
        AdminError::User => forbidden("users"),
        AdminError::Lifetime => forbidden("expires_ms"),
        AdminError::Service => forbidden("name"),
        AdminError::Unknown => ApiError::not_found("unknown_credential", error.to_string(), "name"),
        AdminError::Expired => ApiError::bad_request(error.to_string(), "expires_ms"),
        AdminError::File(AuthError::Credential { problem, .. }) => {
            ApiError::bad_request(format!("The key was not created: {problem}."), "body")
        }
        AdminError::File(error) => {
            tracing::error!(%error, "cannot change the credentials");
            let message = "The server cannot change its credentials; its log has the reason.";
            ApiError::new(StatusCode::SERVICE_UNAVAILABLE, "credentials_unavailable", message)
                .field("server")
        }
    }
}

async fn blocking<T: Send + 'static>(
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
        scopes: names(Scope::ALL.into_iter().filter(|scope| client.has(*scope))),
        users: client.users().to_vec(),
        gateway: server.is_gateway,
    })
}

/// Lists the credentials of the responding server by name, including expired and revoked ones.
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
    let limit = query.limit();
    let mut found = gate.credentials_after(query.cursor.as_deref().unwrap_or(""), limit + 1)?;
    let has_more = found.len() > limit;
    found.truncate(limit);
    Ok(Json(CredentialPage {
        next_cursor: found.last().filter(|_| has_more).map(|last| last.name.clone()),
        credentials: found.into_iter().map(view).collect(),
        admits_anonymous: gate.admits_anonymous(),
    }))
}

/// Creates an API key in the credentials file of the responding server, and returns its secret
/// once. The key can have only the client's own scopes, except `proxy`, and cannot outlive the
/// client's credential. Naming other users than the client's own needs `replicate`.
#[utoipa::path(post, path = "/v1/admin/credentials", tag = "access", operation_id = "create_api_key",
    request_body = CreateKeyRequest,
    responses((status = 200, body = CreatedKey, description = "The key.")))]
async fn create(
    State(Server { gate, .. }): State<Server>,
    Extension(client): Extension<Principal>,
    Query(NoQuery {}): Query<NoQuery>,
    JsonBody(request): JsonBody<CreateKeyRequest>,
) -> Result<impl IntoResponse, ApiError> {
    let CreateKeyRequest { name, scopes, users, expires_ms } = request;
    let scopes: Result<Vec<Scope>, _> = scopes.iter().map(|scope| scope.parse()).collect();
    let scopes =
        scopes.map_err(|error| ApiError::bad_request(format!("The scope {error}."), "scopes"))?;
    if expires_ms > Some(EXPIRY_MAX_MS) {
        let message = "The expiry must be in milliseconds, and before the year 10000.";
        return Err(ApiError::bad_request(message, "expires_ms"));
    }
    let key = ApiKey::generate().map_err(|error| problem(error.into()))?;
    let new = Credential {
        users,
        expires_ms,
        ..Credential::new(&name, key.fingerprint(), Scopes::of(&scopes))
    };
    let credential = view(new.clone());
    blocking(move || gate.create_credential(&client, new).map_err(problem)).await?;
    Ok(([(header::CACHE_CONTROL, "no-store")], Json(CreatedKey { key: key.into(), credential })))
}

/// Revokes a client's credential in the file of the responding server, which refuses it at once
/// and ends its streams. It is safe to repeat.
#[utoipa::path(post, path = "/v1/admin/credentials/{name}/revoke", tag = "access", operation_id = "revoke_credential",
    params(("name" = String, Path, pattern = "^[0-9A-Za-z][0-9A-Za-z_.@-]*$", description = "The credential's name.")),
    responses((status = 200, body = CredentialView, description = "The revoked credential."), (status = 404)))]
async fn revoke(
    State(Server { gate, .. }): State<Server>,
    Path(name): Path<String>,
    Query(NoQuery {}): Query<NoQuery>,
) -> Result<Json<CredentialView>, ApiError> {
    blocking(move || gate.revoke_credential(&name).map(view).map(Json).map_err(problem)).await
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
