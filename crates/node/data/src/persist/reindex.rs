//! Replacing an index: one that is damaged, or a member's that was built without the blocks below
//! a snapshot. The replacement is built in the background, and installed at the next start.
//!
//! ```text
//! DIR/index-next/           the replacement
//! DIR/index-next.complete   it covers the old blocks, and takes the place of DIR/index/
//! DIR/index.damaged         DIR/index/ is deleted
//! ```
//! Old blocks are not added to the index in use, because that has its rows from the snapshot at
//! estimated locations. Its lists would have another order than those of the other members.

use crate::health::HealthMonitor;
use crate::persist::data::index_path;
use crate::persist::index_keys::first_indexed;
use crate::persist::indexer::{LostRows, index_block};
use crate::persist::snapshot::load::seed_index;
use crate::persist::snapshot::{SnapshotError, io_error, remove_dir};
use crate::persist::store::BlockStore;
use kanjo_store::disk::{Disk as _, RealDisk, replace_durably};
use kanjo_store::index::Index;
use std::fs;
use std::path::Path;
use std::sync::atomic::Ordering;

const NEXT: &str = "index-next";
const COMPLETE: &str = "index-next.complete";
const DAMAGED: &str = "index.damaged";
/// Each lost block costs a scan of the state. With more of them, the index starts above the last.
const LOST_MAX: u64 = 256;

fn mark(dir: &Path, name: &str) -> Result<(), SnapshotError> {
    replace_durably(&RealDisk, &dir.join(name), &[]).map_err(io_error(dir))
}

fn unmark(dir: &Path, name: &str) -> Result<(), SnapshotError> {
    let path = dir.join(name);
    if path.exists() {
        fs::remove_file(&path).and_then(|()| RealDisk.sync_dir(dir)).map_err(io_error(&path))?;
    }
    Ok(())
}

/// Has the next start delete the index.
pub fn mark_damaged(dir: &Path) -> Result<(), SnapshotError> {
    mark(dir, DAMAGED)
}

/// Returns whether [`install`] has work to do.
pub(crate) fn is_pending(dir: &Path) -> bool {
    [COMPLETE, DAMAGED].iter().any(|name| dir.join(name).exists())
}

/// Deletes a damaged index, and installs a complete replacement. Nothing may have either open.
pub(crate) fn install(dir: &Path) -> Result<(), SnapshotError> {
    if dir.join(DAMAGED).exists() {
        remove_dir(&index_path(dir))?;
        unmark(dir, DAMAGED)?;
    }
    if dir.join(COMPLETE).exists() && dir.join(NEXT).exists() {
        remove_dir(&index_path(dir))?;
        kanjo_runtime::files::rename(&dir.join(NEXT), &index_path(dir)).map_err(io_error(dir))?;
    }
    unmark(dir, COMPLETE)
}

/// Deletes the index and any replacement.
pub(crate) fn remove_all(dir: &Path) -> Result<(), SnapshotError> {
    unmark(dir, COMPLETE)?;
    remove_dir(&dir.join(NEXT)).and(remove_dir(&index_path(dir)))
}

/// Builds the replacement from all blocks that the cluster has. It continues an earlier attempt.
pub fn build(
    dir: &Path,
    store: &BlockStore,
    lost_rows: &LostRows<'_>,
    health: &HealthMonitor,
) -> Result<(), SnapshotError> {
    let (path, complete_from) = (dir.join(NEXT), store.log.complete_from());
    let census = store.log.history().map(|it| it.census()).filter(|it| it.lost.len() <= LOST_MAX);
    let first = census.map_or(complete_from, |it| it.expired_below).min(store.snapshots.height());
    let is_usable = |index: &Index| {
        index.next_height() > Some(first)
            && first_indexed(index).is_ok_and(|it| it <= complete_from)
    };
    unmark(dir, COMPLETE)?;
    let index =
        Index::open(&path).ok().filter(is_usable).map_or_else(|| Index::rebuild(&path), Ok)?;
    let fill = || {
        seed_index(store, &index, first, false, &|| health.stopping())?;
        let mut height = index.next_height().unwrap_or(0);
        // The index in use never passes the certificates on disk, so this one does not either.
        while height < store.index.next_height().unwrap_or(0) {
            if health.stopping() {
                return Err(SnapshotError::Stopping);
            }
            index_block(&store.log, &index, height, lost_rows)?;
            height += 1;
            store.reindexed_to.store(height, Ordering::Relaxed);
        }
        Ok(())
    };
    let filled = fill();
    if index.is_damaged() {
        drop(index);
        return remove_dir(&path).and(filled);
    }
    index.flush()?;
    filled.and_then(|()| mark(dir, COMPLETE))
}
