//! DML: inserting, updating and deleting rows of user-defined tables.
//!
//! Checks run in this order: the relation exists and has rows; the signers have the right for each
//! kind of change; it has no lease; the definition is the one that the changes were planned
//! against. Then, for each change: the row has the expected version; the row size; types and NOT
//! NULL by column; CHECK by constraint; and for an insert, that its key is free.

use crate::ops::tables::{
    Failure, current_relation, current_row, latest_relation, note, relation_before,
};
use crate::state::relations::{working_kind, working_rows};
use crate::state::table::Row as _;
use crate::transaction::relations::Origin;
use crate::transaction::{OperationResult, Transaction};
use kanjo_expression::{WorkBudget, holds};
use kanjo_types::carry::CarriedRow;
use kanjo_types::outcome::ResultCode;
use kanjo_types::record::auxiliary::Links;
use kanjo_types::record::{Record, RowKey, Table};
use kanjo_types::relation::{
    Definition, RIGHT_DELETE, RIGHT_INSERT, RIGHT_UPDATE, RelationKind, RelationRecord, Rule,
    Sequence,
};
use kanjo_types::row::{ROW_BYTES_MAX, ReplacedRow, RowChange, RowOrigin, RowRecord, Value};
use kanjo_types::{Hash, RelationId, codec};

fn right_for(change: &RowChange) -> u8 {
    match change {
        RowChange::Insert { .. } => RIGHT_INSERT,
        RowChange::Update { .. } => RIGHT_UPDATE,
        RowChange::Delete { .. } => RIGHT_DELETE,
    }
}

/// Returns whether a signer has a right on a relation.
pub(super) fn permits(tx: &Transaction<'_>, record: &RelationRecord, right: u8) -> bool {
    tx.signers().any(|signer| record.permits(&signer, right))
}

pub(crate) fn write_table(
    tx: &mut Transaction<'_>,
    relation: RelationId,
    definition: Hash,
    changes: &[RowChange],
) -> OperationResult {
    let checked = current_relation(tx, relation).and_then(|record| {
        check_rights(tx, record, changes)?;
        match record.lease {
            Some(_) => Err(ResultCode::TableLocked),
            None if relation_before(tx, relation) != definition => {
                Err(ResultCode::DefinitionChanged)
            }
            None => Ok(()),
        }
    });
    checked.map_err(|code| note(tx, Failure::new(code, relation)))?;
    write_rows(tx, relation, changes)
}

/// Inserts rows that another ledger had, each in the name of its writer.
pub(crate) fn carry_rows(
    tx: &mut Transaction<'_>,
    relation: RelationId,
    rows: &[CarriedRow],
) -> OperationResult {
    current_relation(tx, relation)?;
    tx.writes.relations.may_dangle = true;
    rows.iter().try_for_each(|CarriedRow { writer, values }| {
        tx.check_users_known(&[*writer])?;
        let insert = [RowChange::Insert { values: values.clone() }];
        tx.on_behalf_of(*writer, |tx| write_rows(tx, relation, &insert))
    })
}

/// Adds the row versions that the changes produce to the write set.
pub(super) fn write_rows(
    tx: &mut Transaction<'_>,
    relation: RelationId,
    changes: &[RowChange],
) -> OperationResult {
    for (change, number) in changes.iter().zip(0u32..) {
        let row = new_row_version(tx, relation, change).map_err(|mut failure| {
            failure.violation.change = Some(number);
            note(tx, failure)
        })?;
        let origin = Origin { operation: tx.operation(), change: number };
        tx.writes.relations.rows.insert(row.key, origin);
        tx.put(row);
        tx.check_limits()?;
    }
    Ok(())
}

pub(super) fn check_rights(
    tx: &Transaction<'_>,
    record: &RelationRecord,
    changes: &[RowChange],
) -> OperationResult {
    let is_permitted = match working_kind(record) {
        Some(RelationKind::Table(_)) => {
            let needed = changes.iter().fold(0, |all, change| all | right_for(change));
            let mut rights = [RIGHT_INSERT, RIGHT_UPDATE, RIGHT_DELETE].into_iter();
            rights.all(|right| needed & right == 0 || permits(tx, record, right))
        }
        Some(RelationKind::Sequence(sequence)) => {
            permits(tx, record, RIGHT_UPDATE) || may_advance(tx, record, sequence, changes)
        }
        _ => return Err(ResultCode::NotATable),
    };
    if is_permitted { Ok(()) } else { Err(ResultCode::NotPermitted) }
}

/// Returns whether the changes only advance a sequence, for a signer who may insert into it or
/// into the table that owns it.
fn may_advance(
    tx: &Transaction<'_>,
    record: &RelationRecord,
    sequence: &Sequence,
    changes: &[RowChange],
) -> bool {
    let ([RowChange::Insert { values }] | [RowChange::Update { values, .. }]) = changes else {
        return false;
    };
    let position = |values| {
        let counter = sequence.counter(values);
        (
            i128::from(counter.last_value) * i128::from(sequence.increment.signum()),
            counter.is_called,
        )
    };
    let old = current_row(tx, Sequence::counter_key(record.number));
    let is_forward = position(Some(values)) >= position(old.and_then(|row| row.values.as_deref()));
    let table = sequence.owned_by.and_then(|owner| current_relation(tx, owner.relation).ok());
    let may_insert = table.into_iter().chain([record]).any(|of| permits(tx, of, RIGHT_INSERT));
    may_insert && (is_forward || sequence.cycle)
}

/// Validates a change and returns the row version that it produces.
fn new_row_version(
    tx: &Transaction<'_>,
    relation: RelationId,
    change: &RowChange,
) -> Result<RowRecord, Failure> {
    let failure = |code| Failure::new(code, relation);
    let record = latest_relation(tx, relation).ok_or(failure(ResultCode::NoSuchRelation))?;
    let definition = working_rows(record).ok_or(failure(ResultCode::NotATable))?;
    let validate = |values| validate_new_row(relation, definition, values, tx.work());
    let (key, values) = match change {
        RowChange::Insert { values } => {
            let key = validate(values)?;
            if current_row(tx, key).is_some() {
                return Err(failure(ResultCode::RowExists));
            }
            (key, Some(values.clone()))
        }
        RowChange::Update { key, expected, values } => {
            check_expected(tx, relation, *key, *expected).map_err(failure)?;
            if validate(values)? != *key {
                return Err(failure(ResultCode::KeyChanged));
            }
            (*key, Some(values.clone()))
        }
        RowChange::Delete { key, expected } => {
            check_expected(tx, relation, *key, *expected).map_err(failure)?;
            (*key, None)
        }
    };
    let origin = origin_of(tx, record, key).map_err(failure)?;
    let (links, references) = (Links::default(), Vec::new());
    Ok(RowRecord { relation, key, links, writer: tx.author(), values, references, origin })
}

/// Returns the origin of a row's next version. Fails if the row is already staged.
fn origin_of(
    tx: &Transaction<'_>,
    table: &RelationRecord,
    key: RowKey,
) -> Result<RowOrigin, ResultCode> {
    let Some(lease) = table.open_lease() else { return Ok(RowOrigin::Direct) };
    let replaced = match tx.auxiliary_record(Table::Rows, key) {
        Some(Record::Row(old)) if old.is_unpublished(table) => {
            return Err(ResultCode::RowChanged);
        }
        Some(Record::Row(old)) => old.values.clone().map(|values| {
            Box::new(ReplacedRow { writer: old.writer, values, references: old.references.clone() })
        }),
        _ => None,
    };
    Ok(RowOrigin::Staged { tag: lease.tag, replaced })
}

/// Checks that the row exists and that its version before this transaction is the one that the
/// author read.
fn check_expected(
    tx: &Transaction<'_>,
    relation: RelationId,
    key: RowKey,
    expected: Hash,
) -> OperationResult {
    let exists = current_row(tx, key).is_some_and(|row| row.relation == relation);
    let before = tx.committed().row_before(key).map_or(Hash::ZERO, |row| row.hash());
    if exists && before == expected { Ok(()) } else { Err(ResultCode::RowChanged) }
}

/// Checks the values of a change, and returns the row's key.
fn validate_new_row(
    relation: RelationId,
    definition: &Definition,
    values: &[Value],
    work: &WorkBudget,
) -> Result<RowKey, Failure> {
    let mut cells = definition.columns.iter().zip(values);
    if values.len() != definition.columns.len()
        || cells.any(|(of, value)| of.is_dropped() && !value.is_null())
    {
        return Err(Failure::new(ResultCode::WrongType, relation));
    }
    if values.iter().map(codec::length).sum::<usize>() > ROW_BYTES_MAX {
        return Err(Failure::new(ResultCode::RowTooLarge, relation));
    }
    validate_row(relation, definition, values, work)
}

/// Checks types, NOT NULL and CHECK constraints, and returns the row's key.
pub(super) fn validate_row(
    relation: RelationId,
    definition: &Definition,
    values: &[Value],
    work: &WorkBudget,
) -> Result<RowKey, Failure> {
    let failure = |code| Failure::new(code, relation);
    for (position, column) in (0u16..).zip(&definition.columns) {
        let value = definition.value(values, position);
        work.charge(1 + value.variable_bytes() / 8).map_err(failure)?;
        let checked = match value {
            _ if column.is_dropped() => Ok(()),
            Value::Null if definition.key.contains(&position) => Err(ResultCode::NullValue),
            _ => column.check_value(value),
        };
        checked.map_err(|code| {
            let mut failure = failure(code);
            failure.violation.column = Some(column.name.clone());
            failure
        })?;
    }
    let key = definition.row_key(relation, values).ok_or(failure(ResultCode::RowTooLarge))?;
    for constraint in &definition.constraints {
        let Rule::Check { expression, .. } = &constraint.rule else { continue };
        let violated = |code| failure(code).constraint(&constraint.name);
        if !holds(expression, definition, values, work).map_err(violated)? {
            return Err(violated(ResultCode::CheckFailed));
        }
    }
    Ok(key)
}
