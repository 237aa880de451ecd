//! The sequencer: executes verified transactions in [fair turns](super::run_queue) and closes
//! blocks. A block starts with the system transactions that are due at its time; on an idle ledger
//! they get a block of their own.
//!
//! A block closes when it is full or its interval has passed. A small one closes as soon as nothing
//! waits to join it and all earlier blocks are final (group commit), because waiting would only add
//! latency. In a cluster, a small one stays open a little longer while enough others are in flight:
//! each block costs every member as much as a hundred payments.
//!
//! A leader executes no more than its cluster can finalise in about a second. The rest waits in the
//! run queue, where it can still be [refused](super::shedding).
//!
//! While the [splitter](super::splitter) has split the chain, consecutive turns of transfers are
//! executed together, on the threads of their sub-chains.
//!
//! A transaction is refused while its author's [growth budget](super::growth_budget) is used up. An
//! alert names the user before that, and before it reaches any other quota.
//!
//! Ethereum's tools wait for later blocks before they believe a receipt. An idle leader therefore
//! follows an Ethereum transaction with empty blocks, until it has [`CONFIRMATIONS`] successors.
//!
//! Between two blocks it trims the cache, and begins a [flush](crate::storage::flush) if one is
//! due. It waits if the next flush is due while the last is still being written.
//!
//! The driver performs the [actions](Sequencer::next_action) in a loop. It answers each
//! [`Action::Receive`] with [`Sequencer::on_message`] or [`Sequencer::on_timeout`].
//!
//! # Invariants
//! - Only the sequencer modifies the ledger, and batches leave it in height order.
//! - A reply is in the batch of its block or in a later one, never in an earlier one.
//! - After [`Action::Rollback`], nothing more is executed.
//! - Nor is anything after a block that activates a protocol version that this build lacks. The
//!   node stops once that block is final.
//! - A local read error never changes a result and never makes a block void.

use crate::pipeline::entry_pool::{Entries, EntryPool};
use crate::pipeline::growth_budget::GrowthBudgets;
use crate::pipeline::job::{CheckedJob, Item};
use crate::pipeline::quorum_guard::{self, LiveMembers};
use crate::pipeline::run_queue::{RunQueue, Turn};
use crate::pipeline::splitter::{SplitPolicy, Splitter};
use crate::pipeline::submission::{Reply, recorded, replayed};
use crate::production::{Mode, ProductionState};
use crate::storage::Tip;
use bytes::Bytes;
use kanjo_api::SubmitOutcome;
use kanjo_cache::{Flush, Mark, Storage};
use kanjo_ledger::block::chain::CommittedHeader;
use kanjo_ledger::block::estimated_bytes;
use kanjo_ledger::block::validate::{BlockMismatch, CheckedBlock, Reexecution};
use kanjo_ledger::{
    BlockContext, BlockEffects, Ledger, PARALLEL_RUN_MAX, Parallelism, SubChainThreads,
    VerifiedTransaction, growth_charge,
};
use kanjo_limits::{Caller, Reason, ThroughputWindow};
use kanjo_types::invariant::{guaranteed, narrow};
use kanjo_types::membership::{Membership, Notice, NoticeSignature};
use kanjo_types::outcome::Refusal;
use kanjo_types::quota::is_nearly_exhausted;
use kanjo_types::stored::Entry;
use kanjo_types::sub_chain::SubChains;
use kanjo_types::transaction::RefusalError;
use kanjo_types::{Hash, TransactionBody, protocol};
use parking_lot::{RwLock, RwLockWriteGuard};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::oneshot;

/// Interval at which the clock is checked while a timer is pending.
const TIMER_POLL: Duration = Duration::from_millis(50);

/// Interval at which an idle sequencer trims the cache, which readers fill too.
const TRIM_POLL: Duration = Duration::from_millis(100);

/// The number of blocks that follow an Ethereum transaction, also on an idle ledger.
pub const CONFIRMATIONS: u64 = 32;
/// The idle time before each of them that is empty.
const CONFIRMATION_INTERVAL: Duration = TRIM_POLL;

/// Maximum number of transactions in a block that closes early. More mean that the node is under
/// load, where fewer and larger blocks leave more processor time for verification.
const EARLY_CLOSE_TRANSACTIONS_MAX: usize = 64;
/// Interval at which a block that may close early checks whether the earlier ones are final.
const FINALITY_POLL: Duration = Duration::from_micros(200);
/// A block with fewer transactions than this stays open for up to this much more time while the
/// [target](Environment::in_flight_target) for blocks in flight is met.
const HELD_TRANSACTIONS_MAX: usize = 256;
const HOLD_MAX: Duration = Duration::from_millis(20);
/// Interval at which a block that is due to close checks whether the sealer can take it.
const SEALER_POLL: Duration = Duration::from_millis(1);

/// Number of transactions after which the ledger lock is yielded to readers. Otherwise an admission
/// worker's key lookup would wait for a whole job and leave its core idle.
const YIELD_INTERVAL: usize = 32;
/// Budget for verifying one job's signatures again on this thread, in Ed25519 verifications. It
/// covers a full job with one signature each, but not hundreds of transactions with sixteen P-256
/// signatures each. The excess is refused as `overloaded`; a retry is verified against the new keys
/// on all cores.
const RECHECK_BUDGET: usize = 1_024;
/// Hard limit on a block's size, enforced even in the middle of a request. Some transactions write
/// far more than their own size, and a cluster must replicate what they write.
const BLOCK_BYTES_HARD_MAX: usize = 20 << 20;
/// The length of a job's time slice, about 2 ms, in units of ledger work and in signatures that are
/// verified again. It is not measured by the clock, so a busy machine does not split small
/// requests.
const SLICE_WORK: u64 = 200_000;
const SLICE_RECHECKS: usize = 40;
/// A block may spend this many times as long on cheap transactions as on expensive ones. That is
/// enough for a full block of payments.
const CHEAP_DISCOUNT: u32 = 8;
/// Time for which a shutdown executes the jobs that are waiting. The rest are refused.
const STOP_GRACE: Duration = Duration::from_secs(10);

/// A message to the sequencer. `Q` is the type of [queries](Environment::Query).
pub enum Message<Q> {
    /// The jobs that admission has verified together. They arrive as one message, so that the first
    /// does not get a small block of its own.
    Checked(Vec<CheckedJob>),
    /// A membership notice; only a leader records it.
    Notice(Notice, Vec<NoticeSignature>),
    /// A height that the cluster has committed.
    Committed(Box<CommittedBlock>),
    /// Notify the sender once all blocks produced so far are committed.
    Barrier(oneshot::Sender<()>),
    /// Close the open block and produce no more until resumed.
    Pause,
    /// Resume after a pause.
    Resume,
    /// This node leads and has executed everything committed before its term.
    Lead,
    /// This node no longer leads.
    Follow,
    /// A query to resolve at the next block boundary.
    Query(Q),
    /// Begin no more flushes but a last one after [`Message::Stop`], for a fast restart.
    FlushAtStop,
    /// Execute the jobs that are waiting, close the open block and stop.
    Stop,
}

/// The sealer's input: a block, if any, and the items that must wait until all earlier blocks are
/// final.
pub struct Batch<R> {
    /// The block, if there is one.
    pub block: Option<UnsealedBlock>,
    /// The outcomes of the block's transactions, and the refusals.
    pub replies: Vec<Reply>,
    /// The queries that were resolved after the block.
    pub queries: Vec<R>,
    /// The ledger's changes up to the last block.
    pub flush: Option<Flush>,
    /// Barriers to notify once all blocks produced before them are committed.
    pub barriers: Vec<oneshot::Sender<()>>,
}

impl<R> Default for Batch<R> {
    fn default() -> Self {
        let (block, replies, queries, flush, barriers) = Default::default();
        Self { block, replies, queries, flush, barriers }
    }
}

/// An executed block that is not sealed yet.
pub struct UnsealedBlock {
    /// The height and time.
    pub context: BlockContext,
    /// The transactions with their results.
    pub entries: Entries,
    /// The changed leaves, fees and supplies.
    pub effects: BlockEffects,
    /// The origin.
    pub origin: Origin,
    /// The ledger work that producing the block took; 0 for another leader's.
    pub work: u64,
    /// The membership after the block.
    pub membership: Arc<Membership>,
    /// The sub-chains into which the block is split.
    pub sub_chains: SubChains,
}

/// The origin of a block.
pub enum Origin {
    /// Produced locally.
    Local,
    /// Produced by another leader and committed by the cluster, with its encoding.
    Remote(Box<CommittedHeader>, Bytes),
    /// A height without a block.
    Empty(Box<CommittedHeader>),
}

/// A committed height to execute.
pub struct CommittedBlock {
    /// The header at that height.
    pub assigned: CommittedHeader,
    /// The verified transactions and the encoded block; `None` for an empty height.
    pub block: Option<(CheckedBlock, Bytes)>,
    /// Whether this node leads afterwards.
    pub leads_after: bool,
}

/// The limits at which the open block is closed, and at which the chain is split.
pub struct BlockLimits {
    /// Time since the block's first transaction.
    pub interval: Duration,
    /// Whether a small block is closed as soon as the pipeline is idle.
    pub closes_early: bool,
    /// Number of transactions.
    pub transactions_max: usize,
    /// Approximate size, in bytes.
    pub bytes_max: usize,
    /// The approximate size of the blocks that may always wait for finality, in bytes. It is
    /// unlimited on a single node, whose queues are short.
    pub unfinalized_bytes_min: usize,
    /// The settings for sub-chains.
    pub split: SplitPolicy,
    /// The longest time between two flushes while the ledger changes. It bounds the work of a start
    /// after a crash. `None` on a witness, whose ledger is not in the store.
    pub flush_interval: Option<Duration>,
}

/// An action for the driver. `R` is the type of [resolved queries](Environment::Resolved).
pub enum Action<R> {
    /// Pass a batch to the sealer, waiting for it if it is busy.
    Seal(Batch<R>),
    /// Wait for a message, at most until the given time. One that is queued comes before a timeout.
    Receive(Option<Instant>),
    /// Let a moment pass without receiving, because the state store is behind.
    Wait,
    /// The ledger has diverged from the cluster's: roll back to the last final block.
    Rollback(Divergence),
    /// The sequencer has stopped.
    Stop,
}

/// The reason for a rollback.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Divergence {
    /// A description.
    pub reason: String,
    /// Height and header hash of a block whose local execution gave a different result.
    pub void: Option<(u64, Hash)>,
}

/// Why a committed block could not be executed.
#[derive(Debug, thiserror::Error)]
enum ReexecutionError {
    #[error(transparent)]
    Mismatch(#[from] BlockMismatch),
    #[error("cannot read the header at height {0}, which a transaction refers to")]
    UnreadableHeader(u64),
}

/// What the sequencer reads from its driver.
pub trait Environment {
    /// A query that must see the rows between two blocks, such as one for a proof.
    type Query;
    /// A query with the rows that it needs.
    type Resolved;

    /// Reads the rows that a query needs.
    fn resolve(query: Self::Query, ledger: &Ledger) -> Self::Resolved;
    /// Returns the monotonic time.
    fn now(&self) -> Instant;
    /// Returns the processor time that the sequencer has used.
    fn cpu_time(&mut self) -> Duration;
    /// Returns the time of a block after one dated `last_ms`; `None` if the clock is not trusted.
    fn block_time_ms(&self, last_ms: u64) -> Option<u64>;
    /// Returns the height of the newest final block.
    fn final_height(&self) -> u64;
    /// Returns the hash of a committed header, or `None` if it cannot be read.
    fn header_hash(&self, height: u64) -> Option<Hash>;
    /// Checks that a height is final. The driver may wait for that.
    ///
    /// # Errors
    /// Returns a temporary refusal if it is not.
    fn require_final(&self, height: u64) -> Result<(), RefusalError>;
    /// Returns whether a message is queued for the sequencer.
    fn has_messages(&self) -> bool;
    /// Returns whether the sealer's queue is full.
    fn is_sealer_busy(&self) -> bool;
    /// Returns the number of blocks in flight that keeps a cluster's links and disks busy, or
    /// `None` if small blocks are not to wait for earlier ones.
    fn in_flight_target(&self) -> Option<usize>;
    /// Returns the members that can vote now, or `None` if no change of the membership is refused.
    fn live_members(&self) -> Option<LiveMembers>;
    /// Returns the threads on which sub-chains execute.
    fn threads(&self) -> &dyn SubChainThreads;
}

/// The sequencer state machine; see the [module](self).
pub struct Sequencer<E: Environment> {
    /// The driver's side.
    pub env: E,
    /// The ledger, which others read between transactions.
    ledger: Arc<RwLock<Ledger>>,
    storage: Arc<Storage>,
    /// The height and the time at which the last flush began.
    flushed: (u64, Instant),
    /// Whether [`Message::FlushAtStop`] has arrived.
    flushes_at_stop: bool,
    limits: BlockLimits,
    next_height: u64,
    last_time_ms: u64,
    /// The time of the earliest timer, as of the last block.
    due_ms: Option<u64>,
    /// The height up to which empty blocks confirm the last Ethereum transaction.
    confirms_to: u64,
    /// The last height that was seen to need a successor, and since when.
    idle_since: (u64, Instant),
    run_queue: RunQueue,
    /// The height and size of each local block that is not final, and the limit on their sum.
    unfinalized: VecDeque<(u64, usize)>,
    window: ThroughputWindow,
    growth: GrowthBudgets,
    splitter: Splitter,
    /// Whether the last block was produced here and is split.
    is_last_split: bool,
    open: OpenBlock<E::Query>,
    /// The end of the open block's interval; `None` between blocks.
    close_at: Option<Instant>,
    entry_pool: EntryPool,
    production: ProductionState,
    /// The end of the [`STOP_GRACE`], once the sequencer is stopping.
    stop_by: Option<Instant>,
    /// Whether the sequencer must stop: the ledger has diverged, or a shutdown is complete.
    must_stop: bool,
    actions: VecDeque<Action<E::Resolved>>,
}

/// The block under construction.
struct OpenBlock<Q> {
    context: Option<BlockContext>,
    entries: Entries,
    bytes: usize,
    /// Whether the block has used its work budget.
    is_out_of_work: bool,
    /// The time spent on expensive transactions, and a fraction of that spent on cheap ones.
    expensive_time: Duration,
    replies: Vec<Reply>,
    queries: Vec<Q>,
    barriers: Vec<oneshot::Sender<()>>,
}

/// The circumstances in which a job's transactions are executed.
#[derive(Clone, Copy)]
struct Execution<'a> {
    ledger: &'a Ledger,
    block: BlockContext,
    caller: &'a Caller,
}

impl Execution<'_> {
    /// Charges a recorded transaction of `bytes` bytes to the growth budget if it has succeeded,
    /// and raises an alert if its author has used most of that budget or of the log budget.
    fn charge(
        self,
        growth: &mut GrowthBudgets,
        body: &TransactionBody,
        entry: &Entry,
        bytes: usize,
    ) {
        let (Self { ledger, block, caller }, author) = (self, body.author);
        if !entry.result.is_ok() {
            let (used, limits) = ledger.quotas_at(author, block.time_ms);
            if used.log_bytes > 0 && is_nearly_exhausted(used.log_bytes, limits.log_bytes) {
                caller.limiter().alerts.record_user(author, Reason::Quota);
            }
            return;
        }
        let limit = || ledger.growth_limit(author, block.time_ms);
        if ledger.uses_growth_budget(body)
            && growth.charge(author, growth_charge(entry, bytes), block, limit)
        {
            caller.limiter().alerts.record_user(author, Reason::GrowthBudget);
        }
    }
}

/// Returns an item's transaction if it is verified, and its author is known to have budget left.
fn within_budget<'a>(
    growth: &GrowthBudgets,
    item: &'a Item,
    block: BlockContext,
) -> Option<&'a VerifiedTransaction> {
    item.verified()
        .filter(|it| growth.is_available(&it.prepared().transaction().body.author, block))
}

impl<Q> OpenBlock<Q> {
    fn new() -> Self {
        Self {
            context: None,
            entries: Entries::default(),
            bytes: 0,
            is_out_of_work: false,
            expensive_time: Duration::ZERO,
            replies: Vec::new(),
            queries: Vec::new(),
            barriers: Vec::new(),
        }
    }

    fn is_empty(&self) -> bool {
        self.entries.is_empty()
            && self.replies.is_empty()
            && self.queries.is_empty()
            && self.barriers.is_empty()
    }

    /// Adds an execution result to the block and returns the outcome for the client. `transaction`
    /// is `None` if it was refused before its execution.
    fn record(
        &mut self,
        entry: Result<Entry, RefusalError>,
        transaction: Option<&VerifiedTransaction>,
        growth: &mut GrowthBudgets,
        execution: Execution<'_>,
    ) -> SubmitOutcome {
        let prepared = transaction.map(VerifiedTransaction::prepared);
        match entry {
            Ok(entry) => {
                let body = &guaranteed(prepared, "it was executed").transaction().body;
                let (outcome, bytes) = (recorded(&entry), estimated_bytes(&entry));
                execution.charge(growth, body, &entry, bytes);
                self.bytes += bytes;
                self.entries.push(entry);
                outcome
            }
            Err(RefusalError { refusal, field }) => {
                let repeat = prepared.filter(|_| refusal == Refusal::AlreadyUsed);
                let time_ms = execution.block.time_ms;
                let first = repeat.and_then(|it| execution.ledger.first_outcome(it, time_ms));
                first.map_or(SubmitOutcome::Refused { refusal, field }, replayed)
            }
        }
    }

    /// Adds the reply to a job's next transactions, whose entries start at index `before`.
    fn reply(&mut self, job: &mut CheckedJob, outcomes: Vec<SubmitOutcome>, before: usize) {
        let outcomes: Vec<_> = (job.first..).zip(outcomes).collect();
        job.first += outcomes.len();
        job.submission.detach(self.entries.get_mut(before..).unwrap_or_default());
        // Refusals and replayed outcomes also wait until everything before them is final, because
        // they may depend on a block that is later rolled back.
        self.replies.push(Reply { submission: job.submission.clone(), outcomes });
    }
}

impl<E: Environment> Sequencer<E> {
    /// Creates a sequencer for `ledger`, which is at `tip`. A single node `leads` and produces
    /// blocks at once; a cluster member starts as a follower.
    pub fn new(
        env: E,
        ledger: Arc<RwLock<Ledger>>,
        tip: Tip,
        limits: BlockLimits,
        leads: bool,
    ) -> Self {
        let production = ProductionState { leads, paused: false };
        let storage = ledger.read().backing().clone();
        let due_ms = ledger.read().next_due_ms();
        Self {
            splitter: Splitter::new(limits.split, env.now()),
            is_last_split: false,
            flushed: (storage.store().height().unwrap_or(0), env.now()),
            flushes_at_stop: false,
            confirms_to: 0,
            idle_since: (0, env.now()),
            env,
            ledger,
            storage,
            limits,
            next_height: tip.height + 1,
            last_time_ms: tip.time_ms,
            due_ms,
            run_queue: RunQueue::default(),
            unfinalized: VecDeque::new(),
            window: ThroughputWindow::default(),
            growth: GrowthBudgets::default(),
            open: OpenBlock::new(),
            close_at: None,
            entry_pool: EntryPool::default(),
            production,
            stop_by: None,
            must_stop: false,
            actions: VecDeque::new(),
        }
    }

    /// Notes the height of an Ethereum transaction, which may still need its [`CONFIRMATIONS`].
    pub fn confirm(&mut self, height: Option<u64>) {
        self.confirms_to = height.map_or(self.confirms_to, |height| height + CONFIRMATIONS);
    }

    /// Gives jobs their turns until the driver has something to do, and returns that. Messages come
    /// before turns, so that the run queue knows of every job.
    pub fn next_action(&mut self) -> Action<E::Resolved> {
        loop {
            if let Some(action) = self.actions.pop_front() {
                return action;
            }
            if self.must_stop {
                return Action::Stop;
            }
            if self.close_at.is_none() && self.storage.is_saturated() {
                return Action::Wait;
            }
            let is_congested = !self.run_queue.is_empty() && self.is_congested();
            if is_congested {
                self.run_queue.note_congestion(self.env.now());
            }
            let takes_turns = self.production.mode() != Mode::Paused && !is_congested;
            if takes_turns
                && !self.env.has_messages()
                && let Some(turn) = self.run_queue.next(self.env.now())
            {
                self.take_turns(turn);
                self.review_block(false);
                continue;
            }
            let resume = match is_congested {
                true => Some(self.env.now() + SEALER_POLL),
                false => self.run_queue.resumes_at().filter(|_| takes_turns),
            };
            return Action::Receive(self.deadline().into_iter().chain(resume).min());
        }
    }

    /// Returns whether further transactions would only wait for finality.
    fn is_congested(&mut self) -> bool {
        let now = self.complete_final_blocks();
        self.production.mode() == Mode::Leading
            && self.stop_by.is_none()
            && self.window.room(self.limits.unfinalized_bytes_min, now) <= self.open.bytes
    }

    /// Takes the blocks that have become final out of the window. Returns the time.
    fn complete_final_blocks(&mut self) -> Instant {
        let (final_height, now) = (self.env.final_height(), self.env.now());
        let count = self.unfinalized.partition_point(|(height, _)| *height <= final_height);
        self.unfinalized.drain(..count).for_each(|(_, bytes)| self.window.complete(bytes, now));
        now
    }

    /// Handles the message that ended an [`Action::Receive`].
    pub fn on_message(&mut self, message: Message<E::Query>) {
        self.handle(message);
        self.review_block(false);
    }

    /// Handles the timeout of an [`Action::Receive`].
    pub fn on_timeout(&mut self) {
        self.review_block(true);
    }

    /// Returns the height that the ledger is at, or `None` if it may hold part of a block.
    pub fn executed_height(&self) -> Option<u64> {
        (self.open.entries.is_empty() && !self.must_stop).then(|| self.next_height - 1)
    }

    /// Opens a block for the timers that are due, and closes the open block if it is complete. It
    /// follows each message or turn, so that a backlog of timers keeps nothing waiting. The
    /// interval ends a block only `after_timeout`, when no work is ready to join it.
    fn review_block(&mut self, after_timeout: bool) {
        if self.close_at.is_none() && self.open.is_empty() && !self.must_stop {
            self.join_if_idle();
            self.confirm_if_idle();
        }
        if self.close_at.is_none() && !self.must_stop && self.is_due() {
            self.context();
        }
        let now = self.env.now();
        let close_at = *self.close_at.get_or_insert(now + self.limits.interval);
        let is_late = after_timeout && now >= close_at && !self.is_held(now - close_at);
        if is_late || self.is_full() || self.open.is_empty() || (self.is_small() && self.is_idle())
        {
            self.close();
            if !self.must_stop {
                self.must_stop = self.stop_by.is_some() && self.is_drained();
                self.maintain_cache(now);
            }
        }
    }

    /// Begins a flush if one is due, and trims the cache. No block may be open.
    fn maintain_cache(&mut self, now: Instant) {
        let ((flushed_height, flushed_at), height) = (self.flushed, self.next_height - 1);
        let is_due = |interval| match self.flushes_at_stop {
            true => self.must_stop,
            false => self.storage.needs_flush() || now >= flushed_at + interval,
        };
        if height > flushed_height
            && self.limits.flush_interval.is_some_and(is_due)
            && !self.storage.is_flushing()
        {
            let mut flush =
                Flush::new(&self.storage, Some(Mark { height, time_ms: self.last_time_ms }));
            self.ledger.write().state_mut().freeze(&mut flush);
            self.flushed = (height, now);
            self.actions.push_back(Action::Seal(Batch { flush: Some(flush), ..Batch::default() }));
        }
        if self.ledger.read().needs_trim() {
            self.ledger.write().state_mut().trim();
        }
    }

    /// Returns whether a block that has been due for `overdue` stays open. While the later stages
    /// are busy, a larger block is better than a queue of small ones.
    fn is_held(&self, overdue: Duration) -> bool {
        let in_flight = self.next_height.saturating_sub(self.env.final_height() + 1);
        self.env.is_sealer_busy()
            || (overdue < HOLD_MAX
                && (1..HELD_TRANSACTIONS_MAX).contains(&self.open.entries.len())
                && self.env.in_flight_target().is_some_and(|target| in_flight >= target as u64))
    }

    /// Returns the time at which the open block or the timers must be looked at again.
    fn deadline(&self) -> Option<Instant> {
        let Some(close_at) = self.close_at else {
            let checks = [self.next_timer_check(), self.next_join_check()].into_iter().flatten();
            return checks.chain([self.env.now() + TRIM_POLL]).min();
        };
        let now = self.env.now();
        Some(if now >= close_at && self.is_held(now - close_at) {
            now + SEALER_POLL
        } else if self.is_small() {
            close_at.min(now + FINALITY_POLL)
        } else {
            close_at
        })
    }

    /// Returns the time at which to check whether the sub-chains can be joined, if there are any.
    fn next_join_check(&self) -> Option<Instant> {
        let leads = self.stop_by.is_none() && self.production.mode() == Mode::Leading;
        (leads && self.is_last_split).then(|| self.splitter.window_end())
    }

    /// Joins the sub-chains in an empty block once the load has gone. An idle ledger would
    /// otherwise stay split, because it makes no block that could record the join.
    fn join_if_idle(&mut self) {
        if self.next_join_check().is_none() {
            return;
        }
        self.splitter.update(self.env.now());
        if !self.splitter.sub_chains().is_split() {
            self.seal_empty();
        }
    }

    /// Makes an empty block if an Ethereum transaction needs one, and no other has come for a time.
    fn confirm_if_idle(&mut self) {
        let leads = self.stop_by.is_none() && self.production.mode() == Mode::Leading;
        if !leads || self.next_height > self.confirms_to || self.is_last_split {
            return;
        }
        let ((height, since), now) = (self.idle_since, self.env.now());
        if height == self.next_height {
            if now < since + CONFIRMATION_INTERVAL || !self.is_idle() {
                return;
            }
            self.seal_empty();
        }
        self.idle_since = (self.next_height, now);
    }

    /// Returns whether this build knows the rules of the next block. No block may be open.
    fn supports_protocol(&self) -> bool {
        protocol::check(self.ledger.read().membership().protocol).is_ok()
    }

    fn seal_empty(&mut self) {
        self.open.context = None;
        if !self.supports_protocol() {
            return;
        }
        let context = BlockContext { height: self.next_height, time_ms: self.last_time_ms };
        let (entries, effects, sub_chains) = Default::default();
        self.seal_alone(context, entries, effects, Origin::Local, sub_chains);
    }

    /// Returns whether the open block may close early.
    fn is_small(&self) -> bool {
        self.limits.closes_early && self.open.entries.len() <= EARLY_CLOSE_TRANSACTIONS_MAX
    }

    /// Returns whether nothing waits for the sequencer, and all closed blocks are final.
    fn is_idle(&self) -> bool {
        !self.env.has_messages()
            && self.run_queue.is_empty()
            && self.env.final_height() + 1 >= self.next_height
    }

    /// Returns whether nothing is left that a shutdown waits for.
    fn is_drained(&self) -> bool {
        !self.env.has_messages()
            && (self.run_queue.is_empty() || self.production.mode() == Mode::Paused)
    }

    /// Returns the time of the earliest timer that this sequencer runs. During shutdown, pending
    /// timers are left for the next start.
    fn next_timer_ms(&self) -> Option<u64> {
        self.due_ms.filter(|_| self.stop_by.is_none() && self.production.mode() == Mode::Leading)
    }

    /// Returns the time at which to check the timers again, if there are any to run.
    fn next_timer_check(&self) -> Option<Instant> {
        let due_ms = self.next_timer_ms()?;
        let ahead_ms = self.now_ms().map_or(u64::MAX, |now_ms| due_ms.saturating_sub(now_ms));
        Some(self.env.now() + TIMER_POLL.min(Duration::from_millis(ahead_ms)))
    }

    /// Returns the timestamp for a block opened now, or `None` while the clock is not trusted.
    fn now_ms(&self) -> Option<u64> {
        self.env.block_time_ms(self.last_time_ms)
    }

    fn is_due(&self) -> bool {
        self.next_timer_ms().is_some_and(|due_ms| Some(due_ms) <= self.now_ms())
    }

    fn is_full(&self) -> bool {
        if self.must_stop {
            return true;
        }
        self.open.entries.len() >= self.limits.transactions_max
            || self.open.bytes >= self.limits.bytes_max
            || self.open.is_out_of_work
            // Payments must not wait for a block to fill up with expensive transactions.
            || (self.open.expensive_time > self.limits.interval
                && self.run_queue.is_contended(self.env.now()))
            || self.stop_by.is_some()
    }

    fn handle(&mut self, message: Message<E::Query>) {
        match message {
            Message::Checked(jobs) => jobs.into_iter().for_each(|job| self.run_queue.add(job)),
            Message::Notice(notice, statements) => self.record_notice(notice, statements),
            Message::Query(query) => self.open.queries.push(query),
            Message::FlushAtStop => self.flushes_at_stop = true,
            Message::Committed(block) => self.execute_committed(*block),
            Message::Barrier(barrier) => self.open.barriers.push(barrier),
            Message::Pause => {
                self.set_production(ProductionState { paused: true, ..self.production })
            }
            Message::Resume => {
                self.set_production(ProductionState { paused: false, ..self.production })
            }
            Message::Lead => {
                self.set_production(ProductionState { leads: true, ..self.production })
            }
            Message::Follow => {
                self.set_production(ProductionState { leads: false, ..self.production })
            }
            Message::Stop => self.stop_by = Some(self.env.now() + STOP_GRACE),
        }
    }

    /// Takes a turn. While the chain is split, the next turns join it if all consist of transfers,
    /// so that small requests are executed in parallel too.
    fn take_turns(&mut self, first: Turn) {
        let is_parallel = self.splitter.sub_chains().is_split()
            && self.production.mode() == Mode::Leading
            && self.stop_by.is_none()
            && !first.is_expensive
            && first.job.is_all_transfers();
        let Some(context) = is_parallel.then(|| self.context()).flatten() else {
            return self.take_turn(first);
        };
        let room = self.limits.transactions_max.saturating_sub(self.open.entries.len());
        let (mut count, mut turns) = (first.job.items.len(), vec![first]);
        // Stop at half of a run, so that the last job still fits.
        while count < room.min(PARALLEL_RUN_MAX / 2)
            && let Some(turn) = self.run_queue.next_transfers(self.env.now())
        {
            count += turn.job.items.len();
            turns.push(turn);
        }
        self.open.entries.reserve_pooled(count, &self.entry_pool);
        let before = self.env.cpu_time();
        self.execute_in_parallel(context, &mut turns);
        self.open.expensive_time += self.env.cpu_time().saturating_sub(before) / CHEAP_DISCOUNT;
        for turn in turns {
            if turn.job.items.as_slice().is_empty() {
                self.run_queue.finish(turn, Duration::ZERO, self.env.now());
            } else {
                self.take_turn(turn);
            }
        }
    }

    /// Executes as many of the turns' leading transfers as can run in parallel.
    fn execute_in_parallel(&mut self, context: BlockContext, turns: &mut [Turn]) {
        let mut ledger = self.ledger.write();
        let position = narrow(self.open.entries.len(), "blocks are bounded");
        // A busy author's budget is known only once it has been checked in this block. If it is
        // used up, the run ends there, and the transaction is refused in its own turn.
        for first in turns.iter().filter_map(|turn| turn.job.items.as_slice().first()?.verified()) {
            let _ = self.growth.check(&ledger, first.prepared(), context);
        }
        let items = turns.iter().flat_map(|turn| turn.job.items.as_slice());
        let run = items.map_while(|item| within_budget(&self.growth, item, context));
        let parallelism =
            Parallelism { sub_chains: self.splitter.sub_chains(), threads: self.env.threads() };
        let mut results = ledger.execute_parallel(context, position, run, parallelism).into_iter();
        let ledger = RwLockWriteGuard::downgrade(ledger);
        self.open.is_out_of_work = ledger.is_block_full();
        for Turn { job, .. } in turns {
            let before = self.open.entries.len();
            let execution =
                Execution { ledger: &ledger, block: context, caller: &job.submission.caller };
            let outcomes = job.items.as_slice().iter().zip(&mut results).map(|(item, entry)| {
                self.open.record(entry, item.verified(), &mut self.growth, execution)
            });
            let outcomes: Vec<_> = outcomes.collect();
            let Some(last) = outcomes.len().checked_sub(1) else { break };
            job.items.nth(last);
            self.open.reply(job, outcomes, before);
        }
    }

    /// Executes a job for one time slice, or refuses it, and charges the time to its connection.
    fn take_turn(&mut self, mut turn: Turn) {
        let mut took = Duration::ZERO;
        if self.stop_by.is_some_and(|stop_by| stop_by < self.env.now()) {
            turn.job.refuse(Refusal::Stopping);
        } else if self.production.mode() == Mode::Leading
            && let Some(context) = self.context()
        {
            // The timers that a new block has just run are not this job's work.
            let (first, before) = (turn.job.first, self.env.cpu_time());
            self.execute(context, &mut turn.job);
            took = self.env.cpu_time().saturating_sub(before);
            let executed: u32 = narrow(turn.job.first - first, "requests are bounded");
            turn.job.submission.caller.note_execution(took / executed.max(1));
        } else {
            turn.job.refuse(Refusal::NoLeader);
        }
        self.open.expensive_time += if turn.is_expensive { took } else { took / CHEAP_DISCOUNT };
        self.run_queue.finish(turn, took, self.env.now());
    }

    /// Returns whether anything but the job that is being executed waits for the sequencer.
    fn has_other_work(&self) -> bool {
        self.env.has_messages() || !self.run_queue.is_empty() || !self.open.replies.is_empty()
    }

    /// Closes the open block and passes it to the sealer.
    fn close(&mut self) {
        self.close_at = None;
        let batch = self.close_block();
        self.actions.extend(batch.map(Action::Seal));
    }

    fn diverge(&mut self, reason: String, void: Option<(u64, Hash)>) {
        self.must_stop = true;
        self.actions.push_back(Action::Rollback(Divergence { reason, void }));
    }

    fn set_production(&mut self, production: ProductionState) {
        let (from, to) = (self.production.mode(), production.mode());
        if from == to {
            self.production = production;
            return;
        }
        self.close();
        self.production = production;
        tracing::debug!(?from, ?to, next_height = self.next_height, "sequencer");
    }

    /// Records a membership notice. A notice is valid for one epoch only, so a stale one is
    /// ignored.
    fn record_notice(&mut self, notice: Notice, statements: Vec<NoticeSignature>) {
        if self.production.mode() != Mode::Leading {
            return;
        }
        let Some(context) = self.context() else { return };
        let position = narrow(self.open.entries.len(), "blocks are bounded");
        let mut ledger = self.ledger.write();
        match ledger.apply_notice(context, position, notice, statements) {
            Ok(entry) => {
                self.open.bytes += estimated_bytes(&entry);
                self.open.entries.push(entry);
            }
            Err(error) => tracing::info!(%error, "ignoring a membership notice"),
        }
    }

    /// Executes a height that the cluster has committed.
    fn execute_committed(&mut self, committed: CommittedBlock) {
        let CommittedBlock { assigned, block, leads_after } = committed;
        let height = assigned.header.height;
        if self.open.entries.is_empty() && !self.supports_protocol() {
            return;
        }
        if self.production.mode() == Mode::Leading && self.open.entries.is_empty() {
            self.production.leads = false;
        }
        if self.production.mode() == Mode::Leading || height != self.next_height {
            // This node executed a block at this height that the cluster did not commit.
            return self.diverge("another leader's block was committed".to_owned(), None);
        }
        self.close();
        let context = BlockContext { height, time_ms: assigned.header.time_ms };
        let sub_chains = guaranteed(SubChains::of(&assigned.header), "the chain has checked them");
        let (assigned, mut entries) = (Box::new(assigned), Entries::default());
        let (effects, origin) = match block {
            None => (BlockEffects::default(), Origin::Empty(assigned)),
            Some((checked, content)) => {
                match self.reexecute(context, sub_chains, checked, &mut entries) {
                    Ok(effects) => (effects, Origin::Remote(assigned, content)),
                    Err(error) => {
                        let is_void = matches!(error, ReexecutionError::Mismatch(_));
                        let void = is_void.then_some((height, assigned.hash));
                        return self.diverge(error.to_string(), void);
                    }
                }
            }
        };
        self.seal_alone(context, entries, effects, origin, sub_chains);
        self.production.leads |= leads_after;
    }

    /// Passes a block to the sealer that no reply or query waits for.
    fn seal_alone(
        &mut self,
        context: BlockContext,
        entries: Entries,
        effects: BlockEffects,
        origin: Origin,
        sub_chains: SubChains,
    ) {
        self.is_last_split = false;
        self.next_height = context.height + 1;
        self.last_time_ms = context.time_ms;
        let ledger = self.ledger.read();
        let (membership, ethereum_height) = (ledger.membership().clone(), ledger.ethereum_height());
        drop(ledger);
        self.confirm(ethereum_height);
        let block = Some(UnsealedBlock {
            context,
            entries,
            effects,
            origin,
            work: 0,
            membership,
            sub_chains,
        });
        self.actions.push_back(Action::Seal(Batch { block, ..Batch::default() }));
    }

    /// Executes another leader's transactions, and collects the results in `entries`.
    fn reexecute(
        &mut self,
        context: BlockContext,
        sub_chains: SubChains,
        transactions: CheckedBlock,
        entries: &mut Entries,
    ) -> Result<BlockEffects, ReexecutionError> {
        let final_height = self.env.final_height();
        let mut ledger = self.ledger.write();
        ledger.state_mut().prune_undo(final_height);
        // These headers are committed, so they are known locally even if they are not final.
        let mut headers = |verified: &VerifiedTransaction| {
            self.header_hashes(header_heights(verified, context.height))
        };
        entries.reserve_pooled(transactions.count(), &self.entry_pool);
        let mut work = Reexecution::begin(&mut ledger, context, transactions, entries)?;
        let parallelism = Some(Parallelism { sub_chains, threads: self.env.threads() });
        while work.step(&mut ledger, YIELD_INTERVAL, parallelism, &mut headers)? {
            RwLockWriteGuard::bump(&mut ledger);
        }
        let effects = ledger.state_mut().end_block();
        self.due_ms = ledger.next_due_ms();
        Ok(effects)
    }

    /// Attaches to a transaction the hashes of the headers below height `below` that its reversal
    /// proofs refer to. They must be final, so that every replica and every audit uses the same.
    fn set_headers(
        &self,
        verified: &mut VerifiedTransaction,
        below: u64,
    ) -> Result<(), RefusalError> {
        let heights = header_heights(verified, below);
        heights.last().map_or(Ok(()), |last| self.env.require_final(*last))?;
        let headers = self.header_hashes(heights);
        verified.set_headers(headers.map_err(|_| RefusalError::new(Refusal::Stopping, "node"))?);
        Ok(())
    }

    /// Pairs each height with the hash of its header.
    fn header_hashes(&self, heights: Vec<u64>) -> Result<Vec<(u64, Hash)>, ReexecutionError> {
        let with_hash = |height| match self.env.header_hash(height) {
            Some(hash) => Ok((height, hash)),
            None => Err(ReexecutionError::UnreadableHeader(height)),
        };
        heights.into_iter().map(with_hash).collect()
    }

    /// Returns the context of the open block. If none is open, opens one and runs the system
    /// transactions that are due. Returns `None` if no block can be dated or executed.
    fn context(&mut self) -> Option<BlockContext> {
        if self.open.context.is_some() {
            return self.open.context;
        }
        let time_ms = self.now_ms().filter(|_| self.supports_protocol())?;
        let context = BlockContext { height: self.next_height, time_ms };
        self.open.context = Some(context);
        self.splitter.update(self.env.now());
        if self.due_ms.is_some_and(|due_ms| due_ms <= context.time_ms) {
            let entries = self.ledger.write().run_timers(context);
            assert!(!entries.is_empty(), "a due timer yields a transaction");
            self.open.bytes += entries.iter().map(estimated_bytes).sum::<usize>();
            self.open.entries.extend(entries);
        }
        Some(context)
    }

    /// Executes a job's transactions until none is left, the block is out of work, or the job's
    /// time slice is over and others wait.
    fn execute(&mut self, context: BlockContext, job: &mut CheckedJob) {
        let items = &mut job.items;
        let mut outcomes = Vec::with_capacity(items.len());
        let before = self.open.entries.len();
        self.open.entries.reserve_pooled(items.len(), &self.entry_pool);
        let mut ledger = self.ledger.write();
        let (mut recheck_spent, mut since_yield) = (0, 0);
        let work = |ledger: &Ledger| ledger.block_work() + ledger.refused_work();
        let slice_end = work(&ledger) + SLICE_WORK;
        let caller = &job.submission.caller;
        while !items.as_slice().is_empty() && !ledger.is_block_full() {
            let is_over = work(&ledger) >= slice_end || recheck_spent >= SLICE_RECHECKS;
            if is_over && self.has_other_work() {
                break;
            }
            if since_yield >= YIELD_INTERVAL || is_over {
                since_yield = 0;
                RwLockWriteGuard::bump(&mut ledger);
            }
            let position = narrow(self.open.entries.len(), "blocks are bounded");
            let is_full = self.open.bytes > BLOCK_BYTES_HARD_MAX;
            let next = items.as_slice().iter().take_while(|_| !is_full);
            let next = next.map_while(|item| within_budget(&self.growth, item, context));
            let together = ledger.execute_batch(context, position, next);
            if !together.is_empty() {
                let count = together.len();
                let execution = Execution { ledger: &ledger, block: context, caller };
                outcomes.extend(together.into_iter().zip(items.as_slice()).map(|(entry, item)| {
                    self.open.record(entry, item.verified(), &mut self.growth, execution)
                }));
                since_yield += count;
                // Skip the items in place, because they are large.
                items.nth(count - 1);
                continue;
            }
            since_yield += 1;
            let Some(item) = items.next() else { break };
            let recheck_cost = item.recheck_cost(&ledger);
            recheck_spent += recheck_cost;
            let verified = match item {
                _ if recheck_cost > 0 && recheck_spent > RECHECK_BUDGET => {
                    Err(RefusalError::new(Refusal::Overloaded, "signatures"))
                }
                _ if is_full => Err(RefusalError::new(Refusal::Overloaded, "block")),
                Item::Verified(verified) => Ok(verified),
                Item::Refused(refused) => Err(refused),
                Item::NeedsRecheck(unverified) => unverified.recheck(&ledger, context.time_ms),
            };
            let mut verified = verified.and_then(|it| {
                self.growth.check(&ledger, it.prepared(), context)?;
                quorum_guard::check(&ledger, it.prepared(), context, || self.env.live_members())?;
                Ok(it)
            });
            let entry = verified.as_mut().map_err(|refused| refused.clone()).and_then(|verified| {
                if !verified.required_header_heights().is_empty() {
                    // This may block, so let readers in. Nobody else modifies the ledger.
                    let set = || self.set_headers(verified, context.height);
                    RwLockWriteGuard::unlocked(&mut ledger, set)?;
                }
                ledger.execute_for(context, position, verified, job.submission.is_customer)
            });
            for user in ledger.users_near_quota().filter(|_| entry.is_ok()) {
                caller.limiter().alerts.record_user(user, Reason::Quota);
            }
            let execution = Execution { ledger: &ledger, block: context, caller };
            let verified = verified.as_ref().ok();
            outcomes.push(self.open.record(entry, verified, &mut self.growth, execution));
        }
        self.open.is_out_of_work = ledger.is_block_full();
        drop(ledger);
        self.open.reply(job, outcomes, before);
    }

    /// Closes the open block.
    fn close_block(&mut self) -> Option<Batch<E::Resolved>> {
        if self.open.is_empty() {
            // A rejected notice leaves a context behind, whose time the next block must not get.
            self.open.context = None;
            return None;
        }
        let mut open = std::mem::replace(&mut self.open, OpenBlock::new());
        let block = match open.context {
            Some(context) if !open.entries.is_empty() => {
                let final_height = self.env.final_height();
                let mut ledger = self.ledger.write();
                ledger.state_mut().prune_undo(final_height);
                let work = ledger.block_work();
                // Call this only for a block that is really produced. If no block recorded its time
                // and the clock were set back, expired transactions could be accepted again.
                ledger.state_mut().begin_block(context);
                let position = narrow(open.entries.len(), "blocks are bounded");
                open.entries.extend(ledger.send_packets(context, position));
                let effects = ledger.state_mut().end_block();
                self.due_ms = ledger.next_due_ms();
                let membership = ledger.membership().clone();
                let ethereum_height = ledger.ethereum_height();
                drop(ledger);
                self.confirm(ethereum_height);
                self.complete_final_blocks();
                self.unfinalized.push_back((context.height, open.bytes));
                self.window.begin(open.bytes);
                self.next_height += 1;
                self.last_time_ms = context.time_ms;
                let (entries, origin) = (open.entries, Origin::Local);
                self.splitter.count(&entries);
                let sub_chains = self.splitter.sub_chains();
                self.is_last_split = sub_chains.is_split();
                Some(UnsealedBlock {
                    context,
                    entries,
                    effects,
                    origin,
                    work,
                    membership,
                    sub_chains,
                })
            }
            _ => None,
        };
        let ledger = self.ledger.read();
        let queries = open.queries.into_iter().map(|query| E::resolve(query, &ledger)).collect();
        Some(Batch { block, replies: open.replies, queries, flush: None, barriers: open.barriers })
    }
}

/// Returns the heights below `below` of the headers that a transaction's proofs refer to.
fn header_heights(verified: &VerifiedTransaction, below: u64) -> Vec<u64> {
    let mut heights = verified.required_header_heights();
    heights.retain(|height| *height < below);
    heights
}
