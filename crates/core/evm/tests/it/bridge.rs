//! Batches and their attestations.

use crate::key;
use kanjo_evm_abi::bridge::{Acknowledgement, Batch, Domain, is_attested};
use kanjo_evm_abi::signature::EthereumKey;
use kanjo_types::bridge::BridgeDirection::{Inbound, Outbound};
use kanjo_types::bridge::BridgeSigners;
use kanjo_types::{Address, ChainId, Hash, ResultCode};
use std::collections::BTreeSet;

#[test]
fn a_batch_has_one_encoding_and_at_most_16_items() {
    let batch = |count| Batch {
        acknowledgements: (1..=count)
            .map(|it| Acknowledgement::new(it, Hash::ZERO, ResultCode::Ok))
            .collect(),
        ..Batch::default()
    };
    assert_eq!(Batch::decode(&batch(16).encode()), Some(batch(16)));
    assert_eq!(Batch::decode(&batch(17).encode()), None);
    assert_eq!(Batch::decode(&[batch(1).encode(), vec![0; 32]].concat()), None);
}

#[test]
fn a_digest_binds_the_batch_the_direction_and_both_chains() {
    let domain = Domain { ledger: ChainId(Hash::ZERO), chain_id: 1, contract: Address::ZERO };
    let digests = [
        domain.digest(Inbound, b"a"),
        domain.digest(Inbound, b"b"),
        domain.digest(Outbound, b"a"),
        Domain { ledger: ChainId(Hash([1; 32])), ..domain }.digest(Inbound, b"a"),
        Domain { chain_id: 2, ..domain }.digest(Inbound, b"a"),
        Domain { contract: Address([1; 20]), ..domain }.digest(Inbound, b"a"),
    ];
    assert_eq!(BTreeSet::from(digests).len(), digests.len());
}

#[test]
fn an_attestation_needs_enough_distinct_signers_in_order_and_no_stranger() {
    let (mut keys, digest) = ([1, 2, 3, 4].map(key), [7; 32].into());
    keys.sort_by_key(EthereumKey::address);
    let addresses = keys[..3].iter().map(EthereumKey::address).collect();
    let trusted = BridgeSigners { addresses, threshold: 2 };
    let accepts = |signers: &[usize]| {
        let signatures = signers.iter().flat_map(|it| keys[*it].sign(digest).as_bytes());
        is_attested(&trusted, digest, &signatures.collect::<Vec<_>>())
    };
    assert!(accepts(&[0, 2]) && accepts(&[0, 1, 2]));
    for signers in [&[][..], &[0], &[0, 0], &[2, 0], &[0, 3], &[0, 1, 3]] {
        assert!(!accepts(signers), "{signers:?}");
    }
}
