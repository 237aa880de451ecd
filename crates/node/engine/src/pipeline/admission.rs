//! Admission: decodes transactions and verifies their signatures on all cores.
//!
//! ```text
//!  request ─▶ fair queue ─▶ workers ───────────────────────────────▶ sequencer
//!                              └─▶ slow lane ─▶ low-priority workers ──▶
//! ```
//! Workers take small jobs from a [fair queue](JobQueue), and the sequencer puts the jobs of each
//! request back in order.
//!
//! Anyone can send a transaction whose keys or signatures cost as much as thousands of payments,
//! and it cannot be split. Jobs with such transactions go to the slow lane, a second fair queue
//! with its own threads.
//!
//! A job's decoded size is charged to its client until it has been executed. Large and dense
//! transactions are decoded only after their author's signature has been verified, and the most
//! that they can take has been reserved.

use crate::pipeline::disk_reserve::DiskReserve;
use crate::pipeline::job_queue::{BATCH_MIN, Job, JobQueue, SLOW_JOB_COST, Task};
use crate::pipeline::sequencer::ToSequencer;
use crate::pipeline::submission::{self, Submission};
use bytes::Bytes;
use crossbeam_channel::Sender;
use kanjo_ledger::admission::{
    AuthorKeys, ClaimedAuthor, UNAUTHENTICATED_BYTES_MAX, VerificationBatch, verify_lists,
};
use kanjo_ledger::{
    DecodedTransaction, Ledger, PreparedTransaction, Undecoded, decode, decode_light,
};
use kanjo_limits::{LimitError, Load, Permit, Reason};
use kanjo_node_data::health::HealthMonitor;
use kanjo_node_data::metrics::{Metrics, Stage};
use kanjo_node_data::query::reader::Reader;
use kanjo_replica::pipeline::job::{CheckedJob, Item, precheck, prefetch};
use kanjo_replica::pipeline::run_queue::estimate_us;
use kanjo_replica::pipeline::shedding::Shedder;
use kanjo_types::ChainId;
use kanjo_types::outcome::Refusal;
use kanjo_types::transaction::{RefusalError, SignedTransaction};
use openraft_rt_tokio::TokioRuntime;
use parking_lot::{Mutex, RwLock};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Instant;

/// The number of public keys whose validation costs one Ed25519 verification.
const KEYS_PER_COST: usize = 15;
/// The size above which a transaction's bytes have a cost, and the number of them that cost one
/// Ed25519 verification.
const LARGE_BYTES: usize = 1 << 20;
const BYTES_PER_COST: usize = 8 << 10;
/// The decoded size that costs one Ed25519 verification, in bytes.
const DECODED_BYTES_PER_COST: usize = 16 << 10;
/// The decoded size of a transaction that the limit on transactions in flight covers, in bytes.
const UNCHARGED_BYTES: usize = 1 << 10;
/// The cost of a proof about a hidden amount, in Ed25519 verifications.
const PROOF_COST: usize = 25;

/// The entry point of the pipeline.
#[derive(Default)]
pub struct Admission {
    jobs: JobQueue,
    slow_lane: JobQueue,
    /// The number of requests that have no outcomes yet.
    in_flight: AtomicUsize,
    load: Mutex<Load>,
    /// The requests that have waited long.
    pub shedder: Shedder,
}

/// A request that its client waits for. What is not executed when this is dropped never is.
#[must_use]
pub struct InFlight<'a> {
    admission: &'a Admission,
    submission: Arc<Submission>,
}

impl InFlight<'_> {
    /// Completes once the request has been withdrawn, because it has waited too long.
    pub async fn shed(&self) {
        self.admission.shedder.shed::<TokioRuntime>(&self.submission).await;
    }
}

impl Drop for InFlight<'_> {
    fn drop(&mut self) {
        self.submission.advance(submission::Stage::Withdrawn);
        self.admission.in_flight.fetch_sub(1, Ordering::Relaxed);
    }
}

/// The queue that a worker serves.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Lane {
    /// The queue of ordinary transactions.
    Fast,
    /// The queue of transactions that are expensive to check.
    Slow,
}

impl Admission {
    /// Queues the transactions of one request, of which there must be at least one. The caller
    /// keeps the result until it has their outcomes.
    ///
    /// # Errors
    /// Returns [`Refusal::Stopping`] if nothing was queued.
    pub fn submit(
        &self,
        submission: Arc<Submission>,
        raws: Vec<Bytes>,
    ) -> Result<InFlight<'_>, Refusal> {
        let job =
            Job { submission: submission.clone(), first: 0, raws: raws.into(), slow_cost: None };
        let in_flight = self.in_flight.fetch_add(1, Ordering::Relaxed) + 1;
        let gathering = self.load.lock().note(in_flight, Instant::now());
        let counted = InFlight { admission: self, submission };
        self.jobs.push(job, gathering).map(|()| counted).map_err(|_| Refusal::Stopping)
    }

    /// Stops accepting requests. The workers end once their queue is empty.
    pub fn close(&self) {
        self.jobs.close();
        self.slow_lane.close();
    }

    /// Processes the jobs of `lane` until admission is closed and the queue is empty.
    pub fn work(&self, lane: Lane, context: &AdmissionContext, sequencer: &Sender<ToSequencer>) {
        let cpu = context.metrics.thread(Stage::Signature);
        let queue = if lane == Lane::Fast { &self.jobs } else { &self.slow_lane };
        let is_running = || context.health.current().is_running();
        for task in std::iter::from_fn(|| queue.take()).flatten() {
            let stop = |job| refuse(context, job, Refusal::Stopping, "node");
            let checked: Vec<CheckedJob> = match task {
                Task::Refuse(jobs) => {
                    let cut_off = |job| refuse(context, job, Refusal::Overloaded, "signatures");
                    jobs.into_iter().map(cut_off).collect()
                }
                // A shutdown does not wait for expensive signatures.
                Task::Verify(jobs) if lane == Lane::Slow && !is_running() => {
                    jobs.into_iter().map(stop).collect()
                }
                Task::Verify(jobs) => {
                    let divert = |job| self.slow_lane.push(job, None).err().map(stop);
                    let is_wanted =
                        |job: &Job| job.submission.advance(submission::Stage::Verifying);
                    let (jobs, withdrawn): (_, Vec<_>) = jobs.into_iter().partition(is_wanted);
                    let skip = |job| refuse(context, job, Refusal::Overloaded, "node");
                    let checked = check(context, jobs, lane).into_iter();
                    let checked = checked.filter_map(|checked| checked.map_or_else(divert, Some));
                    checked.chain(withdrawn.into_iter().map(skip)).collect()
                }
            };
            if !checked.is_empty() && sequencer.send(ToSequencer::Checked(checked)).is_err() {
                return;
            }
            cpu.lap();
        }
    }
}

/// Refuses a job without verifying it. Returns the empty job that tells the sequencer to skip it.
fn refuse(context: &AdmissionContext, job: Job, refusal: Refusal, field: &str) -> CheckedJob {
    let Job { submission, first, raws, .. } = job;
    let end = first + raws.len();
    context.metrics.refused.fetch_add(raws.len() as u64, Ordering::Relaxed);
    submission.refuse(first..end, refusal, field);
    let items = Vec::new().into_iter();
    CheckedJob { submission, first, end, items, estimate_us: 0, memory: None }
}

/// The inputs of a signature check other than the job itself.
#[derive(Clone)]
#[expect(missing_docs, reason = "names and types describe the rest")]
pub struct AdmissionContext {
    pub chain: ChainId,
    /// The source of the block time.
    pub reader: Arc<Reader>,
    /// The source of the authors' keys and of the deduplication window.
    pub ledger: Arc<RwLock<Ledger>>,
    pub reserve: Arc<DiskReserve>,
    pub health: HealthMonitor,
    pub metrics: Arc<Metrics>,
}

/// A transaction's refusal before verification, or `None` if it is in the signature batch.
type EarlyRefusal = Option<RefusalError>;

/// The rows of a transaction with more operations are read from disk only once its signatures are
/// verified.
const UNVERIFIED_OPERATIONS_MAX: usize = 4;

/// The work that a batch may still do besides its Ed25519 signatures, in Ed25519 verifications.
struct Budget(usize);

/// The cost of a job that exceeds the [`Budget`].
struct TooExpensive(usize);

impl Budget {
    fn spend(&mut self, cost: usize) -> Result<(), TooExpensive> {
        self.0 = self.0.checked_sub(cost).ok_or(TooExpensive(cost))?;
        Ok(())
    }
}

/// Looks up a job's keys and adds its transactions to `to_verify`, unless they exceed the budget.
fn look_up(
    to_verify: &mut VerificationBatch,
    ledger: &Ledger,
    reserve: &DiskReserve,
    now_ms: Option<u64>,
    items: Vec<Result<PreparedTransaction, RefusalError>>,
    budget: &mut Budget,
) -> Result<Vec<EarlyRefusal>, TooExpensive> {
    let (before, mut cost_alone) = (to_verify.len(), 0);
    let take = |item: Result<PreparedTransaction, RefusalError>| {
        let item = match item {
            Ok(item) => item,
            Err(refused) => return Some(refused),
        };
        if let Err(refused) = precheck(ledger, now_ms, &item) {
            return Some(refused);
        }
        // A repeat writes nothing, and its client must learn that it was paid.
        let is_repeat = || now_ms.and_then(|it| ledger.first_outcome(&item, it)).is_some();
        if let Err(refused) = reserve.check(&item.transaction().body)
            && !is_repeat()
        {
            return Some(refused);
        }
        let keys = ledger.author_keys(item.transaction());
        cost_alone += keys.as_ref().map_or(0, AuthorKeys::unbatched_cost);
        cost_alone += PROOF_COST * item.proofs();
        to_verify.push((item, keys));
        None
    };
    let early_refusals = items.into_iter().map(take).collect();
    budget.spend(cost_alone).map(|()| early_refusals).inspect_err(|_| to_verify.truncate(before))
}

/// Like [`decode_light`], but also refuses the heavy transactions that their authors have not
/// signed. Takes the ledger's read lock.
///
/// Such a transaction counts as expired only by the time of the latest block. Unlike the clock,
/// that never goes back, so a caller can rely on a later call to refuse it too.
pub fn decode_or_authenticate(
    reader: &Reader,
    raws: Vec<Bytes>,
) -> Vec<Result<DecodedTransaction, Undecoded>> {
    let authenticate = |raw: &[u8]| {
        let claim = ClaimedAuthor::of(raw, reader.chain())?;
        let ledger = reader.ledger.read();
        let key = claim.key_in(&ledger)?;
        let time_ms = ledger.time_ms().max(reader.genesis.time_ms);
        drop(ledger);
        claim.verify(key, time_ms)
    };
    let mut decoded = decode_light(raws, reader.chain());
    for item in &mut decoded {
        if let Err(Undecoded::Heavy(raw)) = item
            && raw.len() > UNAUTHENTICATED_BYTES_MAX
            && let Err(refused) = authenticate(raw)
        {
            *item = Err(Undecoded::Refused(refused));
        }
    }
    decoded
}

/// Decodes a job and runs the stateless checks, unless its size or its keys exceed the budget.
/// Stores the share of its client's memory that the result takes in `memory`.
fn prepare_all(
    context: &AdmissionContext,
    job: &Job,
    budget: &mut Budget,
    memory: &mut Option<Permit>,
) -> Result<Vec<Result<PreparedTransaction, RefusalError>>, TooExpensive> {
    let large = job.raws.iter().map(Bytes::len).filter(|bytes| *bytes > LARGE_BYTES);
    budget.spend(large.sum::<usize>() / BYTES_PER_COST)?;
    let light = decode_or_authenticate(&context.reader, job.raws.iter().cloned().collect());
    let (mut light_bytes, mut heavy_bytes) = (0, 0);
    for decoded in &light {
        match decoded {
            Ok(decoded) => light_bytes += decoded.decoded_bytes(),
            Err(Undecoded::Heavy(raw)) => {
                heavy_bytes += SignedTransaction::decoded_bytes_max(raw.len());
            }
            Err(Undecoded::Refused(_)) => {}
        }
    }
    budget.spend(heavy_bytes / DECODED_BYTES_PER_COST)?;
    if light_bytes + heavy_bytes > light.len() * UNCHARGED_BYTES {
        match job.submission.caller.take_decoded(light_bytes + heavy_bytes) {
            Ok(permit) => *memory = Some(permit),
            Err(error) => return Ok(light.iter().map(|_| Err(refusal_of(job, error))).collect()),
        }
    }
    let decode_rest = |undecoded| match undecoded {
        Undecoded::Heavy(raw) => decode(raw, context.chain),
        Undecoded::Refused(refused) => Err(refused),
    };
    let decoded: Vec<_> = light.into_iter().map(|it| it.or_else(decode_rest)).collect();
    if let Some(permit) = memory {
        permit.shrink_to(decoded.iter().flatten().map(DecodedTransaction::decoded_bytes).sum());
    }
    let keys: usize = decoded.iter().flatten().map(DecodedTransaction::keys).sum();
    budget.spend(keys / KEYS_PER_COST)?;
    Ok(DecodedTransaction::check_all(decoded.into_iter()))
}

/// Returns the refusal of a transaction for which there is no memory, and counts it for the alerts.
fn refusal_of(job: &Job, error: LimitError) -> RefusalError {
    let caller = &job.submission.caller;
    caller.limiter().alerts.record(caller.client(), Reason::Limit, 1, Instant::now());
    match error {
        LimitError::TooLarge { limit } => RefusalError::new(Refusal::TooLarge, limit),
        LimitError::Client { limit, .. } | LimitError::Server { limit } => {
            RefusalError::new(Refusal::Overloaded, limit)
        }
    }
}

/// Returns the checked job, and adds its signatures to the record of its connection.
fn finish(job: Job, items: Vec<Item>, memory: Option<Permit>) -> CheckedJob {
    let Job { submission, first, raws, .. } = job;
    let (mut valid, mut bad, mut estimate) = (0, 0, 0);
    for item in &items {
        let (prepared, refusal) = match item {
            Item::Verified(verified) => (Some(verified.prepared()), None),
            Item::Refused(refused) => (None, Some(refused.refusal)),
            Item::NeedsRecheck(it) => (Some(&it.prepared), Some(it.refused.refusal)),
        };
        valid += usize::from(refusal.is_none());
        bad +=
            usize::from(matches!(refusal, Some(Refusal::BadSignature | Refusal::InvalidNetting)));
        estimate = estimate.max(prepared.map_or(0, estimate_us));
    }
    if bad > 0 {
        // Reading and hashing were the larger cost, so a few large forgeries use up a connection's
        // allowance.
        bad += bad * raws.iter().map(Bytes::len).sum::<usize>() / raws.len() / BYTES_PER_COST;
    }
    submission.caller.note_signatures(valid, bad, Instant::now());
    let (end, items) = (first + raws.len(), items.into_iter());
    CheckedJob { submission, first, end, items, estimate_us: estimate, memory }
}

/// Verifies several jobs as one batch. In the fast lane, expensive jobs are returned unchecked.
fn check(context: &AdmissionContext, jobs: Vec<Job>, lane: Lane) -> Vec<Result<CheckedJob, Job>> {
    let mut budget = Budget(if lane == Lane::Fast { SLOW_JOB_COST } else { usize::MAX });
    let (mut lists, mut looked_up) = (Vec::new(), Vec::new());
    let mut jobs = jobs.into_iter();
    // Work on a few hundred transactions at a time: they fit in the CPU cache and amortize the wait
    // for the ledger lock.
    while !jobs.as_slice().is_empty() {
        let (mut prepared, mut count) = (Vec::new(), 0);
        while count < BATCH_MIN
            && let Some(job) = jobs.next()
        {
            count += job.raws.len();
            let mut memory = None;
            prepared.push((prepare_all(context, &job, &mut budget, &mut memory), job, memory));
        }
        let mut to_verify = Vec::with_capacity(count);
        let now_ms = context.reader.block_time_ms().ok();
        let all = prepared.iter().filter_map(|(items, ..)| items.as_ref().ok()).flatten().flatten();
        let limits = (now_ms.unwrap_or(u64::MAX), UNVERIFIED_OPERATIONS_MAX);
        let ledger = prefetch(&context.ledger, all, limits);
        for (items, job, memory) in prepared {
            let early_refusals = items.and_then(|items| {
                look_up(&mut to_verify, &ledger, &context.reserve, now_ms, items, &mut budget)
            });
            looked_up.push((job, early_refusals, memory));
        }
        lists.push(to_verify);
    }
    let mut verified = verify_lists(lists).map(Item::new);
    let complete = |(job, early_refusals, memory): (Job, Result<Vec<EarlyRefusal>, _>, _)| {
        let early_refusals = match early_refusals {
            Ok(early_refusals) => early_refusals,
            Err(TooExpensive(cost)) => {
                return Err(Job { slow_cost: Some(cost.div_ceil(job.raws.len())), ..job });
            }
        };
        let mut items = Vec::with_capacity(early_refusals.len());
        items.extend(early_refusals.into_iter().filter_map(|refused| match refused {
            Some(refused) => Some(Item::Refused(refused)),
            None => verified.next(),
        }));
        let signed = items.iter().filter_map(Item::verified).map(|it| it.prepared());
        let long =
            signed.filter(|it| it.transaction().body.operations.len() > UNVERIFIED_OPERATIONS_MAX);
        if long.clone().next().is_some() {
            drop(prefetch(&context.ledger, long, (u64::MAX, usize::MAX)));
        }
        Ok(finish(job, items, memory))
    };
    looked_up.into_iter().map(complete).collect()
}
