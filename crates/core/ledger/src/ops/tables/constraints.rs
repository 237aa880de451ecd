//! Deferred constraint checks at the end of a transaction that changed user-defined tables. Unique
//! and foreign keys are checked for the written rows, and new constraints for all rows.
//!
//! Checks run in this order: unique constraints, new CHECK constraints, targets of foreign keys,
//! and rows that are still referenced. Within each, the order is by table, constraint (as defined)
//! and key.

use super::index::{KeyBytes, constraint_key, key_bytes, key_of};
use super::write::check_constraint;
use super::{LinkTarget, Origin, Violation, foreign_keys, live};
use crate::execute::work::{self, CONSTRAINT_KEY, ROW_SCANNED};
use crate::ledger::Ledger;
use kanjo_types::RelationId;
use kanjo_types::outcome::ResultCode;
use kanjo_types::record::RowKey;
use kanjo_types::relation::{CHECKED_ROWS_MAX, Constraint, Definition, ForeignKeyTarget};
use kanjo_types::row::{RowRecord, Value, relation_of_key, row_key};
use std::collections::{BTreeMap, BTreeSet};

/// A failure: its code, its location, and the written row that caused it (`None` if a new
/// constraint did).
type ConstraintFailure = (ResultCode, Violation, Option<RowKey>);

/// Checks the constraints against the rows as they are at the end of the transaction.
struct ConstraintChecker<'a> {
    ledger: &'a Ledger,
    /// The tables whose rows or constraints changed, each with the keys of its written rows.
    written: BTreeMap<RelationId, BTreeSet<RowKey>>,
    /// All live rows of the tables that have new constraints.
    all: BTreeMap<RelationId, Vec<&'a RowRecord>>,
    /// The unique keys of the written rows, or of all rows for a new constraint.
    keys: BTreeMap<(RelationId, &'a str), BTreeMap<KeyBytes, RowKey>>,
}

fn values_of(row: &RowRecord) -> &[Value] {
    row.values.as_deref().unwrap_or_default()
}

impl Ledger {
    /// Checks the deferred constraints, resolves foreign keys, and sorts the written rows for
    /// commit. On failure returns the code and the index of the operation responsible.
    pub(crate) fn finish_relations(&mut self) -> Result<(), (ResultCode, u32)> {
        let read = self.count_rows_for_new_constraints()?;
        let found = ConstraintChecker::new(self).and_then(|mut checker| checker.check());
        match found {
            Ok(links) => {
                self.write_set.relations.read = read;
                self.write_set.relations.links = links;
                if !self.write_set.relations.constraints.is_empty() {
                    let rows = self.write_set.relations.rows.keys().copied();
                    self.relation_index.changing = rows.collect();
                }
                self.order_rows();
                Ok(())
            }
            Err((code, mut violation, row)) => {
                let writes = &mut self.write_set.relations;
                let origin = row.and_then(|row| writes.rows.get(&row)).copied();
                let name = violation.constraint.clone().unwrap_or_default();
                let by_constraint = writes.constraints.get(&(violation.relation, name)).copied();
                let operation = match (origin, by_constraint) {
                    (Some(Origin { operation, change }), _) => {
                        violation.change = Some(change);
                        operation
                    }
                    (None, operation) => operation.unwrap_or(0),
                };
                writes.violation = Some(violation);
                Err((code, operation))
            }
        }
    }

    /// Counts the rows that the new constraints must be checked against, and enforces the limits on
    /// them.
    fn count_rows_for_new_constraints(&self) -> Result<usize, (ResultCode, u32)> {
        let mut read = self.write_set.relations.read;
        for ((relation, _), operation) in &self.write_set.relations.constraints {
            let limit = CHECKED_ROWS_MAX + 1;
            // The price covers deleted rows too, and the scans that check and index the others.
            let work = &self.write_set.work;
            let rows = self.rows_of(*relation).take_while(|_| work.charge(2 * ROW_SCANNED).is_ok());
            let rows = rows.filter(|row| live(&row.record).is_some()).take(limit).count();
            work.check().map_err(|code| (code, *operation))?;
            read = read.saturating_add(rows);
            if rows == limit {
                return Err((ResultCode::LimitExceeded, *operation));
            }
            if read > super::READ_ROWS_MAX {
                return Err((ResultCode::WorkLimit, *operation));
            }
        }
        Ok(read)
    }
}

impl<'a> ConstraintChecker<'a> {
    fn new(ledger: &'a Ledger) -> Result<Self, ConstraintFailure> {
        let writes = &ledger.write_set.relations;
        let mut written: BTreeMap<RelationId, BTreeSet<RowKey>> = BTreeMap::new();
        for key in writes.rows.keys() {
            written.entry(relation_of_key(*key)).or_default().insert(*key);
        }
        for (relation, _) in writes.constraints.keys() {
            written.entry(*relation).or_default();
        }
        written.retain(|relation, _| ledger.current_table(*relation).is_some());
        let mut checker = Self { ledger, written, all: BTreeMap::new(), keys: BTreeMap::new() };
        let new: BTreeSet<RelationId> = writes.constraints.keys().map(|(of, _)| *of).collect();
        for relation in new {
            let rows = checker.rows_at_end(relation);
            checker.all.insert(relation, rows);
        }
        Ok(checker)
    }

    /// Returns all live rows of a table in ascending key order.
    fn rows_at_end(&self, relation: RelationId) -> Vec<&'a RowRecord> {
        let recorded = self.ledger.rows_of(relation).filter_map(|row| live(&row.record));
        let written = self.written.get(&relation);
        let is_written = |key: &RowKey| written.is_some_and(|keys| keys.contains(key));
        let mut rows: Vec<_> = recorded.filter(|row| !is_written(&row.key)).collect();
        rows.extend(self.written_rows(relation));
        rows.sort_unstable_by_key(|row| row.key);
        rows
    }

    fn written_rows(&self, relation: RelationId) -> Vec<&'a RowRecord> {
        let keys = self.written.get(&relation).into_iter().flatten();
        keys.filter_map(|key| self.ledger.current_row(*key)).collect()
    }

    /// Returns `true` if this transaction added the constraint. The index then has no entry for it,
    /// or has one for an older constraint of the same name.
    fn is_new(&self, relation: RelationId, constraint: &str) -> bool {
        let key = (relation, constraint.to_owned());
        self.ledger.write_set.relations.constraints.contains_key(&key)
    }

    /// Charges for checking and indexing one row for a constraint over `columns`.
    fn charge_key(
        &self,
        (relation, name): (RelationId, &str),
        (definition, columns): (&Definition, &[u16]),
        row: &RowRecord,
    ) -> Result<(), ConstraintFailure> {
        let key = work::of_key(definition.values(values_of(row), columns));
        let charged = self.ledger.write_set.work.charge(CONSTRAINT_KEY + key);
        charged
            .map_err(|code| (code, Violation::constraint(relation, name), self.if_written(row.key)))
    }

    fn check(&mut self) -> Result<BTreeMap<RowKey, Vec<LinkTarget>>, ConstraintFailure> {
        let work = &self.ledger.write_set.work;
        let tables: Vec<(RelationId, &'a Definition)> = self
            .written
            .keys()
            .filter_map(|number| Some((*number, self.ledger.current_table(*number)?)))
            .collect();
        for (relation, definition) in &tables {
            for constraint in &definition.constraints {
                self.check_unique(*relation, definition, constraint)?;
            }
        }
        for (relation, definition) in &tables {
            for constraint in &definition.constraints {
                let is_check = matches!(constraint, Constraint::Check { .. });
                if is_check && self.is_new(*relation, constraint.name()) {
                    for row in self.rows_to_check(*relation, constraint) {
                        check_constraint(*relation, definition, constraint, values_of(row), work)
                            .map_err(|(code, violation)| (code, violation, self.if_written(row.key)))?;
                    }
                }
            }
        }
        let mut links: BTreeMap<RowKey, Vec<LinkTarget>> = BTreeMap::new();
        for (relation, definition) in &tables {
            for constraint in &definition.constraints {
                self.check_targets(*relation, definition, constraint, &mut links)?;
            }
        }
        for (relation, definition) in &tables {
            self.check_referencing(*relation, definition)?;
        }
        Ok(links)
    }

    fn if_written(&self, row: RowKey) -> Option<RowKey> {
        Some(row).filter(|row| self.ledger.write_set.relations.rows.contains_key(row))
    }

    /// Returns the rows to check a constraint against: all rows if it is new, otherwise the written
    /// ones.
    fn rows_to_check(&self, relation: RelationId, constraint: &Constraint) -> Vec<&'a RowRecord> {
        match self.all.get(&relation) {
            Some(all) if self.is_new(relation, constraint.name()) => all.clone(),
            _ => self.written_rows(relation),
        }
    }

    fn check_unique(
        &mut self,
        relation: RelationId,
        definition: &'a Definition,
        constraint: &'a Constraint,
    ) -> Result<(), ConstraintFailure> {
        let Constraint::Unique { name, columns, .. } = constraint else { return Ok(()) };
        let mut keys: BTreeMap<KeyBytes, RowKey> = BTreeMap::new();
        let is_new = self.is_new(relation, name);
        let written = self.written.get(&relation);
        for row in self.rows_to_check(relation, constraint) {
            self.charge_key((relation, name), (definition, columns), row)?;
            let Some(key) = constraint_key(definition, constraint, values_of(row)) else {
                continue;
            };
            let recorded =
                if is_new { None } else { self.ledger.relation_index.unique(relation, name, &key) };
            let recorded =
                recorded.filter(|other| !written.is_some_and(|keys| keys.contains(other)));
            if recorded.is_some() || keys.insert(key, row.key).is_some() {
                let violation = Violation::constraint(relation, name);
                return Err((ResultCode::NotUnique, violation, self.if_written(row.key)));
            }
        }
        self.keys.insert((relation, name), keys);
        Ok(())
    }

    /// Finds the row that has `values` in the key `columns` at the end of the transaction.
    fn find(&self, relation: RelationId, columns: &[u16], values: &[&Value]) -> Option<RowKey> {
        let definition = self.ledger.current_table(relation)?;
        if definition.primary == columns {
            let key = row_key(relation, values.iter().copied())?;
            return self.ledger.current_row(key).map(|row| row.key);
        }
        let constraint = definition.unique_over(columns)?;
        let bytes = key_bytes(values);
        let written = self.keys.get(&(relation, constraint.name()));
        if let Some(row) = written.and_then(|keys| keys.get(&bytes)) {
            return Some(*row);
        }
        if self.is_new(relation, constraint.name()) {
            return None;
        }
        let recorded = self.ledger.relation_index.unique(relation, constraint.name(), &bytes);
        let keys = self.written.get(&relation);
        recorded.filter(|row| !keys.is_some_and(|keys| keys.contains(row)))
    }

    fn check_targets(
        &self,
        relation: RelationId,
        definition: &Definition,
        constraint: &Constraint,
        links: &mut BTreeMap<RowKey, Vec<LinkTarget>>,
    ) -> Result<(), ConstraintFailure> {
        let Constraint::Foreign { name, columns, target, .. } = constraint else { return Ok(()) };
        for row in self.rows_to_check(relation, constraint) {
            self.charge_key((relation, name), (definition, columns), row)?;
            let values: Vec<&Value> = definition.values(values_of(row), columns).collect();
            let link = if values.iter().any(|value| value.is_null()) {
                Some(LinkTarget::Null)
            } else {
                match (target, &values[..]) {
                    (ForeignKeyTarget::Rows { relation, columns }, _) => self
                        .find(*relation, columns, &values)
                        .map(|key| LinkTarget::Auxiliary(kanjo_types::Table::Rows, key)),
                    (ForeignKeyTarget::Ledger(table), [value]) => {
                        self.ledger.ledger_row(*table, value)
                    }
                    (ForeignKeyTarget::Ledger(_), _) => None,
                }
            };
            let written = self.if_written(row.key);
            let missing = || {
                (ResultCode::ForeignKeyViolation, Violation::constraint(relation, name), written)
            };
            let link = link.ok_or_else(missing)?;
            if written.is_some() {
                links.entry(row.key).or_default().push(link);
            }
        }
        Ok(())
    }

    /// Checks that no foreign key still references a row that was deleted or whose key changed.
    fn check_referencing(
        &self,
        relation: RelationId,
        definition: &Definition,
    ) -> Result<(), ConstraintFailure> {
        let others = self.ledger.referencing_tables(relation);
        for other in others.map_err(|code| (code, Violation::of(relation), None))? {
            let Some(of_other) = self.ledger.current_table(other) else { continue };
            let recorded = foreign_keys(of_other, relation);
            for (name, _, columns) in recorded.filter(|(name, ..)| !self.is_new(other, name)) {
                self.check_referenced((relation, definition), columns, other, name)?;
            }
        }
        Ok(())
    }

    fn check_referenced(
        &self,
        (relation, definition): (RelationId, &Definition),
        columns: &[u16],
        other: RelationId,
        name: &str,
    ) -> Result<(), ConstraintFailure> {
        let written_there = self.written.get(&other);
        for row in self.written.get(&relation).into_iter().flatten() {
            let charged = self.ledger.write_set.work.charge(ROW_SCANNED);
            charged.map_err(|code| (code, Violation::constraint(other, name), Some(*row)))?;
            let before = self.ledger.row_before(*row).and_then(|row| live(&row.record));
            let Some(before) = before else { continue };
            self.charge_key((other, name), (definition, columns), before)?;
            let Some(key) = key_of(definition, values_of(before), columns, false) else { continue };
            let values: Vec<&Value> = definition.values(values_of(before), columns).collect();
            if self.find(relation, columns, &values).is_some() {
                continue;
            }
            let mut referencing = self.ledger.relation_index.referencing(other, name, &key);
            // Referencing rows that were also written are checked with their new values instead.
            if referencing.any(|row| !written_there.is_some_and(|keys| keys.contains(&row))) {
                let violation = Violation::constraint(other, name);
                return Err((ResultCode::StillReferenced, violation, Some(*row)));
            }
        }
        Ok(())
    }
}
