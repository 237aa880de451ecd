//! Pipelined replication, in simulated time: the window, and faults inside it.

use crate::harness::{Cluster, Fate, block, ms, propose, simulate, sleep};
use bytes::Bytes;
use kanjo_consensus::RpcError;
use kanjo_consensus::bus::Topic;
use kanjo_consensus::entry::Proposal;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// The one-way delay. A round trip is longer than a heartbeat interval, as between regions.
const DELAY: Duration = Duration::from_millis(20);

/// A cluster of three, with a record of the appends that the leader sends to one follower.
struct Scenario {
    cluster: Cluster,
    leader: u16,
    term: u64,
    follower: u16,
    /// The height of the last proposal.
    height: u64,
    appends: Arc<Mutex<Vec<Bytes>>>,
}

impl Scenario {
    /// `fate` receives the number of each append to the follower, from 0.
    async fn start(fate: impl Fn(usize) -> Fate + Send + 'static) -> Self {
        let cluster = Cluster::start(3, 0).await;
        propose(&cluster, 5, &mut 0).await;
        *cluster.net.latency.lock().unwrap() = DELAY;
        sleep(ms(100)).await;
        let (leader, term) = cluster.leader().await;
        let (follower, appends) = ((leader + 1) % 3, Arc::new(Mutex::new(Vec::new())));
        let record = appends.clone();
        *cluster.net.append_fate.lock().unwrap() = Some(Box::new(move |to, body| {
            if to != follower {
                return Fate::Delivered;
            }
            let mut record = record.lock().unwrap();
            record.push(body.clone());
            fate(record.len() - 1)
        }));
        let height = cluster.engine(leader).status().last_log.unwrap();
        Self { cluster, leader, term, follower, height, appends }
    }

    /// Proposes `count` blocks of at least `bytes`, a millisecond apart.
    async fn propose(&mut self, count: u64, bytes: usize) {
        for _ in 0..count {
            self.height += 1;
            let small = block(self.height, self.height);
            let bytes = [&small.bytes[..], &vec![0; bytes]].concat().into();
            let (engine, proposal) =
                (self.cluster.engine(self.leader), Proposal { bytes, ..small });
            engine.propose(self.term, self.height, proposal).await.unwrap();
            sleep(ms(1)).await;
        }
    }

    fn sent(&self) -> usize {
        self.appends.lock().unwrap().len()
    }

    /// Returns the number of appends with entries. After a failure, Raft also sends an empty one.
    fn sent_with_entries(&self) -> usize {
        self.appends.lock().unwrap().iter().filter(|body| body.len() > 64).count()
    }

    /// Returns the last height that the leader counts as durable on the follower.
    fn matched(&self) -> Option<u64> {
        self.cluster.engine(self.leader).status().progress[&self.follower]
    }

    fn applied(&self) -> u64 {
        self.cluster.node(self.follower).ledger.entries.lock().unwrap().len() as u64 - 1
    }

    /// Waits until the follower has acknowledged everything, and returns the milliseconds taken.
    /// Asserts that the match index never falls, and never exceeds the follower's durable log.
    async fn until_matched(&self) -> u64 {
        let mut before = self.matched();
        for waited_ms in 0..5_000 {
            let matched = self.matched();
            let log = self.cluster.engine(self.follower).log();
            assert!(before <= matched, "the leader concluded that the follower lost its log");
            assert!(matched <= Some(log.hard_state().unwrap().durable.height));
            if matched == Some(self.height) {
                return waited_ms;
            }
            before = matched;
            sleep(ms(1)).await;
        }
        panic!("replication has stalled at {before:?}");
    }

    async fn finish(mut self) {
        self.cluster.converged(self.height).await;
        self.cluster.assert_agreement();
        assert_eq!(self.cluster.leader().await, (self.leader, self.term));
        self.cluster.stop().await;
    }
}

#[test]
fn each_block_is_sent_once_without_waiting_for_a_response() {
    simulate(1, async {
        let mut it = Scenario::start(|_| Fate::Delivered).await;
        let before = it.matched();
        it.propose(30, 0).await;
        assert_eq!((it.sent(), it.matched()), (30, before));
        // The entry, its acknowledgement and the commit index take one delay each.
        sleep(3 * DELAY + ms(3)).await;
        assert_eq!((it.sent(), it.applied()), (30, it.height));
        it.finish().await;
    });
}

#[test]
fn appends_do_not_wait_for_the_fsync_of_earlier_ones() {
    simulate(2, async {
        let mut it = Scenario::start(|_| Fate::Delivered).await;
        let (log, before) = (it.cluster.engine(it.follower).log(), it.matched());
        log.delay_writes(|| Box::pin(sleep(ms(100))));
        it.propose(30, 0).await;
        sleep(3 * DELAY).await;
        assert_eq!((log.next_index(), it.matched()), (it.height + 1, before));
        it.until_matched().await;
        assert_eq!(it.sent(), 30);
        it.finish().await;
    });
}

#[test]
fn the_window_is_bounded_in_appends_and_in_bytes() {
    for (blocks, bytes, appends) in [(100, 0, 64), (10, 1 << 20, 8)] {
        simulate(3, async move {
            let mut it = Scenario::start(|_| Fate::Delayed(ms(200))).await;
            it.propose(blocks, bytes).await;
            sleep(ms(100)).await;
            assert_eq!(it.sent(), appends);
            it.until_matched().await;
            it.finish().await;
        });
    }
}

#[test]
fn the_commit_index_does_not_wait_for_a_full_window() {
    simulate(4, async {
        let mut it = Scenario::start(|_| Fate::Delivered).await;
        it.cluster.engine(it.follower).log().delay_writes(|| Box::pin(sleep(ms(300))));
        it.propose(90, 0).await;
        // Heartbeats are too rare to deliver every step, and the follower responds to none.
        let mut steps = std::collections::BTreeSet::new();
        for _ in 0..30 {
            steps.insert(it.applied());
            sleep(ms(1)).await;
        }
        assert_eq!(it.sent(), 64);
        assert!(steps.len() > 15, "{steps:?}");
        it.until_matched().await;
        it.finish().await;
    });
}

#[test]
fn reordered_appends_and_lost_responses_need_no_retransmission() {
    simulate(5, async {
        let mut it = Scenario::start(|number| match number % 5 {
            0 => Fate::Delayed(ms(15)),
            1 | 2 => Fate::ResponseLost,
            _ => Fate::Delivered,
        })
        .await;
        it.propose(30, 0).await;
        it.until_matched().await;
        // The calls whose responses were lost time out.
        sleep(ms(1_000)).await;
        it.propose(5, 0).await;
        it.until_matched().await;
        assert_eq!(it.sent(), 35);
        it.finish().await;
    });
}

#[test]
fn a_gap_in_the_window_is_filled_before_the_timeout() {
    for (lost, fate) in [(0, Fate::RequestLost), (7, Fate::RequestLost), (7, Fate::Delayed(ms(90)))]
    {
        simulate(6, async move {
            let fate = move |number| if number == lost { fate } else { Fate::Delivered };
            let mut it = Scenario::start(fate).await;
            it.propose(15, 0).await;
            let waited_ms = it.until_matched().await;
            assert!(waited_ms < 200, "{waited_ms} simulated milliseconds");
            assert_eq!(it.sent_with_entries(), 16, "one append resends the rest");
            it.finish().await;
        });
    }
}

#[test]
fn the_last_append_is_resent_after_the_timeout() {
    for fate in [Fate::RequestLost, Fate::ResponseLost] {
        simulate(7, async move {
            let fate = move |number| if number == 4 { fate } else { Fate::Delivered };
            let mut it = Scenario::start(fate).await;
            it.propose(5, 0).await;
            it.until_matched().await;
            assert_eq!(it.sent_with_entries(), 6);
            it.finish().await;
        });
    }
}

#[test]
fn a_conflict_caused_by_reordering_is_not_taken_for_a_lost_log() {
    simulate(8, async {
        let delay = |number| if number == 3 { Fate::Delayed(ms(30)) } else { Fate::Delivered };
        let mut it = Scenario::start(delay).await;
        // Without the flag `pipelined`, the follower reports a conflict instead of waiting.
        *it.cluster.net.tamper.lock().unwrap() = Some(Box::new(|_, _, topic, body| match topic {
            Topic::Append => [&body[..body.len() - 1], &[0]].concat().into(),
            _ => body,
        }));
        it.propose(10, 0).await;
        it.until_matched().await;
        assert_eq!(it.sent_with_entries(), 11, "the leader resends, and does not probe");
        it.finish().await;
    });
}

#[test]
fn a_follower_does_not_keep_an_append_whose_predecessor_never_arrives() {
    simulate(9, async {
        let fate = |number| if number < 2 { Fate::RequestLost } else { Fate::Delivered };
        let mut it = Scenario::start(fate).await;
        it.propose(2, 0).await;
        let second = it.appends.lock().unwrap()[1].clone();
        let refusal = it.cluster.engine(it.follower).handle(it.leader, Topic::Append, second).await;
        assert_eq!(refusal, Err(RpcError::Gap(it.height - 1)));
        it.finish().await;
    });
}

#[test]
fn an_idle_leader_keeps_its_lease_over_slow_links() {
    simulate(10, async {
        let it = Scenario::start(|_| Fate::Delivered).await;
        sleep(ms(2_000)).await;
        let silence = it.cluster.engine(it.leader).quorum_silence().unwrap();
        assert!(silence < ms(100), "{silence:?} of simulated time");
        it.finish().await;
    });
}
