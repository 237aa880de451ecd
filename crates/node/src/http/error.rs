//! The error responses for failed reads of the block log.

use crate::persist::blocks::HistoryError;
use axum::http::StatusCode;
pub(crate) use kanjo_http::ApiError;
use kanjo_replica::history::Absence;
use kanjo_store::log::ReadError;

impl From<HistoryError> for ApiError {
    fn from(error: HistoryError) -> Self {
        let (status, code) = match &error {
            HistoryError::Read(ReadError::ArchiveUnavailable { .. }) => {
                (StatusCode::SERVICE_UNAVAILABLE, "archive_unavailable")
            }
            HistoryError::Read(ReadError::Dropped { .. }) => (StatusCode::GONE, "dropped"),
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
