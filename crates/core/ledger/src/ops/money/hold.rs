//! Holds: money is set aside, and later captured, released or left to expire. Holds that are
//! linked into a chain end together.
//!
//! The formats call these `pending`, `reserve`, `post` and `void`.
//!
//! # Invariant
//! A wallet's held funds in a token equal the amounts and fees of its open holds in that token,
//! plus what its orders in flight hold.

use crate::ops::money::transfer::Payment;
use crate::transaction::money::reason::MoveReason;
use crate::transaction::money::{FeeCharge, Movement};
use crate::transaction::{OperationResult, Transaction};
use crate::work::OPERATION;
use kanjo_types::journal::{Account, Item, Posting, PostingKind};
use kanjo_types::money::CHAIN_MAX;
use kanjo_types::outcome::ResultCode;
use kanjo_types::policy::DURATION_MAX_MS;
use kanjo_types::record::RowKey;
use kanjo_types::record::auxiliary::{Links, PendingRecord, PendingStatus};
use kanjo_types::{Amount, Operation, PendingId};

pub(crate) fn hold(tx: &mut Transaction<'_>, operation: &Operation) -> OperationResult {
    let Operation::Reserve { token, from, to, amount, expires_ms, agent, linked, reference } =
        operation
    else {
        return Err(ResultCode::NotPermitted);
    };
    let payment = Payment::later(tx, *token, *from, *to, *amount)?;
    if agent.is_some_and(|agent| !tx.user_known(&agent)) {
        return Err(ResultCode::UnknownUser);
    }
    payment.check_signed(tx)?;
    let latest = tx.time_ms().saturating_add(DURATION_MAX_MS);
    if !(tx.time_ms()..=latest).contains(expires_ms) {
        return Err(ResultCode::InvalidTime);
    }
    let id = PendingId::derive(tx.id(), tx.operation(), 0);
    let chain = if *linked { join_chain(tx, id, *expires_ms)? } else { id };
    tx.writes.chain = Some(chain);
    let pending = PendingRecord {
        id,
        links: Links::default(),
        token: *token,
        from: *from,
        to: *to,
        amount: *amount,
        fee: Amount::ZERO,
        created_ms: tx.time_ms(),
        expires_ms: *expires_ms,
        agent: *agent,
        chain,
        members: Vec::new(),
        reference: reference.clone(),
        status: PendingStatus::Open,
    };
    let accounts = (Account::Balance(*from), Account::Reserved(*from));
    let hold = movement(&pending, (MoveReason::Hold, PostingKind::Hold), accounts, *amount);
    let fee = tx.move_money(Movement { beneficiary: Some(*to), ..hold })?.amount;
    tx.put(PendingRecord { fee, ..pending });
    Ok(())
}

/// Links a hold to the chain of the previous hold in this transaction.
/// Returns the head of the chain.
fn join_chain(
    tx: &mut Transaction<'_>,
    id: PendingId,
    expires_ms: u64,
) -> Result<PendingId, ResultCode> {
    let head = tx.writes.chain.and_then(|head| find_hold(tx, head));
    let mut head = head.ok_or(ResultCode::InvalidChain)?.clone();
    // This transaction may already have captured or released the chain.
    let can_join = head.status == PendingStatus::Open
        && head.expires_ms == expires_ms
        && head.members.len() + 1 < CHAIN_MAX;
    if !can_join {
        return Err(ResultCode::InvalidChain);
    }
    let chain = head.id;
    head.members.push(id);
    tx.put(head);
    Ok(chain)
}

/// Captures a hold, or all payments of a chain in order.
pub(crate) fn capture(
    tx: &mut Transaction<'_>,
    pending: PendingId,
    amount: Option<Amount>,
) -> OperationResult {
    let chain = open_chain(tx, pending)?;
    let is_single = chain.len() == 1;
    tx.charge_work(OPERATION * (chain.len() - 1))?;
    for (number, pending) in chain.into_iter().enumerate() {
        if number == 0 {
            check_capture(&pending, is_single, amount, tx.time_ms())?;
        }
        let amount = amount.unwrap_or(pending.amount);
        capture_one(tx, pending, amount)?;
    }
    Ok(())
}

fn capture_one(
    tx: &mut Transaction<'_>,
    pending: PendingRecord,
    amount: Amount,
) -> OperationResult {
    let PendingRecord { token, from, to, .. } = pending;
    Payment::now(tx, token, from, to, amount)?;
    // The payer pays the current fee, but no more than was held for it.
    let tariff = tx.policy(token, tx.time_ms()).and_then(|policy| policy.fee);
    let fee = tx.fee_amount(tariff, from, amount).map_or(pending.fee, |fee| fee.min(pending.fee));
    release_rest(tx, &pending, PostingKind::Release, amount, fee)?;
    let accounts = (Account::Reserved(from), Account::Balance(to));
    let capture = movement(&pending, (MoveReason::Capture, PostingKind::Capture), accounts, amount);
    let held_fee = FeeCharge { amount: fee, receiver: tariff.map(|fee| fee.receiver) };
    tx.move_money(Movement { held_fee, ..capture })?;
    tx.put(PendingRecord { status: PendingStatus::Posted(amount), ..pending });
    Ok(())
}

/// Returns to the payer what a hold has beyond `paid` and `fee`. The unpaid amount no longer counts
/// towards its daily limit.
fn release_rest(
    tx: &mut Transaction<'_>,
    pending: &PendingRecord,
    kind: PostingKind,
    paid: Amount,
    fee: Amount,
) -> OperationResult {
    let PendingRecord { token, from, .. } = *pending;
    let unpaid = pending.amount.checked_sub(paid).ok_or(ResultCode::ExceedsReserved)?;
    let unneeded = pending.fee.checked_sub(fee).ok_or(ResultCode::ExceedsReserved)?;
    let back = unpaid.checked_add(unneeded).ok_or(ResultCode::BalanceOverflow)?;
    let accounts = (Account::Reserved(from), Account::Balance(from));
    tx.move_money(movement(pending, (MoveReason::Release, kind), accounts, back))?;
    tx.uncount_payment(from, token, unpaid, pending.created_ms);
    Ok(())
}

pub(crate) fn release(tx: &mut Transaction<'_>, pending: PendingId) -> OperationResult {
    let chain = open_chain(tx, pending)?;
    release_chain(tx, chain, PendingStatus::Voided)
}

/// Releases an expired hold. Runs as a system transaction for the head of an open chain,
/// and cannot fail then, because balance plus held funds never overflows.
pub(crate) fn expire_hold(tx: &mut Transaction<'_>, pending: PendingId) -> OperationResult {
    let chain = chain_of(tx, pending).ok_or(ResultCode::UnknownPending)?;
    release_chain(tx, chain, PendingStatus::Expired)
}

fn release_chain(
    tx: &mut Transaction<'_>,
    chain: Vec<PendingRecord>,
    status: PendingStatus,
) -> OperationResult {
    let is_expired = status == PendingStatus::Expired;
    let kind = if is_expired { PostingKind::Expiry } else { PostingKind::Release };
    for pending in chain {
        release_rest(tx, &pending, kind, Amount::ZERO, Amount::ZERO)?;
        tx.put(PendingRecord { status, ..pending });
    }
    Ok(())
}

/// Returns the payments of a chain, head first, provided that it is open and the signers may
/// capture or release it.
fn open_chain(tx: &Transaction<'_>, head: PendingId) -> Result<Vec<PendingRecord>, ResultCode> {
    let chain = chain_of(tx, head).ok_or(ResultCode::UnknownPending)?;
    let signed = |pending: &PendingRecord| {
        let agent = pending.agent.or_else(|| tx.owner_of(pending.to));
        agent.is_some_and(|agent| tx.signed_by(&agent))
    };
    if !chain.iter().all(signed) {
        return Err(ResultCode::NotAgent);
    }
    // The payments of a chain are always settled together.
    if chain.iter().any(|pending| pending.status != PendingStatus::Open) {
        return Err(ResultCode::AlreadySettled);
    }
    Ok(chain)
}

/// Returns a hold and those linked to it, or `None` if `head` is not the head of a
/// chain.
fn chain_of(tx: &Transaction<'_>, head: PendingId) -> Option<Vec<PendingRecord>> {
    let head = find_hold(tx, head).filter(|pending| pending.chain == pending.id)?;
    let members = head.members.iter().map(|member| find_hold(tx, *member));
    std::iter::once(Some(head)).chain(members).map(|pending| pending.cloned()).collect()
}

fn find_hold<'t>(tx: &'t Transaction<'_>, id: PendingId) -> Option<&'t PendingRecord> {
    tx.get(RowKey::item(id.0))
}

/// Returns a movement that a hold causes.
fn movement(
    pending: &PendingRecord,
    (reason, kind): (MoveReason, PostingKind),
    accounts: (Account, Account),
    amount: Amount,
) -> Movement {
    let posting = Posting::new(kind, pending.token, accounts, amount);
    let posting = posting.with_reference(&pending.reference).with_item(Item::Pending(pending.id));
    Movement { delegate: pending.agent, ..Movement::new(reason, posting) }
}

/// Checks the preconditions of a capture: the hold has not expired, a chain is captured in full,
/// and the amount does not exceed the hold.
fn check_capture(
    head: &PendingRecord,
    is_single: bool,
    amount: Option<Amount>,
    time_ms: u64,
) -> OperationResult {
    if time_ms > head.expires_ms {
        return Err(ResultCode::PendingExpired);
    }
    let Some(amount) = amount else { return Ok(()) };
    if !is_single {
        return Err(ResultCode::PartOfChain);
    }
    if amount > head.amount { Err(ResultCode::ExceedsReserved) } else { Ok(()) }
}
