//! Submissions: each collects the outcomes of one request's transactions, and responds once all of
//! them are known.

use bytes::{Bytes, BytesMut};
use kanjo_api::SubmitOutcome;
use kanjo_ledger::FirstOutcome;
use kanjo_limits::{Caller, Permit};
use kanjo_types::TransactionId;
use kanjo_types::outcome::Refusal;
use kanjo_types::stored::Entry;
use parking_lot::Mutex;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use tokio::sync::oneshot;

/// The outcomes of a request, and its shares of the limits.
pub type Completion = (Vec<SubmitOutcome>, Vec<Permit>);

/// How far a request has come. It never goes back.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Stage {
    /// It waits for the verification of its signatures.
    Queued,
    /// That has begun.
    Verifying,
    /// Its execution has begun, so it can no longer be refused as a whole.
    Executing,
    /// It waits only for finality.
    Executed,
    /// Nobody waits for it, so nothing more of it is executed.
    Withdrawn,
}

/// An in-flight submit request, which collects an outcome for each of its transactions.
pub struct Submission {
    /// A number that is unique in this process.
    pub id: u64,
    /// The number of transactions.
    pub count: usize,
    /// The client and connection that sent the request.
    pub caller: Caller,
    /// Whether the client may read only its own users' wallets.
    pub is_customer: bool,
    /// The total size of all frames. Transactions are slices of the request body, so each keeps all
    /// of it alive.
    bytes: usize,
    stage: Mutex<Stage>,
    /// Whether its last job was put in the queue of cheap ones.
    pub(super) is_cheap: AtomicBool,
    outcomes: Mutex<Vec<Option<SubmitOutcome>>>,
    remaining: AtomicUsize,
    done: Mutex<Option<oneshot::Sender<Completion>>>,
    /// The request's shares of the limits. They are held until the last transaction has an
    /// outcome, even if the client disconnects.
    permits: Mutex<Vec<Permit>>,
}

/// Maximum ratio of a request's size to that of the recorded transactions that keep it in memory.
const RETAINED_RATIO_MAX: usize = 4;

impl Submission {
    /// Creates the submission of the transactions `raws`, and the receiver of its response.
    pub fn new(
        caller: Caller,
        is_customer: bool,
        raws: &[Bytes],
        permits: Vec<Permit>,
    ) -> (Arc<Self>, oneshot::Receiver<Completion>) {
        static NEXT_ID: AtomicU64 = AtomicU64::new(0);
        let (sender, receiver) = oneshot::channel();
        let count = raws.len();
        let submission = Self {
            id: NEXT_ID.fetch_add(1, Ordering::Relaxed),
            count,
            caller,
            is_customer,
            bytes: raws.iter().map(|raw| size_of::<u32>() + raw.len()).sum(),
            stage: Mutex::new(Stage::Queued),
            is_cheap: AtomicBool::new(false),
            outcomes: Mutex::new(vec![None; count]),
            remaining: AtomicUsize::new(count),
            done: Mutex::new(Some(sender)),
            permits: Mutex::new(permits),
        };
        (Arc::new(submission), receiver)
    }

    pub(super) fn stage(&self) -> Stage {
        *self.stage.lock()
    }

    /// Advances to `stage`. Returns `false` if the request has been withdrawn.
    pub fn advance(&self, stage: Stage) -> bool {
        let mut own = self.stage.lock();
        *own = stage.max(*own);
        *own != Stage::Withdrawn
    }

    /// Withdraws the request and returns `true`, unless its execution has begun.
    pub(super) fn withdraw(&self) -> bool {
        let mut stage = self.stage.lock();
        let is_untouched = *stage < Stage::Executing;
        if is_untouched {
            *stage = Stage::Withdrawn;
        }
        is_untouched
    }

    pub(super) fn awaits_cheap_turn(&self) -> bool {
        self.is_cheap.load(Ordering::Relaxed) && self.stage() < Stage::Executed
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

    /// Refuses the transactions at `positions` at once. The reason must not depend on earlier
    /// transactions.
    pub fn refuse(&self, positions: Range<usize>, refusal: Refusal, field: &str) {
        let outcome = || SubmitOutcome::Refused { refusal, field: field.to_owned() };
        self.complete(positions.map(|position| (position, outcome())));
    }

    /// Sets outcomes, and responds to the request once all are set.
    pub fn complete(&self, outcomes: impl IntoIterator<Item = (usize, SubmitOutcome)>) {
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
            let permits = std::mem::take(&mut *self.permits.lock());
            let all = std::mem::take(&mut *self.outcomes.lock());
            if let Some(done) = self.done.lock().take() {
                // The client may have disconnected.
                let _ = done.send((all.into_iter().flatten().collect(), permits));
            }
        }
    }
}

/// Outcomes of one submission that are waiting for a block to become final.
pub struct Reply {
    /// The request.
    pub submission: Arc<Submission>,
    /// The outcomes, each with its position in the request.
    pub outcomes: Vec<(usize, SubmitOutcome)>,
}

impl Reply {
    /// Sets the outcomes.
    pub fn send(self) {
        self.submission.complete(self.outcomes);
    }
}

/// Returns the outcome of a recorded transaction.
pub fn recorded(entry: &Entry) -> SubmitOutcome {
    SubmitOutcome::Recorded {
        id: TransactionId(entry.record.id.0),
        height: entry.record.height,
        position: entry.record.position,
        result: entry.result,
        failed_operation: entry.failed_operation,
        replayed: false,
    }
}

/// Returns the outcome of a transaction that repeats `first`.
pub fn replayed(first: FirstOutcome) -> SubmitOutcome {
    let FirstOutcome { id, at, result, failed_operation } = first;
    let (height, position) = (at.height, at.position);
    SubmitOutcome::Recorded { id, height, position, result, failed_operation, replayed: true }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::pipeline::entry_pool::tests::entry;
    use kanjo_limits::{ClientId, Limiter, Limits};

    /// Returns connections 0 and 1 of one anonymous client.
    pub(crate) fn callers() -> [Caller; 2] {
        let limiter = Limiter::new(Limits::default());
        [0, 1].map(|number| limiter.caller(ClientId::of_address([127, 0, 0, 1].into()), number))
    }

    pub(crate) fn submission(caller: &Caller, raws: &[Bytes]) -> Arc<Submission> {
        Submission::new(caller.clone(), false, raws, Vec::new()).0
    }

    #[test]
    fn one_payment_does_not_keep_a_request_of_refused_ones_in_memory() {
        for (recorded, is_copied) in [(2, true), (60, false)] {
            let request: Bytes = (0..100).flat_map(|number| [number; 200]).collect();
            let raws: Vec<Bytes> = request.chunks(200).map(|raw| request.slice_ref(raw)).collect();
            let submission = submission(&callers()[0], &raws);
            let mut entries: Vec<Entry> = raws.into_iter().take(recorded).map(entry).collect();
            submission.detach(&mut entries);
            assert_eq!(request.is_unique(), is_copied);
            assert!(entries.iter().zip(request.chunks(200)).all(|(entry, raw)| entry.raw == raw));
        }
    }
}
