//! The [shared transactions](SharedTransaction) of a snapshot that is being built.
//!
//! # Invariants
//! - Which records are shared follows from the previous snapshot and the blocks alone.
//! - The result holds only those that wrote a current row.

use super::format::{SharedTransaction, StateChunk};
use super::{InvalidSnapshot, Snapshot, SnapshotError, io_error};
use kanjo_types::record::TransactionRecord;
use kanjo_types::{Hash, codec};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

/// The size above which a record is shared, in bytes. That of a single payment is smaller.
const SHARED_BYTES_MIN: usize = 640;
/// The number of shared records with which that size grows by as much again. This keeps the
/// manifest small: a million of them would be at least 10 GB of records.
const SHARED_STEP: usize = 32_768;

/// The records that may be shared, and those that are.
pub(super) struct SharedRecords<'a> {
    previous: Option<&'a Snapshot>,
    /// A temporary file with the records from the new blocks, and its length.
    path: PathBuf,
    file: File,
    length: u64,
    /// Each of those, with its offset and its size.
    added: BTreeMap<Hash, (SharedTransaction, u64, usize)>,
    used: BTreeSet<Hash>,
}

impl<'a> SharedRecords<'a> {
    pub(super) fn create(
        dir: &Path,
        previous: Option<&'a Snapshot>,
    ) -> Result<Self, SnapshotError> {
        let path = dir.join("shared");
        let file = File::create_new(&path).map_err(io_error(&path))?;
        let (length, added, used) = Default::default();
        Ok(Self { previous, path, file, length, added, used })
    }

    fn count(&self) -> usize {
        self.added.len() + self.previous.map_or(0, |it| it.manifest.shared.len())
    }

    /// Keeps a record with this hash and returns `true`, if it is large enough to be shared.
    pub(super) fn add(
        &mut self,
        record: &TransactionRecord,
        hash: Hash,
    ) -> Result<bool, SnapshotError> {
        if codec::length(record) <= SHARED_BYTES_MIN * (1 + self.count() / SHARED_STEP) {
            return Ok(false);
        }
        let bytes = codec::to_bytes(record);
        self.file.write_all_at(&bytes, self.length).map_err(io_error(&self.path))?;
        self.added.insert(hash, (SharedTransaction::of(record, hash), self.length, bytes.len()));
        self.length += bytes.len() as u64;
        Ok(true)
    }

    /// Notes the records that the rows of an encoded state chunk need.
    pub(super) fn note_rows(&mut self, chunk: &[u8]) -> Result<(), SnapshotError> {
        if self.count() == 0 {
            return Ok(());
        }
        let chunk: StateChunk = codec::from_bytes(chunk).map_err(InvalidSnapshot::from)?;
        let is_shared = |hash: &Hash| {
            self.added.contains_key(hash)
                || self.previous.is_some_and(|it| it.manifest.shared(*hash).is_some())
        };
        self.used.extend(chunk.records.iter().map(|row| row.transaction()).filter(is_shared));
        Ok(())
    }

    /// Passes the records that are needed to `write` in order, and deletes the temporary file.
    pub(super) fn finish(
        self,
        mut write: impl FnMut(SharedTransaction, Vec<u8>) -> Result<(), SnapshotError>,
    ) -> Result<(), SnapshotError> {
        for hash in &self.used {
            if let Some(&(summary, offset, size)) = self.added.get(hash) {
                let mut bytes = vec![0; size];
                self.file.read_exact_at(&mut bytes, offset).map_err(io_error(&self.path))?;
                write(summary, bytes)?;
            } else if let Some(previous) = self.previous
                && let Some((summary, number)) = previous.manifest.shared(*hash)
            {
                write(summary, previous.chunk(number)?)?;
            }
        }
        std::fs::remove_file(&self.path).map_err(io_error(&self.path))
    }
}
