//! Webhooks: their settings, their secrets and their state.
//!
//! # Invariants
//! - A client that chooses a URL gets all events there, so it needs the scope `read-all` too.
//! - It names no file of this machine. Its URL has TLS, so the manager sends nothing to a service
//!   of its own network that has no public certificate. The exception is loopback, for a client
//!   that is on this machine itself.

use super::Api;
use super::command::Body;
use super::cursors::EventCursor;
use crate::manager::{Manager, Mode};
use crate::problem::{self, Result};
use crate::webhooks::{Webhook as Files, WebhookError, WebhookSettings};
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::IntoResponse;
use axum::{Extension, Json};
use kanjo_api::events::EventId;
use kanjo_auth::{Denial, Principal, Scope};
use kanjo_events::secrets::Secrets;
use kanjo_events::{Endpoint, Monitor, Progress, RelayError};
use kanjo_http::ApiError;
use kanjo_http::extract::Path;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use utoipa::{IntoParams, ToSchema};

/// Maximum length of a URL, in bytes, and maximum number of patterns.
const URL_BYTES_MAX: usize = 2_048;
const TYPES_MAX: usize = 64;

/// A receiver of the manager's events. The counts start again when no process has run for a while.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct Webhook {
    /// Its name.
    #[schema(examples("shop"))]
    name: String,
    /// The scheme, host and port of its URL, the rest of which may be secret. Null while its
    /// settings are unreadable.
    #[schema(examples("https://shop.example:443"))]
    receiver: Option<String>,
    /// The patterns of the types that it gets; all types if there is none.
    types: Vec<String>,
    /// The latest failure, as long as something waits for a retry or delivery has stopped.
    problem: Option<String>,
    /// Events that were delivered.
    delivered: u64,
    /// Attempts that failed.
    failures: u64,
    /// Events that were read from the ledger and are not delivered yet.
    pending: u64,
    /// Events that kept failing, and wait for a replay.
    parked: u64,
    /// The number of blocks whose events are not all delivered or parked.
    blocks_behind: u64,
}

/// The webhooks of the manager.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct WebhookList {
    /// The webhooks, by name.
    webhooks: Vec<Webhook>,
}

/// A webhook to add.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct NewWebhook {
    /// A name that no other webhook has.
    #[schema(pattern = "^[0-9A-Za-z_-]{1,64}$", examples("shop"))]
    name: String,
    /// Each event is sent here as a POST. It needs `https`, unless both it and the client are on
    /// the manager's machine.
    #[schema(max_length = 2048, examples("https://shop.example/hook"))]
    url: String,
    /// Only events of these types, such as `payment.succeeded`, `hold.*` or `*.declined`.
    #[serde(default)]
    #[schema(max_items = 64, examples("payment.*"))]
    types: Vec<String>,
    /// Start after this event or block. The default is now.
    #[serde(default)]
    after: Option<EventCursor>,
}

/// A change of a webhook. What it does not name stays, and so do the secrets and the progress.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct WebhookChange {
    /// The new URL.
    #[serde(default)]
    #[schema(max_length = 2048, examples("https://shop.example/hook"))]
    url: Option<String>,
    /// The new patterns of types. An empty list stands for all types, and null changes nothing.
    #[serde(default)]
    #[schema(max_items = 64, examples("payment.*"))]
    types: Option<Vec<String>>,
}

/// The newest secret of a webhook.
#[derive(Serialize, ToSchema)]
pub(super) struct WebhookSecret {
    /// The webhook's name.
    #[schema(examples("shop"))]
    name: String,
    /// The receiver verifies requests with it, as in Standard Webhooks. No route shows it again.
    #[schema(examples("whsec_…"))]
    secret: String,
}

/// The path of a webhook.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Path)]
pub(super) struct WebhookPath {
    /// The webhook's name.
    #[param(example = "shop")]
    name: String,
}

/// The body of a request that has no fields.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Empty {}

pub(super) fn unusable(error: impl std::fmt::Display) -> ApiError {
    let detail = "The manager cannot use the files of the webhook; its log has the reason.";
    problem::unavailable("webhook_unavailable", error, detail)
}

fn refusal(error: WebhookError) -> ApiError {
    let detail = format!("The webhook was not saved: {error}.");
    match error {
        WebhookError::Name(_) => ApiError::bad_request(detail, "name"),
        WebhookError::Type(..) => ApiError::bad_request(detail, "types"),
        WebhookError::TooMany => problem::invalid("too_many_webhooks", &detail, "name"),
        WebhookError::Relay(RelayError::Endpoint(_) | RelayError::Setting(_)) => {
            let detail = "The URL must look like https://host/path, with no user name or fragment.";
            ApiError::bad_request(detail, "url")
        }
        WebhookError::Relay(error) => unusable(error),
    }
}

/// Returns the endpoint at `url`, if `client` may choose it.
fn endpoint(client: &Principal, url: String) -> Result<Endpoint> {
    let has_tls = url.get(..8).is_some_and(|it| it.eq_ignore_ascii_case("https://"));
    if url.len() > URL_BYTES_MAX {
        return Err(ApiError::bad_request("A URL has at most 2,048 bytes.", "url"));
    }
    if !has_tls && !client.address().is_loopback() {
        return Err(ApiError::bad_request("Use an https URL.", "url"));
    }
    Ok(Endpoint { url, ..Endpoint::default() })
}

/// Checks that `client` may decide which events go where.
fn check_reader(client: &Principal, types: &[String]) -> Result<()> {
    if types.len() > TYPES_MAX {
        return Err(ApiError::bad_request("Name at most 64 patterns of types.", "types"));
    }
    let denial = || ApiError::from(Denial::Scope(Scope::ReadAll)).withheld();
    client.has(Scope::ReadAll).then_some(()).ok_or_else(denial)
}

/// The lanes of one webhook, beginning with that of the home ledger.
pub(super) type Lanes = Vec<(Files, Monitor)>;

fn describe(files: &Files, lanes: &[(Files, Monitor)]) -> Webhook {
    let lanes = lanes.iter().filter(|(it, _)| it.name() == files.name());
    let (settings, all) = (files.settings().ok(), Vec::from_iter(lanes.map(|it| it.1.progress())));
    let sum = |count: fn(&Progress) -> u64| all.iter().map(count).sum();
    Webhook {
        name: files.name().to_owned(),
        receiver: settings.as_ref().and_then(|it| it.endpoint.origin()),
        types: settings.map(|it| it.types).unwrap_or_default(),
        problem: all.iter().find_map(|it| it.problem.clone()),
        delivered: sum(|it| it.delivered),
        failures: sum(|it| it.delivery_failures),
        pending: sum(|it| it.pending),
        parked: sum(|it| it.parked),
        blocks_behind: sum(|it| it.node_height.saturating_sub(it.cursor_height)),
    }
}

fn with_secret(name: &str, secrets: &Secrets) -> impl IntoResponse + use<> {
    let secret = WebhookSecret { name: name.to_owned(), secret: secrets.newest().to_owned() };
    ([(header::CACHE_CONTROL, "no-store")], Json(secret))
}

impl Api {
    pub(super) fn lanes(&self, path: &WebhookPath) -> Result<Lanes> {
        self.webhook(path)?;
        Ok(self.webhooks.monitors().into_values().filter(|it| it.0.name() == path.name).collect())
    }

    fn webhook(&self, path: &WebhookPath) -> Result<Files> {
        let found = self.webhooks.monitors().remove(&path.name).filter(|it| it.0.ledger.is_none());
        found.map(|it| it.0).ok_or_else(|| problem::unknown_value("webhook", "name", &path.name))
    }

    fn describe(&self, path: &WebhookPath) -> Result<Webhook> {
        Ok(describe(&self.webhook(path)?, &self.lanes(path)?))
    }

    /// Returns the files of a webhook that the API may change.
    fn changeable(&self, path: &WebhookPath) -> Result<Files> {
        let files = self.webhook(path)?;
        if files.settings_file().is_symlink() {
            let detail =
                "This webhook comes from the deployment, such as a Secret. Change it there.";
            return Err(
                ApiError::new(StatusCode::CONFLICT, "webhook_deployed", detail).field("name")
            );
        }
        Ok(files)
    }

    fn change_secrets(
        &self,
        path: &WebhookPath,
        change: impl FnOnce(&mut Secrets) -> Result<()>,
    ) -> Result<Secrets> {
        let file = self.changeable(path)?.secret_file();
        let mut secrets = Secrets::read(&file).map_err(unusable)?;
        change(&mut secrets)?;
        secrets.write(&file).map(|()| secrets).map_err(unusable)
    }

    fn add_webhook(&self, request: NewWebhook, endpoint: Endpoint) -> Result<Secrets> {
        let directory = &self.service.keyring.directory;
        let files = Files::named(directory, &request.name).map_err(refusal)?;
        if files.exists() {
            let detail = "A webhook has this name. If you lack its secret, rotate that.";
            return Err(ApiError::new(StatusCode::CONFLICT, "webhook_exists", detail).field("name"));
        }
        let manager = Manager::new(&self.service, Mode::Blocking)?;
        let (types, mut settings) = (request.types, WebhookSettings::new("", EventId::START));
        request.after.as_ref().map_or(Ok(()), |it| manager.check_places(&it.0))?;
        for ledger in manager.ledgers.iter() {
            let status =
                ledger.client.on_timeline(None).status().map_err(problem::ledger_unavailable)?;
            let now = EventId::end_of_block(status.height).in_timeline(status.timeline);
            let after = request.after.as_ref().map_or(now, |it| it.on(ledger));
            if after.height > now.height {
                return Err(ApiError::bad_request("The ledger has no such block yet.", "after"));
            }
            match ledger.name() {
                Some(name) => _ = settings.starts.insert(name.to_owned(), after),
                None => settings.after = after,
            }
        }
        let settings = WebhookSettings { endpoint, types, ..settings };
        files.save(directory, &settings).map_err(refusal)
    }
}

/// Lists the webhooks with their state, whichever process delivers them.
#[utoipa::path(get, path = "/v1/webhooks", tag = "events", operation_id = "list_webhooks",
    responses((status = 200, description = "The webhooks.", body = WebhookList)))]
pub(super) async fn list(State(api): State<Arc<Api>>) -> Json<WebhookList> {
    let lanes = Vec::from_iter(api.webhooks.monitors().into_values());
    let webhooks = lanes.iter().map(|it| &it.0).filter(|it| it.ledger.is_none());
    Json(WebhookList { webhooks: webhooks.map(|it| describe(it, &lanes)).collect() })
}

/// Returns a webhook with its state.
#[utoipa::path(get, path = "/v1/webhooks/{name}", tag = "events", operation_id = "get_webhook",
    params(WebhookPath), responses((status = 200, description = "The webhook.", body = Webhook)))]
pub(super) async fn get(
    State(api): State<Arc<Api>>,
    Path(path): Path<WebhookPath>,
) -> Result<Json<Webhook>> {
    api.describe(&path).map(Json)
}

/// Adds a webhook, and returns its secret once. The client needs the scope `read-all` too.
#[utoipa::path(post, path = "/v1/webhooks", tag = "events", operation_id = "create_webhook",
    request_body = NewWebhook,
    responses((status = 200, description = "Its secret.", body = WebhookSecret), (status = 409)))]
pub(super) async fn create(
    State(api): State<Arc<Api>>,
    Extension(client): Extension<Principal>,
    Body(request): Body<NewWebhook>,
) -> Result<impl IntoResponse> {
    check_reader(&client, &request.types)?;
    let (name, endpoint) = (request.name.clone(), endpoint(&client, request.url.clone())?);
    let (secrets, _) = api.change_in_turn(move |api| api.add_webhook(request, endpoint)).await?;
    Ok(with_secret(&name, &secrets))
}

/// Changes the URL or the types of a webhook. The client needs the scope `read-all` too.
#[utoipa::path(post, path = "/v1/webhooks/{name}", tag = "events", operation_id = "update_webhook",
    params(WebhookPath), request_body = WebhookChange,
    responses((status = 200, description = "The webhook.", body = Webhook), (status = 409)))]
pub(super) async fn update(
    State(api): State<Arc<Api>>,
    Extension(client): Extension<Principal>,
    Path(path): Path<WebhookPath>,
    Body(WebhookChange { url, types }): Body<WebhookChange>,
) -> Result<Json<Webhook>> {
    check_reader(&client, types.as_deref().unwrap_or_default())?;
    let endpoint = url.map(|url| endpoint(&client, url)).transpose()?;
    let change = api.change_in_turn(move |api| {
        let files = api.changeable(&path)?;
        let mut settings = files.settings().map_err(unusable)?;
        settings.types = types.unwrap_or(settings.types);
        match endpoint {
            // The operator has chosen its certificates for that receiver only.
            Some(new) if new.origin() == settings.endpoint.origin() => {
                settings.endpoint.url = new.url
            }
            Some(new) => settings.endpoint = new,
            None => {}
        }
        files.save(&api.service.keyring.directory, &settings).map_err(refusal)?;
        api.describe(&path)
    });
    api.require_shared(change.await?).map(Json)
}

/// Removes a webhook with its parked events, and lists the others.
#[utoipa::path(post, path = "/v1/webhooks/{name}/remove", tag = "events", operation_id = "remove_webhook",
    params(WebhookPath),
    responses((status = 200, description = "The other webhooks.", body = WebhookList), (status = 409)))]
pub(super) async fn remove(
    State(api): State<Arc<Api>>,
    Path(path): Path<WebhookPath>,
    Body(Empty {}): Body<Empty>,
) -> Result<Json<WebhookList>> {
    let remove = move |api: &Api| api.changeable(&path)?.remove().map_err(unusable);
    api.require_shared(api.change_in_turn(remove).await?)?;
    Ok(list(State(api)).await)
}

/// Adds a secret, and returns it once. Each request is signed with all of the webhook's secrets,
/// until the old ones are retired.
#[utoipa::path(post, path = "/v1/webhooks/{name}/rotate-secret", tag = "events", operation_id = "rotate_webhook_secret",
    params(WebhookPath),
    responses((status = 200, description = "The new secret.", body = WebhookSecret), (status = 409)))]
pub(super) async fn rotate_secret(
    State(api): State<Arc<Api>>,
    Path(path): Path<WebhookPath>,
    Body(Empty {}): Body<Empty>,
) -> Result<impl IntoResponse> {
    let rotate = |secrets: &mut Secrets| match secrets.rotate() {
        Err(RelayError::Setting(_)) => {
            let detail = "The webhook has four secrets. Retire the old ones first.";
            Err(problem::invalid("too_many_secrets", detail, "name"))
        }
        rotated => rotated.map_err(unusable),
    };
    let name = path.name.clone();
    let (secrets, _) = api.change_in_turn(move |api| api.change_secrets(&path, rotate)).await?;
    Ok(with_secret(&name, &secrets))
}

/// Stops signing with all secrets but the newest.
#[utoipa::path(post, path = "/v1/webhooks/{name}/retire-secrets", tag = "events", operation_id = "retire_webhook_secrets",
    params(WebhookPath),
    responses((status = 200, description = "The webhook.", body = Webhook), (status = 409)))]
pub(super) async fn retire_secrets(
    State(api): State<Arc<Api>>,
    Path(path): Path<WebhookPath>,
    Body(Empty {}): Body<Empty>,
) -> Result<Json<Webhook>> {
    let retire = |secrets: &mut Secrets| {
        secrets.retire();
        Ok(())
    };
    let change = move |api: &Api| api.change_secrets(&path, retire).and(api.describe(&path));
    api.require_shared(api.change_in_turn(change).await?).map(Json)
}
