//! The search of the journal by reference.
//!
//! It needs `read-all`: anyone can use any reference, and even a filtered page's cursor would show
//! where other customers' payments are.

use super::access::Caller;
use super::coverage::{end_of_list, first_indexed};
use super::extract::Query;
use super::lookup::{PAGE_BLOCKS_MAX, blocking, page_limit, wait_indexed};
use super::record::{parse_row_cursor, row_cursor};
use super::{Api, ApiResult};
use axum::Json;
use axum::extract::State;
use kanjo_api::PAGE_MAX;
use kanjo_api::journal::{AccountKind, JournalEntry, JournalPage};
use kanjo_node_data::api_error::index_error;
use kanjo_node_data::persist::blocks::HistoryError;
use kanjo_node_data::persist::index_keys::find_references;
use kanjo_node_data::query::journal::unlabelled_entries;
use kanjo_store::log::ReadError;
use kanjo_types::journal::Side;
use serde::Deserialize;
use std::sync::Arc;

#[derive(Debug, Deserialize)]
pub(super) struct ReferenceQuery {
    reference: String,
    cursor: Option<String>,
    limit: Option<usize>,
}

/// Finds the postings that have exactly this reference, newest first, and returns their debits.
#[utoipa::path(get, path = "/v1/journal", tag = "journal", operation_id = "find_references",
    params(
        ("reference" = String, Query, example = "invoice 17", description = "The whole reference."),
        ("cursor" = Option<String>, Query, pattern = "^[0-9]+[.][0-9]+[.][0-9]+$", description = "The previous page's `next_cursor`."),
        ("limit" = Option<u64>, Query, minimum = 1, description = "The number of operations: by default 50, and in effect at most 256.")),
    responses((status = 200, body = JournalPage, description = "A page of entries."), (status = 410)))]
pub(super) async fn references(
    State(api): State<Arc<Api>>,
    caller: Caller,
    Query(query): Query<ReferenceQuery>,
) -> ApiResult<JournalPage> {
    let after = query.cursor.as_deref().map(parse_row_cursor).transpose()?;
    let limit = page_limit(query.limit).min(PAGE_BLOCKS_MAX);
    wait_indexed(&api).await?;
    blocking(move || {
        let what = "further postings with this reference";
        let end = end_of_list(first_indexed(&api.reader)?, after, what)?;
        let found = find_references(&api.reader.store.index, &query.reference, limit + 1, after);
        let found = found.map_err(|error| index_error(&error))?;
        if found.is_empty() {
            super::coverage::require_full_history(&api, what)?;
        }
        let (mut blocks, mut page) = (api.reader.cursor(), Vec::new());
        let on_page = found.get(..limit).unwrap_or(&found);
        let mut last = None;
        for operations in on_page.chunk_by(|a, b| (a.height, a.position) == (b.height, b.position))
        {
            // One operation can have many postings.
            let Some(at) = operations.last().filter(|_| page.len() < PAGE_MAX) else { break };
            let damaged = || HistoryError::NoSuchVersion { height: at.height };
            let entry = match blocks.block(at.height) {
                // The next page starts here, and says so.
                Err(HistoryError::Read(ReadError::Dropped { .. })) if last.is_some() => break,
                block => block?.entries.get(at.position as usize).ok_or_else(damaged)?,
            };
            let is_match = |it: &JournalEntry| {
                it.direction == Side::Debit
                    && it.account != AccountKind::Interbank
                    && it.reference == query.reference
                    && operations.iter().any(|at| at.row == it.operation)
            };
            // Labels are left out, because their size is bounded only per transaction.
            let all = unlabelled_entries(&api.reader, caller.0.viewer(), entry)?;
            page.extend(all.into_iter().rev().filter(is_match));
            last = Some(at);
        }
        let next = last.filter(|last| Some(*last) != found.last());
        let next_cursor = next.copied().or(end).map(row_cursor);
        Ok(Json(JournalPage { entries: page, next_cursor }))
    })
    .await
}
