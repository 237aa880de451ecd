//! Splits: one payer pays several payees, all or nothing. Only a part that another ledger refuses
//! comes back alone.
//!
//! # Invariant
//! A split evades no rule of a transfer. Each part pays its own fee, so that many payments do not
//! cost one, and the limit per payment applies to the total, so that one does not pass for many.

use crate::ops::money::transfer::Payment;
use crate::transaction::money::reason::MoveReason;
use crate::transaction::money::{Movement, Part};
use crate::transaction::{OperationResult, Transaction};
use crate::work::ROW_SCANNED;
use kanjo_types::journal::PostingKind;
use kanjo_types::outcome::ResultCode;
use kanjo_types::split::{Portion, SplitPart, apportion};
use kanjo_types::transaction::Split;
use kanjo_types::{Amount, TokenId, WalletId};

pub(crate) fn split(tx: &mut Transaction<'_>, operation: &Split) -> OperationResult {
    let &Split { token, from, amount, ref parts, ref reference } = operation;
    for part in parts {
        let ledger = tx.located(part.to);
        Payment::later_on(tx, ledger, token, from, part.to, Amount::ZERO)?.check_signed(tx)?;
    }
    let (total, spare) = match amount {
        Some(total) => (total, Amount::ZERO),
        None => largest_total(tx, token, from, parts)?,
    };
    let amounts = apportion(total, parts).filter(|_| total > Amount::ZERO);
    let paid = parts.iter().zip(amounts.ok_or(ResultCode::InsufficientFunds)?);
    let paid: Vec<_> = paid.filter(|(_, amount)| *amount > Amount::ZERO).collect();
    let sum: u128 = paid.iter().map(|(_, amount)| amount.0).sum();
    assert_eq!(sum, total.0, "the parts of a split add up to its total");
    let first = |is_wanted: fn(&SplitPart) -> bool| paid.iter().position(|(it, _)| is_wanted(it));
    let gets_spare =
        first(|part| part.portion == Portion::Remainder).or(first(|part| part.fixed().is_none()));
    // Rounding leaves at most a unit per part. More is left if a further part cannot pay its flat
    // fee, and must neither stay behind nor go to another payee.
    if spare.0 > gets_spare.map_or(0, |_| paid.len() as u128) {
        return Err(ResultCode::InsufficientFunds);
    }
    let whole = Amount(total.0 + spare.0);
    for (number, &(part, charged)) in paid.iter().enumerate() {
        let amount = Amount(charged.0 + if gets_spare == Some(number) { spare.0 } else { 0 });
        let payment = Payment::now_on(tx, tx.located(part.to), token, from, part.to, amount)?;
        let posting = payment.posting(PostingKind::Split).with_reference(reference);
        let part = Some(Box::new(Part { whole, charged, charged_before: Amount::ZERO }));
        tx.move_money(Movement { part, ..Movement::new(MoveReason::Transfer, posting) })?;
    }
    Ok(())
}

/// Returns the total that a wallet can pay from its own money with the fees, and what is then left.
///
/// Fees are rounded, so it can be that no total uses up the balance exactly. The few spare units
/// are paid without a further fee, because the wallet must end up empty, for example to be closed.
fn largest_total(
    tx: &Transaction<'_>,
    token: TokenId,
    from: WalletId,
    parts: &[SplitPart],
) -> Result<(Amount, Amount), ResultCode> {
    let available = tx.spendable(from, token).min(tx.current_state(from, token).0);
    let tariff = tx.policy(token, tx.time_ms()).and_then(|policy| policy.fee);
    if tariff.is_none() {
        return Ok((available, Amount::ZERO));
    }
    // A total that is too small for the fixed amounts has no parts, so the search goes on upwards.
    let left_after = |total: Amount| {
        let amounts = apportion(total, parts).unwrap_or_default();
        let mut paid = amounts.into_iter().filter(|amount| *amount > Amount::ZERO);
        paid.try_fold(available, |left, amount| {
            left.checked_sub(amount)?.checked_sub(tx.fee_amount(tariff, from, amount)?)
        })
    };
    // A binary search, which decides one bit of the total at a time.
    let mut best = (Amount::ZERO, available);
    for bit in (0..u128::BITS - available.0.leading_zeros()).rev() {
        tx.charge_work(ROW_SCANNED * parts.len())?;
        let total = Amount(best.0.0 | 1 << bit);
        if let Some(left) = left_after(total).filter(|_| total <= available) {
            best = (total, left);
        }
    }
    Ok(best)
}
