//! The errors of readers and writers.

use crate::Decimal;
use kanjo_table::excerpt;

/// A fault and its place in a file.
pub type Problem<F = Fault> = kanjo_table::Problem<F>;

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
    /// The file is no table, or a row or cell of it cannot be read.
    #[error(transparent)]
    Table(#[from] kanjo_table::Fault),
    /// An XML file is not text in the named encoding, or that is unknown.
    #[error("the text is not valid {0}: save the file as UTF-8, and declare that")]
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
    /// A Zengin file goes on after its end record.
    #[error("it comes after the end record: remove it, or import each file by itself")]
    AfterEnd,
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
