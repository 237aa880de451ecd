//! Dropping a relation, and the purge that then deletes its rows in bounded steps.
//!
//! A drop frees the name, the definition and the creator's count of relations at once. Each purge
//! step is a system transaction that replaces rows by tombstones, which frees their values and the
//! storage quota that those held. The slots of the rows remain, and so does their share of the
//! storage quota, because the state trees only grow.

use super::{live, relation_of};
use crate::execute::OperationResult;
use crate::execute::context::ExecutionContext;
use crate::execute::work::ROW_SCANNED;
use crate::ledger::Ledger;
use kanjo_types::RelationId;
use kanjo_types::outcome::ResultCode;
use kanjo_types::record::auxiliary::Links;
use kanjo_types::record::{Record, RowKey, Table};
use kanjo_types::relation::{Definition, Purge, RelationKind, RelationRecord};
use kanjo_types::row::{RowRecord, relation_bounds};
use kanjo_types::transaction::LEDGER;

/// Number of rows, including tombstones, that one purge step examines.
const PURGE_STEP_ROWS: usize = 1_024;

impl Ledger {
    /// Turns `record` into the record of a dropped relation.
    pub(super) fn drop_relation(
        &self,
        ctx: &ExecutionContext<'_>,
        record: &mut RelationRecord,
    ) -> OperationResult {
        let number = record.number;
        if self.referencing_tables(number)?.iter().any(|other| *other != number) {
            return Err(ResultCode::RelationInUse);
        }
        let (first, last) = relation_bounds(number);
        let has_rows = self.rows_of(number).next().is_some()
            || self.write_set.relations.rows.range(first..=last).next().is_some();
        record.dropped = true;
        record.purge = has_rows.then(|| Purge { from: first, due_ms: ctx.time_ms() });
        record.indexes = Vec::new();
        record.kind = match record.kind {
            RelationKind::Table(_) => RelationKind::Table(Definition {
                columns: Vec::new(),
                primary: Vec::new(),
                constraints: Vec::new(),
            }),
            RelationKind::View(_) => RelationKind::View(String::new()),
        };
        Ok(())
    }

    /// Runs one purge step. It is a system transaction for a table that is being purged, and cannot
    /// fail then.
    pub(crate) fn purge_relation(
        &mut self,
        ctx: &ExecutionContext<'_>,
        relation: RelationId,
    ) -> OperationResult {
        let record = self.auxiliary_record(Table::Relations, RowKey::relation(relation));
        let mut record = record.and_then(relation_of).ok_or(ResultCode::NoSuchRelation)?.clone();
        let from = record.purge.ok_or(ResultCode::NoSuchRelation)?.from;
        self.write_set.work.add(PURGE_STEP_ROWS * ROW_SCANNED);
        let mut rows = self.rows_between(relation, from, RowKey::MAX);
        let step = rows.by_ref().take(PURGE_STEP_ROWS);
        let keys: Vec<RowKey> = step.filter_map(|row| Some(live(&row.record)?.key)).collect();
        // The next step queues behind the timers that are already due.
        record.purge = rows.next().map(|row| Purge { from: row.key, due_ms: ctx.time_ms() });
        drop(rows);
        self.stage_auxiliary(Record::Relation(Box::new(record)));
        for key in keys {
            self.stage_auxiliary(Record::Row(Box::new(RowRecord {
                relation,
                key,
                links: Links::default(),
                writer: LEDGER,
                values: None,
                references: Vec::new(),
            })));
        }
        Ok(())
    }
}
