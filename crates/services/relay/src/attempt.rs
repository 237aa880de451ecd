//! The requests of one attempt: a batch of packets, a round of syncs, or the refresh of a client.
//!
//! ```text
//!  sender ── evidence of packets ──▶ receiver ── evidence of receipts ──▶ sender
//! ```
//! An attempt can stop anywhere and be repeated by anyone, because the ledgers skip what is done.

use crate::error::Failure;
use crate::planner;
use crate::schedule::Batch;
use crate::side::Side;
use crate::status::Counters;
use crate::watchtower;
use kanjo_api::relay::{OpenPacket, SlotRuns};
use kanjo_client::EvidenceOf;
use kanjo_proof::evidence::PacketEvidence;
use kanjo_types::zone::order::{BindingId, ZoneOperation};
use kanjo_types::{Operation, protocol};

/// Submits evidence about `subject` to `host`, in several transactions if it spans many epochs.
fn deliver(subject: &Side, host: &Side, mut evidence: PacketEvidence) -> Result<(), Failure> {
    let tables = evidence.proof.ranges.iter().map(|range| range.table.protocol());
    let version = tables.max().unwrap_or(protocol::FIRST);
    watchtower::compare_before_update(subject, host, &evidence)?;
    while let Some(first_steps) = planner::split_succession(&mut evidence) {
        host.submit(planner::relay(host.client, &first_steps))?;
    }
    host.submit_as(version, planner::relay(host.client, &evidence))
}

/// Makes an idle ledger produce a block, with an update of its client that may well fail.
pub(crate) fn make_block(ledger: &Side, peer: &Side) -> Result<(), Failure> {
    match deliver(peer, ledger, peer.evidence(ledger, EvidenceOf::Header)?) {
        Err(Failure::Failed { .. }) => Ok(()),
        other => other,
    }
}

/// Fetches evidence about `subject` at a header that `host` accepts.
fn recent_evidence(
    subject: &Side,
    host: &Side,
    rows: EvidenceOf<'_>,
) -> Result<PacketEvidence, Failure> {
    let (epoch, view) = (subject.view().backlog.epoch, host.view());
    let evidence = subject.evidence(host, rows)?;
    if planner::is_recent(&evidence.proof.at, &view.backlog.client, epoch, view.now_ms()) {
        return Ok(evidence);
    }
    make_block(subject, host)?;
    subject.evidence(host, rows)
}

/// Gives the client on `host` a recent header of `subject`, with these rows.
pub(crate) fn carry(subject: &Side, host: &Side, rows: EvidenceOf<'_>) -> Result<(), Failure> {
    deliver(subject, host, recent_evidence(subject, host, rows)?)
}

/// Has `sender` put the syncs of these bindings into packets.
pub(crate) fn send_syncs(sender: &Side, bindings: Vec<BindingId>) -> Result<(), Failure> {
    let operation = Box::new(ZoneOperation::Sync { client: sender.client, bindings });
    sender.submit(Operation::Zone { operation })
}

/// The way of one direction's packets.
pub(crate) struct Route<'a> {
    pub sender: &'a Side,
    pub receiver: &'a Side,
    pub counters: &'a Counters,
}

impl Route<'_> {
    /// Takes a batch as far as it can go.
    pub(crate) fn relay(&self, batch: &Batch) -> Result<(), Failure> {
        let slots: SlotRuns = batch.packets.iter().map(|packet| packet.slot).collect();
        let survey = || {
            let receipts = self.receiver.evidence(self.sender, EvidenceOf::Receipts(&slots))?;
            let plan =
                planner::plan(&batch.packets, &receipts.proof, self.receiver.view().now_ms());
            Ok::<_, Failure>((plan, receipts))
        };
        let mut known = if batch.is_fresh { None } else { Some(survey()?) };
        // If the receiver takes no packets, those that it has taken or missed can still finish.
        let mut received = Ok(());
        if known.as_ref().is_none_or(|(plan, _)| !plan.receive.is_empty())
            && self.receiver.view().is_active()
        {
            (known, received) = (None, self.receive(&slots));
        }
        let (view, (mut plan, mut receipts)) = (self.sender.view(), known.map_or_else(survey, Ok)?);
        if !view.is_active() {
            return received;
        }
        let is_recent =
            planner::is_recent(&receipts.proof.at, &view.backlog.client, 0, view.now_ms());
        if plan.needs_header || plan.finishes() && !is_recent {
            make_block(self.receiver, self.sender)?;
            (plan, receipts) = survey()?;
        }
        if plan.finishes() {
            deliver(self.receiver, self.sender, receipts)?;
            self.counters.acknowledgements.inc_by(plan.acknowledge.len() as u64);
            self.counters.timeouts.inc_by(plan.time_out.len() as u64);
        }
        received
    }

    fn receive(&self, slots: &SlotRuns) -> Result<(), Failure> {
        let evidence = recent_evidence(self.sender, self.receiver, EvidenceOf::Packets(slots))?;
        let count = planner::records(&evidence.proof).filter_map(OpenPacket::of).count();
        if count > 0 {
            deliver(self.sender, self.receiver, evidence)?;
            self.counters.packets.inc_by(count as u64);
        }
        Ok(())
    }
}
