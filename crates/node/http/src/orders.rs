//! Orders: their status, waiting for their outcome, their proofs, and the listing by zone.
//!
//! An order has no row of its own, and the slot that holds its packet or receipt is reused. The
//! index therefore locates its row versions in the log, where they stay readable and provable.
//!
//! # Invariants
//! - A business zone chooses its order ids, so the index keeps them apart by zone. No zone can hide
//!   or replace another's order.
//! - An order that the client may not read gets the response of one that does not exist.

use super::access::Caller;
use super::coverage::{NOT_HELD, end_of_list, first_indexed, require_full_history, withheld};
use super::extract::{Path, Query};
use super::lookup::{PAGE_BLOCKS_MAX, blocking, page_limit, parse, wait_final, wait_indexed};
use super::proof::{blocking_file, row_version_proof};
use super::record::{parse_row_cursor, row_cursor};
use super::stream::unless_stopping;
use super::zones::{find_zone, readable_zone};
use super::{Api, ApiResult};
use axum::Json;
use axum::extract::State;
use kanjo_api::history::{LinkedVersion, rows_at};
use kanjo_api::zones::{Order, OrderPage, OrderStatus, OrderView};
use kanjo_api::{RecordView, schema};
use kanjo_http::ApiError;
use kanjo_ledger::state::table::Row as _;
use kanjo_node_data::api_error::index_error;
use kanjo_node_data::persist::blocks::HistoryError;
use kanjo_node_data::persist::index_keys;
use kanjo_node_data::query::journal::token_unit;
use kanjo_node_data::query::payments::MovementDraft;
use kanjo_node_data::query::transactions::TransactionReader;
use kanjo_node_data::query::zones::{ZoneReader, clients};
use kanjo_proof::file::ProofFile;
use kanjo_proof::proof::Proof;
use kanjo_store::index::{RowLocation, Subject};
use kanjo_types::journal::{Item, Posting, PostingKind};
use kanjo_types::record::RowKey;
use kanjo_types::stored::Location;
use kanjo_types::{ClientId, OrderId, Record, Table};
use serde::Deserialize;
use std::cmp::Reverse;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout_at};

/// Time that a request waits for an outcome.
const WAIT: Duration = Duration::from_secs(1);
/// Minimum interval between the lookups of a request that waits for an unknown order.
const LOOKUP_INTERVAL: Duration = Duration::from_millis(10);

fn unknown_order() -> ApiError {
    let message = "No final block holds this order. A financial zone knows an order only once a \
        relayer has brought it.";
    ApiError::not_found("unknown_order", message, "id")
}

/// The version of a row that holds an order.
struct OrderVersion {
    order: Order,
    version: RecordView,
}

impl OrderVersion {
    /// Reads the row that `select` picks from those of the transaction at `at`.
    fn read(
        api: &Api,
        at: Location,
        select: impl Fn(u32, &Record) -> bool,
    ) -> Result<Self, ApiError> {
        let (block, _) = api.event_blocks.read(&api.reader.store.log, at.height)?;
        let row = (0..).zip(rows_at(&block, at.position)).find(|(n, row)| select(*n, &row.record));
        let found = row.and_then(|(_, row)| {
            Some(Self {
                order: Order::of(&row.record)?,
                version: LinkedVersion::in_block(&block, row, at).view,
            })
        });
        Ok(found.ok_or(HistoryError::NoSuchVersion { height: at.height })?)
    }

    fn indexed(
        api: &Api,
        RowLocation { height, position, row }: RowLocation,
    ) -> Result<Self, ApiError> {
        Self::read(api, Location { height, position }, |number, _| number == row)
    }

    /// Returns the newest version of an order that was sent to, or received from, a client.
    fn newest(
        api: &Api,
        table: Table,
        client: ClientId,
        id: OrderId,
    ) -> Result<Option<Self>, ApiError> {
        let found = look_up(api, &index_keys::order(client, id), table, 1, None)?.pop();
        found.map(|(at, _)| Self::indexed(api, at)).transpose()
    }

    fn location(&self) -> Location {
        Location { height: self.version.height, position: self.version.position }
    }

    /// Returns the payment that settled the order, if this ledger made it.
    fn payment(
        &self,
        history: &mut TransactionReader<'_>,
    ) -> Result<Option<MovementDraft>, ApiError> {
        if self.order.status != OrderStatus::Settled {
            return Ok(None);
        }
        let (transaction, item) =
            (history.read(self.location())?, Some(Item::Order(self.order.id)));
        let settles = |it: &Posting| {
            it.kind == PostingKind::Order && it.item == item && it.to.wallet().is_some()
        };
        // If a corrupt zone has used the id twice, the newest order counts, as in the index.
        let payment = transaction.movements().rfind(|it| settles(it.posting));
        payment.map_or(Ok(None), |it| Ok(history.draft(&transaction, it)?))
    }

    fn view(self, api: &Api, payment: Option<&MovementDraft>) -> OrderView {
        let (Self { order, version }, ledger) = (self, api.reader.ledger.read());
        let zone = clients(&ledger).find(|client| client.id == order.client);
        let unit = token_unit(&ledger, order.token);
        let payee_token = order.payee_token.and_then(|token| match version.record {
            Record::ZonePacket(_) => ZoneReader::new(&ledger, 0).mirror_of(order.client, token),
            _ => Some(token),
        });
        OrderView {
            zone: zone.map(|client| client.name.clone()).unwrap_or_default(),
            decimals: unit.as_ref().map_or(0, |unit| unit.decimals),
            symbol: unit.map(|unit| unit.symbol),
            payee_symbol: payee_token.and_then(|it| Some(token_unit(&ledger, it)?.symbol)),
            payment: payment.map(|it| it.view.id),
            refunded: payment.map(|it| it.view.refunded),
            reversed: payment.map(|it| it.view.reversed),
            transaction_id: version.transaction_id,
            height: version.height,
            time_ms: version.time_ms,
            order,
        }
    }
}

/// Returns the views of orders, once the refunds and reversals that they show are final.
async fn views(
    api: &Arc<Api>,
    caller: &Caller,
    orders: Vec<OrderVersion>,
) -> Result<Vec<OrderView>, ApiError> {
    let (shared, client) = (api.clone(), caller.0.clone());
    let (views, height) = blocking(move || {
        let mut history = TransactionReader::new(&shared.reader, client.viewer());
        let (mut views, mut height) = (Vec::new(), 0);
        for order in orders {
            let payment = order.payment(&mut history)?;
            height = height.max(payment.as_ref().map_or(0, |it| it.row.height()));
            views.push(order.view(&shared, payment.as_ref()));
        }
        Ok((views, height))
    })
    .await?;
    wait_final(api, height).await?;
    Ok(views)
}

fn look_up(
    api: &Api,
    subject: &Subject,
    table: Table,
    limit: usize,
    after: Option<RowLocation>,
) -> Result<Vec<(RowLocation, [u8; 32])>, ApiError> {
    let found = api.reader.store.index.rows_of(subject, table as u8, limit, after);
    found.map_err(|error| index_error(&error))
}

/// A client's search for one order.
#[derive(Clone)]
struct Search {
    api: Arc<Api>,
    caller: Arc<Caller>,
    id: OrderId,
    /// The tables and clients that may have it.
    places: Arc<[(Table, ClientId)]>,
}

impl Search {
    fn new(api: Arc<Api>, caller: Caller, id: &str, zone: Option<&str>) -> Result<Self, ApiError> {
        let id = parse(id, "id")?;
        let ledger = api.reader.ledger.read();
        let zones = match zone {
            Some(zone) => vec![find_zone(&ledger, zone)?],
            None => clients(&ledger).collect(),
        };
        let sent = zones.iter().map(|client| (Table::ZonePackets, client.id));
        let places =
            sent.chain(zones.iter().map(|client| (Table::ZoneReceipts, client.id))).collect();
        drop(ledger);
        Ok(Self { api, caller: Arc::new(caller), id, places })
    }

    async fn find(&self) -> Result<Option<OrderVersion>, ApiError> {
        wait_indexed(&self.api).await?;
        let Self { api, caller, id, places } = self.clone();
        blocking(move || {
            let mut received = None;
            for &(table, client) in &*places {
                let is_readable = |found: &OrderVersion| {
                    caller.ask(&api, |viewer, rows| viewer.may_read(rows, &found.version.record))
                };
                match OrderVersion::newest(&api, table, client, id)?.filter(is_readable) {
                    // An order that this ledger sent takes precedence over one with the same id
                    // from another zone, which can choose its ids freely.
                    Some(sent) if table == Table::ZonePackets => return Ok(Some(sent)),
                    Some(_) if received.is_some() => {
                        let message = "Several zones have used this id; specify one as `zone`.";
                        return Err(ApiError::bad_request(message, "zone"));
                    }
                    found => received = received.or(found),
                }
            }
            Ok(received)
        })
        .await
    }

    /// Waits until the order has an outcome in this ledger. `latest` has what is known meanwhile.
    async fn await_outcome(&self, latest: &mut Option<OrderVersion>) -> Result<(), ApiError> {
        loop {
            let height = self.api.reader.tip().height;
            let accepted = match latest.as_ref() {
                Some(found) if found.order.status != OrderStatus::Accepted => return Ok(()),
                found => {
                    found.and_then(|it| Some((it.version.record.table_and_key()?, it.location())))
                }
            };
            let Some(((table, key), at)) = accepted else {
                *latest = self.find().await?;
                if latest.is_none() {
                    sleep(LOOKUP_INTERVAL).await;
                    wait_final(&self.api, height + 1).await?;
                }
                continue;
            };
            // Watching the slot is much cheaper than asking the index after every block.
            match self.slot(table, key) {
                Some((now, _)) if now == at => wait_final(&self.api, height + 1).await?,
                Some((now, is_same_order)) => {
                    wait_final(&self.api, now.height).await?;
                    *latest = if is_same_order {
                        self.read(table, key, now).await?
                    } else {
                        self.find().await?
                    };
                }
                None => return Ok(()),
            }
        }
    }

    /// Returns the location of a slot's newest version, and whether that still holds this order.
    fn slot(&self, table: Table, key: RowKey) -> Option<(Location, bool)> {
        let ledger = self.api.reader.ledger.read();
        let row = ledger.auxiliary(table).get(&key)?;
        Some((row.location(), Order::of(&row.record).is_some_and(|order| order.id == self.id)))
    }

    async fn read(
        &self,
        table: Table,
        key: RowKey,
        at: Location,
    ) -> Result<Option<OrderVersion>, ApiError> {
        let api = self.api.clone();
        let is_slot = move |_, record: &Record| record.table_and_key() == Some((table, key));
        blocking(move || OrderVersion::read(&api, at, is_slot).map(Some)).await
    }

    fn require(&self, found: Option<OrderVersion>) -> Result<OrderVersion, ApiError> {
        match found {
            Some(found) => Ok(found),
            None if self.caller.reads_ledger() => {
                require_full_history(&self.api, "this order").and(Err(unknown_order()))
            }
            None => Err(withheld(&self.api, "this order", unknown_order())),
        }
    }
}

#[derive(Debug, Deserialize)]
pub(super) struct OrderQuery {
    zone: Option<String>,
    #[serde(default)]
    wait: bool,
}

/// Returns an order with its status in this ledger: `accepted`, `delivered` or `returned` in the
/// business zone, and `settled` or `refused` in the financial zone. Its payer, its payee and the
/// parties to its goods may read it.
#[utoipa::path(get, path = "/v1/orders/{id}", tag = "zones", operation_id = "get_order",
    params(
        ("id" = schema::OrderId, Path, description = "The order."),
        ("zone" = Option<String>, Query, pattern = "^[a-z][a-z0-9-]*$",
            description = "The other zone's name or client id. Pass it to a financial zone, because each business zone chooses its own \
                order ids."),
        ("wait" = Option<bool>, Query, description = "Whether to wait up to a second while the order is unknown or only accepted.")),
    responses((status = 200, body = OrderView, description = "The order."), (status = 404), (status = 410)))]
pub(super) async fn order(
    State(api): State<Arc<Api>>,
    caller: Caller,
    Path(id): Path<String>,
    Query(query): Query<OrderQuery>,
) -> ApiResult<OrderView> {
    let (search, deadline) =
        (Search::new(api, caller, &id, query.zone.as_deref())?, Instant::now() + WAIT);
    let mut latest = search.find().await?;
    if query.wait {
        let outcome = timeout_at(deadline, search.await_outcome(&mut latest));
        if let Some(Ok(finished)) = unless_stopping(&search.api, outcome).await {
            finished?;
        }
    }
    let view = views(&search.api, &search.caller, vec![search.require(latest)?]).await?.pop();
    view.map(Json).ok_or_else(unknown_order)
}

/// Returns a proof of an order's status in this ledger: of the version of its packet or receipt.
#[utoipa::path(get, path = "/v1/proofs/orders/{id}", tag = "proofs", operation_id = "prove_order",
    params(
        ("id" = schema::OrderId, Path, description = "The order."),
        ("zone" = Option<String>, Query, pattern = "^[a-z][a-z0-9-]*$", description = "The other zone's name or client id.")),
    responses((status = 200, body = schema::ProofFile, description = "A proof file."), (status = 404), (status = 410)))]
pub(super) async fn proof(
    State(api): State<Arc<Api>>,
    caller: Caller,
    Path(id): Path<String>,
    Query(query): Query<OrderQuery>,
) -> ApiResult<ProofFile> {
    let search = Search::new(api, caller, &id, query.zone.as_deref())?;
    let found = search.require(search.find().await?)?;
    let (at, row) = (found.location(), found.version.record.table_and_key());
    let (table, key) = row.ok_or(HistoryError::NoSuchVersion { height: at.height })?;
    blocking_file(search.api, move |reader| {
        let block = reader.store.log.read(at.height)?;
        Ok(Proof::Version(row_version_proof(&block, table, key, at)?))
    })
    .await
}

#[derive(Debug, Deserialize)]
pub(super) struct ListQuery {
    cursor: Option<String>,
    limit: Option<usize>,
}

/// Lists the orders that were sent to a zone or received from it, newest first, each with its
/// current status. It needs `read-all` or a credential for the zone. On a node that lacks old
/// blocks, the last page may be `dropped`.
#[utoipa::path(get, path = "/v1/zones/{zone}/orders", tag = "zones", operation_id = "list_orders",
    params(
        ("zone" = String, Path, pattern = "^[a-z][a-z0-9-]*$", description = "The zone's name, or its client id."),
        ("cursor" = Option<String>, Query, pattern = "^[0-9]+[.][0-9]+[.][0-9]+$", description = "The previous page's `next_cursor`."),
        ("limit" = Option<u64>, Query, minimum = 1, description = "The page size: by default 50, and in effect at most 256.")),
    responses((status = 200, body = OrderPage, description = "A page of orders."), (status = 404), (status = 410)))]
pub(super) async fn orders(
    State(api): State<Arc<Api>>,
    caller: Caller,
    Path(zone): Path<String>,
    Query(query): Query<ListQuery>,
) -> ApiResult<OrderPage> {
    let client = readable_zone(&api.reader.ledger.read(), &caller, &zone)?.id;
    let after = query.cursor.as_deref().map(parse_row_cursor).transpose()?;
    // Each order costs at most two block reads.
    let limit = page_limit(query.limit).min(PAGE_BLOCKS_MAX);
    wait_indexed(&api).await?;
    let shared = api.clone();
    let page = blocking(move || {
        let api = shared;
        let (first_held, mut entries) = (api.reader.store.log.first_available(), Vec::new());
        for table in [Table::ZonePackets, Table::ZoneReceipts] {
            let found = look_up(&api, &index_keys::zone(client), table, limit + 1, after)?;
            entries.extend(found.into_iter().map(|(at, value)| (at, table, value)));
        }
        entries.sort_by_key(|(at, ..)| Reverse(*at));
        let listed = entries.len();
        entries.retain(|(at, ..)| at.height >= first_held);
        let is_cut = entries.len() < listed || after == Some(NOT_HELD);
        let first = if is_cut { first_held } else { first_indexed(&api.reader)? };
        let end = end_of_list(first, after, "earlier orders")?;
        let has_more = entries.len() > limit;
        entries.truncate(limit);
        let next = entries.last().filter(|_| has_more).map(|(at, ..)| *at);
        let next_cursor = next.or(end).map(row_cursor);
        let mut orders = Vec::new();
        for (at, table, value) in entries {
            let found = match table {
                Table::ZoneReceipts => Some(OrderVersion::indexed(&api, at)?),
                _ => OrderVersion::newest(&api, table, client, index_keys::listed_order(value))?,
            };
            orders.extend(found);
        }
        Ok((orders, next_cursor))
    });
    let (orders, next_cursor) = page.await?;
    Ok(Json(OrderPage { orders: views(&api, &caller, orders).await?, next_cursor }))
}
