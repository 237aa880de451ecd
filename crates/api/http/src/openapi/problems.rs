//! The error responses of a document.
//!
//! All operations share one default response, because generators repeat each listed status and its
//! types for every operation. The statuses of an operation and the codes of a status are
//! extensions.

use super::json::{Members as _, reference};
use crate::codes::Code;
use crate::error::RETRY_STATUSES;
use kanjo_api::{ErrorBody, PROBLEM_MEDIA_TYPE};
use kanjo_auth::routes::Right;
use serde_json::{Map, Value, json};
use utoipa::ToSchema as _;

/// The member of an operation that has its error statuses, each with a description or empty.
pub(crate) const STATUSES_KEY: &str = "x-problems";
/// The member of the document that has the codes of each status.
pub(super) const CODES_KEY: &str = "x-problem-codes";
const COMPONENT: &str = "ErrorResponse";

/// The statuses that any request can get.
const OF_ANY_REQUEST: [u16; 4] = [400, 403, 429, 503];
/// The further statuses that depend on the client or the server's state, not on the operation.
const OF_LEDGER_ACCESS: [u16; 6] = [401, 409, 410, 421, 500, 507];
/// The statuses of a request with a body.
const OF_BODY: [u16; 3] = [408, 413, 415];

/// Returns the names of `codes`, which are ordered by status, for each status.
pub(super) fn by_status(codes: &[Code]) -> Map<String, Value> {
    let groups = codes.chunk_by(|a, b| a.0 == b.0).filter_map(|it| Some((it.first()?.0, it)));
    groups
        .map(|(status, codes)| (status.to_string(), codes.iter().map(|it| it.1).collect()))
        .collect()
}

/// Returns the response components: the one that all errors have.
pub(super) fn components(codes: &[Code]) -> Value {
    let example =
        codes.first().map(|Code(status, name, text)| ErrorBody::new(*status, *name, *text));
    let retried = RETRY_STATUSES.map(|status| status.to_string()).join(", ");
    json!({ COMPONENT: {
        "description": format!("A problem. `{STATUSES_KEY}` has the operation's statuses, and \
            `{CODES_KEY}` the codes of each."),
        "content": { PROBLEM_MEDIA_TYPE: { "schema": reference(&ErrorBody::name()), "example": example } },
        "headers": {
            "Retry-After": {
                "description": format!("With the statuses {retried}: seconds to wait before a retry."),
                "schema": { "type": "integer", "minimum": 1 },
            },
            "WWW-Authenticate": {
                "description": "With the status 401: the scheme of API keys.",
                "schema": { "type": "string", "pattern": "^Bearer$" },
            },
        },
    } })
}

/// Replaces the error responses that an operation lists with the default one, and records their
/// statuses with those that it shares with others. `codes` is the result of [`by_status`].
pub(super) fn add_to(operation: &mut Value, right: Right, codes: &Map<String, Value>) {
    let mut statuses = OF_ANY_REQUEST.to_vec();
    statuses.extend(OF_LEDGER_ACCESS.iter().filter(|_| right != Right::Open));
    statuses.extend(OF_BODY.iter().filter(|_| operation.get("requestBody").is_some()));
    statuses.extend(operation.members("responses").filter_map(|(it, _)| it.parse::<u16>().ok()));
    let Some(Value::Object(responses)) = operation.get_mut("responses") else { return };
    let mut problems = Map::new();
    for key in statuses.iter().map(u16::to_string).filter(|key| codes.contains_key(key)) {
        // A probe reports its state in plain text, with any status.
        if responses.get(&key).is_none_or(|it| it.at("content").get("text/plain").is_none()) {
            let listed = responses.remove(&key).unwrap_or_default();
            problems.entry(key).or_insert(listed.text("description").into());
        }
    }
    let shared = json!({ "$ref": format!("#/components/responses/{COMPONENT}") });
    responses.insert("default".to_owned(), shared);
    operation.set(STATUSES_KEY, problems);
}
