//! For each row of the table, the ways to make its movement. Ann pays Bob, and Cat is her agent or
//! spender.

use super::{
    AMOUNT, Movement, Outcome, Party, SHOP, World, banks, bridge, ledgers, netting, submit,
};
use crate::contracts::orderFromCall;
use crate::economy::{
    Business, Economy, FEE, FUNDS, Financial, MAKER, Side, TICKET, YEN, action, import, interest,
    leg, mirror_of, open_books, partial_reversal, proposal, refund, reversal, rows, transfer,
};
use alloy_primitives::U256;
use alloy_sol_types::SolCall;
use kanjo_evm_abi::IKanjoToken;
use kanjo_evm_abi::{revert_reason, to_alloy};
use kanjo_types::contract::ContractOperation;
use kanjo_types::journal::Side::{Credit, Debit};
use kanjo_types::money::{AdminAction, OnInsufficientFunds, Role};
use kanjo_types::split::{Portion, SplitPart};
use kanjo_types::stored::Entry;
use kanjo_types::transaction::{PayRequest, RequestPayment, Reserve, Schedule, Split};
use kanjo_types::zone::order::Payee;
use kanjo_types::{
    ActionId, Address, Amount, BundleId, Operation, PaymentRequestId, PendingId, Policy, Record,
    ResultCode, ScheduleId, Table, TokenId,
};
use kanjo_zone_sim::fixtures::{GOVERNOR, RELAYER};

/// Does everything but the last step of a movement.
pub type Path = fn(&mut World) -> Movement;

const HOUR_MS: u64 = 3_600_000;
const MONEY: Amount = Amount(AMOUNT);

/// Returns these paths, and then each of them with a payee at another bank.
macro_rules! also_across {
    ($($path:expr),+) => {
        vec![$((|it| ($path as Path)(it)) as Path,)+ $(|it| banks::across(it, $path),)+]
    };
}

/// Returns the paths of a row.
pub fn of(movement: &str) -> Vec<Path> {
    match movement {
        "Transfer" => [
            also_across!(payment, split),
            vec![paid_request, |it| banks::across(it, |it| request_in(it, crate::economy::PLAIN))],
            banks::legs!(banks::transfer),
            vec![ledgers::payment],
        ]
        .concat(),
        "Payment of a bundle" => also_across!(bundle),
        "Scheduled payment" => [also_across!(scheduled), vec![queued, ledgers::scheduled]].concat(),
        "Payment by a contract" => also_across!(facade_payment, allowance),
        "Refund" => {
            [vec![refunded as Path, ledgers::refunded], banks::legs!(banks::refunded)].concat()
        }
        "Refund of an order" => {
            [vec![refunded_order as Path, refunded_outside], banks::legs!(banks::refunded_order)]
                .concat()
        }
        "Booking" => vec![booking, paid_interest, charged_interest],
        "Interest on a debt" => vec![interest_on_debt],
        "Hold" => {
            let placed = also_across!(|world| signed(world, "ann", hold(world)), increase);
            [placed, vec![banks::held_for_yen, ledgers::held]].concat()
        }
        "Increase of a hold within its tolerance" => {
            also_across!(|world| excess(world, &["cat"]), |world| excess(world, &["cat", "ann"]))
        }
        "Capture of a hold" => {
            let here = also_across!(|world| capture(world, None), |world| capture(world, Some(1)));
            [here, vec![ledgers::captured]].concat()
        }
        "Release of a hold" => vec![release, decrease, expiry],
        "Issuance" => vec![issuance, ledgers::issuance],
        "Redemption" => vec![redemption],
        "Redemption that completes an approved proposal" => vec![approved_redemption],
        "Imported entry" => vec![imported_credit, imported_debit, imported_both],
        "Settlement between two banks" => {
            vec![banks::immediate_settlement, banks::netting_round, banks::netted_payment]
        }
        "Prefunding of a bank's debt to another" => vec![banks::prefunding],
        "Settlement from prefunding" => vec![banks::draw],
        "Reversal" => [
            vec![reversed as Path, partly_reversed, banks::reversed_order, ledgers::reversed],
            banks::legs!(banks::reversed),
        ]
        .concat(),
        "Seizure" => vec![seizure],
        "Payment into a netting" => vec![netting::deposit],
        "Settlement of a netting" => vec![netting::settlement],
        "Payment out of a netting" => vec![netting::withdrawal],
        "Closing of an account in a wound-down netting" => vec![netting::closure],
        "Transfer into a bridge's escrow" => vec![bridge::outbound],
        "Transfer that arrives over a bridge" => vec![bridge::inbound],
        "Return of a refused outbound transfer" => vec![bridge::returned],
        "Redemption of a guest token that has left" => vec![bridge::guest_redemption],
        "Charge of a zone wallet" => vec![charge],
        "Recall from a zone wallet" => vec![recall],
        "Settlement of an order in the financial zone" => [
            vec![settlement as Path, spender_settlement, settlement_outside],
            banks::legs!(banks::order),
        ]
        .concat(),
        "Hold of an order's goods in a business zone" => vec![goods_hold],
        "Delivery of an order's goods" => vec![goods_delivery],
        "Hold of an order's mirror money" => vec![mirror_hold, spender_mirror_hold],
        "Mirror money that follows a sync or a settled order" => vec![mirror_update],
        "Arrival from another ledger" => vec![ledgers::arrival],
        "Return from another ledger" => vec![ledgers::returned],
        _ => panic!("the movement \"{movement}\" has no path"),
    }
}

/// Returns a movement from Ann to Bob in the financial zone.
pub fn ann_to_bob(
    world: &World,
    finish: impl FnOnce(&mut Economy) -> Outcome + 'static,
) -> Movement {
    let [payer, payee] = ["ann", "bob"].map(|name| Some(world.party(Financial, name)));
    let (delegate, finish) = (None, Box::new(finish));
    let (side, token, is_netted, is_increase, exceptions) =
        (Financial, YEN, false, false, Vec::new());
    Movement { side, token, payer, payee, delegate, is_netted, is_increase, exceptions, finish }
}

/// Like [`ann_to_bob`], for a last step that is one operation.
pub fn signed(world: &World, name: &'static str, operation: Operation) -> Movement {
    ann_to_bob(world, move |zones| submit(zones, Financial, &[name], operation))
}

/// Makes Ann the payee too.
pub fn to_herself(movement: Movement) -> Movement {
    Movement { payee: movement.payer, ..movement }
}

fn wallets(world: &World) -> (kanjo_types::WalletId, kanjo_types::WalletId) {
    (world.zones.fz.wallet("ann"), world.zones.fz.wallet("bob"))
}

fn payment(world: &mut World) -> Movement {
    let (from, to) = wallets(world);
    signed(world, "ann", transfer(YEN, from, to, AMOUNT))
}

fn split(world: &mut World) -> Movement {
    let ((from, to), reference) = (wallets(world), String::new());
    let parts = vec![SplitPart { to, portion: Portion::Remainder }];
    signed(
        world,
        "ann",
        Operation::Split(Split { token: YEN, from, amount: Some(MONEY), parts, reference }),
    )
}

fn paid_request(world: &mut World) -> Movement {
    request_in(world, YEN)
}

/// Lets Bob ask for `token`, and Ann pay that in [`YEN`].
fn request_in(world: &mut World, token: TokenId) -> Movement {
    let ((from, to), amount) = (wallets(world), MONEY);
    let (expires_ms, reference) = (world.zones.fz.time_ms + HOUR_MS, String::new());
    let request =
        Operation::RequestPayment(RequestPayment { token, to, amount, expires_ms, reference });
    let created = world.zones.ok(Financial, &["bob"], request).record.id;
    let request = PaymentRequestId::derive(created, 0, 0);
    let payment = Operation::PayRequest(PayRequest { request, token: YEN, from, to, amount });
    // Bob has signed for the token.
    signed(world, "ann", payment).except(&["payee's bank"], "exempt")
}

fn bundle(world: &mut World) -> Movement {
    let (from, to) = wallets(world);
    let proposal = Operation::ProposeBundle {
        parties: vec![world.zones.fz.user("bob")],
        conditions: Vec::new(),
        legs: vec![leg(YEN, from, to, AMOUNT)],
        expires_ms: world.zones.fz.time_ms + HOUR_MS,
    };
    let proposed = world.zones.ok(Financial, &["ann"], proposal).record.id;
    signed(world, "bob", Operation::AgreeBundle { bundle: BundleId::derive(proposed, 0, 0) })
}

/// Schedules a payment that is due in a second.
fn schedule(
    world: &mut World,
    (payer, payee): (&str, &str),
    token: TokenId,
    amount: u128,
    on_insufficient_funds: OnInsufficientFunds,
) -> ScheduleId {
    let chain = &world.zones.fz;
    let operation = Operation::Schedule(Schedule {
        token,
        from: chain.wallet(payer),
        to: chain.wallet(payee),
        amount: Amount(amount),
        first_ms: chain.time_ms + 1_000,
        every: None,
        times: None,
        on_insufficient_funds,
        reference: String::new(),
    });
    ScheduleId::derive(world.zones.ok(Financial, &[payer], operation).record.id, 0, 0)
}

fn pass(zones: &mut Economy, ms: u64) {
    zones.advance(ms);
    zones.fz.block(&[]);
}

fn scheduled(world: &mut World) -> Movement {
    schedule(world, ("ann", "bob"), YEN, AMOUNT, OnInsufficientFunds::Skip);
    ann_to_bob(world, |zones| {
        pass(zones, 1_000);
        let Some(Record::Schedule(it)) = rows(&zones.fz, Table::Schedules).next() else { panic!() };
        it.last_attempt.unwrap().result.code().to_owned()
    })
}

/// Ann and Bob owe each other more than they have, so only netting pays them.
fn queued(world: &mut World) -> Movement {
    let charter = Policy { reversal: None, ..world.charter.clone() };
    let token = world.create_token(Financial, "QUEUED", charter);
    let wait = OnInsufficientFunds::Wait { priority: 0 };
    let mut schedules = [(("ann", "bob"), 50_000 + AMOUNT), (("bob", "ann"), 50_000)]
        .map(|(parties, amount)| schedule(world, parties, token, amount, wait));
    schedules.sort_unstable();
    pass(&mut world.zones, 1_000);
    let netting = Operation::NetPayments { token, schedules: schedules.to_vec() };
    Movement { token, is_netted: true, ..signed(world, RELAYER, netting) }
}

/// Calls a token's facade. The outcome of a call that reverts is its reason.
fn call(zones: &mut Economy, side: Side, party: Party, token: TokenId, input: Vec<u8>) -> Outcome {
    let (from, to) = (party.wallet, Address::of_token(token));
    match zones.run(side, &[party.name], ContractOperation::Call { from, to, input }.into()) {
        Ok(entry) if entry.result == ResultCode::Reverted => {
            revert_reason(&entry.evm_receipt().unwrap().calls[0].output).unwrap_or_default()
        }
        Ok(entry) => entry.result.code().to_owned(),
        Err(error) => error.refusal.code().to_owned(),
    }
}

fn address(party: Party) -> alloy_primitives::Address {
    to_alloy(Address::of_wallet(party.wallet))
}

/// Lets Ann give Cat an allowance, and returns Ann, Bob and Cat.
fn approve(world: &mut World, side: Side, token: TokenId) -> [Party; 3] {
    let parties @ [ann, _, cat] = ["ann", "bob", "cat"].map(|name| world.party(side, name));
    let input = IKanjoToken::approveCall { spender: address(cat), value: U256::MAX }.abi_encode();
    assert_eq!(call(&mut world.zones, side, ann, token, input), "ok");
    parties
}

fn facade_payment(world: &mut World) -> Movement {
    let [ann, bob] = ["ann", "bob"].map(|name| world.party(Financial, name));
    let input = IKanjoToken::transferCall { to: address(bob), value: U256::from(AMOUNT) };
    ann_to_bob(world, move |zones| call(zones, Financial, ann, YEN, input.abi_encode()))
}

fn allowance(world: &mut World) -> Movement {
    let [ann, bob, cat] = approve(world, Financial, YEN);
    let (from, to, value) = (address(ann), address(bob), U256::from(AMOUNT));
    let input = IKanjoToken::transferFromCall { from, to, value }.abi_encode();
    let movement = ann_to_bob(world, move |zones| call(zones, Financial, cat, YEN, input));
    Movement { delegate: Some(cat), ..movement }
}

/// Lets Bob pay Ann, so that the money can go back.
fn paid_to_ann(world: &mut World) -> Entry {
    let (ann, bob) = wallets(world);
    world.zones.ok(Financial, &["bob"], transfer(YEN, bob, ann, AMOUNT))
}

fn refunded(world: &mut World) -> Movement {
    let payment = paid_to_ann(world);
    signed(world, "ann", refund(&world.zones.fz, &payment, 0, 1))
}

fn reversed(world: &mut World) -> Movement {
    let payment = paid_to_ann(world);
    signed(world, GOVERNOR, reversal(&world.zones.fz, YEN, &payment))
}

fn partly_reversed(world: &mut World) -> Movement {
    let payment = paid_to_ann(world);
    signed(world, GOVERNOR, partial_reversal(&world.zones.fz, &payment, 0, AMOUNT / 2))
}

fn seizure(world: &mut World) -> Movement {
    let (from, to) = wallets(world);
    signed(
        world,
        GOVERNOR,
        action(AdminAction::Seize {
            token: YEN,
            from,
            to,
            amount: MONEY,
            loss: None,
            value_date: None,
        }),
    )
}

fn book(world: &World, token: TokenId, payer: &str, payee: &str, amount: u128) -> Operation {
    let [from, to] = [payer, payee].map(|name| world.zones.fz.wallet(name));
    let booking = AdminAction::Book { token, from, to, amount: Amount(amount), value_date: None };
    proposal(&world.zones.fz, booking)
}

fn booking(world: &mut World) -> Movement {
    let booking = book(world, YEN, "ann", "bob", AMOUNT);
    let proposal = world.zones.ok(Financial, &[GOVERNOR], booking).record.id;
    let action = ActionId::derive(proposal, 0, 0);
    signed(world, "ann", Operation::ApproveAction { action, evidence: Vec::new() })
}

/// Ann was overdrawn until a moment ago, in a token that permits credit.
fn interest_on_debt(world: &mut World) -> Movement {
    let token =
        world.create_token(Financial, "LENT", Policy { credit: true, ..world.charter.clone() });
    for [payer, payee] in [["ann", "bob"], ["bob", "ann"]] {
        world.zones.ok(Financial, &[GOVERNOR, payer], book(world, token, payer, payee, 10 * FUNDS));
        // Otherwise the wallet could not be closed.
        world.zones.ok(Financial, &[GOVERNOR, payer], book(world, YEN, payer, RELAYER, FUNDS));
    }
    // Without books the ledger has no time zone, so the debt also counts for yesterday.
    world.govern(Financial, vec![open_books(token)]);
    let (from, to) = wallets(world);
    let charge = interest(&world.zones.fz, token, (from, Debit), to, AMOUNT);
    Movement { token, ..signed(world, GOVERNOR, charge) }
}

fn paid_interest(world: &mut World) -> Movement {
    world.govern(Financial, vec![open_books(YEN)]);
    world.assign((Financial, YEN), Role::Issuer, &["ann"], 1);
    let (from, to) = wallets(world);
    signed(world, "ann", interest(&world.zones.fz, YEN, (to, Credit), from, AMOUNT))
}

fn charged_interest(world: &mut World) -> Movement {
    world.govern(Financial, vec![open_books(YEN)]);
    let (from, to) = wallets(world);
    let charge = interest(&world.zones.fz, YEN, (from, Debit), to, AMOUNT);
    ann_to_bob(world, |zones| submit(zones, Financial, &[GOVERNOR, "ann"], charge))
}

/// Imports entries of Ann's wallet.
fn imported(
    world: &mut World,
    sides: &[kanjo_types::journal::Side],
    signers: &'static [&'static str],
) -> Movement {
    world.govern(Financial, vec![open_books(YEN)]);
    let import = import(&world.zones.fz, YEN, wallets(world).0, sides, AMOUNT);
    to_herself(ann_to_bob(world, move |zones| submit(zones, Financial, signers, import)))
}

fn imported_credit(world: &mut World) -> Movement {
    Movement { payer: None, ..imported(world, &[Credit], &[GOVERNOR]) }
        .except(&["payer frozen"], "–")
}

fn imported_debit(world: &mut World) -> Movement {
    let movement = Movement { payee: None, ..imported(world, &[Debit], &[GOVERNOR, "ann"]) };
    movement.except(&["payee frozen"], "–").except(&["payer suspended"], "signer")
}

/// Each entry by itself would break the floor or the balance limit, but their sum is zero.
fn imported_both(world: &mut World) -> Movement {
    let movement = imported(world, &[Debit, Credit], &[GOVERNOR]);
    movement.except(&["floor and credit", "balance limit"], "exempt")
}

fn issuance(world: &mut World) -> Movement {
    let issue = Operation::Issue { token: YEN, to: wallets(world).1, amount: MONEY };
    Movement { payer: None, ..signed(world, GOVERNOR, issue) }
}

fn redemption(world: &mut World) -> Movement {
    world.assign((Financial, YEN), Role::Issuer, &["ann"], 1);
    let redeem = Operation::Redeem { token: YEN, from: wallets(world).0, amount: MONEY };
    Movement { payee: None, ..signed(world, "ann", redeem) }
}

fn approved_redemption(world: &mut World) -> Movement {
    world.assign((Financial, YEN), Role::Issuer, &["ann", RELAYER], 2);
    let redemption = AdminAction::Redeem { token: YEN, from: wallets(world).0, amount: MONEY };
    let proposal = proposal(&world.zones.fz, redemption);
    let action = ActionId::derive(world.zones.ok(Financial, &["ann"], proposal).record.id, 0, 0);
    let approval = Operation::ApproveAction { action, evidence: Vec::new() };
    Movement { payee: None, ..signed(world, RELAYER, approval) }
}

pub fn hold(world: &World) -> Operation {
    let (from, to) = wallets(world);
    Operation::Reserve(Reserve {
        token: YEN,
        from,
        to,
        amount: MONEY,
        expires_ms: world.zones.fz.time_ms + HOUR_MS,
        agent: Some(world.zones.fz.user("cat")),
        linked: false,
        reference: String::new(),
        tolerance: MONEY,
    })
}

fn held(world: &mut World) -> PendingId {
    PendingId::derive(world.zones.ok(Financial, &["ann"], hold(world)).record.id, 0, 0)
}

fn increase(world: &mut World) -> Movement {
    let increase = Operation::IncreaseHold { pending: held(world), token: YEN, amount: MONEY };
    Movement { is_increase: true, ..signed(world, "ann", increase) }
}

fn excess(world: &mut World, signers: &'static [&'static str]) -> Movement {
    let amount = Some(Amount(2 * AMOUNT));
    let capture = Operation::Post { pending: held(world), amount, keep_rest: false };
    let movement = ann_to_bob(world, move |zones| submit(zones, Financial, signers, capture));
    Movement { delegate: Some(world.party(Financial, "cat")), is_increase: true, ..movement }
}

fn capture(world: &mut World, part: Option<u128>) -> Movement {
    let (amount, keep_rest) = (part.map(Amount), part.is_some());
    let capture = Operation::Post { pending: held(world), amount, keep_rest };
    Movement { delegate: Some(world.party(Financial, "cat")), ..signed(world, "cat", capture) }
}

fn decrease(world: &mut World) -> Movement {
    let decrease = Operation::DecreaseHold { pending: held(world), amount: Amount(1) };
    to_herself(signed(world, "cat", decrease))
}

fn release(world: &mut World) -> Movement {
    let release = Operation::Void { pending: held(world) };
    to_herself(signed(world, "cat", release))
}

fn expiry(world: &mut World) -> Movement {
    held(world);
    let movement = to_herself(ann_to_bob(world, |zones| {
        pass(zones, HOUR_MS + 1);
        zones.fz.blocks.last().unwrap().entries[0].result.code().to_owned()
    }));
    Movement { delegate: Some(world.party(Financial, "cat")), ..movement }
}

/// Binds Ann, Bob and Cat to the business zone, and lets Ann charge 1,000.
pub fn bind(world: &mut World) {
    let zones = &mut world.zones;
    zones.ok(Financial, &[GOVERNOR], zones.allow(YEN, true));
    zones.ok(Business, &[GOVERNOR], zones.mirror_token(YEN, "YEN", 0, 100));
    for name in ["ann", "bob", "cat"] {
        zones.ok(Financial, &[name], zones.bind(name, YEN));
    }
    zones.ok(Financial, &["ann"], zones.charge("ann", YEN, 1_000));
    zones.sync();
}

pub fn in_zone(world: &World, name: &'static str) -> Option<Party> {
    Some(Party { wallet: world.zones.zone_wallet(name), ..world.party(Financial, name) })
}

fn charge(world: &mut World) -> Movement {
    bind(world);
    let movement = signed(world, "ann", world.zones.charge("ann", YEN, AMOUNT));
    Movement { payee: in_zone(world, "ann"), ..movement }
}

fn recall(world: &mut World) -> Movement {
    bind(world);
    let movement = to_herself(signed(world, "ann", world.zones.recall("ann", YEN, Some(AMOUNT))));
    Movement { payer: in_zone(world, "ann"), ..movement }
}

fn mirror_hold(world: &mut World) -> Movement {
    bind(world);
    let order = world.zones.purchase(AMOUNT, Vec::new());
    in_mirror(world, move |zones| submit(zones, Business, &["ann"], order))
}

fn spender_mirror_hold(world: &mut World) -> Movement {
    bind(world);
    let [ann, bob, cat] = approve(world, Business, mirror_of(YEN));
    let input = orderFromCall {
        from: address(ann),
        to: address(bob),
        amount: U256::from(AMOUNT),
        maxFee: U256::from(FEE),
        memo: String::new(),
    };
    let order = move |zones: &mut _| call(zones, Business, cat, mirror_of(YEN), input.abi_encode());
    Movement { delegate: Some(cat), ..in_mirror(world, order) }
}

/// Returns a movement of Ann's mirror money to Bob, which the syncs that are due precede.
fn in_mirror(world: &World, finish: impl FnOnce(&mut Economy) -> Outcome + 'static) -> Movement {
    let [payer, payee] = ["ann", "bob"].map(|name| Some(world.party(Business, name)));
    let movement = ann_to_bob(world, |zones| {
        zones.sync();
        finish(zones)
    });
    Movement { side: Business, token: mirror_of(YEN), payer, payee, ..movement }
}

fn mirror_update(world: &mut World) -> Movement {
    bind(world);
    world.zones.ok(Financial, &["bob"], world.zones.charge("bob", YEN, AMOUNT));
    world.zones.ok(Financial, &["ann"], world.zones.recall("ann", YEN, None));
    in_mirror(world, |zones| {
        let mirrors = ["ann", "bob"].map(|name| zones.balances(name, YEN)[2]);
        if mirrors == [0, AMOUNT] { "ok".to_owned() } else { format!("{mirrors:?}") }
    })
}

/// Returns the settlement of the order that `accepted` makes.
fn settlement_of(world: &mut World, accepted: Path) -> Movement {
    let order = accepted(world);
    let delegate = order.delegate.map(|it| world.party(Financial, it.name));
    assert_eq!(world.finish(order).outcome, "ok");
    let movement = ann_to_bob(world, |zones| zones.settle().code().to_owned());
    Movement { payer: in_zone(world, "ann"), payee: in_zone(world, "bob"), delegate, ..movement }
}

fn settlement(world: &mut World) -> Movement {
    settlement_of(world, mirror_hold)
}

fn spender_settlement(world: &mut World) -> Movement {
    settlement_of(world, spender_mirror_hold)
}

/// An order to Bob's ordinary wallet.
fn settlement_outside(world: &mut World) -> Movement {
    bind(world);
    let zones = &mut world.zones;
    zones.ok(Financial, &["ann"], zones.charge("ann", YEN, AMOUNT));
    zones.sync();
    let payee = Payee::Wallet(zones.fz.wallet("bob"));
    zones.ok(Business, &["ann"], zones.order(("ann", payee), YEN, (AMOUNT, FEE), Vec::new()));
    let movement = ann_to_bob(world, |zones| zones.settle().code().to_owned());
    Movement { payee: movement.payee, ..between_zone_wallets(world, movement) }
}

/// Lets Bob charge `token`, and pay an order from it. Returns the settlement.
pub fn order_of_bob(world: &mut World, token: TokenId, payee: Payee) -> Entry {
    let zones = &mut world.zones;
    zones.ok(Financial, &["bob"], zones.charge("bob", token, AMOUNT));
    zones.sync();
    let order = zones.order(("bob", payee), token, (AMOUNT, 0), Vec::new());
    zones.ok(Business, &["bob"], order);
    zones.fz.relay_from(&zones.bz)
}

/// Returns a movement between the zone wallets of Ann and Bob, which have no floor.
pub fn between_zone_wallets(world: &World, movement: Movement) -> Movement {
    let (payer, payee) = (in_zone(world, "ann"), in_zone(world, "bob"));
    Movement { payer, payee, ..movement }.except(&["floor and credit"], "exempt")
}

fn refunded_order(world: &mut World) -> Movement {
    bind(world);
    let paid = order_of_bob(world, YEN, Payee::User(world.zones.fz.user("ann")));
    between_zone_wallets(world, signed(world, "ann", refund(&world.zones.fz, &paid, 0, 1)))
}

fn refunded_outside(world: &mut World) -> Movement {
    bind(world);
    let paid = order_of_bob(world, YEN, Payee::Wallet(wallets(world).0));
    let movement = signed(world, "ann", refund(&world.zones.fz, &paid, 0, 1));
    Movement { payee: in_zone(world, "bob"), ..movement }
}

/// Returns a movement of goods from the maker to the shop.
fn of_goods(world: &World, finish: impl FnOnce(&mut Economy) -> Outcome + 'static) -> Movement {
    let [payer, payee] = [MAKER, SHOP].map(|name| Some(world.party(Business, name)));
    Movement { side: Business, token: TICKET, payer, payee, ..ann_to_bob(world, finish) }
}

fn goods_hold(world: &mut World) -> Movement {
    bind(world);
    let goods = leg(TICKET, world.zones.bz.wallet(MAKER), world.zones.bz.wallet(SHOP), AMOUNT);
    let order = world.zones.purchase(1, vec![goods]);
    of_goods(world, move |zones| submit(zones, Business, &["ann", MAKER], order))
}

fn goods_delivery(world: &mut World) -> Movement {
    let order = goods_hold(world);
    assert_eq!(world.finish(order).outcome, "ok");
    of_goods(world, |zones| zones.settle().code().to_owned())
}
