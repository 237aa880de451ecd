//! Events with their journal entries: polling, and streams of all events or of one wallet's.
//!
//! # Invariants
//! - A stream is a sequence of polls, each of which starts where the previous one ended.
//! - A stream reads its first page before it responds, so an id that cannot be resumed gets an
//!   error status. A later failure ends the stream, and the client's next request gets the status.

use super::access::{Caller, forbidden};
use super::extract::{Path, Query};
use super::limits::run_blocking;
use super::lookup::{page_limit, parse, unknown_wallet, wait_final, wait_indexed_up_to};
use super::stream::{self, check_reached, deliver, frame, last_event_id, progress, sse};
use super::{Api, ApiResult};
use axum::Json;
use axum::extract::State;
use axum::http::HeaderMap;
use axum::response::Response;
use kanjo_api::events::{Event, EventId, EventPage, TRANSACTION_EVENT};
use kanjo_api::{PAGE_MAX, schema};
use kanjo_auth::Principal;
use kanjo_http::ApiError;
use kanjo_limits::FairSemaphore;
use kanjo_node_data::api_error::index_error;
use kanjo_node_data::persist::blocks::HistoryError;
use kanjo_node_data::query::events::{EventScan, EventScanError};
use kanjo_types::WalletId;
use serde::Deserialize;
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

/// Approximate size limits of a response to a poll, and of a page that a stream holds.
const POLL_BYTES_MAX: usize = 2 << 20;
const STREAM_BYTES_MAX: usize = 128 << 10;
/// Time that a long poll waits for the next block.
const POLL_WAIT: Duration = Duration::from_secs(1);
/// Minimum interval between the progress events of a stream whose filter skips everything.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);

/// Limits concurrent scans. They do not queue with other reads, which many streams would delay.
static SCANS: LazyLock<FairSemaphore> = LazyLock::new(|| FairSemaphore::per_four_cores(2));

/// A client's selection of events.
#[derive(Clone)]
struct Subscription {
    api: Arc<Api>,
    client: Principal,
    wallet: Option<WalletId>,
    is_summary: bool,
    has_objects: bool,
    /// The request field that holds the id to resume after.
    field: &'static str,
    events_max: usize,
    bytes_max: usize,
}

impl Subscription {
    fn new(api: Arc<Api>, caller: Caller, wallet: Option<WalletId>) -> Result<Self, ApiError> {
        if let Some(wallet) = wallet {
            caller.check_wallet(&api, wallet)?;
            api.reader.ledger.read().wallets().get(&wallet).ok_or_else(unknown_wallet)?;
        }
        let (events_max, bytes_max) = (PAGE_MAX, STREAM_BYTES_MAX);
        let (client, is_summary, has_objects) = (caller.0, false, false);
        Ok(Self {
            api,
            client,
            wallet,
            is_summary,
            has_objects,
            field: "after",
            events_max,
            bytes_max,
        })
    }

    async fn page(&self, after: EventId) -> Result<EventPage, ApiError> {
        let mut page = self.scan(after).await?;
        if let Err(EventScanError::History(HistoryError::Behind(height))) = page {
            wait_indexed_up_to(&self.api, height).await?;
            page = self.scan(after).await?;
        }
        page.map_err(|error| match error {
            EventScanError::History(error) => error.into(),
            EventScanError::UnknownEvent(_) => ApiError::bad_request(error.to_string(), self.field),
            EventScanError::Index(error) => index_error(&error),
        })
    }

    async fn scan(&self, after: EventId) -> Result<Result<EventPage, EventScanError>, ApiError> {
        let Self { api, client, wallet, is_summary, has_objects, events_max, bytes_max, .. } =
            self.clone();
        run_blocking(&SCANS, move || {
            let (reader, cache, viewer) = (&*api.reader, &api.event_blocks, client.viewer());
            let scan = EventScan {
                reader,
                cache,
                viewer,
                wallet,
                is_summary,
                has_objects,
                events_max,
                bytes_max,
            };
            Ok(scan.page(after))
        })
        .await
    }

    /// Sends `page`, and then every later one. Returns when the node stops or cannot read.
    async fn follow(
        self,
        sender: stream::Sender,
        start: EventId,
        mut page: EventPage,
    ) -> Option<()> {
        deliver(&sender, vec![progress(start)]).await?;
        let mut sent_at = Instant::now();
        loop {
            let EventPage { events, next_after, has_more, .. } = page;
            let frames = events.into_iter().map(|event| frame(TRANSACTION_EVENT, event.id, &event));
            let mut frames: Vec<_> = frames.collect::<Option<_>>()?;
            if frames.is_empty() && sent_at.elapsed() >= PROGRESS_INTERVAL {
                frames.push(progress(next_after));
            }
            if !frames.is_empty() {
                deliver(&sender, frames).await?;
                sent_at = Instant::now();
            }
            if !has_more {
                stream::pace(&self.api).await;
            }
            let height = next_after.height + u64::from(!has_more);
            let mut tip = self.api.reader.store.watch_tip();
            let is_final = async { tip.wait_for(|tip| tip.height >= height).await.map(drop) };
            stream::unless_stopping(&self.api, is_final).await?.ok()?;
            page = self.page(next_after).await.ok()?;
        }
    }
}

/// Starts a stream after the id in the header or else in the query, or else at the newest block.
async fn subscribe(
    api: Arc<Api>,
    caller: Caller,
    headers: HeaderMap,
    wallet: Option<WalletId>,
    after: Option<EventId>,
) -> Result<Response, ApiError> {
    let (start, field) = match last_event_id(&headers)? {
        Some(id) => (id, stream::LAST_EVENT_ID),
        None => (after.unwrap_or(stream::end_of_block(&api, api.reader.tip().height)), "after"),
    };
    // First, because a node that lags may not have the wallet yet.
    check_reached(&api, start, field).await?;
    let subscription = Subscription { field, ..Subscription::new(api, caller, wallet)? };
    let page = subscription.page(start).await?;
    Ok(sse(1, move |sender| subscription.follow(sender, start, page)))
}

#[derive(Debug, Deserialize)]
pub(super) struct PollQuery {
    after: Option<EventId>,
    wallet: Option<WalletId>,
    limit: Option<usize>,
    #[serde(default)]
    wait: bool,
    #[serde(default)]
    summary: bool,
    #[serde(default)]
    objects: bool,
}

/// Returns a page of events, oldest first: what has happened to the payments, holds, schedules,
/// wallets and users that the client may read. Continue with `next_after`, on any node.
#[utoipa::path(get, path = "/v1/events", tag = "events", operation_id = "list_events",
    params(
        ("after" = Option<EventId>, Query, description = "Start after this event or block. The default is 0, the genesis."),
        ("wallet" = Option<schema::WalletId>, Query, description = "Only the events and entries of this wallet."),
        ("limit" = Option<u64>, Query, minimum = 1, description = "Maximum number of events: 50 by default, and at most 1,000."),
        ("wait" = Option<bool>, Query, description = "Whether to wait up to a second if there is no block after `after`."),
        ("summary" = Option<bool>, Query, description = "Whether to return one event for each transaction: the first that moves \
            money other than a fee, or else the first. `continued` then says that there are more of that sort."),
        ("objects" = Option<bool>, Query, description = "Whether each event has its `objects` in place of `entries`, and fees have \
            no events. It needs the scope `read-all`.")),
    responses((status = 200, body = EventPage, description = "The events."), (status = 404), (status = 410)))]
pub(super) async fn poll(
    State(api): State<Arc<Api>>,
    caller: Caller,
    Query(query): Query<PollQuery>,
) -> ApiResult<EventPage> {
    if query.objects && !caller.reads_ledger() {
        return Err(forbidden("The objects of events need the scope read-all.").field("objects"));
    }
    let after = query.after.unwrap_or(EventId::START);
    check_reached(&api, after, "after").await?;
    let (events_max, bytes_max) = (page_limit(query.limit), POLL_BYTES_MAX);
    let subscription = Subscription::new(api, caller, query.wallet)?;
    let subscription = Subscription {
        events_max,
        bytes_max,
        is_summary: query.summary,
        has_objects: query.objects,
        ..subscription
    };
    if query.wait && after.is_end_of_block() {
        let next = tokio::time::timeout(POLL_WAIT, wait_final(&subscription.api, after.height + 1));
        // A node that makes no blocks must not answer a loop of long polls at once.
        if matches!(next.await, Ok(Err(_))) {
            tokio::time::sleep(POLL_WAIT).await;
        }
    }
    Ok(Json(subscription.page(after).await?))
}

#[derive(Debug, Deserialize)]
pub(super) struct StreamQuery {
    after: Option<EventId>,
    wallet: Option<WalletId>,
}

/// Streams the events of `/v1/events` as server-sent events named `transaction`. An event named
/// `progress` carries only an id to resume from: one comes first, and others after skipped blocks.
#[utoipa::path(get, path = "/v1/stream/events", tag = "events", operation_id = "stream_events",
    params(
        ("after" = Option<EventId>, Query, description = "Start after this event or block. The default is the newest block."),
        ("wallet" = Option<schema::WalletId>, Query, description = "Only the events and entries of this wallet."),
        ("Last-Event-ID" = Option<EventId>, Header, description = "Resume after this id. It overrides `after`.")),
    responses((status = 200, body = Event, content_type = "text/event-stream", description = "The data of each event."),
        (status = 404), (status = 410)))]
pub(super) async fn stream_all(
    State(api): State<Arc<Api>>,
    caller: Caller,
    headers: HeaderMap,
    Query(query): Query<StreamQuery>,
) -> Result<Response, ApiError> {
    subscribe(api, caller, headers, query.wallet, query.after).await
}

#[derive(Debug, Deserialize)]
pub(super) struct AfterQuery {
    after: Option<EventId>,
}

/// Streams the events of one wallet, like `/v1/stream/events` with `wallet`.
#[utoipa::path(get, path = "/v1/stream/wallets/{id}", tag = "events", operation_id = "stream_wallet_events",
    params(
        ("id" = schema::WalletId, Path, description = "The wallet."),
        ("after" = Option<EventId>, Query, description = "Start after this event or block. The default is the newest block."),
        ("Last-Event-ID" = Option<EventId>, Header, description = "Resume after this id. It overrides `after`.")),
    responses((status = 200, body = Event, content_type = "text/event-stream", description = "The data of each event."),
        (status = 404), (status = 410)))]
pub(super) async fn stream_wallet(
    State(api): State<Arc<Api>>,
    caller: Caller,
    headers: HeaderMap,
    Path(id): Path<String>,
    Query(query): Query<AfterQuery>,
) -> Result<Response, ApiError> {
    subscribe(api, caller, headers, Some(parse(&id, "wallet")?), query.after).await
}
