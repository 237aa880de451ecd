//! Handlers for the simple query, extended query and COPY messages of the PostgreSQL protocol.

use crate::dialect;
use crate::dml::copy::CopyInput;
use crate::error::{SqlError, code};
use crate::opaque::Opaque;
use crate::protocol::copy::BYTES_MAX;
use crate::protocol::encode;
use crate::protocol::execute::Prepared;
use crate::protocol::params;
use crate::query::engine::Engine;
use crate::query::statement::{self, Command};
use crate::session::deadline::{SharedDeadline, StatementDeadline};
use crate::session::{Session, WriteRequest, WriteResult};
use async_trait::async_trait;
use datafusion::arrow::datatypes::{DataType, Field, Schema};
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::logical_expr::{Expr, LogicalPlan};
use futures_util::future::BoxFuture;
use futures_util::{FutureExt as _, Sink, StreamExt as _};
use kanjo_access::incoming::MemoryPermit;
use pgwire::api::copy::{self, CopyHandler};
use pgwire::api::portal::{Format, Portal, PortalExecutionState};
use pgwire::api::query::{
    ExtendedQueryHandler, SimpleQueryHandler, send_describe_response, send_execution_response,
    send_query_response, send_ready_for_query,
};
use pgwire::api::results::{FieldInfo, Response, Tag};
use pgwire::api::stmt::{QueryParser, StoredStatement};
use pgwire::api::store::PortalStore;
use pgwire::api::{
    ClientInfo, ClientPortalStore, ConnectionHandle, ConnectionManager, DEFAULT_NAME,
    PgWireConnectionState, RandomPidSecretKeyGenerator, Type,
};
use pgwire::error::{ErrorInfo, PgWireError, PgWireResult};
use pgwire::messages::PgWireBackendMessage;
use pgwire::messages::copy::{CopyData, CopyDone, CopyFail};
use pgwire::messages::data::{NoData, ParameterDescription};
use pgwire::messages::extendedquery::{
    Bind, BindComplete, Close, CloseComplete, Describe, Execute, Parse, ParseComplete,
    PortalSuspended, Sync as SyncMessage, TARGET_TYPE_BYTE_STATEMENT,
};
use pgwire::messages::response::{EmptyQueryResponse, TransactionStatus};
use pgwire::messages::simplequery::Query;
use std::collections::BTreeSet;
use std::fmt::Debug;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use tokio::time::Instant;

/// The message handler, shared by all connections.
#[derive(Clone)]
pub(crate) struct Handler {
    pub engine: Opaque<Arc<Engine>>,
    pub connections: Arc<ConnectionManager>,
    /// Generates the process ids and secret keys for cancel requests.
    pub keys: Arc<RandomPidSecretKeyGenerator>,
}

impl Handler {
    pub(crate) fn new(engine: Arc<Engine>) -> Self {
        Self { engine: Opaque::new(engine), connections: Arc::default(), keys: Arc::default() }
    }
}

pub(crate) fn session(client: &impl ClientInfo) -> Arc<Opaque<Session>> {
    client.session_extensions().get_or_insert_with(Opaque::<Session>::default)
}

/// Returns the handle through which a connection's statements are cancelled.
fn handle(client: &impl ClientInfo) -> Option<Arc<ConnectionHandle>> {
    client
        .session_extensions()
        .get::<Arc<ConnectionHandle>>()
        .map(|handle| Arc::clone(handle.as_ref()))
}

impl Handler {
    /// Restarts the session's statement timeout, including for portals that still have rows to
    /// send.
    fn reset_deadline(&self, session: &Session) -> SharedDeadline {
        let until = Instant::now() + self.engine.limits.statement_timeout;
        *session.deadline.lock() = Some(until);
        Arc::clone(&session.deadline)
    }

    /// Restarts the timeout and makes this statement the target of the client's next cancel
    /// request.
    async fn deadline(&self, client: &impl ClientInfo) -> StatementDeadline {
        let deadline = self.reset_deadline(&session(client));
        let canceled = match handle(client) {
            Some(handle) => Some(handle.start_query().await.map(|sent| sent.is_ok()).boxed()),
            None => None,
        };
        StatementDeadline::new(deadline, canceled)
    }

    fn parse(&self, text: &str, session: &Session) -> Result<Vec<Command>, SqlError> {
        let role = session.role.lock().clone();
        let parsed = std::panic::catch_unwind(AssertUnwindSafe(|| {
            statement::parse(text, &self.engine.limits, &role)
        }));
        parsed.unwrap_or_else(|_| {
            Err(SqlError::new(code::INTERNAL, "internal error in the SQL parser"))
        })
    }
}

#[async_trait]
impl SimpleQueryHandler for Handler {
    /// Runs the statements in order, sending each response before the next one starts. As in
    /// PostgreSQL, several statements without BEGIN form one transaction.
    async fn on_query<C>(&self, client: &mut C, query: Query) -> PgWireResult<()>
    where
        C: ClientInfo + ClientPortalStore + Sink<PgWireBackendMessage> + Unpin + Send + Sync,
        C::PortalStore: PortalStore,
        C::Error: Debug,
        PgWireError: From<<C as Sink<PgWireBackendMessage>>::Error>,
    {
        if !matches!(client.state(), PgWireConnectionState::ReadyForQuery) {
            return Err(PgWireError::NotReadyForQuery);
        }
        client.set_state(PgWireConnectionState::QueryInProgress);
        let session = session(client);
        // Commit any implicit transaction that was left open without a Sync.
        session.autocommit(&self.engine).await?;
        let commands = self.parse(&query.query, &session)?;
        if commands.is_empty() {
            let empty = PgWireBackendMessage::EmptyQueryResponse(EmptyQueryResponse::new());
            futures_util::SinkExt::feed(client, empty).await?;
        }
        if commands.len() > 1 && commands.iter().any(|command| matches!(command, Command::Copy(_)))
        {
            let message = "COPY is not supported in a multi-statement query";
            return Err(SqlError::not_supported(message)
                .hint("send it as a separate query")
                .into());
        }
        let is_implicit = is_one_transaction(&commands) && session.transaction.lock().is_none();
        if is_implicit {
            *session.transaction.lock() = Some(session.begin(None));
        }
        for command in commands {
            if let Err(error) = self.run_simple(client, &session, command).await {
                if is_implicit {
                    *session.transaction.lock() = None;
                }
                return Err(error);
            }
        }
        if is_implicit {
            self.commit(&session).await?;
        }
        if matches!(client.state(), PgWireConnectionState::CopyInProgress(_)) {
            return Ok(());
        }
        client.set_state(PgWireConnectionState::ReadyForQuery);
        let status = client.transaction_status();
        send_ready_for_query(client, status).await
    }

    async fn do_query<C>(&self, _: &mut C, _: &str) -> PgWireResult<Vec<Response>>
    where
        C: ClientInfo + ClientPortalStore + Sink<PgWireBackendMessage> + Unpin + Send + Sync,
        C::PortalStore: PortalStore,
        C::Error: Debug,
        PgWireError: From<<C as Sink<PgWireBackendMessage>>::Error>,
    {
        Err(SqlError::new(code::INTERNAL, "simple queries are handled by on_query").into())
    }
}

/// Returns whether several statements need an implicit transaction: at least one writes, and none
/// controls transactions.
fn is_one_transaction(commands: &[Command]) -> bool {
    commands.len() > 1
        && commands.iter().any(|command| matches!(command, Command::Write(_)))
        && commands.iter().all(|command| {
            matches!(
                command,
                Command::Write(_)
                    | Command::Query(_)
                    | Command::Show(_)
                    | Command::Set(_)
                    | Command::Discard(_)
            )
        })
}

impl Handler {
    /// Commits the open transaction, if there is one.
    fn commit<'a>(&'a self, session: &'a Session) -> BoxFuture<'a, Result<(), SqlError>> {
        let open = session.transaction.lock().take();
        match open {
            Some(open) => session.commit(&self.engine, open),
            None => std::future::ready(Ok(())).boxed(),
        }
    }

    /// Writes the rows of a COPY FROM, and commits them unless a transaction is open.
    fn write_copied<'a>(
        &'a self,
        session: &'a Session,
        deadline: &'a mut StatementDeadline,
        copied: CopyInput,
    ) -> BoxFuture<'a, Result<Tag, SqlError>> {
        let respond = |done: WriteResult| Ok(Tag::new("COPY").with_rows(done.rows.unwrap_or(0)));
        let work = async move {
            session.write(&self.engine, deadline, WriteRequest::Copied(&copied), respond).await
        };
        work.boxed()
    }

    /// Runs one statement of a simple query.
    async fn run_simple<C>(
        &self,
        client: &mut C,
        session: &Opaque<Session>,
        command: Command,
    ) -> PgWireResult<()>
    where
        C: ClientInfo + Sink<PgWireBackendMessage> + Unpin + Send + Sync,
        C::Error: Debug,
        PgWireError: From<<C as Sink<PgWireBackendMessage>>::Error>,
    {
        let mut deadline = self.deadline(client).await;
        let failed = matches!(client.transaction_status(), TransactionStatus::Error);
        let is_commit = matches!(command, Command::Commit);
        let prepared = match command {
            // In an aborted transaction, the query is not planned.
            Command::Query(_) if !failed => self.prepare(session, &mut deadline, command).await?,
            // Other statements need no type inference in the simple protocol.
            _ => Prepared::new(command),
        };
        let outcome = self.execute(client, &mut deadline, &prepared, Vec::new(), None).await;
        send_notices(client, session).await?;
        if outcome.is_err() && is_commit {
            // A failed COMMIT still ends the transaction.
            client.set_transaction_status(TransactionStatus::Idle);
        }
        respond(client, outcome?, true).await
    }
}

/// Sends a response, with a row description if `describe` is set, and updates the transaction
/// status.
async fn respond<C>(client: &mut C, response: Response, describe: bool) -> PgWireResult<()>
where
    C: ClientInfo + Sink<PgWireBackendMessage> + Unpin + Send,
    C::Error: Debug,
    PgWireError: From<<C as Sink<PgWireBackendMessage>>::Error>,
{
    match response {
        Response::Query(response) => send_query_response(client, response, describe).await,
        Response::Execution(tag) => send_execution_response(client, tag).await,
        Response::TransactionStart(tag) => {
            client.set_transaction_status(TransactionStatus::Transaction);
            send_execution_response(client, tag).await
        }
        Response::TransactionEnd(tag) => {
            client.set_transaction_status(TransactionStatus::Idle);
            send_execution_response(client, tag).await
        }
        Response::CopyOut(response) => copy::send_copy_out_response(client, response).await,
        Response::CopyIn(response) => {
            // COPY data follows. The flag is `true` in the extended protocol, where a Sync ends it.
            client.set_state(PgWireConnectionState::CopyInProgress(!describe));
            copy::send_copy_in_response(client, response).await
        }
        _ => Err(SqlError::new(code::INTERNAL, "unexpected kind of response").into()),
    }
}

#[async_trait]
impl CopyHandler for Handler {
    async fn on_copy_data<C>(&self, client: &mut C, data: CopyData) -> PgWireResult<()>
    where
        C: ClientInfo + Sink<PgWireBackendMessage> + Unpin + Send + Sync,
        C::Error: Debug,
        PgWireError: From<<C as Sink<PgWireBackendMessage>>::Error>,
    {
        let session = session(client);
        let mut copied = session.copied.lock();
        let Some(open) = copied.as_mut() else { return Ok(()) };
        if open.bytes.len() + data.data.len() > BYTES_MAX {
            // Discard the data; the error is reported at CopyDone.
            open.is_too_long = true;
            open.bytes = Vec::new();
        }
        if !open.is_too_long {
            open.bytes.extend_from_slice(&data.data);
        }
        Ok(())
    }

    async fn on_copy_done<C>(&self, client: &mut C, _: CopyDone) -> PgWireResult<()>
    where
        C: ClientInfo + Sink<PgWireBackendMessage> + Unpin + Send + Sync,
        C::Error: Debug,
        PgWireError: From<<C as Sink<PgWireBackendMessage>>::Error>,
    {
        let session = session(client);
        let copied = session.copied.lock().take();
        let copied =
            copied.ok_or_else(|| SqlError::new(code::PROTOCOL, "no COPY is in progress"))?;
        if copied.is_too_long {
            let message = format!(
                "COPY data exceeds {BYTES_MAX} bytes, which is more than one transaction \
                    can hold"
            );
            let error = SqlError::new(code::LIMIT_EXCEEDED, message);
            return Err(error.hint("split the data into several COPY statements").into());
        }
        let mut deadline = self.deadline(client).await;
        let tag = self.write_copied(&session, &mut deadline, copied).await?;
        send_execution_response(client, tag).await
    }

    async fn on_copy_fail<C>(&self, client: &mut C, fail: CopyFail) -> PgWireError
    where
        C: ClientInfo + Sink<PgWireBackendMessage> + Unpin + Send + Sync,
        C::Error: Debug,
        PgWireError: From<<C as Sink<PgWireBackendMessage>>::Error>,
    {
        *session(client).copied.lock() = None;
        SqlError::canceled(&format!("the client aborting COPY: {}", fail.message)).into()
    }
}

/// Sends the pending notices of a statement.
async fn send_notices<C>(client: &mut C, session: &Opaque<Session>) -> PgWireResult<()>
where
    C: Sink<PgWireBackendMessage> + Unpin + Send,
    PgWireError: From<<C as Sink<PgWireBackendMessage>>::Error>,
{
    let notices = std::mem::take(&mut *session.notices.lock());
    for text in notices {
        let notice = ErrorInfo::new("NOTICE".to_owned(), "00000".to_owned(), text);
        let notice = PgWireBackendMessage::NoticeResponse(notice.into());
        futures_util::SinkExt::feed(client, notice).await?;
    }
    Ok(())
}

#[async_trait]
impl QueryParser for Handler {
    type Statement = Prepared;

    async fn parse_sql<C>(
        &self,
        client: &C,
        sql: &str,
        types: &[Option<Type>],
    ) -> PgWireResult<Option<Prepared>>
    where
        C: ClientInfo + Unpin + Send + Sync,
    {
        let session = session(client);
        let mut commands = self.parse(sql, &session)?;
        let Some(command) = commands.pop() else { return Ok(None) };
        if !commands.is_empty() {
            let message = "cannot insert multiple commands into a prepared statement";
            return Err(SqlError::new(code::SYNTAX, message).into());
        }
        let mut deadline = self.deadline(client).await;
        let mut prepared = self.prepare(&session, &mut deadline, command).await?;
        if let Some(plan) = &prepared.plan {
            prepared.parameters = parameters(plan, types)?;
        }
        for (declared, found) in types.iter().zip(&mut prepared.parameters) {
            if let Some(declared) = declared.as_ref().filter(|declared| **declared != Type::UNKNOWN)
            {
                found.clone_from(declared);
            }
        }
        Ok(Some(prepared))
    }

    fn get_parameter_types(&self, statement: &Prepared) -> PgWireResult<Vec<Type>> {
        Ok(statement.parameters.clone())
    }

    fn get_result_schema(
        &self,
        statement: &Prepared,
        format: Option<&Format>,
    ) -> PgWireResult<Vec<FieldInfo>> {
        if let Command::Show(name) = &statement.command {
            let schema = Schema::new(vec![Field::new(name, DataType::Utf8, false)]);
            return Ok(encode::fields(&schema, format)?);
        }
        if let Some(browse) = &statement.browse {
            return Ok(browse.fields(format)?);
        }
        if let Some(returned) = &statement.returned {
            return Ok(encode::fields(returned, format)?);
        }
        let Some(plan) = &statement.plan else { return Ok(Vec::new()) };
        Ok(encode::fields(plan.schema().as_arrow(), format)?)
    }
}

impl Handler {
    /// Reserves memory for a prepared statement or a portal.
    fn reserve_memory(&self, bytes: usize) -> Result<MemoryPermit, SqlError> {
        let part = self.engine.client_limits.memory.try_reserve(OVERHEAD_BYTES + bytes);
        part.ok_or_else(|| {
            let message = "out of memory for prepared statements and bound values";
            SqlError::new(code::OUT_OF_MEMORY, message)
                .hint("close prepared statements and portals that are no longer needed")
        })
    }
}

/// The memory charged for a statement or portal in addition to its text and values.
const OVERHEAD_BYTES: usize = 1 << 10;

/// Maximum number of portals per connection.
const PORTALS_MAX: usize = 64;

/// Maximum number of parameters, as in the PostgreSQL protocol.
const PARAMETERS_MAX: usize = 65_535;

/// Returns the parameters that are used as a LIMIT or OFFSET.
fn limit_parameters(plan: &LogicalPlan) -> Result<BTreeSet<String>, SqlError> {
    let mut names = BTreeSet::new();
    plan.apply_with_subqueries(|node| {
        if let LogicalPlan::Limit(limit) = node {
            let counts = [&limit.skip, &limit.fetch].into_iter().flatten();
            names.extend(counts.filter_map(|count| match count.as_ref() {
                Expr::Placeholder(placeholder) => Some(placeholder.id.clone()),
                _ => None,
            }));
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(names)
}

/// Returns a plan's parameter types: as declared by the client, else as inferred by the planner,
/// else text.
fn parameters(plan: &LogicalPlan, given: &[Option<Type>]) -> Result<Vec<Type>, SqlError> {
    let (found, more) = (plan.get_parameter_fields()?, dialect::types::parameters(plan)?);
    let number = |name: &String| name.strip_prefix('$').and_then(|rest| rest.parse::<usize>().ok());
    let limits = limit_parameters(plan)?;
    let count = found.keys().filter_map(number).max().unwrap_or(0);
    if count > PARAMETERS_MAX {
        return Err(SqlError::new(code::LIMIT_EXCEEDED, "too many parameters"));
    }
    let of = |at: usize| {
        let declared = given.get(at).cloned().flatten().filter(|of| *of != Type::UNKNOWN);
        let name = format!("${}", at + 1);
        declared.or_else(|| limits.contains(&name).then_some(Type::INT8)).or_else(|| {
            found.get(&name)?.as_ref().or_else(|| more.get(&name)).map(|of| encode::field_type(of))
        })
    };
    Ok((0..count).map(|at| of(at).unwrap_or(Type::TEXT)).collect())
}

#[async_trait]
impl ExtendedQueryHandler for Handler {
    type Statement = Prepared;
    type QueryParser = Self;

    fn query_parser(&self) -> Arc<Self> {
        Arc::new(self.clone())
    }

    /// Like the default implementation, but limits the number and memory of prepared statements.
    async fn on_parse<C>(&self, client: &mut C, message: Parse) -> PgWireResult<()>
    where
        C: ClientInfo + ClientPortalStore + Sink<PgWireBackendMessage> + Unpin + Send + Sync,
        C::PortalStore: PortalStore<Statement = Prepared>,
        C::Error: Debug,
        PgWireError: From<<C as Sink<PgWireBackendMessage>>::Error>,
    {
        let name = message.name.clone().unwrap_or_else(|| DEFAULT_NAME.to_owned());
        let prepared_max = self.engine.limits.prepared_max;
        let part = self.reserve_memory(message.query.len())?;
        let full = {
            let session = session(client);
            let mut prepared = session.prepared.lock();
            prepared.len() >= prepared_max && !prepared.contains_key(&name) || {
                prepared.insert(name.clone(), part);
                false
            }
        };
        if full {
            let message =
                format!("a connection may hold at most {prepared_max} prepared statements");
            return Err(SqlError::new(code::LIMIT_EXCEEDED, message).into());
        }
        match StoredStatement::parse(client, &message, self.query_parser()).await {
            Ok(Some(statement)) => client.portal_store().put_statement(Arc::new(statement)),
            Ok(None) => client.portal_store().put_empty_statement(&name),
            Err(error) => {
                session(client).prepared.lock().remove(&name);
                client.portal_store().rm_statement(&name);
                return Err(error);
            }
        }
        futures_util::SinkExt::send(
            client,
            PgWireBackendMessage::ParseComplete(ParseComplete::new()),
        )
        .await?;
        Ok(())
    }

    /// Commits the implicit transaction, which spans all messages since the last Sync. Portals are
    /// closed when their transaction ends.
    async fn on_sync<C>(&self, client: &mut C, _: SyncMessage) -> PgWireResult<()>
    where
        C: ClientInfo + ClientPortalStore + Sink<PgWireBackendMessage> + Unpin + Send + Sync,
        C::PortalStore: PortalStore<Statement = Prepared>,
        C::Error: Debug,
        PgWireError: From<<C as Sink<PgWireBackendMessage>>::Error>,
    {
        let session = session(client);
        client.set_state(PgWireConnectionState::ReadyForQuery);
        let committed = session.autocommit(&self.engine).await;
        match session.transaction.lock().is_some() {
            true => {
                client.portal_store().rm_portal(DEFAULT_NAME);
                session.portals.lock().remove(DEFAULT_NAME);
            }
            false => {
                client.portal_store().clear_portals();
                session.portals.lock().clear();
            }
        }
        committed?;
        let status = client.transaction_status();
        send_ready_for_query(client, status).await
    }

    /// Like the default implementation, but also releases the memory reservation.
    async fn on_close<C>(&self, client: &mut C, message: Close) -> PgWireResult<()>
    where
        C: ClientInfo + ClientPortalStore + Sink<PgWireBackendMessage> + Unpin + Send + Sync,
        C::PortalStore: PortalStore<Statement = Prepared>,
        C::Error: Debug,
        PgWireError: From<<C as Sink<PgWireBackendMessage>>::Error>,
    {
        let name = message.name.as_deref().unwrap_or(DEFAULT_NAME);
        match message.target_type {
            TARGET_TYPE_BYTE_STATEMENT => {
                session(client).prepared.lock().remove(name);
                client.portal_store().rm_statement(name);
            }
            _ => {
                session(client).portals.lock().remove(name);
                client.portal_store().rm_portal(name);
            }
        }
        let closed = PgWireBackendMessage::CloseComplete(CloseComplete::new());
        futures_util::SinkExt::send(client, closed).await?;
        Ok(())
    }

    /// Like the default implementation, but sends NoData for a statement that has parameters and no
    /// result columns.
    async fn on_describe<C>(&self, client: &mut C, message: Describe) -> PgWireResult<()>
    where
        C: ClientInfo + ClientPortalStore + Sink<PgWireBackendMessage> + Unpin + Send + Sync,
        C::PortalStore: PortalStore<Statement = Prepared>,
        C::Error: Debug,
        PgWireError: From<<C as Sink<PgWireBackendMessage>>::Error>,
    {
        use pgwire::api::store::Entry;
        let name = message.name.as_deref().unwrap_or(DEFAULT_NAME);
        if message.target_type != TARGET_TYPE_BYTE_STATEMENT {
            return self._on_describe(client, message).await;
        }
        let Some(Entry::Value(statement)) = client.portal_store().get_statement(name) else {
            return self._on_describe(client, message).await;
        };
        let described = self.do_describe_statement(client, &statement).await?;
        if described.parameters.is_empty() || !described.fields.is_empty() {
            return send_describe_response(client, &described).await;
        }
        let types = described.parameters.iter().map(Type::oid).collect();
        let types = ParameterDescription::new(types);
        let types = PgWireBackendMessage::ParameterDescription(types);
        futures_util::SinkExt::feed(client, types).await?;
        futures_util::SinkExt::feed(client, PgWireBackendMessage::NoData(NoData::new())).await?;
        Ok(())
    }

    /// Like the default implementation, but limits the number and memory of portals.
    async fn on_bind<C>(&self, client: &mut C, message: Bind) -> PgWireResult<()>
    where
        C: ClientInfo + ClientPortalStore + Sink<PgWireBackendMessage> + Unpin + Send + Sync,
        C::PortalStore: PortalStore<Statement = Prepared>,
        C::Error: Debug,
        PgWireError: From<<C as Sink<PgWireBackendMessage>>::Error>,
    {
        use pgwire::api::store::Entry;
        let statement_name = message.statement_name.as_deref().unwrap_or(DEFAULT_NAME);
        let portal_name = message.portal_name.as_deref().unwrap_or(DEFAULT_NAME).to_owned();
        let values = message.parameters.iter().flatten().map(bytes::Bytes::len).sum();
        let part = self.reserve_memory(values)?;
        {
            let session = session(client);
            let mut portals = session.portals.lock();
            if portals.len() >= PORTALS_MAX && !portals.contains_key(&portal_name) {
                let message = format!("a connection may hold at most {PORTALS_MAX} portals");
                return Err(SqlError::new(code::LIMIT_EXCEEDED, message).into());
            }
            portals.insert(portal_name.clone(), part);
        }
        match client.portal_store().get_statement(statement_name) {
            Some(Entry::Value(statement)) => {
                let portal = Portal::try_new(&message, statement)?;
                client.portal_store().put_portal(Arc::new(portal));
            }
            Some(Entry::Empty) if message.parameters.is_empty() => {
                client.portal_store().put_empty_portal(&portal_name);
            }
            Some(Entry::Empty) => {
                let message = "bind message supplies parameters, but the statement is empty";
                return Err(SqlError::new(code::PROTOCOL, message).into());
            }
            None => return Err(PgWireError::StatementNotFound(statement_name.to_owned())),
        }
        let bound = PgWireBackendMessage::BindComplete(BindComplete::new());
        futures_util::SinkExt::send(client, bound).await?;
        Ok(())
    }

    async fn do_query<C>(&self, _: &mut C, _: &Portal<Prepared>, _: usize) -> PgWireResult<Response>
    where
        C: ClientInfo + ClientPortalStore + Sink<PgWireBackendMessage> + Unpin + Send + Sync,
        C::PortalStore: PortalStore<Statement = Prepared>,
        C::Error: Debug,
        PgWireError: From<<C as Sink<PgWireBackendMessage>>::Error>,
    {
        Err(SqlError::new(code::INTERNAL, "portals are handled by on_execute").into())
    }

    /// Streams rows as they are produced; the default implementation buffers them all first.
    async fn on_execute<C>(&self, client: &mut C, message: Execute) -> PgWireResult<()>
    where
        C: ClientInfo + ClientPortalStore + Sink<PgWireBackendMessage> + Unpin + Send + Sync,
        C::PortalStore: PortalStore<Statement = Prepared>,
        C::Error: Debug,
        PgWireError: From<<C as Sink<PgWireBackendMessage>>::Error>,
    {
        use pgwire::api::store::Entry;
        let name = message.name.as_deref().unwrap_or(DEFAULT_NAME);
        let Some(Entry::Value(portal)) = client.portal_store().get_portal(name) else {
            return self._on_execute(client, message).await;
        };
        if !matches!(client.state(), PgWireConnectionState::ReadyForQuery) {
            return Err(PgWireError::NotReadyForQuery);
        }
        client.set_state(PgWireConnectionState::QueryInProgress);
        let state = portal.state();
        let mut state = state.lock().await;
        self.reset_deadline(&session(client));
        if matches!(*state, PortalExecutionState::Initial) {
            match self.start_portal(client, &portal).await? {
                Response::Query(response) => *state = PortalExecutionState::Suspended(response),
                response => {
                    *state = PortalExecutionState::Finished;
                    if matches!(response, Response::TransactionEnd(_)) {
                        // Portals are closed when their transaction ends.
                        client.portal_store().clear_portals();
                        session(client).portals.lock().clear();
                    }
                    respond(client, response, false).await?;
                    if !matches!(client.state(), PgWireConnectionState::CopyInProgress(_)) {
                        client.set_state(PgWireConnectionState::ReadyForQuery);
                    }
                    return Ok(());
                }
            }
        }
        let rows_max = usize::try_from(message.max_rows).unwrap_or(0);
        let (mut sent, mut suspended) = (0, false);
        let mut tag = "SELECT".to_owned();
        if let PortalExecutionState::Suspended(response) = &mut *state {
            tag = response.command_tag().to_owned();
            while let Some(row) = response.data_rows().next().await {
                let row = PgWireBackendMessage::DataRow(row?);
                futures_util::SinkExt::feed(client, row).await?;
                sent += 1;
                if rows_max > 0 && sent >= rows_max {
                    suspended = true;
                    break;
                }
            }
        }
        let last = if suspended {
            PgWireBackendMessage::PortalSuspended(PortalSuspended::new())
        } else {
            *state = PortalExecutionState::Finished;
            PgWireBackendMessage::CommandComplete(Tag::new(&tag).with_rows(sent).into())
        };
        futures_util::SinkExt::feed(client, last).await?;
        client.set_state(PgWireConnectionState::ReadyForQuery);
        Ok(())
    }
}

impl Handler {
    /// Decodes a portal's parameters and starts executing it.
    async fn start_portal<C>(
        &self,
        client: &mut C,
        portal: &Portal<Prepared>,
    ) -> PgWireResult<Response>
    where
        C: ClientInfo + Sink<PgWireBackendMessage> + Unpin + Send + Sync,
        PgWireError: From<<C as Sink<PgWireBackendMessage>>::Error>,
    {
        let prepared = &portal.statement.statement;
        if portal.parameters.len() != prepared.parameters.len() {
            let message = format!(
                "bind message supplies {} parameters, but the statement requires {}",
                portal.parameters.len(),
                prepared.parameters.len()
            );
            return Err(SqlError::new(code::PROTOCOL, message).into());
        }
        if let Format::Individual(codes) = &portal.parameter_format
            && codes.len() != portal.parameters.len()
        {
            return Err(SqlError::new(code::PROTOCOL, "wrong number of parameter formats").into());
        }
        let values = prepared.parameters.iter().zip(&portal.parameters).enumerate();
        let values = values.map(|(at, (of, bytes))| {
            params::value(of, bytes.as_deref(), portal.parameter_format.is_binary(at))
        });
        let values = values.collect::<Result<Vec<_>, SqlError>>()?;
        let format = Some(&portal.result_column_format);
        let accesses_data =
            matches!(prepared.command, Command::Query(_) | Command::Write(_) | Command::Copy(_));
        if accesses_data {
            session(client).join_implicit(client.transaction_status());
        }
        let mut deadline = self.deadline(client).await;
        let outcome = self.execute(client, &mut deadline, prepared, values, format).await;
        let session = session(client);
        send_notices(client, &session).await?;
        if outcome.is_err() && matches!(prepared.command, Command::Commit) {
            client.set_transaction_status(TransactionStatus::Idle);
        }
        Ok(outcome?)
    }
}
