//! Checkpoints: a scheduler requests one partition at a time, the sequencer captures it between two
//! blocks, and the checkpointer writes it once that height is final.
//!
//! # Invariants
//! - A checkpoint only speeds up recovery, so dropping one or failing to write it is never fatal.

use crate::health::HealthMonitor;
use crate::metrics::{Metrics, Stage};
use crate::persist::pacing::Pacing;
use crate::persist::store::BlockStore;
use crate::persist::witness;
use borsh::BorshSerialize;
use crossbeam_channel::Receiver;
use kanjo_ledger::{ACCOUNT_TABLES, AccountRows, Ledger, OtherRows, PartitionSnapshot};
use kanjo_proof::{BaseLevel, StateTree};
use kanjo_store::checkpoint::{CheckpointError, CheckpointStore};
use kanjo_types::invariant::narrow;
use kanjo_types::membership::Membership;
use kanjo_types::record::PARTITIONS;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io::{self, BufWriter, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// A token shared by checkpoints that were requested together. Its reference count tracks those not
/// yet on disk.
pub(crate) type InFlightToken = Arc<()>;

/// A partition's state at `height`. It is written once that height is final.
pub(crate) struct PartitionCheckpoint {
    pub partition: u16,
    pub height: u64,
    /// Transactions in all blocks up to `height`.
    pub transactions: u64,
    pub content: CheckpointContent,
    /// Base levels of the [`ACCOUNT_TABLES`] trees, which save recovery from rehashing those rows.
    /// The sealer fills them in.
    pub base_levels: Vec<BaseLevel>,
    pub in_flight: InFlightToken,
}

impl PartitionCheckpoint {
    /// Captures the base levels from `trees`, which must be at this checkpoint's height.
    pub(crate) fn capture_base_levels(&mut self, trees: &StateTree) {
        let base_level = |table| trees.base_level(table, self.partition);
        self.base_levels = ACCOUNT_TABLES.into_iter().filter_map(base_level).collect();
    }
}

/// The content of a partition checkpoint.
pub(crate) enum CheckpointContent {
    /// The whole partition, and [`Ledger::account_changes`] at that time.
    Full(PartitionSnapshot, u64),
    /// The rows that may have changed since the full checkpoint at the given height.
    Incremental(OtherRows, u64),
    /// A witness's entire state.
    Witness(Arc<Membership>),
}

/// The full checkpoints that incremental ones can build on: for each partition,
/// [`Ledger::account_changes`] at the time, and the height.
#[derive(Default)]
pub(crate) struct CheckpointBases(Mutex<BTreeMap<u16, (u64, u64)>>);

impl CheckpointBases {
    /// Records a full checkpoint that was just written or loaded.
    pub(crate) fn record(&self, partition: u16, changes: u64, height: u64) {
        self.0.lock().insert(partition, (changes, height));
    }

    /// Marks a partition's full checkpoint as unusable as a base.
    fn forget(&self, partition: u16) {
        self.0.lock().remove(&partition);
    }

    /// Captures a partition: incrementally if its users and wallets are unchanged since the base,
    /// otherwise in full.
    fn capture(&self, ledger: &Ledger, partition: u16, height: u64) -> CheckpointContent {
        let changes = ledger.account_changes(partition);
        match self.0.lock().get(&partition) {
            Some((base_changes, base_height))
                if *base_changes == changes && *base_height < height =>
            {
                CheckpointContent::Incremental(ledger.other_rows(partition), *base_height)
            }
            _ => CheckpointContent::Full(ledger.snapshot(partition), changes),
        }
    }
}

/// Captures a partition for a checkpoint. A single-node ledger passes no `bases` and so uses only
/// full checkpoints: it may have pruned old blocks, so one damaged checkpoint must not invalidate
/// two others.
pub(crate) fn capture(
    bases: Option<&CheckpointBases>,
    ledger: &Ledger,
    partition: u16,
    height: u64,
) -> CheckpointContent {
    match bases {
        Some(bases) => bases.capture(ledger, partition, height),
        None => CheckpointContent::Full(ledger.snapshot(partition), 0),
    }
}

/// Checkpointing may take 1/N of the time. With ten million accounts, checkpointing all of them
/// every minute took a seventh of a node's work.
const CHECKPOINTS_SHARE: u32 = 10;
/// Maximum factor by which the configured interval is stretched, however slow the disk is: recovery
/// reads the log from the oldest checkpoint on.
const INTERVAL_FACTOR_MAX: u32 = 10;
/// Factor by which the interval is stretched during catch-up, so that the node votes again sooner.
const INTERVAL_FACTOR_CATCH_UP: u32 = 100;

/// The thread that decides when partitions are checkpointed.
pub(crate) struct CheckpointScheduler {
    /// The target interval between two checkpoints of a partition.
    pub interval: Duration,
    /// See [`Checkpointer::last_write_us`].
    pub last_write_us: Arc<AtomicU64>,
    pub store: Arc<BlockStore>,
    pub pacing: Arc<dyn Pacing>,
    pub health: HealthMonitor,
}

impl CheckpointScheduler {
    /// Requests checkpoints round-robin, so that each partition gets one about once per configured
    /// interval, or less often when they are slow to write.
    /// Runs until the node stops or `request` returns `false`.
    pub(crate) fn run(self, request: impl Fn(u16) -> bool) {
        let pause = self.interval / narrow::<u32, _>(PARTITIONS, "there are 64 partitions");
        let mut checkpointed_at = [0u64; PARTITIONS];
        loop {
            for (partition, checkpointed_at) in (0u16..).zip(&mut checkpointed_at) {
                let requested_at = Instant::now();
                // A recovering replica reads its blocks from this node, and the cluster is waiting
                // for it.
                let is_needed = self.pacing.has_recovering_peer();
                let min_wait = if is_needed { pause * INTERVAL_FACTOR_MAX } else { pause };
                let is_early = || {
                    let last = Duration::from_micros(self.last_write_us.load(Ordering::Relaxed));
                    let wait = last.saturating_mul(CHECKPOINTS_SHARE);
                    let wait = match self.pacing.is_catching_up() {
                        true => pause * INTERVAL_FACTOR_CATCH_UP,
                        false => wait.clamp(min_wait, pause * INTERVAL_FACTOR_MAX),
                    };
                    requested_at.elapsed() < wait
                };
                while is_early() {
                    if self.health.stopping() {
                        return;
                    }
                    std::thread::sleep(pause.min(Duration::from_millis(20)));
                }
                let height = self.store.tip().height;
                if height > *checkpointed_at {
                    if !request(partition) {
                        return;
                    }
                    *checkpointed_at = height;
                }
            }
        }
    }
}

/// Streams a checkpoint to disk while encoding it, so that its bytes are never all in memory.
fn write(
    store: &CheckpointStore,
    partition: u16,
    height: u64,
    base: Option<u64>,
    payload: impl Fn(&mut BufWriter<&mut dyn Write>) -> io::Result<()>,
) -> Result<(), CheckpointError> {
    store.write(partition, height, base, &mut |out| {
        let mut out = BufWriter::with_capacity(64 << 10, out);
        payload(&mut out)?;
        out.flush()
    })
}

/// Returns the height up to which checkpoints cover every partition; 0 if a partition has none.
fn checkpointed_height(store: &CheckpointStore) -> u64 {
    // The newest checkpoint of a partition is listed last and overwrites the others.
    let newest: BTreeMap<u16, u64> = store.list().into_iter().collect();
    if newest.len() < PARTITIONS { 0 } else { newest.into_values().min().unwrap_or(0) }
}

/// The thread that writes checkpoints.
pub(crate) struct Checkpointer {
    pub store: Arc<CheckpointStore>,
    pub bases: Arc<CheckpointBases>,
    /// The time taken to write the last checkpoint, in microseconds.
    pub last_write_us: Arc<AtomicU64>,
    pub metrics: Arc<Metrics>,
}

impl Checkpointer {
    /// Writes checkpoints as they arrive, until the channel is closed.
    pub(crate) fn run(self, checkpoints: &Receiver<PartitionCheckpoint>) {
        let store = &self.store;
        let cpu = self.metrics.thread(Stage::Background);
        let note =
            || self.metrics.checkpointed.store(checkpointed_height(store), Ordering::Relaxed);
        note();
        while let Ok(capture) = checkpoints.recv() {
            let start = Instant::now();
            let PartitionCheckpoint {
                partition,
                height,
                transactions,
                content,
                base_levels,
                in_flight,
            } = capture;
            // An incremental checkpoint omits users and wallets.
            let write_rows = |base, accounts: Option<&AccountRows>, others: &OtherRows| {
                write(store, partition, height, base, |out| {
                    transactions.serialize(out)?;
                    accounts.map_or(Ok(()), |accounts| accounts.write(out))?;
                    others.write(out)?;
                    base_levels.serialize(out)
                })
            };
            let written = match content {
                CheckpointContent::Full(PartitionSnapshot { accounts, others }, changes) => {
                    write_rows(None, Some(&accounts), &others)
                        .map(|()| self.bases.record(partition, changes, height))
                }
                CheckpointContent::Incremental(others, base) => {
                    write_rows(Some(base), None, &others)
                }
                CheckpointContent::Witness(membership) => {
                    let membership = (*membership).clone();
                    let memory = witness::WitnessCheckpoint { transactions, membership };
                    write(store, partition, height, None, |out| memory.serialize(out))
                }
            };
            if let Err(error) = written {
                if error.source.kind() == io::ErrorKind::NotFound {
                    self.bases.forget(partition);
                }
                // Not fatal: the log has everything, and recovery only takes longer.
                tracing::warn!(%error, partition, "checkpoint not written");
            }
            drop(in_flight);
            let took = u64::try_from(start.elapsed().as_micros()).unwrap_or(u64::MAX);
            self.last_write_us.store(took, Ordering::Relaxed);
            note();
            cpu.lap();
        }
    }
}
