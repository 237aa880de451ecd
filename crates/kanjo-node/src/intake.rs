//! Intake: requests become jobs, jobs are decoded and their signatures checked on all cores.
//!
//! Jobs carry a ticket; the sequencer takes them in ticket order, so payments of one request, and
//! requests that came one after the other, keep their order although many threads work on them.
//!
//! Some signatures take a hundred times as long as others, and anybody may send wrong ones. Jobs
//! full of them are checked by threads of their own (`late.rs`), and nobody else waits for them.

use crate::late::{self, Late, LateJobs};
use crate::metrics::Stage;
use crate::shared::{Shared, Submission, ToSequencer};
use bytes::Bytes;
use crossbeam_channel::{Receiver, Sender, bounded};
use kanjo_ledger::admission::{AuthorKeys, ToVerify, verify_lists};
use kanjo_ledger::{Decoded, Ledger, Prepared, Verified, decode_all, verify_one};
use kanjo_types::Hash;
use kanjo_types::outcome::Refusal;
use kanjo_types::transaction::Refused;
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// Most transactions in a job.
pub(crate) const JOB_MAX: usize = 512;
/// A job is closed at this many bytes, so that one can't fill a block many times over.
const JOB_BYTES_MAX: usize = 1 << 20;
/// A worker gathers small jobs up to this many transactions for one batch of signatures, and up to
/// the second number while so many more wait that nobody else is kept from work by it. Large ones
/// take longer: a batch ends at [`JOB_BYTES_MAX`], too.
const BATCH_MIN: usize = 256;
const BATCH_BUSY_MIN: usize = 2_048;
/// It takes so many jobs then, even if they are full: the more signatures, the less each costs.
const BATCH_BUSY_JOBS: usize = 10;
/// More waiting jobs than this are enough for everybody.
const BUSY: usize = 4;
/// Jobs that may wait for a worker.
const JOBS_WAITING_MAX: usize = 4_096;

/// Keys that a job may bring, and signatures that can't be checked together with others (in those
/// of Ed25519), before it is checked by threads of its own: a few milliseconds.
const KEYS_MAX: usize = 1_024;
const COST_ALONE_MAX: usize = 70;
/// What a proof about a hidden amount takes, in such signatures.
const PROOF_COST: usize = 25;

/// Transactions of one submission on their way to a worker.
pub(crate) struct Job {
    pub ticket: u64,
    pub submission: Arc<Submission>,
    pub first: usize,
    pub raws: Vec<Bytes>,
}

/// A job whose signatures are checked.
pub(crate) struct Checked {
    pub ticket: u64,
    pub submission: Arc<Submission>,
    /// Position of the first in the submission.
    pub first: usize,
    /// None when they come later, under the same ticket.
    pub items: Option<Vec<Item>>,
}

/// A transaction after its signatures were checked.
pub(crate) enum Item {
    /// Good against the author's keys of that moment.
    Verified(Verified),
    /// Refused for good.
    Refused(Refused),
    /// Refused against the author's keys of that moment. A transaction before it may bring the
    /// author, or other keys: then it gets another look at its turn.
    Doubtful(Box<Doubtful>),
}

/// See [`Item::Doubtful`].
pub(crate) struct Doubtful {
    refused: Refused,
    prepared: Prepared,
    /// Hash of the author's record at that moment.
    record: Option<Hash>,
}

impl Item {
    pub(crate) fn verified(&self) -> Option<&Verified> {
        match self {
            Self::Verified(verified) => Some(verified),
            _ => None,
        }
    }

    /// What it takes to check signatures again at its turn, because the signers' keys are others
    /// now: in signatures of Ed25519.
    pub(crate) fn cost_to_check_again(&self, ledger: &Ledger) -> usize {
        match self {
            Self::Verified(verified) => ledger.cost_to_check_again(verified),
            Self::Doubtful(doubtful) => {
                doubtful.new_keys(ledger).flatten().map_or(0, |keys| keys.cost())
            }
            Self::Refused(_) => 0,
        }
    }
}

impl Doubtful {
    /// The keys that must sign, if they are others than before.
    fn new_keys(&self, ledger: &Ledger) -> Option<Option<AuthorKeys>> {
        let keys = ledger.author_keys(self.prepared.transaction());
        (keys.as_ref().map(AuthorKeys::record) != self.record).then_some(keys)
    }

    /// Checks again if the author's keys are others now.
    ///
    /// # Errors
    /// The refusal, the earlier one when nothing has changed.
    pub(crate) fn settle(self, ledger: &Ledger) -> Result<Verified, Refused> {
        match self.new_keys(ledger) {
            None => Err(self.refused),
            Some(keys) => verify_one(self.prepared, keys),
        }
    }
}

/// Cuts a request into jobs of at most [`JOB_MAX`] transactions and about [`JOB_BYTES_MAX`] bytes.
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

/// The entrance: gives out tickets.
pub(crate) struct Intake {
    shared: Arc<Shared>,
    jobs: Mutex<(u64, Option<Sender<Job>>)>,
}

impl Intake {
    /// The entrance, and the queues behind it: to be served by [`Workers::work`] and
    /// [`LateJobs::work`].
    pub(crate) fn new(shared: Arc<Shared>) -> (Self, Workers, LateJobs) {
        let (sender, jobs) = bounded(JOBS_WAITING_MAX);
        let (late, late_jobs) = late::queue();
        let workers = Workers { jobs, late };
        (Self { shared, jobs: Mutex::new((0, Some(sender))) }, workers, late_jobs)
    }

    /// Takes the transactions of one request, all or none.
    ///
    /// # Errors
    /// [`Refusal::Overloaded`] or [`Refusal::Stopping`]: nothing was taken.
    pub(crate) fn submit(
        &self,
        submission: &Arc<Submission>,
        raws: Vec<Bytes>,
    ) -> Result<(), Refusal> {
        let count = raws.len();
        let before = self.shared.in_flight.fetch_add(count, Ordering::AcqRel);
        if before > 0 && before + count > self.shared.config.in_flight_max {
            self.shared.in_flight.fetch_sub(count, Ordering::AcqRel);
            return Err(Refusal::Overloaded);
        }
        let jobs = split(raws);
        let mut entrance = self.jobs.lock();
        let (next_ticket, sender) = &mut *entrance;
        let refusal = match sender {
            None => Some(Refusal::Stopping),
            Some(sender) if JOBS_WAITING_MAX - sender.len() < jobs.len() => {
                Some(Refusal::Overloaded)
            }
            Some(_) => None,
        };
        if let Some(refusal) = refusal {
            self.shared.in_flight.fetch_sub(count, Ordering::AcqRel);
            return Err(refusal);
        }
        let mut first = 0;
        for raws in jobs {
            let taken = raws.len();
            let job = Job { ticket: *next_ticket, submission: submission.clone(), first, raws };
            // Only this lock's holder fills the queue, so there is room; when the workers have died
            // the node is failing and the request gets no answer.
            if sender.as_ref().is_some_and(|sender| sender.try_send(job).is_ok()) {
                *next_ticket += 1;
            }
            first += taken;
        }
        Ok(())
    }

    /// Closes the entrance; workers end when the queue is empty.
    pub(crate) fn close(&self) {
        self.jobs.lock().1 = None;
    }
}

/// The queue behind the entrance.
#[derive(Clone)]
pub(crate) struct Workers {
    jobs: Receiver<Job>,
    late: Late,
}

impl Workers {
    /// Works until the entrance is closed and the queue is empty.
    pub(crate) fn work(&self, shared: &Shared, sequencer: &Sender<ToSequencer>) {
        let clock = shared.metrics.thread(Stage::Signature);
        while let Ok(job) = self.jobs.recv() {
            let mut jobs = vec![job];
            let size = |job: &Job| job.raws.iter().map(Bytes::len).sum::<usize>();
            let mut count: usize = jobs.iter().map(|job| job.raws.len()).sum();
            let mut bytes: usize = jobs.iter().map(size).sum();
            let has_room = |count, jobs| match self.jobs.len() > BUSY {
                true => count < BATCH_BUSY_MIN || jobs < BATCH_BUSY_JOBS,
                false => count < BATCH_MIN,
            };
            while has_room(count, jobs.len()) && bytes < JOB_BYTES_MAX {
                let Ok(job) = self.jobs.try_recv() else { break };
                count += job.raws.len();
                bytes += size(&job);
                jobs.push(job);
            }
            for checked in check(shared, jobs, Some(&self.late)) {
                if sequencer.send(ToSequencer::Checked(checked)).is_err() {
                    return;
                }
            }
            clock.lap();
        }
    }
}

/// What would be refused at execution anyway is refused before a signature is checked: it is
/// cheaper, and gives the refusal that comes first in the documented order. The block's time is
/// this time or a little later.
fn check_time_and_id(ledger: &Ledger, now_ms: u64, item: &Prepared) -> Result<(), Refused> {
    let valid_until_ms = item.transaction().body.valid_until_ms;
    let refuse = |refusal, field: &str| Err(Refused::new(refusal, field));
    if valid_until_ms < now_ms {
        return refuse(Refusal::Expired, "body.valid_until_ms");
    }
    if valid_until_ms - now_ms > ledger.replay_window_ms() {
        return refuse(Refusal::ValidTooLong, "body.valid_until_ms");
    }
    if ledger.replay().contains(&item.id(), valid_until_ms) {
        return refuse(Refusal::AlreadyUsed, "id");
    }
    Ok(())
}

/// Jobs that are looked up together: a part of a batch of signatures.
struct Part {
    to_verify: ToVerify,
    /// The record of the keys of each.
    records: Vec<Option<Hash>>,
}

/// A transaction that is in the batch, or refused already.
type Place = Option<Refused>;

impl Part {
    /// Looks up the keys of a job. None, and nothing added, when its signatures would hold up all
    /// others and `is_bounded`.
    fn add(
        &mut self,
        ledger: &Ledger,
        now_ms: u64,
        items: Vec<Result<Prepared, Refused>>,
        is_bounded: bool,
    ) -> Option<Vec<Place>> {
        let (before, mut cost_alone) = (self.to_verify.len(), 0);
        let mut authors = ledger.find_authors(items.iter().flatten()).into_iter();
        ledger.replay().bring_nearer(items.iter().flatten());
        let take = |item: Result<Prepared, Refused>| {
            let item = match item {
                Ok(item) => item,
                Err(refused) => return Some(refused),
            };
            let author = authors.next().flatten();
            let checked = check_time_and_id(ledger, now_ms, &item);
            if let Err(refused) = checked.and_then(|()| ledger.check_worth(&item)) {
                return Some(refused);
            }
            let keys = ledger.author_keys_at(item.transaction(), author);
            cost_alone += keys.as_ref().map_or(0, AuthorKeys::cost_alone);
            cost_alone += PROOF_COST * item.proofs();
            self.records.push(keys.as_ref().map(AuthorKeys::record));
            self.to_verify.push((item, keys));
            None
        };
        let places = items.into_iter().map(take).collect();
        if is_bounded && cost_alone > COST_ALONE_MAX {
            self.to_verify.truncate(before);
            self.records.truncate(before);
            return None;
        }
        Some(places)
    }
}

/// Decodes a job and checks shapes. None when it brings so many keys that it would hold up others
/// and `is_bounded`.
fn prepare_all(
    shared: &Shared,
    job: &Job,
    is_bounded: bool,
) -> Option<Vec<Result<Prepared, Refused>>> {
    let decoded = decode_all(job.raws.clone(), shared.chain);
    let keys: usize = decoded.iter().flatten().map(Decoded::keys).sum();
    if is_bounded && keys > KEYS_MAX {
        return None;
    }
    Some(decoded.into_iter().map(|decoded| decoded.and_then(Decoded::check)).collect())
}

/// Checks several jobs as one batch. Those that would hold up the others go to `late`, if there is
/// such a place.
pub(crate) fn check(shared: &Shared, jobs: Vec<Job>, late: Option<&Late>) -> Vec<Checked> {
    let is_bounded = late.is_some();
    let (mut lists, mut records, mut looked_up) = (Vec::new(), Vec::new(), Vec::new());
    let mut jobs = jobs.into_iter();
    // Some hundred transactions at a time: they stay in the processor's cache, and are worth the
    // wait for the ledger.
    while !jobs.as_slice().is_empty() {
        let (mut prepared, mut count) = (Vec::new(), 0);
        while count < BATCH_MIN
            && let Some(job) = jobs.next()
        {
            count += job.raws.len();
            prepared.push((prepare_all(shared, &job, is_bounded), job));
        }
        let mut part =
            Part { to_verify: Vec::with_capacity(count), records: Vec::with_capacity(count) };
        let (now_ms, ledger) = (shared.clock.now_ms(), shared.ledger.read());
        for (items, job) in prepared {
            let places = items.and_then(|items| part.add(&ledger, now_ms, items, is_bounded));
            looked_up.push((job, places));
        }
        ledger.locate(&mut part.to_verify);
        lists.push(part.to_verify);
        records.extend(part.records);
    }
    let verified = verify_lists(lists).zip(records);
    let mut verified = verified.map(|(outcome, record)| match outcome {
        Ok(verified) => Item::Verified(verified),
        Err(unfit) => {
            let kanjo_ledger::Unfit { refused, prepared } = *unfit;
            // Nobody else waits while proofs are checked: not at their turn.
            if prepared.proofs() > 0 {
                return Item::Refused(refused);
            }
            Item::Doubtful(Box::new(Doubtful { refused, prepared, record }))
        }
    });
    let finish = |(job, places): (Job, Option<Vec<Place>>)| match (places, late) {
        (Some(places), _) => {
            let Job { ticket, submission, first, .. } = job;
            let mut items = Vec::with_capacity(places.len());
            items.extend(places.into_iter().filter_map(|refused| match refused {
                Some(refused) => Some(Item::Refused(refused)),
                None => verified.next(),
            }));
            Checked { ticket, submission, first, items: Some(items) }
        }
        (None, Some(late)) => late.take(shared, job),
        (None, None) => unreachable!("only what has another place is put off"),
    };
    looked_up.into_iter().map(finish).collect()
}
