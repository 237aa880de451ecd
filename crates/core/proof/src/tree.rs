//! The Merkle tree of one partition, which stores only every third level and recomputes the others.
//!
//! ```text
//! level      6          ·          stored
//!            5, 4      ╱ ╲         computed from the group of eight below
//!            3       · … ·         stored: the base level of this tree
//!            2, 1   ╱ ╲ ╱ ╲        not stored: the caller supplies groups of eight leaves
//!            0      leaves
//! ```
//! The digests of a stored level are contiguous, so computing a node three levels up costs one
//! memory stall instead of three.
//!
//! # Invariants
//! - Stored level `k` holds a digest for each node that has leaves, padded to whole groups of eight
//!   with the digest of the empty subtree. The 64 input bytes of a node lie in one cache line.

use crate::chunked::Chunked;
use crate::lanes::{self, BATCH, LEAF_BYTES, NODE_BYTES};
use crate::state::{LEAVES_MAX, Leaf, tree_depth};
use borsh::{BorshDeserialize, BorshSerialize};
use kanjo_types::invariant::{guaranteed, narrow};
use kanjo_types::{Hash, Table};
use std::sync::LazyLock;

pub(crate) const LEVELS_MAX: usize = 33;
/// Distance between stored levels. The digests of a group share one ancestor on the next stored
/// level.
pub(crate) const STEP: usize = 3;
pub(crate) const GROUP: usize = 1 << STEP;
/// Number of pairs in a group.
const GROUP_PAIRS: usize = GROUP / 2;
/// Number of groups whose pairs fill one SIMD batch.
pub(crate) const GROUPS: usize = BATCH / GROUP_PAIRS;

const _: () = assert!(1u64 << (LEVELS_MAX - 1) == LEAVES_MAX);

/// A digest of a leaf or node.
pub(crate) type Digest = [u8; 32];

/// Digests of empty subtrees, by level.
static EMPTY: LazyLock<[Digest; LEVELS_MAX]> = LazyLock::new(|| {
    let mut levels = [[0u8; 32]; LEVELS_MAX];
    let mut below = [0u8; 32];
    for level in levels.iter_mut().skip(1) {
        below = lanes::hash_node(&below, &below);
        *level = below;
    }
    levels
});

/// Returns the digest of an empty subtree of height `level` (0 … 32).
#[must_use]
pub fn empty_subtree(level: usize) -> Hash {
    Hash(EMPTY.get(level).copied().unwrap_or_default())
}

/// Returns the lowest stored level in the trees of `table`. A higher level takes less memory per
/// row but more hashing per change.
pub(crate) const fn lowest_stored_level(table: Table) -> usize {
    match table {
        // These rows rarely change.
        Table::Users | Table::Wallets => 3,
        // Every payment changes two of these rows.
        Table::WalletStates => 2,
        _ => 0,
    }
}

/// Two sibling digests: the hash input of their parent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
#[repr(C, align(64))]
pub(crate) struct Pair([Digest; 2]);

impl Pair {
    fn empty(level: usize) -> Self {
        Self([empty_subtree(level).0; 2])
    }

    fn get(&self, node: u64) -> Digest {
        let [left, right] = self.0;
        if node & 1 == 0 { left } else { right }
    }

    fn set(&mut self, node: u64, digest: Digest) {
        let [left, right] = &mut self.0;
        if node & 1 == 0 {
            *left = digest;
        } else {
            *right = digest;
        }
    }

    fn bytes(&self) -> &[u8; NODE_BYTES] {
        guaranteed(self.0.as_flattened().first_chunk(), "a pair has NODE_BYTES bytes")
    }
}

/// The lowest stored level of a tree, from which all higher levels can be rebuilt without the
/// leaves.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct BaseLevel {
    leaves: u64,
    low_root: Digest,
    lowest: Chunked<Pair>,
}

/// The tree of one partition.
#[derive(Clone)]
pub(crate) struct Tree {
    pub(crate) leaves: u64,
    lowest: usize,
    /// The root, if the tree is too shallow to reach the base level.
    low_root: Digest,
    /// The stored levels, from the base level up to the highest one at or below the root.
    stored: Vec<Chunked<Pair>>,
}

impl Tree {
    /// Returns the height above the leaves of the stored level with this index.
    fn level(&self, stored: usize) -> usize {
        self.lowest + stored * STEP
    }

    /// Returns the number of stored levels above the base level.
    pub(crate) fn stored_above_base(&self) -> usize {
        (tree_depth(self.leaves) as usize).saturating_sub(self.lowest) / STEP
    }

    /// Returns the digest of a node at or above the base level. A node beyond the last leaf has the
    /// digest of the empty subtree.
    pub(crate) fn digest(&self, level: usize, node: u64) -> Digest {
        let above = level.saturating_sub(self.lowest);
        if above.is_multiple_of(STEP) {
            let pairs = self.stored.get(above / STEP);
            let pair = pairs.and_then(|pairs| pairs.get(usize::try_from(node / 2).ok()?));
            return pair.map_or_else(|| empty_subtree(level).0, |pair| pair.get(node));
        }
        let below = |side| self.digest(level - 1, 2 * node + side);
        lanes::hash_node(&below(0), &below(1))
    }

    /// Sets a digest on a stored level.
    pub(crate) fn set(&mut self, stored: usize, node: u64, digest: Digest) {
        let position: usize = narrow(node / 2, "a tree has at most 2^32 leaves");
        let level = self.level(stored);
        if self.stored.len() <= stored {
            self.stored.resize_with(stored + 1, Chunked::default);
        }
        let Some(pairs) = self.stored.get_mut(stored) else { return };
        if position >= pairs.len() {
            assert!(position == pairs.len(), "levels grow without gaps");
            pairs.extend([Pair::empty(level); GROUP_PAIRS]);
        }
        if let Some(pair) = pairs.get_mut(position) {
            pair.set(node, digest);
        }
    }

    /// Iterates over the pairs of a group.
    pub(crate) fn group(&self, stored: usize, group: u64) -> impl Iterator<Item = &Pair> {
        let pairs = self.stored.get(stored);
        let first = narrow::<usize, _>(group, "a tree has at most 2^32 leaves") * GROUP_PAIRS;
        (0..GROUP_PAIRS).filter_map(move |offset| pairs?.get(first.checked_add(offset)?))
    }

    pub(crate) fn root(&self) -> Hash {
        let depth = tree_depth(self.leaves) as usize;
        if depth < self.lowest {
            return Hash(self.low_root);
        }
        Hash(self.digest(depth, 0))
    }

    /// Accounts for the leaf group that starts at slot `first`. The caller must still
    /// [set](Self::set) its node on the base level.
    pub(crate) fn record_leaf_group(&mut self, first: u64, digests: &[Digest]) {
        let (group_size, end) = (1 << self.lowest, first + digests.len() as u64);
        assert!(first <= self.leaves, "slots are taken without gaps");
        let is_whole =
            first.is_multiple_of(group_size) && end >= self.leaves.min(first + group_size);
        assert!(is_whole, "all leaves of a leaf group must be given together");
        self.leaves = self.leaves.max(end);
        let depth = tree_depth(self.leaves) as usize;
        if depth < self.lowest {
            let mut all = digests.to_vec();
            all.resize(1 << depth, [0; 32]);
            self.low_root = guaranteed(hash_up(all, depth).first().copied(), "a tree has a root");
        }
    }

    /// Truncates the tree to `leaves` leaves and returns the base-level nodes that became empty. A
    /// node that lost only some leaves is stale until the rest are
    /// [recorded](Self::record_leaf_group).
    pub(crate) fn truncate(&mut self, leaves: u64) -> std::ops::Range<u64> {
        let group_size = 1 << self.lowest;
        let emptied = leaves.div_ceil(group_size)..self.leaves.div_ceil(group_size);
        emptied.clone().for_each(|node| self.set(0, node, empty_subtree(self.lowest).0));
        self.leaves = self.leaves.min(leaves.max(1));
        emptied
    }

    /// Returns the number of stored levels, including any that a truncation left above the root.
    pub(crate) fn levels(&self) -> usize {
        self.stored.len()
    }

    /// Returns the sibling digests from a leaf to the root, lowest first. `leaf_group` holds the
    /// digests of the leaf's whole group. Returns `None` if they do not match this tree.
    pub(crate) fn siblings(&self, slot: u64, leaf_group: Vec<Digest>) -> Option<Vec<Hash>> {
        let depth = tree_depth(self.leaves) as usize;
        let mut siblings = Vec::with_capacity(depth);
        if self.lowest > 0 {
            let mut digests = leaf_group;
            digests.resize(1 << self.lowest, [0; 32]);
            for level in 0..self.lowest {
                let at = usize::try_from(slot >> level).ok()? % digests.len();
                if level < depth {
                    siblings.push(Hash(*digests.get(at ^ 1)?));
                } else if level == depth && digests.first() != Some(&self.low_root) {
                    return None;
                }
                digests = hash_up(digests, 1);
            }
            let node = self.digest(self.lowest, slot >> self.lowest);
            if digests.first() != Some(&node) {
                return None;
            }
        }
        let sibling = |level| Hash(self.digest(level, (slot >> level) ^ 1));
        siblings.extend((self.lowest..depth).map(sibling));
        Some(siblings)
    }

    /// Builds a tree from all its leaves, in slot order.
    pub(crate) fn build(table: Table, partition: u16, leaves: impl Iterator<Item = Leaf>) -> Self {
        let lowest = lowest_stored_level(table);
        let mut pairs = LevelBuilder { level: lowest, ..LevelBuilder::default() };
        let (mut leaves, mut count) = (leaves.fuse(), 0u64);
        let mut tree = Self { leaves: 0, lowest, low_root: [0; 32], stored: Vec::new() };
        loop {
            let batch: Vec<_> = leaves.by_ref().take(BATCH).collect();
            if batch.is_empty() {
                break;
            }
            let mut digests = leaf_digests(batch.iter().map(|leaf| (leaf, table, partition)));
            if count == 0 && digests.len() <= 1 << lowest {
                tree.record_leaf_group(0, &digests);
            }
            count += digests.len() as u64;
            digests.resize(digests.len().next_multiple_of(1 << lowest), [0; 32]);
            pairs.append(&hash_up(digests, lowest));
        }
        assert!((1..=LEAVES_MAX).contains(&count), "a partition has 1 to 2^32 leaves");
        tree.leaves = count;
        tree.stored.push(pairs.finish());
        tree.build_upper_levels();
        tree
    }

    /// Computes the stored levels above the base level.
    fn build_upper_levels(&mut self) {
        for stored in 1..=self.stored_above_base() {
            let mut pairs = LevelBuilder { level: self.level(stored), ..LevelBuilder::default() };
            let below = self.stored.last().into_iter().flat_map(Chunked::chunks);
            // A chunk holds only whole groups.
            for groups in below.flat_map(|chunk| chunk.chunks(BATCH)) {
                let count = groups.len() / GROUP_PAIRS;
                let above = hash_groups(groups.iter(), count);
                pairs.append(above.split_at(count).0);
            }
            self.stored.push(pairs.finish());
        }
    }

    pub(crate) fn base_level(&self) -> BaseLevel {
        let lowest = self.stored.first().cloned().unwrap_or_default();
        BaseLevel { leaves: self.leaves, low_root: self.low_root, lowest }
    }

    /// Rebuilds a tree of `table` from its base level. Returns `None` if that level does not fit a
    /// tree of `leaves` leaves.
    pub(crate) fn from_base_level(
        table: Table,
        leaves: u64,
        base_level: BaseLevel,
    ) -> Option<Self> {
        let BaseLevel { leaves: saved_leaves, low_root, lowest: mut pairs } = base_level;
        let lowest = lowest_stored_level(table);
        let nodes = usize::try_from(leaves.div_ceil(1 << lowest)).ok()?;
        let needed = nodes.div_ceil(2).next_multiple_of(GROUP_PAIRS);
        let fits =
            saved_leaves == leaves && (1..=LEAVES_MAX).contains(&leaves) && pairs.len() >= needed;
        if !fits {
            return None;
        }
        // A truncated tree has trailing empty pairs.
        while pairs.len() > needed {
            pairs.pop();
        }
        let mut tree = Self { leaves, lowest, low_root, stored: vec![pairs] };
        // Reset the padding: the root does not cover all of it until the tree grows, so it is
        // unverified.
        let beyond = nodes as u64..2 * needed as u64;
        beyond.for_each(|node| tree.set(0, node, empty_subtree(lowest).0));
        tree.build_upper_levels();
        Some(tree)
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.stored.iter().map(Chunked::memory_bytes).sum()
    }
}

/// Hashes leaves, which may belong to different trees.
pub(crate) fn leaf_digests<'a>(
    mut leaves: impl ExactSizeIterator<Item = (&'a Leaf, Table, u16)>,
) -> Vec<Digest> {
    let mut digests = vec![[0; 32]; leaves.len()];
    let mut batch = Vec::with_capacity(BATCH.min(leaves.len()));
    let (mut rows, mut bytes) = ([[0u8; NODE_BYTES]; BATCH], [[0u8; LEAF_BYTES]; BATCH]);
    for out in digests.chunks_mut(BATCH) {
        batch.clear();
        batch.extend(leaves.by_ref().take(out.len()));
        for (to, (leaf, ..)) in rows.iter_mut().zip(&batch) {
            *to = lanes::row_block(&leaf.row.0);
        }
        lanes::blind_rows(rows.each_ref().split_at(out.len()).0, out);
        for ((to, (leaf, table, partition)), row) in bytes.iter_mut().zip(&batch).zip(&*out) {
            *to = leaf.with_blinded_row(*row).bytes(*table as u8, *partition);
        }
        lanes::hash_leaves(bytes.each_ref().split_at(out.len()).0, out);
    }
    digests
}

/// Hashes adjacent digests `levels` levels up. Their number must be a multiple of 2^levels.
pub(crate) fn hash_up(mut digests: Vec<Digest>, levels: usize) -> Vec<Digest> {
    for _ in 0..levels {
        let mut above = vec![[0; 32]; digests.len() / 2];
        for (below, above) in digests.chunks(2 * BATCH).zip(above.chunks_mut(BATCH)) {
            hash_pairs(below, above);
        }
        digests = above;
    }
    digests
}

/// Returns the ancestor three levels above each of `groups` whole groups (at most [`GROUPS`]),
/// given their pairs.
pub(crate) fn hash_groups<'a>(
    pairs: impl Iterator<Item = &'a Pair>,
    groups: usize,
) -> [Digest; GROUPS] {
    let mut inputs = [&[0u8; NODE_BYTES]; BATCH];
    let mut count = 0;
    for (input, pair) in inputs.iter_mut().zip(pairs) {
        *input = pair.bytes();
        count += 1;
    }
    assert!(count == groups * GROUP_PAIRS, "a dirty node has a whole group below it");
    let mut one_above = [[0u8; 32]; BATCH];
    lanes::hash_nodes(inputs.split_at(count).0, &mut one_above);
    let mut two_above = [[0u8; 32]; BATCH / 2];
    hash_pairs(one_above.split_at(count).0, &mut two_above);
    let mut above = [[0u8; 32]; GROUPS];
    hash_pairs(two_above.split_at(count / 2).0, &mut above);
    above
}

/// Hashes adjacent pairs of digests into at most [`BATCH`] parents.
fn hash_pairs(digests: &[Digest], out: &mut [Digest]) {
    let (pairs, _) = digests.as_flattened().as_chunks::<NODE_BYTES>();
    let mut inputs = [&[0u8; NODE_BYTES]; BATCH];
    inputs.iter_mut().zip(pairs).for_each(|(to, from)| *to = from);
    lanes::hash_nodes(inputs.split_at(pairs.len()).0, out);
}

/// A level under construction.
#[derive(Default)]
struct LevelBuilder {
    level: usize,
    pairs: Chunked<Pair>,
}

impl LevelBuilder {
    /// Appends digests. Only the last call may pass an odd number.
    fn append(&mut self, digests: &[Digest]) {
        let (pairs, last) = digests.as_chunks::<2>();
        self.pairs.extend(pairs.iter().map(|pair| Pair(*pair)));
        if let [digest] = last {
            let mut pair = Pair::empty(self.level);
            pair.set(0, *digest);
            self.pairs.push(pair);
        }
    }

    fn finish(mut self) -> Chunked<Pair> {
        while !self.pairs.len().is_multiple_of(GROUP_PAIRS) {
            self.pairs.push(Pair::empty(self.level));
        }
        self.pairs
    }
}
