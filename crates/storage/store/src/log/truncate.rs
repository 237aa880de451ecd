//! Log truncation: discards uncommitted blocks at the tail, as Raft requires.
//!
//! ```text
//!  segment       0 ─ 4    5 ─ 9    10 ─ 14                  truncate_after(Some(6))
//!              ┌────────┬────────┬─────────┬ ─ ─ ─
//!              │ #0     │ #1     │ #2      │ blank          nothing is written
//!              └────────┴────────┴─────────┴ ─ ─ ─
//!                0 ─ 4    5 6 ╳ ╳  ╳ ╳ ╳ ╳   7 ─ 8
//!              ┌────────┬────────┬─────────┬────────┬ ─ ─   append from height 7
//!              │ #0     │ #1     │ #2      │ #3     │       #3 supersedes heights 7 and up
//!              └────────┴────────┴─────────┴────────┴ ─ ─
//! ```
//!
//! Within the active segment, truncation only changes memory: the next frame's first height records
//! what it supersedes. A deeper truncation removes the later segments, newest first, and
//! reactivates the segment that contains the truncation point.
//!
//! # Invariants
//! - Nothing at or below the given height is written, moved or removed.
//! - The segment that becomes the last one is read and verified before any later segment is
//!   removed.
//! - Each removal is durable before the next removal or append, so a crash never leaves a gap.
//! - A crash leaves a prefix of a state that the log had after some append, with all blocks up to
//!   the given height intact. Truncated blocks may reappear, even from an earlier truncation, but
//!   never in a combination that did not exist before.
//! - Readers see the truncation before the first file is removed.

use crate::log::append::BlockLog;
use crate::log::error::{ReadError, ScanError, TruncateError};
use crate::log::read::{ActiveSegment, SealedSegment, Tier};
use crate::log::scan::Scan;
use crate::log::segment::{segment_name, sidecar_name};
use crate::log::table::{FrameTable, Position};
use std::io;
use std::path::PathBuf;

impl BlockLog {
    /// Discards all blocks above `height`, or all blocks if it is `None`. Does nothing if there are
    /// none.
    ///
    /// Use this only for uncommitted blocks. The truncation is not durable until the next append: a
    /// crash before that may bring back these blocks or ones truncated earlier.
    pub fn truncate_after(&mut self, height: Option<u64>) -> Result<(), TruncateError> {
        let shared = self.shared.clone();
        let _files = shared.file_changes.lock();
        if let Some(cause) = &self.poisoned {
            return Err(TruncateError::Poisoned { cause: cause.clone() });
        }
        let wanted = height.map_or(0, |height| height.saturating_add(1));
        let end = {
            let mut index = self.shared.index.write();
            let end = wanted.max(index.first_height);
            if end >= index.next_height {
                return Ok(());
            }
            if let Some(active) = &mut index.active
                && active.header.start.height <= end
            {
                active.table.truncate_to(end);
                index.next_height = end;
                return Ok(());
            }
            end
        };
        let above = self.activate_segment_of(end)?;
        self.remove_segments(&above)
    }

    /// Reactivates the sealed segment that contains height `end - 1` or starts at `end`. Returns
    /// the first heights of the later segments, newest first.
    fn activate_segment_of(&self, end: u64) -> Result<Vec<u64>, TruncateError> {
        let sealed = {
            let index = self.shared.index.read();
            let after = index.sealed.partition_point(|s| s.header.start.height <= end);
            after.checked_sub(1).and_then(|at| index.sealed.get(at)).copied()
        };
        let Some(sealed) = sealed else { unreachable!("a log begins with its first segment") };
        let active = self.reopen(&sealed, end).map_err(ReadError::from)?;
        let start = sealed.header.start.height;

        let mut index = self.shared.index.write();
        let starts = index.sealed.iter().map(|s| s.header.start.height);
        let mut above: Vec<u64> = starts.filter(|height| *height > start).collect();
        above.extend(index.active.replace(active).map(|old| old.header.start.height));
        above.reverse();
        index.sealed.retain(|s| s.header.start.height < start);
        index.next_height = end;
        index.generation += 1;
        drop(index);
        self.shared.evict_sealed_from(start);
        // The sidecar is now stale. If removing it fails, readers detect the mismatch.
        let _ = self.shared.disk.remove(&self.path(sidecar_name(start)));
        Ok(above)
    }

    /// Scans a sealed segment and reopens it for appending.
    fn reopen(&self, sealed: &SealedSegment, end: u64) -> Result<ActiveSegment, ScanError> {
        let header = sealed.header;
        let path = self.path(segment_name(header.start.height));
        if sealed.tier != Tier::Local {
            // Only final blocks are archived, and final blocks are never truncated.
            let offset = 0;
            let height = header.start.height;
            let what = "an archived segment cannot be truncated".to_owned();
            return Err(ScanError::Corrupt { path, offset, height, what });
        }
        let io = |source| {
            let path = path.clone();
            let height = header.start.height;
            ScanError::Io { path, height, source }
        };
        let file = self.shared.disk.open(&path).map_err(io)?;
        let scan = Scan::run(&*file, &path, &header)?;
        // It must pass the tail check that `open` applies to the last segment.
        scan.torn_range()?;
        let end_offset = scan.end as u64;
        // A rewritten segment continues from its own last frame.
        let next = Position { height: sealed.end.height, ..scan.table.next };
        let mut table = FrameTable { next, ..scan.expect_sealed(sealed.end)? };
        table.truncate_to(end);
        Ok(ActiveSegment { header, file, table, end_offset })
    }

    fn remove_segments(&mut self, starts: &[u64]) -> Result<(), TruncateError> {
        for start in starts {
            // An orphaned sidecar is harmless, so errors are ignored.
            let _ = self.shared.disk.remove(&self.path(sidecar_name(*start)));
            let path = self.path(segment_name(*start));
            if let Err(source) = self.shared.disk.remove(&path) {
                return Err(self.poison_truncation("remove", path, source));
            }
            if let Err(source) = self.shared.disk.sync_dir(&self.shared.dir) {
                return Err(self.poison_truncation("sync the removal of", path, source));
            }
        }
        Ok(())
    }

    fn poison_truncation(
        &mut self,
        what: &'static str,
        path: PathBuf,
        source: io::Error,
    ) -> TruncateError {
        let error = TruncateError::Io { what, path, source };
        self.poisoned = Some(error.to_string());
        error
    }

    fn path(&self, name: String) -> PathBuf {
        self.shared.dir.join(name)
    }
}
