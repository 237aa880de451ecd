//! The commands other than queries and data changes.

use super::backend::{Backend, Outcome, PortalState};
use super::cursor::{Columns, Cursor, Declaration, SharedCursor, Source};
use super::notice::Severity;
use super::settings;
use crate::ddl;
use crate::dml::BulkInsert;
use crate::error::{Result, SqlError, code};
use crate::protocol::copy::{Copy, Subject};
use crate::query::StatementContext;
use crate::query::command::{Command, Direction, Scroll};
use crate::query::prepared::Query;
use kanjo_sql_engine::bound::{OutputColumn, StatementKind};
use kanjo_sql_engine::catalog::{ColumnDefault, QualifiedName, Relation};
use kanjo_sql_engine::syntax::{self, ast, quote_identifier};
use kanjo_sql_engine::{bind, execute};
use kanjo_sql_types::{Datum, Modifier, Type};
use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Instant;

/// Returns the columns of `SHOW` and `EXPLAIN`.
pub(super) fn text_columns(command: &Command) -> Option<Columns> {
    let names: &[&str] = match command {
        Command::Show(Some(name)) => &[settings::column_name(name)],
        Command::Show(None) => &["name", "setting", "description"],
        Command::Explain { .. } => &["QUERY PLAN"],
        _ => return None,
    };
    let column = |name: &&str| OutputColumn {
        name: (*name).to_owned(),
        ty: Type::TEXT,
        modifier: Modifier::None,
        origin: None,
    };
    Some(names.iter().map(column).collect())
}

impl Backend {
    pub(super) fn run_utility(
        &mut self,
        command: &Command,
        parameters: &[Datum],
    ) -> Result<Outcome> {
        let (tag, rows) = match command {
            Command::Show(Some(name)) => ("SHOW", vec![vec![self.session.show(name)?.into()]]),
            Command::Show(None) => {
                let rows = self.session.setting_rows().into_iter();
                let row = |it: settings::SettingRow| {
                    vec![it.name.into(), it.value.into(), it.description.into()]
                };
                ("SHOW", rows.map(row).collect())
            }
            Command::Explain { query, analyzes } => {
                let lines = self.explain(query, parameters, *analyzes)?;
                ("EXPLAIN", lines.into_iter().map(|line| vec![line.into()]).collect())
            }
            Command::Execute { name, arguments } => return self.execute_prepared(name, arguments),
            Command::Fetch { name, direction, is_move } => {
                return self.fetch(name, *direction, *is_move);
            }
            Command::Copy(copy) => return self.copy(copy),
            Command::Idiom(idiom) => return self.run_idiom(idiom),
            Command::Ddl(statement) => {
                if let Some(command) = statement.standalone_command() {
                    self.refuse_in_block(command)?;
                }
                return ddl::execute(statement, &StatementContext::new(&self.session))
                    .map(Outcome::Done);
            }
            _ => return Ok(Outcome::Done(self.run_silent(command, parameters)?.to_owned())),
        };
        let columns = text_columns(command).unwrap_or_default();
        let cursor = Cursor::new(&self.session, tag, columns, Source::Rows(rows.into_iter()));
        Ok(Outcome::Rows(Rc::new(RefCell::new(cursor))))
    }

    /// Runs a command that returns no rows, and returns its tag.
    fn run_silent(&mut self, command: &Command, parameters: &[Datum]) -> Result<&'static str> {
        match command {
            Command::Begin { modes, tag } => self.begin(modes).map(|()| *tag),
            Command::End { commits, chains } => self.end(*commits, *chains),
            Command::Savepoint(name) => self.savepoint(name).map(|()| "SAVEPOINT"),
            Command::Release(name) => self.release(name).map(|()| "RELEASE"),
            Command::RollbackTo(name) => self.roll_back_to(name).map(|()| "ROLLBACK"),
            Command::Set { name, value, is_local, tag } => {
                self.warn_outside_block(*is_local, "SET LOCAL");
                StatementContext::new(&self.session).set(name, value.as_deref(), *is_local)?;
                Ok(tag)
            }
            Command::SetModes { modes, is_default } => {
                self.warn_outside_block(!is_default, "SET TRANSACTION");
                self.set_modes(modes, if *is_default { "default_" } else { "" }).map(|()| "SET")
            }
            Command::ResetAll => {
                self.session.settings.lock().reset_all();
                Ok("RESET")
            }
            Command::Prepare { name, types, query } => {
                // A copy, because this command may run again after a `DEALLOCATE`.
                let command = Command::Query(syntax::parse_text(query.text(), Query::parse)?);
                let context = StatementContext::new(&self.session);
                let declared = types.iter().map(|written| {
                    let (ty, _) = written.resolve(&*context.names(), &*context)?;
                    Ok(Some(ty).filter(|ty| *ty != Type::UNKNOWN))
                });
                let types = declared.collect::<Result<Vec<_>>>()?;
                self.prepare(name, command, query.text(), &types).map(|()| "PREPARE")
            }
            Command::Deallocate(Some(name)) => {
                self.statement(name).map(|_| self.close_statement(name)).map(|()| "DEALLOCATE")
            }
            Command::Deallocate(None) => {
                self.statements.retain(|name, _| name.is_empty());
                Ok("DEALLOCATE ALL")
            }
            Command::Declare { name, query, scroll, is_held } => {
                self.declare(name, query, parameters, *scroll, *is_held).map(|()| "DECLARE CURSOR")
            }
            Command::Close(Some(name)) => {
                self.portal(name).map(|_| self.close_portal(name)).map(|()| "CLOSE CURSOR")
            }
            Command::Close(None) => {
                self.portals.clear();
                Ok("CLOSE CURSOR ALL")
            }
            Command::Discard(tag) => self.discard(tag).map(|()| *tag),
            Command::Lock { tables, mode, waits } => {
                self.lock_tables(tables, *mode, *waits).map(|()| "LOCK TABLE")
            }
            Command::Maintain { tables, tag } => {
                if *tag == "VACUUM" {
                    self.refuse_in_block(tag)?;
                }
                let context = StatementContext::new(&self.session);
                for name in tables {
                    context.names().relation(name, None, &*context)?;
                }
                Ok(tag)
            }
            _ => Err(SqlError::internal("the command returns rows")),
        }
    }

    fn warn_outside_block(&self, applies: bool, command: &str) {
        if applies && !self.is_in_block() {
            self.session.notify(Severity::Warning, Self::outside_block(command));
        }
    }

    fn discard(&mut self, tag: &str) -> Result<()> {
        if tag == "DISCARD ALL" {
            self.refuse_in_block(tag)?;
            self.portals.clear();
            self.statements.retain(|name, _| name.is_empty());
            self.session.settings.lock().reset_all();
            self.session.unlock_all();
        }
        if matches!(tag, "DISCARD ALL" | "DISCARD TEMP") {
            Arc::make_mut(&mut self.session.transaction.lock().writes).temporary.clear();
        }
        if matches!(tag, "DISCARD ALL" | "DISCARD SEQUENCES") {
            std::mem::take(&mut *self.session.sequences.lock());
        }
        Ok(())
    }

    fn explain(&self, query: &Query, parameters: &[Datum], analyzes: bool) -> Result<Vec<String>> {
        let (planned, context) = self.plan(query, parameters)?;
        let mut lines = planned.plan.explain();
        if analyzes {
            let start = Instant::now();
            if let Outcome::Rows(cursor) = self.run_plan(&planned, context, parameters)? {
                while cursor.borrow_mut().next_row()?.is_some() {}
            }
            let micros = start.elapsed().as_micros();
            lines.push(format!("Execution Time: {}.{:03} ms", micros / 1_000, micros % 1_000));
        }
        Ok(lines)
    }

    fn execute_prepared(&self, name: &str, arguments: &[ast::Expr]) -> Result<Outcome> {
        let statement = self.statement(name)?;
        let Command::Query(query) = &statement.command else {
            return Err(SqlError::not_supported("EXECUTE of a utility statement is not supported"));
        };
        let (expected, given) = (statement.parameters.len(), arguments.len());
        if expected != given {
            let message = format!("wrong number of parameters for prepared statement \"{name}\"");
            let detail = format!("Expected {expected} parameters but got {given}.");
            return Err(SqlError::new(code::SYNTAX, message).detail(detail));
        }
        let context = StatementContext::new(&self.session);
        let value = |(argument, ty): (&ast::Expr, &Type)| {
            let target = Some((*ty, Modifier::None));
            let bound = bind::expression(argument, None, target, &context.names(), &*context)?;
            execute::evaluate(&bound, &[], &*context)
        };
        let values = arguments.iter().zip(&statement.parameters).map(value);
        self.run_query(query, &values.collect::<Result<Vec<_>>>()?)
    }

    fn declare(
        &mut self,
        name: &str,
        query: &Query,
        parameters: &[Datum],
        scroll: Scroll,
        is_held: bool,
    ) -> Result<()> {
        let (planned, context) = self.plan(query, parameters)?;
        if planned.is_write || planned.plan.kind() != StatementKind::Select {
            return Err(SqlError::not_supported(
                "DECLARE CURSOR must not contain data-modifying statements",
            ));
        } else if !is_held && !self.is_in_block() {
            return Err(Self::outside_block("DECLARE CURSOR"));
        }
        let mut portal = self.new_portal(name, query.text().len())?;
        let cursor = rows_of(self.run_plan(&planned, context, parameters)?)?;
        cursor.borrow_mut().scroll = scroll;
        portal.state = RefCell::new(PortalState::Open(cursor));
        portal.declaration = Some(self.session.list_cursor(Declaration {
            name: name.to_owned(),
            query: query.text().to_owned(),
            is_held,
            scrolls: scroll == Scroll::Yes,
            time: self.session.statement_time(),
        }));
        self.portals.insert(name.to_owned(), Rc::new(portal));
        Ok(())
    }

    fn fetch(&self, name: &str, direction: Direction, is_move: bool) -> Result<Outcome> {
        // Fetching from a fetch would allow chains of any length.
        let cursor =
            self.portal(name)?.cursor().filter(|cursor| cursor.borrow().command != "FETCH");
        let refusal = || {
            SqlError::not_supported(
                "FETCH from a portal that is not running a query is not supported",
            )
        };
        let cursor = cursor.ok_or_else(refusal)?;
        let steps = cursor.borrow_mut().seek(direction)?;
        if is_move {
            return Ok(Outcome::Done(format!("MOVE {}", cursor.borrow_mut().skip(steps)?)));
        }
        let columns = Rc::clone(&cursor.borrow().columns);
        let rows = Cursor::new(&self.session, "FETCH", columns, Source::Fetch(cursor, steps));
        Ok(Outcome::Rows(Rc::new(RefCell::new(rows))))
    }

    fn copy(&self, copy: &Rc<Copy>) -> Result<Outcome> {
        let outcome = match &copy.subject {
            Subject::Table(table, columns) if !copy.is_to_client => {
                // The table is locked now, because the statement cannot restart once it has data.
                let context = StatementContext::new(&self.session);
                BulkInsert::new(table, columns, &context)?;
                return Ok(Outcome::CopyIn(Rc::clone(copy)));
            }
            Subject::Table(name, columns) => {
                let text = self.table_query(name, columns)?;
                let query = syntax::parse_text(&text, Query::parse)?;
                self.run_query(&query, &[]).map_err(|error| error.at(None))?
            }
            Subject::Query(query) => self.run_query(query, &[])?,
        };
        Ok(Outcome::CopyOut(Rc::clone(copy), rows_of(outcome)?))
    }

    /// Returns the query for `COPY table TO`, which leaves out generated columns.
    fn table_query(&self, name: &QualifiedName, columns: &[String]) -> Result<String> {
        let context = StatementContext::new(&self.session);
        let Relation::Table(table) = context.names().relation(name, None, &*context)? else {
            let error = SqlError::new("42809", format!("cannot copy from view \"{}\"", name.name));
            return Err(error.hint("Try the COPY (SELECT ...) TO variant."));
        };
        let schema = table.schema();
        let stored = schema.visible.iter().filter_map(|at| schema.columns.get(*at));
        let stored = stored.filter(|column| !matches!(column.default, ColumnDefault::Generated(_)));
        let columns: Vec<_> = match columns {
            [] => stored.map(|column| quote_identifier(&column.name)).collect(),
            _ => columns.iter().map(|name| quote_identifier(name)).collect(),
        };
        let parts: Vec<_> =
            name.schema.iter().chain([&name.name]).map(|it| quote_identifier(it)).collect();
        Ok(format!("SELECT {} FROM {}", columns.join(", "), parts.join(".")))
    }
}

fn rows_of(outcome: Outcome) -> Result<SharedCursor> {
    match outcome {
        Outcome::Rows(cursor) => Ok(cursor),
        _ => Err(SqlError::not_supported("the query must have a RETURNING clause")),
    }
}
