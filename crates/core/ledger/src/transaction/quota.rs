//! Per-user quotas: accounting of what each user makes the ledger keep or do later.
//!
//! Every auxiliary record passes through [`Transaction::account_for`]. The usage itself is a row of
//! `quotas`, so it is provable, and is restored after a crash or rollback like any other row.
//!
//! # Invariants
//! - Only a user who signed is charged, so nobody can use up the quota of another. The one
//!   exception is the bounded growth of a relation's definition after a change of owner.
//! - A user's usage of a resource that rows hold equals the sum of the [`Holding`]s of all rows.
//! - A transaction that only closes or deletes is never over quota.
//! - Operators are not counted. Neither is a user's own record, its wallet number 0, a balance or
//!   the external id of a payment, so a user who only pays has no row in `quotas`.

use crate::state::State;
use crate::transaction::Transaction;
use crate::transaction::cost::{Cost, Holder, Holding};
use crate::transaction::write_set::{QuotaWrite, WriteSet};
use crate::work;
use kanjo_types::invariant::guaranteed;
use kanjo_types::quota::{QuotaOverride, Resource, is_nearly_exhausted};
use kanjo_types::record::{Record, RowKey, Table};
use kanjo_types::transaction::LEDGER;
use kanjo_types::{UserId, WalletId, codec};

impl Transaction<'_> {
    /// Stages the quota records that the transaction has changed. They follow its other records.
    pub(crate) fn stage_quota_records(&mut self) {
        if self.writes.quotas.is_empty() {
            return;
        }
        let writes = self.writes.quotas.iter().map(|(_, write)| &write.record);
        let changed =
            writes.filter(|record| **record != self.committed().recorded_quota(record.user));
        for record in changed.cloned().collect::<Vec<_>>() {
            let key = RowKey::user(record.user);
            self.stage_version(Table::Quotas, key, Record::Quota(Box::new(record)));
        }
    }

    /// Returns the pending write of a user's quota record, or `None` if the user has no quotas.
    pub(super) fn stage_quota(&mut self, user: UserId) -> Option<&mut QuotaWrite> {
        if user == LEDGER || self.settings().is_operator(&user) {
            return None;
        }
        if self.writes.quotas.position(&user).is_none() {
            let record = self.committed().recorded_quota(user);
            self.work().add(work::of_record(codec::length(&record)));
            self.writes.quotas.push(user, QuotaWrite { before: record.used, record });
        }
        self.writes.quotas.get_mut(&user)
    }

    /// Stages a user's individual limits for a change. Returns `None` if the user has no quotas.
    pub(crate) fn quota_overrides(&mut self, user: UserId) -> Option<&mut Vec<QuotaOverride>> {
        self.stage_quota(user).map(|write| &mut write.record.overrides)
    }

    /// Adds to a user's usage. If that is then above both the limit and the usage before this
    /// transaction, the current operation fails when it ends.
    pub(crate) fn use_quota(&mut self, user: UserId, resource: Resource, amount: u64) {
        let defaults = self.settings().default_quotas;
        let Some(QuotaWrite { before, record }) = self.stage_quota(user) else { return };
        let allowed = record.limits(defaults).get(resource).max(before.get(resource));
        let used = record.used.get_mut(resource);
        *used = used.saturating_add(amount);
        if *used > allowed && !self.ignores_quotas {
            self.writes.is_over_quota = true;
        }
    }

    fn release_quota(&mut self, user: UserId, resource: Resource, amount: u64) {
        let Some(write) = self.stage_quota(user) else { return };
        let used = write.record.used.get_mut(resource);
        assert!(*used >= amount, "a row releases only what it holds");
        *used -= amount;
    }

    /// Frees the quota of a wallet that is closed for the first time. A wallet does not record who
    /// was charged, so this is its owner if that has opened any, and otherwise the sponsor.
    fn release_wallet(&mut self, wallet: WalletId) {
        let owner = guaranteed(self.owner_of(wallet), "a closed wallet exists");
        if wallet == WalletId::derive(self.chain(), owner, 0) {
            return;
        }
        let mut openers = [Some(owner), self.sponsor_of(&owner)].into_iter().flatten();
        let has_opened =
            |user: &UserId| self.stage_quota(*user).is_some_and(|it| it.record.used.wallets > 0);
        if let Some(opener) = openers.find(has_opened) {
            self.release_quota(opener, Resource::Wallets, 1);
        }
    }

    /// Updates the usage for a version of an auxiliary row that is about to be staged.
    pub(super) fn account_for(&mut self, table: Table, key: RowKey, new: &Record, cost: &Cost) {
        let old = self.auxiliary_record(table, key).map(|old| Cost::of(old).holdings);
        if let (None, Record::Closure(closure)) = (old, new) {
            self.release_wallet(closure.wallet);
        }
        let before = old.unwrap_or_default();
        if before != cost.holdings {
            self.for_each_resource(before, Self::release_quota);
            self.for_each_resource(cost.holdings, Self::use_quota);
        }
    }

    fn for_each_resource(
        &mut self,
        holdings: [Option<Holding>; 2],
        update: fn(&mut Self, UserId, Resource, u64),
    ) {
        for Holding { holder, counted, storage_bytes } in holdings.into_iter().flatten() {
            let user = match holder {
                Holder::User(user) => user,
                Holder::OwnerOf(wallet) => guaranteed(self.owner_of(wallet), "the payer exists"),
            };
            counted.into_iter().for_each(|resource| update(self, user, resource, 1));
            update(self, user, Resource::StorageBytes, storage_bytes as u64);
        }
    }
}

impl WriteSet {
    /// Returns the users whose usage of a resource has grown to most of its limit, or beyond.
    pub(crate) fn users_near_quota(&self, state: &State) -> impl Iterator<Item = UserId> {
        let is_near = |QuotaWrite { before, record }: &QuotaWrite| {
            let limits = record.limits(state.settings.default_quotas);
            Resource::ALL.into_iter().any(|resource| {
                let used = record.used.get(resource);
                used > before.get(resource) && is_nearly_exhausted(used, limits.get(resource))
            })
        };
        self.quotas.iter().filter(move |(_, write)| is_near(write)).map(|(user, _)| *user)
    }
}
