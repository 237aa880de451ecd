//! The watchdog task: pings the peers and drives the [rules](kanjo_replica::watchdog) for stepping
//! down, campaigning and readiness. It is separate from the manager, which can block for seconds.

use crate::clock::NodeClock;
use crate::cluster::{ClusterState, SentinelState};
use crate::persist::store::BlockStore;
use bytes::Bytes;
use kanjo_consensus::raft::{RaftNode, RaftStatus};
use kanjo_replica::clock::ROUND_TRIP_MAX_MS;
use kanjo_replica::watchdog::{self, NotReady, Observation, PING_INTERVAL};
use kanjo_transport::bus::Topic;
use kanjo_types::codec;
use openraft_rt_tokio::TokioRuntime;
use std::sync::Arc;
use std::time::Duration;

/// Number of evaluations per round of pings.
const TICKS_PER_PING: u32 = 4;
/// Time after which a sentinel that hangs counts as unavailable. An idle one is probed each second.
const SENTINEL_SILENCE_MAX: Duration = Duration::from_secs(4);

/// Returns the response to a peer's ping.
pub(crate) fn answer(cluster: &ClusterState, clock: &NodeClock, store: &BlockStore) -> Bytes {
    let next_final = store.tip().height + 1;
    let clock = clock.now();
    Bytes::from(codec::to_bytes(&cluster.watchdog.lock().report(&clock, next_final)))
}

/// Returns why the member cannot serve current data, and for how long that has been so.
pub(crate) fn not_ready(cluster: &ClusterState, clock: &NodeClock) -> Option<(NotReady, Duration)> {
    let now_ms = clock.now().reading().monotonic_ms;
    cluster.watchdog.lock().not_ready(now_ms)
}

/// The watchdog task. Locks are taken in the order clock, watchdog.
pub(crate) struct WatchdogTask {
    pub cluster: Arc<ClusterState>,
    pub clock: Arc<NodeClock>,
    pub store: Arc<BlockStore>,
    pub raft: RaftNode<TokioRuntime>,
    pub quorum_timeout: Duration,
}

impl WatchdogTask {
    /// Runs until the runtime shuts down.
    pub(crate) async fn run(self) {
        let (mut resigned_term, mut logged) = (0, None);
        loop {
            watchdog::peers(&self.cluster.effective_membership(), self.cluster.me)
                .for_each(|peer| self.ping(peer));
            for _ in 0..TICKS_PER_PING {
                self.tick(&mut resigned_term);
                tokio::time::sleep(PING_INTERVAL / TICKS_PER_PING).await;
            }
            // An election, or the start of a member, is not worth a warning.
            let lasting = not_ready(&self.cluster, &self.clock)
                .filter(|(_, lasted)| logged.is_some() || *lasted > self.quorum_timeout * 2)
                .map(|(reason, _)| reason);
            match (std::mem::replace(&mut logged, lasting) == lasting, lasting) {
                (true, _) => {}
                (false, Some(reason)) => tracing::warn!("not ready: {reason}"),
                (false, None) => tracing::warn!("ready"),
            }
        }
    }

    fn ping(&self, peer: u16) {
        let (cluster, clock) = (self.cluster.clone(), self.clock.clone());
        tokio::spawn(async move {
            let sent_ms = clock.now().reading().monotonic_ms;
            let ttl = Duration::from_millis(ROUND_TRIP_MAX_MS);
            let Ok(body) = cluster.bus.call(peer, Topic::Ping, Bytes::new(), ttl).await else {
                return;
            };
            match codec::from_bytes(&body) {
                Ok(report) => {
                    let mut clock = clock.now();
                    cluster.watchdog.lock().receive(&mut clock, peer, sent_ms, report);
                }
                Err(error) => {
                    cluster.record_suspicion(peer, format!("response to a ping: {error}"))
                }
            }
        });
    }

    fn tick(&self, resigned_term: &mut u64) {
        let (raft, membership) = (self.raft.status(), self.cluster.membership());
        self.examine_log(&raft);
        let tip = self.store.tip();
        let seen = Observation {
            me: self.cluster.me,
            raft: &raft,
            quorum_silence: self.raft.quorum_silence(),
            quorum_timeout: self.quorum_timeout,
            membership: &membership,
            next_final: tip.height + 1,
            last_block_ms: tip.time_ms,
            has_uncommitted: self.cluster.uncommitted_for().is_some(),
            can_sign: membership.allows(&self.cluster.binary_hash())
                && !matches!(self.cluster.sentinel(), SentinelState::Unreachable(_))
                && self.cluster.signing_seen_at.lock().elapsed() < SENTINEL_SILENCE_MAX,
        };
        let decision = {
            let mut clock = self.clock.now();
            self.cluster.watchdog.lock().tick(&mut clock, &seen)
        };
        self.raft.allow_campaigns(decision.may_campaign);
        if let Some(reason) = decision.step_down.filter(|_| *resigned_term < raft.term) {
            tracing::warn!(term = raft.term, "stepping down as leader: {reason}");
            *resigned_term = raft.term;
            let node = self.raft.clone();
            // Raft may be blocked on the sentinel or the disk. If it has stopped, the manager
            // reports that.
            tokio::spawn(async move { node.step_down(raft.term).await });
        }
    }

    fn examine_log(&self, raft: &RaftStatus) {
        if !self.cluster.watchdog.lock().should_examine_log(raft) {
            return;
        }
        let (cluster, node) = (self.cluster.clone(), self.raft.clone());
        tokio::task::spawn_blocking(move || match node.last_uncommitted_block() {
            Ok(block) => cluster.watchdog.lock().set_uncommitted(block),
            Err(error) => tracing::warn!(%error, "cannot read the end of the log"),
        });
    }
}
