//! Latency between regions: delays the links of a healthy cluster, and measures in simulated time
//! how long payments at a steady rate wait at the leader.

use crate::collusion::run_for;
use crate::failover::{MeasurementError, on_healthy_cluster, wait};
use crate::fixtures;
use crate::member::Outcome;
use crate::net::{NetworkConditions, WindowCounts};
use crate::plan::UNLIMITED_CACHE;
use crate::time::{clock_ms, ms, since_start, sleep, spawn};
use bytes::Bytes;
use kanjo_types::codec;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;

/// Time without payments before the measurement. A leader without a lease steps down sooner.
const IDLE_TIME: Duration = ms(2_500);

/// The result of a measurement.
#[derive(Debug)]
pub struct Latencies {
    /// The time that each payment took, in ascending order.
    pub sorted: Vec<Duration>,
    /// What happened to pipelined appends.
    pub window: WindowCounts,
}

/// Submits `count` payments, one every `interval`, to the member that led before the links slowed.
///
/// # Errors
/// Fails if that member does not record them all in the same term, or an invariant is violated.
pub fn measure(
    seed: u64,
    conditions: NetworkConditions,
    count: u32,
    interval: Duration,
) -> Result<Latencies, MeasurementError> {
    on_healthy_cluster(
        seed,
        UNLIMITED_CACHE,
        |_| {},
        async |sim, cluster, clients| {
            clients.stop();
            let latency = conditions.latency;
            let leader = sim.net.member(cluster.running().find(|member| member.is_leader())?.me)?;
            let term = leader.raft()?.status().term;
            sim.net.set_conditions(NetworkConditions { latency, ..NetworkConditions::default() });
            run_for(cluster, IDLE_TIME).await;
            sim.net.set_conditions(conditions);
            let latencies = Arc::new(Mutex::new(Vec::new()));
            for number in 0..count {
                let (until, salt) = (clock_ms(60_000), u64::MAX - u64::from(number));
                let payment = fixtures::payment(&sim.genesis, 0, 1, 1, until, salt)?;
                let (leader, latencies) = (leader.clone(), latencies.clone());
                spawn(async move {
                    sleep(interval * number).await;
                    let (began, raw) = (since_start(), Bytes::from(codec::to_bytes(&payment)));
                    if let Some(Outcome::Recorded { .. }) = leader.submit(raw).await {
                        latencies.lock().push(since_start() - began);
                    }
                });
            }
            wait(cluster, |_| latencies.lock().len() == count as usize).await?;
            let mut sorted = latencies.lock().clone();
            sorted.sort();
            leader.leads_in(term).then(|| Latencies { sorted, window: sim.net.window_counts() })
        },
    )
}
