//! Log compaction: the start of a log that has been pruned, or that began with a snapshot.
//!
//! # Invariants
//! - The entry at the purge point stays on disk, so that a restart finds its term.
//! - The node deletes only entries below the point that Raft has confirmed.

use super::LogReader;
use crate::types::{EntryId, Types};
use futures_util::FutureExt as _;
use kanjo_store::log::ReadError;
use openraft::AsyncRuntime;
use openraft::storage::RaftLogReader;
use std::io;

/// Failed reads after which replication stops waiting for a repair. Each takes about a second.
const FAILED_READS_MAX: u64 = 4;

impl LogReader {
    /// Sets the purge point of a log that was just opened, and returns whether it has one.
    pub(super) fn find_purge_point<R: AsyncRuntime>(&self) -> io::Result<bool> {
        let mut first = self.shared.disk.first_held();
        // Raft reads its oldest entries when it starts, and stops if that fails.
        if let Err(error @ ReadError::ArchiveUnavailable { .. }) = self.shared.disk.location(first)
        {
            tracing::warn!(%error, "not replicating archived blocks until the next start");
            first = self.shared.disk.first_local_height();
        }
        let last = self.shared.disk.next_height().saturating_sub(1);
        while let Some(index) = self.find_damage::<R>(first, last) {
            tracing::warn!("not replicating the blocks up to {index} until that one is repaired");
            (first, self.shared.state.lock().skipped) = (index + 1, Some(index));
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

    /// Tries the reads that Raft will make at startup if the log is purged up to `first`. Returns
    /// the index of a damaged entry that they hit, if any.
    fn find_damage<R: AsyncRuntime>(&self, first: u64, last: u64) -> Option<u64> {
        let ids =
            [first, first + u64::from(first > 0), last].map(|it| self.id_at(it).ok().flatten());
        if let [Some(_), Some(oldest), Some(newest)] = ids {
            let mut reader = self.clone();
            // The search only reads the disk, so it is ready when it is first polled.
            let search = RaftLogReader::<Types<R>>::get_key_log_ids(&mut reader, oldest..=newest);
            search.now_or_never()?.err()?;
        }
        self.shared.state.lock().damaged.take().filter(|index| (first..last).contains(index))
    }

    /// Returns the index to purge up to if replication is stuck at a
    /// damaged entry. A new leader sends old entries to find out where a follower's log ends, so
    /// such an entry can hold up even a follower that does not need it.
    #[must_use]
    pub fn skip_damage(&self) -> Option<u64> {
        let mut state = self.shared.state.lock();
        let damaged = state.damaged.filter(|_| state.failed_reads >= FAILED_READS_MAX)?;
        let applied_to = state.applied_to;
        state.failed_reads = 0;
        drop(state);
        let next = (damaged..applied_to).find(|index| self.entry(*index).is_ok());
        let next = next.filter(|next| *next > damaged)?;
        tracing::warn!("not replicating the blocks up to {damaged} until that one is repaired");
        let mut state = self.shared.state.lock();
        state.skipped = state.skipped.max(Some(damaged));
        Some(next)
    }

    /// Returns whether a skipped entry has been repaired. Raft replicates the entries up to it only
    /// after a restart.
    #[must_use]
    pub fn has_skipped_readable_entry(&self) -> bool {
        let skipped = self.shared.state.lock().skipped;
        skipped.is_some_and(|index| self.entry(index).is_ok())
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
