//! Results of the cluster benchmark, as text and as JSON.

use super::accounts::WorkloadConfig;
use super::members::CpuUsage;
use super::report::{with_checks, workload_section};
use crate::report::{Section, Table};
use kanjo_api::cluster::TableRoots;
use kanjo_cli_devnet::load::Outcome;
use kanjo_cli_kit::output::format;
use kanjo_cli_kit::output::text::grouped;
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
    fn load(&self) -> &'static str {
        if self.all_to_one { "all to one node" } else { "spread over all nodes" }
    }

    /// Returns the results as JSON.
    pub fn to_json(&self, shape: &WorkloadConfig) -> Value {
        let received: Vec<String> = self.received.iter().map(ToString::to_string).collect();
        json!({
            "nodes": self.nodes,
            "witnesses": self.witnesses,
            "load": self.load(),
            "leader": self.leader,
            "accounts": shape.accounts,
            "times": shape.times,
            "batch": shape.batch_size,
            "setup_seconds": format::seconds(self.setup),
            "phases": self.phases.iter().map(|p| p.to_json(&self.names)).collect::<Vec<_>>(),
            "received": received,
            "expected": shape.sum().to_string(),
            "sum_ok": self.received.iter().all(|received| *received == shape.sum()),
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

    /// Returns the measurements and the checks.
    pub fn summary(&self, shape: &WorkloadConfig) -> Section {
        let title = format!("{} nodes, {} witnesses, {}", self.nodes, self.witnesses, self.load());
        let setup = format::seconds(self.setup);
        let phases = Table::new(&self.phases)
            .text("sent", |it| &it.title)
            .count("payments/s", |it| format::per_second(it.phase.payments, it.phase.elapsed))
            .number("p50 ms", |it| it.ms(0.50))
            .number("p99 ms", |it| it.ms(0.99))
            .number("CPU µs", PhaseResults::total_us)
            .number("certificates", |it| it.us(|used| used.certificate))
            .number("sentinels", |it| it.us(|used| used.sentinel));
        let mut summary = workload_section(title, shape)
            .fact("setup", format!("{setup} s to create accounts and sign payments"))
            .table(phases)
            .paragraph(
                "latency: scheduled send time to finality; CPU: per payment, all nodes and\n\
                 sentinels, with the shares of votes and certificates, and of sentinels",
            );
        if let Some(last) = self.phases.last() {
            summary = self.with_costs(summary, last);
        }
        let outcomes: Vec<&Outcome> = self.phases.iter().map(|it| &it.phase).collect();
        let TableRoots { height, state_root, .. } = self.tables;
        // If the nodes' tables differ, the benchmark fails before it has a result.
        with_checks(summary, shape, &outcomes, &self.received)
            .check(true, format!("tables identical at height {}: {state_root}", grouped(height)))
    }

    /// Adds the CPU time of each process, and the energy, in the `last` phase.
    fn with_costs(&self, mut section: Section, last: &PhaseResults) -> Section {
        let payments = last.phase.payments;
        let us = |seconds| format::us_per_item(seconds, payments);
        for (name, used) in self.names.iter().zip(&last.cpu) {
            let leads = if *name == self.leader { " (leader)" } else { "" };
            let node = us(used.node);
            let sentinel = us(used.sentinel);
            let cost = format!("{node} µs per payment at maximum load, sentinel {sentinel}{leads}");
            section = section.fact(name, cost);
        }
        let energy = match last.microjoules.map(|energy| format::ratio_of(energy, payments)) {
            Some(joules) => format!("{joules} J (whole machine, including the load generator)"),
            None => "energy counters are not readable".to_owned(),
        };
        let cpu = last.total_us();
        section
            .fact("load", format!("{} µs per payment, on the same cores", us(last.load_cpu)))
            .fact("energy", format!("per million payments: {cpu} CPU seconds; {energy}"))
    }
}
