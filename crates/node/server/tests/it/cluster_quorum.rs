//! Tests of the quorum floor and of sentinel epochs on in-process clusters.

use crate::common::cluster::Cluster;
use kanjo_integrity::client::{Signer, SignerError};
use kanjo_integrity::rules::{Refusal, VoteRequest};
use kanjo_types::Hash;
use kanjo_types::membership::{MembershipChange, Notice};
use std::time::{Duration, Instant};

/// Asserts that the sentinel of the stopped member `n` signs nothing more for epoch 0.
fn assert_epoch_has_ended(cluster: &Cluster, n: usize) {
    let (mut signer, member) = (cluster.signer(n), u16::try_from(n).unwrap());
    let is_refused = |result: Result<(), SignerError>| {
        matches!(result, Err(SignerError::Refused(Refusal::StaleEpoch { epoch: 0, newest: 1 })))
    };
    let vote =
        VoteRequest { epoch: 0, height: 1_000, header: Hash([1; 32]), challenge: Hash::ZERO };
    assert!(is_refused(signer.votes(member, &[vote]).map(drop)));
    assert!(is_refused(signer.notice(member, 0, &Notice::Leave { member }).map(drop)));
}

#[test]
fn a_member_that_left_cannot_sign_for_its_last_epoch_and_a_second_cannot_leave() {
    let mut cluster = Cluster::new(3, 0, 4);
    cluster.start_all();
    let leader = cluster.wait_leader();
    let (first, second) = ((leader + 1) % 3, (leader + 2) % 3);
    cluster.leave_and_stop(first);
    assert_epoch_has_ended(&cluster, first);
    cluster.wait_voters(2);
    let refused = cluster.members[second].node.as_ref().unwrap().leave().expect_err("it is needed");
    assert!(refused.to_string().contains("floor of 2 signers"), "{refused}");
    let leader = cluster.wait_leader();
    assert_eq!(cluster.client(leader).cluster().unwrap().epoch, 1);
    cluster.stop_all();
}

#[test]
fn a_removed_member_cannot_sign_for_its_last_epoch() {
    let mut cluster = Cluster::new(3, 0, 4);
    cluster.start_all();
    let leader = cluster.wait_leader();
    let removed = (leader + 1) % 3;
    let member = u16::try_from(removed).unwrap();
    let change = MembershipChange::Remove { member, reason: "compromised".to_owned() };
    cluster.change_membership(leader, change);
    let node = cluster.members[removed].node.take().unwrap();
    let deadline = Instant::now() + Duration::from_secs(60);
    while node.stop_reason().is_none() {
        assert!(Instant::now() < deadline, "the removed member keeps running");
        std::thread::sleep(Duration::from_millis(20));
    }
    // It reports its removal as a failure.
    let _ = node.stop();
    assert_epoch_has_ended(&cluster, removed);
    cluster.stop_all();
}
