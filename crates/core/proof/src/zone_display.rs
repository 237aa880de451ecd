//! One-line descriptions of the rows about zones.

use crate::display::MoneyFormat;
use crate::utc::Utc;
use kanjo_types::zone::binding::{
    BindingRecord, MirrorRecord, MirrorTokenRecord, ZonePermitRecord, ZoneTotals,
};
use kanjo_types::zone::client::ClientRecord;
use kanjo_types::zone::packet::{Acknowledgement, PacketReceipt, PacketRecord, PacketStatus};
use std::fmt::{self, Formatter};

pub(crate) fn write_client(f: &mut Formatter<'_>, client: &ClientRecord) -> fmt::Result {
    let ClientRecord { id, name, peer, trust, height, in_flight, .. } = client;
    write!(f, "zone {name:?} ({id}) of chain {peer}, epoch {}, height {height}, ", trust.epoch)?;
    match client.frozen_height {
        Some(height) => write!(f, "frozen by a conflict at height {height}")?,
        None => write!(f, "trusted until {}", Utc(client.expires_ms()))?,
    }
    write!(f, ", {in_flight} in flight")
}

fn write_answer(f: &mut Formatter<'_>, acknowledgement: &Acknowledgement) -> fmt::Result {
    match acknowledgement.answer() {
        Ok(_) => f.write_str("executed"),
        Err(result) => write!(f, "refused with {}", result.code()),
    }
}

pub(crate) fn write_packet(f: &mut Formatter<'_>, sent: &PacketRecord) -> fmt::Result {
    let (packet, port) = (&sent.packet, &sent.packet.payload.destination_port);
    write!(f, "packet {} to zone {}, port {port:?}: ", packet.sequence, packet.source_client)?;
    match &sent.status {
        PacketStatus::InFlight => {
            write!(f, "in flight until {}", Utc(packet.timeout_s.saturating_mul(1_000)))
        }
        PacketStatus::Acknowledged(acknowledgement) => write_answer(f, acknowledgement),
        PacketStatus::TimedOut => f.write_str("timed out"),
    }
}

pub(crate) fn write_receipt(f: &mut Formatter<'_>, receipt: &PacketReceipt) -> fmt::Result {
    let (packet, port) = (&receipt.packet, &receipt.packet.payload.destination_port);
    write!(f, "packet {} from zone {}, ", packet.sequence, packet.destination_client)?;
    write!(f, "port {port:?}, received at {}: ", Utc(receipt.received_ms))?;
    write_answer(f, &receipt.acknowledgement)
}

pub(crate) fn write_permit(f: &mut Formatter<'_>, permit: &ZonePermitRecord) -> fmt::Result {
    let state = if permit.allowed { "allowed" } else { "not allowed" };
    write!(f, "token {} is {state} in zone {}", permit.token, permit.client)?;
    let Some(custodian) = permit.custodian else { return Ok(()) };
    write!(f, ", in at most {} contracts with custodian {custodian}", permit.contracts_max)
}

pub(crate) fn write_binding(
    f: &mut Formatter<'_>,
    binding: &BindingRecord,
    money: MoneyFormat<'_>,
) -> fmt::Result {
    let BindingRecord { client, owner, token, wallet, home, totals, .. } = binding;
    let ZoneTotals { put_in, taken_out } = totals;
    let [put_in, taken_out] = [put_in, taken_out].map(|it| money(*token, *it));
    write!(f, "wallet {wallet} of user {owner} is bound to zone {client} in token {token}")?;
    write!(f, ", home wallet {home}, {put_in} put in, {taken_out} taken out")?;
    binding.contract.map_or(Ok(()), |contract| write!(f, ", for contract {contract}"))
}

pub(crate) fn write_mirror_token(f: &mut Formatter<'_>, mirror: &MirrorTokenRecord) -> fmt::Result {
    let MirrorTokenRecord { token, client, origin, .. } = mirror;
    write!(f, "token {token} mirrors token {origin} of zone {client}")
}

pub(crate) fn write_mirror(
    f: &mut Formatter<'_>,
    mirror: &MirrorRecord,
    money: MoneyFormat<'_>,
) -> fmt::Result {
    let MirrorRecord { user, client, owner, wallet, .. } = mirror;
    write!(f, "user {user} with wallet {wallet} mirrors user {owner} of zone {client}")?;
    if mirror.suspended {
        f.write_str(", suspended")?;
    }
    let mut short = mirror.balances.iter().filter(|balance| balance.shortfall.0 > 0);
    short.try_for_each(|it| write!(f, ", short of {}", money(it.token, it.shortfall)))
}
