//! The two banks: their agreement, what their customers do across them, and their invariant.

use super::checker::{Checked, bindings, ensure};
use super::world::World;
use crate::economy::{
    Business, Economy, FEE, FUNDS, Financial, HOLDERS, PLAIN, YEN, create_token, partial_reversal,
    refund, set_bank, state, transfer,
};
use kanjo_types::interbank::SettlementMode;
use kanjo_types::journal::PostingKind;
use kanjo_types::zone::binding::BindingRecord;
use kanjo_types::zone::order::Payee;
use kanjo_types::{Amount, Operation, Policy, TokenId};
use kanjo_zone_sim::fixtures::{GOVERNOR, RELAYER};

/// Each bank's token, and the user from whose wallet it settles.
const BANKS: [(TokenId, &str); 2] = [(YEN, GOVERNOR), (PLAIN, RELAYER)];
/// The settlement token.
pub const RESERVE: TokenId = TokenId(3);
/// What each bank has of it at first, and the most that it may owe. A few payments exceed both.
const RESERVES: u128 = 400;
const LIMIT: u128 = 500;

fn other_bank(token: TokenId) -> TokenId {
    if token == YEN { PLAIN } else { YEN }
}

pub fn agree(zones: &mut Economy, mode: SettlementMode) {
    assert_eq!(create_token(&mut zones.fz, "RESERVE", Policy::default(), &[]), RESERVE);
    for (_, name) in BANKS {
        let (to, amount) = (zones.fz.wallet(name), Amount(RESERVES));
        zones.ok(Financial, &[GOVERNOR], Operation::Issue { token: RESERVE, to, amount });
    }
    zones.agree(BANKS, (RESERVE, mode), LIMIT);
}

/// Invariant 1. The banks issue nothing against deposits after the start.
pub fn check_banks(zones: &Economy) -> Checked {
    let deposits = FUNDS * HOLDERS.len() as u128;
    for (token, name) in BANKS {
        let states = (0..64).flat_map(|partition| zones.fz.ledger.states().rows(partition));
        let held = states.filter(|row| row.token == token);
        let tokens: u128 = held.map(|row| row.balance.0 + row.extra().reserved.0).sum();
        let (own, other) =
            (zones.agreement(token, other_bank(token)), zones.agreement(other_bank(token), token));
        let position = own.net_position();
        ensure!(
            tokens + position.loss() == deposits + position.gain(),
            "1: the tokens of bank {token} are {tokens}, but its net position is {position}"
        );
        let (reserves, _) = state(&zones.fz, zones.fz.wallet(name), RESERVE);
        ensure!(
            reserves + own.sent.settled.0 == RESERVES + own.received.settled.0,
            "1: the reserves of bank {token} do not match what it has settled"
        );
        ensure!(own.sent == other.received, "1: the banks disagree on what {token} has sent");
        let excess = own.unsettled().loss().saturating_sub(LIMIT);
        ensure!(
            excess == 0 || excess <= reversed_to_other_bank(zones, token).min(LIMIT),
            "1: bank {token} owes more than its limit"
        );
    }
    Ok(())
}

fn reversed_to_other_bank(zones: &Economy, token: TokenId) -> u128 {
    let entries = zones.fz.blocks.iter().flat_map(|block| &block.entries);
    let postings = entries.flat_map(|entry| entry.postings().unwrap());
    let leaving = postings.filter(|it| it.token == token && it.to.other_token().is_some());
    leaving.filter(|it| it.kind == PostingKind::Reversal).map(|it| it.amount.0).sum()
}

impl World {
    /// Places an order across the banks that few rules stop.
    pub fn order_across_banks(&mut self) {
        let (token, first) = (self.token(), self.rng.usize(..3));
        let (payer, name) = (HOLDERS[first], HOLDERS[(first + 1) % 3]);
        let wallet = self.zones.fz.wallet(name);
        self.attempt(Financial, &[name, GOVERNOR], set_bank(wallet, other_bank(token)));
        // A user is paid at the other bank once it has unbound the payer's token.
        let payees = [Payee::Wallet(wallet), Payee::User(self.zones.fz.user(name))];
        let (payee, amounts) = (payees[self.rng.usize(..2)], (self.rng.u128(1..200), FEE));
        let order = self.zones.order((payer, payee), token, amounts, Vec::new());
        self.attempt(Business, &[payer], order);
    }

    pub fn act_between_banks(&mut self) {
        let (name, token) = (self.holder(), self.token());
        match self.rng.u8(..12) {
            0 | 1 => {
                let payee = self.holder();
                let [from, to] = [name, payee].map(|it| self.zones.fz.wallet(it));
                self.attempt(Financial, &[payee, GOVERNOR], set_bank(to, other_bank(token)));
                let payment = transfer(token, from, to, self.rng.u128(1..300));
                self.attempt(Financial, &[name], payment);
            }
            2 | 3 => {
                let (token, name) = BANKS[self.rng.usize(..2)];
                let round = Operation::NetInterbank { token, settlement_token: RESERVE };
                self.attempt(Financial, &[name], round);
            }
            4 => _ = self.attempt(Financial, &[name], self.zones.unbind(name, token)),
            5 => {
                let unbound = bindings(&self.zones).find(|it| !it.is_bound);
                let Some(&BindingRecord { owner, token, .. }) = unbound else { return };
                let name = HOLDERS.into_iter().find(|it| self.zones.fz.user(it) == owner).unwrap();
                self.attempt(Financial, &[name], self.zones.bind(name, token));
            }
            _ => self.return_payment(),
        }
    }

    /// Refunds or reverses a part of a recent order or transfer, at one bank or across both.
    fn return_payment(&mut self) {
        let chain = &self.zones.fz;
        let entries = chain.blocks.iter().rev().flat_map(|block| &block.entries);
        let payments = entries.flat_map(|entry| {
            let postings = entry.postings().unwrap().into_iter().enumerate();
            postings.filter_map(move |(number, it)| {
                let is_payment = matches!(it.kind, PostingKind::Order | PostingKind::Payment);
                Some((entry, number, it.to.wallet().filter(|_| is_payment)?, it.amount.0))
            })
        });
        let Some((entry, number, payee, paid)) = payments.take(self.rng.usize(1..6)).last() else {
            return;
        };
        let amount = self.rng.u128(1..=paid);
        let owner = chain.ledger.wallets().get(&payee).unwrap().owner;
        let (name, operation) = match HOLDERS.into_iter().find(|it| chain.user(it) == owner) {
            Some(name) if self.rng.bool() => (name, refund(chain, entry, number, amount)),
            _ => (GOVERNOR, partial_reversal(chain, entry, number, amount)),
        };
        self.attempt(Financial, &[name], operation);
    }
}
