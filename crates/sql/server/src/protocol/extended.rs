//! The extended query protocol (section 55.2.3 of the PostgreSQL manual).
//!
//! ```text
//!  Parse Bind Execute Sync                      single statement: repeated after a conflict
//!  Parse Bind Execute  Bind Execute  …  Sync    one transaction, committed at the Sync
//! ```
//! The message that follows an Execute distinguishes the two cases. Waiting for it cannot deadlock,
//! because a client expects no response until it has sent a Sync or a Flush.

use super::connection::Connection;
use super::output::is_binary;
use crate::error::{Result, SqlError, code};
use crate::query::StatementContext;
use crate::query::command::Command;
use crate::session::backend::{Outcome, Portal, PortalState};
use kanjo_sql_types::{Datum, Type, io};
use pgwire::messages::PgWireFrontendMessage as Message;
use pgwire::messages::extendedquery::{
    Bind, Close, Describe, Execute, Parse, TARGET_TYPE_BYTE_STATEMENT,
};
use std::rc::Rc;

/// Returns a name, which is empty for the unnamed statement or portal.
fn name_of(name: Option<&String>) -> &str {
    name.map_or("", String::as_str)
}

/// Returns the declared type of a parameter, or `None` if the server is to infer it.
fn declared_type(oid: u32) -> Result<Option<Type>> {
    match Type::from_oid(oid).or_else(|| crate::enums::type_with_oid(oid)) {
        None if oid != 0 => Err(SqlError::not_supported(format!(
            "the parameter type with OID {oid} is not supported"
        ))),
        ty => Ok(ty.filter(|ty| *ty != Type::UNKNOWN)),
    }
}

/// Converts format codes, of which there must be none, one, or one for each of `count` values.
fn formats(codes: &[i16], count: usize, of: &str) -> Result<Vec<bool>> {
    if codes.len() > 1 && codes.len() != count {
        let message = format!("bind message has {} formats but {count} {of}", codes.len());
        return Err(SqlError::new(code::PROTOCOL, message));
    }
    Ok(codes.iter().map(|code| *code == 1).collect())
}

impl Connection {
    pub(super) fn parse(&mut self, message: &Parse) -> Result<()> {
        let name = name_of(message.name.as_ref());
        if name.is_empty() {
            self.backend.close_statement(name);
        }
        let (statements, _memory) = self.backend.split(&message.query)?;
        let command = match statements.as_slice() {
            [] => Command::Empty,
            [statement] => Command::parse(statement)?,
            _ => {
                let message = "cannot insert multiple commands into a prepared statement";
                return Err(SqlError::new(code::SYNTAX, message));
            }
        };
        let declared = message.type_oids.iter().copied().map(declared_type);
        self.backend.prepare(
            name,
            command,
            &message.query,
            &declared.collect::<Result<Vec<_>>>()?,
        )?;
        self.output.message(b'1', &[]);
        Ok(())
    }

    pub(super) fn bind(&mut self, message: &Bind) -> Result<()> {
        let statement = self.backend.statement(name_of(message.statement_name.as_ref()))?;
        self.backend.check_not_failed(Some(&statement.command))?;
        let (given, required) = (message.parameters.len(), statement.parameters.len());
        if given != required {
            let message = format!(
                "bind message supplies {given} parameters, but the statement requires {required}"
            );
            return Err(SqlError::new(code::PROTOCOL, message));
        }
        let binary = formats(&message.parameter_format_codes, given, "parameters")?;
        let context = StatementContext::new(&self.backend.session);
        let mut values = Vec::with_capacity(given);
        for (at, (bytes, ty)) in message.parameters.iter().zip(&statement.parameters).enumerate() {
            values.push(match bytes {
                None => Datum::Null,
                Some(bytes) if is_binary(&binary, at) => io::parse_binary(bytes, *ty, &*context)?,
                Some(bytes) => io::parse_text(io::utf8(bytes)?, *ty, &*context)?,
            });
        }
        let results = match self.backend.columns(&statement.command) {
            Some(columns) => {
                formats(&message.result_column_format_codes, columns.len(), "columns")?
            }
            None => Vec::new(),
        };
        self.backend.bind(name_of(message.portal_name.as_ref()), statement, values, results)?;
        self.output.message(b'2', &[]);
        Ok(())
    }

    pub(super) fn describe(&mut self, message: &Describe) -> Result<()> {
        let name = name_of(message.name.as_ref());
        if message.target_type == TARGET_TYPE_BYTE_STATEMENT {
            let statement = self.backend.statement(name)?;
            self.output.parameter_description(&statement.parameters);
            self.output.row_description(self.backend.columns(&statement.command).as_deref(), &[]);
            return Ok(());
        }
        let portal = self.backend.portal(name)?;
        let columns = match portal.cursor() {
            Some(cursor) => Some(Rc::clone(&cursor.borrow().columns)),
            None => portal.statement.as_ref().and_then(|it| self.backend.columns(&it.command)),
        };
        self.output.row_description(columns.as_deref(), &portal.formats);
        Ok(())
    }

    pub(super) fn close_named(&mut self, message: &Close) -> Result<()> {
        let name = name_of(message.name.as_ref());
        match message.target_type {
            TARGET_TYPE_BYTE_STATEMENT => self.backend.close_statement(name),
            _ => self.backend.close_portal(name),
        }
        self.output.message(b'3', &[]);
        Ok(())
    }

    pub(super) fn execute(&mut self, message: &Execute) -> Result<()> {
        let name = name_of(message.name.as_ref());
        let portal = self.backend.portal(name)?;
        let rows_max =
            u64::try_from(message.max_rows).ok().filter(|max| *max > 0).unwrap_or(u64::MAX);
        let state = portal.state.borrow().clone();
        match state {
            PortalState::Ready => {}
            PortalState::Open(cursor) => {
                self.backend.check_not_failed(None)?;
                return self.respond(Outcome::Rows(cursor), &portal.formats, rows_max);
            }
            PortalState::Done => {
                return Err(SqlError::new("55000", format!("portal \"{name}\" cannot be run")));
            }
        }
        let next = self.read()?;
        let is_last = matches!(next, Ok(Message::Sync(_)));
        self.lookahead = Some(next);
        self.backend.session.start_statement();
        let run = |connection: &mut Self| connection.start_portal(&portal, rows_max);
        if is_last { self.autocommit(run) } else { run(self) }
    }

    fn start_portal(&mut self, portal: &Portal, rows_max: u64) -> Result<()> {
        portal.state.replace(PortalState::Done);
        let command = portal.statement.as_ref().map_or(&Command::Empty, |it| &it.command);
        let outcome = self.backend.execute(command, &portal.parameters)?;
        if let Outcome::Rows(cursor) = &outcome {
            portal.state.replace(PortalState::Open(Rc::clone(cursor)));
        }
        self.respond(outcome, &portal.formats, rows_max)
    }
}
