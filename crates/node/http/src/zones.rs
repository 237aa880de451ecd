//! Zones: the light clients, the packets in flight, and the bindings.

use super::access::{Caller, forbidden};
use super::extract::{Path, Query};
use super::lookup::{blocking, page_limit, unknown_cursor, wait_final, wait_indexed};
use super::{Api, ApiResult};
use axum::Json;
use axum::extract::State;
use kanjo_api::keys::split_key;
use kanjo_api::schema;
use kanjo_api::zones::{BindingPage, PacketPage, PacketView, ZoneList, ZoneView, order_payload};
use kanjo_http::ApiError;
use kanjo_ledger::Ledger;
use kanjo_node_data::api_error::index_error;
use kanjo_node_data::persist::index_keys::Group;
use kanjo_node_data::query::rows::{LedgerRows, key_of_hex};
use kanjo_node_data::query::zones::{ZoneReader, client_named, clients};
use kanjo_types::outcome::ResultCode;
use kanjo_types::record::RowKey;
use kanjo_types::zone::binding::mirror_user;
use kanjo_types::zone::client::ClientRecord;
use kanjo_types::{ClientId, Record, Table, TokenId, UserId};
use serde::Deserialize;
use std::sync::Arc;
use std::time::Duration;

/// Time that the metrics wait for the ledger's lock.
const SAMPLE_WAIT: Duration = Duration::from_millis(250);
/// Maximum number of slots that one page of packets examines, under the ledger's lock.
const SLOTS_EXAMINED_MAX: u32 = 16_384;

/// Returns the client that a request names, by its name or id.
pub(super) fn find_zone<'a>(ledger: &'a Ledger, zone: &str) -> Result<&'a ClientRecord, ApiError> {
    let code = ResultCode::UnknownZone;
    client_named(ledger, zone)
        .ok_or_else(|| ApiError::not_found(code.code(), code.message(), "zone"))
}

/// Returns the client that a request names, if the caller may read all that concerns that zone.
pub(super) fn readable_zone<'a>(
    ledger: &'a Ledger,
    caller: &Caller,
    zone: &str,
) -> Result<&'a ClientRecord, ApiError> {
    let client = find_zone(ledger, zone)?;
    let is_permitted = caller.0.viewer().may_read_zone(&LedgerRows(ledger), client.id);
    let message = "This needs the scope read-all, or a credential for this zone.";
    is_permitted.then_some(client).ok_or_else(|| forbidden(message))
}

/// Reads from the ledger, and responds once all that was read is final.
async fn respond<T>(
    api: &Api,
    read: impl FnOnce(&mut ZoneReader<'_>) -> Result<T, ApiError>,
) -> ApiResult<T> {
    let (response, height) = {
        let ledger = api.reader.ledger.read();
        let mut reader = ZoneReader::new(&ledger, api.reader.time_ms());
        (read(&mut reader)?, reader.newest)
    };
    wait_final(api, height).await?;
    Ok(Json(response))
}

/// Returns the clients for the metrics, which must not wait for a stalled ledger.
pub(super) fn sample(api: &Api) -> Vec<ClientRecord> {
    let ledger = api.reader.ledger.try_read_for(SAMPLE_WAIT);
    ledger.map(|ledger| clients(&ledger).cloned().collect()).unwrap_or_default()
}

/// Lists the zones that this ledger exchanges packets with, and the tokens that it shares with
/// each.
#[utoipa::path(get, path = "/v1/zones", tag = "zones", operation_id = "list_zones",
    responses((status = 200, body = ZoneList, description = "All registered zones.")))]
pub(super) async fn zones(State(api): State<Arc<Api>>) -> ApiResult<ZoneList> {
    respond(&api, |reader| {
        let mut zones: Vec<_> = clients(reader.ledger).map(|client| reader.zone(client)).collect();
        zones.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(ZoneList { zones })
    })
    .await
}

/// Returns a zone: the status of its light client, the counts of its packets, and its tokens.
#[utoipa::path(get, path = "/v1/zones/{zone}", tag = "zones", operation_id = "get_zone",
    params(("zone" = String, Path, pattern = "^[a-z][a-z0-9-]*$", description = "The zone's name, or its client id.")),
    responses((status = 200, body = ZoneView, description = "The zone."), (status = 404)))]
pub(super) async fn zone(
    State(api): State<Arc<Api>>,
    Path(zone): Path<String>,
) -> ApiResult<ZoneView> {
    respond(&api, |reader| Ok(reader.zone(find_zone(reader.ledger, &zone)?))).await
}

#[derive(Debug, Deserialize)]
pub(super) struct PacketQuery {
    cursor: Option<u32>,
    limit: Option<usize>,
}

/// Lists the packets that were sent to a zone and are neither acknowledged nor timed out. A page
/// may be short; continue with its `next_cursor`. It needs `read-all` or a credential for the zone.
#[utoipa::path(get, path = "/v1/zones/{zone}/packets", tag = "zones", operation_id = "list_packets",
    params(
        ("zone" = String, Path, pattern = "^[a-z][a-z0-9-]*$", description = "The zone's name, or its client id."),
        ("cursor" = Option<u32>, Query, description = "The previous page's `next_cursor`."),
        ("limit" = Option<u64>, Query, minimum = 1, description = "The page size: by default 50, and in effect at most 1,000.")),
    responses((status = 200, body = PacketPage, description = "A page of packets."), (status = 404)))]
pub(super) async fn packets(
    State(api): State<Arc<Api>>,
    caller: Caller,
    Path(zone): Path<String>,
    Query(query): Query<PacketQuery>,
) -> ApiResult<PacketPage> {
    respond(&api, |reader| {
        let client = readable_zone(reader.ledger, &caller, &zone)?;
        reader.record(Table::ZoneClients, RowKey::item(client.id.0));
        let limit = page_limit(query.limit).min(client.in_flight as usize);
        let (mut slot, mut packets) = (query.cursor.unwrap_or(0), Vec::new());
        let end = slot.saturating_add(SLOTS_EXAMINED_MAX).min(client.slots_used);
        while slot < end && packets.len() < limit {
            if let Some(Record::ZonePacket(row)) =
                reader.record(Table::ZonePackets, RowKey::slot(client.id, slot))
                && row.is_in_flight()
            {
                packets.push(PacketView {
                    sequence: row.packet.sequence,
                    slot,
                    port: row.packet.payload.destination_port.clone(),
                    order: order_payload(&row.packet).map(|order| order.id),
                    sent_height: row.sent_height,
                    sent_ms: row.sent_ms,
                    timeout_ms: row.packet.timeout_s.saturating_mul(1_000),
                });
            }
            slot += 1;
        }
        let has_more = slot < client.slots_used && packets.len() < client.in_flight as usize;
        Ok(PacketPage { packets, next_cursor: has_more.then(|| slot.to_string()) })
    })
    .await
}

#[derive(Debug, Deserialize)]
pub(super) struct BindingQuery {
    owner: Option<UserId>,
    cursor: Option<String>,
    limit: Option<usize>,
}

/// Lists a zone's bindings with their balances: the zone wallets in a financial zone, and the
/// mirror wallets in a business zone. A page may be short; continue with its `next_cursor`. Without
/// `owner`, it needs `read-all` or a credential for the zone.
#[utoipa::path(get, path = "/v1/zones/{zone}/bindings", tag = "zones", operation_id = "list_bindings",
    params(
        ("zone" = String, Path, pattern = "^[a-z][a-z0-9-]*$", description = "The zone's name, or its client id."),
        ("owner" = Option<schema::UserId>, Query, description = "Lists all bindings of this user of the financial zone, in one page."),
        ("cursor" = Option<String>, Query, pattern = "^[bm][0-9a-f]{64}$", description = "The previous page's `next_cursor`."),
        ("limit" = Option<u64>, Query, minimum = 1,
            description = "The number of rows to examine: by default 50, and in effect at most 1,000.")),
    responses((status = 200, body = BindingPage, description = "A page of bindings."), (status = 404)))]
pub(super) async fn bindings(
    State(api): State<Arc<Api>>,
    caller: Caller,
    Path(zone): Path<String>,
    Query(query): Query<BindingQuery>,
) -> ApiResult<BindingPage> {
    let (client, (keys, next_cursor)) = if let Some(owner) = query.owner {
        let ledger = api.reader.ledger.read();
        let client = find_zone(&ledger, &zone)?;
        (client.id, (keys_of_owner(&ledger, client, owner), None))
    } else {
        let client = readable_zone(&api.reader.ledger.read(), &caller, &zone)?.id;
        wait_indexed(&api).await?;
        let (api, limit) = (api.clone(), page_limit(query.limit));
        let page = move || page_of_keys(&api, client, query.cursor.as_deref(), limit);
        (client, blocking(page).await?)
    };
    respond(&api, |reader| {
        let ledger = reader.ledger;
        let mut bindings = Vec::new();
        for (table, key) in keys {
            let is_readable = |it: &&Record| caller.0.viewer().may_read(&LedgerRows(ledger), it);
            if let Some(record) = reader.record(table, key).filter(is_readable) {
                bindings.extend(reader.bindings(client, record));
            }
        }
        Ok(BindingPage { bindings, next_cursor })
    })
    .await
}

type Keys = Vec<(Table, RowKey)>;

fn binding_keys(ledger: &Ledger, first: RowKey, last: RowKey) -> impl Iterator<Item = RowKey> {
    ledger.auxiliary(Table::Bindings).range(&first, &last).map(|row| row.key)
}

fn keys_of_owner(ledger: &Ledger, client: &ClientRecord, owner: UserId) -> Keys {
    let key = |token| RowKey::binding(client.id, owner, TokenId(token));
    let bound = binding_keys(ledger, key(0), key(u32::MAX)).map(|key| (Table::Bindings, key));
    bound.chain([(Table::Mirrors, RowKey::user(mirror_user(client.peer, owner)))]).collect()
}

/// Returns the keys of a page and its cursor. Two ledgers can be each other's financial zone, so
/// the listing runs through the client's bindings (`b`) and then through its mirrors (`m`).
fn page_of_keys(
    api: &Api,
    client: ClientId,
    cursor: Option<&str>,
    limit: usize,
) -> Result<(Keys, Option<String>), ApiError> {
    let (part, after) = match cursor.map(|text| text.split_at_checked(1)) {
        None => ("b", RowKey::MIN),
        Some(Some((part @ ("b" | "m"), key))) => {
            (part, key_of_hex(key).ok_or_else(unknown_cursor)?)
        }
        Some(_) => return Err(unknown_cursor()),
    };
    let cursor_of = |part, keys: &Keys| keys.last().map(|(_, key)| format!("{part}{}", key.0));
    let (mut keys, mut mirrors_after) = (Keys::new(), after);
    if part == "b" {
        let bound = |byte, token| RowKey::binding(client, UserId([byte; 16]), TokenId(token));
        let (first, last) = (bound(0, 0), bound(u8::MAX, u32::MAX));
        let ledger = api.reader.ledger.read();
        let later = binding_keys(&ledger, after.clamp(first, last), last);
        keys.extend(later.filter(|key| *key > after).take(limit).map(|key| (Table::Bindings, key)));
        if keys.len() == limit {
            let cursor = cursor_of("b", &keys);
            return Ok((keys, cursor));
        }
        mirrors_after = RowKey::MIN;
    }
    let (group, after) = (Group::Mirrors(client).id(), Some(split_key(mirrors_after).0));
    let mirrors = api.reader.store.index.members_of(&group, limit - keys.len(), after);
    let mirrors = mirrors.map_err(|error| index_error(&error))?.into_iter();
    keys.extend(mirrors.map(|user| (Table::Mirrors, RowKey::user(UserId(user)))));
    let cursor = cursor_of("m", &keys).filter(|_| keys.len() == limit);
    Ok((keys, cursor))
}
