//! A leaky bucket that stores only the time at which it will be empty (GCRA).

use std::time::{Duration, Instant};

const SECOND_NS: u128 = 1_000_000_000;

/// Counts recent events. The level falls by `per_second`, which must be the same in every call.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Bucket(Option<Instant>);

impl Bucket {
    /// Returns the level, rounded up.
    pub(crate) fn level(self, per_second: usize, now: Instant) -> usize {
        let left = self.0.map_or(Duration::ZERO, |empty| empty.saturating_duration_since(now));
        usize::try_from((left.as_nanos() * per_second as u128).div_ceil(SECOND_NS))
            .unwrap_or(usize::MAX)
    }

    /// Adds `count` events, up to the level `max`.
    pub(crate) fn add(&mut self, count: usize, per_second: usize, max: usize, now: Instant) {
        let time = |count: usize| {
            let nanos = count.min(max) as u128 * SECOND_NS / per_second.max(1) as u128;
            Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX))
        };
        let from = self.0.map_or(now, |empty| empty.max(now));
        self.0 = Some((from + time(count)).min(now + time(max)));
    }

    /// Adds one event if the level is below `max`, and returns whether it did.
    pub(crate) fn take(&mut self, per_second: usize, max: usize, now: Instant) -> bool {
        let has_room = self.level(per_second, now) < max;
        if has_room {
            self.add(1, per_second, max, now);
        }
        has_room
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_burst_is_followed_by_the_steady_rate() {
        let (mut bucket, start) = (Bucket::default(), Instant::now());
        let mut taken_at = |ms| {
            let now = start + Duration::from_millis(ms);
            (0..1_000).filter(|_| bucket.take(10, 30, now)).count()
        };
        assert_eq!([0, 50, 100, 1_100, 60_000].map(&mut taken_at), [30, 0, 1, 10, 30]);
    }
}
