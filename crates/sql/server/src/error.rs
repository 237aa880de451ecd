//! SQL errors, and their derivation from the errors of the store and the log.

use kanjo_mvcc::{LogError, SnapshotError, StoreError};
pub(crate) use kanjo_sql_types::{Result, SqlError, code};

/// The hint for a statement that exceeds a limit on memory, time or rows.
pub(crate) const MIRROR_HINT: &str =
    "run large reports in a PostgreSQL that mirrors the ledger: see 'kanjo mirror --help'";

/// An error of another crate that has an SQLSTATE.
pub(crate) trait IntoSqlError {
    fn into_sql_error(self) -> SqlError;
}

impl IntoSqlError for SnapshotError {
    fn into_sql_error(self) -> SqlError {
        let message = self.to_string();
        let error = |code| SqlError::new(code, message);
        match self {
            Self::TooMany(_) => error(code::TOO_MANY_CONNECTIONS),
            Self::Store(cause) => cause.into_sql_error(),
            Self::Expired(_) => error(code::SNAPSHOT_TOO_OLD).hint(MIRROR_HINT),
        }
    }
}

impl IntoSqlError for StoreError {
    fn into_sql_error(self) -> SqlError {
        SqlError::new(code::IO, self.to_string()).hint(match self {
            Self::Damaged(_) => "the server restarts and copies the rows again; try again then",
            Self::Unavailable(_) => "check the disk of the server's data directory",
        })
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
