//! The latest attempts of a webhook, and the replay of what it has parked.

use super::webhooks::{WebhookPath, unusable};
use super::{Api, finish};
use crate::problem::{self, Result};
use axum::Json;
use axum::body::Bytes;
use axum::extract::State;
use kanjo_api::events::EventId;
use kanjo_events::{AttemptRecord, ParkedEvent};
use kanjo_http::ApiError;
use kanjo_http::extract::{Path, Query};
use serde::{Deserialize, Serialize};
use std::ops::Bound;
use std::sync::Arc;
use tokio::task::spawn_blocking;
use utoipa::{IntoParams, ToSchema};

/// Number of parked events in a page.
const PAGE_SIZE: usize = 100;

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

/// Lists the latest 200 attempts of a webhook, newest first.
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
        let ids = store.ids().map_err(unusable)?;
        let start = query.cursor.map_or(Bound::Unbounded, Bound::Excluded);
        let page: Vec<_> = ids.range((start, Bound::Unbounded)).take(PAGE_SIZE).copied().collect();
        let mut deliveries = Vec::new();
        for id in &page {
            let Some(ParkedEvent { event, kind, time_ms, failure, .. }) =
                store.get(*id).map_err(unusable)?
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
    match (finish(spawn_blocking(move || store.replay(event))).await.map_err(unusable)?, event) {
        (0, Some(event)) => {
            Err(problem::unknown_value("parked event", "event", &event.to_string()))
        }
        (events, _) => Ok(Json(Replay { events })),
    }
}
