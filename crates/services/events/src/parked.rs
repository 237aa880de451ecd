//! Parked events: those that a webhook kept refusing, and that wait on disk for an operator.
//!
//! ```text
//! CURSOR.parked/ID.json          an event, with the body that was sent
//! CURSOR.parked/replay/ID.json   the same, once a replay has been requested
//! ```
//! A request for a replay only moves a file, so any process can make it while the relay runs.
//!
//! # Invariants
//! - A file is removed only after its event was acknowledged, or on an operator's request.

use crate::RelayError;
use kanjo_api::events::EventId;
use kanjo_auth::files::{private_dir, write_private};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::os::unix::fs::DirEntryExt as _;
use std::path::{Path, PathBuf};

/// Maximum number of parked events. Beyond it, a failing event is retried and holds up its wallets.
pub(crate) const PARKED_MAX: u64 = 10_000;

/// An event that could not be delivered.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ParkedEvent {
    /// The event.
    pub event: EventId,
    /// The name of its type.
    #[serde(rename = "type")]
    pub kind: String,
    /// The number of attempts, including replays.
    pub attempts: u32,
    /// Why the last one failed.
    pub failure: String,
    /// The time of the last one, in milliseconds since 1970-01-01 UTC.
    pub time_ms: u64,
    /// The body of the request.
    pub body: String,
}

/// The state of a parked event's file. It differs after each change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ParkedFile {
    /// Whether a replay has been requested.
    pub is_requested: bool,
    inode: u64,
}

/// The parked events of one relay.
#[derive(Debug, Clone)]
pub struct ParkedEvents {
    waiting: PathBuf,
    replaying: PathBuf,
}

fn file(dir: &Path, event: EventId) -> PathBuf {
    dir.join(format!("{event}.json"))
}

/// Turns the result of an operation on `path` into `None` if that does not exist.
fn if_found<T>(path: &Path, result: io::Result<T>) -> Result<Option<T>, RelayError> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some).map_err(|error| RelayError::file(path, error)),
    }
}

/// Returns the events in a directory, each with the inode of its file.
fn files_in(dir: &Path) -> Result<BTreeMap<EventId, u64>, RelayError> {
    let mut files = BTreeMap::new();
    for entry in if_found(dir, dir.read_dir())?.into_iter().flatten() {
        let entry = entry.map_err(|error| RelayError::file(dir, error))?;
        let name = entry.file_name();
        let id = name.to_str().and_then(|it| it.strip_suffix(".json")?.parse().ok());
        files.extend(id.map(|id| (id, entry.ino())));
    }
    Ok(files)
}

fn read(path: &Path) -> Result<Option<ParkedEvent>, RelayError> {
    let invalid = |error| RelayError::file(path, format!("not a parked event ({error})"));
    let json = if_found(path, std::fs::read(path))?;
    json.map(|json| serde_json::from_slice(&json).map_err(invalid)).transpose()
}

/// Moves a file, and returns whether it existed.
#[expect(clippy::disallowed_methods, reason = "after a crash, either name keeps the event")]
fn rename(from: &Path, to: &Path) -> Result<bool, RelayError> {
    Ok(if_found(from, std::fs::rename(from, to))?.is_some())
}

impl ParkedEvents {
    /// Returns those of the relay with this cursor file.
    #[must_use]
    pub fn of(cursor_file: &Path) -> Self {
        let waiting = cursor_file.with_added_extension("parked");
        Self { replaying: waiting.join("replay"), waiting }
    }

    /// Returns the ids of all parked events, also of those that are being replayed.
    ///
    /// # Errors
    /// Returns [`RelayError::File`] if a directory is unreadable.
    pub fn ids(&self) -> Result<BTreeSet<EventId>, RelayError> {
        Ok(self.files()?.into_keys().collect())
    }

    /// Returns the file of each parked event, without reading any.
    ///
    /// # Errors
    /// Returns [`RelayError::File`] if a directory is unreadable.
    pub fn files(&self) -> Result<BTreeMap<EventId, ParkedFile>, RelayError> {
        let mut all = BTreeMap::new();
        // An event that moves meanwhile, in either direction, is in at least one of the listings.
        for (dir, is_requested) in
            [(&self.waiting, false), (&self.replaying, true), (&self.waiting, false)]
        {
            let files = files_in(dir)?.into_iter();
            all.extend(files.map(|(id, inode)| (id, ParkedFile { is_requested, inode })));
        }
        Ok(all)
    }

    /// Returns an event, if it is parked.
    ///
    /// # Errors
    /// Returns [`RelayError::File`] if its file is unreadable.
    pub fn get(&self, event: EventId) -> Result<Option<ParkedEvent>, RelayError> {
        match read(&file(&self.waiting, event))? {
            None => read(&file(&self.replaying, event)),
            found => Ok(found),
        }
    }

    /// Asks the relay to send one event once more, or all. Returns the number of them. One that
    /// fails again stays parked.
    ///
    /// # Errors
    /// Returns [`RelayError::File`] if a file cannot be moved.
    pub fn replay(&self, event: Option<EventId>) -> Result<usize, RelayError> {
        let mut ids = self.ids()?;
        ids.retain(|id| event.is_none_or(|it| it == *id));
        for id in &ids {
            rename(&file(&self.waiting, *id), &file(&self.replaying, *id))?;
        }
        Ok(ids.len())
    }

    /// Removes an event without delivering it, and returns whether it was parked.
    ///
    /// # Errors
    /// Returns [`RelayError::File`] if its file cannot be removed.
    pub fn remove(&self, event: EventId) -> Result<bool, RelayError> {
        let mut was_parked = false;
        for path in [&self.waiting, &self.replaying].map(|dir| file(dir, event)) {
            was_parked |= if_found(&path, std::fs::remove_file(&path))?.is_some();
        }
        Ok(was_parked)
    }

    /// Stores an event durably. Unless its replay `is_requested`, that ends any such request.
    ///
    /// # Errors
    /// Returns [`RelayError`] if its file cannot be written.
    pub fn park(&self, event: &ParkedEvent, is_requested: bool) -> Result<(), RelayError> {
        if !self.replaying.exists() {
            private_dir(&self.replaying)?;
            let synced = kanjo_runtime::files::sync_parent(&self.waiting);
            synced.map_err(|error| RelayError::file(&self.waiting, error))?;
        }
        let mut paths = [&self.waiting, &self.replaying].map(|it| file(it, event.event));
        paths.rotate_left(is_requested.into());
        let [path, other] = paths;
        let json = serde_json::to_vec(event).map_err(|error| RelayError::file(&path, error))?;
        write_private(&path, &json)?;
        if_found(&other, std::fs::remove_file(&other)).map(drop)
    }

    /// Returns the oldest `limit` events whose replay has been requested.
    pub(crate) fn requested(&self, limit: usize) -> Result<Vec<ParkedEvent>, RelayError> {
        let ids = files_in(&self.replaying)?.into_keys().take(limit);
        ids.filter_map(|id| read(&file(&self.replaying, id)).transpose()).collect()
    }
}
