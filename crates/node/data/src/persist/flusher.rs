//! The threads that write [flushes](kanjo_replica::storage::flush) to the state store, and that
//! compact and scrub it.
//!
//! # Invariants
//! - A node whose store has failed is restarted, which rebuilds the store if it is damaged.

use crate::health::HealthMonitor;
use crate::metrics::{Metrics, Stage};
use crossbeam_channel::{Receiver, RecvTimeoutError};
use kanjo_cache::{Flush, Storage, StoreError};
use kanjo_replica::storage::flush::FlushJob;
use kanjo_store::state::{DiskStore, ScrubCursor, StopSignal};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Interval at which the threads look for work and for failures.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Delay before a failed write or compaction is repeated.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// The scrub reads this many bytes once in this time: 20 GB a day.
const SCRUB_STEP: (usize, Duration) = (1 << 20, Duration::from_secs(4));

/// What both threads need.
#[derive(Clone)]
#[expect(missing_docs, reason = "names and types describe the rest")]
pub struct Flusher {
    pub storage: Arc<Storage>,
    pub store: Arc<DiskStore>,
    pub health: HealthMonitor,
    pub metrics: Arc<Metrics>,
}

impl Flusher {
    /// Writes flushes as they arrive, until the channel is closed.
    pub fn write_flushes(self, jobs: &Receiver<FlushJob>) {
        let (cpu, mut has_failed) = (self.metrics.thread(Stage::Background), false);
        loop {
            match jobs.recv_timeout(POLL_INTERVAL) {
                Ok(job) if !has_failed => self.write(job.into_flush(&self.storage)),
                Ok(_) | Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return,
            }
            // A reader on any thread may have found the failure.
            if let Some(failure) = self.storage.failure().filter(|_| !has_failed) {
                has_failed = true;
                self.health.request_restart(&failure.to_string());
            }
            cpu.lap();
        }
    }

    /// Writes a flush, and repeats that for as long as the node runs.
    fn write(&self, mut flush: Flush) {
        let mut is_marked_full = false;
        while let Err(error) = flush.write() {
            tracing::warn!(%error, "cannot flush the state");
            if matches!(error, StoreError::Damaged(_)) {
                return self.storage.record(&error);
            }
            // Payments go on until the cache has no room for further changes.
            is_marked_full |= self.storage.is_saturated() && self.health.mark_storage_full();
            if !self.health.current().is_running() {
                return;
            }
            self.health.sleep(RETRY_DELAY);
        }
        if is_marked_full {
            self.health.clear_storage_full();
        }
    }

    /// Compacts the store, and slowly reads all of it to find damage, until the node stops.
    pub fn maintain(self) {
        let (cpu, health) = (self.metrics.thread(Stage::Background), self.health.clone());
        let stop: StopSignal = Arc::new(move || health.stopping());
        let (mut scrubbed_to, mut scrub_at) =
            (ScrubCursor::default(), Instant::now() + SCRUB_STEP.1);
        while !self.health.stopping() {
            let mut step = || {
                if Instant::now() >= scrub_at {
                    scrub_at = Instant::now() + SCRUB_STEP.1;
                    scrubbed_to = self.store.scrub(&scrubbed_to, SCRUB_STEP.0)?.unwrap_or_default();
                }
                self.store.compact(Some(stop.clone()))
            };
            match step() {
                Ok(true) => {}
                Ok(false) => self.health.sleep(POLL_INTERVAL),
                Err(error @ StoreError::Damaged(_)) => return self.storage.record(&error),
                Err(_) if self.health.stopping() => {}
                Err(error) => {
                    tracing::warn!(%error, "cannot compact the state store");
                    self.health.sleep(10 * RETRY_DELAY);
                }
            }
            cpu.lap();
        }
    }
}
