//! Admission, and the task that drives the node's [sequencer](kanjo_replica::pipeline::sequencer).

use super::Member;
use crate::context::InjectedBug;
use crate::time::{Rt, monotonic, ms, sleep, timeout};
use bytes::Bytes;
use futures_util::future::OptionFuture;
use kanjo_api::SubmitOutcome;
use kanjo_ledger::{Ledger, SubChainTask, SubChainThreads, prepare, verify};
use kanjo_replica::pipeline::UNFINALIZED_BYTES_MIN;
use kanjo_replica::pipeline::job::{CheckedJob, Item, precheck, prefetch};
use kanjo_replica::pipeline::run_queue::estimate_us;
use kanjo_replica::pipeline::sequencer::{
    Action, Batch, BlockLimits, Environment, Message, Sequencer,
};
use kanjo_replica::pipeline::splitter::SplitPolicy;
use kanjo_replica::pipeline::submission::Submission;
use kanjo_types::outcome::Refusal;
use kanjo_types::transaction::RefusalError;
use kanjo_types::{Hash, ResultCode, TransactionId};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::mpsc::{Sender, UnboundedReceiver};

/// The share of header reads that fail, in parts per million. Only refunds and reversals read one.
const HEADER_READ_ERROR_PPM: u32 = 50_000;
/// Admission prefetches no rows for a transaction with more operations, so execution reads them.
const UNVERIFIED_OPERATIONS_MAX: usize = 4;
/// The flush intervals that a starting member picks from, in milliseconds.
const FLUSH_INTERVALS_MS: [u64; 3] = [200, 1_000, 60_000];

/// A message to the sequencer. The checker reads the ledger directly, so there are no queries.
pub(crate) type SequencerMessage = Message<Infallible>;

/// The outcome of a transaction, as reported to its client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// The transaction is in a final block.
    Recorded { id: TransactionId, height: u64, position: u32, result: ResultCode },
    /// The transaction was refused.
    Refused(Refusal),
}

impl Member {
    /// Submits a client's transaction. Returns `None` if the member stops without a response.
    pub(crate) async fn submit(&self, raw: Bytes) -> Option<Outcome> {
        let raws = std::slice::from_ref(&raw);
        let (submission, response) = Submission::new(self.caller.clone(), false, raws, Vec::new());
        if self.sheds_load() && self.shedder.refuses(self.caller.client(), 1) {
            return Some(Outcome::Refused(Refusal::Overloaded));
        }
        // A member that stops drops the submission, which ends the wait. This copy would not.
        let watched = self.sheds_load().then(|| submission.clone());
        let admitted = self.guard(|| self.admit(raw))?;
        let (item, estimate_us) = admitted.unwrap_or_else(|why| (Item::Refused(why), 0));
        let items = vec![item].into_iter();
        let job = CheckedJob { submission, first: 0, end: 1, items, estimate_us, memory: None };
        self.inboxes.sequencer.send(Message::Checked(vec![job])).ok()?;
        let shed = OptionFuture::from(watched.as_ref().map(|it| self.shedder.shed::<Rt>(it)));
        let response = tokio::select! {
            biased;
            response = response => response,
            Some(()) = shed => return Some(Outcome::Refused(Refusal::Overloaded)),
        };
        Some(match response.ok()?.0.pop()? {
            SubmitOutcome::Recorded { id, height, position, result, .. } => {
                Outcome::Recorded { id, height, position, result }
            }
            SubmitOutcome::Refused { refusal, .. } => Outcome::Refused(refusal),
        })
    }

    /// Only the stress scenarios shed load, because the others' few clients never cause any.
    fn sheds_load(&self) -> bool {
        self.sim.is_stressed && self.sim.injected_bug != Some(InjectedBug::NoShedding)
    }

    /// Checks a transaction against the current ledger, and estimates its execution time.
    fn admit(&self, raw: Bytes) -> Result<(Item, u64), RefusalError> {
        let prepared = prepare(raw, self.sim.chain)?;
        let now_ms = self.block_time_ms(self.tip().time_ms);
        let limits = (now_ms.unwrap_or(u64::MAX), UNVERIFIED_OPERATIONS_MAX);
        let ledger = prefetch(&self.ledger, std::iter::once(&prepared), limits);
        precheck(&ledger, now_ms, &prepared)?;
        let keys = ledger.author_keys(prepared.transaction());
        let cost = estimate_us(&prepared);
        let batch = vec![(prepared, keys)];
        let Some(checked) = verify(batch).pop() else { unreachable!("one result per transaction") };
        Ok((Item::new(checked), cost))
    }
}

/// The sequencer's view of a simulated member.
struct SequencerTask {
    member: Arc<Member>,
    messages: UnboundedReceiver<SequencerMessage>,
    sealer: Sender<Batch<Infallible>>,
    cpu_time: Duration,
}

impl Environment for SequencerTask {
    type Query = Infallible;
    type Resolved = Infallible;

    fn resolve(query: Infallible, _: &Ledger) -> Infallible {
        query
    }

    fn now(&self) -> Instant {
        monotonic()
    }

    /// Some turns are slow enough to count as expensive.
    fn cpu_time(&mut self) -> Duration {
        let rng = &self.member.rng;
        self.cpu_time += rng.micros(1, if rng.chance_ppm(20_000) { 3_000 } else { 100 });
        self.cpu_time
    }

    fn block_time_ms(&self, last_ms: u64) -> Option<u64> {
        self.member.block_time_ms(last_ms)
    }

    fn final_height(&self) -> u64 {
        self.member.tip().height
    }

    fn header_hash(&self, height: u64) -> Option<Hash> {
        // This fault ends with the others, or a member that is far behind might never catch up.
        if self.member.rng.chance_ppm(HEADER_READ_ERROR_PPM)
            && self.member.sim.is_adversary_active()
        {
            return None;
        }
        let pending = self.member.pending_headers.lock().get(&height).copied();
        pending.or_else(|| Some(self.member.final_header(height)?.header.hash()))
    }

    /// A task cannot block, so this refuses at once where the node first waits.
    fn require_final(&self, height: u64) -> Result<(), RefusalError> {
        let is_final = height <= self.final_height();
        is_final.then_some(()).ok_or_else(|| RefusalError::new(Refusal::Overloaded, "node"))
    }

    fn has_messages(&self) -> bool {
        !self.messages.is_empty()
    }

    fn is_sealer_busy(&self) -> bool {
        self.sealer.capacity() == 0
    }

    /// Simulated blocks cost no processor time, and more of them in flight test more.
    fn in_flight_target(&self) -> Option<usize> {
        None
    }

    /// The faults include changes that cost the quorum for a while.
    fn live_members(&self) -> Option<kanjo_replica::pipeline::quorum_guard::LiveMembers> {
        None
    }

    fn threads(&self) -> &dyn SubChainThreads {
        self
    }
}

impl SubChainThreads for SequencerTask {
    fn transfers_min(&self) -> usize {
        1
    }

    fn run(&self, tasks: &mut [SubChainTask<'_>]) {
        tasks.iter_mut().rev().for_each(SubChainTask::run);
    }
}

/// Runs the sequencer until it stops or the member dies.
pub(super) async fn run(
    member: Arc<Member>,
    messages: UnboundedReceiver<SequencerMessage>,
    sealer: Sender<Batch<Infallible>>,
) {
    let limits = BlockLimits {
        interval: ms(4),
        closes_early: member.rng.below(4) == 0,
        // Small, so that blocks fill up and follow each other closely.
        transactions_max: member.rng.pick(&[2, 16, 16, 16]).unwrap_or(16),
        bytes_max: 8 << 20,
        unfinalized_bytes_min: if member.sim.is_stressed { 8 << 10 } else { UNFINALIZED_BYTES_MIN },
        // Members differ, and the rate is low enough for the simulated load.
        split: SplitPolicy { sub_chains_max: 4 - usize::from(member.me % 4), split_rate: 2 },
        flush_interval: member.rng.pick(&FLUSH_INTERVALS_MS).filter(|_| !member.is_witness).map(ms),
    };
    let task = SequencerTask { member: member.clone(), messages, sealer, cpu_time: Duration::ZERO };
    let start = || Sequencer::new(task, member.ledger.clone(), member.tip(), limits, false);
    let Some(mut sequencer) = member.guard(start) else { return };
    while member.is_alive() {
        let Some(action) = member.guard(|| sequencer.next_action()) else { return };
        *member.executed_height.lock() = sequencer.executed_height();
        match action {
            Action::Seal(batch) => {
                if sequencer.env.sealer.send(batch).await.is_err() {
                    return;
                }
                // Simulate execution time.
                sleep(member.rng.micros(20, 400)).await;
            }
            Action::Receive(deadline) => {
                let messages = &mut sequencer.env.messages;
                let received = match deadline.filter(|_| messages.is_empty()) {
                    Some(deadline) => timeout(deadline - monotonic(), messages.recv()).await,
                    None => Some(messages.recv().await),
                };
                match received {
                    Some(Some(message)) if member.is_alive() => {
                        member.guard(|| sequencer.on_message(message))
                    }
                    None if member.is_alive() => member.guard(|| sequencer.on_timeout()),
                    _ => return,
                };
            }
            Action::Wait => {
                member.sim.storage.lock().waits += 1;
                sleep(ms(1)).await;
            }
            Action::Rollback(why) => member.roll_back(&why.reason, why.void),
            Action::Stop => return,
        }
    }
}
