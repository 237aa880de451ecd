//! The fair queue in front of signature verification. Workers cut a small job off the request that
//! is due, so a large request delays a payment by one job and not by its whole length.
//!
//! While many payments are in flight, more are about to arrive. A worker then
//! [waits briefly](Gathering) for enough signatures to fill a SIMD batch.
//!
//! # Invariants
//! - A request has at most one entry in the fair queue, however many parts of it are waiting.
//! - One invalid signature makes its whole batch slower. So connections with a good record share a
//!   batch only with each other, and those without a record share only a small one.
//! - A payment that is alone in flight never waits.

use crate::pipeline::submission::Submission;
use bytes::Bytes;
use kanjo_limits::{FairQueue, Gathering, Sharing};
use parking_lot::{Condvar, Mutex};
use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Instant;

/// Maximum number of transactions in a job.
const JOB_MAX: usize = 512;
/// Size at which a job is closed, so that one job cannot overfill a block many times over.
const JOB_BYTES_MAX: usize = 1 << 20;
/// A worker merges small jobs into one signature batch of this many transactions, or of
/// `BATCH_BUSY_MIN` while the queue is long enough to keep the other workers busy. Large
/// transactions take longer, so a batch also ends at [`JOB_BYTES_MAX`].
pub(crate) const BATCH_MIN: usize = 256;
const BATCH_BUSY_MIN: usize = 2_048;
/// Number of jobs merged under load, even if they are full: larger batches lower the cost per
/// signature.
const BATCH_BUSY_JOBS: usize = 10;
/// Number of queued transactions above which all workers have enough to do.
const BUSY_TRANSACTIONS: usize = 1_024;
/// Number of bytes whose decoding and hashing cost as much as one signature in a batch.
const BYTES_PER_COST: usize = 512;
/// Cost of a job in the slow lane, in unbatched Ed25519 verifications: a few milliseconds.
pub(crate) const SLOW_JOB_COST: usize = 70;
/// The most transactions of connections without a good record that a worker takes at a time from
/// several requests, and the most from each of those.
const DOUBTFUL_MAX: usize = 64;
const DOUBTFUL_JOB_MAX: usize = 4;

/// Consecutive transactions of one submission.
pub(crate) struct Job {
    pub submission: Arc<Submission>,
    /// The position of the job's first transaction in the submission.
    pub first: usize,
    pub raws: VecDeque<Bytes>,
    /// The cost of one transaction, if it is known to be too expensive for a batch.
    pub slow_cost: Option<usize>,
}

/// A step of a worker. It passes the results on before it takes the next step.
pub(crate) enum Task {
    /// Verify these jobs as one batch.
    Verify(Vec<Job>),
    /// Refuse these jobs, because their connection has sent too many invalid signatures.
    Refuse(Vec<Job>),
}

/// The next job of a request.
struct Turn {
    submission: Arc<Submission>,
    count: usize,
    bytes: usize,
    sharing: Sharing,
    is_slow: bool,
}

impl Turn {
    /// Returns the number of its transactions whose connection has no good record.
    fn doubtful(&self) -> usize {
        if self.sharing == Sharing::Proven { 0 } else { self.count }
    }

    /// Returns whether a worker may take it together with other turns.
    fn may_join(&self) -> bool {
        !self.is_slow && self.doubtful() <= DOUBTFUL_JOB_MAX
    }
}

#[derive(Default)]
struct State {
    turns: FairQueue<Turn>,
    /// The waiting parts of each request, by its id.
    parts: HashMap<u64, VecDeque<Job>>,
    transactions: usize,
    /// The time until which the queued transactions wait for more, and the number that they want.
    gather_until: Option<Instant>,
    gather_count: usize,
    is_closed: bool,
}

/// A queue of transactions for a group of worker threads. The limit on transactions in flight
/// bounds its length.
#[derive(Default)]
pub(crate) struct JobQueue {
    state: Mutex<State>,
    changed: Condvar,
}

impl JobQueue {
    /// Queues a part of a request, which must not be empty. Returns it if the queue is closed.
    /// If it is the first in the queue, it waits for others as `gathering` says.
    pub(crate) fn push(&self, part: Job, gathering: Option<Gathering>) -> Result<(), Job> {
        let (now, mut state) = (Instant::now(), self.state.lock());
        if state.is_closed {
            return Err(part);
        }
        let (id, is_first) = (part.submission.id, state.turns.is_empty());
        if let Some(Gathering { count, time }) = gathering.filter(|_| is_first) {
            (state.gather_until, state.gather_count) = (Some(now + time), count);
        }
        state.transactions += part.raws.len();
        if state.transactions >= state.gather_count {
            state.gather_until = None;
        }
        let parts = state.parts.entry(id).or_default();
        parts.push_back(part);
        if parts.len() == 1 {
            state.queue_turn(id, now);
        }
        // The worker that the first payment woke is still waiting for the others.
        if is_first || state.gather_until.is_none() {
            self.changed.notify_one();
        }
        Ok(())
    }

    /// Blocks until there is work. Returns `None` once the queue is closed and empty.
    pub(crate) fn take(&self) -> Option<Vec<Task>> {
        let mut state = self.state.lock();
        while !state.is_closed {
            match state.gather_until.filter(|until| Instant::now() < *until) {
                Some(until) => drop(self.changed.wait_until(&mut state, until)),
                None if state.turns.is_empty() => self.changed.wait(&mut state),
                None => break,
            }
        }
        state.gather_until = None;
        let tasks = state.next_tasks(Instant::now());
        if !state.turns.is_empty() {
            self.changed.notify_one();
        }
        tasks
    }

    /// Refuses further parts. The workers end once the queue is empty.
    pub(crate) fn close(&self) {
        self.state.lock().is_closed = true;
        self.changed.notify_all();
    }
}

impl State {
    /// Sizes the request's next job and queues it by its cost.
    fn queue_turn(&mut self, id: u64, now: Instant) {
        let Some(part) = self.parts.get(&id).and_then(VecDeque::front) else {
            self.parts.remove(&id);
            return;
        };
        let caller = &part.submission.caller;
        let (trust, unit) = (caller.trust(now), part.slow_cost.unwrap_or(1).max(1));
        let count_max = part.slow_cost.map_or(JOB_MAX, |_| SLOW_JOB_COST.div_ceil(unit));
        let (mut count, mut bytes) = (0, 0);
        for raw in part.raws.iter().take(count_max.min(trust.job_max)) {
            // A large transaction gets a job of its own, so that it does not hide among small ones.
            if count > 0 && bytes + raw.len() > JOB_BYTES_MAX {
                break;
            }
            (count, bytes) = (count + 1, bytes + raw.len());
        }
        let cost = (count * unit + bytes / BYTES_PER_COST) as u64 * trust.weight;
        let (submission, is_slow) = (part.submission.clone(), part.slow_cost.is_some());
        let turn = Turn { submission, count, bytes, sharing: trust.sharing, is_slow };
        self.turns.push(caller.client(), cost, turn);
    }

    /// Takes the turns that are due, and sorts them into batches. The most trusted comes first, so
    /// that it does not wait for the others.
    fn next_tasks(&mut self, now: Instant) -> Option<Vec<Task>> {
        let (mut proven, mut unproven, mut alone) = (Vec::new(), Vec::new(), Vec::new());
        let (mut count, mut doubtful, mut bytes) = (0, 0, 0);
        let mut turn = self.turns.pop()?;
        loop {
            if turn.submission.caller.trust(now).is_refused {
                let parts = self.parts.remove(&turn.submission.id).unwrap_or_default();
                self.transactions -= parts.iter().map(|part| part.raws.len()).sum::<usize>();
                alone.push(Task::Refuse(parts.into()));
            } else {
                let job = self.cut(&turn, now)?;
                match turn.sharing {
                    Sharing::Proven => proven.push(job),
                    Sharing::Unproven => unproven.push(job),
                    Sharing::Alone => alone.push(Task::Verify(vec![job])),
                }
            }
            (count, bytes) = (count + turn.count, bytes + turn.bytes);
            doubtful += turn.doubtful();
            let fits = |next: &Turn| {
                next.may_join()
                    && bytes + next.bytes <= JOB_BYTES_MAX
                    && doubtful + next.doubtful() <= DOUBTFUL_MAX
            };
            let wants_more = turn.may_join() && self.wants_more(count, proven.len());
            if !wants_more || !self.turns.peek().is_some_and(fits) {
                break;
            }
            turn = self.turns.pop()?;
        }
        let shared = [proven, unproven].into_iter().filter(|jobs| !jobs.is_empty());
        Some(shared.map(Task::Verify).chain(alone).collect())
    }

    fn wants_more(&self, transactions: usize, jobs: usize) -> bool {
        match self.transactions > BUSY_TRANSACTIONS {
            true => transactions < BATCH_BUSY_MIN || jobs < BATCH_BUSY_JOBS,
            false => transactions < BATCH_MIN,
        }
    }

    /// Takes the job of `turn` from its request, and queues the request's next turn.
    fn cut(&mut self, turn: &Turn, now: Instant) -> Option<Job> {
        let parts = self.parts.get_mut(&turn.submission.id)?;
        let part = parts.front_mut()?;
        let raws = part.raws.drain(..turn.count).collect();
        let job = Job { submission: turn.submission.clone(), raws, ..*part };
        part.first += turn.count;
        if part.raws.is_empty() {
            parts.pop_front();
        }
        self.transactions -= turn.count;
        self.queue_turn(turn.submission.id, now);
        Some(job)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pipeline::tests::{callers, submission};
    use kanjo_limits::{Caller, ClientId, Limiter, Limits};
    use std::time::Duration;

    fn job(caller: &Caller, count: usize, slow_cost: Option<usize>) -> Job {
        let raws = vec![Bytes::from_static(&[0; 200]); count];
        Job { submission: submission(caller, &raws), first: 0, raws: raws.into(), slow_cost }
    }

    fn push(queue: &JobQueue, caller: &Caller, count: usize, slow_cost: Option<usize>) {
        assert!(queue.push(job(caller, count, slow_cost), None).is_ok());
    }

    /// Returns the connection and the length of each job, for each batch of the next worker.
    fn batches(queue: &JobQueue) -> Vec<Vec<(u64, usize)>> {
        let describe = |task| {
            let Task::Verify(jobs) = task else { panic!("a job was refused") };
            jobs.iter().map(|job| (job.submission.caller.connection(), job.raws.len())).collect()
        };
        queue.take().expect("work").into_iter().map(describe).collect()
    }

    fn batch(queue: &JobQueue) -> Vec<(u64, usize)> {
        let [only] = batches(queue).try_into().expect("one batch");
        only
    }

    /// Returns clients 0 to `count` - 1, each on the connection of its number.
    fn clients(count: u8) -> Vec<Caller> {
        let limiter = Limiter::new(Limits::default());
        let client = |n: u8| limiter.caller(ClientId::of_address([127, 0, 1, n].into()), n.into());
        (0..count).map(client).collect()
    }

    #[test]
    fn single_payments_share_a_batch_only_with_connections_of_the_same_standing() {
        let (queue, clients, now) = (JobQueue::default(), clients(6), Instant::now());
        for [forger, _new, regular] in clients.as_chunks().0 {
            forger.note_signatures(0, 50, now);
            regular.note_signatures(1, 0, now);
        }
        clients.iter().for_each(|client| push(&queue, client, 1, None));
        let expected = [vec![(2, 1), (5, 1)], vec![(1, 1), (4, 1)], vec![(0, 1)], vec![(3, 1)]];
        assert_eq!(batches(&queue), expected);
    }

    #[test]
    fn a_batch_of_connections_without_a_record_is_small() {
        let queue = JobQueue::default();
        clients(100).iter().for_each(|client| push(&queue, client, 1, None));
        assert_eq!([batch(&queue).len(), batch(&queue).len()], [DOUBTFUL_MAX, 100 - DOUBTFUL_MAX]);
    }

    #[test]
    fn a_worker_waits_until_the_batch_is_complete_or_its_time_is_up() {
        let (queue, clients) = (JobQueue::default(), clients(40));
        let push = |client, time| {
            assert!(queue.push(job(client, 1, None), Some(Gathering { count: 40, time })).is_ok());
        };
        push(&clients[0], Duration::from_hours(1));
        std::thread::scope(|scope| {
            let worker = scope.spawn(|| batch(&queue).len());
            std::thread::sleep(Duration::from_millis(20));
            clients[1..].iter().for_each(|client| push(client, Duration::ZERO));
            assert_eq!(worker.join().unwrap(), 40);
        });
        push(&clients[0], Duration::from_millis(1));
        assert_eq!(batch(&queue), [(0, 1)]);
    }

    #[test]
    fn a_payment_overtakes_a_flood_from_its_own_address_and_shares_no_batch_with_it() {
        let (queue, [flood, honest]) = (JobQueue::default(), callers());
        honest.note_signatures(1_000, 0, Instant::now());
        push(&queue, &flood, 60_000, None);
        assert_eq!(batch(&queue), [(0, 64)]);
        push(&queue, &honest, 1, None);
        push(&queue, &honest, 2, None);
        assert_eq!(batch(&queue), [(1, 1), (1, 2)]);
        flood.note_signatures(0, 2_000, Instant::now());
        let tasks = queue.take().unwrap();
        let [Task::Refuse(rest)] = &tasks[..] else { panic!("the flood is still verified") };
        assert_eq!((rest[0].first, rest[0].raws.len()), (64, 60_000 - 64));
        queue.close();
        assert!(queue.take().is_none());
        let state = queue.state.lock();
        assert!(state.parts.is_empty() && state.transactions == 0);
    }

    #[test]
    fn jobs_grow_with_a_good_record_and_are_small_if_expensive() {
        let (queue, [caller, _]) = (JobQueue::default(), callers());
        caller.note_signatures(1_000, 0, Instant::now());
        push(&queue, &caller, 2, Some(112));
        assert_eq!([batch(&queue), batch(&queue)], [[(0, 1)], [(0, 1)]]);
        push(&queue, &caller, 60_000, None);
        assert_eq!(batch(&queue), [(0, JOB_MAX); BATCH_BUSY_JOBS]);
    }
}
