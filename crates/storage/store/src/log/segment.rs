//! The segment header format. A segment is a preallocated file of frames.
//!
//! ```text
//! byte  0          8         10  12           16         48             56               64
//!       ┌──────────┬─────────┬───┬────────────┬──────────┬──────────────┬────────────────┐
//!       │ KANJOSEG │ version │ F │ sector 512 │ chain id │ first height │ first sequence │
//!       └──────────┴─────────┴───┴────────────┴──────────┴──────────────┴────────────────┘
//! byte  64                     72                    88              96         112     512
//!       ┌──────────────────────┬─────────────────────┬───────────────┬──────────┬───────┐
//!       │ previous segment's   │ id of the last      │ length of     │ checksum │ zeros │
//!       │ first height         │ frame before it     │ the file      │ of 0..96 │       │
//!       └──────────────────────┴─────────────────────┴───────────────┴──────────┴───────┘
//! ```
//!
//! F is 1 if the segment was [rewritten](super::rewrite), and otherwise 0.
//!
//! The header is synced before the file is renamed into place, so an invalid header always means
//! corruption, never a torn write. A segment's existence also proves that every frame before `first
//! sequence` was synced.

use crate::ChainId;
use crate::bytes::checksum;
use crate::cursor::Cursor;
use crate::disk::SECTOR_BYTES;
use crate::log::table::Position;

pub(crate) const SEGMENT_VERSION: u16 = 1;
/// The header occupies the first sector; frames start after it.
pub(crate) const SEGMENT_HEADER_BYTES: usize = SECTOR_BYTES;
const MAGIC: [u8; 8] = *b"KANJOSEG";
const SUMMED_BYTES: usize = 96;
const NO_PREVIOUS: u64 = u64::MAX;

const _: () = assert!(SUMMED_BYTES + 16 <= SEGMENT_HEADER_BYTES);

/// The first sector of a segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct SegmentHeader {
    pub(crate) chain_id: ChainId,
    pub(crate) start: Position,
    /// First height of the previous segment; `None` for the log's first segment.
    pub(crate) previous_first_height: Option<u64>,
    pub(crate) file_bytes: u64,
    /// Whether its frames are no longer those that its successor continues.
    pub(crate) is_rewritten: bool,
}

/// The reason a segment header cannot be decoded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SegmentHeaderError {
    Damaged(&'static str),
    Version(u16),
}

impl SegmentHeader {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(SEGMENT_HEADER_BYTES);
        out.extend(MAGIC);
        out.extend(SEGMENT_VERSION.to_le_bytes());
        out.extend(u16::from(self.is_rewritten).to_le_bytes());
        out.extend((SECTOR_BYTES as u32).to_le_bytes());
        out.extend(self.chain_id);
        out.extend(self.start.height.to_le_bytes());
        out.extend(self.start.sequence.to_le_bytes());
        out.extend(self.previous_first_height.unwrap_or(NO_PREVIOUS).to_le_bytes());
        out.extend(self.start.previous_id);
        out.extend(self.file_bytes.to_le_bytes());
        out.extend(checksum(&out));
        assert_eq!(out.len(), SUMMED_BYTES + 16);
        out.resize(SEGMENT_HEADER_BYTES, 0);
        out
    }

    pub(crate) fn decode(sector: &[u8]) -> Result<Self, SegmentHeaderError> {
        Self::decode_inner(sector).ok_or(SegmentHeaderError::Damaged("the header is too short"))?
    }

    fn decode_inner(sector: &[u8]) -> Option<Result<Self, SegmentHeaderError>> {
        let mut bytes = Cursor::new("segment header", sector);
        let summed = bytes.take(SUMMED_BYTES).ok()?;
        let sum: [u8; 16] = bytes.array().ok()?;
        let mut bytes = Cursor::new("segment header", summed);
        if bytes.array().ok()? != MAGIC {
            return Some(Err(SegmentHeaderError::Damaged("it does not start with KANJOSEG")));
        }
        // Check the version first: a later format may store its checksum elsewhere.
        let version = bytes.u16().ok()?;
        if version != SEGMENT_VERSION {
            return Some(Err(SegmentHeaderError::Version(version)));
        }
        if checksum(summed) != sum {
            let what = "the segment header does not match its checksum";
            return Some(Err(SegmentHeaderError::Damaged(what)));
        }
        let is_rewritten = bytes.u16().ok()? == 1;
        if bytes.u32().ok()? != SECTOR_BYTES as u32 {
            let what = "the sector size is not 512";
            return Some(Err(SegmentHeaderError::Damaged(what)));
        }
        let chain_id = bytes.array().ok()?;
        let height = bytes.u64().ok()?;
        let sequence = bytes.u64().ok()?;
        let previous_first_height = Some(bytes.u64().ok()?).filter(|height| *height != NO_PREVIOUS);
        let start = Position { height, sequence, previous_id: bytes.array().ok()? };
        let file_bytes = bytes.u64().ok()?;
        Some(Ok(Self { chain_id, start, previous_first_height, file_bytes, is_rewritten }))
    }
}

/// Returns the file name of the segment that starts at `height`.
pub(crate) fn segment_name(height: u64) -> String {
    format!("{height:020}.seg")
}

/// Returns the file name of the sidecar of the segment that starts at `height`.
pub(crate) fn sidecar_name(height: u64) -> String {
    format!("{height:020}.idx")
}

/// Parses the height from a file name such as `00000000000000000042.seg`.
pub(crate) fn parse_name(name: &str, suffix: &str) -> Option<u64> {
    let digits = name.strip_suffix(suffix)?;
    let all_digits = digits.len() == 20 && digits.bytes().all(|byte| byte.is_ascii_digit());
    if all_digits { digits.parse().ok() } else { None }
}
