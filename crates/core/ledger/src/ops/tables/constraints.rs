//! Constraints that span rows: unique keys and foreign keys.
//!
//! At the end of a transaction they are checked for the written rows, and everything is checked for
//! all rows of a table whose new definition does not admit the old rows. The order is: those rows'
//! types and CHECK constraints, unique keys, targets of foreign keys, and rows that are still
//! referenced; within each, by table, row key and constraint. Under a lease, the same checks run
//! later, in [steps](super::lease).

use crate::ops::tables::links::ledger_row;
use crate::ops::tables::references::{Dependent, dependents_of};
use crate::ops::tables::write::validate_row;
use crate::ops::tables::{Failure, check_unlocked, current_row, latest_relation};
use crate::state::relation_index::{
    KeyBytes, add_indexing_work, index_key, indexed_keys, is_row_key, is_same_index, key_bytes,
    plain_key, unindexed_from,
};
use crate::state::relations::{live, working_rows};
use crate::transaction::Transaction;
use crate::transaction::relations::LinkTarget;
use crate::work::{CONSTRAINT_KEY, ROW_SCANNED};
use kanjo_types::RelationId;
use kanjo_types::outcome::ResultCode;
use kanjo_types::record::{RowKey, Table};
use kanjo_types::relation::{
    CHECKED_ROWS_MAX, Constraint, Definition, ForeignKey, ForeignKeyTarget, UniqueKey,
};
use kanjo_types::row::{RowRecord, Value, relation_of_key, row_key, sort_key};
use std::collections::{BTreeMap, BTreeSet};

/// A table and its working definition.
pub(super) type TableOf<'a> = (RelationId, &'a Definition);

/// Rows by key.
type Entries = BTreeSet<(KeyBytes, RowKey)>;

/// Looks up rows as they are at the end of the transaction.
pub(super) struct Checker<'a> {
    tx: &'a Transaction<'a>,
    /// For each table, the entries that its recorded indexes lack: those of the written rows, or of
    /// all rows if the index is new.
    overlays: BTreeMap<RelationId, Vec<(UniqueKey, Entries)>>,
}

/// The live rows of a table that must be checked.
struct CheckedRows<'a> {
    table: TableOf<'a>,
    rows: Vec<&'a RowRecord>,
    /// Whether these are all rows, rather than the written ones.
    is_all: bool,
}

fn values_of(row: &RowRecord) -> &[Value] {
    row.values.as_deref().unwrap_or_default()
}

/// Checks the constraints, and returns the targets of the written rows' foreign keys.
pub(super) fn check_constraints(
    tx: &Transaction<'_>,
) -> Result<BTreeMap<RowKey, Vec<LinkTarget>>, Failure> {
    let writes = &tx.writes.relations;
    let written = writes.rows.keys().map(|key| relation_of_key(*key));
    let numbers: BTreeSet<RelationId> = written.chain(writes.relations.keys().copied()).collect();
    let mut checker = Checker::new(tx);
    let mut tables = Vec::new();
    for number in numbers {
        tables.extend(checker.prepare(number).map_err(|code| Failure::new(code, number))?);
    }
    let rows = || tables.iter().flat_map(|of| of.rows.iter().map(move |row| (of, *row)));
    let is_staged = writes.lease.is_some();
    if !is_staged {
        rows()
            .filter(|(of, _)| of.is_all)
            .try_for_each(|(of, row)| checker.check_row(of.table, row))?;
        rows().try_for_each(|(of, row)| checker.check_unique(of.table, row))?;
    }
    let mut links = BTreeMap::new();
    for (of, row) in rows() {
        let targets = checker.targets(of.table, row, is_staged || writes.may_dangle)?;
        if !targets.is_empty() && writes.rows.contains_key(&row.key) {
            links.insert(row.key, targets);
        }
    }
    for CheckedRows { table, .. } in tables.iter().filter(|_| !is_staged) {
        let mut replaced = writes
            .rows_of(table.0)
            .filter_map(|key| live(&tx.committed().row_before(key)?.record))
            .peekable();
        if replaced.peek().is_some() {
            let dependents =
                dependents_of(tx, table.0).map_err(|code| Failure::new(code, table.0))?;
            replaced.try_for_each(|old| {
                checker.check_released(*table, &dependents, old.key, values_of(old))
            })?;
        }
    }
    Ok(links)
}

/// Returns whether all rows of a table must be checked at the end of this transaction.
fn needs_scan(tx: &Transaction<'_>, (number, definition): TableOf<'_>) -> bool {
    let writes = &tx.writes.relations;
    let old = tx.committed().recorded_relation(number).and_then(|(old, _)| working_rows(old));
    let is_defined = writes.lease.is_none() && writes.relations.contains_key(&number);
    is_defined
        && (writes.rescanned.contains(&number)
            || old.is_some_and(|old| !definition.admits_rows_of(old)))
}

impl<'a> Checker<'a> {
    pub(super) fn new(tx: &'a Transaction<'a>) -> Self {
        Self { tx, overlays: BTreeMap::new() }
    }

    /// Collects the rows of a table to check, indexes them, and charges for what commit will do to
    /// the recorded indexes.
    fn prepare(&mut self, number: RelationId) -> Result<Option<CheckedRows<'a>>, ResultCode> {
        let (tx, writes, work) = (self.tx, &self.tx.writes.relations, self.tx.work());
        let Some(record) = latest_relation(tx, number) else { return Ok(None) };
        let Some(definition) = working_rows(record) else { return Ok(None) };
        let mut rows: Vec<&RowRecord> =
            writes.rows_of(number).filter_map(|key| current_row(tx, key)).collect();
        let is_all = needs_scan(tx, (number, definition));
        if is_all {
            let count = tx.committed().rows_of(number).take(CHECKED_ROWS_MAX + 1).count();
            work.charge(ROW_SCANNED * count)?;
            if count > CHECKED_ROWS_MAX {
                return Err(ResultCode::WorkLimit);
            }
            let recorded = tx.committed().rows_of(number).filter_map(|row| live(&row.record));
            rows.extend(recorded.filter(|row| !writes.rows.contains_key(&row.key)));
            rows.sort_unstable_by_key(|row| row.key);
        }
        let keys = indexed_keys(record);
        for old in
            writes.rows_of(number).filter_map(|key| live(&tx.committed().row_before(key)?.record))
        {
            add_indexing_work(definition, &keys, values_of(old), work);
            work.check()?;
        }
        for key in keys {
            let is_new = tx.committed().key_indexes().find(number, &key).is_none();
            let mut entries = Entries::new();
            for row in rows.iter().filter(|row| is_new || writes.rows.contains_key(&row.key)) {
                let bytes = index_key(definition, &key, values_of(row), work).ok().flatten();
                entries.extend(bytes.map(|bytes| (bytes, row.key)));
                work.check()?;
            }
            self.overlays.entry(number).or_default().push((key, entries));
        }
        Ok(Some(CheckedRows { table: (number, definition), rows, is_all }))
    }

    /// Returns a row other than `except` that has `bytes` in an index.
    fn indexed(
        &self,
        relation: RelationId,
        key: &UniqueKey,
        bytes: KeyBytes,
        except: Option<RowKey>,
    ) -> Result<Option<RowKey>, ResultCode> {
        let tx = self.tx;
        let rows_in = |entries: &'_ Entries| {
            let rows = entries.range((bytes, RowKey::MIN)..=(bytes, RowKey::MAX));
            rows.map(|(_, row)| *row).find(|row| Some(*row) != except)
        };
        let overlay = self
            .overlays
            .get(&relation)
            .into_iter()
            .flatten()
            .find(|(of, _)| is_same_index(of, key));
        if let Some(row) = overlay.and_then(|(_, entries)| rows_in(entries)) {
            return Ok(Some(row));
        }
        let is_complete = tx
            .committed()
            .recorded_relation(relation)
            .and_then(|(of, _)| unindexed_from(of))
            .is_none();
        let indexes = tx.committed().key_indexes();
        let recorded = indexes.find(relation, key).filter(|_| is_complete);
        for row in recorded.into_iter().flat_map(|index| indexes.rows(index, bytes)) {
            tx.charge_work(ROW_SCANNED)?;
            if Some(row) != except && !tx.writes.relations.rows.contains_key(&row) {
                return Ok(Some(row));
            }
        }
        Ok(None)
    }

    /// Finds a row that has `values`, none of which is null, in the row key or in an indexed key
    /// over `columns`.
    fn find(
        &self,
        relation: RelationId,
        columns: &[u16],
        values: &[&Value],
    ) -> Result<Option<RowKey>, ResultCode> {
        let record = latest_relation(self.tx, relation).ok_or(ResultCode::NoSuchRelation)?;
        check_unlocked(self.tx, record)?;
        let definition = working_rows(record).ok_or(ResultCode::NoSuchRelation)?;
        let values = values.iter().copied();
        self.tx.charge_work(CONSTRAINT_KEY + kanjo_expression::key_work(values.clone()))?;
        if definition.key == columns {
            return Ok(row_key(relation, values).filter(|key| current_row(self.tx, *key).is_some()));
        }
        let plain = plain_key(columns);
        let key = definition.unique_over(columns).map_or(&plain, |(_, key)| key);
        self.indexed(relation, key, key_bytes(&sort_key(values)), None)
    }

    /// Checks a stored row's key, types, NOT NULL and CHECK constraints.
    pub(super) fn check_row(
        &self,
        (relation, definition): TableOf<'_>,
        row: &RowRecord,
    ) -> Result<(), Failure> {
        let work = self.tx.work();
        // The price of deriving the row key.
        work.add(CONSTRAINT_KEY);
        match validate_row(relation, definition, values_of(row), work) {
            Ok(key) if key == row.key => Ok(()),
            Ok(_) => Err(Failure::new(ResultCode::KeyChanged, relation).row(row.key)),
            Err(failure) => Err(failure.row(row.key)),
        }
    }

    pub(super) fn check_unique(
        &self,
        (relation, definition): TableOf<'_>,
        row: &RowRecord,
    ) -> Result<(), Failure> {
        let work = self.tx.work();
        for (constraint, key) in
            definition.unique_keys().filter(|(_, key)| !is_row_key(definition, key))
        {
            let failure =
                |code| Failure::new(code, relation).constraint(&constraint.name).row(row.key);
            let bytes = index_key(definition, key, values_of(row), work).map_err(failure)?;
            work.check().map_err(failure)?;
            if let Some(bytes) = bytes
                && let Some(other) =
                    self.indexed(relation, key, bytes, Some(row.key)).map_err(failure)?
            {
                // Of two written rows, the later change is at fault.
                let origin = |key: &RowKey| self.tx.writes.relations.rows.get(key).copied();
                let later = [row.key, other].into_iter().max_by_key(origin).unwrap_or(row.key);
                return Err(failure(ResultCode::NotUnique).row(later));
            }
        }
        Ok(())
    }

    /// Returns the targets of a row's foreign keys. With `may_dangle`, a missing one is no error.
    pub(super) fn targets(
        &self,
        (relation, definition): TableOf<'_>,
        row: &RowRecord,
        may_dangle: bool,
    ) -> Result<Vec<LinkTarget>, Failure> {
        let target = |(constraint, key): (&Constraint, &ForeignKey)| {
            let failure =
                |code| Failure::new(code, relation).constraint(&constraint.name).row(row.key);
            let values: Vec<&Value> = definition.values(values_of(row), &key.columns).collect();
            let found = self.target(key, &values).map_err(failure)?;
            found
                .or(may_dangle.then_some(LinkTarget::Null))
                .ok_or_else(|| failure(ResultCode::ForeignKeyViolation))
        };
        definition.foreign_keys().map(target).collect()
    }

    fn target(
        &self,
        key: &ForeignKey,
        values: &[&Value],
    ) -> Result<Option<LinkTarget>, ResultCode> {
        let work = self.tx.work();
        work.charge(ROW_SCANNED)?;
        if values.iter().any(|value| value.is_null()) {
            return Ok(Some(LinkTarget::Null));
        }
        match &key.target {
            ForeignKeyTarget::Rows { relation, columns } => Ok(self
                .find(*relation, columns, values)?
                .map(|key| LinkTarget::Auxiliary(Table::Rows, key))),
            ForeignKeyTarget::Ledger(table) => {
                work.charge(CONSTRAINT_KEY + kanjo_expression::key_work(values.iter().copied()))?;
                Ok(values.first().and_then(|value| ledger_row(self.tx, *table, value)))
            }
        }
    }

    /// Checks that no foreign key references the `old` values of a row, unless a row has them now.
    pub(super) fn check_released(
        &self,
        (relation, definition): TableOf<'_>,
        dependents: &[Dependent<'_>],
        row: RowKey,
        old: &[Value],
    ) -> Result<(), Failure> {
        for Dependent { table, constraint, key, target } in dependents {
            let failure =
                |code| Failure::new(code, table.number).constraint(&constraint.name).row(row);
            self.tx.charge_work(ROW_SCANNED).map_err(failure)?;
            let values: Vec<&Value> = definition.values(old, target).collect();
            let is_released = !values.iter().any(|value| value.is_null())
                && self.find(relation, target, &values).map_err(failure)?.is_none();
            if is_released
                && self.find(table.number, &key.columns, &values).map_err(failure)?.is_some()
            {
                return Err(failure(ResultCode::StillReferenced));
            }
        }
        Ok(())
    }
}
