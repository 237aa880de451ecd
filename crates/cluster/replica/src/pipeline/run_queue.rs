//! The fair queue in front of execution: puts each request's verified jobs back in order, and
//! decides whose turn it is.
//!
//! A transaction cannot be interrupted, and every follower executes it again. Fair turns alone
//! would therefore still let expensive transactions fill the pipeline ahead of each payment. They
//! have a queue of their own, which gets at most a quarter of the time while there are cheap ones.
//!
//! # Invariants
//! - The transactions of a request are executed in order. Different requests have no order.
//! - Neither queue starves the other.
//! - A job of a [withdrawn](Stage::Withdrawn) request gets no turn.

use crate::pipeline::job::CheckedJob;
use crate::pipeline::submission::{Stage, Submission};
use kanjo_ledger::PreparedTransaction;
use kanjo_limits::FairQueue;
use kanjo_types::Operation;
use kanjo_types::outcome::Refusal;
use kanjo_types::transaction::Cost;
use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

/// The approximate time after which a job yields to others that are waiting, in microseconds.
const TIME_SLICE_US: u64 = 2_000;
/// The estimated cost of a transfer, in microseconds. No operation is cheaper.
pub(crate) const TRANSFER_US: u64 = 3;
/// Cost from which a transaction is expensive, in microseconds.
const EXPENSIVE_US: u64 = 1_000;
/// The decoded size that takes about a microsecond to produce and to free, in bytes.
const DECODED_BYTES_PER_US: u64 = 1 << 10;
/// After an expensive turn, that queue pauses for this many times as long.
const PAUSE_FACTOR: u32 = 3;
/// The time for which only cheap jobs run once the links have carried an expensive one.
const CONGESTION_PAUSE: Duration = Duration::from_millis(100);
/// Time after a cheap job for which more are expected.
const CONTENTION: Duration = Duration::from_secs(1);

/// Estimates the execution time of a transaction, in microseconds. It is pessimistic where the cost
/// depends on the state. What a connection's transactions really cost corrects it upwards.
pub fn estimate_us(transaction: &PreparedTransaction) -> u64 {
    if transaction.is_payment() {
        return TRANSFER_US;
    }
    let of = |operation: &Operation| match operation.cost() {
        Cost::Transfer => TRANSFER_US,
        Cost::Ordinary => 50,
        Cost::Rows(count) => 50 + 3 * count as u64,
        Cost::PaymentProof(bytes) => 50 + bytes as u64 / 256,
        Cost::PacketProof(bytes) => 50 + bytes as u64 / 64,
        Cost::Expensive => EXPENSIVE_US,
    };
    transaction.transaction().body.operations.iter().map(of).sum()
}

/// Estimates the time in which a follower decodes a job, in microseconds. A dense transaction can
/// fail at once, and still hold up every block behind it there.
fn decoding_us(job: &CheckedJob) -> u64 {
    job.memory.as_ref().map_or(0, |permit| permit.amount() as u64 / DECODED_BYTES_PER_US)
}

/// The jobs of a request that have arrived.
#[derive(Default)]
struct Waiting {
    /// The position of the next transaction to execute.
    next: usize,
    jobs: BTreeMap<usize, CheckedJob>,
}

/// A job whose turn it is. It must be followed by [`RunQueue::finish`].
pub(crate) struct Turn {
    pub job: CheckedJob,
    pub is_expensive: bool,
}

/// The verified jobs that wait for the sequencer. The limit on transactions in flight bounds them.
#[derive(Default)]
pub(crate) struct RunQueue {
    requests: HashMap<u64, Waiting>,
    cheap: FairQueue<CheckedJob>,
    expensive: FairQueue<CheckedJob>,
    paused_until: Option<Instant>,
    last_cheap: Option<Instant>,
    was_expensive: bool,
}

impl RunQueue {
    /// Adds a job. It is queued once the earlier ones of its request have been executed.
    pub(crate) fn add(&mut self, job: CheckedJob) {
        // A single payment has no order to keep.
        if job.submission.count == 1 {
            match job.items.as_slice() {
                [] => drop(job.submission.advance(Stage::Executed)),
                _ => self.queue(job),
            }
            return;
        }
        let submission = job.submission.clone();
        self.requests.entry(submission.id).or_default().jobs.insert(job.first, job);
        self.queue_next(&submission);
    }

    fn queue_next(&mut self, submission: &Submission) {
        let Some(waiting) = self.requests.get_mut(&submission.id) else { return };
        while let Some(job) = waiting.jobs.remove(&waiting.next) {
            if job.items.as_slice().is_empty() {
                waiting.next = job.end;
                continue;
            }
            return self.queue(job);
        }
        if waiting.next >= submission.count {
            self.requests.remove(&submission.id);
            submission.advance(Stage::Executed);
        }
    }

    fn queue(&mut self, job: CheckedJob) {
        let caller = &job.submission.caller;
        let each_us = job.estimate_us.max(caller.execution_us());
        let each_us = each_us.max(decoding_us(&job) / job.items.len() as u64);
        let cost = (each_us * job.items.len() as u64).min(each_us.max(TIME_SLICE_US));
        job.submission.is_cheap.store(each_us < EXPENSIVE_US, Ordering::Relaxed);
        let queue = if each_us < EXPENSIVE_US { &mut self.cheap } else { &mut self.expensive };
        queue.push(&caller.client().clone(), cost, job);
    }

    /// Returns the job to execute now, if any.
    pub(crate) fn next(&mut self, now: Instant) -> Option<Turn> {
        let may_run = self.paused_until.is_none_or(|until| until <= now);
        while may_run && let Some(job) = self.expensive.pop() {
            if let Some(turn) = self.begin(job, true, now) {
                return Some(turn);
            }
        }
        self.next_cheap(now, |_| true)
    }

    /// Returns the next cheap job, if it consists of single transfers.
    pub(crate) fn next_transfers(&mut self, now: Instant) -> Option<Turn> {
        self.next_cheap(now, CheckedJob::is_all_transfers)
    }

    fn next_cheap(&mut self, now: Instant, is_wanted: fn(&CheckedJob) -> bool) -> Option<Turn> {
        loop {
            self.cheap.peek().filter(|job| is_wanted(job))?;
            let job = self.cheap.pop()?;
            self.last_cheap = Some(now);
            if let Some(turn) = self.begin(job, false, now) {
                return Some(turn);
            }
        }
    }

    /// Returns the job's turn, or refuses the job if its request has been withdrawn.
    fn begin(&mut self, job: CheckedJob, is_expensive: bool, now: Instant) -> Option<Turn> {
        let mut turn = Turn { job, is_expensive };
        if turn.job.submission.advance(Stage::Executing) {
            self.was_expensive = is_expensive;
            return Some(turn);
        }
        turn.job.refuse(Refusal::Overloaded);
        self.finish(Turn { is_expensive: false, ..turn }, Duration::ZERO, now);
        None
    }

    /// Ends a turn that took `took`. What is left of the job is queued again.
    pub(crate) fn finish(&mut self, turn: Turn, took: Duration, now: Instant) {
        let Turn { job, is_expensive } = turn;
        if is_expensive && self.is_contended(now) {
            let decoding_us = if job.items.as_slice().is_empty() { decoding_us(&job) } else { 0 };
            let took = took.max(Duration::from_micros(decoding_us));
            self.paused_until = Some(now + took * PAUSE_FACTOR);
        }
        if job.submission.count == 1 {
            return self.add(job);
        }
        let waiting = self.requests.entry(job.submission.id).or_default();
        if job.items.as_slice().is_empty() {
            waiting.next = job.end;
            self.queue_next(&job.submission);
        } else {
            waiting.next = job.first;
            self.add(job);
        }
    }

    /// Notes that no job can run, because too much waits for finality. If an expensive job has
    /// caused that, the next one must not take all the room again.
    pub(crate) fn note_congestion(&mut self, now: Instant) {
        if self.was_expensive && self.is_contended(now) {
            self.paused_until = self.paused_until.max(Some(now + CONGESTION_PAUSE));
        }
    }

    /// Returns the time at which a paused job may run, if one is waiting.
    pub(crate) fn resumes_at(&self) -> Option<Instant> {
        self.paused_until.filter(|_| !self.expensive.is_empty())
    }

    /// Returns whether cheap jobs are waiting or can be expected.
    pub(crate) fn is_contended(&self, now: Instant) -> bool {
        !self.cheap.is_empty() || self.last_cheap.is_some_and(|last| now < last + CONTENTION)
    }

    /// Returns whether no job is ready for a turn.
    pub(crate) fn is_empty(&self) -> bool {
        self.cheap.is_empty() && self.expensive.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pipeline::job::Item;
    use crate::pipeline::submission::tests::{callers, submission};
    use bytes::Bytes;
    use kanjo_limits::Caller;
    use kanjo_types::transaction::RefusalError;
    use proptest::prelude::*;

    /// Returns a request as `count` jobs of two transactions each.
    fn jobs(caller: &Caller, count: usize, estimate_us: u64) -> Vec<CheckedJob> {
        let submission = submission(caller, &vec![Bytes::new(); 2 * count]);
        let item = || Item::Refused(RefusalError::new(Refusal::Expired, ""));
        let job = |number| {
            let (submission, items) = (submission.clone(), vec![item(), item()].into_iter());
            CheckedJob {
                submission,
                first: 2 * number,
                end: 2 * number + 2,
                items,
                estimate_us,
                memory: None,
            }
        };
        (0..count).map(job).collect()
    }

    /// Executes one transaction. Returns its connection and position, and whether it was expensive.
    fn step(run_queue: &mut RunQueue, now: &mut Instant) -> Option<(u64, usize, bool)> {
        let mut turn = run_queue.next(*now)?;
        let done = (turn.job.submission.caller.connection(), turn.job.first, turn.is_expensive);
        let took = Duration::from_millis(if turn.is_expensive { 10 } else { 1 });
        turn.job.items.next();
        turn.job.first += 1;
        *now += took;
        run_queue.finish(turn, took, *now);
        Some(done)
    }

    #[test]
    fn expensive_transactions_get_all_the_time_alone_and_a_quarter_otherwise() {
        let (mut run_queue, mut now) = (RunQueue::default(), Instant::now());
        let [attacker, honest] = callers();
        jobs(&attacker, 100, EXPENSIVE_US).into_iter().for_each(|job| run_queue.add(job));
        assert!((0..10).all(|_| step(&mut run_queue, &mut now).is_some()));
        jobs(&honest, 150, 3).into_iter().for_each(|job| run_queue.add(job));
        let turns = (0..310).filter_map(|_| step(&mut run_queue, &mut now));
        assert_eq!(turns.filter(|(.., is_expensive)| *is_expensive).count(), 10);
    }

    #[test]
    fn a_dense_transaction_is_expensive_although_it_fails_at_once() {
        let (mut run_queue, [caller, _]) = (RunQueue::default(), callers());
        let job = jobs(&caller, 1, 50).remove(0);
        run_queue.add(CheckedJob { memory: Some(caller.take_decoded(8 << 20).unwrap()), ..job });
        assert_eq!(step(&mut run_queue, &mut Instant::now()), Some((0, 0, true)));
    }

    #[test]
    fn a_connection_is_expensive_once_its_transactions_were() {
        let (mut run_queue, [caller, _]) = (RunQueue::default(), callers());
        caller.note_execution(Duration::from_millis(10));
        jobs(&caller, 1, 3).into_iter().for_each(|job| run_queue.add(job));
        assert_eq!(step(&mut run_queue, &mut Instant::now()), Some((0, 0, true)));
    }

    #[test]
    fn after_congestion_by_an_expensive_job_a_cheap_one_goes_first() {
        let (mut run_queue, mut now) = (RunQueue::default(), Instant::now());
        let [heavy, modest] = callers();
        let all = [jobs(&heavy, 1, 5_000), jobs(&heavy, 1, 5_000), jobs(&modest, 1, 3)];
        all.into_iter().flatten().for_each(|job| run_queue.add(job));
        for is_expensive in [true, false, true] {
            assert_eq!(step(&mut run_queue, &mut now).map(|it| it.2), Some(is_expensive));
            now += Duration::from_secs(10);
            run_queue.note_congestion(now);
        }
    }

    #[test]
    fn a_request_can_be_withdrawn_until_its_first_turn_and_abandoned_at_any_time() {
        let (mut run_queue, mut now) = (RunQueue::default(), Instant::now());
        let [early, late] = callers().map(|caller| jobs(&caller, 3, 3));
        let [withdrawn, abandoned] = [&early, &late].map(|jobs| jobs[0].submission.clone());
        early.into_iter().chain(late).for_each(|job| run_queue.add(job));
        assert!(withdrawn.withdraw());
        assert_eq!(step(&mut run_queue, &mut now), Some((1, 0, false)));
        assert!(!abandoned.withdraw());
        abandoned.advance(Stage::Withdrawn);
        assert_eq!(step(&mut run_queue, &mut now), None);
        assert!(run_queue.requests.is_empty() && run_queue.is_empty());
    }

    proptest! {
        #[test]
        fn each_request_runs_in_order_however_its_jobs_arrive(
            arrival in Just((0..16).collect::<Vec<usize>>()).prop_shuffle(),
            answered in 0usize..16,
        ) {
            let (mut run_queue, mut now) = (RunQueue::default(), Instant::now());
            let all = callers().into_iter().flat_map(|caller| jobs(&caller, 8, 3));
            let (mut all, mut executed): (Vec<_>, _) = (all.map(Some).collect(), Vec::new());
            all[answered].as_mut().unwrap().items = Vec::new().into_iter();
            for number in arrival {
                run_queue.add(all[number].take().unwrap());
                executed.extend(step(&mut run_queue, &mut now));
            }
            executed.extend(std::iter::from_fn(|| step(&mut run_queue, &mut now)));
            executed.sort_by_key(|(connection, ..)| *connection);
            let positions = executed.iter().map(|(connection, at, _)| *connection as usize * 16 + at);
            prop_assert!(positions.eq((0..32).filter(|at| at / 2 != answered)));
            prop_assert!(run_queue.requests.is_empty());
        }
    }
}
