//! Decoding, checking and sender recovery of Ethereum transactions.

use crate::key;
use alloy_consensus::TxEip1559;
use alloy_primitives::{Signature, U256, b256, hex, uint};
use kanjo_evm::{EthereumError, EthereumTransaction};
use kanjo_evm_abi::signature::recover;
use kanjo_types::Address;
use kanjo_types::contract::ContractRules;

/// The example of EIP-155, signed by the key whose bytes are all 0x46.
const EXAMPLE: [u8; 110] = hex!(
    "f86c098504a817c800825208943535353535353535353535353535353535353535880de0b6b3a76400008025"
    "a028ef61340bd939bc2195fe537567866003e1a15d3c71ff63e1590620aa636276"
    "a067cbe9d8997f761aecb703304b3800ccf555c9f3dc64214b297fb1966a3b6d83"
);

#[test]
fn the_example_of_eip_155_has_its_published_signature_and_sender() {
    let transaction = EthereumTransaction::decode(&EXAMPLE).unwrap();
    let digest = b256!("daf5a779ae972f972197303d7b574746c7ef83eadac0f2791ad23db92e4c8e53");
    assert_eq!(key(0x46).sign(digest), *transaction.0.signature());
    assert_eq!(transaction.sender(), Ok(Address(hex!("9d8a62f656a8d1615c1294fd71e9cfb3e4855a4f"))));
    assert_eq!(transaction.nonce(), 9);
}

#[test]
fn a_truncated_or_extended_transaction_is_malformed() {
    let extended = [&EXAMPLE[..], &[0]].concat();
    for length in (0..=extended.len()).filter(|length| *length != EXAMPLE.len()) {
        let error = EthereumTransaction::decode(&extended[..length]).unwrap_err();
        assert_eq!(error, EthereumError::Malformed, "{length} bytes");
    }
}

#[test]
fn a_signature_with_a_high_s_has_no_signer() {
    let order = uint!(0xfffffffffffffffffffffffffffffffebaaedce6af48a03bbfd25e8cd0364141_U256);
    let digest = [7; 32].into();
    let low = key(1).sign(digest);
    assert_eq!(recover(&low, digest), Some(key(1).address()));
    assert_eq!(recover(&Signature::new(low.r(), order - low.s(), !low.v()), digest), None);
}

#[test]
fn each_rule_refuses_just_beyond_its_bound() {
    let rules = ContractRules { gas_limit: 50_000, ..ContractRules::open(7) };
    let check = |change: fn(&mut TxEip1559)| {
        let mut transaction = TxEip1559 { chain_id: 7, gas_limit: 21_000, ..Default::default() };
        change(&mut transaction);
        EthereumTransaction::decode(&key(1).sign_transaction(transaction))?.check(&rules)
    };
    assert_eq!(check(|it| it.gas_limit = 50_000), Ok(()));
    assert_eq!(check(|it| it.gas_limit = 50_001), Err(EthereumError::GasLimit(50_000)));
    assert_eq!(check(|it| it.gas_limit = 20_999), Err(EthereumError::IntrinsicGas));
    assert_eq!(check(|it| it.chain_id = 8), Err(EthereumError::Chain(7)));
    assert_eq!(check(|it| it.value = U256::ONE), Err(EthereumError::Value));
    assert_eq!(check(|it| it.input = vec![0; 49_152].into()), Ok(()));
    assert_eq!(check(|it| it.input = vec![0; 49_153].into()), Err(EthereumError::TooLarge));
}
