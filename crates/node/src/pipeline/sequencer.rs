//! The sequencer: executes verified transactions in [fair turns](Schedule) and closes blocks. A
//! block starts with the system transactions that are due at its time; on an idle ledger they get a
//! block of their own.
//!
//! A block closes when it is full or its interval has passed. A small one closes as soon as nothing
//! waits to join it and all earlier blocks are final (group commit), because waiting would only add
//! latency.

use crate::clock::NodeClock;
use crate::health::HealthMonitor;
use crate::metrics::{Metrics, Stage, thread_cpu_time};
use crate::persist::checkpointer::{self, CheckpointBases, InFlightToken, PartitionCheckpoint};
use crate::persist::store::BlockStore;
use crate::pipeline::admission::{CheckedJob, Item};
use crate::pipeline::entry_pool::{Entries, EntryPool};
use crate::pipeline::schedule::{Schedule, Turn};
use crate::pipeline::submission::{Reply, recorded, replayed};
use crate::query::proofs::{ProofQuery, ResolvedQuery};
use crate::query::reversal_proof::HeaderSource;
use crate::query::tables::TableQuery;
use bytes::Bytes;
use crossbeam_channel::{Receiver, RecvTimeoutError, Sender};
use kanjo_api::SubmitOutcome;
use kanjo_ledger::block::chain::CommittedHeader;
use kanjo_ledger::block::estimated_bytes;
use kanjo_ledger::block::validate::{CheckedBlock, Reexecution};
use kanjo_ledger::{BlockContext, BlockEffects, FirstOutcome, Ledger, VerifiedTransaction};
use kanjo_replica::production::{Mode, ProductionState};
use kanjo_types::invariant::narrow;
use kanjo_types::membership::{Membership, Notice, NoticeSignature};
use kanjo_types::outcome::Refusal;
use kanjo_types::stored::Entry;
use kanjo_types::transaction::RefusalError;
use parking_lot::{RwLock, RwLockWriteGuard};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};
use tokio::sync::oneshot;

/// Interval at which the clock is checked while a timer is pending.
const TIMER_POLL: Duration = Duration::from_millis(50);

/// Maximum number of transactions in a block that closes early. More mean that the node is under
/// load, where fewer and larger blocks leave more processor time for verification.
const EARLY_CLOSE_TRANSACTIONS_MAX: usize = 64;
/// Interval at which a block that may close early checks whether the earlier ones are final.
const FINALITY_POLL: Duration = Duration::from_micros(200);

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

/// A message to the sequencer.
pub(crate) enum ToSequencer {
    Checked(CheckedJob),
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
    Proof(ProofQuery),
    /// A query for the roots of all tables at a height.
    Tables(TableQuery),
    /// Checkpoint a partition at the next block boundary.
    Checkpoint(u16, InFlightToken),
    Stop,
}

/// The sealer's input: a block, if any, and the items that must wait until all earlier blocks are
/// final.
#[derive(Default)]
pub(crate) struct Batch {
    pub block: Option<UnsealedBlock>,
    pub replies: Vec<Reply>,
    pub proofs: Vec<ResolvedQuery>,
    pub tables: Vec<TableQuery>,
    pub checkpoints: Vec<PartitionCheckpoint>,
    /// Barriers to notify once all blocks produced before them are committed.
    pub barriers: Vec<oneshot::Sender<()>>,
}

/// An executed block that is not sealed yet.
pub(crate) struct UnsealedBlock {
    pub context: BlockContext,
    pub entries: Entries,
    pub effects: BlockEffects,
    pub origin: Origin,
    /// The membership after the block.
    pub membership: Arc<Membership>,
}

/// The origin of a block.
pub(crate) enum Origin {
    /// Produced locally.
    Local,
    /// Produced by another leader and committed by the cluster, with its encoding.
    Remote(Box<CommittedHeader>, Bytes),
    /// A height without a block.
    Empty(Box<CommittedHeader>),
}

/// A committed height to execute.
pub(crate) struct CommittedBlock {
    pub assigned: CommittedHeader,
    /// The verified transactions and the encoded block; `None` for an empty height.
    pub block: Option<(CheckedBlock, Bytes)>,
    /// Whether this node leads afterwards.
    pub leads_after: bool,
}

/// The limits at which the open block is closed.
pub(crate) struct BlockLimits {
    /// Time since the block's first transaction.
    pub interval: Duration,
    /// Whether a small block is closed as soon as the pipeline is idle.
    pub closes_early: bool,
    pub transactions_max: usize,
    pub bytes_max: usize,
}

/// The handles that the sequencer uses besides its channels.
pub(crate) struct SequencerHandles {
    /// The ledger, which only the sequencer modifies.
    pub ledger: Arc<RwLock<Ledger>>,
    /// Read for the final height, below which undo data is dropped.
    pub store: Arc<BlockStore>,
    pub headers: HeaderSource,
    /// The bases for incremental checkpoints; `None` on a single-node ledger.
    pub bases: Option<Arc<CheckpointBases>>,
    pub clock: Arc<NodeClock>,
    pub health: HealthMonitor,
    pub metrics: Arc<Metrics>,
}

/// The sequencer thread.
pub(crate) struct Sequencer {
    handles: SequencerHandles,
    limits: BlockLimits,
    messages: Receiver<ToSequencer>,
    sealer: Sender<Batch>,
    next_height: u64,
    /// Transactions in all blocks below `next_height`.
    transactions: u64,
    last_time_ms: u64,
    /// The time of the earliest timer, as of the last block.
    due_ms: Option<u64>,
    schedule: Schedule,
    open: OpenBlock,
    entry_pool: EntryPool,
    production: ProductionState,
    stopping: bool,
    /// The end of the [`STOP_GRACE`], once the sequencer is stopping.
    stop_by: Option<Instant>,
    /// Whether the sequencer must stop: the ledger has diverged from the cluster, or the sealer is
    /// gone.
    must_stop: bool,
}

/// The block under construction.
#[derive(Default)]
struct OpenBlock {
    context: Option<BlockContext>,
    entries: Entries,
    bytes: usize,
    /// Whether the block has used its work budget.
    is_out_of_work: bool,
    /// The time spent on expensive transactions, and a fraction of that spent on cheap ones.
    expensive_time: Duration,
    replies: Vec<Reply>,
    queries: Vec<ProofQuery>,
    tables: Vec<TableQuery>,
    snapshots: Vec<(u16, InFlightToken)>,
    barriers: Vec<oneshot::Sender<()>>,
}

impl OpenBlock {
    fn is_empty(&self) -> bool {
        self.entries.is_empty()
            && self.replies.is_empty()
            && self.queries.is_empty()
            && self.tables.is_empty()
            && self.snapshots.is_empty()
            && self.barriers.is_empty()
    }

    /// Adds an execution result to the block and returns the outcome for the client. `first` looks
    /// up the transaction that this one repeats by its idempotency key.
    fn record(
        &mut self,
        entry: Result<Entry, RefusalError>,
        first: impl FnOnce() -> Option<FirstOutcome>,
    ) -> SubmitOutcome {
        match entry {
            Ok(entry) => {
                let outcome = recorded(&entry);
                self.bytes += estimated_bytes(&entry);
                self.entries.push(entry);
                outcome
            }
            Err(RefusalError { refusal, field }) => {
                let first = (refusal == Refusal::AlreadyUsed).then(first).flatten();
                first.map_or(SubmitOutcome::Refused { refusal, field }, replayed)
            }
        }
    }
}

/// Refuses the rest of a job immediately.
fn refuse(job: &mut CheckedJob, refusal: Refusal) {
    job.submission.refuse(job.first..job.end, refusal, "node");
    job.items = Vec::new().into_iter();
}

impl Sequencer {
    /// Creates a sequencer. On a single-node ledger it produces blocks at once; in a cluster it
    /// starts as a follower.
    pub(crate) fn new(
        handles: SequencerHandles,
        limits: BlockLimits,
        messages: Receiver<ToSequencer>,
        sealer: Sender<Batch>,
        is_single_node: bool,
    ) -> Self {
        let production = ProductionState { leads: is_single_node, paused: false };
        let tip = handles.store.tip();
        let due_ms = handles.ledger.read().next_due_ms();
        Self {
            handles,
            limits,
            messages,
            sealer,
            next_height: tip.height + 1,
            transactions: tip.transactions,
            last_time_ms: tip.time_ms,
            due_ms,
            schedule: Schedule::default(),
            open: OpenBlock::default(),
            entry_pool: EntryPool::default(),
            production,
            stopping: false,
            stop_by: None,
            must_stop: false,
        }
    }

    /// Runs until it is stopped and its queue is empty, or the sealer is gone.
    pub(crate) fn run(mut self) {
        let cpu = self.handles.metrics.thread(Stage::Execution);
        let interval = self.limits.interval;
        loop {
            // Work comes before timers, so that a backlog of them keeps nothing waiting.
            if self.advance(self.next_timer_check()) == Err(RecvTimeoutError::Disconnected) {
                break;
            }
            // During shutdown, pending timers are left for the next start.
            if self.is_due() && !self.stopping && !self.must_stop {
                self.context();
            }
            if self.must_stop {
                break;
            }
            let close_at = Instant::now() + interval;
            // Anything after a committed height or a mode change goes into another batch.
            let batch = loop {
                let is_small = self.limits.closes_early
                    && self.open.entries.len() <= EARLY_CLOSE_TRANSACTIONS_MAX;
                if self.is_full() || self.open.is_empty() || (is_small && self.is_idle()) {
                    break self.close_block();
                }
                let wake_at =
                    if is_small { close_at.min(Instant::now() + FINALITY_POLL) } else { close_at };
                match self.advance(Some(wake_at)) {
                    Ok(()) => {}
                    Err(RecvTimeoutError::Timeout) if wake_at < close_at => {}
                    // While the sealer is busy, a larger block is better than a queue of small
                    // ones.
                    Err(RecvTimeoutError::Timeout) if self.sealer.is_full() => {
                        let _ = self.advance(Some(Instant::now() + Duration::from_millis(1)));
                    }
                    Err(_) => break self.close_block(),
                }
            };
            if batch.is_some_and(|batch| self.sealer.send(batch).is_err()) {
                break;
            }
            cpu.lap();
            if self.must_stop || (self.stopping && self.is_drained()) {
                break;
            }
        }
    }

    /// Handles one message or gives one job its turn, waiting for either until `deadline`. Messages
    /// come first, so that the schedule knows of every job.
    fn advance(&mut self, deadline: Option<Instant>) -> Result<(), RecvTimeoutError> {
        let takes_turns = self.production.mode() != Mode::Paused;
        if takes_turns
            && self.messages.is_empty()
            && let Some(turn) = self.schedule.next(Instant::now())
        {
            self.take_turn(turn);
            return Ok(());
        }
        let resume = self.schedule.resumes_at().filter(|_| takes_turns);
        let wake = deadline.into_iter().chain(resume).min();
        let received = match wake {
            Some(wake) => self.messages.recv_deadline(wake),
            None => self.messages.recv().map_err(RecvTimeoutError::from),
        };
        match received {
            Err(RecvTimeoutError::Timeout) if wake != deadline => Ok(()),
            received => received.map(|message| self.handle(message)),
        }
    }

    /// Returns whether nothing waits for this thread, and all closed blocks are final.
    fn is_idle(&self) -> bool {
        self.messages.is_empty()
            && self.schedule.is_empty()
            && self.handles.store.tip().height + 1 >= self.next_height
    }

    /// Returns whether nothing is left that a shutdown waits for.
    fn is_drained(&self) -> bool {
        self.messages.is_empty()
            && (self.schedule.is_empty() || self.production.mode() == Mode::Paused)
    }

    /// Returns the time at which to check the timers again, if there are any to run.
    fn next_timer_check(&self) -> Option<Instant> {
        let runs_timers = !self.stopping && self.production.mode() == Mode::Leading;
        let due_ms = self.due_ms.filter(|_| runs_timers)?;
        let ahead_ms = self.now_ms().map_or(u64::MAX, |now_ms| due_ms.saturating_sub(now_ms));
        Some(Instant::now() + TIMER_POLL.min(Duration::from_millis(ahead_ms)))
    }

    /// Returns the timestamp for a block opened now, or `None` while the clock is not trusted.
    fn now_ms(&self) -> Option<u64> {
        self.handles.clock.now().block_time_ms(self.last_time_ms).ok()
    }

    fn is_due(&self) -> bool {
        self.production.mode() == Mode::Leading
            && self.due_ms.is_some_and(|due_ms| Some(due_ms) <= self.now_ms())
    }

    fn is_full(&self) -> bool {
        if self.must_stop {
            return true;
        }
        self.open.entries.len() >= self.limits.transactions_max
            || self.open.bytes >= self.limits.bytes_max
            || self.open.is_out_of_work
            // Checkpoint one partition at a time: together they are as large as the state.
            || !self.open.snapshots.is_empty()
            // Payments must not wait for a block to fill up with expensive transactions.
            || (self.open.expensive_time > self.limits.interval
                && self.schedule.is_contended(Instant::now()))
            || self.stopping
    }

    fn handle(&mut self, message: ToSequencer) {
        match message {
            ToSequencer::Checked(checked) => self.schedule.add(checked),
            ToSequencer::Notice(notice, statements) => self.record_notice(notice, statements),
            ToSequencer::Proof(query) => self.open.queries.push(query),
            ToSequencer::Tables(query) => self.open.tables.push(query),
            ToSequencer::Checkpoint(partition, in_flight) => {
                self.open.snapshots.push((partition, in_flight));
            }
            ToSequencer::Committed(replay) => self.execute_committed(*replay),
            ToSequencer::Barrier(barrier) => self.open.barriers.push(barrier),
            ToSequencer::Pause => {
                self.set_production(ProductionState { paused: true, ..self.production })
            }
            ToSequencer::Resume => {
                self.set_production(ProductionState { paused: false, ..self.production })
            }
            ToSequencer::Lead => {
                self.set_production(ProductionState { leads: true, ..self.production })
            }
            ToSequencer::Follow => {
                self.set_production(ProductionState { leads: false, ..self.production })
            }
            ToSequencer::Stop => {
                (self.stopping, self.stop_by) = (true, Some(Instant::now() + STOP_GRACE))
            }
        }
    }

    /// Executes a job for one time slice, or refuses it, and charges the time to its connection.
    fn take_turn(&mut self, mut turn: Turn) {
        let mut took = Duration::ZERO;
        if self.stop_by.is_some_and(|stop_by| stop_by < Instant::now()) {
            refuse(&mut turn.job, Refusal::Stopping);
        } else if self.production.mode() == Mode::Leading
            && let Some(context) = self.context()
        {
            // The timers that a new block has just run are not this job's work.
            let (first, before) = (turn.job.first, thread_cpu_time());
            self.execute(context, &mut turn.job);
            took = thread_cpu_time().saturating_sub(before);
            let executed: u32 = narrow(turn.job.first - first, "requests are bounded");
            turn.job.submission.caller.note_execution(took / executed.max(1));
        } else {
            refuse(&mut turn.job, Refusal::NoLeader);
        }
        self.open.expensive_time += if turn.is_expensive { took } else { took / CHEAP_DISCOUNT };
        self.schedule.finish(turn, took, Instant::now());
    }

    /// Returns whether anything but the job that is being executed waits for this thread.
    fn has_other_work(&self) -> bool {
        !self.messages.is_empty() || !self.schedule.is_empty() || !self.open.replies.is_empty()
    }

    /// Closes the open block and sends it to the sealer. Returns `false` if the sealer is gone.
    fn flush(&mut self) -> bool {
        let batch = self.close_block();
        batch.is_none_or(|batch| self.sealer.send(batch).is_ok())
    }

    fn set_production(&mut self, production: ProductionState) {
        let (from, to) = (self.production.mode(), production.mode());
        if from == to {
            self.production = production;
            return;
        }
        if !self.flush() {
            self.must_stop = true;
            return;
        }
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
        let mut ledger = self.handles.ledger.write();
        match ledger.apply_notice(context, position, notice, statements) {
            Ok(entry) => {
                self.open.bytes += estimated_bytes(&entry);
                self.open.entries.push(entry);
            }
            Err(error) => tracing::info!(%error, "ignoring a membership notice"),
        }
    }

    /// Executes a height that the cluster has committed.
    fn execute_committed(&mut self, replay: CommittedBlock) {
        let CommittedBlock { assigned, block, leads_after } = replay;
        let height = assigned.header.height;
        if self.production.mode() == Mode::Leading && self.open.entries.is_empty() {
            self.production.leads = false;
        }
        if self.production.mode() == Mode::Leading || height != self.next_height {
            // This node executed a block at this height that the cluster did not commit.
            self.must_stop = true;
            return self
                .handles
                .health
                .request_rollback("another leader's block was committed", None);
        }
        if !self.flush() {
            self.must_stop = true;
            return;
        }
        let context = BlockContext { height, time_ms: assigned.header.time_ms };
        let final_height = self.handles.store.tip().height;
        let mut entries = Entries::default();
        let mut effects = BlockEffects::default();
        let assigned = Box::new(assigned);
        let origin = match block {
            None => Origin::Empty(assigned),
            Some((transactions, content)) => {
                let mut ledger = self.handles.ledger.write();
                ledger.prune_undo(final_height);
                let mut headers = |verified: &VerifiedTransaction| {
                    self.handles.headers.headers_below(verified, height)
                };
                entries.reserve_pooled(transactions.count(), &self.entry_pool);
                let mut computed =
                    Reexecution::begin(&mut ledger, context, transactions, &mut entries);
                while let Ok(work) = &mut computed {
                    match work.step(&mut ledger, YIELD_INTERVAL, &mut headers) {
                        Ok(true) => RwLockWriteGuard::bump(&mut ledger),
                        Ok(false) => break,
                        Err(difference) => computed = Err(difference),
                    }
                }
                if let Err(difference) = computed {
                    drop(ledger);
                    self.must_stop = true;
                    return self
                        .handles
                        .health
                        .request_rollback(&difference.to_string(), Some((height, assigned.hash)));
                }
                effects = ledger.end_block();
                self.due_ms = ledger.next_due_ms();
                Origin::Remote(assigned, content)
            }
        };
        self.next_height = height + 1;
        self.transactions += entries.len() as u64;
        self.last_time_ms = context.time_ms;
        let membership = self.handles.ledger.read().membership().clone();
        let block = Some(UnsealedBlock { context, entries, effects, origin, membership });
        let batch = Batch { block, ..Batch::default() };
        if self.sealer.send(batch).is_err() {
            self.must_stop = true;
        }
        if leads_after {
            self.production.leads = true;
        }
    }

    /// Returns the context of the open block. If none is open, opens one and runs the system
    /// transactions that are due. Returns `None` if no block can be dated.
    fn context(&mut self) -> Option<BlockContext> {
        if self.open.context.is_some() {
            return self.open.context;
        }
        let context = BlockContext { height: self.next_height, time_ms: self.now_ms()? };
        self.open.context = Some(context);
        if self.due_ms.is_some_and(|due_ms| due_ms <= context.time_ms) {
            let due = self.handles.ledger.write().run_timers(context);
            #[allow(clippy::expect_used)]
            // A failure means that the ledger is corrupt, and nothing more may be built on it.
            let entries = due.expect("system transactions can always be recorded");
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
        let mut ledger = self.handles.ledger.write();
        let (mut recheck_spent, mut since_yield) = (0, 0);
        let slice_end = ledger.block_work() + SLICE_WORK;
        let first_outcome = |ledger: &Ledger, repeat: &VerifiedTransaction| {
            ledger.first_outcome(repeat.prepared(), context.time_ms)
        };
        while !items.as_slice().is_empty() && !ledger.is_block_full() {
            let is_over = ledger.block_work() >= slice_end || recheck_spent >= SLICE_RECHECKS;
            if is_over && self.has_other_work() {
                break;
            }
            if since_yield >= YIELD_INTERVAL {
                since_yield = 0;
                RwLockWriteGuard::bump(&mut ledger);
            }
            let position = narrow(self.open.entries.len(), "blocks are bounded");
            let is_full = self.open.bytes > BLOCK_BYTES_HARD_MAX;
            let next = items.as_slice().iter().map_while(Item::verified).take_while(|_| !is_full);
            let together = ledger.execute_batch(context, position, next);
            if !together.is_empty() {
                let count = together.len();
                outcomes.extend(together.into_iter().zip(items.as_slice()).map(|(entry, item)| {
                    self.open.record(entry, || first_outcome(&ledger, item.verified()?))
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
            let mut verified = match item {
                _ if recheck_cost > 0 && recheck_spent > RECHECK_BUDGET => {
                    Err(RefusalError::new(Refusal::Overloaded, "signatures"))
                }
                _ if is_full => Err(RefusalError::new(Refusal::Overloaded, "block")),
                Item::Verified(verified) => Ok(verified),
                Item::Refused(refused) => Err(refused),
                Item::NeedsRecheck(unverified) => unverified.recheck(&ledger, context.time_ms),
            };
            let entry = verified.as_mut().map_err(|refused| refused.clone()).and_then(|verified| {
                if !verified.required_header_heights().is_empty() {
                    // This may block, so let readers in. Only this thread modifies the ledger.
                    let set = || self.handles.headers.set_headers(verified, context.height);
                    RwLockWriteGuard::unlocked(&mut ledger, set)?;
                }
                ledger.execute(context, position, verified)
            });
            let first = || first_outcome(&ledger, verified.as_ref().ok()?);
            outcomes.push(self.open.record(entry, first));
        }
        self.open.is_out_of_work = ledger.is_block_full();
        drop(ledger);
        let outcomes: Vec<_> = (job.first..).zip(outcomes).collect();
        job.first += outcomes.len();
        job.submission.detach(self.open.entries.get_mut(before..).unwrap_or_default());
        // Refusals and replayed outcomes also wait until everything before them is final, because
        // they may depend on a block that is later rolled back.
        self.open.replies.push(Reply { submission: job.submission.clone(), outcomes });
    }

    /// Closes the open block.
    fn close_block(&mut self) -> Option<Batch> {
        if self.open.is_empty() {
            // A rejected notice leaves a context behind, whose time the next block must not get.
            self.open.context = None;
            return None;
        }
        let open = std::mem::take(&mut self.open);
        let block = match open.context {
            Some(context) if !open.entries.is_empty() => {
                let final_height = self.handles.store.tip().height;
                let mut ledger = self.handles.ledger.write();
                ledger.prune_undo(final_height);
                self.handles.metrics.work.fetch_add(ledger.block_work(), Ordering::Relaxed);
                // Call this only for a block that is really produced. Ids expired at a time that no
                // block records could be accepted twice if the clock is set back.
                ledger.begin_block(context);
                let effects = ledger.end_block();
                self.due_ms = ledger.next_due_ms();
                let membership = ledger.membership().clone();
                drop(ledger);
                self.next_height += 1;
                self.transactions += open.entries.len() as u64;
                self.last_time_ms = context.time_ms;
                let (entries, origin) = (open.entries, Origin::Local);
                Some(UnsealedBlock { context, entries, effects, origin, membership })
            }
            _ => None,
        };
        let ledger = self.handles.ledger.read();
        let height = self.next_height - 1;
        let checkpoints =
            open.snapshots.into_iter().map(|(partition, in_flight)| PartitionCheckpoint {
                partition,
                height,
                transactions: self.transactions,
                content: checkpointer::capture(
                    self.handles.bases.as_deref(),
                    &ledger,
                    partition,
                    height,
                ),
                base_levels: Vec::new(),
                in_flight,
            });
        let checkpoints = checkpoints.collect();
        let proofs = open.queries.into_iter().map(|query| query.resolve(&ledger)).collect();
        drop(ledger);
        let (replies, tables, barriers) = (open.replies, open.tables, open.barriers);
        Some(Batch { block, replies, proofs, tables, checkpoints, barriers })
    }
}
