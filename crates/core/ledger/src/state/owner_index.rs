//! The owner index: the wallets of each user in the tokens whose charter has limits per user.
//!
//! # Invariants
//! - Unless it is stale, the index has every wallet that has a state in such a token.
//! - It may have others, because a rollback removes no entry. A wallet's id determines its owner,
//!   so such an entry is never wrong, and readers skip it.

use crate::state::{State, partitions};
use kanjo_types::record::TokenRecord;
use kanjo_types::{TokenId, UserId, WalletId};
use std::collections::BTreeSet;

/// Returns whether any policy of a token can have limits per user.
pub(crate) fn may_limit_users(token: &TokenRecord) -> bool {
    token.rules.as_ref().is_some_and(|rules| rules.charter.limits_per_user)
}

/// Wallets by token and owner.
#[derive(Default)]
pub(crate) struct OwnerIndex {
    entries: BTreeSet<(TokenId, UserId, WalletId)>,
    /// Whether a checkpoint was loaded since the index was built. The token of a checkpoint's state
    /// can be in a partition that is loaded later.
    pub(super) stale: bool,
}

impl OwnerIndex {
    pub(crate) fn insert(&mut self, token: TokenId, owner: UserId, wallet: WalletId) {
        self.entries.insert((token, owner, wallet));
    }

    pub(crate) fn wallets_of(
        &self,
        user: UserId,
        token: TokenId,
    ) -> impl Iterator<Item = WalletId> {
        let all = (token, user, WalletId([0; 16]))..=(token, user, WalletId([u8::MAX; 16]));
        self.entries.range(all).map(|(_, _, wallet)| *wallet)
    }

    pub(crate) fn clear(&mut self) {
        // The set is almost always empty, and even clearing an empty tree takes time.
        if !self.entries.is_empty() {
            self.entries.clear();
        }
    }
}

impl State {
    /// Indexes a wallet that has a state in `token`, if the token needs that.
    pub(super) fn index_owner(&mut self, wallet: WalletId, token: TokenId) {
        if self.tokens.get(&token).is_some_and(|row| may_limit_users(&row.record))
            && let Some(row) = self.wallets.get(&wallet)
        {
            self.owner_index.insert(token, row.owner, wallet);
        }
    }

    /// Returns whether [`State::rebuild_owner_index`] must run before a rule does.
    #[must_use]
    pub fn has_stale_owner_index(&self) -> bool {
        self.owner_index.stale
    }

    /// Rebuilds the index from the rows if it is stale.
    pub fn rebuild_owner_index(&mut self) {
        if !std::mem::take(&mut self.owner_index.stale) {
            return;
        }
        let tokens = self.committed().tokens().filter(|row| may_limit_users(&row.record));
        let tokens: BTreeSet<TokenId> = tokens.map(|row| row.record.id).collect();
        for partition in partitions().filter(|_| !tokens.is_empty()) {
            let states =
                self.states.rows(partition).iter().filter(|row| tokens.contains(&row.token));
            for (wallet, token) in states.map(|row| (row.wallet, row.token)).collect::<Vec<_>>() {
                self.index_owner(wallet, token);
            }
        }
    }
}
