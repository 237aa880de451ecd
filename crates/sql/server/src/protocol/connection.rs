//! The message loop of a session, and the simple query protocol.
//!
//! # Invariants
//! - Messages are handled strictly in order, on the session's thread. An error or a panic fails
//!   only the message and its transaction.
//! - The last statement of an implicit transaction is reported complete only after the commit,
//!   unless a Sync commits it.
//! - A statement is repeated after a conflict only if it is a transaction of its own and the client
//!   has received nothing of its response.

use super::output::{self, Output, Writer, connection_lost};
use crate::error::{Result, SqlError, code};
use crate::query::StatementContext;
use crate::query::command::Command;
use crate::session::backend::{Backend, Outcome};
use crate::session::cursor::Cursor;
use crate::session::idiom;
use crate::session::notice::Severity;
use crate::session::settings::Settings;
use kanjo_access::handshake::Stream;
use kanjo_access::incoming::{Incoming, ReadError};
use kanjo_access::message::BadMessage;
use kanjo_sql_types::Environment as _;
use parking_lot::Mutex;
use pgwire::messages::PgWireFrontendMessage as Message;
use std::convert::Infallible;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::ReadHalf;

/// Maximum number of attempts for an autocommit statement that conflicts with other transactions.
const ATTEMPTS_MAX: u32 = 100;

/// The socket's reading half.
type Reader = Incoming<ReadHalf<Box<dyn Stream>>>;

/// A client's connection with its session.
pub(super) struct Connection {
    pub backend: Backend,
    pub output: Output,
    /// Shared with the probe by which a running statement notices that the client has gone.
    reader: Arc<Mutex<Reader>>,
    /// A message that was read early.
    pub lookahead: Option<Result<Message, BadMessage>>,
    /// The settings that the client knows.
    reported: Option<Arc<Settings>>,
    /// Whether an error in the extended protocol makes it discard messages up to the next Sync.
    is_awaiting_sync: bool,
    /// The position in the output of the last statement's completion, which a failed commit takes
    /// back.
    completion: u64,
    /// Whether no message has arrived since `ReadyForQuery`.
    is_ready: bool,
    /// Whether the running statement is repeated if its commit fails.
    is_repeatable: bool,
    /// Whether the connection must end with the current error.
    is_ending: bool,
}

impl Connection {
    pub(super) fn new(backend: Backend, reader: Reader, writer: Writer) -> Self {
        let reader = Arc::new(Mutex::new(reader));
        // Weak, because other threads may keep the session but must not keep the socket.
        let watched = Arc::downgrade(&reader);
        backend.session.interrupt.watch_client(move || {
            watched.upgrade().is_some_and(|it| it.try_lock().is_some_and(|mut it| it.is_closed()))
        });
        Self {
            output: Output::new(writer, backend.session.engine.runtime.clone()),
            backend,
            reader,
            lookahead: None,
            reported: None,
            is_awaiting_sync: false,
            completion: 0,
            is_ready: false,
            is_repeatable: false,
            is_ending: false,
        }
    }

    /// Serves messages until the error that ends the connection.
    pub(super) fn run(&mut self, is_revoked: impl Fn() -> bool) -> Result<Infallible> {
        loop {
            self.output.flush_if_full()?;
            let message = self.read()?;
            if is_revoked() {
                let message = "terminating connection because its role was removed or changed";
                return Err(SqlError::new("28000", message));
            }
            let (is_extended, handled) = match message {
                Ok(Message::Sync(_)) => (false, self.guarded(Self::sync)),
                _ if self.is_awaiting_sync => continue,
                Ok(message) => (message.is_extended_query(), self.guarded(|it| it.handle(message))),
                Err(bad) => (bad.is_extended, Err(SqlError::new(bad.code, bad.message))),
            };
            let Err(error) = handled else { continue };
            let session = &self.backend.session;
            if self.is_ending || self.output.is_broken || session.interrupt.is_terminated() {
                return Err(error);
            }
            session.interrupt.clear_cancel();
            self.backend.fail();
            self.send_notices();
            self.output.report(Severity::Error, &error);
            self.is_awaiting_sync = is_extended;
            if is_extended { self.output.flush()? } else { self.ready_for_query()? }
        }
    }

    /// Tells the client why the connection ends, if it still listens.
    pub(super) fn close(mut self, error: &SqlError) {
        // The session ends first, so that its locks are free once the client has the message.
        drop(self.backend);
        if *error != connection_lost() {
            self.output.report(Severity::Fatal, error);
            let _ = self.output.flush();
        }
    }

    fn guarded(&mut self, work: impl FnOnce(&mut Self) -> Result<()>) -> Result<()> {
        self.output.start_response();
        self.backend.session.start_statement();
        let handled = catch_unwind(AssertUnwindSafe(|| work(self))).unwrap_or_else(|_| {
            tracing::error!("the SQL engine panicked; the statement was aborted");
            Err(SqlError::internal("internal error in the SQL engine"))
        });
        (self.backend.is_in_batch, self.is_repeatable) = (false, false);
        handled
    }

    fn handle(&mut self, message: Message) -> Result<()> {
        match message {
            Message::Query(query) => self.simple_query(&query.query),
            Message::Parse(parse) => self.parse(&parse),
            Message::Bind(bind) => self.bind(&bind),
            Message::Describe(describe) => self.describe(&describe),
            Message::Execute(execute) => self.execute(&execute),
            Message::Close(close) => self.close_named(&close),
            Message::Flush(_) => self.output.flush(),
            // Leftover messages of a failed COPY.
            Message::CopyData(_) | Message::CopyDone(_) | Message::CopyFail(_) => Ok(()),
            _ => {
                self.is_ending = true;
                Err(SqlError::new(code::PROTOCOL, "unexpected message"))
            }
        }
    }

    /// Returns the next message, or the flaw of one that can be skipped. An error ends the
    /// connection.
    pub(super) fn read(&mut self) -> Result<Result<Message, BadMessage>> {
        let read = self.lookahead.take().map_or_else(|| self.receive(), Ok);
        self.is_ending = read.is_err();
        read
    }

    fn receive(&mut self) -> Result<Result<Message, BadMessage>> {
        let mut reader = self.reader.lock();
        let mut idle = None;
        if !reader.has_message() {
            self.output.flush()?;
            self.backend.pause();
            idle = self.idle_limit();
        }
        let session = &self.backend.session;
        let read = session.engine.runtime.block_on(async {
            let time = idle.map_or(Duration::MAX, |(time, ..)| time);
            tokio::select! {
                biased;
                reason = session.interrupt.termination() => Err(reason),
                read = reader.next() => Ok(read),
                () = tokio::time::sleep(time), if idle.is_some() => {
                    let (_, code, name) = idle.unwrap_or_default();
                    Err(SqlError::new(code, format!("terminating connection due to {name} timeout")))
                }
            }
        });
        match read? {
            Ok(None | Some(Message::Terminate(_))) | Err(ReadError::Io(_)) => {
                Err(connection_lost())
            }
            Err(ReadError::Bad(bad)) if bad.is_fatal => Err(SqlError::new(bad.code, bad.message)),
            Err(ReadError::Bad(bad)) => Ok(Err(bad)),
            Ok(Some(message)) => {
                // A cancel request has no effect on a session that is waiting for a statement.
                if std::mem::take(&mut self.is_ready) {
                    session.interrupt.clear_cancel();
                }
                Ok(Ok(message))
            }
        }
    }

    /// Returns how long the client may be silent, with the SQLSTATE and the name of that timeout.
    fn idle_limit(&self) -> Option<(Duration, &'static str, &'static str)> {
        let session = &self.backend.session;
        let (settings, limit) =
            (session.settings(), session.engine.limits.idle_transaction_timeout);
        if self.backend.is_idle() {
            return Some((settings.idle_session_timeout?, "57P05", "idle-session"));
        }
        let time = settings.idle_transaction_timeout.map_or(limit, |own| own.min(limit));
        Some((time, "25P03", "idle-in-transaction"))
    }

    /// Commits the implicit transaction, which spans all messages since the last Sync.
    fn sync(&mut self) -> Result<()> {
        self.is_awaiting_sync = false;
        self.backend.commit_implicit()?;
        self.ready_for_query()
    }

    /// Runs the statements of a query string. As in PostgreSQL, they form one transaction unless
    /// they control transactions themselves, and none runs if one has a syntax error.
    fn simple_query(&mut self, text: &str) -> Result<()> {
        self.backend.close_statement("");
        self.backend.close_portal("");
        let (statements, _memory) = self.backend.split(text)?;
        let mut commands = idiom::parse_function(&statements);
        for statement in statements.into_iter().skip(commands.len()) {
            self.backend.session.interrupt.check()?;
            match Command::parse(&statement) {
                Err(error) if error.code == code::SYNTAX => return Err(error),
                command => commands.push(command),
            }
        }
        let last = commands.pop().unwrap_or(Ok(Command::Empty));
        self.backend.is_in_batch = !commands.is_empty();
        for command in commands {
            self.run_simple(&command?)?;
            self.output.flush_if_full()?;
            self.backend.session.start_statement();
        }
        let last = last?;
        self.autocommit(|connection| connection.run_simple(&last))?;
        self.ready_for_query()
    }

    fn run_simple(&mut self, command: &Command) -> Result<()> {
        let outcome = self.backend.execute(command, &[])?;
        if let Outcome::Rows(cursor) = &outcome {
            self.output.row_description(Some(&cursor.borrow().columns), &[]);
        }
        self.respond(outcome, &[], u64::MAX)
    }

    /// Runs the last statement before a commit, and commits unless a transaction block is open.
    pub(super) fn autocommit(
        &mut self,
        mut run: impl FnMut(&mut Self) -> Result<()>,
    ) -> Result<()> {
        self.is_repeatable = self.backend.is_idle() && !self.backend.is_in_batch;
        let (start, mut attempts) = (self.output.position(), 0);
        loop {
            attempts += 1;
            run(self)?;
            let retry_on_duplicate = self.backend.session.transaction.lock().retry_on_duplicate;
            let Err(failure) = self.backend.commit_implicit() else { return Ok(()) };
            self.output.roll_back(self.completion);
            let is_repeated = self.is_repeatable
                && attempts < ATTEMPTS_MAX
                && failure.is_retryable(retry_on_duplicate)
                && self.output.roll_back(start);
            if !is_repeated {
                return Err(failure.error);
            }
            self.backend.session.interrupt.check_now()?;
        }
    }

    /// Sends a command's outcome, with at most `rows_max` rows.
    pub(super) fn respond(
        &mut self,
        outcome: Outcome,
        formats: &[bool],
        rows_max: u64,
    ) -> Result<()> {
        let tag = match outcome {
            Outcome::Empty => Err(b'I'),
            Outcome::Done(tag) => Ok(tag),
            Outcome::CopyIn(copy) => Ok(format!("COPY {}", self.copy_in(&copy)?)),
            Outcome::CopyOut(copy, rows) => {
                Ok(format!("COPY {}", self.copy_out(&copy, &mut rows.borrow_mut())?))
            }
            Outcome::Rows(cursor) => {
                let (cursor, context) =
                    (&mut *cursor.borrow_mut(), StatementContext::new(&self.backend.session));
                let columns = cursor.columns.clone();
                let rows = self.send_rows(cursor, &context, b'D', rows_max, |out, row| {
                    output::put_row(out, row, &columns, formats, &*context)
                })?;
                if rows < rows_max { Ok(cursor.tag(rows)) } else { Err(b's') }
            }
        };
        self.send_notices();
        self.completion = self.output.position();
        match tag {
            Ok(tag) => self.output.texts(b'C', &[&tag]),
            // EmptyQueryResponse or PortalSuspended.
            Err(kind) => self.output.message(kind, &[]),
        }
        Ok(())
    }

    /// Sends each row as a message of the given kind, and returns their number.
    pub(super) fn send_rows(
        &mut self,
        cursor: &mut Cursor,
        context: &StatementContext,
        kind: u8,
        rows_max: u64,
        encode: impl Fn(&mut Vec<u8>, &[kanjo_sql_types::Datum]) -> Result<()>,
    ) -> Result<u64> {
        let mut rows = 0;
        while rows < rows_max
            && let Some(row) = cursor.next_row()?
        {
            let before = self.output.position();
            self.output.try_message(kind, |out| encode(out, &row))?;
            rows += 1;
            if !self.output.is_full() {
                continue;
            }
            if self.is_repeatable && context.session.has_writes() {
                // The rows of a write are held back until it is committed.
                context.reserve_memory(
                    usize::try_from(self.output.position() - before).unwrap_or(usize::MAX),
                )?;
            } else {
                self.output.flush()?;
            }
        }
        Ok(rows)
    }

    fn send_notices(&mut self) {
        for (severity, notice) in self.backend.session.take_notices() {
            self.output.report(severity, &notice);
        }
    }

    /// Sends `ParameterStatus` for the settings that the client does not know.
    pub(super) fn report_settings(&mut self) {
        let settings = self.backend.session.settings();
        if self.reported.as_ref().is_none_or(|known| !Arc::ptr_eq(known, &settings)) {
            for (name, value) in settings.report(self.reported.as_deref()) {
                self.output.texts(b'S', &[name, value]);
            }
            self.reported = Some(settings);
        }
    }

    pub(super) fn ready_for_query(&mut self) -> Result<()> {
        self.send_notices();
        self.report_settings();
        self.output.message(b'Z', &[self.backend.status()]);
        self.is_ready = true;
        self.output.flush()
    }
}
