//! Conditions on user-defined tables: optimistic concurrency control over the rows that the
//! transaction's author has read.

use crate::ops::tables::{current_relation, relation_before};
use crate::state::relations::live;
use crate::state::table::Row as _;
use crate::transaction::{OperationResult, Transaction};
use crate::work::ROW_SCANNED;
use kanjo_types::money::Condition;
use kanjo_types::outcome::ResultCode;
use kanjo_types::record::{RowKey, Table};
use kanjo_types::relation::{Definition, RIGHT_SELECT};
use kanjo_types::row::{RowSelection, relation_bounds, relation_of_key, sort_key};
use kanjo_types::{Hash, RelationId};

/// The number of changed rows beyond which a condition fails without examining the others. A retry
/// reads a later state, and so has fewer to examine.
const CHANGED_ROWS_MAX: usize = 1 << 16;

/// Checks a condition on user-defined tables. Fails for any other kind of condition.
pub(crate) fn require_rows(tx: &Transaction<'_>, condition: &Condition) -> OperationResult {
    let (holds, otherwise) = match *condition {
        Condition::RelationIs { relation, hash } => {
            check_unleased(tx, relation)?;
            (relation_before(tx, relation) == hash, ResultCode::DefinitionChanged)
        }
        Condition::RowIs { relation, key, hash } => {
            current_relation(tx, relation)?.kind.rows().ok_or(ResultCode::NotATable)?;
            check_unleased(tx, relation)?;
            let row = tx.committed().row_before(key).filter(|_| relation_of_key(key) == relation);
            (row.map_or(Hash::ZERO, |row| row.hash()) == hash, ResultCode::RowChanged)
        }
        _ => return Err(ResultCode::NotPermitted),
    };
    if holds { Ok(()) } else { Err(otherwise) }
}

/// Fails if the relation had a lease before this transaction.
fn check_unleased(tx: &Transaction<'_>, relation: RelationId) -> OperationResult {
    let is_leased =
        tx.committed().recorded_relation(relation).is_some_and(|(of, _)| of.lease.is_some());
    if is_leased { Err(ResultCode::TableLocked) } else { Ok(()) }
}

/// Checks that neither a table's record nor the selected rows changed above `height`.
pub(crate) fn require_unchanged(
    tx: &Transaction<'_>,
    relation: RelationId,
    height: u64,
    rows: &[RowSelection],
) -> OperationResult {
    let (record, stored) =
        tx.committed().recorded_relation(relation).ok_or(ResultCode::NoSuchRelation)?;
    check_unleased(tx, relation)?;
    if stored.location().height > height {
        return Err(ResultCode::DefinitionChanged);
    }
    let definition = record.kind.rows().filter(|_| !record.dropped).ok_or(ResultCode::NotATable)?;
    // The results of chosen ranges would reveal keys and values.
    let may_search = tx.signers().any(|signer| record.permits(&signer, RIGHT_SELECT));
    for selection in rows {
        tx.charge_work(ROW_SCANNED * (1 + selection.ranges.len()))?;
        let is_changed = match selection.single_keys() {
            Some(keys) => keys.into_iter().any(|key| is_written_above(tx, relation, key, height)),
            None if may_search || is_whole(relation, selection) => {
                has_changes_in(tx, relation, definition, height, selection)?
            }
            None => return Err(ResultCode::NotPermitted),
        };
        if is_changed {
            return Err(ResultCode::RowChanged);
        }
    }
    Ok(())
}

fn is_written_above(tx: &Transaction<'_>, relation: RelationId, key: RowKey, height: u64) -> bool {
    let row = tx.committed().row(Table::Rows, key).filter(|_| relation_of_key(key) == relation);
    row.is_some_and(|row| row.location().height > height)
}

fn has_changes_in(
    tx: &Transaction<'_>,
    relation: RelationId,
    definition: &Definition,
    height: u64,
    selection: &RowSelection,
) -> Result<bool, ResultCode> {
    let work = tx.work();
    for (count, key) in tx.committed().changed_above(relation, height).enumerate() {
        work.charge(ROW_SCANNED)?;
        let is_selected = if selection.columns.is_empty() {
            selection.contains(&key.0.0)
        } else if let Some(values) =
            tx.committed().row_before(key).and_then(|row| live(&row.record)?.values.as_ref())
        {
            let values = definition.values(values, &selection.columns);
            work.charge(ROW_SCANNED + kanjo_expression::key_work(values.clone()))?;
            selection.contains(&sort_key(values))
        } else {
            false
        };
        if is_selected || count >= CHANGED_ROWS_MAX {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns whether a selection is one range of all row keys of a table.
fn is_whole(relation: RelationId, selection: &RowSelection) -> bool {
    let (first, last) = relation_bounds(relation);
    let is_whole = selection.contains(&first.0.0) && selection.contains(&last.0.0);
    is_whole && selection.columns.is_empty() && selection.ranges.len() == 1
}
