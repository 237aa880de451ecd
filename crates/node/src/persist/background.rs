//! Write-behind workers: the indexer, and the checkpointer that writes one partition at a time.

use crate::cluster::commit::witness;
use crate::metrics::{CpuMeter, Stage};
use crate::persist::index_keys;
use crate::priority::lower_priority;
use crate::query::history::{self, HistoryError};
use crate::shared::{Health, Shared, ToSequencer};
use borsh::BorshSerialize;
use crossbeam_channel::{Receiver, RecvTimeoutError, Sender};
use kanjo_ledger::{ACCOUNT_TABLES, AccountRows, Ledger, OtherRows, PartitionSnapshot};
use kanjo_proof::{BaseLevel, StateTree};
use kanjo_store::checkpoint::{CheckpointError, CheckpointStore};
use kanjo_store::index::IndexEntry;
use kanjo_store::log::ReadError;
use kanjo_types::membership::Membership;
use kanjo_types::record::PARTITIONS;
use kanjo_types::stored::{Entry, Row};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io::{self, BufWriter, Write};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

/// The index entries of a final block.
pub(crate) struct IndexJob {
    pub height: u64,
    pub index_items: Vec<IndexEntry>,
}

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

/// Captures a partition for a checkpoint. A single-node ledger uses only full checkpoints: it may
/// have pruned old blocks, so one damaged checkpoint must not invalidate two others.
pub(crate) fn capture(
    shared: &Shared,
    ledger: &Ledger,
    partition: u16,
    height: u64,
) -> CheckpointContent {
    match &shared.cluster {
        Some(_) => shared.bases.capture(ledger, partition, height),
        None => CheckpointContent::Full(ledger.snapshot(partition), 0),
    }
}

/// Returns the index entries of a block.
pub(crate) fn index_entries(entries: &[Entry], genesis_rows: &[Row]) -> Vec<IndexEntry> {
    let mut index_items = Vec::with_capacity(entries.len());
    add_index_entries(entries, &mut index_items);
    add_row_index_entries(genesis_rows, 0, &mut index_items);
    index_items
}

/// Appends the index entries of `entries`.
pub(crate) fn add_index_entries(entries: &[Entry], index_items: &mut Vec<IndexEntry>) {
    for Entry { record, rows, .. } in entries {
        index_items.push(IndexEntry::Transaction { id: record.id.0.0, position: record.position });
        add_row_index_entries(rows, record.position, index_items);
    }
}

fn add_row_index_entries(rows: &[Row], position: u32, index_items: &mut Vec<IndexEntry>) {
    for (number, row) in (0u32..).zip(rows) {
        index_keys::index_items(&row.record, position, number, index_items);
    }
}

/// Waits up to `pause` for the next block on `blocks`. Also returns a height below which no block
/// will arrive on the channel; the caller reads missing ones from the log.
pub(crate) fn next_block<T>(
    shared: &Shared,
    blocks: &Receiver<T>,
    pause: Duration,
    height: impl Fn(&T) -> u64,
) -> (Result<T, RecvTimeoutError>, u64) {
    let final_height = || (shared.tip().height + 1).min(shared.log.next_height());
    let before = final_height();
    let received = blocks.recv_timeout(pause);
    let ready = match &received {
        Ok(block) => height(block),
        // A block that just became final is about to arrive, which is much cheaper than reading it
        // from the log.
        Err(RecvTimeoutError::Timeout) => before,
        Err(RecvTimeoutError::Disconnected) => final_height(),
    };
    (received, ready)
}

/// Time that the indexer waits for a block before it checks the log.
const INDEX_POLL: Duration = Duration::from_millis(100);

/// Delay before retrying a failed index write, for example on a full disk.
const INDEX_RETRY: Duration = Duration::from_secs(1);
/// Number of failures, other than on a full disk, after which the node stops. A lagging index would
/// report existing transactions as unknown; a restart repairs it from the log.
const INDEX_FAILURES_MAX: u32 = 30;

/// During catch-up the indexer runs for 1/N of the time, so that the node votes again sooner. It
/// never pauses completely, because a cluster without a quorum could then stall it indefinitely.
const INDEX_SHARE_CATCH_UP: u32 = 100;

/// Sleeps during catch-up, in proportion to the work done since `since`.
fn throttle_during_catch_up(shared: &Shared, since: Instant) {
    let until = Instant::now() + since.elapsed() * (INDEX_SHARE_CATCH_UP - 1);
    while Instant::now() < until && shared.is_catching_up() && !shared.stopping() {
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// Indexes final blocks as they arrive. Blocks missing at startup, or dropped because the queue was
/// full, are read from the log, so payments never wait for the index.
pub(crate) fn run_indexer(shared: &Shared, blocks: &Receiver<IndexJob>) {
    lower_priority();
    let cpu = shared.metrics.thread(Stage::Background);
    let mut failures = 0;
    while let Err(reason) = index_all(shared, blocks, &cpu) {
        tracing::error!(%reason, "indexing is stalled; lookups by id may miss recent transactions");
        if shared.stopping() {
            return;
        }
        failures = if shared.health() == Health::StorageFull { 0 } else { failures + 1 };
        if failures > INDEX_FAILURES_MAX {
            return shared.fail(format!("indexing failed: {reason}"));
        }
        std::thread::sleep(INDEX_RETRY);
    }
}

/// Reads the block at `height` from the log and returns its index entries.
fn index_entries_at(shared: &Shared, height: u64) -> Result<Vec<IndexEntry>, HistoryError> {
    if shared.is_witness() {
        // A witness serves blocks by height only, so its index records just the progress.
        return Ok(Vec::new());
    }
    let block = history::read_block(shared, height)?;
    Ok(index_entries(&block.entries, &block.genesis_rows))
}

fn index_all(shared: &Shared, blocks: &Receiver<IndexJob>, cpu: &CpuMeter) -> Result<(), String> {
    let mut next = shared.index.next_height().unwrap_or(0);
    loop {
        let (received, ready) = next_block(shared, blocks, INDEX_POLL, |block| block.height);
        let is_closed = matches!(received, Err(RecvTimeoutError::Disconnected));
        while next < ready && !shared.stopping() {
            let since = Instant::now();
            let index_items = match index_entries_at(shared, next) {
                Ok(index_items) => index_items,
                // The block was pruned, so there is nothing to look up.
                Err(HistoryError::Read(ReadError::Dropped { .. })) => Vec::new(),
                Err(error @ HistoryError::Read(ReadError::ArchiveUnavailable { .. })) => {
                    tracing::error!(%error, "indexing is stalled until the archive is available");
                    std::thread::sleep(INDEX_RETRY);
                    continue;
                }
                Err(error) => return Err(error.to_string()),
            };
            shared.index.record(next, &index_items).map_err(|error| error.to_string())?;
            next += 1;
            cpu.lap();
            throttle_during_catch_up(shared, since);
        }
        if let Ok(block) = received
            && block.height == next
        {
            let since = Instant::now();
            shared.index.record(next, &block.index_items).map_err(|error| error.to_string())?;
            next += 1;
            throttle_during_catch_up(shared, since);
        }
        cpu.lap();
        if is_closed && shared.is_rolling_back() {
            // The index stays open across a rollback and keeps its buffered entries.
            return Ok(());
        }
        if is_closed {
            return shared.index.flush().map_err(|error| error.to_string());
        }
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

/// Requests checkpoints round-robin, so that each partition gets one about once per configured
/// interval, or less often when they are slow to write.
pub(crate) fn run_checkpoint_scheduler(shared: &Shared, sequencer: &Sender<ToSequencer>) {
    let interval = Duration::from_secs(shared.config.checkpoint_interval_s.max(1));
    let pause = interval / u32::try_from(PARTITIONS).unwrap_or(64);
    let mut checkpointed_at = [0u64; PARTITIONS];
    loop {
        for (partition, checkpointed_at) in (0u16..).zip(&mut checkpointed_at) {
            let requested_at = Instant::now();
            // A recovering replica reads its blocks from this node, and the cluster is waiting for
            // it.
            let is_needed = shared.cluster.as_ref().is_some_and(|it| it.has_recovering_peer());
            let min_wait = if is_needed { pause * INTERVAL_FACTOR_MAX } else { pause };
            let is_early = || {
                let last = Duration::from_micros(shared.checkpoint_us.load(Ordering::Relaxed));
                let wait = last.saturating_mul(CHECKPOINTS_SHARE);
                let wait = match shared.is_catching_up() {
                    true => pause * INTERVAL_FACTOR_CATCH_UP,
                    false => wait.clamp(min_wait, pause * INTERVAL_FACTOR_MAX),
                };
                requested_at.elapsed() < wait
            };
            while is_early() {
                if shared.stopping() {
                    return;
                }
                std::thread::sleep(pause.min(Duration::from_millis(20)));
            }
            let height = shared.tip().height;
            if height > *checkpointed_at {
                if sequencer
                    .send(ToSequencer::Checkpoint(partition, InFlightToken::default()))
                    .is_err()
                {
                    return;
                }
                *checkpointed_at = height;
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

/// Writes checkpoints as they arrive, until the channel is closed.
pub(crate) fn run_checkpointer(
    shared: &Shared,
    store: &CheckpointStore,
    checkpoints: &Receiver<PartitionCheckpoint>,
) {
    let cpu = shared.metrics.thread(Stage::Background);
    let note = || shared.metrics.checkpointed.store(checkpointed_height(store), Ordering::Relaxed);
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
                    .map(|()| shared.bases.record(partition, changes, height))
            }
            CheckpointContent::Incremental(others, base) => write_rows(Some(base), None, &others),
            CheckpointContent::Witness(membership) => {
                let membership = (*membership).clone();
                let memory = witness::WitnessCheckpoint { transactions, membership };
                write(store, partition, height, None, |out| memory.serialize(out))
            }
        };
        if let Err(error) = written {
            if error.source.kind() == io::ErrorKind::NotFound {
                shared.bases.forget(partition);
            }
            // Not fatal: the log has everything, and recovery only takes longer.
            tracing::warn!(%error, partition, "checkpoint not written");
        }
        drop(in_flight);
        let took = u64::try_from(start.elapsed().as_micros()).unwrap_or(u64::MAX);
        shared.checkpoint_us.store(took, Ordering::Relaxed);
        note();
        cpu.lap();
    }
}
