//! Batch signatures: one signature of a Merkle root stands for up to 64 transactions.
//!
//! Each transaction carries its path as the [`Assertion`] of its first signature, and all its
//! signatures are then of the root. It keeps its own id, outcome and proof. An assertion has this
//! second form, and a signature no further field, so that the proof checkers of release 0.1.0 still
//! decode such a transaction.
//!
//! | Field | Holds |
//! |---|---|
//! | `point` | A zero byte, with which no point starts, and 32 random bytes that blind the leaf |
//! | `authenticator_data` | The 1 to 6 siblings, from the leaf up |
//! | `client_data` | `{}` |
//!
//! # Invariants
//! - Leaves and inner nodes have tags of their own, so a root is no other signed digest.
//! - A path reveals no other transaction's id, and does not help to sign one that was never sent.

use crate::access::{KeySignature, PublicKey};
use crate::hash::{self, Hash, TAG_BATCH_LEAF, TAG_BATCH_NODE};
use crate::id::TransactionId;
use crate::passkey::Assertion;
use crate::signature::SignatureCheck;

/// Maximum number of siblings in a path.
const DEPTH_MAX: usize = 6;
/// Maximum number of transactions under one signature.
pub const BATCH_MAX: usize = 1 << DEPTH_MAX;
/// Like a passkey's, it ends with a brace, on which [`crate::idempotency::may_have_key`] relies.
const CLIENT_DATA: &[u8] = b"{}";

fn leaf(id: TransactionId, blinding: &[u8; 32]) -> Hash {
    hash::digest(TAG_BATCH_LEAF, &[&id.0.0, blinding])
}

/// The children are in ascending order, so a path needs no directions.
fn parent(one: &[u8; 32], other: &[u8; 32]) -> Hash {
    hash::digest(TAG_BATCH_NODE, &[one.min(other), one.max(other)])
}

/// Returns the digest to sign for 2 to [`BATCH_MAX`] transactions, each with 32 random bytes, and
/// the assertion of each. Returns `None` for any other number.
#[must_use]
pub fn tree(transactions: &[(TransactionId, [u8; 32])]) -> Option<(Hash, Vec<Assertion>)> {
    if !(2..=BATCH_MAX).contains(&transactions.len()) {
        return None;
    }
    let empty = |(_, blinding): &(_, [u8; 32])| {
        let mut point = [0; 33];
        let [_, rest @ ..] = &mut point;
        *rest = *blinding;
        let authenticator_data = Vec::with_capacity(32 * DEPTH_MAX);
        Assertion { point, authenticator_data, client_data: CLIENT_DATA.to_vec() }
    };
    let mut assertions = Vec::from_iter(transactions.iter().map(empty));
    let mut level = Vec::from_iter(transactions.iter().map(|(id, blinding)| leaf(*id, blinding)));
    for depth in 0..DEPTH_MAX {
        for (position, assertion) in assertions.iter_mut().enumerate() {
            // The last node of a level may have no sibling, and then moves up as it is.
            assertion
                .authenticator_data
                .extend(level.get((position >> depth) ^ 1).iter().flat_map(|it| it.0));
        }
        let (pairs, last) = level.as_chunks();
        level = pairs
            .iter()
            .map(|[one, other]| parent(&one.0, &other.0))
            .chain(last.iter().copied())
            .collect();
    }
    Some((*level.first()?, assertions))
}

impl KeySignature {
    /// Returns whether its assertion claims to be a path in a batch.
    #[must_use]
    pub fn is_batched(&self) -> bool {
        self.assertion.as_ref().is_some_and(|it| it.point.starts_with(&[0]))
    }

    /// Returns the check that decides whether this is `key`'s signature of a batch that has the
    /// transaction `id`. Returns `None` unless its assertion is a well-formed path.
    #[must_use]
    pub fn batch_check(&self, key: &PublicKey, id: TransactionId) -> Option<SignatureCheck> {
        let Assertion { point: [0, blinding @ ..], authenticator_data, client_data } =
            self.assertion.as_deref()?
        else {
            return None;
        };
        let (siblings, rest) = authenticator_data.as_chunks();
        let is_well_formed = (1..=DEPTH_MAX).contains(&siblings.len())
            && rest.is_empty()
            && client_data == CLIENT_DATA
            && !matches!(key, PublicKey::Passkey(_));
        is_well_formed.then(|| {
            let digest = siblings.iter().fold(leaf(id, blinding), |node, it| parent(&node.0, it));
            SignatureCheck { key: *key, digest, signature: self.signature }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEY: PublicKey = PublicKey::Ed25519([1; 32]);

    fn batch(count: u8) -> Vec<(TransactionId, [u8; 32])> {
        (0..count).map(|it| (TransactionId(Hash([it; 32])), [!it; 32])).collect()
    }

    fn root_of(assertion: Assertion, id: TransactionId) -> Option<Hash> {
        let assertion = Some(Box::new(assertion));
        let signature = KeySignature { assertion, ..KeySignature::new(0, [0; 64]) };
        signature.batch_check(&KEY, id).map(|check| check.digest)
    }

    #[test]
    fn each_path_leads_to_the_root_and_only_from_its_own_transaction() {
        assert!([0, 1, 65].iter().all(|count| tree(&batch(*count)).is_none()));
        for count in 2..=64 {
            let transactions = batch(count);
            let (root, assertions) = tree(&transactions).unwrap();
            for ((id, _), assertion) in transactions.iter().zip(assertions) {
                assert_eq!(root_of(assertion.clone(), *id), Some(root), "{count}");
                assert_ne!(root_of(assertion, TransactionId(Hash([99; 32]))), Some(root));
            }
        }
    }

    #[test]
    fn no_byte_of_a_path_can_be_changed_added_or_removed() {
        let transactions = batch(5);
        let ((root, mut assertions), id) = (tree(&transactions).unwrap(), transactions[0].0);
        let bytes = crate::codec::to_bytes(&assertions[0]);
        for at in 0..bytes.len() {
            let mut changed = bytes.clone();
            changed[at] ^= 1;
            let decoded = crate::codec::from_bytes(&changed).ok();
            assert_ne!(decoded.and_then(|it| root_of(it, id)), Some(root), "{at}");
        }
        for length in [0, 31, 97, 224] {
            assertions[0].authenticator_data.resize(length, 0);
            assert_eq!(root_of(assertions[0].clone(), id), None, "{length}");
        }
    }
}
