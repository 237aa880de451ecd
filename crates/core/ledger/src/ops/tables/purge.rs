//! Dropping a relation, and the purge that cleans up a table's rows in bounded steps.
//!
//! A drop frees the name, the definition and the creator's count of relations at once. Each purge
//! step is a system transaction. After a drop it replaces rows by tombstones, which frees their
//! values and the storage quota that they held. The tombstones remain until they are retired. After
//! a lease, it restores or forgets the values that staged rows replaced, and the last step unlocks
//! the table.

use crate::ops::tables::latest_relation;
use crate::ops::tables::lease::abort_lease;
use crate::state::relation_index::{add_indexing_work, indexed_keys};
use crate::state::relations::working_rows;
use crate::transaction::{OperationResult, Transaction};
use crate::work::{self, DUE_WORK_MAX, ROW_SCANNED};
use kanjo_types::outcome::ResultCode;
use kanjo_types::record::{Record, RowKey};
use kanjo_types::relation::{Purge, RelationRecord};
use kanjo_types::row::{ReplacedRow, RowOrigin, RowRecord, relation_bounds};
use kanjo_types::transaction::LEDGER;
use kanjo_types::{RelationId, codec};

/// The work after which a purge step takes no further row, in units.
const STEP_WORK: u64 = DUE_WORK_MAX / 4;

/// Returns the version with which the purge of `table` replaces a row, if it does.
fn purged(table: &RelationRecord, row: &RowRecord) -> Option<RowRecord> {
    let RowRecord { relation, key, links, .. } = *row;
    let version = |writer, values, references, origin| RowRecord {
        relation,
        key,
        links,
        writer,
        values,
        references,
        origin,
    };
    let tombstone = |origin| version(LEDGER, None, Vec::new(), origin);
    match row.replaced() {
        replaced if table.dropped => {
            (row.values.is_some() || replaced.is_some()).then(|| tombstone(RowOrigin::Direct))
        }
        Some(ReplacedRow { writer, values, references }) if row.is_unpublished(table) => {
            Some(version(*writer, Some(values.clone()), references.clone(), RowOrigin::Restored))
        }
        Some(_) => Some(version(
            row.writer,
            row.values.clone(),
            row.references.clone(),
            RowOrigin::Confirmed,
        )),
        None => row.is_unpublished(table).then(|| tombstone(RowOrigin::Restored)),
    }
}

/// Turns `record` into the record of a dropped relation.
pub(super) fn drop_relation(tx: &Transaction<'_>, record: &mut RelationRecord) {
    let number = record.number;
    let has_rows = tx.committed().rows_of(number).next().is_some()
        || tx.writes.relations.rows_of(number).next().is_some();
    record.dropped = true;
    record.purge =
        has_rows.then(|| Purge { from: relation_bounds(number).0, due_ms: tx.time_ms() });
    record.kind = record.kind.emptied();
    (record.lease, record.comment) = (None, None);
}

/// Aborts an expired lease, or runs one purge step. It is a system transaction for a relation
/// whose timer is due, and cannot fail then.
pub(crate) fn purge_relation(tx: &mut Transaction<'_>, relation: RelationId) -> OperationResult {
    let mut record = latest_relation(tx, relation).ok_or(ResultCode::NoSuchRelation)?.clone();
    if let Some(lease) = record.open_lease() {
        abort_lease(tx, &lease.relations);
        return Ok(());
    }
    let from = record.purge.ok_or(ResultCode::NoSuchRelation)?.from;
    let (work, keys) = (tx.work(), indexed_keys(&record));
    // `writing` is the work that writing the versions will add.
    let (mut versions, mut writing, mut next) = (Vec::new(), 0, None);
    for stored in tx.committed().rows_between(relation, from, RowKey::MAX) {
        if work.spent() + writing >= STEP_WORK {
            next = Some(stored.key);
            break;
        }
        work.add(ROW_SCANNED);
        let Record::Row(row) = &stored.record else { continue };
        let Some(version) = purged(&record, row) else { continue };
        if let Some(definition) = working_rows(&record) {
            let both = row.values.iter().chain(&version.values);
            both.for_each(|values| add_indexing_work(definition, &keys, values, work));
        }
        writing += work::of_record(codec::length(&version)) as u64;
        versions.push(version);
    }
    // The next step queues behind the timers that are already due.
    record.purge = next.map(|from| Purge { from, due_ms: tx.time_ms() });
    record.lease = record.lease.filter(|_| next.is_some());
    tx.put(record);
    versions.into_iter().for_each(|row| tx.put(row));
    Ok(())
}
