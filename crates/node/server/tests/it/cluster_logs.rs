//! Tests of what a member logs, without the rate limit that would hide a flood.

use crate::common::cluster::Cluster;
use kanjo_replica::control::ControlState;
use kanjo_replica::control::signing::{Signing, Step, ToSign};
use kanjo_types::{Hash, Membership};
use openraft_rt_tokio::TokioRuntime;
use std::sync::Arc;

#[test]
fn catching_up_below_the_sentinels_votes_logs_one_line_and_hides_no_conflict() {
    const HEIGHTS: u64 = 1_000;
    let cluster = Cluster::new(3, 0, 1);
    let membership = Arc::new(Membership::from_genesis(&cluster.genesis));
    let (manager, _inbox) = tokio::sync::mpsc::unbounded_channel();
    let state = ControlState::<TokioRuntime>::new(0, membership, manager);
    let mut signing = Signing::new(Box::new(cluster.signer(0)));
    // Returns the number of votes that were signed, and the lines that were logged.
    let mut vote = |first: u64, header: Hash| {
        let request = |height| ToSign::Vote { epoch: 0, height, header, challenge: Hash::ZERO };
        let (mut requests, mut signed) = ((first..=HEIGHTS).map(request), 0);
        let log = tempfile::NamedTempFile::new().unwrap();
        let subscriber = tracing_subscriber::fmt().with_writer(log.reopen().unwrap()).finish();
        tracing::subscriber::with_default(subscriber, || {
            while let Step::Signed(votes) = signing.step(&state, &mut requests, u64::MAX) {
                signed += votes.len() as u64;
            }
        });
        let text = std::fs::read_to_string(log.path()).unwrap();
        (signed, text.lines().map(str::to_owned).collect::<Vec<_>>())
    };
    assert_eq!(vote(1, Hash([1; 32])), (HEIGHTS, Vec::new()));

    let (signed, lines) = vote(1, Hash([1; 32]));
    assert_eq!(signed, kanjo_integrity::rules::VOTES_REMEMBERED as u64);
    assert!(matches!(&lines[..], [line] if line.contains("WARN")), "{lines:?}");

    let (signed, lines) = vote(HEIGHTS, Hash([2; 32]));
    assert!(signed == 0 && matches!(&lines[..], [line] if line.contains("ERROR")), "{lines:?}");
}

#[test]
fn a_vote_waits_until_its_block_is_in_the_durable_log() {
    let cluster = Cluster::new(3, 0, 1);
    let membership = Arc::new(Membership::from_genesis(&cluster.genesis));
    let (manager, _inbox) = tokio::sync::mpsc::unbounded_channel();
    let state = ControlState::<TokioRuntime>::new(0, membership, manager);
    let mut signing = Signing::new(Box::new(cluster.signer(0)));
    let (header, challenge) = (Hash([1; 32]), Hash::ZERO);
    let mut requests = (1..=3).map(|height| ToSign::Vote { epoch: 0, height, header, challenge });
    let signed =
        [1, 3, 3, 4].map(|logged_to| match signing.step(&state, &mut requests, logged_to) {
            Step::Signed(votes) => votes.iter().map(|vote| vote.height).collect(),
            _ => Vec::new(),
        });
    assert_eq!(signed, [vec![], vec![1, 2], vec![], vec![3]]);
}
