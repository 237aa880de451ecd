//! Users, their keys and quotas, and the opening of wallets.

use crate::ops::governance::admin::replace_keys;
use crate::ops::governance::suspension::check_second_signer;
use crate::transaction::write_set::{UserWrite, WalletWrite};
use crate::transaction::{OperationResult, Transaction};
use kanjo_types::outcome::ResultCode;
use kanjo_types::quota::{QuotaOverride, Resource};
use kanjo_types::zone::binding::is_zone_wallet_number;
use kanjo_types::{Access, UserId, WalletId};

pub(crate) fn create_user(
    tx: &mut Transaction<'_>,
    access: &Access,
    number: u64,
) -> OperationResult {
    let sponsor = tx.author();
    if !may_register_users(tx, sponsor) {
        return Err(ResultCode::NotPermitted);
    }
    let id = UserId::derive(tx.chain(), access, number);
    if tx.user_known(&id) {
        return Err(ResultCode::UserExists);
    }
    if id != sponsor {
        tx.use_quota(sponsor, Resource::Users, 1);
    }
    tx.stage_user(id, UserWrite { access: access.clone(), sponsor });
    Ok(())
}

pub(crate) fn rotate_keys(
    tx: &mut Transaction<'_>,
    user: UserId,
    access: &Access,
) -> OperationResult {
    tx.check_users_known(&[user])?;
    if !tx.signed_by(&user) {
        return Err(ResultCode::NotYourUser);
    }
    replace_keys(tx, user, access)
}

pub(crate) fn create_wallet(
    tx: &mut Transaction<'_>,
    owner: UserId,
    number: u64,
) -> OperationResult {
    let sponsor = tx.sponsor_of(&owner).ok_or(ResultCode::UnknownUser)?;
    if !tx.signed_by(&owner) && !tx.signed_by(&sponsor) {
        return Err(ResultCode::NotPermitted);
    }
    if is_zone_wallet_number(number) {
        return Err(ResultCode::ZoneWallet);
    }
    let id = WalletId::derive(tx.chain(), owner, number);
    if tx.owner_of(id).is_some() {
        return Err(ResultCode::WalletExists);
    }
    if number != 0 {
        let signer = if tx.signed_by(&owner) { owner } else { sponsor };
        tx.use_quota(signer, Resource::Wallets, 1);
    }
    tx.stage_wallet(id, WalletWrite { owner, number });
    Ok(())
}

/// Returns whether `user` may register users. Without open registration, an operator delegates
/// that right by giving a user a `users` quota of its own.
pub(crate) fn may_register_users(tx: &Transaction<'_>, user: UserId) -> bool {
    tx.settings().open_registration
        || tx.settings().is_operator(&user)
        || tx.committed().recorded_quota(user).own_limit(Resource::Users).is_some()
}

/// Sets or removes an individual limit. Usage above a new limit stays, but cannot grow.
pub(crate) fn set_quota(
    tx: &mut Transaction<'_>,
    user: UserId,
    resource: Resource,
    limit: Option<u64>,
) -> OperationResult {
    tx.check_users_known(&[user])?;
    let operator = tx.signing_operator().ok_or(ResultCode::NotPermitted)?;
    let default = tx.settings().default_quotas.get(resource);
    let overrides = tx.quota_overrides(user).ok_or(ResultCode::ProtectedUser)?;
    let before = overrides.iter().find(|one| one.resource == resource).map(|one| one.limit);
    overrides.retain(|one| one.resource != resource);
    overrides.extend(limit.map(|limit| QuotaOverride { resource, limit }));
    overrides.sort_unstable_by_key(|one| one.resource);
    // A quota of zero would stop a role holder as surely as a suspension.
    let is_lower = limit.unwrap_or(default) < before.unwrap_or(default);
    if is_lower { check_second_signer(tx, operator, user) } else { Ok(()) }
}
