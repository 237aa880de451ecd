//! Log archiving and pruning: moves old blocks from the data directory to an archive, where they
//! stay readable, or deletes them.
//!
//! Only whole log segments are removed, and only those that a start does not need because the
//! state store and the index cover them.
//!
//! # Invariants
//! - A standalone node deletes a block only once a snapshot holds the current rows that it wrote.
//!   Users, wallets and balances are not complete in the state, so lookups and proofs need those.
//! - No block is deleted that the node's continuous backup has yet to store.
//! - A running node deletes no block that the books of a token still need.

use crate::clock::NodeClock;
use crate::config::{Config, RetentionPolicy};
use crate::health::HealthMonitor;
use crate::persist::blocks::{BlockReader, HistoryError, MemberLogs};
use crate::persist::data::{self, DataError};
use crate::persist::index_pruning::prune_index;
use crate::persist::snapshot::build::{Backlog, Compaction};
use crate::persist::snapshot::{SnapshotError, SnapshotFiles, Snapshots};
use crate::persist::store::BlockStore;
use crate::priority::lower_priority;
use kanjo_backup::archive::WithObjectStore;
use kanjo_store::disk::{Disk, RealDisk};
use kanjo_store::index::{Index, IndexError};
use kanjo_store::log::{ArchiveError, ArchiveReport, BlockLog, LogOptions, OpenError, Preparer};
use kanjo_types::Genesis;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// Old blocks could not be archived.
#[derive(Debug, thiserror::Error)]
pub enum ArchiveLedgerError {
    /// The directory holds no ledger or no valid genesis.
    #[error(transparent)]
    Data(#[from] DataError),
    /// The log is in use or can't be opened.
    #[error("block log: {0}")]
    Log(#[from] OpenError),
    /// The index could not be opened.
    #[error("index: {0}")]
    Index(#[from] IndexError),
    /// A segment could not be moved.
    #[error(transparent)]
    Archive(#[from] ArchiveError),
    /// A block's timestamp could not be read.
    #[error(transparent)]
    History(#[from] HistoryError),
    /// A snapshot could not be opened or built.
    #[error("snapshot: {0}")]
    Snapshot(#[from] SnapshotError),
    /// A stopped cluster member must not delete blocks: only a running one builds the snapshot that
    /// replaces them.
    #[error(
        "a member of a cluster deletes old blocks only while it runs, once a snapshot replaces them"
    )]
    MemberNeedsAll,
    /// A cluster member does not detach its archive, since it can recover from its peers.
    #[error("only a standalone node can detach its archive")]
    NotStandalone,
    /// Current rows may exist only in the archive.
    #[error("no snapshot replaces the archived blocks, so the node still needs them")]
    ArchiveNeeded,
}

/// Opens the block log of the stopped node in `dir`.
fn open_stopped(dir: &Path) -> Result<(Arc<dyn Disk>, Genesis, BlockLog), ArchiveLedgerError> {
    let disk: Arc<dyn Disk> = Arc::new(WithObjectStore::new(RealDisk));
    let genesis = data::load_genesis(dir)?;
    let options = LogOptions { first_height: 0, ..LogOptions::default() };
    let chain = genesis.chain_id().0.0;
    let (log, _) = BlockLog::open(disk.clone(), &data::log_path(dir), chain, options)?;
    Ok((disk, genesis, log))
}

/// Makes the stopped standalone node in `dir` treat its archived blocks as pruned, so that it no
/// longer waits for a lost archive. Returns the number of their segments. [`archive`] attaches the
/// archive again.
///
/// # Errors
/// Returns [`ArchiveLedgerError::ArchiveNeeded`] unless a snapshot replaces those blocks.
pub fn detach(dir: &Path) -> Result<usize, ArchiveLedgerError> {
    let (disk, genesis, log) = open_stopped(dir)?;
    if data::has_certificate_log(dir) {
        return Err(ArchiveLedgerError::NotStandalone);
    }
    let blocks = BlockReader::new(genesis.chain_id(), log.reader(), None);
    let files = SnapshotFiles::new(&Config::new(dir), disk, blocks.chain());
    let covered = files.standalone(&genesis, &blocks)?.map_or(0, |snapshot| snapshot.height());
    if covered < blocks.first_local_height() {
        return Err(ArchiveLedgerError::ArchiveNeeded);
    }
    Ok(log.preparer().detach_archive()?)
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
    let (disk, genesis, log) = open_stopped(dir)?;
    let chain = genesis.chain_id();
    let member = match data::has_certificate_log(dir) {
        true if archiving.to.is_none() => return Err(ArchiveLedgerError::MemberNeedsAll),
        true => Some(MemberLogs::open(dir, &disk, chain, log.reader())?),
        false => None,
    };
    let config = Config::new(dir);
    let snapshots = Snapshots::default();
    let files = SnapshotFiles::new(&config, disk, chain);
    let blocks = match &member {
        Some(member) => member.blocks().clone(),
        None => files.standalone_blocks(&genesis, log.reader())?,
    };
    let index = Index::open(&data::index_path(dir))?;
    if let Some(to) = &archiving.to {
        log.preparer().relocate_archive(to)?;
    }
    if member.is_none() {
        snapshots.open_standalone(&files, &genesis, &blocks)?;
    } else if let Some(newest) = files.newest_or_warn() {
        snapshots.push(newest);
    }
    let archiver = Archiver {
        policy: archiving.clone(),
        snapshot_interval: config.snapshots.interval_transactions.get(),
        log: log.preparer(),
        files,
        backup: None,
    };
    let chain =
        StoredChain { genesis: &genesis, blocks: &blocks, index: &index, snapshots: &snapshots };
    archiver.archive_once(&chain, now_ms, u64::MAX, &|| false)
}

/// Returns the start of the first segment that must stay. The local blocks before it are below
/// height `limit`, older than `before_ms` and covered by the state store in the data directory
/// `dir`.
pub fn archivable_below(
    blocks: &BlockReader,
    dir: &Path,
    limit: u64,
    before_ms: u64,
) -> Result<u64, HistoryError> {
    let flushed = data::flushed_height(dir, blocks.chain());
    older_below(blocks, flushed.map_or(0, |height| height + 1).min(limit), before_ms)
}

/// Works like [`archivable_below`], but without regard to the state store.
pub fn older_below(blocks: &BlockReader, limit: u64, before_ms: u64) -> Result<u64, HistoryError> {
    // A start reads the last block, however old it is.
    let last = blocks.next_height().saturating_sub(1);
    // Block times are monotonic, so binary search finds the first block that is recent enough.
    let mut low = blocks.first_local_height();
    let mut high = limit.min(last);
    while low < high {
        let middle = low + (high - low) / 2;
        if blocks.signed_header(middle)?.header.time_ms < before_ms {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    Ok(blocks.segment_start(low)?.unwrap_or(low))
}

/// Interval at which a running node checks for blocks to archive.
const POLL_INTERVAL: Duration = Duration::from_secs(600);
/// A shorter retention time shortens the interval, down to this.
const POLL_INTERVAL_MIN: Duration = Duration::from_secs(5);

/// Returns the interval at which a running node applies a retention policy.
pub fn poll_interval(policy: &RetentionPolicy) -> Duration {
    Duration::from_millis(policy.older_than_ms).clamp(POLL_INTERVAL_MIN, POLL_INTERVAL)
}

/// The stored data of a running or a stopped node.
struct StoredChain<'a> {
    genesis: &'a Genesis,
    blocks: &'a BlockReader,
    index: &'a Index,
    snapshots: &'a Snapshots,
}

/// Applies a retention policy.
#[expect(missing_docs, reason = "names and types describe the rest")]
pub struct Archiver {
    pub policy: RetentionPolicy,
    /// See [`crate::config::SnapshotPolicy::interval_transactions`].
    pub snapshot_interval: u64,
    pub log: Preparer,
    pub files: SnapshotFiles,
    pub backup: Option<crate::backup_status::BackupStatus>,
}

impl Archiver {
    /// Archives old blocks periodically until the node stops. Before it deletes those before a
    /// time, it asks `needed_from` for the first block that must stay nevertheless.
    pub fn run(
        self,
        genesis: &Genesis,
        store: &BlockStore,
        clock: &NodeClock,
        health: &HealthMonitor,
        needed_from: impl Fn(u64) -> Result<u64, HistoryError>,
    ) {
        lower_priority();
        let chain = StoredChain {
            genesis,
            blocks: &store.log,
            index: &store.index,
            snapshots: &store.snapshots,
        };
        if let Some(to) = &self.policy.to
            && let Err(error) = self.log.relocate_archive(to)
        {
            tracing::warn!(%error, "the archive can't be used");
        }
        while !health.stopping() {
            let watched = health.clone();
            let now_ms = store.time_ms(clock);
            let limit = match self.policy.to {
                Some(_) => Ok(u64::MAX),
                None => needed_from(now_ms.saturating_sub(self.policy.older_than_ms)),
            };
            let archive =
                |limit| self.archive_once(&chain, now_ms, limit, &move || watched.stopping());
            match limit.map_err(ArchiveLedgerError::from).and_then(archive) {
                Ok(done) if done.segments > 0 => {
                    let verb = if self.policy.to.is_some() { "archived" } else { "pruned" };
                    tracing::info!(done.segments, done.bytes, done.below, "old blocks {verb}");
                }
                Ok(_) | Err(ArchiveLedgerError::Snapshot(SnapshotError::Stopping)) => {}
                Err(error) => tracing::warn!(%error, "old blocks could not be archived"),
            }
            health.sleep(poll_interval(&self.policy));
        }
    }

    fn archive_once(
        &self,
        chain: &StoredChain<'_>,
        now_ms: u64,
        limit: u64,
        is_stopping: &(impl Fn() -> bool + Clone + Send + 'static),
    ) -> Result<ArchiveReport, ArchiveLedgerError> {
        let mut limit = chain.index.indexed_height().unwrap_or(0).min(limit);
        if let Some(backup) = self.backup.as_ref().filter(|_| self.policy.to.is_none()) {
            limit = limit.min(backup.stored_height());
        }
        let before_ms = now_ms.saturating_sub(self.policy.older_than_ms);
        let below = archivable_below(chain.blocks, &self.files.data, limit, before_ms)?;
        if below > chain.blocks.first_local_height() {
            // After a crash, the blocks of buffered index entries are read again.
            chain.index.flush()?;
        }
        let remove = || self.log.archive(below, self.policy.to.as_deref(), &|| !is_stopping());
        if chain.blocks.is_clustered() {
            return Ok(remove()?);
        }
        match self.snapshot_up_to(chain, below, is_stopping) {
            Ok(()) if self.policy.to.is_some() => Ok(remove()?),
            Ok(()) => {
                let report = remove()?;
                let below = chain.blocks.first_held();
                prune_index(chain.index, chain.snapshots, below, is_stopping.clone())?;
                Ok(report)
            }
            // The disk may be full. Moving blocks frees space, and they stay readable.
            Err(_) if self.policy.to.is_some() => {
                let report = remove()?;
                self.snapshot_up_to(chain, below, is_stopping)?;
                Ok(report)
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Advances a standalone node's snapshot to at least `height`. Each step covers an interval, or
    /// the rest of the log, which bounds both the temporary files and the number of rewrites.
    fn snapshot_up_to(
        &self,
        chain: &StoredChain<'_>,
        height: u64,
        is_stopping: &dyn Fn() -> bool,
    ) -> Result<(), SnapshotError> {
        let StoredChain { genesis, blocks, snapshots, .. } = *chain;
        while snapshots.height() < height {
            let previous = snapshots.newest();
            let compaction = Compaction {
                files: &self.files,
                genesis,
                blocks,
                previous: previous.as_deref(),
                is_stopping,
            };
            let mut backlog = Backlog::after(snapshots.height());
            compaction.count(&mut backlog, self.snapshot_interval, u64::MAX)?;
            let built = compaction.build(backlog.height)?;
            blocks.renew_prefix(built.header_hashes());
            let oldest = snapshots.push(built);
            self.files.retain(|height| height >= oldest)?;
        }
        Ok(())
    }
}
