//! Orders: the bank's rules decide them, and goods move if and only if the money does.

use crate::economy::{
    Business, Economy, FEE, FUNDS, Financial, GOODS, MAKER, PLAIN, TICKET, YEN, action,
    create_token, freeze, leg, mirror_of, reason, reversal, state, terms, transfer, zone,
};
use kanjo_types::ResultCode::*;
use kanjo_types::journal::PostingKind;
use kanjo_types::money::{AdminAction, Direction, FreezeTarget, Leg};
use kanjo_types::quota::Resource;
use kanjo_types::stored::Entry;
use kanjo_types::zone::order::{Payee, ZoneOperation};
use kanjo_types::{Amount, Operation, Policy, TokenId};
use kanjo_zone_sim::Chain;
use kanjo_zone_sim::fixtures::{GOVERNOR, RELAYER, genesis};

/// Returns the goods that the maker sells to Ann.
fn goods(zones: &Economy) -> Vec<Leg> {
    let (from, to) = (zones.bz.wallet(MAKER), zones.mirror_wallet("ann"));
    vec![leg(GOODS, from, to, 3), leg(TICKET, from, to, 1)]
}

/// Returns the balances and reserved funds of everything that a purchase involves.
fn holdings(zones: &Economy) -> Vec<(u128, u128)> {
    let wallets = [zones.mirror_wallet("ann"), zones.mirror_wallet("bob"), zones.bz.wallet(MAKER)];
    let of = |token| wallets.map(|wallet| state(&zones.bz, wallet, token));
    let all = [mirror_of(YEN), GOODS, TICKET].into_iter().flat_map(of);
    all.map(|(balance, extra)| (balance, extra.reserved.0)).collect()
}

fn postings(entry: &Entry) -> Vec<(PostingKind, u128)> {
    entry.postings().unwrap().iter().map(|posting| (posting.kind, posting.amount.0)).collect()
}

#[test]
fn a_purchase_is_reserved_then_settled_then_delivered() {
    use PostingKind::{Fee, Hold, Order, Release};
    let mut zones = Economy::charged();
    let accepted = zones.ok(Business, &["ann", MAKER], zones.purchase(100, goods(&zones)));
    assert_eq!(postings(&accepted), [(Hold, 105), (Hold, 3), (Hold, 1 + FEE)]);
    assert_eq!(postings(&zones.fz.relay_from(&zones.bz)), [(Order, 100), (Fee, FEE)]);
    assert_eq!(zones.balances("bob", YEN), [FUNDS, 100, 0]);
    assert_eq!(
        postings(&zones.bz.relay_from(&zones.fz)),
        [(Order, 100), (Fee, FEE), (Release, 3), (Order, 3), (Order, 1), (Fee, FEE)]
    );
    assert_eq!(zones.balances("ann", YEN), [FUNDS - 1_000, 898, 898]);
    assert_eq!(zones.balances("bob", YEN), [FUNDS, 100, 100]);
    assert_eq!(
        [GOODS, TICKET].map(|it| state(&zones.bz, zones.mirror_wallet("ann"), it).0),
        [3, 1]
    );
    assert!(holdings(&zones).iter().all(|(_, reserved)| *reserved == 0));
    assert_eq!(zones.due_syncs(), None, "an order changes no binding");
}

#[test]
fn money_for_an_ordinary_wallet_leaves_the_zone() {
    let mut zones = Economy::charged();
    for (wallet, code) in [
        (zones.fz.wallet("cat"), Ok),
        (zones.zone_wallet("bob"), ZoneWallet),
        (zones.zone_wallet("ann"), ZoneWallet),
        (zones.bz.wallet(MAKER), UnknownTargetWallet),
    ] {
        let order = zones.order(("ann", Payee::Wallet(wallet)), PLAIN, (400, 0), Vec::new());
        zones.ok(Business, &["ann"], order);
        assert_eq!(zones.settle(), code);
    }
    assert_eq!(zones.balances("cat", PLAIN)[0], FUNDS + 400);
    assert_eq!(zones.balances("ann", PLAIN)[1..], [600, 600]);
    assert_eq!(zones.bz.ledger.circulating(mirror_of(PLAIN)), 600);
}

#[test]
fn the_business_zone_accepts_only_what_it_can_deliver() {
    let mut zones = Economy::charged();
    let on_credit = Policy { credit: true, ..Policy::default() };
    let on_credit = create_token(&mut zones.bz, "DEBT", on_credit, &[MAKER]);
    let (maker, ann) = (zones.bz.wallet(MAKER), zones.mirror_wallet("ann"));
    let (to, amount) = (maker, Amount(FUNDS));
    zones.ok(Business, &[GOVERNOR], Operation::Issue { token: TICKET, to, amount });
    zones.ok(Business, &[GOVERNOR], terms(TICKET, ann, false, 1));
    let between = |payer, payee| (payer, Payee::User(zones.fz.user(payee)));
    let buy = |token, amount| zones.purchase(1, vec![leg(token, maker, ann, amount); 2]);
    let both = ["ann", MAKER].as_slice();
    let cases = [
        (["bob"].as_slice(), zones.purchase(1, Vec::new()), NotWalletOwner),
        (&["ann"], zones.purchase(1, goods(&zones)), NotWalletOwner),
        (&["ann"], zones.purchase(996, Vec::new()), InsufficientFunds),
        (&["ann"], zones.purchase(u128::MAX, Vec::new()), InsufficientFunds),
        (&["ann"], zones.order(between("cat", "bob"), YEN, (1, 0), Vec::new()), NotBound),
        (&["ann"], zones.order(between("ann", "cat"), YEN, (1, 0), Vec::new()), PayeeNotBound),
        (&["ann"], zones.order(between("ann", "bob"), TokenId(4), (1, 0), Vec::new()), NotMirrored),
        (both, buy(GOODS, FUNDS), InsufficientFunds),
        (both, buy(TICKET, 6_001), BalanceLimit),
        (both, buy(on_credit, 1), InvalidGoods),
    ];
    for (signers, operation, code) in cases {
        assert_eq!(zones.code(Business, signers, operation.clone()), code, "{operation:?}");
    }
}

#[test]
fn whatever_the_bank_refuses_comes_back_whole() {
    use Direction::{Incoming, Outgoing};
    type Obstacle = fn(&Economy) -> Operation;
    fn of_wallet(wallet: kanjo_types::WalletId, direction: Direction) -> Operation {
        freeze(YEN, FreezeTarget::Wallet(wallet), direction)
    }
    let cases: [(&str, Obstacle, _); 10] = [
        (GOVERNOR, |it| of_wallet(it.fz.wallet("ann"), Outgoing), WalletUnavailable),
        (GOVERNOR, |it| of_wallet(it.zone_wallet("ann"), Outgoing), WalletUnavailable),
        (GOVERNOR, |it| of_wallet(it.fz.wallet("bob"), Incoming), WalletUnavailable),
        (GOVERNOR, |it| of_wallet(it.zone_wallet("bob"), Incoming), WalletUnavailable),
        (
            GOVERNOR,
            |it| freeze(YEN, FreezeTarget::User(it.fz.user("ann")), Outgoing),
            WalletUnavailable,
        ),
        (GOVERNOR, |it| terms(YEN, it.fz.wallet("ann"), false, 1), PaymentLimit),
        (GOVERNOR, |it| it.allow(YEN, false), ZoneNotAllowed),
        (
            GOVERNOR,
            |it| Operation::SuspendUser { user: it.fz.user("ann"), reason: reason() },
            UserSuspended,
        ),
        ("ann", |it| it.rotation("ann"), KeysChanged),
        ("ann", |it| it.recall("ann", YEN, Some(749)), InsufficientFunds),
    ];
    for (name, obstacle, code) in cases {
        let mut zones = Economy::charged();
        let before = holdings(&zones);
        zones.ok(Business, &["ann", MAKER], zones.purchase(250, goods(&zones)));
        zones.ok(Financial, &[name], obstacle(&zones));
        assert_eq!((zones.settle(), holdings(&zones)), (code, before));
        assert_eq!(state(&zones.bz, zones.bz.wallet(MAKER), TICKET).1.paid_today, Amount::ZERO);
    }
}

#[test]
fn orders_share_the_home_wallets_daily_limit_and_respect_the_maximum_fee() {
    let mut zones = Economy::charged();
    let home = zones.fz.wallet("ann");
    zones.ok(Financial, &[GOVERNOR], terms(YEN, home, false, 1));
    zones.ok(Financial, &["ann"], transfer(YEN, home, zones.fz.wallet("cat"), 150));
    for (amount, max_fee, code) in
        [(100, FEE - 1, FeeTooHigh), (151, FEE, DayLimit), (150, FEE, Ok)]
    {
        let bob = Payee::User(zones.fz.user("bob"));
        zones.ok(Business, &["ann"], zones.order(("ann", bob), YEN, (amount, max_fee), Vec::new()));
        assert_eq!(zones.settle(), code);
    }
    let more = transfer(YEN, home, zones.fz.wallet("cat"), 1);
    assert_eq!(zones.code(Financial, &["ann"], more), DayLimit);
}

#[test]
fn the_home_wallets_approval_and_class_govern_the_payee_and_its_credit_no_order() {
    let mut zones = Economy::charged();
    let limited =
        kanjo_types::policy::ClassLimits { max_balance: Some(Amount(60)), ..Default::default() };
    let classes = vec![Default::default(), limited];
    let policy = Policy { allow_list: true, credit: true, classes, ..Policy::default() };
    let token = create_token(&mut zones.fz, "LISTED", policy, &[]);
    let (wallet, credit, floor) = (zones.fz.wallet("ann"), Amount(500), Amount::ZERO);
    let on_credit =
        AdminAction::SetTerms { token, wallet, approved: false, class: 0, credit, floor };
    zones.ok(Financial, &[GOVERNOR], action(on_credit));
    zones.ok(Financial, &[GOVERNOR], zones.allow(token, true));
    zones.ok(Business, &[GOVERNOR], zones.mirror_token(token, "LISTED", 0, 9));
    for name in ["ann", "bob"] {
        zones.ok(Financial, &[name], zones.bind(name, token));
    }
    zones.ok(Financial, &["ann"], zones.charge("ann", token, 100));
    zones.sync();
    let pay = |zones: &mut Economy, amount| {
        let order = ZoneOperation::Order {
            token: zones.bz.ledger.token_by_symbol("LISTED").unwrap(),
            payer: zones.fz.user("ann"),
            payee: Payee::User(zones.fz.user("bob")),
            amount: Amount(amount),
            max_fee: Amount::ZERO,
            reference: String::new(),
            goods: Vec::new(),
        };
        zones.ok(Business, &["ann"], zone(order));
        zones.settle()
    };
    assert_eq!(pay(&mut zones, 10), NotApproved);
    zones.ok(Financial, &[GOVERNOR], terms(token, zones.fz.wallet("bob"), true, 1));
    assert_eq!([61, 50].map(|amount| pay(&mut zones, amount)), [BalanceLimit, Ok]);
    zones.ok(Financial, &["ann"], zones.recall("ann", token, None));
    assert_eq!(pay(&mut zones, 1), InsufficientFunds);
}

#[test]
fn nothing_that_happens_after_acceptance_stops_a_delivery() {
    let mut zones = Economy::charged();
    let (maker, buyer, bank) =
        (zones.bz.wallet(MAKER), zones.bz.wallet(RELAYER), zones.bz.wallet(GOVERNOR));
    let supplied =
        zones.ok(Business, &[MAKER], transfer(TICKET, maker, zones.mirror_wallet("ann"), 50));
    let legs = vec![leg(TICKET, zones.mirror_wallet("ann"), buyer, 40)];
    zones.ok(Business, &["ann"], zones.purchase(100, legs));
    let user = zones.user(Business, "ann");
    for (name, operation) in [
        (GOVERNOR, reversal(&zones.bz, TICKET, &supplied)),
        (GOVERNOR, freeze(TICKET, FreezeTarget::Token, Direction::Both)),
        (RELAYER, Operation::CloseWallet { wallet: buyer }),
        (GOVERNOR, Operation::CloseWallet { wallet: bank }),
        ("bob", Operation::CloseWallet { wallet: zones.mirror_wallet("bob") }),
        (GOVERNOR, Operation::SuspendUser { user, reason: reason() }),
        (
            GOVERNOR,
            Operation::SetQuota { user, resource: Resource::PendingPayments, limit: Some(0) },
        ),
    ] {
        zones.ok(Business, &[name], operation);
    }
    zones.fz.relay_from(&zones.bz);
    zones.advance(86_400_000);
    assert_eq!(zones.finish(), Ok);
    assert_eq!([buyer, bank].map(|wallet| state(&zones.bz, wallet, TICKET).0), [40, FEE]);
    assert_eq!(zones.balances("bob", YEN)[2], 100);
    assert!(
        ![buyer, bank, zones.mirror_wallet("bob")].iter().any(|it| zones.bz.ledger.is_closed(*it))
    );
}

#[test]
fn what_a_recall_takes_from_under_an_order_waits_as_a_shortfall() {
    let shortfall =
        |zones: &Economy, name| zones.mirror(zones.fz.user(name), YEN).unwrap().shortfall.0;
    let only_syncs = |zones: &mut Economy| {
        zones.ok(Financial, &[RELAYER], zones.due_syncs().unwrap());
        let evidence = zones.fz.evidence_for(&zones.bz, &[kanjo_types::Table::ZonePackets]);
        assert_eq!(zones.bz.submit(&zones.fz, &evidence).unwrap().result, Ok);
    };
    // The payer recalls before the order arrives.
    let mut zones = Economy::charged();
    zones.ok(Business, &["ann"], zones.purchase(600, Vec::new()));
    zones.ok(Financial, &["ann"], zones.recall("ann", YEN, None));
    only_syncs(&mut zones);
    assert_eq!((zones.balances("ann", YEN), shortfall(&zones, "ann")), ([FUNDS, 0, 0], 605));
    assert_eq!(zones.settle(), InsufficientFunds);
    assert_eq!((zones.balances("ann", YEN), shortfall(&zones, "ann")), ([FUNDS, 0, 0], 0));

    // The payee recalls what was settled before it is delivered.
    let mut zones = Economy::charged();
    zones.ok(Business, &["ann"], zones.purchase(600, Vec::new()));
    zones.fz.relay_from(&zones.bz);
    zones.ok(Financial, &["bob"], zones.recall("bob", YEN, Some(550)));
    only_syncs(&mut zones);
    assert_eq!(shortfall(&zones, "bob"), 550);
    assert_eq!(zones.finish(), Ok);
    assert_eq!((zones.balances("bob", YEN), shortfall(&zones, "bob")), ([FUNDS + 550, 50, 50], 0));
    assert_eq!(zones.bz.ledger.circulating(mirror_of(YEN)), 448);
}

#[test]
fn a_zone_cannot_spend_what_was_charged_into_another() {
    let mut zones = Economy::charged();
    let mut other = Chain::new(genesis("energy", 1, "POWER", &[]));
    zones.fz.register(&other, None);
    other.register(&zones.fz, None);
    std::mem::swap(&mut zones.bz, &mut other);
    for (token, symbol) in [(TokenId(9), "UNUSED"), (YEN, "YEN")] {
        zones.ok(Business, &[GOVERNOR], zones.mirror_token(token, symbol, 0, 9));
    }
    zones.ok(Financial, &[GOVERNOR], zones.allow(YEN, true));
    zones.ok(Financial, &["ann"], zones.bind("ann", YEN));
    zones.ok(Financial, &["ann"], zones.charge("ann", YEN, 100));
    zones.sync();
    zones.ok(Financial, &["ann"], zones.recall("ann", YEN, None));
    let cat = Payee::Wallet(zones.fz.wallet("cat"));
    zones.ok(Business, &["ann"], zones.order(("ann", cat), YEN, (50, FEE), Vec::new()));
    assert_eq!(zones.settle(), InsufficientFunds);
    // A change of keys is due in both zones.
    zones.ok(Financial, &["ann"], zones.rotation("ann"));
    std::mem::swap(&mut zones.bz, &mut other);
    assert!(zones.due_syncs().is_some());
    assert_eq!(zones.balances("ann", YEN)[1..], [1_000, 1_000]);
}
