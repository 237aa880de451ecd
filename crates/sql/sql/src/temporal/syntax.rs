//! Parsing of `FOR SYSTEM_TIME AS OF …` after a table name.
//!
//! The parser supports this clause only in dialects that differ from PostgreSQL in other ways. So
//! the clause is removed from the token stream, the preceding name is marked, and after parsing the
//! clause is attached where the parser would have put it.

use crate::error::{SqlError, code};
use crate::walk::Walk as _;
use datafusion::sql::sqlparser::ast::{
    Delete, Expr, FromTable, Ident, ObjectName, ObjectNamePart, Statement, TableFactor,
    TableVersion, Update, Visitor, VisitorMut,
};
use datafusion::sql::sqlparser::dialect::PostgreSqlDialect;
use datafusion::sql::sqlparser::keywords::Keyword;
use datafusion::sql::sqlparser::parser::{Parser, ParserError};
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan, Word};
use std::ops::ControlFlow;

/// Maximum number of AS OF clauses in one query string.
const CLAUSES_MAX: usize = 64;
/// Maximum length of an AS OF expression, in tokens. This many tokens are copied for each clause.
const TIME_TOKENS_MAX: usize = 1_000;
/// Separates a table name from the index of its clause. Table names contain no control characters.
const MARK: char = '\u{1}';
const CLAUSE: [&str; 4] = ["for", "system_time", "as", "of"];

/// Returns whether the text might contain an AS OF clause.
pub(crate) fn may_have_as_of(text: &str) -> bool {
    text.as_bytes().windows(11).any(|part| part.eq_ignore_ascii_case(b"system_time"))
}

fn parser_error(message: impl Into<String>) -> ParserError {
    ParserError::ParserError(message.into())
}

/// Parses statements that may contain AS OF clauses.
pub(crate) fn parse(text: &str, nesting_max: usize) -> Result<Vec<Statement>, ParserError> {
    let dialect = PostgreSqlDialect {};
    let tokens = crate::dialect::tokens(text)?;
    let (tokens, times) = extract_clauses(tokens, nesting_max)?;
    let parser = Parser::new(&dialect).with_recursion_limit(nesting_max);
    let mut statements = parser.with_tokens_with_locations(tokens).parse_statements()?;
    let mut attach = AttachClauses { times: times.into_iter().map(Some).collect() };
    for statement in &mut statements {
        let _ = statement.walk_mut(&mut attach);
    }
    if attach.times.iter().any(Option::is_some) {
        return Err(parser_error(
            "FOR SYSTEM_TIME AS OF must follow the name of a table that is read",
        ));
    }
    Ok(statements)
}

/// If `FOR SYSTEM_TIME AS OF` starts at token `at`, returns the index after it.
fn clause_end(tokens: &[TokenWithSpan], mut at: usize) -> Option<usize> {
    for word in CLAUSE {
        while matches!(tokens.get(at)?.token, Token::Whitespace(_)) {
            at += 1;
        }
        match &tokens.get(at)?.token {
            Token::Word(found)
                if found.quote_style.is_none() && found.value.eq_ignore_ascii_case(word) => {}
            _ => return None,
        }
        at += 1;
    }
    Some(at)
}

/// Removes the AS OF clauses from the tokens, and marks the table names before them.
fn extract_clauses(
    tokens: Vec<TokenWithSpan>,
    nesting_max: usize,
) -> Result<(Vec<TokenWithSpan>, Vec<Expr>), ParserError> {
    let mut kept: Vec<TokenWithSpan> = Vec::with_capacity(tokens.len());
    let mut times = Vec::new();
    let mut at = 0;
    while let Some(token) = tokens.get(at) {
        let end = match &token.token {
            Token::Word(word) if word.keyword == Keyword::FOR => clause_end(&tokens, at),
            _ => None,
        };
        let Some(end) = end else {
            kept.push(token.clone());
            at += 1;
            continue;
        };
        if times.len() >= CLAUSES_MAX {
            return Err(parser_error(format!(
                "more than {CLAUSES_MAX} FOR SYSTEM_TIME AS OF clauses"
            )));
        }
        let before = kept.iter_mut().rev().find(|kept| !matches!(kept.token, Token::Whitespace(_)));
        let Some(TokenWithSpan { token: Token::Word(word), .. }) = before else {
            return Err(parser_error("FOR SYSTEM_TIME AS OF must follow the name of a table"));
        };
        let name = match word.quote_style {
            Some(_) => word.value.clone(),
            None => word.value.to_lowercase(),
        };
        let value = format!("{name}{MARK}{}", times.len());
        *word = Word { value, quote_style: Some('"'), keyword: Keyword::NoKeyword };
        let rest = tokens.iter().skip(end).take(TIME_TOKENS_MAX).cloned().collect();
        let mut parser = Parser::new(&PostgreSqlDialect {})
            .with_recursion_limit(nesting_max)
            .with_tokens_with_locations(rest);
        times.push(parser.parse_expr()?);
        at = end + parser.index();
    }
    Ok((kept, times))
}

/// Attaches the extracted clauses to the marked tables.
struct AttachClauses {
    times: Vec<Option<Expr>>,
}

impl VisitorMut for AttachClauses {
    type Break = ();

    fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<()> {
        let TableFactor::Table { name, version, .. } = factor else {
            return ControlFlow::Continue(());
        };
        let Some(ObjectNamePart::Identifier(ident)) = name.0.last_mut() else {
            return ControlFlow::Continue(());
        };
        let marked = ident.value.rsplit_once(MARK);
        if let Some((plain, number)) = marked
            && let Some(time) =
                number.parse().ok().and_then(|number: usize| self.times.get_mut(number)?.take())
        {
            *ident = Ident::with_quote('"', plain);
            *version = Some(TableVersion::ForSystemTimeAsOf(time));
        }
        ControlFlow::Continue(())
    }
}

/// The kind of AS OF clauses that a statement contains.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum AsOfUsage {
    /// There are no clauses.
    Absent,
    /// All clauses are literals.
    Literal,
    /// Some clauses are expressions, which can resolve to a different height on each execution.
    Computed,
}

/// Returns the kind of AS OF clauses that a statement contains.
pub(crate) fn times(statement: &Statement) -> AsOfUsage {
    struct FindClauses(AsOfUsage);
    impl Visitor for FindClauses {
        type Break = ();
        fn pre_visit_table_factor(&mut self, factor: &TableFactor) -> ControlFlow<()> {
            if let TableFactor::Table { version: Some(version), .. } = factor {
                let found = match version {
                    TableVersion::ForSystemTimeAsOf(Expr::Value(_)) => AsOfUsage::Literal,
                    _ => AsOfUsage::Computed,
                };
                self.0 = self.0.max(found);
            }
            ControlFlow::Continue(())
        }
    }
    let mut visitor = FindClauses(AsOfUsage::Absent);
    let _ = statement.walk(&mut visitor);
    visitor.0
}

/// Rejects AS OF on the target of a write, and anywhere in DDL.
pub(crate) fn refuse_targets(statement: &Statement) -> Result<(), SqlError> {
    let has_as_of =
        |factor: &TableFactor| matches!(factor, TableFactor::Table { version: Some(_), .. });
    let is_target = match statement {
        Statement::Update(Update { table, .. }) => has_as_of(&table.relation),
        Statement::Delete(Delete { from, .. }) => {
            let (FromTable::WithFromKeyword(tables) | FromTable::WithoutKeyword(tables)) = from;
            tables.iter().any(|table| has_as_of(&table.relation))
        }
        _ => false,
    };
    if is_target {
        let message =
            "cannot modify the past: FOR SYSTEM_TIME AS OF is not allowed on the target table";
        return Err(SqlError::new(code::SYNTAX, message)
            .hint("use it in FROM, USING or a subquery, and write to the current table"));
    }
    let reads = matches!(
        statement,
        Statement::Query(_)
            | Statement::Explain { .. }
            | Statement::Insert(_)
            | Statement::Update(_)
            | Statement::Delete(_)
            | Statement::Copy { .. }
    );
    if !reads && times(statement) != AsOfUsage::Absent {
        let message = "FOR SYSTEM_TIME AS OF in a definition is not supported";
        return Err(SqlError::not_supported(message)
            .hint("specify the time when you query the view: FROM view FOR SYSTEM_TIME AS OF …"));
    }
    Ok(())
}

/// Builds the name of a statement-local table.
pub(super) fn name(text: &str) -> ObjectName {
    ObjectName::from(vec![Ident::with_quote('"', text)])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn printed(text: &str) -> Result<String, ParserError> {
        let statements = parse(text, 48)?;
        Ok(statements.iter().map(ToString::to_string).collect::<Vec<_>>().join("; "))
    }

    #[test]
    fn as_of_is_accepted_wherever_a_table_is_read() {
        let text = "SELECT a FROM shop.Orders FOR SYSTEM_TIME AS OF 5 o, t for system_time\n as of \
                    now() - interval '1 hour' AS t2 WHERE a::int = 1 AND EXISTS (SELECT 1 FROM \
                    \"X y\" FOR SYSTEM_TIME AS OF '2026-01-01')";
        // The parser prints the clause after the alias, although it is written before it.
        let expected = "SELECT a FROM shop.\"orders\" o FOR SYSTEM_TIME AS OF 5, \"t\" AS t2 FOR \
                        SYSTEM_TIME AS OF now() - INTERVAL '1 hour' WHERE a::INT = 1 AND EXISTS \
                        (SELECT 1 FROM \"X y\" FOR SYSTEM_TIME AS OF '2026-01-01')";
        let squeezed = |text: &str| text.replace(" AS o ", " o ");
        assert_eq!(squeezed(&printed(text).unwrap()), expected);
    }

    #[test]
    fn as_of_elsewhere_is_an_error() {
        for text in [
            "SELECT a FOR SYSTEM_TIME AS OF 5",
            "SELECT a FROM (SELECT 1) FOR SYSTEM_TIME AS OF 5",
            "INSERT INTO t FOR SYSTEM_TIME AS OF 5 VALUES (1)",
            "SELECT a FROM t FOR SYSTEM_TIME AS OF",
            "FOR SYSTEM_TIME AS OF 5",
        ] {
            assert!(printed(text).is_err(), "{text}");
        }
    }

    #[test]
    fn as_of_is_refused_on_write_targets_and_in_ddl() {
        let of = |text: &str| refuse_targets(&parse(text, 48).unwrap()[0]).map_err(|e| e.code);
        assert!(of("UPDATE t FOR SYSTEM_TIME AS OF 5 SET a = 1").is_err());
        assert!(of("DELETE FROM t FOR SYSTEM_TIME AS OF 5").is_err());
        assert!(of("CREATE VIEW v AS SELECT * FROM t FOR SYSTEM_TIME AS OF 5").is_err());
        let back = "UPDATE t SET a = o.a FROM t FOR SYSTEM_TIME AS OF 5 o WHERE o.id = t.id";
        assert_eq!(of(back), Ok(()));
    }
}
