//! Planning for client-side signing: turns SQL statements into one unsigned transaction. None of
//! the custodial keys is used.

use crate::dml;
use crate::error::{Result, SqlError, SqlResultExt as _, code};
use crate::providers::scope::SnapshotRows;
use crate::query::StatementContext;
use crate::query::command::Command;
use crate::query::engine::{DATABASE, Engine};
use crate::session::backend::{Backend, Outcome};
use crate::session::transaction::commit;
use crate::session::{self, Login};
use kanjo_api::sql::{SqlQueryRequest, SqlRows};
use kanjo_auth::policy::{Reach, Rows as _, Viewer};
use kanjo_mvcc::{Content, Snapshot};
use kanjo_types::record::{Record, RowKey, Table};
use kanjo_types::relation::{ACL_SCHEMA, RelationKind};
use kanjo_types::row::RowChange;
use kanjo_types::transaction::Operation;
use kanjo_types::{TransactionBody, UserId};
use std::collections::BTreeSet;
use std::sync::Arc;
use tokio::sync::{Semaphore, oneshot};

/// Maximum number of concurrent plans and queries. Further requests are refused.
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
    engine: Arc<Engine>,
    permits: Arc<Semaphore>,
}

impl std::fmt::Debug for Planner {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Planner")
    }
}

impl Planner {
    pub(crate) fn new(engine: Arc<Engine>) -> Self {
        Self { engine, permits: Arc::new(Semaphore::new(CONCURRENT_PLANS_MAX)) }
    }

    /// Plans write statements as one transaction, for `user` to sign. They read with that user's
    /// privileges, and the built-in tables only if `reach` covers them.
    ///
    /// # Errors
    /// Returns [`SqlError`] if a statement fails or is not a write, if nothing would change, or if
    /// too many plans are in progress.
    pub async fn plan(&self, user: UserId, reach: Reach, sql: String) -> Result<Plan> {
        self.spawn(move |engine| plan(engine, user, reach, &sql)).await
    }

    /// Runs one read-only statement, which may read the built-in tables.
    ///
    /// # Errors
    /// Returns [`SqlError`] if the statement fails or would write, or if too many plans and queries
    /// are in progress.
    pub async fn query(&self, request: SqlQueryRequest) -> Result<SqlRows> {
        self.spawn(move |engine| session::read_only::query(engine, request)).await
    }

    /// Runs `work` on a session's thread.
    async fn spawn<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Arc<Engine>) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let Ok(permit) = Arc::clone(&self.permits).try_acquire_owned() else {
            let message = format!(
                "{CONCURRENT_PLANS_MAX} plans and queries are already in progress; try again"
            );
            return Err(SqlError::new(code::TOO_MANY_CONNECTIONS, message));
        };
        let engine = Arc::clone(&self.engine);
        let (sender, planned) = oneshot::channel();
        session::spawn(move || {
            let planned = work(&engine);
            drop(permit);
            // The requester may have gone.
            let _ = sender.send(planned);
        })?;
        planned.await.map_err(|_| SqlError::internal("internal error in the SQL engine"))?
    }
}

/// Runs the statements within one timeout, and returns their command tags.
fn run(backend: &mut Backend, sql: &str) -> Result<Vec<String>> {
    backend.session.start_statement();
    let (statements, _memory) = backend.split(sql)?;
    let mut results = Vec::new();
    for statement in &statements {
        let command = Command::parse(statement)?;
        let is_write = match &command {
            Command::Begin { modes, .. } if modes.is_empty() => continue,
            Command::End { commits: true, .. } => continue,
            Command::Query(query) => backend.plan(query, &[])?.0.is_write,
            command => matches!(command, Command::Ddl(_)),
        };
        if !is_write {
            let message = "only write statements can be planned";
            return Err(SqlError::not_supported(message).hint("run queries over a SQL connection"));
        }
        results.push(match backend.execute(&command, &[])? {
            Outcome::Done(tag) => tag,
            Outcome::Rows(cursor) => {
                let (mut cursor, mut rows) = (cursor.borrow_mut(), 0);
                while cursor.next_row()?.is_some() {
                    rows += 1;
                }
                cursor.tag(rows)
            }
            _ => return Err(SqlError::internal("a write has no command tag")),
        });
    }
    dml::prepare_commit(&StatementContext::new(&backend.session))?;
    Ok(results)
}

fn plan(engine: &Arc<Engine>, user: UserId, reach: Reach, sql: &str) -> Result<Plan> {
    let role = engine.roles.name_or_id(user);
    let login = Login {
        role,
        user: Some(user),
        reach,
        database: DATABASE.into(),
        is_planner: true,
        is_on_reader: false,
    };
    let mut backend = Backend::open(engine, login)?;
    let results = run(&mut backend, sql)?;
    let snapshot = backend.session.snapshot()?;
    let transaction = std::mem::take(&mut *backend.session.transaction.lock());
    let operations =
        commit::assemble(&snapshot, user, &transaction.writes, &transaction.reads.lock())?;
    if operations.is_empty() {
        let message = "the statements change nothing: there is nothing to sign";
        return Err(SqlError::new("02000", message));
    }
    let records = referenced_records(&operations, &snapshot)?;
    check_readable(user, &records, &snapshot)?;
    let key = transaction.writes.idempotency_key.as_deref();
    let builder = super::custody::builder(engine, user, key)?.operations(operations);
    let body = builder.body().map_err(super::custody::build_error)?;
    Ok(Plan { body, records, results })
}

/// Refuses a plan that would show its signer rows or definitions that it may not read, as a cascade
/// into another user's table does.
fn check_readable(user: UserId, records: &[Record], snapshot: &Snapshot) -> Result<()> {
    let viewer = Viewer { reach: Reach::Own, users: &[user], zones: &[] };
    let rows = SnapshotRows(snapshot);
    // A user who may draw from a sequence learns its state anyway.
    let is_sequence = |number| {
        let found = rows.record(Table::Relations, RowKey::relation(number));
        matches!(found.as_deref(), Some(Record::Relation(it)) if matches!(it.kind, RelationKind::Sequence(_)))
    };
    let is_readable = |record: &Record| match record {
        // Only operators change the grants on a built-in table, whichever of them made the first.
        Record::Relation(relation) if relation.schema == ACL_SCHEMA => true,
        Record::Relation(relation) if is_sequence(relation.number) => true,
        Record::Row(row) if is_sequence(row.relation) => true,
        _ => viewer.may_read(&rows, record),
    };
    if !records.iter().all(is_readable) {
        let message = "permission denied: the statements change data that the signer may not read";
        return Err(SqlError::new(code::NOT_PERMITTED, message)
            .hint("the owner of the referencing table can GRANT SELECT on it"));
    }
    Ok(())
}

/// Returns the records that the operations reference by hash.
fn referenced_records(operations: &[Operation], snapshot: &Snapshot) -> Result<Vec<Record>> {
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
        if let Some(version) = snapshot.get(table, &key).sql()?
            && let Content::Record(record) = &version.content
        {
            records.push(record.as_ref().clone());
        }
    }
    Ok(records)
}
