//! Row keys and version links, which the records of every table share.
//!
//! A key that contains a type of a later module is constructed in that module.

use crate::hash::{self, Hash, TAG_ITEM};
use crate::id::{
    NettingId, PaymentId, RelationId, ShortId, TokenId, TransactionId, UserId, WalletId,
};
use borsh::{BorshDeserialize, BorshSerialize};
use serde::{Deserialize, Serialize};

/// Number of partitions per table. A row's partition is the top six bits of its key.
pub const PARTITIONS: usize = 64;

/// Version and hash links of a record.
#[derive(
    Clone,
    Copy,
    Debug,
    Default,
    PartialEq,
    Eq,
    BorshSerialize,
    BorshDeserialize,
    Serialize,
    Deserialize,
)]
pub struct Links {
    /// Version number, starting at 1.
    pub version: u64,
    /// Hash of the previous version, or zero.
    pub previous: Hash,
    /// Hash of the record of the transaction that created this version.
    pub transaction: Hash,
}

/// The key of a row in its table's tree: the row's natural key, right-padded with zeros. The byte
/// order equals the key order.
#[derive(
    Debug,
    Clone,
    Copy,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    BorshSerialize,
    BorshDeserialize,
    Serialize,
    Deserialize,
)]
#[serde(transparent)]
pub struct RowKey(pub crate::hash::Hash);

impl RowKey {
    /// The key of each partition's bound leaf, which sorts below every row.
    pub const MIN: Self = Self(Hash([0; 32]));
    /// The successor of the last row of a partition, which sorts above every row.
    pub const MAX: Self = Self(Hash([0xff; 32]));

    /// Concatenates and pads `parts`. Every lookup builds a key; when inlined with known lengths,
    /// this compiles to a few moves.
    #[inline]
    pub(crate) fn padded<const N: usize>(parts: [&[u8]; N]) -> Self {
        let mut key = [0u8; 32];
        let mut rest = key.as_mut_slice();
        for part in parts {
            let (place, after) = rest.split_at_mut(part.len());
            place.copy_from_slice(part);
            rest = after;
        }
        Self(crate::hash::Hash(key))
    }

    /// Returns the key of a user, and of its quota and suspension records.
    #[inline]
    #[must_use]
    pub fn user(id: UserId) -> Self {
        Self::padded([&id.0, &[]])
    }

    /// Returns the key of a wallet, and of its closure record.
    #[inline]
    #[must_use]
    pub fn wallet(id: WalletId) -> Self {
        Self::padded([&id.0, &[]])
    }

    /// Returns the key of a token (big-endian, so that byte order is numeric order).
    #[must_use]
    pub fn token(id: TokenId) -> Self {
        Self::padded([&id.0.to_be_bytes(), &[]])
    }

    /// Returns the key of a wallet's state in a token.
    #[inline]
    #[must_use]
    pub fn wallet_state(wallet: WalletId, token: TokenId) -> Self {
        Self::padded([&wallet.0, &token.0.to_be_bytes()])
    }

    /// Returns the key of an item with its own id: a hold, bundle, schedule, action,
    /// claim or netting.
    #[must_use]
    pub fn item(id: [u8; 16]) -> Self {
        Self::padded([&id, &[]])
    }

    /// Returns the key of a transaction's reversal in a token.
    #[must_use]
    pub fn reversal(original: TransactionId, token: TokenId) -> Self {
        Self(hash::digest(TAG_ITEM, &[&original.0.0, b"reversal", &token.0.to_be_bytes()]))
    }

    /// Returns the key of a user's attribute.
    #[must_use]
    pub fn attribute(user: UserId, name: &str) -> Self {
        let name = hash::digest(TAG_ITEM, &[b"attribute", name.as_bytes()]);
        let (halves, _) = name.0.as_chunks::<16>();
        let half = halves.first().copied().unwrap_or_default();
        Self::padded([&user.0, &half])
    }

    /// Returns the key of an epoch's membership (big-endian).
    #[must_use]
    pub fn epoch(epoch: u64) -> Self {
        Self::padded([&epoch.to_be_bytes(), &[]])
    }

    /// Returns the key of a relation (big-endian).
    #[must_use]
    pub fn relation(number: RelationId) -> Self {
        Self::padded([&number.0.to_be_bytes(), &[]])
    }

    /// Returns the key of a member's netting account (big-endian member number).
    #[must_use]
    pub fn netting_account(netting: NettingId, number: u16) -> Self {
        Self::padded([&netting.0, &number.to_be_bytes()])
    }

    /// Returns the key of a netting limit.
    #[must_use]
    pub fn netting_limit(token: TokenId, from: WalletId, to: Option<WalletId>) -> Self {
        let (kind, to) = to.map_or((0, [0; 16]), |to| (1, to.0));
        let token = token.0.to_be_bytes();
        Self(hash::digest(TAG_ITEM, &[&from.0, b"netting limit", &token, &[kind], &to]))
    }

    /// Returns the key of a payment's refunds. The keys of one transaction's payments are adjacent.
    #[must_use]
    pub fn refund(payment: PaymentId) -> Self {
        let (transaction, _) = payment.transaction.0.0.split_at(28);
        Self::padded([transaction, &payment.posting.to_be_bytes()])
    }

    /// Returns the row's partition: the top six bits of the key.
    #[inline]
    #[must_use]
    pub fn partition(&self) -> u16 {
        let [first, ..] = self.0.0;
        u16::from(first >> 2)
    }
}

/// A field that can be part of a concatenated key. Numbers are big-endian, so that the order of
/// keys is their numeric order.
pub(crate) trait KeyPart {
    fn key_bytes(&self) -> impl AsRef<[u8]>;
}

impl<T: ShortId> KeyPart for T {
    fn key_bytes(&self) -> impl AsRef<[u8]> {
        self.bytes()
    }
}

macro_rules! key_parts {
    ($($($type:ty),+ => |$it:ident| $bytes:expr;)*) => {$($(
        impl KeyPart for $type {
            #[inline]
            fn key_bytes(&self) -> impl AsRef<[u8]> {
                let $it = self;
                $bytes
            }
        }
    )+)*};
}

key_parts! {
    u8, u16, u32, u64 => |number| number.to_be_bytes();
    TokenId, RelationId => |id| id.0.to_be_bytes();
    Hash => |hash| hash.0;
    RowKey => |key| key.0.0;
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::ChainId;

    #[test]
    fn wallets_are_in_the_partition_of_their_owner() {
        for byte in 0..=u8::MAX {
            let owner = UserId([byte; 16]);
            let wallet = WalletId::derive(ChainId::default(), owner, u64::from(byte));
            let partition = RowKey::user(owner).partition();
            assert_eq!(RowKey::wallet(wallet).partition(), partition);
            assert_eq!(RowKey::wallet_state(wallet, TokenId(1)).partition(), partition);
        }
    }
}
