//! The error responses of a document: one component for each status, with its problem codes.

use super::json::{Members as _, reference};
use crate::codes::{Code, SQLSTATE};
use crate::error::RETRY_STATUSES;
use axum::http::StatusCode;
use kanjo_api::{ErrorBody, PROBLEM_MEDIA_TYPE};
use kanjo_auth::routes::Right;
use serde_json::{Map, Value, json};
use utoipa::ToSchema as _;

/// The statuses that any request can get.
const OF_ANY_REQUEST: [u16; 4] = [400, 403, 429, 503];
/// The further statuses that depend on the client or the server's state, not on the operation.
const OF_LEDGER_ACCESS: [u16; 6] = [401, 409, 410, 421, 500, 507];
/// The statuses of a request with a body.
const OF_BODY: [u16; 3] = [408, 413, 415];

fn component_name(status: u16) -> String {
    format!("Problem{status}")
}

/// Returns the response components for `codes`, which are ordered by status.
pub(super) fn components(codes: &[Code]) -> Map<String, Value> {
    let groups = codes.chunk_by(|a, b| a.0 == b.0).filter_map(|it| Some((it.first()?, it)));
    groups.map(|(first, codes)| (component_name(first.0), response(*first, codes))).collect()
}

fn response(Code(status, ..): Code, codes: &[Code]) -> Value {
    let named = || codes.iter().filter(|code| code.1 != SQLSTATE);
    let mut code = json!({ "type": "string", "enum": named().map(|it| it.1).collect::<Vec<_>>() });
    if named().count() < codes.len() {
        code = json!({ "anyOf": [code, { "type": "string", "pattern": "^[0-9A-Z]{5}$" }] });
    }
    let narrowed = json!({
        "type": "object",
        "properties": { "status": { "type": "integer", "const": status }, "code": code },
    });
    let example = named().next().map(|Code(_, name, text)| ErrorBody::new(status, *name, *text));
    let schema = json!({ "allOf": [reference(&ErrorBody::name()), narrowed] });
    let mut response = json!({
        "description": StatusCode::from_u16(status).ok().and_then(|it| it.canonical_reason()),
        "content": { PROBLEM_MEDIA_TYPE: { "schema": schema, "example": example } },
    });
    let header = |name: &str, description: &str, schema: Value| {
        let header = json!({ "description": description, "required": true, "schema": schema });
        json!({ name: header })
    };
    if RETRY_STATUSES.contains(&status) {
        let seconds = json!({ "type": "integer", "minimum": 1 });
        response.set("headers", header("Retry-After", "Seconds to wait before a retry.", seconds));
    } else if status == 401 {
        let scheme = json!({ "type": "string", "const": "Bearer" });
        response.set("headers", header("WWW-Authenticate", "The scheme of API keys.", scheme));
    }
    response
}

/// Makes the error responses that an operation lists refer to their `components`, and adds those
/// that it shares with others.
pub(super) fn add_to(operation: &mut Value, right: Right, components: &Map<String, Value>) {
    let mut statuses = OF_ANY_REQUEST.to_vec();
    statuses.extend(OF_LEDGER_ACCESS.iter().filter(|_| right != Right::Open));
    statuses.extend(OF_BODY.iter().filter(|_| operation.get("requestBody").is_some()));
    statuses.extend(operation.members("responses").filter_map(|(it, _)| it.parse::<u16>().ok()));
    let Some(responses) = operation.get_mut("responses") else { return };
    for status in statuses {
        let (key, name) = (status.to_string(), component_name(status));
        let listed = responses.at(&key);
        // A probe reports its state in plain text, with any status.
        if !components.contains_key(&name) || listed.at("content").get("text/plain").is_some() {
            continue;
        }
        let mut response = json!({ "$ref": format!("#/components/responses/{name}") });
        if !listed.text("description").is_empty() {
            response.set("description", listed.text("description"));
        }
        responses.set(&key, response);
    }
}
