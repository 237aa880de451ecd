//! Holds: money is set aside, and later captured, released or left to expire. Holds that are
//! linked into a chain end together.
//!
//! The payer signs whatever binds its money further: the hold, its tolerance, an increase and an
//! extension. The agent captures, decreases and releases. However often a hold is increased or
//! captured, it is one payment: the limit per payment and the fee apply to its total.
//!
//! A hold is **disputed** once its payer has revoked its standing authority. The payer may be the
//! victim of a thief, or a customer who wants the goods without paying, so neither side can then
//! take the money alone: an operator, or the other side, must sign too.
//!
//! A seizure or reversal **reduces** a hold by what it needs. It leaves the other holds of a chain
//! alone, so the payee of the reduced one must then agree to the capture of the chain.
//!
//! The formats call these `pending`, `reserve`, `post` and `void`.
//!
//! # Invariants
//! - A wallet's held funds in a token equal the uncaptured amounts and unpaid fees of its open
//!   holds in that token, plus what its orders in flight hold and what it has prefunded.
//! - An open hold has something left to capture, unless it is linked and all of it was taken.
//! - No change ends a dispute.

use crate::ops::money::transfer::Payment;
use crate::state::State;
use crate::transaction::money::reason::MoveReason;
use crate::transaction::money::{Delegate, FeeCharge, Movement, Part};
use crate::transaction::{OperationResult, Transaction};
use crate::work::{OPERATION, ROW_SCANNED};
use kanjo_types::crossing::RouteSubject;
use kanjo_types::invariant::guaranteed;
use kanjo_types::journal::{Account, AccountPair, Item, Posting, PostingKind};
use kanjo_types::money::{CHAIN_MAX, HOLD_CHANGES_MAX};
use kanjo_types::outcome::ResultCode;
use kanjo_types::record::auxiliary::{Links, PendingRecord, PendingStatus};
use kanjo_types::record::{RowKey, Table};
use kanjo_types::transaction::Reserve;
use kanjo_types::{Amount, ClientId, PendingId, TokenId, UserId, WalletId};

pub(crate) fn hold(tx: &mut Transaction<'_>, operation: &Reserve) -> OperationResult {
    let &Reserve { token, from, to, amount, expires_ms, agent, linked, ref reference, tolerance } =
        operation;
    let payment = Payment::later_on(tx, tx.located(to), token, from, to, amount)?;
    if agent.is_some_and(|agent| !tx.user_known(&agent)) {
        return Err(ResultCode::UnknownUser);
    }
    payment.check_signed(tx)?;
    tx.check_deadline(expires_ms)?;
    let id = PendingId::derive(tx.id(), tx.operation(), 0);
    // The payee's owner cannot sign here, and its ledger may refuse the capture of a chain's part.
    if payment.ledger.is_some() && (agent.is_none() || linked) {
        return Err(ResultCode::OtherLedger);
    }
    payment.keep_route(tx, RouteSubject::Hold(id))?;
    let chain = if linked { join_chain(tx, id, expires_ms, tolerance)? } else { id };
    tx.writes.chain = Some(chain);
    let mut pending = PendingRecord {
        id,
        links: Links::default(),
        token,
        from,
        to,
        amount: Amount::ZERO,
        fee: Amount::ZERO,
        created_ms: tx.time_ms(),
        expires_ms,
        agent,
        chain,
        members: Vec::new(),
        reference: reference.clone(),
        status: PendingStatus::Open,
        tolerance,
        captured: Amount::ZERO,
        fee_paid: Amount::ZERO,
        counted: Amount::ZERO,
        counted_ms: tx.time_ms(),
        changes: 0,
        disputed: false,
        taken: Amount::ZERO,
    };
    set_aside(tx, &mut pending, MoveReason::Hold, amount)?;
    tx.put(pending);
    Ok(())
}

/// Adds `amount` to a hold, with the fee that it adds.
fn set_aside(
    tx: &mut Transaction<'_>,
    pending: &mut PendingRecord,
    reason: MoveReason,
    amount: Amount,
) -> OperationResult {
    let whole = pending.amount.checked_add(amount).ok_or(ResultCode::BalanceOverflow)?;
    let part = Some(Box::new(Part { whole, charged: whole, charged_before: pending.amount }));
    let accounts =
        AccountPair { from: Account::Balance(pending.from), to: Account::Reserved(pending.from) };
    let hold = movement(pending, reason, PostingKind::Hold, accounts, amount);
    let fee = tx.move_money(Movement { part, ..for_payee(tx, pending, hold) })?.amount;
    pending.fee = pending.fee.checked_add(fee).ok_or(ResultCode::BalanceOverflow)?;
    // A release gives back only what the hold has added to today's total, not to an earlier day's.
    let earlier = if tx.is_today(pending.counted_ms) { pending.counted.0 } else { 0 };
    (pending.counted, pending.counted_ms) = (Amount(earlier + amount.0), tx.time_ms());
    pending.amount = whole;
    Ok(())
}

/// Links a hold to the chain of the previous hold in this transaction.
/// Returns the head of the chain.
fn join_chain(
    tx: &mut Transaction<'_>,
    id: PendingId,
    expires_ms: u64,
    tolerance: Amount,
) -> Result<PendingId, ResultCode> {
    let head = tx.writes.chain.and_then(|head| find_hold(tx, head));
    let mut head = head.ok_or(ResultCode::InvalidChain)?.clone();
    // This transaction may already have captured or released the chain.
    let can_join = head.status == PendingStatus::Open
        && head.expires_ms == expires_ms
        && [head.tolerance, tolerance, head.captured] == [Amount::ZERO; 3]
        && head.members.len() + 1 < CHAIN_MAX;
    if !can_join {
        return Err(ResultCode::InvalidChain);
    }
    if payee_ledger(tx, &head).is_some() {
        return Err(ResultCode::OtherLedger);
    }
    let chain = head.id;
    head.members.push(id);
    tx.put(head);
    Ok(chain)
}

pub(crate) fn increase_hold(
    tx: &mut Transaction<'_>,
    pending: PendingId,
    token: TokenId,
    amount: Amount,
) -> OperationResult {
    let mut pending = single(chain_of_payers(tx, pending)?)?;
    if pending.token != token {
        return Err(ResultCode::HoldTokenMismatch);
    }
    set_aside(tx, &mut pending, MoveReason::Hold, amount)?;
    keep_open(tx, pending)
}

pub(crate) fn extend_hold(
    tx: &mut Transaction<'_>,
    pending: PendingId,
    expires_ms: u64,
) -> OperationResult {
    let chain = chain_of_payers(tx, pending)?;
    tx.charge_work(OPERATION * (chain.len() - 1))?;
    tx.check_deadline(expires_ms)?;
    for pending in chain {
        if expires_ms <= pending.expires_ms {
            return Err(ResultCode::InvalidTime);
        }
        // Held funds are out of the payer's hands, so whoever cannot place a hold cannot keep one.
        let accounts = AccountPair {
            from: Account::Balance(pending.from),
            to: Account::Reserved(pending.from),
        };
        let hold = movement(&pending, MoveReason::Hold, PostingKind::Hold, accounts, Amount::ZERO);
        tx.require_movable(&for_payee(tx, &pending, hold))?;
        keep_open(tx, PendingRecord { expires_ms, ..pending })?;
    }
    Ok(())
}

pub(crate) fn decrease_hold(
    tx: &mut Transaction<'_>,
    pending: PendingId,
    amount: Amount,
) -> OperationResult {
    let chain = open_chain(tx, pending, is_signed_by_agents)?;
    check_not_expired(tx, &chain)?;
    let mut pending = single(chain)?;
    let left = pending.remaining().checked_sub(amount).ok_or(ResultCode::ExceedsReserved)?;
    if left == Amount::ZERO {
        return release_chain(tx, vec![pending], PendingStatus::Voided);
    }
    let total = Amount(pending.amount.0 - amount.0);
    let fee = fee_due(tx, &pending, total).amount;
    let unneeded = Amount(pending.fee.0 - fee.0);
    give_back(tx, &mut pending, PostingKind::Release, amount, unneeded)?;
    keep_open(tx, PendingRecord { amount: total, fee, ..pending })
}

/// Stages a hold that has changed and stays open.
fn keep_open(tx: &mut Transaction<'_>, pending: PendingRecord) -> OperationResult {
    if pending.changes >= HOLD_CHANGES_MAX {
        return Err(ResultCode::HoldChangeLimit);
    }
    stage_open(tx, PendingRecord { changes: pending.changes + 1, ..pending });
    Ok(())
}

fn stage_open(tx: &mut Transaction<'_>, pending: PendingRecord) {
    assert_eq!(pending.status, PendingStatus::Open, "only an open hold changes");
    assert!(
        pending.remaining() > Amount::ZERO || pending.is_linked(),
        "only its chain keeps an empty hold open"
    );
    assert!(pending.fee_paid <= pending.fee, "a hold pays no more fee than was set aside");
    // The new version is later than any revocation, so it must remember the dispute.
    let disputed = disputing(tx, std::slice::from_ref(&pending)).next().is_some();
    assert!(disputed || !pending.disputed, "no change ends a dispute");
    tx.put(PendingRecord { disputed, ..pending });
}

/// Captures a hold, or all payments of a chain in order.
pub(crate) fn capture(
    tx: &mut Transaction<'_>,
    pending: PendingId,
    amount: Option<Amount>,
    keep_rest: bool,
) -> OperationResult {
    let chain = open_chain(tx, pending, is_signed_by_agents).map_err(|code| {
        let is_captured = |it: &PendingRecord| matches!(it.status, PendingStatus::Posted { .. });
        // A hold whose rest was released or has expired is not paid, even if a part was captured.
        let is_repeat = code == ResultCode::AlreadySettled
            && chain_of(tx, pending).is_some_and(|chain| chain.iter().any(is_captured));
        if is_repeat { ResultCode::AlreadyCaptured } else { code }
    })?;
    if tx.signing_operator().is_none() && disputing(tx, &chain).any(|payer| !tx.signed_by(&payer)) {
        return Err(ResultCode::AuthorityRevoked);
    }
    tx.charge_work(OPERATION * (chain.len() - 1))?;
    check_not_expired(tx, &chain)?;
    // A payee who gets less than the chain promised may be paying in full in another of its holds.
    let lacks_consent = |it: &PendingRecord| {
        it.taken > Amount::ZERO && !tx.owner_of(it.to).is_some_and(|payee| tx.signed_by(&payee))
    };
    if chain.len() > 1 && (amount.is_some() || chain.iter().any(lacks_consent)) {
        return Err(ResultCode::PartOfChain);
    }
    for pending in chain {
        match amount.unwrap_or(pending.remaining()) {
            Amount::ZERO => tx.put(PendingRecord { status: PendingStatus::Voided, ..pending }),
            amount => capture_one(tx, pending, amount, keep_rest)?,
        }
    }
    Ok(())
}

fn capture_one(
    tx: &mut Transaction<'_>,
    mut pending: PendingRecord,
    amount: Amount,
    keep_rest: bool,
) -> OperationResult {
    let PendingRecord { token, from, to, .. } = pending;
    let excess = Amount(amount.0.saturating_sub(pending.remaining().0));
    if excess > pending.tolerance {
        return Err(ResultCode::ExceedsReserved);
    }
    let ledger = payee_ledger(tx, &pending);
    let payer = Payment::now_on(tx, ledger, token, from, to, amount)?.from_owner;
    if excess > Amount::ZERO {
        // An operator decides who gets disputed funds, but cannot add to them.
        if disputing(tx, std::slice::from_ref(&pending)).any(|payer| !tx.signed_by(&payer)) {
            return Err(ResultCode::AuthorityRevoked);
        }
        tx.depend_on_funds_of([payer]);
        set_aside(tx, &mut pending, MoveReason::Tolerance, excess)?;
    }
    pending.captured.0 += amount.0;
    assert!(pending.captured <= pending.amount, "only what is held is captured");
    let due = fee_due(tx, &pending, pending.captured);
    let held_fee = FeeCharge { amount: Amount(due.amount.0 - pending.fee_paid.0), ..due };
    pending.fee_paid = due.amount;
    let stays_open = keep_rest && pending.remaining() > Amount::ZERO;
    if !stays_open {
        release_rest(tx, &mut pending, PostingKind::Release)?;
    }
    let accounts = AccountPair { from: Account::Reserved(from), to: Account::on(ledger, to) };
    let capture = movement(&pending, MoveReason::Capture, PostingKind::Capture, accounts, amount);
    tx.move_money(Movement { held_fee, ..capture })?;
    if stays_open {
        return keep_open(tx, pending);
    }
    tx.put(PendingRecord { status: PendingStatus::Posted { amount: pending.captured }, ..pending });
    Ok(())
}

/// Returns the whole fee of a hold that pays `total`. That is the current fee, but no more than was
/// held for it, and no less than earlier captures have paid.
fn fee_due(tx: &Transaction<'_>, pending: &PendingRecord, total: Amount) -> FeeCharge {
    let tariff = tx.policy(pending.token, tx.time_ms()).and_then(|policy| policy.fee);
    let current = tx.fee_amount(tariff, pending.from, total).unwrap_or(pending.fee);
    let amount = current.min(pending.fee).max(pending.fee_paid);
    FeeCharge { amount, receiver: tariff.map(|fee| fee.receiver) }
}

/// Returns to the payer all that an open hold still holds.
fn release_rest(
    tx: &mut Transaction<'_>,
    pending: &mut PendingRecord,
    kind: PostingKind,
) -> OperationResult {
    let (unpaid, unneeded) = (pending.remaining(), Amount(pending.fee.0 - pending.fee_paid.0));
    give_back(tx, pending, kind, unpaid, unneeded)
}

/// Returns a part of a hold's amount and of its fee to the payer. That amount no longer counts
/// towards the daily limit.
fn give_back(
    tx: &mut Transaction<'_>,
    pending: &mut PendingRecord,
    kind: PostingKind,
    amount: Amount,
    fee: Amount,
) -> OperationResult {
    let PendingRecord { token, from, .. } = *pending;
    let back = guaranteed(amount.checked_add(fee), "held funds fit in an amount");
    let accounts = AccountPair { from: Account::Reserved(from), to: Account::Balance(from) };
    tx.move_money(movement(pending, MoveReason::Release, kind, accounts, back))?;
    let uncounted = amount.min(pending.counted);
    pending.counted.0 -= uncounted.0;
    tx.uncount_payment(from, token, uncounted, pending.counted_ms);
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

/// Reduces a wallet's holds by what it lacks of `needed`, for a reversal or a seizure. Returns as
/// much of `needed` as can then be taken.
///
/// The newest go first, because a hold made before the money arrived was not made with that money.
/// What returns from a hold repays an overdraft, so the caller's movement must be allowed to
/// overdraw the wallet. Within the returned amount, the overdraft does not exceed what it was.
pub(crate) fn release_to_cover(
    tx: &mut Transaction<'_>,
    wallet: WalletId,
    token: TokenId,
    needed: Amount,
) -> Result<Amount, ResultCode> {
    let wanted = needed.min(recoverable_funds(tx, wallet, token));
    let overdraft = tx.current_state(wallet, token).1.overdraft;
    let kept = if tx.can_be_overdrawn(wallet, token) { overdraft } else { Amount::ZERO };
    let missing = |tx: &Transaction<'_>| {
        let (balance, extra) = tx.current_state(wallet, token);
        let required = wanted.0.saturating_add(extra.overdraft.0);
        Amount(required.saturating_sub(balance.0.saturating_add(kept.0)))
    };
    for key in tx.committed().holds_of(wallet, token) {
        let missing = missing(tx);
        if wanted == Amount::ZERO || missing == Amount::ZERO {
            break;
        }
        tx.charge_work(ROW_SCANNED)?;
        let open = tx.get::<PendingRecord>(key).filter(|it| it.remaining() > Amount::ZERO);
        if let Some(pending) = open.cloned() {
            reduce(tx, pending, missing)?;
            tx.check_limits()?;
        }
    }
    Ok(Amount(wanted.0.saturating_sub(missing(tx).0)))
}

/// Returns up to `missing` of an open hold to its payer. The fee stays on hold while anything is
/// left, so that the payer gets nothing to spend. It does not count as one of the hold's changes,
/// which the parties could use up.
fn reduce(
    tx: &mut Transaction<'_>,
    mut pending: PendingRecord,
    missing: Amount,
) -> OperationResult {
    let part = missing.min(pending.remaining());
    let is_emptied = part == pending.remaining();
    pending.taken.0 = pending.taken.0.saturating_add(part.0);
    if is_emptied && !pending.is_linked() {
        return release_chain(tx, vec![pending], PendingStatus::Voided);
    }
    let fee = if is_emptied { pending.fee_paid } else { pending.fee };
    let unneeded = Amount(pending.fee.0 - fee.0);
    give_back(tx, &mut pending, PostingKind::Release, part, unneeded)?;
    stage_open(tx, PendingRecord { amount: Amount(pending.amount.0 - part.0), fee, ..pending });
    Ok(())
}

/// Releases an expired hold. Runs as a system transaction for the head of an open chain,
/// and cannot fail then, because balance plus held funds never overflows.
pub(crate) fn expire_hold(tx: &mut Transaction<'_>, pending: PendingId) -> OperationResult {
    let chain = guaranteed(chain_of(tx, pending), "a hold with a timer is the head of a chain");
    let is_due = chain.iter().all(|pending| tx.time_ms() > pending.expires_ms);
    assert!(is_due, "the holds of a chain expire together, after their deadline");
    release_chain(tx, chain, PendingStatus::Expired)
}

fn release_chain(
    tx: &mut Transaction<'_>,
    chain: Vec<PendingRecord>,
    status: PendingStatus,
) -> OperationResult {
    let is_expired = status == PendingStatus::Expired;
    let kind = if is_expired { PostingKind::Expiry } else { PostingKind::Release };
    for mut pending in chain {
        // Otherwise this would release the funds of the wallet's other holds.
        assert_eq!(pending.status, PendingStatus::Open, "a hold ends once");
        release_rest(tx, &mut pending, kind)?;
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
        let is_disputed = |payer: &UserId| {
            pending.disputed || tx.is_revoked(*payer, row) || tx.was_revoked_with(*payer, row)
        };
        tx.owner_of(pending.from).filter(is_disputed)
    })
}

impl State {
    /// Returns whether a hold is open, and it or another of its chain is disputed.
    #[must_use]
    pub fn is_disputed(&self, hold: &PendingRecord) -> bool {
        let is_disputed = |tx: &Transaction<'_>| {
            chain_of(tx, hold.chain).is_some_and(|chain| disputing(tx, &chain).next().is_some())
        };
        hold.status == PendingStatus::Open && self.read(is_disputed)
    }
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

/// Returns the payments of a chain whose payers have signed, provided that it can still be captured
/// and is not disputed.
fn chain_of_payers(
    tx: &Transaction<'_>,
    head: PendingId,
) -> Result<Vec<PendingRecord>, ResultCode> {
    let is_signed = |tx: &Transaction<'_>, chain: &[PendingRecord]| {
        chain.iter().all(|it| tx.owner_of(it.from).is_some_and(|payer| tx.signed_by(&payer)))
    };
    let chain = open_chain(tx, head, is_signed).map_err(|code| match code {
        ResultCode::NotAgent => ResultCode::NotWalletOwner,
        other => other,
    })?;
    if disputing(tx, &chain).next().is_some() {
        return Err(ResultCode::AuthorityRevoked);
    }
    check_not_expired(tx, &chain).map(|()| chain)
}

fn check_not_expired(tx: &Transaction<'_>, chain: &[PendingRecord]) -> OperationResult {
    let is_expired = chain.iter().any(|pending| tx.time_ms() > pending.expires_ms);
    if is_expired { Err(ResultCode::PendingExpired) } else { Ok(()) }
}

fn single(chain: Vec<PendingRecord>) -> Result<PendingRecord, ResultCode> {
    <[_; 1]>::try_from(chain).map(|[pending]| pending).map_err(|_| ResultCode::PartOfChain)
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

/// Returns the ledger of a hold's payee, unless it is this one.
fn payee_ledger(tx: &Transaction<'_>, pending: &PendingRecord) -> Option<ClientId> {
    tx.route_to(pending.to, RouteSubject::Hold(pending.id)).map(|route| route.ledger)
}

/// Makes the payee of a hold that of a movement which sets money aside for it.
fn for_payee(tx: &Transaction<'_>, pending: &PendingRecord, hold: Movement) -> Movement {
    let is_beneficiary_remote = payee_ledger(tx, pending).is_some();
    Movement { beneficiary: Some(pending.to), is_beneficiary_remote, ..hold }
}

/// Returns a movement that a hold causes.
fn movement(
    pending: &PendingRecord,
    reason: MoveReason,
    kind: PostingKind,
    accounts: AccountPair,
    amount: Amount,
) -> Movement {
    let posting = Posting::new(kind, pending.token, accounts, amount);
    let posting = posting.with_reference(&pending.reference).with_item(Item::Pending(pending.id));
    let delegate = pending.agent.map(|user| Delegate { user, wallet: None });
    Movement { delegate, ..Movement::new(reason, posting) }
}
