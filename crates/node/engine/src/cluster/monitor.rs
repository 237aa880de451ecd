//! The cluster monitor: logs and counts elections, leader changes, peer loss and catch-up.
//!
//! It compares samples of the member's state, so it writes one line per change however often Raft
//! or the transport retries, and it influences nothing. A state that lasts less than
//! [`SAMPLE_INTERVAL`] can go unreported. `docs/operating/monitoring.md` lists the events.

use crate::cluster::ClusterState;
use crate::cluster::catch_up::CATCH_UP_LAG;
use crate::cluster::state::age_ms;
use crate::cluster::status::name_of;
use kanjo_node_data::metrics::Metrics;
use kanjo_node_data::persist::store::BlockStore;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};
use tracing::{info, warn};

const SAMPLE_INTERVAL: Duration = Duration::from_millis(100);
/// Interval between progress reports of a catch-up.
const PROGRESS_INTERVAL_MS: u64 = 5_000;
/// Lag, in heights, at which a catch-up ends. It is below the lag that starts one, for hysteresis.
const CAUGHT_UP_LAG: u64 = CATCH_UP_LAG / 2;

/// A member's state at one moment.
#[derive(Clone, Debug, Default)]
struct Sample {
    now_ms: u64,
    term: u64,
    /// The leader, if it is alive.
    leader: Option<u16>,
    /// The members whose connections are all up.
    connected: BTreeSet<u16>,
    /// The other members, each with the reason why it is not connected.
    disconnected: BTreeMap<u16, String>,
    /// The newest final height here.
    height: u64,
    /// The newest height that others report as committed or final.
    target: u64,
}

#[derive(Debug, PartialEq, Eq)]
enum Event {
    Election,
    LeaderElected(u16),
    LeaderLost(u16),
    /// The leader that was lost is heard again, in the same term.
    LeaderReturned(u16),
    PeerConnected(u16),
    PeerLost(u16),
    CatchUpStarted,
    CatchUpProgress {
        blocks_per_s: u64,
    },
    CatchUpFinished {
        blocks: u64,
        duration_ms: u64,
    },
}

/// A final height and the time at which it was sampled.
#[derive(Clone, Copy)]
struct Position {
    at_ms: u64,
    height: u64,
}

struct CatchUp {
    start: Position,
    reported: Position,
}

/// Turns a sequence of samples into events.
#[derive(Default)]
struct ChangeDetector {
    last: Sample,
    /// The last term whose leader was reported.
    leader_term: Option<u64>,
    catch_up: Option<CatchUp>,
}

impl ChangeDetector {
    fn observe(&mut self, now: &Sample) -> Vec<Event> {
        let last = std::mem::replace(&mut self.last, now.clone());
        // A member that was removed is in neither set, and is not lost.
        let lost = last.connected.iter().filter(|peer| now.disconnected.contains_key(peer));
        let mut events: Vec<Event> = lost.copied().map(Event::PeerLost).collect();
        events.extend(now.connected.difference(&last.connected).copied().map(Event::PeerConnected));
        if now.leader.is_none() {
            events.extend(last.leader.map(Event::LeaderLost));
        }
        if now.term > last.term {
            events.push(Event::Election);
        }
        if let Some(leader) = now.leader {
            if self.leader_term.replace(now.term) != Some(now.term) {
                events.push(Event::LeaderElected(leader));
            } else if last.leader.is_none() {
                events.push(Event::LeaderReturned(leader));
            }
        }
        events.extend(self.observe_lag(now));
        events
    }

    fn observe_lag(&mut self, now: &Sample) -> Option<Event> {
        let lag = now.target.saturating_sub(now.height);
        let here = Position { at_ms: now.now_ms, height: now.height };
        let Some(catch_up) = &mut self.catch_up else {
            self.catch_up = (lag > CATCH_UP_LAG).then_some(CatchUp { start: here, reported: here });
            return self.catch_up.as_ref().map(|_| Event::CatchUpStarted);
        };
        let since = |it: Position| (here.height.saturating_sub(it.height), here.at_ms - it.at_ms);
        if lag <= CAUGHT_UP_LAG {
            let (blocks, duration_ms) = since(catch_up.start);
            self.catch_up = None;
            return Some(Event::CatchUpFinished { blocks, duration_ms });
        }
        let (blocks, elapsed_ms) = since(catch_up.reported);
        (elapsed_ms >= PROGRESS_INTERVAL_MS).then(|| {
            catch_up.reported = here;
            Event::CatchUpProgress { blocks_per_s: blocks.saturating_mul(1_000) / elapsed_ms }
        })
    }
}

/// The monitor task.
#[expect(missing_docs, reason = "names and types describe the rest")]
pub struct Monitor {
    pub cluster: Arc<ClusterState>,
    pub store: Arc<BlockStore>,
    pub metrics: Arc<Metrics>,
}

impl Monitor {
    /// Runs until the runtime shuts down.
    pub async fn run(self) {
        let (started_at, mut detector) = (Instant::now(), ChangeDetector::default());
        // The term that a restarted member reads from its disk is no election.
        detector.last.term = self.cluster.raft().map_or(0, |raft| raft.status().term);
        let mut reason = Some("start");
        loop {
            if let Some(sample) = self.sample(age_ms(started_at)) {
                let events = detector.observe(&sample);
                events.into_iter().for_each(|it| self.report(it, &sample, &mut reason));
            }
            tokio::time::sleep(SAMPLE_INTERVAL).await;
        }
    }

    fn sample(&self, now_ms: u64) -> Option<Sample> {
        let raft = self.cluster.raft()?.status();
        let peer_final = self.cluster.announcements.highest().map(|(height, _)| height);
        let mut sample = Sample {
            now_ms,
            term: raft.term,
            // Raft may have moved to another term between the two readings.
            leader: self.cluster.live_leader().filter(|leader| raft.leader == Some(*leader)),
            height: self.store.tip().height,
            target: raft.committed.max(peer_final).unwrap_or(0),
            ..Sample::default()
        };
        for link in self.cluster.transport()?.peers() {
            if link.connected.iter().all(|up| *up) {
                sample.connected.insert(link.peer.number);
            } else {
                sample.disconnected.insert(link.peer.number, link.why.unwrap_or_default());
            }
        }
        Some(sample)
    }

    /// `reason` is that of the first election since the last leader was elected, if it is known.
    fn report(&self, event: Event, sample: &Sample, reason: &mut Option<&'static str>) {
        let &Sample { term, height, target, .. } = sample;
        let name = |member: u16| name_of(&self.cluster.membership(), member);
        let count = |counter: &AtomicU64| counter.fetch_add(1, Ordering::Relaxed);
        let counters = &self.metrics.cluster;
        match event {
            Event::Election => {
                count(&counters.elections);
                *reason = reason.or(self.cluster.take_leader_change());
                info!(event = "election", term, "a new Raft term has begun");
            }
            Event::LeaderElected(member) => {
                count(&counters.leader_changes);
                let reason = reason.take().unwrap_or("election_timeout");
                counters.leader_change_reasons.get_or_create(&[("reason", reason)]).inc();
                info!(event = "leader_elected", leader = name(member), term, reason, "new leader");
            }
            Event::LeaderLost(member) => {
                warn!(event = "leader_lost", leader = name(member), "lost the leader");
            }
            Event::LeaderReturned(member) => {
                info!(event = "leader_returned", leader = name(member), term, "the leader is back");
            }
            Event::PeerConnected(member) => {
                info!(event = "peer_connected", peer = name(member), "connected to a peer");
            }
            Event::PeerLost(member) => {
                count(&counters.peer_disconnects);
                let reason = sample.disconnected.get(&member).map(String::as_str);
                warn!(event = "peer_lost", peer = name(member), reason, "lost a peer");
            }
            Event::CatchUpStarted => {
                count(&counters.catch_ups);
                info!(event = "catch_up_started", height, target_height = target, "catching up");
            }
            Event::CatchUpProgress { blocks_per_s } => info!(
                event = "catch_up_progress",
                height,
                target_height = target,
                blocks_per_s,
                "still catching up"
            ),
            Event::CatchUpFinished { blocks, duration_ms } => {
                info!(event = "catch_up_finished", height, blocks, duration_ms, "caught up");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Event::*;
    use super::*;

    #[test]
    fn each_change_of_term_and_leader_is_reported_once() {
        let mut detector = ChangeDetector::default();
        for (term, leader, expected) in [
            (0, None, vec![]),
            (1, Some(2), vec![Election, LeaderElected(2)]),
            (1, Some(2), vec![]),
            (1, None, vec![LeaderLost(2)]),
            (1, Some(2), vec![LeaderReturned(2)]),
            (2, None, vec![LeaderLost(2), Election]),
            (2, None, vec![]),
            (2, Some(0), vec![LeaderElected(0)]),
            (4, Some(0), vec![Election, LeaderElected(0)]),
        ] {
            assert_eq!(detector.observe(&Sample { term, leader, ..Sample::default() }), expected);
        }
    }

    #[test]
    fn a_peer_is_lost_once_and_only_if_it_was_connected_and_is_still_a_member() {
        let mut detector = ChangeDetector::default();
        for (up, down, expected) in [
            (vec![1], vec![2], vec![PeerConnected(1)]),
            (vec![2], vec![1], vec![PeerLost(1), PeerConnected(2)]),
            (vec![2], vec![1], vec![]),
            (vec![1], vec![], vec![PeerConnected(1)]),
        ] {
            let connected = up.into_iter().collect();
            let disconnected = down.into_iter().map(|peer| (peer, String::new())).collect();
            let sample = Sample { connected, disconnected, ..Sample::default() };
            assert_eq!(detector.observe(&sample), expected);
        }
    }

    #[test]
    fn a_catch_up_reports_its_start_its_progress_at_intervals_and_its_end() {
        let mut detector = ChangeDetector::default();
        for (now_ms, height, target, expected) in [
            (0, 10, 138, None),
            (1_000, 10, 2_000, Some(CatchUpStarted)),
            (5_999, 500, 2_000, None),
            (6_000, 1_010, 2_000, Some(CatchUpProgress { blocks_per_s: 200 })),
            (7_000, 1_900, 2_000, None),
            (11_000, 1_900, 2_000, Some(CatchUpProgress { blocks_per_s: 178 })),
            (12_000, 2_010, 2_020, Some(CatchUpFinished { blocks: 2_000, duration_ms: 11_000 })),
            (20_000, 2_010, 2_110, None),
        ] {
            let events = detector.observe(&Sample { now_ms, height, target, ..Sample::default() });
            assert_eq!(events, Vec::from_iter(expected), "at {now_ms} ms");
        }
    }
}
