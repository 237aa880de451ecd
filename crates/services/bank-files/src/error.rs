//! The errors of readers and writers.

use crate::Decimal;

/// Maximum length of a quotation from a file, in characters.
const EXCERPT_CHARS_MAX: usize = 60;

/// Shortens text from a file and escapes its control characters, so that a message can quote it.
#[must_use]
pub fn excerpt(text: &str) -> String {
    text.chars().take(EXCERPT_CHARS_MAX).collect::<String>().escape_debug().to_string()
}

/// A fault and its place in a file.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {fault}")]
pub struct Problem<F = Fault> {
    /// The one-based line, or the record of a fixed-width file.
    pub line: usize,
    /// What is wrong.
    pub fault: F,
}

impl From<Problem> for Vec<Problem> {
    fn from(problem: Problem) -> Self {
        vec![problem]
    }
}

/// Collects all values, or else the problems of all results.
pub(crate) fn collect_all<T>(
    results: impl IntoIterator<Item = Result<T, impl Into<Vec<Problem>>>>,
) -> Result<Vec<T>, Vec<Problem>> {
    let (mut values, mut problems) = (Vec::new(), Vec::new());
    for result in results {
        match result {
            Ok(value) => values.push(value),
            Err(more) => problems.extend(more.into()),
        }
    }
    if problems.is_empty() { Ok(values) } else { Err(problems) }
}

/// The reason a file, or a payment in it, cannot be read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Fault {
    /// The file exceeds this limit, of these units.
    #[error("the file has more than {0} {1}: split it")]
    Limit(usize, &'static str),
    /// The bytes are not text in the named encoding.
    #[error("the text is not valid {0}: save the file as UTF-8")]
    Encoding(String),
    /// The file is not well-formed in the named syntax.
    #[error("malformed {0}: {1}")]
    Syntax(&'static str, String),
    /// The file has a document type declaration, which could define entities.
    #[error("a DOCTYPE is not allowed in a payment file: remove it")]
    DocumentType,
    /// The file holds another kind of message.
    #[error("expected {expected}, but found {found}")]
    MessageType {
        /// The kinds that are read.
        expected: &'static str,
        /// What the file holds.
        found: String,
    },
    /// A header follows its message, and could be taken for that of the next one, or has lost it.
    #[error("no message follows this AppHdr: put each header before its Document")]
    LoneHeader,
    /// The file holds no payment.
    #[error("there are no payments")]
    Empty,
    /// A required field is absent or empty.
    #[error("it has no {0}")]
    Missing(String),
    /// A field that can occur once is repeated.
    #[error("{0} occurs more than once")]
    Repeated(String),
    /// A field's text is not of the required form.
    #[error("{field} is '{text}', but must be {expected}")]
    Value {
        /// The field.
        field: String,
        /// Its text.
        text: String,
        /// The required form.
        expected: &'static str,
    },
    /// Two fields state different values for the same thing.
    #[error("it states two values for the {0}: {1} and {2}")]
    Contradiction(&'static str, String, String),
    /// The stated number of payments, first, is not the actual one.
    #[error("the stated count of payments is {0}, but there are {1}")]
    Count(u64, usize),
    /// The named control total, first, is not the sum of the payments.
    #[error("the stated sum ({0}) is {1}, but the payments add up to {2}")]
    Sum(&'static str, Decimal, Decimal),
    /// The separator in an amount can be a decimal mark or a thousands separator.
    #[error("the amount {0} is ambiguous: write it without a thousands separator or extra zeros")]
    AmbiguousAmount(String),
    /// A CSV column is unknown, and could change the meaning of a payment.
    #[error(
        "the column '{0}' is unknown: the columns are to, amount and reference, and optionally \
         from, currency, date and note"
    )]
    UnknownColumn(String),
    /// The cells of a CSV row do not match the header.
    #[error("its cells do not match the header's columns: put a value with a separator in quotes")]
    Cells,
    /// A row of an export is marked as settled.
    #[error("it is marked as settled: remove the row")]
    Settled,
    /// The message only announces a payment, whose money moves with a separate cover payment.
    #[error(
        "its settlement method is COVE, so no money moves between its agents: import the pacs.009 \
         that covers it"
    )]
    Cover,
    /// A Zengin file is in EBCDIC, or says that it is.
    #[error("the character code is EBCDIC: export the file in JIS (Shift_JIS), with the code 0")]
    Ebcdic,
    /// A Zengin file collects money from the accounts of others.
    #[error(
        "it is a direct debit (type 91), and there is no mandate to take money from the payers: \
         send them payment requests"
    )]
    DirectDebit,
}

impl Fault {
    pub(crate) fn at(self, line: usize) -> Problem {
        Problem { line, fault: self }
    }

    pub(crate) fn value(field: &str, text: &str, expected: &'static str) -> Self {
        Self::Value { field: field.to_owned(), text: excerpt(text), expected }
    }
}

/// The reason a valid file cannot be written.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum WriteError {
    /// The format cannot hold a value.
    #[error("the {what} {value} cannot be written: the format allows only {allowed}")]
    Value {
        /// The kind of value.
        what: &'static str,
        /// The value.
        value: String,
        /// What the format can hold.
        allowed: &'static str,
    },
    /// The format requires at least one payment.
    #[error("there is nothing to write: the message needs at least one payment")]
    Empty,
    /// The statement is one page of several.
    #[error("the statement is incomplete: join all its pages first")]
    Incomplete,
}

impl WriteError {
    pub(crate) fn value(what: &'static str, value: impl ToString, allowed: &'static str) -> Self {
        Self::Value { what, value: excerpt(&value.to_string()), allowed }
    }
}
