//! Sharding drill: the chain splits and joins, and old blocks move as nodes are added and killed.
//!
//! ```text
//!  load   low ── high ── low ── high ───────────────────────────────── drained
//!  chain         splits  joins
//!  nodes  3                     5: two join   4: kill -9   3: kill -9  audit
//! ```
//! # Invariants
//! - The two victims shared partitions, whose copies the survivors must restore twice.
//! - Three of the five members stay alive, as the default quorum floor requires.

mod audit;
mod load;
mod report;
mod scenario;

use super::common::{check_interrupt, finish, verify, wait};
use crate::bench::count;
use audit::SurvivorAudit;
use clap::Args;
use kanjo_chaos::checker::{Checker, Findings, require_none};
use kanjo_chaos::workload::Workload;
use kanjo_cli_devnet::launch::{Binaries, Cluster, Member};
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::output::text::{grouped, note, parse_duration};
use kanjo_cli_kit::shutdown::ShutdownSignal;
use kanjo_cli_operate::cluster::init::ClusterPlan;
use kanjo_client::{Client, Limits};
use load::Load;
use report::Report;
use scenario::Scenario;
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

/// The end of `--help`.
pub const HELP: &str = "Example:\n  kanjo drill shards\n  \
    kanjo drill shards --copies 3 --report shards.md\n  \
    kanjo drill shards --accounts 200 --rate 100 --duration 2s --json\n\n\
    Starts three nodes, on which random accounts pay each other. Raises the load until the chain\n\
    splits, and lowers it until the chain joins. Under load, it then adds two nodes, kills the\n\
    leader, waits for re-partitioning, and kills a node that shared partitions with it. Every\n\
    survivor must end with exact balances, prove payments of all ages, and pass `kanjo verify`.";

/// The numbers of members at the start, and after the cluster has grown.
const FOUNDERS: usize = 3;
const MEMBERS: usize = 5;
/// The split rate and the low load are `--rate` divided by these.
const SPLIT_DIVISOR: u64 = 3;
const LOW_DIVISOR: u64 = 10;
// Sub-chains join below half of the split rate.
const _: () = assert!(LOW_DIVISOR > 2 * SPLIT_DIVISOR);
/// Timeout for each step of the drill, and for all attempts at one payment.
const TIMEOUT: Duration = Duration::from_secs(120);
/// The replay window. Blocks are sharded only once they have left it.
const WINDOW: Duration = Duration::from_secs(20);
/// The validity period of a payment, which must be within that window.
const VALID_FOR: Duration = Duration::from_secs(18);
/// Timeout for one attempt at a payment.
const SUBMIT_TIMEOUT: Duration = Duration::from_secs(10);

/// Options of `kanjo drill shards`.
#[derive(Debug, Args)]
pub struct ShardsArgs {
    /// Number of nodes that hold each old block: 2 or 3. Five nodes keep 3 in any case.
    #[arg(long, value_name = "N", default_value_t = 2,
        value_parser = clap::value_parser!(u16).range(2..=FOUNDERS as i64))]
    copies: u16,
    /// Number of accounts.
    #[arg(long, value_name = "N", default_value_t = 5_000, value_parser = count(100, 1_000_000))]
    accounts: usize,
    /// Payments per second at the high load. The chain splits above a third of it, and the low load
    /// is a tenth.
    #[arg(long, value_name = "N", default_value_t = 1_500,
        value_parser = clap::value_parser!(u64).range(100..=100_000))]
    rate: u64,
    /// Time for which the load continues after each step.
    #[arg(long, value_name = "DURATION", default_value = "8s", value_parser = parse_duration)]
    duration: Duration,
    /// Write the report to FILE (Markdown), with its pictures next to it.
    #[arg(long, value_name = "FILE")]
    report: Option<PathBuf>,
    /// Keep the nodes' data and logs in DIR, which must not exist (default: a temporary directory).
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
}

impl ShardsArgs {
    fn node_args(&self) -> Vec<String> {
        vec![
            "--sub-chains=4".to_owned(),
            "--segment-bytes=1048576".to_owned(),
            "--flush-interval-s=5".to_owned(),
            format!("--snapshot-interval={}", 5 * self.rate),
            format!("--split-rate={}", self.rate / SPLIT_DIVISOR),
        ]
    }
}

/// Returns the members that have not been killed.
fn survivors(cluster: &Cluster) -> impl Iterator<Item = &Member> {
    cluster.members.iter().filter(|member| member.node.is_some())
}

/// Returns a client of each survivor. They do not retry, so the drill sees every error.
fn clients(cluster: &Cluster) -> CliResult<Vec<Client>> {
    let limits = Limits { submit: SUBMIT_TIMEOUT, attempts: 1, ..Limits::default() };
    survivors(cluster).map(|member| Ok(Client::with_limits(member.api(), limits)?)).collect()
}

/// Runs `kanjo drill shards`.
pub fn run(ctx: &Context, args: &ShardsArgs) -> CliResult {
    if let Some(taken) = args.data.as_ref().filter(|dir| dir.exists()) {
        let message = format!("{} already exists", taken.display());
        return Err(CliError::new("already_exists", message).hint("choose another --data"));
    }
    let shutdown = &ShutdownSignal::listen(false)?;
    // Dropped in reverse order, also after an error: the members stop before their data goes.
    let temporary = tempfile::tempdir().map_err(|error| CliError::new("file", error))?;
    let dir = args.data.as_deref().unwrap_or(temporary.path());
    note(&format!("Starting {FOUNDERS} nodes with {} copies of each old block", args.copies));
    let binaries = Binaries::find(None, None)?;
    let mut ledger = Workload::genesis_plan("Kanjo shards drill")?;
    ledger.replay_window = WINDOW;
    ledger.idempotency_window = Duration::from_secs(1);
    let mut plan = ClusterPlan::local(ledger, MEMBERS, 0, &binaries.kanjo)?;
    plan.copies = Some(args.copies);
    let joiners: Vec<_> = plan.nodes.drain(FOUNDERS..).map(|it| (it.name, it.endpoints)).collect();
    let (mut cluster, genesis) = Cluster::create(&plan, dir, &binaries)?;
    cluster.members.iter_mut().for_each(|member| member.node_args = args.node_args());
    cluster.start()?;
    let founders = clients(&cluster)?;

    note(&format!("Creating {} accounts", grouped(args.accounts as u64)));
    let governor = Client::new(&cluster.apis().join(","))?;
    let workload = Workload::open(&genesis, &governor, args.accounts, VALID_FOR)?;
    // It does not retry either: once the partitions are in place, every read must succeed.
    let checker = &Checker::new(Duration::ZERO, Some(shutdown));
    checker.wait_for_height(&founders, governor.status()?.height)?;

    let load = Load::new(workload, founders, args.rate / LOW_DIVISOR);
    let start = SystemTime::now();
    let mut scenario = Scenario { args, shutdown, checker, load: &load, cluster: &mut cluster };
    let (join, stages) = std::thread::scope(|scope| {
        let sender = scope.spawn(|| load.run());
        let result = scenario.run(&governor, &joiners).and_then(|result| {
            load.workload.stop();
            let is_drained = || Ok(sender.is_finished().then_some(()));
            wait(shutdown, "the load has drained", TIMEOUT, is_drained).map(|()| result)
        });
        load.abort();
        sender.join().map_err(|_| CliError::new("load", "a client panicked"))?.and(result)
    })?;

    note("Checking every acknowledgement, and every balance on every survivor");
    let verdict = checker.check_cluster(&clients(&cluster)?, &load.workload)?;
    require_none(verdict.violations().filter(|it| !audit::is_reported(it.kind)))?;
    let mut audits: Vec<_> = verdict.nodes.iter().map(SurvivorAudit::of).collect();
    let dirs: Vec<PathBuf> = survivors(&cluster).map(|member| member.dir.clone()).collect();
    cluster.stop(|waited| waited > TIMEOUT).into_iter().next().map_or(Ok(()), Err)?;
    for (audit, dir) in audits.iter_mut().zip(dirs) {
        note(&format!("Verifying the ledger of {}", audit.name));
        audit.verified = verify(ctx, &[dir])?;
        check_interrupt(shutdown)?;
    }
    let recording = load.recorder.recording();
    let (seconds, events) = (recording.seconds(), recording.events);
    let report = Report {
        args,
        join,
        stages,
        sub_chains: audit::sub_chains_by_second(&verdict.headers, start, seconds.len()),
        seconds,
        events,
        acknowledged: load.workload.history.acknowledged(),
        retries: load.submitter.retries.counts(),
        findings: Findings::of(verdict.violations()),
        survivors: audits,
    };
    finish(ctx, &report, args.report.as_deref(), "the drill failed: see above")
}
