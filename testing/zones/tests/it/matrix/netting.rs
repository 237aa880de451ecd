//! The paths of a confidential netting between Ann, Bob and Cat.

use super::paths::{signed, to_herself};
use super::{AMOUNT, Movement, World};
use crate::economy::{Financial, YEN, rows};
use kanjo_netting::commitment::PairSecret;
use kanjo_netting::round::{Phase, Round, Timeouts};
use kanjo_netting::settlement::Books;
use kanjo_netting::terminal::Terminal;
use kanjo_netting::{Obligation, Party, Roster};
use kanjo_types::netting::{NettingMember, NettingTimeouts};
use kanjo_types::{Amount, Hash, NettingId, Operation, Record, Table, codec};
use kanjo_zone_sim::fixtures::{GOVERNOR, RELAYER, key};
use std::collections::BTreeMap;
use std::sync::Arc;

const BANKS: [&str; 3] = ["ann", "bob", "cat"];
const STEP_MS: u64 = 1_000;
const HIDDEN: u64 = 100;

/// Creates a netting, and returns it with the banks' terminals.
fn create(world: &mut World) -> (NettingId, Vec<Terminal>) {
    let member = |(number, name): (u8, &str)| NettingMember {
        user: world.zones.fz.user(name),
        key: key(name).public(),
        agreement_key: PairSecret::public(&[number; 32]),
    };
    let (context, members) = (Hash::ZERO, Vec::from_iter((0..).zip(BANKS).map(member)));
    let roster = Arc::new(Roster::new(&context, members.clone()));
    let timeouts =
        NettingTimeouts { gathering_ms: STEP_MS, proving_ms: STEP_MS, round_ms: 10 * STEP_MS };
    let creation = Operation::CreateNetting { token: YEN, context, members, timeouts };
    world.zones.ok(Financial, &[GOVERNOR], creation);
    let terminal = |(number, name): (u8, &str)| {
        Terminal::new(Party(number.into()), roster.clone(), key(name), [number; 32].into()).unwrap()
    };
    (NettingId::derive(roster.id(), YEN), (0..).zip(BANKS).map(terminal).collect())
}

fn pay_in(world: &World, netting: NettingId) -> Operation {
    let (from, amount) = (world.zones.fz.wallet("ann"), Amount(AMOUNT));
    Operation::PayIntoNetting { netting, member: 0, from, amount }
}

/// Creates a netting in which Ann has a balance.
fn funded(world: &mut World) -> (NettingId, Vec<Terminal>) {
    let (netting, mut banks) = create(world);
    world.zones.ok(Financial, &["ann"], pay_in(world, netting));
    banks[0].paid_in(HIDDEN);
    (netting, banks)
}

pub fn deposit(world: &mut World) -> Movement {
    let (netting, _) = create(world);
    to_herself(signed(world, "ann", pay_in(world, netting)))
}

pub fn withdrawal(world: &mut World) -> Movement {
    let (netting, banks) = funded(world);
    let proof = codec::to_bytes(&banks[0].payout(HIDDEN, &[7; 32]).unwrap());
    let (to, amount) = (world.zones.fz.wallet("ann"), Amount(AMOUNT));
    let operation = Operation::PayOutOfNetting { netting, member: 0, to, amount, proof };
    to_herself(signed(world, "ann", operation))
}

pub fn closure(world: &mut World) -> Movement {
    let (netting, banks) = funded(world);
    world.zones.ok(Financial, &[GOVERNOR], Operation::WindDownNetting { netting });
    let (amount, blinding) = (Amount(AMOUNT), Some(Hash(banks[0].opening().blinding())));
    let operation = Operation::CloseNettingAccount { netting, member: 0, amount, blinding };
    to_herself(signed(world, RELAYER, operation))
}

/// Cat settles a round in which Ann pays Bob.
pub fn settlement(world: &mut World) -> Movement {
    let (netting, mut banks) = funded(world);
    let offer = banks[0].owe(Party(1), vec![Obligation::new(Party(0), Party(1), HIDDEN)]).unwrap();
    let acceptance = banks[1].accept_offer(&offer).unwrap();
    banks[0].record_acceptance(&acceptance).unwrap();
    world.zones.ok(Financial, &["cat"], Operation::OpenNettingRound { netting, member: 2 });
    let balances = rows(&world.zones.fz, Table::NettingAccounts).map(|record| match record {
        Record::NettingAccount(it) => (Party(it.number), it.balance),
        other => panic!("{other:?} is no account"),
    });
    let roster = Arc::new(banks[0].roster().clone());
    let books = Arc::new(Books::from_parts(roster, balances.collect(), BTreeMap::new()));
    let time_ms = world.zones.fz.time_ms;
    let mut round =
        Round::open(books, 1, Timeouts { gathering_ms: STEP_MS, proving_ms: STEP_MS }, time_ms);
    while round.phase() <= Phase::Proving {
        for (member, bank) in (0..).zip(&mut banks) {
            let Some(answer) = bank.answer(&round, &[3; 32]).unwrap() else { continue };
            let message = codec::to_bytes(&answer);
            let post = Operation::PostToNetting { netting, member, round: 1, message };
            world.zones.ok(Financial, &[BANKS[usize::from(member)]], post);
            round.apply(Party(member), answer, time_ms).unwrap();
        }
    }
    let settlement = codec::to_bytes(&round.settlement().unwrap());
    signed(world, "cat", Operation::SettleNetting { netting, member: 2, settlement })
}
