//! Integration tests of `kanjo-evm`. The ledger's tests cover contracts that move money.
#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a panic fails the test")]

mod bridge;
mod engine;
mod transactions;

use kanjo_evm_abi::signature::EthereumKey;
use kanjo_types::signature::{KeyKind, SecretKey};

fn key(seed: u8) -> EthereumKey {
    EthereumKey::new(&SecretKey::from_seed(KeyKind::Secp256k1, [seed; 32]).unwrap()).unwrap()
}
