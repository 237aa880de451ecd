//! Leader liveness probe: a witness pings a leader that has gone silent. If the leader is dead, the
//! witness's wait for its vote then runs concurrently with the election, so payments do not stall
//! for both in sequence.
//!
//! ```text
//!  last message ─ 0.1 s ─▶ probes ────── no response for 0.5 s ──▶ vote no longer awaited
//!               ─────── 0.4 s ──────▶ election ─▶ first block ───▶ the witness votes
//! ```
//! # Invariants
//! - Silence alone has no effect: a Byzantine member can make an honest leader step down and stop
//!   sending heartbeats, but cannot stop it from answering probes.

use crate::cluster::ClusterState;
use crate::cluster::commit::finality::Event;
use bytes::Bytes;
use crossbeam_channel::Sender;
use kanjo_consensus::aggregator::WITNESS_WAIT_MS;
use kanjo_transport::bus::{Bus, BusError, Topic};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, sleep_until};

/// Silence after which the leader is probed. Heartbeats come every 50 ms.
const PROBE_AFTER: Duration = Duration::from_millis(100);
/// Delay between probes while there is no connection.
const RETRY_DELAY: Duration = Duration::from_millis(20);
const WAIT: Duration = Duration::from_millis(WITNESS_WAIT_MS);

/// The probe in flight, if any.
#[derive(Default)]
pub(crate) struct LeaderProbe(Option<JoinHandle<()>>);

impl LeaderProbe {
    /// On a witness, starts probing a silent leader unless a probe is in flight.
    pub(crate) fn poll(
        &mut self,
        cluster: &Arc<ClusterState>,
        leader: Option<u16>,
        finality: &Sender<Event>,
    ) {
        let is_free = cluster.is_witness && self.0.as_ref().is_none_or(JoinHandle::is_finished);
        let silent = |leader: &u16| is_free && cluster.is_silent_for(*leader, PROBE_AFTER);
        let Some(leader) = leader.filter(silent) else { return };
        let (cluster, finality) = (Arc::clone(cluster), finality.clone());
        self.0 = Some(tokio::spawn(async move {
            if !is_unresponsive(&*cluster.bus, leader, WAIT).await {
                return;
            }
            // If this node itself was stalled, give it time to read the messages that arrived
            // meanwhile.
            sleep(RETRY_DELAY).await;
            if cluster.is_silent_for(leader, WAIT) {
                // The receiver is gone if this node is stopping.
                let _ = finality.send(Event::ProbeTimedOut(leader));
            }
        }));
    }
}

/// Returns whether `member` sends no response, not even an error, for the whole of `wait`.
async fn is_unresponsive(bus: &dyn Bus, member: u16, wait: Duration) -> bool {
    let until = Instant::now() + wait;
    while Instant::now() < until {
        let left = until.saturating_duration_since(Instant::now());
        match bus.call(member, Topic::Ping, Bytes::new(), left).await {
            Err(BusError::Unreachable { .. } | BusError::Timeout) => {}
            Ok(_) | Err(BusError::Refused(_) | BusError::TooLarge | BusError::Closed) => {
                return false;
            }
        }
        sleep_until(until.min(Instant::now() + RETRY_DELAY)).await;
    }
    true
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::testing::MockBus;
    use std::sync::atomic::{AtomicUsize, Ordering};

    fn disconnected() -> BusError {
        BusError::Unreachable { to: 1, why: "not connected".to_owned() }
    }

    #[tokio::test]
    async fn a_member_that_never_connects_is_unresponsive() {
        assert!(
            is_unresponsive(&MockBus::new(|_, _, _| Err(disconnected())), 1, 3 * RETRY_DELAY).await
        );
    }

    #[tokio::test]
    async fn probing_continues_while_disconnected_and_ends_on_any_response() {
        for answer in [Ok(Bytes::new()), Err("it is starting")] {
            let calls = AtomicUsize::new(0);
            let bus = MockBus::new(|_, _, _| match calls.fetch_add(1, Ordering::Relaxed) {
                0..3 => Err(disconnected()),
                _ => answer.clone().map_err(|why| BusError::Refused(why.to_owned())),
            });
            assert!(!is_unresponsive(&bus, 1, Duration::from_secs(600)).await);
            assert_eq!(calls.load(Ordering::Relaxed), 4);
        }
    }
}
