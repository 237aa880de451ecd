//! Reversals: compensating entries that return earlier postings in one token. Their opposites,
//! reinstatements, and the seizures that make a payment good are here too.
//!
//! Nothing is deleted. The unit is the posting, so nothing else that its transaction did matters.
//! Each amount is counted in the posting's [record](crate::ops::money::returns), and then
//! [`clawback`] moves the money.
//!
//! The amounts of one reversal are netted. Reversing a series a → b → c therefore takes from c and
//! gives to a, without touching b. A trail is a list of later postings that join this sum, each for
//! the part that passed the money on.
//!
//! A payment between ledgers is reversed on its payee's, so that no ledger takes money from
//! another's customers. If a trail leaves the ledger, its payer owes a claim instead. That holds
//! the money when the reversal on the other ledger has sent it back.
//!
//! # Invariant
//! No wallet returns more than the named postings paid to it, less what has gone back of them.

use crate::ops::money::booking::free_interest_days;
use crate::ops::money::claim::{cancel_claim, cancel_claims, open_claim};
use crate::ops::money::hold::recoverable_funds;
use crate::ops::money::returns::{
    keep_origin, put_returns, recorded_returns, recount, report_reversed_refund, returns_of,
};
use crate::ops::money::reversal::clawback::{Clawback, NetPositions};
use crate::state::table::Row as _;
use crate::transaction::{OperationResult, Transaction};
use kanjo_types::invariant::guaranteed;
use kanjo_types::journal::{Item, Posting, PostingKind};
use kanjo_types::money::{AdminAction, Loss, PaymentPart, ReversalEvidence};
use kanjo_types::outcome::ResultCode;
use kanjo_types::policy::ClawbackPolicy;
use kanjo_types::record::auxiliary::{Links, RefundRecord, ReversalMove, ReversalRecord};
use kanjo_types::record::{RowKey, TransactionRecord};
use kanjo_types::{Amount, Date, Hash, PaymentId, TokenId, WalletId};
use std::collections::{BTreeMap, BTreeSet};

/// A proven posting that an action names.
#[derive(Clone, Copy)]
struct Payment<'e> {
    id: PaymentId,
    transaction: &'e TransactionRecord,
    posting: &'e Posting,
    payer: WalletId,
    payee: WalletId,
    /// The amount that the action names, if any.
    requested: Option<Amount>,
    /// The amount that the action has counted against it.
    amount: Amount,
}

impl Payment<'_> {
    fn position(&self) -> (u64, u32, u32) {
        (self.transaction.height, self.transaction.position, self.id.posting)
    }

    /// Determines the amount, which must not exceed `max`.
    fn set_amount(&mut self, default: Amount, max: Amount) -> OperationResult {
        self.amount = self.requested.unwrap_or(default.min(max));
        if self.amount > max { Err(ResultCode::ReversalExceedsPayment) } else { Ok(()) }
    }

    fn returns(&self, tx: &Transaction<'_>) -> RefundRecord {
        returns_of(tx, self.id, self.posting)
    }

    /// Counts the amount as gone back, in the sum that `sum_of` selects.
    fn count(
        &self,
        tx: &mut Transaction<'_>,
        sum_of: fn(&mut RefundRecord) -> &mut Amount,
    ) -> OperationResult {
        if self.amount == Amount::ZERO {
            return Ok(());
        }
        keep_origin(tx, self.id, self.posting);
        report_reversed_refund(tx, self.posting, self.amount);
        let mut record = self.returns(tx);
        sum_of(&mut record).0 += self.amount.0;
        // A refund or seizure can be reversed in turn, and the interest would then stand twice.
        if record.reversed == record.paid {
            free_interest_days(tx, self.posting)?;
        }
        put_returns(tx, record, self.posting.from.other_token());
        recount(tx, self.posting, |count| count.checked_sub(self.amount))
    }

    /// Checks that the money is not dated back to before it was paid. The books of another bank or
    /// ledger take no date from this one's accountant.
    fn check_date(&self, tx: &Transaction<'_>, value_date: Option<Date>) -> OperationResult {
        let Some(date) = value_date else { return Ok(()) };
        if self.posting.has_two_legs() {
            return Err(ResultCode::NotReversible);
        }
        let booked = Date::at(self.transaction.time_ms, &tx.books(self.posting.token)?.zone());
        let is_early = date < self.posting.value_date.unwrap_or(booked);
        if is_early { Err(ResultCode::DateTooEarly) } else { Ok(()) }
    }
}

/// The postings that the evidence of an action proves.
pub(crate) struct ProvenPostings<'e>(BTreeMap<PaymentId, (&'e TransactionRecord, &'e Posting)>);

impl<'e> ProvenPostings<'e> {
    /// Verifies the evidence, which must have one proof for each of the action's transactions.
    pub(crate) fn verify(
        tx: &Transaction<'_>,
        action: &AdminAction,
        evidence: &'e [ReversalEvidence],
    ) -> Result<Self, ResultCode> {
        let (transactions, mut proven) = (action.reversed_transactions(), BTreeMap::new());
        if transactions.len() != evidence.len() {
            return Err(ResultCode::BadEvidence);
        }
        for (transaction, evidence) in transactions.into_iter().zip(evidence) {
            if !inclusion::is_proven(evidence, transaction, tx.headers()) {
                return Err(ResultCode::BadEvidence);
            }
            if !evidence.receipt.result.is_ok() {
                return Err(ResultCode::NotReversible);
            }
            for (posting, it) in evidence.postings() {
                proven.insert(PaymentId { transaction, posting }, (&evidence.record, it));
            }
        }
        Ok(Self(proven))
    }

    fn payment(&self, token: TokenId, part: PaymentPart) -> Result<Payment<'e>, ResultCode> {
        let PaymentPart { payment: id, amount: requested } = part;
        let (transaction, posting) = *self.0.get(&id).ok_or(ResultCode::BadEvidence)?;
        let parties = posting.from.party().zip(posting.to.wallet());
        let parties = parties.filter(|_| posting.token == token && posting.is_reversible());
        let (payer, payee) = parties.ok_or(ResultCode::NotReversible)?;
        Ok(Payment { id, transaction, posting, payer, payee, requested, amount: Amount::ZERO })
    }

    /// Returns the payments that `parts` name, oldest first.
    fn payments(
        &self,
        tx: &Transaction<'_>,
        clawback: &Clawback<'_>,
        parts: &[PaymentPart],
    ) -> Result<Vec<Payment<'e>>, ResultCode> {
        let mut payments = Vec::with_capacity(parts.len());
        for part in parts {
            let payment = self.payment(clawback.token, *part)?;
            payment.check_date(tx, clawback.value_date)?;
            payments.push(payment);
        }
        payments.sort_by_key(Payment::position);
        Ok(payments)
    }

    /// Returns the payer of a payment or refund that has left for another ledger.
    fn sender_of(&self, token: TokenId, id: PaymentId) -> Option<WalletId> {
        let (_, posting) = self.0.get(&id)?;
        let is_paid = posting.kind.is_payment() || posting.kind == PostingKind::Refund;
        posting
            .from
            .wallet()
            .filter(|_| is_paid && posting.token == token && posting.to.ledger().is_some())
    }
}

/// Reverses `payments`. `trail` lists the payments that passed their money on.
pub(crate) fn reverse(
    tx: &mut Transaction<'_>,
    clawback: &Clawback<'_>,
    proven: &ProvenPostings<'_>,
    payments: &[PaymentPart],
    trail: &[PaymentPart],
) -> OperationResult {
    let policy = tx.policy(clawback.token, tx.time_ms());
    let rule = policy.and_then(|policy| policy.reversal).ok_or(ResultCode::PolicyForbids)?;
    let mut payments = proven.payments(tx, clawback, payments)?;
    let sender = |part: &PaymentPart| proven.sender_of(clawback.token, part.payment);
    let senders: BTreeSet<_> = trail.iter().filter_map(sender).collect();
    let trail: Vec<_> = trail.iter().filter(|it| sender(it).is_none()).copied().collect();
    let mut trail = proven.payments(tx, clawback, &trail)?;
    // Newest first: a reversed refund adds to what is left of its payment, and the periods of
    // interest are freed from the end.
    for payment in payments.iter_mut().rev() {
        if payment.transaction.time_ms.saturating_add(rule.window_ms) < tx.time_ms() {
            return Err(ResultCode::ReversalTooLate);
        }
        let left = payment.returns(tx).left();
        payment.set_amount(left, left)?;
        payment.count(tx, |record| &mut record.reversed)?;
    }
    if payments.iter().all(|it| it.amount == Amount::ZERO) {
        return Err(ResultCode::AlreadyReversed);
    }
    let (interbank, mut local): (Vec<_>, Vec<_>) =
        payments.iter().partition(|it| it.posting.is_interbank());
    let mut net = NetPositions::default();
    local.iter().try_for_each(|it| net.add(it))?;
    follow(tx, &mut net, &local, &mut trail)?;
    local.extend(&trail);
    payments.append(&mut trail);
    link_to_action(tx, clawback, &mut payments, true)?;
    let may_owe = |wallet| rule.clawback == ClawbackPolicy::Claim || senders.contains(&wallet);
    clawback.collect(tx, net, &local, &may_owe)?;
    interbank.iter().try_for_each(|it| clawback.return_to_other_bank(tx, it))
}

/// Passes the duty to return money along the trail. A payee becomes liable for no more than its
/// payer owes, had received by then, and paid to it. A payment that passed nothing on is left
/// alone, so that the payer cannot void a proposal by adding funds.
fn follow(
    tx: &mut Transaction<'_>,
    net: &mut NetPositions,
    originals: &[Payment<'_>],
    trail: &mut [Payment<'_>],
) -> OperationResult {
    let mut earlier = originals.iter().peekable();
    let mut received = NetPositions::default();
    for step in trail {
        if step.posting.has_two_legs() {
            return Err(ResultCode::NotReversible);
        }
        while let Some(original) = earlier.next_if(|it| it.position() < step.position()) {
            received.add(original)?;
        }
        let owed = net.owed_by(step.payer);
        let funds = recoverable_funds(tx, step.payer, step.posting.token);
        let max = owed.min(received.owed_by(step.payer)).min(step.returns(tx).left());
        step.set_amount(Amount(owed.0.saturating_sub(funds.0)), max)?;
        step.count(tx, |record| &mut record.reversed)?;
        net.add(step)?;
        received.add(step)?;
    }
    Ok(())
}

/// Adds the amounts to the rows of their transactions in the table of reversals, or subtracts them.
fn link_to_action(
    tx: &mut Transaction<'_>,
    clawback: &Clawback<'_>,
    payments: &mut Vec<Payment<'_>>,
    is_reversal: bool,
) -> OperationResult {
    let Clawback { token, action, .. } = *clawback;
    // The sums of a row that was carried from another ledger may be incomplete.
    let subtract = |sum: Amount, part: Amount| Some(Amount(sum.0.saturating_sub(part.0)));
    let change = if is_reversal { Amount::checked_add } else { subtract };
    payments.retain(|it| it.amount > Amount::ZERO);
    payments.sort_by_key(Payment::position);
    for payments in payments.chunk_by(|a, b| a.id.transaction == b.id.transaction) {
        let original = guaranteed(payments.first(), "no chunk is empty").transaction;
        let earlier = tx.get::<ReversalRecord>(RowKey::reversal(original.id, token));
        let moves = earlier.into_iter().flat_map(|it| &it.moves);
        let mut moves: BTreeMap<_, _> = moves.map(|it| (it.wallet, *it)).collect();
        for payment in payments {
            for wallet in [payment.posting.from.wallet(), Some(payment.payee)].into_iter().flatten()
            {
                let untouched = ReversalMove { wallet, taken: Amount::ZERO, given: Amount::ZERO };
                let it = moves.entry(wallet).or_insert(untouched);
                let sum = if wallet == payment.payee { &mut it.taken } else { &mut it.given };
                *sum = change(*sum, payment.amount).ok_or(ResultCode::BalanceOverflow)?;
            }
        }
        let token_record = tx.committed().token(token).map_or(Hash::ZERO, |row| row.hash());
        let kept = earlier.filter(|_| !is_reversal).map(|it| (it.action, it.token_record));
        let (action, token_record) = kept.unwrap_or((action, token_record));
        tx.put(ReversalRecord {
            original: original.id,
            token,
            links: Links::default(),
            original_record: original.hash(),
            token_record,
            action,
            moves: moves.into_values().collect(),
        });
    }
    Ok(())
}

/// Lets reversed amounts of `payments` stand again. The payer pays back only what the payee has
/// paid; the rest ends with the payee's claims. No window applies, because disputes outlast it.
pub(crate) fn reinstate(
    tx: &mut Transaction<'_>,
    clawback: &Clawback<'_>,
    proven: &ProvenPostings<'_>,
    payments: &[PaymentPart],
) -> OperationResult {
    let mut payments = proven.payments(tx, clawback, payments)?;
    let mut repayments = Vec::new();
    for payment in &mut payments {
        let record = payment.returns(tx);
        payment.set_amount(record.reversed, record.reversed)?;
        if payment.amount == Amount::ZERO {
            continue;
        }
        // The days of wholly reversed interest may have been paid again.
        let is_freed = payment.posting.kind == PostingKind::Interest && record.left().0 == 0;
        if is_freed || payment.posting.has_two_legs() {
            return Err(ResultCode::NotReversible);
        }
        cancel_claims(tx, &record, payment.amount)?;
        let mut record = payment.returns(tx);
        let unpaid = payment.amount.min(record.unrecovered);
        record.unrecovered.0 -= unpaid.0;
        record.reversed.0 -= payment.amount.0;
        put_returns(tx, record, None);
        recount(tx, payment.posting, |count| count.checked_add(payment.amount))?;
        let (payer, payee, amount) = (payment.payee, payment.payer, payment.amount.0 - unpaid.0);
        repayments.push(Payment { payer, payee, amount: Amount(amount), ..*payment });
    }
    if payments.iter().all(|it| it.amount == Amount::ZERO) {
        return Err(ResultCode::ReversalExceedsPayment);
    }
    link_to_action(tx, clawback, &mut payments, false)?;
    let mut net = NetPositions::default();
    repayments.iter().try_for_each(|it| net.add(it))?;
    clawback.collect(tx, net, &repayments, &|_| false)
}

/// Counts a seizure against the loss that it makes good, and returns the item of its posting. That
/// names the payment, so that reversing the seizure takes it off the payment's record again.
pub(crate) fn make_good(
    tx: &mut Transaction<'_>,
    proven: &ProvenPostings<'_>,
    seizure: &Posting,
    loss: Loss,
    value_date: Option<Date>,
) -> Result<Item, ResultCode> {
    let Posting { token, to, amount, .. } = *seizure;
    let check_payee =
        |wallet| (to.wallet() == Some(wallet)).then_some(()).ok_or(ResultCode::RefundMismatch);
    match loss {
        Loss::Claim(id) => {
            let claim = open_claim(tx, id, Some(token))?;
            check_payee(claim.creditor)?;
            let payment = claim.payment;
            if cancel_claim(tx, claim, amount) < amount {
                return Err(ResultCode::ReversalExceedsPayment);
            }
            payment.inspect(|id| count_seized_claims(tx, *id, amount));
            Ok(payment.map_or(Item::Claim(id), Item::Payment))
        }
        Loss::Payment(id) => {
            let mut payment = proven.payment(token, id.into())?;
            if payment.posting.has_two_legs() {
                return Err(ResultCode::NotReversible);
            }
            check_payee(payment.payer)?;
            payment.check_date(tx, value_date)?;
            let record = payment.returns(tx);
            let claimed = cancel_claims(tx, &record, amount)?;
            payment.requested = Some(Amount(amount.0 - claimed.0));
            payment.set_amount(Amount::ZERO, record.left())?;
            payment.count(tx, |record| &mut record.seized)?;
            count_seized_claims(tx, id, claimed);
            Ok(Item::Payment(id))
        }
    }
}

/// Counts `amount` as seized instead of reversed, because a seizure has replaced claims. The payee
/// has not paid it, and so must not get it back in a reinstatement.
fn count_seized_claims(tx: &mut Transaction<'_>, payment: PaymentId, amount: Amount) {
    let mut record = recorded_returns(tx, payment);
    record.unrecovered.0 -= amount.0;
    record.reversed.0 -= amount.0;
    record.seized.0 += amount.0;
    put_returns(tx, record, None);
}

pub(crate) mod clawback;
pub mod inclusion;
#[cfg(test)]
mod tests;
