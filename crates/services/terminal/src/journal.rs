//! The directory of a terminal's journals.
//!
//! Each arrangement has its own journal, in a directory named after the roster id. Signatures are
//! valid in only one arrangement, and the old obligations must survive when a bank is added.

use crate::state_machine::{Event, StateMachine};
use kanjo_journal::{Format, Journal, JournalError};
use kanjo_store::disk::{Disk as _, DiskLock, RealDisk, create_dir_durably};
use kanjo_types::Hash;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

const FORMAT: Format = Format {
    owner: "arrangement",
    // Most terminals write little.
    segment_bytes: 8 << 20,
    digest: |event| Hash(*blake3::hash(event).as_bytes()),
};

/// The reason why the directory cannot be locked.
#[derive(Debug, thiserror::Error)]
pub enum LockError {
    /// Another terminal holds the lock. Two terminals in one directory would sign conflicting
    /// tallies.
    #[error("a terminal is already running with {0}: stop it first")]
    InUse(PathBuf),
    /// The directory could not be created or locked.
    #[error("{0}: {1}")]
    Io(PathBuf, #[source] io::Error),
}

/// Creates and locks `dir`, which admits one terminal regardless of the arrangement.
pub(crate) fn lock(dir: &Path) -> Result<Box<dyn DiskLock>, LockError> {
    let lock = create_dir_durably(&RealDisk, dir).and_then(|()| RealDisk.lock(&dir.join("LOCK")));
    lock.map_err(|source| match source.kind() {
        ErrorKind::WouldBlock => LockError::InUse(dir.to_path_buf()),
        _ => LockError::Io(dir.to_path_buf(), source),
    })
}

/// Opens or creates the journal of `roster` in `dir`, and replays its events into `state`.
pub(crate) fn open(
    dir: &Path,
    roster: Hash,
    state: &mut StateMachine,
) -> Result<Journal<Event>, JournalError> {
    let name: String = roster.to_string().chars().take(16).collect();
    let journal = Journal::open(&dir.join(name), roster, FORMAT, |event| state.replay(event))?;
    if journal.is_empty() && journal_count(dir) > 1 {
        tracing::warn!(
            "this arrangement is new and has no obligations yet; those of the previous one are \
                kept, and become available again if you restore its arrangement.json"
        );
    }
    Ok(journal)
}

fn journal_count(dir: &Path) -> usize {
    let all = std::fs::read_dir(dir).into_iter().flatten().flatten();
    all.filter(|one| one.path().is_dir()).count()
}
