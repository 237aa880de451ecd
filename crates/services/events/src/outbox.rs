//! The relay's state machine: what to send, when to retry, and how far the cursor may advance. It
//! performs no I/O, and its jitter comes from a seed.
//!
//! # Invariants
//! - [`Outbox::acknowledged`] is before every event that has a message in the queue.
//! - Messages leave the queue only at its head, and only when they are acknowledged.

use crate::message::Message;
use backon::{BackoffBuilder as _, ExponentialBackoff, ExponentialBuilder};
use kanjo_api::events::EventId;
use std::collections::VecDeque;
use std::time::Duration;

/// The first backoff, before jitter.
const BACKOFF_MIN: Duration = Duration::from_millis(100);
/// The longest `Retry-After` that is observed in full.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(3_600);

pub(crate) struct Outbox {
    queue: VecDeque<Message>,
    /// Every event up to this id has been queued or filtered out.
    fetched: EventId,
    acknowledged: EventId,
    /// Number of messages that are sent without waiting. It restarts at one after a failure, so
    /// that a message which keeps failing does not repeat its neighbours.
    window: usize,
    window_max: usize,
    policy: ExponentialBuilder,
    backoff: ExponentialBackoff,
}

impl Outbox {
    pub(crate) fn new(after: EventId, window_max: usize, backoff_max: Duration, seed: u64) -> Self {
        // Jitter adds up to 100%.
        let policy = ExponentialBuilder::new().without_max_times().with_jitter();
        let policy = policy.with_min_delay(BACKOFF_MIN).with_max_delay(backoff_max / 2);
        let policy = policy.with_jitter_seed(seed);
        let (queue, backoff) = (VecDeque::new(), policy.build());
        Self { queue, fetched: after, acknowledged: after, window: 1, window_max, policy, backoff }
    }

    /// Returns the id up to which everything is delivered.
    pub(crate) fn acknowledged(&self) -> EventId {
        self.acknowledged
    }

    /// Returns whether the next step is to fetch the events after [`Self::acknowledged`].
    pub(crate) fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }

    /// Queues the messages for all events up to `fetched`.
    pub(crate) fn fill(&mut self, messages: impl IntoIterator<Item = Message>, fetched: EventId) {
        self.queue.extend(messages);
        self.fetched = fetched;
        self.acknowledge(0);
    }

    /// Returns the messages to send now.
    pub(crate) fn window(&self) -> Vec<Message> {
        self.queue.iter().take(self.window).cloned().collect()
    }

    /// Records that the destination has acknowledged the first `count` messages.
    pub(crate) fn acknowledge(&mut self, count: usize) {
        for _ in 0..count {
            let Some(message) = self.queue.pop_front() else { break };
            if self.queue.front().is_none_or(|next| next.event != message.event) {
                self.acknowledged = message.event;
            }
        }
        if self.queue.is_empty() {
            self.acknowledged = self.fetched;
        }
        self.window = self.window_max.min(self.window + count);
        self.backoff = self.policy.build();
    }

    /// Records a failed attempt, and returns the time to wait before the next one.
    pub(crate) fn fail(&mut self, retry_after: Option<Duration>) -> Duration {
        self.window = 1;
        let backoff = self.backoff.next().unwrap_or(RETRY_AFTER_MAX);
        backoff.max(retry_after.unwrap_or_default().min(RETRY_AFTER_MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kanjo_api::events::EventType;
    use proptest::prelude::*;

    const BACKOFF_MAX: Duration = Duration::from_secs(30);

    #[derive(Debug, Clone, Copy)]
    enum Fault {
        None,
        /// The destination receives this many messages, and the relay no acknowledgement.
        Lose(usize),
        /// The relay restarts from its cursor.
        Crash,
    }

    fn faults() -> impl Strategy<Value = Vec<Fault>> {
        let lose = (0..5usize).prop_map(Fault::Lose);
        prop::collection::vec(
            prop_oneof![3 => Just(Fault::None), 1 => lose, 1 => Just(Fault::Crash)],
            0..80,
        )
    }

    /// Returns the messages of a ledger whose block `n + 1` has one event with `counts[n]`.
    fn messages(counts: &[u8]) -> Vec<Message> {
        let block = |(height, count): (u64, &u8)| {
            let (event, kind) = (
                EventId { position: 0, ..EventId::end_of_block(height) },
                EventType::PaymentSucceeded,
            );
            (0..*count).map(move |n| Message { event, kind, wallet: None, body: vec![n].into() })
        };
        (1..).zip(counts).flat_map(block).collect()
    }

    proptest! {
        #[test]
        fn first_deliveries_are_complete_and_in_order_whatever_fails(
            counts in prop::collection::vec(0..4u8, 1..30),
            faults in faults(),
            window_max in 1..6usize,
        ) {
            let (all, end) = (messages(&counts), EventId::end_of_block(counts.len() as u64));
            let start = |after| Outbox::new(after, window_max, BACKOFF_MAX, 0);
            let (mut outbox, mut received) = (start(EventId::START), Vec::new());
            for fault in faults.into_iter().chain([Fault::None; 200]) {
                let (after, mut sent) = (outbox.acknowledged(), outbox.window());
                match fault {
                    Fault::None if outbox.is_empty() => {
                        let last = end.min(EventId::end_of_block(after.height + 3));
                        let page = all.iter().filter(|it| after < it.event && it.event <= last);
                        outbox.fill(page.cloned(), last);
                    }
                    Fault::None => outbox.acknowledge(sent.len()),
                    Fault::Lose(arrived) => {
                        sent.truncate(arrived);
                        outbox.fail(None);
                    }
                    Fault::Crash => (outbox, sent) = (start(after), Vec::new()),
                }
                sent.retain(|message| !received.contains(message));
                received.extend(sent);
                prop_assert!(all.starts_with(&received));
            }
            prop_assert_eq!((received, outbox.acknowledged()), (all, end));
        }
    }

    #[test]
    fn backoff_grows_to_its_maximum_yields_to_retry_after_and_restarts_after_success() {
        let waits = |seed| {
            let mut outbox = Outbox::new(EventId::START, 1, BACKOFF_MAX, seed);
            ((0..30).map(|_| outbox.fail(None)).collect::<Vec<_>>(), outbox)
        };
        let (first, mut outbox) = waits(1);
        assert!(first[..8].is_sorted() && first[0] <= 2 * BACKOFF_MIN, "{first:?}");
        assert!(first[9..].iter().all(|wait| (BACKOFF_MAX / 2..=BACKOFF_MAX).contains(wait)));
        assert_ne!(first, waits(2).0);
        assert_eq!(outbox.fail(Some(4 * BACKOFF_MAX)), 4 * BACKOFF_MAX);
        assert_eq!(outbox.fail(Some(Duration::MAX)), RETRY_AFTER_MAX);
        outbox.acknowledge(0);
        assert_eq!(outbox.fail(Some(Duration::ZERO)), first[0]);
    }
}
