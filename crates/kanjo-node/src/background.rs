//! Behind the log: the index, and checkpoints of one partition after the other.

use crate::cluster::witness;
use crate::history::{self, HistoryError};
use crate::metrics::{Stage, ThreadClock};
use crate::priority::come_after_others;
use crate::shared::{Health, Shared, ToSequencer};
use crate::subjects;
use borsh::BorshSerialize;
use crossbeam_channel::{Receiver, RecvTimeoutError, Sender};
use kanjo_ledger::{ACCOUNT_TABLES, AccountRows, Ledger, OtherRows, PartitionSnapshot};
use kanjo_proof::{Floor, StateTree};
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

/// What the index notes of a final block.
pub(crate) struct ToIndex {
    pub height: u64,
    pub facts: Vec<IndexEntry>,
}

/// Shared by copies that are asked for together: as many hold it as are not on the disk yet.
pub(crate) type UnderWay = Arc<()>;

/// A partition as it was at `height`; released when that height is final.
pub(crate) struct PartitionCopy {
    pub partition: u16,
    pub height: u64,
    /// Transactions in all blocks up to `height`.
    pub transactions: u64,
    pub content: Copied,
    /// Of the trees of [`ACCOUNT_TABLES`]: what spares a start hashing them anew. The sealer has
    /// them.
    pub floors: Vec<Floor>,
    pub under_way: UnderWay,
}

impl PartitionCopy {
    /// Notes what the trees hold when they are as high as this copy.
    pub(crate) fn note_trees(&mut self, trees: &StateTree) {
        let floor = |table| trees.floor(table, self.partition);
        self.floors = ACCOUNT_TABLES.into_iter().filter_map(floor).collect();
    }
}

/// What is copied.
pub(crate) enum Copied {
    /// The state of a partition, and [`Ledger::account_changes`] then.
    State(PartitionSnapshot, u64),
    /// What may have changed since the whole checkpoint of this height.
    Newer(OtherRows, u64),
    /// All that a witness knows.
    Members(Arc<Membership>),
}

/// Whole checkpoints whose users and wallets may be as they were, by partition: what
/// [`Ledger::account_changes`] was, and the height.
#[derive(Default)]
pub(crate) struct Bases(Mutex<BTreeMap<u16, (u64, u64)>>);

impl Bases {
    /// After a checkpoint was written, or found to hold what the ledger holds.
    pub(crate) fn note(&self, partition: u16, changes: u64, height: u64) {
        self.0.lock().insert(partition, (changes, height));
    }

    /// The whole checkpoint of a partition can't be built on.
    fn forget(&self, partition: u16) {
        self.0.lock().remove(&partition);
    }

    /// Copies a partition: all of it, unless its users and wallets are in a checkpoint.
    fn copy(&self, ledger: &Ledger, partition: u16, height: u64) -> Copied {
        let changes = ledger.account_changes(partition);
        match self.0.lock().get(&partition) {
            Some((then, whole)) if *then == changes && *whole < height => {
                Copied::Newer(ledger.other_rows(partition), *whole)
            }
            _ => Copied::State(ledger.snapshot(partition), changes),
        }
    }
}

/// Copies a partition for a checkpoint. A ledger of one node has whole ones: it may have dropped
/// old blocks, and then a damaged checkpoint must not take two others with it.
pub(crate) fn copy(shared: &Shared, ledger: &Ledger, partition: u16, height: u64) -> Copied {
    match &shared.cluster {
        Some(_) => shared.bases.copy(ledger, partition, height),
        None => Copied::State(ledger.snapshot(partition), 0),
    }
}

/// Facts of a block for the index.
pub(crate) fn index_entries(entries: &[Entry], genesis_rows: &[Row]) -> Vec<IndexEntry> {
    let mut facts = Vec::with_capacity(entries.len());
    add_facts(entries, &mut facts);
    add_facts_of_rows(genesis_rows, 0, &mut facts);
    facts
}

/// Appends those of some entries.
pub(crate) fn add_facts(entries: &[Entry], facts: &mut Vec<IndexEntry>) {
    for Entry { record, rows, .. } in entries {
        facts.push(IndexEntry::Transaction { id: record.id.0.0, position: record.position });
        add_facts_of_rows(rows, record.position, facts);
    }
}

fn add_facts_of_rows(rows: &[Row], position: u32, facts: &mut Vec<IndexEntry>) {
    for (number, row) in (0u32..).zip(rows) {
        subjects::facts(&row.record, position, number, facts);
    }
}

/// Waits for the next block that is handed over. With it comes the height below which none will be:
/// what is missing there is to be read from the log.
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
        // What became final just now is on its way, and takes far longer from the log.
        Err(RecvTimeoutError::Timeout) => before,
        Err(RecvTimeoutError::Disconnected) => final_height(),
    };
    (received, ready)
}

/// How long the indexer waits for a block before it looks at the log by itself.
const INDEX_PAUSE: Duration = Duration::from_millis(100);

/// After a failed write, as on a full disk, the index is tried again after so long.
const INDEX_RETRY: Duration = Duration::from_secs(1);
/// Failures while the disk has room. An index that stays behind would say of transactions that they
/// don't exist; after a restart it is made good from the log.
const INDEX_FAILURES_MAX: u32 = 30;

/// Of the time, the index takes one part in so many while this node is far behind the cluster: the
/// sooner it votes again, the better. It never rests for good, or it would for as long as a cluster
/// without a quorum can't make blocks final.
const INDEX_SHARE_BEHIND: u32 = 100;

/// Gives way to catching up, if there is much of it, after work that began at `since`.
fn give_way(shared: &Shared, since: Instant) {
    let until = Instant::now() + since.elapsed() * (INDEX_SHARE_BEHIND - 1);
    while Instant::now() < until && shared.is_far_behind() && !shared.stopping() {
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// Indexes final blocks as they come. What the index lacks at the start, and what the writer had no
/// room to hand over, is read from the log: payments never wait for the index.
pub(crate) fn run_indexer(shared: &Shared, blocks: &Receiver<ToIndex>) {
    come_after_others();
    let cpu = shared.metrics.thread(Stage::Background);
    let mut failures = 0;
    while let Err(reason) = index_all(shared, blocks, &cpu) {
        tracing::error!(%reason, "the index waits; look-ups by id may miss newer transactions");
        if shared.stopping() {
            return;
        }
        failures = if shared.health() == Health::StorageFull { 0 } else { failures + 1 };
        if failures > INDEX_FAILURES_MAX {
            return shared.fail(format!("the index: {reason}"));
        }
        std::thread::sleep(INDEX_RETRY);
    }
}

/// What the index takes of a block in the log.
fn facts_at(shared: &Shared, height: u64) -> Result<Vec<IndexEntry>, HistoryError> {
    if shared.is_witness() {
        // It is asked for blocks only, by their heights: its index notes how far it is.
        return Ok(Vec::new());
    }
    let block = history::read_block(shared, height)?;
    Ok(index_entries(&block.entries, &block.genesis_rows))
}

fn index_all(shared: &Shared, blocks: &Receiver<ToIndex>, cpu: &ThreadClock) -> Result<(), String> {
    let mut next = shared.index.next_height().unwrap_or(0);
    loop {
        let (received, ready) = next_block(shared, blocks, INDEX_PAUSE, |block| block.height);
        let over = matches!(received, Err(RecvTimeoutError::Disconnected));
        while next < ready && !shared.stopping() {
            let since = Instant::now();
            let facts = match facts_at(shared, next) {
                Ok(facts) => facts,
                // There is nothing left that could be looked up.
                Err(HistoryError::Read(ReadError::Dropped { .. })) => Vec::new(),
                Err(error @ HistoryError::Read(ReadError::Away { .. })) => {
                    tracing::error!(%error, "the index waits for the archive");
                    std::thread::sleep(INDEX_RETRY);
                    continue;
                }
                Err(error) => return Err(error.to_string()),
            };
            shared.index.record(next, &facts).map_err(|error| error.to_string())?;
            next += 1;
            cpu.lap();
            give_way(shared, since);
        }
        if let Ok(block) = received
            && block.height == next
        {
            let since = Instant::now();
            shared.index.record(next, &block.facts).map_err(|error| error.to_string())?;
            next += 1;
            give_way(shared, since);
        }
        cpu.lap();
        if over && shared.is_rewinding() {
            // It stays open, with what it has gathered.
            return Ok(());
        }
        if over {
            return shared.index.flush().map_err(|error| error.to_string());
        }
    }
}

/// Of the time, checkpoints may take one part in so many: with ten million accounts it took a
/// seventh of a node's work to copy all of them each minute.
const CHECKPOINTS_SHARE: u32 = 10;
/// But they come at least once in so many times the configured time, however slow the disk is: a
/// restart reads the log from the oldest on.
const CHECKPOINTS_RARER_MAX: u32 = 10;
/// While this node is far behind the cluster they come only once in so many times the configured
/// time: the sooner it votes again, the better.
const CHECKPOINTS_RARER_BEHIND: u32 = 100;

/// Asks for one partition after the other, so that each is copied about once in the configured
/// time, or less often when copying takes long.
pub(crate) fn run_checkpoint_clock(shared: &Shared, sequencer: &Sender<ToSequencer>) {
    let interval = Duration::from_secs(shared.config.checkpoint_interval_s.max(1));
    let pause = interval / u32::try_from(PARTITIONS).unwrap_or(64);
    let mut copied_at = [0u64; PARTITIONS];
    loop {
        for (partition, copied_at) in (0u16..).zip(&mut copied_at) {
            let asked_at = Instant::now();
            // A member that catches up takes its blocks from here, and the cluster waits for it.
            let is_needed = shared.cluster.as_ref().is_some_and(|it| it.somebody_returns());
            let least = if is_needed { pause * CHECKPOINTS_RARER_MAX } else { pause };
            let is_early = || {
                let last = Duration::from_micros(shared.checkpoint_us.load(Ordering::Relaxed));
                let wait = last.saturating_mul(CHECKPOINTS_SHARE);
                let wait = match shared.is_far_behind() {
                    true => pause * CHECKPOINTS_RARER_BEHIND,
                    false => wait.clamp(least, pause * CHECKPOINTS_RARER_MAX),
                };
                asked_at.elapsed() < wait
            };
            while is_early() {
                if shared.stopping() {
                    return;
                }
                std::thread::sleep(pause.min(Duration::from_millis(20)));
            }
            let height = shared.tip().height;
            if height > *copied_at {
                if sequencer.send(ToSequencer::Snapshot(partition, UnderWay::default())).is_err() {
                    return;
                }
                *copied_at = height;
            }
        }
    }
}

/// Writes a checkpoint as it is encoded: its bytes are never in memory all at once.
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

/// The height up to which every partition is in its newest checkpoint; 0 while one has none.
fn held_up_to(store: &CheckpointStore) -> u64 {
    // The newest comes last.
    let newest: BTreeMap<u16, u64> = store.list().into_iter().collect();
    if newest.len() < PARTITIONS { 0 } else { newest.into_values().min().unwrap_or(0) }
}

/// Writes copies as they come, until the writer is gone.
pub(crate) fn run_checkpointer(
    shared: &Shared,
    store: &CheckpointStore,
    copies: &Receiver<PartitionCopy>,
) {
    let cpu = shared.metrics.thread(Stage::Background);
    let note = || shared.metrics.checkpointed.store(held_up_to(store), Ordering::Relaxed);
    note();
    while let Ok(copy) = copies.recv() {
        let start = Instant::now();
        let PartitionCopy { partition, height, transactions, content, floors, under_way } = copy;
        // Users and wallets are left out of one that builds on another.
        let write_rows = |base, accounts: Option<&AccountRows>, others: &OtherRows| {
            write(store, partition, height, base, |out| {
                transactions.serialize(out)?;
                accounts.map_or(Ok(()), |accounts| accounts.write(out))?;
                others.write(out)?;
                floors.serialize(out)
            })
        };
        let written = match content {
            Copied::State(PartitionSnapshot { accounts, others }, changes) => {
                write_rows(None, Some(&accounts), &others)
                    .map(|()| shared.bases.note(partition, changes, height))
            }
            Copied::Newer(others, base) => write_rows(Some(base), None, &others),
            Copied::Members(membership) => {
                let membership = (*membership).clone();
                let memory = witness::Memory { transactions, membership };
                write(store, partition, height, None, |out| memory.serialize(out))
            }
        };
        if let Err(error) = written {
            if error.source.kind() == io::ErrorKind::NotFound {
                shared.bases.forget(partition);
            }
            // The log has everything; a restart takes longer.
            tracing::warn!(%error, partition, "checkpoint not written");
        }
        drop(under_way);
        let took = u64::try_from(start.elapsed().as_micros()).unwrap_or(u64::MAX);
        shared.checkpoint_us.store(took, Ordering::Relaxed);
        note();
        cpu.lap();
    }
}
