//! History coverage: what a node that lacks old blocks may say does not exist.
//!
//! The index has a *gap* if it has dropped pruned blocks, or was built without the oldest ones.
//! While other members have those blocks, the gap is being filled, and what depends on it is
//! `index_behind`. A gateway then asks another member.
//!
//! # Invariants
//! - Whatever may be in blocks that are not held is `dropped`, never unknown or silently omitted.
//! - A list that may lack such items ends with [`NOT_HELD`], whose page is `dropped`.
//! - These checks hold only once the index has caught up, because it finds its gap on the way.

use super::Api;
use axum::http::StatusCode;
use kanjo_http::ApiError;
use kanjo_node_data::api_error::{index_error, still_indexing};
use kanjo_node_data::persist::index_keys;
use kanjo_node_data::query::reader::Reader;
use kanjo_store::index::RowLocation;

/// The cursor of the part of a list that is not held. No item comes after it.
pub(super) const NOT_HELD: RowLocation = RowLocation { height: 0, position: 0, row: 0 };

/// Returns the height from which the index covers every block; 0 if it has no gap.
pub(super) fn end_of_gap(reader: &Reader) -> Result<u64, ApiError> {
    index_keys::first_indexed(&reader.store.index).map_err(|error| index_error(&error))
}

/// Works like [`end_of_gap`], but fails while the gap is being filled.
pub(super) fn first_indexed(reader: &Reader) -> Result<u64, ApiError> {
    match end_of_gap(reader)? {
        1.. if reader.store.index_lacks_available_blocks() => Err(still_indexing()),
        first => Ok(first),
    }
}

fn dropped(first: u64, what: &str) -> ApiError {
    let message = format!(
        "Some blocks below {first} were pruned or lost, and may hold {what}. A backup may have them."
    );
    ApiError::new(StatusCode::GONE, "dropped", message)
}

/// Refuses to say that `what` does not exist if the index has a gap.
pub(super) fn require_full_history(api: &Api, what: &str) -> Result<(), ApiError> {
    match first_indexed(&api.reader)? {
        0 => Ok(()),
        first => Err(dropped(first, what)),
    }
}

/// Returns the error for something that the client may not know of. Like the error for something
/// that does not exist, it is `unknown` unless the index has a gap.
pub(super) fn withheld(api: &Api, what: &str, unknown: ApiError) -> ApiError {
    require_full_history(api, what).err().unwrap_or(unknown).withheld()
}

/// Returns the cursor after the last item of a list that is complete only from height `first` on,
/// or `dropped` if the request continues after that cursor.
pub(super) fn end_of_list(
    first: u64,
    after: Option<RowLocation>,
    what: &str,
) -> Result<Option<RowLocation>, ApiError> {
    match first {
        0 => Ok(None),
        _ if after == Some(NOT_HELD) => Err(dropped(first, what)),
        _ => Ok(Some(NOT_HELD)),
    }
}
