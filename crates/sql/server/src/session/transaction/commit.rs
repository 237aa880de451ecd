//! Commit: signs a transaction's operations, submits them, and waits until they are final.
//!
//! All functions block, and cannot be cancelled, because that would leave the outcome unknown.

use super::operations::Changes;
use super::{ReadSet, WriteSet, staging};
use crate::error::{Result, SqlError, code};
use crate::query::engine::Engine;
use crate::session::custody;
use crate::session::roles::Role;
use kanjo_api::SubmitOutcome;
use kanjo_client::ClientError;
use kanjo_mvcc::Snapshot;
use kanjo_sql_types::ErrorSubject;
use kanjo_types::outcome::ResultCode;
use kanjo_types::quota::unrecorded_result;
use kanjo_types::relation::UniqueKey;
use kanjo_types::transaction::{Operation, SignedTransaction, TRANSACTION_BYTES_MAX};
use kanjo_types::{Refusal, TransactionId, UserId, codec};
use std::time::Duration;

/// The number of changed rows, and the sizes of the operations in bytes, above which a transaction
/// does not fit into one ledger transaction.
const SINGLE_ROWS_MAX: usize = 8_192;
const SINGLE_BYTES_MAX: usize = TRANSACTION_BYTES_MAX - 4_096;
/// The pause after a commit that met another transaction's lease, so that retries outlast a short
/// one.
const LOCKED_PAUSE: Duration = Duration::from_millis(500);

/// Maximum number of relations that an error names.
const NAMES_SHOWN_MAX: usize = 10;

/// The height and the id of a successful ledger transaction.
pub(crate) type Committed = (u64, TransactionId);

/// A transaction that was not recorded, or was recorded as failed.
#[derive(Debug)]
pub(crate) struct CommitFailure {
    pub error: SqlError,
    /// The ledger's result, if it recorded the transaction or a conflict was foreseen.
    pub result: Option<ResultCode>,
}

impl From<SqlError> for CommitFailure {
    fn from(error: SqlError) -> Self {
        Self { error, result: None }
    }
}

impl From<CommitFailure> for SqlError {
    fn from(failure: CommitFailure) -> Self {
        failure.error
    }
}

impl CommitFailure {
    /// Returns whether an autocommit statement may be retried: after a serialization failure or,
    /// with `retry_on_duplicate`, if another transaction took the same key.
    pub(crate) fn is_retryable(&self, retry_on_duplicate: bool) -> bool {
        let is_taken = matches!(self.result, Some(ResultCode::RowExists | ResultCode::NotUnique));
        self.error.code == "40001" || retry_on_duplicate && is_taken
    }

    /// Reports a duplicate key as a serialization failure if a retry would not meet it, because the
    /// transaction has `ON CONFLICT`.
    pub(crate) fn for_client(self, retry_on_duplicate: bool) -> Self {
        match self.result.filter(|_| self.is_retryable(retry_on_duplicate)) {
            Some(result) => Self { error: serialization_failure(result), ..self },
            None => self,
        }
    }
}

/// Returns the error for a conflict with a concurrent transaction.
pub(crate) fn serialization_failure(result: ResultCode) -> SqlError {
    let message = "could not serialize access due to a concurrent transaction";
    SqlError::new("40001", message).detail(result.message()).hint("run the transaction again")
}

/// Converts a result code of the ledger into an error about `subject`, which may be empty.
pub(crate) fn result_error(result: ResultCode, subject: &str) -> SqlError {
    match result.sqlstate() {
        state if state == "40001" => serialization_failure(result),
        state if subject.is_empty() => SqlError::new(state, result.message()),
        state => SqlError::new(state, format!("{subject}: {}", result.message())),
    }
}

/// Returns the operations of a transaction that `user` signs on the client side, preconditions
/// first. Returns none if it changes nothing.
pub(crate) fn assemble(
    snapshot: &Snapshot,
    user: UserId,
    writes: &WriteSet,
    reads: &ReadSet,
) -> Result<Vec<Operation>> {
    single_transaction(&Changes::new(snapshot, user, writes, reads)?).ok_or_else(|| {
        let message =
            "the changes do not fit into one ledger transaction, as client-side signing needs";
        SqlError::new(code::LIMIT_EXCEEDED, message).hint("split them into smaller transactions")
    })
}

/// Returns whether a transaction has so many rows that it is certain to need a lease.
pub(super) fn is_large(writes: &WriteSet) -> bool {
    writes.rows.len() > SINGLE_ROWS_MAX
}

fn single_transaction(changes: &Changes<'_>) -> Option<Vec<Operation>> {
    let operations = (!is_large(changes.writes)).then(|| changes.single_transaction());
    operations.filter(|operations| codec::Sizes::of(operations).effective() <= SINGLE_BYTES_MAX)
}

/// Commits a transaction with the key of `role`, in one ledger transaction or under a lease.
/// Returns `None` if it changes nothing.
pub(crate) fn commit(
    engine: &Engine,
    role: &str,
    snapshot: std::sync::Arc<Snapshot>,
    writes: &WriteSet,
    reads: &ReadSet,
) -> Result<Option<Committed>, CommitFailure> {
    if writes.is_empty() {
        return Ok(None);
    }
    let changes = Changes::new(&snapshot, role_of(engine, role)?.user, writes, reads)?;
    let single = match single_transaction(&changes) {
        Some(operations) if operations.is_empty() => return Ok(None),
        Some(operations) => {
            let key = writes.idempotency_key.as_deref();
            Some(submit(engine, role, operations, key, &snapshot))
        }
        None => None,
    };
    // Staging takes long, and an old snapshot would keep the store from freeing old versions.
    drop(snapshot);
    let is_too_large = |failure: &CommitFailure| failure.result == Some(ResultCode::WorkLimit);
    let done = match single {
        Some(Err(failure)) if is_too_large(&failure) => staging::commit(engine, role, &changes),
        Some(done) => done,
        None => staging::commit(engine, role, &changes),
    };
    done.map(Some).map_err(|failure| explained(failure, &changes))
}

/// Returns the failure of a transaction that is not submitted, because its result is known.
pub(super) fn foreseen(
    result: ResultCode,
    snapshot: &Snapshot,
    user: UserId,
    writes: &WriteSet,
) -> CommitFailure {
    let failure = CommitFailure { error: result_error(result, ""), result: Some(result) };
    Changes::new(snapshot, user, writes, &ReadSet::default())
        .map_or_else(CommitFailure::from, |changes| explained(failure, &changes))
}

fn explained(mut failure: CommitFailure, changes: &Changes<'_>) -> CommitFailure {
    if failure.result == Some(ResultCode::TableLocked) {
        std::thread::sleep(LOCKED_PAUSE);
    }
    if let Some(error) = failure.result.and_then(|result| lost_race(result, changes)) {
        return CommitFailure { error, ..failure };
    }
    if failure.result.is_some() && !failure.is_retryable(false) && !changes.relations.is_empty() {
        let names = changes.relations.values().map(|of| of.new.name.as_str());
        let more = (changes.relations.len() > NAMES_SHOWN_MAX).then_some("and others");
        let names = names.take(NAMES_SHOWN_MAX).chain(more).collect::<Vec<_>>().join(", ");
        failure.error = failure.error.detail(format!("The transaction changes: {names}."));
    }
    failure
}

/// Returns the error for a violated constraint. The statements have checked it in the snapshot, so
/// a concurrent transaction is the cause. The ledger does not say which constraint it is: unless
/// there is only one candidate, the client is told to retry, and then gets the statement's error.
fn lost_race(result: ResultCode, changes: &Changes<'_>) -> Option<SqlError> {
    use ResultCode::{
        CheckFailed, FeeTooHigh, ForeignKeyViolation, NotUnique, NullValue, RowExists,
        StillReferenced,
    };
    let retry = || serialization_failure(result);
    match result {
        RowExists | NotUnique => {}
        ForeignKeyViolation | StillReferenced | CheckFailed | NullValue => return Some(retry()),
        // Only a condition on a fee that the transaction has seen fails like this.
        FeeTooHigh => return Some(retry()),
        _ => return None,
    }
    let tables = changes.relations.values().filter_map(|of| Some((&of.new, of.new.kind.rows()?)));
    let mut candidates = tables.flat_map(|(record, definition)| {
        let is_candidate = move |key: &UniqueKey| {
            (key.is_plain() && key.columns == definition.key) == (result == RowExists)
        };
        let keys = definition.unique_keys().filter(move |(_, key)| is_candidate(key));
        // A sequence's counter has a key, but no constraint.
        let counter = (record.table().is_none() && result == RowExists).then_some(None);
        keys.map(move |(constraint, _)| Some((record, &constraint.name))).chain(counter)
    });
    let (Some(Some((record, name))), None) = (candidates.next(), candidates.next()) else {
        return Some(retry());
    };
    let subject = ErrorSubject {
        schema: record.schema.clone(),
        table: record.name.clone(),
        constraint: Some(name.clone()),
        ..ErrorSubject::default()
    };
    let message = format!("duplicate key value violates unique constraint \"{name}\"");
    Some(SqlError::new(result.sqlstate(), message).subject(subject))
}

fn role_of<'a>(engine: &'a Engine, name: &str) -> Result<&'a Role> {
    engine.roles.get(name).ok_or_else(|| {
        let message = format!("role \"{name}\" is read-only: it has no ledger user");
        SqlError::new(code::NOT_PERMITTED, message)
    })
}

/// Signs operations with the key of `role` and submits them as one ledger transaction, which
/// has the idempotency key if one is given.
pub(crate) fn submit(
    engine: &Engine,
    role: &str,
    operations: Vec<Operation>,
    idempotency_key: Option<&str>,
    snapshot: &Snapshot,
) -> Result<Committed, CommitFailure> {
    let (transaction, charge) =
        custody::sign(engine, role, role_of(engine, role)?, operations, idempotency_key, snapshot)?;
    let done = send(engine, &transaction);
    if done.as_ref().is_err_and(|failure| failure.error.code != code::OUTCOME_UNKNOWN) {
        engine.authenticator.custodian.release(charge);
    }
    done
}

fn send(engine: &Engine, signed: &SignedTransaction) -> Result<Committed, CommitFailure> {
    let client = engine.client.as_ref();
    let client = client
        .ok_or_else(|| SqlError::new(code::NOT_PERMITTED, "this SQL service is read-only"))?;
    let id = signed.body.id();
    let refused = |why: String| {
        let message = format!("the ledger refused the transaction: {why}");
        Err(SqlError::new(code::UNAVAILABLE, message).into())
    };
    let failed =
        |result| Err(CommitFailure { error: result_error(result, ""), result: Some(result) });
    let key_is_taken = || {
        let message = "a concurrent transaction has the same idempotency key";
        Err(SqlError::new("40001", message).hint("run the transaction again").into())
    };
    match client.submit_for_outcome(signed) {
        Ok(SubmitOutcome::Recorded { id: first, .. }) if first != id => key_is_taken(),
        Ok(SubmitOutcome::Refused { refusal: Refusal::IdempotencyConflict, .. }) => key_is_taken(),
        Ok(SubmitOutcome::Recorded { height, position, result: ResultCode::Ok, .. }) => {
            engine.commits.record(height, position);
            Ok((height, id))
        }
        Ok(outcome @ SubmitOutcome::Recorded { result, .. }) => {
            match client.original_of(&outcome) {
                Some(original) => {
                    let detail = kanjo_api::submit::duplicate_detail(result.code(), &original);
                    let error = result_error(result, "").detail(detail);
                    Err(CommitFailure { error, result: Some(result) })
                }
                None => failed(result),
            }
        }
        Ok(SubmitOutcome::Refused { refusal: refusal @ Refusal::GrowthBudgetExceeded, field }) => {
            let state = ResultCode::QuotaExceeded.sqlstate();
            Err(SqlError::new(state, refusal.message()).detail(field).into())
        }
        // A conflict is reported as one even if the author's log budget cannot record it.
        Ok(SubmitOutcome::Refused { refusal, field }) => match unrecorded_result(&field) {
            Some(result) if !result.is_ok() => failed(result),
            _ => refused(format!("{refusal} ({field})")),
        },
        Err(ClientError::OutcomeUnknown { cause, .. }) => {
            let message = format!("the outcome of the transaction is unknown: {cause}");
            let hint = match signed.body.idempotency_key {
                Some(_) => "run the transaction again, with the same idempotency key".to_owned(),
                None => format!("check with: SELECT * FROM transactions WHERE id = '{id}'"),
            };
            Err(SqlError::new(code::OUTCOME_UNKNOWN, message).hint(hint).into())
        }
        Err(error) => refused(error.to_string()),
    }
}
