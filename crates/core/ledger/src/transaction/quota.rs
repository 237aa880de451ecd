//! Per-user quotas: accounting of what each user makes the ledger keep or do later.
//!
//! Every auxiliary record passes through [`Transaction::account_for`]. The usage itself is a row of
//! `quotas`, so it is provable, and is restored after a crash or rollback like any other row.
//!
//! # Invariants
//! - Only a user who signed is charged, so nobody can use up the quota of another. The one
//!   exception is the bounded growth of a relation's definition after a change of owner.
//! - A user's usage of a releasable resource equals the sum of the [`Holding`]s of all rows.
//! - A transaction that only closes or deletes is never over quota.
//! - Operators are not counted. Neither is a user's own record, its wallet number 0, or a balance
//!   in a token that only operators could have created, so a plain user has no row in `quotas`.

use crate::transaction::Transaction;
use crate::transaction::cost::{Cost, Holder, Holding};
use crate::transaction::write_set::QuotaWrite;
use crate::work;
use kanjo_types::invariant::guaranteed;
use kanjo_types::quota::{QuotaOverride, Resource};
use kanjo_types::record::{Record, RowKey, Table};
use kanjo_types::transaction::LEDGER;
use kanjo_types::{TokenId, UserId, codec};

/// The memory of a wallet state, in bytes.
const BALANCE_BYTES: u64 = 160;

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
        if *used > allowed {
            self.writes.is_over_quota = true;
        }
    }

    fn release_quota(&mut self, user: UserId, resource: Resource, amount: u64) {
        let Some(write) = self.stage_quota(user) else { return };
        let used = write.record.used.get_mut(resource);
        assert!(*used >= amount, "a row releases only what it holds");
        *used -= amount;
    }

    /// Charges the author for a wallet's first state in a token, if anyone could have created that
    /// token. The receiver is never charged, so dust cannot keep real money out of a wallet.
    pub(crate) fn account_for_new_state(&mut self, token: TokenId) {
        if self.settings().open_tokens && token.0 as usize > self.settings().genesis_tokens {
            self.use_quota(self.writes.billed_user, Resource::StorageBytes, BALANCE_BYTES);
        }
    }

    /// Updates the usage for a version of an auxiliary row that is about to be staged.
    pub(super) fn account_for(&mut self, table: Table, key: RowKey, cost: &Cost) {
        let old = self.auxiliary_record(table, key).map(|old| Cost::of(old).holdings);
        let before = old.unwrap_or_default();
        if before != cost.holdings {
            self.for_each_resource(before, Self::release_quota);
            self.for_each_resource(cost.holdings, Self::use_quota);
        }
        if let (None, Some(bytes)) = (old, cost.permanent_bytes) {
            let user = self.writes.billed_user;
            self.use_quota(user, Resource::StorageBytes, bytes as u64);
            if table == Table::Attributes {
                self.use_quota(user, Resource::Attributes, 1);
            }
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
