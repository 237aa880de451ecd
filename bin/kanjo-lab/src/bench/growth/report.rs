//! The report of `kanjo bench growth`, as text, JSON and a chart.

use crate::svg;
use kanjo_cli_kit::output::format::{self, bytes};
use kanjo_cli_kit::output::text::{bold, grouped};
use kanjo_cli_kit::say;
use serde::Serialize;
use std::collections::BTreeMap;

/// The results of one load. CPU time, reads and bytes are the node's, per payment.
#[derive(Serialize)]
pub struct LoadResult {
    pub payments: u64,
    pub per_second: u64,
    pub p99_us: u64,
    pub cpu_us: f64,
    pub stages_us: BTreeMap<String, f64>,
    pub store_reads: Option<f64>,
    pub log_bytes: u64,
}

/// The results at one size. Memory is resident and anonymous.
#[derive(Serialize)]
pub struct Step {
    pub accounts: u64,
    pub payments_total: u64,
    pub plain: LoadResult,
    pub orders: Option<LoadResult>,
    /// After the loads.
    pub memory_bytes: u64,
    /// During the creation of the accounts and the loads.
    pub peak_memory_bytes: u64,
    pub memory_after_start_bytes: u64,
    /// All resident memory after the loads, including mapped files.
    pub rss_bytes: u64,
    pub state_store_bytes: Option<u64>,
    /// The whole data directory.
    pub disk_bytes: u64,
    pub stop_ms: u64,
    pub start_ms: u64,
}

/// Returns `total` divided by `count`, with two decimals.
#[allow(clippy::float_arithmetic, reason = "a statistic, not money")]
pub fn average(total: u64, count: u64) -> f64 {
    format::ratio_of(100 * total, count) as f64 / 100.0
}

impl LoadResult {
    fn print(&self, name: &str) {
        let reads = self.store_reads.map(|reads| format!(", {reads} store reads"));
        say!(
            "    {name:<9}{}/s, p99 {} ms; each {} µs of CPU{}, {} bytes of log",
            grouped(self.per_second),
            grouped(self.p99_us / 1_000),
            self.cpu_us,
            reads.unwrap_or_default(),
            grouped(self.log_bytes)
        );
    }
}

impl Step {
    /// Prints the results as text.
    pub fn print(&self) {
        let [accounts, payments] = [self.accounts, self.payments_total].map(grouped);
        say!();
        say!("  {} accounts, {} payments so far", bold(&accounts), bold(&payments));
        self.plain.print("payments");
        self.orders.iter().for_each(|orders| orders.print("orders"));
        say!(
            "    memory   {}, at most {}, {} after a restart",
            bytes(self.memory_bytes),
            bytes(self.peak_memory_bytes),
            bytes(self.memory_after_start_bytes)
        );
        let store = self.state_store_bytes.map(|it| format!(", of which {} state", bytes(it)));
        say!("    disk     {}{}", bytes(self.disk_bytes), store.unwrap_or_default());
        say!("    restart  stop {} ms, start {} ms", grouped(self.stop_ms), grouped(self.start_ms));
    }
}

/// Renders the rates, the memory and the start time against the size of the ledger.
pub fn chart(steps: &[Step]) -> String {
    let of = |value: fn(&Step) -> Option<u64>| steps.iter().filter_map(value).collect::<Vec<_>>();
    let mut series = vec![
        ("plain payments per second", of(|it| Some(it.plain.per_second))),
        (
            "payments with an external id and an idempotency key, per second",
            of(|it| Some(it.orders.as_ref()?.per_second)),
        ),
        ("peak memory, MiB", of(|it| Some(it.peak_memory_bytes >> 20))),
        ("start time, ms", of(|it| Some(it.start_ms))),
    ];
    series.retain(|(_, values)| !values.is_empty());
    let label = |step: &Step| {
        [(step.accounts, "accounts"), (step.payments_total, "payments")]
            .map(|(count, noun)| format!("{} {noun}", grouped(count)))
    };
    svg::steps("a growing ledger", &steps.iter().map(label).collect::<Vec<_>>(), &series)
}
