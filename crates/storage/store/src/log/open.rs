//! Opening a log: validates the chain of segments, then scans the tail and makes it durable.

use crate::ChainId;
use crate::disk::{Disk, DiskFile, DiskLock, SECTOR_BYTES, create_dir_durably};
use crate::log::append::{BlockLog, LogOptions};
use crate::log::archive::{ArchiveStub, stub_name};
use crate::log::error::OpenError;
use crate::log::prepare::Preparer;
use crate::log::read::{ActiveSegment, LogIndex, SealedSegment, Shared, Tier};
use crate::log::scan::Scan;
use crate::log::segment::{
    SEGMENT_HEADER_BYTES, SEGMENT_VERSION, SegmentHeader, SegmentHeaderError, parse_name,
    segment_name, sidecar_name,
};
use std::collections::HashSet;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

const LOCK_NAME: &str = "LOCK";
/// Maximum segment size: the size of the largest frame, and within 32-bit sector numbers.
pub(crate) const SEGMENT_BYTES_MAX: u64 = 8 << 30;

/// A summary of what `open` found and changed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct OpenReport {
    /// Number of segments in the log.
    pub segments: usize,
    /// Number of frames read and verified.
    pub frames_verified: usize,
    /// Height after the last block.
    pub next_height: u64,
    /// Bytes of a torn write that were zeroed; 0 after a clean shutdown.
    pub truncated_bytes: u64,
    /// File and offset of the torn write, if any.
    pub truncated_at: Option<(PathBuf, u64)>,
    /// Number of missing sidecars that were rebuilt.
    pub sidecars_rebuilt: usize,
    /// Number of leftover temporary files that were removed.
    pub leftovers_removed: usize,
}

pub(crate) fn open(
    disk: Arc<dyn Disk>,
    dir: &Path,
    chain_id: ChainId,
    options: LogOptions,
) -> Result<(BlockLog, OpenReport), OpenError> {
    let found = options.segment_bytes;
    let fits = (2 * SECTOR_BYTES as u64..=SEGMENT_BYTES_MAX).contains(&found);
    if !fits || !found.is_multiple_of(SECTOR_BYTES as u64) {
        return Err(OpenError::SegmentBytes { found, max: SEGMENT_BYTES_MAX });
    }
    let io_error = |what: &'static str, path: &Path| {
        let path = path.to_owned();
        move |source: io::Error| OpenError::Io { what, path, source }
    };
    create_dir_durably(&*disk, dir).map_err(io_error("create", dir))?;
    let lock = take_lock(&*disk, dir)?;
    let names = disk.list(dir).map_err(io_error("list", dir))?;
    let mut report = OpenReport::default();
    for name in names.iter().filter(|name| name.ends_with(".tmp")) {
        let path = dir.join(name);
        disk.remove(&path).map_err(io_error("remove", &path))?;
        report.leftovers_removed += 1;
    }
    // A previous process may have crashed between a rename and the directory sync.
    disk.sync_dir(dir).map_err(io_error("sync", dir))?;

    let mut segments = read_headers(&*disk, dir, &chain_id, &names)?;
    check_chain_of_segments(dir, &segments)?;
    report.segments = segments.len();
    let active = match segments.pop() {
        Some((header, _, Some(file))) => Some(resume_last_segment(dir, header, file, &mut report)?),
        Some((header, _, None)) => {
            let dir = dir.to_owned();
            let found = header.start.height;
            return Err(OpenError::MissingLastSegment { dir, found });
        }
        None => None,
    };
    let sealed = pair_with_ends(&segments, active.as_ref());
    let next_height = active.as_ref().map_or(options.first_height, |a| a.table.next.height);
    let first = sealed.first().map(|s| s.header.start.height);
    let first_height =
        first.or(active.as_ref().map(|a| a.header.start.height)).unwrap_or(options.first_height);
    report.next_height = next_height;

    let sealed_copy = sealed.clone();
    let index = LogIndex { sealed: sealed_copy, active, first_height, next_height, generation: 0 };
    let shared = Arc::new(Shared::new(disk, dir.to_owned(), chain_id, index));
    let present: HashSet<&str> = names.iter().map(String::as_str).collect();
    for segment in sealed.iter().filter(|sealed| sealed.tier == Tier::Local) {
        if !present.contains(sidecar_name(segment.header.start.height).as_str()) {
            shared.rebuild_sidecar(segment)?;
            report.sidecars_rebuilt += 1;
        }
    }
    let preparer = Preparer::new(shared.clone(), options.segment_bytes, lock);
    Ok((BlockLog::new(shared, preparer, options), report))
}

pub(super) fn take_lock(disk: &dyn Disk, dir: &Path) -> Result<Box<dyn DiskLock>, OpenError> {
    let path = dir.join(LOCK_NAME);
    disk.lock(&path).map_err(|source| match source.kind() {
        io::ErrorKind::WouldBlock => OpenError::Locked { path },
        _ => OpenError::Io { what: "lock", path, source },
    })
}

/// Each segment's header and tier, with its file if it is local.
type Segments = Vec<(SegmentHeader, Tier, Option<Arc<dyn DiskFile>>)>;

/// Reads and validates all segment headers. Returns them in height order.
fn read_headers(
    disk: &dyn Disk,
    dir: &Path,
    chain_id: &ChainId,
    names: &[String],
) -> Result<Segments, OpenError> {
    let mut segments = Vec::new();
    // Zero-padded names sort like their heights.
    for name in names.iter().filter(|name| name.ends_with(".seg")) {
        let path = dir.join(name);
        let Some(height) = parse_name(name, ".seg") else {
            return Err(OpenError::SegmentName { path, expected: "a number".to_owned() });
        };
        let io = |source| OpenError::Io { what: "read", path: path.clone(), source };
        let file = disk.open(&path).map_err(io)?;
        let file_bytes = file.byte_len().map_err(io)?;
        let mut sector = vec![0; SEGMENT_HEADER_BYTES.min(file_bytes as usize)];
        file.read_exact_at(&mut sector, 0).map_err(io)?;
        let header = SegmentHeader::decode(&sector);
        let header = check_header(path, height, chain_id, header, file_bytes)?;
        segments.push((header, Tier::Local, Some(file)));
    }
    for name in names.iter().filter(|name| name.ends_with(".arc")) {
        let Some(height) = parse_name(name, ".arc") else { continue };
        if names.contains(&segment_name(height)) {
            // Archiving was interrupted before the segment was removed.
            let path = dir.join(stub_name(height));
            disk.remove(&path).map_err(|source| OpenError::Io { what: "remove", path, source })?;
            continue;
        }
        let stub = ArchiveStub::read(disk, dir, chain_id, height)?;
        segments.push((stub.header, stub.tier(), None));
    }
    segments.sort_by_key(|(header, ..)| header.start.height);
    Ok(segments)
}

fn check_header(
    path: PathBuf,
    height: u64,
    expected: &ChainId,
    header: Result<SegmentHeader, SegmentHeaderError>,
    file_bytes: u64,
) -> Result<SegmentHeader, OpenError> {
    let header = match header {
        Ok(header) => header,
        Err(SegmentHeaderError::Version(found)) => {
            return Err(OpenError::UnknownVersion { path, found, supported: SEGMENT_VERSION });
        }
        Err(SegmentHeaderError::Damaged(what)) => {
            return Err(OpenError::Corrupt { path, offset: 0, height, what: what.to_owned() });
        }
    };
    if header.chain_id != *expected {
        let expected = *expected;
        let found = header.chain_id;
        return Err(OpenError::WrongChain { path, expected, found });
    }
    if header.start.height != height {
        return Err(OpenError::SegmentName { path, expected: header.start.height.to_string() });
    }
    if header.file_bytes != file_bytes {
        let what = format!("the file has {file_bytes} bytes, not {}", header.file_bytes);
        return Err(OpenError::Corrupt { path, offset: file_bytes, height, what });
    }
    Ok(header)
}

fn check_chain_of_segments(dir: &Path, segments: &Segments) -> Result<(), OpenError> {
    let mut before: Option<u64> = None;
    for (header, ..) in segments {
        let start = header.start.height;
        match (before, header.previous_first_height) {
            (None, Some(missing)) => {
                let dir = dir.to_owned();
                return Err(OpenError::MissingFirstSegment { dir, found: start, missing });
            }
            (Some(found), expected) if expected != Some(found) => {
                let path = dir.join(segment_name(start));
                let expected = expected.unwrap_or(start);
                return Err(OpenError::SegmentGap { path, expected, found });
            }
            _ => before = Some(start),
        }
    }
    Ok(())
}

/// Pairs each sealed segment with its end position, which is the next segment's start.
fn pair_with_ends(segments: &Segments, active: Option<&ActiveSegment>) -> Vec<SealedSegment> {
    let starts = segments.iter().skip(1).map(|(header, ..)| header.start);
    let ends = starts.chain(active.map(|active| active.header.start));
    segments
        .iter()
        .zip(ends)
        .map(|(&(header, tier, _), end)| SealedSegment { header, end, tier })
        .collect()
}

/// Scans the last segment, discards a torn write, and makes the last frame durable.
fn resume_last_segment(
    dir: &Path,
    header: SegmentHeader,
    file: Arc<dyn DiskFile>,
    report: &mut OpenReport,
) -> Result<ActiveSegment, OpenError> {
    let path = dir.join(segment_name(header.start.height));
    let scan = Scan::run(&*file, &path, &header)?;
    report.frames_verified = scan.frames_verified() as usize;
    let torn = scan.torn_range()?;
    if !torn.is_empty() {
        report.truncated_bytes = torn.len() as u64;
        report.truncated_at = Some((path.clone(), torn.start as u64));
    }
    make_durable(&*file, &scan, &torn).map_err(|source| OpenError::Io {
        what: "repair the end of",
        path: path.clone(),
        source,
    })?;
    let end_offset = scan.end as u64;
    Ok(ActiveSegment { header, file, table: scan.table, end_offset })
}

/// Zeroes the torn write and rewrites the last frame. If the previous process exited after a failed
/// fsync, that frame may exist only in the page cache, marked clean, so an fsync alone would not
/// persist it.
fn make_durable(file: &dyn DiskFile, scan: &Scan<'_>, torn: &Range<usize>) -> io::Result<()> {
    let mut write = !torn.is_empty();
    if write {
        file.write_all_at(&vec![0; torn.len()], torn.start as u64)?;
    }
    if let Some((frame, offset)) = scan.last_frame() {
        file.write_all_at(frame, offset)?;
        write = true;
    }
    if write { file.sync_data() } else { Ok(()) }
}
