//! The staging area of a snapshot transfer, and its installation at the member's next start.
//!
//! ```text
//! DIR/snapshot-incoming/snapshot/       the manifest, and the chunks received so far
//!                       log/            the blocks from the snapshot's height on
//!                       certificates/   their certificates
//!                       complete        written last; renamed to `installing` when that begins
//! DIR/before-snapshot-S/                the logs that the snapshot replaced, while they are needed
//! ```
//! # Invariants
//! - Only verified data is staged, so a transfer resumes after whatever the logs hold.
//! - Nothing outside the staging area changes before `installing` exists. Every step after that
//!   can be repeated, and the member does not start until all are done.
//! - The staged log ends at or after the member's own, so no acknowledged entry is forgotten.

use super::format::{Manifest, StoredEntry};
use super::{
    InvalidSnapshot, SnapshotError, SnapshotFiles, append_chunks, io_error, read_manifest,
    remove_dir,
};
use crate::persist::blocks::HistoryError;
use crate::persist::data;
use borsh::{BorshDeserialize, BorshSerialize};
use kanjo_consensus::entry::Entry;
use kanjo_consensus::log::reset_voters;
use kanjo_consensus::participation::LogPosition;
use kanjo_proof::light_client::SignedHeader;
use kanjo_store::BlockRef;
use kanjo_store::disk::create_dir_durably;
use kanjo_store::log::{BlockLog, LogOptions};
use kanjo_types::codec;
use std::path::PathBuf;
use std::{fs, io};

/// The content of the file `complete`.
#[derive(BorshSerialize, BorshDeserialize)]
pub struct Completion {
    /// The snapshot's height.
    pub height: u64,
    /// The end of the staged log.
    pub last: LogPosition,
    /// The last change of Raft's voters up to there.
    pub voters: StoredEntry,
    /// Whether the replaced logs are moved aside rather than deleted.
    pub keeps_old_logs: bool,
}

/// An open staging area.
pub struct Staging {
    /// The chunks that have been received.
    pub chunks: BlockLog,
    log: BlockLog,
    certificates: BlockLog,
}

fn read_entry(log: &BlockLog, height: u64) -> Result<Entry, SnapshotError> {
    let bytes = log.read(height)?.ok_or(HistoryError::Missing(height))?;
    let entry = Entry::decode(height, bytes.into());
    Ok(entry.map_err(|source| HistoryError::Entry { height, source })?)
}

impl Staging {
    /// Stores the next chunks.
    pub fn append_chunks(&mut self, chunks: &[Vec<u8>]) -> Result<(), SnapshotError> {
        append_chunks(&mut self.chunks, chunks)
    }

    /// Returns the height of the next block to stage.
    pub fn next_height(&self) -> u64 {
        self.certificates.next_height()
    }

    /// Reads the certified header and the Raft entry of a staged block.
    pub fn block(&self, height: u64) -> Result<(SignedHeader, Entry), SnapshotError> {
        let signed = self.certificates.read(height)?.ok_or(HistoryError::Missing(height))?;
        let signed = codec::from_bytes(&signed).map_err(InvalidSnapshot::from)?;
        Ok((signed, read_entry(&self.log, height)?))
    }

    /// Stores the next blocks, each with its certified header.
    pub fn append_blocks(&mut self, blocks: &[(SignedHeader, Entry)]) -> Result<(), SnapshotError> {
        let encoded: Vec<Vec<u8>> = blocks.iter().map(|(it, _)| codec::to_bytes(it)).collect();
        let (mut entries, mut certificates) = (Vec::new(), Vec::new());
        for ((signed, entry), bytes) in blocks.iter().zip(&encoded) {
            let height = entry.index();
            entries.push(BlockRef { height, header_hash: entry.digest().0, bytes: entry.stored() });
            certificates.push(BlockRef { height, header_hash: signed.header.hash().0, bytes });
        }
        self.log.append(&entries)?;
        self.certificates.append(&certificates)?;
        Ok(())
    }
}

impl SnapshotFiles {
    fn staging(&self) -> PathBuf {
        self.data.join("snapshot-incoming")
    }

    /// Returns the height of the snapshot whose transfer has begun.
    pub fn staged_height(&self) -> Option<u64> {
        read_manifest(&self.staging().join("snapshot")).ok().map(|manifest| manifest.height())
    }

    /// Deletes the staging area.
    pub fn discard_staged(&self) -> Result<(), SnapshotError> {
        // The manifest goes first, so that a half-deleted area is never resumed.
        let manifest = self.staging().join("snapshot/manifest");
        if manifest.exists() {
            self.disk.remove(&manifest).map_err(io_error(&manifest))?;
        }
        remove_dir(&self.staging())
    }

    /// Deletes the staged blocks, and keeps the chunks. The staging area must be closed.
    pub fn discard_staged_blocks(&self) -> Result<(), SnapshotError> {
        remove_dir(&data::certificates_path(&self.staging()))?;
        remove_dir(&data::log_path(&self.staging()))
    }

    /// Opens the staging area for a verified manifest. What it holds of another one is discarded.
    pub fn stage(&self, manifest: &Manifest) -> Result<Staging, SnapshotError> {
        let (dir, snapshot) = (self.staging(), self.staging().join("snapshot"));
        if !read_manifest(&snapshot).is_ok_and(|staged| staged.has_same_chunks(manifest)) {
            self.discard_staged()?;
        }
        let options =
            LogOptions { segment_bytes: self.segment_bytes, first_height: manifest.height() };
        let open = || {
            Ok::<_, SnapshotError>(Staging {
                chunks: self.open_chunks(&snapshot)?,
                log: self.open_log(&data::log_path(&dir), options)?,
                certificates: self.open_log(&data::certificates_path(&dir), options)?,
            })
        };
        // Damaged files are fetched again.
        let mut staging = open().or_else(|_| self.discard_staged().and_then(|()| open()))?;
        self.write(&snapshot.join("manifest"), &codec::to_bytes(manifest))?;
        // A crash may have come between the appends to the two logs.
        let truncated = staging.log.truncate_after(staging.next_height().checked_sub(1));
        truncated.map_err(io::Error::other).map_err(io_error(&dir))?;
        Ok(staging)
    }

    /// Marks the transfer as complete. The member installs it when it next starts.
    pub fn complete(&self, completion: &Completion) -> Result<(), SnapshotError> {
        self.write(&self.staging().join("complete"), &codec::to_bytes(completion))
    }

    /// Returns whether a complete transfer waits for [`Self::install`].
    pub fn has_complete_transfer(&self) -> bool {
        ["complete", "installing"].iter().any(|name| self.staging().join(name).exists())
    }

    /// Replaces the member's logs and everything derived from them by a complete transfer. Nothing
    /// may have those files open.
    pub fn install(&self) -> Result<(), SnapshotError> {
        let dir = self.staging();
        let (complete, installing) = (dir.join("complete"), dir.join("installing"));
        let marker = if installing.exists() { &installing } else { &complete };
        let completion = fs::read(marker).map_err(io_error(marker))?;
        let Completion { height, last, voters, keeps_old_logs } =
            codec::from_bytes(&completion).map_err(InvalidSnapshot::from)?;
        if !installing.exists() {
            if self.own_last()? > last {
                tracing::warn!(height, "the log has passed the fetched blocks; not installing");
                return self.disk.remove(&complete).map_err(io_error(&complete));
            }
            self.rename(&complete, &installing)?;
        }
        remove_dir(&data::state_path(&self.data))?;
        crate::persist::reindex::remove_all(&self.data)?;
        let (raft, voters) = (data::raft_path(&self.data), voters.voters()?);
        create_dir_durably(&*self.disk, &raft)
            .and_then(|()| reset_voters(self.disk.clone(), &raft, &voters))
            .map_err(io_error(&raft))?;
        let aside = self.data.join(format!("before-snapshot-{height}"));
        let moves = [
            (data::log_path(&dir), data::log_path(&self.data), data::log_path(&aside)),
            (
                data::certificates_path(&dir),
                data::certificates_path(&self.data),
                data::certificates_path(&aside),
            ),
            (dir.join("snapshot"), self.path(height), aside.join("snapshot")),
        ];
        for (staged, own, old) in moves.iter().filter(|(staged, ..)| staged.exists()) {
            if own.exists() {
                remove_dir(old)?;
                self.rename(own, old)?;
            }
            self.rename(staged, own)?;
        }
        self.retain(|kept| kept == height)?;
        if !keeps_old_logs {
            remove_dir(&aside)?;
        }
        remove_dir(&dir)?;
        self.disk.sync_dir(&self.data).map_err(io_error(&self.data))?;
        let old_logs = keeps_old_logs.then(|| tracing::field::display(aside.display()));
        tracing::info!(height, tip = last.height, old_logs, "installed a snapshot");
        Ok(())
    }

    /// Returns the end of the member's own log. Fails while a node has that open.
    fn own_last(&self) -> Result<LogPosition, SnapshotError> {
        let options = LogOptions { segment_bytes: self.segment_bytes, first_height: 0 };
        let log = self.open_log(&data::log_path(&self.data), options)?;
        let Some(height) = log.next_height().checked_sub(1) else {
            return Ok(LogPosition::default());
        };
        Ok(LogPosition { term: read_entry(&log, height)?.term(), height })
    }
}
