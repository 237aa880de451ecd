//! Closed wallets.
//!
//! Nothing is paid to or from a closed wallet, except money that must not be stopped, which reopens
//! it: what a reversal returns, a recall, and what a sync or an accepted order brings. Otherwise a
//! thief who has emptied a wallet could close it to keep the money.
//!
//! # Invariant
//! A closed wallet has a balance of zero in every token, so a payment between wallets that hold
//! money never has to look for a closure.

use crate::transaction::{OperationResult, Transaction};
use crate::work::ROW_SCANNED;
use kanjo_types::outcome::ResultCode;
use kanjo_types::record::StateExtra;
use kanjo_types::{Amount, TokenId, WalletId};

pub(crate) fn close_wallet(tx: &mut Transaction<'_>, wallet: WalletId) -> OperationResult {
    let owner = tx.owner_of(wallet).ok_or(ResultCode::UnknownWallet)?;
    if !tx.signed_by(&owner) {
        return Err(ResultCode::NotWalletOwner);
    }
    tx.check_not_zone_wallet(wallet)?;
    if tx.is_closed(wallet) {
        return Err(ResultCode::WalletClosed);
    }
    let recorded = tx.committed().tokens_of(wallet).map(|token| (wallet, token));
    for (other, token) in recorded.chain(tx.staged_states()) {
        tx.charge_work(ROW_SCANNED)?;
        if other == wallet && !is_empty_in(tx, wallet, token) {
            return Err(ResultCode::WalletNotEmpty);
        }
    }
    tx.stage_closure(wallet, true);
    Ok(())
}

fn is_empty_in(tx: &Transaction<'_>, wallet: WalletId, token: TokenId) -> bool {
    let (balance, StateExtra { reserved, overdraft, claims, .. }) = tx.current_state(wallet, token);
    [balance, reserved, overdraft, claims] == [Amount::ZERO; 4]
}
