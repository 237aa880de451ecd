//! The orders that were in flight during a part of a check.
//!
//! The counters of the business zone's client give their number, so the list is provably complete
//! without reading every slot. A slot that has been reused is followed back through its hash links.

use super::CheckError;
use super::reader::Reader;
use kanjo_api::relay::{EVIDENCE_RUNS_MAX, SlotRuns};
use kanjo_types::record::RowKey;
use kanjo_types::zone::client::SLOTS_MAX;
use kanjo_types::zone::order::BindingId;
use kanjo_types::zone::packet::{PacketReceipt, PacketRecord};
use kanjo_types::zone::payload::{OrderOutcome, OrderPayload, ZonePayload};
use kanjo_types::{Record, SignedAmount, Table};
use std::collections::BTreeMap;

/// Maximum number of slots in one proof.
const SLOTS_PER_PROOF: usize = 1_024;

/// What a settled order did to one zone wallet.
pub(super) struct Movement {
    pub binding: BindingId,
    pub change: SignedAmount,
    /// The height at which the financial zone paid.
    pub settled_height: u64,
    /// The height at which the business zone learnt of it.
    pub delivered_height: Option<u64>,
}

/// The orders that were in flight at one height of the business zone, or were sent from then until
/// a later one.
pub(super) struct Window {
    height: u64,
    /// The sequence of the first packet that was sent after `height`.
    first_sequence: u64,
    in_flight: u32,
}

impl Window {
    /// Starts a window, and returns it with its first height.
    pub(super) fn open(business: &mut Reader<'_>) -> Result<(Self, u64), CheckError> {
        let (client, height) = business.client_record()?;
        let (first_sequence, in_flight) = (client.next_sequence, client.in_flight);
        Ok((Self { height, first_sequence, in_flight }, height))
    }

    /// Ends the window, and returns the movements of its orders that are settled by now.
    pub(super) fn close(
        self,
        financial: &mut Reader<'_>,
        business: &mut Reader<'_>,
    ) -> Result<Vec<Movement>, CheckError> {
        let mut packets = self.packets(business)?;
        // If the financial zone has paid one of the others, that is a discrepancy.
        packets.retain(|_, sent| sent.status.error().is_none());
        let mut movements = Vec::new();
        for receipt in receipts(financial, &packets)? {
            let Some(sent) = packets.get(&receipt.packet.sequence) else { continue };
            let (settled_height, delivered_height) =
                (receipt.received_height, sent.finished_height);
            movements.extend(changes(&receipt).into_iter().flatten().map(|(binding, change)| {
                Movement { binding, change, settled_height, delivered_height }
            }));
        }
        Ok(movements)
    }

    /// Returns the newest version of each packet.
    fn packets(&self, business: &mut Reader<'_>) -> Result<Packets, CheckError> {
        let (end, _) = business.client_record()?;
        let sent = end.next_sequence.saturating_sub(self.first_sequence);
        let expected = sent.saturating_add(u64::from(self.in_flight));
        let is_complete = |found: &Packets| found.len() as u64 >= expected;
        // Returns whether an earlier packet of the slot can belong to the window.
        let visit = |found: &mut Packets, record: &Record| {
            let Record::ZonePacket(row) = record else { return false };
            let was_open = row.finished_height.is_none_or(|height| height > self.height);
            if was_open && row.packet.sequence < end.next_sequence {
                found.entry(row.packet.sequence).or_insert_with(|| (**row).clone());
            }
            row.packet.sequence >= self.first_sequence
        };
        let (mut found, mut reused) = (Packets::new(), Vec::new());
        // Senders prefer low slots.
        for first in (0..end.slots_used.min(SLOTS_MAX)).step_by(SLOTS_PER_PROOF) {
            if !is_complete(&found) {
                let slots = (first..).take(SLOTS_PER_PROOF).collect();
                let rows = read_slots(business, Table::ZonePackets, slots)?;
                reused.extend(rows.into_iter().filter(|row| visit(&mut found, row)));
            }
        }
        let mut history = business.history(self.height + 1);
        while let Some(row) = reused.pop().filter(|_| !is_complete(&found)) {
            reused.extend(history.before(&row)?.filter(|row| visit(&mut found, row)));
        }
        if found.len() as u64 != expected {
            let problem = format!("it shows {} of {expected} recent packets", found.len());
            return Err(business.untrusted(problem));
        }
        Ok(found)
    }
}

/// Packets by sequence.
type Packets = BTreeMap<u64, PacketRecord>;

fn read_slots(
    ledger: &mut Reader<'_>,
    table: Table,
    slots: SlotRuns,
) -> Result<Vec<Record>, CheckError> {
    let key = |slot: &u32| RowKey::slot(ledger.client, *slot);
    let ranges: Vec<_> =
        slots.0.iter().map(|run| (table, key(run.start()), key(run.end()))).collect();
    let mut rows = Vec::new();
    for ranges in ranges.chunks(EVIDENCE_RUNS_MAX) {
        rows.extend(ledger.list(ranges)?);
    }
    Ok(rows)
}

/// Returns the receipts in the slots of `packets`, back to each slot's first packet among them.
fn receipts(
    financial: &mut Reader<'_>,
    packets: &Packets,
) -> Result<Vec<PacketReceipt>, CheckError> {
    let descending = packets.iter().rev();
    let first: BTreeMap<u32, u64> = descending.map(|(sequence, it)| (it.slot, *sequence)).collect();
    let mut rows = read_slots(financial, Table::ZoneReceipts, first.keys().copied().collect())?;
    let (mut history, mut receipts) = (financial.history(1), Vec::new());
    while let Some(row) = rows.pop() {
        let Record::ZoneReceipt(receipt) = &row else { continue };
        if row.version() > 1
            && first.get(&receipt.slot).is_some_and(|it| *it < receipt.packet.sequence)
        {
            let withheld = || financial.untrusted("it withholds an earlier receipt");
            rows.push(history.before(&row)?.ok_or_else(withheld)?);
        }
        receipts.push((**receipt).clone());
    }
    Ok(receipts)
}

/// Returns the changes to zone wallets, if the receipt is that of a settled order.
fn changes(receipt: &PacketReceipt) -> Option<Vec<(BindingId, SignedAmount)>> {
    let ZonePayload::Order(order) = ZonePayload::decode(&receipt.packet.payload)? else {
        return None;
    };
    let OrderOutcome::Settled { fee } = order.answered(&receipt.acknowledgement) else {
        return None;
    };
    let OrderPayload { token, payer, .. } = order;
    let paid = SignedAmount::between(order.paid(fee)?.0, 0);
    let mut changes = vec![(BindingId { owner: payer, token }, paid)];
    // A payee at another bank is paid through the totals of its binding, and so by a sync.
    if let Some(owner) = order.mirrored_payee() {
        changes.push((BindingId { owner, token }, order.received(fee).into()));
    }
    Some(changes)
}
