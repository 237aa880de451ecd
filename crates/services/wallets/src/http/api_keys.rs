//! The API keys of the manager's clients, at the same paths as on a node.
//!
//! # Invariant
//! A new key can do nothing that its creator could not: it has no further scope, and is no way
//! around a signing limit.

use super::Api;
use super::command::Body;
use crate::directory::client_of;
use crate::problem::{self, Result};
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::IntoResponse;
use axum::{Extension, Json};
use kanjo_api::PAGE_MAX;
use kanjo_api::access::{CreateKeyRequest, CreatedKey, CredentialPage, CredentialRevocation};
use kanjo_auth::{Credential, Principal, Scope};
use kanjo_custody::Limits;
use kanjo_http::ApiError;
use kanjo_http::credentials::{generate, page, problem as refusal, view};
use kanjo_http::extract::{Path, Query};
use serde::Deserialize;
use std::num::NonZeroUsize;
use std::sync::Arc;
use utoipa::{IntoParams, ToSchema};

/// The page size if a request names none.
const PAGE_DEFAULT: usize = 50;

/// An API key to create.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct NewApiKey {
    /// A name that no credential has ever had. `shop@2` succeeds `shop`, with its limits and its
    /// idempotency keys.
    #[schema(pattern = "^[0-9A-Za-z][0-9A-Za-z_.@-]{0,63}$", examples("till-7"))]
    name: String,
    /// Any of `submit`, `read-all`, `fund`, `monitor` and `administer` that the creator has.
    #[schema(min_items = 1, examples("submit"))]
    scopes: Vec<String>,
    /// Time from which it is refused, in milliseconds since 1970-01-01 UTC. Without one, it never
    /// expires.
    #[serde(default)]
    #[schema(maximum = 253402300799999_u64)]
    expires_ms: Option<u64>,
}

/// The position in the credentials.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct KeyQuery {
    /// The `next_cursor` of the previous page.
    cursor: Option<String>,
    /// The page size: by default 50, and in effect at most 1,000.
    #[param(value_type = Option<u64>, minimum = 1)]
    limit: Option<NonZeroUsize>,
}

/// The path of a credential.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Path)]
pub(super) struct KeyPath {
    /// The credential's name.
    #[param(pattern = "^[0-9A-Za-z][0-9A-Za-z_.@-]*$", example = "till-7")]
    name: String,
}

/// Refuses a key that would pay beside its creator's limits.
fn check_limits(api: &Api, creator: &Principal, new: &Credential) -> Result<()> {
    let snapshot = api.service.keyring.snapshot().map_err(problem::signing_unavailable)?;
    let own = client_of(creator.name().unwrap_or_default());
    let pays = new.scopes.has(Scope::Submit) || new.scopes.has(Scope::Fund);
    if !pays
        || client_of(&new.name) == own
        || *snapshot.settings.limits_of(own) == Limits::default()
    {
        return Ok(());
    }
    let detail = format!(
        "This API key has signing limits, so a key that it creates to pay must share them: name it \
         '{own}@…'. The operator lifts them with 'kanjo wallets-manager limit {own} --unlimited'."
    );
    Err(ApiError::new(StatusCode::FORBIDDEN, "signing_limit", detail).field("name").withheld())
}

/// Lists the credentials by name, including expired and revoked ones.
#[utoipa::path(get, path = "/v1/admin/credentials", tag = "access", operation_id = "list_credentials",
    params(KeyQuery),
    responses((status = 200, description = "A page of credentials.", body = CredentialPage)))]
pub(super) async fn list(
    State(api): State<Arc<Api>>,
    Query(KeyQuery { cursor, limit }): Query<KeyQuery>,
) -> Result<Json<CredentialPage>> {
    let limit = limit.map_or(PAGE_DEFAULT, NonZeroUsize::get).min(PAGE_MAX);
    page(&api.gate, cursor.as_deref(), limit).map(Json)
}

/// Creates an API key for all processes of the manager, and returns its secret once. It cannot
/// outlive the client's own credential, and is revoked with it.
#[utoipa::path(post, path = "/v1/admin/credentials", tag = "access", operation_id = "create_api_key",
    request_body = NewApiKey, responses((status = 200, description = "The key.", body = CreatedKey)))]
pub(super) async fn create(
    State(api): State<Arc<Api>>,
    Extension(client): Extension<Principal>,
    Body(NewApiKey { name, scopes, expires_ms }): Body<NewApiKey>,
) -> Result<impl IntoResponse> {
    let (users, zones, url_token) = Default::default();
    let (key, new) =
        generate(CreateKeyRequest { name, scopes, users, zones, expires_ms, url_token })?;
    check_limits(&api, &client, &new)?;
    // The key exists whoever has it yet, and withholding its secret would only waste its name.
    let (new, _) =
        api.change(move |api| api.gate.create_credential(&client, new).map_err(refusal)).await?;
    api.gate.confirm_credential(&new).map_err(refusal)?;
    let created = CreatedKey { key: key.into(), credential: view(new) };
    Ok(([(header::CACHE_CONTROL, "no-store")], Json(created)))
}

/// Revokes a credential and all that it has created, at all processes of the manager. It is safe
/// to repeat.
#[utoipa::path(post, path = "/v1/admin/credentials/{name}/revoke", tag = "access", operation_id = "revoke_credential",
    params(KeyPath),
    responses((status = 200, description = "What was revoked.", body = CredentialRevocation)))]
pub(super) async fn revoke(
    State(api): State<Arc<Api>>,
    Extension(client): Extension<Principal>,
    Path(KeyPath { name }): Path<KeyPath>,
) -> Result<Json<CredentialRevocation>> {
    let revoke = move |api: &Api| api.gate.revoke_credential(&client, &name).map_err(refusal);
    let (revoked, also_revoked) = api.require_shared(api.change(revoke).await?)?;
    let (credential, unreachable) = (view(revoked), Vec::new());
    Ok(Json(CredentialRevocation { credential, also_revoked, unreachable }))
}
