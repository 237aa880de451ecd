//! Holds: money is set aside, and later captured, released or left to expire. Holds that are
//! linked into a chain end together.
//!
//! A hold is **disputed** once its payer has revoked its standing authority. The payer may be the
//! victim of a thief, or a customer who wants the goods without paying, so neither side can then
//! take the money alone: an operator, or the other side, must sign too.
//!
//! The formats call these `pending`, `reserve`, `post` and `void`.
//!
//! # Invariant
//! A wallet's held funds in a token equal the amounts and fees of its open holds in that token,
//! plus what its orders in flight hold.

use crate::ops::money::transfer::Payment;
use crate::transaction::money::reason::MoveReason;
use crate::transaction::money::{Delegate, FeeCharge, Movement};
use crate::transaction::{OperationResult, Transaction};
use crate::work::{OPERATION, ROW_SCANNED};
use kanjo_types::journal::{Account, Item, Posting, PostingKind};
use kanjo_types::money::CHAIN_MAX;
use kanjo_types::outcome::ResultCode;
use kanjo_types::policy::DURATION_MAX_MS;
use kanjo_types::record::auxiliary::{Links, PendingRecord, PendingStatus};
use kanjo_types::record::{RowKey, Table};
use kanjo_types::{Amount, Operation, PendingId, TokenId, UserId, WalletId};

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
    let chain = open_chain(tx, pending, is_signed_by_agents)?;
    if tx.signing_operator().is_none() && disputing(tx, &chain).any(|payer| !tx.signed_by(&payer)) {
        return Err(ResultCode::AuthorityRevoked);
    }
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
    let chain = open_chain(tx, pending, |tx, chain| {
        let has_operator = || tx.signing_operator().is_some();
        is_signed_by_agents(tx, chain)
            || (disputing(tx, chain).any(|payer| tx.signed_by(&payer)) && has_operator())
    })?;
    release_chain(tx, chain, PendingStatus::Voided)
}

/// Returns what a reversal or seizure can take from a wallet once its holds are released. The
/// result also includes goods that orders hold, which stay out of reach until the orders end.
pub(crate) fn recoverable_funds(tx: &Transaction<'_>, wallet: WalletId, token: TokenId) -> Amount {
    let (balance, extra) = tx.current_state(wallet, token);
    Amount((balance.0 + extra.reserved.0).saturating_sub(extra.overdraft.0))
}

/// Releases a wallet's holds until its balance covers `needed`, for a reversal or a seizure.
/// Returns as much of `needed` as the balance then covers.
///
/// The newest go first, because a hold made before the money arrived was not made with that money.
/// A linked hold is released with its whole chain.
pub(crate) fn release_to_cover(
    tx: &mut Transaction<'_>,
    wallet: WalletId,
    token: TokenId,
    needed: Amount,
) -> Result<Amount, ResultCode> {
    let wanted = needed.min(recoverable_funds(tx, wallet, token));
    for key in tx.committed().holds_of(wallet, token) {
        if tx.current_state(wallet, token).0 >= wanted {
            break;
        }
        tx.charge_work(ROW_SCANNED)?;
        let open = tx.get::<PendingRecord>(key).filter(|it| it.status == PendingStatus::Open);
        if let Some(chain) = open.and_then(|hold| chain_of(tx, hold.chain)) {
            release_chain(tx, chain, PendingStatus::Voided)?;
            tx.check_limits()?;
        }
    }
    Ok(needed.min(tx.current_state(wallet, token).0))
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

fn is_signed_by_agents(tx: &Transaction<'_>, chain: &[PendingRecord]) -> bool {
    chain.iter().all(|pending| {
        let agent = pending.agent.or_else(|| tx.owner_of(pending.to));
        agent.is_some_and(|agent| tx.signed_by(&agent))
    })
}

/// Returns the payers in a chain who have revoked their standing authority since it was made.
fn disputing(tx: &Transaction<'_>, chain: &[PendingRecord]) -> impl Iterator<Item = UserId> {
    chain.iter().filter_map(|pending| {
        let row = (Table::PendingPayments, RowKey::item(pending.id.0));
        tx.owner_of(pending.from).filter(|payer| tx.is_revoked(*payer, row))
    })
}

/// Returns the payments of a chain, head first, provided that it is open and `is_authorised` for
/// the signers.
fn open_chain(
    tx: &Transaction<'_>,
    head: PendingId,
    is_authorised: impl FnOnce(&Transaction<'_>, &[PendingRecord]) -> bool,
) -> Result<Vec<PendingRecord>, ResultCode> {
    let chain = chain_of(tx, head).ok_or(ResultCode::UnknownPending)?;
    if !is_authorised(tx, &chain) {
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
    let delegate = pending.agent.map(|user| Delegate { user, wallet: None });
    Movement { delegate, ..Movement::new(reason, posting) }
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
