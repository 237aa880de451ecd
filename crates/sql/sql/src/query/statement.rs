//! Statement parsing: checks size limits, parses the text, and classifies each statement.

use crate::ddl;
use crate::dialect;
use crate::dml::{fold_ident, pay};
use crate::error::{SqlError, code};
use crate::limits::Limits;
use crate::opaque::Opaque;
use crate::pg_catalog;
use crate::protocol::copy;
use crate::query::engine::DATABASE;
use crate::temporal::{self, AsOfUsage};
use crate::walk::Walk as _;
use datafusion::sql::sqlparser::ast::{
    Expr, ObjectName, Query, SetExpr, Statement, TransactionAccessMode, TransactionMode, Value,
    Visitor, VisitorMut,
};
use datafusion::sql::sqlparser::dialect::PostgreSqlDialect;
use datafusion::sql::sqlparser::parser::{Parser, ParserError};
use datafusion::sql::sqlparser::tokenizer::{Token, Tokenizer};
use kanjo_types::{RelationId, UserId};
use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;

/// The effect of a SET statement.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Setting {
    Ignored,
    SessionReadOnly(bool),
    TransactionReadOnly,
}

/// A parsed and classified statement.
#[derive(Debug, Clone)]
pub(crate) enum Command {
    /// A query that returns rows.
    Query(Opaque<Statement>),
    /// SHOW: the value of a setting.
    Show(String),
    Set(Setting),
    /// Sets the height that later statements read; `None` means the newest.
    AsOf {
        text: Option<String>,
        /// Whether it applies to the current transaction only.
        local: bool,
    },
    /// DML, DDL or a payment.
    Write(Opaque<Statement>),
    /// COPY from or to the client.
    Copy(Opaque<copy::CopyPlan>),
    Begin {
        /// The requested access mode; `None` means the session's default.
        read_only: Option<bool>,
    },
    Commit,
    Rollback,
    Savepoint(String),
    RollbackTo(String),
    Release(String),
    /// DISCARD, DEALLOCATE or RESET ALL, with its command tag.
    Discard(&'static str),
}

/// Parses a query string into commands.
pub(crate) fn parse(text: &str, limits: &Limits, role: &str) -> Result<Vec<Command>, SqlError> {
    check_limits(text, limits)?;
    let parsed = match temporal::may_have_as_of(text) {
        true => temporal::parse(text, limits.nesting_max),
        false => dialect::tokens(text).map_err(ParserError::from).and_then(|tokens| {
            Parser::new(&PostgreSqlDialect {})
                .with_recursion_limit(limits.nesting_max)
                .with_tokens_with_locations(tokens)
                .parse_statements()
        }),
    };
    // If the retry fails too, the original error is reported.
    let plain = || {
        let tokens = pg_catalog::with_plain_operators(text)?;
        let parser = Parser::new(&PostgreSqlDialect {}).with_recursion_limit(limits.nesting_max);
        parser.with_tokens(tokens).parse_statements().ok()
    };
    let parsed = parsed.or_else(|error| plain().ok_or(error));
    let statements = match parsed {
        Ok(mut statements) => {
            // Catalog queries evaluate session functions themselves.
            let is_catalog_query =
                |of: &Statement| pg_catalog::references_catalog(of) && !pay::is_payment(of);
            if statements
                .iter()
                .any(|one| is_catalog_query(one) && temporal::times(one) != AsOfUsage::Absent)
            {
                let message = "FOR SYSTEM_TIME AS OF is not supported in a statement that reads the \
                    system catalog";
                let error = SqlError::not_supported(message);
                return Err(error.hint(
                    "use separate statements for the system catalog and the historical data",
                ));
            }
            let others = statements.iter_mut().filter(|of| !is_catalog_query(of));
            others.for_each(|statement| substitute_session_functions(statement, role));
            statements
        }
        Err(ParserError::RecursionLimitExceeded) => return Err(too_deep()),
        // Syntax that the parser does not support.
        Err(error) => match ddl::parse_set_schema(text) {
            Some(statement) => vec![statement],
            None => return Err(syntax(&error, text)),
        },
    };
    statements.iter().try_for_each(check_cte_expansion)?;
    statements.into_iter().map(command).collect()
}

/// Maximum number of table references in a statement after inlining its CTEs.
const TABLE_READS_MAX: u64 = 1_000;

/// Rejects CTEs that expand exponentially. The planner inlines a CTE at every reference and cannot
/// be interrupted.
fn check_cte_expansion(statement: &Statement) -> Result<(), SqlError> {
    /// Each CTE's name with the relations that it references, and all relations that the statement
    /// references.
    #[derive(Default)]
    struct CteReferences(Vec<(String, Vec<String>)>, Vec<String>);
    impl Visitor for CteReferences {
        type Break = ();
        fn pre_visit_query(&mut self, query: &Query) -> ControlFlow<()> {
            for cte in query.with.iter().flat_map(|with| &with.cte_tables) {
                let mut inside = Self::default();
                let _ = cte.query.walk(&mut inside);
                self.0.push((fold_ident(&cte.alias.name), inside.1));
            }
            ControlFlow::Continue(())
        }
        fn pre_visit_relation(&mut self, relation: &ObjectName) -> ControlFlow<()> {
            self.1.push(relation.to_string().to_lowercase());
            ControlFlow::Continue(())
        }
    }
    let mut named = CteReferences::default();
    let _ = statement.walk(&mut named);
    let mut costs: BTreeMap<&str, u64> = BTreeMap::new();
    for (name, reads) in &named.0 {
        let cost = reads.iter().map(|read| costs.get(read.as_str()).copied().unwrap_or(1));
        let cost = cost.fold(1, u64::saturating_add);
        let known = costs.entry(name).or_default();
        *known = known.saturating_add(cost);
    }
    let all = named.1.iter().map(|read| costs.get(read.as_str()).copied().unwrap_or(1));
    if all.fold(0, u64::saturating_add) > TABLE_READS_MAX {
        let message = format!(
            "the statement reads more than {TABLE_READS_MAX} tables, counting each use of \
                a WITH query"
        );
        return Err(SqlError::new(code::TOO_COMPLEX, message));
    }
    Ok(())
}

fn too_deep() -> SqlError {
    SqlError::new(code::TOO_COMPLEX, "the statement is nested too deeply")
}

/// Rejects text that is too long or complex for the parser or the planner, before either runs.
pub(crate) fn check_limits(text: &str, limits: &Limits) -> Result<(), SqlError> {
    if text.len() > limits.statement_bytes_max {
        let message = format!(
            "statement of {} bytes exceeds the limit of {} bytes",
            text.len(),
            limits.statement_bytes_max
        );
        return Err(SqlError::new(code::LIMIT_EXCEEDED, message));
    }
    let tokens = Tokenizer::new(&PostgreSqlDialect {}, text).tokenize();
    let tokens = tokens.map_err(|error| syntax(&ParserError::from(error), text))?;
    // The operator count of the current expression at each level of parentheses.
    let mut levels = vec![0usize];
    let mut operators = 0usize;
    for token in &tokens {
        let mut more = 0;
        match token {
            Token::LParen | Token::LBracket => levels.push(0),
            Token::RParen | Token::RBracket if levels.len() > 1 => {
                operators -= levels.pop().unwrap_or(0);
            }
            // An expression after a comma does not nest in the one before it.
            Token::Comma | Token::SemiColon => {
                operators -= levels.last_mut().map(std::mem::take).unwrap_or(0);
            }
            Token::Word(word) if word.quote_style.is_none() => {
                let nests = ["and", "or", "not", "union", "except", "intersect", "join", "case"];
                more = usize::from(nests.contains(&word.value.to_lowercase().as_str()));
            }
            Token::Word(_)
            | Token::Whitespace(_)
            | Token::Period
            | Token::Number(..)
            | Token::SingleQuotedString(_)
            | Token::Placeholder(_) => {}
            _ => more = 1,
        }
        operators += more;
        if let Some(level) = levels.last_mut() {
            *level += more;
        }
        if levels.len() > limits.nesting_max {
            return Err(too_deep());
        }
        if operators > limits.operators_max {
            let max = limits.operators_max;
            let message = format!("more than {max} operators in one expression");
            return Err(SqlError::new(code::TOO_COMPLEX, message));
        }
    }
    Ok(())
}

fn syntax(error: &ParserError, text: &str) -> SqlError {
    if matches!(error, ParserError::RecursionLimitExceeded) {
        return too_deep();
    }
    let message = match error {
        ParserError::ParserError(message) | ParserError::TokenizerError(message) => message.clone(),
        ParserError::RecursionLimitExceeded => "nested too deeply".to_owned(),
    };
    let position = position(&message, text);
    SqlError::new(code::SYNTAX, format!("syntax error: {message}")).at(position)
}

/// Converts the parser's line and column into PostgreSQL's character position.
fn position(message: &str, text: &str) -> Option<usize> {
    let rest = message.split(" at Line: ").nth(1)?;
    let (line, column) = rest.split_once(", Column: ")?;
    let (line, column) = (line.trim().parse::<usize>().ok()?, column.trim().parse::<usize>().ok()?);
    let before: usize =
        text.lines().take(line.saturating_sub(1)).map(|line| line.chars().count() + 1).sum();
    Some(before + column)
}

fn is_session_name(name: &str) -> bool {
    matches!(name, "current_user" | "session_user" | "current_role")
}

/// Replaces `current_user`, `version()` and similar functions with their values. DDL is left
/// unchanged.
pub(crate) fn substitute_session_functions(statement: &mut Statement, role: &str) {
    // Name the columns first, so that they are named after the original expressions.
    if matches!(statement, Statement::Query(_)) && !pay::is_payment(statement) {
        dialect::name(statement);
    }
    struct SubstituteSession<'a>(&'a str);
    impl VisitorMut for SubstituteSession<'_> {
        type Break = ();
        fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
            let name = match expr {
                Expr::Function(function) => function.name.to_string().to_lowercase(),
                Expr::Identifier(ident) if ident.quote_style.is_none() => {
                    ident.value.to_lowercase()
                }
                _ => return ControlFlow::Continue(()),
            };
            let name = name.rsplit('.').next().unwrap_or_default();
            let text = match (name, &*expr) {
                (name, _) if is_session_name(name) => self.0.to_owned(),
                ("current_schema", Expr::Function(_)) => "public".to_owned(),
                ("current_database" | "current_catalog", Expr::Function(_)) => DATABASE.to_owned(),
                ("version", Expr::Function(_)) => {
                    format!("PostgreSQL 15.0 (Kanjo {})", env!("CARGO_PKG_VERSION"))
                }
                _ => return ControlFlow::Continue(()),
            };
            *expr = Expr::Value(Value::SingleQuotedString(text).into());
            ControlFlow::Continue(())
        }
    }
    if ddl::plan(statement, &EmptyCatalog).is_none() {
        let _ = statement.walk_mut(&mut SubstituteSession(role));
    }
}

/// A visitor that finds unsupported constructs in queries.
struct UnsupportedFinder(Option<SqlError>);

impl UnsupportedFinder {
    fn refuse(&mut self, error: SqlError) -> ControlFlow<()> {
        self.0 = Some(error);
        ControlFlow::Break(())
    }
}

impl Visitor for UnsupportedFinder {
    type Break = ();

    fn pre_visit_query(&mut self, query: &Query) -> ControlFlow<()> {
        if !query.locks.is_empty() {
            let error = SqlError::not_supported("FOR UPDATE and FOR SHARE are not supported")
                .hint("statements read from a snapshot, so no locks are needed");
            return self.refuse(error);
        }
        match query.body.as_ref() {
            SetExpr::Select(select) if select.into.is_some() => self
                .refuse(unsupported("SELECT INTO").hint("use CREATE TABLE, then INSERT … SELECT")),
            SetExpr::Insert(_) | SetExpr::Update(_) | SetExpr::Delete(_) | SetExpr::Merge(_) => {
                self.refuse(unsupported("a data-modifying statement inside a query"))
            }
            _ => ControlFlow::Continue(()),
        }
    }
}

fn unsupported(what: &str) -> SqlError {
    SqlError::not_supported(format!("{what} is not supported"))
}

fn command(statement: Statement) -> Result<Command, SqlError> {
    temporal::refuse_targets(&statement)?;
    if let Some(command) = temporal::setting(&statement)? {
        return Ok(command);
    }
    if pay::is_payment(&statement) {
        return change(statement);
    }
    match &statement {
        Statement::Query(_) | Statement::Explain { .. } => {
            check_supported(&statement)?;
            query_command(statement)
        }
        Statement::ShowVariable { variable } => {
            let names: Vec<String> =
                variable.iter().map(|part| part.value.to_lowercase()).collect();
            Ok(Command::Show(names.join("_")))
        }
        Statement::Set(_) => setting(&statement.to_string()).map(Command::Set),
        Statement::StartTransaction { modes, .. } => {
            let read_only = modes.iter().rev().find_map(|mode| match mode {
                TransactionMode::AccessMode(mode) => Some(*mode == TransactionAccessMode::ReadOnly),
                TransactionMode::IsolationLevel(_) => None,
            });
            Ok(Command::Begin { read_only })
        }
        Statement::Commit { .. } => Ok(Command::Commit),
        Statement::Rollback { savepoint: None, .. } => Ok(Command::Rollback),
        Statement::Rollback { savepoint: Some(name), .. } => {
            Ok(Command::RollbackTo(fold_ident(name)))
        }
        Statement::Savepoint { name } => Ok(Command::Savepoint(fold_ident(name))),
        Statement::ReleaseSavepoint { name } => Ok(Command::Release(fold_ident(name))),
        Statement::Insert(_)
        | Statement::Update(_)
        | Statement::Delete(_)
        | Statement::Truncate(_) => change(statement),
        Statement::Copy { .. } => {
            check_supported(&statement)?;
            Ok(Command::Copy(Opaque::new(copy::CopyPlan::from_statement(&statement)?)))
        }
        other if ddl::plan(other, &EmptyCatalog).is_some() => {
            Ok(Command::Write(Opaque::new(statement)))
        }
        Statement::Discard { .. } => Ok(Command::Discard("DISCARD ALL")),
        Statement::Deallocate { .. } => Ok(Command::Discard("DEALLOCATE")),
        other => Err(unsupported(&leading_keywords(other))),
    }
}

/// Interprets a SET statement. Most settings are accepted and ignored, because drivers send them.
/// Those that would change behaviour are either applied or rejected.
fn setting(text: &str) -> Result<Setting, SqlError> {
    let text = text.to_lowercase();
    let words: Vec<&str> = text
        .split(|ch: char| ch.is_whitespace() || ch == '=' || ch == ',')
        .filter(|word| !word.is_empty())
        .collect();
    let has = |pair: [&str; 2]| words.windows(2).any(|found| found == pair);
    let refuse = |what: &str, hint: &str| Err(SqlError::not_supported(what).hint(hint));
    match words.as_slice() {
        ["set", "role", ..] | ["set", "session" | "local", "role", ..] => {
            refuse("SET ROLE is not supported", "connect as that role instead")
        }
        ["set", "session", "authorization", ..] => {
            refuse("SET SESSION AUTHORIZATION is not supported", "connect as that role instead")
        }
        ["set", "transaction", ..] if has(["read", "only"]) => Ok(Setting::TransactionReadOnly),
        ["set", "session", "characteristics", ..] if has(["read", "only"]) => {
            Ok(Setting::SessionReadOnly(true))
        }
        ["set", "session", "characteristics", ..] if has(["read", "write"]) => {
            Ok(Setting::SessionReadOnly(false))
        }
        [.., "default_transaction_read_only", value]
        | [.., "default_transaction_read_only", "to", value] => {
            let on = matches!(value.trim_matches('\''), "on" | "true" | "1" | "yes");
            Ok(Setting::SessionReadOnly(on))
        }
        [_, rest @ ..] if rest.contains(&"search_path") => {
            let known = [
                "session",
                "local",
                "search_path",
                "to",
                "public",
                "$user",
                "pg_catalog",
                "default",
            ];
            let plain = |word: &&str| known.contains(&word.trim_matches(['\'', '"']));
            match rest.iter().all(plain) {
                true => Ok(Setting::Ignored),
                false => refuse(
                    "a search_path other than public is not supported",
                    "qualify names with their schema: shop.orders",
                ),
            }
        }
        _ => Ok(Setting::Ignored),
    }
}

/// Classifies a statement as a write, after checking that its subqueries only read.
fn change(statement: Statement) -> Result<Command, SqlError> {
    check_supported(&statement)?;
    Ok(Command::Write(Opaque::new(statement)))
}

/// Rejects unsupported query constructs anywhere in a statement.
fn check_supported(statement: &Statement) -> Result<(), SqlError> {
    let mut refusals = UnsupportedFinder(None);
    let _ = statement.walk(&mut refusals);
    refusals.0.map_or(Ok(()), Err)
}

/// An empty catalog, used to test whether a statement is DDL.
struct EmptyCatalog;

impl ddl::NameResolver for EmptyCatalog {
    fn find(&self, _: &str, _: &str) -> Option<Arc<ddl::Relation>> {
        None
    }

    fn all(&self) -> Vec<Arc<ddl::Relation>> {
        Vec::new()
    }

    fn next_number(&self) -> RelationId {
        RelationId(1)
    }

    fn user(&self, _: &str) -> Option<UserId> {
        None
    }
}

/// Classifies a query or an EXPLAIN. Only queries can be explained.
fn query_command(statement: Statement) -> Result<Command, SqlError> {
    if let Statement::Explain { statement: inner, .. } = &statement
        && !matches!(inner.as_ref(), Statement::Query(_))
    {
        return Err(unsupported(&format!("EXPLAIN of {}", leading_keywords(inner))));
    }
    Ok(Command::Query(Opaque::new(statement)))
}

/// Returns the leading keywords of a statement, for error messages.
fn leading_keywords(statement: &Statement) -> String {
    let text = statement.to_string();
    let upper = |word: &str| !word.is_empty() && word.chars().all(|ch| ch.is_ascii_uppercase());
    let words: Vec<&str> = text.split_whitespace().take_while(|word| upper(word)).take(3).collect();
    match words.first() {
        Some(&("INSERT" | "UPDATE" | "DELETE" | "MERGE" | "COPY" | "GRANT" | "REVOKE")) => {
            words.first().copied().unwrap_or_default().to_owned()
        }
        Some(_) => words.join(" "),
        None => "this statement".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_that_would_make_a_difference_are_not_ignored() {
        let of = |text: &str| setting(text).map_err(|error| error.code.into_owned());
        assert_eq!(of("SET client_min_messages = warning"), Ok(Setting::Ignored));
        assert_eq!(of("SET search_path = public, \"$user\""), Ok(Setting::Ignored));
        assert_eq!(of("SET TRANSACTION READ ONLY"), Ok(Setting::TransactionReadOnly));
        let session = "SET SESSION CHARACTERISTICS AS TRANSACTION READ ONLY";
        assert_eq!(of(session), Ok(Setting::SessionReadOnly(true)));
        assert_eq!(
            of("SET default_transaction_read_only = on"),
            Ok(Setting::SessionReadOnly(true))
        );
        for unsupported in
            ["SET ROLE bob", "SET SESSION AUTHORIZATION bob", "SET search_path = shop"]
        {
            assert_eq!(of(unsupported), Err("0A000".to_owned()), "{unsupported}");
        }
    }
}
