//! The compactor: builds and scrubs a member's snapshots in the background, and deletes the start
//! of its logs once that is sharded or past its retention time.
//!
//! # Invariants
//! - The heights of snapshots follow from the chain and the interval alone, so members with the
//!   same interval can stand in for each other during a transfer.
//! - Members build a snapshot one after the other, so that a quorum never slows down at once.
//! - A block is deleted only if a snapshot, the state store and the index on disk all cover it, the
//!   [keeper](kanjo_replica::history::Keeper) has counted its copies, and Raft no longer reads it.
//! - A certificate is deleted with its block. The header's hash stays.

use crate::cluster::ClusterState;
use crate::cluster::snapshot::replacement::SnapshotSources;
use kanjo_node_data::health::HealthMonitor;
use kanjo_node_data::persist::archive::{ArchiveLedgerError, archivable_below, older_below};
use kanjo_node_data::persist::blocks::HistoryError;
use kanjo_node_data::persist::index_pruning::prune_index;
use kanjo_node_data::persist::snapshot::build::{Backlog, Compaction};
use kanjo_node_data::persist::snapshot::{SnapshotError, SnapshotFiles, window_ms};
use kanjo_node_data::priority::lower_priority;
use kanjo_node_data::query::reader::Reader;
use kanjo_replica::history::{History, Peers, SCRUB_PAUSE, scrub_time};
use kanjo_replica::watchdog::peers;
use kanjo_store::log::Preparer;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};
use tokio::runtime::Handle;

/// Interval at which the compactor looks for work.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Delay after a failure, such as a full disk.
const RETRY_DELAY: Duration = Duration::from_secs(60);

/// The time by which each member begins a snapshot later than the one before it. A ping is faster.
const TURN_STEP: Duration = Duration::from_millis(800);
/// The longest wait for the others, because a faulty peer could claim to be building for ever.
const TURN_WAIT_MAX: Duration = Duration::from_secs(3_600);

/// The compactor thread.
#[expect(missing_docs, reason = "names and types describe the rest")]
pub struct Compactor {
    pub reader: Arc<Reader>,
    pub cluster: Arc<ClusterState>,
    pub health: HealthMonitor,
    pub files: SnapshotFiles,
    pub log: Preparer,
    pub certificates: Preparer,
    pub history: Arc<History>,
    pub peers: Arc<dyn Peers>,
    pub runtime: Handle,
    /// See [`kanjo_node_data::config::SnapshotPolicy::interval_transactions`].
    pub interval_transactions: u64,
    /// The age below which blocks stay in the logs, in milliseconds.
    pub keep_ms: u64,
}

impl Compactor {
    /// Runs until the node stops.
    pub fn run(self) {
        lower_priority();
        let mut backlog = Backlog::after(self.reader.store.snapshots.height());
        let (mut scrubbed_to, mut scrub_at) = (None, Instant::now());
        let mut has_just_built = false;
        while !self.health.stopping() {
            if Instant::now() >= scrub_at {
                scrubbed_to = self.scrub(scrubbed_to.unwrap_or(0), &mut backlog);
                let pause = if scrubbed_to.is_some() { Duration::ZERO } else { SCRUB_PAUSE };
                scrub_at = Instant::now() + scrub_time(self.files.file_bytes(), 0) + pause;
            }
            let built = self.build_next(&mut backlog, has_just_built);
            has_just_built = matches!(built, Ok(true));
            let mut pause = match built {
                Ok(true) => Duration::ZERO,
                Ok(false) | Err(SnapshotError::Stopping) => POLL_INTERVAL,
                Err(error) => {
                    tracing::warn!(%error, "cannot build a snapshot");
                    // The cause may be damage, which the scrub must not wait long to find.
                    let is_damage =
                        matches!(error, SnapshotError::Read(_) | SnapshotError::History(_));
                    if is_damage { RETRY_DELAY / 12 } else { RETRY_DELAY }
                }
            };
            if let Err(error) = self.prune().and_then(|()| self.prune_index())
                && !self.health.stopping()
            {
                tracing::warn!(%error, "cannot prune old blocks");
                pause = RETRY_DELAY;
            }
            self.health.sleep(pause);
        }
    }

    /// Scrubs the newest snapshot from chunk `from` on, and replaces it if it is damaged. Returns
    /// the chunk to continue with.
    fn scrub(&self, from: u64, backlog: &mut Backlog) -> Option<u64> {
        let (store, genesis) = (&self.reader.store, &self.reader.genesis);
        let newest = store.snapshots.newest().filter(|it| from < it.manifest.chunks())?;
        match self.files.scrub(genesis, &newest, from) {
            Ok(next) => return next,
            Err(error) => {
                tracing::warn!(height = newest.height(), %error, "found a damaged snapshot")
            }
        }
        let members = peers(&self.cluster.membership(), self.cluster.me).collect();
        let held = store.snapshots.first_held()..store.log.durable_to();
        let sources = SnapshotSources { peers: &*self.peers, members };
        let replacement = sources.replace(&self.files, genesis, &store.log, held.clone());
        // A complete log can build it again.
        if replacement.is_none() && (held.start > 0 || self.files.retain(|_| false).is_err()) {
            return Some(from);
        }
        replacement.iter().for_each(|it| store.log.renew_prefix(it.header_hashes()));
        store.snapshots.replace(replacement);
        *backlog = Backlog::after(store.snapshots.height());
        None
    }

    /// Returns the time before which a block is a whole window older than the durable tip.
    fn expired_before_ms(&self) -> Result<u64, HistoryError> {
        let Some(tip) = self.cluster.persisted_to.load(Ordering::Acquire).checked_sub(1) else {
            return Ok(0);
        };
        let tip_ms = self.reader.store.log.signed_header(tip)?.header.time_ms;
        Ok(tip_ms.saturating_sub(window_ms(&self.reader.genesis)))
    }

    /// Waits until no peer has been building a snapshot for a time that differs between members.
    /// The turn passes on by member number, so that it reaches all even if one is always due.
    fn wait_for_turn(&self, has_just_built: bool) {
        let (me, began) = (self.cluster.me, Instant::now());
        let (mut last, mut quiet_since) = (if has_just_built { me } else { u16::MAX }, began);
        while began.elapsed() < TURN_WAIT_MAX && !self.health.stopping() {
            let now_ms = self.reader.clock.now().reading().monotonic_ms;
            let place = |member: u16| member.wrapping_sub(last).wrapping_sub(1);
            let rank =
                peers(&self.cluster.membership(), me).filter(|it| place(*it) < place(me)).count();
            if let Some(builder) = self.cluster.watchdog.lock().snapshot_builder(now_ms) {
                (last, quiet_since) = (builder, Instant::now());
            } else if quiet_since.elapsed() >= TURN_STEP * u32::try_from(rank).unwrap_or(0) {
                return;
            }
            self.health.sleep(TURN_STEP / 10);
        }
    }

    /// Builds the next snapshot if it is due, and returns whether it was.
    fn build_next(
        &self,
        backlog: &mut Backlog,
        has_just_built: bool,
    ) -> Result<bool, SnapshotError> {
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
        self.wait_for_turn(has_just_built);
        self.cluster.watchdog.lock().builds_snapshot = true;
        let built = compaction.build(backlog.height);
        self.cluster.watchdog.lock().builds_snapshot = false;
        let built = built?;
        store.log.renew_prefix(built.header_hashes());
        let oldest = store.snapshots.push(built);
        *backlog = Backlog::after(backlog.height);
        self.files.retain(|height| height >= oldest)?;
        Ok(true)
    }

    fn prune_index(&self) -> Result<(), ArchiveLedgerError> {
        let (store, health) = (&self.reader.store, self.health.clone());
        let below = store.log.first_available();
        Ok(prune_index(&store.index, &store.snapshots, below, move || health.stopping())?)
    }

    fn prune(&self) -> Result<(), ArchiveLedgerError> {
        let store = &self.reader.store;
        let (releasable @ 1.., Some(raft), Some(oldest)) = (
            self.history.census().releasable_below,
            self.cluster.raft(),
            store.snapshots.all().into_iter().next(),
        ) else {
            return Ok(());
        };
        if oldest.manifest.at.header.time_ms >= self.expired_before_ms()? {
            return Ok(());
        }
        let before_ms = self.reader.time_ms().saturating_sub(self.keep_ms);
        let limit = store.index.indexed_height().unwrap_or(0).min(oldest.height()).min(releasable);
        // The start of a segment, so Raft's log starts where the files do, also after a restart.
        let below = match self.cluster.is_witness {
            // A witness seldom flushes, and the snapshot holds all of its state.
            true => older_below(&store.log, limit, before_ms)?,
            false => archivable_below(&store.log, &self.files.data, limit, before_ms)?,
        };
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
        // Raft's purge point may be higher, if it has skipped a damaged entry.
        let purged_below = purged_below.min(below);
        if purged_below > first {
            store.snapshots.raise_first_held(purged_below);
            store.index.flush()?;
            let done = self.log.archive(purged_below, None, &|| !self.health.stopping())?;
            store.log.set_signed_genesis(&oldest.manifest.genesis);
            self.certificates.archive(done.below, None, &|| !self.health.stopping())?;
            tracing::info!(done.segments, done.bytes, done.below, "deleted the start of the log");
        }
        Ok(())
    }
}
