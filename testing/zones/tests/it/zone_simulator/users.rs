//! What holders, sellers and the two banks do at random. Much of it fails, as it should.

use super::checker::{Checked, ensure};
use super::world::World;
use crate::economy::{
    Business, FEE, Financial, GOODS, HOLDERS, MAKER, PLAIN, Side, TICKET, YEN, action, freeze,
    interest, leg, mirror_of, reason, reversal, rows, terms, transfer, unfreeze,
};
use kanjo_types::journal::Side::Credit;
use kanjo_types::membership::MembershipChange;
use kanjo_types::money::{AdminAction, Direction, FreezeTarget};
use kanjo_types::zone::order::Payee;
use kanjo_types::{Operation, Record, Table, TokenId};
use kanjo_zone_sim::fixtures::{GOVERNOR, RELAYER};

impl World {
    pub fn holder(&mut self) -> &'static str {
        HOLDERS[self.rng.usize(..HOLDERS.len())]
    }

    pub fn token(&mut self) -> TokenId {
        [PLAIN, YEN, YEN][self.rng.usize(..3)]
    }

    /// Runs an operation, and returns whether it succeeded.
    pub fn attempt(&mut self, side: Side, names: &[&str], operation: Operation) -> bool {
        let Ok(entry) = self.zones.run(side, names, operation) else { return false };
        self.apply_bug(side, &entry);
        entry.result.is_ok()
    }

    pub fn act_as_holder(&mut self) -> Checked {
        let (name, token, amount) = (self.holder(), self.token(), self.rng.u128(1..400));
        let (home, bound) = (self.zones.fz.wallet(name), self.zones.zone_wallet(name));
        let operation = match self.rng.u8(..12) {
            0 | 1 => self.zones.bind(name, token),
            2..=6 => self.zones.charge(name, token, amount),
            7 | 8 => {
                let recall = self.zones.recall(name, token, self.rng.bool().then_some(amount));
                let is_racing = !self.open_packets(Business).is_empty();
                if self.attempt(Financial, &[name], recall) {
                    is_racing.then(|| self.count("recall raced an order"));
                    (!self.is_active(Financial)).then(|| self.count("recall from a frozen zone"));
                }
                return Ok(());
            }
            9 => self.zones.rotation(name),
            _ => {
                let (from, to) = if self.rng.bool() { (home, bound) } else { (bound, home) };
                let has_paid = self.attempt(Financial, &[name], transfer(token, from, to, 1));
                ensure!(!has_paid, "4: a transfer touched a zone wallet");
                return Ok(());
            }
        };
        self.attempt(Financial, &[name], operation);
        Ok(())
    }

    /// Places an order, whose payer sometimes recalls all its money at once.
    pub fn place_order(&mut self) {
        let (payer, other, token) = (self.holder(), self.holder(), self.token());
        let payee = match self.rng.u8(..4) {
            0 => Payee::Wallet(self.zones.fz.wallet(other)),
            _ => Payee::User(self.zones.fz.user(other)),
        };
        let (mut signers, mut goods) = (vec![payer], Vec::new());
        for _ in 0..self.rng.u8(..3) {
            let (seller, from) = match self.rng.u8(..4) {
                0 if other != payer => (other, self.zones.mirror_wallet(other)),
                _ => (MAKER, self.zones.bz.wallet(MAKER)),
            };
            let to = if self.rng.bool() {
                self.zones.mirror_wallet(payer)
            } else {
                self.zones.bz.wallet(RELAYER)
            };
            goods.push(leg([GOODS, TICKET][self.rng.usize(..2)], from, to, self.rng.u128(1..5)));
            signers.extend(Some(seller).filter(|seller| !signers.contains(seller)));
        }
        let max_fee = [0, FEE, FEE, FEE, FEE + 5, FEE + 5][self.rng.usize(..6)];
        let order =
            self.zones.order((payer, payee), token, (self.rng.u128(1..250), max_fee), goods);
        if self.attempt(Business, &signers, order) && self.rng.u8(..12) == 0 {
            self.attempt(Financial, &[payer], self.zones.recall(payer, token, None));
        }
    }

    pub fn act_as_bank(&mut self) {
        let (name, token) = (self.holder(), self.token());
        let (user, home, bound) =
            (self.zones.fz.user(name), self.zones.fz.wallet(name), self.zones.zone_wallet(name));
        let targets =
            [FreezeTarget::Wallet(home), FreezeTarget::Wallet(bound), FreezeTarget::User(user)];
        let operation = match self.rng.u8(..9) {
            0..=2 => {
                let direction = [Direction::Incoming, Direction::Outgoing][self.rng.usize(..2)];
                let (target, until_ms) =
                    (targets[self.rng.usize(..3)], Some(self.zones.fz.time_ms + 20_000));
                action(AdminAction::Freeze { token: YEN, target, direction, until_ms })
            }
            3 => terms(YEN, home, false, 1),
            4 => {
                self.undo.push(Operation::ResumeUser { user, reason: reason() });
                Operation::SuspendUser { user, reason: reason() }
            }
            5 => {
                self.undo.push(self.zones.allow(token, true));
                self.zones.allow(token, false)
            }
            6 => interest(&self.zones.fz, YEN, (bound, Credit), self.zones.fz.wallet(GOVERNOR), 1),
            _ => return self.reverse(),
        };
        self.attempt(Financial, &[GOVERNOR], operation);
    }

    /// Lifts the oldest suspension or ban of the zone.
    pub fn relent(&mut self) {
        if !self.undo.is_empty() {
            let operation = self.undo.remove(0);
            self.attempt(Financial, &[GOVERNOR], operation);
        }
    }

    /// Reverses a recent movement of money, and tries to settle the claims.
    fn reverse(&mut self) {
        let entries = self.zones.fz.blocks.iter().rev().flat_map(|block| &block.entries);
        let mut moved =
            entries.filter(|entry| entry.stored_postings.iter().any(|it| it.token == YEN));
        if let Some(original) = moved.nth(self.rng.usize(..4)) {
            self.attempt(Financial, &[GOVERNOR], reversal(&self.zones.fz, YEN, original));
        }
        let open = rows(&self.zones.fz, Table::Claims).filter_map(|record| match record {
            Record::Claim(claim) if claim.outstanding().0 > 0 => Some(claim.id),
            _ => None,
        });
        for claim in open.collect::<Vec<_>>() {
            self.undo.push(Operation::SettleClaim { claim });
        }
    }

    /// Does in the business zone what might make a delivery fail or move mirror money.
    pub fn obstruct(&mut self) -> Checked {
        let (name, token) = (self.holder(), self.token());
        let (wallet, maker) = (self.zones.mirror_wallet(name), self.zones.bz.wallet(MAKER));
        match self.rng.u8(..5) {
            0 => {
                let has_paid =
                    self.attempt(Business, &[name], transfer(mirror_of(token), wallet, maker, 1));
                ensure!(!has_paid, "4: mirror money was transferred");
            }
            1 => _ = self.attempt(Business, &[name], Operation::CloseWallet { wallet }),
            2 => {
                let wallet = self.zones.bz.wallet(RELAYER);
                self.attempt(Business, &[RELAYER], Operation::CloseWallet { wallet });
            }
            3 => {
                _ = self.attempt(
                    Business,
                    &[GOVERNOR],
                    freeze(TICKET, FreezeTarget::Token, Direction::Both),
                )
            }
            _ => {
                let thaw = unfreeze(&self.zones.bz, TICKET, FreezeTarget::Token);
                self.attempt(Business, &[GOVERNOR], thaw);
            }
        }
        Ok(())
    }

    /// Starts an epoch. The first one of each zone removes a voter whose votes were in use.
    pub fn change_membership(&mut self, side: Side) {
        let change = MembershipChange::Remove { member: 0, reason: String::new() };
        if self.attempt(side, &[GOVERNOR], Operation::ChangeMembership { change }) {
            self.count("voter removed");
        } else {
            self.zones[side].next_epoch();
        }
    }
}
