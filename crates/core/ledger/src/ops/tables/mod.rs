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

pub(crate) mod condition;
mod constraints;
pub(crate) mod define;
pub(crate) mod lease;
mod links;
pub(crate) mod purge;
mod references;
pub(crate) mod write;

use crate::ops::tables::constraints::check_constraints;
use crate::ops::tables::references::check_definitions;
use crate::state::relations::live;
use crate::state::table::Row as _;
use crate::transaction::Transaction;
use crate::transaction::relations::Violation;
use kanjo_types::record::{RowKey, Table};
use kanjo_types::relation::{LeaseState, RelationRecord};
use kanjo_types::row::RowRecord;
use kanjo_types::{Hash, RelationId, ResultCode};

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

/// Notes where an operation failed, and returns its code.
fn note(tx: &mut Transaction<'_>, failure: Failure) -> ResultCode {
    tx.writes.relations.violation = Some(failure.violation);
    failure.code
}

/// Returns the latest version of a relation, including pending writes, even if it is dropped.
fn latest_relation<'t>(
    tx: &'t Transaction<'_>,
    relation: RelationId,
) -> Option<&'t RelationRecord> {
    tx.get(RowKey::relation(relation))
}

/// Returns the latest version of a relation, including pending writes, unless it is dropped.
fn current_relation<'t>(
    tx: &'t Transaction<'_>,
    relation: RelationId,
) -> Result<&'t RelationRecord, ResultCode> {
    let record = latest_relation(tx, relation).filter(|record| !record.dropped);
    record.ok_or(ResultCode::NoSuchRelation)
}

/// Returns the hash of a relation's record before this transaction, or zero if it was absent or
/// dropped, or if this transaction has published it.
fn relation_before(tx: &Transaction<'_>, relation: RelationId) -> Hash {
    let is_published = tx.writes.relations.published.contains(&relation);
    let found =
        tx.committed().recorded_relation(relation).filter(|(of, _)| !of.dropped && !is_published);
    found.map_or(Hash::ZERO, |(_, row)| row.hash())
}

/// Fails if the relation's latest rows or definition may yet be undone by another's lease.
fn check_unlocked(tx: &Transaction<'_>, record: &RelationRecord) -> Result<(), ResultCode> {
    let own = tx.writes.relations.lease;
    let lease = record.lease.as_deref().filter(|lease| lease.state != LeaseState::Published);
    if lease.is_some_and(|lease| Some(lease.id) != own) {
        Err(ResultCode::TableLocked)
    } else {
        Ok(())
    }
}

/// Checks what spans rows or relations, and sorts the written rows for commit. On failure
/// returns the code and the index of the operation responsible.
pub(crate) fn finish_relations(tx: &mut Transaction<'_>) -> Result<(), (ResultCode, u32)> {
    match check_definitions(tx).and_then(|()| check_constraints(tx)) {
        Ok(links) => {
            tx.writes.relations.links = links;
            tx.order_rows();
            Ok(())
        }
        Err(Failure { code, mut violation, row }) => {
            let writes = &mut tx.writes.relations;
            let origin = row.and_then(|row| writes.rows.get(&row)).copied();
            violation.change = origin.map(|origin| origin.change);
            let defining = writes.relations.get(&violation.relation).copied();
            writes.violation = Some(violation);
            Err((code, origin.map(|origin| origin.operation).or(defining).unwrap_or(0)))
        }
    }
}

/// Returns the latest version of a row, including pending writes, unless it is deleted.
fn current_row<'t>(tx: &'t Transaction<'_>, key: RowKey) -> Option<&'t RowRecord> {
    tx.auxiliary_record(Table::Rows, key).and_then(live)
}
