//! The entry points of zone money: its operations, and the packets of its two ports.

use crate::execute::OperationResult;
use crate::execute::context::ExecutionContext;
use crate::execute::work::OPERATION;
use crate::ledger::Ledger;
use kanjo_types::invariant::guaranteed;
use kanjo_types::outcome::ResultCode;
use kanjo_types::zone::order::ZoneOperation;
use kanjo_types::zone::packet::{Packet, PacketRecord};
use kanjo_types::zone::payload::{
    ORDER_PORT, OrderOutcome, SYNC_ACKNOWLEDGEMENT, SYNC_PORT, ZonePayload,
};
use kanjo_types::{OrderId, codec};

impl Ledger {
    pub(crate) fn apply_zone(
        &mut self,
        ctx: &ExecutionContext<'_>,
        operation: &ZoneOperation,
    ) -> OperationResult {
        match *operation {
            ZoneOperation::Allow { client, token, allowed } => {
                self.allow_zone(ctx, client, token, allowed)
            }
            ZoneOperation::Bind { client, token, home } => self.bind(ctx, client, token, home),
            ZoneOperation::Charge { client, token, owner, amount } => {
                self.charge_zone(ctx, (client, owner, token), amount)
            }
            ZoneOperation::Recall { client, token, owner, amount } => {
                self.recall(ctx, (client, owner, token), amount)
            }
            ZoneOperation::Sync { client, ref bindings } => self.send_syncs(ctx, client, bindings),
            ZoneOperation::MirrorToken {
                client,
                origin,
                ref symbol,
                ref name,
                decimals,
                wallets_max,
            } => self.create_mirror_token(
                ctx,
                (client, origin),
                (symbol, name, decimals),
                wallets_max,
            ),
            ZoneOperation::Order { .. } => {
                self.accept_order(ctx, OrderId::derive(ctx.id, ctx.number, 0), operation)
            }
        }
    }

    /// Executes a packet of a peer, and returns the data of its acknowledgement.
    pub(super) fn on_receive(
        &mut self,
        ctx: &ExecutionContext<'_>,
        packet: &Packet,
    ) -> Result<Vec<u8>, ResultCode> {
        let client = packet.destination_client;
        if ![SYNC_PORT, ORDER_PORT].contains(&packet.payload.destination_port.as_str()) {
            return Err(ResultCode::UnknownPort);
        }
        match ZonePayload::decode(&packet.payload).ok_or(ResultCode::InvalidPacket)? {
            ZonePayload::Sync(sync) => {
                self.receive_sync(ctx, client, packet.sequence, &sync)?;
                Ok(SYNC_ACKNOWLEDGEMENT.to_vec())
            }
            ZonePayload::Order(order) => {
                Ok(codec::to_bytes(&self.settle_order(ctx, client, &order)?))
            }
        }
    }

    /// Finishes one of this ledger's packets, which was just acknowledged or timed out.
    pub(super) fn on_finish(&mut self, ctx: &ExecutionContext<'_>, sent: &PacketRecord) {
        let Packet { source_client, sequence, ref payload, .. } = sent.packet;
        match guaranteed(ZonePayload::decode(payload), "this ledger encoded the payload") {
            ZonePayload::Sync(sync) => {
                self.finish_sync(ctx, (source_client, sequence), &sync, sent.status.error());
            }
            ZonePayload::Order(order) => {
                let held = guaranteed(sent.reservation(), "an order has a reservation");
                self.write_set.work.add(OPERATION * held.goods.len());
                let outcome = guaranteed(order.outcome(&sent.status), "the packet is finished");
                self.publish_outcome(order.id, outcome);
                match outcome {
                    OrderOutcome::Settled { fee } => self.deliver_order(ctx, (&order, &held), fee),
                    OrderOutcome::Refused(_) => self.return_order(ctx, (&order, &held)),
                }
            }
        }
    }
}
