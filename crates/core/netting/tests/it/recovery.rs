//! A bank that has lost its data, and a counterparty that may lie about what they have signed.

use crate::harness::Harness;
use kanjo_netting::bilateral::{AcceptedOffer, ChainError};
use kanjo_netting::{Obligation, Party};

const A: Party = Party(0);
const B: Party = Party(1);

fn history(world: &mut Harness, of: Party) -> Vec<AcceptedOffer> {
    world.bank(of).chain((A, B)).expect("the chain exists").history(0).collect()
}

/// Lets A owe B 10 and 20, which settle, and then 5. Then `lost` keeps only its keys and applies
/// the settlement from the ledger.
fn after_loss_of(lost: Party) -> Harness {
    let mut world = Harness::new(&[100, 0]);
    [10, 20].iter().for_each(|amount| world.owe(&Obligation::new(A, B, *amount)));
    let mut round = world.open();
    world.run(&mut round, &[]);
    let settlement = world.settle(&round);
    world.owe(&Obligation::new(A, B, 5));
    *world.bank(lost) = Harness::new(&[0, 0]).banks.remove(usize::from(lost.0));
    world.bank(lost).settle(&settlement).expect("its own opening");
    world
}

#[test]
fn a_payer_signs_nothing_until_it_has_restored_what_is_settled() {
    let mut world = after_loss_of(A);
    assert_eq!((world.bank(A).balance(), world.bank(A).position()), (70, 0));
    let all = history(&mut world, B);
    for lost in &all[..2] {
        let early = world.bank(A).owe(B, vec![Obligation::new(A, B, 1)]);
        assert_eq!(early, Err(ChainError::Behind(A, B)));
        assert_eq!(world.bank(A).restore(lost), Ok(true));
    }
    assert_eq!([1, 2].map(|index| world.bank(A).restore(&all[index])), [Ok(false), Ok(true)]);
    world.owe(&Obligation::new(A, B, 1));
    let mut round = world.open();
    world.run(&mut round, &[]);
    world.settle(&round);
    assert_eq!([A, B].map(|party| world.bank(party).balance()), [64, 36]);
}

#[test]
fn a_counterparty_cannot_alter_invent_or_skip_an_offer() {
    let mut world = after_loss_of(A);
    let all = history(&mut world, B);
    let mut altered = all[0].clone();
    altered.offer.obligations[0].amount += 1;
    assert_eq!(world.bank(A).restore(&altered), Err(ChainError::WrongTally));
    let mut invented = all[0].clone();
    invented.offer.signature = invented.signature;
    assert_eq!(world.bank(A).restore(&invented), Err(ChainError::Signature(A)));
    assert_eq!(world.bank(A).restore(&all[1]), Err(ChainError::Gap { got: 1, expected: 0 }));
}

#[test]
fn a_payee_signs_no_other_history_than_the_settled_one() {
    let mut world = after_loss_of(B);
    let all = history(&mut world, A);
    let other = Harness::new(&[0, 0]).bank(A).owe(B, vec![Obligation::new(A, B, 1)]);
    let offer = other.expect("A signs a second first offer");
    assert_eq!(world.bank(B).accept_offer(&offer), Err(ChainError::Behind(A, B)));
    let unsigned = AcceptedOffer { signature: offer.signature, offer };
    assert_eq!(world.bank(B).restore(&unsigned), Err(ChainError::Signature(B)));

    // If the acceptance of the last settled offer never reached A, then A still resends it.
    assert_eq!(world.bank(B).restore(&all[0]), Ok(true));
    let again = world.bank(B).accept_offer(&all[1].offer).expect("the ledger confirms it");
    assert_eq!(again.signature, all[1].signature);
}
