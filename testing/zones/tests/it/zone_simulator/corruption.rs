//! A zone whose voters certify whatever they like, and the bugs that the checker must catch.

use super::world::{Bug, World};
use crate::economy::{Business, Financial, HOLDERS, MAKER, Side, YEN};
use kanjo_types::record::RowKey;
use kanjo_types::record::auxiliary::Links;
use kanjo_types::stored::Entry;
use kanjo_types::zone::binding::ZoneTotals;
use kanjo_types::zone::order::Payee;
use kanjo_types::zone::packet::{
    Acknowledgement, Packet, PacketReceipt, PacketRecord, PacketStatus,
};
use kanjo_types::zone::payload::{OrderPayload, SyncPayload, ZonePayload, keys_digest};
use kanjo_types::{
    Access, Amount, Hash, OrderId, PublicKey, Record, ResultCode, Table, TokenId, UserId, codec,
};
use kanjo_zone_sim::fixtures::{GOVERNOR, key};

impl World {
    /// Has the corrupt side certify an invented packet or receipt, and relays it.
    pub fn lie(&mut self, liar: Side) {
        let open = self.open_packets(liar.peer());
        let (table, slot, record) = match open.first().filter(|_| self.rng.bool()) {
            Some(open) => (Table::ZoneReceipts, open.slot, self.invented_receipt(liar, open.slot)),
            None => {
                let slot = self.rng.u32(..8);
                (Table::ZonePackets, slot, self.invented_packet(liar, slot))
            }
        };
        self.zones[liar].overwrite([record]);
        self.zones[liar].block(&[]);
        self.count(if liar == Business {
            "lie of a business zone"
        } else {
            "lie of a financial zone"
        });
        self.deliver(self.message(liar.peer(), &self.evidence(liar, table, &[slot])));
    }

    fn any_amount(&mut self) -> Amount {
        let small = self.rng.u128(..300);
        Amount(
            [small, small, small, small, 20_000, u128::MAX / 2 + small, u128::MAX]
                [self.rng.usize(..7)],
        )
    }

    fn any_user(&mut self) -> UserId {
        let holder = self.holder();
        let others = [self.zones.fz.user(GOVERNOR), self.zones.bz.user(MAKER), UserId::default()];
        others.get(self.rng.usize(..12)).copied().unwrap_or(self.zones.fz.user(holder))
    }

    fn invented_payload(&mut self, liar: Side) -> ZonePayload {
        let (user, other) = (self.any_user(), self.holder());
        let token = if self.rng.u8(..8) == 0 { TokenId(self.rng.u32(..6)) } else { self.token() };
        // One in eight is what only the other kind of zone sends.
        if (liar == Financial) == (self.rng.u8(..8) > 0) {
            let keys = [key(other).public(), key(other).public(), PublicKey::P256([0xff; 33])];
            return ZonePayload::Sync(SyncPayload {
                owner: user,
                access: Access::Single(keys[self.rng.usize(..3)]),
                suspended: self.rng.u8(..8) == 0,
                token,
                decimals: u8::from(self.rng.u8(..8) == 0),
                totals: ZoneTotals { put_in: self.any_amount(), taken_out: self.any_amount() },
                revocations: self.rng.u64(..2),
                is_bound: self.rng.u8(..8) > 0,
            });
        }
        let payees = [
            Payee::User(self.any_user()),
            Payee::Wallet(self.zones.fz.wallet(other)),
            Payee::Wallet(self.zones.zone_wallet(other)),
        ];
        let keys = self.zones.fz.ledger.users().get(&user).map(|row| keys_digest(&row.access));
        ZonePayload::Order(OrderPayload {
            id: OrderId([self.rng.u8(..); 16]),
            token,
            payer: user,
            payer_keys: keys.unwrap_or_default(),
            payee: payees[self.rng.usize(..3)],
            amount: self.any_amount(),
            max_fee: self.any_amount(),
            reference: String::new(),
            spender: self.rng.bool().then(|| self.any_user()),
            payee_token: (self.rng.u8(..3) == 0).then(|| TokenId(self.rng.u32(..5))),
            is_from_contract: false,
            payee_contract: None,
            spender_contract: None,
        })
    }

    fn invented_packet(&mut self, liar: Side, slot: u32) -> Record {
        let mut payload = self.invented_payload(liar).encode();
        if self.rng.u8(..8) == 0 {
            let position = self.rng.usize(..payload.value.len());
            payload.value[position] = self.rng.u8(..);
        }
        let packet = Packet {
            sequence: self.zones[liar].head().header.height + self.rng.u64(..4),
            source_client: self.zones.client(liar),
            destination_client: self.zones.client(liar.peer()),
            timeout_s: self.zones[liar].time_ms / 1_000 + 60,
            payload,
        };
        Record::ZonePacket(Box::new(PacketRecord {
            commitment: packet.commitment(),
            packet,
            slot,
            links: Links::default(),
            sender: UserId::default(),
            context: Vec::new(),
            sent_height: 0,
            sent_ms: 0,
            finished_height: None,
            status: PacketStatus::InFlight,
        }))
    }

    fn invented_receipt(&mut self, liar: Side, slot: u32) -> Record {
        let answers =
            [Ok(codec::to_bytes(&self.any_amount())), Ok(vec![7; 3]), Err(ResultCode::NotParty)];
        let acknowledgement = Acknowledgement::new(answers[self.rng.usize(..3)].clone());
        let key = RowKey::slot(self.zones.client(liar.peer()), slot);
        let Some(Record::ZonePacket(sent)) =
            self.zones[liar.peer()].record(Table::ZonePackets, key)
        else {
            panic!("slot {slot} has no packet");
        };
        Record::ZoneReceipt(Box::new(PacketReceipt {
            packet: sent.packet.clone(),
            slot,
            links: Links::default(),
            acknowledgement,
            commitment: Hash::ZERO,
            received_height: 0,
            received_ms: 0,
        }))
    }

    /// Changes the rows that a transaction of the financial zone has just written to what they
    /// would be with the planted bug. The ledger's own code has no switch for this.
    pub fn apply_bug(&mut self, side: Side, entry: &Entry) {
        let Some(bug) = self.bug.filter(|_| side == Financial) else { return };
        let is_relayed = entry.rows.iter().any(|row| matches!(row.record, Record::ZoneReceipt(_)));
        let mut changed = Vec::new();
        for mut record in entry.rows.iter().map(|row| row.record.clone()) {
            match (bug, &mut record) {
                (Bug::ForgetReceipt, Record::ZoneReceipt(receipt)) => receipt.packet.sequence = 0,
                (Bug::HideRefusal, Record::ZoneReceipt(receipt))
                    if !receipt.acknowledgement.result.is_ok() =>
                {
                    receipt.acknowledgement = Acknowledgement::new(Ok(vec![0; 16]));
                }
                (Bug::ForgetObligation, Record::Interbank(side)) => {
                    (side.sent.total, side.received.total) =
                        (side.sent.settled, side.received.settled);
                }
                (Bug::ForgiveDebt, Record::Interbank(side)) => {
                    (side.sent.settled, side.received.settled) =
                        (side.sent.total, side.received.total);
                }
                (Bug::IgnoreUnbinding, Record::Binding(binding)) => binding.is_bound = true,
                (Bug::ForgetRecall, Record::Binding(binding)) => binding.totals.taken_out.0 = 0,
                (Bug::SpendFromHome, Record::Binding(binding)) if self.has_liar() => {
                    binding.wallet = self.zones.fz.wallet(HOLDERS[0]);
                }
                (Bug::PayFeeTwice, Record::WalletState(state))
                    if is_relayed && state.token == YEN =>
                {
                    state.balance.0 += u128::from(state.wallet == self.zones.fz.wallet(GOVERNOR));
                }
                _ => continue,
            }
            changed.push(record);
        }
        if !changed.is_empty() {
            self.zones.fz.overwrite(changed);
            self.zones.fz.block(&[]);
        }
    }
}
