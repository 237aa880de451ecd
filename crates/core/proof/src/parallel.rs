//! Parallel state tree update: rehashes changed leaves up to their partition roots.
//!
//! Partitions are independent below their roots, so each contiguous run of them is an
//! [`UpdateTask`] that one thread can execute on its own.

use crate::state::{LeafUpdate, tree_index};
use crate::tree::{
    Digest, GROUP, GROUPS, LEVELS_MAX, STEP, Tree, hash_groups, hash_up, leaf_digests,
    lowest_stored_level,
};
use kanjo_types::invariant::guaranteed;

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

    /// Truncates `trees[tree]` to `leaves` leaves. The ancestors of the removed leaves are reset on
    /// every stored level, including levels above the new root, because those are read again when
    /// the tree grows.
    pub(crate) fn truncate(trees: &'a mut [Tree], tree: usize, leaves: u64) {
        let mut all = Self { first: 0, trees, order: &[] };
        let Some(partition) = all.tree_mut(tree) else { return };
        let mut dirty: Vec<u64> =
            partition.truncate(leaves).map(|node| node_id(tree, node)).collect();
        for stored in 1..partition.levels() {
            all.propagate(stored, &mut dirty);
        }
    }

    /// Applies the updates and recomputes the roots of these partitions. A second call does
    /// nothing.
    ///
    /// # Panics
    /// Panics under the same conditions as [`StateTree::update`](crate::StateTree::update).
    pub fn update(&mut self) {
        let order = std::mem::take(&mut self.order);
        let mut dirty = self.set_leaves(order);
        for stored in 1..=(LEVELS_MAX - 1) / STEP {
            let has_level = |tree: &Tree| tree.stored_above_base() >= stored;
            dirty.retain(|id| self.tree(tree_and_node(*id).0).is_some_and(has_level));
            self.propagate(stored, &mut dirty);
        }
    }

    fn tree(&self, tree: usize) -> Option<&Tree> {
        self.trees.get(tree - self.first)
    }

    fn tree_mut(&mut self, tree: usize) -> Option<&mut Tree> {
        self.trees.get_mut(tree - self.first)
    }

    /// Replaces the dirty nodes by their ancestors on stored level `stored` and recomputes those.
    fn propagate(&mut self, stored: usize, dirty: &mut Vec<u64>) {
        dirty.iter_mut().for_each(|id| *id = group_parent(*id));
        dirty.dedup();
        dirty.chunks(GROUPS).for_each(|nodes| self.refresh_nodes(stored, nodes));
    }

    /// Hashes the leaves up to the base level. Returns the changed nodes of that level in ascending
    /// order.
    fn set_leaves(&mut self, order: &[IndexedUpdate<'_>]) -> Vec<u64> {
        let leaves = order.iter().map(|(_, update)| (&update.leaf, update.table, update.partition));
        let mut digests = &leaf_digests(leaves)[..];
        let mut nodes = Vec::with_capacity(order.len());
        let lowest = |update: &LeafUpdate| lowest_stored_level(update.table);
        for same_base in order.chunk_by(|(_, a), (_, b)| lowest(a) == lowest(b)) {
            let (own, others) = digests.split_at(same_base.len());
            let ids = same_base.iter().map(|(id, _)| *id);
            let lowest = same_base.first().map_or(0, |(_, update)| lowest(update));
            nodes.extend(self.set_base_level(lowest, &ids.collect::<Vec<_>>(), own));
            digests = others;
        }
        nodes
    }

    /// Updates the base level from leaf digests, for trees that all have the base level `lowest`.
    fn set_base_level(&mut self, lowest: usize, ids: &[u64], mut digests: &[Digest]) -> Vec<u64> {
        let mut nodes = Vec::with_capacity(ids.len() >> lowest);
        let mut all = Vec::with_capacity(digests.len());
        for leaf_group in ids.chunk_by(|a, b| a >> lowest == b >> lowest) {
            let (own, others) = digests.split_at(leaf_group.len());
            digests = others;
            let (Some(first), Some(last)) = (leaf_group.first(), leaf_group.last()) else {
                continue;
            };
            let (tree, slot) = tree_and_node(*first);
            assert!(
                last - first == own.len() as u64 - 1,
                "a leaf group must be updated without holes"
            );
            if let Some(partition) = self.tree_mut(tree) {
                partition.record_leaf_group(slot, own);
            }
            all.extend_from_slice(own);
            all.resize(all.len().next_multiple_of(1 << lowest), [0; 32]);
            nodes.push(node_id(tree, slot >> lowest));
        }
        for (id, digest) in nodes.iter().zip(hash_up(all, lowest)) {
            let (tree, node) = tree_and_node(*id);
            if let Some(partition) = self.tree_mut(tree) {
                partition.set(0, node, digest);
            }
        }
        nodes
    }

    /// Recomputes up to [`GROUPS`] nodes of a stored level from the groups below them.
    fn refresh_nodes(&mut self, stored: usize, nodes: &[u64]) {
        let pairs = nodes.iter().flat_map(|id| {
            let (tree, node) = tree_and_node(*id);
            self.tree(tree).into_iter().flat_map(move |tree| tree.group(stored - 1, node))
        });
        let digests = hash_groups(pairs, nodes.len());
        for (id, digest) in nodes.iter().zip(digests) {
            let (tree, node) = tree_and_node(*id);
            if let Some(partition) = self.tree_mut(tree) {
                partition.set(stored, node, digest);
            }
        }
    }
}
