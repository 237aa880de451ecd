//! Refunds: the receiver of a payment returns all or part of it.
//!
//! The ledger keeps nothing for a payment until its first refund, so the operation carries an
//! inclusion proof of the payment. A refund costs no fee and does not count towards the limits on
//! the receiver's payments. It cannot evade either, because it returns only what was paid.

use crate::ops::money::returns::{keep_origin, put_returns, returns_of};
use crate::ops::money::transfer::Payment;
use crate::ops::zone::binding::home_of;
use crate::transaction::money::Movement;
use crate::transaction::money::reason::MoveReason;
use crate::transaction::{OperationResult, Transaction};
use borsh::BorshDeserialize;
use kanjo_proof::payment::PaymentEvidence;
use kanjo_types::journal::{Item, Posting, PostingKind};
use kanjo_types::outcome::ResultCode;
use kanjo_types::transaction::Refund;
use kanjo_types::{Amount, Header, PaymentId, codec, protocol};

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
    let postings = &evidence.version.journal.postings;
    // A member that lacks protocol version 2 cannot decode these.
    if !tx.follows(protocol::SECOND) && postings.iter().any(|it| it.posting.is_new()) {
        return Err(ResultCode::BadEvidence);
    }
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
    // The payment says on which ledger its payer is, so until it is proven any channel will do.
    let any_channel = tx.committed().channels_of(token).next().map(|it| it.client);
    let refund = Payment::later_on(tx, any_channel, token, from, to, amount)?;
    refund.check_signed(tx)?;
    let paid = proven_payment(tx, payment, evidence, &refund)?;
    let refund = Payment { ledger: paid.from.ledger(), ..refund };
    keep_origin(tx, payment, &paid);
    let mut record = returns_of(tx, payment, &paid);
    if record.left() == Amount::ZERO && record.refunded < record.paid {
        return Err(ResultCode::AlreadyReversed);
    }
    if amount > record.left() {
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
