//! The indexer: maintains the secondary index as a write-behind of the block log.
//!
//! # Invariants
//! - Blocks are indexed in order and without gaps, and only once they are final.
//! - Finality never waits for the index.
//! - A standalone node whose index turns out to be damaged is restarted, and builds a new one.

use crate::health::{Health, HealthMonitor};
use crate::metrics::{CpuMeter, Metrics, Stage};
use crate::persist::blocks::{BlockReader, HistoryError};
use crate::persist::index_keys;
use crate::persist::pacing::Pacing;
use crate::persist::reindex;
use crate::persist::snapshot::SnapshotError;
use crate::persist::snapshot::load::seed_index;
use crate::persist::store::BlockStore;
use crate::persist::terms::TermList;
use crate::priority::lower_priority;
use borsh::BorshDeserialize;
use crossbeam_channel::{Receiver, RecvTimeoutError, Sender};
use kanjo_limits::{ClientId, Memory, Permit, Quota};
use kanjo_replica::history::Absence;
use kanjo_store::index::{Index, IndexEntry};
use kanjo_store::log::ReadError;
use kanjo_types::Operation;
use kanjo_types::journal::{Posting, PostingKind};
use kanjo_types::stored::{Entry, Row};
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The limits of the indexer's queue. The second is lower in a process with little memory.
const QUEUE_BLOCKS_MAX: usize = 1_024;
const QUEUE_BYTES_MAX: usize = 64 << 20;

/// The index entries of a final block.
pub struct IndexJob {
    height: u64,
    index_items: Vec<IndexEntry>,
    _memory: Permit,
}

/// The sending end of the indexer's queue.
pub struct IndexQueue {
    jobs: Sender<IndexJob>,
    memory: Quota,
}

impl IndexQueue {
    /// Creates the queue, and its receiving end for [`Indexer::run`].
    #[must_use]
    pub fn new() -> (Self, Receiver<IndexJob>) {
        let bytes_max = Memory::of_process().scale(QUEUE_BYTES_MAX);
        let (jobs, receiver) = crossbeam_channel::bounded(QUEUE_BLOCKS_MAX);
        (Self { jobs, memory: Quota::of_count(bytes_max, bytes_max) }, receiver)
    }

    /// Adds the entries of a final block, unless the queue is full. The indexer then reads the
    /// block from the log, so finality never waits for it.
    pub fn offer(&self, height: u64, index_items: Vec<IndexEntry>) {
        let bytes = index_items.capacity() * size_of::<IndexEntry>();
        if let Ok(_memory) = self.memory.acquire(&ClientId::Peer("index".into()), bytes) {
            let _ = self.jobs.try_send(IndexJob { height, index_items, _memory });
        }
    }
}

/// Returns the index entries of a block.
pub(crate) fn index_entries(entries: &[Entry], genesis_rows: &[Row]) -> Vec<IndexEntry> {
    let mut index_items = Vec::with_capacity(entries.len());
    add_index_entries(entries, &mut index_items);
    add_row_index_entries(genesis_rows, 0, &mut index_items);
    let mut terms = TermList::default();
    genesis_rows.iter().for_each(|row| terms.add_row(row, true));
    terms.drain_into(0, &mut index_items);
    index_items
}

/// Returns the entries that an index needs for the rows that the lost block at a height created.
pub(crate) type LostRows<'a> =
    dyn Fn(&Index, u64) -> Result<Vec<IndexEntry>, SnapshotError> + Send + 'a;

/// Reads a block and records it in `index`. One that is lost leaves a gap, so that lookups answer
/// `dropped` instead of reporting that its transactions do not exist.
pub(super) fn index_block(
    log: &BlockReader,
    index: &Index,
    height: u64,
    lost_rows: &LostRows<'_>,
) -> Result<(), SnapshotError> {
    let entries = match log.read(height) {
        Err(HistoryError::Absent(_, Absence::Lost)) => {
            [lost_rows(index, height)?, vec![index_keys::gap_entry()]].concat()
        }
        block => block.map(|block| index_entries(&block.entries, &block.genesis_rows))?,
    };
    Ok(index.record(height, &entries)?)
}

/// Returns whether the sealer must leave a transaction to the indexer. Anyone can send a failing
/// transaction that is slow to decode, and the indexer delays no payment.
pub fn is_slow_to_index(entry: &Entry) -> bool {
    !entry.result.is_ok() && entry.raw.len() > 4 << 10
}

/// Appends the index entries of `entries`, and returns the number of their payments. Unlike
/// [`Entry::postings`], it allocates nothing for a transfer but its reference, because the sealer
/// runs it.
pub fn add_index_entries<'a>(
    entries: impl IntoIterator<Item = &'a Entry>,
    index_items: &mut Vec<IndexEntry>,
) -> u64 {
    let (mut payments, mut terms) = (0, TermList::default());
    for entry @ Entry { record, rows, .. } in entries {
        let (has_failed, mut top_ups) = (!entry.result.is_ok(), Vec::new());
        let mut add_posting = |operation, kind: PostingKind, reference: &str| {
            payments += u64::from(kind.is_payment());
            index_items.extend(index_keys::reference_entry(reference, record.position, operation));
        };
        if has_failed || rows.iter().any(|row| row.state().is_some()) {
            let legs = entry.stored_postings.iter().filter(|it| it.has_two_legs());
            let crossed: BTreeSet<_> = legs.map(|it| it.operation).collect();
            for (index, operation) in (0..).zip(operations(&entry.raw)) {
                terms.add_operation(&operation, has_failed);
                if has_failed {
                    top_ups.extend(index_keys::failed_top_up_entry(entry, &operation));
                }
                if let Operation::Transfer { reference, .. } = &operation
                    && !has_failed
                    && !crossed.contains(&index)
                {
                    add_posting(index, PostingKind::Payment, reference);
                }
                let carried = operation.as_carried().filter(|_| !has_failed);
                add_postings(carried.map_or(&[], |it| &it.postings), &mut add_posting);
            }
            add_postings(&entry.stored_postings, &mut add_posting);
        }
        index_items.append(&mut top_ups);
        terms.add_entry(entry);
        terms.drain_into(record.position, index_items);
        index_items.push(IndexEntry::Transaction { id: record.id.0.0, position: record.position });
        add_row_index_entries(rows, record.position, index_items);
        index_keys::failure_items(entry, index_items);
        let states = rows.iter().filter_map(Row::state);
        index_items.extend(states.filter_map(|it| index_keys::state_version_entry(it, record)));
    }
    payments
}

/// Calls `add` with the operation, kind and reference of each. The legs between banks count once.
fn add_postings(postings: &[Posting], add: &mut impl FnMut(u32, PostingKind, &str)) {
    let counted = postings.iter().filter(|it| it.to.other_token().is_none());
    counted.for_each(|it| add(it.operation, it.kind, &it.reference));
}

/// Decodes the operations of a transaction, one at a time.
fn operations(mut raw: &[u8]) -> impl Iterator<Item = Operation> {
    let count = index_keys::BodyHead::deserialize(&mut raw).map_or(0, |head| head.5);
    (0..count).map_while(move |_| BorshDeserialize::deserialize(&mut raw).ok())
}

fn add_row_index_entries(rows: &[Row], position: u32, index_items: &mut Vec<IndexEntry>) {
    index_keys::schedule_id_items(rows, position, index_items);
    for (number, row) in (0u32..).zip(rows) {
        index_keys::index_items(&row.record, position, number, index_items);
        if let Some(retired) = &row.retired
            && let Some((table, _)) = row.record.table_and_key()
        {
            let (key, at) = (retired.key.0.0, (retired.at.height, retired.at.position));
            index_items.push(IndexEntry::Retired { table: table as u8, key, at });
        }
    }
}

/// Waits up to `pause` for the next block on `blocks`. Also returns a height below which no block
/// will arrive on the channel; the caller reads missing ones from the log.
pub(crate) fn next_block<T>(
    store: &BlockStore,
    blocks: &Receiver<T>,
    pause: Duration,
    height: impl Fn(&T) -> u64,
) -> (Result<T, RecvTimeoutError>, u64) {
    let final_height = || (store.tip().height + 1).min(store.log.durable_to());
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

/// The indexer thread.
#[expect(missing_docs, reason = "names and types describe the rest")]
pub struct Indexer {
    pub is_witness: bool,
    /// The data directory of a standalone node. A member replaces a damaged index by itself,
    /// because it must first hand over its leadership.
    pub standalone_dir: Option<PathBuf>,
    pub lost_rows: Box<LostRows<'static>>,
    pub store: Arc<BlockStore>,
    pub pacing: Arc<dyn Pacing>,
    pub health: HealthMonitor,
    pub metrics: Arc<Metrics>,
}

impl Indexer {
    /// Sleeps during catch-up, in proportion to the work done since `since`.
    fn throttle_during_catch_up(&self, since: Instant) {
        let until = Instant::now() + since.elapsed() * (INDEX_SHARE_CATCH_UP - 1);
        while Instant::now() < until && self.pacing.is_catching_up() && !self.health.stopping() {
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    /// Indexes final blocks as they arrive. Blocks missing at startup, or dropped because the queue
    /// was full, are read from the log, so payments never wait for the index.
    pub fn run(&self, blocks: &Receiver<IndexJob>) {
        lower_priority();
        let cpu = self.metrics.thread(Stage::Background);
        let mut failures = 0;
        while let Err(reason) = self.index_all(blocks, &cpu) {
            tracing::error!(%reason, "indexing is stalled; lookups by id may miss recent transactions");
            if self.health.stopping() {
                return;
            }
            let is_waiting = self.health.current() == Health::StorageFull
                || matches!(reason, SnapshotError::History(HistoryError::Absent(..)));
            failures = if is_waiting { 0 } else { failures + 1 };
            if failures > INDEX_FAILURES_MAX {
                return self.health.fail(format!("indexing failed: {reason}"));
            }
            std::thread::sleep(INDEX_RETRY);
        }
    }

    fn index_from_log(&self, height: u64) -> Result<(), SnapshotError> {
        if self.is_witness {
            // A witness serves blocks by height only, so its index records just the progress.
            return Ok(self.store.index.record(height, &[])?);
        }
        index_block(&self.store.log, &self.store.index, height, &self.lost_rows)
    }

    fn index_all(&self, blocks: &Receiver<IndexJob>, cpu: &CpuMeter) -> Result<(), SnapshotError> {
        let (store, first) = (&self.store, self.store.snapshots.first_held());
        match seed_index(store, &store.index, first, self.is_witness, &|| self.health.stopping()) {
            Err(SnapshotError::Stopping) => return Ok(()),
            seeded => seeded?,
        }
        let mut next = self.store.index.next_height().unwrap_or(0);
        loop {
            if let Some(dir) = self.standalone_dir.as_ref().filter(|_| store.index.is_damaged()) {
                reindex::mark_damaged(dir)?;
                self.health.request_restart("the index is damaged");
                return Ok(());
            }
            let (received, ready) =
                next_block(&self.store, blocks, INDEX_POLL, |block| block.height);
            let is_closed = matches!(received, Err(RecvTimeoutError::Disconnected));
            while next < ready && !self.health.stopping() {
                let since = Instant::now();
                match self.index_from_log(next) {
                    Err(SnapshotError::History(
                        error @ (HistoryError::Absent(..)
                        | HistoryError::Missing(_)
                        | HistoryError::Read(ReadError::ArchiveUnavailable { .. })),
                    )) => {
                        tracing::error!(%error, "indexing is stalled until a block is available");
                        std::thread::sleep(INDEX_RETRY);
                        continue;
                    }
                    indexed => indexed?,
                }
                next += 1;
                cpu.lap();
                self.throttle_during_catch_up(since);
            }
            if let Ok(block) = received
                && block.height == next
            {
                let since = Instant::now();
                self.store.index.record(next, &block.index_items)?;
                next += 1;
                self.throttle_during_catch_up(since);
            }
            cpu.lap();
            if is_closed && self.health.is_rolling_back() {
                // The index stays open across a rollback and keeps its buffered entries.
                return Ok(());
            }
            if is_closed {
                return Ok(self.store.index.flush()?);
            }
        }
    }
}
