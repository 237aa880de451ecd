//! The write-ahead log of the state machine's events: one write and one fsync per event, in the
//! same log format as the ledger's blocks.
//!
//! Each arrangement has its own journal, in a directory named after the roster id. Signatures are
//! valid in only one arrangement, and the old obligations must survive when a bank is added.

use crate::state_machine::{Event, StateMachine, StateMachineError};
use kanjo_store::BlockRef;
use kanjo_store::disk::{Disk, DiskLock, RealDisk, create_dir_durably};
use kanjo_store::log::{AppendError, BlockLog, LogOptions, OpenError, ReadError};
use kanjo_types::Hash;
use kanjo_types::codec::{self, DecodeError};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Segment size. It is small because most terminals write little.
const SEGMENT_BYTES: u64 = 8 << 20;
/// Advice for an unreadable journal.
const KEEP: &str =
    "use the release that wrote it, and never delete it: it records what the banks owe each other";

/// An error in opening, replaying or appending to the journal.
#[derive(Debug, thiserror::Error)]
pub enum JournalError {
    /// Another terminal holds the lock. Two terminals in one directory would sign conflicting
    /// tallies.
    #[error("a terminal is already running with {0}: stop it first")]
    InUse(PathBuf),
    /// The directory could not be created or locked.
    #[error("{path}: {source}")]
    Io {
        /// The directory.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
    /// The log is in use, is damaged, or belongs to another arrangement.
    #[error("journal: {0}")]
    Open(#[from] OpenError),
    /// Reading the log failed.
    #[error("journal: {0}")]
    Read(#[from] ReadError),
    /// Appending failed. Whether the event is durable is unknown until the journal is reopened.
    #[error("journal: {0}")]
    Append(#[from] AppendError),
    /// An event could not be decoded.
    #[error("event {0} of the journal is damaged: {1}; {KEEP}")]
    Damaged(u64, DecodeError),
    /// An event is inconsistent with the events before it.
    #[error("event {0} of the journal is inconsistent: {1}; {KEEP}")]
    Inconsistent(u64, StateMachineError),
}

/// An open journal.
pub struct Journal {
    log: BlockLog,
    /// The lock on the whole directory, which admits one terminal regardless of the arrangement.
    _lock: Box<dyn DiskLock>,
}

impl Journal {
    /// Opens or creates the journal of `roster` in `dir`, and replays its events into `state`.
    ///
    /// # Errors
    /// [`JournalError`] if it is locked, unreadable or inconsistent.
    pub fn open(dir: &Path, roster: &Hash, state: &mut StateMachine) -> Result<Self, JournalError> {
        let disk: Arc<dyn Disk> = Arc::new(RealDisk);
        let lock = create_dir_durably(&*disk, dir).and_then(|()| disk.lock(&dir.join("LOCK")));
        let lock = lock.map_err(|source| match source.kind() {
            ErrorKind::WouldBlock => JournalError::InUse(dir.to_path_buf()),
            _ => JournalError::Io { path: dir.to_path_buf(), source },
        })?;
        let name: String = roster.to_string().chars().take(16).collect();
        let options = LogOptions { segment_bytes: SEGMENT_BYTES, first_height: 0 };
        let (log, _) = BlockLog::open(disk, &dir.join(name), roster.0, options)?;
        for block in log.iter_from(0) {
            let block = block?;
            let event: Event = codec::from_bytes(&block.bytes)
                .map_err(|error| JournalError::Damaged(block.height, error))?;
            state.replay(event).map_err(|error| JournalError::Inconsistent(block.height, error))?;
        }
        if log.next_height() == 0 && journal_count(dir) > 1 {
            tracing::warn!(
                "this arrangement is new and has no obligations yet; those of the previous \
                    one are kept, and become available again if you restore its \
                    arrangement.json"
            );
        }
        Ok(Self { log, _lock: lock })
    }

    /// Appends an event, which is durable when this returns.
    ///
    /// # Errors
    /// [`JournalError::Append`], after which nothing can be written until the journal is reopened.
    pub fn append(&mut self, event: &Event) -> Result<(), JournalError> {
        let bytes = codec::to_bytes(event);
        let header_hash = *blake3::hash(&bytes).as_bytes();
        let height = self.log.next_height();
        self.log.append(&[BlockRef { height, header_hash, bytes: &bytes }])?;
        Ok(())
    }
}

fn journal_count(dir: &Path) -> usize {
    let all = std::fs::read_dir(dir).into_iter().flatten().flatten();
    all.filter(|one| one.path().is_dir()).count()
}
