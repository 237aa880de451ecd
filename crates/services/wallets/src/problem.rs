//! The problem codes of the Wallets Manager, and the translation of other errors into them.

use crate::shared::SharingError;
use axum::http::StatusCode;
use kanjo_client::Optional as _;
use kanjo_client::{ClientError, ProveError};
use kanjo_custody::CustodyError;
use kanjo_http::{ApiError, Code};
use kanjo_types::outcome::Refusal;
use kanjo_types::transaction::RefusalError;
use kanjo_types::{ResultCode, TransactionId, UserId};
use std::fmt::Display;

/// The result of a handler.
pub(crate) type Result<T> = std::result::Result<T, ApiError>;

/// The code of an error after which the ledger cannot be asked anything else either.
pub(crate) const LEDGER_UNAVAILABLE: &str = "ledger_unavailable";

/// The code of an error after which money may have moved.
pub(crate) const OUTCOME_UNKNOWN: &str = "outcome_unknown";

/// Maximum length of a value that an error repeats. No id is longer.
const VALUE_CHARS_MAX: usize = 128;

/// The codes that other servers do not have, or have with another meaning.
#[rustfmt::skip]
pub(crate) const CODES: &[Code] = &[
    Code(403, "signing_limit", "The operator's limits for this client do not allow the amount or the token."),
    Code(404, "unknown_customer", "This manager has no customer with this id or external id."),
    Code(404, "unknown_wallet", "The wallet does not exist."),
    Code(404, "unknown_token", "The token does not exist."),
    Code(404, "unknown_payment", "No such payment concerns this manager."),
    Code(404, "unknown_hold", "This manager has placed no such hold."),
    Code(404, "unknown_schedule", "No such schedule concerns this manager."),
    Code(404, "unknown_payment_request", "The payment request does not exist."),
    Code(404, "unknown_transaction", "No final block has such a transaction of this manager."),
    Code(404, "unknown_split", "No such split concerns this manager."),
    Code(404, "unknown_action", "No such freeze or chargeback concerns this manager."),
    Code(404, "unknown_webhook", "The manager has no webhook with this name."),
    Code(404, "unknown_credential", "No credential has this name."),
    Code(404, "unknown_parked_event", "The webhook has not parked this event."),
    Code(409, "ledger_restored", "A restore has lost the block of `after`. Undo the events after `resume_after`, and continue from there."),
    Code(409, "webhook_exists", "A webhook has this name already."),
    Code(409, "webhook_deployed", "The webhook's files are links that a deployment maintains, such as those of a Kubernetes Secret."),
    Code(410, "dropped", "The answer may be in blocks that the ledger has pruned."),
    Code(422, "invalid_amount", "The amount has more decimal places than the token, or is too large."),
    Code(422, "too_many_payers", "A batch, or the refund of a split, takes money from more than 15 customers."),
    Code(422, "too_many_webhooks", "A manager has at most 16 webhooks."),
    Code(422, "payment_returned", "The external id belongs to a payment that the payee's ledger has sent back. Use a new one."),
    Code(422, "too_many_secrets", "A webhook has at most four secrets."),
    Code(422, "name_not_attested", "The manager may not attest names: no operator has given it a quota of users."),
    Code(422, "idempotency_conflict", "The client has used this `Idempotency-Key` for another request, which `duplicate_of` names."),
    Code(503, OUTCOME_UNKNOWN, "Money may have moved. Repeat with the same `Idempotency-Key`, or look up `transaction_id`."),
    Code(503, LEDGER_UNAVAILABLE, "No node gave a usable answer. This request had no effect, but an earlier one with its key may have."),
    Code(503, "invalid_proof", "A node's answer contradicts the genesis. Nothing was signed."),
    Code(503, "webhook_unavailable", "The files of the webhook are unusable."),
    Code(503, "settings_not_shared", "The nodes do not have the change. `detail` says whether it holds at this process."),
    Code(503, "signing_unavailable", "The PKCS#11 token, the limits or the random number generator failed. Nothing was signed."),
];

/// The code of an error that no client gets: the request is repeated on a thread that may block.
pub(crate) const WOULD_WAIT: &str = "would_wait";

pub(crate) fn would_wait() -> ApiError {
    ApiError::new(StatusCode::SERVICE_UNAVAILABLE, WOULD_WAIT, "")
}

/// Returns another error that no client gets: the request is repeated on the ledger of its payer.
pub(crate) fn elsewhere() -> ApiError {
    ApiError::new(StatusCode::SERVICE_UNAVAILABLE, "elsewhere", "")
}

pub(crate) fn bad_cursor() -> ApiError {
    ApiError::bad_request("Pass the cursor that a page has given.", "cursor")
}

/// Returns the problem for a transaction whose payments have all come back from other ledgers.
pub(crate) fn returned(id: TransactionId, reason: ResultCode) -> ApiError {
    let detail = format!("{} The payer has the money and the fee back.", reason.message());
    let problem = ApiError::new(StatusCode::UNPROCESSABLE_ENTITY, reason.code(), detail);
    problem.body.with_transaction(id).into()
}

pub(crate) fn unavailable(code: &str, cause: impl Display, detail: &str) -> ApiError {
    // The cause may name addresses and files that are not the client's concern.
    tracing::warn!(%cause, "{code}");
    ApiError::new(StatusCode::SERVICE_UNAVAILABLE, code, detail)
}

pub(crate) fn ledger_unavailable(cause: impl Display) -> ApiError {
    let detail = "The manager cannot use the ledger; its log has the reason. Repeat the request \
        later, with the same Idempotency-Key.";
    unavailable(LEDGER_UNAVAILABLE, cause, detail)
}

pub(crate) fn signing_unavailable(cause: impl Display) -> ApiError {
    unavailable("signing_unavailable", cause, "The manager cannot sign; its log has the reason.")
}

/// Returns the error for a user whose key on the ledger this process cannot sign with.
pub(crate) fn key_missing(user: UserId) -> ApiError {
    signing_unavailable(format_args!(
        "this process lacks the key of {user}; if the manager's key was rotated, run the same \
         'kanjo wallets-manager rotate-key' in this copy of the directory"
    ))
}

pub(crate) fn outcome_unknown(id: TransactionId, cause: impl Display) -> ApiError {
    let detail = format!(
        "Transaction {id} may have been executed, or may still be within two minutes. Repeat the \
         request with the same Idempotency-Key; without one, ask for /v1/transactions/{id} first."
    );
    unavailable(OUTCOME_UNKNOWN, cause, &detail).body.with_transaction(id).into()
}

/// Returns the error for a request whose key belongs to the transaction `first`.
pub(crate) fn idempotency_conflict(first: TransactionId) -> ApiError {
    let detail = format!(
        "This Idempotency-Key belongs to another request, whose transaction is {first}. If that \
         was a payment, /v1/payments/{first}-0 shows it. Use a new key only for something new."
    );
    let mut conflict = invalid(Refusal::IdempotencyConflict.code(), &detail, "Idempotency-Key");
    conflict.body.ids.duplicate_of = Some(first.to_string());
    conflict
}

/// Returns the 422 for a `field` that is well-formed, but breaks the rule that `code` names.
pub(crate) fn invalid(code: &str, detail: &str, field: &str) -> ApiError {
    ApiError::new(StatusCode::UNPROCESSABLE_ENTITY, code, detail).field(field)
}

/// Returns the problem for a request that would certainly fail with `result`.
pub(crate) fn certain_failure(result: ResultCode, field: &str) -> ApiError {
    invalid(result.code(), result.message(), field)
}

/// Returns the 404 for an `item`, such as `customer`, that `field` names.
pub(crate) fn unknown(item: &str, field: &str) -> ApiError {
    let code = format!("unknown_{}", item.replace(' ', "_"));
    ApiError::not_found(&code, format!("There is no such {item}."), field)
}

/// Works like [`unknown`], and repeats the `value` of the field.
pub(crate) fn unknown_value(item: &str, field: &str, value: &str) -> ApiError {
    let mut error = unknown(item, field);
    let value: String = value.chars().take(VALUE_CHARS_MAX).collect();
    error.body.detail = format!("There is no {item} {value:?}.");
    error
}

/// Translates the error of a query. The node's 400 is about a parameter that was passed through.
pub(crate) fn of_query(error: ClientError) -> ApiError {
    match error {
        ClientError::Refused { status: 400, body } if body.code == "bad_request" => body.into(),
        ClientError::Refused { status: 409, body } if body.code == "ledger_restored" => {
            match body.field.as_deref() {
                Some("after") => body.into(),
                _ => ledger_unavailable(body.detail),
            }
        }
        ClientError::Refused { status: 410, body } if body.code == "dropped" => body.into(),
        error => ledger_unavailable(error),
    }
}

/// Turns the result of a query into `None` if the node reports that the item does not exist.
pub(crate) fn optional<T>(result: std::result::Result<T, ClientError>) -> Result<Option<T>> {
    result.optional().map_err(of_query)
}

pub(crate) fn of_proof(error: ProveError) -> ApiError {
    match error {
        ProveError::Client(error) => ledger_unavailable(error),
        error => unavailable("invalid_proof", error, "A node's answer failed verification."),
    }
}

pub(crate) fn of_sharing(error: SharingError) -> ApiError {
    match error {
        SharingError::WrongKey | SharingError::Key(_) => signing_unavailable(error),
        error => ledger_unavailable(error),
    }
}

pub(crate) fn of_custody(error: CustodyError) -> ApiError {
    match error {
        CustodyError::Policy(why) => {
            let detail = format!("This API key {why}.");
            ApiError::new(StatusCode::FORBIDDEN, "signing_limit", detail).field("amount").withheld()
        }
        CustodyError::Key(error) => signing_unavailable(error),
        CustodyError::Audit(error) => {
            let detail = "The audit log cannot be written, so nothing was submitted.";
            unavailable("audit_unavailable", error, detail)
        }
    }
}

pub(crate) fn of_refusal(RefusalError { refusal, field }: RefusalError) -> ApiError {
    match refusal {
        // The manager's registration, key, genesis or clock is at fault, not the request.
        Refusal::UnknownAuthor
        | Refusal::BadSignature
        | Refusal::WrongChain
        | Refusal::Expired
        | Refusal::ValidTooLong => ledger_unavailable(refusal),
        // A request has the fields of its operation at the top level.
        _ => RefusalError::new(refusal, field.rsplit('.').next().unwrap_or_default()).into(),
    }
}
