//! The execution of a session's commands, and its prepared statements and portals. As in
//! PostgreSQL, those of the protocol share their names with those of `PREPARE` and `DECLARE`.

use super::block::{Block, Savepoint};
use super::cursor::{Columns, Cursor, Declaration, SharedCursor, Source};
use super::memory::Reservation;
use super::{Login, Session};
use crate::error::{Result, SqlError, code};
use crate::protocol::copy::Copy;
use crate::query::StatementContext;
use crate::query::command::Command;
use crate::query::engine::Engine;
use crate::query::prepared::{Planned, Query};
use kanjo_access::incoming::MemoryPermit;
use kanjo_sql_engine::bound::StatementKind;
use kanjo_sql_engine::execute::Execution;
use kanjo_sql_engine::syntax::{self, RawStatement, SyntaxLimits, Token};
use kanjo_sql_types::{Datum, Type};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

/// Maximum number of portals and cursors per session.
const PORTALS_MAX: usize = 64;
/// The memory charged for a prepared statement or portal in addition to its text or values.
const OVERHEAD_BYTES: usize = 1 << 10;
/// The memory charged for each blank and punctuation mark of a statement: while it is parsed and
/// planned, and for as long as its plan is kept.
const PLANNING_BYTES_PER_MARK: usize = 256;
const PLAN_BYTES_PER_MARK: usize = 64;

/// Runs the commands of a session, on the session's thread.
pub(crate) struct Backend {
    pub session: Arc<Session>,
    /// Whether the running statement is one of several in a query string.
    pub is_in_batch: bool,
    pub(super) block: Block,
    pub(super) savepoints: Vec<Savepoint>,
    pub(super) statements: BTreeMap<String, Rc<Prepared>>,
    pub(super) portals: BTreeMap<String, Rc<Portal>>,
    /// The serial numbers of the transaction's first portal, and of the next one.
    pub(super) first_portal: u64,
    pub(super) next_portal: u64,
}

/// A prepared statement.
pub(crate) struct Prepared {
    pub command: Command,
    pub parameters: Vec<Type>,
    _memory: MemoryPermit,
}

/// A statement with the values of its parameters, or a declared cursor.
pub(crate) struct Portal {
    /// The statement, unless this is a declared cursor.
    pub statement: Option<Rc<Prepared>>,
    pub parameters: Vec<Datum>,
    /// Whether each result column is sent in binary; one entry applies to all.
    pub formats: Vec<bool>,
    pub state: RefCell<PortalState>,
    pub(super) declaration: Option<Arc<Declaration>>,
    pub(super) serial: u64,
    _memory: MemoryPermit,
}

/// How far a portal has run.
#[derive(Clone)]
pub(crate) enum PortalState {
    Ready,
    Open(SharedCursor),
    Done,
}

/// What the client receives for a command.
pub(crate) enum Outcome {
    Empty,
    /// A command tag.
    Done(String),
    Rows(SharedCursor),
    CopyOut(Rc<Copy>, SharedCursor),
    /// The request for the data of a `COPY FROM`.
    CopyIn(Rc<Copy>),
}

impl Portal {
    pub(crate) fn cursor(&self) -> Option<SharedCursor> {
        match &*self.state.borrow() {
            PortalState::Open(cursor) => Some(Rc::clone(cursor)),
            PortalState::Ready | PortalState::Done => None,
        }
    }
}

/// Estimates the memory that is derived from the text of statements.
fn derived_bytes(text: &str, bytes_per_mark: usize) -> usize {
    let marks = text.bytes().filter(|byte| byte.is_ascii() && !byte.is_ascii_alphanumeric());
    3 * text.len() + bytes_per_mark * marks.count()
}

/// Returns whether a statement is a `DROP` or `TRUNCATE` that names `public`. A tool that resets
/// its test database would otherwise destroy the tables of the default database.
fn clears_public(statement: &RawStatement) -> bool {
    let mut parser = statement.parser();
    parser.eat_any(&["drop", "truncate"]).is_some()
        && std::iter::repeat_with(|| parser.advance()).take_while(|token| *token != Token::End).any(
            |token| matches!(token, Token::Word(name) | Token::Quoted(name) if name == "public"),
        )
}

impl Backend {
    /// Opens a session.
    pub(crate) fn open(engine: &Arc<Engine>, login: Login) -> Result<Self> {
        Ok(Self {
            session: Session::open(engine, login)?,
            is_in_batch: false,
            block: Block::Idle,
            savepoints: Vec::new(),
            statements: BTreeMap::new(),
            portals: BTreeMap::new(),
            first_portal: 0,
            next_portal: 0,
        })
    }

    /// Checks that the database exists, and applies the settings of the startup message.
    pub(crate) fn start(&mut self, settings: &[(String, String)]) -> Result<()> {
        self.session.start_statement();
        let context = StatementContext::new(&self.session);
        if let Some(name) = self.session.login.database_schema()
            && !context.scope()?.catalog.has_schema(name)
        {
            return Err(SqlError::new("3D000", format!("database \"{name}\" does not exist")));
        }
        settings.iter().try_for_each(|(name, value)| context.set(name, Some(value), false))?;
        self.session.settings.lock().end_startup();
        Ok(())
    }

    /// Cuts a query string into statements. Keep the reservation while they are parsed and planned.
    pub(crate) fn split(&self, text: &str) -> Result<(Vec<RawStatement>, Reservation)> {
        let (bytes, bytes_max) = (text.len(), self.session.engine.limits.statement_bytes_max);
        if bytes > bytes_max {
            let message =
                format!("statement of {bytes} bytes exceeds the limit of {bytes_max} bytes");
            return Err(SqlError::new(code::LIMIT_EXCEEDED, message));
        }
        let memory = self.session.memory.reservation();
        memory.grow(derived_bytes(text, PLANNING_BYTES_PER_MARK))?;
        let statements = syntax::split(text, &SyntaxLimits::default())?;
        if self.session.login.database_schema().is_some() && statements.iter().any(clears_public) {
            let message =
                "DROP and TRUNCATE in the schema public are not supported from this database";
            return Err(SqlError::not_supported(message)
                .detail("All databases share that schema.")
                .hint("connect to the database kanjo"));
        }
        Ok((statements, memory))
    }

    /// Reserves memory for a prepared statement or a portal.
    fn reserve(&self, bytes: usize) -> Result<MemoryPermit> {
        let permit = self.session.engine.client_limits.memory.try_reserve(OVERHEAD_BYTES + bytes);
        permit.ok_or_else(|| {
            let message = "out of memory for prepared statements and bound values";
            SqlError::new(code::OUT_OF_MEMORY, message)
                .hint("close prepared statements and portals that are no longer needed")
        })
    }

    /// Plans a command, if it has a query, and stores it. It replaces the unnamed statement.
    pub(crate) fn prepare(
        &mut self,
        name: &str,
        command: Command,
        text: &str,
        declared: &[Option<Type>],
    ) -> Result<()> {
        self.check_not_failed(Some(&command))?;
        let prepared_max = self.session.engine.limits.prepared_max;
        if !name.is_empty() && self.statements.contains_key(name) {
            return Err(SqlError::new(
                "42P05",
                format!("prepared statement \"{name}\" already exists"),
            ));
        } else if !name.is_empty() && self.statements.len() >= prepared_max {
            let message =
                format!("a connection may hold at most {prepared_max} prepared statements");
            return Err(SqlError::new(code::LIMIT_EXCEEDED, message));
        }
        let bytes = name.len() + size_of_val(declared) + derived_bytes(text, PLAN_BYTES_PER_MARK);
        let memory = self.reserve(bytes)?;
        let parameters = match command.query() {
            Some(query) => {
                // The definitions are read again when the statement runs, maybe in a newer
                // snapshot.
                let reads = self.session.save_reads();
                let planned = query.prepare(&StatementContext::new(&self.session), declared);
                self.session.restore_reads(reads);
                planned?.plan.parameters().to_vec()
            }
            None => declared.iter().map(|ty| ty.unwrap_or(Type::TEXT)).collect(),
        };
        self.statements
            .insert(name.to_owned(), Rc::new(Prepared { command, parameters, _memory: memory }));
        Ok(())
    }

    pub(crate) fn statement(&self, name: &str) -> Result<Rc<Prepared>> {
        self.statements.get(name).cloned().ok_or_else(|| {
            SqlError::new("26000", format!("prepared statement \"{name}\" does not exist"))
        })
    }

    pub(crate) fn close_statement(&mut self, name: &str) {
        self.statements.remove(name);
    }

    /// Creates a portal, or replaces the unnamed one.
    pub(crate) fn bind(
        &mut self,
        name: &str,
        statement: Rc<Prepared>,
        parameters: Vec<Datum>,
        formats: Vec<bool>,
    ) -> Result<()> {
        let values = parameters.iter().map(|value| size_of::<Datum>() + value.heap_bytes());
        let portal = self.new_portal(name, values.sum())?;
        let portal = Portal { statement: Some(statement), parameters, formats, ..portal };
        self.portals.insert(name.to_owned(), Rc::new(portal));
        Ok(())
    }

    /// Checks that a portal may be added under a name, and returns an empty one.
    pub(super) fn new_portal(&mut self, name: &str, bytes: usize) -> Result<Portal> {
        if !name.is_empty() && self.portals.contains_key(name) {
            return Err(SqlError::new("42P03", format!("cursor \"{name}\" already exists")));
        } else if !name.is_empty() && self.portals.len() >= PORTALS_MAX {
            let message =
                format!("a connection may hold at most {PORTALS_MAX} portals and cursors");
            return Err(SqlError::new(code::LIMIT_EXCEEDED, message));
        }
        self.next_portal += 1;
        Ok(Portal {
            statement: None,
            parameters: Vec::new(),
            formats: Vec::new(),
            state: RefCell::new(PortalState::Ready),
            declaration: None,
            serial: self.next_portal - 1,
            _memory: self.reserve(name.len() + bytes)?,
        })
    }

    pub(crate) fn portal(&self, name: &str) -> Result<Rc<Portal>> {
        let missing = || SqlError::new("34000", format!("cursor \"{name}\" does not exist"));
        self.portals.get(name).cloned().ok_or_else(missing)
    }

    pub(crate) fn close_portal(&mut self, name: &str) {
        self.portals.remove(name);
    }

    /// Returns the columns of a prepared command's rows, if it returns any.
    pub(crate) fn columns(&self, command: &Command) -> Option<Columns> {
        match command {
            Command::Query(query) => query.last_plan()?.columns.clone(),
            Command::Execute { name, .. } => match &self.statements.get(name)?.command {
                command @ Command::Query(_) => self.columns(command),
                _ => None,
            },
            Command::Fetch { name, is_move: false, .. } => {
                Some(Rc::clone(&self.portals.get(name)?.cursor()?.borrow().columns))
            }
            _ => super::utility::text_columns(command),
        }
    }

    /// Runs a command, or starts to if its rows are computed on demand. It joins the current
    /// transaction or starts an implicit one. After an error, call [`Self::fail`].
    pub(crate) fn execute(&mut self, command: &Command, parameters: &[Datum]) -> Result<Outcome> {
        self.check_not_failed(Some(command))?;
        self.start_transaction();
        self.release_temporary_versions();
        match command {
            Command::Empty => Ok(Outcome::Empty),
            Command::Query(query) => self.restartable(|it| it.run_query(query, parameters)),
            Command::Explain { .. }
            | Command::Execute { .. }
            | Command::Declare { .. }
            | Command::Copy(_)
            | Command::Ddl(_)
            | Command::Idiom(_)
            | Command::Lock { .. } => self.restartable(|it| it.run_utility(command, parameters)),
            _ => self.run_utility(command, parameters),
        }
    }

    /// Returns a query's plan and the context in which it runs.
    pub(super) fn plan(
        &self,
        query: &Query,
        parameters: &[Datum],
    ) -> Result<(Rc<Planned>, Arc<StatementContext>)> {
        let context = StatementContext::new(&self.session);
        let planned = query.plan(&context, parameters)?;
        if planned.plan.parameters().len() > parameters.len() {
            let message = format!("there is no parameter ${}", parameters.len() + 1);
            return Err(SqlError::new("42P02", message));
        }
        Ok((planned, context))
    }

    pub(super) fn run_query(&self, query: &Query, parameters: &[Datum]) -> Result<Outcome> {
        let (planned, context) = self.plan(query, parameters)?;
        self.run_plan(&planned, context, parameters)
    }

    pub(super) fn run_plan(
        &self,
        planned: &Planned,
        context: Arc<StatementContext>,
        parameters: &[Datum],
    ) -> Result<Outcome> {
        let (name, tag) = match planned.plan.kind() {
            StatementKind::Select => ("SELECT", "SELECT"),
            StatementKind::Insert => ("INSERT", "INSERT 0"),
            StatementKind::Update => ("UPDATE", "UPDATE"),
            StatementKind::Delete => ("DELETE", "DELETE"),
            StatementKind::Merge => ("MERGE", "MERGE"),
        };
        // Temporary tables are always writable, so with those each target is checked by itself.
        if planned.is_write && !planned.uses_temporary() {
            context.check_writable(name)?;
        }
        if planned.locks_rows {
            context.check_writable("SELECT FOR UPDATE")?;
            self.session.check_takes_locks()?;
            self.session.rely_on_locks();
        }
        planned.relations().iter().try_for_each(|it| self.session.await_readable(*it))?;
        self.session.transaction.lock().has_queried = true;
        let execution = Execution::start(Arc::clone(&planned.plan), parameters.to_vec(), context)?;
        let Some(columns) = planned.columns.clone() else {
            return Ok(Outcome::Done(format!("{tag} {}", execution.rows_changed())));
        };
        let mut cursor =
            Cursor::new(&self.session, tag, columns, Source::Execution(Box::new(execution)));
        // All payments are made and all rows locked, however few of them the client reads.
        if (planned.is_write || planned.locks_rows) && !planned.plan.writes() {
            cursor.store_all()?;
        }
        Ok(Outcome::Rows(Rc::new(RefCell::new(cursor))))
    }
}
