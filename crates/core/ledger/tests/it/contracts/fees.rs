//! A contract's balance changes by exactly what it sends and is sent, whatever the token's fee.

use super::*;
use kanjo_types::Amount;
use kanjo_types::money::{ActionRequest, AdminAction, Reason};

const POLICIES: [&str; 5] = [
    "policy: free = credit",
    "policy: refusing = credit, fee 10 + 100 bp to bank",
    "policy: deducting = credit, fee 10 + 100 bp to bank, contracts deduct",
    "policy: exempting = credit, fee 10 + 100 bp to bank, contracts exempt",
    "policy: p = credit, fee 10 + 100 bp to bank",
];

/// Returns a ledger under `policy`, and two contracts that anyone can make pay.
fn with_contracts(policy: &str) -> (ScenarioState, [Address; 2]) {
    let mut state = ledger(&POLICIES);
    state.line(&format!("| | bank | puts JPY under {policy} | ok |"));
    let contracts = [(); 2].map(|()| state.deploy_proxy(FACADE));
    (state, contracts)
}

/// Has Alice pay, or have `payer` pay if that is a contract.
fn pay(state: &mut ScenarioState, payer: Address, to: Address, amount: u128) -> String {
    outcome(&state.call("alice", payer, transfer_input(to, amount)))
}

#[test]
fn a_token_with_a_fee_is_refused_to_contracts_on_every_path() {
    let (mut state, [contract, _]) = with_contracts("refusing");
    assert_eq!(pay(&mut state, FACADE, contract, 100), "fee_refuses_contracts");
    state.run("alice", ContractOperation::Register { address: contract });
    let (from, to) = (state.wallet("alice"), contract.wallet(state.chain_id()));
    let (amount, reference) = (Amount(100), String::new());
    let transfer = Operation::Transfer { token: JPY, from, to, amount, reference };
    assert_eq!(outcome(&state.run("alice", transfer)), "fee_refuses_contracts");
    state.line("| | alice | pays 100 JPY to bob | ok |");
    state.line("balances: alice 889 JPY, bob 100 JPY, bank 11 JPY");
}

#[test]
fn a_contract_pays_exactly_what_it_sends_also_under_a_later_fee() {
    for (before, after, [alice, bob, bank]) in [
        ("exempting", "exempting", [485, 205, 15]),
        ("deducting", "deducting", [485, 189, 31]),
        ("free", "refusing", [500, 189, 16]),
        ("exempting", "refusing", [485, 189, 31]),
    ] {
        let (mut state, [first, second]) = with_contracts(before);
        let payee = state.address("bob");
        assert_eq!(pay(&mut state, FACADE, first, 500), "ok");
        state.line(&format!("| | bank | puts JPY under {after} | ok |"));
        // The last payment is smaller than its fee.
        for (from, to, amount) in [(first, second, 300), (first, payee, 200), (second, payee, 5)] {
            assert_eq!(pay(&mut state, from, to, amount), "ok", "{after}");
        }
        assert_eq!([first, second].map(|it| state.yen(it)), [0, 295], "{after}");
        state.line(&format!("balances: alice {alice} JPY, bob {bob} JPY, bank {bank} JPY"));
    }
}

#[test]
fn a_deposit_can_exceed_its_allowance_by_one_fee() {
    let (mut state, [vault, other]) = with_contracts("deducting");
    let [alice, bob] = ["alice", "bob"].map(|name| state.address(name));
    let approve = |state: &mut ScenarioState, owner, spender, value: u8| {
        let (spender, value) = (to_alloy(spender), U256::from(value));
        state.call("alice", owner, IKanjoToken::approveCall { spender, value }.abi_encode());
    };
    let pull = |state: &mut ScenarioState, [spender, from, to]: [Address; 3], value: u8| {
        let (from, to, value) = (to_alloy(from), to_alloy(to), U256::from(value));
        let input = IKanjoToken::transferFromCall { from, to, value }.abi_encode();
        outcome(&state.call("bob", spender, input))
    };
    approve(&mut state, FACADE, vault, 100);
    assert_eq!(pull(&mut state, [vault, alice, vault], 100), "ok");
    approve(&mut state, FACADE, vault, 15);
    let drained = [(); 3].map(|()| pull(&mut state, [vault, alice, vault], 1));
    assert_eq!(drained, ["ok", "ok", "reverted"]);
    approve(&mut state, vault, other, 50);
    assert_eq!(pull(&mut state, [other, vault, bob], 50), "ok");
    assert_eq!([alice, vault, bob].map(|it| state.yen(it)), [867, 52, 40]);
}

#[test]
fn a_contract_has_no_credit() {
    let (mut state, [contract, _]) = with_contracts("free");
    let alice = state.address("alice");
    let nonce = state.chain().ledger.nonce(alice);
    let future = kanjo_evm_abi::from_alloy(to_alloy(alice).create(nonce));
    for (address, result) in [(contract, "policy_forbids"), (future, "ok")] {
        state.run("bank", ContractOperation::Register { address });
        let (wallet, credit, floor) = (address.wallet(state.chain_id()), Amount(50), Amount::ZERO);
        let action =
            AdminAction::SetTerms { token: JPY, wallet, approved: false, class: 0, credit, floor };
        let reason = Reason { code: "TEST".to_owned(), reference: String::new() };
        let request = Box::new(ActionRequest { action, reason, expires_ms: 0 });
        let grant = Operation::Action { request, evidence: Vec::new() };
        assert_eq!(outcome(&state.run("bank", grant)), result);
    }
    assert_eq!(state.deploy_proxy(FACADE), future);
    assert_eq!(pay(&mut state, future, alice, 1), "insufficient_funds");
}
