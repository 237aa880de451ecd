//! The fair queue in front of signature verification. Workers cut a small job off the request that
//! is due, so a large request delays a payment by one job and not by its whole length.
//!
//! # Invariants
//! - A request has at most one entry in the fair queue, however many parts of it are waiting.
//! - Only jobs of connections with a good record share a signature batch, because one invalid
//!   signature makes the whole batch slower.

use crate::pipeline::submission::Submission;
use bytes::Bytes;
use kanjo_limits::FairQueue;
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

/// Consecutive transactions of one submission.
pub(crate) struct Job {
    pub submission: Arc<Submission>,
    /// The position of the job's first transaction in the submission.
    pub first: usize,
    pub raws: VecDeque<Bytes>,
    /// The cost of one transaction, if it is known to be too expensive for a batch.
    pub slow_cost: Option<usize>,
}

/// A worker's next task.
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
    may_share_batch: bool,
}

#[derive(Default)]
struct State {
    turns: FairQueue<Turn>,
    /// The waiting parts of each request, by its id.
    parts: HashMap<u64, VecDeque<Job>>,
    transactions: usize,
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
    pub(crate) fn push(&self, part: Job) -> Result<(), Job> {
        let mut state = self.state.lock();
        if state.is_closed {
            return Err(part);
        }
        let id = part.submission.id;
        state.transactions += part.raws.len();
        let parts = state.parts.entry(id).or_default();
        parts.push_back(part);
        if parts.len() == 1 {
            state.queue_turn(id);
        }
        self.changed.notify_one();
        Ok(())
    }

    /// Blocks until there is work. Returns `None` once the queue is closed and empty.
    pub(crate) fn take(&self) -> Option<Task> {
        let mut state = self.state.lock();
        while state.turns.is_empty() && !state.is_closed {
            self.changed.wait(&mut state);
        }
        let task = state.next_task();
        if !state.turns.is_empty() {
            self.changed.notify_one();
        }
        task
    }

    /// Refuses further parts. The workers end once the queue is empty.
    pub(crate) fn close(&self) {
        self.state.lock().is_closed = true;
        self.changed.notify_all();
    }
}

impl State {
    /// Sizes the request's next job and queues it by its cost.
    fn queue_turn(&mut self, id: u64) {
        let Some(part) = self.parts.get(&id).and_then(VecDeque::front) else {
            self.parts.remove(&id);
            return;
        };
        let caller = &part.submission.caller;
        let (trust, unit) = (caller.trust(Instant::now()), part.slow_cost.unwrap_or(1).max(1));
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
        let may_share_batch = trust.may_share_batch && part.slow_cost.is_none();
        let turn = Turn { submission: part.submission.clone(), count, bytes, may_share_batch };
        self.turns.push(caller.client(), cost, turn);
    }

    fn next_task(&mut self) -> Option<Task> {
        let turn = self.turns.pop()?;
        if turn.submission.caller.trust(Instant::now()).is_refused {
            let parts = self.parts.remove(&turn.submission.id)?;
            self.transactions -= parts.iter().map(|part| part.raws.len()).sum::<usize>();
            return Some(Task::Refuse(parts.into()));
        }
        let (mut count, mut bytes, mut jobs) = (turn.count, turn.bytes, vec![self.cut(&turn)?]);
        while turn.may_share_batch && self.wants_more(count, jobs.len()) {
            let fits = |next: &Turn| next.may_share_batch && bytes + next.bytes <= JOB_BYTES_MAX;
            if !self.turns.peek().is_some_and(fits) {
                break;
            }
            let next = self.turns.pop()?;
            (count, bytes) = (count + next.count, bytes + next.bytes);
            jobs.push(self.cut(&next)?);
        }
        Some(Task::Verify(jobs))
    }

    fn wants_more(&self, transactions: usize, jobs: usize) -> bool {
        match self.transactions > BUSY_TRANSACTIONS {
            true => transactions < BATCH_BUSY_MIN || jobs < BATCH_BUSY_JOBS,
            false => transactions < BATCH_MIN,
        }
    }

    /// Takes the job of `turn` from its request, and queues the request's next turn.
    fn cut(&mut self, turn: &Turn) -> Option<Job> {
        let parts = self.parts.get_mut(&turn.submission.id)?;
        let part = parts.front_mut()?;
        let raws = part.raws.drain(..turn.count).collect();
        let job = Job { submission: turn.submission.clone(), raws, ..*part };
        part.first += turn.count;
        if part.raws.is_empty() {
            parts.pop_front();
        }
        self.transactions -= turn.count;
        self.queue_turn(turn.submission.id);
        Some(job)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pipeline::tests::{callers, submission};
    use kanjo_limits::Caller;

    fn push(queue: &JobQueue, caller: &Caller, count: usize, slow_cost: Option<usize>) {
        let raws = vec![Bytes::from_static(&[0; 200]); count];
        let submission = submission(caller, &raws);
        assert!(queue.push(Job { submission, first: 0, raws: raws.into(), slow_cost }).is_ok());
    }

    /// Returns the connection and the length of each job in the next batch.
    fn batch(queue: &JobQueue) -> Vec<(u64, usize)> {
        let Some(Task::Verify(jobs)) = queue.take() else { panic!("nothing to verify") };
        jobs.iter().map(|job| (job.submission.caller.connection(), job.raws.len())).collect()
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
        let Some(Task::Refuse(rest)) = queue.take() else { panic!("the flood is still verified") };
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
