//! Honest background traffic. The cost of an attack is measured as its impact on these payments.

use super::fixture::Fixture;
use super::tally::{StopSignal, Tally, panicked};
use crate::bench::bar;
use crate::bench::members::TestCluster;
use crate::drill::common::retrying_limits;
use kanjo_cli_devnet::load::{self, LoadOptions, Pace};
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::CliResult;
use kanjo_cli_kit::output::format::{per_second, ratio_of};
use kanjo_client::Client;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Request timeout of an honest payer.
pub const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);
/// Requests per second. Payments due in the same interval share a request.
const REQUESTS_PER_SECOND: u64 = 200;
/// Number of connections: enough that no request waits for a free one.
const CONNECTIONS: usize = 64;
/// How long attackers run before the first honest payment.
const HEAD_START: Duration = Duration::from_millis(200);
/// Attackers run until the honest payments finish, but at most four times the planned duration plus
/// this margin.
const OVERTIME: Duration = Duration::from_secs(20);
/// Latencies (p50 or p99) below this are never reported as an impact.
const NEGLIGIBLE_LATENCY_US: u64 = 20_000;

/// Statistics of the honest payments.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TrafficStats {
    /// Number of payments attempted.
    pub attempted: u64,
    /// Number of payments that succeeded.
    pub paid: u64,
    /// Time from the first request to the last response.
    pub elapsed: Duration,
    /// Median time to finality, in microseconds.
    pub p50_us: u64,
    /// 99th-percentile time to finality, in microseconds.
    pub p99_us: u64,
    /// The first error, if any.
    pub error: Option<String>,
}

impl TrafficStats {
    /// Returns the throughput in payments per second.
    pub fn rate(&self) -> u64 {
        per_second(self.paid, self.elapsed)
    }

    /// Returns whether every payment succeeded.
    pub fn all_succeeded(&self) -> bool {
        self.paid == self.attempted && self.error.is_none()
    }

    /// Returns the p99 latency as a multiple of that of `baseline`, with one decimal, rounded up.
    pub fn p99_ratio(&self, baseline: &Self) -> String {
        let tenths = (10 * self.p99_us).div_ceil(baseline.p99_us.max(1));
        format!("{}.{}", tenths / 10, tenths % 10)
    }

    /// Describes the degradation relative to `baseline`. Returns `None` if it is negligible.
    pub fn impact(&self, baseline: &Self) -> Option<String> {
        if let Some(error) = &self.error {
            return Some(format!("payments were lost: {error}"));
        }
        let mut impact = Vec::new();
        if self.rate() * 100 < baseline.rate() * 95 {
            impact.push(format!(
                "{} of {} payments per second succeeded",
                self.rate(),
                baseline.rate()
            ));
        }
        let times = [
            ("payments", self.p50_us, baseline.p50_us),
            ("the slowest 1% of payments", self.p99_us, baseline.p99_us),
        ];
        for (who, now, then) in times {
            let times = ratio_of(now, then.max(1));
            if times >= 2 && now > NEGLIGIBLE_LATENCY_US {
                impact.push(format!("{who} took at least {times} times as long as the baseline"));
            }
        }
        (!impact.is_empty()).then(|| impact.join("; "))
    }
}

/// Generator of honest payments that can run alongside an attack.
pub struct Traffic<'a> {
    ctx: &'a Context,
    scene: &'a Fixture,
    clients: Vec<Client>,
    rate: u64,
}

/// An attack, which runs until it is signalled to stop.
pub type AttackFn<'a> = dyn Fn(&StopSignal) -> CliResult<Tally> + Sync + 'a;

impl<'a> Traffic<'a> {
    /// Creates a generator for `rate` payments per second, spread over the nodes and the gateway.
    pub fn new(
        ctx: &'a Context,
        scene: &'a Fixture,
        members: &TestCluster,
        rate: u64,
    ) -> CliResult<Self> {
        let urls = (0..scene.nodes.len()).map(|index| members.addresses_from(index));
        let urls = urls.chain([format!("http://{}", scene.gateway)]);
        let clients = urls.map(|url| Client::with_limits(&url, retrying_limits(RESPONSE_TIMEOUT)));
        let clients = clients.collect::<Result<_, _>>()?;
        Ok(Self { ctx, scene, clients, rate })
    }

    /// Sends payments for `seconds` while `attack` runs concurrently.
    pub fn run(
        &self,
        title: &'static str,
        seconds: u64,
        attack: Option<&AttackFn<'_>>,
    ) -> CliResult<(TrafficStats, Tally)> {
        let (attempted, per_request) =
            (self.rate * seconds, self.rate.div_ceil(REQUESTS_PER_SECOND));
        let requests = self.scene.requests(attempted, per_request)?;
        let until = StopSignal::new(Duration::from_secs(4 * seconds) + OVERTIME);
        let pace = Some(Pace { rate: self.rate, each: per_request });
        let sending = LoadOptions { clients: &self.clients, connections: CONNECTIONS, pace };
        let (bar, paid) = (bar(self.ctx, title, attempted), AtomicU64::new(0));
        let until = &until;
        let (outcome, tally) = std::thread::scope(|scope| {
            let attacking = attack.map(|attack| scope.spawn(move || attack(until)));
            if attacking.is_some() {
                std::thread::sleep(HEAD_START);
            }
            let outcome = load::run(&sending, requests.as_slice(), &|answered| {
                paid.fetch_max(answered.total, Ordering::Relaxed);
                bar.set_position(answered.total);
            });
            until.stop();
            let tally = attacking.map(|thread| thread.join().unwrap_or_else(|_| Err(panicked())));
            (outcome, tally)
        });
        bar.finish_and_clear();
        let honest = match outcome {
            Ok(outcome) => TrafficStats {
                attempted,
                paid: outcome.payments,
                elapsed: outcome.elapsed,
                p50_us: outcome.latency_at(0.5),
                p99_us: outcome.latency_at(0.99),
                error: outcome.first_failure,
            },
            Err(fail) => TrafficStats {
                attempted,
                paid: paid.into_inner(),
                elapsed: Duration::ZERO,
                p50_us: 0,
                p99_us: 0,
                error: Some(fail.message),
            },
        };
        // An attack that could not be carried out proves nothing, so it counts as a failure.
        let tally = tally.unwrap_or_else(|| Ok(Tally::default())).unwrap_or_else(|fail| Tally {
            breaches: vec![format!("the attack did not complete: {}", fail.message)],
            ..Tally::default()
        });
        Ok((honest, tally))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn honest(paid: u64, p50_us: u64, p99_us: u64) -> TrafficStats {
        let elapsed = Duration::from_secs(1);
        TrafficStats { attempted: 1_000, paid, elapsed, p50_us, p99_us, error: None }
    }

    #[test]
    fn only_noticeable_degradation_is_an_impact() {
        let baseline = honest(1_000, 5_000, 9_000);
        assert_eq!(honest(990, 9_000, 19_000).impact(&baseline), None);
        let slow = honest(1_000, 6_000, 45_000).impact(&baseline).expect("slow");
        assert_eq!(
            slow,
            "the slowest 1% of payments took at least 5 times as long as the baseline"
        );
        assert!(
            honest(500, 5_000, 9_000).impact(&baseline).expect("fewer").starts_with("500 of 1000")
        );
        let lost = TrafficStats { error: Some("gone".to_owned()), ..baseline.clone() };
        assert!(lost.impact(&baseline).expect("lost").contains("gone") && !lost.all_succeeded());
    }
}
