//! The endpoints of the [relayer's feed](kanjo_api::relay).
//!
//! A backlog and evidence come from memory, and cost what is in flight, whatever else the ledger
//! holds or does.

use super::Api;
use super::access::{Caller, forbidden};
use super::channels::channels_of;
use super::extract::{Path, Query};
use super::feed::{POLL_WAIT, binary};
use super::lookup::{PAGE_BLOCKS_MAX, blocking, parse, unknown_block, wait_final};
use super::proof::query_state;
use super::ranges::ranges_proof;
use axum::extract::State;
use axum::response::Response;
use kanjo_api::relay::{
    Backlog, Channels, EVIDENCE_MESSAGES_MAX, OpenPacket, SlotRuns, SlotVersions,
};
use kanjo_api::schema;
use kanjo_http::ApiError;
use kanjo_ledger::state::table::Row as _;
use kanjo_node_data::persist::blocks::HistoryError;
use kanjo_node_data::query::proofs::{KeyRange, ProofTarget};
use kanjo_proof::evidence::{PacketEvidence, Succession};
use kanjo_types::record::RowKey;
use kanjo_types::zone::order::{BindingId, SYNCS_MAX};
use kanjo_types::{ClientId, Membership, Record, Table, TokenId, codec};
use serde::Deserialize;
use std::sync::Arc;
use tokio::time::{Instant, timeout_at};

/// Number of records at which a page of versions ends. The block that crosses it is included.
const VERSIONS_TARGET: usize = 8_192;
/// The same for the transactions in the blocks that are read.
const TRANSACTIONS_TARGET: usize = 65_536;
/// The size at which the packets of a channel end a piece of evidence, in bytes, and the most that
/// the proof of each adds. One transaction takes four times as much.
const PACKETS_BYTES_TARGET: usize = 512 << 10;
const PATH_BYTES: usize = 1 << 10;

fn unknown_zone() -> ApiError {
    ApiError::not_found("unknown_zone", "This ledger has no client with this id.", "client")
}

/// Parses the id of a client that exists, and for whose zone the caller may read.
fn client_of(api: &Api, caller: &Caller, text: &str) -> Result<ClientId, ApiError> {
    let id: ClientId = parse(text, "client")?;
    let may_read = caller.ask(api, |viewer, rows| {
        rows.record(Table::ZoneClients, RowKey::item(id.0)).map(|_| viewer.may_read_zone(rows, id))
    });
    match may_read.ok_or_else(unknown_zone)? {
        true => Ok(id),
        false => {
            Err(forbidden("A relayer's credential needs read-all, or read-own and this zone."))
        }
    }
}

/// Reads a client's backlog, which may not be final yet. Its height is that of its latest change.
/// Packets above `tip` are left for the next poll, because their block may still be growing.
fn read_backlog(api: &Api, id: ClientId, tip: u64) -> Option<Backlog> {
    let (time_ms, ledger) = (api.reader.time_ms(), api.reader.ledger.read());
    let row = ledger.auxiliary(Table::ZoneClients).get(&RowKey::item(id.0))?;
    let Record::ZoneClient(client) = &row.record else { return None };
    let membership = ledger.membership();
    let mut height = row.location().height.max(membership.height);
    // Senders prefer low slots, so this reads about twice as many rows as are in flight.
    let (first, last) = (RowKey::slot(id, 0), RowKey::slot(id, u32::MAX));
    let slots = ledger.auxiliary(Table::ZonePackets).range(&first, &last);
    let open = slots.filter_map(|row| Some((OpenPacket::of(&row.record)?, row.location().height)));
    let open = open.take(client.in_flight as usize);
    let packets = open.filter_map(|(packet, sent)| (sent <= tip).then_some(packet)).collect();
    let syncs = ledger.due_syncs(id, time_ms).take(SYNCS_MAX).filter_map(|key| {
        let row = ledger.auxiliary(Table::Bindings).get(&key)?;
        let Record::Binding(binding) = &row.record else { return None };
        height = height.max(row.location().height);
        Some(BindingId { owner: binding.owner, token: binding.token })
    });
    let (syncs, client) = (syncs.collect(), (**client).clone());
    Some(Backlog { height, time_ms, epoch: membership.epoch, client, packets, syncs })
}

#[derive(Debug, Deserialize)]
pub(super) struct PollQuery {
    pub after: Option<u64>,
}

/// Returns a zone's client, its packets in flight and its bindings whose sync is due, as a Borsh
/// `Backlog`.
#[utoipa::path(get, path = "/v1/relay/{client}/backlog", tag = "relay", operation_id = "get_relay_backlog",
    params(
        ("client" = schema::ClientId, Path, description = "This ledger's client of the zone."),
        ("after" = Option<u64>, Query, description = "Waits up to a second for a change above this height.")),
    responses((status = 200, body = schema::Binary, content_type = "application/octet-stream", description = "The backlog."),
        (status = 404)))]
pub(super) async fn backlog(
    State(api): State<Arc<Api>>,
    caller: Caller,
    Path(client): Path<String>,
    Query(query): Query<PollQuery>,
) -> Result<Response, ApiError> {
    let id = client_of(&api, &caller, &client)?;
    let read = |tip| read_backlog(&api, id, tip).map(|it| (it.height, it));
    let (height, backlog) = poll(&api, query.after, read).await?;
    Ok(binary(codec::to_bytes(&Backlog { height, ..backlog })))
}

/// Waits up to a second until something has changed above the height `after`, and then until that
/// is final. `read` returns it with the height of its latest change, given the height of the tip.
/// The result has that tip.
pub(super) async fn poll<T>(
    api: &Arc<Api>,
    after: Option<u64>,
    read: impl Fn(u64) -> Option<(u64, T)>,
) -> Result<(u64, T), ApiError> {
    let deadline = Instant::now() + POLL_WAIT;
    loop {
        let tip = api.reader.tip().height;
        let (height, found) = read(tip).ok_or_else(unknown_zone)?;
        if Some(height.min(tip)) > after || Instant::now() >= deadline {
            wait_final(api, height).await?;
            return Ok((tip, found));
        }
        timeout_at(deadline, wait_final(api, tip + 1)).await.unwrap_or(Ok(()))?;
    }
}

/// Returns this ledger's sides of its channels to another, as Borsh `Channels`.
#[utoipa::path(get, path = "/v1/relay/{client}/channels", tag = "relay", operation_id = "get_relay_channels",
    params(
        ("client" = schema::ClientId, Path, description = "This ledger's client of the other one."),
        ("after" = Option<u64>, Query, description = "Waits up to a second for a change above this height.")),
    responses((status = 200, body = schema::Binary, content_type = "application/octet-stream", description = "The channels."),
        (status = 404)))]
pub(super) async fn channels(
    State(api): State<Arc<Api>>,
    caller: Caller,
    Path(client): Path<String>,
    Query(query): Query<PollQuery>,
) -> Result<Response, ApiError> {
    let id = client_of(&api, &caller, &client)?;
    let read = |_| {
        let ledger = api.reader.ledger.read();
        let own = || channels_of(&ledger).filter(|(_, it)| it.client == id);
        let height = own().map(|(height, _)| height).max().unwrap_or(0);
        Some((height, own().map(|(_, it)| it.clone()).collect()))
    };
    let (height, channels) = poll(&api, query.after, read).await?;
    Ok(binary(codec::to_bytes(&Channels { height, channels })))
}

/// Returns the ranges of a channel and of its packets after the message `applied`. If few are
/// waiting, the range also takes those that are sent before it is proven.
fn channel_ranges(api: &Api, id: ClientId, token: TokenId, applied: u64) -> [KeyRange; 2] {
    let key = |last| RowKey::channel_packet(id, token, last);
    let from = key(applied.saturating_add(1));
    let end = key(applied.saturating_add(EVIDENCE_MESSAGES_MAX));
    let (ledger, mut bytes) = (api.reader.ledger.read(), 0);
    let last = ledger.auxiliary(Table::ChannelPackets).range(&from, &end).find(|row| {
        bytes += codec::length(&row.record) + PATH_BYTES;
        bytes >= PACKETS_BYTES_TARGET
    });
    let channel = RowKey::channel(token, id);
    [
        KeyRange { table: Table::Channels, from: channel, to: channel },
        KeyRange { table: Table::ChannelPackets, from, to: last.map_or(end, |row| row.key) },
    ]
}

#[derive(Debug, Deserialize)]
pub(super) struct EvidenceQuery {
    #[serde(default)]
    epoch: u64,
    packets: Option<String>,
    receipts: Option<String>,
    channel: Option<TokenId>,
    #[serde(default)]
    applied: u64,
}

/// Returns the Borsh `PacketEvidence` that a `relay_packets` operation on the other zone takes:
/// slots or a channel at the newest header, and the memberships that lead to it.
#[utoipa::path(get, path = "/v1/relay/{client}/evidence", tag = "relay", operation_id = "get_relay_evidence",
    params(
        ("client" = schema::ClientId, Path, description = "This ledger's client of the zone."),
        ("epoch" = Option<u64>, Query, description = "The epoch that the other zone's client has reached; by default 0."),
        ("packets" = Option<String>, Query, pattern = "^[0-9]+-[0-9]+(,[0-9]+-[0-9]+)*$", example = "0-40,44-44",
            description = "The slots whose packets are proven: at most 128 ascending runs and 1,024 slots."),
        ("receipts" = Option<String>, Query, pattern = "^[0-9]+-[0-9]+(,[0-9]+-[0-9]+)*$", example = "0-40",
            description = "The same for receipts."),
        ("channel" = Option<schema::TokenId>, Query,
            description = "The token whose channel is proven, with its packets of up to 2,048 messages."),
        ("applied" = Option<u64>, Query, description = "The number of the message after which those begin; by default 0.")),
    responses((status = 200, body = schema::Binary, content_type = "application/octet-stream", description = "The evidence."),
        (status = 404)))]
pub(super) async fn evidence(
    State(api): State<Arc<Api>>,
    caller: Caller,
    Path(client): Path<String>,
    Query(query): Query<EvidenceQuery>,
) -> Result<Response, ApiError> {
    let EvidenceQuery { epoch, packets, receipts, channel, applied } = query;
    let (id, mut ranges) = (client_of(&api, &caller, &client)?, Vec::new());
    for (table, text, field) in
        [(Table::ZonePackets, packets, "packets"), (Table::ZoneReceipts, receipts, "receipts")]
    {
        let SlotRuns(runs) = text.map(|text| parse(&text, field)).transpose()?.unwrap_or_default();
        ranges.extend(runs.into_iter().map(|run| {
            let (from, to) = (RowKey::slot(id, *run.start()), RowKey::slot(id, *run.end()));
            KeyRange { table, from, to }
        }));
    }
    ranges.extend(channel.into_iter().flat_map(|token| channel_ranges(&api, id, token, applied)));
    let answer = query_state(&api, ProofTarget::Slots(ranges)).await?;
    let bytes = blocking(move || {
        let (reader, last) = (&api.reader, answer.at.certificate.epoch);
        let proof = ranges_proof(reader, answer)?;
        let (genesis, steps) =
            (Membership::from_genesis(&reader.genesis), reader.membership_proofs(last)?);
        let succession = Succession::between(&genesis, &steps, epoch.min(last), last);
        let height = proof.at.header.height;
        let succession = succession.ok_or(HistoryError::NoSuchVersion { height })?;
        Ok(codec::to_bytes(&PacketEvidence { succession, proof }))
    });
    Ok(binary(bytes.await?))
}

#[derive(Debug, Deserialize)]
pub(super) struct VersionsQuery {
    #[serde(default)]
    first: u64,
    last: Option<u64>,
}

/// Returns the versions of a zone's packets and receipts in the blocks from `last` downwards, as
/// Borsh `SlotVersions`. A page covers at most 256 blocks. Verify a version by the hash that its
/// successor holds.
#[utoipa::path(get, path = "/v1/relay/{client}/versions", tag = "relay", operation_id = "list_relay_versions",
    params(
        ("client" = schema::ClientId, Path, description = "This ledger's client of the zone."),
        ("first" = Option<u64>, Query, description = "The lowest height to read; by default 0."),
        ("last" = Option<u64>, Query, description = "The highest; by default the newest block.")),
    responses((status = 200, body = schema::Binary, content_type = "application/octet-stream", description = "The versions."),
        (status = 404)))]
pub(super) async fn versions(
    State(api): State<Arc<Api>>,
    caller: Caller,
    Path(client): Path<String>,
    Query(query): Query<VersionsQuery>,
) -> Result<Response, ApiError> {
    let (id, tip) = (client_of(&api, &caller, &client)?, api.reader.tip().height);
    let last = query.last.unwrap_or(tip);
    if last > tip {
        return Err(unknown_block(last, tip));
    }
    let is_wanted = move |record: &Record| match record {
        Record::ZonePacket(sent) => sent.packet.source_client == id,
        Record::ZoneReceipt(receipt) => receipt.packet.destination_client == id,
        _ => false,
    };
    let bytes = blocking(move || {
        let (mut page, mut transactions) =
            (SlotVersions { records: Vec::new(), first: last + 1 }, 0);
        for height in (query.first..=last).rev().take(PAGE_BLOCKS_MAX) {
            let entries = api.reader.store.log.read(height)?.entries;
            (page.first, transactions) = (height, transactions + entries.len());
            let rows = entries.into_iter().flat_map(|entry| entry.rows);
            page.records.extend(rows.map(|row| row.record).filter(is_wanted));
            if page.records.len() >= VERSIONS_TARGET || transactions >= TRANSACTIONS_TARGET {
                break;
            }
        }
        Ok(codec::to_bytes(&page))
    });
    Ok(binary(bytes.await?))
}
