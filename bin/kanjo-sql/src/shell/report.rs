//! Statement errors, formatted as text or JSON.

use super::output::sanitize;
use kanjo_cli_kit::output::text::{note, red};
use serde_json::{Value, json};
use tokio_postgres::error::{DbError, ErrorPosition};
use unicode_width::UnicodeWidthStr as _;

/// Maximum number of characters of context shown on each side of an error's position.
const CONTEXT_CHARS_MAX: usize = 60;

/// A statement's error, with the fields of a PostgreSQL error response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ErrorReport {
    /// SQLSTATE.
    pub code: String,
    /// Primary error message.
    pub message: String,
    /// Additional detail.
    pub detail: Option<String>,
    /// Suggested remedy.
    pub hint: Option<String>,
    /// Position in the statement, in characters, starting at 1.
    pub position: Option<usize>,
}

impl ErrorReport {
    /// Creates an error without a position.
    pub fn new(code: &str, message: impl std::fmt::Display, hint: Option<&str>) -> Self {
        let (message, hint) = (message.to_string(), hint.map(str::to_owned));
        Self { code: code.to_owned(), message, detail: None, hint, position: None }
    }

    /// Converts a server error response or a connection error.
    pub fn of(error: &tokio_postgres::Error) -> Self {
        if let Some(answered) = error.as_db_error() {
            return Self::from_db_error(answered);
        }
        let cause = std::error::Error::source(error).map(|cause| format!(": {cause}"));
        let message = format!("{error}{}", cause.unwrap_or_default());
        if error.is_closed() || message.contains("communicating") {
            return Self::new(
                "08006",
                format!("the connection was lost ({message})"),
                Some(
                    "the SQL server stopped, perhaps at its memory limit, and normally restarts by \
                     itself; every acknowledged transaction is safe",
                ),
            );
        }
        Self::new("08P01", message, None)
    }

    fn from_db_error(error: &DbError) -> Self {
        let position = match error.position() {
            Some(ErrorPosition::Original(position)) => usize::try_from(*position).ok(),
            _ => None,
        };
        Self {
            code: error.code().code().to_owned(),
            message: error.message().to_owned(),
            detail: error.detail().map(str::to_owned),
            hint: error.hint().map(str::to_owned),
            position,
        }
    }

    /// Prints the error to standard error, marking its position in `statement`.
    pub fn print(&self, statement: &str) {
        note(&format!("{} {}: {}", red("ERROR"), self.code, sanitize(&self.message)));
        if let Some((number, line, before)) = self.locate(statement) {
            let head = format!("LINE {number}: ");
            note(&format!("{head}{line}"));
            note(&format!("{}^", " ".repeat(head.width() + before)));
        }
        for (head, text) in [("DETAIL", &self.detail), ("HINT", &self.hint)] {
            if let Some(text) = text {
                note(&format!("{head}: {}", sanitize(text)));
            }
        }
    }

    /// Returns the error's line number, an excerpt of that line, and the display width of the
    /// excerpt before the error's position.
    fn locate(&self, statement: &str) -> Option<(usize, String, usize)> {
        let mut left = self.position?.checked_sub(1)?;
        for (number, line) in (1..).zip(statement.split('\n')) {
            let length = line.chars().count();
            if left > length {
                left -= length + 1;
                continue;
            }
            let from = left.saturating_sub(CONTEXT_CHARS_MAX);
            let mut before: String = line.chars().skip(from).take(left - from).collect();
            let mut after: String = line.chars().skip(left).take(CONTEXT_CHARS_MAX).collect();
            if from > 0 {
                before.insert(0, '…');
            }
            if left + CONTEXT_CHARS_MAX < length {
                after.push('…');
            }
            let (before, after) = (sanitize(&before), sanitize(&after));
            let width = before.width();
            return Some((number, format!("{before}{after}"), width));
        }
        None
    }

    /// Returns the error as JSON.
    pub fn json(&self) -> Value {
        json!({ "error": {
            "code": self.code, "message": self.message, "detail": self.detail, "hint": self.hint,
            "position": self.position,
        }})
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(position: usize) -> ErrorReport {
        ErrorReport { position: Some(position), ..ErrorReport::new("42601", "wrong", None) }
    }

    #[test]
    fn the_position_is_located_in_its_line() {
        let statement = "SELECT 'é',\n  nothing\nFROM x";
        assert_eq!(at(15).locate(statement), Some((2, "  nothing".to_owned(), 2)));
        assert_eq!(at(1).locate(statement), Some((1, "SELECT 'é',".to_owned(), 0)));
        assert_eq!(at(200).locate(statement), None);
        assert_eq!(at(0).locate(statement), None);
    }

    #[test]
    fn a_long_line_is_shown_as_an_excerpt() {
        let statement = format!("SELECT {} nothing {}", "x, ".repeat(100), ", y".repeat(100));
        let (number, line, before) = at(309).locate(&statement).expect("a place");
        assert_eq!((number, before), (1, 61));
        assert!(line.starts_with('…') && line.ends_with('…'), "{line}");
        assert!(line.chars().skip(before).collect::<String>().starts_with("nothing"), "{line}");
    }
}
