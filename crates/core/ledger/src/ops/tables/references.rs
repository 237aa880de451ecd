//! Checks of the relations that a transaction defined, as they are at its end: names are unique
//! and permitted, and every foreign key has a key to reference.

use crate::ops::tables::{Failure, check_unlocked, latest_relation};
use crate::state::relations::{possible_rows, working_kind, working_rows};
use crate::transaction::{OperationResult, Transaction};
use crate::work::CONSTRAINT_KEY;
use kanjo_types::RelationId;
use kanjo_types::outcome::ResultCode;
use kanjo_types::relation::{
    ACL_SCHEMA, Constraint, Definition, ForeignKey, RelationKind, RelationRecord, is_builtin_schema,
};
use std::collections::BTreeSet;

/// A foreign key to some table, and the table that has it.
pub(super) struct Dependent<'a> {
    pub table: &'a RelationRecord,
    pub constraint: &'a Constraint,
    pub key: &'a ForeignKey,
    /// The referenced columns.
    pub target: &'a [u16],
}

pub(super) fn check_definitions(tx: &Transaction<'_>) -> Result<(), Failure> {
    let mut names = BTreeSet::new();
    for number in tx.writes.relations.relations.keys() {
        let Some(record) = latest_relation(tx, *number) else { continue };
        let failure = |code| Failure::new(code, *number);
        if is_builtin_schema(&record.schema)
            || record.schema == ACL_SCHEMA && !tx.settings().is_operator(&tx.author())
        {
            return Err(failure(ResultCode::NotPermitted));
        }
        if !record.dropped
            && (!names.insert((&record.schema, &record.name)) || is_name_taken(tx, record))
        {
            return Err(failure(ResultCode::RelationExists));
        }
        if tx.committed().recorded_relation(*number).and_then(|(old, _)| working_kind(old))
            == working_kind(record)
        {
            continue;
        }
        if let Some(definition) = working_rows(record) {
            for (constraint, key) in definition.foreign_keys() {
                let checked = check_target(tx, definition, key);
                checked.map_err(|code| failure(code).constraint(&constraint.name))?;
            }
        }
        for Dependent { table, key, .. } in dependents_of(tx, *number).map_err(failure)? {
            check_unlocked(tx, table).map_err(failure)?;
            let checked = working_rows(table).map_or(Ok(()), |of| check_target(tx, of, key));
            // The foreign key of a new table is at fault itself.
            let is_new = tx.committed().recorded_relation(table.number).is_none();
            checked
                .map_err(|code| failure(if is_new { code } else { ResultCode::RelationInUse }))?;
        }
    }
    Ok(())
}

/// Returns whether a relation that this transaction did not define has the same name.
fn is_name_taken(tx: &Transaction<'_>, record: &RelationRecord) -> bool {
    let holder =
        tx.committed().relation_index().names.get(&(record.schema.clone(), record.name.clone()));
    holder.is_some_and(|holder| !tx.writes.relations.relations.contains_key(holder))
}

/// Returns the foreign keys to table `number`, including pending writes. For a table that
/// another lease has locked, they are those of both its definitions.
pub(super) fn dependents_of<'t>(
    tx: &'t Transaction<'_>,
    number: RelationId,
) -> Result<Vec<Dependent<'t>>, ResultCode> {
    let pairs = (number, RelationId(0))..=(number, RelationId(u32::MAX));
    let recorded = tx.committed().relation_index().references.range(pairs.clone());
    let pairs = recorded.chain(tx.writes.relations.references.range(pairs));
    let tables: BTreeSet<RelationId> = pairs.map(|(_, table)| *table).collect();
    tx.charge_work(CONSTRAINT_KEY * tables.len())?;
    let mut found = Vec::new();
    for table in tables.into_iter().filter_map(|table| latest_relation(tx, table)) {
        let definitions: Vec<&Definition> = match check_unlocked(tx, table) {
            Ok(()) => working_rows(table).into_iter().collect(),
            Err(_) => possible_rows(table).collect(),
        };
        for (constraint, key) in definitions.into_iter().flat_map(Definition::foreign_keys) {
            let target = key.rows().filter(|(target, _)| *target == number);
            found.extend(target.map(|(_, target)| Dependent { table, constraint, key, target }));
        }
    }
    tx.charge_work(CONSTRAINT_KEY * found.len())?;
    Ok(found)
}

/// Checks that a foreign key references the row key or a unique key, with compatible types.
fn check_target(
    tx: &Transaction<'_>,
    definition: &Definition,
    key: &ForeignKey,
) -> OperationResult {
    let Some((target, to)) = key.rows() else { return Ok(()) };
    let record = latest_relation(tx, target).ok_or(ResultCode::NoSuchRelation)?;
    check_unlocked(tx, record)?;
    let RelationKind::Table(of_target) = working_kind(record).ok_or(ResultCode::NoSuchRelation)?
    else {
        return Err(ResultCode::NotATable);
    };
    let types_fit = key.columns.iter().zip(to).all(|(from, to)| {
        let columns = definition.column(*from).zip(of_target.column(*to));
        columns.is_some_and(|(from, to)| {
            from.is_array == to.is_array && from.kind.compares_with(to.kind)
        })
    });
    let is_key = of_target.key == to || of_target.unique_over(to).is_some();
    if types_fit && is_key { Ok(()) } else { Err(ResultCode::BadDefinition) }
}
