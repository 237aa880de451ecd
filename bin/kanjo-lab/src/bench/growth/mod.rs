//! `kanjo bench growth`: the rate, memory and start time of a node as one ledger grows.
//!
//! ```text
//!  for each size   create the missing accounts, and warm up
//!                  measure plain payments, then orders, each until the node is idle again
//!                  restart the node, and check balances
//! ```

mod payments;
mod report;

use super::accounts::{self, Workload, WorkloadConfig};
use super::apps::payments::BALANCE_UNIT;
use super::metrics::{LoadResult, MetricsSample, anonymous_memory};
use super::{bar, count, node, prepare, scratch_dir};
use clap::{Args, value_parser};
use kanjo_cli_devnet::load::{self, LoadOptions, Outcome};
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::external::Binary;
use kanjo_cli_kit::output::print_json;
use kanjo_cli_kit::process::Process;
use kanjo_cli_operate::init::GenesisPlan;
use payments::{Generator, Kind};
use report::Step;
use serde_json::json;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

/// Payments that are signed at a time, while the clock stands still. It bounds their memory.
const ROUND_MAX: u64 = 1_000_000;
/// The warm-up has this fraction of the plain payments.
const WARM_UP_DIVISOR: u64 = 4;
/// Interval at which the node's memory is sampled for its peak.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(20);

/// Options of `kanjo bench growth`.
#[derive(Debug, Args)]
pub struct GrowthArgs {
    /// Numbers of accounts, in ascending order. Repeat a number to add only payments.
    #[arg(long, value_name = "N,…", value_delimiter = ',', default_value = "100000,1000000,3000000",
        value_parser = value_parser!(u64).range(2..=1_000_000_000))]
    accounts: Vec<u64>,
    /// Plain payments at each size.
    #[arg(long, value_name = "N", default_value_t = 300_000,
        value_parser = value_parser!(u64).range(1..))]
    payments: u64,
    /// Payments with an external id and an idempotency key at each size (default: as --payments).
    #[arg(long, value_name = "N")]
    orders: Option<u64>,
    /// The node's --cache-mib; 0 starts it without that option.
    #[arg(long, value_name = "MIB", default_value_t = 256)]
    cache_mib: u32,
    /// Send plain payments as transactions of this many legs. The operator then owns all accounts;
    /// by default each account has a key of its own.
    #[arg(long, value_name = "LEGS", value_parser = value_parser!(u64).range(1..=8_190))]
    batch: Option<u64>,
    /// Connections, each with one request in flight.
    #[arg(long, value_name = "N", default_value_t = 8, value_parser = count(1, 256))]
    connections: usize,
    /// Write a chart of the rates, the memory and the start time to this SVG file.
    #[arg(long, value_name = "FILE")]
    plot: Option<PathBuf>,
    /// Data directory of the node, kept afterwards (default: a temporary directory).
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// Measure the node of another build: the directory of its kanjo (default: that of this
    /// program).
    #[arg(long, value_name = "DIR")]
    binaries: Option<PathBuf>,
}

impl GrowthArgs {
    fn start_node(&self, data: &Path) -> CliResult<Process> {
        let kanjo = node::find_binary(Binary::Kanjo, self.binaries.as_deref())?;
        let option = ["--cache-mib", &self.cache_mib.to_string()];
        node::start_binary(&kanjo, data, if self.cache_mib == 0 { &[] } else { &option })
    }
}

/// Runs `kanjo bench growth`.
pub fn run(ctx: &Context, args: &GrowthArgs) -> CliResult {
    if !args.accounts.is_sorted() {
        return Err(CliError::usage("--accounts must be in ascending order"));
    }
    let temporary = scratch_dir()?;
    let data = args.data.clone().unwrap_or_else(|| temporary.path().join("node"));
    let mut ledger = Ledger::start(ctx, args, &data)?;
    let mut steps = Vec::new();
    for accounts in &args.accounts {
        let step = ledger.step(*accounts)?;
        if !ctx.json {
            step.summary().print();
        }
        steps.push(step);
        // After every step, so that an interrupted run leaves a chart.
        if let Some(path) = &args.plot {
            let chart = report::chart(&steps);
            std::fs::write(path, chart).map_err(|error| CliError::file(path, error))?;
        }
    }
    ledger.node.stop(node::TIMEOUT)?;
    if ctx.json {
        let cache_mib = (args.cache_mib > 0).then_some(args.cache_mib);
        print_json(&json!({ "cache_mib": cache_mib, "batch": args.batch, "sizes": steps }));
    }
    Ok(())
}

/// The growing ledger and its node.
struct Ledger<'a> {
    ctx: &'a Context,
    args: &'a GrowthArgs,
    data: &'a Path,
    node: Process,
    generator: Generator,
    /// Number of payments so far.
    history: u64,
}

impl<'a> Ledger<'a> {
    fn start(ctx: &'a Context, args: &'a GrowthArgs, data: &'a Path) -> CliResult<Self> {
        let operator = accounts::operator()?;
        let genesis = GenesisPlan::create(&accounts::plan(&operator)?, data)?;
        let config = WorkloadConfig {
            times: BALANCE_UNIT,
            batch_size: args.batch,
            payments_per_request: payments::PER_REQUEST,
            ..WorkloadConfig::new(0)
        };
        let generator = Generator::new(Workload::new(&genesis, operator, &config)?);
        Ok(Self { ctx, args, data, node: args.start_node(data)?, generator, history: 0 })
    }

    /// Grows the ledger to `accounts`, measures both loads, and restarts the node.
    fn step(&mut self, accounts: u64) -> CliResult<Step> {
        let plain = self.args.payments;
        let orders = self.args.orders.unwrap_or(self.args.payments);
        let ((plain, orders), peak) = with_peak_memory(self.node.id(), || {
            self.grow(accounts)?;
            self.measure("Warm-up", Kind::Plain, plain.div_ceil(WARM_UP_DIVISOR))?;
            let plain = self.measure("Payments", Kind::Plain, plain)?;
            let orders = (orders > 0).then(|| self.measure("Orders", Kind::Order, orders));
            Ok((plain, orders.transpose()?))
        })?;
        let memory_bytes = anonymous_memory(self.node.id())?;
        let rss_bytes = MetricsSample::fetch(&node::client(&self.node)?)?.rss_bytes;

        let from = Instant::now();
        self.node.stop(node::TIMEOUT)?;
        let stop = from.elapsed();
        let disk_bytes = disk_bytes(self.data).map_err(|error| CliError::file(self.data, error))?;
        let from = Instant::now();
        self.node = self.args.start_node(self.data)?;
        let start = from.elapsed();
        let memory_after_start_bytes = anonymous_memory(self.node.id())?;
        let client = node::client(&self.node)?;
        self.generator.check(&client)?;
        Ok(Step {
            accounts,
            payments_total: self.history,
            plain,
            orders,
            memory_bytes,
            peak_memory_bytes: peak.max(memory_bytes),
            memory_after_start_bytes,
            rss_bytes,
            state_store_bytes: MetricsSample::fetch(&client)?.state_store_bytes,
            disk_bytes,
            stop_ms: stop.as_millis() as u64,
            start_ms: start.as_millis() as u64,
        })
    }

    fn grow(&mut self, accounts: u64) -> CliResult {
        let client = node::client(&self.node)?;
        let workload = &mut self.generator.workload;
        let existing = std::mem::replace(&mut workload.config.accounts, accounts);
        let bar = bar(self.ctx, "Accounts", accounts - existing);
        let created = prepare::accounts_after(existing, workload, &client, &bar);
        bar.finish_and_clear();
        created
    }

    fn measure(&mut self, title: &'static str, kind: Kind, count: u64) -> CliResult<LoadResult> {
        let client = node::client(&self.node)?;
        let clients = std::slice::from_ref(&client);
        let connections = self.args.connections;
        let before = MetricsSample::fetch_when_idle(&client, &self.node)?;
        let bar = bar(self.ctx, title, count);
        let mut paid = 0;
        let mut elapsed = Duration::ZERO;
        let mut latency_us = load::histogram()?;
        while paid < count {
            bar.set_message("signing");
            let requests = self.generator.sign(kind, ROUND_MAX.min(count - paid))?;
            bar.set_message("");
            let options = LoadOptions { clients, connections, pace: None };
            let outcome = load::run(&options, requests.as_slice(), &|it| bar.inc(it.payments))?;
            if let Some(failure) = outcome.first_failure {
                return Err(CliError::new("bench", format!("a payment failed: {failure}")));
            }
            paid += outcome.payments;
            elapsed += outcome.elapsed;
            latency_us += outcome.latency_us;
        }
        let after = MetricsSample::fetch_when_idle(&client, &self.node)?;
        bar.finish_and_clear();
        self.history += paid;
        let outcome =
            Outcome { elapsed, payments: paid, failed: 0, first_failure: None, latency_us };
        Ok(LoadResult::new(&outcome, &before, &after))
    }
}

/// Runs `work`, and returns the most anonymous memory that process `id` had meanwhile, in bytes.
fn with_peak_memory<T>(id: u32, work: impl FnOnce() -> CliResult<T>) -> CliResult<(T, u64)> {
    let (running, ended) = mpsc::sync_channel::<()>(0);
    let sampler = std::thread::spawn(move || {
        let mut peak = anonymous_memory(id)?;
        while ended.recv_timeout(SAMPLE_INTERVAL) == Err(RecvTimeoutError::Timeout) {
            peak = peak.max(anonymous_memory(id)?);
        }
        CliResult::Ok(peak)
    });
    let result = work();
    drop(running);
    let peak = sampler.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
    Ok((result?, peak?))
}

/// Returns the disk space allocated to the files under `dir`, in bytes. The hard links to a file
/// share its space, and a file that a running node deletes meanwhile has none.
pub fn disk_bytes(dir: &Path) -> std::io::Result<u64> {
    let of_entry = |entry: std::fs::DirEntry| match entry.metadata()? {
        metadata if metadata.is_dir() => disk_bytes(&entry.path()),
        metadata => Ok(metadata.blocks() * 512 / metadata.nlink().max(1)),
    };
    let each = std::fs::read_dir(dir)?.map(|entry| match entry.and_then(of_entry) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(0),
        bytes => bytes,
    });
    each.sum()
}
