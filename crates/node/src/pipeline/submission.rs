//! Submissions: each collects the outcomes of one request's transactions, and responds once all of
//! them are known.

use bytes::{Bytes, BytesMut};
use kanjo_api::SubmitOutcome;
use kanjo_types::TransactionId;
use kanjo_types::stored::Entry;
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use tokio::sync::{OwnedSemaphorePermit, oneshot};

/// An in-flight submit request, which collects an outcome for each of its transactions.
pub(crate) struct Submission {
    /// The total size of all frames. Transactions are slices of the request body, so each keeps all
    /// of it alive.
    bytes: usize,
    outcomes: Mutex<Vec<Option<SubmitOutcome>>>,
    remaining: AtomicUsize,
    done: Mutex<Option<oneshot::Sender<Vec<SubmitOutcome>>>>,
    /// Whether one of its jobs went to the slow lane, so that all its later jobs must wait.
    pub is_deferred: AtomicBool,
    /// The request's share of the body budget. It is released when the last transaction has an
    /// outcome, even if the client has disconnected.
    _permit: Option<OwnedSemaphorePermit>,
}

/// Maximum ratio of a request's size to that of the recorded transactions that keep it in memory.
const RETAINED_RATIO_MAX: usize = 4;

impl Submission {
    pub(crate) fn new(
        raws: &[Bytes],
        permit: Option<OwnedSemaphorePermit>,
    ) -> (Arc<Self>, oneshot::Receiver<Vec<SubmitOutcome>>) {
        let (sender, receiver) = oneshot::channel();
        let count = raws.len();
        let submission = Self {
            bytes: raws.iter().map(|raw| size_of::<u32>() + raw.len()).sum(),
            outcomes: Mutex::new(vec![None; count]),
            remaining: AtomicUsize::new(count),
            done: Mutex::new(Some(sender)),
            is_deferred: AtomicBool::new(false),
            _permit: permit,
        };
        (Arc::new(submission), receiver)
    }

    /// Copies a job's recorded transactions into their own buffer, unless they are a large part of
    /// the request. Entries outlive the request's permit, and one payment must not keep megabytes
    /// of refused ones in memory.
    pub(crate) fn detach(&self, entries: &mut [Entry]) {
        let recorded: usize = entries.iter().map(|entry| entry.raw.len()).sum();
        if recorded * RETAINED_RATIO_MAX >= self.bytes {
            return;
        }
        let mut own = BytesMut::with_capacity(recorded);
        for entry in entries {
            own.extend_from_slice(&entry.raw);
            entry.raw = own.split().freeze();
        }
    }

    /// Sets outcomes, and responds to the request once all are set.
    pub(crate) fn complete(&self, outcomes: impl IntoIterator<Item = (usize, SubmitOutcome)>) {
        let mut completed = 0usize;
        {
            let mut slots = self.outcomes.lock();
            for (position, outcome) in outcomes {
                if let Some(slot @ None) = slots.get_mut(position) {
                    *slot = Some(outcome);
                    completed += 1;
                }
            }
        }
        if completed > 0 && self.remaining.fetch_sub(completed, Ordering::AcqRel) == completed {
            let all = std::mem::take(&mut *self.outcomes.lock());
            if let Some(done) = self.done.lock().take() {
                // The client may have disconnected; its transactions are still recorded.
                let _ = done.send(all.into_iter().flatten().collect());
            }
        }
    }
}

/// Outcomes of one submission that are waiting for a block to become final.
pub(crate) struct Reply {
    pub submission: Arc<Submission>,
    pub outcomes: Vec<(usize, SubmitOutcome)>,
}

impl Reply {
    pub(crate) fn send(self) {
        self.submission.complete(self.outcomes);
    }
}

/// Returns the outcome of a recorded transaction.
pub(crate) fn recorded(entry: &Entry) -> SubmitOutcome {
    SubmitOutcome::Recorded {
        id: TransactionId(entry.record.id.0),
        height: entry.record.height,
        position: entry.record.position,
        result: entry.result,
        failed_operation: entry.failed_operation,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pipeline::entry_pool::tests::entry;

    #[test]
    fn one_payment_does_not_keep_a_request_of_refused_ones_in_memory() {
        for (recorded, is_copied) in [(2, true), (60, false)] {
            let request: Bytes = (0..100).flat_map(|number| [number; 200]).collect();
            let raws: Vec<Bytes> = request.chunks(200).map(|raw| request.slice_ref(raw)).collect();
            let (submission, _) = Submission::new(&raws, None);
            let mut entries: Vec<Entry> = raws.into_iter().take(recorded).map(entry).collect();
            submission.detach(&mut entries);
            assert_eq!(request.is_unique(), is_copied);
            assert!(entries.iter().zip(request.chunks(200)).all(|(entry, raw)| entry.raw == raw));
        }
    }
}
