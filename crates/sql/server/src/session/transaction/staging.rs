//! The commit of a transaction that is too large for one ledger transaction.
//!
//! ```text
//! preconditions, begin ─▶ write … ─▶ validate … ─▶ preconditions, publish, other DDL, payments
//! ```
//! Only the last step has a visible effect. If any step fails the lease is aborted, and if this
//! process dies it expires. `docs/reference/sql-tables.md#user-defined-tables` describes the
//! ledger's side.

use super::commit::{CommitFailure, Committed, result_error, submit};
use super::operations::{Changes, recorded};
use crate::error::{SqlError, SqlResultExt as _, code};
use crate::query::engine::Engine;
use kanjo_types::outcome::ResultCode;
use kanjo_types::relation::{LEASE_MS, StagingStep};
use kanjo_types::row::RowChange;
use kanjo_types::{Operation, RelationId, TransactionId, codec};
use std::time::{Duration, Instant};

/// The number of rows, and their size in bytes, at which a step is full. Such a step takes the
/// ledger a small part of a block's work budget.
const STEP_ROWS_MAX: usize = 4_096;
const STEP_BYTES_MAX: usize = 512 << 10;
/// The time between two looks at whether a lease has ended.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

type StepResult<T> = Result<T, CommitFailure>;

/// A lease that this session holds.
struct Staging<'a> {
    engine: &'a Engine,
    role: &'a str,
    lease: TransactionId,
    relations: Vec<RelationId>,
}

fn stage(step: StagingStep) -> Operation {
    Operation::Stage { step: Box::new(step) }
}

fn submit_now(engine: &Engine, role: &str, operations: Vec<Operation>) -> StepResult<Committed> {
    submit(engine, role, operations, None, &engine.store.snapshot().sql()?)
}

/// Commits the changes under a lease.
pub(super) fn commit(engine: &Engine, role: &str, changes: &Changes<'_>) -> StepResult<Committed> {
    let requests = changes.lease_requests();
    let relations: Vec<RelationId> = requests.iter().map(|request| request.relation).collect();
    let Some(&relation) = relations.first() else {
        return Err(result_error(ResultCode::WorkLimit, "").into());
    };
    let conditions = changes.conditions.iter().map(|(_, condition)| condition.clone());
    let begin = conditions.chain([stage(StagingStep::Begin { relations: requests })]).collect();
    let (_, lease) = submit_now(engine, role, begin).map_err(without_effect).map_err(with_hint)?;
    let staging = Staging { engine, role, lease, relations };
    let done = staging.prepare(changes, relation).map_err(without_effect).and_then(|()| {
        let publish = stage(StagingStep::Publish { lease, relation });
        let operations = changes.final_transaction(publish, &staging.relations);
        let key = changes.writes.idempotency_key.as_deref();
        submit(engine, role, operations, key, &engine.store.snapshot().sql()?)
    });
    let ended = match &done {
        Ok(published) => Some(*published),
        // If this fails too, the lease has been published or will expire.
        Err(_) => staging.step(StagingStep::Abort { lease, relation }).ok(),
    };
    let height = ended.map(|(height, _)| staging.await_release(height));
    done.map(|(published, id)| (height.unwrap_or(published), id))
}

/// Corrects the error of a step before the last, whose outcome does not matter to the client.
fn without_effect(failure: CommitFailure) -> CommitFailure {
    if failure.error.code != code::OUTCOME_UNKNOWN {
        return failure;
    }
    SqlError::new(code::UNAVAILABLE, "the node did not answer, so the transaction was rolled back")
        .into()
}

fn with_hint(mut failure: CommitFailure) -> CommitFailure {
    if failure.result == Some(ResultCode::NotPermitted) {
        let hint =
            "a transaction of this size locks its tables, which needs UPDATE or DELETE on them";
        failure.error = failure.error.hint(hint);
    }
    failure
}

impl Staging<'_> {
    fn step(&self, step: StagingStep) -> StepResult<Committed> {
        submit_now(self.engine, self.role, vec![stage(step)])
    }

    /// Stages all rows and has the ledger validate them. `first` is a relation of the lease.
    fn prepare(&self, changes: &Changes<'_>, first: RelationId) -> StepResult<()> {
        for (relation, changed) in &changes.relations {
            let (mut rows, mut bytes) = (Vec::new(), 0);
            for change in changes.row_changes(changed) {
                bytes += codec::Sizes::of(&change).effective();
                rows.push(change);
                if rows.len() >= STEP_ROWS_MAX || bytes >= STEP_BYTES_MAX {
                    self.write(*relation, &std::mem::take(&mut rows))?;
                    bytes = 0;
                }
            }
            self.write(*relation, &rows)?;
        }
        // Every successful step advances through a finite number of rows.
        loop {
            match self.step(StagingStep::Validate { lease: self.lease, relation: first }) {
                Ok(_) => {}
                Err(failure) if failure.result == Some(ResultCode::NothingToValidate) => {
                    return Ok(());
                }
                Err(failure) => return Err(failure),
            }
        }
    }

    /// Stages rows, in halves if they are too much work for one step.
    fn write(&self, relation: RelationId, changes: &[RowChange]) -> StepResult<()> {
        if changes.is_empty() {
            return Ok(());
        }
        match self.step(StagingStep::Write {
            lease: self.lease,
            relation,
            changes: changes.to_vec(),
        }) {
            Err(failure) if failure.result == Some(ResultCode::WorkLimit) && changes.len() > 1 => {
                let (first, second) = changes.split_at(changes.len() / 2);
                self.write(relation, first)?;
                self.write(relation, second)
            }
            done => done.map(|_| ()),
        }
    }

    /// Waits until the ledger has cleaned up after the lease, which ended at `height`, so that the
    /// session's next write does not find its own lock. Gives up if the store stops advancing.
    /// Returns the height from which the session must read.
    fn await_release(&self, height: u64) -> u64 {
        let (mut seen, mut since) = (0, Instant::now());
        while since.elapsed() < Duration::from_millis(LEASE_MS) {
            let Ok(snapshot) = self.engine.store.snapshot() else { break };
            let is_held = |relation: &RelationId| {
                let record = recorded(&snapshot, *relation).ok().flatten();
                record
                    .and_then(|(record, _)| record.lease)
                    .is_some_and(|lease| lease.id == self.lease)
            };
            if snapshot.height() >= height && !self.relations.iter().any(is_held) {
                return snapshot.height();
            }
            if snapshot.height() > seen {
                (seen, since) = (snapshot.height(), Instant::now());
            }
            drop(snapshot);
            std::thread::sleep(POLL_INTERVAL);
        }
        height
    }
}
