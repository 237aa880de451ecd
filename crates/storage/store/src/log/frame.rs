//! The frame format. A frame holds one group of blocks and is appended with one write and one
//! fsync.
//!
//! ```text
//! byte   0    8      12       14  16        24            32      36       40
//!        ┌────┬──────┬─────────┬──┬─────────┬─────────────┬───────┬────────┬─
//!        │tag │ KJFR │ version │0 │sequence │first height │blocks │sectors │
//!        └────┴──────┴─────────┴──┴─────────┴─────────────┴───────┴────────┴─
//! byte   40              48                    64           80               96
//!       ─┬───────────────┬─────────────────────┬────────────┬────────────────┬────────
//!        │payload length │id of previous frame │ body hash  │ id (checksum)  │ payload …
//!       ─┴───────────────┴─────────────────────┴────────────┴────────────────┴────────
//! ```
//!
//! The *body hash* is BLAKE3-128 of everything from byte 96 to the end of the last sector,
//! including tags and padding. The *id* is BLAKE3-128 of bytes 0..80, so it covers the whole frame
//! and, through the previous id, forms a hash chain over all earlier frames.
//!
//! With the sector tags removed, the payload holds for each block: height `u64`, header hash (32
//! bytes), length `u32` and the block's bytes. All integers are little-endian.

use crate::bytes::checksum;
use crate::cursor::Cursor;
use crate::disk::SECTOR_BYTES;
use crate::log::sector::{
    FRAME_SECTORS_MAX, SECTOR_DATA_BYTES, SectorWriter, TAG_BYTES, Tag, is_blank,
};
use crate::{BlockRef, HeaderHash};

/// A frame's identifier: the checksum of its header.
pub type FrameId = [u8; 16];

/// The frame format this build writes and reads.
pub(crate) const FRAME_VERSION: u16 = 1;
pub(crate) const FRAME_HEADER_BYTES: usize = 96;
const SUMMED_BYTES: usize = 80;
const MAGIC: [u8; 4] = *b"KJFR";
/// Size of the prefix before each block in the payload.
pub(crate) const BLOCK_PREFIX_BYTES: usize = 8 + 32 + 4;
/// Payload bytes that fit in the first sector.
pub(crate) const FIRST_SECTOR_PAYLOAD_BYTES: usize = SECTOR_BYTES - FRAME_HEADER_BYTES;

const _: () = assert!(SUMMED_BYTES + size_of::<FrameId>() == FRAME_HEADER_BYTES);
const _: () = assert!(FRAME_HEADER_BYTES < SECTOR_BYTES);

/// A decoded frame header.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FrameHeader {
    /// The frame's sequence number, consecutive from 0 throughout the log.
    pub sequence: u64,
    /// Height of the first block.
    pub first_height: u64,
    /// Number of blocks; at least 1.
    pub block_count: u32,
    /// The frame's length in 512-byte sectors.
    pub sectors: u32,
    /// Payload size, excluding tags and padding.
    pub payload_bytes: u64,
    /// Id of the previous frame; zeros for the log's first frame.
    pub previous_id: FrameId,
    /// This frame's id.
    pub id: FrameId,
    body_hash: [u8; 16],
}

/// The reason a frame cannot be decoded.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum FrameError {
    /// The sector was never written.
    #[error("there is no frame here: the sector is blank")]
    Blank,
    /// The header is missing or fails its checksum.
    #[error("the frame header does not match its checksum")]
    Header,
    /// The header is intact but has an unsupported version.
    #[error("unsupported frame format version {0}; this build reads version {FRAME_VERSION}")]
    Version(u16),
    /// The input is shorter than the length in the header.
    #[error("the frame is {needed} bytes long, but only {given} are present")]
    Short {
        /// The length in the header.
        needed: u64,
        /// The length of the input.
        given: u64,
    },
    /// A torn write: at least one of the frame's sectors was never written.
    #[error("sector {sector} of the frame was never written")]
    Torn {
        /// Index of the first blank sector within the frame.
        sector: u32,
    },
    /// All sectors were written, but the body fails its checksum.
    #[error("the frame does not match its BLAKE3 checksum")]
    Body,
    /// The checksums match but the content is inconsistent, so this crate did not write it.
    #[error("the frame is inconsistent: {0}")]
    Content(&'static str),
}

/// The location of a block within its frame's payload.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Entry {
    start: usize,
    len: usize,
    header_hash: HeaderHash,
}

/// A decoded frame with verified checksums.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DecodedFrame {
    /// The frame's header.
    pub header: FrameHeader,
    payload: Vec<u8>,
    entries: Vec<Entry>,
}

impl DecodedFrame {
    /// Returns the header hash and bytes of the block at `height`, if the frame contains it.
    pub fn block(&self, height: u64) -> Option<(&HeaderHash, &[u8])> {
        let index = usize::try_from(height.checked_sub(self.header.first_height)?).ok()?;
        let entry = self.entries.get(index)?;
        let bytes = self.payload.get(entry.start..entry.start + entry.len)?;
        Some((&entry.header_hash, bytes))
    }

    /// Returns the blocks' header hashes in height order.
    pub fn header_hashes(&self) -> impl Iterator<Item = &HeaderHash> {
        self.entries.iter().map(|entry| &entry.header_hash)
    }

    /// Returns the approximate memory usage.
    pub(crate) fn memory_bytes(&self) -> usize {
        self.payload.len() + self.entries.len() * size_of::<Entry>()
    }
}

/// Returns the sectors needed for a payload of this size, or `None` if it exceeds the frame limit.
pub(crate) fn sectors_for(payload_bytes: u64) -> Option<u32> {
    let rest = payload_bytes.saturating_sub(FIRST_SECTOR_PAYLOAD_BYTES as u64);
    let sectors = 1 + rest.div_ceil(SECTOR_DATA_BYTES as u64);
    u32::try_from(sectors).ok().filter(|sectors| *sectors <= FRAME_SECTORS_MAX)
}

/// Returns the payload capacity of `sectors` sectors, in bytes.
pub(crate) fn payload_capacity(sectors: u64) -> u64 {
    match sectors.checked_sub(1) {
        Some(rest) => FIRST_SECTOR_PAYLOAD_BYTES as u64 + rest * SECTOR_DATA_BYTES as u64,
        None => 0,
    }
}

/// Returns the payload size of these blocks.
pub(crate) fn payload_bytes(blocks: &[BlockRef<'_>]) -> u64 {
    blocks.iter().map(|block| (BLOCK_PREFIX_BYTES + block.bytes.len()) as u64).sum()
}

/// Encodes a frame, reusing the allocation of `buffer`. Returns the frame and its id.
///
/// The caller must have checked that the group is non-empty, consecutive and within the size limit.
pub(crate) fn encode_frame(
    buffer: Vec<u8>,
    sequence: u64,
    previous_id: FrameId,
    blocks: &[BlockRef<'_>],
) -> (Vec<u8>, FrameId) {
    let payload = payload_bytes(blocks);
    let sectors = sectors_for(payload).unwrap_or(0);
    let first_height = blocks.first().map_or(0, |block| block.height);
    assert!(sectors > 0 && !blocks.is_empty(), "the caller checks that the group fits");

    let mut writer = SectorWriter::new(buffer, sectors, sequence);
    writer.put(&[0; FRAME_HEADER_BYTES - TAG_BYTES]);
    for block in blocks {
        writer.put(&block.height.to_le_bytes());
        writer.put(&block.header_hash);
        writer.put(&(block.bytes.len() as u32).to_le_bytes());
        writer.put(block.bytes);
    }
    let mut frame = writer.finish();

    let (head, body) = frame.split_at_mut(FRAME_HEADER_BYTES);
    let mut header = Vec::with_capacity(FRAME_HEADER_BYTES);
    header.extend(Tag::new(0, sectors, sequence).encode());
    header.extend(MAGIC);
    header.extend(FRAME_VERSION.to_le_bytes());
    header.extend([0; 2]);
    header.extend(sequence.to_le_bytes());
    header.extend(first_height.to_le_bytes());
    header.extend((blocks.len() as u32).to_le_bytes());
    header.extend(sectors.to_le_bytes());
    header.extend(payload.to_le_bytes());
    header.extend(previous_id);
    header.extend(checksum(body));
    let id = checksum(&header);
    header.extend(id);
    head.copy_from_slice(&header);
    (frame, id)
}

impl FrameHeader {
    /// Decodes the header in the first sector of a frame.
    pub fn decode(sector: &[u8]) -> Result<Self, FrameError> {
        let sector = sector.get(..SECTOR_BYTES.min(sector.len())).unwrap_or(sector);
        if is_blank(sector) {
            return Err(FrameError::Blank);
        }
        Self::decode_written(sector).ok_or(FrameError::Header)?
    }

    fn decode_written(sector: &[u8]) -> Option<Result<Self, FrameError>> {
        let tag = Tag::decode(sector)?;
        let mut bytes = Cursor::new("frame", sector);
        let summed = bytes.take(SUMMED_BYTES).ok()?;
        let id: FrameId = bytes.array().ok()?;
        let mut bytes = Cursor::new("frame", summed);
        bytes.take(TAG_BYTES).ok()?;
        if bytes.array().ok()? != MAGIC || checksum(summed) != id || !tag.starts_frame() {
            return None;
        }
        let version = bytes.u16().ok()?;
        if version != FRAME_VERSION {
            return Some(Err(FrameError::Version(version)));
        }
        bytes.u16().ok()?;
        let header = Self {
            sequence: bytes.u64().ok()?,
            first_height: bytes.u64().ok()?,
            block_count: bytes.u32().ok()?,
            sectors: bytes.u32().ok()?,
            payload_bytes: bytes.u64().ok()?,
            previous_id: bytes.array().ok()?,
            body_hash: bytes.array().ok()?,
            id,
        };
        Some(header.check(tag))
    }

    fn check(self, tag: Tag) -> Result<Self, FrameError> {
        if sectors_for(self.payload_bytes) != Some(self.sectors) {
            return Err(FrameError::Content("extent and payload length differ"));
        }
        if tag != Tag::new(0, self.sectors, self.sequence) {
            return Err(FrameError::Content("tag and header differ"));
        }
        if self.block_count == 0 {
            return Err(FrameError::Content("a frame without blocks"));
        }
        if self.first_height.checked_add(u64::from(self.block_count)).is_none() {
            return Err(FrameError::Content("heights beyond 2^64"));
        }
        Ok(self)
    }

    /// Length of the frame on disk.
    pub fn extent_bytes(&self) -> u64 {
        u64::from(self.sectors) * SECTOR_BYTES as u64
    }
}

/// Decodes and verifies the frame at the start of `bytes`, ignoring any data after it. Never panics
/// on any input; this is a fuzz target.
pub fn decode_frame(bytes: &[u8]) -> Result<DecodedFrame, FrameError> {
    let header = FrameHeader::decode(bytes)?;
    let needed = header.extent_bytes();
    let extent = usize::try_from(needed)
        .ok()
        .and_then(|needed| bytes.get(..needed))
        .ok_or(FrameError::Short { needed, given: bytes.len() as u64 })?;
    let body = extent.get(FRAME_HEADER_BYTES..).unwrap_or_default();
    if checksum(body) != header.body_hash {
        let blank = extent.chunks(SECTOR_BYTES).position(is_blank);
        return Err(match blank {
            Some(sector) => FrameError::Torn { sector: sector as u32 },
            None => FrameError::Body,
        });
    }
    let payload = extract_payload(&header, extent)?;
    let entries = parse_entries(&header, &payload)?;
    Ok(DecodedFrame { header, payload, entries })
}

/// Verifies and strips the sector tags.
fn extract_payload(header: &FrameHeader, extent: &[u8]) -> Result<Vec<u8>, FrameError> {
    let mut payload = Vec::with_capacity(extent.len());
    for (index, sector) in extent.chunks(SECTOR_BYTES).enumerate() {
        let skipped = if index == 0 { FRAME_HEADER_BYTES } else { TAG_BYTES };
        let tag = Tag::new(index as u32, header.sectors, header.sequence);
        if !sector.starts_with(&tag.encode()) {
            return Err(FrameError::Content("unexpected sector tag"));
        }
        payload.extend_from_slice(sector.get(skipped..).unwrap_or_default());
    }
    // `check` has established that the payload ends in the last sector.
    payload.truncate(header.payload_bytes as usize);
    Ok(payload)
}

fn parse_entries(header: &FrameHeader, payload: &[u8]) -> Result<Vec<Entry>, FrameError> {
    let ends_early = FrameError::Content("the payload ends inside a block");
    let possible = payload.len() / BLOCK_PREFIX_BYTES;
    let mut entries = Vec::with_capacity(possible.min(header.block_count as usize));
    let mut bytes = Cursor::new("frame", payload);
    for index in 0..u64::from(header.block_count) {
        if bytes.u64().map_err(|_| ends_early)? != header.first_height + index {
            return Err(FrameError::Content("heights are not consecutive"));
        }
        let header_hash = bytes.array().map_err(|_| ends_early)?;
        let len = bytes.u32().map_err(|_| ends_early)? as usize;
        let start = payload.len() - bytes.rest().len();
        bytes.take(len).map_err(|_| ends_early)?;
        entries.push(Entry { start, len, header_hash });
    }
    if !bytes.rest().is_empty() {
        return Err(FrameError::Content("trailing bytes after the last block"));
    }
    Ok(entries)
}
