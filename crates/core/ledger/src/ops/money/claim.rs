//! Claims: debts that a reversal creates when the money to be clawed back has already been spent.
//!
//! A wallet that owes claims in a token cannot pay in that token, so incoming funds stay until the
//! claim is settled, which anyone may request. Settlement is part of the reversal: freezes, fees
//! and limits do not apply.
//!
//! # Invariant
//! A claim's amount stays counted as gone back of its payment, unless the payment is reinstated.
//! Cancelling a claim therefore never lets the creditor be paid a second time.

use crate::ops::money::returns::{origin_of, put_returns, recorded_returns};
use crate::transaction::money::Movement;
use crate::transaction::money::reason::MoveReason;
use crate::transaction::{OperationResult, Transaction};
use kanjo_types::invariant::guaranteed;
use kanjo_types::journal::{Account, AccountPair, Item, Posting, PostingKind};
use kanjo_types::outcome::ResultCode;
use kanjo_types::record::RowKey;
use kanjo_types::record::auxiliary::{ClaimRecord, RefundRecord};
use kanjo_types::{Amount, ClaimId, TokenId};

/// Stages a new claim, and counts it against its debtor and its payment.
pub(crate) fn create_claim(tx: &mut Transaction<'_>, claim: ClaimRecord) -> OperationResult {
    // A claim of nothing, or of a wallet against itself, could never be settled.
    assert!(claim.amount > Amount::ZERO, "a claim has an amount");
    assert_ne!(claim.debtor, claim.creditor, "a wallet either returns money or receives it");
    let owed = tx.claims_mut(claim.debtor, claim.token);
    *owed = owed.checked_add(claim.amount).ok_or(ResultCode::BalanceOverflow)?;
    if let Some(payment) = claim.payment {
        let mut returns = recorded_returns(tx, payment);
        returns.unrecovered.0 += claim.amount.0;
        returns.claims.push(claim.id);
        put_returns(tx, returns, None);
    }
    tx.put(claim);
    Ok(())
}

/// Returns a claim on which something is owed, in `token` if one is given.
pub(crate) fn open_claim(
    tx: &Transaction<'_>,
    claim: ClaimId,
    token: Option<TokenId>,
) -> Result<ClaimRecord, ResultCode> {
    let record = tx.get::<ClaimRecord>(RowKey::item(claim.0));
    let record = record.filter(|it| token.is_none_or(|token| token == it.token));
    let record = record.ok_or(ResultCode::UnknownClaim)?;
    if record.outstanding() == Amount::ZERO {
        return Err(ResultCode::ClaimSettled);
    }
    Ok(record.clone())
}

/// Stages a claim on which `amount` less is owed now, and lets `count` change its payment's record.
fn put_reduced(
    tx: &mut Transaction<'_>,
    claim: ClaimRecord,
    amount: Amount,
    count: impl FnOnce(&mut RefundRecord),
) {
    let owed = tx.claims_mut(claim.debtor, claim.token);
    *owed = guaranteed(owed.checked_sub(amount), "a wallet's state counts all of its claims");
    if let Some(payment) = claim.payment {
        let mut returns = recorded_returns(tx, payment);
        returns.claims.retain(|id| *id != claim.id || claim.outstanding() > Amount::ZERO);
        count(&mut returns);
        put_returns(tx, returns, None);
    }
    tx.put(claim);
}

pub(crate) fn settle_claim(tx: &mut Transaction<'_>, claim: ClaimId) -> OperationResult {
    let mut record = open_claim(tx, claim, None)?;
    let (token, debtor, creditor) = (record.token, record.debtor, record.creditor);
    tx.depend_on_funds_of(tx.owner_of(debtor));
    let (balance, _) = tx.current_state(debtor, token);
    let paid = balance.min(record.outstanding());
    if paid == Amount::ZERO {
        return Err(ResultCode::NothingToPay);
    }
    record.paid.0 += paid.0;
    let returns = record.payment.map(|payment| recorded_returns(tx, payment));
    let ledger = returns.and_then(|it| origin_of(tx, &it)).map(|route| route.ledger);
    put_reduced(tx, record, paid, |returns| returns.unrecovered.0 -= paid.0);
    let accounts =
        AccountPair { from: Account::Balance(debtor), to: Account::on(ledger, creditor) };
    let posting = Posting::new(PostingKind::Claim, token, accounts, paid);
    let posting = posting.with_item(Item::Claim(claim));
    tx.move_money(Movement::new(MoveReason::Reversal, posting)).map(drop)
}

/// Cancels as much of `amount` as is owed on a claim, and returns that.
pub(crate) fn cancel_claim(
    tx: &mut Transaction<'_>,
    mut claim: ClaimRecord,
    amount: Amount,
) -> Amount {
    let amount = amount.min(claim.outstanding());
    claim.cancelled.0 += amount.0;
    put_reduced(tx, claim, amount, |_| {});
    amount
}

/// Cancels up to `amount` of a payment's open claims, oldest first, and returns how much.
pub(crate) fn cancel_claims(
    tx: &mut Transaction<'_>,
    returns: &RefundRecord,
    amount: Amount,
) -> Result<Amount, ResultCode> {
    let mut rest = amount;
    for id in &returns.claims {
        if rest > Amount::ZERO {
            let claim = open_claim(tx, *id, None)?;
            rest.0 -= cancel_claim(tx, claim, rest).0;
            tx.check_limits()?;
        }
    }
    Ok(Amount(amount.0 - rest.0))
}
