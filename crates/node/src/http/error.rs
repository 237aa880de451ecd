//! The error responses for failed reads of the block log.

use crate::persist::blocks::HistoryError;
use axum::http::StatusCode;
pub(crate) use kanjo_http::ApiError;
use kanjo_store::log::ReadError;

impl From<HistoryError> for ApiError {
    fn from(error: HistoryError) -> Self {
        let (status, code) = match &error {
            HistoryError::Read(ReadError::ArchiveUnavailable { .. }) => {
                (StatusCode::SERVICE_UNAVAILABLE, "archive_unavailable")
            }
            HistoryError::Read(ReadError::Dropped { .. }) => (StatusCode::GONE, "dropped"),
            _ => {
                tracing::error!(%error, "cannot read history from the log");
                (StatusCode::INTERNAL_SERVER_ERROR, "damaged_data")
            }
        };
        Self::new(status, code, error.to_string())
    }
}
