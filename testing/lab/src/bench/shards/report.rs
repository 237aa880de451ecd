//! The results of `kanjo bench shards`, as tables and JSON.

use super::usage::{Resource, Usage};
use super::{ShardsArgs, WORKLOADS};
use crate::bench::apps::payments::PaymentKind;
use kanjo::context::Context;
use kanjo::error::CliResult;
use kanjo::load::Outcome;
use kanjo::output::format::{bytes, per_second};
use kanjo::output::text::{Align, Table, bold, green, grouped};
use kanjo::say;
use serde::Serialize;
use serde_json::json;
use std::collections::BTreeMap;
use std::time::Duration;

/// Percentage of the offered rate below which a cluster has not kept up.
const KEPT_UP_PERCENT: u64 = 95;

/// One workload on one cluster.
#[derive(Serialize)]
pub struct Measurement {
    payments: u64,
    /// The achieved rate, which is at most the offered one.
    per_second: u64,
    kept_up: bool,
    p99_us: u64,
    /// The highest and the median value of each resource, whichever node has it.
    busiest: Usage,
    median: Usage,
    members: Vec<Usage>,
}

/// Returns the value at `rank`, counted from the highest, of each resource.
fn ranked(members: &[Usage], rank: usize) -> Usage {
    let value = |resource: &Resource| {
        let mut values: Vec<_> = members.iter().filter_map(|it| it.get(resource)).collect();
        values.sort_unstable();
        Some((*resource, *values.into_iter().nth_back(rank)?))
    };
    members.iter().take(1).flat_map(Usage::keys).filter_map(value).collect()
}

impl Measurement {
    /// Summarises a load and the usage of all members.
    pub fn new(args: &ShardsArgs, outcome: &Outcome, members: Vec<Usage>) -> Self {
        // The last request is due before the end of the workload.
        let elapsed = outcome.elapsed.max(Duration::from_secs(args.seconds));
        let per_second = per_second(outcome.payments, elapsed);
        Self {
            payments: outcome.payments,
            per_second,
            kept_up: per_second * 100 >= args.rate * KEPT_UP_PERCENT,
            p99_us: outcome.latency_at(0.99),
            busiest: ranked(&members, 0),
            median: ranked(&members, members.len() / 2),
            members,
        }
    }
}

/// Sharded usage as a percentage of that with full replication, unless the latter is zero.
type Percentages = BTreeMap<Resource, Option<u64>>;

fn percentages(sharded: &Usage, full: &Usage) -> Percentages {
    let pairs = sharded.iter().zip(full.values());
    pairs.map(|((it, part), whole)| (*it, (100 * part + whole / 2).checked_div(*whole))).collect()
}

/// One workload on two clusters of the same size.
#[derive(Serialize)]
pub struct Comparison {
    nodes: usize,
    workload: PaymentKind,
    full: Measurement,
    sharded: Measurement,
    busiest_percent: Percentages,
    median_percent: Percentages,
}

impl Comparison {
    /// Computes the ratios.
    pub fn new(
        nodes: usize,
        workload: PaymentKind,
        full: Measurement,
        sharded: Measurement,
    ) -> Self {
        let busiest_percent = percentages(&sharded.busiest, &full.busiest);
        let median_percent = percentages(&sharded.median, &full.median);
        Self { nodes, workload, full, sharded, busiest_percent, median_percent }
    }

    fn add_rows(&self, table: &mut Table, copies: u16) {
        let cell = |(resource, value): (&Resource, &u64)| match resource {
            Resource::CpuNsPerPayment => format!("{}.{} µs", value / 1_000, value % 1_000 / 100),
            Resource::MemoryBytes | Resource::MemoryGrowthBytes => bytes(*value),
            _ => format!("{} B", grouped(*value)),
        };
        let percent = |it: &Option<u64>| it.map_or("-".to_owned(), |it| format!("{it} %"));
        let Self { nodes, full, sharded, .. } = self;
        for (node, usages, ratios) in [
            ("busiest", [&full.busiest, &sharded.busiest], &self.busiest_percent),
            ("median", [&full.median, &sharded.median], &self.median_percent),
        ] {
            let head = |copies: String| [format!("{node} of {nodes}"), copies].into_iter();
            let clusters = [("all".to_owned(), full), (copies.to_string(), sharded)];
            for ((copies, it), usage) in clusters.into_iter().zip(usages) {
                let load = [format!("{} ms", grouped(it.p99_us / 1_000)), grouped(it.per_second)];
                table.row(head(copies).chain(usage.iter().map(cell)).chain(load));
            }
            table.row(head("ratio".to_owned()).chain(ratios.values().map(percent)));
        }
    }
}

/// Prints the results. The benchmark fails before this if a sum is wrong.
pub fn show(ctx: &Context, args: &ShardsArgs, comparisons: &[Comparison]) -> CliResult {
    let ShardsArgs { copies, accounts, rate, request_size, seconds, .. } = *args;
    let json = json!({
        "copies": copies, "accounts": accounts, "rate": rate, "request_size": request_size,
        "seconds": seconds, "sum_ok": true, "results": comparisons,
    });
    ctx.output(&json, || {
        let (accounts, rate) = (grouped(accounts as u64), grouped(rate));
        say!("\n{accounts} accounts, {rate} payments per second, {request_size} per request.");
        say!("CPU, network, log and disk are per payment. Growth is memory above an empty node's.");
        for workload in WORKLOADS {
            let title = match workload {
                PaymentKind::Plain => "Plain payments",
                PaymentKind::HotWallet => "Payments to one hot wallet",
                PaymentKind::Fee => "Payments with a fee",
            };
            say!("\n{}", bold(title));
            let titles = "node copies CPU memory growth network log disk p99 rate".split(' ');
            let columns: Vec<_> = titles.map(|title| (title, Align::Right)).collect();
            let mut table = Table::new(&columns).indented(2);
            let rows = comparisons.iter().filter(|it| it.workload == workload);
            rows.for_each(|it| it.add_rows(&mut table, copies));
            table.print();
        }
        if !comparisons.iter().all(|it| it.full.kept_up && it.sharded.kept_up) {
            say!("\nA cluster fell behind the rate, which distorts its ratios: lower --rate.");
        }
        say!("\n{} The balances and the supply are exact on every cluster.", green("✓"));
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_resource_is_ranked_and_compared_by_itself() {
        let usage = |(cpu, memory)| {
            Usage::from([(Resource::CpuNsPerPayment, cpu), (Resource::MemoryBytes, memory)])
        };
        let members = [(9, 1), (2, 7), (4, 3)].map(usage);
        assert_eq!([0, 1].map(|rank| ranked(&members, rank)), [(9, 7), (4, 3)].map(usage));
        assert!(percentages(&usage((2, 5)), &usage((3, 0))).into_values().eq([Some(67), None]));
    }
}
