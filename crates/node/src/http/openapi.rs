//! The OpenAPI document, generated from the handlers' annotations.

use super::{
    cluster, feed, limits, lookup, proof, ranges, record, sql, stream, submit, transaction,
};
use axum::Json;
use kanjo_api::ErrorBody;
use kanjo_auth::routes::{Right, right_of};
use utoipa::openapi::path::Operation;
use utoipa::openapi::security::{Http, HttpAuthScheme, SecurityRequirement, SecurityScheme};
use utoipa::openapi::{Content, Ref, ResponseBuilder};
use utoipa::{OpenApi, ToSchema as _};

#[derive(OpenApi)]
#[openapi(
    info(
        title = "Kanjo",
        description = "A relational ledger for digital money. Every response reflects only final blocks, \
            which are certified and on disk. Amounts are strings of digits in the token's \
            smallest unit."
    ),
    paths(
        lookup::status,
        limits::alerts,
        lookup::genesis,
        submit::submit,
        transaction::outcomes,
        transaction::transaction,
        sql::plan,
        record::evidence_of,
        record::records,
        record::record,
        record::record_history,
        lookup::wallet,
        lookup::wallet_history,
        lookup::wallet_state,
        lookup::user,
        lookup::tokens,
        lookup::token,
        lookup::blocks,
        lookup::block,
        proof::wallet,
        proof::state,
        proof::user,
        proof::token,
        proof::record,
        proof::transaction,
        proof::reversal,
        ranges::ranges,
        proof::block,
        proof::extends,
        cluster::memberships,
        cluster::cluster,
        cluster::tables,
        cluster::membership,
        cluster::leave,
        feed::tip,
        feed::rows,
        feed::blocks,
        stream::blocks,
        stream::wallet,
        document,
        super::live,
        super::readiness::ready,
        super::readiness::confirm_clock,
        super::metrics,
    )
)]
struct Document;

const API_KEY: &str = "api_key";
const CLIENT_CERTIFICATE: &str = "client_certificate";

/// Adds an operation's right, from the route table that enforces it, and the refusals.
fn add_security(operation: &mut Operation, right: Right) {
    let scopes = match right {
        Right::Open => return operation.security = Some(Vec::new()),
        Right::Public => None,
        Right::Scope(scope) => Some(scope.name()),
    };
    let requirement = |scheme| SecurityRequirement::new(scheme, scopes);
    operation.security = Some([API_KEY, CLIENT_CERTIFICATE].map(requirement).into());
    for (status, why) in [("401", "No valid credential"), ("403", "The credential lacks a right")] {
        let body = Content::new(Some(Ref::from_schema_name(ErrorBody::name())));
        let response = ResponseBuilder::new().description(why).content("application/json", body);
        operation.responses.responses.entry(status.to_owned()).or_insert(response.build().into());
    }
}

/// Returns this OpenAPI document.
#[utoipa::path(get, path = "/v1/openapi.json", tag = "operation",
    responses((status = 200, body = serde_json::Value)))]
pub(super) async fn document() -> Json<utoipa::openapi::OpenApi> {
    let mut document = Document::openapi();
    let components = document.components.get_or_insert_default();
    let mut bearer = Http::new(HttpAuthScheme::Bearer);
    let about = "An API key, `kanjo_sk_…`. A server on loopback that has no credentials also admits \
        anonymous requests, with the scopes submit, read-all and monitor.";
    bearer.description = Some(about.to_owned());
    components.add_security_scheme(API_KEY, SecurityScheme::Http(bearer));
    let description = Some("A client certificate that the operator has registered.".to_owned());
    let certificate = SecurityScheme::MutualTls { description, deprecated: None, extensions: None };
    components.add_security_scheme(CLIENT_CERTIFICATE, certificate);
    for (path, item) in &mut document.paths.paths {
        for (method, operation) in [("GET", &mut item.get), ("POST", &mut item.post)] {
            if let Some((operation, right)) = operation.as_mut().zip(right_of(method, path).ok()) {
                add_security(operation, right);
            }
        }
    }
    Json(document)
}
