//! Relayers that follow the real planner, and the network between them and the ledgers.

use super::checker::{Checked, ensure};
use super::world::{Bug, World};
use crate::economy::{Business, Financial, Side, rows};
use kanjo_api::relay::OpenPacket;
use kanjo_proof::evidence::{Misbehaviour, PacketEvidence};
use kanjo_relay::planner;
use kanjo_types::record::RowKey;
use kanjo_types::zone::client::{ClientStatus, ClientTrust};
use kanjo_types::zone::packet::Acknowledgement;
use kanjo_types::{Hash, Operation, Record, ResultCode, Table, codec};
use kanjo_zone_sim::chain::certify;
use kanjo_zone_sim::fixtures::{GOVERNOR, RELAYER, voter};
use std::cmp::Reverse;

/// An operation on its way from a relayer to a ledger.
#[derive(Clone)]
pub struct Message {
    pub to: Side,
    pub operation: Operation,
}

impl World {
    pub fn open_packets(&self, sender: Side) -> Vec<OpenPacket> {
        rows(&self.zones[sender], Table::ZonePackets).filter_map(OpenPacket::of).collect()
    }

    /// Proves slots of `subject` to its peer, at its last header.
    pub fn evidence(&self, subject: Side, table: Table, slots: &[u32]) -> PacketEvidence {
        let (chain, client) = (&self.zones[subject], self.zones.client(subject));
        let range = |slot: &u32| (table, RowKey::slot(client, *slot), RowKey::slot(client, *slot));
        let proof = chain.prove(&slots.iter().map(range).collect::<Vec<_>>());
        let (known, last) =
            (self.zones[subject.peer()].client(chain).trust, proof.at.certificate.epoch);
        PacketEvidence { succession: chain.succession(known.epoch.min(last), last), proof }
    }

    /// Like [`World::evidence`], after a new block if the peer would not take the last header.
    fn recent_evidence(&mut self, subject: Side, table: Table, slots: &[u32]) -> PacketEvidence {
        let (chain, host) = (&self.zones[subject], &self.zones[subject.peer()]);
        let epoch = chain.ledger.membership().epoch;
        if !planner::is_recent(&chain.head(), host.client(chain), epoch, host.time_ms) {
            self.zones[subject].block(&[]);
        }
        self.evidence(subject, table, slots)
    }

    pub fn message(&self, to: Side, evidence: &PacketEvidence) -> Message {
        Message { to, operation: planner::relay(self.zones.client(to), evidence) }
    }

    /// Plans the next step for these packets of `sender`, and posts its messages.
    pub fn survey(&mut self, sender: Side, packets: &[OpenPacket]) {
        let (receiver, slots) =
            (sender.peer(), packets.iter().map(|it| it.slot).collect::<Vec<_>>());
        let receipts = self.recent_evidence(receiver, Table::ZoneReceipts, &slots);
        let plan = planner::plan(packets, &receipts.proof, self.zones[receiver].time_ms);
        let (host, peer) = (&self.zones[sender], &self.zones[receiver]);
        let epoch = peer.ledger.membership().epoch;
        if plan.finishes() || planner::needs_refresh(host.client(peer), epoch, host.time_ms) {
            self.network.push(self.message(sender, &receipts));
        }
        if plan.needs_header {
            self.zones[receiver].block(&[]);
        }
        if !plan.receive.is_empty() {
            let evidence = self.recent_evidence(sender, Table::ZonePackets, &plan.receive);
            self.network.push(self.message(receiver, &evidence));
        }
        let syncs = self.zones.due_syncs().filter(|_| sender == Financial);
        self.network.extend(syncs.map(|operation| Message { to: Financial, operation }));
    }

    /// Signs a message anew, so that the ledger's replay window hides no repetition, and runs it.
    pub fn deliver(&mut self, Message { to, operation }: Message) {
        let entry =
            self.zones.run(to, &[RELAYER], operation).expect("genuine evidence is recorded");
        self.apply_bug(to, &entry);
    }

    /// Takes a random message from the network, and delivers, repeats, drops or forges it.
    pub fn transport(&mut self) -> Checked {
        if self.network.is_empty() {
            return Ok(());
        }
        let position = self.rng.usize(..self.network.len());
        let message = self.network.remove(position);
        if position > 0 {
            self.count("reordered");
        }
        match self.rng.u8(..10) {
            0 => self.count("dropped"),
            1 | 2 => {
                self.network.push(message.clone());
                return self.forge(message);
            }
            3 | 4 => {
                self.count("repeated");
                self.network.push(message.clone());
                self.deliver(message);
            }
            _ => self.deliver(message),
        }
        Ok(())
    }

    /// Delivers a falsified copy of a message, which must change nothing.
    fn forge(&mut self, Message { to, operation }: Message) -> Checked {
        let Operation::RelayPackets { evidence, .. } = operation else { return Ok(()) };
        let genuine: PacketEvidence = codec::from_bytes(&evidence).unwrap();
        let mut forged = genuine.clone();
        let kind = self.falsify(to, &mut forged);
        if forged != genuine {
            self.count(kind);
            let outcome = self.zones.run(to, &[RELAYER], self.message(to, &forged).operation);
            ensure!(!outcome.is_ok_and(|it| it.result.is_ok()), "5: {kind} was accepted");
        }
        Ok(())
    }

    fn falsify(&mut self, to: Side, evidence: &mut PacketEvidence) -> &'static str {
        let PacketEvidence { succession, proof } = evidence;
        let first_row = proof.ranges.iter_mut().find_map(|range| range.rows.first_mut());
        match self.rng.u8(..6) {
            0 => {
                match first_row.map(|row| &mut row.record) {
                    Some(Record::ZonePacket(sent)) => {
                        sent.packet.timeout_s += 1;
                        sent.commitment = sent.packet.commitment();
                    }
                    Some(Record::ZoneReceipt(receipt)) => {
                        receipt.acknowledgement =
                            Acknowledgement::new(Err(ResultCode::NotPermitted));
                    }
                    _ => {}
                }
                "forged row"
            }
            1 => {
                proof.ranges.iter_mut().for_each(|range| range.rows.clear());
                "forged absence"
            }
            2 => {
                proof.at.header.time_ms += 60_000;
                "forged time"
            }
            3 => {
                proof.at.certificate.votes.pop();
                "forged quorum"
            }
            4 => {
                let mut impostors = succession.newest().clone();
                for (number, member) in (0..).zip(&mut impostors.members) {
                    let impostor = voter("impostor", number);
                    (member.certificate.name, member.certificate.vote_key) =
                        (impostor.name, impostor.key);
                }
                proof.at.header.membership_hash = impostors.hash();
                proof.at = certify(proof.at.header.clone(), &impostors, u16::MAX);
                (succession.trusted, succession.steps) = (impostors, Vec::new());
                "forged voters"
            }
            _ => {
                let peer = &self.zones[to.peer()];
                if let Some(retired) = self.zones[to].client(peer).trust.epoch.checked_sub(1) {
                    *succession = peer.succession(retired, retired);
                    proof.at.header.membership_hash = succession.trusted.hash();
                    proof.at = certify(proof.at.header.clone(), &succession.trusted, u16::MAX);
                }
                "forged by retired keys"
            }
        }
    }

    /// Races an order against its timeout, at the last millisecond before it or within its second:
    /// the business zone gets the proof that there is no receipt, and its peer the packet.
    pub fn race_timeout(&mut self) {
        let Some(packet) = self.open_packets(Business).pop() else { return };
        let (situation, offset_ms) =
            [("just in time", 0), ("just too late", 1), ("too late", 1_000)][self.rng.usize(..3)];
        let Some(wait_ms) =
            (packet.timeout_s * 1_000 - 1 + offset_ms).checked_sub(self.zones.fz.time_ms)
        else {
            return;
        };
        let late = self.recent_evidence(Business, Table::ZonePackets, &[packet.slot]);
        self.zones.advance(wait_ms);
        self.zones.fz.block(&[]);
        let receipts = self.evidence(Financial, Table::ZoneReceipts, &[packet.slot]);
        if planner::plan(&[packet], &receipts.proof, self.zones.fz.time_ms).acknowledge.is_empty() {
            self.count(situation);
        }
        self.deliver(self.message(Business, &receipts));
        if self.bug == Some(Bug::LateReceive) {
            self.zones.fz.execution_lag_ms = 1_000;
        }
        self.deliver(self.message(Financial, &late));
        self.zones.fz.execution_lag_ms = 0;
    }

    /// Has a holder recall and change its keys twice, and delivers the syncs newest first.
    pub fn swap_syncs(&mut self) {
        let name = self.holder();
        for _ in 0..2 {
            let token = self.token();
            self.attempt(Financial, &[name], self.zones.recall(name, token, Some(9)));
            self.attempt(Financial, &[name], self.zones.rotation(name));
            if let Some(operation) = self.zones.due_syncs() {
                self.deliver(Message { to: Financial, operation });
            }
        }
        let mut packets = self.open_packets(Financial);
        packets.sort_by_key(|packet| Reverse(packet.sequence));
        for packet in packets {
            let evidence = self.recent_evidence(Financial, Table::ZonePackets, &[packet.slot]);
            self.deliver(self.message(Business, &evidence));
        }
        self.count("syncs swapped");
    }

    /// Reports that the voters of `subject` have certified a second header at its last height.
    pub fn report_conflict(&mut self, subject: Side) {
        let (chain, host) = (&self.zones[subject], subject.peer());
        let (first, known) = (chain.head(), self.zones[host].client(chain).trust.epoch);
        let succession =
            chain.succession(known.min(first.certificate.epoch), first.certificate.epoch);
        let other = kanjo_types::Header { state_root: Hash::ZERO, ..first.header.clone() };
        let second = certify(other, succession.newest(), u16::MAX);
        let evidence = codec::to_bytes(&Misbehaviour { succession, first, second });
        let report = Operation::ReportMisbehaviour { client: self.zones.client(host), evidence };
        if self.zones.code(host, &[RELAYER], report).is_ok() {
            self.count("client frozen");
        }
    }

    pub fn is_active(&self, host: Side) -> bool {
        let client = self.zones[host].client(&self.zones[host.peer()]);
        client.status(self.zones[host].time_ms) == ClientStatus::Active
    }

    /// Has the governors of `host` revive its client, unless that is active.
    pub fn revive(&mut self, host: Side) {
        if !self.is_active(host) {
            let peer = &self.zones[host.peer()];
            let trust = ClientTrust::new(peer.ledger.membership(), peer.head().header.height);
            let revival =
                Operation::ReviveZone { client: self.zones.client(host), trust: trust.into() };
            self.zones.ok(host, &[GOVERNOR], revival);
            self.count("client revived");
        }
    }
}
