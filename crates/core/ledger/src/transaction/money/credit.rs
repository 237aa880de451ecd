//! Credit: money that can be spent although nobody has issued it.
//!
//! A wallet's credit is the greater of its credit limit and its overdraft. Drawing on a limit
//! therefore changes nothing here, and the supply cap never stops a customer's payment.
//!
//! # Invariants
//! - A token's `credit` is the sum of its wallets' credit after every operation.
//! - It rises only with the issuer's approval, and only within the supply cap.
//! - An overdrawn wallet is open, so that its debt can be repaid.

use crate::transaction::{OperationResult, Transaction};
use kanjo_types::books::{AccrualRecord, OverdraftSpan};
use kanjo_types::invariant::guaranteed;
use kanjo_types::outcome::ResultCode;
use kanjo_types::record::RowKey;
use kanjo_types::{Amount, Date, TokenId, WalletId};

/// The days that the day count 30E/360 adds to February.
const FEBRUARY_DAYS_ADDED: u128 = 2;

/// Counts the days before `date` that are not counted yet, on which the debt was `overdraft`.
pub(crate) fn count_debt_days(span: &mut OverdraftSpan, date: Date, overdraft: Amount) {
    add_debt_days(span, overdraft.0, days_between(span.counted_until, date));
    span.counted_until = span.counted_until.max(date);
}

fn add_debt_days(span: &mut OverdraftSpan, debt: u128, days: u128) {
    span.debt_days.0 = span.debt_days.0.saturating_add(debt.saturating_mul(days));
}

fn days_between(first: Date, end: Date) -> u128 {
    u128::try_from(end.days_since(first)).unwrap_or(0)
}

/// Returns the span after an overdraft has risen from `before` to `after`, with effect from `date`.
fn with_more_debt(
    earlier: Option<OverdraftSpan>,
    date: Date,
    before: Amount,
    after: Amount,
) -> OverdraftSpan {
    let mut span = earlier.unwrap_or(OverdraftSpan {
        peak: Amount::ZERO,
        first: date,
        last: None,
        debt_days: Amount::ZERO,
        counted_until: date,
    });
    count_debt_days(&mut span, date, before);
    let days_counted = days_between(date, span.counted_until);
    add_debt_days(&mut span, after.0 - before.0, days_counted);
    let above_peak = after.0.saturating_sub(span.peak.0);
    add_debt_days(&mut span, above_peak, FEBRUARY_DAYS_ADDED);
    OverdraftSpan { peak: span.peak.max(after), first: span.first.min(date), last: None, ..span }
}

impl Transaction<'_> {
    /// Returns a token's credit outstanding.
    pub(crate) fn total_credit(&self, token: TokenId) -> Amount {
        let rules = self.token_record(token).and_then(|record| record.rules.as_deref());
        rules.map_or(Amount::ZERO, |rules| rules.credit)
    }

    /// Returns whether the issuer can overdraw a wallet. What a contract is sent must raise its
    /// balance, and a mirror cannot show a debt.
    pub(crate) fn can_be_overdrawn(&self, wallet: WalletId, token: TokenId) -> bool {
        self.policy(token, self.time_ms()).is_some_and(|policy| policy.credit)
            && !self.is_contract_wallet(wallet)
            && !self.is_zone_wallet(wallet)
    }

    /// Counts the credit limit that a wallet is about to get.
    pub(crate) fn count_credit_limit(
        &mut self,
        wallet: WalletId,
        token: TokenId,
        limit: Amount,
    ) -> OperationResult {
        let has_risen = self.recount_credit(wallet, token, limit)?;
        self.check_supply(token, has_risen)
    }

    /// Works like [`Transaction::count_credit_limit`], whatever the supply cap. Returns whether the
    /// wallet's credit has risen.
    pub(crate) fn recount_credit(
        &mut self,
        wallet: WalletId,
        token: TokenId,
        limit: Amount,
    ) -> Result<bool, ResultCode> {
        let overdraft = self.current_state(wallet, token).1.overdraft;
        let before = self.terms(wallet, token).credit.max(overdraft);
        self.count_credit(token, before, limit.max(overdraft))?;
        Ok(limit > before)
    }

    /// Counts a change of a wallet's overdraft. One that falls cannot fail.
    #[cold]
    pub(super) fn count_overdraft(
        &mut self,
        wallet: WalletId,
        token: TokenId,
        before: Amount,
        after: Amount,
    ) -> OperationResult {
        let limit = self.terms(wallet, token).credit;
        self.count_credit(token, before.max(limit), after.max(limit))?;
        let mut accrual = self.accrual(wallet, token);
        // The books may be opened later and in any time zone, whose date is within a day of UTC's.
        let today = Date::in_utc(self.time_ms());
        let date = self.value_date.or_else(|| self.today(token).ok());
        let day = |offset| date.or(today.plus_days(offset)).unwrap_or(today);
        if after > before {
            self.reopen(wallet);
            let is_uncharged =
                |it: &OverdraftSpan| it.last.is_none() || it.last > accrual.charged_through;
            let earlier = accrual.overdrawn.filter(is_uncharged);
            accrual.overdrawn = Some(with_more_debt(earlier, day(-1), before, after));
        } else if let Some(span) = &mut accrual.overdrawn {
            count_debt_days(span, day(1), before);
            // A repayment that is dated before a later change counts from that change.
            span.last = (after == Amount::ZERO).then_some(span.counted_until);
        }
        self.put_accrual(accrual);
        Ok(())
    }

    fn count_credit(&mut self, token: TokenId, before: Amount, after: Amount) -> OperationResult {
        if before == after {
            return Ok(());
        }
        // Without rules, only a netting that is about to fail can have left an overdraft.
        let rules = self.token_rules_mut(token).ok_or(ResultCode::InsufficientFunds)?;
        let others = guaranteed(rules.credit.checked_sub(before), "a wallet's credit is counted");
        rules.credit = others.checked_add(after).ok_or(ResultCode::SupplyOverflow)?;
        rules.credit_peak = rules.credit_peak.max(rules.credit);
        Ok(())
    }

    /// Returns what the ledger knows of a wallet's past, which may be nothing.
    pub(crate) fn accrual(&self, wallet: WalletId, token: TokenId) -> AccrualRecord {
        let record = self.get::<AccrualRecord>(RowKey::wallet_state(wallet, token));
        record.cloned().unwrap_or_else(|| AccrualRecord::new(wallet, token))
    }

    /// Stages such a record if it has changed.
    pub(crate) fn put_accrual(&mut self, record: AccrualRecord) {
        let current = self.accrual(record.wallet, record.token);
        if record != (AccrualRecord { links: record.links, ..current }) {
            self.put(record);
        }
    }
}
