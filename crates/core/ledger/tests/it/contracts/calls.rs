//! Calls from ordinary transactions: authorization, atomicity and limits.

use super::*;
use crate::common::effects;
use kanjo_types::{Access, Table};

const PLAIN: &str = "policy: p = freezable";

#[test]
fn only_the_owner_calls_and_only_contracts_are_called() {
    let mut state = ledger(&[PLAIN]);
    let (from, bob) = (state.wallet("alice"), state.address("bob"));
    let theft = ContractOperation::Call { from, to: FACADE, input: transfer_input(bob, 1) };
    assert_eq!(outcome(&state.run("bob", theft.clone())), "not_wallet_owner");
    for to in [bob, Address::LEDGER, Address::of_token(TokenId(2)), Address([9; 20])] {
        assert_eq!(outcome(&state.call("alice", to, Vec::new())), "unknown_contract");
    }
    let mut without = ScenarioState::new();
    [PLAIN, START].iter().for_each(|line| without.line(line));
    assert_eq!(outcome(&without.run("alice", theft)), "contracts_disabled");
    let closed = ContractRules { open_deployment: false, ..ContractRules::open(CHAIN_ID) };
    let mut state = ledger_with(closed, &[PLAIN]);
    for (name, result) in [("alice", "not_permitted"), ("bank", "ok")] {
        let deploy = ContractOperation::Deploy { from: state.wallet(name), code: creation("00") };
        assert_eq!(outcome(&state.run(name, deploy)), result);
    }
}

#[test]
fn a_transaction_with_calls_is_atomic() {
    let mut state = ledger(&[PLAIN]);
    let (from, bob) = (state.wallet("alice"), state.address("bob"));
    let call = |amount| {
        ContractOperation::Call { from, to: FACADE, input: transfer_input(bob, amount) }.into()
    };
    let native = state.operation("alice", "pays 600 JPY to bob").pop().unwrap();
    let reverted = state.run_all("alice", vec![native.clone(), call(300), call(300)]).unwrap();
    assert_eq!((reverted.failed_operation, effects(&reverted)), (Some(2), 1));
    assert_eq!(outcome(&reverted), "insufficient_funds");
    assert_eq!(effects(&state.run_all("alice", vec![call(600), native.clone()]).unwrap()), 0);
    let paid = state.run_all("alice", vec![call(100), native, call(200)]).unwrap();
    assert_eq!((paid.evm_receipt().unwrap().logs().count(), state.yen(bob)), (2, 900));
}

#[test]
fn an_allowance_covers_the_fee_and_ends_with_a_suspension() {
    let mut state = ledger(&["policy: p = fee 2 + 0 bp to bank"]);
    let [from, to] = ["alice", "bob"].map(|name| to_alloy(state.address(name)));
    state.call(
        "alice",
        FACADE,
        IKanjoToken::approveCall { spender: to, value: U256::from(20) }.abi_encode(),
    );
    let take = |state: &mut ScenarioState, amount: u8| {
        let input =
            IKanjoToken::transferFromCall { from, to, value: U256::from(amount) }.abi_encode();
        outcome(&state.call("bob", FACADE, input))
    };
    assert_eq!([19, 10, 7].map(|amount| take(&mut state, amount)), ["reverted", "ok", "reverted"]);
    state.line("| | bank | suspends alice | ok |");
    assert_eq!(take(&mut state, 1), "user_suspended");
    state.line("balances: alice 988 JPY, bob 10 JPY");
}

/// Lets `spender` take Alice's money through the facade.
fn approve(state: &mut ScenarioState, spender: Address) {
    let approval = IKanjoToken::approveCall { spender: to_alloy(spender), value: U256::from(100) };
    assert_eq!(outcome(&state.call("alice", FACADE, approval.abi_encode())), "ok");
}

/// Has Bob call `contract` to move 1 from Alice to the bank, and returns the outcome.
fn spend(state: &mut ScenarioState, contract: Address) -> String {
    let [from, to] = ["alice", "bank"].map(|name| to_alloy(state.address(name)));
    let input = IKanjoToken::transferFromCall { from, to, value: U256::ONE }.abi_encode();
    outcome(&state.call("bob", contract, input))
}

#[test]
fn a_frozen_spender_or_caller_moves_nobodys_money() {
    let mut state = ledger(&[PLAIN]);
    // Passes its input to the facade, and ignores the result.
    let relay = state.deploy(&format!("365f5f375f5f365f5f73{}5af100", hex::encode(FACADE.0)));
    let bob = state.address("bob");
    [bob, relay].into_iter().for_each(|spender| approve(&mut state, spender));
    for target in ["wallet", "user"] {
        state.line(&format!("| | bank | freezes {target} bob in JPY outgoing | ok |"));
        assert_eq!(
            [FACADE, relay].map(|it| spend(&mut state, it)),
            ["delegate_frozen", "caller_frozen"]
        );
        state.line(&format!("| | bank | unfreezes {target} bob in JPY | ok |"));
    }
    assert_eq!([FACADE, relay].map(|it| spend(&mut state, it)), ["ok"; 2]);
    state.line("balances: alice 998 JPY");
}

#[test]
fn a_frozen_holder_has_no_contract_emit_a_transfer_that_moves_nothing() {
    let mut state = ledger(&[PLAIN]);
    // Passes its input to the facade, and ignores the result.
    let relay = state.deploy(&format!("365f5f375f5f365f5f73{}5af100", hex::encode(FACADE.0)));
    assert_eq!(outcome(&state.call("alice", FACADE, transfer_input(relay, 5))), "ok");
    let [from, to] = ["alice", "bob"].map(|name| to_alloy(state.address(name)));
    let in_own_name = IKanjoToken::transferFromCall { from, to, value: U256::ZERO }.abi_encode();
    let outcomes = |state: &mut ScenarioState, caller: &str| {
        [in_own_name.clone(), transfer_input(relay, 5)]
            .map(|input| outcome(&state.call(caller, relay, input)))
    };
    assert_eq!(outcomes(&mut state, "alice"), ["ok"; 2]);
    state.line("| | bank | freezes wallet alice in JPY outgoing | ok |");
    assert_eq!(outcomes(&mut state, "alice"), ["caller_frozen"; 2]);
    assert_eq!(outcomes(&mut state, "bob"), ["ok"; 2], "the freeze stays private");
}

#[test]
fn a_frozen_holder_emits_no_transfer_of_nothing_or_to_itself() {
    let mut state = ledger(&[PLAIN]);
    let [alice, bob] = ["alice", "bob"].map(|name| state.address(name));
    let outcomes = |state: &mut ScenarioState| {
        [(alice, 5), (alice, 0), (bob, 0)]
            .map(|(to, amount)| outcome(&state.call("alice", FACADE, transfer_input(to, amount))))
    };
    assert_eq!(outcomes(&mut state), ["ok"; 3]);
    state.line("| | bank | freezes wallet alice in JPY outgoing | ok |");
    assert_eq!(outcomes(&mut state), ["source_frozen"; 3]);
    let (from, to, value) = (to_alloy(alice), to_alloy(bob), U256::ZERO);
    let probe = IKanjoToken::transferFromCall { from, to, value }.abi_encode();
    assert_eq!(outcome(&state.call("bob", FACADE, probe)), "ok", "the freeze stays private");

    state.line("| | bank | unfreezes wallet alice in JPY | ok |");
    state.line("| | bank | freezes wallet alice in JPY incoming | ok |");
    assert_eq!(outcomes(&mut state), ["target_frozen", "target_frozen", "ok"]);
    let probe = transfer_input(alice, 0);
    assert_eq!(outcome(&state.call("bob", FACADE, probe)), "ok", "the freeze stays private");
}

#[test]
fn money_sent_to_the_token_itself_is_refused() {
    let mut state = ledger(&[PLAIN]);
    for to in [FACADE, Address::LEDGER] {
        assert_eq!(
            outcome(&state.call("alice", FACADE, transfer_input(to, 1))),
            "unknown_target_wallet"
        );
    }
}

#[test]
fn a_revocation_ends_every_allowance() {
    let mut state = ledger(&[PLAIN]);
    let [alice, bob] = ["alice", "bob"].map(|name| state.address(name));
    approve(&mut state, bob);
    state.line("| | alice | revokes authority | ok |");
    let query = IKanjoToken::allowanceCall { owner: to_alloy(alice), spender: to_alloy(bob) };
    assert_eq!(last_call(&state.call("bob", FACADE, query.abi_encode())).output, [0; 32]);
    assert_eq!(spend(&mut state, FACADE), "reverted");
    approve(&mut state, bob);
    assert_eq!(spend(&mut state, FACADE), "ok");
}

#[test]
fn an_address_gets_one_wallet_under_the_registration_rules_and_nobody_signs_for_it() {
    let (mut state, address) = (ledger(&[PLAIN]), Address([9; 20]));
    let pay = |state: &mut ScenarioState, to| {
        outcome(&state.call("alice", FACADE, transfer_input(to, 5)))
    };
    assert_eq!(pay(&mut state, address), "unknown_target_wallet");
    for (name, result) in [("alice", "not_permitted"), ("bank", "ok"), ("alice", "ok")] {
        assert_eq!(outcome(&state.run(name, ContractOperation::Register { address })), result);
    }
    let (contract, chain) = (state.deploy("00"), state.chain_id());
    assert_eq!([address, contract].map(|to| pay(&mut state, to)), ["ok"; 2]);
    for to in [Address::of_wallet(address.wallet(chain)), FACADE, Address::LEDGER] {
        assert_eq!(pay(&mut state, to), "unknown_target_wallet");
    }
    let mut forged =
        state.signed("alice", vec![Operation::Parties { users: vec![address.user(chain)] }]);
    assert_eq!(state.submit(&forged), Err(Refusal::SignatureCount));
    forged.signatures.push(kanjo_types::KeySignature::new(1, [0; 64]));
    assert_eq!(state.submit(&forged), Err(Refusal::BadSignature));
    let access: Access = Address([8; 20]).access();
    assert_eq!(
        state.run_all("bank", vec![Operation::CreateUser { access, number: 0 }]),
        Err(Refusal::InvalidKeys)
    );
}

#[test]
fn bombs_end_in_a_typed_failure_and_leave_only_a_receipt() {
    let rules = ContractRules { gas_limit: 3_000_000, ..ContractRules::open(CHAIN_ID) };
    let mut state = ledger_with(rules, &[PLAIN]);
    // BLAKE2F with 400,000 rounds, whose failure is ignored.
    let rounds = "62061a8060e01b5f525f5f60d55f60095afa00";
    for (what, runtime, result) in [
        ("an endless loop", "5b5f56", "out_of_gas"),
        ("4 GiB of memory", "63ffffffff51", "out_of_gas"),
        ("endless storage", "5b5a5a555f56", "out_of_gas"),
        ("a log of 256 KiB", "620400005fa0", "work_limit"),
        ("too much cryptography", rounds, "out_of_gas"),
        ("an invalid opcode", "fe", "contract_halted"),
        ("512 KiB of revert data", "620800005ffd", "reverted"),
    ] {
        let contract = state.deploy(runtime);
        let entry = state.call("alice", contract, Vec::new());
        assert_eq!((outcome(&entry).as_str(), effects(&entry)), (result, 1), "{what}");
        assert!(kanjo_types::codec::length(&entry.rows[0].record) < 2_400, "{what}");
    }
    let within = state.deploy(&rounds.replace("061a80", "0186a0"));
    let call =
        ContractOperation::Call { from: state.wallet("alice"), to: within, input: Vec::new() };
    let entry = state.run_all("alice", vec![call.clone().into(); 5]).unwrap();
    assert_eq!(entry.failed_operation, Some(3), "the calls share one budget");
    let burners = [(); 8].map(|()| {
        let signed = state.signed("alice", vec![call.clone().into()]);
        state.chain().admit(&signed).unwrap()
    });
    let time_ms = state.time_ms;
    assert_eq!(
        state.chain().block(time_ms, &burners).iter().flatten().count(),
        6,
        "the block fills"
    );
}

#[test]
fn receipts_do_not_accumulate_in_the_state() {
    let mut state = ledger(&[PLAIN]);
    let contract = state.deploy("00");
    (0..200).for_each(|_| assert!(state.call("alice", contract, Vec::new()).result.is_ok()));
    assert!(state.chain().ledger.auxiliary(Table::EvmReceipts).len() <= 64);
}
