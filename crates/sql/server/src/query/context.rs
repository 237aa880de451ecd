//! The context of one statement: the server's [`Environment`].
//!
//! # Invariants
//! - The scope is fixed when it is first used, so a statement does not see its own changes and a
//!   cursor sees none made after its declaration. A statement that never uses it takes no snapshot.
//! - The write set changes only through [`StatementContext::with_writes`], which enforces the
//!   read-only and AS OF rules. Those do not apply to the rows of temporary relations.
//! - Memory that is still charged when the context is dropped is released.

use crate::error::{Result, SqlError, code};
use crate::providers::scope::Scope;
use crate::query::catalog;
use crate::query::engine::Engine;
use crate::session::Session;
use crate::session::memory::Reservation;
use crate::session::notice::Severity;
use crate::session::settings::{OWN_SCHEMA, SettingRow, Settings};
use crate::session::transaction::WriteSet;
use kanjo_auth::policy::Reach;
use kanjo_sql_engine::catalog::Catalog;
use kanjo_sql_types::enums::Labels;
use kanjo_sql_types::{Environment, IntervalStyle, TemporaryFile, TimeZone, Timestamp, Type, host};
use kanjo_types::UserId;
use std::sync::{Arc, OnceLock};

/// The size from which a value takes so long to build that the clock is read first, and so much
/// memory that the limits are checked.
const LARGE_VALUE_BYTES: usize = 64 << 10;

/// Everything that a statement can reach. Tables and functions get it with [`Self::of`].
pub(crate) struct StatementContext {
    pub engine: Arc<Engine>,
    pub session: Arc<Session>,
    /// The value of `statement_timestamp()`.
    pub statement_time: Timestamp,
    /// The system catalog as of the scope, once a query has needed it.
    pub system_catalog: OnceLock<Arc<crate::pg_catalog::Model>>,
    pub proofs: crate::proofs::ProofBudget,
    transaction_time: Timestamp,
    /// The settings at the start of the statement. Those for formatting are read from the session,
    /// because they apply as soon as they are set, and also to open cursors.
    settings: Arc<Settings>,
    scope: OnceLock<Arc<Scope>>,
    memory: Reservation,
}

impl StatementContext {
    /// Starts a statement in the session's current transaction.
    pub(crate) fn new(session: &Arc<Session>) -> Arc<Self> {
        let (engine, statement_time) = (Arc::clone(&session.engine), session.statement_time());
        Arc::new(Self {
            statement_time,
            system_catalog: OnceLock::new(),
            proofs: crate::proofs::ProofBudget::default(),
            transaction_time: session.transaction.lock().start.unwrap_or(statement_time),
            settings: session.settings(),
            scope: OnceLock::new(),
            memory: session.memory.reservation(),
            session: Arc::clone(session),
            engine,
        })
    }

    /// Returns a context for the next step of the statement, which sees the writes so far.
    pub(crate) fn next_step(&self) -> Arc<Self> {
        Self::new(&self.session)
    }

    /// Returns the context behind an environment. Fails with 0A000 in a verifying client.
    pub(crate) fn of(env: &dyn Environment) -> Result<&Self> {
        host(env)
    }

    /// Returns what the statement reads: the transaction's snapshot, which the first call may have
    /// to wait for, and its writes before this statement.
    pub(crate) fn scope(&self) -> Result<&Arc<Scope>> {
        if let Some(scope) = self.scope.get() {
            return Ok(scope);
        }
        let snapshot = self.session.snapshot()?;
        let (writes, reads) = (self.writes(), Arc::clone(&self.session.transaction.lock().reads));
        let catalog = self
            .engine
            .catalogs
            .at(&snapshot)?
            .with_temporary(&writes.temporary)
            .with_writes(&writes);
        let mut scope = Scope {
            writes,
            reads: Some(reads),
            table_reads: (!self.session.login.is_planner)
                .then(|| Arc::clone(&self.session.transaction.lock().table_reads)),
            user: self.user(),
            reach: self.reach(),
            grants: self.session.obeys_grants().then(|| Arc::clone(&catalog)),
            includes_retired: self.settings.includes_retired,
            search_path: self.schemas_to_search(&catalog),
            ..Scope::new(Arc::clone(&self.engine.storage), snapshot, catalog)
        };
        if let Some(height) = self.as_of() {
            scope = scope.at(height, self)?;
        }
        Ok(self.scope.get_or_init(|| Arc::new(scope)))
    }

    /// Returns the scope if the statement has used it.
    pub(crate) fn used_scope(&self) -> Option<&Arc<Scope>> {
        self.scope.get()
    }

    /// Returns the resolver of names for the session's user and search path.
    pub(crate) fn names(&self) -> Arc<dyn Catalog> {
        crate::providers::names::for_statement(self)
    }

    /// Returns the name under which the client logged in.
    pub(crate) fn role(&self) -> &str {
        &self.session.login.role
    }

    /// Returns the ledger user for whom the statement acts, if the role has one.
    pub(crate) fn user(&self) -> Option<UserId> {
        self.session.login.user
    }

    /// Returns how much of the built-in tables the client may read.
    pub(crate) fn reach(&self) -> Reach {
        self.session.login.reach
    }

    /// Returns the name of the database to which the client connected.
    pub(crate) fn database(&self) -> &str {
        &self.session.login.database
    }

    /// Returns the entries of the setting `search_path`. The scope has the schemas that they mean.
    pub(super) fn search_path_setting(&self) -> &Arc<[String]> {
        &self.settings.search_path
    }

    /// Resolves `$user` in the search path. Anybody can create a schema of that name, so it counts
    /// only if the user or an operator has declared it.
    fn schemas_to_search(&self, catalog: &catalog::Catalog) -> Arc<[String]> {
        let is_trusted =
            |user| self.user() == Some(user) || self.engine.authenticator.is_operator(user);
        let declaration = catalog.in_schema(self.role()).next().map(|relation| &relation.record);
        let has_own =
            declaration.is_some_and(|record| record.name.is_empty() && is_trusted(record.creator));
        let resolve = |name: &String| match name == OWN_SCHEMA {
            true => has_own.then(|| self.role().to_owned()),
            false => Some(catalog::schema_name(name).to_owned()),
        };
        self.settings.search_path.iter().filter_map(resolve).collect()
    }

    /// Returns the height that `kanjo.as_of` has set, if any.
    pub(crate) fn as_of(&self) -> Option<u64> {
        self.settings.as_of
    }

    /// Returns the rows of `pg_settings`.
    pub(crate) fn settings(&self) -> Vec<SettingRow> {
        self.session.setting_rows()
    }

    /// Sends a notice to the client.
    pub(crate) fn notice(&self, message: impl Into<String>) {
        self.session.notify(Severity::Notice, SqlError::new("00000", message));
    }

    /// Checks that the session may write, and returns its user. `command` is for the message, such
    /// as `INSERT`. Fails with 25006 or 42501.
    pub(crate) fn check_writable(&self, command: &str) -> Result<UserId> {
        self.check_read_write(command)?;
        if self.session.login.is_on_reader {
            let message = format!("cannot execute {command} on a read-only SQL server");
            let hint = "Connect to the server that was started with --sql-writes.";
            return Err(SqlError::new("25006", message).hint(hint));
        }
        self.user().ok_or_else(|| self.session.no_user())
    }

    /// Checks that the transaction is not read-only, whether or not the role has a user.
    pub(crate) fn check_read_write(&self, command: &str) -> Result<()> {
        if let Some(height) = self.as_of() {
            let message = format!("cannot write while the session reads as of block {height}");
            return Err(SqlError::new("25006", message).hint("SET kanjo.as_of = DEFAULT"));
        }
        if self.settings.is_read_only {
            let message = format!("cannot execute {command} in a read-only transaction");
            return Err(SqlError::new("25006", message));
        }
        Ok(())
    }

    /// Checks that the session may change the rows of a table, or the counter of a sequence.
    pub(crate) fn check_may_change(
        &self,
        relation: &catalog::Relation,
        command: &str,
    ) -> Result<()> {
        if relation.is_temporary() { Ok(()) } else { self.check_writable(command).map(drop) }
    }

    /// Returns the transaction's writes so far, including those of this statement.
    pub(crate) fn writes(&self) -> Arc<WriteSet> {
        Arc::clone(&self.session.transaction.lock().writes)
    }

    /// Changes the transaction's write set. If the statement fails, the session undoes the change.
    ///
    /// The transaction is locked meanwhile, so `change` must not call this or [`Self::writes`].
    pub(crate) fn with_writes<T>(
        &self,
        change: impl FnOnce(&mut WriteSet) -> Result<T>,
    ) -> Result<T> {
        self.check_writable("a write")?;
        self.scope()?;
        change(
            Arc::make_mut(&mut self.session.transaction.lock().writes)
                .within(&self.engine.uncommitted),
        )
    }

    /// Makes a duplicate key at commit a reason to repeat an autocommit statement, because it
    /// generated its keys or has `ON CONFLICT`.
    pub(crate) fn retry_on_duplicate(&self) {
        self.session.transaction.lock().retry_on_duplicate = true;
    }

    /// Runs a request to the node on another thread, so that a timeout or cancellation ends the
    /// wait even if the node hangs.
    pub(crate) fn wait_for<T: Send + 'static>(
        &self,
        request: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T> {
        self.session.wait_for(request)
    }
}

impl Environment for StatementContext {
    fn time_zone(&self) -> TimeZone {
        self.session.settings().time_zone.clone()
    }

    fn transaction_time(&self) -> Timestamp {
        self.transaction_time
    }

    fn extra_float_digits(&self) -> i32 {
        self.session.settings().extra_float_digits
    }

    fn interval_style(&self) -> IntervalStyle {
        self.session.settings().interval_style
    }

    fn check_interrupt(&self) -> Result<()> {
        self.session.interrupt.check()
    }

    fn check_value_size(&self, bytes: usize) -> Result<()> {
        let bytes_max = self.engine.limits.value_bytes_max();
        if bytes > bytes_max {
            let message = format!("a value of {bytes} bytes exceeds the limit of {bytes_max}");
            return Err(SqlError::new(code::LIMIT_EXCEEDED, message));
        }
        if bytes >= LARGE_VALUE_BYTES {
            self.session.interrupt.check_now()?;
            self.memory.grow(bytes)?;
            self.memory.shrink(bytes);
        }
        Ok(())
    }

    fn reserve_memory(&self, bytes: usize) -> Result<()> {
        self.memory.grow(bytes)
    }

    fn release_memory(&self, bytes: usize) {
        self.memory.shrink(bytes);
    }

    /// Leaves room for the other sorts, joins and groups of the statement.
    fn spill_bytes(&self) -> usize {
        self.engine.limits.statement_memory_bytes_max / 8
    }

    fn temporary_file(&self) -> Option<Box<dyn TemporaryFile>> {
        self.session.disk.create_file(&self.engine.limits)
    }

    fn object_id(&self, ty: Type, name: &str) -> Result<u32> {
        crate::pg_catalog::object_id(self, ty, name)
    }

    fn object_name(&self, ty: Type, oid: u32) -> Result<Option<String>> {
        crate::pg_catalog::object_name(self, ty, oid)
    }

    fn enum_labels(&self, oid: u32) -> Result<Arc<Labels>> {
        self.scope()?.enum_labels(oid)
    }
}
