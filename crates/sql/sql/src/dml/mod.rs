//! DML: plans INSERT, UPDATE, DELETE and TRUNCATE into pending row writes.
//!
//! The relational part (source rows, matching rows, new values) is a DataFusion query over the
//! transaction's snapshot and pending writes. Its results are checked here, and again by the ledger
//! at commit: types, NOT NULL, CHECK and the primary key for each row, then unique constraints and
//! foreign keys at the end of the statement.

mod cascade;
mod conflict;
mod constraints;
pub(crate) mod copy;
mod delete;
mod identity;
mod insert;
mod literal_values;
pub(crate) mod lookup;
pub(crate) mod pay;
pub(crate) mod returning;
pub(crate) mod row;
mod update;

pub(crate) use identity::IdentityCounters;

use crate::ddl::Relation;
use crate::error::{SqlError, code};
use crate::providers::relation::{LiveRow, RowCursor};
use crate::providers::scan::Scope;
use crate::query::catalog::check_privilege;
use crate::query::engine::Engine;
use crate::session::transaction::WriteSet;
use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::sql::sqlparser::ast::{
    Expr, Ident, ObjectName, ObjectNamePart, Select, SelectItem, SetExpr, Statement,
};
use datafusion::sql::sqlparser::dialect::PostgreSqlDialect;
use datafusion::sql::sqlparser::parser::{Parser, ParserError};
use kanjo_ledger::ops::tables::expression::DefaultInputs;
use kanjo_types::UserId;
use kanjo_types::record::RowKey;
use kanjo_types::relation::Definition;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The result of a DML statement.
pub(crate) struct Outcome {
    /// The command tag, without the row count.
    pub tag: &'static str,
    pub rows: usize,
    pub returned: Option<ReturningRows>,
    /// Whether a duplicate key at commit should cause a retry, because the statement generated
    /// identity values or has `ON CONFLICT`.
    pub retry_on_duplicate: bool,
}

/// The result set of `RETURNING`.
pub(crate) struct ReturningRows {
    pub schema: SchemaRef,
    pub batches: Vec<RecordBatch>,
}

/// The user who writes, and the transaction's timestamp.
pub(crate) struct Author {
    pub user: UserId,
    /// Microseconds since 1970-01-01 UTC, constant for the whole transaction.
    pub now: i64,
}

/// The execution context of one DML statement.
pub(crate) struct DmlContext<'a> {
    pub engine: &'a Engine,
    pub scope: Arc<Scope>,
    pub author: &'a Author,
    /// The transaction's pending writes, including those of this statement.
    pub drafts: Arc<WriteSet>,
    /// The rows that this statement has written, with their previous values.
    written: BTreeMap<RowKey, constraints::WrittenRow>,
}

/// Plans a DML statement into pending writes and checks its constraints.
pub(crate) async fn change(
    context: &mut DmlContext<'_>,
    statement: Statement,
) -> Result<Outcome, SqlError> {
    let outcome = match statement {
        Statement::Insert(insert) => insert::insert(context, insert).await,
        Statement::Update(update) => update::update(context, update).await,
        Statement::Delete(delete) => delete::delete(context, delete).await,
        Statement::Truncate(truncate) => delete::truncate(context, &truncate).await,
        _ => Err(SqlError::new(code::INTERNAL, "not a DML statement")),
    }?;
    context.check_statement().await?;
    Ok(outcome)
}

impl<'a> DmlContext<'a> {
    pub(crate) fn new(
        engine: &'a Engine,
        scope: Arc<Scope>,
        author: &'a Author,
        drafts: Arc<WriteSet>,
    ) -> Self {
        Self { engine, scope, author, drafts, written: BTreeMap::new() }
    }
}

impl DmlContext<'_> {
    /// Resolves a user table and checks that the author has the privileges `rights` on it.
    fn table(&self, name: &ObjectName, rights: u8) -> Result<Arc<Relation>, SqlError> {
        let (schema, name) = split_name(name)?;
        if schema == "public" && crate::ddl::RESERVED_TABLES.contains(&name.as_str()) {
            let message =
                format!("\"{name}\" is a built-in ledger table and cannot be modified directly");
            let hint = "make payments with SELECT kanjo.pay(from, to, token, amount), and other \
                changes with the 'kanjo' command line";
            return Err(SqlError::new(code::NOT_PERMITTED, message).hint(hint));
        }
        let relation = self.scope.catalog.table(&schema, &name)?;
        check_privilege(&relation.record, Some(self.author.user), rights)?;
        Ok(Arc::clone(relation))
    }

    /// Returns a read scope that includes the statement's writes so far.
    fn current_scope(&self) -> Scope {
        let mut scope = self.scope.as_ref().clone();
        scope.writes = Arc::clone(&self.drafts);
        scope
    }

    /// Scans a table, yielding to other tasks between chunks. If `is_tracked`, the scan joins the
    /// read set, so the commit fails if the table changes concurrently.
    async fn scan(
        &self,
        relation: &Relation,
        is_tracked: bool,
        mut visit: impl FnMut(LiveRow) -> Result<(), SqlError> + Send,
    ) -> Result<(), SqlError> {
        let mut scope = self.current_scope();
        if !is_tracked {
            scope.reads = None;
        }
        let mut rows = RowCursor::all(Arc::new(scope), relation.record.number);
        loop {
            let (found, more) = rows.next()?;
            found.into_iter().try_for_each(&mut visit)?;
            if !more {
                return Ok(());
            }
            tokio::task::yield_now().await;
        }
    }

    /// Returns the inputs for evaluating column defaults.
    fn default_inputs(&self) -> Result<DefaultInputs, SqlError> {
        let uuid = random_uuid()?;
        Ok(DefaultInputs { now: self.author.now, uuid, user: self.author.user.to_string() })
    }

    /// Returns the pending writes for modification. Drops the scope's reference to them first, to
    /// avoid a copy.
    fn drafts(&mut self) -> &mut WriteSet {
        if let Some(scope) = Arc::get_mut(&mut self.scope) {
            scope.writes = Arc::default();
        }
        Arc::make_mut(&mut self.drafts)
    }
}

/// Generates a version 4 UUID (RFC 9562).
pub(crate) fn random_uuid() -> Result<[u8; 16], SqlError> {
    let mut uuid = [0; 16];
    getrandom::fill(&mut uuid).map_err(|error| {
        SqlError::new(code::IO, format!("could not generate random bytes: {error}"))
    })?;
    let [_, _, _, _, _, _, version, _, variant, ..] = &mut uuid;
    *version = (*version & 0x0f) | 0x40;
    *variant = (*variant & 0x3f) | 0x80;
    Ok(uuid)
}

/// Returns the definition of a relation that is known to be a table.
fn definition(relation: &Relation) -> Result<&Definition, SqlError> {
    let definition = relation.record.table();
    definition.ok_or_else(|| SqlError::new(code::INTERNAL, "the table has no definition"))
}

/// Folds an identifier to lower case unless it is quoted, as PostgreSQL does.
pub(crate) fn fold_ident(ident: &Ident) -> String {
    match ident.quote_style {
        Some(_) => ident.value.clone(),
        None => ident.value.to_lowercase(),
    }
}

/// Splits a table name into schema and name. The schema defaults to `public`.
pub(crate) fn split_name(name: &ObjectName) -> Result<(String, String), SqlError> {
    let parts = name.0.iter().map(|part| match part {
        ObjectNamePart::Identifier(ident) => Ok(fold_ident(ident)),
        ObjectNamePart::Function(_) => {
            Err(SqlError::not_supported("a function call is not supported as a name"))
        }
    });
    let mut parts = parts.collect::<Result<Vec<String>, SqlError>>()?;
    if parts.len() == 3
        && parts.first().is_some_and(|database| database == crate::query::engine::DATABASE)
    {
        parts.remove(0);
    }
    match parts.as_slice() {
        [name] => Ok(("public".to_owned(), name.clone())),
        [schema, name] => Ok((schema.clone(), name.clone())),
        _ => Err(SqlError::new(code::SYNTAX, format!("\"{name}\" is not a valid table name"))),
    }
}

/// Quotes an identifier.
pub(crate) fn quoted(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

/// Parses an internally generated `SELECT`, whose text must contain only identifiers. Insert the
/// user's expressions as syntax trees, because the parser does not print values losslessly.
pub(crate) fn parse_select(text: &str) -> Result<Box<Select>, SqlError> {
    let failed = |error: &dyn std::fmt::Display| {
        SqlError::new(code::INTERNAL, format!("could not parse an internal query: {error}"))
    };
    let mut statements =
        Parser::parse_sql(&PostgreSqlDialect {}, text).map_err(|error| failed(&error))?;
    match statements.pop() {
        Some(Statement::Query(query)) => match *query.body {
            SetExpr::Select(select) => Ok(select),
            _ => Err(failed(&"not a SELECT")),
        },
        _ => Err(failed(&"not a query")),
    }
}

/// Parses the stored text of a view.
pub(crate) fn statement(text: &str) -> Result<Statement, SqlError> {
    let wrong = |error: ParserError| SqlError::new(code::SYNTAX, error.to_string());
    let tokens = crate::dialect::tokens(text).map_err(|error| wrong(error.into()))?;
    let parser = Parser::new(&PostgreSqlDialect {}).with_tokens_with_locations(tokens);
    let mut statements = { parser }.parse_statements().map_err(wrong)?;
    statements.pop().ok_or_else(|| SqlError::new(code::SYNTAX, "the view has no query"))
}

/// Wraps a `SELECT` in a statement.
pub(crate) fn query(select: Box<Select>) -> Result<Statement, SqlError> {
    let mut statements = Parser::parse_sql(&PostgreSqlDialect {}, "SELECT 1")
        .map_err(|error| SqlError::new(code::INTERNAL, error.to_string()))?;
    match statements.pop() {
        Some(Statement::Query(mut query)) => {
            *query.body = SetExpr::Select(select);
            Ok(Statement::Query(query))
        }
        _ => Err(SqlError::new(code::INTERNAL, "not a query")),
    }
}

/// Gives each expression a unique alias, which DataFusion requires of output columns.
pub(crate) fn aliased(exprs: impl Iterator<Item = Expr>) -> Vec<SelectItem> {
    let item = |(at, expr)| SelectItem::ExprWithAlias {
        expr,
        alias: Ident::with_quote('"', format!("kanjo_{at}")),
    };
    exprs.enumerate().map(item).collect()
}

/// Builds the quoted column reference `"table"."column"`.
pub(crate) fn column_ref(table: &str, column: &str) -> Expr {
    Expr::CompoundIdentifier(vec![Ident::with_quote('"', table), Ident::with_quote('"', column)])
}

/// Returns the index of the named column.
fn column(relation: &Relation, name: &str) -> Result<u16, SqlError> {
    let columns = &definition(relation)?.columns;
    let found = columns.iter().position(|column| column.name == name);
    found.and_then(|at| u16::try_from(at).ok()).ok_or_else(|| {
        let table = &relation.record.name;
        let message = format!("column \"{name}\" of relation \"{table}\" does not exist");
        let known: Vec<&str> = columns.iter().map(|column| column.name.as_str()).collect();
        SqlError::new(code::NO_COLUMN, message)
            .hint(format!("available columns: {}", known.join(", ")))
    })
}
