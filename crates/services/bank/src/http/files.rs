//! Bank files: payment files in, status reports and statements out.

use super::Caller;
use super::requests::{CompanyPath, RequestPath};
use crate::api::{ImportOptions, ImportReport, RequestKind, StatementFormat, StatementOptions};
use crate::import::FILE_BYTES_MAX;
use crate::problem::Result;
use axum::Json;
use axum::body::Body;
use axum::http::HeaderMap;
use axum::http::header::CONTENT_TYPE;
use axum::response::IntoResponse;
use kanjo_api::schema::Binary;
use kanjo_http::extract::{Path, Query, idempotency_key, read_body};
use serde::Deserialize;
use utoipa::IntoParams;

const XML: &str = "application/xml";

/// The path of a deposit account.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Path)]
pub(super) struct AccountPath {
    /// The company's name.
    #[param(example = "asa")]
    company: String,
    /// One of its deposit accounts.
    #[param(example = "0001-001-1234567")]
    account: String,
}

/// Imports a Zengin bulk transfer, payroll or bonus file or a `pain.001` message, whole or not at
/// all.
///
/// Each transfer is paid in tokens on its execution date. If one repeats an earlier line, or a
/// transfer that an earlier file has paid or still can, nothing is paid and the request's state is
/// `duplicate`.
#[utoipa::path(post, path = "/v1/companies/{company}/files", tag = "files", operation_id = "import_file",
    params(CompanyPath, ImportOptions, ("Idempotency-Key" = Option<String>, Header, max_length = 255,
        description = "A unique value. A repeat by anyone at the company, at any time, gets the first request.")),
    request_body(content = Binary, content_type = "application/octet-stream", description = "The file."),
    responses((status = 200, description = "The request, or the faults that a dry run has found.", body = ImportReport),
        (status = 404), (status = 422)))]
pub(super) async fn import(
    caller: Caller,
    Path(CompanyPath { company }): Path<CompanyPath>,
    Query(options): Query<ImportOptions>,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<ImportReport>> {
    let key = idempotency_key(&headers)?.map(str::to_owned);
    caller.api.bank.as_maker(&caller.person, &company, RequestKind::File)?;
    let permit = caller.api.files.clone().acquire_owned().await;
    let bytes = read_body(body, FILE_BYTES_MAX).await?;
    let imported = caller.run(move |bank, person| {
        let _permit = permit;
        bank.import(person, &company, key, &bytes, options)
    });
    imported.await.map(Json)
}

/// Returns the status of every transfer of a file, as `pain.002.001.03`.
#[utoipa::path(get, path = "/v1/requests/{id}/status-report", tag = "files", operation_id = "get_status_report",
    params(RequestPath),
    responses((status = 200, description = "The report.", body = String, content_type = "application/xml"), (status = 404)))]
pub(super) async fn status_report(
    caller: Caller,
    Path(path): Path<RequestPath>,
) -> Result<impl IntoResponse> {
    let report = caller.run(move |bank, person| bank.status_report(person, &path.id)).await?;
    Ok(([(CONTENT_TYPE, XML)], report))
}

/// Returns the statement of the wallet that an account is mapped to, verified against the genesis.
#[utoipa::path(get, path = "/v1/companies/{company}/accounts/{account}/statement", tag = "files",
    operation_id = "get_statement", params(AccountPath, StatementOptions),
    responses((status = 200, description = "The file.",
            content((String = "application/xml"), (Binary = "application/octet-stream"))),
        (status = 404), (status = 422)))]
pub(super) async fn statement(
    caller: Caller,
    Path(path): Path<AccountPath>,
    Query(options): Query<StatementOptions>,
) -> Result<impl IntoResponse> {
    let is_xml = options.format != StatementFormat::Zengin;
    let permit = caller.api.files.clone().acquire_owned().await;
    let file = caller.run(move |bank, person| {
        let _permit = permit;
        bank.statement(person, &path.company, &path.account, &options)
    });
    Ok(([(CONTENT_TYPE, if is_xml { XML } else { "application/octet-stream" })], file.await?))
}
