//! Exponential backoff: `backon`'s sequence of delays, as a value that a state machine can copy.
//!
//! The caller does the waiting, on a real or a simulated clock, and adds [`jitter`] if it needs
//! any.
//!
//! # Invariants
//! - A delay depends only on the limits and the number of failures, so a simulation can replay it.
//! - The delays never run out: the caller decides when to give up.

use backon::{BackoffBuilder as _, ExponentialBuilder};
use std::time::{Duration, SystemTime};

/// Bounds the work of [`Backoff::delay`]. A millisecond that doubles this often exceeds 30 years.
const DOUBLINGS_MAX: u32 = 40;

/// A delay that doubles with each failure, up to a maximum.
#[derive(Debug, Clone, Copy)]
pub struct Backoff {
    first: Duration,
    max: Duration,
    failures: u32,
}

impl Backoff {
    /// Creates a backoff whose delay starts at `first` and never exceeds `max`.
    #[must_use]
    pub const fn new(first: Duration, max: Duration) -> Self {
        Self { first, max, failures: 0 }
    }

    /// Returns the delay after failure number `failure`, counted from 0, to the nearest
    /// millisecond. It is for callers that count the failures themselves.
    #[must_use]
    pub fn delay(&self, failure: u32) -> Duration {
        let policy = ExponentialBuilder::new().with_min_delay(self.first).with_max_delay(self.max);
        // There is no jitter, but without a seed `backon` would still draw a random number.
        let mut delays = policy.without_max_times().with_jitter_seed(0).build();
        let delay = delays.nth(failure.min(DOUBLINGS_MAX) as usize).unwrap_or(self.max);
        // `backon` multiplies in `f32`, so twice 20 ms is slightly less than 40 ms.
        let rounded_ms = u64::try_from((delay.as_micros() + 500) / 1_000).unwrap_or(u64::MAX);
        Duration::from_millis(rounded_ms).min(self.max)
    }

    /// Counts a failure, and returns the delay before the next attempt.
    pub fn next_delay(&mut self) -> Duration {
        let delay = self.delay(self.failures);
        self.failures = self.failures.saturating_add(1);
        delay
    }

    /// Forgets the failures, so that the next delay is the first again.
    pub fn reset(&mut self) {
        self.failures = 0;
    }
}

/// Returns a random duration between 50% and 100% of `delay`, so that those who failed together do
/// not retry together.
#[must_use]
pub fn jitter(delay: Duration) -> Duration {
    let mut byte = [0u8; 1];
    // Without randomness the delay is the minimum, which is harmless.
    let _ = getrandom::fill(&mut byte);
    delay / 2 + delay * u32::from(byte[0]) / 512
}

/// Returns the wait that the value of a `Retry-After` header asks for: seconds, or until a date.
#[must_use]
pub fn retry_after(text: &str, now: SystemTime) -> Option<Duration> {
    let until_date = || httpdate::parse_http_date(text).ok()?.duration_since(now).ok();
    text.parse().ok().map(Duration::from_secs).or_else(until_date)
}

/// Returns the time that `bytes` take on the slowest link that counts as working, 32 KiB/s. Add it
/// to the timeout of a transfer whose progress cannot be observed.
#[must_use]
pub fn transfer_time(bytes: usize) -> Duration {
    Duration::from_secs(bytes as u64) / (32 << 10)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn jitter_spreads_a_delay_over_its_upper_half() {
        let delay = Duration::from_secs(2);
        let all: std::collections::BTreeSet<_> = (0..200).map(|_| jitter(delay)).collect();
        assert!(all.len() > 20 && all.iter().all(|it| (delay / 2..delay).contains(it)), "{all:?}");
    }

    #[test]
    fn delays_double_exactly_up_to_the_maximum_and_restart_after_a_reset() {
        let max = Duration::from_secs(300);
        for first in (1..=1_000).map(Duration::from_millis) {
            let mut backoff = Backoff::new(first, max);
            for failure in 0..24 {
                assert_eq!(backoff.next_delay(), (first * (1 << failure)).min(max));
            }
            assert_eq!(backoff.delay(u32::MAX), max);
            backoff.reset();
            assert_eq!(backoff.next_delay(), first);
        }
    }
}
