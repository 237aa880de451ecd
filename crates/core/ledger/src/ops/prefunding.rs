//! Prefunding: a bank puts settlement money on hold for another bank, so that its debt to that bank
//! is no credit. This is the prefunded net debit cap of Mojaloop, for one pair of banks.
//!
//! # Invariants
//! - What a row has `prefunded` is on hold in its settlement wallet.
//! - The debtor can neither withdraw what covers a debt, nor keep the creditor from drawing on it.

use crate::ops::money::queue::check_nettable;
use crate::transaction::money::Movement;
use crate::transaction::money::interbank::Agreement;
use crate::transaction::money::reason::MoveReason;
use crate::transaction::{OperationResult, Transaction};
use kanjo_types::interbank::{InterbankRecord, InterbankTerms, SettlementMode};
use kanjo_types::journal::{Account, AccountPair, Posting, PostingKind};
use kanjo_types::outcome::ResultCode;
use kanjo_types::record::RowKey;
use kanjo_types::{Amount, TokenId};

/// Returns the part of a bank's prefunding that covers its net debt.
fn covered(side: &InterbankRecord) -> Amount {
    side.prefunded.min(Amount(side.unsettled().loss()))
}

pub(crate) fn prefund_interbank(
    tx: &mut Transaction<'_>,
    token: TokenId,
    other: TokenId,
    amount: Amount,
) -> OperationResult {
    let side = tx.get::<InterbankRecord>(RowKey::interbank(token, other));
    // A stranger does not learn which banks have an agreement.
    let side = side.filter(|it| tx.signed_by(&tx.owner_of_actor(it.terms.wallet)));
    let side = side.ok_or(ResultCode::NoInterbankAgreement)?.clone();
    if amount < covered(&side) {
        return Err(ResultCode::InterbankOutstanding);
    }
    change_hold(tx, side.terms, side.prefunded, amount)?;
    tx.put(InterbankRecord { prefunded: amount, ..side });
    Ok(())
}

/// Returns what stays prefunded when `terms` replace those of `old`. If they settle elsewhere, the
/// old wallet gets all of it back, and the new one must cover what that covered.
pub(super) fn carry_over(
    tx: &mut Transaction<'_>,
    old: &InterbankRecord,
    terms: InterbankTerms,
) -> Result<Amount, ResultCode> {
    if old.terms.settle_like(&terms) && old.terms.wallet == terms.wallet {
        return Ok(old.prefunded);
    }
    change_hold(tx, old.terms, old.prefunded, Amount::ZERO)?;
    change_hold(tx, terms, Amount::ZERO, covered(old))?;
    Ok(covered(old))
}

fn change_hold(
    tx: &mut Transaction<'_>,
    terms: InterbankTerms,
    before: Amount,
    after: Amount,
) -> OperationResult {
    let InterbankTerms { settlement_token: token, wallet, mode, .. } = terms;
    let (balance, held) = (Account::Balance(wallet), Account::Reserved(wallet));
    let (reason, kind, from, to) = if after > before {
        check_nettable(tx, token)?;
        // A seizure does not reach it, so a sham agreement could shelter money.
        let rules = tx.token_record(token).and_then(|record| record.rules.as_deref());
        if mode != SettlementMode::Netting || rules.is_some_and(|it| it.charter.seizable) {
            return Err(ResultCode::NotPrefundable);
        }
        (MoveReason::Prefunding, PostingKind::Hold, balance, held)
    } else if after < before {
        (MoveReason::Release, PostingKind::Release, held, balance)
    } else {
        return Ok(());
    };
    let amount = Amount(after.0.abs_diff(before.0));
    let posting = Posting::new(kind, token, AccountPair { from, to }, amount);
    tx.move_money(Movement::new(reason, posting)).map(drop)
}

/// Pays the net debt under an agreement from the debtor's prefunding, as far as that goes and the
/// token's rules allow. Returns whether it paid anything.
pub(super) fn draw(tx: &mut Transaction<'_>, agreement: Agreement) -> Result<bool, ResultCode> {
    let mut debtor = agreement.of_debtor();
    let amount = covered(&debtor.own);
    let mut payment = Movement { reason: MoveReason::PrefundingDraw, ..debtor.settlement(amount) };
    payment.posting.from = Account::Reserved(debtor.own.terms.wallet);
    // Void terms of the creditor may name a thief's wallet. Those of the debtor are no obstacle,
    // or it could stop the payment by revoking its authority.
    let can_be_paid = tx.is_authorised(&debtor.other) && debtor.settles_alike();
    if amount == Amount::ZERO || !can_be_paid || tx.check_movement(&payment).is_err() {
        return Ok(false);
    }
    tx.move_money(payment)?;
    debtor.own.prefunded.0 -= amount.0;
    debtor.own.sent.settled.0 += amount.0;
    tx.put_agreement(debtor);
    Ok(true)
}
