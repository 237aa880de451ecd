//! One chaos run: starts a cluster and clients, injects faults in sequence, and checks the
//! invariants at the end.

use crate::checker::Checker;
use crate::cluster::{Cluster, client};
use crate::faults::{Fault, FaultSequence};
use crate::injector::{Injector, RECOVERY_TIMEOUT};
use crate::workload::{Response, Workload};
use crate::{HarnessError, Report};
use kanjo_cli_devnet::launch::Binaries;
use kanjo_cli_devnet::load::Pace;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_operate::cluster::init::ClusterPlan;
use kanjo_client::Client;
use kanjo_store::faults::SeededRng;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// Number of client threads.
const CLIENTS: usize = 8;
/// Number of accounts that pay each other.
const ACCOUNTS: usize = 24;
/// Validity period of payments. Once it has passed, every outcome is certain.
const VALID_FOR: Duration = Duration::from_secs(25);
/// Requests per client before it is replaced by one with a new failover order.
const REQUESTS_PER_CLIENT: u32 = 50;
/// Mean number of payments in a request, rounded up.
const PAYMENTS_PER_REQUEST: u64 = 3;
/// Back-off after a failure.
const BACKOFF: Duration = Duration::from_millis(20);
/// The time that a node's write-behind index gets to include the last payments.
const INDEX_TIMEOUT: Duration = Duration::from_secs(10);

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

fn ms(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// One simulated application.
#[derive(Clone)]
struct Application {
    client: Client,
    requests: u32,
}

/// Sends about `rate` payments a second on average, until the workload is stopped. After a stall
/// the clients exceed that rate until they have caught up.
fn pay(workload: &Workload, apis: &[String], rate: u64, seed: u64) -> CliResult {
    let applications = vec![Application { client: client(apis)?, requests: 0 }; CLIENTS];
    let pace = Pace { rate, each: PAYMENTS_PER_REQUEST };
    workload.run(applications, pace, Duration::MAX, seed, |application, rng| {
        if application.requests.is_multiple_of(REQUESTS_PER_CLIENT) {
            application.client = shuffled_client(apis, rng)?;
        }
        application.requests += 1;
        let count = if rng.below(3) == 0 { 2 + rng.below(10) } else { 1 };
        let drafts: Vec<_> = (0..count).map(|_| workload.varied_payment(rng)).collect();
        if !workload.pay_once(&application.client, 0, &drafts)? {
            std::thread::sleep(BACKOFF);
        }
        Ok(())
    })
}

/// Returns a client with a random failover order. With one order for all, every client that failed
/// over from a node would end up on the same next one.
fn shuffled_client(apis: &[String], rng: &mut SeededRng) -> CliResult<Client> {
    let mut order = apis.to_vec();
    order.sort_by_cached_key(|_| rng.next_u64());
    client(&order)
}

struct Run<'a> {
    options: &'a Options,
    injector: Injector,
    workload: Arc<Workload>,
    load: Option<JoinHandle<CliResult>>,
    began: Instant,
    report: Report,
    /// Intervals without a majority.
    no_majority: Vec<Range<Instant>>,
}

impl<'a> Run<'a> {
    fn start(options: &'a Options, dir: &Path) -> Result<Self, HarnessError> {
        let Options { binaries, executors, witnesses, .. } = options;
        let ledger = Workload::genesis_plan("Kanjo chaos run")?;
        let plan = ClusterPlan::local(ledger, *executors, *witnesses, &binaries.kanjo)?;
        let mut cluster = Cluster::create(binaries, dir, plan)?;
        let mut report = Report { seed: options.seed, ..Report::default() };
        let is_disk =
            |fault: &Fault| matches!(fault, Fault::DiskFullFollower | Fault::DiskFullLeader);
        if options.faults.iter().any(is_disk)
            && let Err(error) = cluster.mount_small_disks()
        {
            report.not_run.push(format!("full disks: {error}"));
        }
        let mut injector = Injector::start(cluster, options.seed, options.hold_max)?;
        let apis = injector.cluster.executor_apis();
        let workload =
            Workload::open(&injector.cluster.genesis, &client(&apis)?, ACCOUNTS, VALID_FOR)?;
        let workload = Arc::new(workload);
        let began = Instant::now();
        if options.verbose {
            let history = workload.history.clone();
            injector.log = Box::new(move |text| {
                let at = began.elapsed();
                let paid = history.acknowledged();
                eprintln!("{:>4}.{:03} s {paid:>7} paid  {text}", at.as_secs(), at.subsec_millis());
            });
        }
        let Options { payments_per_s, seed, .. } = *options;
        let shared = workload.clone();
        let load = Some(std::thread::spawn(move || pay(&shared, &apis, payments_per_s, seed)));
        Ok(Self { options, injector, workload, load, began, report, no_majority: Vec::new() })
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
            let from = Instant::now();
            self.injector.inject(fault);
            if !fault.leaves_majority() {
                self.no_majority.push(from..Instant::now());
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
        let paid = self.workload.history.acknowledged();
        if !self.injector.await_health(after) {
            return false;
        }
        let history = &self.workload.history;
        if !self.injector.wait_until(RECOVERY_TIMEOUT, |_| history.acknowledged() > paid) {
            self.log(&format!("after {after}, no payment in 60 s"));
            self.injector.violations.add("NO PAYMENTS", format!("in 60 s after {after}"));
            return false;
        }
        let took = ms(began.elapsed());
        self.log(&format!("  healthy after {took} ms"));
        let longest = &mut self.report.longest_recovery_ms;
        *longest = (*longest).max(took);
        true
    }

    // ---- Final checks ----

    fn finish(mut self) -> Result<Report, HarnessError> {
        self.injector.cluster.network.heal();
        self.workload.stop();
        if let Some(load) = self.load.take()
            && let Err(error) =
                load.join().map_err(|_| CliError::new("load", "a client panicked"))?
        {
            self.injector.violations.add("WRONG RESULT", error.message);
        }
        self.log("load stopped");
        self.compute_stats();
        // Every outcome is certain once the last payment has expired.
        if !self.report.refused.is_empty() || !self.report.unknown.is_empty() {
            self.injector.wait(VALID_FOR + Duration::from_secs(2));
        }
        self.injector.compare()?;
        if let Err(error) = self.check() {
            self.injector.violations.add("no response", error.message);
        }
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

    /// Checks all client responses against the state of every executor.
    fn check(&mut self) -> CliResult {
        let apis = self.injector.cluster.executor_apis();
        let nodes = apis.iter().map(|api| Client::new(api)).collect::<Result<Vec<_>, _>>()?;
        let verdict = Checker::new(INDEX_TIMEOUT, None).check_cluster(&nodes, &self.workload)?;
        self.report.height = verdict.height;
        self.report.unknown_recorded = verdict.unknown_recorded;
        for node in &verdict.nodes {
            for violation in &node.violations {
                let what = format!("{}, {}", node.name, violation.detail);
                self.injector.violations.add(violation.kind.name(), what);
            }
        }
        Ok(())
    }

    fn compute_stats(&mut self) {
        let report = &mut self.report;
        report.seconds = self.began.elapsed().as_secs();
        for payment in self.workload.history.payments().iter() {
            let count = match &payment.response {
                Response::Acknowledged(_) => &mut report.acknowledged,
                Response::Refused(code) => report.refused.entry(code.clone()).or_default(),
                Response::Unknown(reason) => report.unknown.entry(reason.clone()).or_default(),
            };
            *count += 1;
        }
        for gap in self.workload.history.gaps(self.began) {
            let overlaps = |it: &Range<Instant>| it.start < gap.end && it.end > gap.start;
            let longest = if self.no_majority.iter().any(overlaps) {
                &mut report.longest_gap_without_majority_ms
            } else {
                &mut report.longest_gap_with_majority_ms
            };
            let gap_ms = ms(gap.end - gap.start);
            if gap_ms > longest.0 {
                *longest = (gap_ms, ms(gap.start - self.began));
            }
        }
    }

    fn verify(&mut self) -> Result<(), HarnessError> {
        let Injector { cluster, violations, .. } = &mut self.injector;
        let nodes = cluster.nodes.iter().enumerate();
        for (index, node) in nodes.filter(|(_, node)| node.member.is_executor()) {
            let data = node.member.dir.display().to_string();
            let (done, output) = cluster.run_cli(index, &["verify", "--data", &data])?;
            if !done {
                violations.add("VERIFY", format!("{}: {output}", node.member.name()));
            }
        }
        Ok(())
    }
}
