//! Shrinking the index after its blocks have been pruned.
//!
//! # Invariants
//! - The index durably records its gap before it drops an entry, so a lookup of a dropped entry
//!   never reports that the item does not exist.
//! - Every row of the state stays listed.

use crate::persist::index_keys::{first_indexed, first_seen_items, gap_entry, lifetime};
use crate::persist::snapshot::{SnapshotError, Snapshots};
use kanjo_store::index::{Index, IndexEntry};
use kanjo_types::Table;
use std::collections::HashSet;

/// Shrinking rewrites the whole index, so it waits until it can drop 1/N of the indexed blocks.
const PRUNED_SHARE: u64 = 4;

/// Drops the entries of the blocks below height `below`, which no member holds, if that is due.
pub fn prune_index(
    index: &Index,
    snapshots: &Snapshots,
    below: u64,
    is_stopping: impl Fn() -> bool + Clone + Send + 'static,
) -> Result<(), SnapshotError> {
    let (first, next) = (first_indexed(index)?, index.next_height().unwrap_or(0));
    let is_due = first < below && below < next && (below - first) * PRUNED_SHARE >= next - first;
    let Some(snapshot) = snapshots.newest().filter(|it| is_due && it.height() >= below) else {
        return Ok(());
    };
    // An order is not retired, but overwritten. One that the snapshot lacks has left the state.
    let mut entries = Vec::new();
    for (number, range) in snapshot.manifest.numbered_ranges() {
        if [Table::ZonePackets, Table::ZoneReceipts].contains(&range.table) {
            for version in snapshot.versions(number)? {
                first_seen_items(&version.record, 0, 0, &mut entries);
            }
        }
    }
    let order =
        |entry| if let IndexEntry::RowOfSubject { key, .. } = entry { Some(key) } else { None };
    let orders: HashSet<_> = entries.into_iter().filter_map(order).collect();
    index.record(below - 1, &[gap_entry()])?;
    let lifetime =
        move |subject: &_, table, key: &_| lifetime(subject, table, orders.contains(key));
    match index.prune(below, lifetime, is_stopping.clone()) {
        Err(_) if is_stopping() => return Err(SnapshotError::Stopping),
        pruned => pruned?,
    }
    tracing::info!(below, "dropped the pruned blocks from the index");
    Ok(())
}
