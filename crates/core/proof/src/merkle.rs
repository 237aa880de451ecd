//! Merkle trees over 32-byte hashes, as in RFC 6962 §2.1 (restated in RFC 9162 §2.1), with SHA-256.
//!
//! ```text
//! empty tree      SHA-256("")
//! leaf h          SHA-256(0x00 ‖ h)
//! inner node      SHA-256(0x01 ‖ left ‖ right)
//!
//! five leaves:            root
//!                        /    \
//!                    abcd      e
//!                   /    \
//!                 ab      cd
//! ```
//! The left child of every node is the largest perfect subtree that leaves at least one leaf for
//! the right child. A tree therefore grows only at its right edge, and perfect subtrees never
//! change, which makes consistency proofs possible.
//!
//! [`root`], [`roots`] and [`inclusion`] work on a slice and suit the per-block trees, which are
//! built once and discarded. [`AppendTree`] stores the root of every perfect subtree and suits the
//! header history, which is queried indefinitely.

use kanjo_types::Hash;
use kanjo_types::hash::sha256_all;
use sha2::{Digest, Sha256};

/// An error in verifying a Merkle path.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum MerkleError {
    /// The leaf index is out of range.
    #[error("leaf index {index} is out of range for a tree of {size} leaves")]
    IndexOutOfRange {
        /// The leaf index.
        index: u64,
        /// Number of leaves in the tree.
        size: u64,
    },
    /// The later tree is smaller than the earlier one.
    #[error("a tree of {to} leaves cannot extend a larger tree of {from} leaves")]
    SizesReversed {
        /// Size of the earlier tree.
        from: u64,
        /// Size of the later tree.
        to: u64,
    },
    /// The path has the wrong length for the index and the tree sizes.
    #[error("the path has {found} hashes; expected {needed}")]
    PathLength {
        /// Actual number of hashes.
        found: usize,
        /// Required number of hashes.
        needed: usize,
    },
    /// The path leads to a different root.
    #[error("the path leads to root {computed}; the tree's root is {expected}")]
    RootMismatch {
        /// The expected root.
        expected: Hash,
        /// The root computed from the path.
        computed: Hash,
    },
}

/// Root of the empty tree: `SHA-256("")`.
pub const EMPTY: Hash = kanjo_types::hash::EMPTY_ROOT;

fn sha256(parts: &[&[u8]]) -> Hash {
    let mut hasher = Sha256::new();
    parts.iter().for_each(|part| hasher.update(part));
    Hash(hasher.finalize().into())
}

/// Returns the digest of the leaf that holds `hash`: `SHA-256(0x00 ‖ hash)`.
#[must_use]
pub fn leaf(hash: &Hash) -> Hash {
    sha256(&[&[0], &hash.0])
}

/// Returns the digest of an inner node: `SHA-256(0x01 ‖ left ‖ right)`.
#[must_use]
pub fn node(left: &Hash, right: &Hash) -> Hash {
    sha256(&[&[1], &left.0, &right.0])
}

/// Returns the size of the left subtree of a tree of `size` ≥ 2 leaves: the largest power of two
/// below `size`.
fn left_size(size: usize) -> usize {
    1 << (size - 1).ilog2()
}

fn root_by<T>(items: &[T], leaf: &impl Fn(&T) -> Hash) -> Hash {
    match items {
        [] => EMPTY,
        [item] => leaf(item),
        [one, other] => node(&leaf(one), &leaf(other)),
        _ => {
            let (left, right) = items.split_at(left_size(items.len()));
            node(&root_by(left, leaf), &root_by(right, leaf))
        }
    }
}

/// Minimum number of leaves for batched (SIMD) hashing. Fewer are hashed sequentially.
const BATCH_LEAVES_MIN: usize = 16;

/// Returns the root of the tree with these leaves.
#[must_use]
pub fn root(hashes: &[Hash]) -> Hash {
    if hashes.len() < BATCH_LEAVES_MIN {
        return root_by(hashes, &leaf);
    }
    roots(hashes, &[hashes.len()]).pop().unwrap_or(EMPTY)
}

/// Returns the [`root`] of each of several trees, hashing the nodes of each level in batches.
/// `hashes` is the concatenation of the trees' leaves, and `sizes` gives the leaf count of each
/// tree.
///
/// # Panics
/// Panics if `sizes` does not sum to the number of hashes.
#[must_use]
pub fn roots(hashes: &[Hash], sizes: &[usize]) -> Vec<Hash> {
    assert_eq!(sizes.iter().sum::<usize>(), hashes.len(), "every leaf is in a tree");
    if hashes.len() < BATCH_LEAVES_MIN {
        let mut rest = hashes;
        let root = |size: &usize| {
            let (tree, others) = rest.split_at(*size);
            rest = others;
            root_by(tree, &leaf)
        };
        return sizes.iter().map(root).collect();
    }
    let leaves: Vec<&[u8]> = hashes.iter().map(|hash| &hash.0[..]).collect();
    let mut digests = sha256_all(&[0], &leaves);
    let mut sizes = sizes.to_vec();
    while sizes.iter().any(|size| *size > 1) {
        digests = level_above(&digests, &mut sizes);
    }
    let mut digests = digests.into_iter();
    let mut root = |size: &usize| if *size == 0 { None } else { digests.next() };
    sizes.iter().map(|size| root(size).unwrap_or(EMPTY)).collect()
}

/// Computes the next level of each tree. An unpaired node at the right edge is promoted unchanged.
fn level_above(digests: &[Hash], sizes: &mut [usize]) -> Vec<Hash> {
    let mut pairs: Vec<[[u8; 32]; 2]> = Vec::with_capacity(digests.len() / 2);
    let mut rest = digests;
    for size in &*sizes {
        let (tree, others) = rest.split_at(*size);
        pairs.extend(tree.as_chunks().0.iter().map(|[left, right]| [left.0, right.0]));
        rest = others;
    }
    let inputs: Vec<&[u8]> = pairs.iter().map(|pair| pair.as_flattened()).collect();
    let (mut nodes, mut rest) = (sha256_all(&[1], &inputs).into_iter(), digests);
    let mut above = Vec::with_capacity(pairs.len() + sizes.len());
    for size in sizes {
        let (tree, others) = rest.split_at(*size);
        above.extend(nodes.by_ref().take(*size / 2));
        above.extend(tree.as_chunks::<2>().1);
        (*size, rest) = (size.div_ceil(2), others);
    }
    above
}

/// Returns the inclusion path of leaf `index`, lowest sibling first, or `None` if `index` is out of
/// range.
#[must_use]
pub fn inclusion(hashes: &[Hash], index: usize) -> Option<Vec<Hash>> {
    if index >= hashes.len() {
        return None;
    }
    let (mut rest, mut index) = (hashes, index);
    let mut path = Vec::new();
    while rest.len() > 1 {
        let (left, right) = rest.split_at(left_size(rest.len()));
        if index < left.len() {
            path.push(root(right));
            rest = left;
        } else {
            path.push(root(left));
            index -= left.len();
            rest = right;
        }
    }
    path.reverse();
    Some(path)
}

/// Splits the path of leaf `index` < `size` into two lengths: the inner steps below the tree's
/// right edge, whose sides follow the bits of `index`, and the border steps along that edge, whose
/// siblings are always on the left.
fn path_lengths(index: u64, size: u64) -> (usize, usize) {
    let inner = u64::BITS - (index ^ (size - 1)).leading_zeros();
    let border = index.checked_shr(inner).unwrap_or(0).count_ones();
    (inner as usize, border as usize)
}

fn fold_path(start: Hash, index: u64, inner: &[Hash], border: &[Hash]) -> Hash {
    let mut digest = start;
    let mut bits = index;
    for sibling in inner {
        digest = if bits & 1 == 0 { node(&digest, sibling) } else { node(sibling, &digest) };
        bits >>= 1;
    }
    border.iter().fold(digest, |digest, sibling| node(sibling, &digest))
}

fn split_path(
    path: &[Hash],
    (inner, border): (usize, usize),
) -> Result<(&[Hash], &[Hash]), MerkleError> {
    let needed = inner + border;
    if path.len() != needed {
        return Err(MerkleError::PathLength { found: path.len(), needed });
    }
    path.split_at_checked(inner).ok_or(MerkleError::PathLength { found: path.len(), needed })
}

fn root_from_digest(
    digest: Hash,
    index: u64,
    size: u64,
    path: &[Hash],
) -> Result<Hash, MerkleError> {
    if index >= size {
        return Err(MerkleError::IndexOutOfRange { index, size });
    }
    let (inner, border) = split_path(path, path_lengths(index, size))?;
    Ok(fold_path(digest, index, inner, border))
}

/// Computes the root of a tree of `size` leaves from `leaf_hash` at `index` and its inclusion path.
///
/// # Errors
/// Returns [`MerkleError::IndexOutOfRange`] or [`MerkleError::PathLength`].
pub fn root_from_path(
    leaf_hash: Hash,
    index: u64,
    size: u64,
    path: &[Hash],
) -> Result<Hash, MerkleError> {
    root_from_digest(leaf(&leaf_hash), index, size, path)
}

/// Verifies that leaf `index` of the tree with `size` leaves and root `root` holds `leaf_hash`.
///
/// # Errors
/// Returns [`MerkleError`] if the index is out of range, or if the path has the wrong length or
/// leads to a different root.
pub fn verify_inclusion(
    leaf_hash: Hash,
    index: u64,
    size: u64,
    path: &[Hash],
    root: Hash,
) -> Result<(), MerkleError> {
    ensure_root(root, root_from_path(leaf_hash, index, size, path)?)
}

fn ensure_root(expected: Hash, computed: Hash) -> Result<(), MerkleError> {
    if expected == computed {
        Ok(())
    } else {
        Err(MerkleError::RootMismatch { expected, computed })
    }
}

/// Verifies that the tree (`from_size`, `absolute_path`) is a prefix of the tree (`to_size`,
/// `to_root`), as in RFC 9162 §2.1.4.2. The empty tree is a prefix of every tree.
///
/// # Errors
/// Returns [`MerkleError`] if the sizes are reversed, or if the path has the wrong length or leads
/// to a different root.
pub fn verify_consistency(
    from_size: u64,
    to_size: u64,
    from_root: Hash,
    to_root: Hash,
    path: &[Hash],
) -> Result<(), MerkleError> {
    if from_size > to_size {
        return Err(MerkleError::SizesReversed { from: from_size, to: to_size });
    }
    if from_size == 0 || from_size == to_size {
        split_path(path, (0, 0))?;
        let expected = if from_size == 0 { EMPTY } else { to_root };
        return ensure_root(expected, from_root);
    }
    // The path starts at the last perfect subtree of the earlier tree. If that is the whole tree,
    // its root is known; otherwise it is the first hash of the path.
    let last = from_size - 1;
    let shift = from_size.trailing_zeros();
    let (inner, border) = path_lengths(last, to_size);
    let inner = inner - shift as usize;
    let (start, rest) = if from_size.is_power_of_two() {
        (from_root, path)
    } else {
        let needed = 1 + inner + border;
        path.split_first()
            .map(|(start, rest)| (*start, rest))
            .ok_or(MerkleError::PathLength { found: 0, needed })?
    };
    let (inner, border) = split_path(rest, (inner, border))?;
    let bits = last >> shift;
    let mut from = start;
    for (level, sibling) in inner.iter().enumerate() {
        // Right-hand siblings were appended after the earlier tree, so they are not part of its
        // root.
        if (bits >> level) & 1 == 1 {
            from = node(sibling, &from);
        }
    }
    from = border.iter().fold(from, |digest, sibling| node(sibling, &digest));
    ensure_root(from_root, from)?;
    ensure_root(to_root, fold_path(start, bits, inner, border))
}

/// The right edge of an append-only tree, which is enough to append leaves and compute the root in
/// logarithmic space. Its roots equal those of [`AppendTree`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Frontier {
    len: u64,
    /// Roots of the perfect subtrees, largest first: one for each bit set in `len`.
    complete: Vec<Hash>,
}

impl Frontier {
    /// Returns the number of leaves.
    #[must_use]
    pub fn len(&self) -> u64 {
        self.len
    }

    /// Returns `true` if the tree has no leaves.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Appends a leaf.
    pub fn push(&mut self, hash: Hash) {
        self.push_with(hash, |_| {});
    }

    /// Appends a leaf, and passes the root of each subtree that it completes to `completed`,
    /// starting with that of two leaves.
    pub(crate) fn push_with(&mut self, hash: Hash, mut completed: impl FnMut(Hash)) {
        let mut carry = leaf(&hash);
        let mut size = self.len;
        while size % 2 == 1 {
            let Some(left) = self.complete.pop() else { break };
            carry = node(&left, &carry);
            completed(carry);
            size /= 2;
        }
        self.complete.push(carry);
        self.len += 1;
    }

    /// Returns the root over all leaves.
    #[must_use]
    pub fn root(&self) -> Hash {
        let mut smallest_first = self.complete.iter().rev().copied();
        let Some(last) = smallest_first.next() else { return EMPTY };
        smallest_first.fold(last, |right, left| node(&left, &right))
    }
}

/// [`Subtrees`] in memory, at 64 bytes per leaf.
///
/// Invariant: level `k` holds `len() / 2^k` digests, each the root of a subtree of `2^k` leaves.
#[derive(Debug, Clone, Default)]
pub struct AppendTree {
    levels: Vec<Vec<Hash>>,
}

impl AppendTree {
    /// Creates an empty tree.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Appends a leaf.
    pub fn push(&mut self, hash: Hash) {
        self.push_digest(leaf(&hash));
    }

    fn push_digest(&mut self, digest: Hash) {
        let mut carry = digest;
        for level in &mut self.levels {
            level.push(carry);
            match level.as_slice() {
                [.., left, right] if level.len().is_multiple_of(2) => carry = node(left, right),
                _ => return,
            }
        }
        self.levels.push(vec![carry]);
    }
}

impl Subtrees for AppendTree {
    fn len(&self) -> u64 {
        self.levels.first().map_or(0, |leaves| leaves.len() as u64)
    }

    fn perfect(&self, level: u32, position: u64) -> Option<Hash> {
        self.levels.get(level as usize)?.get(usize::try_from(position).ok()?).copied()
    }
}

/// An append-only Merkle tree that knows the root of every perfect subtree. Roots, inclusion paths
/// and consistency paths take O(log n), for the current size or any earlier one.
pub trait Subtrees {
    /// Returns the number of leaves.
    fn len(&self) -> u64;

    /// Returns the root of subtree number `position` among those of 2^`level` leaves, or `None` if
    /// the tree does not have all its leaves.
    fn perfect(&self, level: u32, position: u64) -> Option<Hash>;

    /// Returns `true` if the tree has no leaves.
    fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the right edge of the tree of the first `size` leaves, or `None` if it has fewer.
    fn frontier(&self, size: u64) -> Option<Frontier> {
        let levels = (0..u64::BITS).rev().filter(|level| size >> level & 1 == 1);
        let complete = levels.map(|level| self.perfect(level, (size >> level) - 1));
        Some(Frontier { len: size, complete: complete.collect::<Option<_>>()? })
    }

    /// Returns the root over all leaves.
    #[must_use]
    fn root(&self) -> Hash {
        self.root_at(self.len()).unwrap_or(EMPTY)
    }

    /// Returns the root over the first `size` leaves, or `None` if the tree has fewer.
    #[must_use]
    fn root_at(&self, size: u64) -> Option<Hash> {
        if size == 0 { Some(EMPTY) } else { subtree(self, 0, size).filter(|_| size <= self.len()) }
    }

    /// Returns the inclusion path of leaf `index` in the tree of the first `size` leaves, or `None`
    /// if either is out of range.
    #[must_use]
    fn inclusion(&self, index: u64, size: u64) -> Option<Vec<Hash>> {
        if index >= size || size > self.len() {
            return None;
        }
        let (mut start, mut rest) = (0, size);
        let mut path = Vec::new();
        while rest > 1 {
            let left = left_size_u64(rest);
            if index - start < left {
                path.push(subtree(self, start + left, rest - left)?);
                rest = left;
            } else {
                path.push(subtree(self, start, left)?);
                start += left;
                rest -= left;
            }
        }
        path.reverse();
        Some(path)
    }

    /// Returns the consistency path from the first `from_size` leaves to the first `to_size`
    /// leaves, or `None` if the sizes are reversed or exceed the tree.
    #[must_use]
    fn consistency(&self, from_size: u64, to_size: u64) -> Option<Vec<Hash>> {
        if from_size > to_size || to_size > self.len() {
            return None;
        }
        let mut path = Vec::new();
        if from_size == 0 || from_size == to_size {
            return Some(path);
        }
        let (mut start, mut rest) = (0, to_size);
        while from_size - start != rest {
            let left = left_size_u64(rest);
            if from_size - start <= left {
                path.push(subtree(self, start + left, rest - left)?);
                rest = left;
            } else {
                path.push(subtree(self, start, left)?);
                start += left;
                rest -= left;
            }
        }
        if start > 0 {
            path.push(subtree(self, start, rest)?);
        }
        path.reverse();
        Some(path)
    }
}

/// Returns the digest of the subtree of `size` leaves that begins at `start`. `start` must be a
/// multiple of the smallest power of two ≥ `size`.
fn subtree(tree: &(impl Subtrees + ?Sized), start: u64, size: u64) -> Option<Hash> {
    if size.is_power_of_two() {
        return tree.perfect(size.ilog2(), start >> size.ilog2());
    }
    let left = left_size_u64(size);
    Some(node(&subtree(tree, start, left)?, &subtree(tree, start + left, size - left)?))
}

fn left_size_u64(size: u64) -> u64 {
    1 << (size - 1).ilog2()
}

impl FromIterator<Hash> for AppendTree {
    fn from_iter<I: IntoIterator<Item = Hash>>(hashes: I) -> Self {
        let mut tree = Self::new();
        hashes.into_iter().for_each(|hash| tree.push(hash));
        tree
    }
}

#[cfg(test)]
mod tests;
