//! File system abstraction: the store's I/O goes through two traits, so that tests can inject
//! faults.
//!
//! # Durability model
//! - A write is immediately visible to reads, but durable only after [`DiskFile::sync_data`].
//! - A directory change (create, rename, remove) is durable only after [`Disk::sync_dir`].
//! - A 512-byte sector is written atomically. There is no atomicity or ordering across sectors.

#[cfg(target_os = "linux")]
use kanjo_runtime::files::{Readers, create_dirs};
use rustix::fs::Advice;
use std::fs::{self, File, OpenOptions, TryLockError};
use std::io;
#[cfg(target_os = "linux")]
use std::num::NonZeroU64;
use std::os::unix::fs::FileExt;
#[cfg(target_os = "linux")]
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::sync::Arc;

/// The unit of atomic disk writes.
pub const SECTOR_BYTES: usize = 512;

/// Large files are written and synced in chunks of this size, because the log's next fsync has to
/// wait for the chunk in flight.
pub(crate) const SYNC_CHUNK_BYTES: usize = 4 << 20;

/// The page cache's page size. A partial write to an uncached page must first read that page.
pub(crate) const PAGE_BYTES: usize = 4 << 10;

/// An open file with positioned reads and writes. Shared between threads.
pub trait DiskFile: Send + Sync {
    /// Reads up to `buf.len()` bytes at `offset`; 0 means end of file.
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize>;

    /// Writes up to `data.len()` bytes at `offset`, growing the file if needed.
    /// May write fewer bytes than asked, as `pwrite(2)` may.
    fn write_at(&self, data: &[u8], offset: u64) -> io::Result<usize>;

    /// Makes all previous writes durable (fdatasync). After an error it is unknown what reached the
    /// disk, and a later successful sync does not cover the writes before the error.
    fn sync_data(&self) -> io::Result<()>;

    /// Advises the kernel to drop a synced range from the page cache.
    fn evict_from_cache(&self, _offset: u64, _len: u64) {}

    /// Allocates `len` bytes that read as zeros, without writing them (fallocate). Fails where
    /// unsupported; the file's length is then unspecified.
    fn preallocate(&self, _len: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Returns the file's length in bytes.
    fn byte_len(&self) -> io::Result<u64>;

    /// Fills `buf` from `offset`, or fails with `UnexpectedEof`.
    fn read_exact_at(&self, mut buf: &mut [u8], mut offset: u64) -> io::Result<()> {
        while !buf.is_empty() {
            match self.read_at(buf, offset) {
                Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
                Ok(n) => {
                    buf = buf.split_at_mut(n).1;
                    offset += n as u64;
                }
                Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                Err(e) => return Err(e),
            }
        }
        Ok(())
    }

    /// Writes all of `data` at `offset`, continuing after short writes.
    fn write_all_at(&self, mut data: &[u8], mut offset: u64) -> io::Result<()> {
        while !data.is_empty() {
            match self.write_at(data, offset) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(n) => {
                    data = data.split_at(n).1;
                    offset += n as u64;
                }
                Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                Err(e) => return Err(e),
            }
        }
        Ok(())
    }
}

/// An exclusive lock on a directory, released on drop.
pub trait DiskLock: Send + Sync {}

/// The file system operations that the store needs.
pub trait Disk: Send + Sync {
    /// Creates an empty file for reading and writing, replacing one of the same name.
    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>>;

    /// Opens an existing file for reading and writing.
    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>>;

    /// Opens an existing file for direct I/O writes that bypass the page cache, where supported.
    /// Writes may then fail unless buffer, offset and length are aligned to 4,096 bytes.
    fn open_direct(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        self.open(path)
    }

    /// Returns the sorted names (not paths) of the files in `dir`.
    fn list(&self, dir: &Path) -> io::Result<Vec<String>>;

    /// Creates `dir` and its parents if they are missing.
    fn create_dir_all(&self, dir: &Path) -> io::Result<()>;

    /// Renames a file, replacing one that has the new name.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;

    /// Removes a file.
    fn remove(&self, path: &Path) -> io::Result<()>;

    /// Makes the directory entries of `dir` durable.
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;

    /// Takes the exclusive lock `path`, or fails with `WouldBlock` if another holder has it.
    fn lock(&self, path: &Path) -> io::Result<Box<dyn DiskLock>>;
}

/// The real file system.
#[derive(Debug, Clone, Copy, Default)]
pub struct RealDisk;

impl DiskFile for File {
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        FileExt::read_at(self, buf, offset)
    }

    fn write_at(&self, data: &[u8], offset: u64) -> io::Result<usize> {
        FileExt::write_at(self, data, offset)
    }

    fn sync_data(&self) -> io::Result<()> {
        File::sync_data(self)
    }

    #[cfg(target_os = "linux")]
    fn evict_from_cache(&self, offset: u64, len: u64) {
        // This is only a hint, so failures are ignored.
        let _ = rustix::fs::fadvise(self, offset, NonZeroU64::new(len), Advice::DontNeed);
    }

    #[cfg(target_os = "linux")]
    fn preallocate(&self, len: u64) -> io::Result<()> {
        Ok(rustix::fs::fallocate(self, rustix::fs::FallocateFlags::empty(), 0, len)?)
    }

    fn byte_len(&self) -> io::Result<u64> {
        Ok(self.metadata()?.len())
    }
}

/// A locked file.
struct FileLock(File);

impl DiskLock for FileLock {}

impl Drop for FileLock {
    fn drop(&mut self) {
        // Closing is not enough: a child process that another thread is spawning holds a duplicate
        // of the descriptor until its `exec`. If unlocking fails, closing still releases the lock.
        let _ = self.0.unlock();
    }
}

impl Disk for RealDisk {
    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        let mut options = OpenOptions::new();
        let file = options.read(true).write(true).create(true).truncate(true).open(path)?;
        Ok(Arc::new(file))
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        let file = OpenOptions::new().read(true).write(true).open(path);
        // An archive may be on a read-only file system.
        let file = file.or_else(|error| match error.kind() {
            io::ErrorKind::ReadOnlyFilesystem => File::open(path),
            _ => Err(error),
        })?;
        Ok(Arc::new(file))
    }

    #[cfg(target_os = "linux")]
    fn open_direct(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        let direct = rustix::fs::OFlags::DIRECT.bits().cast_signed();
        Ok(Arc::new(OpenOptions::new().write(true).custom_flags(direct).open(path)?))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(dir)? {
            let entry = entry?;
            if entry.file_type()?.is_file() {
                names.push(entry.file_name().to_string_lossy().into_owned());
            }
        }
        names.sort_unstable();
        Ok(names)
    }

    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        create_dirs(dir, Readers::Anyone)
    }

    #[expect(clippy::disallowed_methods, reason = "callers sync the directory")]
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        File::open(dir)?.sync_all()
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn DiskLock>> {
        let mut options = OpenOptions::new();
        let file = options.read(true).write(true).create(true).truncate(false).open(path)?;
        match file.try_lock() {
            Ok(()) => Ok(Box::new(FileLock(file))),
            Err(TryLockError::WouldBlock) => Err(io::ErrorKind::WouldBlock.into()),
            Err(TryLockError::Error(e)) => Err(e),
        }
    }
}

/// Creates `dir` and syncs its parent directory.
pub fn create_dir_durably(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    disk.create_dir_all(dir)?;
    match dir.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => disk.sync_dir(parent),
        _ => disk.sync_dir(Path::new(".")),
    }
}

/// Writes and syncs a temporary file, and renames it to `path`. The caller syncs the directory.
pub(crate) fn replace(disk: &dyn Disk, path: &Path, bytes: &[u8]) -> io::Result<Arc<dyn DiskFile>> {
    let temporary = path.with_added_extension("tmp");
    let write = || {
        let file = disk.create(&temporary)?;
        for (chunk, offset) in bytes.chunks(SYNC_CHUNK_BYTES).zip((0..).step_by(SYNC_CHUNK_BYTES)) {
            file.write_all_at(chunk, offset)?;
            file.sync_data()?;
        }
        disk.rename(&temporary, path)?;
        Ok(file)
    };
    // A failed attempt must not keep a full disk full.
    write().inspect_err(|_| drop(disk.remove(&temporary)))
}

/// Atomically and durably creates or replaces the file at `path`.
///
/// # Errors
/// After an I/O error, the file has either its old or its new content.
pub fn replace_durably(disk: &dyn Disk, path: &Path, bytes: &[u8]) -> io::Result<()> {
    replace(disk, path, bytes)?;
    path.parent().map_or(Ok(()), |dir| disk.sync_dir(dir))
}

/// Returns whether a failed read means that the data is gone: the file is missing or too short, or
/// the device reports `EIO`. Running out of file descriptors, for example, does not.
pub(crate) fn is_data_loss(error: &io::Error) -> bool {
    const EIO: i32 = 5;
    matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::UnexpectedEof)
        || error.raw_os_error() == Some(EIO)
}

/// Returns whether a path is the URL of an object, which only some [`Disk`]s can open.
#[must_use]
pub fn is_object_url(path: &Path) -> bool {
    path.to_str().is_some_and(|path| path.starts_with("s3://"))
}

/// Returns whether the error means that the disk is full or the quota is exceeded.
pub(crate) fn is_disk_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lock_is_released_while_a_duplicate_of_its_descriptor_is_open() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("lock");
        let file = File::create(&path).unwrap();
        file.lock().unwrap();
        let _duplicate = file.try_clone().unwrap();
        let lock = FileLock(file);
        assert!(RealDisk.lock(&path).is_err());
        drop(lock);
        assert!(RealDisk.lock(&path).is_ok());
    }
}
