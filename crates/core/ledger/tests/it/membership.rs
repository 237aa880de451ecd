//! Membership tests: random changes and notices, light clients that follow the epochs, forged and
//! replayed signatures, and empty heights.
#![allow(missing_docs, reason = "tests")]
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::indexing_slicing)]

use crate::common;

use common::cluster::{certificate, genesis_voters, node, sign_notice, vote, wrong_vote_notice};
use common::{Chain, KeySet, START_MS, all_rows, empty_genesis, genesis_user};
use kanjo_ledger::block::{is_empty, membership_proof};
use kanjo_ledger::ops::governance::membership::notice_of;
use kanjo_ledger::{BlockContext, NoticeError, VerifiedTransaction};
use kanjo_proof::light_client::SignedHeader;
use kanjo_proof::proof::{BlockProof, MembershipProof, Proof, ProofBundle};
use kanjo_proof::{LightClient, ProofError, check_bytes};
use kanjo_types::genesis::Cluster;
use kanjo_types::membership::{
    CertificateError, Measurement, Member, MemberKind, MemberStatus, Membership, MembershipChange,
    Notice, NoticeSignature,
};
use kanjo_types::quorum::{FinalityMode, Quorum};
use kanjo_types::stored::Block;
use kanjo_types::{Genesis, Hash, Header, Operation, ResultCode, codec};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

const EXECUTORS: u16 = 4;
const WITNESSES: u16 = 1;

fn genesis() -> Genesis {
    let names = ["ann", "bob"];
    let cluster = Cluster {
        governors: names.map(str::to_owned).to_vec(),
        threshold: 1,
        // The lowest floor, so that every kind of notice can apply.
        floor: Some(Quorum::ONE),
        ..Cluster::default()
    };
    Genesis {
        voters: genesis_voters(EXECUTORS, WITNESSES),
        cluster,
        users: names.map(|name| genesis_user(name, &KeySet::single(name))).to_vec(),
        ..empty_genesis()
    }
}

fn ordered(chain: &Chain, salt: u64, changes: Vec<MembershipChange>) -> VerifiedTransaction {
    let operations =
        changes.into_iter().map(|change| Operation::ChangeMembership { change }).collect();
    let author = chain.genesis.user_id("ann").unwrap();
    let valid_until_ms = START_MS + 10_000;
    let body = common::body(chain.chain(), author, valid_until_ms, salt, operations);
    chain.admit(&KeySet::single("ann").sign(body)).expect("well formed")
}

fn order(chain: &mut Chain, changes: Vec<MembershipChange>) -> ResultCode {
    let salt = chain.height();
    let verified = ordered(chain, salt, changes);
    chain.block(START_MS + salt, &[verified]).pop().unwrap().unwrap().result
}

fn apply_notice(
    chain: &mut Chain,
    notice: &Notice,
    by: Vec<NoticeSignature>,
) -> Result<(), NoticeError> {
    let time_ms = START_MS + chain.height();
    chain.apply_notices(time_ms, &[(notice.clone(), by)]).pop().unwrap().map(|_| ())
}

/// Applies a notice signed by `members` in the current epoch.
fn sign_and_apply(chain: &mut Chain, notice: &Notice, members: &[u16]) -> Result<(), NoticeError> {
    let statements = sign_notice(&chain.ledger, chain.ledger.membership().epoch, notice, members);
    apply_notice(chain, notice, statements)
}

#[derive(Debug, Clone)]
enum Step {
    Admit(bool),
    Remove(u16),
    Readmit(u16),
    Allow(u8),
    Leave(u16),
    Return(u16),
    Eject(u16, u16),
    WrongVote(u16, u8),
    /// A leave notice signed by an arbitrary set of other members.
    Forged(u16, u8),
    Nothing,
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let member = 0u16..8;
    let step = prop_oneof![
        2 => any::<bool>().prop_map(Step::Admit),
        1 => member.clone().prop_map(Step::Remove),
        3 => member.clone().prop_map(Step::Readmit),
        1 => (0u8..4).prop_map(Step::Allow),
        4 => member.clone().prop_map(Step::Leave),
        6 => member.clone().prop_map(Step::Return),
        2 => (member.clone(), member.clone()).prop_map(|(a, b)| Step::Eject(a, b)),
        2 => (member.clone(), any::<u8>()).prop_map(|(member, at)| Step::WrongVote(member, at)),
        1 => (member, any::<u8>()).prop_map(|(member, by)| Step::Forged(member, by)),
        1 => Just(Step::Nothing),
    ];
    prop::collection::vec(step, 1..40)
}

fn change_of(chain: &Chain, step: &Step) -> Option<MembershipChange> {
    let reason = String::new();
    Some(match *step {
        Step::Admit(witness) => {
            let number = u16::try_from(chain.ledger.membership().members.len()).unwrap();
            let kind = if witness { MemberKind::Witness } else { MemberKind::Executor };
            MembershipChange::Admit { certificate: Box::new(node(number, kind)) }
        }
        Step::Remove(member) => MembershipChange::Remove { member, reason },
        Step::Readmit(member) => MembershipChange::Readmit { member, reason },
        Step::Allow(byte) => MembershipChange::Allow {
            measurement: Measurement { binary_hash: Hash([byte; 32]), note: String::new() },
        },
        _ => return None,
    })
}

/// Returns the notice of a step and its signers.
fn notice_of_step(chain: &Chain, step: &Step) -> Option<(Notice, Vec<u16>)> {
    let membership = chain.ledger.membership();
    let voters = || membership.voters().map(|(number, _)| number);
    Some(match *step {
        Step::Leave(member) => (Notice::Leave { member }, vec![member]),
        Step::Return(member) => (Notice::Rejoin { member }, vec![member]),
        Step::Eject(a, b) => {
            let mut members = vec![a, b];
            members.sort_unstable();
            members.dedup();
            let others = voters().filter(|number| !members.contains(number)).collect();
            (Notice::Eject { members }, others)
        }
        Step::WrongVote(member, at) => {
            let height = u64::from(at) % chain.height().max(1);
            (wrong_vote_notice(&chain.ledger, height, member), vec![])
        }
        Step::Forged(member, by) => {
            let signers = (0..8).filter(|bit| by >> bit & 1 == 1 && *bit != member).collect();
            (Notice::Leave { member }, signers)
        }
        _ => return None,
    })
}

/// Certifies the latest block with the votes of all voters of its epoch.
fn sign(chain: &mut Chain) {
    let height = chain.height();
    let membership = chain.ledger.membership_at(height);
    let voters: Vec<u16> = membership.voters().map(|(number, _)| number).collect();
    let block = chain.blocks.last_mut().unwrap();
    let hash = block.header.hash();
    block.certificate = certificate(membership.epoch, height, &hash, &voters);
}

fn play(steps: &[Step]) -> Chain {
    play_from(genesis(), steps)
}

fn play_from(genesis: Genesis, steps: &[Step]) -> Chain {
    let mut chain = Chain::new(genesis);
    chain.compared_every = 8;
    sign(&mut chain);
    for (number, step) in steps.iter().enumerate() {
        if let Some(change) = change_of(&chain, step) {
            order(&mut chain, vec![change]);
        } else if let Some((notice, members)) = notice_of_step(&chain, step) {
            let result = sign_and_apply(&mut chain, &notice, &members);
            assert!(result.is_err() || !matches!(step, Step::Forged(..)), "{step:?}");
        } else {
            chain.apply_notices(START_MS + chain.height(), &[]);
        }
        sign(&mut chain);
        if number % 5 == 2 {
            chain.keep_store();
        }
    }
    chain
}

fn signed(block: &Block) -> SignedHeader {
    SignedHeader { header: block.header.clone(), certificate: block.certificate.clone() }
}

/// Returns the signed header with only its first `votes` votes.
fn with_votes(block: &Block, votes: usize) -> SignedHeader {
    let mut signed = signed(block);
    signed.certificate.votes.truncate(votes);
    signed
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: common::cases(48),
        rng_seed: RngSeed::Fixed(0x6d65_6d62),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    /// [`common::cluster::check`] also asserts after every block that epochs are consecutive and
    /// that each has a voting executor.
    #[test]
    fn a_light_client_follows_every_epoch(steps in steps()) {
        let chain = play(&steps);
        let proofs: Vec<MembershipProof> =
            chain.blocks.iter().filter_map(membership_proof).collect();
        let newest = chain.ledger.membership().epoch;
        prop_assert_eq!(proofs.len() as u64, newest);
        let mut trust = LightClient::new(&chain.genesis).unwrap();
        let ignorant = trust.clone();
        for proof in &proofs {
            trust.advance(proof).expect("the next epoch");
            trust.advance(proof).expect("known already");
        }
        prop_assert_eq!(trust.epoch(), newest);
        for block in &chain.blocks {
            let height = block.header.height;
            let membership = chain.ledger.membership_at(height);
            let checked = trust.check(&signed(block)).expect("certified");
            prop_assert_eq!(checked.epoch, membership.epoch);
            prop_assert_eq!(checked.signers.voters, membership.voters().count());
            prop_assert_eq!(ignorant.check(&signed(block)).is_ok(), membership.epoch == 0);
            prop_assert!(trust.check(&with_votes(block, usize::from(membership.quorum().signers) - 1)).is_err());
            for epoch in (0..=newest).filter(|epoch| *epoch != membership.epoch) {
                let other = chain.ledger.membership_of(epoch).unwrap();
                let voters: Vec<u16> = other.voters().map(|(number, _)| number).collect();
                let mut signed = signed(block);
                let hash = block.header.hash();
                signed.certificate = certificate(epoch, height, &hash, &voters);
                let refused = ProofError::WrongEpoch { epoch, height };
                prop_assert_eq!(trust.check(&signed), Err(refused));
            }
            for (number, member) in membership.numbered().filter(|(_, member)| !member.votes()) {
                let mut signed = signed(block);
                let own = vote(membership.epoch, height, &block.header.hash(), number);
                signed.certificate.votes.push(own);
                signed.certificate.votes.sort_by_key(|vote| vote.voter);
                let refused = trust.check(&signed);
                prop_assert!(refused.is_err(), "{member:?}");
            }
        }
    }

    /// Without a change of the floor by governors, no sequence of changes and notices weakens a
    /// later epoch.
    #[test]
    fn the_default_floor_holds_in_every_epoch(steps in steps(), is_byzantine: bool) {
        let mut genesis = genesis();
        genesis.cluster.floor = None;
        if is_byzantine {
            genesis.cluster.finality = FinalityMode::Byzantine;
        }
        let chain = play_from(genesis, &steps);
        let epochs = 0..=chain.ledger.membership().epoch;
        let all: Vec<_> = epochs.map(|epoch| chain.ledger.membership_of(epoch).unwrap()).collect();
        for (before, now) in all.iter().zip(&all[1..]) {
            let (quorum, size) = (now.quorum(), now.size());
            prop_assert!(quorum.meets(all[0].quorum()) && now.is_quorum(|_| true));
            let is_removed = |member: &&Member| member.status == MemberStatus::Removed;
            let removed = |of: &Membership| of.members.iter().filter(is_removed).count();
            prop_assert!(quorum.meets(before.quorum()) || removed(now) > removed(before));
            if is_byzantine {
                prop_assert!(3 * quorum.executors > 2 * size.executors);
            } else {
                prop_assert!(2 * quorum.signers > size.signers);
            }
            let header = &chain.blocks[usize::try_from(now.height).unwrap()].header;
            prop_assert_eq!(header.membership_hash, now.hash());
        }
    }

    /// Recovery from a store and the log, or from the log alone, gives the same
    /// membership.
    #[test]
    fn a_restart_finds_the_same_membership(steps in steps(), cut in any::<prop::sample::Index>()) {
        let mut chain = play(&steps);
        chain.compare();
        let last = cut.index(chain.blocks.len());
        let restored = chain.restart(last);
        let above = chain.ledger.membership_at(last as u64 + 1);
        prop_assert_eq!(restored.membership(), &above);
    }
}

#[test]
fn a_proof_carries_the_memberships_it_needs() {
    let steps = [Step::Admit(false), Step::Return(5), Step::Leave(0), Step::Nothing];
    let chain = play(&steps);
    let memberships: Vec<_> = chain.blocks.iter().filter_map(membership_proof).collect();
    let at = signed(chain.blocks.last().unwrap());
    let carried = |memberships: &[MembershipProof]| {
        let proof = Proof::Block(BlockProof { at: at.clone(), within: None });
        let carried = ProofBundle { memberships: memberships.to_vec(), proof };
        check_bytes(&codec::to_bytes(&carried), &chain.genesis)
    };
    let text = carried(&memberships).expect("checks").to_string();
    let words = "by node-1, node-2, node-3, node-4, node-5 (5 of 5 voters, including 4 executors)";
    assert!(text.contains(words), "{text}");
    let unknown = ProofError::Epoch { found: 3, known: 2 };
    assert_eq!(carried(&memberships[..2]), Err(unknown));
    let skipped = carried(&memberships[1..]).expect_err("the first is missing");
    assert_eq!(skipped, ProofError::Epoch { found: 1, known: 0 });
    assert!(carried(&[memberships[0].clone(), memberships[2].clone()]).is_err());
}

#[test]
fn forged_membership_proof_is_rejected() {
    let chain = play(&[Step::Leave(4), Step::Leave(3), Step::Nothing]);
    let proofs: Vec<_> = chain.blocks.iter().filter_map(membership_proof).collect();
    let refused = |change: &dyn Fn(&mut MembershipProof)| {
        let mut trust = LightClient::new(&chain.genesis).unwrap();
        let mut proof = proofs[0].clone();
        change(&mut proof);
        let error = trust.advance(&proof).expect_err("refused");
        assert_eq!(trust.epoch(), 0, "the light client does not advance");
        error
    };
    let tree = |error| matches!(error, ProofError::Tree { .. });
    assert!(tree(refused(&|proof| proof.membership.members[4].status = MemberStatus::Voting)));
    assert!(tree(refused(&|proof| proof.membership.epoch = 2)));
    assert!(tree(refused(&|proof| proof.membership.height = 9)));
    assert!(tree(refused(&|proof| proof.receipt.receipt.rows += 1)));
    let other = refused(&|proof| proof.membership.links.transaction = Hash::ZERO);
    assert!(matches!(other, ProofError::ReceiptMismatch { .. }));
    let few = refused(&|proof| proof.at.certificate.votes.truncate(2));
    assert_eq!(few, CertificateError::NotEnoughVotes { needed: 3, found: 2 }.into());
    let later = refused(&|proof| proof.at = signed(&chain.blocks[2]));
    assert_eq!(later, ProofError::Epoch { found: 1, known: 0 });

    let mut trust = LightClient::new(&chain.genesis).unwrap();
    trust.advance(&proofs[0]).expect("the next");
    trust.advance(&proofs[1]).expect("the next");
    let again = trust.add_trusted(chain.ledger.membership().clone());
    assert_eq!(again, Err(ProofError::NotNextEpoch { expected: 3, found: 2 }));
}

#[test]
fn forged_and_replayed_statements_are_refused() {
    let mut chain = Chain::new(genesis());
    let leave = Notice::Leave { member: 2 };
    // Signed with another member's key, under this member's number.
    let mut forged = sign_notice(&chain.ledger, 0, &leave, &[1]);
    forged[0].member = 2;
    assert_eq!(apply_notice(&mut chain, &leave, forged), Err(NoticeError::Signature(2)));
    // Signed for another epoch.
    let early = sign_notice(&chain.ledger, 1, &leave, &[2]);
    assert_eq!(apply_notice(&mut chain, &leave, early), Err(NoticeError::Signature(2)));
    // Signed for another notice.
    let other = sign_notice(&chain.ledger, 0, &Notice::Leave { member: 3 }, &[2]);
    assert_eq!(apply_notice(&mut chain, &leave, other), Err(NoticeError::Signature(2)));

    let right = sign_notice(&chain.ledger, 0, &leave, &[2]);
    assert_eq!(apply_notice(&mut chain, &leave, right.clone()), Ok(()));
    let back = Notice::Rejoin { member: 2 };
    let returning = sign_notice(&chain.ledger, 1, &back, &[2]);
    assert_eq!(apply_notice(&mut chain, &back, returning.clone()), Ok(()));
    // Replayed in a later epoch.
    assert_eq!(apply_notice(&mut chain, &leave, right), Err(NoticeError::Signature(2)));
    assert_eq!(sign_and_apply(&mut chain, &leave, &[2]), Ok(()));
    assert_eq!(apply_notice(&mut chain, &back, returning), Err(NoticeError::Signature(2)));
    assert_eq!(sign_and_apply(&mut chain, &back, &[2]), Ok(()));

    // One signature is invalid. Ejecting two of five voters needs three.
    let eject = Notice::Eject { members: vec![3, 4] };
    let epoch = chain.ledger.membership().epoch;
    let mut three = sign_notice(&chain.ledger, epoch, &eject, &[0, 1, 2]);
    three[1].signature[5] ^= 1;
    assert_eq!(apply_notice(&mut chain, &eject, three), Err(NoticeError::Signature(1)));
    let twice = sign_notice(&chain.ledger, epoch, &eject, &[0, 1, 1]);
    assert_eq!(apply_notice(&mut chain, &eject, twice), Err(NoticeError::Order));
    assert_eq!(sign_and_apply(&mut chain, &eject, &[0, 1, 2]), Ok(()));
}

#[test]
fn quarantine_requires_a_vote_that_contradicts_a_certificate() {
    let mut chain = Chain::new(genesis());
    chain.apply_notices(START_MS, &[]);
    let membership = chain.ledger.membership().clone();
    let good = wrong_vote_notice(&chain.ledger, 1, 2);
    let altered = |change: &dyn Fn(&mut Notice)| {
        let mut notice = good.clone();
        change(&mut notice);
        let block = BlockContext { height: 2, time_ms: START_MS };
        chain.ledger.validate_notice(block, &notice, &[]).expect_err("refused")
    };
    let parts = |notice: &mut Notice, change: &dyn Fn(&mut u64, &mut Hash, &mut Hash)| {
        let Notice::Quarantine { height, voted, certified, .. } = notice else {
            panic!("a wrong-vote notice")
        };
        change(height, voted, certified);
    };
    let votes = |notice: &mut Notice, kept: &[usize]| {
        let Notice::Quarantine { certificate, .. } = notice else { panic!("a wrong-vote notice") };
        let all = certificate.votes.clone();
        certificate.votes = kept.iter().map(|position| all[*position]).collect();
    };
    let bad = |voter| NoticeError::Evidence(CertificateError::BadVote(voter));
    assert_eq!(altered(&|n| parts(n, &|_, voted, _| *voted = Hash([9; 32]))), bad(2));
    assert_eq!(altered(&|n| parts(n, &|_, _, header| *header = Hash([9; 32]))), bad(0));
    assert_eq!(altered(&|n| parts(n, &|height, _, _| *height = 0)), bad(0));
    let same = altered(&|n| parts(n, &|_, voted, certified| *voted = *certified));
    assert_eq!(same, NoticeError::SameHeader);
    let late = altered(&|n| parts(n, &|height, _, _| *height = 2));
    assert_eq!(late, NoticeError::Height { epoch: 0, height: 2 });
    let few = CertificateError::NotEnoughVotes { needed: 3, found: 2 };
    assert_eq!(altered(&|n| votes(n, &[0, 1])), NoticeError::Evidence(few));
    let later = altered(&|n| {
        let Notice::Quarantine { certificate, .. } = n else { panic!("a wrong-vote notice") };
        certificate.epoch = 1;
    });
    assert_eq!(later, NoticeError::Epoch { found: 1, first: 0, last: 0 });

    let needless = sign_notice(&chain.ledger, 0, &good, &[0]);
    let error = apply_notice(&mut chain, &good, needless);
    assert_eq!(error, Err(NoticeError::Signers { needed: 0, found: 1 }));
    assert_eq!(sign_and_apply(&mut chain, &good, &[]), Ok(()));
    let now = chain.ledger.membership();
    assert_eq!(now.members[2].status, MemberStatus::Quarantined);
    assert_eq!(now.members[2].reason, "voted for another header at height 1");
    assert_eq!((membership.voters().count(), now.voters().count()), (5, 4));
}

#[test]
fn replica_reproduces_the_notice_in_a_block() {
    let mut chain = Chain::new(genesis());
    let mut replica = kanjo_ledger::block::genesis_block(&chain.genesis).1;
    assert_eq!(sign_and_apply(&mut chain, &Notice::Leave { member: 4 }, &[4]), Ok(()));
    let other = MembershipChange::Disallow { binary_hash: Hash::ZERO };
    let ordered = ordered(&chain, 1, vec![other]);
    assert!(notice_of(ordered.prepared().raw()).is_none());
    for block in &chain.blocks[1..] {
        let context = BlockContext { height: block.header.height, time_ms: block.header.time_ms };
        replica.state_mut().begin_block(context);
        for entry in &block.entries {
            let Some((notice, statements)) = notice_of(&entry.raw) else { continue };
            let position = entry.record.position;
            let taken = replica.apply_notice(context, position, notice, statements);
            assert_eq!(taken.as_ref(), Ok(entry));
        }
        replica.state_mut().end_block();
    }
    assert_eq!(replica.membership(), chain.ledger.membership());
    assert_eq!(replica.membership().epoch, 1);
}

#[test]
fn only_the_header_changes_at_a_height_without_a_block() {
    let chain = play(&[Step::Leave(4)]);
    let parent = &chain.blocks.last().unwrap().header;
    let (hash, history) = (parent.hash(), Hash([3; 32]));
    let header = Header::empty(parent, hash, history, 2);
    assert!(is_empty(&header, parent, hash, history));
    let changes: [fn(&mut Header); 6] = [
        |header| header.time_ms += 1,
        |header| header.height += 1,
        |header| header.parents.clear(),
        |header| header.state_root = Hash::ZERO,
        |header| header.transactions = 1,
        |header| header.history_root = Hash::ZERO,
    ];
    for change in changes {
        let mut other = header.clone();
        change(&mut other);
        assert!(!is_empty(&other, parent, hash, history));
    }
    let mut redone = chain.redone;
    let before = all_rows(&redone);
    let certificate = certificate(1, header.height, &header.hash(), &[0, 1, 2]);
    let block = Block { header, certificate, entries: vec![], genesis_rows: vec![] };
    let bytes = kanjo_types::stored::encode_block(&block);
    let decoded = kanjo_types::stored::decode_block(&bytes, redone.chain());
    assert_eq!(decoded.as_ref(), Ok(&block));
    redone.state_mut().redo(&block);
    assert!(all_rows(&redone) == before);
    assert_eq!(redone.membership(), chain.ledger.membership());
    assert!(membership_proof(&block).is_none());
}

/// Guards the property tests above against being vacuous.
#[test]
fn random_steps_reach_every_member_status() {
    use proptest::strategy::ValueTree as _;
    let mut runner = proptest::test_runner::TestRunner::deterministic();
    let mut seen = [0usize; 6];
    for _ in 0..24 {
        let steps = steps().new_tree(&mut runner).expect("steps").current();
        let chain = play(&steps);
        for member in &chain.ledger.membership().members {
            seen[member.status as usize] += 1;
        }
    }
    println!("voting, standby, left, ejected, quarantined, removed: {seen:?}");
    assert!(seen.iter().all(|count| *count > 0), "{seen:?}");
}
