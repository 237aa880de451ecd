//! Records per-second throughput, latency and events during a run.

use crate::bench::members::HeightPoller;
use crate::bench::print_above_bar;
use indicatif::ProgressBar;
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::output::text::grouped;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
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
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Event {
    /// Time since the start of the run.
    pub at: Duration,
    /// Human-readable description.
    pub description: String,
}

/// The response to one request.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct Response {
    /// Time since the start of the run.
    pub at: Duration,
    /// The number of the request, if the run has a fixed list of them.
    pub request: Option<usize>,
    /// Payments in the request.
    pub payments: u64,
    /// Those of them that were refused or failed.
    pub failed: u64,
    /// Their time to finality, in microseconds.
    pub latency_us: u64,
}

/// What has happened in a run so far.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Recording {
    /// The length of the run, without its interruptions.
    pub elapsed: Duration,
    /// The responses, in the order of their arrival.
    pub responses: Vec<Response>,
    /// The events, in order.
    pub events: Vec<Event>,
}

impl Recording {
    /// Returns the number of payments in all responses.
    pub fn total(&self) -> u64 {
        self.responses.iter().map(|it| it.payments).sum()
    }

    /// Returns the statistics of every second, including those without a response.
    pub fn seconds(&self) -> Vec<SecondStats> {
        let mut responses = BTreeMap::<u64, Vec<_>>::new();
        for Response { at, payments, latency_us, .. } in &self.responses {
            responses.entry(at.as_secs()).or_default().push((*latency_us, *payments));
        }
        let end = responses.last_key_value().map_or(0, |(second, _)| second + 1);
        (0..end).map(|at| summarize(responses.get(&at).map_or(&[], Vec::as_slice))).collect()
    }
}

/// Records responses and events. Shared by the sender threads.
pub struct Recorder {
    /// When this recorder was created, and the length of the run at that time.
    start: (Instant, Duration),
    recording: Mutex<Recording>,
}

impl Default for Recorder {
    fn default() -> Self {
        Self::continuing(Recording::default())
    }
}

impl Recorder {
    /// Starts recording now, at the end of `recording`.
    pub fn continuing(recording: Recording) -> Self {
        Self { start: (Instant::now(), recording.elapsed), recording: Mutex::new(recording) }
    }

    fn lock(&self) -> MutexGuard<'_, Recording> {
        self.recording.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records the response to a request of `payments`, of which some may have `failed`. The
    /// request has a number if the run can be resumed.
    pub fn record_response(
        &self,
        request: Option<usize>,
        payments: u64,
        failed: u64,
        latency_us: u64,
    ) {
        // The time is read under the lock, so that the responses are in its order.
        let mut recording = self.lock();
        let at = self.elapsed();
        recording.responses.push(Response { at, request, payments, failed, latency_us });
    }

    /// Records an event.
    pub fn record_event(&self, what: impl Into<String>) {
        self.lock().events.push(Event { at: self.elapsed(), description: what.into() });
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
        let mut last_printed = self.elapsed();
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
            bar.set_position(self.total());
            bar.set_message(line);
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// Returns the number of payments completed so far.
    pub fn total(&self) -> u64 {
        self.lock().total()
    }

    /// Returns the time since the start of the run.
    pub fn elapsed(&self) -> Duration {
        self.start.1 + self.start.0.elapsed()
    }

    /// Returns what has been recorded so far.
    pub fn recording(&self) -> Recording {
        let recording = self.lock().clone();
        Recording { elapsed: self.elapsed(), ..recording }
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
    fn a_continued_recording_includes_the_seconds_without_responses() {
        let at = Duration::ZERO;
        let first = Response { at, request: None, payments: 7, failed: 0, latency_us: 3 };
        let (elapsed, responses) = (Duration::from_secs(3), vec![first]);
        let watch = Recorder::continuing(Recording { elapsed, responses, events: Vec::new() });
        watch.record_response(None, 5, 0, 1);
        assert_eq!(watch.total(), 12);
        let payments: Vec<u64> = watch.recording().seconds().iter().map(|it| it.payments).collect();
        assert_eq!((payments.get(..3), payments.last()), (Some(&[7, 0, 0][..]), Some(&5)));
    }
}
