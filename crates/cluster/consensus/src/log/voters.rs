//! Persistent history of recent Raft membership changes, so that a restart can find the voters at a
//! height without scanning the log.
//!
//! ```text
//! slot := (term:u64 index:u64 length:u16 voters)*    ascending; the newest that fit
//! ```

use super::LogReader;
use crate::entry::{Content, Entry, decode_voters, encode_voters};
use crate::types::{StoredVoters, entry_id};
use kanjo_store::cursor::{Cursor, DecodeError};
use kanjo_store::disk::Disk;
use kanjo_store::slots::{PAYLOAD_BYTES_MAX, SlotFile};
use kanjo_types::invariant::narrow;
use parking_lot::Mutex;
use std::io;
use std::path::Path;
use std::sync::Arc;

/// Maximum number of changes retained.
const HISTORY_MAX: usize = 8;

/// The history of membership changes; see the [module](self). Clones share the slot file.
#[derive(Clone)]
pub(crate) struct VoterHistory {
    inner: Arc<Mutex<Inner>>,
}

struct Inner {
    slot: SlotFile,
    changes: Vec<StoredVoters>,
}

impl VoterHistory {
    pub(super) fn open(slot: SlotFile, stored: Option<Vec<u8>>) -> io::Result<Self> {
        let changes = match stored {
            Some(bytes) => decode(bytes).map_err(io::Error::other)?,
            None => Vec::new(),
        };
        Ok(Self { inner: Arc::new(Mutex::new(Inner { slot, changes })) })
    }

    /// Durably records a committed change. Idempotent: a change replayed after a restart is
    /// ignored.
    pub(crate) fn push(&self, voters: &StoredVoters) -> io::Result<()> {
        let mut inner = self.inner.lock();
        let latest = inner.changes.last().map(index);
        if latest >= Some(index(voters)) {
            return Ok(());
        }
        inner.changes.push(voters.clone());
        let mut bytes = encode(&inner.changes);
        while inner.changes.len() > HISTORY_MAX || bytes.len() > PAYLOAD_BYTES_MAX {
            inner.changes.remove(0);
            bytes = encode(&inner.changes);
        }
        inner.slot.write(&bytes).map_err(io::Error::other)
    }

    /// Returns the configuration in effect at a committed height.
    ///
    /// Every change is pushed before the node applies it, so the retained changes have no gaps. The
    /// log is scanned only if none of them is at or below `height`.
    pub(crate) fn at(&self, height: u64, reader: &LogReader) -> io::Result<StoredVoters> {
        let inner = self.inner.lock();
        if let Some(found) = inner.changes.iter().rev().find(|voters| index(voters) <= height) {
            return Ok(found.clone());
        }
        drop(inner);
        for index in (0..=height).rev() {
            let entry = reader.entry(index)?;
            let Some(entry) = entry else { continue };
            let id = entry.id();
            if let Content::Voters(voters) = entry.into_content() {
                return Ok(StoredVoters::new(Some(id), voters));
            }
        }
        Ok(StoredVoters::default())
    }
}

/// Replaces the history in Raft's directory `dir` by the change in `entry`, for a log that begins
/// with a snapshot. Raft must be stopped.
///
/// # Errors
/// Fails on an I/O error, or if `entry` holds no configuration.
pub fn reset_voters(disk: Arc<dyn Disk>, dir: &Path, entry: &Entry) -> io::Result<()> {
    let Content::Voters(voters) = entry.content() else {
        return Err(io::Error::other(format!("{entry} is not a change of voters")));
    };
    let (mut slot, _) = SlotFile::open(disk, &dir.join("voters.slot")).map_err(io::Error::other)?;
    let change = StoredVoters::new(Some(entry.id()), voters.clone());
    slot.write(&encode(&[change])).map_err(io::Error::other)
}

fn index(voters: &StoredVoters) -> u64 {
    voters.log_id().as_ref().map_or(0, |id| id.index)
}

fn encode(changes: &[StoredVoters]) -> Vec<u8> {
    let mut out = Vec::new();
    for change in changes {
        let Some(id) = change.log_id() else { continue };
        let voters = encode_voters(change.membership());
        out.extend_from_slice(&id.leader_id.term.to_le_bytes());
        out.extend_from_slice(&id.index.to_le_bytes());
        let length: u16 =
            narrow(voters.len(), "a configuration lists at most MEMBERS_MAX members per set");
        out.extend_from_slice(&length.to_le_bytes());
        out.extend_from_slice(&voters);
    }
    out
}

fn decode(bytes: Vec<u8>) -> Result<Vec<StoredVoters>, DecodeError> {
    let mut input = Cursor::new("membership history", &bytes);
    let mut changes = Vec::new();
    while input.end().is_err() && changes.len() < HISTORY_MAX {
        let term = input.u64()?;
        let index = input.u64()?;
        let length = usize::from(input.u16()?);
        let voters = decode_voters(input.take(length)?.to_vec().into())?;
        changes.push(StoredVoters::new(Some(entry_id(term, index)), voters));
    }
    input.end()?;
    Ok(changes)
}
