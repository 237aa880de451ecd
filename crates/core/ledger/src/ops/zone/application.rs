//! The entry points of zone money: its operations, and the packets of its two ports.

use crate::ops::contract::host::publish_outcome;
use crate::ops::zone::binding::{allow_zone, bind, charge_zone, recall, unbind};
use crate::ops::zone::custody::allow_contracts;
use crate::ops::zone::mirror::{create_mirror_token, receive_sync};
use crate::ops::zone::order::{accept_order, deliver_order, return_order};
use crate::ops::zone::settlement::settle_order;
use crate::ops::zone::sync::{finish_sync, send_syncs};
use crate::transaction::rows::TokenDescription;
use crate::transaction::{OperationResult, Transaction};
use crate::work::OPERATION;
use kanjo_types::invariant::guaranteed;
use kanjo_types::outcome::ResultCode;
use kanjo_types::zone::order::ZoneOperation;
use kanjo_types::zone::packet::{Packet, PacketRecord};
use kanjo_types::zone::payload::{
    ORDER_PORT, OrderOutcome, SYNC_ACKNOWLEDGEMENT, SYNC_PORT, ZonePayload,
};
use kanjo_types::{OrderId, codec};

pub(crate) fn apply_zone(tx: &mut Transaction<'_>, operation: &ZoneOperation) -> OperationResult {
    match *operation {
        ZoneOperation::Allow { client, token, allowed } => allow_zone(tx, client, token, allowed),
        ZoneOperation::AllowContracts { client, token, custodian, contracts_max } => {
            allow_contracts(tx, client, token, custodian, contracts_max)
        }
        ZoneOperation::Bind { client, token, home } => bind(tx, client, token, home),
        ZoneOperation::Charge { client, token, owner, amount } => {
            charge_zone(tx, client, owner, token, amount)
        }
        ZoneOperation::Recall { client, token, owner, amount } => {
            recall(tx, client, owner, token, amount)
        }
        ZoneOperation::Unbind { client, token, owner } => unbind(tx, client, owner, token),
        ZoneOperation::Sync { client, ref bindings } => send_syncs(tx, client, bindings),
        ZoneOperation::MirrorToken {
            client,
            origin,
            ref symbol,
            ref name,
            decimals,
            wallets_max,
        } => {
            let description = TokenDescription { symbol, name, decimals };
            create_mirror_token(tx, client, origin, description, wallets_max)
        }
        ZoneOperation::Order { .. } => {
            accept_order(tx, OrderId::derive(tx.id(), tx.operation(), 0), operation, None)
        }
    }
}

/// Executes a packet of a peer, and returns the data of its acknowledgement.
pub(super) fn on_receive(tx: &mut Transaction<'_>, packet: &Packet) -> Result<Vec<u8>, ResultCode> {
    let client = packet.destination_client;
    if ![SYNC_PORT, ORDER_PORT].contains(&packet.payload.destination_port.as_str()) {
        return Err(ResultCode::UnknownPort);
    }
    match ZonePayload::decode(&packet.payload).ok_or(ResultCode::InvalidPacket)? {
        ZonePayload::Sync(sync) => {
            receive_sync(tx, client, packet.sequence, &sync)?;
            Ok(SYNC_ACKNOWLEDGEMENT.to_vec())
        }
        ZonePayload::Order(order) => Ok(codec::to_bytes(&settle_order(tx, client, &order)?)),
    }
}

/// Finishes one of this ledger's packets, which was just acknowledged or timed out.
pub(super) fn on_finish(tx: &mut Transaction<'_>, sent: &PacketRecord) {
    let Packet { source_client, sequence, ref payload, .. } = sent.packet;
    match guaranteed(ZonePayload::decode(payload), "this ledger encoded the payload") {
        ZonePayload::Sync(sync) => {
            finish_sync(tx, source_client, sequence, &sync, sent.status.error());
        }
        ZonePayload::Order(order) => {
            let held = guaranteed(sent.reservation(), "an order has a reservation");
            tx.work().add(OPERATION * held.goods.len());
            let outcome = guaranteed(order.outcome(&sent.status), "the packet is finished");
            publish_outcome(tx, order.id, outcome);
            match outcome {
                OrderOutcome::Settled { fee } => deliver_order(tx, &order, &held, fee),
                OrderOutcome::Refused(_) => return_order(tx, &order, &held),
            }
        }
    }
}
