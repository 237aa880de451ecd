//! Transaction lookups by id: the details of one, or the outcomes of many.

use super::access::Caller;
use super::coverage::{require_full_history, withheld};
use super::duplicates::original_of;
use super::extract::{Path, Query};
use super::lookup::{blocking, parse, wait_indexed};
use super::{Api, ApiResult};
use axum::Json;
use axum::extract::State;
use kanjo_api::{BatchSubmitResponse, OUTCOMES_MAX, TransactionView, schema};
use kanjo_http::ApiError;
use kanjo_node_data::api_error::index_error;
use kanjo_node_data::query::journal;
use kanjo_node_engine::pipeline::submission::recorded;
use kanjo_types::stored::{Block, Entry, Location, decode_signed};
use kanjo_types::{Record, TransactionId};
use serde::Deserialize;
use std::sync::Arc;

const THIS_TRANSACTION: &str = "this transaction";

/// Returns the location of each transaction that is in a final block. Waits briefly if the index is
/// behind.
pub(super) async fn locations(
    api: &Api,
    ids: Vec<TransactionId>,
) -> Result<Vec<Option<Location>>, ApiError> {
    let ids: Arc<[TransactionId]> = ids.into();
    let find = || {
        let (index, ids) = (api.reader.store.index.clone(), ids.clone());
        blocking(move || {
            let find = |id: &TransactionId| {
                let found = index.find_transaction(&id.0.0).map_err(|error| index_error(&error))?;
                Ok(found.map(|(height, position)| Location { height, position }))
            };
            ids.iter().map(find).collect::<Result<Vec<_>, ApiError>>()
        })
    };
    let found = find().await?;
    if found.iter().all(Option::is_some) {
        return Ok(found);
    }
    let covered = wait_indexed(api).await;
    let found = find().await?;
    if found.contains(&None) {
        covered?;
    }
    Ok(found)
}

/// Returns the location of one transaction; see [`locations`].
pub(super) async fn locate(api: &Api, id: TransactionId) -> Result<Location, ApiError> {
    find_location(api, id).await?.ok_or_else(unknown_transaction)
}

pub(super) async fn find_location(
    api: &Api,
    id: TransactionId,
) -> Result<Option<Location>, ApiError> {
    let found = locations(api, vec![id]).await?.pop().flatten();
    if found.is_none() {
        require_full_history(api, THIS_TRANSACTION)?;
    }
    Ok(found)
}

/// Returns `unknown` for a transaction that the client may not know of; see [`withheld`].
pub(super) fn withheld_transaction(api: &Api, unknown: ApiError) -> ApiError {
    withheld(api, THIS_TRANSACTION, unknown)
}

pub(super) fn unknown_transaction() -> ApiError {
    let message = "No final block holds a transaction with this id.";
    ApiError::not_found("unknown_transaction", message, "id")
}

/// Returns a transaction and its outcome, without the operations and rows that the client may not
/// read.
#[utoipa::path(get, path = "/v1/transactions/{id}", tag = "transactions", operation_id = "get_transaction",
    params(("id" = schema::TransactionId, Path, description = "The transaction.")),
    responses((status = 200, body = TransactionView, description = "The transaction."), (status = 404), (status = 410)))]
pub(super) async fn transaction(
    State(api): State<Arc<Api>>,
    caller: Caller,
    Path(id): Path<String>,
) -> ApiResult<TransactionView> {
    let id: TransactionId = parse(&id, "id")?;
    let at = locate(&api, id).await?;
    let view = blocking(move || {
        let block = api.reader.store.log.read(at.height)?;
        view(&api, &caller, &block, at)
    });
    Ok(Json(view.await?))
}

/// Returns the items for which `is_visible` says so.
fn only<T>(items: impl IntoIterator<Item = T>, is_visible: &[bool]) -> Vec<T> {
    items.into_iter().zip(is_visible).filter_map(|(item, is)| is.then_some(item)).collect()
}

fn view(
    api: &Api,
    caller: &Caller,
    block: &Block,
    at: Location,
) -> Result<TransactionView, ApiError> {
    let unknown = || withheld_transaction(api, unknown_transaction());
    let entry = block.entries.get(at.position as usize).ok_or_else(unknown)?;
    let (mut transaction, _) = decode_signed(&entry.raw).map_err(|_| unknown())?;
    let visible = caller.visible(api, entry, &transaction.body).ok_or_else(unknown)?;
    let entries = journal::entries(&api.reader, caller.0.viewer(), entry, &transaction.body)?;
    let may_read_author = caller.0.viewer().may_read_user(transaction.body.author);
    let duplicate_of =
        original_of(&api.reader, &transaction.body, (entry.result, entry.failed_operation), at)
            .filter(|_| may_read_author);
    let mut record = entry.record.clone();
    if !visible.has_all_operations() {
        let body = &mut transaction.body;
        body.operations = only(std::mem::take(&mut body.operations), &visible.operations);
        // Hide the salt. With it, a client could guess the hidden operations and check the guess
        // against the transaction id.
        body.salt = 0;
        // The key is often the same order number as the external id of a withheld label.
        if !may_read_author {
            body.idempotency_key = None;
        }
    }
    if !caller.reads_ledger() {
        // These hashes would confirm a guess of a counterparty's balance.
        record.spent.clear();
    }
    let hidden = (0u32..).zip(&visible.operations).filter(|(_, is_visible)| !**is_visible);
    Ok(TransactionView {
        id: entry.record.id,
        hash: entry.hash,
        height: at.height,
        position: at.position,
        time_ms: block.header.time_ms,
        result: entry.result,
        failed_operation: entry.failed_operation,
        duplicate_of,
        transaction,
        record: Record::Transaction(record.into()),
        rows: only(entry.rows.iter().map(|row| row.record.clone()), &visible.rows),
        entries,
        withheld_operations: hidden.map(|(index, _)| index).collect(),
    })
}

#[derive(Debug, Deserialize)]
pub(super) struct OutcomesQuery {
    ids: String,
}

/// Returns the outcomes of up to 100 transactions, given as comma-separated ids, in ledger order.
/// Transactions that are not in a final block, or that the client may not know of, are omitted. If
/// one may be in a block that this node does not hold, the response is `dropped` instead. Use it
/// after a large request has timed out: it is much cheaper than single lookups, because
/// transactions of one request share blocks.
#[utoipa::path(get, path = "/v1/transactions", tag = "transactions", operation_id = "list_outcomes",
    params(("ids" = String, Query, pattern = "^[0-9a-fA-F]{64}(,[0-9a-fA-F]{64}){0,99}$", description = "Transaction ids.")),
    responses((status = 200, body = BatchSubmitResponse, description = "The outcomes."), (status = 410)))]
pub(super) async fn outcomes(
    State(api): State<Arc<Api>>,
    caller: Caller,
    Query(query): Query<OutcomesQuery>,
) -> ApiResult<BatchSubmitResponse> {
    let ids = query.ids.split(',').take(OUTCOMES_MAX + 1).map(|id| parse(id, "ids"));
    let mut ids: Vec<TransactionId> = ids.collect::<Result<_, _>>()?;
    if ids.len() > OUTCOMES_MAX {
        let message = format!("At most {OUTCOMES_MAX} transactions can be looked up at once.");
        return Err(ApiError::bad_request(message, "ids"));
    }
    ids.sort_unstable();
    ids.dedup();
    let count = ids.len();
    let mut locations: Vec<Location> = locations(&api, ids).await?.into_iter().flatten().collect();
    locations.sort_unstable();
    let outcomes = blocking(move || {
        let mut cursor = api.reader.cursor();
        let may_know_of = |entry: &&Entry| {
            let written = entry.rows.iter().map(|row| &row.record);
            caller.reads_ledger()
                || decode_signed(&entry.raw).is_ok_and(|(signed, _)| {
                    caller.ask(&api, |viewer, rows| viewer.may_know_of(rows, &signed.body, written))
                })
        };
        let mut outcomes = Vec::with_capacity(locations.len());
        for at in locations {
            let entry = cursor.block(at.height)?.entries.get(at.position as usize);
            outcomes.extend(entry.filter(may_know_of).map(recorded));
        }
        if outcomes.len() < count {
            require_full_history(&api, "some of these transactions")?;
        }
        Ok(outcomes)
    });
    Ok(Json(BatchSubmitResponse { outcomes: outcomes.await? }))
}
