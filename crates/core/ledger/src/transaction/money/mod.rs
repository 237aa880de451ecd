//! Balance changes: transfers, issuance and redemption, subject to the token's rules if it has any.
//!
//! Wherever money moves, checks run in this order: existence of the token and wallets,
//! authorization of the signers, closures, freezes, allow-list approval, open claims, payment
//! limits, funds, and the receiver's balance limit.

use crate::state::table::{Row as _, Slot};
use crate::transaction::restrictions::Terms;
use crate::transaction::write_set::{PreviousState, StateWrite};
use crate::transaction::{OperationResult, Transaction};
use kanjo_types::journal::{Account, Balances, Posting, PostingKind};
use kanjo_types::money::{Direction, FreezeTarget};
use kanjo_types::outcome::ResultCode;
use kanjo_types::policy::{Fee, Policy};
use kanjo_types::record::StateExtra;
use kanjo_types::record::auxiliary::Freeze;
use kanjo_types::{Amount, TokenId, UserId, WalletId};

/// One day of ledger time, in milliseconds.
const DAY_MS: u64 = 86_400_000;

/// The parts of a policy that every payment checks.
#[derive(Clone, Copy)]
pub(crate) struct PaymentRules {
    pub freezable: bool,
    pub allow_list: bool,
    pub limited: bool,
    pub fee: Option<Fee>,
}

impl PaymentRules {
    fn of(policy: &Policy) -> Self {
        Self {
            freezable: policy.freezable,
            allow_list: policy.allow_list,
            limited: !policy.classes.is_empty(),
            fee: policy.fee,
        }
    }

    pub(crate) fn fee_receiver(self) -> Option<WalletId> {
        self.fee.map(|fee| fee.receiver)
    }
}

/// A payment whose wallets and their owners have been looked up.
#[derive(Clone, Copy)]
pub(crate) struct Payment {
    pub token: TokenId,
    pub from: WalletId,
    pub from_owner: UserId,
    pub to: WalletId,
    pub to_owner: UserId,
    pub amount: Amount,
}

impl Payment {
    /// Returns the posting of the payment, without its fee.
    pub(crate) fn posting(&self, kind: PostingKind) -> Posting {
        let accounts = (Account::Balance(self.from), Account::Balance(self.to));
        Posting::new(kind, self.token, accounts, self.amount)
    }
}

impl Transaction<'_> {
    /// Returns the payment rules of a token, or `None` if it has none.
    pub(crate) fn rules(&self, token: TokenId, time_ms: u64) -> Option<PaymentRules> {
        self.policy(token, time_ms).map(PaymentRules::of)
    }

    /// Returns the owner of a wallet whose state in `token` the caller is about to change. Caches
    /// the wallet's slot, and adds the state to the write set if it exists.
    pub(crate) fn wallet_owner(&mut self, wallet: WalletId, token: TokenId) -> Option<UserId> {
        if !self.writes.wallets.is_empty()
            && let Some(write) = self.writes.wallets.get(&wallet)
        {
            return Some(write.owner);
        }
        // Always stage the state here, so that writes are in order of first access: the payer
        // first.
        let wallet_slot = self.stage_existing_state(wallet, token);
        if let Some(found) = self.writes.resolved_wallets.get(&wallet) {
            return Some(found.owner);
        }
        let found = self
            .state
            .wallet_at(wallet, wallet_slot.or_else(|| self.state.wallets().find(&wallet))?)?;
        self.writes.resolved_wallets.push(wallet, found);
        Some(found.owner)
    }

    /// Adds the state to the write set if it has a row and is not there yet. In that case returns
    /// the slot of its wallet.
    fn stage_existing_state(&mut self, wallet: WalletId, token: TokenId) -> Option<Slot> {
        let key = (wallet, token);
        if self.writes.states.position(&key).is_some() {
            return None;
        }
        let is_here =
            |slot: &Slot| self.state.states().at(*slot).is_some_and(|row| row.key() == key);
        let known = self.writes.state_slots.into_iter().flatten().find(is_here);
        let slot = known.or_else(|| self.state.states().find(&key))?;
        let row = self.state.states().at(slot)?;
        let before = PreviousState {
            hash: row.hash,
            version: row.version,
            transaction: row.transaction,
            at: row.at.into(),
            slot,
            balances: Balances::new(row.balance, &row.extra()),
        };
        let write = StateWrite { before: Some(before), balance: row.balance, extra: row.extra() };
        let wallet_slot = Slot { partition: slot.partition, slot: row.wallet_slot };
        self.writes.states.push(key, write);
        Some(wallet_slot)
    }

    /// Returns the pending write of a wallet state, creating it from the current row on first
    /// access.
    pub(crate) fn stage_state(&mut self, wallet: WalletId, token: TokenId) -> &mut StateWrite {
        let key = (wallet, token);
        let position = match self.writes.states.position(&key) {
            Some(position) => position,
            None => {
                self.stage_existing_state(wallet, token);
                let new = StateWrite {
                    before: None,
                    balance: Amount::ZERO,
                    extra: StateExtra::default(),
                };
                match self.writes.states.position(&key) {
                    Some(position) => position,
                    None => {
                        self.account_for_new_state(token);
                        self.writes.states.push(key, new)
                    }
                }
            }
        };
        let write = self.writes.states.at_mut(position);
        #[allow(clippy::expect_used)] // The position was found or created just above.
        write.expect("the pending write is at its position")
    }

    /// Returns the balance and the extra fields of a wallet state, including this transaction's
    /// pending writes. Writes nothing.
    pub(crate) fn current_state(&self, wallet: WalletId, token: TokenId) -> (Amount, StateExtra) {
        let key = (wallet, token);
        if let Some(write) = self.writes.states.get(&key) {
            return (write.balance, write.extra);
        }
        let row = self.state.states().get(&key);
        row.map_or((Amount::ZERO, StateExtra::default()), |row| (row.balance, row.extra()))
    }

    /// Checks that no freeze blocks money from leaving `from` or reaching `to`. Each is a wallet
    /// with its owner.
    pub(crate) fn check_freezes(
        &self,
        token: TokenId,
        time_ms: u64,
        from: Option<(WalletId, UserId)>,
        to: Option<(WalletId, UserId)>,
    ) -> OperationResult {
        let stops_all = |freeze: Freeze| {
            (from.is_some() && freeze.direction.stops_outgoing())
                || (to.is_some() && freeze.direction.stops_incoming())
        };
        if self.freeze_at(token, FreezeTarget::Token, time_ms).is_some_and(stops_all) {
            return Err(ResultCode::TokenFrozen);
        }
        let stops = |wallet: WalletId, owner: UserId, stops: fn(Direction) -> bool| {
            [FreezeTarget::Wallet(wallet), FreezeTarget::User(owner)]
                .into_iter()
                .filter_map(|target| self.freeze_at(token, target, time_ms))
                .map(|freeze| freeze.direction)
                .any(stops)
        };
        if from.is_some_and(|(wallet, owner)| stops(wallet, owner, Direction::stops_outgoing)) {
            return Err(ResultCode::SourceFrozen);
        }
        if to.is_some_and(|(wallet, owner)| stops(wallet, owner, Direction::stops_incoming)) {
            return Err(ResultCode::TargetFrozen);
        }
        Ok(())
    }

    /// Debits a wallet in a token without rules.
    pub(crate) fn debit(
        &mut self,
        wallet: WalletId,
        token: TokenId,
        amount: Amount,
    ) -> OperationResult {
        let write = self.stage_state(wallet, token);
        write.balance = write.balance.checked_sub(amount).ok_or(ResultCode::InsufficientFunds)?;
        Ok(())
    }

    /// Credits a wallet, repaying any overdraft first. The sum of balance and reserved funds must
    /// not overflow, so that reserved funds can always be released.
    pub(crate) fn credit(
        &mut self,
        wallet: WalletId,
        token: TokenId,
        amount: Amount,
    ) -> OperationResult {
        let write = self.stage_state(wallet, token);
        let repaid = write.extra.overdraft.min(amount);
        write.extra.overdraft = Amount(write.extra.overdraft.0 - repaid.0);
        let rest = Amount(amount.0 - repaid.0);
        write.balance = write.balance.checked_add(rest).ok_or(ResultCode::BalanceOverflow)?;
        let held = write.balance.checked_add(write.extra.reserved);
        held.map(|_| ()).ok_or(ResultCode::BalanceOverflow)
    }

    /// Returns a wallet's terms, without the credit or floor if the policy in force does not permit
    /// them.
    fn terms_in_force(&self, wallet: WalletId, token: TokenId) -> Terms {
        let mut terms = self.terms(wallet, token);
        let policy = self.policy(token, self.time_ms());
        if !policy.is_some_and(|policy| policy.credit) {
            terms.credit = Amount::ZERO;
        }
        if !policy.is_some_and(|policy| policy.floors) {
            terms.floor = Amount::ZERO;
        }
        terms
    }

    /// Returns the largest amount that [`Transaction::charge`] can debit from a wallet.
    pub(crate) fn spendable(&self, wallet: WalletId, token: TokenId) -> Amount {
        let terms = self.terms_in_force(wallet, token);
        let (balance, extra) = self.current_state(wallet, token);
        if terms.floor > Amount::ZERO {
            return Amount(balance.0.saturating_sub(terms.floor.0));
        }
        let credit = terms.credit.0.saturating_sub(extra.overdraft.0);
        Amount(balance.0.saturating_add(credit))
    }

    /// Debits a wallet, down to its floor or into its credit line.
    pub(crate) fn charge(
        &mut self,
        wallet: WalletId,
        token: TokenId,
        amount: Amount,
    ) -> OperationResult {
        let terms = self.terms_in_force(wallet, token);
        let write = self.stage_state(wallet, token);
        let Some(balance) = write.balance.checked_sub(amount) else {
            let missing = Amount(amount.0 - write.balance.0);
            let overdraft = write.extra.overdraft.checked_add(missing);
            let overdraft = overdraft.filter(|overdraft| *overdraft <= terms.credit);
            write.extra.overdraft = overdraft.ok_or(ResultCode::InsufficientFunds)?;
            write.balance = Amount::ZERO;
            return Ok(());
        };
        if balance < terms.floor {
            return Err(ResultCode::BelowFloor);
        }
        write.balance = balance;
        Ok(())
    }

    /// Checks that the wallet's balance, including reserved funds, is within its class's limit.
    pub(crate) fn check_balance_limit(
        &self,
        wallet: WalletId,
        token: TokenId,
        time_ms: u64,
    ) -> OperationResult {
        self.check_room((wallet, wallet), token, time_ms, Amount::ZERO)
    }

    /// Checks that a wallet can take `incoming` within the balance limit of the class of `home`.
    pub(crate) fn check_room(
        &self,
        (wallet, home): (WalletId, WalletId),
        token: TokenId,
        time_ms: u64,
        incoming: Amount,
    ) -> OperationResult {
        let Some(policy) = self.policy(token, time_ms).filter(|policy| !policy.classes.is_empty())
        else {
            return Ok(());
        };
        let limit = policy.limits(self.terms(home, token).class).max_balance;
        let (balance, extra) = self.current_state(wallet, token);
        let held = balance.checked_add(extra.reserved).and_then(|held| held.checked_add(incoming));
        match limit {
            Some(limit) if held.is_none_or(|held| held > limit) => Err(ResultCode::BalanceLimit),
            _ => Ok(()),
        }
    }

    /// Checks the limits of the payer's class and adds the payment to its daily total.
    pub(crate) fn count_payment(&mut self, payment: &Payment) -> OperationResult {
        let Payment { token, from, amount, .. } = *payment;
        let class = self.terms(from, token).class;
        let Some(policy) = self.policy(token, self.time_ms()) else { return Ok(()) };
        let limits = policy.limits(class);
        // Count in every class if any has a daily limit, because a wallet can change class during
        // the day.
        let counts = policy.classes.iter().any(|limits| limits.max_day.is_some());
        if limits.max_payment.is_some_and(|limit| amount > limit) {
            return Err(ResultCode::PaymentLimit);
        }
        if !counts {
            return Ok(());
        }
        let limit = limits.max_day.unwrap_or(Amount(u128::MAX));
        let day = day_of(self.time_ms());
        let extra = &mut self.stage_state(from, token).extra;
        let before = if extra.day == day { extra.paid_today } else { Amount::ZERO };
        let paid = before.checked_add(amount).filter(|paid| *paid <= limit);
        extra.paid_today = paid.ok_or(ResultCode::DayLimit)?;
        extra.day = day;
        Ok(())
    }

    /// Subtracts an amount from the daily total if it was reserved on the same day and never paid.
    pub(crate) fn uncount_payment(
        &mut self,
        (wallet, token): (WalletId, TokenId),
        amount: Amount,
        reserved_ms: u64,
        time_ms: u64,
    ) {
        let extra = &mut self.stage_state(wallet, token).extra;
        let day = day_of(time_ms);
        if extra.day == day && day_of(reserved_ms) == day {
            extra.paid_today = Amount(extra.paid_today.0.saturating_sub(amount.0));
        }
    }

    /// Returns the fee for a payment, or `None` on overflow. The fee is zero if its receiver is
    /// the payer, or is closed: closing one wallet must not stop all payments in the token.
    pub(crate) fn fee_of(
        &self,
        fee: Option<Fee>,
        from: WalletId,
        amount: Amount,
    ) -> Option<Amount> {
        match fee {
            Some(fee) if fee.receiver != from && !self.is_closed(fee.receiver) => {
                fee.for_amount(amount)
            }
            _ => Some(Amount::ZERO),
        }
    }

    /// Credits the fee for the last posting to its receiver, ignoring that wallet's limits.
    pub(crate) fn collect_fee(
        &mut self,
        token: TokenId,
        receiver: Option<WalletId>,
        amount: Amount,
    ) -> OperationResult {
        let Some(receiver) = receiver.filter(|_| amount.0 > 0) else { return Ok(()) };
        self.credit(receiver, token, amount)?;
        self.writes.fees.push((token, amount));
        self.add_fee_posting(receiver, amount);
        Ok(())
    }

    /// Executes a payment, under the token's rules if it has any. The caller must check
    /// authorization, and add the payment's posting first.
    pub(crate) fn pay(&mut self, payment: &Payment) -> OperationResult {
        self.pay_under(self.rules(payment.token, self.time_ms()), payment)
    }

    /// Like [`Transaction::pay`], under the given rules.
    pub(crate) fn pay_under(
        &mut self,
        rules: Option<PaymentRules>,
        payment: &Payment,
    ) -> OperationResult {
        let Payment { token, to, amount, .. } = *payment;
        let fee = self.charge_payment(rules, payment)?;
        self.credit(to, token, amount)?;
        let Some(rules) = rules else { return Ok(()) };
        if rules.limited {
            self.check_balance_limit(to, token, self.time_ms())?;
        }
        self.collect_fee(token, rules.fee_receiver(), fee)
    }

    /// Runs the checks on the payer's side, then debits the amount and the fee. Returns the fee.
    pub(crate) fn charge_payment(
        &mut self,
        rules: Option<PaymentRules>,
        payment: &Payment,
    ) -> Result<Amount, ResultCode> {
        self.check_open(payment.token, &[payment.from, payment.to])?;
        self.charge_payer(rules, payment)
    }

    /// Like [`Transaction::charge_payment`], but does not check that the wallets are open.
    pub(crate) fn charge_payer(
        &mut self,
        rules: Option<PaymentRules>,
        payment: &Payment,
    ) -> Result<Amount, ResultCode> {
        let Payment { token, from, amount, .. } = *payment;
        let Some(rules) = rules else {
            self.debit(from, token, amount)?;
            return Ok(Amount::ZERO);
        };
        self.check_can_pay(rules, payment)?;
        if rules.limited {
            self.count_payment(payment)?;
        }
        let fee = self.fee_of(rules.fee, from, amount).ok_or(ResultCode::InsufficientFunds)?;
        let total = amount.checked_add(fee).ok_or(ResultCode::InsufficientFunds)?;
        self.charge(from, token, total)?;
        Ok(fee)
    }

    /// Checks freezes, the receiver's approval and the payer's open claims.
    pub(crate) fn check_can_pay(&self, rules: PaymentRules, payment: &Payment) -> OperationResult {
        self.check_freezes_and_approval(rules, payment)?;
        if self.current_state(payment.from, payment.token).1.claims.0 > 0 {
            return Err(ResultCode::ClaimOpen);
        }
        Ok(())
    }

    /// Checks freezes and the receiver's approval. Only these are checked again when reserved funds
    /// are posted.
    pub(crate) fn check_freezes_and_approval(
        &self,
        rules: PaymentRules,
        payment: &Payment,
    ) -> OperationResult {
        let Payment { token, from, from_owner, to, to_owner, .. } = *payment;
        if rules.freezable {
            let (from, to) = (Some((from, from_owner)), Some((to, to_owner)));
            self.check_freezes(token, self.time_ms(), from, to)?;
        }
        if rules.allow_list && !self.terms(to, token).approved {
            return Err(ResultCode::NotApproved);
        }
        Ok(())
    }

    /// Looks up the token and wallets of a payment that is about to be executed, and stages their
    /// existing states.
    pub(crate) fn payment(
        &mut self,
        token: TokenId,
        from: WalletId,
        to: WalletId,
        amount: Amount,
    ) -> Result<Payment, ResultCode> {
        self.token_record(token).ok_or(ResultCode::UnknownToken)?;
        let from_owner = self.wallet_owner(from, token).ok_or(ResultCode::UnknownSourceWallet)?;
        let to_owner = self.wallet_owner(to, token).ok_or(ResultCode::UnknownTargetWallet)?;
        Ok(Payment { token, from, from_owner, to, to_owner, amount })
    }

    /// Like [`Transaction::payment`], but for a payment that executes later, so no wallet state is
    /// staged.
    pub(crate) fn future_payment(
        &self,
        token: TokenId,
        from: WalletId,
        to: WalletId,
        amount: Amount,
    ) -> Result<Payment, ResultCode> {
        self.token_record(token).ok_or(ResultCode::UnknownToken)?;
        let from_owner = self.owner_of(from).ok_or(ResultCode::UnknownSourceWallet)?;
        let to_owner = self.owner_of(to).ok_or(ResultCode::UnknownTargetWallet)?;
        Ok(Payment { token, from, from_owner, to, to_owner, amount })
    }
}

/// Returns the UTC day of `time_ms`, in days since 1970-01-01, saturating at `u32::MAX`.
fn day_of(time_ms: u64) -> u32 {
    u32::try_from(time_ms / DAY_MS).unwrap_or(u32::MAX)
}
