//! Streams of server-sent events: final blocks, and the changes of one wallet.

use super::Api;
use super::access::Caller;
use super::error::ApiError;
use super::extract::{Path, Query};
use super::lookup::{parse, summary, unknown_wallet};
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
const EVENT_BUFFER: usize = 256;

/// Time after which a client that reads nothing is disconnected.
const SEND_TIMEOUT: Duration = Duration::from_secs(30);

type Events = mpsc::Sender<Result<Event, Infallible>>;

#[derive(Debug, Deserialize)]
pub(super) struct FromQuery {
    from: Option<u64>,
}

fn event(name: &str, id: u64, content: &impl Serialize) -> Option<Result<Event, Infallible>> {
    Event::default().event(name).id(id.to_string()).json_data(content).ok().map(Ok)
}

fn sse(
    events: mpsc::Receiver<Result<Event, Infallible>>,
) -> Sse<impl Stream<Item = Result<Event, Infallible>>> {
    let stream = tokio_stream::wrappers::ReceiverStream::new(events);
    Sse::new(stream).keep_alive(KeepAlive::default())
}

/// Sends an event. Returns `None` if the client has disconnected or timed out.
async fn deliver(events: &Events, event: Result<Event, Infallible>) -> Option<()> {
    events.send_timeout(event, SEND_TIMEOUT).await.ok()
}

/// Waits for the next final block. Returns `Closed` when the node stops.
async fn next_block(
    api: &Api,
    live: &mut broadcast::Receiver<Arc<FinalBlock>>,
) -> Result<Arc<FinalBlock>, broadcast::error::RecvError> {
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
        let (api, height) = (api.clone(), next);
        let read = move || {
            let at = api.reader.store.log.signed_header(height).ok()?;
            Some(summary(&api, &at.header))
        };
        let block = tokio::task::spawn_blocking(read).await.ok()??;
        deliver(events, event("block", next, &block)?).await?;
        next += 1;
    }
    Some(next)
}

/// Streams final blocks (`event: block`, each a `BlockSummary`), starting at height `from` if
/// given. A client that falls far behind is served from the log, so no block is skipped.
#[utoipa::path(get, path = "/v1/stream/blocks", tag = "streams", params(("from" = Option<u64>, Query)),
    responses((status = 200, content_type = "text/event-stream")))]
pub(super) async fn blocks(
    State(api): State<Arc<Api>>,
    Query(query): Query<FromQuery>,
) -> Sse<impl Stream<Item = Result<Event, Infallible>>> {
    let (sender, events) = mpsc::channel(EVENT_BUFFER);
    tokio::spawn(async move {
        let mut live = api.pipeline.streams.subscribe();
        let from = query.from.unwrap_or_else(|| api.reader.tip().height + 1);
        let Some(mut next) = catch_up(&api, &sender, from).await else { return };
        loop {
            match next_block(&api, &mut live).await {
                Ok(block) if block.header.height < next => {}
                Ok(block) => {
                    next = block.header.height + 1;
                    let Some(event) =
                        event("block", block.header.height, &summary(&api, &block.header))
                    else {
                        return;
                    };
                    if deliver(&sender, event).await.is_none() {
                        return;
                    }
                }
                Err(broadcast::error::RecvError::Lagged(_)) => {
                    match catch_up(&api, &sender, next).await {
                        Some(height) => next = height,
                        None => return,
                    }
                }
                Err(broadcast::error::RecvError::Closed) => return,
            }
        }
    });
    sse(events)
}

async fn changes(api: &Api, block: Arc<FinalBlock>, wallet: WalletId) -> Vec<RecordView> {
    let chain = api.reader.chain();
    // The block was sealed before this stream started. Decoding it on this thread would delay other
    // requests.
    if block.content.decoded().is_none() {
        let block = Arc::clone(&block);
        let _ = tokio::task::spawn_blocking(move || block.content.entries(chain).len()).await;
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
    responses((status = 200, content_type = "text/event-stream"), (status = 404, body = ErrorBody)))]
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
    let (sender, events) = mpsc::channel(EVENT_BUFFER);
    tokio::spawn(async move {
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
                Err(broadcast::error::RecvError::Closed) => return,
            };
            for event in batch {
                if deliver(&sender, event).await.is_none() {
                    return;
                }
            }
            if sender.is_closed() {
                return;
            }
        }
    });
    Ok(sse(events))
}
