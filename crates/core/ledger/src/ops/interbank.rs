//! Agreements between banks, transfers between their customers, and the settlement of what the
//! banks owe each other.
//!
//! # Invariants
//! - An obligation is settled in one way only, because the mode cannot change while one is open.
//! - A settlement is final, because its token can never be reversed.
//! - A bank can always disable its terms.

use crate::ops::money::queue::{can_be_reversed, check_nettable};
use crate::ops::money::transfer::Payment;
use crate::ops::netting::{find_netting, netting_account};
use crate::transaction::money::Movement;
use crate::transaction::money::interbank::Agreement;
use crate::transaction::money::reason::MoveReason;
use crate::transaction::roles::role_assignment;
use crate::transaction::{OperationResult, Transaction};
use crate::work::{OPERATION, ROW_SCANNED};
use kanjo_netting::gridlock::{Limits, QueuedPayment, resolve};
use kanjo_types::interbank::{InterbankFlow, InterbankRecord, InterbankTerms, SettlementMode};
use kanjo_types::journal::PostingKind;
use kanjo_types::money::{Role, Scope, WAITING_MAX};
use kanjo_types::outcome::ResultCode;
use kanjo_types::record::auxiliary::Links;
use kanjo_types::record::{AuxiliaryRecord as _, RowKey, Table};
use kanjo_types::transaction::InterbankTransfer;
use kanjo_types::{Amount, TokenId, WalletId};

pub(crate) fn set_interbank_terms(
    tx: &mut Transaction<'_>,
    token: TokenId,
    other: TokenId,
    terms: InterbankTerms,
) -> OperationResult {
    let decimals = |token| Ok(tx.token_record(token).ok_or(ResultCode::UnknownToken)?.decimals);
    let decimals = [decimals(token)?, decimals(other)?, decimals(terms.settlement_token)?];
    let owner = tx.owner_of(terms.wallet).ok_or(ResultCode::UnknownWallet)?;
    tx.check_role(token, Role::Issuer)?;
    if !tx.signed_by(&owner) {
        return Err(ResultCode::NotWalletOwner);
    }
    tx.check_not_zone_money(token, &[terms.wallet])?;
    tx.check_not_zone_money(other, &[])?;
    tx.check_not_zone_money(terms.settlement_token, &[])?;
    // A guest token's supply follows its bridge.
    if tx.is_guest_token(token) || can_be_reversed(tx, terms.settlement_token) {
        return Err(ResultCode::PolicyForbids);
    }
    if terms.enabled && terms.mode == SettlementMode::Netting {
        check_nettable(tx, terms.settlement_token)?;
    }
    let [own, theirs, settlement] = decimals;
    if own != theirs || own != settlement || terms.enabled && !fits_netting(tx, &terms)? {
        return Err(ResultCode::InterbankMismatch);
    }
    let old = tx.get::<InterbankRecord>(RowKey::interbank(token, other));
    let (sent, received) = old.map(|it| (it.sent, it.received)).unwrap_or_default();
    let is_settled = [sent, received].map(InterbankFlow::outstanding) == [Amount::ZERO; 2];
    if !is_settled && old.is_some_and(|old| !old.terms.settle_like(&terms)) {
        return Err(ResultCode::InterbankOutstanding);
    }
    let issuers =
        role_assignment(tx, Scope::Token(token), Role::Issuer).map_or(&[][..], |it| it.users);
    let signers: Vec<_> = tx.signers().filter(|it| *it == owner || issuers.contains(it)).collect();
    let (links, revocations) = (Links::default(), tx.revocations_of(&signers));
    tx.put(InterbankRecord { token, other, links, terms, signers, revocations, sent, received });
    Ok(())
}

/// Returns whether a confidential netting that the terms name is in their token, and has an account
/// for their wallet's owner.
fn fits_netting(tx: &Transaction<'_>, terms: &InterbankTerms) -> Result<bool, ResultCode> {
    let SettlementMode::Confidential(id) = terms.mode else { return Ok(true) };
    let (netting, owner) = (find_netting(tx, id)?, tx.owner_of_actor(terms.wallet));
    let accounts = (0..=u16::MAX).map_while(|member| netting_account(tx, id, member).ok());
    let mut accounts = accounts.inspect(|_| tx.work().add(ROW_SCANNED));
    Ok(netting.token == terms.settlement_token && accounts.any(|it| it.member.user == owner))
}

pub(crate) fn interbank_transfer(
    tx: &mut Transaction<'_>,
    operation: &InterbankTransfer,
) -> OperationResult {
    let &InterbankTransfer { token, from, payee_token, to, amount, ref reference } = operation;
    let payment = Payment::later(tx, token, from, to, amount)?;
    tx.token_record(payee_token).ok_or(ResultCode::UnknownToken)?;
    payment.check_signed(tx)?;
    let posting = payment.posting(PostingKind::Payment).with_reference(reference);
    let payee_token = Some(payee_token);
    tx.move_money(Movement { payee_token, ..Movement::new(MoveReason::Transfer, posting) })
        .map(drop)
}

pub(crate) fn confirm_settlement(
    tx: &mut Transaction<'_>,
    token: TokenId,
    other: TokenId,
    settled: Amount,
) -> OperationResult {
    // A stranger does not learn which banks have an agreement.
    let agreement = tx.agreement(token, other).filter(|it| is_signed(tx, &it.own));
    let mut agreement = agreement.ok_or(ResultCode::NoInterbankAgreement)?;
    let received = &mut agreement.own.received;
    if settled <= received.settled || settled > received.total {
        return Err(ResultCode::InvalidSettlement);
    }
    received.settled = settled;
    tx.put_agreement(agreement);
    Ok(())
}

fn is_signed(tx: &Transaction<'_>, side: &InterbankRecord) -> bool {
    tx.signed_by(&tx.owner_of_actor(side.terms.wallet))
}

/// Returns the agreement of two banks if it is for netting in `settlement_token`.
fn netted_agreement(
    tx: &Transaction<'_>,
    token: TokenId,
    other: TokenId,
    settlement_token: TokenId,
) -> Option<Agreement> {
    tx.agreement(token, other).filter(|it| {
        let terms = it.own.terms;
        (terms.mode, terms.settlement_token) == (SettlementMode::Netting, settlement_token)
            && tx.can_settle(it)
    })
}

/// Returns the bank of `token` and those that net with it under terms whose wallet's owner has
/// signed.
fn round_members(
    tx: &Transaction<'_>,
    token: TokenId,
    settlement_token: TokenId,
) -> Result<Vec<TokenId>, ResultCode> {
    let ((first, last), mut members) = (RowKey::range_of_token(token), Vec::new());
    for row in tx.committed().range(Table::InterbankAgreements, first, last) {
        tx.charge_work(OPERATION)?;
        let other = InterbankRecord::from_record(&row.record).map(|it| it.other);
        let agreement = other.and_then(|it| netted_agreement(tx, token, it, settlement_token));
        members.extend(other.filter(|_| agreement.is_some_and(|it| is_signed(tx, &it.own))));
    }
    if members.is_empty() {
        return Err(ResultCode::NoInterbankAgreement);
    }
    members.push(token);
    members.sort_unstable();
    Ok(members)
}

/// Settles the net debts among the members of a round, as far as their funds allow (Bech and
/// Soramäki 2001). The debt of one bank to another settles whole or not at all.
pub(crate) fn net_interbank(
    tx: &mut Transaction<'_>,
    token: TokenId,
    settlement_token: TokenId,
) -> OperationResult {
    let members = round_members(tx, token, settlement_token)?;
    check_nettable(tx, settlement_token)?;
    tx.charge_work(OPERATION * members.len().saturating_pow(2).min(u32::MAX as usize))?;
    let pairs = members.iter().flat_map(|own| members.iter().map(move |other| (*own, *other)));
    let pairs = pairs.filter(|(own, other)| own < other);
    let (mut offset, mut debts) = (Vec::new(), Vec::new());
    for agreement in
        pairs.filter_map(|(own, other)| netted_agreement(tx, own, other, settlement_token))
    {
        let is_creditor = agreement.own.unsettled().gain() > 0;
        let debtor = if is_creditor { agreement.swapped() } else { agreement };
        let amount = Amount(debtor.own.unsettled().loss());
        if amount == Amount::ZERO {
            offset.extend((debtor.own.sent.outstanding() > Amount::ZERO).then_some(debtor));
        } else if amount <= WAITING_MAX && tx.check_movement(&debtor.settlement(amount)).is_ok() {
            debts.push((debtor, amount));
        }
    }
    let owners: Vec<_> =
        debts.iter().map(|(it, _)| tx.owner_of_actor(it.own.terms.wallet)).collect();
    tx.depend_on_funds_of(owners);
    let mut settles = affordable(tx, settlement_token, &debts).into_iter();
    debts.retain(|_| settles.next() == Some(true));
    if debts.is_empty() && offset.is_empty() {
        return Err(ResultCode::NothingSettles);
    }
    tx.move_netted(debts.iter().map(|(debtor, amount)| debtor.settlement(*amount)).collect())?;
    for mut agreement in debts.into_iter().map(|(debtor, _)| debtor).chain(offset) {
        let InterbankRecord { sent, received, .. } = &mut agreement.own;
        (sent.settled, received.settled) = (sent.total, received.total);
        tx.put_agreement(agreement);
    }
    Ok(())
}

/// Returns for each debt whether it can settle together with the others that can.
fn affordable(tx: &Transaction<'_>, token: TokenId, debts: &[(Agreement, Amount)]) -> Vec<bool> {
    let queued = |(it, amount): &(Agreement, Amount)| {
        let (payer, payee) = (it.own.terms.wallet, it.other.terms.wallet);
        QueuedPayment { payer, payee, amount: amount.0, priority: 0 }
    };
    let queue: Vec<QueuedPayment<WalletId>> = debts.iter().map(queued).collect();
    let funds = queue.iter().map(|it| (it.payer, tx.spendable(it.payer, token).0)).collect();
    resolve(&queue, &Limits { funds, ..Limits::default() }).settles
}
