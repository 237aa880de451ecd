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
        let overdraft = self.current_state(wallet, token).1.overdraft;
        let before = self.terms(wallet, token).credit.max(overdraft);
        self.count_credit(token, before, limit.max(overdraft))?;
        self.check_supply(token, limit > before)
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
        let day = |offset| today.plus_days(offset).unwrap_or(today);
        if after > before {
            self.reopen(wallet);
            let is_uncharged =
                |it: &OverdraftSpan| it.last.is_none() || it.last > accrual.charged_through;
            let mut span = OverdraftSpan {
                peak: after,
                first: self.value_date.unwrap_or(day(-1)),
                last: None,
            };
            if let Some(earlier) = accrual.overdrawn.filter(is_uncharged) {
                span.peak = span.peak.max(earlier.peak);
                span.first = span.first.min(earlier.first);
            }
            accrual.overdrawn = Some(span);
        } else if after == Amount::ZERO {
            accrual.overdrawn.iter_mut().for_each(|span| span.last = Some(day(1)));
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
