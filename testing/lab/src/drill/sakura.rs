//! The Sakura e-money experiment: accounts with balances 1 … N pay their whole balance while nodes
//! fail and recover.
//!
//! ```text
//!  pass 1, spread over all nodes              pass 2, all to node-1
//!    ├ new cluster, lower floor, accounts       ├ likewise
//!    ├ two nodes stop gracefully                ├ two nodes are killed, one by one
//!    ├ all traffic goes to node-1               ├ …
//!    ├ both restart and catch up                ├ …
//!    └ received = 1 + … + N on every node, tables identical, kanjo verify
//! ```
//! Each pass has its own ledger, so both start from the same state and only one needs disk space at
//! a time.

use super::common::{finish, retrying_limits, verify};
use super::recorder::Recorder;
use super::report::{PassResult, Report};
use super::schedule::{ACCOUNTS, Schedule, ScheduleArgs};
use crate::bench::accounts::{self, Workload, WorkloadConfig};
use crate::bench::growth::disk_bytes;
use crate::bench::members::{TestCluster, wait_until};
use crate::bench::metrics::MetricsSample;
use crate::bench::{bar, prepare, print_above_bar};
use clap::{Args, ValueEnum};
use kanjo_cli_devnet::load::{self, LoadOptions, Outcome, Pace, Source};
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::output::format::bytes;
use kanjo_cli_kit::output::text::grouped;
use kanjo_client::{Client, Page};
use kanjo_types::quorum::Quorum;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// Numbers of executors and witnesses.
const NODES: usize = 3;
const WITNESSES: usize = 1;
/// With two executors offline, one executor and the witness must be a quorum. The default floor
/// forbids that, so the governor lowers it.
const FLOOR: Quorum = Quorum { signers: 2, executors: 1 };
/// Indices of the two nodes that go offline. The first node stays up and takes all traffic.
const OFFLINE_NODES: [usize; 2] = [2, 1];
/// Payments per request, and number of receiving wallets.
const PAYMENTS_PER_REQUEST: u64 = 1_000;
const RECEIVERS: u64 = 1_000;
/// Above this many accounts, signed payments are kept in a file instead of in memory.
const IN_MEMORY_MAX: u64 = 2_000_000;
/// Number of blocks listed in the report.
const BLOCKS_SHOWN: usize = 10;
/// Timeouts for a killed member to be ejected from the quorum, and for it to recover.
const EJECTION_TIMEOUT: Duration = Duration::from_secs(120);
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(1_800);
/// Timeout for the accounts to be flushed to the state store.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1_800);
/// Request timeout.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(600);

/// Disk bytes per account and its payment, summed over all members: logs, the state store, the
/// index and the signed-payment file. Measured and rounded up.
const DISK_BYTES_PER_ACCOUNT: u64 = 6_600;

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
    if let Some(free) = kanjo_node::persist::data::disk_free(top) {
        let at_once = if args.data.is_some() { all.len() as u64 } else { 1 };
        check_disk_space(args.accounts, at_once, free)?;
    }
    let schedule = Schedule::new(args.accounts, &args.schedule);
    let (mut passes, last) = (Vec::new(), dirs.last().cloned());
    for (kind, dir) in all.into_iter().zip(dirs) {
        let pass =
            PassRunner { ctx, args, schedule, planned: kind == PassKind::Spread }.pass(&dir)?;
        if !ctx.json {
            pass.print();
        }
        passes.push(pass);
        // Free the disk space for the next pass. The last one is removed after the report is
        // written.
        if args.data.is_none() && Some(&dir) != last.as_ref() {
            std::fs::remove_dir_all(&dir).map_err(|error| CliError::file(&dir, error))?;
        }
    }
    let (only, connections) = (args.only.map(PassKind::name), args.connections);
    let report = Report { schedule, only, connections, passes };
    finish(ctx, &report, args.report.as_deref(), "the drill failed: see above")?;
    // Report a failed cleanup, which would leave tens of gigabytes behind.
    let top = temporary.path().to_path_buf();
    temporary.close().map_err(|error| CliError::file(&top, error).hint("remove it manually"))
}

/// Checks free disk space up front, so that the run does not fail half an hour in.
fn check_disk_space(accounts: u64, clusters: u64, free: u64) -> CliResult {
    let needed = accounts * DISK_BYTES_PER_ACCOUNT * clusters;
    if free >= needed {
        return Ok(());
    }
    let (needed, free) = (bytes(needed), bytes(free));
    let message = format!(
        "{} accounts need {needed} of disk space, but only {free} are free",
        grouped(accounts)
    );
    let next = "use fewer --accounts, or another disk: set TMPDIR=DIR, \
            or pass --data DIR to keep the data";
    Err(CliError::new("disk", message).hint(next))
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
    /// Runs the pass, from creating a cluster in `dir` to verifying its ledger.
    fn pass(&self, dir: &Path) -> CliResult<PassResult> {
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
            TestCluster::start(plan, dir, NODES, WITNESSES, sentinel, limits)?;
        let bench = Workload::new(&genesis, operator, &shape)?;

        let file = (payments > IN_MEMORY_MAX).then(|| dir.join("payments"));
        let (start, progress) = (Instant::now(), bar(ctx, "Accounts", accounts));
        let first = Client::with_limits(&members.addresses_from(0), limits)?;
        prepare::submit(
            &first,
            &bench.set_floor(FLOOR, "drill: two of three executors go offline"),
        )?;
        let prepared = prepare::run(&bench, &first, file.as_deref(), &progress);
        progress.finish_and_clear();
        let requests = prepared?.requests;
        let waited_for_flush = !planned && file.is_some();
        if waited_for_flush {
            wait_for_flush(ctx, &members, &first)?;
        }
        let setup = start.elapsed();
        print_above_bar(
            ctx,
            &progress,
            &format!("  Accounts ready after {} s; starting payments", setup.as_secs()),
        );

        let watch = Recorder::new();
        let (outcome, outage) = self.pay(&mut members, &*requests, &watch)?;
        let (seconds, events) = watch.finish();
        drop(requests);
        if let Some(file) = file {
            std::fs::remove_file(&file).map_err(|error| CliError::file(&file, error))?;
        }

        let tables = members.compare_table_roots()?;
        let received = members.executors().into_iter().map(|it| prepare::received(&bench, &it));
        let received = received.collect::<CliResult<_>>()?;
        let page = Page { before: Some(outage.height_before + 1), limit: Some(BLOCKS_SHOWN) };
        let blocks = first.blocks(page)?.blocks;
        let dirs = members.dirs();
        members.stop()?;
        Ok(PassResult {
            planned,
            setup,
            waited_for_flush,
            outcome,
            outage,
            seconds,
            events,
            received,
            expected: shape.sum(),
            tables,
            blocks,
            disk_bytes: disk_bytes(dir).map_err(|error| CliError::file(dir, error))?,
            verified: verify(ctx, &dirs)?,
        })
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
        // Accounts are generated in chunks, so requests are somewhat smaller than the nominal size.
        let each = requests.request(0)?.map_or(PAYMENTS_PER_REQUEST, |first| first.payments);
        let pace = schedule.rate.map(|rate| Pace { rate, each });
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
            members.halt(index, planned)?;
            note(&format!(
                "{name}{role} {}",
                if planned { "stopped as planned" } else { "killed" }
            ));
            // Four voters need a quorum of three. Two suffice once the first node has been ejected.
            let is_first = OFFLINE_NODES.first() == Some(&index);
            if is_first && !wait_until(EJECTION_TIMEOUT, || members.is_out(index).unwrap_or(false))
            {
                let message = format!("{name} was still in the quorum after 2 minutes");
                return Err(CliError::new("quorum", message));
            }
        }
        let from = watch.elapsed();
        note("one node left, with the witness");
        let length = Duration::from_secs(schedule.outage_s);
        wait_until(length, || has_ended() || schedule.should_end_outage(watch.total()));
        let to = watch.elapsed();
        note("both nodes restarted");
        members.resume(&OFFLINE_NODES)?;
        note("both nodes have loaded their data and are catching up");
        if !wait_until(RECOVERY_TIMEOUT, || {
            OFFLINE_NODES.iter().all(|index| members.is_caught_up(*index))
        }) {
            return Err(CliError::new(
                "resynchronise",
                "the nodes had not caught up after 30 minutes",
            ));
        }
        note("both nodes caught up and rejoined the quorum");
        let recovery_time = watch.elapsed().saturating_sub(to);
        Ok(Outage { began, height_before, from, to, recovery_time })
    }
}

/// Waits until every executor has flushed the accounts, as in a ledger whose accounts are more
/// than a few minutes old. Otherwise a killed node would have to redo millions of account
/// creations.
fn wait_for_flush(ctx: &Context, members: &TestCluster, first: &Client) -> CliResult {
    let height = first.status()?.height;
    let waited = bar(ctx, "Flush", height);
    let clients = members.executors();
    let is_flushed = wait_until(FLUSH_TIMEOUT, || {
        let held =
            clients.iter().map(|client| MetricsSample::fetch(client).map_or(0, |it| it.flushed));
        let held = held.min().unwrap_or(0);
        waited.set_position(held);
        held >= height
    });
    waited.finish_and_clear();
    let message = "the accounts were not flushed within 30 minutes";
    if is_flushed { Ok(()) } else { Err(CliError::new("flush", message)) }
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
