//! A relayer's status and its Prometheus metrics. They hold counts and heights, and nothing about
//! accounts.

use crate::error::skew_text;
use kanjo_api::health::Problem;
use kanjo_types::ChainId;
use kanjo_types::zone::client::{CLOCK_DRIFT_MAX_MS, ClientStatus};
use prometheus_client::metrics::{counter::Counter, family::Family, gauge::Gauge};
use prometheus_client::registry::Registry;
use serde::{Deserialize, Serialize};
use std::sync::atomic::AtomicU64;

/// What one direction has done since the start.
#[derive(Debug, Default)]
pub(crate) struct Counters {
    pub packets: Counter,
    pub acknowledgements: Counter,
    pub timeouts: Counter,
    pub failures: Counter,
}

/// One direction of a relayer. Counts start at zero with the process, and include packets that
/// another relayer handled first.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DirectionStatus {
    /// The sending zone, by the name that the receiver has for it.
    pub from: String,
    /// The receiving zone.
    pub to: String,
    /// The sender's chain id.
    pub chain: ChainId,
    /// The sender's height.
    pub height: u64,
    /// The sender's clock, in milliseconds since 1970-01-01 UTC.
    pub time_ms: u64,
    /// The status of the receiver's client of the sender.
    pub client_status: ClientStatus,
    /// The sender's height that this client has verified.
    pub client_height: u64,
    /// The time after which it expires without a newer header.
    pub client_expires_ms: u64,
    /// Packets that are neither acknowledged nor timed out.
    pub in_flight: u64,
    /// For how long this relayer has known the oldest of them, in milliseconds.
    pub oldest_ms: u64,
    /// Those that repeated attempts have not finished.
    pub stuck: u64,
    /// Bindings whose sync is due, up to 1,024.
    pub syncs_due: u64,
    /// Messages in the channels of shared tokens that the receiver has not applied.
    pub messages_waiting: u64,
    /// Deliveries of those.
    pub deliveries: u64,
    /// Packets brought to the receiver.
    pub packets: u64,
    /// Acknowledgements brought back.
    pub acknowledgements: u64,
    /// Timeouts brought back.
    pub timeouts: u64,
    /// The relayer's transactions that the sending zone has recorded.
    pub transactions: u64,
    /// Attempts that failed.
    pub failures: u64,
}

impl DirectionStatus {
    fn problems(&self, receiver_ms: u64) -> impl Iterator<Item = Problem> {
        let Self { from, to, client_status, stuck, .. } = self;
        let client = (*client_status != ClientStatus::Active).then(|| {
            let status = client_status.name();
            let message =
                format!("the client of {from} on {to} is {status} until governors revive it");
            Problem::new(&format!("zone_{status}"), message)
        });
        let ahead_ms = self.time_ms.saturating_sub(receiver_ms);
        let skew = (ahead_ms > CLOCK_DRIFT_MAX_MS).then(|| skew_text(from, ahead_ms));
        let stuck =
            (*stuck > 0).then(|| format!("{stuck} packets from {from} to {to} do not finish"));
        let others = [("clock_skew", skew), ("stuck", stuck)].into_iter();
        client.into_iter().chain(others.filter_map(|(code, text)| Some(Problem::new(code, text?))))
    }
}

/// The document at a relayer's `/status`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Status {
    /// Whether there are no problems.
    pub ready: bool,
    /// The conditions that need an operator if they last.
    pub problems: Vec<Problem>,
    /// Both directions.
    pub directions: [DirectionStatus; 2],
}

/// A metric's name, its description and its value.
type Metric = (&'static str, &'static str, fn(&DirectionStatus) -> u64);

const GAUGES: [Metric; 9] = [
    ("height", "Height of the sender", |it| it.height),
    ("client_height", "The sender's height that the receiver has verified", |it| it.client_height),
    ("client_active", "1 unless the receiver's client is frozen or expired", |it| {
        u64::from(it.client_status == ClientStatus::Active)
    }),
    ("client_expiry_timestamp_seconds", "When it expires", |it| it.client_expires_ms / 1_000),
    ("packets_in_flight", "Packets neither acknowledged nor timed out", |it| it.in_flight),
    ("packets_stuck", "Packets that repeated attempts have not finished", |it| it.stuck),
    ("oldest_packet_seconds", "Age of the oldest packet in flight", |it| it.oldest_ms / 1_000),
    ("syncs_due", "Bindings whose sync is due, up to 1,024", |it| it.syncs_due),
    ("messages_waiting", "Messages of channels that the receiver has not applied", |it| {
        it.messages_waiting
    }),
];
const COUNTERS: [Metric; 6] = [
    ("packets", "Packets brought to the receiver", |it| it.packets),
    ("deliveries", "Deliveries of the messages of channels", |it| it.deliveries),
    ("acknowledgements", "Acknowledgements brought back", |it| it.acknowledgements),
    ("timeouts", "Timeouts brought back", |it| it.timeouts),
    ("transactions", "The relayer's transactions that the sender recorded", |it| it.transactions),
    ("failures", "Attempts that failed", |it| it.failures),
];

impl Status {
    pub(crate) fn new(directions: [DirectionStatus; 2], mut problems: Vec<Problem>) -> Self {
        let [one, other] = &directions;
        problems.extend(one.problems(other.time_ms).chain(other.problems(one.time_ms)));
        problems.dedup();
        Self { ready: problems.is_empty(), problems, directions }
    }

    pub(crate) fn metrics(&self) -> Registry {
        let mut registry = Registry::with_prefix("kanjo_relay");
        let labelled = || {
            self.directions
                .iter()
                .map(|it| ([("from", it.from.clone()), ("to", it.to.clone())], it))
        };
        for (name, help, value) in GAUGES {
            let family = Family::<_, Gauge<u64, AtomicU64>>::default();
            for (labels, direction) in labelled() {
                family.get_or_create(&labels).set(value(direction));
            }
            registry.register(name, help, family);
        }
        for (name, help, value) in COUNTERS {
            let family = Family::<_, Counter>::default();
            for (labels, direction) in labelled() {
                family.get_or_create(&labels).inc_by(value(direction));
            }
            registry.register(name, help, family);
        }
        let ready = Gauge::<u64, AtomicU64>::default();
        ready.set(u64::from(self.ready));
        registry.register("ready", "1 if there are no problems", ready);
        registry
    }
}
