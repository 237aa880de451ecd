//! The pending writes of wallet states and supplies. Their fields can be changed only here.
//!
//! # Invariants
//! - A wallet has a balance or an overdraft, never both.
//! - Its balance and held funds together fit in an amount, so a release cannot fail.
//! - States are committed in the order in which they were first staged. That order is part of the
//!   receipt.

use crate::state::indexes::may_limit_users;
use crate::transaction::money::reason::Rule;
use crate::transaction::restrictions::Terms;
use crate::transaction::write_set::{WriteKey, WriteSet};
use crate::transaction::{OperationResult, Transaction};
use kanjo_types::fast_path::FastPath;
use kanjo_types::invariant::guaranteed;
use kanjo_types::journal::{Account, Balances, Posting};
use kanjo_types::outcome::ResultCode;
use kanjo_types::policy::{Policy, TokenRules};
use kanjo_types::record::{StateExtra, TokenRecord};
use kanjo_types::stored::Location;
use kanjo_types::{Amount, Hash, SignedAmount, TokenId, UserId, WalletId};
use smallvec::SmallVec;

/// One day of ledger time, in milliseconds.
const DAY_MS: u64 = 86_400_000;

/// The previous version of a wallet state, which the new version links to.
#[derive(Debug, Clone, Copy)]
pub(crate) struct PreviousState {
    pub hash: Hash,
    pub version: u64,
    pub transaction: Hash,
    pub at: Location,
    pub balances: Balances,
}

/// A pending write of a wallet state.
#[derive(Debug, Clone, Default)]
pub(crate) struct StateWrite {
    pub before: Option<PreviousState>,
    balance: Amount,
    extra: StateExtra,
    /// The overdraft that the token's credit includes. It lags while funds are not checked.
    counted_overdraft: Amount,
}

impl StateWrite {
    #[cfg(test)]
    pub(crate) fn with_balance(balance: Amount) -> Self {
        Self { balance, ..Self::default() }
    }

    pub(crate) fn balance(&self) -> Amount {
        self.balance
    }

    pub(crate) fn extra(&self) -> &StateExtra {
        &self.extra
    }

    /// Asserts the module's invariants on amounts. A failed movement can leave them broken, so
    /// they hold only for what is committed.
    fn assert_valid(&self) {
        assert!(
            self.balance == Amount::ZERO || self.extra.overdraft == Amount::ZERO,
            "a wallet has a balance or an overdraft, never both"
        );
        assert!(
            self.balance.checked_add(self.extra.reserved).is_some(),
            "a balance and its held funds together fit in an amount"
        );
        assert_eq!(self.extra.overdraft, self.counted_overdraft, "every overdraft is counted");
    }

    /// Takes from the balance, down to the floor or into the credit line.
    fn take(&mut self, amount: Amount, terms: Terms) -> OperationResult {
        let Some(balance) = self.balance.checked_sub(amount) else {
            let overdraft = self.extra.overdraft.checked_add(Amount(amount.0 - self.balance.0));
            let overdraft = overdraft.filter(|overdraft| *overdraft <= terms.credit);
            self.extra.overdraft = overdraft.ok_or(ResultCode::InsufficientFunds)?;
            self.balance = Amount::ZERO;
            return Ok(());
        };
        if balance < terms.floor {
            return Err(ResultCode::BelowFloor);
        }
        self.balance = balance;
        Ok(())
    }

    /// Repays the overdraft, and adds the rest to the balance. Returns `None` on overflow.
    fn add(&mut self, amount: Amount) -> Option<()> {
        let repaid = self.extra.overdraft.min(amount);
        self.extra.overdraft.0 -= repaid.0;
        self.balance = self.balance.checked_add(Amount(amount.0 - repaid.0))?;
        self.balance.checked_add(self.extra.reserved).map(drop)
    }

    /// Adds to the held funds. Returns `None` on overflow, which a credit line makes possible.
    fn add_held(&mut self, amount: Amount) -> Option<()> {
        self.extra.reserved = self.extra.reserved.checked_add(amount)?;
        self.balance.checked_add(self.extra.reserved).map(drop)
    }
}

impl Transaction<'_> {
    /// Returns the owner of a wallet whose state in `token` the caller is about to change. Caches
    /// the wallet, and adds the state to the write set if it exists.
    pub(crate) fn wallet_owner(&mut self, wallet: WalletId, token: TokenId) -> Option<UserId> {
        if !self.writes.wallets.is_empty()
            && let Some(write) = self.writes.wallets.get(&wallet)
        {
            return Some(write.owner);
        }
        // Always stage the state here, so that writes are in order of first access: the payer
        // first.
        self.stage_existing_state(wallet, token);
        if let Some(found) = self.writes.resolved_wallets.get(&wallet) {
            return Some(found.owner);
        }
        let found = self.committed().wallet(wallet)?.summary();
        self.writes.resolved_wallets.push(wallet, found);
        Some(found.owner)
    }

    /// Adds the state to the write set if it has a row and is not there yet.
    fn stage_existing_state(&mut self, wallet: WalletId, token: TokenId) {
        let key = (wallet, token);
        if self.writes.states.position(&key).is_some() {
            return;
        }
        let Some(row) = self.state.states().get(&key) else { return };
        if self.writes.resolved_wallets.position(&wallet).is_none()
            && FastPath::ResolvedReads.enter()
        {
            self.writes.resolved_wallets.push(wallet, row.summary);
        }
        let before = PreviousState {
            hash: row.hash,
            version: row.version,
            transaction: row.transaction,
            at: row.at.into(),
            balances: Balances::new(row.balance, &row.extra()),
        };
        let (balance, extra) = (row.balance, row.extra());
        let write =
            StateWrite { before: Some(before), balance, extra, counted_overdraft: extra.overdraft };
        self.writes.states.push(key, write);
    }

    /// Returns the pending write of a wallet state, which is created on first access.
    fn stage_state(&mut self, wallet: WalletId, token: TokenId) -> &mut StateWrite {
        let key = (wallet, token);
        let position = self.writes.states.position(&key).unwrap_or_else(|| {
            self.stage_existing_state(wallet, token);
            self.writes.states.position(&key).unwrap_or_else(|| {
                if self.policy_record(token).is_some_and(may_limit_users) {
                    let owner = self.owner_of_actor(wallet);
                    self.writes.new_states.insert((token, owner, wallet));
                }
                self.writes.states.push(key, StateWrite::default())
            })
        });
        guaranteed(self.writes.states.at_mut(position), "the pending write is at its position")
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

    /// Returns a wallet's balance less its overdraft.
    pub(super) fn signed_balance(&self, wallet: WalletId, token: TokenId) -> SignedAmount {
        let (balance, extra) = self.current_state(wallet, token);
        Balances::new(balance, &extra).balance
    }

    /// Returns a wallet's terms, without the credit or floor if `policy` does not permit them.
    pub(super) fn terms_under(&self, policy: &Policy, wallet: WalletId, token: TokenId) -> Terms {
        let terms = self.terms(wallet, token);
        let credit = if policy.credit { terms.credit } else { Amount::ZERO };
        let floor = if policy.floors { terms.floor } else { Amount::ZERO };
        Terms { credit, floor, ..terms }
    }

    /// Returns the largest amount that a wallet can pay, including any fee.
    pub(crate) fn spendable(&self, wallet: WalletId, token: TokenId) -> Amount {
        let policy = self.policy(token, self.time_ms());
        let terms =
            policy.map(|policy| self.terms_under(policy, wallet, token)).unwrap_or_default();
        let (balance, extra) = self.current_state(wallet, token);
        // A wallet that must keep a floor never reaches its credit line.
        if terms.floor > Amount::ZERO {
            return Amount(balance.0.saturating_sub(terms.floor.0));
        }
        let credit = terms.credit.0.saturating_sub(extra.overdraft.0);
        Amount(balance.0.saturating_add(credit))
    }

    pub(super) fn debit(
        &mut self,
        account: Account,
        token: TokenId,
        amount: Amount,
        terms: Terms,
    ) -> OperationResult {
        match account {
            Account::Balance(wallet) => {
                let terms = if self.defers_funds_check { Terms::UNLIMITED } else { terms };
                self.change_balance(wallet, token, |state| state.take(amount, terms))
            }
            Account::Reserved(wallet) => {
                let held = &mut self.stage_state(wallet, token).extra.reserved;
                *held = held.checked_sub(amount).ok_or(ResultCode::InsufficientFunds)?;
                Ok(())
            }
            // This only fixes the position of the token's row. See `book_supply`.
            Account::Issuance | Account::Interbank { .. } => {
                self.stage_token(token).map(drop).ok_or(ResultCode::UnknownToken)
            }
            // The rules of netting, reversal and channels keep these. The supply check of each
            // block fails if they get one wrong.
            Account::Netting(_) | Account::Clearing | Account::Remote { .. } => Ok(()),
        }
    }

    pub(super) fn credit(
        &mut self,
        account: Account,
        token: TokenId,
        amount: Amount,
        if_closed: Rule,
    ) -> OperationResult {
        match account {
            Account::Balance(wallet) => {
                if if_closed == Rule::Open {
                    self.reopen(wallet);
                }
                self.change_balance(wallet, token, |state| {
                    state.add(amount).ok_or(ResultCode::BalanceOverflow)
                })
            }
            Account::Reserved(wallet) => {
                self.stage_state(wallet, token).add_held(amount).ok_or(ResultCode::BalanceOverflow)
            }
            Account::Issuance
            | Account::Interbank { .. }
            | Account::Netting(_)
            | Account::Clearing
            | Account::Remote { .. } => Ok(()),
        }
    }

    /// Changes a wallet's balance, and counts its overdraft unless funds are checked later.
    pub(super) fn change_balance(
        &mut self,
        wallet: WalletId,
        token: TokenId,
        change: impl FnOnce(&mut StateWrite) -> OperationResult,
    ) -> OperationResult {
        let is_deferred = self.defers_funds_check;
        let state = self.stage_state(wallet, token);
        change(state)?;
        let overdraft = state.extra.overdraft;
        if overdraft == state.counted_overdraft || is_deferred {
            return Ok(());
        }
        let before = std::mem::replace(&mut state.counted_overdraft, overdraft);
        self.count_overdraft(wallet, token, before, overdraft)
    }

    /// Updates the token's totals if the posting issues or redeems.
    pub(super) fn book_supply(&mut self, posting: &Posting) -> OperationResult {
        let Posting { token, from, to, amount, .. } = *posting;
        let is_issued = from.changes_supply();
        if !(is_issued || to.changes_supply()) || amount == Amount::ZERO {
            return Ok(());
        }
        let record = self.stage_token(token).ok_or(ResultCode::UnknownToken)?;
        let total = if is_issued { &mut record.issued } else { &mut record.redeemed };
        *total = total.checked_add(amount).ok_or(ResultCode::SupplyOverflow)?;
        Ok(())
    }

    /// Checks that the supply is not negative, and optionally that it is within its cap together
    /// with the credit outstanding.
    pub(super) fn check_supply(&self, token: TokenId, is_capped: bool) -> OperationResult {
        let cap = self.policy(token, self.time_ms()).and_then(|policy| policy.supply_cap);
        let record = self.token_record(token).ok_or(ResultCode::UnknownToken)?;
        // With overdrafts, wallets can hold more than was issued.
        let supply = record.issued.checked_sub(record.redeemed).ok_or(ResultCode::NothingIssued)?;
        let Some(cap) = cap.filter(|_| is_capped) else { return Ok(()) };
        // Only the home ledger knows how much of the cap is left.
        self.check_at_home(token)?;
        let credit = [self.total_credit(token), self.credit_elsewhere(token)];
        match credit.into_iter().try_fold(supply, Amount::checked_add) {
            Some(total) if total <= cap => Ok(()),
            _ => Err(ResultCode::SupplyCap),
        }
    }

    /// Gives a token the issuer and the policies that it has on its home ledger. It keeps its own
    /// credit outstanding and, unless `is_first`, its charter.
    pub(crate) fn replace_rules(
        &mut self,
        token: TokenId,
        issuer: UserId,
        mut rules: Option<Box<TokenRules>>,
        is_first: bool,
    ) -> OperationResult {
        let record = self.token_record(token).ok_or(ResultCode::UnknownToken)?;
        let charters = [&record.rules, &rules].map(|it| it.as_ref().map(|it| &it.charter));
        if !is_first && charters[0] != charters[1] {
            return Err(ResultCode::AgainstCharter);
        }
        if let Some(rules) = &mut rules {
            let own = record.rules.as_ref().map(|it| (it.credit, it.credit_peak));
            (rules.credit, rules.credit_peak) = own.unwrap_or_default();
        }
        if (record.issuer, &record.rules) != (issuer, &rules) {
            let record = guaranteed(self.stage_token(token), "the token exists");
            (record.issuer, record.rules) = (issuer, rules);
        }
        Ok(())
    }

    /// Returns the pending write of a token, creating it from the current row on first access.
    fn stage_token(&mut self, token: TokenId) -> Option<&mut TokenRecord> {
        let position = match self.writes.tokens.position(&token) {
            Some(position) => position,
            None => {
                let row = self.committed().token(token)?;
                let mut record = row.record.clone();
                record.version += 1;
                record.previous = row.hash;
                self.writes.order.push(WriteKey::Token(token));
                self.writes.tokens.push(token, record)
            }
        };
        self.writes.tokens.at_mut(position)
    }

    /// Stages a token's rules for a change. Returns `None` if the token is unknown or has none.
    pub(crate) fn token_rules_mut(&mut self, token: TokenId) -> Option<&mut TokenRules> {
        self.stage_token(token)?.rules.as_deref_mut()
    }

    /// Stages the sum of the claims that a wallet owes for a change. It is no money, but stops the
    /// wallet's payments while it is positive. A closed wallet is reopened, so that it can be paid.
    pub(crate) fn claims_mut(&mut self, wallet: WalletId, token: TokenId) -> &mut Amount {
        self.reopen(wallet);
        &mut self.stage_state(wallet, token).extra.claims
    }

    /// Sets the sum of a wallet's payments on the current day.
    pub(super) fn set_paid_today(&mut self, wallet: WalletId, token: TokenId, paid: Amount) {
        let day = day_of(self.time_ms());
        let extra = &mut self.stage_state(wallet, token).extra;
        (extra.day, extra.paid_today) = (day, paid);
    }

    /// Returns the current day of the daily limits.
    pub(crate) fn day(&self) -> u32 {
        day_of(self.time_ms())
    }

    /// Returns whether `time_ms` is in the current day of the daily limits.
    pub(crate) fn is_today(&self, time_ms: u64) -> bool {
        day_of(time_ms) == day_of(self.time_ms())
    }

    /// Subtracts an amount from the daily total if it was put on hold today and never paid.
    pub(crate) fn uncount_payment(
        &mut self,
        wallet: WalletId,
        token: TokenId,
        amount: Amount,
        held_ms: u64,
    ) {
        let (day, is_today) = (day_of(self.time_ms()), self.is_today(held_ms));
        let extra = &mut self.stage_state(wallet, token).extra;
        if extra.day == day && is_today {
            // The hold was not counted if the token had no daily limit at the time.
            extra.paid_today = Amount(extra.paid_today.0.saturating_sub(amount.0));
        }
    }
}

impl WriteSet {
    /// Returns the postings that the operations do not imply.
    pub(crate) fn stored_postings(&self) -> Vec<Posting> {
        self.postings.iter().filter(|posting| !posting.is_implied()).cloned().collect()
    }

    /// Asserts that the postings lead from the previous version of every written state to its new
    /// one, which is valid, and touch no other state.
    pub(crate) fn assert_postings_explain_states(&self) {
        let before = self.states.iter().map(|(_, write)| write.before.map(|it| it.balances));
        let mut running: SmallVec<[Balances; 4]> = before.map(Option::unwrap_or_default).collect();
        for posting in &self.postings {
            for (side, account) in posting.sides() {
                let Some(wallet) = account.wallet() else { continue };
                let position = self.states.position(&(wallet, posting.token));
                let balances = position.and_then(|position| running.get_mut(position));
                let balances = guaranteed(balances, "a posting's wallet states are written");
                let next = balances.apply(account, side, posting.amount);
                *balances = guaranteed(next, "a running balance stays in range");
            }
        }
        self.states.iter().for_each(|(_, write)| write.assert_valid());
        let after = self.states.iter().map(|(_, it)| Balances::new(it.balance, &it.extra));
        assert!(after.eq(running), "the postings explain every changed wallet state");
    }
}

/// Returns the UTC day of `time_ms`, in days since 1970-01-01, saturating at `u32::MAX`.
pub(super) fn day_of(time_ms: u64) -> u32 {
    u32::try_from(time_ms / DAY_MS).unwrap_or(u32::MAX)
}
