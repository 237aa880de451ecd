//! Stress: a healthy cluster must make progress on slow links, on slow disks, and under more load
//! than it can take from clients that do not wait. Each scenario has a bug that it detects.

use crate::clients::Clients;
use crate::cluster::Cluster;
use crate::collusion::run_for;
use crate::context::{InjectedBug, SimContext, Writer};
use crate::failover::{MeasurementError, on_healthy_cluster};
use crate::fixtures;
use crate::member::{Member, Outcome};
use crate::net::NetworkConditions;
use crate::plan::UNLIMITED_CACHE;
use crate::time::{clock_ms, ms, since_start, sleep, spawn};
use bytes::Bytes;
use kanjo_types::codec;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;

/// The time after which a client no longer counts an answer.
const PATIENCE: Duration = ms(5_000);

/// What a cluster has to endure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stress {
    /// One block takes much longer to reach the followers than any timeout.
    SlowLink,
    /// For ten seconds, payments arrive several times as fast as the links can replicate them.
    Peak,
    /// Every flush takes five seconds, and execution waits for it.
    SlowFlushes,
    /// Every request to a sentinel takes longer than followers wait for a heartbeat.
    SlowSentinels,
}

/// How the cluster fared.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Endurance {
    /// Whether the first leader still leads, in the same term and without a rollback.
    pub has_kept_leader: bool,
    /// The number of payments that were recorded.
    pub recorded: u32,
    /// The number of those whose answer came after the client had given up.
    pub late: u32,
    /// The number that were refused.
    pub refused: u32,
    /// The number that got no answer.
    pub unanswered: u32,
}

/// Runs a scenario. The invariant checker confirms that no refused payment is recorded.
///
/// # Errors
/// Fails if the cluster does not start, or an invariant is violated.
pub fn endure(
    seed: u64,
    stress: Stress,
    bug: Option<InjectedBug>,
) -> Result<Endurance, MeasurementError> {
    // The bandwidth, the number of payments and their interval, and the time to watch.
    let (bytes_per_s, count, interval, duration) = match stress {
        Stress::SlowLink => (Some(60), 1, ms(0), ms(60_000)),
        Stress::Peak => (Some(40_000), 1_600, ms(6), ms(18_000)),
        Stress::SlowFlushes => (None, 12, ms(1_000), ms(30_000)),
        Stress::SlowSentinels => (None, 100, ms(200), ms(30_000)),
    };
    let cache_sizes = if stress == Stress::SlowFlushes { &[0] } else { UNLIMITED_CACHE };
    let prepare = |sim: &mut SimContext| (sim.is_stressed, sim.injected_bug) = (true, bug);
    let experiment = async |sim: &Arc<SimContext>, cluster: &mut Cluster, clients: &Clients| {
        clients.stop();
        run_for(cluster, ms(500)).await;
        let leader = sim.net.member(cluster.running().find(|member| member.is_leader())?.me)?;
        let term = leader.raft()?.status().term;
        sim.net.set_conditions(NetworkConditions {
            latency: ms(50),
            bytes_per_s,
            has_fixed_deadlines: bug == Some(InjectedBug::FixedDeadlines),
            ..NetworkConditions::default()
        });
        *sim.flush_time.lock() = match stress {
            Stress::SlowLink | Stress::Peak => None,
            Stress::SlowFlushes => Some((Writer::State, ms(5_000))),
            Stress::SlowSentinels => Some((Writer::Sentinel, ms(1_000))),
        };
        let result = Arc::new(Mutex::new(Endurance { unanswered: count, ..Endurance::default() }));
        for number in 0..count {
            spawn(pay(leader.clone(), number, interval * number, result.clone()));
        }
        run_for(cluster, duration).await;
        *sim.flush_time.lock() = None;
        let has_kept_leader = leader.leads_in(term) && leader.ended().is_none();
        Some(Endurance { has_kept_leader, ..result.lock().clone() })
    };
    on_healthy_cluster(seed, cache_sizes, prepare, experiment)
}

/// Submits payment `number` after `delay`, and counts its outcome.
async fn pay(leader: Arc<Member>, number: u32, delay: Duration, result: Arc<Mutex<Endurance>>) {
    sleep(delay).await;
    let (sim, salt, began) = (&leader.sim, u64::MAX - u64::from(number), since_start());
    let Some(payment) = fixtures::payment(&sim.genesis, 0, 1, 1, clock_ms(60_000), salt) else {
        return;
    };
    let Some(outcome) = leader.submit(Bytes::from(codec::to_bytes(&payment))).await else { return };
    let result = &mut *result.lock();
    result.unanswered -= 1;
    match outcome {
        Outcome::Recorded { .. } => {
            result.recorded += 1;
            result.late += u32::from(since_start() - began > PATIENCE);
        }
        Outcome::Refused(_) => {
            sim.checker.not_accepted(payment.body.id());
            result.refused += 1;
        }
    }
}
