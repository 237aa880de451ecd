//! Test of quarantine: a member that votes for different results loses its vote, the others
//! continue, and the governors readmit it.
#![allow(missing_docs)]
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing, clippy::panic)]

use crate::common;
use kanjo_transport::Rejection;

use bytes::Bytes;
use common::cluster::Cluster;
use kanjo_consensus::vote::{SignedVote, decode_votes, encode_votes};
use kanjo_integrity::client::{LocalSigner, Signer};
use kanjo_integrity::rules::VoteRequest;
use kanjo_transport::bus::{BoxFuture, Bus, Handler, Topic};
use kanjo_transport::mesh::{Limits, Mesh, MeshConfig, Peer};
use kanjo_types::Hash;
use kanjo_types::membership::{MemberStatus, MembershipChange};
use std::sync::{Arc, Mutex, Weak};
use std::time::{Duration, Instant};

/// A stand-in for member 2 with faulty memory: for each height that the others vote for, its
/// sentinel signs a different header.
struct FaultyVoter {
    signer: Mutex<LocalSigner>,
    bus: Mutex<Option<Weak<Mesh>>>,
}

impl Handler for FaultyVoter {
    fn call(&self, _: u16, _: Topic, _: Bytes) -> BoxFuture<'static, Result<Bytes, Rejection>> {
        Box::pin(async { Err(Rejection::new("this member only votes")) })
    }

    fn message(&self, _from: u16, topic: Topic, body: Bytes) {
        let received = match topic {
            Topic::Votes => decode_votes(body).unwrap_or_default(),
            _ => return,
        };
        for SignedVote { epoch, height, header, .. } in received {
            let mut other = header;
            other.0[0] ^= 1;
            let request = VoteRequest { epoch, height, header: other, challenge: Hash([7; 32]) };
            let signed = self.signer.lock().unwrap().votes(2, &[request]);
            // It has already signed this height in response to another voter.
            let Ok(votes) = signed else { continue };
            let vote = SignedVote { epoch, height, header: other, vote: votes[0] };
            let bus = self.bus.lock().unwrap().as_ref().and_then(Weak::upgrade);
            if let Some(bus) = bus {
                bus.publish(Topic::Votes, encode_votes(&[vote]));
            }
        }
    }
}

/// Starts member 2's transport, with its real keys.
async fn link(cluster: &Cluster, faulty: Arc<FaultyVoter>) -> Arc<Mesh> {
    let voters = &cluster.genesis.voters;
    let peer = |n: u16| {
        let link = voters[usize::from(n)].endpoint.clone().unwrap();
        Peer { number: n, key: link.key, address: link.address }
    };
    let config = MeshConfig {
        chain: cluster.genesis.chain_id().0.0,
        me: 2,
        key: cluster.members[2].link.clone(),
        listen: peer(2).address,
        peers: vec![peer(0), peer(1)],
        limits: Limits::default(),
    };
    let mesh = Mesh::start(config, faulty.clone()).await.unwrap();
    *faulty.bus.lock().unwrap() = Some(Arc::downgrade(&mesh));
    mesh
}

fn status_of_2(cluster: &Cluster, at: usize) -> MemberStatus {
    cluster.client(at).cluster().unwrap().nodes[2].status
}

fn wait_for(cluster: &mut Cluster, at: usize, wanted: MemberStatus) {
    let deadline = Instant::now() + Duration::from_secs(20);
    while status_of_2(cluster, at) != wanted {
        assert!(Instant::now() < deadline, "{:?}", cluster.client(at).cluster());
        cluster.supervise();
        let _ = cluster.try_pay(at, 0, 1, 1);
        std::thread::sleep(Duration::from_millis(50));
    }
}

#[test]
fn a_member_with_different_results_is_quarantined_and_the_others_continue() {
    let mut cluster = Cluster::new(3, 0, 4);
    // Prevent ejection for being unreachable.
    cluster.options.eject_after = Duration::from_secs(3_600);
    // Founding takes every member.
    cluster.start_all();
    cluster.stop(2);
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let signer = Mutex::new(cluster.signer(2));
    let faulty = Arc::new(FaultyVoter { signer, bus: Mutex::default() });
    let mesh = runtime.block_on(link(&cluster, faulty.clone()));
    let leader = cluster.wait_leader();
    cluster.pay_rounds(leader, 10);
    wait_for(&mut cluster, leader, MemberStatus::Quarantined);
    let status = cluster.client(leader).cluster().unwrap();
    assert_eq!(status.quorum, 2);
    assert!(status.nodes[2].reason.contains("another header"), "{:?}", status.nodes[2]);
    assert!(status.nodes[..2].iter().all(|node| node.status == MemberStatus::Voting));
    cluster.pay_rounds(leader, 10);
    mesh.close();
    drop((mesh, faulty));
    runtime.shutdown_timeout(Duration::from_secs(1));

    // Once repaired, it follows without a vote and stays quarantined until the governors readmit
    // it.
    cluster.start(2);
    cluster.pay_rounds(leader, 20);
    cluster.assert_agree(Duration::from_secs(20));
    assert_eq!(status_of_2(&cluster, leader), MemberStatus::Quarantined);
    let change = MembershipChange::Readmit { member: 2, reason: "new memory".to_owned() };
    cluster.change_membership(leader, change);
    wait_for(&mut cluster, leader, MemberStatus::Voting);
    cluster.wait_voters(3);
    cluster.assert_agree(Duration::from_secs(20));
    cluster.stop_all();
    cluster.assert_audits_clean();
}
