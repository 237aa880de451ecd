//! The durable cursor: the place in a ledger's events up to which everything is acknowledged.
//!
//! # Invariants
//! - The file is replaced atomically and synced, so a crash leaves the old or the new cursor.
//! - One relay at a time uses it. The lock is on `FILE.lock`, because replacing a file would
//!   release a lock on the file itself.
//! - A damaged file is an error: starting anywhere else would skip or repeat events.

use crate::RelayError;
use kanjo_api::events::EventId;
use kanjo_api::timeline::Timelines;
use kanjo_auth::files::write_private;
use kanjo_types::ChainId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fs::{File, TryLockError};
use std::io::ErrorKind;
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

/// The content of a cursor file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Cursor {
    /// The ledger.
    pub chain: ChainId,
    /// Delivery continues after this id.
    pub after: EventId,
    /// The later events that have been sent, while earlier ones were waiting for a retry.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ahead: Option<Ahead>,
    /// The restores that the destination knows of, if it is told of them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restores: Option<Timelines>,
}

/// The part of a [`Cursor`] that keeps a restart from repeating the events which overtook others.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Ahead {
    /// The newest event that has been sent.
    pub up_to: EventId,
    /// The events up to there that are not acknowledged.
    pub except: BTreeSet<EventId>,
}

impl Cursor {
    /// Returns the newest event that the destination may have received.
    #[must_use]
    pub fn newest_sent(&self) -> EventId {
        self.ahead.as_ref().map_or(self.after, |ahead| ahead.up_to)
    }

    /// Reads a cursor file, also while a relay uses it. Returns `None` if it does not exist.
    ///
    /// # Errors
    /// Returns [`RelayError::File`] if the file is unreadable or not a cursor.
    pub fn read(path: &Path) -> Result<Option<Self>, RelayError> {
        let json = match std::fs::read(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            read => read.map_err(|error| RelayError::file(path, error))?,
        };
        let invalid = |error| RelayError::file(path, format!("not a cursor file ({error})"));
        serde_json::from_slice(&json).map(Some).map_err(invalid)
    }

    /// Replaces a cursor file. A relay that uses it does not notice.
    ///
    /// # Errors
    /// Returns [`RelayError`] if the file cannot be written.
    pub fn write(&self, path: &Path) -> Result<(), RelayError> {
        let json = serde_json::to_string(self).map_err(|error| RelayError::file(path, error))?;
        Ok(write_private(path, format!("{json}\n").as_bytes())?)
    }

    /// Checks that the cursor belongs to the ledger that a node serves.
    ///
    /// # Errors
    /// Returns [`RelayError::WrongChain`].
    pub fn check_chain(&self, node: ChainId) -> Result<(), RelayError> {
        match self.chain == node {
            true => Ok(()),
            false => Err(RelayError::WrongChain { cursor: self.chain, node }),
        }
    }
}

/// The exclusive right to write a cursor file.
pub(crate) struct CursorFile {
    path: PathBuf,
    lock: File,
}

impl CursorFile {
    pub(crate) fn lock(path: &Path) -> Result<Self, RelayError> {
        let mut options = File::options();
        let lock = options.append(true).create(true).mode(0o600);
        let lock = lock.open(path.with_added_extension("lock"));
        let lock = lock.map_err(|error| RelayError::file(path, error))?;
        match lock.try_lock() {
            Ok(()) => Ok(Self { path: path.to_owned(), lock }),
            Err(TryLockError::WouldBlock) => Err(RelayError::Locked(path.to_owned())),
            Err(TryLockError::Error(error)) => Err(RelayError::file(path, error)),
        }
    }

    pub(crate) fn write(&self, cursor: &Cursor) -> Result<(), RelayError> {
        // The path may be that of a new cursor by now, which must not get this one's position.
        if self.lock.metadata().is_ok_and(|it| it.nlink() == 0) {
            return Err(RelayError::file(&self.path, "it was removed"));
        }
        cursor.write(&self.path)
    }
}
