//! How long a stage waits for more submissions, so that it can handle them as one batch.
//!
//! The number of submissions in flight tells how soon more will arrive. By Little's law, half as
//! many arrive in half the time that one takes. So the wait is short where latency is low, grows
//! with the load, and does not occur at all for a payment that is alone.

use std::time::Duration;

/// Number of submissions in flight from which a stage waits. With fewer, it could not get a batch
/// that is worth the delay.
const IN_FLIGHT_MIN: usize = 16;
/// The batch size at which little more can be saved.
const COUNT_MAX: usize = 64;
/// The wait for each submission in flight, and the number of them for which it is longest: 4 ms.
const TIME_EACH: Duration = Duration::from_micros(16);
const IN_FLIGHT_MAX: u32 = 250;

/// What the first submission of a batch waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Gathering {
    /// The size of the batch that ends the wait.
    pub count: usize,
    /// The time that ends it otherwise.
    pub time: Duration,
}

impl Gathering {
    /// Returns what to wait for, or `None` if too few submissions are `in_flight` for that.
    #[must_use]
    pub fn for_load(in_flight: usize) -> Option<Self> {
        let counted = u32::try_from(in_flight).unwrap_or(u32::MAX).min(IN_FLIGHT_MAX);
        let (count, time) = ((in_flight / 2).min(COUNT_MAX), TIME_EACH * counted);
        (in_flight >= IN_FLIGHT_MIN).then_some(Self { count, time })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_wait_grows_with_the_load_and_is_bounded() {
        let wait =
            |in_flight| Gathering::for_load(in_flight).map(|it| (it.count, it.time.as_micros()));
        let expected = [None, None, Some((8, 256)), Some((32, 1_024)), Some((64, 4_000))];
        assert_eq!([1, 15, 16, 64, usize::MAX].map(wait), expected);
    }
}
