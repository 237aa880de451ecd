//! Segment rewriting, which online [repair](super::repair) and [salvage](super::salvage) share.
//!
//! A rewritten segment has the same heights in new frames. Its last frame id therefore differs from
//! the one in its successor's header, and a flag in its own header says so. A block whose bytes are
//! not available is stored as a *placeholder*, so that the blocks after it keep their heights.
//!
//! # Invariants
//! - A segment is replaced by one rename, after the new file is durable and the old sidecar gone.
//! - Reading a placeholder is an error. It is never returned as a block.

use crate::disk::{Disk, DiskFile, PAGE_BYTES, SECTOR_BYTES, is_data_loss, replace_durably};
use crate::log::frame::{FrameHeader, decode_frame, encode_frame};
use crate::log::segment::{SegmentHeader, segment_name, sidecar_name};
use crate::log::table::FrameTable;
use crate::{Block, HeaderHash};
use std::io;
use std::path::Path;
use std::sync::Arc;

/// The bytes of a placeholder.
pub(super) const PLACEHOLDER: &[u8] = b"KANJO: this block is missing";
/// The header hash of a placeholder, if that was lost too.
pub(super) const UNKNOWN_HASH: HeaderHash = *b"KANJO: this hash is not known...";
/// The suffix of the copy that is kept of a file whose rewrite has lost something.
pub(super) const DAMAGED_SUFFIX: &str = ".damaged";
/// Size at which a new frame begins. Damage costs a whole frame.
const FRAME_BYTES_TARGET: usize = 16 << 10;

impl Block {
    /// Returns a placeholder: it occupies `height` in a log until the block has been fetched.
    pub fn placeholder(height: u64) -> Self {
        Self { height, header_hash: UNKNOWN_HASH, bytes: PLACEHOLDER.to_vec() }
    }

    pub(super) fn is_placeholder(&self) -> bool {
        self.bytes == PLACEHOLDER
    }
}

/// Reads a file from the device. A missing file is empty, and a page that the device cannot read
/// is filled with ones, which no checksum accepts.
pub(super) fn read_leniently(disk: &dyn Disk, path: &Path) -> io::Result<Vec<u8>> {
    read_start(disk, path, u64::MAX).map(|(bytes, _)| bytes)
}

/// Does the same for the first `bytes_max` bytes, and returns the length of the file too.
pub(super) fn read_start(
    disk: &dyn Disk,
    path: &Path,
    bytes_max: u64,
) -> io::Result<(Vec<u8>, u64)> {
    let file = match disk.open(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok((Vec::new(), 0)),
        opened => opened?,
    };
    let len = file.byte_len()?;
    let wanted = usize::try_from(len.min(bytes_max)).map_err(|_| io::ErrorKind::FileTooLarge)?;
    let mut bytes = vec![0; wanted];
    if file.read_exact_at(&mut bytes, 0).is_err() {
        for (page, offset) in bytes.chunks_mut(PAGE_BYTES).zip((0..).step_by(PAGE_BYTES)) {
            match file.read_exact_at(page, offset) {
                Err(error) if is_data_loss(&error) => page.fill(0xff),
                read => read?,
            }
        }
    }
    Ok((bytes, len))
}

/// Returns the blocks that `table` lists in a segment's bytes, with placeholders for damaged ones.
pub(super) fn listed_blocks(bytes: &[u8], table: &FrameTable) -> Vec<Block> {
    let ends = table.frames.iter().skip(1).map(|it| it.first_height).chain([table.next.height]);
    let mut blocks = Vec::with_capacity(table.hashes.len());
    for (entry, end) in table.frames.iter().zip(ends) {
        let stored = bytes.get(entry.start_sector as usize * SECTOR_BYTES..);
        let frame = stored.and_then(|stored| decode_frame(stored).ok());
        let heights = entry.first_height..end;
        for (hash, height) in table.hashes_in(&heights).iter().zip(heights) {
            let found = frame.as_ref().and_then(|it| it.block(height)).filter(|it| it.0 == hash);
            let bytes = found.map_or(PLACEHOLDER, |(_, bytes)| bytes).to_vec();
            blocks.push(Block { height, header_hash: *hash, bytes });
        }
    }
    blocks
}

/// Keeps the bytes of a damaged segment, from which an expert could still recover a flipped bit.
pub(super) fn keep_damaged(
    disk: &dyn Disk,
    dir: &Path,
    start: u64,
    bytes: &[u8],
) -> io::Result<()> {
    let path = dir.join(segment_name(start) + DAMAGED_SUFFIX);
    if disk.open(&path).is_err() {
        replace_durably(disk, &path, bytes)?;
    }
    Ok(())
}

/// The new content of a segment.
pub(super) struct Rewrite {
    pub header: SegmentHeader,
    pub table: FrameTable,
    /// The offset after the last frame.
    pub end_offset: u64,
    bytes: Vec<u8>,
}

impl Rewrite {
    /// Encodes consecutive blocks as a segment that is at least as long as `header` says.
    pub(super) fn new(header: SegmentHeader, mut blocks: &[Block]) -> Self {
        let (mut bytes, mut table) = (header.encode(), FrameTable::new(header.start));
        while !blocks.is_empty() {
            let mut size = 0;
            let fits = |block: &&Block| {
                let had_room = size < FRAME_BYTES_TARGET;
                size += block.bytes.len();
                had_room
            };
            let group: Vec<_> = blocks.iter().take_while(fits).map(Block::as_ref).collect();
            blocks = blocks.split_at(group.len()).1;
            let next = table.next;
            let (frame, _) = encode_frame(Vec::new(), next.sequence, next.previous_id, &group);
            let Ok(head) = FrameHeader::decode(&frame) else { unreachable!("it was just encoded") };
            let hashes = group.iter().map(|block| &block.header_hash);
            table.push(&head, (bytes.len() / SECTOR_BYTES) as u32, hashes);
            bytes.extend_from_slice(&frame);
        }
        let end_offset = bytes.len() as u64;
        let file_bytes = header.file_bytes.max(end_offset);
        let header = SegmentHeader { file_bytes, is_rewritten: true, ..header };
        bytes.splice(..SECTOR_BYTES, header.encode());
        bytes.extend_from_slice(&vec![0; (file_bytes - end_offset) as usize]);
        Self { header, table, end_offset, bytes }
    }

    /// Replaces the segment's file. The caller must then sync `dir`. After an error, the old file
    /// is still in place.
    pub(super) fn install(&self, disk: &dyn Disk, dir: &Path) -> io::Result<Arc<dyn DiskFile>> {
        let start = self.header.start.height;
        match disk.remove(&dir.join(sidecar_name(start))) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => disk.sync_dir(dir)?,
        }
        crate::disk::replace(disk, &dir.join(segment_name(start)), &self.bytes)
    }
}
