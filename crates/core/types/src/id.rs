//! Identifiers of chains, users, wallets, tokens and transactions.
//!
//! A user or wallet id is the first 16 bytes of a digest over the chain id and the defining fields.
//! A client can therefore compute an id before the ledger creates it, and ids are not valid across
//! chains. A wallet id takes its first six bits, which are its partition, from its owner. The text
//! form is bech32m (BIP 350) with the prefixes `kju` and `kjw`, whose checksum catches typos before
//! money moves.

use crate::access::Access;
use crate::codec::{self, deserialize_text};
use crate::hash::{self, Hash, ParseHashError, TAG_ITEM, TAG_USER, TAG_WALLET};
use borsh::{BorshDeserialize, BorshSerialize};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::fmt;
use std::str::FromStr;

/// An error in parsing an id.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ParseIdError {
    /// The text is not bech32m or has a wrong checksum.
    #[error("'{text}' is not a valid {expected} id (mistyped?); it looks like {expected_prefix}1…")]
    Mistyped {
        /// The input.
        text: String,
        /// The expected kind of id, such as `user` or `wallet`.
        expected: &'static str,
        /// The expected prefix, such as `kju` or `kjw`.
        expected_prefix: &'static str,
    },
    /// The text is a valid id of a different kind.
    #[error("'{text}' is a '{found}' id; a {expected} id starts with {expected_prefix}1")]
    WrongKind {
        /// The input.
        text: String,
        /// The prefix found.
        found: String,
        /// The expected kind of id, such as `user` or `wallet`.
        expected: &'static str,
        /// The expected prefix, such as `kju` or `kjw`.
        expected_prefix: &'static str,
    },
}

/// The text form of one type of 16-byte id.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct IdFormat {
    kind: &'static str,
    prefix: &'static str,
}

impl IdFormat {
    /// Parses an id of this type into its bytes.
    ///
    /// # Errors
    /// Returns [`ParseIdError`] if the text is mistyped or is an id of another type.
    pub fn parse(self, text: &str) -> Result<[u8; 16], ParseIdError> {
        let Self { kind: expected, prefix: expected_prefix } = self;
        let excerpt = || text.chars().take(80).collect::<String>();
        let mistyped = || ParseIdError::Mistyped { text: excerpt(), expected, expected_prefix };
        let parsed =
            bech32::primitives::decode::CheckedHrpstring::new::<bech32::Bech32m>(text.trim())
                .map_err(|_| mistyped())?;
        let found = parsed.hrp().to_lowercase();
        if found != expected_prefix {
            return Err(ParseIdError::WrongKind {
                text: excerpt(),
                found,
                expected,
                expected_prefix,
            });
        }
        // Require minimal, all-zero padding; otherwise one id would have several valid encodings.
        parsed.validate_segwit_padding().map_err(|_| mistyped())?;
        let bytes: Vec<u8> = parsed.byte_iter().collect();
        bytes.try_into().map_err(|_| mistyped())
    }

    /// Displays `id` as an id of this type.
    #[must_use]
    pub fn display(self, id: [u8; 16]) -> impl fmt::Display {
        fmt::from_fn(move |f| {
            let prefix = bech32::Hrp::parse_unchecked(self.prefix);
            f.pad(&bech32::encode::<bech32::Bech32m>(prefix, &id).map_err(|_| fmt::Error)?)
        })
    }
}

/// An id of 16 bytes.
pub(crate) trait ShortId {
    fn bytes(&self) -> [u8; 16];
}

macro_rules! bech32_id {
    ($(#[$doc:meta])* $name:ident, $kind:literal, $prefix:literal) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, BorshSerialize, BorshDeserialize)]
        pub struct $name(pub [u8; 16]);

        impl $name {
            /// The text form of these ids.
            pub const FORMAT: IdFormat = IdFormat { kind: $kind, prefix: $prefix };
        }

        impl ShortId for $name {
            fn bytes(&self) -> [u8; 16] {
                self.0
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                Self::FORMAT.display(self.0).fmt(f)
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(self, f)
            }
        }

        impl FromStr for $name {
            type Err = ParseIdError;

            fn from_str(text: &str) -> Result<Self, Self::Err> {
                Self::FORMAT.parse(text).map(Self)
            }
        }

        impl Serialize for $name {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.collect_str(self)
            }
        }

        impl<'de> Deserialize<'de> for $name {
            fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                deserialize_text(deserializer)
            }
        }
    };
}

bech32_id!(
    /// The id of a user: a person or company with keys and roles. Text form `kju1…`.
    UserId,
    "user",
    "kju"
);
bech32_id!(
    /// The id of a wallet, which holds one balance per token. Text form `kjw1…`.
    WalletId,
    "wallet",
    "kjw"
);

macro_rules! item_id {
    ($(#[$doc:meta])* $name:ident, $kind:literal, $prefix:literal) => {
        bech32_id!($(#[$doc])* $name, $kind, $prefix);

        impl $name {
            /// Derives the id of the item that operation number `operation` of `transaction`
            /// creates. `part` distinguishes several items of one operation, starting at 0. A
            /// client can compute the id before submitting.
            #[must_use]
            pub fn derive(transaction: TransactionId, operation: u32, part: u32) -> Self {
                let numbers = [operation.to_le_bytes(), part.to_le_bytes()];
                let parts = [&transaction.0.0[..], $prefix.as_bytes(), numbers.as_flattened()];
                Self(first_16(hash::digest(TAG_ITEM, &parts)))
            }
        }
    };
}

item_id!(
    /// The id of a hold. Text form `kjp1…`.
    PendingId,
    "hold",
    "kjp"
);
item_id!(
    /// The id of a bundle whose approvals are collected on the ledger. Text form `kjb1…`.
    BundleId,
    "bundle",
    "kjb"
);
item_id!(
    /// The id of a scheduled or recurring payment. Text form `kjs1…`.
    ScheduleId,
    "scheduled payment",
    "kjs"
);
item_id!(
    /// The id of an administrative action. Text form `kja1…`.
    ActionId,
    "administrative action",
    "kja"
);
item_id!(
    /// The id of a claim that a reversal left on a wallet. Text form `kjc1…`.
    ClaimId,
    "claim",
    "kjc"
);
item_id!(
    /// The id of a payment request. Text form `kjr1…`.
    PaymentRequestId,
    "payment request",
    "kjr"
);
item_id!(
    /// The id of a payment order in a business zone. Text form `kjo1…`.
    OrderId,
    "order",
    "kjo"
);

bech32_id!(
    /// The id of a netting among a set of members in one token. Text form `kjn1…`.
    NettingId,
    "netting",
    "kjn"
);

bech32_id!(
    /// The id of the light client that one zone keeps of another. Text form `kjz1…`.
    ClientId,
    "zone",
    "kjz"
);

bech32_id!(
    /// The id of a bridge to an EVM chain. Text form `kjg1…`.
    BridgeId,
    "bridge",
    "kjg"
);

macro_rules! hash_id {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(
            Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash,
            BorshSerialize, BorshDeserialize, Serialize, Deserialize,
        )]
        #[serde(transparent)]
        pub struct $name(pub Hash);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(self, f)
            }
        }

        impl FromStr for $name {
            type Err = ParseHashError;

            fn from_str(text: &str) -> Result<Self, Self::Err> {
                text.parse().map(Self)
            }
        }
    };
}

hash_id!(
    /// The digest of a genesis. It binds everything that is signed to one ledger.
    ChainId
);
hash_id!(
    /// The digest of a transaction's body, which its author signs.
    TransactionId
);

/// The id of a payment: a posting of a transaction. Text form `<64 hexadecimal digits>-<number>`.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, BorshSerialize, BorshDeserialize,
)]
pub struct PaymentId {
    /// The transaction.
    pub transaction: TransactionId,
    /// Zero-based number of the posting in the transaction.
    pub posting: u32,
}

/// An error in parsing a [`PaymentId`].
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("'{0}' is not a payment id: expected 64 hexadecimal digits, a hyphen and a number")]
pub struct ParsePaymentIdError(String);

impl fmt::Display for PaymentId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.transaction, self.posting)
    }
}

impl FromStr for PaymentId {
    type Err = ParsePaymentIdError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let parse = |(transaction, digits): (&str, &str)| {
            let posting =
                digits.parse().ok().filter(|number: &u32| number.to_string() == digits)?;
            Some(Self { transaction: transaction.parse().ok()?, posting })
        };
        let parsed = text.trim().split_once('-').and_then(parse);
        parsed.ok_or_else(|| ParsePaymentIdError(text.chars().take(80).collect()))
    }
}

impl Serialize for PaymentId {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for PaymentId {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserialize_text(deserializer)
    }
}

macro_rules! numbered_id {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(
            Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash,
            BorshSerialize, BorshDeserialize, Serialize, Deserialize,
        )]
        #[serde(transparent)]
        pub struct $name(pub u32);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }
    };
}

numbered_id!(
    /// The id of a currency or asset, assigned in order of creation. The first token of the genesis
    /// is 1.
    TokenId
);
numbered_id!(
    /// The id of a user-defined table or view, assigned in order of creation from 1.
    RelationId
);

impl UserId {
    /// Derives the id of the user that `access` and `number` define on `chain`. `number` lets one
    /// set of keys control several users.
    #[must_use]
    pub fn derive(chain: ChainId, access: &Access, number: u64) -> Self {
        let access = codec::to_bytes(access);
        Self(first_16(hash::digest(TAG_USER, &[&chain.0.0, &number.to_le_bytes(), &access])))
    }
}

impl WalletId {
    /// Derives the id of wallet `number` of `owner` on `chain`. It is in the owner's partition, so
    /// that a user's keys, wallets and balances are in one place.
    #[must_use]
    pub fn derive(chain: ChainId, owner: UserId, number: u64) -> Self {
        const PARTITION_BITS: u8 = 0b1111_1100;
        let digest = hash::digest(TAG_WALLET, &[&chain.0.0, &owner.0, &number.to_le_bytes()]);
        let mut id = first_16(digest);
        id[0] = owner.0[0] & PARTITION_BITS | id[0] & !PARTITION_BITS;
        Self(id)
    }
}

/// Truncates a digest to a 16-byte id.
pub(crate) fn first_16(hash: Hash) -> [u8; 16] {
    let mut id = [0u8; 16];
    id.iter_mut().zip(hash.0).for_each(|(to, from)| *to = from);
    id
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mistyped_wallet_is_refused() {
        let id = WalletId([7; 16]);
        let text = id.to_string();
        assert!(text.starts_with("kjw1"));
        assert_eq!(text.parse::<WalletId>(), Ok(id));
        let mut wrong = text.clone();
        let last = wrong.pop().expect("not empty");
        wrong.push(if last == 'q' { 'p' } else { 'q' });
        assert!(matches!(wrong.parse::<WalletId>(), Err(ParseIdError::Mistyped { .. })));
        assert!(matches!(text.parse::<UserId>(), Err(ParseIdError::WrongKind { .. })));
    }

    #[test]
    fn json_of_ids_accepts_owned_and_escaped_text() {
        let id = UserId([9; 16]);
        let json = serde_json::to_string(&id).expect("json");
        assert_eq!(serde_json::from_str::<UserId>(&json).expect("borrowed"), id);
        let value = serde_json::to_value(id).expect("json");
        assert_eq!(serde_json::from_value::<UserId>(value).expect("owned"), id);
    }
}
