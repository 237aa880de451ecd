//! Simulated time.

use openraft::AsyncRuntime;
use openraft_rt_sim::{SimInstant, SimRuntime};
use std::sync::LazyLock;
use std::time::{Duration, Instant};

/// The deterministic async runtime.
pub type Rt = SimRuntime;

/// Ledger time at the start of a run.
pub const START_MS: u64 = 1_700_000_000_000;

/// Returns the simulated time since the run began.
#[must_use]
pub fn since_start() -> Duration {
    SimInstant::try_now().map_or(Duration::ZERO, SimInstant::elapsed_since_start)
}

/// Returns the simulated monotonic time. Its origin is arbitrary, so only differences are
/// deterministic.
#[must_use]
pub fn monotonic() -> Instant {
    static ORIGIN: LazyLock<Instant> = LazyLock::new(Instant::now);
    *ORIGIN + since_start()
}

/// Returns the time since the run began, for display.
#[must_use]
pub fn millis_since_start() -> Millis {
    Millis(since_start())
}

/// A duration displayed as milliseconds with three decimal places.
pub struct Millis(Duration);

impl std::fmt::Display for Millis {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let text = format!("{}.{:03}", self.0.as_millis(), self.0.subsec_micros() % 1_000);
        f.pad(&text)
    }
}

/// Returns the wall-clock time, in milliseconds, of a node with a skew of `skew_ms`.
#[must_use]
pub fn clock_ms(skew_ms: i64) -> u64 {
    let passed = u64::try_from(since_start().as_millis()).unwrap_or(u64::MAX);
    START_MS.saturating_add(passed).saturating_add_signed(skew_ms)
}

/// Sleeps in simulated time.
pub async fn sleep(time: Duration) {
    Rt::sleep(time).await;
}

/// Awaits `future` with a timeout. Returns `None` if it expires.
pub async fn timeout<F: Future + Send>(time: Duration, future: F) -> Option<F::Output> {
    Rt::timeout(time, future).await.ok()
}

/// Spawns a detached task.
pub fn spawn<F>(future: F)
where
    F: Future<Output = ()> + Send + 'static,
{
    drop(Rt::spawn(future));
}

/// Returns a duration of `ms` milliseconds.
#[must_use]
pub const fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}
