//! Rounds among honest banks settle the same payments as a central clearing house that sees all
//! amounts.

use crate::harness::Harness;
use kanjo_netting::gridlock::{Limits, QueuedPayment, resolve};
use kanjo_netting::obligation::{example, positions};
use kanjo_netting::round::{Fault, Phase};
use kanjo_netting::settlement::{Payout, SettlementError};
use kanjo_netting::{Obligation, Party};
use proptest::prelude::*;

#[test]
fn the_patent_example_settles_confidentially() {
    let mut world = Harness::new(&[0, 80, 0, 20]);
    let all = example();
    all.iter().for_each(|one| world.owe(one));
    let own: Vec<i128> = world.banks.iter().map(|bank| bank.position()).collect();
    assert_eq!(own, [40, -80, 60, -20]);
    let mut round = world.open();
    world.run(&mut round, &[]);
    let settlement = world.settle(&round);
    let balances: Vec<i128> = world.banks.iter().map(|bank| bank.balance()).collect();
    assert_eq!(balances, [40, 0, 60, 0]);
    assert!(world.banks.iter().all(|bank| bank.position() == 0));

    // Anyone with the settlement can verify an obligation's inclusion path; other obligations fail.
    let pair = (Party(1), Party(2));
    let chain = world.bank(Party(2)).chain(pair).expect("the chain exists");
    let (first, second) = (chain.obligations()[0].clone(), chain.obligations()[1].clone());
    let path = chain.path(1, 2).expect("two obligations");
    assert!(settlement.settles(&second, 1, &path));
    assert!(!settlement.settles(&first, 1, &path));
    assert!(!settlement.settles(&Obligation { amount: 21, ..second }, 1, &path));

    // Without new obligations nothing settles, and an old settlement cannot be replayed.
    let mut round = world.open();
    world.run(&mut round, &[]);
    assert_eq!((round.phase(), round.settlement()), (Phase::Empty, None));
    assert_eq!(world.books.settle(2, &settlement), Err(SettlementError::OtherRosterOrRound));
    let again = world.books.settle(1, &settlement);
    assert!(matches!(again, Err(SettlementError::Changed(_))), "{again:?}");
}

#[test]
fn the_others_settle_without_an_offline_bank() {
    let mut world = Harness::new(&[0, 80, 20, 20]);
    example().iter().for_each(|one| world.owe(one));
    let offline = Party(1);
    let mut round = world.open();
    world.run(&mut round, &[offline]);
    assert_eq!(round.excluded().iter().collect::<Vec<_>>(), [(&offline, &Fault::Silent)]);
    let settlement = world.settle(&round);
    let touches =
        |party| settlement.chains.iter().any(|one| one.payer == party || one.payee == party);
    assert!(!touches(offline) && touches(Party(0)));
    assert_eq!(world.bank(offline).position(), -80, "still owed, for the next round");
    let mut round = world.open();
    world.run(&mut round, &[]);
    world.settle(&round);
    assert!(world.banks.iter().all(|bank| bank.position() == 0));
    assert_eq!(world.money(), 120);
}

#[test]
fn a_bank_that_goes_offline_after_proving_is_still_settled() {
    let mut world = Harness::new(&[10, 0, 0]);
    world.owe(&Obligation::new(Party(0), Party(1), 10));
    world.owe(&Obligation::new(Party(1), Party(2), 10));
    let mut round = world.open();
    let post = |world: &mut Harness, round: &mut _, party| {
        let message = world.bank(party).answer(round, &[1; 32]).expect("fits").expect("asked");
        world.post(round, party, message).expect("taken");
    };
    (0..3).for_each(|party| post(&mut world, &mut round, Party(party)));
    post(&mut world, &mut round, Party(0));
    world.run(&mut round, &[Party(0)]);
    assert!(round.excluded().is_empty());
    world.settle(&round);
    let balances: Vec<i128> = world.banks.iter().map(|bank| bank.balance()).collect();
    assert_eq!(balances, [0, 0, 10]);
}

#[test]
fn payouts_cannot_exceed_the_balance() {
    let mut world = Harness::new(&[100, 0]);
    let (a, random) = (Party(0), [4; 32]);
    let mut books = (*world.books).clone();
    assert!(world.bank(a).payout(101, &random).is_none());
    let payout = world.bank(a).payout(60, &random).expect("the balance covers it");
    let of_another = Payout { party: Party(1), ..payout.clone() };
    assert!(books.pay_out(61, &payout).is_err() && books.pay_out(60, &of_another).is_err());
    books.pay_out(60, &payout).expect("covered");
    assert!(books.pay_out(60, &payout).is_err(), "not twice");
    world.bank(a).paid_out(60);
    assert_eq!(world.bank(a).balance(), 40);
}

fn payments(banks: u16) -> impl Strategy<Value = Vec<Obligation>> {
    let one = (0..banks, 1..banks, 1u64..100).prop_map(move |(payer, off, amount)| {
        Obligation::new(Party(payer), Party((payer + off) % banks), amount)
    });
    proptest::collection::vec(one, 1..40)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]
    /// A confidential round settles the same payments as plaintext gridlock resolution.
    #[test]
    fn a_round_matches_plaintext_gridlock_resolution(
        funds in proptest::collection::vec(0u64..150, 5),
        payments in payments(5),
        offline in proptest::option::of(0u16..5),
    ) {
        let mut world = Harness::new(&funds);
        payments.iter().for_each(|one| world.owe(one));
        let offline: Vec<Party> = offline.into_iter().map(Party).collect();
        let mut round = world.open();
        world.run(&mut round, &offline);
        let takes_part = |one: &&Obligation| !offline.contains(&one.payer) && !offline.contains(&one.payee);
        let queue: Vec<QueuedPayment<Party>> = payments.iter().filter(takes_part).map(QueuedPayment::from).collect();
        let limits = Limits { funds: (0..).map(Party).zip(funds.iter().map(|funds| (*funds).into())).collect(), ..Limits::default() };
        let expected = resolve(&queue, &limits);
        let settles = expected.settles.iter().any(|settles| *settles);
        prop_assert_eq!(round.phase() == Phase::Settled, settles);
        if settles {
            let settlement = world.settle(&round);
            let count: u64 = settlement.chains.iter().map(|one| one.after.count).sum();
            prop_assert_eq!(count, expected.settles.iter().filter(|settles| **settles).count() as u64);
        }
        for (party, before) in (0..).map(Party).zip(&funds) {
            let net = expected.nets.get(&party).copied().unwrap_or(0);
            prop_assert_eq!(world.bank(party).balance(), i128::from(*before) + net);
        }
        let left: Vec<Obligation> = payments.iter().zip(&expected.settles)
            .filter(|_| offline.is_empty()).filter(|(_, settles)| !**settles)
            .map(|(one, _)| one.clone()).collect();
        if offline.is_empty() {
            for (party, position) in positions(&left) {
                prop_assert_eq!(world.bank(party).position(), position, "the rest stays owed");
            }
        }
    }
}
