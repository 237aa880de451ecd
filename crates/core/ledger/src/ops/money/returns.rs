//! The record of all that has gone back of a posting. Refunds, reversals, claims and the seizures
//! that name a payment all count against it, and every view of the payment reads it.
//!
//! # Invariants
//! - No more goes back than was paid.
//! - What is unrecovered is part of what was reversed, and covers the record's open claims.

use crate::transaction::{OperationResult, Transaction};
use kanjo_types::invariant::guaranteed;
use kanjo_types::journal::{Item, Posting, PostingKind};
use kanjo_types::outcome::ResultCode;
use kanjo_types::record::RowKey;
use kanjo_types::record::auxiliary::{Links, RefundRecord};
use kanjo_types::{Amount, PaymentId, TokenId};

/// Returns what has gone back of a posting between two wallets, which may be nothing.
pub(crate) fn returns_of(tx: &Transaction<'_>, id: PaymentId, posting: &Posting) -> RefundRecord {
    tx.get(RowKey::refund(id)).cloned().unwrap_or_else(|| RefundRecord {
        payment: id,
        links: Links::default(),
        token: posting.token,
        payer: guaranteed(posting.from.party(), "what goes back has a payer"),
        payee: guaranteed(posting.to.party(), "what goes back has a payee"),
        paid: posting.amount,
        refunded: Amount::ZERO,
        reversed: Amount::ZERO,
        seized: Amount::ZERO,
        unrecovered: Amount::ZERO,
        claims: Vec::new(),
    })
}

/// Returns the record of a payment against which something was counted before.
pub(crate) fn recorded_returns(tx: &Transaction<'_>, id: PaymentId) -> RefundRecord {
    guaranteed(tx.get(RowKey::refund(id)).cloned(), "a record of returns is never retired")
}

/// Stages what has gone back of a payment. One from another bank has a second leg in `payer_token`,
/// which is all that its payer sees, so that leg gets a copy.
pub(crate) fn put_returns(
    tx: &mut Transaction<'_>,
    record: RefundRecord,
    payer_token: Option<TokenId>,
) {
    assert!(record.returned() <= record.paid, "no more goes back than was paid");
    assert!(record.unrecovered <= record.reversed, "only what was reversed can be owed");
    if let Some(token) = payer_token {
        let payment = PaymentId { posting: record.payment.posting + 1, ..record.payment };
        tx.put(RefundRecord { payment, token, ..record.clone() });
    }
    tx.put(record);
}

/// If `posting` is itself a refund or seizure for a payment, changes how much of that payment it
/// counts for. Reversing a refund thus makes its amount refundable again.
///
/// # Errors
/// [`ResultCode::RefundExceedsPayment`] if the payment has since gone back in another way.
pub(crate) fn recount(
    tx: &mut Transaction<'_>,
    posting: &Posting,
    change: impl FnOnce(Amount) -> Option<Amount>,
) -> OperationResult {
    let Some(Item::Payment(payment)) = posting.item else { return Ok(()) };
    // The posting comes from evidence, so the record that it names is not taken for granted.
    let record = tx.get::<RefundRecord>(RowKey::refund(payment));
    let mut record = record.ok_or(ResultCode::BadEvidence)?.clone();
    let left = record.left();
    let is_seizure = posting.kind == PostingKind::Seizure;
    let count = if is_seizure { &mut record.seized } else { &mut record.refunded };
    let changed = change(*count).filter(|it| it.0 <= count.0 + left.0);
    *count = changed.ok_or(ResultCode::RefundExceedsPayment)?;
    put_returns(tx, record, posting.is_interbank().then_some(posting.token));
    Ok(())
}
