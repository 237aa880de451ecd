//! Token supply: creating tokens, issuance and redemption.

use crate::ops::governance::approval::stage_grant;
use crate::transaction::money::Movement;
use crate::transaction::money::reason::MoveReason;
use crate::transaction::rows::TokenDescription;
use crate::transaction::{OperationResult, Transaction};
use kanjo_types::journal::{Account, AccountPair, Posting, PostingKind};
use kanjo_types::money::{Role, Scope};
use kanjo_types::outcome::ResultCode;
use kanjo_types::policy::Policy;
use kanjo_types::quota::Resource;
use kanjo_types::transaction::CreateToken;
use kanjo_types::{Amount, TokenId, WalletId};

pub(crate) fn issue(
    tx: &mut Transaction<'_>,
    token: TokenId,
    to: WalletId,
    amount: Amount,
) -> OperationResult {
    tx.token_record(token).ok_or(ResultCode::UnknownToken)?;
    let ledger = tx.located(to);
    if ledger.is_none() {
        tx.wallet_owner(to, token).ok_or(ResultCode::UnknownTargetWallet)?;
    }
    tx.check_role(token, Role::Issuer)?;
    let accounts = AccountPair { from: Account::Issuance, to: Account::on(ledger, to) };
    let posting = Posting::new(PostingKind::Issue, token, accounts, amount);
    tx.move_money(Movement::new(MoveReason::Issue, posting)).map(drop)
}

pub(crate) fn redeem(
    tx: &mut Transaction<'_>,
    token: TokenId,
    from: WalletId,
    amount: Amount,
) -> OperationResult {
    tx.token_record(token).ok_or(ResultCode::UnknownToken)?;
    let owner = tx.wallet_owner(from, token).ok_or(ResultCode::UnknownSourceWallet)?;
    tx.check_role(token, Role::Issuer)?;
    if !tx.signed_by(&owner) {
        return Err(ResultCode::NotWalletOwner);
    }
    let accounts = AccountPair { from: Account::Balance(from), to: tx.issuance_of(token) };
    let posting = Posting::new(PostingKind::Redeem, token, accounts, amount);
    tx.move_money(Movement::new(MoveReason::Redeem, posting)).map(drop)
}

pub(crate) fn create_token(tx: &mut Transaction<'_>, operation: &CreateToken) -> OperationResult {
    let CreateToken { symbol, name, decimals, issuer, policy, grants } = operation;
    if !tx.settings().open_tokens && !tx.settings().is_operator(&tx.author()) {
        return Err(ResultCode::NotPermitted);
    }
    tx.check_users_known(&[*issuer])?;
    grants.iter().try_for_each(|grant| tx.check_holders(grant))?;
    check_fee_wallets(tx, policy)?;
    let description = TokenDescription { symbol, name, decimals: *decimals };
    let id = tx.stage_new_token(description, *issuer, policy)?;
    tx.use_quota(tx.author(), Resource::Tokens, 1);
    for grant in grants {
        stage_grant(tx, Scope::Token(id), grant, 0);
    }
    Ok(())
}

/// Checks that the receiver and the treasury of a policy's fee exist and are ordinary wallets.
pub(crate) fn check_fee_wallets(tx: &Transaction<'_>, policy: &Policy) -> OperationResult {
    let Some(fee) = policy.fee else { return Ok(()) };
    [fee.receiver].into_iter().chain(fee.treasury).try_for_each(|wallet| {
        tx.owner_of(wallet).ok_or(ResultCode::UnknownTargetWallet)?;
        tx.check_not_zone_wallet(wallet)
    })
}
