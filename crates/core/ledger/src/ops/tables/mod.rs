//! User-defined tables: their definitions, rows and constraints.
//!
//! ```text
//! define ─▶ the relation's record ┐                     ┌▶ names, foreign key targets, constraints
//! write  ─▶ each row's record     ┴─▶ end of operations ┴▶ row order, hash links ─▶ commit
//!           types, NULL, CHECK
//! ```
//! Everything that spans rows or relations is checked when all operations have succeeded, so a
//! transaction may violate it temporarily. `expected` hashes and conditions refer to the state
//! before the transaction and ignore its pending writes, because that is the state its author read.
//!
//! The rules see a leased table as it will be once the lease is published: its *working* definition
//! and the latest values of its rows. That is sound because only the lease's own steps get to see
//! it; anything else that needs the table fails with `table_locked`.

mod condition;
mod constraints;
mod define;
mod index;
mod lease;
mod links;
mod purge;
mod references;
mod write;

use index::References;
pub(crate) use index::RelationIndex;
pub(crate) use links::{LinkTarget, mentioned_items};

use crate::ledger::Ledger;
use crate::state::rows::AuxiliaryRow;
use crate::state::table::Row as _;
use kanjo_types::record::{Record, RowKey, Table};
use kanjo_types::relation::{Definition, LeaseState, RelationKind, RelationRecord};
use kanjo_types::row::{RowRecord, relation_bounds};
use kanjo_types::{Hash, RelationId, ResultCode, TransactionId};
use std::collections::{BTreeMap, BTreeSet};

/// The location of a failure in a user-defined table. The receipt holds only the result code and
/// the operation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Violation {
    /// The table.
    pub relation: RelationId,
    /// The zero-based index of the failed change within the operation, if applicable.
    pub change: Option<u32>,
    /// The column that was violated, if applicable.
    pub column: Option<String>,
    /// The constraint that was violated, if applicable.
    pub constraint: Option<String>,
}

/// A failure in a user-defined table.
struct Failure {
    code: ResultCode,
    violation: Violation,
    /// The row that caused it, if any.
    row: Option<RowKey>,
}

impl Failure {
    fn new(code: ResultCode, relation: RelationId) -> Self {
        let violation = Violation { relation, change: None, column: None, constraint: None };
        Self { code, violation, row: None }
    }

    fn constraint(mut self, name: &str) -> Self {
        self.violation.constraint = Some(name.to_owned());
        self
    }

    fn row(self, key: RowKey) -> Self {
        Self { row: Some(key), ..self }
    }
}

/// The operation and the change that wrote a row.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Origin {
    pub operation: u32,
    pub change: u32,
}

/// The bookkeeping for a transaction's changes to user-defined tables. The records themselves are
/// in the write set.
#[derive(Debug, Clone, Default)]
pub(crate) struct RelationWrites {
    /// The relations whose name or definition may have changed, each with the last operation that
    /// changed it.
    pub relations: BTreeMap<RelationId, u32>,
    /// The foreign keys that those have had in this transaction.
    pub references: References,
    /// The number of relations created.
    pub created: u32,
    /// The rows written, each with the last change that wrote it.
    pub rows: BTreeMap<RowKey, Origin>,
    /// The tables that were redefined after rows had been written to them.
    pub rescanned: BTreeSet<RelationId>,
    /// The open lease of which this transaction is a step.
    pub lease: Option<TransactionId>,
    /// The relations that this transaction has published.
    pub published: BTreeSet<RelationId>,
    /// The foreign key targets of the written rows. Set at the end of the transaction.
    pub links: BTreeMap<RowKey, Vec<LinkTarget>>,
    /// The location of the failure, if the transaction failed.
    pub violation: Option<Violation>,
}

impl RelationWrites {
    pub(crate) fn is_untouched(&self) -> bool {
        self.relations.is_empty() && self.rows.is_empty()
    }

    /// Returns `true` if there is any state to clear.
    pub(crate) fn is_used(&self) -> bool {
        !self.is_untouched() || self.violation.is_some() || self.lease.is_some() || self.created > 0
    }

    /// Returns the keys of a table's written rows.
    fn rows_of(&self, relation: RelationId) -> impl Iterator<Item = RowKey> + '_ {
        let (first, last) = relation_bounds(relation);
        self.rows.range(first..=last).map(|(key, _)| *key)
    }
}

/// Returns the definition that a relation has once its open lease, if any, is published.
fn working_kind(record: &RelationRecord) -> Option<&RelationKind> {
    let recorded = Some(&record.kind).filter(|_| !record.dropped);
    record.open_lease().map(|lease| &lease.kind).or(recorded)
}

/// Returns the definition of the rows under the [`working_kind`].
fn working_rows(record: &RelationRecord) -> Option<&Definition> {
    working_kind(record)?.rows()
}

/// Returns the definitions that a table can have after its lease, or the one that it has.
fn possible_rows(record: &RelationRecord) -> impl Iterator<Item = &Definition> {
    let recorded = record.kind.rows().filter(|_| !record.dropped);
    recorded.into_iter().chain(record.open_lease().and_then(|lease| lease.kind.rows()))
}

/// Returns the row record, unless it is a tombstone or another kind of record.
pub(crate) fn live(record: &Record) -> Option<&RowRecord> {
    match record {
        Record::Row(row) if row.values.is_some() => Some(row),
        _ => None,
    }
}

pub(crate) fn relation_of(record: &Record) -> Option<&RelationRecord> {
    match record {
        Record::Relation(relation) => Some(relation),
        _ => None,
    }
}

impl Ledger {
    /// Returns where the last executed transaction failed, if it failed in a user-defined table.
    #[must_use]
    pub fn violation(&self) -> Option<&Violation> {
        self.write_set.relations.violation.as_ref()
    }

    /// Notes where an operation failed, and returns its code.
    fn note(&mut self, failure: Failure) -> ResultCode {
        self.write_set.relations.violation = Some(failure.violation);
        failure.code
    }

    /// Returns the latest version of a relation, including pending writes, even if it is dropped.
    fn latest_relation(&self, relation: RelationId) -> Option<&RelationRecord> {
        relation_of(self.auxiliary_record(Table::Relations, RowKey::relation(relation))?)
    }

    /// Returns the latest version of a relation, including pending writes, unless it is dropped.
    fn current_relation(&self, relation: RelationId) -> Result<&RelationRecord, ResultCode> {
        let record = self.latest_relation(relation).filter(|record| !record.dropped);
        record.ok_or(ResultCode::NoSuchRelation)
    }

    /// Returns a relation as it was before this transaction, even if it was dropped, and its row.
    fn recorded_relation(&self, relation: RelationId) -> Option<(&RelationRecord, &AuxiliaryRow)> {
        let row = self.auxiliary(Table::Relations).get(&RowKey::relation(relation))?;
        Some((relation_of(&row.record)?, row))
    }

    /// Returns the hash of a relation's record before this transaction, or zero if it was absent or
    /// dropped, or if this transaction has published it.
    fn relation_before(&self, relation: RelationId) -> Hash {
        let is_published = self.write_set.relations.published.contains(&relation);
        let found = self.recorded_relation(relation).filter(|(of, _)| !of.dropped && !is_published);
        found.map_or(Hash::ZERO, |(_, row)| row.hash())
    }

    /// Fails if the relation's latest rows or definition may yet be undone by another's lease.
    fn check_unlocked(&self, record: &RelationRecord) -> Result<(), ResultCode> {
        let own = self.write_set.relations.lease;
        let lease = record.lease.as_deref().filter(|lease| lease.state != LeaseState::Published);
        if lease.is_some_and(|lease| Some(lease.id) != own) {
            Err(ResultCode::TableLocked)
        } else {
            Ok(())
        }
    }

    /// Checks what spans rows or relations, and sorts the written rows for commit. On failure
    /// returns the code and the index of the operation responsible.
    pub(crate) fn finish_relations(&mut self) -> Result<(), (ResultCode, u32)> {
        match self.check_definitions().and_then(|()| self.check_constraints()) {
            Ok(links) => {
                self.write_set.relations.links = links;
                self.order_rows();
                Ok(())
            }
            Err(Failure { code, mut violation, row }) => {
                let writes = &mut self.write_set.relations;
                let origin = row.and_then(|row| writes.rows.get(&row)).copied();
                violation.change = origin.map(|origin| origin.change);
                let defining = writes.relations.get(&violation.relation).copied();
                writes.violation = Some(violation);
                Err((code, origin.map(|origin| origin.operation).or(defining).unwrap_or(0)))
            }
        }
    }

    /// Returns the latest version of a row, including pending writes, unless it is deleted.
    fn current_row(&self, key: RowKey) -> Option<&RowRecord> {
        self.auxiliary_record(Table::Rows, key).and_then(live)
    }

    /// Returns a row as it was before this transaction, unless it was deleted.
    fn row_before(&self, key: RowKey) -> Option<&AuxiliaryRow> {
        self.auxiliary(Table::Rows).get(&key).filter(|row| live(&row.record).is_some())
    }

    /// Returns the recorded rows of a table from `from` to `to` inclusive, in ascending order,
    /// including tombstones.
    pub fn rows_between(
        &self,
        relation: RelationId,
        from: RowKey,
        to: RowKey,
    ) -> impl Iterator<Item = &AuxiliaryRow> {
        let (first, last) = relation_bounds(relation);
        let (from, to) = (from.max(first), to.min(last));
        let rows = self.auxiliary(Table::Rows);
        let floor = rows.floor(first.partition(), &from);
        let slots = std::iter::successors(Some(floor), |slot| rows.successor(*slot));
        let found = slots.filter_map(|slot| rows.at(slot)).skip_while(move |row| row.key < from);
        found.take_while(move |row| row.key <= to)
    }

    /// Returns all recorded rows of a table in ascending order, including tombstones.
    fn rows_of(&self, relation: RelationId) -> impl Iterator<Item = &AuxiliaryRow> {
        self.rows_between(relation, RowKey::MIN, RowKey::MAX)
    }
}
