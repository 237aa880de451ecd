//! Archiving and pruning: moves sealed segments to an archive directory, or deletes them.
//!
//! ```text
//! log/…0000.seg ──copy, fsync, verify──▶ archive/…0000.seg
//!     …0000.arc   stub: segment header, frame table, header hashes and archive path
//!     …0812.seg
//! ```
//! The stub holds everything needed to open the log and to prove history, so the log opens without
//! the archive. Archived blocks stay readable while the archive directory is available. A dropped
//! segment also has a stub, which records that its blocks are gone.
//!
//! # Invariants
//! - A segment is removed only after its copy has been synced and verified and its stub is durable.
//!   A crash in between leaves the segment in place, and the next open removes the stub.
//! - The last segment is never archived.
//!
//! # Stub format
//! Sizes are in bytes.
//! ```text
//! KANJOARC 8 │ version 2 │ zero 2 │ path length u32 │ table length u32 │ segment header 512
//! │ end position: height 8, sequence 8, id 16 │ path │ frame table, encoded as a sidecar
//! │ BLAKE3-128 of all preceding bytes 16
//! ```

use crate::ChainId;
use crate::bytes::{checksum, verified_body};
use crate::disk::{Disk, DiskFile, DiskLock, create_dir_durably};
use crate::log::error::{ArchiveError, ReadError, ScanError};
use crate::log::prepare::Preparer;
use crate::log::read::{OpenSegment, SealedSegment, Shared, Tier};
use crate::log::scan::Scan;
use crate::log::segment::{SEGMENT_HEADER_BYTES, SegmentHeader, segment_name, sidecar_name};
use crate::log::sidecar::{self, read_whole};
use crate::log::table::{FrameTable, Position};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

const MAGIC: [u8; 8] = *b"KANJOARC";
const VERSION: u16 = 1;
const COPY_BYTES: usize = 1 << 20;

/// The outcome of an archiving run.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ArchiveReport {
    /// Number of segments moved or dropped.
    pub segments: usize,
    /// Bytes freed in the log's directory.
    pub bytes: u64,
    /// The height after the last block archived by this or an earlier run; the log's first height
    /// if there is none.
    pub below: u64,
}

/// Returns the stub's file name for the segment that starts at `height`.
pub(crate) fn stub_name(height: u64) -> String {
    format!("{height:020}.arc")
}

/// The file that represents an archived or dropped segment in the log's directory.
pub(crate) struct ArchiveStub {
    pub(crate) header: SegmentHeader,
    /// The archive directory; `None` if the segment was dropped.
    pub(crate) archive: Option<PathBuf>,
    pub(crate) table: FrameTable,
}

impl ArchiveStub {
    pub(crate) fn tier(&self) -> Tier {
        if self.archive.is_some() { Tier::Archived } else { Tier::Dropped }
    }

    pub(crate) fn encode(&self, chain_id: &ChainId) -> Vec<u8> {
        let path = self.archive.as_deref().map(Path::as_os_str).unwrap_or_default();
        let path = path.as_encoded_bytes();
        let table = sidecar::encode(&self.table, chain_id);
        let mut out = Vec::with_capacity(640 + path.len() + table.len());
        out.extend(MAGIC);
        out.extend(VERSION.to_le_bytes());
        out.extend([0; 2]);
        out.extend((path.len() as u32).to_le_bytes());
        out.extend((table.len() as u32).to_le_bytes());
        out.extend(self.header.encode());
        out.extend(self.table.next.height.to_le_bytes());
        out.extend(self.table.next.sequence.to_le_bytes());
        out.extend(self.table.next.previous_id);
        out.extend(path);
        out.extend(table);
        out.extend(checksum(&out));
        out
    }

    /// Decodes a stub. Returns `None` if it is corrupt.
    pub(crate) fn decode(bytes: &[u8], chain_id: &ChainId) -> Option<Self> {
        let mut bytes = verified_body(bytes, &MAGIC, VERSION)?;
        let path_len = bytes.u32().ok()? as usize;
        let table_len = bytes.u32().ok()? as usize;
        let header = SegmentHeader::decode(bytes.take(SEGMENT_HEADER_BYTES).ok()?).ok()?;
        let end = Position {
            height: bytes.u64().ok()?,
            sequence: bytes.u64().ok()?,
            previous_id: bytes.array().ok()?,
        };
        let path = std::str::from_utf8(bytes.take(path_len).ok()?).ok()?;
        let mut table = sidecar::decode(bytes.take(table_len).ok()?, chain_id)?;
        let same = (table.start, table.next.height) == (header.start, end.height);
        if !same || table.next.previous_id != end.previous_id || !bytes.rest().is_empty() {
            return None;
        }
        table.next.sequence = end.sequence;
        let archive = (!path.is_empty()).then(|| PathBuf::from(path));
        Some(Self { header, archive, table })
    }

    /// Reads the stub of the segment that starts at `height`.
    pub(crate) fn read(
        disk: &dyn Disk,
        dir: &Path,
        chain_id: &ChainId,
        height: u64,
    ) -> Result<Self, ScanError> {
        let path = dir.join(stub_name(height));
        let io = |source| ScanError::Io { path: path.clone(), height, source };
        let file = disk.open(&path).map_err(io)?;
        let bytes = read_whole(&*file).map_err(io)?;
        Self::decode(&bytes, chain_id).ok_or_else(|| ScanError::Corrupt {
            path: path.clone(),
            offset: 0,
            height,
            what: "the stub of an archived segment does not match its checksum".to_owned(),
        })
    }

    fn write(&self, shared: &Shared) -> io::Result<()> {
        let path = shared.dir.join(stub_name(self.header.start.height));
        crate::disk::replace_durably(&*shared.disk, &path, &self.encode(&shared.chain_id))
    }
}

/// The lock file held by the writer of a log or archive directory.
const LOCK_NAME: &str = "LOCK";

impl Preparer {
    /// Moves the sealed segments that lie entirely below height `below` to the directory `to`, or
    /// drops them if `to` is `None`. Stops early if `should_continue`, called before each segment,
    /// returns `false`.
    ///
    /// Moved blocks stay readable while the directory is available. Of dropped blocks only the
    /// header hashes remain. Use this only for blocks that will never be truncated. It may run
    /// concurrently with appends and reads.
    ///
    /// # Errors
    /// After an [`ArchiveError`], the segments before the failing one have been moved; the others
    /// have not.
    pub fn archive(
        &self,
        below: u64,
        to: Option<&Path>,
        should_continue: &dyn Fn() -> bool,
    ) -> Result<ArchiveReport, ArchiveError> {
        let shared = self.shared();
        let _lock = to.map(|to| lock_archive(shared, to)).transpose()?;
        let (sealed, first) = {
            let index = shared.index.read();
            let old = index.sealed.iter().filter(|sealed| sealed.end.height <= below);
            (old.copied().collect::<Vec<SealedSegment>>(), index.first_height)
        };
        let mut report = ArchiveReport { below: first, ..ArchiveReport::default() };
        for sealed in &sealed {
            if sealed.tier == Tier::Local {
                if !should_continue() {
                    break;
                }
                archive_segment(shared, sealed, to)?;
                report.segments += 1;
                report.bytes += sealed.header.file_bytes;
            }
            report.below = sealed.end.height;
        }
        Ok(report)
    }

    /// Updates the stubs after an archive has moved to `to`, for the segments found there. Returns
    /// the number of segments whose location changed.
    ///
    /// # Errors
    /// Fails if `to` is invalid or in use, holds a mismatching segment, or on an I/O error.
    pub fn relocate_archive(&self, to: &Path) -> Result<usize, ArchiveError> {
        let shared = self.shared();
        let _lock = lock_archive(shared, to)?;
        let mut found = 0;
        for sealed in &segments_in(shared, &[Tier::Archived, Tier::Dropped]) {
            found += usize::from(relocate_segment(shared, sealed, to)?);
        }
        Ok(found)
    }

    /// Records all archived segments as dropped, and returns their number. It does not access the
    /// archive, and [`relocate_archive`](Self::relocate_archive) reverses it.
    ///
    /// # Errors
    /// Fails if a stub cannot be read or written.
    pub fn detach_archive(&self) -> Result<usize, ArchiveError> {
        let shared = self.shared();
        let archived = segments_in(shared, &[Tier::Archived]);
        for sealed in &archived {
            let (_, table) =
                read_stub(shared, sealed.header.start.height).map_err(ReadError::from)?;
            let stub = ArchiveStub { header: sealed.header, archive: None, table };
            stub.write(shared).map_err(failed("write a stub in", &shared.dir))?;
            shared.set_tier(sealed, Tier::Dropped);
        }
        Ok(archived.len())
    }
}

fn segments_in(shared: &Shared, tiers: &[Tier]) -> Vec<SealedSegment> {
    let index = shared.index.read();
    index.sealed.iter().filter(|sealed| tiers.contains(&sealed.tier)).copied().collect()
}

/// Fails if `to` lacks the newest segment that was moved there. Writing under a mount point whose
/// volume is absent would fill the wrong disk, and the next mount would hide those segments.
fn check_mounted(shared: &Shared, to: &Path) -> Result<(), ArchiveError> {
    let Some(newest) = segments_in(shared, &[Tier::Archived]).pop() else { return Ok(()) };
    let height = newest.header.start.height;
    let (archive, _) = read_stub(shared, height).map_err(ReadError::from)?;
    if archive.as_deref() == Some(to) {
        let path = to.join(segment_name(height));
        shared.disk.open(&path).map_err(|source| ArchiveError::Missing { path, source })?;
    }
    Ok(())
}

/// Creates and locks the archive directory. The lock excludes other nodes' archives and all log
/// directories, including this log's own.
fn lock_archive(shared: &Shared, to: &Path) -> Result<Option<Box<dyn DiskLock>>, ArchiveError> {
    // Objects are never replaced, so they need no lock.
    if crate::disk::is_object_url(to) {
        return Ok(None);
    }
    if to.to_str().is_none() || !to.is_absolute() {
        return Err(ArchiveError::Path(to.to_owned()));
    }
    check_mounted(shared, to)?;
    create_dir_durably(&*shared.disk, to).map_err(failed("create", to))?;
    let path = to.join(LOCK_NAME);
    shared.disk.lock(&path).map(Some).map_err(|source| match source.kind() {
        io::ErrorKind::WouldBlock => ArchiveError::InUse(to.to_owned()),
        _ => ArchiveError::Io { what: "lock", path, source },
    })
}

fn failed<'a>(what: &'static str, path: &'a Path) -> impl Fn(io::Error) -> ArchiveError + 'a {
    move |source| ArchiveError::Io { what, path: path.to_owned(), source }
}

fn archive_segment(
    shared: &Arc<Shared>,
    sealed: &SealedSegment,
    to: Option<&Path>,
) -> Result<(), ArchiveError> {
    let height = sealed.header.start.height;
    let segment = shared.dir.join(segment_name(height));
    let table = match to {
        Some(to) => copy(shared, sealed, &segment, to)?,
        None => (*shared.open_sealed(sealed).map_err(ReadError::from)?.table).clone(),
    };
    let _files = shared.file_changes.lock();
    let stub = ArchiveStub { header: sealed.header, archive: to.map(Path::to_owned), table };
    stub.write(shared).map_err(failed("write the stub of", &segment))?;
    if !shared.set_tier(sealed, stub.tier()) {
        // The log was truncated or repaired concurrently, so the segment stays.
        let path = shared.dir.join(stub_name(height));
        return shared.disk.remove(&path).map_err(failed("remove", &path));
    }
    // If either removal fails, the next open treats the segment as not archived.
    let _ = shared.disk.remove(&shared.dir.join(sidecar_name(height)));
    shared.disk.remove(&segment).map_err(failed("remove", &segment))?;
    shared.disk.sync_dir(&shared.dir).map_err(failed("sync", &shared.dir))
}

/// Copies a segment, then syncs and verifies the copy before renaming it into place.
fn copy(
    shared: &Arc<Shared>,
    sealed: &SealedSegment,
    segment: &Path,
    to: &Path,
) -> Result<FrameTable, ArchiveError> {
    let path = to.join(segment_name(sealed.header.start.height));
    let temporary = path.with_extension("seg.tmp");
    let disk = &*shared.disk;
    if let Ok(file) = disk.open(&path) {
        // Left by an earlier attempt, or possibly the only copy of another log's segment.
        let same =
            Scan::run(&*file, &path, &sealed.header).and_then(|s| s.expect_sealed(sealed.end));
        return same.map_err(|_| ArchiveError::SegmentMismatch(path.clone()));
    }
    if sealed.header.is_rewritten {
        // An archived segment is never repaired, so it must not hold placeholders.
        let reader = super::LogReader::new(shared.clone());
        (sealed.header.start.height..sealed.end.height)
            .try_for_each(|it| reader.read(it).map(drop))?;
    }
    let from = disk.open(segment).map_err(failed("read", segment))?;
    let file = disk.create(&temporary).map_err(failed("create", &temporary))?;
    copy_bytes(&*from, &*file, sealed.header.file_bytes).map_err(failed("write", &temporary))?;
    file.sync_data().map_err(failed("sync", &temporary))?;
    let scan = Scan::run(&*file, &temporary, &sealed.header).map_err(ReadError::from)?;
    let table = scan.expect_sealed(sealed.end).map_err(ReadError::from)?;
    disk.rename(&temporary, &path).map_err(failed("name", &path))?;
    disk.sync_dir(to).map_err(failed("sync", to))?;
    Ok(table)
}

fn copy_bytes(from: &dyn DiskFile, to: &dyn DiskFile, bytes: u64) -> io::Result<()> {
    let mut buffer = vec![0; COPY_BYTES];
    let mut offset = 0;
    while offset < bytes {
        let len = (bytes - offset).min(COPY_BYTES as u64) as usize;
        let (part, _) = buffer.split_at_mut(len);
        from.read_exact_at(part, offset)?;
        to.write_all_at(part, offset)?;
        offset += len as u64;
    }
    Ok(())
}

/// Points a segment's stub at `to` if the segment is there. Returns whether the stub changed.
fn relocate_segment(
    shared: &Shared,
    sealed: &SealedSegment,
    to: &Path,
) -> Result<bool, ArchiveError> {
    let height = sealed.header.start.height;
    let read = ArchiveStub::read(&*shared.disk, &shared.dir, &shared.chain_id, height);
    let stub = read.map_err(ReadError::from)?;
    let path = to.join(segment_name(height));
    if stub.archive.as_deref() == Some(to) {
        return Ok(false);
    }
    let Ok(file) = shared.disk.open(&path) else { return Ok(false) };
    let table = Scan::run(&*file, &path, &sealed.header)
        .and_then(|scan| scan.expect_sealed(sealed.end))
        .map_err(|_| ArchiveError::SegmentMismatch(path.clone()))?;
    ArchiveStub { archive: Some(to.to_owned()), table, ..stub }
        .write(shared)
        .map_err(failed("write the stub of", &path))?;
    Ok(shared.set_tier(sealed, Tier::Archived))
}

/// Returns an archived segment's directory, unless it was dropped, and its frame table. It does not
/// access the archive.
pub(crate) fn read_stub(
    shared: &Shared,
    height: u64,
) -> Result<(Option<PathBuf>, FrameTable), ScanError> {
    let stub = ArchiveStub::read(&*shared.disk, &shared.dir, &shared.chain_id, height)?;
    Ok((stub.archive, stub.table))
}

/// Opens an archived segment.
pub(crate) fn open_archived(shared: &Shared, height: u64) -> Result<OpenSegment, ScanError> {
    let (archive, table) = read_stub(shared, height)?;
    let path = archive.as_ref().ok_or(ScanError::Dropped { height })?.join(segment_name(height));
    let file = shared.disk.open(&path);
    let file = file.map_err(|source| ScanError::ArchiveUnavailable { path, height, source })?;
    Ok(OpenSegment { archive, file, table: Arc::new(table) })
}
