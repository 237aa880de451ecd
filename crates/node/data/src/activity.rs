//! A time series of the node's throughput and finality, with one bucket per second.
//!
//! # Invariants
//! - Memory is bounded by [`SECONDS_KEPT`] buckets.
//! - A payment costs nothing here: there is one update per block and one per submit request.

use kanjo_api::statistics::{Activity, ActivitySample};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// Number of intervals in a report.
const SAMPLES: u64 = 60;
/// Maximum length of an interval.
pub const INTERVAL_MAX_S: u64 = 60;
/// The longest report, and the interval in progress.
const SECONDS_KEPT: u64 = (SAMPLES + 1) * INTERVAL_MAX_S;

#[derive(Default)]
struct Bucket {
    /// Seconds since the start of the series.
    second: u64,
    transactions: u64,
    payments: u64,
    submissions: u64,
    finality_sum_us: u64,
    finality_max_us: u64,
}

/// The measurements of the last hour. A second in which nothing happened has no bucket.
pub struct ActivitySeries {
    start: Instant,
    buckets: Mutex<VecDeque<Bucket>>,
}

impl Default for ActivitySeries {
    fn default() -> Self {
        Self { start: Instant::now(), buckets: Mutex::default() }
    }
}

impl ActivitySeries {
    fn update(&self, second: u64, change: impl FnOnce(&mut Bucket)) {
        let mut buckets = self.buckets.lock();
        if buckets.back().is_none_or(|last| last.second < second) {
            let expired = buckets.partition_point(|it| it.second + SECONDS_KEPT <= second);
            buckets.drain(..expired);
            buckets.push_back(Bucket { second, ..Bucket::default() });
        }
        if let Some(bucket) = buckets.back_mut() {
            change(bucket);
        }
    }

    /// Counts a block that has become final.
    pub fn record_block(&self, transactions: u32, payments: u64) {
        self.update(self.start.elapsed().as_secs(), |bucket| {
            bucket.transactions += u64::from(transactions);
            bucket.payments += payments;
        });
    }

    /// Counts a submit request whose outcomes were final after `finality`.
    pub fn record_submission(&self, finality: Duration) {
        let finality_us = u64::try_from(finality.as_micros()).unwrap_or(u64::MAX);
        self.update(self.start.elapsed().as_secs(), |bucket| bucket.add_submission(finality_us));
    }

    /// Returns the last completed intervals. `interval_s` is from 1 to [`INTERVAL_MAX_S`], and
    /// `now_ms` is the current time.
    pub fn report(&self, interval_s: u64, now_ms: u64) -> Activity {
        self.report_at(self.start.elapsed(), interval_s, now_ms)
    }

    fn report_at(&self, age: Duration, interval_s: u64, now_ms: u64) -> Activity {
        let start_ms = now_ms.saturating_sub(u64::try_from(age.as_millis()).unwrap_or(u64::MAX));
        let (buckets, completed) = (self.buckets.lock(), age.as_secs() / interval_s);
        let sample = |number: u64| {
            let position = |number| buckets.partition_point(|it| it.second < number * interval_s);
            let within = || buckets.range(position(number)..position(number + 1));
            let sum = |of: fn(&Bucket) -> u64| within().map(of).sum::<u64>();
            let submissions = sum(|it| it.submissions);
            ActivitySample {
                time_ms: start_ms + number * interval_s * 1_000,
                transactions: sum(|it| it.transactions),
                payments: sum(|it| it.payments),
                submissions,
                finality_mean_us: sum(|it| it.finality_sum_us).checked_div(submissions),
                finality_max_us: within()
                    .map(|it| it.finality_max_us)
                    .max()
                    .filter(|_| submissions > 0),
            }
        };
        let samples = (completed.saturating_sub(SAMPLES)..completed).map(sample).collect();
        Activity { interval_s, samples }
    }
}

impl Bucket {
    fn add_submission(&mut self, finality_us: u64) {
        self.submissions += 1;
        self.finality_sum_us = self.finality_sum_us.saturating_add(finality_us);
        self.finality_max_us = self.finality_max_us.max(finality_us);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_has_only_completed_intervals_and_shows_idle_ones() {
        let series = ActivitySeries::default();
        for (second, finality_us) in [(0, 100), (1, 500), (4, 70), (6, 9)] {
            series.update(second, |bucket| bucket.add_submission(finality_us));
        }
        let samples = series.report_at(Duration::from_millis(7_500), 2, 10_000).samples;
        let seen = samples.iter().map(|it| (it.time_ms, it.finality_mean_us, it.finality_max_us));
        let expected =
            [(2_500, Some(300), Some(500)), (4_500, None, None), (6_500, Some(70), Some(70))];
        assert_eq!(seen.collect::<Vec<_>>(), expected);
    }

    #[test]
    fn the_series_is_bounded_and_still_fills_the_longest_report() {
        let (series, last) = (ActivitySeries::default(), 3 * SECONDS_KEPT - 1);
        (0..=last).for_each(|second| series.update(second, |bucket| bucket.payments += 1));
        assert_eq!(series.buckets.lock().len() as u64, SECONDS_KEPT);
        let samples = series.report_at(Duration::from_secs(last), INTERVAL_MAX_S, 0).samples;
        assert_eq!(samples.iter().map(|it| it.payments).collect::<Vec<_>>(), [60; 60]);
    }
}
