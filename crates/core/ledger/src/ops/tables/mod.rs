//! User-defined tables: their definitions, rows and constraints.
//!
//! ```text
//! define ─▶ stage the relation ┐                     ┌▶ unique keys, foreign keys, new constraints
//! write  ─▶ stage each row     ┴─▶ end of operations ┴▶ row order, hash links ─▶ commit
//!           types, NULL, CHECK
//! ```
//! Unique and foreign key constraints are deferred until all operations have succeeded, so a
//! transaction may violate them temporarily. `expected` hashes and conditions refer to the state
//! before the transaction and ignore its pending writes, because that is the state its author read.

mod condition;
mod constraints;
mod define;
pub mod expression;
mod index;
mod links;
mod purge;
mod write;

pub(crate) use index::RelationIndex;
pub(crate) use links::LinkTarget;

use crate::ledger::Ledger;
use crate::state::rows::AuxiliaryRow;
use crate::state::table::Row as _;
use kanjo_types::record::{Record, RowKey, Table};
use kanjo_types::relation::{Constraint, Definition, ForeignKeyTarget, RelationRecord};
use kanjo_types::row::{RowRecord, relation_bounds};
use kanjo_types::{Hash, RelationId, ResultCode};
use std::collections::{BTreeMap, BTreeSet};

/// Limit on the rows that the conditions and new constraints of one transaction may scan.
const READ_ROWS_MAX: usize = 1 << 17;
const _: () = assert!(kanjo_types::relation::CHECKED_ROWS_MAX <= READ_ROWS_MAX);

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

impl Violation {
    pub(crate) fn of(relation: RelationId) -> Self {
        Self { relation, change: None, column: None, constraint: None }
    }

    fn constraint(relation: RelationId, name: &str) -> Self {
        Self { constraint: Some(name.to_owned()), ..Self::of(relation) }
    }
}

/// A result whose error includes the location of the violation.
pub(crate) type ViolationResult<T> = Result<T, (ResultCode, Violation)>;

/// The operation and the change that wrote a row.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Origin {
    pub operation: u32,
    pub change: u32,
}

/// The bookkeeping for a transaction's changes to user-defined tables. The records themselves are
/// in the write set.
#[derive(Debug, Clone, Default)]
pub(crate) struct RelationWrites {
    /// The relations written.
    pub relations: BTreeSet<RelationId>,
    /// The number of relations created.
    pub created: u32,
    /// The rows written, each with the last change that wrote it.
    pub rows: BTreeMap<RowKey, Origin>,
    /// The constraints added, each with the operation that added it.
    pub constraints: BTreeMap<(RelationId, String), u32>,
    /// The foreign key targets of the written rows. Set at the end of the transaction.
    pub links: BTreeMap<RowKey, Vec<LinkTarget>>,
    /// The number of rows scanned.
    pub read: usize,
    /// The location of the failure, if the transaction failed.
    pub violation: Option<Violation>,
}

impl RelationWrites {
    pub(crate) fn is_untouched(&self) -> bool {
        self.relations.is_empty() && self.rows.is_empty()
    }

    /// Returns `true` if there is any state to clear.
    pub(crate) fn is_used(&self) -> bool {
        !self.is_untouched() || self.violation.is_some() || self.read > 0
    }

    /// Counts scanned rows against [`READ_ROWS_MAX`].
    fn read(&mut self, rows: usize) -> Result<(), ResultCode> {
        self.read = self.read.saturating_add(rows);
        if self.read > READ_ROWS_MAX { Err(ResultCode::WorkLimit) } else { Ok(()) }
    }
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

/// Returns the name, columns and target columns of each foreign key in `definition` that references
/// table `of`.
fn foreign_keys(
    definition: &Definition,
    of: RelationId,
) -> impl Iterator<Item = (&str, &[u16], &[u16])> {
    definition.constraints.iter().filter_map(move |constraint| match constraint {
        Constraint::Foreign {
            name,
            columns,
            target: ForeignKeyTarget::Rows { relation, columns: to },
            ..
        } if *relation == of => Some((&**name, &**columns, &**to)),
        _ => None,
    })
}

impl Ledger {
    /// Returns where the last executed transaction failed, if it failed in a user-defined table.
    #[must_use]
    pub fn violation(&self) -> Option<&Violation> {
        self.write_set.relations.violation.as_ref()
    }

    /// Returns the latest version of a relation, including pending writes, unless it is dropped.
    pub(crate) fn current_relation(&self, relation: RelationId) -> Option<&RelationRecord> {
        let record = self.auxiliary_record(Table::Relations, RowKey::relation(relation))?;
        relation_of(record).filter(|record| !record.dropped)
    }

    /// Returns the definition of a table, including pending writes.
    fn current_table(&self, relation: RelationId) -> Option<&Definition> {
        self.current_relation(relation)?.table()
    }

    /// Returns the hash of a relation's record before this transaction, or zero if it was absent or
    /// dropped.
    fn relation_before(&self, relation: RelationId) -> Hash {
        let row = self.auxiliary(Table::Relations).get(&RowKey::relation(relation));
        let live = row.filter(|row| relation_of(&row.record).is_some_and(|of| !of.dropped));
        live.map_or(Hash::ZERO, |row| row.hash())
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
