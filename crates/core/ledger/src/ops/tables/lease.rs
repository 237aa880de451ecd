//! Leases: the steps of a change that is too large for one transaction.
//!
//! # Invariants
//! - All relations of an open lease are published or aborted in the same transaction.
//! - Rows are staged only while all relations of the lease are in [`LeaseState::Writing`], and are
//!   checked only when none is in [`LeaseState::Indexing`]. Other transactions cannot change or
//!   rely on these tables in the meantime, so a row that has passed its check stays valid.
//! - A step does little more than [`STEP_WORK`] of work, so payments go on between steps.

use crate::ops::tables::constraints::Checker;
use crate::ops::tables::define::{new_relation, replacing_kind, stage_definition};
use crate::ops::tables::references::dependents_of;
use crate::ops::tables::write::{check_rights, permits, write_rows};
use crate::ops::tables::{Failure, current_relation, latest_relation, note, relation_before};
use crate::state::relation_index::{add_indexing_work, indexed_keys};
use crate::state::relations::working_rows;
use crate::transaction::{OperationResult, Transaction};
use crate::work::{DEFINITION, ROW_SCANNED};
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

pub(crate) fn apply_staging_step(tx: &mut Transaction<'_>, step: &StagingStep) -> OperationResult {
    let (id, relation) = match step {
        StagingStep::Begin { relations } => return begin_lease(tx, relations),
        StagingStep::Write { lease, relation, .. }
        | StagingStep::Validate { lease, relation }
        | StagingStep::Publish { lease, relation }
        | StagingStep::Abort { lease, relation } => (*lease, *relation),
    };
    let record = latest_relation(tx, relation).ok_or(ResultCode::NoSuchLease)?;
    let lease =
        record.open_lease().filter(|lease| lease.id == id).ok_or(ResultCode::NoSuchLease)?;
    let may_abort = tx.signed_by(&record.owner) || tx.signing_operator().is_some();
    if !(tx.signed_by(&lease.holder) || may_abort && matches!(step, StagingStep::Abort { .. })) {
        return Err(ResultCode::NotPermitted);
    }
    let relations = lease.relations.clone();
    match step {
        StagingStep::Write { changes, .. } => stage_rows(tx, id, relation, changes)?,
        StagingStep::Validate { .. } => validate_step(tx, id, &relations)?,
        StagingStep::Publish { .. } => return publish(tx, &relations),
        _ => {
            abort_lease(tx, &relations);
            return Ok(());
        }
    }
    if let Some(first) = relations.first() {
        let expires_ms = Some(tx.time_ms().saturating_add(LEASE_MS));
        update_lease(tx, *first, |lease| lease.expires_ms = expires_ms);
    }
    Ok(())
}

fn leased_relation<'t>(
    tx: &'t Transaction<'_>,
    relation: RelationId,
) -> (&'t RelationRecord, &'t Lease) {
    let found =
        latest_relation(tx, relation).and_then(|record| Some((record, record.open_lease()?)));
    guaranteed(found, "the relations of an open lease all have it")
}

fn update_lease(tx: &mut Transaction<'_>, relation: RelationId, update: impl FnOnce(&mut Lease)) {
    let mut record = leased_relation(tx, relation).0.clone();
    update(lease_mut(&mut record));
    tx.put(record);
}

fn begin_lease(tx: &mut Transaction<'_>, requests: &[LeaseRequest]) -> OperationResult {
    let relations: Vec<RelationId> = requests.iter().map(|request| request.relation).collect();
    if relations.is_empty() || !relations.is_sorted_by(|a, b| a < b) {
        return Err(ResultCode::BadDefinition);
    }
    tx.charge_work(DEFINITION.saturating_mul(requests.len()))?;
    tx.writes.relations.lease = Some(tx.id());
    for request in requests {
        let record = leased_record(tx, request, &relations);
        let record = record.map_err(|code| note(tx, Failure::new(code, request.relation)))?;
        stage_definition(tx, record);
        tx.check_limits()?;
    }
    Ok(())
}

/// Returns the record of a relation at the beginning of a lease on `relations`.
fn leased_record(
    tx: &mut Transaction<'_>,
    request: &LeaseRequest,
    relations: &[RelationId],
) -> Result<RelationRecord, ResultCode> {
    let LeaseRequest { relation, expected, name, kind } = request;
    let (mut record, kind) = if let Some((schema, name)) = name {
        let kind = kind.as_ref().ok_or(ResultCode::BadDefinition)?;
        let new = new_relation(tx, Some(*relation), *expected, (schema, name), kind)?;
        (RelationRecord { kind: new.kind.emptied(), dropped: true, ..new.clone() }, new.kind)
    } else {
        let record = current_relation(tx, *relation)?;
        record.kind.rows().ok_or(ResultCode::NotATable)?;
        // As in PostgreSQL, the right to insert is not enough to lock others out.
        let may_lock = permits(tx, record, RIGHT_UPDATE) || permits(tx, record, RIGHT_DELETE);
        if !may_lock || (kind.is_some() && !tx.signed_by(&record.owner)) {
            return Err(ResultCode::NotPermitted);
        }
        if record.lease.is_some() {
            return Err(ResultCode::TableLocked);
        }
        if relation_before(tx, *relation) != *expected {
            return Err(ResultCode::DefinitionChanged);
        }
        let kind = kind.as_ref().map(|kind| replacing_kind(tx, record, kind)).transpose()?;
        (record.clone(), kind.unwrap_or_else(|| record.kind.clone()))
    };
    let definitions = kind.rows().zip(working_rows(&record));
    record.lease = Some(Box::new(Lease {
        id: tx.id(),
        holder: tx.author(),
        tag: record.links.version + 1,
        relations: relations.to_vec(),
        expires_ms: (relations.first() == Some(relation))
            .then(|| tx.time_ms().saturating_add(LEASE_MS)),
        checks_all: definitions.is_some_and(|(new, old)| !new.admits_rows_of(old)),
        kind,
        has_rows: false,
        has_replaced: false,
        state: LeaseState::Writing,
    }));
    Ok(record)
}

fn stage_rows(
    tx: &mut Transaction<'_>,
    id: TransactionId,
    relation: RelationId,
    changes: &[RowChange],
) -> OperationResult {
    let (record, lease) = leased_relation(tx, relation);
    if lease.state != LeaseState::Writing {
        return Err(ResultCode::WrongLeaseState);
    }
    check_rights(tx, record, changes)?;
    tx.writes.relations.lease = Some(id);
    update_lease(tx, relation, |lease| {
        lease.has_rows |= !changes.is_empty();
        lease.has_replaced |=
            changes.iter().any(|change| !matches!(change, RowChange::Insert { .. }));
    });
    write_rows(tx, relation, changes)
}

/// Indexes the next rows or, when all are indexed, checks them. It never does both, because the
/// indexes change only on commit.
fn validate_step(
    tx: &mut Transaction<'_>,
    id: TransactionId,
    relations: &[RelationId],
) -> OperationResult {
    tx.charge_work(ROW_SCANNED * relations.len())?;
    tx.writes.relations.lease = Some(id);
    let state_of = |lease: &Lease| match lease.state {
        LeaseState::Writing if lease.checks_all => LeaseState::Indexing(RowKey::MIN),
        LeaseState::Writing if lease.has_rows => LeaseState::Checking(RowKey::MIN),
        LeaseState::Writing => LeaseState::Checked,
        state => state,
    };
    if relations
        .iter()
        .all(|relation| leased_relation(tx, *relation).1.state == LeaseState::Checked)
    {
        return Err(ResultCode::NothingToValidate);
    }
    let is_indexing = relations
        .iter()
        .any(|of| matches!(state_of(leased_relation(tx, *of).1), LeaseState::Indexing(_)));
    let until = tx.work().spent() + STEP_WORK;
    for relation in relations {
        let (record, lease) = leased_relation(tx, *relation);
        let state = match state_of(lease) {
            LeaseState::Indexing(from) => index_rows(tx, record, from, until)
                .map(|next| next.map_or(LeaseState::Checking(RowKey::MIN), LeaseState::Indexing)),
            LeaseState::Checking(from) if !is_indexing => check_rows(tx, record, from, until)
                .map(|next| next.map_or(LeaseState::Checked, LeaseState::Checking)),
            state => Ok(state),
        };
        let old = lease.state;
        let state = state.map_err(|failure| note(tx, failure))?;
        if state != old {
            update_lease(tx, *relation, |lease| lease.state = state);
        }
    }
    Ok(())
}

/// Visits a table's rows from a key on, until the transaction has done `until` units of work.
/// Returns the key of the first row that it did not visit.
fn visit_rows(
    tx: &Transaction<'_>,
    relation: RelationId,
    from: RowKey,
    until: u64,
    mut visit: impl FnMut(&RowRecord) -> Result<(), Failure>,
) -> Result<Option<RowKey>, Failure> {
    let work = tx.work();
    for stored in tx.committed().rows_between(relation, from, RowKey::MAX) {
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
    tx: &Transaction<'_>,
    record: &RelationRecord,
    from: RowKey,
    until: u64,
) -> Result<Option<RowKey>, Failure> {
    let keys = indexed_keys(record);
    let Some(definition) = working_rows(record).filter(|_| !keys.is_empty()) else {
        return Ok(None);
    };
    visit_rows(tx, record.number, from, until, |row| {
        row.values
            .iter()
            .for_each(|values| add_indexing_work(definition, &keys, values, tx.work()));
        Ok(())
    })
}

fn check_rows(
    tx: &Transaction<'_>,
    record: &RelationRecord,
    from: RowKey,
    until: u64,
) -> Result<Option<RowKey>, Failure> {
    let Some((definition, lease)) = working_rows(record).zip(record.open_lease()) else {
        return Ok(None);
    };
    let (table, checker) = ((record.number, definition), Checker::new(tx));
    let dependents =
        dependents_of(tx, record.number).map_err(|code| Failure::new(code, record.number))?;
    visit_rows(tx, record.number, from, until, |row| {
        let is_staged = row.is_unpublished(record);
        if row.values.is_some() && (is_staged || lease.checks_all) {
            if !is_staged {
                checker.check_row(table, row)?;
            }
            checker.check_unique(table, row)?;
            checker.targets(table, row, false)?;
        }
        let replaced = row.replaced().filter(|_| is_staged);
        replaced
            .map_or(Ok(()), |old| checker.check_released(table, &dependents, row.key, &old.values))
    })
}

fn publish(tx: &mut Transaction<'_>, relations: &[RelationId]) -> OperationResult {
    let is_checked = relations
        .iter()
        .all(|relation| leased_relation(tx, *relation).1.state == LeaseState::Checked);
    if !is_checked || !tx.writes.relations.is_untouched() {
        return Err(ResultCode::WrongLeaseState);
    }
    for relation in relations {
        let mut record = leased_relation(tx, *relation).0.clone();
        let Lease { kind, has_replaced, .. } = lease_mut(&mut record).clone();
        (record.kind, record.dropped) = (kind, false);
        end_lease(tx, &mut record, has_replaced.then_some(LeaseState::Published));
        tx.writes.relations.published.insert(*relation);
        stage_definition(tx, record);
    }
    Ok(())
}

/// Aborts the open lease on `relations`. This cannot fail.
pub(super) fn abort_lease(tx: &mut Transaction<'_>, relations: &[RelationId]) {
    for relation in relations {
        let mut record = leased_relation(tx, *relation).0.clone();
        let has_rows = lease_mut(&mut record).has_rows;
        end_lease(tx, &mut record, has_rows.then_some(LeaseState::Aborted));
        if record.dropped {
            record.lease = None;
        }
        tx.put(record);
    }
}

/// Removes a relation's lease or, if its rows need a purge, leaves it in the given state until
/// then.
fn end_lease(tx: &Transaction<'_>, record: &mut RelationRecord, purged: Option<LeaseState>) {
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
        purged.map(|_| Purge { from: relation_bounds(record.number).0, due_ms: tx.time_ms() });
}
