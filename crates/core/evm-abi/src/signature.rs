//! Recoverable secp256k1 signatures, and the Ethereum addresses of keys.

use crate::from_alloy;
use alloy_consensus::{SignableTransaction as _, TxEip1559};
use alloy_eips::Encodable2718 as _;
use alloy_primitives::{B256, Signature};
use k256::ecdsa::{RecoveryId, SigningKey, VerifyingKey};
use kanjo_types::invariant::guaranteed;
use kanjo_types::signature::SecretKey;
use kanjo_types::{Address, PublicKey};

fn address_of_point(key: &VerifyingKey) -> Address {
    let point = key.to_sec1_point(false);
    let coordinates = guaranteed(point.as_bytes().get(1..), "a point follows its tag");
    from_alloy(alloy_primitives::Address::from_raw_public_key(coordinates))
}

/// Returns the Ethereum address of a secp256k1 key, or `None` for any other key.
#[must_use]
pub fn address_of(key: &PublicKey) -> Option<Address> {
    let PublicKey::Secp256k1(bytes) = key else { return None };
    VerifyingKey::from_sec1_bytes(bytes).ok().as_ref().map(address_of_point)
}

/// Returns the signer of `digest`, or `None` if the signature is invalid or has a high `s` (EIP-2).
#[must_use]
pub fn recover(signature: &Signature, digest: B256) -> Option<Address> {
    let [scalars @ .., _] = signature.as_bytes();
    let scalars = k256::ecdsa::Signature::from_slice(&scalars).ok();
    let scalars = scalars.filter(|scalars| scalars.normalize_s() == *scalars)?;
    let id = RecoveryId::new(signature.v(), false);
    VerifyingKey::recover_from_prehash(&digest.0, &scalars, id).ok().as_ref().map(address_of_point)
}

/// A secp256k1 key that signs as Ethereum does. It is zeroized on drop.
#[derive(Debug, Clone)]
pub struct EthereumKey(SigningKey);

impl EthereumKey {
    /// Returns `None` unless the key is a secp256k1 key.
    #[must_use]
    pub fn new(key: &SecretKey) -> Option<Self> {
        if let SecretKey::Secp256k1(key) = key { Some(Self(key.clone())) } else { None }
    }

    /// Returns the key's address.
    #[must_use]
    pub fn address(&self) -> Address {
        address_of_point(self.0.verifying_key())
    }

    /// Signs a digest deterministically (RFC 6979).
    #[must_use]
    pub fn sign(&self, digest: B256) -> Signature {
        let (signature, id) = self.0.sign_prehash_recoverable(&digest.0);
        Signature::from_bytes_and_parity(&signature.to_bytes(), id.is_y_odd()).normalized_s()
    }

    /// Signs a transaction and returns its EIP-2718 encoding.
    #[must_use]
    pub fn sign_transaction(&self, transaction: TxEip1559) -> Vec<u8> {
        let signature = self.sign(transaction.signature_hash());
        transaction.into_signed(signature).encoded_2718()
    }
}
