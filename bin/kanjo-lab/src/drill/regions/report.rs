//! The result of the regions drill, as text, JSON and Markdown.

use crate::drill::common::{DrillReport, ms};
use kanjo_chaos::checker::Findings;
use kanjo_chaos::workload::Payment;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::say;
use serde::Serialize;
use serde_json::{Value, json};
use std::path::Path;
use std::time::Duration;

/// The time from sending a payment to its acknowledgement. The times are absent without payments.
#[derive(Serialize)]
pub struct Latency {
    pub payments: usize,
    p50_ms: Option<u64>,
    p99_ms: Option<u64>,
}

impl Latency {
    /// Summarises the acknowledged ones of `payments`.
    pub fn of<'a>(payments: impl Iterator<Item = &'a Payment>) -> Self {
        let acknowledged = payments.filter(|it| it.is_acknowledged());
        let mut times: Vec<u64> = acknowledged.map(|it| ms(it.answered_at - it.sent_at)).collect();
        times.sort_unstable();
        let at = |percent: usize| times.get(times.len() * percent / 100).copied();
        Self { payments: times.len(), p50_ms: at(50), p99_ms: at(99) }
    }

    /// Returns the median as a multiple of `delay`, to one decimal.
    #[allow(clippy::float_arithmetic, reason = "only for display")]
    fn in_delays(&self, delay: Duration) -> Option<f64> {
        let p50 = Duration::from_millis(self.p50_ms.filter(|_| !delay.is_zero())?);
        Some((p50.div_duration_f64(delay) * 10.0).round() / 10.0)
    }

    fn text(&self) -> String {
        match self.p50_ms.zip(self.p99_ms) {
            Some((p50, p99)) => format!("p50 {p50} ms, p99 {p99} ms ({} payments)", self.payments),
            None => "no payments".to_owned(),
        }
    }
}

/// The measurements of one cut.
#[derive(Serialize)]
pub struct Cut {
    pub site: &'static str,
    /// Whether the leader was in that site.
    pub had_leader: bool,
    /// From the cut until every other region has acknowledged a payment that was sent after it.
    pub recovery_ms: u64,
    /// Latency in the other regions, from then until the reconnection.
    pub finality: Latency,
    /// Payments that the isolated site both received and acknowledged during the cut.
    pub acknowledged_in_isolation: usize,
    /// From the reconnection until all members have caught up and both regions acknowledge.
    pub rejoin_ms: u64,
    pub packets_dropped: u64,
}

/// The result of the drill.
pub struct Report {
    pub delay: Duration,
    /// The region of the leader before the first cut.
    pub leader: &'static str,
    /// Latency in the leader's region before the load starts.
    pub alone: Latency,
    /// Latency in each region before the first cut.
    pub finality: Vec<(&'static str, Latency)>,
    pub cuts: Vec<Cut>,
    pub acknowledged: usize,
    pub findings: Findings,
    /// Whether all executors have the same transactions in each block.
    pub identical: bool,
    /// Whether `kanjo verify` passed.
    pub verified: bool,
}

impl Report {
    /// Returns the one-way delays per payment in the leader's region, alone and under load.
    fn one_way_delays(&self) -> Option<(f64, f64)> {
        let (_, loaded) = self.finality.iter().find(|(region, _)| *region == self.leader)?;
        self.alone.in_delays(self.delay).zip(loaded.in_delays(self.delay))
    }

    fn lines(&self) -> Vec<String> {
        let (delay, leader) = (ms(self.delay), self.leader);
        let mut lines =
            vec![format!("{delay} ms between sites, one way; the leader is in {leader}")];
        for (region, latency) in &self.finality {
            lines.push(format!("Finality in {region}: {}", latency.text()));
        }
        lines.extend(self.one_way_delays().map(|(alone, loaded)| {
            format!("One-way delays per payment in {leader}: {alone} alone, {loaded} under load")
        }));
        for cut in &self.cuts {
            let Cut { site, recovery_ms, rejoin_ms, acknowledged_in_isolation, .. } = cut;
            let leader = if cut.had_leader { ", with the leader" } else { "" };
            lines.push(format!(
                "Cut off {site}{leader}: recovered in {recovery_ms} ms, then {}; rejoined in \
                {rejoin_ms} ms; {acknowledged_in_isolation} acknowledged in isolation",
                cut.finality.text()
            ));
        }
        let Findings { lost, duplicated, refused_but_recorded } = &self.findings;
        lines.push(format!(
            "{} payments acknowledged: {} lost, {} duplicated; {} refused but recorded",
            self.acknowledged,
            lost.len(),
            duplicated.len(),
            refused_but_recorded.len()
        ));
        let word = |is_true| if is_true { "yes" } else { "NO" };
        let (identical, verified) = (word(self.identical), word(self.verified));
        lines
            .push(format!("Same transactions on all executors: {identical}; verified: {verified}"));
        lines
    }
}

impl DrillReport for Report {
    fn passed(&self) -> bool {
        let Findings { lost, duplicated, refused_but_recorded } = &self.findings;
        [lost, duplicated, refused_but_recorded].iter().all(|ids| ids.is_empty())
            && self
                .cuts
                .iter()
                .all(|it| it.acknowledged_in_isolation == 0 && it.packets_dropped > 0)
            && self.identical
            && self.verified
    }

    fn to_json(&self) -> Value {
        let finality = self.finality.iter().map(|(name, it)| ((*name).to_owned(), json!(it)));
        let delays = self.one_way_delays();
        let delays = delays.map(|(alone, loaded)| json!({ "alone": alone, "under_load": loaded }));
        json!({
            "ok": self.passed(), "delay_ms": ms(self.delay), "leader": self.leader,
            "finality": Value::Object(finality.collect()), "cuts": self.cuts,
            "one_way_delays": delays,
            "acknowledged": self.acknowledged, "lost": self.findings.lost.len(),
            "duplicated": self.findings.duplicated.len(),
            "refused_but_recorded": self.findings.refused_but_recorded.len(),
            "identical": self.identical, "verified": self.verified,
        })
    }

    fn print(&self) {
        self.lines().iter().for_each(|line| say!("  {line}"));
    }

    fn write(&self, path: &Path) -> CliResult {
        let result = if self.passed() { "passed" } else { "FAILED" };
        let text = format!("# Regions drill: {result}\n\n- {}\n", self.lines().join("\n- "));
        std::fs::write(path, text).map_err(|error| CliError::file(path, error))
    }
}
