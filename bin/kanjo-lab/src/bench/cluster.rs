//! `kanjo bench emoney --nodes N`: the e-money benchmark on a cluster, at several request rates.
//!
//! ```text
//!  this process                              node 1 ◀─▶ node 2 ◀─▶ node 3   each with a sentinel
//!  1 create accounts, sign payments ───────▶ creates, issues
//!  2 one payment at a time ────────────────▶ unloaded time to finality
//!  3 fixed rates, spread over all nodes ───▶ time to finality, CPU per process
//!  4 the rest in a closed loop ────────────▶ maximum throughput
//!    (with --batch, this is the only phase)
//!  5 check received totals on every node; compare table roots across nodes
//! ```

use super::accounts::{self, WorkloadConfig};
use super::cluster_report::{ClusterResults, PhaseResults};
use super::energy::EnergyReading;
use super::members::{CpuUsage, TestCluster};
use super::paced::PaymentQueue;
use super::prepare::{self, PreparedPayments};
use super::{EmoneyArgs, finish, node};
use kanjo_cli_devnet::load::{self, LoadOptions, Pace, Source};
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_client::Client;
use std::path::Path;

/// Number of payments sent one at a time to measure unloaded latency.
const IDLE_PAYMENTS: u64 = 200;
/// Duration of each fixed-rate phase, in seconds.
const PHASE_SECONDS: u64 = 5;
/// Requests per second in a fixed-rate phase. Payments due in the same interval share a request.
const REQUESTS_PER_SECOND: u64 = 200;
/// Connections in a fixed-rate phase: enough that no request waits for a free one.
const PACED_CONNECTIONS: usize = 64;
/// Default rates, in payments per second.
const DEFAULT_RATES: [u64; 3] = [1_000, 5_000, 10_000];

/// A benchmark run on a cluster, with the results of its phases so far.
struct ClusterRun<'a> {
    members: &'a TestCluster,
    clients: Vec<Client>,
    phases: Vec<PhaseResults>,
}

/// Returns the fixed rates to measure. Empty with `--batch`, which runs at maximum speed only.
fn rates(args: &EmoneyArgs, shape: &WorkloadConfig) -> CliResult<Vec<u64>> {
    if shape.batch_size.is_some() {
        let message = "--rate cannot be used with --batch: batches are sent at maximum speed";
        return if args.rates.is_empty() { Ok(Vec::new()) } else { Err(CliError::usage(message)) };
    }
    let rates = if args.rates.is_empty() { DEFAULT_RATES.to_vec() } else { args.rates.clone() };
    let paced = rates.iter().map(|rate| rate.saturating_mul(PHASE_SECONDS));
    let needed = paced.fold(IDLE_PAYMENTS, u64::saturating_add);
    if needed >= shape.total_payments() {
        return Err(CliError::usage(format!(
            "these rates need {needed} payments at {PHASE_SECONDS} seconds each, leaving \
                none for the maximum-throughput phase: increase --accounts"
        )));
    }
    Ok(rates)
}

/// Runs the benchmark on a cluster of `nodes` executors.
pub fn run(
    ctx: &Context,
    args: &EmoneyArgs,
    shape: &WorkloadConfig,
    dir: &Path,
    nodes: usize,
) -> CliResult {
    if args.file.is_some() || shape.payments != shape.accounts {
        return Err(CliError::usage("--nodes cannot be used with --file or --payments"));
    }
    let rates = rates(args, shape)?;
    let operator = accounts::operator()?;
    let plan = accounts::plan(&operator)?;
    let limits = node::load_limits();
    let sentinel = args.sentinel.as_ref();
    let (members, genesis) =
        TestCluster::start(plan, dir, nodes, args.witnesses, sentinel, limits)?;
    let bench = accounts::Workload::new(&genesis, operator, shape)?;
    let all = members.executors();
    let first =
        all.first().cloned().ok_or_else(|| CliError::usage("a cluster needs at least one node"))?;
    let PreparedPayments { requests, setup, .. } = prepare::run(ctx, &bench, &first, None)?;

    let clients = if args.all_to_one { vec![first] } else { all.clone() };
    let mut trial = ClusterRun { members: &members, clients, phases: Vec::new() };
    let connections = args.connections;
    if shape.batch_size.is_some() {
        trial.run_phase("batches", &*requests, connections, None)?;
    } else {
        let mut payments = PaymentQueue::new(requests);
        trial.run_phase("one at a time", payments.take(IDLE_PAYMENTS, 1)?.as_slice(), 1, None)?;
        for rate in rates {
            let pace = Pace { rate, each: rate.div_ceil(REQUESTS_PER_SECOND) };
            let requests = payments.take(rate.saturating_mul(PHASE_SECONDS), pace.each)?;
            let title = format!("{rate}/s");
            trial.run_phase(&title, requests.as_slice(), PACED_CONNECTIONS, Some(pace))?;
        }
        let requests = payments.take(u64::MAX, shape.payments_per_request)?;
        trial.run_phase("maximum", requests.as_slice(), connections, None)?;
    }

    let phases = trial.phases;
    // Compare first, because that waits until all nodes reach the same height.
    let tables = members.compare_table_roots()?;
    let mut received = Vec::new();
    for client in &all {
        received.push(prepare::received(&bench, client)?);
    }
    let names = members.names();
    let leader = members.leader()?;
    members.stop()?;
    let figures = ClusterResults {
        nodes,
        witnesses: args.witnesses,
        all_to_one: args.all_to_one,
        names,
        leader,
        setup,
        phases,
        received,
        tables,
    };
    finish(ctx, &figures.to_json(shape), &figures.summary(shape))
}

impl ClusterRun<'_> {
    fn run_phase(
        &mut self,
        title: &str,
        requests: &(impl Source + ?Sized),
        connections: usize,
        pace: Option<Pace>,
    ) -> CliResult {
        let rate = pace.as_ref().map(|pace| pace.rate);
        let before = self.members.cpu_usage()?;
        let energy = EnergyReading::read();
        let load = super::metrics::own_cpu();
        let sending = LoadOptions { clients: &self.clients, connections, pace };
        let phase = load::run(&sending, requests, &|_| {})?;
        let load = kanjo_cli_kit::output::format::increase(load, super::metrics::own_cpu());
        let after = self.members.cpu_usage()?;
        let energy = energy.zip(EnergyReading::read());
        let used = before.iter().zip(&after).map(|(before, after)| difference(before, after));
        self.phases.push(PhaseResults {
            title: title.to_owned(),
            rate,
            phase,
            cpu: used.collect(),
            load_cpu: load,
            microjoules: energy.map(|(before, after)| after.microjoules_since(&before)),
        });
        Ok(())
    }
}

fn difference(before: &CpuUsage, after: &CpuUsage) -> CpuUsage {
    let increase = kanjo_cli_kit::output::format::increase;
    CpuUsage {
        node: increase(before.node, after.node),
        certificate: increase(before.certificate, after.certificate),
        sentinel: increase(before.sentinel, after.sentinel),
    }
}
