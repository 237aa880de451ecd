//! Refunds: the receiver of a payment returns all or part of it.
//!
//! The ledger keeps nothing for a payment until its first refund, so the operation carries an
//! inclusion proof of the payment. A refund costs no fee and does not count towards the limits on
//! the receiver's payments. It cannot evade either, because it returns only what was paid.
//!
//! # Invariant
//! Refunds and reversals together never return more than was paid: a reversal leaves out what was
//! refunded, and a refund what reversals of the transaction have taken from its receiver.

use crate::ops::money::transfer::Payment;
use crate::ops::zone::binding::home_of;
use crate::transaction::money::Movement;
use crate::transaction::money::reason::MoveReason;
use crate::transaction::{OperationResult, Transaction};
use crate::work::ROW_SCANNED;
use borsh::BorshDeserialize;
use kanjo_proof::payment::PaymentEvidence;
use kanjo_types::journal::{Item, Posting, PostingKind};
use kanjo_types::outcome::ResultCode;
use kanjo_types::record::auxiliary::{Links, RefundRecord, ReversalKind, ReversalRecord};
use kanjo_types::record::{AuxiliaryRecord as _, RowKey, Table};
use kanjo_types::transaction::Refund;
use kanjo_types::{Amount, Header, PaymentId, TokenId, TransactionId, WalletId, codec};

/// Returns the height of the header with which the evidence for a refund starts.
pub(crate) fn evidence_height(mut evidence: &[u8]) -> Option<u64> {
    Header::deserialize(&mut evidence).ok().map(|header| header.height)
}

/// Verifies that `evidence` proves a payment that `refund` goes back along, and returns it.
fn proven_payment(
    tx: &Transaction<'_>,
    id: PaymentId,
    evidence: &[u8],
    refund: &Payment,
) -> Result<Posting, ResultCode> {
    let evidence: PaymentEvidence =
        codec::from_bytes(evidence).map_err(|_| ResultCode::BadEvidence)?;
    if evidence.version.journal.posting(id.posting).is_some_and(|it| !it.kind.is_payment()) {
        return Err(ResultCode::NotRefundable);
    }
    let header = tx.headers().iter().find(|(height, _)| *height == evidence.header.height);
    let paid = header.and_then(|(_, hash)| evidence.check(*hash, id));
    let paid = paid.ok_or(ResultCode::BadEvidence)?;
    let is_return = paid.token == refund.token
        && paid.to.wallet() == Some(refund.from)
        && paid.from.party() == Some(refund.to);
    if is_return { Ok(paid.clone()) } else { Err(ResultCode::RefundMismatch) }
}

pub(crate) fn refund_payment(tx: &mut Transaction<'_>, operation: &Refund) -> OperationResult {
    let &Refund { payment, token, from, to, amount, ref reference, ref evidence } = operation;
    let refund = Payment::later(tx, token, from, to, amount)?;
    refund.check_signed(tx)?;
    let paid = proven_payment(tx, payment, evidence, &refund)?;
    let mut record = returns_of(tx, payment, token, to, from, paid.amount);
    let reversal = tx.get::<ReversalRecord>(RowKey::reversal(payment.transaction, token));
    let left = left_of(&record).saturating_sub(followed_from(tx, reversal, from)?);
    if reversal.is_some_and(|it| left == 0 || it.kind == ReversalKind::Reversed) {
        return Err(ResultCode::AlreadyReversed);
    }
    if amount.0 > left {
        return Err(ResultCode::RefundExceedsPayment);
    }
    let posting = refund.posting(PostingKind::Refund).with_reference(reference);
    let mut movement = Movement::new(MoveReason::Refund, posting.with_item(Item::Payment(payment)));
    let payer_token = paid.from.other_token();
    if paid.kind == PostingKind::Order {
        let homes = (home_of(tx, from, token)?, home_of(tx, to, payer_token.unwrap_or(token))?);
        (movement.reason, movement.homes) = (MoveReason::OrderRefund, Some(homes));
    }
    tx.move_money(Movement { payee_token: payer_token, ..movement })?;
    record.refunded.0 += amount.0;
    put_returns(tx, record, payer_token);
    Ok(())
}

/// Stages what has gone back of a payment. One from another bank has a second leg in `payer_token`,
/// which is all that its payer sees, so that leg gets a copy.
fn put_returns(tx: &mut Transaction<'_>, record: RefundRecord, payer_token: Option<TokenId>) {
    let returned = record.refunded.checked_add(record.reversed);
    assert!(returned.is_some_and(|it| it <= record.paid), "no more goes back than was paid");
    if let Some(token) = payer_token {
        let payment = PaymentId { posting: record.payment.posting + 1, ..record.payment };
        tx.put(RefundRecord { payment, token, ..record.clone() });
    }
    tx.put(record);
}

fn refunds_of<'t>(tx: &'t Transaction<'_>, payment: PaymentId) -> Option<&'t RefundRecord> {
    tx.get(RowKey::refund(payment))
}

/// Returns what has gone back of a payment from `payer` to `payee`, which may be nothing.
fn returns_of(
    tx: &Transaction<'_>,
    payment: PaymentId,
    token: TokenId,
    payer: WalletId,
    payee: WalletId,
    paid: Amount,
) -> RefundRecord {
    let (links, refunded, reversed) = (Links::default(), Amount::ZERO, Amount::ZERO);
    let untouched = RefundRecord { payment, links, token, payer, payee, paid, refunded, reversed };
    refunds_of(tx, payment).cloned().unwrap_or(untouched)
}

fn left_of(record: &RefundRecord) -> u128 {
    record.paid.0 - record.refunded.0 - record.reversed.0
}

/// Returns what reversals that followed a transaction have taken from a wallet. They do not say
/// from which of its payments, so each of those can return that much less.
fn followed_from(
    tx: &Transaction<'_>,
    reversal: Option<&ReversalRecord>,
    wallet: WalletId,
) -> Result<u128, ResultCode> {
    let Some(reversal) = reversal else { return Ok(0) };
    let taken = reversal.moves.iter().find(|it| it.wallet == wallet).map_or(0, |it| it.taken.0);
    let returns = refunds_of_transaction(tx, reversal.original, reversal.token)?;
    let in_part = returns.into_iter().filter(|it| it.payee == wallet);
    Ok(in_part.fold(taken, |rest, it| rest.saturating_sub(it.reversed.0)))
}

/// Counts `amount` as reversed among a transaction's postings from `payer` to `payee`, in order,
/// or only in the one with the number `only`.
///
/// # Errors
/// [`ResultCode::ReversalExceedsPayment`] if less than that is left of them.
pub(crate) fn reverse_postings(
    tx: &mut Transaction<'_>,
    postings: &[(PaymentId, Posting)],
    [payer, payee]: [WalletId; 2],
    only: Option<u32>,
    amount: Amount,
) -> OperationResult {
    tx.charge_work(ROW_SCANNED * postings.len())?;
    // The settlement of a claim completes a reversal, and cannot be undone.
    let is_between = |it: &Posting| {
        it.kind != PostingKind::Claim
            && (it.from.party(), it.to.wallet()) == (Some(payer), Some(payee))
    };
    let postings: Vec<_> = postings.iter().filter(|(_, it)| is_between(it)).collect();
    let (first, posting) = postings.first().ok_or(ResultCode::ReversalExceedsPayment)?;
    let reversal = tx.get(RowKey::reversal(first.transaction, posting.token));
    let (mut followed, mut missing) = (followed_from(tx, reversal, payee)?, amount.0);
    for (id, posting) in postings {
        let mut record = returns_of(tx, *id, posting.token, payer, payee, posting.amount);
        // What was followed away belongs to no posting, so it is taken from the first ones.
        let part = missing.min(left_of(&record).saturating_sub(followed));
        followed = followed.saturating_sub(left_of(&record));
        if part > 0 && only.is_none_or(|only| only == id.posting) {
            (missing, record.reversed.0) = (missing - part, record.reversed.0 + part);
            put_returns(tx, record, posting.from.other_token());
            cancel_refund(tx, posting, part)?;
        }
    }
    if missing == 0 { Ok(()) } else { Err(ResultCode::ReversalExceedsPayment) }
}

/// Makes payments refundable again, because the transaction that refunded them is being reversed.
pub(crate) fn cancel_refunds(
    tx: &mut Transaction<'_>,
    postings: &[(PaymentId, Posting)],
) -> OperationResult {
    for (id, posting) in postings.iter().filter(|(_, it)| it.kind == PostingKind::Refund) {
        cancel_refund(tx, posting, refunds_of(tx, *id).map_or(posting.amount.0, left_of))?;
    }
    Ok(())
}

/// Returns the refunds of all of a transaction's payments in `token`, including pending writes.
pub(crate) fn refunds_of_transaction<'t>(
    tx: &'t Transaction<'_>,
    transaction: TransactionId,
    token: TokenId,
) -> Result<Vec<&'t RefundRecord>, ResultCode> {
    let key = |posting| RowKey::refund(PaymentId { transaction, posting });
    let recorded = tx.committed().range(Table::Refunds, key(0), key(u32::MAX));
    let is_unchanged = |key| !tx.is_staged((Table::Refunds, key));
    let unchanged = recorded.filter(|row| is_unchanged(row.key)).map(|row| &row.record);
    let mut refunds = Vec::new();
    for record in unchanged.chain(tx.staged().map(|(_, record)| record)) {
        tx.charge_work(ROW_SCANNED)?;
        let is_wanted =
            |it: &&RefundRecord| (it.payment.transaction, it.token) == (transaction, token);
        refunds.extend(RefundRecord::from_record(record).filter(is_wanted));
    }
    Ok(refunds)
}

/// If a posting is a refund, makes `amount` of its payment refundable again.
fn cancel_refund(tx: &mut Transaction<'_>, posting: &Posting, amount: u128) -> OperationResult {
    let Some(Item::Payment(payment)) = posting.item else { return Ok(()) };
    let mut record = refunds_of(tx, payment).ok_or(ResultCode::BadEvidence)?.clone();
    // The payee would get money for a payment that can no longer be refunded or reversed.
    let reversal = tx.get::<ReversalRecord>(RowKey::reversal(payment.transaction, record.token));
    if reversal.is_some_and(|it| it.kind == ReversalKind::Reversed) {
        return Err(ResultCode::AlreadyReversed);
    }
    record.refunded = record.refunded.checked_sub(Amount(amount)).ok_or(ResultCode::BadEvidence)?;
    put_returns(tx, record, posting.is_interbank().then_some(posting.token));
    Ok(())
}
