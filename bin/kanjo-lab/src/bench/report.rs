//! Results of the single-node benchmark, as text and as JSON.

use super::accounts::WorkloadConfig;
use super::metrics::MetricsSample;
use kanjo_cli_devnet::load::Outcome;
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::{ALREADY_REPORTED, CliError, CliResult};
use kanjo_cli_kit::output::text::{bold, dim, green, grouped, red};
use kanjo_cli_kit::output::{format, print_json};
use kanjo_cli_kit::say;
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

    /// Prints the results. Fails if a payment failed or the total is wrong.
    pub fn show(
        &self,
        ctx: &Context,
        shape: &WorkloadConfig,
        connections: usize,
        data: Option<&Path>,
    ) -> CliResult {
        let sum_ok = self.received == shape.sum();
        let all_paid = self.outcome.failed == 0 && self.outcome.payments == shape.total_payments();
        if ctx.json {
            print_json(&self.to_json(shape, connections, sum_ok));
        } else {
            self.print(shape, connections, sum_ok, data);
        }
        if sum_ok && all_paid {
            return Ok(());
        }
        let why = self.outcome.first_failure.clone().unwrap_or_default();
        let message = format!(
            "{} of {} payments succeeded; received {}, expected {}; {why}",
            grouped(self.outcome.payments),
            grouped(shape.total_payments()),
            grouped(self.received),
            grouped(shape.sum())
        );
        Err(CliError::new(if ctx.json { ALREADY_REPORTED } else { "bench" }, message))
    }

    fn to_json(&self, shape: &WorkloadConfig, connections: usize, sum_ok: bool) -> Value {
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
            "sum_ok": sum_ok,
            "setup": {
                "seconds": format::seconds(self.setup),
                "accounts_per_second": format::per_second(shape.accounts, self.setup),
                "payments_signed_before": true,
                "payments_from_file": self.reused,
            },
            "stop_seconds": format::seconds(self.stop),
        })
    }

    fn print(&self, shape: &WorkloadConfig, connections: usize, sum_ok: bool, data: Option<&Path>) {
        let outcome = &self.outcome;
        let rate = grouped(format::per_second(outcome.payments, outcome.elapsed));
        say!();
        say!("  {}", bold(&format!("{rate} payments per second")));
        say!();
        let signed = match shape.batch_size {
            None => "each signed by its own account".to_owned(),
            Some(legs) => format!(
                "in batches of {}, one signature each, all accounts owned by the operator",
                grouped(legs)
            ),
        };
        print_field("payments", &format!("{}, {signed}", grouped(outcome.payments)));
        let times = match shape.times {
            1 => String::new(),
            times => format!(", {times} times over"),
        };
        print_field("accounts", &format!("{} with balances 1 … N{times}", grouped(shape.accounts)));
        let load = format!(
            "{connections} connections, about {} payments per request, {} s",
            grouped(shape.payments_per_request.max(shape.batch_size.unwrap_or(0))),
            format::seconds(outcome.elapsed)
        );
        print_field("load", &load);
        let ms = |quantile| format::us_to_ms(outcome.latency_at(quantile));
        print_field(
            "latency",
            &format!("p50 {} ms, p99 {} ms, from send to finality", ms(0.50), ms(0.99)),
        );
        let cpu: Vec<String> =
            self.cpu_us().iter().map(|(stage, us)| format!("{stage} {us}")).collect();
        print_field("node CPU", &format!("µs per payment: {}", cpu.join(", ")));
        let load_cpu = format::us_per_item(self.load_cpu, outcome.payments);
        print_field("load CPU", &format!("{load_cpu} µs per payment, on the same cores"));
        print_field("log", &format!("{} bytes per payment", grouped(self.bytes_per_payment())));
        print_field("memory", &format!("{} resident", format::bytes(self.after.rss_bytes)));
        let signing = if self.reused { "load payments from the file" } else { "sign payments" };
        let setup = format!(
            "{} s to create accounts and {signing} (not timed)",
            format::seconds(self.setup)
        );
        print_field("setup", &setup);
        let sum = format!("{} received, {}", grouped(self.received), shape.sum_equation());
        print_field("sum", &format!("{} {sum}", if sum_ok { green("✓") } else { red("✗") }));
        if let Some(data) = data {
            print_field("data", &format!("{} (check it with: kanjo verify)", data.display()));
        }
        say!();
    }
}

fn print_field(title: &str, text: &str) {
    say!("  {} {text}", dim(&format!("{title:<10}")));
}
