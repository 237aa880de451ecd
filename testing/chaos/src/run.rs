//! One chaos run: starts a cluster and clients, injects faults in sequence, and checks the
//! invariants at the end.

use crate::check::check;
use crate::cluster::Cluster;
use crate::faults::{Fault, FaultSequence};
use crate::injector::{Injector, POLL_INTERVAL, RECOVERY_TIMEOUT};
use crate::load::{
    Accounts, ClientHistory, ClientOutcome, LoadGenerator, VALID_FOR, client, count_labels,
    genesis_plan,
};
use crate::{HarnessError, Report};
use kanjo_cli_devnet::launch::Binaries;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Number of client threads.
const CLIENTS: usize = 8;

/// Configuration of a run.
#[derive(Clone, Debug)]
pub struct Options {
    /// The binaries under test.
    pub binaries: Binaries,
    /// Number of executors.
    pub executors: usize,
    /// Number of witnesses.
    pub witnesses: usize,
    /// Seed for all random choices.
    pub seed: u64,
    /// Duration of fault injection.
    pub time: Duration,
    /// Kinds of fault to inject.
    pub faults: Vec<Fault>,
    /// Whether to inject each fault once in the given order, rather than in repeated shuffles.
    pub in_order: bool,
    /// Maximum duration of a fault.
    pub hold_max: Duration,
    /// Maximum payments per second. The rate is limited because every payment is looked up at the
    /// end.
    pub payments_per_s: u64,
    /// Whether to log each fault to stderr.
    pub verbose: bool,
    /// Whether to keep logs and data even if no violation was found.
    pub keep_data: bool,
}

/// Runs a chaos test.
///
/// # Errors
/// Fails if the cluster cannot be created or started, or if the final checks cannot run. Invariant
/// violations are reported in [`Report::violations`].
pub fn run(options: &Options) -> Result<Report, HarnessError> {
    let dir = tempfile::Builder::new().prefix("kanjo-chaos").tempdir();
    let dir = dir.map_err(|error| HarnessError::new("creating a temporary directory", error))?;
    let mut run = Run::start(options, dir.path())?;
    run.inject_all();
    let report = run.finish()?;
    if options.keep_data || !report.violations.is_empty() {
        eprintln!("logs and data: {}", dir.keep().display());
    }
    Ok(report)
}

struct Run<'a> {
    options: &'a Options,
    injector: Injector,
    accounts: Arc<Accounts>,
    load: Option<LoadGenerator>,
    began: Instant,
    report: Report,
    /// Intervals without a majority, in milliseconds since the load began.
    no_majority: Vec<(u64, u64)>,
}

impl<'a> Run<'a> {
    fn start(options: &'a Options, dir: &Path) -> Result<Self, HarnessError> {
        let mut cluster = Cluster::create(
            &options.binaries,
            dir,
            options.executors,
            options.witnesses,
            genesis_plan()?,
        )?;
        let mut report = Report { seed: options.seed, ..Report::default() };
        let is_disk =
            |fault: &Fault| matches!(fault, Fault::DiskFullFollower | Fault::DiskFullLeader);
        if options.faults.iter().any(is_disk)
            && let Err(error) = cluster.mount_small_disks()
        {
            report.not_run.push(format!("full disks: {error}"));
        }
        let mut injector = Injector::start(cluster, options.seed, options.hold_max)?;
        let cluster = &injector.cluster;
        let apis: Vec<String> = cluster
            .nodes
            .iter()
            .filter(|node| node.member.is_executor())
            .map(|node| node.member.api().to_owned())
            .collect();
        let accounts = Arc::new(Accounts::create(&cluster.genesis, &client(&apis)?)?);
        let load =
            LoadGenerator::start(&accounts, &apis, CLIENTS, options.payments_per_s, options.seed)?;
        if options.verbose {
            injector.log = Box::new(load.logger());
        }
        Ok(Self {
            options,
            injector,
            accounts,
            began: load.started_at(),
            load: Some(load),
            report,
            no_majority: Vec::new(),
        })
    }

    fn now_ms(&self) -> u64 {
        u64::try_from(self.began.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    fn log(&self, text: &str) {
        (self.injector.log)(text);
    }

    /// Injects faults one after another, waiting for recovery after each.
    fn inject_all(&mut self) {
        let nodes = self.injector.cluster.nodes.len();
        let has_small_disks = self.injector.cluster.nodes.iter().all(|node| node.disk.is_some());
        let is_possible = |fault: &Fault| {
            let needs_small_disk = matches!(fault, Fault::DiskFullFollower | Fault::DiskFullLeader);
            fault.fits(nodes) && (has_small_disks || !needs_small_disk)
        };
        let kinds = self.options.faults.iter().copied().filter(is_possible).collect();
        let mut sequence = FaultSequence::new(kinds, !self.options.in_order);
        self.injector.wait(Duration::from_secs(1));
        while self.began.elapsed() < self.options.time {
            let Some(fault) = sequence.next(&mut self.injector.rng) else { break };
            *self.report.faults.entry(fault.name()).or_insert(0) += 1;
            let from = self.now_ms();
            self.injector.inject(fault);
            if !fault.leaves_majority() {
                self.no_majority.push((from, self.now_ms()));
            }
            if !self.await_recovery(&fault.name()) {
                return;
            }
            let pause = self.injector.random_duration(100, 2_000);
            self.injector.wait(pause);
        }
    }

    /// Waits until the cluster is healthy and payments succeed again. Records a violation and
    /// returns `false` on timeout.
    fn await_recovery(&mut self, after: &str) -> bool {
        let began = Instant::now();
        let paid = self.load.as_ref().map_or(0, LoadGenerator::count);
        if !self.injector.await_health(after) {
            return false;
        }
        let deadline = Instant::now() + RECOVERY_TIMEOUT;
        while self.load.as_ref().map_or(0, LoadGenerator::count) == paid {
            if Instant::now() > deadline {
                self.log(&format!("after {after}, no payment in 60 s"));
                self.injector.violations.add("NO PAYMENTS", format!("in 60 s after {after}"));
                return false;
            }
            self.injector.wait(POLL_INTERVAL);
        }
        let took = u64::try_from(began.elapsed().as_millis()).unwrap_or(u64::MAX);
        self.log(&format!("  healthy after {took} ms"));
        let longest = &mut self.report.longest_recovery_ms;
        *longest = (*longest).max(took);
        true
    }

    // ---- Final checks ----

    fn finish(mut self) -> Result<Report, HarnessError> {
        self.injector.cluster.network.heal();
        let history = self.load.take().map(LoadGenerator::stop).transpose()?;
        let history = history.unwrap_or_default();
        let end_ms = self.now_ms();
        self.log("load stopped");
        self.compute_stats(&history, end_ms);
        // Every outcome is certain once the last payment has expired.
        let is_unknown =
            |sent: &crate::load::SentPayment| !matches!(sent.outcome, ClientOutcome::Recorded(_));
        if history.sent.iter().any(is_unknown) {
            self.injector.wait(VALID_FOR + Duration::from_secs(2));
        }
        self.injector.compare()?;
        let checked =
            check(&self.injector.cluster, &self.accounts, &history, &mut self.injector.violations)?;
        self.report.height = checked.height;
        self.report.unknown_recorded = checked.unknown_recorded;
        self.log("all payments checked");
        self.injector.cluster.stop();
        self.verify()?;
        self.log("all data verified");
        self.report.sentinel_exits_on_full_disk = self.injector.cluster.full_disk_exits;
        self.report.rollbacks = self.injector.cluster.rollback_count();
        self.log(&format!("blocks were rolled back {} times", self.report.rollbacks));
        self.report.storage_full_reported = self.injector.storage_full_reported;
        self.report.violations = self.injector.take_violations();
        Ok(std::mem::take(&mut self.report))
    }

    fn compute_stats(&mut self, history: &ClientHistory, end_ms: u64) {
        let report = &mut self.report;
        report.seconds = end_ms / 1_000;
        for one in &history.sent {
            match &one.outcome {
                ClientOutcome::Recorded(_) => report.acknowledged += 1,
                ClientOutcome::Refused(_) | ClientOutcome::Unknown(_) => {}
            }
        }
        report.refused = count_labels(history.sent.iter().filter_map(|one| match &one.outcome {
            ClientOutcome::Refused(code) => Some(code.as_str()),
            _ => None,
        }));
        report.unknown = count_labels(history.sent.iter().filter_map(|one| match &one.outcome {
            ClientOutcome::Unknown(why) => Some(why.as_str()),
            _ => None,
        }));
        let mut times = history.acknowledged_ms.clone();
        times.sort_unstable();
        times.push(end_ms);
        let mut before = 0;
        for time in times {
            let gap = time.saturating_sub(before);
            let lacks_majority =
                self.no_majority.iter().any(|(from, to)| *from < time && *to > before);
            let longest = if lacks_majority {
                &mut report.longest_gap_without_majority_ms
            } else {
                &mut report.longest_gap_with_majority_ms
            };
            if gap > longest.0 {
                *longest = (gap, before);
            }
            before = time;
        }
    }

    fn verify(&mut self) -> Result<(), HarnessError> {
        for place in 0..self.injector.cluster.nodes.len() {
            let Some(node) =
                self.injector.cluster.nodes.get(place).filter(|node| node.member.is_executor())
            else {
                continue;
            };
            let (name, data) =
                (node.member.name().to_owned(), node.member.dir.display().to_string());
            let (done, output) =
                self.injector.cluster.run_cli(place, &["verify", "--data", &data])?;
            if !done {
                self.injector.violations.add("VERIFY", format!("{name}: {output}"));
            }
        }
        Ok(())
    }
}
