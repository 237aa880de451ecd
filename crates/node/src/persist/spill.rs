//! Spill files: temporary storage for data that does not fit in memory, such as the rows of large
//! ledgers.
//!
//! With `discard` enabled, freeing gigabytes takes seconds and stalls every fsync on the disk,
//! including those of this node's log and of other nodes. A spill file is therefore truncated
//! gradually. It keeps its name while in use, because the kernel would free an unlinked file all at
//! once if the process were killed; the next start cleans it up.
//!
//! # Invariants
//! - A file left by another run is never read.
//! - A file is locked for as long as it has its name and is in use.

use kanjo_ledger::state::spill::Spill;
use kanjo_store::disk::{Disk, DiskFile, DiskLock};
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// Bytes truncated per step.
const STEP_BYTES: u64 = 8 << 20;
/// The pause after each step, as a multiple of the step's duration.
const PAUSE_FACTOR: u32 = 3;
/// The minimum pause. A journaling file system issues the discard only after the call has returned.
const PAUSE_MIN: Duration = Duration::from_millis(10);

/// Truncates an unlinked file in steps, so that other writers are not stalled.
fn truncate_gradually(file: &dyn DiskFile) {
    let mut left = file.byte_len().unwrap_or(0);
    // The remainder, also after a failure, is freed when the file is closed.
    while left > STEP_BYTES {
        left -= STEP_BYTES;
        let since = Instant::now();
        if file.truncate_unlinked(left).is_err() {
            return;
        }
        std::thread::sleep(PAUSE_MIN.max(since.elapsed() * PAUSE_FACTOR));
    }
}

/// The background threads that truncate files. They may outlive their node.
static CLEANUP_THREADS: Mutex<Vec<JoinHandle<()>>> = Mutex::new(Vec::new());

/// Truncates a file on a background thread. If none can be spawned, the file is freed all at once.
fn truncate_in_background(file: Arc<dyn DiskFile>) {
    let thread = std::thread::Builder::new().name("kanjo-spill".to_owned());
    let started = thread.spawn(move || truncate_gradually(&*file));
    let mut all = CLEANUP_THREADS.lock().unwrap_or_else(PoisonError::into_inner);
    all.retain(|thread| !thread.is_finished());
    all.extend(started);
}

/// Waits until the temporary files of stopped nodes have been freed, which takes seconds for
/// gigabytes. A process that exits earlier stalls other writers on the same disk.
pub fn wait_for_cleanup() {
    let all = std::mem::take(&mut *CLEANUP_THREADS.lock().unwrap_or_else(PoisonError::into_inner));
    all.into_iter().for_each(|thread| drop(thread.join()));
}

/// Removes the file that a killed process left at `path`. The name is unlinked by the time this
/// returns.
fn remove_stale(disk: &dyn Disk, path: &Path) {
    let Ok(file) = disk.open(path) else { return };
    // After a rollback, the file belongs to this process and is still in use.
    let Ok(_unused) = disk.lock(path) else { return };
    if disk.remove(path).is_ok() {
        truncate_in_background(file);
    }
}

/// The space allocator of a spill file.
#[derive(Default)]
struct Extents {
    end: u64,
    /// Free extents before `end`, by size.
    free: BTreeMap<usize, Vec<u64>>,
}

/// A spill file that is created on first use.
pub(crate) struct SpillFile {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    file: OnceLock<(Arc<dyn DiskFile>, Box<dyn DiskLock>)>,
    extents: Mutex<Extents>,
}

impl SpillFile {
    /// Returns a spill file in the data directory `dir`, after removing any stale one.
    pub(crate) fn in_dir(disk: Arc<dyn Disk>, dir: &Path, name: &str) -> Arc<dyn Spill> {
        let path = dir.join(name);
        remove_stale(&*disk, &path);
        Arc::new(Self { disk, path, file: OnceLock::new(), extents: Mutex::default() })
    }

    /// Returns the file, creating it if needed. Only the ledger's single writer spills rows, so
    /// there is no race.
    fn get_or_create(&self) -> io::Result<&Arc<dyn DiskFile>> {
        if self.file.get().is_none() {
            // An older file that is still in use keeps working after it is unlinked.
            match self.disk.remove(&self.path) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => {}
            }
            let made = (self.disk.create(&self.path)?, self.disk.lock(&self.path)?);
            self.file.get_or_init(|| made);
        }
        self.existing()
    }

    fn existing(&self) -> io::Result<&Arc<dyn DiskFile>> {
        self.file.get().map(|(file, _)| file).ok_or_else(|| io::ErrorKind::NotFound.into())
    }
}

/// Does not block, because a member that rolls back must restart at once.
impl Drop for SpillFile {
    fn drop(&mut self) {
        let Some((file, lock)) = self.file.take() else { return };
        drop(lock);
        // If the path is still locked, it names a newer file. If the removal fails, the next start
        // retries it.
        if let Ok(_unused) = self.disk.lock(&self.path) {
            let _ = self.disk.remove(&self.path);
        }
        truncate_in_background(file);
    }
}

impl Spill for SpillFile {
    fn put(&self, bytes: &[u8]) -> io::Result<u64> {
        let at = {
            let mut extents = self.extents.lock().unwrap_or_else(PoisonError::into_inner);
            let free = extents.free.get_mut(&bytes.len()).and_then(Vec::pop);
            free.unwrap_or_else(|| {
                let at = extents.end;
                extents.end += bytes.len() as u64;
                at
            })
        };
        let written = self.get_or_create().and_then(|file| {
            file.write_all_at(bytes, at)?;
            // Start writeback now: recovery spills gigabytes, and the log's fsync must not wait for
            // them.
            file.start_writeback(at, bytes.len() as u64);
            Ok(())
        });
        if let Err(error) = written {
            tracing::warn!(%error, path = %self.path.display(), "cannot write to the spill file");
            self.free(at, bytes.len());
            return Err(error);
        }
        Ok(at)
    }

    fn write(&self, at: u64, bytes: &[u8]) -> io::Result<()> {
        self.existing()?.write_all_at(bytes, at)
    }

    fn read(&self, at: u64, bytes: &mut [u8]) -> io::Result<()> {
        self.existing()?.read_exact_at(bytes, at)
    }

    fn free(&self, at: u64, bytes: usize) {
        let mut extents = self.extents.lock().unwrap_or_else(PoisonError::into_inner);
        extents.free.entry(bytes).or_default().push(at);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kanjo_store::disk::RealDisk;

    #[test]
    fn extents_are_reused_and_the_file_is_removed_on_drop() {
        let dir = tempfile::tempdir().expect("a directory");
        let spill = SpillFile::in_dir(Arc::new(RealDisk), dir.path(), "rows.tmp");
        assert!(spill.read(0, &mut [0]).is_err());
        let [a, b] = [[1; 64], [2; 64]].map(|bytes| spill.put(&bytes).expect("written"));
        spill.write(b + 1, &[3]).expect("written");
        let read = |at| {
            let mut bytes = [0; 2];
            spill.read(at, &mut bytes).expect("there");
            bytes
        };
        assert_eq!([read(a), read(b)], [[1, 1], [2, 3]]);
        spill.free(a, 64);
        assert_ne!(
            spill.put(&[4; 32]).expect("written"),
            a,
            "an extent of another size is not reused"
        );
        assert_eq!(spill.put(&[5; 64]).expect("written"), a);
        assert_eq!([read(a), read(b)], [[5, 5], [2, 3]]);
        drop(spill);
        assert_eq!(std::fs::read_dir(dir.path()).expect("there").count(), 0);
    }

    #[test]
    fn a_stale_file_is_removed_and_never_read() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("rows.tmp");
        std::fs::write(&path, [7; 64]).expect("written");
        let spill = SpillFile::in_dir(Arc::new(RealDisk), dir.path(), "rows.tmp");
        assert!(!path.exists());
        assert!(spill.read(0, &mut [0]).is_err());
    }

    #[test]
    fn old_and_new_spill_files_do_not_interfere() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("rows.tmp");
        let open = || SpillFile::in_dir(Arc::new(RealDisk), dir.path(), "rows.tmp");
        let read = |spill: &dyn Spill, at| {
            let mut byte = [0];
            spill.read(at, &mut byte).map(|()| byte).expect("there")
        };
        let old = open();
        old.put(&vec![1; 2 * usize::try_from(STEP_BYTES).expect("small")]).expect("written");
        let new = open();
        assert!(path.exists(), "a file in use is not treated as stale");
        new.put(&[2]).expect("written");
        assert_eq!([read(&*old, 2 * STEP_BYTES - 1), read(&*new, 0)], [[1], [2]]);
        drop(old);
        assert_eq!(std::fs::read(&path).expect("it keeps its name"), [2]);
    }

    #[test]
    fn a_file_is_truncated_before_it_is_closed() {
        let file = tempfile::tempfile().expect("a file");
        file.set_len(3 * STEP_BYTES + 1).expect("long");
        truncate_gradually(&file);
        assert_eq!(file.byte_len().expect("there"), 1);
    }
}
