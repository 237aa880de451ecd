//! Functions on the records of user-defined tables, which both the indexes and the rules need.

use crate::state::State;
use crate::state::rows::AuxiliaryRow;
use kanjo_types::record::{AuxiliaryRecord as _, Record, RowKey, Table};
use kanjo_types::relation::{Definition, RelationKind, RelationRecord};
use kanjo_types::row::{RowRecord, Value, relation_bounds};
use kanjo_types::{ActionId, BundleId, ClaimId, PendingId, RelationId, ScheduleId};

/// Returns the definition that a relation has once its open lease, if any, is published.
pub(crate) fn working_kind(record: &RelationRecord) -> Option<&RelationKind> {
    let recorded = (!record.dropped).then_some(&record.kind);
    record.open_lease().map(|lease| &lease.kind).or(recorded)
}

/// Returns the definition of the rows under the [`working_kind`].
pub(crate) fn working_rows(record: &RelationRecord) -> Option<&Definition> {
    working_kind(record)?.rows()
}

/// Returns the definitions that a table can have after its lease, or the one that it has.
pub(crate) fn possible_rows(record: &RelationRecord) -> impl Iterator<Item = &Definition> {
    let recorded = record.kind.rows().filter(|_| !record.dropped);
    recorded.into_iter().chain(record.open_lease().and_then(|lease| lease.kind.rows()))
}

/// Returns the row record, unless it is a tombstone or another kind of record.
pub(crate) fn live(record: &Record) -> Option<&RowRecord> {
    match record {
        Record::Row(row) if row.values.is_some() => Some(row),
        _ => None,
    }
}

/// The length of the text form of an item's id.
const ITEM_ID_LEN: usize = 36;

/// The tables of the items that a user table can mention.
pub(crate) const ITEM_TABLES: [Table; 5] =
    [Table::PendingPayments, Table::Bundles, Table::Schedules, Table::Actions, Table::Claims];

/// Returns the row of the item whose id a value is.
fn item_of(value: &Value) -> Option<(Table, RowKey)> {
    let Value::Text(text) = value else { return None };
    let (table, id) = match text.get(..4).filter(|_| text.len() == ITEM_ID_LEN)? {
        "kjp1" => (Table::PendingPayments, text.parse::<PendingId>().ok()?.0),
        "kjb1" => (Table::Bundles, text.parse::<BundleId>().ok()?.0),
        "kjs1" => (Table::Schedules, text.parse::<ScheduleId>().ok()?.0),
        "kja1" => (Table::Actions, text.parse::<ActionId>().ok()?.0),
        "kjc1" => (Table::Claims, text.parse::<ClaimId>().ok()?.0),
        _ => return None,
    };
    Some((table, RowKey::item(id)))
}

/// Returns the items whose ids a record gives to rows of a user table, now or after a lease. Unlike
/// the targets of foreign keys, these do not depend on another record.
pub(crate) fn mentioned_items(record: &Record) -> impl Iterator<Item = (Table, RowKey)> {
    let row = if let Record::Row(row) = record { Some(row) } else { None };
    let values = row.and_then(|row| row.values.as_ref());
    let replaced = row.and_then(|row| row.replaced()).map(|old| &old.values);
    let columns = RelationRecord::from_record(record)
        .into_iter()
        .flat_map(possible_rows)
        .flat_map(|it| &it.columns);
    let added = columns.filter_map(|column| column.added.as_ref());
    values.into_iter().chain(replaced).flatten().chain(added).filter_map(item_of)
}

impl State {
    /// Returns the recorded rows of a table from `from` to `to` inclusive, in ascending order,
    /// including tombstones.
    pub fn rows_between(
        &self,
        relation: RelationId,
        from: RowKey,
        to: RowKey,
    ) -> impl Iterator<Item = &AuxiliaryRow> {
        let (first, last) = relation_bounds(relation);
        self.auxiliary(Table::Rows).range(&from.max(first), &to.min(last))
    }
}
