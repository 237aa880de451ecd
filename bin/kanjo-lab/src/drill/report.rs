//! The report of `kanjo drill sakura`, as terminal output, JSON and Markdown.

use super::common::DrillReport;
use super::plot;
use super::recorder::{Event, SecondStats};
use super::sakura::Outage;
use super::schedule::Schedule;
use kanjo_api::BlockSummary;
use kanjo_api::cluster::TableRoots;
use kanjo_cli_devnet::load::Outcome;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::output::format::{bytes, per_second, seconds, us_to_ms};
use kanjo_cli_kit::output::text::{bold, green, grouped, red, utc};
use kanjo_cli_kit::say;
use serde_json::{Value, json};
use std::fmt::Write as _;
use std::path::Path;
use std::time::Duration;

fn format_rate(rate: Option<u64>) -> String {
    rate.map_or_else(|| "–".to_owned(), grouped)
}

/// The result of one pass, in which every account pays once.
pub struct PassResult {
    /// Whether the nodes were stopped gracefully rather than killed.
    pub planned: bool,
    /// Time taken to create accounts on all nodes.
    pub setup: Duration,
    /// Time from the last payment and the recovery until the end of the audit.
    pub checks: Duration,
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

    fn is_exact(&self) -> bool {
        self.received.iter().all(|sum| *sum == self.expected)
    }

    fn passed(&self) -> bool {
        let [_, degraded, _] = self.rates();
        let is_complete = self.outcome.failed == 0 && self.is_exact();
        is_complete && degraded != Some(0) && self.verified == Some(true)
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

    /// Returns the average payments per second between two points in time.
    fn rate(&self, from: Duration, to: Duration) -> u64 {
        let (from, to) = (from.as_secs(), to.as_secs());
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

    /// Prints the result to the terminal.
    pub fn print(&self) {
        let [before, degraded, after] = self.rates();
        let mark = if self.passed() { green("✓") } else { red("✗") };
        let received = grouped(self.received.first().copied().unwrap_or_default());
        say!("{mark} {}", bold(self.title()));
        say!(
            "  payments    {} in {} s",
            grouped(self.outcome.payments),
            seconds(self.outcome.elapsed)
        );
        say!(
            "  per second  {} on average, at least {}",
            grouped(self.average()),
            grouped(self.min_rate())
        );
        let [before, degraded, after] = [before, degraded, after].map(format_rate);
        say!(
            "              {before} before the outage, {degraded} with one node, {after} after it"
        );
        let p99 = us_to_ms(self.outcome.latency_at(0.99));
        say!("  finality    p50 {} ms, p99 {p99} ms", us_to_ms(self.outcome.latency_at(0.5)));
        say!("  recovery    {} s", seconds(self.outage.recovery_time));
        say!("  received    {received} on every node; {} failed", grouped(self.outcome.failed));
        if let Some(first) = &self.outcome.first_failure {
            say!("  {}", red(first));
        }
        if let Some(warning) = self.warning() {
            say!("  {}", red(warning));
        }
        say!("");
    }

    fn to_json(&self) -> Value {
        let [before, degraded, after] = self.rates();
        let series =
            |of: fn(&SecondStats) -> u64| self.seconds.iter().map(of).collect::<Vec<u64>>();
        let events = self.events.iter().map(|event| json!([seconds(event.at), event.description]));
        json!({
            "planned": self.planned,
            "setup_seconds": seconds(self.setup),
            "checks_seconds": seconds(self.checks),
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
            "recovery_seconds": seconds(self.outage.recovery_time),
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
    fn passed(&self) -> bool {
        self.passes.iter().all(PassResult::passed)
    }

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

    fn print(&self) {
        let mark = if self.passed() { green("✓") } else { red("✗") };
        let all = "totals exact, tables identical on all nodes, the whole ledger verified";
        say!("{mark} {}", bold(if self.passed() { all } else { "the drill failed" }));
    }

    fn write(&self, path: &Path) -> CliResult {
        let fail = |path: &Path| {
            let path = path.to_path_buf();
            move |error: std::io::Error| CliError::file(&path, error)
        };
        let stem = path.file_stem().unwrap_or_default().to_string_lossy().into_owned();
        let mut pictures = Vec::new();
        for (number, pass) in (1..).zip(&self.passes) {
            let name = format!("{stem}-{number}.svg");
            let picture = path.with_file_name(&name);
            let drawn = plot::svg(pass.title(), &pass.seconds, &pass.events);
            std::fs::write(&picture, drawn).map_err(fail(&picture))?;
            pictures.push(name);
        }
        std::fs::write(path, self.markdown(&pictures)).map_err(fail(path))
    }
}

// Write errors are ignored below, because writing to a `String` cannot fail.
impl Report {
    fn markdown(&self, pictures: &[String]) -> String {
        let (accounts, options) = (grouped(self.schedule.accounts), self.schedule.options());
        let only = self.only.map_or_else(String::new, |only| format!(" --only {only}"));
        let (connections, cores) = (self.connections, kanjo_cli_devnet::load::cores());
        let pace = match self.schedule.rate {
            Some(rate) => format!(
                "The offered load was {} payments per second, so the averages show whether the\n\
                 cluster kept up, not its maximum throughput. Time to finality is measured from\n\
                 each payment's scheduled send time.",
                grouped(rate)
            ),
            None => "Payments were sent in a closed loop, at maximum speed.".to_owned(),
        };
        let mut out = format!(
            "# The e-money experiment, repeated\n\n\
             Generated by `kanjo drill sakura {options} --connections {connections}{only}`.\n\n\
             The nodes, their sentinels, the load generator and the audit shared one machine\n\
             with {cores} cores; the three nodes of the original had 24. In each pass, on a new\n\
             ledger, {accounts} accounts with balances of 1 … {accounts} base units paid their\n\
             whole balance, each signing with its own key. Midway, two of the three nodes went\n\
             offline.\n\n{pace}\n\n"
        );
        self.comparison_table(&mut out);
        for (pass, picture) in self.passes.iter().zip(pictures) {
            pass.section(picture, &mut out);
        }
        out
    }

    fn comparison_table(&self, out: &mut String) {
        let mut row = |title: &str, original: &str, cell: &dyn Fn(&PassResult) -> String| {
            let cells = self.passes.iter().map(cell).collect::<Vec<_>>().join(" | ");
            let _ = writeln!(out, "| {title} | {original} | {cells} |");
        };
        let rate = |index: usize| {
            move |pass: &PassResult| format_rate(pass.rates().get(index).copied().flatten())
        };
        let ms =
            |quantile| move |pass: &PassResult| grouped(pass.outcome.latency_at(quantile) / 1_000);
        let word = |ok: bool, word: &str| if ok { word } else { "**wrong**" }.to_owned();
        row("", "original (2016)", &|pass| pass.title().to_owned());
        row("---", "---", &|_| "---".to_owned());
        row("payments per second, average", "3,085.77", &|pass| grouped(pass.average()));
        row("– at the peak", "4,142", &|pass| grouped(pass.max_rate()));
        row("– in the slowest second", "", &|pass| grouped(pass.min_rate()));
        row("– before the outage", "", &rate(0));
        row("– with one node left", "no drop", &rate(1));
        row("– after the outage", "", &rate(2));
        row("time to finality, p50 (ms)", "15 s blocks", &ms(0.5));
        row("– p99", "", &ms(0.99));
        row("two nodes offline for (s)", "360", &|pass| {
            seconds(pass.outage_duration()).to_string()
        });
        row("resynchronised after (s)", "about 180", &|pass| {
            seconds(pass.outage.recovery_time).to_string()
        });
        row("– of which under load", "", &|pass| {
            let went_on = pass.outcome.elapsed.saturating_sub(pass.outage.to);
            seconds(went_on.min(pass.outage.recovery_time)).to_string()
        });
        row("payments failed", "0", &|pass| grouped(pass.outcome.failed));
        row("received", "58,320,005,400,000", &|pass| {
            grouped(pass.received.first().copied().unwrap_or_default())
        });
        row("– 1 + 2 + … + N on every node", "exact", &|pass| word(pass.is_exact(), "exact"));
        // If the nodes' tables differ, the drill fails before it writes a report.
        row("tables of all nodes", "identical", &|_| "identical".to_owned());
        row("`kanjo verify` of the whole ledger", "", &|pass| {
            pass.verified.map_or_else(|| "**not finished**".to_owned(), |ok| word(ok, "passed"))
        });
        row("disk usage of all members", "", &|pass| bytes(pass.disk_bytes));
    }
}

impl PassResult {
    /// Appends the pass's section: its chart, its events and the table of blocks.
    fn section(&self, picture: &str, out: &mut String) {
        let (title, setup) = (self.title(), self.setup.as_secs());
        let checks = self.checks.as_secs();
        let _ = write!(
            out,
            "\n## {title}\n\n\
             Setup (not timed) took {setup} s. One node created the accounts, and the others\n\
             started from hard links to its files, so they shared disk space and page cache for\n\
             what was unchanged. Payments were signed as they were sent. `kanjo verify --follow`\n\
             ran beside them at the lowest priority, and all checks ended {checks} s after the\n\
             run.\n\n\
             ![payments per second and latency]({picture})\n\n"
        );
        for (number, event) in (1..).zip(&self.events) {
            let _ = writeln!(out, "{number}. {} s: {}", event.at.as_secs(), event.description);
        }
        if let Some(warning) = self.warning() {
            let _ = writeln!(out, "\n**{warning}**");
        }
        out.push_str("\nThe last blocks before the outage:\n\n");
        out.push_str("| height | time | producer | transactions | fees |\n|---|---|---|---|---|\n");
        for block in &self.blocks {
            let fees: u128 = block.fees.iter().map(|fee| fee.amount.0).sum();
            let (height, transactions) = (grouped(block.height), grouped(block.transactions));
            let (time, producer) = (utc(block.time_ms), &block.producer_name);
            let _ = writeln!(out, "| {height} | {time} | {producer} | {transactions} | {fees} |");
        }
    }
}
