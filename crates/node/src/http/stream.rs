//! Streams of server-sent events: final blocks, and the changes of one wallet.
//!
//! # Invariants
//! - A stream's task ends when its client disconnects, whatever it is waiting for.
//! - Streams read and decode blocks only in their client's turn, like any query.

use super::Api;
use super::access::Caller;
use super::error::ApiError;
use super::extract::{Path, Query};
use super::limits::in_request;
use super::lookup::{blocking, parse, summary, unknown_wallet};
use crate::health::Health;
use crate::pipeline::publish::FinalBlock;
use axum::extract::State;
use axum::response::sse::{Event, KeepAlive, Sse};
use futures_util::Stream;
use kanjo_api::{ErrorBody, RecordView, WalletEvent};
use kanjo_types::{Record, WalletId};
use serde::{Deserialize, Serialize};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{broadcast, mpsc};

/// Number of events buffered for a slow client before the stream blocks.
const EVENT_BUFFER: usize = 64;
/// Number of past headers that are read at a time.
const CATCH_UP_BLOCKS: u64 = 64;
/// Number of blocks by which a stream may start ahead of this node, which may be a lagging one.
const AHEAD_MAX: u64 = 100_000;
/// A stream that has caught up pauses for this long per open stream, up to a maximum. Many streams
/// then send several events per write, instead of all waking up for every block.
const PAUSE_PER_STREAM: Duration = Duration::from_micros(200);
const PAUSE_MAX: Duration = Duration::from_millis(50);
/// Number of open streams up to which none pauses.
const UNPACED_STREAMS_MAX: usize = 16;

type Events = mpsc::Sender<Result<Event, Infallible>>;

#[derive(Debug, Deserialize)]
pub(super) struct FromQuery {
    from: Option<u64>,
}

fn event(name: &str, id: u64, content: &impl Serialize) -> Option<Result<Event, Infallible>> {
    Event::default().event(name).id(id.to_string()).json_data(content).ok().map(Ok)
}

/// Runs `produce` until it ends or the client disconnects, and responds with its events.
fn sse<P, F>(produce: P) -> Sse<impl Stream<Item = Result<Event, Infallible>> + use<P, F>>
where
    P: FnOnce(Events) -> F,
    F: Future<Output = Option<()>> + Send + 'static,
{
    let (sender, events) = mpsc::channel(EVENT_BUFFER);
    let producing = produce(sender.clone());
    tokio::spawn(in_request(async move {
        tokio::select! {
            _ = producing => {}
            () = sender.closed() => {}
        }
    }));
    let stream = tokio_stream::wrappers::ReceiverStream::new(events);
    Sse::new(stream).keep_alive(KeepAlive::default())
}

/// Sends an event. Returns `None` if the client has disconnected, which the write timeout
/// enforces if it reads nothing.
async fn deliver(events: &Events, event: Result<Event, Infallible>) -> Option<()> {
    events.send(event).await.ok()
}

/// Waits for the next final block. Returns `Closed` when the node stops.
async fn next_block(
    api: &Api,
    live: &mut broadcast::Receiver<Arc<FinalBlock>>,
) -> Result<Arc<FinalBlock>, broadcast::error::RecvError> {
    let streams = api.limiter.streams.used();
    if streams > UNPACED_STREAMS_MAX && live.is_empty() {
        let streams = u32::try_from(streams).unwrap_or(u32::MAX);
        tokio::time::sleep(PAUSE_MAX.min(PAUSE_PER_STREAM * streams)).await;
    }
    let mut health = api.health.subscribe();
    let is_stopping = |health: &Health| {
        matches!(health, Health::Stopping | Health::Stopped(_) | Health::RollingBack { .. })
    };
    tokio::select! {
        block = live.recv() => block,
        _ = health.wait_for(is_stopping) => Err(broadcast::error::RecvError::Closed),
    }
}

/// Sends the past blocks from `next` up to the tip. Returns the height after the last one sent.
async fn catch_up(api: &Arc<Api>, events: &Events, mut next: u64) -> Option<u64> {
    while next <= api.reader.tip().height {
        let (api, first) = (api.clone(), next);
        let read = move || {
            let last = api.reader.tip().height.min(first + CATCH_UP_BLOCKS - 1);
            let read =
                |height| Ok(summary(&api, &api.reader.store.log.signed_header(height)?.header));
            (first..=last).map(read).collect::<Result<Vec<_>, ApiError>>()
        };
        for block in blocking(read).await.ok()? {
            deliver(events, event("block", next, &block)?).await?;
            next += 1;
        }
    }
    Some(next)
}

/// Streams final blocks (`event: block`, each a `BlockSummary`), starting at height `from` if
/// given. A client that falls far behind is served from the log, so no block is skipped. `from` may
/// be at most 100,000 above the newest final block.
#[utoipa::path(get, path = "/v1/stream/blocks", tag = "streams", params(("from" = Option<u64>, Query)),
    responses((status = 200, content_type = "text/event-stream"), (status = 400, body = ErrorBody),
        (status = 429, body = ErrorBody)))]
pub(super) async fn blocks(
    State(api): State<Arc<Api>>,
    Query(query): Query<FromQuery>,
) -> Result<Sse<impl Stream<Item = Result<Event, Infallible>>>, ApiError> {
    let mut live = api.pipeline.streams.subscribe();
    let height = api.reader.tip().height;
    let from = query.from.unwrap_or(height + 1);
    if from.saturating_sub(height) > AHEAD_MAX {
        let message = format!("The newest block is {height}; a stream cannot start so far ahead.");
        return Err(ApiError::bad_request(message, "from"));
    }
    Ok(sse(move |sender| async move {
        let mut next = catch_up(&api, &sender, from).await?;
        loop {
            match next_block(&api, &mut live).await {
                Ok(block) if block.header.height < next => {}
                Ok(block) => {
                    let height = block.header.height;
                    let event = event("block", height, &summary(&api, &block.header))?;
                    // Do not keep the block in memory while a slow client is waited for.
                    drop(block);
                    deliver(&sender, event).await?;
                    next = height + 1;
                }
                Err(broadcast::error::RecvError::Lagged(_)) => {
                    next = catch_up(&api, &sender, next).await?;
                }
                Err(broadcast::error::RecvError::Closed) => return None,
            }
        }
    }))
}

async fn changes(api: &Api, block: Arc<FinalBlock>, wallet: WalletId) -> Vec<RecordView> {
    let chain = api.reader.chain();
    // The block was sealed before this stream started. Decoding it on this thread would delay other
    // requests.
    if block.content.decoded().is_none() {
        let block = Arc::clone(&block);
        let _ = blocking(move || Ok(block.content.entries(chain).len())).await;
    }
    let mut found = Vec::new();
    for entry in block.content.entries(chain).iter() {
        for row in &entry.rows {
            if matches!(&row.record, Record::WalletState(state) if state.wallet == wallet) {
                found.push(RecordView {
                    hash: row.hash,
                    record: row.record.clone(),
                    height: block.header.height,
                    position: entry.record.position,
                    time_ms: block.header.time_ms,
                    transaction_id: entry.record.id,
                });
            }
        }
    }
    found
}

/// Streams new versions of a wallet's states as they become final (`event: change`, each a
/// `WalletEvent`). A client that falls more than 64 blocks behind receives `event: lagged` and
/// should read the wallet's history.
#[utoipa::path(get, path = "/v1/stream/wallets/{id}", tag = "streams", params(("id" = String, Path)),
    responses((status = 200, content_type = "text/event-stream"), (status = 404, body = ErrorBody),
        (status = 429, body = ErrorBody)))]
pub(super) async fn wallet(
    State(api): State<Arc<Api>>,
    caller: Caller,
    Path(id): Path<String>,
) -> Result<Sse<impl Stream<Item = Result<Event, Infallible>>>, ApiError> {
    let id: WalletId = parse(&id, "wallet")?;
    caller.check_wallet(&api, id)?;
    if api.reader.ledger.read().wallets().find(&id).is_none() {
        return Err(unknown_wallet());
    }
    let mut live = api.pipeline.streams.subscribe();
    Ok(sse(move |sender| async move {
        loop {
            let batch = match next_block(&api, &mut live).await {
                Ok(block) => changes(&api, block, id)
                    .await
                    .into_iter()
                    .filter_map(|version| event("change", version.height, &WalletEvent { version }))
                    .collect(),
                Err(broadcast::error::RecvError::Lagged(missed)) => {
                    vec![Ok(Event::default().event("lagged").data(missed.to_string()))]
                }
                Err(broadcast::error::RecvError::Closed) => return None,
            };
            for event in batch {
                deliver(&sender, event).await?;
            }
        }
    }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::http::limits::tests::as_caller;

    #[tokio::test]
    async fn a_producer_that_sends_nothing_ends_when_its_client_disconnects() {
        let (held, freed) = tokio::sync::oneshot::channel::<()>();
        let silent = |_events| async move {
            let _held = held;
            std::future::pending().await
        };
        as_caller(async { drop(sse(silent)) }).await;
        let freed = tokio::time::timeout(Duration::from_secs(60), freed).await;
        assert!(freed.is_ok(), "the producer is still waiting");
    }
}
