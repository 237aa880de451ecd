//! Sidecar files: a sealed segment's frame table and header hashes, so that opening the log does
//! not read the segment. A sidecar is a checksummed cache. It is never synced, and is rebuilt from
//! the segment if it is missing or corrupt.
//!
//! Sizes are in bytes.
//! ```text
//! KANJOIDX 8 │ version 2 │ zero 2 │ frames u32 │ blocks u32 │ chain id 32
//! │ start: height 8, sequence 8, id of the previous frame 16 │ id of the last frame 16
//! │ frames × { start sector u32, sectors u32, blocks u32 } │ blocks × header hash 32
//! │ BLAKE3-128 of all preceding bytes 16
//! ```
//!
//! Only live frames are listed, and for each only the blocks that no later frame has superseded.
//! The last frame's id covers all frames of the segment, so the start, last id and end height
//! identify the table: a stale sidecar from before a truncation never matches.

use crate::ChainId;
use crate::bytes::{checksum, verified_body};
use crate::disk::{Disk, DiskFile};
use crate::log::segment::sidecar_name;
use crate::log::table::{FrameTable, Position};
use std::io;
use std::path::Path;

const MAGIC: [u8; 8] = *b"KANJOIDX";
const VERSION: u16 = 1;
const FRAME_ENTRY_BYTES: usize = 12;

/// Encodes a sidecar.
pub(crate) fn encode(table: &FrameTable, chain_id: &ChainId) -> Vec<u8> {
    let mut out = Vec::with_capacity(128 + table.frames.len() * 12 + table.hashes.len() * 32);
    out.extend(MAGIC);
    out.extend(VERSION.to_le_bytes());
    out.extend([0; 2]);
    out.extend((table.frames.len() as u32).to_le_bytes());
    out.extend((table.hashes.len() as u32).to_le_bytes());
    out.extend(chain_id);
    out.extend(table.start.height.to_le_bytes());
    out.extend(table.start.sequence.to_le_bytes());
    out.extend(table.start.previous_id);
    out.extend(table.next.previous_id);
    let ends = table.frames.iter().skip(1).map(|frame| frame.first_height);
    for (frame, end) in table.frames.iter().zip(ends.chain([table.next.height])) {
        out.extend(frame.start_sector.to_le_bytes());
        out.extend(frame.sectors.to_le_bytes());
        out.extend(((end - frame.first_height) as u32).to_le_bytes());
    }
    for hash in &table.hashes {
        out.extend(hash);
    }
    out.extend(checksum(&out));
    out
}

/// Decodes a sidecar. Returns `None` if it must be rebuilt. Never panics.
pub(crate) fn decode(bytes: &[u8], chain_id: &ChainId) -> Option<FrameTable> {
    let mut bytes = verified_body(bytes, &MAGIC, VERSION)?;
    let frames = bytes.u32().ok()? as usize;
    let blocks = bytes.u32().ok()? as usize;
    if bytes.array().ok()? != *chain_id {
        return None;
    }
    let start = Position {
        height: bytes.u64().ok()?,
        sequence: bytes.u64().ok()?,
        previous_id: bytes.array().ok()?,
    };
    let last_id = bytes.array().ok()?;
    let expected = frames.checked_mul(FRAME_ENTRY_BYTES)?.checked_add(blocks.checked_mul(32)?)?;
    if bytes.rest().len() != expected {
        return None;
    }
    start.height.checked_add(u64::from(u32::MAX).checked_mul(frames as u64)?)?;
    start.sequence.checked_add(frames as u64)?;
    let mut table = FrameTable::new(start);
    for _ in 0..frames {
        let (start_sector, sectors) = (bytes.u32().ok()?, bytes.u32().ok()?);
        table.push_entry(start_sector, sectors, bytes.u32().ok()?, last_id);
    }
    for _ in 0..blocks {
        table.hashes.push(bytes.array().ok()?);
    }
    (table.hashes.len() as u64 == table.next.height - table.start.height).then_some(table)
}

/// Reads the sidecar of the segment from `start` to `end`, if it exists, is intact and matches.
pub(crate) fn read(
    disk: &dyn Disk,
    dir: &Path,
    chain_id: &ChainId,
    start: Position,
    end: Position,
) -> Option<FrameTable> {
    let file = disk.open(&dir.join(sidecar_name(start.height))).ok()?;
    let bytes = read_whole(&*file).ok()?;
    let mut table = decode(&bytes, chain_id)?;
    // Superseded frames are not listed, so the sequence cannot be counted; the id covers it.
    let found = (table.start, table.next.height, table.next.previous_id);
    table.next.sequence = end.sequence;
    (found == (start, end.height, end.previous_id)).then_some(table)
}

/// Writes a sidecar to a temporary file and renames it. No fsync: the checksum detects a torn
/// write.
pub(crate) fn write(
    disk: &dyn Disk,
    dir: &Path,
    chain_id: &ChainId,
    table: &FrameTable,
) -> io::Result<()> {
    let path = dir.join(sidecar_name(table.start.height));
    let temporary = path.with_extension("idx.tmp");
    let file = disk.create(&temporary)?;
    file.write_all_at(&encode(table, chain_id), 0)?;
    disk.rename(&temporary, &path)
}

/// Reads a whole file into memory.
pub(crate) fn read_whole(file: &dyn DiskFile) -> io::Result<Vec<u8>> {
    let len = usize::try_from(file.byte_len()?).map_err(|_| io::ErrorKind::FileTooLarge)?;
    let mut bytes = vec![0; len];
    file.read_exact_at(&mut bytes, 0)?;
    Ok(bytes)
}
