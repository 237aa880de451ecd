//! The cursor over a statement's tokens, and the rules that all commands share.

use super::keywords::{self, Reservation};
use super::lexer::{self, Lexeme, Token};
use super::{RawStatement, ast::Position};
use crate::catalog::QualifiedName;
use kanjo_sql_types::{Result, SqlError, code};

/// The name of the only database, which may qualify a schema.
pub(crate) const DATABASE: &str = "kanjo";

/// A recursive-descent parser. A *pattern* is a blank-separated sequence of lower-case keywords and
/// symbols, such as `"if not exists"`. A method that fails reports 42601 at the offending token,
/// 0A000 for syntax that is refused, or 54001 if the statement is too deep.
#[derive(Clone, Debug)]
pub struct Parser {
    statement: RawStatement,
    next: usize,
    /// The number of rules in progress that can recur.
    depth: usize,
    /// The height of the tallest tree that the innermost such rule has built.
    height: usize,
    pub(super) into: IntoClause,
}

/// The `INTO` of a statement's first `SELECT`.
#[derive(Clone, Debug)]
pub(super) enum IntoClause {
    Refused,
    Expected,
    /// The table, and whether it is temporary.
    Read(QualifiedName, bool),
}

/// A place in a statement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mark(usize);

impl Parser {
    pub(super) fn new(statement: RawStatement) -> Self {
        Self { statement, next: 0, depth: 0, height: 0, into: IntoClause::Refused }
    }

    /// Applies a rule that must consume all tokens.
    pub(super) fn whole<T>(mut self, rule: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        let parsed = rule(&mut self)?;
        self.finish().map(|()| parsed)
    }

    /// Returns the next token.
    #[must_use]
    pub fn peek(&self) -> &Token {
        self.peek_at(0)
    }

    /// Returns the token that follows `skipped` others.
    #[must_use]
    pub fn peek_at(&self, skipped: usize) -> &Token {
        self.statement.lexemes.get(self.next + skipped).map_or(&Token::End, |lexeme| &lexeme.token)
    }

    /// Consumes a token.
    pub fn advance(&mut self) -> Token {
        let token = self.peek().clone();
        self.next = self.statement.lexemes.len().min(self.next + 1);
        token
    }

    /// Returns whether a pattern follows.
    #[must_use]
    pub fn at(&self, pattern: &str) -> bool {
        pattern
            .split_ascii_whitespace()
            .enumerate()
            .all(|(index, part)| self.peek_at(index).is(part))
    }

    /// Consumes a pattern if it follows.
    pub fn eat(&mut self, pattern: &str) -> bool {
        let follows = self.at(pattern);
        if follows {
            self.next += pattern.split_ascii_whitespace().count();
        }
        follows
    }

    /// Consumes and returns the first of the patterns that follows.
    pub fn eat_any<'p>(&mut self, patterns: &[&'p str]) -> Option<&'p str> {
        patterns.iter().copied().find(|pattern| self.eat(pattern))
    }

    /// Consumes the first of the patterns that follows, and returns its meaning.
    pub fn choose<T: Copy>(&mut self, choices: &[(&str, T)]) -> Option<T> {
        choices.iter().find(|(pattern, _)| self.eat(pattern)).map(|(_, meaning)| *meaning)
    }

    /// Consumes a pattern that must follow.
    pub fn expect(&mut self, pattern: &str) -> Result<()> {
        match pattern.split_ascii_whitespace().all(|part| self.eat(part)) {
            true => Ok(()),
            false => Err(self.unexpected()),
        }
    }

    /// Applies a rule if a pattern introduces it.
    pub fn after<T>(
        &mut self,
        pattern: &str,
        rule: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<Option<T>> {
        self.eat(pattern).then(|| rule(self)).transpose()
    }

    /// Returns whether all tokens are consumed.
    #[must_use]
    pub fn is_at_end(&self) -> bool {
        *self.peek() == Token::End
    }

    /// Checks that all tokens are consumed.
    pub fn finish(&self) -> Result<()> {
        if self.is_at_end() { Ok(()) } else { Err(self.unexpected()) }
    }

    /// Returns the current place.
    #[must_use]
    pub fn mark(&self) -> Mark {
        Mark(self.next)
    }

    /// Goes back to a place.
    pub fn reset(&mut self, mark: Mark) {
        self.next = mark.0;
    }

    /// Returns the source text of the tokens consumed since a place.
    #[must_use]
    pub fn text_since(&self, mark: Mark) -> &str {
        let lexemes = self.statement.lexemes.get(mark.0..self.next).unwrap_or_default();
        lexer::text_of(&self.statement.source, lexemes)
    }

    /// Returns the position of the next token, for an error.
    #[must_use]
    pub fn position(&self) -> Position {
        let end = || {
            let text = lexer::text_of(&self.statement.source, &self.statement.lexemes);
            self.statement.lexemes.first().map_or(1, |first| first.position + text.chars().count())
        };
        Position(self.lexeme().map_or_else(end, |lexeme| lexeme.position))
    }

    fn lexeme(&self) -> Option<&Lexeme> {
        self.statement.lexemes.get(self.next)
    }

    /// Returns the syntax error for the next token.
    #[must_use]
    pub fn unexpected(&self) -> SqlError {
        let Some(lexeme) = self.lexeme() else {
            return self.error("syntax error at end of input");
        };
        let text = lexer::text_of(&self.statement.source, std::slice::from_ref(lexeme));
        self.error(format!("syntax error at or near \"{text}\""))
    }

    /// Returns a syntax error at the next token.
    pub fn error(&self, message: impl Into<String>) -> SqlError {
        self.position().locate(SqlError::new(code::SYNTAX, message))
    }

    /// Returns the refusal of a feature at the next token.
    #[must_use]
    pub fn refuse(&self, feature: &str) -> SqlError {
        self.position().locate(SqlError::not_supported(format!("{feature} is not supported")))
    }

    /// Refuses a feature, which is named by its keywords, if one of the patterns follows.
    pub fn refuse_any(&self, patterns: &[&str]) -> Result<()> {
        let found = patterns.iter().find(|pattern| self.at(pattern));
        found.map_or(Ok(()), |pattern| Err(self.refuse(&pattern.to_uppercase())))
    }

    /// Returns whether a name follows that can be that of a column or table.
    #[must_use]
    pub fn at_identifier(&self) -> bool {
        match self.peek() {
            Token::Word(word) => keywords::reservation(word) <= Reservation::NotFunction,
            token => matches!(token, Token::Quoted(_)),
        }
    }

    /// Reads the name of a column, table or the like, which a reserved word cannot be.
    pub fn identifier(&mut self) -> Result<String> {
        if self.at_identifier() { self.label() } else { Err(self.unexpected()) }
    }

    /// Reads a name, which may be any keyword.
    pub fn label(&mut self) -> Result<String> {
        let (Token::Word(name) | Token::Quoted(name)) = self.peek() else {
            return Err(self.unexpected());
        };
        let name = name.clone();
        self.next += 1;
        Ok(name)
    }

    /// Reads `[[database.]schema.]name`.
    pub fn qualified_name(&mut self) -> Result<QualifiedName> {
        let first = self.identifier()?;
        self.qualified_name_from(first)
    }

    /// Reads `[[database.]schema.]table.column`.
    pub fn column_name(&mut self) -> Result<(QualifiedName, String)> {
        let mut table = vec![self.identifier()?];
        self.expect(".")?;
        let mut column = self.label()?;
        while self.eat(".") {
            table.push(std::mem::replace(&mut column, self.label()?));
        }
        Ok((self.qualify(table)?, column))
    }

    /// Reads the rest of a qualified name.
    pub(super) fn qualified_name_from(&mut self, first: String) -> Result<QualifiedName> {
        let mut parts = vec![first];
        while self.eat(".") {
            parts.push(self.label()?);
        }
        self.qualify(parts)
    }

    /// Interprets the parts of a dotted name.
    pub(super) fn qualify(&self, mut parts: Vec<String>) -> Result<QualifiedName> {
        let (name, schema) = (parts.pop().unwrap_or_default(), parts.pop());
        match parts.as_slice() {
            [] => Ok(QualifiedName { schema, name }),
            [database] if database == DATABASE => Ok(QualifiedName { schema, name }),
            [_] => Err(self.refuse("a reference to another database")),
            _ => Err(self.error("improper qualified name (too many dotted names)")),
        }
    }

    /// Reads a string constant.
    pub fn string(&mut self) -> Result<String> {
        let Token::String(text) = self.peek() else { return Err(self.unexpected()) };
        let text = text.clone();
        self.next += 1;
        Ok(text)
    }

    /// Reads an integer with an optional sign.
    pub fn integer(&mut self) -> Result<i64> {
        let sign = self.eat_any(&["-", "+"]).unwrap_or_default();
        let Token::Number(digits) = self.peek() else { return Err(self.unexpected()) };
        let value = format!("{sign}{digits}").parse().map_err(|_| self.unexpected())?;
        self.next += 1;
        Ok(value)
    }

    /// Reads one or more items that are separated by commas.
    pub fn list<T>(&mut self, mut item: impl FnMut(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        let mut items = vec![item(self)?];
        while self.eat(",") {
            items.push(item(self)?);
        }
        Ok(items)
    }

    /// Applies a rule between parentheses.
    pub fn parenthesized<T>(&mut self, rule: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        self.expect("(")?;
        let parsed = rule(self)?;
        self.expect(")").map(|()| parsed)
    }

    /// Reads a [list](Parser::list) between parentheses.
    pub fn parenthesized_list<T>(
        &mut self,
        item: impl FnMut(&mut Self) -> Result<T>,
    ) -> Result<Vec<T>> {
        self.parenthesized(|parser| parser.list(item))
    }

    /// Reads names between parentheses, if a parenthesis follows.
    pub fn optional_names(&mut self) -> Result<Vec<String>> {
        if self.at("(") { self.parenthesized_list(Self::identifier) } else { Ok(Vec::new()) }
    }

    /// Consumes `TEMPORARY` in any of its spellings, if a name or keyword follows it.
    pub fn eat_temporary(&mut self) -> bool {
        let start = self.mark();
        self.eat_any(&["local", "global"]);
        let is_temporary = self.eat_any(&["temporary", "temp"]).is_some()
            && (self.at("table") || self.at_identifier());
        if !is_temporary {
            self.reset(start);
        }
        is_temporary
    }

    /// Returns whether the rule in progress is part of no subquery or later set operand.
    pub(super) fn is_outermost(&self) -> bool {
        self.depth == 1
    }

    /// Applies a rule that can recur, within the limits.
    pub(super) fn nested<T>(&mut self, rule: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        if self.depth >= self.statement.limits.nesting_max {
            return Err(self.too_deep());
        }
        let siblings = std::mem::take(&mut self.height);
        self.depth += 1;
        let parsed = rule(self);
        self.depth -= 1;
        self.grow()?;
        self.height = self.height.max(siblings);
        parsed
    }

    /// Records that a node is put on top of what the current rule has built.
    pub(super) fn grow(&mut self) -> Result<()> {
        self.height += 1;
        if self.height > self.statement.limits.operators_max {
            Err(self.too_deep())
        } else {
            Ok(())
        }
    }

    fn too_deep(&self) -> SqlError {
        self.position()
            .locate(SqlError::new(code::TOO_COMPLEX, "the statement is nested too deeply"))
    }
}
