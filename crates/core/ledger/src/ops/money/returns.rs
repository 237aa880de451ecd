//! The record of all that has gone back of a posting. Refunds, reversals, claims and the seizures
//! that name a payment all count against it, and every view of the payment reads it.
//!
//! # Invariants
//! - No more goes back than was paid.
//! - What is unrecovered is part of what was reversed, and covers the record's open claims.
//! - Between ledgers, only the payee's changes the record, and no rule relies on the payer's copy.

use crate::transaction::{OperationResult, Transaction};
use kanjo_types::crossing::{ChannelRecord, Message, RouteRecord, RouteSubject};
use kanjo_types::invariant::guaranteed;
use kanjo_types::journal::{Item, Posting, PostingKind};
use kanjo_types::outcome::ResultCode;
use kanjo_types::record::RowKey;
use kanjo_types::record::auxiliary::{Links, RefundRecord};
use kanjo_types::{Amount, ClientId, PaymentId, TokenId};

/// Returns what has gone back of a posting to a wallet of this ledger, which may be nothing.
pub(crate) fn returns_of(tx: &Transaction<'_>, id: PaymentId, posting: &Posting) -> RefundRecord {
    // A dishonest ledger can have put a copy in its place.
    let recorded = tx.get::<RefundRecord>(RowKey::refund(id)).filter(|it| !is_copy(tx, it));
    recorded.cloned().unwrap_or_else(|| {
        let parties = posting.from.party().zip(posting.to.party());
        let parties = guaranteed(parties, "what goes back has a payer and a payee");
        RefundRecord::new(id, posting.token, parties, posting.amount)
    })
}

/// Returns whether a record is that of a payment to another ledger, which keeps the original.
fn is_copy(tx: &Transaction<'_>, record: &RefundRecord) -> bool {
    tx.has_channels() && tx.owner_of(record.payee).is_none()
}

/// Returns the route of a payment that has come from another ledger.
pub(crate) fn origin_of<'t>(
    tx: &'t Transaction<'_>,
    record: &RefundRecord,
) -> Option<&'t RouteRecord> {
    let route = tx.route_to(record.payer, RouteSubject::Payment(record.payment));
    route.filter(|_| !is_copy(tx, record))
}

/// Notes where a payment has come from, if from another ledger, before anything goes back of it.
pub(crate) fn keep_origin(tx: &mut Transaction<'_>, id: PaymentId, posting: &Posting) {
    if let Some((ledger, arrival)) = posting.from.ledger().zip(posting.arrival()) {
        put_route(tx, id, ledger, arrival.origin);
    }
}

fn put_route(tx: &mut Transaction<'_>, id: PaymentId, ledger: ClientId, other_id: PaymentId) {
    let route = RouteRecord::new(RouteSubject::Payment(id), ledger, Some(other_id));
    let known = tx.get::<RouteRecord>(route.key).map(|it| (it.ledger, it.other_id));
    if known != Some((ledger, route.other_id)) {
        tx.put(route);
    }
}

/// Keeps a copy of the record that the payee's ledger has for the payment `id`. A copy only informs
/// the payer, so one that does not fit is ignored.
pub(crate) fn copy_returns(
    tx: &mut Transaction<'_>,
    channel: &ChannelRecord,
    id: PaymentId,
    original: &RefundRecord,
) {
    let is_replaceable = tx.get::<RefundRecord>(RowKey::refund(id)).is_none_or(|earlier| {
        let route = tx.route_to(earlier.payee, RouteSubject::Payment(id));
        route.is_some_and(|it| it.ledger == channel.client)
    });
    let is_valid = tx.owner_of(original.payer).is_some()
        && is_copy(tx, original)
        && original.paid > Amount::ZERO
        && original.returned() <= original.paid
        && original.unrecovered <= original.reversed;
    if is_replaceable && is_valid {
        put_route(tx, id, channel.client, original.payment);
        tx.put(RefundRecord { payment: id, token: channel.token, claims: Vec::new(), ..*original });
    }
}

/// Takes a refund off the record of a payment that has come through `channel`, because that ledger
/// has returned or reversed the refund.
pub(crate) fn undo_refund(
    tx: &mut Transaction<'_>,
    channel: &ChannelRecord,
    payment: PaymentId,
    amount: Amount,
) {
    let record = tx.get::<RefundRecord>(RowKey::refund(payment)).filter(|record| {
        record.token == channel.token
            && origin_of(tx, record).is_some_and(|it| it.ledger == channel.client)
    });
    if let Some(mut record) = record.cloned() {
        record.refunded.0 = record.refunded.0.saturating_sub(amount.0);
        put_returns(tx, record, None);
    }
}

/// Tells the ledger from which `posting` has come, if it is a refund, that `amount` was reversed.
pub(crate) fn report_reversed_refund(tx: &mut Transaction<'_>, posting: &Posting, amount: Amount) {
    let refunded = posting.arrival().and_then(|it| it.refund_of).zip(posting.from.party());
    let route = refunded.and_then(|(id, payee)| tx.route_to(payee, RouteSubject::Payment(id)));
    if let Some(&RouteRecord { ledger, other_id: Some(payment), .. }) = route
        && posting.from.ledger() == Some(ledger)
    {
        tx.send(posting.token, ledger, Message::RefundReversed { payment, amount });
    }
}

/// Returns the record of a payment against which something was counted before.
pub(crate) fn recorded_returns(tx: &Transaction<'_>, id: PaymentId) -> RefundRecord {
    guaranteed(tx.get(RowKey::refund(id)).cloned(), "a record of returns is never retired")
}

/// Stages what has gone back of a payment. One from another bank has a second leg in `payer_token`,
/// which is all that its payer sees, so that leg gets a copy. So does the payer's ledger.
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
    if let Some(&RouteRecord { ledger, other_id: Some(payment), .. }) = origin_of(tx, &record) {
        let copy = RefundRecord { links: Links::default(), claims: Vec::new(), ..record };
        tx.send(record.token, ledger, Message::Returns { payment, record: Box::new(copy) });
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
