//! Error responses: an RFC 9457 problem and the headers that its status requires.

use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use kanjo_api::{ErrorBody, PROBLEM_MEDIA_TYPE};
use kanjo_auth::Denial;
use kanjo_limits::LimitError;
use kanjo_types::outcome::Refusal;
use kanjo_types::quota::retry_wait_s;
use kanjo_types::transaction::RefusalError;
use std::num::NonZeroU64;

/// A response extension: the handler refused the request, or answered as if something did not
/// exist, for lack of a right. The refusal is written to the audit log.
#[derive(Debug, Clone, Copy)]
pub struct Withheld;

/// An error response.
#[derive(Debug, Clone)]
pub struct ApiError {
    /// The problem, which also holds the status.
    pub body: ErrorBody,
    is_withheld: bool,
    /// The value of `Retry-After`, if a wait is known. [`RETRY_STATUSES`] otherwise have 1.
    retry_after_s: Option<NonZeroU64>,
}

impl ApiError {
    /// Creates an error with a stable `code`, and a `detail` that says what was wrong.
    pub fn new(status: StatusCode, code: &str, detail: impl Into<String>) -> Self {
        ErrorBody::new(status.as_u16(), code, detail).into()
    }

    /// Names the parameter, header or JSON field at fault.
    #[must_use]
    pub fn field(self, field: impl Into<String>) -> Self {
        Self { body: self.body.with_field(field), ..self }
    }

    /// Marks the error as due to a missing right, for the audit log. The client sees no difference.
    #[must_use]
    pub fn withheld(self) -> Self {
        Self { is_withheld: true, ..self }
    }

    /// Sets the value of `Retry-After`, in seconds.
    #[must_use]
    pub fn retry_after(self, retry_after_s: u64) -> Self {
        Self { retry_after_s: NonZeroU64::new(retry_after_s), ..self }
    }

    /// Returns a 400 for an invalid `field`.
    pub fn bad_request(detail: impl Into<String>, field: &str) -> Self {
        Self::new(StatusCode::BAD_REQUEST, "bad_request", detail).field(field)
    }

    /// Returns a 404 for the item that `field` names.
    pub fn not_found(code: &str, detail: impl Into<String>, field: &str) -> Self {
        Self::new(StatusCode::NOT_FOUND, code, detail).field(field)
    }

    /// Returns the error for a request that was in flight when the node stopped.
    #[must_use]
    pub fn stopped() -> Self {
        let detail = "The node stopped before the outcome was final. In-flight transactions may or may \
            not be recorded: look them up by id, or send the same bytes again.";
        Self::new(StatusCode::SERVICE_UNAVAILABLE, "outcome_unknown", detail)
    }
}

impl From<ErrorBody> for ApiError {
    fn from(body: ErrorBody) -> Self {
        let is_budget = [Refusal::LogBudgetExceeded, Refusal::GrowthBudgetExceeded]
            .iter()
            .any(|refusal| refusal.code() == body.code);
        let wait_s = body.field.as_deref().filter(|_| is_budget).and_then(retry_wait_s);
        Self { body, is_withheld: false, retry_after_s: wait_s.and_then(NonZeroU64::new) }
    }
}

impl From<RefusalError> for ApiError {
    fn from(refused: RefusalError) -> Self {
        ErrorBody::from(refused).into()
    }
}

impl From<Denial> for ApiError {
    fn from(denial: Denial) -> Self {
        let (status, code, field) = denial.describe();
        Self::new(status, code, denial.to_string()).field(field)
    }
}

impl From<LimitError> for ApiError {
    fn from(error: LimitError) -> Self {
        let too_many = StatusCode::TOO_MANY_REQUESTS;
        let (status, code, limit, wait_s) = match error {
            LimitError::Client { limit, wait } => (too_many, "rate_limited", limit, wait.as_secs()),
            LimitError::Server { limit } => (too_many, Refusal::Overloaded.code(), limit, 1),
            LimitError::TooLarge { limit } => {
                (StatusCode::PAYLOAD_TOO_LARGE, Refusal::TooLarge.code(), limit, 1)
            }
        };
        let problem = Self::new(status, code, error.to_string()).field(limit);
        if status == too_many { problem.retry_after(wait_s.max(1)) } else { problem }
    }
}

/// The statuses whose responses have a `Retry-After` header.
pub(crate) const RETRY_STATUSES: [u16; 3] = [429, 503, 507];

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        let status =
            StatusCode::from_u16(self.body.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        let media_type = [(header::CONTENT_TYPE, HeaderValue::from_static(PROBLEM_MEDIA_TYPE))];
        let mut response = (status, media_type, axum::Json(self.body)).into_response();
        if self.is_withheld {
            response.extensions_mut().insert(Withheld);
        }
        let headers = response.headers_mut();
        let default_s = RETRY_STATUSES.contains(&status.as_u16()).then_some(1);
        if let Some(wait_s) = self.retry_after_s.map(u64::from).or(default_s) {
            headers.insert(header::RETRY_AFTER, wait_s.into());
        }
        if status == StatusCode::UNAUTHORIZED {
            headers.insert(header::WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
        }
        response
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn a_problem_has_the_headers_that_its_status_requires() {
        let wait = Duration::from_millis(300);
        let limited = ApiError::from(LimitError::Client { limit: "reads", wait }).into_response();
        assert_eq!(limited.status(), 429);
        assert_eq!(limited.headers()["content-type"], "application/problem+json");
        assert_eq!(limited.headers()["retry-after"], "1");

        let anonymous = ApiError::new(StatusCode::UNAUTHORIZED, "code", "").into_response();
        assert_eq!(anonymous.headers()["www-authenticate"], "Bearer");
        assert!(!anonymous.headers().contains_key("retry-after"));
    }
}
