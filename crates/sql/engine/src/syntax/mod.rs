//! PostgreSQL's lexical structure (chapter 4) and its grammar of queries and data changes.
//!
//! [`split`] cuts a query string into statements. The server parses its own commands with the
//! methods of [`Parser`], which also reads the expressions, types and queries within them.
//!
//! # Invariants
//! - The parser never backtracks over more than a type name, so its time is linear.
//! - The depth of a tree is bounded by the [`SyntaxLimits`], so that recursion over it is safe on a
//!   stack of 64 MiB. Chains of `AND`, of `OR` and of set operations are flat lists.

pub mod ast;
mod change;
mod expression;
mod keywords;
mod lexer;
mod parser;
mod primary;
mod query;
mod source;
mod type_name;

pub use keywords::{Reservation, needs_as, quote_identifier, reservation};
pub use lexer::Token;
pub(crate) use parser::DATABASE;
pub use parser::{Mark, Parser};

use kanjo_sql_types::Result;
use lexer::Lexeme;
use std::sync::Arc;

/// Bounds on the depth of a statement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SyntaxLimits {
    /// The maximum nesting of parentheses, subqueries and right operands.
    pub nesting_max: usize,
    /// The maximum height of the tree, in which each operator or join of a chain counts.
    pub operators_max: usize,
}

impl Default for SyntaxLimits {
    fn default() -> Self {
        Self { nesting_max: 400, operators_max: 1_000 }
    }
}

/// One statement of a query string, as tokens.
#[derive(Clone, Debug)]
pub struct RawStatement {
    source: Arc<str>,
    lexemes: Arc<[Lexeme]>,
    limits: SyntaxLimits,
}

impl RawStatement {
    /// Returns its text, without the semicolon.
    #[must_use]
    pub fn text(&self) -> &str {
        lexer::text_of(&self.source, &self.lexemes)
    }

    /// Returns a parser at its first token.
    #[must_use]
    pub fn parser(&self) -> Parser {
        Parser::new(self.clone())
    }

    /// Parses it as a query or data change.
    ///
    /// # Errors
    /// 42601, 0A000 or 54001.
    pub fn parse(&self) -> Result<ast::Statement> {
        self.parser().whole(Parser::statement)
    }
}

/// Cuts a query string at its semicolons, leaving out empty statements.
///
/// # Errors
/// 42601 for a malformed token.
pub fn split(sql: &str, limits: &SyntaxLimits) -> Result<Vec<RawStatement>> {
    let source: Arc<str> = sql.into();
    let mut lexemes = lexer::tokenize(sql)?.into_iter().peekable();
    let mut statements = Vec::new();
    while lexemes.peek().is_some() {
        let own: Arc<[Lexeme]> = lexemes.by_ref().take_while(|next| !next.token.is(";")).collect();
        if !own.is_empty() {
            statements.push(RawStatement { source: source.clone(), lexemes: own, limits: *limits });
        }
    }
    Ok(statements)
}

/// Parses a whole text by one rule of the grammar, such as [`Parser::data_type`].
///
/// # Errors
/// 42601, 0A000 or 54001.
pub fn parse_text<T>(text: &str, rule: impl FnOnce(&mut Parser) -> Result<T>) -> Result<T> {
    let lexemes = lexer::tokenize(text)?.into();
    RawStatement { source: text.into(), lexemes, limits: SyntaxLimits::default() }
        .parser()
        .whole(rule)
}

/// Parses the text of one query or data change.
///
/// # Errors
/// 42601, 0A000 or 54001.
pub fn parse_statement(text: &str) -> Result<ast::Statement> {
    parse_text(text, |parser| {
        let statement = parser.statement()?;
        parser.eat(";");
        Ok(statement)
    })
}

/// Parses the text of one expression.
///
/// # Errors
/// 42601, 0A000 or 54001.
pub fn parse_expression(text: &str) -> Result<ast::Expr> {
    parse_text(text, Parser::expression)
}
