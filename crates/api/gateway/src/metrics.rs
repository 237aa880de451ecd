//! Prometheus metrics of the gateway.

use crate::server::Gateway;
use kanjo_http::server::register_limit_metrics;
use prometheus_client::encoding::text::encode;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use std::sync::atomic::{AtomicU64, Ordering};

/// Metrics other than those of the forwarder.
#[derive(Debug, Default)]
pub(crate) struct Counts {
    /// HTTP requests.
    pub requests: AtomicU64,
    /// Queries retried on another node.
    pub failovers: AtomicU64,
}

/// Renders all metrics in the OpenMetrics text format.
pub(crate) fn render(gateway: &Gateway) -> String {
    let mut registry = Registry::with_prefix("kanjo_gateway");
    let load = |value: &AtomicU64| value.load(Ordering::Relaxed);
    let (own, forward) = (&gateway.counts, gateway.forwarder.counts());
    for (name, help, value) in [
        ("requests", "HTTP requests", load(&own.requests)),
        ("submissions", "Submit requests", load(&forward.submissions)),
        ("unstreamed", "Attempts that went as a request of their own", load(&forward.requests)),
        ("retries", "Retries of submit requests", load(&forward.retries)),
        ("lookups", "Receipts looked up after a retry", load(&forward.lookups)),
        (
            "outcome_unknown",
            "Submit requests whose outcome was unknown at the deadline",
            load(&forward.unknown),
        ),
        ("access_denied", "Requests refused by access control", gateway.gate.refusals()),
        ("failovers", "Queries retried on another node", load(&own.failovers)),
        ("leader_changes", "Leader changes observed", load(&gateway.nodes.leader_changes)),
    ] {
        let counter = Counter::<u64>::default();
        counter.inc_by(value);
        registry.register(name, help, counter);
    }
    for (name, help, value) in [
        ("in_flight", "Submit requests in flight", load(&forward.in_flight)),
        ("nodes_healthy", "Nodes that can serve queries", gateway.nodes.healthy() as u64),
        (
            "tls_expiry_timestamp_seconds",
            "Time at which the TLS certificate expires; 0 without TLS",
            gateway.gate.certificate_expires_ms().unwrap_or(0) / 1_000,
        ),
        ("has_leader", "1 while the leader is known", u64::from(gateway.leader().is_some())),
    ] {
        let gauge: Gauge = Gauge::default();
        gauge.set(i64::try_from(value).unwrap_or(i64::MAX));
        registry.register(name, help, gauge);
    }
    register_limit_metrics(&mut registry, &gateway.limiter);
    let mut text = String::new();
    // Encoding into a string can't fail.
    let _ = encode(&mut text, &registry);
    text
}
