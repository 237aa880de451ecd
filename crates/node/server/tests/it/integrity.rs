//! Tests of Proof of Integrity in an in-process cluster: remote attestation, finality gossip and
//! unavailable sentinels.
#![allow(missing_docs)]
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing, clippy::panic)]

use crate::common;

use common::cluster::Cluster;
use kanjo_api::cluster::{AttestationView, ClusterStatus, RaftRole};
use kanjo_types::membership::Attestor;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

fn wait_for(
    cluster: &mut Cluster,
    what: &str,
    mut condition: impl FnMut(usize, &ClusterStatus) -> bool,
) {
    let deadline = Instant::now() + Duration::from_secs(30);
    loop {
        cluster.supervise();
        let statuses: Vec<_> = cluster
            .running()
            .into_iter()
            .map(|n| (n, cluster.client(n).cluster().expect("a status")))
            .collect();
        if statuses.iter().all(|(n, status)| condition(*n, status)) {
            return;
        }
        assert!(Instant::now() < deadline, "not in time: {what}: {statuses:#?}");
        std::thread::sleep(Duration::from_millis(50));
    }
}

fn evidence(status: &ClusterStatus, of: usize) -> Option<&AttestationView> {
    status.nodes[of].attestation.as_ref()
}

#[test]
fn members_attest_each_other_and_announce_final_heights() {
    let mut cluster = Cluster::new(2, 1, 4);
    cluster.start_all();
    let leader = cluster.wait_leader();
    cluster.pay_rounds(leader, 5);
    wait_for(&mut cluster, "every member is attested", |n, status| {
        assert!(evidence(status, n).is_none(), "no member attests itself");
        assert!(status.suspicions.is_empty(), "{:?}", status.suspicions);
        let others = (0..3).filter(|other| *other != n);
        let mut found = others.map(|other| evidence(status, other));
        found.all(|found| {
            found.is_some_and(|found| {
                let attestor = found.attestor.as_deref();
                (found.state.as_str(), attestor, found.pinned)
                    == ("appraised", Some("software"), Some(true))
            })
        })
    });
    let tip = cluster.tip(leader).0;
    wait_for(&mut cluster, "every member has received the newest height", |_, status| {
        status.heights.peer_final.is_some_and(|heard| heard >= tip)
    });
    cluster.stop_all();
}

#[test]
fn a_report_from_an_unexpected_attestor_raises_a_suspicion() {
    let mut cluster = Cluster::with(3, 0, 4, |genesis| {
        let attestor = Attestor::Software { key: genesis.voters[0].key };
        genesis.voters[2].endpoint.as_mut().expect("a link").attestor = Some(attestor);
    });
    cluster.start_all();
    let leader = cluster.wait_leader();
    cluster.pay_rounds(leader, 5);
    wait_for(&mut cluster, "only the third member is suspected", |n, status| {
        let suspected: Vec<u16> = status.suspicions.iter().map(|doubt| doubt.member).collect();
        if n == 2 {
            return suspected.is_empty();
        }
        let refused = evidence(status, 2).filter(|found| found.state == "refused");
        let has_reason = refused.is_some_and(|found| found.reason.is_some());
        has_reason && suspected == [2] && status.suspicions[0].reason.contains("attestor")
    });
    // A suspicion does not exclude the member: the ledger goes by its votes.
    cluster.pay_rounds(leader, 5);
    cluster.assert_agree(Duration::from_secs(10));
    cluster.stop_all();
}

#[test]
fn a_leader_without_its_sentinel_steps_down_and_recovers() {
    let mut cluster = Cluster::new(3, 0, 4);
    cluster.start_all();
    let leader = cluster.wait_leader();
    cluster.pay_rounds(leader, 10);
    cluster.members[leader].is_sentinel_offline.store(true, Ordering::Release);
    // Its next block cannot be signed, so a client soon gets an unknown outcome.
    let signed = cluster.transaction(0, 1, 5);
    let client = cluster.client(leader);
    let request = std::thread::spawn(move || client.submit(&signed));
    assert!(request.join().expect("ends").is_err(), "the outcome is unknown");
    let next = cluster.wait_leader();
    assert_ne!(next, leader);
    cluster.pay_rounds(next, 30);
    assert!(
        cluster.members[leader].node.as_ref().expect("there").stop_reason().is_none(),
        "it is up"
    );
    let status = cluster.client(leader).cluster().expect("a status");
    assert_eq!(status.sentinel.state, "unreachable");
    assert_ne!(status.leader, Some(status.member), "it does not report itself as leader");
    let behind = cluster.tip(leader).0;
    assert!(behind < cluster.tip(next).0);

    cluster.members[leader].is_sentinel_offline.store(false, Ordering::Release);
    cluster.assert_agree(Duration::from_secs(30));
    let at = cluster.wait_leader();
    cluster.pay_rounds(at, 10);
    cluster.assert_agree(Duration::from_secs(30));
    wait_for(&mut cluster, "its sentinel votes", |n, status| {
        n != leader || (status.sentinel.state == "available" && status.role != RaftRole::Stopped)
    });
    cluster.stop_all();
    cluster.assert_audits_clean();
}

#[test]
fn followers_lose_no_votes_while_their_sentinels_are_offline() {
    let mut cluster = Cluster::new(3, 0, 4);
    cluster.start_all();
    let leader = cluster.wait_leader();
    cluster.pay_rounds(leader, 5);
    let others: Vec<usize> = (0..3).filter(|n| *n != leader).collect();
    for n in &others {
        cluster.members[*n].is_sentinel_offline.store(true, Ordering::Release);
    }
    // The payment is committed but cannot become final while most sentinels are offline.
    let signed = cluster.transaction(0, 1, 5);
    let client = cluster.client(leader);
    let request = std::thread::spawn(move || client.submit(&signed));
    wait_for(&mut cluster, "the payment is committed and not final", |_, status| {
        status.heights.committed.is_some_and(|committed| committed > status.heights.certified)
    });
    for n in &others {
        cluster.members[*n].is_sentinel_offline.store(false, Ordering::Release);
    }
    assert!(request.join().expect("ends").is_ok(), "it is final now");
    cluster.assert_agree(Duration::from_secs(10));
    cluster.stop_all();
}

#[test]
fn a_leader_that_waits_for_its_sentinel_can_be_stopped() {
    let mut cluster = Cluster::new(3, 0, 4);
    cluster.start_all();
    cluster.pay(0, 0, 1, 1);
    cluster.assert_agree(Duration::from_secs(60));
    let leader = cluster.wait_leader();
    cluster.members[leader].is_sentinel_offline.store(true, Ordering::Release);
    let (client, payment) = (cluster.client(leader), cluster.transaction(0, 1, 1));
    std::thread::spawn(move || drop(client.submit(&payment)));
    let node = cluster.members[leader].node.take().unwrap();
    common::wait_until("its proposal is blocked", || !node.leads());
    common::with_timeout("stop", move || node.stop()).unwrap();
    cluster.stop_all();
}
