//! Attested batches from a foreign chain: its final block, acknowledgements and inbound packets.
//!
//! # Invariants
//! - Each packet is received once and finished once, in order, however often batches are replayed.
//! - Each head descends from the last, and each acknowledgement is of the packet that was sent.
//!   Otherwise the bridge halts.
//! - Nothing in a packet can block those after it: what cannot be paid is recorded as refused.

use crate::ops::bridge::recovery::stage_halt;
use crate::ops::bridge::{
    bridge_posting, bridged_token, find_transfer, guest_token, running_bridge, token_of_paid,
};
use crate::ops::contract::address::wallet_at_address;
use crate::transaction::money::Movement;
use crate::transaction::money::reason::MoveReason;
use crate::transaction::{OperationResult, Transaction};
use crate::work::{CURVE_OPERATION, OPERATION};
use kanjo_evm_abi::bridge::{
    Acknowledgement, Batch, Domain, Packet, RETURNING_PREFIX, is_attested,
};
use kanjo_types::bridge::BridgeDirection::{Inbound, Outbound};
use kanjo_types::bridge::{
    BridgeCounters, BridgeHaltReason, BridgeRecord, BridgeTokenRecord, BridgeTransferRecord,
    ForeignBlock, SIGNATURE_BYTES, TIMEOUT_MAX_S,
};
use kanjo_types::invariant::guaranteed;
use kanjo_types::journal::Account::{Balance, Issuance, Reserved};
use kanjo_types::journal::AccountPair;
use kanjo_types::record::auxiliary::Links;
use kanjo_types::transaction::NUMBER_MAX;
use kanjo_types::{Amount, BridgeId, ResultCode, TokenId, WalletId};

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

/// Returns whether a batch shows that the foreign chain has replaced the block `known`.
fn shows_fork(batch: &Batch, known: ForeignBlock) -> bool {
    // A batch that was attested before the bridge had a head has no ancestor.
    let blocks = [&batch.head, &batch.ancestor].into_iter().filter(|it| !it.hash.is_zero());
    blocks.map(ForeignBlock::from).any(|it| it.number == known.number && it != known)
}

fn has_news(batch: &Batch, counters: BridgeCounters) -> bool {
    batch.packets.iter().any(|it| it.sequence > counters.received)
        || batch.acknowledgements.iter().any(|it| it.sequence > counters.finished)
}

pub(super) fn relay_batch(
    tx: &mut Transaction<'_>,
    id: BridgeId,
    batch: &[u8],
    signatures: &[u8],
) -> OperationResult {
    let mut bridge = running_bridge(tx, id)?;
    let before = (bridge.head, bridge.counters);
    tx.charge_work(RECOVERY * (signatures.len() / SIGNATURE_BYTES) + batch.len())?;
    let digest = Domain::of(tx.chain(), &bridge).digest(Inbound, batch);
    if !is_attested(&bridge.signers, digest, signatures) {
        return Err(ResultCode::BadAttestation);
    }
    let batch = Batch::decode(batch).ok_or(ResultCode::InvalidPacket)?;
    let head = ForeignBlock::from(&batch.head);
    if !head.is_valid() || head.number < batch.ancestor.number {
        return Err(ResultCode::InvalidPacket);
    }
    if batch.epoch != bridge.epoch {
        return Err(ResultCode::BridgeSequence);
    }
    if bridge.head.is_some_and(|known| shows_fork(&batch, known)) {
        // The transaction succeeds, because a failed one could not record the halt.
        stage_halt(tx, bridge, BridgeHaltReason::ForeignFork);
        return Ok(());
    }
    if bridge.head.is_some_and(|known| known != head && known != (&batch.ancestor).into()) {
        // Another relayer was faster, so this batch may be of another branch.
        let is_replay = !has_news(&batch, bridge.counters);
        return if is_replay { Ok(()) } else { Err(ResultCode::BridgeSequence) };
    }
    bridge.head = Some(head);
    let mut agrees = true;
    for acknowledgement in &batch.acknowledgements {
        if advance(&mut bridge.counters.finished, acknowledgement.sequence)? {
            agrees &= finish_outbound(tx, &bridge, acknowledgement)?;
        }
    }
    if !agrees {
        stage_halt(tx, bridge, BridgeHaltReason::WrongPacket);
        return Ok(());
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

/// Completes or refunds an outbound transfer. Returns `false` on finding that the foreign chain has
/// received another packet in its place, which means that it will never be delivered.
fn finish_outbound(
    tx: &mut Transaction<'_>,
    bridge: &BridgeRecord,
    acknowledgement: &Acknowledgement,
) -> Result<bool, ResultCode> {
    let sent = find_transfer(tx, bridge.id, Outbound, acknowledgement.sequence);
    let mut sent = sent.ok_or(ResultCode::BridgeSequence)?;
    let result = acknowledgement.result().ok_or(ResultCode::InvalidPacket)?;
    let result = if acknowledgement.answers(&sent) { result } else { ResultCode::ForeignFork };
    let mut bridged = token_of_paid(tx, &sent);
    // It has a result only if it failed on a branch that the bridge has since rewound.
    let earlier = sent.result;
    if result.is_ok() {
        if earlier.is_some() && !sent.unclaimed {
            bridged.shortfall.0 = bridged.shortfall.0.saturating_add(sent.amount.0);
        } else {
            end_flight(&mut bridged, &mut sent);
            // A token of this ledger that has arrived stays in the escrow.
            if bridged.guest.is_some() {
                let accounts = AccountPair { from: Reserved(bridge.escrow), to: Issuance };
                let posting = bridge_posting(&sent, bridged.token, accounts);
                tx.move_guaranteed(Movement::new(MoveReason::BridgeOutcome, posting));
            }
        }
        sent.result = Some(result);
    } else if earlier.is_none() {
        // Otherwise transfers that are bound to fail could exhaust the limit at no cost.
        bridged.outbound.used.0 = bridged.outbound.used.0.saturating_sub(sent.amount.0);
        if tx.atomically(|tx| pay_refund(tx, bridge, &sent)).is_ok() {
            end_flight(&mut bridged, &mut sent);
        } else {
            bridged.unclaimed.0 += sent.amount.0;
            sent.unclaimed = true;
        }
        sent.result = Some(result);
    }
    sent.head = bridge.head;
    tx.put(bridged);
    tx.put(sent);
    Ok(result != ResultCode::ForeignFork || earlier == Some(result))
}

/// Records that the escrow no longer holds an outbound transfer for its sender.
fn end_flight(bridged: &mut BridgeTokenRecord, sent: &mut BridgeTransferRecord) {
    bridged.in_flight.0 -= sent.amount.0;
    if std::mem::take(&mut sent.unclaimed) {
        bridged.unclaimed.0 -= sent.amount.0;
    }
}

/// Fails if the sender's balance limit does not admit the refund, or a fork has drained the escrow.
fn pay_refund(
    tx: &mut Transaction<'_>,
    bridge: &BridgeRecord,
    sent: &BridgeTransferRecord,
) -> OperationResult {
    let (token, wallet) = guaranteed(sent.token.zip(sent.wallet), "a wallet has sent a token");
    if tx.current_state(bridge.escrow, token).1.reserved < sent.amount {
        return Err(ResultCode::EscrowExceeded);
    }
    let posting = bridge_posting(
        sent,
        token,
        AccountPair { from: Reserved(bridge.escrow), to: Balance(wallet) },
    );
    tx.move_money(Movement::new(MoveReason::BridgeRefund, posting)).map(drop)
}

pub(super) fn claim_refund(
    tx: &mut Transaction<'_>,
    id: BridgeId,
    sequence: u64,
) -> OperationResult {
    let bridge = running_bridge(tx, id)?;
    let sent = find_transfer(tx, id, Outbound, sequence).filter(|sent| sent.unclaimed);
    let mut sent = sent.ok_or(ResultCode::NothingOwed)?;
    pay_refund(tx, &bridge, &sent)?;
    let mut bridged = token_of_paid(tx, &sent);
    end_flight(&mut bridged, &mut sent);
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
        unclaimed: false,
        packet_hash: packet.hash(),
        head: bridge.head,
    };
    if !restore_erased(tx, &transfer)
        && let Err(code) = tx.atomically(|tx| pay_inbound(tx, bridge, &transfer))
    {
        transfer.result = Some(code);
    }
    tx.put(transfer);
}

/// Returns whether a deposit was paid before a fork erased it, and if so lowers the shortfall.
fn restore_erased(tx: &mut Transaction<'_>, transfer: &BridgeTransferRecord) -> bool {
    let bridged = transfer.token.and_then(|token| bridged_token(tx, transfer.bridge, token));
    let Some(mut bridged) = bridged else { return false };
    let deposit = transfer.as_erased();
    let Some(position) = bridged.erased.iter().position(|it| *it == deposit) else { return false };
    bridged.erased.remove(position);
    bridged.shortfall.0 = bridged.shortfall.0.saturating_sub(transfer.amount.0);
    tx.put(bridged);
    true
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
        if amount.0 > escrow.reserved.0.saturating_sub(bridged.in_flight.0) {
            return Err(ResultCode::EscrowExceeded);
        }
        Reserved(bridge.escrow)
    };
    tx.owner_of(to).ok_or(ResultCode::UnknownTargetWallet)?;
    let posting = bridge_posting(transfer, token, AccountPair { from, to: Balance(to) });
    tx.move_money(Movement::new(MoveReason::BridgeInbound, posting))?;
    // A repeat of a forgotten deposit times out, so it is not paid again either.
    let oldest_s = (tx.time_ms() / 1_000).saturating_sub(u64::from(TIMEOUT_MAX_S));
    bridged.erased.retain(|erased| erased.timeout_s > oldest_s);
    tx.put(bridged);
    Ok(())
}
