//! Programmable money: a contract in a business zone orders a payment and acts on its outcome.

use crate::economy::{Business, Economy, FUNDS, Financial, MAKER, YEN, freeze, mirror_of, state};
use alloy_primitives::{U256, hex};
use alloy_sol_types::{SolCall, SolValue as _, sol};
use kanjo_evm_abi::IKanjoToken;
use kanjo_evm_abi::{from_alloy, to_alloy};
use kanjo_types::contract::{ContractOperation, EvmCall};
use kanjo_types::money::{Direction, FreezeTarget};
use kanjo_types::{Address, Operation, ResultCode, WalletId};
use kanjo_zone_sim::fixtures::GOVERNOR;

const CODE: &str = include_str!("../../../../contracts/artifacts/ConditionalPayment.hex");

sol! {
    function orderFrom(address from, address to, uint256 amount, uint256 maxFee, string memo);
    function confirm();
    function finish();
    function owner() returns (address);
}

pub fn wallet(zones: &Economy, name: &str) -> WalletId {
    if name == MAKER { zones.bz.wallet(name) } else { zones.mirror_wallet(name) }
}

pub fn run(zones: &mut Economy, name: &str, operation: ContractOperation) -> (ResultCode, EvmCall) {
    let entry = zones.run(Business, &[name], operation.into()).unwrap();
    (entry.result, entry.evm_receipt().unwrap().calls[0].clone())
}

pub fn call(
    zones: &mut Economy,
    name: &str,
    to: Address,
    call: impl SolCall,
) -> (ResultCode, EvmCall) {
    let from = wallet(zones, name);
    run(zones, name, ContractOperation::Call { from, to, input: call.abi_encode() })
}

/// Returns zones in which a contract has ordered Ann's payment of 100 to Bob.
fn ordered() -> (Economy, Address) {
    let (mut zones, token) = (Economy::charged(), Address::of_token(mirror_of(YEN)));
    let [payee, inspector] =
        ["bob", MAKER].map(|it| to_alloy(Address::of_wallet(wallet(&zones, it))));
    let arguments = (to_alloy(token), payee, inspector, 100_u64, 5_u64).abi_encode();
    let (from, code) =
        (wallet(&zones, "ann"), [hex::decode(CODE.trim()).unwrap(), arguments].concat());
    let contract =
        run(&mut zones, "ann", ContractOperation::Deploy { from, code }).1.created.unwrap();
    for (allowance, result) in [(104, ResultCode::Reverted), (105, ResultCode::Ok)] {
        let (spender, value) = (to_alloy(contract), U256::from(allowance));
        call(&mut zones, "ann", token, IKanjoToken::approveCall { spender, value });
        assert_eq!(call(&mut zones, MAKER, contract, confirmCall {}).0, result);
    }
    assert_eq!(state(&zones.bz, from, mirror_of(YEN)).1.reserved.0, 105);
    assert_eq!(call(&mut zones, MAKER, contract, finishCall {}).0, ResultCode::Reverted);
    (zones, contract)
}

/// Lets the contract act on the outcome, and checks who then owns the goods.
fn finish(zones: &mut Economy, contract: Address, owner: &str) {
    assert_eq!(call(zones, MAKER, contract, finishCall {}).0, ResultCode::Ok);
    let found = ownerCall::abi_decode_returns(&call(zones, MAKER, contract, ownerCall {}).1.output);
    assert_eq!(from_alloy(found.unwrap()), Address::of_wallet(wallet(zones, owner)));
}

#[test]
fn goods_change_owner_after_the_bank_has_settled() {
    let (mut zones, contract) = ordered();
    assert_eq!(zones.settle(), ResultCode::Ok);
    finish(&mut zones, contract, "ann");
    assert_eq!(zones.balances("ann", YEN), [FUNDS - 1_000, 898, 898]);
    assert_eq!(zones.balances("bob", YEN), [FUNDS, 100, 100]);
}

#[test]
fn goods_and_money_stay_if_the_bank_refuses() {
    let (mut zones, contract) = ordered();
    let frozen = freeze(YEN, FreezeTarget::Wallet(zones.fz.wallet("bob")), Direction::Incoming);
    zones.ok(Financial, &[GOVERNOR], frozen);
    assert_eq!(zones.settle(), ResultCode::WalletUnavailable);
    finish(&mut zones, contract, "bob");
    assert_eq!(zones.balances("ann", YEN), [FUNDS - 1_000, 1_000, 1_000]);
}

#[test]
fn deposit_money_does_not_move_without_the_bank() {
    let (mut zones, token) = (Economy::charged(), Address::of_token(mirror_of(YEN)));
    let (to, value) = (to_alloy(Address::of_wallet(wallet(&zones, "bob"))), U256::ONE);
    let (result, _) = call(&mut zones, "ann", token, IKanjoToken::transferCall { to, value });
    assert_eq!((result, zones.balances("bob", YEN)), (ResultCode::Reverted, [FUNDS, 0, 0]));
}

#[test]
fn a_revocation_in_the_financial_zone_ends_the_allowances_of_the_mirror() {
    let (mut zones, token) = (Economy::charged(), Address::of_token(mirror_of(YEN)));
    let [from, spender] = ["ann", "bob"].map(|it| to_alloy(Address::of_wallet(wallet(&zones, it))));
    call(&mut zones, "ann", token, IKanjoToken::approveCall { spender, value: U256::MAX });
    let (amount, memo) = (U256::from(10), String::new());
    let order = orderFromCall { from, to: spender, amount, maxFee: amount, memo };
    assert_eq!(call(&mut zones, "bob", token, order.clone()).0, ResultCode::Ok);
    assert_eq!(zones.settle(), ResultCode::Ok);
    zones.ok(Financial, &["ann"], Operation::RevokeAuthority { user: zones.fz.user("ann") });
    zones.sync();
    assert_eq!(call(&mut zones, "bob", token, order).0, ResultCode::Reverted);
}
