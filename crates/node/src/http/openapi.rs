//! The OpenAPI document, generated from the handlers' annotations.

use super::{cluster, feed, lookup, proof, ranges, record, sql, stream, submit, transaction};
use axum::Json;
use utoipa::OpenApi;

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

/// Returns this OpenAPI document.
#[utoipa::path(get, path = "/v1/openapi.json", tag = "operation",
    responses((status = 200, body = serde_json::Value)))]
pub(super) async fn document() -> Json<utoipa::openapi::OpenApi> {
    Json(Document::openapi())
}
