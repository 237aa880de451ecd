//! Salvage: makes a closed log that [`BlockLog::open`](super::BlockLog::open) refuses valid again,
//! and keeps every frame that is intact. It is for replicas, which can fetch what is missing.
//!
//! # Invariants
//! - Damage in the middle leaves at least one placeholder. Only damage at the end shortens the
//!   log, and the caller hears of that before anything changes.
//! - A lost frame may have superseded the blocks before it. The caller must therefore check the
//!   blocks that precede each placeholder, and those at the end.

use crate::disk::{Disk, SECTOR_BYTES, create_dir_durably};
use crate::log::archive::{ArchiveStub, stub_name};
use crate::log::error::OpenError;
use crate::log::frame::{FrameError, decode_frame};
use crate::log::open::take_lock;
use crate::log::rewrite::{Rewrite, UNKNOWN_HASH, keep_damaged, listed_blocks, read_leniently};
use crate::log::scan::Scan;
use crate::log::sector::is_blank;
use crate::log::segment::{
    SEGMENT_VERSION, SegmentHeader, SegmentHeaderError, parse_name, segment_name,
};
use crate::log::sidecar;
use crate::log::table::{FrameTable, Position};
use crate::{Block, ChainId};
use std::collections::BTreeMap;
use std::io;
use std::path::Path;

/// Limit on the heights of one segment, which keeps a stray file name from exhausting memory.
const SEGMENT_BLOCKS_MAX: u64 = 1 << 24;

/// What is left of a segment.
#[derive(Clone, Copy, Default)]
struct Remains {
    header: Option<SegmentHeader>,
    file_bytes: u64,
    is_stub: bool,
    /// The end that an intact stub records.
    stub_end: Option<Position>,
}

struct Salvage<'a> {
    disk: &'a dyn Disk,
    dir: &'a Path,
    chain_id: ChainId,
}

/// Rewrites the damaged and missing segments of the log in `dir`. It calls `before_shortening` if
/// blocks may be missing from the end. Damaged frames that would not keep the log from opening
/// are left to [`LogReader::scrub`](super::LogReader::scrub).
///
/// # Errors
/// Fails on an I/O error, and if the log is open or is of another chain or format version.
pub fn salvage(
    disk: &dyn Disk,
    dir: &Path,
    chain_id: ChainId,
    before_shortening: &mut dyn FnMut() -> io::Result<()>,
) -> Result<(), OpenError> {
    let this = Salvage { disk, dir, chain_id };
    create_dir_durably(disk, dir).map_err(|error| this.failed(error))?;
    let _lock = take_lock(disk, dir)?;
    let segments = this.list()?;
    let mut previous_first_height = None;
    let mut previous_end = None;
    for (&height, remains) in &segments {
        let first = Position { height, sequence: 0, previous_id: [0; 16] };
        let start = previous_end.unwrap_or(first);
        let file_bytes = 0;
        let derived = SegmentHeader {
            chain_id,
            start,
            previous_first_height,
            file_bytes,
            is_rewritten: true,
        };
        let header = SegmentHeader { previous_first_height, ..remains.header.unwrap_or(derived) };
        let next = segments.range(height..).nth(1);
        let salvaged = match next {
            Some((&end, next)) => this.sealed(header, remains, end, next.header).map(Some),
            None if remains.is_stub => {
                return Err(OpenError::MissingLastSegment { dir: dir.to_owned(), found: height });
            }
            None => this.last(header, before_shortening).map(|()| None),
        };
        previous_end = salvaged.map_err(|error| this.failed(error))?;
        previous_first_height = Some(height);
    }
    Ok(())
}

impl Salvage<'_> {
    fn failed(&self, source: io::Error) -> OpenError {
        OpenError::Io { what: "salvage", path: self.dir.to_owned(), source }
    }

    /// Returns the segments by first height, including those that only a successor names.
    fn list(&self) -> Result<BTreeMap<u64, Remains>, OpenError> {
        let mut segments = BTreeMap::new();
        // A segment sorts after its stub, and takes precedence over it as it does in `open`.
        for name in self.disk.list(self.dir).map_err(|error| self.failed(error))? {
            let path = self.dir.join(&name);
            if let Some(height) = parse_name(&name, ".arc") {
                let bytes = read_leniently(self.disk, &path).map_err(|error| self.failed(error))?;
                let stub = ArchiveStub::decode(&bytes, &self.chain_id);
                let (header, stub_end) = stub.map(|it| (it.header, it.table.next)).unzip();
                segments.insert(height, Remains { header, file_bytes: 0, is_stub: true, stub_end });
            } else if let Some(height) = parse_name(&name, ".seg") {
                segments.insert(height, self.examine(&path, height)?);
            }
        }
        let named = segments.values().filter_map(|it| it.header?.previous_first_height);
        for height in named.collect::<Vec<_>>() {
            segments.entry(height).or_default();
        }
        Ok(segments)
    }

    fn examine(&self, path: &Path, height: u64) -> Result<Remains, OpenError> {
        let file = self.disk.open(path).map_err(|error| self.failed(error))?;
        let file_bytes = file.byte_len().map_err(|error| self.failed(error))?;
        let mut sector = vec![0; SECTOR_BYTES];
        let path = path.to_owned();
        if file.read_exact_at(&mut sector, 0).is_err() {
            return Ok(Remains { file_bytes, ..Remains::default() });
        }
        let header = match SegmentHeader::decode(&sector) {
            Ok(header) if header.chain_id != self.chain_id => {
                let expected = self.chain_id;
                let found = header.chain_id;
                return Err(OpenError::WrongChain { path, expected, found });
            }
            Ok(header) if header.start.height != height => {
                return Err(OpenError::SegmentName {
                    path,
                    expected: header.start.height.to_string(),
                });
            }
            Ok(header) => Some(header),
            Err(SegmentHeaderError::Version(found)) => {
                // If the checksum fits this build's version, the field itself is damaged.
                sector.splice(8..10, SEGMENT_VERSION.to_le_bytes());
                let unknown = OpenError::UnknownVersion { path, found, supported: SEGMENT_VERSION };
                SegmentHeader::decode(&sector).map_err(|_| unknown)?;
                None
            }
            Err(SegmentHeaderError::Damaged(_)) => None,
        };
        Ok(Remains { header, file_bytes, ..Remains::default() })
    }

    /// Salvages a segment that ends at height `end`, and returns the position after it.
    fn sealed(
        &self,
        header: SegmentHeader,
        remains: &Remains,
        end: u64,
        successor: Option<SegmentHeader>,
    ) -> io::Result<Position> {
        let start = header.start;
        let known_end = successor.map(|it| it.start).or(remains.stub_end);
        if end - start.height > SEGMENT_BLOCKS_MAX {
            return Err(io::Error::other(format!("blocks {} to {end} are missing", start.height)));
        }
        if remains.is_stub {
            let end = known_end.unwrap_or(Position { height: end, ..start });
            if remains.header != Some(header) {
                self.replace_stub(header, end)?;
            }
            return Ok(end);
        }
        let read = |end| sidecar::read(self.disk, self.dir, &self.chain_id, start, end);
        let table = known_end.and_then(read);
        let is_whole = remains.header == Some(header) && remains.file_bytes == header.file_bytes;
        if let Some(table) = table.as_ref().filter(|_| is_whole) {
            return Ok(table.next);
        }
        let path = self.dir.join(segment_name(start.height));
        let bytes = read_leniently(self.disk, &path)?;
        let mut found = find_blocks(&bytes, start)?;
        let end = known_end.unwrap_or(Position { height: end, ..found.next });
        let scan = Scan::of_file(bytes.clone(), &path, &header);
        if !found.is_cut && scan.is_some_and(|scan| scan.expect_sealed(end).is_ok()) {
            return Ok(end);
        }
        let is_linked = header.is_rewritten || found.next.previous_id == end.previous_id;
        found.continue_at(end.height, is_linked && !found.is_cut);
        let blocks = table.map_or(found.blocks, |table| listed_blocks(&bytes, &table));
        self.rewrite(SegmentHeader { file_bytes: 0, ..header }, &bytes, &blocks)?;
        Ok(end)
    }

    fn last(
        &self,
        header: SegmentHeader,
        before_shortening: &mut dyn FnMut() -> io::Result<()>,
    ) -> io::Result<()> {
        let path = self.dir.join(segment_name(header.start.height));
        let bytes = read_leniently(self.disk, &path)?;
        if Scan::of_file(bytes.clone(), &path, &header).is_some_and(|it| it.torn_range().is_ok()) {
            return Ok(());
        }
        let found = find_blocks(&bytes, header.start)?;
        // A file that was cut exactly after a frame, or inside blank space, looks complete.
        let is_whole = match header.file_bytes {
            0 => found.end_offset + SECTOR_BYTES <= bytes.len(),
            expected => bytes.len() as u64 >= expected,
        };
        if found.is_cut || !is_whole {
            before_shortening()?;
        }
        self.rewrite(header, &bytes, &found.blocks)
    }

    fn rewrite(&self, header: SegmentHeader, old: &[u8], blocks: &[Block]) -> io::Result<()> {
        keep_damaged(self.disk, self.dir, header.start.height, old)?;
        Rewrite::new(header, blocks).install(self.disk, self.dir)?;
        self.disk.sync_dir(self.dir)
    }

    /// Records a segment as dropped. If it is in an archive, relocating that finds it again.
    fn replace_stub(&self, header: SegmentHeader, end: Position) -> io::Result<()> {
        let mut table = FrameTable::new(header.start);
        let count = end.height - header.start.height;
        table.push_entry(0, 0, count as u32, end.previous_id);
        (table.next, table.hashes) = (end, vec![UNKNOWN_HASH; count as usize]);
        let bytes = ArchiveStub { header, archive: None, table }.encode(&self.chain_id);
        let path = self.dir.join(stub_name(header.start.height));
        crate::disk::replace_durably(self.disk, &path, &bytes)
    }
}

/// The blocks of the intact frames of a segment.
struct FoundBlocks {
    start: u64,
    /// Consecutive from `start`, with placeholders.
    blocks: Vec<Block>,
    /// The position and the offset after the last intact frame.
    next: Position,
    end_offset: usize,
    /// Whether anything was written after that frame.
    is_cut: bool,
}

impl FoundBlocks {
    /// Truncates or extends the blocks so that `height` comes next. `is_linked` tells whether no
    /// frame is missing before it.
    fn continue_at(&mut self, height: u64, is_linked: bool) {
        let kept = (height - self.start).saturating_sub(u64::from(!is_linked));
        self.blocks.truncate(kept as usize);
        let missing = self.start + self.blocks.len() as u64..height;
        self.blocks.extend(missing.map(Block::placeholder));
    }
}

/// Searches a segment for frames. Sector tags keep a payload from imitating one.
fn find_blocks(bytes: &[u8], next: Position) -> io::Result<FoundBlocks> {
    let start = next.height;
    let mut offset = SECTOR_BYTES;
    let mut found = FoundBlocks { start, blocks: vec![], next, end_offset: offset, is_cut: false };
    while let Some(rest) = bytes.get(offset..).filter(|rest| !rest.is_empty()) {
        let sector = rest.get(..SECTOR_BYTES).unwrap_or(rest);
        let is_zero = [0; SECTOR_BYTES].starts_with(sector);
        let frame = match if is_zero { Err(FrameError::Blank) } else { decode_frame(rest) } {
            Err(error @ FrameError::Version(_)) => return Err(io::Error::other(error)),
            frame => frame.ok().filter(|it| {
                (start..start.saturating_add(SEGMENT_BLOCKS_MAX)).contains(&it.header.first_height)
                    && (found.blocks.is_empty() || it.header.sequence >= found.next.sequence)
            }),
        };
        let Some(frame) = frame else {
            found.is_cut |= !is_zero && !is_blank(sector);
            offset += SECTOR_BYTES;
            continue;
        };
        let head = frame.header;
        found.continue_at(head.first_height, head.previous_id == found.next.previous_id);
        found.blocks.extend((head.first_height..).map_while(|height| {
            let (hash, bytes) = frame.block(height)?;
            Some(Block { height, header_hash: *hash, bytes: bytes.to_vec() })
        }));
        offset += head.sectors as usize * SECTOR_BYTES;
        let height = start + found.blocks.len() as u64;
        found.next = Position { height, sequence: head.sequence + 1, previous_id: head.id };
        (found.end_offset, found.is_cut) = (offset, false);
    }
    Ok(found)
}
