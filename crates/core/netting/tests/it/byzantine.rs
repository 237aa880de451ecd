//! Byzantine behaviour in every phase: the faulty bank is identified, honest banks are never
//! blamed, and money is conserved.

use crate::harness::Harness;
use kanjo_netting::bilateral::SignedTally;
use kanjo_netting::commitment::{Opening, Proof};
use kanjo_netting::round::{Body, Cover, Fault, Message, MessageError, Phase, Round, SHORTS_MAX};
use kanjo_netting::settlement::SettlementError;
use kanjo_netting::{Obligation, Party};
use kanjo_types::Hash;
use proptest::prelude::*;

const FAULTY: Party = Party(2);

/// A way to deviate from the protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Misbehaviour {
    /// Stops posting.
    Silent,
    /// Responds after the deadline.
    Late,
    /// Posts a proof that does not match its balance.
    WrongAmount,
    /// Posts a tally that is not signed by both parties.
    ForgedObligation,
    /// Posts two messages where one is expected.
    TwoMessages,
    /// Posts a message of the previous round.
    Replay,
    /// Posts a proof during gathering, or tallies during proving.
    WrongOrder,
}

const ALL: [Misbehaviour; 7] = [
    Misbehaviour::Silent,
    Misbehaviour::Late,
    Misbehaviour::WrongAmount,
    Misbehaviour::ForgedObligation,
    Misbehaviour::TwoMessages,
    Misbehaviour::Replay,
    Misbehaviour::WrongOrder,
];

fn world() -> Harness {
    let mut world = Harness::new(&[50, 50, 50, 50]);
    for (payer, payee, amount) in [(0, 1, 20), (1, 2, 30), (2, 3, 70), (3, 0, 10), (2, 0, 5)] {
        world.owe(&Obligation::new(Party(payer), Party(payee), amount));
    }
    world
}

fn forged(world: &Harness) -> Vec<SignedTally> {
    let pair = (FAULTY, Party(3));
    let bank = &world.banks[usize::from(FAULTY.0)];
    let mut signed =
        bank.chain(pair).and_then(|chain| chain.newest()).expect("the chain has a signed tally");
    signed.tally.total = Opening::public(0).sum().commitment();
    signed.tally.count += 1;
    vec![signed]
}

/// Misbehaves while the round waits for the faulty party in `phase`. Returns the fault that the
/// round must report.
fn misbehave(
    world: &mut Harness,
    round: &mut Round,
    misbehaviour: Misbehaviour,
    phase: Phase,
) -> Option<Fault> {
    let honest = world.bank(FAULTY).answer(round, &[8; 32]).expect("fits").expect("asked");
    let number = round.number();
    let wrong_proof = || {
        let about = round.consent(FAULTY).expect("its balance changes");
        Body::Covered { consent_digest: about, cover: invalid_cover() }
    };
    match misbehaviour {
        Misbehaviour::Silent => Some(Fault::Silent),
        Misbehaviour::Late => {
            for party in [0, 1, 3].map(Party) {
                let answer = world.bank(party).answer(round, &[8; 32]).expect("fits");
                world.post(round, party, answer.expect("asked")).expect("taken");
            }
            world.now_ms = round.deadline_ms();
            let refused = world.post(round, FAULTY, honest);
            assert_eq!(refused, Err(MessageError::NotParticipant(FAULTY)));
            Some(Fault::Silent)
        }
        Misbehaviour::WrongAmount if phase == Phase::Proving => {
            let body = wrong_proof();
            let refused = world.post(round, FAULTY, Message { round: number, body });
            assert_eq!(refused, Err(MessageError::Excluded(FAULTY, Fault::InvalidProof)));
            Some(Fault::InvalidProof)
        }
        Misbehaviour::WrongAmount | Misbehaviour::ForgedObligation if phase == Phase::Gathering => {
            let body = here(forged(world));
            let refused = world.post(round, FAULTY, Message { round: number, body });
            assert_eq!(refused, Err(MessageError::Excluded(FAULTY, Fault::Forged)));
            Some(Fault::Forged)
        }
        Misbehaviour::TwoMessages => {
            world.post(round, FAULTY, honest.clone()).expect("the first counts");
            let body = here(Vec::new());
            let second = world.post(round, FAULTY, Message { round: number, body });
            assert_eq!(second, Err(MessageError::Unexpected(FAULTY)));
            None
        }
        Misbehaviour::Replay => {
            let old = Message { round: number - 1, ..honest };
            let refused = world.post(round, FAULTY, old);
            assert_eq!(
                refused,
                Err(MessageError::OtherRound { got: number - 1, expected: number })
            );
            Some(Fault::Silent)
        }
        Misbehaviour::WrongOrder | Misbehaviour::ForgedObligation | Misbehaviour::WrongAmount => {
            let body = if phase == Phase::Gathering {
                Body::Covered { consent_digest: Hash::ZERO, cover: invalid_cover() }
            } else {
                here(forged(world))
            };
            let refused = world.post(round, FAULTY, Message { round: number, body });
            assert_eq!(refused, Err(MessageError::Unexpected(FAULTY)));
            Some(Fault::Silent)
        }
    }
}

fn here(tallies: Vec<SignedTally>) -> Body {
    Body::Join { tallies, limits: Vec::new() }
}

fn invalid_cover() -> Cover {
    Cover { proof: Proof(vec![1; 672]), opening: Default::default(), signature: [1; 64] }
}

#[test]
fn the_faulty_bank_is_excluded_and_the_others_settle() {
    for misbehaviour in ALL {
        for phase in [Phase::Gathering, Phase::Proving] {
            let mut world = world();
            let mut round = world.open();
            if phase == Phase::Proving {
                for party in (0..4).map(Party) {
                    let here = world.bank(party).answer(&round, &[8; 32]).expect("fits");
                    world.post(&mut round, party, here.expect("asked")).expect("taken");
                }
                assert_eq!(round.phase(), phase);
            }
            let fault = misbehave(&mut world, &mut round, misbehaviour, phase);
            // A party that was not blamed continues honestly; otherwise it goes offline.
            let offline: &[Party] = if fault.is_some() { &[FAULTY] } else { &[] };
            world.run(&mut round, offline);
            let named: Vec<_> =
                round.excluded().iter().map(|(party, fault)| (*party, *fault)).collect();
            let expected: Vec<_> = fault.map(|fault| (FAULTY, fault)).into_iter().collect();
            assert_eq!(named, expected, "{misbehaviour:?} while {phase:?}");
            world.settle(&round);
            assert_eq!(world.money(), 200);
            let settled = world.bank(FAULTY).balance() != 50;
            assert_eq!(settled, fault.is_none(), "{misbehaviour:?} while {phase:?}");
        }
    }
}

#[test]
fn conflicting_tallies_exclude_both_signers() {
    let (mut one, mut other) = (Harness::new(&[9, 9, 9]), Harness::new(&[9, 9, 9]));
    one.owe(&Obligation::new(Party(0), Party(1), 1));
    other.owe(&Obligation::new(Party(0), Party(1), 2));
    one.owe(&Obligation::new(Party(2), Party(0), 3));
    let mut round = one.open();
    let here = |world: &mut Harness, round: &Round, party| {
        world.bank(party).answer(round, &[8; 32]).expect("fits").expect("asked")
    };
    let first = here(&mut one, &round, Party(0));
    one.post(&mut round, Party(0), first).expect("taken");
    let second = here(&mut other, &round, Party(1));
    one.post(&mut round, Party(1), second).expect("taken");
    let named: Vec<_> = round.excluded().iter().map(|(party, fault)| (*party, *fault)).collect();
    assert_eq!(
        named,
        [(Party(0), Fault::ConflictingTallies), (Party(1), Fault::ConflictingTallies)]
    );
    one.run(&mut round, &[Party(0), Party(1)]);
    assert_eq!(round.phase(), Phase::Empty);
}

/// A solvent bank cannot defer payments by claiming a shortfall.
#[test]
fn a_deferral_requires_proof_of_a_shortfall() {
    let mut poor = Harness::new(&[5, 0, 0]);
    let mut rich = Harness::new(&[500, 0, 0]);
    for world in [&mut poor, &mut rich] {
        world.owe(&Obligation::new(Party(0), Party(1), 4));
        world.owe(&Obligation::new(Party(0), Party(2), 3));
    }
    let mut rounds = [poor.open(), rich.open()];
    for (world, round) in [&mut poor, &mut rich].into_iter().zip(&mut rounds) {
        for party in (0..3).map(Party) {
            let here = world.bank(party).answer(round, &[8; 32]).expect("fits").expect("asked");
            world.post(round, party, here).expect("taken");
        }
    }
    let [poor_round, rich_round] = &mut rounds;
    let short = poor.bank(Party(0)).answer(poor_round, &[8; 32]).expect("fits").expect("asked");
    let Body::Short(mut claimed) = short.body.clone() else { panic!("it can't pay 7 with 5") };
    claimed.consent_digest = rich_round.consent(Party(0)).expect("its balance changes");
    let body = Body::Short(claimed);
    let refused = rich.post(rich_round, Party(0), Message { round: 1, body });
    assert_eq!(refused, Err(MessageError::Excluded(Party(0), Fault::InvalidProof)));
    poor.post(poor_round, Party(0), short).expect("taken");
    poor.run(poor_round, &[]);
    poor.settle(poor_round);
    assert_eq!(poor.bank(Party(0)).balance(), 1);
}

/// Two banks with many mutual obligations could otherwise defer in turn indefinitely.
#[test]
fn repeated_deferrals_force_a_bank_to_defer_everything() {
    let mut world = Harness::new(&[0, 0, 0]);
    let (a, b, c) = (Party(0), Party(1), Party(2));
    world.owe(&Obligation::new(a, c, 1));
    for _ in 0..40 {
        world.owe(&Obligation::new(a, b, 1));
        world.owe(&Obligation::new(b, a, 1));
    }
    let mut round = world.open();
    world.run(&mut round, &[]);
    assert!(round.must_defer_all(a) && round.excluded().is_empty());
    let shorts = |party| {
        let is_short = |(author, message): &&(Party, Message)| {
            *author == party && matches!(message.body, Body::Short(_))
        };
        world.posted.iter().filter(is_short).count()
    };
    assert!([a, b].map(shorts).into_iter().all(|times| times <= usize::from(SHORTS_MAX) + 1));
    assert_eq!(round.phase(), Phase::Empty);
}

/// Two banks owe each other the same amount. The attacker tries to settle only what the honest bank
/// owes, using proofs it can produce alone.
#[test]
fn nothing_settles_for_a_bank_that_has_not_signed_it() {
    let mut world = Harness::new(&[100, 100]);
    let (honest, thief) = (Party(0), Party(1));
    world.owe(&Obligation::new(honest, thief, 100));
    world.owe(&Obligation::new(thief, honest, 100));
    let mut round = world.open();
    world.run(&mut round, &[]);
    let fair = round.settlement().expect("all proofs are in");
    let mut theft = fair.clone();
    theft.chains.retain(|chain| chain.payer == honest);
    assert!(world.books.settle(1, &theft).is_err());
    let mut unsigned = fair.clone();
    unsigned.parties[0].signature = fair.parties[1].signature;
    assert_eq!(world.books.settle(1, &unsigned), Err(SettlementError::NoConsent));
    assert_eq!(
        world.books.settle(2, &fair),
        Err(SettlementError::OtherRosterOrRound),
        "wrong round"
    );
    world.books.settle(1, &fair).expect("all agreed");
}

/// A huge receivable would push a bank's balance out of the range of a proof.
#[test]
fn obligations_cannot_overflow_the_range_proof_of_the_payee() {
    let mut world = Harness::new(&[1, 1]);
    let most = world.books.roster().unsettled_max();
    let mut owe = |amount| {
        world.bank(Party(1)).owe(Party(0), vec![Obligation::new(Party(1), Party(0), amount)])
    };
    assert!(owe(u64::MAX).is_err() && owe(most + 1).is_err());
    assert!(owe(most).is_ok());
}

#[test]
fn changing_an_account_during_a_round_excludes_the_bank() {
    for phase in [Phase::Gathering, Phase::Settled] {
        let mut world = world();
        let mut round = world.open();
        if phase == Phase::Settled {
            world.run(&mut round, &[]);
        }
        assert_eq!(round.phase(), phase);
        round.changed(FAULTY, world.now_ms);
        assert_eq!(round.excluded().get(&FAULTY), Some(&Fault::Changed));
        world.run(&mut round, &[FAULTY]);
        world.settle(&round);
        assert_eq!((world.bank(FAULTY).balance(), world.money()), (50, 200));
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]
    /// Arbitrary banks misbehave repeatedly at arbitrary times.
    #[test]
    fn honest_banks_are_never_blamed(
        given in proptest::collection::vec((0u16..5, 0u16..5, 1u64..60), 3..25),
        funds in proptest::collection::vec(0u64..80, 5),
        bad in proptest::collection::btree_set(0u16..5, 0..4),
        noise in proptest::collection::vec((any::<prop::sample::Index>(), 0u8..5), 0..30),
    ) {
        let mut world = Harness::new(&funds);
        for (payer, payee, amount) in given.iter().filter(|(payer, payee, _)| payer != payee) {
            world.owe(&Obligation::new(Party(*payer), Party(*payee), *amount));
        }
        let bad: Vec<Party> = bad.into_iter().map(Party).collect();
        let honest: Vec<Party> = (0..5).map(Party).filter(|party| !bad.contains(party)).collect();
        let mut round = world.open();
        for (pick, what) in noise {
            if bad.is_empty() || round.phase() > Phase::Proving {
                break;
            }
            let party = *pick.get(&bad);
            let answer = world.bank(party).answer(&round, &[7; 32]).expect("fits");
            let copied = (!world.posted.is_empty()).then(|| pick.get(&world.posted).1.clone());
            let about = round.consent(party).unwrap_or_default();
            let message = match what {
                0 => answer,
                1 => copied,
                2 => Some(Message { round: 1, body: Body::Covered { consent_digest: about, cover: invalid_cover() } }),
                3 => Some(Message { round: 1, body: here(Vec::new()) }),
                _ => {
                    // Let the honest banks make progress.
                    for party in &honest {
                        let answer = world.bank(*party).answer(&round, &[6; 32]).expect("fits");
                        if let Some(message) = answer {
                            let taken = world.post(&mut round, *party, message);
                            let is_fine = matches!(taken, Ok(()) | Err(MessageError::Outdated(_) | MessageError::Unexpected(_)));
                            prop_assert!(is_fine, "{:?}", taken);
                        }
                    }
                    None
                }
            };
            if let Some(message) = message {
                let _ = world.post(&mut round, party, message);
            }
        }
        world.run(&mut round, &bad);
        prop_assert!(honest.iter().all(|party| !round.excluded().contains_key(party)), "{:?}", round.excluded());
        let money = world.money();
        if round.phase() == Phase::Settled {
            world.settle(&round);
        }
        prop_assert_eq!(world.money(), money);
        prop_assert!(world.banks.iter().all(|bank| bank.balance() >= 0));
    }
}
