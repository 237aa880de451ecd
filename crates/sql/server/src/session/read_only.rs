//! Read-only queries for clients of the HTTP API, each in a session of its own.
//!
//! # Invariants
//! - Nothing is written: the session is read-only, has no custodial key and never commits.
//! - A query reads with the privileges of at most one user, whom the node has authenticated.
//! - Time, rows and bytes are bounded; a result that exceeds the last two is cut short.

use crate::error::{Result, SqlError};
use crate::query::StatementContext;
use crate::query::command::Command;
use crate::query::engine::{DATABASE, Engine};
use crate::session::Login;
use crate::session::backend::{Backend, Outcome};
use crate::session::cursor::Cursor;
use kanjo_api::sql::{
    QUERY_RESULT_BYTES_MAX, QUERY_ROWS_DEFAULT, QUERY_ROWS_MAX, QUERY_TIME_MS_MAX,
};
use kanjo_api::sql::{SqlColumn, SqlQueryRequest, SqlRows};
use kanjo_auth::policy::Reach;
use kanjo_sql_types::io;
use std::sync::Arc;

/// The role of a query without a user.
const NO_ROLE: &str = "public";
/// The bytes that each value counts in addition to its text.
const VALUE_OVERHEAD_BYTES: usize = 4;

/// Runs one query for a client that may read the built-in tables.
pub(crate) fn query(engine: &Arc<Engine>, request: SqlQueryRequest) -> Result<SqlRows> {
    let SqlQueryRequest { sql, user, time_zone, limit } = request;
    let role = user.map_or_else(|| NO_ROLE.to_owned(), |user| engine.roles.name_or_id(user));
    let login = Login {
        role,
        user,
        reach: Reach::Ledger,
        database: DATABASE.into(),
        is_planner: true,
        is_on_reader: false,
    };
    let mut backend = Backend::open(engine, login)?;
    let settings = [
        ("default_transaction_read_only", "on".to_owned()),
        ("statement_timeout", QUERY_TIME_MS_MAX.to_string()),
        ("TimeZone", time_zone.unwrap_or_else(|| "UTC".to_owned())),
    ];
    backend.start(&settings.map(|(name, value)| (name.to_owned(), value)))?;
    backend.session.start_statement();
    let (statements, _memory) = backend.split(&sql)?;
    let [statement] = statements.as_slice() else {
        return Err(SqlError::not_supported(format!(
            "expected one statement, but found {}",
            statements.len()
        )));
    };
    let command = Command::parse(statement)?;
    let reads_only = match &command {
        Command::Query(query) | Command::Explain { query, analyzes: true } => {
            !backend.plan(query, &[])?.0.is_write
        }
        command => matches!(command, Command::Explain { .. } | Command::Show(_)),
    };
    if !reads_only {
        let error = SqlError::new("25006", "only SELECT, EXPLAIN and SHOW can be run as a query");
        return Err(error.hint("changes must be signed; make them with 'kanjo sql'"));
    }
    let height = backend.session.snapshot()?.height();
    let Outcome::Rows(cursor) = backend.execute(&command, &[])? else {
        return Err(SqlError::internal("a query has no rows"));
    };
    let rows_max = limit.map_or(QUERY_ROWS_DEFAULT, |limit| limit.get().min(QUERY_ROWS_MAX));
    collect(&mut cursor.borrow_mut(), &StatementContext::new(&backend.session), height, rows_max)
}

fn collect(
    cursor: &mut Cursor,
    context: &StatementContext,
    height: u64,
    rows_max: u64,
) -> Result<SqlRows> {
    let types = cursor.columns.clone();
    let columns = types
        .iter()
        .map(|it| SqlColumn { name: it.name.clone(), r#type: it.ty.format(it.modifier) });
    let mut result =
        SqlRows { height, columns: columns.collect(), rows: Vec::new(), truncated: true };
    let mut bytes = 0;
    while let Some(row) = cursor.next_row()? {
        if result.rows.len() as u64 == rows_max {
            return Ok(result);
        }
        let mut texts = Vec::with_capacity(row.len());
        for (value, column) in row.iter().zip(types.iter()) {
            let mut text = String::new();
            if !value.is_null() {
                io::write_text(value, column.ty, context, &mut text)?;
            }
            bytes += text.len() + VALUE_OVERHEAD_BYTES;
            if bytes > QUERY_RESULT_BYTES_MAX {
                return Ok(result);
            }
            texts.push((!value.is_null()).then_some(text));
        }
        result.rows.push(texts);
    }
    Ok(SqlRows { truncated: false, ..result })
}
