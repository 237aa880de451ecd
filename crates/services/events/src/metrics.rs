//! Prometheus metrics and readiness. They hold counts and heights, and nothing about accounts.

use kanjo_http::monitor::Monitored;
use prometheus_client::metrics::{counter::Counter, gauge::Gauge};
use prometheus_client::registry::Registry;
use std::sync::atomic::AtomicU64;

/// The relay's metrics. Clones share their values.
#[derive(Clone, Default)]
pub(crate) struct Metrics {
    pub delivered: Counter,
    pub discarded: Counter,
    pub delivery_failures: Counter,
    pub fetch_failures: Counter,
    pub failing: Gauge<u64, AtomicU64>,
    pub cursor_height: Gauge<u64, AtomicU64>,
    pub node_height: Gauge<u64, AtomicU64>,
}

impl Monitored for Metrics {
    fn metrics(&self) -> Registry {
        let own = self.clone();
        let mut registry = Registry::with_prefix("kanjo_events");
        registry.register("delivered", "Messages that were acknowledged", own.delivered);
        registry.register("discarded", "Messages that had no queue or subscriber", own.discarded);
        registry.register("delivery_failures", "Failed deliveries", own.delivery_failures);
        registry.register("fetch_failures", "Failed requests to the node", own.fetch_failures);
        registry.register("failing", "1 if the latest attempt failed", own.failing);
        registry.register("cursor_height", "Height of the saved cursor", own.cursor_height);
        registry.register("node_height", "The node's height at the last fetch", own.node_height);
        registry
    }

    fn not_ready(&self) -> Option<String> {
        (self.failing.get() > 0).then(|| "retrying".to_owned())
    }
}
