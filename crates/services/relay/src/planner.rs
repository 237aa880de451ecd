//! The relayer's decisions, as pure functions from the rows of both ledgers to what is submitted.
//!
//! ```text
//!  packet in flight ── has a receipt? ── yes ──────────────────────────▶ acknowledge
//!                          │ no
//!                      timed out at the receiver's header? ── yes ─────▶ time out
//!                          │ no
//!                      timed out by the receiver's clock? ── yes ──────▶ make a newer header
//!                          └ no ───────────────────────────────────────▶ receive
//! ```
//! # Invariants
//! - Nothing is planned that would change nothing, so an idle pair of ledgers stays idle.

use kanjo_api::relay::OpenPacket;
use kanjo_proof::evidence::{PacketEvidence, STEPS_MAX, Succession, VOTES_MAX};
use kanjo_proof::{RangesProof, SignedHeader};
use kanjo_types::zone::client::{ClientRecord, ClientStatus};
use kanjo_types::{ClientId, Operation, Record, codec};
use std::collections::BTreeMap;

/// A client is refreshed once this fraction of its trusting period has passed: a third.
const REFRESH_DIVISOR: u64 = 3;

/// What to do about some packets in flight. The numbers are slots.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Plan {
    /// Prove these packets to the receiver.
    pub receive: Vec<u32>,
    /// The receipts acknowledge these packets: relay them to the sender.
    pub acknowledge: Vec<u32>,
    /// The receipts show that these packets have timed out: relay them to the sender.
    pub time_out: Vec<u32>,
    /// Whether a packet has timed out, but the receiver has made no block since. Any recorded
    /// transaction makes one.
    pub needs_header: bool,
}

impl Plan {
    /// Returns whether the receipts finish at least one packet.
    #[must_use]
    pub fn finishes(&self) -> bool {
        !self.acknowledge.is_empty() || !self.time_out.is_empty()
    }
}

/// Returns the records of a proof.
pub fn records(proof: &RangesProof) -> impl Iterator<Item = &Record> {
    proof.ranges.iter().flat_map(|range| &range.rows).map(|row| &row.record)
}

/// Decides on `packets`, given a proof of the receipts in their slots and the receiver's clock.
#[must_use]
pub fn plan(packets: &[OpenPacket], receipts: &RangesProof, now_ms: u64) -> Plan {
    let received = records(receipts).filter_map(|record| match record {
        Record::ZoneReceipt(receipt) => Some((receipt.slot, receipt.packet.sequence)),
        _ => None,
    });
    let (received, mut plan) = (received.collect::<BTreeMap<_, _>>(), Plan::default());
    for packet in packets {
        match received.get(&packet.slot) {
            Some(sequence) if *sequence == packet.sequence => plan.acknowledge.push(packet.slot),
            // Another relayer has finished the packet, and its slot is in use again.
            Some(sequence) if *sequence > packet.sequence => {}
            _ if packet.is_timed_out(receipts.at.header.time_ms) => plan.time_out.push(packet.slot),
            _ if packet.is_timed_out(now_ms) => plan.needs_header = true,
            _ => plan.receive.push(packet.slot),
        }
    }
    plan
}

/// Returns the operation that brings `evidence` to the peer's `client`.
#[must_use]
pub fn relay(client: ClientId, evidence: &PacketEvidence) -> Operation {
    Operation::RelayPackets { client, evidence: codec::to_bytes(evidence) }
}

/// Returns whether `client` should get a header although no packet needs one: before it expires,
/// and as soon as its peer is in a later epoch, so that retired keys lose their power.
#[must_use]
pub fn needs_refresh(client: &ClientRecord, peer_epoch: u64, now_ms: u64) -> bool {
    let age_ms = now_ms.saturating_sub(client.updated_ms);
    let is_ageing = age_ms > client.trust.trusting_period_ms / REFRESH_DIVISOR;
    client.status(now_ms) == ClientStatus::Active && (is_ageing || peer_epoch > client.trust.epoch)
}

/// Returns whether a header is recent enough for `client` to take it and to need no refresh soon
/// after. If not, the peer must first make a block.
#[must_use]
pub fn is_recent(at: &SignedHeader, client: &ClientRecord, peer_epoch: u64, now_ms: u64) -> bool {
    let age_max_ms = client.trust.trusting_period_ms / REFRESH_DIVISOR / 2;
    at.header.height > client.trust.height
        && at.certificate.epoch >= peer_epoch
        && now_ms.saturating_sub(at.header.time_ms) <= age_max_ms
}

/// If `evidence` has more membership steps than one transaction takes, removes the first ones and
/// returns the evidence that advances a client through them.
pub fn split_succession(evidence: &mut PacketEvidence) -> Option<PacketEvidence> {
    if evidence.succession.steps.len() <= STEPS_MAX && evidence.votes() <= VOTES_MAX {
        return None;
    }
    let Succession { trusted, steps } = &mut evidence.succession;
    // The header that ends an epoch is also that epoch's header for an update.
    let mut votes = 0;
    let fitting = steps.iter().take(STEPS_MAX + 1).take_while(|step| {
        votes += step.at.certificate.votes.len();
        votes <= VOTES_MAX
    });
    let (count, at) = fitting.map(|step| &step.at).enumerate().skip(1).last()?;
    let proof = RangesProof { at: at.clone(), ranges: Vec::new() };
    let first = Succession { trusted: trusted.clone(), steps: steps.drain(..count).collect() };
    *trusted = first.newest().clone();
    Some(PacketEvidence { succession: first, proof })
}
