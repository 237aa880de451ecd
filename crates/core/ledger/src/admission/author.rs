//! Authentication of a transaction's author without decoding its operations.
//!
//! A large or dense transaction can take 48 MiB once decoded. Its author is at a fixed offset and
//! its signatures are at the end, so one signature can be verified first, in constant memory.
//!
//! # Invariant
//! This only refuses. A transaction that passes is decoded and verified like any other.

use super::signatures::{bad_signature, unknown_author};
use crate::state::State;
use crate::state::windows::IdKey;
use borsh::BorshDeserialize;
use kanjo_types::access::KeySignature;
use kanjo_types::batch_signature;
use kanjo_types::outcome::Refusal;
use kanjo_types::transaction::{RefusalError, id_of_body_bytes};
use kanjo_types::{ChainId, PublicKey, TransactionId, UserId, codec};

/// The size above which a [heavy](super::Undecoded::Heavy) transaction is authenticated before it
/// is decoded, in bytes. A smaller one takes at most 256 KiB.
pub const UNAUTHENTICATED_BYTES_MAX: usize = 8 << 10;
/// More than the encoded length of a signature with the longest assertion, in bytes.
const SIGNATURE_BYTES_MAX: usize = 1_400;
/// The number of offsets at which a list of signatures is tried.
const CANDIDATES_MAX: usize = 16;

/// Who an encoded transaction says has signed it.
#[derive(Debug)]
pub struct ClaimedAuthor {
    author: UserId,
    /// The end of the transaction's validity, in milliseconds since 1970-01-01 UTC.
    pub valid_until_ms: u64,
    /// The transaction's id.
    pub id: TransactionId,
    first_signature: KeySignature,
}

/// Returns the offset of the shortest list of signatures with which `raw` ends, and its first one.
/// A shorter list than the true one would have to start inside a signature, which is random.
fn trailing_signatures(raw: &[u8]) -> Option<(usize, KeySignature)> {
    let lengths = 4 + KeySignature::PLAIN_BYTES..=raw.len().min(256 * SIGNATURE_BYTES_MAX);
    let is_candidate = |list: &&[u8]| match **list {
        [count @ 1..=u8::MAX, 0, 0, 0, _, 0 | 1, ..] => {
            let count = usize::from(count);
            (count * KeySignature::PLAIN_BYTES..=count * SIGNATURE_BYTES_MAX)
                .contains(&(list.len() - 4))
        }
        _ => false,
    };
    let lists = lengths.filter_map(|length| raw.get(raw.len() - length..)).filter(is_candidate);
    lists.take(CANDIDATES_MAX).find_map(|list| {
        let signatures: Vec<KeySignature> = codec::from_bytes(list).ok()?;
        Some((raw.len() - list.len(), signatures.into_iter().next()?))
    })
}

impl ClaimedAuthor {
    /// Reads the author and the first signature, and hashes the body.
    ///
    /// # Errors
    /// [`Refusal::Malformed`] or [`Refusal::WrongChain`].
    pub fn of(raw: &[u8], chain: ChainId) -> Result<Self, RefusalError> {
        let malformed = || RefusalError::new(Refusal::Malformed, "signatures");
        let (length, first_signature) = trailing_signatures(raw).ok_or_else(malformed)?;
        let (body, _) = raw.split_at(length);
        let (_, claimed_chain, author, valid_until_ms) =
            <(u8, ChainId, UserId, u64)>::deserialize(&mut &*body).map_err(|_| malformed())?;
        if claimed_chain != chain {
            return Err(RefusalError::new(Refusal::WrongChain, "body.chain"));
        }
        Ok(Self { author, valid_until_ms, id: id_of_body_bytes(body), first_signature })
    }

    /// Returns the author's key that the first signature names, or `None` if there is none.
    ///
    /// # Errors
    /// [`Refusal::AlreadyUsed`], whatever has become of the author's keys.
    pub fn key_in(&self, state: &State) -> Result<Option<PublicKey>, RefusalError> {
        if state.windows.has_id(IdKey::new(&self.id, self.valid_until_ms), state.time_ms()) {
            return Err(RefusalError::new(Refusal::AlreadyUsed, "id"));
        }
        let keys = state.users().get(&self.author).map(|row| row.access.keys());
        Ok(keys.and_then(|keys| keys.get(usize::from(self.first_signature.key)).copied()))
    }

    /// Verifies the first signature with the result of [`Self::key_in`].
    ///
    /// # Errors
    /// [`Refusal::UnknownAuthor`] or [`Refusal::BadSignature`], or in their place
    /// [`Refusal::Expired`] if the transaction has expired at `time_ms`.
    pub fn verify(&self, key: Option<PublicKey>, time_ms: u64) -> Result<(), RefusalError> {
        let first = &self.first_signature;
        let root = batch_signature::root(self.id, Some(first));
        let is_valid = |key| match root.and_then(|root| first.batch_check(&key, root)) {
            Some(it) => it.is_valid(),
            None => first.verify(&key, &self.id.0),
        };
        match key {
            Some(key) if is_valid(key) => Ok(()),
            _ if self.valid_until_ms < time_ms => {
                Err(RefusalError::new(Refusal::Expired, "body.valid_until_ms"))
            }
            Some(_) => Err(bad_signature(0)),
            None => Err(unknown_author()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kanjo_types::passkey::Assertion;

    #[test]
    fn the_signatures_are_found_after_any_body() {
        let plain = |key| KeySignature::new(key, [0xa7; 64]);
        let assertion = Assertion {
            point: [2; 33],
            authenticator_data: vec![7; 256],
            client_data: vec![9; 1_024],
        };
        let passkey = KeySignature { assertion: Some(Box::new(assertion)), ..plain(3) };
        let lists = [vec![plain(0)], vec![passkey, plain(4)], (0..=254).map(plain).collect()];
        for signatures in lists {
            // This body consists of what looks like the start of a list.
            let mut raw = [2, 0, 0, 0, 0, 0].repeat(2_000);
            codec::append(&signatures, &mut raw);
            assert_eq!(trailing_signatures(&raw), Some((12_000, signatures[0].clone())));
        }
        assert_eq!(trailing_signatures(&[0; 20_000]), None);
    }
}
