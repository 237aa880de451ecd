//! One direction of a relayer: the sender's packets and syncs, and the receiver's client of it.
//!
//! A dispatcher starts a thread for each attempt that is due. Batches therefore overlap, and under
//! load they grow while all threads are busy.

use crate::attempt::{self, Route};
use crate::carrier::{Carrier, Report};
use crate::error::Failure;
use crate::planner;
use crate::schedule::{Batch, Chore, PacketSchedule};
use crate::side::{Side, View};
use crate::status::{Counters, DirectionStatus};
use kanjo_api::health::Problem;
use kanjo_api::relay::Backlog;
use kanjo_client::EvidenceOf;
use kanjo_runtime::backoff::Backoff;
use kanjo_types::zone::order::BindingId;
use parking_lot::{Condvar, Mutex};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Maximum number of concurrent attempts.
const ATTEMPTS_MAX: usize = 8;
/// Interval at which the dispatcher looks for work whose time has come.
const TIMER_INTERVAL: Duration = Duration::from_millis(100);
/// The pauses while a node is unavailable.
pub(crate) const OUTAGE_BACKOFF: Backoff =
    Backoff::new(Duration::from_millis(50), Duration::from_secs(2));

enum Job {
    Packets(Batch),
    Syncs(Vec<BindingId>),
    Refresh,
}

struct State {
    packets: PacketSchedule,
    syncs: Chore,
    refresh: Chore,
    running: usize,
    /// The end of the current pause and the backoff for the next, until an attempt succeeds.
    pause: Option<(Instant, Backoff)>,
    /// The latest failure, until an attempt succeeds or there is no work.
    failure: Option<Problem>,
    is_stopping: bool,
}

pub(crate) struct Direction {
    pub sender: Arc<Side>,
    pub receiver: Arc<Side>,
    /// Evidence that the sender has certified two histories, or that its client was deceived.
    pub misbehaviour: Mutex<Option<Problem>>,
    delay: Duration,
    counters: Counters,
    carried: Mutex<Report>,
    state: Mutex<State>,
    changed: Condvar,
}

impl Direction {
    pub(crate) fn new(sender: Arc<Side>, receiver: Arc<Side>, delay: Duration) -> Self {
        let mut packets = PacketSchedule::new(delay);
        packets.observe(&sender.view().backlog.packets, Instant::now());
        let (syncs, refresh, pause, failure) = Default::default();
        let state =
            State { packets, syncs, refresh, running: 0, pause, failure, is_stopping: false };
        let (misbehaviour, counters, carried, changed) = Default::default();
        let state = Mutex::new(state);
        Self { sender, receiver, misbehaviour, delay, counters, carried, state, changed }
    }

    pub(crate) fn carrier(&self) -> Carrier<'_> {
        Carrier::new((&self.sender, &self.receiver), self.delay, &self.carried)
    }

    /// Takes note of the sender's new backlog.
    pub(crate) fn observe(&self, backlog: Backlog) {
        let (view, mut state) = (View::new(backlog), self.state.lock());
        state.packets.observe(&view.backlog.packets, Instant::now());
        *self.sender.view.lock() = view;
        self.changed.notify_all();
    }

    /// Ends all backoff, because a client was revived.
    pub(crate) fn reset(&self) {
        let mut state = self.state.lock();
        state.packets.reset(Instant::now());
        state.syncs.reset();
        state.refresh.reset();
    }

    /// Makes [`Self::run`] return once the running attempts have ended.
    pub(crate) fn stop(&self) {
        self.state.lock().is_stopping = true;
        self.changed.notify_all();
    }

    /// Dispatches attempts until it is stopped.
    pub(crate) fn run(&self) {
        std::thread::scope(|scope| {
            let mut state = self.state.lock();
            while !state.is_stopping {
                while let Some(job) = self.next_job(&mut state, Instant::now()) {
                    state.running += 1;
                    scope.spawn(move || self.finish(&job, self.attempt(&job)));
                }
                self.changed.wait_for(&mut state, TIMER_INTERVAL);
            }
        });
    }

    fn next_job(&self, state: &mut State, now: Instant) -> Option<Job> {
        // After a pause, one attempt finds out whether the node is back.
        let running_max = state.pause.map_or(ATTEMPTS_MAX, |(end, _)| usize::from(end <= now));
        if state.running >= running_max {
            return None;
        }
        let (sender, receiver) = (self.sender.view(), self.receiver.view());
        let Backlog { client, syncs, epoch, .. } = &sender.backlog;
        let refresh = planner::needs_refresh(&receiver.backlog.client, *epoch, receiver.now_ms());
        if state.refresh.take(refresh.then_some(0), self.delay, now) {
            return Some(Job::Refresh);
        }
        let can_send =
            sender.is_active() && receiver.is_active() && client.in_flight < client.slots;
        let sync = (can_send && !syncs.is_empty()).then_some(client.next_sequence);
        if state.syncs.take(sync, self.delay, now) {
            return Some(Job::Syncs(syncs.clone()));
        }
        if !refresh && sync.is_none() && client.in_flight == 0 {
            (state.failure, state.pause) = (None, None);
        }
        state.packets.take(now).map(Job::Packets)
    }

    fn attempt(&self, job: &Job) -> Result<(), Failure> {
        let Self { sender, receiver, counters, .. } = self;
        match job {
            Job::Packets(batch) => Route { sender, receiver, counters }.relay(batch),
            Job::Syncs(bindings) => attempt::send_syncs(sender, bindings.clone()),
            Job::Refresh => attempt::carry(sender, receiver, EvidenceOf::Header),
        }
    }

    fn finish(&self, job: &Job, result: Result<(), Failure>) {
        let (mut state, now) = (self.state.lock(), Instant::now());
        let is_outage = result.as_ref().is_err_and(Failure::is_outage);
        match job {
            Job::Packets(batch) => {
                state.packets.release(batch, !is_outage, now, self.receiver.view().now_ms());
            }
            Job::Syncs(_) => state.syncs.release(!is_outage, now),
            Job::Refresh => state.refresh.release(!is_outage, now),
        }
        state.running -= 1;
        state.pause = match state.pause {
            _ if !is_outage => None,
            // Attempts that overlap fail together.
            Some((end, _)) if end > now => state.pause,
            ended => {
                let mut backoff = ended.map_or(OUTAGE_BACKOFF, |(_, backoff)| backoff);
                let end = now + backoff.next_delay();
                Some((end, backoff))
            }
        };
        let failure = result.err().map(|failure| Problem::new(failure.code(), &failure));
        self.counters.failures.inc_by(u64::from(failure.is_some()));
        report_change(&self.sender.name, &mut state.failure, failure);
        self.changed.notify_all();
    }

    pub(crate) fn status(&self) -> DirectionStatus {
        let (sender, receiver) = (self.sender.view(), self.receiver.view());
        let (state, client) = (self.state.lock(), &receiver.backlog.client);
        let oldest = state.packets.oldest(Instant::now());
        let Report { waiting, deliveries, .. } = *self.carried.lock();
        DirectionStatus {
            from: self.sender.name.clone(),
            to: self.receiver.name.clone(),
            chain: self.sender.chain,
            height: sender.backlog.height,
            time_ms: sender.now_ms(),
            client_status: receiver.status(),
            client_height: client.height,
            client_expires_ms: client.expires_ms(),
            in_flight: sender.backlog.client.in_flight.into(),
            oldest_ms: u64::try_from(oldest.as_millis()).unwrap_or(u64::MAX),
            stuck: state.packets.stuck() as u64,
            syncs_due: sender.backlog.syncs.len() as u64,
            messages_waiting: waiting,
            deliveries,
            packets: self.counters.packets.get(),
            acknowledgements: self.counters.acknowledgements.get(),
            timeouts: self.counters.timeouts.get(),
            transactions: self.sender.transactions.get(),
            failures: self.counters.failures.get(),
        }
    }

    /// Returns the conditions that the counts of [`Self::status`] do not show.
    pub(crate) fn problems(&self) -> impl Iterator<Item = Problem> {
        let outage = self.sender.outage.lock().clone();
        let failure = self.state.lock().failure.clone();
        let channels = self.carried.lock().problem.clone();
        [self.misbehaviour.lock().clone(), outage, failure, channels].into_iter().flatten()
    }
}

/// Replaces a problem, and logs only its start and its end, however often it recurs.
pub(crate) fn report_change(ledger: &str, current: &mut Option<Problem>, new: Option<Problem>) {
    match (&*current, &new) {
        (Some(old), None) => tracing::info!(ledger, "recovered from {}", old.code),
        (old, Some(new)) if old.as_ref().is_none_or(|old| old.code != new.code) => {
            tracing::warn!(ledger, "{new}");
        }
        _ => {}
    }
    *current = new;
}
