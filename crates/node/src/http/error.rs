//! API errors: an HTTP status, a stable code, a message and the offending field.

use crate::persist::blocks::HistoryError;
use axum::Json;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use kanjo_api::ErrorBody;
use kanjo_limits::LimitError;
use kanjo_store::log::ReadError;
use kanjo_types::outcome::Refusal;
use kanjo_types::transaction::RefusalError;

/// An error response.
#[derive(Debug)]
pub(crate) struct ApiError {
    status: StatusCode,
    body: ErrorBody,
    is_withheld: bool,
    /// The value of `Retry-After`, for the statuses that have it.
    retry_after_s: u64,
}

impl ApiError {
    pub(crate) fn new(status: StatusCode, code: &str, message: impl Into<String>) -> Self {
        let body = ErrorBody { code: code.to_owned(), message: message.into(), field: None };
        Self { status, body, is_withheld: false, retry_after_s: 1 }
    }

    pub(crate) fn field(mut self, field: impl Into<String>) -> Self {
        self.body.field = Some(field.into());
        self
    }

    /// Marks the error as due to a missing right, for the audit log. The client sees no difference.
    pub(crate) fn withheld(self) -> Self {
        Self { is_withheld: true, ..self }
    }

    pub(crate) fn bad_request(message: impl Into<String>, field: &str) -> Self {
        Self::new(StatusCode::BAD_REQUEST, "bad_request", message).field(field)
    }

    pub(crate) fn not_found(code: &str, message: impl Into<String>, field: &str) -> Self {
        Self::new(StatusCode::NOT_FOUND, code, message).field(field)
    }

    /// Returns the error for a request that was in flight when the node stopped.
    pub(crate) fn stopped() -> Self {
        let message = "The node stopped before the outcome was final. In-flight transactions may or may \
            not be recorded: look them up by id, or send the same bytes again.";
        Self::new(StatusCode::SERVICE_UNAVAILABLE, "outcome_unknown", message)
    }

    /// Returns the error for a request that was in flight when the node lost leadership.
    pub(crate) fn leadership_lost() -> Self {
        let message = "The node is no longer the leader. In-flight transactions may or may not be \
            recorded: look them up by id, or send the same bytes again.";
        Self::new(StatusCode::SERVICE_UNAVAILABLE, "outcome_unknown", message)
    }
}

/// Returns the HTTP status of a refusal.
pub(crate) fn status_of(refusal: Refusal) -> StatusCode {
    match refusal {
        Refusal::TooLarge => StatusCode::PAYLOAD_TOO_LARGE,
        Refusal::AlreadyUsed => StatusCode::CONFLICT,
        Refusal::UnknownAuthor | Refusal::BadSignature => StatusCode::FORBIDDEN,
        Refusal::Overloaded => StatusCode::TOO_MANY_REQUESTS,
        Refusal::StorageFull => StatusCode::INSUFFICIENT_STORAGE,
        Refusal::Stopping | Refusal::NoLeader => StatusCode::SERVICE_UNAVAILABLE,
        _ => StatusCode::UNPROCESSABLE_ENTITY,
    }
}

impl From<RefusalError> for ApiError {
    fn from(refused: RefusalError) -> Self {
        let refusal = refused.refusal;
        Self::new(status_of(refusal), refusal.code(), refusal.message()).field(refused.field)
    }
}

impl From<LimitError> for ApiError {
    fn from(error: LimitError) -> Self {
        let (status, body, retry_after_s) = kanjo_gateway::describe_limit(error);
        Self { status, body, is_withheld: false, retry_after_s }
    }
}

impl From<HistoryError> for ApiError {
    fn from(error: HistoryError) -> Self {
        match &error {
            HistoryError::Read(ReadError::ArchiveUnavailable { .. }) => {
                return Self::new(
                    StatusCode::SERVICE_UNAVAILABLE,
                    "archive_unavailable",
                    error.to_string(),
                );
            }
            HistoryError::Read(ReadError::Dropped { .. }) => {
                return Self::new(StatusCode::GONE, "dropped", error.to_string());
            }
            _ => {}
        }
        tracing::error!(%error, "cannot read history from the log");
        Self::new(StatusCode::INTERNAL_SERVER_ERROR, "damaged_data", error.to_string())
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        let retry = matches!(
            self.status,
            StatusCode::TOO_MANY_REQUESTS
                | StatusCode::SERVICE_UNAVAILABLE
                | StatusCode::INSUFFICIENT_STORAGE
        );
        let mut response = (self.status, Json(self.body)).into_response();
        if self.is_withheld {
            response.extensions_mut().insert(kanjo_gateway::Withheld);
        }
        if retry {
            response.headers_mut().insert(header::RETRY_AFTER, self.retry_after_s.into());
        }
        response
    }
}
