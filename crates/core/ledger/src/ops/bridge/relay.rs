//! Attested batches from a foreign chain: its final block, acknowledgements and inbound packets.
//!
//! # Invariants
//! - Each packet is received once and finished once, in order, however often batches are replayed.
//! - Nothing in a packet can block those after it: what cannot be paid is recorded as refused.

use super::posting;
use crate::execute::OperationResult;
use crate::execute::context::ExecutionContext;
use crate::execute::work::{CURVE_OPERATION, OPERATION};
use crate::ledger::Ledger;
use kanjo_evm::bridge::{
    Acknowledgement, Batch, Domain, Head, Packet, RETURNING_PREFIX, is_attested,
};
use kanjo_types::bridge::BridgeDirection::{Inbound, Outbound};
use kanjo_types::bridge::{BridgeRecord, BridgeTransferRecord, ForeignBlock, SIGNATURE_BYTES};
use kanjo_types::invariant::guaranteed;
use kanjo_types::journal::Account::{Balance, Issuance, Reserved};
use kanjo_types::record::auxiliary::Links;
use kanjo_types::record::{Record, RowKey, Table};
use kanjo_types::transaction::{LEDGER, NUMBER_MAX};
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

impl Ledger {
    pub(super) fn relay_batch(
        &mut self,
        ctx: &ExecutionContext<'_>,
        id: BridgeId,
        batch: &[u8],
        signatures: &[u8],
    ) -> OperationResult {
        let mut bridge = self.bridge(id)?;
        let before = (bridge.head, bridge.counters);
        self.write_set
            .work
            .charge(RECOVERY * (signatures.len() / SIGNATURE_BYTES) + batch.len())?;
        let digest = Domain::of(self.chain(), &bridge).digest(Inbound, batch);
        if !is_attested(&bridge.signers, digest, signatures) {
            return Err(ResultCode::BadAttestation);
        }
        let batch = Batch::decode(batch).ok_or(ResultCode::InvalidPacket)?;
        bridge.head = Some(newest_head(bridge.head, &batch.head)?);
        // The outcome of a packet must not depend on the relayer's quotas.
        self.write_set.author = LEDGER;
        for acknowledgement in &batch.acknowledgements {
            if advance(&mut bridge.counters.finished, acknowledgement.sequence)? {
                self.finish_outbound(ctx, &bridge, acknowledgement)?;
            }
        }
        for packet in &batch.packets {
            if advance(&mut bridge.counters.received, packet.sequence)? {
                self.receive_inbound(ctx, &bridge, packet);
            }
        }
        if (bridge.head, bridge.counters) != before {
            self.stage_auxiliary(Record::Bridge(bridge));
        }
        Ok(())
    }

    /// Completes an outbound transfer, or refunds it whatever the token's rules now say.
    fn finish_outbound(
        &mut self,
        ctx: &ExecutionContext<'_>,
        bridge: &BridgeRecord,
        acknowledgement: &Acknowledgement,
    ) -> OperationResult {
        let key = RowKey::bridge_transfer(bridge.id, Outbound, acknowledgement.sequence);
        let sent = self.auxiliary_record(Table::BridgeTransfers, key).cloned();
        let Some(Record::BridgeTransfer(mut sent)) = sent else {
            return Err(ResultCode::BridgeSequence);
        };
        let result =
            *sent.result.insert(acknowledgement.result().ok_or(ResultCode::InvalidPacket)?);
        let (token, wallet) = guaranteed(sent.token.zip(sent.wallet), "a wallet has sent a token");
        let mut bridged = guaranteed(self.bridged(bridge.id, token), "a token stays listed");
        bridged.in_flight.0 -= sent.amount.0;
        if !result.is_ok() {
            // Otherwise transfers that are bound to fail could exhaust the limit at no cost.
            bridged.outbound.used.0 = bridged.outbound.used.0.saturating_sub(sent.amount.0);
            self.unreserve(bridge.escrow, token, sent.amount);
            self.reopen(ctx, wallet);
            assert!(
                self.credit(wallet, token, sent.amount).is_ok(),
                "no balance exceeds the supply"
            );
            self.add_posting(
                ctx,
                posting(&sent, token, (Reserved(bridge.escrow), Balance(wallet))),
            );
        } else if bridged.guest.is_some() {
            self.unreserve(bridge.escrow, token, sent.amount);
            self.book_redemption(ctx, posting(&sent, token, (Reserved(bridge.escrow), Issuance)));
        }
        self.stage_auxiliary(Record::BridgeToken(bridged));
        self.stage_auxiliary(Record::BridgeTransfer(sent));
        Ok(())
    }

    fn receive_inbound(
        &mut self,
        ctx: &ExecutionContext<'_>,
        bridge: &BridgeRecord,
        packet: &Packet,
    ) {
        self.write_set.work.add(OPERATION);
        // A malformed packet is recorded with an amount of zero, and refused for that.
        let data = packet.inbound_data().unwrap_or_default();
        let by_address = || self.wallet_at_address(data.receiver.parse().ok()?);
        let mut transfer = BridgeTransferRecord {
            bridge: bridge.id,
            direction: Inbound,
            sequence: packet.sequence,
            links: Links::default(),
            denom: data
                .denom
                .chars()
                .filter(char::is_ascii_graphic)
                .take(DENOM_CHARS_MAX)
                .collect(),
            token: self.token_of(bridge, &data.denom),
            wallet: data.receiver.parse::<WalletId>().ok().or_else(by_address),
            address: data.sender.parse().unwrap_or_default(),
            amount: Amount(data.amount.try_into().unwrap_or_default()),
            timeout_s: packet.timeoutTimestamp.min(NUMBER_MAX / 1_000),
            result: Some(ResultCode::Ok),
        };
        let savepoint = self.write_set.savepoint();
        if let Err(code) = self.pay_inbound(ctx, bridge, &transfer) {
            self.write_set.rollback_to(savepoint);
            transfer.result = Some(code);
        }
        self.write_set.release(savepoint);
        self.stage_auxiliary(Record::BridgeTransfer(Box::new(transfer)));
    }

    /// Returns the token of an inbound denomination.
    fn token_of(&self, bridge: &BridgeRecord, denom: &str) -> Option<TokenId> {
        match denom.strip_prefix(RETURNING_PREFIX) {
            Some(symbol) => self.token_by_symbol(symbol).filter(|it| !bridge.guests.contains(it)),
            None => self.guest(bridge, denom.parse().ok()?).map(|guest| guest.token),
        }
    }

    fn pay_inbound(
        &mut self,
        ctx: &ExecutionContext<'_>,
        bridge: &BridgeRecord,
        transfer: &BridgeTransferRecord,
    ) -> OperationResult {
        let amount = transfer.amount;
        if ctx.time_ms() / 1_000 >= transfer.timeout_s {
            return Err(ResultCode::PacketTimedOut);
        }
        if amount == Amount::ZERO {
            return Err(ResultCode::InvalidPacket);
        }
        let token = transfer.token.ok_or(ResultCode::NotBridged)?;
        let mut bridged = self.bridged(bridge.id, token).ok_or(ResultCode::NotBridged)?;
        let to = transfer.wallet.filter(|to| *to != bridge.escrow);
        let to = to.ok_or(ResultCode::UnknownTargetWallet)?;
        let usage = bridged.inbound.after(amount, bridged.limits.daily, ctx.time_ms());
        bridged.inbound = usage.ok_or(ResultCode::BridgeLimit)?;
        let from = if bridged.guest.is_some() {
            self.issue_to(ctx, token, to, amount)?;
            Issuance
        } else {
            let (_, escrow) = self.current_state(bridge.escrow, token);
            if amount.0 > escrow.reserved.0 - bridged.in_flight.0 {
                return Err(ResultCode::EscrowExceeded);
            }
            self.unreserve(bridge.escrow, token, amount);
            self.deposit(ctx, token, to, amount)?;
            Reserved(bridge.escrow)
        };
        self.add_posting(ctx, posting(transfer, token, (from, Balance(to))));
        self.stage_auxiliary(Record::BridgeToken(bridged));
        Ok(())
    }
}
