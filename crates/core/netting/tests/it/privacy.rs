//! Privacy (docs/concepts/netting.md): the publicly visible data does not depend on a bank's
//! amounts.

use crate::harness::Harness;
use kanjo_netting::round::{Body, DeferralProof, Phase};
use kanjo_netting::{Obligation, Party};

/// Returns the board's contents in order, without commitments, proofs, roots and signatures.
fn visible(world: &Harness) -> Vec<String> {
    let tally = |one: &kanjo_netting::bilateral::SignedTally| {
        let tally = one.tally;
        format!("{}→{} {}..{}", tally.payer.0, tally.payee.0, tally.previous_count, tally.count)
    };
    let message = |(party, message): &(Party, kanjo_netting::round::Message)| {
        let said = match &message.body {
            Body::Join { tallies, limits } => {
                let limits = limits.iter().map(|limit| limit.to);
                let tallies: Vec<String> = tallies.iter().map(tally).collect();
                format!("here {tallies:?} {:?}", limits.collect::<Vec<_>>())
            }
            Body::Covered { cover, .. } => format!("covered {}", cover.proof.0.len()),
            Body::Short(short) => {
                let kept = short.retained.iter().map(|(to, kept)| (to.0, kept.as_ref().map(tally)));
                let need =
                    |need: &DeferralProof| format!("{:?} {}", need.exceeds, tally(&need.next));
                let needs: Vec<String> = short.proofs.iter().map(need).collect();
                format!("short {:?} {needs:?}", kept.collect::<Vec<_>>())
            }
        };
        format!("{} {said}", party.0)
    };
    world.posted.iter().map(message).collect()
}

fn posted(amounts: [u64; 4]) -> (Vec<String>, Vec<[u8; 32]>) {
    let mut world = Harness::new(&[1_000, 1_000, 1_000, 1_000]);
    let [a, b, c, d] = amounts;
    for (payer, payee, amount) in [(0, 1, a), (1, 0, b), (1, 2, c), (2, 3, d)] {
        world.owe(&Obligation::new(Party(payer), Party(payee), amount));
    }
    let mut round = world.open();
    world.run(&mut round, &[]);
    assert_eq!(round.phase(), Phase::Settled);
    let settlement = world.settle(&round);
    let totals = settlement.chains.iter().map(|one| one.after.total.0).collect();
    (visible(&world), totals)
}

#[test]
fn the_board_looks_the_same_whatever_is_owed() {
    let (one, one_totals) = posted([1, 2, 3, 4]);
    let (other, other_totals) = posted([900, 1, 999, 0x3e7]);
    assert_eq!(one, other);
    assert!(one_totals.iter().zip(&other_totals).all(|(one, other)| one != other));
    // Equal amounts of different pairs have different commitments.
    let (_, equal) = posted([7, 7, 7, 7]);
    let different: std::collections::BTreeSet<_> = equal.iter().collect();
    assert_eq!(different.len(), equal.len());
}

/// The board reveals that a bank was short and whose payments it deferred, but not the shortfall.
#[test]
fn a_shortfall_is_visible_but_its_amount_is_not() {
    let run = |funds, owed| {
        let mut world = Harness::new(&[funds, 0, 0]);
        world.owe(&Obligation::new(Party(0), Party(1), 1));
        world.owe(&Obligation::new(Party(0), Party(2), owed));
        let mut round = world.open();
        world.run(&mut round, &[]);
        visible(&world)
    };
    let (little, much) = (run(3, 3), run(500, 1_000_000));
    assert_eq!(little, much);
    assert!(little.iter().any(|line| line.contains("short [(2, None)] [\"Funds 0→2 0..1\"]")));
    assert_ne!(little, run(4, 3));
}
