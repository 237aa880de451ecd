//! The state of the webhooks, their latest attempts, and the replay of what they have parked.

use super::{Api, finish};
use crate::problem::{self, Result};
use crate::webhooks::Webhook as Files;
use axum::Json;
use axum::body::Bytes;
use axum::extract::State;
use kanjo_api::events::EventId;
use kanjo_events::{AttemptRecord, Monitor, ParkedEvent};
use kanjo_http::ApiError;
use kanjo_http::extract::{Path, Query};
use serde::{Deserialize, Serialize};
use std::ops::Bound;
use std::sync::Arc;
use tokio::task::spawn_blocking;
use utoipa::{IntoParams, ToSchema};

/// Number of parked events in a page.
const PAGE_SIZE: usize = 100;

/// A receiver of the manager's events. The counts are those since this process started.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct Webhook {
    /// Its name.
    #[schema(examples("shop"))]
    name: String,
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

/// The webhooks of this process.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct WebhookList {
    /// The webhooks, by name.
    webhooks: Vec<Webhook>,
}

/// An attempt to deliver an event.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct Delivery {
    /// The event.
    event: EventId,
    /// Its type.
    #[serde(rename = "type")]
    #[schema(examples("payment.succeeded"))]
    kind: String,
    /// The time of the attempt, in milliseconds since 1970-01-01 UTC.
    time_ms: u64,
    /// Why it failed; null if the event was delivered.
    failure: Option<String>,
}

/// A page of attempts.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct DeliveryList {
    /// The attempts.
    deliveries: Vec<Delivery>,
    /// Pass as `cursor` to get the next page; null on the last.
    next_cursor: Option<EventId>,
}

/// The result of a request to replay.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct Replay {
    /// The number of events that will be sent again. Any that fail stay parked.
    events: usize,
}

/// The path of a webhook.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Path)]
pub(super) struct WebhookPath {
    /// The webhook's name.
    #[param(example = "shop")]
    name: String,
}

/// The position in a list of parked events.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct ParkedQuery {
    /// The `next_cursor` of the previous page.
    cursor: Option<EventId>,
}

/// The events to replay.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct ReplayQuery {
    /// Only this event; by default all that are parked.
    event: Option<EventId>,
}

impl Api {
    fn webhook(&self, path: &WebhookPath) -> Result<(Files, Monitor)> {
        let found = self.webhooks.lock().get(&path.name).cloned();
        found.ok_or_else(|| problem::unknown_value("webhook", "name", &path.name))
    }
}

fn unreadable(error: kanjo_events::RelayError) -> ApiError {
    let detail = "The manager cannot use its parked events; its log has the reason.";
    problem::unavailable("webhook_unavailable", error, detail)
}

/// Lists the webhooks with their state. An operator adds one with `kanjo wallets-manager webhook`.
#[utoipa::path(get, path = "/v1/webhooks", tag = "events", operation_id = "list_webhooks",
    responses((status = 200, description = "The webhooks.", body = WebhookList)))]
pub(super) async fn list(State(api): State<Arc<Api>>) -> Json<WebhookList> {
    let describe = |(name, (_, monitor)): (&String, &(Files, Monitor))| {
        let it = monitor.progress();
        Webhook {
            name: name.clone(),
            problem: it.problem,
            delivered: it.delivered,
            failures: it.delivery_failures,
            pending: it.pending,
            parked: it.parked,
            blocks_behind: it.node_height.saturating_sub(it.cursor_height),
        }
    };
    Json(WebhookList { webhooks: api.webhooks.lock().iter().map(describe).collect() })
}

/// Lists the latest 200 attempts of a webhook since this process started, newest first.
#[utoipa::path(get, path = "/v1/webhooks/{name}/deliveries", tag = "events", operation_id = "list_deliveries",
    params(WebhookPath), responses((status = 200, description = "The attempts.", body = DeliveryList)))]
pub(super) async fn deliveries(
    State(api): State<Arc<Api>>,
    Path(path): Path<WebhookPath>,
) -> Result<Json<DeliveryList>> {
    let describe = |AttemptRecord { event, kind, time_ms, failure }| Delivery {
        event,
        kind,
        time_ms,
        failure,
    };
    let deliveries = api.webhook(&path)?.1.attempts().into_iter().map(describe).collect();
    Ok(Json(DeliveryList { deliveries, next_cursor: None }))
}

/// Lists the last attempt of each event that a webhook has parked, oldest event first.
#[utoipa::path(get, path = "/v1/webhooks/{name}/parked", tag = "events", operation_id = "list_parked_events",
    params(WebhookPath, ParkedQuery),
    responses((status = 200, description = "A page of attempts.", body = DeliveryList)))]
pub(super) async fn parked(
    State(api): State<Arc<Api>>,
    Path(path): Path<WebhookPath>,
    Query(query): Query<ParkedQuery>,
) -> Result<Json<DeliveryList>> {
    let store = api.webhook(&path)?.0.parked();
    finish(spawn_blocking(move || {
        let ids = store.ids().map_err(unreadable)?;
        let start = query.cursor.map_or(Bound::Unbounded, Bound::Excluded);
        let page: Vec<_> = ids.range((start, Bound::Unbounded)).take(PAGE_SIZE).copied().collect();
        let mut deliveries = Vec::new();
        for id in &page {
            let Some(ParkedEvent { event, kind, time_ms, failure, .. }) =
                store.get(*id).map_err(unreadable)?
            else {
                continue;
            };
            deliveries.push(Delivery { event, kind, time_ms, failure: Some(failure) });
        }
        let next_cursor = page.last().filter(|it| Some(*it) != ids.last()).copied();
        Ok(Json(DeliveryList { deliveries, next_cursor }))
    }))
    .await
}

/// Sends parked events once more, within a few seconds. They arrive after later events of their
/// wallets.
#[utoipa::path(post, path = "/v1/webhooks/{name}/replay", tag = "events", operation_id = "replay_parked_events",
    params(WebhookPath, ReplayQuery),
    responses((status = 200, description = "The replay is requested.", body = Replay)))]
pub(super) async fn replay(
    State(api): State<Arc<Api>>,
    Path(path): Path<WebhookPath>,
    Query(ReplayQuery { event }): Query<ReplayQuery>,
    body: Bytes,
) -> Result<Json<Replay>> {
    // An event that is named in the body would be ignored, and all would be replayed.
    if !matches!(&*body, b"" | b"{}") {
        return Err(ApiError::bad_request("Send no body; name an event as ?event=ID.", "body"));
    }
    let store = api.webhook(&path)?.0.parked();
    match (finish(spawn_blocking(move || store.replay(event))).await.map_err(unreadable)?, event) {
        (0, Some(event)) => {
            Err(problem::unknown_value("parked event", "event", &event.to_string()))
        }
        (events, _) => Ok(Json(Replay { events })),
    }
}
