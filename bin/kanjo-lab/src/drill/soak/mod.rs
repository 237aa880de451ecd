//! `kanjo drill soak`: all features at once on three nodes, under kills, partitions and bit flips.
//!
//! ```text
//!  workloads ──▶ 3 nodes, each with SQL, backups, snapshots and pruning ◀── faults, one at a time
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

mod checks;
mod deployment;
mod faults;
mod model;
mod monitor;
mod report;
mod workloads;

use super::common::{check_interrupt, finish, ms};
use clap::Args;
use deployment::Deployment;
use kanjo_chaos::workload::lock;
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::output::text::{duration, note, parse_duration};
use kanjo_cli_kit::shutdown::ShutdownSignal;
use report::Report;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// The help text below the options.
pub const HELP: &str = "Examples:\n  kanjo drill soak --report soak.md\n  \
    kanjo drill soak --duration 3m --rate 40 --seed 7\n\n\
    Runs payments with order numbers, holds, SQL and its mirror, contracts, a business zone\n\
    and both kinds of netting on three nodes that back up, build snapshots and prune. Meanwhile\n\
    it kills processes, partitions the network and flips bits. At the end, every node, the\n\
    mirror and the restored backup must agree exactly with what the clients were told, and the\n\
    whole history is audited. It needs PostgreSQL, and for an hour about 5 GiB of disk space.";

/// The shortest run in which the members can prune and each group of faults occurs.
const DURATION_MIN: Duration = Duration::from_secs(180);

/// Options of `kanjo drill soak`.
#[derive(Debug, Args)]
pub struct SoakArgs {
    /// How long the load and the faults last: at least 3m.
    #[arg(long, value_name = "TIME", value_parser = parse_duration, default_value = "1h")]
    duration: Duration,
    /// Payments with order numbers per second. The other workloads keep in proportion.
    #[arg(long, value_name = "N", default_value_t = 50,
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
    /// Returns how long members keep blocks. It is short so that they prune during the run.
    fn retention(&self) -> Duration {
        Duration::from_secs((self.duration.as_secs() / 12).clamp(60, 300))
    }

    /// Returns the ledger's replay window and its idempotency window. Snapshots trail by both.
    fn window(&self) -> Duration {
        Duration::from_secs(self.retention().as_secs() / 3)
    }
}

/// What all threads of a run share: its clock, its failures, and whether it is over.
struct Run {
    started_at: Instant,
    is_over: AtomicBool,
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
    let temporary = tempfile::Builder::new().prefix("kanjo-soak").tempdir();
    let mut temporary = temporary.map_err(|error| CliError::new("file", error))?;
    let dir = args.data.as_deref().unwrap_or(temporary.path());
    let dir = std::path::absolute(dir).map_err(|error| CliError::file(dir, error))?;
    if args.data.is_some() && dir.exists() {
        let message = format!("{} already exists", dir.display());
        return Err(CliError::new("already_exists", message).hint("choose another --data"));
    }
    let report = soak(args, &dir)
        .and_then(|report| finish(ctx, &report, args.report.as_deref(), "the soak failed"));
    if report.as_ref().is_err_and(|it| it.code != "interrupted") && dir.join("logs").exists() {
        temporary.disable_cleanup(args.data.is_none());
        note(&format!("The data and the logs are in {}.", dir.display()));
    }
    report
}

fn soak(args: &SoakArgs, dir: &Path) -> CliResult<Report> {
    let shutdown = ShutdownSignal::listen(false)?;
    note("Starting the cluster, the business zone, PostgreSQL and the services");
    let (mut deployment, world) = Deployment::start(args, dir)?;
    let started_at = Instant::now();
    let is_over = false.into();
    let failures = Mutex::default();
    let run = Run { started_at, is_over, failures, shutdown };
    let monitor = monitor::Monitor::new(&mut deployment, args.duration);
    let (samples, activity, faults) = std::thread::scope(|scope| {
        let samples = scope.spawn(|| monitor.watch(&run, &world));
        let activity = scope.spawn(|| workloads::run_all(&run, &world, args));
        let faults = faults::inject_all(&run, &mut deployment, args);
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
        retention: args.retention(),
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
