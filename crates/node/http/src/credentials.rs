//! The endpoints that change the credentials, and the one from which gateways replicate them.
//!
//! # Invariants
//! - A member first pulls from a majority of the voters, so it knows every acknowledged change: a
//!   revoked key changes nothing, also at a member that was cut off when it was revoked.
//! - A revocation is acknowledged once a majority of the voters has saved it.
//! - The node's own `admin.key` needs no majority.

use super::extract::{JsonBody, Path, Query};
use super::{Api, ApiResult};
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use kanjo_api::access::{CreateKeyRequest, CreatedKey, CredentialRevocation};
use kanjo_api::schema;
use kanjo_auth::{Credential, Cursor, Principal};
use kanjo_gateway::access::blocking;
use kanjo_http::ApiError;
use kanjo_http::credentials::{generate, problem, view};
use kanjo_node_engine::cluster::credentials::Reach;
use std::sync::Arc;

/// Sends `changed` to the other members, and pulls their changes.
async fn exchange(api: &Api, changed: &[Credential]) -> Reach {
    match &api.credentials {
        Some(sync) => sync.exchange(changed).await,
        None => Reach { is_majority: true, unreachable: Vec::new() },
    }
}

/// Fails unless `reach` is enough for `client`. `state` says what has happened so far.
fn require_majority(client: &Principal, reach: &Reach, state: &str) -> Result<(), ApiError> {
    if reach.is_majority || client.is_local() {
        return Ok(());
    }
    let message = format!(
        "{state}: this node cannot reach {}. Try another node, or run 'kanjo api-key' with --data \
        on the machine of a member.",
        reach.unreachable.join(", ")
    );
    Err(ApiError::new(StatusCode::SERVICE_UNAVAILABLE, "no_quorum", message).field("node"))
}

/// Creates an API key for all nodes and gateways, and returns its secret once. The key can have
/// only the client's own scopes, except `proxy`. It cannot outlive the client's credential, and is
/// revoked with it. Naming other users than the client's own needs `replicate`.
#[utoipa::path(post, path = "/v1/admin/credentials", tag = "access", operation_id = "create_api_key",
    request_body = CreateKeyRequest,
    responses((status = 200, body = CreatedKey, description = "The key.")))]
pub(super) async fn create(
    State(api): State<Arc<Api>>,
    Extension(client): Extension<Principal>,
    JsonBody(request): JsonBody<CreateKeyRequest>,
) -> Result<impl IntoResponse, ApiError> {
    let ((key, new), gate) = (generate(request)?, api.gate.clone());
    require_majority(&client, &exchange(&api, &[]).await, "Nothing was changed")?;
    let new = blocking(move || gate.create_credential(&client, new).map_err(problem)).await?;
    // The key exists whoever answers, and withholding its secret would only waste its name.
    exchange(&api, std::slice::from_ref(&new)).await;
    api.gate.confirm_credential(&new).map_err(problem)?;
    let created = CreatedKey { key: key.into(), credential: view(new) };
    Ok(([(header::CACHE_CONTROL, "no-store")], Json(created)))
}

/// Revokes a client's credential and all that it has created. The members that can be reached
/// refuse them at once, and gateways within a second. Their streams end. It is safe to repeat.
#[utoipa::path(post, path = "/v1/admin/credentials/{name}/revoke", tag = "access", operation_id = "revoke_credential",
    params(("name" = String, Path, pattern = "^[0-9A-Za-z][0-9A-Za-z_.@-]*$", description = "The credential's name.")),
    responses((status = 200, body = CredentialRevocation, description = "What was revoked."), (status = 404)))]
pub(super) async fn revoke(
    State(api): State<Arc<Api>>,
    Extension(client): Extension<Principal>,
    Path(name): Path<String>,
) -> ApiResult<CredentialRevocation> {
    require_majority(&client, &exchange(&api, &[]).await, "Nothing was changed")?;
    let (gate, revoker) = (api.gate.clone(), client.clone());
    let (revoked, also_revoked) =
        blocking(move || gate.revoke_credential(&revoker, &name).map_err(problem)).await?;
    let reach = exchange(&api, std::slice::from_ref(&revoked)).await;
    require_majority(&client, &reach, "The credential is revoked here, but not yet elsewhere")?;
    let (credential, unreachable) = (view(revoked), reach.unreachable);
    Ok(Json(CredentialRevocation { credential, also_revoked, unreachable }))
}

/// Returns a page of the credentials that have changed, with their hashes, for a gateway to merge
/// into its own. The format is internal.
#[utoipa::path(get, path = "/v1/cluster/credentials", tag = "access", operation_id = "list_credential_changes",
    params(
        ("run" = Option<u64>, Query, description = "The `run` of the previous page's cursor."),
        ("change" = Option<u64>, Query, description = "The `change` of the previous page's cursor.")),
    responses((status = 200, body = schema::Binary, content_type = "application/octet-stream", description = "A page of changes.")))]
pub(super) async fn changes(
    State(api): State<Arc<Api>>,
    Query(cursor): Query<Cursor>,
) -> Result<Response, ApiError> {
    let json = serde_json::to_vec(&api.gate.credential_changes(cursor));
    Ok(super::feed::binary(json.map_err(|_| ApiError::stopped())?))
}
