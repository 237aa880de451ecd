//! User tables, which an export carries as they are at its end and without their history.

use super::left_behind::{Kind, LeftBehind};
use kanjo_cli_kit::error::CliResult;
use kanjo_types::carry::{CarriedRow, CarryStep};
use kanjo_types::record::RowKey;
use kanjo_types::relation::{
    Constraint, ForeignKeyTarget, LedgerTable, RelationKind, RelationRecord, Rule,
};
use kanjo_types::row::{RowOrigin, RowRecord, Value, relation_bounds};
use kanjo_types::{RelationId, codec};
use serde_json::json;
use std::collections::BTreeMap;

/// A step ends with the row that brings it to this many rows, or bytes.
const STEP_ROWS_MAX: usize = 256;
const STEP_BYTES_MAX: usize = 128 << 10;

/// The newest versions of the relations and of their rows.
#[derive(Default)]
pub(super) struct UserTables {
    relations: BTreeMap<RelationId, RelationRecord>,
    rows: BTreeMap<RowKey, RowRecord>,
}

fn target(constraint: &Constraint) -> Option<&ForeignKeyTarget> {
    if let Rule::Foreign(key) = &constraint.rule { Some(&key.target) } else { None }
}

/// Returns whether a constraint is a foreign key to a table whose rows are not all carried.
fn references_items(constraint: &Constraint) -> bool {
    use LedgerTable::{Tokens, Users, Wallets};
    matches!(target(constraint), Some(ForeignKeyTarget::Ledger(it)) if ![Users, Wallets, Tokens].contains(it))
}

fn without(mut record: RelationRecord, is_unwanted: fn(&Constraint) -> bool) -> RelationRecord {
    if let RelationKind::Table(definition) = &mut record.kind {
        definition.constraints.retain(|it| !is_unwanted(it));
    }
    record
}

impl UserTables {
    pub(super) fn define(&mut self, record: RelationRecord) {
        self.relations.insert(record.number, record);
    }

    pub(super) fn write(&mut self, row: RowRecord) {
        if row.values.is_none() && !matches!(row.origin, RowOrigin::Staged { .. }) {
            self.rows.remove(&row.key);
        } else {
            self.rows.insert(row.key, row);
        }
    }

    pub(super) fn count(&self) -> u64 {
        self.relations.values().filter(|it| it.table().is_some()).count() as u64
    }

    /// Returns the versions that define the relations. Each is created without its foreign keys to
    /// other tables and then gets them, because tables can reference each other.
    pub(super) fn definitions(&self, left_behind: &mut LeftBehind) -> Vec<RelationRecord> {
        let (mut created, mut completed) = (Vec::new(), Vec::new());
        for record in self.relations.values() {
            let name = format!("{}.{}", record.schema, record.name);
            if let Some(lease) = record.open_lease() {
                left_behind.add(Kind::TableChange, name.clone(), json!(lease));
            }
            let constraints = record.table().into_iter().flat_map(|it| &it.constraints);
            for it in constraints.filter(|it| references_items(it)) {
                left_behind.add(Kind::ForeignKey, format!("{name}.{}", it.name), json!(it));
            }
            let settled = RelationRecord { lease: None, purge: None, ..record.clone() };
            let complete = without(settled, references_items);
            let references_rows =
                |it: &_| matches!(target(it), Some(ForeignKeyTarget::Rows { .. }));
            let first = without(complete.clone(), references_rows);
            completed.extend((first != complete).then_some(complete));
            created.push(first);
        }
        [created, completed].concat()
    }

    /// Calls `write` with the steps that insert the rows that readers see.
    pub(super) fn each_step(&self, mut write: impl FnMut(CarryStep) -> CliResult) -> CliResult {
        for (&relation, record) in &self.relations {
            let Some(definition) = record.kind.rows() else { continue };
            let carried = |row: &RowRecord| {
                let stored = row.visible(record)?;
                let value = |position| match definition.column(position) {
                    Some(_) => definition.value(stored, position).clone(),
                    None => Value::Null,
                };
                let replaced = row.replaced().filter(|_| row.is_unpublished(record));
                Some(CarriedRow {
                    writer: replaced.map_or(row.writer, |it| it.writer),
                    values: (0..).take(definition.columns.len()).map(value).collect(),
                })
            };
            let (first, last) = relation_bounds(relation);
            let mut all =
                self.rows.range(first..=last).filter_map(|(_, row)| carried(row)).peekable();
            while all.peek().is_some() {
                let (mut rows, mut bytes) = (Vec::new(), 0);
                while rows.len() < STEP_ROWS_MAX
                    && bytes < STEP_BYTES_MAX
                    && let Some(row) = all.next()
                {
                    bytes += codec::length(&row);
                    rows.push(row);
                }
                write(CarryStep::Rows { relation, rows })?;
            }
        }
        Ok(())
    }
}
