//! All disk access of the store, behind two traits, so that a test can fail any of it.
//!
//! What an implementor promises:
//! - a write is visible to reads at once, and durable only after [`DiskFile::sync_data`];
//! - a new name (create, rename, remove) is durable only after [`Disk::sync_dir`];
//! - 512-byte sectors are written whole or not at all; nothing is promised between sectors.

#[cfg(target_os = "linux")]
use rustix::fs::Advice;
use std::fs::{self, File, OpenOptions, TryLockError};
use std::io;
#[cfg(target_os = "linux")]
use std::num::NonZeroU64;
#[cfg(target_os = "linux")]
use std::os::unix::fs::OpenOptionsExt;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;
use std::sync::Arc;

/// The unit a disk writes whole or not at all.
pub const SECTOR_BYTES: usize = 512;

/// Large files are written and synced in pieces of this size. While a disk takes one, the log waits
/// with its next block: see `docs/performance-history.md`.
pub(crate) const PIECE_BYTES: usize = 4 << 20;

/// The unit in which a system keeps files in memory. Who writes only part of one that is not there
/// waits until the rest was read.
pub(crate) const PAGE_BYTES: usize = 4 << 10;

/// An open file with positioned reads and writes. Shared between threads.
pub trait DiskFile: Send + Sync {
    /// Reads up to `buf.len()` bytes at `offset`; 0 means end of file.
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize>;

    /// Writes up to `data.len()` bytes at `offset`, growing the file if needed.
    /// May write fewer bytes than asked, as `pwrite(2)` may.
    fn write_at(&self, data: &[u8], offset: u64) -> io::Result<usize>;

    /// Makes everything written so far durable. After an error nothing is known about what
    /// reached the disk, and a later success says nothing about the writes before the error.
    fn sync_data(&self) -> io::Result<()>;

    /// Has the system write these bytes to the disk from now on, where it can, without waiting for
    /// it. What nobody syncs would otherwise gather in memory until the system writes all of it at
    /// once, and whoever syncs then waits for that.
    fn begin_writing(&self, _offset: u64, _len: u64) {}

    /// Tells the system that it need not keep these bytes in memory. They are synced, and whoever
    /// reads them gets them from the disk.
    fn forget(&self, _offset: u64, _len: u64) {}

    /// Makes the file so long, with zeros in it that are not written, and room for what is: where
    /// the system can, else an error, and the file may have any length.
    fn reserve(&self, _len: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Cuts the file off after `len` bytes, where the system can. Not durable, and refused as long
    /// as the file has a name: whoever opened it through a link may have taken it for another.
    fn shorten(&self, _len: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Length of the file in bytes.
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

/// Held as long as a directory is owned by one writer; dropping it releases the lock.
pub trait DiskLock: Send + Sync {}

/// A file system, as far as the store needs one.
pub trait Disk: Send + Sync {
    /// Creates an empty file for reading and writing, replacing one of the same name.
    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>>;

    /// Opens an existing file for reading and writing.
    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>>;

    /// Opens an existing file to write what nobody will read soon. Where the system can, it does
    /// not keep that in memory; it may then refuse what is not aligned to 4,096 bytes, in memory
    /// and in the file.
    fn open_past_memory(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        self.open(path)
    }

    /// Names (not paths) of the files in `dir`, sorted.
    fn list(&self, dir: &Path) -> io::Result<Vec<String>>;

    /// Creates `dir` and its parents if they are missing.
    fn create_dir_all(&self, dir: &Path) -> io::Result<()>;

    /// Renames a file, replacing one that has the new name.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;

    /// Removes a file.
    fn remove(&self, path: &Path) -> io::Result<()>;

    /// Makes the names in `dir` durable.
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
    fn begin_writing(&self, offset: u64, len: u64) {
        // Linux begins to write what it can't drop yet, and keeps it in memory.
        self.forget(offset, len);
    }

    #[cfg(target_os = "linux")]
    fn forget(&self, offset: u64, len: u64) {
        // Only advice: a failure changes nothing.
        let _ = rustix::fs::fadvise(self, offset, NonZeroU64::new(len), Advice::DontNeed);
    }

    #[cfg(target_os = "linux")]
    fn reserve(&self, len: u64) -> io::Result<()> {
        Ok(rustix::fs::fallocate(self, rustix::fs::FallocateFlags::empty(), 0, len)?)
    }

    fn shorten(&self, len: u64) -> io::Result<()> {
        if self.metadata()?.nlink() > 0 {
            return Err(io::Error::other("only a file without a name is shortened"));
        }
        self.set_len(len)
    }

    fn byte_len(&self) -> io::Result<u64> {
        Ok(self.metadata()?.len())
    }
}

impl DiskLock for File {}

impl Disk for RealDisk {
    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        let mut options = OpenOptions::new();
        let file = options.read(true).write(true).create(true).truncate(true).open(path)?;
        Ok(Arc::new(file))
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        let file = OpenOptions::new().read(true).write(true).open(path);
        // An archive may lie where nobody can write.
        let file = file.or_else(|error| match error.kind() {
            io::ErrorKind::ReadOnlyFilesystem => File::open(path),
            _ => Err(error),
        })?;
        Ok(Arc::new(file))
    }

    #[cfg(target_os = "linux")]
    fn open_past_memory(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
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
        fs::create_dir_all(dir)
    }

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
            Ok(()) => Ok(Box::new(file)),
            Err(TryLockError::WouldBlock) => Err(io::ErrorKind::WouldBlock.into()),
            Err(TryLockError::Error(e)) => Err(e),
        }
    }
}

/// Creates `dir` durably: the directory and its name in the parent.
pub fn create_dir_durably(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    disk.create_dir_all(dir)?;
    match dir.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => disk.sync_dir(parent),
        _ => disk.sync_dir(Path::new(".")),
    }
}

/// Whether an error says that the disk, or the quota on it, is full.
pub(crate) fn is_disk_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}
