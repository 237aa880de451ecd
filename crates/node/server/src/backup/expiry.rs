//! Applying a retention time to a backup.
//!
//! The new [base](super::base) is built from the backup itself: from the previous base and the
//! blocks that expire. So it does not depend on which blocks the node holds.

use crate::backup::download::download;
use crate::backup::restore::{RestorePoint, Staging};
use crate::backup::source::Session;
use crate::backup::{Error, base};
use kanjo_backup::{Backup, BackupKey, Expiry, Target};
use kanjo_node_data::clock::{Clock as _, SystemClock};
use kanjo_node_data::persist::blocks::{BlockReader, MemberLogs};
use kanjo_node_data::persist::data;
use kanjo_node_data::persist::read_only::{FinalLogs, is_cluster};
use kanjo_node_data::persist::snapshot::build::Compaction;
use kanjo_node_data::persist::snapshot::{InvalidSnapshot, Snapshot, window_ms};
use kanjo_store::disk::RealDisk;
use std::path::Path;
use std::time::Duration;

/// Limit on the blocks that are downloaded for one base.
const STEP_BYTES_MAX: u64 = 8 << 30;

/// Deletes what the backup does not need to restore any time within `keep` before its newest
/// block: old blocks, and old files of the node in `dir`. Blocks are deleted only if they span at
/// least `step`. Temporary files go into `dir`. Returns the height of the first block that is left.
///
/// # Errors
/// Returns [`Error`]; the backup stays valid.
pub fn expire(
    dir: &Path,
    target: &Target,
    key: &BackupKey,
    keep: Duration,
    step: Duration,
) -> Result<u64, Error> {
    let Session { writer, genesis, .. } = Session::open(dir, target, key)?;
    let (backup, millis) =
        (&writer.backup, |it: Duration| it.as_millis().try_into().unwrap_or(u64::MAX));
    backup.check_deletable()?;
    // Measure ages from the earlier of the newest block's time and the wall clock, so that neither
    // a wrong clock nor a forged block can expire everything.
    let now_ms = backup.tip()?.map_or(0, |tip| tip.time_ms).min(SystemClock.read().wall_ms);
    let expiry = Expiry {
        keep_from_ms: now_ms.saturating_sub(millis(keep)),
        window_ms: window_ms(&genesis),
        step_ms: millis(step),
        // Use an eighth of the free disk space: building a base stores the downloaded blocks twice,
        // and the running node needs space too.
        bytes_max: (data::disk_free(dir).unwrap_or(0) / 8).min(STEP_BYTES_MAX),
    };
    while let Some(height) = backup.next_base(&expiry)? {
        let scratch = Staging::create(&dir.join("backup-expiry"))?;
        let snapshot = build_base(backup, &scratch.path, height)?;
        if snapshot.manifest.at.header.time_ms != backup.segment_time_ms(height)? {
            return Err(
                InvalidSnapshot::Manifest("its block has another time in the backup").into()
            );
        }
        base::store(backup, &genesis, &snapshot)?;
        backup.delete_below(height)?;
        tracing::info!(below = height, "deleted old blocks from the backup");
    }
    writer.expire_files(expiry.keep_from_ms)?;
    Ok(backup.first_height()?)
}

fn build_base(backup: &Backup, dir: &Path, height: u64) -> Result<Snapshot, Error> {
    let ledger = download(backup, dir, dir, RestorePoint::Height(height), &mut |_| {})?;
    let (genesis, previous) = (&ledger.genesis, ledger.base.as_ref());
    let (files, log) =
        (base::files(dir, RealDisk, genesis), FinalLogs::open(dir, genesis, false)?.log);
    let blocks = match is_cluster(genesis) {
        true => MemberLogs::open(dir, &files.disk, files.chain, log)?.blocks().clone(),
        false => BlockReader::new(files.chain, log, None),
    };
    let blocks = &match previous {
        Some(previous) => blocks.with_prefix(previous.height(), previous.header_hashes()),
        None => blocks,
    };
    Ok(Compaction { files: &files, genesis, blocks, previous, is_stopping: &|| false }
        .build(height)?)
}
