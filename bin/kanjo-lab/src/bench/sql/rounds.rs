//! Runs timed rounds of one benchmark case and summarises them.

use super::target::Target;
use super::workload::{Case, Worker};
use hdrhistogram::Histogram;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::output::format;
use std::time::{Duration, Instant};

/// Results of one round.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Round {
    p50_us: u64,
    p99_us: u64,
    per_second: u64,
}

/// All rounds of one case on one server.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub struct Rounds(Vec<Round>);

/// Medians over all rounds, with the lowest and highest rate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Summary {
    /// Median latency in microseconds.
    pub p50_us: u64,
    /// 99th-percentile latency in microseconds.
    pub p99_us: u64,
    /// Rows, transactions or statements per second.
    pub per_second: u64,
    /// Rate of the slowest round.
    pub min_rate: u64,
    /// Rate of the fastest round.
    pub max_rate: u64,
}

impl Rounds {
    /// Runs one round for `time` and records its results.
    pub fn add(&mut self, side: &Target<'_>, case: Case, time: Duration) -> CliResult {
        let workers = (0..case.clients).map(|_| Worker::open(side, case.work));
        let workers = workers.collect::<CliResult<Vec<Worker<'_>>>>()?;
        let start = Instant::now();
        let work = |worker: Worker<'_>| {
            let mut latency_us = histogram()?;
            while latency_us.is_empty() || start.elapsed() < time {
                let from = Instant::now();
                worker.run_iteration()?;
                let us = u64::try_from(from.elapsed().as_micros()).unwrap_or(u64::MAX);
                latency_us.saturating_record(us.max(1));
            }
            Ok(latency_us)
        };
        let done: Vec<CliResult<Histogram<u64>>> = std::thread::scope(|scope| {
            let threads: Vec<_> =
                workers.into_iter().map(|worker| scope.spawn(|| work(worker))).collect();
            let joined = threads.into_iter().map(|thread| {
                thread.join().unwrap_or_else(|_| Err(CliError::new("client", "a client panicked")))
            });
            joined.collect()
        });
        let elapsed = start.elapsed();
        let mut latency_us = histogram()?;
        for done in done {
            latency_us.add(done?).map_err(|error| CliError::new("histogram", error))?;
        }
        self.0.push(Round {
            p50_us: latency_us.value_at_quantile(0.5),
            p99_us: latency_us.value_at_quantile(0.99),
            per_second: format::per_second(
                latency_us.len() * case.work.units_per_iteration(),
                elapsed,
            ),
        });
        Ok(())
    }

    /// Summarises the rounds. Returns `None` if there are none.
    pub fn summary(&self) -> Option<Summary> {
        let sorted = |of: fn(&Round) -> u64| {
            let mut values: Vec<u64> = self.0.iter().map(of).collect();
            values.sort_unstable();
            values
        };
        let median = |of| sorted(of).get(self.0.len() / 2).copied();
        let rates = sorted(|round| round.per_second);
        Some(Summary {
            p50_us: median(|round| round.p50_us)?,
            p99_us: median(|round| round.p99_us)?,
            per_second: median(|round| round.per_second)?,
            min_rate: rates.first().copied()?,
            max_rate: rates.last().copied()?,
        })
    }
}

/// Returns a latency histogram with three significant digits and a range of ten minutes.
fn histogram() -> CliResult<Histogram<u64>> {
    Histogram::new_with_bounds(1, 600_000_000, 3).map_err(|error| CliError::new("histogram", error))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn summary_has_the_median_and_the_range() {
        let round = |p50_us, per_second| Round { p50_us, p99_us: 2 * p50_us, per_second };
        let rounds = Rounds(vec![round(30, 300), round(10, 900), round(20, 500)]);
        let expected =
            Summary { p50_us: 20, p99_us: 40, per_second: 500, min_rate: 300, max_rate: 900 };
        assert_eq!(rounds.summary(), Some(expected));
        assert_eq!(Rounds::default().summary(), None);
    }
}
