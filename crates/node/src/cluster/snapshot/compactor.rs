//! The compactor: builds a member's snapshots in the background, and prunes its log if the
//! retention policy says so.
//!
//! # Invariants
//! - The heights of snapshots follow from the chain and the interval alone, so members with the
//!   same interval can stand in for each other during a transfer.
//! - A block is deleted only if a snapshot, the checkpoints and the index on disk all cover it, and
//!   Raft no longer reads it. Certificates are never deleted.

use crate::cluster::ClusterState;
use crate::health::HealthMonitor;
use crate::persist::archive::{ArchiveLedgerError, archivable_below};
use crate::persist::blocks::HistoryError;
use crate::persist::snapshot::build::{Backlog, Compaction};
use crate::persist::snapshot::{SnapshotError, SnapshotFiles, window_ms};
use crate::priority::lower_priority;
use crate::query::reader::Reader;
use kanjo_store::checkpoint::CheckpointStore;
use kanjo_store::log::Preparer;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};
use tokio::runtime::Handle;

/// Interval at which the compactor looks for work.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Delay after a failure, such as a full disk.
const RETRY_DELAY: Duration = Duration::from_secs(60);

/// The compactor thread.
pub(crate) struct Compactor {
    pub reader: Arc<Reader>,
    pub cluster: Arc<ClusterState>,
    pub health: HealthMonitor,
    pub files: SnapshotFiles,
    pub checkpoints: Arc<CheckpointStore>,
    pub log: Preparer,
    pub runtime: Handle,
    /// See [`SnapshotPolicy::interval_transactions`](crate::SnapshotPolicy::interval_transactions).
    pub interval_transactions: u64,
    /// The age at which blocks are deleted, in milliseconds; never if `None`.
    pub prune_after_ms: Option<u64>,
}

impl Compactor {
    /// Runs until the node stops.
    pub(crate) fn run(self) {
        lower_priority();
        let mut backlog = Backlog::after(self.reader.store.snapshots.height());
        while !self.health.stopping() {
            let mut pause = match self.build_next(&mut backlog) {
                Ok(true) => Duration::ZERO,
                Ok(false) | Err(SnapshotError::Stopping) => POLL_INTERVAL,
                Err(error) => {
                    tracing::warn!(%error, "cannot build a snapshot");
                    RETRY_DELAY
                }
            };
            if let Err(error) = self.prune() {
                tracing::warn!(%error, "cannot prune old blocks");
                pause = RETRY_DELAY;
            }
            let until = Instant::now() + pause;
            while Instant::now() < until && !self.health.stopping() {
                std::thread::sleep(Duration::from_millis(20));
            }
        }
    }

    /// Returns the time before which a block is a whole window older than the durable tip.
    fn expired_before_ms(&self) -> Result<u64, HistoryError> {
        let Some(tip) = self.cluster.persisted_to.load(Ordering::Acquire).checked_sub(1) else {
            return Ok(0);
        };
        let tip_ms = self.reader.store.log.signed_header(tip)?.header.time_ms;
        Ok(tip_ms.saturating_sub(window_ms(&self.reader.genesis)))
    }

    /// Builds the next snapshot if it is due, and returns whether it was.
    fn build_next(&self, backlog: &mut Backlog) -> Result<bool, SnapshotError> {
        let (store, before_ms) = (&self.reader.store, self.expired_before_ms()?);
        let previous = store.snapshots.newest();
        let compaction = Compaction {
            files: &self.files,
            genesis: &self.reader.genesis,
            blocks: &store.log,
            previous: previous.as_deref(),
            is_stopping: &|| self.health.stopping(),
        };
        if !compaction.count(backlog, self.interval_transactions, before_ms)? {
            return Ok(false);
        }
        let oldest = store.snapshots.push(compaction.build(backlog.height)?);
        *backlog = Backlog::after(backlog.height);
        self.files.retain(|height| height >= oldest)?;
        Ok(true)
    }

    fn prune(&self) -> Result<(), ArchiveLedgerError> {
        let store = &self.reader.store;
        let (Some(age_ms), Some(raft), Some(oldest)) =
            (self.prune_after_ms, self.cluster.raft(), store.snapshots.all().into_iter().next())
        else {
            return Ok(());
        };
        if oldest.manifest.at.header.time_ms >= self.expired_before_ms()? {
            return Ok(());
        }
        let before_ms = self.reader.time_ms().saturating_sub(age_ms);
        let limit = store.index.indexed_height().unwrap_or(0).min(oldest.height());
        // The start of a segment, so Raft's log starts where the files do, also after a restart.
        let below = archivable_below(&store.log, &self.checkpoints, limit, before_ms)?;
        let first = store.log.first_local_height();
        if below <= first {
            return Ok(());
        }
        let purged_below = raft.log().purged_below();
        if below > purged_below {
            store.snapshots.raise_first_held(below);
            let raft = raft.clone();
            self.runtime.spawn(async move { raft.purge(below).await });
        }
        if purged_below > first {
            store.index.flush()?;
            let done = self.log.archive(purged_below, None, &|| !self.health.stopping())?;
            tracing::info!(done.segments, done.bytes, done.below, "pruned old blocks");
        }
        Ok(())
    }
}
