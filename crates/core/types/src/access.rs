//! Access control for users: a single key or an m-of-n multisignature.

use crate::hash::Hash;
use crate::passkey::{Assertion, AssertionError};
use crate::signature::{self, SignatureCheck};
use borsh::{BorshDeserialize, BorshSerialize};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::fmt;
use std::str::FromStr;

/// Maximum number of keys of a user.
pub const KEYS_MAX: usize = 16;

/// A public key of an account. Text form: `ed25519:<hex>`, `p256:<hex>`, `secp256k1:<hex>`,
/// `passkey:<hex>`, `address:<hex>`.
///
/// P-256 and secp256k1 keys are compressed SEC1 points (33 bytes).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, BorshSerialize, BorshDeserialize)]
pub enum PublicKey {
    /// Ed25519 under ZIP 215 rules.
    Ed25519([u8; 32]),
    /// ECDSA over NIST P-256 (hardware security modules).
    P256([u8; 33]),
    /// ECDSA over secp256k1 (Ethereum wallets).
    Secp256k1([u8; 33]),
    /// A WebAuthn credential: the digest of its P-256 point and its relying party.
    Passkey([u8; 32]),
    /// The address of an Ethereum key or a contract, which acts only in the EVM. No signature is
    /// valid for it.
    Address([u8; 20]),
}

// Every user's row holds an access, so a larger kind of key would cost memory for all of them.
const _: () = assert!(size_of::<Access>() <= 40);

/// An error in parsing a public key.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "'{0}' is not a public key: expected ed25519:<64 hex digits>, p256:<66>, secp256k1:<66> or \
     passkey:<64>"
)]
pub struct ParseKeyError(String);

impl fmt::Display for PublicKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Ed25519(bytes) => write!(f, "ed25519:{}", hex::encode(bytes)),
            Self::P256(bytes) => write!(f, "p256:{}", hex::encode(bytes)),
            Self::Secp256k1(bytes) => write!(f, "secp256k1:{}", hex::encode(bytes)),
            Self::Address(bytes) => write!(f, "address:{}", hex::encode(bytes)),
            Self::Passkey(bytes) => write!(f, "passkey:{}", hex::encode(bytes)),
        }
    }
}

impl fmt::Debug for PublicKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl FromStr for PublicKey {
    type Err = ParseKeyError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        fn bytes<const N: usize>(digits: &str) -> Option<[u8; N]> {
            let mut bytes = [0u8; N];
            hex::decode_to_slice(digits, &mut bytes).ok()?;
            Some(bytes)
        }
        let parsed = text.trim().split_once(':').and_then(|(kind, digits)| match kind {
            "ed25519" => bytes(digits).map(Self::Ed25519),
            "p256" => bytes(digits).map(Self::P256),
            "secp256k1" => bytes(digits).map(Self::Secp256k1),
            "passkey" => bytes(digits).map(Self::Passkey),
            "address" => bytes(digits).map(Self::Address),
            _ => None,
        });
        parsed.ok_or_else(|| ParseKeyError(text.chars().take(160).collect()))
    }
}

impl Serialize for PublicKey {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for PublicKey {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        crate::codec::deserialize_text(deserializer)
    }
}

/// The keys of a user and how many of them must sign. A single key must use [`Access::Single`], so
/// that the encoding is canonical.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Access {
    /// A single key.
    Single(PublicKey),
    /// A multisignature: `threshold` of `keys` must sign.
    Shared {
        /// Number of required signatures: 1 … `keys.len()`.
        threshold: u8,
        /// 2 … [`KEYS_MAX`] distinct keys, in ascending order.
        keys: Vec<PublicKey>,
    },
}

/// An error in validating a user's keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum AccessError {
    /// Shared access has fewer than two or more than [`KEYS_MAX`] keys.
    #[error("shared access needs 2 to 16 keys, got {0}; use the single form for one key")]
    KeyCount(usize),
    /// The threshold is zero or exceeds the number of keys.
    #[error(
        "invalid threshold {threshold} for {keys} keys; it must be from 1 to the number of keys"
    )]
    Threshold {
        /// The threshold.
        threshold: u8,
        /// Number of keys.
        keys: usize,
    },
    /// The keys are not in strictly ascending order.
    #[error("keys must be distinct and in ascending order")]
    KeyOrder,
    /// The key at this index is not a valid key of its kind.
    #[error("key {0} is not a point on its curve")]
    InvalidKey(usize),
}

impl Access {
    /// Creates an access with its keys in canonical order. One key yields [`Access::Single`].
    ///
    /// # Errors
    /// Returns [`AccessError`] if the keys or the threshold are invalid.
    pub fn new(threshold: u8, mut keys: Vec<PublicKey>) -> Result<Self, AccessError> {
        keys.sort_unstable();
        let access = match (keys.as_slice(), threshold) {
            ([key], 1) => Self::Single(*key),
            _ => Self::Shared { threshold, keys },
        };
        access.check()?;
        Ok(access)
    }

    /// Validates the key count, threshold and key order, and that every key is a point on its
    /// curve.
    ///
    /// # Errors
    /// Returns the first violation.
    pub fn check(&self) -> Result<(), AccessError> {
        if let Self::Shared { threshold, keys } = self {
            if !(2..=KEYS_MAX).contains(&keys.len()) {
                return Err(AccessError::KeyCount(keys.len()));
            }
            if *threshold == 0 || usize::from(*threshold) > keys.len() {
                return Err(AccessError::Threshold { threshold: *threshold, keys: keys.len() });
            }
            if !keys.is_sorted_by(|a, b| a < b) {
                return Err(AccessError::KeyOrder);
            }
        }
        match self.keys().iter().position(|key| !signature::is_key(key)) {
            Some(position) => Err(AccessError::InvalidKey(position)),
            None => Ok(()),
        }
    }

    /// Returns all keys.
    #[must_use]
    pub fn keys(&self) -> &[PublicKey] {
        match self {
            Self::Single(key) => std::slice::from_ref(key),
            Self::Shared { keys, .. } => keys,
        }
    }

    /// Returns the number of keys that must sign.
    #[must_use]
    pub fn threshold(&self) -> u8 {
        match self {
            Self::Single(_) => 1,
            Self::Shared { threshold, .. } => *threshold,
        }
    }
}

/// A signature over a transaction id by the key at index `key` of the author's [`Access`].
#[derive(Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct KeySignature {
    /// Zero-based index of the key.
    pub key: u8,
    /// What the authenticator signed, if the key is a passkey. For another key, the path of the
    /// transaction in a batch that was signed as one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub assertion: Option<Box<Assertion>>,
    /// 64 bytes: Ed25519 `R ‖ s`, or ECDSA `r ‖ s` with low `s`. JSON form: 128 hexadecimal digits.
    #[serde(with = "hex::serde")]
    pub signature: [u8; 64],
}

impl KeySignature {
    /// Encoded length without an assertion, in bytes.
    pub const PLAIN_BYTES: usize = 66;

    /// Creates the signature of a key that is not a passkey.
    #[must_use]
    pub const fn new(key: u8, signature: [u8; 64]) -> Self {
        Self { key, assertion: None, signature }
    }

    /// Returns the check that decides whether this is `key`'s signature of `digest`.
    ///
    /// # Errors
    /// Returns [`AssertionError`] if the assertion is invalid, missing or out of place.
    #[inline]
    pub fn check(&self, key: &PublicKey, digest: &Hash) -> Result<SignatureCheck, AssertionError> {
        match (&self.assertion, key) {
            (Some(assertion), _) => assertion.check(key, digest, &self.signature),
            (None, PublicKey::Passkey(_)) => Err(AssertionError::KeyKind),
            (None, _) => {
                Ok(SignatureCheck { key: *key, digest: *digest, signature: self.signature })
            }
        }
    }

    /// Returns whether this is `key`'s signature of `digest`.
    #[must_use]
    pub fn verify(&self, key: &PublicKey, digest: &Hash) -> bool {
        self.check(key, digest)
            .is_ok_and(|it| signature::verify(&it.key, &it.digest, &it.signature))
    }
}

impl fmt::Debug for KeySignature {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.key, hex::encode(self.signature))?;
        self.assertion.iter().try_for_each(|assertion| write!(f, ":{assertion:?}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::signature::{KeyKind, SecretKey};

    fn key(kind: KeyKind, seed: u8) -> PublicKey {
        SecretKey::from_seed(kind, [seed; 32]).expect("valid seed").public()
    }

    #[test]
    fn access_has_one_canonical_form() {
        let (a, b) = (key(KeyKind::Ed25519, 1), key(KeyKind::P256, 2));
        assert_eq!(Access::new(1, vec![a]), Ok(Access::Single(a)));
        assert_eq!(Access::new(2, vec![b, a]), Access::new(2, vec![a, b]));
        assert_eq!(Access::new(1, vec![a, a]), Err(AccessError::KeyOrder));
        assert_eq!(
            Access::new(3, vec![a, b]),
            Err(AccessError::Threshold { threshold: 3, keys: 2 })
        );
        assert!(Access::new(0, vec![a, b]).is_err());
        assert_eq!(Access::new(1, vec![]), Err(AccessError::KeyCount(0)));
        let off_curve = Access::Single(PublicKey::P256([0xff; 33]));
        assert_eq!(off_curve.check(), Err(AccessError::InvalidKey(0)));
    }

    #[test]
    fn key_text_round_trips() {
        for kind in [KeyKind::Ed25519, KeyKind::P256, KeyKind::Secp256k1] {
            let key = key(kind, 3);
            assert_eq!(key.to_string().parse::<PublicKey>(), Ok(key));
        }
        assert!("rsa:00".parse::<PublicKey>().is_err());
    }
}
