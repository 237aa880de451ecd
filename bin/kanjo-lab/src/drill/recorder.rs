//! Records per-second throughput, latency and events during a run.

use crate::bench::members::HeightPoller;
use crate::bench::print_above_bar;
use indicatif::ProgressBar;
use kanjo_cli_devnet::load::LoadProgress;
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::output::text::grouped;
use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// Intervals between polls of the members' heights, and between progress lines when there is no
/// terminal.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
const PRINT_INTERVAL: Duration = Duration::from_secs(30);

/// Statistics for one second of a run.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct SecondStats {
    /// Payments that became final in this second.
    pub payments: u64,
    /// Their 99th-percentile time to finality, in microseconds.
    pub p99_us: u64,
}

/// An action taken on the cluster, or a change observed in it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Event {
    /// Time since the start of the run.
    pub at: Duration,
    /// Human-readable description.
    pub description: String,
}

/// Records responses and events. Shared by the sender threads.
pub struct Recorder {
    start: Instant,
    total: AtomicU64,
    /// For each second, pairs of latency in microseconds and number of payments.
    responses: Mutex<BTreeMap<u64, Vec<(u64, u64)>>>,
    events: Mutex<Vec<Event>>,
}

impl Recorder {
    /// Starts recording now.
    pub fn new() -> Self {
        let (responses, events) = (Mutex::default(), Mutex::default());
        Self { start: Instant::now(), total: AtomicU64::new(0), responses, events }
    }

    /// Records a response.
    pub fn record_response(&self, answered: LoadProgress) {
        self.total.fetch_max(answered.total, Ordering::Relaxed);
        if let Ok(mut responses) = self.responses.lock() {
            let second = responses.entry(self.start.elapsed().as_secs()).or_default();
            second.push((answered.latency_us, answered.payments));
        }
    }

    /// Records an event.
    pub fn record_event(&self, what: impl Into<String>) {
        if let Ok(mut events) = self.events.lock() {
            events.push(Event { at: self.start.elapsed(), description: what.into() });
        }
    }

    /// Shows the members' heights on `bar` until `is_over` is set. If the bar is hidden, prints a
    /// progress line periodically instead.
    pub fn show_progress(
        &self,
        ctx: &Context,
        bar: &ProgressBar,
        heights: &HeightPoller,
        is_over: &AtomicBool,
    ) {
        let mut last_printed = Duration::ZERO;
        while !is_over.load(Ordering::Relaxed) {
            let line = heights.line();
            if bar.is_hidden() && self.elapsed() >= last_printed + PRINT_INTERVAL {
                last_printed = self.elapsed();
                let paid = grouped(self.total());
                print_above_bar(
                    ctx,
                    bar,
                    &format!("  {:>5} s  {paid} payments; {line}", last_printed.as_secs()),
                );
            }
            bar.set_message(line);
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// Returns the number of payments completed so far.
    pub fn total(&self) -> u64 {
        self.total.load(Ordering::Relaxed)
    }

    /// Returns the time since the start of the run.
    pub fn elapsed(&self) -> Duration {
        self.start.elapsed()
    }

    /// Returns the statistics of every second, including those without a response, and all events.
    pub fn finish(self) -> (Vec<SecondStats>, Vec<Event>) {
        let responses = self.responses.into_inner().unwrap_or_default();
        let last = responses.last_key_value().map_or(0, |(second, _)| second + 1);
        let seconds = (0..last)
            .map(|at| responses.get(&at).map_or(SecondStats::default(), |all| summarize(all)));
        (seconds.collect(), self.events.into_inner().unwrap_or_default())
    }
}

fn summarize(responses: &[(u64, u64)]) -> SecondStats {
    let mut responses = responses.to_vec();
    responses.sort_unstable();
    let all: u64 = responses.iter().map(|(_, payments)| payments).sum();
    let mut below = 0;
    let p99 = responses.iter().find(|(_, payments)| {
        below += payments;
        below * 100 >= all * 99
    });
    SecondStats { payments: all, p99_us: p99.map_or(0, |(latency_us, _)| *latency_us) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_second_has_its_payment_count_and_p99() {
        assert_eq!(
            summarize(&[(9_000, 1), (5, 50), (70, 49)]),
            SecondStats { payments: 100, p99_us: 70 }
        );
        assert_eq!(summarize(&[(9_000, 2), (5, 98)]), SecondStats { payments: 100, p99_us: 9_000 });
        assert_eq!(summarize(&[]), SecondStats::default());
    }

    #[test]
    fn seconds_without_responses_are_included() {
        let watch = Recorder::new();
        watch.record_response(LoadProgress { total: 7, payments: 7, latency_us: 3 });
        if let Ok(mut responses) = watch.responses.lock() {
            responses.insert(3, vec![(1, 5)]);
        }
        assert_eq!(watch.total(), 7);
        let payments: Vec<u64> = watch.finish().0.iter().map(|second| second.payments).collect();
        assert_eq!(payments, [7, 0, 0, 5]);
    }
}
