//! A small, durable, atomically replaced record (double-buffered), for state that a voter must not
//! lose.
//!
//! ```text
//!                ┌──────────── slot 0 ┐     even sequences
//!  write(bytes) ─┤                    ├─ one positioned write, one fsync
//!                └──────────── slot 1 ┘     odd sequences
//! ```
//!
//! Writes alternate between two slots, so the previous record stays intact while the next is
//! written. Per-sector checksums (`format.rs`) distinguish a torn write from corruption.
//!
//! # Invariants
//! - After `write` returns `Ok`, `open` returns that record or a newer one, or fails.
//! - A torn write falls back to the previous record. Corruption never does and is an error, because
//!   treating an older vote as the newest would allow a double vote.
//! - A record returned by `open` is durable, even if it had only been in the page cache.
//! - After a failed write or fsync, nothing is written until the file is reopened.

mod format;

pub use format::{FILE_BYTES, SlotFault, SlotRecord, decode};

use crate::disk::{Disk, DiskFile, DiskLock, create_dir_durably};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Maximum size of a record.
pub const PAYLOAD_BYTES_MAX: usize = 4_096;

/// An error in opening or writing a slot file.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SlotError {
    /// An I/O operation failed. After a failed write, the file must be reopened.
    #[error("cannot {what} {path}: {source}", path = path.display())]
    Io {
        /// The operation that failed.
        what: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
    /// Another holder has the file open.
    #[error("{path} is locked: another process has this record open; stop it first",
        path = path.display())]
    Locked {
        /// The lock file.
        path: PathBuf,
    },
    /// The record is corrupt. The file is left unchanged.
    #[error("{path} is damaged: {fault}; do not restore an older copy, because it would omit what \
        was signed since", path = path.display())]
    Damaged {
        /// The file.
        path: PathBuf,
        /// The kind of damage.
        fault: SlotFault,
    },
    /// The record is too long. Nothing was written.
    #[error("the record has {found_bytes} bytes; at most {PAYLOAD_BYTES_MAX} are allowed")]
    TooLarge {
        /// The record's size.
        found_bytes: usize,
    },
    /// An earlier write or fsync failed, so it is unknown what reached the disk.
    #[error("the file rejects writes after an earlier failure ({cause}); open it again")]
    Poisoned {
        /// The original failure.
        cause: String,
    },
}

impl SlotError {
    /// Returns whether the record is lost. One of a later format version is not.
    pub fn is_damage(&self) -> bool {
        matches!(self, Self::Damaged { fault, .. } if !matches!(fault, SlotFault::Version(_)))
    }
}

/// An exclusively locked file that holds one durable record.
pub struct SlotFile {
    file: Arc<dyn DiskFile>,
    path: PathBuf,
    next_sequence: u64,
    poisoned: Option<String>,
    // Two holders would overwrite each other's slots.
    _lock: Box<dyn DiskLock>,
}

impl SlotFile {
    /// Opens or creates the file, and returns its newest record, if any. The lock file is `path`
    /// with `.lock` appended.
    pub fn open(disk: Arc<dyn Disk>, path: &Path) -> Result<(Self, Option<Vec<u8>>), SlotError> {
        let dir = match path.parent() {
            Some(parent) if !parent.as_os_str().is_empty() => parent,
            _ => Path::new("."),
        };
        create_dir_durably(&*disk, dir).map_err(io_error("create", dir))?;
        let lock_path = with_suffix(path, ".lock");
        let lock = disk.lock(&lock_path).map_err(|source| match source.kind() {
            io::ErrorKind::WouldBlock => SlotError::Locked { path: lock_path.clone() },
            _ => SlotError::Io { what: "lock", path: lock_path.clone(), source },
        })?;
        let file = match disk.open(path) {
            Err(e) if e.kind() == io::ErrorKind::NotFound => create(&*disk, path)?,
            opened => opened.map_err(io_error("open", path))?,
        };
        // A previous process may have crashed between the rename and the directory sync.
        disk.sync_dir(dir).map_err(io_error("sync", dir))?;
        let record = read(&*file, path)?;
        if let Some(record) = &record {
            // Rewrite the record before the caller acts on it. After a failed fsync it may exist
            // only in the page cache, marked clean, so an fsync alone would not persist it.
            let bytes = format::encode(record.sequence, &record.payload);
            file.write_all_at(&bytes, format::slot_offset(record.sequence))
                .and_then(|()| file.sync_data())
                .map_err(io_error("persist", path))?;
        }
        let last = record.as_ref().map_or(0, |record| record.sequence);
        let Some(next_sequence) = last.checked_add(1) else {
            let fault = SlotFault::Content("sequence number overflow");
            return Err(SlotError::Damaged { path: path.to_owned(), fault });
        };
        let path = path.to_owned();
        let slots = Self { file, path, next_sequence, poisoned: None, _lock: lock };
        Ok((slots, record.map(|record| record.payload)))
    }

    /// Atomically replaces a damaged file by one with this record. The caller must make up for what
    /// the lost record promised.
    pub fn replace_damaged(disk: &dyn Disk, path: &Path, payload: &[u8]) -> Result<(), SlotError> {
        let _lock = disk.lock(&with_suffix(path, ".lock")).map_err(io_error("lock", path))?;
        if payload.len() > PAYLOAD_BYTES_MAX {
            return Err(SlotError::TooLarge { found_bytes: payload.len() });
        }
        let mut bytes = [vec![0; format::SLOT_STRIDE_BYTES], format::encode(1, payload)].concat();
        bytes.resize(FILE_BYTES, 0);
        crate::disk::replace_durably(disk, path, &bytes).map_err(io_error("replace", path))
    }

    /// Atomically replaces the record. It is durable once this returns `Ok`.
    pub fn write(&mut self, payload: &[u8]) -> Result<(), SlotError> {
        if let Some(cause) = &self.poisoned {
            return Err(SlotError::Poisoned { cause: cause.clone() });
        }
        if payload.len() > PAYLOAD_BYTES_MAX {
            return Err(SlotError::TooLarge { found_bytes: payload.len() });
        }
        let sequence = self.next_sequence;
        let bytes = format::encode(sequence, payload);
        let offset = format::slot_offset(sequence);
        let written = self.file.write_all_at(&bytes, offset).map_err(io_error("write", &self.path));
        let synced = written
            .and_then(|()| self.file.sync_data().map_err(io_error("sync", &self.path)))
            .inspect_err(|error| self.poisoned = Some(error.to_string()));
        synced.map(|()| self.next_sequence = sequence.saturating_add(1))
    }

    /// Returns whether an earlier failure requires the file to be reopened.
    pub fn is_poisoned(&self) -> bool {
        self.poisoned.is_some()
    }
}

fn io_error(what: &'static str, path: &Path) -> impl FnOnce(io::Error) -> SlotError {
    let path = path.to_owned();
    move |source| SlotError::Io { what, path, source }
}

fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    PathBuf::from(name)
}

/// Creates a zero-filled file under a temporary name and renames it, so that it is never seen
/// partial.
fn create(disk: &dyn Disk, path: &Path) -> Result<Arc<dyn DiskFile>, SlotError> {
    let temporary = with_suffix(path, ".tmp");
    let file = disk.create(&temporary).map_err(io_error("create", &temporary))?;
    file.write_all_at(&[0; FILE_BYTES], 0)
        .and_then(|()| file.sync_data())
        .map_err(io_error("allocate", &temporary))?;
    disk.rename(&temporary, path).map_err(io_error("name", path))?;
    Ok(file)
}

fn read(file: &dyn DiskFile, path: &Path) -> Result<Option<SlotRecord>, SlotError> {
    let damaged = |fault| SlotError::Damaged { path: path.to_owned(), fault };
    let found = file.byte_len().map_err(io_error("read", path))?;
    if found != FILE_BYTES as u64 {
        return Err(damaged(SlotFault::Length(found)));
    }
    let mut bytes = vec![0; FILE_BYTES];
    file.read_exact_at(&mut bytes, 0).map_err(io_error("read", path))?;
    decode(&bytes).map_err(damaged)
}
