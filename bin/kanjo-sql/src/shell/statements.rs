//! Splits text into statements at the semicolons outside quotes and comments. Unlike the server's
//! lexer, it accepts incomplete and malformed text.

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

fn is_word(letter: char) -> bool {
    letter.is_alphanumeric() || letter == '_' || !letter.is_ascii()
}

/// Returns what follows the closing quote.
fn after_quoted(mut rest: &str, quote: char, has_escapes: bool) -> Option<&str> {
    loop {
        let at = rest.find(|letter| letter == quote || has_escapes && letter == '\\')?;
        let mut letters = rest.get(at..)?.chars();
        let is_quote = letters.next() == Some(quote);
        if is_quote && !letters.as_str().starts_with(quote) {
            return Some(letters.as_str());
        }
        letters.next();
        rest = letters.as_str();
    }
}

/// Returns what follows the end of a comment, which may contain others.
fn after_comment(mut rest: &str) -> Option<&str> {
    let mut depth = 1usize;
    while depth > 0 {
        rest = rest.get(rest.find(['/', '*'])?..)?;
        (depth, rest) = match (rest.strip_prefix("/*"), rest.strip_prefix("*/")) {
            (Some(rest), _) => (depth + 1, rest),
            (_, Some(rest)) => (depth - 1, rest),
            _ => (depth, rest.get(1..)?),
        };
    }
    Some(rest)
}

/// Returns what follows the first token, or `None` if there is none or it is not closed.
fn after_token(text: &str) -> Option<&str> {
    let mut letters = text.chars();
    let (first, rest) = (letters.next()?, letters.as_str());
    let tag = rest.trim_start_matches(is_word);
    match first {
        '-' if rest.starts_with('-') => Some(rest.trim_start_matches(|letter| letter != '\n')),
        '/' if rest.starts_with('*') => after_comment(rest.get(1..)?),
        '\'' | '"' => after_quoted(rest, first, false),
        'e' | 'E' if rest.starts_with('\'') => after_quoted(rest.get(1..)?, '\'', true),
        '$' if tag.starts_with('$') && !rest.starts_with(|it: char| it.is_ascii_digit()) => {
            let (delimiter, body) = text.split_at_checked(text.len() - tag.len() + 1)?;
            Some(body.split_once(delimiter)?.1)
        }
        _ if is_word(first) => Some(rest.trim_start_matches(|it| is_word(it) || it == '$')),
        _ => Some(rest),
    }
}

/// Splits a text into statements.
pub fn split(text: &str) -> Split {
    let (mut complete, mut start, mut rest, mut has_tokens) = (Vec::new(), text, text, false);
    while let Some(after) = after_token(rest) {
        if rest.starts_with(';') {
            let statement = start.get(..start.len() - rest.len()).filter(|_| has_tokens);
            complete.extend(statement.map(|statement| statement.trim().to_owned()));
            (start, has_tokens) = (after, false);
        } else {
            let is_comment = rest.starts_with("--") || rest.starts_with("/*");
            has_tokens |= !is_comment && !rest.starts_with(char::is_whitespace);
        }
        rest = after;
    }
    Split { complete, rest: start.to_owned(), has_partial: has_tokens || !rest.is_empty() }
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
        let nested = "SELECT $1, a$b$, $x$ $$; $x$, /* /* */ ; */ E'a''\\';', 'b\\'";
        assert_eq!(split(&format!("{nested}; SELECT 2")).all(), [nested, "SELECT 2"]);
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
