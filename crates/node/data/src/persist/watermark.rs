//! The watermark file, which also tells whether the data directory has been copied or restored.
//!
//! ```text
//! DIR/watermark/record    slot file: the watermark, and the number and birth time of a stamp
//! DIR/watermark/stamp-N   an empty file
//! ```
//! Each write creates a new stamp and deletes the previous one. The kernel sets a file's birth
//! time and no tool can preserve it, so a record that `cp`, `rsync` or `tar` has put back names a
//! stamp that is missing or has another time. Renaming the directory changes nothing, and neither
//! does a snapshot of the whole file system.
//!
//! Where a file system has no birth times, the change time (`ctime`) stands in. It is only the
//! second choice, because a new owner, mode or SELinux label changes it, and Kubernetes sets those
//! when it mounts a volume.
//!
//! # Invariants
//! - The stamp that the record names is durable before the record, so a crash is not a copy.

use crate::persist::read_only::ReadOnlyDisk;
use borsh::{BorshDeserialize, BorshSerialize};
use kanjo_replica::recovery::{Loss, Watermark};
use kanjo_store::disk::{Disk, RealDisk};
use kanjo_store::slots::SlotFile;
use kanjo_types::codec;
use std::fs::{self, File, Metadata};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::UNIX_EPOCH;

const STAMP_PREFIX: &str = "stamp-";

#[derive(BorshSerialize, BorshDeserialize)]
struct Record {
    stamp: u64,
    /// Seconds and nanoseconds.
    stamped_at: (i64, i64),
    watermark: Watermark,
}

fn changed_at(metadata: &Metadata) -> (i64, i64) {
    (metadata.ctime(), metadata.ctime_nsec())
}

fn stamped_at(metadata: &Metadata) -> (i64, i64) {
    let birth = metadata.created().ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok());
    // Some file systems report zero instead of no birth time.
    birth.filter(|it| !it.is_zero()).map_or_else(
        || changed_at(metadata),
        |it| (it.as_secs().cast_signed(), it.subsec_nanos().into()),
    )
}

/// Returns whether `stamp` is the file for which `time` was recorded, and no hard link shares it.
fn is_original(stamp: &Metadata, time: (i64, i64)) -> bool {
    // The machine that wrote the record may not have seen birth times.
    stamp.nlink() == 1 && [stamped_at(stamp), changed_at(stamp)].contains(&time)
}

pub(super) fn record_path(data: &Path) -> PathBuf {
    data.join("watermark/record")
}

/// The open watermark file of a data directory.
pub struct WatermarkFile {
    dir: PathBuf,
    slot: SlotFile,
    stamp: u64,
    /// The watermark on disk.
    pub stored: Option<Watermark>,
    /// Whether the directory had been copied or restored when it was opened.
    pub is_copy: bool,
}

impl WatermarkFile {
    /// Opens the watermark of a data directory.
    pub fn open(data: &Path) -> io::Result<Self> {
        Self::open_on(Arc::new(RealDisk), data)
    }

    fn open_on(disk: Arc<dyn Disk>, data: &Path) -> io::Result<Self> {
        let dir = data.join("watermark");
        let opened = SlotFile::open(disk, &record_path(data));
        let (slot, bytes) = opened.map_err(io::Error::other)?;
        let mut file = Self { dir, slot, stamp: 0, stored: None, is_copy: false };
        if let Some(bytes) = bytes {
            let record: Record = codec::from_bytes(&bytes).map_err(io::Error::other)?;
            let stamp = fs::metadata(file.dir.join(format!("{STAMP_PREFIX}{}", record.stamp)));
            file.is_copy = !stamp.is_ok_and(|stamp| is_original(&stamp, record.stamped_at));
            (file.stamp, file.stored) = (record.stamp, Some(record.watermark));
        }
        Ok(file)
    }

    /// Durably replaces the watermark.
    pub fn write(&mut self, watermark: &Watermark) -> io::Result<()> {
        // Never reused: after a failed write, the record may name either stamp.
        self.stamp = self.stamp.wrapping_add(1);
        let name = format!("{STAMP_PREFIX}{}", self.stamp);
        let file = File::create(self.dir.join(&name))?;
        file.sync_all()?;
        RealDisk.sync_dir(&self.dir)?;
        let record = Record {
            stamp: self.stamp,
            stamped_at: stamped_at(&file.metadata()?),
            watermark: watermark.clone(),
        };
        self.slot.write(&codec::to_bytes(&record)).map_err(io::Error::other)?;
        self.stored = Some(record.watermark);
        let names = RealDisk.list(&self.dir).unwrap_or_default();
        for old in names.iter().filter(|old| old.starts_with(STAMP_PREFIX) && **old != name) {
            // The next write tries again.
            let _ = fs::remove_file(self.dir.join(old));
        }
        Ok(())
    }
}

/// Opens the watermark of a standalone node whose log ends with block `height`. Returns `None` if
/// the node must not start: it has nobody to ask whether it is current, so only an intact watermark
/// that the log reaches shows that this directory is the original.
pub fn open_original(data: &Path, height: u64) -> io::Result<Option<WatermarkFile>> {
    let file = WatermarkFile::open(data)?;
    let is_current = |stored: &Watermark| stored.loss.is_none() && stored.height <= height;
    let is_original = !file.is_copy && file.stored.as_ref().is_some_and(is_current);
    Ok(is_original.then_some(file))
}

impl WatermarkFile {
    /// Records that a standalone node has acknowledged block `height`. A failure, such as a full
    /// disk, leaves the previous watermark valid.
    pub fn advance(&mut self, height: u64) {
        if self.stored.as_ref().is_none_or(|stored| stored.height < height)
            && let Err(error) = self.write(&Watermark { height, ..Watermark::default() })
        {
            tracing::warn!(%error, "cannot write the watermark");
        }
    }
}

/// Returns a directory's watermark, if it is readable. Nothing is locked or modified.
pub fn peek(data: &Path) -> Option<Watermark> {
    WatermarkFile::open_on(Arc::new(ReadOnlyDisk), data).ok()?.stored
}

/// Returns whether a stopped node's directory is a copy that has neither been confirmed nor
/// recovered.
pub fn is_unconfirmed_copy(data: &Path) -> bool {
    WatermarkFile::open_on(Arc::new(ReadOnlyDisk), data)
        .is_ok_and(|file| file.is_copy || file.stored.is_some_and(|it| it.loss.is_some()))
}

/// Marks a directory as restored, which keeps its node from signing. The original is known to have
/// reached block `height`.
pub fn mark_restored(data: &Path, height: u64) -> io::Result<()> {
    let watermark = Watermark { loss: Some(Loss::Copied), height, ..Watermark::default() };
    WatermarkFile::open(data)?.write(&watermark)
}

/// Makes a standalone node's directory the original, even if its watermark is damaged.
pub(crate) fn mark_original(data: &Path) -> io::Result<()> {
    match fs::remove_dir_all(data.join("watermark")) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    WatermarkFile::open(data)?.write(&Watermark::default())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::process::Command;

    #[test]
    fn a_restore_is_detected_even_in_place_and_a_rename_or_a_new_mode_is_not() {
        let root = tempfile::tempdir().unwrap();
        let shell = |script: &str| {
            // File times are as coarse as the kernel's tick.
            let script = format!("sleep 0.05 && {script}");
            assert!(
                Command::new("sh")
                    .args(["-c", &script])
                    .current_dir(&root)
                    .status()
                    .unwrap()
                    .success()
            );
        };
        let open = |name: &str| WatermarkFile::open(&root.path().join(name)).unwrap();
        let at = |height| Watermark { height, ..Watermark::default() };
        let state = |name: &str| {
            let file = open(name);
            (file.stored, file.is_copy)
        };
        assert_eq!(state("a"), (None, false));
        open("a").write(&at(1)).unwrap();
        shell("cp -a a backup && mv a b && chmod -R g+rw b");
        assert_eq!(state("b"), (Some(at(1)), false));
        assert!(open("backup").is_copy);
        for restore in
            ["cp -a backup/. b", "cp -r backup/. b", "cp backup/watermark/record b/watermark"]
        {
            open("b").write(&at(2)).unwrap();
            assert!(!open("b").is_copy);
            shell(restore);
            assert_eq!(state("b"), (Some(at(1)), true), "{restore}");
        }
        open("b").write(&at(3)).unwrap();
        shell("cp -al b linked");
        assert!(open("linked").is_copy);
    }
}
