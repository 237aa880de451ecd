//! The Merkle tree of one partition, which stores only every third level and recomputes the others.
//!
//! ```text
//! level      6          ·          stored, in groups of eight digests
//!            5, 4      ╱ ╲         computed from the group below
//!            3       · … ·         stored
//!            2, 1   ╱ ╲ ╱ ╲        computed
//!            0      leaves         stored
//! ```
//! A group is one entry of the state store, so one read serves three levels.
//!
//! # Invariants
//! - *Tier* `k` is level 3`k`. A tree of several leaves has the tiers up to the first whose nodes
//!   fit in one group. A tree of one leaf has only its root.
//! - Each tier has a group for every eight nodes that have leaves. The rest of the last group is
//!   the digest of the empty subtree. Any other group in the store is left over from a rollback.

use crate::lanes::{self, BATCH, LEAF_BYTES, NODE_BYTES};
use crate::runs::{self, Runs};
use crate::state::{LEAVES_MAX, Leaf, partition_root, tree_depth};
use borsh::{BorshDeserialize, BorshSerialize};
use kanjo_cache::{Cache, Kind, Pool, Prefetch, Space, Value};
use kanjo_types::invariant::{guaranteed, narrow};
use kanjo_types::{Hash, Table};
use std::sync::LazyLock;

const LEVELS_MAX: usize = 33;
/// Distance between stored levels. The digests of a group share one ancestor on the next stored
/// level.
pub(crate) const STEP: usize = 3;
pub(crate) const GROUP: usize = 1 << STEP;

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

/// Eight adjacent digests of a tier.
#[derive(Clone, BorshSerialize, BorshDeserialize)]
pub(crate) struct Group([u8; GROUP * 32]);

impl Value for Group {}

impl Group {
    pub(crate) fn digests(&self) -> &[Digest] {
        self.0.as_chunks().0
    }

    pub(crate) fn set(&mut self, node: u64, digest: Digest) {
        let place = self.0.as_chunks_mut().0.get_mut(node as usize % GROUP);
        *guaranteed(place, "a group has eight digests") = digest;
    }
}

/// Returns the key of a group: its tier, then its number.
fn group_key(tier: usize, group: u64) -> [u8; 5] {
    let [a, b, c, d] = narrow::<u32, _>(group, "a tree has at most 2^32 leaves").to_be_bytes();
    [narrow(tier, "there are 11 tiers"), a, b, c, d]
}

/// The size and root of a tree, which are all that is needed to open it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(crate) struct Summary {
    pub leaves: u64,
    pub root: Digest,
}

impl Summary {
    /// Returns the highest tier.
    pub(crate) fn top(&self) -> usize {
        (tree_depth(self.leaves) as usize).saturating_sub(1) / STEP
    }

    fn has_group(&self, tier: usize, group: u64) -> bool {
        self.leaves > 1 && tier <= self.top() && group << (STEP * (tier + 1)) < self.leaves
    }

    /// Returns the contents that a group would have if the tree were deep and wide enough.
    fn new_group(&self, tier: usize, group: u64) -> Group {
        let (level, mut new) = (STEP * tier, Group([0; GROUP * 32]));
        (0..GROUP as u64).for_each(|node| new.set(node, empty_subtree(level).0));
        if group == 0 {
            let above = |digest, level| lanes::hash_node(&digest, &empty_subtree(level).0);
            new.set(0, (tree_depth(self.leaves) as usize..level).fold(self.root, above));
        }
        new
    }
}

type Groups = Cache<5, Box<Group>>;

/// The tree of one partition.
pub(crate) struct Tree {
    pub summary: Summary,
    /// `None` as long as the tree has never had more than one leaf.
    pub groups: Option<Box<Groups>>,
    /// `None` unless the tree is open, and its table can have unlinked rows.
    pub runs: Option<Box<Runs>>,
}

impl Tree {
    /// Makes the groups of tree `(table, partition)` available.
    pub(crate) fn open(&mut self, pool: &Pool, (table, partition): (Table, u16)) {
        let space = Space::new(Kind::Groups, table as u8, partition);
        self.groups.get_or_insert_with(|| Box::new(Cache::new(pool, space)));
        if table == runs::TABLE {
            let open = || Box::new(Runs::open(pool, (table, partition), Default::default()));
            self.runs.get_or_insert_with(open);
        }
    }

    /// Returns the digest of the runs, if there are any.
    pub(crate) fn runs_digest(&self) -> Option<Hash> {
        self.runs.as_ref()?.digest()
    }

    /// Returns the root of partition `(table, partition)`.
    pub(crate) fn root(&self, (table, partition): (Table, u16)) -> Hash {
        let Summary { leaves, root } = self.summary;
        partition_root(table, partition, leaves, &Hash(root), self.runs_digest())
    }

    fn groups(&self) -> &Groups {
        guaranteed(self.groups.as_deref(), "a tree of several leaves is open")
    }

    /// Changes a group. It is created if the tree of [`Self::summary`] does not have it.
    pub(crate) fn change_group(
        &mut self,
        tier: usize,
        group: u64,
        change: impl FnOnce(&mut Group),
    ) {
        let groups = guaranteed(self.groups.as_deref_mut(), "a tree is opened before an update");
        let key = group_key(tier, group);
        if self.summary.has_group(tier, group) {
            return groups.update(&key, |group| change(group));
        }
        let mut new = self.summary.new_group(tier, group);
        change(&mut new);
        groups.set(&key, Some(Box::new(new)));
    }

    /// Completes an update, after which the tree has `leaves` leaves.
    pub(crate) fn finish(&mut self, leaves: u64) {
        let mut summary = Summary { leaves, ..self.summary };
        let levels = tree_depth(leaves) as usize - STEP * summary.top();
        let top = self.groups().existing(&group_key(summary.top(), 0));
        summary.root = subtree(top.digests().split_at(1 << levels).0);
        self.summary = summary;
    }

    /// Names the groups above `slot` to a prefetch.
    pub(crate) fn prefetch(&self, slot: u64, prefetch: &mut Prefetch) {
        for tier in 0..=self.summary.top() {
            let group = slot >> (STEP * (tier + 1));
            if self.summary.has_group(tier, group) {
                self.groups().prefetch(&group_key(tier, group), prefetch);
            }
        }
    }

    /// Returns the sibling digests from a leaf to the root, lowest first.
    pub(crate) fn siblings(&self, slot: u64) -> Vec<Hash> {
        let depth = tree_depth(self.summary.leaves) as usize;
        let mut siblings = Vec::with_capacity(depth);
        for tier in 0..depth.div_ceil(STEP) {
            let node = slot >> (STEP * tier);
            let group = self.groups().existing(&group_key(tier, node / GROUP as u64));
            for level in 0..STEP.min(depth - STEP * tier) {
                let mut subtrees = group.digests().chunks(1 << level);
                let sibling = subtrees.nth(((node as usize % GROUP) >> level) ^ 1);
                siblings.push(Hash(subtree(guaranteed(sibling, "a group has eight digests"))));
            }
        }
        siblings
    }
}

/// Returns the digest above a power of two of adjacent digests.
pub(crate) fn subtree(digests: &[Digest]) -> Digest {
    match digests {
        [only] => *only,
        _ => {
            let (left, right) = digests.split_at(digests.len() / 2);
            lanes::hash_node(&subtree(left), &subtree(right))
        }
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

/// Returns the siblings from the first of these leaves to the root of their subtree, lowest first.
/// They commit to all the others.
#[must_use]
pub fn siblings_of_first(table: Table, partition: u16, leaves: &[Leaf]) -> Vec<Hash> {
    let mut nodes = leaf_digests(leaves.iter().map(|leaf| (leaf, table, partition)));
    nodes.resize(leaves.len().next_power_of_two(), [0; 32]);
    let levels = std::iter::successors(Some(nodes), |nodes| Some(hash_pairs(nodes)));
    levels.map_while(|nodes| nodes.get(1).copied().map(Hash)).collect()
}

/// Returns the ancestor three levels above each group of eight adjacent digests.
pub(crate) fn hash_groups(digests: &[Digest]) -> Vec<Digest> {
    (1..STEP).fold(hash_pairs(digests), |below, _| hash_pairs(&below))
}

/// Hashes adjacent pairs of digests into their parents.
pub(crate) fn hash_pairs(digests: &[Digest]) -> Vec<Digest> {
    let mut parents = vec![[0; 32]; digests.len() / 2];
    let (pairs, _) = digests.as_flattened().as_chunks::<NODE_BYTES>();
    for (pairs, out) in pairs.chunks(BATCH).zip(parents.chunks_mut(BATCH)) {
        let mut inputs = [&[0u8; NODE_BYTES]; BATCH];
        inputs.iter_mut().zip(pairs).for_each(|(to, from)| *to = from);
        lanes::hash_nodes(inputs.split_at(pairs.len()).0, out);
    }
    parents
}
