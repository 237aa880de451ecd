//! Ethereum transactions: envelopes, signatures and nonces.

use super::*;
use alloy_consensus::{SignableTransaction as _, TxEip1559, TxLegacy};
use alloy_eips::Encodable2718 as _;
use alloy_primitives::Signature;
use kanjo_evm::{EthereumTransaction, Message};
use kanjo_evm_abi::signature::EthereumKey;
use kanjo_ledger::BlockContext;
use kanjo_ledger::block::genesis_block;
use kanjo_ledger::block::validate::{DecodedBlock, check_all, reexecute};
use kanjo_types::signature::{KeyKind, SecretKey};
use kanjo_types::{TransactionBody, codec};

const OPEN: &[&str] = &["policy: p = freezable", "rules: registration open"];

pub(super) fn key(seed: u8) -> EthereumKey {
    EthereumKey::new(&SecretKey::from_seed(KeyKind::Secp256k1, [seed; 32]).unwrap()).unwrap()
}

fn payment(nonce: u64, amount: u128) -> TxEip1559 {
    let (to, input) = (to_alloy(FACADE).into(), transfer_input(key(2).address(), amount).into());
    TxEip1559 { chain_id: CHAIN_ID, nonce, gas_limit: 100_000, to, input, ..Default::default() }
}

fn envelope(state: &mut ScenarioState, raw: Vec<u8>) -> SignedTransaction {
    let body = TransactionBody::envelope(state.chain_id(), key(1).address(), raw);
    SignedTransaction { body, signatures: Vec::new() }
}

fn send(state: &mut ScenarioState, raw: Vec<u8>) -> Result<String, Refusal> {
    let signed = envelope(state, raw);
    state.submit(&signed).map(|entry| outcome(&entry))
}

#[test]
fn the_example_of_eip_155_has_its_sender() {
    let raw = hex!(
        "f86c098504a817c800825208943535353535353535353535353535353535353535880de0b6b3a76400008025a0"
        "28ef61340bd939bc2195fe537567866003e1a15d3c71ff63e1590620aa636276a067cbe9d8997f761aecb70330"
        "4b3800ccf555c9f3dc64214b297fb1966a3b6d83"
    );
    let sender = EthereumTransaction::decode(&raw).unwrap().sender().unwrap();
    assert_eq!(sender.to_string(), "0x9d8a62f656a8d1615c1294fd71e9cfb3e4855a4f");
    assert_eq!(sender, key(0x46).address());
}

#[test]
fn every_recorded_transaction_uses_its_nonce_once() {
    let state = &mut ledger(OPEN);
    let signed = |nonce, amount| key(1).sign_transaction(payment(nonce, amount));
    assert_eq!(send(state, signed(1, 5)), Err(Refusal::NonceTooHigh));
    assert_eq!(send(state, signed(0, 5)).unwrap(), "insufficient_funds");
    state.call("alice", FACADE, transfer_input(key(1).address(), 100));
    assert_eq!(send(state, signed(0, 5)), Err(Refusal::NonceTooLow), "it would succeed now");
    let starved = TxEip1559 { gas_limit: 21_000, ..payment(1, 5) };
    assert_eq!(send(state, key(1).sign_transaction(starved)).unwrap(), "out_of_gas");
    assert_eq!(send(state, signed(2, 5)).unwrap(), "ok");
    state.time_ms += 30 * 86_400_000;
    assert_eq!(send(state, signed(2, 5)), Err(Refusal::NonceTooLow));
    assert_eq!([1, 2].map(|seed| state.yen(key(seed).address())), [95, 5]);
    let user = key(1).address().user(state.chain_id());
    state.people.insert("sender".to_owned(), user);
    state.line("| | bank | suspends sender | ok |");
    assert_eq!(send(state, signed(3, 5)), Err(Refusal::SignerSuspended));
    state.chain().compare();
}

#[test]
fn a_transaction_of_another_chain_or_in_another_form_is_refused() {
    let (state, good) = (&mut ledger(OPEN), payment(0, 0));
    let unprotected = TxLegacy { gas_limit: 100_000, ..Default::default() };
    let signature = key(1).sign(unprotected.signature_hash());
    for raw in [
        key(1).sign_transaction(TxEip1559 { chain_id: 1, ..good.clone() }),
        key(1).sign_transaction(TxEip1559 { value: U256::ONE, ..good.clone() }),
        key(1).sign_transaction(TxEip1559 { gas_limit: 8_000_001, ..good.clone() }),
        unprotected.into_signed(signature).encoded_2718(),
        [key(1).sign_transaction(good.clone()), vec![0]].concat(),
    ] {
        assert_eq!(send(state, raw), Err(Refusal::InvalidEthereum));
    }
    let low = key(1).sign(good.signature_hash());
    let order: U256 =
        "0xfffffffffffffffffffffffffffffffebaaedce6af48a03bbfd25e8cd0364141".parse().unwrap();
    let high = good.clone().into_signed(Signature::new(low.r(), order - low.s(), !low.v()));
    for raw in [high.encoded_2718(), key(2).sign_transaction(good.clone())] {
        assert_eq!(send(state, raw), Err(Refusal::BadSignature));
    }
    let (canonical, alice) = (envelope(state, key(1).sign_transaction(good)), state.user("alice"));
    let theft = state.operation("alice", "pays 5 JPY to bob");
    let changes: [&dyn Fn(&mut TransactionBody); 4] = [
        &|body| body.author = alice,
        &|body| body.salt = 1,
        &|body| body.idempotency_key = Some("k".into()),
        &|body| body.operations.extend(theft.clone()),
    ];
    for change in changes {
        let mut signed = canonical.clone();
        change(&mut signed.body);
        assert_eq!(state.submit(&signed), Err(Refusal::InvalidEthereum));
    }
    assert_eq!(
        state.run_all("alice", canonical.body.operations.clone()),
        Err(Refusal::InvalidEthereum)
    );
    assert!(state.submit(&canonical).unwrap().result.is_ok());
}

#[test]
fn a_follower_checks_the_sender_even_if_the_same_block_registers_it() {
    let state = &mut ledger(&OPEN[..1]);
    let [own, forged] =
        [1, 2].map(|seed| envelope(state, key(seed).sign_transaction(payment(0, 0))));
    assert_eq!(state.submit(&own), Err(Refusal::UnknownAuthor));
    let register = state
        .signed("bank", vec![ContractOperation::Register { address: key(1).address() }.into()]);
    let is_valid = |block: &[&SignedTransaction]| {
        let (_, mut follower, _) = genesis_block(&state.chain.as_ref().unwrap().genesis);
        let raws = block.iter().map(|it| codec::to_bytes(*it).into()).collect();
        let decoded = DecodedBlock::new(follower.chain(), raws, |batch| follower.look_up(batch));
        let context = BlockContext { height: 1, time_ms: state.time_ms };
        let checked = check_all(vec![decoded.unwrap()]);
        checked
            .and_then(|mut it| reexecute(&mut follower, context, it.remove(0), &mut |_| Vec::new()))
            .is_ok()
    };
    assert!(is_valid(&[&register, &own]));
    assert!(
        !is_valid(&[&register, &forged])
            && !is_valid(&[&own])
            && !is_valid(&[&register, &own, &own])
    );
}

#[test]
fn a_simulation_changes_nothing() {
    let state = &mut ledger(OPEN);
    let (from, input) = (state.address("alice"), transfer_input(Address([9; 20]), 7).into());
    let block = BlockContext { height: 1, time_ms: state.time_ms };
    let ledger = &mut state.chain().ledger;
    let (outcome, _) = ledger
        .simulate(block, Message { from, to: Some(FACADE), input, ..Default::default() }, None)
        .unwrap();
    assert_eq!((outcome.result, outcome.logs.len(), ledger.block_work()), (ResultCode::Ok, 1, 0));
    state.line("| | alice | pays 1000 JPY to bob | ok |");
    state.chain().compare();
}
