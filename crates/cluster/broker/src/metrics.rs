//! Prometheus metrics of a node's use of its broker.

use prometheus_client::encoding::text::encode_registry;
use prometheus_client::metrics::{counter::Counter, gauge::Gauge};
use prometheus_client::registry::Registry;

/// The metrics of a [`Broker`](crate::Broker). Clones share their values.
#[derive(Clone, Default)]
pub struct BrokerMetrics {
    pub(crate) routes: Gauge,
    pub(crate) received: Counter,
    pub(crate) bypassed: Counter,
    /// Messages that were forged, out of order or had no valid topic.
    pub discarded: Counter,
    /// Connections that failed.
    pub failures: Counter,
    /// 1 while this node consumes the transaction queue.
    pub consuming: Gauge,
    /// Receipts that were published.
    pub receipts: Counter,
    /// Those of them that the broker rejected, or that had no subscriber.
    pub undelivered: Counter,
}

impl BrokerMetrics {
    /// Returns the metrics in the Prometheus text format, without its end marker.
    #[must_use]
    pub fn render(&self) -> String {
        let (own, mut registry) = (self.clone(), Registry::with_prefix("kanjo_broker"));
        registry.register("routes", "Members that get votes through the broker", own.routes);
        registry.register("received", "Votes and announcements from the broker", own.received);
        registry.register("bypassed", "Votes and announcements sent directly", own.bypassed);
        registry.register("discarded", "Invalid messages from the broker", own.discarded);
        registry.register("failures", "Connections that failed", own.failures);
        registry.register("consuming", "1 while consuming transactions", own.consuming);
        registry.register("receipts", "Receipts that were published", own.receipts);
        registry.register("undelivered", "Receipts that reached no queue", own.undelivered);
        let mut text = String::new();
        // Encoding into a string can't fail.
        let _ = encode_registry(&mut text, &registry);
        text
    }
}
