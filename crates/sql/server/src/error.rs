//! SQL errors, and their derivation from the errors of the store and the log.

use kanjo_mvcc::{LogError, SnapshotError};
pub(crate) use kanjo_sql_types::{Result, SqlError, code};

/// The hint for a statement that exceeds a limit on memory, time or rows.
pub const MIRROR_HINT: &str =
    "run large reports in a PostgreSQL that mirrors the ledger: see 'kanjo mirror --help'";

/// An error of another crate that has an SQLSTATE.
pub(crate) trait IntoSqlError {
    fn into_sql_error(self) -> SqlError;
}

impl IntoSqlError for SnapshotError {
    fn into_sql_error(self) -> SqlError {
        let error = |code| SqlError::new(code, self.to_string());
        match self {
            Self::TooMany(_) => error(code::TOO_MANY_CONNECTIONS),
            Self::IndexMemory(_) => error(code::OUT_OF_MEMORY).hint(MIRROR_HINT),
            Self::Expired(_) => error(code::SNAPSHOT_TOO_OLD).hint(MIRROR_HINT),
        }
    }
}

impl IntoSqlError for LogError {
    fn into_sql_error(self) -> SqlError {
        match self {
            Self::Unavailable(_) => SqlError::new(code::UNAVAILABLE, self.to_string())
                .hint("SQL never serves rows that may be stale; try again when the node is back"),
            Self::Pruned(message) | Self::Read(message) => SqlError::new(code::IO, message),
        }
    }
}

/// Converts the error of a result, as in `snapshot.get(table, &key).sql()?`.
pub(crate) trait SqlResultExt<T> {
    fn sql(self) -> Result<T>;
}

impl<T, E: IntoSqlError> SqlResultExt<T> for Result<T, E> {
    fn sql(self) -> Result<T> {
        self.map_err(IntoSqlError::into_sql_error)
    }
}
