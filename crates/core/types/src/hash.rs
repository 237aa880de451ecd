//! SHA-256 with domain separation.
//!
//! A digest is `SHA-256(tag ‖ parts…)`, where `tag` is ASCII padded with zeros to 16 bytes. No tag
//! is a prefix of another, so an input hashed for one purpose can never be interpreted as an input
//! for another.

use crate::codec;
use crate::fast_path::FastPath;
use crate::invariant::guaranteed;
use borsh::{BorshDeserialize, BorshSerialize};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use smallvec::SmallVec;
use std::cell::Cell;
use std::fmt;
use std::str::FromStr;

/// A 32-byte SHA-256 or BLAKE3 digest. Text form: 64 lower-case hexadecimal digits.
#[derive(
    Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, BorshSerialize, BorshDeserialize,
)]
pub struct Hash(pub [u8; 32]);

impl Hash {
    /// The all-zero hash, which means "no previous version".
    pub const ZERO: Self = Self([0; 32]);

    /// Returns `true` for [`Hash::ZERO`].
    #[must_use]
    pub fn is_zero(&self) -> bool {
        *self == Self::ZERO
    }
}

impl fmt::Display for Hash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

impl fmt::Debug for Hash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// An error in parsing a hash.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("'{0}' is not a hash: expected 64 hexadecimal digits")]
pub struct ParseHashError(String);

impl FromStr for Hash {
    type Err = ParseHashError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let mut bytes = [0u8; 32];
        hex::decode_to_slice(text.trim(), &mut bytes)
            .map_err(|_| ParseHashError(text.chars().take(80).collect()))?;
        Ok(Self(bytes))
    }
}

impl Serialize for Hash {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Hash {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        crate::codec::deserialize_text(deserializer)
    }
}

/// A domain separation tag: the first 16 bytes of the hash input.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Tag(pub &'static [u8; 16]);

/// A transaction body, whose digest is the transaction id.
pub const TAG_TRANSACTION: Tag = Tag(b"kanjo/tx-id/v1\0\0");
/// The signatures of a transaction.
pub const TAG_WITNESS: Tag = Tag(b"kanjo/witness/1\0");
/// One version of a record.
pub const TAG_RECORD: Tag = Tag(b"kanjo/record/1\0\0");
/// The hash of a spent wallet state, which a transaction record must not reveal.
pub const TAG_SPENT: Tag = Tag(b"kanjo/spent/1\0\0\0");
/// The postings that led to a version of a wallet state.
pub const TAG_JOURNAL: Tag = Tag(b"kanjo/journal/1\0");
/// A block header.
pub const TAG_HEADER: Tag = Tag(b"kanjo/header/1\0\0");
/// Domain tag of a sub-block's hash.
pub const TAG_SUB_BLOCK: Tag = Tag(b"kanjo/subblock/1");
/// A vote for a header.
pub const TAG_VOTE: Tag = Tag(b"kanjo/vote/1\0\0\0\0");
/// A leader's block proposal, signed before any node appends it.
pub const TAG_PROPOSAL: Tag = Tag(b"kanjo/proposal/1");
/// A block's Proof of Integrity challenge.
pub const TAG_CHALLENGE: Tag = Tag(b"kanjo/challeng/1");
/// The response to a Proof of Integrity challenge.
pub const TAG_INTEGRITY: Tag = Tag(b"kanjo/integrit/1");
/// A node's certificate.
pub const TAG_MEMBER: Tag = Tag(b"kanjo/member/1\0\0");
/// A membership notice that members sign.
pub const TAG_NOTICE: Tag = Tag(b"kanjo/notice/1\0\0");
/// The digest that governors sign for a header in a disaster recovery.
pub const TAG_RECOVERY: Tag = Tag(b"kanjo/recovery/1");
/// A receipt.
pub const TAG_RECEIPT: Tag = Tag(b"kanjo/receipt/1\0");
/// A genesis, whose digest is the chain id.
pub const TAG_GENESIS: Tag = Tag(b"kanjo/genesis/1\0");
/// A passkey's point and relying party, whose digest is its public key.
pub const TAG_PASSKEY: Tag = Tag(b"kanjo/passkey/1\0");
/// A sign-in to the API with a user's key, which can therefore never be a transaction id.
pub const TAG_SIGN_IN: Tag = Tag(b"kanjo/sign-in/1\0");
/// A user id.
pub const TAG_USER: Tag = Tag(b"kanjo/user-id/1\0");
/// The id of a mirror user.
pub const TAG_MIRROR_USER: Tag = Tag(b"kanjo/mirror/1\0\0");
/// The keys that signed an order.
pub const TAG_ORDER_KEYS: Tag = Tag(b"kanjo/ord-keys/1");
/// A wallet id.
pub const TAG_WALLET: Tag = Tag(b"kanjo/wallet/1\0\0");
/// The id of an item that an operation creates, such as a hold, bundle or action.
pub const TAG_ITEM: Tag = Tag(b"kanjo/item/1\0\0\0\0");
/// The id of a netting.
pub const TAG_NETTING: Tag = Tag(b"kanjo/net-id/1\0\0");
/// A salted commitment to a personal attribute.
pub const TAG_ATTRIBUTE: Tag = Tag(b"kanjo/attrib/1\0\0");
/// An author's idempotency key.
pub const TAG_IDEMPOTENCY: Tag = Tag(b"kanjo/idem-key/1");
/// The content of a transaction that has an idempotency key.
pub const TAG_CONTENT: Tag = Tag(b"kanjo/content/1\0");
/// An external id.
pub const TAG_EXTERNAL_ID: Tag = Tag(b"kanjo/ext-id/1\0\0");
/// The user records of all signers of a multi-party transaction.
pub const TAG_SIGNERS: Tag = Tag(b"kanjo/signers/1\0");
/// The digest suffix of a row key in a user-defined table.
pub const TAG_ROW_KEY: Tag = Tag(b"kanjo/row-key/1\0");
/// An address or a slot in the key of an EVM row.
pub const TAG_EVM_KEY: Tag = Tag(b"kanjo/evm-key/1\0");
/// The state root over all tables and partitions.
pub const TAG_STATE: Tag = Tag(b"kanjo/state/1\0\0\0");
/// The root of one partition of one table.
pub const TAG_PARTITION: Tag = Tag(b"kanjo/part/1\0\0\0\0");
/// The root of a partition that has sorted runs.
pub const TAG_PARTITION_WITH_RUNS: Tag = Tag(b"kanjo/part/2\0\0\0\0");
/// The trial balance to which the close of a period commits.
pub const TAG_TRIAL_BALANCE: Tag = Tag(b"kanjo/trial/1\0\0\0");
/// Digest of what an administrative action replaces.
pub const TAG_REPLACED: Tag = Tag(b"kanjo/replaced/1");
/// A transaction id and its blinding bytes: a leaf of a batch signature's tree.
pub const TAG_BATCH_LEAF: Tag = Tag(b"kanjo/sig-leaf/1");
/// Two nodes of that tree, the lesser first.
pub const TAG_BATCH_NODE: Tag = Tag(b"kanjo/sig-node/1");
/// A packet of a channel between two ledgers.
pub const TAG_PACKET: Tag = Tag(b"kanjo/packet/1\0\0");
/// The key of a route.
pub const TAG_ROUTE: Tag = Tag(b"kanjo/route/1\0\0\0");

/// RFC 6962 root of the empty tree: SHA-256 of the empty string.
pub const EMPTY_ROOT: Hash = Hash([
    0xe3, 0xb0, 0xc4, 0x42, 0x98, 0xfc, 0x1c, 0x14, 0x9a, 0xfb, 0xf4, 0xc8, 0x99, 0x6f, 0xb9, 0x24,
    0x27, 0xae, 0x41, 0xe4, 0x64, 0x9b, 0x93, 0x4c, 0xa4, 0x95, 0x99, 0x1b, 0x78, 0x52, 0xb8, 0x55,
]);

/// Returns `SHA-256(tag ‖ parts…)`.
#[must_use]
pub fn digest(tag: Tag, parts: &[&[u8]]) -> Hash {
    Hash(kanjo_sha256::digest(tag.0, parts))
}

/// Size of the stack buffer; enough for the record of a payment or of a wallet state.
const STACK_BUFFER_BYTES: usize = 256;

/// Returns the [`digest`] of a value's canonical encoding. Does not allocate for short values.
#[must_use]
pub fn digest_of<T: BorshSerialize>(tag: Tag, value: &T) -> Hash {
    let mut bytes = [0; STACK_BUFFER_BYTES];
    let mut free = bytes.as_mut_slice();
    let length = value.serialize(&mut free).ok().map(|()| STACK_BUFFER_BYTES - free.len());
    match length.and_then(|length| bytes.get(..length)) {
        Some(bytes) => digest(tag, &[bytes]),
        None => digest(tag, &[&codec::to_bytes(value)]),
    }
}

/// Number of values encoded per hashing batch, chosen so that a batch stays in the CPU cache.
const BATCH_VALUES_MAX: usize = 256;

thread_local! {
    /// The buffer of [`digests_of`], which runs several times for every sixteen payments.
    static ENCODED: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

/// Returns `SHA-256(prefix ‖ input)` for each input, using SIMD where the CPU supports it.
#[must_use]
pub fn sha256_all(prefix: &[u8], inputs: &[&[u8]]) -> Vec<Hash> {
    if !FastPath::MultiBufferHashing.enter() {
        return inputs.iter().map(|input| Hash(kanjo_sha256::digest(prefix, &[input]))).collect();
    }
    kanjo_sha256::digests(prefix, inputs).into_iter().map(Hash).collect()
}

/// Returns `SHA-256(tag ‖ input)` for each input.
#[must_use]
pub fn digests(tag: Tag, inputs: &[&[u8]]) -> Vec<Hash> {
    sha256_all(tag.0, inputs)
}

/// Bytes that are encoded without their length. They can only be the end of what is hashed.
pub(crate) struct Trailing<'a>(pub &'a [u8]);

impl BorshSerialize for Trailing<'_> {
    fn serialize<W: borsh::io::Write>(&self, writer: &mut W) -> borsh::io::Result<()> {
        writer.write_all(self.0)
    }
}

/// Returns the [`digests`] of the canonical encodings of `values`.
#[must_use]
pub fn digests_of<T: BorshSerialize>(tag: Tag, values: impl Iterator<Item = T>) -> Vec<Hash> {
    let mut values = values.peekable();
    let (mut out, mut bytes) = (Vec::new(), ENCODED.take());
    let mut ends = SmallVec::<[usize; BATCH_VALUES_MAX]>::new();
    while values.peek().is_some() {
        bytes.clear();
        ends.clear();
        for value in values.by_ref().take(BATCH_VALUES_MAX) {
            codec::append(&value, &mut bytes);
            ends.push(bytes.len());
        }
        let starts = std::iter::once(0).chain(ends.iter().copied());
        let ranges = starts.zip(ends.iter().copied());
        let inputs: SmallVec<[&[u8]; 32]> = ranges
            .map(|(start, end)| guaranteed(bytes.get(start..end), "the value was just encoded"))
            .collect();
        match digests(tag, &inputs) {
            first if out.is_empty() => out = first,
            later => out.extend(later),
        }
    }
    if bytes.capacity() <= BATCH_VALUES_MAX * STACK_BUFFER_BYTES {
        ENCODED.set(bytes);
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;
    use sha2::{Digest, Sha256};

    #[test]
    fn short_and_long_values_are_hashed_alike() {
        for length in 0..2 * STACK_BUFFER_BYTES {
            let value = vec![7u8; length];
            let expected = digest(TAG_RECORD, &[&codec::to_bytes(&value)]);
            assert_eq!(digest_of(TAG_RECORD, &value), expected, "{length}");
        }
    }

    #[test]
    fn values_are_hashed_by_their_canonical_bytes() {
        let values: Vec<(u64, String)> =
            (0..600).map(|n| (n, "x".repeat(n as usize % 90))).collect();
        let singly: Vec<Hash> =
            values.iter().map(|value| digest(TAG_USER, &[&codec::to_bytes(value)])).collect();
        assert_eq!(digests_of(TAG_USER, values.iter()), singly);
    }

    #[test]
    fn digest_is_plain_sha256_of_tag_and_parts() {
        let mut bytes = TAG_VOTE.0.to_vec();
        bytes.extend_from_slice(b"abc");
        let expected: [u8; 32] = Sha256::digest(&bytes).into();
        assert_eq!(digest(TAG_VOTE, &[b"a", b"bc"]), Hash(expected));
    }

    #[test]
    fn text_form_round_trips_and_names_the_bad_input() {
        let hash = digest(TAG_USER, &[b"x"]);
        assert_eq!(hash.to_string().parse::<Hash>(), Ok(hash));
        let error = "zz".parse::<Hash>().expect_err("must refuse");
        assert!(error.to_string().contains("'zz' is not a hash"));
    }
}
