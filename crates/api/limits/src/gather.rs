//! How long a stage waits for more submissions, so that it can handle them as one batch.
//!
//! The number of submissions in flight tells how soon more will arrive. By Little's law, half as
//! many arrive in half the time that one takes. So the wait is short where latency is low, grows
//! with the load, and does not occur at all for a payment that is alone.
//!
//! A block answers many submissions at once, and the number in flight then drops just before their
//! clients send the next ones. What counts is therefore the recent peak.

use std::time::{Duration, Instant};

/// Time for which a peak is remembered.
const PEAK_MEMORY: Duration = Duration::from_millis(250);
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

/// The recent load of one stage.
#[derive(Debug, Default)]
pub struct Load {
    /// The most submissions that were in flight, and when.
    peak: Option<(usize, Instant)>,
}

impl Load {
    /// Notes a submission, with which `in_flight` are in flight. Returns what it waits for if it is
    /// the first of a batch, or `None` if it must not wait.
    pub fn note(&mut self, in_flight: usize, now: Instant) -> Option<Gathering> {
        self.peak.take_if(|(peak, at)| *peak <= in_flight || now - *at > PEAK_MEMORY);
        let (peak, _) = *self.peak.get_or_insert((in_flight, now));
        let counted = u32::try_from(peak).unwrap_or(u32::MAX).min(IN_FLIGHT_MAX);
        let (count, time) = ((peak / 2).min(COUNT_MAX), TIME_EACH * counted);
        (in_flight > 1 && peak >= IN_FLIGHT_MIN).then_some(Gathering { count, time })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_wait_follows_the_recent_peak_but_a_lone_payment_never_waits() {
        let (mut load, start) = (Load::default(), Instant::now());
        for (ms, in_flight, expected) in [
            (0, 15, None),
            (0, 16, Some((8, 256))),
            (0, 64, Some((32, 1_024))),
            (0, usize::MAX, Some((64, 4_000))),
            (100, 1, None),
            (100, 2, Some((64, 4_000))),
            (300, 2, None),
        ] {
            let wait = load.note(in_flight, start + Duration::from_millis(ms));
            assert_eq!(
                wait.map(|it| (it.count, it.time.as_micros())),
                expected,
                "{ms} {in_flight}"
            );
        }
    }
}
