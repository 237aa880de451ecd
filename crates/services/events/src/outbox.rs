//! The relay's state machine: what to send, when to retry or park it, and how far the cursor may
//! advance. It performs no I/O. Its times count from its creation, and its jitter comes from a
//! seed.
//!
//! Every ordering key has a queue, and a message is ready when it heads the queues of all its keys.
//! A broker's messages all have one key, and are sent in batches.
//!
//! # Invariants
//! - A message leaves only when it is acknowledged or parked, and then heads all its queues.
//! - [`Outbox::cursor`] counts no event as delivered that has a message here.

use crate::cursor::Ahead;
use crate::error::Failure;
use crate::message::Message;
use backon::{BackoffBuilder as _, ExponentialBackoff, ExponentialBuilder};
use kanjo_api::events::EventId;
use kanjo_types::invariant::guaranteed;
use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::time::Duration;

/// The first backoff, before jitter.
const BACKOFF_MIN: Duration = Duration::from_millis(100);
/// The longest `Retry-After` that is observed in full.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(3_600);
/// The pause of all retries after a failure. It limits the load on a receiver that is down.
const RETRY_PAUSE: Duration = Duration::from_millis(10);
/// No further page is read beyond this many messages, or bytes of them.
const MESSAGES_MAX: usize = 8_192;
const BYTES_MAX: usize = 32 << 20;
/// The least number of failures after which a message is parked.
const FAILURES_MIN: u32 = 3;
/// The most that the wait between parking two messages doubles while nothing is delivered.
const PARKING_DOUBLINGS_MAX: u32 = 6;

/// How a destination takes its messages.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Discipline {
    /// In one sequence, up to this many at once. Nothing is parked.
    Sequence { batch_max: usize },
    /// One per request, with several requests at once.
    Requests { in_flight_max: usize, is_ordered: bool, park_after: Duration },
}

/// Returns the waits between attempts.
pub(crate) fn backoff(max: Duration, seed: u64) -> ExponentialBackoff {
    // Jitter adds up to 100%.
    let policy = ExponentialBuilder::new().without_max_times().with_jitter();
    policy.with_min_delay(BACKOFF_MIN).with_max_delay(max / 2).with_jitter_seed(seed).build()
}

/// The failures of one message.
struct Failures {
    count: u32,
    since: Duration,
    /// The number of all successes at the latest failure.
    successes: u64,
    backoff: ExponentialBackoff,
}

struct Pending {
    message: Message,
    /// The cursor from which its event is read again; `None` for the replay of a parked one.
    cursor: Option<EventId>,
    failures: Option<Failures>,
}

/// Messages to send together.
pub(crate) struct Attempt {
    /// The number of the first; the others follow it.
    number: u64,
    is_retry: bool,
    pub is_replay: bool,
    pub messages: Vec<Message>,
}

/// What becomes of a message whose attempt has failed.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Retry(Duration),
    /// It has left the outbox after this many failures. Store it before saving the cursor.
    Park(u32),
}

pub(crate) struct Outbox {
    discipline: Discipline,
    backoff_max: Duration,
    seed: u64,
    /// The messages by their numbers, which follow the order of the ledger.
    pending: BTreeMap<u64, Pending>,
    next_number: u64,
    bytes: usize,
    queues: HashMap<[u8; 16], VecDeque<u64>>,
    ready: BTreeSet<u64>,
    /// The messages that wait for a retry, by its time.
    retries: BTreeSet<(Duration, u64)>,
    in_flight: usize,
    retries_in_flight: usize,
    replays: usize,
    /// Size of a broker's next batch. It restarts at one after a failure, so that a message which
    /// keeps failing does not repeat its neighbours.
    batch: usize,
    paused_until: Duration,
    retries_paused_until: Duration,
    successes: u64,
    /// The number of messages that were parked since the last success, and the time of the latest.
    parked_in_a_row: (u32, Duration),
    /// Every event up to this id has been queued or filtered out.
    fetched: EventId,
    /// The newest event that has been sent, also before a restart.
    newest_sent: EventId,
    /// The events between `fetched` and `newest_sent` that were not acknowledged before a restart.
    unfetched: BTreeSet<EventId>,
}

impl Outbox {
    pub(crate) fn new(
        (after, ahead): (EventId, Option<Ahead>),
        discipline: Discipline,
        backoff_max: Duration,
        seed: u64,
    ) -> Self {
        let Ahead { up_to, except } = ahead.unwrap_or(Ahead { up_to: after, except: [].into() });
        Self {
            discipline,
            backoff_max,
            seed,
            pending: BTreeMap::new(),
            next_number: 0,
            bytes: 0,
            queues: HashMap::new(),
            ready: BTreeSet::new(),
            retries: BTreeSet::new(),
            in_flight: 0,
            retries_in_flight: 0,
            replays: 0,
            batch: 1,
            paused_until: Duration::ZERO,
            retries_paused_until: Duration::ZERO,
            successes: 0,
            parked_in_a_row: (0, Duration::ZERO),
            fetched: after,
            newest_sent: up_to,
            unfetched: except,
        }
    }

    /// Returns the id up to which everything is delivered or parked, and what is beyond that.
    pub(crate) fn cursor(&self) -> (EventId, Option<Ahead>) {
        let mut events = self.pending.values().filter(|it| it.cursor.is_some()).peekable();
        let after = events.peek().and_then(|it| it.cursor).unwrap_or(self.fetched);
        let up_to = self.newest_sent;
        let open = events.map(|it| it.message.event).take_while(|it| *it <= up_to);
        let except = open.chain(self.unfetched.iter().copied()).collect();
        (after, (up_to > after).then_some(Ahead { up_to, except }))
    }

    /// Returns the id after which to read events, unless the outbox is full.
    pub(crate) fn wanted(&self) -> Option<EventId> {
        (self.pending.len() < MESSAGES_MAX && self.bytes < BYTES_MAX).then_some(self.fetched)
    }

    pub(crate) fn len(&self) -> usize {
        self.pending.len()
    }

    pub(crate) fn has_replays(&self) -> bool {
        self.replays > 0
    }

    /// Returns whether a message has failed, and is neither acknowledged nor parked.
    pub(crate) fn is_retrying(&self) -> bool {
        !self.retries.is_empty() || self.retries_in_flight > 0
    }

    /// Queues the messages for all events up to `fetched`.
    pub(crate) fn fill(&mut self, messages: impl IntoIterator<Item = Message>, fetched: EventId) {
        let (mut cursor, mut latest) = (self.fetched, self.fetched);
        for message in messages {
            if message.event != latest {
                (cursor, latest) = (latest, message.event);
            }
            if message.event > self.newest_sent || self.unfetched.contains(&message.event) {
                self.push(message, Some(cursor));
            }
        }
        self.fetched = fetched;
        self.unfetched.retain(|event| *event > fetched);
    }

    /// Queues one attempt of a parked message.
    pub(crate) fn replay(&mut self, message: Message) {
        self.replays += 1;
        self.push(message, None);
    }

    fn push(&mut self, mut message: Message, cursor: Option<EventId>) {
        match self.discipline {
            Discipline::Sequence { .. } => message.ordering_keys = [[0; 16]].into(),
            Discipline::Requests { is_ordered: false, .. } => message.ordering_keys.clear(),
            Discipline::Requests { is_ordered: true, .. } => {}
        }
        let number = self.next_number;
        self.next_number += 1;
        self.bytes += message.body.len();
        for key in &message.ordering_keys {
            self.queues.entry(*key).or_default().push_back(number);
        }
        self.pending.insert(number, Pending { message, cursor, failures: None });
        self.check_ready(number);
    }

    fn check_ready(&mut self, number: u64) {
        let is_head = |key| self.queues.get(key).and_then(VecDeque::front) == Some(&number);
        if self.pending.get(&number).is_some_and(|it| it.message.ordering_keys.iter().all(is_head))
        {
            self.ready.insert(number);
        }
    }

    fn remove(&mut self, number: u64) {
        let Some(Pending { message, cursor, .. }) = self.pending.remove(&number) else { return };
        self.ready.remove(&number);
        self.bytes -= message.body.len();
        self.replays -= usize::from(cursor.is_none());
        for key in &message.ordering_keys {
            let Some(queue) = self.queues.get_mut(key) else { continue };
            assert_eq!(queue.pop_front(), Some(number), "a message leaves at the head");
            match queue.front().copied() {
                Some(next) => self.check_ready(next),
                None => drop(self.queues.remove(key)),
            }
        }
    }

    fn in_flight_max(&self) -> usize {
        match self.discipline {
            Discipline::Sequence { .. } => 1,
            Discipline::Requests { in_flight_max, .. } => in_flight_max,
        }
    }

    /// Returns the time of the next retry, unless it must wait for an attempt to end. Retries get
    /// half of the requests, so that messages which time out leave the rest to the others.
    fn next_retry(&self) -> Option<Duration> {
        let is_free = self.retries_in_flight < self.in_flight_max().div_ceil(2);
        let (due, _) = self.retries.first().filter(|_| is_free)?;
        Some(self.retries_paused_until.max(*due))
    }

    /// Returns the time from which [`Self::next`] has an attempt, unless that needs another event.
    pub(crate) fn next_due(&self) -> Option<Duration> {
        let due = if self.ready.is_empty() { self.next_retry()? } else { Duration::ZERO };
        (self.in_flight < self.in_flight_max()).then_some(due.max(self.paused_until))
    }

    /// Starts an attempt, if one is due.
    pub(crate) fn next(&mut self, now: Duration) -> Option<Attempt> {
        self.next_due().filter(|due| *due <= now)?;
        let is_retry = self.next_retry().is_some_and(|due| due <= now);
        let number = if is_retry { self.retries.pop_first()?.1 } else { self.ready.pop_first()? };
        self.in_flight += 1;
        self.retries_in_flight += usize::from(is_retry);
        let batch = self.pending.range(number..).take(self.batch);
        let messages: Vec<_> = batch.map(|(_, it)| it.message.clone()).collect();
        let is_replay = self.pending.get(&number)?.cursor.is_none();
        if !is_replay {
            self.newest_sent = self.newest_sent.max(messages.last()?.event);
        }
        Some(Attempt { number, is_retry, is_replay, messages })
    }

    fn end(&mut self, attempt: &Attempt) {
        self.in_flight -= 1;
        self.retries_in_flight -= usize::from(attempt.is_retry);
    }

    /// Records that the destination has acknowledged all messages of an attempt.
    pub(crate) fn acknowledge(&mut self, attempt: &Attempt) {
        self.end(attempt);
        (attempt.number..).take(attempt.messages.len()).for_each(|number| self.remove(number));
        self.successes += 1;
        self.parked_in_a_row.0 = 0;
        if let Discipline::Sequence { batch_max } = self.discipline {
            self.batch = batch_max.min(self.batch + attempt.messages.len());
        }
    }

    /// Records a failed attempt. `may_park` says whether there is space for another parked event.
    pub(crate) fn fail(
        &mut self,
        attempt: &Attempt,
        failure: &Failure,
        now: Duration,
        may_park: bool,
    ) -> Verdict {
        self.end(attempt);
        self.batch = 1;
        let pause = failure.retry_after.unwrap_or_default().min(RETRY_AFTER_MAX);
        self.paused_until = self.paused_until.max(now + pause);
        self.retries_paused_until = now + RETRY_PAUSE;
        let (number, successes) = (attempt.number, self.successes);
        let backoff = backoff(self.backoff_max, self.seed ^ number);
        let pending = guaranteed(self.pending.get_mut(&number), "a message in flight is pending");
        let first = Failures { count: 0, since: now, successes, backoff };
        let failures = pending.failures.get_or_insert(first);
        failures.count = failures.count.saturating_add(1);
        let is_singled_out = std::mem::replace(&mut failures.successes, successes) < successes;
        let wait = failures.backoff.next().unwrap_or(RETRY_AFTER_MAX).max(pause);
        let (count, age) = (failures.count, now - failures.since);
        let is_hopeless = match self.discipline {
            Discipline::Sequence { .. } => false,
            Discipline::Requests { park_after, .. } => {
                // A receiver that refuses everything is broken, and parking would only disturb
                // the order. But all other messages may also be waiting behind this one.
                let (in_a_row, latest) = self.parked_in_a_row;
                let interval = park_after * (1 << in_a_row.min(PARKING_DOUBLINGS_MAX));
                let is_probe = failure.is_rejection && (in_a_row == 0 || now >= latest + interval);
                count >= FAILURES_MIN && age >= park_after && (is_singled_out || is_probe)
            }
        };
        if attempt.is_replay || is_hopeless && may_park {
            self.remove(number);
            self.parked_in_a_row = (self.parked_in_a_row.0 + u32::from(is_hopeless), now);
            return Verdict::Park(count);
        }
        self.retries.insert((now + wait, number));
        Verdict::Retry(wait)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const BACKOFF_MAX: Duration = Duration::from_secs(30);
    const MINUTE: Duration = Duration::from_secs(60);
    const WEBHOOK: Discipline =
        Discipline::Requests { in_flight_max: 4, is_ordered: true, park_after: MINUTE };

    fn event(height: u64) -> EventId {
        EventId { position: 0, ..EventId::end_of_block(height) }
    }

    fn message(height: u64, part: u8, wallets: &[u8]) -> Message {
        let keys = wallets.iter().map(|it| [*it; 16]).collect();
        Message::new(event(height), String::new(), keys, &part)
    }

    /// Returns an outbox with one message for each list of wallets, from height 1.
    fn outbox(discipline: Discipline, wallets: &[&[u8]]) -> Outbox {
        let mut outbox = Outbox::new((EventId::START, None), discipline, BACKOFF_MAX, 1);
        let messages = (1..).zip(wallets).map(|(height, it)| message(height, 0, it));
        outbox.fill(messages, EventId::end_of_block(wallets.len() as u64));
        outbox
    }

    fn rejection() -> Failure {
        Failure { is_rejection: true, ..Failure::new("500") }
    }

    /// Runs an outbox for a time, and returns the heights that were delivered and parked.
    fn run(
        outbox: &mut Outbox,
        until: Duration,
        receiver: impl Fn(u64) -> Option<Failure>,
    ) -> [Vec<u64>; 2] {
        let (mut now, mut delivered, mut parked) = (Duration::ZERO, Vec::new(), Vec::new());
        while let Some(due) = outbox.next_due().filter(|due| *due < until) {
            now = now.max(due);
            let attempt = outbox.next(now).unwrap();
            let height = attempt.messages[0].event.height;
            match receiver(height) {
                None => {
                    outbox.acknowledge(&attempt);
                    delivered.push(height);
                }
                Some(failure) => {
                    let verdict = outbox.fail(&attempt, &failure, now, true);
                    parked.extend(matches!(verdict, Verdict::Park(_)).then_some(height));
                }
            }
        }
        [delivered, parked]
    }

    #[derive(Debug, Clone, Copy)]
    enum Step {
        Fetch,
        Send,
        /// The attempt with this index ends. The relay may get no acknowledgement.
        End(usize, bool),
        /// The relay restarts from its cursor.
        Restart,
    }

    fn steps() -> impl Strategy<Value = Vec<Step>> {
        let end = (0..4usize, prop::bool::weighted(0.7)).prop_map(|(at, ok)| Step::End(at, ok));
        let step = prop_oneof![
            2 => Just(Step::Fetch), 5 => Just(Step::Send), 4 => end, 1 => Just(Step::Restart)
        ];
        prop::collection::vec(step, 0..150)
    }

    proptest! {
        #[test]
        fn first_deliveries_are_complete_and_in_order_whatever_fails(
            blocks in prop::collection::vec((0..3u8, 0..5u8, 0..5u8), 1..30),
            steps in steps(),
            batch_max in 0..6usize,
        ) {
            let is_webhook = batch_max == 0;
            let discipline = if is_webhook { WEBHOOK } else { Discipline::Sequence { batch_max } };
            let block = |(height, &(count, from, to)): (u64, &(u8, u8, u8))| {
                let count = if is_webhook { count.min(1) } else { count };
                (0..count).map(move |part| message(height, part, &[from, to]))
            };
            let all: Vec<_> = (1..).zip(&blocks).flat_map(block).collect();
            let end = EventId::end_of_block(blocks.len() as u64);
            let index = |it: &Message| all.iter().position(|m| (m.event, &m.body) == (it.event, &it.body));
            let mut outbox = Outbox::new((EventId::START, None), discipline, BACKOFF_MAX, 0);
            let (mut in_flight, mut sent) = (Vec::<Attempt>::new(), BTreeSet::new());
            let (mut acknowledged, mut now) = (BTreeSet::new(), Duration::ZERO);
            let calm = [Step::Fetch, Step::Send, Step::End(0, true)].repeat(100);
            for step in steps.into_iter().chain(calm) {
                now += BACKOFF_MAX;
                match step {
                    Step::Fetch => {
                        let after = outbox.wanted().unwrap();
                        let last = end.min(EventId::end_of_block(after.height + 3));
                        let page = all.iter().filter(|it| after < it.event && it.event <= last);
                        outbox.fill(page.cloned(), last);
                    }
                    Step::Send => {
                        let Some(attempt) = outbox.next(now) else { continue };
                        for at in attempt.messages.iter().filter_map(index) {
                            let keys = &all[at].ordering_keys;
                            let is_in_order = (0..at).all(|earlier| match is_webhook {
                                true => acknowledged.contains(&earlier)
                                    || all[earlier].ordering_keys.is_disjoint(keys),
                                false => sent.contains(&earlier),
                            });
                            prop_assert!(is_in_order);
                            prop_assert!(!is_webhook || !acknowledged.contains(&at), "a repeat");
                            sent.insert(at);
                        }
                        in_flight.push(attempt);
                    }
                    Step::End(at, is_ok) if at < in_flight.len() => {
                        let attempt = in_flight.remove(at);
                        if is_ok {
                            acknowledged.extend(attempt.messages.iter().filter_map(index));
                            outbox.acknowledge(&attempt);
                        } else {
                            outbox.fail(&attempt, &rejection(), now, false);
                        }
                    }
                    Step::End(..) => {}
                    Step::Restart => {
                        outbox = Outbox::new(outbox.cursor(), discipline, BACKOFF_MAX, 0);
                        in_flight.clear();
                    }
                }
            }
            prop_assert_eq!((acknowledged.len(), outbox.cursor()), (all.len(), (end, None)));
            prop_assert!(outbox.queues.is_empty() && outbox.bytes == 0);
        }
    }

    #[test]
    fn a_failing_message_holds_up_only_its_wallets_and_only_until_it_is_parked() {
        let wallets: [&[u8]; 4] = [&[1, 2], &[3], &[2, 4], &[4]];
        let receiver = |height| (height == 1).then(rejection);
        let mut early = outbox(WEBHOOK, &wallets);
        assert_eq!(run(&mut early, MINUTE, receiver), [vec![2], vec![]]);
        let ahead = Ahead { up_to: event(2), except: [event(1)].into() };
        assert_eq!(early.cursor(), (EventId::START, Some(ahead)));
        let late = run(&mut outbox(WEBHOOK, &wallets), 2 * MINUTE, receiver);
        assert_eq!(late, [vec![2, 3, 4], vec![1]]);
    }

    #[test]
    fn an_outage_parks_nothing_and_a_receiver_that_refuses_everything_very_little() {
        let wallets: Vec<[u8; 1]> = (0..100).map(|it| [it]).collect();
        let wallets: Vec<&[u8]> = wallets.iter().map(|it| &it[..]).collect();
        let parked = |failure: fn() -> Failure| {
            run(&mut outbox(WEBHOOK, &wallets), 60 * MINUTE, |_| Some(failure()))[1].len()
        };
        assert_eq!(parked(|| Failure::new("connection refused")), 0);
        assert_eq!(parked(rejection), 5);
    }

    #[test]
    fn backoff_grows_to_its_maximum_and_yields_to_retry_after() {
        let mut outbox = outbox(Discipline::Sequence { batch_max: 1 }, &[&[]]);
        let mut wait = |retry_after| {
            let now = outbox.next_due().unwrap();
            let attempt = outbox.next(now).unwrap();
            outbox.fail(&attempt, &Failure { retry_after, ..rejection() }, now, true);
            outbox.next_due().unwrap() - now
        };
        let waits: Vec<_> = (0..30).map(|_| wait(None)).collect();
        assert!(waits[..8].is_sorted() && waits[0] <= 2 * BACKOFF_MIN, "{waits:?}");
        assert!(waits[9..].iter().all(|wait| (BACKOFF_MAX / 2..=BACKOFF_MAX).contains(wait)));
        assert_eq!(wait(Some(4 * BACKOFF_MAX)), 4 * BACKOFF_MAX);
        assert_eq!(wait(Some(Duration::MAX)), RETRY_AFTER_MAX);
    }
}
