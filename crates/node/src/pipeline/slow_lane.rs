//! Slow lane: a separate queue for transactions whose signatures or keys are expensive to check.
//! Sixteen invalid P-256 signatures cost as much as four hundred payments, and anyone can send
//! them.
//!
//! ```text
//!  worker ── placeholder ───────────────────────▶ sequencer: continues with the next ticket
//!     └── job ─▶ this queue ─▶ slow-lane threads ─▶ takes these jobs in order once they are ready
//! ```
//! These threads share the CPU with all others, so payments keep flowing. The queue is bounded and
//! does not count towards the node's in-flight limit.
//!
//! # Invariants
//! - The transactions of a request keep their order: those that follow a slow job in the same
//!   request wait for it.

use crate::health::{Health, HealthMonitor};
use crate::metrics::Stage;
use crate::pipeline::admission::{AdmissionContext, CheckedJob, Item, Job, check};
use crate::pipeline::in_flight::InFlightCount;
use crate::pipeline::sequencer::ToSequencer;
use crossbeam_channel::{Receiver, Sender, unbounded};
use kanjo_types::outcome::Refusal;
use kanjo_types::transaction::RefusalError;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// Maximum number and total size of the queued transactions.
const TRANSACTIONS_MAX: usize = 16_384;
const BYTES_MAX: usize = 64 << 20;

#[derive(Default)]
struct Backlog {
    transactions: AtomicUsize,
    bytes: AtomicUsize,
    /// The node's count, from which queued transactions are taken out.
    in_flight: InFlightCount,
}

/// The sending end of the slow lane, used by admission workers.
#[derive(Clone)]
pub(crate) struct SlowLane {
    jobs: Sender<Job>,
    backlog: Arc<Backlog>,
}

/// The receiving end of the slow lane.
#[derive(Clone)]
pub(crate) struct SlowLaneWorker {
    jobs: Receiver<Job>,
    backlog: Arc<Backlog>,
}

/// Creates a slow lane.
pub(crate) fn queue(in_flight: InFlightCount) -> (SlowLane, SlowLaneWorker) {
    // `defer` enforces the bounds.
    let (sender, jobs) = unbounded();
    let backlog = Arc::new(Backlog { in_flight, ..Backlog::default() });
    (SlowLane { jobs: sender, backlog: backlog.clone() }, SlowLaneWorker { jobs, backlog })
}

fn size(job: &Job) -> (usize, usize) {
    (job.raws.len(), job.raws.iter().map(bytes::Bytes::len).sum())
}

/// Refuses every transaction of the job.
fn refused(job: Job, refusal: Refusal) -> CheckedJob {
    let Job { ticket, submission, first, raws } = job;
    let refuse = |_| Item::Refused(RefusalError::new(refusal, "node"));
    CheckedJob { ticket, submission, first, items: Some(raws.iter().map(refuse).collect()) }
}

impl SlowLane {
    /// Queues a job, or refuses it if the lane is full. Returns the placeholder or the refusals
    /// that the sequencer gets under the job's ticket.
    pub(crate) fn defer(&self, job: Job) -> CheckedJob {
        let (transactions, bytes) = size(&job);
        let backlog = &self.backlog;
        let before = backlog.transactions.fetch_add(transactions, Ordering::AcqRel);
        let bytes_before = backlog.bytes.fetch_add(bytes, Ordering::AcqRel);
        if before + transactions > TRANSACTIONS_MAX || bytes_before + bytes > BYTES_MAX {
            backlog.transactions.fetch_sub(transactions, Ordering::AcqRel);
            backlog.bytes.fetch_sub(bytes, Ordering::AcqRel);
            return refused(job, Refusal::Overloaded);
        }
        self.backlog.in_flight.fetch_sub(transactions, Ordering::AcqRel);
        let (ticket, first) = (job.ticket, job.first);
        let submission = job.submission.clone();
        // Cannot fail: the receiving threads outlive the sending ones.
        let _ = self.jobs.send(job);
        CheckedJob { ticket, submission, first, items: None }
    }
}

impl SlowLaneWorker {
    /// Processes jobs until all senders are gone and the queue is empty.
    pub(crate) fn work(
        &self,
        context: &AdmissionContext,
        health: &HealthMonitor,
        sequencer: &Sender<ToSequencer>,
    ) {
        let clock = context.metrics.thread(Stage::Signature);
        while let Ok(job) = self.jobs.recv() {
            let (transactions, bytes) = size(&job);
            let is_running = matches!(health.current(), Health::Running | Health::StorageFull);
            let checked = if is_running {
                check(context, vec![job], None)
            } else {
                vec![refused(job, Refusal::Stopping)]
            };
            self.backlog.transactions.fetch_sub(transactions, Ordering::AcqRel);
            self.backlog.bytes.fetch_sub(bytes, Ordering::AcqRel);
            // From here on they count towards the in-flight limit again.
            self.backlog.in_flight.fetch_add(transactions, Ordering::AcqRel);
            for checked in checked {
                if sequencer.send(ToSequencer::SlowLane(checked)).is_err() {
                    return;
                }
            }
            clock.lap();
        }
    }
}
