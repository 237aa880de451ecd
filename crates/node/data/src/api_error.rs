//! The error responses for failed reads.
//!
//! Rust allows these conversions only in the crate of the errors, not in that of the handlers.

use crate::persist::blocks::HistoryError;
use crate::query::accruals::AccrualError;
use crate::query::state_history::ScanError;
use axum::http::StatusCode;
use kanjo_http::ApiError;
use kanjo_replica::history::Absence;
use kanjo_store::index::IndexError;
use kanjo_store::log::ReadError;

impl From<HistoryError> for ApiError {
    fn from(error: HistoryError) -> Self {
        let (status, code) = match &error {
            HistoryError::Read(ReadError::ArchiveUnavailable { .. }) => {
                (StatusCode::SERVICE_UNAVAILABLE, "archive_unavailable")
            }
            HistoryError::Read(ReadError::Dropped { .. }) => (StatusCode::GONE, "dropped"),
            HistoryError::Behind(_) => (StatusCode::SERVICE_UNAVAILABLE, "index_behind"),
            HistoryError::Index(error) => return index_error(error),
            HistoryError::Absent(_, Absence::Lost) => (StatusCode::GONE, "block_lost"),
            HistoryError::Absent(_, Absence::Unreachable) => {
                (StatusCode::SERVICE_UNAVAILABLE, "block_unavailable")
            }
            _ => {
                tracing::error!(%error, "cannot read history from the log");
                (StatusCode::INTERNAL_SERVER_ERROR, "damaged_data")
            }
        };
        Self::new(status, code, error.to_string())
    }
}

impl From<ScanError> for ApiError {
    fn from(error: ScanError) -> Self {
        match error {
            ScanError::Cancelled => Self::stopped(),
            ScanError::History(error) => error.into(),
            ScanError::Index(error) => index_error(&error),
            ScanError::NotIndexedYet => still_indexing(),
            ScanError::NotIndexed(_) => Self::new(StatusCode::GONE, "dropped", error.to_string()),
        }
    }
}

impl From<AccrualError> for ApiError {
    fn from(error: AccrualError) -> Self {
        let code = match error {
            AccrualError::Scan(error) => return error.into(),
            AccrualError::TooLarge => "total_too_large",
            AccrualError::TooManyEntries => "too_many_entries",
        };
        Self::new(StatusCode::UNPROCESSABLE_ENTITY, code, error.to_string())
    }
}

/// Returns the response for an index that cannot be read.
pub fn index_error(error: &IndexError) -> ApiError {
    let status = StatusCode::INTERNAL_SERVER_ERROR;
    ApiError::new(status, "index_error", error.to_string())
}

/// Returns the response for a query that needs blocks which are not indexed yet.
pub fn still_indexing() -> ApiError {
    let message = "This node is still indexing old blocks. Try again, or ask another node.";
    ApiError::new(StatusCode::SERVICE_UNAVAILABLE, "index_behind", message)
}
