//! Credits that arrive from another ledger, and those of this ledger that come back.
//!
//! # Invariants
//! - A credit is paid or returned, except that a reversal waits until it fits the daily limit.
//! - In one UTC day, a channel brings in at most its limit more than it takes out, or twice that
//!   with reversals. That bounds what a dishonest ledger can make up. No single credit is larger,
//!   so a limit of zero admits nothing.
//! - A return gives back what this ledger's own packet says, once, and no rule can stop it.

use crate::ops::crossing::receive::{INVALID, Stop, packet_with};
use crate::ops::money::request::{mark_paid, open_request};
use crate::ops::money::returns::{put_returns, returns_of, undo_refund};
use crate::transaction::money::Movement;
use crate::transaction::money::reason::MoveReason;
use crate::transaction::{OperationResult, Transaction};
use kanjo_types::crossing::{ChannelRecord, Credit, Message, PaidFee};
use kanjo_types::invariant::guaranteed;
use kanjo_types::journal::{Account, AccountPair, Arrival, Item, Posting, PostingKind};
use kanjo_types::outcome::ResultCode;
use kanjo_types::record::auxiliary::RefundRecord;
use kanjo_types::{Amount, PaymentId, TokenId, WalletId};

/// Pays the credit with this `number`, or sends it back.
pub(super) fn receive_credit(
    tx: &mut Transaction<'_>,
    channel: &mut ChannelRecord,
    number: u64,
    credit: &Credit,
) -> Result<(), Stop> {
    channel.turn_to(tx.day());
    let today = channel.received_today.0.saturating_add(credit.amount.0);
    let limit = channel.daily_limit.0 * if credit.is_reversal() { 2 } else { 1 };
    let is_within_limit = today.saturating_sub(channel.sent_today.0).max(credit.amount.0) <= limit;
    let paid = match is_within_limit {
        true => tx.atomically(|tx| pay(tx, channel, credit)),
        false => Err(ResultCode::ChannelLimit),
    };
    match paid {
        Ok(()) => {
            channel.received_today = Amount(today);
            channel.received.amount.0 = channel.received.amount.0.wrapping_add(credit.amount.0);
        }
        // Its way back leads to the thief.
        Err(ResultCode::ChannelLimit) if credit.is_reversal() => return Err(Stop::Wait),
        Err(_) if credit.is_reversal() => return Err(INVALID),
        Err(result) => {
            let refusal = Message::Return { number, payment: credit.id, result };
            tx.send(channel.token, channel.client, refusal);
        }
    }
    Ok(())
}

fn pay(tx: &mut Transaction<'_>, channel: &ChannelRecord, credit: &Credit) -> OperationResult {
    let &Credit { id, kind, from, to, amount, refund_of, .. } = credit;
    let is_expected = match kind {
        PostingKind::Issue => channel.leads_home(),
        PostingKind::Redeem => channel.currency.home == tx.chain(),
        _ => true,
    };
    if !is_expected || !credit.is_valid() {
        return Err(ResultCode::InvalidPacket);
    }
    if let Some(payee) = to {
        tx.wallet_owner(payee, channel.token).ok_or(ResultCode::UnknownTargetWallet)?;
    }
    let request = match credit.item.zip(to) {
        Some((Item::Request(id), to)) => Some(open_request(tx, id, channel.token, to, amount)?),
        _ => None,
    };
    let accounts = AccountPair {
        from: Account::Remote { ledger: channel.client, wallet: from },
        to: to.map_or(Account::Issuance, Account::Balance),
    };
    let posting = Posting::new(kind, channel.token, accounts, amount)
        .with_reference(request.as_ref().map_or(&credit.reference, |it| &it.reference))
        .with_item(Item::Arrival(Arrival { origin: id, refund_of }));
    let reason = if credit.is_reversal() { MoveReason::Reversal } else { MoveReason::Arrival };
    let payment = tx.next_payment_id();
    tx.move_money(Movement::new(reason, posting))?;
    if let Some((request, payer)) = request.zip(from) {
        mark_paid(tx, request, payer, payment);
    }
    Ok(())
}

/// Gives the credit with this `number` back to its payer, with its fee.
pub(super) fn take_back(
    tx: &mut Transaction<'_>,
    channel: &mut ChannelRecord,
    number: u64,
    result: ResultCode,
) -> Result<(), Stop> {
    let is_open = number > channel.last_returned.max(channel.acknowledged.messages);
    let packet = packet_with(tx, channel, number).filter(|_| is_open).ok_or(INVALID)?;
    let credit = packet.message(number).and_then(Message::as_credit);
    let credit = credit.filter(|it| !it.is_reversal()).ok_or(INVALID)?;
    let (&Credit { id, kind, from, to, amount, .. }, token) = (credit, channel.token);
    let accounts = AccountPair {
        from: Account::Remote { ledger: channel.client, wallet: to },
        to: from.map_or(Account::Issuance, Account::Balance),
    };
    // Only a supply that lent money has used up can keep an issuance from coming back, for a while.
    let movement = returning(id, token, accounts, amount, result);
    tx.atomically(|tx| tx.move_money(movement)).or(Err(Stop::Wait))?;
    channel.last_returned = number;
    channel.returned.0 = channel.returned.0.wrapping_add(amount.0);
    channel.turn_to(tx.day());
    if tx.is_today(packet.time_ms) {
        channel.sent_today.0 = channel.sent_today.0.saturating_sub(amount.0);
    }
    let [payer, payee] =
        [from.or(to), to.or(from)].map(|it| guaranteed(it, "a credit has a party"));
    put_returns(tx, RefundRecord::new(id, token, (payer, payee), Amount::ZERO), None);
    match (kind, credit.item) {
        (PostingKind::Refund, Some(Item::Payment(paid))) => undo_refund(tx, channel, paid, amount),
        // A hold counts on the day on which it was placed.
        (PostingKind::Payment | PostingKind::Split | PostingKind::Schedule, _) => {
            tx.uncount_payment(payer, token, amount, packet.time_ms);
        }
        _ => {}
    }
    if let Some(fee) = credit.fee {
        return_fee(tx, PaymentId { posting: id.posting + 1, ..id }, token, payer, fee, result);
    }
    Ok(())
}

/// Gives a fee back, as far as its receiver has the money. A payment that fails costs none either.
fn return_fee(
    tx: &mut Transaction<'_>,
    id: PaymentId,
    token: TokenId,
    payer: WalletId,
    PaidFee { amount, receiver }: PaidFee,
    result: ResultCode,
) {
    let paid =
        Posting::new(PostingKind::Fee, token, AccountPair::balances(payer, receiver), amount);
    let mut record = returns_of(tx, id, &paid);
    let amount = record.left().min(tx.current_state(receiver, token).0);
    let movement = returning(id, token, AccountPair::balances(receiver, payer), amount, result);
    if amount > Amount::ZERO && tx.atomically(|tx| tx.move_money(movement)).is_ok() {
        record.refunded.0 += amount.0;
        put_returns(tx, record, None);
    }
}

fn returning(
    id: PaymentId,
    token: TokenId,
    accounts: AccountPair,
    amount: Amount,
    result: ResultCode,
) -> Movement {
    let posting = Posting::new(PostingKind::Return, token, accounts, amount);
    let posting = posting.with_reference(result.code()).with_item(Item::Payment(id));
    Movement::new(MoveReason::Return, posting)
}
