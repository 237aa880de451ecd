//! Clawback: the movements and claims with which the payments of a reversal go back. Freezes,
//! limits, fees and the allow list do not apply.
//!
//! # Invariants
//! - A wallet pays or receives only its net position.
//! - Money goes back to the payer of the payment that it came from, as far as netting permits. One
//!   payer's money therefore never covers another's shortfall.
//! - What is not recovered is owed along each payment that passed it on, so every claim belongs to
//!   a payment.

use super::Payment;
use crate::ops::money::claim::create_claim;
use crate::ops::money::hold::release_to_cover;
use crate::ops::zone::binding::home_of;
use crate::transaction::money::Movement;
use crate::transaction::money::reason::MoveReason;
use crate::transaction::{OperationResult, Transaction};
use kanjo_types::invariant::guaranteed;
use kanjo_types::journal::{Account, AccountPair, Item, Posting, PostingKind};
use kanjo_types::outcome::ResultCode;
use kanjo_types::record::auxiliary::{ClaimRecord, Links};
use kanjo_types::{
    ActionId, Amount, ClaimId, ClientId, Date, PaymentId, SignedAmount, TokenId, WalletId,
};
use std::collections::{BTreeMap, BTreeSet};

/// The terms under which an action takes money back.
pub(crate) struct Clawback<'a> {
    pub action: ActionId,
    pub token: TokenId,
    pub value_date: Option<Date>,
    /// The wallets whose shortfall becomes an overdraft.
    pub overdraw: &'a [WalletId],
}

/// The amount that each wallet must return (positive) or receives (negative).
#[derive(Default)]
pub(super) struct NetPositions(BTreeMap<WalletId, SignedAmount>);

/// An amount that one wallet must pay to another.
#[derive(Clone, Copy)]
struct Debt {
    debtor: WalletId,
    creditor: WalletId,
    amount: Amount,
    /// The payment, if it was between these two.
    payment: Option<PaymentId>,
    /// The period of that payment, if it was interest.
    period: Option<Item>,
}

/// A debt of the net positions, and the payments that it returns, from its debtor to its creditor.
struct NetDebt {
    debt: Debt,
    series: Vec<Debt>,
}

impl NetPositions {
    pub(super) fn add(&mut self, payment: &Payment<'_>) -> OperationResult {
        self.shift(payment.payer, payment.payee, payment.amount)
    }

    fn shift(&mut self, from: WalletId, to: WalletId, amount: Amount) -> OperationResult {
        let amount = SignedAmount::from(amount);
        for (wallet, change) in [(from, amount.negated()), (to, amount)] {
            let sum = self.0.entry(wallet).or_default();
            *sum = sum.checked_add(change).ok_or(ResultCode::BalanceOverflow)?;
        }
        Ok(())
    }

    pub(super) fn owed_by(&self, wallet: WalletId) -> Amount {
        Amount(self.0.get(&wallet).map_or(0, |it| it.gain()))
    }

    fn owed_to(&self, wallet: WalletId) -> Amount {
        Amount(self.0.get(&wallet).map_or(0, |it| it.loss()))
    }

    /// Divides the positions into debts: first between the parties of each payment, and then
    /// between those whom only a series of payments connects.
    fn into_debts(mut self, payments: &[Payment<'_>]) -> Result<Vec<NetDebt>, ResultCode> {
        let mut debts = Vec::new();
        let mut rest = Vec::new();
        for it in payments {
            let (debtor, creditor) = (it.payee, it.payer);
            let amount = it.amount.min(self.owed_by(debtor)).min(self.owed_to(creditor));
            let period = it.posting.item.filter(|item| matches!(item, Item::Period(_)));
            self.shift(debtor, creditor, amount)?;
            let debt = Debt { debtor, creditor, amount, payment: Some(it.id), period };
            debts.push(NetDebt { debt, series: vec![debt] });
            rest.push(Debt { amount: Amount(it.amount.0 - amount.0), ..debt });
        }
        for debtor in self.0.keys().copied().collect::<Vec<_>>() {
            while self.owed_by(debtor) > Amount::ZERO {
                let series = self.series_from(debtor, &rest);
                let creditor = guaranteed(series.last(), "a debtor is no creditor").creditor;
                let owed = self.owed_by(debtor).min(self.owed_to(creditor));
                let amount = series.iter().map(|it| it.amount).fold(owed, Amount::min);
                let is_step = |it: &&mut Debt| series.iter().any(|step| step.payment == it.payment);
                rest.iter_mut().filter(is_step).for_each(|it| it.amount.0 -= amount.0);
                self.shift(debtor, creditor, amount)?;
                let debt = Debt { debtor, creditor, amount, payment: None, period: None };
                debts.push(NetDebt { debt, series });
            }
        }
        debts.retain(|it| it.debt.amount > Amount::ZERO);
        debts.sort_by_key(|it| (it.debt.debtor, it.debt.creditor));
        Ok(debts)
    }

    /// Returns a series of `debts`, which sum to these positions, from `debtor` to a creditor.
    fn series_from(&self, debtor: WalletId, debts: &[Debt]) -> Vec<Debt> {
        let mut series: Vec<Debt> = Vec::new();
        let mut seen = BTreeSet::from([debtor]);
        loop {
            let end = series.last().map_or(debtor, |it| it.creditor);
            if self.owed_to(end) > Amount::ZERO {
                return series;
            }
            let mut onward = debts.iter().filter(|it| it.debtor == end && it.amount.0 > 0);
            match onward.find(|it| seen.insert(it.creditor)) {
                Some(step) => series.push(*step),
                None => assert!(series.pop().is_some(), "every debt leads to a creditor"),
            }
        }
    }
}

/// Returns the ledger of each payer that is not on this one. Positions are kept by wallet, so an id
/// that a dishonest ledger has borrowed from a wallet elsewhere fails the reversal.
fn remote_payers(
    tx: &Transaction<'_>,
    payments: &[Payment<'_>],
) -> Result<BTreeMap<WalletId, ClientId>, ResultCode> {
    let mut ledgers = BTreeMap::new();
    for payment in payments {
        if let Some(ledger) = payment.posting.from.ledger()
            && (*ledgers.entry(payment.payer).or_insert(ledger) != ledger
                || tx.owner_of(payment.payer).is_some())
        {
            return Err(ResultCode::NotReversible);
        }
    }
    Ok(ledgers)
}

/// Adds the claims for `amount` of a series, whose first step `debtor` owes.
fn add_claims(claims: &mut Vec<Debt>, series: &[Debt], debtor: WalletId, amount: Amount) {
    for (index, step) in series.iter().enumerate() {
        let debtor = if index == 0 { debtor } else { step.debtor };
        match claims.iter_mut().find(|it| (it.payment, it.debtor) == (step.payment, debtor)) {
            Some(claim) => claim.amount.0 += amount.0,
            None if amount == Amount::ZERO || debtor == step.creditor => {}
            None => claims.push(Debt { debtor, amount, ..*step }),
        }
    }
}

impl Clawback<'_> {
    /// Settles the net positions of `payments`, with one entry for each pair of wallets. A
    /// shortfall becomes claims for the newest payments if its wallet `may_owe`, and else fails.
    pub(super) fn collect(
        &self,
        tx: &mut Transaction<'_>,
        net: NetPositions,
        payments: &[Payment<'_>],
        may_owe: &dyn Fn(WalletId) -> bool,
    ) -> OperationResult {
        let ledgers = remote_payers(tx, payments)?;
        let pay = |tx: &mut Transaction<'_>, debt: Debt| {
            self.pay(tx, debt, ledgers.get(&debt.creditor).copied())
        };
        let debts = net.into_debts(payments)?;
        let entry = |it: &Debt| (it.debtor, it.creditor, it.payment.is_some(), it.period);
        let mut claims = Vec::new();
        for debts in debts.chunk_by(|a, b| entry(&a.debt) == entry(&b.debt)) {
            let amount = Amount(debts.iter().map(|it| it.debt.amount.0).sum());
            let mut total = Debt { amount, ..guaranteed(debts.first(), "no chunk is empty").debt };
            // A home wallet that gets money back, as when a charge is reversed, would pay itself.
            let share = self.home_share(tx, total.debtor, amount)?;
            if let Some((home, missing)) = share.filter(|(home, _)| *home != total.creditor) {
                pay(tx, Debt { amount: Amount(amount.0 - missing.0), ..total })?;
                (total.debtor, total.amount) = (home, missing);
            }
            let mut missing = total.amount.0 - pay(tx, total)?.0;
            if missing > 0 && !may_owe(total.debtor) {
                return Err(ResultCode::FundsMoved);
            }
            for NetDebt { debt, series } in debts.iter().rev() {
                let amount = missing.min(debt.amount.0);
                add_claims(&mut claims, series, total.debtor, Amount(amount));
                missing -= amount;
            }
            tx.check_limits()?;
        }
        (0..).zip(claims).try_for_each(|(part, debt)| {
            self.claim(tx, part, debt)?;
            tx.check_limits()
        })
    }

    /// Pays as much of a debt as can be taken, and returns that. Between strangers the money passes
    /// through clearing, so that they are not shown to each other as counterparties. The creditor
    /// may be on another `ledger`.
    fn pay(
        &self,
        tx: &mut Transaction<'_>,
        debt: Debt,
        ledger: Option<ClientId>,
    ) -> Result<Amount, ResultCode> {
        let amount = self.make_available(tx, debt.debtor, debt.amount)?;
        let (from, to) = (Account::Balance(debt.debtor), Account::on(ledger, debt.creditor));
        let path: &[Account] =
            if debt.payment.is_some() { &[from, to] } else { &[from, Account::Clearing, to] };
        for &[from, to] in path.array_windows().filter(|_| amount > Amount::ZERO) {
            let mut movement = self.movement(AccountPair { from, to }, amount);
            // Reversed interest must bear interest from the same day as the interest did.
            movement.posting.item = debt.period.or(movement.posting.item);
            tx.dated(self.value_date, |tx| tx.move_money(movement))?;
        }
        Ok(amount)
    }

    fn claim(&self, tx: &mut Transaction<'_>, part: u32, debt: Debt) -> OperationResult {
        let claim = ClaimRecord {
            id: ClaimId::derive(tx.id(), tx.operation(), part),
            links: Links::default(),
            token: self.token,
            debtor: debt.debtor,
            creditor: debt.creditor,
            amount: debt.amount,
            paid: Amount::ZERO,
            action: self.action,
            cancelled: Amount::ZERO,
            payment: debt.payment,
        };
        create_claim(tx, claim)
    }

    /// Takes the amount of a payment from its payee, and pays it to the payer at its own bank. A
    /// claim cannot be owed to another bank's customer, so the payee must still have the money.
    pub(super) fn return_to_other_bank(
        &self,
        tx: &mut Transaction<'_>,
        payment: &Payment<'_>,
    ) -> OperationResult {
        let Payment { payer, payee, amount, .. } = *payment;
        if amount == Amount::ZERO {
            return Ok(());
        }
        let share = self.home_share(tx, payee, amount)?;
        let mut take = |from, to, amount, payee_token| {
            if self.make_available(tx, from, amount)? < amount {
                return Err(ResultCode::FundsMoved);
            }
            let movement = self.movement(AccountPair::balances(from, to), amount);
            tx.move_money(Movement { payee_token, ..movement }).map(drop)
        };
        share.map_or(Ok(()), |(home, missing)| take(home, payee, missing, None))?;
        take(payee, payer, amount, payment.posting.from.other_token())
    }

    fn movement(&self, accounts: AccountPair, amount: Amount) -> Movement {
        let posting = Posting::new(PostingKind::Reversal, self.token, accounts, amount);
        let posting = posting.with_item(Item::Action(self.action));
        // `make_available` has bounded the amount.
        Movement { overdraws: true, ..Movement::new(MoveReason::Reversal, posting) }
    }

    /// Returns as much of `needed` as can be taken from a wallet, and releases its holds for that.
    fn make_available(
        &self,
        tx: &mut Transaction<'_>,
        wallet: WalletId,
        needed: Amount,
    ) -> Result<Amount, ResultCode> {
        if self.overdraw.contains(&wallet) {
            return Ok(needed);
        }
        release_to_cover(tx, wallet, self.token, needed)
    }

    /// Returns the home wallet of a zone wallet that has less than `amount`, and what is missing.
    /// The owner could otherwise keep the money by recalling it, and leave the claim to an empty
    /// wallet. A contract cannot recall, and owes its claims itself.
    fn home_share(
        &self,
        tx: &Transaction<'_>,
        wallet: WalletId,
        amount: Amount,
    ) -> Result<Option<(WalletId, Amount)>, ResultCode> {
        let missing = Amount(amount.0.saturating_sub(tx.current_state(wallet, self.token).0.0));
        if missing == Amount::ZERO || !tx.is_zone_wallet(wallet) || tx.is_contract_wallet(wallet) {
            return Ok(None);
        }
        Ok(Some((home_of(tx, wallet, self.token)?, missing)))
    }
}
