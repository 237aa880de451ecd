//! Simulated Raft clusters: the committed order survives crashes, partitions and membership
//! changes.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    clippy::too_many_lines,
    reason = "tests may panic"
)]

use crate::harness;
use crate::harness::{Cluster, block, height_and_number, ms, propose, simulate, sleep};
use kanjo_consensus::bus::Topic;
use kanjo_consensus::entry::Content;
use kanjo_consensus::raft::{ConsensusError, Role};
use kanjo_consensus::traits::CommittedEntry;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

fn numbers(entries: &[CommittedEntry]) -> Vec<u64> {
    entries.iter().filter_map(height_and_number).map(|(_, number)| number).collect()
}

/// Asserts that every block was committed at the height in its header.
fn assert_heights_match(entries: &[CommittedEntry]) {
    for entry in entries {
        if let Some((height, number)) = height_and_number(entry) {
            assert_eq!(entry.index, height, "block {number}");
        }
    }
}

#[test]
fn a_thousand_blocks_survive_a_crash_of_the_leader() {
    for seed in 0..3 {
        simulate(seed, async {
            let mut cluster = Cluster::start(3, 0).await;
            let mut next = 0;
            let mut done = propose(&cluster, 500, &mut next).await;
            let (leader, term) = cluster.leader().await;
            cluster.crash(leader, 20).await;
            done.extend(propose(&cluster, 300, &mut next).await);
            let (other, later) = cluster.leader().await;
            assert!(other != leader && later > term);
            cluster.start_node(leader).await;
            done.extend(propose(&cluster, 200, &mut next).await);
            cluster.converged(done.len() as u64).await;
            let entries = cluster.assert_agreement();
            assert_heights_match(&entries);
            let found: BTreeSet<u64> = numbers(&entries).into_iter().collect();
            assert!(found.is_superset(&done), "a committed block was lost");
            assert_eq!(found.len(), numbers(&entries).len(), "no duplicates");
            cluster.stop().await;
        });
    }
}

#[test]
fn the_same_seed_gives_the_same_history() {
    let run = || {
        let history = Arc::new(std::sync::Mutex::new(Vec::new()));
        let taken = history.clone();
        simulate(11, async move {
            let mut cluster = Cluster::start(3, 0).await;
            let mut next = 0;
            *cluster.net.loss.lock().unwrap() = 50;
            propose(&cluster, 100, &mut next).await;
            let (leader, _) = cluster.leader().await;
            cluster.crash(leader, 3).await;
            propose(&cluster, 50, &mut next).await;
            *taken.lock().unwrap() = cluster.assert_agreement();
            cluster.stop().await;
        });
        history.lock().unwrap().clone()
    };
    let first = run();
    assert!(first.len() > 150);
    assert_eq!(first, run());
}

#[test]
fn a_partitioned_leader_loses_only_uncommitted_entries() {
    simulate(2, async {
        let mut cluster = Cluster::start(3, 0).await;
        let mut next = 0;
        let mut done = propose(&cluster, 50, &mut next).await;
        let (leader, term) = cluster.leader().await;
        cluster.net.isolate(leader, (0..3).filter(|id| *id != leader));
        // These blocks never reach another node.
        let engine = cluster.engine(leader).clone();
        let height = engine.status().last_log.unwrap() + 1;
        for lost in 0..5 {
            let block = harness::block(height + lost, 1_000_000 + lost);
            engine.propose(term, height + lost, block).await.unwrap();
        }
        sleep(ms(1_000)).await;
        let new = loop {
            let (new, _) = cluster.leader().await;
            if new != leader {
                break new;
            }
        };
        assert!(cluster.engine(new).status().term > term);
        done.extend(propose(&cluster, 50, &mut next).await);
        cluster.net.heal();
        cluster.converged(done.len() as u64).await;
        let entries = cluster.assert_agreement();
        assert_heights_match(&entries);
        let found = numbers(&entries);
        assert!(found.iter().all(|number| *number < 1_000_000));
        assert!(done.iter().all(|number| found.contains(number)));
        let follower = engine.status();
        assert_eq!((follower.role, follower.leader), (Role::Follower, Some(new)));
        let late = engine.propose(term, height, harness::block(height, 1)).await;
        assert_eq!(late, Err(ConsensusError::NotLeader(Some(new))));
        cluster.stop().await;
    });
}

#[test]
fn commits_stall_without_a_majority_and_then_resume() {
    simulate(3, async {
        let mut cluster = Cluster::start(3, 0).await;
        let mut next = 0;
        propose(&cluster, 20, &mut next).await;
        let (leader, term) = cluster.leader().await;
        cluster.net.isolate(0, [1, 2]);
        cluster.net.isolate(1, [0, 2]);
        let before = cluster.assert_agreement().len();
        let height = cluster.engine(leader).status().last_log.unwrap() + 1;
        let block = harness::block(height, 1_000_000);
        cluster.engine(leader).propose(term, height, block).await.unwrap();
        sleep(ms(2_000)).await;
        assert_eq!(cluster.assert_agreement().len(), before);
        cluster.net.heal();
        propose(&cluster, 20, &mut next).await;
        assert_heights_match(&cluster.assert_agreement());
        cluster.stop().await;
    });
}

#[test]
fn an_asymmetric_partition_does_not_stop_the_majority() {
    simulate(4, async {
        let mut cluster = Cluster::start(3, 0).await;
        let mut next = 0;
        propose(&cluster, 10, &mut next).await;
        let (leader, _) = cluster.leader().await;
        // Asymmetric partition: the leader can send but receives nothing.
        for other in (0..3).filter(|id| *id != leader) {
            cluster.net.cut(other, leader);
        }
        sleep(ms(1_500)).await;
        let mut others = cluster.nodes.iter().filter(|node| node.id != leader);
        assert!(others.any(|node| node.engine.as_ref().unwrap().status().role == Role::Leader));
        cluster.net.heal();
        propose(&cluster, 10, &mut next).await;
        cluster.stop().await;
    });
}

#[test]
fn retransmissions_from_a_partitioned_leader_do_not_block_an_election() {
    simulate(4, async {
        let mut cluster = Cluster::start(3, 0).await;
        let mut next = 0;
        propose(&cluster, 10, &mut next).await;
        let (leader, term) = cluster.leader().await;
        for other in (0..3).filter(|id| *id != leader) {
            cluster.net.cut(other, leader);
        }
        // The leader keeps proposing, gets no responses, and retransmits.
        let engine = cluster.engine(leader).clone();
        let mut height = engine.status().last_log.unwrap() + 1;
        let leads = |id: &u16| cluster.engine(*id).status().role == Role::Leader;
        let mut waited = 0;
        while !(0..3).filter(|id| *id != leader).any(|id| leads(&id)) {
            if engine.propose(term, height, block(height, 1_000 + height)).await.is_ok() {
                height += 1;
            }
            sleep(ms(20)).await;
            waited += 20;
            assert!(waited < 3_000, "simulated milliseconds");
        }
        cluster.net.heal();
        propose(&cluster, 10, &mut next).await;
        cluster.stop().await;
    });
}

#[test]
fn entries_before_a_rejected_one_are_appended() {
    simulate(5, async {
        let mut cluster = Cluster::start(3, 0).await;
        let mut next = 0;
        propose(&cluster, 10, &mut next).await;
        let (leader, _) = cluster.leader().await;
        let late = (leader + 1) % 3;
        cluster.crash(late, 0).await;
        propose(&cluster, 40, &mut next).await;
        *cluster.net.unknown_from.lock().unwrap() = Some(30);
        cluster.start_node(late).await;
        sleep(ms(2_000)).await;
        assert_eq!(cluster.engine(late).status().last_log, Some(29));
        *cluster.net.unknown_from.lock().unwrap() = None;
        propose(&cluster, 10, &mut next).await;
        assert_heights_match(&cluster.assert_agreement());
        cluster.stop().await;
    });
}

#[test]
fn voters_are_added_and_removed() {
    simulate(5, async {
        let mut cluster = Cluster::start(3, 2).await;
        let mut next = 0;
        propose(&cluster, 30, &mut next).await;
        let (leader, _) = cluster.leader().await;
        let engine = cluster.engine(leader).clone();
        engine.add_learner(3).await.unwrap();
        engine.add_learner(3).await.unwrap();
        assert_eq!(engine.status().learners, BTreeSet::from([3]));
        engine.change_voters(BTreeSet::from([0, 1, 2, 3]), BTreeSet::from([4])).await.unwrap();
        propose(&cluster, 30, &mut next).await;
        cluster.converged(60).await;
        let out = (0..3).find(|id| *id != leader).unwrap();
        let rest: BTreeSet<u16> = (0..4).filter(|id| *id != out).collect();
        engine.change_voters(rest.clone(), BTreeSet::new()).await.unwrap();
        assert_eq!(engine.status().voters, vec![rest.clone()]);
        assert!(engine.status().learners.is_empty());
        let height = engine.status().last_log;
        engine.change_voters(rest.clone(), BTreeSet::new()).await.unwrap();
        assert_eq!(engine.status().last_log, height, "a no-op change appends nothing");
        cluster.crash(out, 0).await;
        cluster.crash(4, 0).await;
        // The leader removes itself as well and steps down.
        let rest: BTreeSet<u16> = rest.into_iter().filter(|id| *id != leader).collect();
        engine.change_voters(rest.clone(), BTreeSet::new()).await.unwrap();
        sleep(ms(1_000)).await;
        let (new, _) = cluster.leader().await;
        assert!(rest.contains(&new));
        cluster.crash(leader, 0).await;
        propose(&cluster, 30, &mut next).await;
        let entries = cluster.assert_agreement();
        assert_heights_match(&entries);
        let changes = entries.iter().filter(|entry| matches!(entry.content, Content::Voters(_)));
        // Entries: genesis (1), add learner 3 (1), promote 3 and add learner 4 (2), remove a voter
        // (2) and learner 4 (1), remove the leader (2).
        assert_eq!(changes.count(), 1 + 1 + 2 + 3 + 2);
        cluster.stop().await;
    });
}

#[test]
fn the_next_leader_completes_an_interrupted_membership_change() {
    simulate(6, async {
        let mut cluster = Cluster::start(3, 1).await;
        let mut next = 0;
        propose(&cluster, 10, &mut next).await;
        let (leader, _) = cluster.leader().await;
        let engine = cluster.engine(leader).clone();
        let changing = engine.clone();
        let change = async move {
            changing.change_voters(BTreeSet::from([0, 1, 2, 3]), BTreeSet::new()).await
        };
        drop(<harness::R as openraft::AsyncRuntime>::spawn(change));
        // Crash the leader as soon as another node has the joint entry.
        let other = (0..3).find(|id| *id != leader).unwrap();
        while !cluster.engine(other).status().is_joint() {
            sleep(ms(1)).await;
        }
        cluster.crash(leader, 0).await;
        let (new, _) = cluster.leader().await;
        while cluster.engine(new).status().is_joint() {
            sleep(ms(5)).await;
        }
        assert_eq!(cluster.engine(new).status().voters, vec![BTreeSet::from([0, 1, 2, 3])]);
        propose(&cluster, 10, &mut next).await;
        cluster.start_node(leader).await;
        cluster.converged(20).await;
        cluster.stop().await;
    });
}

#[test]
fn leadership_transfer_during_a_membership_change_does_not_busy_loop() {
    simulate(6, async {
        let mut cluster = Cluster::start(3, 1).await;
        let mut next = 0;
        propose(&cluster, 10, &mut next).await;
        let (leader, term) = cluster.leader().await;
        let engine = cluster.engine(leader).clone();
        let changing = engine.clone();
        let change = async move {
            changing.change_voters(BTreeSet::from([0, 1, 2, 3]), BTreeSet::new()).await
        };
        drop(<harness::R as openraft::AsyncRuntime>::spawn(change));
        while !engine.status().is_joint() {
            sleep(ms(1)).await;
        }
        // The transfer target never gets the request, so the leader rejects all writes until a new
        // election. A busy loop would stop simulated time, which makes the runtime abort the test.
        let to = (0..3).find(|id| *id != leader).unwrap();
        cluster.net.isolate(to, (0..4).filter(|id| *id != to));
        engine.transfer_leader(to).await.unwrap();
        while cluster.leader().await.1 == term {
            sleep(ms(5)).await;
        }
        cluster.net.heal();
        while cluster.nodes.iter().any(|node| node.engine.as_ref().unwrap().status().is_joint()) {
            sleep(ms(5)).await;
        }
        propose(&cluster, 10, &mut next).await;
        cluster.converged(20).await;
        cluster.stop().await;
    });
}

#[test]
fn leadership_is_transferred_on_request() {
    simulate(7, async {
        let mut cluster = Cluster::start(3, 0).await;
        let mut next = 0;
        propose(&cluster, 10, &mut next).await;
        let (leader, _) = cluster.leader().await;
        let to = (leader + 1) % 3;
        cluster.engine(leader).transfer_leader(to).await.unwrap();
        sleep(ms(50)).await;
        assert_eq!(cluster.leader().await.0, to, "without an election timeout");
        propose(&cluster, 10, &mut next).await;
        cluster.stop().await;
    });
}

#[test]
fn fast_failover_does_not_wait_for_the_election_timeout() {
    simulate(8, async {
        let mut cluster = Cluster::start(3, 0).await;
        let mut next = 0;
        propose(&cluster, 10, &mut next).await;
        let (leader, term) = cluster.leader().await;
        let (successor, other) = ((leader + 1) % 3, (leader + 2) % 3);
        cluster.engine(successor).release_leader(leader, true).await.unwrap();
        sleep(ms(50)).await;
        assert_eq!(cluster.leader().await, (leader, term), "a reachable leader stays");
        cluster.crash(leader, 0).await;
        cluster.engine(other).release_leader(leader, false).await.unwrap();
        cluster.engine(successor).release_leader(leader, true).await.unwrap();
        sleep(ms(50)).await;
        assert_eq!(cluster.engine(successor).status().role, Role::Leader);
        // A stale request about a former leader has no effect.
        cluster.engine(other).release_leader(leader, true).await.unwrap();
        sleep(ms(50)).await;
        assert_eq!(cluster.leader().await.0, successor);
        propose(&cluster, 10, &mut next).await;
        cluster.stop().await;
    });
}

#[test]
fn a_proposal_with_a_wrong_signature_is_not_appended() {
    simulate(8, async {
        let mut cluster = Cluster::start(3, 0).await;
        let mut next = 0;
        propose(&cluster, 10, &mut next).await;
        let (leader, term) = cluster.leader().await;
        let victim = (leader + 1) % 3;
        let corrupted = Arc::new(AtomicU64::new(0));
        let count = corrupted.clone();
        *cluster.net.tamper.lock().unwrap() = Some(Box::new(move |_, to, topic, body| {
            // Flip one bit in the first entry's signature.
            if to != victim || topic != Topic::Append || body.len() < 200 {
                return body;
            }
            count.fetch_add(1, Ordering::Relaxed);
            let mut bytes = body.to_vec();
            // vote 11, prev 17, commit 17, count 4, length 4, format and kind 2, term 8, number 2.
            bytes[11 + 17 + 17 + 4 + 4 + 2 + 8 + 2 + 20] ^= 1;
            bytes.into()
        }));
        let height = cluster.engine(leader).status().last_log.unwrap() + 1;
        for more in 0..5 {
            let block = harness::block(height + more, 500 + more);
            cluster.engine(leader).propose(term, height + more, block).await.unwrap();
        }
        sleep(ms(1_000)).await;
        assert!(corrupted.load(Ordering::Relaxed) > 0);
        assert_eq!(cluster.engine(victim).log().next_index(), height, "nothing was appended");
        assert_eq!(cluster.assert_agreement().len() as u64, height + 5, "the others made progress");
        *cluster.net.tamper.lock().unwrap() = None;
        cluster.converged(height + 4).await;
        cluster.assert_agreement();
        cluster.stop().await;
    });
}

#[test]
fn a_cluster_resumes_in_a_new_term_after_total_power_loss() {
    simulate(9, async {
        let mut cluster = Cluster::start(3, 0).await;
        let mut next = 0;
        let mut done = propose(&cluster, 100, &mut next).await;
        let (_, term) = cluster.leader().await;
        for id in 0..3 {
            cluster.crash(id, 40).await;
        }
        for id in 0..3 {
            cluster.start_node(id).await;
        }
        done.extend(propose(&cluster, 20, &mut next).await);
        assert!(cluster.leader().await.1 > term);
        cluster.converged(done.len() as u64).await;
        let found = numbers(&cluster.assert_agreement());
        assert!(done.iter().all(|number| found.contains(number)));
        cluster.stop().await;
    });
}

#[test]
fn a_stopped_node_releases_its_files() {
    simulate(12, async {
        let mut cluster = Cluster::start(3, 0).await;
        let mut next = 0;
        for _ in 0..6 {
            let (leader, _) = cluster.leader().await;
            let old = cluster.engine(leader).clone();
            cluster.restart(leader).await;
            assert_eq!(old.status().role, Role::Stopped);
            propose(&cluster, 5, &mut next).await;
        }
        cluster.converged(30).await;
        assert_heights_match(&cluster.assert_agreement());
        cluster.stop().await;
    });
}

#[test]
fn a_leader_tracks_follower_liveness_and_progress() {
    simulate(10, async {
        let mut cluster = Cluster::start(3, 0).await;
        let mut next = 0;
        propose(&cluster, 10, &mut next).await;
        let (leader, _) = cluster.leader().await;
        let silent = (leader + 1) % 3;
        let other = (leader + 2) % 3;
        cluster.net.isolate(silent, [leader, other]);
        sleep(ms(500)).await;
        propose(&cluster, 10, &mut next).await;
        sleep(ms(100)).await;
        let engine = cluster.engine(leader);
        let silences = engine.time_since_response();
        assert!(silences[&silent].unwrap() > ms(400), "{silences:?}");
        assert!(silences[&other].unwrap() < ms(100), "{silences:?}");
        let state = engine.status();
        assert_eq!(state.progress[&other], state.last_log);
        assert!(state.progress[&silent] < state.last_log);
        assert!(cluster.engine(other).time_since_response().is_empty());
        cluster.stop().await;
    });
}

#[test]
fn random_faults_never_lose_or_change_committed_entries() {
    let more = std::env::var("KANJO_SEEDS").ok().map(|text| text.parse().expect("a number"));
    for seed in 100..100 + more.unwrap_or(30) {
        println!("seed {seed}");
        simulate(seed, async move {
            let mut cluster = Cluster::start(3, 0).await;
            let (mut next, mut random) = (0, seed);
            let mut below = |bound: u64| {
                random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
                (random >> 33) % bound
            };
            let mut done = BTreeSet::new();
            for _ in 0..6 {
                done.extend(propose(&cluster, 5 + below(30), &mut next).await);
                *cluster.net.loss.lock().unwrap() = [0, 10, 30][usize::try_from(below(3)).unwrap()];
                let node = u16::try_from(below(3)).unwrap();
                let other = (node + 1) % 3;
                let fault = below(5);
                println!("{fault} on {node}, with loss {}", cluster.net.loss.lock().unwrap());
                match fault {
                    0 => cluster.net.isolate(node, [other, (node + 2) % 3]),
                    1 => cluster.net.cut(node, other),
                    2 => {
                        let lost = usize::try_from(below(20)).unwrap();
                        cluster.crash(node, lost).await;
                        sleep(ms(below(400))).await;
                        cluster.start_node(node).await;
                    }
                    3 => {
                        for id in 0..3 {
                            cluster.crash(id, 5).await;
                        }
                        for id in 0..3 {
                            cluster.start_node(id).await;
                        }
                    }
                    _ => {
                        let (leader, _) = cluster.leader().await;
                        cluster.engine(leader).transfer_leader(node).await.unwrap();
                    }
                }
                sleep(ms(below(300))).await;
                cluster.assert_agreement();
                cluster.net.heal();
            }
            *cluster.net.loss.lock().unwrap() = 0;
            done.extend(propose(&cluster, 5, &mut next).await);
            cluster.converged(done.len() as u64).await;
            let entries = cluster.assert_agreement();
            assert_heights_match(&entries);
            let found: BTreeSet<u64> = numbers(&entries).into_iter().collect();
            assert!(found.is_superset(&done), "seed {seed}: a committed block was lost");
            cluster.stop().await;
        });
    }
}

/// Number of 1 MiB entries to propose.
const LARGE: u64 = 48;

/// Proposes `LARGE` entries, each after the leader has applied the previous one.
async fn propose_large(cluster: &Cluster) {
    let (leader, term) = cluster.leader().await;
    let (engine, ledger) = (cluster.engine(leader), &cluster.node(leader).ledger);
    let first = engine.status().last_log.unwrap() + 1;
    for height in first..first + LARGE {
        let mut proposal = block(height, height);
        proposal.bytes = [&proposal.bytes[..], &vec![0; 1 << 20]].concat().into();
        engine.propose(term, height, proposal).await.unwrap();
        while ledger.entries.lock().unwrap().len() as u64 <= height {
            sleep(ms(1)).await;
        }
    }
}

/// Restarts a lagging node that takes `pause` to apply each entry. Returns its largest backlog of
/// unapplied entries during catch-up.
async fn max_apply_backlog(pause: Duration) -> u64 {
    let mut cluster = Cluster::start(3, 0).await;
    cluster.leader().await;
    cluster.crash(2, 0).await;
    propose_large(&cluster).await;
    let (all, ledger) = (cluster.engine(0).log().next_index(), cluster.node(2).ledger.clone());
    *ledger.pause.lock().unwrap() = pause;
    cluster.start_node(2).await;
    let (log, mut backlog_max) = (cluster.engine(2).log(), 0);
    for _ in 0..10_000 {
        backlog_max =
            backlog_max.max(log.next_index() - ledger.entries.lock().unwrap().len() as u64);
        if log.next_index() == all {
            cluster.stop().await;
            return backlog_max;
        }
        sleep(ms(1)).await;
    }
    panic!("the log only reached index {}", log.next_index());
}

#[test]
fn catch_up_is_throttled_so_that_the_backlog_stays_cached() {
    simulate(21, async { assert!(max_apply_backlog(ms(20)).await < 16) });
}

#[test]
fn throttling_does_not_starve_a_very_slow_node() {
    simulate(22, async { assert!(max_apply_backlog(ms(1_000)).await > 32) });
}

#[test]
fn commits_do_not_wait_until_a_voter_has_applied() {
    simulate(23, async {
        let mut cluster = Cluster::start(2, 0).await;
        let other = cluster.node(1 - cluster.leader().await.0).ledger.clone();
        *other.pause.lock().unwrap() = ms(100);
        propose_large(&cluster).await;
        assert!(other.entries.lock().unwrap().len() < 16, "commits waited for the slow voter");
        cluster.stop().await;
    });
}

#[test]
fn a_node_that_is_catching_up_elects_only_a_candidate_that_has_reached_its_floor() {
    use kanjo_consensus::participation::{LogPosition, Participation};
    simulate(1, async {
        let mut cluster = Cluster::start(3, 0).await;
        let done = propose(&cluster, 5, &mut 0).await;
        cluster.converged(done.len() as u64).await;
        sleep(ms(500)).await;
        let (leader, term) = cluster.leader().await;
        let (held, other) = ((leader + 1) % 3, (leader + 2) % 3);
        let last = cluster.engine(other).log().hard_state().unwrap().last;
        cluster.crash(leader, 0).await;
        let beyond = LogPosition { height: last.height + 1, ..last };
        for participation in
            [Participation::Suspended, Participation::LogOnly, Participation::CatchingUp(beyond)]
        {
            cluster.engine(held).set_participation(participation);
            cluster.engine(held).release_leader(leader, true).await.unwrap();
            sleep(ms(5_000)).await;
            let terms = [held, other].map(|id| cluster.engine(id).status().term);
            assert_eq!(terms, [term, term], "{participation:?}");
        }
        cluster.engine(held).raise_term(term + 3).await.unwrap();
        cluster.engine(held).set_participation(Participation::CatchingUp(last));
        let (elected, later) = cluster.leader().await;
        assert!(elected == other && later > term + 3, "{elected} leads term {later}");
        cluster.stop().await;
    });
}
