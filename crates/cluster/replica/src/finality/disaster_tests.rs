//! Tests of the blocks that governors certify in a disaster recovery.
#![allow(clippy::unwrap_used, reason = "tests may panic")]

use super::testing::*;
use super::{Action, Input};
use kanjo_proof::SignedHeader;
use kanjo_types::genesis::GenesisUser;
use kanjo_types::governors::{GOVERNOR_KEY_FIRST, recovery_digest};
use kanjo_types::membership::Notice;
use kanjo_types::quorum::Quorum;
use kanjo_types::stored::{Block, decode_block, encode_block};
use kanjo_types::{Access, Certificate, Hash, Header, Vote};

/// The numbers of the governor's key and of a stranger's.
const GOVERNOR: u16 = 7;
const STRANGER: u16 = 8;

fn governed(me: u16) -> Fixture {
    let mut genesis = genesis(&WITH_WITNESS);
    let access = Access::Single(key(GOVERNOR).public());
    genesis.users.push(GenesisUser { name: "ann".to_owned(), access });
    (genesis.cluster.governors, genesis.cluster.threshold) = (vec!["ann".to_owned()], 1);
    Fixture::with_state(initial_state(me, &genesis), genesis)
}

fn signed_with(signer: u16, header: &Header) -> Certificate {
    let signature = key(signer).sign(&recovery_digest(0, header.height, &header.hash()));
    let vote = Vote { voter: GOVERNOR_KEY_FIRST, answer: Hash::ZERO, signature };
    Certificate { epoch: 0, votes: vec![vote] }
}

/// Returns the block in which member 1 removes the others, with the certificate of `signer`.
fn recovery(fixture: &mut Fixture, signer: Option<u16>) -> TestBlock {
    let (floor, reason) = (Some(Quorum::ONE), String::new());
    let notice = Notice::Recover { keep: vec![1], admit: Vec::new(), floor, reason, binary: None };
    let (produced, _) = fixture.next_notice(1, notice, Vec::new());
    let block = decode_block(&produced.bytes, produced.header.chain).unwrap();
    let certificate =
        signer.map_or_else(Certificate::no_votes, |it| signed_with(it, &block.header));
    TestBlock { bytes: encode_block(&Block { certificate, ..block }).into(), ..produced }
}

#[test]
fn a_leader_cannot_record_a_recovery_without_the_governors() {
    for (me, signer) in [(0, None), (0, Some(STRANGER)), (2, None), (2, Some(STRANGER))] {
        let mut fixture = governed(me);
        let block = recovery(&mut fixture, signer);
        let actions = fixture.commit(&block);
        assert!(matches!(actions[..], [Action::HeaderAssigned { void: Some(_), .. }, ..]));
        let is_applied = |action: &TestAction| {
            matches!(action, Action::SetMembership(_) | Action::Execute { block: Some(_), .. })
        };
        assert!(!actions.iter().any(is_applied), "{actions:?}");
    }
}

#[test]
fn a_recovery_is_final_once_it_is_executed_and_keeps_the_governors_certificate() {
    let mut fixture = governed(0);
    let block = recovery(&mut fixture, Some(GOVERNOR));
    assert_eq!(outputs(&fixture.commit(&block)), []);
    assert_eq!(outputs(&fixture.execute(&block, false)), [Output::Final(1), Output::Block(1)]);
    for voter in 0..3 {
        let actions = fixture.vote(voter, 1, block.hash());
        assert!(actions.is_empty(), "late votes replace the certificate: {actions:?}");
    }
}

#[test]
fn a_fetched_recovery_certificate_counts_only_if_the_governors_signed_it() {
    let mut fixture = governed(0);
    let block = fixture.next_block(1);
    fixture.commit(&block);
    fixture.execute(&block, false);
    let mut fetch = |signer| {
        let (header, certificate) = (block.header.clone(), signed_with(signer, &block.header));
        outputs(&fixture.step(Input::Fetched(vec![SignedHeader { header, certificate }])))
    };
    assert_eq!(fetch(STRANGER), []);
    assert_eq!(fetch(GOVERNOR), [Output::Final(1), Output::Block(1)]);
}
