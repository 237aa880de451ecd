//! For each column of the table, the ways to put a movement's parties under its rule.

use super::{AMOUNT, Movement, Party, World, submit};
use crate::economy::{
    FEE, Financial, HOLDERS, action, create_token, freeze, reason, reversal, set_bank, state,
    terms, transfer,
};
use kanjo_types::interbank::{InterbankTerms, SettlementMode};
use kanjo_types::money::{AdminAction, Direction, FreezeTarget};
use kanjo_types::policy::{ClassLimits, Fee};
use kanjo_types::stored::Entry;
use kanjo_types::{Amount, Operation, Policy, WalletId};
use kanjo_zone_sim::Chain;
use kanjo_zone_sim::fixtures::{GOVERNOR, RELAYER};

/// One way to apply a rule.
pub struct Probe {
    pub name: &'static str,
    /// Adds what the rule needs to the token's charter.
    pub charter: fn(&mut Policy, &Chain),
    /// Returns `false` if the movement has no such party, or the ledger refuses to restrict it.
    pub impose: Box<Restriction>,
    /// The outcomes that show that the rule was applied.
    pub codes: &'static [&'static str],
    /// It restricts the home wallet of a zone wallet.
    pub is_for_home: bool,
}

type Restriction = dyn Fn(&mut World, &Movement) -> bool;
type Select = fn(&Movement) -> Option<Party>;
const PAYER: Select = |it| it.payer;
const PAYEE: Select = |it| it.payee;
const DELEGATE: Select = |it| it.delegate;
const NOTHING: Option<Amount> = Some(Amount::ZERO);

fn probe(
    name: &'static str,
    codes: &'static [&'static str],
    select: Select,
    impose: impl Fn(&mut World, &Movement, Party) -> bool + 'static,
) -> Probe {
    let impose = move |world: &mut World, movement: &Movement| {
        select(movement).is_some_and(|party| impose(world, movement, party))
    };
    Probe { name, charter: |_, _| {}, impose: Box::new(impose), codes, is_for_home: false }
}

/// Returns whether the ledger executes an operation of the bank.
fn order(world: &mut World, movement: &Movement, operation: Operation) -> bool {
    submit(&mut world.zones, movement.side, &[GOVERNOR], operation) == "ok"
}

fn suspension(select: Select) -> Probe {
    probe("suspension", &["user_suspended", "signer_suspended"], select, |world, it, party| {
        // A mirror user follows the original.
        let side = if HOLDERS.contains(&party.name) { Financial } else { it.side };
        let user = world.zones[side].user(party.name);
        let suspension = Operation::SuspendUser { user, reason: reason() };
        // A colleague in a role or a netting must sign too.
        let signers = if side == Financial { &[GOVERNOR, RELAYER, "cat"][..] } else { &[GOVERNOR] };
        submit(&mut world.zones, side, signers, suspension) == "ok"
    })
}

/// Takes a wallet's balance away, and returns it.
fn drain(world: &mut World, movement: &Movement, from: WalletId) -> u128 {
    let (chain, token) = (&world.zones[movement.side], movement.token);
    let (to, amount) = (chain.wallet(RELAYER), Amount(state(chain, from, token).0));
    if amount.0 > 0 {
        order(
            world,
            movement,
            action(AdminAction::Seize { token, from, to, amount, loss: None, value_date: None }),
        );
    }
    amount.0
}

/// Moves the payee to a bank that has not answered the terms of the movement's token.
fn bank_without_agreement() -> Probe {
    probe("bank", &["no_interbank_agreement"], PAYEE, |world, it, party| {
        let [other, settlement_token] = ["FOREIGN", "CENTRAL"]
            .map(|symbol| create_token(&mut world.zones[it.side], symbol, Policy::default(), &[]));
        let (wallet, mode) = (world.zones[it.side].wallet(GOVERNOR), SettlementMode::Immediate);
        let terms =
            InterbankTerms { enabled: true, limit: Amount(AMOUNT), settlement_token, wallet, mode };
        order(world, it, Operation::SetInterbankTerms { token: it.token, other, terms })
            && submit(
                &mut world.zones,
                it.side,
                &[party.name, GOVERNOR],
                set_bank(party.wallet, other),
            ) == "ok"
    })
}

fn closure(select: Select) -> Probe {
    probe("closure", &["wallet_closed"], select, |world, it, Party { name, home, .. }| {
        drain(world, it, home);
        submit(&mut world.zones, it.side, &[name], Operation::CloseWallet { wallet: home }) == "ok"
    })
}

fn freezes(select: Select, direction: Direction, codes: &'static [&'static str]) -> Vec<Probe> {
    let of = |name, target: fn(&World, &Movement, Party) -> FreezeTarget| {
        probe(name, codes, select, move |world, it, party| {
            order(world, it, freeze(it.token, target(world, it, party), direction))
        })
    };
    vec![
        of("user", |world, it, party| FreezeTarget::User(world.zones.user(it.side, party.name))),
        of("wallet", |_, _, party| FreezeTarget::Wallet(party.wallet)),
        Probe { is_for_home: true, ..of("home", |_, _, party| FreezeTarget::Wallet(party.home)) },
    ]
}

fn token_freeze(direction: Direction) -> Probe {
    let impose = move |world: &mut World, it: &Movement| {
        order(world, it, freeze(it.token, FreezeTarget::Token, direction))
    };
    Probe { impose: Box::new(impose), ..probe("token", &["token_frozen"], PAYER, |_, _, _| false) }
}

/// Pays into one of a party's wallets, in a transaction that can be reversed.
fn fund(world: &mut World, it: &Movement, party: Party, to: WalletId, amount: u128) -> Entry {
    if to == party.home {
        let from = world.zones[it.side].wallet(RELAYER);
        world.zones.ok(it.side, &[RELAYER], transfer(it.token, from, to, amount))
    } else {
        let charge = world.zones.charge(party.name, it.token, amount);
        world.zones.ok(it.side, &[party.name], charge)
    }
}

/// Reverses a payment into a wallet while that is empty, and then gives it its balance back.
fn claim(name: &'static str, wallet_of: fn(Party) -> WalletId) -> Probe {
    probe(name, &["claim_open"], PAYER, move |world, it, party| {
        let wallet = wallet_of(party);
        // The reversal would release the wallet's holds instead.
        if state(&world.zones[it.side], wallet, it.token).1.reserved.0 > 0 {
            return false;
        }
        let payment = fund(world, it, party, wallet, 5);
        let balance = drain(world, it, wallet);
        let is_reversed = order(world, it, reversal(&world.zones[it.side], it.token, &payment));
        fund(world, it, party, wallet, balance);
        is_reversed
    })
}

/// Moves a wallet into class 1.
fn limit(
    codes: &'static [&'static str],
    select: Select,
    charter: fn(&mut Policy, &Chain),
) -> Probe {
    let impose = |world: &mut World, it: &Movement, party: Party| {
        order(world, it, terms(it.token, party.home, false, 1))
    };
    Probe { charter, ..probe(codes[0], codes, select, impose) }
}

fn add_class(charter: &mut Policy, limit: fn(&mut ClassLimits)) {
    charter.classes = vec![ClassLimits::default(); 2];
    limit(&mut charter.classes[1]);
}

fn tariff(chain: &Chain, flat: u128, basis_points: u128) -> Fee {
    let (flat, basis_points) = (Amount(flat), basis_points.try_into().unwrap());
    Fee::new(flat, basis_points, chain.wallet(GOVERNOR))
}

/// Charges [`FEE`]: as a flat fee, or else as a rate, which is all that an increase pays.
fn fee(is_flat: bool) -> Probe {
    let impose = move |world: &mut World, it: &Movement| {
        let policy = Box::new(world.charter_of(it.side, it.token));
        it.is_increase != is_flat
            && order(world, it, action(AdminAction::SetPolicy { token: it.token, policy }))
    };
    let charter: fn(&mut Policy, &Chain) = match is_flat {
        true => |it, chain| it.fee = Some(tariff(chain, FEE, 0)),
        false => |it, chain| it.fee = Some(tariff(chain, 0, FEE * 10_000 / AMOUNT)),
    };
    Probe { charter, impose: Box::new(impose), ..probe("fee", &["fee"], PAYER, |_, _, _| false) }
}

fn floor() -> Probe {
    let impose = |world: &mut World, it: &Movement, Party { home: wallet, .. }: Party| {
        let (token, credit, floor) = (it.token, Amount::ZERO, Amount(u64::MAX.into()));
        let terms =
            AdminAction::SetTerms { token, wallet, approved: false, class: 0, credit, floor };
        order(world, it, action(terms))
    };
    Probe { charter: |it, _| it.floors = true, ..probe("floor", &["below_floor"], PAYER, impose) }
}

/// Returns the probes of a column.
pub fn of(column: &str) -> Vec<Probe> {
    use Direction::{Incoming, Outgoing};
    let with = |mut probes: Vec<Probe>, last| {
        probes.push(last);
        probes
    };
    match column {
        "payee's bank" => vec![bank_without_agreement()],
        "payer suspended" => vec![suspension(PAYER)],
        "payer closed" => vec![closure(PAYER)],
        "payee closed" => vec![closure(PAYEE)],
        "payer frozen" => {
            with(freezes(PAYER, Outgoing, &["source_frozen"]), token_freeze(Outgoing))
        }
        "payee frozen" => {
            with(freezes(PAYEE, Incoming, &["target_frozen"]), token_freeze(Incoming))
        }
        "agent or spender frozen or suspended" => {
            with(freezes(DELEGATE, Outgoing, &["delegate_frozen"]), suspension(DELEGATE))
        }
        "allow list" => {
            let remove = |world: &mut World, it: &Movement, party: Party| {
                order(world, it, terms(it.token, party.home, false, 0))
            };
            let removal = probe("allow list", &["not_approved"], PAYEE, remove);
            vec![Probe { charter: |it, _| it.allow_list = true, ..removal }]
        }
        "open claims" => vec![
            claim("wallet", |party| party.wallet),
            Probe { is_for_home: true, ..claim("home", |party| party.home) },
        ],
        "payment limits" => vec![
            limit(&["payment_limit"], PAYER, |it, _| add_class(it, |it| it.max_payment = NOTHING)),
            limit(&["day_limit"], PAYER, |it, _| add_class(it, |it| it.max_day = NOTHING)),
        ],
        "fee" => vec![fee(true), fee(false)],
        "floor and credit" => vec![floor()],
        "balance limit" => {
            vec![limit(&["balance_limit"], PAYEE, |it, _| {
                add_class(it, |it| it.max_balance = NOTHING)
            })]
        }
        _ => panic!("the rule {column} has no probe"),
    }
}
