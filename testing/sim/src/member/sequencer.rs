//! The sequencer task, which executes transactions and forms blocks. Models the node's
//! `sequencer.rs`, message by message.

use super::start::has_bug;
use super::{Member, Replica};
use crate::context::InjectedBug;
use crate::time::{Rt, ms, sleep};
use bytes::Bytes;
use kanjo_ledger::block::chain::CommittedHeader;
use kanjo_ledger::block::validate::{CheckedBlock, reexecute};
use kanjo_ledger::{BlockContext, BlockEffects, VerifiedTransaction, prepare, verify_one};
use kanjo_replica::production::{Mode, ProductionState};
use kanjo_types::invariant::narrow;
use kanjo_types::membership::{Membership, Notice, NoticeSignature};
use kanjo_types::outcome::Refusal;
use kanjo_types::stored::Entry;
use kanjo_types::transaction::RefusalError;
use kanjo_types::{Hash, ResultCode, TransactionId};
use openraft::AsyncRuntime;
use openraft::Instant as _;
use openraft_rt_sim::SimInstant;
use std::collections::VecDeque;
use std::sync::Arc;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender};
use tokio::sync::oneshot;

/// Time a block stays open after its first transaction, in milliseconds.
const INTERVAL_MS: u64 = 4;
/// Maximum transactions per block: small, so that blocks follow each other closely.
const TRANSACTIONS_MAX: usize = 16;

/// The outcome of a transaction, as reported to its client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// The transaction is in a final block.
    Recorded { id: TransactionId, height: u64, position: u32, result: ResultCode },
    /// The transaction was refused.
    Refused(Refusal),
}

/// A response that is held back until its block is final.
pub(crate) struct Reply {
    reply: oneshot::Sender<Outcome>,
    outcome: Outcome,
}

impl Reply {
    pub(crate) fn send(self) {
        // The client may have given up.
        let _ = self.reply.send(self.outcome);
    }
}

/// A committed height waiting to be executed.
pub(crate) struct Replay {
    pub placed: CommittedHeader,
    /// The block's transactions and its encoding, or `None` for an empty height.
    pub block: Option<(CheckedBlock, Bytes)>,
    /// Whether this node starts producing blocks afterwards.
    pub leads_after: bool,
}

/// A message to the sequencer.
pub(crate) enum SequencerMessage {
    Submit {
        raw: Bytes,
        reply: oneshot::Sender<Outcome>,
    },
    Notice(Notice, Vec<NoticeSignature>),
    Committed(Box<Replay>),
    /// A barrier, signalled once nothing produced before it is in flight.
    Barrier(oneshot::Sender<()>),
    Pause,
    Resume,
    /// Start producing blocks: this node's executed state matches the committed log.
    Lead,
    Follow,
    Stop,
}

/// The origin of a block.
pub(crate) enum Origin {
    Proposed,
    Replayed(Box<CommittedHeader>, Bytes),
    Empty(Box<CommittedHeader>),
}

/// The content of a block.
pub(crate) struct BatchBlock {
    pub context: BlockContext,
    pub entries: Vec<Entry>,
    pub effects: BlockEffects,
    pub origin: Origin,
    pub membership: Arc<Membership>,
}

/// A unit of work for the sealer.
#[derive(Default)]
pub(crate) struct Batch {
    pub block: Option<BatchBlock>,
    pub replies: Vec<Reply>,
    pub barriers: Vec<oneshot::Sender<()>>,
}

#[derive(Default)]
struct OpenBlock {
    context: Option<BlockContext>,
    entries: Vec<Entry>,
    replies: Vec<Reply>,
    barriers: Vec<oneshot::Sender<()>>,
}

impl OpenBlock {
    fn is_empty(&self) -> bool {
        self.entries.is_empty() && self.replies.is_empty() && self.barriers.is_empty()
    }
}

type Submission = (Bytes, oneshot::Sender<Outcome>);

/// State of the sequencer task.
pub(crate) struct Sequencer {
    member: Arc<Member>,
    sealer: UnboundedSender<Batch>,
    next_height: u64,
    last_time_ms: u64,
    due_ms: Option<u64>,
    open: OpenBlock,
    production: ProductionState,
    paused_submissions: VecDeque<Submission>,
    halted: bool,
}

impl Sequencer {
    pub(crate) fn new(
        member: Arc<Member>,
        sealer: UnboundedSender<Batch>,
        next_height: u64,
        last_time_ms: u64,
        due_ms: Option<u64>,
    ) -> Self {
        Self {
            member,
            sealer,
            next_height,
            last_time_ms,
            due_ms,
            open: OpenBlock::default(),
            production: ProductionState::default(),
            paused_submissions: VecDeque::new(),
            halted: false,
        }
    }

    pub(crate) async fn run(mut self, mut messages: UnboundedReceiver<SequencerMessage>) {
        while let Some(message) = messages.recv().await {
            if !self.handle(message) {
                return;
            }
            let mut close_at = SimInstant::now() + ms(INTERVAL_MS);
            let batch = loop {
                if self.is_full() || self.open.is_empty() {
                    break self.close_block();
                }
                match Rt::timeout_at(close_at, messages.recv()).await {
                    Ok(Some(message)) => {
                        if !self.handle(message) {
                            return;
                        }
                    }
                    // Under backpressure, let the block grow instead of queueing small ones.
                    Err(_) if self.is_backpressured() && self.member.is_alive() => {
                        close_at = SimInstant::now() + ms(1);
                    }
                    _ => break self.close_block(),
                }
            };
            if let Some(batch) = batch {
                self.send(batch);
            }
            if self.halted || !self.member.is_alive() {
                return;
            }
            // Simulate execution time.
            sleep(self.member.rng.micros(20, 400)).await;
        }
    }

    fn is_backpressured(&self) -> bool {
        self.production.mode() == Mode::Leading && self.member.in_flight.available_permits() == 0
    }

    fn send(&mut self, batch: Batch) {
        self.halted |= self.sealer.send(batch).is_err();
    }

    fn is_full(&self) -> bool {
        self.halted || self.open.entries.len() >= TRANSACTIONS_MAX
    }

    /// Handles one message. Returns `false` if the task must stop.
    fn handle(&mut self, message: SequencerMessage) -> bool {
        match message {
            SequencerMessage::Submit { raw, reply } => match self.production.mode() {
                Mode::Leading => self.execute((raw, reply)),
                Mode::Paused => self.paused_submissions.push_back((raw, reply)),
                Mode::Following => refuse(reply),
            },
            SequencerMessage::Notice(notice, statements) => self.record_notice(notice, statements),
            SequencerMessage::Committed(replay) => self.replay(*replay),
            SequencerMessage::Barrier(barrier) => self.open.barriers.push(barrier),
            SequencerMessage::Pause => {
                self.transition_to(ProductionState { paused: true, ..self.production })
            }
            SequencerMessage::Resume => {
                self.transition_to(ProductionState { paused: false, ..self.production })
            }
            SequencerMessage::Lead => {
                self.transition_to(ProductionState { leads: true, ..self.production })
            }
            SequencerMessage::Follow => {
                self.transition_to(ProductionState { leads: false, ..self.production })
            }
            SequencerMessage::Stop => return false,
        }
        !self.halted && self.member.is_alive()
    }

    fn flush(&mut self) {
        if let Some(batch) = self.close_block() {
            self.send(batch);
        }
    }

    fn transition_to(&mut self, production: ProductionState) {
        let (from, to) = (self.production.mode(), production.mode());
        if from == to {
            self.production = production;
            return;
        }
        self.flush();
        self.production = production;
        self.member.log(format!("{from:?} → {to:?} at {}", self.next_height));
        while let Some(submission) = self.paused_submissions.pop_front() {
            if to == Mode::Leading {
                self.execute(submission);
            } else {
                refuse(submission.1);
            }
        }
    }

    fn record_notice(&mut self, notice: Notice, statements: Vec<NoticeSignature>) {
        if self.production.mode() != Mode::Leading {
            return;
        }
        let member = self.member.clone();
        let mut replica = member.replica.lock();
        let Some(context) = self.context(&mut replica) else { return };
        let position: u32 =
            narrow(self.open.entries.len(), "a block holds a bounded number of transactions");
        match replica.ledger.apply_notice(context, position, notice, statements) {
            Ok(entry) => self.open.entries.push(entry),
            Err(error) => member.log(format!("a notice was rejected: {error}")),
        }
    }

    /// Executes a committed height.
    fn replay(&mut self, replay: Replay) {
        let Replay { placed, block, leads_after } = replay;
        let height = placed.header.height;
        let rolls_back = !has_bug(&self.member, InjectedBug::NoRollback);
        if self.production.mode() == Mode::Leading && self.open.entries.is_empty() {
            self.production.leads = false;
        }
        if rolls_back && (self.production.mode() == Mode::Leading || height != self.next_height) {
            self.halted = true;
            return self.member.roll_back("another leader's block was committed", None);
        }
        self.flush();
        let context =
            BlockContext { height, time_ms: placed.header.time_ms.max(self.min_time_ms()) };
        let (mut entries, mut effects) = (Vec::new(), BlockEffects::default());
        let member = self.member.clone();
        let mut replica = member.replica.lock();
        let void = Some((height, placed.hash));
        let placed = Box::new(placed);
        let origin = match block {
            None => Origin::Empty(placed),
            Some((transactions, content)) => {
                match reexecute(&mut replica.ledger, context, transactions, &mut no_headers) {
                    Ok(computed) => entries = computed,
                    Err(_) if !rolls_back => {}
                    Err(difference) => {
                        self.halted = true;
                        return member.roll_back(&difference.to_string(), void);
                    }
                }
                effects = replica.ledger.end_block();
                self.due_ms = replica.ledger.next_due_ms();
                Origin::Replayed(placed, content)
            }
        };
        self.next_height = height + 1;
        self.last_time_ms = context.time_ms;
        replica.height = height;
        let membership = replica.ledger.membership().clone();
        drop(replica);
        let block = Some(BatchBlock { context, entries, effects, origin, membership });
        self.send(Batch { block, ..Batch::default() });
        if leads_after {
            self.production.leads = true;
            self.member.log(format!("produces blocks from height {}", self.next_height));
        }
    }

    /// Returns the lower bound for block times. It keeps the `no-rollback` bug from tripping the
    /// ledger's own assertion.
    fn min_time_ms(&self) -> u64 {
        if has_bug(&self.member, InjectedBug::NoRollback) { self.last_time_ms } else { 0 }
    }

    fn context(&mut self, replica: &mut Replica) -> Option<BlockContext> {
        if let Some(context) = self.open.context {
            return Some(context);
        }
        let time_ms = self.member.block_time_ms(self.last_time_ms)?;
        let context = BlockContext { height: self.next_height, time_ms };
        self.open.context = Some(context);
        replica.is_open = true;
        if self.due_ms.is_some_and(|due_ms| due_ms <= context.time_ms) {
            match replica.ledger.run_timers(context) {
                Ok(entries) => self.open.entries = entries,
                Err(error) => {
                    let text = format!("system transactions cannot be recorded: {error}");
                    self.member.sim.checker.report_violation_by(&self.member, text);
                    return None;
                }
            }
        }
        Some(context)
    }

    fn execute(&mut self, (raw, reply): Submission) {
        let member = self.member.clone();
        let mut replica = member.replica.lock();
        let Some(context) = self.context(&mut replica) else { return refuse(reply) };
        let position: u32 =
            narrow(self.open.entries.len(), "a block holds a bounded number of transactions");
        let recorded = run_one(&mut replica, &member, context, position, raw);
        let outcome = match recorded {
            Ok(entry) => {
                let (id, result) = (entry.record.id, entry.result);
                self.open.entries.push(entry);
                Outcome::Recorded { id, height: context.height, position, result }
            }
            Err(refused) => Outcome::Refused(refused.refusal),
        };
        // Refusals are also held back until everything before them is final.
        self.open.replies.push(Reply { reply, outcome });
    }

    fn close_block(&mut self) -> Option<Batch> {
        if self.open.is_empty() {
            return None;
        }
        let open = std::mem::take(&mut self.open);
        self.member.replica.lock().is_open = false;
        let block = match open.context {
            Some(context) if !open.entries.is_empty() => {
                let mut replica = self.member.replica.lock();
                replica.ledger.begin_block(context);
                let effects = replica.ledger.end_block();
                self.due_ms = replica.ledger.next_due_ms();
                replica.height = context.height;
                let membership = replica.ledger.membership().clone();
                self.next_height += 1;
                self.last_time_ms = context.time_ms;
                let (entries, origin) = (open.entries, Origin::Proposed);
                Some(BatchBlock { context, entries, effects, origin, membership })
            }
            _ => None,
        };
        Some(Batch { block, replies: open.replies, barriers: open.barriers })
    }
}

fn refuse(reply: oneshot::Sender<Outcome>) {
    let _ = reply.send(Outcome::Refused(Refusal::NoLeader));
}

fn no_headers(_: &VerifiedTransaction) -> Vec<(u64, Hash)> {
    Vec::new()
}

fn run_one(
    replica: &mut Replica,
    member: &Member,
    context: BlockContext,
    position: u32,
    raw: Bytes,
) -> Result<Entry, RefusalError> {
    let prepared = prepare(raw, member.sim.chain)?;
    let keys = replica.ledger.author_keys(prepared.transaction());
    let verified = verify_one(prepared, keys)?;
    replica.ledger.execute(context, position, &verified)
}
