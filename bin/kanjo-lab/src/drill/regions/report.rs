//! The report of `kanjo drill regions`.

use crate::drill::common::{DrillReport, ms};
use crate::report::{Section, Table};
use kanjo_chaos::checker::Findings;
use kanjo_chaos::workload::Payment;
use serde::Serialize;
use serde_json::{Value, json};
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
    pub mbit_per_s: u32,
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

    fn cuts(&self) -> Table<'_, Cut> {
        Table::new(&self.cuts)
            .text("cut off", |it| it.site)
            .text("had the leader", |it| if it.had_leader { "yes" } else { "no" })
            .count("recovery, ms", |it| it.recovery_ms)
            .text("finality afterwards", |it| it.finality.text())
            .count("rejoin, ms", |it| it.rejoin_ms)
    }
}

impl DrillReport for Report {
    fn to_json(&self) -> Value {
        let finality = self.finality.iter().map(|(name, it)| ((*name).to_owned(), json!(it)));
        let delays = self.one_way_delays();
        let delays = delays.map(|(alone, loaded)| json!({ "alone": alone, "under_load": loaded }));
        json!({
            "ok": self.passed(), "delay_ms": ms(self.delay), "leader": self.leader,
            "finality": Value::Object(finality.collect()), "cuts": self.cuts,
            "one_way_delays": delays, "bandwidth_mbit_per_s": self.mbit_per_s,
            "acknowledged": self.acknowledged, "lost": self.findings.lost.len(),
            "duplicated": self.findings.duplicated.len(),
            "refused_but_recorded": self.findings.refused_but_recorded.len(),
            "identical": self.identical, "verified": self.verified,
        })
    }

    fn summary(&self) -> Section {
        let mut summary = Section::new("Regions drill")
            .fact("delay", format!("{} ms between sites, one way", ms(self.delay)))
            .fact("bandwidth", format!("{} Mbit/s from each site", self.mbit_per_s))
            .fact("leader", format!("in {}", self.leader));
        for (region, latency) in &self.finality {
            summary = summary.fact(format!("finality in {region}"), latency.text());
        }
        if let Some((alone, loaded)) = self.one_way_delays() {
            let delays = format!("{alone} alone, {loaded} under load, in {}", self.leader);
            summary = summary.fact("one-way delays per payment", delays);
        }
        let lost = self.findings.lost.len();
        let duplicated = self.findings.duplicated.len();
        let recorded = self.findings.refused_but_recorded.len();
        let payments = format!(
            "{} payments acknowledged: {lost} lost, {duplicated} duplicated; {recorded} refused \
             but recorded",
            self.acknowledged
        );
        let isolated: usize = self.cuts.iter().map(|it| it.acknowledged_in_isolation).sum();
        summary
            .table(self.cuts())
            .check(self.cuts.iter().all(|it| it.packets_dropped > 0), "Every cut dropped packets")
            .check(isolated == 0, format!("{isolated} payments acknowledged in isolation"))
            .check(lost + duplicated + recorded == 0, payments)
            .check(self.identical, "All executors have the same transactions")
            .check(self.verified, "`kanjo verify` passes")
    }
}
