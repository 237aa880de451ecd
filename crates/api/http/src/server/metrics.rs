//! Prometheus metrics of a server's limits.

use kanjo_limits::{Limiter, Reason};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use std::time::Instant;

/// Adds the metrics of a server's limits. Their only label is the reason for a refusal.
pub fn register_limit_metrics(registry: &mut Registry, limiter: &Limiter) {
    let signed = |value: usize| i64::try_from(value).unwrap_or(i64::MAX);
    let refusals = Family::<[(&str, &str); 1], Counter>::default();
    let alerts = Family::<[(&str, &str); 1], Gauge>::default();
    let current = limiter.alerts.current(usize::MAX, Instant::now());
    for reason in Reason::ALL {
        let label = [("reason", reason.name())];
        refusals.get_or_create(&label).inc_by(limiter.alerts.total(reason));
        let clients = current.iter().filter(|alert| alert.reason == reason).count();
        alerts.get_or_create(&label).set(signed(clients));
    }
    registry.register("client_refusals", "Requests, signatures and connections refused", refusals);
    registry.register("alerts", "Clients that are being refused repeatedly", alerts);
    for (name, help, value) in [
        ("connections", "Open connections, not counting streams", limiter.connections.used()),
        ("connections_max", "Limit on open connections", limiter.limits.connections),
        ("streams", "Open event streams", limiter.streams.used()),
        ("streams_max", "Limit on open event streams", limiter.limits.streams),
        ("body_bytes", "Bytes of request bodies in memory", limiter.bodies.used()),
        ("decoded_bytes", "Bytes of decoded requests in memory", limiter.decoded.used()),
    ] {
        let gauge: Gauge = Gauge::default();
        gauge.set(signed(value));
        registry.register(name, help, gauge);
    }
}
