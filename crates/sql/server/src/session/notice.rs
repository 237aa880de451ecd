//! Notices: messages for the client that do not fail the statement.

use super::Session;
use crate::error::SqlError;

/// Maximum number of notices per statement. Further ones are dropped.
const NOTICES_MAX: usize = 1_000;

/// The severity of a message, in the order of `client_min_messages`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Severity {
    Notice,
    Warning,
    Error,
    Fatal,
}

impl Severity {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Notice => "NOTICE",
            Self::Warning => "WARNING",
            Self::Error => "ERROR",
            Self::Fatal => "FATAL",
        }
    }
}

impl Session {
    /// Queues a notice, unless `client_min_messages` suppresses it.
    pub(crate) fn notify(&self, severity: Severity, notice: SqlError) {
        let mut notices = self.notices.lock();
        if severity >= self.settings().severity_min && notices.len() < NOTICES_MAX {
            notices.push((severity, notice));
        }
    }

    /// Removes and returns the queued notices.
    pub(crate) fn take_notices(&self) -> Vec<(Severity, SqlError)> {
        std::mem::take(&mut self.notices.lock())
    }
}
