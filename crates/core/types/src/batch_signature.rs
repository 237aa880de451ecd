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

fn leaves<'a>(all: impl Iterator<Item = (TransactionId, &'a [u8; 32])>) -> Vec<Hash> {
    hash::digests_of(TAG_BATCH_LEAF, all)
}

/// The children are in ascending order, so a path needs no directions.
fn parents<'a>(pairs: impl Iterator<Item = (&'a [u8; 32], &'a [u8; 32])>) -> Vec<Hash> {
    hash::digests_of(TAG_BATCH_NODE, pairs.map(|(one, other)| (one.min(other), one.max(other))))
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
    let mut level = leaves(transactions.iter().map(|(id, blinding)| (*id, blinding)));
    for depth in 0..DEPTH_MAX {
        for (position, assertion) in assertions.iter_mut().enumerate() {
            // The last node of a level may have no sibling, and then moves up as it is.
            assertion
                .authenticator_data
                .extend(level.get((position >> depth) ^ 1).iter().flat_map(|it| it.0));
        }
        let (pairs, last) = level.as_chunks();
        let mut above = parents(pairs.iter().map(|[one, other]| (&one.0, &other.0)));
        above.extend(last);
        level = above;
    }
    Some((*level.first()?, assertions))
}

impl KeySignature {
    /// Returns whether its assertion claims to be a path in a batch.
    #[must_use]
    pub fn is_batched(&self) -> bool {
        self.assertion.as_ref().is_some_and(|it| it.point.starts_with(&[0]))
    }

    /// Returns the blinding and the siblings, if its assertion is a well-formed path.
    fn path(&self) -> Option<(&[u8; 32], &[[u8; 32]])> {
        let Assertion { point: [0, blinding @ ..], authenticator_data, client_data } =
            self.assertion.as_deref()?
        else {
            return None;
        };
        let (siblings, rest) = authenticator_data.as_chunks();
        let is_well_formed = (1..=DEPTH_MAX).contains(&siblings.len())
            && rest.is_empty()
            && client_data == CLIENT_DATA;
        is_well_formed.then_some((blinding, siblings))
    }

    /// Returns the check that decides whether this is `key`'s signature of the batch with this
    /// [root](roots). Returns `None` for a passkey, which signs no batch.
    #[must_use]
    pub fn batch_check(&self, key: &PublicKey, root: Hash) -> Option<SignatureCheck> {
        let check = SignatureCheck { key: *key, digest: root, signature: self.signature };
        (!matches!(key, PublicKey::Passkey(_))).then_some(check)
    }
}

/// Works like [`roots`] for one transaction.
#[must_use]
pub fn root(id: TransactionId, first: Option<&KeySignature>) -> Option<Hash> {
    roots(std::iter::once((id, first))).pop().flatten()
}

/// Returns the root of each transaction's batch, given its id and its first signature, or `None`
/// unless that has a well-formed path. All paths are hashed together, level by level.
#[must_use]
pub fn roots<'a>(
    all: impl Iterator<Item = (TransactionId, Option<&'a KeySignature>)>,
) -> Vec<Option<Hash>> {
    let all = Vec::from_iter(all.map(|(id, first)| Some((id, first?.path()?))));
    let paths = || all.iter().flatten();
    let mut nodes = leaves(paths().map(|(id, (blinding, _))| (*id, *blinding)));
    for depth in 0..DEPTH_MAX {
        let siblings = || paths().map(|(_, (_, siblings))| siblings.get(depth));
        let above = parents(nodes.iter().zip(siblings()).filter_map(|(it, by)| Some((&it.0, by?))));
        let below = nodes.iter_mut().zip(siblings()).filter(|(_, sibling)| sibling.is_some());
        below.zip(above).for_each(|((node, _), parent)| *node = parent);
    }
    let mut nodes = nodes.into_iter();
    all.iter().map(|path| path.and_then(|_| nodes.next())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn batch(count: u8) -> Vec<(TransactionId, [u8; 32])> {
        (0..count).map(|it| (TransactionId(Hash([it; 32])), [!it; 32])).collect()
    }

    fn signature(assertion: Assertion) -> KeySignature {
        KeySignature { assertion: Some(Box::new(assertion)), ..KeySignature::new(0, [0; 64]) }
    }

    fn root_of(assertion: Assertion, id: TransactionId) -> Option<Hash> {
        let signature = signature(assertion);
        roots([(id, None), (id, Some(&signature))].into_iter())[1]
    }

    #[test]
    fn each_path_leads_to_the_root_and_only_from_its_own_transaction() {
        assert!([0, 1, 65].iter().all(|count| tree(&batch(*count)).is_none()));
        for count in 2..=64 {
            let transactions = batch(count);
            let (root, assertions) = tree(&transactions).unwrap();
            let signatures = Vec::from_iter(assertions.iter().cloned().map(signature));
            let all = transactions.iter().zip(&signatures).map(|((id, _), it)| (*id, Some(it)));
            assert_eq!(roots(all), vec![Some(root); count.into()]);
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
