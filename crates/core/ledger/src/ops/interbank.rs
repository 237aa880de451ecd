//! Agreements between banks, and the settlement of what they owe each other.
//!
//! # Invariants
//! - An obligation is settled in one way only, because the mode cannot change while one is open.
//! - A settlement is final, because its token can never be reversed.
//! - A bank can always disable its terms, unless a freeze already stops its payments.
//! - A frozen bank cannot settle from another wallet or in another token.

use crate::ops::money::queue::{can_be_reversed, check_nettable};
use crate::ops::netting::{find_netting, netting_account};
use crate::ops::prefunding::{carry_over, draw};
use crate::transaction::money::interbank::Agreement;
use crate::transaction::roles::role_assignment;
use crate::transaction::{OperationResult, Transaction};
use crate::work::{OPERATION, ROW_SCANNED};
use kanjo_netting::clearing::{Debt, clear};
use kanjo_types::interbank::{InterbankFlow, InterbankRecord, InterbankTerms, SettlementMode};
use kanjo_types::money::{FreezeTarget, Role, Scope};
use kanjo_types::outcome::ResultCode;
use kanjo_types::record::RowKey;
use kanjo_types::record::auxiliary::Links;
use kanjo_types::{Amount, TokenId};

/// The number of banks at which a round stops adding more distant ones, and the number of
/// agreements that it reads of each. One bank could otherwise make all rounds exceed the limit on
/// work, by connecting sham banks.
const ROUND_BANKS_MAX: usize = 64;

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
    if tx.committed().channels_of(token).next().is_some() {
        return Err(ResultCode::NotShareable);
    }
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
    let old = tx.get::<InterbankRecord>(RowKey::interbank(token, other)).cloned();
    let (sent, received) = old.as_ref().map(|it| (it.sent, it.received)).unwrap_or_default();
    let is_settled = [sent, received].map(InterbankFlow::outstanding) == [Amount::ZERO; 2];
    if !is_settled && old.as_ref().is_some_and(|old| !old.terms.settle_like(&terms)) {
        return Err(ResultCode::InterbankOutstanding);
    }
    old.as_ref().map_or(Ok(()), |old| check_no_freeze_evaded(tx, old.terms, terms))?;
    let prefunded = old.map_or(Ok(Amount::ZERO), |old| carry_over(tx, &old, terms))?;
    let issuers =
        role_assignment(tx, Scope::Token(token), Role::Issuer).map_or(&[][..], |it| it.users);
    let signers: Vec<_> = tx.signers().filter(|it| *it == owner || issuers.contains(it)).collect();
    let (links, revocations) = (Links::default(), tx.revocations_of(&signers));
    tx.put(InterbankRecord {
        token,
        other,
        links,
        terms,
        signers,
        revocations,
        sent,
        received,
        prefunded,
    });
    Ok(())
}

/// Checks that new terms keep a frozen settlement wallet and its token. The freezer can agree to a
/// change, as when it has frozen a wallet that a thief named.
fn check_no_freeze_evaded(
    tx: &Transaction<'_>,
    old: InterbankTerms,
    new: InterbankTerms,
) -> OperationResult {
    let InterbankTerms { wallet, settlement_token: token, .. } = old;
    let targets = [FreezeTarget::Wallet(wallet), FreezeTarget::User(tx.owner_of_actor(wallet))];
    let is_frozen = targets.into_iter().any(|target| tx.blocked(token, target).is_some());
    if is_frozen && (new.wallet, new.settlement_token) != (wallet, token) {
        return tx.check_role(token, Role::Freezer).or(Err(ResultCode::SourceFrozen));
    }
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

pub(crate) fn confirm_settlement(
    tx: &mut Transaction<'_>,
    token: TokenId,
    other: TokenId,
    settled: Amount,
) -> OperationResult {
    // A stranger does not learn which banks have an agreement.
    let agreement = tx.agreement(token, other).filter(|it| is_signed(tx, &it.own));
    let mut agreement = agreement.ok_or(ResultCode::NoInterbankAgreement)?;
    // A confirmation gives up a claim and frees the limit, so it needs those who set the limit.
    // Only a confidential netting leaves it to the bank's terminal, which alone sees the payment.
    let is_confidential = matches!(agreement.own.terms.mode, SettlementMode::Confidential(_));
    if !is_confidential || !tx.is_authorised(&agreement.own) {
        tx.check_role(token, Role::Issuer)?;
    }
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
    tx.agreement(token, other).filter(|it| nets_in(&it.own, settlement_token) && tx.can_settle(it))
}

fn nets_in(side: &InterbankRecord, token: TokenId) -> bool {
    (side.terms.mode, side.terms.settlement_token) == (SettlementMode::Netting, token)
}

/// Returns the banks for which that of `token` has set terms, among its first `count`.
fn partners(
    tx: &Transaction<'_>,
    token: TokenId,
    count: usize,
) -> Result<Vec<TokenId>, ResultCode> {
    let terms = tx.committed().terms_of(token).take(count);
    terms.map(|it| tx.charge_work(OPERATION).map(|()| it.other)).collect()
}

/// Returns the bank of `token`, all that net with it, and the nearest of those that are connected
/// to these.
fn round_members(
    tx: &Transaction<'_>,
    token: TokenId,
    settlement_token: TokenId,
) -> Result<Vec<TokenId>, ResultCode> {
    let netting_with = |bank, count| {
        let nets = |other: &TokenId| netted_agreement(tx, bank, *other, settlement_token).is_some();
        partners(tx, bank, count).map(|all| all.into_iter().filter(nets).collect::<Vec<_>>())
    };
    let mut members = [vec![token], netting_with(token, usize::MAX)?].concat();
    for next in 1..ROUND_BANKS_MAX {
        let Some(&bank) = members.get(next) else { break };
        for other in netting_with(bank, ROUND_BANKS_MAX)? {
            if members.len() < ROUND_BANKS_MAX && !members.contains(&other) {
                members.push(other);
            }
        }
    }
    members.sort_unstable();
    Ok(members)
}

/// Runs a round, and then draws on prefunding for what the bank of `token` still owes or is owed.
/// The owner of one of that bank's settlement wallets must have signed.
pub(crate) fn net_interbank(
    tx: &mut Transaction<'_>,
    token: TokenId,
    settlement_token: TokenId,
) -> OperationResult {
    let mut signed = partners(tx, token, usize::MAX)?;
    signed.retain(|other| {
        tx.agreement(token, *other).is_some_and(|Agreement { own, .. }| {
            nets_in(&own, settlement_token) && is_signed(tx, &own) && tx.is_authorised(&own)
        })
    });
    if signed.is_empty() {
        return Err(ResultCode::NoInterbankAgreement);
    }
    check_nettable(tx, settlement_token)?;
    let nets = |other: &TokenId| netted_agreement(tx, token, *other, settlement_token).is_some();
    let has_round = signed.iter().any(nets);
    let mut has_settled = has_round && run_round(tx, token, settlement_token)?;
    for other in signed {
        has_settled |= tx.agreement(token, other).map_or(Ok(false), |it| draw(tx, it))?;
    }
    match (has_settled, has_round) {
        (true, _) => Ok(()),
        (false, true) => Err(ResultCode::NothingSettles),
        (false, false) => Err(ResultCode::NoInterbankAgreement),
    }
}

/// Settles the net debts among the members of a round, as far as their funds allow. Returns whether
/// anything was settled.
fn run_round(
    tx: &mut Transaction<'_>,
    token: TokenId,
    settlement_token: TokenId,
) -> Result<bool, ResultCode> {
    let members = round_members(tx, token, settlement_token)?;
    tx.charge_work(OPERATION * members.len().saturating_pow(2).min(u32::MAX as usize))?;
    let pairs = members.iter().flat_map(|own| members.iter().map(move |other| (*own, *other)));
    let pairs = pairs.filter(|(own, other)| own < other);
    // In each of these agreements, `own` is the debtor's side.
    let mut open = Vec::new();
    for agreement in
        pairs.filter_map(|(own, other)| netted_agreement(tx, own, other, settlement_token))
    {
        let debtor = agreement.of_debtor();
        let amount = Amount(debtor.own.unsettled().loss());
        let may_pay =
            amount == Amount::ZERO || tx.check_movement(&debtor.settlement(amount)).is_ok();
        open.extend((debtor.own.sent.outstanding() > Amount::ZERO && may_pay).then_some(debtor));
    }
    let paid = affordable(tx, settlement_token, &open)?;
    let mut settled: Vec<_> = open.into_iter().zip(paid).collect();
    settled.retain(|(it, paid)| *paid > Amount::ZERO || it.own.unsettled().is_zero());
    if settled.is_empty() {
        return Ok(false);
    }
    let payments = settled.iter().filter(|(_, paid)| *paid > Amount::ZERO);
    tx.move_netted(payments.map(|(debtor, paid)| debtor.settlement(*paid)).collect())?;
    for (mut agreement, paid) in settled {
        let InterbankRecord { sent, received, .. } = &mut agreement.own;
        sent.settled.0 += received.outstanding().0 + paid.0;
        received.settled = received.total;
        tx.put_agreement(agreement);
    }
    Ok(true)
}

/// Returns how much of its net debt each debtor can pay, if the others pay theirs.
fn affordable(
    tx: &mut Transaction<'_>,
    token: TokenId,
    debtors: &[Agreement],
) -> Result<Vec<Amount>, ResultCode> {
    tx.charge_work(debtors.len().saturating_pow(2))?;
    let debt = |Agreement { own, other }: &Agreement| Debt {
        debtor: own.terms.wallet,
        creditor: other.terms.wallet,
        amount: own.unsettled().loss(),
    };
    let debts: Vec<_> = debtors.iter().map(debt).collect();
    let payers = || debts.iter().filter(|it| it.amount > 0).map(|it| it.debtor);
    let owners: Vec<_> = payers().map(|it| tx.owner_of_actor(it)).collect();
    tx.depend_on_funds_of(owners);
    let funds = payers().map(|it| (it, tx.spendable(it, token).0)).collect();
    Ok(clear(&debts, funds).into_iter().map(Amount).collect())
}
