//! Scrubbing and online repair: finds damaged blocks in an open log, and replaces them by copies
//! that the caller has fetched and verified.
//!
//! # Invariants
//! - A scrub reads the file that has the segment's name now, never a cached frame or handle.
//! - A repair changes only the blocks that it is given, and never the length of the log.

use crate::Block;
use crate::log::archive::read_stub;
use crate::log::error::ScanError;
use crate::log::prepare::Preparer;
use crate::log::read::{ActiveSegment, LogReader, SealedSegment, Shared, Tier};
use crate::log::rewrite::{
    DAMAGED_SUFFIX, Rewrite, keep_damaged, listed_blocks, read_leniently, read_start,
};
use crate::log::scan::Scan;
use crate::log::segment::{SegmentHeader, segment_name, sidecar_name};
use crate::log::sidecar;
use crate::log::table::FrameTable;
use std::collections::BTreeSet;
use std::io;
use std::ops::Range;
use std::sync::Arc;

/// The result of scrubbing one file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Scrub {
    /// The heights that the file should hold.
    pub heights: Range<u64>,
    /// The number of bytes that were verified.
    pub bytes: u64,
    /// What was found.
    pub condition: Condition,
}

/// The condition of a scrubbed file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Condition {
    /// Nothing is wrong.
    Intact,
    /// These blocks cannot be read. The list is empty if only the file's structure is damaged.
    Damaged(Vec<u64>),
    /// The table of the file's blocks is lost. Close the log, and [salvage](super::salvage) it.
    NeedsSalvage,
}

enum Segment {
    Sealed(SealedSegment),
    Active { header: SegmentHeader, table: FrameTable, end_offset: u64 },
}

impl Shared {
    /// Returns the first segment that ends above `height`.
    fn segment_from(&self, height: u64) -> Option<Segment> {
        let index = self.index.read();
        let at = index.sealed.partition_point(|it| it.end.height <= height);
        if let Some(sealed) = index.sealed.get(at) {
            return Some(Segment::Sealed(*sealed));
        }
        let active = index.active.as_ref().filter(|_| height < index.next_height)?;
        let header = active.header;
        let end_offset = active.end_offset;
        Some(Segment::Active { header, table: active.table.clone(), end_offset })
    }

    fn scrub_sealed(&self, sealed: &SealedSegment) -> io::Result<Condition> {
        let start = sealed.header.start;
        let disk = &*self.disk;
        if sealed.tier != Tier::Local {
            return match read_stub(self, start.height) {
                Ok(_) => Ok(Condition::Intact),
                Err(ScanError::Io { source, .. }) => Err(source),
                Err(_) => Ok(Condition::NeedsSalvage),
            };
        }
        let path = self.dir.join(segment_name(start.height));
        if let Ok(file) = disk.open(&path) {
            file.evict_from_cache(0, sealed.header.file_bytes);
        }
        let bytes = read_leniently(disk, &path)?;
        let scan = Scan::of_file(bytes.clone(), &path, &sealed.header);
        if let Some(table) = scan.and_then(|scan| scan.expect_sealed(sealed.end).ok()) {
            let stored = sidecar::read(disk, &self.dir, &self.chain_id, start, sealed.end);
            if stored.is_none_or(|stored| stored.frames != table.frames) {
                sidecar::write(disk, &self.dir, &self.chain_id, &table)?;
                self.evict_sealed(sealed);
            }
            return Ok(condition(&bytes, &table, true, sealed.header.is_rewritten));
        }
        let Some(table) = self.known_table(sealed) else {
            // Without a sidecar, the next `open` reads the segment and reports the damage.
            let _ = disk.remove(&self.dir.join(sidecar_name(start.height)));
            return Ok(Condition::NeedsSalvage);
        };
        Ok(condition(&bytes, &table, false, true))
    }

    /// Returns a local segment's table, even if its file is missing.
    fn known_table(&self, sealed: &SealedSegment) -> Option<FrameTable> {
        sidecar::read(&*self.disk, &self.dir, &self.chain_id, sealed.header.start, sealed.end)
            .or_else(|| Some((*self.open_sealed(sealed).ok()?.table).clone()))
    }
}

fn condition(bytes: &[u8], table: &FrameTable, is_valid: bool, is_rewritten: bool) -> Condition {
    // `append` can add placeholders too, and those have no hash.
    if is_valid && !is_rewritten && !table.hashes.contains(&super::rewrite::UNKNOWN_HASH) {
        return Condition::Intact;
    }
    let missing = listed_blocks(bytes, table).into_iter().filter(Block::is_placeholder);
    let missing: Vec<u64> = missing.map(|block| block.height).collect();
    if is_valid && missing.is_empty() { Condition::Intact } else { Condition::Damaged(missing) }
}

impl LogReader {
    /// Verifies the first segment that ends above `height`, and rewrites its sidecar if that is
    /// damaged. Of an archived or dropped segment, it verifies the stub. Returns `None` at the end
    /// of the log.
    ///
    /// # Errors
    /// Fails on an I/O error that does not mean damage, and if the segment has moved meanwhile.
    pub fn scrub(&self, height: u64) -> io::Result<Option<Scrub>> {
        let shared = &*self.shared;
        let generation = shared.index.read().generation;
        let scrub = match shared.segment_from(height) {
            None => return Ok(None),
            Some(Segment::Sealed(sealed)) => {
                let heights = sealed.header.start.height..sealed.end.height;
                let bytes = match sealed.tier {
                    Tier::Local => sealed.header.file_bytes,
                    Tier::Archived | Tier::Dropped => 32 * (heights.end - heights.start),
                };
                Scrub { heights, bytes, condition: shared.scrub_sealed(&sealed)? }
            }
            Some(Segment::Active { header, table, end_offset }) => {
                let path = shared.dir.join(segment_name(header.start.height));
                // What follows `end_offset` is blank, or in the middle of an append.
                let (used, file_bytes) = read_start(&*shared.disk, &path, end_offset)?;
                let scan = Scan::of_start((used.clone(), file_bytes), &path, &header);
                let is_valid = scan.is_some_and(|scan| scan.end as u64 >= end_offset);
                let condition = condition(&used, &table, is_valid, header.is_rewritten);
                Scrub {
                    heights: header.start.height..table.next.height,
                    bytes: header.file_bytes,
                    condition,
                }
            }
        };
        if scrub.condition != Condition::Intact && shared.index.read().generation != generation {
            return Err(io::ErrorKind::Interrupted.into());
        }
        Ok(Some(scrub))
    }

    /// Returns whether `height` is at or above the start of the segment that is appended to.
    pub fn is_in_last_segment(&self, height: u64) -> bool {
        self.shared.index.read().active.as_ref().is_none_or(|it| height >= it.header.start.height)
    }

    /// Returns some of the heights at which reads have met damage since the last call.
    pub fn take_damage_reports(&self) -> BTreeSet<u64> {
        std::mem::take(&mut self.shared.damage_reports.lock())
    }

    /// Returns the first heights of the local segments that have been rewritten, and so may hold
    /// placeholders.
    pub fn rewritten_segments(&self) -> Vec<u64> {
        let index = self.shared.index.read();
        let sealed = index.sealed.iter().filter(|it| it.tier == Tier::Local).map(|it| it.header);
        let headers = sealed.chain(index.active.as_ref().map(|it| it.header));
        headers.filter(|it| it.is_rewritten).map(|it| it.start.height).collect()
    }
}

impl Preparer {
    /// Returns a reader of the log.
    pub fn reader(&self) -> LogReader {
        LogReader::new(self.shared().clone())
    }

    /// Rewrites the local segment that holds `height`, with those of `replacements` that belong in
    /// it. Other damaged blocks become placeholders. Replace only blocks that are never truncated.
    /// Appends wait meanwhile only if it is the last segment.
    ///
    /// # Errors
    /// Fails on an I/O error, and if the segment is not local or has moved meanwhile.
    pub fn repair(&self, height: u64, replacements: &[Block]) -> io::Result<()> {
        let shared = self.shared();
        let moved = || io::Error::from(io::ErrorKind::Interrupted);
        let _files = shared.file_changes.lock();
        let mut appends = Some(shared.appends.lock());
        let (header, table, end) = match shared.segment_from(height).ok_or_else(moved)? {
            Segment::Active { header, table, .. } => (header, table, None),
            Segment::Sealed(sealed) if sealed.tier == Tier::Local => {
                appends = None;
                let table = shared.known_table(&sealed).ok_or_else(moved)?;
                (SegmentHeader { file_bytes: 0, ..sealed.header }, table, Some(sealed))
            }
            Segment::Sealed(_) => return Err(moved()),
        };
        let disk = &*shared.disk;
        let dir = &shared.dir;
        let start = header.start.height;
        let old = read_leniently(disk, &dir.join(segment_name(start)))?;
        let mut blocks = listed_blocks(&old, &table);
        for new in replacements {
            let at = new.height.checked_sub(start).and_then(|at| usize::try_from(at).ok());
            at.and_then(|at| blocks.get_mut(at)).into_iter().for_each(|old| old.clone_from(new));
        }
        if blocks.iter().any(Block::is_placeholder) {
            keep_damaged(disk, dir, start, &old)?;
        }
        let rewrite = Rewrite::new(header, &blocks);
        let sidecars = shared.sidecar_writes.lock();
        let file = rewrite.install(disk, dir)?;
        let Rewrite { header, mut table, end_offset, .. } = rewrite;
        let mut index = shared.index.write();
        index.generation += 1;
        match end {
            None => index.active = Some(ActiveSegment { header, file, table, end_offset }),
            Some(sealed) => {
                let same = index.sealed.iter_mut().filter(|it| it.header == sealed.header);
                same.for_each(|it| it.header = header);
                table.next = sealed.end;
                shared.evict_sealed(&sealed);
                shared.cache_sealed(file, Arc::new(table));
            }
        }
        drop((index, sidecars));
        let synced = disk.sync_dir(dir);
        if let (Err(error), Some(poison)) = (&synced, &mut appends) {
            // A crash could bring the old file back, without the blocks appended from now on.
            **poison = Some(format!("cannot sync {} after a repair: {error}", dir.display()));
        }
        shared.flush_sidecars();
        synced
    }

    /// Deletes the copies that were kept of damaged segments. Call it when nothing is missing.
    ///
    /// # Errors
    /// Fails on an I/O error.
    pub fn remove_damaged_copies(&self) -> io::Result<()> {
        let Shared { disk, dir, .. } = &**self.shared();
        let mut names = disk.list(dir)?.into_iter().filter(|it| it.ends_with(DAMAGED_SUFFIX));
        names.try_for_each(|name| disk.remove(&dir.join(name)))
    }
}
