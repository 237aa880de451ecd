//! DML: inserting, updating and deleting rows of user-defined tables.
//!
//! Checks run in this order: the relation exists and is a table; the signers have the right for
//! each kind of change; the definition is the one that the changes were planned against. Then, for
//! each change: the row has the expected version; types and NOT NULL by column; the row size; CHECK
//! by constraint; and for an insert, that its key is free.

use super::{Origin, Violation, ViolationResult, live};
use crate::execute::OperationResult;
use crate::execute::context::ExecutionContext;
use crate::execute::work::{self, ROW_SCANNED, WorkBudget};
use crate::ledger::Ledger;
use crate::ops::tables::expression::holds;
use crate::state::table::Row as _;
use kanjo_types::outcome::ResultCode;
use kanjo_types::record::auxiliary::Links;
use kanjo_types::record::{Record, RowKey};
use kanjo_types::relation::{
    Constraint, Definition, RIGHT_DELETE, RIGHT_INSERT, RIGHT_UPDATE, RelationRecord,
};
use kanjo_types::row::{ROW_BYTES_MAX, RowChange, RowRecord, Value, row_key};
use kanjo_types::{Hash, RelationId, codec};

fn right_for(change: &RowChange) -> u8 {
    match change {
        RowChange::Insert { .. } => RIGHT_INSERT,
        RowChange::Update { .. } => RIGHT_UPDATE,
        RowChange::Delete { .. } => RIGHT_DELETE,
    }
}

impl Ledger {
    pub(crate) fn write(
        &mut self,
        ctx: &ExecutionContext<'_>,
        relation: RelationId,
        definition: Hash,
        changes: &[RowChange],
    ) -> OperationResult {
        self.check_write(ctx, relation, definition, changes).inspect_err(|_| {
            self.write_set.relations.violation = Some(Violation::of(relation));
        })?;
        for (change, number) in changes.iter().zip(0u32..) {
            let row =
                self.new_row_version(ctx, relation, change).map_err(|(code, violation)| {
                    let violation = Violation { change: Some(number), ..violation };
                    self.write_set.relations.violation = Some(violation);
                    code
                })?;
            let origin = Origin { operation: ctx.number, change: number };
            self.write_set.relations.rows.insert(row.key, origin);
            self.stage_auxiliary(Record::Row(Box::new(row)));
            self.check_limits()?;
        }
        Ok(())
    }

    fn check_write(
        &self,
        ctx: &ExecutionContext<'_>,
        relation: RelationId,
        definition: Hash,
        changes: &[RowChange],
    ) -> OperationResult {
        let record = self.current_relation(relation).ok_or(ResultCode::NoSuchRelation)?;
        record.table().ok_or(ResultCode::NotATable)?;
        let needed = changes.iter().fold(0, |all, change| all | right_for(change));
        let rights = [RIGHT_INSERT, RIGHT_UPDATE, RIGHT_DELETE].into_iter();
        let mut missing = rights.filter(|right| {
            needed & right != 0 && !ctx.signers().any(|signer| record.permits(&signer, *right))
        });
        if missing.next().is_some() {
            return Err(ResultCode::NotPermitted);
        }
        if self.relation_before(relation) != definition {
            return Err(ResultCode::DefinitionChanged);
        }
        Ok(())
    }

    /// Validates a change and returns the row version that it produces.
    fn new_row_version(
        &self,
        ctx: &ExecutionContext<'_>,
        relation: RelationId,
        change: &RowChange,
    ) -> ViolationResult<RowRecord> {
        let work = &self.write_set.work;
        let at_table = |code| (code, Violation::of(relation));
        let definition = self.current_relation(relation).and_then(RelationRecord::table);
        let definition = definition.ok_or(at_table(ResultCode::NoSuchRelation))?;
        let version = |key, values| RowRecord {
            relation,
            key,
            links: Links::default(),
            writer: ctx.author,
            values,
            references: Vec::new(),
        };
        match change {
            RowChange::Insert { values } => {
                let key = validate_row(relation, definition, values, work)?;
                if self.current_row(key).is_some() {
                    return Err(at_table(ResultCode::RowExists));
                }
                Ok(version(key, Some(values.clone())))
            }
            RowChange::Update { key, expected, values } => {
                self.check_expected(relation, *key, *expected).map_err(at_table)?;
                self.charge_unindexing(definition, *key).map_err(at_table)?;
                if validate_row(relation, definition, values, work)? != *key {
                    return Err(at_table(ResultCode::KeyChanged));
                }
                Ok(version(*key, Some(values.clone())))
            }
            RowChange::Delete { key, expected } => {
                self.check_expected(relation, *key, *expected).map_err(at_table)?;
                self.charge_unindexing(definition, *key).map_err(at_table)?;
                Ok(version(*key, None))
            }
        }
    }

    /// Charges for removing the recorded version of a row from the indexes, which commit does.
    fn charge_unindexing(&self, definition: &Definition, key: RowKey) -> OperationResult {
        let before = self.row_before(key).and_then(|row| live(&row.record)?.values.as_deref());
        let Some(values) = before else { return Ok(()) };
        definition.constraints.iter().try_for_each(|constraint| match constraint {
            Constraint::Unique { columns, .. } | Constraint::Foreign { columns, .. } => {
                let key = work::of_key(definition.values(values, columns));
                self.write_set.work.charge(ROW_SCANNED + key)
            }
            Constraint::Check { .. } => Ok(()),
        })
    }

    /// Checks that the row exists and that its version before this transaction is the one that the
    /// author read.
    fn check_expected(&self, relation: RelationId, key: RowKey, expected: Hash) -> OperationResult {
        let exists = self.current_row(key).is_some_and(|row| row.relation == relation);
        let before = self.row_before(key).map_or(Hash::ZERO, |row| row.hash());
        if exists && before == expected { Ok(()) } else { Err(ResultCode::RowChanged) }
    }
}

/// Checks types, NOT NULL, size and CHECK constraints, and returns the row's key.
fn validate_row(
    relation: RelationId,
    definition: &Definition,
    values: &[Value],
    work: &WorkBudget,
) -> ViolationResult<RowKey> {
    let at_table = |code| (code, Violation::of(relation));
    if values.len() != definition.columns.len() {
        return Err(at_table(ResultCode::WrongType));
    }
    for ((column, value), position) in definition.columns.iter().zip(values).zip(0u16..) {
        let at_column = |code| {
            (code, Violation { column: Some(column.name.clone()), ..Violation::of(relation) })
        };
        let needed = column.not_null || definition.primary.contains(&position);
        if needed && value.is_null() {
            return Err(at_column(ResultCode::NullValue));
        }
        column.kind.check(value).map_err(at_column)?;
    }
    if values_bytes(values) > ROW_BYTES_MAX {
        return Err(at_table(ResultCode::RowTooLarge));
    }
    let key = row_key(relation, definition.values(values, &definition.primary));
    let key = key.ok_or(at_table(ResultCode::RowTooLarge))?;
    for constraint in &definition.constraints {
        check_constraint(relation, definition, constraint, values, work)?;
    }
    Ok(key)
}

fn values_bytes(values: &[Value]) -> usize {
    values.iter().map(codec::length).sum()
}

/// Checks a row against `constraint` if that is a CHECK constraint.
pub(super) fn check_constraint(
    relation: RelationId,
    definition: &Definition,
    constraint: &Constraint,
    values: &[Value],
    work: &WorkBudget,
) -> ViolationResult<()> {
    let Constraint::Check { name, expression } = constraint else { return Ok(()) };
    let violated = |code| (code, Violation::constraint(relation, name));
    match holds(expression, definition, values, work) {
        Ok(true) => Ok(()),
        Ok(false) => Err(violated(ResultCode::CheckFailed)),
        Err(code) => Err(violated(code)),
    }
}
