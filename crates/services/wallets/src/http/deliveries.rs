//! The latest attempts of a webhook, and the replay of what it has parked.

use super::cursors::LedgerEventId;
use super::webhooks::{WebhookPath, unusable};
use super::{Api, finish};
use crate::problem::{self, Result};
use axum::Json;
use axum::body::Bytes;
use axum::extract::State;
use kanjo_events::{AttemptRecord, ParkedEvent};
use kanjo_http::ApiError;
use kanjo_http::extract::{Path, Query};
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;
use tokio::task::spawn_blocking;
use utoipa::{IntoParams, ToSchema};

/// Number of attempts that are listed.
const ATTEMPTS_LISTED: usize = 200;
/// Number of parked events in a page.
const PAGE_SIZE: usize = 100;

/// An attempt to deliver an event.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct Delivery {
    /// The event.
    event: LedgerEventId,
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
    next_cursor: Option<LedgerEventId>,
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
    cursor: Option<LedgerEventId>,
}

/// The events to replay.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct ReplayQuery {
    /// Only this event; by default all that are parked.
    event: Option<LedgerEventId>,
}

/// Lists the latest 200 attempts of a webhook, newest first.
#[utoipa::path(get, path = "/v1/webhooks/{name}/deliveries", tag = "events", operation_id = "list_deliveries",
    params(WebhookPath), responses((status = 200, description = "The attempts.", body = DeliveryList)))]
pub(super) async fn deliveries(
    State(api): State<Arc<Api>>,
    Path(path): Path<WebhookPath>,
) -> Result<Json<DeliveryList>> {
    let mut deliveries = Vec::new();
    for (lane, monitor) in api.lanes(&path)? {
        for AttemptRecord { event, kind, time_ms, failure } in monitor.attempts() {
            let event = LedgerEventId::new(lane.ledger.as_deref(), event);
            deliveries.push(Delivery { event, kind, time_ms, failure });
        }
    }
    deliveries.sort_by_key(|it| Reverse(it.time_ms));
    deliveries.truncate(ATTEMPTS_LISTED);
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
    let lanes = api.lanes(&path)?;
    finish(spawn_blocking(move || {
        let mut all = BTreeMap::new();
        for (lane, _) in &lanes {
            let ids = lane.parked().ids().map_err(unusable)?.into_iter();
            all.extend(ids.map(|id| (LedgerEventId::new(lane.ledger.as_deref(), id), lane)));
        }
        let start = query.cursor.map_or(Bound::Unbounded, Bound::Excluded);
        let page: Vec<_> = all.range((start, Bound::Unbounded)).take(PAGE_SIZE).collect();
        let mut deliveries = Vec::new();
        for &(event, lane) in &page {
            let found = lane.parked().get(event.id).map_err(unusable)?;
            let Some(ParkedEvent { kind, time_ms, failure, .. }) = found else { continue };
            deliveries.push(Delivery {
                event: event.clone(),
                kind,
                time_ms,
                failure: Some(failure),
            });
        }
        let next_cursor =
            page.last().map(|it| it.0).filter(|it| Some(*it) != all.keys().next_back()).cloned();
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
    let (mut lanes, id) = (api.lanes(&path)?, event.as_ref().map(|it| it.id));
    lanes.retain(|(lane, _)| event.as_ref().is_none_or(|it| it.ledger == lane.ledger));
    let request = move || {
        lanes.iter().map(|it| it.0.parked().replay(id)).sum::<std::result::Result<usize, _>>()
    };
    match (finish(spawn_blocking(request)).await.map_err(unusable)?, event) {
        (0, Some(event)) => {
            Err(problem::unknown_value("parked event", "event", &event.to_string()))
        }
        (events, _) => Ok(Json(Replay { events })),
    }
}
