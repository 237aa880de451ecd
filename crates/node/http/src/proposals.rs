//! The maker-checker inbox: the administrative actions that are still open.
//!
//! # Invariants
//! - Only actions that were not done at once are indexed, so the others do not slow a listing.
//! - An action is left out as closed only once the version that closed it is final.

use super::access::{Caller, forbidden};
use super::extract::Query;
use super::lookup::{PAGE_BLOCKS_MAX, blocking, page_limit, wait_final, wait_indexed};
use super::record::{newest_versions, parse_row_cursor};
use super::{Api, ApiResult};
use axum::Json;
use axum::extract::State;
use kanjo_api::{RecordPage, TokenRef};
use kanjo_auth::policy::Rows as _;
use kanjo_http::ApiError;
use kanjo_node_data::api_error::index_error;
use kanjo_node_data::persist::index_keys;
use kanjo_node_data::query::rows::{LedgerRows, newest_location};
use kanjo_types::record::auxiliary::ActionStatus;
use kanjo_types::record::{RowKey, Table};
use kanjo_types::{Hash, Record};
use serde::Deserialize;
use std::sync::Arc;

/// Maximum number of proposals, open or not, that one page examines.
const EXAMINED_MAX: usize = 4_096;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ProposalsQuery {
    token: Option<TokenRef>,
    cursor: Option<String>,
    limit: Option<usize>,
}

fn is_open(record: &Record, now_ms: u64) -> bool {
    let Record::Action(action) = record else { return false };
    match action.status {
        ActionStatus::Proposed => now_ms <= action.expires_ms,
        ActionStatus::Waiting(_) => true,
        ActionStatus::Done | ActionStatus::Rejected | ActionStatus::Expired => false,
    }
}

/// Lists the administrative actions that await approvals and have not expired, or that wait out a
/// delay, newest first. A page may be short, or even empty; continue with its `next_cursor`.
/// Without the scope `read-all`, it needs a `token` in which the client holds a role.
#[utoipa::path(get, path = "/v1/proposals", tag = "records", operation_id = "list_proposals",
    params(
        ("token" = Option<TokenRef>, Query, description = "Lists only the actions on this token."),
        ("cursor" = Option<String>, Query, pattern = "^[0-9]+[.][0-9]+[.][0-9]+$", description = "The previous page's `next_cursor`."),
        ("limit" = Option<u64>, Query, minimum = 1, description = "The page size: by default 50, and in effect at most 256.")),
    responses((status = 200, body = RecordPage, description = "A page of rows of the table `actions`."), (status = 404)))]
pub(super) async fn proposals(
    State(api): State<Arc<Api>>,
    caller: Caller,
    Query(query): Query<ProposalsQuery>,
) -> ApiResult<RecordPage> {
    let token = query.token.map(|token| api.token(&token)).transpose()?;
    match token {
        Some(token) => caller.check_token(&api, token)?,
        None if caller.reads_ledger() => {}
        None => return Err(forbidden("Without the scope read-all, specify your `token`.")),
    }
    let subject = index_keys::proposals(token);
    let after = query.cursor.as_deref().map(parse_row_cursor).transpose()?;
    let limit = page_limit(query.limit).min(PAGE_BLOCKS_MAX);
    wait_indexed(&api).await?;
    let reader = Arc::clone(&api.reader);
    let examine = move || -> Result<_, ApiError> {
        let found = reader.store.index.rows_of(&subject, Table::Actions as u8, EXAMINED_MAX, after);
        let found = found.map_err(|error| index_error(&error))?;
        let mut last = found.last().map(|(at, _)| *at).filter(|_| found.len() == EXAMINED_MAX);
        let (now_ms, ledger) = (reader.time_ms(), reader.ledger.read());
        let (mut open, mut height) = (Vec::new(), 0);
        for (at, key) in found {
            let key = RowKey(Hash(key));
            height =
                height.max(newest_location(&ledger, Table::Actions, key).map_or(0, |it| it.height));
            if LedgerRows(&ledger)
                .record(Table::Actions, key)
                .is_some_and(|it| is_open(&it, now_ms))
            {
                open.push(key);
            }
            if open.len() == limit {
                last = Some(at);
                break;
            }
        }
        Ok((open, height, last))
    };
    let (open, height, last) = blocking(examine).await?;
    wait_final(&api, height).await?;
    Ok(Json(RecordPage {
        records: newest_versions(api, Table::Actions, open).await?,
        next_cursor: last.map(|at| format!("{}.{}.{}", at.height, at.position, at.row)),
    }))
}
