//! `kanjo drill soak`: a year of all features at once on three nodes, under faults and peaks.
//!
//! ```text
//!  workloads ──▶ 3 nodes, each with SQL, backups, snapshots and pruning ◀── faults, one at a time
//!      │            ├ 2 Wallets Managers ──▶ webhook                 ◀── month ends
//!      │            ├ mirror ──▶ PostgreSQL
//!      │            ├ relayer ◀─▶ a business zone
//!      ▼            └ 3 netting terminals
//!    model ─── compared at the end with every node, the mirror, the zone and the restored backup
//! ```
//!
//! # Invariants
//! - The model changes only by what a client asked for and was acknowledged. Nothing that a node
//!   computes is copied into it.
//! - A client repeats an operation until it knows the outcome, so the model is exact.
//! - A run that has failed still makes its final checks, writes its report and keeps its data.

mod calendar;
mod checks;
mod deployment;
mod faults;
mod issuer;
mod managers;
mod model;
mod monitor;
mod month_end;
mod receiver;
mod report;
mod upgrade;
mod workloads;

use super::common::{check_interrupt, finish, ms};
use calendar::Calendar;
use clap::Args;
use deployment::Deployment;
use kanjo_chaos::workload::lock;
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::output::text::{duration, note, parse_duration};
use kanjo_cli_kit::shutdown::ShutdownSignal;
use report::Report;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, RwLock};
use std::time::{Duration, Instant};

/// The help text below the options.
pub const HELP: &str = "Examples:\n  kanjo drill soak --report soak.md\n  \
    kanjo drill soak --duration 3m --rate 40 --seed 7\n\n\
    Runs dollar payments through two Wallets Managers with a webhook, beside holds, SQL and its\n\
    mirror, contracts, a business zone and netting, on three nodes with TLS and slow links that\n\
    back up and prune. The clocks jump through up to twelve months, each with interest, a close\n\
    and new certificates. Meanwhile it kills processes, partitions the network, flips bits,\n\
    overloads the ledger and upgrades the nodes.\n\
    At the end, every node, the mirror, the webhook and the restored backup must agree exactly\n\
    with what the clients were told, and the whole history is audited. The managers must go on\n\
    at the restored site. It needs PostgreSQL, libfaketime, and for an hour tens of GiB of disk.";

/// The shortest run in which the members can prune and each group of faults occurs.
const DURATION_MIN: Duration = Duration::from_secs(180);
/// The longest run, whose months each still fit into one day.
const DURATION_MAX: Duration = Duration::from_secs(7 * 86_400);
/// The least time for a month. A run that cannot give that to twelve has fewer months.
const MONTH_MIN: Duration = Duration::from_secs(45);

/// Options of `kanjo drill soak`.
#[derive(Debug, Args)]
pub struct SoakArgs {
    /// How long the load and the faults last: from 3m to 7d. A whole year needs 10m.
    #[arg(long, value_name = "TIME", value_parser = parse_duration, default_value = "1h")]
    duration: Duration,
    /// Payments through the Wallets Manager per second. The other workloads keep in proportion.
    #[arg(long, value_name = "N", default_value_t = 300,
        value_parser = clap::value_parser!(u64).range(20..=2_000))]
    rate: u64,
    /// Seed of the faults and the operations. Their timing is not reproducible.
    #[arg(long, value_name = "N", default_value_t = 1)]
    seed: u64,
    /// Write the report to FILE (Markdown), with its charts next to it.
    #[arg(long, value_name = "FILE")]
    report: Option<PathBuf>,
    /// Keep the data and the logs in this new directory. By default only a failed run keeps them.
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
}

impl SoakArgs {
    /// Returns the number of months that end. One more begins, and stays open.
    fn closes(&self) -> u64 {
        (self.duration.as_secs() / MONTH_MIN.as_secs() - 1).min(12)
    }

    /// Returns the real time for each month.
    fn month(&self) -> Duration {
        Duration::from_secs(self.duration.as_secs() / (self.closes() + 1))
    }

    /// Returns the number of the issuer's customers.
    fn customers(&self) -> usize {
        self.rate as usize * 10
    }
}

/// What all threads of a run share: its clock, its failures, and whether it is over.
struct Run {
    started_at: Instant,
    is_over: AtomicBool,
    /// Each step of a workload holds this shared, so that the calendar can pause them all.
    steps: RwLock<()>,
    failures: Mutex<Vec<String>>,
    shutdown: ShutdownSignal,
}

impl Run {
    fn log(&self, text: &str) {
        note(&format!("{:>6} s  {text}", self.started_at.elapsed().as_secs()));
    }

    /// Records a failure and ends the load, so that the logs end near its cause.
    fn fail(&self, what: String) {
        self.log(&format!("FAILED: {what}"));
        lock(&self.failures).push(what);
        self.is_over.store(true, Ordering::Relaxed);
    }

    fn is_over(&self) -> bool {
        self.is_over.load(Ordering::Relaxed)
    }
}

fn failure(what: impl std::fmt::Display) -> CliError {
    CliError::new("soak", what)
}

/// Runs `kanjo drill soak`.
pub fn run(ctx: &Context, args: &SoakArgs) -> CliResult {
    if args.duration < DURATION_MIN {
        return Err(CliError::usage("--duration must be at least 3m, or no member would prune"));
    }
    if args.duration > DURATION_MAX {
        return Err(CliError::usage("--duration must be at most 7d"));
    }
    let calendar = Calendar::start()?;
    let temporary = tempfile::Builder::new().prefix("kanjo-soak").tempdir();
    let mut temporary = temporary.map_err(|error| CliError::new("file", error))?;
    let dir = args.data.as_deref().unwrap_or(temporary.path());
    let dir = std::path::absolute(dir).map_err(|error| CliError::file(dir, error))?;
    if args.data.is_some() && dir.exists() {
        let message = format!("{} already exists", dir.display());
        return Err(CliError::new("already_exists", message).hint("choose another --data"));
    }
    let report = soak(args, &dir, calendar)
        .and_then(|report| finish(ctx, &report, args.report.as_deref(), "the soak failed"));
    if report.as_ref().is_err_and(|it| it.code != "interrupted") && dir.join("logs").exists() {
        temporary.disable_cleanup(args.data.is_none());
        note(&format!("The data and the logs are in {}.", dir.display()));
    }
    report
}

fn soak(args: &SoakArgs, dir: &Path, calendar: Calendar) -> CliResult<Report> {
    let shutdown = ShutdownSignal::listen(false)?;
    note("Starting the cluster, the business zone, PostgreSQL and the services");
    let (mut deployment, world) = Deployment::start(args, dir, calendar)?;
    let started_at = Instant::now();
    let is_over = false.into();
    let failures = Mutex::default();
    let run = Run { started_at, is_over, steps: RwLock::default(), failures, shutdown };
    let monitor = monitor::Monitor::new(&mut deployment, args.duration);
    let (samples, activity, faults) = std::thread::scope(|scope| {
        let samples = scope.spawn(|| monitor.watch(&run, &world));
        let activity = scope.spawn(|| workloads::run_all(&run, &world, args));
        let faults = faults::inject_all(&run, &mut deployment, &world, args);
        run.is_over.store(true, Ordering::Relaxed);
        let panicked = |_| failure("a thread panicked");
        CliResult::Ok((
            samples.join().map_err(panicked)?,
            activity.join().map_err(panicked)?,
            faults,
        ))
    })?;
    check_interrupt(&run.shutdown)?;
    let mut report = Report {
        options: format!(
            "--duration {} --rate {} --seed {}",
            duration(ms(args.duration)),
            args.rate,
            args.seed
        ),
        duration: args.duration,
        closes: args.closes(),
        customers: args.customers(),
        postgres: deployment.postgres.name.clone(),
        samples,
        activity,
        faults,
        repairs: deployment.injector.repairs,
        retries: world.retries.counts(),
        checks: Vec::new(),
    };
    run.log("the load has stopped");
    report.checks = checks::run_all(&run, &mut deployment, &world, &report, &monitor);
    check_interrupt(&run.shutdown).map(|()| report)
}
