//! The paths between two banks. The probes restrict Ann and Bob in [`YEN`], so each movement is
//! made twice: with that as the payer's token, and as the payee's. A bank's rules must stop its own
//! customer, and no other.

use super::paths::{Path, ann_to_bob, between_zone_wallets, bind, hold, order_of_bob, signed};
use super::{AMOUNT, Movement, World};
use crate::economy::{
    Business, FEE, FUNDS, Financial, PLAIN, YEN, create_token, partial_reversal, refund, set_bank,
};
use kanjo_types::interbank::SettlementMode;
use kanjo_types::stored::Entry;
use kanjo_types::transaction::Reserve;
use kanjo_types::zone::order::Payee;
use kanjo_types::{Amount, Operation, Policy, TokenId};
use kanjo_zone_sim::fixtures::{GOVERNOR, RELAYER};

/// The leg of a movement from Ann to Bob that is in [`YEN`].
#[derive(Clone, Copy, PartialEq)]
pub enum Leg {
    Debit,
    Credit,
}

/// Returns the paths of both legs.
macro_rules! legs {
    ($path:path) => {
        vec![(|it| $path(it, banks::Leg::Debit)) as Path, |it| $path(it, banks::Leg::Credit)]
    };
}
pub(super) use legs;

impl Leg {
    /// Has the banks of [`YEN`] and `other` agree, and returns the tokens of Ann and Bob.
    fn agree(self, world: &mut World, other: TokenId) -> (TokenId, TokenId) {
        let reserve = create_token(&mut world.zones.fz, "RESERVE", Policy::default(), &[]);
        let settlement = (reserve, SettlementMode::Netting);
        world.zones.agree([(YEN, GOVERNOR), (other, RELAYER)], settlement, 10 * AMOUNT);
        if self == Self::Debit { (YEN, other) } else { (other, YEN) }
    }

    fn of(self, movement: Movement) -> Movement {
        let others: &[_] = match self {
            Self::Debit => &["payee frozen", "allow list", "balance limit"],
            Self::Credit => {
                &["payer frozen", "open claims", "payment limits", "fee", "floor and credit"]
            }
        };
        // Only the payee's bank can reverse the payment.
        let irreversible: &[_] = if matches!(self, Self::Debit) { &["reversible"] } else { &[] };
        // The probe of a bank sets terms for YEN, which must then be the payer's token.
        let unprobed: &[_] = if matches!(self, Self::Credit) { &["payee's bank"] } else { &[] };
        movement.except(others, "exempt").except(irreversible, "no").except(unprobed, "–")
    }
}

/// Gives a user [`AMOUNT`] of a token, unless that is [`YEN`], which everyone has.
fn fund(world: &mut World, name: &str, token: TokenId) {
    if token != YEN {
        let to = world.zones.fz.wallet(name);
        world.govern(Financial, vec![Operation::Issue { token, to, amount: Amount(AMOUNT) }]);
    }
}

fn payment(world: &mut World, payer: &str, token: TokenId, payee: (&str, TokenId)) -> Operation {
    fund(world, payer, token);
    let [from, to] = [payer, payee.0].map(|name| world.zones.fz.wallet(name));
    world.zones.ok(Financial, &[payee.0, GOVERNOR], set_bank(to, payee.1));
    crate::economy::transfer(token, from, to, AMOUNT)
}

/// Makes a movement in [`YEN`] with Bob at another bank.
pub fn across(world: &mut World, path: Path) -> Movement {
    let (_, bank) = Leg::Debit.agree(world, PLAIN);
    world.zones.ok(Financial, &["bob", GOVERNOR], set_bank(world.zones.fz.wallet("bob"), bank));
    Leg::Debit.of(path(world))
}

/// A hold at another bank for Bob, whose own bank checks him although it gets no money yet.
pub fn held_for_yen(world: &mut World) -> Movement {
    let (token, bank) = Leg::Credit.agree(world, PLAIN);
    world.zones.ok(Financial, &["bob", GOVERNOR], set_bank(world.zones.fz.wallet("bob"), bank));
    fund(world, "ann", token);
    let Operation::Reserve(in_yen) = hold(world) else { panic!("no hold") };
    let movement = signed(world, "ann", Operation::Reserve(Reserve { token, ..in_yen }));
    // The hold has no posting in YEN, which a reversal could name.
    Leg::Credit.of(movement).except(&["reversible"], "no")
}

pub fn transfer(world: &mut World, leg: Leg) -> Movement {
    let (ann, bob) = leg.agree(world, PLAIN);
    let transfer = payment(world, "ann", ann, ("bob", bob));
    leg.of(signed(world, "ann", transfer))
}

/// Lets Bob pay Ann, with a second bank that can reverse payments.
fn paid_to_ann(world: &mut World, leg: Leg) -> Entry {
    let policy = Policy { reversal: world.charter.reversal, ..Policy::default() };
    let other = create_token(&mut world.zones.fz, "OTHER", policy, &[]);
    let (ann, bob) = leg.agree(world, other);
    let transfer = payment(world, "bob", bob, ("ann", ann));
    let paid = world.zones.ok(Financial, &["bob"], transfer);
    // The probes pay Ann in YEN.
    world.zones.ok(Financial, &["ann", GOVERNOR], set_bank(world.zones.fz.wallet("ann"), YEN));
    paid
}

pub fn refunded(world: &mut World, leg: Leg) -> Movement {
    let paid = paid_to_ann(world, leg);
    leg.of(signed(world, "ann", refund(&world.zones.fz, &paid, 0, 1)))
}

pub fn reversed(world: &mut World, leg: Leg) -> Movement {
    let paid = paid_to_ann(world, leg);
    leg.of(signed(world, GOVERNOR, partial_reversal(&world.zones.fz, &paid, 0, 1)))
}

/// Binds Ann and Bob, each in the token of its own bank, and returns those tokens.
fn bind_both(world: &mut World, leg: Leg) -> (TokenId, TokenId) {
    bind(world);
    let zones = &mut world.zones;
    zones.ok(Financial, &[GOVERNOR], zones.allow(PLAIN, true));
    zones.ok(Business, &[GOVERNOR], zones.mirror_token(PLAIN, "PLAIN", 0, 100));
    let name = if leg == Leg::Debit { "bob" } else { "ann" };
    if leg == Leg::Debit {
        // Otherwise a freeze by his own bank would stop what he asks for in another's token.
        zones.ok(Financial, &[name, GOVERNOR], set_bank(zones.fz.wallet(name), PLAIN));
    }
    zones.ok(Financial, &[name], zones.bind(name, PLAIN));
    zones.ok(Financial, &[name], zones.unbind(name, YEN));
    leg.agree(world, PLAIN)
}

/// Binds Ann in [`YEN`] again once she is no payee, because the probes charge her zone wallet.
fn rebind_ann(world: &mut World, leg: Leg) {
    if leg == Leg::Credit {
        world.zones.ok(Financial, &["ann"], world.zones.bind("ann", YEN));
    }
}

pub fn order(world: &mut World, leg: Leg) -> Movement {
    let (ann, _) = bind_both(world, leg);
    rebind_ann(world, leg);
    fund(world, "ann", ann);
    let zones = &mut world.zones;
    zones.ok(Financial, &["ann"], zones.charge("ann", ann, AMOUNT));
    zones.sync();
    let max_fee = if ann == YEN { FEE } else { 0 };
    let payee = Payee::User(zones.fz.user("bob"));
    let order = zones.order(("ann", payee), ann, (AMOUNT, max_fee), Vec::new());
    zones.ok(Business, &["ann"], order);
    let settlement = ann_to_bob(world, |zones| zones.settle().code().to_owned());
    leg.of(between_zone_wallets(world, settlement))
}

fn ordered_to_ann(world: &mut World, leg: Leg) -> Entry {
    let (_, bob) = bind_both(world, leg);
    fund(world, "bob", bob);
    let paid = order_of_bob(world, bob, Payee::User(world.zones.fz.user("ann")));
    rebind_ann(world, leg);
    paid
}

pub fn refunded_order(world: &mut World, leg: Leg) -> Movement {
    let paid = ordered_to_ann(world, leg);
    let refund = signed(world, "ann", refund(&world.zones.fz, &paid, 0, 1));
    leg.of(between_zone_wallets(world, refund))
}

/// Only [`YEN`] has reversals and mirrors, so this has no other leg.
pub fn reversed_order(world: &mut World) -> Movement {
    let paid = ordered_to_ann(world, Leg::Debit);
    let reversal = signed(world, GOVERNOR, partial_reversal(&world.zones.fz, &paid, 0, 1));
    // The money goes to a zone wallet, so its closed home wallet stays closed.
    Leg::Debit.of(between_zone_wallets(world, reversal)).except(&["payee closed"], "exempt")
}

/// The step in which the banks settle.
#[derive(Clone, Copy, PartialEq)]
enum Step {
    /// A payment from Ann's customer to Bob's.
    Payment,
    /// The round after that payment.
    Round,
    /// That round, when Ann has nothing but her prefunding.
    Draw,
}

/// Makes Ann and Bob the banks, which settle in a token that has the world's rules but no
/// reversals.
fn settlement(world: &mut World, mode: SettlementMode, step: Step) -> Movement {
    let charter = Policy { reversal: None, seizable: step != Step::Draw, ..world.charter.clone() };
    let token = world.create_token(Financial, "RESERVE", charter);
    let other = create_token(&mut world.zones.fz, "OTHER", Policy::default(), &[]);
    // Otherwise their wallets could not be closed.
    for name in ["ann", "bob"] {
        let [from, to] = [name, RELAYER].map(|it| world.zones.fz.wallet(it));
        world.zones.ok(Financial, &[name], crate::economy::transfer(YEN, from, to, FUNDS));
    }
    let agreed = world.zones.try_agree([(PLAIN, "ann"), (other, "bob")], (token, mode), AMOUNT);
    let payment = payment(world, "dan", PLAIN, ("cat", other));
    let movement = if !agreed.is_ok() {
        ann_to_bob(world, move |_| agreed.code().to_owned())
    } else if step == Step::Payment {
        signed(world, "dan", payment)
    } else {
        if step == Step::Draw {
            let prefund =
                Operation::PrefundInterbank { token: PLAIN, other, amount: Amount(AMOUNT) };
            world.zones.ok(Financial, &["ann"], prefund);
            for (name, rest) in [("ann", FUNDS - AMOUNT), ("bob", FUNDS)] {
                let [from, to] = [name, RELAYER].map(|it| world.zones.fz.wallet(it));
                world.zones.ok(Financial, &[name], crate::economy::transfer(token, from, to, rest));
            }
        }
        world.zones.ok(Financial, &["dan"], payment);
        signed(world, "bob", Operation::NetInterbank { token: other, settlement_token: token })
    };
    Movement { token, is_netted: mode == SettlementMode::Netting, ..movement }
}

pub fn immediate_settlement(world: &mut World) -> Movement {
    settlement(world, SettlementMode::Immediate, Step::Payment)
}

pub fn netting_round(world: &mut World) -> Movement {
    settlement(world, SettlementMode::Netting, Step::Round)
}

pub fn draw(world: &mut World) -> Movement {
    settlement(world, SettlementMode::Netting, Step::Draw)
}

/// A payment that only creates a debt. It needs no funds, but the other rules bind both banks.
pub fn netted_payment(world: &mut World) -> Movement {
    settlement(world, SettlementMode::Netting, Step::Payment).except(&["floor and credit"], "–")
}

pub fn prefunding(world: &mut World) -> Movement {
    let charter = Policy { reversal: None, seizable: false, ..world.charter.clone() };
    let token = world.create_token(Financial, "RESERVE", charter);
    let other = create_token(&mut world.zones.fz, "OTHER", Policy::default(), &[]);
    world.zones.agree([(PLAIN, "ann"), (other, "bob")], (token, SettlementMode::Netting), 0);
    let operation = Operation::PrefundInterbank { token: PLAIN, other, amount: Amount(AMOUNT) };
    Movement { token, is_netted: true, payee: None, ..signed(world, "ann", operation) }
}
