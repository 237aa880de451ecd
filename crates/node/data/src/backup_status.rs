//! Status and metrics of the continuous backup, which outlives the restarts of its node.

use parking_lot::Mutex;
use prometheus_client::encoding::text::encode_registry;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use std::sync::Arc;

/// The state of a continuous backup. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct BackupStatus {
    /// The height of the newest block in the backup.
    pub height: Gauge,
    /// The time of the last success, in seconds since 1970-01-01 UTC; 0 before the first.
    pub succeeded_at_s: Gauge,
    /// The number of failed attempts.
    pub failures: Counter,
    /// What only the API reports.
    pub details: Arc<Mutex<Details>>,
}

/// The part of the state that is not a metric.
#[derive(Debug, Default)]
pub struct Details {
    /// Whether the backup holds a block, so that its height is meaningful.
    pub has_blocks: bool,
    /// Why the last attempt failed, if it did.
    pub error: Option<String>,
    /// Why old data could not be deleted from the backup, if that failed.
    pub expiry_error: Option<String>,
}

/// The state of a node's continuous backup.
#[derive(Debug, Default, serde::Serialize, utoipa::ToSchema)]
pub struct BackupView {
    /// Whether the node runs with `--backup-to`.
    enabled: bool,
    /// The newest block in the backup, as of the last successful round.
    height: Option<u64>,
    /// The time of the last successful round, in milliseconds since 1970-01-01 UTC.
    succeeded_ms: Option<u64>,
    /// The number of rounds that have failed since the process started.
    failures: u64,
    /// The reason why the last round or the last deletion of old objects failed, if one did.
    error: Option<String>,
}

impl BackupStatus {
    /// Returns the newest height in the backup; 0 before the first successful round. No block from
    /// there on may be deleted: the next round compares that one, and stores the rest.
    pub fn stored_height(&self) -> u64 {
        u64::try_from(self.height.get()).unwrap_or(0)
    }

    /// Returns the state as the API reports it.
    pub fn view(&self) -> BackupView {
        let details = self.details.lock();
        let succeeded_s = u64::try_from(self.succeeded_at_s.get()).ok().filter(|time| *time > 0);
        BackupView {
            enabled: true,
            height: u64::try_from(self.height.get()).ok().filter(|_| details.has_blocks),
            succeeded_ms: succeeded_s.map(|time| time.saturating_mul(1_000)),
            failures: self.failures.get(),
            error: details.error.as_ref().or(details.expiry_error.as_ref()).cloned(),
        }
    }

    /// Returns the metrics in the Prometheus text format, without its end marker.
    pub fn render(&self) -> String {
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
