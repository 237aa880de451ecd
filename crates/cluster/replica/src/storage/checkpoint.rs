//! Checkpoints: a scheduler requests one partition at a time, the sequencer captures it between two
//! blocks, and the checkpointer writes it once that height is final.
//!
//! # Invariants
//! - A checkpoint only speeds up recovery, so dropping one or failing to write it is never fatal.

use crate::storage::witness;
use borsh::BorshSerialize;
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
use std::time::{Duration, Instant};

/// A token shared by checkpoints that were requested together. Its reference count tracks those not
/// yet on disk.
pub type InFlightToken = Arc<()>;

/// A partition's state at `height`. It is written once that height is final.
pub struct PartitionCheckpoint {
    /// The partition.
    pub partition: u16,
    /// The height of the last block that the content includes.
    pub height: u64,
    /// Transactions in all blocks up to `height`.
    pub transactions: u64,
    /// The rows.
    pub content: CheckpointContent,
    /// Base levels of the [`ACCOUNT_TABLES`] trees, which save recovery from rehashing those rows.
    /// The sealer fills them in.
    pub base_levels: Vec<BaseLevel>,
    /// Dropped once the checkpoint is written or abandoned.
    pub in_flight: InFlightToken,
}

impl PartitionCheckpoint {
    /// Captures the base levels from `trees`, which must be at this checkpoint's height.
    pub(crate) fn capture_base_levels(&mut self, trees: &StateTree) {
        let base_level = |table| trees.base_level(table, self.partition);
        self.base_levels = ACCOUNT_TABLES.into_iter().filter_map(base_level).collect();
    }

    /// Writes the checkpoint, and records in `bases` what later ones can build on. Its height must
    /// be final and, in a cluster, its certificate on disk. Returns whether it was written; a
    /// failure is logged and not fatal, because the log has everything.
    pub fn write(self, store: &CheckpointStore, bases: &CheckpointBases) -> bool {
        let Self { partition, height, transactions, content, base_levels, in_flight } = self;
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
                    .map(|()| bases.record(partition, changes, height))
            }
            CheckpointContent::Incremental(others, base) => write_rows(Some(base), None, &others),
            CheckpointContent::Witness(membership) => {
                let membership = (*membership).clone();
                let memory = witness::WitnessCheckpoint { transactions, membership };
                write(store, partition, height, None, |out| memory.serialize(out))
            }
        };

        if let Err(error) = &written {
            if error.source.kind() == io::ErrorKind::NotFound {
                bases.forget(partition);
            }
            tracing::warn!(%error, partition, "checkpoint not written");
        }
        drop(in_flight);
        written.is_ok()
    }
}

/// The content of a partition checkpoint.
pub enum CheckpointContent {
    /// The whole partition, and `State::account_changes` at that time.
    Full(PartitionSnapshot, u64),
    /// The rows that may have changed since the full checkpoint at the given height.
    Incremental(OtherRows, u64),
    /// A witness's entire state.
    Witness(Arc<Membership>),
}

/// The full checkpoints that incremental ones can build on: for each partition,
/// `State::account_changes` at the time, and the height.
#[derive(Default)]
pub struct CheckpointBases(Mutex<BTreeMap<u16, (u64, u64)>>);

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
/// full checkpoints: a damaged base would invalidate both retained checkpoints, and the node may
/// have pruned the blocks from which it could rebuild them.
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

/// The longest time between two calls of [`Scheduler::poll`].
const POLL_INTERVAL_MAX: Duration = Duration::from_millis(20);

/// The state of the replica that decides whether a checkpoint is due.
#[derive(Debug, Clone, Copy, Default)]
pub struct Load {
    /// The height of the newest final block.
    pub final_height: u64,
    /// The time taken to write the last checkpoint.
    pub last_write: Duration,
    /// Whether this replica is in catch-up.
    pub is_catching_up: bool,
    /// Whether another executor is catching up. It reads its blocks from this replica's disk, and
    /// the cluster is waiting for it.
    pub has_recovering_peer: bool,
}

/// Requests checkpoints round-robin, so that each partition gets one about once per interval, or
/// less often when they are slow to write.
pub struct Scheduler {
    /// The target time between two requests.
    pause: Duration,
    /// The partition whose turn is next, and when the last turn was.
    next: usize,
    last_turn: Instant,
    /// The final height at each partition's last request.
    requested_at: [u64; PARTITIONS],
}

impl Scheduler {
    /// Creates a scheduler with a target `interval` between two checkpoints of a partition.
    #[must_use]
    pub fn new(interval: Duration, now: Instant) -> Self {
        let pause = interval / narrow::<u32, _>(PARTITIONS, "there are 64 partitions");
        Self { pause, next: 0, last_turn: now, requested_at: [0; PARTITIONS] }
    }

    /// Returns the time to wait between two calls of [`Self::poll`].
    #[must_use]
    pub fn poll_interval(&self) -> Duration {
        self.pause.min(POLL_INTERVAL_MAX)
    }

    /// Returns the partition to checkpoint now, if any. A partition is skipped if no block has
    /// become final since its last checkpoint.
    pub fn poll(&mut self, now: Instant, load: Load) -> Option<u16> {
        let longest = self.pause * INTERVAL_FACTOR_MAX;
        let wait = match load {
            Load { is_catching_up: true, .. } => self.pause * INTERVAL_FACTOR_CATCH_UP,
            Load { has_recovering_peer: true, .. } => longest,
            _ => load.last_write.saturating_mul(CHECKPOINTS_SHARE).clamp(self.pause, longest),
        };
        if now.duration_since(self.last_turn) < wait {
            return None;
        }
        let partition = self.next;
        (self.next, self.last_turn) = ((partition + 1) % PARTITIONS, now);
        let requested_at = self.requested_at.get_mut(partition)?;
        (load.final_height > std::mem::replace(requested_at, load.final_height))
            .then(|| narrow(partition, "there are 64 partitions"))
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
#[must_use]
pub fn checkpointed_height(store: &CheckpointStore) -> u64 {
    // The newest checkpoint of a partition is listed last and overwrites the others.
    let newest: BTreeMap<u16, u64> = store.list().into_iter().collect();
    if newest.len() < PARTITIONS { 0 } else { newest.into_values().min().unwrap_or(0) }
}

#[cfg(test)]
mod tests {
    use super::*;

    const INTERVAL: Duration = Duration::from_millis(640);

    /// Polls once per millisecond for one interval, and returns the requested partitions.
    fn requests(scheduler: &mut Scheduler, now: &mut Instant, load: Load) -> Vec<u16> {
        let poll = |_| {
            *now += Duration::from_millis(1);
            scheduler.poll(*now, load)
        };
        (0..INTERVAL.as_millis()).filter_map(poll).collect()
    }

    #[test]
    fn each_partition_gets_one_checkpoint_per_interval_unless_the_ledger_is_idle() {
        let mut now = Instant::now();
        let mut scheduler = Scheduler::new(INTERVAL, now);
        for (final_height, count) in [(0, 0), (1, 64), (1, 0), (2, 64)] {
            let load = Load { final_height, ..Load::default() };
            assert_eq!(requests(&mut scheduler, &mut now, load), Vec::from_iter(0..count));
        }
    }

    #[test]
    fn slow_writes_and_catch_up_stretch_the_interval() {
        let load = Load { final_height: 1, ..Load::default() };
        for (load, count) in [
            (Load { last_write: Duration::from_millis(2), ..load }, 32),
            (Load { last_write: Duration::from_secs(60), ..load }, 6),
            (Load { has_recovering_peer: true, ..load }, 6),
            (Load { is_catching_up: true, ..load }, 0),
        ] {
            let mut now = Instant::now();
            assert_eq!(requests(&mut Scheduler::new(INTERVAL, now), &mut now, load).len(), count);
        }
    }
}
