//! Log compaction: the start of a log that has been pruned, or that began with a snapshot.
//!
//! # Invariants
//! - The entry at the purge point stays on disk, so that a restart finds its term.
//! - The node deletes only entries below the point that Raft has confirmed.

use super::LogReader;
use crate::types::EntryId;
use kanjo_store::log::ReadError;
use std::io;

impl LogReader {
    /// Sets the purge point of a log that was just opened, and returns whether it has one.
    pub(super) fn restore_purged(&self) -> io::Result<bool> {
        let mut first = self.shared.disk.first_held();
        // Raft reads its oldest entries when it starts, and stops if that fails.
        if let Err(error @ ReadError::ArchiveUnavailable { .. }) = self.shared.disk.location(first)
        {
            tracing::warn!(%error, "not replicating archived blocks until the next start");
            first = self.shared.disk.first_local_height();
        }
        if first == 0 || first == self.shared.disk.next_height() {
            return Ok(false);
        }
        let missing = || io::Error::other(format!("the log lacks its first entry, {first}"));
        let id = self.id_at(first)?.ok_or_else(missing)?;
        let mut state = self.shared.state.lock();
        (state.purge_target, state.purged) = (Some(id), Some(id));
        Ok(true)
    }

    /// Asks for a purge up to the entry at `index`, unless that is not applied yet.
    pub(crate) fn request_purge(&self, index: u64) -> io::Result<()> {
        let id = self.id_at(index)?;
        let mut state = self.shared.state.lock();
        if index < state.applied_to {
            state.purge_target = state.purge_target.max(id);
        }
        Ok(())
    }

    /// Returns the entry that a follower must have for this log to continue its own.
    pub(crate) fn purge_target(&self) -> Option<EntryId> {
        self.shared.state.lock().purge_target
    }

    /// Returns the height below which Raft no longer reads this log.
    #[must_use]
    pub fn purged_below(&self) -> u64 {
        self.shared.state.lock().purged.map_or(0, |id| id.index)
    }

    /// Returns the last applied entry if this log began with a snapshot and has applied entries
    /// after `index`. A leader that sends those does not know of the snapshot.
    pub(crate) fn installed_after(&self, index: u64) -> Option<EntryId> {
        let applied = self.term_and_applied().1.checked_sub(1)?;
        let is_ahead = applied > index && self.shared.disk.first_height() > 0;
        is_ahead.then(|| self.id_at(applied).ok().flatten())?
    }
}
