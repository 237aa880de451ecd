//! Vote aggregation: votes form certificates in any arrival order, and never two at one height.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    clippy::too_many_lines,
    reason = "tests may panic"
)]

use kanjo_consensus::aggregator::{
    EARLY_VOTE_HEIGHTS, Event, Expectation, RETAINED_HEIGHTS, UNRESPONSIVE_TTL_MS, VoteAggregator,
    WITNESS_WAIT_MS,
};
use kanjo_consensus::vote::{SignedVote, VOTE_BYTES, decode_votes, encode_votes};
use kanjo_types::PublicKey;
use kanjo_types::block::{Vote, challenge, integrity_answer, vote_digest};
use kanjo_types::hash::Hash;
use kanjo_types::id::ChainId;
use kanjo_types::membership::{
    Measurement, Member, MemberKind, MemberStatus, Membership, NodeCertificate, Notice,
};
use kanjo_types::quorum::{FinalityMode, Quorum, QuorumRules};
use kanjo_types::record::auxiliary::Links;
use kanjo_types::signature::{KeyKind, SecretKey};
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

const PROGRAM: Hash = Hash([5; 32]);
const OTHER_PROGRAM: Hash = Hash([6; 32]);

fn chain() -> ChainId {
    ChainId(Hash([7; 32]))
}

fn key(voter: u16) -> SecretKey {
    SecretKey::from_seed(KeyKind::Ed25519, [u8::try_from(voter + 1).unwrap(); 32]).unwrap()
}

fn membership(kinds: &[MemberKind], measured: bool) -> Arc<Membership> {
    let member = |(number, kind): (u16, &MemberKind)| {
        let PublicKey::Ed25519(vote_key) = key(number).public() else { unreachable!() };
        Member {
            certificate: NodeCertificate {
                name: format!("node-{number}"),
                kind: *kind,
                vote_key,
                transport_key: [0; 32],
                address: "a:1".to_owned(),
                api: "http://a".to_owned(),
                attestor: None,
            },
            status: MemberStatus::Voting,
            since_epoch: 0,
            reason: String::new(),
            protocol: 1,
        }
    };
    let allowed = Measurement { binary_hash: PROGRAM, note: String::new() };
    Arc::new(Membership {
        epoch: 3,
        links: Links::default(),
        height: 0,
        members: (0..).zip(kinds).map(member).collect(),
        measurements: if measured { vec![allowed] } else { Vec::new() },
        rules: QuorumRules { finality: FinalityMode::Majority, floor: Quorum::ONE, base: None },
        protocol: 1,
        upgrade: None,
    })
}

fn executors(count: usize) -> Arc<Membership> {
    membership(&vec![MemberKind::Executor; count], true)
}

fn header(height: u64, which: u8) -> Hash {
    let mut bytes = [which; 32];
    bytes[0] = u8::try_from(height % 256).unwrap();
    Hash(bytes)
}

fn challenge_of(height: u64) -> Hash {
    challenge(&header(height.wrapping_sub(1), 0), &height.to_le_bytes())
}

fn expected(membership: &Arc<Membership>, height: u64, which: Option<u8>) -> Expectation {
    Expectation {
        header: which.map(|which| header(height, which)),
        challenge: challenge_of(height),
        membership: membership.clone(),
        signable: match which {
            Some(_) => Vec::new(),
            None => vec![header(height, 0), header(height, 1)],
        },
    }
}

fn vote_with(
    membership: &Membership,
    program: &Hash,
    voter: u16,
    height: u64,
    which: u8,
) -> SignedVote {
    let header = header(height, which);
    let certificate = membership.member(voter).unwrap().certificate.hash(chain());
    let answer = integrity_answer(program, &certificate, &challenge_of(height), &header);
    let epoch = membership.epoch;
    let signature = key(voter).sign(&vote_digest(epoch, height, &header, &answer));
    SignedVote { epoch, height, header, vote: Vote { voter, answer, signature } }
}

fn vote(membership: &Membership, voter: u16, height: u64, which: u8) -> SignedVote {
    vote_with(membership, &PROGRAM, voter, height, which)
}

fn certified(events: &[Event]) -> Vec<(u64, Hash)> {
    let one = |event: &Event| match event {
        Event::Certified { height, header, .. } => Some((*height, *header)),
        _ => None,
    };
    events.iter().filter_map(one).collect()
}

#[test]
fn a_majority_certifies_and_late_votes_strengthen_the_certificate() {
    let members = executors(3);
    let mut aggregator = VoteAggregator::new(chain(), 5);
    assert!(aggregator.expect(5, expected(&members, 5, Some(0))).is_empty());
    let first = aggregator.vote(&vote(&members, 2, 5, 0));
    assert_eq!(certified(&first), []);
    let events = aggregator.vote(&vote(&members, 0, 5, 0));
    let Some(Event::Certified { certificate, .. }) = events.first() else { panic!("{events:?}") };
    assert_eq!(members.check(5, &header(5, 0), certificate).unwrap().executors, 2);
    assert_eq!(aggregator.next_height(), 6);
    assert!(aggregator.vote(&vote(&members, 0, 5, 0)).is_empty(), "the same vote again");
    let events = aggregator.vote(&vote(&members, 1, 5, 0));
    let [Event::Strengthened { height: 5, certificate }] = &events[..] else {
        panic!("{events:?}")
    };
    assert_eq!(members.check(5, &header(5, 0), certificate).unwrap().signed_by.len(), 3);
    assert_eq!(aggregator.certificate(5), Some((header(5, 0), certificate.clone())));
}

#[test]
fn heights_are_certified_in_their_order() {
    let members = executors(3);
    let mut aggregator = VoteAggregator::new(chain(), 0);
    for height in 0..3 {
        aggregator.expect(height, expected(&members, height, Some(0)));
    }
    let mut events = Vec::new();
    for height in [2, 1, 0] {
        for voter in [0, 1] {
            events.extend(aggregator.vote(&vote(&members, voter, height, 0)));
        }
    }
    let heights: Vec<u64> = certified(&events).into_iter().map(|(height, _)| height).collect();
    assert_eq!(heights, [0, 1, 2]);
}

#[test]
fn early_votes_are_buffered_within_bounds() {
    let members = executors(3);
    let mut aggregator = VoteAggregator::new(chain(), 0);
    // Two invalid votes from voter 0 fill its early-vote slots, but not those of other voters.
    for which in [8, 9] {
        aggregator.vote(&vote_with(&members, &OTHER_PROGRAM, 0, 0, which));
    }
    for voter in [0, 1, 2] {
        aggregator.vote(&vote(&members, voter, 0, 0));
    }
    aggregator.vote(&vote(&members, 1, EARLY_VOTE_HEIGHTS, 0));
    aggregator.vote(&vote(&members, 1, EARLY_VOTE_HEIGHTS - 1, 0));
    let events = aggregator.expect(0, expected(&members, 0, Some(0)));
    let bad = events.iter().filter(|event| matches!(event, Event::BadVote { voter: 0, .. }));
    assert_eq!(bad.count(), 2);
    assert_eq!(certified(&events), [(0, header(0, 0))]);
    assert!(
        aggregator
            .expect(EARLY_VOTE_HEIGHTS, expected(&members, EARLY_VOTE_HEIGHTS, None))
            .is_empty()
    );
    // The vote for the height just inside the window was buffered, so one more makes a quorum.
    let height = EARLY_VOTE_HEIGHTS - 1;
    aggregator.expect(height, expected(&members, height, None));
    let events = aggregator.vote(&vote(&members, 2, height, 0));
    assert_eq!(events, [], "earlier heights are not certified yet");
    assert_eq!(aggregator.certificate(height).unwrap().1.votes.len(), 2);
}

#[test]
fn invalid_votes_are_ignored() {
    let members = executors(3);
    let mut aggregator = VoteAggregator::new(chain(), 0);
    aggregator.expect(0, expected(&members, 0, Some(0)));
    let mut forged = vote(&members, 0, 0, 0);
    forged.vote.signature[5] ^= 1;
    let mut stranger = vote(&members, 0, 0, 0);
    stranger.vote.voter = 9;
    let mut other_epoch = vote(&members, 0, 0, 0);
    other_epoch.epoch = 4;
    let program = vote_with(&members, &OTHER_PROGRAM, 0, 0, 0);
    for (vote, why) in [
        (forged, "the signature of voter 0 is wrong"),
        (stranger, "voter 9 is not one of the 3 voters of this epoch"),
        (other_epoch, "the vote is for membership epoch 4, but the height is in epoch 3"),
        (program, "the vote's challenge answer matches no allowed binary"),
    ] {
        let events = aggregator.vote(&vote);
        let [Event::BadVote { height: 0, why: found, .. }] = &events[..] else {
            panic!("{events:?}")
        };
        assert_eq!(found.to_string(), why);
    }
    assert_eq!(certified(&aggregator.vote(&vote(&members, 1, 0, 0))), []);
    assert_eq!(certified(&aggregator.vote(&vote(&members, 0, 0, 0))).len(), 1);
}

#[test]
fn without_measurements_any_answer_counts() {
    let members = membership(&[MemberKind::Executor; 3], false);
    let mut aggregator = VoteAggregator::new(chain(), 0);
    aggregator.expect(0, expected(&members, 0, Some(0)));
    aggregator.vote(&vote_with(&members, &OTHER_PROGRAM, 0, 0, 0));
    let events = aggregator.vote(&vote_with(&members, &Hash::ZERO, 1, 0, 0));
    assert_eq!(certified(&events).len(), 1);
}

#[test]
fn a_dissenting_vote_yields_a_quarantine_notice() {
    let members = executors(3);
    for early in [true, false] {
        let mut aggregator = VoteAggregator::new(chain(), 0);
        aggregator.expect(0, expected(&members, 0, Some(0)));
        let differs = vote(&members, 2, 0, 1);
        let mut events = Vec::new();
        if early {
            events.extend(aggregator.vote(&differs));
        }
        events.extend(aggregator.vote(&vote(&members, 0, 0, 0)));
        events.extend(aggregator.vote(&vote(&members, 1, 0, 0)));
        if !early {
            events.extend(aggregator.vote(&differs));
        }
        let Some(Event::Dissent { notice }) = events.last() else { panic!("{events:?}") };
        let Notice::Quarantine { height: 0, voted, vote, certified, certificate } = notice else {
            panic!("{notice:?}")
        };
        assert_eq!((*voted, *certified), (header(0, 1), header(0, 0)));
        members.check_vote(0, voted, vote).unwrap();
        members.check(0, certified, certificate).unwrap();
        assert_eq!(events.len(), 2, "once");
    }
}

#[test]
fn a_diverged_replica_certifies_nothing_more() {
    let members = executors(3);
    let mut aggregator = VoteAggregator::new(chain(), 0);
    for height in [0, 1] {
        aggregator.expect(height, expected(&members, height, Some(1)));
    }
    aggregator.vote(&vote(&members, 0, 0, 0));
    let events = aggregator.vote(&vote(&members, 1, 0, 0));
    let [Event::Diverged { height: 0, certified: found, ours, certificate }] = &events[..] else {
        panic!("{events:?}")
    };
    assert_eq!((*found, *ours), (header(0, 0), header(0, 1)));
    members.check(0, found, certificate).unwrap();
    for voter in [0, 1, 2] {
        assert_eq!(certified(&aggregator.vote(&vote(&members, voter, 1, 1))), []);
    }
    assert_eq!(aggregator.next_height(), 0);
}

#[test]
fn two_quorums_are_reported_and_certify_once() {
    let members = executors(3);
    let mut aggregator = VoteAggregator::new(chain(), 0);
    aggregator.expect(0, expected(&members, 0, Some(0)));
    let mut events = Vec::new();
    for which in [0, 1] {
        for voter in [0, 1] {
            events.extend(aggregator.vote(&vote(&members, voter, 0, which)));
        }
    }
    events.extend(aggregator.vote(&vote(&members, 2, 0, 1)));
    assert_eq!(certified(&events), [(0, header(0, 0))]);
    let found = events.iter().filter_map(|event| match event {
        Event::Equivocation { height: 0, first, second } => Some((first, second)),
        _ => None,
    });
    let found: Vec<_> = found.collect();
    let [(first, second)] = &found[..] else { panic!("{events:?}") };
    members.check(0, &first.0, &first.1).unwrap();
    members.check(0, &second.0, &second.1).unwrap();
    assert_ne!(first.0, second.0);
}

#[test]
fn an_equivocating_voter_cannot_block_certification() {
    let members = executors(3);
    let mut aggregator = VoteAggregator::new(chain(), 0);
    aggregator.expect(0, expected(&members, 0, Some(0)));
    let mut refused = 0;
    for which in 1..40 {
        let events = aggregator.vote(&vote(&members, 2, 0, which));
        refused += events.iter().filter(|e| matches!(e, Event::BadVote { voter: 2, .. })).count();
    }
    assert_eq!(refused, 37, "two are kept, as proof");
    aggregator.vote(&vote(&members, 0, 0, 0));
    let events = aggregator.vote(&vote(&members, 1, 0, 0));
    assert_eq!(certified(&events), [(0, header(0, 0))]);
    assert_eq!(events.iter().filter(|e| matches!(e, Event::Dissent { .. })).count(), 2);
}

#[test]
fn witnesses_alone_certify_nothing_and_sign_last() {
    use MemberKind::{Executor, Witness};
    let members = membership(&[Executor, Executor, Executor, Witness], true);
    let mut aggregator = VoteAggregator::new(chain(), 0);
    aggregator.expect(0, expected(&members, 0, None));
    aggregator.expect(1, expected(&members, 1, None));
    // Four voters, quorum three: two executors and the witness.
    assert!(aggregator.vote(&vote(&members, 0, 0, 0)).is_empty());
    aggregator.vote(&vote(&members, 0, 1, 0));
    assert!(aggregator.vote(&vote(&members, 1, 1, 0)).is_empty(), "height 0 comes first");
    let events = aggregator.vote(&vote(&members, 2, 0, 0));
    let may = |height| Event::WitnessMaySign { height, header: header(height, 0) };
    assert_eq!(events, [may(0), may(1)]);
    let events = aggregator.vote(&vote(&members, 3, 0, 0));
    assert_eq!(certified(&events), [(0, header(0, 0))]);

    let mut aggregator = VoteAggregator::new(chain(), 0);
    aggregator.expect(0, expected(&members, 0, None));
    aggregator.vote(&vote(&members, 0, 0, 0));
    aggregator.vote(&vote(&members, 1, 0, 1));
    let events = aggregator.vote(&vote(&members, 2, 0, 0));
    assert_eq!(events, [may(0)], "one of three executors dissents");

    let members = membership(&[Executor, Witness, Witness], true);
    let mut aggregator = VoteAggregator::new(chain(), 0);
    aggregator.expect(0, expected(&members, 0, None));
    for voter in [1, 2] {
        assert!(aggregator.vote(&vote(&members, voter, 0, 0)).is_empty(), "no executor");
    }
    let events = aggregator.vote(&vote(&members, 0, 0, 0));
    assert_eq!(certified(&events).len(), 1);
}

#[test]
fn a_witness_waits_only_once_for_an_offline_executor() {
    use MemberKind::{Executor, Witness};
    let members = membership(&[Executor, Executor, Witness], true);
    let mut aggregator = VoteAggregator::new(chain(), 0);
    let may = |height| Event::WitnessMaySign { height, header: header(height, 0) };
    for height in 0..6 {
        aggregator.expect(height, expected(&members, height, None));
    }
    for height in 0..3 {
        assert_eq!(aggregator.vote(&vote(&members, 0, height, 0)), [], "the other may still vote");
    }
    assert_eq!(aggregator.tick(70_000), [], "the wait starts now");
    assert_eq!(aggregator.tick(70_000 + WITNESS_WAIT_MS - 1), []);
    assert_eq!(aggregator.tick(70_000 + WITNESS_WAIT_MS), [may(0), may(1), may(2)]);
    assert_eq!(aggregator.vote(&vote(&members, 0, 3, 0)), [may(3)], "known to be offline");
    // The executor is back, although late, so the witness waits for it again.
    aggregator.vote(&vote(&members, 1, 3, 0));
    assert_eq!(aggregator.vote(&vote(&members, 0, 4, 0)), []);
    assert_eq!(aggregator.tick(90_000), []);
    assert!(aggregator.vote(&vote(&members, 1, 4, 0)).contains(&may(4)), "both voted");
    // A header that does not match the committed entry is never signed, whoever votes for it.
    aggregator.vote(&vote(&members, 0, 5, 7));
    assert_eq!(aggregator.tick(100_000), []);
    assert_eq!(aggregator.tick(100_000 + WITNESS_WAIT_MS), []);
}

#[test]
fn an_unresponsive_executor_is_not_waited_for_until_it_votes() {
    use MemberKind::{Executor, Witness};
    let members = membership(&[Executor, Executor, Witness], true);
    let mut aggregator = VoteAggregator::new(chain(), 0);
    let may = |height| Event::WitnessMaySign { height, header: header(height, 0) };
    for height in 0..2 {
        aggregator.expect(height, expected(&members, height, None));
    }
    assert_eq!(aggregator.unresponsive(1, 0), [], "no executor has voted");
    assert_eq!(aggregator.vote(&vote(&members, 0, 0, 0)), [may(0)]);
    // The executor had only stalled.
    aggregator.vote(&vote(&members, 1, 0, 0));
    assert_eq!(aggregator.vote(&vote(&members, 0, 1, 0)), []);
}

#[test]
fn failed_probes_outlast_an_election_and_then_expire() {
    use MemberKind::{Executor, Witness};
    // The membership's epoch differs from the aggregator's initial epoch.
    let members = membership(&[Executor, Executor, Witness], true);
    for (later, signed) in [(UNRESPONSIVE_TTL_MS - 1, 1), (UNRESPONSIVE_TTL_MS, 0)] {
        let mut aggregator = VoteAggregator::new(chain(), 0);
        aggregator.unresponsive(1, 7_000);
        aggregator.tick(7_000 + later);
        for height in 0..2 {
            aggregator.expect(height, expected(&members, height, None));
            assert_eq!(aggregator.vote(&vote(&members, 0, height, 0)).len(), signed);
            aggregator.tick(7_001 + later);
        }
    }
}

#[test]
fn failed_probes_are_ignored_while_the_executor_votes() {
    use MemberKind::{Executor, Witness};
    let members = membership(&[Executor, Executor, Witness], true);
    for (later, signed) in [(WITNESS_WAIT_MS - 1, 0), (WITNESS_WAIT_MS, 1)] {
        let mut aggregator = VoteAggregator::new(chain(), 0);
        for height in 0..2 {
            aggregator.expect(height, expected(&members, height, None));
        }
        for voter in [0, 1] {
            aggregator.vote(&vote(&members, voter, 0, 0));
        }
        aggregator.tick(7_000);
        aggregator.unresponsive(1, 7_000 + later);
        assert_eq!(aggregator.vote(&vote(&members, 0, 1, 0)).len(), signed);
    }
}

#[test]
fn an_unresponsive_executor_does_not_shorten_the_wait_for_others() {
    use MemberKind::{Executor, Witness};
    let members = membership(&[Executor, Executor, Executor, Witness, Witness], true);
    let mut aggregator = VoteAggregator::new(chain(), 0);
    aggregator.expect(0, expected(&members, 0, None));
    aggregator.vote(&vote(&members, 0, 0, 0));
    assert_eq!(aggregator.unresponsive(1, 0), [], "executor 2 may still vote");
    assert_eq!(aggregator.tick(70_000), []);
    let may = Event::WitnessMaySign { height: 0, header: header(0, 0) };
    assert_eq!(aggregator.tick(70_000 + WITNESS_WAIT_MS), [may]);
}

#[test]
fn a_witness_abstains_when_executors_disagree_without_a_majority() {
    use MemberKind::{Executor, Witness};
    let members = membership(&[Executor, Executor, Witness], true);
    let mut aggregator = VoteAggregator::new(chain(), 0);
    aggregator.expect(0, expected(&members, 0, None));
    aggregator.vote(&vote(&members, 0, 0, 0));
    aggregator.tick(0);
    aggregator.vote(&vote(&members, 1, 0, 1));
    assert_eq!(aggregator.tick(10 * WITNESS_WAIT_MS), []);
    // One of three executors lies and the others have not voted: its header is never signed,
    // however long the wait.
    let members = membership(&[Executor, Executor, Executor, Witness], true);
    let mut aggregator = VoteAggregator::new(chain(), 0);
    aggregator.expect(0, expected(&members, 0, None));
    aggregator.vote(&vote(&members, 0, 0, 1));
    for seconds in 0..10 {
        assert_eq!(aggregator.tick(seconds * 1_000), []);
    }
    aggregator.vote(&vote(&members, 1, 0, 0));
    let may = Event::WitnessMaySign { height: 0, header: header(0, 0) };
    assert_eq!(aggregator.vote(&vote(&members, 2, 0, 0)), [may]);
}

#[test]
fn old_heights_are_forgotten() {
    let members = executors(1);
    let mut aggregator = VoteAggregator::new(chain(), 0);
    for height in 0..2 * RETAINED_HEIGHTS {
        aggregator.expect(height, expected(&members, height, Some(0)));
        assert_eq!(certified(&aggregator.vote(&vote(&members, 0, height, 0))).len(), 1);
    }
    assert!(aggregator.certificate(RETAINED_HEIGHTS - 1).is_none());
    assert!(aggregator.certificate(RETAINED_HEIGHTS).is_some());
    assert!(aggregator.vote(&vote(&members, 0, 3, 1)).is_empty());
}

#[test]
fn a_certificate_of_another_node_is_as_good_as_votes() {
    let members = executors(3);
    let mut theirs = VoteAggregator::new(chain(), 0);
    theirs.expect(0, expected(&members, 0, Some(0)));
    theirs.vote(&vote(&members, 0, 0, 0));
    theirs.vote(&vote(&members, 1, 0, 0));
    let (header, certificate) = theirs.certificate(0).unwrap();
    let mut ours = VoteAggregator::new(chain(), 0);
    ours.add_certificate(0, header, &certificate);
    assert_eq!(certified(&ours.expect(0, expected(&members, 0, Some(0)))), [(0, header)]);
}

/// A voter's behaviour at one height.
#[derive(Clone, Copy, Debug)]
enum Behaviour {
    Silent,
    Votes(u8),
    VotesTwice,
    Forged,
    OtherProgram,
}

fn behaviours() -> impl Strategy<Value = Behaviour> {
    prop_oneof![
        1 => Just(Behaviour::Silent),
        6 => Just(Behaviour::Votes(0)),
        1 => Just(Behaviour::Votes(1)),
        1 => Just(Behaviour::VotesTwice),
        1 => Just(Behaviour::Forged),
        1 => Just(Behaviour::OtherProgram),
    ]
}

fn votes_of(
    members: &Membership,
    behaviour: Behaviour,
    voter: u16,
    height: u64,
) -> Vec<SignedVote> {
    match behaviour {
        Behaviour::Silent => Vec::new(),
        Behaviour::Votes(which) => vec![vote(members, voter, height, which)],
        Behaviour::VotesTwice => (0..2).map(|which| vote(members, voter, height, which)).collect(),
        Behaviour::Forged => {
            let mut vote = vote(members, voter, height, 0);
            vote.vote.signature[40] ^= 4;
            vec![vote]
        }
        Behaviour::OtherProgram => vec![vote_with(members, &OTHER_PROGRAM, voter, height, 0)],
    }
}

#[derive(Clone, Debug)]
enum Step {
    Vote(SignedVote),
    Expect(u64),
}

const HEIGHTS: u64 = 4;

fn histories() -> impl Strategy<Value = (Arc<Membership>, Vec<Vec<Behaviour>>, Vec<Step>)> {
    let kind = prop_oneof![3 => Just(MemberKind::Executor), 1 => Just(MemberKind::Witness)];
    prop::collection::vec(kind, 1..6).prop_flat_map(|mut kinds| {
        kinds[0] = MemberKind::Executor;
        let members = membership(&kinds, true);
        let height = prop::collection::vec(behaviours(), kinds.len());
        let history = prop::collection::vec(height, usize::try_from(HEIGHTS).unwrap());
        (history, any::<u64>()).prop_flat_map(move |(history, _)| {
            let members = members.clone();
            let mut steps: Vec<Step> = (0..HEIGHTS).map(Step::Expect).collect();
            for (height, behaviours) in (0..).zip(&history) {
                for (voter, behaviour) in (0..).zip(behaviours) {
                    // Every vote is delivered twice.
                    let votes = votes_of(&members, *behaviour, voter, height).into_iter();
                    steps.extend(votes.flat_map(|vote| [Step::Vote(vote), Step::Vote(vote)]));
                }
            }
            (Just(members), Just(history), Just(steps).prop_shuffle())
        })
    })
}

/// Returns the voters that cast a valid vote for header `which`.
fn valid_voters(behaviours: &[Behaviour], which: u8) -> BTreeSet<u16> {
    let votes = |behaviour: &Behaviour| match behaviour {
        Behaviour::Votes(found) => *found == which,
        Behaviour::VotesTwice => true,
        Behaviour::Silent | Behaviour::Forged | Behaviour::OtherProgram => false,
    };
    (0..)
        .zip(behaviours)
        .filter(|(_, behaviour)| votes(behaviour))
        .map(|(voter, _)| voter)
        .collect()
}

fn is_quorum(members: &Membership, voters: &BTreeSet<u16>) -> bool {
    let executes = |voter: &u16| members.member(*voter).unwrap().executes();
    2 * voters.len() > members.members.len() && voters.iter().any(executes)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(300))]

    #[test]
    fn any_order_gives_certificates_for_what_has_a_quorum(
        (members, history, steps) in histories(),
    ) {
        let mut aggregator = VoteAggregator::new(chain(), 0);
        let mut seen: BTreeMap<u64, Hash> = BTreeMap::new();
        let mut stopped = false;
        let mut witness_next = 0;
        for step in steps {
            let events = match step {
                Step::Vote(vote) => aggregator.vote(&vote),
                Step::Expect(height) => aggregator.expect(height, expected(&members, height, Some(0))),
            };
            for event in events {
                match event {
                    Event::Certified { height, header: found, certificate } => {
                        prop_assert!(!stopped);
                        prop_assert_eq!(height, seen.len() as u64, "in order");
                        prop_assert!(seen.insert(height, found).is_none());
                        prop_assert_eq!(found, header(height, 0), "ours");
                        members.check(height, &found, &certificate).unwrap();
                    }
                    Event::Diverged { height, certified, certificate, .. } => {
                        prop_assert_eq!(height, seen.len() as u64);
                        prop_assert_eq!(certified, header(height, 1));
                        members.check(height, &certified, &certificate).unwrap();
                        stopped = true;
                    }
                    Event::Dissent { notice: Notice::Quarantine { height, voted, vote, certified, .. } } => {
                        prop_assert_eq!(seen.get(&height), Some(&certified));
                        prop_assert!(voted != certified);
                        members.check_vote(height, &voted, &vote).unwrap();
                    }
                    Event::Equivocation { height, first, second } => {
                        prop_assert!(first.0 != second.0);
                        members.check(height, &first.0, &first.1).unwrap();
                        members.check(height, &second.0, &second.1).unwrap();
                    }
                    Event::WitnessMaySign { height, .. } => {
                        prop_assert!(height >= witness_next, "ascending");
                        witness_next = height + 1;
                    }
                    Event::BadVote { voter, height, .. } => {
                        let behaviour = history[usize::try_from(height).unwrap()][usize::from(voter)];
                        prop_assert!(matches!(behaviour, Behaviour::Forged | Behaviour::OtherProgram));
                    }
                    Event::Strengthened { height, certificate } => {
                        members.check(height, &seen[&height], &certificate).unwrap();
                    }
                    Event::Dissent { notice } => prop_assert!(false, "{notice:?}"),
                }
            }
        }
        // All votes have arrived. Every height in the leading run where only our header has a
        // quorum must be certified.
        let mut guaranteed = 0;
        for behaviours in &history {
            match (is_quorum(&members, &valid_voters(behaviours, 0)), is_quorum(&members, &valid_voters(behaviours, 1))) {
                (true, false) => guaranteed += 1,
                _ => break,
            }
        }
        prop_assert!(seen.len() >= guaranteed);
        let next = &history.get(seen.len());
        if let Some(behaviours) = next {
            prop_assert!(stopped || !is_quorum(&members, &valid_voters(behaviours, 0)));
        }
    }

    #[test]
    fn a_witness_signs_only_majority_or_uncontested_headers(
        (members, history, steps) in histories(),
        times in prop::collection::vec(0u64..400, 1..40),
    ) {
        let mut aggregator = VoteAggregator::new(chain(), 0);
        let executes = |voter: u16| members.member(voter).unwrap().executes();
        let executors = (0..).zip(&members.members).filter(|(voter, _)| executes(*voter)).count();
        // Valid executor votes delivered so far, by height and header.
        let mut delivered: BTreeMap<(u64, Hash), BTreeSet<u16>> = BTreeMap::new();
        let (mut next, mut stopped, mut now_ms) = (0, false, 0);
        let mut times = times.into_iter().cycle();
        // After the last step, let time pass until all timeouts have fired.
        let rest = std::iter::repeat_n(None, 40);
        for step in steps.into_iter().map(Some).chain(rest) {
            now_ms += if step.is_some() { times.next().unwrap() } else { WITNESS_WAIT_MS };
            let mut events = Vec::new();
            match step {
                Some(Step::Vote(vote)) => {
                    let at = usize::try_from(vote.height).unwrap();
                    let behaviour = history[at][usize::from(vote.vote.voter)];
                    if executes(vote.vote.voter) && !matches!(behaviour, Behaviour::Forged | Behaviour::OtherProgram) {
                        delivered.entry((vote.height, vote.header)).or_default().insert(vote.vote.voter);
                    }
                    events.extend(aggregator.vote(&vote));
                }
                Some(Step::Expect(height)) => {
                    events.extend(aggregator.expect(height, expected(&members, height, None)));
                }
                None => {}
            }
            events.extend(aggregator.tick(now_ms));
            for event in events {
                let Event::WitnessMaySign { height, header: found } = event else {
                    stopped |= matches!(event, Event::Diverged { .. });
                    continue;
                };
                prop_assert!(height >= next, "ascending");
                next = height + 1;
                let by = delivered.get(&(height, found)).map_or(0, BTreeSet::len);
                let others = delivered.keys().any(|(at, other)| *at == height && *other != found);
                prop_assert!(by > 0);
                prop_assert!(by * 2 > executors || !others, "{by} of {executors}");
            }
        }
        // At the first unsigned height, if any, the witness must have no header to sign: none has
        // an executor majority, and no uncontested one reaches a quorum with the witnesses.
        let next = next.max(aggregator.next_height());
        if let Some(behaviours) = history.get(usize::try_from(next).unwrap()).filter(|_| !stopped) {
            let witnesses = members.members.len() - executors;
            let by = |which| valid_voters(behaviours, which).into_iter().filter(|v| executes(*v)).count();
            let (ours, others) = (by(0), by(1));
            prop_assert!(ours * 2 <= executors && others * 2 <= executors);
            let is_enough = |one: usize| one > 0 && (one + witnesses) * 2 > members.members.len();
            prop_assert!(!(is_enough(ours) && others == 0));
            prop_assert!(!(is_enough(others) && ours == 0));
        }
    }

    #[test]
    fn votes_round_trip_and_malformed_messages_are_rejected(
        count in 0usize..5, cut in any::<prop::sample::Index>(), voter in any::<u16>(),
    ) {
        let vote = SignedVote {
            epoch: 1,
            height: u64::from(voter),
            header: Hash([2; 32]),
            vote: Vote { voter, answer: Hash([3; 32]), signature: [4; 64] },
        };
        let votes = vec![vote; count];
        let bytes = encode_votes(&votes);
        prop_assert_eq!(bytes.len(), 2 + count * VOTE_BYTES);
        prop_assert_eq!(decode_votes(bytes.clone()).unwrap(), votes);
        let cut = cut.index(bytes.len());
        prop_assert!(decode_votes(bytes.slice(..cut)).is_err());
        let mut longer = bytes.to_vec();
        longer.push(0);
        prop_assert!(decode_votes(longer.into()).is_err());
    }
}

#[test]
fn vote_message_encoding_is_pinned() {
    let vote = SignedVote {
        epoch: 0x0102,
        height: 0x0304_0506,
        header: Hash([0xaa; 32]),
        vote: Vote { voter: 0x0708, answer: Hash([0xbb; 32]), signature: [0xcc; 64] },
    };
    let text = [
        "0100",
        "0201000000000000",
        "0605040300000000",
        &"aa".repeat(32),
        "0807",
        &"bb".repeat(32),
        &"cc".repeat(64),
    ]
    .concat();
    let hex: String = encode_votes(&[vote]).iter().map(|byte| format!("{byte:02x}")).collect();
    assert_eq!(hex, text);
}
