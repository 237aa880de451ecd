//! Tests of in-process clusters on loopback: replication, failover, catch-up, leaving and
//! rejoining.
#![allow(missing_docs)]
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing, clippy::panic)]

use crate::common;
use kanjo_cache::{Kind, StateStore as _};
use kanjo_store::state::DiskStore;

use common::cluster::Cluster;
use kanjo_types::ResultCode;
use kanjo_types::quorum::Quorum;
use std::time::Duration;

#[test]
fn three_nodes_pay_and_agree() {
    let mut cluster = Cluster::new(3, 0, 4);
    cluster.start_all();
    let leader = cluster.wait_leader();
    for round in 0..20 {
        let paid = cluster.pay(leader, round % 4, (round + 1) % 4, 5);
        assert_eq!(paid, ResultCode::Ok);
    }
    cluster.assert_agree(Duration::from_secs(10));
    cluster.stop_all();
    cluster.assert_audits_clean();
}

#[test]
fn the_cluster_fails_over_and_the_old_leader_catches_up() {
    let mut cluster = Cluster::new(3, 0, 4);
    cluster.start_all();
    let leader = cluster.wait_leader();
    cluster.pay_rounds(leader, 30);
    cluster.stop(leader);
    let next = cluster.wait_leader();
    assert_ne!(next, leader);
    cluster.pay_rounds(next, 30);
    cluster.start(leader);
    cluster.pay_rounds(next, 5);
    cluster.assert_agree(Duration::from_secs(20));
    cluster.stop_all();
}

/// After a rollback the process reopens the ledger. The old one must be freed, or memory use
/// doubles.
#[test]
fn a_stopped_member_frees_its_ledger() {
    let mut cluster = Cluster::new(3, 0, 4);
    cluster.start_all();
    let leader = cluster.wait_leader();
    cluster.pay_rounds(leader, 5);
    cluster.assert_agree(Duration::from_secs(20));
    for member in 0..3 {
        let is_held = cluster.members[member].node.as_ref().expect("it runs").leak_probe();
        assert!(is_held());
        cluster.stop(member);
        assert!(!is_held(), "something still holds the ledger of member {member}");
    }
}

#[test]
fn a_full_cluster_restart_loses_nothing() {
    let mut cluster = Cluster::new(3, 0, 4);
    cluster.start_all();
    let leader = cluster.wait_leader();
    cluster.pay_rounds(leader, 40);
    let before = cluster.balances(leader);
    cluster.stop_all();
    cluster.start_all();
    let leader = cluster.wait_leader();
    let after = cluster.balances(leader);
    // Allow for the probe payment of `wait_leader`.
    assert_eq!(after.iter().sum::<u128>(), before.iter().sum::<u128>());
    assert!(before.iter().zip(&after).all(|(before, after)| before.abs_diff(*after) <= 1));
    cluster.assert_agree(Duration::from_secs(20));
    cluster.stop_all();
}

#[test]
fn under_a_lowered_floor_planned_stops_keep_serving_down_to_one_node_and_all_rejoin() {
    let mut cluster = Cluster::new(3, 0, 4);
    cluster.start_all();
    let first = cluster.wait_leader();
    cluster.set_floor(first, Some(Quorum::ONE));
    cluster.leave_and_stop(first);
    let second = cluster.wait_leader();
    cluster.pay_rounds(second, 5);
    cluster.leave_and_stop(second);
    let last = cluster.wait_leader();
    cluster.pay_rounds(last, 5);
    assert_eq!(cluster.running(), [last]);
    cluster.start(first);
    cluster.start(second);
    cluster.wait_voters(3);
    let leader = cluster.wait_leader();
    cluster.pay_rounds(leader, 5);
    cluster.assert_agree(Duration::from_secs(20));
    cluster.stop_all();
    cluster.assert_audits_clean();
}

#[test]
fn three_nodes_and_a_witness_survive_two_consecutive_failures() {
    let mut cluster = Cluster::new(3, 1, 4);
    cluster.start_all();
    let first = cluster.wait_leader();
    cluster.set_floor(first, Some(Quorum { signers: 2, executors: 1 }));
    cluster.pay_rounds(first, 5);
    cluster.stop(first);
    cluster.wait_voters(3);
    let second = cluster.wait_leader();
    cluster.pay_rounds(second, 5);
    cluster.stop(second);
    let last = cluster.wait_leader();
    cluster.pay_rounds(last, 5);
    cluster.start(first);
    cluster.start(second);
    cluster.wait_voters(4);
    cluster.assert_agree(Duration::from_secs(20));
    cluster.stop_all();
}

#[test]
fn a_witness_that_restarts_knows_the_members_and_holds_no_balances() {
    let mut cluster = Cluster::new(2, 1, 4);
    cluster.start_all();
    let leader = cluster.wait_leader();
    cluster.pay_rounds(leader, 20);
    let leaving = 1 - leader;
    cluster.leave_and_stop(leaving);
    cluster.wait_voters(2);
    // In the new membership, nothing becomes final without the witness's vote.
    cluster.stop(2);
    cluster.start(2);
    let leader = cluster.wait_leader();
    cluster.pay_rounds(leader, 10);
    cluster.stop(2);
    let holds = |n: usize, kind: Kind| {
        let (store, _) = DiskStore::open(&cluster.members[n].dir.join("state"), 0).unwrap();
        store.scan(&[], usize::MAX).unwrap().iter().any(|(key, _)| key[0] == kind as u8)
    };
    assert!(holds(2, Kind::Witness) && !holds(2, Kind::Rows) && holds(leaving, Kind::Rows));
    cluster.start(2);
    cluster.start(leaving);
    cluster.wait_voters(3);
    cluster.assert_agree(Duration::from_secs(20));
    cluster.stop_all();
}

/// A witness produces no blocks. If it were offered leadership, it would transfer it straight back,
/// in a loop.
#[test]
fn a_leaving_leader_transfers_leadership_once_despite_a_witness() {
    let mut cluster = Cluster::new(3, 1, 4);
    cluster.start_all();
    let leader = cluster.wait_leader();
    cluster.wait_voters(4);
    let term = |cluster: &Cluster, n: usize| cluster.client(n).cluster().expect("a status").term;
    let before = term(&cluster, leader);
    cluster.leave_and_stop(leader);
    let next = cluster.wait_leader();
    let elections = term(&cluster, next) - before;
    // Normally one election; allow more on a busy machine.
    assert!((1..=3).contains(&elections), "{elections} elections for one leader that left");
    cluster.pay_rounds(next, 5);
    cluster.assert_agree(Duration::from_secs(20));
    cluster.stop_all();
}

#[test]
fn a_leader_whose_leave_is_refused_produces_blocks_when_it_leads_again() {
    let mut cluster = Cluster::new(3, 0, 4);
    // The stopped third member stays a voter, so neither of the others may leave.
    cluster.options.eject_after = Duration::from_secs(3_600);
    cluster.start_all();
    let first = cluster.wait_leader();
    cluster.wait_voters(3);
    let second = (first + 1) % 3;
    cluster.stop((first + 2) % 3);
    let leave = |cluster: &Cluster, n: usize| {
        cluster.members[n].node.as_ref().expect("it runs").leave().expect_err("it is needed")
    };
    leave(&cluster, first);
    // It transferred leadership before its leave was refused. The second transfers it back in the
    // same way.
    assert_eq!(cluster.wait_leader(), second);
    leave(&cluster, second);
    assert_eq!(cluster.wait_leader(), first);
    cluster.pay_rounds(first, 5);
    cluster.assert_agree(Duration::from_secs(20));
    cluster.stop_all();
}
