//! `kanjo bench shards`: the cost of a payment to each node, sharded and fully replicated.
//!
//! The nodes share this machine's cores, so adding nodes cannot raise the throughput. The benchmark
//! therefore fixes the rate and measures resources. Each cluster runs all workloads in turn.

mod report;
mod usage;

use super::apps::payments::{PaymentKind, RandomPayments};
use super::{accounts, count, members, to};
use clap::Args;
use kanjo::ClusterPlan;
use kanjo::context::Context;
use kanjo::error::{CliError, CliResult};
use kanjo::launch::{Binaries, Cluster};
use kanjo::load::{self, LoadOptions, Pace, PreparedRequest};
use kanjo::output::text::note;
use kanjo_api::cluster::ShardsView;
use kanjo_client::{Client, Limits};
use report::{Comparison, Measurement};
use std::path::Path;
use std::time::Duration;
use usage::Counters;

/// The end of `--help`.
pub const HELP: &str = "Example:\n  kanjo bench shards\n  \
    kanjo bench shards --nodes 9 --copies 3 --accounts 1000000 --json\n\n\
    For each number of nodes, starts a fully replicated cluster and then a sharded one. Random\n\
    accounts pay at one fixed rate: each other, one hot wallet, and each other with a fee.\n\
    Afterwards the sums must be exact. It does not measure throughput. Needs ss, from iproute2.";

/// The workload with a fee comes last, because its token adds a balance to every account.
const WORKLOADS: [PaymentKind; 3] = [PaymentKind::Plain, PaymentKind::HotWallet, PaymentKind::Fee];
/// Connections to each node, each with one request in flight.
const CONNECTIONS_PER_NODE: usize = 4;
/// Timeout for a request, for the nodes to catch up, and for a member to stop.
const TIMEOUT: Duration = Duration::from_secs(300);

/// Options of `kanjo bench shards`.
#[derive(Debug, Args)]
pub struct ShardsArgs {
    /// Numbers of nodes.
    #[arg(long, value_name = "N,…", value_delimiter = ',', default_value = "3,5,7,9",
        value_parser = count(3, 32))]
    nodes: Vec<usize>,
    /// Number of nodes that hold each partition of the sharded ledger.
    #[arg(long, value_name = "N", default_value_t = 2,
        value_parser = clap::value_parser!(u16).range(2..))]
    copies: u16,
    /// Number of accounts.
    #[arg(long, value_name = "N", default_value_t = 100_000, value_parser = count(2, 10_000_000))]
    accounts: usize,
    /// Payments per second.
    #[arg(long, value_name = "N", default_value_t = 1_000, value_parser = to(100_000))]
    rate: u64,
    /// Payments per request. Smaller requests make more blocks, which cost every node.
    #[arg(long, value_name = "N", default_value_t = 200, value_parser = to(10_000))]
    request_size: u64,
    /// Duration of each workload.
    #[arg(long, value_name = "N", default_value_t = 10, value_parser = to(600))]
    seconds: u64,
}

/// Returns the placement if all `nodes` report that every copy is in place, that each of them holds
/// partitions, and that no other node does.
pub fn settled_placement(nodes: &[Client]) -> Option<ShardsView> {
    let is_settled = |view: &ShardsView| {
        let holders = view.holders.iter().filter(|it| !it.held.is_empty());
        view.settled && view.copies_min >= view.copies && holders.count() == nodes.len()
    };
    let views = nodes.iter().map(|node| node.cluster().ok()?.shards.filter(is_settled));
    views.collect::<Option<Vec<_>>>()?.pop()
}

/// Runs `kanjo bench shards`.
pub fn run(ctx: &Context, args: &ShardsArgs) -> CliResult {
    if args.nodes.iter().any(|nodes| *nodes < usize::from(args.copies)) {
        return Err(CliError::usage("--copies must not exceed any number in --nodes"));
    }
    let temporary = tempfile::tempdir().map_err(|error| CliError::new("file", error))?;
    kanjo::interrupt::remove_on_interrupt(temporary.path().to_path_buf());
    let (dir, mut comparisons) = (temporary.path().join("cluster"), Vec::new());
    for &nodes in &args.nodes {
        note(&format!("Measuring {nodes} nodes with full replication"));
        let full = measure_cluster(args, &dir, nodes, None)?;
        note(&format!("Measuring {nodes} nodes with {} copies", args.copies));
        let sharded = measure_cluster(args, &dir, nodes, Some(args.copies))?;
        for ((workload, full), sharded) in WORKLOADS.into_iter().zip(full).zip(sharded) {
            comparisons.push(Comparison::new(nodes, workload, full, sharded));
        }
    }
    report::show(ctx, args, &comparisons)
}

/// Waits until all nodes have the blocks that are final now, and no partition is moving.
fn quiesce(nodes: &[Client]) -> CliResult {
    let last = nodes.iter().try_fold(0, |last, it| it.status().map(|it| it.height.max(last)))?;
    let is_quiet = |node: &Client| {
        node.cluster()
            .is_ok_and(|it| it.heights.certified >= last && it.shards.is_none_or(|it| it.settled))
    };
    wait_until("the nodes have caught up", || nodes.iter().all(is_quiet))
}

fn wait_until(what: &str, condition: impl Fn() -> bool) -> CliResult {
    let timeout = || CliError::new("bench", format!("timed out waiting until {what}"));
    members::wait_until(TIMEOUT, condition).then_some(()).ok_or_else(timeout)
}

/// Runs all workloads on a new cluster in `dir`, checks the sums, and removes the cluster.
fn measure_cluster(
    args: &ShardsArgs,
    dir: &Path,
    size: usize,
    copies: Option<u16>,
) -> CliResult<Vec<Measurement>> {
    let (ledger, binaries) = (accounts::plan(&accounts::operator()?)?, Binaries::find(None, None)?);
    let plan = ClusterPlan { copies, ..ClusterPlan::local(ledger, size, 0, &binaries.kanjo)? };
    let (mut cluster, genesis) = Cluster::create(&plan, dir, &binaries)?;
    cluster.start()?;
    let limits = Limits { submit: TIMEOUT, read: TIMEOUT, ..Limits::default() };
    let apis = cluster.apis();
    let connect = |count: usize| -> Result<Vec<Client>, _> {
        apis.iter().cycle().take(count).map(|api| Client::with_limits(api, limits)).collect()
    };
    let (nodes, operator) = (connect(size)?, Client::with_limits(&apis.join(","), limits)?);
    if copies.is_some() {
        wait_until("the partitions are placed", || settled_placement(&nodes).is_some())?;
    }
    let empty = Counters::read(&cluster)?;
    let mut payments = RandomPayments::create(&genesis, &operator, args.accounts)?;
    let mut measurements = Vec::new();
    for workload in WORKLOADS {
        if workload == PaymentKind::Fee {
            payments.create_fee_token(&genesis, &operator)?;
        }
        let signed = payments.sign_kind(workload, (args.rate * args.seconds) as usize)?;
        let requests: Vec<_> =
            signed.chunks(args.request_size as usize).map(PreparedRequest::of).collect();
        // A client for each connection keeps them all open, so that their traffic is counted.
        let clients = connect(size * CONNECTIONS_PER_NODE)?;
        let pace = Some(Pace { rate: args.rate, each: args.request_size });
        let options = LoadOptions { clients: &clients, connections: clients.len(), pace };
        quiesce(&nodes)?;
        if !usage::wait_until_idle(&cluster) {
            note("  A node is busy without load, which inflates the figures of this workload");
        }
        let before = Counters::read(&cluster)?;
        let outcome = load::run(&options, requests.as_slice(), &|_| {})?;
        if let Some(failure) = &outcome.first_failure {
            return Err(CliError::new("payment", format!("a payment failed: {failure}")));
        }
        quiesce(&nodes)?;
        let usage = Counters::read(&cluster)?.into_iter().zip(before).zip(&empty);
        let usage =
            usage.map(|((after, before), empty)| after.usage(&before, empty, outcome.payments));
        measurements.push(Measurement::new(args, &outcome, usage.collect()));
    }
    nodes.iter().try_for_each(|node| payments.check(node))?;
    if !payments.is_supply_exact(&operator)? {
        return Err(CliError::new("wrong_balance", "the balances do not add up to the supply"));
    }
    cluster.stop(|waited| waited > TIMEOUT).into_iter().next().map_or(Ok(()), Err)?;
    std::fs::remove_dir_all(dir).map_err(|error| CliError::file(dir, error))?;
    Ok(measurements)
}
