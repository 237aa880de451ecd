//! Results of the cluster benchmark, as text and as JSON.

use super::accounts::WorkloadConfig;
use super::members::CpuUsage;
use kanjo_api::cluster::TableRoots;
use kanjo_cli_devnet::load::Outcome;
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::{ALREADY_REPORTED, CliError, CliResult};
use kanjo_cli_kit::output::text::{bold, dim, green, grouped, red};
use kanjo_cli_kit::output::{format, print_json};
use kanjo_cli_kit::say;
use serde_json::{Value, json};
use std::time::Duration;

/// Results of one phase.
pub struct PhaseResults {
    /// Human-readable name of the phase.
    pub title: String,
    /// Offered load in payments per second, or `None` for a closed loop.
    pub rate: Option<u64>,
    /// Counts and latencies from the load generator.
    pub phase: Outcome,
    /// CPU time per member.
    pub cpu: Vec<CpuUsage>,
    /// CPU seconds used by the load generator (this process).
    pub load_cpu: f64,
    /// Energy used by the whole machine, if RAPL is readable.
    pub microjoules: Option<u64>,
}

/// Results of a cluster benchmark.
pub struct ClusterResults {
    /// Number of executors.
    pub nodes: usize,
    /// Number of witnesses.
    pub witnesses: usize,
    /// Whether all payments were sent to one node.
    pub all_to_one: bool,
    /// Names of the members.
    pub names: Vec<String>,
    /// Name of the leader at the end of the run.
    pub leader: String,
    /// Time taken to create accounts and sign payments.
    pub setup: Duration,
    /// The phases, in the order they ran.
    pub phases: Vec<PhaseResults>,
    /// Total balance of the receivers, as reported by each executor.
    pub received: Vec<u128>,
    /// Roots of all tables, identical on all executors.
    pub tables: TableRoots,
}

impl PhaseResults {
    fn sum(&self, part: impl Fn(&CpuUsage) -> f64) -> f64 {
        self.cpu.iter().map(part).sum()
    }

    /// Returns CPU microseconds per payment, summed over all members.
    fn us(&self, part: impl Fn(&CpuUsage) -> f64) -> f64 {
        format::us_per_item(self.sum(part), self.phase.payments)
    }

    /// Returns total CPU microseconds per payment, which equals CPU seconds per million payments.
    fn total_us(&self) -> f64 {
        self.us(|used| format::sum(used.node, used.sentinel))
    }

    fn ms(&self, quantile: f64) -> f64 {
        format::us_to_ms(self.phase.latency_at(quantile))
    }

    fn to_json(&self, names: &[String]) -> Value {
        let phase = &self.phase;
        let payments = phase.payments;
        let us = |seconds| format::us_per_item(seconds, payments);
        let member = |(name, used): (&String, &CpuUsage)| {
            json!({ "name": name, "node": us(used.node), "node_certificates": us(used.certificate),
                "sentinel": us(used.sentinel) })
        };
        let total = self.sum(|used| format::sum(used.node, used.sentinel));
        let certificates = self.sum(|used| used.certificate);
        let sentinels = self.sum(|used| used.sentinel);
        json!({
            "phase": self.title,
            "rate": self.rate,
            "payments": payments,
            "failed": phase.failed,
            "first_failure": phase.first_failure,
            "seconds": format::seconds(phase.elapsed),
            "payments_per_second": format::per_second(payments, phase.elapsed),
            "finality_ms": { "p50": self.ms(0.50), "p99": self.ms(0.99) },
            "cpu_us_per_payment": {
                "members": names.iter().zip(&self.cpu).map(member).collect::<Vec<_>>(),
                "all": self.total_us(),
                "load_process": us(self.load_cpu),
            },
            "share_percent": {
                "certificates": format::percent(certificates, total),
                "sentinels": format::percent(sentinels, total),
            },
            "cpu_seconds_per_million_payments": self.total_us(),
            "joules_per_million_payments": self.microjoules
                .map(|energy| format::ratio_of(energy, payments)),
        })
    }
}

impl ClusterResults {
    /// Prints the results. Fails if a payment failed or a total is wrong.
    pub fn show(&self, ctx: &Context, shape: &WorkloadConfig) -> CliResult {
        let sum_ok = self.received.iter().all(|received| *received == shape.sum());
        let payments: u64 = self.phases.iter().map(|phase| phase.phase.payments).sum();
        if ctx.json {
            print_json(&self.to_json(shape, sum_ok));
        } else {
            self.print(shape, sum_ok);
        }
        if sum_ok && payments == shape.total_payments() {
            return Ok(());
        }
        let failures = self.phases.iter().find_map(|phase| phase.phase.first_failure.clone());
        let message = format!(
            "only {} of {} payments succeeded; {}",
            grouped(payments),
            grouped(shape.total_payments()),
            failures.unwrap_or_default()
        );
        Err(CliError::new(if ctx.json { ALREADY_REPORTED } else { "bench" }, message))
    }

    fn to_json(&self, shape: &WorkloadConfig, sum_ok: bool) -> Value {
        let received: Vec<String> = self.received.iter().map(ToString::to_string).collect();
        json!({
            "nodes": self.nodes,
            "witnesses": self.witnesses,
            "load": if self.all_to_one { "all to one node" } else { "spread over all nodes" },
            "leader": self.leader,
            "accounts": shape.accounts,
            "times": shape.times,
            "batch": shape.batch_size,
            "setup_seconds": format::seconds(self.setup),
            "phases": self.phases.iter().map(|p| p.to_json(&self.names)).collect::<Vec<_>>(),
            "received": received,
            "expected": shape.sum().to_string(),
            "sum_ok": sum_ok,
            "tables_identical": true,
            "height": self.tables.height,
            "state_root": self.tables.state_root,
            "energy": if self.phases.iter().any(|phase| phase.microjoules.is_some()) {
                "RAPL, whole machine, including the load generator"
            } else {
                "not readable on this machine: CPU seconds only"
            },
        })
    }

    fn print(&self, shape: &WorkloadConfig, sum_ok: bool) {
        let witnesses = match self.witnesses {
            0 => String::new(),
            count => format!(", {count} witnesses"),
        };
        let load = if self.all_to_one { "all to one node" } else { "spread over all nodes" };
        say!();
        say!("  {}", bold(&format!("{} nodes{witnesses}, {load}", self.nodes)));
        if let Some(legs) = shape.batch_size {
            let legs = grouped(legs);
            say!("  batches of {legs}, one signature each, all accounts owned by the operator");
        }
        say!();
        say!(
            "  {}",
            dim("sent          payments/s   p50 ms   p99 ms   CPU µs   certif.  sentinels")
        );
        for one in &self.phases {
            let rate = grouped(format::per_second(one.phase.payments, one.phase.elapsed));
            say!(
                "  {:<13} {:>10} {:>8} {:>8} {:>8} {:>9} {:>10}",
                one.title,
                rate,
                one.ms(0.50),
                one.ms(0.99),
                one.total_us(),
                one.us(|used| used.certificate),
                one.us(|used| used.sentinel)
            );
        }
        say!();
        say!(
            "  {}",
            dim("latency: scheduled send time to finality; CPU: per payment, all nodes and \
                    sentinels,")
        );
        say!(
            "  {}",
            dim("with the shares of votes and certificates, and of sentinels (proof of integrity)")
        );
        say!();
        if let Some(last) = self.phases.last() {
            self.print_members(last);
        }
        let sum = format!(
            "{} received according to every node, {}",
            grouped(self.received.first().copied().unwrap_or_default()),
            shape.sum_equation()
        );
        print_field("sum", &format!("{} {sum}", if sum_ok { green("✓") } else { red("✗") }));
        let (height, root) = (grouped(self.tables.height), self.tables.state_root);
        print_field("tables", &format!("{} identical at height {height}: {root}", green("✓")));
        print_field(
            "setup",
            &format!("{} s to create accounts and sign payments", format::seconds(self.setup)),
        );
        say!();
    }

    fn print_members(&self, last: &PhaseResults) {
        let payments = last.phase.payments;
        let us = |seconds| format::us_per_item(seconds, payments);
        for (name, used) in self.names.iter().zip(&last.cpu) {
            let leads = if *name == self.leader { " (leader)" } else { "" };
            let text = format!(
                "{} µs per payment at maximum load, sentinel {}{leads}",
                us(used.node),
                us(used.sentinel)
            );
            print_field(name, &text);
        }
        print_field("load", &format!("{} µs per payment, on the same cores", us(last.load_cpu)));
        print_field(
            "energy",
            &match last.microjoules {
                Some(energy) => format!(
                    "{} CPU seconds, {} J per million payments (whole machine, including \
                        the load generator)",
                    last.total_us(),
                    format::ratio_of(energy, payments)
                ),
                None => format!(
                    "{} CPU seconds per million payments; energy counters are not readable",
                    last.total_us()
                ),
            },
        );
    }
}

fn print_field(title: &str, text: &str) {
    say!("  {} {text}", dim(&format!("{title:<10}")));
}
