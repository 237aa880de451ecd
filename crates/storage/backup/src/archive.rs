//! A log archive in an S3 bucket: a [`Disk`] on which paths that start with `s3://` are objects.
//!
//! It supports exactly what archiving does. A segment is written under a temporary name, which
//! stays in memory, and renaming it uploads it. Reads fetch ranges, so one old block costs about a
//! megabyte.
//!
//! # Invariants
//! - An object is created once and read back before the local segment is removed. It is never
//!   replaced or deleted, so the archive needs no lock.

use crate::target::{OBJECT_BYTES_MAX, Store};
use crate::{BackupError, Damage, Target};
use kanjo_store::disk::{Disk, DiskFile, DiskLock, is_object_url};
use parking_lot::Mutex;
use std::collections::{BTreeMap, HashMap};
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread::{self, ThreadId};

/// Size of the ranges that are fetched. An open object caches one.
const RANGE_BYTES: u64 = 1 << 20;

/// The clients by bucket. They last as long as the process, because each owns a runtime, which must
/// not be dropped inside another.
static BUCKETS: Mutex<BTreeMap<String, Arc<Store>>> = Mutex::new(BTreeMap::new());

/// Runs a request on a thread of its own, because the log is also read from async tasks.
fn run<T: Send>(request: impl FnOnce() -> Result<T, BackupError> + Send) -> io::Result<T> {
    std::thread::scope(|scope| {
        let done = std::thread::Builder::new().spawn_scoped(scope, request)?.join();
        done.unwrap_or_else(|panic| std::panic::resume_unwind(panic)).map_err(io::Error::other)
    })
}

/// Returns the bucket of a URL, and the name in it.
fn locate(url: &Path) -> Result<(Arc<Store>, String), BackupError> {
    let text = url.to_string_lossy();
    let Target::S3 { bucket, prefix: name } = text.parse()? else {
        return Err(BackupError::InvalidTarget(text.into()));
    };
    let mut buckets = BUCKETS.lock();
    if let Some(store) = buckets.get(&bucket) {
        return Ok((Arc::clone(store), name));
    }
    let store = Store::open(&Target::S3 { bucket: bucket.clone(), prefix: String::new() }, false)?;
    Ok((Arc::clone(buckets.entry(bucket).or_insert(Arc::new(store))), name))
}

/// Opens the object at an `s3://` URL for reading.
///
/// # Errors
/// Fails if it does not exist or the server cannot be reached.
pub fn open_object(url: &Path) -> io::Result<Arc<dyn DiskFile>> {
    run(|| {
        let (store, name) = locate(url)?;
        let len = store.size(&name)?;
        Ok(Arc::new(ArchivedObject { store, name, len, cached: Mutex::default() }) as _)
    })
}

fn copy_from(bytes: &[u8], offset: u64, buf: &mut [u8]) -> io::Result<usize> {
    usize::try_from(offset).ok().and_then(|at| bytes.get(at..)).unwrap_or_default().read(buf)
}

struct ArchivedObject {
    store: Arc<Store>,
    name: String,
    len: u64,
    /// The start and the bytes of the last range.
    cached: Mutex<(Option<u64>, Vec<u8>)>,
}

impl DiskFile for ArchivedObject {
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        if offset >= self.len {
            return Ok(0);
        }
        let (start, mut cached) = (offset - offset % RANGE_BYTES, self.cached.lock());
        if cached.0 != Some(start) {
            let range = start..self.len.min(start + RANGE_BYTES);
            *cached = (Some(start), run(|| self.store.get_range(&self.name, range))?);
        }
        copy_from(&cached.1, offset - start, buf)
    }

    fn write_at(&self, _: &[u8], _: u64) -> io::Result<usize> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    fn sync_data(&self) -> io::Result<()> {
        Ok(())
    }

    fn byte_len(&self) -> io::Result<u64> {
        Ok(self.len)
    }
}

/// An object that is being written, from start to end.
#[derive(Default)]
struct Upload(Mutex<Vec<u8>>);

impl DiskFile for Upload {
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        copy_from(&self.0.lock(), offset, buf)
    }

    fn write_at(&self, data: &[u8], offset: u64) -> io::Result<usize> {
        let mut bytes = self.0.lock();
        assert_eq!(offset, bytes.len() as u64, "a segment is copied in order");
        if offset + data.len() as u64 > OBJECT_BYTES_MAX {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        bytes.extend(data);
        Ok(data.len())
    }

    fn sync_data(&self) -> io::Result<()> {
        Ok(())
    }

    fn byte_len(&self) -> io::Result<u64> {
        Ok(self.0.lock().len() as u64)
    }
}

/// A disk with archives in S3; see the [module](self).
pub struct WithObjectStore<D> {
    disk: D,
    /// The object that each thread is writing. Its next one replaces an attempt that has failed.
    uploads: Mutex<HashMap<ThreadId, (PathBuf, Arc<Upload>)>>,
}

impl<D> WithObjectStore<D> {
    /// Wraps the disk that serves all other paths.
    pub fn new(disk: D) -> Self {
        Self { disk, uploads: Mutex::default() }
    }
}

impl<D: Disk> Disk for WithObjectStore<D> {
    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        if !is_object_url(path) {
            return self.disk.create(path);
        }
        let upload = Arc::<Upload>::default();
        self.uploads.lock().insert(thread::current().id(), (path.to_owned(), upload.clone()));
        Ok(upload)
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        if is_object_url(path) { open_object(path) } else { self.disk.open(path) }
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        if !is_object_url(to) {
            return self.disk.rename(from, to);
        }
        let upload =
            self.uploads.lock().remove(&thread::current().id()).filter(|(path, _)| path == from);
        let (_, upload) = upload.ok_or(io::ErrorKind::NotFound)?;
        run(|| {
            let ((store, name), bytes) = (locate(to)?, upload.0.lock());
            // A retried request may find its own object.
            let is_stored = store.create(&name, &bytes)? || store.get(&name)? == *bytes;
            is_stored.then_some(()).ok_or_else(|| Damage::Modified.of(&name))
        })
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        if is_object_url(dir) { Ok(()) } else { self.disk.sync_dir(dir) }
    }

    fn open_direct(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        self.disk.open_direct(path)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        self.disk.list(dir)
    }

    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        self.disk.create_dir_all(dir)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.disk.remove(path)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn DiskLock>> {
        self.disk.lock(path)
    }
}
