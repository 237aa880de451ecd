//! Log archiving and pruning: moves old blocks from the data directory to an archive, where they
//! stay readable, or deletes them.
//!
//! Only whole log segments are removed, and only those that recovery does not need because the
//! checkpoints of all partitions and the index cover them. Balances, proofs of the current state
//! and the header history do not depend on them.
//!
//! A member of a sharded ledger also keeps the blocks after its newest snapshot. It rebuilds
//! partitions from those, which must not depend on the archive.

use crate::clock::NodeClock;
use crate::config::{Config, RetentionPolicy};
use crate::health::HealthMonitor;
use crate::persist::blocks::{BlockReader, HistoryError, MemberLogs};
use crate::persist::data::{self, DataError};
use crate::persist::snapshot::{SnapshotError, SnapshotFiles};
use crate::persist::store::BlockStore;
use kanjo_backup::archive::WithObjectStore;
use kanjo_store::checkpoint::{CheckpointError, CheckpointStore};
use kanjo_store::disk::{Disk, RealDisk};
use kanjo_store::index::{Index, IndexError};
use kanjo_store::log::{ArchiveError, ArchiveReport, BlockLog, LogOptions, OpenError, Preparer};
use kanjo_types::record::PARTITIONS;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Old blocks could not be archived.
#[derive(Debug, thiserror::Error)]
pub enum ArchiveLedgerError {
    /// The directory holds no ledger or no valid genesis.
    #[error(transparent)]
    Data(#[from] DataError),
    /// The log is in use or can't be opened.
    #[error("block log: {0}")]
    Log(#[from] OpenError),
    /// Checkpoints could not be listed.
    #[error("checkpoints: {0}")]
    Checkpoint(#[from] CheckpointError),
    /// The index could not be opened.
    #[error("index: {0}")]
    Index(#[from] IndexError),
    /// A segment could not be moved.
    #[error(transparent)]
    Archive(#[from] ArchiveError),
    /// A block's timestamp could not be read.
    #[error(transparent)]
    History(#[from] HistoryError),
    /// The newest snapshot could not be opened.
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    /// A stopped cluster member must not delete blocks: only a running one builds the snapshot that
    /// replaces them.
    #[error(
        "a member of a cluster deletes old blocks only while it runs, once a snapshot replaces them"
    )]
    MemberNeedsAll,
}

/// Archives the old blocks of the stopped node in `dir`. Their age is measured at `now_ms`.
///
/// # Errors
/// Returns [`ArchiveLedgerError`]; segments moved before the failure stay readable.
pub fn archive(
    dir: &Path,
    archiving: &RetentionPolicy,
    now_ms: u64,
) -> Result<ArchiveReport, ArchiveLedgerError> {
    let disk: Arc<dyn Disk> = Arc::new(WithObjectStore::new(RealDisk));
    let genesis = data::load_genesis(dir)?;
    let chain = genesis.chain_id();
    let options = LogOptions { first_height: 0, ..LogOptions::default() };
    let (log, _) = BlockLog::open(disk.clone(), &data::log_path(dir), chain.0.0, options)?;
    let member = match data::has_certificate_log(dir) {
        true if archiving.to.is_none() => return Err(ArchiveLedgerError::MemberNeedsAll),
        true => Some(MemberLogs::open(dir, &disk, chain, log.reader())?),
        false => None,
    };
    let blocks = match &member {
        Some(member) => member.blocks().clone(),
        None => BlockReader::new(chain, log.reader(), None),
    };
    let checkpoints = CheckpointStore::open(disk.clone(), &data::checkpoints_path(dir), chain.0.0)?;
    let indexed = Index::open(&data::index_path(dir))?.indexed_height();
    let before_ms = now_ms.saturating_sub(archiving.older_than_ms);
    let mut below = archivable_below(&blocks, &checkpoints, indexed, before_ms)?;
    if genesis.cluster.copies.is_some() {
        let snapshot = SnapshotFiles::new(&Config::new(dir), disk, chain).newest()?;
        below = below.min(snapshot.map_or(0, |it| it.height()));
    }
    if let Some(to) = &archiving.to {
        log.preparer().relocate_archive(to)?;
    }
    Ok(log.preparer().archive(below, archiving.to.as_deref(), &|| true)?)
}

/// Returns the height below which blocks are older than `before_ms` and not needed for recovery.
pub(crate) fn archivable_below(
    blocks: &BlockReader,
    checkpoints: &CheckpointStore,
    indexed: Option<u64>,
    before_ms: u64,
) -> Result<u64, HistoryError> {
    // Use the older of the two retained checkpoints, in case the newer one is damaged.
    let mut oldest: BTreeMap<u16, u64> = BTreeMap::new();
    for (partition, height) in checkpoints.list() {
        let known = oldest.entry(partition).or_insert(height);
        *known = height.min(*known);
    }
    let is_complete = oldest.len() == PARTITIONS || blocks.is_clustered();
    let checkpointed = oldest.into_values().min().filter(|_| is_complete);
    let not_needed = checkpointed.min(indexed).map_or(0, |height| height + 1);
    // Recovery reads the last block, however old it is.
    let last = blocks.next_height().saturating_sub(1);
    // Block times are monotonic, so binary search finds the first block that is recent enough.
    let (mut low, mut high) = (blocks.first_local_height(), not_needed.min(last));
    while low < high {
        let middle = low + (high - low) / 2;
        if blocks.signed_header(middle)?.header.time_ms < before_ms {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    Ok(low)
}

/// Interval at which a running node checks for blocks to archive.
const POLL_INTERVAL: Duration = Duration::from_secs(600);
/// A shorter retention time shortens the interval, down to this.
const POLL_INTERVAL_MIN: Duration = Duration::from_secs(5);

/// The thread that applies the retention policy while the node runs.
pub(crate) struct Archiver {
    pub policy: RetentionPolicy,
    pub is_sharded: bool,
    pub log: Preparer,
    pub checkpoints: Arc<CheckpointStore>,
    pub store: Arc<BlockStore>,
    pub clock: Arc<NodeClock>,
    pub health: HealthMonitor,
}

impl Archiver {
    /// Archives old blocks periodically until the node stops.
    pub(crate) fn run(self) {
        if let Some(to) = &self.policy.to
            && let Err(error) = self.log.relocate_archive(to)
        {
            tracing::warn!(%error, "the archive can't be used");
        }
        if self.is_sharded {
            tracing::info!("the ledger is sharded, so only blocks below a snapshot are archived");
        }
        while !self.health.stopping() {
            match self.archive_once() {
                Ok(done) if done.segments > 0 => {
                    tracing::info!(done.segments, done.bytes, done.below, "old blocks archived");
                }
                Ok(_) => {}
                Err(error) => tracing::warn!(%error, "old blocks could not be archived"),
            }
            let next = Instant::now()
                + Duration::from_millis(self.policy.older_than_ms)
                    .clamp(POLL_INTERVAL_MIN, POLL_INTERVAL);
            while Instant::now() < next && !self.health.stopping() {
                std::thread::sleep(Duration::from_millis(50));
            }
        }
    }

    fn archive_once(&self) -> Result<ArchiveReport, ArchiveLedgerError> {
        let before_ms = self.store.time_ms(&self.clock).saturating_sub(self.policy.older_than_ms);
        let indexed = self.store.index.indexed_height();
        let mut below = archivable_below(&self.store.log, &self.checkpoints, indexed, before_ms)?;
        if self.is_sharded {
            below = below.min(self.store.snapshots.newest().map_or(0, |it| it.height()));
        }
        if below > self.store.log.first_local_height() {
            // After a crash, the blocks of buffered index entries are read again.
            self.store.index.flush()?;
        }
        Ok(self.log.archive(below, self.policy.to.as_deref(), &|| !self.health.stopping())?)
    }
}
