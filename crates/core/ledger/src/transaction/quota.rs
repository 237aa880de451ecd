//! Per-user quotas: accounting of what each user makes the ledger keep or do later.
//!
//! Every auxiliary record passes through [`Transaction::account_for`], so a new kind of record is
//! covered by the storage quota without further code. The usage itself is a row of `quotas`, which
//! makes it provable and restores it after a crash or rollback like any other row.
//!
//! # Invariants
//! - Only a user who signed is charged, so nobody can use up the quota of another. The one
//!   exception is the bounded growth of a relation's definition after a change of owner.
//! - A user's usage of a releasable resource equals the sum of the [`Holding`]s of all rows.
//! - A transaction that only closes or deletes is never over quota.
//! - Operators are not counted. Neither is a user's own record, its wallet number 0, or a balance
//!   in a token that only operators could have created, so a plain user has no row in `quotas`.

use crate::transaction::Transaction;
use crate::transaction::write_set::QuotaWrite;
use crate::work;
use kanjo_types::quota::{QuotaOverride, Resource};
use kanjo_types::record::auxiliary::{ActionStatus, BundleStatus, PendingStatus, ScheduleStatus};
use kanjo_types::record::{Record, RowKey, Table};
use kanjo_types::row::Value;
use kanjo_types::transaction::LEDGER;
use kanjo_types::{TokenId, UserId, codec};

/// The memory that a row takes apart from its content: its slot, links, index entries and state
/// tree nodes. In bytes.
const ROW_BYTES: usize = 512;
/// The memory of a wallet state, in bytes.
const BALANCE_BYTES: u64 = 160;
/// The storage that a relation id counts for, in bytes. Ids are few and are never used again.
const RELATION_ID_BYTES: usize = 64 << 10;
/// The size up to which an EVM receipt is free, in bytes. The next blocks reuse its slot.
const FREE_RECEIPT_BYTES: usize = 4_096;

/// The share of a user's quotas that a row holds until a later version releases it.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Holding {
    user: UserId,
    /// The resource of which it holds one.
    counted: Option<Resource>,
    storage_bytes: u64,
}

/// Returns the storage that a new row is charged for good. Retiring the row does not release it,
/// because a row does not record who was charged.
fn permanent_bytes(record: &Record) -> u64 {
    let bytes = match record {
        Record::Row(_) | Record::Label(_) => ROW_BYTES,
        Record::Relation(_) => RELATION_ID_BYTES,
        // A wallet's nonce. Paying needs no storage, also through a facade.
        Record::EvmAccount(account) if account.address.is_reserved() => 0,
        Record::EvmReceipt(_) => codec::length(record).saturating_sub(FREE_RECEIPT_BYTES),
        _ => ROW_BYTES + codec::length(record),
    };
    bytes as u64
}

impl Holding {
    fn of_values(user: UserId, values: &[Value]) -> Self {
        let bytes: usize = values.iter().map(Value::memory_bytes).sum();
        Self { user, counted: None, storage_bytes: bytes as u64 }
    }
}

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
    fn stage_quota(&mut self, user: UserId) -> Option<&mut QuotaWrite> {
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
    pub(crate) fn account_for(&mut self, table: Table, key: RowKey, record: &Record) {
        let old = self.auxiliary_record(table, key);
        let is_new = old.is_none();
        let (before, after) =
            (old.map(|old| self.holdings(old)).unwrap_or_default(), self.holdings(record));
        if before != after {
            for Holding { user, counted, storage_bytes } in before.into_iter().flatten() {
                counted.into_iter().for_each(|resource| self.release_quota(user, resource, 1));
                self.release_quota(user, Resource::StorageBytes, storage_bytes);
            }
            for Holding { user, counted, storage_bytes } in after.into_iter().flatten() {
                counted.into_iter().for_each(|resource| self.use_quota(user, resource, 1));
                self.use_quota(user, Resource::StorageBytes, storage_bytes);
            }
        }
        // Governors must always be able to change the membership, and owners to close a wallet.
        // Slots are shared, and their number is bounded.
        if is_new && !matches!(table, Table::Memberships | Table::Closures | Table::ZonePackets) {
            let author = self.writes.billed_user;
            self.use_quota(author, Resource::StorageBytes, permanent_bytes(record));
            if table == Table::Attributes {
                self.use_quota(author, Resource::Attributes, 1);
            }
        }
    }

    /// Returns what a record holds. The values that a staged row replaces stay charged, so that an
    /// abort takes nobody over a quota.
    fn holdings(&self, record: &Record) -> [Option<Holding>; 2] {
        let Record::Row(row) = record else { return [self.holding(record), None] };
        [
            row.values.as_deref().map(|values| Holding::of_values(row.writer, values)),
            row.replaced().map(|old| Holding::of_values(old.writer, &old.values)),
        ]
    }

    fn holding(&self, record: &Record) -> Option<Holding> {
        let (user, counted, bytes) = match record {
            Record::Pending(pending) if pending.status == PendingStatus::Open => {
                (self.owner_of(pending.from)?, Some(Resource::PendingPayments), 0)
            }
            Record::ZonePacket(sent) if sent.is_in_flight() => {
                (sent.sender, Some(Resource::PendingPayments), 0)
            }
            Record::Schedule(schedule) if schedule.status == ScheduleStatus::Active => {
                (schedule.payer, Some(Resource::Schedules), 0)
            }
            Record::Bundle(bundle) if bundle.status == BundleStatus::Open => {
                (bundle.proposer, Some(Resource::Bundles), 0)
            }
            Record::Action(action)
                if matches!(action.status, ActionStatus::Proposed | ActionStatus::Waiting(_)) =>
            {
                (action.maker, Some(Resource::Proposals), 0)
            }
            Record::Label(label) => (label.namespace, None, codec::length(label.as_ref())),
            Record::Relation(relation) if !relation.dropped || relation.open_lease().is_some() => {
                let pending = relation.open_lease().map_or(0, |lease| codec::length(&lease.kind));
                let comment = relation.comment.as_ref().map_or(0, String::len);
                let bytes = codec::length(&relation.kind).max(pending) + comment;
                (relation.creator, Some(Resource::Relations), bytes)
            }
            _ => return None,
        };
        Some(Holding { user, counted, storage_bytes: bytes as u64 })
    }
}
