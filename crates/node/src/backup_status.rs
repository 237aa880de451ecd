//! Metrics of the continuous backup, which outlives the restarts of its node.

use prometheus_client::encoding::text::encode_registry;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

/// The state of a [continuous backup](crate::backup::ContinuousBackup). Clones share it.
#[derive(Debug, Clone, Default)]
pub struct BackupStatus {
    pub(crate) height: Gauge,
    pub(crate) succeeded_at_s: Gauge,
    pub(crate) failures: Counter,
}

impl BackupStatus {
    /// Returns the metrics in the Prometheus text format, without its end marker.
    pub(crate) fn render(&self) -> String {
        let mut registry = Registry::with_prefix("kanjo_backup");
        registry.register("height", "Newest block in the backup", self.height.clone());
        let (name, help) = ("success_timestamp_seconds", "Time of the last successful round");
        registry.register(name, help, self.succeeded_at_s.clone());
        registry.register("failures", "Rounds that failed", self.failures.clone());
        let mut text = String::new();
        // Encoding into a string can't fail.
        let _ = encode_registry(&mut text, &registry);
        text
    }
}
