//! Tests of sub-chains: waves, equivalence with serial execution, and the links between sub-blocks.
//! The harness also repeats every block of every other test under a random split.

use crate::batch::{BLOCK, Fixture, USERS};
use crate::common::split::{TestThreads, execute_split, random_split};
use crate::common::{all_rows, cases};
use kanjo_ledger::block::sub_blocks;
use kanjo_ledger::{Parallelism, VerifiedTransaction};
use kanjo_types::sub_chain::SubChains;
use kanjo_types::{Hash, Header};
use proptest::collection::vec;
use proptest::prelude::*;

fn split_at(boundaries: &[u16]) -> SubChains {
    boundaries.iter().fold(SubChains::default(), |chains, at| chains.split_at(*at).unwrap())
}

#[test]
fn a_transfer_waits_only_for_those_that_share_a_balance() {
    let fixture = Fixture::new();
    let payments =
        [(0, 1, 10), (1, 2, 20), (3, 4, 1), (2, 0, 30), (5, 6, 1), (7, 8, 1), (4, 5, 11)];
    let payments = payments.map(|(from, to, amount)| fixture.pay(from, to, amount, 0));
    let threads = TestThreads::default();
    let parallelism =
        Parallelism { sub_chains: split_at(&[8, 16, 24, 32, 40, 48, 56]), threads: &threads };
    let outcomes = fixture.ledger().execute_parallel(BLOCK, 0, payments.iter(), parallelism);
    assert!(outcomes.iter().all(|entry| entry.as_ref().unwrap().result.is_ok()));
    let waves = threads.waves.take();
    assert_eq!(waves.iter().map(|tasks| tasks.iter().sum()).collect::<Vec<usize>>(), [4, 2, 1]);
    assert!(waves[0].len() > 1, "several sub-chains take part");
}

fn child(parent: &Header, boundaries: &[u16]) -> Header {
    let chains = split_at(boundaries);
    Header {
        parents: parent.parents_of_child(parent.hash(), chains),
        sub_blocks: sub_blocks(parent, chains, &[]),
        ..Header::empty(parent, parent.hash(), Hash::ZERO, 0)
    }
}

#[test]
fn splits_and_joins_name_their_parents() {
    let main = Fixture::new().chain.blocks.remove(0).header;
    let three = child(&main, &[16, 32]);
    assert!(three.sub_blocks.iter().all(|it| it.parents == [main.hash()]));
    let [a, b, c] = [0, 1, 2].map(|at| three.sub_blocks[at].hash());
    let moved = child(&three, &[32, 48]);
    let parents: Vec<_> = moved.sub_blocks.iter().map(|it| it.parents.clone()).collect();
    assert_eq!(parents, [vec![a, b], vec![c], vec![c]]);
    let join = Header::empty(&three, three.hash(), Hash::ZERO, 0);
    assert_eq!(join.parents, [three.hash(), a, b, c]);

    let is_linked = |header: &Header| header.is_linked_to(&three, three.hash());
    assert!(is_linked(&moved) && is_linked(&join));
    let forgeries: [fn(&mut Header); 8] = [
        |header| header.sub_blocks.clear(),
        |header| header.sub_blocks.truncate(2),
        |header| header.sub_blocks.swap(1, 2),
        |header| header.sub_blocks[0].parents.truncate(1),
        |header| header.sub_blocks[0].first_partition = 1,
        |header| header.sub_blocks[1].last_partition = 48,
        |header| header.sub_blocks[2].first_partition = u16::MAX,
        |header| header.parents.push(Hash::ZERO),
    ];
    for (number, forge) in forgeries.iter().enumerate() {
        let mut forged = moved.clone();
        forge(&mut forged);
        assert!(!is_linked(&forged), "forgery {number}");
    }
}

/// Payer, distance to the payee, amount, salt and idempotency key. The ranges are small, so that
/// there are conflicts, failures, duplicates and reused keys.
type Payment = (usize, usize, u128, u64, Option<u8>);

fn payment() -> impl Strategy<Value = Payment> {
    (0..USERS, 1..3usize, prop_oneof![Just(4u128), Just(9)], 0..3u64, proptest::option::of(0..3u8))
}

fn admit(fixture: &Fixture, (from, step, amount, salt, key): Payment) -> VerifiedTransaction {
    let mut body = fixture.body(from, (from + step) % USERS, amount, salt);
    body.idempotency_key = key.map(|key| key.to_string());
    fixture.chain.admit(&fixture.keys[from].sign(body)).unwrap()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(cases(256)))]

    #[test]
    fn any_split_equals_serial_execution_and_can_be_rolled_back(
        payments in vec(payment(), 1..120), seed: [u8; 32], inline_max in 0..3usize,
    ) {
        let fixture = Fixture::new();
        let payments: Vec<_> = payments.into_iter().map(|it| admit(&fixture, it)).collect();
        let (mut serial, mut split) = (fixture.ledger(), fixture.chain.ledger);
        let before = all_rows(&split);
        split.state_mut().enable_undo(0);
        let threads = &TestThreads { inline_max, ..TestThreads::default() };
        let results = [(&mut serial, SubChains::default()), (&mut split, random_split(Hash(seed)))];
        let [expected, found] = results.map(|(ledger, sub_chains)| {
            ledger.state_mut().begin_block(BLOCK);
            let parallelism = Parallelism { sub_chains, threads };
            let outcomes = execute_split(ledger, BLOCK, 3, &payments, parallelism);
            (outcomes, ledger.block_work(), ledger.state_mut().end_block().leaves, all_rows(ledger))
        });
        prop_assert!(found == expected);
        split.state_mut().rollback(0).unwrap();
        prop_assert!(all_rows(&split) == before);
    }
}
