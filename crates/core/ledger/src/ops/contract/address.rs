//! The mapping between addresses and wallets.
//!
//! # Invariant
//! A wallet has exactly one address. Ids are shorter than addresses, so every look-up compares the
//! full address with the key of the wallet's owner.

use crate::ops::governance::account::may_register_users;
use crate::transaction::Transaction;
use crate::transaction::write_set::{UserWrite, WalletWrite};
use kanjo_types::quota::Resource;
use kanjo_types::{Address, ResultCode, UserId, WalletId};

/// Like [`crate::State::address_of`], including this transaction's pending writes.
pub(super) fn current_address_of(tx: &Transaction<'_>, wallet: WalletId) -> Option<Address> {
    Some(Address::of_owned(tx.chain(), wallet, tx.keys_of(tx.owner_of(wallet)?)?))
}

/// Returns the wallet of an address, if it has one.
pub(crate) fn wallet_at_address(tx: &Transaction<'_>, address: Address) -> Option<WalletId> {
    let wallet = address.wallet(tx.chain());
    (current_address_of(tx, wallet) == Some(address)).then_some(wallet)
}

/// Returns the wallet of an address, which is opened if the registration rules allow.
pub(super) fn open_address(
    tx: &mut Transaction<'_>,
    address: Address,
    is_contract: bool,
) -> Result<WalletId, ResultCode> {
    if let Some(wallet) = wallet_at_address(tx, address) {
        return Ok(wallet);
    }
    if address.is_reserved() {
        return Err(ResultCode::UnknownTargetWallet);
    }
    if !is_contract && !tx.settings().open_registration {
        if !may_register_users(tx, tx.author()) {
            return Err(ResultCode::NotPermitted);
        }
        tx.use_quota(tx.author(), Resource::Users, 1);
    }
    stage_keyless_user(tx, address, 0).ok_or(ResultCode::AddressCollision)
}

/// Stages a user whose key is an address, and returns its new wallet. Does nothing if either id
/// is taken.
pub(crate) fn stage_keyless_user(
    tx: &mut Transaction<'_>,
    address: Address,
    number: u64,
) -> Option<WalletId> {
    let access = address.access();
    let owner = UserId::derive(tx.chain(), &access, number);
    let wallet = WalletId::derive(tx.chain(), owner, 0);
    if tx.user_known(&owner) || tx.owner_of(wallet).is_some() {
        return None;
    }
    tx.stage_user(owner, UserWrite { access, sponsor: owner });
    tx.stage_wallet(wallet, WalletWrite { owner, number: 0 });
    Some(wallet)
}
