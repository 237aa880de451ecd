//! Token supply: creating tokens, issuance and redemption.

use crate::ops::governance::approval::{role_assignment, stage_grant};
use crate::transaction::{OperationResult, Transaction};
use kanjo_types::money::{Role, Scope};
use kanjo_types::outcome::ResultCode;
use kanjo_types::policy::Policy;
use kanjo_types::quota::Resource;
use kanjo_types::{Amount, Operation, TokenId, WalletId};

pub(crate) fn check_issuer(tx: &Transaction<'_>, token: TokenId) -> OperationResult {
    let held = role_assignment(tx, Scope::Token(token), Role::Issuer);
    let held = held.ok_or(ResultCode::UnknownToken)?;
    match held.users.iter().filter(|user| tx.signed_by(user)).count() {
        0 => Err(ResultCode::NotIssuer),
        signing if signing < held.threshold => Err(ResultCode::ApprovalNeeded),
        _ => Ok(()),
    }
}

pub(crate) fn issue(
    tx: &mut Transaction<'_>,
    token: TokenId,
    to: WalletId,
    amount: Amount,
) -> OperationResult {
    tx.token_record(token).ok_or(ResultCode::UnknownToken)?;
    tx.wallet_owner(to, token).ok_or(ResultCode::UnknownTargetWallet)?;
    check_issuer(tx, token)?;
    issue_to(tx, token, to, amount)
}

/// Issues `amount` to a wallet. The caller must check authorization.
pub(crate) fn issue_to(
    tx: &mut Transaction<'_>,
    token: TokenId,
    to: WalletId,
    amount: Amount,
) -> OperationResult {
    deposit(tx, token, to, amount)?;
    let cap = tx.policy(token, tx.time_ms()).and_then(|policy| policy.supply_cap);
    let record = tx.stage_token(token).ok_or(ResultCode::UnknownToken)?;
    record.issued = record.issued.checked_add(amount).ok_or(ResultCode::SupplyOverflow)?;
    let circulating = record.issued.0.checked_sub(record.redeemed.0);
    if cap.is_some_and(|cap| circulating.is_none_or(|circulating| circulating > cap.0)) {
        return Err(ResultCode::SupplyCap);
    }
    Ok(())
}

/// Credits money that does not come from another wallet: an issuance or a payout from a
/// netting.
pub(crate) fn deposit(
    tx: &mut Transaction<'_>,
    token: TokenId,
    to: WalletId,
    amount: Amount,
) -> OperationResult {
    let owner = tx.wallet_owner(to, token).ok_or(ResultCode::UnknownTargetWallet)?;
    tx.check_open(token, &[to])?;
    let time_ms = tx.time_ms();
    let rules = tx.rules(token, time_ms);
    if let Some(rules) = rules {
        if rules.freezable {
            tx.check_freezes(token, time_ms, None, Some((to, owner)))?;
        }
        if rules.allow_list && !tx.terms(to, token).approved {
            return Err(ResultCode::NotApproved);
        }
    }
    tx.credit(to, token, amount)?;
    if rules.is_some_and(|rules| rules.limited) {
        tx.check_balance_limit(to, token, time_ms)?;
    }
    Ok(())
}

pub(crate) fn redeem(
    tx: &mut Transaction<'_>,
    token: TokenId,
    from: WalletId,
    amount: Amount,
) -> OperationResult {
    tx.token_record(token).ok_or(ResultCode::UnknownToken)?;
    let owner = tx.wallet_owner(from, token).ok_or(ResultCode::UnknownSourceWallet)?;
    check_issuer(tx, token)?;
    if !tx.signed_by(&owner) {
        return Err(ResultCode::NotWalletOwner);
    }
    redeem_from(tx, token, from, amount)
}

/// Redeems `amount` from a wallet. The caller must check authorization.
pub(crate) fn redeem_from(
    tx: &mut Transaction<'_>,
    token: TokenId,
    from: WalletId,
    amount: Amount,
) -> OperationResult {
    withdraw(tx, token, from, amount)?;
    let record = tx.stage_token(token).ok_or(ResultCode::UnknownToken)?;
    record.redeemed = record.redeemed.checked_add(amount).ok_or(ResultCode::SupplyOverflow)?;
    // With overdrafts, wallets can hold more than was issued.
    if record.redeemed > record.issued {
        return Err(ResultCode::NothingIssued);
    }
    Ok(())
}

/// Debits money that does not go to another wallet: a redemption or a payment into a netting.
pub(crate) fn withdraw(
    tx: &mut Transaction<'_>,
    token: TokenId,
    from: WalletId,
    amount: Amount,
) -> OperationResult {
    let owner = tx.wallet_owner(from, token).ok_or(ResultCode::UnknownSourceWallet)?;
    tx.check_open(token, &[from])?;
    match tx.rules(token, tx.time_ms()) {
        None => tx.debit(from, token, amount)?,
        Some(rules) => {
            if rules.freezable {
                tx.check_freezes(token, tx.time_ms(), Some((from, owner)), None)?;
            }
            if tx.current_state(from, token).1.claims.0 > 0 {
                return Err(ResultCode::ClaimOpen);
            }
            tx.charge(from, token, amount)?;
        }
    }
    Ok(())
}

pub(crate) fn create_token(tx: &mut Transaction<'_>, operation: &Operation) -> OperationResult {
    let Operation::CreateToken { symbol, name, decimals, issuer, policy, grants } = operation
    else {
        return Err(ResultCode::NotPermitted);
    };
    if !tx.settings().open_tokens && !tx.settings().is_operator(&tx.author()) {
        return Err(ResultCode::NotPermitted);
    }
    let mut users = grants.iter().flat_map(|grant| &grant.holders).chain([issuer]);
    if users.any(|user| !tx.user_known(user)) {
        return Err(ResultCode::UnknownUser);
    }
    check_fee_receiver(tx, policy)?;
    let id = tx.stage_new_token((symbol, name, *decimals), *issuer, policy)?;
    tx.use_quota(tx.author(), Resource::Tokens, 1);
    for grant in grants {
        stage_grant(tx, Scope::Token(id), grant, 0);
    }
    Ok(())
}

/// Checks that the receiver of a policy's fee exists and is an ordinary wallet.
pub(crate) fn check_fee_receiver(tx: &Transaction<'_>, policy: &Policy) -> OperationResult {
    let Some(fee) = policy.fee else { return Ok(()) };
    tx.owner_of(fee.receiver).ok_or(ResultCode::UnknownTargetWallet)?;
    tx.check_not_zone_wallet(fee.receiver)
}
