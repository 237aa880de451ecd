//! Runs one simulation from a seed and reports its invariant violations.

use crate::byzantine::ByzantineCounts;
use crate::checker::InvariantChecker;
use crate::clients::Clients;
use crate::cluster::Cluster;
use crate::collusion::run_for;
use crate::context::{InjectedBug, SimContext};
use crate::member::StorageCounts;
use crate::net::WindowCounts;
use crate::panics;
use crate::plan::{Outage, Plan};
use crate::rng::SimRng;
use crate::time::{Rt, ms, since_start, sleep};
use crate::trace::Trace;
use crate::workload;
use kanjo_replica::history::CertifiedEntry;
use kanjo_types::Hash;
use openraft::AsyncRuntime;
use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

/// Default number of recent events retained for the report.
const LINES_RETAINED: usize = 120;
/// Interval at which nodes are supervised.
const TICK: Duration = ms(5);
/// Deadline for the cluster to recover after the faults end.
const RECOVERY_TIMEOUT: Duration = ms(20_000);
/// Number of payments that must be acknowledged after the faults end.
const PAYMENTS_AFTER: u64 = 10;

/// Options of a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Options {
    /// The deliberate bug to inject, if any.
    pub injected_bug: Option<InjectedBug>,
    /// Duration of the fault phase in simulated milliseconds. Derived from the seed if `None`.
    pub faults_ms: Option<u64>,
    /// Whether to leave out the outage of a minority, for a shorter run.
    pub skips_outage: bool,
    /// Number of recent events to retain for the report.
    pub lines: Option<usize>,
    /// Whether to print events to stderr as they happen, to debug a run that does not finish.
    pub live: bool,
    /// Whether to run the bug's scenario without injecting the bug, as a control.
    pub is_control: bool,
}

impl Options {
    fn plan(&self, rng: &SimRng) -> Plan {
        let plan = Plan::generate(rng, self.injected_bug, self.faults_ms);
        Plan { outage: plan.outage.filter(|_| !self.skips_outage), ..plan }
    }
}

/// The result of a run.
#[derive(Clone, Debug)]
pub struct Report {
    /// The seed.
    pub seed: u64,
    /// Invariant violations. Empty if the run passed.
    pub violations: Vec<String>,
    /// The scenario generated from the seed.
    pub plan: Plan,
    /// Number of events.
    pub events: u64,
    /// Hash over all events.
    pub hash: Hash,
    /// Number of final heights.
    pub heights: u64,
    /// Number of final blocks that join sub-chains.
    pub joins: usize,
    /// Number of acknowledged transactions.
    pub acknowledged: u64,
    /// For each kind of operation, how often it was part of a successful, final transaction.
    pub operations: BTreeMap<String, u64>,
    /// Number of wallet proofs verified.
    pub proofs: u64,
    /// Number of disks that were wiped or restored.
    pub disks_lost: u64,
    /// The flushes, rollbacks and recoveries.
    pub storage: StorageCounts,
    /// The final membership epoch.
    pub epoch: u64,
    /// Total simulated time.
    pub simulated: Duration,
    /// Time the cluster took to recover, or `None` if it did not.
    pub recovery: Option<Duration>,
    /// Counts of Byzantine attempts by result.
    pub byzantine: ByzantineCounts,
    /// Numbers of messages delivered and lost.
    pub messages: (u64, u64),
    /// What happened to pipelined appends.
    pub window: WindowCounts,
    /// The most recent events.
    pub tail: Vec<String>,
    /// The final blocks in the logs of one member.
    pub chain: Vec<CertifiedEntry>,
}

impl Report {
    /// Returns the report of a run that panicked.
    fn unfinished(seed: u64, options: Options) -> Self {
        Self {
            seed,
            violations: vec!["the run did not finish".to_owned()],
            plan: options.plan(&SimRng::new(seed)),
            events: 0,
            hash: Hash::ZERO,
            heights: 0,
            joins: 0,
            acknowledged: 0,
            operations: BTreeMap::new(),
            proofs: 0,
            disks_lost: 0,
            storage: StorageCounts::default(),
            epoch: 0,
            simulated: Duration::ZERO,
            recovery: None,
            byzantine: ByzantineCounts::default(),
            messages: (0, 0),
            window: WindowCounts::default(),
            tail: Vec::new(),
            chain: Vec::new(),
        }
    }
}

/// Runs the simulation for `seed`.
#[must_use]
pub fn simulate(seed: u64, options: Options) -> Report {
    panics::start_capture();
    let mut runtime = Rt::with_seed(seed);
    let result = catch_unwind(AssertUnwindSafe(|| runtime.block_on(run_scenario(seed, options))));
    let mut report = result.unwrap_or_else(|_| Report::unfinished(seed, options));
    drop(runtime);
    let panics = panics::take();
    report.violations.extend(panics.into_iter().map(|text| format!("panic: {text}")));
    report
}

async fn run_scenario(seed: u64, options: Options) -> Report {
    let rng = SimRng::new(seed);
    let plan = options.plan(&rng);
    let genesis = plan.genesis();
    let trace = Arc::new(Trace::new(options.lines.unwrap_or(LINES_RETAINED), options.live));
    let checker = InvariantChecker::new(genesis.clone(), trace);
    let injected_bug = options.injected_bug.filter(|_| !options.is_control);
    let sim = Arc::new(SimContext::new(genesis, checker, &rng, injected_bug));
    sim.trace.record(format!("{plan:?}"));
    let mut cluster = Cluster::new(sim.clone(), plan.clone());
    let clients = Clients::start(&sim, plan.accounts, plan.accounts);
    cluster.set_clients(clients.clone());
    // The workload follows the final blocks, of which an injected bug may break any promise.
    // Of the controls, only that of the state store gains from it.
    if injected_bug.is_none() && options.injected_bug.is_none_or(|it| it == InjectedBug::FlushEarly)
    {
        workload::start(&sim, &clients);
    }
    run_fault_phase(&sim, &plan, &mut cluster).await;
    cluster.end_faults();
    if let Some(outage) = plan.outage {
        run_outage_phase(&sim, &mut cluster, outage).await;
    }
    let recovery = recover(&sim, &plan, &mut cluster, &clients).await;
    clients.stop();
    sim.checker.finish();
    let simulated = since_start();
    let chain = cluster.running().map(|it| it.final_entries()).next().unwrap_or_default();
    cluster.stop().await;
    let storage = *sim.storage.lock();
    let (acknowledged, proofs) = sim.checker.counts();
    let blocks = sim.checker.blocks_from(0);
    Report {
        seed,
        violations: sim.checker.violations(),
        events: sim.trace.count(),
        hash: sim.trace.hash(),
        heights: sim.checker.next_final(),
        acknowledged,
        operations: workload::count_successes(&blocks),
        joins: blocks.iter().filter(|block| block.header.parents.len() > 1).count(),
        proofs,
        disks_lost: cluster.disks_lost(),
        storage,
        epoch: sim.checker.membership().map_or(0, |membership| membership.epoch),
        simulated,
        recovery,
        byzantine: sim.adversary.counts(),
        messages: sim.net.counts(),
        window: sim.net.window_counts(),
        tail: sim.trace.tail(),
        chain,
        plan,
    }
}

fn audit_members(sim: &SimContext, plan: &Plan, cluster: &Cluster) {
    for member in cluster.running() {
        let account = sim.rng.below(plan.accounts);
        sim.checker.audit_member(member, account, plan.accounts);
    }
}

async fn run_fault_phase(sim: &Arc<SimContext>, plan: &Plan, cluster: &mut Cluster) {
    let end = since_start() + ms(plan.faults_ms);
    // Start with a fault-free period.
    let mut next = since_start() + ms(700);
    let mut is_prepared = false;
    while since_start() < end && sim.checker.violations().is_empty() {
        cluster.supervise().await;
        sleep(TICK).await;
        if !is_prepared && sim.checker.counts().0 > 0 {
            is_prepared = true;
            cluster.prepare_faults();
        }
        if since_start() >= next {
            sim.net.set_conditions(plan.network);
            cluster.inject_fault();
            audit_members(sim, plan, cluster);
            next = since_start() + ms(sim.rng.between(plan.pause_ms / 2, plan.pause_ms * 2));
        }
    }
}

/// Waits until the cluster is healthy, and then demands progress without a minority.
async fn run_outage_phase(sim: &SimContext, cluster: &mut Cluster, outage: Outage) {
    let deadline = since_start() + RECOVERY_TIMEOUT;
    while sim.checker.violations().is_empty() {
        match (cluster.recovery_blocker(), cluster.stable_leader()) {
            (None, Some(leader)) => return cluster.run_without_minority(leader, outage).await,
            (blocker, _) if since_start() > deadline => {
                report_no_recovery(sim, cluster, blocker.as_deref().unwrap_or("no stable leader"));
            }
            _ => run_for(cluster, TICK).await,
        }
    }
}

fn report_no_recovery(sim: &SimContext, cluster: &Cluster, what: &str) {
    let status = cluster.status_lines().join("\n      ");
    sim.checker.report_violation(format!("no recovery: {what}\n      {status}"));
}

/// Waits until payments are acknowledged again and all replicas have converged. Returns the time
/// taken, or `None` after a violation.
async fn recover(
    sim: &Arc<SimContext>,
    plan: &Plan,
    cluster: &mut Cluster,
    clients: &Clients,
) -> Option<Duration> {
    let begin = since_start();
    let acknowledged = sim.checker.counts().0;
    let mut stopped_at = None;
    loop {
        if !sim.checker.violations().is_empty() {
            return None;
        }
        cluster.supervise().await;
        sleep(TICK).await;
        let passed = since_start() - begin;
        let paid = sim.checker.counts().0 - acknowledged;
        let missing = match cluster.recovery_blocker() {
            None if paid < PAYMENTS_AFTER => Some(format!("only {paid} payments acknowledged")),
            missing => missing,
        };
        match (&missing, stopped_at) {
            // Stop the load: once the cluster is idle, every replica is at its last final height.
            (None, None) => {
                clients.stop();
                stopped_at = Some(since_start());
            }
            (None, Some(at)) if since_start() - at > ms(1_500) => {
                let before = sim.checker.counts().1;
                audit_members(sim, plan, cluster);
                if sim.checker.counts().1 > before {
                    return Some(passed);
                }
                // Allow extra time, since a member that has just rejoined causes one more block.
                if since_start() - at > ms(4_000) {
                    sim.checker
                        .report_violation("no proof could be built on the idle cluster".to_owned());
                }
            }
            _ => {}
        }
        if passed > RECOVERY_TIMEOUT {
            report_no_recovery(sim, cluster, missing.as_deref().unwrap_or("rest"));
            return None;
        }
    }
}
