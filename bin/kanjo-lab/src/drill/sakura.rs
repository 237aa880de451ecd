//! The Sakura e-money experiment: accounts with balances 1 … N pay their whole balance while nodes
//! fail and recover.
//!
//! ```text
//!  pass 1, spread over all nodes              pass 2, all to node-1
//!    ├ three nodes, with the accounts           ├ likewise, and a witness
//!    ├ two nodes stop gracefully                ├ two nodes are killed, one by one
//!    ├ all traffic goes to node-1               ├ …
//!    ├ both restart and catch up                ├ …
//!    └ received = 1 + … + N on every node, tables identical, kanjo verify
//! ```
//! Each pass has its own ledger, so both start from the same state and only one needs disk space at
//! a time. An audit of the full size takes about as long as the payments, so it runs beside them.

use super::common::{finish, retrying_limits, save};
use super::recorder::Recorder;
use super::report::{PassResult, Report};
use super::sakura_setup::{self, OFFLINE_NODES, Resources, take_offline};
use super::schedule::{ACCOUNTS, Schedule, ScheduleArgs};
use crate::bench::accounts::{self, Workload, WorkloadConfig};
use crate::bench::growth::disk_bytes;
use crate::bench::members::{TestCluster, wait_until};
use crate::bench::{bar, prepare, print_above_bar};
use clap::{Args, ValueEnum};
use kanjo_cli_devnet::load::{self, LoadOptions, Outcome, Pace, Request, Source};
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::external::Binary;
use kanjo_cli_kit::process::Process;
use kanjo_client::{Client, Page};
use kanjo_types::quorum::Quorum;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// Number of executors.
const NODES: usize = 3;
/// Payments per request, and number of receiving wallets.
const PAYMENTS_PER_REQUEST: u64 = 500;
const RECEIVERS: u64 = 1_000;
/// Number of blocks listed in the report.
const BLOCKS_SHOWN: usize = 10;
/// Timeout for the two nodes to catch up, from the last payment. Until then, a machine that cannot
/// keep the pace has no CPU time to spare for them.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(3_600);
/// Request timeout.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(600);

/// A pass of the experiment.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum PassKind {
    /// Spread payments over all nodes; stop two of them gracefully.
    Spread,
    /// Send all payments to one node; kill the other two.
    One,
}

impl PassKind {
    fn name(self) -> &'static str {
        match self {
            Self::Spread => "spread",
            Self::One => "one",
        }
    }

    /// Returns the number of witnesses. A node that stops gracefully leaves the quorum first, but
    /// the last survivor of a kill is a majority only together with a witness.
    fn witnesses(self) -> usize {
        usize::from(self == Self::One)
    }
}

/// Options of `kanjo drill sakura`.
#[derive(Debug, Args)]
pub struct SakuraArgs {
    /// Number of accounts, with balances of 1 … N base units.
    #[arg(long, value_name = "N", default_value_t = ACCOUNTS,
        value_parser = clap::value_parser!(u64).range(10_000..=100_000_000))]
    accounts: u64,
    #[command(flatten)]
    schedule: ScheduleArgs,
    /// Run only this pass (default: both in turn).
    #[arg(long, value_name = "PASS")]
    only: Option<PassKind>,
    /// Connections, each with one request in flight.
    #[arg(long, value_name = "N", default_value_t = 12,
        value_parser = crate::bench::count(1, 256))]
    connections: usize,
    /// Write the report to FILE (Markdown), with a chart of each pass next to it.
    #[arg(long, value_name = "FILE")]
    report: Option<PathBuf>,
    /// Keep the clusters in DIR/spread and DIR/one; by default each is removed after its pass.
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// Path of the sentinel binary (default: next to this binary).
    #[arg(long, value_name = "FILE")]
    sentinel: Option<PathBuf>,
}

/// Runs `kanjo drill sakura`.
pub fn run(ctx: &Context, args: &SakuraArgs) -> CliResult {
    let temporary = tempfile::tempdir().map_err(|error| CliError::new("file", error))?;
    kanjo_cli_kit::interrupt::remove_on_interrupt(temporary.path().to_path_buf());
    let top = args.data.as_deref().unwrap_or(temporary.path());
    std::fs::create_dir_all(top).map_err(|error| CliError::file(top, error))?;
    let all = args.only.map_or_else(|| vec![PassKind::Spread, PassKind::One], |only| vec![only]);
    let dirs: Vec<PathBuf> = all.iter().map(|kind| top.join(kind.name())).collect();
    if let Some(taken) = dirs.iter().find(|dir| dir.exists()) {
        let message = format!("{} already exists", taken.display());
        return Err(CliError::new("already_exists", message).hint("choose another --data"));
    }
    let resources = {
        let witnesses: Vec<usize> = all.iter().map(|kind| kind.witnesses()).collect();
        Resources::check(ctx, top, args.accounts, &witnesses, args.data.is_some())?
    };
    let schedule = Schedule::new(args.accounts, &args.schedule);
    let (only, connections) = (args.only.map(PassKind::name), args.connections);
    let mut report = Report { schedule, only, connections, passes: Vec::new() };
    let last = dirs.last().cloned();
    for (kind, dir) in all.into_iter().zip(dirs) {
        let (pass, audit) = PassRunner { ctx, args, schedule, planned: kind == PassKind::Spread }
            .pass(&dir, kind, resources)?;
        report.passes.push(pass);
        // The audit can take an hour, and an interruption must not lose the measurements.
        save(&report, args.report.as_deref())?;
        sakura_setup::say(ctx, "The tables are identical; waiting for the audit");
        if let Some(pass) = report.passes.last_mut() {
            let since = Instant::now();
            pass.verified = Some(audit.passed(pass.tables.height));
            pass.checks += since.elapsed();
            if !ctx.json {
                pass.summary().print();
            }
        }
        // Free the disk space for the next pass. The last one is removed after the report is
        // written.
        if args.data.is_none() && Some(&dir) != last.as_ref() {
            std::fs::remove_dir_all(&dir).map_err(|error| CliError::file(&dir, error))?;
        }
    }
    finish(ctx, &report, args.report.as_deref(), "the drill failed: see above")?;
    // Report a failed cleanup, which would leave tens of gigabytes behind.
    let top = temporary.path().to_path_buf();
    temporary.close().map_err(|error| CliError::file(&top, error).hint("remove it manually"))
}

/// The payments, in the order of their accounts. Each request is signed shortly before it is due.
struct Payments<'a>(&'a Workload);

impl Source for Payments<'_> {
    fn request(&self, position: usize) -> CliResult<Option<Request<'_>>> {
        let first = position as u64 * PAYMENTS_PER_REQUEST + 1;
        let numbers = first..(first + PAYMENTS_PER_REQUEST).min(self.0.config.accounts + 1);
        let signed = self.0.sign_payments(numbers)?;
        let (transactions, payments) = (signed.transactions, signed.payments);
        Ok((payments > 0).then(|| Request { bytes: signed.bytes.into(), transactions, payments }))
    }
}

/// `kanjo verify --follow`, at the lowest priority so that it takes the CPU time that is left.
struct Audit(Process);

impl Audit {
    fn start(dir: &Path, data: &Path, resources: Resources) -> CliResult<Self> {
        let mut command = Command::new("nice");
        command.args(["-n", "19"]).arg(Binary::Kanjo.path()?).args(["verify", "--follow"]);
        command.arg("--data").arg(data).arg("--scratch").arg(dir);
        command.args(resources.cache_args()).arg("--json");
        Process::spawn("kanjo verify", command, None).map(Self)
    }

    /// Waits for the verdict, which needs the node to have stopped. Passes only if the audit has
    /// covered `height`.
    fn passed(mut self, height: u64) -> bool {
        let is_ok = self.0.wait(Duration::MAX).is_some_and(|status| status.success());
        let output: String = std::iter::from_fn(|| self.0.next_line(Duration::MAX)).collect();
        let report: serde_json::Value = serde_json::from_str(&output).unwrap_or_default();
        let is_whole = report.get("blocks").and_then(serde_json::Value::as_u64) > Some(height);
        if !is_ok || !is_whole {
            kanjo_cli_kit::output::text::note(&format!("kanjo verify: {output}"));
        }
        is_ok && is_whole
    }
}

/// Runs one pass.
struct PassRunner<'a> {
    ctx: &'a Context,
    args: &'a SakuraArgs,
    schedule: Schedule,
    /// If set, payments go to all nodes and two stop gracefully. Otherwise they go to one node and
    /// two are killed.
    planned: bool,
}

impl PassRunner<'_> {
    /// Runs the pass, from creating a cluster in `dir` to stopping it. The audit goes on.
    fn pass(
        &self,
        dir: &Path,
        kind: PassKind,
        resources: Resources,
    ) -> CliResult<(PassResult, Audit)> {
        let Self { ctx, args, planned, .. } = *self;
        let (accounts, payments, times, legs) = (args.accounts, args.accounts, 1, None);
        let shape = WorkloadConfig {
            accounts,
            payments,
            times,
            batch_size: legs,
            payments_per_request: PAYMENTS_PER_REQUEST,
            receivers: RECEIVERS,
        };
        let operator = accounts::operator()?;
        let plan = accounts::plan(&operator)?;
        let (sentinel, limits) = (args.sentinel.as_ref(), retrying_limits(RESPONSE_TIMEOUT));
        let (mut members, genesis) =
            TestCluster::start(plan, dir, NODES, kind.witnesses(), sentinel, limits)?;
        let bench = Workload::new(&genesis, operator, &shape)?;

        let (start, first) =
            (Instant::now(), Client::with_limits(&members.addresses_from(0), limits)?);
        // The default floor would not let a single executor go on.
        let floor = if planned { Quorum::ONE } else { Quorum { signers: 2, executors: 1 } };
        prepare::submit(&first, &bench.set_floor(floor, "drill: two of three nodes go offline"))?;
        sakura_setup::run(ctx, &mut members, &bench, resources)?;
        let setup = start.elapsed();
        sakura_setup::say(ctx, &format!("Set up after {} s; starting payments", setup.as_secs()));

        let audit = Audit::start(dir, &members.member(0)?.dir, resources)?;
        let watch = Recorder::new();
        let (outcome, outage) = self.pay(&mut members, &Payments(&bench), &watch)?;
        let ((seconds, events), paid_at) = (watch.finish(), Instant::now());

        let tables = members.compare_table_roots()?;
        let received = members.executors().into_iter().map(|it| prepare::received(&bench, &it));
        let received = received.collect::<CliResult<_>>()?;
        let page = Page { before: Some(outage.height_before + 1), limit: Some(BLOCKS_SHOWN) };
        let blocks = first.blocks(page)?.blocks;
        members.stop()?;
        let result = PassResult {
            planned,
            setup,
            checks: paid_at.elapsed(),
            outcome,
            outage,
            seconds,
            events,
            received,
            expected: shape.sum(),
            tables,
            blocks,
            disk_bytes: disk_bytes(dir).map_err(|error| CliError::file(dir, error))?,
            verified: None,
        };
        Ok((result, audit))
    }

    /// Sends all payments while two nodes go offline and recover.
    fn pay(
        &self,
        members: &mut TestCluster,
        requests: &dyn Source,
        watch: &Recorder,
    ) -> CliResult<(Outcome, Outage)> {
        let Self { ctx, args, schedule, planned } = *self;
        let spread = if planned { NODES } else { 1 };
        let clients = (0..spread).map(|index| {
            let addresses = members.addresses_from(index);
            // In the single-node pass, the client never fails over.
            let one = addresses.split(',').next().unwrap_or_default();
            Client::with_limits(
                if planned { &addresses } else { one },
                retrying_limits(RESPONSE_TIMEOUT),
            )
        });
        let clients = clients.collect::<Result<Vec<Client>, _>>()?;
        let pace = schedule.rate.map(|rate| Pace { rate, each: PAYMENTS_PER_REQUEST });
        let connections = args.connections;
        let sending = LoadOptions { clients: &clients, connections, pace };
        let paid = bar(ctx, "Payments", schedule.accounts);
        let (heights, is_over) = (members.heights()?, AtomicBool::new(false));
        let note = |what: &str| {
            print_above_bar(ctx, &paid, &format!("  {:>5} s  {what}", watch.elapsed().as_secs()));
            watch.record_event(what);
        };
        let (outcome, outage) = std::thread::scope(|scope| {
            scope.spawn(|| watch.show_progress(ctx, &paid, &heights, &is_over));
            let load = scope.spawn(|| {
                let outcome = load::run(&sending, requests, &|answered| {
                    watch.record_response(answered);
                    paid.set_position(answered.total);
                });
                outcome.inspect(|_| note("last payment acknowledged"))
            });
            let outage = self.outage(members, watch, &note, &|| load.is_finished());
            let outcome = load
                .join()
                .unwrap_or_else(|_| Err(CliError::new("load", "the load generator panicked")));
            is_over.store(true, Ordering::Relaxed);
            (outcome, outage)
        });
        paid.finish_and_clear();
        Ok((outcome?, outage?))
    }

    /// Takes two nodes offline and brings them back. Stops waiting for payments once the load
    /// generator has ended, for example after an error.
    fn outage(
        &self,
        members: &mut TestCluster,
        watch: &Recorder,
        note: &dyn Fn(&str),
        has_ended: &dyn Fn() -> bool,
    ) -> CliResult<Outage> {
        let Self { schedule, planned, .. } = *self;
        wait_until(Duration::MAX, || {
            has_ended() || watch.total() >= schedule.payments_before_outage(planned)
        });
        let first =
            Client::with_limits(&members.addresses_from(0), retrying_limits(RESPONSE_TIMEOUT))?;
        let (began, height_before) = (watch.elapsed(), first.status()?.height);
        let names = members.names();
        for index in OFFLINE_NODES {
            let name = names.get(index).cloned().unwrap_or_default();
            let role = if members.leader()? == name { ", the leader," } else { "" };
            take_offline(members, index, planned)?;
            note(&format!(
                "{name}{role} {}",
                if planned { "stopped as planned" } else { "killed" }
            ));
        }
        let from = watch.elapsed();
        note(if planned { "one node left" } else { "one node left, with the witness" });
        let length = Duration::from_secs(schedule.outage_s);
        wait_until(length, || has_ended() || schedule.should_end_outage(watch.total()));
        let to = watch.elapsed();
        note("both nodes restarted");
        members.resume(&OFFLINE_NODES)?;
        note("both nodes have loaded their data and are catching up");
        let are_back = || OFFLINE_NODES.iter().all(|index| members.is_caught_up(*index));
        wait_until(Duration::MAX, || has_ended() || are_back());
        if !wait_until(RECOVERY_TIMEOUT, are_back) {
            let what = "the nodes had not caught up an hour after the last payment";
            return Err(CliError::new("resynchronise", what));
        }
        note("both nodes caught up and rejoined the quorum");
        let recovery_time = watch.elapsed().saturating_sub(to);
        Ok(Outage { began, height_before, from, to, recovery_time })
    }
}

/// Timeline of the outage. Points in time are measured from the first payment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Outage {
    /// When the shutdown of the first node began.
    pub began: Duration,
    /// The latest final height at that time.
    pub height_before: u64,
    /// When both nodes were offline.
    pub from: Duration,
    /// When they were restarted.
    pub to: Duration,
    /// Time from the restart until both were voting and caught up.
    pub recovery_time: Duration,
}
