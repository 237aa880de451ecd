//! When a snapshot transfer makes way for another peer: a token bucket of waiting time, which the
//! peer's bytes refill. It is consulted between pages, so what has arrived is kept.
//!
//! Each time that a peer has made way halves the throughput that is required of it, so that a
//! transfer still succeeds if all peers are slow.
//!
//! # Invariants
//! - The bucket has a capacity, so a peer that was fast cannot be slow for longer afterwards.

use std::time::Duration;

/// The capacity of the bucket at a first attempt.
const CAPACITY_FIRST: Duration = Duration::from_secs(5);
/// The throughput that keeps the bucket full at a first attempt, about 2 Mbit/s.
const BYTES_PER_S_FIRST: u32 = 256 << 10;
/// The number of timeouts after which the required throughput stops halving, at 16 KiB/s.
const HALVINGS_MAX: u32 = 4;

/// The usual size of a page.
const PAGE_BYTES: u64 = 2 << 20;

/// The time for which one attempt may still wait for its peer.
pub(super) struct TransferDeadline {
    left: Duration,
    capacity: Duration,
    bytes_per_s: u32,
}

impl TransferDeadline {
    /// Starts an attempt with a peer that has been too slow `timeouts` times.
    pub(super) fn new(timeouts: u32) -> Self {
        let factor = 1 << timeouts.min(HALVINGS_MAX);
        let capacity = CAPACITY_FIRST * factor;
        Self { left: capacity, capacity, bytes_per_s: BYTES_PER_S_FIRST / factor }
    }

    /// Returns for how long the next request may make no progress, or `None` if the attempt is
    /// over.
    pub(super) fn timeout(&self) -> Option<Duration> {
        Some(self.left).filter(|left| !left.is_zero())
    }

    /// Returns the time after which a page counts as too slow although its bytes move. A peer that
    /// has made way as often as counts has no such limit.
    pub(super) fn page_limit(&self) -> Duration {
        match self.bytes_per_s > BYTES_PER_S_FIRST >> HALVINGS_MAX {
            true => self.left + Duration::from_secs(PAGE_BYTES) / self.bytes_per_s,
            false => Duration::MAX,
        }
    }

    /// Accounts for a response of `bytes` that took `waited`.
    pub(super) fn record(&mut self, waited: Duration, bytes: usize) {
        let earned = Duration::from_secs(bytes as u64) / self.bytes_per_s;
        self.left = (self.left + earned).saturating_sub(waited).min(self.capacity);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the number of seconds, up to an hour, for which a peer may send at a steady rate.
    fn endures_s(deadline: &mut TransferDeadline, bytes_per_s: usize) -> usize {
        let sends = |_: &usize| {
            deadline.record(Duration::from_secs(1), bytes_per_s);
            deadline.timeout().is_some()
        };
        (0..3_600).take_while(sends).count()
    }

    #[test]
    fn a_slow_peer_makes_way_at_first_and_is_accepted_after_more_timeouts() {
        let endures = |timeouts| endures_s(&mut TransferDeadline::new(timeouts), 64 << 10);
        assert_eq!([0, 1, 2].map(endures), [6, 19, 3_600]);
        assert_eq!(endures_s(&mut TransferDeadline::new(0), 5_000_000 / 8), 3_600, "5 Mbit/s");
    }

    #[test]
    fn a_fast_start_buys_no_longer_silence() {
        let mut deadline = TransferDeadline::new(0);
        assert_eq!(endures_s(&mut deadline, 100 << 20), 3_600);
        assert_eq!(deadline.timeout(), Some(CAPACITY_FIRST));
    }

    #[test]
    fn a_trickle_is_never_accepted() {
        assert_eq!(endures_s(&mut TransferDeadline::new(u32::MAX), 100), 80);
    }
}
