//! Signing and verification: Ed25519 (ZIP 215), P-256 and secp256k1.
//!
//! The signed message is always a 32-byte digest with a domain tag. Ed25519 signs the digest as its
//! message. The two ECDSA curves use it as the prehash and require low `s` (BIP 62), so signatures
//! are not malleable.
//!
//! # Why ZIP 215
//! RFC 8032 does not specify whether verification multiplies by the cofactor or which point
//! encodings are accepted. Implementations differ, as do single and batch verification within one
//! implementation, and on a replicated ledger any difference causes a fork. ZIP 215 specifies both
//! points, and [`verify_batch`] accepts exactly the signatures that [`verify`] accepts.

use crate::access::PublicKey;
use crate::fast_path::FastPath;
use crate::hash::Hash;
use crate::invariant::{guaranteed, narrow};
use borsh::{BorshDeserialize, BorshSerialize};
use ed25519_zebra as zebra;
pub use kanjo_ed25519::limit_key_cache;
use kanjo_ed25519::{Signed, X};
use p256::ecdsa::signature::hazmat::{PrehashSigner, PrehashVerifier};
use serde::{Deserialize, Serialize};
use std::fmt;

/// The signature algorithm of an account key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum KeyKind {
    /// Ed25519, the default.
    Ed25519,
    /// NIST P-256.
    P256,
    /// secp256k1.
    Secp256k1,
}

/// The bytes are not a valid ECDSA secret key: zero, or not below the group order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("these 32 bytes are not a valid {0:?} secret key; generate new random bytes")]
pub struct SecretKeyError(KeyKind);

/// A secret key. It never leaves the client and is zeroized on drop.
pub enum SecretKey {
    /// Ed25519.
    Ed25519(zebra::SigningKey),
    /// NIST P-256.
    P256(p256::ecdsa::SigningKey),
    /// secp256k1.
    Secp256k1(k256::ecdsa::SigningKey),
}

impl fmt::Debug for SecretKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SecretKey(of {})", self.public())
    }
}

impl SecretKey {
    /// Creates a secret key from 32 cryptographically random bytes.
    ///
    /// # Errors
    /// Returns [`SecretKeyError`] for the few values that are not valid ECDSA keys.
    pub fn from_seed(kind: KeyKind, seed: [u8; 32]) -> Result<Self, SecretKeyError> {
        match kind {
            KeyKind::Ed25519 => Ok(Self::Ed25519(zebra::SigningKey::from(seed))),
            KeyKind::P256 => p256::ecdsa::SigningKey::from_slice(&seed)
                .map(Self::P256)
                .map_err(|_| SecretKeyError(kind)),
            KeyKind::Secp256k1 => k256::ecdsa::SigningKey::from_slice(&seed)
                .map(Self::Secp256k1)
                .map_err(|_| SecretKeyError(kind)),
        }
    }

    /// Returns the public key.
    ///
    /// # Panics
    /// Does not panic: a compressed SEC1 point always has 33 bytes.
    #[must_use]
    pub fn public(&self) -> PublicKey {
        match self {
            Self::Ed25519(key) => PublicKey::Ed25519(zebra::VerificationKeyBytes::from(key).into()),
            Self::P256(key) => {
                PublicKey::P256(sec1(key.verifying_key().to_sec1_point(true).as_bytes()))
            }
            Self::Secp256k1(key) => {
                PublicKey::Secp256k1(sec1(key.verifying_key().to_sec1_point(true).as_bytes()))
            }
        }
    }

    /// Signs a digest deterministically (RFC 8032, RFC 6979).
    ///
    /// # Panics
    /// Does not panic: a 32-byte prehash can always be signed.
    #[must_use]
    pub fn sign(&self, digest: &Hash) -> [u8; 64] {
        match self {
            Self::Ed25519(key) => key.sign(&digest.0).to_bytes(),
            Self::P256(key) => {
                let signed: Result<p256::ecdsa::Signature, _> = key.sign_prehash(&digest.0);
                guaranteed(signed.ok(), "a 32-byte prehash can be signed")
                    .normalize_s()
                    .to_bytes()
                    .into()
            }
            Self::Secp256k1(key) => {
                let signed: Result<k256::ecdsa::Signature, _> = key.sign_prehash(&digest.0);
                guaranteed(signed.ok(), "a 32-byte prehash can be signed")
                    .normalize_s()
                    .to_bytes()
                    .into()
            }
        }
    }
}

fn sec1(bytes: &[u8]) -> [u8; 33] {
    narrow(bytes, "compressed SEC1 points have 33 bytes")
}

/// Returns whether `key` is acceptable as an account key. It must be a point on its curve. An
/// Ed25519 key may use any ZIP 215 encoding but must not have small order, because anyone can sign
/// for such a key. A passkey is a digest, whose point is checked with each signature.
#[must_use]
pub fn is_key(key: &PublicKey) -> bool {
    match key {
        PublicKey::Ed25519(bytes) if FastPath::KeyCache.enter() => kanjo_ed25519::is_key(bytes),
        PublicKey::Ed25519(bytes) => kanjo_ed25519::is_key_uncached(bytes),
        PublicKey::P256(bytes) => p256_key(bytes).is_some(),
        PublicKey::Secp256k1(bytes) => k256_key(bytes).is_some(),
        PublicKey::Passkey(_) => true,
        PublicKey::Address(_) => false,
    }
}

/// Decompresses and caches Ed25519 keys in a batch, which makes [`is_key`] fast for each of them.
pub fn cache_keys<'a>(keys: impl Iterator<Item = &'a PublicKey>) {
    if !FastPath::KeyCache.enter() {
        return;
    }
    let encodings = keys.filter_map(|key| match key {
        PublicKey::Ed25519(bytes) => Some(*bytes),
        _ => None,
    });
    kanjo_ed25519::cache_keys(&encodings.collect::<Vec<_>>());
}

/// A cached x coordinate of an Ed25519 key, which saves a square root per signature verification.
/// Zero means unknown; no valid key has x = 0.
///
/// A hint is derived from the key, is validated before use and never affects a result, so all hints
/// compare equal.
#[derive(Debug, Clone, Copy, Default, BorshSerialize, BorshDeserialize)]
pub struct KeyHint(X);

impl KeyHint {
    /// Returns the hint for `key` from the key cache, or the unknown hint on a cache miss.
    #[must_use]
    pub fn for_key(key: &PublicKey) -> Self {
        match key {
            PublicKey::Ed25519(bytes) if FastPath::KeyCache.enter() => {
                Self(kanjo_ed25519::cached_key_x(bytes).unwrap_or_default())
            }
            _ => Self::default(),
        }
    }
}

impl PartialEq for KeyHint {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for KeyHint {}

/// Returns whether an X25519 key is safe for key agreement. Low-order points, including zero, are
/// not: anyone could impersonate a member admitted with such a key.
#[must_use]
pub fn is_agreement_key(key: &[u8; 32]) -> bool {
    use curve25519_dalek::{MontgomeryPoint, Scalar};
    // The low orders of the curve and of its twist divide 8, so exactly the low-order points map to
    // the identity, whose u coordinate is encoded as zero.
    let times_eight = MontgomeryPoint(*key) * Scalar::from(8u8);
    times_eight.0 != [0; 32]
}

/// Returns whether `point` (x, then y) is on P-256.
#[must_use]
pub fn is_p256_point(point: &[u8; 64]) -> bool {
    let sec1: Vec<u8> = std::iter::once(4).chain(*point).collect();
    p256::ecdsa::VerifyingKey::from_sec1_bytes(&sec1).is_ok()
}

/// Returns whether the key uses the compressed SEC1 form. Accepting the other 33-byte form (tag 5,
/// x only) would let one key count twice in a multisignature.
fn is_compressed(bytes: &[u8; 33]) -> bool {
    matches!(bytes, [2 | 3, ..])
}

fn p256_key(bytes: &[u8; 33]) -> Option<p256::ecdsa::VerifyingKey> {
    let key = p256::ecdsa::VerifyingKey::from_sec1_bytes(bytes).ok();
    key.filter(|_| is_compressed(bytes))
}

fn k256_key(bytes: &[u8; 33]) -> Option<k256::ecdsa::VerifyingKey> {
    let key = k256::ecdsa::VerifyingKey::from_sec1_bytes(bytes).ok();
    key.filter(|_| is_compressed(bytes))
}

/// Returns whether `signature` is a valid signature of `digest` by `key`. A passkey needs an
/// assertion as well: see [`crate::KeySignature::verify`].
#[must_use]
pub fn verify(key: &PublicKey, digest: &Hash, signature: &[u8; 64]) -> bool {
    match key {
        PublicKey::Ed25519(bytes) => zebra::VerificationKey::try_from(*bytes)
            .and_then(|key| key.verify(&zebra::Signature::from_bytes(signature), &digest.0))
            .is_ok(),
        PublicKey::P256(bytes) => {
            let key = p256_key(bytes);
            let signature = p256::ecdsa::Signature::from_slice(signature);
            match (key, signature) {
                (Some(key), Ok(signature)) => {
                    signature.normalize_s() == signature
                        && key.verify_prehash(&digest.0, &signature).is_ok()
                }
                _ => false,
            }
        }
        PublicKey::Secp256k1(bytes) => {
            let key = k256_key(bytes);
            let signature = k256::ecdsa::Signature::from_slice(signature);
            match (key, signature) {
                (Some(key), Ok(signature)) => {
                    signature.normalize_s() == signature
                        && key.verify_prehash(&digest.0, &signature).is_ok()
                }
                _ => false,
            }
        }
        PublicKey::Passkey(_) | PublicKey::Address(_) => false,
    }
}

/// A signature to verify.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SignatureCheck {
    /// The signer's public key.
    pub key: PublicKey,
    /// The signed digest.
    pub digest: Hash,
    /// The signature.
    pub signature: [u8; 64],
}

impl SignatureCheck {
    /// Returns the result of [`verify`].
    #[must_use]
    pub fn is_valid(&self) -> bool {
        verify(&self.key, &self.digest, &self.signature)
    }
}

/// Verifies many signatures and returns the result of [`verify`] for each, in order. Ed25519
/// signatures are batch-verified by `kanjo-ed25519`.
#[must_use]
pub fn verify_batch(checks: &[SignatureCheck]) -> Vec<bool> {
    verify_batch_with_hints(checks, &[])
}

/// Verifies like [`verify_batch`], where `hints[i]` is the hint for the key of `checks[i]`.
#[must_use]
pub fn verify_batch_with_hints(checks: &[SignatureCheck], hints: &[KeyHint]) -> Vec<bool> {
    if !FastPath::BatchVerification.enter() {
        return checks.iter().map(SignatureCheck::is_valid).collect();
    }
    let mut batch = Vec::with_capacity(checks.len());
    let mut xs = Vec::with_capacity(hints.len());
    let hints = hints.iter().copied().chain(std::iter::repeat(KeyHint::default()));
    // The transactions of a batch have one signature, and so have a manager and its customer.
    let mut previous = None;
    for (check @ SignatureCheck { key, digest, signature }, KeyHint(x)) in checks.iter().zip(hints)
    {
        if previous.replace(check) != Some(check)
            && let PublicKey::Ed25519(key) = *key
        {
            batch.push(Signed { key, message: digest.0, signature: *signature });
            xs.push((x != X::default()).then_some(x));
        }
    }
    let mut batch = kanjo_ed25519::verify_batch_with_hints(&batch, &xs).into_iter();
    let result = |run: &[SignatureCheck]| {
        let is_valid = run.first().is_some_and(|check| match check.key {
            PublicKey::Ed25519(_) => guaranteed(batch.next(), "every signature has a result"),
            _ => check.is_valid(),
        });
        std::iter::repeat_n(is_valid, run.len())
    };
    checks.chunk_by(PartialEq::eq).flat_map(result).collect()
}
