//! Contracts that hold deposit money in a business zone: the shipped escrow, and a contract that
//! knows only ERC-20.

use crate::banks::two_banks;
use crate::contracts::{call, orderFromCall, run, wallet};
use crate::economy::{
    Economy, FUNDS, Financial, MAKER, PLAIN, YEN, action, freeze, mirror_of, partial_reversal,
    policy, state, terms, unfreeze, zone,
};
use alloy_primitives::{FixedBytes, U256, hex};
use alloy_sol_types::{Revert, SolCall, SolError as _, SolEvent as _, SolValue as _, sol};
use kanjo_evm_abi::IKanjoToken::{approveCall, transferCall, transferFromCall};
use kanjo_evm_abi::to_alloy;
use kanjo_types::contract::{ContractOperation, EvmCall};
use kanjo_types::money::{AdminAction, Direction, FreezeTarget};
use kanjo_types::policy::{ContractFeePolicy, Fee};
use kanjo_types::zone::binding::{contract_user, zone_wallet};
use kanjo_types::zone::order::ZoneOperation;
use kanjo_types::{Address, Amount, Operation, Policy, ResultCode, TokenId, UserId, WalletId};
use kanjo_zone_sim::fixtures::GOVERNOR;

const ESCROW: &str = include_str!("../../../../contracts/artifacts/Escrow.hex");
const TOKEN: Address = Address::of_token(TokenId(3));
const CUSTODIAN: &str = "dan";

sol! {
    function fund();
    function release();
    function prepay(address to, uint256 amount, uint256 maxFee);
    function reclaim(address to);
    function retryPayout(bytes16 id);
    function claimPayout(bytes16 id, uint256 amount);

    interface Erc223 {
        function transfer(address to, uint256 value, bytes data);
        event Transfer(address indexed from, address indexed to, uint256 value, bytes data);
    }
}

fn address(zones: &Economy, name: &str) -> alloy_primitives::Address {
    to_alloy(Address::of_wallet(wallet(zones, name)))
}

fn allow_contracts(zones: &Economy, custodian: &str, contracts_max: u32) -> Operation {
    let (client, custodian) = (zones.client(Financial), zones.fz.wallet(custodian));
    zone(ZoneOperation::AllowContracts { client, token: YEN, custodian, contracts_max })
}

fn set_fee_policy(zones: &mut Economy, contracts: ContractFeePolicy) {
    let charter = policy(&zones.fz);
    let fee = charter.fee.map(|fee| Fee { contracts, ..fee });
    let policy = Box::new(Policy { fee, ..charter });
    zones.ok(Financial, &[GOVERNOR], action(AdminAction::SetPolicy { token: YEN, policy }));
}

/// Returns zones in which two contracts can hold [`YEN`].
fn zones_with(contracts: ContractFeePolicy) -> Economy {
    let mut zones = Economy::charged();
    set_fee_policy(&mut zones, contracts);
    zones.ok(Financial, &[GOVERNOR, CUSTODIAN], allow_contracts(&zones, CUSTODIAN, 2));
    zones
}

fn deploy(zones: &mut Economy, code: Vec<u8>) -> Address {
    let from = wallet(zones, "ann");
    run(zones, "ann", ContractOperation::Deploy { from, code }).1.created.unwrap()
}

/// Deploys Ann's escrow of 100 for Bob, with the maker as its arbiter.
fn deploy_escrow(zones: &mut Economy) -> Address {
    let [seller, arbiter] = ["bob", MAKER].map(|name| address(zones, name));
    let arguments = (to_alloy(TOKEN), seller, arbiter, 100_u64, 0_u64).abi_encode();
    deploy(zones, [hex::decode(ESCROW.trim()).unwrap(), arguments].concat())
}

/// Deploys a contract that passes its input on to the token, and reverts if that does.
fn deploy_proxy(zones: &mut Economy) -> Address {
    let runtime = format!("365f5f375f5f365f5f73{}5af16026575f5ffd5b00", hex::encode(TOKEN.0));
    deploy(zones, hex::decode(format!("61002880600a5f395ff3{runtime}")).unwrap())
}

#[track_caller]
fn ok(zones: &mut Economy, name: &str, to: Address, input: impl SolCall) -> EvmCall {
    let (result, made) = call(zones, name, to, input);
    assert_eq!(result, ResultCode::Ok, "{:?}", kanjo_evm_abi::revert_reason(&made.output));
    made
}

/// Ann approves only the amount, as she would on any other ledger.
fn order_funding(zones: &mut Economy, escrow: Address) {
    ok(zones, "ann", TOKEN, approveCall { spender: to_alloy(escrow), value: U256::from(100) });
    ok(zones, "ann", escrow, fundCall {});
}

fn funded_escrow(zones: &mut Economy) -> Address {
    let escrow = deploy_escrow(zones);
    order_funding(zones, escrow);
    assert_eq!(zones.settle(), ResultCode::Ok);
    escrow
}

/// Returns the user and the zone wallet that a contract has at the bank.
fn at_bank(zones: &Economy, contract: Address) -> (UserId, WalletId) {
    let (chain, client) = (zones.fz.id(), zones.client(Financial));
    let user = contract_user(chain, client, contract);
    (user, zone_wallet(chain, client, user))
}

/// Returns what a contract has at the bank, in its balance, and on hold.
fn holdings(zones: &Economy, contract: Address) -> [u128; 3] {
    let (balance, extra) = state(&zones.bz, contract.wallet(zones.bz.id()), mirror_of(YEN));
    [state(&zones.fz, at_bank(zones, contract).1, YEN).0, balance, extra.reserved.0]
}

/// Returns the call that repeats the payout which a call has ordered.
fn retry_of(made: &EvmCall) -> retryPayoutCall {
    let ordered = made.logs.iter().find(|log| log.topics.len() == 4).unwrap();
    retryPayoutCall { id: FixedBytes::from_slice(&ordered.topics[1].0[..16]) }
}

#[test]
fn an_escrow_holds_deposit_money_and_pays_exactly_that() {
    for (rule, received) in [(ContractFeePolicy::Exempt, 100), (ContractFeePolicy::Deduct, 98)] {
        let zones = &mut zones_with(rule);
        let escrow = deploy_escrow(zones);
        order_funding(zones, escrow);
        assert_eq!(call(zones, "ann", escrow, releaseCall {}).0, ResultCode::Reverted);
        // The contract's first sync may arrive before or after the order's outcome.
        zones.fz.relay_from(&zones.bz);
        if rule == ContractFeePolicy::Deduct {
            zones.sync();
        }
        zones.bz.relay_from(&zones.fz);
        zones.sync();
        zones.ok(Financial, &["ann"], zones.unbind("ann", YEN));
        zones.sync();
        assert_eq!(zones.balances("ann", YEN), [FUNDS - 102, 0, 0]);
        assert_eq!(holdings(zones, escrow), [100, 100, 0]);
        ok(zones, MAKER, escrow, releaseCall {});
        assert_eq!(holdings(zones, escrow), [100, 0, 100]);
        assert_eq!(zones.settle(), ResultCode::Ok);
        assert_eq!(holdings(zones, escrow), [0; 3]);
        assert_eq!(zones.balances("bob", YEN), [FUNDS, received, received]);
    }
}

#[test]
fn funding_that_the_bank_refuses_leaves_the_escrow_open() {
    type Obstacle = fn(&mut Economy);
    let obstacles: [(Obstacle, _); 4] = [
        (|it| set_fee_policy(it, ContractFeePolicy::Refuse), ResultCode::FeeRefusesContracts),
        (
            |it| drop(it.ok(Financial, &[GOVERNOR, "cat"], allow_contracts(it, "cat", 0))),
            ResultCode::ZoneContractLimit,
        ),
        (
            |it| drop(it.ok(Financial, &["ann"], it.recall("ann", YEN, None))),
            ResultCode::InsufficientFunds,
        ),
        (
            |it| {
                let custodian = FreezeTarget::Wallet(it.fz.wallet(CUSTODIAN));
                it.ok(Financial, &[GOVERNOR], freeze(YEN, custodian, Direction::Incoming));
            },
            ResultCode::WalletUnavailable,
        ),
    ];
    for (obstacle, code) in obstacles {
        let zones = &mut zones_with(ContractFeePolicy::Exempt);
        let escrow = deploy_escrow(zones);
        order_funding(zones, escrow);
        obstacle(zones);
        assert_eq!(zones.settle(), code);
        assert!(zones.binding(at_bank(zones, escrow).0, YEN).is_none());
        assert_eq!(call(zones, "ann", escrow, releaseCall {}).0, ResultCode::Reverted);
        assert_eq!(holdings(zones, escrow), [0; 3]);
        order_funding(zones, escrow);
    }
}

#[test]
fn a_refused_payout_stays_the_payees_and_nobody_retries_it_past_a_freeze() {
    let code = ResultCode::WalletUnavailable;
    // The contract that pays, its payee and its caller.
    for name in [None, Some("bob"), Some("ann")] {
        let zones = &mut zones_with(ContractFeePolicy::Exempt);
        let escrow = funded_escrow(zones);
        let target =
            FreezeTarget::User(name.map_or(at_bank(zones, escrow).0, |it| zones.fz.user(it)));
        zones.ok(Financial, &[GOVERNOR], freeze(YEN, target, Direction::Both));
        let first = retry_of(&ok(zones, "ann", escrow, releaseCall {}));
        assert_eq!(call(zones, MAKER, TOKEN, first.clone()).0, ResultCode::Reverted);
        assert_eq!(zones.settle(), code);
        let second = retry_of(&ok(zones, MAKER, TOKEN, first.clone()));
        assert_eq!((zones.settle(), holdings(zones, escrow)), (code, [100, 0, 100]));
        zones.ok(Financial, &[GOVERNOR], unfreeze(&zones.fz, YEN, target));
        let third = retry_of(&ok(zones, MAKER, TOKEN, second));
        assert_eq!((zones.settle(), holdings(zones, escrow)), (ResultCode::Ok, [0; 3]));
        for spent in [first, third] {
            assert_eq!(call(zones, MAKER, TOKEN, spent).0, ResultCode::Reverted);
        }
        assert_eq!(zones.balances("bob", YEN), [FUNDS, 100, 100]);
    }
}

#[test]
fn a_payout_that_the_bank_has_yet_to_pay_logs_no_erc223_transfer() {
    let zones = &mut zones_with(ContractFeePolicy::Exempt);
    let (vault, [ann, bob]) = (deploy_proxy(zones), ["ann", "bob"].map(|it| address(zones, it)));
    let (to, value) = (to_alloy(vault), U256::from(100));
    ok(zones, "ann", TOKEN, approveCall { spender: to, value });
    ok(zones, "ann", TOKEN, prepayCall { to, amount: value, maxFee: U256::from(5) });
    assert_eq!(zones.settle(), ResultCode::Ok);
    ok(zones, "ann", vault, transferFromCall { from: ann, to, value });
    let made = ok(zones, "ann", vault, Erc223::transferCall { to: bob, value, data: [1].into() });
    assert!(made.logs.iter().all(|log| log.topics[0].0 != Erc223::Transfer::SIGNATURE_HASH.0));
    assert_eq!((zones.settle(), zones.balances("bob", YEN)), (ResultCode::Ok, [FUNDS, 100, 100]));
}

#[test]
fn an_erc20_contract_takes_only_what_the_bank_has_settled() {
    let zones = &mut zones_with(ContractFeePolicy::Exempt);
    let (vault, [ann, bob]) = (deploy_proxy(zones), ["ann", "bob"].map(|it| address(zones, it)));
    let to = to_alloy(vault);
    let deposit = |zones: &mut Economy, value: u16| {
        call(zones, "ann", vault, transferFromCall { from: ann, to, value: U256::from(value) }).0
    };
    ok(zones, "ann", TOKEN, approveCall { spender: to, value: U256::MAX });
    ok(zones, "ann", TOKEN, prepayCall { to, amount: U256::from(300), maxFee: U256::from(5) });
    assert_eq!(deposit(zones, 1), ResultCode::Reverted);
    assert_eq!((zones.settle(), holdings(zones, vault)), (ResultCode::Ok, [300, 0, 300]));
    assert_eq!([301, 200].map(|it| deposit(zones, it)), [ResultCode::Reverted, ResultCode::Ok]);
    let payout = |value: u8| transferCall { to: bob, value: U256::from(value) };
    assert_eq!(call(zones, "ann", vault, payout(201)).0, ResultCode::Reverted);
    assert_eq!(call(zones, "bob", TOKEN, reclaimCall { to }).0, ResultCode::Reverted);
    ok(zones, "ann", TOKEN, reclaimCall { to });
    assert_eq!((deposit(zones, 1), zones.settle()), (ResultCode::Reverted, ResultCode::Ok));
    assert_eq!(holdings(zones, vault), [200, 200, 0]);
    assert_eq!(zones.balances("ann", YEN), [FUNDS - 1_000, 798, 798]);

    // The bank's rules for a spender and for the custodian's class apply to the contract.
    let limited = terms(YEN, zones.fz.wallet(CUSTODIAN), false, 1);
    zones.ok(Financial, &[GOVERNOR], limited);
    ok(zones, "ann", TOKEN, prepayCall { to, amount: U256::from(50), maxFee: U256::from(5) });
    assert_eq!((zones.settle(), deposit(zones, 50)), (ResultCode::Ok, ResultCode::Ok));
    ok(zones, "ann", vault, payout(250));
    assert_eq!(zones.settle(), ResultCode::PaymentLimit);
    let frozen = FreezeTarget::Wallet(at_bank(zones, vault).1);
    zones.ok(Financial, &[GOVERNOR], freeze(YEN, frozen, Direction::Outgoing));
    let (amount, memo) = (U256::from(10), String::new());
    let order = orderFromCall { from: ann, to: bob, amount, maxFee: amount, memo };
    ok(zones, MAKER, vault, order);
    assert_eq!(zones.settle(), ResultCode::WalletUnavailable);
}

#[test]
fn an_order_to_a_contract_holds_at_most_twice_its_allowance() {
    let zones = &mut zones_with(ContractFeePolicy::Exempt);
    let (vault, [from, bob]) = (deploy_proxy(zones), ["ann", "bob"].map(|it| address(zones, it)));
    let spender = to_alloy(vault);
    ok(zones, "ann", TOKEN, approveCall { spender, value: U256::from(10) });
    let results = [(bob, 2_u8), (spender, 11), (spender, 10), (spender, 0)].map(|(to, max_fee)| {
        let (amount, max_fee, memo) = (U256::from(10), U256::from(max_fee), String::new());
        call(zones, MAKER, vault, orderFromCall { from, to, amount, maxFee: max_fee, memo }).0
    });
    assert_eq!(results.map(|it| it == ResultCode::Ok), [false, false, true, false]);
    assert_eq!((zones.settle(), holdings(zones, vault)), (ResultCode::Ok, [10, 10, 0]));
}

#[test]
fn the_payee_takes_a_payout_above_a_limit_in_parts() {
    let zones = &mut zones_with(ContractFeePolicy::Exempt);
    let (vault, value) = (deploy_proxy(zones), U256::from(250));
    let (to, bob) = (to_alloy(vault), address(zones, "bob"));
    ok(zones, "ann", TOKEN, prepayCall { to, amount: value, maxFee: value });
    assert_eq!(zones.settle(), ResultCode::Ok);
    ok(zones, "ann", TOKEN, transferCall { to, value });
    zones.ok(Financial, &[GOVERNOR], terms(YEN, zones.fz.wallet(CUSTODIAN), false, 1));
    let rest = retry_of(&ok(zones, "ann", vault, transferCall { to: bob, value }));
    let part = |amount: u8| claimPayoutCall { id: rest.id, amount: U256::from(amount) };
    assert_eq!(call(zones, "bob", TOKEN, part(200)).0, ResultCode::Reverted);
    assert_eq!(zones.settle(), ResultCode::PaymentLimit);
    for (name, amount) in [("ann", 200), ("bob", 251), ("bob", 0)] {
        assert_eq!(call(zones, name, TOKEN, part(amount)).0, ResultCode::Reverted);
    }
    ok(zones, "bob", TOKEN, part(200));
    assert_eq!((zones.settle(), holdings(zones, vault)), (ResultCode::Ok, [50, 0, 50]));
    ok(zones, MAKER, TOKEN, rest.clone());
    assert_eq!((zones.settle(), holdings(zones, vault)), (ResultCode::Ok, [0; 3]));
    assert_eq!(call(zones, "bob", TOKEN, part(1)).0, ResultCode::Reverted);
    assert_eq!(zones.balances("bob", YEN), [FUNDS, 250, 250]);
}

#[test]
fn a_contract_takes_no_deposit_that_its_shortfall_would_consume() {
    let zones = &mut zones_with(ContractFeePolicy::Exempt);
    let (vault, value) = (deploy_proxy(zones), U256::from(100));
    let (from, to) = (address(zones, "ann"), to_alloy(vault));
    let prepay = prepayCall { to, amount: value, maxFee: value };
    ok(zones, "ann", TOKEN, prepay.clone());
    let settlement = zones.fz.relay_from(&zones.bz);
    assert_eq!(zones.finish(), ResultCode::Ok);
    zones.ok(Financial, &[GOVERNOR], partial_reversal(&zones.fz, &settlement, 0, 30));
    zones.sync();
    let deposit = transferCall { to, value };
    for (_, made) in [call(zones, "ann", TOKEN, deposit.clone()), call(zones, "ann", TOKEN, prepay)]
    {
        assert_eq!(made.output, Revert::from("claim_open").abi_encode());
    }
    let (amount, memo) = (U256::from(30), String::new());
    ok(zones, "ann", TOKEN, orderFromCall { from, to, amount, maxFee: amount, memo });
    assert_eq!(zones.settle(), ResultCode::Ok);
    ok(zones, "ann", TOKEN, deposit);
    assert_eq!(holdings(zones, vault), [100, 100, 0]);
}

#[test]
fn contracts_pay_each_other_in_full_and_another_banks_customer_less_the_fee() {
    let zones = &mut two_banks();
    set_fee_policy(zones, ContractFeePolicy::Deduct);
    zones.ok(Financial, &[GOVERNOR, CUSTODIAN], allow_contracts(zones, CUSTODIAN, 2));
    let [first, second] = [(); 2].map(|()| deploy_proxy(zones));
    let (value, max_fee) = (U256::from(100), U256::from(5));
    for (payer, payee) in [(TOKEN, first), (first, second)] {
        let (to, deposit) = (to_alloy(payee), transferCall { to: to_alloy(payee), value });
        assert_eq!(call(zones, "ann", payer, deposit.clone()).0, ResultCode::Reverted);
        ok(zones, "ann", payer, prepayCall { to, amount: value, maxFee: max_fee });
        assert_eq!(zones.settle(), ResultCode::Ok);
        ok(zones, "ann", payer, deposit);
        assert_eq!(holdings(zones, payee), [100, 100, 0]);
    }
    let to = address(zones, "cat");
    ok(zones, "ann", second, transferCall { to, value });
    assert_eq!(zones.settle(), ResultCode::Ok);
    zones.sync();
    assert_eq!([first, second].map(|it| holdings(zones, it)), [[0; 3]; 2]);
    assert_eq!(zones.balances("cat", PLAIN), [FUNDS, 98, 98]);
}

#[test]
fn only_the_custodian_recalls_and_only_from_a_zone_that_is_out_of_use() {
    let zones = &mut zones_with(ContractFeePolicy::Exempt);
    let escrow = funded_escrow(zones);
    let (client, owner, token) = (zones.client(Financial), at_bank(zones, escrow).0, YEN);
    let recall = zone(ZoneOperation::Recall { client, token, owner, amount: None });
    for (name, operation, code) in [
        ("ann", recall.clone(), ResultCode::NotWalletOwner),
        (CUSTODIAN, recall.clone(), ResultCode::ZoneInUse),
        (
            CUSTODIAN,
            zone(ZoneOperation::Unbind { client, token, owner }),
            ResultCode::NotWalletOwner,
        ),
        (GOVERNOR, allow_contracts(zones, "cat", 2), ResultCode::NotWalletOwner),
    ] {
        assert_eq!(zones.code(Financial, &[name], operation), code);
    }
    zones.ok(Financial, &[GOVERNOR], zones.allow(YEN, false));
    zones.ok(Financial, &[GOVERNOR, "cat"], allow_contracts(zones, "cat", 2));
    assert_eq!(zones.code(Financial, &[CUSTODIAN], recall.clone()), ResultCode::NotWalletOwner);
    zones.ok(Financial, &["cat"], recall);
    zones.sync();
    assert_eq!((holdings(zones, escrow), zones.balances("cat", YEN)[0]), ([0; 3], FUNDS + 100));
}

#[test]
fn a_reversal_reaches_a_contract_and_leaves_the_claim_with_it() {
    let zones = &mut zones_with(ContractFeePolicy::Exempt);
    let escrow = deploy_escrow(zones);
    order_funding(zones, escrow);
    let settlement = zones.fz.relay_from(&zones.bz);
    assert_eq!(zones.finish(), ResultCode::Ok);
    zones.ok(Financial, &[GOVERNOR], partial_reversal(&zones.fz, &settlement, 0, 30));
    zones.sync();
    assert_eq!(holdings(zones, escrow), [70, 70, 0]);

    let escrow = deploy_escrow(zones);
    order_funding(zones, escrow);
    let settlement = zones.fz.relay_from(&zones.bz);
    assert_eq!(zones.finish(), ResultCode::Ok);
    ok(zones, "ann", escrow, releaseCall {});
    assert_eq!(zones.settle(), ResultCode::Ok);
    zones.ok(Financial, &[GOVERNOR], partial_reversal(&zones.fz, &settlement, 0, 30));
    assert_eq!(state(&zones.fz, at_bank(zones, escrow).1, YEN).1.claims, Amount(30));
    assert_eq!(zones.balances(CUSTODIAN, YEN)[0], FUNDS);

    let third = deploy_escrow(zones);
    order_funding(zones, third);
    assert_eq!(zones.settle(), ResultCode::ZoneContractLimit);
}
