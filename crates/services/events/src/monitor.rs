//! What a running relay reports: its progress, its latest attempts, and Prometheus metrics. None of
//! it holds anything about accounts.

use kanjo_api::events::EventId;
use kanjo_http::monitor::Monitored;
use parking_lot::Mutex;
use prometheus_client::metrics::{counter::ConstCounter, gauge::ConstGauge};
use prometheus_client::registry::Registry;
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;
use std::sync::Arc;

/// Number of attempts that are remembered.
const ATTEMPTS_MAX: usize = 200;

/// The counts and the state of a relay.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Progress {
    /// Messages that were acknowledged.
    pub delivered: u64,
    /// Messages that had no queue or subscriber.
    pub discarded: u64,
    /// Failed attempts to deliver.
    pub delivery_failures: u64,
    /// Failed attempts to read events.
    pub fetch_failures: u64,
    /// Messages that were read and are not acknowledged yet.
    pub pending: u64,
    /// Events that wait for a replay.
    pub parked: u64,
    /// The latest failure, as long as something waits for a retry.
    pub problem: Option<String>,
    /// The height of the saved cursor.
    pub cursor_height: u64,
    /// The node's height at the last fetch.
    pub node_height: u64,
}

/// One attempt to deliver an event.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct AttemptRecord {
    /// The event.
    pub event: EventId,
    /// The name of its type.
    pub kind: String,
    /// When the attempt ended, in milliseconds since 1970-01-01 UTC.
    pub time_ms: u64,
    /// The reason, if it failed.
    pub failure: Option<String>,
}

/// A view of a relay. Clones share their values, and can outlive it.
#[derive(Debug, Clone, Default)]
pub struct Monitor(Arc<Mutex<(Progress, VecDeque<AttemptRecord>)>>);

impl Monitor {
    /// Returns the present counts.
    #[must_use]
    pub fn progress(&self) -> Progress {
        self.0.lock().0.clone()
    }

    /// Returns the latest attempts, newest first.
    #[must_use]
    pub fn attempts(&self) -> Vec<AttemptRecord> {
        self.0.lock().1.iter().cloned().collect()
    }

    /// Changes the progress.
    pub fn update(&self, change: impl FnOnce(&mut Progress)) {
        change(&mut self.0.lock().0);
    }

    /// Replaces the latest attempts with those of a relay that runs elsewhere, newest first.
    pub fn set_attempts(&self, attempts: Vec<AttemptRecord>) {
        self.0.lock().1 = attempts.into();
    }

    pub(crate) fn record(&self, attempt: AttemptRecord) {
        let attempts = &mut self.0.lock().1;
        attempts.truncate(ATTEMPTS_MAX - 1);
        attempts.push_front(attempt);
    }
}

impl Monitored for Monitor {
    fn metrics(&self) -> Registry {
        let it = self.progress();
        let mut registry = Registry::with_prefix("kanjo_events");
        for (name, help, value) in [
            ("delivered", "Messages that were acknowledged", it.delivered),
            ("discarded", "Messages that had no queue or subscriber", it.discarded),
            ("delivery_failures", "Failed deliveries", it.delivery_failures),
            ("fetch_failures", "Failed requests to the node", it.fetch_failures),
        ] {
            registry.register(name, help, ConstCounter::new(value));
        }
        for (name, help, value) in [
            ("failing", "1 while something waits for a retry", it.problem.is_some().into()),
            ("pending", "Messages that were read and are not acknowledged", it.pending),
            ("parked", "Events that kept failing and wait for a replay", it.parked),
            ("cursor_height", "Height of the saved cursor", it.cursor_height),
            ("node_height", "The node's height at the last fetch", it.node_height),
        ] {
            registry.register(name, help, ConstGauge::new(value.cast_signed()));
        }
        registry
    }

    fn not_ready(&self) -> Option<String> {
        self.progress().problem.map(|_| "retrying".to_owned())
    }
}
