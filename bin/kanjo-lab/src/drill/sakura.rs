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
//!
//! A pass goes from one [checkpoint](Checkpoint) to the next, and its cluster is stopped between
//! the steps. A new pass and a resumed one therefore take the same path.

use super::common::{finish, ms, retrying_limits, save};
use super::recorder::{Recorder, Recording};
use super::report::{PassResult, Report};
use super::sakura_checkpoint::{self, Checkpoint, creation_marker};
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
use kanjo_cli_kit::files::read_genesis;
use kanjo_cli_kit::output::text::duration;
use kanjo_cli_kit::process::Process;
use kanjo_client::{Client, Page};
use kanjo_runtime::files::sync_parent;
use kanjo_types::quorum::Quorum;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};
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
/// Interval at which the progress of the payments is saved.
const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(2);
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
    /// Keep the clusters in DIR/spread and DIR/one, and resume the passes that are there. By
    /// default each is removed after its pass.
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
    let _lock = sakura_checkpoint::lock(ctx, top, RESPONSE_TIMEOUT)?;
    let all = args.only.map_or_else(|| vec![PassKind::Spread, PassKind::One], |only| vec![only]);
    let dirs: Vec<PathBuf> = all.iter().map(|kind| top.join(kind.name())).collect();
    let schedule = Schedule::new(args.accounts, &args.schedule);
    let checkpoints = dirs.iter().map(|dir| Checkpoint::read(dir, &schedule.options()));
    let checkpoints = checkpoints.collect::<CliResult<Vec<_>>>()?;
    let resources = {
        let witnesses: Vec<usize> = all.iter().map(|kind| kind.witnesses()).collect();
        Resources::check(ctx, top, args.accounts, &witnesses, args.data.is_some())?
    };
    let (only, connections) = (args.only.map(PassKind::name), args.connections);
    let mut report = Report { schedule, only, connections, passes: Vec::new() };
    let last = dirs.last().cloned();
    for ((kind, dir), checkpoint) in all.into_iter().zip(dirs).zip(checkpoints) {
        let runner = PassRunner { ctx, args, schedule, resources, kind, dir: &dir };
        let mut checkpoint = checkpoint.map_or_else(|| runner.create(), Ok)?;
        let (pass, audit) = runner.pass(&mut checkpoint)?;
        report.passes.push(pass);
        // The audit can take an hour, and the measurements are of use without it.
        save(&report, args.report.as_deref())?;
        sakura_setup::say(ctx, "The tables are identical; waiting for the audit");
        if let Some(pass) = report.passes.last_mut() {
            checkpoint.is_verified = audit.is_none_or(|audit| audit.passed(pass.tables.height));
            checkpoint.save(&dir)?;
            pass.verified = Some(checkpoint.is_verified);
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
struct Payments<'a> {
    workload: &'a Workload,
    valid_until_ms: u64,
    /// The numbers of the requests that have had no response.
    requests: Vec<usize>,
}

impl<'a> Payments<'a> {
    fn remaining(workload: &'a Workload, checkpoint: &Checkpoint) -> Self {
        let responses = checkpoint.recording.responses.iter();
        let answered: BTreeSet<usize> = responses.filter_map(|it| it.request).collect();
        let all = 0..workload.config.accounts.div_ceil(PAYMENTS_PER_REQUEST) as usize;
        let requests = all.filter(|number| !answered.contains(number)).collect();
        Self { workload, valid_until_ms: checkpoint.valid_until_ms, requests }
    }
}

impl Source for Payments<'_> {
    fn request(&self, position: usize) -> CliResult<Option<Request<'_>>> {
        let Some(number) = self.requests.get(position) else { return Ok(None) };
        let first = *number as u64 * PAYMENTS_PER_REQUEST + 1;
        let numbers = first..(first + PAYMENTS_PER_REQUEST).min(self.workload.config.accounts + 1);
        let signed = self.workload.sign_payments(numbers, self.valid_until_ms)?;
        let (transactions, payments) = (signed.transactions, signed.payments);
        Ok(Some(Request { bytes: signed.bytes.into(), transactions, payments }))
    }
}

/// `kanjo verify --follow`, at the lowest priority so that it takes the CPU time that is left.
struct Audit(Process);

impl Audit {
    fn start(dir: &Path, data: &Path, resources: Resources) -> CliResult<Self> {
        // An audit that was killed has left its state behind.
        let scratch = dir.join("audit");
        let emptied = sakura_setup::remove(&scratch).and_then(|()| std::fs::create_dir(&scratch));
        emptied.map_err(|error| CliError::file(&scratch, error))?;
        let mut command = Command::new("nice");
        command.args(["-n", "19"]).arg(Binary::Kanjo.path()?).args(["verify", "--follow"]);
        command.arg("--data").arg(data).arg("--scratch").arg(scratch);
        command.args(resources.cache_args()).args(["--json", "--stop-with-stdin"]);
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
    resources: Resources,
    kind: PassKind,
    dir: &'a Path,
}

impl PassRunner<'_> {
    /// Returns whether payments go to all nodes and two stop gracefully. Otherwise they go to one
    /// node and two are killed.
    fn is_planned(&self) -> bool {
        self.kind == PassKind::Spread
    }

    fn workload(&self, first_member: &Path) -> CliResult<Workload> {
        let config = WorkloadConfig {
            payments_per_request: PAYMENTS_PER_REQUEST,
            receivers: RECEIVERS,
            ..WorkloadConfig::new(self.args.accounts)
        };
        let genesis = read_genesis(&first_member.join("genesis.json"))?;
        Workload::new(&genesis, accounts::operator()?, &config)
    }

    /// Creates the cluster and the receivers, takes two nodes out of the quorum, and stops it.
    fn create(&self) -> CliResult<Checkpoint> {
        let marker = creation_marker(self.dir);
        let emptied = std::fs::write(&marker, "").and_then(|()| sakura_setup::remove(self.dir));
        emptied.map_err(|error| CliError::file(self.dir, error))?;
        let (plan, witnesses) = (accounts::plan(&accounts::operator()?)?, self.kind.witnesses());
        let (sentinel, limits) = (self.args.sentinel.as_ref(), retrying_limits(RESPONSE_TIMEOUT));
        let (mut members, _) =
            TestCluster::start(plan, self.dir, NODES, witnesses, sentinel, limits)?;
        let bench = self.workload(&members.member(0)?.dir)?;
        let first = Client::with_limits(&members.addresses_from(0), limits)?;
        // The default floor would not let a single executor go on.
        let floor =
            if self.is_planned() { Quorum::ONE } else { Quorum { signers: 2, executors: 1 } };
        prepare::submit(&first, &bench.set_floor(floor, "drill: two of three nodes go offline"))?;
        prepare::submit(&first, &bench.receivers())?;
        OFFLINE_NODES.into_iter().try_for_each(|index| take_offline(&mut members, index, true))?;
        let checkpoint = Checkpoint {
            options: self.schedule.options(),
            members: members.names(),
            valid_until_ms: kanjo_client::now_ms() + ms(bench.valid_for),
            ..Checkpoint::default()
        };
        members.stop()?;
        checkpoint.save(self.dir)?;
        let removed = std::fs::remove_file(&marker).and_then(|()| sync_parent(&marker));
        removed.map(|()| checkpoint).map_err(|error| CliError::file(&marker, error))
    }

    /// Reads the stopped cluster, whose nodes will get `node_args`.
    fn open(&self, checkpoint: &Checkpoint, mut node_args: Vec<String>) -> CliResult<TestCluster> {
        // The drill may resume after a reboot, and nobody would confirm the nodes' clocks.
        node_args.extend(["--downtime-max".to_owned(), duration(ms(accounts::VALID_FOR))]);
        let dirs: Vec<_> = checkpoint.members.iter().map(|name| self.dir.join(name)).collect();
        let limits = retrying_limits(RESPONSE_TIMEOUT);
        TestCluster::open(&dirs, &node_args, self.args.sentinel.as_ref(), limits)
    }

    /// Creates the accounts that are missing.
    fn set_up(&self, checkpoint: &mut Checkpoint, bench: &Workload) -> CliResult {
        // One node runs alone, so it has its default cache.
        let (members, mut since) = (self.open(checkpoint, Vec::new())?, Instant::now());
        sakura_setup::run(self.ctx, members, bench, &mut || {
            checkpoint.setup += std::mem::replace(&mut since, Instant::now()).elapsed();
            checkpoint.save(self.dir)
        })?;
        checkpoint.is_set_up = true;
        checkpoint.save(self.dir)
    }

    /// Runs the pass from `checkpoint`, and stops the cluster. The audit goes on, unless it has
    /// passed before.
    fn pass(&self, checkpoint: &mut Checkpoint) -> CliResult<(PassResult, Option<Audit>)> {
        let Self { ctx, dir, resources, .. } = *self;
        let mut members = self.open(checkpoint, resources.cache_args())?;
        let first_dir = members.member(0)?.dir.clone();
        let bench = self.workload(&first_dir)?;
        if !checkpoint.is_set_up {
            self.set_up(checkpoint, &bench)?;
        }
        members.resume(&(0..checkpoint.members.len()).collect::<Vec<_>>())?;
        // Nodes that were recovering from the outage go on with that under load.
        if checkpoint.outage.is_none_or(|outage| outage.recovery_time.is_some()) {
            wait_for_recovery(&members)?;
        }
        sakura_setup::say(ctx, &format!("The setup took {} s", checkpoint.setup.as_secs()));

        let audit = (!checkpoint.is_verified).then(|| Audit::start(dir, &first_dir, resources));
        let audit = audit.transpose()?;
        let (last_run, outage) = self.pay(&mut members, &bench, checkpoint)?;

        let tables = members.compare_table_roots()?;
        let received = members.executors().into_iter().map(|it| prepare::received(&bench, &it));
        let received = received.collect::<CliResult<_>>()?;
        let page = Page { before: Some(outage.height_before + 1), limit: Some(BLOCKS_SHOWN) };
        let blocks = members.member(0)?.client()?.blocks(page)?.blocks;
        members.stop()?;
        let result = PassResult {
            planned: self.is_planned(),
            setup: checkpoint.setup,
            outcome: whole_outcome(&checkpoint.recording, last_run)?,
            outage,
            seconds: checkpoint.recording.seconds(),
            events: checkpoint.recording.events.clone(),
            received,
            expected: bench.config.sum(),
            tables,
            blocks,
            disk_bytes: disk_bytes(dir).map_err(|error| CliError::file(dir, error))?,
            verified: None,
        };
        Ok((result, audit))
    }

    fn clients(&self, members: &TestCluster) -> CliResult<Vec<Client>> {
        let client = |addresses: &str| {
            Ok(Client::with_limits(addresses, retrying_limits(RESPONSE_TIMEOUT))?)
        };
        if self.is_planned() {
            return (0..NODES).map(|index| client(&members.addresses_from(index))).collect();
        }
        // This client never fails over.
        members.addresses_from(0).split(',').take(1).map(client).collect()
    }

    /// Sends the remaining payments while two nodes go offline and recover, and keeps `checkpoint`
    /// up to date.
    fn pay(
        &self,
        members: &mut TestCluster,
        bench: &Workload,
        checkpoint: &mut Checkpoint,
    ) -> CliResult<(Outcome, Outage)> {
        let Self { ctx, args, schedule, dir, .. } = *self;
        let (payments, clients) = (Payments::remaining(bench, checkpoint), self.clients(members)?);
        let pace = schedule.rate.map(|rate| Pace { rate, each: PAYMENTS_PER_REQUEST });
        let sending = LoadOptions { clients: &clients, connections: args.connections, pace };
        let paid = bar(ctx, "Payments", schedule.accounts);
        let (heights, is_over) = (members.heights()?, AtomicBool::new(false));
        let watch = Recorder::continuing(checkpoint.recording.clone());
        let note = |what: &str| {
            print_above_bar(ctx, &paid, &format!("  {:>5} s  {what}", watch.elapsed().as_secs()));
            watch.record_event(what);
        };
        let earlier_outage = checkpoint.outage;
        let has_ended = payments.requests.is_empty();
        if watch.total() > 0 && !has_ended {
            note("the drill was interrupted, and resumed after all nodes had restarted");
        }
        let checkpoint = Mutex::new(checkpoint);
        let save = |outage: Option<Outage>| {
            let mut checkpoint = checkpoint.lock().unwrap_or_else(PoisonError::into_inner);
            checkpoint.outage = outage.or(checkpoint.outage);
            checkpoint.recording = watch.recording();
            checkpoint.save(dir)
        };
        let (outcome, outage) = std::thread::scope(|scope| {
            scope.spawn(|| watch.show_progress(ctx, &paid, &heights, &is_over));
            scope.spawn(|| {
                // If this fails, so does the last save, which reports it.
                while !wait_until(CHECKPOINT_INTERVAL, || is_over.load(Ordering::Relaxed))
                    && save(None).is_ok()
                {}
            });
            let load = scope.spawn(|| {
                let outcome = load::run(&sending, &payments, &|it| {
                    let request = payments.requests.get(it.position).copied();
                    watch.record_response(request, it.payments, it.failed, it.latency_us);
                });
                if outcome.is_ok() && !has_ended {
                    note("last payment acknowledged");
                }
                outcome
            });
            let outage = earlier_outage
                .map_or_else(|| self.outage(members, &watch, &note, &|| load.is_finished()), Ok);
            // An outage that a failure of the load cut short must not count.
            let is_failed = || load.is_finished() && watch.total() < schedule.accounts;
            let save_outage = |outage| save((!is_failed()).then_some(outage));
            let outage = outage.and_then(|outage| {
                save_outage(outage)?;
                let outage = recover(members, outage, &watch, &note, &|| load.is_finished())?;
                save_outage(outage).map(|()| outage)
            });
            let outcome = load.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
            is_over.store(true, Ordering::Relaxed);
            (outcome, outage)
        });
        paid.finish_and_clear();
        save(None)?;
        Ok((outcome?, outage?))
    }

    /// Takes two nodes offline, and restarts them after the outage. Stops waiting for payments once
    /// the load generator has ended, for example after an error.
    fn outage(
        &self,
        members: &mut TestCluster,
        watch: &Recorder,
        note: &dyn Fn(&str),
        has_ended: &dyn Fn() -> bool,
    ) -> CliResult<Outage> {
        let (schedule, planned) = (self.schedule, self.is_planned());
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
        Ok(Outage { began, height_before, from, to, recovery_time: None })
    }
}

fn have_recovered(members: &TestCluster) -> bool {
    (0..NODES).all(|index| members.is_caught_up(index))
}

fn wait_for_recovery(members: &TestCluster) -> CliResult {
    if wait_until(RECOVERY_TIMEOUT, || have_recovered(members)) {
        return Ok(());
    }
    Err(CliError::new("resynchronise", "the nodes had not caught up after an hour without load"))
}

/// Waits until the nodes have recovered from `outage`, and adds the time that this took.
fn recover(
    members: &TestCluster,
    outage: Outage,
    watch: &Recorder,
    note: &dyn Fn(&str),
    has_ended: &dyn Fn() -> bool,
) -> CliResult<Outage> {
    if outage.recovery_time.is_some() {
        return Ok(outage);
    }
    wait_until(Duration::MAX, || has_ended() || have_recovered(members));
    wait_for_recovery(members)?;
    note("both nodes caught up and rejoined the quorum");
    Ok(Outage { recovery_time: Some(watch.elapsed().saturating_sub(outage.to)), ..outage })
}

/// Returns the outcome of all runs of a pass. It counts the failures of all, but describes only one
/// of `last_run`.
fn whole_outcome(recording: &Recording, last_run: Outcome) -> CliResult<Outcome> {
    let mut latency_us = load::histogram()?;
    let responses = &recording.responses;
    responses.iter().for_each(|it| latency_us.saturating_record_n(it.latency_us, it.payments));
    let elapsed = responses.last().map_or(Duration::ZERO, |it| it.at);
    let failed = responses.iter().map(|it| it.failed).sum();
    Ok(Outcome { elapsed, payments: recording.total() - failed, failed, latency_us, ..last_run })
}

/// Timeline of the outage. Points in time are measured from the first payment.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outage {
    /// When the shutdown of the first node began.
    pub began: Duration,
    /// The latest final height at that time.
    pub height_before: u64,
    /// When both nodes were offline.
    pub from: Duration,
    /// When they were restarted.
    pub to: Duration,
    /// Time from the restart until both were voting and caught up, once they are.
    pub recovery_time: Option<Duration>,
}

#[cfg(test)]
mod tests {
    use super::super::recorder::Response;
    use super::*;

    #[test]
    fn a_resumed_pass_counts_the_failures_before_its_interruption() {
        let at = Duration::ZERO;
        let response = |failed| Response { at, request: None, payments: 10, failed, latency_us: 1 };
        let recording = Recording { responses: [3, 0].map(response).into(), ..Default::default() };
        let latency_us = load::histogram().unwrap();
        let last_run =
            Outcome { elapsed: at, payments: 10, failed: 0, first_failure: None, latency_us };
        let outcome = whole_outcome(&recording, last_run).unwrap();
        assert_eq!((outcome.payments, outcome.failed), (17, 3));
    }
}
