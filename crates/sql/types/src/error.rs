//! SQL errors with PostgreSQL's SQLSTATE codes.

use std::borrow::Cow;
use std::ops::{Deref, DerefMut};

/// The result of anything that SQL evaluates.
pub type Result<T, E = SqlError> = std::result::Result<T, E>;

/// The SQLSTATE codes that are used in many places.
#[allow(missing_docs, reason = "appendix A of the PostgreSQL manual describes them")]
pub mod code {
    pub const NOT_SUPPORTED: &str = "0A000";
    pub const PROTOCOL: &str = "08P01";
    pub const OUT_OF_RANGE: &str = "22003";
    pub const DIVISION_BY_ZERO: &str = "22012";
    pub const BAD_VALUE: &str = "22023";
    pub const BAD_TEXT: &str = "22P02";
    pub const IN_FAILED_TRANSACTION: &str = "25P02";
    pub const NOT_PERMITTED: &str = "42501";
    pub const SYNTAX: &str = "42601";
    pub const NO_COLUMN: &str = "42703";
    pub const NO_FUNCTION: &str = "42883";
    pub const NO_TABLE: &str = "42P01";
    pub const AMBIGUOUS: &str = "42702";
    pub const GROUPING: &str = "42803";
    pub const TYPE_MISMATCH: &str = "42804";
    pub const OUT_OF_MEMORY: &str = "53200";
    pub const TOO_MANY_CONNECTIONS: &str = "53300";
    pub const LIMIT_EXCEEDED: &str = "54000";
    pub const TOO_COMPLEX: &str = "54001";
    pub const OUTCOME_UNKNOWN: &str = "08007";
    pub const UNAVAILABLE: &str = "57P03";
    pub const CANCELED: &str = "57014";
    pub const IO: &str = "58030";
    pub const SNAPSHOT_TOO_OLD: &str = "72000";
    pub const INTERNAL: &str = "XX000";
}

/// An error from an SQL statement. It is boxed, because every evaluation returns a `Result`.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{} (SQLSTATE {})", .0.message, .0.code)]
pub struct SqlError(Box<ErrorFields>);

/// The fields of an [`SqlError`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ErrorFields {
    /// The SQLSTATE, as listed in appendix A of the PostgreSQL manual.
    pub code: Cow<'static, str>,
    /// The primary error message.
    pub message: String,
    /// Details, such as the offending values.
    pub detail: Option<String>,
    /// A suggestion for fixing the problem.
    pub hint: Option<String>,
    /// Where the error occurred, such as the line of a `COPY`.
    pub context: Option<String>,
    /// The position in the statement, in characters, starting at 1.
    pub position: Option<usize>,
    /// The table, and the constraint or column, of a constraint violation.
    pub subject: Option<ErrorSubject>,
}

/// The machine-readable fields that identify the object of an error.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ErrorSubject {
    /// The table's schema.
    pub schema: String,
    /// The table's name.
    pub table: String,
    /// The constraint's name.
    pub constraint: Option<String>,
    /// The column's name.
    pub column: Option<String>,
}

impl SqlError {
    /// Creates an error with an SQLSTATE and a message.
    pub fn new(code: impl Into<Cow<'static, str>>, message: impl Into<String>) -> Self {
        let (code, message) = (code.into(), message.into());
        Self(Box::new(ErrorFields { code, message, ..ErrorFields::default() }))
    }

    /// Creates a refusal (0A000). The message names the feature.
    pub fn not_supported(message: impl Into<String>) -> Self {
        Self::new(code::NOT_SUPPORTED, message)
    }

    /// Creates the error for a broken invariant (XX000), which fails only the statement.
    pub fn internal(message: impl Into<String>) -> Self {
        Self::new(code::INTERNAL, message)
    }

    /// Creates the error for a statement that was cancelled or timed out (57014).
    #[must_use]
    pub fn canceled(why: &str) -> Self {
        Self::new(code::CANCELED, format!("canceling statement due to {why}"))
    }

    /// Attaches the object that a write violated.
    #[must_use]
    pub fn subject(mut self, subject: ErrorSubject) -> Self {
        self.0.subject = Some(subject);
        self
    }

    /// Attaches details.
    #[must_use]
    pub fn detail(mut self, detail: impl Into<String>) -> Self {
        self.0.detail = Some(detail.into());
        self
    }

    /// Attaches a hint.
    #[must_use]
    pub fn hint(mut self, hint: impl Into<String>) -> Self {
        self.0.hint = Some(hint.into());
        self
    }

    /// Adds the hint for a feature that will not be added, if `applies` is set.
    #[must_use]
    pub fn frozen_if(self, applies: bool) -> Self {
        let hint = "The dialect is frozen: it has no procedural language, triggers or full-text \
            search. Keep such logic in the application, and run analysis in a real PostgreSQL, which \
            `kanjo mirror` fills.";
        if applies { self.hint(hint) } else { self }
    }

    /// Says where the error occurred.
    #[must_use]
    pub fn context(mut self, context: impl Into<String>) -> Self {
        self.0.context = Some(context.into());
        self
    }

    /// Sets the position in the statement.
    #[must_use]
    pub fn at(mut self, position: Option<usize>) -> Self {
        self.0.position = position;
        self
    }

    /// Returns the fields.
    #[must_use]
    pub fn into_fields(self) -> ErrorFields {
        *self.0
    }
}

impl Deref for SqlError {
    type Target = ErrorFields;

    fn deref(&self) -> &ErrorFields {
        &self.0
    }
}

impl DerefMut for SqlError {
    fn deref_mut(&mut self) -> &mut ErrorFields {
        &mut self.0
    }
}
