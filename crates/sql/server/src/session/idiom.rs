//! The fixed pieces of PL/pgSQL that Rails, Sequelize and migration tools send. There is no
//! procedural language: each runs one statement, under a condition or an exception handler.
//!
//! # Invariant
//! An idiom is matched token by token. Any other block or function is refused.

use super::backend::{Backend, Outcome};
use super::block::Block;
use super::cursor::{Cursor, Source};
use crate::ddl::{self, Ddl};
use crate::error::{Result, SqlError};
use crate::query::StatementContext;
use crate::query::command::Command;
use crate::query::prepared::Query;
use kanjo_sql_engine::syntax::{self, Parser, RawStatement, SyntaxLimits, quote_identifier};
use kanjo_sql_types::Datum;
use std::cell::RefCell;
use std::rc::Rc;

/// The result column in which Sequelize expects the detail of a unique violation.
const CAUGHT: &str = "sequelize_caught_exception";

/// A statement with a condition or an exception handler.
pub(crate) enum Idiom {
    /// DDL that does nothing if it fails with `duplicate_object`.
    Guarded(Box<Ddl>),
    /// DDL that runs if a query returns true.
    Conditional(Rc<Query>, Box<Ddl>),
    /// The `INSERT` of Sequelize's `findOrCreate`. It returns one row, whose last column is NULL.
    /// After a `unique_violation`, that column has the detail and all others are NULL.
    FindOrCreate(Rc<Query>),
}

/// Reads what follows `DO`: `'BEGIN ddl; EXCEPTION WHEN duplicate_object THEN NULL; END'` or
/// `'BEGIN IF [NOT] EXISTS (query) THEN ddl; END IF; END'`.
pub(crate) fn parse_block(parser: &mut Parser) -> Result<Idiom> {
    let detail = "A block can only be one CREATE or ALTER, under IF [NOT] EXISTS (…) or with a \
        handler that ignores duplicate_object.";
    let refusal = parser.refuse("this DO block").detail(detail).frozen_if(true);
    let has_language = parser.eat("language plpgsql");
    let body = parser.string().ok().and_then(|body| split_block(&body));
    let _ = !has_language && parser.eat("language plpgsql");
    let idiom = body.filter(|_| parser.is_at_end()).and_then(|(first, last)| block(first, last));
    // The client's statement has other positions.
    idiom.ok_or(refusal)?.map_err(|error| error.at(None))
}

fn block(mut first: Parser, mut last: Parser) -> Option<Result<Idiom>> {
    let condition = if first.eat("if") {
        let start = first.mark();
        first.eat_any(&["exists", "not exists"])?;
        first.parenthesized(Parser::query).ok()?;
        let text = format!("SELECT {}", first.text_since(start));
        first.expect("then").and_then(|()| last.expect("end if")).ok()?;
        Some(syntax::parse_text(&text, Query::parse).ok()?)
    } else {
        last.expect("exception when duplicate_object then null").ok()?;
        None
    };
    ((first.at("create") || first.at("alter")) && last.is_at_end()).then_some(())?;
    let statements = syntax::split(&rest(&mut first), &SyntaxLimits::default()).ok()?;
    Some(ddl::parse(statements.first()?)?.map(|statement| match condition {
        Some(condition) => Idiom::Conditional(condition, Box::new(statement)),
        None => Idiom::Guarded(Box::new(statement)),
    }))
}

/// Returns parsers for the two parts of `BEGIN first; last; END`.
fn split_block(body: &str) -> Option<(Parser, Parser)> {
    let statements = syntax::split(body, &SyntaxLimits::default()).ok()?;
    let [mut first, last, mut end] =
        <&[_; 3]>::try_from(&statements[..]).ok()?.each_ref().map(RawStatement::parser);
    (first.eat("begin") && end.eat("end") && end.is_at_end()).then_some((first, last))
}

/// Consumes the remaining tokens, and returns their text.
fn rest(parser: &mut Parser) -> String {
    let start = parser.mark();
    while !parser.is_at_end() {
        parser.advance();
    }
    parser.text_since(start).to_owned()
}

/// Returns a command for each statement, if they are the three by which Sequelize creates, calls
/// and drops a function. Otherwise it returns none.
pub(crate) fn parse_function(statements: &[RawStatement]) -> Vec<Result<Command>> {
    let Some(query) = find_or_create(statements) else { return Vec::new() };
    let done = |tag| Ok(Command::Maintain { tables: Vec::new(), tag });
    let insert = Ok(Command::Idiom(Idiom::FindOrCreate(query)));
    vec![done("CREATE FUNCTION"), insert, done("DROP FUNCTION")]
}

fn find_or_create(statements: &[RawStatement]) -> Option<Rc<Query>> {
    let [create, call, drop] = statements else { return None };
    let (mut create, mut call, mut drop) = (create.parser(), call.parser(), drop.parser());
    create.expect("create or replace function pg_temp . testfunc ( out response").ok()?;
    let table = create.qualified_name().ok()?;
    create.expect(&format!(", out {CAUGHT} text ) returns record as")).ok()?;
    let (mut insert, mut handler) = split_block(&create.string().ok()?)?;
    create.expect("language plpgsql").ok()?;
    let on_duplicate = "exception when unique_violation then get stacked diagnostics";
    handler.expect(&format!("{on_duplicate} {CAUGHT} = pg_exception_detail")).ok()?;
    let start = insert.mark();
    insert.expect("insert into").ok()?;
    insert.qualified_name().ok().filter(|target| *target == table)?;
    while !insert.at("returning * into response") && !insert.is_at_end() {
        insert.advance();
    }
    let mut text = format!("{} RETURNING", insert.text_since(start));
    insert.expect("returning * into response").ok()?;
    call.expect("select").ok()?;
    while call.eat("( testfunc . response ) .") {
        let column =
            if call.eat("*") { "*".to_owned() } else { quote_identifier(&call.label().ok()?) };
        text.extend([" ", &column, ","]);
        call.expect(",").ok()?;
    }
    call.expect(&format!("testfunc . {CAUGHT} from pg_temp . testfunc ( )")).ok()?;
    drop.expect("drop function if exists pg_temp . testfunc ( )").ok()?;
    [create, call, drop, insert, handler].iter().all(Parser::is_at_end).then_some(())?;
    syntax::parse_text(&format!("{text} NULL::text AS {CAUGHT}"), Query::parse).ok()
}

impl Backend {
    pub(super) fn run_idiom(&mut self, idiom: &Idiom) -> Result<Outcome> {
        let done = || Outcome::Done("DO".to_owned());
        let outcome = match idiom {
            Idiom::Guarded(statement) => {
                self.catching("42710", |backend| backend.run_in_block(statement)).map(|_| done())
            }
            Idiom::Conditional(condition, statement) => self.only_row(condition).and_then(|row| {
                let holds = row.is_some_and(|row| row == [Datum::Bool(true)]);
                holds.then(|| self.run_in_block(statement)).transpose().map(|_| done())
            }),
            Idiom::FindOrCreate(query) => self.find_or_create(query),
        };
        outcome.map_err(|error| error.at(None))
    }

    fn run_in_block(&self, statement: &Ddl) -> Result<String> {
        if let Some(command) = statement.standalone_command() {
            let message = format!("{command} cannot be executed from a function");
            return Err(SqlError::new("25001", message));
        }
        ddl::execute(statement, &StatementContext::new(&self.session))
    }

    /// Runs a query that may return at most one row.
    fn only_row(&self, query: &Query) -> Result<Option<Vec<Datum>>> {
        let Outcome::Rows(cursor) = self.run_query(query, &[])? else {
            return Err(SqlError::internal("a query returns no rows"));
        };
        let mut cursor = cursor.borrow_mut();
        match (cursor.next_row()?, cursor.next_row()?) {
            (row, None) => Ok(row),
            _ => Err(SqlError::new("P0003", "query returned more than one row")),
        }
    }

    fn find_or_create(&mut self, query: &Query) -> Result<Outcome> {
        let columns = self.plan(query, &[])?.0.columns.clone().unwrap_or_default();
        let inserted = self.catching("23505", |backend| backend.only_row(query))?;
        let nulls_and = |detail: Datum| {
            std::iter::repeat_n(Datum::Null, columns.len().saturating_sub(1))
                .chain([detail])
                .collect()
        };
        let row = match inserted {
            Ok(row) => row.unwrap_or_else(|| nulls_and(Datum::Null)),
            Err(error) => nulls_and(error.detail.clone().unwrap_or_default().into()),
        };
        let rows = Source::Rows(vec![row].into_iter());
        Ok(Outcome::Rows(Rc::new(RefCell::new(Cursor::new(
            &self.session,
            "SELECT",
            columns,
            rows,
        )))))
    }

    /// Runs `work` in a subtransaction. If it fails with the SQLSTATE `caught`, its changes are
    /// undone and its error is the inner one.
    fn catching<T>(
        &mut self,
        caught: &str,
        work: impl FnOnce(&Self) -> Result<T>,
    ) -> Result<Result<T>> {
        // No client can give a savepoint an empty name.
        let block = std::mem::replace(&mut self.block, Block::Explicit);
        let done = self.savepoint("").and_then(|()| {
            let done = match work(self) {
                Err(error) if error.code == caught => self.roll_back_to("").map(|()| Err(error)),
                done => done.map(Ok),
            };
            self.release("").and(done)
        });
        self.block = block;
        done
    }
}
