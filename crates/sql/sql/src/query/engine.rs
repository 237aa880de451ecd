//! The query engine: plans and runs queries with DataFusion, each on its own snapshot and within
//! its resource limits.

use crate::dialect;
use crate::dml::IdentityCounters;
use crate::dml::lookup::Indexes;
use crate::error::{SqlError, code};
use crate::limits::{Limits, StatementPool};
use crate::pg_catalog::{CatalogContext, CatalogContextSource, SchemaCache, Setting, settings};
use crate::proofs;
use crate::providers::names::{Database, ScopeSource, StatementSource};
use crate::providers::scan::Scope;
use crate::providers::{LogProvider, RowProvider, access, logs, rows};
use crate::query::catalog::{Catalog, CatalogCache};
use crate::query::checked::{self, CheckedArithmetic};
use crate::query::output_limits;
use crate::session::Session;
use crate::session::deadline::CooperativeYieldRule;
use crate::session::roles::Roles;
use crate::session::transaction::{ReadSet, WriteSet};
use crate::temporal::{self, CachedLog};
use async_trait::async_trait;
use datafusion::arrow::array::RecordBatch;
use datafusion::catalog::{
    CatalogProviderList, MemoryCatalogProvider, MemoryCatalogProviderList, MemorySchemaProvider,
    SchemaProvider, TableProvider,
};
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{ParamValues, ScalarValue};
use datafusion::execution::disk_manager::{DiskManagerBuilder, DiskManagerMode};
use datafusion::execution::memory_pool::{GreedyMemoryPool, MemoryPool};
use datafusion::execution::runtime_env::RuntimeEnvBuilder;
use datafusion::execution::{
    SendableRecordBatchStream, SessionState, SessionStateBuilder, TaskContext,
};
use datafusion::logical_expr::LogicalPlan;
use datafusion::physical_plan::execute_stream;
use datafusion::prelude::{SQLOptions, SessionConfig, SessionContext};
use datafusion::sql::parser;
use datafusion::sql::sqlparser::ast::Statement;
use futures_util::TryStreamExt as _;
use kanjo_access::handshake::{Authenticator, ClientLimits};
use kanjo_client::Client;
use kanjo_mvcc::{LogSource, MvccStore, Snapshot};
use kanjo_types::UserId;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The name of the only database.
pub(crate) const DATABASE: &str = "kanjo";

/// Maximum time that a statement waits for the MVCC store to reach the newest final block.
const CATCH_UP_MAX: Duration = Duration::from_secs(10);

/// The query engine, shared by all sessions.
pub(crate) struct Engine {
    base: Arc<SessionState>,
    fixed: Arc<MemoryCatalogProvider>,
    store: Arc<MvccStore>,
    log: Arc<dyn LogSource>,
    /// Block log access for temporal queries.
    pub past: Arc<CachedLog>,
    catalogs: CatalogCache,
    metadata: Arc<CatalogMetadata>,
    memory: Arc<dyn MemoryPool>,
    /// The client through which transactions are submitted.
    pub client: Option<Arc<Client>>,
    pub chain: kanjo_types::ChainId,
    pub roles: Roles,
    pub numbers: IdentityCounters,
    pub indexes: Indexes,
    pub limits: Limits,
    /// Authentication, signing policy and the audit log.
    pub authenticator: Arc<Authenticator>,
    pub client_limits: ClientLimits,
}

/// The inputs for constructing an engine.
pub(crate) struct EngineConfig {
    pub store: Arc<MvccStore>,
    pub log: Arc<dyn LogSource>,
    pub client: Option<Arc<Client>>,
    pub chain: kanjo_types::ChainId,
    pub roles: Roles,
    pub limits: Limits,
    pub authenticator: Arc<Authenticator>,
}

impl Engine {
    pub(crate) fn new(parts: EngineConfig) -> Result<Self, SqlError> {
        let EngineConfig { store, log, client, chain, roles, limits, authenticator } = parts;
        let threads = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
        let mut config = SessionConfig::new()
            .with_default_catalog_and_schema(DATABASE, "public")
            .with_create_default_catalog_and_schema(false)
            // Kanjo implements its own system catalog.
            .with_information_schema(false)
            .with_target_partitions(threads.min(4))
            .with_batch_size(4_096);
        let options = config.options_mut();
        options.sql_parser.dialect = datafusion::common::config::Dialect::PostgreSQL;
        // Literals such as 1.5 must be exact decimals, because they can be money.
        options.sql_parser.parse_float_as_decimal = true;
        options.execution.time_zone = Some("UTC".to_owned());
        let memory: Arc<dyn MemoryPool> = Arc::new(GreedyMemoryPool::new(limits.memory_bytes_max));
        let runtime = RuntimeEnvBuilder::new()
            .with_memory_pool(Arc::clone(&memory))
            .with_disk_manager_builder(
                DiskManagerBuilder::default().with_mode(DiskManagerMode::Disabled),
            )
            .build_arc()?;
        let fixed = Arc::new(MemoryCatalogProvider::new());
        let public: Arc<dyn SchemaProvider> = Arc::new(MemorySchemaProvider::new());
        register(public.as_ref())?;
        datafusion::catalog::CatalogProvider::register_schema(fixed.as_ref(), "public", public)?;
        let log_schema = access::log_schema(&authenticator)?;
        datafusion::catalog::CatalogProvider::register_schema(
            fixed.as_ref(),
            "kanjo_log",
            log_schema,
        )?;
        let builder = SessionStateBuilder::new()
            .with_config(config)
            .with_runtime_env(runtime)
            .with_default_features();
        let value_max = limits.statement_memory_bytes_max;
        let state = dialect::configure(builder)
            .with_analyzer_rule(Arc::new(CheckedArithmetic::new(value_max)))
            .with_physical_optimizer_rule(Arc::new(CooperativeYieldRule))
            .build();
        let context = SessionContext::new_with_state(state);
        dialect::register(&context)?;
        output_limits::register(&context, value_max)?;
        checked::aggregates().into_iter().for_each(|aggregate| context.register_udaf(aggregate));
        proofs::functions().for_each(|function| context.register_udf(function));
        let base = Arc::new(context.state());
        let past = Arc::new(CachedLog::new(Arc::clone(&log)));
        let metadata =
            Arc::new(CatalogMetadata { models: SchemaCache::default(), roles: roles.clone() });
        let numbers = IdentityCounters::default();
        let client_limits = limits.client_limits(Arc::clone(&authenticator.alerts));
        Ok(Self {
            base,
            fixed,
            store,
            log,
            past,
            catalogs: CatalogCache::default(),
            metadata,
            memory,
            client,
            chain,
            roles,
            numbers,
            indexes: Indexes::default(),
            limits,
            authenticator,
            client_limits,
        })
    }

    /// Returns a snapshot that includes every block that was final at the time of the call, and at
    /// least `height`.
    pub(crate) async fn snapshot(&self, height: u64) -> Result<Arc<Snapshot>, SqlError> {
        let log = Arc::clone(&self.log);
        let newest = tokio::task::spawn_blocking(move || log.newest()).await;
        let newest = newest.map_err(|error| SqlError::new(code::INTERNAL, error.to_string()))?;
        let newest = newest?.max(height);
        let deadline = tokio::time::Instant::now() + CATCH_UP_MAX;
        while self.store.height() < newest {
            if tokio::time::Instant::now() >= deadline {
                let message = "the SQL tables have not caught up with the newest block; try again";
                return Err(SqlError::new("55000", message));
            }
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        Ok(Arc::new(self.store.snapshot()?))
    }

    /// Creates the scope from which a statement reads.
    pub(crate) fn scope(
        &self,
        snapshot: Arc<Snapshot>,
        drafts: Arc<WriteSet>,
        reads: Option<Arc<Mutex<ReadSet>>>,
        user: Option<UserId>,
    ) -> Result<Scope, SqlError> {
        let catalog = self.catalog(&snapshot, &drafts)?;
        let (log, brought) = (Arc::clone(&self.log), BTreeMap::new());
        let (resolved, views) = (Arc::default(), Arc::default());
        Ok(Scope {
            snapshot,
            log,
            past: Arc::clone(&self.past),
            as_of: None,
            writes: drafts,
            reads,
            catalog,
            user,
            reach: kanjo_auth::policy::Reach::Ledger,
            enforce_privileges: true,
            local_tables: brought,
            resolved,
            view_expansions: views,
            scanned: None,
            metadata: Arc::clone(&self.metadata),
        })
    }

    /// Builds the context for a query of the system catalog.
    pub(crate) async fn catalog_context(
        &self,
        scope: &Arc<Scope>,
        role: String,
        settings: Vec<Setting>,
    ) -> Result<CatalogContext, SqlError> {
        let database = |scope| database(&self.base, &self.fixed, &scope, 0);
        let model = self.metadata.models.get(scope, database).await?;
        Ok(CatalogContext::new(model, &self.roles, role, settings))
    }

    /// Returns the catalog of a snapshot. It is cached per height unless there is uncommitted DDL.
    pub(crate) fn catalog(
        &self,
        snapshot: &Snapshot,
        drafts: &WriteSet,
    ) -> Result<Arc<Catalog>, SqlError> {
        if !drafts.relations.is_empty() {
            return Ok(Arc::new(Catalog::read(snapshot, drafts)?));
        }
        self.catalogs.at(snapshot)
    }

    /// Returns a memory pool for one statement, which draws on the shared pool.
    pub(crate) fn statement_memory(&self) -> Arc<dyn MemoryPool> {
        let bytes_max = self.limits.statement_memory_bytes_max;
        Arc::new(StatementPool::new(Arc::clone(&self.memory), bytes_max))
    }

    /// Creates the task context for one statement, with its own memory pool.
    fn task(&self, session: &SessionState) -> Result<Arc<TaskContext>, SqlError> {
        let runtime = RuntimeEnvBuilder::from_runtime_env(self.base.runtime_env())
            .with_memory_pool(self.statement_memory())
            .build_arc()?;
        Ok(Arc::new(TaskContext::from(session).with_runtime(runtime)))
    }

    /// Resolves a table name in a scope.
    pub(crate) async fn table(
        &self,
        scope: &Arc<Scope>,
        schema: &str,
        name: &str,
    ) -> Result<Option<Arc<dyn TableProvider>>, SqlError> {
        let source: Arc<dyn ScopeSource> =
            Arc::new(StatementSource { scope: Arc::clone(scope), base: Arc::clone(&self.base) });
        let database = Database { fixed: Arc::clone(&self.fixed), source, depth: 0 };
        let schema = datafusion::catalog::CatalogProvider::schema(&database, schema);
        match schema {
            Some(schema) => Ok(schema.table(name).await?),
            None => Ok(None),
        }
    }

    /// Plans a query, leaving its parameters unbound.
    pub(crate) async fn plan(
        &self,
        scope: &Arc<Scope>,
        mut statement: Statement,
    ) -> Result<LogicalPlan, SqlError> {
        let scope = &temporal::resolve(self, scope, &mut statement).await?;
        dialect::normalize(&mut statement);
        let state = with_start_time(session_state(&self.base, &self.fixed, scope, 0));
        let statement = parser::Statement::Statement(Box::new(statement));
        let plan = state.statement_to_plan(statement).await?;
        let options = SQLOptions::new()
            .with_allow_ddl(false)
            .with_allow_dml(false)
            .with_allow_statements(false);
        options
            .verify_plan(&plan)
            .map_err(|error| SqlError::not_supported(error.strip_backtrace()))?;
        check_plan_size(&plan)?;
        Ok(plan)
    }

    /// Binds the parameters and executes a plan.
    pub(crate) async fn run(
        &self,
        scope: &Arc<Scope>,
        plan: LogicalPlan,
        parameters: Vec<ScalarValue>,
    ) -> Result<SendableRecordBatchStream, SqlError> {
        let plan = match parameters.is_empty() {
            true => plan,
            false => plan.with_param_values(ParamValues::from(parameters))?,
        };
        let plan = proofs::bind(plan, scope, self.client.as_ref())?;
        let session = with_start_time(session_state(&self.base, &self.fixed, scope, 0));
        let plan = session.create_physical_plan(&plan).await?;
        Ok(execute_stream(plan, self.task(&session)?)?)
    }

    /// Plans and runs a query, and returns all its rows.
    pub(crate) async fn query_all(
        &self,
        scope: &Arc<Scope>,
        statement: Statement,
    ) -> Result<Vec<RecordBatch>, SqlError> {
        let plan = self.plan(scope, statement).await?;
        let batches = self.run(scope, plan, Vec::new()).await?;
        self.collect(batches).await
    }

    /// Collects a stream, failing if it exceeds `COLLECTED_BYTES_MAX`.
    pub(crate) async fn collect(
        &self,
        mut batches: SendableRecordBatchStream,
    ) -> Result<Vec<RecordBatch>, SqlError> {
        let mut left = COLLECTED_BYTES_MAX;
        let mut all = Vec::new();
        while let Some(batch) = batches.try_next().await? {
            left = left.checked_sub(batch.get_array_memory_size()).ok_or_else(|| {
                let message = format!(
                    "the statement changes or returns more than {COLLECTED_BYTES_MAX} bytes"
                );
                SqlError::new(code::LIMIT_EXCEEDED, message)
                    .hint("split it into smaller statements")
            })?;
            all.push(batch);
        }
        Ok(all)
    }
}

/// Maximum number of plan nodes. CTEs and views are expanded at every use, so plans can grow
/// exponentially.
const NODES_MAX: usize = 4_000;
/// Maximum size of the rows that a write holds in memory, which is many times the size of a
/// transaction.
const COLLECTED_BYTES_MAX: usize = 64 << 20;

/// Rejects plans that would take too long to optimize, because the optimizer cannot be interrupted.
fn check_plan_size(plan: &LogicalPlan) -> Result<(), SqlError> {
    let mut nodes = 0usize;
    plan.apply_with_subqueries(|_| {
        nodes += 1;
        Ok(match nodes > NODES_MAX {
            true => TreeNodeRecursion::Stop,
            false => TreeNodeRecursion::Continue,
        })
    })?;
    if nodes > NODES_MAX {
        let message = format!("the query plan has more than {NODES_MAX} nodes");
        let error = SqlError::new(code::TOO_COMPLEX, message);
        return Err(error.hint("WITH queries and views count once for each use"));
    }
    Ok(())
}

/// Returns the database as seen by one statement.
fn database(
    base: &Arc<SessionState>,
    fixed: &Arc<MemoryCatalogProvider>,
    scope: &Arc<Scope>,
    depth: usize,
) -> Database {
    let source: Arc<dyn ScopeSource> =
        Arc::new(StatementSource { scope: Arc::clone(scope), base: Arc::clone(base) });
    Database { fixed: Arc::clone(fixed), source, depth }
}

/// The state from which the system catalog is built.
pub(crate) struct CatalogMetadata {
    models: SchemaCache,
    roles: Roles,
}

/// Provides system catalog tables to queries that also read other tables.
pub(crate) struct ScopeCatalog {
    pub scope: Arc<Scope>,
    pub base: Arc<SessionState>,
    pub fixed: Arc<MemoryCatalogProvider>,
}

#[async_trait]
impl CatalogContextSource for ScopeCatalog {
    async fn context(&self) -> Result<CatalogContext, SqlError> {
        let metadata = &self.scope.metadata;
        // Avoid recursion: describing a view over the system catalog must not build the catalog
        // again.
        let model = match self.scope.enforce_privileges {
            true => {
                let database = |scope| database(&self.base, &self.fixed, &scope, 0);
                metadata.models.get(&self.scope, database).await?
            }
            false => Arc::default(),
        };
        let role = self.scope.user.and_then(|user| metadata.roles.name_of(user));
        let role = role.unwrap_or_default().to_owned();
        Ok(CatalogContext::new(model, &metadata.roles, role, settings(&Session::default())))
    }
}

/// Returns DataFusion's session state with a statement's tables. It clones the base state, because
/// building a new one registers every function again and takes longer than a small statement.
pub(crate) fn session_state(
    base: &Arc<SessionState>,
    fixed: &Arc<MemoryCatalogProvider>,
    scope: &Arc<Scope>,
    depth: usize,
) -> SessionState {
    let catalogs = Arc::new(MemoryCatalogProviderList::new());
    let database = database(base, fixed, scope, depth);
    catalogs.register_catalog(DATABASE.to_owned(), Arc::new(database));
    let mut state = base.as_ref().clone();
    state.config_mut().set_extension(Arc::clone(scope));
    state.register_catalog_list(catalogs);
    state
}

/// Sets the state's `now()` to the current time.
pub(crate) fn with_start_time(mut state: SessionState) -> SessionState {
    state.mark_start_execution();
    state
}

fn register(schema: &dyn SchemaProvider) -> Result<(), SqlError> {
    for table in rows::tables() {
        let name = table.name.to_owned();
        let provider: Arc<dyn TableProvider> = Arc::new(RowProvider::new(table));
        schema.register_table(name, provider)?;
    }
    for table in logs::tables() {
        schema.register_table(table.name.to_owned(), Arc::new(LogProvider::new(table)))?;
    }
    Ok(())
}
