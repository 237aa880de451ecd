//! Applies what another ledger has certified about a channel: its side of it, and its packets.
//!
//! # Invariants
//! - Each message is applied once, and in order. Evidence can be repeated, old or incomplete.
//! - An acknowledgement counts only once every message before it is applied. A credit that comes
//!   back is therefore still in its packet.
//! - If either ledger has lost blocks on which the other has acted, the channel halts before it
//!   applies or drops anything that follows them.
//! - No row of the other ledger makes the transaction fail. What exceeds its budget, or must wait,
//!   is left for a later one.

use crate::ops::crossing::credit::{receive_credit, take_back};
use crate::ops::crossing::rules::adopt_rules;
use crate::ops::money::returns::{copy_returns, undo_refund};
use crate::ops::zone::packet::can_relay_more;
use crate::transaction::{OperationResult, Transaction};
use crate::work::{OPERATION, ROW_SCANNED};
use kanjo_proof::ranges::ProvenRange;
use kanjo_types::crossing::{
    ChannelPacketRecord, ChannelRecord, Halt, Message, OldestPacket, Stream,
};
use kanjo_types::invariant::guaranteed;
use kanjo_types::outcome::ResultCode;
use kanjo_types::record::{AuxiliaryRecord, RowKey, Table};
use kanjo_types::zone::client::ClientRecord;
use kanjo_types::{Amount, Hash};

/// Why a channel applies no further message in this transaction.
pub(super) enum Stop {
    /// A later transaction may go on.
    Wait,
    Halt(Halt),
}

pub(super) const INVALID: Stop = Stop::Halt(Halt::InvalidMessage);

fn rows_of<'r, R: AuxiliaryRecord + 'r>(range: &'r ProvenRange) -> impl Iterator<Item = &'r R> {
    range.rows.iter().filter_map(|row| R::from_record(&row.record))
}

/// Handles the other ledger's `channels` at a header with the time `time_ms`. `next` is the range
/// after them, which may have their packets.
pub(crate) fn receive_channels(
    tx: &mut Transaction<'_>,
    client: &ClientRecord,
    (channels, next): (&ProvenRange, Option<&ProvenRange>),
    time_ms: u64,
) -> OperationResult {
    for peer in rows_of::<ChannelRecord>(channels) {
        let scanned = tx.committed().count(Table::Channels) + next.map_or(0, |it| it.rows.len());
        tx.charge_work(ROW_SCANNED * scanned)?;
        if peer.client != client.counterparty {
            return Err(ResultCode::WrongZone);
        }
        let is_own = |it: &&ChannelRecord| (it.client, it.currency) == (client.id, peer.currency);
        let Some(before) = tx.committed().channels().find(is_own) else { continue };
        let is_repeat = tx.is_staged((Table::Channels, RowKey::channel(before.token, client.id)));
        if before.halt.is_some() || time_ms < before.peer_time_ms || is_repeat {
            continue;
        }
        let packets = next.into_iter().flat_map(rows_of::<ChannelPacketRecord>);
        let packets = packets.filter(|it| (it.client, it.token) == (peer.client, peer.token));
        let mut channel = before.clone();
        let followed = compare(tx, &channel, peer, time_ms)
            .map_err(Stop::Halt)
            .and_then(|()| apply_packets(tx, &mut channel, packets));
        match followed {
            Err(Stop::Halt(halt)) => channel.halt = Some(halt),
            _ if channel.received.messages == peer.sent.messages => {
                acknowledge(tx, &mut channel, peer.received.messages);
            }
            _ => {}
        }
        if channel != *before {
            tx.put(ChannelRecord { peer_time_ms: time_ms, ..channel });
        }
    }
    Ok(())
}

/// Returns the committed packet that has the message with this number. That of an acknowledged
/// message may be retired, and a later packet is then returned in its place.
pub(super) fn packet_with<'a>(
    tx: &Transaction<'a>,
    channel: &ChannelRecord,
    number: u64,
) -> Option<&'a ChannelPacketRecord> {
    let key = |last| RowKey::channel_packet(channel.client, channel.token, last);
    let first = tx.committed().range(Table::ChannelPackets, key(number), key(u64::MAX)).next();
    ChannelPacketRecord::from_record(&first?.record)
}

/// Checks that both sides of a channel belong to one history.
fn compare(
    tx: &Transaction<'_>,
    own: &ChannelRecord,
    peer: &ChannelRecord,
    time_ms: u64,
) -> Result<(), Halt> {
    let Stream { messages: applied, hash, .. } = peer.received;
    let own_hash = match applied.cmp(&own.acknowledged.messages) {
        std::cmp::Ordering::Less => Some(hash),
        std::cmp::Ordering::Equal => Some(own.acknowledged.hash),
        std::cmp::Ordering::Greater => packet_with(tx, own, applied).map(|packet| packet.hash),
    };
    if own_hash != Some(hash) || peer.acknowledged.messages > own.received.messages {
        return Err(Halt::LostBlocks);
    }
    // Counts can be behind only at a header that is not newer than all that were used.
    let is_behind =
        peer.sent.messages < own.received.messages || applied < own.acknowledged.messages;
    let differs =
        peer.sent.messages == own.received.messages && peer.sent.hash != own.received.hash;
    if differs || (is_behind && time_ms > own.peer_time_ms) {
        return Err(Halt::PeerLostBlocks);
    }
    Ok(())
}

fn apply_packets<'p>(
    tx: &mut Transaction<'_>,
    channel: &mut ChannelRecord,
    packets: impl Iterator<Item = &'p ChannelPacketRecord>,
) -> Result<(), Stop> {
    for packet in packets {
        let (earlier, applied) = (packet.earlier().ok_or(INVALID)?, channel.received.messages);
        if packet.last <= applied {
            continue;
        }
        if earlier > applied {
            return Err(Stop::Wait);
        }
        let expected = if earlier == applied { packet.follows } else { packet.hash };
        if expected != channel.received.hash {
            return Err(Stop::Halt(Halt::PeerLostBlocks));
        }
        for number in applied + 1..=packet.last {
            let message = guaranteed(packet.message(number), "a packet has its messages");
            apply_message(tx, channel, number, message)?;
            (channel.received.messages, channel.received.hash) = (number, packet.hash);
            // A policy applies from the next transaction, and the messages after it are under it.
            if matches!(message, Message::Rules(_)) {
                return Err(Stop::Wait);
            }
        }
    }
    Ok(())
}

/// Applies a message, or changes nothing that has an effect.
fn apply_message(
    tx: &mut Transaction<'_>,
    channel: &mut ChannelRecord,
    number: u64,
    message: &Message,
) -> Result<(), Stop> {
    let lacks_rules = tx.channel_home(channel.token).is_some_and(|it| it.rules == Hash::ZERO);
    if !can_relay_more(tx) || (lacks_rules && !matches!(message, Message::Rules(_))) {
        return Err(Stop::Wait);
    }
    tx.work().add(OPERATION);
    match message {
        Message::Credit(credit) => receive_credit(tx, channel, number, credit)?,
        Message::Return { number, result, .. } => take_back(tx, channel, *number, *result)?,
        Message::Returns { payment, record } => copy_returns(tx, channel, *payment, record),
        Message::RefundReversed { payment, amount } => undo_refund(tx, channel, *payment, *amount),
        Message::Rules(rules) if channel.leads_home() => {
            let users = tx.atomically(|tx| adopt_rules(tx, channel, rules)).or(Err(INVALID))?;
            (channel.rules, channel.users) = (rules.digest(), users);
        }
        Message::CreditOutstanding { amount } if channel.currency.home == tx.chain() => {
            channel.credit = *amount;
        }
        Message::Rules(_) | Message::CreditOutstanding { .. } => return Err(INVALID),
    }
    Ok(())
}

/// Empties the packets of which the other ledger has applied all messages, up to `applied`.
fn acknowledge(tx: &mut Transaction<'_>, channel: &mut ChannelRecord, applied: u64) {
    loop {
        let next = packet_with(tx, channel, channel.acknowledged.messages + 1);
        channel.oldest = next.map(|it| OldestPacket { height: it.height, time_ms: it.time_ms });
        let Some(packet) = next.filter(|it| it.last <= applied && can_relay_more(tx)) else {
            return;
        };
        let amount = Amount(channel.acknowledged.amount.0.wrapping_add(packet.amount().0));
        channel.acknowledged = Stream { messages: packet.last, hash: packet.hash, amount };
        tx.work().add(ROW_SCANNED * packet.messages.len());
        tx.put(ChannelPacketRecord { messages: Vec::new(), ..*packet });
    }
}
