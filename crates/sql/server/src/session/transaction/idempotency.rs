//! Idempotency keys of SQL transactions, which make it safe to repeat one whose outcome is unknown.
//!
//! The ledger records only one transaction with a key, and refuses any other. A repeat in SQL is
//! such another one, because it is planned on a later snapshot. So the payments are compared here.
//!
//! # Invariants
//! - A repeat changes nothing.
//! - It succeeds only if all that it has told its client is true: it makes the first one's payments
//!   and changes no rows. The keys or values that it returned for rows would not be those stored.

use super::WriteSet;
use super::commit::{CommitFailure, Committed, result_error};
use crate::error::{Result, SqlError, SqlResultExt as _, code};
use crate::session::Session;
use crate::session::notice::Severity;
use kanjo_api::SubmitOutcome;
use kanjo_client::Client;
use kanjo_sql_types::ErrorSubject;
use kanjo_types::stored::{Location, decode_signed};
use kanjo_types::{Operation, ResultCode, TransactionId, UserId};

/// The transaction that has used up a key.
struct FirstUse {
    id: TransactionId,
    at: Location,
    result: ResultCode,
}

fn first_use(client: &Client, author: UserId, key: &str) -> Result<Option<FirstUse>> {
    let failed = |why: String| {
        let message =
            format!("cannot look up the idempotency key, so nothing was submitted: {why}");
        Err(SqlError::new(code::UNAVAILABLE, message))
    };
    match client.outcome_by_key(author, key) {
        Ok(SubmitOutcome::Recorded { id, height, position, result, .. }) => {
            Ok(Some(FirstUse { id, at: Location { height, position }, result }))
        }
        Ok(SubmitOutcome::Refused { refusal, .. }) => failed(refusal.to_string()),
        Err(error) if error.is_not_found() => Ok(None),
        Err(error) => failed(error.to_string()),
    }
}

impl FirstUse {
    /// Returns the error for a repeat that cannot be answered as the first one was.
    fn error(&self, key: &str) -> SqlError {
        let Self { id, result, .. } = *self;
        if !result.is_ok() {
            let error = result_error(result, "");
            // A client retries after 40001, which cannot help here.
            let code =
                if error.code == "40001" { code::BAD_VALUE.into() } else { error.code.clone() };
            return SqlError::new(code, result.message())
                .detail(format!("That was the result of transaction {id}, which has used up the idempotency key '{key}'."))
                .hint("use a new key to try again");
        }
        let subject = ErrorSubject {
            schema: "kanjo".to_owned(),
            table: "transactions".to_owned(),
            constraint: Some("idempotency_key".to_owned()),
            ..ErrorSubject::default()
        };
        SqlError::new(
            "23505",
            format!("the transaction with the idempotency key '{key}' is already committed"),
        )
        .detail(format!("It is transaction {id}. This repeat has changed nothing."))
        .subject(subject)
    }

    /// Returns whether its payments are those of `writes`.
    fn has_payments_of(&self, session: &Session, writes: &WriteSet) -> Result<bool> {
        let Location { height, position } = self.at;
        let blocks = session.engine.storage.log.blocks(height, height).sql()?;
        let entry = blocks.first().and_then(|block| block.entries.get(position as usize));
        let (signed, _) =
            entry.and_then(|entry| decode_signed(&entry.raw).ok()).ok_or_else(|| {
                SqlError::new(code::IO, format!("cannot read transaction {}", self.id))
            })?;
        let payments = signed.body.operations.iter().filter(|it| {
            let changes_tables = matches!(
                it,
                Operation::Write { .. } | Operation::Define { .. } | Operation::Stage { .. }
            );
            !changes_tables && !it.is_condition()
        });
        Ok(payments.eq(writes.operations()))
    }
}

/// Fails if a transaction has used up the key.
pub(crate) fn check_unused(client: &Client, author: UserId, key: &str) -> Result<()> {
    first_use(client, author, key)?.map_or(Ok(()), |first| Err(first.error(key)))
}

/// Returns the earlier commit that `writes` repeat, or `None` if their key is unused.
fn earlier_commit(session: &Session, writes: &WriteSet) -> Result<Option<Committed>> {
    let (Some(key), Some(client), Some(author)) =
        (&writes.idempotency_key, &session.engine.client, session.login.user)
    else {
        return Ok(None);
    };
    let Some(first) = first_use(client, author, key)? else { return Ok(None) };
    if !first.has_payments_of(session, writes)? {
        let message = format!("the idempotency key '{key}' was used for other payments");
        let detail = format!("It belongs to transaction {}.", first.id);
        return Err(SqlError::new(code::BAD_VALUE, message).detail(detail).hint("use a new key"));
    } else if !first.result.is_ok() || !writes.tables().is_empty() {
        return Err(first.error(key));
    }
    let notice =
        format!("already paid by transaction {}, which has the same idempotency key", first.id);
    session.notify(Severity::Notice, SqlError::new("00000", notice));
    Ok(Some((first.at.height, first.id)))
}

/// Runs `commit`, unless `writes` have an idempotency key that is used up.
pub(crate) fn once(
    session: &Session,
    writes: &WriteSet,
    commit: impl FnOnce() -> Result<Option<Committed>, CommitFailure>,
) -> Result<Option<Committed>, CommitFailure> {
    // Looking first keeps a repeat from counting against the role's spending limits.
    if let Some(earlier) = earlier_commit(session, writes)? {
        return Ok(Some(earlier));
    }
    match commit() {
        // A concurrent transaction with the same key may be the cause.
        Err(failure) if failure.is_retryable(true) => {
            earlier_commit(session, writes)?.map(Some).ok_or(failure)
        }
        done => done,
    }
}
