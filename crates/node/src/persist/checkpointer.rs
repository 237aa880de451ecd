//! The threads that schedule and write [checkpoints](kanjo_replica::storage::checkpoint).

use crate::health::HealthMonitor;
use crate::metrics::{Metrics, Stage};
use crate::persist::pacing::Pacing;
use crate::persist::store::BlockStore;
use crossbeam_channel::Receiver;
use kanjo_replica::storage::checkpoint::{Load, Scheduler, checkpointed_height};
use kanjo_store::checkpoint::CheckpointStore;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

pub(crate) use kanjo_replica::storage::checkpoint::{
    CheckpointBases, InFlightToken, PartitionCheckpoint,
};

/// The thread that decides when partitions are checkpointed.
pub(crate) struct CheckpointScheduler {
    /// The target interval between two checkpoints of a partition.
    pub interval: Duration,
    /// See [`Checkpointer::last_write_us`].
    pub last_write_us: Arc<AtomicU64>,
    pub store: Arc<BlockStore>,
    pub pacing: Arc<dyn Pacing>,
    pub health: HealthMonitor,
}

impl CheckpointScheduler {
    /// Runs until the node stops or `request` returns `false`.
    pub(crate) fn run(self, request: impl Fn(u16) -> bool) {
        let mut scheduler = Scheduler::new(self.interval, Instant::now());
        while !self.health.stopping() {
            let load = Load {
                final_height: self.store.tip().height,
                last_write: Duration::from_micros(self.last_write_us.load(Ordering::Relaxed)),
                is_catching_up: self.pacing.is_catching_up(),
                has_recovering_peer: self.pacing.has_recovering_peer(),
            };
            if scheduler.poll(Instant::now(), load).is_some_and(|partition| !request(partition)) {
                return;
            }
            std::thread::sleep(scheduler.poll_interval());
        }
    }
}

/// The thread that writes checkpoints.
pub(crate) struct Checkpointer {
    pub store: Arc<CheckpointStore>,
    pub bases: Arc<CheckpointBases>,
    /// The time taken to write the last checkpoint, in microseconds.
    pub last_write_us: Arc<AtomicU64>,
    pub metrics: Arc<Metrics>,
}

impl Checkpointer {
    /// Writes checkpoints as they arrive, until the channel is closed.
    pub(crate) fn run(self, checkpoints: &Receiver<PartitionCheckpoint>) {
        let store = &self.store;
        let cpu = self.metrics.thread(Stage::Background);
        let note =
            || self.metrics.checkpointed.store(checkpointed_height(store), Ordering::Relaxed);
        note();
        while let Ok(capture) = checkpoints.recv() {
            let start = Instant::now();
            capture.write(store, &self.bases);
            let took = u64::try_from(start.elapsed().as_micros()).unwrap_or(u64::MAX);
            self.last_write_us.store(took, Ordering::Relaxed);
            note();
            cpu.lap();
        }
    }
}
