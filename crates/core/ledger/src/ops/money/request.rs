//! Payment requests: a payee asks for one amount until a deadline, and anyone can pay it once.
//! The payee gets the token that it asked for, also from a payer at another bank.
//!
//! # Invariant
//! A request leaves the status `open` once, and only with it can money move for the request. An
//! unknown request cannot be paid either, so a finished one can be retired.

use crate::ops::money::transfer::Payment;
use crate::transaction::money::Movement;
use crate::transaction::money::reason::MoveReason;
use crate::transaction::{OperationResult, Transaction};
use kanjo_types::journal::{Item, PostingKind};
use kanjo_types::outcome::ResultCode;
use kanjo_types::record::RowKey;
use kanjo_types::record::auxiliary::{Links, PaymentRequestRecord, PaymentRequestStatus};
use kanjo_types::transaction::{PayRequest, RequestPayment};
use kanjo_types::{Amount, PaymentId, PaymentRequestId, TokenId, WalletId};

pub(crate) fn request_payment(
    tx: &mut Transaction<'_>,
    operation: &RequestPayment,
) -> OperationResult {
    let &RequestPayment { token, to, amount, expires_ms, ref reference } = operation;
    tx.token_record(token).ok_or(ResultCode::UnknownToken)?;
    check_payee(tx, to)?;
    tx.check_deadline(expires_ms)?;
    tx.check_open(token, &[to])?;
    tx.put(PaymentRequestRecord {
        id: PaymentRequestId::derive(tx.id(), tx.operation(), 0),
        links: Links::default(),
        token,
        to,
        amount,
        reference: reference.clone(),
        created_ms: tx.time_ms(),
        expires_ms,
        status: PaymentRequestStatus::Open,
        from: None,
        payment: None,
    });
    Ok(())
}

pub(crate) fn pay_request(tx: &mut Transaction<'_>, operation: &PayRequest) -> OperationResult {
    let &PayRequest { request, token, from, to, amount } = operation;
    // The payee's ledger has the request, and sends the money back unless it can be paid.
    let ledger = tx.located(to);
    let record = ledger.is_none().then(|| find(tx, request)).transpose()?;
    let payment = Payment::later_on(tx, ledger, token, from, to, amount)?;
    payment.check_signed(tx)?;
    let posting = payment.posting(PostingKind::Payment).with_item(Item::Request(request));
    let Some(record) = record else {
        return tx.move_money(Movement::new(MoveReason::Transfer, posting)).map(drop);
    };
    check_payable(tx, &record, token, to, amount)?;
    let id = tx.next_payment_id();
    let movement = Movement::new(MoveReason::Transfer, posting.with_reference(&record.reference));
    tx.move_money(Movement { payee_token: Some(record.token), ..movement })?;
    mark_paid(tx, record, from, id);
    Ok(())
}

fn check_payable(
    tx: &Transaction<'_>,
    record: &PaymentRequestRecord,
    token: TokenId,
    to: WalletId,
    amount: Amount,
) -> OperationResult {
    let is_at_par = token == record.token || tx.has_terms(token, record.token);
    if !is_at_par || (record.to, record.amount) != (to, amount) {
        return Err(ResultCode::PaymentRequestMismatch);
    }
    check_open(tx, record)
}

/// Returns a request that a payment with these terms can pay.
pub(crate) fn open_request(
    tx: &Transaction<'_>,
    id: PaymentRequestId,
    token: TokenId,
    to: WalletId,
    amount: Amount,
) -> Result<PaymentRequestRecord, ResultCode> {
    let record = find(tx, id)?;
    check_payable(tx, &record, token, to, amount).map(|()| record)
}

pub(crate) fn mark_paid(
    tx: &mut Transaction<'_>,
    record: PaymentRequestRecord,
    from: WalletId,
    payment: PaymentId,
) {
    let (status, from, payment) = (PaymentRequestStatus::Paid, Some(from), Some(payment));
    tx.put(PaymentRequestRecord { status, from, payment, ..record });
}

pub(crate) fn cancel_request(tx: &mut Transaction<'_>, id: PaymentRequestId) -> OperationResult {
    let record = find(tx, id)?;
    check_payee(tx, record.to)?;
    check_open(tx, &record)?;
    tx.put(PaymentRequestRecord { status: PaymentRequestStatus::Cancelled, ..record });
    Ok(())
}

/// Runs as a system transaction for an open request whose deadline has passed.
pub(crate) fn expire_request(tx: &mut Transaction<'_>, id: PaymentRequestId) -> OperationResult {
    let record = find(tx, id)?;
    assert_eq!(record.status, PaymentRequestStatus::Open, "a request ends once");
    assert!(tx.time_ms() > record.expires_ms, "a request expires after its deadline");
    tx.put(PaymentRequestRecord { status: PaymentRequestStatus::Expired, ..record });
    Ok(())
}

fn find(tx: &Transaction<'_>, id: PaymentRequestId) -> Result<PaymentRequestRecord, ResultCode> {
    tx.get(RowKey::item(id.0)).cloned().ok_or(ResultCode::UnknownPaymentRequest)
}

fn check_payee(tx: &Transaction<'_>, to: WalletId) -> OperationResult {
    let owner = tx.owner_of(to).ok_or(ResultCode::UnknownTargetWallet)?;
    if tx.signed_by(&owner) { Ok(()) } else { Err(ResultCode::NotPayee) }
}

fn check_open(tx: &Transaction<'_>, record: &PaymentRequestRecord) -> OperationResult {
    // The timer can be late, when many fall due at once.
    let late = (tx.time_ms() > record.expires_ms).then_some(ResultCode::PaymentRequestExpired);
    record.status.failure().or(late).map_or(Ok(()), Err)
}
