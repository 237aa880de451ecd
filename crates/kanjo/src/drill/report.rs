//! The report of `kanjo drill sakura`: for people, machines, and `docs/reports`.

use super::ending::Findings;
use super::plot;
use super::sakura::Outage;
use super::schedule::Schedule;
use super::watch::{Event, Second};
use crate::fail::{Done, Fail};
use crate::figures::{bytes, ms_of_us, per_second, seconds};
use crate::load::Outcome;
use crate::say;
use crate::text::{bold, green, grouped, red, utc};
use kanjo_api::BlockSummary;
use kanjo_api::cluster::TableRoots;
use serde_json::{Value, json};
use std::fmt::Write as _;
use std::path::Path;
use std::time::Duration;

fn shown(rate: Option<u64>) -> String {
    rate.map_or_else(|| "–".to_owned(), grouped)
}

/// All payments once.
pub struct Pass {
    /// Were the nodes stopped as planned, or killed?
    pub planned: bool,
    /// For accounts and signatures.
    pub setup: Duration,
    /// Did payments wait until the accounts were in checkpoints?
    pub waited_for_copies: bool,
    /// What the load came to.
    pub outcome: Outcome,
    /// When two nodes were gone.
    pub outage: Outage,
    /// Second by second.
    pub seconds: Vec<Second>,
    /// What happened.
    pub events: Vec<Event>,
    /// What all receivers hold, as each node says.
    pub received: Vec<u128>,
    /// 1 + 2 + … + N.
    pub expected: u128,
    /// The tables that all nodes have alike.
    pub tables: TableRoots,
    /// The last blocks before the outage.
    pub blocks: Vec<BlockSummary>,
    /// What the files of all members take on disk.
    pub disk_bytes: u64,
    /// `kanjo verify` found nothing wrong.
    pub verified: bool,
}

impl Pass {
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

    fn is_right(&self) -> bool {
        self.outcome.failed == 0 && self.is_exact() && self.verified
    }

    /// Said of a pass that was over before its nodes were gone.
    fn warning(&self) -> Option<&'static str> {
        let [_, degraded, _] = self.rates();
        degraded
            .is_none()
            .then_some("Too short for payments with one node: take a longer --duration.")
    }

    fn gone_for(&self) -> Duration {
        self.outage.to.saturating_sub(self.outage.from)
    }

    /// Payments a second on average between two moments.
    fn rate(&self, from: Duration, to: Duration) -> u64 {
        let (from, to) = (from.as_secs(), to.as_secs());
        let within = (0..).zip(&self.seconds).filter(|(at, _)| (from..to).contains(at));
        let payments = within.map(|(_, second)| second.payments).sum();
        per_second(payments, Duration::from_secs(to.saturating_sub(from)))
    }

    /// Averages before the outage, in it, and after it; nothing for a time in which all was paid.
    fn rates(&self) -> [Option<u64>; 3] {
        let Outage { began, from, to, .. } = self.outage;
        // The last second is not a whole one.
        let end = Duration::from_secs(self.seconds.len().saturating_sub(1) as u64);
        let spans = [(Duration::ZERO, began), (from, to.min(end)), (to, end)];
        spans.map(|(from, to)| (from.as_secs() < to.as_secs()).then(|| self.rate(from, to)))
    }

    /// The second with the fewest payments, the first and the last aside.
    fn least(&self) -> u64 {
        let whole = self.seconds.len().saturating_sub(2);
        let whole = self.seconds.iter().skip(1).take(whole);
        whole.map(|second| second.payments).min().unwrap_or_default()
    }

    fn most(&self) -> u64 {
        self.seconds.iter().map(|second| second.payments).max().unwrap_or_default()
    }

    fn average(&self) -> u64 {
        per_second(self.outcome.payments, self.outcome.elapsed)
    }

    /// For people.
    pub fn tell(&self) {
        let [before, degraded, after] = self.rates();
        let mark = if self.is_right() { green("✓") } else { red("✗") };
        let received = grouped(self.received.first().copied().unwrap_or_default());
        say!("{mark} {}", bold(self.title()));
        say!(
            "  payments    {} in {} s",
            grouped(self.outcome.payments),
            seconds(self.outcome.elapsed)
        );
        say!(
            "  a second    {} on average, at least {}",
            grouped(self.average()),
            grouped(self.least())
        );
        let [before, degraded, after] = [before, degraded, after].map(shown);
        say!(
            "              {before} before the outage, {degraded} with one node, {after} after it"
        );
        let p99 = ms_of_us(self.outcome.latency_at(0.99));
        say!("  final after p50 {} ms, p99 {p99} ms", ms_of_us(self.outcome.latency_at(0.5)));
        say!("  back after  {} s", seconds(self.outage.back_after));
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
        let series = |of: fn(&Second) -> u64| self.seconds.iter().map(of).collect::<Vec<u64>>();
        let events = self.events.iter().map(|event| json!([seconds(event.at), event.what]));
        json!({
            "planned": self.planned,
            "setup_seconds": seconds(self.setup),
            "payments": self.outcome.payments,
            "failed": self.outcome.failed,
            "seconds": seconds(self.outcome.elapsed),
            "per_second": self.average(),
            "per_second_least": self.least(),
            "per_second_most": self.most(),
            "per_second_before_degraded_after": [before, degraded, after],
            "p50_ms": ms_of_us(self.outcome.latency_at(0.5)),
            "p99_ms": ms_of_us(self.outcome.latency_at(0.99)),
            "gone_seconds": seconds(self.gone_for()),
            "back_after_seconds": seconds(self.outage.back_after),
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

/// All passes.
pub struct Report {
    /// What was asked for.
    pub schedule: Schedule,
    /// The pass that was asked for, if not both were.
    pub only: Option<&'static str>,
    /// Requests that could be in flight.
    pub connections: u64,
    /// All payments, once in each.
    pub passes: Vec<Pass>,
}

impl Findings for Report {
    fn is_right(&self) -> bool {
        self.passes.iter().all(Pass::is_right)
    }

    fn to_json(&self) -> Value {
        json!({
            "accounts": self.schedule.accounts,
            "outage_seconds": self.schedule.outage_s,
            "only": self.only,
            "rate": self.schedule.rate,
            "passes": self.passes.iter().map(Pass::to_json).collect::<Vec<_>>(),
            "ok": self.is_right(),
        })
    }

    fn tell(&self) {
        let mark = if self.is_right() { green("✓") } else { red("✗") };
        let all = "sums exact, tables identical on all nodes, the whole ledger verified";
        say!("{mark} {}", bold(if self.is_right() { all } else { "something is wrong" }));
    }

    fn write(&self, path: &Path) -> Done {
        let fail = |path: &Path| {
            let path = path.to_path_buf();
            move |error: std::io::Error| Fail::file(&path, error)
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

// Writing to a string can't fail.
impl Report {
    fn markdown(&self, pictures: &[String]) -> String {
        let (accounts, options) = (grouped(self.schedule.accounts), self.schedule.options());
        let only = self.only.map_or_else(String::new, |only| format!(" --only {only}"));
        let (connections, cores) = (self.connections, crate::load::cores());
        let pace = match self.schedule.rate {
            Some(rate) => format!(
                "{} payments a second were due: the averages say whether the cluster kept up, not how much more it can do.\n\
                 The time until a payment is final counts from when it was due.",
                grouped(rate)
            ),
            None => "Payments were sent as fast as answers came.".to_owned(),
        };
        let mut out = format!(
            "# The e-money experiment, repeated\n\n\
             Written by `kanjo drill sakura {options} --connections {connections}{only}`.\n\n\
             Three nodes, a witness, their sentinels and the load shared one machine with {cores} cores; the original's three nodes\n\
             had 24. In each pass, on a new ledger, {accounts} accounts with 1 … {accounts} smallest units paid all they had,\n\
             each payment signed by its account's key; in the middle two of the three nodes were gone.\n\n{pace}\n\n"
        );
        self.beside_the_original(&mut out);
        for (pass, picture) in self.passes.iter().zip(pictures) {
            pass.section(picture, &mut out);
        }
        out
    }

    fn beside_the_original(&self, out: &mut String) {
        let mut row = |title: &str, original: &str, aim: &str, cell: &dyn Fn(&Pass) -> String| {
            let cells = self.passes.iter().map(cell).collect::<Vec<_>>().join(" | ");
            let _ = writeln!(out, "| {title} | {original} | {aim} | {cells} |");
        };
        let rate =
            |place: usize| move |pass: &Pass| shown(pass.rates().get(place).copied().flatten());
        let ms = |quantile| move |pass: &Pass| grouped(pass.outcome.latency_at(quantile) / 1_000);
        let word = |is_so: bool, word: &str| if is_so { word } else { "**wrong**" }.to_owned();
        row("", "original (2016)", "aim at full size", &|pass| pass.title().to_owned());
        row("---", "---", "---", &|_| "---".to_owned());
        row("payments a second, average", "3,085.77", "≥ 20,000", &|pass| {
            grouped(pass.average())
        });
        row("– at the peak", "4,142", "", &|pass| grouped(pass.most()));
        row("– in the slowest second", "", "≥ 4,142", &|pass| grouped(pass.least()));
        row("– before the outage", "", "", &rate(0));
        row("– with one node left", "did not fall", "no less", &rate(1));
        row("– after the outage", "", "", &rate(2));
        row("final after, p50 (ms)", "blocks of 15 s", "", &ms(0.5));
        row("– p99", "", "", &ms(0.99));
        row("two nodes gone for (s)", "360", "360", &|pass| seconds(pass.gone_for()).to_string());
        row("resynchronised after (s)", "about 180", "< 180", &|pass| {
            seconds(pass.outage.back_after).to_string()
        });
        row("– of these, while payments went on", "", "", &|pass| {
            let went_on = pass.outcome.elapsed.saturating_sub(pass.outage.to);
            seconds(went_on.min(pass.outage.back_after)).to_string()
        });
        row("payments failed", "0", "0", &|pass| grouped(pass.outcome.failed));
        row("received", "58,320,005,400,000", "the same", &|pass| {
            grouped(pass.received.first().copied().unwrap_or_default())
        });
        row("– 1 + 2 + … + N on every node", "exact", "", &|pass| {
            word(pass.is_exact(), "exact")
        });
        // A pass whose nodes differ ends the drill with an error, and without a report.
        row("tables of all nodes", "identical", "", &|_| "identical".to_owned());
        row("the whole ledger, by `kanjo verify`", "", "", &|pass| word(pass.verified, "right"));
        row("files of all members", "", "", &|pass| bytes(pass.disk_bytes));
    }
}

impl Pass {
    /// Its picture, its events, and the table of blocks (mission C6).
    fn section(&self, picture: &str, out: &mut String) {
        let (title, setup) = (self.title(), self.setup.as_secs());
        let copies = if self.waited_for_copies { " and got into checkpoints," } else { "" };
        let _ = write!(
            out,
            "\n## {title}\n\n\
             In {setup} s before the clock started, accounts were opened{copies} and payments signed.\n\n\
             ![payments a second and latency]({picture})\n\n"
        );
        for (number, event) in (1..).zip(&self.events) {
            let _ = writeln!(out, "{number}. {} s: {}", event.at.as_secs(), event.what);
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
