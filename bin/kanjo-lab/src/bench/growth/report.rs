//! The report of `kanjo bench growth`, as text, JSON and a chart.

use crate::bench::metrics::LoadResult;
use crate::report::chart::{self, Panel};
use crate::report::{Section, optional};
use kanjo_cli_kit::output::format::bytes;
use kanjo_cli_kit::output::text::grouped;
use serde::Serialize;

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

impl Step {
    /// Returns the measurements at this size.
    pub fn summary(&self) -> Section {
        let accounts = grouped(self.accounts);
        let payments = grouped(self.payments_total);
        let stop = grouped(self.stop_ms);
        let start = grouped(self.start_ms);
        let memory = bytes(self.memory_bytes);
        let peak = bytes(self.peak_memory_bytes);
        let restarted = bytes(self.memory_after_start_bytes);
        let store = self.state_store_bytes.map(|it| format!(", of which {} state", bytes(it)));
        Section::new(format!("{accounts} accounts, {payments} payments so far"))
            .fact("payments", self.plain.text())
            .fact("orders", optional(self.orders.as_ref().map(LoadResult::text)))
            .fact("memory", format!("{memory}, at most {peak}, {restarted} after a restart"))
            .fact("disk", bytes(self.disk_bytes) + &store.unwrap_or_default())
            .fact("restart", format!("stop {stop} ms, start {start} ms"))
    }
}

/// Renders the rates, the memory and the start time against the size of the ledger.
pub fn chart(steps: &[Step]) -> String {
    let panel = |title: &str, value: fn(&Step) -> Option<u64>| {
        let values: Vec<u64> = steps.iter().map(value).collect::<Option<_>>()?;
        Some(Panel::new(title, values))
    };
    let panels = [
        panel("plain payments per second", |it| Some(it.plain.per_second)),
        panel("payments with an external id and an idempotency key, per second", |it| {
            Some(it.orders.as_ref()?.per_second)
        }),
        panel("peak memory, MiB", |it| Some(it.peak_memory_bytes >> 20)),
        panel("start time, ms", |it| Some(it.start_ms)),
    ];
    let panels: Vec<Panel> = panels.into_iter().flatten().collect();
    let label = |step: &Step| {
        [(step.accounts, "accounts"), (step.payments_total, "payments")]
            .map(|(count, noun)| format!("{} {noun}", grouped(count)))
    };
    chart::over_steps("a growing ledger", &panels, &steps.iter().map(label).collect::<Vec<_>>())
}
