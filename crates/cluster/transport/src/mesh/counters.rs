//! Mesh metrics.

use crate::bus::Topic;
use std::sync::atomic::{AtomicU64, Ordering};

/// A monotonic counter.
#[derive(Debug, Default)]
pub(super) struct Counter(AtomicU64);

impl Counter {
    pub(super) fn add(&self, more: usize) {
        self.0.fetch_add(more as u64, Ordering::Relaxed);
    }

    pub(super) fn increment(&self) -> u64 {
        self.0.fetch_add(1, Ordering::Relaxed)
    }

    pub(super) fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

#[derive(Debug, Default)]
pub(super) struct TopicCounters {
    pub(super) called: Counter,
    pub(super) sent: Counter,
    pub(super) dropped: Counter,
    pub(super) received: Counter,
}

#[derive(Debug, Default)]
pub(super) struct Counters {
    topics: [TopicCounters; Topic::ALL.len()],
    pub(super) unreachable: Counter,
    pub(super) timeouts: Counter,
    pub(super) refused: Counter,
    pub(super) expired: Counter,
    pub(super) busy: Counter,
    pub(super) dialled: Counter,
    pub(super) accepted: Counter,
    pub(super) replaced: Counter,
    pub(super) unknown_keys: Counter,
    pub(super) failed_handshakes: Counter,
    pub(super) slow_handshakes: Counter,
    pub(super) shed_connections: Counter,
    pub(super) protocol_violations: Counter,
}

impl Counters {
    pub(super) fn topic(&self, topic: Topic) -> &TopicCounters {
        // The array has an entry for every topic, so the fallback is never used.
        let [first, ..] = &self.topics;
        self.topics.get(usize::from(topic.number())).unwrap_or(first)
    }

    pub(super) fn snapshot(&self) -> MetricsSnapshot {
        let of_topic = |topic| {
            let counted = self.topic(topic);
            TopicSnapshot {
                topic,
                called: counted.called.get(),
                sent: counted.sent.get(),
                dropped: counted.dropped.get(),
                received: counted.received.get(),
            }
        };
        MetricsSnapshot {
            topics: Topic::ALL.map(of_topic),
            unreachable: self.unreachable.get(),
            timeouts: self.timeouts.get(),
            refused: self.refused.get(),
            expired: self.expired.get(),
            busy: self.busy.get(),
            dialled: self.dialled.get(),
            accepted: self.accepted.get(),
            replaced: self.replaced.get(),
            unknown_keys: self.unknown_keys.get(),
            failed_handshakes: self.failed_handshakes.get(),
            slow_handshakes: self.slow_handshakes.get(),
            shed_connections: self.shed_connections.get(),
            protocol_violations: self.protocol_violations.get(),
        }
    }
}

/// The counters of one topic since startup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TopicSnapshot {
    /// The topic.
    pub topic: Topic,
    /// Calls made.
    pub called: u64,
    /// Messages queued for sending, counted once per recipient.
    pub sent: u64,
    /// Messages dropped locally: receiver offline, queue full or body too large.
    pub dropped: u64,
    /// Calls and messages dispatched to the handler.
    pub received: u64,
}

/// A snapshot of all counters since startup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MetricsSnapshot {
    /// Per-topic counters.
    pub topics: [TopicSnapshot; Topic::ALL.len()],
    /// Calls that failed because the member was offline or its queue was full.
    pub unreachable: u64,
    /// Calls that timed out.
    pub timeouts: u64,
    /// Calls that the peer rejected.
    pub refused: u64,
    /// Requests whose TTL expired before they were sent or answered.
    pub expired: u64,
    /// Inbound calls rejected because too many were in flight.
    pub busy: u64,
    /// Outbound connections established.
    pub dialled: u64,
    /// Inbound connections that completed the handshake.
    pub accepted: u64,
    /// Inbound connections that replaced an older one from the same member.
    pub replaced: u64,
    /// Handshakes with a key that is not a member's.
    pub unknown_keys: u64,
    /// Failed handshakes: wrong ledger, tampering, or not a handshake at all.
    pub failed_handshakes: u64,
    /// Handshakes that timed out.
    pub slow_handshakes: u64,
    /// Handshakes closed to make room for newer ones.
    pub shed_connections: u64,
    /// Connections closed because of an invalid authentication tag, frame or item.
    pub protocol_violations: u64,
}
