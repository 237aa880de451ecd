//! Parallel state tree update: rehashes changed leaves up to their partition roots.
//!
//! Partitions are independent below their roots, so each contiguous run of them is an
//! [`UpdateTask`] that one thread can execute on its own.

use crate::runs::UNLINKED;
use crate::state::{LeafUpdate, tree_index};
use crate::tree::{Digest, GROUP, Summary, Tree, hash_groups, leaf_digests};
use kanjo_types::invariant::guaranteed;

/// The number of groups that are hashed together. They fill the SIMD lanes on every level, and stay
/// in the CPU cache.
const GROUPS_PER_BATCH: usize = 64;

/// Packs a tree index (high bits) and a node position (low 32 bits) into an id that sorts by (tree,
/// position).
fn node_id(tree: usize, node: u64) -> u64 {
    (tree as u64) << 32 | node
}

fn tree_and_node(id: u64) -> (usize, u64) {
    ((id >> 32) as usize, id & 0xffff_ffff)
}

/// Returns the ancestor three levels up, which also identifies the node's group.
fn group_parent(id: u64) -> u64 {
    let (tree, node) = tree_and_node(id);
    node_id(tree, node / GROUP as u64)
}

/// An update with the [node id](node_id) of its leaf.
type IndexedUpdate<'a> = (u64, &'a LeafUpdate);

fn tree_of((id, _): &IndexedUpdate<'_>) -> usize {
    tree_and_node(*id).0
}

/// Sorts updates by tree and slot.
pub(crate) fn sort_updates(updates: &[LeafUpdate]) -> Vec<IndexedUpdate<'_>> {
    let mut order = Vec::with_capacity(updates.len());
    for update in updates {
        let tree = tree_index(update.table, update.partition);
        let tree = guaranteed(tree, "no partition is above 63");
        order.push((node_id(tree, u64::from(update.slot)), update));
    }
    order.sort_unstable_by_key(|(id, _)| *id);
    assert!(order.is_sorted_by(|(a, _), (b, _)| a < b), "a slot is updated once in a block");
    order
}

/// Returns the indices of the trees that the updates touch, in ascending order.
pub(crate) fn trees_of(order: &[IndexedUpdate<'_>]) -> Vec<usize> {
    let of_trees = order.chunk_by(|a, b| tree_of(a) == tree_of(b));
    of_trees.filter_map(<[_]>::first).map(tree_of).collect()
}

/// A run of adjacent partitions and a block's updates to them. See
/// [`StateTree::update_parallel`](crate::StateTree::update_parallel).
pub struct UpdateTask<'a> {
    /// Global index of the first tree in `trees`.
    first: usize,
    trees: &'a mut [Tree],
    /// The updates that have not been applied yet.
    order: &'a [IndexedUpdate<'a>],
}

impl<'a> UpdateTask<'a> {
    /// Splits the work into up to `max_tasks` tasks. Each ends with the tree in which it reaches
    /// its quota of leaves.
    pub(crate) fn split(
        mut trees: &'a mut [Tree],
        mut order: &'a [IndexedUpdate<'a>],
        max_tasks: usize,
    ) -> Vec<Self> {
        let quota = order.len().div_ceil(max_tasks.max(1)).max(1);
        let (mut tasks, mut first) = (Vec::new(), 0);
        while let Some(last) = order.get(quota - 1).or(order.last()) {
            let end = tree_of(last) + 1;
            let (own_order, own_trees);
            (own_order, order) = order.split_at(order.partition_point(|it| tree_of(it) < end));
            (own_trees, trees) = trees.split_at_mut(end - first);
            tasks.push(Self { first, trees: own_trees, order: own_order });
            first = end;
        }
        tasks
    }

    /// Truncates `trees[tree]` to `leaves` leaves.
    pub(crate) fn truncate(trees: &'a mut [Tree], tree: usize, leaves: u64) {
        let mut all = Self { first: 0, trees, order: &[] };
        let removed = leaves..all.tree(tree).summary.leaves;
        if !removed.is_empty() {
            let nodes = removed.map(|slot| (node_id(tree, slot), [0; 32])).collect();
            all.propagate(nodes, &[(tree, leaves)]);
            all.tree(tree).runs.iter_mut().for_each(|runs| runs.truncate(leaves));
        }
    }

    /// Applies the updates and recomputes the roots of these partitions. A second call does
    /// nothing.
    ///
    /// # Panics
    /// Panics under the same conditions as [`StateTree::update`](crate::StateTree::update).
    pub fn update(&mut self) {
        let order = std::mem::take(&mut self.order);
        let mut sizes: Vec<(usize, u64)> = Vec::new();
        for (tree, slot) in order.iter().map(|(id, _)| tree_and_node(*id)) {
            let known = sizes.pop_if(|(last, _)| *last == tree);
            let (_, leaves) = known.unwrap_or_else(|| (tree, self.tree(tree).summary.leaves));
            assert!(slot <= leaves, "slots are taken without gaps");
            sizes.push((tree, leaves.max(slot + 1)));
        }
        let leaves = order.iter().map(|(_, update)| (&update.leaf, update.table, update.partition));
        let nodes = order.iter().map(|(id, _)| *id).zip(leaf_digests(leaves)).collect();
        self.propagate(nodes, &sizes);
        for unlinked @ (_, update) in order.iter().filter(|(_, it)| it.leaf.next == UNLINKED) {
            if let Some(runs) = &mut self.tree(tree_of(unlinked)).runs {
                runs.push(update.slot.into(), update.leaf.key);
            }
        }
    }

    fn tree(&mut self, tree: usize) -> &mut Tree {
        guaranteed(self.trees.get_mut(tree - self.first), "a task has the trees that it updates")
    }

    /// Sets the digests of leaves, which are in ascending order, and recomputes their ancestors.
    /// `sizes` has their trees in the same order, each with its new number of leaves.
    fn propagate(&mut self, mut nodes: Vec<(u64, Digest)>, sizes: &[(usize, u64)]) {
        let mut tier = 0;
        while !nodes.is_empty() {
            let mut sizes = sizes.iter().peekable();
            let (mut parents, mut digests, mut batch) = (Vec::new(), Vec::new(), Vec::new());
            for changed in nodes.chunk_by(|(a, _), (b, _)| group_parent(*a) == group_parent(*b)) {
                let Some(parent) = changed.first().map(|(id, _)| group_parent(*id)) else {
                    continue;
                };
                let (tree, number) = tree_and_node(parent);
                while sizes.next_if(|(other, _)| *other < tree).is_some() {}
                let leaves = guaranteed(sizes.peek(), "every tree has a size").1;
                let has_parent = tier < Summary { leaves, root: [0; 32] }.top();
                self.tree(tree).change_group(tier, number, |group| {
                    changed.iter().for_each(|(id, digest)| group.set(*id, *digest));
                    if has_parent {
                        parents.push(parent);
                        batch.extend_from_slice(group.digests());
                    }
                });
                if batch.len() == GROUPS_PER_BATCH * GROUP {
                    digests.extend(hash_groups(&batch));
                    batch.clear();
                }
            }
            digests.extend(hash_groups(&batch));
            (nodes, tier) = (parents.into_iter().zip(digests).collect(), tier + 1);
        }
        sizes.iter().for_each(|(tree, leaves)| self.tree(*tree).finish(*leaves));
    }
}
