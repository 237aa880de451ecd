//! Leases: the steps of a change that is too large for one transaction.
//!
//! # Invariants
//! - All relations of an open lease are published or aborted in the same transaction.
//! - Rows are staged only while all relations of the lease are in [`LeaseState::Writing`], and are
//!   checked only when none is in [`LeaseState::Indexing`]. Other transactions cannot change or
//!   rely on these tables in the meantime, so a row that has passed its check stays valid.
//! - A step does little more than [`STEP_WORK`] of work, so payments go on between steps.

use super::constraints::Checker;
use super::index::{add_indexing_work, indexed_keys};
use super::write::permits;
use super::{Failure, working_rows};
use crate::execute::OperationResult;
use crate::execute::context::ExecutionContext;
use crate::execute::work::{DEFINITION, ROW_SCANNED};
use crate::ledger::Ledger;
use kanjo_types::invariant::guaranteed;
use kanjo_types::outcome::ResultCode;
use kanjo_types::record::{Record, RowKey};
use kanjo_types::relation::{
    LEASE_MS, Lease, LeaseRequest, LeaseState, Purge, RIGHT_DELETE, RIGHT_UPDATE, RelationRecord,
    StagingStep,
};
use kanjo_types::row::{RowChange, RowRecord, relation_bounds};
use kanjo_types::{RelationId, TransactionId};

/// The work after which a validation step takes no further row, in units.
const STEP_WORK: u64 = 1 << 21;

fn lease_mut(record: &mut RelationRecord) -> &mut Lease {
    guaranteed(record.lease.as_deref_mut(), "the relations of an open lease all have it")
}

impl Ledger {
    pub(crate) fn stage(
        &mut self,
        ctx: &ExecutionContext<'_>,
        step: &StagingStep,
    ) -> OperationResult {
        let (id, relation) = match step {
            StagingStep::Begin { relations } => return self.begin_lease(ctx, relations),
            StagingStep::Write { lease, relation, .. }
            | StagingStep::Validate { lease, relation }
            | StagingStep::Publish { lease, relation }
            | StagingStep::Abort { lease, relation } => (*lease, *relation),
        };
        let record = self.latest_relation(relation).ok_or(ResultCode::NoSuchLease)?;
        let lease =
            record.open_lease().filter(|lease| lease.id == id).ok_or(ResultCode::NoSuchLease)?;
        let may_abort = ctx.signed_by(&record.owner) || self.signing_operator(ctx).is_some();
        if !(ctx.signed_by(&lease.holder) || may_abort && matches!(step, StagingStep::Abort { .. }))
        {
            return Err(ResultCode::NotPermitted);
        }
        let relations = lease.relations.clone();
        match step {
            StagingStep::Write { changes, .. } => self.stage_rows(ctx, id, relation, changes)?,
            StagingStep::Validate { .. } => self.validate_step(id, &relations)?,
            StagingStep::Publish { .. } => return self.publish(ctx, &relations),
            _ => {
                self.abort_lease(ctx, &relations);
                return Ok(());
            }
        }
        if let Some(first) = relations.first() {
            self.update_lease(*first, |lease| {
                lease.expires_ms = Some(ctx.time_ms().saturating_add(LEASE_MS))
            });
        }
        Ok(())
    }

    fn leased(&self, relation: RelationId) -> (&RelationRecord, &Lease) {
        let found =
            self.latest_relation(relation).and_then(|record| Some((record, record.open_lease()?)));
        guaranteed(found, "the relations of an open lease all have it")
    }

    fn update_lease(&mut self, relation: RelationId, update: impl FnOnce(&mut Lease)) {
        let mut record = self.leased(relation).0.clone();
        update(lease_mut(&mut record));
        self.stage_auxiliary(Record::Relation(Box::new(record)));
    }

    fn begin_lease(
        &mut self,
        ctx: &ExecutionContext<'_>,
        requests: &[LeaseRequest],
    ) -> OperationResult {
        let relations: Vec<RelationId> = requests.iter().map(|request| request.relation).collect();
        if relations.is_empty() || !relations.is_sorted_by(|a, b| a < b) {
            return Err(ResultCode::BadDefinition);
        }
        self.write_set.work.charge(DEFINITION.saturating_mul(requests.len()))?;
        self.write_set.relations.lease = Some(ctx.id);
        for request in requests {
            let record = self.leased_record(ctx, request, &relations);
            let record = record.map_err(|code| self.note(Failure::new(code, request.relation)))?;
            self.stage_definition(ctx, record);
            self.check_limits()?;
        }
        Ok(())
    }

    /// Returns the record of a relation at the beginning of a lease on `relations`.
    fn leased_record(
        &mut self,
        ctx: &ExecutionContext<'_>,
        request: &LeaseRequest,
        relations: &[RelationId],
    ) -> Result<RelationRecord, ResultCode> {
        let LeaseRequest { relation, expected, name, kind } = request;
        let (mut record, kind) = if let Some((schema, name)) = name {
            let kind = kind.as_ref().ok_or(ResultCode::BadDefinition)?;
            let new = self.new_relation(ctx, (Some(*relation), *expected), (schema, name), kind)?;
            (RelationRecord { kind: new.kind.emptied(), dropped: true, ..new.clone() }, new.kind)
        } else {
            let record = self.current_relation(*relation)?;
            record.kind.rows().ok_or(ResultCode::NotATable)?;
            // As in PostgreSQL, the right to insert is not enough to lock others out.
            let may_lock = permits(ctx, record, RIGHT_UPDATE) || permits(ctx, record, RIGHT_DELETE);
            if !may_lock || (kind.is_some() && !ctx.signed_by(&record.owner)) {
                return Err(ResultCode::NotPermitted);
            }
            if record.lease.is_some() {
                return Err(ResultCode::TableLocked);
            }
            if self.relation_before(*relation) != *expected {
                return Err(ResultCode::DefinitionChanged);
            }
            let kind =
                kind.as_ref().map(|kind| self.replacing_kind(ctx, record, kind)).transpose()?;
            (record.clone(), kind.unwrap_or_else(|| record.kind.clone()))
        };
        let definitions = kind.rows().zip(working_rows(&record));
        record.lease = Some(Box::new(Lease {
            id: ctx.id,
            holder: ctx.author,
            tag: record.links.version + 1,
            relations: relations.to_vec(),
            expires_ms: (relations.first() == Some(relation))
                .then(|| ctx.time_ms().saturating_add(LEASE_MS)),
            checks_all: definitions.is_some_and(|(new, old)| !new.admits_rows_of(old)),
            kind,
            has_rows: false,
            has_replaced: false,
            state: LeaseState::Writing,
        }));
        Ok(record)
    }

    fn stage_rows(
        &mut self,
        ctx: &ExecutionContext<'_>,
        id: TransactionId,
        relation: RelationId,
        changes: &[RowChange],
    ) -> OperationResult {
        let (record, lease) = self.leased(relation);
        if lease.state != LeaseState::Writing {
            return Err(ResultCode::WrongLeaseState);
        }
        self.check_rights(ctx, record, changes)?;
        self.write_set.relations.lease = Some(id);
        self.update_lease(relation, |lease| {
            lease.has_rows |= !changes.is_empty();
            lease.has_replaced |=
                changes.iter().any(|change| !matches!(change, RowChange::Insert { .. }));
        });
        self.write_rows(ctx, relation, changes)
    }

    /// Indexes the next rows or, when all are indexed, checks them. It never does both, because the
    /// indexes change only on commit.
    fn validate_step(&mut self, id: TransactionId, relations: &[RelationId]) -> OperationResult {
        self.write_set.work.charge(ROW_SCANNED * relations.len())?;
        self.write_set.relations.lease = Some(id);
        let state_of = |lease: &Lease| match lease.state {
            LeaseState::Writing if lease.checks_all => LeaseState::Indexing(RowKey::MIN),
            LeaseState::Writing if lease.has_rows => LeaseState::Checking(RowKey::MIN),
            LeaseState::Writing => LeaseState::Checked,
            state => state,
        };
        if relations.iter().all(|relation| self.leased(*relation).1.state == LeaseState::Checked) {
            return Err(ResultCode::NothingToValidate);
        }
        let is_indexing = relations
            .iter()
            .any(|of| matches!(state_of(self.leased(*of).1), LeaseState::Indexing(_)));
        let until = self.write_set.work.spent() + STEP_WORK;
        for relation in relations {
            let (record, lease) = self.leased(*relation);
            let state = match state_of(lease) {
                LeaseState::Indexing(from) => self.index_rows(record, from, until).map(|next| {
                    next.map_or(LeaseState::Checking(RowKey::MIN), LeaseState::Indexing)
                }),
                LeaseState::Checking(from) if !is_indexing => self
                    .check_rows(record, from, until)
                    .map(|next| next.map_or(LeaseState::Checked, LeaseState::Checking)),
                state => Ok(state),
            };
            let old = lease.state;
            let state = state.map_err(|failure| self.note(failure))?;
            if state != old {
                self.update_lease(*relation, |lease| lease.state = state);
            }
        }
        Ok(())
    }

    /// Visits a table's rows from a key on, until the transaction has done `until` units of work.
    /// Returns the key of the first row that it did not visit.
    fn visit_rows(
        &self,
        relation: RelationId,
        (from, until): (RowKey, u64),
        mut visit: impl FnMut(&RowRecord) -> Result<(), Failure>,
    ) -> Result<Option<RowKey>, Failure> {
        let work = &self.write_set.work;
        for stored in self.rows_between(relation, from, RowKey::MAX) {
            if work.spent() >= until {
                return Ok(Some(stored.key));
            }
            work.charge(ROW_SCANNED).map_err(|code| Failure::new(code, relation))?;
            if let Record::Row(row) = &stored.record {
                visit(row)?;
            }
        }
        Ok(None)
    }

    /// Charges for indexing rows, which commit does up to the key that this returns.
    fn index_rows(
        &self,
        record: &RelationRecord,
        from: RowKey,
        until: u64,
    ) -> Result<Option<RowKey>, Failure> {
        let keys = indexed_keys(record);
        let Some(definition) = working_rows(record).filter(|_| !keys.is_empty()) else {
            return Ok(None);
        };
        self.visit_rows(record.number, (from, until), |row| {
            row.values.iter().for_each(|values| {
                add_indexing_work(definition, &keys, values, &self.write_set.work)
            });
            Ok(())
        })
    }

    fn check_rows(
        &self,
        record: &RelationRecord,
        from: RowKey,
        until: u64,
    ) -> Result<Option<RowKey>, Failure> {
        let Some((definition, lease)) = working_rows(record).zip(record.open_lease()) else {
            return Ok(None);
        };
        let (table, checker) = ((record.number, definition), Checker::new(self));
        let dependents =
            self.dependents(record.number).map_err(|code| Failure::new(code, record.number))?;
        self.visit_rows(record.number, (from, until), |row| {
            let is_staged = row.is_unpublished(record);
            if row.values.is_some() && (is_staged || lease.checks_all) {
                if !is_staged {
                    checker.check_row(table, row)?;
                }
                checker.check_unique(table, row)?;
                checker.targets(table, row, false)?;
            }
            let replaced = row.replaced().filter(|_| is_staged);
            replaced.map_or(Ok(()), |old| {
                checker.check_released(table, &dependents, row.key, &old.values)
            })
        })
    }

    fn publish(&mut self, ctx: &ExecutionContext<'_>, relations: &[RelationId]) -> OperationResult {
        let is_checked =
            relations.iter().all(|relation| self.leased(*relation).1.state == LeaseState::Checked);
        if !is_checked || !self.write_set.relations.is_untouched() {
            return Err(ResultCode::WrongLeaseState);
        }
        for relation in relations {
            let mut record = self.leased(*relation).0.clone();
            let Lease { kind, has_replaced, .. } = lease_mut(&mut record).clone();
            (record.kind, record.dropped) = (kind, false);
            end_lease(ctx, &mut record, has_replaced.then_some(LeaseState::Published));
            self.write_set.relations.published.insert(*relation);
            self.stage_definition(ctx, record);
        }
        Ok(())
    }

    /// Aborts the open lease on `relations`. This cannot fail.
    pub(super) fn abort_lease(&mut self, ctx: &ExecutionContext<'_>, relations: &[RelationId]) {
        for relation in relations {
            let mut record = self.leased(*relation).0.clone();
            let has_rows = lease_mut(&mut record).has_rows;
            end_lease(ctx, &mut record, has_rows.then_some(LeaseState::Aborted));
            if record.dropped {
                record.lease = None;
            }
            self.stage_auxiliary(Record::Relation(Box::new(record)));
        }
    }
}

/// Removes a relation's lease or, if its rows need a purge, leaves it in the given state until
/// then.
fn end_lease(ctx: &ExecutionContext<'_>, record: &mut RelationRecord, purged: Option<LeaseState>) {
    let ended = |(lease, state): (Box<Lease>, LeaseState)| {
        Box::new(Lease {
            state,
            kind: lease.kind.emptied(),
            relations: Vec::new(),
            expires_ms: None,
            ..*lease
        })
    };
    record.lease = record.lease.take().zip(purged).map(ended);
    record.purge =
        purged.map(|_| Purge { from: relation_bounds(record.number).0, due_ms: ctx.time_ms() });
}
