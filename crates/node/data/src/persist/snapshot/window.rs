//! The transaction ids and idempotency keys that a standalone node keeps beside a snapshot.
//!
//! They are chunks of [`Remembered`] in the order of recording. The last chunk holds only the
//! ledger time as of which the expired ones were left out, so a list that has lost its end is
//! detected.

use super::{Snapshot, SnapshotError, SnapshotFiles, append_chunks, read_chunk, window_ms};
use crate::persist::blocks::BlockReader;
use kanjo_ledger::Remembered;
use kanjo_store::log::{BlockLog, LogOptions};
use kanjo_types::stored::Block;
use kanjo_types::{Genesis, Header, codec};
use std::path::Path;

/// The number of transactions in a chunk, which is at most about 1 MB.
const CHUNK_LEN: usize = 8_192;

const OPTIONS: LogOptions = LogOptions { segment_bytes: 1 << 20, first_height: 0 };

/// Where the recent transactions up to a snapshot can be found.
#[derive(Clone, Copy)]
pub(crate) struct Recent<'a> {
    pub files: &'a SnapshotFiles,
    pub genesis: &'a Genesis,
    pub blocks: &'a BlockReader,
    /// The time of the newest final block.
    pub time_ms: u64,
}

type Visit<'a> = dyn FnMut(Vec<Remembered>) -> Result<(), SnapshotError> + 'a;

impl Recent<'_> {
    fn may_count(&self, header: &Header) -> bool {
        header.time_ms.saturating_add(window_ms(self.genesis)) >= self.time_ms
    }

    /// Passes the transactions up to `snapshot` that may still count to `visit`: from the list
    /// beside it or, if that is missing or damaged, from their blocks.
    ///
    /// # Errors
    /// Returns [`SnapshotError::WindowLost`], before any call of `visit`, if neither is complete.
    pub(super) fn read(
        &self,
        snapshot: &Snapshot,
        visit: &mut Visit<'_>,
    ) -> Result<(), SnapshotError> {
        if !self.may_count(&snapshot.manifest.at.header) {
            return Ok(());
        }
        if self.read_list(snapshot, &mut |_| Ok(())).is_ok() {
            return self.read_list(snapshot, visit);
        }
        let mut first = snapshot.height();
        while first > 0 && self.may_count(&self.blocks.signed_header(first)?.header) {
            if first <= self.blocks.first_held() {
                return Err(SnapshotError::WindowLost(snapshot.height()));
            }
            first -= 1;
        }
        (first + 1..=snapshot.height()).try_for_each(|height| {
            visit(self.blocks.read(height)?.entries.iter().filter_map(Remembered::of).collect())
        })
    }

    fn read_list(&self, snapshot: &Snapshot, visit: &mut Visit<'_>) -> Result<(), SnapshotError> {
        let lost = || SnapshotError::WindowLost(snapshot.height());
        let path = Some(self.files.path(snapshot.height()).join("window")).filter(|it| it.exists());
        let chunks = self.files.open_log(&path.ok_or_else(lost)?, OPTIONS)?.reader();
        let last = chunks.next_height().checked_sub(1).ok_or_else(lost)?;
        let as_of_ms = read_chunk(&chunks, last)?.try_into().ok().map(u64::from_le_bytes);
        as_of_ms.filter(|as_of_ms| *as_of_ms <= self.time_ms).ok_or_else(lost)?;
        let decode = |number| codec::from_bytes(&read_chunk(&chunks, number)?).map_err(|_| lost());
        (0..last).try_for_each(|number| visit(decode(number)?))
    }
}

/// Checks that a state could be rebuilt from `snapshot` with all the ids and keys that still count.
pub fn check(
    files: &SnapshotFiles,
    genesis: &Genesis,
    blocks: &BlockReader,
    snapshot: &Snapshot,
) -> Result<(), SnapshotError> {
    Recent { files, genesis, blocks, time_ms: blocks.tip_time_ms()? }
        .read(snapshot, &mut |_| Ok(()))
}

/// Writes the list for a new snapshot.
pub(super) struct WindowWriter {
    log: BlockLog,
    pending: Vec<Remembered>,
    as_of_ms: u64,
    window_ms: u64,
}

impl WindowWriter {
    /// Begins the list in the snapshot directory `dir` with what still counts of `previous`.
    /// Returns
    /// `None` if that is not known, so that the list could not be complete.
    pub(super) fn begin(
        recent: Recent<'_>,
        dir: &Path,
        previous: Option<&Snapshot>,
    ) -> Result<Option<Self>, SnapshotError> {
        let log = recent.files.open_log(&dir.join("window"), OPTIONS)?;
        let as_of_ms = recent.time_ms;
        let window_ms = window_ms(recent.genesis);
        let mut writer = Self { log, pending: Vec::new(), as_of_ms, window_ms };
        match previous.map(|it| recent.read(it, &mut |chunk| writer.extend(chunk))) {
            Some(Err(error @ SnapshotError::WindowLost(_))) => {
                tracing::warn!(%error, "the new snapshot lacks the recent transactions too");
                Ok(None)
            }
            copied => copied.transpose().map(|_| Some(writer)),
        }
    }

    /// Adds the transactions of the next block.
    pub(super) fn add(&mut self, block: &Block) -> Result<(), SnapshotError> {
        let may_count = block.header.time_ms.saturating_add(self.window_ms) >= self.as_of_ms;
        self.extend(block.entries.iter().filter(|_| may_count).filter_map(Remembered::of))
    }

    fn extend(&mut self, all: impl IntoIterator<Item = Remembered>) -> Result<(), SnapshotError> {
        for remembered in all.into_iter().filter(|it| it.counts_at(self.as_of_ms, self.window_ms)) {
            self.pending.push(remembered);
            if self.pending.len() == CHUNK_LEN {
                append_chunks(
                    &mut self.log,
                    &[codec::to_bytes(&std::mem::take(&mut self.pending))],
                )?;
            }
        }
        Ok(())
    }

    pub(super) fn finish(mut self) -> Result<(), SnapshotError> {
        let end = self.as_of_ms.to_le_bytes().to_vec();
        append_chunks(&mut self.log, &[codec::to_bytes(&self.pending), end])
    }
}
