//! Attested batches from a foreign chain: its final block, acknowledgements and inbound packets.
//!
//! # Invariants
//! - Each packet is received once and finished once, in order, however often batches are replayed.
//! - Nothing in a packet can block those after it: what cannot be paid is recorded as refused.

use crate::ops::bridge::{bridge_posting, bridged_token, find_bridge, guest_token};
use crate::ops::contract::address::wallet_at_address;
use crate::transaction::money::Movement;
use crate::transaction::money::reason::MoveReason;
use crate::transaction::{OperationResult, Transaction};
use crate::work::{CURVE_OPERATION, OPERATION};
use kanjo_evm::bridge::{
    Acknowledgement, Batch, Domain, Head, Packet, RETURNING_PREFIX, is_attested,
};
use kanjo_types::bridge::BridgeDirection::{Inbound, Outbound};
use kanjo_types::bridge::{BridgeRecord, BridgeTransferRecord, ForeignBlock, SIGNATURE_BYTES};
use kanjo_types::invariant::guaranteed;
use kanjo_types::journal::Account::{Balance, Issuance, Reserved};
use kanjo_types::record::RowKey;
use kanjo_types::record::auxiliary::Links;
use kanjo_types::transaction::NUMBER_MAX;
use kanjo_types::{Amount, BridgeId, Hash, ResultCode, TokenId, WalletId};

/// The price of recovering the signer of an attestation.
const RECOVERY: usize = 4 * CURVE_OPERATION;
/// The number of characters of an unknown denomination that are kept.
const DENOM_CHARS_MAX: usize = 64;

/// Advances `counter` to `sequence`. Returns `false` if it has passed that already.
fn advance(counter: &mut u64, sequence: u64) -> Result<bool, ResultCode> {
    if sequence > *counter + 1 {
        return Err(ResultCode::BridgeSequence);
    }
    let is_next = sequence > *counter;
    *counter += u64::from(is_next);
    Ok(is_next)
}

fn newest_head(old: Option<ForeignBlock>, head: &Head) -> Result<ForeignBlock, ResultCode> {
    let (hash, state_root) = (Hash(head.hash.0), Hash(head.stateRoot.0));
    let new = ForeignBlock { number: head.number, hash, state_root, time_s: head.timestamp };
    match old {
        _ if new.number.max(new.time_s) > NUMBER_MAX / 1_000 => Err(ResultCode::InvalidPacket),
        Some(old) if old.number == new.number && old != new => Err(ResultCode::ForeignFork),
        Some(old) if old.number > new.number => Ok(old),
        _ => Ok(new),
    }
}

pub(super) fn relay_batch(
    tx: &mut Transaction<'_>,
    id: BridgeId,
    batch: &[u8],
    signatures: &[u8],
) -> OperationResult {
    let mut bridge = find_bridge(tx, id)?;
    let before = (bridge.head, bridge.counters);
    tx.charge_work(RECOVERY * (signatures.len() / SIGNATURE_BYTES) + batch.len())?;
    let digest = Domain::of(tx.chain(), &bridge).digest(Inbound, batch);
    if !is_attested(&bridge.signers, digest, signatures) {
        return Err(ResultCode::BadAttestation);
    }
    let batch = Batch::decode(batch).ok_or(ResultCode::InvalidPacket)?;
    bridge.head = Some(newest_head(bridge.head, &batch.head)?);
    for acknowledgement in &batch.acknowledgements {
        if advance(&mut bridge.counters.finished, acknowledgement.sequence)? {
            finish_outbound(tx, &bridge, acknowledgement)?;
        }
    }
    for packet in &batch.packets {
        if advance(&mut bridge.counters.received, packet.sequence)? {
            receive_inbound(tx, &bridge, packet);
        }
    }
    if (bridge.head, bridge.counters) != before {
        tx.put(bridge);
    }
    Ok(())
}

/// Completes an outbound transfer, or refunds it whatever the token's rules now say.
fn finish_outbound(
    tx: &mut Transaction<'_>,
    bridge: &BridgeRecord,
    acknowledgement: &Acknowledgement,
) -> OperationResult {
    let key = RowKey::bridge_transfer(bridge.id, Outbound, acknowledgement.sequence);
    let mut sent: BridgeTransferRecord = tx.get(key).cloned().ok_or(ResultCode::BridgeSequence)?;
    let result = *sent.result.insert(acknowledgement.result().ok_or(ResultCode::InvalidPacket)?);
    let (token, wallet) = guaranteed(sent.token.zip(sent.wallet), "a wallet has sent a token");
    let mut bridged = guaranteed(bridged_token(tx, bridge.id, token), "a token stays listed");
    bridged.in_flight.0 -= sent.amount.0;
    if !result.is_ok() {
        // Otherwise transfers that are bound to fail could exhaust the limit at no cost.
        bridged.outbound.used.0 = bridged.outbound.used.0.saturating_sub(sent.amount.0);
    }
    // A token of this ledger that has arrived stays in the escrow.
    let to = if result.is_ok() { bridged.guest.map(|_| Issuance) } else { Some(Balance(wallet)) };
    if let Some(to) = to {
        let posting = bridge_posting(&sent, token, (Reserved(bridge.escrow), to));
        tx.move_guaranteed(Movement::new(MoveReason::BridgeOutcome, posting));
    }
    tx.put(bridged);
    tx.put(sent);
    Ok(())
}

fn receive_inbound(tx: &mut Transaction<'_>, bridge: &BridgeRecord, packet: &Packet) {
    tx.work().add(OPERATION);
    // A malformed packet is recorded with an amount of zero, and refused for that.
    let data = packet.inbound_data().unwrap_or_default();
    let by_address = || wallet_at_address(tx, data.receiver.parse().ok()?);
    let mut transfer = BridgeTransferRecord {
        bridge: bridge.id,
        direction: Inbound,
        sequence: packet.sequence,
        links: Links::default(),
        denom: data.denom.chars().filter(char::is_ascii_graphic).take(DENOM_CHARS_MAX).collect(),
        token: token_of(tx, bridge, &data.denom),
        wallet: data.receiver.parse::<WalletId>().ok().or_else(by_address),
        address: data.sender.parse().unwrap_or_default(),
        amount: Amount(data.amount.try_into().unwrap_or_default()),
        timeout_s: packet.timeoutTimestamp.min(NUMBER_MAX / 1_000),
        result: Some(ResultCode::Ok),
    };
    if let Err(code) = tx.atomically(|tx| pay_inbound(tx, bridge, &transfer)) {
        transfer.result = Some(code);
    }
    tx.put(transfer);
}

/// Returns the token of an inbound denomination.
fn token_of(tx: &Transaction<'_>, bridge: &BridgeRecord, denom: &str) -> Option<TokenId> {
    match denom.strip_prefix(RETURNING_PREFIX) {
        Some(symbol) => {
            tx.committed().token_by_symbol(symbol).filter(|it| !bridge.guests.contains(it))
        }
        None => guest_token(tx, bridge, denom.parse().ok()?).map(|guest| guest.token),
    }
}

fn pay_inbound(
    tx: &mut Transaction<'_>,
    bridge: &BridgeRecord,
    transfer: &BridgeTransferRecord,
) -> OperationResult {
    let amount = transfer.amount;
    if tx.time_ms() / 1_000 >= transfer.timeout_s {
        return Err(ResultCode::PacketTimedOut);
    }
    if amount == Amount::ZERO {
        return Err(ResultCode::InvalidPacket);
    }
    let token = transfer.token.ok_or(ResultCode::NotBridged)?;
    let mut bridged = bridged_token(tx, bridge.id, token).ok_or(ResultCode::NotBridged)?;
    let to = transfer.wallet.filter(|to| *to != bridge.escrow);
    let to = to.ok_or(ResultCode::UnknownTargetWallet)?;
    let usage = bridged.inbound.after(amount, bridged.limits.daily, tx.time_ms());
    bridged.inbound = usage.ok_or(ResultCode::BridgeLimit)?;
    let from = if bridged.guest.is_some() {
        Issuance
    } else {
        let (_, escrow) = tx.current_state(bridge.escrow, token);
        if amount.0 > escrow.reserved.0 - bridged.in_flight.0 {
            return Err(ResultCode::EscrowExceeded);
        }
        Reserved(bridge.escrow)
    };
    tx.owner_of(to).ok_or(ResultCode::UnknownTargetWallet)?;
    let posting = bridge_posting(transfer, token, (from, Balance(to)));
    tx.move_money(Movement::new(MoveReason::BridgeInbound, posting))?;
    tx.put(bridged);
    Ok(())
}
