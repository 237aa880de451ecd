//! Reads of rows that may have been retired: from the state, or else from the index and the log.
//!
//! # Invariants
//! - The index is consulted only once it covers every retirement that the state has seen, so a
//!   retired row is never reported as one that does not exist.

use super::Api;
use super::access::Caller;
use super::coverage::{require_full_history, withheld};
use super::lookup::{blocking, wait_final, wait_indexed_up_to};
use super::record::unknown_row;
use axum::http::StatusCode;
use kanjo_http::ApiError;
use kanjo_node_data::api_error::index_error;
use kanjo_node_data::persist::index_keys::find_retired;
use kanjo_node_data::query::{history, rows};
use kanjo_types::record::{RowKey, Table};
use kanjo_types::stored::Location;
use std::sync::Arc;

const THIS_ROW: &str = "this row, which may have been retired";

/// Waits until the index holds every retirement so far.
pub(super) async fn wait_retirements(api: &Api) -> Result<(), ApiError> {
    let height = api.reader.ledger.read().retirement_height();
    wait_final(api, height).await?;
    wait_indexed_up_to(api, height).await
}

/// Returns for each key the location of the row's newest version, once that is final, whether the
/// row is in the state or retired.
pub(super) async fn newest_locations(
    api: &Arc<Api>,
    table: Table,
    keys: &[RowKey],
) -> Result<Vec<Option<Location>>, ApiError> {
    let mut found: Vec<Option<Location>> = {
        let ledger = api.reader.ledger.read();
        keys.iter().map(|key| rows::newest_location(&ledger, table, *key)).collect()
    };
    wait_final(api, found.iter().flatten().map(|at| at.height).max().unwrap_or(0)).await?;
    if !table.retires_rows() || !found.contains(&None) {
        return Ok(found);
    }
    wait_retirements(api).await?;
    let (store, keys) = (Arc::clone(&api.reader.store), keys.to_vec());
    blocking(move || {
        for (at, key) in found.iter_mut().zip(keys).filter(|(at, _)| at.is_none()) {
            *at = find_retired(&store.index, table, key).map_err(|error| index_error(&error))?;
        }
        Ok(found)
    })
    .await
}

/// Returns the location of the newest version of a row that the client may read, once that is
/// final, or `None` if the client may learn that there has never been such a row.
pub(super) async fn locate_row(
    api: &Arc<Api>,
    caller: &Caller,
    table: Table,
    key: RowKey,
) -> Result<Option<Location>, ApiError> {
    let permitted = caller.check_key(api, table, key);
    let is_current = || rows::newest_location(&api.reader.ledger.read(), table, key).is_some();
    // Who may read an item depends on its content, which only the log has once it is retired.
    let denial = match permitted {
        Err(denial) if !table.retires_items() => return Err(denial),
        Err(denial) if is_current() => return Err(withheld(api, THIS_ROW, denial)),
        permitted => permitted.err(),
    };
    let Some(at) = newest_locations(api, table, &[key]).await?.pop().flatten() else {
        if table.retires_items() {
            require_full_history(api, THIS_ROW)?;
        }
        return denial.map_or(Ok(None), Err);
    };
    if denial.is_some() {
        let reader = Arc::clone(&api.reader);
        let read = move || Ok(history::version_at(&mut reader.cursor(), table, key, at)?);
        let record = blocking(read).await?.record;
        if !caller.ask(api, |viewer, rows| viewer.may_read(rows, &record)) {
            return Err(withheld(api, THIS_ROW, unknown_row(table)));
        }
    }
    Ok(Some(at))
}

/// Returns the error for a request that needs an item in the state.
pub(super) fn retired(table: Table, key: RowKey, at: Location) -> ApiError {
    let message = format!(
        "The row was finished in block {} and has been retired from the state. Read its last \
        version at /v1/records/{}/{}, and prove that one with the parameter `version`.",
        at.height,
        table.name(),
        key.0
    );
    ApiError::new(StatusCode::GONE, "retired", message).field("key")
}
