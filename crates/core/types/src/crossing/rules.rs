//! The rules of a token that its home ledger sends to the others.

use crate::access::Access;
use crate::field::NUMBER_MAX;
use crate::hash::{Hash, TAG_REPLACED, digest_of};
use crate::id::{UserId, WalletId};
use crate::money::{FREEZES_MAX, GRANTS_MAX, Grant, HOLDERS_MAX};
use crate::policy::{Policy, TokenRules};
use crate::record::auxiliary::Freeze;
use crate::zone::binding::is_zone_wallet_number;
use borsh::{BorshDeserialize, BorshSerialize};
use serde::{Deserialize, Serialize};

/// The most wallets that the charter, the policy and an announced one can name.
const WALLETS_MAX: usize = 6;
/// Maximum number of users that are shared with a token although its rules do not name them.
pub const SHARED_USERS_MAX: usize = 16;
/// The most users: the issuer, the holders of the roles, the owners of those wallets, and these.
const USERS_MAX: usize = 1 + GRANTS_MAX * HOLDERS_MAX + WALLETS_MAX + SHARED_USERS_MAX;

/// A user whom the rules name. It has the same id and the same keys on every ledger.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct SharedUser {
    /// The user.
    pub id: UserId,
    /// Its keys.
    pub access: Access,
    /// Whether it is suspended.
    pub suspended: bool,
    /// How often it has revoked its standing authority.
    pub revocations: u64,
}

/// A wallet that a fee names. Each other ledger opens one for the same owner in its place.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
pub struct SharedWallet {
    /// Its id on the home ledger.
    pub id: WalletId,
    /// Its owner.
    pub owner: UserId,
    /// The number of the wallet that stands for it on the other ledgers.
    #[serde(with = "crate::wide_integer")]
    pub number: u64,
}

/// All that applies to a token as a whole.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct SharedRules {
    /// Its decimal places.
    pub decimals: u8,
    /// Its issuer, who holds every role that has no grant.
    pub issuer: UserId,
    /// Its charter and policies, without the credit outstanding.
    pub rules: Option<Box<TokenRules>>,
    /// Its roles.
    pub grants: Vec<Grant>,
    /// The freezes of the whole token.
    pub freezes: Vec<Freeze>,
    /// The users that these name, and those that are shared with it, in ascending order.
    pub users: Vec<SharedUser>,
    /// The wallets that these name, in ascending order.
    pub wallets: Vec<SharedWallet>,
}

impl TokenRules {
    /// Returns the charter, the policy and the announced one, if any.
    pub fn policies_mut(&mut self) -> impl Iterator<Item = &mut Policy> {
        let announced = self.scheduled_policy.as_mut().map(|it| &mut it.policy);
        [&mut self.charter, &mut self.policy].into_iter().chain(announced)
    }

    /// Returns the wallets that the fees of those name. They may repeat.
    pub fn fee_wallets_mut(&mut self) -> impl Iterator<Item = &mut WalletId> {
        let fees = self.policies_mut().filter_map(|policy| policy.fee.as_mut());
        fees.flat_map(|fee| [&mut fee.receiver].into_iter().chain(&mut fee.treasury))
    }
}

impl SharedRules {
    /// Returns the digest by which a channel knows whether they have changed.
    #[must_use]
    pub fn digest(&self) -> Hash {
        digest_of(TAG_REPLACED, self)
    }

    /// Returns whether a correct ledger could have sent them.
    #[must_use]
    pub fn is_valid(&self) -> bool {
        let Self { issuer, grants, freezes, users, wallets, .. } = self;
        let is_bounded = users.len() <= USERS_MAX
            && wallets.len() <= WALLETS_MAX
            && freezes.len() <= FREEZES_MAX
            && users.is_sorted_by(|a, b| a.id < b.id)
            && grants.is_sorted_by(|a, b| a.role < b.role);
        let mut named = (grants.iter().flat_map(|grant| &grant.holders))
            .chain(wallets.iter().map(|wallet| &wallet.owner))
            .chain([issuer]);
        is_bounded
            && grants.iter().all(|grant| grant.check_token_role().is_ok())
            && named.all(|id| users.iter().any(|user| user.id == *id))
            && users
                .iter()
                .all(|user| user.id != UserId::default() && user.revocations <= NUMBER_MAX)
            && freezes.iter().all(|freeze| freeze.until_ms <= Some(NUMBER_MAX))
            && !wallets.iter().any(|wallet| is_zone_wallet_number(wallet.number))
            && self.rules.clone().is_none_or(|mut rules| {
                rules.scheduled_policy.as_ref().is_none_or(|it| it.from_ms <= 2 * NUMBER_MAX)
                    && rules.policies_mut().all(|policy| policy.check().is_ok())
                    && rules.fee_wallets_mut().all(|id| wallets.iter().any(|it| it.id == *id))
            })
    }
}
