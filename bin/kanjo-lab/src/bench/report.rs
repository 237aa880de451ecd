//! Results of the single-node benchmark, as text and as JSON.

use super::accounts::WorkloadConfig;
use super::metrics::MetricsSample;
use crate::report::Section;
use kanjo_cli_devnet::load::Outcome;
use kanjo_cli_kit::output::format;
use kanjo_cli_kit::output::text::grouped;
use serde_json::{Map, Value, json};
use std::path::Path;
use std::time::Duration;

/// Results of a single-node benchmark.
pub struct NodeResults {
    /// Time taken to create accounts and sign payments.
    pub setup: Duration,
    /// Whether the signed payments were reused from an earlier run.
    pub reused: bool,
    /// Counts and latencies from the load generator.
    pub outcome: Outcome,
    /// CPU seconds used by the load generator (this process).
    pub load_cpu: f64,
    /// The node's metrics before the run.
    pub before: MetricsSample,
    /// The node's metrics after the run.
    pub after: MetricsSample,
    /// Total balance of the receivers.
    pub received: u128,
    /// Time the node took to shut down.
    pub stop: Duration,
}

impl NodeResults {
    fn cpu_us(&self) -> Vec<(String, f64)> {
        let payments = self.outcome.payments;
        let mut list: Vec<(String, f64)> = self
            .after
            .stages_since(&self.before)
            .into_iter()
            .map(|(stage, seconds)| (stage, format::us_per_item(seconds, payments)))
            .collect();
        let total = format::increase(self.before.cpu, self.after.cpu);
        list.push(("total".to_owned(), format::us_per_item(total, payments)));
        list
    }

    fn bytes_per_payment(&self) -> u64 {
        let bytes = format::increase(self.before.log_bytes, self.after.log_bytes);
        format::ratio(bytes, self.outcome.payments)
    }

    /// Returns the results as JSON.
    pub fn to_json(&self, shape: &WorkloadConfig, connections: usize) -> Value {
        let outcome = &self.outcome;
        let cpu: Map<String, Value> =
            self.cpu_us().into_iter().map(|(stage, us)| (stage, json!(us))).collect();
        let blocks = format::increase(self.before.blocks, self.after.blocks);
        json!({
            "accounts": shape.accounts,
            "times": shape.times,
            "payments": outcome.payments,
            "failed": outcome.failed,
            "batch": shape.batch_size,
            "signatures": if shape.batch_size.is_some() { "one for each batch, by the operator" }
                else { "one for each payment, by its account's key" },
            "connections": connections,
            "payments_per_request": shape.payments_per_request.max(shape.batch_size.unwrap_or(0)),
            "receivers": shape.receivers,
            "seconds": format::seconds(outcome.elapsed),
            "payments_per_second": format::per_second(outcome.payments, outcome.elapsed),
            "latency_ms": {
                "p50": format::us_to_ms(outcome.latency_at(0.50)),
                "p99": format::us_to_ms(outcome.latency_at(0.99)),
            },
            "cpu_us_per_payment": cpu,
            "load_process_cpu_us_per_payment": format::us_per_item(self.load_cpu, outcome.payments),
            "bytes_per_payment": self.bytes_per_payment(),
            "blocks": blocks as u64,
            "rss_bytes": self.after.rss_bytes,
            "received": self.received.to_string(),
            "expected": shape.sum().to_string(),
            "sum_ok": self.received == shape.sum(),
            "setup": {
                "seconds": format::seconds(self.setup),
                "accounts_per_second": format::per_second(shape.accounts, self.setup),
                "payments_signed_before": true,
                "payments_from_file": self.reused,
            },
            "stop_seconds": format::seconds(self.stop),
        })
    }

    /// Returns the measurements and the checks. `data` is the node's directory, if it is kept.
    pub fn summary(
        &self,
        shape: &WorkloadConfig,
        connections: usize,
        data: Option<&Path>,
    ) -> Section {
        let outcome = &self.outcome;
        let rate = grouped(format::per_second(outcome.payments, outcome.elapsed));
        let load = format!(
            "{connections} connections, about {} payments per request, {} s",
            grouped(shape.payments_per_request.max(shape.batch_size.unwrap_or(0))),
            format::seconds(outcome.elapsed)
        );
        let p50 = format::us_to_ms(outcome.latency_at(0.50));
        let p99 = format::us_to_ms(outcome.latency_at(0.99));
        let cpu: Vec<String> =
            self.cpu_us().iter().map(|(stage, us)| format!("{stage} {us}")).collect();
        let load_cpu = format::us_per_item(self.load_cpu, outcome.payments);
        let setup = format::seconds(self.setup);
        let signing = if self.reused { "load payments from the file" } else { "sign payments" };
        let mut summary = workload_section(format!("{rate} payments per second"), shape)
            .fact("load", load)
            .fact("latency", format!("p50 {p50} ms, p99 {p99} ms, from send to finality"))
            .fact("node CPU", format!("µs per payment: {}", cpu.join(", ")))
            .fact("load CPU", format!("{load_cpu} µs per payment, on the same cores"))
            .fact("log", format!("{} bytes per payment", grouped(self.bytes_per_payment())))
            .fact("memory", format!("{} resident", format::bytes(self.after.rss_bytes)))
            .fact("setup", format!("{setup} s to create accounts and {signing} (not timed)"));
        if let Some(data) = data {
            let data = format!("{} (check it with: kanjo verify)", data.display());
            summary = summary.fact("data", data);
        }
        with_checks(summary, shape, &[outcome], &[self.received])
    }
}

/// Starts a section with the facts of the e-money workload.
pub fn workload_section(title: String, shape: &WorkloadConfig) -> Section {
    let signed = match shape.batch_size {
        None => "each signed by its own account".to_owned(),
        Some(legs) => format!(
            "in batches of {}, one signature each, all accounts owned by the operator",
            grouped(legs)
        ),
    };
    let times = match shape.times {
        1 => String::new(),
        times => format!(", {times} times over"),
    };
    Section::new(title)
        .fact("payments", format!("{}, {signed}", grouped(shape.total_payments())))
        .fact("accounts", format!("{} with balances 1 … N{times}", grouped(shape.accounts)))
}

/// Adds the checks that all payments of `outcomes` succeeded, and that the total that each node
/// reports as `received` is exact.
pub fn with_checks(
    section: Section,
    shape: &WorkloadConfig,
    outcomes: &[&Outcome],
    received: &[u128],
) -> Section {
    let paid: u64 = outcomes.iter().map(|it| it.payments).sum();
    let total = shape.total_payments();
    let all_paid = paid == total && outcomes.iter().all(|it| it.failed == 0);
    let totals: Vec<String> = received.iter().copied().map(grouped).collect();
    let sum = format!("received {}; expected {}", totals.join(" and "), shape.sum_equation());
    section
        .check(all_paid, format!("{} of {} payments succeeded", grouped(paid), grouped(total)))
        .list(outcomes.iter().find_map(|it| it.first_failure.clone()))
        .check(received.iter().all(|it| *it == shape.sum()), sum)
}
