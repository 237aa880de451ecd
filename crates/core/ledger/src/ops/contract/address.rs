//! The mapping between addresses and wallets.
//!
//! # Invariant
//! A wallet has exactly one address. Ids are shorter than addresses, so every look-up compares the
//! full address with the key of the wallet's owner.

use crate::execute::context::ExecutionContext;
use crate::execute::write_set::{UserWrite, WalletWrite};
use crate::ledger::Ledger;
use kanjo_types::quota::Resource;
use kanjo_types::{Address, ResultCode, UserId, WalletId};

/// The storage that the user and the wallet of an address count for, in bytes.
const ADDRESS_BYTES: u64 = 1_024;

impl Ledger {
    /// Returns the address of a wallet, or `None` if there is no such wallet.
    #[must_use]
    pub fn address_of(&self, wallet: WalletId) -> Option<Address> {
        let owner = self.users.get(&self.wallets.get(&wallet)?.owner)?;
        Some(Address::of_owned(self.chain(), wallet, &owner.access))
    }

    /// Like [`Ledger::address_of`], including this transaction's pending writes.
    pub(super) fn current_address_of(&self, wallet: WalletId) -> Option<Address> {
        let owner = self.owner_of(wallet)?;
        Some(match self.write_set.users.get(&owner) {
            Some(write) => Address::of_owned(self.chain(), wallet, &write.access),
            None => Address::of_owned(self.chain(), wallet, &self.users.get(&owner)?.access),
        })
    }

    /// Returns the wallet of an address, if it has one.
    pub(crate) fn wallet_at_address(&self, address: Address) -> Option<WalletId> {
        let wallet = address.wallet(self.chain());
        (self.current_address_of(wallet) == Some(address)).then_some(wallet)
    }

    /// Returns the wallet of an address, which is opened if the registration rules allow.
    pub(super) fn open_address(
        &mut self,
        ctx: &ExecutionContext<'_>,
        address: Address,
        is_contract: bool,
    ) -> Result<WalletId, ResultCode> {
        if let Some(wallet) = self.wallet_at_address(address) {
            return Ok(wallet);
        }
        if address.is_reserved() {
            return Err(ResultCode::UnknownTargetWallet);
        }
        if is_contract || self.open_registration() {
            self.use_quota(ctx.author, Resource::StorageBytes, ADDRESS_BYTES);
        } else if self.may_register_users(ctx.author) {
            self.use_quota(ctx.author, Resource::Users, 1);
        } else {
            return Err(ResultCode::NotPermitted);
        }
        self.stage_keyless_user(address, 0).ok_or(ResultCode::AddressCollision)
    }

    /// Stages a user whose key is an address, and returns its new wallet. Does nothing if either id
    /// is taken.
    pub(crate) fn stage_keyless_user(&mut self, address: Address, number: u64) -> Option<WalletId> {
        let access = address.access();
        let owner = UserId::derive(self.chain(), &access, number);
        let wallet = WalletId::derive(self.chain(), owner, 0);
        if self.user_known(&owner) || self.owner_of(wallet).is_some() {
            return None;
        }
        self.stage_user(owner, UserWrite { access, sponsor: owner });
        self.stage_wallet(wallet, WalletWrite { owner, number: 0 });
        Some(wallet)
    }
}
