//! Server-sent events: what all streams share, and the stream of final blocks.
//!
//! # Invariants
//! - A stream's task ends when its client disconnects, whatever it is waiting for.
//! - Streams read and decode blocks only in their client's turn, like any query.
//! - A stream resumes only after an id that is final on this node, so it never skips blocks that
//!   the client cannot have seen.

use super::extract::Query;
use super::limits::in_request;
use super::lookup::{blocking, parse, summary, wait_reached};
use super::{Api, timeline};
use axum::extract::State;
use axum::http::HeaderMap;
use axum::response::sse::{Event, KeepAlive, Sse};
use axum::response::{IntoResponse as _, Response};
use futures_util::StreamExt as _;
use kanjo_api::BlockSummary;
use kanjo_api::events::{BLOCK_EVENT, EventId, LAST_EVENT_ID_HEADER, PROGRESS_EVENT};
use kanjo_http::ApiError;
use kanjo_node_data::health::Health;
use serde::{Deserialize, Serialize};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

/// The header's name in errors.
pub(super) const LAST_EVENT_ID: &str = "Last-Event-ID";
/// Number of blocks buffered for a slow client before the stream blocks.
const BLOCK_BUFFER: usize = 64;
/// Number of past headers that are read at a time.
const CATCH_UP_BLOCKS: u64 = 64;
/// Number of blocks by which a client may be ahead of this node, which may be a lagging one.
const AHEAD_MAX: u64 = 100_000;
/// A stream that has caught up pauses for this long per open stream, up to a maximum. Many streams
/// then send several events per write, instead of all waking up for every block.
const PAUSE_PER_STREAM: Duration = Duration::from_micros(200);
const PAUSE_MAX: Duration = Duration::from_millis(50);
/// Number of open streams up to which none pauses.
const UNPACED_STREAMS_MAX: usize = 16;

/// The channel from a stream's task to its response. It carries batches of events.
pub(super) type Sender = mpsc::Sender<Vec<Event>>;

pub(super) fn frame(name: &str, id: EventId, content: &impl Serialize) -> Option<Event> {
    Event::default().event(name).id(id.to_string()).json_data(content).ok()
}

pub(super) fn progress(id: EventId) -> Event {
    Event::default().event(PROGRESS_EVENT).id(id.to_string()).data("{}")
}

/// Runs `produce` until it ends or the client disconnects, and responds with its events. Up to
/// `buffer` batches wait for a slow client.
pub(super) fn sse<F>(buffer: usize, produce: impl FnOnce(Sender) -> F) -> Response
where
    F: Future<Output = Option<()>> + Send + 'static,
{
    let (sender, batches) = mpsc::channel(buffer);
    let producing = produce(sender.clone());
    tokio::spawn(in_request(async move {
        tokio::select! {
            _ = producing => {}
            () = sender.closed() => {}
        }
    }));
    let events = ReceiverStream::new(batches).flat_map(futures_util::stream::iter);
    Sse::new(events.map(Ok::<_, Infallible>)).keep_alive(KeepAlive::default()).into_response()
}

/// Sends events. Returns `None` if the client has disconnected, which the write timeout enforces if
/// it reads nothing.
pub(super) async fn deliver(sender: &Sender, events: Vec<Event>) -> Option<()> {
    sender.send(events).await.ok()
}

/// Pauses a stream that has caught up, if there are many.
pub(super) async fn pace(api: &Api) {
    let streams = api.limiter.streams.used();
    if streams > UNPACED_STREAMS_MAX {
        let streams = u32::try_from(streams).unwrap_or(u32::MAX);
        tokio::time::sleep(PAUSE_MAX.min(PAUSE_PER_STREAM * streams)).await;
    }
}

/// Waits for `next`. Returns `None` when the node stops.
pub(super) async fn unless_stopping<T>(api: &Api, next: impl Future<Output = T>) -> Option<T> {
    let mut health = api.health.subscribe();
    let is_stopping = |health: &Health| {
        matches!(health, Health::Stopping | Health::Stopped(_) | Health::RollingBack { .. })
    };
    tokio::select! {
        biased;
        _ = health.wait_for(is_stopping) => None,
        next = next => Some(next),
    }
}

/// Returns the id in the `Last-Event-ID` header. An empty one means none, as in browsers.
pub(super) fn last_event_id(headers: &HeaderMap) -> Result<Option<EventId>, ApiError> {
    let value = headers.get(LAST_EVENT_ID_HEADER).filter(|value| !value.is_empty());
    value.map(|value| parse(&String::from_utf8_lossy(value.as_bytes()), LAST_EVENT_ID)).transpose()
}

/// Checks that the block of `id` is final here. A cluster member may lag, and waits briefly.
pub(super) async fn check_reached(api: &Api, id: EventId, field: &str) -> Result<(), ApiError> {
    timeline::check(api, id.timeline, Some(id.height), field)?;
    let height = api.reader.tip().height;
    if id.height.saturating_sub(height) > if api.cluster.is_some() { AHEAD_MAX } else { 0 } {
        let message =
            format!("The newest block is {height}, so the id {id} is not from this ledger.");
        return Err(ApiError::bad_request(message, field));
    }
    wait_reached(api, id.height, field).await?;
    // Check the timeline after the wait, during which this member may have learned of a restore.
    timeline::check(api, id.timeline, Some(id.height), field)
}

pub(super) fn end_of_block(api: &Api, height: u64) -> EventId {
    api.reader.timelines.read().end_of_block(height)
}

/// Reads the next few final blocks from `first` on.
async fn summaries(api: &Arc<Api>, first: u64) -> Result<Vec<BlockSummary>, ApiError> {
    let api = api.clone();
    blocking(move || {
        let last = api.reader.tip().height.min(first + CATCH_UP_BLOCKS - 1);
        let read = |height| Ok(summary(&api, &api.reader.store.log.signed_header(height)?.header));
        (first..=last).map(read).collect()
    })
    .await
}

/// Sends `blocks`, which start at `next`, and then every later block.
async fn follow(
    api: Arc<Api>,
    sender: Sender,
    mut next: u64,
    mut blocks: Vec<BlockSummary>,
) -> Option<()> {
    let mut live = api.pipeline.streams.subscribe();
    loop {
        for block in blocks {
            deliver(&sender, vec![frame(BLOCK_EVENT, end_of_block(&api, next), &block)?]).await?;
            next += 1;
        }
        // Headers are broadcast after the tip advances; whatever the channel lacks is in the log.
        let is_behind = live.is_empty() && next <= api.reader.tip().height;
        if live.is_empty() && !is_behind {
            pace(&api).await;
        }
        let received =
            if is_behind { None } else { Some(unless_stopping(&api, live.recv()).await?) };
        blocks = match received {
            Some(Ok(header)) if header.height < next => Vec::new(),
            Some(Ok(header)) if header.height == next => vec![summary(&api, &header)],
            Some(Err(RecvError::Closed)) => return None,
            _ => summaries(&api, next).await.ok()?,
        };
    }
}

#[derive(Debug, Deserialize)]
pub(super) struct FromQuery {
    from: Option<u64>,
}

/// Streams final blocks as server-sent events named `block`, whose id is the height. A slow client
/// is served from the log and misses none. Without a start, an event named `progress` first gives
/// the id to resume from.
#[utoipa::path(get, path = "/v1/stream/blocks", tag = "events", operation_id = "stream_blocks",
    params(
        ("from" = Option<u64>, Query, description = "The first height: by default the next one, and at most 100,000 ahead."),
        ("Last-Event-ID" = Option<String>, Header, pattern = "^(0|[1-9][0-9]*)(@(0|[1-9][0-9]*))?$",
            description = "Resume after this id. It overrides `from`.")),
    responses((status = 200, body = BlockSummary, content_type = "text/event-stream", description = "The data of each event."),
        (status = 410)))]
pub(super) async fn blocks(
    State(api): State<Arc<Api>>,
    headers: HeaderMap,
    Query(query): Query<FromQuery>,
) -> Result<Response, ApiError> {
    let height = api.reader.tip().height;
    let start = match (last_event_id(&headers)?, query.from) {
        (Some(id), _) if !id.is_end_of_block() => {
            return Err(ApiError::bad_request("The id of a block is its height.", LAST_EVENT_ID));
        }
        (Some(id), _) => {
            check_reached(&api, id, LAST_EVENT_ID).await.map(|()| Some(id.height + 1))?
        }
        (None, Some(from)) if from.saturating_sub(height) > AHEAD_MAX => {
            let message =
                format!("The newest block is {height}; a stream cannot start so far ahead.");
            return Err(ApiError::bad_request(message, "from"));
        }
        (None, from) => from,
    };
    let from = start.unwrap_or(height + 1);
    let blocks = if from <= height { summaries(&api, from).await? } else { Vec::new() };
    Ok(sse(BLOCK_BUFFER, move |sender| async move {
        if start.is_none() {
            deliver(&sender, vec![progress(end_of_block(&api, height))]).await?;
        }
        follow(api, sender, from, blocks).await
    }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::tests::as_caller;

    #[tokio::test]
    async fn a_producer_that_sends_nothing_ends_when_its_client_disconnects() {
        let (held, freed) = tokio::sync::oneshot::channel::<()>();
        let silent = |_events| async move {
            let _held = held;
            std::future::pending().await
        };
        as_caller(async { drop(sse(1, silent)) }).await;
        let freed = tokio::time::timeout(Duration::from_secs(60), freed).await;
        assert!(freed.is_ok(), "the producer is still waiting");
    }
}
