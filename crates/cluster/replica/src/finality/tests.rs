//! Tests of each finality rule, and a property test over arbitrary input orders.
#![allow(clippy::unwrap_used, clippy::panic, reason = "tests may panic")]

use super::testing::*;
use super::{Action, Failure, Input, VOTES_AHEAD};
use crate::witness::membership_created_by;
use kanjo_consensus::entry::Content;
use kanjo_types::Hash;
use kanjo_types::membership::Measurement;
use kanjo_types::stored::{decode_block, encode_block};
use std::collections::BTreeSet;
use std::sync::Arc;

#[test]
fn a_vote_is_requested_once_the_height_is_committed_and_executed() {
    let mut fixture = Fixture::new(0, &EXECUTORS);
    let [own, other] = [fixture.next_block(0), fixture.next_block(1)];
    let made = fixture.execute(&own, true);
    assert!(matches!(
        &made[..],
        [Action::Propose { height: 1, .. }, Action::LowestUncommitted { .. }]
    ));
    let committed = fixture.commit(&own);
    assert_eq!(requested_votes(&committed), [(1, 0)]);
    assert!(matches!(committed[..], [Action::HeaderAssigned { .. }, Action::ReleasePermit(1), ..]));
    let committed = fixture.commit(&other);
    let [Action::HeaderAssigned { void: None, .. }, Action::Execute { block: Some(_), .. }] =
        &committed[..]
    else {
        panic!("{committed:?}")
    };
    assert_eq!(requested_votes(&fixture.step(Input::CertificatesPersisted)), []);
    let executed = fixture.execute(&other, false);
    assert!(matches!(executed[..], [Action::ReleasePermit(2), Action::SignVote { height: 2, .. }]));
}

#[test]
fn only_certified_heights_are_released_and_in_order() {
    let mut fixture = Fixture::new(0, &EXECUTORS);
    let blocks = [fixture.next_block(0), fixture.next_block(0)];
    for block in &blocks {
        fixture.execute(block, true);
        fixture.seal(None);
    }
    for block in &blocks {
        assert_eq!(outputs(&fixture.commit(block)), []);
    }
    let [first, second] = &blocks;
    for voter in [1, 2] {
        assert_eq!(outputs(&fixture.vote(voter, 2, second.hash())), []);
    }
    assert_eq!(outputs(&fixture.vote(1, 1, first.hash())), []);
    let released = outputs(&fixture.vote(0, 1, first.hash()));
    let wanted = [
        Output::Final(1),
        Output::Block(1),
        Output::Blockless,
        Output::Final(2),
        Output::Block(2),
        Output::Blockless,
    ];
    assert_eq!(released, wanted);
    assert!(fixture.finality.is_idle());
    assert_eq!(
        outputs(&fixture.seal(None)),
        [Output::Blockless],
        "everything it depends on is final"
    );
}

#[test]
fn a_fetched_certificate_does_not_finalize_an_unexecuted_block() {
    let mut fixture = Fixture::new(0, &EXECUTORS);
    let block = fixture.next_block(1);
    let signed = certificate(0, &[1, 2], &block.header);
    assert_eq!(outputs(&fixture.step(Input::Fetched(vec![signed]))), []);
    assert_eq!(outputs(&fixture.commit(&block)), []);
    assert_eq!(fixture.finality.counts_votes_to(), 1);
    let executed = fixture.execute(&block, false);
    assert_eq!(fixture.finality.counts_votes_to(), 2);
    assert_eq!(outputs(&executed), [Output::Final(1), Output::Block(1)]);
    // A power failure may lose the fetched certificate, so this node votes as well.
    assert_eq!(requested_votes(&executed), [(1, 0)]);
}

#[test]
fn a_superseded_local_block_causes_a_rollback() {
    let mut fixture = Fixture::new(0, &EXECUTORS);
    let fork = fixture.chain.clone();
    let own = fixture.next_block(0);
    fixture.execute(&own, true);
    fixture.chain = fork;
    let others = fixture.next_block(1);
    let committed = fixture.commit(&others);
    assert_eq!(rollback(&committed), Some(None));
    assert!(!committed.iter().any(|action| matches!(action, Action::Execute { .. })));
    for voter in [1, 2] {
        let voted = fixture.vote(voter, 1, others.hash());
        assert_eq!((requested_votes(&voted), outputs(&voted)), (vec![], vec![]));
    }
}

#[test]
fn a_block_with_a_different_local_result_is_void_after_rollback() {
    let mut fixture = Fixture::new(0, &EXECUTORS);
    let (mut block, base) = (fixture.next_block(1), fixture.genesis.clone());
    fixture.commit(&block);
    let mut executed = fixture.executed(&block, false);
    executed.difference = Some("another root".to_owned());
    let void = rollback(&fixture.seal(Some(executed))).unwrap().unwrap();
    assert_eq!(void, (1, block.hash()));

    let mut begin = initial_state(0, &base);
    begin.void = BTreeSet::from([void]);
    let mut fixture = Fixture::with_state(begin, base);
    let empty = fixture.chain.empty(1);
    let committed = fixture.commit(&block);
    let [Action::HeaderAssigned { void: Some(_), hash, .. }, Action::Execute { block: None, .. }] =
        &committed[..]
    else {
        panic!("{committed:?}")
    };
    assert_eq!(*hash, empty.hash());
    block.header = empty;
    assert_eq!(requested_votes(&fixture.execute(&block, false)), [(1, 0)]);
    // A block that cannot be decoded is void on every member.
    let entry = entry(2, 1, Content::Block(vec![1, 2, 3].into()));
    let committed = fixture.step(Input::Committed(Box::new(entry), 2));
    assert!(matches!(committed[..], [Action::HeaderAssigned { void: Some(_), .. }, ..]));
}

#[test]
fn votes_run_a_bounded_distance_ahead_of_persisted_certificates() {
    let mut fixture = Fixture::new(0, &EXECUTORS);
    let mut all = Vec::new();
    for _ in 0..VOTES_AHEAD + 12 {
        let block = fixture.next_block(1);
        fixture.commit(&block);
        let executed = fixture.execute(&block, false);
        assert!(
            matches!(executed[..], [Action::ReleasePermit(_), ..]),
            "execution frees the permit"
        );
        all.extend(requested_votes(&executed).into_iter().map(|(height, _)| height));
    }
    assert_eq!(all, (1..1 + VOTES_AHEAD).collect::<Vec<_>>());
    fixture.context.persisted_to = 4;
    let more: Vec<u64> = requested_votes(&fixture.step(Input::CertificatesPersisted))
        .into_iter()
        .map(|(at, _)| at)
        .collect();
    assert_eq!(more, (1 + VOTES_AHEAD..4 + VOTES_AHEAD).collect::<Vec<_>>());
}

#[test]
fn a_new_membership_votes_only_once_its_block_is_final_and_persisted() {
    for me in [0, 2] {
        let mut fixture = Fixture::new(me, &EXECUTORS);
        let (change, after) = fixture.next_block_without(1, 2);
        let next = fixture.next_block(1);
        fixture.commit(&change);
        fixture.commit(&next);
        let mut executed = fixture.executed(&change, false);
        executed.membership = after.clone();
        let sealed = fixture.seal(Some(executed));
        assert!(sealed.iter().any(|action| matches!(action, Action::SetMembership(_))));
        assert_eq!(requested_votes(&sealed), [(1, 0)]);
        let mut executed = fixture.executed(&next, false);
        executed.membership = after;
        assert_eq!(requested_votes(&fixture.seal(Some(executed))), []);
        fixture.vote(0, 1, change.hash());
        let certified = fixture.vote(1, 1, change.hash());
        assert_eq!(outputs(&certified), [Output::Final(1), Output::Block(1)]);
        assert_eq!(requested_votes(&certified), []);
        fixture.context.persisted_to = 2;
        let wanted = if me == 0 { vec![(2, 1)] } else { vec![] };
        assert_eq!(
            requested_votes(&fixture.step(Input::CertificatesPersisted)),
            wanted,
            "member {me}"
        );
    }
}

#[test]
fn a_binary_that_is_not_allowed_does_not_vote() {
    for (allowed, votes) in [(Hash([5; 32]), 1), (Hash([6; 32]), 0)] {
        let base = genesis(&EXECUTORS);
        let mut begin = initial_state(0, &base);
        let note = String::new();
        Arc::make_mut(&mut begin.membership).measurements =
            vec![Measurement { binary_hash: allowed, note }];
        let mut fixture = Fixture::with_state(begin, base);
        let block = fixture.next_block(1);
        fixture.commit(&block);
        assert_eq!(requested_votes(&fixture.execute(&block, false)).len(), votes);
    }
}

#[test]
fn the_genesis_is_voted_for_like_any_height() {
    let base = genesis(&EXECUTORS);
    let mut begin = initial_state(0, &base);
    begin.last.certificate.votes.clear();
    let hash = begin.last.header.hash();
    let mut fixture = Fixture::with_state(begin, base);
    let block = fixture.next_block(1);
    let first = || Box::new(entry(0, 0, Content::Blank));
    assert_eq!(requested_votes(&fixture.step(Input::Committed(first(), 0))), [(0, 0)]);
    fixture.commit(&block);
    assert_eq!(requested_votes(&fixture.execute(&block, false)), [(1, 0)]);
    fixture.vote(1, 0, hash);
    assert_eq!(outputs(&fixture.vote(2, 0, hash)), [Output::Final(0), Output::AdvanceTip]);

    // Replies also wait while the ledger has no final height yet.
    let base = genesis(&EXECUTORS);
    let mut begin = initial_state(0, &base);
    begin.last.certificate.votes.clear();
    let mut fixture = Fixture::with_state(begin, base);
    assert_eq!(outputs(&fixture.seal(None)), []);
    fixture.step(Input::Committed(first(), 0));
    fixture.vote(1, 0, hash);
    assert_eq!(
        outputs(&fixture.vote(2, 0, hash)),
        [Output::Final(0), Output::AdvanceTip, Output::Blockless]
    );

    // Raft delivers the entry again after a restart.
    let mut fixture = Fixture::new(0, &EXECUTORS);
    assert!(matches!(fixture.step(Input::Committed(first(), 0))[..], [Action::ReleasePermit(0)]));
}

#[test]
fn a_leader_starts_producing_after_its_blank_entry_in_either_input_order() {
    let leads = |actions: &[TestAction]| {
        let one = |action: &TestAction| match action {
            Action::Execute { leads_after, .. } => Some(*leads_after),
            Action::Lead => Some(true),
            _ => None,
        };
        actions.iter().filter_map(one).collect::<Vec<bool>>()
    };
    for role_first in [true, false] {
        let mut fixture = Fixture::new(0, &EXECUTORS);
        let mut observed = Vec::new();
        let role = |fixture: &mut Fixture, observed: &mut Vec<bool>| {
            fixture.context.leading_term = TERM;
            observed.extend(leads(&fixture.step(Input::Role { term: Some(TERM) })));
        };
        if role_first {
            role(&mut fixture, &mut observed);
        }
        let blank = Box::new(fixture.next_blank(0));
        observed.extend(leads(&fixture.step(Input::Committed(blank, 1))));
        if !role_first {
            role(&mut fixture, &mut observed);
        }
        assert_eq!(observed, if role_first { vec![true] } else { vec![false, true] });
        // No entry of that term is committed.
        assert!(leads(&fixture.step(Input::Role { term: Some(TERM + 1) })).is_empty());
        assert!(matches!(fixture.step(Input::Role { term: None })[..], [Action::Follow]));
        let others = Box::new(fixture.next_blank(1));
        assert_eq!(leads(&fixture.step(Input::Committed(others, 2))), [false]);
        assert!(matches!(fixture.step(Input::Resume)[..], [Action::Resume]));
    }
    let mut fixture = Fixture::new(0, &EXECUTORS);
    let others = Box::new(fixture.next_blank(1));
    fixture.step(Input::Committed(others, 1));
    assert!(leads(&fixture.step(Input::Role { term: Some(TERM) })).is_empty(), "not its own entry");
}

#[test]
fn barriers_wait_until_all_local_blocks_are_committed() {
    let mut fixture = Fixture::new(0, &EXECUTORS);
    let drained = |actions: &[TestAction]| {
        actions.iter().any(|action| matches!(action, Action::Drained(marks) if *marks == [7]))
    };
    let mark = || Box::new(TestBatch { block: None, barriers: vec![7] });
    assert!(drained(&fixture.step(Input::Sealed(mark()))));
    let blocks = [fixture.next_block(0), fixture.next_block(0)];
    blocks.iter().for_each(|block| drop(fixture.execute(block, true)));
    assert!(!drained(&fixture.step(Input::Sealed(mark()))));
    let first = fixture.commit(&blocks[0]);
    assert!(!drained(&first));
    assert!(
        first.iter().any(|action| matches!(action, Action::LowestUncommitted { lowest: Some(2) }))
    );
    assert!(drained(&fixture.commit(&blocks[1])));
}

#[test]
fn a_witness_votes_for_what_executors_voted_for() {
    let mut fixture = Fixture::new(2, &WITH_WITNESS);
    let block = fixture.next_block(1);
    let committed = fixture.commit(&block);
    assert!(matches!(committed[..], [Action::HeaderAssigned { .. }, Action::ReleasePermit(1)]));
    assert_eq!(requested_votes(&fixture.vote(0, 1, block.hash())), []);
    let voted = fixture.vote(1, 1, block.hash());
    assert_eq!(outputs(&voted), [Output::Final(1), Output::AdvanceTip]);

    // One executor is gone: the witness waits for it, then votes, and that makes the certificate.
    let block = fixture.next_block(1);
    fixture.commit(&block);
    assert_eq!(requested_votes(&fixture.vote(1, 2, block.hash())), []);
    fixture.context.now_ms += 1_000;
    assert_eq!(requested_votes(&fixture.step(Input::Tick)), [(2, 0)]);
    assert_eq!(outputs(&fixture.vote(2, 2, block.hash())), [Output::Final(2), Output::AdvanceTip]);
}

#[test]
fn a_witness_does_not_wait_for_a_leader_whose_probe_timed_out() {
    let mut fixture = Fixture::new(2, &WITH_WITNESS);
    let block = fixture.next_block(1);
    fixture.commit(&block);
    assert_eq!(requested_votes(&fixture.vote(1, 1, block.hash())), []);
    assert_eq!(requested_votes(&fixture.step(Input::ProbeTimedOut(0))), [(1, 0)]);
}

#[test]
fn a_witness_accepts_a_void_block_but_no_unknown_header() {
    let mut fixture = Fixture::new(2, &WITH_WITNESS);
    let empty = fixture.chain.empty(1).hash();
    let block = fixture.next_block(1);
    fixture.commit(&block);
    fixture.vote(0, 1, empty);
    assert_eq!(rollback(&fixture.vote(1, 1, empty)), Some(Some((1, block.hash()))));

    let mut fixture = Fixture::new(2, &WITH_WITNESS);
    let block = fixture.next_block(1);
    fixture.commit(&block);
    let strange = Hash([3; 32]);
    fixture.vote(0, 1, strange);
    let voted = fixture.vote(1, 1, strange);
    assert!(matches!(voted[..], [Action::Fail(Failure::NotInLog { height: 1, .. })]), "{voted:?}");
}

#[test]
fn a_witness_takes_memberships_from_rows_that_the_header_commits_to() {
    let kinds = [EXECUTORS[0], EXECUTORS[0], WITH_WITNESS[2], EXECUTORS[0]];
    let mut fixture = Fixture::new(2, &kinds);
    let (change, after) = fixture.next_block_without(1, 3);
    let next = fixture.next_block(1);
    let committed = fixture.commit(&change);
    let taken = committed.iter().find_map(|action| match action {
        Action::SetMembership(membership) => Some(membership.clone()),
        _ => None,
    });
    assert_eq!(taken, Some(after.clone()));
    fixture.commit(&next);
    fixture.vote(0, 1, change.hash());
    fixture.vote(1, 1, change.hash());
    let certified = fixture.vote(3, 1, change.hash());
    let remembered = certified.iter().find_map(|action| match action {
        Action::AdvanceTip { flush: remembers } => remembers.clone(),
        _ => None,
    });
    assert_eq!(remembered, Some(after), "the witness flushes the change");

    // The same rows under a header that does not commit to them.
    let chain = fixture.genesis.chain_id();
    let mut fixture = Fixture::new(2, &kinds);
    let mut block = decode_block(&change.bytes, chain).unwrap();
    block.header.receipts_root = Hash([1; 32]);
    assert!(membership_created_by(&block).is_err());
    let forged =
        TestBlock { bytes: encode_block(&block).into(), header: block.header, proposer: 1 };
    let committed = fixture.commit(&forged);
    assert!(committed.iter().any(|action| matches!(action, Action::MembershipRejected(_))));
    assert!(!committed.iter().any(|action| matches!(action, Action::SetMembership(_))));
}

#[test]
fn a_member_stops_when_another_header_is_certified() {
    let mut fixture = Fixture::new(0, &EXECUTORS);
    let block = fixture.next_block(1);
    fixture.commit(&block);
    fixture.execute(&block, false);
    fixture.vote(1, 1, Hash([8; 32]));
    let voted = fixture.vote(2, 1, Hash([8; 32]));
    let [Action::Fail(Failure::Contradicted { height: 1, ours, .. })] = &voted[..] else {
        panic!("{voted:?}")
    };
    assert_eq!(*ours, block.hash());
    assert_eq!(fixture.finality.next_height(), 1);
    let gap = Box::new(entry(5, 1, Content::Blank));
    let committed = fixture.step(Input::Committed(gap, 5));
    let failure = Failure::OutOfOrder { committed: 5, last: 1 };
    assert!(matches!(&committed[..], [Action::Fail(found)] if *found == failure));
}

/// Covers the fault-injection hook with which the simulator checks that it detects a broken rule.
#[test]
fn the_fault_injection_hook_bypasses_the_quorum() {
    let mut fixture = Fixture::new(0, &EXECUTORS);
    let own = fixture.next_block(0);
    fixture.execute(&own, true);
    fixture.commit(&own);
    let alone = certificate(0, &[0], &own.header).certificate;
    fixture.finality.insert_unverified(1, own.hash(), alone);
    assert_eq!(outputs(&fixture.step(Input::Tick)), [Output::Final(1), Output::Block(1)]);
    let others = fixture.next_block(1);
    fixture.commit(&others);
    let signed = certificate(0, &[1, 2], &others.header);
    fixture.finality.insert_unverified(2, others.hash(), signed.certificate);
    assert_eq!(outputs(&fixture.step(Input::Tick)), [], "it was not executed");
    assert_eq!(outputs(&fixture.execute(&others, false)), [Output::Final(2), Output::Block(2)]);
}

mod any_order {
    use super::*;
    use kanjo_consensus::vote::SignedVote;
    use kanjo_types::membership::Membership;
    use proptest::prelude::*;
    use std::collections::VecDeque;

    /// The state of one test run: inputs delivered so far and inputs still pending.
    struct Scenario {
        fixture: Fixture,
        me: u16,
        blocks: Vec<TestBlock>,
        /// The voting membership at each height, starting at height 1.
        memberships: Vec<Arc<Membership>>,
        /// Blocks up to this height are produced locally.
        leads_to: usize,
        votes: Vec<SignedVote>,
        own: VecDeque<SignedVote>,
        sealed: usize,
        replays: VecDeque<usize>,
        proposed: usize,
        committed: usize,
        asked: usize,
        finals: usize,
        released: usize,
        blockless: usize,
    }

    impl Scenario {
        fn new(me: u16, heights: usize, leads_to: usize, change_at: usize) -> Self {
            let is_witness = me == 2;
            let mut fixture = Fixture::new(me, if is_witness { &WITH_WITNESS } else { &EXECUTORS });
            let leads_to = if is_witness { 0 } else { leads_to.min(heights) };
            let mut newest = fixture.membership.clone();
            let (mut blocks, mut memberships) = (Vec::new(), vec![newest.clone()]);
            for at in 1..=heights {
                let by = if at <= leads_to { me } else { 1 };
                let (block, after) = if at == change_at && !is_witness {
                    fixture.next_block_without(by, 2)
                } else {
                    (fixture.next_block(by), newest)
                };
                newest = after;
                blocks.push(block);
                memberships.push(newest.clone());
            }
            let mut scenario = Self {
                fixture,
                me,
                blocks,
                memberships,
                leads_to,
                votes: Vec::new(),
                own: VecDeque::new(),
                sealed: 0,
                replays: VecDeque::new(),
                proposed: 0,
                committed: 0,
                asked: 0,
                finals: 0,
                released: 0,
                blockless: 0,
            };
            for (block, counts) in scenario.blocks.iter().zip(&scenario.memberships) {
                let others = counts.voters().filter(|(voter, _)| *voter != me);
                let (epoch, height) = (counts.epoch, block.height());
                scenario.votes.extend(others.map(|(by, _)| vote(epoch, by, height, block.hash())));
            }
            scenario
        }

        fn seal(&mut self, at: usize, is_made: bool) {
            let mut block = self.fixture.executed(&self.blocks[at - 1], is_made);
            block.membership = self.memberships[at].clone();
            self.sealed = at;
            let actions = self.fixture.seal(Some(block));
            self.check_actions(actions);
        }

        /// Delivers the next input of `kind`. Returns `false` if there is none.
        fn deliver(&mut self, kind: u8, which: usize) -> bool {
            match kind {
                0 if self.sealed < self.leads_to => self.seal(self.sealed + 1, true),
                1 if self.committed < self.proposed.max(self.remote_commit_limit()) => {
                    self.committed += 1;
                    let block = self.blocks[self.committed - 1].clone();
                    let actions = self.fixture.commit(&block);
                    self.check_actions(actions);
                }
                2 => {
                    let Some(at) = self.replays.pop_front() else { return false };
                    self.seal(at, false);
                }
                3 if !self.votes.is_empty() => {
                    let vote = self.votes.swap_remove(which % self.votes.len());
                    let actions = self.fixture.step(Input::Votes(vec![vote]));
                    self.check_actions(actions);
                }
                4 => {
                    let Some(vote) = self.own.pop_front() else { return false };
                    let actions = self.fixture.step(Input::Votes(vec![vote]));
                    self.check_actions(actions);
                }
                5 if self.fixture.context.persisted_to <= self.finals as u64 => {
                    self.fixture.context.persisted_to = self.finals as u64 + 1;
                    let actions = self.fixture.step(Input::CertificatesPersisted);
                    self.check_actions(actions);
                }
                6 if self.me != 2 && self.blockless < 4 => {
                    self.blockless += 1;
                    let actions = self.fixture.seal(None);
                    self.check_actions(actions);
                }
                _ => return false,
            }
            true
        }

        /// Returns how far other leaders' blocks can be committed: all of them, once the local ones
        /// are.
        fn remote_commit_limit(&self) -> usize {
            if self.committed >= self.leads_to { self.blocks.len() } else { 0 }
        }

        fn check_actions(&mut self, actions: Vec<TestAction>) {
            for action in actions {
                self.check_action(action);
            }
        }

        fn check_action(&mut self, action: TestAction) {
            match action {
                Action::Propose { height, .. } => {
                    self.proposed += 1;
                    assert_eq!(height, self.proposed as u64);
                }
                Action::Execute { assigned: placed, .. } => {
                    self.replays.push_back(usize::try_from(placed.header.height).unwrap());
                }
                Action::SignVote { epoch, height, header, .. } => {
                    let at = usize::try_from(height).unwrap();
                    // An executor votes for each height, a witness where it is needed.
                    assert!(at == self.asked + 1 || (at > self.asked && self.me == 2));
                    assert!(at <= self.committed && (at <= self.sealed || self.me == 2));
                    assert_eq!(epoch, self.memberships[at - 1].epoch);
                    let is_new = at > 1 && epoch != self.memberships[at - 2].epoch;
                    assert!(
                        !is_new || self.fixture.context.persisted_to >= height,
                        "the change is on disk"
                    );
                    assert_eq!(header, self.blocks[at - 1].hash());
                    self.asked = at;
                    self.own.push_back(vote(epoch, self.me, height, header));
                }
                Action::Final { signed } => {
                    self.finals += 1;
                    assert_eq!(signed.header, self.blocks[self.finals - 1].header);
                    let (height, hash) = (signed.header.height, signed.header.hash());
                    let counts = &self.memberships[self.finals - 1];
                    counts.check(height, &hash, &signed.certificate).unwrap();
                    assert!(self.finals <= self.committed);
                    assert!(self.finals <= self.sealed || self.me == 2);
                    assert_eq!(self.released, self.finals - 1, "all lower heights are released");
                    self.released += usize::from(self.me == 2);
                }
                Action::Release { batch, is_newest } => {
                    assert_eq!(is_newest, batch.block.is_some());
                    if let Some(block) = batch.block {
                        self.released += 1;
                        assert_eq!(block.height, self.released as u64);
                        assert_eq!(self.released, self.finals);
                    }
                }
                Action::Rollback { .. } | Action::Fail(_) | Action::BadVote { .. } => {
                    panic!("{action:?}")
                }
                _ => {}
            }
        }

        /// Delivers all remaining inputs.
        fn finish(&mut self) {
            while (0..6).any(|kind| self.deliver(kind, 0)) {}
            assert_eq!(self.finals, self.blocks.len());
            assert_eq!(self.released, self.blocks.len());
            assert!(self.fixture.finality.is_idle());
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]

        #[test]
        fn every_height_becomes_final_once_in_order_and_rightly(
            me in prop_oneof![Just(0u16), Just(1), Just(2)],
            heights in 1usize..7,
            leads_to in 0usize..7,
            change_at in 0usize..7,
            order in prop::collection::vec((0u8..7, 0usize..64), 0..90),
        ) {
            let mut scenario = Scenario::new(me, heights, leads_to, change_at);
            for (kind, which) in order {
                scenario.deliver(kind, which);
            }
            scenario.finish();
        }
    }
}
