//! Admission: splits requests into jobs, then decodes them and verifies their signatures on all
//! cores.
//!
//! Each job has a ticket, and the sequencer takes jobs in ticket order. Transactions within a
//! request, and consecutive requests, therefore keep their order although many threads process
//! them.
//!
//! Some signatures are a hundred times as expensive as others, and anyone can send invalid ones.
//! Jobs with many of them go to the slow lane (`slow_lane.rs`), where they delay no other request.

use crate::metrics::{Metrics, Stage};
use crate::pipeline::in_flight::InFlightCount;
use crate::pipeline::sequencer::ToSequencer;
use crate::pipeline::slow_lane::{self, SlowLane, SlowLaneWorker};
use crate::pipeline::submission::Submission;
use crate::query::reader::Reader;
use bytes::Bytes;
use crossbeam_channel::{Receiver, Sender, bounded};
use kanjo_ledger::admission::{AuthorKeys, VerificationBatch, verify_lists};
use kanjo_ledger::state::dedup::DedupKey;
use kanjo_ledger::{
    DecodedTransaction, Ledger, PreparedTransaction, VerifiedTransaction, decode_all, verify_one,
};
use kanjo_types::outcome::Refusal;
use kanjo_types::transaction::RefusalError;
use kanjo_types::{ChainId, Hash};
use parking_lot::{Mutex, RwLock};
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// Maximum number of transactions in a job.
pub(crate) const JOB_MAX: usize = 512;
/// Size at which a job is closed, so that one job cannot overfill a block many times over.
const JOB_BYTES_MAX: usize = 1 << 20;
/// A worker merges small jobs into one signature batch of this many transactions, or of
/// `BATCH_BUSY_MIN` while the queue is long enough to keep the other workers busy. Large
/// transactions take longer, so a batch also ends at [`JOB_BYTES_MAX`].
const BATCH_MIN: usize = 256;
const BATCH_BUSY_MIN: usize = 2_048;
/// Number of jobs merged under load, even if they are full: larger batches lower the cost per
/// signature.
const BATCH_BUSY_JOBS: usize = 10;
/// Queue length above which all workers have enough to do.
const BUSY_QUEUE_LEN: usize = 4;
/// Capacity of the job queue.
const QUEUE_CAPACITY: usize = 4_096;

/// Limits above which a job goes to the slow lane: the public keys that it carries, and the cost of
/// its signatures that cannot be batched, in Ed25519 verifications. Each amounts to a few
/// milliseconds.
const KEYS_MAX: usize = 1_024;
const UNBATCHED_COST_MAX: usize = 70;
/// The cost of a proof about a hidden amount, in Ed25519 verifications.
const PROOF_COST: usize = 25;

/// Consecutive transactions of one submission, queued for a worker.
pub(crate) struct Job {
    pub ticket: u64,
    pub submission: Arc<Submission>,
    pub first: usize,
    pub raws: Vec<Bytes>,
}

/// A job after signature verification.
pub(crate) struct CheckedJob {
    pub ticket: u64,
    pub submission: Arc<Submission>,
    /// The position of the job's first transaction in the submission.
    pub first: usize,
    /// `None` if the job went to the slow lane; its items then follow under the same ticket.
    pub items: Option<Vec<Item>>,
}

/// A transaction after signature verification.
pub(crate) enum Item {
    /// Valid for the author's keys at the time of verification.
    Verified(VerifiedTransaction),
    /// Refused definitively.
    Refused(RefusalError),
    /// Invalid for the author's keys at the time of verification. An earlier transaction may still
    /// create the author or change its keys, in which case the sequencer verifies it again.
    NeedsRecheck(Box<NeedsRecheck>),
}

/// See [`Item::NeedsRecheck`].
pub(crate) struct NeedsRecheck {
    refused: RefusalError,
    prepared: PreparedTransaction,
    /// The hash of the author's record at the time of verification.
    record: Option<Hash>,
}

impl Item {
    pub(crate) fn verified(&self) -> Option<&VerifiedTransaction> {
        match self {
            Self::Verified(verified) => Some(verified),
            _ => None,
        }
    }

    /// Returns the cost, in Ed25519 verifications, of verifying the signatures again because the
    /// signers' keys have changed.
    pub(crate) fn recheck_cost(&self, ledger: &Ledger) -> usize {
        match self {
            Self::Verified(verified) => ledger.reverification_cost(verified),
            Self::NeedsRecheck(unverified) => {
                unverified.new_keys(ledger).flatten().map_or(0, |keys| keys.cost())
            }
            Self::Refused(_) => 0,
        }
    }
}

impl NeedsRecheck {
    /// Returns the keys that must sign, if they have changed.
    fn new_keys(&self, ledger: &Ledger) -> Option<Option<AuthorKeys>> {
        let keys = ledger.author_keys(self.prepared.transaction());
        (keys.as_ref().map(AuthorKeys::record) != self.record).then_some(keys)
    }

    /// Verifies the signatures again if the author's keys have changed.
    ///
    /// # Errors
    /// Returns the new refusal, or the original one if the keys are unchanged.
    pub(crate) fn recheck(self, ledger: &Ledger) -> Result<VerifiedTransaction, RefusalError> {
        match self.new_keys(ledger) {
            None => Err(self.refused),
            Some(keys) => verify_one(self.prepared, keys),
        }
    }
}

/// Splits a request into jobs of at most [`JOB_MAX`] transactions and about [`JOB_BYTES_MAX`]
/// bytes.
fn split(raws: Vec<Bytes>) -> Vec<Vec<Bytes>> {
    let mut jobs = Vec::with_capacity(raws.len().div_ceil(JOB_MAX));
    let mut job = Vec::new();
    let mut bytes = 0;
    for raw in raws {
        bytes += raw.len();
        job.push(raw);
        if job.len() >= JOB_MAX || bytes >= JOB_BYTES_MAX {
            jobs.push(std::mem::take(&mut job));
            bytes = 0;
        }
    }
    if !job.is_empty() {
        jobs.push(job);
    }
    jobs
}

/// The entry point of the pipeline: assigns tickets and queues jobs.
pub(crate) struct Admission {
    in_flight: InFlightCount,
    in_flight_max: usize,
    jobs: Mutex<(u64, Option<Sender<Job>>)>,
}

impl Admission {
    /// Creates the entry point and its two queues, to be served by [`Workers::work`] and
    /// [`SlowLaneWorker::work`].
    pub(crate) fn new(
        in_flight: InFlightCount,
        in_flight_max: usize,
    ) -> (Self, Workers, SlowLaneWorker) {
        let (sender, jobs) = bounded(QUEUE_CAPACITY);
        let (slow_lane, slow_lane_worker) = slow_lane::queue(in_flight.clone());
        let workers = Workers { jobs, slow_lane };
        (
            Self { in_flight, in_flight_max, jobs: Mutex::new((0, Some(sender))) },
            workers,
            slow_lane_worker,
        )
    }

    /// Queues the transactions of one request, all or none.
    ///
    /// # Errors
    /// Returns [`Refusal::Overloaded`] or [`Refusal::Stopping`] if nothing was queued.
    pub(crate) fn submit(
        &self,
        submission: &Arc<Submission>,
        raws: Vec<Bytes>,
    ) -> Result<(), Refusal> {
        let count = raws.len();
        let before = self.in_flight.fetch_add(count, Ordering::AcqRel);
        if before > 0 && before + count > self.in_flight_max {
            self.in_flight.fetch_sub(count, Ordering::AcqRel);
            return Err(Refusal::Overloaded);
        }
        let jobs = split(raws);
        let mut queue = self.jobs.lock();
        let (next_ticket, sender) = &mut *queue;
        let refusal = match sender {
            None => Some(Refusal::Stopping),
            Some(sender) if QUEUE_CAPACITY - sender.len() < jobs.len() => Some(Refusal::Overloaded),
            Some(_) => None,
        };
        if let Some(refusal) = refusal {
            self.in_flight.fetch_sub(count, Ordering::AcqRel);
            return Err(refusal);
        }
        let mut first = 0;
        for raws in jobs {
            let taken = raws.len();
            let job = Job { ticket: *next_ticket, submission: submission.clone(), first, raws };
            // Only the holder of this lock fills the queue, so it has capacity. If the workers have
            // died, the node is failing and the request gets no response.
            if sender.as_ref().is_some_and(|sender| sender.try_send(job).is_ok()) {
                *next_ticket += 1;
            }
            first += taken;
        }
        Ok(())
    }

    /// Returns the number of transactions between admission and finality.
    pub(crate) fn in_flight(&self) -> usize {
        self.in_flight.load(Ordering::Relaxed)
    }

    /// Stops accepting requests. The workers end once the queue is empty.
    pub(crate) fn close(&self) {
        self.jobs.lock().1 = None;
    }
}

/// The inputs of a signature check other than the job itself.
#[derive(Clone)]
pub(crate) struct AdmissionContext {
    pub chain: ChainId,
    /// The source of the block time.
    pub reader: Arc<Reader>,
    /// The source of the authors' keys and of the deduplication window.
    pub ledger: Arc<RwLock<Ledger>>,
    pub metrics: Arc<Metrics>,
}

/// The workers' end of the job queue.
#[derive(Clone)]
pub(crate) struct Workers {
    jobs: Receiver<Job>,
    slow_lane: SlowLane,
}

impl Workers {
    /// Processes jobs until admission is closed and the queue is empty.
    pub(crate) fn work(&self, context: &AdmissionContext, sequencer: &Sender<ToSequencer>) {
        let clock = context.metrics.thread(Stage::Signature);
        while let Ok(job) = self.jobs.recv() {
            let mut jobs = vec![job];
            let size = |job: &Job| job.raws.iter().map(Bytes::len).sum::<usize>();
            let mut count: usize = jobs.iter().map(|job| job.raws.len()).sum();
            let mut bytes: usize = jobs.iter().map(size).sum();
            let wants_more = |count, jobs| match self.jobs.len() > BUSY_QUEUE_LEN {
                true => count < BATCH_BUSY_MIN || jobs < BATCH_BUSY_JOBS,
                false => count < BATCH_MIN,
            };
            while wants_more(count, jobs.len()) && bytes < JOB_BYTES_MAX {
                let Ok(job) = self.jobs.try_recv() else { break };
                count += job.raws.len();
                bytes += size(&job);
                jobs.push(job);
            }
            for checked in check(context, jobs, Some(&self.slow_lane)) {
                if sequencer.send(ToSequencer::Checked(checked)).is_err() {
                    return;
                }
            }
            clock.lap();
        }
    }
}

/// Refuses expired and duplicate transactions, and those of suspended users, before their
/// signatures are verified. That is cheaper, and yields the refusal that comes first in the
/// documented order. The block's time will be `now_ms` or slightly later; a node that cannot date a
/// block cannot judge validity either.
fn check_time_and_id(
    ledger: &Ledger,
    now_ms: Option<u64>,
    item: &PreparedTransaction,
) -> Result<(), RefusalError> {
    let valid_until_ms = item.transaction().body.valid_until_ms;
    let refuse = |refusal, field: &str| Err(RefusalError::new(refusal, field));
    let Some(now_ms) = now_ms else { return refuse(Refusal::NoLeader, "node") };
    if valid_until_ms < now_ms {
        return refuse(Refusal::Expired, "body.valid_until_ms");
    }
    if valid_until_ms - now_ms > ledger.replay_window_ms() {
        return refuse(Refusal::ValidTooLong, "body.valid_until_ms");
    }
    if ledger.dedup_window().contains(DedupKey::of(item)) {
        return refuse(Refusal::AlreadyUsed, "id");
    }
    ledger.check_not_suspended(&item.transaction().body)
}

/// The jobs whose keys are looked up together; one part of a signature batch.
struct LookupGroup {
    to_verify: VerificationBatch,
    /// For each transaction, the hash of the record that holds its keys.
    records: Vec<Option<Hash>>,
}

/// A transaction's refusal before verification, or `None` if it is in the signature batch.
type EarlyRefusal = Option<RefusalError>;

impl LookupGroup {
    /// Looks up a job's keys and adds its transactions. If `is_bounded` and its signatures are too
    /// expensive, adds nothing and returns `None`.
    fn add(
        &mut self,
        ledger: &Ledger,
        now_ms: Option<u64>,
        items: Vec<Result<PreparedTransaction, RefusalError>>,
        is_bounded: bool,
    ) -> Option<Vec<EarlyRefusal>> {
        let (before, mut cost_alone) = (self.to_verify.len(), 0);
        let mut authors = ledger.find_authors(items.iter().flatten()).into_iter();
        ledger.dedup_window().prefetch(items.iter().flatten());
        let take = |item: Result<PreparedTransaction, RefusalError>| {
            let item = match item {
                Ok(item) => item,
                Err(refused) => return Some(refused),
            };
            let author = authors.next().flatten();
            let checked = check_time_and_id(ledger, now_ms, &item);
            if let Err(refused) = checked.and_then(|()| ledger.precheck_proofs(&item)) {
                return Some(refused);
            }
            let keys = ledger.author_keys_at(item.transaction(), author);
            cost_alone += keys.as_ref().map_or(0, AuthorKeys::unbatched_cost);
            cost_alone += PROOF_COST * item.proofs();
            self.records.push(keys.as_ref().map(AuthorKeys::record));
            self.to_verify.push((item, keys));
            None
        };
        let early_refusals = items.into_iter().map(take).collect();
        if is_bounded && cost_alone > UNBATCHED_COST_MAX {
            self.to_verify.truncate(before);
            self.records.truncate(before);
            return None;
        }
        Some(early_refusals)
    }
}

/// Decodes a job and runs the stateless checks. Returns `None` if `is_bounded` and the job carries
/// too many keys.
fn prepare_all(
    context: &AdmissionContext,
    job: &Job,
    is_bounded: bool,
) -> Option<Vec<Result<PreparedTransaction, RefusalError>>> {
    let decoded = decode_all(job.raws.clone(), context.chain);
    let keys: usize = decoded.iter().flatten().map(DecodedTransaction::keys).sum();
    if is_bounded && keys > KEYS_MAX {
        return None;
    }
    Some(decoded.into_iter().map(|decoded| decoded.and_then(DecodedTransaction::check)).collect())
}

/// Verifies several jobs as one batch. Expensive jobs are diverted to `slow_lane`, if given.
pub(crate) fn check(
    context: &AdmissionContext,
    jobs: Vec<Job>,
    slow_lane: Option<&SlowLane>,
) -> Vec<CheckedJob> {
    let is_bounded = slow_lane.is_some();
    let (mut lists, mut records, mut looked_up) = (Vec::new(), Vec::new(), Vec::new());
    let mut jobs = jobs.into_iter();
    // Work on a few hundred transactions at a time: they fit in the CPU cache and amortize the wait
    // for the ledger lock.
    while !jobs.as_slice().is_empty() {
        let (mut prepared, mut count) = (Vec::new(), 0);
        while count < BATCH_MIN
            && let Some(job) = jobs.next()
        {
            count += job.raws.len();
            prepared.push((prepare_all(context, &job, is_bounded), job));
        }
        let mut group = LookupGroup {
            to_verify: Vec::with_capacity(count),
            records: Vec::with_capacity(count),
        };
        let (now_ms, ledger) = (context.reader.block_time_ms().ok(), context.ledger.read());
        for (items, job) in prepared {
            let early_refusals =
                items.and_then(|items| group.add(&ledger, now_ms, items, is_bounded));
            looked_up.push((job, early_refusals));
        }
        ledger.resolve_reads(&mut group.to_verify);
        lists.push(group.to_verify);
        records.extend(group.records);
    }
    let verified = verify_lists(lists).zip(records);
    let mut verified = verified.map(|(outcome, record)| match outcome {
        Ok(verified) => Item::Verified(verified),
        Err(mismatch) => {
            let kanjo_ledger::SignatureMismatch { refused, prepared } = *mismatch;
            // No recheck: verifying proofs on the sequencer's thread would delay everyone else.
            if prepared.proofs() > 0 {
                return Item::Refused(refused);
            }
            Item::NeedsRecheck(Box::new(NeedsRecheck { refused, prepared, record }))
        }
    });
    let finish =
        |(job, early_refusals): (Job, Option<Vec<EarlyRefusal>>)| match (early_refusals, slow_lane)
        {
            (Some(early_refusals), _) => {
                let Job { ticket, submission, first, .. } = job;
                let mut items = Vec::with_capacity(early_refusals.len());
                items.extend(early_refusals.into_iter().filter_map(|refused| match refused {
                    Some(refused) => Some(Item::Refused(refused)),
                    None => verified.next(),
                }));
                CheckedJob { ticket, submission, first, items: Some(items) }
            }
            (None, Some(slow_lane)) => slow_lane.defer(job),
            (None, None) => unreachable!("jobs are diverted only if there is a slow lane"),
        };
    looked_up.into_iter().map(finish).collect()
}
