//! Files for what is not in memory: rows of large ledgers, and what others will ask for.
//!
//! A disk that is told of freed room (`discard`) needs seconds for gigabytes, and every sync on it
//! waits meanwhile: those of this node's log, and of other nodes. So such a file is given back bit
//! by bit. It has a name while it is in use, or the system would free all of it when the process is
//! killed; the next start finds it.
//!
//! # Invariants
//! - Nobody reads what another one left.
//! - A file is locked as long as it has its name and is in use.

use kanjo_ledger::spill::Spill;
use kanjo_store::disk::{Disk, DiskFile, DiskLock};
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// Bytes that are given back at a time.
const STEP_BYTES: u64 = 8 << 20;
/// After each step the disk is left alone for so many times as long as the step took.
const PAUSES: u32 = 3;
/// And at least for so long: with a journal the disk is told only afterwards.
const PAUSE_MIN: Duration = Duration::from_millis(10);

/// Frees the room of a file that has no name any more, without holding up others.
fn give_back(file: &dyn DiskFile) {
    let mut left = file.byte_len().unwrap_or(0);
    // What is left at the end, or after a failure, goes when the file is closed.
    while left > STEP_BYTES {
        left -= STEP_BYTES;
        let since = Instant::now();
        if file.shorten(left).is_err() {
            return;
        }
        std::thread::sleep(PAUSE_MIN.max(since.elapsed() * PAUSES));
    }
}

/// The threads that give back room. They may outlive their node.
static GIVING_BACK: Mutex<Vec<JoinHandle<()>>> = Mutex::new(Vec::new());

/// Without a thread all of it goes at once.
fn give_back_aside(file: Arc<dyn DiskFile>) {
    let thread = std::thread::Builder::new().name("kanjo-spill".to_owned());
    let started = thread.spawn(move || give_back(&*file));
    let mut all = GIVING_BACK.lock().unwrap_or_else(PoisonError::into_inner);
    all.retain(|thread| !thread.is_finished());
    all.extend(started);
}

/// Waits until the temporary files of nodes that have stopped take no more room: seconds for
/// gigabytes. A process that ends sooner holds up others who write to the same disk.
pub fn wait_until_room_is_given_back() {
    let all = std::mem::take(&mut *GIVING_BACK.lock().unwrap_or_else(PoisonError::into_inner));
    all.into_iter().for_each(|thread| drop(thread.join()));
}

/// Removes what a process that was killed has left at `path`. The name is gone when this returns.
pub(crate) fn clear_away(disk: &dyn Disk, path: &Path) {
    let Ok(file) = disk.open(path) else { return };
    // After a rewind it is this process's own, and in use.
    let Ok(_unused) = disk.lock(path) else { return };
    if disk.remove(path).is_ok() {
        give_back_aside(file);
    }
}

/// Room in the file.
#[derive(Default)]
struct Room {
    end: u64,
    /// What is free before the end, by size.
    free: BTreeMap<usize, Vec<u64>>,
}

/// A file that is made when it is needed.
pub(crate) struct SpillFile {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    file: OnceLock<(Arc<dyn DiskFile>, Box<dyn DiskLock>)>,
    room: Mutex<Room>,
}

impl SpillFile {
    /// A file in the data directory `dir`.
    pub(crate) fn within(disk: Arc<dyn Disk>, dir: &Path, name: &str) -> Arc<dyn Spill> {
        let path = dir.join(name);
        clear_away(&*disk, &path);
        Arc::new(Self { disk, path, file: OnceLock::new(), room: Mutex::default() })
    }

    /// The file. Only the ledger's one writer puts rows away, so it is made once.
    fn made(&self) -> io::Result<&Arc<dyn DiskFile>> {
        if self.file.get().is_none() {
            // One that is still in use goes on without its name.
            match self.disk.remove(&self.path) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => {}
            }
            let made = (self.disk.create(&self.path)?, self.disk.lock(&self.path)?);
            self.file.get_or_init(|| made);
        }
        self.there()
    }

    fn there(&self) -> io::Result<&Arc<dyn DiskFile>> {
        self.file.get().map(|(file, _)| file).ok_or_else(|| io::ErrorKind::NotFound.into())
    }
}

/// Waits for nothing: a member that rewinds is needed again at once.
impl Drop for SpillFile {
    fn drop(&mut self) {
        let Some((file, lock)) = self.file.take() else { return };
        drop(lock);
        // When it is still locked, the name is that of a newer file. What can't be removed now,
        // the next start tries again.
        if let Ok(_unused) = self.disk.lock(&self.path) {
            let _ = self.disk.remove(&self.path);
        }
        give_back_aside(file);
    }
}

impl Spill for SpillFile {
    fn put(&self, bytes: &[u8]) -> io::Result<u64> {
        let at = {
            let mut room = self.room.lock().unwrap_or_else(PoisonError::into_inner);
            let free = room.free.get_mut(&bytes.len()).and_then(Vec::pop);
            free.unwrap_or_else(|| {
                let at = room.end;
                room.end += bytes.len() as u64;
                at
            })
        };
        let written = self.made().and_then(|file| {
            file.write_all_at(bytes, at)?;
            // A start puts away gigabytes, and the log must not wait for them.
            file.begin_writing(at, bytes.len() as u64);
            Ok(())
        });
        if let Err(error) = written {
            tracing::warn!(%error, path = %self.path.display(), "no room outside of memory");
            self.free(at, bytes.len());
            return Err(error);
        }
        Ok(at)
    }

    fn write(&self, at: u64, bytes: &[u8]) -> io::Result<()> {
        self.there()?.write_all_at(bytes, at)
    }

    fn read(&self, at: u64, bytes: &mut [u8]) -> io::Result<()> {
        self.there()?.read_exact_at(bytes, at)
    }

    fn free(&self, at: u64, bytes: usize) {
        let mut room = self.room.lock().unwrap_or_else(PoisonError::into_inner);
        room.free.entry(bytes).or_default().push(at);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kanjo_store::disk::RealDisk;

    #[test]
    fn room_is_used_again_and_nothing_is_left_behind() {
        let dir = tempfile::tempdir().expect("a directory");
        let spill = SpillFile::within(Arc::new(RealDisk), dir.path(), "rows.tmp");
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
        assert_ne!(spill.put(&[4; 32]).expect("written"), a, "room of another size");
        assert_eq!(spill.put(&[5; 64]).expect("written"), a);
        assert_eq!([read(a), read(b)], [[5, 5], [2, 3]]);
        drop(spill);
        assert_eq!(std::fs::read_dir(dir.path()).expect("there").count(), 0);
    }

    #[test]
    fn what_a_killed_node_left_is_removed_and_never_read() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("rows.tmp");
        std::fs::write(&path, [7; 64]).expect("written");
        let spill = SpillFile::within(Arc::new(RealDisk), dir.path(), "rows.tmp");
        assert!(!path.exists());
        assert!(spill.read(0, &mut [0]).is_err());
    }

    #[test]
    fn a_file_in_use_is_not_harmed_by_its_successor_nor_that_by_it() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("rows.tmp");
        let open = || SpillFile::within(Arc::new(RealDisk), dir.path(), "rows.tmp");
        let read = |spill: &dyn Spill, at| {
            let mut byte = [0];
            spill.read(at, &mut byte).map(|()| byte).expect("there")
        };
        let old = open();
        old.put(&vec![1; 2 * usize::try_from(STEP_BYTES).expect("small")]).expect("written");
        let new = open();
        assert!(path.exists(), "it was not taken for one that was left");
        new.put(&[2]).expect("written");
        assert_eq!([read(&*old, 2 * STEP_BYTES - 1), read(&*new, 0)], [[1], [2]]);
        drop(old);
        assert_eq!(std::fs::read(&path).expect("it keeps its name"), [2]);
    }

    #[test]
    fn room_is_given_back_before_the_file_is_closed() {
        let file = tempfile::tempfile().expect("a file");
        file.set_len(3 * STEP_BYTES + 1).expect("long");
        give_back(&file);
        assert_eq!(file.byte_len().expect("there"), 1);
    }
}
