//! The endpoints through which the processes of a Wallets Manager
//! [share their settings](kanjo_auth::shared_settings).
//!
//! # Invariants
//! - Only the holder of a user's present key changes that user's entries.
//! - An update is acknowledged once a majority of the voters has saved it. The response then has
//!   every entry that was acknowledged before, or whose own response lacks this update.

use super::Api;
use super::extract::Query;
use super::feed::binary;
use super::lookup::blocking;
use axum::Extension;
use axum::body::Body;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use kanjo_api::schema;
use kanjo_auth::shared_settings::{Entry, POSITIONS_MAX, Position, StoreError, Update};
use kanjo_auth::{Denial, Principal, Scope, now_ms};
use kanjo_http::ApiError;
use kanjo_http::extract::read_body;
use kanjo_types::quota::Resource;
use kanjo_types::{Access, PublicKey, UserId, codec, signature};
use serde::Deserialize;
use std::sync::Arc;
use utoipa::IntoParams;

/// Maximum size of an update, in bytes: a full page, and the largest entry.
const BODY_BYTES_MAX: usize = 1 << 20;
/// The size up to which any user may fill the store, in bytes. Users are easy to create, so the
/// rest is for those whom an operator has singled out.
const OPEN_BYTES_MAX: usize = 64 << 20;
/// The most by which a version may be ahead of this node's clock, in milliseconds. A thief of the
/// key could otherwise write a version that nothing supersedes.
const LEAD_MAX_MS: u64 = 3_600_000;

/// The entries that a request is about.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct Selection {
    /// The user of the Wallets Manager.
    #[param(value_type = schema::UserId)]
    user: UserId,
    /// Only the entries whose names start with this.
    prefix: Option<String>,
    /// The last position that each node has returned, separated by commas.
    #[param(pattern = "^[0-9]{1,19}(-[0-9]{1,19}){2}(,[0-9]{1,19}(-[0-9]{1,19}){2}){0,31}$")]
    positions: Option<String>,
}

impl Selection {
    fn positions(&self) -> Result<Vec<Position>, ApiError> {
        let texts = self.positions.iter().flat_map(|it| it.splitn(POSITIONS_MAX, ','));
        let parsed = texts.map(str::parse).collect::<Result<_, _>>();
        parsed.map_err(|_| {
            ApiError::bad_request("Pass up to 32 positions as they came.", "positions")
        })
    }

    /// Returns the user's only key.
    fn key(&self, api: &Api) -> Result<Option<PublicKey>, ApiError> {
        let message = "There is no such user in the ledger.";
        match api.reader.ledger.read().users().get(&self.user).map(|row| row.access.clone()) {
            Some(Access::Single(key)) => Ok(Some(key)),
            Some(Access::Shared { .. }) => Ok(None),
            None => Err(ApiError::not_found("unknown_user", message, "user")),
        }
    }

    fn page(&self, api: &Api) -> Result<Response, ApiError> {
        let (prefix, positions) = (self.prefix.as_deref().unwrap_or(""), self.positions()?);
        let page = api.gate.settings_page(self.user, self.key(api)?, prefix, &positions);
        Ok(binary(codec::to_bytes(&page)))
    }
}

fn full(message: String) -> ApiError {
    ApiError::new(StatusCode::UNPROCESSABLE_ENTITY, "settings_full", message)
}

/// Checks that `update` is signed by its owner, and that the owner may store it.
fn check(api: &Api, selection: &Selection, update: &Update) -> Result<(), ApiError> {
    let (user, store) = (selection.user, api.gate.shared_settings());
    let digest = Update::digest(api.reader.chain(), user, &update.entries);
    if !selection.key(api)?.is_some_and(|it| signature::verify(&it, &digest, &update.signature)) {
        let message = "The user's present key has not signed this.";
        return Err(ApiError::new(StatusCode::FORBIDDEN, "not_owner", message)
            .field("body")
            .withheld());
    }
    if store.bytes() > OPEN_BYTES_MAX
        && !api.reader.ledger.read().has_own_quota(user, Resource::Users)
    {
        return Err(full(
            "The rest of the store is for users whom an operator has given a quota of users. Have \
             one run 'kanjo user quota USER --set users=unlimited'."
                .to_owned(),
        ));
    }
    let version_max = (now_ms() + LEAD_MAX_MS).saturating_mul(1_000);
    let is_early = |entry: &Entry| {
        let follows = |old: Arc<Entry>| entry.version <= old.version.saturating_add(1);
        entry.version > version_max && !store.get(user, &entry.name).is_some_and(follows)
    };
    if update.entries.iter().any(is_early) {
        let message = "A version is more than an hour ahead of this node. Check both clocks.";
        return Err(ApiError::bad_request(message, "body"));
    }
    Ok(())
}

fn save(api: &Api, entries: Vec<(UserId, Entry)>) -> Result<(), ApiError> {
    let store = api.gate.shared_settings();
    let merged = store.merge(entries, now_ms());
    store.save().map_err(|error| {
        tracing::error!(%error, "cannot save the shared settings");
        let message = "The node cannot save the shared settings; its log has the reason.";
        ApiError::new(StatusCode::SERVICE_UNAVAILABLE, "settings_unavailable", message)
    })?;
    merged.map_err(|error| {
        let message = format!("An entry was not stored: {error}.");
        match error {
            StoreError::TooLarge => ApiError::bad_request(message, "body"),
            StoreError::Full => full(message),
        }
    })
}

/// Returns a page of the encrypted settings that the processes of a Wallets Manager share. The
/// format is in `spec/format-shared-settings.md`.
#[utoipa::path(get, path = "/v1/shared-settings", tag = "access", operation_id = "list_shared_settings",
    params(Selection),
    responses((status = 200, body = schema::Binary, content_type = "application/octet-stream", description = "A page of changes."),
        (status = 404)))]
pub(super) async fn list(
    State(api): State<Arc<Api>>,
    Query(selection): Query<Selection>,
) -> Result<Response, ApiError> {
    selection.page(&api)
}

/// Stores settings that the user's key has signed, and returns a page like `GET`. It needs the
/// scope `submit` too, and is safe to repeat.
#[utoipa::path(post, path = "/v1/shared-settings", tag = "access", operation_id = "update_shared_settings",
    params(Selection),
    request_body(content = schema::Binary, content_type = "application/octet-stream"),
    responses((status = 200, body = schema::Binary, content_type = "application/octet-stream", description = "A page of changes."),
        (status = 404), (status = 422)))]
pub(super) async fn update(
    State(api): State<Arc<Api>>,
    Extension(client): Extension<Principal>,
    Query(selection): Query<Selection>,
    body: Body,
) -> Result<Response, ApiError> {
    if !client.has(Scope::Submit) {
        return Err(ApiError::from(Denial::Scope(Scope::Submit)).withheld());
    }
    selection.positions()?;
    let update = codec::from_bytes::<Update>(&read_body(body, BODY_BYTES_MAX).await?);
    let update = update.map_err(|it| ApiError::bad_request(format!("No update: {it}."), "body"))?;
    check(&api, &selection, &update)?;
    let entries = Vec::from_iter(update.entries.into_iter().map(|it| (selection.user, it)));
    let (shared, own) = (api.clone(), entries.clone());
    blocking(move || save(&shared, own)).await?;
    if let Some(sync) = &api.credentials
        && !sync.settings.exchange(&entries).await
    {
        let message = "The settings are stored here, but no majority of the voters has them yet.";
        let error = ApiError::new(StatusCode::SERVICE_UNAVAILABLE, "no_quorum", message);
        return Err(error.field("node"));
    }
    selection.page(&api)
}
