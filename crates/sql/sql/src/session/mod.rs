//! Session state, and the conversion of an SQL transaction into one signed ledger transaction.

pub(crate) mod custody;
pub(crate) mod deadline;
pub(crate) mod planner;
pub(crate) mod roles;
pub(crate) mod summary;
pub(crate) mod transaction;

use crate::ddl;
use crate::dml::copy::{self, CopyInput};
use crate::dml::row::result_error;
use crate::dml::{self, Author, DmlContext, Outcome, ReturningRows, pay};
use crate::error::{SqlError, code};
use crate::providers::scan::Scope;
use crate::query::catalog::{Catalog, CatalogResolver};
use crate::query::engine::Engine;
use crate::session::custody::CustodialTransaction;
use crate::session::deadline::{SharedDeadline, StatementDeadline};
use crate::session::roles::Role;
use crate::session::transaction::{Transaction, WriteSet};
use crate::temporal;
use datafusion::sql::sqlparser::ast::Statement;
use futures_util::future::BoxFuture;
use futures_util::{FutureExt as _, TryFutureExt as _};
use kanjo_access::incoming::MemoryPermit;
use kanjo_api::SubmitOutcome;
use kanjo_auth::policy::Reach;
use kanjo_client::{ClientError, now_ms};
use kanjo_mvcc::Snapshot;
use kanjo_types::outcome::ResultCode;
use kanjo_types::relation::{RelationChange, RelationKind};
use kanjo_types::transaction::{Operation, SignedTransaction};
use kanjo_types::{TransactionId, UserId};
use parking_lot::Mutex;
use pgwire::messages::response::TransactionStatus;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI32, AtomicU64, Ordering};

/// Maximum number of attempts for an autocommit statement that conflicts with other transactions.
const ATTEMPTS_MAX: u32 = 20;

/// A write to execute.
#[derive(Clone, Copy)]
pub(crate) enum WriteRequest<'a> {
    Statement(&'a Statement),
    Copied(&'a CopyInput),
}

/// The state of one connection's session.
#[derive(Default)]
pub(crate) struct Session {
    pub transaction: Mutex<Option<Transaction>>,
    /// Whether the open transaction is implicit, and so ends at the next Sync.
    is_implicit: AtomicBool,
    /// Whether the current execution is the only one before the next Sync.
    pub is_alone: AtomicBool,
    /// The prepared statements, with their memory reservations.
    pub prepared: Mutex<BTreeMap<String, MemoryPermit>>,
    /// The role name.
    pub role: Mutex<String>,
    /// The user who signs on the client side and the reach of its credential, if the session only
    /// plans statements.
    signer: Option<(UserId, Reach)>,
    /// The height of the session's last committed transaction. Later statements read at least this
    /// height (read-your-writes).
    height: AtomicU64,
    last_transaction: Mutex<Option<TransactionId>>,
    /// The height set by `SET kanjo.as_of`, if any.
    pub as_of: Mutex<Option<u64>>,
    /// Notices to send with the next response.
    pub notices: Mutex<Vec<String>>,
    /// Whether transactions are read-only by default.
    pub default_read_only: AtomicBool,
    /// The connection's process id, which cancel requests refer to.
    pub process_id: AtomicI32,
    /// The open portals, with their memory reservations.
    pub portals: Mutex<BTreeMap<String, MemoryPermit>>,
    /// The deadline for the current statements.
    pub deadline: SharedDeadline,
    /// The COPY FROM in progress.
    pub copied: Mutex<Option<CopyInput>>,
}

impl Session {
    /// Creates a planning-only session for a user who signs on the client side.
    pub(crate) fn for_signer(signer: UserId, reach: Reach) -> Self {
        Self { signer: Some((signer, reach)), ..Self::default() }
    }

    /// Returns the id of the session's last ledger transaction.
    pub(crate) fn last_transaction(&self) -> Option<TransactionId> {
        *self.last_transaction.lock()
    }

    /// Creates a transaction. `read_only` overrides the session's default.
    pub(crate) fn begin(&self, read_only: Option<bool>) -> Transaction {
        Transaction::new(
            read_only.unwrap_or_else(|| self.default_read_only.load(Ordering::Relaxed)),
        )
    }

    /// Returns whether a transaction or a COPY FROM is in progress.
    pub(crate) fn holds_resources(&self) -> bool {
        self.transaction.lock().is_some() || self.copied.lock().is_some()
    }

    /// Opens an implicit transaction if none is open and more executions follow before the next
    /// Sync.
    pub(crate) fn join_implicit(&self, status: TransactionStatus) {
        let mut open = self.transaction.lock();
        let outside = matches!(status, TransactionStatus::Idle) && open.is_none();
        if outside && !self.is_alone.load(Ordering::Relaxed) {
            *open = Some(self.begin(None));
            self.is_implicit.store(true, Ordering::Relaxed);
        }
    }

    /// Returns whether the open transaction ends at the next Sync.
    pub(crate) fn is_implicit(&self) -> bool {
        self.is_implicit.load(Ordering::Relaxed)
    }

    /// Starts an explicit transaction, or makes the implicit one explicit.
    pub(crate) fn begin_explicit(&self, read_only: Option<bool>) {
        self.is_implicit.store(false, Ordering::Relaxed);
        self.transaction.lock().get_or_insert_with(|| self.begin(read_only));
    }

    /// Discards the implicit transaction, if there is one.
    pub(crate) fn abort_implicit(&self) {
        if self.is_implicit.swap(false, Ordering::Relaxed) {
            *self.transaction.lock() = None;
        }
    }

    /// Commits the implicit transaction, if there is one.
    pub(crate) fn autocommit<'a>(
        &'a self,
        engine: &'a Arc<Engine>,
    ) -> BoxFuture<'a, Result<(), SqlError>> {
        let is_open = self.is_implicit.swap(false, Ordering::Relaxed);
        let open = if is_open { self.transaction.lock().take() } else { None };
        match open {
            Some(open) => self.commit(engine, open),
            None => std::future::ready(Ok(())).boxed(),
        }
    }

    fn role<'a>(&self, engine: &'a Engine) -> Option<&'a Role> {
        engine.roles.get(&self.role.lock())
    }

    pub(crate) fn user(&self, engine: &Engine) -> Option<UserId> {
        let signer = self.signer.map(|(user, _)| user);
        signer.or_else(|| self.role(engine).map(|role| role.user))
    }

    /// Returns how much of the ledger the session reads. A login reads all built-in tables.
    fn reach(&self) -> Reach {
        self.signer.map_or(Reach::Ledger, |(_, reach)| reach)
    }

    /// Returns the AS OF height of the transaction or session, if one is set.
    pub(crate) fn as_of(&self) -> Option<u64> {
        let local = self.transaction.lock().as_ref().and_then(|open| open.as_of);
        local.or_else(|| *self.as_of.lock())
    }

    /// Resets the session's settings to their defaults.
    pub(crate) fn reset(&self) {
        *self.as_of.lock() = None;
        self.default_read_only.store(false, Ordering::Relaxed);
    }

    /// Returns the open transaction's snapshot, or takes a new one.
    pub(crate) async fn snapshot(&self, engine: &Engine) -> Result<Arc<Snapshot>, SqlError> {
        let known = self.transaction.lock().as_ref().and_then(|open| open.snapshot.clone());
        if let Some(snapshot) = known {
            return Ok(snapshot);
        }
        let snapshot = engine.snapshot(self.height.load(Ordering::Relaxed)).await?;
        if let Some(open) = self.transaction.lock().as_mut() {
            open.snapshot = Some(Arc::clone(&snapshot));
        }
        Ok(snapshot)
    }

    /// Returns the scope from which a query reads.
    pub(crate) async fn scope(&self, engine: &Engine) -> Result<Arc<Scope>, SqlError> {
        let snapshot = self.snapshot(engine).await?;
        let (writes, reads) = match self.transaction.lock().as_ref() {
            Some(open) => (Arc::clone(&open.writes), Some(Arc::clone(&open.reads))),
            None => (Arc::default(), None),
        };
        let scope = engine.scope(snapshot, writes, reads, self.user(engine))?;
        let scope = Scope { reach: self.reach(), ..scope };
        match self.as_of() {
            Some(height) => Ok(Arc::new(temporal::at(&scope, height).await?)),
            None => Ok(Arc::new(scope)),
        }
    }

    /// Executes a write in the open transaction, or else in its own, which is retried on conflicts.
    ///
    /// `respond` builds the response. If it fails, the write is not committed.
    pub(crate) async fn write<T>(
        &self,
        engine: &Arc<Engine>,
        deadline: &mut StatementDeadline,
        request: WriteRequest<'_>,
        respond: impl Fn(WriteResult) -> Result<T, SqlError>,
    ) -> Result<T, SqlError> {
        temporal::refuse_changes(self)?;
        let open = self.transaction.lock().take();
        if let Some(mut open) = open {
            let work = async {
                if open.snapshot.is_none() {
                    let height = self.height.load(Ordering::Relaxed);
                    open.snapshot = Some(engine.snapshot(height).await?);
                }
                self.apply(engine, &mut open, request).await
            };
            // After an error or cancellation here, the transaction can only be rolled back.
            let done = deadline.run(work).await;
            *self.transaction.lock() = Some(open);
            return respond(done?);
        }
        let mut attempt = 0;
        loop {
            attempt += 1;
            let mut own = self.begin(None);
            let work = async {
                let height = self.height.load(Ordering::Relaxed);
                own.snapshot = Some(engine.snapshot(height).await?);
                self.apply(engine, &mut own, request).await
            };
            let done = deadline.run(work).await?;
            let numbered = done.numbered;
            let response = respond(done)?;
            // Not cancellable from here on, because the transaction may already be final.
            match self.submit(engine, own).await {
                Ok(()) => return Ok(response),
                Err(failed) if attempt < ATTEMPTS_MAX && failed.is_retryable(numbered) => {
                    self.notices.lock().clear();
                }
                Err(failed) => return Err(*failed.error),
            }
        }
    }

    /// Adds a statement's effects to the transaction's pending writes.
    async fn apply(
        &self,
        engine: &Arc<Engine>,
        open: &mut Transaction,
        request: WriteRequest<'_>,
    ) -> Result<WriteResult, SqlError> {
        if open.read_only {
            let message = "cannot execute a write statement in a read-only transaction";
            return Err(SqlError::new("25006", message));
        }
        let user = self.user(engine).ok_or_else(|| self.no_user(engine))?;
        let snapshot = open.snapshot.clone();
        let snapshot = snapshot.ok_or_else(|| SqlError::new(code::INTERNAL, "no snapshot"))?;
        let reads = Some(Arc::clone(&open.reads));
        let scope = engine.scope(snapshot, Arc::clone(&open.writes), reads, Some(user))?;
        let scope = Scope { reach: self.reach(), ..scope };
        let known = CatalogResolver { catalog: &scope.catalog, roles: &engine.roles };
        if let WriteRequest::Statement(statement) = request
            && let Some(defined) = ddl::plan(statement, &known)
        {
            let defined = defined?;
            for change in &defined.changes {
                if let RelationChange::Create { kind: RelationKind::View(query), .. } =
                    &change.change
                {
                    self.validate_view(engine, &scope, query).await?;
                }
            }
            let writes = Arc::make_mut(&mut open.writes);
            for change in defined.changes {
                writes.define(&scope.catalog, user, change)?;
            }
            self.notices.lock().extend(defined.notices);
            return Ok(WriteResult { tag: defined.tag, ..WriteResult::default() });
        }
        let now = i64::try_from(now_ms()).unwrap_or(i64::MAX).saturating_mul(1_000);
        let author = Author { user, now: *open.now.get_or_insert(now) };
        let writes = std::mem::take(&mut open.writes);
        let mut work = DmlContext::new(engine.as_ref(), Arc::new(scope), &author, writes);
        let done = match request {
            WriteRequest::Copied(copied) => {
                copy::copy(&mut work, copied).await.map(WriteResult::from_outcome)
            }
            WriteRequest::Statement(statement) if pay::is_payment(statement) => {
                let paid = pay::pay(&mut work, statement).await;
                paid.map(|(returned, rows)| WriteResult {
                    tag: "SELECT",
                    rows: Some(rows),
                    returned: Some(returned),
                    ..WriteResult::default()
                })
            }
            WriteRequest::Statement(statement) => {
                dml::change(&mut work, statement.clone()).await.map(WriteResult::from_outcome)
            }
        };
        open.writes = work.drafts;
        done
    }

    /// Checks that a view's query can be planned before the view is created.
    async fn validate_view(
        &self,
        engine: &Engine,
        scope: &Scope,
        query: &str,
    ) -> Result<(), SqlError> {
        let scope = Arc::new(scope.clone());
        engine.plan(&scope, dml::statement(query)?).await.map(|_| ())
    }

    fn no_user(&self, engine: &Engine) -> SqlError {
        let role = self.role.lock();
        let message = format!("role \"{role}\" is read-only: it has no ledger user");
        let names = engine.roles.names();
        let hint = match names.is_empty() {
            true => "this SQL server holds no signing keys; see docs/operating/sql.md".to_owned(),
            false => format!("connect as one of: {}", names.join(", ")),
        };
        SqlError::new(code::NOT_PERMITTED, message).hint(hint)
    }

    /// Submits the transaction to the ledger and waits until it is final.
    pub(crate) fn commit<'a>(
        &'a self,
        engine: &'a Arc<Engine>,
        open: Transaction,
    ) -> BoxFuture<'a, Result<(), SqlError>> {
        self.submit(engine, open).map_err(|failed| *failed.error).boxed()
    }

    /// Converts a transaction into ledger operations, preconditions first. Returns `None` if it
    /// changes nothing.
    pub(crate) fn assemble(
        engine: &Engine,
        open: Transaction,
    ) -> Result<Option<AssembledTransaction>, SqlError> {
        let Transaction { snapshot, writes, reads, .. } = open;
        let Some(snapshot) = snapshot.filter(|_| !writes.is_empty()) else { return Ok(None) };
        let catalog = engine.catalog(&snapshot, &writes)?;
        let conditions = reads.lock().conditions(&snapshot, &writes, &catalog)?;
        let mut operations: Vec<Operation> =
            conditions.into_iter().map(|condition| Operation::Require { condition }).collect();
        let checked = operations.len();
        operations.extend(writes.operations(&catalog));
        let is_empty = operations.len() == checked;
        Ok((!is_empty).then_some(AssembledTransaction { operations, snapshot, writes, catalog }))
    }

    async fn submit(&self, engine: &Arc<Engine>, open: Transaction) -> Result<(), SubmitFailure> {
        let Some(made) = Self::assemble(engine, open)? else { return Ok(()) };
        let AssembledTransaction { operations, snapshot, writes, catalog } = made;
        let role = self.role(engine).ok_or_else(|| self.no_user(engine))?;
        let name = self.role.lock().clone();
        let signed = custody::sign(engine, (&name, role), operations, &snapshot)?;
        drop(snapshot);
        let (height, id) = submit(engine, signed, &writes, &catalog).await?;
        self.height.fetch_max(height, Ordering::Relaxed);
        *self.last_transaction.lock() = Some(id);
        Ok(())
    }
}

/// A transaction that is ready to be signed.
pub(crate) struct AssembledTransaction {
    pub operations: Vec<Operation>,
    pub snapshot: Arc<Snapshot>,
    writes: Arc<WriteSet>,
    catalog: Arc<Catalog>,
}

/// A transaction that was not recorded, or was recorded as failed.
struct SubmitFailure {
    error: Box<SqlError>,
    /// The ledger's result, if it recorded the transaction.
    result: Option<ResultCode>,
}

impl From<SqlError> for SubmitFailure {
    fn from(error: SqlError) -> Self {
        Self { error: error.into(), result: None }
    }
}

impl SubmitFailure {
    /// Returns whether an autocommit statement may be retried: after a serialization failure, or if
    /// another server took the same generated number.
    fn is_retryable(&self, numbered: bool) -> bool {
        let is_taken = matches!(self.result, Some(ResultCode::RowExists | ResultCode::NotUnique));
        self.error.code == "40001" || numbered && is_taken
    }
}

async fn submit(
    engine: &Arc<Engine>,
    signed: CustodialTransaction,
    writes: &WriteSet,
    catalog: &Catalog,
) -> Result<(u64, TransactionId), SubmitFailure> {
    let CustodialTransaction { transaction, spending } = signed;
    let id = transaction.body.id();
    let submitted = send(engine, transaction).await;
    let done = submitted.and_then(|(height, result)| match result {
        ResultCode::Ok => Ok((height, id)),
        _ => Err(SubmitFailure {
            error: refused(result, writes, catalog).into(),
            result: Some(result),
        }),
    });
    if done.as_ref().is_err_and(|failed| failed.error.code != code::OUTCOME_UNKNOWN) {
        spending.refund(engine);
    }
    done
}

/// Submits a transaction, and returns the height and result with which it was recorded.
async fn send(
    engine: &Arc<Engine>,
    signed: SignedTransaction,
) -> Result<(u64, ResultCode), SubmitFailure> {
    let client = engine
        .client
        .clone()
        .ok_or_else(|| SqlError::new(code::NOT_PERMITTED, "this SQL service is read-only"))?;
    // Runs to completion on a blocking thread: cancelling it would leave the outcome unknown.
    let id = signed.body.id();
    let submitted = tokio::task::spawn_blocking(move || client.submit_binary(&signed)).await;
    let unknown = |why: String| {
        let message = format!("the outcome of the transaction is unknown: {why}");
        let hint = format!("check with: SELECT * FROM transactions WHERE id = '{id}'");
        SubmitFailure::from(SqlError::new(code::OUTCOME_UNKNOWN, message).hint(hint))
    };
    let refused = |why: String| {
        let message = format!("the ledger refused the transaction: {why}");
        SubmitFailure::from(SqlError::new(code::UNAVAILABLE, message))
    };
    match submitted.map_err(|error| unknown(error.to_string()))? {
        Ok(SubmitOutcome::Recorded { height, result, .. }) => Ok((height, result)),
        Ok(SubmitOutcome::Refused { refusal, field }) => {
            Err(refused(format!("{refusal} ({field})")))
        }
        Err(error) if is_definite_refusal(&error) => Err(refused(error.to_string())),
        Err(error) => Err(unknown(error.to_string())),
    }
}

/// Returns whether the transaction was certainly not accepted: the node refused it, rather than
/// reporting an unknown outcome or failing to find a transaction that it accepted earlier.
fn is_definite_refusal(error: &ClientError) -> bool {
    match error {
        ClientError::Refused { status, body } => *status != 404 && body.code != "outcome_unknown",
        ClientError::BadUrl { .. } => true,
        _ => false,
    }
}

/// Builds the error for a transaction that the ledger recorded as failed.
fn refused(result: ResultCode, writes: &WriteSet, catalog: &Catalog) -> SqlError {
    if result.sqlstate() == "40001" {
        let message =
            "could not serialize access: data read by this transaction was changed by another one";
        return SqlError::new("40001", message).hint("run the transaction again");
    }
    let tables: Vec<&str> = writes
        .tables()
        .into_iter()
        .filter_map(|number| catalog.get(number))
        .map(|relation| relation.record.name.as_str())
        .collect();
    let error = result_error(result, "");
    match tables.is_empty() {
        true => error,
        false => error.detail(format!("The transaction changes: {}.", tables.join(", "))),
    }
}

/// The result of a write statement.
#[derive(Default)]
pub(crate) struct WriteResult {
    pub tag: &'static str,
    pub rows: Option<usize>,
    pub returned: Option<ReturningRows>,
    numbered: bool,
}

impl WriteResult {
    /// Returns the command tag, including the row count.
    pub(crate) fn command_tag(&self) -> String {
        let tag = if self.tag == "INSERT" { "INSERT 0" } else { self.tag };
        self.rows.map_or_else(|| tag.to_owned(), |rows| format!("{tag} {rows}"))
    }

    fn from_outcome(outcome: Outcome) -> Self {
        let Outcome { tag, rows, returned, retry_on_duplicate: numbered } = outcome;
        let rows = (tag != "TRUNCATE TABLE").then_some(rows);
        Self { tag, rows, returned, numbered }
    }
}
