//! The zone wallets of a business zone's contracts, in the financial zone.
//!
//! Each contract has a user without keys, a zone wallet and a binding, so the bank sees and can
//! freeze each of them. Their common home wallet is that of the *custodian*, who answers for them.
//!
//! # Invariants
//! - Nobody can recall a contract's money while its zone can spend it.
//! - A zone can cause no more bindings than the token's issuer has allowed.

use crate::ops::zone::binding::{check_zone_allowed, find_binding, find_permit, stage_new_binding};
use crate::ops::zone::client::{active_client, find_client};
use crate::transaction::write_set::UserWrite;
use crate::transaction::{OperationResult, Transaction};
use kanjo_types::money::Role;
use kanjo_types::zone::binding::{BindingRecord, ZonePermitRecord, contract_user};
use kanjo_types::{Address, ClientId, ResultCode, TokenId, UserId, WalletId};

pub(super) fn allow_contracts(
    tx: &mut Transaction<'_>,
    client: ClientId,
    token: TokenId,
    custodian: WalletId,
    contracts_max: u32,
) -> OperationResult {
    find_client(tx, client)?;
    let owner = tx.owner_of(custodian).ok_or(ResultCode::UnknownWallet)?;
    tx.check_role(token, Role::Issuer)?;
    if !tx.signed_by(&owner) {
        return Err(ResultCode::NotWalletOwner);
    }
    let permit = find_permit(tx, client, token).ok_or(ResultCode::ZoneNotAllowed)?.clone();
    tx.check_open(token, &[custodian])?;
    tx.put(ZonePermitRecord { custodian: Some(custodian), contracts_max, ..permit });
    Ok(())
}

/// Gives the contract for which `payee` stands a zone wallet in `token`, unless it has one.
pub(super) fn bind_contract(
    tx: &mut Transaction<'_>,
    client: ClientId,
    payee: UserId,
    token: TokenId,
    contract: Address,
) -> OperationResult {
    if payee != contract_user(tx.chain(), client, contract) {
        return Err(ResultCode::InvalidPacket);
    }
    if find_binding(tx, client, payee, token).is_some() {
        return Ok(());
    }
    let permit = find_permit(tx, client, token).filter(|it| it.contracts < it.contracts_max);
    let permit = permit.ok_or(ResultCode::ZoneContractLimit)?.clone();
    let home = permit.custodian.ok_or(ResultCode::ZoneContractLimit)?;
    tx.put(ZonePermitRecord { contracts: permit.contracts + 1, ..permit });
    if !tx.user_known(&payee) {
        tx.stage_user(payee, UserWrite { access: contract.access(), sponsor: payee });
    }
    stage_new_binding(tx, client, payee, token, home, Some(contract));
    Ok(())
}

/// Makes the present custodian's wallet the home of a binding, if that is a contract's.
pub(super) fn follow_custodian(
    tx: &mut Transaction<'_>,
    client: ClientId,
    owner: UserId,
    token: TokenId,
) {
    let binding = find_binding(tx, client, owner, token).filter(|it| it.contract.is_some());
    let Some(binding) = binding.cloned() else { return };
    let custodian = find_permit(tx, client, token).and_then(|permit| permit.custodian);
    if let Some(home) = custodian.filter(|home| *home != binding.home) {
        tx.put(BindingRecord { home, ..binding });
    }
}

/// Checks that the financial zone takes no orders in `token` from a zone.
pub(super) fn check_out_of_use(
    tx: &Transaction<'_>,
    client: ClientId,
    token: TokenId,
) -> OperationResult {
    if active_client(tx, client).is_ok() && check_zone_allowed(tx, client, token).is_ok() {
        return Err(ResultCode::ZoneInUse);
    }
    Ok(())
}
