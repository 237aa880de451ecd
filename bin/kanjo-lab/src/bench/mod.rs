//! `kanjo bench`: benchmarks of this machine.
//!
//! ```text
//!  this process                                          node (child process, `kanjo`)
//!  1 accounts 1 … N with balances 1 … N ──── batches ──▶ creates, issues
//!  2 sign every payment                                  idle
//!  3 start the clock ── signed frames, keep-alive HTTP ▶ verify, execute, link, tree, fsync
//!  4 stop the clock; query every receiver ─────────────▶ balances sum to 1 + 2 + … + N ?
//! ```

pub mod accounts;
pub mod apps;
mod cluster;
mod cluster_report;
mod energy;
pub mod growth;
mod join;
mod ledgers;
pub mod members;
pub mod metrics;
mod netting;
pub mod node;
mod orders;
mod paced;
mod payment_file;
pub mod prepare;
mod report;
mod rotation;
mod routes;
pub mod sql;
mod steady;
mod zones;

use crate::report::{Section, conclude};
use accounts::WorkloadConfig;
use clap::{Args, Subcommand};
use indicatif::{ProgressBar, ProgressStyle};
use kanjo_cli_devnet::load::{self, LoadOptions};
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_operate::init::GenesisPlan;
use metrics::MetricsSample;
use prepare::PreparedPayments;
use report::NodeResults;
use serde::Serialize;
use std::path::PathBuf;
use std::time::Instant;
use tempfile::TempDir;

/// Benchmark payments and SQL on this machine.
#[derive(Debug, Subcommand)]
pub enum BenchCommand {
    /// Run the e-money benchmark: N accounts with balances 1 … N each pay their whole balance.
    #[command(after_help = "Example:\n  kanjo bench emoney --accounts 1000000\n  \
        kanjo bench emoney --accounts 1000000 --batch 8190 --json\n  \
        kanjo bench emoney --nodes 3\n\n\
        The node runs as a separate process. Payments are signed before timing starts and sent\n\
        over loopback HTTP. Afterwards the total received must equal 1 + 2 + … + N.")]
    Emoney(EmoneyArgs),
    /// Measure one payment per request from many clients, and its CPU time against batches.
    #[command(after_help = "Example:\n  kanjo bench apps\n  kanjo bench apps --nodes 3 --json\n  \
        kanjo bench apps --gateways 2 --load http1 --load batch\n\n\
        Each client has its own address and credential, and uses TLS. Each payment has an\n\
        idempotency key and an external id. The report has the CPU time per payment of every\n\
        process and, with gateways, a projection to separate machines. With one node, PostgreSQL\n\
        makes the same payments if it is installed. Afterwards the balances are checked.")]
    Apps(apps::AppsArgs),
    /// Measure the rate, memory and start time of one node as its ledger outgrows the cache.
    #[command(after_help = "Example:\n  kanjo bench growth --plot growth.svg\n  \
        kanjo bench growth --accounts 1000000,10800000 --cache-mib 1024 --json\n  \
        kanjo bench growth --accounts 100000,100000,100000 --orders 3000000\n  \
        kanjo bench growth --accounts 10000,1000000 --batch 8000 --orders 0\n\n\
        One ledger grows through the sizes. At each, random accounts pay each other, 1,000\n\
        payments per request: first plain payments, then orders, which have an external id and an\n\
        idempotency key. Then the node is restarted, and balances are checked.")]
    Growth(growth::GrowthArgs),
    /// Measure how long a wiped member takes to join, as history grows and the accounts do not.
    #[command(after_help = "Example:\n  kanjo bench join\n  \
        kanjo bench join --accounts 1000 --payments 100000,1000000 --json\n\n\
        Starts three members. For each number of payments, it wipes a follower, pays, waits until\n\
        the payments have left the idempotency window, and times the follower's return.")]
    Join(join::JoinArgs),
    /// Measure the orders that several ledgers carry together, with one CPU quota for each node.
    #[command(after_help = "Example:\n  kanjo bench ledgers\n  \
        kanjo bench ledgers --ledgers 1,4,8 --json\n\n\
        Each ledger is a cluster under full load. Its customers pay only each other. The quotas\n\
        need control groups, and so usually root. Afterwards the balances are checked.")]
    Ledgers(ledgers::LedgersArgs),
    /// Compare decentralised netting (ring, masked ring, hidden round) with a central solver.
    #[command(after_help = "Example:\n  kanjo bench netting\n  \
        kanjo bench netting --banks 32 --obligations 40000 --dropouts 3 --json\n\n\
        All banks are simulated on this machine's cores, without a network.\n\
        Obligations are signed by both banks before a round begins.")]
    Netting(netting::NettingArgs),
    /// Measure the rotation of a Wallets Manager's key, while its customers pay.
    #[command(after_help = "Example:\n  kanjo bench rotation\n  \
        kanjo bench rotation --customers 1000000 --compromised --json\n\n\
        Starts a node and a Wallets Manager, creates the customers, and times\n\
        'kanjo wallets-manager rotate-key'. Every payment must succeed meanwhile.")]
    Rotation(rotation::RotationArgs),
    /// Time each route of a Wallets Manager, on a small ledger and on a large one.
    #[command(after_help = "Example:\n  kanjo bench routes\n  \
        kanjo bench routes --customers 1000000 --payments 1000000 --json\n\n\
        Starts a node and a Wallets Manager, and makes one request at a time. It then\n\
        adds the customers and a merchant's payments, and makes the same requests again.")]
    Routes(routes::RoutesArgs),
    /// Benchmark SQL over the PostgreSQL wire protocol, side by side with a PostgreSQL server.
    #[command(after_help = "Example:\n  kanjo bench sql\n  \
        kanjo bench sql --rows 100000 --seconds 1 --json\n\n\
        Starts a node and a temporary instance of the installed PostgreSQL with default\n\
        settings, and runs the same statements on both through the same client, in interleaved\n\
        rounds. Both are removed afterwards. Takes about three minutes.")]
    Sql(sql::SqlArgs),
    /// Measure orders on a ledger with a long history, beside PostgreSQL and TigerBeetle.
    #[command(after_help = "Example:\n  kanjo bench steady\n  \
        kanjo bench steady --accounts 10000 --tigerbeetle ./tigerbeetle --json\n\n\
        Random accounts pay each other in dollars with a fee, about 1,000 orders per request. Each\n\
        order has an external id and an idempotency key. PostgreSQL gets the same history if it is\n\
        installed. Afterwards the balances are checked.")]
    Steady(steady::SteadyArgs),
    /// Measure payments in a business zone until they are delivered, against plain payments.
    #[command(
        after_help = "Example:\n  kanjo bench zones\n  kanjo bench zones --nodes 3 --json\n\n\
        Starts a financial zone, a business zone and a relayer. Measures plain payments, the latency\n\
        of orders at a fixed rate, and orders at full speed. Afterwards all balances are checked."
    )]
    Zones(zones::ZonesArgs),
}

/// Options of `kanjo bench emoney`.
#[derive(Debug, Args)]
pub struct EmoneyArgs {
    /// Number of accounts, with balances of 1 … N base units.
    #[arg(long, value_name = "N", default_value_t = 100_000, value_parser = to(100_000_000))]
    accounts: u64,
    /// Number of accounts that pay, lowest balance first (default: all).
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    payments: Option<u64>,
    /// Payments per account; initial balances are multiplied by the same factor.
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = to(100_000))]
    times: u64,
    /// Send batches of this many payments, signed once by the operator, who then owns all accounts.
    #[arg(long, value_name = "LEGS", value_parser = clap::value_parser!(u16).range(1..=8190))]
    batch: Option<u16>,
    /// Store signed payments in FILE instead of in memory, and reuse them in matching runs.
    #[arg(long, value_name = "FILE")]
    file: Option<PathBuf>,
    /// Approximate number of payments per request.
    #[arg(long, value_name = "N", default_value_t = 1_000, value_parser = to(65_536))]
    request_size: u64,
    /// Connections, each with one request in flight.
    #[arg(long, value_name = "N", default_value_t = 4, value_parser = count(1, 256))]
    connections: usize,
    /// Number of receiving wallets.
    #[arg(long, value_name = "N", default_value_t = 1_000, value_parser = to(8_000))]
    receivers: u64,
    /// Data directory of the node, kept afterwards (default: a temporary directory).
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// Benchmark a cluster with this many executors, at several rates.
    #[arg(long, value_name = "N", value_parser = count(1, 64))]
    nodes: Option<usize>,
    /// Number of witnesses in the cluster.
    #[arg(long, value_name = "N", default_value_t = 0, requires = "nodes",
        value_parser = count(0, 64))]
    witnesses: usize,
    /// Send all payments to the first node instead of spreading them over all nodes.
    #[arg(long, requires = "nodes")]
    all_to_one: bool,
    /// Payments per second; repeat for several rates (default: 1000, 5000, 10000). The remaining
    /// payments, and all batches, are sent at maximum speed.
    #[arg(long = "rate", value_name = "N", requires = "nodes", value_parser = to(1_000_000))]
    rates: Vec<u64>,
    /// Path of the sentinel binary (default: next to this binary).
    #[arg(long, value_name = "FILE", requires = "nodes")]
    sentinel: Option<PathBuf>,
}

/// Returns a parser for integers from 1 to `max`.
fn to(max: u64) -> clap::builder::RangedU64ValueParser<u64> {
    clap::value_parser!(u64).range(1..=max)
}

/// Returns a parser for counts from `min` to `max`.
pub fn count(min: u64, max: u64) -> clap::builder::RangedU64ValueParser<usize> {
    clap::builder::RangedU64ValueParser::new().range(min..=max)
}

/// Runs `kanjo bench`.
pub fn run(ctx: &Context, command: &BenchCommand) -> CliResult {
    match command {
        BenchCommand::Emoney(args) => emoney(ctx, args),
        BenchCommand::Apps(args) => apps::run(ctx, args),
        BenchCommand::Growth(args) => growth::run(ctx, args),
        BenchCommand::Join(args) => join::run(ctx, args),
        BenchCommand::Ledgers(args) => ledgers::run(ctx, args),
        BenchCommand::Netting(args) => netting::run(ctx, args),
        BenchCommand::Rotation(args) => rotation::run(ctx, args),
        BenchCommand::Routes(args) => routes::run(ctx, args),
        BenchCommand::Sql(args) => sql::run(ctx, args),
        BenchCommand::Steady(args) => steady::run(ctx, args),
        BenchCommand::Zones(args) => zones::run(ctx, args),
    }
}

fn emoney(ctx: &Context, args: &EmoneyArgs) -> CliResult {
    let shape = WorkloadConfig {
        accounts: args.accounts,
        payments: args.payments.unwrap_or(args.accounts),
        times: args.times,
        batch_size: args.batch.map(u64::from),
        payments_per_request: args.request_size,
        receivers: args.receivers,
    };
    if shape.payments > shape.accounts {
        return Err(CliError::usage(format!(
            "--payments {} exceeds --accounts {}: use --times to make accounts pay more than once",
            shape.payments, shape.accounts
        )));
    }
    let temporary = scratch_dir()?;
    let data = args.data.clone().unwrap_or_else(|| temporary.path().join("node"));
    if let Some(nodes) = args.nodes {
        return cluster::run(ctx, args, &shape, &data, nodes);
    }
    let figures = measure(ctx, args, &shape, &data)?;
    let summary = figures.summary(&shape, args.connections, args.data.as_deref());
    finish(ctx, &figures.to_json(&shape, args.connections), &summary)
}

/// Creates a temporary directory, which an interrupt removes too.
pub fn scratch_dir() -> CliResult<TempDir> {
    let dir = tempfile::tempdir().map_err(|error| CliError::new("file", error))?;
    kanjo_cli_kit::interrupt::remove_on_interrupt(dir.path().to_path_buf());
    Ok(dir)
}

/// Prints the result of a benchmark. Fails unless all its checks passed.
fn finish(ctx: &Context, json: &impl Serialize, summary: &Section) -> CliResult {
    conclude(ctx, json, summary, CliError::new("bench", "a check failed: see above"))
}

fn measure(
    ctx: &Context,
    args: &EmoneyArgs,
    shape: &WorkloadConfig,
    data: &std::path::Path,
) -> CliResult<NodeResults> {
    let operator = accounts::operator()?;
    let plan = accounts::plan(&operator)?;
    let genesis = GenesisPlan::create(&plan, data)?;
    let mut node = node::start(data, &[])?;
    let client = node::client(&node)?;
    let bench = accounts::Workload::new(&genesis, operator, shape)?;
    let PreparedPayments { requests, reused, setup } =
        prepare::run(ctx, &bench, &client, args.file.as_deref())?;

    let before = MetricsSample::fetch_from_child(&client, &node)?;
    let load_before = metrics::own_cpu();
    let bar = bar(ctx, "Payments", shape.total_payments());
    let connections = args.connections;
    let sending = LoadOptions { clients: std::slice::from_ref(&client), connections, pace: None };
    let outcome = load::run(&sending, &*requests, &|answered| bar.set_position(answered.total));
    bar.finish_and_clear();
    let outcome = outcome?;
    let load_cpu = kanjo_cli_kit::output::format::increase(load_before, metrics::own_cpu());
    let after = MetricsSample::fetch_from_child(&client, &node)?;
    let received = prepare::received(&bench, &client)?;
    let stop = Instant::now();
    node.stop(node::TIMEOUT)?;
    Ok(NodeResults {
        setup,
        reused,
        outcome,
        load_cpu,
        before,
        after,
        received,
        stop: stop.elapsed(),
    })
}

/// Prints a message above a progress bar. If the bar is hidden, prints it to stderr, except in JSON
/// mode.
pub fn print_above_bar(ctx: &Context, bar: &ProgressBar, message: &str) {
    if !bar.is_hidden() {
        bar.println(message);
    } else if !ctx.json {
        eprintln!("{message}");
    }
}

/// Returns a progress bar that shows count and rate. It is hidden in JSON mode.
pub fn bar(ctx: &Context, title: &'static str, length: u64) -> ProgressBar {
    if ctx.json {
        return ProgressBar::hidden();
    }
    let template =
        format!("  {title:<9} {{bar:40}} {{human_pos}} of {{human_len}}  {{rate}}  {{msg}}");
    let style = ProgressStyle::with_template(&template)
        .unwrap_or_else(|_| ProgressStyle::default_bar())
        .with_key("rate", |state: &indicatif::ProgressState, out: &mut dyn std::fmt::Write| {
            let rate = kanjo_cli_kit::output::format::per_second(state.pos(), state.elapsed());
            // A failure to draw the progress bar must not stop the benchmark.
            let _ = write!(out, "{}/s", kanjo_cli_kit::output::text::grouped(rate));
        });
    ProgressBar::new(length).with_style(style.progress_chars("━╸─"))
}
