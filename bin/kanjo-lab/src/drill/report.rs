//! The report of `kanjo drill sakura`.

use super::common::{DrillReport, setup_section, timeline};
use super::recorder::{Event, SecondStats};
use super::sakura::Outage;
use super::schedule::Schedule;
use crate::report::chart::Panel;
use crate::report::{Section, Table, optional};
use kanjo_api::BlockSummary;
use kanjo_api::cluster::TableRoots;
use kanjo_cli_devnet::load::{Outcome, cores};
use kanjo_cli_kit::output::format::{bytes, per_second, seconds, us_to_ms};
use kanjo_cli_kit::output::text::{grouped, utc};
use serde_json::{Value, json};
use std::time::Duration;

/// A row of the comparison: its title, the result of the original experiment, and that of a pass.
type Measure = (&'static str, &'static str, fn(&PassResult) -> String);

const MEASURES: [Measure; 18] = [
    ("payments", "10,800,000", |it| grouped(it.outcome.payments)),
    ("duration (s)", "", |it| seconds(it.outcome.elapsed).to_string()),
    ("payments per second, average", "3,085.77", |it| grouped(it.average())),
    ("– until all nodes have them", "", |it| grouped(it.replicated_rate())),
    ("– per core of the nodes' machines", "129", |it| grouped(it.average() / cores() as u64)),
    ("– at the peak", "4,142", |it| grouped(it.max_rate())),
    ("– in the slowest second", "", |it| grouped(it.min_rate())),
    ("– before the outage", "", |it| optional(it.rates()[0].map(grouped))),
    ("– with one node left", "no drop", |it| optional(it.rates()[1].map(grouped))),
    ("– after the outage", "", |it| optional(it.rates()[2].map(grouped))),
    ("time to finality, p50 (ms)", "15 s blocks", |it| grouped(it.outcome.latency_at(0.5) / 1_000)),
    ("– p99", "", |it| grouped(it.outcome.latency_at(0.99) / 1_000)),
    ("two nodes offline for (s)", "360", |it| seconds(it.outage_duration()).to_string()),
    ("resynchronised after (s)", "about 180", |it| seconds(it.recovery_time()).to_string()),
    ("– of which under load", "", |it| seconds(it.recovery_under_load()).to_string()),
    ("payments failed", "0", |it| grouped(it.outcome.failed)),
    ("received", "58,320,005,400,000", |it| optional(it.received.first().copied().map(grouped))),
    ("disk usage of all members", "", |it| bytes(it.disk_bytes)),
];

/// Compares `passes` with the original experiment.
fn comparison(passes: &[PassResult]) -> Table<'static, Measure> {
    let table = Table::new(&MEASURES)
        .text("", |(title, _, _)| title)
        .number("original (2016)", |(_, original, _)| original);
    passes.iter().fold(table, |table, pass| table.number(pass.title(), |(_, _, of)| of(pass)))
}

/// The result of one pass, in which every account pays once.
pub struct PassResult {
    /// Whether the nodes were stopped gracefully rather than killed.
    pub planned: bool,
    /// Time taken to create accounts on all nodes.
    pub setup: Duration,
    /// Counts and latencies from the load generator.
    pub outcome: Outcome,
    /// Timeline of the two-node outage.
    pub outage: Outage,
    /// Per-second statistics.
    pub seconds: Vec<SecondStats>,
    /// Events during the pass.
    pub events: Vec<Event>,
    /// Total balance of the receivers, as reported by each executor.
    pub received: Vec<u128>,
    /// The expected total, 1 + 2 + … + N.
    pub expected: u128,
    /// Table roots, identical on all executors.
    pub tables: TableRoots,
    /// The last blocks before the outage.
    pub blocks: Vec<BlockSummary>,
    /// Disk space used by all members, in bytes.
    pub disk_bytes: u64,
    /// Whether `kanjo verify` found no errors, or `None` while it runs.
    pub verified: Option<bool>,
}

impl PassResult {
    fn title(&self) -> &'static str {
        if self.planned {
            "spread over all nodes; two stopped as planned"
        } else {
            "all to one node; two others killed"
        }
    }

    /// Returns a warning if the payments finished before the outage began.
    fn warning(&self) -> Option<&'static str> {
        let [_, degraded, _] = self.rates();
        degraded.is_none().then_some(
            "The pass was too short to measure payments with one node: use a longer --duration.",
        )
    }

    fn outage_duration(&self) -> Duration {
        self.outage.to.saturating_sub(self.outage.from)
    }

    fn recovery_time(&self) -> Duration {
        self.outage.recovery_time.unwrap_or_default()
    }

    fn recovery_under_load(&self) -> Duration {
        self.outcome.elapsed.saturating_sub(self.outage.to).min(self.recovery_time())
    }

    /// Returns the payments per second until the stopped nodes have caught up too. If that is after
    /// the last payment, the average alone would flatter the cluster.
    fn replicated_rate(&self) -> u64 {
        let end = self.outcome.elapsed.max(self.outage.to + self.recovery_time());
        per_second(self.outcome.payments, end)
    }

    /// Returns the average payments per second between two points in time.
    fn rate(&self, from: Duration, to: Duration) -> u64 {
        let from = from.as_secs();
        let to = to.as_secs();
        let within = (0..).zip(&self.seconds).filter(|(at, _)| (from..to).contains(at));
        let payments = within.map(|(_, second)| second.payments).sum();
        per_second(payments, Duration::from_secs(to.saturating_sub(from)))
    }

    /// Returns the average rates before, during and after the outage. A period after the last
    /// payment has `None`.
    fn rates(&self) -> [Option<u64>; 3] {
        let Outage { began, from, to, .. } = self.outage;
        // The last second is partial.
        let end = Duration::from_secs(self.seconds.len().saturating_sub(1) as u64);
        let spans = [(Duration::ZERO, began), (from, to.min(end)), (to, end)];
        spans.map(|(from, to)| (from.as_secs() < to.as_secs()).then(|| self.rate(from, to)))
    }

    /// Returns the fewest payments in any second, excluding the first and the last.
    fn min_rate(&self) -> u64 {
        let whole = self.seconds.len().saturating_sub(2);
        let whole = self.seconds.iter().skip(1).take(whole);
        whole.map(|second| second.payments).min().unwrap_or_default()
    }

    fn max_rate(&self) -> u64 {
        self.seconds.iter().map(|second| second.payments).max().unwrap_or_default()
    }

    fn average(&self) -> u64 {
        per_second(self.outcome.payments, self.outcome.elapsed)
    }

    /// Returns the measurements and the checks of this pass alone.
    pub fn summary(&self) -> Section {
        let measurements = comparison(std::slice::from_ref(self));
        self.with_checks(Section::new(self.title()).table(measurements))
    }

    fn with_checks(&self, mut section: Section) -> Section {
        if let [_, Some(degraded), _] = self.rates() {
            section = section.check(degraded > 0, "Payments continued with one node");
        }
        let is_exact = self.received.iter().all(|sum| *sum == self.expected);
        let unfinished = if self.verified.is_none() { " (not finished)" } else { "" };
        section
            .check(self.outcome.failed == 0, "No payment failed")
            .check(is_exact, "Every node reports that 1 + 2 + … + N was received")
            // If the nodes' tables differ, the drill fails before it has a result.
            .check(true, "All nodes have identical tables")
            .check(self.verified == Some(true), format!("`kanjo verify` passes{unfinished}"))
            .list(self.outcome.first_failure.iter().cloned().chain(self.warning().map(Into::into)))
    }

    /// Returns the checks, the chart and the blocks of the pass with this `number`.
    fn details(&self, number: usize) -> Section {
        let setup = format!(
            "Setup (not timed) took {} s. One node created the accounts, and the others\n\
             started from hard links to its files, so they shared disk space and page cache for\n\
             what was unchanged. Payments were signed as they were sent. `kanjo verify --follow`\n\
             ran beside them at the lowest priority.",
            self.setup.as_secs()
        );
        let seconds = || self.seconds.iter();
        let panels = [
            Panel::new("payments per second", seconds().map(|it| it.payments)),
            Panel::new("time to finality, p99, ms", seconds().map(|it| it.p99_us / 1_000)),
        ];
        let blocks = Table::new(&self.blocks)
            .count("height", |it| it.height)
            .text("time", |it| utc(it.time_ms))
            .text("producer", |it| &it.producer_name)
            .number("transactions", |it| grouped(it.transactions))
            .number("fees", |it| it.fees.iter().map(|fee| fee.amount.0).sum::<u128>());
        self.with_checks(Section::new(self.title()).paragraph(setup)).sections([
            timeline(number, &panels, &self.events),
            Section::new("The last blocks before the outage").table(blocks),
        ])
    }

    fn to_json(&self) -> Value {
        let [before, degraded, after] = self.rates();
        let series =
            |of: fn(&SecondStats) -> u64| self.seconds.iter().map(of).collect::<Vec<u64>>();
        let events = self.events.iter().map(|event| json!([seconds(event.at), event.description]));
        json!({
            "planned": self.planned,
            "setup_seconds": seconds(self.setup),
            "payments": self.outcome.payments,
            "failed": self.outcome.failed,
            "seconds": seconds(self.outcome.elapsed),
            "per_second": self.average(),
            "per_second_min": self.min_rate(),
            "per_second_max": self.max_rate(),
            "per_second_before_degraded_after": [before, degraded, after],
            "p50_ms": us_to_ms(self.outcome.latency_at(0.5)),
            "p99_ms": us_to_ms(self.outcome.latency_at(0.99)),
            "offline_seconds": seconds(self.outage_duration()),
            "recovery_seconds": seconds(self.recovery_time()),
            "received": self.received.iter().map(u128::to_string).collect::<Vec<_>>(),
            "expected": self.expected.to_string(),
            "state_root": self.tables.state_root,
            "disk_bytes": self.disk_bytes,
            "verified": self.verified,
            "warning": self.warning(),
            "events": events.collect::<Vec<_>>(),
            "payments_by_second": series(|second| second.payments),
            "p99_us_by_second": series(|second| second.p99_us),
        })
    }
}

/// The results of all passes.
pub struct Report {
    /// The schedule that was run.
    pub schedule: Schedule,
    /// The pass selected with `--only`, if any.
    pub only: Option<&'static str>,
    /// Maximum number of in-flight requests.
    pub connections: usize,
    /// The result of each pass.
    pub passes: Vec<PassResult>,
}

impl DrillReport for Report {
    fn to_json(&self) -> Value {
        json!({
            "accounts": self.schedule.accounts,
            "outage_seconds": self.schedule.outage_s,
            "only": self.only,
            "rate": self.schedule.rate,
            "passes": self.passes.iter().map(PassResult::to_json).collect::<Vec<_>>(),
            "ok": self.passed(),
        })
    }

    fn summary(&self) -> Section {
        let mut summary = Section::new("The e-money experiment, repeated");
        for pass in &self.passes {
            let claim =
                format!("Totals exact, tables identical, ledger verified: {}", pass.title());
            summary = summary.check(pass.summary().passed(), claim);
        }
        summary
    }

    fn details(&self) -> Vec<Section> {
        let comparison = Section::new("Comparison").table(comparison(&self.passes));
        let passes = (1..).zip(&self.passes).map(|(number, pass)| pass.details(number));
        [self.setup(), comparison].into_iter().chain(passes).collect()
    }
}

impl Report {
    fn setup(&self) -> Section {
        let accounts = grouped(self.schedule.accounts);
        let options = self.schedule.options();
        let only = self.only.map_or_else(String::new, |only| format!(" --only {only}"));
        let pace = match self.schedule.rate {
            Some(rate) => format!(
                "The offered load was {} payments per second, so the averages show whether the\n\
                 cluster kept up, not its maximum throughput. Time to finality is measured from\n\
                 each payment's scheduled send time.",
                grouped(rate)
            ),
            None => "Payments were sent in a closed loop, at maximum speed.".to_owned(),
        };
        setup_section(&format!("sakura {options} --connections {}{only}", self.connections))
            .paragraph(format!(
                "The three nodes of the original had 24 cores, and its load generators 24 more,\n\
                 which its rate per core leaves out. In each pass, on a new ledger,\n\
                 {accounts} accounts with balances of 1 … {accounts} base units paid their whole\n\
                 balance, each signing with its own key. Like the original's, the payments had no\n\
                 order numbers. Midway, two of the three nodes went offline."
            ))
            .paragraph(pace)
    }
}
