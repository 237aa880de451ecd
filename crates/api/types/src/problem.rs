//! Problem details (RFC 9457): the body of every error response.

use crate::events::EventId;
use crate::{SubmitOutcome, schema};
use kanjo_types::TransactionId;
use kanjo_types::outcome::Refusal;
use kanjo_types::transaction::RefusalError;
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use std::num::NonZeroU32;
use utoipa::openapi::{RefOr, Schema};
use utoipa::{PartialSchema, ToSchema};

/// Media type of an [`ErrorBody`].
pub const PROBLEM_MEDIA_TYPE: &str = "application/problem+json";

/// The body of an error response. Its JSON form also has `type` and `title`, which follow from the
/// code.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "ProblemDetails")]
pub struct ErrorBody {
    /// The HTTP status.
    pub status: u16,
    /// Stable error code, such as `bad_signature`.
    pub code: String,
    /// What was wrong and what to do, for a human reader.
    pub detail: String,
    /// The parameter, header or JSON field at fault, such as `body.operations[0].amount`.
    pub field: Option<String>,
    /// The position of the fault in an SQL statement, in characters, starting at 1.
    pub position: Option<NonZeroU32>,
    /// The outcome of a transaction that was recorded but failed.
    pub outcome: Option<Box<SubmitOutcome>>,
    /// The ids that some problems name. They share a box, which keeps every `Result` small.
    #[serde(flatten)]
    pub ids: Box<ProblemIds>,
    /// With `ledger_restored`: the end of the last block that the client shares with the ledger.
    pub resume_after: Option<Box<EventId>>,
}

/// The ids in an [`ErrorBody`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
pub struct ProblemIds {
    /// The transaction whose outcome is unknown.
    pub transaction_id: Option<TransactionId>,
    /// With `external_id_taken`: the id of the transaction, user or wallet that has it.
    pub duplicate_of: Option<String>,
}

impl ErrorBody {
    /// Creates a problem.
    pub fn new(status: u16, code: impl Into<String>, detail: impl Into<String>) -> Self {
        let (code, detail) = (code.into(), detail.into());
        Self {
            status,
            code,
            detail,
            field: None,
            position: None,
            outcome: None,
            ids: Box::default(),
            resume_after: None,
        }
    }

    /// Names the parameter, header or JSON field at fault.
    #[must_use]
    pub fn with_field(self, field: impl Into<String>) -> Self {
        Self { field: Some(field.into()), ..self }
    }

    /// Adds the outcome of a transaction that was recorded but failed.
    #[must_use]
    pub fn with_outcome(self, outcome: SubmitOutcome) -> Self {
        Self { outcome: Some(Box::new(outcome)), ..self }
    }

    /// Names the transaction whose outcome is unknown.
    #[must_use]
    pub fn with_transaction(mut self, id: TransactionId) -> Self {
        self.ids.transaction_id = Some(id);
        self
    }

    /// Names the transaction, user or wallet that a request has repeated.
    #[must_use]
    pub fn with_original(mut self, original: String) -> Self {
        self.detail = crate::submit::duplicate_detail(&self.code, &original);
        self.ids.duplicate_of = Some(original);
        self
    }
}

/// Returns the HTTP status of a refusal.
#[must_use]
pub const fn status_of(refusal: Refusal) -> u16 {
    match refusal {
        Refusal::UnknownAuthor | Refusal::BadSignature => 403,
        Refusal::AlreadyUsed => 409,
        Refusal::TooLarge => 413,
        Refusal::Overloaded | Refusal::GrowthBudgetExceeded => 429,
        Refusal::Stopping | Refusal::NoLeader => 503,
        Refusal::StorageFull => 507,
        _ => 422,
    }
}

impl From<RefusalError> for ErrorBody {
    fn from(refused: RefusalError) -> Self {
        let refusal = refused.refusal;
        Self::new(status_of(refusal), refusal.code(), refusal.message()).with_field(refused.field)
    }
}

/// An error, as RFC 9457 defines it. Programs should decide by `code`.
#[derive(Serialize, ToSchema)]
struct ProblemDetails {
    /// The entry for the code on the server's reference page.
    #[schema(format = "uri-reference")]
    r#type: String,
    /// The code in words.
    title: String,
    /// The HTTP status.
    #[schema(minimum = 400, maximum = 599)]
    status: u16,
    /// What was wrong and what to do, for a human reader.
    detail: String,
    /// The stable error code.
    code: String,
    /// The parameter, header or JSON field at fault.
    #[serde(skip_serializing_if = "Option::is_none")]
    field: Option<String>,
    /// The position of the fault in an SQL statement, in characters, starting at 1.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1)]
    position: Option<u32>,
    /// The outcome of a transaction that was recorded but failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    outcome: Option<SubmitOutcome>,
    /// The transaction whose outcome is unknown.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<schema::TransactionId>)]
    transaction_id: Option<TransactionId>,
    /// With `external_id_taken`: the id of the transaction, user or wallet that has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    duplicate_of: Option<String>,
    /// With `ledger_restored`: the last block that the client is known to share with the ledger.
    #[serde(skip_serializing_if = "Option::is_none")]
    common_height: Option<u64>,
    /// With `ledger_restored`: the event id of the end of that block.
    #[serde(skip_serializing_if = "Option::is_none")]
    resume_after: Option<EventId>,
}

impl From<ErrorBody> for ProblemDetails {
    fn from(body: ErrorBody) -> Self {
        let ErrorBody { status, code, detail, field, .. } = body;
        let mut title = code.replace('_', " ");
        if let Some(first) = title.get_mut(..1) {
            first.make_ascii_uppercase();
        }
        Self {
            r#type: format!("/docs#{code}"),
            title,
            status,
            detail,
            code,
            field,
            position: body.position.map(NonZeroU32::get),
            outcome: body.outcome.map(|it| *it),
            transaction_id: body.ids.transaction_id,
            duplicate_of: body.ids.duplicate_of,
            common_height: body.resume_after.as_ref().map(|it| it.height),
            resume_after: body.resume_after.map(|it| *it),
        }
    }
}

impl PartialSchema for ErrorBody {
    fn schema() -> RefOr<Schema> {
        ProblemDetails::schema()
    }
}

impl ToSchema for ErrorBody {
    fn name() -> Cow<'static, str> {
        ProblemDetails::name()
    }

    fn schemas(schemas: &mut Vec<(String, RefOr<Schema>)>) {
        ProblemDetails::schemas(schemas);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_problem_has_the_members_of_rfc_9457_and_reads_back() {
        let problem = ErrorBody::new(404, "unknown_wallet", "No such wallet.").with_field("id");
        let json = json!({
            "type": "/docs#unknown_wallet", "title": "Unknown wallet", "status": 404,
            "detail": "No such wallet.", "code": "unknown_wallet", "field": "id",
        });
        assert_eq!(serde_json::to_value(&problem).unwrap(), json);
        assert_eq!(serde_json::from_value::<ErrorBody>(json).unwrap(), problem);
    }
}
