//! Reversals: compensating transactions that undo the effects of earlier transactions in one token.
//!
//! Nothing is deleted. A reversal is a new transaction that moves the money back and adds a row to
//! the reversals table for each original.
//!
//! The changes in each wallet's net worth are summed over all originals. A wallet returns what it
//! gained and receives what it lost. Reversing a whole series a → b → c therefore takes from c and
//! gives to a, without touching b. If a wallet has already spent the money that it must return, the
//! token's clawback policy decides: fail, create a claim, or follow the money along a trail of
//! payments.
//!
//! A partial reversal names an amount and the wallets that it passed through instead, and leaves
//! the rest of each transaction standing.
//!
//! # Invariant
//! No money goes back twice: a reversal leaves out what refunds and earlier reversals have
//! returned.

use crate::ops::money::claim::{Debt, create_claims};
use crate::ops::money::hold::{recoverable_funds, release_to_cover};
use crate::ops::money::refund::{cancel_refunds, refunds_of_transaction, reverse_postings};
use crate::ops::money::reversal::inclusion::{Change, ProvenEffects};
use crate::ops::zone::binding::home_of;
use crate::state::table::Row as _;
use crate::transaction::money::Movement;
use crate::transaction::money::reason::MoveReason;
use crate::transaction::{OperationResult, Transaction};
use kanjo_types::invariant::guaranteed;
use kanjo_types::journal::{Account, AccountPair, Item, Posting, PostingKind};
use kanjo_types::money::ReversalEvidence;
use kanjo_types::outcome::ResultCode;
use kanjo_types::policy::{ClawbackPolicy, ReversalRule};
use kanjo_types::record::RowKey;
use kanjo_types::record::auxiliary::{Links, ReversalKind, ReversalMove, ReversalRecord};
use kanjo_types::{
    ActionId, Amount, Hash, PaymentId, SignedAmount, TokenId, TransactionId, WalletId,
};
use std::collections::BTreeMap;

/// The amount that each wallet must return (positive) or receives (negative).
type NetPositions = BTreeMap<WalletId, SignedAmount>;

/// Wallets with the amounts that they still owe or are still owed.
type WalletAmounts = Vec<(WalletId, u128)>;

/// Reverses `originals` (newest first). `trail` (oldest first) lists the payments that moved
/// their money on.
pub(crate) fn reverse(
    tx: &mut Transaction<'_>,
    action: ActionId,
    token: TokenId,
    originals: &[TransactionId],
    trail: &[TransactionId],
    evidence: &[ReversalEvidence],
) -> OperationResult {
    let policy = tx.policy(token, tx.time_ms());
    let rule = policy.and_then(|policy| policy.reversal).ok_or(ResultCode::PolicyForbids)?;
    let mut proven = verify_proofs(tx, token, originals.iter().chain(trail), evidence)?;
    let mut trail = proven.split_off(originals.len());
    let mut originals = proven;
    if !originals.is_sorted_by(|newer, older| newer.at > older.at) || !is_oldest_first(&trail) {
        return Err(ResultCode::BadEvidence);
    }
    // A refund is newer than its payment, so if both are reversed, it is cancelled first.
    for original in &mut originals {
        deduct_returned(tx, token, original)?;
        check_original(tx, token, rule, original)?;
        cancel_refunds(tx, &original.postings)?;
    }
    for followed in &mut trail {
        deduct_returned(tx, token, followed)?;
        check_reversible(tx, token, followed)?;
        if followed.needs_partial_reversal() {
            return Err(ResultCode::NotReversible);
        }
    }
    let mut net = net_of(&originals)?;
    let followed = follow(tx, token, &mut net, &originals, &trail)?;
    for original in &originals {
        let moves = original.changes.iter().map(undone).collect();
        stage_reversal(tx, action, token, original, ReversalKind::Reversed, moves)?;
    }
    for (payment, moves) in trail.iter().zip(followed) {
        stage_reversal(tx, action, token, payment, ReversalKind::Followed, moves)?;
    }
    let payers = net.values().filter(|delta| delta.loss() > 0).count();
    let has_one_payer = originals.len() == 1 && trail.is_empty() && payers == 1;
    claw_back(tx, action, token, rule.clawback, &net, has_one_payer)
}

/// Reverses `amount` of each of `transactions` (oldest first), in which it passed from one of
/// `wallets` to the next. Only the first and the last wallet's balances change. `posting` selects
/// one payment of the first transaction.
pub(crate) fn reverse_part(
    tx: &mut Transaction<'_>,
    action: ActionId,
    token: TokenId,
    amount: Amount,
    transactions: &[TransactionId],
    wallets: &[WalletId],
    mut posting: Option<u32>,
    evidence: &[ReversalEvidence],
) -> OperationResult {
    let policy = tx.policy(token, tx.time_ms());
    let rule = policy.and_then(|policy| policy.reversal).ok_or(ResultCode::PolicyForbids)?;
    let mut proven = verify_proofs(tx, token, transactions.iter(), evidence)?;
    if !is_oldest_first(&proven) {
        return Err(ResultCode::BadEvidence);
    }
    if let ([payment], &[payer, payee]) = (proven.as_slice(), wallets)
        && let Some(leg) = payment.leg_from_other_bank([payer, payee], posting)
    {
        check_window(tx, rule, payment)?;
        return reverse_between_banks(tx, action, payment, leg, [payer, payee], amount);
    }
    proven.iter_mut().for_each(|it| it.postings.retain(|(_, posting)| !posting.is_interbank()));
    let mut net = NetPositions::new();
    for (payment, parties) in proven.into_iter().zip(wallets.array_windows()) {
        check_window(tx, rule, &payment)?;
        check_reversible(tx, token, &payment)?;
        reverse_postings(tx, &payment.postings, *parties, posting.take(), amount)?;
        let [paid, received] =
            parties.map(|it| payment.changes.iter().find(|one| one.wallet == it));
        let (paid, received) = paid.zip(received).ok_or(ResultCode::BadEvidence)?;
        let gain = SignedAmount::from(amount);
        let part = [Change { delta: gain.negated(), ..*paid }, Change { delta: gain, ..*received }];
        part.iter().try_for_each(|change| add_to(&mut net, change.wallet, change.delta))?;
        let moves = part.iter().map(undone).collect();
        stage_reversal(tx, action, token, &payment, ReversalKind::Partial, moves)?;
    }
    claw_back(tx, action, token, rule.clawback, &net, transactions.len() == 1)
}

/// Takes `amount` of a payment from its payee, and pays it to the payer at its own bank. A claim
/// cannot be owed to another bank's customer, so the payee must still have the money.
fn reverse_between_banks(
    tx: &mut Transaction<'_>,
    action: ActionId,
    payment: &ProvenEffects,
    leg: &(PaymentId, Posting),
    [payer, payee]: [WalletId; 2],
    amount: Amount,
) -> OperationResult {
    let Posting { token, from, kind, .. } = leg.1;
    if kind == PostingKind::Reversal {
        return Err(ResultCode::NotReversible);
    }
    reverse_postings(tx, std::slice::from_ref(leg), [payer, payee], None, amount)?;
    let received = payment.changes.iter().find(|it| it.wallet == payee);
    let taken = Change { delta: amount.into(), ..*received.ok_or(ResultCode::BadEvidence)? };
    stage_reversal(tx, action, token, payment, ReversalKind::Partial, vec![undone(&taken)])?;
    let share = home_share(tx, payee, token, amount.0)?;
    let mut take = |from, to, amount, payee_token| {
        if make_available(tx, from, token, amount)? < amount {
            return Err(ResultCode::FundsMoved);
        }
        let accounts = AccountPair::balances(from, to);
        let posting = Posting::new(PostingKind::Reversal, token, accounts, amount);
        let movement = Movement::new(MoveReason::Reversal, posting.with_item(Item::Action(action)));
        tx.move_money(Movement { payee_token, ..movement }).map(drop)
    };
    share.map_or(Ok(()), |(home, missing)| take(home, payee, missing, None))?;
    take(payee, payer, amount, from.other_token())
}

fn add_to(net: &mut NetPositions, wallet: WalletId, change: SignedAmount) -> OperationResult {
    let sum = net.entry(wallet).or_default();
    *sum = sum.checked_add(change).ok_or(ResultCode::BalanceOverflow)?;
    Ok(())
}

fn earlier_reversal<'t>(
    tx: &'t Transaction<'_>,
    token: TokenId,
    transaction: &ProvenEffects,
) -> Option<&'t ReversalRecord> {
    tx.get(RowKey::reversal(transaction.id, token))
}

/// Reduces a transaction's effects by the refunds of its payments and by its earlier reversals, and
/// drops the wallets on which it then has none.
fn deduct_returned(
    tx: &Transaction<'_>,
    token: TokenId,
    transaction: &mut ProvenEffects,
) -> OperationResult {
    let mut returned = NetPositions::new();
    for refund in refunds_of_transaction(tx, transaction.id, token)? {
        let amount = SignedAmount::from(refund.refunded);
        add_to(&mut returned, refund.payer, amount)?;
        add_to(&mut returned, refund.payee, amount.negated())?;
    }
    for it in earlier_reversal(tx, token, transaction).into_iter().flat_map(|it| &it.moves) {
        add_to(&mut returned, it.wallet, SignedAmount::between(it.taken.0, it.given.0))?;
    }
    for Change { wallet, delta, .. } in &mut transaction.changes {
        let returned = returned.get(wallet).copied().unwrap_or_default();
        *delta = delta.checked_add(returned).ok_or(ResultCode::BalanceOverflow)?;
    }
    transaction.changes.retain(|change| !change.delta.is_zero());
    Ok(())
}

fn check_window(
    tx: &Transaction<'_>,
    rule: ReversalRule,
    original: &ProvenEffects,
) -> OperationResult {
    let is_late = original.time_ms.saturating_add(rule.window_ms) < tx.time_ms();
    if is_late { Err(ResultCode::ReversalTooLate) } else { Ok(()) }
}

fn check_original(
    tx: &Transaction<'_>,
    token: TokenId,
    rule: ReversalRule,
    original: &ProvenEffects,
) -> OperationResult {
    check_window(tx, rule, original)?;
    check_reversible(tx, token, original)?;
    // The changes sum to zero, unless the transaction issued or redeemed.
    let sum = original
        .changes
        .iter()
        .try_fold(SignedAmount::default(), |sum, change| sum.checked_add(change.delta));
    let is_balanced = sum.is_some_and(|sum| sum.is_zero());
    if original.changes.is_empty() || !is_balanced || original.needs_partial_reversal() {
        return Err(ResultCode::NotReversible);
    }
    Ok(())
}

/// Checks that the transaction succeeded, that earlier reversals have left some of it, and that it
/// is not a reversal or a transfer over a bridge.
fn check_reversible(
    tx: &Transaction<'_>,
    token: TokenId,
    transaction: &ProvenEffects,
) -> OperationResult {
    let is_undone = |earlier: &ReversalRecord| {
        earlier.kind == ReversalKind::Reversed || transaction.changes.is_empty()
    };
    if earlier_reversal(tx, token, transaction).is_some_and(is_undone) {
        return Err(ResultCode::AlreadyReversed);
    }
    if !transaction.result.is_ok() || transaction.is_reversal || transaction.crosses_bridge {
        return Err(ResultCode::NotReversible);
    }
    Ok(())
}

/// Follows the money along the trail, payment by payment. A wallet that is short because it
/// paid the money on passes the obligation to return it to its payees. Returns the amounts that
/// each payment passed on.
fn follow(
    tx: &Transaction<'_>,
    token: TokenId,
    net: &mut NetPositions,
    originals: &[ProvenEffects],
    trail: &[ProvenEffects],
) -> Result<Vec<Vec<ReversalMove>>, ResultCode> {
    let mut earlier = originals.iter().rev().peekable();
    let mut held = BTreeMap::new();
    let mut followed = Vec::with_capacity(trail.len());
    for payment in trail {
        while let Some(original) = earlier.next_if(|original| original.at < payment.at) {
            for change in &original.changes {
                let sum: &mut u128 = held.entry(change.wallet).or_default();
                *sum = sum.saturating_add(change.delta.gain());
            }
        }
        let moves = follow_payment(tx, token, net, &mut held, payment)?;
        // This also rejects a payment that was made before the followed money arrived.
        if moves.is_empty() {
            return Err(ResultCode::BadEvidence);
        }
        followed.push(moves);
    }
    Ok(followed)
}

/// Follows one payment of the trail. `held` is the amount of followed money that each wallet
/// had received by then. No payee becomes liable for more than passed through this payment.
fn follow_payment(
    tx: &Transaction<'_>,
    token: TokenId,
    net: &mut NetPositions,
    held: &mut BTreeMap<WalletId, u128>,
    payment: &ProvenEffects,
) -> Result<Vec<ReversalMove>, ResultCode> {
    let mut moves = Vec::new();
    let mut receivers: Vec<(&Change, u128)> = payment
        .changes
        .iter()
        .filter(|change| change.delta.gain() > 0)
        .map(|change| (change, 0))
        .collect();
    // The receivers fill up in order. Skipping the full ones keeps this linear.
    let mut first_open = 0;
    for payer in payment.changes.iter().filter(|change| change.delta.loss() > 0) {
        let kept = recoverable_funds(tx, payer.wallet, token);
        let owed = net.get(&payer.wallet).copied().unwrap_or_default().gain();
        let got = held.get(&payer.wallet).copied().unwrap_or_default();
        // A payee is liable only for what its payer cannot return, paid here, and had got by then.
        let passable = owed.saturating_sub(kept.0).min(payer.delta.loss()).min(got);
        let mut left = passable;
        while left > 0
            && let Some((receiver, passed)) = receivers.get_mut(first_open)
        {
            let part = left.min(receiver.delta.gain() - *passed);
            left -= part;
            *passed += part;
            transfer_obligation(net, held, payer.wallet, receiver.wallet, part)?;
            if *passed == receiver.delta.gain() {
                first_open += 1;
            }
        }
        let given = passable - left;
        if given > 0 {
            let (wallet, undone) = (payer.wallet, payer.state);
            moves.push(ReversalMove { wallet, undone, taken: Amount::ZERO, given: Amount(given) });
        }
    }
    let passed = receivers.into_iter().filter(|(_, passed)| *passed > 0);
    moves.extend(passed.map(|(receiver, passed)| ReversalMove {
        wallet: receiver.wallet,
        undone: receiver.state,
        taken: Amount(passed),
        given: Amount::ZERO,
    }));
    Ok(moves)
}

fn stage_reversal(
    tx: &mut Transaction<'_>,
    action: ActionId,
    token: TokenId,
    transaction: &ProvenEffects,
    kind: ReversalKind,
    mut moves: Vec<ReversalMove>,
) -> OperationResult {
    if let Some(earlier) = earlier_reversal(tx, token, transaction) {
        let mut sums: BTreeMap<_, _> = earlier.moves.iter().map(|it| (it.wallet, *it)).collect();
        for it in &mut moves {
            let Some(sum) = sums.remove(&it.wallet) else { continue };
            it.taken = it.taken.checked_add(sum.taken).ok_or(ResultCode::BalanceOverflow)?;
            it.given = it.given.checked_add(sum.given).ok_or(ResultCode::BalanceOverflow)?;
        }
        moves.extend(sums.into_values());
    }
    let token_record = tx.committed().token(token).map_or(Hash::ZERO, |row| row.hash());
    tx.put(ReversalRecord {
        original: transaction.id,
        token,
        links: Links::default(),
        kind,
        original_record: transaction.record,
        token_record,
        action,
        moves,
    });
    Ok(())
}

/// Claws the money back and returns it, creating claims for any shortfall if the policy allows.
/// Freezes, limits and the allow list do not apply. Unless the money goes back to the only
/// payer of one transaction, it passes through clearing, so that strangers are not shown to
/// each other as counterparties.
fn claw_back(
    tx: &mut Transaction<'_>,
    action: ActionId,
    token: TokenId,
    clawback: ClawbackPolicy,
    net: &NetPositions,
    has_one_payer: bool,
) -> OperationResult {
    let net = &with_home_wallets(tx, token, net)?;
    let (taken, shortfalls) = collect(tx, token, clawback, net)?;
    let collected = taken.iter().try_fold(0u128, |sum, (_, amount)| sum.checked_add(*amount));
    let mut collected = collected.ok_or(ResultCode::BalanceOverflow)?;
    let (mut given, mut missing) = (WalletAmounts::new(), WalletAmounts::new());
    for (wallet, delta) in net.iter().filter(|(_, delta)| delta.loss() > 0) {
        let now = collected.min(delta.loss());
        collected -= now;
        if now > 0 {
            given.push((*wallet, now));
        }
        if now < delta.loss() {
            missing.push((*wallet, delta.loss() - now));
        }
    }
    assert_eq!(collected, 0, "all that is taken is given back, and nothing stays in clearing");
    assert!(!has_one_payer || given.len() <= 1, "only one wallet is paid without clearing");
    let payer = given.first().filter(|_| has_one_payer);
    let to = payer.map_or(Account::Clearing, |(wallet, _)| Account::Balance(*wallet));
    let debits = taken
        .iter()
        .map(|(wallet, amount)| (AccountPair { from: Account::Balance(*wallet), to }, *amount));
    let credits = given.iter().filter(|_| !has_one_payer);
    let credits = credits
        .map(|(wallet, amount)| (AccountPair { from: to, to: Account::Balance(*wallet) }, *amount));
    for (accounts, amount) in debits.chain(credits).filter(|(_, amount)| *amount > 0) {
        let posting = Posting::new(PostingKind::Reversal, token, accounts, Amount(amount));
        tx.move_money(Movement::new(
            MoveReason::Reversal,
            posting.with_item(Item::Action(action)),
        ))?;
    }
    create_claims(tx, token, action, &match_debts(&shortfalls, &missing))
}

/// Returns as much of `needed` as can be taken from a wallet, and releases its holds for that. One
/// whose normal side is debit never has the funds, so a claim against it could not be settled.
fn make_available(
    tx: &mut Transaction<'_>,
    wallet: WalletId,
    token: TokenId,
    needed: Amount,
) -> Result<Amount, ResultCode> {
    release_to_cover(tx, wallet, token, needed)
}

/// Returns the home wallet of a zone wallet that has less than `amount`, and what is missing. The
/// owner could otherwise keep the money by recalling it, and leave the claim to an empty wallet.
/// A contract cannot recall, and owes its claims itself.
fn home_share(
    tx: &Transaction<'_>,
    wallet: WalletId,
    token: TokenId,
    amount: u128,
) -> Result<Option<(WalletId, Amount)>, ResultCode> {
    let missing = Amount(amount.saturating_sub(tx.current_state(wallet, token).0.0));
    if missing == Amount::ZERO || !tx.is_zone_wallet(wallet) || tx.is_contract_wallet(wallet) {
        return Ok(None);
    }
    Ok(Some((home_of(tx, wallet, token)?, missing)))
}

/// Passes what zone wallets cannot return on to their home wallets. A home wallet that gets money
/// back, as when a charge is reversed, would only pay itself.
fn with_home_wallets(
    tx: &Transaction<'_>,
    token: TokenId,
    net: &NetPositions,
) -> Result<NetPositions, ResultCode> {
    let mut passed = net.clone();
    for (wallet, delta) in net {
        if let Some((home, missing)) = home_share(tx, *wallet, token, delta.gain())?
            && net.get(&home).is_none_or(|it| it.loss() == 0)
        {
            add_to(&mut passed, *wallet, SignedAmount::from(missing).negated())?;
            add_to(&mut passed, home, missing.into())?;
        }
    }
    Ok(passed)
}

/// Returns what can be taken from the wallets that must return money, and their shortfalls.
/// Releases their holds as far as that takes.
fn collect(
    tx: &mut Transaction<'_>,
    token: TokenId,
    clawback: ClawbackPolicy,
    net: &NetPositions,
) -> Result<(WalletAmounts, WalletAmounts), ResultCode> {
    let (mut taken, mut shortfalls) = (WalletAmounts::new(), WalletAmounts::new());
    for (wallet, delta) in net.iter().filter(|(_, delta)| delta.gain() > 0) {
        tx.touch_state(*wallet, token);
        let available = make_available(tx, *wallet, token, Amount(delta.gain()))?.0;
        taken.push((*wallet, available));
        if available < delta.gain() {
            if clawback != ClawbackPolicy::Claim {
                return Err(ResultCode::FundsMoved);
            }
            shortfalls.push((*wallet, delta.gain() - available));
        }
    }
    Ok((taken, shortfalls))
}

/// Verifies the reversal proofs of `transactions`, which must have one each.
fn verify_proofs<'a>(
    tx: &Transaction<'_>,
    token: TokenId,
    transactions: impl Iterator<Item = &'a TransactionId> + Clone,
    evidence: &[ReversalEvidence],
) -> Result<Vec<ProvenEffects>, ResultCode> {
    if transactions.clone().count() != evidence.len() {
        return Err(ResultCode::BadEvidence);
    }
    let check =
        |(id, evidence): (&TransactionId, _)| inclusion::check(evidence, *id, token, tx.headers());
    transactions.zip(evidence).map(check).collect::<Option<_>>().ok_or(ResultCode::BadEvidence)
}

fn is_oldest_first(transactions: &[ProvenEffects]) -> bool {
    transactions.is_sorted_by(|older, newer| older.at < newer.at)
}

fn net_of(originals: &[ProvenEffects]) -> Result<NetPositions, ResultCode> {
    let mut net = NetPositions::new();
    for change in originals.iter().flat_map(|original| &original.changes) {
        add_to(&mut net, change.wallet, change.delta)?;
    }
    Ok(net)
}

/// Transfers the obligation to return `part` from one wallet to another.
fn transfer_obligation(
    net: &mut NetPositions,
    held: &mut BTreeMap<WalletId, u128>,
    from: WalletId,
    to: WalletId,
    part: u128,
) -> OperationResult {
    for (wallet, change) in
        [(from, SignedAmount::between(part, 0)), (to, SignedAmount::between(0, part))]
    {
        add_to(net, wallet, change)?;
        let held = held.entry(wallet).or_default();
        *held = held.saturating_sub(change.loss()).saturating_add(change.gain());
    }
    Ok(())
}

fn undone(change: &Change) -> ReversalMove {
    ReversalMove {
        wallet: change.wallet,
        undone: change.state,
        taken: Amount(change.delta.gain()),
        given: Amount(change.delta.loss()),
    }
}

/// Matches debtors to creditors in order, covering each creditor in full before the next. The
/// creditors must lack at least what the debtors owe.
fn match_debts(debtors: &[(WalletId, u128)], creditors: &[(WalletId, u128)]) -> Vec<Debt> {
    let mut owed = Vec::new();
    let mut creditors = creditors.iter().copied().peekable();
    for (debtor, mut rest) in debtors.iter().copied() {
        while rest > 0 {
            let (creditor, missing) = guaranteed(creditors.peek_mut(), "every debt has a creditor");
            let amount = rest.min(*missing);
            rest -= amount;
            *missing -= amount;
            if amount > 0 {
                owed.push(Debt { debtor, creditor: *creditor, amount });
            }
            if *missing == 0 {
                creditors.next();
            }
        }
    }
    owed
}

pub mod inclusion;
#[cfg(test)]
mod tests;
