//! Segment scan: finds the valid frames of a segment, and decides whether what follows is a torn
//! write or corruption.
//!
//! Frame N+1 is written only after frame N has been synced, so only the log's last frame can be
//! torn. A torn write leaves each sector either fully written or blank, and a written sector is
//! never blank (see `sector.rs`). The first invalid frame is therefore classified as follows:
//!
//! | First invalid frame          | Later frame found? | Verdict                             |
//! |------------------------------|--------------------|-------------------------------------|
//! | first sector blank           | no                 | end of log: zero any leftovers      |
//! | valid header, a blank sector | no                 | torn and unacknowledged: discard    |
//! | either of the above          | yes                | acknowledged data was lost: fail    |
//! | valid header, none blank     | –                  | corruption: fail                    |
//! | written, but not a header    | –                  | corruption: fail                    |
//!
//! Nothing is discarded from a sealed segment, because its successor's header proves that all its
//! frames were synced.
//!
//! After a truncation, a frame may start below the end of the preceding frames (but not below the
//! start of its segment). It then supersedes their blocks from its first height on. Sequence
//! numbers and the hash chain continue unbroken, so the rules above still apply.

use crate::disk::{DiskFile, SECTOR_BYTES};
use crate::log::error::ScanError;
use crate::log::frame::{DecodedFrame, FrameError, FrameHeader, decode_frame};
use crate::log::sector::{Tag, is_blank};
use crate::log::segment::{SEGMENT_HEADER_BYTES, SegmentHeader};
use crate::log::sidecar::read_whole;
use crate::log::table::{FrameTable, Position};
use std::ops::Range;
use std::path::Path;

/// A segment read into memory, with the table of its valid frames.
pub(crate) struct Scan<'a> {
    path: &'a Path,
    pub(crate) bytes: Vec<u8>,
    pub(crate) table: FrameTable,
    /// Offset of the end of the valid frames.
    pub(crate) end: usize,
    /// The decoding error at `end`; `None` if that is the end of the file.
    stop: Option<FrameError>,
    is_rewritten: bool,
}

impl<'a> Scan<'a> {
    /// Reads the segment and verifies its frames up to the first invalid one.
    pub(crate) fn run(
        file: &dyn DiskFile,
        path: &'a Path,
        header: &SegmentHeader,
    ) -> Result<Self, ScanError> {
        let height = header.start.height;
        let bytes = read_whole(file).map_err(|source| ScanError::Io {
            path: path.to_owned(),
            height,
            source,
        })?;
        Self::of_bytes(bytes, path, header)
    }

    /// Scans the bytes of a file. Returns `None` if they have another header or length, or their
    /// frames are out of order.
    pub(crate) fn of_file(bytes: Vec<u8>, path: &'a Path, header: &SegmentHeader) -> Option<Self> {
        let file_bytes = bytes.len() as u64;
        Self::of_start((bytes, file_bytes), path, header)
    }

    /// Does the same for the start of a file, which is given with the length of the whole.
    pub(crate) fn of_start(
        (bytes, file_bytes): (Vec<u8>, u64),
        path: &'a Path,
        header: &SegmentHeader,
    ) -> Option<Self> {
        let is_same =
            SegmentHeader::decode(&bytes) == Ok(*header) && file_bytes == header.file_bytes;
        is_same.then(|| Self::of_bytes(bytes, path, header).ok())?
    }

    fn of_bytes(bytes: Vec<u8>, path: &'a Path, header: &SegmentHeader) -> Result<Self, ScanError> {
        let table = FrameTable::new(header.start);
        let is_rewritten = header.is_rewritten;
        let mut scan =
            Self { path, bytes, table, end: SEGMENT_HEADER_BYTES, stop: None, is_rewritten };
        loop {
            let rest = scan.bytes.get(scan.end..).unwrap_or_default();
            if rest.is_empty() {
                return Ok(scan);
            }
            match decode_frame(rest) {
                Ok(frame) => scan.accept(&frame)?,
                Err(error) => {
                    scan.stop = Some(error);
                    return Ok(scan);
                }
            }
        }
    }

    fn accept(&mut self, frame: &DecodedFrame) -> Result<(), ScanError> {
        let header = &frame.header;
        let next = self.table.next;
        let follows = (header.sequence, header.previous_id) == (next.sequence, next.previous_id);
        let heights = self.table.start.height..=next.height;
        if !follows || !heights.contains(&header.first_height) {
            return Err(self.corrupt(format!(
                "frame {} of height {} does not continue the log; expected frame {} of height {}",
                header.sequence, header.first_height, next.sequence, next.height
            )));
        }
        self.table.truncate_to(header.first_height);
        let start_sector = (self.end / SECTOR_BYTES) as u32;
        self.table.push(header, start_sector, frame.header_hashes());
        self.end += header.sectors as usize * SECTOR_BYTES;
        Ok(())
    }

    fn corrupt(&self, what: String) -> ScanError {
        ScanError::Corrupt {
            path: self.path.to_owned(),
            offset: self.end as u64,
            height: self.table.next.height,
            what,
        }
    }

    /// Returns the bytes and offset of the last valid frame, if any.
    pub(crate) fn last_frame(&self) -> Option<(&[u8], u64)> {
        let start = self.table.frames.last()?.start_sector as usize * SECTOR_BYTES;
        Some((self.bytes.get(start..self.end)?, start as u64))
    }

    /// Returns the number of verified frames, including superseded ones.
    pub(crate) fn frames_verified(&self) -> u64 {
        self.table.next.sequence - self.table.start.sequence
    }

    /// Checks a sealed segment against its successor's start and returns its table. The frames must
    /// end exactly there, or at a greater height if the log was truncated just before the successor
    /// was created.
    pub(crate) fn expect_sealed(mut self, end: Position) -> Result<FrameTable, ScanError> {
        let next = self.table.next;
        let all_there = (next.sequence, next.previous_id) == (end.sequence, end.previous_id)
            || (self.is_rewritten && self.torn_range().is_ok_and(|torn| torn.is_empty()));
        if all_there && (self.table.start.height..=next.height).contains(&end.height) {
            self.table.truncate_to(end.height);
            return Ok(FrameTable { next: end, ..self.table });
        }
        if let Some(FrameError::Version(found)) = self.stop {
            return Err(ScanError::Version { path: self.path.to_owned(), found });
        }
        let why = self.stop.map_or("the file ends".to_owned(), |error| error.to_string());
        Err(self.corrupt(format!(
            "{why}; the next segment shows that frames up to {} were acknowledged",
            end.sequence
        )))
    }

    /// Classifies the tail of the last segment. Returns the range to zero, which is empty if the
    /// log ends cleanly.
    pub(crate) fn torn_range(&self) -> Result<Range<usize>, ScanError> {
        let why = match self.stop {
            None => return Ok(self.end..self.end),
            Some(error @ (FrameError::Blank | FrameError::Torn { .. })) => error,
            Some(FrameError::Version(found)) => {
                return Err(ScanError::Version { path: self.path.to_owned(), found });
            }
            Some(error) => return Err(self.corrupt(error.to_string())),
        };
        let mut torn_end = self.end;
        let rest = self.bytes.get(self.end..).unwrap_or_default();
        for (index, sector) in rest.chunks(SECTOR_BYTES).enumerate() {
            // One `memcmp` instead of a loop over bytes: most of a preallocated segment is blank.
            if [0; SECTOR_BYTES].starts_with(sector) {
                continue;
            }
            let offset = self.end + index * SECTOR_BYTES;
            torn_end = offset + sector.len();
            if self.is_of_later_frame(sector, index) {
                return Err(self.corrupt(format!(
                    "{why}; but a later frame was begun at byte {offset}, so this one had been \
                     acknowledged"
                )));
            }
        }
        Ok(self.end..torn_end)
    }

    /// Returns whether this sector, `index` sectors past the end, proves that a later frame was
    /// written.
    fn is_of_later_frame(&self, sector: &[u8], index: usize) -> bool {
        if is_blank(sector) {
            return false;
        }
        let expected = self.table.next.sequence;
        let Some(tag) = Tag::decode(sector) else { return false };
        if tag.belongs_to(expected + 1) {
            return true;
        }
        index > 0 && tag.starts_frame() && FrameHeader::decode(sector).is_ok()
    }
}
