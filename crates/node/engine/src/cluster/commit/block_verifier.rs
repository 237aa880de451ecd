//! The block verifier thread: runs the [verifier](kanjo_replica::pipeline::verifier) of
//! `kanjo-replica` on a pool of workers.

use crate::pipeline::sequencer::{StateQuery, ToSequencer};
use crossbeam_channel::{Receiver, Sender, unbounded};
use kanjo_node_data::health::HealthMonitor;
use kanjo_node_data::metrics::{Metrics, Stage};
use kanjo_node_data::persist::pacing::Pacing;
use kanjo_node_data::priority::run_at_low_priority;
use kanjo_replica::pipeline::verifier::{self, Action, Input, Task, Verifier};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Minimum time between thread switches, so that a member near the catch-up threshold does not
/// flap.
const SWITCH_INTERVAL_MIN: Duration = Duration::from_millis(250);

/// A message that reaches the sequencer through the verifier, in order.
pub(crate) type ToVerifier = Input<StateQuery>;

/// The block verifier thread.
#[expect(missing_docs, reason = "names and types describe the rest")]
pub struct BlockVerifier {
    pub verifier: Verifier,
    pub pacing: Arc<dyn Pacing>,
    pub health: HealthMonitor,
    pub metrics: Arc<Metrics>,
    pub heights: Receiver<ToVerifier>,
    pub sequencer: Sender<ToSequencer>,
}

/// A task for the worker pool.
type Job = Box<dyn FnOnce() + Send>;

/// Both ends of the worker pool's queue.
struct WorkerPool {
    sender: Sender<Job>,
    receiver: Receiver<Job>,
}

impl WorkerPool {
    /// Applies `work` to each part in parallel and returns the results in order.
    fn map_parallel<T: Send + 'static, R: Send + 'static>(
        &self,
        parts: Vec<T>,
        work: impl Fn(T) -> R + Clone + Send + 'static,
    ) -> Vec<R> {
        let (done, results) = unbounded();
        let count = parts.len();
        for (number, part) in parts.into_iter().enumerate() {
            let (work, done) = (work.clone(), done.clone());
            // Neither send matters: `self` holds the job receiver, and the caller may have stopped.
            let _ = self.sender.send(Box::new(move || drop(done.send((number, work(part))))));
        }
        drop(done);
        while let Ok(job) = self.receiver.try_recv() {
            job();
        }
        let mut results: Vec<(usize, R)> = results.into_iter().collect();
        // A worker's panic ends this thread and with it the node; there is no retry.
        if results.len() < count {
            // The worker has reported its panic, or the failure of the state store.
            std::panic::resume_unwind(Box::new("a signature verification thread panicked"));
        }
        results.sort_by_key(|(number, _)| *number);
        results.into_iter().map(|(_, result)| result).collect()
    }
}

impl BlockVerifier {
    /// Runs until the finality thread or the sequencer has stopped.
    pub fn run(mut self) {
        // Catch-up uses all the CPU it can get, and this stage paces the later ones, so it runs at
        // low priority. That needs separate threads, because a thread cannot raise its priority
        // again.
        while self.run_while(false) {
            let verifier = &mut self;
            if !run_at_low_priority(move || verifier.run_while(true)) {
                return;
            }
        }
    }

    /// Verifies blocks for as long as the catch-up state equals `is_behind`. Returns `false` when
    /// the verifier must stop.
    fn run_while(&self, is_behind: bool) -> bool {
        // Keep the workers alive: a new thread per chunk would request its memory from the kernel
        // again.
        let (put, take) = unbounded::<Job>();
        std::thread::scope(|scope| {
            for _ in 1..self.verifier.threads {
                let (jobs, metrics) = (take.clone(), &self.metrics);
                scope.spawn(move || run_worker(metrics, &jobs));
            }
            // The workers end when this is dropped.
            let jobs = WorkerPool { sender: put, receiver: take };
            let cpu = self.metrics.thread(Stage::Signature);
            let since = Instant::now();
            while self.pacing.is_catching_up() == is_behind || since.elapsed() < SWITCH_INTERVAL_MIN
            {
                if !self.heights.recv().is_ok_and(|first| self.verify_and_forward(first, &jobs)) {
                    return false;
                }
                cpu.lap();
            }
            true
        })
    }

    /// Verifies `first` and the blocks queued after it, and sends them to the sequencer. Returns
    /// `false` when the verifier must stop.
    fn verify_and_forward(&self, first: ToVerifier, jobs: &WorkerPool) -> bool {
        let queued = || self.heights.try_recv().ok();
        let group = verifier::group(first, self.pacing.is_catching_up(), queued);
        let actions = self.verifier.verify(group, &|tasks| jobs.map_parallel(tasks, Task::run));
        actions.into_iter().all(|action| match action {
            Action::Send(message) => self.sequencer.send(message).is_ok(),
            Action::Rollback(why) => {
                self.health.request_rollback(&why.reason, why.void);
                false
            }
        })
    }
}

/// Runs jobs until the queue is closed.
fn run_worker(metrics: &Metrics, jobs: &Receiver<Job>) {
    let cpu = metrics.thread(Stage::Signature);
    while let Ok(job) = jobs.recv() {
        job();
        cpu.lap();
    }
}
