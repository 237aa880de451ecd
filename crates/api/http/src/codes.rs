//! The catalogue of problem codes, for the OpenAPI document and the reference page.

use kanjo_api::status_of;
use kanjo_types::outcome::{Refusal, ResultCode};

/// A problem code: its HTTP status, its name and its meaning. A code with two statuses has two
/// entries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Code(pub u16, pub &'static str, pub &'static str);

/// The name of an entry that stands for all SQLSTATEs, such as `42P01`.
pub const SQLSTATE: &str = "SQLSTATE";

/// The codes of the gate, the limits and the extractors, which every server has.
#[rustfmt::skip]
const SHARED: [Code; 12] = [
    Code(400, "bad_request", "The parameter, header or JSON field named in `field` is unknown, repeated, missing or invalid."),
    Code(401, "unauthenticated", "The credential is missing, unknown, expired or revoked."),
    Code(403, "forbidden", "The credential lacks a scope, or its users lack a privilege."),
    Code(403, "host_not_allowed", "`Host` does not name this server."),
    Code(403, "cross_site", "A web page of a site that is not allowed made the request."),
    Code(404, "unknown_path", "The path does not exist."),
    Code(405, "method_not_allowed", "The path does not support the method."),
    Code(408, "request_timeout", "The body took too long to arrive. Nothing was executed."),
    Code(415, "unsupported_media_type", "The path does not accept a body of this `Content-Type`."),
    Code(429, "rate_limited", "The client has reached the limit that `field` names. Nothing was executed."),
    Code(503, "audit_unavailable", "The request could not be recorded in the audit log, and was not executed."),
    Code(503, "credentials_unavailable", "The server's credentials file is invalid or not private."),
];

/// Returns a server's `own` codes, the shared ones, and those of refused and failed transactions,
/// ordered by status. The first of several equal codes gives the meaning.
pub(crate) fn catalogue(own: &[Code]) -> Vec<Code> {
    let refusals = Refusal::ALL.iter().map(|it| Code(status_of(*it), it.code(), it.message()));
    let failures = ResultCode::ALL.iter().filter(|result| !result.is_ok());
    let failures = failures.map(|it| Code(422, it.code(), it.message()));
    let mut all: Vec<Code> =
        own.iter().copied().chain(SHARED).chain(refusals).chain(failures).collect();
    all.sort_by_key(|Code(status, name, _)| (*status, *name));
    all.dedup_by_key(|Code(status, name, _)| (*status, *name));
    all
}
