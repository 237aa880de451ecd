//! The tables of zones: clients, packets and their receipts, permits, bindings and mirrors.

use super::super::evm_logs::prefixed;
use super::super::keys::{KeyEncoding, KeyPart};
use super::super::values::{Kind, Value};
use super::{Cell, Column, RowTable, column, optional, table_mismatch, with_links};
use crate::error::Result;
use kanjo_types::ClientId;
use kanjo_types::record::{Record, Table};
use kanjo_types::zone::binding::SyncStatus;
use kanjo_types::zone::packet::Packet;
use kanjo_types::zone::payload::ZonePayload;

const CLIENT: KeyPart = KeyPart { column: "client", encoding: KeyEncoding::Client };
pub(super) const TOKEN: KeyPart = KeyPart { column: "token", encoding: KeyEncoding::Number32 };
const SLOT: KeyPart = KeyPart { column: "slot", encoding: KeyEncoding::Number32 };

pub(super) fn number(value: impl Into<u64>) -> Value {
    Value::Bigint(value.into())
}

pub(super) fn table(
    name: &'static str,
    table: Table,
    key: &'static [KeyPart],
    columns: impl IntoIterator<Item = Column>,
) -> RowTable {
    RowTable { name, table, key, columns: with_links(columns.into_iter().collect(), false) }
}

pub(super) fn tables() -> [RowTable; 7] {
    [clients(), packets(), receipts(), permits(), bindings(), mirror_tokens(), mirrors()]
}

fn clients() -> RowTable {
    let columns = [
        column("id", Kind::Text, of!(ZoneClient, it => Value::text(it.id))),
        column("name", Kind::Text, of!(ZoneClient, it => Value::text(&it.name))),
        column("peer", Kind::Text, of!(ZoneClient, it => Value::text(it.peer))),
        column("counterparty", Kind::Text, of!(ZoneClient, it => Value::text(it.counterparty))),
        column("trust", Kind::Text, of!(ZoneClient, it => Value::json(&it.trust))),
        column("peer_height", Kind::Bigint, of!(ZoneClient, it => number(it.height))),
        optional("expires", Kind::Time, of!(ZoneClient, it => Value::Time(it.expires_ms()))),
        optional(
            "frozen_height",
            Kind::Bigint,
            of!(ZoneClient, it => Value::option(it.frozen_height, number)),
        ),
        column("slots", Kind::Bigint, of!(ZoneClient, it => number(it.slots))),
        column("sent", Kind::Bigint, of!(ZoneClient, it => number(it.next_sequence - 1))),
        column("in_flight", Kind::Bigint, of!(ZoneClient, it => number(it.in_flight))),
        column("received", Kind::Bigint, of!(ZoneClient, it => number(it.received))),
    ];
    let key = &[KeyPart { column: "id", encoding: KeyEncoding::Client }];
    table("zone_clients", Table::ZoneClients, key, columns)
}

fn packet<'a>(cell: &'a Cell<'_>) -> Result<&'a Packet> {
    match cell.record()? {
        Record::ZonePacket(sent) => Ok(&sent.packet),
        Record::ZoneReceipt(receipt) => Ok(&receipt.packet),
        _ => Err(table_mismatch()),
    }
}

fn slot_of(cell: &Cell<'_>) -> Result<(ClientId, u32)> {
    cell.key.as_slot().ok_or_else(table_mismatch)
}

/// Returns the first columns of both packets and receipts.
fn packet_columns() -> [Column; 6] {
    [
        column("client", Kind::Text, |cell| Ok(Value::text(slot_of(cell)?.0))),
        column("slot", Kind::Bigint, |cell| Ok(number(slot_of(cell)?.1))),
        column("sequence", Kind::Bigint, |cell| Ok(number(packet(cell)?.sequence))),
        column("port", Kind::Text, |cell| Ok(Value::text(&packet(cell)?.payload.destination_port))),
        optional("payload", Kind::Text, |cell| {
            Ok(Value::option(ZonePayload::decode(&packet(cell)?.payload).as_ref(), Value::json))
        }),
        optional("timeout", Kind::Time, |cell| {
            Ok(Value::Time(packet(cell)?.timeout_s.saturating_mul(1_000)))
        }),
    ]
}

fn packets() -> RowTable {
    let columns = packet_columns().into_iter().chain([
        column("commitment", Kind::Text, of!(ZonePacket, it => Value::text(it.commitment))),
        optional("sent", Kind::Time, of!(ZonePacket, it => Value::Time(it.sent_ms))),
        column("status", Kind::Text, of!(ZonePacket, it => Value::name(&it.status))),
        optional(
            "error",
            Kind::Text,
            of!(ZonePacket, it => Value::option(it.status.error().as_ref(), Value::name)),
        ),
    ]);
    table("zone_packets", Table::ZonePackets, &[CLIENT, SLOT], columns)
}

fn receipts() -> RowTable {
    let columns = packet_columns().into_iter().chain([
        column("commitment", Kind::Text, of!(ZoneReceipt, it => Value::text(it.commitment))),
        optional("received", Kind::Time, of!(ZoneReceipt, it => Value::Time(it.received_ms))),
        column(
            "result",
            Kind::Text,
            of!(ZoneReceipt, it => Value::name(&it.acknowledgement.result)),
        ),
    ]);
    table("zone_receipts", Table::ZoneReceipts, &[CLIENT, SLOT], columns)
}

fn permits() -> RowTable {
    let columns = [
        column("client", Kind::Text, of!(ZonePermit, it => Value::text(it.client))),
        column("token", Kind::Bigint, of!(ZonePermit, it => number(it.token.0))),
        column("allowed", Kind::Boolean, of!(ZonePermit, it => Value::Boolean(it.allowed))),
        optional(
            "custodian",
            Kind::Text,
            of!(ZonePermit, it => Value::option(it.custodian, Value::text)),
        ),
        column("contracts", Kind::Bigint, of!(ZonePermit, it => number(it.contracts))),
        column("contracts_max", Kind::Bigint, of!(ZonePermit, it => number(it.contracts_max))),
    ];
    table("zone_permits", Table::ZonePermits, &[CLIENT, TOKEN], columns)
}

fn bindings() -> RowTable {
    let columns = [
        column("client", Kind::Text, of!(Binding, it => Value::text(it.client))),
        column("owner", Kind::Text, of!(Binding, it => Value::text(it.owner))),
        column("token", Kind::Bigint, of!(Binding, it => number(it.token.0))),
        column("wallet", Kind::Text, of!(Binding, it => Value::text(it.wallet))),
        column("home", Kind::Text, of!(Binding, it => Value::text(it.home))),
        column("is_bound", Kind::Boolean, of!(Binding, it => Value::Boolean(it.is_bound))),
        column("put_in_minor", Kind::Units, of!(Binding, it => Value::units(it.totals.put_in))),
        column(
            "taken_out_minor",
            Kind::Units,
            of!(Binding, it => Value::units(it.totals.taken_out)),
        ),
        column(
            "synced",
            Kind::Boolean,
            of!(Binding, it => Value::Boolean(it.status == SyncStatus::Synced)),
        ),
        optional(
            "error",
            Kind::Text,
            of!(Binding, it => Value::option(it.error.as_ref(), Value::name)),
        ),
        optional(
            "contract",
            Kind::Text,
            of!(Binding, it => Value::option(it.contract, |address| prefixed(&address.0))),
        ),
    ];
    let key = &[
        KeyPart { column: "client", encoding: KeyEncoding::ClientPrefix },
        KeyPart { column: "owner", encoding: KeyEncoding::User },
        TOKEN,
    ];
    table("zone_bindings", Table::Bindings, key, columns)
}

fn mirror_tokens() -> RowTable {
    let columns = [
        column("token", Kind::Bigint, of!(MirrorToken, it => number(it.token.0))),
        column("client", Kind::Text, of!(MirrorToken, it => Value::text(it.client))),
        column("origin", Kind::Bigint, of!(MirrorToken, it => number(it.origin.0))),
        column("wallets", Kind::Bigint, of!(MirrorToken, it => number(it.wallets))),
        column("wallets_max", Kind::Bigint, of!(MirrorToken, it => number(it.wallets_max))),
    ];
    table("mirror_tokens", Table::MirrorTokens, &[TOKEN], columns)
}

fn mirrors() -> RowTable {
    let columns = [
        column("user_id", Kind::Text, of!(Mirror, it => Value::text(it.user))),
        column("client", Kind::Text, of!(Mirror, it => Value::text(it.client))),
        column("owner", Kind::Text, of!(Mirror, it => Value::text(it.owner))),
        column("wallet", Kind::Text, of!(Mirror, it => Value::text(it.wallet))),
        column("suspended", Kind::Boolean, of!(Mirror, it => Value::Boolean(it.suspended))),
        column("balances", Kind::Text, of!(Mirror, it => Value::json(&it.balances))),
    ];
    let key = &[KeyPart { column: "user_id", encoding: KeyEncoding::User }];
    table("mirror_users", Table::Mirrors, key, columns)
}
