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
use crate::transaction::money::Movement;
use crate::transaction::money::reason::MoveReason;
use crate::transaction::{OperationResult, Transaction};
use crate::work::ROW_SCANNED;
use borsh::BorshDeserialize;
use kanjo_proof::payment::PaymentEvidence;
use kanjo_types::journal::{Item, PostingKind};
use kanjo_types::outcome::ResultCode;
use kanjo_types::record::auxiliary::{Links, RefundRecord, ReversalKind, ReversalRecord};
use kanjo_types::record::{AuxiliaryRecord as _, RowKey, Table};
use kanjo_types::{Amount, Header, Operation, PaymentId, TokenId, TransactionId, codec};

/// Returns the height of the header with which the evidence for a refund starts.
pub(crate) fn evidence_height(mut evidence: &[u8]) -> Option<u64> {
    Header::deserialize(&mut evidence).ok().map(|header| header.height)
}

/// Verifies that `evidence` proves a payment that `refund` goes back along, and returns its amount.
fn proven_amount(
    tx: &Transaction<'_>,
    (id, evidence): (PaymentId, &[u8]),
    refund: &Payment,
) -> Result<Amount, ResultCode> {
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
        && paid.from.wallet() == Some(refund.to);
    if is_return { Ok(paid.amount) } else { Err(ResultCode::RefundMismatch) }
}

pub(crate) fn refund_payment(tx: &mut Transaction<'_>, operation: &Operation) -> OperationResult {
    let &Operation::Refund { payment, token, from, to, amount, ref reference, ref evidence } =
        operation
    else {
        return Err(ResultCode::NotPermitted);
    };
    let refund = Payment::now(tx, token, from, to, amount)?;
    refund.check_signed(tx)?;
    let paid = proven_amount(tx, (payment, evidence), &refund)?;
    let reversal = tx.get::<ReversalRecord>(RowKey::reversal(payment.transaction, token));
    let mut moves = reversal.into_iter().flat_map(|reversal| &reversal.moves);
    let taken = moves.find(|it| it.wallet == from).map_or(Amount::ZERO, |it| it.taken);
    let earlier = refunds_of(tx, payment).map_or(Amount::ZERO, |record| record.refunded);
    let is_rest_taken = taken.0 > 0 && taken.0.saturating_add(earlier.0) >= paid.0;
    if is_rest_taken || reversal.is_some_and(|it| it.kind == ReversalKind::Reversed) {
        return Err(ResultCode::AlreadyReversed);
    }
    let refunded = earlier.checked_add(amount).filter(|refunded| refunded.0 <= paid.0 - taken.0);
    let refunded = refunded.ok_or(ResultCode::RefundExceedsPayment)?;
    let posting = refund.posting(PostingKind::Refund).with_reference(reference);
    tx.move_money(Movement::new(MoveReason::Refund, posting.with_item(Item::Payment(payment))))?;
    let links = Links::default();
    let record = RefundRecord { payment, links, token, payer: to, payee: from, paid, refunded };
    tx.put(record);
    Ok(())
}

fn refunds_of<'t>(tx: &'t Transaction<'_>, payment: PaymentId) -> Option<&'t RefundRecord> {
    tx.get(RowKey::refund(payment))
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

/// Makes `amount` of a payment refundable again, because its refund is being reversed.
pub(crate) fn cancel_refund(
    tx: &mut Transaction<'_>,
    payment: PaymentId,
    amount: Amount,
) -> OperationResult {
    let mut record = refunds_of(tx, payment).ok_or(ResultCode::BadEvidence)?.clone();
    record.refunded = record.refunded.checked_sub(amount).ok_or(ResultCode::BadEvidence)?;
    tx.put(record);
    Ok(())
}
