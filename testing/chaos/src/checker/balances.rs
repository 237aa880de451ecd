//! The model of one token: its supply, and what each wallet holds.

use super::{Kind, Violation};
use kanjo_api::WalletView;
use kanjo_types::{TokenId, WalletId};
use std::collections::BTreeMap;

/// The money in a wallet. Threads report their operations in any order, so the amounts are signed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Balance {
    /// What the owner can pay.
    pub spendable: i128,
    /// What open holds reserve.
    pub held: i128,
}

impl Balance {
    /// Returns what a node reports for `token` in `wallet`.
    pub fn of(wallet: &WalletView, token: TokenId) -> Self {
        let found = wallet.balances.iter().find(|it| it.token == token);
        found.map_or_else(Self::default, |it| Self {
            spendable: it.balance.gain().cast_signed(),
            held: it.reserved.0.cast_signed(),
        })
    }
}

/// All money of one token.
#[derive(Debug, Clone)]
pub struct Balances {
    /// The amount that was issued.
    pub supply: i128,
    /// The part of the supply that is in no wallet, but in a confidential netting.
    pub hidden: i128,
    /// The balance of every wallet.
    pub wallets: BTreeMap<WalletId, Balance>,
    pub(super) token: TokenId,
}

impl Balances {
    /// Creates the model of a token of which nothing has been issued.
    pub fn new(token: TokenId) -> Self {
        Self { supply: 0, hidden: 0, wallets: BTreeMap::new(), token }
    }

    /// Changes the spendable and the held money of a wallet.
    pub fn change(&mut self, wallet: WalletId, spendable: i128, held: i128) {
        let balance = self.wallets.entry(wallet).or_default();
        balance.spendable += spendable;
        balance.held += held;
    }

    /// Adds new money to a wallet.
    pub fn issue(&mut self, to: WalletId, amount: u64) {
        self.supply += i128::from(amount);
        self.change(to, amount.into(), 0);
    }

    /// Moves spendable money.
    pub fn pay(&mut self, from: WalletId, to: WalletId, amount: u64) {
        self.change(from, -i128::from(amount), 0);
        self.change(to, amount.into(), 0);
    }

    /// Compares the wallets and the supply that a node has reported with this model.
    pub(super) fn check(&self, found: &Self) -> Vec<Violation> {
        let mut violations = Vec::new();
        let mut total = self.hidden;
        for (wallet, expected) in &self.wallets {
            let balance = found.wallets.get(wallet).copied().unwrap_or_default();
            total = total.saturating_add(balance.spendable).saturating_add(balance.held);
            if balance != *expected {
                let detail = format!("{wallet}: {balance:?}, but the responses imply {expected:?}");
                violations.push(Violation::new(Kind::Balance, detail));
            }
        }
        if [total, found.supply] != [self.supply; 2] {
            let detail = format!(
                "a total of {total} and a supply of {}, but {} were issued",
                found.supply, self.supply
            );
            violations.push(Violation::new(Kind::Sum, detail));
        }
        violations
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ALICE: WalletId = WalletId([1; 16]);
    const BOB: WalletId = WalletId([2; 16]);

    /// Returns the violations of a node on which `fault` has followed one right payment.
    fn check(fault: impl Fn(&mut Balances)) -> Vec<Kind> {
        let mut expected = Balances::new(TokenId(1));
        expected.issue(ALICE, 100);
        expected.pay(ALICE, BOB, 30);
        let mut found = expected.clone();
        fault(&mut found);
        expected.check(&found).iter().map(|violation| violation.kind).collect()
    }

    #[test]
    fn a_payment_that_is_applied_twice_or_money_from_nowhere_is_found() {
        assert_eq!(check(|_| {}), []);
        assert_eq!(check(|it| it.pay(ALICE, BOB, 30)), [Kind::Balance, Kind::Balance]);
        assert_eq!(check(|it| it.change(BOB, -5, 5)), [Kind::Balance]);
        assert_eq!(check(|it| it.change(BOB, 30, 0)), [Kind::Balance, Kind::Sum]);
        assert_eq!(check(|it| it.supply += 1), [Kind::Sum]);
    }
}
