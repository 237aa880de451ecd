//! The files of a member that is being repaired.
//!
//! ```text
//! DIR/salvaging           its logs are not fit for a start yet
//! DIR/before-repair-N/    data that could not be continued; deleted once it holds no needed copy
//! ```
//! # Invariants
//! - The watermark records a loss before any record of a vote or of an acknowledged entry goes.

use crate::persist::blocks::BlockReader;
use crate::persist::snapshot::{Snapshot, SnapshotError, SnapshotFiles, io_error};
use crate::persist::watermark::{WatermarkFile, record_path};
use crate::persist::{data, reindex, timelines};
use kanjo_consensus::entry::Content;
use kanjo_consensus::log::reset_voters;
use kanjo_replica::history::{Logs, salvage};
use kanjo_replica::recovery::{Loss, Watermark};
use kanjo_store::disk::Disk;
use kanjo_store::log::LogOptions;
use kanjo_store::slots::SlotFile;
use kanjo_types::ChainId;
use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

const SETTING_ASIDE: &str = "setting-aside";

/// What keeps a member from starting, and can be repaired from its peers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Damage {
    /// A log does not open, or ends too early.
    #[error("a log is damaged")]
    Logs,
    /// The state cannot be loaded without this block.
    #[error("block {0} is damaged")]
    Block(u64),
    /// The snapshot that replaces the first blocks is missing or damaged.
    #[error("the snapshot is damaged")]
    Snapshot,
}

/// Returns the path of the file that marks an unfinished salvage.
pub fn marker_path(dir: &Path) -> PathBuf {
    dir.join("salvaging")
}

/// Returns whether a crash has interrupted [`set_aside`].
pub fn is_setting_aside(dir: &Path) -> bool {
    dir.join(SETTING_ASIDE).exists()
}

/// Makes the member recover from its peers before it takes part again.
pub fn record_loss(dir: &Path) -> io::Result<()> {
    let mut file = WatermarkFile::open(dir)?;
    let stored = file.stored.clone().unwrap_or_default();
    file.write(&Watermark { loss: stored.loss.or(Some(Loss::Damaged)), ..stored })
}

/// Removes the watermark, the Raft vote, the timelines and Raft's voters if they are damaged.
pub(crate) fn remove_damaged_slots(disk: &Arc<dyn Disk>, dir: &Path) -> io::Result<()> {
    let is_damaged = |path: &Path| {
        let error = path.exists().then(|| SlotFile::open(disk.clone(), path).err()).flatten();
        let is_damaged = error.is_some_and(|error| error.is_damage());
        is_damaged
            .then(|| tracing::warn!(path = %path.display(), "replacing a damaged file"))
            .is_some()
    };
    let [vote, voters] = ["leader.slot", "voters.slot"].map(|name| data::raft_path(dir).join(name));
    if is_damaged(&record_path(dir)) {
        // A missing watermark is a loss too, so a crash in between is safe.
        disk.remove(&record_path(dir))?;
        record_loss(dir)?;
    }
    if is_damaged(&vote) {
        record_loss(dir)?;
        disk.remove(&vote)?;
    }
    if timelines::read(dir).is_err_and(|error| error.kind() == io::ErrorKind::InvalidData) {
        record_loss(dir)?;
        disk.remove(&timelines::path(dir))?;
    }
    if is_damaged(&voters) { disk.remove(&voters) } else { Ok(()) }
}

/// Writes the list of Raft's voters if it is missing. Raft finds them by itself only in a log that
/// starts at the genesis.
pub(crate) fn rebuild_voters(
    disk: &Arc<dyn Disk>,
    dir: &Path,
    base: &Snapshot,
    blocks: &BlockReader,
) -> Result<(), SnapshotError> {
    let raft = data::raft_path(dir);
    let opened = SlotFile::open(disk.clone(), &raft.join("voters.slot"));
    if opened.map_err(io::Error::other).map_err(io_error(&raft)).map(|(_, it)| it.is_some())? {
        return Ok(());
    }
    let mut newest = base.manifest.voters.voters()?;
    for height in (base.height()..blocks.next_height()).rev() {
        let entry = blocks.entry(height)?;
        if matches!(entry.content(), Content::Voters(_)) {
            newest = entry;
            break;
        }
    }
    reset_voters(disk.clone(), &raft, &newest).map_err(io_error(&raft))
}

/// Moves the member's data out of the way, so that it starts like one whose disk was wiped. Its
/// range files stay.
pub fn set_aside(files: &SnapshotFiles) -> Result<(), SnapshotError> {
    let dir = &files.data;
    let staging = files.data.join(SETTING_ASIDE);
    record_loss(dir).map_err(io_error(dir))?;
    for name in ["log", "certificates", "snapshots", "state", "engine"] {
        if dir.join(name).exists() {
            files.rename(&dir.join(name), &staging.join(name))?;
        }
    }
    reindex::remove_all(dir)?;
    // If the marker stays, the next start salvages the empty logs, which is harmless.
    let _ = files.disk.remove(&marker_path(dir));
    let mut names = (1..u64::MAX).map(|number| dir.join(format!("before-repair-{number}")));
    let aside = names.find(|path| !path.exists()).unwrap_or_default();
    tracing::warn!(to = %aside.display(), "moved the logs aside; recovering from the other members");
    files.rename(&staging, &aside)
}

/// Returns the directory in which a member finds blocks from a backup.
pub fn restored_blocks_path(dir: &Path) -> PathBuf {
    dir.join("restored-blocks")
}

/// Returns that directory, and those of the logs that a snapshot or a repair has replaced.
pub fn replaced_logs(dir: &Path) -> BTreeSet<PathBuf> {
    let is_replaced = |entry: &std::fs::DirEntry| {
        let name = entry.file_name();
        ["before-snapshot-", "before-repair-"]
            .iter()
            .any(|it| name.to_string_lossy().starts_with(it))
    };
    let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
    let restored = Some(restored_blocks_path(dir)).filter(|path| path.exists());
    entries.filter(is_replaced).map(|entry| entry.path()).chain(restored).collect()
}

/// Opens what is intact of the logs in such a directory.
pub fn open_replaced_logs(disk: &Arc<dyn Disk>, dir: &Path, chain: ChainId) -> Option<Logs> {
    let opened = salvage::open_logs(disk, dir, chain.0.0, LogOptions::default(), 0, &mut || Ok(()));
    let [entries, certificates] = opened.ok()??.map(|log| log.reader());
    Some(Logs { entries, certificates })
}
