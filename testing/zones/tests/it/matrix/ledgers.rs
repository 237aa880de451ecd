//! The paths to and from another ledger. The business zone is that ledger, and shares [`YEN`].

use super::paths::{ann_to_bob, hold, signed, to_herself};
use super::{AMOUNT, Movement, Outcome, SHOP, World, submit};
use crate::economy::{
    Business, Economy, FUNDS, Financial, YEN, refund, reversal, rows, terms, transfer,
};
use kanjo_types::crossing::{Currency, Message};
use kanjo_types::money::OnInsufficientFunds;
use kanjo_types::stored::Entry;
use kanjo_types::transaction::{Reserve, Schedule};
use kanjo_types::{Amount, Operation, PendingId, Record, ResultCode, Table, TokenId, WalletId};
use kanjo_zone_sim::fixtures::GOVERNOR;

fn yen(zones: &Economy) -> Currency {
    Currency { home: zones.fz.id(), token: YEN }
}

/// Shares the token, and returns its number on the other ledger and the shop's wallet there.
fn share(World { zones, charter }: &mut World) -> (TokenId, WalletId) {
    zones.fz.open_channel(&zones.bz, YEN, FUNDS);
    let token = zones.bz.join(&zones.fz, YEN, "SHARED", FUNDS);
    zones.bz.carry_from(&zones.fz, yen(zones));
    let shop = zones.bz.wallet(SHOP);
    if charter.allow_list {
        let officer = (zones.fz.user(GOVERNOR), GOVERNOR);
        let approval = zones.bz.sign(&[officer], vec![terms(token, shop, true, 0)]);
        zones.bz.block(&[approval]);
    }
    (token, shop)
}

/// Submits an operation whose payee, `wallet`, is on the other ledger.
fn send(zones: &mut Economy, name: &str, wallet: WalletId, operation: Operation) -> Entry {
    let locate = Operation::Locate { wallet, ledger: zones.client(Financial) };
    zones.fz.run(&[name], vec![locate, operation]).unwrap()
}

/// Leaves the payee to the other ledger.
fn departure(movement: Movement) -> Movement {
    Movement { payee: None, ..movement }.except(&["reversible"], "no")
}

fn sent(world: &World, name: &'static str, wallet: WalletId, operation: Operation) -> Movement {
    departure(ann_to_bob(world, move |zones| {
        let locate = Operation::Locate { wallet, ledger: zones.client(Financial) };
        let outcome = zones.fz.run(&[name], vec![locate, operation]);
        outcome.map_or_else(|it| it.refusal.code(), |entry| entry.result.code()).to_owned()
    }))
}

pub fn payment(world: &mut World) -> Movement {
    let (_, shop) = share(world);
    sent(world, "ann", shop, transfer(YEN, world.zones.fz.wallet("ann"), shop, AMOUNT))
}

pub fn issuance(world: &mut World) -> Movement {
    let (_, to) = share(world);
    let issue = Operation::Issue { token: YEN, to, amount: Amount(AMOUNT) };
    Movement { payer: None, ..sent(world, GOVERNOR, to, issue) }
}

pub fn scheduled(world: &mut World) -> Movement {
    let (_, to) = share(world);
    let schedule = Schedule {
        token: YEN,
        from: world.zones.fz.wallet("ann"),
        to,
        amount: Amount(AMOUNT),
        first_ms: world.zones.fz.time_ms + 1_000,
        every: None,
        times: None,
        on_insufficient_funds: OnInsufficientFunds::Skip,
        reference: String::new(),
    };
    send(&mut world.zones, "ann", to, Operation::Schedule(schedule));
    departure(ann_to_bob(world, |zones| {
        zones.advance(1_000);
        zones.fz.block(&[]);
        let Some(Record::Schedule(it)) = rows(&zones.fz, Table::Schedules).next() else { panic!() };
        it.last_attempt.unwrap().result.code().to_owned()
    }))
}

fn hold_for(world: &World, to: WalletId) -> Operation {
    let Operation::Reserve(local) = hold(world) else { panic!() };
    Operation::Reserve(Reserve { to, ..local })
}

pub fn held(world: &mut World) -> Movement {
    let (_, shop) = share(world);
    sent(world, "ann", shop, hold_for(world, shop))
}

pub fn captured(world: &mut World) -> Movement {
    let (_, shop) = share(world);
    let hold = hold_for(world, shop);
    let pending = PendingId::derive(send(&mut world.zones, "ann", shop, hold).record.id, 1, 0);
    let capture = signed(world, "cat", Operation::Post { pending, amount: None, keep_rest: false });
    departure(Movement { delegate: Some(world.party(Financial, "cat")), ..capture })
}

/// Lets the shop pay a wallet of the financial zone, and leaves that in transit.
fn shop_pays(world: &mut World, payee: &str) {
    let ((token, shop), zones) = (share(world), &mut world.zones);
    send(zones, GOVERNOR, shop, Operation::Issue { token: YEN, to: shop, amount: Amount(AMOUNT) });
    zones.bz.carry_from(&zones.fz, yen(zones));
    let wallet = zones.fz.wallet(payee);
    let locate = Operation::Locate { wallet, ledger: zones.client(Business) };
    let paid = zones.bz.run(&[SHOP], vec![locate, transfer(token, shop, wallet, AMOUNT)]);
    assert_eq!(paid.unwrap().result, ResultCode::Ok);
}

/// Relays to the financial zone, and returns why that refused a credit, if it did.
fn arrive(zones: &mut Economy) -> Outcome {
    zones.fz.carry_from(&zones.bz, yen(zones));
    let refusal = rows(&zones.fz, Table::ChannelPackets).find_map(|record| match record {
        Record::ChannelPacket(packet) => packet.messages.iter().find_map(|message| match message {
            Message::Return { result, .. } => Some(*result),
            _ => None,
        }),
        _ => None,
    });
    refusal.unwrap_or(ResultCode::Ok).code().to_owned()
}

pub fn arrival(world: &mut World) -> Movement {
    shop_pays(world, "bob");
    Movement { payer: None, ..ann_to_bob(world, arrive) }
}

fn paid_to_ann(world: &mut World) -> Entry {
    shop_pays(world, "ann");
    let zones = &mut world.zones;
    zones.fz.carry_from(&zones.bz, yen(zones))
}

pub fn refunded(world: &mut World) -> Movement {
    let payment = paid_to_ann(world);
    departure(signed(world, "ann", refund(&world.zones.fz, &payment, 0, 1)))
}

pub fn reversed(world: &mut World) -> Movement {
    let payment = paid_to_ann(world);
    let reversal = reversal(&world.zones.fz, YEN, &payment);
    departure(ann_to_bob(world, |zones| submit(zones, Financial, &[GOVERNOR], reversal)))
}

/// Ann has paid a wallet that the other ledger does not have.
pub fn returned(world: &mut World) -> Movement {
    share(world);
    let (zones, nobody) = (&mut world.zones, WalletId([9; _]));
    send(zones, "ann", nobody, transfer(YEN, zones.fz.wallet("ann"), nobody, AMOUNT));
    zones.bz.carry_from(&zones.fz, yen(zones));
    to_herself(ann_to_bob(world, |zones| {
        let postings = zones.fz.carry_from(&zones.bz, yen(zones)).postings().unwrap();
        if postings.is_empty() { "not returned" } else { "ok" }.to_owned()
    }))
}
