//! Planning for client-side signing: turns SQL statements into one unsigned transaction. None of
//! the custodial keys is used.

use crate::error::{SqlError, code};
use crate::providers::scan::SnapshotRows;
use crate::query::engine::Engine;
use crate::query::statement::{self, Command};
use crate::session::deadline::StatementDeadline;
use crate::session::{Session, WriteRequest};
use kanjo_auth::policy::{Reach, Rows as _, Viewer};
use kanjo_client::{BuildError, TransactionBuilder};
use kanjo_mvcc::{Content, Snapshot};
use kanjo_types::record::{Record, RowKey, Table};
use kanjo_types::row::RowChange;
use kanjo_types::transaction::Operation;
use kanjo_types::{TransactionBody, UserId};
use std::collections::BTreeSet;
use std::sync::Arc;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio::time::Instant;

/// Maximum number of concurrent plans. Further requests are refused.
const CONCURRENT_PLANS_MAX: usize = 16;

/// An unsigned transaction planned from SQL.
#[derive(Debug, Clone)]
pub struct Plan {
    /// The transaction body to sign.
    pub body: TransactionBody,
    /// The records of the tables and rows that it changes, which the body references by hash.
    pub records: Vec<Record>,
    /// The command tag of each statement.
    pub results: Vec<String>,
}

/// A handle for planning SQL on a running SQL server.
#[derive(Clone)]
pub struct Planner {
    pub(crate) engine: Arc<Engine>,
    /// The server's runtime, whose threads have the large stacks that planning needs.
    pub(crate) runtime: Handle,
    permits: Arc<Semaphore>,
}

impl std::fmt::Debug for Planner {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Planner")
    }
}

impl Planner {
    pub(crate) fn new(engine: Arc<Engine>, runtime: Handle) -> Self {
        Self { engine, runtime, permits: Arc::new(Semaphore::new(CONCURRENT_PLANS_MAX)) }
    }

    /// Plans write statements as one transaction, for `user` to sign. They read with that user's
    /// privileges, and the built-in tables only if `reach` covers them.
    ///
    /// # Errors
    /// Returns [`SqlError`] if a statement fails or is not a write, if nothing would change, or if
    /// too many plans are in progress.
    pub async fn plan(&self, user: UserId, reach: Reach, sql: String) -> Result<Plan, SqlError> {
        let Ok(permit) = Arc::clone(&self.permits).try_acquire_owned() else {
            let message =
                format!("{CONCURRENT_PLANS_MAX} plans are already in progress; try again");
            return Err(SqlError::new(code::TOO_MANY_CONNECTIONS, message));
        };
        let engine = Arc::clone(&self.engine);
        let planned = self.runtime.spawn(async move {
            let planned = plan(&engine, user, reach, &sql).await;
            drop(permit);
            planned
        });
        let stopped = |_| SqlError::new(code::UNAVAILABLE, "the SQL server has stopped");
        planned.await.map_err(stopped)?
    }
}

async fn plan(
    engine: &Arc<Engine>,
    user: UserId,
    reach: Reach,
    sql: &str,
) -> Result<Plan, SqlError> {
    let session = Session::for_signer(user, reach);
    let commands = statement::parse(sql, &engine.limits, "")?;
    session.begin_explicit(None);
    *session.deadline.lock() = Some(Instant::now() + engine.limits.statement_timeout);
    let mut deadline = StatementDeadline::new(Arc::clone(&session.deadline), None);
    let mut results = Vec::new();
    for command in commands {
        match command {
            Command::Write(statement) => {
                let request = WriteRequest::Statement(&statement);
                let result =
                    session.write(engine, &mut deadline, request, |done| Ok(done.command_tag()));
                results.push(result.await?);
            }
            Command::Begin { .. } | Command::Commit => {}
            _ => {
                let message = "only write statements can be planned";
                return Err(
                    SqlError::not_supported(message).hint("run queries over a SQL connection")
                );
            }
        }
    }
    let open = session.transaction.lock().take();
    let open = open.ok_or_else(|| SqlError::new(code::INTERNAL, "no transaction"))?;
    let Some(assembled) = Session::assemble(engine, open)? else {
        let message = "the statements change nothing: there is nothing to sign";
        return Err(SqlError::new("02000", message));
    };
    check_readable(user, &assembled.operations, &assembled.snapshot)?;
    let records = referenced_records(&assembled.operations, &assembled.snapshot)?;
    let builder = TransactionBuilder::new(engine.chain, user).operations(assembled.operations);
    let body = builder.body().map_err(|error| match error {
        BuildError::Refused(refused) => {
            let message = format!("cannot build the transaction: {refused}");
            SqlError::new(code::LIMIT_EXCEEDED, message)
        }
        BuildError::NoRandomness(_) => SqlError::new(code::IO, error.to_string()),
    })?;
    Ok(Plan { body, records, results })
}

/// Refuses a plan that would show its signer existing rows that it may not read, as a cascade into
/// another user's table does.
fn check_readable(
    user: UserId,
    operations: &[Operation],
    snapshot: &Snapshot,
) -> Result<(), SqlError> {
    let (viewer, rows) = (Viewer { reach: Reach::Own, users: &[user] }, SnapshotRows(snapshot));
    // A table that is not in the snapshot is created by this plan, so all its rows are the
    // signer's.
    let is_hidden = |relation| {
        let exists = rows.record(Table::Relations, RowKey::relation(relation)).is_some();
        exists && !viewer.may_select(&rows, relation)
    };
    let shows_rows = |operation: &Operation| match operation {
        Operation::Write { relation, changes, .. } => {
            changes.iter().any(|it| !matches!(it, RowChange::Insert { .. })) && is_hidden(*relation)
        }
        _ => false,
    };
    if operations.iter().any(shows_rows) {
        let message = "permission denied: the statements change rows that the signer may not read";
        return Err(SqlError::new(code::NOT_PERMITTED, message)
            .hint("the owner of the referencing table can GRANT SELECT on it"));
    }
    Ok(())
}

/// Returns the records that the operations reference by hash.
fn referenced_records(
    operations: &[Operation],
    snapshot: &Snapshot,
) -> Result<Vec<Record>, SqlError> {
    let mut keys = BTreeSet::new();
    for operation in operations {
        match operation {
            Operation::Define { relation: Some(relation), .. } => {
                keys.insert((Table::Relations, RowKey::relation(*relation)));
            }
            Operation::Write { relation, changes, .. } => {
                keys.insert((Table::Relations, RowKey::relation(*relation)));
                keys.extend(changes.iter().filter_map(|change| match change {
                    RowChange::Insert { .. } => None,
                    RowChange::Update { key, .. } | RowChange::Delete { key, .. } => {
                        Some((Table::Rows, *key))
                    }
                }));
            }
            _ => {}
        }
    }
    let mut records = Vec::new();
    for (table, key) in keys {
        if let Some(version) = snapshot.get(table, &key)?
            && let Content::Record(record) = &version.content
        {
            records.push(record.as_ref().clone());
        }
    }
    Ok(records)
}
