//! The life of a packet. Every step after the first rests on rows of the peer at one header.
//!
//! ```text
//!  sender                                            receiver
//!  send_packet: slot is in flight ── its row ──────► on_receive, once and before the timeout
//!  on_finish: acknowledged ◄──────── its receipt ─── the slot's receipt
//!  on_finish: timed out ◄─────────── no receipt at a header that has reached the timeout
//! ```
//! # Invariants
//! - A packet is finished once: only a packet in flight can be, and that ends its flight.
//! - A packet that timed out is never received, because the receiver's time does not go back.
//! - A relayer can only delay. Applications run without its signature or its quotas, and running
//!   out of work never becomes a refusal of the packet.
//! - No row of a peer can make a relaying transaction fail. What is already handled or cannot be
//!   recorded is skipped, and what exceeds the budget is left for the next transaction.

use crate::ops::crossing::receive::receive_channels;
use crate::ops::zone::application::{on_finish, on_receive};
use crate::ops::zone::client::{active_client, change_client, find_client, follow_peer};
use crate::transaction::cost::WEIGHT_MAX;
use crate::transaction::{OperationResult, Transaction};
use crate::work::{OPERATION, ROW_SCANNED};
use kanjo_expression::TRANSACTION_WORK_MAX;
use kanjo_proof::evidence::PacketEvidence;
use kanjo_proof::ranges::ProvenRange;
use kanjo_types::outcome::ResultCode;
use kanjo_types::record::auxiliary::Links;
use kanjo_types::record::{Record, RowKey, Table};
use kanjo_types::transaction::{LEDGER, NUMBER_MAX};
use kanjo_types::zone::client::{ClientRecord, SLOTS_MAX};
use kanjo_types::zone::packet::{
    Acknowledgement, PAYLOAD_BYTES_MAX, Packet, PacketReceipt, PacketRecord, PacketStatus, Payload,
    acknowledgement_commitment,
};
use kanjo_types::{ClientId, UserId, codec};
use std::ops::RangeInclusive;

/// The work after which a transaction handles no further packet. The rest covers any one packet.
const RELAY_WORK_MAX: u64 = TRANSACTION_WORK_MAX / 4 * 3;
/// The same limit for the weight of its rows.
const RELAY_WEIGHT_MAX: usize = WEIGHT_MAX / 2;
/// The fewest slots that a client cycles through.
const RING_MIN: u32 = 64;
/// The largest encoded payload that the receipt of a refused packet keeps, in bytes. It limits the
/// memory that a corrupt peer can occupy, and exceeds every order and sync of an honest one.
const REFUSED_PAYLOAD_BYTES_MAX: usize = 1_024;

/// A packet that an application wants sent.
pub(crate) struct OutgoingPacket {
    pub payload: Payload,
    /// What the application needs to finish the packet.
    pub context: Vec<u8>,
    /// How long the receiver has to take it, in seconds.
    pub lifetime_s: u64,
    /// The signer who is charged a hold while it is in flight, or [`LEDGER`].
    pub sender: UserId,
}

/// Returns the slots that a range of the peer's rows covers, if they belong to its client of us.
fn slots_of(range: &ProvenRange, counterparty: ClientId) -> Option<RangeInclusive<u32>> {
    let slot = |key: RowKey| key.as_slot().filter(|(client, _)| *client == counterparty);
    let is_of_slots = matches!(range.table, Table::ZonePackets | Table::ZoneReceipts);
    is_of_slots.then_some(slot(range.from)?.1..=slot(range.to)?.1)
}

/// Returns a received packet as its receipt stores it.
fn as_recorded(packet: &Packet, result: ResultCode) -> Packet {
    let keeps_payload = match result {
        ResultCode::Ok => true,
        ResultCode::InvalidPacket => false,
        _ => codec::length(&packet.payload) <= REFUSED_PAYLOAD_BYTES_MAX,
    };
    let payload = if keeps_payload { packet.payload.clone() } else { Payload::default() };
    Packet { payload, ..*packet }
}

/// Returns how a packet in flight ended, given the receipt in its slot at the peer's `time_ms`.
fn outcome(sent: &Packet, receipt: Option<&PacketReceipt>, time_ms: u64) -> Option<PacketStatus> {
    let Some(receipt) = receipt.filter(|receipt| receipt.packet.sequence >= sent.sequence) else {
        return sent.is_timed_out(time_ms).then_some(PacketStatus::TimedOut);
    };
    let answer = match receipt.acknowledgement.answer() {
        // An honest peer cannot have a later packet of this slot, so nothing is known of this one.
        _ if receipt.packet.sequence > sent.sequence => return None,
        Ok(_) if receipt.packet != *sent => Err(ResultCode::InvalidPacket),
        Ok(value) if value.len() > PAYLOAD_BYTES_MAX => Ok(Vec::new()),
        answer => answer.map(<[u8]>::to_vec),
    };
    Some(PacketStatus::Acknowledged(Acknowledgement::new(answer)))
}

fn packet_in<'t>(tx: &'t Transaction<'_>, client: ClientId, slot: u32) -> Option<&'t PacketRecord> {
    tx.get(RowKey::slot(client, slot))
}

/// Returns the next free slot. A client cycles through twice as many slots as it has packets in
/// flight, so the search is short and the rows are few, whatever its limit.
fn free_slot(tx: &Transaction<'_>, client: &ClientRecord) -> Result<u32, ResultCode> {
    if client.in_flight >= client.slots {
        return Err(ResultCode::ZoneBusy);
    }
    let ring = (2 * client.in_flight).max(RING_MIN).min(client.slots);
    let start = client.next_slot.min(ring);
    for slot in (start..ring).chain(0..start).chain(ring..client.slots) {
        tx.charge_work(ROW_SCANNED)?;
        // A transaction records one version of a row, which must be the packet's outcome.
        let key = (Table::ZonePackets, RowKey::slot(client.id, slot));
        if !tx.is_staged(key)
            && !packet_in(tx, client.id, slot).is_some_and(PacketRecord::is_in_flight)
        {
            return Ok(slot);
        }
    }
    Err(ResultCode::ZoneBusy)
}

/// Puts a packet into a free slot of an active client, and returns its sequence. Changes
/// nothing if it fails.
pub(crate) fn send_packet(
    tx: &mut Transaction<'_>,
    id: ClientId,
    outgoing: OutgoingPacket,
) -> Result<u64, ResultCode> {
    let OutgoingPacket { payload, context, lifetime_s, sender } = outgoing;
    let client = active_client(tx, id)?;
    if !payload.is_valid() {
        return Err(ResultCode::InvalidPacket);
    }
    let (slot, sequence) = (free_slot(tx, client)?, client.next_sequence);
    let packet = Packet {
        sequence,
        source_client: id,
        destination_client: client.counterparty,
        timeout_s: tx.time_ms() / 1_000 + lifetime_s,
        payload,
    };
    change_client(tx, id, |client| {
        client.next_sequence += 1;
        client.in_flight += 1;
        client.next_slot = slot + 1;
        client.slots_used = client.slots_used.max(slot + 1);
    });
    tx.work().add(OPERATION);
    tx.put(PacketRecord {
        commitment: packet.commitment(),
        packet,
        slot,
        links: Links::default(),
        sender,
        context,
        sent_height: tx.block().height,
        sent_ms: tx.time_ms(),
        finished_height: None,
        status: PacketStatus::InFlight,
    });
    Ok(sequence)
}

/// Updates a client from evidence that is known to be consistent, and handles all its rows.
pub(crate) fn relay_packets(
    tx: &mut Transaction<'_>,
    id: ClientId,
    evidence: &[u8],
) -> OperationResult {
    let evidence: PacketEvidence = codec::from_bytes(evidence).or(Err(ResultCode::WrongZone))?;
    if !follow_peer(tx, id, &evidence)? {
        return Ok(());
    }
    let (client, proof) = (find_client(tx, id)?.clone(), &evidence.proof);
    let (mut ranges, time_ms) = (proof.ranges.iter().peekable(), proof.at.header.time_ms);
    tx.on_behalf_of(LEDGER, |tx| {
        while let Some(range) = ranges.next() {
            if range.table == Table::Channels {
                let packets = ranges.next_if(|next| next.table == Table::ChannelPackets);
                receive_channels(tx, &client, (range, packets), time_ms)?;
                continue;
            }
            let slots = slots_of(range, client.counterparty).ok_or(ResultCode::WrongZone)?;
            if range.table == Table::ZoneReceipts {
                finish_packets(tx, id, range, slots, time_ms)?;
                continue;
            }
            for row in &range.rows {
                if let (Record::ZonePacket(sent), true) = (&row.record, can_relay_more(tx)) {
                    receive_packet(tx, id, sent)?;
                }
            }
        }
        Ok(())
    })
}

pub(crate) fn can_relay_more(tx: &Transaction<'_>) -> bool {
    tx.work().spent() < RELAY_WORK_MAX && tx.writes.weight < RELAY_WEIGHT_MAX
}

/// Executes a packet of the peer, unless it is not new or has timed out.
fn receive_packet(tx: &mut Transaction<'_>, id: ClientId, sent: &PacketRecord) -> OperationResult {
    let PacketRecord { packet, slot, .. } = sent;
    tx.work().add(ROW_SCANNED);
    let last = match tx.auxiliary_record(Table::ZoneReceipts, RowKey::slot(id, *slot)) {
        Some(Record::ZoneReceipt(receipt)) => receipt.packet.sequence,
        _ => 0,
    };
    let can_be_recorded = packet.destination_client == id
        && *slot < SLOTS_MAX
        && packet.sequence.max(packet.timeout_s) <= NUMBER_MAX;
    let is_due = sent.is_in_flight() && !packet.is_timed_out(tx.time_ms());
    if !can_be_recorded || !is_due || packet.sequence <= last {
        return Ok(());
    }
    tx.work().add(2 * OPERATION);
    let answer = if packet.payload.is_valid() && packet.commitment() == sent.commitment {
        tx.atomically(|tx| on_receive(tx, packet))
    } else {
        Err(ResultCode::InvalidPacket)
    };
    // The application's failure must not depend on what else the relayer has put here.
    tx.work().check()?;
    let acknowledgement = Acknowledgement::new(answer);
    change_client(tx, id, |client| client.received += 1);
    tx.put(PacketReceipt {
        packet: as_recorded(packet, acknowledgement.result),
        slot: *slot,
        links: Links::default(),
        commitment: acknowledgement_commitment(&acknowledgement.value),
        acknowledgement,
        received_height: tx.block().height,
        received_ms: tx.time_ms(),
    });
    Ok(())
}

/// Finishes the packets in `slots` whose outcome the peer's receipts at `time_ms` decide.
fn finish_packets(
    tx: &mut Transaction<'_>,
    id: ClientId,
    receipts: &ProvenRange,
    slots: RangeInclusive<u32>,
    time_ms: u64,
) -> OperationResult {
    let receipts = receipts.rows.iter().filter_map(|row| match &row.record {
        Record::ZoneReceipt(receipt) => Some(receipt.as_ref()),
        _ => None,
    });
    let (mut receipts, used) = (receipts.peekable(), find_client(tx, id)?.slots_used);
    for slot in slots.take_while(|slot| *slot < used) {
        if !can_relay_more(tx) {
            break;
        }
        tx.work().add(ROW_SCANNED);
        let receipt = receipts.next_if(|receipt| receipt.slot == slot);
        let sent = packet_in(tx, id, slot).filter(|sent| sent.is_in_flight());
        let Some(sent) = sent else { continue };
        let Some(status) = outcome(&sent.packet, receipt, time_ms) else { continue };
        let finished_height = Some(tx.block().height);
        let finished = PacketRecord { status, finished_height, ..sent.clone() };
        tx.work().add(OPERATION);
        change_client(tx, id, |client| client.in_flight -= 1);
        tx.put(finished.clone());
        on_finish(tx, &finished);
    }
    Ok(())
}
