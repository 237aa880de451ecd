//! `kanjo bench growth`: the cost of a payment as the number of accounts and the history grow.
//!
//! ```text
//!  for each account count     on a new ledger, all accounts pay until enough is measured
//!  for each history length    the largest ledger runs more rounds; the last one is measured
//!  after each                 restart the node; measure stop and start time, memory and disk
//! ```

use super::accounts::{self, Workload, WorkloadConfig};
use super::metrics::MetricsSample;
use super::node;
use super::{bar, prepare};
use clap::Args;
use kanjo_cli_devnet::load::{self, LoadOptions};
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::output::text::{bold, grouped};
use kanjo_cli_kit::output::{format, print_json};
use kanjo_cli_kit::process::Process;
use kanjo_cli_kit::say;
use kanjo_cli_operate::init::GenesisPlan;
use kanjo_client::{Client, Limits};
use kanjo_types::Genesis;
use serde_json::{Value, json};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// Payments per request, and number of receiving wallets.
const PAYMENTS_PER_REQUEST: u64 = 1_000;
const RECEIVERS: u64 = 1_000;
/// Above this many accounts, signed payments are kept in a file instead of in memory.
const IN_MEMORY_MAX: u64 = 3_000_000;

/// Options of `kanjo bench growth`.
#[derive(Debug, Args)]
pub struct GrowthArgs {
    /// Account counts to measure, each on a new ledger.
    #[arg(long, value_name = "N,…", value_delimiter = ',', default_value = "10000,100000,1000000",
        value_parser = clap::value_parser!(u64).range(1_000..=100_000_000))]
    accounts: Vec<u64>,
    /// Minimum number of payments to measure at each size; small ledgers run several rounds.
    #[arg(long, value_name = "N", default_value_t = 300_000,
        value_parser = clap::value_parser!(u64).range(1_000..))]
    measured: u64,
    /// History lengths to measure, in payments, on the ledger with the most accounts.
    #[arg(long, value_name = "N,…", value_delimiter = ',', default_value = "10000000",
        value_parser = clap::value_parser!(u64).range(1_000..))]
    payments: Vec<u64>,
    /// Send batches of N payments signed once by the operator, who then owns all accounts. By
    /// default each account signs its own payment.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=8_190))]
    batch: Option<u64>,
    /// Connections, each with one request in flight.
    #[arg(long, value_name = "N", default_value_t = 16,
        value_parser = super::count(1, 256))]
    connections: usize,
    /// Directory for the ledgers (default: a temporary directory).
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
}

/// Results for one ledger size.
struct SizeResult {
    accounts: u64,
    /// Total number of payments in the ledger.
    history: u64,
    /// Number of payments measured.
    payments: u64,
    per_second: u64,
    p50_us: u64,
    p99_us: u64,
    cpu_us: f64,
    log_bytes: u64,
    rss_bytes: u64,
    disk_bytes: u64,
    stop: Duration,
    start: Duration,
    rss_started_bytes: u64,
}

/// A ledger that receives successive rounds of payments.
struct Ledger<'a> {
    ctx: &'a Context,
    connections: usize,
    data: PathBuf,
    bench: Workload,
    node: Process,
    history: u64,
}

/// Runs `kanjo bench growth`.
pub fn run(ctx: &Context, args: &GrowthArgs) -> CliResult {
    let temporary = tempfile::tempdir().map_err(|error| CliError::new("file", error))?;
    kanjo_cli_kit::interrupt::remove_on_interrupt(temporary.path().to_path_buf());
    let dir = args.data.clone().unwrap_or_else(|| temporary.path().to_path_buf());
    let max_accounts = args.accounts.iter().copied().max().unwrap_or_default();
    let mut lines = Vec::new();
    for accounts in &args.accounts {
        let data = dir.join(format!("accounts-{accounts}"));
        let mut ledger = Ledger::start(ctx, &data, *accounts, args)?;
        lines.push(ledger.measure(args.measured)?);
        if !ctx.json {
            lines.iter().rev().take(1).for_each(SizeResult::print);
        }
        if *accounts == max_accounts {
            let mut lengths = args.payments.clone();
            lengths.sort_unstable();
            for length in lengths {
                let Some(line) = ledger.grow_to(length)? else { continue };
                if !ctx.json {
                    line.print();
                }
                lines.push(line);
            }
        }
        ledger.node.stop(node::TIMEOUT)?;
        if args.data.is_none() {
            std::fs::remove_dir_all(&data).map_err(|error| CliError::file(&data, error))?;
        }
    }
    if ctx.json {
        print_json(&json!({ "sizes": lines.iter().map(SizeResult::to_json).collect::<Vec<_>>() }));
    }
    Ok(())
}

impl<'a> Ledger<'a> {
    fn start(ctx: &'a Context, data: &Path, accounts: u64, args: &GrowthArgs) -> CliResult<Self> {
        let operator = accounts::operator()?;
        let plan = accounts::plan(&operator)?;
        let genesis: Genesis = GenesisPlan::create(&plan, data)?;
        let (payments, legs) = (accounts, args.batch);
        let times = 1;
        let shape = WorkloadConfig {
            accounts,
            payments,
            times,
            batch_size: legs,
            payments_per_request: PAYMENTS_PER_REQUEST,
            receivers: RECEIVERS,
        };
        Ok(Self {
            ctx,
            connections: args.connections,
            data: data.to_owned(),
            bench: Workload::new(&genesis, operator, &shape)?,
            node: node::start(data, &[])?,
            history: 0,
        })
    }

    fn client(&self) -> CliResult<Client> {
        let limits = Limits { submit: Duration::from_secs(600), ..Limits::default() };
        Ok(Client::with_limits(self.node.api()?, limits)?)
    }

    /// Runs one round in which every account pays once, and adds its measurements to `totals`.
    fn run_round(&mut self, totals: &mut Totals) -> CliResult {
        let accounts = self.bench.config.accounts;
        let client = self.client()?;
        let file = self.data.with_extension("payments");
        let file = (accounts > IN_MEMORY_MAX).then_some(file);
        let signing_bar = bar(self.ctx, "Signing", accounts);
        let prepared = prepare::run(&self.bench, &client, file.as_deref(), &signing_bar);
        signing_bar.finish_and_clear();
        let requests = prepared?.requests;
        let before = MetricsSample::fetch_from_child(&client, &self.node)?;
        let paid = bar(self.ctx, "Payments", accounts);
        let clients = std::slice::from_ref(&client);
        let sending = LoadOptions { clients, connections: self.connections, pace: None };
        let outcome =
            load::run(&sending, &*requests, &|answered| paid.set_position(answered.total));
        paid.finish_and_clear();
        let outcome = outcome?;
        let after = MetricsSample::fetch_from_child(&client, &self.node)?;
        let received = prepare::received(&self.bench, &client)?;
        if outcome.payments != accounts || received != self.bench.config.sum() {
            let why = outcome.first_failure.clone().unwrap_or_default();
            let message =
                format!("received {received}, expected {}; {why}", self.bench.config.sum());
            return Err(CliError::new("bench", message));
        }
        if let Some(file) = file {
            std::fs::remove_file(&file).map_err(|error| CliError::file(&file, error))?;
        }
        self.bench.round += 1;
        self.history += accounts;
        totals.add(&before, &after, outcome);
        Ok(())
    }

    fn measure(&mut self, min_payments: u64) -> CliResult<SizeResult> {
        let mut totals = Totals::default();
        while totals.payments < min_payments {
            self.run_round(&mut totals)?;
        }
        self.restart_and_report(&totals)
    }

    /// Runs rounds until the ledger holds `length` payments and measures the last round. Returns
    /// `None` if the ledger is already that long.
    fn grow_to(&mut self, length: u64) -> CliResult<Option<SizeResult>> {
        let mut totals = Totals::default();
        while self.history < length {
            totals = Totals::default();
            self.run_round(&mut totals)?;
        }
        if totals.payments == 0 { Ok(None) } else { self.restart_and_report(&totals).map(Some) }
    }

    /// Restarts the node, timing stop and start, and assembles the results.
    fn restart_and_report(&mut self, totals: &Totals) -> CliResult<SizeResult> {
        let from = Instant::now();
        let disk = |dir: &Path| disk_bytes(dir).map_err(|error| CliError::file(dir, error));
        let disk_bytes = disk(&self.data)?;
        // The old node must exit before the new one opens the same data directory.
        self.node.stop(node::TIMEOUT)?;
        let stop = from.elapsed();
        let from = Instant::now();
        self.node = node::start(&self.data, &[])?;
        let start = from.elapsed();
        let started = MetricsSample::fetch_from_child(&self.client()?, &self.node)?;
        let (p50_us, p99_us) = totals.latency();
        Ok(SizeResult {
            accounts: self.bench.config.accounts,
            history: self.history,
            payments: totals.payments,
            per_second: format::per_second(totals.payments, totals.elapsed),
            p50_us,
            p99_us,
            cpu_us: format::us_per_item(totals.cpu, totals.payments),
            log_bytes: format::ratio(totals.log_bytes, totals.payments),
            rss_bytes: totals.rss_bytes,
            disk_bytes,
            stop,
            start,
            rss_started_bytes: started.rss_bytes,
        })
    }
}

/// Measurements accumulated over several rounds.
#[derive(Default)]
struct Totals {
    payments: u64,
    elapsed: Duration,
    cpu: f64,
    log_bytes: f64,
    rss_bytes: u64,
    latency_us: Option<hdrhistogram::Histogram<u64>>,
}

impl Totals {
    fn add(&mut self, before: &MetricsSample, after: &MetricsSample, outcome: load::Outcome) {
        self.payments += outcome.payments;
        self.elapsed += outcome.elapsed;
        self.cpu = format::sum(self.cpu, format::increase(before.cpu, after.cpu));
        let log_bytes = format::increase(before.log_bytes, after.log_bytes);
        self.log_bytes = format::sum(self.log_bytes, log_bytes);
        self.rss_bytes = after.rss_bytes;
        match &mut self.latency_us {
            // Cannot fail: both histograms have the same bounds.
            Some(all) => all.add(&outcome.latency_us).unwrap_or_default(),
            none => *none = Some(outcome.latency_us),
        }
    }

    fn latency(&self) -> (u64, u64) {
        let at = |quantile| {
            self.latency_us.as_ref().map_or(0, |latency| latency.value_at_quantile(quantile))
        };
        (at(0.50), at(0.99))
    }
}

/// Returns the disk space allocated to the files under `dir`, in bytes.
pub fn disk_bytes(dir: &Path) -> std::io::Result<u64> {
    let mut bytes = 0;
    for entry in std::fs::read_dir(dir)? {
        let entry = entry?;
        let metadata = entry.metadata()?;
        bytes +=
            if metadata.is_dir() { disk_bytes(&entry.path())? } else { metadata.blocks() * 512 };
    }
    Ok(bytes)
}

impl SizeResult {
    fn print(&self) {
        let ms = format::us_to_ms;
        say!();
        say!(
            "  {} accounts, {} payments so far",
            bold(&grouped(self.accounts)),
            bold(&grouped(self.history))
        );
        say!(
            "    {} payments/s over {} payments, p50 {} ms, p99 {} ms, {} µs node CPU each",
            grouped(self.per_second),
            grouped(self.payments),
            ms(self.p50_us),
            ms(self.p99_us),
            self.cpu_us
        );
        say!(
            "    memory {}, {} after restart; disk {}, log {} bytes per payment",
            format::bytes(self.rss_bytes),
            format::bytes(self.rss_started_bytes),
            format::bytes(self.disk_bytes),
            grouped(self.log_bytes)
        );
        say!(
            "    stops in {} s, starts in {} s",
            format::seconds(self.stop),
            format::seconds(self.start)
        );
    }

    fn to_json(&self) -> Value {
        json!({
            "accounts": self.accounts,
            "payments_total": self.history,
            "payments_measured": self.payments,
            "payments_per_second": self.per_second,
            "latency_ms": {
                "p50": format::us_to_ms(self.p50_us),
                "p99": format::us_to_ms(self.p99_us),
            },
            "cpu_us_per_payment": self.cpu_us,
            "log_bytes_per_payment": self.log_bytes,
            "rss_bytes": self.rss_bytes,
            "rss_bytes_after_start": self.rss_started_bytes,
            "disk_bytes": self.disk_bytes,
            "stop_seconds": format::seconds(self.stop),
            "start_seconds": format::seconds(self.start),
        })
    }
}
