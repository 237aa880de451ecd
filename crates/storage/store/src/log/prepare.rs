//! Segment preallocation, performed ahead of time so that appends do not wait for it.
//!
//! A segment is filled with zeros and synced before use. Writes to it then cannot run out of space,
//! and fsync does not have to update the file's size.
//!
//! A node that is catching up writes gigabytes, and its fsync latency does not matter. It only
//! reserves the space (fallocate), which halves the bytes written, at the cost of an extent
//! metadata update on each fsync.

use crate::disk::{Disk, DiskFile, DiskLock, PAGE_BYTES, SYNC_CHUNK_BYTES};
use crate::log::error::PrepareError;
use crate::log::read::Shared;
use parking_lot::Mutex;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// A preallocated file that is not yet a segment.
pub(crate) struct PreparedSegment {
    pub(crate) file: Arc<dyn DiskFile>,
    pub(crate) path: PathBuf,
    pub(crate) bytes: u64,
}

/// A handle for log maintenance: preallocates the next segment and writes sidecars. Usable from any
/// thread at any time.
#[derive(Clone)]
pub struct Preparer {
    inner: Arc<Inner>,
}

struct Inner {
    shared: Arc<Shared>,
    segment_bytes: u64,
    slot: Mutex<Option<PreparedSegment>>,
    ready: AtomicBool,
    /// Whether to reserve space without writing zeros.
    catching_up: AtomicBool,
    /// Counter for unique temporary file names, so that a name still in use is never reused.
    allocated: AtomicU64,
    // Held while any handle can still write to the directory.
    _lock: Box<dyn DiskLock>,
}

impl Preparer {
    pub(crate) fn new(shared: Arc<Shared>, segment_bytes: u64, lock: Box<dyn DiskLock>) -> Self {
        let slot = Mutex::new(None);
        let ready = AtomicBool::new(false);
        let (allocated, catching_up) = (AtomicU64::new(0), AtomicBool::new(false));
        let inner =
            Inner { shared, segment_bytes, slot, ready, catching_up, allocated, _lock: lock };
        Self { inner: Arc::new(inner) }
    }

    /// Preallocates the next segment if none is ready, and writes pending sidecars. Returns whether
    /// there was any work.
    ///
    /// # Errors
    /// An error is not fatal: the next call or append retries with a new file.
    pub fn prepare_next(&self) -> Result<bool, PrepareError> {
        let flushed = self.inner.shared.flush_sidecars();
        let mut slot = self.inner.slot.lock();
        if slot.is_some() {
            return Ok(flushed);
        }
        *slot = Some(self.allocate(self.inner.segment_bytes)?);
        self.inner.ready.store(true, Ordering::Release);
        Ok(true)
    }

    /// Sets catch-up mode, for when much data is about to be written and read back and fsync
    /// latency does not matter. Segments are then not zero-filled, and more frames stay in the page
    /// cache.
    pub fn set_catching_up(&self, catching_up: bool) {
        self.inner.catching_up.store(catching_up, Ordering::Relaxed);
    }

    pub(crate) fn catching_up(&self) -> bool {
        self.inner.catching_up.load(Ordering::Relaxed)
    }

    pub(crate) fn shared(&self) -> &Arc<Shared> {
        &self.inner.shared
    }

    /// Returns whether a preallocated segment is ready.
    pub fn is_ready(&self) -> bool {
        self.inner.ready.load(Ordering::Acquire)
    }

    /// Takes the preallocated segment if it is large enough, or allocates one of at least `bytes`.
    pub(crate) fn take(&self, bytes: u64) -> Result<PreparedSegment, PrepareError> {
        if bytes > self.inner.segment_bytes {
            return self.allocate(bytes);
        }
        let mut slot = self.inner.slot.lock();
        self.inner.ready.store(false, Ordering::Release);
        match slot.take() {
            Some(allocated) => Ok(allocated),
            None => {
                // No background thread prepared a segment, so the sidecars are still pending too.
                self.inner.shared.flush_sidecars();
                self.allocate(self.inner.segment_bytes)
            }
        }
    }

    fn allocate(&self, bytes: u64) -> Result<PreparedSegment, PrepareError> {
        let number = self.inner.allocated.fetch_add(1, Ordering::Relaxed);
        let path = self.inner.shared.dir.join(format!("prepared-{number}.tmp"));
        let disk = &*self.inner.shared.disk;
        match create_zeroed(disk, &path, bytes, self.catching_up()) {
            Ok(file) => Ok(PreparedSegment { file, path, bytes }),
            Err(source) => {
                // Free the space. If this fails too, the next `open` removes the file.
                let _ = disk.remove(&path);
                Err(PrepareError { path, bytes, source })
            }
        }
    }
}

/// Creates a file of zeros. Writes them explicitly, unless `catching_up` is set and fallocate
/// works.
fn create_zeroed(
    disk: &dyn Disk,
    path: &Path,
    bytes: u64,
    catching_up: bool,
) -> io::Result<Arc<dyn DiskFile>> {
    let file = disk.create(path)?;
    if catching_up && file.preallocate(bytes).is_ok() {
        file.sync_data()?;
        return Ok(file);
    }
    write_zeros(disk, path, bytes, file)
}

fn write_zeros(
    disk: &dyn Disk,
    path: &Path,
    bytes: u64,
    file: Arc<dyn DiskFile>,
) -> io::Result<Arc<dyn DiskFile>> {
    // Not every file system supports direct I/O.
    let mut to = disk.open_direct(path).unwrap_or_else(|_| Arc::clone(&file));
    let zeros = vec![0; SYNC_CHUNK_BYTES + PAGE_BYTES];
    let aligned = zeros.as_ptr().align_offset(PAGE_BYTES).min(PAGE_BYTES);
    let zeros = zeros.split_at(aligned).1;
    let mut offset = 0;
    while offset < bytes {
        let len = (bytes - offset).min(SYNC_CHUNK_BYTES as u64) as usize;
        let chunk = zeros.split_at(len).0;
        match to.write_all_at(chunk, offset) {
            // The last chunk may be unaligned, so fall back to buffered I/O.
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => {
                to = Arc::clone(&file);
                to.write_all_at(chunk, offset)?;
            }
            written => written?,
        }
        file.sync_data()?;
        offset += len as u64;
    }
    Ok(file)
}
