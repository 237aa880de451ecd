//! Multicall3 and the CREATE2 deployer.

use super::*;
use alloy_sol_types::sol;

sol! {
    struct Call3 { address target; bool allowFailure; bytes callData; }
    struct Answer { bool success; bytes returnData; }
    function aggregate3(Call3[] calls) returns (Answer[]);
}

const PLAIN: [&str; 2] = ["policy: p = freezable", "rules: registration open"];

fn aggregate(calls: &[(Address, bool, &[u8])]) -> Vec<u8> {
    let call = |&(target, may_fail, data): &(Address, bool, &[u8])| Call3 {
        target: to_alloy(target),
        allowFailure: may_fail,
        callData: data.to_vec().into(),
    };
    aggregate3Call { calls: calls.iter().map(call).collect() }.abi_encode()
}

#[test]
fn multicall_makes_calls_and_neither_predeploy_gets_money_or_allowances() {
    let mut state = ledger(&PLAIN);
    let alice = state.address("alice");
    let read = IKanjoToken::balanceOfCall { owner: to_alloy(alice) }.abi_encode();
    let calls = |may_fail| {
        aggregate(&[(FACADE, false, &read), (FACADE, may_fail, &transfer_input(alice, 1))])
    };
    let entry = state.call("alice", Address::MULTICALL, calls(true));
    let answers = aggregate3Call::abi_decode_returns(&last_call(&entry).output).unwrap();
    assert_eq!(U256::from_be_slice(&answers[0].returnData), U256::from(1_000));
    assert!(!answers[1].success);
    let failed = state.call("alice", Address::MULTICALL, calls(false));
    assert_eq!(outcome(&failed), "Multicall3: call failed");
    for address in [Address::MULTICALL, Address::CREATE2_DEPLOYER] {
        assert!(!state.chain().ledger.code(address).is_empty());
        let payment = state.call("alice", FACADE, transfer_input(address, 1));
        assert_eq!(outcome(&payment), "unknown_target_wallet");
        let approval = IKanjoToken::approveCall { spender: to_alloy(address), value: U256::ONE };
        assert_eq!(outcome(&state.call("alice", FACADE, approval.abi_encode())), "reverted");
        let register = ContractOperation::Register { address }.into();
        assert_eq!(state.run_all("bank", vec![register]), Err(Refusal::InvalidContract));
    }
}

#[test]
fn the_deployer_creates_the_address_of_ethereum_once() {
    let (mut state, salt, code) = (ledger(&PLAIN), [7; 32], creation("5f5ff3"));
    let deployer = alloy_primitives::address!("4e59b44847b379578588920cA78FbF26c0B4956C");
    let expected = kanjo_evm_abi::from_alloy(deployer.create2_from_code(salt, &code));
    let input = [&salt[..], &code].concat();
    let entry = state.call("alice", Address::CREATE2_DEPLOYER, input.clone());
    assert_eq!(last_call(&entry).output, expected.0);
    assert_eq!(state.chain().ledger.code(expected), hex!("5f5ff3"));
    assert_eq!(outcome(&state.call("alice", Address::CREATE2_DEPLOYER, input)), "reverted");
}

#[test]
fn the_deployer_serves_only_those_who_may_deploy() {
    let closed = ContractRules { open_deployment: false, ..ContractRules::open(CHAIN_ID) };
    let mut state = ledger_with(closed, &PLAIN);
    let (deployer, input) = (Address::CREATE2_DEPLOYER, [vec![0; 32], creation("00")].concat());
    // Runs the deployer's code by DELEGATECALL, and reverts if that does.
    let code = format!("365f5f375f5f365f73{}5af46025575f5ffd5b00", hex::encode(deployer.0));
    let deploy = ContractOperation::Deploy { from: state.wallet("bank"), code: creation(&code) };
    let delegating = last_call(&state.run("bank", deploy)).created.unwrap();
    assert_eq!(outcome(&state.call("alice", deployer, input.clone())), "not_permitted");
    for name in ["alice", "bank"] {
        let entry = state.call(name, Address::MULTICALL, aggregate(&[(deployer, false, &input)]));
        assert_eq!(outcome(&entry), "Multicall3: call failed");
        assert_eq!(outcome(&state.call(name, delegating, input.clone())), "reverted");
    }
    assert_eq!(outcome(&state.call("bank", deployer, input.clone())), "ok");
    let mut open = ledger(&PLAIN);
    let delegating = open.deploy(&code);
    assert_eq!(outcome(&open.call("alice", delegating, input)), "ok");
}
