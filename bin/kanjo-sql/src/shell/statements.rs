//! Splits text into statements at semicolons, using the PostgreSQL tokenizer to skip quotes and
//! comments.

use sqlparser::dialect::PostgreSqlDialect;
use sqlparser::tokenizer::{Location, Token, TokenWithSpan, Tokenizer};

/// The statements found in a text.
#[derive(Debug, PartialEq, Eq)]
pub struct Split {
    /// The statements that end with a semicolon, without the semicolon.
    pub complete: Vec<String>,
    /// The remaining text: an unterminated statement, or only whitespace and comments.
    pub rest: String,
    /// Whether `rest` contains an unterminated statement.
    pub has_partial: bool,
}

impl Split {
    /// Returns all statements, including a final unterminated one.
    pub fn all(self) -> Vec<String> {
        let last = self.has_partial.then(|| self.rest.trim().to_owned());
        self.complete.into_iter().chain(last).collect()
    }
}

/// Converts the tokenizer's line and column locations to byte offsets, in a single pass.
struct Cursor<'a> {
    rest: std::str::CharIndices<'a>,
    line: u64,
    column: u64,
    end: usize,
}

impl<'a> Cursor<'a> {
    fn new(text: &'a str) -> Self {
        Self { rest: text.char_indices(), line: 1, column: 1, end: text.len() }
    }

    /// Returns the byte offset of `location`, which must not precede the previous one.
    fn offset(&mut self, location: Location) -> usize {
        while (self.line, self.column) < (location.line, location.column) {
            match self.rest.next() {
                Some((_, '\n')) => (self.line, self.column) = (self.line + 1, 1),
                Some(_) => self.column += 1,
                None => break,
            }
        }
        self.rest.clone().next().map_or(self.end, |(at, _)| at)
    }
}

/// Splits a text into statements.
pub fn split(text: &str) -> Split {
    let mut tokens: Vec<TokenWithSpan> = Vec::new();
    let dialect = PostgreSqlDialect {};
    let read = Tokenizer::new(&dialect, text).tokenize_with_location_into_buf(&mut tokens);
    let (mut complete, mut from, mut has_tokens) = (Vec::new(), 0, false);
    let mut cursor = Cursor::new(text);
    for token in &tokens {
        match token.token {
            Token::SemiColon => {
                let at = cursor.offset(token.span.start);
                let statement = text.get(from..at).unwrap_or_default().trim();
                if has_tokens {
                    complete.push(statement.to_owned());
                }
                (from, has_tokens) = (at + 1, false);
            }
            Token::Whitespace(_) => {}
            _ => has_tokens = true,
        }
    }
    let rest = text.get(from..).unwrap_or_default();
    let Err(error) = read else {
        return Split { complete, rest: rest.to_owned(), has_partial: has_tokens };
    };
    // An open quote or comment may continue on the next line. Leave other tokenizer errors for the
    // server to report.
    let may_continue = error.message.contains("Unterminated") || error.message.contains("EOF");
    if !may_continue && rest.trim_end().ends_with(';') {
        complete.push(rest.trim().to_owned());
        return Split { complete, rest: String::new(), has_partial: false };
    }
    Split { complete, rest: rest.to_owned(), has_partial: true }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn semicolons_in_quotes_and_comments_do_not_split() {
        let text = "SELECT 1; select ';' -- no; end\n, $$a;b$$, \"c;d\" /* ; */;\n ; \
            SELECT 'ä;', E'\\';';";
        let found = split(text);
        assert_eq!(
            found.complete,
            [
                "SELECT 1",
                "select ';' -- no; end\n, $$a;b$$, \"c;d\" /* ; */",
                "SELECT 'ä;', E'\\';'",
            ]
        );
        assert!(!found.has_partial, "{found:?}");
    }

    #[test]
    fn unterminated_statements_are_partial() {
        for open in ["SELECT 1", "SELECT 'a;", "SELECT $$ ;", "/* ;", "SELECT \"a;", "SELECT 1; x"]
        {
            assert!(split(open).has_partial, "{open}");
        }
        for nothing in ["", "  \n", "-- only this", "/* and this */", "SELECT 1; -- done"] {
            assert!(!split(nothing).has_partial, "{nothing}");
        }
        assert_eq!(split("SELECT 1; SELECT 2").all(), ["SELECT 1", "SELECT 2"]);
    }
}
