//! Conflict detection: compares two snapshots in what a transaction has read, locked or written.
//!
//! Like the ledger, it examines only the rows that have changed, so its cost does not depend on how
//! many were read.

use super::{PendingWrite, WriteSet};
use crate::error::{Result, SqlResultExt as _};
use crate::query::catalog::{Catalog, Relation};
use crate::session::Session;
use crate::session::locks::{HeldLocks, Key, Mode, keeps_keys};
use kanjo_mvcc::{Snapshot, Version};
use kanjo_types::outcome::ResultCode;
use kanjo_types::record::{RowKey, Table};
use kanjo_types::relation::{Definition, RelationRecord};
use kanjo_types::row::{RowSelection, Value, sort_key};
use kanjo_types::stored::Location;
use kanjo_types::{Hash, RelationId};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The number of changed rows that are listed under one lock of the store.
const BATCH_ROWS: usize = 1_024;

/// The result with which the ledger would fail the transaction, if there is a conflict.
pub(in crate::session) type Conflict = Option<ResultCode>;

/// Returns whether two records of a relation differ in more than grants, comments and leases.
pub(in crate::session) fn is_redefined(old: &RelationRecord, new: &RelationRecord) -> bool {
    (old.dropped, &old.schema, &old.name, old.owner, &old.kind)
        != (new.dropped, &new.schema, &new.name, new.owner, &new.kind)
}

/// Returns whether writing a row, with these values unless it is deleted, changes a selection.
pub(super) fn is_selected(
    selections: &[RowSelection],
    definition: &Definition,
    key: RowKey,
    values: Option<&[Value]>,
) -> bool {
    selections.iter().any(|selection| match selection.columns.as_slice() {
        [] => selection.contains(&key.0.0),
        columns => {
            values.is_some_and(|it| selection.contains(&sort_key(definition.values(it, columns))))
        }
    })
}

/// One relation in two snapshots.
pub(super) struct RelationDiff<'a> {
    old_snapshot: &'a Snapshot,
    new_snapshot: &'a Snapshot,
    old: &'a RelationRecord,
    new: &'a RelationRecord,
    has_new_record: bool,
}

/// A row that differs between two snapshots. Its values are `None` where it does not exist.
pub(super) struct RowDiff<'a> {
    pub definition: &'a Definition,
    pub key: RowKey,
    old: Option<&'a [Value]>,
    pub new: Option<&'a [Value]>,
    /// The hash that a change of the new row must expect.
    hash: Hash,
    /// The transaction that wrote the new version.
    pub at: Option<Location>,
}

/// Inspects a relation, unless the old snapshot lacks it: it is then the transaction's own.
pub(super) fn compare(
    relation: RelationId,
    old_snapshot: &Snapshot,
    new_snapshot: &Snapshot,
    inspect: impl FnOnce(&RelationDiff<'_>) -> Result<Conflict>,
) -> Result<Conflict> {
    let get =
        |snapshot: &Snapshot| snapshot.get(Table::Relations, &RowKey::relation(relation)).sql();
    let Some((old, new)) = get(old_snapshot)?.zip(get(new_snapshot)?) else { return Ok(None) };
    let has_new_record = old.hash != new.hash;
    let Some((old, new)) = old.relation().zip(new.relation()) else { return Ok(None) };
    inspect(&RelationDiff { old_snapshot, new_snapshot, old, new, has_new_record })
}

fn visible<'a>(version: Option<&'a Version>, table: &RelationRecord) -> Option<&'a [Value]> {
    version?.row()?.visible(table)
}

impl RelationDiff<'_> {
    fn is_redefined(&self) -> bool {
        self.has_new_record && is_redefined(self.old, self.new)
    }

    /// Returns whether a query could notice a new definition. It does not see indexes and
    /// constraints.
    pub(super) fn is_redefined_for_queries(&self) -> bool {
        let Self { old, new, .. } = self;
        let has_same_rows =
            |(a, b): (&Definition, &Definition)| (&a.columns, &a.key) == (&b.columns, &b.key);
        self.is_redefined()
            && !((&old.schema, &old.name) == (&new.schema, &new.name)
                && old.table().zip(new.table()).is_some_and(has_same_rows))
    }

    /// Returns whether a lease has ended, which can reveal rows without writing them.
    pub(super) fn has_ended_lease(&self) -> bool {
        let tag = |record: &RelationRecord| record.open_lease().map(|lease| lease.tag);
        tag(self.old).is_some() && tag(self.old) != tag(self.new)
    }

    /// Returns the first conflict among the changed rows whose keys may matter.
    pub(super) fn find(
        &self,
        may_matter: impl Fn(RowKey) -> bool,
        inspect: impl Fn(&RowDiff<'_>) -> Conflict,
    ) -> Result<Conflict> {
        let Self { old_snapshot: old, new_snapshot: new, .. } = *self;
        let mut after = None;
        let Some(definition) = self.new.kind.rows() else { return Ok(None) };
        loop {
            let batch = old.later_changes(self.old.number, after, BATCH_ROWS).sql()?;
            for key in batch.iter().map(|(_, key)| *key).filter(|key| may_matter(*key)) {
                let (old, new) =
                    (old.get(Table::Rows, &key).sql()?, new.get(Table::Rows, &key).sql()?);
                let [old_hash, hash] =
                    [&old, &new].map(|it| it.as_ref().map_or(Hash::ZERO, |it| it.hash));
                let at = new.as_ref().map(Version::at);
                let (old, new) = (visible(old.as_ref(), self.old), visible(new.as_ref(), self.new));
                let row = RowDiff {
                    definition,
                    key,
                    old,
                    new,
                    at,
                    hash: new.map_or(Hash::ZERO, |_| hash),
                };
                // The store also lists the rows that changed after the new snapshot.
                if let Some(conflict) = (old_hash != hash).then(|| inspect(&row)).flatten() {
                    return Ok(Some(conflict));
                }
            }
            after = batch.last().copied();
            if batch.len() < BATCH_ROWS {
                return Ok(None);
            }
        }
    }
}

/// A transaction's writes, and the locks that it got before a step.
struct Claims<'a> {
    writes: &'a WriteSet,
    locks: &'a HeldLocks,
    step: u64,
}

impl Claims<'_> {
    fn mode(&self, key: Key) -> Option<Mode> {
        self.locks.modes(key, self.step).max()
    }

    fn relation_conflict(&self, diff: &RelationDiff<'_>) -> Result<Conflict> {
        let number = diff.old.number;
        if diff.is_redefined() || diff.has_new_record && self.writes.relations.contains_key(&number)
        {
            return Ok(Some(ResultCode::DefinitionChanged));
        }
        let has_all = self.locks.modes(Key::Table(number), self.step).any(Mode::excludes_writers);
        let has_values = self.locks.has_values(number, self.step);
        diff.find(
            |key| {
                has_all
                    || has_values
                    || self.writes.rows.contains_key(&key)
                    || self.mode(Key::Row(key)).is_some()
            },
            |row| {
                let value = || has_values.then(|| self.value_conflict(number, row)).flatten();
                self.row_conflict(row).or_else(value).or(has_all.then_some(ResultCode::RowChanged))
            },
        )
    }

    fn row_conflict(&self, row: &RowDiff<'_>) -> Conflict {
        if let Some(PendingWrite { before, .. }) = self.writes.rows.get(&row.key) {
            let result =
                if before.is_zero() { ResultCode::RowExists } else { ResultCode::RowChanged };
            return (*before != row.hash).then_some(result);
        }
        let mode = self.mode(Key::Row(row.key))?;
        let is_kept =
            row.old.zip(row.new).is_some_and(|(old, new)| keeps_keys(row.definition, old, new));
        (mode.excludes_writers() || !is_kept).then_some(ResultCode::RowChanged)
    }

    /// Finds a locked value that the row has acquired.
    fn value_conflict(&self, table: RelationId, row: &RowDiff<'_>) -> Conflict {
        let has_acquired = |keys: fn(RelationId, &Definition, &[Value]) -> Vec<Key>| {
            let keys = |values: Option<&[Value]>| {
                values.map(|values| keys(table, row.definition, values)).unwrap_or_default()
            };
            let mut locked =
                keys(row.new).into_iter().filter(|key| self.mode(key.clone()).is_some());
            locked.any(|key| !keys(row.old).contains(&key))
        };
        let unique = has_acquired(Key::unique_values).then_some(ResultCode::NotUnique);
        unique.or_else(|| has_acquired(Key::references).then_some(ResultCode::StillReferenced))
    }
}

/// Returns whether another relation has the name that a transaction has given to one of its own.
fn is_name_taken(own: &RelationRecord, writes: &WriteSet, catalog: &Catalog) -> bool {
    let declaration =
        || catalog.in_schema(&own.schema).next().filter(|it| it.record.name == own.name);
    let is_own = |other: &Arc<Relation>| {
        writes.relations.get(&other.record.number).is_some_and(|it| !it.hash.is_zero())
    };
    let other = catalog.named(&own.schema, &own.name).or_else(declaration);
    !own.dropped && other.is_some_and(|other| !is_own(other))
}

impl Session {
    /// Finds a change between two snapshots to what the transaction has written, or has locked
    /// before `step`.
    pub(super) fn find_conflict(
        &self,
        old: &Snapshot,
        new: &Snapshot,
        step: u64,
    ) -> Result<Conflict> {
        let writes = &Arc::clone(&self.transaction.lock().writes);
        if !writes.relations.is_empty() && new.relations_changed() > old.height() {
            let catalog = self.engine.catalogs.at(new)?;
            if writes.relations.values().any(|own| is_name_taken(&own.record, writes, &catalog)) {
                return Ok(Some(ResultCode::DefinitionChanged));
            }
        }
        let locks = &*self.locks.lock();
        let claims = Claims { writes, locks, step };
        for table in locks.tables(step).chain(writes.tables()).collect::<BTreeSet<_>>() {
            self.interrupt.check()?;
            if let Some(conflict) = compare(table, old, new, |it| claims.relation_conflict(it))? {
                return Ok(Some(conflict));
            }
        }
        Ok(None)
    }

    /// Returns whether the current step has taken locks, and anything that the transaction has
    /// locked or written has changed since its snapshot.
    pub(in crate::session) fn has_outdated_locks(&self) -> Result<bool> {
        let is_locking = self.locks.lock().is_step_locking();
        if !is_locking || !self.is_behind() {
            return Ok(false);
        }
        Ok(self.find_conflict(&*self.snapshot()?, &*self.local_snapshot()?, u64::MAX)?.is_some())
    }
}
