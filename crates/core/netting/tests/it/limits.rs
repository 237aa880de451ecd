//! Limits in confidential rounds: a bank never exceeds its limits, and others can verify its
//! deferrals without learning the limits.

use crate::harness::Harness;
use kanjo_netting::bilateral::ObligationChain;
use kanjo_netting::commitment::{Commitment, Opening};
use kanjo_netting::round::{
    Body, Constraint, DeferralProof, Fault, Limit, Message, MessageError, Phase,
};
use kanjo_netting::terminal::{Preferences, StateMismatch};
use kanjo_netting::{Obligation, Party};
use proptest::prelude::*;
use std::collections::BTreeMap;

const A: Party = Party(0);
const B: Party = Party(1);
const C: Party = Party(2);

fn world(funds: &[u64], owed: &[(Party, Party, u64)]) -> Harness {
    let mut world = Harness::new(funds);
    for (payer, payee, amount) in owed {
        world.owe(&Obligation::new(*payer, *payee, *amount));
    }
    world
}

/// Returns the settled amount that `payer` has paid `payee`.
fn paid(world: &Harness, payer: Party, payee: Party) -> i128 {
    let chain = world.banks[usize::from(payer.0)].chain((payer, payee));
    chain.map_or(0, |chain: &ObligationChain| chain.sum(chain.settled()).expect("settled"))
}

fn to_one(payee: Party, most: u64) -> Preferences {
    Preferences { bilateral: BTreeMap::from([(payee, most)]), ..Preferences::default() }
}

fn shorts(world: &Harness) -> Vec<Constraint> {
    let needs = world.posted.iter().filter_map(|(_, message)| match &message.body {
        Body::Short(short) => Some(short.proofs.iter().map(|need| need.exceeds)),
        _ => None,
    });
    needs.flatten().collect()
}

#[test]
fn a_bilateral_limit_applies_to_the_net_flow() {
    let owed = [(A, B, 50), (A, C, 30), (A, B, 20), (B, A, 15)];
    for (most, expected) in [(55, 70), (54, 50), (35, 50), (34, 0)] {
        let mut world = world(&[500, 50, 0], &owed);
        world.bank(A).set_preferences(to_one(B, most));
        let mut round = world.open();
        world.run(&mut round, &[]);
        world.settle(&round);
        assert_eq!((paid(&world, A, B), paid(&world, A, C)), (expected, 30), "at most {most}");
        assert!(round.excluded().is_empty());
        let reasons = if expected == 70 { vec![] } else { vec![Constraint::ToOne] };
        assert_eq!(shorts(&world), reasons);
    }
}

#[test]
fn a_multilateral_limit_defers_the_newest_lowest_priority_payment() {
    let owed = [(A, B, 50), (A, C, 30), (A, B, 20)];
    let settled = |priorities: &[(Party, u8)]| {
        let mut world = world(&[500, 0, 0], &owed);
        let priorities = priorities.iter().copied().collect();
        world.bank(A).set_preferences(Preferences {
            multilateral: Some(70),
            priorities,
            ..Preferences::default()
        });
        let mut round = world.open();
        world.run(&mut round, &[]);
        world.settle(&round);
        assert_eq!(shorts(&world), [Constraint::ToAll]);
        (paid(&world, A, B), paid(&world, A, C))
    };
    assert_eq!(settled(&[]), (50, 0), "without the newest payment, 80 still exceeds the limit");
    assert_eq!(settled(&[(B, 1)]), (70, 0));
    assert_eq!(settled(&[(C, 1)]), (0, 30));
}

/// A deferral is valid only for a declared limit that is proven to be exceeded.
#[test]
fn a_limit_justifies_a_deferral_only_if_exceeded() {
    let mut strict = world(&[500, 0, 0], &[(A, B, 50), (A, C, 30)]);
    let mut loose = world(&[500, 0, 0], &[(A, B, 50), (A, C, 30)]);
    strict.bank(A).set_preferences(to_one(B, 49));
    loose.bank(A).set_preferences(to_one(B, 50));
    let mut rounds = [strict.open(), loose.open()];
    for (world, round) in [&mut strict, &mut loose].into_iter().zip(&mut rounds) {
        for party in [A, B, C] {
            let here = world.bank(party).answer(round, &[8; 32]).expect("fits").expect("asked");
            world.post(round, party, here).expect("taken");
        }
    }
    let [strict_round, loose_round] = &mut rounds;
    let short = strict.bank(A).answer(strict_round, &[8; 32]).expect("fits").expect("asked");
    let refused = loose.post(loose_round, A, short.clone());
    assert_eq!(refused, Err(MessageError::Excluded(A, Fault::InvalidProof)));
    // A bilateral limit for B does not justify deferring payments to C.
    let Body::Short(mut more) = short.body.clone() else { panic!("expected a deferral") };
    more.retained.push((C, None));
    let mut round = strict_round.clone();
    let refused = strict.post(&mut round, A, Message { round: 1, body: Body::Short(more) });
    assert_eq!(refused, Err(MessageError::Excluded(A, Fault::InvalidDeferral)));
    let Body::Short(mut twice) = short.body.clone() else { panic!("expected a deferral") };
    let again: Vec<DeferralProof> = twice.proofs.clone();
    twice.proofs.extend(again);
    let mut round = strict_round.clone();
    let refused = strict.post(&mut round, A, Message { round: 1, body: Body::Short(twice) });
    assert_eq!(refused, Err(MessageError::Excluded(A, Fault::InvalidDeferral)));
    // A negative limit would always be exceeded, so the net payment must be proven positive.
    let Body::Short(mut silent) = short.body.clone() else { panic!("expected a deferral") };
    silent.proofs[0].positive_net_proof = None;
    let mut round = strict_round.clone();
    let refused = strict.post(&mut round, A, Message { round: 1, body: Body::Short(silent) });
    assert_eq!(refused, Err(MessageError::Excluded(A, Fault::InvalidProof)));
    strict.post(strict_round, A, short).expect("taken");
}

#[test]
fn a_zero_limit_still_allows_offsetting_payments() {
    let mut world = world(&[500, 50, 0], &[(A, B, 20), (B, A, 30)]);
    world.bank(A).set_preferences(to_one(B, 0));
    let mut round = world.open();
    world.run(&mut round, &[]);
    world.settle(&round);
    assert_eq!((paid(&world, A, B), paid(&world, B, A)), (20, 30), "A receives more than it pays");
    assert!(shorts(&world).is_empty());
}

#[test]
fn invalid_limits_exclude_a_bank() {
    let most = Opening::public(1).sum().commitment();
    let limit = |to| Limit { to, max: most };
    let wrong = [
        vec![limit(Some(A))],
        vec![limit(Some(Party(9)))],
        vec![limit(Some(B)), limit(None)],
        vec![limit(None), limit(None)],
        vec![Limit { to: None, max: Commitment([0xff; 32]) }],
    ];
    for limits in wrong {
        let mut world = world(&[1, 1, 1], &[(A, B, 1)]);
        let mut round = world.open();
        let body = Body::Join { tallies: Vec::new(), limits };
        let refused = world.post(&mut round, A, Message { round: 1, body });
        assert_eq!(refused, Err(MessageError::Excluded(A, Fault::InvalidLimit)));
    }
}

/// Two banks with mutual limits smaller than their payments defer in turn. They end up paying each
/// other nothing, but still pay other banks.
#[test]
fn a_bilateral_limit_never_defers_payments_to_other_banks() {
    let mut owed = vec![(A, C, 7), (B, C, 8)];
    (0..12).for_each(|_| owed.extend([(A, B, 100), (B, A, 100)]));
    let mut world = world(&[500, 500, 0], &owed);
    // A has one extra payment, so one of the two always exceeds its limit.
    world.owe(&Obligation::new(A, B, 100));
    world.bank(A).set_preferences(to_one(B, 10));
    world.bank(B).set_preferences(to_one(A, 10));
    let mut round = world.open();
    world.run(&mut round, &[]);
    assert!(round.excluded().is_empty(), "{:?}", round.excluded());
    world.settle(&round);
    assert_eq!((paid(&world, A, C), paid(&world, B, C)), (7, 8));
    assert!((paid(&world, A, B) - paid(&world, B, A)).abs() <= 10);
}

#[test]
fn a_limit_that_changes_in_a_round_keeps_the_bank_out_of_it() {
    let mut world = world(&[500, 0, 0], &[(A, B, 50), (B, C, 10)]);
    let mut round = world.open();
    for party in [A, B, C] {
        let here = world.bank(party).answer(&round, &[8; 32]).expect("fits").expect("asked");
        world.post(&mut round, party, here).expect("taken");
    }
    world.bank(A).set_preferences(to_one(B, 1));
    assert_eq!(world.bank(A).answer(&round, &[8; 32]), Err(StateMismatch::Limits));
    world.run(&mut round, &[A]);
    assert_eq!(round.excluded().get(&A), Some(&Fault::Silent));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]
    #[test]
    fn all_limits_hold_and_no_bank_is_excluded(
        funds in proptest::collection::vec(0u64..150, 4),
        owed in proptest::collection::vec((0u16..4, 1u16..4, 1u64..100), 1..30),
        to_all in proptest::collection::vec(proptest::option::of(0u64..100), 4),
        to_one in proptest::collection::btree_map((0u16..4, 0u16..4), 0u64..80, 0..8),
        priorities in proptest::collection::btree_map((0u16..4, 0u16..4), 0u8..3, 0..8),
    ) {
        let owed: Vec<_> = owed.iter()
            .map(|(payer, off, amount)| (Party(*payer), Party((payer + off) % 4), *amount)).collect();
        let mut world = world(&funds, &owed);
        let of = |party: Party, to: &(u16, u16)| to.0 == party.0 && to.1 != party.0;
        for (party, to_all) in (0..).map(Party).zip(&to_all) {
            let own = to_one.iter().filter(|(to, _)| of(party, to));
            let ranks = priorities.iter().filter(|(to, _)| of(party, to));
            world.bank(party).set_preferences(Preferences {
                multilateral: *to_all,
                bilateral: own.map(|((_, payee), most)| (Party(*payee), *most)).collect(),
                priorities: ranks.map(|((_, payee), rank)| (Party(*payee), *rank)).collect(),
            });
        }
        let mut round = world.open();
        world.run(&mut round, &[]);
        prop_assert!(round.excluded().is_empty(), "{:?}", round.excluded());
        if round.phase() == Phase::Settled {
            world.settle(&round);
        }
        for payer in (0..4).map(Party) {
            let mut out = 0;
            for payee in (0..4).map(Party).filter(|payee| *payee != payer) {
                let flow = paid(&world, payer, payee) - paid(&world, payee, payer);
                out += flow;
                let most = to_one.get(&(payer.0, payee.0));
                prop_assert!(most.is_none_or(|most| flow <= i128::from(*most)));
            }
            let most = to_all[usize::from(payer.0)];
            prop_assert!(most.is_none_or(|most| out <= i128::from(most)));
            prop_assert!(world.bank(payer).balance() >= 0);
        }
    }
}
