//! The limits of a wallet class: per payment, per day, and on the balance.
//!
//! # Invariant
//! A transaction that fails for another reason does not show whether a payment fits under the
//! balance limit of a user who did not sign, or whether such a user has enough to pay. Otherwise a
//! payment followed by a false condition would answer "is the balance above x?" for free, and a
//! bisection would find the balance.

use crate::transaction::money::Actor;
use crate::transaction::money::balance::day_of;
use crate::transaction::{OperationResult, Transaction};
use crate::work::ROW_SCANNED;
use kanjo_types::journal::{Account, Posting};
use kanjo_types::outcome::ResultCode;
use kanjo_types::policy::Policy;
use kanjo_types::record::StateExtra;
use kanjo_types::transaction::LEDGER;
use kanjo_types::{Amount, Operation, TokenId, UserId, WalletId};

/// The checks of other users' wallets, whose result is reported when the transaction ends.
#[derive(Clone, Copy)]
pub(crate) struct DeferredLimit {
    /// The first operation with such a check. It is named whichever check fails, because the
    /// sender could otherwise end the transaction with a payment to a wallet known to be full.
    operation: u32,
    /// The code, which for the same reason does not depend on which check fails.
    code: ResultCode,
    has_failed: bool,
}

impl Transaction<'_> {
    /// Checks the limits of the payer's class and adds the posting to its daily total. `whole` is
    /// the amount of the payment of which it may be a part.
    pub(super) fn count_payment(
        &mut self,
        from: WalletId,
        posting: &Posting,
        whole: Amount,
    ) -> OperationResult {
        let Posting { token, amount, .. } = *posting;
        let Some(policy) = self.policy(token, self.time_ms()) else { return Ok(()) };
        let limits = policy.limits(self.terms(from, token).class);
        if limits.max_payment.is_some_and(|limit| whole > limit) {
            return Err(ResultCode::PaymentLimit);
        }
        // Count in every class if any has a daily limit, because a wallet can change class during
        // the day.
        if policy.classes.iter().all(|limits| limits.max_day.is_none()) {
            return Ok(());
        }
        let day = day_of(self.time_ms());
        let today = |(_, it): (Amount, StateExtra)| {
            if it.day == day { it.paid_today } else { Amount::ZERO }
        };
        let paid = today(self.current_state(from, token)).checked_add(amount);
        let paid = paid.ok_or(ResultCode::DayLimit)?;
        if let Some(limit) = limits.max_day {
            let others = self.states_counted_with(from, token, policy).into_iter().map(today);
            if !fits(limit, others.chain([paid])) {
                return Err(ResultCode::DayLimit);
            }
        }
        self.set_paid_today(from, token, paid);
        Ok(())
    }

    /// Checks that the payee's balance, its held funds and `expected` fit the limit of its class.
    pub(super) fn check_balance_limit(
        &mut self,
        payee: Actor,
        posting: &Posting,
        expected: Amount,
    ) -> OperationResult {
        let token = posting.token;
        let Some(policy) = self.policy(token, self.time_ms()) else { return Ok(()) };
        let limit = policy.limits(self.terms(payee.home, token).class).max_balance;
        let is_exceeded = limit.is_some_and(|limit| {
            let others = self.states_counted_with(payee.wallet, token, policy);
            let states = others.into_iter().chain([self.current_state(payee.wallet, token)]);
            let amounts = states.flat_map(|(balance, extra)| [balance, extra.reserved]);
            !fits(limit, amounts.chain([expected]))
        });
        let owner = || self.owner_of_actor(payee.wallet);
        let is_deferred = self.can_defer(posting)
            && !self.signed_by(&owner())
            && !(is_exceeded && self.has_key_of(owner()));
        if is_deferred {
            self.defer(ResultCode::BalanceLimit, is_exceeded);
        }
        if is_exceeded && !is_deferred { Err(ResultCode::BalanceLimit) } else { Ok(()) }
    }

    /// Returns whether the failure of a posting can wait for the end of the transaction. Inside a
    /// savepoint, a contract, schedule or packet must learn the result at once.
    pub(super) fn can_defer(&self, posting: &Posting) -> bool {
        !self.writes.has_savepoint() && self.author() != LEDGER && posting.from != Account::Issuance
    }

    /// Notes the result of a check that is reported when the transaction ends.
    pub(super) fn defer(&mut self, code: ResultCode, has_failed: bool) {
        let first = DeferredLimit { operation: self.operation, code, has_failed };
        let deferred = self.deferred_limit.get_or_insert(first);
        deferred.has_failed |= has_failed;
        if code == ResultCode::WalletUnavailable {
            deferred.code = code;
        }
    }

    /// Notes that the outcome of the current operation depends on the balances of `owners`.
    pub(crate) fn depend_on_funds_of(&mut self, owners: impl IntoIterator<Item = UserId>) {
        if self.dry_run.is_none() && owners.into_iter().any(|owner| !self.signed_by(&owner)) {
            self.first_with_hidden_funds.get_or_insert(self.operation);
        }
    }

    /// Returns the result of a transaction with `operations`, given its first `failure`.
    pub(crate) fn disclosed_failure(
        &self,
        operations: &[Operation],
        failure: Option<(ResultCode, u32)>,
    ) -> Option<(ResultCode, u32)> {
        let deferred = self.deferred_limit.filter(|it| it.has_failed);
        let failure = failure.or(deferred.map(|it| (it.code, it.operation)))?;
        if let Some(index) = self.first_duplicate(operations, failure.1) {
            return Some((ResultCode::ExternalIdTaken, index));
        }
        let Some(hidden) = self.first_with_hidden_funds else { return Some(failure) };
        let mut steps = operations.iter().filter(|it| !matches!(it, Operation::Parties { .. }));
        Some(match operations.get(hidden as usize) {
            // Even alone it can fail after the payer's funds were found to suffice.
            Some(Operation::Post { .. }) => (ResultCode::ExcessDeclined, hidden),
            _ if steps.nth(1).is_some() => (ResultCode::ReasonWithheld, hidden),
            _ => failure,
        })
    }

    /// Returns the states of the other wallets that count towards the limits of `wallet`.
    fn states_counted_with(
        &self,
        wallet: WalletId,
        token: TokenId,
        policy: &Policy,
    ) -> Vec<(Amount, StateExtra)> {
        if !policy.limits_per_user {
            return Vec::new();
        }
        let owner = self.owner_of_actor(wallet);
        let all = self.committed().wallets_of(owner, token);
        let all = all.chain(self.writes.new_wallets_of(owner, token));
        let others = all.filter(|other| *other != wallet);
        let states: Vec<_> = others.map(|other| self.current_state(other, token)).collect();
        self.work().add(ROW_SCANNED * states.len());
        states
    }
}

/// Returns whether the sum of `amounts` is at most `limit`.
fn fits(limit: Amount, mut amounts: impl Iterator<Item = Amount>) -> bool {
    amounts.try_fold(limit, Amount::checked_sub).is_some()
}
