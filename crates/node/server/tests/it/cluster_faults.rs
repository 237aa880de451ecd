//! Tests of a cluster in which one member's disk is full or slow.
#![allow(missing_docs)]
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing, clippy::panic)]

use crate::common;

use common::cluster::Cluster;
use kanjo_api::{SubmitOutcome, frames};
use kanjo_client::Client;
use kanjo_types::money::Reason;
use kanjo_types::{Operation, ResultCode, codec};
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

/// Submits a batch of payments through member `at`.
fn pay_batch(cluster: &Cluster, at: usize, count: usize) {
    let mut bytes = Vec::new();
    for round in 0..count {
        let payment = cluster.transaction(round % 4, (round + 1) % 4, 1);
        frames::append(&codec::to_bytes(&payment), &mut bytes);
    }
    // Ignore errors: payments in flight during a leadership change may fail.
    let _ = cluster.client(at).submit_frames(&bytes);
}

fn state(cluster: &Cluster, n: usize) -> String {
    cluster.client(n).status().expect("a status").state
}

/// Waits until `condition` holds.
fn wait(cluster: &mut Cluster, what: &str, mut condition: impl FnMut(&Cluster) -> bool) {
    let deadline = Instant::now() + Duration::from_secs(60);
    while !condition(cluster) {
        assert!(Instant::now() < deadline, "not within a minute: {what}");
        cluster.supervise();
        std::thread::sleep(Duration::from_millis(20));
    }
}

#[test]
fn a_leader_with_a_full_disk_reports_it_transfers_leadership_and_catches_up() {
    let mut cluster = Cluster::new(3, 0, 4);
    cluster.start_all();
    let leader = cluster.wait_leader();
    let other = (leader + 1) % 3;
    cluster.members[leader].is_full.store(true, Ordering::Release);
    wait(&mut cluster, "the full disk is reported and another member leads", |cluster| {
        pay_batch(cluster, other, 200);
        state(cluster, leader) == "storage_full" && (0..3).any(|n| n != leader && cluster.leads(n))
    });
    let next = cluster.wait_leader();
    assert_ne!(next, leader);
    cluster.pay_rounds(next, 10);
    // A client that knows both addresses uses the node that has disk space.
    let [full, healthy] = [leader, next].map(|n| format!("http://{}", cluster.members[n].api));
    let client = Client::new(&format!("{full},{healthy}")).expect("a client");
    let paid = client.submit(&cluster.transaction(0, 1, 1)).expect("the payment is accepted");
    assert!(matches!(paid, SubmitOutcome::Recorded { result: ResultCode::Ok, .. }), "{paid:?}");
    cluster.members[leader].is_full.store(false, Ordering::Release);
    cluster.assert_agree(Duration::from_secs(30));
    wait(&mut cluster, "disk space is available again", |cluster| {
        state(cluster, leader) == "running"
    });
    cluster.stop_all();
    cluster.assert_audits_clean();
}

/// A member counts as short of disk space while its reserve is larger than any disk.
#[test]
fn the_disk_reserve_stops_customers_only_if_the_quorum_needs_it_and_never_an_operator() {
    let mut cluster = Cluster::new(3, 0, 4);
    cluster.options.eject_after = Duration::from_secs(600);
    cluster.configure = |config| {
        config.disk_reserve_bytes = config.data.ends_with("node-1").then_some(u64::MAX);
    };
    cluster.start_all();
    wait(&mut cluster, "a member with disk space leads", |cluster| {
        !cluster.leads(0) && cluster.try_pay(0, 1, 2, 1) == Some(ResultCode::Ok)
    });
    let leader = cluster.wait_leader();
    cluster.stop(3 - leader);
    cluster.configure = |config| config.disk_reserve_bytes = Some(u64::MAX);
    cluster.start(3 - leader);

    // Both followers are short of space now, and the leader is not.
    wait(&mut cluster, "customers are refused", |cluster| {
        let body = serde_json::to_vec(&cluster.transaction(1, 2, 1)).unwrap();
        common::post_json(cluster.members[0].api, &body).status == 507
    });
    let reason = Reason { code: "FLOODING".to_owned(), reference: String::new() };
    let suspend = Operation::SuspendUser { user: cluster.users[1], reason };
    let suspend = cluster.draft(0).operations(vec![suspend]).sign(&common::key(0)).unwrap();
    wait(&mut cluster, "the operator suspends the user", |cluster| {
        cluster.record(0, &suspend) == Some(ResultCode::Ok)
    });
    cluster.stop_all();
}

#[test]
fn a_member_that_is_far_behind_catches_up_and_votes_again() {
    let mut cluster = Cluster::new(3, 0, 4);
    cluster.start_all();
    let leader = cluster.wait_leader();
    cluster.wait_voters(3);
    let away = (leader + 1) % 3;
    cluster.leave_and_stop(away);
    cluster.wait_voters(2);
    for _ in 0..300 {
        pay_batch(&cluster, leader, 64);
    }
    // Blocks reach its log more slowly than it executes them: it must still count as catching up.
    cluster.members[away].segment_delay = Duration::from_millis(150);
    cluster.start(away);
    cluster.wait_voters(3);
    cluster.assert_agree(Duration::from_secs(30));
    cluster.stop_all();
    cluster.assert_audits_clean();
}
