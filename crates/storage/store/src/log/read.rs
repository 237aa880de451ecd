//! Concurrent reads of the log. Readers share an index that advances only after fsync, so they
//! never see a block that a crash could lose.

use crate::disk::{Disk, DiskFile, SECTOR_BYTES};
use crate::log::archive;
use crate::log::error::{ReadError, ScanError};
use crate::log::frame::{DecodedFrame, decode_frame};
use crate::log::rewrite::{PLACEHOLDER, UNKNOWN_HASH};
use crate::log::scan::Scan;
use crate::log::segment::{SegmentHeader, segment_name};
use crate::log::sidecar;
use crate::log::table::{FrameEntry, FrameTable, Position};
use crate::{Block, ChainId, HeaderHash};
use parking_lot::{Mutex, RwLock};
use std::collections::BTreeSet;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

/// Number of decoded frames cached, so that a sequential scan decodes each frame once.
const FRAMES_CACHED_MAX: usize = 4;
/// Larger frames are not cached.
const FRAME_CACHED_BYTES_MAX: usize = 32 << 20;
/// Number of sealed segments kept open with their frame tables.
const SEGMENTS_CACHED_MAX: usize = 32;
/// Maximum pending sidecar writes. Further ones are skipped and rebuilt on demand.
const SIDECARS_PENDING_MAX: usize = 8;
/// Maximum attempts for a read that races with truncation or archiving.
const READ_ATTEMPTS_MAX: usize = 8;

/// Maximum number of damage reports that wait to be taken. Scrubbing finds the rest.
const DAMAGE_REPORTS_MAX: usize = 64;

/// The location of a block on disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Location {
    /// The block's height.
    pub height: u64,
    /// First height of the segment, which is also its file name.
    pub segment: u64,
    /// Byte offset of the frame in the segment file.
    pub frame_offset: u64,
    /// Length of the frame on disk.
    pub frame_bytes: u64,
    /// Zero-based position of the block within the frame.
    pub index_in_frame: u32,
}

/// The storage tier of a sealed segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Tier {
    /// In the log's directory.
    Local,
    /// In the archive that its stub names.
    Archived,
    /// Deleted. Only its stub remains.
    Dropped,
}

/// An immutable segment: any segment but the last.
#[derive(Clone, Copy)]
pub(crate) struct SealedSegment {
    pub(crate) header: SegmentHeader,
    pub(crate) end: Position,
    pub(crate) tier: Tier,
}

/// The segment being appended to.
pub(crate) struct ActiveSegment {
    pub(crate) header: SegmentHeader,
    pub(crate) file: Arc<dyn DiskFile>,
    pub(crate) table: FrameTable,
    /// Offset of the next frame: after all written frames, including truncated ones.
    pub(crate) end_offset: u64,
}

impl ActiveSegment {
    /// Returns the free bytes.
    pub(crate) fn free_bytes(&self) -> u64 {
        assert!(self.end_offset <= self.header.file_bytes, "frames lie inside their segment");
        self.header.file_bytes - self.end_offset
    }
}

/// The readers' view of the log.
pub(crate) struct LogIndex {
    pub(crate) sealed: Vec<SealedSegment>,
    pub(crate) active: Option<ActiveSegment>,
    pub(crate) first_height: u64,
    pub(crate) next_height: u64,
    /// Incremented whenever a file leaves the log, since its name may be reused for other content.
    pub(crate) generation: u64,
}

/// An open sealed segment.
pub(crate) struct OpenSegment {
    /// The directory of the file, if it is not the log's.
    pub(crate) archive: Option<PathBuf>,
    pub(crate) file: Arc<dyn DiskFile>,
    pub(crate) table: Arc<FrameTable>,
}

/// Frame cache key: log generation, segment and first sector.
type FrameKey = (u64, u64, u32);
/// Segment cache key: first height and end position. The end is needed because a segment that is
/// reactivated by a truncation ends elsewhere when it is sealed again.
type SegmentKey = (u64, Position);

/// A small LRU cache, with the most recently used entry last.
struct LruCache<K, V> {
    entries: Vec<(K, Arc<V>)>,
    max: usize,
}

impl<K: PartialEq, V> LruCache<K, V> {
    fn new(max: usize) -> Self {
        Self { entries: Vec::with_capacity(max), max }
    }

    fn get(&mut self, key: &K) -> Option<Arc<V>> {
        let at = self.entries.iter().position(|(k, _)| k == key)?;
        let entry = self.entries.remove(at);
        let value = entry.1.clone();
        self.entries.push(entry);
        Some(value)
    }

    fn put(&mut self, key: K, value: Arc<V>) {
        self.entries.retain(|(k, _)| *k != key);
        if self.entries.len() >= self.max {
            self.entries.remove(0);
        }
        self.entries.push((key, value));
    }

    fn retain(&mut self, keep: impl Fn(&K) -> bool) {
        self.entries.retain(|(key, _)| keep(key));
    }
}

/// State shared by the appender, the preparer and all readers.
pub(crate) struct Shared {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) dir: PathBuf,
    pub(crate) chain_id: ChainId,
    pub(crate) index: RwLock<LogIndex>,
    frames: Mutex<LruCache<FrameKey, DecodedFrame>>,
    segments: Mutex<LruCache<SegmentKey, OpenSegment>>,
    pending_sidecars: Mutex<Vec<Arc<FrameTable>>>,
    pub(super) damage_reports: Mutex<BTreeSet<u64>>,
    /// Held to replace or remove a segment. These three locks are taken in this order.
    pub(super) file_changes: Mutex<()>,
    /// Held to write to the last segment. It holds the reason if a repair has poisoned the log.
    pub(super) appends: Mutex<Option<String>>,
    /// Keeps the sidecar of a replaced file from being written after the replacement.
    pub(super) sidecar_writes: Mutex<()>,
}

impl Shared {
    pub(crate) fn new(
        disk: Arc<dyn Disk>,
        dir: PathBuf,
        chain_id: ChainId,
        index: LogIndex,
    ) -> Self {
        Self {
            disk,
            dir,
            chain_id,
            index: RwLock::new(index),
            frames: Mutex::new(LruCache::new(FRAMES_CACHED_MAX)),
            segments: Mutex::new(LruCache::new(SEGMENTS_CACHED_MAX)),
            pending_sidecars: Mutex::new(Vec::new()),
            damage_reports: Mutex::default(),
            file_changes: Mutex::default(),
            appends: Mutex::default(),
            sidecar_writes: Mutex::default(),
        }
    }

    /// Caches a sealed segment and queues its sidecar for the preparer to write.
    pub(crate) fn cache_sealed(&self, file: Arc<dyn DiskFile>, table: Arc<FrameTable>) {
        let open = OpenSegment { archive: None, file, table: table.clone() };
        self.segments.lock().put((table.start.height, table.next), Arc::new(open));
        let mut waiting = self.pending_sidecars.lock();
        if waiting.len() < SIDECARS_PENDING_MAX {
            waiting.push(table);
        }
    }

    /// Evicts the cached files and tables of all segments that start at or above `height`.
    pub(crate) fn evict_sealed_from(&self, height: u64) {
        self.segments.lock().retain(|(start, _)| *start < height);
        self.pending_sidecars.lock().retain(|table| table.start.height < height);
    }

    /// Evicts a segment's cached file handle, so that its disk space can be freed.
    pub(crate) fn evict_sealed(&self, sealed: &SealedSegment) {
        let start = sealed.header.start.height;
        self.segments.lock().retain(|(height, _)| *height != start);
        self.pending_sidecars.lock().retain(|table| table.start.height != start);
    }

    /// Records a segment's new tier. Returns `false` if it has changed or left the log in the
    /// meantime.
    pub(crate) fn set_tier(&self, sealed: &SealedSegment, tier: Tier) -> bool {
        {
            let mut index = self.index.write();
            let same = |other: &&mut SealedSegment| {
                (other.header, other.end, other.tier) == (sealed.header, sealed.end, sealed.tier)
            };
            let Some(found) = index.sealed.iter_mut().find(same) else { return false };
            found.tier = tier;
            index.generation += 1;
        }
        self.evict_sealed(sealed);
        true
    }

    /// Writes the pending sidecars. Failures are ignored, because a missing sidecar is rebuilt.
    pub(crate) fn flush_sidecars(&self) -> bool {
        let Some(_writing) = self.sidecar_writes.try_lock() else { return false };
        let waiting = std::mem::take(&mut *self.pending_sidecars.lock());
        for table in &waiting {
            let _ = sidecar::write(&*self.disk, &self.dir, &self.chain_id, table);
        }
        !waiting.is_empty()
    }

    /// Opens a sealed segment. Its frame table comes from the cache, the sidecar or a full scan.
    pub(crate) fn open_sealed(
        &self,
        sealed: &SealedSegment,
    ) -> Result<Arc<OpenSegment>, ScanError> {
        let start = sealed.header.start;
        let key = (start.height, sealed.end);
        if let Some(open) = self.segments.lock().get(&key) {
            return Ok(open);
        }
        if sealed.tier != Tier::Local {
            let open = Arc::new(archive::open_archived(self, start.height)?);
            self.segments.lock().put(key, open.clone());
            return Ok(open);
        }
        let path = self.dir.join(segment_name(start.height));
        let file = self.disk.open(&path).map_err(|source| ScanError::Io {
            path: path.clone(),
            height: start.height,
            source,
        })?;
        let end = sealed.end;
        if let Some(table) = sidecar::read(&*self.disk, &self.dir, &self.chain_id, start, end) {
            let open = Arc::new(OpenSegment { archive: None, file, table: Arc::new(table) });
            self.segments.lock().put(key, open.clone());
            return Ok(open);
        }
        let table = Scan::run(&*file, &path, &sealed.header)?.expect_sealed(end)?;
        let table = Arc::new(table);
        self.cache_sealed(file.clone(), table.clone());
        Ok(Arc::new(OpenSegment { archive: None, file, table }))
    }

    /// Returns a sealed segment's frame table, even if the segment's file is unavailable.
    fn table(&self, sealed: &SealedSegment) -> Result<Arc<FrameTable>, ScanError> {
        match sealed.tier {
            Tier::Local => Ok(self.open_sealed(sealed)?.table.clone()),
            Tier::Archived | Tier::Dropped => {
                let height = sealed.header.start.height;
                Ok(Arc::new(archive::read_stub(self, height)?.1))
            }
        }
    }

    /// Scans a sealed segment that has no sidecar, and writes one.
    pub(crate) fn rebuild_sidecar(&self, sealed: &SealedSegment) -> Result<(), ScanError> {
        self.open_sealed(sealed)?;
        self.flush_sidecars();
        Ok(())
    }
}

/// A cheaply cloneable reader of the log, usable from any thread and concurrently with appends.
#[derive(Clone)]
pub struct LogReader {
    pub(super) shared: Arc<Shared>,
}

/// A frame, with its offset and file path for error messages.
type FrameAt = (Arc<DecodedFrame>, u64, PathBuf);

fn not_in_frame(path: PathBuf, offset: u64, height: u64) -> ReadError {
    let what = "the frame here does not hold this height".to_owned();
    ReadError::Corrupt { path, offset, height, what }
}

fn awaits_repair(path: PathBuf, offset: u64, height: u64) -> ReadError {
    let what = "the block is missing, and no other copy has been found yet".to_owned();
    ReadError::Corrupt { path, offset, height, what }
}

/// The result of looking up the frame that contains a height.
struct FrameLookup {
    generation: u64,
    segment: u64,
    archive: Option<PathBuf>,
    file: Arc<dyn DiskFile>,
    frame: FrameEntry,
}

impl LogReader {
    pub(crate) fn new(shared: Arc<Shared>) -> Self {
        Self { shared }
    }

    /// Returns the lowest height of the log.
    pub fn first_height(&self) -> u64 {
        self.shared.index.read().first_height
    }

    /// Returns the lowest height that is neither archived nor dropped.
    pub fn first_local_height(&self) -> u64 {
        let index = self.shared.index.read();
        let local = index.sealed.iter().find(|sealed| sealed.tier == Tier::Local);
        let local = local.map(|sealed| sealed.header.start.height);
        let active = || index.active.as_ref().map(|active| active.header.start.height);
        local.or_else(active).unwrap_or(index.first_height)
    }

    /// Returns the height from which every block is held, locally or in an archive.
    pub fn first_held(&self) -> u64 {
        let index = self.shared.index.read();
        let dropped = index.sealed.iter().rfind(|sealed| sealed.tier == Tier::Dropped);
        dropped.map_or(index.first_height, |sealed| sealed.end.height)
    }

    /// Returns the height after the last synced block.
    pub fn next_height(&self) -> u64 {
        self.shared.index.read().next_height
    }

    /// Returns the bytes of the block at `height`, or `None` if the height is outside the log.
    pub fn read(&self, height: u64) -> Result<Option<Vec<u8>>, ReadError> {
        Ok(self.read_block(height)?.map(|block| block.bytes))
    }

    /// Returns the block at `height` with its header hash, or `None` if the height is outside the
    /// log.
    pub fn read_block(&self, height: u64) -> Result<Option<Block>, ReadError> {
        let Some((frame, offset, path)) = self.frame_at(height)? else { return Ok(None) };
        match frame.block(height) {
            Some((header_hash, bytes)) => {
                Ok(Some(Block { height, header_hash: *header_hash, bytes: bytes.to_vec() }))
            }
            None => Err(not_in_frame(path, offset, height)),
        }
    }

    /// Returns up to the first `len` bytes of the block at `height`, or `None` if the height is
    /// outside the log. Reads and verifies an uncached frame in full, like [`read`](Self::read),
    /// but copies only the prefix.
    pub fn read_prefix(&self, height: u64, len: usize) -> Result<Option<Vec<u8>>, ReadError> {
        let Some((frame, offset, path)) = self.frame_at(height)? else { return Ok(None) };
        let bytes = frame.block(height).map(|(_, bytes)| bytes);
        let bytes = bytes.ok_or_else(|| not_in_frame(path, offset, height))?;
        Ok(Some(bytes.get(..len).unwrap_or(bytes).to_vec()))
    }

    /// Returns the location of the block at `height`, or `None` if the height is outside the log.
    pub fn location(&self, height: u64) -> Result<Option<Location>, ReadError> {
        let found = self.retry_on_generation_change(|| self.find(height))?;
        Ok(found.map(|found| Location {
            height,
            segment: found.segment,
            frame_offset: u64::from(found.frame.start_sector) * SECTOR_BYTES as u64,
            frame_bytes: u64::from(found.frame.sectors) * SECTOR_BYTES as u64,
            index_in_frame: (height - found.frame.first_height) as u32,
        }))
    }

    /// Iterates over the blocks from `height` to the end of the log. This is not a snapshot: each
    /// block is looked up when reached, so the iterator sees later appends and the replacements of
    /// truncated blocks.
    pub fn iter_from(&self, height: u64) -> BlockIter {
        BlockIter { reader: self.clone(), next: height, failed: false }
    }

    /// Returns the header hashes of the heights in `range`, without reading the blocks of sealed
    /// segments. Heights outside the log are omitted.
    pub fn header_hashes(&self, range: Range<u64>) -> Result<Vec<HeaderHash>, ReadError> {
        self.retry_on_generation_change(|| self.header_hashes_once(&range))
    }

    fn header_hashes_once(&self, range: &Range<u64>) -> Result<Vec<HeaderHash>, ReadError> {
        // Read the index once, so that a concurrently sealed segment is neither missed nor
        // repeated.
        let (sealed, in_active) = {
            let index = self.shared.index.read();
            let overlaps = |sealed: &&SealedSegment| {
                sealed.header.start.height < range.end && range.start < sealed.end.height
            };
            let sealed: Vec<SealedSegment> =
                index.sealed.iter().filter(overlaps).copied().collect();
            let active = index.active.as_ref().map(|active| active.table.hashes_in(range));
            (sealed, active.unwrap_or_default().to_vec())
        };
        let mut hashes = Vec::new();
        for sealed in &sealed {
            hashes.extend_from_slice(self.shared.table(sealed)?.hashes_in(range));
        }
        hashes.extend(in_active);
        if let Some(at) = hashes.iter().position(|hash| *hash == UNKNOWN_HASH) {
            let height = range.start.max(self.first_height()) + at as u64;
            return Err(awaits_repair(self.shared.dir.clone(), 0, height));
        }
        Ok(hashes)
    }

    /// Retries `attempt` if it fails while the generation changes, because a concurrent truncation
    /// or archiving run makes files look missing or mismatched.
    fn retry_on_generation_change<T>(
        &self,
        attempt: impl Fn() -> Result<T, ReadError>,
    ) -> Result<T, ReadError> {
        for _ in 1..READ_ATTEMPTS_MAX {
            let before = self.shared.index.read().generation;
            match attempt() {
                Err(_) if self.shared.index.read().generation != before => {}
                outcome => return outcome.inspect_err(|error| self.report_damage(error)),
            }
        }
        attempt()
    }

    fn report_damage(&self, error: &ReadError) {
        let mut reports = self.shared.damage_reports.lock();
        if reports.len() < DAMAGE_REPORTS_MAX {
            reports.extend(error.damaged_height());
        }
    }

    fn find(&self, height: u64) -> Result<Option<FrameLookup>, ReadError> {
        let (sealed, generation) = {
            let index = self.shared.index.read();
            let generation = index.generation;
            if height < index.first_height || height >= index.next_height {
                return Ok(None);
            }
            if let Some(active) = &index.active
                && let Some(frame) = active.table.frame_of(height)
            {
                let segment = active.header.start.height;
                let file = active.file.clone();
                return Ok(Some(FrameLookup { generation, segment, archive: None, file, frame }));
            }
            let after = index.sealed.partition_point(|s| s.header.start.height <= height);
            (after.checked_sub(1).and_then(|at| index.sealed.get(at)).copied(), generation)
        };
        let Some(sealed) = sealed else { return Ok(None) };
        let open = self.shared.open_sealed(&sealed).map_err(|error| error.with_height(height))?;
        let segment = sealed.header.start.height;
        Ok(open.table.frame_of(height).map(|frame| FrameLookup {
            generation,
            segment,
            archive: open.archive.clone(),
            file: open.file.clone(),
            frame,
        }))
    }

    /// Returns the verified frame that contains `height`, with its offset and path for error
    /// messages.
    fn frame_at(&self, height: u64) -> Result<Option<FrameAt>, ReadError> {
        self.retry_on_generation_change(|| self.frame_at_once(height))
    }

    fn frame_at_once(&self, height: u64) -> Result<Option<FrameAt>, ReadError> {
        let Some(found) = self.find(height)? else { return Ok(None) };
        let frame = self.read_frame(&found, height).and_then(|(frame, offset, path)| {
            if frame.block(height).is_some_and(|(_, bytes)| bytes == PLACEHOLDER) {
                self.shared.frames.lock().retain(|(_, segment, _)| *segment != found.segment);
                return Err(awaits_repair(path, offset, height));
            }
            Ok((frame, offset, path))
        });
        if frame.is_err() {
            self.shared.flush_sidecars();
            // The next read opens the file again, in case it has been replaced.
            self.shared.segments.lock().retain(|(start, _)| *start != found.segment);
        }
        frame.map(Some)
    }

    fn read_frame(&self, found: &FrameLookup, height: u64) -> Result<FrameAt, ReadError> {
        let dir = found.archive.as_ref().unwrap_or(&self.shared.dir);
        let path = dir.join(segment_name(found.segment));
        let offset = u64::from(found.frame.start_sector) * SECTOR_BYTES as u64;
        let key = (found.generation, found.segment, found.frame.start_sector);
        if let Some(frame) = self.shared.frames.lock().get(&key) {
            return Ok((frame, offset, path));
        }
        let mut bytes = vec![0; found.frame.sectors as usize * SECTOR_BYTES];
        if let Err(source) = found.file.read_exact_at(&mut bytes, offset) {
            return Err(match found.archive {
                Some(_) => ReadError::ArchiveUnavailable { path, height, source },
                None => ReadError::Io { what: "read", path, height, source },
            });
        }
        let corrupt =
            |what: String| ReadError::Corrupt { path: path.clone(), offset, height, what };
        let frame = decode_frame(&bytes).map_err(|error| corrupt(error.to_string()))?;
        let header = &frame.header;
        if (header.first_height, header.sectors) != (found.frame.first_height, found.frame.sectors)
        {
            return Err(corrupt(format!(
                "the frame starts at height {}, expected {}",
                header.first_height, found.frame.first_height
            )));
        }
        let frame = Arc::new(frame);
        if frame.memory_bytes() <= FRAME_CACHED_BYTES_MAX {
            self.shared.frames.lock().put(key, frame.clone());
        }
        Ok((frame, offset, path))
    }
}

/// Blocks in the order of their heights; see [`LogReader::iter_from`].
pub struct BlockIter {
    reader: LogReader,
    next: u64,
    failed: bool,
}

impl Iterator for BlockIter {
    type Item = Result<Block, ReadError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.failed {
            return None;
        }
        let item = self.reader.read_block(self.next).transpose()?;
        match &item {
            Ok(_) => self.next += 1,
            Err(_) => self.failed = true,
        }
        Some(item)
    }
}
