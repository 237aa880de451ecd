//! Node health and the stop signal for its threads.
//!
//! # Invariants
//! - A node that has failed or is rolling back never runs again; it is restarted as a new node.
//! - A shutdown does not hide an earlier failure.

use kanjo_types::Hash;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use tokio::sync::watch;

/// The node's health.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Health {
    /// The node accepts transactions.
    Running,
    /// A write found the disk full.
    StorageFull,
    /// The node is shutting down.
    Stopping,
    /// The node has failed, for example after a disk error, for the given reason.
    Stopped(String),
    /// The in-memory ledger has diverged from the cluster and is rolled back to the last final
    /// block.
    RollingBack {
        /// What caused it, for the log.
        reason: String,
        /// Height and header hash of a block whose local execution gave a different result.
        void: Option<(u64, Hash)>,
    },
}

impl Health {
    /// Returns whether the node has neither stopped nor begun to. Its disk may be full.
    pub fn is_running(&self) -> bool {
        matches!(self, Self::Running | Self::StorageFull)
    }

    /// Returns the name that the API reports.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Running => "running",
            Self::StorageFull => "storage_full",
            Self::Stopping => "stopping",
            Self::Stopped(_) => "stopped",
            Self::RollingBack { .. } => "rolling_back",
        }
    }
}

/// A handle for reading, watching and changing the node's health. Cheap to clone.
#[derive(Clone)]
pub struct HealthMonitor {
    health: watch::Sender<Health>,
    stop: Arc<AtomicBool>,
}

impl Default for HealthMonitor {
    /// Creates the monitor of a running node.
    fn default() -> Self {
        Self { health: watch::Sender::new(Health::Running), stop: Arc::default() }
    }
}

impl HealthMonitor {
    /// Returns the health at this moment.
    pub fn current(&self) -> Health {
        self.health.borrow().clone()
    }

    /// Returns a receiver that is woken by each change.
    pub fn subscribe(&self) -> watch::Receiver<Health> {
        self.health.subscribe()
    }

    /// Returns whether threads must end. In a graceful shutdown that is only once the pipeline has
    /// drained, well after the health became [`Health::Stopping`].
    pub fn stopping(&self) -> bool {
        self.stop.load(Ordering::Acquire)
    }

    /// Sleeps for `duration`, or until threads must end.
    pub fn sleep(&self, duration: Duration) {
        let until = Instant::now() + duration;
        while Instant::now() < until && !self.stopping() {
            std::thread::sleep(duration.min(Duration::from_millis(20)));
        }
    }

    /// Signals all threads to end.
    pub fn stop_threads(&self) {
        self.stop.store(true, Ordering::Release);
    }

    /// Returns whether the node has stopped in order to roll back.
    pub fn is_rolling_back(&self) -> bool {
        matches!(*self.health.borrow(), Health::RollingBack { .. })
    }

    /// Begins a graceful shutdown. Returns `false` if the node has already stopped on its own.
    pub fn begin_shutdown(&self) -> bool {
        self.health.send_if_modified(|health| {
            let was_running = health.is_running();
            if was_running {
                *health = Health::Stopping;
            }
            was_running
        })
    }

    /// Marks the disk as full. Returns `true` if it was not marked before.
    pub fn mark_storage_full(&self) -> bool {
        self.health.send_if_modified(|health| {
            let was_running = *health == Health::Running;
            if was_running {
                *health = Health::StorageFull;
            }
            was_running
        })
    }

    /// Clears the disk-full mark. Returns `true` if it was set.
    pub fn clear_storage_full(&self) -> bool {
        self.health.send_if_modified(|health| {
            let was_full = *health == Health::StorageFull;
            if was_full {
                *health = Health::Running;
            }
            was_full
        })
    }

    /// Stops the node for good, for a reason that needs an operator's attention.
    pub fn fail(&self, reason: String) {
        tracing::error!(%reason, "the node has stopped accepting transactions");
        self.health.send_replace(Health::Stopped(reason));
        self.stop_threads();
    }

    /// Stops the node so that it is started again, because its state store or its index has failed.
    pub fn request_restart(&self, reason: &str) {
        if self.current() != Health::Stopping {
            self.request_rollback(reason, None);
        }
        self.stop_threads();
    }

    /// Stops the node for a rollback, because the in-memory ledger has diverged from the committed
    /// log; the supervisor then restarts it. `void` is a block whose local execution gave a
    /// different result.
    pub fn request_rollback(&self, reason: &str, void: Option<(u64, Hash)>) {
        tracing::warn!(%reason, ?void, "rolling back to the last final block");
        let health = |health: &mut Health| {
            let is_first = !matches!(health, Health::Stopped(_) | Health::RollingBack { .. });
            if is_first {
                *health = Health::RollingBack { reason: reason.to_owned(), void };
            }
            is_first
        };
        self.health.send_if_modified(health);
        self.stop_threads();
    }
}
