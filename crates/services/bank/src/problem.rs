//! The problem codes of the bank link.

use crate::journal::JournalError;
use axum::http::StatusCode;
use kanjo_http::{ApiError, Code};
use std::fmt::Display;

/// The result of a command or a query.
pub(crate) type Result<T> = std::result::Result<T, ApiError>;

/// Defines each code as a constant, and lists them all in `CODES`.
macro_rules! codes {
    ($($name:ident $status:literal $code:literal $meaning:literal)*) => {
        $(pub(crate) const $name: Code = Code($status, $code, $meaning);)*
        pub(crate) const CODES: &[Code] = &[$($name),*];
    };
}

codes! {
    FORBIDDEN 403 "forbidden" "The credential lacks a scope, or the person lacks the role."
    OWN_REQUEST 403 "own_request" "A maker cannot approve its own request."
    UNKNOWN_COMPANY 404 "unknown_company" "The person has no role at a company of this name."
    UNKNOWN_ACCOUNT 404 "unknown_account" "The company has no such deposit account."
    UNKNOWN_REQUEST 404 "unknown_request" "The person's companies have no such request."
    UNKNOWN_REPORT 404 "unknown_report" "There is no daily report of this date, or the request is not a file."
    WRONG_STATE 409 "wrong_state" "The request can no longer be approved or cancelled."
    INVALID_AMOUNT 422 "invalid_amount" "The amount is zero or too large, or has more decimal places than the token."
    INVALID_FILE 422 "invalid_file" "The file is refused as a whole. A dry run lists the faults by line."
    NO_MANDATE 422 "no_mandate" "The file is a direct debit, and the bank link has no mandate to take money from its payers."
    NO_COMPANY_KEY 422 "no_company_key" "The bank link does not hold the company's key, so it cannot spend from its wallets."
    CONFLICT 422 "idempotency_conflict" "The company has used this `Idempotency-Key` or `MsgId` for something else."
    UNWRITABLE 422 "unwritable" "The format cannot hold the statement, or the period has too many entries."
    REQUEST_LIMIT 429 "request_limit" "The company has too many items that are open or of the last 24 hours."
    LEDGER_UNAVAILABLE 503 "ledger_unavailable" "No node gave a usable answer."
    CORE_UNAVAILABLE 503 "core_unavailable" "The core banking system gave no usable answer."
    JOURNAL_UNAVAILABLE 503 "journal_unavailable" "The journal cannot be written. The request may be in it: repeat it after the restart."
}

pub(crate) fn problem(Code(status, code, _): Code, detail: impl Into<String>) -> ApiError {
    ApiError::new(StatusCode::from_u16(status).unwrap_or(StatusCode::BAD_REQUEST), code, detail)
}

/// Returns the problem with its general meaning as the detail.
pub(crate) fn plain(code: Code) -> ApiError {
    problem(code, code.2.replace('`', ""))
}

/// Logs the cause, which may name addresses and files that are not the client's concern.
pub(crate) fn unavailable(code: Code, cause: impl Display) -> ApiError {
    tracing::warn!(%cause, "{}", code.1);
    plain(code)
}

impl From<JournalError> for ApiError {
    fn from(error: JournalError) -> Self {
        unavailable(JOURNAL_UNAVAILABLE, error)
    }
}
