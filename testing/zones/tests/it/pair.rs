//! Two zones with one kind of packet between them, for the tests of the packet layer.

use crate::economy::{Economy, FUNDS, Financial, PLAIN, mirror_of, zone};
use kanjo_types::stored::Entry;
use kanjo_types::transaction::RefusalError;
use kanjo_types::zone::binding::mirror_user;
use kanjo_types::zone::client::SLOTS_MAX;
use kanjo_types::zone::order::{Payee, ZoneOperation};
use kanjo_types::zone::packet::{PacketReceipt, PacketRecord};
use kanjo_types::{Amount, Operation, Record, ResultCode, SignedTransaction, Table};
use kanjo_zone_sim::Chain;
use kanjo_zone_sim::fixtures::genesis;

pub const BOTH: &[Table] = &[Table::ZonePackets, Table::ZoneReceipts];

/// Each zone has four voters, and a quorum of three.
pub struct Pair {
    pub financial: Chain,
    pub business: Chain,
}

/// Returns the number of rows that a transaction wrote, apart from quota records.
pub fn effects(entry: &Entry) -> usize {
    entry.rows.iter().filter(|row| !matches!(row.record, Record::Quota(_))).count()
}

/// Returns the result of a recorded transaction, after checking that a failure wrote nothing.
#[track_caller]
pub fn result(outcome: Result<Entry, RefusalError>) -> ResultCode {
    let entry = outcome.unwrap();
    assert!(entry.result.is_ok() || effects(&entry) == 0);
    entry.result
}

pub fn packets(entry: &Entry) -> Vec<&PacketRecord> {
    let rows = entry.rows.iter().filter_map(|row| match &row.record {
        Record::ZonePacket(packet) => Some(packet.as_ref()),
        _ => None,
    });
    rows.collect()
}

pub fn receipts(entry: &Entry) -> Vec<&PacketReceipt> {
    let rows = entry.rows.iter().filter_map(|row| match &row.record {
        Record::ZoneReceipt(receipt) => Some(receipt.as_ref()),
        _ => None,
    });
    rows.collect()
}

impl Pair {
    /// Registers each zone with the other, in block 1.
    pub fn registered() -> Self {
        let mut financial = Chain::new(genesis("financial", 4, "JPY", &[]));
        let mut business = Chain::new(genesis("retail", 4, "GOODS", &[]));
        financial.register(&business, None);
        business.register(&financial, None);
        Self { financial, business }
    }

    /// Returns zones in which `ann` has charged all her funds. No packet is in flight.
    pub fn funded(slots: Option<u32>) -> Self {
        Self::charged(Economy::new(4, slots.unwrap_or(SLOTS_MAX)))
    }

    /// Like [`Self::funded`], in the given zones.
    pub fn charged(mut zones: Economy) -> Self {
        zones.ok(Financial, &["ann"], zones.bind("ann", PLAIN));
        zones.ok(Financial, &["ann"], zones.charge("ann", PLAIN, FUNDS));
        zones.sync();
        Self { financial: zones.fz, business: zones.bz }
    }

    /// Returns an order of `ann` to the ordinary wallet of `bob`.
    pub fn order_of(&self, amount: u128) -> Operation {
        zone(ZoneOperation::Order {
            token: mirror_of(PLAIN),
            payer: self.financial.user("ann"),
            payee: Payee::Wallet(self.financial.wallet("bob")),
            amount: Amount(amount),
            max_fee: Amount::ZERO,
            reference: String::new(),
            goods: Vec::new(),
        })
    }

    /// Signs a transaction of the mirror of `ann`.
    pub fn sign(&mut self, operations: Vec<Operation>) -> SignedTransaction {
        let ann = mirror_user(self.financial.id(), self.financial.user("ann"));
        self.business.sign(&[(ann, "ann")], operations)
    }

    /// Submits `count` orders of 1 in one transaction.
    pub fn order(&mut self, count: usize) -> Entry {
        let transaction = self.sign(vec![self.order_of(1); count]);
        self.business.block(&[transaction]).pop().unwrap().unwrap()
    }

    /// Returns what the financial zone has paid to `bob`.
    pub fn paid(&self) -> u128 {
        crate::economy::state(&self.financial, self.financial.wallet("bob"), PLAIN).0 - FUNDS
    }

    pub fn in_flight(&self) -> u32 {
        self.business.client(&self.financial).in_flight
    }

    pub fn set_time(&mut self, time_ms: u64) {
        (self.financial.time_ms, self.business.time_ms) = (time_ms, time_ms);
    }
}
