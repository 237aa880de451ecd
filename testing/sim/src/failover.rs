//! Failover time: cuts off the leader of a healthy cluster, with the timeouts of a real node and
//! without breaking a connection, and measures how long finality stalls.

use crate::checker::InvariantChecker;
use crate::clients::Clients;
use crate::cluster::Cluster;
use crate::collusion::run_for;
use crate::context::{SimContext, Timing, Writer};
use crate::net::Cut;
use crate::plan::{Plan, UNLIMITED_CACHE};
use crate::rng::SimRng;
use crate::time::{Rt, ms, since_start};
use crate::trace::Trace;
use openraft::AsyncRuntime;
use std::sync::Arc;
use std::time::Duration;

const POLL_INTERVAL: Duration = ms(5);
/// Time after which the cluster counts as not having started, or not having failed over.
const DEADLINE: Duration = ms(20_000);
/// Number of recent events in a failure.
const LINES_RETAINED: usize = 60;

/// The way in which the leader is cut off.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Isolation {
    /// The others hear it, but it hears nothing.
    Deaf,
    /// It hears the others, but they hear nothing.
    Mute,
    /// The network works, but the writes to its log hang.
    HungLog,
    /// The writes of its state store hang, and its cache has no room for changes.
    HungStateStore,
}

/// A run violated an invariant, or did not reach what it measures.
#[derive(Debug, thiserror::Error)]
#[error("no measurement; violations: {violations:?}; last events: {tail:#?}")]
pub struct MeasurementError {
    violations: Vec<String>,
    tail: Vec<String>,
}

/// Returns the simulated time from the cut until a block of another leader is final.
///
/// # Errors
/// Fails if that does not happen, or if an invariant is violated.
pub fn measure(seed: u64, isolation: Isolation) -> Result<Duration, MeasurementError> {
    let cache_sizes =
        if matches!(isolation, Isolation::HungStateStore) { &[0] } else { UNLIMITED_CACHE };
    on_healthy_cluster(
        seed,
        cache_sizes,
        |_| {},
        async |sim, cluster, _| cut_off_leader(sim, cluster, isolation).await,
    )
}

/// Starts an honest cluster with the timeouts of a real node, and runs `experiment` once its
/// clients are being served.
pub(crate) fn on_healthy_cluster<T: Send>(
    seed: u64,
    cache_sizes: &'static [usize],
    prepare: impl FnOnce(&mut SimContext),
    experiment: impl AsyncFnOnce(&Arc<SimContext>, &mut Cluster, &Clients) -> Option<T>,
) -> Result<T, MeasurementError> {
    Rt::with_seed(seed).block_on(async move {
        let rng = SimRng::new(seed);
        let plan = Plan::generate(&rng, None, None);
        let plan = Plan { byzantine_node: None, timing: Timing::Production, cache_sizes, ..plan };
        let trace = Arc::new(Trace::new(LINES_RETAINED, false));
        let checker = InvariantChecker::new(plan.genesis(), trace);
        let mut sim = SimContext::new(plan.genesis(), checker, &rng, None);
        prepare(&mut sim);
        let sim = Arc::new(sim);
        let mut cluster = Cluster::new(sim.clone(), plan.clone());
        let clients = Clients::start(&sim, plan.accounts, plan.accounts);
        let is_healthy =
            |it: &Cluster| it.recovery_blocker().is_none() && sim.checker.counts().0 > 0;
        let result = match wait(&mut cluster, is_healthy).await {
            Some(_) => experiment(&sim, &mut cluster, &clients).await,
            None => None,
        };
        clients.stop();
        sim.checker.finish();
        let (violations, tail) = (sim.checker.violations(), sim.trace.tail());
        cluster.stop().await;
        result.filter(|_| violations.is_empty()).ok_or(MeasurementError { violations, tail })
    })
}

async fn cut_off_leader(
    sim: &SimContext,
    cluster: &mut Cluster,
    isolation: Isolation,
) -> Option<Duration> {
    let leader = cluster.running().find(|member| member.is_leader())?.me;
    let others = sim.net.others(leader).into_iter();
    match isolation {
        Isolation::Deaf => others.for_each(|other| sim.net.block(other, leader, Cut::Silent)),
        Isolation::Mute => others.for_each(|other| sim.net.block(leader, other, Cut::Silent)),
        Isolation::HungLog => sim.hang_writes(leader, Writer::Log, Duration::MAX),
        Isolation::HungStateStore => sim.hang_writes(leader, Writer::State, Duration::MAX),
    }
    wait(cluster, |cluster| {
        cluster.running().any(|member| {
            let newest = member.final_header(member.next_final().saturating_sub(1));
            newest.is_some_and(|it| it.header.producer != leader && it.header.transactions > 0)
        })
    })
    .await
}

/// Runs the cluster until `is_done`, and returns how long that took.
pub(crate) async fn wait(
    cluster: &mut Cluster,
    is_done: impl Fn(&Cluster) -> bool,
) -> Option<Duration> {
    let began = since_start();
    while !is_done(cluster) {
        if since_start() - began > DEADLINE {
            return None;
        }
        run_for(cluster, POLL_INTERVAL).await;
    }
    Some(since_start() - began)
}
