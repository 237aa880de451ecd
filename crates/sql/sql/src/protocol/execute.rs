//! Statement execution: prepares statements, runs them and builds their responses.

use crate::dml::copy::CopyInput;
use crate::dml::{self};
use crate::error::{SqlError, code};
use crate::opaque::Opaque;
use crate::pg_catalog;
use crate::protocol::copy;
use crate::protocol::describe;
use crate::protocol::encode;
use crate::protocol::handler::{Handler, session};
use crate::protocol::params;
use crate::providers::scan::Scope;
use crate::query::point_lookup::PointLookup;
use crate::query::statement::{self, Command, Setting};
use crate::session::deadline::StatementDeadline;
use crate::session::transaction::Transaction;
use crate::session::{Session, WriteRequest, WriteResult};
use crate::temporal::{self, AsOfUsage};
use datafusion::arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use datafusion::common::ScalarValue;
use datafusion::execution::SendableRecordBatchStream;
use datafusion::logical_expr::LogicalPlan;
use futures_util::future::BoxFuture;
use futures_util::{FutureExt as _, StreamExt as _, TryStreamExt as _, stream};
use kanjo_types::{Hash, RelationId};
use pgwire::api::portal::Format;
use pgwire::api::results::{CopyResponse, FieldInfo, QueryResponse, Response, Tag};
use pgwire::api::{ClientInfo, Type};
use pgwire::error::{PgWireError, PgWireResult};
use pgwire::messages::copy::CopyData;
use pgwire::messages::data::DataRow;
use pgwire::messages::response::TransactionStatus;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// A prepared statement.
#[derive(Clone)]
pub(crate) struct Prepared {
    pub command: Command,
    pub plan: Option<Opaque<LogicalPlan>>,
    /// Set instead of `plan` for queries of the system catalog.
    pub browse: Option<Opaque<pg_catalog::CatalogQuery>>,
    /// A fast path that bypasses the planner.
    point_lookup: Option<Opaque<PointLookup>>,
    /// The user tables that the plan reads, with the hashes of their definitions at planning time.
    tables: Vec<(RelationId, Hash)>,
    /// Whether the plan was made with uncommitted definitions.
    has_pending_ddl: bool,
    /// The statement's use of temporal clauses, and the snapshot height and AS OF height at
    /// planning time.
    times: (AsOfUsage, u64, Option<u64>),
    /// The schema of the rows that a write returns.
    pub returned: Option<SchemaRef>,
    pub parameters: Vec<Type>,
}

impl Prepared {
    pub(crate) fn new(ask: Command) -> Self {
        Self {
            command: ask,
            plan: None,
            browse: None,
            point_lookup: None,
            tables: Vec::new(),
            has_pending_ddl: false,
            times: (AsOfUsage::Absent, 0, None),
            returned: None,
            parameters: Vec::new(),
        }
    }

    /// Returns whether the cached plan is still valid in `scope`.
    fn is_current(&self, scope: &Scope) -> bool {
        // Temporal plans embed resolved names and permissions, so they are valid only until the
        // next block.
        let (times, planned_at, as_of) = self.times;
        if times != AsOfUsage::Absent || as_of.is_some() || scope.as_of.is_some() {
            let same = planned_at == scope.snapshot.height() && as_of == scope.as_of;
            return same && times != AsOfUsage::Computed;
        }
        let same = |(number, hash): &(RelationId, Hash)| {
            scope.catalog.get(*number).is_some_and(|relation| relation.hash == *hash)
        };
        let pending_ddl = self.has_pending_ddl || !scope.writes.relations.is_empty();
        // Reusing a plan counts as reading its table definitions again.
        if let Some(reads) = &scope.reads {
            let mut reads = reads.lock();
            self.tables.iter().for_each(|(number, _)| reads.relation(*number));
        }
        !pending_ddl && self.tables.iter().all(same)
    }
}

impl Handler {
    /// Executes a prepared statement.
    pub(crate) fn execute<'a>(
        &'a self,
        client: &impl ClientInfo,
        deadline: &'a mut StatementDeadline,
        prepared: &'a Prepared,
        parameters: Vec<ScalarValue>,
        format: Option<&'a Format>,
    ) -> BoxFuture<'a, Result<Response, SqlError>> {
        let failed = matches!(client.transaction_status(), TransactionStatus::Error);
        let session = session(client);
        session.process_id.store(client.pid_and_secret_key().0, Ordering::Relaxed);
        self.execute_in_session(session, failed, deadline, prepared, parameters, format)
    }

    fn execute_in_session<'a>(
        &'a self,
        session: Arc<Opaque<Session>>,
        failed: bool,
        deadline: &'a mut StatementDeadline,
        prepared: &'a Prepared,
        parameters: Vec<ScalarValue>,
        format: Option<&'a Format>,
    ) -> BoxFuture<'a, Result<Response, SqlError>> {
        async move { self.dispatch(&session, failed, deadline, prepared, parameters, format).await }
            .boxed()
    }

    async fn dispatch(
        &self,
        session: &Session,
        failed: bool,
        deadline: &mut StatementDeadline,
        prepared: &Prepared,
        parameters: Vec<ScalarValue>,
        format: Option<&Format>,
    ) -> Result<Response, SqlError> {
        if failed
            && !matches!(
                prepared.command,
                Command::Commit | Command::Rollback | Command::RollbackTo(_)
            )
        {
            let message =
                "current transaction is aborted, commands ignored until end of transaction block";
            return Err(SqlError::new(code::IN_FAILED_TRANSACTION, message));
        }
        match &prepared.command {
            Command::Query(_) => match &prepared.browse {
                Some(query) => {
                    self.query_catalog(session, deadline, query, parameters, format).await
                }
                None => self.query(session, deadline, prepared, parameters, format).await,
            },
            Command::Write(statement) => {
                let mut statement = statement.as_ref().clone();
                params::substitute(&mut statement, &parameters)?;
                let order = WriteRequest::Statement(&statement);
                let respond = |done| write_response(done, prepared.returned.as_ref(), format);
                session.write(&self.engine, deadline, order, respond).await
            }
            Command::Copy(plan) if plan.is_to_client => {
                self.copy_out(session, deadline, plan).await
            }
            Command::Copy(plan) => self.copy_in(session, plan).await,
            Command::Show(name) => show(name, session, format),
            Command::Set(setting) => set(session, *setting),
            Command::AsOf { text, local } => {
                let work = temporal::set(&self.engine, session, text.as_deref(), *local);
                deadline.run(work).await?;
                Ok(Response::Execution(Tag::new("SET")))
            }
            Command::Begin { read_only } => {
                session.begin_explicit(*read_only);
                Ok(Response::TransactionStart(Tag::new("BEGIN")))
            }
            Command::Commit if !failed => {
                let open = session.transaction.lock().take();
                if let Some(open) = open {
                    session.commit(&self.engine, open).await?;
                }
                Ok(Response::TransactionEnd(Tag::new("COMMIT")))
            }
            Command::Commit | Command::Rollback => {
                *session.transaction.lock() = None;
                Ok(Response::TransactionEnd(Tag::new("ROLLBACK")))
            }
            Command::Savepoint(name) => {
                in_transaction(session, "SAVEPOINT", |open| open.save(name))?;
                Ok(Response::Execution(Tag::new("SAVEPOINT")))
            }
            Command::RollbackTo(name) => {
                in_transaction(session, "ROLLBACK TO SAVEPOINT", |open| open.roll_back_to(name))?;
                Ok(Response::TransactionStart(Tag::new("ROLLBACK")))
            }
            Command::Release(name) => {
                in_transaction(session, "RELEASE SAVEPOINT", |open| open.release(name))?;
                Ok(Response::Execution(Tag::new("RELEASE")))
            }
            Command::Discard(tag) => {
                if matches!(*tag, "DISCARD ALL" | "RESET") {
                    session.reset();
                }
                Ok(Response::Execution(Tag::new(tag)))
            }
        }
    }

    async fn query(
        &self,
        session: &Session,
        deadline: &mut StatementDeadline,
        prepared: &Prepared,
        parameters: Vec<ScalarValue>,
        format: Option<&Format>,
    ) -> Result<Response, SqlError> {
        let (Some(plan), Command::Query(statement)) = (&prepared.plan, &prepared.command) else {
            return Err(SqlError::new(code::INTERNAL, "query has no plan"));
        };
        let fields = Arc::new(encode::fields(plan.schema().as_arrow(), format)?);
        let scope = deadline.run(session.scope(&self.engine)).await?;
        let is_current = prepared.is_current(&scope);
        if let Some(shortcut) = prepared.point_lookup.as_ref().filter(|_| is_current)
            && let Some(batch) = shortcut.read(&scope, &parameters)?
        {
            let rows = encode::rows(&batch, &fields)?;
            let rows = stream::iter(rows.into_iter().map(Ok));
            return Ok(Response::Query(QueryResponse::new(fields, rows)));
        }
        let work = async {
            let plan = match is_current {
                true => plan.as_ref().clone(),
                false => {
                    let new = self.engine.plan(&scope, statement.as_ref().clone()).await?;
                    if new.schema().as_arrow() != plan.schema().as_arrow() {
                        let message = "cached plan must not change result type";
                        return Err(
                            SqlError::not_supported(message).hint("prepare the statement again")
                        );
                    }
                    new
                }
            };
            self.engine.run(&scope, plan, parameters).await
        };
        let batches = deadline.run(work).await?;
        let rows = rows(batches, Arc::clone(&fields), deadline.take());
        Ok(Response::Query(QueryResponse::new(fields, rows)))
    }

    /// Runs a query of the system catalog.
    async fn query_catalog(
        &self,
        session: &Session,
        deadline: &mut StatementDeadline,
        query: &Opaque<pg_catalog::CatalogQuery>,
        parameters: Vec<ScalarValue>,
        format: Option<&Format>,
    ) -> Result<Response, SqlError> {
        let fields = Arc::new(query.fields(format)?);
        let work = async {
            let scope = session.scope(&self.engine).await?;
            let role = session.role.lock().clone();
            let mut world =
                self.engine.catalog_context(&scope, role, pg_catalog::settings(session)).await?;
            world.connection = session.process_id.load(Ordering::Relaxed);
            let memory = self.engine.statement_memory();
            pg_catalog::CatalogQuery::run(query, world, parameters, Arc::clone(&fields), memory)
                .await
        };
        let rows = deadline.run(work).await?;
        let rows = stream::iter(rows.into_iter().map(Ok));
        Ok(Response::Query(QueryResponse::new(fields, rows)))
    }

    /// Runs `COPY TO STDOUT`.
    async fn copy_out(
        &self,
        session: &Session,
        deadline: &mut StatementDeadline,
        plan: &copy::CopyPlan,
    ) -> Result<Response, SqlError> {
        let work = async {
            let scope = session.scope(&self.engine).await?;
            let planned = self.engine.plan(&scope, plan.query()?).await?;
            let fields = encode::fields(planned.schema().as_arrow(), None)?;
            let batches = self.engine.run(&scope, planned, Vec::new()).await?;
            Ok((Arc::new(fields), batches))
        };
        let (fields, batches) = deadline.run(work).await?;
        let names: Vec<&str> = fields.iter().map(FieldInfo::name).collect();
        let (columns, form) = (fields.len(), plan.form.clone());
        let header = form.header(&names).map(|line| Ok(CopyData::new(line.into())));
        let lines = rows(batches, Arc::clone(&fields), deadline.take()).map(move |row| {
            let line = form.line(&copy::fields(&row?)?);
            Ok(CopyData::new(line.into()))
        });
        let lines = stream::iter(header).chain(lines);
        Ok(Response::CopyOut(CopyResponse::new(0, columns, lines)))
    }

    /// Starts `COPY FROM STDIN` and responds with the expected number of columns.
    async fn copy_in(
        &self,
        session: &Session,
        plan: &copy::CopyPlan,
    ) -> Result<Response, SqlError> {
        let copy::CopySubject::Table(name, columns) = &plan.subject else {
            return Err(SqlError::new(code::SYNTAX, "COPY FROM needs a table"));
        };
        temporal::refuse_changes(session)?;
        let scope = session.scope(&self.engine).await?;
        let (schema, table) = dml::split_name(name)?;
        let relation = scope.catalog.table(&schema, &table)?;
        let all = relation.record.table().map_or(0, |definition| definition.columns.len());
        let count = if columns.is_empty() { all } else { columns.len() };
        *session.copied.lock() =
            Some(CopyInput { plan: plan.clone(), bytes: Vec::new(), is_too_long: false });
        Ok(Response::CopyIn(CopyResponse::new(0, count, stream::empty())))
    }

    /// Prepares a statement: plans a query, or infers the parameter and result types of a write.
    pub(crate) fn prepare<'a>(
        &'a self,
        session: &'a Session,
        deadline: &'a mut StatementDeadline,
        ask: Command,
    ) -> BoxFuture<'a, Result<Prepared, SqlError>> {
        self.plan_statement(session, deadline, ask).boxed()
    }

    async fn plan_statement(
        &self,
        session: &Session,
        deadline: &mut StatementDeadline,
        ask: Command,
    ) -> Result<Prepared, SqlError> {
        let mut prepared = Prepared::new(ask);
        match &prepared.command {
            Command::Query(statement) => {
                let mut statement = statement.as_ref().clone();
                if pg_catalog::references_catalog(&statement) {
                    if let Some(query) = pg_catalog::CatalogQuery::bind(&statement)? {
                        prepared.parameters.clone_from(&query.parameters);
                        prepared.browse = Some(Opaque::new(query));
                        return Ok(prepared);
                    }
                    statement::substitute_session_functions(&mut statement, &session.role.lock());
                }
                let scope = session.scope(&self.engine).await?;
                prepared.times =
                    (temporal::times(&statement), scope.snapshot.height(), scope.as_of);
                let plan = deadline.run(self.engine.plan(&scope, statement)).await?;
                prepared.tables = scope.resolved.lock().iter().copied().collect();
                prepared.has_pending_ddl = !scope.writes.relations.is_empty();
                prepared.point_lookup = PointLookup::from_plan(&plan).map(Opaque::new);
                prepared.plan = Some(Opaque::new(plan));
            }
            Command::Write(statement) => {
                let scope = session.scope(&self.engine).await?;
                let described = describe::change(&self.engine, &scope, statement);
                let described = deadline.run(described).await?;
                (prepared.parameters, prepared.returned) = described;
            }
            _ => {}
        }
        Ok(prepared)
    }
}

fn in_transaction<T>(
    session: &Session,
    what: &str,
    work: impl FnOnce(&mut Transaction) -> Result<T, SqlError>,
) -> Result<T, SqlError> {
    match session.transaction.lock().as_mut().filter(|_| !session.is_implicit()) {
        Some(open) => work(open),
        None => {
            let message = format!("{what} can only be used in transaction blocks");
            Err(SqlError::new("25P01", message))
        }
    }
}

/// Builds the response to a write.
fn write_response(
    done: WriteResult,
    described: Option<&SchemaRef>,
    format: Option<&Format>,
) -> Result<Response, SqlError> {
    let tag = match done.tag {
        "INSERT" => "INSERT 0",
        tag => tag,
    };
    let Some(returned) = done.returned else {
        let tag = Tag::new(tag);
        return Ok(Response::Execution(match done.rows {
            Some(rows) => tag.with_rows(rows),
            None => tag,
        }));
    };
    if described.is_some_and(|described| described.fields() != returned.schema.fields()) {
        let message = "cached plan must not change result type";
        return Err(SqlError::not_supported(message).hint("prepare the statement again"));
    }
    let fields = Arc::new(encode::fields(&returned.schema, format)?);
    let mut rows = Vec::new();
    for batch in &returned.batches {
        rows.extend(encode::rows(batch, &fields)?);
    }
    let mut response = QueryResponse::new(fields, stream::iter(rows.into_iter().map(Ok)));
    response.set_command_tag(tag);
    Ok(Response::Query(response))
}

/// Streams the rows of a result until it ends, times out or is cancelled.
fn rows(
    batches: SendableRecordBatchStream,
    fields: Arc<Vec<FieldInfo>>,
    deadline: StatementDeadline,
) -> impl futures_util::Stream<Item = PgWireResult<DataRow>> + Send + 'static {
    let state = (batches, fields, deadline);
    let chunks = stream::try_unfold(state, |(mut batches, fields, mut deadline)| async move {
        let batch = deadline.run(async { Ok(batches.next().await) }).await?;
        let Some(batch) = batch else { return Ok::<_, PgWireError>(None) };
        let rows = encode::rows(&batch.map_err(SqlError::from)?, &fields)?;
        let rows = stream::iter(rows.into_iter().map(Ok::<_, PgWireError>));
        Ok(Some((rows, (batches, fields, deadline))))
    });
    chunks.try_flatten()
}

/// Changes a session or transaction setting.
fn set(session: &Session, setting: Setting) -> Result<Response, SqlError> {
    match setting {
        Setting::Ignored => {}
        Setting::SessionReadOnly(read_only) => {
            session.default_read_only.store(read_only, Ordering::Relaxed);
        }
        Setting::TransactionReadOnly => {
            in_transaction(session, "SET TRANSACTION", |open| {
                open.read_only = true;
                Ok(())
            })?;
        }
    }
    Ok(Response::Execution(Tag::new("SET")))
}

/// Returns the value of a setting as a single row.
fn show(name: &str, session: &Session, format: Option<&Format>) -> Result<Response, SqlError> {
    let known = match name {
        "kanjo_last_transaction" => "kanjo.last_transaction",
        "kanjo_as_of" => "kanjo.as_of",
        "transaction_isolation_level" => "transaction_isolation",
        "time_zone" => "timezone",
        other => other,
    };
    let settings = pg_catalog::settings(session);
    let Some(setting) = settings.iter().find(|setting| setting.is(known)) else {
        let message = format!("unrecognized configuration parameter \"{name}\"");
        return Err(SqlError::new("42704", message));
    };
    let value = setting.value();
    let schema = Schema::new(vec![Field::new(name, DataType::Utf8, false)]);
    let fields = Arc::new(encode::fields(&schema, format)?);
    let array: datafusion::arrow::array::StringArray = std::iter::once(Some(value)).collect();
    let batch =
        datafusion::arrow::array::RecordBatch::try_new(Arc::new(schema), vec![Arc::new(array)]);
    let rows = encode::rows(&batch.map_err(SqlError::from)?, &fields)?;
    let mut response = QueryResponse::new(fields, stream::iter(rows.into_iter().map(Ok)));
    response.set_command_tag("SHOW");
    Ok(Response::Query(response))
}
