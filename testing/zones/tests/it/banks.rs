//! Orders between two banks, and unbinding.

use crate::economy::{
    Business, Economy, FEE, FUNDS, Financial, PLAIN, YEN, create_token, partial_reversal, refund,
    set_bank, state, transfer,
};
use kanjo_types::ResultCode::{self, *};
use kanjo_types::interbank::SettlementMode;
use kanjo_types::zone::order::Payee;
use kanjo_types::{Operation, Policy, TokenId};
use kanjo_zone_sim::fixtures::{GOVERNOR, RELAYER};

/// Returns charged zones whose two tokens' banks net, each with a limit of 500. Cat has bound only
/// [`PLAIN`].
pub fn two_banks() -> Economy {
    let mut zones = Economy::charged();
    let reserve = create_token(&mut zones.fz, "RESERVE", Policy::default(), &[GOVERNOR, RELAYER]);
    zones.agree([(YEN, GOVERNOR), (PLAIN, RELAYER)], (reserve, SettlementMode::Netting), 500);
    zones.ok(Financial, &["cat"], zones.bind("cat", PLAIN));
    zones.sync();
    zones
}

fn order(zones: &Economy, payee: &str, token: TokenId, amount: u128) -> Operation {
    zones.order(("ann", Payee::User(zones.fz.user(payee))), token, (amount, FEE), Vec::new())
}

#[track_caller]
fn pay(zones: &mut Economy, order: Operation) -> ResultCode {
    zones.ok(Business, &["ann"], order);
    let result = zones.settle();
    zones.sync();
    result
}

#[test]
fn an_order_pays_a_customer_of_another_bank_within_the_limit() {
    let mut zones = two_banks();
    for (amount, code) in [(300, Ok), (201, InterbankLimit), (200, Ok)] {
        let order = order(&zones, "cat", YEN, amount);
        assert_eq!(pay(&mut zones, order), code);
    }
    assert_eq!(zones.balances("ann", YEN)[1..], [500 - 2 * FEE; 2]);
    assert_eq!(zones.balances("cat", PLAIN)[1..], [500; 2]);
    assert_eq!(zones.agreement(YEN, PLAIN).unsettled().loss(), 500);
    let unbound = order(&zones, "dan", YEN, 1);
    assert_eq!(zones.code(Business, &["ann"], unbound), PayeeNotBound);
}

#[test]
fn one_order_of_a_batch_is_refunded_and_reversed_across_banks() {
    let mut zones = two_banks();
    zones.ok(Financial, &["bob"], zones.unbind("bob", PLAIN));
    zones.sync();
    for amount in [100, 200] {
        zones.ok(Business, &["ann"], order(&zones, "bob", PLAIN, amount));
    }
    // Each order has two legs, and the one in the payee's token is first.
    let batch = zones.fz.relay_from(&zones.bz);
    zones.ok(Financial, &["bob"], refund(&zones.fz, &batch, 2, 50));
    for (amount, code) in [(151, ReversalExceedsPayment), (150, Ok)] {
        let reversal = partial_reversal(&zones.fz, &batch, 2, amount);
        assert_eq!(zones.code(Financial, &[GOVERNOR], reversal), code);
    }
    zones.ok(Financial, &["bob"], refund(&zones.fz, &batch, 0, 1));
    // The syncs overtake the delivery.
    zones.sync();
    assert_eq!(zones.balances("ann", PLAIN)[1..], [901; 2]);
    assert_eq!(zones.balances("bob", YEN)[1..], [99; 2]);
    assert_eq!(zones.agreement(YEN, PLAIN).unsettled().gain(), 99);
}

#[test]
fn no_transfer_between_banks_takes_a_zone_wallet() {
    let mut zones = two_banks();
    let (home, bound) = (zones.fz.wallet("ann"), zones.zone_wallet("ann"));
    zones.ok(Financial, &["ann", GOVERNOR], set_bank(home, PLAIN));
    for operation in
        [transfer(YEN, home, bound, 1), transfer(YEN, bound, home, 1), set_bank(bound, PLAIN)]
    {
        assert_eq!(zones.code(Financial, &["ann"], operation), ZoneWallet);
    }
}

#[test]
fn an_order_to_a_wallet_outside_the_zone_arrives_at_the_bank_of_that_wallet() {
    let mut zones = two_banks();
    let wallet = zones.fz.wallet("dan");
    zones.ok(Financial, &["dan", GOVERNOR], set_bank(wallet, PLAIN));
    let order = zones.order(("ann", Payee::Wallet(wallet)), YEN, (70, FEE), Vec::new());
    assert_eq!(pay(&mut zones, order), Ok);
    assert_eq!([YEN, PLAIN].map(|it| state(&zones.fz, wallet, it).0), [FUNDS, FUNDS + 70]);
    assert_eq!(zones.agreement(YEN, PLAIN).unsettled().loss(), 70);
}

#[test]
fn unbinding_stops_orders_in_flight_and_later_ones_but_no_refund() {
    let mut zones = Economy::charged();
    zones.ok(Business, &["ann"], order(&zones, "bob", PLAIN, 100));
    let paid = zones.fz.relay_from(&zones.bz);
    zones.finish();
    zones.ok(Business, &["ann"], order(&zones, "bob", PLAIN, 7));
    zones.ok(Financial, &["ann"], zones.unbind("ann", PLAIN));
    zones.ok(Financial, &["bob"], refund(&zones.fz, &paid, 0, 30));
    assert_eq!(zones.settle(), NotBound);
    zones.sync();
    assert_eq!(zones.balances("ann", PLAIN), [FUNDS - 100, 30, 30]);
    assert_eq!(zones.code(Business, &["ann"], order(&zones, "bob", PLAIN, 1)), NotBound);
    assert_eq!(zones.code(Financial, &["ann"], zones.charge("ann", PLAIN, 1)), NotBound);
    zones.ok(Financial, &["ann"], zones.recall("ann", PLAIN, Some(10)));

    zones.ok(Financial, &["ann"], zones.bind("ann", PLAIN));
    zones.sync();
    let rest = order(&zones, "bob", PLAIN, 18);
    assert_eq!(pay(&mut zones, rest), Ok);
    assert_eq!(zones.balances("ann", PLAIN), [FUNDS - 90, 2, 2]);
}
