//! Permits (EIP-2612), whose digests are computed by alloy.

use super::ethereum::key;
use super::*;
use alloy_sol_types::{SolStruct as _, eip712_domain, sol};
use kanjo_evm_abi::signature::EthereumKey;

sol! {
    struct Permit { address owner; address spender; uint256 value; uint256 nonce; uint256 deadline; }
    function permit(address owner, address spender, uint256 value, uint256 deadline, uint8 v, bytes32 r, bytes32 s);
    function nonces(address owner) returns (uint256);
}

const RULES: [&str; 3] =
    ["policy: p = freezable", "rules: registration open", "keys: alice = 1 of secp256k1"];

/// A permit for Bob to spend 10, and the domain in which it is signed.
struct Draft {
    permit: Permit,
    chain_id: u64,
    token: Address,
}

fn draft(state: &mut ScenarioState, owner: Address) -> Draft {
    let (owner, spender) = (to_alloy(owner), to_alloy(state.address("bob")));
    let read = state.call("bank", FACADE, noncesCall { owner }.abi_encode());
    let nonce = U256::from_be_slice(&last_call(&read).output);
    let permit = Permit { owner, spender, value: U256::from(10), nonce, deadline: U256::MAX };
    Draft { permit, chain_id: CHAIN_ID, token: FACADE }
}

fn submit(state: &mut ScenarioState, draft: &Draft, signer: &EthereumKey) -> String {
    let domain = eip712_domain! {
        name: state.chain().ledger.tokens().get(&JPY).unwrap().record.name.clone(),
        version: "1",
        chain_id: draft.chain_id,
        verifying_contract: to_alloy(draft.token),
    };
    let signature = signer.sign(draft.permit.eip712_signing_hash(&domain));
    let (v, r, s) = (27 + u8::from(signature.v()), signature.r().into(), signature.s().into());
    let Permit { owner, spender, value, deadline, .. } = draft.permit;
    let input = permitCall { owner, spender, value, deadline, v, r, s }.abi_encode();
    outcome(&state.call("bank", FACADE, input))
}

fn key_of(state: &ScenarioState, name: &str) -> EthereumKey {
    EthereumKey::new(&state.key_set(name).last_key()).unwrap()
}

#[test]
fn a_permit_works_once_before_its_deadline_and_only_in_its_domain() {
    let (state, owner) = (&mut ledger(&RULES), key(1).address());
    state.call("alice", FACADE, transfer_input(owner, 50));
    let changes: [fn(&mut Draft); 5] = [
        |it| it.chain_id += 1,
        |it| it.token = Address::of_token(TokenId(2)),
        |it| it.permit.nonce += U256::ONE,
        |it| it.permit.deadline = U256::from(1_000),
        |it| it.permit.spender = to_alloy(Address::MULTICALL),
    ];
    for change in changes {
        let mut wrong = draft(state, owner);
        change(&mut wrong);
        assert_eq!(submit(state, &wrong, &key(1)), "reverted");
    }
    let right = draft(state, owner);
    let results = [2, 1, 1].map(|seed| submit(state, &right, &key(seed)));
    assert_eq!(results, ["reverted", "ok", "reverted"]);
    let Permit { owner: from, spender: to, value, .. } = right.permit;
    state.call("bob", FACADE, IKanjoToken::transferFromCall { from, to, value }.abi_encode());
    state.line("balances: bob 10 JPY");
}

#[test]
fn a_frozen_or_suspended_party_stops_a_permit() {
    let state = &mut ledger(&RULES);
    let (alice, signer) = (state.address("alice"), key_of(state, "alice"));
    let permit = draft(state, alice);
    for (impose, lift, result) in [
        ("freezes user alice in JPY", "unfreezes user alice in JPY", "source_frozen"),
        ("freezes wallet bob in JPY", "unfreezes wallet bob in JPY", "delegate_frozen"),
        ("freezes all in JPY", "unfreezes all in JPY", "token_frozen"),
        ("suspends alice", "resumes alice", "user_suspended"),
        ("suspends bob", "resumes bob", "user_suspended"),
    ] {
        state.line(&format!("| | bank | {impose} | ok |"));
        assert_eq!(submit(state, &permit, &signer), result);
        assert_eq!(submit(state, &permit, &key(1)), "reverted", "a stranger learns nothing");
        state.line(&format!("| | bank | {lift} | ok |"));
    }
    assert_eq!(submit(state, &permit, &signer), "ok");
    // A transfer to the owner moves nothing, but would use the allowance up.
    state.line("| | bank | freezes user bob in JPY | ok |");
    let Permit { owner, value, .. } = permit.permit;
    let input = IKanjoToken::transferFromCall { from: owner, to: owner, value }.abi_encode();
    assert_eq!(outcome(&state.call("bob", FACADE, input)), "delegate_frozen");
}

#[test]
fn only_the_present_and_only_key_of_a_user_permits() {
    let keys = ["keys: new = 1 of secp256k1", "keys: shared = 2 of ed25519 secp256k1"];
    let state = &mut ledger(&[&RULES[..], &keys].concat());
    let alice = state.address("alice");
    let [old, new, shared] = ["alice", "new", "shared"].map(|name| key_of(state, name));
    let earlier = draft(state, alice);
    state.line("| | alice | revokes authority | ok |");
    assert_eq!(submit(state, &earlier, &old), "reverted");
    state.line("| | alice | changes keys to new | ok |");
    let permit = draft(state, alice);
    assert_eq!([&old, &new].map(|it| submit(state, &permit, it)), ["reverted", "ok"]);
    state.line("| | alice with new | changes keys to shared | ok |");
    let permit = draft(state, alice);
    assert_eq!(submit(state, &permit, &shared), "reverted");
}
