//! Bookings: the bank's own entries, such as loans, write-offs, corrections and interest.
//!
//! A booking needs the issuer's threshold, because it can overdraw the debited wallet and so create
//! money. Interest depends on history, which the ledger does not keep, so a node computes it and
//! the ledger bounds it.
//!
//! # Invariants
//! - A booking takes no money from a wallet whose owner has not approved it, or that is frozen. The
//!   one exception is interest, up to the policy's maximum rate, on a debt that the ledger has
//!   seen.
//! - A wallet's interest periods on each side follow each other without overlap.

use crate::ops::books::check_computed_from;
use crate::ops::money::transfer::Payment;
use crate::transaction::money::Movement;
use crate::transaction::money::credit::count_debt_days;
use crate::transaction::money::reason::MoveReason;
use crate::transaction::{OperationResult, Transaction};
use kanjo_types::books::AccrualRecord;
use kanjo_types::interest::{InterestTerms, Rounding};
use kanjo_types::invariant::narrow;
use kanjo_types::journal::{AccruedPeriod, Item, Posting, PostingKind, Side};
use kanjo_types::money::Role;
use kanjo_types::outcome::ResultCode;
use kanjo_types::policy::{INTEREST_MAX_DEFAULT_PPM, Policy};
use kanjo_types::transaction::PayInterest;
use kanjo_types::{Amount, Date, SignedAmount, TokenId};
use std::collections::BTreeMap;

/// The work of computing the interest of one day.
const INTEREST_DAY: usize = 8;
/// The days of the shortest year of any day count, times the parts of a rate.
const YEAR_DAYS_PPM: u128 = 360 * 1_000_000;

/// Makes a booking that the issuer has approved.
pub(crate) fn book(
    tx: &mut Transaction<'_>,
    reason: MoveReason,
    posting: Posting,
) -> OperationResult {
    // Money can be owed to a holder who has since left the allow list, but a booking admits nobody.
    let token = posting.token;
    let has_allow_list = tx.policy(token, tx.time_ms()).is_some_and(|policy| policy.allow_list);
    let is_stranger =
        |to| tx.committed().state_hash(to, token).is_none() && !tx.terms(to, token).approved;
    if has_allow_list && posting.to.wallet().is_some_and(is_stranger) {
        return Err(ResultCode::NotApproved);
    }
    tx.move_money(Movement { overdraws: true, ..Movement::new(reason, posting) }).map(drop)
}

pub(crate) fn pay_interest(tx: &mut Transaction<'_>, operation: &PayInterest) -> OperationResult {
    let &PayInterest { token, wallet, side, counterparty, terms, amount, height } = operation;
    let (from, to) =
        if side == Side::Credit { (counterparty, wallet) } else { (wallet, counterparty) };
    let payment = Payment::later(tx, token, from, to, amount)?;
    tx.check_role(token, Role::Issuer)?;
    let period = terms.period;
    let before = tx.accrual(wallet, token);
    if before.through(side) >= Some(period.first) {
        return Err(ResultCode::InterestAccrued);
    }
    check_computed_from(tx, token, period.last, height, before.backdated_height)?;
    if tx.value_date.is_some_and(|date| date < period.last) {
        return Err(ResultCode::DateTooEarly);
    }
    let highest = highest_terms(tx, token, terms)?;
    let reason = if side == Side::Debit && amount <= interest_on_debt(tx, &before, highest) {
        MoveReason::DebtInterest
    } else {
        payment.check_signed(tx)?;
        if amount > interest_on_all_money(tx, token, highest) {
            return Err(ResultCode::InterestTooHigh);
        }
        MoveReason::Booking
    };
    let item = Item::Period(AccruedPeriod { period, side, previous: before.through(side) });
    book(tx, reason, payment.posting(PostingKind::Interest).with_item(item))?;
    let mut accrual = tx.accrual(wallet, token);
    accrual.set(side, Some(period.last), Some(terms));
    if let (Some(span), Some(earlier)) = (&mut accrual.overdrawn, before.overdrawn) {
        // A charge that is later reversed must not have raised the bound on the next one.
        span.peak = span.peak.min(earlier.peak);
        if reason == MoveReason::DebtInterest {
            let overdraft = tx.current_state(wallet, token).1.overdraft;
            count_debt_days(span, day_after(period.last), overdraft);
            let charged = debt_days_for(amount, highest.rate_ppm);
            span.debt_days.0 = span.debt_days.0.saturating_sub(charged);
        }
    }
    tx.put_accrual(accrual);
    Ok(())
}

/// If `posting` booked interest, frees its days, because all of it has been reversed.
///
/// # Errors
/// [`ResultCode::InterestAccrued`] if a later period stands, which has borne interest on this one.
pub(crate) fn free_interest_days(tx: &mut Transaction<'_>, posting: &Posting) -> OperationResult {
    let (PostingKind::Interest, Some(Item::Period(AccruedPeriod { period, side, previous }))) =
        (posting.kind, posting.item)
    else {
        return Ok(());
    };
    let wallet = if side == Side::Credit { posting.to.wallet() } else { posting.from.wallet() };
    let accrual = wallet.map(|wallet| tx.accrual(wallet, posting.token));
    let accrual = accrual.filter(|it| it.through(side) == Some(period.last));
    let mut accrual = accrual.ok_or(ResultCode::InterestAccrued)?;
    accrual.set(side, previous, None);
    if let Some(span) = accrual.overdrawn.as_mut().filter(|_| side == Side::Debit) {
        let freed = debt_days_for(posting.amount, rate_limit_ppm(tx, posting.token));
        span.debt_days.0 = span.debt_days.0.saturating_add(freed);
    }
    tx.put(accrual);
    Ok(())
}

fn rate_limit_ppm(tx: &Transaction<'_>, token: TokenId) -> u32 {
    tx.policy(token, tx.time_ms()).map_or(INTEREST_MAX_DEFAULT_PPM, Policy::interest_limit_ppm)
}

/// Checks the rate of `terms`, and returns the most that the policy permits for their period.
fn highest_terms(
    tx: &Transaction<'_>,
    token: TokenId,
    terms: InterestTerms,
) -> Result<InterestTerms, ResultCode> {
    let rate_ppm = rate_limit_ppm(tx, token);
    if terms.rate_ppm > rate_ppm {
        return Err(ResultCode::InterestTooHigh);
    }
    let days: usize = narrow(terms.period.last.days_since(terms.period.first), "it is validated");
    tx.charge_work(INTEREST_DAY * days)?;
    Ok(InterestTerms { rate_ppm, rounding: Rounding::Up, ..terms })
}

/// Returns the most interest that a wallet can owe for a period: that on its highest debt on each
/// day, and at most that on all of its debt on which none has been charged.
fn interest_on_debt(tx: &Transaction<'_>, accrual: &AccrualRecord, terms: InterestTerms) -> Amount {
    let Some(mut span) = accrual.overdrawn else { return Amount::ZERO };
    let overdraft = tx.current_state(accrual.wallet, accrual.token).1.overdraft;
    let debt = SignedAmount::from(span.peak.max(overdraft));
    let repaid = span.last.map(|last| (day_after(last), debt.negated()));
    let changes = [(span.first, debt)].into_iter().chain(repaid).collect();
    let on_peak = terms.interest(SignedAmount::default(), &changes).unwrap_or(Amount(u128::MAX));
    count_debt_days(&mut span, day_after(terms.period.last), overdraft);
    let product = span.debt_days.0.checked_mul(terms.rate_ppm.into());
    on_peak.min(Amount(product.map_or(u128::MAX, |it| it / YEAR_DAYS_PPM + 1)))
}

/// Returns the debt, in smallest units times days, that bears `interest` at a rate. One unit is
/// left out, because the interest may have been rounded up.
fn debt_days_for(interest: Amount, rate_ppm: u32) -> u128 {
    let product = interest.0.saturating_sub(1).saturating_mul(YEAR_DAYS_PPM);
    product.checked_div(rate_ppm.into()).unwrap_or(0)
}

fn day_after(date: Date) -> Date {
    date.plus_days(1).unwrap_or(Date::MAX)
}

/// Returns the interest on all that was ever issued or lent, which no balance can have exceeded.
fn interest_on_all_money(tx: &Transaction<'_>, token: TokenId, terms: InterestTerms) -> Amount {
    let money = tx.token_record(token).and_then(|record| {
        let lent = record.rules.as_ref().map_or(Amount::ZERO, |rules| rules.credit_peak);
        record.issued.checked_add(lent)
    });
    let interest = money.and_then(|money| terms.interest(money.into(), &BTreeMap::new()));
    interest.unwrap_or(Amount(u128::MAX))
}
