//! The reasons for which a statement stops early: a timeout, a cancel request, a lost client, or
//! the end of its session.
//!
//! # Invariants
//! - Once a check has failed, all later ones fail until the next statement starts.
//! - Every wait of a statement is cut into slices, between which it checks for interrupts.

use crate::error::{MIRROR_HINT, Result, SqlError};
use parking_lot::Mutex;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::Relaxed};
use std::time::{Duration, Instant};
use tokio::sync::Notify;

/// The longest time for which a waiting statement overlooks a cancel request.
const SLICE: Duration = Duration::from_millis(50);
/// The interval at which a running statement checks that its client is still connected.
const PROBE_INTERVAL: Duration = Duration::from_millis(500);
/// Number of checks for which the clock is read once.
const CHECKS_PER_READING: u32 = 16;

/// The interrupts of one session.
#[derive(Default)]
pub(crate) struct Interrupt {
    is_canceled: AtomicBool,
    /// The error with which the session ends, once it is terminated.
    termination: OnceLock<SqlError>,
    /// Wakes an idle session that was terminated.
    terminated: Notify,
    /// The deadline of the running statement, and the time of the next probe.
    times: Mutex<Option<(Instant, Instant)>>,
    /// The number of checks that may still pass without a reading of the clock.
    checks_left: AtomicU32,
    /// Returns whether the client has disconnected.
    probe: OnceLock<Box<dyn Fn() -> bool + Send + Sync>>,
}

/// Returns the error with which a terminated session ends, unless another is given.
pub(crate) fn terminated() -> SqlError {
    SqlError::new("57P01", "terminating connection due to administrator command")
}

impl Interrupt {
    /// Makes running statements end when `is_disconnected` returns true.
    pub(crate) fn watch_client(&self, is_disconnected: impl Fn() -> bool + Send + Sync + 'static) {
        self.probe.get_or_init(|| Box::new(is_disconnected));
    }

    /// Starts the timeout of a statement.
    pub(crate) fn start(&self, timeout: Duration) {
        let now = Instant::now();
        *self.times.lock() = now.checked_add(timeout).map(|end| (end, now + PROBE_INTERVAL));
    }

    /// Cancels the running statement.
    pub(crate) fn cancel(&self) {
        self.is_canceled.store(true, Relaxed);
    }

    /// Forgets a cancel request that has had its effect, or that came while the session was idle.
    pub(crate) fn clear_cancel(&self) {
        self.is_canceled.store(false, Relaxed);
    }

    /// Ends the session.
    pub(crate) fn terminate(&self) {
        self.terminate_with(terminated());
    }

    /// Ends the session with `reason`. The first reason is kept.
    pub(crate) fn terminate_with(&self, reason: SqlError) {
        self.termination.get_or_init(|| reason);
        self.terminated.notify_one();
    }

    pub(crate) fn is_terminated(&self) -> bool {
        self.termination.get().is_some()
    }

    /// Waits until the session is terminated, and returns the reason.
    pub(crate) async fn termination(&self) -> SqlError {
        self.terminated.notified().await;
        self.termination.get().cloned().unwrap_or_else(terminated)
    }

    /// Like [`Self::check_now`], but cheap, because most calls do nothing.
    pub(crate) fn check(&self) -> Result<()> {
        match self.checks_left.load(Relaxed).checked_sub(1) {
            Some(left) => self.checks_left.store(left, Relaxed),
            None => return self.check_now().map(|_| ()),
        }
        Ok(())
    }

    /// Fails if the statement must stop, and otherwise returns the time that it has left.
    pub(crate) fn check_now(&self) -> Result<Duration> {
        self.checks_left.store(0, Relaxed);
        let mut left = Duration::MAX;
        if let Some((deadline, next_probe)) = self.times.lock().as_mut() {
            let now = Instant::now();
            left = deadline.saturating_duration_since(now);
            if now >= *next_probe {
                *next_probe = now + PROBE_INTERVAL;
                if self.probe.get().is_some_and(|is_disconnected| is_disconnected()) {
                    self.terminate();
                }
            }
        }
        if let Some(reason) = self.termination.get() {
            return Err(reason.clone());
        } else if self.is_canceled.load(Relaxed) {
            return Err(SqlError::canceled("user request"));
        } else if left.is_zero() {
            return Err(SqlError::canceled("statement timeout").hint(MIRROR_HINT));
        }
        self.checks_left.store(CHECKS_PER_READING, Relaxed);
        Ok(left)
    }

    /// Calls `attempt` until it returns a value, or returns `None` once `timeout` has passed. Each
    /// call may block for the time that it is given.
    pub(crate) fn wait<T>(
        &self,
        timeout: Duration,
        mut attempt: impl FnMut(Duration) -> Option<T>,
    ) -> Result<Option<T>> {
        let start = Instant::now();
        loop {
            let left = timeout.saturating_sub(start.elapsed());
            let value = attempt(self.check_now()?.min(left).min(SLICE));
            if value.is_some() || left.is_zero() {
                return Ok(value);
            }
        }
    }
}
