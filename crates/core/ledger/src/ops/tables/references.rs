//! Checks of the relations that a transaction defined, as they are at its end: names are unique,
//! and every foreign key has a key to reference.

use super::{Failure, possible_rows, working_kind, working_rows};
use crate::execute::OperationResult;
use crate::execute::work::CONSTRAINT_KEY;
use crate::ledger::Ledger;
use kanjo_types::RelationId;
use kanjo_types::outcome::ResultCode;
use kanjo_types::relation::{Constraint, Definition, ForeignKey, RelationKind, RelationRecord};
use std::collections::BTreeSet;

/// A foreign key to some table, and the table that has it.
pub(super) struct Dependent<'a> {
    pub table: &'a RelationRecord,
    pub constraint: &'a Constraint,
    pub key: &'a ForeignKey,
    /// The referenced columns.
    pub target: &'a [u16],
}

impl Ledger {
    pub(super) fn check_definitions(&self) -> Result<(), Failure> {
        let mut names = BTreeSet::new();
        for number in self.write_set.relations.relations.keys() {
            let Some(record) = self.latest_relation(*number) else { continue };
            let failure = |code| Failure::new(code, *number);
            if !record.dropped
                && (!names.insert((&record.schema, &record.name)) || self.is_name_taken(record))
            {
                return Err(failure(ResultCode::RelationExists));
            }
            if self.recorded_relation(*number).and_then(|(old, _)| working_kind(old))
                == working_kind(record)
            {
                continue;
            }
            if let Some(definition) = working_rows(record) {
                for (constraint, key) in definition.foreign_keys() {
                    let checked = self.check_target(definition, key);
                    checked.map_err(|code| failure(code).constraint(&constraint.name))?;
                }
            }
            for Dependent { table, key, .. } in self.dependents(*number).map_err(failure)? {
                self.check_unlocked(table).map_err(failure)?;
                let checked = working_rows(table).map_or(Ok(()), |of| self.check_target(of, key));
                // The foreign key of a new table is at fault itself.
                let is_new = self.recorded_relation(table.number).is_none();
                checked.map_err(|code| {
                    failure(if is_new { code } else { ResultCode::RelationInUse })
                })?;
            }
        }
        Ok(())
    }

    /// Returns whether a relation that this transaction did not define has the same name.
    fn is_name_taken(&self, record: &RelationRecord) -> bool {
        let holder = self.relation_index.names.get(&(record.schema.clone(), record.name.clone()));
        holder.is_some_and(|holder| !self.write_set.relations.relations.contains_key(holder))
    }

    /// Returns the foreign keys to table `number`, including pending writes. For a table that
    /// another lease has locked, they are those of both its definitions.
    pub(super) fn dependents(&self, number: RelationId) -> Result<Vec<Dependent<'_>>, ResultCode> {
        let pairs = (number, RelationId(0))..=(number, RelationId(u32::MAX));
        let recorded = self.relation_index.references.range(pairs.clone());
        let pairs = recorded.chain(self.write_set.relations.references.range(pairs));
        let tables: BTreeSet<RelationId> = pairs.map(|(_, table)| *table).collect();
        self.write_set.work.charge(CONSTRAINT_KEY * tables.len())?;
        let mut found = Vec::new();
        for table in tables.into_iter().filter_map(|table| self.latest_relation(table)) {
            let definitions: Vec<&Definition> = match self.check_unlocked(table) {
                Ok(()) => working_rows(table).into_iter().collect(),
                Err(_) => possible_rows(table).collect(),
            };
            for (constraint, key) in definitions.into_iter().flat_map(Definition::foreign_keys) {
                let target = key.rows().filter(|(target, _)| *target == number);
                found.extend(target.map(|(_, target)| Dependent {
                    table,
                    constraint,
                    key,
                    target,
                }));
            }
        }
        self.write_set.work.charge(CONSTRAINT_KEY * found.len())?;
        Ok(found)
    }

    /// Checks that a foreign key references the row key or a unique key, with compatible types.
    fn check_target(&self, definition: &Definition, key: &ForeignKey) -> OperationResult {
        let Some((target, to)) = key.rows() else { return Ok(()) };
        let record = self.latest_relation(target).ok_or(ResultCode::NoSuchRelation)?;
        self.check_unlocked(record)?;
        let RelationKind::Table(of_target) =
            working_kind(record).ok_or(ResultCode::NoSuchRelation)?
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
}
